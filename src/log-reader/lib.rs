//! Reads logs without a broker, for every command that works on a log directory. It prints nothing.
//!
//! Nothing is locked, mapped or written. All reads use pread, so a broker may append, roll, truncate,
//! delete and compact concurrently.
//!
//! [`DirectoryReader`] is a log directory. [`LogReader`] is one log, whose files come from a [`SegmentSource`]. Every
//! reader finds batches with [`klamm_storage::scan`], decides transactions with [`TransactionOutcomes`], and asks
//! [`GapDetector`] whether a gap is a loss. These three are defined in `storage`, because recovery and fetches use
//! them too.

pub mod backup;
mod directory;
pub mod inspect;
mod log;
mod lone_segments;
mod preallocation;

pub use directory::{DirectoryReader, is_log_directory, state_of};
pub use klamm_storage::gaps::{CompactionState, GapCause, GapDetector, GapVerdict, State};
pub use klamm_storage::outcomes::{TransactionOutcome, TransactionOutcomes};
pub use klamm_storage::source::{PartitionFiles, SegmentFile, SegmentSource};
pub use klamm_storage::{CleanupPolicy, PartitionFacts, Situation};
pub use log::{
    LogCursor, LogReader, LogTransactions, OpenTransactions, OtherTimes, ReadAhead, Splice, Stretch,
    contradicts_epochs, is_last_batch_of,
};
pub use lone_segments::{LoneSegment, LoneSegments, has_original_name};
pub use preallocation::is_preallocated;

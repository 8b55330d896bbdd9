//! Reads logs without a broker, for every command that works on a log directory. It prints nothing.
//!
//! Nothing is locked or mapped, and only a repair writes. All reads use pread, so a broker may append, roll, truncate,
//! delete and compact concurrently.
//!
//! [`DirectoryReader`] is a log directory. [`LogReader`] is one log, whose files come from a [`SegmentSource`]. Every
//! reader finds batches with [`klamm_storage::scan`], and asks [`GapDetector`] whether a gap is a loss.

mod directory;
mod gaps;
pub mod inspect;
mod log;
mod preallocation;
mod source;
pub mod verify;

pub use directory::{DirectoryReader, State, state_of};
pub use gaps::{CleanupPolicy, CompactionState, GapCause, GapDetector, GapVerdict};
pub use log::{LogCursor, LogReader};
pub use preallocation::is_preallocated;
pub use source::{LoneSegment, LoneSegments, PartitionFiles, SegmentFile, SegmentSource, has_original_name};

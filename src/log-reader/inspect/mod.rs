//! Read-only inspection of single files, for `dump-segment` and `verify`. A klamm or Kafka broker may be writing to
//! them.
//!
//! Nothing is opened for writing, locked or mapped (truncating a mapped file causes SIGBUS), and at most one window or
//! one batch is in memory. Errors are reported, never repaired.

mod content;
mod indexes;
mod runs;
mod walk;

pub use content::Content;
pub use indexes::{
    OFFSET_ENTRY_SIZE, OffsetEntry, OffsetIndexFile, TIME_ENTRY_SIZE, TimeEntry, TimeIndexFile,
    TransactionIndexFile,
};
pub use runs::Runs;
pub use walk::{LogWalk, RawBatch, Step, Unreadable, first_intact};

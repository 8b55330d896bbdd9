//! Reads logs without a broker, for every command that works on a log directory. It prints nothing.
//!
//! Nothing is locked or mapped, and only a repair writes. All reads use pread, so a broker may append, roll, truncate,
//! delete and compact concurrently.

pub mod inspect;
mod log;
pub mod verify;

pub use log::{CleanupPolicy, DirectoryReader, LogCursor, LogReader, LoneSegment, SegmentFile};

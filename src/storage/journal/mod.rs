//! The journal of a log directory: a redo log of bytes, with which small writes to many logs share one write and one sync.
//!
//! Batches are appended to their segments as ever. A copy of them goes to the journal, and is acknowledged when that is synced.
//! Only the first access after a crash reads it: a writer calls [`write_back`] before anything else, and a reader sees the files
//! through a [`JournalView`]. Both then find what syncs of the segments would have left.
//!
//! | Rule | Where |
//! |---|---|
//! | A file is removed or reused only after all its segments are synced | `writer`, `write_back` |
//! | The entries of a segment are void on the disk before its name leads to other bytes | `voiding` |
//! | Nothing is written to a log that another program has continued | `redo` |
//! | Invalid bytes before the last commit are damage | `scan` |

mod contents;
mod entry;
mod file;
mod readers;
mod redo;
mod scan;
mod view;
mod voiding;
mod write_back;
mod writer;

pub use contents::JournalDamage;
pub use entry::{BatchId, Entry, Placement, SegmentName};
pub use scan::{ScannedJournal, scan_journal};
pub use view::{JournalListener, JournalProblem, JournalView, check_journal};
pub use write_back::write_back;
pub use writer::{Journal, Retirement};

use crate::checkpoint::JOURNAL_FILES;
use crate::kept::KEPT_SUFFIX;

/// A log with more new bytes is synced itself, so that large batches are not written twice.
pub(crate) const BATCHES_BYTES_MAX: u64 = 64 << 10;

/// Whether a file of this name has the damaged bytes of a journal.
pub fn is_kept_journal(name: &str) -> bool {
    name.ends_with(KEPT_SUFFIX) && JOURNAL_FILES.iter().any(|own| name.starts_with(own))
}

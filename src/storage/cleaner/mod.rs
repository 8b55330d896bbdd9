//! Log compaction (Kafka's `LogCleaner`): retains the latest record of each key and removes the rest.
//!
//! [`Log::dirtiness`] measures how much of a log is cleanable; [`Cleaning`] is one round over one log:
//!
//! ```text
//!          first segment          first dirty offset            end of the round         active segment
//!             |  clean: compacted before  |  dirty: keys go into the offset map  |  uncleanable  |
//!
//!  begin (lock) -> flush -> build offset map -> for each group of segments: create .cleaned files (lock) -> copy retained
//!                                               records -> sync -> swap in (lock)           -> update the cleaner point
//! ```
//! The steps under the log's lock ([`Cleaning::work_locked`]) only create and rename files. All reading and writing
//! happens in [`Cleaning::work`], in bounded steps that the owner may throttle or abort. The swap is atomic for
//! readers, which keep their open files, and across crashes: recovery deletes `.cleaned` files, and lets `.swap` files
//! replace the segments that they cover. Near a full disk, a round cleans smaller groups, and skips a segment that does not fit.
//!
//! The active segment and everything above the last stable offset are never cleaned. The cleaner removes the same
//! records as Kafka's. Batches of formats v0 and v1 are converted to v2. The offset map is the only large
//! allocation, and exists only during a round.

mod cleaning;
mod conversion;
mod filter;
mod groups;
mod offset_map;
mod transactions;

pub use cleaning::{CleanerStats, Cleaning, Progress};
pub(crate) use conversion::Conversion;
use thiserror::Error;

use super::copy_space::NoSpace;
use super::error::StorageError;
pub use super::options::CompactionRules;

/// Resource limits of one round.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CleaningLimits {
    /// Memory for the offset map, in bytes.
    pub key_map_bytes: u64,
    pub key_map_load_factor: f64,
    /// Bytes read before [`Cleaning::work`] writes what it retained and returns.
    pub buffer_bytes: usize,
}

impl Default for CleaningLimits {
    /// Kafka's defaults for one thread.
    fn default() -> Self {
        Self { key_map_bytes: 128 << 20, key_map_load_factor: 0.9, buffer_bytes: 256 << 10 }
    }
}

/// Why a round did not finish. Segments that it had already swapped in remain.
#[derive(Debug, Error)]
pub enum CleanError {
    /// The log was truncated or deleted, or its log start offset advanced. Or a segment that was skipped fits by now.
    #[error("log cleaning was aborted")]
    Aborted,
    #[error("log.cleaner.dedupe.buffer.size is too small for the first dirty batch")]
    MapTooSmall,
    /// The retained records of a segment do not fit beside it.
    #[error(transparent)]
    NoSpace(#[from] NoSpace),
    /// An I/O error, or a corrupt log.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

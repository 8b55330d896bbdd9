//! Verifies a log directory for `klamm verify`: reads every byte of every file once, and cross-checks all redundant
//! information. It uses pread, takes no lock, and works next to a running broker. Only the functions of `repair` write.
//!
//! A [`Plan`] lists the logs of a directory. Each [`LogCheck`] is read in units (a segment, or part of a large one) on
//! the caller's threads, and yields a [`LogOutcome`]. [`Plan::conclude`] checks the directory's checkpoints against the
//! outcomes. Memory use is one window per thread, the largest intact batch, a few bytes per producer and transaction of
//! the units in progress, and up to [`FINDINGS_MAX`] findings per log.
//!
//! Damage is anything that startup does not repair silently and, in a directory marked clean, any deviation from what a
//! broker leaves. In a directory that is unclean or in use, what startup repairs silently is only a note: bytes after
//! the last complete batch, the zero tails of preallocated indexes, and stale checkpoints. But an intact batch after
//! such bytes is damage, because recovery would truncate it.
//!
//! Two things cannot be detected: a changed base offset in a compacted log that keeps the offsets in order, and missing
//! index entries, whose spacing depends on past settings. The latter only make lookups scan farther.

mod context;
mod cross_check;
mod directory;
mod entries;
mod finding;
mod index_check;
mod info;
mod log;
mod losses;
mod merge;
mod names;
mod order;
mod outcome;
mod plan_units;
mod producers;
mod quorum;
mod regular;
mod repair;
mod text;
mod time_ranges;
mod transactions;
mod unit;

pub use cross_check::{DirectoryListing, Node};
pub use directory::Plan;
pub use finding::{FINDINGS_MAX, Finding, Findings, Remedy, Severity};
pub use info::{
    DirectoryInfo, KnownBroker, KnownMetadata, KnownPartition, KnownQuorum, KnownTopic, compaction_state,
    situation_of,
};
pub use log::{LogCheck, state_of_log};
pub use losses::Losses;
pub use outcome::LogOutcome;
pub use producers::read_marker;
pub use regular::RegularFiles;
pub use repair::{
    Lack, LogCopy, MatchedCopy, RepairAction, RepairTarget, Taken, check_repair_space, repair_checkpoints,
    repair_directory_files, repair_partition, repair_time_ranges,
};
pub use unit::{Counts, ScanBuffers};

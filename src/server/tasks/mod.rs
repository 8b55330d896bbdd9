//! The broker's background tasks, driven by timers or by changes.

mod blocked_retention;
pub(crate) mod cleaner;
pub(crate) mod fetcher_sources;
pub(crate) mod flusher;
pub(crate) mod full_disks;
pub(crate) mod housekeeping;
pub(crate) mod isr;
mod journals;
pub mod leaderless;
pub(crate) mod log_ends;
pub(crate) mod mover;
pub mod observer;
mod partition_queue;
pub(crate) mod replica_directories;
pub(crate) mod tier;

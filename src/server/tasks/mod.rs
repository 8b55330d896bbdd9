//! What a broker does by itself, on a clock or because something has changed. No task names a handler.

pub(crate) mod cleaner;
pub(crate) mod fetcher_sources;
pub(crate) mod flusher;
pub(crate) mod housekeeping;
pub(crate) mod isr;
pub mod leaderless;
pub(crate) mod mover;
mod partition_queue;
pub(crate) mod replica_directories;

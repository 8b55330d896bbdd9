//! Storage from outside: whole logs and log directories on a real file system.

mod basics;
mod directories;
mod failed_syncs;
mod indexes;
mod kafka_directories;
mod lifetime;
mod model;
mod old_formats;
mod producer_eviction;
mod producers;
mod recovery_snapshots;
mod shortcuts;
mod truncations;
mod world;

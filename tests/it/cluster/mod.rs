//! The controller, its metadata, and clusters of real processes.

mod controller;
mod full_disks;
pub mod kafka_metadata;
mod metadata_records;
mod nodes;
mod reassign;
mod replacing;
mod snapshots;

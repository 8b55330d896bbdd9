//! Logs and log directories: their upkeep, their damage, and those that other programs and versions wrote.
//!
//! The power fails at every system call, and every command meets every kind of damage. The directories are in `testdata/kafka`,
//! `testdata/older-kafkas` and `testdata/released`.

pub mod adoption;
mod compaction;
mod damage;
mod disks;
mod failed_directories;
mod follower_duties;
mod journal;
mod kafka_directories;
mod log;
pub mod moves;
mod older_kafkas;
mod overlay;
mod power_cuts;
mod process_limits;
mod released;
mod retention;
mod slow_disks;

//! The coordinator's rules, one test each, through the shard that serves them. After every call the log gives back all
//! that the shard knows.

mod epochs;
mod fixture;
mod lifetimes;
mod markers;
mod partitions;
mod records;

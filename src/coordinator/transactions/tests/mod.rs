//! Tests the transaction coordinator through its shard. After every call, replaying the log must reproduce the shard's
//! state.

mod epochs;
mod fixture;
mod lifetimes;
mod markers;
mod partitions;
mod records;

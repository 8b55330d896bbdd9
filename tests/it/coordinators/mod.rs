//! Consumer, share and streams groups, and transactions, over sockets.

mod discovery;
mod group_memory;
pub mod groups;
mod kafka_groups;
pub mod share_groups;
mod share_records;
mod share_states;
pub mod streams_groups;
pub mod transactional_partitions;

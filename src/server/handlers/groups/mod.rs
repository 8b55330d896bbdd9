//! The APIs of the group coordinator, for classic, consumer, share and streams groups.

mod admin;
mod consumer;
mod in_flight;
mod membership;
mod offsets;
pub mod share;
pub mod share_offsets;
pub mod streams;
mod transactional_offsets;

pub use admin::{delete_groups, describe_groups, list_groups};
pub use consumer::{describe as consumer_group_describe, heartbeat as consumer_group_heartbeat};
pub use membership::{heartbeat, join_group, leave_group, sync_group};
pub use offsets::{delete as offset_delete, offset_commit, offset_fetch};
pub use transactional_offsets::commit as txn_offset_commit;

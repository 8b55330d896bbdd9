//! The APIs of the group coordinator, for classic, consumer and share groups.

mod admin;
mod consumer;
mod in_flight;
mod membership;
mod offsets;
pub mod share;
pub mod share_offsets;
mod transactional_offsets;

pub use admin::{delete, describe, list};
pub use consumer::{describe as describe_consumer, heartbeat as heartbeat_consumer};
pub use membership::{heartbeat, join, leave, sync};
pub use offsets::{commit, delete as delete_offsets, fetch};
pub use transactional_offsets::commit as commit_in_transaction;

//! The group coordinator: classic, consumer and share groups and their offsets, stored in `__consumer_offsets`.
//! `klamm_coordinator` makes the decisions; this module runs them on the shared coordinator runtime.

mod shard;
mod share_state_changes;
mod transactional_offsets;

pub use shard::GroupCoordinator;
pub use transactional_offsets::EndOfTransaction;

use crate::coordinators::Shard;

pub const OFFSETS_TOPIC: &str = <klamm_coordinator::Shard as Shard>::TOPIC;

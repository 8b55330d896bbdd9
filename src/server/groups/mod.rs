//! The group coordinator: groups of all types and their offsets, stored in `__consumer_offsets`.
//! `klamm_coordinator` makes the decisions; this module runs them on the shared coordinator runtime.

mod internal_topics;
mod shard;
mod share_state_changes;
mod transactional_offsets;

pub use internal_topics::InternalTopics;
pub use shard::GroupCoordinator;
pub(crate) use shard::remedy_for_groups;
pub use transactional_offsets::EndOfTransaction;

use crate::coordinators::Shard;

pub const OFFSETS_TOPIC: &str = <klamm_coordinator::Shard as Shard>::TOPIC;

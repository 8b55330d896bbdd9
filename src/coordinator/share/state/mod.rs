//! The share coordinator, pure and of the same shape as the others: a request becomes records and an answer; the answer
//! may be given once the records are committed; loading a partition of `__share_group_state` applies the same records
//! through the same function.
//!
//! The topic is not compacted. Each share partition has a snapshot and updates behind it, and whoever holds a [`Shard`]
//! deletes the log below [`Shard::needed_from`].
//!
//! | file | what it is |
//! |---|---|
//! | `shard` | one partition's states: fencing, snapshots, tombstones |
//! | `api` | requests, answers, what a step may look at |
//! | `combining` | what a write makes of the batches that are there |
//! | `records` | what stands in the log |
//! | `wire` | the five APIs between brokers, in both directions |
//! | `fields` | what records and messages share: batches, and klamm's tagged fields |

mod api;
mod combining;
mod fields;
mod records;
mod shard;
mod wire;

pub use api::{Answer, Operation, Refusal, Request, State, Surroundings};
pub use records::{Change, StateRecord, batches_of, replay};
pub use shard::Shard;
pub use wire::{Place, StateApi};

//! The share coordinator, a pure state machine like the others. A request produces records and a response; the response
//! may be sent once the records are committed; loading a partition of `__share_group_state` applies the same records
//! through the same function.
//!
//! The topic is not compacted. Each share partition has a snapshot followed by updates, and the owner of a [`Shard`]
//! deletes the log below [`Shard::needed_from`].
//!
//! | module | contents |
//! |---|---|
//! | `shard` | the states in one partition: fencing, snapshots, tombstones |
//! | `api` | requests, responses, the step context |
//! | `combining` | merging a write into the stored batches |
//! | `records` | the record format |
//! | `wire` | the five inter-broker APIs, in both directions |
//! | `fields` | state batches and klamm's tagged fields |

mod api;
mod combining;
mod fields;
mod records;
mod shard;
mod wire;

pub use api::{Operation, Request, Response, State, StateError, StepContext};
pub use records::{Change, StateRecord, batches_of};
pub use shard::{Shard, replay};
pub use wire::{StateApi, TopicIdPartition};

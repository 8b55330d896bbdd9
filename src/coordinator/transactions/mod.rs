//! Transaction coordinators, pure and of the same shape as those of groups: a request becomes records and an answer;
//! the answer may be given once the records are committed; loading a partition of `__transaction_state` applies the
//! same records through the same functions.
//!
//! One [`Shard`] for each partition of `__transaction_state`. Whoever holds it drives it so:
//!
//! 1. [`Shard::new`]; [`replay`] with the partition's batches; [`Shard::loaded`], whose effects go on with every
//!    transaction that was prepared and not completed.
//! 2. [`Shard::handle`] with requests that [`Request`] names, [`Shard::tick`] when [`Shard::next_deadline_ms`] has
//!    come, [`Shard::expire`] now and then, [`Shard::follow`] when topics change.
//! 3. Each call returns [`Effects`]. Their records are appended in that order ([`batches_of`], acks=all, never
//!    compressed). Answers and markers are held back until everything appended so far is committed.
//! 4. [`Effects::markers`] are sent to the leaders of their partitions as WriteTxnMarkers. What became of each partition
//!    goes back through [`Shard::marked`], as [`MarkerResult::of`] its error code; a leader that is not known or did not
//!    answer is [`MarkerResult::Retry`]. The shard asks for another try itself, in the effects of a later `tick`.
//! 5. Producer ids come from [`Surroundings::producer_ids`], a pool that the holder fills with blocks of the
//!    controller's. Where it is empty, [`Effects::needs_producer_ids`] is set, nothing has changed, and requests come back
//!    in [`Effects::again`]: they are handed in again once there are ids, or refused ([`Request::refuse`]).
//! 6. If an append fails, the shard is thrown away and loaded again. The requests that wait are refused with
//!    [`append_error`], and results of its markers are dropped.
//!
//! | file | what it is |
//! |---|---|
//! | `shard` | one partition's transactions; requests to functions |
//! | `api` | requests, answers, markers, what a step may look at |
//! | `errors` | answers that say no, error codes by version of the request |
//! | `transaction` | a transactional id's state, as its record has it |
//! | `state` | all of a shard's, what is due, and which markers are on their way |
//! | `init_producer_id`, `partitions`, `end_txn`, `markers`, `listing` | what is asked, one file each |
//! | `records`, `log` | what stands in the log |

mod add_partitions;
mod api;
mod end_txn;
mod errors;
mod init_producer_id;
mod listing;
mod log;
mod markers;
mod records;
mod shard;
mod state;
mod transaction;

#[cfg(test)]
mod tests;

pub use add_partitions::{join_results, split_request};
pub use api::{
    Answer, Asked, Effects, Marked, Marker, MarkerId, MarkerResult, Partition, Request, Surroundings,
};
pub use errors::append_error;
pub use klamm_config::TransactionSettings;
pub use log::{batches_of, replay};
pub use records::{RecordError, TransactionRecord};
pub use shard::Shard;
pub use transaction::{Status, Transaction};

use super::partition::group_partition;

/// The partition of `__transaction_state` that a transactional id lives in: by Java's hash of it, as groups have it.
#[must_use]
pub fn transaction_partition(transactional_id: &str, partitions: i32) -> i32 {
    group_partition(transactional_id, partitions)
}

//! The transaction coordinator, a pure state machine like the group coordinator. A request produces records and a
//! response; the response may be sent once the records are committed; loading a partition of `__transaction_state`
//! applies the same records through the same functions.
//!
//! There is one [`Shard`] per partition of `__transaction_state`. Its caller drives it as follows:
//!
//! 1. [`Shard::new`], [`replay`] with the partition's batches, then [`Shard::loaded`], whose effects resume every
//!    prepared transaction.
//! 2. [`Shard::handle`] for each [`Request`], [`Shard::tick`] at [`Shard::next_deadline_ms`], [`Shard::expire`]
//!    periodically, and [`Shard::on_topic_changes`].
//! 3. Each call returns [`Effects`]. Append their records in order ([`batches_of`], acks=all, uncompressed). Hold back
//!    responses and markers until everything appended so far is committed.
//! 4. Send [`Effects::markers`] to the partition leaders as WriteTxnMarkers, and pass each partition's result to
//!    [`Shard::on_marker_responses`] as [`MarkerResult::of`] its error code. An unknown or unresponsive leader is
//!    [`MarkerResult::Retry`]; the shard schedules the retry itself in a later `tick`.
//! 5. Producer ids come from [`StepContext::producer_ids`], a pool that the caller fills with blocks from the
//!    controller. If it is empty, [`Effects::needs_producer_ids`] is set, nothing has changed, and the requests are
//!    returned in [`Effects::deferred`]: resubmit them once there are ids, or fail them ([`Request::error_response`]).
//! 6. If an append fails, discard the shard and load it again. Fail its pending requests, and drop the results of
//!    its markers.
//!
//! | module | contents |
//! |---|---|
//! | `shard` | the transactions of one partition; request dispatch |
//! | `api`, `errors` | requests, responses and markers; error responses by version |
//! | `transaction`, `state` | the state of one transactional id; of all, with timeouts and pending markers |
//! | `init_producer_id`, `add_partitions`, `listing` | the requests of these names |
//! | `end_txn`, `markers` | commit and abort: the prepare phase, and the markers that complete it |
//! | `history` | the outcome of a transaction whose marker a partition has lost |
//! | `records`, `log` | the record format; batching and replay |

mod add_partitions;
mod api;
mod end_txn;
mod errors;
mod history;
mod init_producer_id;
mod invariants;
mod listing;
mod log;
mod markers;
mod records;
mod shard;
mod state;
mod transaction;

#[cfg(test)]
mod tests;

pub use add_partitions::{join_results, reject_partitions, split_request};
pub use api::{
    ClientRequest, Effects, Marker, MarkerId, MarkerResponse, MarkerResult, Request, Response, StepContext,
};
pub use history::{TransactionHistory, Verdict};
pub use klamm_config::TransactionSettings;
pub use log::{batches_of, replay};
pub use records::{RecordError, TransactionRecord};
pub use shard::Shard;
pub use transaction::{Partition, Status, Transaction};

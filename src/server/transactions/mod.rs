//! Transactions: the transaction coordinator, its markers, and the verification of transactional writes.
//!
//! A transaction is committed in three steps:
//! 1. EndTxn reaches the coordinator ([`shard`]), which appends PrepareCommit to `__transaction_state`.
//! 2. Once that record is replicated, [`marker_sender`] sends WriteTxnMarkers to the leader of each partition, where
//!    [`marker_writer`] appends the commit marker.
//! 3. When all markers are replicated, the coordinator appends CompleteCommit.
//!
//! An abort takes the same path. `klamm_coordinator::transactions` holds the state machine.

pub(crate) mod lost_markers;
mod marker_sender;
pub(crate) mod marker_writer;
mod producer_ids;
mod shard;
pub(crate) mod verifier;

use klamm_config::BrokerConfig;
use klamm_types::shipping::is_shipper;
pub use shard::{TransactionCoordinator, TransactionServices};

/// Whether each step of a transaction is synced before the next, whatever `flush.messages` is. A power failure then leaves all of
/// the transaction or nothing.
pub(crate) fn is_synced(transactional_id: &str, config: &BrokerConfig) -> bool {
    config.is_command() || is_shipper(transactional_id)
}

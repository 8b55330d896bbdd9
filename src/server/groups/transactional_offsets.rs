//! Transactions that have offsets in `__consumer_offsets`. The end of one and what that does to its offsets are one step:
//! nobody sees the marker without it.

use std::sync::Arc;

use bytes::Bytes;
use klamm_coordinator::{Answer, Client, Request, TransactionalCommit};
use klamm_protocol::ErrorCode;
use klamm_replication::{Accepted, Partition, Writer};
use klamm_storage::VerificationGuard;
use klamm_types::ProducerId;

use super::Groups;
use crate::coordinators::{Asked, Asking};

/// The end of a transaction, as the logs take it.
pub struct EndOfTransaction {
    /// Whose transaction.
    pub producer_id: ProducerId,
    /// Committed, or aborted.
    pub commits: bool,
    /// Who ends it.
    pub writer: Writer,
    /// The marker.
    pub batch: Bytes,
}

impl Groups {
    /// Writes the marker of a transaction to a partition of `__consumer_offsets`.
    ///
    /// # Errors
    /// This broker does not coordinate the partition, or its log took no marker.
    pub fn end_transaction(
        &self,
        partition_index: i32,
        end: &EndOfTransaction,
    ) -> Result<(Arc<Partition>, Accepted), ErrorCode> {
        let slot = self.slot_at(partition_index)?;
        let accepted = slot.append_foreign((end.writer, &end.batch), |shard| {
            shard.end_transaction(end.producer_id, end.commits);
        })?;
        Ok((Arc::clone(&slot.partition), accepted))
    }

    /// Asks the coordinator of a group to keep offsets until their transaction ends. With `guard`, that is verified.
    pub fn ask_in_transaction(
        &self,
        (client, version): (Client, i16),
        commit: TransactionalCommit,
        guard: Option<Option<VerificationGuard>>,
    ) -> Asking<Answer> {
        let slot = match self.slot_of(&commit.request.group_id) {
            Ok(slot) => slot,
            Err(code) => return Asking::Now(Err(code)),
        };
        let producer = (commit.producer_id, commit.producer_epoch);
        let request = Request::TxnOffsetCommit(commit);
        let asked = Asked { token: self.draw_token(), client, version, request };
        slot.ask_where(asked, |partition| match guard {
            Some(guard) => partition.check_verified(producer, guard),
            None => Ok(()),
        })
    }
}

//! Offsets that are committed in transactions. Appending the marker to `__consumer_offsets` and applying or dropping
//! the pending offsets are one step, so no client sees one without the other.

use std::sync::Arc;

use bytes::Bytes;
use klamm_coordinator::{Client, Request, Response, TransactionalCommit};
use klamm_protocol::ErrorCode;
use klamm_replication::{Accepted, Partition, Writer};
use klamm_storage::VerificationGuard;
use klamm_types::ProducerId;

use super::GroupCoordinator;
use crate::coordinators::{PendingOutcome, ShardRequest};

/// A transaction marker, ready to append.
pub struct EndOfTransaction {
    pub producer_id: ProducerId,
    /// `false` for an abort.
    pub commits: bool,
    pub writer: Writer,
    pub batch: Bytes,
}

impl GroupCoordinator {
    /// Appends a transaction marker to a partition of `__consumer_offsets`, and completes the pending offsets.
    pub fn end_transaction(
        &self,
        partition_index: i32,
        end: &EndOfTransaction,
    ) -> Result<(Arc<Partition>, Accepted), ErrorCode> {
        let slot = self.slot_at(partition_index)?;
        let accepted = slot.append_external(end.writer, &end.batch, |shard| {
            shard.end_transaction(end.producer_id, end.commits);
        })?;
        Ok((Arc::clone(&slot.partition), accepted))
    }

    /// Stores offsets as pending until their transaction ends. If `guard` is set, the log first checks that the
    /// transaction is verified.
    pub fn commit_transactional_offsets(
        &self,
        client: Client,
        version: i16,
        commit: TransactionalCommit,
        guard: Option<Option<VerificationGuard>>,
    ) -> PendingOutcome<Response> {
        let slot = match self.slot_of(&commit.request.group_id) {
            Ok(slot) => slot,
            Err(code) => return PendingOutcome::Now(Err(code)),
        };
        let producer = (commit.producer_id, commit.producer_epoch);
        let request = Request::TxnOffsetCommit(commit);
        let shard_request = ShardRequest { token: self.next_token(), client, version, request };
        slot.submit_if(shard_request, |partition| match guard {
            Some(guard) => partition.check_verified(producer, guard),
            None => Ok(()),
        })
    }
}

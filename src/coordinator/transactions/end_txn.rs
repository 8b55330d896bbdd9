//! Commits and aborts transactions: EndTxn, and the aborts that the coordinator initiates on fencing and on timeout.
//! This writes PrepareCommit or PrepareAbort; `markers` completes the transaction.

use std::collections::BTreeSet;

use klamm_protocol::messages::end_txn_request::EndTxnRequest;
use klamm_protocol::messages::end_txn_response::EndTxnResponse;
use klamm_protocol::{ErrorCode, Str};
use tracing::{info, warn};

use super::state::{NoProducerId, State, Step};
use super::transaction::{LAST_EPOCH, NO_ID, Status, TRANSACTION_V2, Transaction};

/// From this EndTxn version on, the epoch is bumped after every transaction (KIP-890).
const END_TXN_V2_FROM: i16 = 5;
/// The maximum number of timed-out transactions that are aborted in one batch.
const ABORTS_MAX: usize = 500;

/// What a valid EndTxn does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// The commit or abort starts now.
    Prepare,
    /// A retry: the transaction has already completed with this result.
    AlreadyCompleted,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Initiator {
    Producer,
    Coordinator,
}

impl State {
    pub(super) fn end_txn(
        &mut self,
        step: &mut Step<'_>,
        version: i16,
        request: &EndTxnRequest,
    ) -> Result<Result<EndTxnResponse, ErrorCode>, NoProducerId> {
        let id = &request.transactional_id;
        if id.is_empty() {
            return Ok(Err(ErrorCode::InvalidRequest));
        }
        let Some(known) = self.transactions.get(id) else {
            return Ok(Err(ErrorCode::InvalidProducerIdMapping));
        };
        let producer = (request.producer_id, request.producer_epoch);
        if version < END_TXN_V2_FROM {
            return Ok(match check_end_txn_v1(known, producer, request.committed) {
                Ok(Outcome::Prepare) => {
                    self.prepare_commit_or_abort(step, id, request.committed, 0, Initiator::Producer)?;
                    Ok(response(NO_ID, -1))
                }
                Ok(Outcome::AlreadyCompleted) => Ok(response(NO_ID, -1)),
                Err(code) => Err(code),
            });
        }
        Ok(match check_end_txn_v2(known, producer, request.committed) {
            Ok(Outcome::Prepare) => {
                let (producer_id, epoch) = self.prepare_commit_or_abort(
                    step,
                    id,
                    request.committed,
                    TRANSACTION_V2,
                    Initiator::Producer,
                )?;
                Ok(response(producer_id, epoch))
            }
            Ok(Outcome::AlreadyCompleted) => Ok(response(known.producer_id, known.producer_epoch)),
            Err(code) => Err(code),
        })
    }

    /// Aborts an ongoing transaction and bumps the epoch, which fences its producer.
    pub(super) fn abort_and_fence(&mut self, step: &mut Step<'_>, id: &Str) -> Result<(), NoProducerId> {
        let version = step.transaction_version();
        self.prepare_commit_or_abort(step, id, false, version, Initiator::Coordinator).map(|_| ())
    }

    /// Writes PrepareCommit or PrepareAbort and sends the markers. Returns the producer id and epoch for the next
    /// transaction.
    fn prepare_commit_or_abort(
        &mut self,
        step: &mut Step<'_>,
        id: &Str,
        commits: bool,
        version: i16,
        initiator: Initiator,
    ) -> Result<(i64, i16), NoProducerId> {
        let Some(known) = self.transactions.get(id) else { return Ok((NO_ID, -1)) };
        let now_ms = step.now_ms();
        let bumps = version >= TRANSACTION_V2;
        // Version 0 records cannot store the next producer id, so it is rotated by InitProducerId instead.
        let rotates = bumps && known.is_exhausted() && step.transaction_version() > 0;
        let next_producer_id = if rotates { step.allocate_producer_id()? } else { NO_ID };
        let is_ongoing = known.status == Status::Ongoing;
        let epoch = known.producer_epoch;
        let prepared = Transaction {
            producer_epoch: if bumps || initiator == Initiator::Coordinator {
                epoch.saturating_add(1)
            } else {
                epoch
            },
            previous_producer_id: known.producer_id,
            next_producer_id,
            status: if commits { Status::PrepareCommit } else { Status::PrepareAbort },
            start_ms: if is_ongoing { known.start_ms } else { now_ms },
            last_update_ms: now_ms,
            client_version: if bumps { TRANSACTION_V2 } else { 0 },
            is_continued: false,
            ..known.clone()
        };
        let completed = prepared.completed(now_ms);
        let next = (completed.producer_id, completed.producer_epoch);
        let marked = step.existing(&prepared.partitions);
        if marked.is_empty() {
            // No markers to write.
            self.write(step, id, Some(completed));
        } else {
            self.write(step, id, Some(prepared));
            self.send_markers(step, id, marked);
        }
        Ok(next)
    }

    /// Oldest first.
    pub(super) fn abort_timed_out(&mut self, step: &mut Step<'_>) -> Result<(), NoProducerId> {
        let now_ms = step.now_ms();
        let timed_out = self.due.iter().take_while(|(due_ms, _)| *due_ms <= now_ms).take(ABORTS_MAX);
        let timed_out: Vec<Str> = timed_out.map(|(_, id)| id.clone()).collect();
        for id in timed_out {
            let Some(known) = self.transactions.get(&id) else { continue };
            let producer_id = known.producer_id;
            let epoch = known.producer_epoch;
            let timeout_ms = known.timeout_ms;
            self.abort_and_fence(step, &id)?;
            warn!(%id, producer_id, epoch, timeout_ms, "transaction aborted: it exceeded its timeout");
        }
        Ok(())
    }

    /// Removes idle transactional ids after `transactional.id.expiration.ms`.
    pub(super) fn expire(&mut self, step: &mut Step<'_>) {
        let used_before_ms = step.now_ms().saturating_sub(step.context.settings.id_expiration_ms);
        let is_expired = |transaction: &Transaction| {
            let is_idle = transaction.status != Status::Ongoing && !transaction.status.is_prepared();
            is_idle && transaction.last_update_ms <= used_before_ms
        };
        let expired = self.transactions.iter().filter(|(_, transaction)| is_expired(transaction));
        let expired: BTreeSet<Str> = expired.map(|(id, _)| id.clone()).collect();
        if !expired.is_empty() {
            info!(ids = expired.len(), "expired transactional ids removed");
        }
        for id in expired {
            self.write(step, &id, None);
        }
    }
}

/// Transactions v1: the epoch does not change, so only the state distinguishes one transaction from the next.
fn check_end_txn_v1(
    known: &Transaction,
    (producer_id, epoch): (i64, i16),
    commits: bool,
) -> Result<Outcome, ErrorCode> {
    if known.producer_id != producer_id {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    if known.producer_epoch != epoch {
        return Err(ErrorCode::ProducerFenced);
    }
    match known.status {
        Status::Ongoing => Ok(Outcome::Prepare),
        Status::PrepareCommit | Status::PrepareAbort => Err(ErrorCode::ConcurrentTransactions),
        Status::CompleteCommit if commits => Ok(Outcome::AlreadyCompleted),
        Status::CompleteAbort if !commits => Ok(Outcome::AlreadyCompleted),
        Status::Empty | Status::CompleteCommit | Status::CompleteAbort => Err(ErrorCode::InvalidTxnState),
    }
}

/// Transactions v2: a retry carries the previous epoch.
fn check_end_txn_v2(known: &Transaction, producer: (i64, i16), commits: bool) -> Result<Outcome, ErrorCode> {
    // Checked first: the producer may already use the id that it gets when this transaction completes.
    if known.status.is_prepared() {
        return Err(ErrorCode::ConcurrentTransactions);
    }
    let is_retry = known.status != Status::Empty && known.retry_identity() == Some(producer);
    if !is_retry {
        let has_rotated = known.producer_epoch == 0 && producer == (known.previous_producer_id, LAST_EPOCH);
        if known.producer_id != producer.0 && !has_rotated {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        if known.producer_epoch != producer.1 {
            return Err(ErrorCode::ProducerFenced);
        }
    }
    match known.status {
        Status::Ongoing => Ok(Outcome::Prepare),
        Status::CompleteCommit if is_retry && commits => Ok(Outcome::AlreadyCompleted),
        Status::CompleteAbort if is_retry && !commits => Ok(Outcome::AlreadyCompleted),
        // The transaction has timed out. Kafka Streams recovers from this error (KAFKA-20785).
        Status::CompleteAbort if is_retry => Err(ErrorCode::ProducerFenced),
        // An abort without an ongoing transaction is valid: nothing was written, or nothing that this coordinator knows
        // of.
        _ if !is_retry && !commits => Ok(Outcome::Prepare),
        _ => Err(ErrorCode::InvalidTxnState),
    }
}

fn response(producer_id: i64, producer_epoch: i16) -> EndTxnResponse {
    EndTxnResponse { producer_id, producer_epoch, ..EndTxnResponse::default() }
}

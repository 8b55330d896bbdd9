//! EndTxn, and transactions that are ended for their producer: fenced by another one, or too long open.

use std::collections::BTreeSet;

use klamm_protocol::messages::end_txn_request::EndTxnRequest;
use klamm_protocol::messages::end_txn_response::EndTxnResponse;
use klamm_protocol::{ErrorCode, Str};
use tracing::{info, warn};

use super::state::{NoProducerId, State, Step};
use super::transaction::{LAST_EPOCH, NO_ID, Status, TRANSACTION_V2, Transaction};

/// From this version of EndTxn on each transaction has its own epoch.
const END_TXN_V2_FROM: i16 = 5;
/// As many transactions that took too long are aborted in one batch.
const ABORTS_MAX: usize = 500;

/// What is to be done about an EndTxn that is in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// The transaction ends now.
    Prepare,
    /// It had ended, and so.
    AlreadyCompleted,
}

/// Who ends a transaction.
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

    /// Aborts an open transaction for its producer, whose epoch is over with it.
    pub(super) fn abort_and_fence(&mut self, step: &mut Step<'_>, id: &Str) -> Result<(), NoProducerId> {
        let version = step.transaction_version();
        self.prepare_commit_or_abort(step, id, false, version, Initiator::Coordinator).map(|_| ())
    }

    /// Decides how a transaction ends. Gives the producer id and epoch that are in force behind it.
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
        // The first version of records has no room for the next id: the epochs then end with InitProducerId.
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
            // Nobody is to be told.
            self.write(step, id, Some(completed));
        } else {
            self.write(step, id, Some(prepared));
            self.send_markers(step, id, marked);
        }
        Ok(next)
    }

    /// Aborts the transactions that took too long, the oldest first.
    pub(super) fn abort_timed_out(&mut self, step: &mut Step<'_>) -> Result<(), NoProducerId> {
        let now_ms = step.now_ms();
        let timed_out = self.due.iter().take_while(|(due_ms, _)| *due_ms <= now_ms).take(ABORTS_MAX);
        let timed_out: Vec<Str> = timed_out.map(|(_, id)| id.clone()).collect();
        for id in timed_out {
            let Some(known) = self.transactions.get(&id) else { continue };
            let (producer_id, epoch, timeout_ms) =
                (known.producer_id, known.producer_epoch, known.timeout_ms);
            self.abort_and_fence(step, &id)?;
            warn!(%id, producer_id, epoch, timeout_ms, "transaction aborted: it exceeded its timeout");
        }
        Ok(())
    }

    /// Forgets ids without a transaction that nobody has used for long.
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

/// An EndTxn of the first protocol: a transaction is told from the next one by nothing but its state.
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

/// An EndTxn of the second protocol: one that is sent again has the epoch before.
fn check_end_txn_v2(known: &Transaction, producer: (i64, i16), commits: bool) -> Result<Outcome, ErrorCode> {
    // Before anything else: the producer may already go by the id that it has from the end of this transaction on.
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
        // Nothing was written, or nobody here knows of it: aborted, it is over in any case.
        _ if !is_retry && !commits => Ok(Outcome::Prepare),
        _ => Err(ErrorCode::InvalidTxnState),
    }
}

fn response(producer_id: i64, producer_epoch: i16) -> EndTxnResponse {
    EndTxnResponse { producer_id, producer_epoch, ..EndTxnResponse::default() }
}

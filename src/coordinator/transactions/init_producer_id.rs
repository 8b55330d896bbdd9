//! InitProducerId: assigns the producer id and epoch of a transactional id, and fences its previous producer.

use std::collections::BTreeSet;

use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::init_producer_id_response::InitProducerIdResponse;
use klamm_protocol::{ErrorCode, Str};
use tracing::info;

use super::state::{NoProducerId, State, Step};
use super::transaction::{NO_ID, Status, Transaction};
use crate::api::Client;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InitKind {
    /// The producer did not receive the previous response.
    Retry,
    /// The current producer bumps its own epoch (KIP-360).
    EpochBump,
    /// A new producer, which fences the previous one.
    NewProducer,
}

impl State {
    pub(super) fn init_producer_id(
        &mut self,
        step: &mut Step<'_>,
        client: &Client,
        request: &InitProducerIdRequest,
    ) -> Result<Result<InitProducerIdResponse, ErrorCode>, NoProducerId> {
        let timeout_ms = match check(step, request) {
            Ok(timeout_ms) => timeout_ms,
            Err(code) => return Ok(Err(code)),
        };
        let Some(id) = &request.transactional_id else {
            return Ok(Ok(response(step.allocate_producer_id()?, 0)));
        };
        let Some(known) = self.transactions.get(id) else {
            let transaction = Transaction {
                producer_id: step.allocate_producer_id()?,
                producer_epoch: 0,
                previous_producer_id: NO_ID,
                next_producer_id: NO_ID,
                timeout_ms,
                status: Status::Empty,
                partitions: BTreeSet::new(),
                last_update_ms: step.now_ms(),
                start_ms: -1,
                client_version: 0,
                is_continued: false,
            };
            return Ok(Ok(self.assign_producer(step, id, transaction)));
        };
        if known.status.is_prepared() {
            return Ok(Err(ErrorCode::ConcurrentTransactions));
        }
        // Unlike Kafka, which checks only the producer id while a transaction is ongoing, the epoch is checked first: a
        // fenced producer must not abort the transaction of its successor.
        let next = match init_kind(known, (request.producer_id, request.producer_epoch)) {
            Ok(next) => next,
            Err(code) => {
                let epoch = request.producer_epoch;
                info!(%id, epoch, current = known.producer_epoch, client = %client.id, host = %client.host,
                    "InitProducerId from a fenced producer rejected (PRODUCER_FENCED)");
                return Ok(Err(code));
            }
        };
        if known.status == Status::Ongoing {
            // The retry finds the transaction aborted. The bumped epoch is used only by the abort markers.
            let producer_id = known.producer_id;
            let epoch = known.producer_epoch;
            self.abort_and_fence(step, id)?;
            info!(%id, producer_id, epoch, client = %client.id, host = %client.host,
                "transaction aborted: a new InitProducerId fenced its producer");
            return Ok(Err(ErrorCode::ConcurrentTransactions));
        }
        let transaction = Transaction { timeout_ms, ..initialized(step, known, next)? };
        if next == InitKind::NewProducer {
            info!(%id, producer_id = transaction.producer_id, epoch = transaction.producer_epoch,
                client = %client.id, host = %client.host, "a new producer took over the transactional id; earlier epochs are fenced");
        }
        Ok(Ok(self.assign_producer(step, id, transaction)))
    }

    fn assign_producer(
        &mut self,
        step: &mut Step<'_>,
        id: &Str,
        transaction: Transaction,
    ) -> InitProducerIdResponse {
        let given = response(transaction.producer_id, transaction.producer_epoch);
        self.write(step, id, Some(transaction));
        given
    }
}

/// The validation that does not depend on the transactional id's state. Returns the effective timeout.
fn check(step: &Step<'_>, request: &InitProducerIdRequest) -> Result<i32, ErrorCode> {
    let settings = step.context.settings;
    if (request.producer_id == NO_ID) != (request.producer_epoch == -1) {
        return Err(ErrorCode::InvalidRequest);
    }
    match &request.transactional_id {
        None => Ok(request.transaction_timeout_ms),
        Some(id) if id.is_empty() => Err(ErrorCode::InvalidRequest),
        Some(_) if request.enable2_pc && !settings.two_phase_commit => {
            Err(ErrorCode::TransactionalIdAuthorizationFailed)
        }
        // Kafka 4.4 defines the field but does not support it.
        Some(_) if request.keep_prepared_txn => Err(ErrorCode::UnsupportedVersion),
        Some(_) if request.enable2_pc => Ok(i32::MAX),
        Some(_) if !(1..=settings.max_timeout_ms).contains(&request.transaction_timeout_ms) => {
            Err(ErrorCode::InvalidTransactionTimeout)
        }
        Some(_) => Ok(request.transaction_timeout_ms),
    }
}

/// `requester` is the producer id and epoch in the request, or -1.
fn init_kind(known: &Transaction, requester: (i64, i16)) -> Result<InitKind, ErrorCode> {
    if requester.0 == NO_ID {
        Ok(InitKind::NewProducer)
    } else if requester == (known.producer_id, known.producer_epoch) {
        Ok(InitKind::EpochBump)
    } else if known.retry_identity() == Some(requester) {
        Ok(InitKind::Retry)
    } else {
        Err(ErrorCode::ProducerFenced)
    }
}

/// The Empty state with the producer id and epoch to return.
fn initialized(
    step: &mut Step<'_>,
    known: &Transaction,
    next: InitKind,
) -> Result<Transaction, NoProducerId> {
    let mut transaction = Transaction {
        status: Status::Empty,
        partitions: BTreeSet::new(),
        start_ms: -1,
        last_update_ms: step.now_ms(),
        is_continued: next != InitKind::NewProducer,
        ..known.clone()
    };
    if next == InitKind::Retry {
        return Ok(transaction);
    }
    transaction.previous_producer_id = known.producer_id;
    if known.is_exhausted() {
        transaction.producer_id = step.allocate_producer_id()?;
        transaction.producer_epoch = 0;
    } else {
        transaction.producer_epoch += 1;
    }
    Ok(transaction)
}

fn response(producer_id: i64, producer_epoch: i16) -> InitProducerIdResponse {
    InitProducerIdResponse { producer_id, producer_epoch, ..InitProducerIdResponse::default() }
}

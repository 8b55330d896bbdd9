//! InitProducerId: who may write in the name of a transactional id, and who no longer may.

use std::collections::BTreeSet;

use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::init_producer_id_response::InitProducerIdResponse;
use klamm_protocol::{ErrorCode, Str};
use tracing::info;

use super::state::{NoProducerId, State, Step};
use super::transaction::{NO_ID, Status, Transaction};
use crate::api::Client;

/// How a producer's id and epoch go on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InitKind {
    /// It has not heard what it was given.
    Retry,
    /// It goes on from its own last epoch.
    EpochBump,
    /// It is new, and whoever was there before is fenced.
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
            let (producer_id, epoch) = (known.producer_id, known.producer_epoch);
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

/// What can be said without knowing the id. Gives the timeout that holds.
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
        // Kafka 4.4 knows the field and does not serve it.
        Some(_) if request.keep_prepared_txn => Err(ErrorCode::UnsupportedVersion),
        Some(_) if request.enable2_pc => Ok(i32::MAX),
        Some(_) if !(1..=settings.max_timeout_ms).contains(&request.transaction_timeout_ms) => {
            Err(ErrorCode::InvalidTransactionTimeout)
        }
        Some(_) => Ok(request.transaction_timeout_ms),
    }
}

/// Who asks: `requester` is the producer id and epoch that it had, if it had any.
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

/// The id without a transaction, for the producer that asked.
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
        (transaction.producer_id, transaction.producer_epoch) = (step.allocate_producer_id()?, 0);
    } else {
        transaction.producer_epoch += 1;
    }
    Ok(transaction)
}

fn response(producer_id: i64, producer_epoch: i16) -> InitProducerIdResponse {
    InitProducerIdResponse { producer_id, producer_epoch, ..InitProducerIdResponse::default() }
}

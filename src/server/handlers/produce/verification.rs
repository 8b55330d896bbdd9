//! Verifies a transaction's first batch in a partition with the transaction coordinator before it is appended.
//!
//! A first attempt to append shows whether that is necessary. So a transaction costs one verification per partition,
//! and other producers pay nothing.

use std::sync::Arc;

use klamm_protocol::{ErrorCode, Str};
use klamm_record::BatchHeader;
use klamm_storage::VerificationRequest;

use super::error::ProduceError;
use super::{Batch, Job, State};
use crate::broker::Broker;
use crate::transactions::verifier::{CompletionWait, TransactionSupport, VerificationQuery};

impl Job {
    /// Whether any batch still needs verification.
    pub(super) fn is_unverified(&self) -> bool {
        self.parts.iter().any(|part| matches!(part.state, State::Unverified(_)))
    }

    /// Rejects a request whose transactional batches come from more than one producer.
    pub(super) fn check_producers(&mut self) {
        let mut openings = self.parts.iter().filter_map(|part| match &part.state {
            State::Ready(Batch { opening: Some(opening), .. }) => Some((opening.producer_id, opening.epoch)),
            _ => None,
        });
        let Some(first) = openings.next() else { return };
        if openings.all(|other| other == first) {
            return;
        }
        let message = "the request has transactional batches of more than one producer";
        let failure = ProduceError::new(ErrorCode::InvalidProducerIdMapping, message);
        for part in &mut self.parts {
            part.state = State::Rejected(failure.clone());
        }
    }

    /// Verifies the unverified batches, and appends those that pass.
    pub(super) async fn verify(&mut self, broker: &Arc<Broker>) {
        let support = TransactionSupport::of_produce(self.call.version);
        let mut wait = CompletionWait::begin(&broker.core);
        while let Some((query, pending)) = self.begin_verification(broker, support) {
            let codes = broker.verifier.verify(&query).await;
            if wait.repeats(&broker.core, &query, &codes).await {
                continue;
            }
            for (at, code) in pending.into_iter().zip(codes) {
                let part = &mut self.parts[at];
                part.state = match std::mem::replace(&mut part.state, State::Rejected(code.into())) {
                    State::Unverified(batch) if code == ErrorCode::None => State::Ready(batch),
                    _ => State::Rejected(rejection(code, support)),
                };
            }
            break;
        }
        self.append(broker);
    }

    /// The verification request, and the parts that it covers. Parts that no longer need verification become ready.
    fn begin_verification(
        &mut self,
        broker: &Broker,
        support: TransactionSupport,
    ) -> Option<(VerificationQuery, Vec<usize>)> {
        let now_ms = broker.core.clock.now_ms();
        let mut producer = None;
        let mut partitions = Vec::new();
        let mut pending = Vec::new();
        for (at, part) in self.parts.iter_mut().enumerate() {
            let State::Unverified(batch) = &mut part.state else { continue };
            let Some(opening) = batch.opening else { continue };
            match batch.partition.begin_verification(&opening, now_ms) {
                Ok(Some(guard)) => {
                    batch.guard = Some(guard);
                    producer = Some((opening.producer_id, opening.epoch));
                    partitions.push((self.topics[part.topic].0.clone(), part.index));
                    pending.push(at);
                }
                Ok(None) => part.state = State::Ready(batch.clone()),
                Err(error) => part.state = State::Rejected(error.into()),
            }
        }
        let (producer_id, producer_epoch) = producer?;
        let transactional_id = self.transactional_id.clone().unwrap_or_else(Str::empty);
        let query = VerificationQuery { transactional_id, producer_id, producer_epoch, partitions, support };
        Some((query, pending))
    }
}

/// The producer state to verify, if the batch is transactional.
pub(super) fn opening(version: i16, header: &BatchHeader) -> Option<VerificationRequest> {
    header.is_transactional().then(|| VerificationRequest {
        producer_id: header.producer_id,
        epoch: header.producer_epoch,
        sequence: header.base_sequence,
        bumps_epoch: TransactionSupport::of_produce(version).adds(),
    })
}

/// Whether transactional batches are verified at all.
pub(super) fn is_due(broker: &Broker, version: i16) -> bool {
    TransactionSupport::of_produce(version).adds() || broker.core.config().verification.is_enabled
}

/// The error for the producer. Old producers do not retry a Produce after coordinator errors, but they do after
/// NOT_ENOUGH_REPLICAS.
fn rejection(code: ErrorCode, support: TransactionSupport) -> ProduceError {
    let is_passing = match code {
        ErrorCode::NetworkException
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => true,
        ErrorCode::ConcurrentTransactions => !support.adds(),
        _ => false,
    };
    let reported = if is_passing { ErrorCode::NotEnoughReplicas } else { code };
    let message = format!("the transaction coordinator did not verify the partition: {}", code.name());
    ProduceError::new(reported, message)
}

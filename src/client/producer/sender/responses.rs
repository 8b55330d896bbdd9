//! Handles Produce responses and reports completed batches.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_net::outgoing::ConnectionError;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::produce_response::{PartitionProduceResponse, ProduceResponse};
use klamm_protocol::phrases::DISK_FULL;
use klamm_types::{BrokerId, duration_of_ms};

use super::super::delivery::{Delivered, Delivery, DeliveryCause, DeliveryError};
use super::super::error_codes::{Outcome, classify, is_disk_full, is_stale_metadata};
use super::super::queue::Batch;
use super::halt::Halt;
use super::{Sender, Topic};
use crate::address::Bootstrap;
use crate::config::Acks;
use crate::error::{BrokerError, ClientError, retention_advice_after};

/// How long a leader with a full disk has to hand over to another replica.
const HANDOVER_WAIT: Duration = Duration::from_secs(10);

impl Sender {
    pub(super) fn on_response(
        &mut self,
        broker: BrokerId,
        sent: &[(usize, u64)],
        outcome: Result<ProduceResponse, ClientError>,
    ) {
        if let Some(broker_state) = self.brokers.get_mut(&broker) {
            broker_state.in_flight -= 1;
        }
        let throttle_time = outcome.as_ref().ok().map(|response| duration_of_ms(response.throttle_time_ms));
        match outcome {
            Ok(_) if self.options.acks == Acks::None => {
                for &(queue, id) in sent {
                    let nowhere = Delivered { base_offset: None, log_append_time_ms: None };
                    self.finish_attempt(queue, id, Outcome::Written, Ok(nowhere));
                }
            }
            Ok(response) => {
                let mut partitions = self.by_partition(response);
                for &(queue, id) in sent {
                    let route = &self.routes[queue];
                    match partitions.remove(&(route.topic, route.partition)) {
                        Some(partition) => self.on_partition_response(broker, queue, id, partition),
                        None => {
                            let why = "the partition is missing from the Produce response".to_owned();
                            self.retry(queue, id, Outcome::Retry { maybe_written: true, why });
                        }
                    }
                }
            }
            Err(error) if error.is_retriable() => {
                let maybe_written = !error.is_before_sending();
                let is_dropped =
                    matches!(error, ClientError::Connection(ConnectionError::Disconnected { .. }));
                for &(queue, id) in sent {
                    if let Some(batch) = self.routes[queue].queue.in_flight_batch(id) {
                        batch.disconnects += u32::from(is_dropped);
                    }
                    self.routes[queue].leader = None;
                    self.routes[queue].disk_full = None;
                    self.retry(queue, id, Outcome::Retry { maybe_written, why: error.to_string() });
                }
                self.forget(sent);
            }
            Err(error) => {
                for &(queue, id) in sent {
                    self.fail(queue, id, DeliveryCause::Client(error.clone()), !error.is_before_sending());
                }
            }
        }
        if let Some(time) = throttle_time {
            self.throttle(broker, time);
        }
    }

    /// Fails a batch with a non-retriable error.
    fn fail(&mut self, queue: usize, id: u64, cause: DeliveryCause, maybe_written: bool) {
        self.finish_attempt(queue, id, Outcome::Rejected { maybe_written }, Err(cause));
    }

    pub(super) fn by_partition(
        &self,
        response: ProduceResponse,
    ) -> HashMap<(usize, i32), PartitionProduceResponse> {
        let mut found = HashMap::new();
        for topic in response.responses {
            let is_it = |known: &Topic| {
                if topic.name.is_empty() { known.id == topic.topic_id } else { *known.name == *topic.name }
            };
            let Some(known) = self.topics.iter().position(is_it) else { continue };
            found.extend(topic.partition_responses.into_iter().map(|p| ((known, p.index), p)));
        }
        found
    }

    fn is_replicated(&self, queue: usize) -> bool {
        let route = &self.routes[queue];
        let metadata = self.topics[route.topic].newest.borrow();
        metadata.partition(route.partition).is_some_and(|partition| partition.replicas.len() > 1)
    }

    fn on_partition_response(
        &mut self,
        broker: BrokerId,
        queue: usize,
        id: u64,
        response: PartitionProduceResponse,
    ) {
        let code = ErrorCode::from_wire(response.error_code);
        let message = response.error_message.as_ref().map(ToString::to_string);
        if self.routes[queue].queue.is_first(id) {
            self.routes[queue].disk_full = None;
        }
        if self.halt != Halt::Never
            && code == ErrorCode::KafkaStorageError
            && self.on_storage_error(queue, id, message.as_deref())
        {
            return;
        }
        if self.outlasts_refusal(Some(code)) {
            return self.on_refusal(queue, id, code, message);
        }
        if is_stale_metadata(code) {
            self.routes[queue].leader = None;
            self.forget(&[(queue, id)]);
        }
        match classify(code, message.as_deref(), self.options.acks) {
            outcome @ Outcome::WrongSequence { .. } => {
                if code != ErrorCode::OutOfOrderSequenceNumber {
                    self.routes[queue].queue.note_forgotten();
                }
                let cause = if self.routes[queue].queue.is_overtaken(id) {
                    DeliveryCause::Overtaken
                } else {
                    DeliveryCause::Rejected { code, message, records: Vec::new() }
                };
                self.finish_attempt(queue, id, outcome, Err(cause));
            }
            Outcome::Written => {
                let delivered = Delivered {
                    base_offset: (response.base_offset >= 0).then_some(response.base_offset),
                    log_append_time_ms: (response.log_append_time_ms >= 0)
                        .then_some(response.log_append_time_ms),
                };
                self.confirm_earlier(queue, broker, delivered.base_offset);
                self.finish_attempt(queue, id, Outcome::Written, Ok(delivered));
            }
            outcome @ (Outcome::Rejected { .. } | Outcome::TooLarge) => {
                let records = response.record_errors.into_iter().map(|error| {
                    let words = error.batch_index_error_message.as_ref().map(ToString::to_string);
                    (usize::try_from(error.batch_index).unwrap_or(0), words.unwrap_or_default())
                });
                let records: Vec<_> = records.collect();
                if !self.revise(queue, id, code, message.as_deref(), &records) {
                    self.finish_attempt(
                        queue,
                        id,
                        outcome,
                        Err(DeliveryCause::Rejected { code, message, records }),
                    );
                }
            }
            outcome => self.retry(queue, id, outcome),
        }
    }

    /// Handles a missing permission, or a read-only topic.
    fn on_refusal(&mut self, queue: usize, id: u64, code: ErrorCode, message: Option<String>) {
        let why = match code {
            ErrorCode::TopicAuthorizationFailed => self.denial_of(self.routes[queue].topic),
            _ => message.unwrap_or_else(|| code.message().to_owned()),
        };
        match self.first_refusal(code, &why) {
            Some(cause) => self.fail(queue, id, cause, false),
            None => self.retry(queue, id, Outcome::Retry { maybe_written: false, why }),
        }
    }

    /// Handles KAFKA_STORAGE_ERROR. Returns false if another replica may take over.
    fn on_storage_error(&mut self, queue: usize, id: u64, message: Option<&str>) -> bool {
        let code = ErrorCode::KafkaStorageError;
        match message.map(str::to_owned) {
            // The broker has refused the batch before writing any of it.
            Some(why) if why.contains(DISK_FULL) => {
                let why = format!("{why}{}", retention_advice_after(&why));
                let cause = DeliveryCause::DiskFull(why.clone());
                self.routes[queue].disk_full = Some(why.clone());
                let may_move =
                    self.is_replicated(queue) && self.now() < self.routes[queue].progress_at + HANDOVER_WAIT;
                let outcome = if may_move || self.waits_for_space() {
                    Outcome::Retry { maybe_written: false, why }
                } else {
                    Outcome::Rejected { maybe_written: false }
                };
                self.finish_attempt(queue, id, outcome, Err(cause));
            }
            // A failed write or sync has taken the directory offline.
            Some(why) if is_disk_full(code, &why) && !self.is_replicated(queue) => {
                let why = format!("{why}{}", retention_advice_after(&why));
                self.fail(queue, id, DeliveryCause::DiskFull(why), true);
            }
            // A log directory has no other replica to fail over to.
            message if matches!(self.cluster.bootstrap(), Bootstrap::Dial(dial) if dial.has_successors()) => {
                let route = &self.routes[queue];
                let about = format!("{}-{}", self.topics[route.topic].name, route.partition);
                let cause = DeliveryCause::Unavailable(BrokerError { code, about, message }.into());
                self.fail(queue, id, cause, true);
            }
            _ => return false,
        }
        true
    }

    /// Retries a batch, or fails it if it has no retries left.
    pub(super) fn retry(&mut self, queue: usize, id: u64, outcome: Outcome) {
        let gave_up = DeliveryCause::TimedOut { after: Duration::ZERO, last: None };
        self.finish_attempt(queue, id, outcome, Err(gave_up));
    }

    pub(super) fn finish_attempt(
        &mut self,
        queue: usize,
        id: u64,
        outcome: Outcome,
        end: Result<Delivered, DeliveryCause>,
    ) {
        match &outcome {
            Outcome::Written => self.note_progress(queue),
            Outcome::TooLarge => self.budget.note_too_large(),
            Outcome::Retry { why, .. } => self.outage.last_failure = Some(why.clone()),
            _ => {}
        }
        let now = self.now();
        if let Some(batch) = self.routes[queue].queue.on_response(id, outcome, &self.rules, now) {
            self.report_delivery(queue, batch, end);
        } else if self.routes[queue].queue.is_empty() {
            self.active.remove(&queue);
        }
    }

    /// Reports a completed batch and releases its share of `buffer.memory`.
    pub(super) fn report_delivery(
        &mut self,
        queue: usize,
        batch: Batch,
        end: Result<Delivered, DeliveryCause>,
    ) {
        let after = self.now().saturating_sub(batch.created_at);
        let maybe_written = batch.maybe_written;
        let end = end.and_then(|delivered| self.check_acknowledgement(queue, &batch, delivered));
        let outcome = end.map_err(|cause| match cause {
            DeliveryCause::TimedOut { .. } => {
                let leaderless = self.routes[queue].leaderless.as_ref().map(|wait| wait.why.to_string());
                let last =
                    batch.last_failure.clone().or(leaderless).or_else(|| self.outage.last_failure.clone());
                let cause = DeliveryCause::TimedOut { after: after + batch.held, last };
                DeliveryError { cause, maybe_written }
            }
            cause => DeliveryError { cause, maybe_written },
        });
        if let Err(error) = &outcome {
            self.transaction_failed(error);
            self.halt_if_fatal(error);
        }
        self.budget.note_delivery(batch.weight, after);
        self.budget.release(batch.weight);
        let route = &self.routes[queue];
        // The caller may have dropped the receiver.
        let _ = self.deliveries.send(Delivery {
            topic: Arc::clone(&self.topics[route.topic].name),
            partition: route.partition,
            batch: batch.bytes(),
            tags: batch.tags,
            outcome,
        });
        if self.routes[queue].queue.is_empty() {
            self.active.remove(&queue);
        }
    }

    pub(super) fn complete_flushes(&mut self) {
        if self.active.is_empty() && !self.is_adding_partitions() {
            for done in std::mem::take(&mut self.flushes) {
                let _ = done.send(self.flushed());
            }
        }
    }
}

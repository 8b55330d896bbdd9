//! Handles a topic that is deleted under the producer: it is created again, or a producer that halts on fatal errors
//! gives up long before each batch has reached its delivery timeout.

use klamm_protocol::ErrorCode;
use klamm_types::suggest;

use super::super::delivery::DeliveryCause;
use super::Sender;
use super::halt::Halt;
use crate::error::{BrokerError, ClientError};
use crate::metadata::TopicMetadata;

impl Sender {
    /// Whether the next metadata request may create the topic. An idle producer leaves it deleted.
    pub(super) fn recreates(&self, topic: usize) -> bool {
        let state = &self.topics[topic];
        self.report_recreated.is_some()
            && self.options.create_topics
            && state.missing_since.is_some()
            && state.queues.iter().any(|&queue| !self.routes[queue].queue.is_empty())
    }

    /// Handles a failed metadata request. Whoever deleted the topic has the bootstrap timeout to create it again.
    pub(super) fn check_missing(&mut self, topic: usize, error: &ClientError) {
        let now = self.now();
        let state = &mut self.topics[topic];
        let is_unknown = error.code() == Some(ErrorCode::UnknownTopicOrPartition);
        if is_unknown {
            state.missing_since.get_or_insert(now);
            state.queues.iter().for_each(|&queue| self.routes[queue].leader = None);
        }
        let Some(since) = state.missing_since.filter(|_| self.halt != Halt::Never) else { return };
        let name = &state.name;
        let message = if is_unknown && now >= since + self.cluster.options().bootstrap_timeout {
            create_again(name)
        } else if !error.is_retriable() {
            format!("it has been deleted, and cannot be created again: {error}")
        } else {
            return;
        };
        let cause = deleted(name, message);
        self.fail_waiting(|index| index == topic, &cause);
    }

    /// Why a batch has reached its delivery timeout, if its topic is missing.
    pub(super) fn deletion_of(&self, topic: usize) -> Option<DeliveryCause> {
        let state = &self.topics[topic];
        let is_deleted = state.missing_since.is_some() && self.halt != Halt::Never;
        is_deleted.then(|| deleted(&state.name, create_again(&state.name)))
    }

    /// Handles a topic's new metadata, before its id is adopted.
    pub(super) fn check_recreated(&mut self, topic: usize, metadata: &TopicMetadata) {
        let state = &mut self.topics[topic];
        let was_missing = state.missing_since.take().is_some();
        // A broker with outdated metadata can miss a topic too, so the id decides where there is one.
        let has_ids = !state.id.is_zero() && !metadata.id.is_zero();
        let is_new = if has_ids { state.id != metadata.id } else { was_missing };
        state.is_recreated |= is_new;
        if let Some(report) = self.report_recreated.filter(|_| is_new) {
            report(&state.name);
        }
        if !state.is_recreated || self.halt == Halt::Never {
            return;
        }
        // Their batches are sealed, and another partition would be wrong for their keys.
        let gone: Vec<usize> = state.queues.iter().copied().skip(metadata.partitions.len()).collect();
        let message = format!(
            "it has been deleted, and the new topic has only {} of its {} partitions; send the rest again",
            metadata.partitions.len(),
            state.queues.len()
        );
        let cause = deleted(&state.name, message);
        for queue in gone {
            self.routes[queue].leader = None;
            self.fail_queue(queue, &cause);
        }
    }
}

fn create_again(name: &str) -> String {
    format!(
        "it has been deleted; create it with {}, and send the rest again",
        suggest!("topics create {}", name)
    )
}

fn deleted(name: &str, message: String) -> DeliveryCause {
    let code = ErrorCode::UnknownTopicOrPartition;
    DeliveryCause::Unavailable(
        BrokerError { code, about: format!("topic {name}"), message: Some(message) }.into(),
    )
}

//! Refreshes metadata, partition leaders and broker connections.

use std::sync::Arc;
use std::time::Duration;

use klamm_net::outgoing::Connection;
use klamm_types::BrokerId;

use super::super::delivery::DeliveryCause;
use super::{Event, Sender};
use crate::address::Bootstrap;
use crate::error::ClientError;
use crate::metadata::TopicMetadata;

impl Sender {
    /// Invalidates the cached metadata of these queues' topics.
    pub(super) fn forget(&self, sent: &[(usize, u64)]) {
        for &(queue, _) in sent {
            self.cluster.forget_topic(&self.topics[self.routes[queue].topic].name);
        }
    }

    pub(super) fn refresh(&mut self, topic: usize, now: Duration) {
        let state = &mut self.topics[topic];
        if state.is_refreshing || state.refresh_at > now {
            return;
        }
        state.is_refreshing = true;
        let cluster = self.cluster.clone();
        let name = Arc::clone(&state.name);
        let create = self.recreates(topic);
        self.spawn_task(async move {
            cluster.forget_topic(&name);
            Event::Refreshed { topic, metadata: cluster.topic(&name, create).await }
        });
    }

    pub(super) fn refresh_stale(&mut self) {
        let now = self.now();
        for topic in 0..self.topics.len() {
            if self.topics[topic].stale_at <= now {
                self.refresh(topic, now);
            }
        }
    }

    pub(super) fn refreshed(&mut self, index: usize, metadata: Result<Arc<TopicMetadata>, ClientError>) {
        match &metadata {
            Ok(metadata) => self.check_recreated(index, metadata),
            Err(error) => self.check_missing(index, error),
        }
        let now = self.now();
        let topic = &mut self.topics[index];
        topic.is_refreshing = false;
        topic.failures += 1;
        topic.refresh_at = now + self.rules.backoff.after(topic.failures);
        match metadata {
            Ok(metadata) => {
                topic.id = metadata.id;
                topic.stale_at = now + self.cluster.options().metadata_age_max;
                let mut all_led = true;
                for partition in &metadata.partitions {
                    let number = usize::try_from(partition.partition).unwrap_or(usize::MAX);
                    let Some(&queue) = topic.queues.get(number) else { continue };
                    let route = &mut self.routes[queue];
                    route.leader = partition.leader;
                    all_led &= route.leader.is_some();
                }
                if all_led {
                    topic.failures = 0;
                }
                topic.newest.send_replace(Arc::clone(&metadata));
                self.check_leaders(index, &metadata);
            }
            Err(error) if error.is_retriable() => self.outage.last_failure = Some(error.to_string()),
            Err(error) if self.outlasts_refusal(error.code()) => {
                self.outage.last_failure = Some(self.denial_of(index));
            }
            Err(error) => self.fail_waiting(|topic| topic == index, &DeliveryCause::Client(error)),
        }
    }

    pub(super) fn connected(&mut self, broker: BrokerId, connection: Result<Connection, ClientError>) {
        let broker_state = self.brokers.entry(broker).or_default();
        broker_state.is_connecting = false;
        match connection {
            Ok(connection) => broker_state.connection = Some(connection),
            // A log directory has only one broker, so no other leader is possible.
            Err(error) if error.is_fatal() && matches!(self.cluster.bootstrap(), Bootstrap::Dial(_)) => {
                self.fail_waiting(|_| true, &DeliveryCause::Client(error));
            }
            Err(error @ ClientError::Unreachable { .. }) => {
                self.fail_waiting(|_| true, &DeliveryCause::Client(error));
            }
            Err(error) => {
                self.outage.last_failure = Some(error.to_string());
                // The broker may be gone permanently: look up the leader again after a backoff.
                let now = self.now();
                for route in self.routes.iter_mut().filter(|route| route.leader == Some(broker)) {
                    route.leader = None;
                    route.disk_full = None;
                    let topic = &mut self.topics[route.topic];
                    if topic.refresh_at <= now {
                        topic.failures += 1;
                        topic.refresh_at = now + self.rules.backoff.after(topic.failures);
                    }
                }
            }
        }
    }
}

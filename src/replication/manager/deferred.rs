//! Chooses the logs that a command's broker leaves closed, and opens them when they are due or wanted together.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_config::BrokerConfig;
use klamm_metadata::Image;
use klamm_storage::last_command::LogSummary;
use klamm_storage::{LogOptions, PlannedLog};
use klamm_types::TopicPartition;
use klamm_workers::for_each_parallel;

use super::{LOGS_PER_THREAD, Partitions, Settings};
use crate::first_use::{Closed, Deferral, DeferredPartition, Opening};
use crate::topic::Slot;

impl Partitions {
    /// Returns the slots of the logs that stay closed, and the other logs.
    pub(super) fn defer(
        &self,
        opening: Opening,
        image: &Image,
        config: &BrokerConfig,
        settings: &Settings,
        planned: Vec<PlannedLog>,
    ) -> (BTreeMap<TopicPartition, Slot>, Vec<PlannedLog>) {
        let (Opening::AtFirstUse { is_writable }, Some(last)) = (opening, self.directories.last_command())
        else {
            return (BTreeMap::new(), planned);
        };
        let deferral = Arc::new(Deferral {
            context: Arc::clone(&self.context),
            is_writable,
            next_producer_id: last.producer_ids.start,
            needs_full_start: self.needs_full_start.clone(),
        });
        let mut deferred = Vec::new();
        let mut others = Vec::new();
        for log in planned {
            let id = log.partition().clone();
            let topic = image.topic(id.topic.as_str());
            let registration = topic.and_then(|topic| topic.partitions.get(&id.partition));
            let (Some(summary), Some(topic), Some(registration)) =
                (last.deferrable(&id), topic, registration)
            else {
                others.push(log);
                continue;
            };
            let settings = settings.get(&topic.id).cloned().unwrap_or_default();
            let options =
                LogOptions::new(&settings, registration.assignment(), config.producer_id_expiration_ms);
            let closed = Closed { log: log.defer(), settings, options };
            let partition = DeferredPartition::new(
                Arc::clone(&deferral),
                topic.id,
                registration.clone(),
                *summary,
                closed,
            );
            deferred.push((id, Slot::Deferred(Arc::new(partition))));
        }
        (deferred.into_iter().collect(), others)
    }

    /// Opens the closed logs in which retention or compaction may have work. Blocks.
    pub fn open_due(&self) {
        let now_ms = self.clock.now_ms();
        self.open_deferred(|partition| partition.is_due(now_ms));
    }

    /// Opens the closed logs that are `wanted`. Blocks.
    pub fn open_where(&self, wanted: impl Fn(&TopicPartition, &LogSummary) -> bool) {
        self.open_deferred(|partition| wanted(partition.id(), &partition.summary));
    }

    fn open_deferred(&self, wanted: impl Fn(&DeferredPartition) -> bool) {
        let mut closed = self.deferred();
        closed.retain(|partition| partition.is_closed() && wanted(partition));
        for_each_parallel(closed, self.opening_threads, LOGS_PER_THREAD, |partition| {
            partition.open();
        });
    }

    /// What the last command has said of the logs that are still closed.
    pub fn closed_summaries(&self) -> Vec<(TopicPartition, LogSummary)> {
        let closed = self.deferred().into_iter().filter(|partition| partition.is_closed());
        closed.map(|partition| (partition.id().clone(), partition.summary)).collect()
    }

    /// Whether a deferred log has proved to be other than the last command left it. The next start must then open all.
    pub fn needs_full_start(&self) -> bool {
        *self.needs_full_start.borrow()
    }

    /// Resolves once [`Self::needs_full_start`].
    pub async fn full_start_needed(&self) {
        // The sender lives in `self`.
        let _ = self.needs_full_start.subscribe().wait_for(|is_needed| *is_needed).await;
    }

    pub(super) fn deferred(&self) -> Vec<Arc<DeferredPartition>> {
        if !self.has_deferred {
            return Vec::new();
        }
        self.map.read().by_id.values().flat_map(|topic| topic.deferred().cloned()).collect()
    }
}

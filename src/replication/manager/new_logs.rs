//! Creates the missing logs of a topic. One that does not fit waits for space, and affects no other.

use std::sync::Arc;

use klamm_config::{BrokerConfig, TopicConfig};
use klamm_metadata::{PartitionRegistration, Topic as TopicImage};
use klamm_storage::{Headroom, LogDirectory, LogOptions, NoSpace};
use klamm_types::{TopicPartition, Uuid, abbreviated_list};
use tracing::{error, info, warn};

use super::Partitions;
use crate::topic::{Slot, Topic};

pub(super) struct NewLogs<'a> {
    partitions: &'a Partitions,
    topic: &'a TopicImage,
    settings: &'a Arc<TopicConfig>,
    config: &'a BrokerConfig,
    headroom: &'a mut Headroom,
    /// The directories that have refused a log, and are not asked again.
    refusals: Vec<(Arc<LogDirectory>, NoSpace)>,
}

impl<'a> NewLogs<'a> {
    pub(super) fn of(
        partitions: &'a Partitions,
        topic: &'a TopicImage,
        settings: &'a Arc<TopicConfig>,
        config: &'a BrokerConfig,
        headroom: &'a mut Headroom,
    ) -> Self {
        Self { partitions, topic, settings, config, headroom, refusals: Vec::new() }
    }

    pub(super) fn create(&mut self, index: i32, registration: &PartitionRegistration) -> Slot {
        let (partitions, topic) = (self.partitions, self.topic);
        let id = TopicPartition::new(topic.name.clone(), index);
        let Some(directory) = self.directory_for(&id, registration) else {
            error!(partition = %id, "cannot create the log: no log directory is online");
            return Slot::Offline;
        };
        if let Some(lack) = self.refusal_of(&directory) {
            return Slot::NoSpace(lack);
        }
        let options =
            LogOptions::new(self.settings, registration.assignment(), self.config.producer_id_expiration_ms);
        match self.headroom.create_log(&directory, &id, topic.id, options, partitions.clock.now_ms()) {
            Ok(log) => {
                partitions.note_directory(topic, index, registration, &log);
                Slot::Online(partitions.add_partition(
                    &id,
                    topic,
                    registration,
                    Arc::clone(self.settings),
                    log,
                ))
            }
            Err(error) if let Some(lack) = error.no_space() => {
                let lack = lack.beside_logs(directory.partition_count());
                self.refusals.push((directory, lack));
                // Another directory may have room.
                self.create(index, registration)
            }
            Err(error) => {
                error!(partition = %id, "cannot create the log: {error}");
                Slot::Offline
            }
        }
    }

    fn refusal_of(&self, directory: &Arc<LogDirectory>) -> Option<NoSpace> {
        self.refusals.iter().find(|(full, _)| Arc::ptr_eq(full, directory)).map(|(_, lack)| *lack)
    }

    fn directory_for(
        &self,
        id: &TopicPartition,
        registration: &PartitionRegistration,
    ) -> Option<Arc<LogDirectory>> {
        let Partitions { directories, preferred, node, .. } = self.partitions;
        let is_usable =
            |it: &Arc<LogDirectory>| it.health().failure().is_none() && !directories.is_cordoned(it);
        if let Some(directory) = preferred.lock().remove(id).filter(is_usable) {
            return Some(directory);
        }
        let assigned = registration.directory_of(node.0);
        let named = directories.log_dirs().find(|known| known.id() == Some(assigned));
        named.or_else(|| directories.for_new_log_avoiding(|it| self.refusal_of(it).is_some())).cloned()
    }

    /// Says which partitions have begun or ceased to wait.
    pub(super) fn finish(self, before: Option<&Topic>, after: &Topic) {
        let name_of = |index: &i32| TopicPartition::new(after.name.clone(), *index);
        let waited = before.map(Topic::waiting_for_space).unwrap_or_default();
        let created =
            Vec::from_iter(waited.iter().filter(|index| after.partition(**index).is_some()).map(name_of));
        if !created.is_empty() {
            info!("there is space again: created the log of {}", abbreviated_list(created.iter()));
        }
        let Some((directory, lack)) = self.refusals.last() else { return };
        let waiting = after.waiting_for_space();
        if !waiting.is_empty() {
            self.partitions.waiting.lock().insert(after.id);
        }
        if waiting.iter().any(|index| waited.binary_search(index).is_err()) {
            warn!(
                directory = %directory.path().display(),
                "the new log of {} waits for space: {}",
                abbreviated_list(Vec::from_iter(waiting.iter().map(name_of)).iter()),
                lack.for_new_logs(waiting.len())
            );
        }
    }
}

impl Partitions {
    /// The topic id and the index of each replica whose log waits for space.
    pub fn waiting_for_space(&self) -> Vec<(Uuid, i32)> {
        let ids = self.waiting.lock().clone();
        let topics = ids.into_iter().filter_map(|id| self.topic_by_id(id));
        topics
            .flat_map(|topic| topic.waiting_for_space().into_iter().map(move |index| (topic.id, index)))
            .collect()
    }
}

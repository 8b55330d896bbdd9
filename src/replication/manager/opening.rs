//! Opens the logs that a start finds on disk, and builds the topics from them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_config::BrokerConfig;
use klamm_metadata::{Image, Topic as TopicImage};
use klamm_storage::{Headroom, HeadroomFor, LogOptions, PlannedLog, Recovered, StorageError};
use klamm_types::TopicPartition;
use klamm_workers::for_each_parallel;
use parking_lot::Mutex;
use tracing::{error, info};

use super::new_logs::NewLogs;
use super::removal::{Absence, Stray};
use super::{LOGS_PER_THREAD, Partitions, Settings};
use crate::absent_logs::{log_created, may_be_in_offline_dir, was_never_created};
use crate::partition::Partition;
use crate::recoveries::{Recoveries, log_recovery};
use crate::topic::{Slot, Topic};

impl Partitions {
    pub(super) fn open_all(
        &self,
        image: &Image,
        config: &BrokerConfig,
        settings: &Settings,
        planned: Vec<PlannedLog>,
    ) -> Result<BTreeMap<TopicPartition, Slot>, StorageError> {
        let found = Mutex::new(BTreeMap::new());
        let refusal = Mutex::new(None::<StorageError>);
        let recoveries = Mutex::new(Recoveries::default());
        let strays = Mutex::new(Vec::new());
        let begun = self.clock.elapsed();
        for_each_parallel(planned, self.opening_threads, LOGS_PER_THREAD, |planned| {
            let id = planned.partition().clone();
            let unclean = Some(planned.directory()).filter(|it| it.clean_broker_epoch().is_none()).cloned();
            let note = |recovered: &Recovered| {
                if let Some(directory) = &unclean {
                    recoveries.lock().note(directory.path(), recovered);
                }
            };
            match self.open_one(image, config, settings, planned, note, &strays) {
                Some(Ok(partition)) => drop(found.lock().insert(id, Slot::Online(partition))),
                Some(Err(error)) if error.no_space().is_some() => *refusal.lock() = Some(error),
                Some(Err(error)) => {
                    error!(partition = %id, "cannot open the log: {error}");
                    found.lock().insert(id, Slot::Offline);
                }
                None => {}
            }
        });
        self.set_aside(strays.into_inner());
        if let Some(error) = refusal.into_inner() {
            return Err(error);
        }
        let took_ms = (self.clock.elapsed() - begun).as_millis();
        for (directory, recovery) in recoveries.into_inner().by_directory() {
            let directory = directory.display();
            info!(%directory, "recovered after an unclean shutdown: {recovery} in {took_ms} ms");
        }
        Ok(found.into_inner())
    }

    /// Opens a log on disk; `None` if it is not assigned to this broker. It is then added to `strays`.
    fn open_one(
        &self,
        image: &Image,
        config: &BrokerConfig,
        settings: &Settings,
        planned: PlannedLog,
        note: impl FnOnce(&Recovered),
        strays: &Mutex<Vec<(PlannedLog, Stray)>>,
    ) -> Option<Result<Arc<Partition>, StorageError>> {
        let id = planned.partition().clone();
        let owner = match planned.topic_id() {
            Ok(Some(topic_id)) => image.topic_by_id(topic_id).filter(|topic| topic.name == id.topic),
            Ok(None) if planned.is_untouched().unwrap_or(true) => image.topic(id.topic.as_str()),
            // No flush has covered its batches, and they may be those of a deleted topic of the same name.
            Ok(None) => {
                strays.lock().push((planned, Stray::WithoutTopicId));
                return None;
            }
            Err(error) => return Some(Err(error)),
        };
        let owned = owner.and_then(|topic| Some((topic, topic.partitions.get(&id.partition)?)));
        let Some((topic, registration)) = owned.filter(|(_, it)| it.replicas.contains(&self.node.0)) else {
            if planned.is_foreign() {
                planned.ignore();
                return None;
            }
            strays.lock().push((planned, Stray::Unassigned(Absence::of(owned.is_some()))));
            return None;
        };
        let settings = settings.get(&topic.id).cloned().unwrap_or_default();
        let options = LogOptions::new(&settings, registration.assignment(), config.producer_id_expiration_ms);
        let opened = planned.open(options, self.clock.now_ms()).and_then(|(mut log, recovered)| {
            note(&recovered);
            log_recovery(&id, &recovered);
            log.assign_topic_id(topic.id)?;
            self.note_directory(topic, id.partition, registration, &log);
            Ok(self.add_partition(&id, topic, registration, settings, log))
        });
        Some(opened)
    }

    /// Builds every topic from the logs that were `found`.
    pub(super) fn load_topics(
        &self,
        image: &Image,
        config: &BrokerConfig,
        settings: &Settings,
        found: &BTreeMap<TopicPartition, Slot>,
    ) {
        // Creating a log removes its entries from the checkpoints.
        let mut missing = BTreeSet::new();
        let mut headroom = Headroom::new(HeadroomFor::AllLogs);
        for topic in image.topics().iter() {
            let ids = topic.partitions.keys().map(|index| TopicPartition::new(topic.name.clone(), *index));
            missing.extend(
                ids.filter(|id| !found.contains_key(id) && !was_never_created(&self.directories, id)),
            );
            self.put(self.load_topic(config, settings, topic, found, &mut headroom));
        }
        drop(headroom);
        let online = self.all().into_iter().map(|partition| partition.id().clone());
        log_created(image, online.filter(|id| missing.contains(id)));
    }

    /// Builds a topic at startup from the opened logs. A missing log is created unless it may exist in an offline
    /// directory.
    fn load_topic(
        &self,
        config: &BrokerConfig,
        settings: &Settings,
        topic: &TopicImage,
        found: &BTreeMap<TopicPartition, Slot>,
        headroom: &mut Headroom,
    ) -> Topic {
        let settings = settings.get(&topic.id).cloned().unwrap_or_default();
        let mut new_logs = NewLogs::of(self, topic, &settings, config, headroom);
        let loaded = self.build(topic, |index, registration| {
            let id = TopicPartition::new(topic.name.clone(), index);
            match found.get(&id) {
                Some(slot) => slot.clone(),
                None if may_be_in_offline_dir(&self.directories, self.node, registration) => Slot::Offline,
                None => new_logs.create(index, registration),
            }
        });
        new_logs.finish(None, &loaded);
        loaded
    }
}

//! Creates the copy of a topic in a klamm cluster, and keeps its partitions and settings in step.

use std::sync::Arc;

use klamm_client::admin::{ConfigResource, LATEST};
use klamm_client::mirror::{MirrorSource, MirrorState, MirrorTopic, Mirrors, NewMirrorTopic};
use klamm_client::{ClientError, Cluster, IsolationLevel};
use klamm_types::{Offset, TopicPartition, Uuid};

use super::replication::Replication;
use super::settings::{self, Changes, Settings};
use super::{Mode, TargetOptions};
use crate::{PartitionError, SkippedItem, Topic};

#[derive(Clone)]
pub struct Topics {
    pub(super) cluster: Cluster,
    pub(super) mirrors: Mirrors,
    pub(super) options: Arc<TargetOptions>,
    pub(super) replication: Replication,
}

/// A topic that takes verbatim writes.
#[derive(Debug, Clone)]
pub(super) struct Copy {
    pub(super) id: Uuid,
    /// The source's settings when they were last applied.
    pub(super) settings: Option<Settings>,
    /// The settings that the target rejected then.
    pub(super) rejected: Vec<SkippedItem>,
}

/// Whether `present` is or was a copy of `source`. Without an ID, only the cluster and the name identify a topic.
pub fn is_copy_of(present: &MirrorTopic, source: &MirrorSource) -> bool {
    if source.topic_id.is_zero() || present.source.topic_id.is_zero() {
        (&present.source.cluster_id, &present.source.topic) == (&source.cluster_id, &source.topic)
    } else {
        present.source.topic_id == source.topic_id
    }
}

impl Topics {
    pub fn source_of(&self, cluster_id: Option<&str>, topic: &Topic) -> MirrorSource {
        MirrorSource {
            cluster_id: cluster_id.unwrap_or_default().to_owned(),
            topic: self.options.source_names.get(&topic.name).unwrap_or(&topic.name).to_string(),
            topic_id: topic.id.unwrap_or_default(),
        }
    }

    /// Checks that the topic could be created.
    pub async fn validate(&self, topic: &Topic, source: &MirrorSource) -> Result<(), ClientError> {
        self.mirrors
            .create(&self.new_topic(topic, source, self.options.settings.clone()), true)
            .await
            .map(drop)
    }

    fn new_topic(&self, topic: &Topic, source: &MirrorSource, configs: Settings) -> NewMirrorTopic {
        NewMirrorTopic {
            name: topic.name.clone(),
            // A copy under another name may be in the same cluster as its source.
            id: topic.id.filter(|_| source.topic == topic.name.as_str()),
            state: self.options.mode.state(),
            source: source.clone(),
            partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
            replication_factor: Some(self.replication.factor(topic.replication_factor)),
            configs,
        }
    }

    /// `known` is the result of the previous round.
    pub(super) async fn prepare(
        &self,
        topic: &Topic,
        source: &MirrorSource,
        present: Option<&MirrorTopic>,
        known: Option<Copy>,
    ) -> Result<Copy, PartitionError> {
        let mut copy = match present {
            None => self.create(topic, source).await?,
            Some(present) => {
                self.take_up(topic, source, present).await?;
                let unknown = Copy { id: present.id, settings: None, rejected: Vec::new() };
                known.filter(|known| known.id == present.id).unwrap_or(unknown)
            }
        };
        if let Some(desired) = topic.portable_settings().filter(|it| copy.settings.as_ref() != Some(it)) {
            copy.rejected = self.apply_settings(topic, &desired).await?;
            copy.settings = Some(desired);
        }
        Ok(copy)
    }

    async fn create(&self, topic: &Topic, source: &MirrorSource) -> Result<Copy, ClientError> {
        let mut settings = topic.portable_settings();
        let configs = settings.iter().flatten().chain(&self.options.settings);
        let configs = configs.map(|(key, value)| (key.clone(), value.clone())).collect();
        let id = match self.mirrors.create(&self.new_topic(topic, source, configs), false).await {
            Err(error) if settings::is_rejection(&error) => {
                // They are then applied one by one.
                settings = None;
                self.mirrors
                    .create(&self.new_topic(topic, source, self.options.settings.clone()), false)
                    .await?
            }
            created => created?,
        };
        Ok(Copy { id, settings, rejected: Vec::new() })
    }

    /// Continues with a topic that exists, unless it is another one.
    async fn take_up(
        &self,
        topic: &Topic,
        source: &MirrorSource,
        present: &MirrorTopic,
    ) -> Result<(), PartitionError> {
        let mode = self.options.mode;
        if mode == Mode::Restore && !present.state.is_read_only() {
            return self.adopt(topic, source, present).await;
        }
        let rejection = match present.state {
            MirrorState::Promoted | MirrorState::Stopping if is_copy_of(present, source) => {
                "it has been promoted in the target, and no longer follows its source".to_owned()
            }
            state if state != mode.state() && state.is_read_only() => format!("it {}", state.remedy()),
            state if state != mode.state() => format!(
                "the target has a topic of that name (ID {}) that is not a mirror; delete it there, or use '--exclude'",
                present.id
            ),
            _ if !is_copy_of(present, source) => format!(
                "the target has a copy of another topic of that name (ID {} in cluster {}), as after the source's topic \
                 was recreated; delete the copy, or use '--exclude'",
                present.source.topic_id, present.source.cluster_id
            ),
            _ if present.partitions.len() >= topic.partitions.len() => return Ok(()),
            _ => {
                let grown = self.new_topic(topic, &present.source, Settings::new());
                return Ok(self
                    .mirrors
                    .create(&NewMirrorTopic { id: Some(present.id), ..grown }, false)
                    .await
                    .map(drop)?);
            }
        };
        Err(PartitionError::Permanent(rejection))
    }

    /// Restores into a topic that has never had a record. It keeps its ID and its replicas.
    async fn adopt(
        &self,
        topic: &Topic,
        source: &MirrorSource,
        present: &MirrorTopic,
    ) -> Result<(), PartitionError> {
        let written = || PartitionError::Permanent("the target's topic holds other records".to_owned());
        if !self.is_unwritten(topic).await? {
            return Err(written());
        }
        self.mirrors.demote(&present.name, present.id, MirrorState::Restore, source).await?;
        if !self.is_unwritten(topic).await? {
            // A producer came in between.
            self.mirrors.promote(&topic.name, present.id).await?;
            return Err(written());
        }
        Ok(())
    }

    async fn is_unwritten(&self, topic: &Topic) -> Result<bool, ClientError> {
        let partitions: Vec<TopicPartition> = topic.topic_partitions().map(|(it, _)| it).collect();
        let ends = self.cluster.offsets_at(&partitions, LATEST, IsolationLevel::ReadUncommitted).await;
        ends.into_values().try_fold(true, |all, end| Ok(all && end?.offset == Some(Offset::ZERO)))
    }

    /// A mirror follows its source. A restore leaves what the target's operator has set.
    async fn apply_settings(
        &self,
        topic: &Topic,
        desired: &Settings,
    ) -> Result<Vec<SkippedItem>, ClientError> {
        let resource = &ConfigResource::topic(topic.name.as_str());
        let present = settings::describe(&self.cluster, resource).await?;
        let mut changes: Changes =
            desired.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect();
        match self.options.mode {
            Mode::Restore => changes.retain(|key, _| !present.own.contains_key(key)),
            Mode::Mirror => {
                let own = Some(present.own.clone());
                let in_target = Topic { settings: own, inherited_settings: Settings::new(), ..topic.clone() };
                for key in in_target.portable_settings().unwrap_or_default().into_keys() {
                    changes.entry(key).or_default();
                }
            }
        }
        changes.extend(self.options.settings.iter().map(|(key, value)| (key.clone(), Some(value.clone()))));
        settings::change(&self.cluster, resource, &present.lacking(changes)).await
    }
}

//! Creates the copy of a topic in a klamm cluster, and keeps its partitions and settings in step.

use std::sync::Arc;

use klamm_client::admin::{ConfigResource, LATEST};
use klamm_client::mirror::{MirrorSource, MirrorState, MirrorTopic, Mirrors, NewMirrorTopic};
use klamm_client::{ClientError, Cluster, IsolationLevel};
use klamm_types::{Collect as _, Offset, SCHEMAS_TOPIC, TopicPartition, Uuid};

use super::own_records::cuts_to_reopen;
use super::replication::Replication;
use super::settings::{self, Changes, Described, Settings};
use super::{Mode, TargetOptions};
use crate::batch_search::has_schemas;
use crate::description::DELETE_RETENTION_MS;
use crate::{PartitionError, SkippedItem, Topic, is_portable, kafka_default};

#[derive(Clone)]
pub struct Topics {
    pub(super) cluster: Cluster,
    pub(super) mirrors: Mirrors,
    pub(super) options: Arc<TargetOptions>,
    pub(super) replication: Replication,
    /// See [`settings::topic_defaults`].
    pub(super) defaults: Arc<Settings>,
}

/// A topic that takes verbatim writes.
#[derive(Debug, Clone)]
pub(super) struct Copy {
    pub(super) id: Uuid,
    /// The source's settings when they were last applied.
    pub(super) settings: Option<Settings>,
    /// The settings that the target rejected then.
    pub(super) rejected: Vec<SkippedItem>,
    /// The partitions from this number on were added to a copy that existed, so it should get all their records.
    pub(super) first_new_partition: usize,
    /// See [`crate::Position::earlier_delete_retention_ms`].
    pub(super) earlier_delete_retention_ms: Option<i64>,
    /// By partition, where the copied records ended at the last promotion.
    pub(super) promoted_ends: Vec<Offset>,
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
            restore: self.options.restore,
        }
    }

    /// Checks that the topic could be created.
    pub async fn validate(&self, topic: &Topic, source: &MirrorSource) -> Result<(), ClientError> {
        let new = self.new_topic(topic, source, self.options.settings_for(topic)).await?;
        self.mirrors.create(&new, true).await.map(drop)
    }

    async fn new_topic(
        &self,
        topic: &Topic,
        source: &MirrorSource,
        configs: Settings,
    ) -> Result<NewMirrorTopic, ClientError> {
        let replicas = self.replication.factor(topic.name.as_str(), topic.replication_factor).await?;
        Ok(NewMirrorTopic {
            name: topic.name.clone(),
            // A copy under another name may be in the same cluster as its source.
            id: topic.id.filter(|_| source.topic == topic.name.as_str()),
            state: self.options.mode.state(),
            source: source.clone(),
            partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
            replication_factor: Some(replicas),
            configs,
        })
    }

    /// `known` is the result of the previous round.
    pub(super) async fn prepare(
        &self,
        topic: &Topic,
        source: &MirrorSource,
        present: Option<&MirrorTopic>,
        known: Option<Copy>,
    ) -> Result<Copy, PartitionError> {
        let present = match present {
            Some(present) if self.make_way_for_schemas(topic, source, present).await? => None,
            present => present,
        };
        let (id, first_new_partition) = match present {
            None => (self.create(topic, source).await?, topic.partitions.len()),
            Some(present) => {
                self.take_up(topic, source, present).await?;
                (present.id, present.partitions.len())
            }
        };
        let partitions = present.iter().flat_map(|it| &it.partitions);
        let unknown = Copy {
            id,
            settings: None,
            rejected: Vec::new(),
            first_new_partition,
            earlier_delete_retention_ms: None,
            promoted_ends: partitions.map_while(|it| it.promotions.last()).map(|it| it.offset).collect(),
        };
        let mut copy = known.filter(|known| known.id == id && present.is_some()).unwrap_or(unknown);
        let desired = self.settings_of(topic);
        if copy.settings.as_ref() != Some(&desired) {
            let before =
                settings::describe(&self.cluster, &ConfigResource::topic(topic.name.as_str())).await?;
            let lowest_ms =
                before.number(DELETE_RETENTION_MS).into_iter().chain(copy.earlier_delete_retention_ms).min();
            copy.earlier_delete_retention_ms = lowest_ms.filter(|_| present.is_some());
            copy.rejected = self.apply_settings(topic, &before, &desired).await?;
            copy.settings = Some(desired);
        }
        Ok(copy)
    }

    /// The plan of a restore leaves a topic only those local settings that apply in the target.
    fn settings_of(&self, topic: &Topic) -> Settings {
        let mut settings = topic.portable_settings();
        if self.options.mode == Mode::Restore {
            settings.extend(topic.local_settings());
        }
        settings
    }

    async fn create(&self, topic: &Topic, source: &MirrorSource) -> Result<Uuid, ClientError> {
        let mut configs = self.settings_of(topic);
        configs.extend(self.options.settings_for(topic));
        let new = self.new_topic(topic, source, configs).await?;
        match self.mirrors.create(&new, false).await {
            // They are then applied one by one.
            Err(error) if settings::is_rejection(&error) => {
                let configs = self.options.settings_for(topic);
                self.mirrors.create(&NewMirrorTopic { configs, ..new }, false).await
            }
            created => created,
        }
    }

    /// Deletes a schemas topic in which a standby's registry has only noted its starts. Returns whether it has.
    async fn make_way_for_schemas(
        &self,
        topic: &Topic,
        source: &MirrorSource,
        present: &MirrorTopic,
    ) -> Result<bool, PartitionError> {
        let is_own = present.state == MirrorState::Ordinary || present.source.topic_id == present.id;
        let is_in_the_way = topic.name.as_str() == SCHEMAS_TOPIC && is_own && topic.id != Some(present.id);
        if self.options.mode != Mode::Mirror
            || !is_in_the_way
            || has_schemas(&self.cluster, &topic.name, present.id, present.partitions.len()).await?
        {
            return Ok(false);
        }
        // Once it is read-only, no schema can arrive between the second look and the deletion.
        let itself = MirrorSource { topic_id: present.id, ..source.clone() };
        self.mirrors.demote(&present.name, present.id, MirrorState::Mirror, &itself).await?;
        if has_schemas(&self.cluster, &topic.name, present.id, present.partitions.len()).await? {
            self.mirrors.promote(&topic.name, present.id).await?;
            return Err(PartitionError::Permanent(
                "a schema has just been registered in the target".to_owned(),
            ));
        }
        for (_, deleted) in self.cluster.delete_topics(&[&present.name]).await? {
            deleted.map_err(ClientError::from)?;
        }
        Ok(true)
    }

    /// Continues with a topic that exists, unless it is another one.
    async fn take_up(
        &self,
        topic: &Topic,
        source: &MirrorSource,
        present: &MirrorTopic,
    ) -> Result<(), PartitionError> {
        let mode = self.options.mode;
        let mut state = present.state;
        if mode == Mode::Restore
            && matches!(state, MirrorState::Promoted | MirrorState::Restore)
            && is_copy_of(present, source)
        {
            self.reopen(topic, source, present).await?;
            state = MirrorState::Restore;
        } else if mode == Mode::Restore && !state.is_read_only() {
            return self.adopt(topic, source, present).await;
        }
        let rejection = match state {
            MirrorState::Promoted | MirrorState::Stopping if is_copy_of(present, source) => {
                "it has been promoted in the target, and no longer follows its source".to_owned()
            }
            state if state != mode.state() && state.is_read_only() => format!("it {}", state.remedy()),
            state if state != mode.state() => format!(
                "the target has a topic of that name (ID {}) that is not a mirror; use '--exclude', or save it with \
                 'klamm backup' and then delete it there",
                present.id
            ),
            _ if !is_copy_of(present, source) => format!(
                "the target has a copy of another topic of that name (ID {} in cluster {}), as after the source's topic \
                 was recreated, and may be the only one; use '--exclude', or save it with 'klamm backup' and then \
                 delete the copy",
                present.source.topic_id, present.source.cluster_id
            ),
            _ if present.partitions.len() >= topic.partitions.len() => return Ok(()),
            _ => {
                let grown = self.new_topic(topic, &present.source, Settings::new()).await?;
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

    /// Continues a restore that has been promoted, by cutting the abort markers of the promotion. Does nothing if there was none.
    async fn reopen(
        &self,
        topic: &Topic,
        source: &MirrorSource,
        present: &MirrorTopic,
    ) -> Result<(), PartitionError> {
        if present.state == MirrorState::Promoted {
            self.mirrors.demote(&present.name, present.id, MirrorState::Restore, source).await?;
        }
        let Some(cuts) = cuts_to_reopen(&self.cluster, &topic.name, present).await? else {
            // A producer came in between.
            self.mirrors.promote(&topic.name, present.id).await?;
            return Err(PartitionError::Permanent("the target's topic holds other records".to_owned()));
        };
        for (partition, offset) in cuts {
            self.mirrors.cut(&partition, present.id, offset).await?;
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
        present: &Described,
        desired: &Settings,
    ) -> Result<Vec<SkippedItem>, ClientError> {
        let resource = &ConfigResource::topic(topic.name.as_str());
        let mut changes: Changes =
            desired.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect_map();
        for (key, default) in present.overridden_defaults() {
            changes.entry(key).or_insert(Some(default));
        }
        match self.options.mode {
            Mode::Restore => changes.retain(|key, _| !present.own.contains_key(key)),
            Mode::Mirror if topic.settings.is_none() => {}
            Mode::Mirror => {
                for key in present.own.keys().filter(|key| is_portable(key)) {
                    // Unless the target is known to have Kafka's default, that has to stay a setting of the topic.
                    let needed = kafka_default(key)
                        .filter(|default| self.defaults.get(key).is_none_or(|it| it != default));
                    changes.entry(key.clone()).or_insert(needed.map(str::to_owned));
                }
            }
        }
        changes.extend(self.options.settings_for(topic).into_iter().map(|(key, value)| (key, Some(value))));
        let changes = present.lacking(changes);
        let rejected = settings::change(&self.cluster, resource, &changes).await?;
        if rejected.is_empty() {
            // A broker that has not learned of them could delete the first records.
            settings::await_changes(&self.cluster, resource, &changes).await;
        }
        Ok(rejected)
    }
}

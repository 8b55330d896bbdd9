//! Applies metadata records to an image. Records between BeginTransaction and EndTransaction apply atomically, or not
//! at all after AbortTransaction.

use std::sync::Arc;

use klamm_protocol::messages::broker_registration_change_record::BrokerRegistrationChangeRecord;
use klamm_protocol::messages::client_quota_record::ClientQuotaRecord;
use klamm_protocol::messages::config_record::ConfigRecord;
use klamm_protocol::messages::feature_level_record::FeatureLevelRecord;
use klamm_protocol::messages::partition_change_record::PartitionChangeRecord;
use klamm_protocol::messages::partition_record::PartitionRecord;
use klamm_protocol::messages::remove_topic_record::RemoveTopicRecord;
use klamm_protocol::messages::topic_record::TopicRecord;
use klamm_protocol::{ApiError, ErrorCode};
use klamm_types::{LeaderEpoch, Offset, Order as _, TopicName, Uuid};
use thiserror::Error;

use super::cluster::BrokerRegistration;
use super::image::{ConfigResource, ConfigResourceType, Image, QuotaEntity};
use super::record::MetadataRecord;
use super::topics::{PartitionRegistration, Topics};

/// A record that is inconsistent with the records before it: the log is corrupt or was written under other rules.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("metadata record {record} contradicts the records before it: {why}")]
pub struct ApplyError {
    /// The record's type.
    pub record: &'static str,
    pub why: String,
}

impl From<ApplyError> for ApiError {
    fn from(error: ApplyError) -> Self {
        Self::new(ErrorCode::UnknownServerError, error.to_string())
    }
}

#[derive(Debug)]
pub struct ImageBuilder {
    image: Image,
    topic_copies: usize,
}

impl Image {
    pub fn builder(&self) -> ImageBuilder {
        ImageBuilder { image: self.clone(), topic_copies: 0 }
    }
}

impl ImageBuilder {
    /// After an error the builder must not be used again.
    pub fn apply(&mut self, record: MetadataRecord) -> Result<(), ApplyError> {
        let name = record.name();
        self.stage(record).map_err(|why| ApplyError { record: name, why })
    }

    pub fn finish(mut self, end_offset: Offset, epoch: LeaderEpoch) -> Image {
        self.image.end_offset = end_offset;
        self.image.epoch = epoch;
        self.image
    }

    pub(super) fn note_snapshot(&mut self, end_offset: Offset) {
        self.image.snapshot_end.0 = end_offset;
    }

    /// The image so far, for decisions that depend on earlier ones.
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// How often a record for one partition has copied a whole topic, because something else still held that. A caller that
    /// takes a topic from [`Self::image`] before each record makes this grow with the records, and the work with their square.
    pub fn topic_copies(&self) -> usize {
        self.topic_copies
    }

    fn topics_for_change_of(&mut self, id: Uuid) -> &mut Topics {
        let topics = Arc::make_mut(&mut self.image.topics);
        self.topic_copies += usize::from(topics.by_id(id).is_some_and(|topic| Arc::strong_count(topic) > 1));
        topics
    }

    fn stage(&mut self, record: MetadataRecord) -> Result<(), String> {
        match (record, &mut self.image.open_transaction) {
            (MetadataRecord::BeginTransaction(_), Some(_)) => Err("a transaction is already open".to_owned()),
            (MetadataRecord::BeginTransaction(_), none) => {
                *none = Some(Arc::default());
                Ok(())
            }
            (MetadataRecord::EndTransaction(_) | MetadataRecord::AbortTransaction(_), None) => {
                Err("no transaction is open".to_owned())
            }
            (MetadataRecord::AbortTransaction(_), open) => {
                *open = None;
                Ok(())
            }
            (MetadataRecord::EndTransaction(_), open) => {
                let records = open.take().map(Arc::unwrap_or_clone).unwrap_or_default();
                records.into_iter().try_for_each(|record| self.apply_committed(record))
            }
            (record, Some(open)) => {
                Arc::make_mut(open).push(record);
                Ok(())
            }
            (record, None) => self.apply_committed(record),
        }
    }

    fn apply_committed(&mut self, record: MetadataRecord) -> Result<(), String> {
        let image = &mut self.image;
        match record {
            MetadataRecord::RegisterBroker(record) => {
                let broker = BrokerRegistration::from_record(&record);
                image.note_incarnation(&broker);
                Arc::make_mut(&mut image.brokers).insert(broker.id, Arc::new(broker));
            }
            MetadataRecord::UnregisterBroker(record) => {
                Arc::make_mut(&mut image.brokers).remove(&record.broker_id);
            }
            MetadataRecord::BrokerRegistrationChange(change) => return self.change_broker(&change),
            MetadataRecord::FenceBroker(record) => return self.fence(record.id, record.epoch, 1),
            MetadataRecord::UnfenceBroker(record) => return self.fence(record.id, record.epoch, -1),
            MetadataRecord::RegisterController(record) => {
                Arc::make_mut(&mut image.controllers).insert(record.controller_id, record);
            }
            MetadataRecord::UnregisterController(record) => {
                Arc::make_mut(&mut image.controllers).remove(&record.controller_id);
            }
            MetadataRecord::Topic(record) => return self.add_topic(&record),
            MetadataRecord::RemoveTopic(record) => return self.remove_topic(&record),
            MetadataRecord::Partition(record) => return self.add_partition(&record),
            MetadataRecord::PartitionChange(change) => return self.change_partition(&change),
            MetadataRecord::ClearElr(record) => return self.clear_elr(&record.topic_name),
            MetadataRecord::Config(record) => self.set_config(&record),
            MetadataRecord::FeatureLevel(record) => self.set_feature(&record),
            MetadataRecord::ClientQuota(record) => self.set_quota(&record),
            MetadataRecord::ProducerIds(record) => image.producer_ids = Some(record),
            MetadataRecord::AccessControlEntry(record) => {
                Arc::make_mut(&mut image.acls).insert(record);
            }
            MetadataRecord::RemoveAccessControlEntry(record) => {
                Arc::make_mut(&mut image.acls).remove(record.id);
            }
            MetadataRecord::UserScramCredential(record) => {
                let key = (record.mechanism, record.name.to_string());
                Arc::make_mut(&mut image.scram).insert(key, record);
            }
            MetadataRecord::RemoveUserScramCredential(record) => {
                let key = (record.mechanism, record.name.to_string());
                Arc::make_mut(&mut image.scram).remove(&key);
            }
            MetadataRecord::DelegationToken(record) => {
                let key = record.token_id.to_string();
                Arc::make_mut(&mut image.delegation_tokens).insert(key, record);
            }
            MetadataRecord::RemoveDelegationToken(record) => {
                Arc::make_mut(&mut image.delegation_tokens).remove(record.token_id.as_str());
            }
            MetadataRecord::ZkMigrationState(record) => {
                image.zk_migration_state = Some(record.zk_migration_state);
            }
            MetadataRecord::NoOp(_)
            | MetadataRecord::BeginTransaction(_)
            | MetadataRecord::EndTransaction(_)
            | MetadataRecord::AbortTransaction(_) => {}
        }
        Ok(())
    }

    fn set_feature(&mut self, record: &FeatureLevelRecord) {
        let features = Arc::make_mut(&mut self.image.features);
        match record.feature_level {
            0 => features.remove(record.name.as_str()),
            level => features.insert(record.name.to_string(), level),
        };
        self.image.read_tier_history(&record.unknown_tags);
    }

    fn fence(&mut self, broker_id: i32, broker_epoch: i64, fenced: i8) -> Result<(), String> {
        let change = BrokerRegistrationChangeRecord { broker_id, broker_epoch, fenced, ..Default::default() };
        self.change_broker(&change)
    }

    fn change_broker(&mut self, change: &BrokerRegistrationChangeRecord) -> Result<(), String> {
        let brokers = Arc::make_mut(&mut self.image.brokers);
        let broker = brokers
            .get_mut(&change.broker_id)
            .ok_or_else(|| format!("broker {} has not registered", change.broker_id))?;
        if broker.epoch != change.broker_epoch {
            return Err(format!(
                "broker {} is in epoch {}, not {}",
                change.broker_id, broker.epoch, change.broker_epoch
            ));
        }
        Arc::make_mut(broker).change(change);
        Ok(())
    }

    fn add_topic(&mut self, record: &TopicRecord) -> Result<(), String> {
        let name = TopicName::new(&record.name).map_err(|error| error.to_string())?;
        if Arc::make_mut(&mut self.image.topics).insert(name, record.topic_id) {
            return Ok(());
        }
        Err(format!("topic {} or its id {} already exists", record.name.as_str(), record.topic_id))
    }

    fn remove_topic(&mut self, record: &RemoveTopicRecord) -> Result<(), String> {
        let removed = Arc::make_mut(&mut self.image.topics).remove(record.topic_id);
        let topic = removed.ok_or_else(|| format!("there is no topic with id {}", record.topic_id))?;
        if self.image.is_tiered(topic.name.as_str())
            || self.image.tier_endings(topic.id, topic.created_at()) > 0
        {
            self.image.note_tier_ending(&topic, true);
        }
        let resource = ConfigResource::topic(topic.name.as_str());
        if self.image.configs.contains_key(&resource) {
            Arc::make_mut(&mut self.image.configs).remove(&resource);
        }
        Ok(())
    }

    fn add_partition(&mut self, record: &PartitionRecord) -> Result<(), String> {
        let partition = PartitionRegistration::from_record(record);
        if let Some(promotion) = partition.mirror.as_ref().and_then(|mirror| mirror.promotions.last()) {
            self.image.producer_id_floor = self.image.producer_id_floor.max(promotion.next_producer_id);
        }
        if self.topics_for_change_of(record.topic_id).insert_partition(
            record.topic_id,
            record.partition_id,
            partition,
        ) {
            return Ok(());
        }
        Err(format!("there is no topic with id {}", record.topic_id))
    }

    /// An empty name selects all topics.
    fn clear_elr(&mut self, topic: &str) -> Result<(), String> {
        if Arc::make_mut(&mut self.image.topics).clear_elr(Some(topic).filter(|name| !name.is_empty())) {
            return Ok(());
        }
        Err(format!("there is no topic {topic:?}"))
    }

    fn change_partition(&mut self, change: &PartitionChangeRecord) -> Result<(), String> {
        let partition = self
            .topics_for_change_of(change.topic_id)
            .partition_mut(change.topic_id, change.partition_id)
            .ok_or_else(|| format!("topic {} has no partition {}", change.topic_id, change.partition_id))?;
        partition.change(change);
        Ok(())
    }

    fn set_config(&mut self, record: &ConfigRecord) {
        let resource =
            ConfigResource { type_id: record.resource_type, name: record.resource_name.to_string() };
        let was_tiered = self.image.is_tiered(&resource.name);
        let configs = Arc::make_mut(&mut self.image.configs);
        let settings = Arc::make_mut(configs.entry(resource.clone()).or_default());
        match &record.value {
            Some(value) => settings.insert(record.name.to_string(), value.to_string()),
            None => settings.remove(record.name.as_str()),
        };
        // A group or subscription resource exists only while it has settings.
        if settings.is_empty() {
            configs.remove(&resource);
        }
        if was_tiered
            && !self.image.is_tiered(&resource.name)
            && let Some(topic) = self.image.topic(&resource.name).cloned()
        {
            self.image.note_tier_ending(&topic, false);
        }
    }

    fn set_quota(&mut self, record: &ClientQuotaRecord) {
        let mut entity: QuotaEntity = record
            .entity
            .iter()
            .map(|part| (part.entity_type.to_string(), part.entity_name.as_ref().map(ToString::to_string)))
            .collect();
        entity.order();
        let quotas = Arc::make_mut(&mut self.image.client_quotas);
        let limits = quotas.entry(entity.clone()).or_default();
        if record.remove {
            limits.remove(record.key.as_str());
        } else {
            limits.insert(record.key.to_string(), record.value);
        }
        if limits.is_empty() {
            quotas.remove(&entity);
        }
    }
}

impl ConfigResource {
    /// `None` for an unknown resource type.
    pub fn kind(&self) -> Option<ConfigResourceType> {
        ConfigResourceType::from_id(self.type_id)
    }
}

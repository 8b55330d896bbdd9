//! The cluster metadata at one offset of the metadata log. An image is immutable; the next one shares all unchanged
//! parts with it.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use klamm_config::{BrokerConfig, TopicConfig};
use klamm_protocol::messages::delegation_token_record::DelegationTokenRecord;
use klamm_protocol::messages::producer_ids_record::ProducerIdsRecord;
use klamm_protocol::messages::register_controller_record::RegisterControllerRecord;
use klamm_protocol::messages::tier_history_state::TierHistoryState;
use klamm_protocol::messages::user_scram_credential_record::UserScramCredentialRecord;
use klamm_protocol::mirror::MirrorState;
use klamm_types::{LeaderEpoch, Offset, Uuid};

use super::acls::Acls;
use super::cluster::BrokerRegistration;
use super::record::MetadataRecord;
use super::topics::{PartitionRegistration, Topic, Topics};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum ConfigResourceType {
    Topic,
    /// The empty name means all brokers.
    Broker,
    BrokerLogger,
    ClientMetrics,
    Group,
}

impl ConfigResourceType {
    /// Kafka's number.
    pub fn id(self) -> i8 {
        match self {
            Self::Topic => 2,
            Self::Broker => 4,
            Self::BrokerLogger => 8,
            Self::ClientMetrics => 16,
            Self::Group => 32,
        }
    }

    pub fn from_id(id: i8) -> Option<Self> {
        [Self::Topic, Self::Broker, Self::BrokerLogger, Self::ClientMetrics, Self::Group]
            .into_iter()
            .find(|kind| kind.id() == id)
    }
}

/// The type is stored as a raw id, because a newer Kafka may have more types.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ConfigResource {
    /// [`ConfigResourceType::id`]
    pub type_id: i8,
    /// The topic, the broker's id, the group; empty for all brokers.
    pub name: String,
}

impl ConfigResource {
    pub fn new(kind: ConfigResourceType, name: impl Into<String>) -> Self {
        Self { type_id: kind.id(), name: name.into() }
    }

    pub fn topic(name: &str) -> Self {
        Self::new(ConfigResourceType::Topic, name)
    }

    pub fn broker(id: i32) -> Self {
        Self::new(ConfigResourceType::Broker, id.to_string())
    }

    /// The dynamic default for all brokers.
    pub fn cluster_default() -> Self {
        Self::new(ConfigResourceType::Broker, "")
    }
}

/// A client quota entity: types and names, with `None` for the default.
pub type QuotaEntity = Vec<(String, Option<String>)>;

/// The end offset of the snapshot that an image was loaded from, or 0. Images are equal however they were loaded.
#[derive(Clone, Default, Debug)]
pub(super) struct SnapshotEnd(pub(super) Offset);

impl PartialEq for SnapshotEnd {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

#[derive(Clone, Default, PartialEq, Debug)]
pub struct Image {
    pub(super) end_offset: Offset,
    pub(super) epoch: LeaderEpoch,
    pub(super) snapshot_end: SnapshotEnd,
    pub(super) features: Arc<BTreeMap<String, i16>>,
    pub(super) brokers: Arc<BTreeMap<i32, Arc<BrokerRegistration>>>,
    pub(super) controllers: Arc<BTreeMap<i32, RegisterControllerRecord>>,
    pub(super) topics: Arc<Topics>,
    pub(super) configs: Arc<BTreeMap<ConfigResource, Arc<BTreeMap<String, String>>>>,
    pub(super) client_quotas: Arc<BTreeMap<QuotaEntity, BTreeMap<String, f64>>>,
    pub(super) producer_ids: Option<ProducerIdsRecord>,
    /// Derived from the promotions in `topics`.
    pub(super) producer_id_floor: i64,
    pub(super) acls: Arc<Acls>,
    pub(super) scram: Arc<BTreeMap<(i8, String), UserScramCredentialRecord>>,
    pub(super) delegation_tokens: Arc<BTreeMap<String, DelegationTokenRecord>>,
    pub(super) tier_history: Arc<TierHistoryState>,
    pub(super) zk_migration_state: Option<i8>,
    /// The records of an open metadata transaction, none of which is applied yet.
    pub(super) open_transaction: Option<Arc<Vec<MetadataRecord>>>,
}

impl Image {
    /// The offset after the last record in the image.
    pub fn end_offset(&self) -> Offset {
        self.end_offset
    }

    /// The quorum leader epoch of that record.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Whether every change since `earlier` came as a record of the log, and none in a snapshot.
    pub fn has_records_since(&self, earlier: &Image) -> bool {
        self.snapshot_end.0 <= earlier.end_offset
    }

    /// The finalized features by name.
    pub fn features(&self) -> &BTreeMap<String, i16> {
        &self.features
    }

    /// 0 if the feature is not finalized.
    pub fn feature(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    pub fn topics(&self) -> &Topics {
        &self.topics
    }

    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(name)
    }

    pub fn topic_by_id(&self, id: Uuid) -> Option<&Arc<Topic>> {
        self.topics.by_id(id)
    }

    pub fn partition(&self, topic: &str, partition: i32) -> Option<&PartitionRegistration> {
        self.topics.get(topic)?.partitions.get(&partition)
    }

    /// The registered brokers by id, fenced ones included.
    pub fn brokers(&self) -> &BTreeMap<i32, Arc<BrokerRegistration>> {
        &self.brokers
    }

    pub fn broker(&self, id: i32) -> Option<&Arc<BrokerRegistration>> {
        self.brokers.get(&id)
    }

    /// The registered controllers by id.
    pub fn controllers(&self) -> &BTreeMap<i32, RegisterControllerRecord> {
        &self.controllers
    }

    /// Empty if the resource has no settings.
    pub fn configs(&self, resource: &ConfigResource) -> Arc<BTreeMap<String, String>> {
        self.configs.get(resource).cloned().unwrap_or_default()
    }

    /// `config` with the dynamic settings for all brokers and for `node_id` applied, and the cluster's defaults.
    pub fn broker_config(&self, config: &BrokerConfig, node_id: impl Into<Option<i32>>) -> BrokerConfig {
        let cluster = self.configs(&ConfigResource::cluster_default());
        let own = node_id.into().map(|node_id| self.configs(&ConfigResource::broker(node_id)));
        config.in_cluster(self.facts(), &cluster, &own.unwrap_or_default())
    }

    /// The configuration of a topic's logs on a broker with `config`.
    pub fn topic_config(&self, config: &BrokerConfig, name: &str) -> TopicConfig {
        let overrides = self.configs(&ConfigResource::topic(name));
        if self.topic(name).is_some_and(|topic| topic.mirror_state() == MirrorState::Mirror) {
            TopicConfig::of_mirror(config, &overrides)
        } else if overrides.is_empty() {
            config.topic_defaults.clone()
        } else {
            TopicConfig::resolve(config, &overrides)
        }
    }

    /// Whether [`Image::broker_config`] may give this broker another configuration than `before` did.
    pub fn changes_broker_config(&self, before: &Self, node_id: i32) -> bool {
        let resources = [ConfigResource::cluster_default(), ConfigResource::broker(node_id)];
        resources.iter().any(|resource| before.configs(resource) != self.configs(resource))
            || self.changes_facts(before)
    }

    pub fn changes_facts(&self, before: &Self) -> bool {
        !Arc::ptr_eq(&self.brokers, &before.brokers) && self.facts() != before.facts()
    }

    /// A cheap check that no setting differs; `false` does not imply a difference.
    pub fn shares_configs_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.configs, &other.configs)
    }

    /// Every resource that has settings.
    pub fn config_resources(&self) -> impl Iterator<Item = &ConfigResource> {
        self.configs.keys()
    }

    /// The topics with tiered storage enabled, sorted.
    pub fn tiered_topics(&self) -> impl Iterator<Item = &str> {
        let of_topics = self.configs.keys().filter(|it| it.type_id == ConfigResourceType::Topic.id());
        of_topics.map(|resource| resource.name.as_str()).filter(|topic| self.is_tiered(topic))
    }

    /// Whether some of a topic's records may exist only in remote storage.
    pub fn is_tiered(&self, topic: &str) -> bool {
        let settings = self.configs.get(&ConfigResource::topic(topic));
        let value = settings.and_then(|settings| settings.get(klamm_config::REMOTE_STORAGE_ENABLE));
        value.is_some_and(|value| klamm_config::is_true(value))
    }

    /// Successive images share the `Arc` while no quota changes.
    pub fn client_quotas(&self) -> &Arc<BTreeMap<QuotaEntity, BTreeMap<String, f64>>> {
        &self.client_quotas
    }

    /// The first unallocated producer id.
    pub fn next_producer_id(&self) -> i64 {
        self.producer_ids.as_ref().map_or(0, |record| record.next_producer_id)
    }

    pub fn acls(&self) -> &Acls {
        &self.acls
    }

    pub fn scram_credentials(&self) -> impl Iterator<Item = &UserScramCredentialRecord> {
        self.scram.values()
    }

    /// `mechanism` is Kafka's mechanism id.
    pub fn scram_credential(&self, mechanism: i8, user: &str) -> Option<&UserScramCredentialRecord> {
        self.scram.get(&(mechanism, user.to_owned()))
    }

    /// The credential of the nearest other user with this mechanism: the model for an unknown user's mock credential.
    pub fn scram_neighbor(&self, mechanism: i8, user: &str) -> Option<&UserScramCredentialRecord> {
        let user_key = (mechanism, user.to_owned());
        let after = self.scram.range((Bound::Excluded(&user_key), Bound::Unbounded)).next();
        let before = || self.scram.range((Bound::Unbounded, Bound::Excluded(&user_key))).next_back();
        let is_of_mechanism = |(key, _): &(&(i8, String), _)| key.0 == mechanism;
        let found = after.filter(is_of_mechanism).or_else(|| before().filter(is_of_mechanism));
        found.map(|(_, record)| record)
    }

    /// The delegation tokens by their ids, expired ones included until they are removed.
    pub fn delegation_tokens(&self) -> &BTreeMap<String, DelegationTokenRecord> {
        &self.delegation_tokens
    }

    /// Whether a metadata transaction is open.
    pub fn in_transaction(&self) -> bool {
        self.open_transaction.is_some()
    }

    /// Producer IDs below this may occur in a promoted topic, so brokers drop the blocks that they hold.
    pub fn producer_id_floor(&self) -> i64 {
        self.producer_id_floor
    }

    /// A topic that only klamm can serve.
    pub fn read_only_topic(&self) -> Option<&Arc<Topic>> {
        self.topics().iter().find(|topic| topic.mirror_state().is_read_only())
    }
}

impl Topic {
    /// The metadata offset at which a copy was created, or else 0. It tells apart the copies that have one ID.
    pub fn created_at(&self) -> i64 {
        self.mirror().map_or(0, |mirror| mirror.created_at)
    }

    /// Whether this is a copy that was created after `image`. A topic with its ID there has been deleted since.
    pub fn is_newer_than(&self, image: &Image) -> bool {
        self.mirror().is_some_and(|mirror| mirror.created_at >= image.end_offset().0)
    }
}

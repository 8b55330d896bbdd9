//! Immutable cluster metadata: brokers, topics and partition leaders.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_net::outgoing::Address;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use klamm_protocol::messages::metadata_response::{MetadataResponse, MetadataResponseTopic};
use klamm_types::{BrokerId, Collect as _, LeaderEpoch, Order as _, Uuid};

/// The topics to request metadata for.
#[derive(Debug, Clone, Copy)]
pub enum Topics<'a> {
    All,
    /// Only the brokers and the controller.
    None,
    /// With `create`, the broker may auto-create missing topics.
    Named {
        names: &'a [&'a str],
        create: bool,
    },
}

impl Topics<'_> {
    pub(crate) fn to_request(self) -> MetadataRequest {
        let topics = match self {
            Self::All => None,
            Self::None => Some(Vec::new()),
            Self::Named { names, .. } => Some(names.iter().map(|&name| named(name)).collect()),
        };
        let create = matches!(self, Self::Named { create: true, .. });
        MetadataRequest { topics, allow_auto_topic_creation: create, ..Default::default() }
    }
}

fn named(name: &str) -> MetadataRequestTopic {
    MetadataRequestTopic { name: Some(name.into()), ..Default::default() }
}

/// The contents of one Metadata response.
#[derive(Debug, Clone, Default)]
pub struct ClusterMetadata {
    /// `None` from old brokers.
    pub cluster_id: Option<String>,
    /// The broker to send controller requests to. With KRaft it is any broker, which forwards them.
    pub controller: Option<BrokerId>,
    pub brokers: BTreeMap<BrokerId, BrokerMetadata>,
    /// The requested topics.
    pub topics: BTreeMap<String, Arc<TopicMetadata>>,
}

#[derive(Debug, Clone)]
pub struct BrokerMetadata {
    pub host: String,
    pub port: i32,
    /// `None` if host and port are not a valid address.
    pub address: Option<Address>,
    /// Its `broker.rack`.
    pub rack: Option<String>,
}

/// A topic's metadata, or its error.
#[derive(Debug, Clone)]
pub struct TopicMetadata {
    pub name: String,
    /// Zero from brokers without topic ids.
    pub id: Uuid,
    pub error: ErrorCode,
    pub is_internal: bool,
    /// Sorted by partition number.
    pub partitions: Vec<PartitionMetadata>,
}

#[derive(Debug, Clone)]
pub struct PartitionMetadata {
    pub partition: i32,
    pub error: ErrorCode,
    pub leader: Option<BrokerId>,
    /// Unknown from old brokers.
    pub leader_epoch: LeaderEpoch,
    pub replicas: Vec<BrokerId>,
    pub in_sync: Vec<BrokerId>,
    /// The offline replicas.
    pub offline: Vec<BrokerId>,
}

impl ClusterMetadata {
    pub fn new(response: &MetadataResponse) -> Self {
        let brokers = response.brokers.iter().map(|broker| {
            let metadata = BrokerMetadata {
                host: broker.host.to_string(),
                port: broker.port,
                address: Address::from_metadata(&broker.host, broker.port),
                rack: broker.rack.as_ref().map(ToString::to_string),
            };
            (BrokerId(broker.node_id), metadata)
        });
        let topics = response.topics.iter().filter_map(|topic| {
            let topic = TopicMetadata::new(topic)?;
            Some((topic.name.clone(), Arc::new(topic)))
        });
        Self {
            cluster_id: response.cluster_id.as_ref().map(ToString::to_string),
            controller: node(response.controller_id),
            brokers: brokers.collect_map(),
            topics: topics.collect_map(),
        }
    }
}

impl TopicMetadata {
    pub(crate) fn new(topic: &MetadataResponseTopic) -> Option<Self> {
        let mut partitions: Vec<PartitionMetadata> = topic
            .partitions
            .iter()
            .map(|partition| PartitionMetadata {
                partition: partition.partition_index,
                error: ErrorCode::from_wire(partition.error_code),
                leader: node(partition.leader_id),
                leader_epoch: LeaderEpoch(partition.leader_epoch),
                replicas: nodes(&partition.replica_nodes),
                in_sync: nodes(&partition.isr_nodes),
                offline: nodes(&partition.offline_replicas),
            })
            .collect();
        partitions.order_by_key(|partition| partition.partition);
        Some(Self {
            name: topic.name.as_ref()?.to_string(),
            id: topic.topic_id,
            error: ErrorCode::from_wire(topic.error_code),
            is_internal: topic.is_internal,
            partitions,
        })
    }

    pub fn partition(&self, partition: i32) -> Option<&PartitionMetadata> {
        let at = self.partitions.binary_search_by_key(&partition, |p| p.partition).ok()?;
        self.partitions.get(at)
    }
}

fn node(id: i32) -> Option<BrokerId> {
    (id >= 0).then_some(BrokerId(id))
}

fn nodes(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().map(|&id| BrokerId(id)).collect()
}

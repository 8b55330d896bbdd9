//! The topics that coordinators write to. The first request that needs one has it made, with Kafka's settings.

use std::sync::Arc;

use klamm_config::BrokerConfig;
use klamm_protocol::messages::create_topics_request::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use klamm_protocol::{ErrorCode, Str};
use tracing::{info, warn};

use super::Shard;
use crate::node::Node;

/// Replicas where nothing says otherwise and there are as many brokers.
const REPLICAS: usize = 3;
/// Replicas that have to be in sync where nothing says otherwise and there are as many.
const MIN_IN_SYNC: i32 = 2;

/// A topic that a coordinator writes to.
pub trait StateTopic: Shard {
    /// The topic as it is made; `replicas` is for a cluster that does not say how many it wants.
    fn topic(config: &BrokerConfig, replicas: i16) -> CreatableTopic;
}

impl StateTopic for klamm_coordinator::Shard {
    fn topic(config: &BrokerConfig, replicas: i16) -> CreatableTopic {
        CreatableTopic {
            num_partitions: config.groups.offsets_topic_partitions,
            replication_factor: config.offsets_topic_replication_factor.unwrap_or(replicas),
            configs: vec![
                setting("compression.type", "producer"),
                setting("cleanup.policy", "compact"),
                setting("segment.bytes", &config.groups.offsets_topic_segment_bytes),
            ],
            ..CreatableTopic::default()
        }
    }
}

impl StateTopic for klamm_coordinator::transactions::Shard {
    fn topic(config: &BrokerConfig, replicas: i16) -> CreatableTopic {
        let settings = &config.transactions;
        let replicas = settings.topic_replication_factor.unwrap_or(replicas);
        let min_isr = settings.topic_min_isr.unwrap_or_else(|| MIN_IN_SYNC.min(replicas.into()));
        CreatableTopic {
            num_partitions: settings.topic_partitions,
            replication_factor: replicas,
            configs: vec![
                setting("compression.type", "uncompressed"),
                setting("cleanup.policy", "compact"),
                setting("min.insync.replicas", &min_isr),
                setting("segment.bytes", &settings.topic_segment_bytes),
                setting("unclean.leader.election.enable", &false),
            ],
            ..CreatableTopic::default()
        }
    }
}

impl StateTopic for klamm_coordinator::share::state::Shard {
    fn topic(config: &BrokerConfig, replicas: i16) -> CreatableTopic {
        let settings = &config.groups.share.coordinator;
        let replicas = settings.topic_replication_factor.unwrap_or(replicas);
        let min_isr = settings.topic_min_isr.unwrap_or_else(|| MIN_IN_SYNC.min(replicas.into()));
        CreatableTopic {
            num_partitions: settings.topic_partitions,
            replication_factor: replicas,
            configs: vec![
                setting("compression.type", "producer"),
                // Updates have one key and all count: the coordinator alone knows what may go.
                setting("cleanup.policy", "delete"),
                setting("retention.ms", &-1),
                // Kafka leaves this one to the broker's default, which then deletes states that are in use.
                setting("retention.bytes", &-1),
                setting("min.insync.replicas", &min_isr),
                setting("segment.bytes", &settings.topic_segment_bytes),
            ],
            ..CreatableTopic::default()
        }
    }
}

/// One key of a new topic.
pub fn setting(name: &str, value: &(impl ToString + ?Sized)) -> CreatableTopicConfig {
    CreatableTopicConfig {
        name: name.into(),
        value: Some(Str::from(value.to_string())),
        ..CreatableTopicConfig::default()
    }
}

/// Makes the topic of a kind of coordinator, where it is missing, and waits until this broker coordinates what it leads
/// of it. What could not be made is missing from the image afterwards, and the client is told to try again.
pub async fn make_topic<S: StateTopic>(node: &Arc<Node>) {
    let image = node.image();
    if image.topic(S::TOPIC).is_some() {
        return;
    }
    // Brokers that are away for a moment count: the topic outlives that.
    let replicas = i16::try_from(image.brokers().len().clamp(1, REPLICAS)).unwrap_or(1);
    let topic = CreatableTopic { name: Str::from_static(S::TOPIC), ..S::topic(&node.config(), replicas) };
    let request = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
    let response = node.controller.create_topics(request).await;
    for result in &response.topics {
        match ErrorCode::from_wire(result.error_code) {
            ErrorCode::None => info!(topic = S::TOPIC, "topic created for the first of the {}", S::WHAT),
            ErrorCode::TopicAlreadyExists => {}
            code => warn!(
                topic = S::TOPIC,
                %code,
                "cannot create the topic: {}", result.error_message.as_deref().unwrap_or_default()
            ),
        }
    }
    node.partitions_made().await;
    S::all(node).follow(node);
}

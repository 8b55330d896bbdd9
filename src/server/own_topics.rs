//! Topics that the start names (`klamm serve --topic`): the cluster gets those that it does not have. Those that it has stay as
//! they are.
//!
//! In a cluster each node may name the same ones. A topic with more replicas than there are brokers waits until enough have
//! joined: the last of them makes it before it is ready.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_metadata::Image;
use klamm_protocol::messages::create_topics_request::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use klamm_protocol::messages::create_topics_response::CreatableTopicResult;
use klamm_protocol::{ErrorCode, Str};
use klamm_types::{TopicName, plural, task};
use thiserror::Error;
use tracing::{info, warn};

use super::node::Node;
use super::running_node::{Part, RunningNode};

/// The pause before the cluster is asked again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A topic as the start names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AskedTopic {
    pub name: TopicName,
    /// `None` is the broker's `num.partitions`.
    pub partitions: Option<i32>,
    /// `None` is the broker's `default.replication.factor`.
    pub replicas: Option<i16>,
    pub settings: BTreeMap<String, String>,
}

/// The cluster does not take a topic of the start.
#[derive(Debug, Error)]
#[error("cannot create topic {topic}: {why}")]
pub struct AskedTopicError {
    topic: String,
    why: String,
}

impl RunningNode {
    /// Has the cluster make the topics that it does not have. Those that need more brokers than there are wait for them.
    pub async fn make_topics(&mut self, asked: Vec<AskedTopic>) -> Result<(), AskedTopicError> {
        let Part::Broker(serving) = &mut self.part else { return Ok(()) };
        let node = &serving.node;
        let (waiting, refused) = make(node, asked).await;
        if let Some(error) = refused.into_iter().next() {
            return Err(error);
        }
        for topic in &waiting {
            info!("topic {} waits until there are {} brokers", topic.name, brokers_needed(node, topic));
        }
        if !waiting.is_empty() {
            serving.tasks.push(task::spawn(make_later(Arc::clone(node), waiting)));
        }
        Ok(())
    }
}

/// Makes the topics; returns those that wait for brokers, and why the cluster refuses others.
async fn make(node: &Node, asked: Vec<AskedTopic>) -> (Vec<AskedTopic>, Vec<AskedTopicError>) {
    let (mut waiting, mut refused) = (Vec::new(), Vec::new());
    if asked.is_empty() {
        return (waiting, refused);
    }
    let topics = asked.iter().map(creatable).collect();
    let request = CreateTopicsRequest { topics, ..CreateTopicsRequest::default() };
    let answer = node.controller.create_topics(request).await;
    node.partitions_made().await;
    for topic in asked {
        let result = answer.topics.iter().find(|result| *result.name == *topic.name.as_str());
        match result.map(|result| is_there(node, &topic, result)) {
            None | Some(Ok(true)) => {}
            Some(Ok(false)) => waiting.push(topic),
            Some(Err(error)) => refused.push(error),
        }
    }
    (waiting, refused)
}

/// The same as soon as there are enough brokers.
async fn make_later(node: Arc<Node>, mut waiting: Vec<AskedTopic>) {
    let mut changes = node.controller.changes();
    while !waiting.is_empty() {
        let has_enough = |topic: &AskedTopic, image: &Image| {
            usize::try_from(brokers_needed(&node, topic)).is_ok_and(|needed| needed <= image.brokers().len())
        };
        let enough = changes.wait_for(|image| waiting.iter().any(|topic| has_enough(topic, image))).await;
        let Ok(image) = enough.map(|image| Arc::clone(&image)) else {
            // The controller has ended.
            return;
        };
        let (now, later) = waiting.into_iter().partition(|topic| has_enough(topic, &image));
        waiting = later;
        let (again, refused) = make(&node, now).await;
        for error in refused {
            warn!("{error}");
        }
        if !again.is_empty() {
            // One of the brokers is on its way down.
            waiting.extend(again);
            node.clock.wait(RETRY_PAUSE).await;
        }
    }
}

fn brokers_needed(node: &Node, topic: &AskedTopic) -> i16 {
    topic.replicas.unwrap_or_else(|| node.config().default_replication_factor)
}

/// Whether the cluster has the topic now. `false` where it lacks brokers, and more may come.
fn is_there(node: &Node, topic: &AskedTopic, result: &CreatableTopicResult) -> Result<bool, AskedTopicError> {
    let name = &topic.name;
    match ErrorCode::from_wire(result.error_code) {
        ErrorCode::None => info!(
            "topic {name} created: {}, replication factor {}",
            plural(result.num_partitions, "partition"),
            result.replication_factor
        ),
        ErrorCode::TopicAlreadyExists => {
            let has = node.image().topic(name.as_str()).map(|known| known.partitions.len());
            if let (Some(has), Some(asked)) = (has, topic.partitions)
                && usize::try_from(asked) != Ok(has)
            {
                warn!(
                    "topic {name} is there already and keeps its {}, not {asked}; 'klamm topics alter' adds partitions",
                    plural(has, "partition")
                );
            }
        }
        ErrorCode::InvalidReplicationFactor if node.controller.is_member() => return Ok(false),
        code => {
            let why =
                result.error_message.as_ref().map_or_else(|| code.message().to_owned(), ToString::to_string);
            return Err(AskedTopicError { topic: name.to_string(), why });
        }
    }
    Ok(true)
}

fn creatable(topic: &AskedTopic) -> CreatableTopic {
    let setting = |(name, value): (&String, &String)| CreatableTopicConfig {
        name: name.as_str().into(),
        value: Some(Str::from(value.as_str())),
        ..CreatableTopicConfig::default()
    };
    CreatableTopic {
        name: topic.name.as_str().into(),
        num_partitions: topic.partitions.unwrap_or(-1),
        replication_factor: topic.replicas.unwrap_or(-1),
        configs: topic.settings.iter().map(setting).collect(),
        ..CreatableTopic::default()
    }
}

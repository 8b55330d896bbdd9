//! Bootstrap topics (`klamm serve --topic`): those that do not exist are created, and existing ones stay unchanged.
//!
//! In a cluster every node may name the same topics. A topic with more replicas than there are brokers waits until
//! enough have joined: the last of them creates it before it is ready.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_metadata::Image;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use klamm_protocol::messages::create_topics_response::CreatableTopicResult;
use klamm_server::Core;
use klamm_types::{TopicName, plural, suggest};
use thiserror::Error;
use tracing::{info, warn};

use crate::running::RunningNode;

const RETRY_BACKOFF: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BootstrapTopic {
    pub name: TopicName,
    /// `None` is the broker's `num.partitions`.
    pub partitions: Option<i32>,
    /// `None` is the broker's `default.replication.factor`.
    pub replicas: Option<i16>,
    pub settings: BTreeMap<String, String>,
}

#[derive(Debug, Error)]
#[error("cannot create topic {topic}: {why}")]
pub struct BootstrapTopicError {
    topic: String,
    why: String,
}

impl RunningNode {
    /// Creates the topics that do not exist. Those that need more brokers than are registered are created later.
    pub async fn create_topics(&mut self, requested: Vec<BootstrapTopic>) -> Result<(), BootstrapTopicError> {
        let Some(broker) = self.broker_mut() else { return Ok(()) };
        let core = broker.core();
        let (waiting, rejected) = create(core, requested).await;
        if let Some(error) = rejected.into_iter().next() {
            return Err(error);
        }
        for topic in &waiting {
            info!("topic {} waits until there are {} brokers", topic.name, brokers_needed(core, topic));
        }
        if !waiting.is_empty() {
            broker.spawn(create_later(Arc::clone(core), waiting));
        }
        Ok(())
    }
}

/// Returns the topics that wait for brokers, and the errors of those that were rejected.
async fn create(
    core: &Core,
    requested: Vec<BootstrapTopic>,
) -> (Vec<BootstrapTopic>, Vec<BootstrapTopicError>) {
    let mut waiting = Vec::new();
    let mut rejected = Vec::new();
    if requested.is_empty() {
        return (waiting, rejected);
    }
    let topics = requested.iter().map(|topic| creatable(core, topic)).collect();
    let request = CreateTopicsRequest { topics, ..CreateTopicsRequest::default() };
    let response = core.controller.create_topics(request).await;
    core.metadata_applied().await;
    for topic in requested {
        let result = response.topics.iter().find(|result| *result.name == *topic.name.as_str());
        match result.map(|result| exists(core, &topic, result)) {
            None | Some(Ok(true)) => {}
            Some(Ok(false)) => waiting.push(topic),
            Some(Err(error)) => rejected.push(error),
        }
    }
    (waiting, rejected)
}

/// Creates each topic as soon as there are enough brokers.
async fn create_later(core: Arc<Core>, mut waiting: Vec<BootstrapTopic>) {
    let mut changes = core.controller.changes();
    while !waiting.is_empty() {
        let has_enough = |topic: &BootstrapTopic, image: &Image| {
            usize::try_from(brokers_needed(&core, topic)).is_ok_and(|needed| needed <= image.brokers().len())
        };
        let enough = changes.wait_for(|image| waiting.iter().any(|topic| has_enough(topic, image))).await;
        let Ok(image) = enough.map(|image| Arc::clone(&image)) else {
            // The controller has stopped.
            return;
        };
        let (now, later) = waiting.into_iter().partition(|topic| has_enough(topic, &image));
        waiting = later;
        let (again, rejected) = create(&core, now).await;
        for error in rejected {
            warn!("{error}");
        }
        if !again.is_empty() {
            // One of the brokers is shutting down, or the quorum has no leader.
            waiting.extend(again);
            core.clock.wait(RETRY_BACKOFF).await;
        }
    }
}

fn brokers_needed(core: &Core, topic: &BootstrapTopic) -> i16 {
    topic.replicas.unwrap_or_else(|| core.config().default_replication_factor)
}

/// Whether the topic exists now. `false` if there are too few brokers and more may join, or no controller answers.
fn exists(
    core: &Core,
    topic: &BootstrapTopic,
    result: &CreatableTopicResult,
) -> Result<bool, BootstrapTopicError> {
    let name = &topic.name;
    match ErrorCode::from_wire(result.error_code) {
        ErrorCode::None => info!(
            "topic {name} created: {}, replication factor {}",
            plural(result.num_partitions, "partition"),
            result.replication_factor
        ),
        ErrorCode::TopicAlreadyExists => {
            let has = core.image().topic(name.as_str()).map(|known| known.partitions.len());
            if let (Some(has), Some(requested)) = (has, topic.partitions)
                && usize::try_from(requested) != Ok(has)
            {
                warn!(
                    "topic {name} already exists and keeps its {}, not {requested}; {} adds partitions",
                    plural(has, "partition"),
                    suggest!("topics alter {} -p N", name)
                );
            }
        }
        ErrorCode::InvalidReplicationFactor | ErrorCode::NotController | ErrorCode::RequestTimedOut
            if core.controller.is_member() =>
        {
            return Ok(false);
        }
        code => {
            let why =
                result.error_message.as_ref().map_or_else(|| code.message().to_owned(), ToString::to_string);
            return Err(BootstrapTopicError { topic: name.to_string(), why });
        }
    }
    Ok(true)
}

fn creatable(core: &Core, topic: &BootstrapTopic) -> CreatableTopic {
    let settings = Vec::from_iter(topic.settings.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    let default = core.new_topic(topic.name.as_str(), &settings);
    CreatableTopic {
        num_partitions: topic.partitions.unwrap_or(default.num_partitions),
        replication_factor: topic.replicas.unwrap_or(default.replication_factor),
        ..default
    }
}

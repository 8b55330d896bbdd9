//! The schemas topic: created if it is missing, validated otherwise, and consumed.

use klamm_client::admin::{ConfigResource, NewTopic};
use klamm_client::{Assignment, Cluster, Consumer, ConsumerEvent, ConsumerOptions, IsolationLevel, Topics};
use klamm_config::{CLEANUP_POLICY, InternalTopic};
use klamm_protocol::ErrorCode;
use klamm_types::{TopicName, TopicPartition, Uuid, suggest};

use super::{RegistryError, WriteFailure};

pub(super) fn partition(topic: &str) -> Result<TopicPartition, RegistryError> {
    let name = TopicName::new(topic)
        .map_err(|error| RegistryError::Unreadable { topic: topic.to_owned(), why: error.to_string() })?;
    Ok(TopicPartition::new(name, 0))
}

/// Reads the topic from its beginning. It waits through outages of the brokers.
pub struct TopicReader {
    cluster: Cluster,
    partition: TopicPartition,
    consumer: Consumer,
}

impl TopicReader {
    pub fn start(cluster: &Cluster, topic: &str) -> Result<Self, RegistryError> {
        let partition = partition(topic)?;
        Ok(Self { cluster: cluster.clone(), consumer: consume(cluster, &partition), partition })
    }

    /// If records that were read have been cut, as in a fail-back, it reports the topic as recreated and begins again.
    pub async fn next(&mut self) -> Option<ConsumerEvent> {
        match self.consumer.next().await? {
            ConsumerEvent::PositionReset { partition, from, to } if to < from => {
                self.consumer = consume(&self.cluster, &self.partition);
                Some(ConsumerEvent::TopicRecreated { partition, topic_id: Uuid::ZERO })
            }
            event => Some(event),
        }
    }
}

fn consume(cluster: &Cluster, partition: &TopicPartition) -> Consumer {
    let assignment = Assignment {
        partition: partition.clone(),
        topic_id: Uuid::ZERO,
        start: 0,
        start_epoch: None,
        end: None,
    };
    let options = ConsumerOptions {
        isolation: IsolationLevel::ReadUncommitted,
        retries_forever: true,
        ..ConsumerOptions::default()
    };
    Consumer::start(cluster, &options, vec![assignment])
}

/// Ensures that the topic exists, has one partition, and is compacted.
pub(super) async fn prepare(cluster: &Cluster, topic: &str) -> Result<(), RegistryError> {
    let names = [topic];
    let found = cluster.metadata(Topics::Named { names: &names, create: false }).await?;
    match found.topics.get(topic).filter(|found| found.error == ErrorCode::None) {
        Some(found) if found.partitions.len() != 1 => {
            Err(RegistryError::Partitions { topic: topic.to_owned(), count: found.partitions.len() })
        }
        Some(_) => check_policy(cluster, topic).await,
        None => create(cluster, topic).await,
    }
}

async fn check_policy(cluster: &Cluster, topic: &str) -> Result<(), RegistryError> {
    let described =
        cluster.describe_configs(None, &[ConfigResource::topic(topic).only(&[CLEANUP_POLICY])]).await?;
    // Without the DescribeConfigs permission there is no value, and the check is skipped.
    let policy = described.first().and_then(|configs| configs.cleanup_policy());
    match policy {
        Some(policy) if !policy.compact => Err(RegistryError::NotCompacted(topic.to_owned())),
        Some(policy) if policy.delete => {
            tracing::warn!(
                "topic {topic} loses schemas to retention: {}",
                suggest!("configs set topic:{} cleanup.policy=compact --execute", topic)
            );
            Ok(())
        }
        _ => Ok(()),
    }
}

async fn create(cluster: &Cluster, topic: &str) -> Result<(), RegistryError> {
    let new = NewTopic {
        name: topic.to_owned(),
        partitions: Some(1),
        replication_factor: Some(InternalTopic::Schemas.replicas(None, cluster.broker_count().await?)),
        configs: InternalTopic::Schemas.fixed_settings(),
        ..NewTopic::default()
    };
    // If it exists, another process was faster.
    if let Some((_, Err(error))) = cluster.create_topics(&[new], false).await?.pop()
        && error.code != ErrorCode::TopicAlreadyExists
    {
        let why = error.message.unwrap_or_else(|| error.code.message().to_owned());
        return Err(RegistryError::Unwritable { topic: topic.to_owned(), failure: WriteFailure::Other, why });
    }
    cluster.forget_topic(topic);
    // Brokers learn of it after the controller has responded.
    cluster.retrying(|cluster| async move { cluster.topic(topic, false).await }).await?;
    Ok(())
}

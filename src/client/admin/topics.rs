//! Topics: CreateTopics, CreatePartitions, DeleteTopics and DescribeTopicPartitions.

use std::collections::BTreeMap;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsTopic,
};
use klamm_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use klamm_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use klamm_protocol::messages::create_topics_response::CreateTopicsResponse;
use klamm_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use klamm_protocol::messages::describe_topic_partitions_request::{
    Cursor, DescribeTopicPartitionsRequest, TopicRequest,
};
use klamm_types::{TopicPartition, Uuid};

use super::{TIMEOUT_MS, known, named};
use crate::cluster::{Changed, Cluster};
use crate::error::{BrokerError, ClientError};
use crate::metadata::Topics;

/// The first DeleteTopics version that uses `topics` instead of `topic_names`.
const DELETE_BY_STATE_FROM: i16 = 6;
/// Partitions per DescribeTopicPartitions response.
const PARTITIONS_PER_RESPONSE: i32 = 2_000;

#[derive(Debug, Clone, Default)]
pub struct NewTopic {
    pub name: String,
    /// `None` selects the brokers' default, as for the replication factor.
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
    /// In place of the two numbers: the brokers of each partition, preferred leader first.
    pub assignment: Vec<Vec<i32>>,
    pub configs: Vec<(String, String)>,
}

/// Old brokers report none of this.
#[derive(Debug, Clone, Copy, Default)]
pub struct CreatedTopic {
    pub id: Option<Uuid>,
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
}

/// Each topic's name and result, in the order of the response.
pub type TopicResults<T> = Vec<(String, Result<T, BrokerError>)>;

impl Cluster {
    pub async fn create_topics(
        &self,
        topics: &[NewTopic],
        validate_only: bool,
    ) -> Result<TopicResults<CreatedTopic>, ClientError> {
        // Only this tells a topic that an earlier attempt has created from one that was there.
        let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
        let before = self.metadata(Topics::Named { names: &names, create: false }).await?;
        let Changed { mut response, is_repeated } = self.send_creation(topics, validate_only).await?;
        let is_in_doubt = is_repeated && !validate_only;
        for topic in &mut response.topics {
            if !is_in_doubt || topic.error_code != ErrorCode::TopicAlreadyExists.code() {
                continue;
            }
            match before.topics.get(&*topic.name).map(|found| found.error) {
                Some(ErrorCode::None) => {}
                Some(ErrorCode::UnknownTopicOrPartition) => topic.error_code = 0,
                _ => {
                    topic.error_message =
                        Some("it exists; an earlier attempt of this command may have created it".into());
                }
            }
        }
        let results = response.topics.into_iter().map(|topic| {
            let created = CreatedTopic {
                id: Some(topic.topic_id).filter(|id| !id.is_zero()),
                partitions: known(topic.num_partitions),
                replication_factor: known(topic.replication_factor),
            };
            result_of(&topic.name, topic.error_code, topic.error_message.as_deref(), created)
        });
        Ok(results.collect())
    }

    /// Creates a topic unless it exists: another process may be faster.
    pub async fn create_topic(&self, topic: NewTopic, validate_only: bool) -> Result<(), ClientError> {
        for topic in self.send_creation(&[topic], validate_only).await?.response.topics {
            if topic.error_code != ErrorCode::TopicAlreadyExists.code() {
                result_of(&topic.name, topic.error_code, topic.error_message.as_deref(), ()).1?;
            }
        }
        Ok(())
    }

    async fn send_creation(
        &self,
        topics: &[NewTopic],
        validate_only: bool,
    ) -> Result<Changed<CreateTopicsResponse>, ClientError> {
        let request = |_| CreateTopicsRequest {
            topics: topics.iter().map(creatable).collect(),
            timeout_ms: TIMEOUT_MS,
            validate_only,
            ..Default::default()
        };
        self.change_topics(request).await
    }

    /// Raises the number of partitions to `count`. `assignment` has the brokers of each new partition.
    pub async fn create_partitions(
        &self,
        names: &[&str],
        count: i32,
        assignment: Option<&[Vec<i32>]>,
        validate_only: bool,
    ) -> Result<TopicResults<()>, ClientError> {
        let partition = |brokers: &Vec<i32>| CreatePartitionsAssignment {
            broker_ids: brokers.clone(),
            ..Default::default()
        };
        let topic = |name: &&str| CreatePartitionsTopic {
            name: (*name).into(),
            count,
            assignments: assignment.map(|partitions| partitions.iter().map(partition).collect()),
            ..Default::default()
        };
        let request = |_| CreatePartitionsRequest {
            topics: names.iter().map(topic).collect(),
            timeout_ms: TIMEOUT_MS,
            validate_only,
            ..Default::default()
        };
        let Changed { mut response, is_repeated } = self.change_topics(request).await?;
        let is_needless =
            |it: &CreatePartitionsTopicResult| it.error_code == ErrorCode::InvalidPartitions.code();
        if is_repeated && response.results.iter().any(is_needless) {
            let now = self.metadata(Topics::Named { names, create: false }).await?;
            for result in response.results.iter_mut().filter(|it| is_needless(it)) {
                if now
                    .topics
                    .get(&*result.name)
                    .is_some_and(|it| usize::try_from(count) == Ok(it.partitions.len()))
                {
                    result.error_code = 0;
                }
            }
        }
        let results = response.results.into_iter();
        Ok(results.map(|it| result_of(&it.name, it.error_code, it.error_message.as_deref(), ())).collect())
    }

    pub async fn delete_topics(&self, names: &[&str]) -> Result<TopicResults<()>, ClientError> {
        let changed = self.change_topics(|version| delete_request(names, version)).await?;
        let results = changed.response.responses.iter().map(|result| {
            let name = result.name.as_deref().unwrap_or_default();
            let code = changed.code(result.error_code, ErrorCode::UnknownTopicOrPartition);
            result_of(name, code, result.error_message.as_deref(), ())
        });
        Ok(results.collect())
    }

    /// The eligible leader replicas of the topics' partitions. Brokers before 3.7 do not support the request.
    pub async fn eligible_leaders(
        &self,
        names: &[&str],
    ) -> Result<BTreeMap<TopicPartition, Vec<i32>>, ClientError> {
        let mut request = DescribeTopicPartitionsRequest {
            topics: names
                .iter()
                .map(|&name| TopicRequest { name: name.into(), ..Default::default() })
                .collect(),
            response_partition_limit: PARTITIONS_PER_RESPONSE,
            ..Default::default()
        };
        let mut found = BTreeMap::new();
        loop {
            let response = self.any(&request).await?;
            for topic in response.topics {
                for one in topic.partitions {
                    let partition = named(topic.name.as_deref().unwrap_or_default(), one.partition_index);
                    found.extend(partition.zip(one.eligible_leader_replicas));
                }
            }
            let cursor = response.next_cursor.map(|next| Cursor {
                topic_name: next.topic_name,
                partition_index: next.partition_index,
                ..Default::default()
            });
            // A cursor that does not advance would loop forever.
            if cursor.is_none() || cursor == request.cursor {
                return Ok(found);
            }
            request.cursor = cursor;
        }
    }
}

fn creatable(topic: &NewTopic) -> CreatableTopic {
    let assignments = (0..).zip(&topic.assignment).map(|(partition_index, brokers)| {
        CreatableReplicaAssignment { partition_index, broker_ids: brokers.clone(), ..Default::default() }
    });
    let configs = topic.configs.iter().map(|(name, value)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
        ..Default::default()
    });
    CreatableTopic {
        name: topic.name.as_str().into(),
        num_partitions: topic.partitions.unwrap_or(-1),
        replication_factor: topic.replication_factor.unwrap_or(-1),
        assignments: assignments.collect(),
        configs: configs.collect(),
        ..Default::default()
    }
}

/// Topics are identified by name in every version.
fn delete_request(names: &[&str], version: i16) -> DeleteTopicsRequest {
    let names = names.iter().map(|&name| name.into());
    let request = DeleteTopicsRequest { timeout_ms: TIMEOUT_MS, ..Default::default() };
    if version < DELETE_BY_STATE_FROM {
        return DeleteTopicsRequest { topic_names: names.collect(), ..request };
    }
    let states = names.map(|name| DeleteTopicState { name: Some(name), ..Default::default() });
    DeleteTopicsRequest { topics: states.collect(), ..request }
}

fn result_of<T>(name: &str, code: i16, message: Option<&str>, value: T) -> (String, Result<T, BrokerError>) {
    (name.to_owned(), BrokerError::check(code, || format!("topic {name}"), message).map(|()| value))
}

#[cfg(test)]
mod tests {
    use klamm_protocol::{Decoder, Message as _, Request as _, encode_to_bytes};

    use super::*;

    #[test]
    fn topics_are_deleted_by_name_in_every_version() {
        for version in DeleteTopicsRequest::KEY.api().versions() {
            let bytes = encode_to_bytes(&delete_request(&["orders"], version), version).unwrap();
            let read = DeleteTopicsRequest::decode(&mut Decoder::new(bytes), version).unwrap();
            let states = read.topics.iter().filter_map(|topic| topic.name.as_deref());
            let names = read.topic_names.iter().map(|name| &**name);
            assert_eq!(states.chain(names).collect::<Vec<_>>(), ["orders"], "version {version}");
        }
    }
}

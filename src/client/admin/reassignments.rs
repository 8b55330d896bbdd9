//! Moves replicas and leaders: ListPartitionReassignments, AlterPartitionReassignments, ElectLeaders and DescribeLogEnds.

use std::collections::BTreeMap;

use klamm_protocol::ErrorCode;
use klamm_protocol::log_ends::{LogEnd, ReplicaLog};
use klamm_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use klamm_protocol::messages::describe_log_ends_request::DescribeLogEndsRequest;
use klamm_protocol::messages::elect_leaders_request::{ElectLeadersRequest, TopicPartitions};
use klamm_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use klamm_types::TopicPartition;

use super::{TIMEOUT_MS, by_topic, named};
use crate::cluster::Cluster;
use crate::error::{BrokerError, ClientError};

/// What an unclean election would do with a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ElectionPreview {
    /// `None` if no replica can lead.
    pub leader: Option<i32>,
    pub replicas: Vec<(i32, ReplicaLog)>,
}

/// A reassignment in progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reassignment {
    /// The union of the current and the target replicas.
    pub replicas: Vec<i32>,
    pub adding: Vec<i32>,
    pub removing: Vec<i32>,
}

impl Reassignment {
    pub fn target(&self) -> Vec<i32> {
        self.replicas.iter().copied().filter(|id| !self.removing.contains(id)).collect()
    }

    /// The replicas before the reassignment.
    pub fn before(&self) -> Vec<i32> {
        self.replicas.iter().copied().filter(|id| !self.adding.contains(id)).collect()
    }
}

/// The election types of ElectLeaders, with their wire values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Election {
    Preferred = 0,
    Unclean = 1,
}

impl Cluster {
    pub async fn list_reassignments(&self) -> Result<BTreeMap<TopicPartition, Reassignment>, ClientError> {
        let request =
            ListPartitionReassignmentsRequest { timeout_ms: TIMEOUT_MS, topics: None, ..Default::default() };
        let response = self.controller(&request).await?;
        BrokerError::check(
            response.error_code,
            || "reassignments".to_owned(),
            response.error_message.as_deref(),
        )?;
        let mut found = BTreeMap::new();
        for topic in response.topics {
            for one in topic.partitions {
                let reassignment = Reassignment {
                    replicas: one.replicas,
                    adding: one.adding_replicas,
                    removing: one.removing_replicas,
                };
                found.extend(
                    named(&topic.name, one.partition_index).map(|partition| (partition, reassignment)),
                );
            }
        }
        Ok(found)
    }

    /// Replicas of `None` cancel a reassignment. Returns the rejected partitions.
    pub async fn alter_reassignments<'a>(
        &self,
        targets: impl Iterator<Item = (&'a TopicPartition, Option<&'a Vec<i32>>)>,
    ) -> Result<BTreeMap<TopicPartition, BrokerError>, ClientError> {
        let partitions = targets.map(|(partition, replicas)| {
            let partition_index = partition.partition;
            (
                partition,
                ReassignablePartition { partition_index, replicas: replicas.cloned(), ..Default::default() },
            )
        });
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: TIMEOUT_MS,
            allow_replication_factor_change: true,
            topics: by_topic(partitions, |name, partitions| ReassignableTopic {
                name,
                partitions,
                ..Default::default()
            }),
            ..Default::default()
        };
        let mut rejected = BTreeMap::new();
        if request.topics.is_empty() {
            return Ok(rejected);
        }
        let changed = self.change(&request).await?;
        let response = &changed.response;
        BrokerError::check(
            response.error_code,
            || "the reassignment".to_owned(),
            response.error_message.as_deref(),
        )?;
        for topic in &response.responses {
            for result in &topic.partitions {
                let Some(partition) = named(&topic.name, result.partition_index) else { continue };
                let message = result.error_message.as_deref();
                let code = changed.code(result.error_code, ErrorCode::NoReassignmentInProgress);
                if let Err(error) = BrokerError::check(code, || partition.to_string(), message) {
                    rejected.insert(partition, error);
                }
            }
        }
        Ok(rejected)
    }

    /// Previews the unclean election of each partition without a leader. Apache Kafka does not support the request.
    pub async fn describe_log_ends(&self) -> Result<BTreeMap<TopicPartition, ElectionPreview>, ClientError> {
        let response =
            self.controller(&DescribeLogEndsRequest { timeout_ms: TIMEOUT_MS, ..Default::default() }).await?;
        BrokerError::check(response.error_code, || "the ends of the replicas".to_owned(), None)?;
        let mut previews = BTreeMap::new();
        for described in &response.partitions {
            let Some(partition) = named(&described.topic, described.index) else { continue };
            let mut replicas = Vec::new();
            for replica in &described.replicas {
                let end = LogEnd {
                    epoch: replica.last_epoch,
                    offset: replica.end_offset,
                    is_whole: replica.is_whole,
                };
                replicas.push((replica.broker_id, ReplicaLog::from_wire(replica.state, end)));
            }
            let leader = (described.candidate >= 0).then_some(described.candidate);
            previews.insert(partition, ElectionPreview { leader, replicas });
        }
        Ok(previews)
    }

    pub async fn elect_leaders(
        &self,
        election: Election,
        partitions: &[TopicPartition],
    ) -> Result<Vec<(TopicPartition, Result<(), BrokerError>)>, ClientError> {
        let partitions = partitions.iter().map(|partition| (partition, partition.partition));
        let topics = by_topic(partitions, |topic, partitions| TopicPartitions {
            topic,
            partitions,
            ..Default::default()
        });
        let request = ElectLeadersRequest {
            election_type: election as i8,
            topic_partitions: Some(topics),
            timeout_ms: TIMEOUT_MS,
            ..Default::default()
        };
        let changed = self.change(&request).await?;
        let response = &changed.response;
        BrokerError::check(response.error_code, || "the election".to_owned(), None)?;
        let mut results = Vec::new();
        for topic in &response.replica_election_results {
            for result in &topic.partition_result {
                let Some(partition) = named(&topic.topic, result.partition_id) else { continue };
                let message = result.error_message.as_deref();
                let code = changed.code(result.error_code, ErrorCode::ElectionNotNeeded);
                let checked = BrokerError::check(code, || partition.to_string(), message);
                results.push((partition, checked));
            }
        }
        Ok(results)
    }
}

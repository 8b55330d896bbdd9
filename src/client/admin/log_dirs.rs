//! A broker's log directories: DescribeLogDirs and AlterReplicaLogDirs.

use std::collections::BTreeMap;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use klamm_protocol::messages::describe_log_dirs_request::{DescribableLogDirTopic, DescribeLogDirsRequest};
use klamm_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use klamm_protocol::tier::TierStatus;
use klamm_types::{BrokerId, TopicPartition};

use super::leaders::{ByPartition, result_of};
use super::{by_topic, known, named};
use crate::cluster::Cluster;
use crate::error::{BrokerError, ClientError};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaSize {
    pub partition: TopicPartition,
    /// Total size of its `.log` files.
    pub size_bytes: i64,
    pub offset_lag: i64,
    /// Whether it is a future replica that is being moved into this directory.
    pub is_future: bool,
    /// Only from a klamm broker that leads a tiered partition.
    pub tier: Option<TierStatus>,
}

#[derive(Debug, Clone)]
pub struct LogDir {
    /// `None` for a directory without a node id.
    pub broker: Option<BrokerId>,
    pub path: String,
    /// Why the directory is offline.
    pub error: Option<String>,
    /// Size of the file system, if the broker reports it.
    pub total_bytes: Option<i64>,
    /// Free space, if the broker reports it.
    pub usable_bytes: Option<i64>,
    /// A cordoned directory receives no new partitions.
    pub is_cordoned: bool,
    pub replicas: Vec<ReplicaSize>,
}

impl Cluster {
    /// The log directories of `broker`, with the replicas of `topics`, or of all topics if that is `None`.
    pub async fn log_dirs(
        &self,
        broker: BrokerId,
        topics: Option<&BTreeMap<String, Vec<i32>>>,
    ) -> Result<Vec<LogDir>, ClientError> {
        let topics = topics.map(|topics| {
            let topics = topics.iter().map(|(name, partitions)| DescribableLogDirTopic {
                topic: name.as_str().into(),
                partitions: partitions.clone(),
                ..Default::default()
            });
            topics.collect()
        });
        let response = self.send(broker, &DescribeLogDirsRequest { topics, ..Default::default() }).await?;
        BrokerError::check(response.error_code, || format!("broker {broker}"), None)?;
        Ok(response.results.iter().map(|result| log_dir(broker, result)).collect())
    }

    /// Starts moving replicas of `broker`, each to the log directory with the given path.
    pub async fn move_replicas(
        &self,
        broker: BrokerId,
        moves: &[(&TopicPartition, &str)],
    ) -> Result<ByPartition<()>, ClientError> {
        let mut by_path: BTreeMap<&str, Vec<(&TopicPartition, i32)>> = BTreeMap::new();
        for &(partition, path) in moves {
            by_path.entry(path).or_default().push((partition, partition.partition));
        }
        let topic = |name, partitions| AlterReplicaLogDirTopic { name, partitions, ..Default::default() };
        let dirs = by_path.into_iter().map(|(path, partitions)| AlterReplicaLogDir {
            path: path.into(),
            topics: by_topic(partitions, topic),
            ..Default::default()
        });
        let request = AlterReplicaLogDirsRequest { dirs: dirs.collect(), ..Default::default() };
        let mut results = ByPartition::new();
        for topic in self.send(broker, &request).await?.results {
            for result in topic.partitions {
                results.extend(result_of(&topic.topic_name, result.partition_index, result.error_code, ()));
            }
        }
        Ok(results)
    }
}

fn log_dir(broker: BrokerId, result: &DescribeLogDirsResult) -> LogDir {
    let error = match ErrorCode::from_wire(result.error_code) {
        ErrorCode::None => None,
        code => Some(format!("{} ({})", code.message(), code.name())),
    };
    let replicas = result.topics.iter().flat_map(|topic| {
        topic.partitions.iter().filter_map(|partition| {
            Some(ReplicaSize {
                partition: named(&topic.name, partition.partition_index)?,
                size_bytes: partition.partition_size,
                offset_lag: partition.offset_lag,
                is_future: partition.is_future_key,
                tier: TierStatus::read(&partition.unknown_tags),
            })
        })
    });
    LogDir {
        broker: Some(broker),
        path: result.log_dir.to_string(),
        error,
        total_bytes: known(result.total_bytes),
        usable_bytes: known(result.usable_bytes),
        is_cordoned: result.is_cordoned,
        replicas: replicas.collect(),
    }
}

//! Leaders and offline replicas of a topic's partitions, for Metadata and DescribeTopicPartitions. A local log
//! directory counts as offline from the moment that it fails.

use std::sync::Arc;

use klamm_metadata::{Image, PartitionRegistration, Topic};
use klamm_protocol::ErrorCode;
use klamm_replication::{PartitionError, Topic as LocalTopic};

use crate::core::Core;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PartitionState {
    /// `LeaderNotAvailable` if there is no leader.
    pub(crate) error: ErrorCode,
    /// -1 if there is no leader.
    pub(crate) leader: i32,
    /// The replicas whose broker is fenced or whose log directory is offline.
    pub(crate) offline_replicas: Vec<i32>,
}

pub(crate) struct PartitionStates<'a> {
    image: &'a Image,
    node: i32,
    here: Option<Arc<LocalTopic>>,
}

impl<'a> PartitionStates<'a> {
    pub(crate) fn of(core: &Core, image: &'a Image, topic: &Topic) -> Self {
        Self { image, node: core.id.0, here: core.partitions.topic_by_id(topic.id) }
    }

    pub(crate) fn partition(&self, index: i32, partition: &PartitionRegistration) -> PartitionState {
        let is_offline = |replica: &i32| self.is_offline(*replica, index, partition);
        let has_leader = self.is_alive(partition.leader) && !is_offline(&partition.leader);
        PartitionState {
            error: if has_leader { ErrorCode::None } else { ErrorCode::LeaderNotAvailable },
            leader: if has_leader { partition.leader } else { -1 },
            offline_replicas: partition.replicas.iter().copied().filter(is_offline).collect(),
        }
    }

    fn is_alive(&self, broker: i32) -> bool {
        self.image.broker(broker).is_some_and(|broker| !broker.fenced)
    }

    fn is_offline(&self, replica: i32, index: i32, partition: &PartitionRegistration) -> bool {
        let Some(broker) = self.image.broker(replica).filter(|broker| !broker.fenced) else { return true };
        let directory = partition.directory_of(replica);
        let is_elsewhere =
            !directory.is_reserved() && !broker.log_dirs.is_empty() && !broker.log_dirs.contains(&directory);
        is_elsewhere || replica == self.node && self.has_failed(index)
    }

    /// Whether the local replica is offline, which the image may not reflect yet.
    fn has_failed(&self, index: i32) -> bool {
        let Some(topic) = &self.here else { return false };
        let log = topic.partition_if_open(index).map(|partition| partition.check_online());
        topic.is_offline(index) || matches!(log, Some(Err(PartitionError::Offline)))
    }
}

//! What an unfinished restore needs to continue, kept in the target as the offsets of the group `klamm-restore-TOPIC`.
//! The group is deleted when the restore of the topic has finished.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use klamm_client::{
    Bootstrap, BrokerError, ClientError, Cluster, Committed, ConsumerGroupMetadata, Group, init_producer_id,
};
use klamm_protocol::ErrorCode;
use klamm_record::ProducerState;
use klamm_types::{Collect as _, OFFSETS_TOPIC, ProducerEpoch, ProducerId, TopicName, TopicPartition};
use serde::{Deserialize, Serialize};

use crate::CopyError;
use crate::cluster_target::settings::Changes;

const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);

/// One partition's entry, stored as the metadata of its offset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    /// Identifies the stored log and its offsets.
    pub(super) source: String,
    /// The target's offset of the first restored record.
    pub(super) base: i64,
    pub(super) producer: Producer,
    /// The target's offset of the record with sequence number 0.
    pub(super) sequence_base: i64,
    /// The values that the suspended settings get in the end.
    pub(super) settings: Changes,
    /// The time of `--until`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) until_ms: Option<i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Producer {
    id: i64,
    epoch: i16,
}

impl Producer {
    pub(super) async fn new(cluster: &Cluster) -> Result<Self, ClientError> {
        let (id, epoch) = init_producer_id(cluster).await?;
        Ok(Self { id: id.0, epoch: epoch.0 })
    }
}

impl Entry {
    /// The producer fields of the batch that belongs at `offset`.
    pub(super) fn producer_at(&self, offset: i64) -> ProducerState {
        ProducerState {
            id: ProducerId(self.producer.id),
            epoch: ProducerEpoch(self.producer.epoch),
            // Sequence numbers wrap around.
            base_sequence: ((offset - self.sequence_base) & i64::from(i32::MAX)) as i32,
            is_transactional: false,
        }
    }
}

pub(super) fn group_of(topic: &TopicName) -> String {
    format!("klamm-restore-{topic}")
}

#[derive(Clone)]
pub(super) struct ResumeGroup {
    group: Group,
    topic: TopicName,
}

impl ResumeGroup {
    pub(super) fn new(cluster: &Cluster, topic: &TopicName) -> Self {
        Self { group: Group::new(cluster, &group_of(topic)), topic: topic.clone() }
    }

    pub(super) async fn read(&self) -> Result<BTreeMap<i32, Entry>, ClientError> {
        let cluster = self.group.cluster();
        // Asking for the coordinator would create this topic, which a plan must not do to a directory.
        if matches!(cluster.bootstrap(), Bootstrap::Dial(_))
            && let Err(error) = cluster.topic(OFFSETS_TOPIC, false).await
            && error.code() == Some(ErrorCode::UnknownTopicOrPartition)
        {
            return Ok(BTreeMap::new());
        }
        let offsets = match self.group.committed(None, false).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => BTreeMap::new(),
            offsets => offsets?,
        };
        let own = offsets.into_iter().filter(|(partition, _)| partition.topic == self.topic);
        Ok(own
            .filter_map(|(at, it)| Some((at.partition, serde_json::from_str(&it.ok()?.metadata).ok()?)))
            .collect_map())
    }

    pub(super) async fn write(&self, entries: &BTreeMap<i32, Entry>) -> Result<(), ClientError> {
        let offset = |(partition, entry): (&i32, &Entry)| {
            let metadata = serde_json::json!(entry).to_string();
            let committed =
                Committed { offset: entry.base, leader_epoch: -1, metadata, ..Committed::default() };
            (TopicPartition::new(self.topic.clone(), *partition), committed)
        };
        let offsets = entries.iter().map(offset).collect_map();
        let offsets = &offsets;
        // The metadata may lack a new topic too.
        let attempt = |cluster| async move {
            let codes = self
                .group
                .through(cluster)
                .commit(&ConsumerGroupMetadata::default(), offsets, &BTreeMap::new())
                .await?;
            let about = || format!("group {}", self.group.id());
            Ok(codes.values().try_for_each(|code| BrokerError::check(code.code(), about, None))?)
        };
        self.group.cluster().retrying(attempt).await
    }

    /// Keeps the entries from expiring during a long restore.
    pub(super) async fn keep_renewing(&self, entries: &BTreeMap<i32, Entry>) -> Infallible {
        let partitions: Vec<_> =
            entries.keys().map(|it| TopicPartition::new(self.topic.clone(), *it)).collect();
        loop {
            self.group.cluster().clock().wait(RENEWAL_INTERVAL).await;
            // The next attempt comes long before they expire.
            let _ = self.group.renew(&ConsumerGroupMetadata::default(), &partitions).await;
        }
    }

    pub(super) async fn delete(&self) -> Result<(), CopyError> {
        match self.group.delete().await {
            // Another restore of the topic has finished at the same time.
            Err(_) if self.read().await.is_ok_and(|entries| entries.is_empty()) => Ok(()),
            Err(error) if error.code() == Some(ErrorCode::NonEmptyGroup) => {
                Err(CopyError::GroupInUse(self.group.id().to_owned()))
            }
            deleted => Ok(deleted?),
        }
    }
}

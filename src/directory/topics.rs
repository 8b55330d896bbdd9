//! Descriptions of topics, independent of whether they come from a cluster or a log directory.

use std::collections::BTreeMap;

use serde::Serialize;

#[derive(Debug, Clone, Default, Serialize)]
pub struct TopicView {
    pub topic: String,
    /// The topic id (22 characters); `None` before Kafka 2.8.
    pub id: Option<String>,
    pub internal: bool,
    pub partitions: Vec<PartitionView>,
    /// Topic-level overrides.
    pub configs: BTreeMap<String, Option<String>>,
    /// The effective `min.insync.replicas`.
    pub min_insync_replicas: Option<usize>,
}

#[derive(Debug, Clone, Default, Serialize)]
pub struct PartitionView {
    pub partition: i32,
    pub leader: Option<i32>,
    pub leader_epoch: Option<i32>,
    /// The preferred leader is first.
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    /// Eligible leader replicas.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub elr: Vec<i32>,
    /// Offline replicas.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub offline: Vec<i32>,
    pub start_offset: Option<i64>,
    pub end_offset: Option<i64>,
    /// Size of the leader replica.
    pub size_bytes: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tier: Option<TierView>,
}

/// See [`klamm_protocol::tier::TierStatus`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct TierView {
    pub remote_bytes: Option<i64>,
    pub upload_lag_bytes: i64,
    pub upload_lag_ms: Option<i64>,
    pub error: Option<String>,
}

impl TopicView {
    /// The size in the tier, as far as brokers have told it. Segments that are still on a disk count there too.
    pub fn remote_bytes(&self) -> Option<i64> {
        self.partitions
            .iter()
            .filter_map(|it| it.tier.as_ref()?.remote_bytes)
            .reduce(|sum, bytes| sum + bytes)
    }

    /// Taken from the first partition.
    pub fn replication_factor(&self) -> usize {
        self.partitions.first().map_or(0, |partition| partition.replicas.len())
    }
}

impl PartitionView {
    pub fn is_under_replicated(&self) -> bool {
        self.isr.len() < self.replicas.len()
    }
}

//! A cluster as the source of a copy: Apache Kafka from 2.4 on, or klamm.
//!
//! It is read as a consumer with `read_uncommitted` reads it, which needs no cluster permission, includes remote storage
//! and returns batches as they are stored.

mod access;
mod fetch;
mod groups;
mod topics;

use std::collections::HashMap;
use std::sync::Arc;

use klamm_client::{Cluster, ClusterMetadata, TopicMetadata, Topics};
use klamm_types::{Boxed, BrokerId, TopicPartition};
use parking_lot::Mutex;

pub use self::access::{read_acls, read_quotas};
use crate::{CopyError, Cursor, Description, PartitionError, Read, ReadLimits, Selection, Source};

pub struct ClusterSource {
    cluster: Cluster,
    selection: Selection,
    reads_access: bool,
    /// Another cluster may take over the address, and old clusters have no topic IDs that would show it.
    cluster_id: Option<String>,
    /// The latest metadata of the selected topics.
    topics: Mutex<HashMap<String, Arc<TopicMetadata>>>,
    /// The partitions that are being read.
    sessions: Mutex<HashMap<TopicPartition, fetch::Session>>,
}

impl ClusterSource {
    pub fn new(cluster: Cluster, selection: Selection) -> Self {
        let cluster_id = cluster.latest().cluster_id.clone();
        Self {
            cluster,
            selection,
            reads_access: true,
            cluster_id,
            topics: Mutex::default(),
            sessions: Mutex::default(),
        }
    }

    /// Leaves out ACLs, quotas and users.
    #[must_use]
    pub fn without_access(self) -> Self {
        Self { reads_access: false, ..self }
    }

    async fn read_description(&self) -> Result<Description, CopyError> {
        let time_ms = self.cluster.clock().now_ms();
        let metadata = self.cluster.metadata(Topics::All).await?;
        if let Some((now, before)) = metadata.cluster_id.as_ref().zip(self.cluster_id.as_ref())
            && now != before
        {
            let bootstrap = self.cluster.bootstrap().to_string();
            return Err(CopyError::ClusterReplaced { bootstrap, before: before.clone(), now: now.clone() });
        }
        let mut skipped = Vec::new();
        let selected = topics::select(&self.cluster, &metadata, &self.selection, &mut skipped).await?;
        *self.topics.lock() =
            selected.iter().map(|(_, topic)| (topic.name.clone(), Arc::clone(topic))).collect();
        self.sessions.lock().retain(|partition, _| metadata.topics.contains_key(partition.topic.as_str()));
        let mut topics = topics::with_settings(&self.cluster, &selected, &mut skipped).await?;
        let (acls, quotas) =
            if self.reads_access { access::read(&self.cluster, &mut skipped).await? } else { (None, None) };
        let groups = groups::read(&self.cluster, &topics, &mut skipped).await;
        topics::add_bounds(&self.cluster, &mut topics).await;
        Ok(Description {
            cluster_id: metadata.cluster_id.clone(),
            time_ms,
            topics,
            groups,
            acls,
            quotas,
            skipped,
        })
    }

    fn remember(&self, metadata: &ClusterMetadata) {
        let topics = metadata.topics.iter().map(|(name, topic)| (name.clone(), Arc::clone(topic)));
        self.topics.lock().extend(topics);
    }

    fn topic(&self, partition: &TopicPartition) -> Option<Arc<TopicMetadata>> {
        self.topics.lock().get(partition.topic.as_str()).cloned()
    }
}

impl Source for ClusterSource {
    fn describe(&self) -> Boxed<'_, Result<Description, CopyError>> {
        Box::pin(self.read_description())
    }

    fn route(&self, partition: &TopicPartition) -> i32 {
        let leader = self.topic(partition).and_then(|topic| topic.partition(partition.partition)?.leader);
        leader.unwrap_or(BrokerId::NONE).0
    }

    fn read<'a>(
        &'a self,
        route: i32,
        cursors: &'a [Cursor],
        limits: ReadLimits,
    ) -> Boxed<'a, Vec<Result<Read, PartitionError>>> {
        Box::pin(self.fetch(BrokerId(route), cursors, limits))
    }
}

//! A cluster as the source of a copy: Apache Kafka from 2.4 on, or klamm.
//!
//! It is read as a consumer with `read_uncommitted` reads it, which needs no cluster permission, includes remote storage
//! and returns batches as they are stored.

mod access;
mod fetch;
mod groups;
mod hidden;
mod topics;

use std::collections::HashMap;
use std::sync::Arc;

use klamm_client::{Cluster, ClusterMetadata, Group, TopicMetadata, Topics};
use klamm_types::{Boxed, BrokerId, SCHEMAS_TOPIC, TopicName, TopicPartition};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

pub use self::access::{read_acls, read_quotas};
pub(crate) use self::groups::read_offsets as read_group_offsets;
pub use self::hidden::hidden_topics;
pub(crate) use self::topics::{ELECTION_WAIT, add_bounds};
use crate::batch_search::has_schemas;
use klamm_types::shipping::POSITIONS_TOPIC;

use crate::positions::{self, PositionsError};
use crate::{
    CopyError, Cursor, Description, PartitionError, Read, ReadLimits, Selection, SkippedItem, Source,
    is_repartition_topic,
};

pub struct ClusterSource {
    cluster: Cluster,
    selection: Selection,
    reads_access: bool,
    is_empty_while_unused: bool,
    /// Another cluster may take over the address, and old clusters have no topic IDs that would show it.
    cluster_id: Option<String>,
    /// The latest metadata of the selected topics.
    topics: Mutex<HashMap<String, Arc<TopicMetadata>>>,
    /// The partitions that are being read.
    sessions: Mutex<HashMap<TopicPartition, fetch::Session>>,
    /// Asked for only once, because brokers log each denial.
    hidden_topics: OnceCell<Option<SkippedItem>>,
    /// The names of the groups in the last description.
    groups: Mutex<Vec<String>>,
    positions: tokio::sync::Mutex<Positions>,
    has_copy_of_positions: bool,
}

/// Whether the topic with the positions of shippers is copied although it is not named.
enum Positions {
    /// Not as long as none of the selected topics is shipped to.
    Unused(positions::Reader),
    Copied,
    /// It is asked for only once, because brokers log each denial.
    Denied(SkippedItem),
}

impl ClusterSource {
    pub fn new(cluster: Cluster, selection: Selection) -> Self {
        let cluster_id = cluster.latest().cluster_id.clone();
        Self {
            positions: Positions::Unused(positions::Reader::new(&cluster)).into(),
            cluster,
            selection,
            has_copy_of_positions: false,
            reads_access: true,
            is_empty_while_unused: false,
            cluster_id,
            topics: Mutex::default(),
            sessions: Mutex::default(),
            hidden_topics: OnceCell::new(),
            groups: Mutex::default(),
        }
    }

    /// Leaves out ACLs, quotas and users.
    #[must_use]
    pub fn without_access(self) -> Self {
        Self { reads_access: false, ..self }
    }

    /// Describes no topic while the cluster [`is_unused`].
    #[must_use]
    pub fn empty_while_unused(self) -> Self {
        Self { is_empty_while_unused: true, ..self }
    }

    /// Copies the positions of shippers even if none of the selected topics is shipped to.
    #[must_use]
    pub fn keeping_positions(self, has_copy_of_positions: bool) -> Self {
        Self { has_copy_of_positions, ..self }
    }

    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// A description takes several requests, and the cluster may return without its disks between two of them. Its old topics
    /// beside its missing ACLs would pass for a revocation, so such a description is read again.
    async fn read_consistent_description(&self) -> Result<Description, CopyError> {
        let description = self.read_description().await?;
        let first = description.topics.iter().find_map(|topic| Some((topic.name.as_str(), topic.id?)));
        if let Some((name, id)) = first.filter(|_| self.reads_access) {
            let metadata = self.cluster.metadata(Topics::Named { names: &[name], create: false }).await?;
            if metadata.topics.get(name).is_none_or(|topic| topic.id != id) {
                return self.read_description().await;
            }
        }
        Ok(description)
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
        let mut selected = topics::select(&self.cluster, &metadata, &self.selection, &mut skipped).await?;
        if !self.copies_positions(&metadata, &mut skipped).await {
            selected.retain(|(name, _)| name.as_str() != POSITIONS_TOPIC);
        }
        if self.is_empty_while_unused && is_unused(&self.cluster, &metadata, &self.selection).await {
            selected.clear();
        }
        *self.topics.lock() =
            selected.iter().map(|(_, topic)| (topic.name.clone(), Arc::clone(topic))).collect();
        self.sessions.lock().retain(|partition, _| metadata.topics.contains_key(partition.topic.as_str()));
        let mut topics = topics::with_settings(&self.cluster, &selected, &mut skipped).await?;
        topics::add_mirrored_ends(&self.cluster, &mut topics, &mut skipped).await;
        let (acls, quotas) =
            if self.reads_access { access::read(&self.cluster, &mut skipped).await? } else { (None, None) };
        let find_hidden =
            || hidden_topics(&self.cluster, &self.selection, acls.as_deref().unwrap_or_default());
        skipped.extend(self.hidden_topics.get_or_try_init(find_hidden).await?.clone());
        let groups = groups::read(&self.cluster, &topics, &mut skipped).await;
        *self.groups.lock() = groups.iter().map(|group| group.name.clone()).collect();
        add_bounds(&self.cluster, &mut topics).await;
        self.cluster.check_reached()?;
        Ok(Description {
            tiered: Default::default(),
            losses: Default::default(),
            cluster_id: metadata.cluster_id.clone(),
            time_ms,
            topics,
            groups,
            acls,
            quotas,
            skipped,
        })
    }

    async fn copies_positions(&self, metadata: &ClusterMetadata, skipped: &mut Vec<SkippedItem>) -> bool {
        let selection = &self.selection;
        let is_selected = |name: &str| TopicName::new(name).is_ok_and(|name| selection.includes(&name));
        let is_whole = selection.topics.is_empty();
        // For all topics, there is a warning of those that are hidden.
        let is_hidden = is_whole && !metadata.topics.contains_key(POSITIONS_TOPIC);
        if selection.asks_for_positions() || !is_selected(POSITIONS_TOPIC) || is_hidden {
            return true;
        }
        let mut state = self.positions.lock().await;
        if let Positions::Unused(reader) = &mut *state {
            match reader.read(&is_selected).await {
                Err(error @ PositionsError::Denied(_)) => *state = Positions::Denied(error.skipped()),
                Ok(_) if !(is_whole || self.has_copy_of_positions || reader.has_any()) => {}
                // The copy of the topic reports any other error.
                _ => *state = Positions::Copied,
            }
        }
        if let Positions::Denied(item) = &*state {
            skipped.push(item.clone());
        }
        matches!(*state, Positions::Copied)
    }

    /// The committed offsets are read again, because Streams may have purged more since the description.
    async fn has_processed(&self, partition: &TopicPartition, offset: i64) -> bool {
        let mut owners = self.groups.lock().clone();
        owners.retain(|group| is_repartition_topic(&partition.topic, group));
        for owner in owners {
            let group = Group::new(&self.cluster, &owner);
            let committed = group.committed(Some(std::slice::from_ref(partition)), false).await;
            if committed
                .into_iter()
                .flatten()
                .any(|(_, found)| found.is_ok_and(|found| found.offset >= offset))
            {
                return true;
            }
        }
        false
    }

    fn remember(&self, metadata: &ClusterMetadata) {
        let topics = metadata.topics.iter().map(|(name, topic)| (name.clone(), Arc::clone(topic)));
        self.topics.lock().extend(topics);
    }

    fn topic(&self, partition: &TopicPartition) -> Option<Arc<TopicMetadata>> {
        self.topics.lock().get(partition.topic.as_str()).cloned()
    }
}

/// Whether `selection` is of all topics, and they are none, or only that of a registry without schemas. A new standby is
/// like that, so it may be the source by mistake.
pub async fn is_unused(cluster: &Cluster, metadata: &ClusterMetadata, selection: &Selection) -> bool {
    let named = metadata.topics.values().filter_map(|topic| Some((TopicName::new(&topic.name).ok()?, topic)));
    let selected: Vec<_> = named.filter(|(name, _)| selection.includes(name)).take(2).collect();
    selection.topics.is_empty()
        && match selected.as_slice() {
            [] => true,
            [(name, topic)] if name.as_str() == SCHEMAS_TOPIC => {
                matches!(has_schemas(cluster, name, topic.id, topic.partitions.len()).await, Ok(false))
            }
            _ => false,
        }
}

impl Source for ClusterSource {
    fn describe(&self) -> Boxed<'_, Result<Description, CopyError>> {
        Box::pin(self.read_consistent_description())
    }

    fn route(&self, partition: &TopicPartition) -> i32 {
        let leader = self.topic(partition).and_then(|topic| topic.partition(partition.partition)?.leader);
        leader.unwrap_or(BrokerId::NONE).0
    }

    fn is_purged<'a>(&'a self, partition: &'a TopicPartition, offset: i64) -> Boxed<'a, bool> {
        Box::pin(self.has_processed(partition, offset))
    }

    fn cleanable_ends<'a>(
        &'a self,
        partitions: &'a [TopicPartition],
    ) -> Boxed<'a, Vec<Result<i64, PartitionError>>> {
        Box::pin(topics::stable_ends(self.cluster(), partitions))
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

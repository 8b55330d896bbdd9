//! One of the two things that are compared: a cluster or a log directory.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use anyhow::Context as _;
use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::directory::open_directory;
use klamm_cli_base::exit::in_one_line;
use klamm_cli_base::output::Output;
use klamm_client::admin::{EARLIEST, FoundOffset, LATEST};
use klamm_client::{BrokerError, Cluster, ClusterMetadata, Topics};
use klamm_copier::Selection;
use klamm_copier::cluster_source::hidden_topics;
use klamm_directory::Directory;
use klamm_log_reader::CleanupPolicy;
use klamm_log_reader::backup::Backup;
use klamm_protocol::ErrorCode;
use klamm_types::{Collect as _, TopicName, TopicPartition, Uuid};

use crate::verify::compacted::compacted;

#[derive(Clone)]
pub(super) struct Side {
    /// The bootstrap servers or the path, as the user gave them.
    pub(super) name: Arc<str>,
    pub(super) store: Store,
}

#[derive(Clone)]
pub(super) enum Store {
    Cluster(Cluster),
    Directory(Arc<Directory>),
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Topic {
    /// Zero in a directory, and before Kafka 2.8.
    pub(super) id: Uuid,
    /// The ID in a directory's metadata log.
    pub(super) stored_id: Uuid,
    pub(super) partitions: i32,
    pub(super) is_compacted: bool,
    /// A backup keeps what its source has replaced or deleted, which no other side is expected to have.
    pub(super) is_superseded: bool,
}

/// Each partition's offsets from the log start to the high watermark, or why they are unknown.
pub(super) type Ranges = BTreeMap<TopicPartition, Result<Range<i64>, String>>;

impl Side {
    pub(super) async fn open(connection: &Connection, output: &mut Output) -> anyhow::Result<Self> {
        Ok(match connection.target()? {
            Target::Cluster(servers) => {
                let name = connection.bootstrap.clone().unwrap_or(servers).into();
                Self { name, store: Store::Cluster(connection.cluster(output).await?) }
            }
            Target::Dir(dir) => {
                let directory = open_directory(&dir, output)?;
                directory.keep_looks();
                Self { name: dir.display().to_string().into(), store: Store::Directory(Arc::new(directory)) }
            }
        })
    }

    /// Clusters can share an id, as when one serves a copy of the other's files, but not their brokers too.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        match (&self.store, &other.store) {
            (Store::Cluster(one), Store::Cluster(other)) => {
                let one = one.latest();
                let other = other.latest();
                let addresses = |of: &ClusterMetadata| -> Vec<(String, i32)> {
                    of.brokers.values().map(|broker| (broker.host.clone(), broker.port)).collect()
                };
                one.cluster_id == other.cluster_id && addresses(&one) == addresses(&other)
            }
            (Store::Directory(one), Store::Directory(other)) => one
                .location()
                .canonical()
                .is_ok_and(|one| other.location().canonical().is_ok_and(|it| it == one)),
            _ => false,
        }
    }

    /// Those of the `named` topics that exist, or else all but the coordinators' topics, which are never copied.
    pub(super) async fn topics(
        &self,
        named: &BTreeSet<&str>,
        output: &mut Output,
    ) -> anyhow::Result<BTreeMap<TopicName, Topic>> {
        let mut topics = match &self.store {
            Store::Cluster(cluster) => topics_of_cluster(cluster, named, output).await,
            Store::Directory(directory) => topics_of_directory(directory),
        }
        .with_context(|| self.name.to_string())?;
        topics.retain(
            |name, _| if named.is_empty() { !name.is_internal() } else { named.contains(name.as_str()) },
        );
        Ok(topics)
    }

    /// Where a partition ends by now, or 0.
    pub(super) async fn current_end(&self, partition: &TopicPartition) -> i64 {
        if let Store::Directory(directory) = &self.store {
            directory.drop_looks();
        }
        let ranges = self.ranges(std::slice::from_ref(partition)).await;
        ranges.into_values().flatten().next().map_or(0, |range| range.end)
    }

    pub(super) async fn ranges(&self, partitions: &[TopicPartition]) -> Ranges {
        match &self.store {
            Store::Cluster(cluster) => {
                let range = |(start, end): (FoundOffset, FoundOffset)| {
                    start.offset.map_or(0, |start| start.0)..end.offset.map_or(0, |end| end.0)
                };
                let found = cluster.bounds_of(partitions).await.into_iter();
                found
                    .map(|(one, bounds)| (one, bounds.map(range).map_err(|error| error.to_string())))
                    .collect_map()
            }
            Store::Directory(directory) => {
                let offset = |one, point| match directory.position_at(one, point) {
                    Ok(offset) => Ok(offset.unwrap_or_default().0),
                    Err(error) => Err(in_one_line(&error)),
                };
                let of = |one| Ok(offset(one, EARLIEST)?..offset(one, LATEST)?);
                partitions.iter().map(|one| (one.clone(), of(one))).collect_map()
            }
        }
    }
}

async fn topics_of_cluster(
    cluster: &Cluster,
    named: &BTreeSet<&str>,
    output: &mut Output,
) -> anyhow::Result<BTreeMap<TopicName, Topic>> {
    let names: Vec<&str> = named.iter().copied().collect();
    let requested =
        if names.is_empty() { Topics::All } else { Topics::Named { names: &names, create: false } };
    let metadata = cluster.metadata(requested).await?;
    if names.is_empty() {
        let hidden = hidden_topics(cluster, &Selection::default(), &[]).await?;
        hidden.iter().for_each(|item| output.warn(item));
    }
    let mut existing = Vec::new();
    for topic in metadata.topics.values().filter(|topic| topic.error != ErrorCode::UnknownTopicOrPartition) {
        BrokerError::check(topic.error.code(), || format!("topic {}", topic.name), None)?;
        existing.push(topic.as_ref());
    }
    let compacted = compacted(cluster, &existing, output).await?;
    let mut topics = BTreeMap::new();
    for topic in existing {
        let partitions = topic.partitions.len().try_into()?;
        let is_compacted = compacted.contains(&*topic.name);
        topics.insert(
            TopicName::new(&topic.name)?,
            Topic { id: topic.id, stored_id: Uuid::ZERO, partitions, is_compacted, is_superseded: false },
        );
    }
    Ok(topics)
}

fn topics_of_directory(directory: &Directory) -> anyhow::Result<BTreeMap<TopicName, Topic>> {
    let mut topics = BTreeMap::new();
    let backup = Backup::open(directory.location().disk(), directory.path())?;
    for view in directory.topics()? {
        let listed = backup.as_ref().and_then(|backup| backup.catalog.topics.get(&view.topic));
        let name = TopicName::new(&view.topic)?;
        let is_superseded = match directory.tiered_topic(&name).filter(|it| !it.is_listed()) {
            Some(topic) => topic.is_former() || topic.tier.deleted_ms.is_some(),
            None => listed.is_some_and(|topic| !topic.is_current()),
        };
        let partitions = view.partitions.iter().map(|one| one.partition + 1).max().unwrap_or(0);
        let is_compacted = directory.cleanup_policy(&name) == CleanupPolicy::Compact;
        let stored_id = view.id.as_deref().and_then(|id| id.parse().ok()).unwrap_or_default();
        topics.insert(name, Topic { id: Uuid::ZERO, stored_id, partitions, is_compacted, is_superseded });
    }
    Ok(topics)
}

//! The cluster as the source of a backup. A broker does not list a topic that the user may not describe, so a topic that
//! disappears is requested by name. Otherwise it would count as deleted, and `--keep` would remove its copy.

mod tier;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klamm_bucket::Tier;
use klamm_client::denial::not_authorized_message;
use klamm_client::{Cluster, Topics};
use klamm_log_reader::backup::Catalog;
use klamm_protocol::ErrorCode;
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{Boxed, TopicName, TopicPartition};
use parking_lot::Mutex;

use crate::cluster_source::ClusterSource;
use crate::{
    CopyError, Cursor, Description, PartitionError, Read, ReadLimits, Selection, SkippedItem, SkippedKind,
    Source,
};

pub struct BackupSource {
    cluster: Cluster,
    source: ClusterSource,
    /// The selected topics that have a copy, until the source says that it does not have them.
    known: Mutex<BTreeSet<TopicName>>,
    /// Whether the backup has any topic. Otherwise a source without topics is probably the wrong one.
    has_topics: AtomicBool,
    /// Where a tier in the backup's prefix would be.
    tier: Option<Arc<Tier>>,
    checked_ends: tier::CheckedEnds,
}

impl BackupSource {
    pub fn new(cluster: Cluster, selection: &Selection, catalog: &Catalog, tier: Option<Arc<Tier>>) -> Self {
        let current = catalog.topics.iter().filter(|(_, it)| it.is_current());
        let names = current.filter_map(|(name, _)| TopicName::new(name).ok());
        let known = Mutex::new(names.filter(|name| selection.includes(name)).collect());
        Self {
            source: ClusterSource::new(cluster.clone(), selection.clone())
                .keeping_positions(catalog.topics.contains_key(POSITIONS_TOPIC)),
            cluster,
            known,
            has_topics: AtomicBool::new(!catalog.topics.is_empty()),
            tier,
            checked_ends: Arc::default(),
        }
    }

    async fn read_description(&self) -> Result<Description, CopyError> {
        let mut description = self.source.describe().await?;
        let mut known = self.known.lock().clone();
        known.extend(description.topics.iter().map(|topic| topic.name.clone()));
        let is_skipped = |name: &str| {
            description.skipped.iter().any(|it| it.kind == SkippedKind::Topic && it.name == name)
        };
        let unlisted = known.iter().map(TopicName::as_str).filter(|name| description.topic(name).is_none());
        let names: Vec<&str> = unlisted.filter(|name| !is_skipped(name)).collect();
        if !names.is_empty() {
            let metadata = self.cluster.metadata(Topics::Named { names: &names, create: false }).await?;
            for topic in metadata.topics.values() {
                let name = &topic.name;
                match topic.error {
                    ErrorCode::UnknownTopicOrPartition => drop(known.remove(&TopicName::new(name)?)),
                    ErrorCode::TopicAuthorizationFailed => {
                        let denial = not_authorized_message(
                            self.cluster.options(),
                            "describe",
                            &format!("topic:{name}"),
                        );
                        let why = format!("{denial}. Its copy is kept, and '--exclude {name}' leaves it out");
                        description.skipped.push(SkippedItem::failure(SkippedKind::Topic, name, why));
                    }
                    _ => {
                        let why = "it exists, but the source has not listed it";
                        description.skipped.push(SkippedItem::warning(SkippedKind::Topic, name, why));
                    }
                }
            }
        }
        *self.known.lock() = known;
        self.has_topics.fetch_or(!description.topics.is_empty(), Ordering::Relaxed);
        let is_explained = description.skipped.iter().any(|it| it.kind == SkippedKind::Topic);
        if !self.has_topics.load(Ordering::Relaxed) && !is_explained {
            let why = "the source has none that are selected; check '-b' and '--exclude'";
            description.skipped.push(SkippedItem::failure(SkippedKind::NoTopics, "", why));
        }
        if let Some(tier) = &self.tier {
            tier::describe(&self.cluster, tier, &self.checked_ends, &mut description).await?;
        }
        Ok(description)
    }
}

impl Source for BackupSource {
    fn describe(&self) -> Boxed<'_, Result<Description, CopyError>> {
        Box::pin(self.read_description())
    }

    fn route(&self, partition: &TopicPartition) -> i32 {
        self.source.route(partition)
    }

    fn is_purged<'a>(&'a self, partition: &'a TopicPartition, offset: i64) -> Boxed<'a, bool> {
        self.source.is_purged(partition, offset)
    }

    fn read<'a>(
        &'a self,
        route: i32,
        cursors: &'a [Cursor],
        limits: ReadLimits,
    ) -> Boxed<'a, Vec<Result<Read, PartitionError>>> {
        self.source.read(route, cursors, limits)
    }
}

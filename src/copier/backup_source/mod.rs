//! The source of a backup. A topic that disappears counts as deleted only if its [`Origin`] confirms that, because `--keep`
//! then removes its copy.

mod cluster;
mod tier;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klamm_bucket::{PartitionKey, Tier};
use klamm_log_reader::backup::Catalog;
use klamm_record::BatchHeader;
use klamm_types::{Boxed, Collect as _, TopicName, TopicPartition};
use parking_lot::Mutex;

use crate::{
    CopyError, Cursor, Description, PartitionError, Read, ReadLimits, Selection, SkippedItem, SkippedKind,
    Source, SourceLoss, Topic,
};

/// What a backup asks of a cluster or a log directory, besides its description and its batches.
pub trait Origin: Source {
    /// An item for each of these topics that may exist, although the last description lacks it.
    fn unlisted<'a>(&'a self, names: &'a [&'a str]) -> Boxed<'a, Result<Vec<SkippedItem>, CopyError>>;

    fn update_bounds<'a>(&'a self, topics: &'a mut [Topic]) -> Boxed<'a, ()>;

    /// Empty for a source that cannot tell a loss from a deletion.
    fn losses<'a>(&'a self, topics: &'a [Topic]) -> Boxed<'a, BTreeMap<TopicPartition, SourceLoss>>;

    /// The batch with `offset`, or else the next one.
    fn local_batch<'a>(
        &'a self,
        key: &'a PartitionKey,
        offset: i64,
    ) -> Boxed<'a, Result<LocalBatch, PartitionError>>;
}

#[derive(Debug, Clone, Copy)]
pub enum LocalBatch {
    Found(BatchHeader),
    Absent,
    OnlyInTier,
}

pub struct BackupSource {
    source: Arc<dyn Origin>,
    /// The selected topics that have a copy, until the source says that it does not have them.
    known: Mutex<BTreeSet<TopicName>>,
    /// Whether the backup has any topic. Otherwise a source without topics is probably the wrong one.
    has_topics: AtomicBool,
    /// Where a tier in the backup's prefix would be.
    tier: Option<Arc<Tier>>,
    checked_ends: tier::CheckedEnds,
    reads_losses: bool,
}

impl BackupSource {
    pub fn new(
        source: Arc<dyn Origin>,
        selection: &Selection,
        catalog: &Catalog,
        tier: Option<Arc<Tier>>,
    ) -> Self {
        let current = catalog.topics.iter().filter(|(_, it)| it.is_current());
        let names = current.filter_map(|(name, _)| TopicName::new(name).ok());
        let known = Mutex::new(names.filter(|name| selection.includes(name)).collect_set());
        Self {
            source,
            known,
            has_topics: AtomicBool::new(!catalog.topics.is_empty()),
            tier,
            checked_ends: Arc::default(),
            reads_losses: false,
        }
    }

    #[must_use]
    pub fn reading_losses(self, reads_losses: bool) -> Self {
        Self { reads_losses, ..self }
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
            let existing = self.source.unlisted(&names).await?;
            let deleted = names.iter().filter(|name| !existing.iter().any(|it| it.name == **name));
            let deleted: BTreeSet<String> = deleted.map(ToString::to_string).collect_set();
            known.retain(|name| !deleted.contains(name.as_str()));
            description.skipped.extend(existing);
        }
        *self.known.lock() = known;
        self.has_topics.fetch_or(!description.topics.is_empty(), Ordering::Relaxed);
        let is_explained = description.skipped.iter().any(|it| it.kind == SkippedKind::Topic);
        if !self.has_topics.load(Ordering::Relaxed) && !is_explained {
            let why = "the source has none that are selected; check '-b' and '--exclude'";
            description.skipped.push(SkippedItem::failure(SkippedKind::NoTopics, "", why));
        }
        if let Some(tier) = &self.tier {
            tier::describe(&self.source, tier, &self.checked_ends, &mut description).await?;
        }
        // After the bounds, so that a start that a loss has moved comes with that loss.
        if self.reads_losses {
            description.losses = self.source.losses(&description.topics).await;
        } else {
            // The list of the run notes these starts for a repair.
            let has_moved = |topic: &&Topic| topic.partitions.iter().flatten().any(|bounds| bounds.start > 0);
            let moved: Vec<Topic> = description.topics.iter().filter(has_moved).cloned().collect();
            if !moved.is_empty() {
                description.losses = self.source.losses(&moved).await;
            }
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

    fn cleanable_ends<'a>(
        &'a self,
        partitions: &'a [TopicPartition],
    ) -> Boxed<'a, Vec<Result<i64, PartitionError>>> {
        self.source.cleanable_ends(partitions)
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

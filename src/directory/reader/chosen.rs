//! Tells the segments that the user did not name from those that are missing.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_bucket::Location;
use klamm_log_reader::{
    LogReader, LoneSegment, LoneSegments, PartitionFacts, PartitionFiles, SegmentSource, Situation,
    has_original_name,
};
use klamm_storage::log_files::Suffix;
use klamm_storage::{Damage, DirKind, PartitionDir, StorageError};
use klamm_types::{Collect as _, Offset, TopicPartition};

/// Some of the segments of a directory.
#[derive(Debug)]
pub(super) struct ChosenSegments {
    /// For each base offset from the first named segment on, whether its file was named.
    is_named: BTreeMap<Offset, bool>,
    /// The log that also has the unnamed segments after the first named one. They may have the markers of transactions.
    pub(super) whole: LogReader,
}

impl ChosenSegments {
    pub(super) fn new(
        partition_dir: &Location,
        partition: &TopicPartition,
        named: &BTreeMap<Offset, LoneSegment>,
    ) -> Result<Self, StorageError> {
        let files = PartitionFiles::new(partition_dir.disk(), partition_dir.path());
        let mut all = named.clone();
        if named.values().all(|segment| has_original_name(&segment.path)) {
            for file in files.segments()?.iter().filter(|file| named.range(..file.base).next().is_some()) {
                let path = files.path(file.base, Suffix::Log);
                all.entry(file.base).or_insert(LoneSegment { path, bytes: file.bytes, copy: None });
            }
        }
        let is_named = all.keys().map(|base| (*base, named.contains_key(base))).collect_map();
        Ok(Self { is_named, whole: log_of_segments(partition_dir, partition, all) })
    }

    /// Whether `damage` is only the offsets before the first named segment, or those of unnamed segments.
    pub(super) fn explains(&self, damage: &Damage) -> bool {
        let offsets = &damage.offsets;
        let first = self.is_named.range(..=offsets.start).next_back();
        let next_named = self.is_named.range(offsets.start..).find(|(_, is_named)| **is_named);
        damage.position.is_none()
            && first.is_none_or(|(_, is_named)| !is_named)
            && next_named.is_some_and(|(base, _)| offsets.end <= *base)
    }
}

/// Only the name of `partition_dir` says something about its log.
pub(super) fn situation_without_metadata(partition_dir: &Location, partition: &TopicPartition) -> Situation {
    let named = partition_dir.canonical().ok().and_then(|path| PartitionDir::parse(&path));
    Situation::of(&partition.topic, named.map_or(DirKind::Current, |it| it.kind), PartitionFacts::UNKNOWN)
}

pub(super) fn log_of_segments(
    partition_dir: &Location,
    partition: &TopicPartition,
    segments: BTreeMap<Offset, LoneSegment>,
) -> LogReader {
    let source = LoneSegments::new(PartitionFiles::new(partition_dir.disk(), partition_dir.path()), segments);
    LogReader::detached(
        partition_dir.disk(),
        Arc::new(source),
        partition.clone(),
        situation_without_metadata(partition_dir, partition),
    )
}

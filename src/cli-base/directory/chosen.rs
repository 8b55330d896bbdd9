//! Tells the segments that the user did not name from those that are missing.

use std::collections::BTreeMap;
use std::path::Path;

use klamm_log_reader::{LogReader, LoneSegment};
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::{Damage, RealDisk, StorageError};
use klamm_types::{Offset, TopicPartition};

/// Some of the segments of a directory.
#[derive(Debug)]
pub(super) struct ChosenSegments {
    /// For each base offset from the first named segment to the last, whether its file was named.
    is_named: BTreeMap<Offset, bool>,
    /// The log that includes the unnamed ones, if there are any. They may have the markers of transactions.
    pub(super) whole: Option<LogReader>,
}

impl ChosenSegments {
    pub(super) fn new(
        folder: &Path,
        partition: &TopicPartition,
        named: &BTreeMap<Offset, LoneSegment>,
    ) -> Result<Self, StorageError> {
        let name = |base: Offset| file_name(base, Suffix::Log);
        let mut all = named.clone();
        // The segments next to a renamed file may be those of another log.
        if named.len() > 1 && named.iter().all(|(base, segment)| segment.path.ends_with(name(*base))) {
            for file in LogReader::in_dir(RealDisk::new(), folder).segments()? {
                if named.range(..file.base).next().is_some() && named.range(file.base..).next().is_some() {
                    let path = folder.join(name(file.base));
                    all.entry(file.base).or_insert(LoneSegment { path, bytes: file.bytes, copy: None });
                }
            }
        }
        let is_named = all.keys().map(|base| (*base, named.contains_key(base))).collect();
        let mut whole = (all.len() > named.len())
            .then(|| LogReader::detached(RealDisk::new(), folder, partition.clone(), all));
        whole.as_mut().map(LogReader::infer_policy).transpose()?;
        Ok(Self { is_named, whole })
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

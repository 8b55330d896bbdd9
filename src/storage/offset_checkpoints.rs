//! The four offset checkpoints of a log directory.
//!
//! They are written from [`LogCheckpoint`]s collected shortly before. A log that is created or truncated first removes
//! or lowers its entries; otherwise the next recovery would start above unsynced batches. Values collected before the
//! truncation are then ignored ([`Generation`]).

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use klamm_types::{Offset, Order as _, TopicPartition};
use parking_lot::Mutex;

use super::backup::MARKER_FILE;
use super::checkpoint::{
    CLEANER_OFFSET_FILE, HIGH_WATERMARK_FILE, LOG_START_OFFSET_FILE, META_PROPERTIES_FILE,
    RECOVERY_POINT_FILE, parse_offsets, render_offsets,
};
use super::disk::{Disk, SyncSet, read_small};
use super::error::StorageError;

/// The period between two truncations of a log. Offsets observed in one generation are invalid in the next.
#[derive(Debug, Clone, Default)]
pub(super) struct Generation {
    latest: Arc<AtomicU64>,
    number: u64,
}

impl Generation {
    /// Called before a truncation; ends every clone.
    pub(super) fn advance(&mut self) {
        self.number = self.latest.fetch_add(1, Ordering::AcqRel) + 1;
    }

    /// Whether the log has been truncated since.
    pub(super) fn has_ended(&self) -> bool {
        self.latest.load(Ordering::Acquire) != self.number
    }

    /// Whether this is a clone of `current`, the generation of a log, and has not ended.
    pub(super) fn is_current_of(&self, current: &Self) -> bool {
        Arc::ptr_eq(&self.latest, &current.latest) && !self.has_ended()
    }

    /// Whether the log was never truncated.
    pub(super) fn is_first(&self) -> bool {
        self.number == 0
    }
}

impl PartialEq for Generation {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl Eq for Generation {}

/// The offsets of one log that are checkpointed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogCheckpoint {
    pub partition: TopicPartition,
    /// The log directory.
    pub directory: Arc<PathBuf>,
    pub recovery_point: Offset,
    pub high_watermark: Offset,
    /// Set if the log starts after its first segment's base offset, or if a crash could leave earlier segments or
    /// leader epochs.
    pub log_start_offset: Option<Offset>,
    /// Set if the log was ever cleaned.
    pub cleaner_point: Option<Offset>,
    pub(crate) generation: Generation,
}

/// The kinds of offset checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Checkpoint {
    RecoveryPoint,
    HighWatermark,
    LogStartOffset,
    Cleaner,
}

impl Checkpoint {
    pub const ALL: [Self; 4] =
        [Self::RecoveryPoint, Self::HighWatermark, Self::LogStartOffset, Self::Cleaner];

    pub fn file_name(self) -> &'static str {
        match self {
            Self::RecoveryPoint => RECOVERY_POINT_FILE,
            Self::HighWatermark => HIGH_WATERMARK_FILE,
            Self::LogStartOffset => LOG_START_OFFSET_FILE,
            Self::Cleaner => CLEANER_OFFSET_FILE,
        }
    }

    fn offset(self, point: &LogCheckpoint) -> Option<Offset> {
        match self {
            Self::RecoveryPoint => Some(point.recovery_point),
            Self::HighWatermark => Some(point.high_watermark),
            Self::LogStartOffset => point.log_start_offset,
            Self::Cleaner => point.cleaner_point,
        }
    }
}

/// Sorted by partition.
type Offsets = Vec<(TopicPartition, Offset)>;

/// Logs outside any log directory use an empty instance.
#[derive(Debug, Default)]
pub struct OffsetCheckpoints {
    directory: Arc<PathBuf>,
    /// The content of the files, except missing or malformed ones.
    written: Mutex<BTreeMap<Checkpoint, Offsets>>,
}

impl OffsetCheckpoints {
    /// Whether a broker's log directory has neither of the checkpoints that list every log. A broker writes one before its first
    /// partition, so this shows an incomplete copy, in which a crash does not explain a missing partition. A backup writes its
    /// checkpoints last, and is exempt.
    pub fn are_missing(disk: &dyn Disk, directory: &Path) -> io::Result<bool> {
        for name in [HIGH_WATERMARK_FILE, RECOVERY_POINT_FILE, MARKER_FILE] {
            if disk.stat(&directory.join(name))?.is_some() {
                return Ok(false);
            }
        }
        Ok(disk.stat(&directory.join(META_PROPERTIES_FILE))?.is_some())
    }

    pub(super) fn read(disk: &dyn Disk, directory: &Path) -> Result<Self, StorageError> {
        let mut written = BTreeMap::new();
        for kind in Checkpoint::ALL {
            let path = directory.join(kind.file_name());
            let bytes = read_small(disk, &path).map_err(StorageError::io("read", &path))?;
            match bytes.as_deref().map(parse_offsets) {
                Some(Ok(offsets)) => drop(written.insert(kind, offsets.into_iter().collect())),
                // Recovery then starts earlier.
                Some(Err(error)) => {
                    tracing::warn!(path = %path.display(), %error, "the checkpoint is malformed and ignored");
                }
                None => {}
            }
        }
        Ok(Self { directory: Arc::new(directory.to_owned()), written: Mutex::new(written) })
    }

    /// Whether the file was found and could be read.
    pub(super) fn has(&self, kind: Checkpoint) -> bool {
        self.written.lock().contains_key(&kind)
    }

    pub(super) fn directory(&self) -> &Arc<PathBuf> {
        &self.directory
    }

    pub(super) fn offset(&self, kind: Checkpoint, partition: &TopicPartition) -> Option<Offset> {
        let written = self.written.lock();
        find(written.get(&kind)?, partition).map(|(_, offset)| offset)
    }

    /// Replaces checkpoint files, and syncs `set` with them. Entries of other log directories are ignored.
    pub(super) fn write(
        &self,
        set: SyncSet<'_>,
        kinds: &[Checkpoint],
        points: &[LogCheckpoint],
    ) -> Result<(), StorageError> {
        self.update(set, |kind, before| kinds.contains(&kind).then(|| self.offsets(kind, points, before)))
    }

    fn offsets(&self, kind: Checkpoint, points: &[LogCheckpoint], before: Option<&Offsets>) -> Offsets {
        let offsets = points.iter().filter(|point| point.directory == self.directory).filter_map(|point| {
            let offset = if point.generation.has_ended() {
                // Keep the value that the truncation wrote.
                find(before?, &point.partition).map(|(_, offset)| offset)
            } else {
                kind.offset(point)
            };
            Some((point.partition.clone(), offset?))
        });
        let mut offsets: Offsets = offsets.collect();
        offsets.order();
        offsets
    }

    /// Removes the entries of logs that are being created or fully truncated. They may be left from a deleted topic of
    /// the same name.
    pub(super) fn forget(&self, disk: &dyn Disk, partitions: &[TopicPartition]) -> Result<(), StorageError> {
        self.update(SyncSet::on(disk), |_, before| {
            let before = before?;
            let mut known: Vec<usize> =
                partitions.iter().filter_map(|partition| find(before, partition)).map(|(at, _)| at).collect();
            if known.is_empty() {
                return None;
            }
            known.order();
            let is_kept = |(at, _): &(usize, _)| known.binary_search(at).is_err();
            Some(before.iter().enumerate().filter(is_kept).map(|(_, entry)| entry.clone()).collect())
        })
    }

    /// Copies the entries of a log that is about to move here from `source`.
    pub(super) fn copy_entries(
        &self,
        disk: &dyn Disk,
        source: &Self,
        partition: &TopicPartition,
    ) -> Result<(), StorageError> {
        let entries = Checkpoint::ALL.map(|kind| source.offset(kind, partition));
        self.update(SyncSet::on(disk), |kind, before| {
            let entry = entries[kind as usize].map(|offset| (partition.clone(), offset));
            let others = before.into_iter().flatten().filter(|(known, _)| known != partition);
            let mut offsets: Offsets = others.cloned().chain(entry).collect();
            offsets.order();
            Some(offsets)
        })
    }

    /// Removes the checkpoint files, once the directory has no logs.
    pub(super) fn remove(&self, disk: &dyn Disk) -> Result<(), StorageError> {
        for kind in std::mem::take(&mut *self.written.lock()).into_keys() {
            let path = self.directory.join(kind.file_name());
            disk.remove_file(&path).map_err(StorageError::io("remove", &path))?;
        }
        Ok(())
    }

    /// Lowers a log's entries to `offset` before it is truncated.
    pub(super) fn lower(
        &self,
        disk: &dyn Disk,
        partition: &TopicPartition,
        offset: Offset,
    ) -> Result<(), StorageError> {
        self.update(SyncSet::on(disk), |_, before| {
            let (at, _) = find(before?, partition).filter(|(_, known)| *known > offset)?;
            let mut offsets = before?.clone();
            offsets[at].1 = offset;
            Some(offsets)
        })
    }

    /// Replaces the files for which `change` returns other entries than they have. They and `set` are durable on return.
    fn update(
        &self,
        mut set: SyncSet<'_>,
        change: impl Fn(Checkpoint, Option<&Offsets>) -> Option<Offsets>,
    ) -> Result<(), StorageError> {
        let mut written = self.written.lock();
        let mut changed = Vec::new();
        for kind in Checkpoint::ALL {
            let Some(offsets) = change(kind, written.get(&kind)) else { continue };
            if written.get(&kind) == Some(&offsets) {
                continue;
            }
            let path = self.directory.join(kind.file_name());
            // That file does not exist until a log is cleaned.
            if kind == Checkpoint::Cleaner
                && offsets.is_empty()
                && set.disk().stat(&path).map_err(StorageError::io("stat", &path))?.is_none()
            {
                continue;
            }
            let bytes = render_offsets(offsets.iter().map(|(partition, offset)| (partition, *offset)));
            set.replace(&path, &bytes).map_err(StorageError::io("replace", &path))?;
            changed.push((kind, offsets));
        }
        set.sync().map_err(StorageError::io("replace the checkpoints of", &self.directory))?;
        written.extend(changed);
        Ok(())
    }
}

/// The index and offset of a partition's entry.
fn find(offsets: &Offsets, partition: &TopicPartition) -> Option<(usize, Offset)> {
    let at = offsets.binary_search_by(|(known, _)| known.cmp(partition)).ok()?;
    Some((at, offsets[at].1))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::disk::RealDisk;

    #[test]
    fn entries_of_recreated_logs_are_removed_with_one_write() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join(RECOVERY_POINT_FILE);
        fs::write(&file, "0\n4\na 0 5\na 1 6\na 2 7\nb 0 8\n").unwrap();
        let disk = RealDisk::new();
        let known = OffsetCheckpoints::read(&*disk, dir.path()).unwrap();
        let [a0, a1, b0, c0] =
            ["a-0", "a-1", "b-0", "c-0"].map(|id| TopicPartition::from_dir_name(id).unwrap());
        known.forget(&*disk, &[c0.clone(), b0.clone(), a1.clone()]).unwrap();
        let offset = |partition| known.offset(Checkpoint::RecoveryPoint, partition);
        assert_eq!([&a0, &a1, &b0, &c0].map(offset), [Some(Offset(5)), None, None, None]);
        assert_eq!(fs::read_to_string(&file).unwrap(), "0\n2\na 0 5\na 2 7\n");
        known.lower(&*disk, &a0, Offset(3)).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "0\n2\na 0 3\na 2 7\n");
    }
}

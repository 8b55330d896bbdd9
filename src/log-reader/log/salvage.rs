//! Reads logs that may be damaged or separated from their log directory. What checkpoints, indexes and the metadata log
//! would tell is taken from the batches instead.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_record::{BATCH_HEADER_SIZE, BatchHeader, BatchRef, DecompressionLimits, Scratch};
use klamm_storage::StorageError;
use klamm_storage::disk::{Access, Disk, DiskFile};
use klamm_storage::log_files::Suffix;
use klamm_types::{Offset, TopicPartition};

use super::checks::SegmentEnd;
use super::{CleanupPolicy, DirectoryReader, LogReader, SegmentFile};
use crate::inspect::{Content, LogWalk, Step, TransactionOutcomes};
use crate::verify::Compaction;

/// A segment file that is read without the other files of its directory.
#[derive(Debug, Clone)]
pub struct LoneSegment {
    pub path: PathBuf,
    pub bytes: u64,
    /// For a pipe, a temporary copy of its data.
    pub copy: Option<Arc<dyn DiskFile>>,
}

impl LoneSegment {
    pub fn open(&self, disk: &dyn Disk) -> io::Result<Arc<dyn DiskFile>> {
        self.copy.clone().map_or_else(|| disk.open(&self.path, Access::Read), Ok)
    }

    /// The base offset, if the file has its original name.
    fn named_base(&self) -> Option<Offset> {
        match Content::of(self.path.file_name()?.to_str()?)? {
            Content::Log(base) => Some(base),
            _ => None,
        }
    }
}

impl LogReader {
    /// Reads the log in `dir`, or only its `lone_segments` if there are any, without the checkpoints of a log directory.
    /// Unlike [`LogReader::in_dir`], it reports gaps and an incomplete end.
    #[must_use]
    pub fn detached(
        disk: Arc<dyn Disk>,
        dir: &Path,
        partition: TopicPartition,
        lone_segments: BTreeMap<Offset, LoneSegment>,
    ) -> Self {
        let without_checkpoints = DirectoryReader {
            disk: Arc::clone(&disk),
            path: dir.to_owned(),
            recovery_points: Arc::default(),
        };
        Self {
            log_dir: Some((without_checkpoints, partition)),
            lone_segments: Arc::new(lone_segments),
            ..Self::in_dir(disk, dir)
        }
    }

    /// Prepares to read the log as it is now, whatever its damage. The end is found by checking the whole last segment,
    /// an unreadable index is ignored, and an I/O error counts as damage to the rest of its segment.
    pub fn for_salvage(mut self) -> Result<Self, StorageError> {
        self.is_salvaged = true;
        if !self.is_in_use()? {
            self.fixed_end = self.end_by(|segment| Ok(self.checked_end(segment)))?;
        }
        Ok(self)
    }

    /// Decides an unknown cleanup policy by the batches. Returns true if only they suggest compaction, so that gaps will
    /// not be reported.
    pub fn infer_policy(&mut self) -> Result<bool, StorageError> {
        if self.policy != CleanupPolicy::Unknown {
            return Ok(false);
        }
        let is_compacted =
            self.segments()?.iter().find_map(|segment| self.compaction_in(segment)) == Some(true);
        self.policy = if is_compacted { CleanupPolicy::Compact } else { CleanupPolicy::Delete };
        Ok(is_compacted)
    }

    /// Whether the log was compacted, if this segment tells: a cleaner leaves gaps, and no record without a key.
    fn compaction_in(&self, segment: &SegmentFile) -> Option<bool> {
        let file = self.open(segment.base, Suffix::Log).ok()??;
        let mut walk = LogWalk::new(&*file, 0, u64::MAX).ok()?.within(segment.base, None);
        let (mut next, mut is_first, mut follows_gap) = (Some(segment.base), true, false);
        while let Some(step) = walk.next().ok()? {
            let batch = match step {
                Step::Entry { raw, is_intact: true } => raw.batch().ok(),
                _ => None,
            };
            let Some(batch) = batch else {
                next = None;
                continue;
            };
            let header = &batch.header;
            if !header.is_control() && std::mem::take(&mut is_first) && starts_without_key(&batch) {
                return Some(false);
            }
            // A gap that the next batch does not confirm is a corrupt base offset.
            let is_in_order = next.is_none_or(|next| next <= header.base_offset);
            if Compaction::shows_in(header) || (follows_gap && is_in_order) {
                return Some(true);
            }
            follows_gap = next.is_some_and(|next| next < header.base_offset);
            next = is_in_order.then(|| header.next_offset());
        }
        follows_gap.then_some(true)
    }

    /// Scans all segments. The markers of a lone segment's transactions may be in the segments next to it.
    pub fn transaction_outcomes(&self) -> Result<TransactionOutcomes, StorageError> {
        let mut outcomes = TransactionOutcomes::default();
        let disk = &*self.disk;
        for lone in self.lone_segments.values() {
            outcomes.add(disk, &lone.path, lone.named_base(), lone.open(disk));
        }
        let folder = Self::in_dir(Arc::clone(&self.disk), &self.dir);
        let segments = match self.lone_segments.values().last().map(LoneSegment::named_base) {
            None => folder.segments()?,
            Some(None) => Vec::new(),
            Some(Some(last)) => folder.segments()?.into_iter().filter(|it| it.base > last).collect(),
        };
        for SegmentFile { base, .. } in segments {
            outcomes.add(disk, &folder.path(base, Suffix::Log), Some(base), folder.open_segment(base));
        }
        outcomes.finish(|| self.was_compacted().unwrap_or(false));
        Ok(outcomes)
    }

    fn open_segment(&self, base: Offset) -> io::Result<Arc<dyn DiskFile>> {
        self.open(base, Suffix::Log).map_err(io::Error::other)?.ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn checked_end(&self, segment: SegmentFile) -> SegmentEnd {
        let mut end = SegmentEnd { segment, next: segment.base, torn: None, is_misnamed: false };
        if let Err(error) = self.open_segment(segment.base).and_then(|file| check_to_end(&file, &mut end)) {
            end.torn.get_or_insert((0, error.to_string()));
        }
        end
    }
}

/// Advances `end` over the batches of `file`. A damaged batch counts if its header fits the log, so that a cursor
/// reports its offsets.
fn check_to_end(file: &Arc<dyn DiskFile>, end: &mut SegmentEnd) -> io::Result<()> {
    let mut walk = LogWalk::new(&**file, 0, end.segment.bytes)?.within(end.segment.base, None);
    // The end before the latest gap, in case that gap is a corrupt base offset.
    let mut floor = end.segment.base;
    while let Some(step) = walk.next()? {
        let (position, why) = match step {
            Step::Entry { raw, is_intact: true } => {
                let (Ok(frame), Ok(last)) = (raw.frame(), raw.last_offset()) else { continue };
                let base = frame.base_offset;
                end.is_misnamed |= raw.position == 0 && (Offset::ZERO..floor).contains(&base);
                if base >= floor || end.is_misnamed {
                    floor = if base > end.next { end.next } else { last.next() };
                    (end.next, end.torn) = (last.next(), None);
                    continue;
                }
                (raw.position, format!("its base offset {base} is out of order"))
            }
            Step::Entry { raw, .. } => (raw.position, "its checksum does not match".to_owned()),
            Step::Unreadable(bytes) => (bytes.position, "it is truncated or overwritten".to_owned()),
        };
        let mut bytes = [0; BATCH_HEADER_SIZE];
        let filled = file.read_at(&mut bytes, position)?;
        let fits = |header: &BatchHeader| {
            header.base_offset == end.next
                && header.record_count > 0
                && header.record_count - 1 == header.last_offset_delta
        };
        match BatchHeader::parse(&bytes[..filled]).ok().filter(fits) {
            Some(header) if end.torn.is_none() => end.next = header.next_offset(),
            _ => _ = end.torn.get_or_insert((position, why)),
        }
    }
    Ok(())
}

fn starts_without_key(batch: &BatchRef<'_>) -> bool {
    let mut scratch = Scratch::new();
    let Ok(mut records) = batch.records(&DecompressionLimits::default(), &mut scratch) else { return false };
    matches!(records.next(), Some(Ok(record)) if record.key.is_none())
}

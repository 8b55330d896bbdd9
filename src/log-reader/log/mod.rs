//! [`LogReader`] is one partition's log, and [`LogCursor`] reads its batches in order.
//!
//! Only complete batches are returned; one that is still being written is not visible yet. Missing or corrupt records
//! are reported as [`Damage`].

mod cursor;
mod ends;
mod foreign;
mod indexes;
mod leftovers;
mod look;
mod salvage;
mod segment_read;
mod splice;
mod time_ranges;
mod transactions;
mod unrecovered;

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, OnceLock};

pub use cursor::LogCursor;
pub use foreign::{contradicts_epochs, is_last_batch_of};
use klamm_storage::advice::Place;
use klamm_storage::checkpoint::{
    self, CLEANER_OFFSET_FILE, CheckpointError, LEADER_EPOCH_FILE, LOG_START_OFFSET_FILE,
    PARTITION_METADATA_FILE,
};
use klamm_storage::disk::Disk;
use klamm_storage::log_files::Suffix;
use klamm_storage::source::{PartitionFiles, SegmentFile, SegmentSource, bases_in};
use klamm_storage::{CleanupPolicy, Damage, DamageKind, Situation, StorageError};
use klamm_types::{LeaderEpoch, METADATA_TOPIC, Offset, TopicPartition, Uuid};
use parking_lot::Mutex;
pub use splice::{Splice, Stretch};
pub use time_ranges::OtherTimes;
pub use transactions::{LogTransactions, OpenTransactions, ReadAhead};

use crate::directory::{DirectoryReader, parse_file};
use klamm_storage::gaps::{self, CompactionState, GapDetector, GapVerdict};

/// One partition's log. Each call sees the current state of its files, unless it is [a look](DirectoryReader::look_at).
#[derive(Debug, Clone)]
pub struct LogReader {
    source: Arc<dyn SegmentSource>,
    /// The checkpointed log start offset, or 0.
    start: Offset,
    /// The log directory whose checkpoints describe this log. Without one, no records are known to be missing.
    log_dir: Option<(DirectoryReader, TopicPartition)>,
    situation: Situation,
    /// Set by [`LogReader::as_recovered`].
    follows_recovery: bool,
    /// Chooses the remedy for damage.
    place: Option<Arc<Place>>,
    /// Set by [`LogReader::for_salvage`].
    is_salvaged: bool,
    /// The last segment and the end that [`LogReader::for_salvage`] found, if no broker was running.
    fixed_end: Option<(SegmentFile, ends::SegmentEnd)>,
    /// The leader epochs as they were first read, for a check that is made of every segment.
    first_read_epochs: Arc<OnceLock<Vec<(LeaderEpoch, Offset)>>>,
    /// Set by [`DirectoryReader::look_at`]. It is also the `source`.
    look: Option<Arc<look::Look>>,
    /// The end of the last segment that was scanned for [`LogReader::poll_end_offset`], or for the look.
    polled_end: Arc<Mutex<Option<ends::SegmentEnd>>>,
}

impl DirectoryReader {
    /// Returns `None` if the partition is not here. Fails if the log start offset checkpoint is malformed.
    pub fn log(
        &self,
        partition: &TopicPartition,
        situation: Situation,
    ) -> Result<Option<LogReader>, StorageError> {
        let name = partition.to_string();
        if self.size_of(&name)?.is_none() {
            return Ok(None);
        }
        Ok(Some(LogReader {
            start: self.checkpoint_entry(LOG_START_OFFSET_FILE, partition)?.unwrap_or_default(),
            log_dir: Some((self.clone(), partition.clone())),
            situation,
            ..LogReader::in_dir(Arc::clone(&self.disk), &self.path().join(name))
        }))
    }
}

impl LogReader {
    /// Reads the log in `source` from its first segment on, and takes every gap for compaction. A reader that is to find
    /// losses comes from [`DirectoryReader::log`] or [`LogReader::detached`], which need its situation.
    pub fn new(source: Arc<dyn SegmentSource>) -> Self {
        Self {
            source,
            start: Offset::ZERO,
            log_dir: None,
            situation: Situation::UNKNOWN,
            follows_recovery: false,
            place: None,
            is_salvaged: false,
            fixed_end: None,
            first_read_epochs: Arc::default(),
            look: None,
            polled_end: Arc::default(),
        }
    }

    /// Like [`LogReader::new`], for a directory of any name.
    pub fn in_dir(disk: Arc<dyn Disk>, dir: &Path) -> Self {
        Self::new(Arc::new(PartitionFiles::new(disk, dir)))
    }

    /// Like [`LogReader::in_dir`], for a log of a backup.
    pub fn in_backup(disk: Arc<dyn Disk>, dir: &Path) -> Self {
        Self { situation: Situation::BACKUP, ..Self::in_dir(disk, dir) }
    }

    /// Reads the same log from another source.
    #[must_use]
    pub fn with_source(self, source: Arc<dyn SegmentSource>) -> Self {
        Self { source, ..self.current() }
    }

    /// Leaves out the records before `start`.
    #[must_use]
    pub fn starting_at(self, start: Offset) -> Self {
        Self { start: self.start.max(start), ..self }
    }

    /// See [`Damage::in_place`].
    #[must_use]
    pub fn in_place(self, place: Place) -> Self {
        Self { place: Some(Arc::new(place)), ..self }
    }

    /// The partition directory, or the directory of the segment files.
    pub fn dir(&self) -> &Path {
        self.source.location()
    }

    pub fn situation(&self) -> Situation {
        self.situation
    }

    pub fn topic_id(&self) -> Result<Option<Uuid>, StorageError> {
        self.parsed(PARTITION_METADATA_FILE, checkpoint::parse_partition_metadata)
    }

    /// Each leader epoch with its start offset.
    pub fn leader_epochs(&self) -> Result<Vec<(LeaderEpoch, Offset)>, StorageError> {
        Ok(self.parsed(LEADER_EPOCH_FILE, checkpoint::parse_epochs)?.unwrap_or_default())
    }

    /// The segments, oldest first.
    pub fn segments(&self) -> Result<Vec<SegmentFile>, StorageError> {
        self.source.segments()
    }

    /// The segment that should have `offset`, or else the first.
    fn segment_with(&self, offset: Offset) -> Result<Option<SegmentFile>, StorageError> {
        Ok(self.source.segments_from(offset, 1)?.pop())
    }

    pub fn has_segments(&self) -> Result<bool, StorageError> {
        Ok(self.segment_with(Offset(i64::MAX))?.is_some() || !self.segments()?.is_empty())
    }

    /// Bytes of all its `.log` files.
    pub fn size_bytes(&self) -> Result<u64, StorageError> {
        Ok(self.segments()?.iter().map(|segment| segment.bytes).sum())
    }

    pub fn log_start_offset(&self) -> Result<Offset, StorageError> {
        Ok(self
            .segment_with(Offset::ZERO)?
            .map_or_else(|| self.start_without_segments(), |first| first.base.max(self.start)))
    }

    /// The checkpoint omits a start that a segment's name showed. Without the leader epochs, trimmed offsets would count as lost.
    fn start_without_segments(&self) -> Offset {
        if self.log_dir.is_none() || self.situation.is_tiered() {
            return self.start;
        }
        let epochs = self.leader_epochs().unwrap_or_default();
        epochs.first().map_or(self.start, |(_, start)| self.start.max(*start))
    }

    /// The offset after the last complete batch.
    pub fn log_end_offset(&self) -> Result<Offset, StorageError> {
        Ok(self.offset_after(self.end()?.as_ref()))
    }

    /// The first offset of the active segment, from which on the cleaner has seen no record.
    pub fn cleanable_end(&self) -> Result<Offset, StorageError> {
        let active = self.segment_with(Offset(i64::MAX))?.map_or(Offset::ZERO, |segment| segment.base);
        // A file may have a wrong name.
        Ok(active.min(self.log_end_offset()?))
    }

    /// The offsets before the first segment that Kafka has moved to remote storage. Empty if there are none.
    pub fn remote_offsets(&self) -> Result<Range<Offset>, StorageError> {
        // A snapshot stands for the first records of the metadata log.
        let is_metadata = self.log_dir.as_ref().is_some_and(|(_, it)| it.topic.as_str() == METADATA_TOPIC);
        if !self.situation.is_tiered() || is_metadata {
            return Ok(self.start..self.start);
        }
        Ok(self.start..self.log_start_offset()?)
    }

    /// Starts at the batch that contains `from`, or the first batch after it.
    pub fn cursor(&self, from: Offset) -> LogCursor {
        LogCursor::new(self.clone(), from)
    }

    /// Asks the gap detector, with what the log directory says now.
    fn judge_gap(&self, gap: &Range<Offset>) -> Result<GapVerdict, StorageError> {
        match self.compaction_state()? {
            Some(state) => GapDetector::new(&*self.source, state)?.judge(gap),
            None => Ok(GapVerdict::Explained { until: Offset(i64::MAX) }),
        }
    }

    fn compaction_state(&self) -> Result<Option<CompactionState>, StorageError> {
        let Some((directory, partition)) = &self.log_dir else { return Ok(None) };
        let cleaner_point = match directory.checkpoint_entry(CLEANER_OFFSET_FILE, partition) {
            Ok(point) => point,
            // Without its checkpoint, the cleaner may have been anywhere.
            Err(_) => (self.situation.policy() == CleanupPolicy::Compact).then_some(Offset(i64::MAX)),
        };
        Ok(Some(CompactionState { situation: self.situation, cleaner_point, directory: directory.state()? }))
    }

    /// Whether the log is known to have been compacted.
    fn was_compacted(&self) -> Result<bool, StorageError> {
        Ok(self.compaction_state()?.is_none_or(|state| state.is_compacted()) || self.is_being_cleaned()?)
    }

    fn is_being_cleaned(&self) -> Result<bool, StorageError> {
        Ok(gaps::is_being_cleaned(&self.source.file_names()?))
    }

    /// Whether a broker or a command may be writing to the log.
    pub fn is_in_use(&self) -> Result<bool, StorageError> {
        self.log_dir.as_ref().map_or(Ok(false), |(directory, _)| directory.current().is_in_use())
    }

    /// The offsets in the names of the files with this suffix.
    fn files(&self, suffix: Suffix) -> Result<BTreeSet<Offset>, StorageError> {
        Ok(bases_in(&self.source.file_names()?, suffix))
    }

    fn parsed<T>(
        &self,
        name: &str,
        parse: impl FnOnce(&[u8]) -> Result<T, CheckpointError>,
    ) -> Result<Option<T>, StorageError> {
        parse_file(self.source.read(name)?, &self.dir().join(name), parse)
    }

    fn damage(&self, kind: DamageKind, offsets: Range<Offset>, why: impl Into<String>) -> Damage {
        let damage = Damage::new(kind, self.dir(), offsets, why);
        match &self.place {
            Some(place) => damage.in_place(Place::clone(place)),
            None => damage,
        }
    }

    fn read_error(&self, base: Offset, error: io::Error) -> StorageError {
        StorageError::io("read", &self.source.path(base, Suffix::Log))(error)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use bytes::Bytes;
    use klamm_record::{BatchBuilder, Compression};

    use super::*;
    use klamm_storage::disk::RealDisk;
    use klamm_storage::log_files::file_name;
    use klamm_storage::{DirKind, PartitionFacts};

    /// A batch of `count` records from `base` on, one millisecond apart from `time` on.
    fn batch(base: i64, count: i64, time: i64) -> Bytes {
        let mut builder = BatchBuilder::new(Compression::NONE).at(Offset(base), LeaderEpoch(7));
        for index in 0..count {
            builder.append(time + index, None, Some(b"value"), []);
        }
        builder.build().unwrap()
    }

    fn log(segments: &[(i64, &[Bytes])]) -> (tempfile::TempDir, LogReader) {
        let dir = tempfile::tempdir().unwrap();
        for (base, batches) in segments {
            fs::write(dir.path().join(file_name(Offset(*base), Suffix::Log)), batches.concat()).unwrap();
        }
        let reader = LogReader::in_dir(RealDisk::new(), dir.path());
        (dir, reader)
    }

    fn offsets(bytes: &Bytes) -> Vec<i64> {
        klamm_record::batches(bytes).map(|batch| batch.unwrap().header.base_offset.0).collect()
    }

    #[test]
    fn a_cursor_reads_whole_batches_across_segments_and_resumes() {
        let first = [batch(0, 10, 1_000), batch(10, 10, 2_000)];
        let second = [batch(20, 5, 3_000)];
        let (dir, log) = log(&[(0, &first), (20, &second)]);
        assert_eq!(log.log_end_offset().unwrap(), Offset(25));
        let mut cursor = log.cursor(Offset(12));
        let bytes = cursor.read(1 << 20, Offset(i64::MAX)).unwrap().unwrap();
        assert_eq!(offsets(&bytes), [10]);
        assert_eq!(offsets(&cursor.read(1, Offset(i64::MAX)).unwrap().unwrap()), [20]);
        assert_eq!(cursor.read(1, Offset(i64::MAX)).unwrap(), None);
        let path = dir.path().join(file_name(Offset(20), Suffix::Log));
        let torn = batch(25, 1, 4_000);
        fs::write(&path, [second[0].clone(), torn.slice(..torn.len() - 1)].concat()).unwrap();
        assert_eq!(cursor.read(1, Offset(i64::MAX)).unwrap(), None);
        assert_eq!(log.log_end_offset().unwrap(), Offset(25));
        fs::write(&path, [second[0].clone(), torn].concat()).unwrap();
        assert_eq!(offsets(&cursor.read(1, Offset(i64::MAX)).unwrap().unwrap()), [25]);
        assert_eq!(cursor.next_offset(), Offset(26));
    }

    #[test]
    fn a_cursor_stops_before_the_offset_it_is_given() {
        let (_dir, log) = log(&[(0, &[batch(0, 10, 1), batch(10, 10, 1)])]);
        let mut cursor = log.cursor(Offset::ZERO);
        assert_eq!(offsets(&cursor.read(1 << 20, Offset(10)).unwrap().unwrap()), [0]);
        assert_eq!(cursor.read(1 << 20, Offset(10)).unwrap(), None);
        assert_eq!(offsets(&cursor.read(1 << 20, Offset(11)).unwrap().unwrap()), [10]);
    }

    #[test]
    fn damage_in_a_sealed_segment_is_an_error_and_not_an_end() {
        let good = batch(0, 1, 1);
        let (_dir, log) = log(&[(0, &[good.clone(), good.slice(..30)]), (5, &[batch(5, 1, 1)])]);
        let mut cursor = log.cursor(Offset::ZERO);
        cursor.read(1 << 20, Offset(i64::MAX)).unwrap().unwrap();
        let Err(StorageError::Damaged(damage)) = cursor.read(1 << 20, Offset(i64::MAX)) else { panic!() };
        assert_eq!((damage.kind, damage.offsets), (DamageKind::Truncated, Offset(1)..Offset(5)));
        assert_eq!(offsets(&cursor.read(1 << 20, Offset(i64::MAX)).unwrap().unwrap()), [5]);
    }

    #[test]
    fn after_any_bit_flip_each_offset_is_read_or_reported() {
        let first = [batch(0, 2, 1), batch(2, 2, 1), batch(4, 2, 1)];
        let (dir, _) = log(&[]);
        let partition = TopicPartition::from_dir_name("t-0").unwrap();
        let path = |base| dir.path().join("t-0").join(file_name(Offset(base), Suffix::Log));
        fs::create_dir(dir.path().join("t-0")).unwrap();
        fs::write(path(6), batch(6, 2, 1)).unwrap();
        let directory = DirectoryReader::open(RealDisk::new(), dir.path()).unwrap();
        let facts = PartitionFacts { policy: CleanupPolicy::Delete, ..PartitionFacts::UNKNOWN };
        let situation = Situation::of(&partition.topic, DirKind::Current, facts);
        let log = directory.log(&partition, situation).unwrap().unwrap();
        let sound = first.concat();
        for bit in 0..sound.len() * 8 {
            let mut bytes = sound.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            fs::write(path(0), bytes).unwrap();
            let mut cursor = log.cursor(Offset::ZERO);
            let mut read = Vec::new();
            let mut named = Vec::new();
            while let Some(bytes) =
                cursor.read_intact(1 << 20, Offset(8), |it| named.push(it.offsets)).unwrap()
            {
                read.extend(offsets(&bytes));
            }
            // The CRC does not cover the leader epoch.
            let hit = (!(12..16).contains(&(bit / 8 % first[0].len())))
                .then_some((bit / 8 / first[0].len() * 2) as i64);
            assert_eq!(
                read,
                Vec::from_iter([0, 2, 4, 6].into_iter().filter(|base| Some(*base) != hit)),
                "bit {bit}"
            );
            assert_eq!(named, Vec::from_iter(hit.map(|base| Offset(base)..Offset(base + 2))), "bit {bit}");
        }
    }

    #[test]
    fn wherever_a_read_starts_a_corrupt_base_offset_gives_no_record_another_offset() {
        // Each record's timestamp is its offset.
        let sound = [0, 2, 4, 6].map(|base| batch(base, 2, base));
        for (hit, stored) in (0..4).flat_map(|hit| (0..12).map(move |stored| (hit, stored))) {
            let mut first = sound.clone();
            first[hit] = batch(stored, 2, 2 * hit as i64);
            let (_dir, log) = log(&[(0, &first), (8, &[batch(8, 2, 8)])]);
            for start in 0..10 {
                let mut cursor = log.cursor(Offset(start));
                let mut named = Vec::new();
                let mut read = Vec::new();
                while let Some(bytes) =
                    cursor.read_intact(1 << 20, Offset(10), |it| named.push(it.offsets)).unwrap()
                {
                    let headers = klamm_record::batches(&bytes).map(|batch| batch.unwrap().header);
                    read.extend(headers.map(|header| (header.base_offset.0, header.base_timestamp_ms)));
                }
                let case = format!("batch {hit} at {stored}, from {start}: {read:?}, {named:?}");
                let intact = [0, 2, 4, 6, 8].into_iter().filter(|base| base + 2 > start);
                let (kept, lost): (Vec<_>, Vec<_>) =
                    intact.partition(|base| *base != 2 * hit as i64 || *base == stored);
                assert_eq!(read, Vec::from_iter(kept.into_iter().map(|base| (base, base))), "{case}");
                assert_eq!(
                    named,
                    Vec::from_iter(lost.into_iter().map(|base| Offset(base.max(start))..Offset(base + 2))),
                    "{case}"
                );
            }
        }
    }

    #[test]
    fn times_are_found_with_and_without_an_index() {
        let first = [batch(0, 10, 1_000), batch(10, 10, 2_000)];
        let (dir, log) = log(&[(0, &first), (20, &[batch(20, 5, 3_000)])]);
        let at = |timestamp| log.offset_for_timestamp(timestamp).unwrap().map(|found| found.offset.0);
        let check = || {
            for (timestamp, offset) in [(0, Some(0)), (1_005, Some(5)), (1_500, Some(10)), (2_009, Some(19))]
            {
                assert_eq!(at(timestamp), offset, "{timestamp}");
            }
            assert_eq!(at(2_500), Some(20));
            assert_eq!(at(3_005), None);
            let newest = log.max_timestamp().unwrap().unwrap();
            assert_eq!(
                (newest.timestamp_ms, newest.offset, newest.leader_epoch),
                (3_004, Offset(24), LeaderEpoch(7))
            );
        };
        check();
        let mut entries = Vec::new();
        entries.extend([19u32.to_be_bytes(), (first[0].len() as u32).to_be_bytes()].concat());
        entries.extend([0; 800]);
        fs::write(dir.path().join(file_name(Offset(0), Suffix::OffsetIndex)), entries).unwrap();
        let times = [&1_009i64.to_be_bytes()[..], &9u32.to_be_bytes(), &[0; 1_200]].concat();
        fs::write(dir.path().join(file_name(Offset(0), Suffix::TimeIndex)), times).unwrap();
        check();
        assert_eq!(offsets(&log.cursor(Offset(19)).read(1, Offset(i64::MAX)).unwrap().unwrap()), [10]);
    }
}

//! Read-only access to a log directory, whether or not a broker is running on it.
//!
//! Nothing is locked, written, formatted or mapped. All reads use pread, so a broker may append, roll, truncate, delete
//! and compact concurrently. Only complete batches are returned; one that is still being written is not visible yet. A
//! file that is deleted after it was opened stays readable.
//!
//! [`DirectoryReader`] is the log directory, [`LogReader`] one partition in it, and [`LogCursor`] reads its batches in
//! order. Missing or corrupt records are reported as [`klamm_storage::Damage`].

mod checks;
mod cursor;
mod indexes;
mod salvage;
mod segment_read;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

pub use cursor::LogCursor;
use klamm_storage::checkpoint::{
    self, CLEAN_SHUTDOWN_FILE, CheckpointError, LEADER_EPOCH_FILE, LOCK_FILE, LOG_START_OFFSET_FILE,
    META_PROPERTIES_FILE, MetaProperties, PARTITION_METADATA_FILE, RECOVERY_POINT_FILE,
};
use klamm_storage::disk::{Access, Disk, DiskFile, DiskSpace, read_small};
use klamm_storage::log_files::{SWAP_SUFFIX, Suffix, file_name, parse_file_name};
use klamm_storage::transaction_index::{self, AbortedTransaction};
use klamm_storage::{PartitionDir, StorageError};
use klamm_types::{LeaderEpoch, Offset, TopicPartition, Uuid};
pub use salvage::LoneSegment;

/// A log directory, not locked.
#[derive(Debug, Clone)]
pub struct DirectoryReader {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// Cached at first use.
    recovery_points: Arc<OnceLock<BTreeMap<TopicPartition, Offset>>>,
}

/// A topic's `cleanup.policy`, if known. It determines whether gaps are expected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CleanupPolicy {
    Compact,
    Delete,
    Unknown,
}

impl DirectoryReader {
    pub fn open(disk: Arc<dyn Disk>, path: &Path) -> Result<Self, StorageError> {
        disk.list(path).map_err(|error| match error.kind() {
            io::ErrorKind::NotADirectory => {
                StorageError::Refused(format!("{} is not a directory", path.display()))
            }
            _ => StorageError::io("read", path)(error),
        })?;
        Ok(Self { disk, path: path.to_owned(), recovery_points: Arc::default() })
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn space(&self) -> Result<DiskSpace, StorageError> {
        self.disk.space(&self.path).map_err(StorageError::io("read", &self.path))
    }

    /// Returns `None` if the directory was never formatted.
    pub fn meta_properties(&self) -> Result<Option<MetaProperties>, StorageError> {
        self.parsed(&self.path.join(META_PROPERTIES_FILE), MetaProperties::parse)
    }

    /// Whether the last broker shut down cleanly, and none has started since.
    pub fn is_clean(&self) -> Result<bool, StorageError> {
        Ok(self.size_of(CLEAN_SHUTDOWN_FILE)?.is_some())
    }

    /// Whether a broker or a writing command holds the lock.
    pub fn is_in_use(&self) -> Result<bool, StorageError> {
        let path = self.path.join(LOCK_FILE);
        match self.disk.is_locked(&path) {
            // A user who cannot open the lock file may still read the logs.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(!self.is_clean()?),
            is_locked => is_locked.map_err(StorageError::io("read", &path)),
        }
    }

    fn size_of(&self, name: &str) -> Result<Option<u64>, StorageError> {
        let path = self.path.join(name);
        Ok(self.disk.stat(&path).map_err(StorageError::io("read", &path))?.map(|stat| stat.len))
    }

    /// The recovery point as of the first call; `None` if the checkpoint has no entry.
    #[must_use]
    pub fn recovery_point(&self, partition: &TopicPartition) -> Option<Offset> {
        let points =
            self.recovery_points.get_or_init(|| self.checkpoint(RECOVERY_POINT_FILE).unwrap_or_default());
        points.get(partition).copied()
    }

    /// Reads an offset checkpoint by file name; empty if the file is missing.
    pub fn checkpoint(&self, file: &str) -> Result<BTreeMap<TopicPartition, Offset>, StorageError> {
        Ok(self.parsed(&self.path.join(file), checkpoint::parse_offsets)?.unwrap_or_default())
    }

    /// The partition directories, sorted.
    pub fn dirs(&self) -> Result<Vec<PartitionDir>, StorageError> {
        let entries = self.disk.list(&self.path).map_err(StorageError::io("read", &self.path))?;
        let dirs = entries.iter().filter(|entry| entry.is_dir);
        let mut dirs: Vec<PartitionDir> =
            dirs.filter_map(|entry| PartitionDir::parse(&self.path.join(&entry.name))).collect();
        dirs.sort_by(|a, b| (&a.partition, a.kind).cmp(&(&b.partition, b.kind)));
        Ok(dirs)
    }

    /// Returns `None` if the partition is not here. Fails if the log start offset checkpoint is malformed.
    pub fn log(&self, partition: &TopicPartition) -> Result<Option<LogReader>, StorageError> {
        let dir = self.path.join(partition.to_string());
        if self.disk.stat(&dir).map_err(StorageError::io("read", &dir))?.is_none() {
            return Ok(None);
        }
        Ok(Some(LogReader {
            start: self.checkpoint(LOG_START_OFFSET_FILE)?.get(partition).copied().unwrap_or_default(),
            log_dir: Some((self.clone(), partition.clone())),
            ..LogReader::in_dir(Arc::clone(&self.disk), &dir)
        }))
    }

    fn parsed<T>(
        &self,
        path: &Path,
        parse: impl FnOnce(&[u8]) -> Result<T, CheckpointError>,
    ) -> Result<Option<T>, StorageError> {
        parsed(&*self.disk, path, parse)
    }
}

fn parsed<T>(
    disk: &dyn Disk,
    path: &Path,
    parse: impl FnOnce(&[u8]) -> Result<T, CheckpointError>,
) -> Result<Option<T>, StorageError> {
    match read_small(disk, path).map_err(StorageError::io("read", path))? {
        None => Ok(None),
        Some(bytes) => {
            parse(&bytes).map(Some).map_err(|error| StorageError::corrupt(path, error.to_string()))
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentFile {
    /// The base offset in the file name.
    pub base: Offset,
    /// The size of its `.log`.
    pub bytes: u64,
}

/// One partition's log. Each call sees the current state on disk.
#[derive(Debug, Clone)]
pub struct LogReader {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// The checkpointed log start offset, or 0.
    start: Offset,
    /// The log directory whose checkpoints describe this log. Without one, no records are known to be missing.
    log_dir: Option<(DirectoryReader, TopicPartition)>,
    policy: CleanupPolicy,
    /// Its first records may be in remote storage.
    is_tiered: bool,
    /// The cluster has one broker, so only the local cleaner can have left gaps.
    is_single_node: bool,
    /// If not empty, the log consists of these files, by base offset, instead of the segments in `dir`.
    lone_segments: Arc<BTreeMap<Offset, LoneSegment>>,
    /// Set by [`LogReader::for_salvage`].
    is_salvaged: bool,
    /// The end that [`LogReader::for_salvage`] found, if no broker can change it.
    fixed_end: Option<checks::SegmentEnd>,
}

impl LogReader {
    /// Reads the log in a directory of any name, from its first segment on.
    #[must_use]
    pub fn in_dir(disk: Arc<dyn Disk>, dir: &Path) -> Self {
        let (dir, policy) = (dir.to_owned(), CleanupPolicy::Unknown);
        Self {
            disk,
            dir,
            start: Offset::ZERO,
            log_dir: None,
            policy,
            is_tiered: false,
            is_single_node: false,
            lone_segments: Arc::default(),
            is_salvaged: false,
            fixed_end: None,
        }
    }

    /// Adds the topic's settings, which determine the records that may be absent.
    #[must_use]
    pub fn of_topic(self, policy: CleanupPolicy, is_tiered: bool) -> Self {
        Self { policy, is_tiered, ..self }
    }

    /// Sets whether the node is the only broker of its cluster.
    #[must_use]
    pub fn on_single_node(self, is_single_node: bool) -> Self {
        Self { is_single_node, ..self }
    }

    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn topic_id(&self) -> Result<Option<Uuid>, StorageError> {
        let path = self.dir.join(PARTITION_METADATA_FILE);
        parsed(&*self.disk, &path, checkpoint::parse_partition_metadata)
    }

    /// Each leader epoch with its start offset.
    pub fn leader_epochs(&self) -> Result<Vec<(LeaderEpoch, Offset)>, StorageError> {
        let path = self.dir.join(LEADER_EPOCH_FILE);
        Ok(parsed(&*self.disk, &path, checkpoint::parse_epochs)?.unwrap_or_default())
    }

    /// The segments, oldest first.
    pub fn segments(&self) -> Result<Vec<SegmentFile>, StorageError> {
        if !self.lone_segments.is_empty() {
            let segment =
                |(base, lone): (&Offset, &LoneSegment)| SegmentFile { base: *base, bytes: lone.bytes };
            return Ok(self.lone_segments.iter().map(segment).collect());
        }
        let read = |error| StorageError::io("read", &self.dir)(error);
        let mut bases = BTreeSet::new();
        for name in self.names()? {
            let name = name.strip_suffix(SWAP_SUFFIX).unwrap_or(&name);
            bases.extend(parse_file_name(name).filter(|(_, suffix)| *suffix == Suffix::Log));
        }
        let mut segments = Vec::with_capacity(bases.len());
        for (base, suffix) in bases {
            // Skip a segment that was deleted after the listing.
            for path in self.paths(base, suffix) {
                if let Some(stat) = self.disk.stat(&path).map_err(read)? {
                    segments.push(SegmentFile { base, bytes: stat.len });
                    break;
                }
            }
        }
        Ok(segments)
    }

    fn names(&self) -> Result<Vec<String>, StorageError> {
        if !self.lone_segments.is_empty() {
            return Ok(self.lone_segments.keys().map(|base| file_name(*base, Suffix::Log)).collect());
        }
        let entries = self.disk.list(&self.dir).map_err(StorageError::io("read", &self.dir))?;
        Ok(entries.into_iter().map(|entry| entry.name).collect())
    }

    fn path(&self, base: Offset, suffix: Suffix) -> PathBuf {
        match self.lone_segments.get(&base).filter(|_| suffix == Suffix::Log) {
            Some(lone) => lone.path.clone(),
            None => self.dir.join(file_name(base, suffix)),
        }
    }

    fn read_error(&self, base: Offset, error: io::Error) -> StorageError {
        StorageError::io("read", &self.path(base, Suffix::Log))(error)
    }

    /// A file's regular path, and its `.swap` path during compaction.
    fn paths(&self, base: Offset, suffix: Suffix) -> [PathBuf; 2] {
        let name = file_name(base, suffix);
        [self.dir.join(&name), self.dir.join(format!("{name}{SWAP_SUFFIX}"))]
    }

    /// Bytes of all its `.log` files.
    pub fn size_bytes(&self) -> Result<u64, StorageError> {
        Ok(self.segments()?.iter().map(|segment| segment.bytes).sum())
    }

    pub fn log_start_offset(&self) -> Result<Offset, StorageError> {
        Ok(self.segments()?.first().map_or(self.start, |first| first.base.max(self.start)))
    }

    /// The offset after the last complete batch.
    pub fn log_end_offset(&self) -> Result<Offset, StorageError> {
        Ok(self.end()?.map_or(self.start, |end| end.next.max(self.start)))
    }

    /// The aborted transactions that have records in `from..to`, in marker order.
    pub fn aborted_transactions(
        &self,
        from: Offset,
        to: Offset,
    ) -> Result<Vec<AbortedTransaction>, StorageError> {
        let mut found = Vec::new();
        for segment in self.segments()? {
            let path = self.path(segment.base, Suffix::TransactionIndex);
            let Some(bytes) = read_small(&*self.disk, &path).map_err(StorageError::io("read", &path))? else {
                continue;
            };
            let entries = transaction_index::parse(&bytes, segment.base)
                .ok_or_else(|| StorageError::corrupt(&path, "not a transaction index"))?;
            found.extend(
                entries.into_iter().filter(|entry| entry.last_offset >= from && entry.first_offset < to),
            );
        }
        Ok(found)
    }

    /// Starts at the batch that contains `from`, or the first batch after it.
    #[must_use]
    pub fn cursor(&self, from: Offset) -> LogCursor {
        LogCursor::new(self.clone(), from)
    }

    fn open(&self, base: Offset, suffix: Suffix) -> Result<Option<Arc<dyn DiskFile>>, StorageError> {
        if let Some(lone) = self.lone_segments.get(&base) {
            // The indexes next to a lone segment may be those of another log.
            let file = (suffix == Suffix::Log).then(|| lone.open(&*self.disk)).transpose();
            return file.map_err(StorageError::io("open", &lone.path));
        }
        for path in self.paths(base, suffix) {
            match self.disk.open(&path, Access::Read) {
                Ok(file) => return Ok(Some(file)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(StorageError::io("open", &path)(error)),
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use bytes::Bytes;
    use klamm_record::{BatchBuilder, Compression};

    use super::*;
    use klamm_storage::DamageKind;
    use klamm_storage::disk::RealDisk;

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
        let (_folder, log) = log(&[(0, &[batch(0, 10, 1), batch(10, 10, 1)])]);
        let mut cursor = log.cursor(Offset::ZERO);
        assert_eq!(offsets(&cursor.read(1 << 20, Offset(10)).unwrap().unwrap()), [0]);
        assert_eq!(cursor.read(1 << 20, Offset(10)).unwrap(), None);
        assert_eq!(offsets(&cursor.read(1 << 20, Offset(11)).unwrap().unwrap()), [10]);
    }

    #[test]
    fn damage_in_a_sealed_segment_is_an_error_and_not_an_end() {
        let good = batch(0, 1, 1);
        let (_folder, log) = log(&[(0, &[good.clone(), good.slice(..30)]), (5, &[batch(5, 1, 1)])]);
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
        let log = directory.log(&partition).unwrap().unwrap().of_topic(CleanupPolicy::Delete, false);
        let sound = first.concat();
        for bit in 0..sound.len() * 8 {
            let mut bytes = sound.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            fs::write(path(0), bytes).unwrap();
            let (mut cursor, mut read, mut named) = (log.cursor(Offset::ZERO), Vec::new(), Vec::new());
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

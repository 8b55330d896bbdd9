//! A log directory that is read without its lock: its state, its checkpoints and its partition directories.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use klamm_storage::backup::Marker;
use klamm_storage::checkpoint::{
    self, CLEAN_SHUTDOWN_FILE, CheckpointError, HIGH_WATERMARK_FILE, LOCK_FILE, META_PROPERTIES_FILE,
    MetaProperties, RECOVERY_POINT_FILE,
};
use klamm_storage::disk::{Access, Disk, DiskFile, DiskSpace, read_small};
use klamm_storage::gaps::State;
use klamm_storage::{OffsetCheckpoints, PartitionDir, RecoveryPreview, StorageError};
use klamm_types::{Offset, Order as _, TopicPartition};
use parking_lot::Mutex;

/// Whether `path` contains the files of a log directory.
pub fn is_log_directory(disk: &dyn Disk, path: &Path) -> io::Result<bool> {
    for name in [META_PROPERTIES_FILE, RECOVERY_POINT_FILE, HIGH_WATERMARK_FILE, LOCK_FILE] {
        if disk.stat(&path.join(name))?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The current state of a log directory.
pub fn state_of(disk: &dyn Disk, path: &Path) -> io::Result<State> {
    if disk.is_locked(&path.join(LOCK_FILE))? {
        return Ok(State::Running);
    }
    stopped_state_of(disk, path)
}

fn stopped_state_of(disk: &dyn Disk, path: &Path) -> io::Result<State> {
    let exists = |name: &str| Ok::<_, io::Error>(disk.stat(&path.join(name))?.is_some());
    if exists(CLEAN_SHUTDOWN_FILE)? {
        return Ok(State::Clean);
    }
    let is_broker_directory =
        exists(META_PROPERTIES_FILE)? || exists(RECOVERY_POINT_FILE)? || exists(LOCK_FILE)?;
    Ok(if is_broker_directory { State::Unclean } else { State::Copy })
}

/// A log directory, not locked.
#[derive(Debug, Clone)]
pub struct DirectoryReader {
    pub(crate) disk: Arc<dyn Disk>,
    path: PathBuf,
    /// Cached at first use.
    recovery_points: Arc<OnceLock<BTreeMap<TopicPartition, Offset>>>,
    /// The checkpoints that [`Self::checkpoint_entry`] has parsed, by file name.
    parsed_checkpoints: Arc<Mutex<BTreeMap<&'static str, ParsedCheckpoint>>>,
    ignores_malformed_checkpoints: bool,
    /// Whether it awaited its recovery at first use.
    was_unrecovered: Arc<OnceLock<bool>>,
    forecasts: Arc<Mutex<BTreeMap<TopicPartition, Arc<RecoveryForecast>>>>,
    first_seen: Arc<FirstSeen>,
    /// Set by [`Self::as_first_seen`].
    keeps_answers: bool,
}

/// The directory's state at the first look at any of its logs.
#[derive(Debug, Default)]
struct FirstSeen {
    is_clean: OnceLock<bool>,
    is_in_use: OnceLock<bool>,
    state: OnceLock<State>,
}

/// What the readers of one log have found out about its recovery.
#[derive(Debug, Default)]
pub(crate) struct RecoveryForecast {
    pub(crate) preview: OnceLock<Option<RecoveryPreview>>,
    pub(crate) has_late_damage: OnceLock<bool>,
}

#[derive(Debug)]
struct ParsedCheckpoint {
    version: FileVersion,
    offsets: BTreeMap<TopicPartition, Offset>,
}

/// Tells a checkpoint from the one that replaces it. Keeping the file open would too, but SMB cannot replace an open file.
#[derive(Debug, PartialEq, Eq)]
struct FileVersion {
    inode: u64,
    changed: (i64, i64),
    len: u64,
    /// An inode can be reused within one tick of the file system's clock.
    head: Vec<u8>,
}

impl FileVersion {
    const HEAD_BYTES: u64 = 16 << 10;

    /// `None` on a disk without inodes.
    fn of(file: &dyn DiskFile) -> io::Result<Option<Self>> {
        let Some(found) = file.permissions()? else { return Ok(None) };
        let mut head = vec![0; found.len().min(Self::HEAD_BYTES) as usize];
        file.read_at(&mut head, 0)?;
        Ok(Some(Self {
            inode: found.ino(),
            changed: (found.ctime(), found.ctime_nsec()),
            len: found.len(),
            head,
        }))
    }
}

impl DirectoryReader {
    pub fn open(disk: Arc<dyn Disk>, path: &Path) -> Result<Self, StorageError> {
        disk.list(path).map_err(|error| match error.kind() {
            io::ErrorKind::NotADirectory => {
                StorageError::Rejected(format!("{} is not a directory", path.display()))
            }
            _ => StorageError::io("read", path)(error),
        })?;
        Ok(Self::at(disk, path))
    }

    /// Like [`Self::open`], for a directory that is known to exist.
    pub fn at(disk: Arc<dyn Disk>, path: &Path) -> Self {
        Self {
            disk,
            path: path.to_owned(),
            recovery_points: Arc::default(),
            parsed_checkpoints: Arc::default(),
            ignores_malformed_checkpoints: false,
            was_unrecovered: Arc::default(),
            forecasts: Arc::default(),
            first_seen: Arc::default(),
            keeps_answers: false,
        }
    }

    /// A reader that asks for the directory's state and for each checkpoint only once.
    pub(crate) fn as_first_seen(&self) -> Self {
        Self { keeps_answers: true, ..self.clone() }
    }

    /// Undoes [`Self::as_first_seen`].
    pub(crate) fn current(&self) -> Self {
        Self { keeps_answers: false, ..self.clone() }
    }

    fn answer<T: Copy>(
        &self,
        first: &OnceLock<T>,
        ask: impl FnOnce() -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        if !self.keeps_answers {
            return ask();
        }
        if let Some(known) = first.get() {
            return Ok(*known);
        }
        let answer = ask()?;
        Ok(*first.get_or_init(|| answer))
    }

    /// From now on, malformed log start offsets and high watermarks count as missing.
    pub fn ignore_malformed_checkpoints(&mut self) {
        self.ignores_malformed_checkpoints = true;
    }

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
        self.answer(&self.first_seen.is_clean, || {
            Ok(self.size_of(CLEAN_SHUTDOWN_FILE)?.is_some() && !self.disk.may_change(&self.path))
        })
    }

    /// Whether a broker or a writing command holds the lock, or the files change for another reason.
    pub fn is_in_use(&self) -> Result<bool, StorageError> {
        self.answer(&self.first_seen.is_in_use, || self.is_in_use_now())
    }

    fn is_in_use_now(&self) -> Result<bool, StorageError> {
        if self.disk.may_change(&self.path) {
            return Ok(true);
        }
        let path = self.path.join(LOCK_FILE);
        match self.disk.is_locked(&path) {
            // A user who cannot open the lock file may still read the logs.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(!self.is_clean()?),
            is_locked => is_locked.map_err(StorageError::io("read", &path)),
        }
    }

    /// See [`OffsetCheckpoints::are_missing`]. False while the directory is in use.
    pub fn lacks_checkpoints(&self) -> bool {
        OffsetCheckpoints::are_missing(&*self.disk, &self.path).unwrap_or(false)
            && !self.is_in_use().unwrap_or(true)
    }

    /// Whether a broker has left it without a clean shutdown, and with its checkpoints. Only a power failure matters, and no reader
    /// outlasts that, so the answer never turns true.
    pub(crate) fn awaits_recovery(&self) -> bool {
        let is_unclean = || self.state().is_ok_and(|state| state == State::Unclean);
        let at_first = || {
            !self.disk.has_checksums(&self.path)
                && is_unclean()
                && !self.lacks_checkpoints()
                && !Marker::is_unopened_in(&*self.disk, &self.path)
        };
        *self.was_unrecovered.get_or_init(at_first) && is_unclean()
    }

    pub(crate) fn forecast_of(&self, partition: &TopicPartition) -> Arc<RecoveryForecast> {
        Arc::clone(self.forecasts.lock().entry(partition.clone()).or_default())
    }

    pub(crate) fn state(&self) -> Result<State, StorageError> {
        if self.is_in_use()? {
            return Ok(State::Running);
        }
        self.answer(&self.first_seen.state, || {
            stopped_state_of(&*self.disk, &self.path).map_err(StorageError::io("read", &self.path))
        })
    }

    pub(crate) fn size_of(&self, name: &str) -> Result<Option<u64>, StorageError> {
        let path = self.path.join(name);
        Ok(self.disk.stat(&path).map_err(StorageError::io("read", &path))?.map(|stat| stat.len))
    }

    /// The recovery point as of the first call; `None` if the checkpoint has no entry.
    pub fn recovery_point(&self, partition: &TopicPartition) -> Option<Offset> {
        let points =
            self.recovery_points.get_or_init(|| self.checkpoint(RECOVERY_POINT_FILE).unwrap_or_default());
        points.get(partition).copied()
    }

    /// Like [`Self::recovery_point`], but reads the checkpoint again.
    pub(crate) fn current_recovery_point(&self, partition: &TopicPartition) -> Option<Offset> {
        self.checkpoint_entry(RECOVERY_POINT_FILE, partition).ok()?
    }

    pub(crate) fn current_high_watermark(&self, partition: &TopicPartition) -> Option<Offset> {
        self.checkpoint_entry(HIGH_WATERMARK_FILE, partition).ok()?
    }

    /// Reads an offset checkpoint by file name; empty if the file is missing.
    pub fn checkpoint(&self, file: &str) -> Result<BTreeMap<TopicPartition, Offset>, StorageError> {
        match self.parsed(&self.path.join(file), checkpoint::parse_offsets) {
            Err(StorageError::Corrupt { .. })
                if self.ignores_malformed_checkpoints && file != checkpoint::CLEANER_OFFSET_FILE =>
            {
                Ok(BTreeMap::new())
            }
            parsed => Ok(parsed?.unwrap_or_default()),
        }
    }

    /// A partition's current entry in an offset checkpoint. The file is parsed again only if it has changed, so looking
    /// up every partition takes linear time.
    pub fn checkpoint_entry(
        &self,
        name: &'static str,
        partition: &TopicPartition,
    ) -> Result<Option<Offset>, StorageError> {
        if self.keeps_answers
            && let Some(known) = self.parsed_checkpoints.lock().get(name)
        {
            return Ok(known.offsets.get(partition).copied());
        }
        let path = self.path.join(name);
        // Opened every time, because that makes a network file system refresh the attributes that it has cached.
        let file = match self.disk.open(&path, Access::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.map_err(StorageError::io("read", &path))?,
        };
        let version = FileVersion::of(&*file).map_err(StorageError::io("read", &path))?;
        drop(file);
        let mut parsed = self.parsed_checkpoints.lock();
        if let Some(known) = parsed.get(name).filter(|known| Some(&known.version) == version.as_ref()) {
            return Ok(known.offsets.get(partition).copied());
        }
        // Read last, so that the content is at least as new as `version`.
        let offsets = self.checkpoint(name)?;
        let entry = offsets.get(partition).copied();
        parsed.extend(version.map(|version| (name, ParsedCheckpoint { version, offsets })));
        Ok(entry)
    }

    /// The partition directories, sorted.
    pub fn dirs(&self) -> Result<Vec<PartitionDir>, StorageError> {
        let entries = self.disk.list(&self.path).map_err(StorageError::io("read", &self.path))?;
        let dirs = entries.iter().filter(|entry| entry.is_dir);
        let mut dirs: Vec<PartitionDir> =
            dirs.filter_map(|entry| PartitionDir::parse(&self.path.join(&entry.name))).collect();
        dirs.order_by(|a, b| (&a.partition, a.kind).cmp(&(&b.partition, b.kind)));
        Ok(dirs)
    }

    fn parsed<T>(
        &self,
        path: &Path,
        parse: impl FnOnce(&[u8]) -> Result<T, CheckpointError>,
    ) -> Result<Option<T>, StorageError> {
        let bytes = read_small(&*self.disk, path).map_err(StorageError::io("read", path))?;
        parse_file(bytes, path, parse)
    }
}

/// Parses the content of the file at `path`, if there is one.
pub(crate) fn parse_file<T>(
    bytes: Option<Vec<u8>>,
    path: &Path,
    parse: impl FnOnce(&[u8]) -> Result<T, CheckpointError>,
) -> Result<Option<T>, StorageError> {
    let parsed = bytes.map(|bytes| parse(&bytes)).transpose();
    parsed.map_err(|error| StorageError::corrupt(path, error.to_string()))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::atomic::Ordering;

    use klamm_storage::RealDisk;
    use klamm_storage::checkpoint::LOG_START_OFFSET_FILE;
    use klamm_storage::disk::FileKind;

    use super::*;

    #[test]
    fn a_checkpoint_is_read_again_only_when_it_has_changed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(LOG_START_OFFSET_FILE);
        let disk: Arc<dyn Disk> = RealDisk::new();
        let reader = DirectoryReader::open(Arc::clone(&disk), dir.path()).unwrap();
        let partition = TopicPartition::from_dir_name("t-0").unwrap();
        let entry = || reader.checkpoint_entry(LOG_START_OFFSET_FILE, &partition).unwrap();
        let bytes_read = || disk.stats().of(FileKind::of(&path)).bytes_read.load(Ordering::Relaxed);
        assert_eq!(entry(), None);

        let others: String = (0..10_000).map(|partition| format!("u {partition} 1\n")).collect();
        fs::write(&path, format!("0\n10001\nt 0 5\n{others}")).unwrap();
        assert_eq!(entry(), Some(Offset(5)));
        let before = bytes_read();
        assert_eq!(entry(), Some(Offset(5)));
        assert!(before > others.len() as u64);
        assert_eq!(bytes_read() - before, FileVersion::HEAD_BYTES);

        fs::write(&path, "0\n1\nt 0 6\n").unwrap();
        assert_eq!(entry(), Some(Offset(6)));

        // Replaced by a file of the same length and time.
        let new = dir.path().join("new");
        fs::write(&new, "0\n1\nt 0 7\n").unwrap();
        fs::File::open(&new).unwrap().set_modified(path.metadata().unwrap().modified().unwrap()).unwrap();
        fs::rename(&new, &path).unwrap();
        assert_eq!(entry(), Some(Offset(7)));

        fs::write(&path, "0\n1\nt 0 10\n").unwrap();
        assert_eq!(entry(), Some(Offset(10)));
        fs::remove_file(&path).unwrap();
        assert_eq!(entry(), None);
    }
}

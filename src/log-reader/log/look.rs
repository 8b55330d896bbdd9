//! One look at a log, which a command that asks many questions about it keeps: its files, its end and its indexes' last entries.
//!
//! A look only ever answers that all is well. Whatever seems wrong in it, and whatever a cursor finds that it does not show,
//! is decided by the files as they are now. Records always come from those.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use klamm_storage::checkpoint::LOG_START_OFFSET_FILE;
use klamm_storage::disk::{Access, FileStat, ReadFile};
use klamm_storage::gaps::is_being_cleaned;
use klamm_storage::log_files::{Suffix, parse_file_name};
use klamm_storage::scan::LOOKUP_WINDOW;
use klamm_storage::source::{PartitionFiles, SegmentFile, SegmentSource, bases_in};
use klamm_storage::{Damage, Situation, StorageError};
use klamm_types::{Offset, TopicPartition};
use parking_lot::Mutex;

use super::LogReader;
use super::ends::SegmentEnd;
use super::indexes::IndexWindow;
use crate::directory::DirectoryReader;

#[derive(Debug)]
pub(super) struct Look {
    files: Arc<PartitionFiles>,
    /// The folder, before it was listed.
    folder: FileStat,
    names: Vec<String>,
    /// Of the segments, in order.
    bases: Vec<Offset>,
    /// The remaining fields are filled at first use.
    segment_stats: Mutex<BTreeMap<Offset, FileStat>>,
    small_files: Mutex<BTreeMap<String, Option<Vec<u8>>>>,
    pub(super) ends: Mutex<BTreeMap<Offset, SegmentEnd>>,
    /// For each kind of index, the last one that was searched.
    pub(super) index_windows: Mutex<BTreeMap<Suffix, IndexWindow>>,
    /// The segments that agree with the other files.
    pub(super) unsuspected: Mutex<BTreeSet<Offset>>,
    pub(super) reached_offset: OnceLock<Option<Offset>>,
}

impl DirectoryReader {
    /// Like [`Self::log`], but the reader shows the log as it is at this call, until [`LogReader::current`]. A log that is
    /// being compacted, or that is not all in this folder, gets no such reader.
    pub fn look_at(
        &self,
        partition: &TopicPartition,
        situation: Situation,
    ) -> Result<Option<LogReader>, StorageError> {
        // Any error is found again by the reader that keeps nothing.
        match self.try_look(partition, situation) {
            Some(log) => Ok(Some(log)),
            None => self.log(partition, situation),
        }
    }

    fn try_look(&self, partition: &TopicPartition, situation: Situation) -> Option<LogReader> {
        let dir = self.path().join(partition.to_string());
        if situation.is_tiered() || self.disk.has_checksums(&dir) {
            return None;
        }
        let folder = self.disk.stat(&dir).ok()??;
        let directory = self.as_first_seen();
        let mut start = directory.checkpoint_entry(LOG_START_OFFSET_FILE, partition).ok()?;
        // An earlier entry may be of a deleted topic, and would hide the records of this one.
        if start.is_some() {
            start = self.checkpoint_entry(LOG_START_OFFSET_FILE, partition).ok()?;
        }
        let files = PartitionFiles::new(Arc::clone(&self.disk), &dir);
        let look = Arc::new(Look::of(files, folder)?);
        let log = LogReader {
            start: start.unwrap_or_default(),
            log_dir: Some((directory, partition.clone())),
            situation,
            look: Some(Arc::clone(&look)),
            ..LogReader::new(look)
        };
        // The ID comes before the end, so that a new topic of this name cannot pass for the one that has that end.
        log.topic_id().ok()?;
        *log.polled_end.lock() = Some(log.segment_end(log.end().ok()??.segment).ok()?);
        Some(log)
    }
}

impl LogReader {
    /// Whether it comes from [`DirectoryReader::look_at`], and keeps what it has seen.
    pub fn is_look(&self) -> bool {
        self.look.is_some()
    }

    /// A reader of the same log that sees the current state of its files at each call.
    #[must_use]
    pub fn current(&self) -> Self {
        let mut log = self.clone();
        if let Some(look) = log.look.take() {
            log.source = Arc::clone(&look.files) as _;
            log.log_dir = log.log_dir.map(|(directory, partition)| (directory.current(), partition));
        }
        log
    }

    /// Whether it is a look whose folder shows no new, removed or replaced file since. Time stamps are coarse, so this does not
    /// prove that there are no further records.
    pub fn has_same_files(&self) -> bool {
        self.look.as_ref().is_some_and(|look| look.stat_now(look.location()) == Some(look.folder))
    }

    /// Like [`Self::has_same_files`], and its last segment ends with a complete batch, and shows no change either.
    pub fn has_same_end(&self) -> bool {
        let (Some(look), Ok(Some(end))) = (&self.look, self.end()) else { return false };
        let base = end.segment.base;
        end.torn.is_none()
            && self.has_same_files()
            && look.stat_now(&look.path(base, Suffix::Log)) == look.stat_of(base)
    }

    /// Runs `check` on the current files, unless it finds nothing in the look.
    pub(super) fn check(
        &self,
        check: impl Fn(&Self) -> Result<Option<Damage>, StorageError>,
    ) -> Result<Option<Damage>, StorageError> {
        match check(self) {
            Ok(Some(_)) | Err(_) if self.is_look() => check(&self.current()),
            found => found,
        }
    }

    /// Whether `file` is another one than the look has seen as the segment at `base`.
    pub(super) fn contradicts_look(&self, base: Offset, file: &dyn ReadFile) -> bool {
        let Some(look) = &self.look else { return false };
        let last_batch = look.ends.lock().get(&base).and_then(|end| end.last_batch);
        last_batch.is_some_and(|batch| !batch.is_in(file))
    }
}

impl Look {
    /// `None` unless the segments stay the same while they are listed.
    fn of(files: PartitionFiles, folder: FileStat) -> Option<Self> {
        let names = files.file_names().ok()?;
        let bases = Vec::from_iter(bases_in(&names, Suffix::Log));
        if is_being_cleaned(&names) {
            return None;
        }
        // A listing can miss a sealed segment that is renamed meanwhile.
        let may_lack_segment = bases != [Offset::ZERO];
        if may_lack_segment && !bases_in(&files.file_names().ok()?, Suffix::Log).iter().eq(&bases) {
            return None;
        }
        Some(Self {
            files: Arc::new(files),
            folder,
            names,
            bases,
            segment_stats: Mutex::default(),
            small_files: Mutex::default(),
            ends: Mutex::default(),
            index_windows: Mutex::default(),
            unsuspected: Mutex::default(),
            reached_offset: OnceLock::new(),
        })
    }

    fn stat_now(&self, path: &Path) -> Option<FileStat> {
        self.files.disk().stat(path).ok()?
    }

    /// `None` if the segment is gone by now, or at an error.
    fn stat_of(&self, base: Offset) -> Option<FileStat> {
        let mut stats = self.segment_stats.lock();
        if let Some(known) = stats.get(&base) {
            return Some(*known);
        }
        let stat = self.stat_now(&self.path(base, Suffix::Log))?;
        stats.insert(base, stat);
        Some(stat)
    }
}

impl SegmentSource for Look {
    fn location(&self) -> &Path {
        self.files.location()
    }

    fn path(&self, base: Offset, suffix: Suffix) -> PathBuf {
        self.files.path(base, suffix)
    }

    fn file_names(&self) -> Result<Vec<String>, StorageError> {
        Ok(self.names.clone())
    }

    fn segments(&self) -> Result<Vec<SegmentFile>, StorageError> {
        self.segments_from(Offset::ZERO, usize::MAX)
    }

    fn segments_from(&self, offset: Offset, count: usize) -> Result<Vec<SegmentFile>, StorageError> {
        let first = self.bases.partition_point(|base| *base <= offset).saturating_sub(1);
        let mut segments = Vec::new();
        for &base in self.bases[first..].iter().take(count) {
            let Some(stat) = self.stat_of(base) else { return self.files.segments_from(offset, count) };
            segments.push(SegmentFile { base, bytes: stat.len });
        }
        Ok(segments)
    }

    fn open(&self, base: Offset, suffix: Suffix) -> Result<Option<Arc<dyn ReadFile>>, StorageError> {
        // No file had the name `.swap`, so the regular name is worth trying first.
        match self.files.disk().open(&self.path(base, suffix), Access::Read) {
            Ok(file) => Ok(Some(file)),
            _ => self.files.open(base, suffix),
        }
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError> {
        if parse_file_name(name).is_some() && !self.names.iter().any(|listed| listed == name) {
            return Ok(None);
        }
        if let Some(known) = self.small_files.lock().get(name) {
            return Ok(known.clone());
        }
        let bytes = self.files.read(name)?;
        if bytes.as_ref().is_none_or(|bytes| bytes.len() <= LOOKUP_WINDOW) {
            self.small_files.lock().insert(name.to_owned(), bytes.clone());
        }
        Ok(bytes)
    }

    fn origin_of(&self, _: Offset) -> Option<&dyn SegmentSource> {
        Some(&*self.files)
    }

    fn is_near_open_files_limit(&self) -> bool {
        self.files.is_near_open_files_limit()
    }
}

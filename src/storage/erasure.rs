//! The files' side of `klamm erase`: reads every batch of a segment, and rewrites it without some records.
//!
//! The new file is renamed over the old one. Every batch keeps its offsets and its max timestamp, so only the offset index
//! tells the two apart, and that is empty meanwhile. The directory is thus valid after a crash at any point, without recovery.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_record::{BatchEraser, BatchError, BatchRef};
use klamm_types::Offset;

use crate::cleaner::Conversion;
use crate::copy_file::CopyFile;
use crate::copy_space::Reserve;
use crate::damage::{Damage, DamageKind};
use crate::disk::{Access, Disk, Permissions, replace_file};
use crate::error::StorageError;
use crate::index_builder::IndexBuilder;
use crate::kept::suffixed;
use crate::last_command::LastCommand;
use crate::log_files::{CLEANED_SUFFIX, DELETED_SUFFIX, Suffix, file_name, parse_file_name};
use crate::options::LogOptions;
use crate::scan::{SCAN_WINDOW, ScanError, ScannedBatch, Scanner};
use crate::source::PartitionFiles;
use crate::time_ranges::{self, LogId};

const DRAFT_SUFFIX: &str = ".tmp";

/// A segment of a log that no broker has open.
#[derive(Debug, Clone)]
pub struct StoredSegment {
    pub disk: Arc<dyn Disk>,
    pub dir: PathBuf,
    pub base: Offset,
    /// The base offset of the next segment, if there is one.
    pub next: Option<Offset>,
    pub bytes: u64,
}

/// An intact batch of a [`StoredSegment`].
pub struct StoredBatch<'a> {
    pub scanned: ScannedBatch,
    /// In format v2, whichever it has in the file.
    pub batch: BatchRef<'a>,
    bytes: &'a [u8],
}

impl StoredSegment {
    pub fn path(&self, suffix: Suffix) -> PathBuf {
        self.dir.join(file_name(self.base, suffix))
    }

    /// Visits every batch. Any other bytes are an error, because they may be anything; except the end of a log that
    /// `is_being_written`.
    pub fn read<E: From<StorageError>>(
        &self,
        is_being_written: bool,
        mut visit: impl FnMut(&StoredBatch<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let path = self.path(Suffix::Log);
        let file = match self.disk.open(&path, Access::Read) {
            Err(error) if is_being_written && error.kind() == io::ErrorKind::NotFound => return Ok(()),
            file => file.map_err(StorageError::io("open", &path))?,
        };
        let failed = |error| StorageError::io("read", &path)(error);
        let mut scanner = Scanner::reading(&*file, 0, file.len().map_err(failed)?, SCAN_WINDOW);
        let mut conversion = Conversion::default();
        let mut floor = self.base;
        loop {
            let scanned = match self.next_intact(&mut scanner, floor, is_being_written) {
                Ok(Some(scanned)) => scanned,
                Ok(None) => return Ok(()),
                Err(ScanError::Io(error)) => return Err(failed(error).into()),
                Err(ScanError::Broken { position, why, .. }) => {
                    let is_open_end = is_being_written && self.next.is_none();
                    // Preallocated space is zeros.
                    if is_open_end || scanner.has_only_zeros_from(position).map_err(failed)? {
                        return Ok(());
                    }
                    return Err(self.damage(position, floor, why).into());
                }
            };
            floor = scanned.last_offset.next();
            let bytes = scanner.bytes(&scanned).map_err(failed)?;
            let batch = conversion.batch(self.base, &scanned, bytes);
            visit(&StoredBatch {
                scanned,
                batch: batch.map_err(|it| self.unreadable(&scanned, &it))?,
                bytes,
            })?;
        }
    }

    /// No checksum covers a base offset, and a wrong one would select the wrong records.
    fn next_intact(
        &self,
        scanner: &mut Scanner<'_>,
        floor: Offset,
        is_being_written: bool,
    ) -> Result<Option<ScannedBatch>, ScanError> {
        let Some(scanned) = scanner.next()? else { return Ok(None) };
        scanner.check_crc(&scanned)?;
        // A running cleaner may have merged the next segments into this one.
        let overlaps = self.next.is_some_and(|next| next <= scanned.last_offset) && !is_being_written;
        if scanned.base_offset < floor || overlaps {
            let why = format!("the batch's base offset {} is out of order", scanned.base_offset);
            return Err(ScanError::invalid(scanned.position, why));
        }
        Ok(Some(scanned))
    }

    /// The error for a batch whose records cannot be read.
    pub fn unreadable(&self, scanned: &ScannedBatch, error: &BatchError) -> StorageError {
        self.damage(scanned.position, scanned.base_offset, error.to_string())
    }

    fn damage(&self, position: u64, offset: Offset, why: String) -> StorageError {
        let damage = Damage::new(DamageKind::Corrupt, &self.dir, offset..offset, why);
        damage.in_file(self.path(Suffix::Log)).at(position).into()
    }

    /// Whether a [`Self::rewrite`] was interrupted before it had put the new offset index in place.
    pub fn has_draft_index(&self) -> Result<bool, StorageError> {
        let path = suffixed(&self.path(Suffix::OffsetIndex), DRAFT_SUFFIX);
        Ok(self.disk.stat(&path).map_err(StorageError::io("stat", &path))?.is_some())
    }

    /// Durably replaces the segment. `choose` adds the offsets to erase from a batch, in order. The caller holds the
    /// directory's lock.
    pub fn rewrite<E: From<StorageError>>(
        &self,
        choose: impl FnMut(&StoredBatch<'_>, &mut Vec<Offset>) -> Result<(), E>,
    ) -> Result<(), E> {
        let path = self.path(Suffix::Log);
        let draft = suffixed(&path, DRAFT_SUFFIX);
        let indexes = self.write_draft(&draft, choose)?;
        if let Some(directory) = self.dir.parent() {
            // Smaller segments may make compaction due.
            LastCommand::withdraw(&*self.disk, directory).map_err(StorageError::io("write in", directory))?;
        }
        self.swap(&draft, indexes).map_err(StorageError::io("replace", &path))?;
        // A stale index is not used, and 'verify --repair' rebuilds it.
        let _ = self.rebuild_time_ranges();
        Ok(())
    }

    fn rebuild_time_ranges(&self) -> io::Result<()> {
        if self.disk.stat(&self.path(Suffix::TimeRanges))?.is_some()
            && let Some(id) = LogId::of(&PartitionFiles::new(Arc::clone(&self.disk), &self.dir))
        {
            let original = self.permissions(Suffix::TimeRanges)?;
            time_ranges::rebuild(&self.disk, &self.dir, self.base, id)?;
            let rebuilt = self.disk.open(&self.path(Suffix::TimeRanges), Access::Write)?;
            original.map_or(Ok(()), |original| rebuilt.take_permissions(&original))?;
        }
        Ok(())
    }

    /// Returns the offset index and the time index.
    fn write_draft<E: From<StorageError>>(
        &self,
        path: &Path,
        mut choose: impl FnMut(&StoredBatch<'_>, &mut Vec<Offset>) -> Result<(), E>,
    ) -> Result<[Vec<u8>; 2], E> {
        let failed = |error| StorageError::io("write", path)(error);
        let mut draft = Draft {
            file: self.create_draft(Suffix::Log, self.bytes).map_err(failed)?,
            pending: Vec::new(),
            indexes: IndexBuilder::new(self.base, LogOptions::default().index_interval_bytes),
        };
        let mut eraser = BatchEraser::default();
        let mut offsets = Vec::new();
        self.read(false, |stored| {
            offsets.clear();
            choose(stored, &mut offsets)?;
            let at = draft.pending.len();
            if offsets.is_empty() {
                draft.pending.extend_from_slice(stored.bytes);
            } else {
                let erased = eraser.erase(&stored.batch, &offsets, &mut draft.pending);
                erased.map_err(|error| self.unreadable(&stored.scanned, &error))?;
            }
            let size = (draft.pending.len() - at) as u64;
            Ok::<_, E>(draft.add(&ScannedBatch { size, ..stored.scanned }).map_err(failed)?)
        })?;
        // Retention goes by the file's time if no batch has one.
        let original = self.disk.stat(&self.path(Suffix::Log)).map_err(failed)?;
        Ok(draft.finish(original.map(|it| it.modified_ms)).map_err(failed)?)
    }

    /// Those of the log stand in for those of an index that is missing.
    fn permissions(&self, suffix: Suffix) -> io::Result<Option<Permissions>> {
        let open = |suffix| self.disk.open(&self.path(suffix), Access::Read);
        open(suffix).or_else(|_| open(Suffix::Log))?.permissions()
    }

    /// The users who can read a file must stay the same.
    fn create_draft(&self, suffix: Suffix, bytes_max: u64) -> io::Result<CopyFile<'_>> {
        let path = suffixed(&self.path(suffix), DRAFT_SUFFIX);
        // Another user's draft could not be given the mode.
        self.disk.remove_file(&path)?;
        // The small indexes must fit wherever their log has.
        let reserve = if suffix == Suffix::Log { Reserve::Most } else { Reserve::NearlyAll };
        let draft = CopyFile::create(&*self.disk, &path, bytes_max, reserve)?;
        self.permissions(suffix)?.map_or(Ok(()), |original| draft.file().take_permissions(&original))?;
        Ok(draft)
    }

    fn write_draft_index(&self, suffix: Suffix, bytes: &[u8]) -> io::Result<PathBuf> {
        let mut file = self.create_draft(suffix, bytes.len() as u64)?;
        file.append(bytes)?;
        file.finish()?;
        Ok(suffixed(&self.path(suffix), DRAFT_SUFFIX))
    }

    fn swap(&self, draft: &Path, [offsets, times]: [Vec<u8>; 2]) -> io::Result<()> {
        let disk = &*self.disk;
        let index = self.path(Suffix::OffsetIndex);
        disk.rename(&self.write_draft_index(Suffix::TimeIndex, &times)?, &self.path(Suffix::TimeIndex))?;
        disk.rename(&self.write_draft_index(Suffix::OffsetIndex, &[])?, &index)?;
        disk.sync_dir(&self.dir)?;
        let draft_index = self.write_draft_index(Suffix::OffsetIndex, &offsets)?;
        disk.sync_dir(&self.dir)?;

        disk.rename(draft, &self.path(Suffix::Log))?;
        disk.sync_dir(&self.dir)?;
        disk.rename(&draft_index, &index)?;
        disk.sync_dir(&self.dir)
    }
}

/// The `.log` file that is being written.
struct Draft<'a> {
    file: CopyFile<'a>,
    pending: Vec<u8>,
    indexes: IndexBuilder,
}

impl Draft<'_> {
    /// Takes note of the last batch in `pending`.
    fn add(&mut self, batch: &ScannedBatch) -> io::Result<()> {
        self.indexes.add(batch)?;
        if self.pending.len() >= SCAN_WINDOW { self.write_pending() } else { Ok(()) }
    }

    fn write_pending(&mut self) -> io::Result<()> {
        self.file.append(&self.pending)?;
        self.pending.clear();
        Ok(())
    }

    fn finish(mut self, modified_ms: Option<i64>) -> io::Result<[Vec<u8>; 2]> {
        self.write_pending()?;
        modified_ms.map_or(Ok(()), |time_ms| self.file.file().set_modified_ms(time_ms))?;
        self.file.finish()?;
        self.indexes.finish()
    }
}

/// Whether a file in a partition's directory is a segment that the next start removes unread.
pub fn is_discarded_segment(name: &str) -> bool {
    let stem = [DELETED_SUFFIX, CLEANED_SUFFIX, DRAFT_SUFFIX].iter().find_map(|it| name.strip_suffix(it));
    matches!(stem.and_then(parse_file_name), Some((_, Suffix::Log)))
}

/// Empties such a file. Only a draft can go: the other names tell recovery which deletion or compaction was interrupted.
pub fn empty_discarded_segment(disk: &dyn Disk, path: &Path) -> Result<(), StorageError> {
    let is_draft = path.as_os_str().as_encoded_bytes().ends_with(DRAFT_SUFFIX.as_bytes());
    let emptied = if is_draft { disk.remove_file(path) } else { replace_file(disk, path, &[]) };
    emptied.map_err(StorageError::io("empty", path))
}

//! New segments, written under temporary names. They replace one old segment, or stand where segments are missing.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_storage::disk::{Access, Disk, DiskFile, replace_file};
use klamm_storage::kept::{save_range, suffixed};
use klamm_storage::log_files::{Suffix, UNFINISHED_REPAIR_FILE, file_name};
use klamm_storage::{CopyFile, Reserve};
use klamm_types::Offset;

use crate::repair::edits::remove_indexes;

const BUFFER_BYTES: usize = 1 << 20;
/// An offset index cannot address more.
const SEGMENT_BYTES_MAX: u64 = i32::MAX as u64;

/// Its files are removed unless it is installed, so that a full disk gets its space back.
pub(super) struct Draft<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    /// The segment that the first new one replaces, and the position up to which it is copied or replaced.
    old: Option<(Arc<dyn DiskFile>, u64)>,
    bases: Vec<Offset>,
    file: CopyFile<'a>,
    /// What this segment and the later ones may take together.
    bytes_max: u64,
    buffer: Vec<u8>,
    /// The `.kept` files whose bytes the old segment still has.
    saved: Vec<PathBuf>,
}

impl<'a> Draft<'a> {
    /// Continues the segment with this base offset, if there is one. It gains at most `added_bytes_max`.
    pub(super) fn begin(
        disk: &'a dyn Disk,
        dir: &'a Path,
        base: Offset,
        added_bytes_max: u64,
    ) -> io::Result<Self> {
        let path = log_path(dir, base);
        let stat = disk.stat(&path)?;
        let old = stat.map(|_| disk.open(&path, Access::Read)).transpose()?;
        let bytes_max = stat.map_or(0, |stat| stat.len) + added_bytes_max;
        let file = CopyFile::create(disk, &draft_path(dir, base), bytes_max, Reserve::Most)?;
        let old = old.map(|old| (old, 0));
        Ok(Self { disk, dir, old, bases: vec![base], file, bytes_max, buffer: Vec::new(), saved: Vec::new() })
    }

    /// The base offset of the segment that is being written.
    pub(super) fn base(&self) -> Offset {
        self.bases[self.bases.len() - 1]
    }

    pub(super) fn size_bytes(&self) -> u64 {
        self.file.size_bytes() + self.buffer.len() as u64
    }

    /// Copies the old segment up to `bytes`, and passes over those.
    pub(super) fn replace(&mut self, bytes: &Range<u64>) -> io::Result<()> {
        let Some((_, position)) = &mut self.old else { return Ok(()) };
        let from = std::mem::replace(position, bytes.end);
        self.append_old(from..bytes.start)
    }

    pub(super) fn append_old(&mut self, bytes: Range<u64>) -> io::Result<()> {
        self.flush()?;
        if let Some((old, _)) = &self.old {
            self.file.append_range(&**old, bytes)?;
        }
        Ok(())
    }

    /// Copies `bytes` of the old segment into a `.kept` file.
    pub(super) fn save_old(&mut self, bytes: &Range<u64>) -> io::Result<Option<PathBuf>> {
        let path = log_path(self.dir, self.bases[0]);
        let Some((old, _)) = &self.old else { return Ok(None) };
        let kept = save_range(self.disk, &**old, &path, bytes.clone())?;
        self.saved.push(kept.clone());
        Ok(Some(kept))
    }

    pub(super) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= BUFFER_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    pub(super) fn roll(&mut self, base: Offset) -> io::Result<()> {
        self.close()?;
        self.bases.push(base);
        self.bytes_max = self.bytes_max.saturating_sub(self.file.size_bytes());
        self.file = CopyFile::create(self.disk, &draft_path(self.dir, base), self.bytes_max, Reserve::Most)?;
        Ok(())
    }

    /// Adds the rest of the old segment, and renames the new ones.
    ///
    /// The last is renamed first, so that what shows the loss goes last. But if the old segment `has_all_offsets`, in
    /// empty batches, the others would overlap it.
    pub(super) fn install(mut self, has_all_offsets: bool) -> io::Result<()> {
        if let Some((old, position)) = self.old.clone() {
            self.append_old(position..old.len()?)?;
        }
        self.close()?;
        self.saved.clear();
        replace_file(self.disk, &self.dir.join(UNFINISHED_REPAIR_FILE), &[])?;
        if self.file.size_bytes() == 0 {
            // The copy has compacted all of it. Recovery rebuilds no index of an empty segment.
            self.disk.remove_file(&self.dir.join(file_name(self.base(), Suffix::TransactionIndex)))?;
        }
        if has_all_offsets {
            self.bases.reverse();
        }
        while let Some(&base) = self.bases.last() {
            let path = log_path(self.dir, base);
            // Startup trusts a stale offset index. The time index goes last: in a compacted log, it alone shows a lost segment.
            self.disk.remove_file(&self.dir.join(file_name(base, Suffix::OffsetIndex)))?;
            self.disk.sync_dir(self.dir)?;
            self.disk.rename(&draft_path(self.dir, base), &path)?;
            self.disk.sync_dir(self.dir)?;
            remove_indexes(self.disk, &path)?;
            self.bases.pop();
        }
        Ok(())
    }

    fn close(&mut self) -> io::Result<()> {
        self.flush()?;
        if self.file.size_bytes() > SEGMENT_BYTES_MAX {
            return Err(io::Error::other("with the lost batches, a segment would exceed 2 GiB"));
        }
        self.file.finish()
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.append(&self.buffer)?;
        self.buffer.clear();
        Ok(())
    }
}

impl Drop for Draft<'_> {
    fn drop(&mut self) {
        for base in &self.bases {
            // Recovery removes what stays.
            let _ = self.disk.remove_file(&draft_path(self.dir, *base));
        }
        for kept in &self.saved {
            let _ = self.disk.remove_file(kept);
        }
    }
}

pub(super) fn log_path(dir: &Path, base: Offset) -> PathBuf {
    dir.join(file_name(base, Suffix::Log))
}

fn draft_path(dir: &Path, base: Offset) -> PathBuf {
    suffixed(&log_path(dir, base), ".tmp")
}

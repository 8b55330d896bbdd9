//! Notices when another program removes, shortens or extends a segment that is being written. Writes and syncs would go
//! on succeeding: into a file without a name, behind a hole, or over that program's records.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::checkpoint::JOURNAL_FILES;
use crate::disk::{Access, Disk, DiskFile};
use crate::log_files::{Suffix, parse_file_name};

/// The segments of a log directory that have been opened for writing, by path. A segment stays locked while a write
/// stalls, so none is locked together with this map.
#[derive(Debug, Default)]
pub(super) struct WatchedSegments(Mutex<BTreeMap<PathBuf, Arc<WatchedSegment>>>);

/// `None` once this process has renamed or removed the file itself. Locked while the file is compared with it.
#[derive(Debug)]
pub(super) struct WatchedSegment(Mutex<Option<Expected>>);

#[derive(Debug)]
struct Expected {
    len: u64,
    is_written: bool,
}

impl WatchedSegments {
    /// A journal file counts as a segment. `None` for other files, and on a disk that no other program uses.
    pub(super) fn watch(
        &self,
        path: &Path,
        access: Access,
        file: &dyn DiskFile,
    ) -> io::Result<Option<Arc<WatchedSegment>>> {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let has_records =
            matches!(parse_file_name(name), Some((_, Suffix::Log))) || JOURNAL_FILES.contains(&name);
        if access == Access::Read || !has_records {
            return Ok(None);
        }
        let Some(found) = file.presence()? else { return Ok(None) };
        let new =
            || Arc::new(WatchedSegment(Mutex::new(Some(Expected { len: found.len, is_written: false }))));
        Ok(Some(Arc::clone(self.0.lock().entry(path.to_owned()).or_insert_with(new))))
    }

    pub(super) fn contains(&self, path: &Path) -> bool {
        self.0.lock().contains_key(path)
    }

    /// Must precede this process's own change of the file or directory at `path`.
    pub(super) fn forget(&self, path: &Path) {
        let mut watched = self.0.lock();
        let from_path = watched.range::<Path, _>((Bound::Included(path), Bound::Unbounded));
        let below: Vec<PathBuf> =
            from_path.map(|(file, _)| file).take_while(|file| file.starts_with(path)).cloned().collect();
        let forgotten: Vec<_> = below.iter().filter_map(|file| watched.remove(file)).collect();
        drop(watched);
        for segment in forgotten {
            *segment.0.lock() = None;
        }
    }

    /// The newest segment of each log that has been written. Older ones were checked by their last sync, and an
    /// administrator may have removed them since to free space.
    pub(super) fn newest(&self) -> Vec<(PathBuf, Arc<WatchedSegment>)> {
        let mut newest: Vec<_> = self.0.lock().clone().into_iter().rev().collect();
        newest.dedup_by(|(one, _), (other, _)| one.parent() == other.parent());
        newest.retain(|(_, segment)| segment.0.lock().as_ref().is_some_and(|it| it.is_written));
        newest
    }
}

impl WatchedSegment {
    /// Checks that the file at `path` has everything that was written.
    pub(super) fn check(&self, disk: &dyn Disk, path: &Path) -> io::Result<()> {
        self.0.lock().as_ref().map_or(Ok(()), |expected| expected.check_path(disk, path))
    }

    /// Runs `change` on the intact file. It returns the new length, given the old one.
    pub(super) fn change(
        &self,
        disk: &dyn Disk,
        path: &Path,
        file: &dyn DiskFile,
        change: impl FnOnce(u64) -> io::Result<u64>,
    ) -> io::Result<()> {
        let mut expected = self.0.lock();
        let Some(expected) = &mut *expected else { return change(0).map(drop) };
        match file.presence()? {
            Some(found) if found.len > expected.len => return Err(extended(found.len - expected.len)),
            Some(found) if found.has_name => expected.check_len(found.len)?,
            // Some file systems count no links.
            _ => expected.check_path(disk, path)?,
        }
        *expected = Expected { len: change(expected.len)?, is_written: true };
        Ok(())
    }
}

impl Expected {
    fn check_path(&self, disk: &dyn Disk, path: &Path) -> io::Result<()> {
        self.check_len(disk.stat(path)?.ok_or_else(removed)?.len)
    }

    fn check_len(&self, len: u64) -> io::Result<()> {
        if len >= self.len {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "another program has truncated or replaced the segment, which has {len} of {} bytes: {REMEDY}",
            self.len
        )))
    }
}

const REMEDY: &str =
    "write its records again, and use 'klamm offsets trim' or 'klamm topics delete' to delete records";

pub(super) fn removed() -> io::Error {
    io::Error::other(format!("another program has removed or renamed the segment: {REMEDY}"))
}

pub(crate) const ONE_WRITER: &str = "if two mounts or machines share this directory, they do not see each other's lock, so \
    write through only one of them";

fn extended(bytes: u64) -> io::Error {
    io::Error::other(format!(
        "another program has added {bytes} bytes to the segment, which a write would destroy: {ONE_WRITER}"
    ))
}

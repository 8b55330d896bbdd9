//! The logs of a tier as directories, for the commands that look at single files: `verify` and `dump-segment`.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_storage::disk::{
    Access, DirectoryEntry, Disk, DiskFile, DiskLock, DiskSpace, DiskStats, FileStat, LockError, ReadFile,
};
use klamm_storage::log_files::parse_file_name;
use klamm_storage::source::{InMemory, SegmentSource as _};
use klamm_types::Collect as _;

use super::{TierFolder, TierView};
use crate::directory::not_found;
use crate::error::BucketError;
use crate::tier::RemoteLog;

#[derive(Debug)]
pub(crate) struct TierFiles {
    path: PathBuf,
    view: Arc<TierView>,
    /// By directory name.
    folders: BTreeMap<String, Result<Arc<TierFolder>, BucketError>>,
    stats: DiskStats,
}

enum Place {
    Root,
    Log(RemoteLog),
    File(Arc<dyn ReadFile>),
    Nothing,
}

impl TierFiles {
    pub(crate) fn at(path: &Path, view: &Arc<TierView>) -> Arc<Self> {
        let folders = view.topics.iter().flat_map(|topic| {
            let name = topic.shown_name();
            topic.folders.iter().map(move |(number, folder)| (format!("{name}-{number}"), folder.clone()))
        });
        let folders = folders.collect_map();
        Arc::new(Self { path: path.to_owned(), view: Arc::clone(view), folders, stats: DiskStats::default() })
    }

    fn place(&self, path: &Path) -> io::Result<Place> {
        self.view.failures.check()?;
        let Ok(inside) = path.strip_prefix(&self.path) else { return Ok(Place::Nothing) };
        let mut parts = inside.iter().map(|part| part.to_str().unwrap_or_default());
        let Some(name) = parts.next() else { return Ok(Place::Root) };
        let Some(folder) = self.folders.get(name) else { return Ok(Place::Nothing) };
        let log = self.view.failures.noted(folder.clone())?.log();
        let file = match (parts.next(), parts.next()) {
            (None, _) => return Ok(Place::Log(log)),
            (Some(name), None) => match parse_file_name(name) {
                Some((base, suffix)) => log.open(base, suffix),
                None => log.read(name).map(|bytes| bytes.map(|it| Arc::new(InMemory(it.into())) as _)),
            },
            _ => Ok(None),
        };
        Ok(file.map_err(io::Error::other)?.map_or(Place::Nothing, Place::File))
    }

    fn read_only<T>(&self) -> io::Result<T> {
        Err(BucketError::ReadOnly(self.path.display().to_string()).into())
    }
}

impl Disk for TierFiles {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        match self.place(path)? {
            _ if access != Access::Read => self.read_only(),
            Place::File(file) => Ok(Arc::new(ReadOnlyFile(file))),
            Place::Root | Place::Log(_) => Err(ErrorKind::IsADirectory.into()),
            Place::Nothing => Err(not_found()),
        }
    }

    /// A folder whose manifest is damaged has no known files, and is left out.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirectoryEntry>> {
        let (names, is_dir): (Vec<String>, _) = match self.place(dir)? {
            Place::Root => (
                self.folders.iter().filter(|(_, it)| it.is_ok()).map(|(name, _)| name.clone()).collect(),
                true,
            ),
            Place::Log(log) => (log.file_names().map_err(io::Error::other)?, false),
            Place::File(_) => return Err(ErrorKind::NotADirectory.into()),
            Place::Nothing => return Err(not_found()),
        };
        Ok(names.into_iter().map(|name| DirectoryEntry { name, is_dir }).collect())
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>> {
        let len = match self.place(path)? {
            Place::Root | Place::Log(_) => 0,
            Place::File(file) => file.len()?,
            Place::Nothing => return Ok(None),
        };
        Ok(Some(FileStat { len, modified_ms: 0 }))
    }

    fn create_dir(&self, _: &Path) -> io::Result<()> {
        self.read_only()
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        self.read_only()
    }

    fn remove_file(&self, _: &Path) -> io::Result<()> {
        self.read_only()
    }

    fn remove_dir(&self, _: &Path) -> io::Result<()> {
        self.read_only()
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        self.read_only()
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        self.read_only().map_err(|source| LockError::Io { path: path.to_owned(), source })
    }

    fn may_change(&self, _: &Path) -> bool {
        self.view.has_changed.load(Ordering::Relaxed)
    }

    fn has_checksums(&self, _: &Path) -> bool {
        !self.view.failures.skips_damage()
    }

    fn space(&self, _: &Path) -> io::Result<DiskSpace> {
        Ok(DiskSpace::UNKNOWN)
    }

    fn stats(&self) -> &DiskStats {
        &self.stats
    }
}

#[derive(Debug)]
struct ReadOnlyFile(Arc<dyn ReadFile>);

impl ReadFile for ReadOnlyFile {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn lacks_object(&self) -> bool {
        self.0.lacks_object()
    }

    fn read_some_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.0.read_some_at(buffer, position)
    }
}

impl DiskFile for ReadOnlyFile {
    fn write_at(&self, _: &mut [IoSlice<'_>], _: u64) -> io::Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

//! A disk that shows the host's files, and keeps all changes to itself. A broker on it formats, recovers and decides as
//! it would in the real directory, which is only ever opened for reading.

mod file;

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::fs::{AtFlags, CWD, accessat};
use rustix::io::Errno;

use self::file::{Content, OverlayFile, Written};
use super::location::or_dot;
use super::{
    Access, DirectoryEntry, Disk, DiskFile, DiskLock, DiskSpace, DiskStats, FileStat, LockError, RealDisk,
};

#[derive(Debug)]
pub struct OverlayDisk {
    host: Arc<dyn Disk>,
    entries: Mutex<Entries>,
    written: Arc<Written>,
    /// Whether a change fails where it would on the host.
    checks_access: bool,
}

/// What a path leads to.
#[derive(Debug, Clone)]
enum Entry {
    /// Whatever the host has at this path, which is another one after a rename.
    OfHost(PathBuf),
    /// A file that has been opened.
    File(Arc<Mutex<Content>>),
    NewDirectory,
    Missing,
}

/// The paths that have been opened or changed. Any other follows from its nearest ancestor here.
#[derive(Debug, Default)]
struct Entries(BTreeMap<PathBuf, Entry>);

impl Entries {
    fn at(&self, path: &Path) -> Entry {
        if let Some(entry) = self.0.get(path) {
            return entry.clone();
        }
        match path.ancestors().find_map(|ancestor| self.0.get_key_value(ancestor)) {
            Some((ancestor, Entry::OfHost(original))) => Entry::OfHost(moved(path, ancestor, original)),
            Some(_) => Entry::Missing,
            None => Entry::OfHost(or_dot(path).to_owned()),
        }
    }

    fn below(&self, dir: &Path) -> impl Iterator<Item = &PathBuf> {
        let later = self.0.range::<Path, _>((Bound::Excluded(dir), Bound::Unbounded));
        later.map(|(path, _)| path).take_while(move |path| path.starts_with(dir))
    }

    /// Returns the entries that were below `path`.
    fn replace(&mut self, path: &Path, entry: Entry) -> Vec<(PathBuf, Entry)> {
        self.0.insert(path.to_owned(), entry);
        let below: Vec<PathBuf> = self.below(path).cloned().collect();
        below.iter().filter_map(|path| self.0.remove_entry(path)).collect()
    }
}

/// `path` with `to` in place of its ancestor `from`.
fn moved(path: &Path, from: &Path, to: &Path) -> PathBuf {
    to.components().chain(path.components().skip(from.components().count())).collect()
}

/// Fails as a write to the host's file or directory would, for its permissions or a read-only mount.
pub fn check_write_access(path: &Path) -> io::Result<()> {
    match accessat(CWD, path, rustix::fs::Access::WRITE_OK, AtFlags::empty()) {
        Err(error @ (Errno::ACCESS | Errno::PERM | Errno::ROFS)) => Err(error.into()),
        _ => Ok(()),
    }
}

impl OverlayDisk {
    pub fn new() -> Arc<Self> {
        Self::over(RealDisk::new(), true)
    }

    /// For a user who may only read the files.
    pub(crate) fn for_reader(host: Arc<dyn Disk>) -> Arc<Self> {
        Self::over(host, false)
    }

    fn over(host: Arc<dyn Disk>, checks_access: bool) -> Arc<Self> {
        Arc::new(Self { host, entries: Mutex::default(), written: Arc::default(), checks_access })
    }

    /// Why its temporary file could not be written. The real directory would have had no such failure.
    pub fn failure(&self) -> Option<&str> {
        self.written.failure.get().map(String::as_str)
    }

    fn stat_of(&self, entry: &Entry) -> io::Result<Option<FileStat>> {
        match entry {
            Entry::OfHost(path) => self.host.stat(path),
            Entry::File(content) => Ok(Some(content.lock().stat)),
            Entry::NewDirectory => Ok(Some(Content::empty().stat)),
            Entry::Missing => Ok(None),
        }
    }

    fn is_special_entry(&self, entry: &Entry) -> io::Result<bool> {
        match entry {
            Entry::OfHost(path) => self.host.is_special(path),
            entry => Ok(matches!(entry, Entry::NewDirectory)),
        }
    }

    /// Fails unless `path` could be created in its parent.
    fn check_parent(&self, entries: &Entries, path: &Path) -> io::Result<()> {
        let parent = entries.at(path.parent().unwrap_or(path));
        self.stat_of(&parent)?.ok_or(Errno::NOENT)?;
        match parent {
            Entry::OfHost(parent) if self.checks_access => check_write_access(&parent),
            _ => Ok(()),
        }
    }

    fn content_at(&self, path: &Path, access: Access) -> io::Result<Arc<Mutex<Content>>> {
        let mut entries = self.entries.lock();
        let entry = entries.at(path);
        if self.is_special_entry(&entry)? {
            return Err(Errno::ISDIR.into());
        }
        let content = match (self.stat_of(&entry)?, entry) {
            (_, Entry::File(content)) => return Ok(content),
            (Some(stat), Entry::OfHost(original)) => Content::of_host(original, stat),
            _ if matches!(access, Access::Read | Access::Write) => return Err(Errno::NOENT.into()),
            _ => {
                self.check_parent(&entries, path)?;
                Content::empty()
            }
        };
        let content = Arc::new(Mutex::new(content));
        entries.replace(path, Entry::File(Arc::clone(&content)));
        Ok(content)
    }
}

/// No other process sees this disk, so there is nobody to exclude.
#[derive(Debug)]
struct NoLock;

impl DiskLock for NoLock {}

impl Disk for OverlayDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        let content = self.content_at(path, access)?;
        let original_path = content.lock().original.clone();
        let mut file = OverlayFile { original: None, content, written: Arc::clone(&self.written) };
        if let Some(original_path) = original_path {
            if self.checks_access && matches!(access, Access::Write | Access::Create) {
                check_write_access(&original_path)?;
            }
            file.original = Some(self.host.open(&original_path, Access::Read)?);
        }
        if access == Access::Replace {
            file.set_len(0)?;
        }
        Ok(Arc::new(file))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirectoryEntry>> {
        let entries = self.entries.lock();
        let mut listed = match entries.at(dir) {
            Entry::OfHost(original) => self.host.list(&original)?,
            Entry::NewDirectory => Vec::new(),
            Entry::File(_) => return Err(Errno::NOTDIR.into()),
            Entry::Missing => return Err(Errno::NOENT.into()),
        };
        listed.retain(|entry| !entries.0.contains_key(&dir.join(&entry.name)));
        for path in entries.below(dir).filter(|path| path.parent() == Some(dir)) {
            let entry = entries.at(path);
            if !matches!(entry, Entry::Missing) {
                let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
                listed.push(DirectoryEntry { name, is_dir: self.is_special_entry(&entry)? });
            }
        }
        Ok(listed)
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>> {
        let entry = self.entries.lock().at(path);
        self.stat_of(&entry)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        let mut entries = self.entries.lock();
        for dir in Vec::from_iter(path.ancestors()).into_iter().rev() {
            let entry = entries.at(dir);
            if self.stat_of(&entry)?.is_none() {
                self.check_parent(&entries, dir)?;
                entries.replace(dir, Entry::NewDirectory);
            } else if !self.is_special_entry(&entry)? {
                return Err(Errno::EXIST.into());
            }
        }
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut entries = self.entries.lock();
        let entry = entries.at(from);
        self.stat_of(&entry)?.ok_or(Errno::NOENT)?;
        self.check_parent(&entries, to)?;
        let below = entries.replace(from, Entry::Missing);
        entries.replace(to, entry);
        entries.0.extend(below.into_iter().map(|(path, entry)| (moved(&path, from, to), entry)));
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.remove_dir(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.entries.lock().replace(path, Entry::Missing);
        Ok(())
    }

    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        self.open(path, Access::Create).map_err(|source| LockError::Io { path: path.to_owned(), source })?;
        Ok(Box::new(NoLock))
    }

    fn is_special(&self, path: &Path) -> io::Result<bool> {
        let entry = self.entries.lock().at(path);
        self.is_special_entry(&entry)
    }

    /// A new directory would be on the file system of its parent.
    fn space(&self, dir: &Path) -> io::Result<DiskSpace> {
        match (self.host.space(or_dot(dir)), dir.parent()) {
            (Err(error), Some(parent)) if error.kind() == ErrorKind::NotFound => self.space(parent),
            (space, _) => space,
        }
    }

    fn is_overlay(&self) -> bool {
        true
    }

    fn stats(&self) -> &DiskStats {
        self.host.stats()
    }

    fn is_near_open_files_limit(&self) -> bool {
        self.host.is_near_open_files_limit()
    }

    fn has_many_open_files(&self) -> bool {
        self.host.has_many_open_files()
    }
}

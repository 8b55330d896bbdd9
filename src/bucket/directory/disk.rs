//! The directory as a [`Disk`], with one level of subdirectories. Changes are made in memory, and send no request.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_storage::disk::{
    Access, DirectoryEntry, Disk, DiskFile, DiskLock, DiskSpace, DiskStats, FileStat, LockError,
};
use parking_lot::Mutex;

use super::content::Content;
use super::file::{OpenFile, Staging};
use super::{BucketDirectory, Folder, Name, Node};
use crate::error::BucketError;
use crate::manifest;

/// What a path names. The file need not exist.
enum Place<'p> {
    Directory(Arc<Folder>),
    File(Arc<Folder>, &'p str),
    Nothing,
}

pub(crate) fn not_found() -> io::Error {
    io::Error::new(ErrorKind::NotFound, "there is nothing with this name in the bucket")
}

impl BucketDirectory {
    pub(super) fn staging(&self) -> Result<&Mutex<Staging>, BucketError> {
        self.staging.as_ref().ok_or_else(|| BucketError::ReadOnly(self.path.display().to_string()))
    }

    fn parts<'p>(&self, path: &'p Path) -> Option<Vec<&'p str>> {
        path.strip_prefix(&self.path).ok()?.iter().map(|part| part.to_str()).collect()
    }

    fn place<'p>(&self, path: &'p Path) -> io::Result<Place<'p>> {
        self.failures.check()?;
        let folder = |name: &str| self.subdirectories.lock().get(&Name::of(name)).cloned();
        Ok(match self.parts(path).as_deref() {
            Some([]) if self.staging.is_some() || !self.is_empty() => {
                Place::Directory(Arc::clone(&self.root))
            }
            Some([name]) => {
                folder(name).map_or_else(|| Place::File(Arc::clone(&self.root), name), Place::Directory)
            }
            Some([dir, name]) => folder(dir).map_or(Place::Nothing, |folder| Place::File(folder, name)),
            _ => Place::Nothing,
        })
    }

    fn node(&self, folder: &Folder, name: &str) -> io::Result<Option<Node>> {
        Ok(self.with_files(folder, |files| files.get(name).cloned())?)
    }

    pub(super) fn open_node(&self, folder: &Arc<Folder>, name: &str, node: Node) -> io::Result<OpenFile> {
        let directory = self.this.upgrade().ok_or_else(not_found)?;
        Ok(OpenFile {
            directory,
            folder: Arc::clone(folder),
            name: name.to_owned(),
            node,
            lacks_object: false.into(),
        })
    }

    /// The name of the subdirectory that `path` would be.
    fn subdirectory(&self, path: &Path) -> io::Result<Name> {
        self.staging()?;
        match self.parts(path).as_deref() {
            Some([name]) => Ok(Name::of(name)),
            _ => Err(ErrorKind::Unsupported.into()),
        }
    }

    /// Whether `path` is a directory.
    fn is_dir(&self, path: &Path) -> bool {
        matches!(self.place(path), Ok(Place::Directory(_)))
    }
}

#[derive(Debug)]
struct NoLock;

impl DiskLock for NoLock {}

impl Disk for BucketDirectory {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        if access != Access::Read {
            self.staging()?;
        }
        let (folder, name) = match self.place(path)? {
            Place::File(folder, name) => (folder, name),
            Place::Directory(_) => return Err(ErrorKind::IsADirectory.into()),
            Place::Nothing => return Err(not_found()),
        };
        let node = match access {
            Access::Read | Access::Write => self.node(&folder, name)?.ok_or_else(not_found)?,
            Access::Create | Access::Replace => {
                let modified_ms = self.store.clock.now_ms();
                let new =
                    || Arc::new(Mutex::new(Content { modified_ms, is_changed: true, ..Content::default() }));
                self.with_files(&folder, |files| {
                    Arc::clone(files.entry(name.to_owned()).or_insert_with(new))
                })?
            }
        };
        if access == Access::Replace {
            node.lock().set_len(0);
        }
        Ok(Arc::new(self.open_node(&folder, name, node)?))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirectoryEntry>> {
        let folder = match self.place(dir)? {
            Place::Directory(folder) => folder,
            Place::File(folder, name) if self.node(&folder, name)?.is_some() => {
                return Err(ErrorKind::NotADirectory.into());
            }
            _ => return Err(not_found()),
        };
        let entry = |name: &String, is_dir| DirectoryEntry { name: name.clone(), is_dir };
        let mut entries: Vec<_> =
            self.with_files(&folder, |files| files.keys().map(|name| entry(name, false)).collect())?;
        if Arc::ptr_eq(&folder, &self.root) {
            entries.extend(self.subdirectories.lock().keys().map(|name| entry(&name.whole, true)));
        }
        Ok(entries)
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>> {
        Ok(match self.place(path)? {
            Place::Directory(_) => Some(FileStat { len: 0, modified_ms: 0 }),
            Place::File(folder, name) => self.node(&folder, name)?.map(|node| {
                let content = node.lock();
                FileStat { len: content.len(), modified_ms: content.modified_ms }
            }),
            Place::Nothing => None,
        })
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        if !self.is_dir(path) {
            let name = self.subdirectory(path)?;
            let folder = Folder::new(manifest::new_folder(&name.whole), None, Some(BTreeMap::new()));
            self.subdirectories.lock().insert(name, folder);
        }
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.staging()?;
        match (self.place(from)?, self.place(to)?) {
            (Place::Directory(folder), _) => {
                let (from, to) = (self.subdirectory(from)?, self.subdirectory(to)?);
                let mut all = self.subdirectories.lock();
                all.remove(&from);
                all.insert(to, folder);
            }
            (Place::File(source, from), Place::File(target, to)) => {
                let node = self.with_files(&source, |files| files.remove(from))?.ok_or_else(not_found)?;
                let replaced = self.with_files(&target, |files| files.insert(to.to_owned(), node))?;
                replaced.into_iter().for_each(|node| node.lock().is_removed = true);
            }
            _ => return Err(not_found()),
        }
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.staging()?;
        if let Place::File(folder, name) = self.place(path)?
            && let Some(node) = self.with_files(&folder, |files| files.remove(name))?
        {
            node.lock().is_removed = true;
        }
        Ok(())
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        let name = self.subdirectory(path)?;
        self.subdirectories.lock().remove(&name);
        Ok(())
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    /// The manifest decides between writers.
    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        self.staging().map_err(|error| LockError::Io { path: path.to_owned(), source: error.into() })?;
        Ok(Box::new(NoLock))
    }

    fn may_change(&self, _: &Path) -> bool {
        self.has_changed.load(Ordering::Relaxed)
    }

    fn has_checksums(&self, _: &Path) -> bool {
        !self.is_plain && !self.failures.skips_damage()
    }

    fn space(&self, _: &Path) -> io::Result<DiskSpace> {
        Ok(DiskSpace::UNKNOWN)
    }

    fn stats(&self) -> &DiskStats {
        &self.stats
    }
}

//! The files of a directory as they were when it was listed.
//!
//! The cleaner may merge a segment into one that has been dumped already. So the files of a compacted log that is in use are
//! opened at once. Those of other logs are not, because a paused dump would keep retention from freeing their space.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use klamm_log_reader::{CleanupPolicy, State, is_log_directory};
use klamm_storage::DirKind;
use klamm_storage::disk::{Access, Disk, ReadFile};
use klamm_storage::listing::{Listing, Role};
use klamm_storage::log_files::Suffix;
use klamm_types::{Offset, TopicPartition};
use klamm_verify::{DirectoryInfo, KnownMetadata, situation_of};

use crate::verify::metadata;

/// How often the files are opened, if the cleaner keeps changing them meanwhile.
const ATTEMPTS_MAX: usize = 100;

#[derive(Debug, Default)]
pub(super) struct Folder {
    pub(super) listing: Listing,
    open: BTreeMap<(Offset, Suffix), Arc<dyn ReadFile>>,
}

impl Folder {
    /// `may_be_cleaned` is asked only about a log with sealed segments.
    pub(super) fn read(
        disk: &dyn Disk,
        dir: &Path,
        may_be_cleaned: impl FnOnce() -> bool,
    ) -> io::Result<Self> {
        let mut listing = Listing::read(disk, dir)?;
        let opens_all = listing.bases(Suffix::Log).len() > 1 && may_be_cleaned();
        let mut attempts = 0;
        loop {
            let mut folder = Self { listing, open: BTreeMap::new() };
            let is_complete = folder.open_files(disk, dir, opens_all);
            attempts += 1;
            if !opens_all || attempts == ATTEMPTS_MAX || (is_complete && folder.is_unchanged(disk, dir)) {
                return Ok(folder);
            }
            listing = Listing::read(disk, dir)?;
        }
    }

    /// The file, if it was opened with the listing. Every `.swap` file of the log is.
    pub(super) fn file(&self, base: Offset, suffix: Suffix) -> Option<Arc<dyn ReadFile>> {
        self.open.get(&(base, suffix)).cloned()
    }

    /// Returns false if one has gone. Other errors are reported when the file is dumped.
    fn open_files(&mut self, disk: &dyn Disk, dir: &Path, opens_all: bool) -> bool {
        for entry in &self.listing.entries {
            let Role::Current(base, suffix) = entry.role else { continue };
            if entry.swapped().is_some() || (opens_all && !disk.is_near_open_files_limit()) {
                match disk.open(&dir.join(&entry.name), Access::Read) {
                    Ok(file) => _ = self.open.insert((base, suffix), file),
                    Err(error) if error.kind() == io::ErrorKind::NotFound => return false,
                    Err(_) => {}
                }
            }
        }
        true
    }

    /// Whether every sealed segment still has its name and size, so that no swap came between it and another file.
    fn is_unchanged(&self, disk: &dyn Disk, dir: &Path) -> bool {
        let active = self.listing.bases(Suffix::Log).pop_last();
        self.listing.entries.iter().all(|entry| {
            let Role::Current(base, Suffix::Log) = entry.role else { return true };
            let Some(file) = self.file(base, Suffix::Log) else { return true };
            let stat = disk.stat(&dir.join(&entry.name)).ok().flatten();
            Some(base) == active || stat.map(|stat| stat.len) == file.len().ok()
        })
    }
}

/// What a log directory says about its partitions.
#[derive(Debug)]
pub(super) struct LogDirectory {
    disk: Arc<dyn Disk>,
    pub(super) facts: DirectoryInfo,
    /// The metadata log, read only if it is needed.
    known: OnceCell<Option<KnownMetadata>>,
}

impl LogDirectory {
    pub(super) fn read(disk: &Arc<dyn Disk>, path: &Path) -> Option<Self> {
        is_log_directory(&**disk, path).ok().filter(|is_one| *is_one)?;
        let facts = DirectoryInfo::read(&**disk, path, None).ok()?;
        Some(Self { disk: Arc::clone(disk), facts, known: OnceCell::new() })
    }

    pub(super) fn known(&self) -> Option<&KnownMetadata> {
        let read = || metadata::read(&self.disk, self.facts.path()).map(|(known, _)| known);
        self.known.get_or_init(read).as_ref().filter(|known| !known.is_unreadable)
    }

    /// Whether a cleaner may be at work on the partition.
    pub(super) fn may_clean(&self, partition: &TopicPartition) -> bool {
        self.facts.state() == State::Running
            && situation_of(partition, DirKind::Current, self.known()).policy() != CleanupPolicy::Delete
    }
}

/// Reads each log directory once.
#[derive(Debug, Default)]
pub(super) struct LogDirectories(RefCell<BTreeMap<PathBuf, Option<Rc<LogDirectory>>>>);

impl LogDirectories {
    /// The one that contains the partition directory `dir`.
    pub(super) fn around(&self, disk: &Arc<dyn Disk>, dir: &Path) -> Option<Rc<LogDirectory>> {
        let dir = klamm_bucket::absolute(dir).ok()?;
        let parent = dir.parent()?;
        let read = || LogDirectory::read(disk, parent).map(Rc::new);
        self.0.borrow_mut().entry(parent.to_owned()).or_insert_with(read).clone()
    }
}

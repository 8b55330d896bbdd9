//! A disk on which the segments of a crashed node have what only its journal has. It lies below all readers, and changes no file.
//!
//! A running broker holds a lock on its journal, and its segments are complete. A start writes the journal back and removes it
//! before it changes anything else, so the view of a segment ends when the journal does.

use std::collections::HashMap;
use std::fmt;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_types::{METADATA_TOPIC, TopicPartition};
use parking_lot::Mutex;

use super::contents::{Contents, JournalDamage, Piece, open_sources};
use super::entry::SegmentName;
use super::redo::Redo;
use super::scan::salt_of;
use crate::checkpoint::{LOCK_FILE, META_PROPERTIES_FILE};
use crate::disk::{
    Access, DirectoryEntry, Disk, DiskFile, DiskLock, DiskSpace, DiskStats, FileStat, LockError, Permissions,
    ReadFile,
};
use crate::log_files::{Suffix, parse_file_name};

/// Why a reader may lack acknowledged records.
#[derive(Debug)]
pub enum JournalProblem<'a> {
    Damaged(&'a JournalDamage),
    /// The reader gets the error too, but may take it for a file that it can do without.
    Unreadable(&'a io::Error),
}

pub trait JournalListener: fmt::Debug + Send + Sync {
    fn on_journal_problem(&self, problem: JournalProblem<'_>);
}

#[derive(Debug)]
pub struct JournalView {
    host: Arc<dyn Disk>,
    listener: Option<Arc<dyn JournalListener>>,
    /// By log directory. No reader outlasts a power failure, so a directory that has no journal of a crash never gets one that matters.
    journals: Mutex<HashMap<PathBuf, Option<Arc<Redo>>>>,
    /// Whether the parent of a partition's folder is a log directory.
    parents: Mutex<HashMap<PathBuf, bool>>,
    /// By the path of a segment that has entries.
    patches: Mutex<HashMap<PathBuf, Option<Arc<Patch>>>>,
}

/// What one segment lacks.
#[derive(Debug)]
struct Patch {
    host: Arc<dyn Disk>,
    redo: Arc<Redo>,
    /// Not empty.
    pieces: Vec<Piece>,
}

impl JournalView {
    pub fn over(host: Arc<dyn Disk>, listener: Option<Arc<dyn JournalListener>>) -> Arc<Self> {
        Arc::new(Self {
            host,
            listener,
            journals: Mutex::default(),
            parents: Mutex::default(),
            patches: Mutex::default(),
        })
    }

    fn report(&self, problem: JournalProblem<'_>) {
        if let Some(listener) = &self.listener {
            listener.on_journal_problem(problem);
        }
    }

    /// The log directory and the name of a partition's segment.
    fn locate(&self, path: &Path) -> Option<(PathBuf, SegmentName)> {
        path.extension().filter(|extension| *extension == "log")?;
        let named = parse_path(path);
        if named.as_ref().is_some_and(|(parent, _)| self.is_log_directory(parent)) {
            return named;
        }
        // The path may be relative to the folder, or be in a link to it.
        path.canonicalize().ok().and_then(|real| parse_path(&real)).or(named)
    }

    fn is_log_directory(&self, parent: &Path) -> bool {
        let has_properties = || matches!(self.host.stat(&parent.join(META_PROPERTIES_FILE)), Ok(Some(_)));
        *self.parents.lock().entry(parent.to_owned()).or_insert_with(has_properties)
    }

    fn patch_of(&self, path: &Path) -> io::Result<Option<Arc<Patch>>> {
        let Some((directory, segment)) = self.locate(path) else { return Ok(None) };
        if segment.partition.topic.as_str() == METADATA_TOPIC {
            return Ok(None);
        }
        let Some(redo) = self.journal_in(&directory)? else { return Ok(None) };
        if let Some(known) = self.patches.lock().get(path) {
            return Ok(known.clone());
        }
        let Some(plan) = redo.plan(&segment)? else { return Ok(None) };
        let damage = plan.damage(path);
        let patch = Patch { host: Arc::clone(&self.host), redo, pieces: plan.missing };
        if let Some(damage) = damage
            && has_journal(&*self.host, &patch.redo)
        {
            self.report(JournalProblem::Damaged(&damage));
        }
        let patch = (!patch.pieces.is_empty()).then(|| Arc::new(patch));
        self.patches.lock().insert(path.to_owned(), patch.clone());
        Ok(patch)
    }

    fn journal_in(&self, directory: &Path) -> io::Result<Option<Arc<Redo>>> {
        let mut journals = self.journals.lock();
        if let Some(known) = journals.get(directory) {
            return Ok(known.clone());
        }
        let redo = journal_of_crash(&self.host, directory)
            .inspect_err(|error| self.report(JournalProblem::Unreadable(error)))?;
        for damage in redo.iter().flat_map(|redo| redo.contents.damage()) {
            self.report(JournalProblem::Damaged(&damage));
        }
        Ok(journals.entry(directory.to_owned()).or_insert(redo.map(Arc::new)).clone())
    }
}

/// All damage of the journal that a crash has left in `directory`.
pub fn check_journal(disk: &Arc<dyn Disk>, directory: &Path) -> io::Result<Vec<JournalDamage>> {
    let Some(redo) = journal_of_crash(disk, directory)? else { return Ok(Vec::new()) };
    let mut damage = redo.contents.damage();
    for segment in redo.contents.segments.keys() {
        damage.extend(redo.plan(segment)?.and_then(|plan| plan.damage(&segment.path_in(directory))));
    }
    Ok(if has_journal(&**disk, &redo) { damage } else { Vec::new() })
}

fn journal_of_crash(disk: &Arc<dyn Disk>, directory: &Path) -> io::Result<Option<Redo>> {
    let sources = match open_sources(&**disk, directory) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            let is_running = disk.is_locked(&directory.join(LOCK_FILE)).unwrap_or(false);
            return if is_running { Ok(None) } else { Err(error) };
        }
        sources => sources?,
    };
    if sources.is_empty() || sources.iter().any(|source| source.file.is_held()) {
        return Ok(None);
    }
    Redo::new(disk, directory, Contents::read(sources)?).map(Some)
}

/// Whether the files that were read are still there. The last to go is the newer one.
fn has_journal(disk: &dyn Disk, redo: &Redo) -> bool {
    redo.contents.sources.iter().filter(|source| source.salt.is_some()).all(|source| {
        let salt = disk.open(&source.path, Access::Read).and_then(|file| salt_of(&*file));
        // After another error, the bytes are still right unless a broker has truncated them.
        salt.map_or_else(|error| error.kind() != io::ErrorKind::NotFound, |salt| salt == source.salt)
    })
}

fn parse_path(path: &Path) -> Option<(PathBuf, SegmentName)> {
    let (base, Suffix::Log) = parse_file_name(path.file_name()?.to_str()?)? else { return None };
    let folder = path.parent()?;
    let partition = TopicPartition::from_dir_name(folder.file_name()?.to_str()?)?;
    Some((folder.parent()?.to_owned(), SegmentName { partition, base }))
}

impl Patch {
    /// The length of the segment, which has `host_len` bytes on the disk.
    fn len(&self, host_len: u64) -> u64 {
        let end = self.pieces.last().map_or(0, Piece::end);
        if end > host_len && has_journal(&*self.host, &self.redo) { end } else { host_len }
    }
}

#[derive(Debug)]
struct PatchedFile {
    host: Arc<dyn DiskFile>,
    patch: Arc<Patch>,
}

impl ReadFile for PatchedFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.patch.len(self.host.len()?))
    }

    fn read_some_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let Patch { host, redo, pieces } = &*self.patch;
        let mut filled = self.host.read_at(buffer, position)?;
        let end = position + buffer.len() as u64;
        let first = pieces.partition_point(|piece| piece.end() <= position);
        let count = pieces[first..].partition_point(|piece| piece.placement.position < end);
        if count == 0 || !has_journal(&**host, redo) {
            // A start may have written the bytes back since the first read.
            return if count == 0 { Ok(filled) } else { self.host.read_at(buffer, position) };
        }
        for piece in &pieces[first..first + count] {
            let start = piece.placement.position;
            let within = start.max(position)..piece.end().min(end);
            let bytes = redo.contents.bytes_of(piece)?;
            let from = &bytes[(within.start - start) as usize..(within.end - start) as usize];
            buffer[(within.start - position) as usize..][..from.len()].copy_from_slice(from);
            filled = filled.max((within.end - position) as usize);
        }
        Ok(filled)
    }
}

impl DiskFile for PatchedFile {
    fn write_at(&self, _: &mut [IoSlice<'_>], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync(&self) -> io::Result<()> {
        self.host.sync()
    }

    fn permissions(&self) -> io::Result<Option<Permissions>> {
        self.host.permissions()
    }
}

impl Disk for JournalView {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        let host = self.host.open(path, access)?;
        if access != Access::Read {
            return Ok(host);
        }
        Ok(match self.patch_of(path)? {
            Some(patch) => Arc::new(PatchedFile { host, patch }),
            None => host,
        })
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>> {
        let Some(stat) = self.host.stat(path)? else { return Ok(None) };
        let Some(patch) = self.patch_of(path)? else { return Ok(Some(stat)) };
        let len = patch.len(stat.len);
        if len > stat.len {
            return Ok(Some(FileStat { len, ..stat }));
        }
        // A start may have written the bytes back since the first call.
        self.host.stat(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirectoryEntry>> {
        self.host.list(dir)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.host.create_dir(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.host.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.host.remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.host.remove_dir(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.host.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        self.host.lock(path)
    }

    fn is_locked(&self, path: &Path) -> io::Result<bool> {
        self.host.is_locked(path)
    }

    fn is_special(&self, path: &Path) -> io::Result<bool> {
        self.host.is_special(path)
    }

    fn space(&self, dir: &Path) -> io::Result<DiskSpace> {
        self.host.space(dir)
    }

    fn stats(&self) -> &DiskStats {
        self.host.stats()
    }

    fn is_near_open_files_limit(&self) -> bool {
        self.host.is_near_open_files_limit()
    }
}

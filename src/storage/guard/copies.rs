//! Files that are only copies. If one is refused for lack of space, that copy is given up, and the directory stays online.
//!
//! | A copy is | Written by |
//! |---|---|
//! | A file named `.cleaned`, `.kept` or `.part` | The cleaner; recovery and truncations; metadata snapshots |
//! | A folder named `-future` or `-delete` | A move between log directories; a follower that fetches its log again |
//! | A partition's folder while it is being created, or an optional file | [`DirectoryHealth::as_copy`] |
//!
//! A copy never gets the reserve, and is given up too if another write is refused. It then loses its unsynced bytes at once, as
//! in a power failure. Until its writer has removed it, it can be neither written, synced nor renamed, so it never takes effect.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use klamm_workers::{Operand, disk_operation};
use parking_lot::{Mutex, RwLock};

use super::DirectoryHealth;
use super::garbage::kind_of;
use crate::copy_space::NoSpace;
use crate::disk::{Access, Shortage};
use crate::error::is_out_of_space;
use crate::kept::KEPT_SUFFIX;
use crate::log_files::CLEANED_SUFFIX;
use crate::partition_dir::DirKind;

const PART_SUFFIX: &str = ".part";

/// A copy is known by the path of its file or folder.
#[derive(Debug, Default)]
pub(super) struct Copies {
    state: Mutex<State>,
    /// Shared by the writes of copies. Exclusive while room is made for another write, which they would take.
    writing: RwLock<()>,
}

#[derive(Debug, Default)]
struct State {
    given_up: BTreeMap<PathBuf, NoSpace>,
    /// For each large file, its copy and the position of its first unsynced byte.
    unsynced: BTreeMap<PathBuf, (PathBuf, u64)>,
    /// See [`DirectoryHealth::as_copy`].
    being_created: BTreeSet<PathBuf>,
    /// Folders that only hold room.
    placeholders: BTreeSet<PathBuf>,
}

impl Copies {
    /// Fails if `path` is a copy that was given up, or lies in one.
    pub(super) fn check(&self, path: &Path) -> io::Result<()> {
        self.state.lock().check(path)
    }

    /// `path` has been removed or renamed.
    pub(super) fn forget(&self, path: &Path) {
        let mut state = self.state.lock();
        state.given_up.retain(|copy, _| !copy.starts_with(path));
        state.unsynced.retain(|file, _| !file.starts_with(path));
        state.placeholders.remove(path);
    }

    pub(super) fn note_write(&self, copy: &Path, file: &Path, position: u64) {
        // A small file is not worth truncating, and some of those are never synced.
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        if name.contains(".log") || name.ends_with(PART_SUFFIX) {
            self.state.lock().unsynced.entry(file.to_owned()).or_insert((copy.to_owned(), position));
        }
    }

    /// Fails if the copy was given up during the sync.
    pub(super) fn note_sync(&self, file: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.unsynced.remove(file);
        state.check(file)
    }
}

impl State {
    fn check(&self, path: &Path) -> io::Result<()> {
        let found = self.given_up.iter().find(|(copy, _)| path.starts_with(copy));
        found.map_or(Ok(()), |(_, lack)| Err((*lack).into()))
    }
}

impl DirectoryHealth {
    /// The copy that `path` is or belongs to.
    pub(super) fn copy_of(&self, path: &Path) -> Option<PathBuf> {
        let folder = self.directory.join(path.strip_prefix(&self.directory).ok()?.iter().next()?);
        let is_second_log = matches!(kind_of(&folder), Some(DirKind::Future | DirKind::Deleted));
        if is_second_log || self.copies.state.lock().being_created.contains(&folder) {
            return Some(folder);
        }
        let name = path.file_name()?.to_str()?;
        let is_copy = [CLEANED_SUFFIX, KEPT_SUFFIX, PART_SUFFIX].iter().any(|suffix| name.ends_with(suffix));
        is_copy.then(|| path.to_owned())
    }

    /// Treats an `entry` of the log directory as a copy while `create` runs, which must leave no file of it open.
    pub(crate) fn as_copy<T>(&self, entry: &Path, create: impl FnOnce() -> T) -> T {
        self.copies.state.lock().being_created.insert(entry.to_owned());
        let created = create();
        self.copies.state.lock().being_created.remove(entry);
        created
    }

    /// Lets any refused write remove `folder`, whose name must be that of a copy.
    pub(crate) fn note_placeholder(&self, folder: &Path) {
        self.copies.state.lock().placeholders.insert(folder.to_owned());
    }

    /// Fails if that copy was given up.
    pub(crate) fn check_copy(&self, copy: &Path) -> io::Result<()> {
        self.copies.check(copy)
    }

    /// Whether a future log was given up, and is still there. Only a recovery could continue it.
    pub(crate) fn has_broken_future_log(&self) -> bool {
        self.copies.state.lock().given_up.keys().any(|copy| kind_of(copy) == Some(DirKind::Future))
    }

    /// Like [`Self::write_op`], for a file or folder of `copy`.
    pub(super) fn copy_op<T>(
        &self,
        what: &'static str,
        path: &Path,
        copy: &Path,
        op: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        self.check()?;
        let outcome = disk_operation(what, Operand::Path(path), || {
            // A sync may take long, and is checked again afterwards.
            let _writing = (what != "sync").then(|| self.copies.writing.read());
            self.copies.check(copy)?;
            op().map_err(|error| {
                let lack = match what {
                    "create" => NoSpace::of_creation(&error, &*self.disk, &self.directory),
                    _ => NoSpace::of_refusal(&error),
                };
                let Some(lack) = lack else { return error };
                self.give_up(copy, lack);
                lack.into()
            })
        });
        match outcome {
            Err(error) if NoSpace::in_error(&error).is_some() => Err(error),
            outcome => self.write_op(what, path, || outcome),
        }
    }

    /// Runs `write`, which must be repeatable. If it is refused, it gets the room of the copies, and then the reserve.
    pub(super) fn with_room<T>(&self, mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        let error = match write() {
            Err(error) if is_out_of_space(&error) => error,
            outcome => return outcome,
        };
        let _no_copy = self.copies.writing.write();
        if self.give_up_all() {
            match write() {
                Err(error) if is_out_of_space(&error) => {}
                outcome => return outcome,
            }
        }
        self.budget.with_reserve(error, write)
    }

    /// Returns whether there was a copy that may have freed something.
    fn give_up_all(&self) -> bool {
        let mut state = self.copies.state.lock();
        let placeholders = std::mem::take(&mut state.placeholders);
        let mut copies: BTreeSet<PathBuf> = state.unsynced.values().map(|(copy, _)| copy.clone()).collect();
        copies.extend(placeholders.iter().cloned());
        // Under this lock, so that none of them is synced and takes effect in between.
        for copy in &copies {
            state.given_up.entry(copy.clone()).or_insert(NoSpace::refused(Shortage::Refused));
        }
        drop(state);
        for copy in &copies {
            self.drop_unsynced_bytes(copy);
        }
        for folder in &placeholders {
            // Its owner removes it too.
            let _ = self.disk.remove_dir(folder);
        }
        !copies.is_empty()
    }

    fn give_up(&self, copy: &Path, lack: NoSpace) {
        self.copies.state.lock().given_up.entry(copy.to_owned()).or_insert(lack);
        self.drop_unsynced_bytes(copy);
    }

    /// A removal frees nothing while the writer has the file open.
    fn drop_unsynced_bytes(&self, copy: &Path) {
        let files = Vec::from_iter(self.copies.state.lock().unsynced.extract_if(.., |_, (of, _)| of == copy));
        self.segments.forget(copy);
        for (path, (_, position)) in files {
            // Over its quota, Btrfs may refuse even this. The writer then frees the space by the removal.
            let _ = self.disk.open(&path, Access::Write).and_then(|file| file.set_len(position));
        }
    }
}

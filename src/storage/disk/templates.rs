//! Finds the existing file whose owner and mode a new one takes, so that access does not depend on who writes.
//!
//! The template of a draft is the file that it will replace. In another user's directory, root uses the newest file or folder
//! of the same kind, or else `meta.properties`. A link is never a template.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};

use klamm_types::Order as _;
use parking_lot::Mutex;
use rustix::fs::{FileType, Stat, fstat};

use super::links::is_root;
use super::location::{Location, OpenDirectory, is_directory};
use super::owner::{NewEntry, OTHERS_WRITE, Ownership, SET_GROUP_ID, has_other_writers, is_shared_mode};
use crate::checkpoint::{LOCK_FILE, META_PROPERTIES_FILE, PARTITION_METADATA_FILE};

/// The extensions of files that are renamed when they are complete.
pub(super) const DRAFTS: [&str; 3] = ["tmp", "cleaned", "part"];
const SEGMENT_KIND: &str = ".log";
/// Bounds what is remembered of deleted partitions.
const FOLDERS_MAX: usize = 10_000;

/// The names of a directory's templates, which save a listing for each new file. Modes are not cached, so a `chmod` applies
/// at once.
#[derive(Debug, Default)]
pub(super) struct TemplateNames {
    /// The newest file, by folder and kind.
    files: HashMap<PathBuf, HashMap<String, PathBuf>>,
    partition: Option<PathBuf>,
    has_listed_partitions: bool,
}

pub(super) fn is_file(found: &Stat) -> bool {
    FileType::from_raw_mode(found.st_mode) == FileType::RegularFile
}

pub(super) fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    path.extension().is_some_and(|found| extensions.iter().any(|it| found == *it))
}

/// Files of one kind differ only in the numbers in their names.
fn kind_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().replace(|it: char| it.is_ascii_digit(), "")
}

fn folder_of(path: &Path) -> &Path {
    path.parent().unwrap_or(Path::new(""))
}

/// The file that shows which user other than root writes a log directory or a backup.
pub(super) fn identifying_file(stat: impl Fn(&Path) -> Option<Stat>) -> Option<Stat> {
    let names = [META_PROPERTIES_FILE, "backup.json", LOCK_FILE];
    names.iter().filter_map(|name| stat(Path::new(name))).find(|found| is_file(found) && found.st_uid != 0)
}

/// The search for the template of one location. Paths are relative to its open directory.
pub(super) struct Templates<'a> {
    location: &'a Location<'a>,
    names: &'a Mutex<TemplateNames>,
    directory: Stat,
}

impl<'a> Templates<'a> {
    pub(super) fn new(location: &'a Location<'a>, directory: &'a OpenDirectory) -> io::Result<Self> {
        Ok(Self { location, names: &directory.template_names, directory: fstat(directory)? })
    }

    /// `None` leaves the entry to the umask and [`NewEntry::inherit`]. Only a draft can get more than `mode_max`.
    pub(super) fn for_new(&self, entry: NewEntry, mode_max: u32) -> Option<Ownership> {
        let path = self.location.path();
        let is_draft = entry == NewEntry::File && has_extension(path, &DRAFTS);
        if is_draft && let Some(original) = self.for_draft(path) {
            return Some(original);
        }
        if !self.is_root_for_another(entry) {
            return None;
        }
        let template = match entry {
            NewEntry::Own => return None,
            NewEntry::Directory => return self.for_folder(mode_max),
            NewEntry::Private | NewEntry::Unshared => None,
            NewEntry::File if is_draft => self.of_same_kind(&path.with_extension("")),
            NewEntry::File => {
                let template = self.of_same_kind(path);
                self.remember(path);
                template
            }
        };
        let template = Ownership::of(&template.or_else(|| self.identifying_file())?);
        // The template may be read-only.
        Some(Ownership { mode: (template.mode | 0o600) & mode_max, ..template })
    }

    /// The file at the location, unless a stranger may have put it there to become the owner of a secret.
    pub(super) fn for_replaced_secret(&self) -> Option<Ownership> {
        let original = self.stat(self.location.path()).filter(is_file)?;
        let is_public = self.directory.st_mode & OTHERS_WRITE != 0;
        let is_trusted =
            self.is_trusted(&original) && (!is_public || original.st_uid == self.directory.st_uid);
        is_trusted.then(|| Ownership::of(&original))
    }

    fn for_draft(&self, draft: &Path) -> Option<Ownership> {
        // A member of the group cannot keep the owner, who then depends on the directory's mode.
        if is_shared_mode(self.directory.st_mode) && !is_root() {
            return None;
        }
        let mut original = Ownership::of(&self.stat(&draft.with_extension("")).filter(is_file)?);
        if has_extension(draft, &["cleaned"]) && !is_root() {
            // The cleaner opens its files again.
            original.mode |= 0o600;
        }
        Some(original)
    }

    fn for_folder(&self, mode_max: u32) -> Option<Ownership> {
        let (template, mode) = if let Some((_, partition)) = self.partition_like(self.location.path()) {
            (partition, partition.st_mode)
        } else {
            let file = self.identifying_file()?;
            let search_bits = (file.st_mode & 0o444) >> 2;
            (file, (file.st_mode & 0o666) | search_bits | (self.directory.st_mode & SET_GROUP_ID))
        };
        Some(Ownership { mode: (mode | 0o700) & (mode_max | SET_GROUP_ID), ..Ownership::of(&template) })
    }

    fn is_root_for_another(&self, entry: NewEntry) -> bool {
        let mode = self.directory.st_mode;
        // Anybody can put a `meta.properties` into /tmp.
        let is_unrelated =
            mode & OTHERS_WRITE != 0 && matches!(entry, NewEntry::Private | NewEntry::Unshared);
        if !is_root() || is_shared_mode(mode) || is_unrelated {
            return false;
        }
        self.directory.st_uid != 0 || (has_other_writers(mode) && self.identifying_file().is_some())
    }

    fn stat(&self, path: &Path) -> Option<Stat> {
        self.location.with_path(path).stat_itself()
    }

    fn identifying_file(&self) -> Option<Stat> {
        identifying_file(|name| self.stat(name))
    }

    /// Where several users create files, only those of the directory's owner and of its writer count.
    fn is_trusted(&self, found: &Stat) -> bool {
        !has_other_writers(self.directory.st_mode)
            || found.st_uid == self.directory.st_uid
            || self.identifying_file().is_some_and(|file| file.st_uid == found.st_uid)
    }

    /// What root has copied into the directory is no template: the user could not write the new file.
    fn candidate(&self, path: &Path) -> Option<Stat> {
        self.stat(path).filter(|found| found.st_uid != 0 && self.is_trusted(found))
    }

    fn list(&self, folder: &Path) -> Vec<PathBuf> {
        let entries = self.location.with_path(folder).list().unwrap_or_default();
        entries.iter().filter_map(|(name, _)| Some(folder.join(name.to_str().ok()?))).collect()
    }

    fn of_same_kind(&self, path: &Path) -> Option<Stat> {
        let folder = folder_of(path);
        let kind = kind_of(path);
        let is_kept = has_extension(path, &["kept"]);
        if !is_kept && let Some(newest) = self.newest_file(folder, &kind) {
            return Some(newest);
        }
        // Removed bytes, metadata snapshots and rebuilt indexes are as private as their log.
        if is_kept || has_extension(path, &["checkpoint"]) {
            return self.newest_file(folder, SEGMENT_KIND);
        }
        if has_extension(path, &["index", "timeindex", "timerange"])
            && let Some(segment) = self.candidate(&path.with_extension("log")).filter(is_file)
            && segment.st_size > 0
        {
            return Some(segment);
        }
        if folder.as_os_str().is_empty() {
            return None;
        }
        self.newest_file(&self.partition_like(folder)?.0, &kind)
    }

    /// The file with the highest number. A folder is listed again only when that file is gone.
    fn newest_file(&self, folder: &Path, kind: &str) -> Option<Stat> {
        let file_at = |path: &Path| self.candidate(path).filter(is_file);
        let known = self.names.lock().files.get(folder).map(|kinds| kinds.get(kind).cloned());
        if let Some(path) = known
            && let Some(found) = file_at(&path?)
        {
            return Some(found);
        }
        let mut paths = self.list(folder);
        paths.order();
        let mut kinds = HashMap::new();
        for path in paths.into_iter().rev() {
            let kind = kind_of(&path);
            if !kinds.contains_key(&kind) && file_at(&path).is_some() {
                kinds.insert(kind, path);
            }
        }
        let found = kinds.get(kind).and_then(|path| file_at(path));
        let mut names = self.names.lock();
        if names.files.len() >= FOLDERS_MAX {
            names.files.clear();
        }
        names.files.insert(folder.to_owned(), kinds);
        found
    }

    fn remember(&self, created: &Path) {
        if let Some(kinds) = self.names.lock().files.get_mut(folder_of(created)) {
            let newest = kinds.entry(kind_of(created)).or_default();
            if newest.as_path() < created {
                created.clone_into(newest);
            }
        }
    }

    /// The first partition of the same topic, which may be more private than other topics, or else the newest of any.
    fn partition_like(&self, folder: &Path) -> Option<(PathBuf, Stat)> {
        if let Some((topic, number)) = folder.to_str().and_then(|name| name.rsplit_once('-'))
            && number != "0"
        {
            let first = PathBuf::from(format!("{topic}-0"));
            if let Some(found) = self.candidate(&first).filter(is_directory) {
                return Some((first, found));
            }
        }
        self.newest_partition()
    }

    /// The partition that was created last. The metadata log does not count: it has credentials, and may be more private.
    fn newest_partition(&self) -> Option<(PathBuf, Stat)> {
        let folder_at = |path: PathBuf| self.candidate(&path).filter(is_directory).map(|found| (path, found));
        let mut names = self.names.lock();
        if names.has_listed_partitions
            && let Some(found) = folder_at(names.partition.clone()?)
        {
            return Some(found);
        }
        let mut paths = self.list(Path::new(""));
        paths.retain(|path| {
            let kind = kind_of(path);
            kind.ends_with('-') && kind != "__cluster_metadata-"
        });
        let dated = paths.into_iter().filter_map(folder_at).filter_map(|(path, found)| {
            let id = self.stat(&path.join(PARTITION_METADATA_FILE))?;
            Some(((id.st_mtime, id.st_mtime_nsec), (path, found)))
        });
        let newest = dated.max_by_key(|(created, _)| *created).map(|(_, partition)| partition);
        names.partition = newest.as_ref().map(|(path, _)| path.clone());
        names.has_listed_partitions = true;
        newest
    }
}

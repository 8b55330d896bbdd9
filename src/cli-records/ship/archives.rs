//! Finds the unsent lines of a log that has been rotated into a folder that no argument names.

use std::collections::HashSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::content::Found;
use super::evidence::Basis;
use super::family_look::FamilyLook;
use super::listing::{entries, unlisted_files};
use super::notice::Notice;
use super::position::{Position, Stamp};
use super::siblings::{KnownFiles, NUMBER, renaming_pattern};
use super::wildcards::Wildcards;
use crate::write::rotation;

/// Enough for `archive/YEAR/MONTH/DAY`.
const DEPTH_MAX: usize = 4;
/// A log in a home directory can have any number below it.
const FOLDERS_MAX: usize = 2_000;

#[derive(Default)]
pub(super) struct Archives {
    /// Whether one of them has the position of the file that has left.
    pub(super) has_last: bool,
    pub(super) losses: Vec<Notice>,
}

/// A log whose current file has left its directory since the last look.
pub(super) struct Rotated<'a> {
    pub(super) look: &'a FamilyLook,
    /// The position that this file had.
    pub(super) last: &'a Position,
    pub(super) known: &'a KnownFiles,
    pub(super) is_text: bool,
}

impl Rotated<'_> {
    pub(super) fn search(&self) -> Archives {
        let mut archives = Archives::default();
        let Some(directory) = self.look.root.parent() else { return archives };
        let below = folders_below(directory, DEPTH_MAX);
        let beside = directory.parent().map(|above| folders_below(above, 1)).unwrap_or_default();
        for folder in below.iter().chain(&beside).filter(|it| *it != directory && self.has_changed(it)) {
            let files = unlisted_files(folder, &HashSet::new(), self.is_text);
            let recent: Vec<&Found> = files.iter().filter(|file| self.is_recent(file)).collect();
            // The folders beside its own are mostly those of other programs.
            let is_candidate = |file: &Found| folder.starts_with(directory) || self.is_moved_or_named(file);
            let Some(first) = recent.iter().find(|file| is_candidate(file) && self.is_of_log(file)) else {
                continue;
            };
            archives.has_last = true;
            archives.losses.extend(self.loss(directory, first.name(), &recent, &files));
        }
        archives
    }

    fn has_changed(&self, folder: &Path) -> bool {
        fs::metadata(folder).is_ok_and(|it| Stamp::of(&it).modified_ns >= self.last.stamp.kept_times()[1])
    }

    /// Whether it is the same file, or a copy whose folder is named like an archive.
    fn is_moved_or_named(&self, file: &Found) -> bool {
        let folder = file.path.parent().and_then(Path::file_name).and_then(|name| name.to_str());
        let is_archive =
            |name: &str| name.chars().any(char::is_alphabetic) && rotation::has_only_words_of(name, "");
        file.stamp.is_same_file(self.last.stamp) || folder.is_some_and(is_archive)
    }

    /// `name` is that of one of the log's archives among the `recent` ones of a folder's `files`.
    fn loss(&self, directory: &Path, name: &str, recent: &[&Found], files: &[Found]) -> Option<Notice> {
        let pattern = renaming_pattern(&self.last.name, rotation::uncompressed(name));
        let pattern = pattern.unwrap_or_else(|| glob::Pattern::escape(rotation::uncompressed(name)));
        let wildcards = Wildcards::new(&pattern).ok()?;
        let matches = |file: &Found| wildcards.matches(rotation::uncompressed(file.name()));
        let unsent = recent.iter().find(|file| matches(file) && self.has_unsent_lines(file))?;
        // The folder may have the files of other logs too.
        let pattern = if files.iter().all(matches) { "*" } else { &pattern };
        Some(Notice::Loss(format!(
            "{} was rotated to {}, which has lines that are not sent, because no argument names it; add '{}/{pattern}' to send them",
            self.look.root.display(),
            unsent.path.display(),
            folder_pattern(unsent.path.parent()?, directory)?
        )))
    }

    fn is_recent(&self, file: &Found) -> bool {
        let is_listed = self.known.contains(file.stamp);
        !is_listed && file.stamp.size > 0 && file.stamp.modified_ns >= self.last.stamp.kept_times()[1]
    }

    fn is_of_log(&self, file: &Found) -> bool {
        if file.stamp.is_same_file(self.last.stamp) {
            return file.has(self.last).unwrap_or(false);
        }
        if file.stamp.created_ns < self.last.stamp.created_ns {
            return false;
        }
        let is_named_for_it = rotation::is_rotation_of(file.name(), &self.last.name);
        if is_named_for_it && (self.is_followed() || self.is_unreadable(file)) {
            return true;
        }
        // A few lines may well occur twice, so the name must not be another program's.
        let is_unnamed = file.name() != self.last.name
            && rotation::has_only_words_of(rotation::uncompressed(file.name()), &self.last.name);
        let is_compressed = file.is_compressed().unwrap_or(false);
        let is_likely = if self.last.has_sent() {
            !self.last.is_short() || is_compressed || is_unnamed
        } else {
            is_unnamed && is_compressed && self.has_left_no_trace()
        };
        (is_named_for_it || is_likely) && file.has(self.last).unwrap_or(false)
    }

    /// Whether the log's own directory has neither the file that was last seen, nor a new rotated one.
    fn has_left_no_trace(&self) -> bool {
        !self.look.entries.iter().any(|it| {
            it.file.stamp.is_same_file(self.last.stamp) || (it.file.is_rotated && it.basis == Basis::New)
        })
    }

    /// Whether it has a compression such as xz, and was made of a log that had changed since the last look.
    fn is_unreadable(&self, file: &Found) -> bool {
        let has_no_content = file.head().is_ok_and(<[u8]>::is_empty) && file.is_compressed().unwrap_or(false);
        has_no_content && !file.stamp.has_time_of(self.last.stamp) && !self.is_followed()
    }

    /// Whether a follower still reads the file that has left.
    fn is_followed(&self) -> bool {
        self.look.entries.iter().any(|entry| entry.file.held.is_some())
    }

    fn has_unsent_lines(&self, file: &Found) -> bool {
        if self.is_unreadable(file) {
            return true;
        }
        let Ok(end) = file.end() else { return false };
        let is_read_from = |other: &Found| other.held.is_some() && other.has(&end).unwrap_or(false);
        let is_sent_at = |position: &Position| {
            end.sent_bytes <= position.sent_bytes
                && file.head().is_ok_and(|it| position.fingerprint.begins_like(it))
        };
        end.sent_bytes > 0
            && !self.look.entries.iter().any(|entry| is_read_from(&entry.file))
            && !self.look.family.positions.values().any(is_sent_at)
    }
}

/// The nearest first.
fn folders_below(directory: &Path, depth: usize) -> Vec<PathBuf> {
    // The kernel's folders, such as /proc, have no size.
    let is_folder = |path: &PathBuf| fs::metadata(path).is_ok_and(|it| it.is_dir() && it.len() > 0);
    let mut folders = Vec::new();
    let mut level = vec![directory.to_owned()];
    for _ in 0..depth {
        let paths = level.iter().flat_map(|folder| entries(folder).unwrap_or_default().into_iter().rev());
        level = paths.filter(is_folder).take(FOLDERS_MAX - folders.len()).collect();
        folders.extend_from_slice(&level);
    }
    folders
}

/// A folder below `directory` that is named by its date is one of many.
fn folder_pattern(folder: &Path, directory: &Path) -> Option<String> {
    let Ok(below) = folder.strip_prefix(directory) else {
        return Some(glob::Pattern::escape(folder.to_str()?));
    };
    let mut pattern = glob::Pattern::escape(directory.to_str()?.trim_end_matches('/'));
    for name in below.to_str()?.split('/') {
        let is_date = name.starts_with(|first: char| first.is_ascii_digit());
        pattern.push('/');
        pattern.push_str(&if is_date { NUMBER.to_owned() } else { glob::Pattern::escape(name) });
    }
    Some(pattern)
}

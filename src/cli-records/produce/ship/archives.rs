//! Finds the unsent lines of a log that has been rotated into a folder below its own, which no argument names.

use std::collections::HashSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::content::Found;
use super::listing::{entries, unlisted_files};
use super::look::FamilyLook;
use super::notice::Notice;
use super::position::Position;
use super::siblings::{KnownFiles, NUMBER, renaming_pattern};
use super::wildcards::Wildcards;
use crate::produce::rotation;

/// A log whose current file has left its directory since the last look.
pub(super) struct Rotated<'a> {
    pub(super) look: &'a FamilyLook,
    /// The position that this file had.
    pub(super) last: &'a Position,
    pub(super) known: &'a KnownFiles,
    pub(super) is_text: bool,
}

impl Rotated<'_> {
    pub(super) fn losses(&self) -> Vec<Notice> {
        let paths = self.look.root.parent().and_then(|directory| entries(directory).ok()).unwrap_or_default();
        // The kernel's folders, such as /proc, have no size.
        let is_folder = |path: &&PathBuf| fs::metadata(path).is_ok_and(|it| it.is_dir() && it.len() > 0);
        paths.iter().filter(is_folder).filter_map(|folder| self.loss_in(folder)).collect()
    }

    fn loss_in(&self, folder: &Path) -> Option<Notice> {
        let files = unlisted_files(folder, &HashSet::new(), self.is_text);
        let recent: Vec<&Found> = files.iter().filter(|file| self.is_recent(file)).collect();
        let name = recent.iter().find(|file| self.is_of_log(file))?.name();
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
            folder_pattern(folder)?
        )))
    }

    fn is_recent(&self, file: &Found) -> bool {
        let is_listed = self.known.contains(file.stamp);
        !is_listed && file.stamp.size > 0 && file.stamp.modified_ns >= self.last.stamp.kept_times()[1]
    }

    fn is_of_log(&self, file: &Found) -> bool {
        let is_named_for_it = rotation::is_rotation_of(file.name(), &self.last.name);
        if file.stamp.is_same_file(self.last.stamp) {
            return file.has(self.last).unwrap_or(false);
        }
        if file.stamp.created_ns < self.last.stamp.created_ns {
            return false;
        }
        // A few lines may well occur twice, but another program does not write them compressed.
        let is_distinct =
            !self.last.is_short() || (self.last.has_sent() && file.is_compressed().unwrap_or(false));
        let is_comparable = is_named_for_it || is_distinct;
        (is_comparable && file.has(self.last).unwrap_or(false)) || (is_named_for_it && self.is_followed())
    }

    /// Whether a follower still reads the file that has left.
    fn is_followed(&self) -> bool {
        self.look.entries.iter().any(|entry| entry.file.held.is_some())
    }

    fn has_unsent_lines(&self, file: &Found) -> bool {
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

/// A folder that is named by its date is one of many.
fn folder_pattern(folder: &Path) -> Option<String> {
    let (above, name) = folder.parent()?.to_str().zip(folder.file_name()?.to_str())?;
    let is_date = name.starts_with(|first: char| first.is_ascii_digit());
    let name = if is_date { NUMBER.to_owned() } else { glob::Pattern::escape(name) };
    Some(format!("{}/{name}", glob::Pattern::escape(above.trim_end_matches('/'))))
}

//! `--offset end`: whether a run may skip what its files have, and what it says of that.
//!
//! A shell expands a pattern, and cron passes dated names of files and directories. So new arguments do not show a new log, and
//! only a shipper that has stored nothing for the topic skips. Nor does a new host name show one, since each container has its own.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use klamm_types::plural;

use super::listing::{Listing, Pattern};
use super::store::Stored;
use super::{Shipping, name_of};

/// Further files are only counted.
const NAMED_FILES_MAX: usize = 3;
pub(super) const NEW_HOST_HINT: &str = "; if only the host name is new, give every run '--shipper NAME'";
pub(super) const DOUBT_WARNING: &str = "'--offset end' skips nothing, because this shipper has sent other files to the topic, \
    and these may continue them; to begin another log at its end, give that its own '--shipper NAME'";
pub(super) const OTHER_HOST_WARNING: &str = "'--offset end' skips nothing, because these arguments have had a run under another \
    host name, as in an earlier container; to begin at the end on each of several machines, give each its own '--shipper NAME'";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Run {
    First,
    Later,
    /// The shipper has had runs, but none in the directories of these files.
    InDoubt,
    /// It may have had runs under another host name.
    OfOtherHost,
}

impl Run {
    pub(super) fn of(shipping: &Shipping, stored: &Stored, listing: &Listing) -> Self {
        // A run that could not list every directory has stored positions, but not its arguments.
        let has_run = |Pattern { absolute, .. }: &Pattern| {
            stored.has_pattern(absolute) || stored.families.values().any(|it| it.patterns.contains(absolute))
        };
        if shipping.patterns.iter().any(has_run) {
            return Self::Later;
        }
        if shipping.starts_over {
            return Self::First;
        }
        let arguments = shipping.patterns.iter().map(|pattern| Path::new(&pattern.absolute));
        let directories: HashSet<&Path> =
            listing.keys().map(PathBuf::as_path).chain(arguments).filter_map(Path::parent).collect();
        let is_near = |path: &Path| path.parent().is_some_and(|directory| directories.contains(directory));
        let own = || stored.families.keys().map(PathBuf::as_path).chain(stored.patterns().map(Path::new));
        // It may have got its name since its last run.
        let mut of_host = stored.foreign_positions().filter(|(name, ..)| *name == shipping.host);
        let has_run_elsewhere =
            || shipping.patterns.iter().any(|it| stored.has_foreign_pattern(&it.absolute));
        if own().any(is_near) || of_host.any(|(_, root, _)| is_near(root)) {
            Self::Later
        } else if own().next().is_some() {
            Self::InDoubt
        } else if !shipping.has_own_name && has_run_elsewhere() {
            Self::OfOtherHost
        } else {
            Self::First
        }
    }
}

/// The files of which a first run skips something.
#[derive(Default)]
pub(super) struct Skipped {
    files: Vec<PathBuf>,
    bytes: u64,
}

impl Skipped {
    pub(super) fn add(&mut self, file: &Path, bytes: u64) {
        self.files.push(file.to_owned());
        self.bytes += bytes;
    }

    pub(super) fn warning(&self) -> Option<String> {
        if self.files.is_empty() {
            return None;
        }
        let mut names: Vec<String> = self.files.iter().take(NAMED_FILES_MAX).map(|it| name_of(it)).collect();
        if self.files.len() > NAMED_FILES_MAX {
            names.push("…".to_owned());
        }
        Some(format!(
            "by '--offset end', this first run skips {} in {} ({})",
            plural(self.bytes, "byte"),
            plural(self.files.len(), "file"),
            names.join(", ")
        ))
    }
}

//! The files of a round of the cleaner that was killed before it had begun to delete the old segments.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use klamm_types::Offset;

use crate::disk::Disk;
use crate::kept::rename_to_kept;
use crate::log_files::{CLEANED_SUFFIX, SWAP_SUFFIX, Suffix, parse_file_name};

/// All `.cleaned` files of a log, and the `.swap` files from the first of those on.
pub(crate) struct UnfinishedRound {
    cleaned: BTreeSet<String>,
    swaps: BTreeSet<String>,
    /// The new segments may then have the only copy of its records.
    pub(crate) has_missing_segment: bool,
}

impl UnfinishedRound {
    pub(crate) fn among<'a>(names: impl Iterator<Item = &'a str> + Clone) -> Self {
        let cleaned = names.clone().filter(|name| name.ends_with(CLEANED_SUFFIX));
        let first = cleaned.clone().filter_map(parse_new_file).map(|(base, _)| base).min();
        let cleaned = cleaned.map(str::to_owned).collect();
        let Some(first) = first else {
            return Self { cleaned, swaps: BTreeSet::new(), has_missing_segment: false };
        };
        let swaps = names.clone().filter(|name| name.ends_with(SWAP_SUFFIX));
        let swaps = swaps.filter(|name| parse_new_file(name).is_some_and(|(base, _)| base >= first));
        let old: BTreeSet<(Offset, Suffix)> = names.filter_map(parse_file_name).collect();
        let mut indexed = old.iter().filter(|(base, suffix)| *base >= first && *suffix == Suffix::TimeIndex);
        let has_missing_segment = indexed.any(|(base, _)| !old.contains(&(*base, Suffix::Log)));
        Self { cleaned, swaps: swaps.map(str::to_owned).collect(), has_missing_segment }
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        self.cleaned.contains(name) || self.swaps.contains(name)
    }

    /// Removes the files. If an old segment is missing, the new ones become `.kept` files.
    pub(crate) fn discard(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        self.swaps.iter().try_for_each(|name| self.discard_file(disk, dir, name))?;
        if !self.swaps.is_empty() {
            // After another crash, no such `.swap` file may outlast the `.cleaned` files.
            disk.sync_dir(dir)?;
        }
        self.cleaned.iter().try_for_each(|name| self.discard_file(disk, dir, name))
    }

    fn discard_file(&self, disk: &dyn Disk, dir: &Path, name: &str) -> io::Result<()> {
        let path = dir.join(name);
        let is_log = parse_new_file(name).is_some_and(|(_, suffix)| suffix == Suffix::Log);
        if !is_log || !self.has_missing_segment {
            return disk.remove_file(&path);
        }
        if let Some(kept) = rename_to_kept(disk, &path)? {
            tracing::warn!(
                "{} is saved, because it may have the records of a missing segment",
                kept.display()
            );
        }
        Ok(())
    }
}

fn parse_new_file(name: &str) -> Option<(Offset, Suffix)> {
    name.strip_suffix(CLEANED_SUFFIX).or(name.strip_suffix(SWAP_SUFFIX)).and_then(parse_file_name)
}

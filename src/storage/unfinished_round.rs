//! The files of a round of the cleaner that was killed before it had begun to delete the old segments.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use klamm_types::Offset;

use crate::disk::{Access, Disk};
use crate::kept::rename_to_kept;
use crate::log_files::{CLEANED_SUFFIX, Suffix, file_name, parse_file_name, parse_swap_name};
use crate::scan::{SCAN_WINDOW, ScanError, ScannedBatch, Scanner};

/// All `.cleaned` files of a log, and the `.swap` files from the first of those on.
pub(crate) struct UnfinishedRound {
    cleaned: BTreeSet<String>,
    swaps: BTreeSet<String>,
    old_segments: BTreeSet<Offset>,
}

impl UnfinishedRound {
    pub(crate) fn among<'a>(names: impl Iterator<Item = &'a str> + Clone) -> Self {
        let cleaned = names.clone().filter(|name| name.ends_with(CLEANED_SUFFIX));
        let first = cleaned.clone().filter_map(parse_new_file).map(|(base, _)| base).min();
        let cleaned = cleaned.map(str::to_owned).collect();
        let Some(first) = first else {
            return Self { cleaned, swaps: BTreeSet::new(), old_segments: BTreeSet::new() };
        };
        let swaps = names.clone().filter(|name| parse_swap_name(name).is_some_and(|(base, _)| base >= first));
        let logs = names.filter_map(parse_file_name).filter(|(_, suffix)| *suffix == Suffix::Log);
        let old_segments = logs.map(|(base, _)| base).collect();
        Self { cleaned, swaps: swaps.map(str::to_owned).collect(), old_segments }
    }

    /// Like [`Self::discard`], for a folder that may only be named like a partition.
    pub(crate) fn discard_in(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        // Recovery reports a folder that it cannot list.
        let entries = disk.list(dir).unwrap_or_default();
        let round =
            Self::among(entries.iter().filter(|entry| !entry.is_dir).map(|entry| entry.name.as_str()));
        if round.old_segments.is_empty() { Ok(()) } else { round.discard(disk, dir) }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.cleaned.is_empty()
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        self.cleaned.contains(name) || self.swaps.contains(name)
    }

    /// Removes the files. A new segment becomes a `.kept` file, unless the old ones still have its batches.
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
        let Some((base, Suffix::Log)) = parse_new_file(name) else { return disk.remove_file(&path) };
        if self.has_originals(disk, dir, name, base).unwrap_or(false) {
            return disk.remove_file(&path);
        }
        if let Some(kept) = rename_to_kept(disk, &path)? {
            let kept = kept.display();
            tracing::warn!(
                "{kept} is saved, because it may have the records of a missing or corrupt segment"
            );
        }
        Ok(())
    }

    /// Whether each batch of the new segment `name` is intact in an old one.
    fn has_originals(
        &self,
        disk: &dyn Disk,
        dir: &Path,
        name: &str,
        base: Offset,
    ) -> Result<bool, ScanError> {
        let file = disk.open(&dir.join(name), Access::Read)?;
        let mut new = Scanner::reading(&*file, 0, file.len()?, SCAN_WINDOW);
        // The cleaner was still writing, so the file may end in a torn batch.
        let mut batches = std::iter::from_fn(|| new.next().ok().flatten()).filter(has_records).peekable();
        // One old segment can be split into several new ones.
        let first = self.old_segments.range(..=base).next_back().unwrap_or(&base);
        for old in self.old_segments.range(first..) {
            if batches.peek().is_none() {
                break;
            }
            let file = disk.open(&dir.join(file_name(*old, Suffix::Log)), Access::Read)?;
            let mut old = Scanner::reading(&*file, 0, file.len()?, SCAN_WINDOW);
            while let Some(batch) = batches.peek()
                && let Some(original) = old.seek(batch.last_offset)?
            {
                // A compressed message set of magic 0 or 1 does not show its first offset.
                let is_later = original.header.is_some() && original.base_offset > batch.last_offset;
                if is_later || !has_records(&original) {
                    return Ok(false);
                }
                old.check_crc(&original)?;
                batches.next();
            }
        }
        Ok(batches.peek().is_none())
    }
}

fn has_records(batch: &ScannedBatch) -> bool {
    batch.header.is_none_or(|header| header.record_count > 0)
}

fn parse_new_file(name: &str) -> Option<(Offset, Suffix)> {
    name.strip_suffix(CLEANED_SUFFIX).map_or_else(|| parse_swap_name(name), parse_file_name)
}

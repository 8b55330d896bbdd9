//! Decides which files of a partition directory belong to its log, also while the cleaner swaps segments, and after it was killed.
//!
//! | A segment has | The log consists of |
//! |---|---|
//! | A `.log`, and a `.log.cleaned` or `.log.swap` | The old files, none of which has been removed yet |
//! | Only a `.log.swap` | The `.swap` files, without the old segments that were merged into them |
//! | A `.log`, and indexes named `.swap` | That log and those indexes |

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use klamm_types::Offset;

use crate::disk::{Access, DirectoryEntry, Disk, ReadFile};
use crate::kept::rename_to_kept;
use crate::log_files::{
    CLEANED_SUFFIX, DELETED_SUFFIX, SWAP_SUFFIX, Suffix, file_name, parse_file_name, parse_swap_name,
    swap_name,
};
use crate::scan::{LOOKUP_WINDOW, SCAN_WINDOW, ScannedBatch, Scanner};
use crate::unfinished_round::UnfinishedRound;

/// Retention can delete another segment between any two listings.
const LISTINGS_MAX: usize = 8;

/// What a directory entry is to the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// One of its files, under the regular name or as `.swap`.
    Current(Offset, Suffix),
    /// A file of an old segment that a swap has yet to remove.
    Replaced,
    Other,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    pub name: String,
    pub is_dir: bool,
    pub role: Role,
}

impl Listed {
    fn new(DirectoryEntry { name, is_dir }: DirectoryEntry) -> Self {
        let role = parse_file_name(&name).map_or(Role::Other, |(base, suffix)| Role::Current(base, suffix));
        Self { name, is_dir, role }
    }

    /// The file of the log that this is, if it still has the name `.swap`.
    pub fn swapped(&self) -> Option<(Offset, Suffix)> {
        match self.role {
            Role::Current(base, suffix) if self.name.ends_with(SWAP_SUFFIX) => Some((base, suffix)),
            _ => None,
        }
    }
}

/// The entries of a partition directory, unordered.
#[derive(Debug, Clone, Default)]
pub struct Listing {
    pub entries: Vec<Listed>,
}

impl Listing {
    /// A listing can miss a file that is renamed meanwhile, so a segment counts as absent only if two in a row lack it.
    pub fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Self> {
        let mut listing = Self::read_once(disk, dir)?;
        // A bucket's list of files is one object.
        if disk.has_checksums(dir) {
            return Ok(listing);
        }
        for _ in 1..LISTINGS_MAX {
            let earlier = listing.bases(Suffix::Log);
            listing = Self::read_once(disk, dir)?;
            if earlier.is_subset(&listing.bases(Suffix::Log)) {
                break;
            }
        }
        Ok(listing)
    }

    /// For a caller that concludes nothing from a segment's absence, or looks again before it does.
    pub(crate) fn read_once(disk: &dyn Disk, dir: &Path) -> io::Result<Self> {
        let mut listing = Self { entries: disk.list(dir)?.into_iter().map(Listed::new).collect() };
        if listing.has_swap() {
            listing.apply_swaps(disk, dir);
        }
        Ok(listing)
    }

    /// The offsets of the log's files with this suffix.
    pub fn bases(&self, suffix: Suffix) -> BTreeSet<Offset> {
        self.files().filter(|(_, found)| *found == suffix).map(|(base, _)| base).collect()
    }

    /// The log's segments, indexes and producer snapshots.
    pub fn files(&self) -> impl Iterator<Item = (Offset, Suffix)> {
        self.entries.iter().filter_map(|entry| match entry.role {
            Role::Current(base, suffix) => Some((base, suffix)),
            Role::Replaced | Role::Other => None,
        })
    }

    /// Whether a swap is in progress, or was interrupted.
    pub fn has_swap(&self) -> bool {
        self.entries.iter().any(|entry| entry.name.ends_with(SWAP_SUFFIX))
    }

    /// The offsets of the files whose names have `ending` after this suffix.
    fn ending_in(&self, suffix: Suffix, ending: &str) -> BTreeSet<Offset> {
        let files = self.entries.iter().filter_map(|entry| parse_file_name(entry.name.strip_suffix(ending)?));
        files.filter(|(_, found)| *found == suffix).map(|(base, _)| base).collect()
    }

    fn apply_swaps(&mut self, disk: &dyn Disk, dir: &Path) {
        let logs = self.bases(Suffix::Log);
        let swaps = self.ending_in(Suffix::Log, SWAP_SUFFIX);
        let drafts = &swaps | &self.ending_in(Suffix::Log, CLEANED_SUFFIX);
        // One old segment can be split into several new ones, which all wait for its removal.
        let is_waiting = |base: Offset| match logs.range(..=base).next_back() {
            Some(old) if *old == base => true,
            Some(old) => drafts.contains(old) && batch_from(disk, dir, *old, base).is_some(),
            None => false,
        };
        let swapped: BTreeSet<Offset> = swaps.iter().copied().filter(|base| !is_waiting(*base)).collect();
        let mut current = BTreeSet::new();
        for entry in &mut self.entries {
            if let Some((base, suffix)) = parse_swap_name(&entry.name)
                && (swapped.contains(&base) || (logs.contains(&base) && !drafts.contains(&base)))
            {
                entry.role = Role::Current(base, suffix);
                current.insert((base, suffix));
            }
        }
        let mut merged = BTreeSet::new();
        for &base in &swapped {
            merged.extend(merged_into(disk, dir, base, &logs).unwrap_or_default());
        }
        if !swapped.is_empty() {
            // An old segment's indexes are removed after its log.
            merged.extend(&(&self.ending_in(Suffix::Log, DELETED_SUFFIX) - &logs) - &swapped);
        }
        for entry in &mut self.entries {
            let Some((base, suffix)) = parse_file_name(&entry.name) else { continue };
            // The new segment need not have every index of the old one. Its own are renamed after its offset index.
            let is_old = swapped.contains(&base) && current.contains(&(base, Suffix::OffsetIndex));
            let is_replaced = is_old || merged.contains(&base) || current.contains(&(base, suffix));
            if is_replaced && suffix != Suffix::Snapshot {
                entry.role = Role::Replaced;
            }
        }
    }
}

/// Gives the `.swap` files of a log their regular names, so that a repair can edit them. The segments that they replace become
/// `.kept` files, because the new ones may be damaged. Returns whether anything has changed. The caller holds the directory's lock.
pub fn finish_swap(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    let listing = Listing::read_once(disk, dir)?;
    let round = UnfinishedRound::among(listing.entries.iter().map(|entry| entry.name.as_str()));
    // The old segments must be compared before the repair changes them.
    if !round.is_empty() {
        round.discard(disk, dir)?;
        return finish_swap(disk, dir).map(|_| true);
    }
    let swapped: BTreeSet<(Offset, Suffix)> = listing.entries.iter().filter_map(Listed::swapped).collect();
    if swapped.is_empty() {
        return Ok(false);
    }
    let replaced = listing.entries.iter().filter(|entry| entry.role == Role::Replaced);
    // In the order of their names, a segment's log would go before some of its indexes, and seem lost after a kill.
    let replaced: BTreeSet<_> =
        replaced.map(|entry| (entry.name.ends_with(Suffix::Log.as_str()), &entry.name)).collect();
    for (_, name) in replaced {
        rename_to_kept(disk, &dir.join(name))?;
    }
    disk.sync_dir(dir)?;
    for (base, suffix) in swapped {
        disk.rename(&dir.join(swap_name(base, suffix)), &dir.join(file_name(base, suffix)))?;
    }
    disk.sync_dir(dir)?;
    Ok(true)
}

/// Those of `logs` that the `.log.swap` at `base` reaches into. If that cannot be proven, they stay in the log.
fn merged_into(disk: &dyn Disk, dir: &Path, base: Offset, logs: &BTreeSet<Offset>) -> Option<Vec<Offset>> {
    let last = last_batch_of_swap(disk, dir, base)?;
    let reached: Vec<Offset> = logs.range(base..=last.base_offset.max(base)).copied().collect();
    // No checksum covers a base offset, so the old segment must have that batch too.
    let original = batch_from(disk, dir, *reached.last()?, last.base_offset)?;
    let is_active = reached.last() == logs.last();
    (original.last_offset == last.last_offset && !is_active).then_some(reached)
}

/// The first batch of the `.log` at `base` that reaches `offset`.
fn batch_from(disk: &dyn Disk, dir: &Path, base: Offset, offset: Offset) -> Option<ScannedBatch> {
    let file = disk.open(&dir.join(file_name(base, Suffix::Log)), Access::Read).ok()?;
    Scanner::reading(&*file, 0, file.len().ok()?, SCAN_WINDOW).seek(offset).ok()?
}

fn last_batch_of_swap(disk: &dyn Disk, dir: &Path, base: Offset) -> Option<ScannedBatch> {
    let open = |suffix| disk.open(&dir.join(swap_name(base, suffix)), Access::Read).ok();
    let file = open(Suffix::Log)?;
    let indexed = open(Suffix::OffsetIndex).and_then(|index| last_entry_value(&*index));
    let mut scanner = Scanner::reading(&*file, indexed.unwrap_or(0), file.len().ok()?, LOOKUP_WINDOW);
    let mut last = None;
    while let Some(batch) = scanner.next().ok()? {
        last = Some(batch);
    }
    last
}

/// The position in the last entry of a sealed offset index, or the relative offset in that of a time index.
pub(crate) fn last_entry_value(index: &dyn ReadFile) -> Option<u64> {
    let mut value = [0; 4];
    let at = index.len().ok()?.checked_sub(value.len() as u64)?;
    index.read_at(&mut value, at).ok()?;
    Some(u32::from_be_bytes(value).into())
}

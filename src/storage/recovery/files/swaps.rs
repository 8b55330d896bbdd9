//! Completes the swaps of a cleaner that was killed after it had written all new segments.

use std::collections::{BTreeMap, BTreeSet};

use klamm_types::Offset;

use super::{Files, remove_indexes};
use crate::disk::Access;
use crate::error::StorageError;
use crate::kept::rename_to_kept;
use crate::listing::last_entry_value;
use crate::log_files::{LogLocation, Suffix};
use crate::scan::{SCAN_WINDOW, Scanner};

/// The `.swap` files of each new segment.
pub(super) type Swaps = BTreeMap<Offset, BTreeSet<Suffix>>;

/// What a scan of a `.log.swap` has found.
struct NewSegment {
    end: Offset,
    is_intact: bool,
}

/// Deletes the segments that each `.log.swap` covers, then renames it.
pub(super) fn complete_swaps(
    location: &LogLocation,
    swaps: &Swaps,
    files: &mut Files,
) -> Result<(), StorageError> {
    if swaps.is_empty() {
        return Ok(());
    }
    let sync_dir = || location.disk.sync_dir(&location.dir).map_err(StorageError::io("sync", &location.dir));
    remove_replaced_indexes(location, swaps, files)?;
    // After a kill, the new names may not be durable yet. A power failure could then leave neither segment.
    sync_dir()?;
    for (&base, suffixes) in swaps {
        if suffixes.contains(&Suffix::Log) {
            remove_covered_segments(location, base, files)?;
            // Without the `.swap` file, an old segment that came back would stay.
            sync_dir()?;
        }
        // The log is first, as in the cleaner's own swap: readers tell old indexes from new ones by that.
        for &suffix in suffixes {
            let from = location.swap().file(base, suffix);
            let to = location.file(base, suffix);
            location.disk.rename(&from, &to).map_err(StorageError::io("rename", &from))?;
            files.of(suffix).insert(base);
        }
    }
    Ok(())
}

/// The cleaner renames an old segment's log before its indexes, which would then show the segment as lost.
fn remove_replaced_indexes(
    location: &LogLocation,
    swaps: &Swaps,
    files: &mut Files,
) -> Result<(), StorageError> {
    for base in &files.deleted - &files.logs {
        if swaps.contains_key(&base) {
            continue;
        }
        remove_indexes(location, base)?;
        for suffix in [Suffix::OffsetIndex, Suffix::TimeIndex, Suffix::TransactionIndex] {
            files.of(suffix).remove(&base);
        }
    }
    Ok(())
}

fn remove_covered_segments(
    location: &LogLocation,
    base: Offset,
    files: &mut Files,
) -> Result<(), StorageError> {
    let new = scan_new_segment(&location.swap(), base)?;
    let covered: Vec<Offset> = files.logs.range(base..new.end.max(base.next())).copied().collect();
    for old in covered {
        let path = location.file(old, Suffix::Log);
        if !new.is_intact
            && let Some(kept) =
                rename_to_kept(&*location.disk, &path).map_err(StorageError::io("rename", &path))?
        {
            tracing::warn!("{} is saved, because the segment that replaces it is corrupt", kept.display());
        }
        // Readers turn to the `.swap` files when the log of their name goes. Any other log must outlast its indexes, which
        // would show it as lost after a kill.
        let mut suffixes =
            Vec::from_iter(Suffix::ALL.into_iter().filter(|suffix| *suffix != Suffix::Snapshot));
        if old != base {
            suffixes.reverse();
        }
        for suffix in suffixes {
            files.of(suffix).remove(&old);
            let path = location.file(old, suffix);
            location.disk.remove_file(&path).map_err(StorageError::io("remove", &path))?;
        }
    }
    Ok(())
}

fn scan_new_segment(swap: &LogLocation, base: Offset) -> Result<NewSegment, StorageError> {
    let path = swap.file(base, Suffix::Log);
    let file = swap.disk.open(&path, Access::Read).map_err(StorageError::io("open", &path))?;
    let len = file.len().map_err(StorageError::io("stat", &path))?;
    let mut scanner = Scanner::reading(&*file, 0, len, SCAN_WINDOW);
    let mut new = NewSegment { end: base, is_intact: true };
    while let Some(scanned) = scanner.next().map_err(|error| error.at(&path))? {
        new.end = scanned.last_offset.next();
        new.is_intact &= scanner.check_crc(&scanned).is_ok();
    }
    // A file that is truncated between two batches has only valid ones.
    let time_index = swap.disk.open(&swap.file(base, Suffix::TimeIndex), Access::Read).ok();
    if let Some(relative) = time_index.and_then(|index| last_entry_value(&*index)) {
        new.is_intact &= base + (relative as i64) < new.end;
    }
    Ok(new)
}

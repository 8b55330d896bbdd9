//! Edits `.log` files: invalid bytes are moved to a `.kept` file, and intact batches are retained.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use klamm_storage::disk::{Access, Disk, DiskFile, replace_file};
use klamm_storage::kept::{save_range, suffixed};
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::{CopyFile, Demand, Reserve, StorageError};
use klamm_types::{Offset, Order as _};

use super::transactions::Replacements;
use super::{Hole, RepairAction};
use crate::finding::{Finding, Remedy};

/// The position of the leader epoch in a batch.
const LEADER_EPOCH_AT: u64 = 12;

/// Fails if the remedy of `finding` does not fit on the disk. A repair asks before its first change.
pub fn check_repair_space(disk: &dyn Disk, finding: &Finding) -> Result<(), StorageError> {
    let check = || {
        let Some(hole) = Hole::of(disk, finding)? else { return Ok(()) };
        let len = disk.stat(&finding.file)?.map_or(0, |stat| stat.len);
        // The damaged bytes are saved, and unless they are the end, the others are written again.
        let is_end = matches!(finding.remedy, Remedy::Truncate);
        let bytes = if is_end { len.saturating_sub(hole.bytes.start) } else { len };
        Ok(Demand::of(bytes, Reserve::Most).check(disk, finding.file.parent().unwrap_or(&finding.file))?)
    };
    check().map_err(StorageError::io("repair", &finding.file))
}

/// Corrects the fields of one `.log` that no CRC covers.
pub(super) fn correct_fields(
    disk: &dyn Disk,
    path: &Path,
    findings: &[&Finding],
) -> io::Result<Vec<RepairAction>> {
    let file = disk.open(path, Access::Write)?;
    let mut done = Vec::new();
    for finding in findings {
        let Some(position) = finding.position else { continue };
        match finding.remedy {
            Remedy::SetBaseOffset(offset) => {
                file.write_at(&mut [IoSlice::new(&offset.0.to_be_bytes())], position)?;
                done.push(RepairAction::new(
                    path,
                    format!("position {position}: base offset set to {offset}"),
                ));
            }
            Remedy::SetLeaderEpoch(epoch) => {
                file.write_at(&mut [IoSlice::new(&epoch.0.to_be_bytes())], position + LEADER_EPOCH_AT)?;
                done.push(RepairAction::new(
                    path,
                    format!("position {position}: leader epoch set to {epoch}"),
                ));
            }
            _ => {}
        }
    }
    if !done.is_empty() {
        file.sync()?;
    }
    Ok(done)
}

/// Moves the bytes of `holes` from one `.log` to `.kept` files, and fills their offsets.
pub(super) fn replace_holes(
    disk: &dyn Disk,
    path: &Path,
    mut holes: Vec<Hole>,
    replacements: &Replacements,
) -> io::Result<Vec<RepairAction>> {
    let file = disk.open(path, Access::Write)?;
    let mut done = Vec::new();
    holes.order_by_key(|hole| hole.bytes.start);
    for Hole { bytes, offsets } in &holes {
        let kept = save_range(disk, &*file, path, bytes.clone())?;
        let filler_note = if replacements.has_empty_batch(offsets) {
            format!("; an empty batch holds offsets {} to {}", offsets.start, offsets.end.previous())
        } else {
            String::new()
        };
        let position = bytes.start;
        let count = bytes.end - bytes.start;
        let what = format!("position {position}: {count} bytes moved to {}{filler_note}", kept.display());
        done.push(RepairAction::new(path, what));
    }
    match holes.as_slice() {
        [] => {}
        [tail] if tail.offsets.is_empty() && tail.bytes.end >= file.len()? => {
            file.set_len(tail.bytes.start)?;
            file.sync()?;
        }
        _ => rewrite(disk, &file, path, &holes, replacements)?,
    }
    Ok(done)
}

/// Rewrites the log without the holes, and replaces the original. The indexes are deleted first: startup rebuilds
/// missing indexes, but would trust stale ones.
fn rewrite(
    disk: &dyn Disk,
    file: &Arc<dyn DiskFile>,
    path: &Path,
    holes: &[Hole],
    replacements: &Replacements,
) -> io::Result<()> {
    let fresh_path = suffixed(path, ".tmp");
    let mut fresh = CopyFile::create(disk, &fresh_path, file.len()?, Reserve::Most)?;
    let mut from = 0;
    for hole in holes {
        fresh.append_range(&**file, from..hole.bytes.start)?;
        fresh.append(&replacements.batches(&hole.offsets))?;
        from = hole.bytes.end;
    }
    fresh.append_range(&**file, from..file.len()?)?;
    fresh.finish()?;
    remove_indexes(disk, path)?;
    disk.rename(&fresh_path, path)?;
    sync_dir(disk, path)
}

/// Creates a segment for lost offsets, unless a non-empty file has that name.
pub(super) fn fill(
    disk: &dyn Disk,
    dir: &Path,
    offsets: &Range<Offset>,
    replacements: &Replacements,
) -> io::Result<Option<RepairAction>> {
    let first = offsets.start;
    let last = offsets.end.previous();
    let path = dir.join(file_name(first, Suffix::Log));
    if disk.stat(&path)?.is_some_and(|stat| stat.len > 0) {
        return Ok(None);
    }
    remove_indexes(disk, &path)?;
    replace_file(disk, &path, &replacements.batches(offsets))?;
    Ok(Some(RepairAction::new(
        path,
        format!("offsets {first} to {last} are lost; an empty batch holds them"),
    )))
}

pub(super) fn remove_indexes(disk: &dyn Disk, log: &Path) -> io::Result<()> {
    for extension in ["index", "timeindex", "timerange"] {
        disk.remove_file(&log.with_extension(extension))?;
    }
    sync_dir(disk, log)
}

fn sync_dir(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |dir| disk.sync_dir(dir))
}

//! Edits `.log` files: invalid bytes are moved to a `.kept` file, and intact batches are retained.

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

use klamm_storage::disk::{Access, Disk, DiskFile, replace_file};
use klamm_storage::fillers::fillers;
use klamm_storage::kept::{copy, save_range, suffixed};
use klamm_storage::log_files::{Suffix, file_name};
use klamm_types::{LeaderEpoch, Offset};

use super::RepairAction;
use crate::verify::finding::{Finding, Remedy};

/// The position of the leader epoch in a batch.
const LEADER_EPOCH_AT: u64 = 12;

/// Bytes to remove, and the offsets of the empty batch that replaces them.
#[derive(Debug, Clone, Copy)]
struct Hole {
    start: u64,
    end: u64,
    first: Offset,
    last: Offset,
}

/// Repairs one `.log`. `epochs` come from the log's leader epoch checkpoint.
pub(super) fn repair_log(
    disk: &dyn Disk,
    path: &Path,
    findings: &[&Finding],
    epochs: &[(LeaderEpoch, Offset)],
) -> io::Result<Vec<RepairAction>> {
    let file = disk.open(path, Access::Write)?;
    let mut done = Vec::new();
    let mut holes = Vec::new();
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
            Remedy::RemoveRange { end, first, last } => {
                holes.push(Hole { start: position, end, first, last });
            }
            Remedy::Truncate => {
                let (first, last) = (Offset::ZERO, Offset::UNKNOWN);
                holes.push(Hole { start: position, end: file.len()?, first, last });
            }
            _ => {}
        }
    }
    if !done.is_empty() {
        file.sync()?;
    }
    holes.sort_by_key(|hole| hole.start);
    for hole in &holes {
        let kept = save_range(disk, &*file, path, hole.start..hole.end)?;
        let count = hole.end - hole.start;
        let filler_note = if hole.last < hole.first {
            String::new()
        } else {
            format!("; an empty batch holds offsets {} to {}", hole.first, hole.last)
        };
        let what = format!("position {}: {count} bytes moved to {}{filler_note}", hole.start, kept.display());
        done.push(RepairAction::new(path, what));
    }
    match holes.as_slice() {
        [] => {}
        [tail] if tail.last < tail.first && tail.end >= file.len()? => {
            file.set_len(tail.start)?;
            file.sync()?;
        }
        _ => rewrite(disk, &file, path, &holes, epochs)?,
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
    epochs: &[(LeaderEpoch, Offset)],
) -> io::Result<()> {
    let fresh_path = suffixed(path, ".tmp");
    let fresh = disk.open(&fresh_path, Access::Replace)?;
    let (mut from, mut to) = (0, 0);
    for hole in holes {
        to = copy(&**file, from..hole.start, &*fresh, to)?;
        for batch in fillers(hole.first, hole.last, epochs) {
            fresh.write_at(&mut [IoSlice::new(&batch)], to)?;
            to += batch.len() as u64;
        }
        from = hole.end;
    }
    copy(&**file, from..file.len()?, &*fresh, to)?;
    fresh.sync()?;
    remove_indexes(disk, path)?;
    disk.rename(&fresh_path, path)?;
    sync_dir(disk, path)
}

/// Creates a segment of empty batches for the lost offsets `first` to `last`, unless a non-empty file has that name.
pub(super) fn fill(
    disk: &dyn Disk,
    dir: &Path,
    (first, last): (Offset, Offset),
    epochs: &[(LeaderEpoch, Offset)],
) -> io::Result<Option<RepairAction>> {
    let path = dir.join(file_name(first, Suffix::Log));
    if disk.stat(&path)?.is_some_and(|stat| stat.len > 0) {
        return Ok(None);
    }
    remove_indexes(disk, &path)?;
    replace_file(disk, &path, &fillers(first, last, epochs).concat())?;
    Ok(Some(RepairAction::new(
        path,
        format!("offsets {first} to {last} are lost; an empty batch holds them"),
    )))
}

fn remove_indexes(disk: &dyn Disk, log: &Path) -> io::Result<()> {
    for extension in ["index", "timeindex"] {
        disk.remove_file(&log.with_extension(extension))?;
    }
    sync_dir(disk, log)
}

fn sync_dir(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |dir| disk.sync_dir(dir))
}

//! Takes what a tiered log has lost from its tier. An empty batch would hide a record that the tier still has.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;

use klamm_record::batches;
use klamm_storage::checkpoint::{LEADER_EPOCH_FILE, render_epochs};
use klamm_storage::disk::{Access, Disk, DiskFile, replace_file};
use klamm_storage::kept::save_range;
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::{StorageError, producer_snapshot};
use klamm_types::{Offset, Order as _};

use super::RepairAction;
use super::edits::{self, Hole};
use super::transactions::Holes;
use crate::LogReader;
use crate::verify::finding::{Finding, Remedy};
use crate::verify::log::LogOutcome;

const READ_BYTES: usize = 1 << 20;

/// Puts the tier's batches in the place of those that are damaged or missing. The log must be verified again afterwards.
pub fn restore_batches(
    disk: &dyn Disk,
    findings: &[&Finding],
    log: &LogOutcome,
    tier: &LogReader,
) -> Result<Vec<RepairAction>, StorageError> {
    let mut done = Vec::new();
    let lost: Vec<_> = findings.iter().filter_map(|it| Some((it, it.remedy.lost_offsets()?))).collect();
    if lost.is_empty() || findings.iter().any(|finding| finding.remedy.blocks_repair()) {
        return Ok(done);
    }
    let bases: Vec<Offset> = tier.segments()?.iter().map(|segment| segment.base).collect();
    let in_tier = tier.log_start_offset()?..tier.log_end_offset()?;
    let mut holes = Holes::new();
    for (finding, lost) in lost.into_iter().filter(|(_, lost)| in_tier.contains(&lost.start)) {
        let offsets = lost.start..lost.end.min(in_tier.end);
        if let (Remedy::RemoveRange { end, .. }, Some(position)) = (&finding.remedy, finding.position) {
            // Bytes that stand for later offsets too stay, for the repair that follows.
            let bytes = position..if offsets == lost { *end } else { position };
            holes.entry(finding.file.clone()).or_default().push(Hole { bytes, offsets });
            continue;
        }
        let inside = bases.iter().copied().filter(|base| offsets.start < *base && *base < offsets.end);
        let bounds: Vec<Offset> = [offsets.start].into_iter().chain(inside).chain([offsets.end]).collect();
        for pair in bounds.windows(2) {
            let path = log.dir.join(file_name(pair[0], Suffix::Log));
            let end = disk.stat(&path).map_err(StorageError::io("stat", &path))?.map_or(0, |it| it.len);
            if end == 0 {
                holes.entry(path).or_default().push(Hole { bytes: 0..0, offsets: pair[0]..pair[1] });
            }
        }
    }
    for (path, holes) in holes {
        done.extend(replace(disk, &path, holes, tier).map_err(StorageError::io("repair", &path))?);
    }
    Ok(done)
}

fn replace(
    disk: &dyn Disk,
    path: &Path,
    mut holes: Vec<Hole>,
    tier: &LogReader,
) -> io::Result<Vec<RepairAction>> {
    holes.order_by_key(|hole| hole.bytes.start);
    if disk.stat(path)?.is_none() {
        replace_file(disk, path, &[])?;
    }
    let file = disk.open(path, Access::Read)?;
    let mut done = Vec::new();
    for Hole { bytes, offsets } in &holes {
        let mut what =
            format!("offsets {} to {} are restored from the tier", offsets.start, offsets.end + -1);
        if !bytes.is_empty() {
            let kept = save_range(disk, &*file, path, bytes.clone())?;
            what = format!("position {}: {what}; the damaged bytes are in {}", bytes.start, kept.display());
        }
        done.push(RepairAction::new(path, what));
    }
    edits::rewrite(disk, &file, path, &holes, |offsets, to, position| write(tier, offsets, to, position))?;
    Ok(done)
}

/// Returns the position after the batches.
fn write(tier: &LogReader, offsets: &Range<Offset>, to: &dyn DiskFile, mut position: u64) -> io::Result<u64> {
    let mut cursor = tier.cursor(offsets.start);
    while let Some(bytes) = cursor.read(READ_BYTES, offsets.end).map_err(io::Error::other)? {
        let mut headers = batches(&bytes).map_while(Result::ok).map(|batch| batch.header);
        if headers.any(|it| it.base_offset < offsets.start || it.next_offset() > offsets.end) {
            return Err(io::Error::other("the tier has other batches at the lost offsets"));
        }
        to.write_at(&mut [IoSlice::new(&bytes)], position)?;
        position += bytes.len() as u64;
    }
    Ok(position)
}

/// Recovery rebuilds the leader epochs and the producer state from the local segments. Only the tier knows what came before.
pub(super) fn restore_state(disk: &dyn Disk, log: &LogOutcome, tier: &LogReader) -> Result<(), StorageError> {
    let base = log.first_base.unwrap_or(log.start);
    let write_if_missing = |name: &str, bytes: Vec<u8>| {
        let path = log.dir.join(name);
        let write = || match disk.stat(&path)? {
            Some(stat) if stat.len > 0 => Ok(()),
            _ => replace_file(disk, &path, &bytes),
        };
        write().map_err(StorageError::io("write", &path))
    };
    let mut epochs = tier.leader_epochs()?;
    epochs.retain(|(_, start)| *start < base);
    write_if_missing(LEADER_EPOCH_FILE, render_epochs(epochs.into_iter()))?;
    match tier.newest_snapshot(base)? {
        (offset, entries) if offset == base && !entries.is_empty() => write_if_missing(
            &file_name(base, Suffix::Snapshot),
            producer_snapshot::render(entries.into_iter()),
        ),
        _ => Ok(()),
    }
}

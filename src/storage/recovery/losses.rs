//! Data loss that no crash explains and that is visible without reading sealed segments. It is logged as an error, and
//! the log is opened with the remaining records.

use std::ops::Range;

use klamm_record::BATCH_HEADER_SIZE;
use klamm_types::{LeaderEpoch, Offset};

use super::files::Files;
use super::{LoadedLog, LogLoader};
use crate::damage::{Damage, DamageKind, describe_offsets};
use crate::disk::replace_file;
use crate::error::StorageError;
use crate::fillers::fillers;
use crate::log_files::Suffix;
use crate::segment::Segment;

/// Logs missing or empty segments, judged by file names and sizes. Other gaps are found when they are read.
pub(super) fn log_missing_segments(loader: &LogLoader<'_>, loaded: &LoadedLog, files: &Files) {
    let LogLoader { location, options, hints, .. } = loader;
    let log = |base, lost: Range<Offset>, why: &str| {
        if !lost.is_empty() && lost.end <= loader.synced_to() {
            let damage = Damage::new(DamageKind::Missing, &location.dir, lost, why);
            tracing::error!("{}", damage.in_file(location.file(base, Suffix::Log)));
        }
    };
    // The metadata log has no checkpoints, and snapshots cover its missing segments.
    if hints.high_watermark.is_none() && !hints.clean {
        return;
    }
    let start = loaded.log_start_offset;
    if let Some((_, first_epoch)) = loaded.epochs.entries().first()
        && hints.log_start_offset.is_none_or(|listed| listed < start)
    {
        let due = hints.log_start_offset.unwrap_or_default().max(*first_epoch);
        log(due, due..start, "the first segment is missing, and retention did not delete it");
    }
    let is_compacted = options.compact || hints.cleaner_point.is_some();
    for pair in loaded.segments.windows(2) {
        let (base, end) = (pair[0].base, pair[1].base);
        if pair[0].size == 0 && !is_compacted {
            log(base, base.max(start)..end, "the segment is empty");
        } else if let Some(gone) =
            files.orphans.range(base..end).next().filter(|_| hints.clean || !is_compacted)
        {
            log(*gone, start.max(*gone)..end, "the segment is missing");
        }
    }
}

/// Logs an error if the log ends before its recovery point or its latest producer snapshot.
pub(super) fn log_missing_end(loader: &LogLoader<'_>, loaded: &LoadedLog, files: &Files) {
    let LogLoader { location, hints, .. } = loader;
    let (dir, end) = (location.dir.display(), loaded.log_end_offset);
    let snapshot = files.snapshots.last().copied().unwrap_or_default();
    let lost = end..if hints.clean { hints.recovery_point.max(snapshot) } else { hints.recovery_point };
    if lost.is_empty() {
        if let Some(base) = files.lost_last.filter(|base| *base >= end) {
            tracing::warn!(
                "{}: the segment is missing or empty, but its indexes remain: the records from offset {base} on are \
                missing, and new records get their offsets",
                location.file(base, Suffix::Log).display()
            );
        } else if end < snapshot && loaded.recovered.fault.is_none() {
            tracing::warn!("{dir}: {} missing from the end of the log", describe_offsets(&(end..snapshot)));
        }
        return;
    }
    let remedy = if loader.options.is_replicated {
        "They are fetched again if another replica is the leader"
    } else if skips_lost_offsets(loader, loaded) && has_torn_tail(loaded) {
        "The torn batch is truncated, and new records get later offsets; only a backup has these records"
    } else if skips_lost_offsets(loader, loaded) {
        "New records get later offsets. Restore the directory from a backup, or accept the loss with 'klamm verify --repair'"
    } else {
        "New records get these offsets: restore the directory from a backup, or reset the groups that had read further"
    };
    tracing::error!(
        "{dir}: {} missing from the end of the log, and had been synced. {remedy}",
        describe_offsets(&lost)
    );
}

/// Whether the log should continue after flushed offsets that it has lost.
fn skips_lost_offsets(loader: &LogLoader<'_>, loaded: &LoadedLog) -> bool {
    let (hints, end) = (loader.hints, loaded.log_end_offset);
    // If the high watermark checkpoint agrees with the log, the recovery point is what is wrong.
    let is_contradicted = hints.clean && hints.high_watermark == Some(end);
    let is_plausible = !is_contradicted && hints.recovery_point < Offset(i64::MAX / 2);
    end.max(loaded.log_start_offset) < hints.recovery_point && is_plausible && loader.is_sole_log()
}

/// Whether recovery truncated a partial batch from the last segment.
fn has_torn_tail(loaded: &LoadedLog) -> bool {
    loaded.recovered.bytes_truncated > 0 && loaded.recovered.segments_dropped == 0
}

/// Rolls a segment at the recovery point of a log that ends before it. A group may have committed the lost offsets, and
/// would skip new records that reused them. The segment starts with an empty batch, because a consumer crosses a gap
/// only by reading a batch after it, and would otherwise never reach the log end offset.
///
/// After a torn write, the empty batch covers the lost offsets, which completes the repair. A missing segment may still
/// be restored, so its gap stays visible.
pub(super) fn roll_past_lost_offsets(
    loader: &LogLoader<'_>,
    loaded: &mut LoadedLog,
) -> Result<(), StorageError> {
    if !skips_lost_offsets(loader, loaded) {
        return Ok(());
    }
    let (location, synced) = (loader.location, loader.hints.recovery_point);
    let (base, last_offset) =
        if has_torn_tail(loaded) { (loaded.log_end_offset, synced + -1) } else { (synced, synced) };
    // The new segment replaces one that the truncation left empty.
    loaded.segments.pop_if(|last| last.base == base);
    if let Some(last) = loaded.segments.last_mut() {
        // No later recovery covers this segment.
        last.seal(location)?;
        let mut files = Vec::new();
        last.files_to_sync(location, true, &mut files)?;
        let synced = files.iter().try_for_each(|file| file.sync());
        synced.map_err(StorageError::io("sync a file of", &location.dir))?;
    }
    let (path, bytes) =
        (location.file(base, Suffix::Log), fillers(base, last_offset, loaded.epochs.entries()).concat());
    replace_file(&*location.disk, &path, &bytes).map_err(StorageError::io("create", &path))?;
    let slot = loaded.segments.len();
    loaded.segments.push(Segment::existing(base, bytes.len() as u64, false, loader.now_ms));
    let mut newest = LeaderEpoch::UNKNOWN;
    loader.recover_segment(loaded, slot, &mut newest).map(drop)
}

/// Removes trailing segments whose batches are all below the offset in their name: copies, or renamed files. Records
/// appended to them could not be found by readers.
pub(super) fn remove_misnamed_segments(
    loader: &LogLoader<'_>,
    loaded: &mut LoadedLog,
) -> Result<(), StorageError> {
    while let [_, .., last] = &loaded.segments[..]
        && last.base > loader.hints.recovery_point
        && loader.hints.clean
        && is_misnamed(loader, last)?
    {
        loader.save_segment(last, "its offsets are below its name")?;
        loader.drop_segments(loaded, loaded.segments.len() - 1)?;
        loader.reopen_last(loaded);
    }
    Ok(())
}

fn is_misnamed(loader: &LogLoader<'_>, segment: &Segment) -> Result<bool, StorageError> {
    let first = segment.scan(loader.location, 0, &mut [0; BATCH_HEADER_SIZE])?.next();
    Ok(first.is_ok_and(|first| first.is_some_and(|first| first.last_offset < segment.base)))
}

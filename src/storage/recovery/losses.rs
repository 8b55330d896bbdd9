//! Data loss that no crash explains and that is visible without reading sealed segments. It is logged as an error, and
//! the log is opened with the remaining records.

use std::collections::BTreeMap;
use std::ops::Range;

use klamm_config::Tiering;
use klamm_record::BATCH_HEADER_SIZE;
use klamm_types::{LeaderEpoch, Offset};

use super::files::{Files, remove_indexes};
use super::{LoadedLog, LogLoader, transactions};
use crate::advice::{Loss, Place, advice};
use crate::damage::{Damage, DamageKind, describe_offsets};
use crate::disk::replace_file;
use crate::error::StorageError;
use crate::fillers::{MarkerBatch, fill_offsets};
use crate::gaps::{CompactionState, GapDetector, GapVerdict, State, missing_at_start};
use crate::log_files::{LogLocation, Suffix};
use crate::options::LogOptions;
use crate::segment::Segment;
use crate::source::PartitionFiles;
use crate::transaction_index::{AbortedTransaction, TransactionIndex};

/// The missing segments of a log, as far as other files show them.
#[derive(Debug, Default)]
pub(crate) struct KnownLosses {
    pub(crate) start: Option<LostStart>,
    /// The base offsets of missing segments whose indexes remain.
    pub(crate) orphans: Vec<Offset>,
    /// The transactions with records before a missing segment that its transaction index lists. Each ends at the gap.
    pub(crate) aborted: Vec<AbortedTransaction>,
}

impl KnownLosses {
    pub(crate) fn if_any(self) -> Option<Self> {
        (self.start.is_some() || !self.orphans.is_empty()).then_some(self)
    }
}

/// Segments are missing before the first one. The first leader epoch still shows where they began.
#[derive(Debug)]
pub(crate) struct LostStart {
    pub(crate) offset: Offset,
    /// The log's entry in `log-start-offset-checkpoint`.
    pub(crate) checkpointed: Option<Offset>,
}

/// Whether a gap between two segments of a log that is open is a loss, or may be.
pub(crate) fn is_loss(
    location: &LogLocation,
    options: &LogOptions,
    cleaner_point: Option<Offset>,
    gap: &Range<Offset>,
) -> bool {
    // This saves listing the files for each gap that the cleaner has left.
    if gap.is_empty() || cleaner_point.is_some_and(|point| gap.end <= point) {
        return false;
    }
    let state = CompactionState {
        situation: options.situation(&location.dir),
        cleaner_point,
        // No other process changes the files, but the cleaner point may date from before a crash.
        directory: State::Unclean,
    };
    let files = PartitionFiles::at(location);
    let verdict = GapDetector::new(&files, state).and_then(|mut detector| detector.judge(gap));
    !matches!(verdict, Ok(GapVerdict::Explained { .. }))
}

/// Detects and logs missing first segments. A deletion advances the checkpoint or the first leader epoch, or else was
/// interrupted and has left its renamed files.
pub(super) fn lost_start(loader: &LogLoader<'_>, loaded: &LoadedLog, files: &Files) -> Option<LostStart> {
    let location = loader.location;
    let checkpointed = loader.hints.log_start_offset;
    let is_all_local = loader.situation.is_partition() && loader.options.tiering == Tiering::Off;
    let (_, first_epoch) = loaded.epochs.entries().first().filter(|_| is_all_local)?;
    let lost = missing_at_start(loaded.log_start_offset, Some(*first_epoch), checkpointed)?;
    if files.deleted.first().is_some_and(|base| *base <= lost.start) {
        return None;
    }
    let offset = lost.start;
    let why = "the first segment is missing, and retention did not delete it";
    let damage = Damage::new(DamageKind::Missing, &location.dir, lost, why);
    tracing::error!("{}", damage.in_file(location.file(offset, Suffix::Log)).in_place(place_of(loader)));
    Some(LostStart { offset, checkpointed })
}

/// Retains the indexes of lost segments, and removes those that a crash has left. They show the loss even in a
/// compacted log, they prove aborts, and a restored `.log` needs them.
pub(super) fn sort_out_orphans(
    loader: &LogLoader<'_>,
    loaded: &mut LoadedLog,
    files: &Files,
) -> Result<(), StorageError> {
    let location = loader.location;
    let local_start = loaded.segments.first().map_or(Offset::ZERO, |it| it.base).max(loaded.log_start_offset);
    let start = loaded.losses.start.as_ref().map_or(local_start, |lost| lost.offset);
    for &base in &files.orphans {
        let slot = loaded.segments.partition_point(|segment| segment.base <= base);
        let before = slot.checked_sub(1).map(|slot| &loaded.segments[slot]);
        if let Some(created) = before.filter(|segment| segment.base == base) {
            let path = location.file(base, Suffix::TransactionIndex);
            if created.size == 0 {
                location.disk.remove_file(&path).map_err(StorageError::io("remove", &path))?;
            }
            continue;
        }
        let last = before.map(|segment| segment.last_batch(location)).transpose()?.flatten();
        let gap_start = last.map_or(before.map_or(start, |it| it.base).min(base), |it| it.last_offset.next());
        let next_orphan = files.orphans.range(base.next()..).next().copied().unwrap_or(Offset(i64::MAX));
        let is_lost = loaded.segments.get(slot).is_some_and(|next| next.base.min(next_orphan) > start)
            && gap_start <= base
            && loader.situation.is_partition();
        if !is_lost {
            remove_indexes(location, base)?;
            continue;
        }
        loaded.losses.orphans.push(base);
        let path = location.file(base, Suffix::TransactionIndex);
        let index = TransactionIndex::load(location, base).map_err(StorageError::io("read", &path))?;
        let earlier = index.iter().flat_map(|index| index.entries()).filter(|it| it.first_offset < gap_start);
        let last_offset = gap_start.previous();
        loaded.losses.aborted.extend(earlier.map(|entry| AbortedTransaction { last_offset, ..*entry }));
    }
    Ok(())
}

/// Logs missing or empty segments after the first, judged by file names and sizes. Other gaps are found when they are read.
pub(super) fn log_missing_segments(loader: &LogLoader<'_>, loaded: &LoadedLog, files: &Files) {
    let LogLoader { location, options, hints, .. } = loader;
    let log = |base, lost: Range<Offset>, why: &str| {
        if !lost.is_empty() && lost.end <= loader.synced_to() {
            let damage = Damage::new(DamageKind::Missing, &location.dir, lost, why);
            tracing::error!(
                "{}",
                damage.in_file(location.file(base, Suffix::Log)).in_place(place_of(loader))
            );
        }
    };
    // The metadata log has no checkpoints, and snapshots cover its missing segments.
    if hints.high_watermark.is_none() && !hints.clean {
        return;
    }
    let start = loaded.log_start_offset;
    let is_compacted = options.compact || hints.cleaner_point.is_some();
    for pair in loaded.segments.windows(2) {
        let base = pair[0].base;
        let end = pair[1].base;
        // The cleaner may leave an empty segment.
        let is_lost = || !is_compacted || is_loss(location, options, hints.cleaner_point, &(base..end));
        if pair[0].size == 0 && is_lost() {
            log(base, base.max(start)..end, "the segment is empty");
        } else if let Some(gone) = files.orphans.range(base..end).next() {
            log(*gone, start.max(*gone)..end, "the segment is missing");
        }
    }
}

/// Logs an error if the log ends before its recovery point or its latest producer snapshot.
pub(super) fn log_missing_end(loader: &LogLoader<'_>, loaded: &LoadedLog, files: &Files, is_filled: bool) {
    let LogLoader { location, hints, .. } = loader;
    let dir = location.dir.display();
    let end = loaded.log_end_offset;
    let snapshot = files.snapshots.last().copied().unwrap_or_default();
    let lost = end..if hints.clean { hints.recovery_point.max(snapshot) } else { hints.recovery_point };
    if lost.is_empty() {
        if let Some(base) = files.lost_last.filter(|base| *base >= end) {
            tracing::warn!(
                "{}: the segment is missing or empty, but its indexes remain: the records from offset {base} on are \
                missing, and new records get their offsets",
                location.file(base, Suffix::Log).display()
            );
        } else if end < snapshot && loaded.recovered.error.is_none() {
            tracing::warn!("{dir}: {} missing from the end of the log", describe_offsets(&(end..snapshot)));
        }
        return;
    }
    let loss = if is_filled { Loss::Replaced } else { Loss::of_batches_in(&location.dir) };
    let advice = advice(loss, &place_of(loader));
    let remedy = if loader.situation.is_replicated() {
        "They are fetched again if another replica is the leader".to_owned()
    } else if is_filled {
        format!("The torn batch is truncated, and new records get later offsets. {advice}")
    } else if skips_lost_offsets(loader, loaded) {
        format!("New records get later offsets. {advice}")
    } else {
        "New records get these offsets, so reset the groups that had read further".to_owned()
    };
    tracing::error!(
        "{dir}: {} missing from the end of the log, and had been synced. {remedy}",
        describe_offsets(&lost)
    );
}

fn place_of(loader: &LogLoader<'_>) -> Place {
    Place::of_log(&loader.location.dir, loader.options)
}

/// Whether the log should continue after flushed offsets that it has lost.
fn skips_lost_offsets(loader: &LogLoader<'_>, loaded: &LoadedLog) -> bool {
    let hints = loader.hints;
    let end = loaded.log_end_offset;
    // If the high watermark checkpoint agrees with the log, the recovery point is what is wrong.
    let is_contradicted = hints.clean && hints.high_watermark == Some(end);
    let is_plausible = !is_contradicted && hints.recovery_point < Offset(i64::MAX / 2);
    end.max(loaded.log_start_offset) < hints.recovery_point
        && is_plausible
        && loader.situation.may_have_no_other_replica()
}

/// The offsets above the recovery point that an only replica had reached, and has lost.
fn lost_unsynced(loader: &LogLoader<'_>, loaded: &LoadedLog) -> Option<Range<Offset>> {
    let lost =
        loaded.log_end_offset.max(loader.hints.recovery_point).max(loaded.log_start_offset)..loader.reached;
    // No segment could hold more, so such a checkpoint is corrupt.
    let is_plausible = lost.end - loaded.log_end_offset <= i64::from(i32::MAX);
    (!lost.is_empty() && is_plausible && loader.situation.may_have_no_other_replica()).then_some(lost)
}

/// Whether recovery truncated a partial batch from the last segment, and no synced batch is known to have followed it.
fn has_torn_tail(loaded: &LoadedLog, synced: Offset) -> bool {
    loaded.torn_end.is_none_or(|end| end >= synced)
        && loaded.recovered.bytes_truncated > 0
        && loaded.recovered.segments_dropped == 0
}

/// Ends a recovered log so that later records are read correctly.
///
/// A log that ends before the offset that it had reached continues there. A group may have committed the lost offsets, and would
/// skip new records that reused them. After a power failure or a torn write, markers and empty batches cover the lost offsets, which
/// completes the repair. A missing segment may still be restored, and only a repair may abort a transaction whose
/// outcome is unknown, so in these cases the gap stays visible.
pub(super) fn complete_end(
    loader: &LogLoader<'_>,
    loaded: &mut LoadedLog,
    files: &Files,
) -> Result<(), StorageError> {
    let end = loaded.log_end_offset;
    let synced = loader.hints.recovery_point;
    let unsynced = lost_unsynced(loader, loaded);
    if !skips_lost_offsets(loader, loaded) {
        let markers = transactions::markers_after_truncation(loader, loaded)?;
        let Some(lost) = unsynced else {
            log_missing_end(loader, loaded, files, false);
            return roll_with(loader, loaded, end..end, &markers);
        };
        tracing::warn!(
            "{}: {} missing from the end of the log, as after a power failure. New records get later offsets. {}",
            loader.location.dir.display(),
            describe_offsets(&lost),
            advice(Loss::Replaced, &place_of(loader))
        );
        return roll_with(loader, loaded, end..lost.end, &markers);
    }
    let next = unsynced.map_or(synced, |lost| lost.end);
    let markers = transactions::lost_markers(loader, loaded)?;
    let is_filled = has_torn_tail(loaded, synced) && markers.unknown.is_empty();
    log_missing_end(loader, loaded, files, is_filled);
    if is_filled {
        return roll_with(loader, loaded, end..next, &markers.proven);
    }
    loader.skip_gap(loaded, loaded.segments.len() - 1, synced)?;
    // A consumer crosses a gap only by reading a batch after it, and would otherwise never reach the log end offset.
    roll_with(loader, loaded, synced..next.max(synced.next()), &[])
}

/// Rolls a segment that starts with `markers`, and has empty batches for the rest of `offsets`.
fn roll_with(
    loader: &LogLoader<'_>,
    loaded: &mut LoadedLog,
    offsets: Range<Offset>,
    markers: &[MarkerBatch],
) -> Result<(), StorageError> {
    let location = loader.location;
    let base = offsets.start;
    let end = offsets.end.max(base + markers.len() as i64);
    if end == base {
        return Ok(());
    }
    let markers: BTreeMap<Offset, MarkerBatch> =
        (base.0..).map(Offset).zip(markers.iter().copied()).collect();
    // The new segment replaces one that the truncation left empty.
    loaded.segments.pop_if(|last| last.base == base);
    if let Some(last) = loaded.segments.last_mut() {
        // No later recovery covers this segment.
        last.seal(location)?;
        last.sync(location)?;
    }
    let path = location.file(base, Suffix::Log);
    let bytes = fill_offsets(base..end, loaded.epochs.entries(), &markers);
    replace_file(&*location.disk, &path, &bytes).map_err(StorageError::io("create", &path))?;
    let slot = loaded.segments.len();
    loaded.segments.push(Segment::existing(base, bytes.len() as u64, false, loader.now_ms));
    let mut newest = LeaderEpoch::UNKNOWN;
    loader.recover_segment(loaded, slot, None, &mut newest).map(drop)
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

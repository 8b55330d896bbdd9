//! Losses that opening a log finds without reading its sealed segments, and that no crash explains. They are logged as
//! errors; the log is opened with what is left.

use std::ops::Range;

use super::files::Files;
use super::{Loaded, Opening};
use crate::damage::{Damage, DamageKind, offsets_are};
use crate::error::StorageError;
use crate::place::Suffix;
use crate::record::BATCH_HEADER_SIZE;
use crate::segment::Segment;
use crate::types::Offset;

/// Segments that are gone or empty, as far as names and sizes tell. A reader that comes by finds the other gaps.
pub(super) fn log_missing_segments(opening: &Opening<'_>, loaded: &Loaded, files: &Files) {
    let Opening { place, options, hints, .. } = opening;
    let log = |base, lost: Range<Offset>, why: &str| {
        if !lost.is_empty() && lost.end <= opening.synced_to() {
            let damage = Damage::new(DamageKind::Missing, &place.folder, lost, why);
            tracing::error!("{}", damage.in_file(place.file(base, Suffix::Log)));
        }
    };
    // The metadata log has no checkpoints, and snapshots stand for what it lacks.
    if hints.high_watermark.is_none() && !hints.clean {
        return;
    }
    let start = loaded.log_start_offset;
    if let Some((_, first_epoch)) = loaded.epochs.entries().first()
        && hints.log_start_offset.is_none_or(|listed| listed < start)
    {
        let due = hints.log_start_offset.unwrap_or_default().max(*first_epoch);
        log(due, due..start, "the first segment is gone, and retention did not delete it");
    }
    let is_compacted = options.compact || hints.cleaner_point.is_some();
    for pair in loaded.segments.windows(2) {
        let (base, end) = (pair[0].base, pair[1].base);
        if pair[0].size == 0 && !is_compacted {
            log(base, base.max(start)..end, "the segment is empty");
        } else if let Some(gone) =
            files.orphans.range(base..end).next().filter(|_| hints.clean || !is_compacted)
        {
            log(*gone, start.max(*gone)..end, "the segment is gone");
        }
    }
}

/// A log that ends before what was synced of it, or before its newest producer snapshot.
pub(super) fn log_missing_end(opening: &Opening<'_>, loaded: &Loaded, files: &Files) {
    let Opening { place, hints, .. } = opening;
    let (folder, end) = (place.folder.display(), loaded.log_end_offset);
    let snapshot = files.snapshots.last().copied().unwrap_or_default();
    let lost = end..if hints.clean { hints.recovery_point.max(snapshot) } else { hints.recovery_point };
    if lost.is_empty() {
        if end < snapshot && loaded.recovered.fault.is_none() {
            tracing::warn!("{folder}: {} missing from the end of the log", offsets_are(&(end..snapshot)));
        }
        return;
    }
    let remedy = match opening.options.is_replicated {
        true => "They are fetched again if another replica leads",
        false => {
            "New records get these offsets: restore the folder from a backup, or reset the groups that had read further"
        }
    };
    tracing::error!(
        "{folder}: {} missing from the end of the log, and had been synced. {remedy}",
        offsets_are(&lost)
    );
}

/// Takes last segments out of the log whose batches all lie below their names: copies, or renamed files. New records
/// would be written where no reader looks for them.
pub(super) fn set_aside_misnamed(opening: &Opening<'_>, loaded: &mut Loaded) -> Result<(), StorageError> {
    while let [_, .., last] = &loaded.segments[..]
        && last.base > opening.hints.recovery_point
        && opening.hints.clean
        && is_misnamed(opening, last)?
    {
        opening.set_aside(last, "its offsets are below its name")?;
        opening.drop_segments(loaded, loaded.segments.len() - 1)?;
        opening.reopen_last(loaded);
    }
    Ok(())
}

fn is_misnamed(opening: &Opening<'_>, segment: &Segment) -> Result<bool, StorageError> {
    let first = segment.scan(opening.place, 0, &mut [0; BATCH_HEADER_SIZE])?.next();
    Ok(first.is_ok_and(|first| first.is_some_and(|first| first.last_offset < segment.base)))
}

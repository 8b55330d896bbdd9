//! Rebuilds producer state and leader epochs from the headers of batches that are not validated.

use std::io;
use std::ops::Range;

use klamm_record::BatchRef;
use klamm_types::{LeaderEpoch, METADATA_TOPIC, Offset};

use super::LoadedLog;
use crate::checkpoint::LOG_START_OFFSET_FILE;
use crate::damage::describe_offsets;
use crate::error::StorageError;
use crate::leader_epochs::LeaderEpochs;
use crate::log_files::{LogLocation, Suffix};
use crate::partition_dir::PartitionDir;
use crate::producer_state::{Marker, ProducerStateManager};
use crate::scan::{SCAN_WINDOW, ScannedBatch, Scanner};
use crate::segment::Segment;

/// Closes transactions that are open only in the loaded snapshot. The cleaner retains a marker while any batch of its
/// transaction remains. So if no such batch is left between the log start offset and the snapshot, the transaction has
/// ended, and its later marker may have been compacted away.
pub(crate) fn close_stale_transactions(
    location: &LogLocation,
    segments: &[Segment],
    log_start_offset: Offset,
    producers: &mut ProducerStateManager,
) -> Result<(), StorageError> {
    let Some((first, mut unseen)) = producers.ongoing() else { return Ok(()) };
    let from = first.max(log_start_offset);
    if segments.first().is_some_and(|local| from < local.base) {
        // Its batches are in the tier, which is not compacted.
        return Ok(());
    }
    let end = producers.end_offset();
    visit_batches(location, segments, from..end, |_, scanned| {
        if let Some(header) = scanned.header.filter(|header| header.is_transactional())
            && !header.is_control()
        {
            unseen.remove(&header.producer_id);
        }
        Ok(!unseen.is_empty())
    })?;
    producers.close_transactions(&unseen);
    Ok(())
}

/// Restores the leader epochs of records before the first known epoch. Such records were deleted, but became readable
/// again when the log start offset checkpoint was lost.
pub(super) fn find_first_epochs(location: &LogLocation, loaded: &mut LoadedLog) -> Result<(), StorageError> {
    let &mut LoadedLog { ref segments, log_start_offset, ref mut epochs, .. } = loaded;
    let Some(&(known, end)) = epochs.entries().first() else { return Ok(()) };
    let mut earlier = LeaderEpochs::default();
    visit_batches(location, segments, log_start_offset..end, |_, scanned| {
        // Old message formats have no leader epoch.
        let epoch = scanned.header.map_or(LeaderEpoch::UNKNOWN, |header| header.leader_epoch);
        let is_known = (LeaderEpoch(0)..=known).contains(&epoch);
        if is_known {
            earlier.assign_if_newer(epoch, scanned.base_offset.max(log_start_offset));
        }
        Ok(is_known)
    })?;
    // No checkpoint has the start of the metadata log, so each restart finds all of its first segment.
    let is_metadata =
        PartitionDir::parse(&location.dir).is_some_and(|dir| dir.partition.topic.as_str() == METADATA_TOPIC);
    if !earlier.entries().is_empty() && !is_metadata {
        tracing::warn!(
            "{}: {} before the first leader epoch. Unless their segments were copied in, they were probably \
             deleted, and are readable again because \
            {LOG_START_OFFSET_FILE} has lost that: 'klamm offsets trim' deletes them",
            location.dir.display(),
            describe_offsets(&(log_start_offset..end))
        );
    }
    epochs.prepend(earlier);
    Ok(())
}

/// Visits the header of each batch that overlaps `range`. If `visit` returns `false`, the rest of that segment is
/// skipped.
pub(crate) fn visit_batches(
    location: &LogLocation,
    segments: &[Segment],
    range: Range<Offset>,
    mut visit: impl FnMut(&mut Scanner<'_>, &ScannedBatch) -> io::Result<bool>,
) -> Result<(), StorageError> {
    if range.is_empty() {
        return Ok(());
    }
    let mut window = Vec::new();
    let first = segments.partition_point(|segment| segment.base <= range.start).saturating_sub(1);
    for segment in segments[first..].iter().filter(|segment| segment.size > 0 && segment.base < range.end) {
        let path = location.file(segment.base, Suffix::Log);
        window.resize(SCAN_WINDOW, 0);
        let mut scanner =
            segment.scan(location, segment.confirmed_position(location, range.start)?, &mut window)?;
        while let Some(scanned) = segment.next_valid(location, &mut scanner, segment.base)? {
            if scanned.last_offset < range.start {
                continue;
            }
            if scanned.base_offset >= range.end
                || !visit(&mut scanner, &scanned).map_err(StorageError::io("read", &path))?
            {
                break;
            }
        }
    }
    Ok(())
}

/// Replays the batches from the producer state's end offset up to `end`.
pub(crate) fn replay_producers(
    location: &LogLocation,
    segments: &[Segment],
    start: Offset,
    end: Offset,
    producers: &mut ProducerStateManager,
) -> Result<(), StorageError> {
    let from = producers.end_offset().max(start);
    visit_batches(location, segments, from..end, |scanner, scanned| {
        let Some(header) = scanned.header.filter(|header| header.has_producer()) else { return Ok(true) };
        let marker = if header.is_control() {
            let bytes = scanner.bytes(scanned)?;
            Marker::read(&BatchRef { header, bytes })
        } else {
            None
        };
        // The segment's `.txnindex` already has the aborted transactions.
        producers.update(&header, marker.as_ref());
        Ok(true)
    })?;
    producers.set_end_offset(end);
    Ok(())
}

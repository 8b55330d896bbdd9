//! Whether a replica's log and the tier have the same records where both have any.

use klamm_bucket::{RemoteSegment, TierManifest};
use klamm_storage::{Log, StorageError};
use klamm_types::Offset;

/// The first offset at which they are known to differ.
pub(super) fn first_difference(log: &Log, manifest: &TierManifest) -> Result<Option<Offset>, StorageError> {
    let offsets = log.log_start_offset()..log.log_end_offset();
    if let Some(offset) = manifest.first_other_epoch(log.leader_epochs().entries(), offsets) {
        return Ok(Some(offset));
    }
    // A node that starts from an older image of its disk uses the same leader epochs again.
    let Some(last) = last_complete(log, manifest) else { return Ok(None) };
    let end = Offset(last.end_offset);
    if end <= log.local_log_start_offset() || is_compacted(log, end) {
        return Ok(None);
    }
    let is_same = last.last_crc.is_none() || log.crc_before(end)? == last.last_crc;
    Ok((!is_same).then_some(end + -1))
}

/// The last segment of the tier whose end the log has reached.
pub(super) fn last_complete<'m>(log: &Log, manifest: &'m TierManifest) -> Option<&'m RemoteSegment> {
    manifest.segments[..manifest.slot_of(log.log_end_offset())].last().map(AsRef::as_ref)
}

/// Whether the batch before `end` may have been compacted before the topic was tiered, which each replica does by itself.
pub(super) fn is_compacted(log: &Log, end: Offset) -> bool {
    log.cleaner_point().is_some_and(|point| point >= end)
}

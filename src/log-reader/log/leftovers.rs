//! Finds segments that compaction has merged into an earlier one, and that are still there. A copy that is updated without
//! deleting, as by `rsync` without `--delete`, has both.
//!
//! The cleaner merges whole segments. So if a segment reaches beyond the base offset of another, it stands for all of that one.
//! A corrupt base offset and a segment of another log reach too far as well, so the batches must agree.

use std::io;

use klamm_record::BatchHeader;
use klamm_storage::StorageError;
use klamm_storage::gaps::shows_compaction;
use klamm_storage::log_files::Suffix;
use klamm_storage::scan::{SCAN_WINDOW, ScanError, ScannedBatch, Scanner};
use klamm_storage::source::SegmentFile;
use klamm_types::Offset;

use super::LogReader;

impl LogReader {
    /// The base offset of each leftover among `segments`, with that of the segment which has replaced it.
    pub fn leftovers(&self, segments: &[SegmentFile]) -> Result<Vec<(Offset, Offset)>, StorageError> {
        let mut found = Vec::new();
        // The active segment is never compacted.
        let mut rest = &segments[..segments.len().saturating_sub(1)];
        while let [merged, later @ ..] = rest {
            let end = self.segment_end(*merged)?.next;
            let (covered, after) = later.split_at(later.partition_point(|it| it.base < end));
            rest = later;
            if !covered.is_empty() && self.is_merged_from(merged, covered)? {
                found.extend(covered.iter().map(|it| (it.base, merged.base)));
                rest = after;
            }
        }
        Ok(found)
    }

    /// Whether none of the `covered` segments has another batch in the place of one of `merged`. If that is corrupt, it must
    /// also have a batch that they lack, because they are the better version otherwise.
    fn is_merged_from(&self, merged: &SegmentFile, covered: &[SegmentFile]) -> Result<bool, StorageError> {
        let Some(file) = self.source.open(merged.base, Suffix::Log)? else { return Ok(false) };
        let mut scanner = Scanner::reading(&*file, 0, merged.bytes, SCAN_WINDOW);
        let indexed = self.last_time_entry(merged, |_| true).ok().flatten();
        // No checksum covers a base offset, so one batch alone does not show how far the segment reaches.
        let mut witnesses = usize::from(indexed.is_some_and(|entry| entry.offset >= covered[0].base));
        let mut next = merged.base;
        let mut intact_bytes = 0;
        let mut has_more = false;
        while let Some(batch) =
            next_intact(&mut scanner, next).map_err(|error| self.read_error(merged.base, error))?
        {
            if batch.base_offset < next {
                return Ok(false);
            }
            next = batch.last_offset.next();
            intact_bytes += batch.end() - batch.position;
            let earlier = &covered[..covered.partition_point(|it| it.base <= batch.base_offset)];
            let Some(segment) = earlier.last() else { continue };
            let original = self.header_at(segment, batch.base_offset)?;
            // A segment that was copied while it was active lacks its later batches.
            has_more |= original.is_none();
            match original.map(|original| batch.header.zip(original.header)) {
                None => witnesses += 1,
                Some(Some((own, original))) if is_same_or_compacted(&own, &original) => witnesses += 2,
                Some(_) => return Ok(false),
            }
        }
        Ok(witnesses > 1 && (has_more || intact_bytes == merged.bytes))
    }
}

/// Skips corrupt bytes, up to a batch with offsets from `expected` on.
fn next_intact(scanner: &mut Scanner<'_>, expected: Offset) -> io::Result<Option<ScannedBatch>> {
    let bad = match scanner.next() {
        Ok(Some(batch)) if scanner.check_crc(&batch).is_err() => batch.position,
        Ok(batch) => return Ok(batch),
        Err(ScanError::Broken { position, .. }) => position,
        Err(ScanError::Io(error)) => return Err(error),
    };
    let intact = scanner.find_intact(bad, Some(expected), None)?;
    if let Some(batch) = &intact {
        scanner.jump(batch.end());
    }
    Ok(intact)
}

pub(super) fn is_same_or_compacted(batch: &BatchHeader, original: &BatchHeader) -> bool {
    let position = |it: &BatchHeader| (it.base_offset, it.last_offset_delta, it.leader_epoch, it.producer_id);
    position(batch) == position(original) && (batch.crc == original.crc || shows_compaction(batch))
}

//! Restores from the log the recent batches that a producer snapshot omits, for duplicate detection.
//!
//! A snapshot stores only the last batch of each producer. After a restart, a producer with several requests in flight
//! may retry an earlier batch, which is a duplicate and not a sequence gap. So before an out-of-order sequence is
//! rejected, the recent batch headers are scanned, once per producer loaded from a snapshot.

use std::collections::VecDeque;

use klamm_record::BatchHeader;
use klamm_types::Offset;

use super::Log;
use crate::error::StorageError;
use crate::log_files::Suffix;
use crate::producer_state::{BATCHES_MAX, BatchMetadata, Duplicate};
use crate::scan::SCAN_WINDOW;

/// How far back to scan: several times the size of five maximal batches, because other producers write too.
const SCAN_BYTES_MAX: u64 = 16 * 1_024 * 1_024;

impl Log {
    /// The batch that `header` duplicates, if the producer was loaded from a snapshot and the log has more of its
    /// batches.
    pub(super) fn find_duplicate_in_log(
        &mut self,
        header: &BatchHeader,
    ) -> Result<Option<Duplicate>, StorageError> {
        let Some(before) = self.producers.unloaded_history_end(header) else { return Ok(None) };
        let earlier = self.batch_metadata_before(before, header)?;
        self.producers.restore_batches(header.producer_id, earlier);
        Ok(self.producers.duplicate(header))
    }

    /// The producer's last batches in its current epoch before `before`, oldest first.
    fn batch_metadata_before(
        &self,
        before: Offset,
        header: &BatchHeader,
    ) -> Result<VecDeque<BatchMetadata>, StorageError> {
        let mut found = VecDeque::with_capacity(BATCHES_MAX);
        let from = self.mirror_checkpoint().producers_from;
        let is_known =
            |batch: &BatchHeader| batch.base_offset >= from && is_same_producer_epoch(batch, header);
        let mut left = SCAN_BYTES_MAX;
        let mut window = vec![0; SCAN_WINDOW];
        for segment in self.segments[..=self.segment_slot(before)].iter().rev() {
            let end = segment.find(&self.location, before)?.map_or(segment.size, |batch| batch.position);
            let from = match end.checked_sub(left).filter(|&skipped| skipped > 0) {
                None => Some(0),
                Some(skipped) => match segment.upper_bound(&self.location, skipped)? {
                    Some(offset) => segment.find(&self.location, offset)?.map(|batch| batch.position),
                    None => None,
                },
            };
            let Some(from) = from else { break };
            let mut traces = VecDeque::with_capacity(BATCHES_MAX);
            let path = self.location.file(segment.base, Suffix::Log);
            let mut scanner = segment.scan(&self.location, from, &mut window)?;
            while let Some(scanned) = scanner.next().map_err(|error| error.at(&path))? {
                if scanned.base_offset >= before {
                    break;
                }
                if let Some(batch) = scanned.header.filter(is_known) {
                    if traces.len() == BATCHES_MAX {
                        traces.pop_front();
                    }
                    traces.push_back(BatchMetadata::of(&batch));
                }
            }
            while let Some(trace) = traces.pop_back().filter(|_| found.len() < BATCHES_MAX) {
                found.push_front(trace);
            }
            left = left.saturating_sub(end.saturating_sub(from));
            if left == 0 || found.len() == BATCHES_MAX {
                break;
            }
        }
        Ok(found)
    }
}

fn is_same_producer_epoch(batch: &BatchHeader, header: &BatchHeader) -> bool {
    !batch.is_control()
        && batch.producer_id == header.producer_id
        && batch.producer_epoch == header.producer_epoch
}

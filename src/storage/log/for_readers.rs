//! What a leader writes for the commands that read its files: the time range index, and recent producer snapshots. Readers
//! are only slower without them, so neither is synced, and no append fails for them.

use klamm_record::BatchHeader;
use klamm_types::LeaderEpoch;
use tracing::debug;

use super::{Appended, Log};
use crate::scan::LOOKUP_WINDOW;
use crate::time_ranges::{LogId, PendingRanges, TimeRange};

/// To find the last stable offset, a reader goes through the batch headers after the newest snapshot. This is the most that
/// it reads for them, beside a broker and beside a command.
const HEADER_SCAN_BYTES_MAX: u64 = 2 << 20;
const HEADER_SCAN_BYTES_MAX_OF_COMMAND: u64 = 512 << 10;
/// With many producers, snapshots are large and therefore rarer.
const HEADER_SCAN_BYTES_PER_PRODUCER: u64 = 4 << 10;

impl Log {
    /// Takes note of the batches of the last append as leader, each with the least timestamp that its validation has found.
    pub fn index_appended(
        &mut self,
        batches: &[impl AsRef<[u8]>],
        min_timestamps_ms: &[i64],
        results: &[Appended],
        epoch: LeaderEpoch,
    ) {
        let Some(id) = self.indexed_id().filter(|_| results.iter().all(|it| !it.duplicate)) else { return };
        let active = &self.segments[self.segments.len() - 1];
        let pending =
            self.time_ranges.get_or_insert_with(|| Box::new(PendingRanges::new(id, &self.location)));
        let mut position = active.size - results.iter().map(|it| it.size as u64).sum::<u64>();
        for ((batch, min_ms), appended) in batches.iter().zip(min_timestamps_ms).zip(results) {
            if let Ok(header) = BatchHeader::parse(batch.as_ref()) {
                let header = BatchHeader { base_offset: appended.base_offset, leader_epoch: epoch, ..header };
                pending.add(TimeRange::of_batch(position, &header, *min_ms..=header.max_timestamp_ms));
            }
            position += appended.size as u64;
            self.header_scan_bytes += appended.size.min(LOOKUP_WINDOW) as u64;
        }
        if pending.is_due(active) {
            self.write_time_ranges(false);
            self.limit_open_files();
        }
        self.take_interim_snapshot_if_due();
    }

    /// `None` for a log that is not searched by time.
    fn indexed_id(&self) -> Option<LogId> {
        let topic_id = self.topic_id.filter(|_| !self.partition.topic.is_internal())?;
        Some(LogId { topic_id, partition: self.partition.partition })
    }

    /// Indexes the active segment up to its end. It `is_complete` when it is about to be sealed.
    pub(super) fn write_time_ranges(&mut self, is_complete: bool) {
        let of_earlier_writer = self.indexed_id().filter(|_| is_complete);
        let new = || Some(Box::new(PendingRanges::new(of_earlier_writer?, &self.location)));
        let Some(mut pending) = self.time_ranges.take().or_else(new) else { return };
        if let Err(error) =
            pending.write(&self.location, &self.segments[self.segments.len() - 1], is_complete)
        {
            debug!(partition = %self.partition, "the time range index is incomplete: {error}");
        }
        self.time_ranges = (!is_complete).then_some(pending);
    }

    fn take_interim_snapshot_if_due(&mut self) {
        let bytes = self.header_scan_bytes;
        if bytes < HEADER_SCAN_BYTES_MAX_OF_COMMAND
            || (bytes < HEADER_SCAN_BYTES_MAX && !self.location.disk.flushes_early())
            || bytes < self.producers.active().len() as u64 * HEADER_SCAN_BYTES_PER_PRODUCER
        {
            return;
        }
        self.header_scan_bytes = 0;
        if let Err(error) = self.producers.take_interim_snapshot(&self.location) {
            debug!(partition = %self.partition, "no producer snapshot was taken: {error}");
        }
    }
}

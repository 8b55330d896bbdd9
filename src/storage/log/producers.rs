//! The producers that a log knows, and their expiration.

use std::ops::Range;

use klamm_record::BatchHeader;

use super::Log;
use crate::error::StorageError;
use crate::producer_state::ActiveProducer;

impl Log {
    pub fn active_producers(&self) -> impl ExactSizeIterator<Item = ActiveProducer> + '_ {
        self.producers.active()
    }

    /// Removes producers that were idle for `producer.id.expiration.ms`, and returns their number.
    pub fn expire_producers(&mut self, now_ms: i64) -> usize {
        self.producers.expire(now_ms, self.options.producer_id_expiration_ms)
    }

    /// Expires the idempotent producers with these ids, which the caller knows will send nothing more.
    pub fn expire_idempotent_producers(&mut self, ids: &Range<i64>) {
        self.producers.expire_idempotent(ids);
    }

    /// Notes that `batch` was rejected with an error that its producer retries. No later batch of it may come first.
    pub fn expect_retry(&mut self, batch: &[u8], now_ms: i64) {
        if let Ok(header) = BatchHeader::parse(batch) {
            self.producers.expect_retry(&header, now_ms);
        }
    }

    pub fn producer_count(&self) -> usize {
        self.producers.active().len()
    }

    /// Whether `batch` would add a producer.
    pub fn has_new_producer(&self, batch: &[u8]) -> bool {
        BatchHeader::parse(batch).is_ok_and(|header| self.producers.is_unknown(&header))
    }

    /// Must be called now and then with the time of a monotonic clock, or no producer can be evicted.
    pub fn note_time(&mut self, elapsed_ms: i64) {
        self.producers.note_end_time(elapsed_ms);
    }

    /// Frees memory: removes the expired producers, and the idempotent ones that can no longer retry. Returns the number of the
    /// latter. A replica that `is_catching_up` knows their age only from their timestamps.
    pub fn evict_producers(
        &mut self,
        elapsed_ms: i64,
        now_ms: i64,
        is_catching_up: bool,
    ) -> Result<usize, StorageError> {
        self.producers.expire_all_but_the_latest(now_ms, self.options.producer_id_expiration_ms);
        let count = self.producers.evict(elapsed_ms, is_catching_up.then_some(now_ms));
        if count > 0 {
            // Recovery learns of the eviction only from a snapshot between two segments.
            let snapshot = self.producers.retake_snapshot(&self.location, self.log_end_offset)?;
            self.unsynced_snapshots.extend(snapshot);
            self.roll(now_ms)?;
        }
        Ok(count)
    }
}

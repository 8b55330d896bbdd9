//! The producers that a log knows, and their expiration.

use std::ops::Range;

use klamm_record::BatchHeader;

use super::Log;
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
}

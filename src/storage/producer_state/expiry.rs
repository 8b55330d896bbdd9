//! Removes producers apart from the periodic expiration: while a log is loaded, and when the node lacks memory.

use klamm_types::{Offset, Order as _};

use super::{NO_COORDINATOR_EPOCH, Producer, ProducerStateManager, RETRY_WINDOW_MS};
use crate::disk::read_small;
use crate::log_files::{LogLocation, Suffix};
use crate::producer_snapshot;

/// So many of the latest writers stay, whatever their timestamps.
const LATEST_KEPT: usize = 256;
/// The least time between two entries of `end_times`.
const END_TIME_INTERVAL_MS: i64 = RETRY_WINDOW_MS / 20;

/// The expiration that applies while a log is loaded.
#[derive(Debug, Clone, Copy)]
pub(super) struct Loading {
    now_ms: i64,
    expiration_ms: i64,
    /// The number of producers at which they are checked next.
    check_at: usize,
}

impl Producer {
    fn last_offset(&self) -> Option<Offset> {
        self.last_batch().map(|batch| batch.last_offset)
    }

    pub(super) fn is_transactional(&self) -> bool {
        self.transaction_first_offset.is_some() || self.coordinator_epoch != NO_COORDINATOR_EPOCH
    }
}

impl ProducerStateManager {
    pub(super) fn begin_loading(&mut self, now_ms: i64, expiration_ms: i64) {
        self.loading = Some(Loading { now_ms, expiration_ms, check_at: 2 * LATEST_KEPT });
    }

    pub(crate) fn end_loading(&mut self) {
        self.loading = None;
    }

    /// Checks the producers whenever their number has grown by an eighth, so that a load takes little more memory than its result.
    pub(super) fn expire_while_loading(&mut self) {
        let Some(loading) = self.loading else { return };
        if self.producers.len() < loading.check_at {
            return;
        }
        self.expire_all_but_the_latest(loading.now_ms, loading.expiration_ms);
        let count = self.producers.len();
        self.loading = Some(Loading { check_at: count + LATEST_KEPT.max(count / 8), ..loading });
    }

    /// Expiration uses record timestamps, so an active producer that copies old records appears expired. It may be about to retry
    /// a batch whose response was lost, so the most recent writers are retained until the next periodic expiration.
    pub(crate) fn expire_all_but_the_latest(&mut self, now_ms: i64, expiration_ms: i64) {
        let kept_from = Some(self.latest_writers_from());
        self.producers.retain(|_, producer| {
            producer.last_offset() >= kept_from || !producer.is_expired(now_ms, expiration_ms)
        });
    }

    /// The lowest last offset of the latest writers.
    fn latest_writers_from(&self) -> Offset {
        let mut offsets: Vec<Offset> =
            self.producers.values().filter_map(|producer| producer.last_offset()).collect();
        let Some(index) = offsets.len().checked_sub(LATEST_KEPT) else { return Offset::ZERO };
        *offsets.select_nth_unstable(index).1
    }

    /// Notes the end offset at `elapsed_ms` of a monotonic clock. Unlike its timestamps, that proves how long a producer is idle.
    pub(crate) fn note_end_time(&mut self, elapsed_ms: i64) {
        let is_due =
            self.end_times.back().is_none_or(|(at_ms, _)| elapsed_ms - at_ms >= END_TIME_INTERVAL_MS);
        if is_due && self.producers.len() > LATEST_KEPT {
            self.end_times.push_back((elapsed_ms, self.end_offset));
        }
        while self.end_times.get(1).is_some_and(|(at_ms, _)| elapsed_ms - at_ms >= RETRY_WINDOW_MS) {
            self.end_times.pop_front();
        }
    }

    /// Removes the idempotent producers that have been idle for longer than they retry, if they are at least an eighth of all.
    /// With `now_ms`, the age of their records counts as idleness too. Returns their number.
    pub(crate) fn evict(&mut self, elapsed_ms: i64, now_ms: Option<i64>) -> usize {
        let idle_below = match self.end_times.front() {
            Some((at_ms, end)) if elapsed_ms - at_ms >= RETRY_WINDOW_MS => *end,
            _ if now_ms.is_some() => Offset::ZERO,
            _ => return 0,
        };
        let kept_from = self.latest_writers_from();
        let is_evicted = |producer: &Producer| {
            let Some(offset) = producer.last_offset() else { return false };
            if producer.is_transactional() || offset >= kept_from {
                return false;
            }
            offset < idle_below || now_ms.is_some_and(|now_ms| producer.is_expired(now_ms, RETRY_WINDOW_MS))
        };
        let count = self.producers.values().filter(|producer| is_evicted(producer)).count();
        if count < self.producers.len() / 8 {
            return 0;
        }
        self.producers.retain(|_, producer| !is_evicted(producer));
        count
    }

    /// After the replay of a segment, removes the idempotent producers that the stored snapshot at its end lacks. The node had
    /// evicted them, and may have no room for them beside those of the next segment.
    pub(crate) fn repeat_eviction(&mut self, location: &LogLocation) {
        if self.producers.len() <= LATEST_KEPT || self.end_offset <= self.last_snapshot_offset {
            return;
        }
        // Without an intact snapshot, all stay.
        let Ok(Some(bytes)) = read_small(&*location.disk, &location.file(self.end_offset, Suffix::Snapshot))
        else {
            return;
        };
        let Ok(entries) = producer_snapshot::entries(&bytes) else { return };
        let kept_from = Some(self.latest_writers_from());
        let mut stored_ids = Vec::new();
        let mut latest_count = 0;
        for entry in entries {
            stored_ids.push(entry.producer_id.0);
            let offset = self.producers.get(&entry.producer_id).and_then(|producer| producer.last_offset());
            if offset >= kept_from && offset == Some(entry.last_offset) {
                latest_count += 1;
            }
        }
        // An eviction spares the latest writers, so a snapshot without them may be from before a truncation.
        if latest_count < LATEST_KEPT {
            return;
        }
        stored_ids.order();
        self.producers
            .retain(|id, producer| producer.is_transactional() || stored_ids.binary_search(&id.0).is_ok());
    }
}

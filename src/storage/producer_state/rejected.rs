//! The batches of unknown producers that a partition has rejected with an error that they retry.
//!
//! An unknown producer may begin with any sequence number. If its next batch were accepted in place of the rejected one, the
//! retry would be out of order for ever, and librdkafka would report both as delivered (KAFKA-14359).

use std::collections::BTreeMap;

use klamm_record::BatchHeader;
use klamm_types::{ProducerEpoch, ProducerId};

use super::RETRY_WINDOW_MS;

/// Beyond this, the lowest producer IDs, which are the oldest, give way.
const PRODUCERS_MAX: usize = 1_000;

#[derive(Debug, Clone, Copy)]
struct Rejected {
    epoch: ProducerEpoch,
    sequence: i32,
    at_ms: i64,
}

/// The rejected batch with the lowest sequence number of each producer.
#[derive(Debug, Default, Clone)]
pub(super) struct RejectedBatches(BTreeMap<ProducerId, Rejected>);

impl RejectedBatches {
    pub(super) fn add(&mut self, header: &BatchHeader, now_ms: i64) {
        if self.has_earlier_batch(header) {
            return;
        }
        if self.0.len() >= PRODUCERS_MAX && !self.0.contains_key(&header.producer_id) {
            self.0.pop_first();
        }
        let rejected =
            Rejected { epoch: header.producer_epoch, sequence: header.base_sequence, at_ms: now_ms };
        self.0.insert(header.producer_id, rejected);
    }

    /// Whether the producer must first retry another batch. One that gives a batch up changes its epoch.
    pub(super) fn has_earlier_batch(&self, header: &BatchHeader) -> bool {
        let Some(rejected) = self.0.get(&header.producer_id) else { return false };
        rejected.epoch == header.producer_epoch && rejected.sequence < header.base_sequence
    }

    pub(super) fn remove(&mut self, producer_id: ProducerId) {
        self.0.remove(&producer_id);
    }

    pub(super) fn expire(&mut self, now_ms: i64) {
        self.0.retain(|_, rejected| now_ms.saturating_sub(rejected.at_ms) < RETRY_WINDOW_MS);
    }
}

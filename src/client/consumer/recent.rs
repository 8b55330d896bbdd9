//! The headers of the batches that a consumer has read last, to compare them with the log after a failure.

use std::collections::VecDeque;

use klamm_record::BatchHeader;

/// A truncation that goes back further is still noticed, but reading resumes only here.
const BATCHES_MAX: usize = 128;

#[derive(Debug, Clone, Default)]
pub(super) struct RecentBatches(VecDeque<BatchHeader>);

impl RecentBatches {
    /// Compaction regroups batches of Kafka's first formats, which have no leader epoch.
    pub(super) fn push(&mut self, header: BatchHeader) {
        self.forget_from(header.base_offset.0);
        if header.leader_epoch.0 < 0 {
            return;
        }
        if self.0.len() == BATCHES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(header);
    }

    pub(super) fn forget_from(&mut self, offset: i64) {
        while self.0.back().is_some_and(|last| last.next_offset().0 > offset) {
            self.0.pop_back();
        }
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn offset_of(&self, index: usize) -> i64 {
        self.0[index].base_offset.0
    }

    /// Whether `found`, which a fetch at the offset of a batch has returned first, has taken that batch's place. Compaction only
    /// removes batches and records, and sets a delete horizon.
    pub(super) fn is_replaced_by(&self, index: usize, found: &BatchHeader) -> bool {
        let read = &self.0[index];
        if found.base_offset > read.last_offset() || found.crc == read.crc {
            return false;
        }
        let has_same_offsets =
            (found.base_offset, found.last_offset()) == (read.base_offset, read.last_offset());
        let is_compacted = found.record_count < read.record_count || found.delete_horizon_ms().is_some();
        !(has_same_offsets && is_compacted)
    }
}

//! Finds the outcome of transactions by reading ahead to their markers. Each batch is read ahead at most once.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;

use klamm_record::BatchHeader;
use klamm_types::{Offset, ProducerId};

use super::log::{Batches, ReadError, StoredLog};

#[derive(Debug, Default)]
pub(super) struct Outcomes {
    /// Opened at the first transactional batch.
    ahead: Option<Batches>,
    /// The offset after the last batch that was read ahead.
    seen: Offset,
    /// The first offsets of the transactions that are open at `seen`.
    open: HashMap<ProducerId, Offset>,
    /// The aborted transactions that the reader has not passed yet, up to their markers.
    aborted: HashMap<ProducerId, VecDeque<Range<Offset>>>,
}

impl Outcomes {
    /// Whether a transactional batch is committed within the log. Batches must be passed in order.
    pub(super) fn is_committed(&mut self, log: &StoredLog, header: &BatchHeader) -> Result<bool, ReadError> {
        let (producer, offset) = (header.producer_id, header.base_offset);
        while self.seen <= offset || self.open.get(&producer).is_some_and(|first| *first <= offset) {
            if !self.read_ahead(log, offset)? {
                return Ok(false);
            }
        }
        let next_aborted = self.aborted.get(&producer).and_then(VecDeque::front);
        Ok(!next_aborted.is_some_and(|aborted| aborted.contains(&offset)))
    }

    /// Forgets the transaction that this marker ends.
    pub(super) fn pass_marker(&mut self, marker: &BatchHeader) {
        let Some(aborted) = self.aborted.get_mut(&marker.producer_id) else { return };
        if aborted.front().is_some_and(|transaction| transaction.end <= marker.base_offset) {
            aborted.pop_front();
        }
        if aborted.is_empty() {
            self.aborted.remove(&marker.producer_id);
        }
    }

    /// Once the whole log has been passed, the producers and first offsets of the transactions without a marker.
    pub(super) fn open(&self) -> Vec<(ProducerId, Offset)> {
        let mut open: Vec<_> = self.open.iter().map(|(producer, first)| (*producer, *first)).collect();
        open.sort_by_key(|(_, first)| *first);
        open
    }

    /// Returns `false` at the end of the log.
    fn read_ahead(&mut self, log: &StoredLog, first: Offset) -> Result<bool, ReadError> {
        let Some(batch) = self.ahead.get_or_insert_with(|| log.read_from(first)).next_batch()? else {
            return Ok(false);
        };
        let header = batch.header;
        self.seen = header.next_offset();
        if header.is_control() {
            if let Some(first) = self.open.remove(&header.producer_id)
                && batch.as_ref().is_abort_marker()
            {
                self.aborted.entry(header.producer_id).or_default().push_back(first..header.base_offset);
            }
        } else if header.is_transactional() {
            self.open.entry(header.producer_id).or_insert(header.base_offset);
        }
        Ok(true)
    }
}

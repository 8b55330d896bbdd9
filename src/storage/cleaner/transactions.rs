//! Tracks, while the cleaner scans a log, which batches belong to aborted transactions and which markers are still
//! needed.
//!
//! A marker may be removed only when no batch of its transaction remains, and then only after its delete horizon.

use std::collections::{BTreeMap, BTreeSet};

use klamm_record::BatchHeader;
use klamm_types::{Offset, Order as _, ProducerId};

use crate::transaction_index::AbortedTransaction;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MarkerKind {
    Abort,
    Commit,
    /// An earlier round removed the record.
    Removed,
    /// A control record that is not a transaction marker.
    Other,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct MarkerDisposition {
    /// No batch of its transaction remains.
    pub(super) can_discard: bool,
    /// An entry to retain in the transaction index.
    pub(super) aborted: Option<AbortedTransaction>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct CleanedTransactionMetadata {
    /// Sorted by first offset, descending.
    aborted: Vec<AbortedTransaction>,
    ongoing_aborted: BTreeMap<ProducerId, Ongoing>,
    ongoing_committed: BTreeSet<ProducerId>,
}

#[derive(Debug, Clone)]
struct Ongoing {
    transaction: AbortedTransaction,
    has_batches: bool,
}

impl CleanedTransactionMetadata {
    /// Starts at `from`, with all aborted transactions that the scan may encounter.
    pub(super) fn new(aborted: &[AbortedTransaction], from: Offset) -> Self {
        let mut aborted: Vec<AbortedTransaction> =
            aborted.iter().filter(|transaction| transaction.last_offset >= from).copied().collect();
        aborted.order_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
        Self { aborted, ..Self::default() }
    }

    /// Returns `true` if the batch belongs to an aborted transaction.
    pub(super) fn on_batch_read(&mut self, header: &BatchHeader) -> bool {
        self.consume_aborted_up_to(header.last_offset());
        if !header.is_transactional() {
            return false;
        }
        match self.ongoing_aborted.get_mut(&header.producer_id) {
            Some(ongoing) if ongoing.transaction.last_offset >= header.base_offset => {
                ongoing.has_batches = true;
                true
            }
            _ => {
                self.ongoing_committed.insert(header.producer_id);
                false
            }
        }
    }

    pub(super) fn on_control_batch_read(
        &mut self,
        header: &BatchHeader,
        kind: MarkerKind,
    ) -> MarkerDisposition {
        self.consume_aborted_up_to(header.last_offset());
        let (can_discard, aborted) = match kind {
            MarkerKind::Abort => match self.ongoing_aborted.remove(&header.producer_id) {
                Some(Ongoing { transaction, has_batches: true }) => (false, Some(transaction)),
                _ => (true, None),
            },
            MarkerKind::Commit => (!self.ongoing_committed.remove(&header.producer_id), None),
            MarkerKind::Removed => (true, None),
            MarkerKind::Other => (false, None),
        };
        MarkerDisposition { can_discard, aborted }
    }

    fn consume_aborted_up_to(&mut self, offset: Offset) {
        while let Some(next) = self.aborted.last().filter(|next| next.first_offset <= offset) {
            let has_ended = |known: &Ongoing| known.transaction.last_offset < next.first_offset;
            if self.ongoing_aborted.get(&next.producer_id).is_none_or(has_ended) {
                let ongoing = Ongoing { transaction: *next, has_batches: false };
                self.ongoing_aborted.insert(next.producer_id, ongoing);
            }
            self.aborted.pop();
        }
    }
}

#[cfg(test)]
mod tests {
    use klamm_record::{BatchBuilder, BatchRef, Compression, ProducerState};
    use klamm_types::{LeaderEpoch, ProducerEpoch};

    use super::*;

    fn batch(id: i64, base: i64, count: usize) -> BatchHeader {
        let producer = ProducerState {
            id: ProducerId(id),
            epoch: ProducerEpoch(0),
            base_sequence: 0,
            is_transactional: true,
        };
        let mut builder = BatchBuilder::new(Compression::NONE).by(producer).at(Offset(base), LeaderEpoch(0));
        for _ in 0..count {
            builder.append(0, Some(b"k"), Some(b"v"), []);
        }
        BatchRef::first(&builder.build().unwrap()).unwrap().header
    }

    fn aborted(id: i64, first: i64, last: i64) -> AbortedTransaction {
        AbortedTransaction {
            producer_id: ProducerId(id),
            first_offset: Offset(first),
            last_offset: Offset(last),
            last_stable_offset: Offset(last + 1),
        }
    }

    #[test]
    fn kafka_14055_a_marker_stays_while_a_batch_of_its_transaction_is_left() {
        let mut txn_metadata =
            CleanedTransactionMetadata::new(&[aborted(7, 10, 20), aborted(7, 30, 40)], Offset(0));
        assert!(!txn_metadata.on_batch_read(&batch(7, 0, 2)), "committed before");
        assert_eq!(
            txn_metadata.on_control_batch_read(&batch(7, 5, 1), MarkerKind::Commit),
            MarkerDisposition { can_discard: false, aborted: None }
        );
        assert!(txn_metadata.on_batch_read(&batch(7, 10, 2)));
        assert!(!txn_metadata.on_batch_read(&batch(8, 12, 2)), "of another producer");
        let disposition = txn_metadata.on_control_batch_read(&batch(7, 20, 1), MarkerKind::Abort);
        assert_eq!(disposition, MarkerDisposition { can_discard: false, aborted: Some(aborted(7, 10, 20)) });
        let empty = txn_metadata.on_control_batch_read(&batch(7, 40, 1), MarkerKind::Abort);
        assert_eq!(empty, MarkerDisposition { can_discard: true, aborted: None });
        assert!(!txn_metadata.on_batch_read(&batch(7, 50, 1)));
        assert!(txn_metadata.on_control_batch_read(&batch(9, 60, 1), MarkerKind::Commit).can_discard);
        assert!(!txn_metadata.on_control_batch_read(&batch(7, 61, 1), MarkerKind::Commit).can_discard);
        assert!(!txn_metadata.on_control_batch_read(&batch(7, 62, 1), MarkerKind::Other).can_discard);
    }

    #[test]
    fn transactions_that_ended_before_the_start_are_ignored() {
        let mut txn_metadata = CleanedTransactionMetadata::new(&[aborted(7, 10, 20)], Offset(25));
        assert!(!txn_metadata.on_batch_read(&batch(7, 25, 2)));
        let mut inside = CleanedTransactionMetadata::new(&[aborted(7, 10, 30)], Offset(25));
        assert!(inside.on_batch_read(&batch(7, 25, 2)));
    }
}

//! The invariants of the transaction coordinator, which debug builds check for each new record.

use klamm_protocol::Str;

use super::records::TransactionRecord;
use super::state::State;
use super::transaction::{Status, Transaction};

impl State {
    /// Call before `after` replaces the transaction of `id`.
    pub(super) fn check_change(&self, id: &Str, after: Option<&Transaction>) {
        let before = self.transactions.get(id);
        let from = before.map(|before| before.status);
        let to = after.map(|after| after.status);
        debug_assert!(may_follow(from, to), "{id} goes from {from:?} to {to:?}");
        let Some((before, after)) = before.zip(after) else { return };
        debug_assert!(
            before.producer_id != after.producer_id || before.producer_epoch <= after.producer_epoch,
            "the epoch of {id} decreases"
        );
        if before.status == Status::Ongoing && (after.status == Status::Ongoing || after.status.is_prepared())
        {
            debug_assert_eq!(before.producer_id, after.producer_id, "the producer of {id}");
            debug_assert!(before.partitions.is_subset(&after.partitions), "{id} loses a partition");
        }
    }

    /// Call after a step: each transaction that it wrote will end.
    pub(super) fn check_written(&self, records: &[TransactionRecord]) {
        for record in records {
            let TransactionRecord::Transaction { transactional_id: id, .. } = record else { continue };
            let transaction = self.transactions.get(id);
            debug_assert_eq!(
                transaction.is_some_and(|transaction| transaction.status.is_prepared()),
                self.pending_markers.get(id).is_some_and(|markers| !markers.left.is_empty()),
                "{id} has markers in flight exactly while it is prepared"
            );
            let due_ms = transaction.and_then(Transaction::due_ms);
            debug_assert!(
                due_ms.is_none_or(|at| self.due.contains(&(at, id.clone()))),
                "{id} never times out"
            );
        }
    }
}

/// `None` is an unknown or expired transactional id. A transaction that needs no markers is never prepared.
fn may_follow(from: Option<Status>, to: Option<Status>) -> bool {
    match from {
        None => to == Some(Status::Empty),
        Some(Status::Ongoing) => to.is_some_and(|to| to != Status::Empty),
        Some(Status::PrepareCommit) => to == Some(Status::CompleteCommit),
        Some(Status::PrepareAbort) => to == Some(Status::CompleteAbort),
        Some(Status::Empty | Status::CompleteCommit | Status::CompleteAbort) => {
            !matches!(to, Some(Status::PrepareCommit | Status::CompleteCommit))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decided_transaction_keeps_its_outcome_and_an_ongoing_one_is_not_forgotten() {
        assert!(may_follow(Some(Status::PrepareCommit), Some(Status::CompleteCommit)));
        assert!(!may_follow(Some(Status::PrepareCommit), Some(Status::CompleteAbort)));
        assert!(!may_follow(Some(Status::CompleteAbort), Some(Status::CompleteCommit)));
        assert!(!may_follow(Some(Status::Ongoing), None));
    }
}

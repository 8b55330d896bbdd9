//! A shard's transactions by transactional id, exactly as their records store them. The rest is derived (timeouts) or
//! rebuilt on load (pending markers, which are sent again).

use std::collections::{BTreeSet, HashMap};

use klamm_protocol::Str;

use super::api::{Effects, MarkerId, StepContext};
use super::records::TransactionRecord;
use super::transaction::{Partition, Transaction};

/// The feature that selects the record version and the fencing protocol.
const TRANSACTION_VERSION: &str = "transaction.version";

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) transactions: HashMap<Str, Transaction>,
    /// The timeouts of ongoing transactions, on the wall clock.
    pub(super) due: BTreeSet<(i64, Str)>,
    /// Prepared transactions whose markers are in flight.
    pub(super) pending_markers: HashMap<Str, PendingMarkers>,
    /// The times of marker retries, on the monotonic clock.
    pub(super) retries: BTreeSet<(i64, Str)>,
    pub(super) last_marker: u64,
    /// The number of records skipped during replay.
    pub(super) unread: u64,
}

#[derive(Debug)]
pub(super) struct PendingMarkers {
    pub(super) id: MarkerId,
    /// Partitions that have not confirmed the marker.
    pub(super) left: BTreeSet<Partition>,
    /// The subset to retry.
    pub(super) retry: BTreeSet<Partition>,
}

pub(super) struct Step<'a> {
    pub(super) context: StepContext<'a>,
    pub(super) effects: Effects,
}

/// The producer id pool is empty: nothing has changed, and the request must be resubmitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NoProducerId;

impl Step<'_> {
    /// The finalized level of `transaction.version`.
    pub(super) fn transaction_version(&self) -> i16 {
        self.context.image.feature(TRANSACTION_VERSION)
    }

    pub(super) fn allocate_producer_id(&mut self) -> Result<i64, NoProducerId> {
        (self.context.producer_ids)().map(|id| id.0).ok_or(NoProducerId)
    }

    /// The wall clock.
    pub(super) fn now_ms(&self) -> i64 {
        self.context.now.wall_ms
    }
}

impl State {
    /// Applies a record and queues it for the log.
    pub(super) fn write(&mut self, step: &mut Step<'_>, id: &Str, transaction: Option<Transaction>) {
        if cfg!(debug_assertions) {
            self.check_change(id, transaction.as_ref());
        }
        let record = TransactionRecord::new(id.detached(), transaction, step.transaction_version());
        self.apply(&record);
        step.effects.records.push(record);
    }

    pub(super) fn apply(&mut self, record: &TransactionRecord) {
        let TransactionRecord::Transaction { transactional_id, transaction, .. } = record else {
            self.unread += 1;
            return;
        };
        let before = match transaction {
            Some(transaction) => {
                if let Some(due_ms) = transaction.due_ms() {
                    self.due.insert((due_ms, transactional_id.clone()));
                }
                self.transactions.insert(transactional_id.clone(), transaction.clone())
            }
            None => self.transactions.remove(transactional_id),
        };
        let due_ms = transaction.as_ref().and_then(Transaction::due_ms);
        if let Some(before_ms) = before.and_then(|before| before.due_ms())
            && Some(before_ms) != due_ms
        {
            self.due.remove(&(before_ms, transactional_id.clone()));
        }
    }
}

//! What a shard knows: transactions by their id, as their records have them. Beside them stand only what follows from
//! them (when each has taken too long) and which markers are on their way: a shard that is loaded sends those again.

use std::collections::{BTreeSet, HashMap};

use klamm_protocol::Str;

use super::api::{Effects, MarkerId, Partition, Surroundings};
use super::records::TransactionRecord;
use super::transaction::Transaction;

/// The feature that says how transactions are written down and fenced.
const TRANSACTION_VERSION: &str = "transaction.version";

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) transactions: HashMap<Str, Transaction>,
    /// When open transactions have taken too long, by the wall's clock.
    pub(super) due: BTreeSet<(i64, Str)>,
    /// Prepared transactions whose markers are on their way.
    pub(super) pending_markers: HashMap<Str, PendingMarkers>,
    /// When markers are to be tried again, by the clock of timers.
    pub(super) retries: BTreeSet<(i64, Str)>,
    /// The last marker's number.
    pub(super) last_marker: u64,
    /// Records that were passed over in the log.
    pub(super) unread: u64,
}

/// The markers of one transaction.
#[derive(Debug)]
pub(super) struct PendingMarkers {
    pub(super) id: MarkerId,
    /// Partitions that are not known to have theirs.
    pub(super) left: BTreeSet<Partition>,
    /// Those among them that are to be tried again.
    pub(super) retry: BTreeSet<Partition>,
}

/// What the functions of a shard work with.
pub(super) struct Step<'a> {
    pub(super) context: Surroundings<'a>,
    pub(super) effects: Effects,
}

/// The pool of producer ids is empty: nothing has changed, and the request is to come again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NoProducerId;

impl Step<'_> {
    /// The finalised level of `transaction.version`.
    pub(super) fn transaction_version(&self) -> i16 {
        self.context.image.feature(TRANSACTION_VERSION)
    }

    pub(super) fn allocate_producer_id(&mut self) -> Result<i64, NoProducerId> {
        (self.context.producer_ids)().map(|id| id.0).ok_or(NoProducerId)
    }

    /// The wall's clock.
    pub(super) fn now_ms(&self) -> i64 {
        self.context.now.wall_ms
    }
}

impl State {
    /// Decides on a record: it holds from now on, and is on its way to the log.
    pub(super) fn write(&mut self, step: &mut Step<'_>, id: &Str, transaction: Option<Transaction>) {
        let record = TransactionRecord::new(id.detached(), transaction, step.transaction_version());
        self.apply(&record);
        step.effects.records.push(record);
    }

    /// Makes one record hold.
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

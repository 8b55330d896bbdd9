//! What the transaction log says about a transaction that is open in a partition. The two logs are synced independently, so a
//! power failure can take a marker and leave the entry by which its transaction is complete.
//!
//! Only transaction version 2 can prove an outcome, because it gives each transaction an epoch of its own. With an older client,
//! the open transaction may always be a later one of the same epoch, whose entries the power failure took too.

use std::collections::BTreeMap;

use bytes::Bytes;
use klamm_protocol::Str;
use klamm_types::{Offset, ProducerEpoch, ProducerId};

use super::records::TransactionRecord;
use super::transaction::{Partition, Status, TRANSACTION_V2, Transaction};
use crate::log::{LogError, read_batches};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Its coordinator will write the marker.
    Tracked,
    /// It has ended, and its marker had the next epoch.
    Ended {
        transactional_id: Str,
        commits: bool,
    },
    Unknown,
}

/// Collects the entries that concern some open transactions.
#[derive(Debug, Default)]
pub struct TransactionHistory(BTreeMap<ProducerId, BTreeMap<Partition, Evidence>>);

#[derive(Debug, Default)]
struct Evidence {
    /// That of the open transaction's records.
    epoch: i16,
    /// The producer's last entry is that of this transaction, and not complete.
    is_tracked: bool,
    /// The log has the epoch from its beginning, or shows that the client used version 2.
    is_epoch_known: bool,
    /// A transaction has ended without ending the epoch.
    is_epoch_shared: bool,
    /// The transactional id and the status of the prepared entry that has ended the epoch, if it names the partition.
    ending: Option<(Str, Status)>,
}

impl TransactionHistory {
    /// Call it for each open transaction before [`Self::replay`].
    pub fn watch(&mut self, producer_id: ProducerId, epoch: ProducerEpoch, partition: Partition) {
        self.0
            .entry(producer_id)
            .or_default()
            .insert(partition, Evidence { epoch: epoch.0, ..Evidence::default() });
    }

    /// As [`super::replay`].
    pub fn replay(&mut self, bytes: &Bytes, from: Offset) -> Result<Offset, LogError> {
        read_batches(
            bytes,
            from,
            |_| false,
            |header, record| {
                if !header.is_control()
                    && let Ok(TransactionRecord::Transaction {
                        transactional_id,
                        transaction: Some(entry),
                        ..
                    }) = TransactionRecord::decode(record.key.as_ref(), record.value.as_ref())
                {
                    self.add(&transactional_id, &entry);
                }
            },
        )
    }

    fn add(&mut self, transactional_id: &Str, entry: &Transaction) {
        // After the last epoch, the entry that completes a transaction has a new producer id.
        for (_, evidence) in self.0.get_mut(&ProducerId(entry.previous_producer_id)).into_iter().flatten() {
            evidence.is_tracked = false;
        }
        for (partition, evidence) in self.0.get_mut(&ProducerId(entry.producer_id)).into_iter().flatten() {
            evidence.add(transactional_id, entry, entry.partitions.contains(partition));
        }
    }

    pub fn verdict(&self, producer_id: ProducerId, partition: &Partition) -> Verdict {
        let evidence = self.0.get(&producer_id).and_then(|partitions| partitions.get(partition));
        evidence.map_or(Verdict::Unknown, Evidence::verdict)
    }
}

impl Evidence {
    fn add(&mut self, transactional_id: &Str, entry: &Transaction, names_partition: bool) {
        let is_v2 = entry.client_version >= TRANSACTION_V2;
        let has_epoch = entry.producer_epoch == self.epoch;
        let has_next_epoch = self.epoch.checked_add(1) == Some(entry.producer_epoch);
        let ends_epoch = has_next_epoch && entry.status.is_prepared();
        // With version 2, a prepared entry of this epoch belongs to the transaction before.
        let is_running = entry.status == Status::Ongoing || (entry.status.is_prepared() && !is_v2);
        self.is_tracked = names_partition && (ends_epoch || (has_epoch && is_running));
        if has_epoch {
            match entry.status {
                Status::Empty => self.is_epoch_known = true,
                _ if is_v2 => self.is_epoch_known = true,
                Status::Ongoing => {}
                _ => self.is_epoch_shared = true,
            }
        }
        if ends_epoch && is_v2 && names_partition {
            self.ending = Some((transactional_id.detached(), entry.status));
        }
    }

    fn verdict(&self) -> Verdict {
        if self.is_tracked {
            return Verdict::Tracked;
        }
        let Some((transactional_id, status)) = self.ending.clone() else { return Verdict::Unknown };
        let commits = status == Status::PrepareCommit;
        // A coordinator's own abort has version 2 also for an older client, whose earlier commits may be compacted.
        let may_be_shared = !commits && !self.is_epoch_known;
        if self.is_epoch_shared || may_be_shared {
            return Verdict::Unknown;
        }
        Verdict::Ended { transactional_id, commits }
    }
}

#[cfg(test)]
mod tests {
    use super::Status::{CompleteAbort, CompleteCommit, Empty, Ongoing, PrepareAbort, PrepareCommit};
    use super::*;

    /// For a transaction of epoch 5 in topic `t`. An entry is a status, an epoch, a client version and a topic.
    fn verdict(entries: &[(Status, i16, i16, &str)]) -> Verdict {
        let mut history = TransactionHistory::default();
        history.watch(ProducerId(7), ProducerEpoch(5), ("t".into(), 0));
        for &(status, producer_epoch, client_version, topic) in entries {
            let entry = Transaction {
                producer_id: 7,
                producer_epoch,
                previous_producer_id: 7,
                next_producer_id: -1,
                timeout_ms: 1,
                status,
                partitions: topic.split_whitespace().map(|topic| (topic.into(), 0)).collect(),
                last_update_ms: 0,
                start_ms: 0,
                client_version,
                is_continued: false,
            };
            history.add(&"job".into(), &entry);
        }
        history.verdict(ProducerId(7), &("t".into(), 0))
    }

    #[test]
    fn only_the_entry_that_ends_the_epoch_and_names_the_partition_is_proof() {
        let committed = Verdict::Ended { transactional_id: "job".into(), commits: true };
        let complete = (CompleteCommit, 6, 2, "");
        assert_eq!(verdict(&[(PrepareCommit, 6, 2, "t"), complete]), committed);
        assert_eq!(verdict(&[(PrepareCommit, 6, 2, "t"), complete, (PrepareAbort, 7, 2, "t")]), committed);
        assert_eq!(verdict(&[(PrepareCommit, 6, 2, "u"), complete]), Verdict::Unknown);
        assert_eq!(verdict(&[complete]), Verdict::Unknown);
        assert_eq!(verdict(&[(PrepareCommit, 5, 2, "t"), (CompleteCommit, 5, 2, "")]), Verdict::Unknown);
    }

    #[test]
    fn an_epoch_that_may_have_had_several_transactions_proves_nothing() {
        let begun = [(Empty, 5, 0, "")];
        let committed = [(PrepareCommit, 5, 0, "t"), (CompleteCommit, 5, 0, "")];
        let fenced = [(Ongoing, 5, 0, "t"), (PrepareAbort, 6, 2, "t"), (CompleteAbort, 6, 2, "")];
        assert_eq!(verdict(&[&begun[..], &committed].concat()), Verdict::Unknown);
        assert_eq!(verdict(&[&begun[..], &committed, &fenced].concat()), Verdict::Unknown);
        assert_eq!(verdict(&fenced), Verdict::Unknown);
        let aborted = Verdict::Ended { transactional_id: "job".into(), commits: false };
        assert_eq!(verdict(&[&begun[..], &fenced].concat()), aborted);
    }

    #[test]
    fn a_running_transaction_is_left_to_its_coordinator() {
        for entry in [(Ongoing, 5, 2, "t"), (PrepareCommit, 6, 2, "t"), (PrepareCommit, 5, 0, "t")] {
            assert_eq!(verdict(&[entry]), Verdict::Tracked);
        }
        for entry in [(Ongoing, 5, 2, "u"), (Ongoing, 6, 2, "t"), (PrepareCommit, 5, 2, "t")] {
            assert_eq!(verdict(&[entry]), Verdict::Unknown);
        }
    }
}

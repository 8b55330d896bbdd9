//! What follows a decision: every partition of the transaction is told, again and again if need be, and then the
//! transaction is over.

use std::collections::BTreeSet;

use klamm_protocol::Str;
use klamm_types::{ProducerEpoch, ProducerId};

use super::exchange::{Marked, Marker, MarkerId, MarkerResult, Partition};
use super::state::{Marking, State, Step};
use super::transaction::{Status, Transaction};

/// How long a marker that a partition could not take rests before it is sent again.
const RETRY_MS: i64 = 100;

impl Step<'_> {
    /// The partitions that are there still. What is deleted needs no marker; and this broker, which leads what it leads
    /// by this image, knows of every topic that a committed record of its predecessors names.
    pub(super) fn existing(&self, partitions: &BTreeSet<Partition>) -> BTreeSet<Partition> {
        let exists =
            |(topic, partition): &&Partition| self.around.image.partition(topic, *partition).is_some();
        partitions.iter().filter(exists).cloned().collect()
    }
}

impl State {
    /// Sends the markers of a transaction that has just been prepared, or was found so.
    pub(super) fn begin_marking(&mut self, step: &mut Step<'_>, id: &Str, partitions: BTreeSet<Partition>) {
        self.last_marker += 1;
        let marker_id = MarkerId(self.last_marker);
        if let Some(transaction) = self.transactions.get(id) {
            step.effects.markers.push(marker(step, id, marker_id, transaction, &partitions));
        }
        self.marking
            .insert(id.detached(), Marking { id: marker_id, left: partitions, retry: BTreeSet::new() });
    }

    /// Goes on with every transaction whose end stands in the log and may not have been told.
    pub(super) fn resume(&mut self, step: &mut Step<'_>) {
        let prepared = self.transactions.iter().filter(|(_, transaction)| transaction.status.is_prepared());
        let mut prepared: Vec<Str> = prepared.map(|(id, _)| id.clone()).collect();
        prepared.sort_unstable();
        for id in prepared {
            let Some(transaction) = self.transactions.get(&id) else { continue };
            let partitions = step.existing(&transaction.partitions);
            if partitions.is_empty() {
                self.complete(step, &id);
            } else {
                self.begin_marking(step, &id, partitions);
            }
        }
    }

    /// Takes note of what became of a marker.
    pub(super) fn marked(&mut self, step: &mut Step<'_>, marked: &Marked) {
        let id = &marked.transactional_id;
        // A result that came late, of a transaction before this one, says nothing about it.
        let Some(marking) = self.marking.get_mut(id).filter(|marking| marking.id == marked.id) else {
            return;
        };
        let had_retries = !marking.retry.is_empty();
        for (partition, result) in &marked.results {
            match result {
                MarkerResult::Written | MarkerResult::Over => {
                    marking.left.remove(partition);
                    marking.retry.remove(partition);
                }
                MarkerResult::Retry if marking.left.contains(partition) => {
                    marking.retry.insert(partition.clone());
                }
                MarkerResult::Retry => {}
            }
        }
        if marking.left.is_empty() {
            self.complete(step, id);
        } else if !had_retries && !marking.retry.is_empty() {
            self.retries.insert((step.around.now.timer_ms.saturating_add(RETRY_MS), id.detached()));
        }
    }

    /// Sends again what is due.
    pub(super) fn retry_markers(&mut self, step: &mut Step<'_>) {
        while let Some((at_ms, _)) = self.retries.first()
            && *at_ms <= step.around.now.timer_ms
        {
            let Some((_, id)) = self.retries.pop_first() else { return };
            let (Some(marking), Some(transaction)) = (self.marking.get_mut(&id), self.transactions.get(&id))
            else {
                continue;
            };
            let again = std::mem::take(&mut marking.retry);
            if !again.is_empty() {
                step.effects.markers.push(marker(step, &id, marking.id, transaction, &again));
            }
        }
    }

    /// Topics of these names are gone: nobody is left there to be told.
    pub(super) fn forget_topics(&mut self, step: &mut Step<'_>, gone: &BTreeSet<Str>) {
        if gone.is_empty() {
            return;
        }
        let mut finished = Vec::new();
        for (id, marking) in &mut self.marking {
            marking.left.retain(|(topic, _)| !gone.contains(topic));
            marking.retry.retain(|(topic, _)| !gone.contains(topic));
            if marking.left.is_empty() {
                finished.push(id.clone());
            }
        }
        finished.sort_unstable();
        for id in finished {
            self.complete(step, &id);
        }
    }

    /// Every partition knows.
    fn complete(&mut self, step: &mut Step<'_>, id: &Str) {
        self.marking.remove(id);
        let Some(transaction) = self.transactions.get(id) else { return };
        let completed = transaction.completed(step.now_ms());
        self.write(step, id, Some(completed));
    }
}

fn marker(
    step: &Step<'_>,
    id: &Str,
    marker_id: MarkerId,
    transaction: &Transaction,
    partitions: &BTreeSet<Partition>,
) -> Marker {
    Marker {
        id: marker_id,
        transactional_id: id.detached(),
        producer_id: ProducerId(transaction.producer_id),
        producer_epoch: ProducerEpoch(transaction.producer_epoch),
        coordinator_epoch: step.around.coordinator_epoch,
        commits: transaction.status == Status::PrepareCommit,
        transaction_version: transaction.client_version,
        partitions: partitions.iter().cloned().collect(),
    }
}

//! The second phase of a commit or abort: a marker is written to every partition of the transaction, with retries, and
//! then CompleteCommit or CompleteAbort is logged.

use std::collections::BTreeSet;

use klamm_protocol::Str;
use klamm_types::{Order as _, ProducerEpoch, ProducerId};

use super::api::{Marker, MarkerId, MarkerResponse, MarkerResult};
use super::state::{PendingMarkers, State, Step};
use super::transaction::{Partition, Status, Transaction};

/// The backoff before a failed marker is sent again.
const RETRY_MS: i64 = 100;

impl Step<'_> {
    /// The partitions that still exist; deleted ones need no marker. This is safe because the image that made this
    /// broker the leader includes every topic that a previous leader's committed records refer to.
    pub(super) fn existing(&self, partitions: &BTreeSet<Partition>) -> BTreeSet<Partition> {
        let exists =
            |(topic, partition): &&Partition| self.context.image.partition(topic, *partition).is_some();
        partitions.iter().filter(exists).cloned().collect()
    }
}

impl State {
    /// Sends the markers of a transaction that was just prepared or was loaded as prepared.
    pub(super) fn send_markers(&mut self, step: &mut Step<'_>, id: &Str, partitions: BTreeSet<Partition>) {
        self.last_marker += 1;
        let marker_id = MarkerId(self.last_marker);
        if let Some(transaction) = self.transactions.get(id) {
            step.effects.markers.push(marker(step, id, marker_id, transaction, &partitions));
        }
        self.pending_markers.insert(
            id.detached(),
            PendingMarkers { id: marker_id, left: partitions, retry: BTreeSet::new() },
        );
    }

    /// After loading, resumes every prepared transaction, whose markers may not have been written.
    pub(super) fn resume_prepared(&mut self, step: &mut Step<'_>) {
        let prepared = self.transactions.iter().filter(|(_, transaction)| transaction.status.is_prepared());
        let mut prepared: Vec<Str> = prepared.map(|(id, _)| id.clone()).collect();
        prepared.order();
        for id in prepared {
            let Some(transaction) = self.transactions.get(&id) else { continue };
            let partitions = step.existing(&transaction.partitions);
            if partitions.is_empty() {
                self.complete_commit_or_abort(step, &id);
            } else {
                self.send_markers(step, &id, partitions);
            }
        }
    }

    pub(super) fn on_marker_response(&mut self, step: &mut Step<'_>, marked: &MarkerResponse) {
        let id = &marked.transactional_id;
        // A late result from an earlier transaction is ignored.
        let Some(pending_markers) =
            self.pending_markers.get_mut(id).filter(|pending_markers| pending_markers.id == marked.id)
        else {
            return;
        };
        let had_retries = !pending_markers.retry.is_empty();
        for (partition, result) in &marked.results {
            match result {
                MarkerResult::Written | MarkerResult::Obsolete => {
                    pending_markers.left.remove(partition);
                    pending_markers.retry.remove(partition);
                }
                MarkerResult::Retry if pending_markers.left.contains(partition) => {
                    pending_markers.retry.insert(partition.clone());
                }
                MarkerResult::Retry => {}
            }
        }
        if pending_markers.left.is_empty() {
            self.complete_commit_or_abort(step, id);
        } else if !had_retries && !pending_markers.retry.is_empty() {
            self.retries.insert((step.context.now.timer_ms.saturating_add(RETRY_MS), id.detached()));
        }
    }

    /// Resends the markers whose backoff has expired.
    pub(super) fn retry_markers(&mut self, step: &mut Step<'_>) {
        while let Some((at_ms, _)) = self.retries.first()
            && *at_ms <= step.context.now.timer_ms
        {
            let Some((_, id)) = self.retries.pop_first() else { return };
            let (Some(pending_markers), Some(transaction)) =
                (self.pending_markers.get_mut(&id), self.transactions.get(&id))
            else {
                continue;
            };
            let again = std::mem::take(&mut pending_markers.retry);
            if !again.is_empty() {
                step.effects.markers.push(marker(step, &id, pending_markers.id, transaction, &again));
            }
        }
    }

    /// Partitions of deleted topics need no marker.
    pub(super) fn on_topics_deleted(&mut self, step: &mut Step<'_>, deleted_topics: &BTreeSet<Str>) {
        if deleted_topics.is_empty() {
            return;
        }
        let mut finished = Vec::new();
        for (id, pending_markers) in &mut self.pending_markers {
            pending_markers.left.retain(|(topic, _)| !deleted_topics.contains(topic));
            pending_markers.retry.retain(|(topic, _)| !deleted_topics.contains(topic));
            if pending_markers.left.is_empty() {
                finished.push(id.clone());
            }
        }
        finished.order();
        for id in finished {
            self.complete_commit_or_abort(step, &id);
        }
    }

    /// Every partition has its marker: writes CompleteCommit or CompleteAbort.
    fn complete_commit_or_abort(&mut self, step: &mut Step<'_>, id: &Str) {
        self.pending_markers.remove(id);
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
        coordinator_epoch: step.context.coordinator_epoch,
        commits: transaction.status == Status::PrepareCommit,
        transaction_version: transaction.client_version,
        partitions: partitions.iter().cloned().collect(),
    }
}

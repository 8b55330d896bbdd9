//! Transactions that are open where recovery meets a loss. Left open, they would be decided by their producers' next
//! markers, which belong to later transactions.
//!
//! Where the loss stays visible, they are only closed in the producer state: readers withhold their records, and a
//! repair or the restored file decides them. Where the lost offsets are filled or used again, they get new markers.

use std::collections::BTreeSet;
use std::ops::Range;

use klamm_record::BatchRef;
use klamm_types::{LeaderEpoch, Offset};

use super::{LoadedLog, LogLoader};
use crate::error::StorageError;
use crate::fillers::{MarkerBatch, new_marker};
use crate::leader_epochs::LeaderEpochs;
use crate::outcomes::{InterruptedTransaction, TransactionOutcome, TransactionOutcomes};
use crate::producer_state::{ActiveProducer, Marker, ProducerStateManager};
use crate::segment::{RecoveryRules, Replay};
use crate::source::PartitionFiles;
use crate::transaction_index::AbortedTransaction;

/// Rebuilds the leader epochs and the producer state from a segment's batches.
pub(super) struct StateReplay<'a> {
    pub(super) loader: &'a LogLoader<'a>,
    pub(super) rules: RecoveryRules,
    pub(super) producers: &'a mut ProducerStateManager,
    pub(super) epochs: &'a mut LeaderEpochs,
    /// The highest leader epoch so far.
    pub(super) newest: &'a mut LeaderEpoch,
}

impl Replay for StateReplay<'_> {
    fn accept(&mut self, batch: &BatchRef<'_>) -> Result<Option<AbortedTransaction>, String> {
        let epoch = batch.header.leader_epoch;
        let newest = *self.newest;
        if epoch < newest && epoch >= LeaderEpoch(0) {
            if !self.rules.continues_at(batch.header.next_offset()) {
                return Err(format!("a batch of leader epoch {epoch} follows one of {newest}"));
            }
            // This batch was flushed, so the previous batch's epoch is corrupt: the CRC does not cover that field.
            *self.newest = epoch;
        }
        *self.newest = epoch.max(*self.newest);
        self.epochs.assign_if_newer(epoch, batch.header.base_offset);
        Ok(self.producers.update(&batch.header, Marker::read(batch).as_ref()))
    }

    fn skip(&mut self, lost: Range<Offset>) -> Result<(), StorageError> {
        close_interrupted(self.loader, self.producers, lost.start)
    }

    fn before_discarding(&mut self) -> Result<(), StorageError> {
        examine(self.loader, self.producers)
    }
}

/// The outcomes of the transactions from the oldest open one on; `None` if none is open. The files are read once, so
/// the first call must precede the removal of any evidence.
fn outcomes<'a>(
    loader: &'a LogLoader<'_>,
    producers: &ProducerStateManager,
) -> Result<Option<&'a TransactionOutcomes>, StorageError> {
    let Some((first, _)) = producers.open_transactions().next() else { return Ok(None) };
    if loader.outcomes.get().is_none() {
        let files = PartitionFiles::at(loader.location);
        let offsets = first..Offset(i64::MAX);
        let end = loader.hints.recovery_point;
        let outcomes = TransactionOutcomes::of_log(&files, offsets, end, |gap| loader.is_loss(gap))?;
        drop(loader.outcomes.set(outcomes));
    }
    Ok(loader.outcomes.get())
}

/// Call this before records are discarded. A replica fetches them again, with their markers.
pub(super) fn examine(loader: &LogLoader<'_>, producers: &ProducerStateManager) -> Result<(), StorageError> {
    if loader.situation.may_have_no_other_replica() {
        outcomes(loader, producers)?;
    }
    Ok(())
}

/// The interrupted transaction that has the producer's last batch.
fn interruption_of<'a>(
    outcomes: &'a TransactionOutcomes,
    producer: &ActiveProducer,
) -> Option<&'a InterruptedTransaction> {
    let last = producer.last_data_offset?;
    let mut interrupted = outcomes.interrupted().iter();
    interrupted.find(|it| it.producer_id == producer.producer_id && it.offsets.contains(&last))
}

fn in_transaction(producers: &ProducerStateManager) -> impl Iterator<Item = ActiveProducer> {
    producers.active().filter(|producer| producer.transaction_first_offset.is_some())
}

/// Closes the transactions whose markers may be among the offsets that are lost from `lost_from` on.
pub(super) fn close_interrupted(
    loader: &LogLoader<'_>,
    producers: &mut ProducerStateManager,
    lost_from: Offset,
) -> Result<(), StorageError> {
    let Some(outcomes) = outcomes(loader, producers)? else { return Ok(()) };
    let interrupted = in_transaction(producers).filter_map(|producer| interruption_of(outcomes, &producer));
    let mut closed = BTreeSet::new();
    for transaction in interrupted.filter(|transaction| transaction.offsets.end <= lost_from) {
        if transaction.outcome == TransactionOutcome::Unknown {
            let dir = loader.location.dir.display();
            tracing::error!("{dir}: {}. Its records are withheld", transaction.describe_unknown());
        }
        closed.insert(transaction.producer_id);
    }
    producers.close_transactions(&closed);
    Ok(())
}

/// The markers that the end of a log has lost.
#[derive(Default)]
pub(super) struct LostMarkers {
    /// For the open transactions whose outcomes are proven.
    pub(super) proven: Vec<MarkerBatch>,
    pub(super) unknown: Vec<InterruptedTransaction>,
}

/// Reads the files, unless [`examine`] has.
pub(super) fn lost_markers(loader: &LogLoader<'_>, loaded: &LoadedLog) -> Result<LostMarkers, StorageError> {
    let mut lost = LostMarkers::default();
    let Some(outcomes) = outcomes(loader, &loaded.producers)? else { return Ok(lost) };
    for producer in in_transaction(&loaded.producers) {
        let Some(last) = producer.last_data_offset else { continue };
        let commits = match outcomes.at(producer.producer_id, last) {
            TransactionOutcome::Committed => true,
            TransactionOutcome::Aborted => false,
            TransactionOutcome::Open => continue,
            TransactionOutcome::Unknown => {
                // It may have continued after the end, up to a later loss.
                let mut interrupted = outcomes.interrupted().iter();
                let own =
                    interrupted.find(|it| it.producer_id == producer.producer_id && it.offsets.end > last);
                lost.unknown.extend(own.cloned());
                continue;
            }
        };
        let marker = new_marker(producer.producer_id, producer.epoch, commits);
        lost.proven.push(marker.map_err(StorageError::io("write a marker in", &loader.location.dir))?);
    }
    Ok(lost)
}

/// The markers for a log that was truncated above its recovery point. A transaction that may still be running is left
/// to its coordinator.
pub(super) fn markers_after_truncation(
    loader: &LogLoader<'_>,
    loaded: &LoadedLog,
) -> Result<Vec<MarkerBatch>, StorageError> {
    // A copy gets a lost marker from its source.
    if loader.outcomes.get().is_none() || !loader.situation.is_only_replica() {
        return Ok(Vec::new());
    }
    let LostMarkers { proven: mut markers, unknown } = lost_markers(loader, loaded)?;
    let may_have_lost_marker = !loader.has_synced_markers;
    let dir = &loader.location.dir;
    for transaction in unknown {
        if transaction.has_ended || (may_have_lost_marker && transaction.next_batch.is_some()) {
            tracing::error!(
                "{}: {}. It is aborted; 'klamm consume --uncommitted' prints its records",
                dir.display(),
                transaction.describe_unknown()
            );
            let marker = new_marker(transaction.producer_id, transaction.epoch, false);
            markers.push(marker.map_err(StorageError::io("write a marker in", dir))?);
        }
    }
    Ok(markers)
}

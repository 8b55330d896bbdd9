//! Decides the transactions that were open where offsets are lost.
//!
//! | Evidence | Proves |
//! |---|---|
//! | The checksum of a damaged marker | Its outcome |
//! | An entry of a transaction index | An abort |
//! | The producer's next batch has a new epoch, or the next snapshot lacks the transaction | It ended in the loss |
//! | The next snapshot has it as open | It continues after the loss |
//! | The producer's sequence numbers account for every lost offset | The same |
//! | The epoch is unchanged, although each marker of the producer raises it | The same |
//! | The markers of other transactions account for every lost offset | The same |
//!
//! A missing index entry proves no commit: a segment without aborts has no transaction index, so a deleted one goes
//! unnoticed, and the next abort creates it again.

use std::collections::HashMap;
use std::ops::Range;

use klamm_record::{NO_SEQUENCE, advance_sequence};
use klamm_types::{Offset, Order as _, ProducerId};

use super::{
    InterruptedTransaction, Loss, LossKind, NextKind, OPEN_END, Part, ProducerHistory, TransactionOutcome,
    TransactionOutcomes, outcome_of_marker,
};

/// What the losses after a part mean for its transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ending {
    Continues,
    /// Its marker is among them.
    Ended {
        marker: Option<Offset>,
        outcome: TransactionOutcome,
    },
    Unknown,
}

impl Ending {
    const UNDECIDED: Self = Self::Ended { marker: None, outcome: TransactionOutcome::Unknown };
}

impl TransactionOutcomes {
    pub(super) fn decide(&mut self) {
        self.losses.retain(|loss| loss.kind != LossKind::UnfinishedWrite && !loss.offsets.is_empty());
        // No checksum covers a base offset.
        self.losses.order_by_key(|loss| loss.offsets.start);
        for history in self.producers.values_mut() {
            history.markers.order();
            history.parts.order_by_key(|part| part.offsets.start);
            history.aborted.order_by_key(|entry| entry.last_offset);
        }
        self.interrupted.clear();
        for (producer_id, endings) in self.endings() {
            self.apply(producer_id, &endings);
        }
        self.interrupted.order_by_key(|transaction| transaction.offsets.start);
    }

    /// The ending of each part of each producer.
    fn endings(&self) -> HashMap<ProducerId, Vec<Ending>> {
        let room_in = |loss: &Loss| match loss.kind {
            LossKind::Identified => 0,
            _ => loss.offsets.end - loss.offsets.start,
        };
        // How many more markers each loss could have held.
        let mut room: Vec<i64> = self.losses.iter().map(room_in).collect();
        let mut endings: HashMap<ProducerId, Vec<Ending>> = HashMap::new();
        for (producer_id, history) in &self.producers {
            for part in &history.parts {
                let ending = self.ending(*producer_id, history, part);
                let slots = self.losses_after(part);
                if matches!(ending, Ending::Ended { .. }) && slots.len() == 1 {
                    room[slots.start] -= 1;
                }
                endings.entry(*producer_id).or_default().push(ending);
            }
        }
        for (producer_id, endings) in &mut endings {
            for (part, ending) in self.producers[producer_id].parts.iter().zip(endings) {
                if *ending == Ending::Unknown && room[self.losses_after(part)].iter().all(|room| *room <= 0) {
                    *ending = Ending::Continues;
                }
            }
        }
        endings
    }

    /// The slots of the losses between a part and its producer's next batch.
    fn losses_after(&self, part: &Part) -> Range<usize> {
        let slot = |offset| self.losses.partition_point(|loss| loss.offsets.start < offset);
        let first = slot(part.offsets.end);
        first..slot(part.next.map_or(OPEN_END, |next| next.offset)).max(first)
    }

    fn ending(&self, producer_id: ProducerId, history: &ProducerHistory, part: &Part) -> Ending {
        let losses = &self.losses[self.losses_after(part)];
        let next_offset = part.next.map_or(OPEN_END, |next| next.offset);
        let restored = part.next.filter(|next| next.kind == NextKind::RestoredMarker);
        if losses.iter().all(|loss| loss.kind == LossKind::Identified) {
            return match restored.and_then(|next| history.next_marker(next.offset)) {
                Some((marker, is_abort)) => {
                    Ending::Ended { marker: Some(marker), outcome: outcome_of_marker(is_abort) }
                }
                None => Ending::Continues,
            };
        }
        match history.indexed_abort(part.offsets.start) {
            Some(marker) if marker > next_offset || (marker == next_offset && restored.is_none()) => {
                return Ending::Continues;
            }
            Some(marker) => {
                return Ending::Ended { marker: Some(marker), outcome: TransactionOutcome::Aborted };
            }
            None => {}
        }
        // A marker may raise the epoch by one.
        let is_new_epoch = part.next.is_some_and(|next| match next.kind {
            NextKind::Records { .. } => next.epoch > part.epoch,
            _ => next.epoch.0 > part.epoch.0.saturating_add(1),
        });
        if is_new_epoch {
            return Ending::UNDECIDED;
        }
        let lost_to = losses.last().map_or(OPEN_END, |loss| loss.offsets.end);
        let snapshot = self.snapshots.as_ref().and_then(|snapshots| snapshots.range(lost_to..).next());
        let is_open = |open: &HashMap<ProducerId, Offset>| {
            open.get(&producer_id).is_some_and(|first| *first <= part.offsets.start)
        };
        let is_same_version_2_epoch =
            part.next.is_some() && history.has_bumped_epoch && !history.has_kept_epoch;
        let continues = snapshot.is_some_and(|(_, open)| is_open(open))
            || is_same_version_2_epoch
            || lost_only_own_records(part, losses);
        match (restored.and_then(|next| history.next_marker(next.offset)), snapshot) {
            (Some((marker, is_abort)), _) if continues => {
                Ending::Ended { marker: Some(marker), outcome: outcome_of_marker(is_abort) }
            }
            _ if continues => Ending::Continues,
            (_, Some((offset, _))) if *offset <= next_offset => Ending::UNDECIDED,
            _ => Ending::Unknown,
        }
    }

    /// Sets the outcomes of a producer's parts, and lists its interrupted transactions.
    fn apply(&mut self, producer_id: ProducerId, endings: &[Ending]) {
        let Some(history) = self.producers.get_mut(&producer_id) else { return };
        // A part that continues has the outcome of the batch after it.
        for (slot, ending) in endings.iter().enumerate().rev() {
            history.parts[slot].outcome = match (*ending, history.parts[slot].next) {
                (Ending::Continues, Some(next)) => history.outcome_at(next.offset, &self.misplaced),
                (Ending::Continues, None) => TransactionOutcome::Open,
                (Ending::Ended { outcome, .. }, _) => outcome,
                (Ending::Unknown, _) => TransactionOutcome::Unknown,
            };
        }
        // The first offset of the transaction, and the offset at which it continues.
        let mut continued: Option<(Offset, Offset)> = None;
        for (part, ending) in history.parts.iter().zip(endings) {
            let earlier = continued.take().filter(|(_, at)| *at == part.offsets.start);
            let first = earlier.map_or(part.offsets.start, |(first, _)| first);
            let marker = match ending {
                Ending::Continues => {
                    continued = part.next.map(|next| (first, next.offset));
                    continue;
                }
                Ending::Ended { marker, .. } => *marker,
                Ending::Unknown => None,
            };
            self.interrupted.push(InterruptedTransaction {
                producer_id,
                epoch: part.epoch,
                offsets: first..part.offsets.end,
                next_batch: part.next.map(|next| next.offset),
                marker,
                has_ended: *ending != Ending::Unknown,
                outcome: part.outcome,
            });
        }
    }
}

/// Whether the producer's next batch skips as many sequence numbers as offsets are lost.
fn lost_only_own_records(part: &Part, losses: &[Loss]) -> bool {
    let Some(NextKind::Records { base_sequence }) = part.next.map(|next| next.kind) else { return false };
    let lengths = losses.iter().map(|loss| loss.offsets.end - loss.offsets.start);
    let distance = i32::try_from(lengths.fold(1, i64::saturating_add));
    base_sequence != NO_SEQUENCE
        && distance.is_ok_and(|distance| advance_sequence(part.last_sequence, distance) == base_sequence)
}

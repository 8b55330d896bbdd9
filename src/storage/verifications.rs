//! Transactions whose first batch for this partition has come and is not in the log yet: their coordinator is
//! asked whether they are open (KIP-890).
//!
//! Between its answer and the append a marker may end the transaction, and the producer begin the next one. So
//! each question has a guard of its own, which the first append and any marker take away: a batch counts as
//! verified only by the guard that is still there.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use klamm_record::BatchHeader;
use klamm_types::{ProducerEpoch, ProducerId};

/// Drawn once in a process, so that a guard outlives no log that it was not made for.
static NEXT_GUARD: AtomicU64 = AtomicU64::new(0);

/// Stands for one question to a transaction's coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VerificationGuard(u64);

/// The first batch of a transaction, as far as its verification goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Opening {
    /// Who writes.
    pub producer_id: ProducerId,
    pub epoch: ProducerEpoch,
    /// The sequence of the batch, or -1 from a coordinator.
    pub sequence: i32,
    /// The producer has an epoch for each transaction (transaction version 2).
    pub bumps_epoch: bool,
}

#[derive(Debug, Clone)]
struct Verification {
    guard: VerificationGuard,
    since_ms: i64,
    epoch: ProducerEpoch,
    /// Of the batches that have come so far: none behind it is written before it.
    lowest_sequence: i32,
    bumps_epoch: bool,
}

/// The open questions of one log, by producer.
#[derive(Debug, Default, Clone)]
pub(super) struct Verifications(BTreeMap<ProducerId, Verification>);

impl Verifications {
    /// The guard for the producer's transaction. A batch that comes while another is being verified shares its guard.
    pub(super) fn begin(&mut self, opening: &Opening, now_ms: i64) -> VerificationGuard {
        let verification = self.0.entry(opening.producer_id).or_insert_with(|| Verification {
            guard: VerificationGuard(NEXT_GUARD.fetch_add(1, Ordering::Relaxed)),
            since_ms: now_ms,
            epoch: opening.epoch,
            lowest_sequence: opening.sequence,
            bumps_epoch: opening.bumps_epoch,
        });
        if opening.epoch > verification.epoch {
            (verification.epoch, verification.lowest_sequence) = (opening.epoch, opening.sequence);
            // Another process of the producer may speak another version of the protocol.
            verification.bumps_epoch = opening.bumps_epoch;
        } else if opening.epoch == verification.epoch {
            verification.lowest_sequence = verification.lowest_sequence.min(opening.sequence);
        }
        verification.guard
    }

    pub(super) fn is_guarded_by(&self, producer_id: ProducerId, guard: Option<VerificationGuard>) -> bool {
        guard.is_some() && self.0.get(&producer_id).map(|verification| verification.guard) == guard
    }

    /// Whether a batch has to wait for an earlier one that came and is not written. Where nothing is known of a
    /// producer with an epoch for each transaction, its first batch is the one with sequence 0.
    pub(super) fn is_ahead(&self, header: &BatchHeader, is_known: bool) -> bool {
        let sequence = header.base_sequence;
        self.0.get(&header.producer_id).is_some_and(|verification| {
            let must_start_at_zero = verification.bumps_epoch && !is_known;
            sequence > verification.lowest_sequence || (must_start_at_zero && sequence != 0)
        })
    }

    /// A transactional batch is in the log. Its guard goes, unless the batch is the marker of the transaction before:
    /// a producer with an epoch for each transaction may begin the next one before that has come here.
    pub(super) fn update(&mut self, header: &BatchHeader) {
        if self.0.is_empty() || !header.is_transactional() {
            return;
        }
        let is_next = |verification: &Verification| {
            verification.bumps_epoch && header.is_control() && header.producer_epoch == verification.epoch
        };
        if !self.0.get(&header.producer_id).is_some_and(is_next) {
            self.0.remove(&header.producer_id);
        }
    }

    /// Forgets the questions whose batches never came back.
    pub(super) fn expire(&mut self, now_ms: i64, expiration_ms: i64) {
        self.0.retain(|_, verification| now_ms.saturating_sub(verification.since_ms) < expiration_ms);
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}

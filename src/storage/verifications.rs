//! Tracks transactions whose first batch for this partition is being verified with the transaction coordinator
//! (KIP-890).
//!
//! Between the coordinator's response and the append, a marker may end the transaction and the producer may start the
//! next. Each verification therefore has its own guard, which the first append or any marker removes. A batch is
//! verified only while its guard is still present.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use klamm_record::BatchHeader;
use klamm_types::{ProducerEpoch, ProducerId};

/// Unique within the process, so that a guard never matches in another log.
static NEXT_GUARD: AtomicU64 = AtomicU64::new(0);

/// Identifies one verification with the transaction coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VerificationGuard(u64);

/// The first batch of a transaction, as far as verification needs it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VerificationRequest {
    pub producer_id: ProducerId,
    pub epoch: ProducerEpoch,
    /// The batch's base sequence, or -1 for a coordinator's write.
    pub sequence: i32,
    /// The producer's epoch is bumped for each transaction (transaction version 2).
    pub bumps_epoch: bool,
}

#[derive(Debug, Clone)]
struct Verification {
    guard: VerificationGuard,
    since_ms: i64,
    epoch: ProducerEpoch,
    /// The lowest sequence received so far. No later batch may be appended before it.
    lowest_sequence: i32,
    bumps_epoch: bool,
}

/// The pending verifications of one log.
#[derive(Debug, Default, Clone)]
pub(super) struct Verifications(BTreeMap<ProducerId, Verification>);

impl Verifications {
    /// Returns the guard of the producer's transaction. Concurrent batches share one guard.
    pub(super) fn begin(&mut self, request: &VerificationRequest, now_ms: i64) -> VerificationGuard {
        let verification = self.0.entry(request.producer_id).or_insert_with(|| Verification {
            guard: VerificationGuard(NEXT_GUARD.fetch_add(1, Ordering::Relaxed)),
            since_ms: now_ms,
            epoch: request.epoch,
            lowest_sequence: request.sequence,
            bumps_epoch: request.bumps_epoch,
        });
        if request.epoch > verification.epoch {
            verification.epoch = request.epoch;
            verification.lowest_sequence = request.sequence;
            // A new instance of the producer may use another protocol version.
            verification.bumps_epoch = request.bumps_epoch;
        } else if request.epoch == verification.epoch {
            verification.lowest_sequence = verification.lowest_sequence.min(request.sequence);
        }
        verification.guard
    }

    pub(super) fn is_guarded_by(&self, producer_id: ProducerId, guard: Option<VerificationGuard>) -> bool {
        guard.is_some() && self.0.get(&producer_id).map(|verification| verification.guard) == guard
    }

    /// Whether a batch must wait for an earlier one that was received but not appended. With transaction version 2, an
    /// unknown producer must start at sequence 0.
    pub(super) fn is_ahead(&self, header: &BatchHeader, is_known: bool) -> bool {
        let sequence = header.base_sequence;
        self.0.get(&header.producer_id).is_some_and(|verification| {
            let must_start_at_zero = verification.bumps_epoch && !is_known;
            sequence > verification.lowest_sequence || (must_start_at_zero && sequence != 0)
        })
    }

    /// Removes the guard when a transactional batch is appended, unless the batch is the previous transaction's marker.
    /// With transaction version 2, a producer may start its next transaction before that marker arrives.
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

    /// Removes verifications whose batches were never appended.
    pub(super) fn expire(&mut self, now_ms: i64, expiration_ms: i64) {
        self.0.retain(|_, verification| now_ms.saturating_sub(verification.since_ms) < expiration_ms);
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}

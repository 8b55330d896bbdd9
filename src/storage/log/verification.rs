//! Transactional appends: a batch is accepted only if the transaction coordinator has verified its transaction
//! (KIP-890).

use klamm_record::BatchRef;
use klamm_types::{LeaderEpoch, ProducerEpoch, ProducerId};

use super::{Appended, Log};
use crate::error::AppendError;
use crate::producer_state::AppendOrigin;
use crate::verifications::{VerificationGuard, VerificationRequest};

impl Log {
    /// Returns the guard to pass to [`Log::append_in_transaction`] after the coordinator has verified the transaction,
    /// or `None` if the transaction already has records here. Fails if the producer is fenced.
    pub fn begin_verification(
        &mut self,
        request: &VerificationRequest,
        now_ms: i64,
    ) -> Result<Option<VerificationGuard>, AppendError> {
        self.producers.begin_verification(request, now_ms)
    }

    /// Like [`Log::append_as_leader`], for transactional batches. Fails with [`AppendError::Unverified`] unless
    /// [`Log::check_verified`] passes.
    pub fn append_in_transaction(
        &mut self,
        bytes: &[u8],
        epoch: LeaderEpoch,
        guard: Option<VerificationGuard>,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        let first = BatchRef::first(bytes).map_err(|source| AppendError::Batch { position: 0, source })?;
        // A duplicate needs no verification.
        if self.producers.duplicate(&first.header).is_none() {
            self.check_verified((first.header.producer_id, first.header.producer_epoch), guard)?;
        }
        self.append_as_leader(bytes, epoch, AppendOrigin::Client, now_ms)
    }

    /// Checks that the producer's transaction has records here, or was verified with `guard` and has not ended since.
    /// Also fails if the producer is fenced.
    pub fn check_verified(
        &self,
        producer: (ProducerId, ProducerEpoch),
        guard: Option<VerificationGuard>,
    ) -> Result<(), AppendError> {
        self.producers.check_verified(producer, guard)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use klamm_record::{BatchBuilder, Compression, ProducerState};
    use klamm_types::{Offset, TopicPartition};

    use super::*;
    use crate::disk::RealDisk;
    use crate::{LogDirContext, LogOptions};

    const EPOCH: LeaderEpoch = LeaderEpoch(0);
    const PRODUCER: ProducerId = ProducerId(7);

    struct Ground {
        log: Log,
        bumps_epoch: bool,
        _dir: tempfile::TempDir,
    }

    impl Ground {
        fn new(bumps_epoch: bool) -> Self {
            let dir = tempfile::tempdir().unwrap();
            let context = LogDirContext::new(RealDisk::new());
            let path = dir.path().join("t-0");
            let id = TopicPartition::from_dir_name("t-0").unwrap();
            let log = Log::create(&context, &path, id, None, LogOptions::default(), 0).unwrap();
            Self { log, bumps_epoch, _dir: dir }
        }

        fn begin(&mut self, epoch: i16, sequence: i32) -> Result<Option<VerificationGuard>, AppendError> {
            let request = VerificationRequest {
                producer_id: PRODUCER,
                epoch: ProducerEpoch(epoch),
                sequence,
                bumps_epoch: self.bumps_epoch,
            };
            self.log.begin_verification(&request, 0)
        }

        fn append(
            &mut self,
            epoch: i16,
            sequence: i32,
            guard: Option<VerificationGuard>,
        ) -> Result<Appended, AppendError> {
            self.log.append_in_transaction(&batch(epoch, sequence), EPOCH, guard, 0)
        }

        fn end(&mut self, epoch: i16) {
            let transaction_version = if self.bumps_epoch { 2 } else { 0 };
            let marker = BatchBuilder::end_marker(PRODUCER, ProducerEpoch(epoch), 0, false, 0).unwrap();
            let origin = AppendOrigin::TransactionMarker { transaction_version };
            self.log.append_as_leader(&marker, EPOCH, origin, 0).unwrap();
            self.log.advance_high_watermark(self.log.log_end_offset());
        }

        fn is_stable(&self) -> bool {
            self.log.last_stable_offset() == self.log.log_end_offset()
        }
    }

    fn batch(epoch: i16, base_sequence: i32) -> Bytes {
        let producer = ProducerState {
            id: PRODUCER,
            epoch: ProducerEpoch(epoch),
            base_sequence,
            is_transactional: true,
        };
        let mut builder = BatchBuilder::new(Compression::NONE).by(producer);
        builder.append(0, None, Some(b"value"), []);
        builder.build().unwrap()
    }

    fn is_unverified(result: &Result<Appended, AppendError>) -> bool {
        matches!(result, Err(AppendError::Unverified { producer_id: PRODUCER }))
    }

    #[test]
    fn only_the_first_batch_of_a_transaction_has_to_be_verified() {
        let mut ground = Ground::new(false);
        assert!(is_unverified(&ground.append(0, 0, None)));
        let guard = ground.begin(0, 0).unwrap();
        assert!(guard.is_some());
        assert_eq!(ground.begin(0, 0).unwrap(), guard, "another look at the same transaction");
        ground.append(0, 0, guard).unwrap();
        assert_eq!(ground.begin(0, 1).unwrap(), None);
        ground.append(0, 1, None).unwrap();
        assert!(ground.append(0, 1, None).unwrap().duplicate);
        ground.end(0);
        assert!(is_unverified(&ground.append(0, 2, None)));
        assert!(ground.append(0, 1, None).unwrap().duplicate, "what is in the log needs no leave");
        assert!(ground.is_stable());
    }

    #[test]
    fn kafka_14402_a_verification_from_before_a_marker_opens_no_transaction() {
        let mut ground = Ground::new(false);
        let late = ground.begin(0, 0).unwrap();
        ground.end(0);
        assert!(is_unverified(&ground.append(0, 0, late)), "aborted meanwhile");
        let next = ground.begin(0, 0).unwrap();
        assert!(is_unverified(&ground.append(0, 0, late)), "and begun anew");
        assert!(ground.is_stable(), "nothing hangs");
        ground.append(0, 0, next).unwrap();
        assert!(!ground.is_stable());
    }

    #[test]
    fn the_first_append_removes_the_guard() {
        let mut ground = Ground::new(false);
        let guard = ground.begin(0, 0).unwrap();
        ground.append(0, 0, guard).unwrap();
        ground.end(0);
        assert!(is_unverified(&ground.append(0, 1, guard)));
    }

    #[test]
    fn the_previous_transactions_marker_keeps_the_guard_with_transaction_version_2() {
        let mut ground = Ground::new(true);
        let guard = ground.begin(0, 0).unwrap();
        ground.append(0, 0, guard).unwrap();
        // The EndTxn response gave the producer its next epoch; the markers arrive later.
        let next = ground.begin(1, 0).unwrap();
        ground.end(1);
        ground.append(1, 0, next).unwrap();
        let late = ground.begin(2, 0).unwrap();
        ground.end(3);
        assert!(matches!(ground.append(2, 0, late), Err(AppendError::InvalidProducerEpoch { .. })));
    }

    #[test]
    fn a_marker_removes_the_guard_after_a_downgrade_from_transaction_version_2() {
        let mut ground = Ground::new(true);
        ground.begin(0, 0).unwrap();
        ground.bumps_epoch = false;
        let guard = ground.begin(1, 0).unwrap();
        ground.end(1);
        assert!(is_unverified(&ground.append(1, 0, guard)));
    }

    #[test]
    fn a_later_batch_is_not_written_while_an_earlier_one_waits_for_its_retry() {
        let mut ground = Ground::new(false);
        let first = ground.begin(0, 3).unwrap();
        let second = ground.begin(0, 4).unwrap();
        assert_eq!(first, second);
        let ahead = ground.append(0, 4, second).unwrap_err();
        assert!(matches!(ahead, AppendError::OutOfOrderSequence { sequence: 4, last_sequence: None, .. }));
        ground.append(0, 3, first).unwrap();
        ground.append(0, 4, None).unwrap();
    }

    #[test]
    fn a_higher_epoch_begins_with_a_lowest_sequence_of_its_own() {
        let mut ground = Ground::new(false);
        ground.begin(0, 3).unwrap();
        let guard = ground.begin(1, 9).unwrap();
        ground.begin(0, 1).unwrap();
        ground.append(1, 9, guard).unwrap();
    }

    #[test]
    fn an_unknown_producer_starts_at_sequence_zero_with_transaction_version_2() {
        for bumps_epoch in [true, false] {
            let mut ground = Ground::new(bumps_epoch);
            let guard = ground.begin(0, 5).unwrap();
            let begun = ground.append(0, 5, guard);
            assert_eq!(
                matches!(begun, Err(AppendError::OutOfOrderSequence { sequence: 5, .. })),
                bumps_epoch,
                "what an older producer wrote before may be gone"
            );
        }
        let mut ground = Ground::new(true);
        let guard = ground.begin(0, 0).unwrap();
        ground.append(0, 0, guard).unwrap();
    }

    #[test]
    fn a_fenced_epoch_is_rejected_before_verification() {
        let mut ground = Ground::new(false);
        let guard = ground.begin(1, 0).unwrap();
        ground.append(1, 0, guard).unwrap();
        ground.end(1);
        assert!(matches!(ground.begin(0, 0), Err(AppendError::InvalidProducerEpoch { .. })));
        assert!(matches!(ground.append(0, 0, None), Err(AppendError::InvalidProducerEpoch { .. })));
    }

    #[test]
    fn pending_verifications_expire_with_idle_producers() {
        let mut ground = Ground::new(false);
        let guard = ground.begin(0, 0).unwrap();
        let expiration_ms = ground.log.options().producer_id_expiration_ms;
        ground.log.expire_producers(expiration_ms - 1);
        assert_eq!(ground.begin(0, 0).unwrap(), guard);
        ground.log.expire_producers(expiration_ms);
        assert!(is_unverified(&ground.append(0, 0, guard)));
        assert_ne!(ground.begin(0, 0).unwrap(), guard);
    }

    #[test]
    fn truncation_removes_all_guards() {
        let mut ground = Ground::new(false);
        let guard = ground.begin(0, 0).unwrap();
        ground.log.truncate_fully_and_start_at(Offset(10), 0).unwrap();
        assert!(is_unverified(&ground.append(0, 0, guard)));
    }

    #[test]
    fn guards_move_to_another_directory_with_their_log() {
        let mut ground = Ground::new(false);
        let mut future = Ground::new(false);
        let guard = ground.begin(0, 0).unwrap();
        future.log.adopt_state(&ground.log).unwrap();
        future.append(0, 0, guard).unwrap();
    }

    #[test]
    fn kafka_19999_an_equal_epoch_repeats_the_marker_of_an_ended_transaction_or_is_the_last_one() {
        let mut ground = Ground::new(true);
        let marker = |epoch| BatchBuilder::end_marker(PRODUCER, ProducerEpoch(epoch), 0, true, 0).unwrap();
        let origin = AppendOrigin::TransactionMarker { transaction_version: 2 };
        let guard = ground.begin(4, 0).unwrap();
        ground.append(4, 0, guard).unwrap();
        let late = ground.log.append_as_leader(&marker(4), EPOCH, origin, 0);
        assert!(matches!(late, Err(AppendError::InvalidProducerEpoch { .. })), "it ends another transaction");
        for _ in 0..2 {
            ground.log.append_as_leader(&marker(5), EPOCH, origin, 0).unwrap();
        }
        let guard = ground.begin(i16::MAX, 0).unwrap();
        ground.append(i16::MAX, 0, guard).unwrap();
        ground.log.append_as_leader(&marker(i16::MAX), EPOCH, origin, 0).unwrap();
        ground.log.advance_high_watermark(ground.log.log_end_offset());
        assert!(ground.is_stable());
    }
}

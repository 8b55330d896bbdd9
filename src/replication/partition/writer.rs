//! The kinds of writer to a partition: producers, and the group and transaction coordinators. Each is validated
//! differently.

use klamm_storage::{AppendError, AppendOrigin, Appended, Log, VerificationGuard, VerificationRequest};
use klamm_types::{LeaderEpoch, ProducerEpoch, ProducerId};

use super::role::{PartitionState, Role};
use super::{Accepted, Acks, Partition, PartitionError};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writer {
    /// A non-transactional producer, or one whose transactions are not verified.
    Producer,
    /// A transactional producer. Its transaction already has records here, or was verified with this guard.
    Transaction(Option<VerificationGuard>),
    /// A coordinator on this broker. It verifies its transactional writes itself, with [`Partition::check_verified`].
    Coordinator,
    /// The transaction coordinator, with a commit or abort marker.
    Marker {
        /// 0, 1 or 2. From 2 on, each transaction has its own producer epoch.
        transaction_version: i16,
    },
}

impl Writer {
    pub(crate) fn append(
        self,
        log: &mut Log,
        batch: &[u8],
        epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        match self {
            Self::Producer => log.append_as_leader(batch, epoch, AppendOrigin::Client, now_ms),
            Self::Transaction(guard) => log.append_in_transaction(batch, epoch, guard, now_ms),
            Self::Coordinator => log.append_as_leader(batch, epoch, AppendOrigin::Coordinator, now_ms),
            Self::Marker { transaction_version } => {
                let origin = AppendOrigin::TransactionMarker { transaction_version };
                log.append_as_leader(batch, epoch, origin, now_ms)
            }
        }
    }

    pub(crate) fn is_client(self) -> bool {
        matches!(self, Self::Producer | Self::Transaction(_))
    }

    pub(crate) fn ends_transactions(self) -> bool {
        matches!(self, Self::Marker { .. })
    }
}

impl Partition {
    /// [`Partition::append_by`] for a non-transactional producer.
    pub fn append(
        &self,
        batch: &[u8],
        acks: Acks,
        current_leader_epoch: i32,
        now_ms: i64,
    ) -> Result<Accepted, PartitionError> {
        self.append_by(Writer::Producer, batch, acks, current_leader_epoch, now_ms)
    }

    /// Returns the guard to append with after the transaction coordinator has verified the transaction, or `None` if no
    /// verification is needed. Fails if this broker is not the leader, or the producer is fenced.
    pub fn begin_verification(
        &self,
        request: &VerificationRequest,
        now_ms: i64,
    ) -> Result<Option<VerificationGuard>, PartitionError> {
        self.check_online()?;
        let mut locked = self.lock();
        let PartitionState { log, role: Role::Leader(_), .. } = &mut *locked else {
            return Err(PartitionError::NotLeader);
        };
        Ok(log.begin_verification(request, now_ms)?)
    }

    /// Checks that a producer's transaction has records here, or was verified with `guard` and has not ended since. For
    /// coordinators, which check before they write.
    pub fn check_verified(
        &self,
        producer: (ProducerId, ProducerEpoch),
        guard: Option<VerificationGuard>,
    ) -> Result<(), PartitionError> {
        self.check_online()?;
        Ok(self.lock().log.check_verified(producer, guard)?)
    }
}

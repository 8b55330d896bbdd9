//! Who writes to a partition: producers, and the coordinators of groups and transactions, each with its own rules.

use klamm_storage::{AppendError, AppendOrigin, Appended, Log, Opening, VerificationGuard};
use klamm_types::{LeaderEpoch, ProducerEpoch, ProducerId};

use super::partition::{Accepted, Acks, Partition, PartitionError};
use super::role::{PartitionState, Role};

/// Who appends a batch, and what it has to show for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writer {
    /// A producer outside transactions, or one whose transactions are not verified.
    Producer,
    /// A producer within a transaction. It has records here already, or was verified with this guard.
    Transaction(Option<VerificationGuard>),
    /// A coordinator of this broker, with records of its own. What it writes within a transaction it has had checked
    /// ([`Partition::check_verified`]).
    Coordinator,
    /// The transaction's coordinator, with the marker that ends it.
    Marker {
        /// 0, 1 or 2: from 2 on each transaction has an epoch of its own.
        transaction_version: i16,
    },
}

impl Writer {
    pub(super) fn append(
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

    pub(super) fn ends_transactions(self) -> bool {
        matches!(self, Self::Marker { .. })
    }
}

impl Partition {
    /// [`Partition::append_by`] a producer outside transactions.
    pub fn append(
        &self,
        batch: &[u8],
        acks: Acks,
        current_leader_epoch: i32,
        now_ms: i64,
    ) -> Result<Accepted, PartitionError> {
        self.append_by(Writer::Producer, batch, acks, current_leader_epoch, now_ms)
    }

    /// Says whether a transaction's coordinator has to be asked before its batch is appended here, and with which guard
    /// the batch is to come back.
    ///
    /// # Errors
    /// This broker does not lead the partition, or the producer has been fenced.
    pub fn begin_verification(
        &self,
        opening: &Opening,
        now_ms: i64,
    ) -> Result<Option<VerificationGuard>, PartitionError> {
        self.check_online()?;
        let mut locked = self.lock();
        let PartitionState { log, role: Role::Leader(_) } = &mut *locked else {
            return Err(PartitionError::NotLeader);
        };
        Ok(log.begin_verification(opening, now_ms)?)
    }

    /// Whether a producer's transaction has records here, or was verified with `guard` and has not ended since: for a
    /// coordinator that decides before it writes.
    pub fn check_verified(
        &self,
        producer: (ProducerId, ProducerEpoch),
        guard: Option<VerificationGuard>,
    ) -> Result<(), PartitionError> {
        self.check_online()?;
        Ok(self.lock().log.check_verified(producer, guard)?)
    }
}

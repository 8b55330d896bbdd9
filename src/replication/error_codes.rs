//! Kafka's error codes for the errors of a partition and its log.

use klamm_protocol::{ApiError, ErrorCode};
use klamm_storage::{AppendError, ReadError, StorageError};

use super::partition::PartitionError;

impl From<PartitionError> for ApiError {
    fn from(error: PartitionError) -> Self {
        Self::new(error.code(), error.to_string())
    }
}

impl PartitionError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::FencedLeaderEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            Self::UnknownLeaderEpoch { .. } => ErrorCode::UnknownLeaderEpoch,
            Self::NotLeader => ErrorCode::NotLeaderOrFollower,
            // Kafka has no code for a lack of memory, and every producer retries this one.
            Self::NotEnoughReplicas { .. } | Self::TooManyProducers => ErrorCode::NotEnoughReplicas,
            Self::NotEnoughReplicasAfterAppend => ErrorCode::NotEnoughReplicasAfterAppend,
            Self::Busy => ErrorCode::ReplicaNotAvailable,
            Self::Deleted => ErrorCode::UnknownTopicOrPartition,
            Self::Offline => ErrorCode::KafkaStorageError,
            Self::OffsetOutOfRange { .. } | Self::NotAtLogEnd { .. } => ErrorCode::OffsetOutOfRange,
            // No client retries this code.
            Self::ReadOnly { .. } | Self::MirrorState { .. } => ErrorCode::PolicyViolation,
            Self::Append(error) => of_append(error),
            Self::Read(error) => of_read(error),
            Self::Storage(error) => of_storage(error),
        }
    }
}

fn of_append(error: &AppendError) -> ErrorCode {
    match error {
        AppendError::Batch { .. } => ErrorCode::CorruptMessage,
        AppendError::LargerThanSegment { .. } => ErrorCode::RecordListTooLarge,
        AppendError::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
        AppendError::InvalidProducerEpoch { .. } => ErrorCode::InvalidProducerEpoch,
        AppendError::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
        AppendError::InvalidTransactionState { .. } | AppendError::Unverified { .. } => {
            ErrorCode::InvalidTxnState
        }
        AppendError::UnexpectedOffset { .. } => ErrorCode::UnknownServerError,
        AppendError::DiskFull => ErrorCode::KafkaStorageError,
        AppendError::Storage(error) => of_storage(error),
    }
}

fn of_read(error: &ReadError) -> ErrorCode {
    match error {
        ReadError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        ReadError::NotLocal { .. } => ErrorCode::OffsetMovedToTieredStorage,
        ReadError::Storage(error) => of_storage(error),
    }
}

fn of_storage(error: &StorageError) -> ErrorCode {
    match error {
        StorageError::Io { .. }
        | StorageError::Offline(_)
        | StorageError::Corrupt { .. }
        | StorageError::Exists { .. }
        | StorageError::Rejected(_) => ErrorCode::KafkaStorageError,
        StorageError::Damaged(_) => ErrorCode::CorruptMessage,
    }
}

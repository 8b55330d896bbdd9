//! The mapping from errors of the lower layers to Kafka's error codes.

use std::fmt;

use klamm_metadata::authorization::AuthorizationError;
use klamm_protocol::ErrorCode;
use klamm_record::{BatchError, RecordError, ValidationError, ValidationErrorKind};
use klamm_replication::PartitionError;
use klamm_storage::{AppendError, ReadError, StorageError};

/// An error to return to a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub code: ErrorCode,
    /// Set if there is more to say than the code does.
    pub message: Option<String>,
    /// The records that caused the error.
    pub record_errors: Vec<RecordError>,
}

impl Failure {
    #[must_use]
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: Some(message.into()), record_errors: Vec::new() }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.message {
            Some(message) => write!(f, "{}: {message}", self.code.name()),
            None => f.write_str(self.code.name()),
        }
    }
}

impl From<ErrorCode> for Failure {
    fn from(code: ErrorCode) -> Self {
        Self { code, message: None, record_errors: Vec::new() }
    }
}

impl From<AuthorizationError> for Failure {
    fn from(denied: AuthorizationError) -> Self {
        let message = denied.to_string();
        Self::new(denied.into(), message)
    }
}

impl From<ValidationError> for Failure {
    fn from(error: ValidationError) -> Self {
        let code = match error.kind {
            ValidationErrorKind::CorruptMessage => ErrorCode::CorruptMessage,
            ValidationErrorKind::InvalidRecord => ErrorCode::InvalidRecord,
            ValidationErrorKind::InvalidTimestamp => ErrorCode::InvalidTimestamp,
            ValidationErrorKind::UnsupportedCompressionType => ErrorCode::UnsupportedCompressionType,
            ValidationErrorKind::RecordTooLarge => ErrorCode::MessageTooLarge,
        };
        Self { code, message: Some(error.message), record_errors: error.record_errors }
    }
}

impl From<BatchError> for Failure {
    fn from(error: BatchError) -> Self {
        Self::new(ErrorCode::CorruptMessage, error.to_string())
    }
}

impl From<PartitionError> for Failure {
    fn from(error: PartitionError) -> Self {
        let code = of_partition(&error);
        Self::new(code, error.to_string())
    }
}

#[must_use]
pub fn of_partition(error: &PartitionError) -> ErrorCode {
    match error {
        PartitionError::FencedLeaderEpoch { .. } => ErrorCode::FencedLeaderEpoch,
        PartitionError::UnknownLeaderEpoch { .. } => ErrorCode::UnknownLeaderEpoch,
        PartitionError::NotLeader => ErrorCode::NotLeaderOrFollower,
        PartitionError::NotEnoughReplicas { .. } => ErrorCode::NotEnoughReplicas,
        PartitionError::NotEnoughReplicasAfterAppend => ErrorCode::NotEnoughReplicasAfterAppend,
        PartitionError::Deleted => ErrorCode::UnknownTopicOrPartition,
        PartitionError::Offline => ErrorCode::KafkaStorageError,
        PartitionError::OffsetOutOfRange { .. } | PartitionError::NotAtLogEnd { .. } => {
            ErrorCode::OffsetOutOfRange
        }
        // No client retries this code.
        PartitionError::ReadOnly { .. } | PartitionError::MirrorState { .. } => ErrorCode::PolicyViolation,
        PartitionError::Append(error) => of_append(error),
        PartitionError::Read(error) => of_read(error),
        PartitionError::Storage(error) => of_storage(error),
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
        // As in Kafka for a topic without tiered storage.
        ReadError::OutOfRange { .. } | ReadError::NotLocal { .. } => ErrorCode::OffsetOutOfRange,
        ReadError::Storage(error) => of_storage(error),
    }
}

#[must_use]
pub fn of_storage(error: &StorageError) -> ErrorCode {
    match error {
        StorageError::Io { .. }
        | StorageError::Offline(_)
        | StorageError::Corrupt { .. }
        | StorageError::Exists { .. }
        | StorageError::Refused(_) => ErrorCode::KafkaStorageError,
        StorageError::Damaged(_) => ErrorCode::CorruptMessage,
    }
}

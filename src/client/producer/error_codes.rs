//! Classifies the error codes of Produce responses.

use klamm_protocol::ErrorCode;
use klamm_protocol::phrases::{BEING_PROMOTED, BEING_RESTORED, DISK_FULL, has_any};

use crate::config::Acks;

/// The result of one attempt.
#[derive(Debug)]
pub(super) enum Outcome {
    /// It is in the log.
    Written,
    /// A retriable error.
    Retry { maybe_written: bool, why: String },
    /// The broker expects a different sequence number, or does not know the producer.
    WrongSequence { why: String },
    /// The batch exceeds the broker's size limit.
    TooLarge,
    /// The batch had invalid records, and has been rebuilt. It may be empty now.
    Revised { is_shorter: bool },
    /// A non-retriable error.
    Rejected { maybe_written: bool },
}

pub(super) fn classify(code: ErrorCode, message: Option<&str>, acks: Acks) -> Outcome {
    let why = || format!("{} ({})", message.unwrap_or(code.message()), code.name());
    match code {
        ErrorCode::None | ErrorCode::DuplicateSequenceNumber => Outcome::Written,
        ErrorCode::OutOfOrderSequenceNumber
        | ErrorCode::UnknownProducerId
        | ErrorCode::InvalidProducerEpoch
        | ErrorCode::InvalidProducerIdMapping => Outcome::WrongSequence { why: why() },
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => Outcome::TooLarge,
        // A leader that is replaced while it waits for its followers has appended the batch.
        ErrorCode::NotLeaderOrFollower => Outcome::Retry { maybe_written: acks == Acks::All, why: why() },
        ErrorCode::RequestTimedOut
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::KafkaStorageError
        | ErrorCode::NetworkException => Outcome::Retry { maybe_written: true, why: why() },
        code if code.is_retriable() => Outcome::Retry { maybe_written: false, why: why() },
        code => Outcome::Rejected { maybe_written: code == ErrorCode::UnknownServerError },
    }
}

/// Whether the broker's disk is full. KAFKA_STORAGE_ERROR covers all disk failures, so this checks the message for
/// klamm's text or the operating system's.
pub(super) fn is_disk_full(code: ErrorCode, message: &str) -> bool {
    code == ErrorCode::KafkaStorageError
        && has_any(&message.to_lowercase(), &[DISK_FULL, "no space left", "quota exceeded"])
}

/// A restore ends with a promotion. A mirror has the same error code, but may stay read-only for ever.
pub(super) fn is_being_restored(code: ErrorCode, message: &str) -> bool {
    code == ErrorCode::PolicyViolation && has_any(message, &[BEING_RESTORED, BEING_PROMOTED])
}

impl crate::ClientError {
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Self::Broker(error) if is_disk_full(error.code, error.message.as_deref().unwrap_or_default()))
    }
}

/// Whether the partition's leader must be looked up again.
pub(super) fn is_stale_metadata(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::KafkaStorageError
    )
}

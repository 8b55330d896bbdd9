//! Classifies the error codes of Produce responses.

use klamm_protocol::ErrorCode;
use klamm_protocol::mirror::MirrorState;

use super::queue::Outcome;

/// Part of the message with which a klamm broker rejects a batch, before writing any of it, because the disk is full.
pub(super) const DISK_FULL: &str = "disk is full";

pub(super) fn classify(code: ErrorCode, message: Option<&str>) -> Outcome {
    let why = || format!("{} ({})", message.unwrap_or(code.message()), code.name());
    match code {
        ErrorCode::None | ErrorCode::DuplicateSequenceNumber => Outcome::Written,
        ErrorCode::OutOfOrderSequenceNumber
        | ErrorCode::UnknownProducerId
        | ErrorCode::InvalidProducerEpoch
        | ErrorCode::InvalidProducerIdMapping => Outcome::WrongSequence { why: why() },
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => Outcome::TooLarge,
        ErrorCode::RequestTimedOut
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::KafkaStorageError
        | ErrorCode::NetworkException => Outcome::Retry { maybe_written: true, why: why() },
        code if code.is_retriable() => Outcome::Retry { maybe_written: false, why: why() },
        _ => Outcome::Rejected,
    }
}

/// Whether the broker's disk is full. KAFKA_STORAGE_ERROR covers all disk failures, so this checks the message for
/// klamm's text or the operating system's.
pub(super) fn is_disk_full(code: ErrorCode, message: &str) -> bool {
    code == ErrorCode::KafkaStorageError
        && [DISK_FULL, "no space left", "quota exceeded"]
            .iter()
            .any(|words| message.to_lowercase().contains(words))
}

/// A restore ends with a promotion. A mirror has the same error code, but may stay read-only for ever.
pub(super) fn is_being_restored(code: ErrorCode, message: &str) -> bool {
    code == ErrorCode::PolicyViolation
        && [MirrorState::Restore, MirrorState::Stopping].iter().any(|state| message.contains(state.remedy()))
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

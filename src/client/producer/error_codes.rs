//! What the code of a broker's answer means for a batch and for where its partition leads.

use klamm_protocol::ErrorCode;

use super::queue::Outcome;

/// What klamm's brokers say when they refuse a batch for lack of room, before writing any of it.
pub(super) const DISK_FULL: &str = "disk is full";

/// What an answer's code means for the batch.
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
        _ => Outcome::Refused,
    }
}

/// Whether a broker says that its disk is full. Kafka has one code for all failures of a disk, so only the words tell:
/// klamm's own, or the system's.
pub(super) fn is_disk_full(code: ErrorCode, message: &str) -> bool {
    code == ErrorCode::KafkaStorageError
        && [DISK_FULL, "no space left", "quota exceeded"]
            .iter()
            .any(|words| message.to_lowercase().contains(words))
}

/// Whether somebody else has to be asked, who is to be found first.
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

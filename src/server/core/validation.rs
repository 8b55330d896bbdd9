//! Kafka's error codes for a batch that fails validation.

use klamm_protocol::ErrorCode;
use klamm_record::{ValidationError, ValidationErrorKind};

pub fn code_of(error: &ValidationError) -> ErrorCode {
    match error.kind {
        ValidationErrorKind::CorruptMessage => ErrorCode::CorruptMessage,
        ValidationErrorKind::InvalidRecord => ErrorCode::InvalidRecord,
        ValidationErrorKind::InvalidTimestamp => ErrorCode::InvalidTimestamp,
        ValidationErrorKind::UnsupportedCompressionType => ErrorCode::UnsupportedCompressionType,
        ValidationErrorKind::RecordTooLarge => ErrorCode::MessageTooLarge,
    }
}

//! Per-record validation that goes beyond Kafka's rules.

use klamm_protocol::ErrorCode;
use klamm_record::{
    BatchRef, DecompressionLimits, InvalidNotBefore, RECORD_ERRORS_MAX, RecordError, RecordRef, Scratch,
};

use super::error::ProduceError;

/// For a topic with delayed delivery: rejects a batch in which a record has an unparsable delivery time, because it
/// would be delivered too early.
pub(super) fn check_delays(batch: &[u8], scratch: &mut Scratch) -> Option<ProduceError> {
    check(batch, scratch, &InvalidNotBefore, &|record| {
        record.not_before_ms().err().map(|error| error.to_string())
    })
}

/// Rejects a validated batch with `message` if `objection` finds fault with any record.
pub(super) fn check(
    batch: &[u8],
    scratch: &mut Scratch,
    message: &dyn ToString,
    objection: &dyn Fn(&RecordRef<'_>) -> Option<String>,
) -> Option<ProduceError> {
    let mut record_errors = Vec::new();
    // The batch has been validated, so it can be read.
    let mut records = BatchRef::first(batch).ok()?.records(&DecompressionLimits::default(), scratch).ok()?;
    let mut index = 0;
    while let Some(Ok(record)) = records.next() {
        if record_errors.len() < RECORD_ERRORS_MAX
            && let Some(message) = objection(&record)
        {
            record_errors.push(RecordError { index, message });
        }
        index += 1;
    }
    if record_errors.is_empty() {
        return None;
    }
    Some(ProduceError { record_errors, ..ProduceError::new(ErrorCode::InvalidRecord, message.to_string()) })
}

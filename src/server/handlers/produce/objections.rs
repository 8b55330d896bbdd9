//! What a topic asks of each record beyond Kafka's rules.

use klamm_protocol::ErrorCode;
use klamm_record::{BatchRef, InflateLimits, NoTime, RECORD_ERRORS_MAX, RecordError, RecordRef, Scratch};

use crate::core::error_map::Failure;

/// Why a walked batch is refused, where the topic delays records and one has a time that cannot be read: it would come
/// out too early.
pub(super) fn check_delays(batch: &[u8], scratch: &mut Scratch) -> Option<Failure> {
    check(batch, scratch, &NoTime, &|record| record.not_before_ms().err().map(|error| error.to_string()))
}

/// Refuses a walked batch with `message` where there is an objection to any of its records.
pub(super) fn check(
    batch: &[u8],
    scratch: &mut Scratch,
    message: &dyn ToString,
    objection: &dyn Fn(&RecordRef<'_>) -> Option<String>,
) -> Option<Failure> {
    let mut record_errors = Vec::new();
    // The batch was walked: it can be read.
    let mut records = BatchRef::first(batch).ok()?.records(&InflateLimits::default(), scratch).ok()?;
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
    Some(Failure { record_errors, ..Failure::new(ErrorCode::InvalidRecord, message.to_string()) })
}

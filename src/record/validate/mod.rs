//! Validates a produced batch before its partition is locked (Kafka's `LogValidator`): header, size, CRC, and then each
//! record. It returns the same error codes as Kafka, and determines what the broker must rewrite.
//!
//! An uncompressed batch is validated in place, without allocation. A compressed one streams through the window in
//! [`Scratch`], which does not grow with the record size.

use std::fmt;

use klamm_types::{Offset, plural};

use super::batch::BatchRef;
use super::codec::Codec;
use super::compression::{Compression, DecompressionLimits, Scratch, Window};
use super::error::{BatchError, RecordErrorKind};
use super::fast_path::step_fast_path;
use super::header::{BatchFrame, BatchHeader, FRAME_SIZE, NO_TIMESTAMP, TimestampType};
use super::skipping::{are_headers, skip, step_headers};
use super::varint::{short_varint, take_varint, take_varlong, unzigzag, unzigzag_32};

/// A partition's requirements for produced batches.
#[derive(Debug, Clone, Copy)]
pub struct ValidationRules {
    /// The broker's time: the reference for the allowed timestamps, and the LogAppendTime.
    pub now_ms: i64,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_max_ms: i64,
    /// The topic is compacted.
    pub key_required: bool,
    /// `compression.type`. `None` is `producer`, which keeps the batch's codec.
    pub compression: Option<Compression>,
    /// Whether the request version supports zstd (Produce 7 and later).
    pub zstd_allowed: bool,
    /// `max.message.bytes`, for the batch both as received and as stored.
    pub batch_bytes_max: usize,
    /// `max.decompressed.message.bytes`, for one record of a compressed batch.
    pub record_bytes_max: u64,
    pub inflate: DecompressionLimits,
}

impl Default for ValidationRules {
    /// Kafka's defaults for a topic, at time 0.
    fn default() -> Self {
        Self {
            now_ms: 0,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            key_required: false,
            compression: None,
            zstd_allowed: true,
            batch_bytes_max: 1_048_588,
            record_bytes_max: i32::MAX as u64,
            inflate: DecompressionLimits::default(),
        }
    }
}

/// The change that a validated batch needs before it is appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rewrite {
    /// The bytes are appended unchanged.
    None,
    /// [`crate::stamp`] updates the timestamp type, max timestamp and CRC in place.
    Stamp,
    /// The records are recompressed with this codec, and the header is stamped too.
    Recompress(Compression),
}

/// A batch that may be appended, and the changes that it needs first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ValidatedBatch {
    /// As received.
    pub header: BatchHeader,
    /// As received.
    pub codec: Codec,
    /// The type to store.
    pub timestamp_type: TimestampType,
    /// The value to store.
    pub max_timestamp_ms: i64,
    /// No stored record has a lower timestamp.
    pub min_timestamp_ms: i64,
    pub decompressed_bytes: u64,
    pub rewrite: Rewrite,
}

/// The Kafka error code for a rejected batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ValidationErrorKind {
    /// CORRUPT_MESSAGE (2): the bytes were damaged in transit.
    CorruptMessage,
    /// INVALID_RECORD (87): the producer built an invalid batch.
    InvalidRecord,
    /// INVALID_TIMESTAMP (32): a timestamp is outside the topic's limits.
    InvalidTimestamp,
    /// UNSUPPORTED_COMPRESSION_TYPE (76): the request version does not support the codec.
    UnsupportedCompressionType,
    /// MESSAGE_TOO_LARGE (10): larger than `max.message.bytes`.
    RecordTooLarge,
}

/// An invalid record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordError {
    /// Its index in the batch.
    pub index: i32,
    pub message: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ValidationError {
    pub kind: ValidationErrorKind,
    pub message: String,
    /// The first [`RECORD_ERRORS_MAX`] invalid records, if individual records are at fault.
    pub record_errors: Vec<RecordError>,
}

/// Limits the memory for a batch in which every record is invalid.
pub const RECORD_ERRORS_MAX: usize = 100;

impl fmt::Display for ValidationError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for ValidationError {}

impl ValidationError {
    fn new(kind: ValidationErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), record_errors: Vec::new() }
    }

    fn invalid(message: impl Into<String>) -> Self {
        Self::new(ValidationErrorKind::InvalidRecord, message)
    }
}

impl From<BatchError> for ValidationError {
    fn from(error: BatchError) -> Self {
        let kind = match error {
            BatchError::InvalidLength { .. }
            | BatchError::UnknownMagic { .. }
            | BatchError::CrcMismatch { .. } => ValidationErrorKind::CorruptMessage,
            _ => ValidationErrorKind::InvalidRecord,
        };
        let record_errors = match &error {
            BatchError::Record { index, kind: cause } => {
                vec![RecordError { index: *index, message: cause.to_string() }]
            }
            _ => Vec::new(),
        };
        Self { kind, message: error.to_string(), record_errors }
    }
}

/// Validates a produce request's records for one partition, which must be exactly one batch.
pub fn validate(
    bytes: &[u8],
    rules: &ValidationRules,
    scratch: &mut Scratch,
) -> Result<ValidatedBatch, ValidationError> {
    let batch = single_batch(bytes)?;
    let codec = check_header(&batch, rules)?;
    batch.check_crc()?;
    check_counts(&batch.header)?;
    let mut tally = Tally::new(&batch.header, rules);
    let decompressed_bytes = match codec {
        Codec::None => validate_plain(batch.payload(), &mut tally)?,
        codec => validate_window(scratch.window(codec, batch.payload(), &rules.inflate)?, &mut tally)?,
    };
    tally.finish()?;
    Ok(conclude(&tally, codec, decompressed_bytes, rules))
}

/// Parses exactly one batch of magic 2. Like Kafka, ignores trailing bytes that are too few to start another batch.
fn single_batch(bytes: &[u8]) -> Result<BatchRef<'_>, ValidationError> {
    if bytes.is_empty() {
        return Err(ValidationError::invalid(
            "a partition was sent without a record batch; exactly one is needed",
        ));
    }
    let batch = BatchRef::first(bytes)?;
    let rest = &bytes[batch.bytes.len()..];
    if rest.len() < FRAME_SIZE {
        return Ok(batch);
    }
    Err(ValidationError::invalid(if BatchFrame::parse(rest).is_ok() {
        "a partition was sent more than one record batch; exactly one is allowed".to_owned()
    } else {
        format!("{} bytes follow the record batch", rest.len())
    }))
}

/// Runs the checks that need only the header, and returns the codec.
fn check_header(batch: &BatchRef<'_>, rules: &ValidationRules) -> Result<Codec, ValidationError> {
    let header = &batch.header;
    let codec = header.codec()?;
    if codec == Codec::Zstd && !rules.zstd_allowed {
        let message = "this version of the produce request may not use zstd; version 7 is the first that may";
        return Err(ValidationError::new(ValidationErrorKind::UnsupportedCompressionType, message));
    }
    if header.base_offset != Offset::ZERO {
        let message = format!("the base offset should be 0, it is {}", header.base_offset);
        return Err(ValidationError::invalid(message));
    }
    check_size(batch.bytes.len(), rules)?;
    Ok(codec)
}

/// Checks `max.message.bytes`.
pub(super) fn check_size(size: usize, rules: &ValidationRules) -> Result<(), ValidationError> {
    let most = rules.batch_bytes_max;
    if size <= most {
        return Ok(());
    }
    let message = format!("the record batch is {size} bytes long; max.message.bytes allows {most}");
    Err(ValidationError::new(ValidationErrorKind::RecordTooLarge, message))
}

fn check_counts(header: &BatchHeader) -> Result<(), ValidationError> {
    let count = header.record_count;
    let last = header.last_offset_delta;
    if last < 0 {
        return Err(ValidationError::invalid(format!("the last offset delta is {last}")));
    }
    if count <= 0 {
        return Err(ValidationError::invalid(format!("the batch has an invalid record count: {count}")));
    }
    if i64::from(last) + 1 != i64::from(count) {
        let message = format!("the last offset delta {last} does not match the record count {count}");
        return Err(ValidationError::invalid(message));
    }
    if header.is_control() {
        return Err(ValidationError::invalid("clients may not write control records"));
    }
    if header.has_producer() && header.base_sequence < 0 {
        let message = format!("a batch with a producer id has the invalid sequence {}", header.base_sequence);
        return Err(ValidationError::invalid(message));
    }
    Ok(())
}

/// The fields of a skipped record that validation needs.
pub(super) struct Stepped {
    pub(super) timestamp_delta: i64,
    pub(super) offset_delta: i32,
    pub(super) has_key: bool,
}

/// The validation state across the records of a batch.
struct Tally<'r> {
    header: BatchHeader,
    rules: &'r ValidationRules,
    next_index: i32,
    min_timestamp_ms: i64,
    max_timestamp_ms: i64,
    /// The allowed timestamps; unlimited under LogAppendTime.
    earliest_ms: i64,
    latest_ms: i64,
    errors: Vec<RecordError>,
    error_count: u64,
    any_bad_timestamp: bool,
}

impl<'r> Tally<'r> {
    fn new(header: &BatchHeader, rules: &'r ValidationRules) -> Self {
        let (earliest_ms, latest_ms) = match rules.timestamp_type {
            TimestampType::CreateTime => (
                rules.now_ms.saturating_sub(rules.timestamp_before_max_ms),
                rules.now_ms.saturating_add(rules.timestamp_after_max_ms),
            ),
            TimestampType::LogAppendTime => (i64::MIN, i64::MAX),
        };
        Self {
            header: *header,
            rules,
            next_index: 0,
            min_timestamp_ms: i64::MAX,
            max_timestamp_ms: NO_TIMESTAMP,
            earliest_ms,
            latest_ms,
            errors: Vec::new(),
            error_count: 0,
            any_bad_timestamp: false,
        }
    }

    /// Skips the leading records by the fast path, unless one of them may be invalid. Returns their size.
    #[inline(never)]
    fn fast_path(&mut self, records: &[u8]) -> usize {
        let fast_path = step_fast_path(records, self.header.record_count);
        let base_ms = self.header.base_timestamp_ms;
        let Some(max_ms) = base_ms.checked_add(fast_path.latest) else { return 0 };
        let is_in_time = base_ms >= self.earliest_ms.max(0) && max_ms <= self.latest_ms;
        if fast_path.count == 0 || !is_in_time || (fast_path.lacks_key && self.rules.key_required) {
            return 0;
        }
        self.next_index = fast_path.count;
        self.min_timestamp_ms = base_ms;
        self.max_timestamp_ms = max_ms;
        fast_path.size
    }

    #[inline(always)]
    fn record(&mut self, record: &Stepped) {
        let index = self.next_index;
        self.next_index += 1;
        let timestamp_ms = self.header.base_timestamp_ms.wrapping_add(record.timestamp_delta);
        self.min_timestamp_ms = self.min_timestamp_ms.min(timestamp_ms);
        self.max_timestamp_ms = self.max_timestamp_ms.max(timestamp_ms);
        let is_in_time = (self.earliest_ms..=self.latest_ms).contains(&timestamp_ms);
        let is_keyed = record.has_key || !self.rules.key_required;
        if record.offset_delta != index || !is_keyed || !(is_in_time || timestamp_ms == NO_TIMESTAMP) {
            self.reject_record(index, timestamp_ms, record);
        }
    }

    #[cold]
    fn reject_record(&mut self, index: i32, timestamp_ms: i64, record: &Stepped) {
        self.error_count += 1;
        let message = if record.offset_delta != index {
            format!("its offset delta is {}, expected {index}", record.offset_delta)
        } else if self.rules.key_required && !record.has_key {
            "a compacted topic cannot accept a record without a key".to_owned()
        } else {
            self.any_bad_timestamp = true;
            let (limit_ms, direction, key) = if timestamp_ms > self.latest_ms {
                (self.rules.timestamp_after_max_ms, "ahead of", "after")
            } else {
                (self.rules.timestamp_before_max_ms, "behind", "before")
            };
            format!(
                "its timestamp {timestamp_ms} is out of range: it may be at most {} {direction} the broker's clock \
                 (message.timestamp.{key}.max.ms)",
                span_in_words(limit_ms)
            )
        };
        if self.errors.len() < RECORD_ERRORS_MAX {
            self.errors.push(RecordError { index, message });
        }
    }

    fn finish(&mut self) -> Result<(), ValidationError> {
        // If the topic uses CreateTime, the batch is converted to it, as in Kafka. Batches copied from another log
        // arrive like this.
        let is_stamped = self.header.timestamp_type() == TimestampType::LogAppendTime;
        if is_stamped && self.rules.timestamp_type == TimestampType::LogAppendTime {
            let message = "a producer may not set the timestamp type to LogAppendTime";
            return Err(ValidationError::new(ValidationErrorKind::InvalidTimestamp, message));
        }
        let Some(first) = self.errors.first() else { return Ok(()) };
        let kind = if self.any_bad_timestamp {
            ValidationErrorKind::InvalidTimestamp
        } else {
            ValidationErrorKind::InvalidRecord
        };
        let message = format!(
            "{} of {} records were rejected; the first is record {}: {}",
            self.error_count, self.header.record_count, first.index, first.message
        );
        Err(ValidationError { kind, message, record_errors: std::mem::take(&mut self.errors) })
    }
}

/// Formats a duration in the largest unit that divides it: `one hour`, `90 minutes`.
fn span_in_words(ms: i64) -> String {
    let units = [("day", 86_400_000), ("hour", 3_600_000), ("minute", 60_000), ("second", 1_000)];
    let (unit, length) =
        units.into_iter().find(|(_, length)| ms > 0 && ms % length == 0).unwrap_or(("millisecond", 1));
    if ms == length { format!("one {unit}") } else { plural(ms / length, unit) }
}

/// Validates uncompressed records in place.
fn validate_plain(mut rest: &[u8], tally: &mut Tally<'_>) -> Result<u64, ValidationError> {
    let size = rest.len() as u64;
    let count = tally.header.record_count;
    rest = &rest[tally.fast_path(rest)..];
    for index in tally.next_index..count {
        let record = step(&mut rest).map_err(|kind| BatchError::Record { index, kind })?;
        tally.record(&record);
    }
    if rest.is_empty() { Ok(size) } else { Err(BatchError::TrailingBytes { count }.into()) }
}

/// Steps over one record at the front of `rest`.
#[inline(always)]
pub(super) fn step(rest: &mut &[u8]) -> Result<Stepped, RecordErrorKind> {
    if let Some((size, stepped)) = step_short(rest) {
        *rest = &rest[size..];
        return Ok(stepped);
    }
    step_any(rest)
}

/// Skips a record whose varints have at most two bytes, reading the first four fields with one load. Returns `None` for
/// any other record, including a malformed one.
#[inline(always)]
fn step_short(rest: &[u8]) -> Option<(usize, Stepped)> {
    let (length, word, length_size) = short_varint(u64::from_le_bytes(*rest.first_chunk()?))?;
    let (time, word, time_size) = short_varint(word >> 8)?;
    let (offset, _, offset_size) = short_varint(word)?;
    let size = length_size + (length >> 1) as usize;
    let record = rest.get(..size).filter(|_| length & 1 == 0)?;
    let (key, at) = short_field(record, length_size + 1 + time_size + offset_size)?;
    let (_, at) = short_field(record, at)?;
    record.get(at..).filter(|headers| *headers == [0] || are_headers(headers))?;
    let timestamp_delta = unzigzag(time.into());
    Some((size, Stepped { timestamp_delta, offset_delta: unzigzag_32(offset), has_key: key & 1 == 0 }))
}

/// The zigzag length of the key or value at `at`, and the field's end position.
#[inline(always)]
fn short_field(record: &[u8], at: usize) -> Option<(u32, usize)> {
    let word = u32::from_le_bytes(*record.get(at..)?.first_chunk()?);
    let (length, _, length_size) = short_varint(word.into())?;
    // An odd zigzag value is negative, which means null.
    let size = if length & 1 == 0 { (length >> 1) as usize } else { 0 };
    Some((length, at + length_size + size))
}

#[inline(never)]
fn step_any(rest: &mut &[u8]) -> Result<Stepped, RecordErrorKind> {
    let length = take_varint(rest)?;
    let size = usize::try_from(length).map_err(|_| RecordErrorKind::InvalidLength(length))?;
    let (mut body, after) = rest.split_at_checked(size).ok_or(RecordErrorKind::OutOfBytes)?;
    *rest = after;
    // Record attributes are unused, and Kafka ignores them.
    skip(&mut body, 1)?;
    let timestamp_delta = take_varlong(&mut body)?;
    let offset_delta = take_varint(&mut body)?;
    let key_length = take_varint(&mut body)?;
    skip(&mut body, key_length)?;
    let value_length = take_varint(&mut body)?;
    skip(&mut body, value_length)?;
    let header_count = take_varint(&mut body)?;
    if header_count != 0 {
        step_headers(&mut body, header_count)?;
    }
    if !body.is_empty() {
        return Err(RecordErrorKind::SizeMismatch { declared: length, actual: (size - body.len()) as u64 });
    }
    Ok(Stepped { timestamp_delta, offset_delta, has_key: key_length >= 0 })
}

/// Validates compressed records as they are decompressed.
fn validate_window(mut window: Window<'_>, tally: &mut Tally<'_>) -> Result<u64, ValidationError> {
    let count = tally.header.record_count;
    for index in 0..count {
        let begin = window.position();
        let record = step_window(&mut window)?.map_err(|kind| BatchError::Record { index, kind })?;
        let size = window.position() - begin;
        let most = tally.rules.record_bytes_max;
        if size > most {
            let message = format!(
                "record {index} is {size} bytes long once decompressed; max.decompressed.message.bytes allows {most}"
            );
            return Err(ValidationError::invalid(message));
        }
        tally.record(&record);
    }
    let size = window.position();
    if window.is_at_end()? { Ok(size) } else { Err(BatchError::TrailingBytes { count }.into()) }
}

/// Skips the next record: in one step if it is in the window, otherwise field by field.
#[inline]
pub(super) fn step_window(window: &mut Window<'_>) -> Result<Result<Stepped, RecordErrorKind>, BatchError> {
    let available = window.available();
    let mut rest = available;
    if let Ok(stepped) = step(&mut rest) {
        let count = available.len() - rest.len();
        window.consume(count);
        return Ok(Ok(stepped));
    }
    // The record crosses the window's end or is malformed; the streaming parser tells which.
    StreamStep { window, record_end: 0 }.run()
}

/// Like `?`, for both levels of a `Result<Result<_, RecordFault>, BatchError>`.
macro_rules! kind {
    ($result:expr) => {
        match $result? {
            Ok(value) => value,
            Err(kind) => return Ok(Err(kind)),
        }
    };
}

/// Parses one record field by field, refilling the window as needed.
struct StreamStep<'w, 's> {
    window: &'w mut Window<'s>,
    /// The stream position after the record.
    record_end: u64,
}

impl StreamStep<'_, '_> {
    fn run(&mut self) -> Result<Result<Stepped, RecordErrorKind>, BatchError> {
        let length = kind!(self.window.varint());
        let Ok(size) = u64::try_from(length) else { return Ok(Err(RecordErrorKind::InvalidLength(length))) };
        let start = self.window.position();
        self.record_end = start + size;
        kind!(self.skip(1));
        let timestamp_delta = kind!(self.window.varlong());
        let offset_delta = kind!(self.window.varint());
        let key_length = kind!(self.window.varint());
        kind!(self.skip(key_length));
        let value_length = kind!(self.window.varint());
        kind!(self.skip(value_length));
        kind!(self.headers());
        let actual = self.window.position() - start;
        if actual != size {
            return Ok(Err(RecordErrorKind::SizeMismatch { declared: length, actual }));
        }
        Ok(Ok(Stepped { timestamp_delta, offset_delta, has_key: key_length >= 0 }))
    }

    fn headers(&mut self) -> Result<Result<(), RecordErrorKind>, BatchError> {
        let count = kind!(self.window.varint());
        let left = self.record_end.saturating_sub(self.window.position());
        if count < 0 || count as u64 > left / 2 {
            return Ok(Err(RecordErrorKind::InvalidHeaderCount(count)));
        }
        for _ in 0..count {
            let key_length = kind!(self.window.varint());
            if key_length < 0 {
                return Ok(Err(RecordErrorKind::InvalidHeaderKeyLength(key_length)));
            }
            kind!(self.skip(key_length));
            let value_length = kind!(self.window.varint());
            kind!(self.skip(value_length));
        }
        Ok(Ok(()))
    }

    /// Steps over `length` bytes, never beyond the record.
    fn skip(&mut self, length: i32) -> Result<Result<(), RecordErrorKind>, BatchError> {
        let length = length.max(0) as u64;
        if length > self.record_end.saturating_sub(self.window.position()) || !self.window.skip(length)? {
            return Ok(Err(RecordErrorKind::OutOfBytes));
        }
        Ok(Ok(()))
    }
}

fn conclude(
    tally: &Tally<'_>,
    codec: Codec,
    decompressed_bytes: u64,
    rules: &ValidationRules,
) -> ValidatedBatch {
    let header = tally.header;
    let (min_timestamp_ms, max_timestamp_ms) = match rules.timestamp_type {
        TimestampType::CreateTime => (tally.min_timestamp_ms, tally.max_timestamp_ms),
        TimestampType::LogAppendTime => (rules.now_ms, rules.now_ms),
    };
    let is_stamped =
        header.timestamp_type() == rules.timestamp_type && header.max_timestamp_ms == max_timestamp_ms;
    let rewrite = match rules.compression {
        Some(compression) if compression.codec() != codec => Rewrite::Recompress(compression),
        _ if is_stamped => Rewrite::None,
        _ => Rewrite::Stamp,
    };
    ValidatedBatch {
        header,
        codec,
        timestamp_type: rules.timestamp_type,
        max_timestamp_ms,
        min_timestamp_ms,
        decompressed_bytes,
        rewrite,
    }
}

#[cfg(test)]
mod tests;

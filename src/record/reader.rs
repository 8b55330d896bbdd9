//! Reads the records of a batch: borrowed one at a time from the batch or a decompression window, or owned.

use bytes::Bytes;
use klamm_types::Offset;

use super::codec::Codec;
use super::compression::{DecompressionLimits, Scratch, Window, decompress_to_bytes};
use super::error::{BatchError, RecordErrorKind};
use super::header::{BatchHeader, NO_SEQUENCE, TimestampType, advance_sequence};
use super::varint::{take_varint, take_varlong};

/// A borrowed record.
#[derive(Debug, Clone, Copy)]
pub struct RecordRef<'a> {
    pub offset: Offset,
    /// The batch's timestamp under LogAppendTime.
    pub timestamp_ms: i64,
    /// -1 if the producer is not idempotent.
    pub sequence: i32,
    pub key: Option<&'a [u8]>,
    /// Null is a tombstone in a compacted topic.
    pub value: Option<&'a [u8]>,
    /// In the order written. Keys may repeat.
    pub headers: Headers<'a>,
    /// The record's size without its length field.
    pub body_size: usize,
}

impl RecordRef<'_> {
    pub fn to_record(&self) -> Record {
        let copy = Bytes::copy_from_slice;
        Record {
            offset: self.offset,
            timestamp_ms: self.timestamp_ms,
            sequence: self.sequence,
            key: self.key.map(copy),
            value: self.value.map(copy),
            headers: self
                .headers
                .iter()
                .map(|header| Header { key: copy(header.key), value: header.value.map(copy) })
                .collect(),
        }
    }
}

/// A borrowed record header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeaderRef<'a> {
    /// Usually UTF-8, but any bytes are accepted, as in Kafka.
    pub key: &'a [u8],
    pub value: Option<&'a [u8]>,
}

/// The validated headers of one record.
#[derive(Debug, Clone, Copy, Default)]
pub struct Headers<'a> {
    pub(super) count: usize,
    pub(super) bytes: &'a [u8],
}

impl<'a> Headers<'a> {
    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub fn iter(&self) -> HeadersIter<'a> {
        HeadersIter { left: self.count, rest: self.bytes }
    }
}

impl<'a> IntoIterator for Headers<'a> {
    type Item = HeaderRef<'a>;
    type IntoIter = HeadersIter<'a>;

    fn into_iter(self) -> HeadersIter<'a> {
        self.iter()
    }
}

/// Iterator of [`Headers`].
#[derive(Debug, Clone)]
pub struct HeadersIter<'a> {
    left: usize,
    rest: &'a [u8],
}

impl<'a> Iterator for HeadersIter<'a> {
    type Item = HeaderRef<'a>;

    fn next(&mut self) -> Option<HeaderRef<'a>> {
        self.left = self.left.checked_sub(1)?;
        // The bytes were validated when the record was read, so this cannot fail.
        take_header(&mut self.rest).ok()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

/// One record that owns (or shares) its bytes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Record {
    pub offset: Offset,
    /// The batch's timestamp under LogAppendTime.
    pub timestamp_ms: i64,
    /// -1 if the producer is not idempotent.
    pub sequence: i32,
    pub key: Option<Bytes>,
    /// Null is a tombstone in a compacted topic.
    pub value: Option<Bytes>,
    /// In the order written. Keys may repeat.
    pub headers: Vec<Header>,
}

/// One header that owns (or shares) its bytes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Header {
    /// Usually UTF-8, but any bytes are accepted.
    pub key: Bytes,
    pub value: Option<Bytes>,
}

impl Header {
    pub fn as_ref(&self) -> HeaderRef<'_> {
        HeaderRef { key: &self.key, value: self.value.as_deref() }
    }
}

/// The base values for the records' deltas.
#[derive(Debug, Clone, Copy)]
struct Base {
    offset: Offset,
    timestamp_ms: i64,
    /// The timestamp of all records under LogAppendTime.
    log_append_time_ms: Option<i64>,
    sequence: i32,
}

impl Base {
    fn of(header: &BatchHeader) -> Self {
        let stamped = header.timestamp_type() == TimestampType::LogAppendTime;
        Self {
            offset: header.base_offset,
            timestamp_ms: header.base_timestamp_ms,
            log_append_time_ms: stamped.then_some(header.max_timestamp_ms),
            sequence: header.base_sequence,
        }
    }
}

/// Reads the records of a batch in order. It is not an `Iterator`, because each record borrows the reader.
#[derive(Debug)]
pub struct RecordReader<'s> {
    base: Base,
    count: i32,
    next_index: i32,
    source: Source<'s>,
}

enum Source<'s> {
    Plain(&'s [u8]),
    Inflated {
        window: Window<'s>,
        lent: usize,
    },
    /// After the end or an error.
    Done,
}

impl std::fmt::Debug for Source<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Source::Plain(_) => "Plain",
            Source::Inflated { .. } => "Inflated",
            Source::Done => "Done",
        })
    }
}

impl<'s> RecordReader<'s> {
    pub(super) fn new(
        header: &BatchHeader,
        payload: &'s [u8],
        limits: &DecompressionLimits,
        scratch: &'s mut Scratch,
    ) -> Result<Self, BatchError> {
        let count = header.record_count;
        if count < 0 {
            return Err(BatchError::InvalidCount { count });
        }
        let source = match header.codec()? {
            Codec::None => Source::Plain(payload),
            // The cleaner leaves empty batches, which have no compressed data.
            _ if count == 0 && payload.is_empty() => Source::Plain(payload),
            codec => Source::Inflated { window: scratch.window(codec, payload, limits)?, lent: 0 },
        };
        Ok(Self { base: Base::of(header), count, next_index: 0, source })
    }

    /// Returns `None` after the last record. Do not call it again after an error.
    #[allow(clippy::should_implement_trait, reason = "each record borrows the reader")]
    #[inline]
    pub fn next(&mut self) -> Option<Result<RecordRef<'_>, BatchError>> {
        let index = self.next_index;
        if index == self.count {
            return match self.end() {
                Ok(()) => None,
                Err(error) => Some(Err(error)),
            };
        }
        self.next_index += 1;
        let base = self.base;
        let failed = |kind| BatchError::Record { index, kind };
        let body = match self.next_body() {
            Ok(Ok(body)) => body,
            Ok(Err(kind)) => return Some(Err(failed(kind))),
            Err(error) => return Some(Err(error)),
        };
        Some(parse_body(body, &base).map_err(failed))
    }

    /// Steps over the records that end before the position that `find` returns for the unread bytes, or over all for
    /// `None`, without parsing them. Does nothing in a compressed batch.
    #[inline]
    pub fn skip_to(&mut self, find: impl FnOnce(&[u8]) -> Option<usize>) {
        let Source::Plain(rest) = &mut self.source else { return };
        let left_min = find(rest).map_or(0, |position| rest.len() - position);
        self.next_index += step_over(rest, self.count - self.next_index, left_min);
    }

    /// The number of records that [`Self::skip_to`] would step over.
    #[inline]
    pub fn count_to(&self, find: impl FnOnce(&[u8]) -> Option<usize>) -> i32 {
        let Source::Plain(mut rest) = self.source else { return 0 };
        find(rest).map_or(self.remaining(), |position| {
            let left_min = rest.len() - position;
            step_over(&mut rest, self.remaining(), left_min)
        })
    }

    /// Like [`Self::skip_to`], for a number of records.
    #[inline]
    pub fn skip(&mut self, count: i32) {
        let Source::Plain(rest) = &mut self.source else { return };
        self.next_index += step_over(rest, count.min(self.count - self.next_index), 0);
    }

    /// Like [`Self::skip_to`], for the leading records that have a value for which `test` holds.
    #[inline]
    pub fn skip_values(&mut self, test: impl Fn(&[u8]) -> bool) {
        let Source::Plain(rest) = &mut self.source else { return };
        self.next_index += step_over_values(rest, self.count - self.next_index, test);
    }

    /// The number of records that [`Self::skip_values`] would step over.
    #[inline]
    pub fn count_values(&self, test: impl Fn(&[u8]) -> bool) -> i32 {
        let Source::Plain(mut rest) = self.source else { return 0 };
        step_over_values(&mut rest, self.remaining(), test)
    }

    /// Whether `test` holds for one of the records that [`Self::skip_to`] can step over. A malformed one ends the search.
    #[inline]
    pub fn has_skippable(&self, test: impl Fn(&RecordRef<'_>) -> bool) -> bool {
        let Source::Plain(mut rest) = self.source else { return false };
        for _ in 0..self.remaining() {
            let body = take_length(&mut rest).and_then(|length| take_bytes(&mut rest, length));
            match body.and_then(|body| parse_body(body, &self.base)) {
                Ok(record) if test(&record) => return true,
                Ok(_) => {}
                Err(_) => break,
            }
        }
        false
    }

    /// The number of unread records, according to the header.
    pub fn remaining(&self) -> i32 {
        self.count - self.next_index
    }

    #[inline]
    fn next_body(&mut self) -> Result<Result<&[u8], RecordErrorKind>, BatchError> {
        let body = match &mut self.source {
            Source::Done => Ok(&[][..]),
            Source::Plain(rest) => take_length(rest).and_then(|length| take_bytes(rest, length)),
            Source::Inflated { window, lent } => {
                window.consume(std::mem::take(lent));
                let length = match window.varint()? {
                    Ok(length) => usize::try_from(length).map_err(|_| RecordErrorKind::InvalidLength(length)),
                    Err(kind) => Err(kind),
                };
                match length {
                    Ok(length) if window.hold(length)? => {
                        *lent = length;
                        Ok(&window.available()[..length])
                    }
                    Ok(_) => Err(RecordErrorKind::OutOfBytes),
                    Err(kind) => Err(kind),
                }
            }
        };
        Ok(body)
    }

    /// Checks, once, that nothing follows the last record.
    fn end(&mut self) -> Result<(), BatchError> {
        let at_end = match &mut self.source {
            Source::Done => true,
            Source::Plain(rest) => rest.is_empty(),
            Source::Inflated { window, lent } => {
                window.consume(std::mem::take(lent));
                window.is_at_end()?
            }
        };
        self.source = Source::Done;
        if at_end { Ok(()) } else { Err(BatchError::TrailingBytes { count: self.count }) }
    }
}

/// The records of a batch as owned values; see [`super::Batch::records`].
#[derive(Debug)]
pub struct OwnedRecords {
    base: Base,
    count: i32,
    next_index: i32,
    bytes: Bytes,
    at: usize,
    failed: bool,
}

impl OwnedRecords {
    pub(super) fn new(
        header: &BatchHeader,
        payload: &Bytes,
        limits: &DecompressionLimits,
    ) -> Result<Self, BatchError> {
        let count = header.record_count;
        if count < 0 {
            return Err(BatchError::InvalidCount { count });
        }
        let bytes = match header.codec()? {
            Codec::None => payload.clone(),
            _ if count == 0 && payload.is_empty() => payload.clone(),
            codec => decompress_to_bytes(codec, payload, limits)?,
        };
        Ok(Self { base: Base::of(header), count, next_index: 0, bytes, at: 0, failed: false })
    }

    fn read(&mut self) -> Result<Record, RecordErrorKind> {
        let mut rest = &self.bytes[self.at..];
        let length = take_length(&mut rest)?;
        let body = take_bytes(&mut rest, length)?;
        let record = parse_body(body, &self.base)?;
        let share = |slice: &[u8]| self.bytes.slice_ref(slice);
        let owned = Record {
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            sequence: record.sequence,
            key: record.key.map(share),
            value: record.value.map(share),
            headers: record
                .headers
                .iter()
                .map(|header| Header { key: share(header.key), value: header.value.map(share) })
                .collect(),
        };
        self.at = self.bytes.len() - rest.len();
        Ok(owned)
    }
}

impl Iterator for OwnedRecords {
    type Item = Result<Record, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let index = self.next_index;
        let record = if index < self.count {
            self.next_index += 1;
            self.read().map_err(|kind| BatchError::Record { index, kind })
        } else if self.at == self.bytes.len() {
            return None;
        } else {
            Err(BatchError::TrailingBytes { count: self.count })
        };
        self.failed = record.is_err();
        Some(record)
    }
}

/// Removes records from `rest`, as long as `left_min` bytes remain, and returns their number. It stops at an invalid length.
#[inline]
fn step_over(rest: &mut &[u8], count_max: i32, left_min: usize) -> i32 {
    for count in 0..count_max {
        let mut after = *rest;
        let is_valid = take_length(&mut after).and_then(|length| take_bytes(&mut after, length)).is_ok();
        if !is_valid || after.len() < left_min {
            return count;
        }
        *rest = after;
    }
    count_max.max(0)
}

/// Returns the number of records. A malformed one is left to the parser.
#[inline]
fn step_over_values(rest: &mut &[u8], count_max: i32, test: impl Fn(&[u8]) -> bool) -> i32 {
    for count in 0..count_max {
        let mut after = *rest;
        if !matches!(take_only_value(&mut after), Ok(Some(value)) if test(value)) {
            return count;
        }
        *rest = after;
    }
    count_max.max(0)
}

/// Takes a record, and returns its value.
#[inline(always)]
fn take_only_value<'a>(rest: &mut &'a [u8]) -> Result<Option<&'a [u8]>, RecordErrorKind> {
    let length = take_length(rest)?;
    let body = &mut take_bytes(rest, length)?;
    let _attributes = take_bytes(body, 1)?;
    let _timestamp_delta = take_varlong(body)?;
    let _offset_delta = take_varint(body)?;
    let _key = take_nullable(body)?;
    take_nullable(body)
}

#[inline(always)]
fn take_length(rest: &mut &[u8]) -> Result<usize, RecordErrorKind> {
    let length = take_varint(rest)?;
    usize::try_from(length).map_err(|_| RecordErrorKind::InvalidLength(length))
}

#[inline(always)]
fn take_bytes<'a>(rest: &mut &'a [u8], count: usize) -> Result<&'a [u8], RecordErrorKind> {
    let (taken, left) = rest.split_at_checked(count).ok_or(RecordErrorKind::OutOfBytes)?;
    *rest = left;
    Ok(taken)
}

/// A key or value: any negative length is null, as in Kafka.
#[inline(always)]
fn take_nullable<'a>(rest: &mut &'a [u8]) -> Result<Option<&'a [u8]>, RecordErrorKind> {
    match usize::try_from(take_varint(rest)?) {
        Ok(length) => take_bytes(rest, length).map(Some),
        Err(_) => Ok(None),
    }
}

fn take_header<'a>(rest: &mut &'a [u8]) -> Result<HeaderRef<'a>, RecordErrorKind> {
    let length = take_varint(rest)?;
    let length = usize::try_from(length).map_err(|_| RecordErrorKind::InvalidHeaderKeyLength(length))?;
    Ok(HeaderRef { key: take_bytes(rest, length)?, value: take_nullable(rest)? })
}

/// `body` must be exactly one record without its length field.
#[inline]
fn parse_body<'a>(body: &'a [u8], base: &Base) -> Result<RecordRef<'a>, RecordErrorKind> {
    let mut rest = body;
    take_bytes(&mut rest, 1)?;
    let timestamp_delta = take_varlong(&mut rest)?;
    let offset_delta = take_varint(&mut rest)?;
    let key = take_nullable(&mut rest)?;
    let value = take_nullable(&mut rest)?;
    let header_count = take_varint(&mut rest)?;
    // A header takes at least two bytes.
    let count = usize::try_from(header_count)
        .ok()
        .filter(|&count| count <= rest.len() / 2)
        .ok_or(RecordErrorKind::InvalidHeaderCount(header_count))?;
    let header_bytes = rest;
    for _ in 0..count {
        take_header(&mut rest)?;
    }
    if !rest.is_empty() {
        let actual = (body.len() - rest.len()) as u64;
        return Err(RecordErrorKind::SizeMismatch { declared: body.len() as i32, actual });
    }
    Ok(RecordRef {
        offset: base.offset + i64::from(offset_delta),
        timestamp_ms: base.log_append_time_ms.unwrap_or(base.timestamp_ms.wrapping_add(timestamp_delta)),
        sequence: match base.sequence {
            NO_SEQUENCE => NO_SEQUENCE,
            sequence => advance_sequence(sequence, offset_delta),
        },
        key,
        value,
        headers: Headers { count, bytes: header_bytes },
        body_size: body.len(),
    })
}

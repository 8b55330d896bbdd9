//! [`Encoder`] writes Kafka's primitive types as a list of pieces, with gaps for records that are sent from a file.
//!
//! [`super::Decoder`] can read everything that it writes. Large record batches are not copied, but become separate
//! pieces.

use bytes::Bytes;
use klamm_types::Uuid;
use thiserror::Error;

use super::Records;
use super::decoder::STRING_LENGTH_MAX;
use super::tags::UnknownTags;
use crate::text::Str;

/// Why a message cannot be written in a version.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum EncodeErrorKind {
    #[error("the message does not exist in this version")]
    UnsupportedVersion,
    /// A non-ignorable field is set that this version does not have.
    #[error("{field} is set, but this version cannot carry it")]
    FieldNotInVersion { field: &'static str },
    /// Null in a version where the field is not nullable.
    #[error("{field} must not be null")]
    Null { field: &'static str },
    /// A string over 32,767 bytes, or a collection or byte array over 2 GiB.
    #[error("a value of {length} bytes or elements is too long")]
    TooLong { length: usize },
    /// The message has external records, but contiguous bytes were requested.
    #[error("the records are stored outside of the message")]
    RecordsOutside,
}

/// A part of an encoded message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EncodedPiece {
    Bytes(Bytes),
    /// Records that the caller sends from elsewhere ([`Records::Outside`]), in message order.
    Gap {
        len: usize,
    },
}

impl EncodedPiece {
    pub fn len(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::Gap { len } => *len,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Byte arrays of at least this size become separate pieces instead of being copied.
const SHARED_BYTES_MIN: usize = 1024;

/// Enough for most messages.
const FIRST_CAPACITY: usize = 256;

/// A piece that is not in the buffer, and its position in it.
#[derive(Debug)]
struct Insertion {
    at: usize,
    piece: EncodedPiece,
}

#[derive(Debug, Default)]
pub struct Encoder {
    buffer: Vec<u8>,
    insertions: Vec<Insertion>,
    /// The number of open tagged fields. Their bytes move when they are closed, so no piece is split off inside one.
    open_tags: u32,
    /// The position of `throttle_time_ms`.
    throttle_at: Option<usize>,
    /// Omit what the version cannot carry, instead of failing.
    lenient: bool,
    error: Option<EncodeErrorKind>,
}

fn put_unsigned_varint(out: &mut Vec<u8>, mut value: u32) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

impl Encoder {
    pub fn new() -> Self {
        Self::with_capacity(FIRST_CAPACITY)
    }

    pub fn with_capacity(capacity: usize) -> Self {
        Self { buffer: Vec::with_capacity(capacity), ..Self::default() }
    }

    /// Omits what the version cannot carry, for printing.
    pub(super) fn lenient() -> Self {
        Self { lenient: true, ..Self::new() }
    }

    /// The size so far, including gaps.
    pub fn len(&self) -> usize {
        self.buffer.len() + self.insertions.iter().map(|insertion| insertion.piece.len()).sum::<usize>()
    }

    pub fn is_empty(&self) -> bool {
        self.buffer.is_empty() && self.insertions.is_empty()
    }

    pub fn finish(self) -> Vec<EncodedPiece> {
        let bytes = Bytes::from(self.buffer);
        let mut pieces = Vec::with_capacity(2 * self.insertions.len() + 1);
        let mut from = 0;
        for insertion in self.insertions {
            if insertion.at > from {
                pieces.push(EncodedPiece::Bytes(bytes.slice(from..insertion.at)));
            }
            from = insertion.at;
            pieces.push(insertion.piece);
        }
        if from < bytes.len() {
            pieces.push(EncodedPiece::Bytes(bytes.slice(from..)));
        }
        pieces
    }

    /// Concatenates the pieces. Fails if there is a gap.
    pub fn into_bytes(self) -> Result<Bytes, EncodeErrorKind> {
        if self.insertions.iter().any(|insertion| matches!(insertion.piece, EncodedPiece::Gap { .. })) {
            return Err(EncodeErrorKind::RecordsOutside);
        }
        Ok(self.into_bytes_with_empty_gaps())
    }

    /// Concatenates the pieces and omits the gaps, so the result is shorter than its length fields declare.
    pub(super) fn into_bytes_with_empty_gaps(self) -> Bytes {
        if self.insertions.is_empty() {
            return Bytes::from(self.buffer);
        }
        let mut whole = Vec::with_capacity(self.len());
        for piece in self.finish() {
            if let EncodedPiece::Bytes(bytes) = piece {
                whole.extend_from_slice(&bytes);
            }
        }
        Bytes::from(whole)
    }

    pub fn take_error(&mut self) -> Option<EncodeErrorKind> {
        self.error.take()
    }

    /// Records an error, unless one is pending.
    #[cold]
    #[inline(never)]
    pub fn fail(&mut self, kind: EncodeErrorKind) {
        self.error.get_or_insert(kind);
    }

    /// Checks that a field missing from this version has its default value.
    pub fn absent(&mut self, is_default: bool, field: &'static str) {
        if !is_default && !self.lenient {
            self.fail(EncodeErrorKind::FieldNotInVersion { field });
        }
    }

    /// Overwrites four bytes that were written before.
    pub(crate) fn patch_int32(&mut self, at: usize, value: i32) {
        if let Some(slot) = self.buffer.get_mut(at..at + 4) {
            slot.copy_from_slice(&value.to_be_bytes());
        }
    }

    /// Writes `throttle_time_ms`, which [`Encoder::raise_throttle_time`] may raise later.
    pub fn throttle_time_ms(&mut self, value: i32) {
        self.throttle_at = Some(self.buffer.len());
        self.int32(value);
    }

    /// Raises `throttle_time_ms` to at least the given value, and returns the result. A version without that field is
    /// unchanged.
    pub(crate) fn raise_throttle_time(&mut self, min_throttle_ms: i32) -> i32 {
        let Some(at) = self.throttle_at else { return min_throttle_ms };
        let current =
            self.buffer.get(at..at + 4).and_then(|bytes| bytes.try_into().ok()).map(i32::from_be_bytes);
        let throttle_ms = current.unwrap_or(0).max(min_throttle_ms);
        self.patch_int32(at, throttle_ms);
        throttle_ms
    }

    pub fn int8(&mut self, value: i8) {
        self.buffer.extend_from_slice(&value.to_be_bytes());
    }

    pub fn bool(&mut self, value: bool) {
        self.buffer.push(u8::from(value));
    }

    pub fn int16(&mut self, value: i16) {
        self.buffer.extend_from_slice(&value.to_be_bytes());
    }

    pub fn uint16(&mut self, value: u16) {
        self.buffer.extend_from_slice(&value.to_be_bytes());
    }

    pub fn int32(&mut self, value: i32) {
        self.buffer.extend_from_slice(&value.to_be_bytes());
    }

    pub fn uint32(&mut self, value: u32) {
        self.buffer.extend_from_slice(&value.to_be_bytes());
    }

    pub fn int64(&mut self, value: i64) {
        self.buffer.extend_from_slice(&value.to_be_bytes());
    }

    pub fn float64(&mut self, value: f64) {
        self.buffer.extend_from_slice(&value.to_be_bytes());
    }

    pub fn uuid(&mut self, value: Uuid) {
        self.buffer.extend_from_slice(&value.0);
    }

    pub fn unsigned_varint(&mut self, value: u32) {
        put_unsigned_varint(&mut self.buffer, value);
    }

    /// Writes the length of a string (`short`: 16 bits), byte array or collection; `None` is null.
    fn length(&mut self, flexible: bool, short: bool, length: Option<usize>) {
        let max = if short { STRING_LENGTH_MAX } else { i32::MAX as usize };
        let length = match length {
            Some(length) if length > max => return self.fail(EncodeErrorKind::TooLong { length }),
            Some(length) => length as i32,
            None => -1,
        };
        if flexible {
            self.unsigned_varint((length + 1) as u32);
        } else if short {
            self.int16(length as i16);
        } else {
            self.int32(length);
        }
    }

    /// Writes null, and records an error unless `nullable`.
    fn null(&mut self, flexible: bool, short: bool, nullable: bool, field: &'static str) {
        let length = if nullable {
            None
        } else {
            if !self.lenient {
                self.fail(EncodeErrorKind::Null { field });
            }
            Some(0)
        };
        self.length(flexible, short, length);
    }

    pub fn string(&mut self, flexible: bool, text: &Str) {
        self.length(flexible, true, Some(text.len()));
        self.buffer.extend_from_slice(text.as_bytes());
    }

    pub fn string_opt(&mut self, flexible: bool, nullable: bool, text: Option<&Str>, field: &'static str) {
        match text {
            Some(text) => self.string(flexible, text),
            None => self.null(flexible, true, nullable, field),
        }
    }

    fn raw(&mut self, bytes: &Bytes) {
        if bytes.len() >= SHARED_BYTES_MIN && self.open_tags == 0 {
            self.insertions
                .push(Insertion { at: self.buffer.len(), piece: EncodedPiece::Bytes(bytes.clone()) });
        } else {
            self.buffer.extend_from_slice(bytes);
        }
    }

    pub fn bytes(&mut self, flexible: bool, bytes: &Bytes) {
        self.length(flexible, false, Some(bytes.len()));
        self.raw(bytes);
    }

    pub fn bytes_opt(&mut self, flexible: bool, nullable: bool, bytes: Option<&Bytes>, field: &'static str) {
        match bytes {
            Some(bytes) => self.bytes(flexible, bytes),
            None => self.null(flexible, false, nullable, field),
        }
    }

    pub fn records(
        &mut self,
        flexible: bool,
        nullable: bool,
        records: Option<&Records>,
        field: &'static str,
    ) {
        match records {
            Some(Records::Inline(bytes)) => self.bytes(flexible, bytes),
            Some(Records::Outside { len }) => {
                assert!(self.open_tags == 0, "no tagged field of Kafka's holds records");
                // Printing omits the records, so their length must be zero.
                let len = if self.lenient { 0 } else { *len };
                self.length(flexible, false, Some(len));
                if len > 0 {
                    self.insertions
                        .push(Insertion { at: self.buffer.len(), piece: EncodedPiece::Gap { len } });
                }
            }
            None => self.null(flexible, false, nullable, field),
        }
    }

    /// Writes the byte that precedes a nullable struct.
    pub fn present(&mut self, present: bool, nullable: bool, field: &'static str) {
        if !present && !nullable && !self.lenient {
            self.fail(EncodeErrorKind::Null { field });
        }
        self.int8(if present { 1 } else { -1 });
    }

    /// The same inside a tagged field, where Kafka encodes null as an unsigned zero.
    pub fn present_in_tag(&mut self, present: bool) {
        self.unsigned_varint(u32::from(present));
    }

    pub fn structs<T>(&mut self, flexible: bool, version: i16, items: &[T], write: fn(&T, &mut Self, i16)) {
        self.length(flexible, false, Some(items.len()));
        for item in items {
            write(item, self, version);
        }
    }

    pub fn structs_opt<T>(
        &mut self,
        flexible: bool,
        nullable: bool,
        version: i16,
        items: Option<&Vec<T>>,
        field: &'static str,
        write: fn(&T, &mut Self, i16),
    ) {
        match items {
            Some(items) => self.structs(flexible, version, items, write),
            None => self.null(flexible, false, nullable, field),
        }
    }

    fn scalars<T: Copy, const N: usize>(
        &mut self,
        flexible: bool,
        nullable: bool,
        items: Option<&Vec<T>>,
        field: &'static str,
        to_bytes: fn(T) -> [u8; N],
    ) {
        let Some(items) = items else { return self.null(flexible, false, nullable, field) };
        self.length(flexible, false, Some(items.len()));
        self.buffer.reserve(items.len() * N);
        for item in items {
            self.buffer.extend_from_slice(&to_bytes(*item));
        }
    }

    pub fn int8s(&mut self, flexible: bool, nullable: bool, items: Option<&Vec<i8>>, field: &'static str) {
        self.scalars(flexible, nullable, items, field, i8::to_be_bytes);
    }

    pub fn int16s(&mut self, flexible: bool, nullable: bool, items: Option<&Vec<i16>>, field: &'static str) {
        self.scalars(flexible, nullable, items, field, i16::to_be_bytes);
    }

    pub fn int32s(&mut self, flexible: bool, nullable: bool, items: Option<&Vec<i32>>, field: &'static str) {
        self.scalars(flexible, nullable, items, field, i32::to_be_bytes);
    }

    pub fn int64s(&mut self, flexible: bool, nullable: bool, items: Option<&Vec<i64>>, field: &'static str) {
        self.scalars(flexible, nullable, items, field, i64::to_be_bytes);
    }

    pub fn uuids(&mut self, flexible: bool, nullable: bool, items: Option<&Vec<Uuid>>, field: &'static str) {
        self.scalars(flexible, nullable, items, field, |id| id.0);
    }

    pub fn strings(&mut self, flexible: bool, nullable: bool, items: Option<&Vec<Str>>, field: &'static str) {
        let Some(items) = items else { return self.null(flexible, false, nullable, field) };
        self.length(flexible, false, Some(items.len()));
        for item in items {
            self.string(flexible, item);
        }
    }

    /// Writes the tagged fields of a struct that defines none.
    pub fn unknown_tags(&mut self, flexible: bool, unknown: &UnknownTags) {
        if flexible {
            self.unsigned_varint(unknown.len() as u32);
            self.unknown_tags_between(unknown, 0, u32::MAX);
        }
    }

    /// Writes the unknown tags in `low..high`. If `high` is `u32::MAX`, it is included.
    pub fn unknown_tags_between(&mut self, unknown: &UnknownTags, low: u32, high: u32) {
        if unknown.is_empty() {
            return;
        }
        for (tag, value) in unknown.iter().filter(|(tag, _)| *tag >= low && (*tag < high || high == u32::MAX))
        {
            self.unsigned_varint(tag);
            self.unsigned_varint(value.len() as u32);
            self.buffer.extend_from_slice(value);
        }
    }

    /// Starts a tagged field. Pass the result to [`Encoder::end_tag`] after writing the value.
    pub fn begin_tag(&mut self, tag: u32) -> usize {
        self.unsigned_varint(tag);
        self.open_tags += 1;
        self.buffer.len()
    }

    /// Ends the tagged field that started at `start`, by inserting its length before its value.
    pub fn end_tag(&mut self, start: usize) {
        self.open_tags -= 1;
        let value_end = self.buffer.len();
        self.unsigned_varint((value_end - start) as u32);
        let prefix = self.buffer.len() - value_end;
        self.buffer[start..].rotate_right(prefix);
    }
}

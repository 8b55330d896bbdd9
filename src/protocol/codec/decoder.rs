//! [`Decoder`] reads Kafka's primitive types from untrusted bytes.
//!
//! Every length is checked against the remaining bytes. A collection is allocated only after its size is deducted from
//! the frame's memory allowance. After the first error, every read returns a default value, so loops terminate. It
//! never panics.

use bytes::Bytes;
use klamm_types::Uuid;
use thiserror::Error;

use super::Records;
use super::tags::{Tags, UnknownTags};
use crate::text::Str;
use crate::{ErrorCode, ErrorCodes};

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DecodeErrorKind {
    #[error("the message does not exist in this version")]
    UnsupportedVersion,
    /// A value extends past the end.
    #[error("the message is truncated: {needed} more bytes are needed, {left} are left")]
    UnexpectedEnd { needed: usize, left: usize },
    /// A length that is negative, or too large for its type.
    #[error("{field} has the invalid length {length}")]
    InvalidLength { field: &'static str, length: i64 },
    /// A length or count that exceeds the remaining bytes.
    #[error("{field} has the invalid length {claimed}, but only {left} bytes are left")]
    LengthBeyondEnd {
        field: &'static str,
        /// Bytes, or elements of at least one byte each.
        claimed: usize,
        left: usize,
    },
    /// Null in a version where the field is not nullable.
    #[error("{field} must not be null")]
    Null { field: &'static str },
    #[error("{field} is not UTF-8")]
    NotUtf8 { field: &'static str },
    #[error("a varint is longer than 32 bits")]
    InvalidVarint,
    /// Tags must be strictly increasing.
    #[error("tag {tag} comes after tag {previous}")]
    TagOrder { tag: u32, previous: u32 },
    /// A tagged field whose value is shorter than its declared size.
    #[error("{left} bytes follow the value of tag {tag}")]
    TagSize { tag: u32, left: usize },
    /// A collection that exceeds the frame's memory allowance, or Kafka's element limit.
    #[error("{count} elements of {field} are more than a message of this size may hold")]
    TooManyElements { field: &'static str, count: usize },
    #[error("{left} bytes follow the end of the message")]
    TrailingBytes { left: usize },
}

/// The memory allowance per byte of input. Legitimate messages stay well below it: 20 for a config entry, 6 for a
/// Metadata partition.
const MEMORY_PER_BYTE: usize = 32;
/// The allowance of even the smallest message.
const MEMORY_MIN: usize = 64 * 1024;
/// The input size up to which [`MEMORY_PER_BYTE`] applies. Larger input is mostly records, which share the frame's
/// buffer.
const DENSE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The allowance per byte beyond that.
const MEMORY_PER_FURTHER_BYTE: usize = 4;

/// Kafka's limits on the elements of an array and the tagged fields of a struct.
const ELEMENTS_MAX: usize = 1_000_000;
const TAGGED_FIELDS_MAX: u32 = 10_000;

/// The longest string, in bytes. Compact lengths could encode more, but Kafka rejects that.
pub(super) const STRING_LENGTH_MAX: usize = i16::MAX as usize;

/// Reads Kafka's primitive types from one frame.
#[derive(Debug)]
pub struct Decoder {
    bytes: Bytes,
    position: usize,
    /// The end of the input, or of the tagged field being read.
    end: usize,
    /// The memory left for collections.
    allowance: usize,
    error: Option<(usize, DecodeErrorKind)>,
    error_codes: ErrorCodes,
}

impl Decoder {
    /// Uses the default allowance for a frame of this size.
    pub fn new(bytes: Bytes) -> Self {
        let allowance = Self::allowance_for(bytes.len());
        Self::with_allowance(bytes, allowance)
    }

    /// Decoded collections may use `allowance` bytes of memory.
    pub fn with_allowance(bytes: Bytes, allowance: usize) -> Self {
        let end = bytes.len();
        Self { bytes, position: 0, end, allowance, error: None, error_codes: ErrorCodes::default() }
    }

    /// The memory allowance for a frame of `len` bytes: 64 KiB, plus 32 bytes per byte up to 8 MiB, and 4 per byte
    /// beyond.
    pub fn allowance_for(len: usize) -> usize {
        let dense = len.min(DENSE_BYTES_MAX);
        (MEMORY_MIN + dense * MEMORY_PER_BYTE)
            .saturating_add((len - dense).saturating_mul(MEMORY_PER_FURTHER_BYTE))
    }

    pub fn remaining(&self) -> usize {
        self.end - self.position
    }

    pub fn position(&self) -> usize {
        self.position
    }

    /// Consumes the remaining bytes, without copying.
    #[must_use]
    pub fn take_remaining(&mut self) -> Bytes {
        self.slice(self.remaining())
    }

    /// Whether an error is pending.
    pub fn failed(&self) -> bool {
        self.error.is_some()
    }

    /// Takes the first error and its position. After an error, the decoder is at its end.
    pub fn take_error(&mut self) -> Option<(usize, DecodeErrorKind)> {
        self.error.take()
    }

    /// Records an error, unless one is pending. Nothing can be read afterward.
    #[cold]
    #[inline(never)]
    pub fn fail(&mut self, kind: DecodeErrorKind) {
        if self.error.is_none() {
            self.error = Some((self.position, kind));
        }
        self.end = self.position;
    }

    #[cold]
    #[inline(never)]
    fn fail_end(&mut self, needed: usize) {
        self.fail(DecodeErrorKind::UnexpectedEnd { needed, left: self.remaining() });
    }

    fn array_of<const N: usize>(&mut self) -> [u8; N] {
        match self.bytes[self.position..self.end].first_chunk::<N>() {
            Some(chunk) => {
                let chunk = *chunk;
                self.position += N;
                chunk
            }
            None => {
                self.fail_end(N);
                [0; N]
            }
        }
    }

    /// `len` must not be more than what remains.
    fn slice(&mut self, len: usize) -> Bytes {
        let from = self.position;
        self.position += len;
        self.bytes.slice(from..from + len)
    }

    pub fn int8(&mut self) -> i8 {
        i8::from_be_bytes(self.array_of())
    }

    /// Any nonzero byte is true.
    pub fn bool(&mut self) -> bool {
        self.int8() != 0
    }

    pub fn int16(&mut self) -> i16 {
        i16::from_be_bytes(self.array_of())
    }

    pub(crate) fn error_code(&mut self) -> i16 {
        let code = self.int16();
        if code != 0 {
            self.error_codes.insert(ErrorCode::from_wire(code));
        }
        code
    }

    /// The errors that were read, at any depth.
    pub fn error_codes(&self) -> ErrorCodes {
        self.error_codes
    }

    pub fn uint16(&mut self) -> u16 {
        u16::from_be_bytes(self.array_of())
    }

    pub fn int32(&mut self) -> i32 {
        i32::from_be_bytes(self.array_of())
    }

    pub fn uint32(&mut self) -> u32 {
        u32::from_be_bytes(self.array_of())
    }

    pub fn int64(&mut self) -> i64 {
        i64::from_be_bytes(self.array_of())
    }

    pub fn float64(&mut self) -> f64 {
        f64::from_be_bytes(self.array_of())
    }

    pub fn uuid(&mut self) -> Uuid {
        Uuid(self.array_of())
    }

    /// An unsigned variable-length integer of at most 32 bits.
    pub fn unsigned_varint(&mut self) -> u32 {
        let mut value = 0u32;
        for (index, &byte) in self.bytes[self.position..self.end].iter().enumerate() {
            if index == 4 && byte > 0x0f {
                self.fail(DecodeErrorKind::InvalidVarint);
                return 0;
            }
            value |= u32::from(byte & 0x7f) << (7 * index);
            if byte < 0x80 {
                self.position += index + 1;
                return value;
            }
        }
        self.fail_end(1);
        0
    }

    /// Reads the length of a string (`short`: 16 bits) or of bytes; `None` is null. A compact length is stored plus
    /// one, with 0 for null. The result never exceeds the remaining bytes.
    fn length(&mut self, flexible: bool, short: bool, field: &'static str) -> Option<usize> {
        let length = if flexible {
            i64::from(self.unsigned_varint()) - 1
        } else if short {
            i64::from(self.int16())
        } else {
            i64::from(self.int32())
        };
        if self.failed() || length == -1 {
            return None;
        }
        match usize::try_from(length) {
            Ok(length) if length <= self.remaining() => Some(length),
            Ok(claimed) if length <= i64::from(i32::MAX) => {
                self.fail(DecodeErrorKind::LengthBeyondEnd { field, claimed, left: self.remaining() });
                None
            }
            _ => {
                self.fail(DecodeErrorKind::InvalidLength { field, length });
                None
            }
        }
    }

    /// Returns null, and records an error unless `nullable`.
    fn null<T>(&mut self, nullable: bool, field: &'static str) -> Option<T> {
        if !nullable && !self.failed() {
            self.fail(DecodeErrorKind::Null { field });
        }
        None
    }

    pub fn string(&mut self, flexible: bool, field: &'static str) -> Str {
        self.string_opt(flexible, false, field).unwrap_or_default()
    }

    pub fn string_opt(&mut self, flexible: bool, nullable: bool, field: &'static str) -> Option<Str> {
        let Some(length) = self.length(flexible, true, field) else { return self.null(nullable, field) };
        if length > STRING_LENGTH_MAX {
            self.fail(DecodeErrorKind::InvalidLength { field, length: length as i64 });
            return None;
        }
        let text = Str::from_utf8(self.slice(length));
        if text.is_none() {
            self.position -= length;
            self.fail(DecodeErrorKind::NotUtf8 { field });
        }
        text
    }

    pub fn bytes(&mut self, flexible: bool, field: &'static str) -> Bytes {
        self.bytes_opt(flexible, false, field).unwrap_or_default()
    }

    pub fn bytes_opt(&mut self, flexible: bool, nullable: bool, field: &'static str) -> Option<Bytes> {
        match self.length(flexible, false, field) {
            Some(length) => Some(self.slice(length)),
            None => self.null(nullable, field),
        }
    }

    pub fn records(&mut self, flexible: bool, nullable: bool, field: &'static str) -> Option<Records> {
        self.bytes_opt(flexible, nullable, field).map(Records::Inline)
    }

    /// Whether a nullable struct is present. A negative first byte means null.
    pub fn present(&mut self, nullable: bool, field: &'static str) -> bool {
        if self.int8() < 0 {
            self.null::<()>(nullable, field);
            return false;
        }
        !self.failed()
    }

    /// The same inside a tagged field, where Kafka encodes null as an unsigned zero.
    pub fn present_in_tag(&mut self) -> bool {
        self.unsigned_varint() != 0 && !self.failed()
    }

    /// Reads an array length and deducts it from the allowance. Each element takes at least `wire_size` bytes of input,
    /// and `memory_size` bytes of memory.
    pub(crate) fn count(
        &mut self,
        flexible: bool,
        wire_size: usize,
        memory_size: usize,
        field: &'static str,
    ) -> Option<usize> {
        let count = self.length(flexible, false, field)?;
        if count.saturating_mul(wire_size) > self.remaining() {
            self.fail(DecodeErrorKind::LengthBeyondEnd { field, claimed: count, left: self.remaining() });
            return None;
        }
        match self.allowance.checked_sub(count.saturating_mul(memory_size)) {
            Some(rest) if count <= ELEMENTS_MAX => self.allowance = rest,
            _ => {
                self.fail(DecodeErrorKind::TooManyElements { field, count });
                return None;
            }
        }
        Some(count)
    }

    pub fn structs<T>(
        &mut self,
        flexible: bool,
        version: i16,
        field: &'static str,
        read: fn(&mut Self, i16) -> T,
    ) -> Vec<T> {
        self.structs_opt(flexible, false, version, field, read).unwrap_or_default()
    }

    pub fn structs_opt<T>(
        &mut self,
        flexible: bool,
        nullable: bool,
        version: i16,
        field: &'static str,
        read: fn(&mut Self, i16) -> T,
    ) -> Option<Vec<T>> {
        let Some(count) = self.count(flexible, 1, size_of::<T>(), field) else {
            return self.null(nullable, field);
        };
        let mut items = Vec::with_capacity(count);
        for _ in 0..count {
            items.push(read(self, version));
            if self.error.is_some() {
                break;
            }
        }
        Some(items)
    }

    fn scalars<T>(
        &mut self,
        flexible: bool,
        nullable: bool,
        wire_size: usize,
        field: &'static str,
        read: fn(&mut Self) -> T,
    ) -> Option<Vec<T>> {
        match self.count(flexible, wire_size, size_of::<T>(), field) {
            Some(count) => Some((0..count).map(|_| read(self)).collect()),
            None => self.null(nullable, field),
        }
    }

    pub fn int8s(&mut self, flexible: bool, nullable: bool, field: &'static str) -> Option<Vec<i8>> {
        self.scalars(flexible, nullable, 1, field, Self::int8)
    }

    pub fn int16s(&mut self, flexible: bool, nullable: bool, field: &'static str) -> Option<Vec<i16>> {
        self.scalars(flexible, nullable, 2, field, Self::int16)
    }

    pub fn int32s(&mut self, flexible: bool, nullable: bool, field: &'static str) -> Option<Vec<i32>> {
        self.scalars(flexible, nullable, 4, field, Self::int32)
    }

    pub fn int64s(&mut self, flexible: bool, nullable: bool, field: &'static str) -> Option<Vec<i64>> {
        self.scalars(flexible, nullable, 8, field, Self::int64)
    }

    pub fn uuids(&mut self, flexible: bool, nullable: bool, field: &'static str) -> Option<Vec<Uuid>> {
        self.scalars(flexible, nullable, 16, field, Self::uuid)
    }

    pub fn strings(&mut self, flexible: bool, nullable: bool, field: &'static str) -> Option<Vec<Str>> {
        let Some(count) = self.count(flexible, if flexible { 1 } else { 2 }, size_of::<Str>(), field) else {
            return self.null(nullable, field);
        };
        let mut items = Vec::with_capacity(count);
        for _ in 0..count {
            items.push(self.string(flexible, field));
            if self.error.is_some() {
                break;
            }
        }
        Some(items)
    }

    /// Starts reading the tagged fields. A version that is not flexible has none.
    pub fn tags(&mut self, flexible: bool) -> Tags {
        let count = if flexible { self.unsigned_varint() } else { 0 };
        if count > TAGGED_FIELDS_MAX {
            self.fail(DecodeErrorKind::TooManyElements { field: "tagged fields", count: count as usize });
        }
        Tags::new(count, self.end)
    }

    /// Returns the next tag, and limits reading to its value. The previous value must have been read completely.
    pub fn next_tag(&mut self, tags: &mut Tags) -> Option<u32> {
        if let Some(tag) = tags.current.filter(|_| self.error.is_none() && self.remaining() > 0) {
            self.fail(DecodeErrorKind::TagSize { tag, left: self.remaining() });
        }
        if self.error.is_some() {
            return None;
        }
        self.end = tags.outer_end;
        tags.left = tags.left.checked_sub(1)?;
        let tag = self.unsigned_varint();
        let size = self.unsigned_varint() as usize;
        if self.error.is_some() {
            return None;
        }
        if let Some(previous) = tags.current.filter(|&previous| previous >= tag) {
            self.fail(DecodeErrorKind::TagOrder { tag, previous });
            return None;
        }
        if size > self.remaining() {
            self.fail(DecodeErrorKind::LengthBeyondEnd {
                field: "tagged field",
                claimed: size,
                left: self.remaining(),
            });
            return None;
        }
        self.end = self.position + size;
        tags.current = Some(tag);
        Some(tag)
    }

    /// Stores the value of a tag that this version does not define.
    pub fn keep_tag(&mut self, tag: u32, unknown: &mut UnknownTags) {
        match self.allowance.checked_sub(UnknownTags::ENTRY_SIZE) {
            Some(rest) => self.allowance = rest,
            None => {
                return self.fail(DecodeErrorKind::TooManyElements {
                    field: "tagged fields",
                    count: unknown.len() + 1,
                });
            }
        }
        let value = self.take_remaining();
        unknown.push(tag, value);
    }

    /// Reads the tagged fields of a struct that defines none.
    pub fn unknown_tags(&mut self, flexible: bool) -> UnknownTags {
        let mut unknown = UnknownTags::default();
        let mut tags = self.tags(flexible);
        while let Some(tag) = self.next_tag(&mut tags) {
            self.keep_tag(tag, &mut unknown);
        }
        unknown
    }
}

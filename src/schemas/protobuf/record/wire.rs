//! The fields of an encoded message, without their meaning.

use prost::encoding::{WireType, decode_key, decode_varint};
use smallvec::SmallVec;

use super::{DEPTH_MAX, ValueError};
use crate::protobuf::tree::Type;

/// One occurrence of a field.
#[derive(Clone, Copy)]
pub(super) struct Raw<'a> {
    pub(super) wire_type: WireType,
    /// A varint or a fixed-width number.
    pub(super) bits: u64,
    /// What has a length, or the fields of a group.
    pub(super) bytes: &'a [u8],
}

impl Raw<'_> {
    /// The default value of any type.
    pub(super) fn zero(kind: Type) -> Self {
        Self { wire_type: wire_type(kind), bits: 0, bytes: &[] }
    }
}

pub(super) fn wire_type(kind: Type) -> WireType {
    match kind {
        Type::Double | Type::Fixed64 | Type::Sfixed64 => WireType::SixtyFourBit,
        Type::Float | Type::Fixed32 | Type::Sfixed32 => WireType::ThirtyTwoBit,
        Type::String | Type::Bytes | Type::Message => WireType::LengthDelimited,
        Type::Group => WireType::StartGroup,
        _ => WireType::Varint,
    }
}

#[inline]
fn take<'a>(rest: &mut &'a [u8], length: u64) -> Result<&'a [u8], ValueError> {
    let taken = usize::try_from(length).ok().and_then(|length| rest.split_off(..length));
    taken.ok_or_else(|| "the data ends within a field".into())
}

#[inline]
fn varint(rest: &mut &[u8]) -> Result<u64, ValueError> {
    decode_varint(rest).map_err(|_| "a varint is too long or has no end".into())
}

/// The next value, which is not a group.
#[inline(always)]
pub(super) fn read_value<'a>(rest: &mut &'a [u8], wire_type: WireType) -> Result<Raw<'a>, ValueError> {
    let fixed = |bytes: &[u8]| bytes.iter().rev().fold(0, |bits, byte| bits << 8 | u64::from(*byte));
    let (bits, bytes) = match wire_type {
        WireType::Varint => (varint(rest)?, &[][..]),
        WireType::SixtyFourBit => (fixed(take(rest, 8)?), &[][..]),
        WireType::ThirtyTwoBit => (fixed(take(rest, 4)?), &[][..]),
        WireType::LengthDelimited => {
            let length = varint(rest)?;
            (0, take(rest, length)?)
        }
        WireType::StartGroup | WireType::EndGroup => return Err("a group ends that has not begun".into()),
    };
    Ok(Raw { wire_type, bits, bytes })
}

/// The next field, with its number.
#[inline(always)]
pub(super) fn read_field<'a>(rest: &mut &'a [u8]) -> Result<(i32, Raw<'a>), ValueError> {
    let (number, wire_type) = key(rest)?;
    let raw = match wire_type {
        WireType::StartGroup => Raw { wire_type, bits: 0, bytes: read_group(rest, number)? },
        _ => read_value(rest, wire_type)?,
    };
    Ok((number.cast_signed(), raw))
}

#[inline]
fn key(rest: &mut &[u8]) -> Result<(u32, WireType), ValueError> {
    decode_key(rest).map_err(|_| "a field has no valid number and type".into())
}

/// The fields of a group whose start has been read.
#[cold]
fn read_group<'a>(rest: &mut &'a [u8], number: u32) -> Result<&'a [u8], ValueError> {
    let body = *rest;
    let mut open = vec![number];
    let mut length = 0;
    while let Some(&innermost) = open.last() {
        length = body.len() - rest.len();
        match key(rest)? {
            (_, WireType::StartGroup) if open.len() == DEPTH_MAX => return Err(ValueError::too_deep()),
            (inner, WireType::StartGroup) => open.push(inner),
            (inner, WireType::EndGroup) if inner == innermost => drop(open.pop()),
            (_, other) => drop(read_value(rest, other)?),
        }
    }
    Ok(&body[..length])
}

/// The contents of a message's length-delimited fields with this number. `None` if `rest` is no message.
pub(in crate::protobuf) fn delimited_fields(mut rest: &[u8], number: i32) -> Option<Vec<&[u8]>> {
    let mut contents = Vec::new();
    while !rest.is_empty() {
        let (found, raw) = read_field(&mut rest).ok()?;
        if found == number && raw.wire_type == WireType::LengthDelimited {
            contents.push(raw.bytes);
        }
    }
    Some(contents)
}

/// A message without the fields of this number. What is malformed stays, so that decoding reports it.
pub(in crate::protobuf) fn without_field(mut rest: &[u8], number: i32) -> Vec<u8> {
    let mut kept = Vec::new();
    loop {
        let before = rest;
        match read_field(&mut rest) {
            Ok((found, _)) if found == number => {}
            Ok(_) => kept.extend_from_slice(&before[..before.len() - rest.len()]),
            Err(_) => return [&kept, before].concat(),
        }
    }
}

/// The fields of a message that is being encoded.
#[derive(Default)]
pub(in crate::protobuf) struct Writer(pub(in crate::protobuf) Vec<u8>);

/// A field whose value is being written.
#[must_use]
pub(super) struct OpenField {
    number: i32,
    wire_type: WireType,
    start: usize,
    value_start: usize,
}

impl Writer {
    #[inline]
    pub(super) fn varint(&mut self, mut bits: u64) {
        while bits >= 0x80 {
            self.0.push(bits as u8 | 0x80);
            bits >>= 7;
        }
        self.0.push(bits as u8);
    }

    #[inline]
    fn key(&mut self, number: i32, wire_type: WireType) {
        self.varint((number.cast_unsigned() << 3 | wire_type as u32).into());
    }

    /// What is written up to [`Self::close`] is the field's encoded value, which for a string, message or group is its content.
    #[inline]
    pub(super) fn open(&mut self, number: i32, kind: Type) -> OpenField {
        let (start, wire_type) = (self.0.len(), wire_type(kind));
        self.key(number, wire_type);
        if wire_type == WireType::LengthDelimited {
            // Most lengths need one byte.
            self.0.push(0);
        }
        OpenField { number, wire_type, start, value_start: self.0.len() }
    }

    pub(super) fn value_of(&self, field: &OpenField) -> &[u8] {
        &self.0[field.value_start..]
    }

    #[inline]
    pub(super) fn close(&mut self, field: &OpenField) {
        match (field.wire_type, self.value_of(field).len()) {
            (WireType::LengthDelimited, length @ ..0x80) => self.0[field.value_start - 1] = length as u8,
            (WireType::LengthDelimited, _) => self.insert_length(field.value_start),
            (WireType::StartGroup, _) => self.key(field.number, WireType::EndGroup),
            _ => {}
        }
    }

    /// Replaces the byte before `start` with the length of what follows it.
    #[inline(never)]
    fn insert_length(&mut self, start: usize) {
        let end = self.0.len();
        self.varint((end - start) as u64);
        let length = SmallVec::<[u8; 10]>::from_slice(&self.0[end..]);
        self.0.pop();
        self.0.copy_within(start..end, start - 1 + length.len());
        self.0[start - 1..][..length.len()].copy_from_slice(&length);
    }

    /// Takes the field back.
    pub(super) fn remove(&mut self, field: &OpenField) {
        self.0.truncate(field.start);
    }

    /// Adds a field whose encoded value is `bytes`.
    pub(in crate::protobuf) fn field(&mut self, number: i32, kind: Type, bytes: &[u8]) {
        let field = self.open(number, kind);
        self.0.extend_from_slice(bytes);
        self.close(&field);
    }

    pub(in crate::protobuf) fn bytes(&mut self, number: i32, bytes: impl AsRef<[u8]>) {
        self.field(number, Type::Bytes, bytes.as_ref());
    }

    pub(in crate::protobuf) fn integer(&mut self, number: i32, value: impl Into<i64>) {
        self.key(number, WireType::Varint);
        self.varint(value.into().cast_unsigned());
    }
}

impl AsRef<[u8]> for Writer {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

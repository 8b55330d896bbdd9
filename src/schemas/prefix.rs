//! How a record names its schema: by a prefix of its bytes, or by a header.
//!
//! ```text
//! prefix, by id      00 | id int32                      | [indexes] | data
//! prefix, by GUID    01 | GUID 16 bytes                 | [indexes] | data
//! headers            __key_schema_id, __value_schema_id have the second form; the record has the data alone
//! indexes            Protobuf only: which message of the file; a count and the indexes as zigzag varints, 00 for the first
//! type name          Apicurio's, in place of the indexes: a length-delimited message whose first field is the name
//! single object      C3 01 | fingerprint of an Avro schema, little-endian int64 | data
//! Apicurio 2         00 | id int64                      | [type name] | data
//! AWS Glue           03 00 | UUID 16 bytes              | [rank] | data
//! rank               Protobuf only: a varint, the message's place among all of its file in the order of their full names
//! KafkaJS            00 | id int32                      | Protobuf data
//! leading length     the length of the data as a varint | Protobuf data
//! ```

use klamm_types::Uuid;
use prost::Message as _;

/// The header with the schema of a record's key.
pub const KEY_HEADER: &str = "__key_schema_id";
/// The header with the schema of a record's value.
pub const VALUE_HEADER: &str = "__value_schema_id";

const BY_ID: u8 = 0;
const BY_GUID: u8 = 1;
const SINGLE_OBJECT_MARKER: [u8; 2] = [0xc3, 0x01];
const GLUE_MARKER: [u8; 2] = [3, 0];
const GLUE_ZLIB_MARKER: [u8; 2] = [3, 5];
const CONTAINER_MARKER: &[u8] = b"Obj\x01";
/// The maximum nesting of Protobuf messages.
const INDEXES_MAX: i64 = 64;

/// The schema that a record names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SchemaId {
    Id(i32),
    Guid(Uuid),
}

impl std::fmt::Display for SchemaId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Id(id) => write!(f, "{id}"),
            Self::Guid(guid) => f.write_str(&guid_text(*guid)),
        }
    }
}

/// What a prefix says about the type of the data after it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub enum Claim {
    #[default]
    Nothing,
    /// That of a Protobuf message, with or without its package.
    Name(String),
    Position(Position),
    AvroId(SchemaId),
    Fingerprint(u64),
}

/// Where a Protobuf message is in the writer's file.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Position {
    Indexes(Vec<usize>),
    /// Among all messages, in the order of their full names.
    Rank(usize),
}

impl std::fmt::Display for Position {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Indexes(indexes) => write!(f, "the message indexes {indexes:?}"),
            Self::Rank(rank) => write!(f, "AWS Glue's message index {rank}"),
        }
    }
}

/// The data before which a prefix can stand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Before {
    /// Plain data can begin like any prefix, so each of them is only a guess.
    Avro,
    /// No message begins like one of these prefixes, because no field has the number 0.
    Protobuf,
    /// Other readings can have the same bytes, so the data must fit exactly.
    ExactProtobuf,
}

/// One way to divide a key or value into a prefix and data.
#[derive(Debug, PartialEq, Eq)]
pub struct Reading<'a> {
    /// The prefix, for messages. `None` if all is data.
    pub prefix: Option<&'static str>,
    pub claim: Claim,
    pub data: &'a [u8],
}

impl<'a> Reading<'a> {
    pub fn whole(data: &'a [u8]) -> Self {
        Self { prefix: None, claim: Claim::Nothing, data }
    }
}

type Split = fn(&[u8]) -> Option<(Claim, &[u8])>;

/// Every prefix, in the order in which they are tried. Apicurio 2's also passes for the ID 0, which no registry gives out.
const PREFIXES: [(Before, &str, Split); 11] = [
    (Before::Avro, "a fingerprint", |bytes| {
        let (fingerprint, data) = bytes.strip_prefix(&SINGLE_OBJECT_MARKER)?.split_first_chunk()?;
        Some((Claim::Fingerprint(u64::from_le_bytes(*fingerprint)), data))
    }),
    (Before::Avro, "Apicurio 2's schema ID", |bytes| avro_id(split_long_id(bytes))),
    (Before::Avro, "a schema ID", |bytes| avro_id(split(bytes))),
    (Before::Avro, "AWS Glue's schema ID", |bytes| avro_id(split_glue_id(bytes))),
    (Before::Protobuf, "Apicurio 2's schema ID", |bytes| type_name(split_long_id(bytes)?.1)),
    (Before::Protobuf, "a schema ID", |bytes| type_name(split(bytes)?.1)),
    (Before::Protobuf, "a schema ID", |bytes| {
        let (indexes, data) = split_indexes(split(bytes)?.1)?;
        Some((Claim::Position(Position::Indexes(indexes)), data))
    }),
    (Before::Protobuf, "AWS Glue's schema ID", |bytes| {
        let (rank, data) = split_unsigned(split_glue_id(bytes)?.1)?;
        Some((Claim::Position(Position::Rank(rank)), data))
    }),
    (Before::ExactProtobuf, "Apicurio 2's schema ID", |bytes| {
        Some((Claim::Nothing, split_long_id(bytes)?.1))
    }),
    (Before::ExactProtobuf, "a schema ID without indexes", |bytes| Some((Claim::Nothing, split(bytes)?.1))),
    (Before::ExactProtobuf, "a length", |bytes| {
        let (length, data) = split_unsigned(bytes)?;
        (length == data.len()).then_some((Claim::Nothing, data))
    }),
];

/// The readings of `bytes` that have a prefix, the most probable first.
pub fn readings(before: Before, bytes: &[u8]) -> impl Iterator<Item = Reading<'_>> {
    PREFIXES.iter().filter(move |(own, ..)| *own == before).filter_map(move |(_, prefix, split)| {
        let (claim, data) = split(bytes)?;
        Some(Reading { prefix: Some(prefix), claim, data })
    })
}

/// What `bytes` are, if they begin like a format that is not decoded.
pub fn unsupported_format(bytes: &[u8]) -> Option<&'static str> {
    if bytes.starts_with(CONTAINER_MARKER) {
        return Some("an Avro container file");
    }
    let is_compressed =
        bytes.strip_prefix(&GLUE_ZLIB_MARKER).is_some_and(|rest| rest.len() > size_of::<Uuid>());
    is_compressed.then_some("compressed with zlib by AWS Glue's serializer")
}

fn avro_id(split: Option<(SchemaId, &[u8])>) -> Option<(Claim, &[u8])> {
    split.map(|(id, data)| (Claim::AvroId(id), data))
}

fn type_name(bytes: &[u8]) -> Option<(Claim, &[u8])> {
    split_type_name(bytes).map(|(name, data)| (Claim::Name(name), data))
}

/// Apicurio 2's ID, and the rest. With a larger ID, any record with an ID of four bytes would pass for such a one.
pub fn split_long_id(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    let (id, rest) = bytes.strip_prefix(&[BY_ID])?.split_first_chunk()?;
    let id = i32::try_from(i64::from_be_bytes(*id)).ok()?;
    (id > 0).then_some((SchemaId::Id(id), rest))
}

fn split_glue_id(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    let (uuid, rest) = bytes.strip_prefix(&GLUE_MARKER)?.split_first_chunk()?;
    Some((SchemaId::Guid(Uuid(*uuid)), rest))
}

fn split_unsigned(mut bytes: &[u8]) -> Option<(usize, &[u8])> {
    let number = unsigned_varint(&mut bytes)?;
    Some((number.try_into().ok()?, bytes))
}

/// A GUID as registries write it.
pub fn guid_text(guid: Uuid) -> String {
    let hex = format!("{:032x}", u128::from_be_bytes(guid.0));
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

/// Reads what [`guid_text`] writes.
pub(crate) fn guid_of_text(text: &str) -> Option<Uuid> {
    let hex = Some(text.replace('-', "")).filter(|hex| hex.len() == 32)?;
    Some(Uuid(u128::from_str_radix(&hex, 16).ok()?.to_be_bytes()))
}

/// The schema id at the start of `bytes`, and the rest.
pub fn split(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    match bytes.split_first()? {
        (&BY_ID, rest) => {
            let (id, rest) = rest.split_first_chunk()?;
            let id = i32::from_be_bytes(*id);
            (id >= 0).then_some((SchemaId::Id(id), rest))
        }
        (&BY_GUID, rest) => {
            let (guid, rest) = rest.split_first_chunk()?;
            Some((SchemaId::Guid(Uuid(*guid)), rest))
        }
        _ => None,
    }
}

/// The prefix for schema `id`.
pub fn of_id(id: i32) -> Vec<u8> {
    [&[BY_ID][..], &id.to_be_bytes()].concat()
}

/// The message indexes of a Protobuf record, and the rest.
pub fn split_indexes(bytes: &[u8]) -> Option<(Vec<usize>, &[u8])> {
    let mut rest = bytes;
    let count = varint(&mut rest)?;
    if count == 0 {
        return Some((vec![0], rest));
    }
    if !(0..=INDEXES_MAX).contains(&count) {
        return None;
    }
    let indexes = (0..count).map(|_| usize::try_from(varint(&mut rest)?).ok()).collect::<Option<_>>()?;
    Some((indexes, rest))
}

/// The name of a Protobuf message that follows Apicurio's schema id, and the rest.
pub(crate) fn split_type_name(mut bytes: &[u8]) -> Option<(String, &[u8])> {
    let name = String::decode_length_delimited(&mut bytes).ok()?;
    let is_in_name = |byte: u8| byte.is_ascii_alphanumeric() || b"_.".contains(&byte);
    (!name.is_empty() && name.bytes().all(is_in_name)).then_some((name, bytes))
}

/// The bytes that name a message of a Protobuf file.
pub fn of_indexes(indexes: &[usize]) -> Vec<u8> {
    if indexes == [0] {
        return vec![0];
    }
    let mut bytes = Vec::new();
    for number in std::iter::once(indexes.len()).chain(indexes.iter().copied()) {
        let mut left = number << 1;
        while left >= 0x80 {
            bytes.push((left & 0x7f) as u8 | 0x80);
            left >>= 7;
        }
        bytes.push(left as u8);
    }
    bytes
}

fn varint(bytes: &mut &[u8]) -> Option<i64> {
    let value = unsigned_varint(bytes)?;
    Some((value >> 1).cast_signed() ^ -(value & 1).cast_signed())
}

fn unsigned_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0_u64;
    for shift in (0..63).step_by(7) {
        let (byte, rest) = bytes.split_first()?;
        *bytes = rest;
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_names_its_schema_in_two_ways() {
        assert_eq!(split(&[0, 0, 0, 1, 2, 9]), Some((SchemaId::Id(258), &[9][..])));
        let by_guid = [&[1][..], &[0xab; 16], &[7, 8]].concat();
        let (id, rest) = split(&by_guid).unwrap();
        assert_eq!((id.to_string().as_str(), rest), ("abababab-abab-abab-abab-abababababab", &[7, 8][..]));
        for other in [&b"{}"[..], &[0, 1, 2], &[0, 0xff, 0, 0, 0, 1], b""] {
            assert_eq!(split(other), None);
        }
    }

    #[test]
    fn indexes_are_read_as_they_are_written() {
        for indexes in [vec![0], vec![1], vec![2, 0], vec![300, 1, 5]] {
            let bytes = [of_indexes(&indexes), vec![42]].concat();
            assert_eq!(split_indexes(&bytes), Some((indexes, &[42][..])));
        }
        assert_eq!(of_indexes(&[0]), [0]);
        assert_eq!(of_indexes(&[1, 0]), [4, 2, 0]);
        assert_eq!(split_indexes(&[0xff; 12]), None);
    }
}

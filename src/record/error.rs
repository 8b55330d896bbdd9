//! Errors in a record batch. `validate` maps them to Kafka's error codes for producers; storage and the inspection
//! commands add the file and position.

use thiserror::Error;

use super::codec::Codec;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BatchError {
    #[error("the batch is truncated: {needed} bytes are needed, {available} are left")]
    Truncated {
        /// The size of the header, or the size that its length field declares.
        needed: usize,
        available: usize,
    },
    /// The length field is smaller than a header of this magic.
    #[error("the batch has a length of {length} bytes, less than its own header")]
    InvalidLength { length: i32 },
    /// Magic 0 or 1: a message set from before Kafka 0.11.
    #[error(
        "message format v{magic} (magic {magic}, from before Kafka 0.11) is not supported; v2 is the only one"
    )]
    OldMagic {
        /// 0 or 1.
        magic: i8,
    },
    /// A magic that no Kafka version writes.
    #[error("unknown magic {magic}; 2 is the only record batch format")]
    UnknownMagic { magic: i8 },
    /// The CRC, which covers everything from the attributes on, does not match.
    #[error("CRC-32C mismatch: the batch has {stored}, its bytes give {computed}")]
    CrcMismatch { stored: u32, computed: u32 },
    /// The codec bits are 5, 6 or 7.
    #[error("unknown compression codec {id}")]
    UnknownCodec { id: u8 },
    #[error("the {} data is corrupt: {why}", codec.name())]
    Decompression { codec: Codec, why: String },
    /// The decompressed records exceed the limit.
    #[error("the {} data decompresses to more than {limit} bytes", codec.name())]
    DecompressedTooLarge { codec: Codec, limit: u64 },
    /// A record is malformed.
    #[error("record {index}: {kind}")]
    Record {
        /// The record's index in the batch.
        index: i32,
        kind: RecordErrorKind,
    },
    /// The record count is negative.
    #[error("the batch has an invalid record count: {count}")]
    InvalidCount { count: i32 },
    /// Bytes remain after the last counted record.
    #[error("bytes follow the last of the batch's {count} records")]
    TrailingBytes { count: i32 },
}

/// How a record is malformed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum RecordErrorKind {
    /// The batch ends inside the record.
    #[error("it is truncated by the end of the batch")]
    OutOfBytes,
    /// A varint longer than 5 bytes, or a varlong longer than 10.
    #[error("a varint is too long")]
    VarintTooLong,
    /// A negative record length.
    #[error("its length is {0}")]
    InvalidLength(i32),
    /// The fields do not add up to the record's length.
    #[error("its length is {declared}, but its fields take {actual} bytes")]
    SizeMismatch { declared: i32, actual: u64 },
    /// A header count that is negative or cannot fit.
    #[error("it has an invalid number of headers: {0}")]
    InvalidHeaderCount(i32),
    /// A null header key.
    #[error("a header key has the invalid length {0}")]
    InvalidHeaderKeyLength(i32),
    /// In a compressed message of format 0 or 1.
    #[error("its offset {0} does not follow that of the previous record")]
    OffsetOutOfOrder(i64),
}

//! Reads message formats v0 and v1, from before Kafka 0.11, and converts them to v2. They are never built.
//!
//! ```text
//! | offset i64 | size i32 | CRC-32 u32 of what follows | magic i8 | attributes i8 | magic 1: timestamp i64
//! | key length i32, -1 for null | key | value length i32 | value |
//! ```
//! Attributes: codec in bits 0-2, LogAppendTime in bit 3. A compressed message wraps other messages in its value, and
//! has the offset of the last one. The inner offsets are relative in magic 1, and absolute in magic 0.

use bytes::Bytes;
use flate2::Crc;
use klamm_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use super::batch::BatchRef;
use super::builder::BatchBuilder;
use super::codec::Codec;
use super::compression::{
    Compression, DecompressionLimits, Scratch, decompress_to_vec, fix_lz4_header_checksum,
};
use super::error::{BatchError, RecordErrorKind};
use super::header::{
    BatchFrame, BatchHeader, CODEC_MASK, LOG_APPEND_TIME_BIT, MAGIC, NO_SEQUENCE, NO_TIMESTAMP, TimestampType,
};
use crate::Batch;

const CRC_AT: usize = 12;
const CRC_FROM: usize = 16;
const ATTRIBUTES_AT: usize = 17;
const TIMESTAMP_AT: usize = 18;

/// One message, plain or compressed, borrowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LegacyMessage<'a> {
    /// For a compressed message, the offset of the last inner message.
    pub offset: Offset,
    /// 0 or 1.
    pub magic: i8,
    /// CRC-32 (not CRC-32C) of everything after it.
    pub crc: u32,
    /// Codec and timestamp type.
    pub attributes: i8,
    /// -1 in magic 0.
    pub timestamp_ms: i64,
    pub key: Option<&'a [u8]>,
    /// The inner messages, if it is compressed.
    pub value: Option<&'a [u8]>,
    /// The whole message, including its offset.
    pub bytes: &'a [u8],
}

impl<'a> LegacyMessage<'a> {
    /// Parses the message at the start of `bytes`. Fails with `UnknownMagic` for anything but 0 and 1.
    pub fn first(bytes: &'a [u8]) -> Result<Self, BatchError> {
        let frame = BatchFrame::parse(bytes)?;
        if frame.magic > 1 {
            return Err(BatchError::UnknownMagic { magic: frame.magic });
        }
        let truncated = |needed| BatchError::Truncated { needed, available: bytes.len() };
        let bytes = bytes.get(..frame.size()).ok_or_else(|| truncated(frame.size()))?;
        let fields_at = if frame.magic == 1 { TIMESTAMP_AT + 8 } else { TIMESTAMP_AT };
        let mut rest = bytes.get(fields_at..).ok_or_else(|| truncated(fields_at))?;
        let key = take_bytes(&mut rest).ok_or_else(|| truncated(bytes.len() + 1))?;
        let value = take_bytes(&mut rest).ok_or_else(|| truncated(bytes.len() + 1))?;
        let mut timestamp = [0; 8];
        timestamp.copy_from_slice(&bytes[TIMESTAMP_AT..TIMESTAMP_AT + 8]);
        let mut crc = [0; 4];
        crc.copy_from_slice(&bytes[CRC_AT..CRC_FROM]);
        Ok(Self {
            offset: frame.base_offset,
            magic: frame.magic,
            crc: u32::from_be_bytes(crc),
            attributes: bytes[ATTRIBUTES_AT] as i8,
            timestamp_ms: if frame.magic == 1 { i64::from_be_bytes(timestamp) } else { NO_TIMESTAMP },
            key,
            value,
            bytes,
        })
    }

    pub fn is_valid(&self) -> bool {
        self.check_crc().is_ok()
    }

    pub fn check_crc(&self) -> Result<(), BatchError> {
        let mut crc = Crc::new();
        crc.update(&self.bytes[CRC_FROM..]);
        if crc.sum() == self.crc {
            Ok(())
        } else {
            Err(BatchError::CrcMismatch { stored: self.crc, computed: crc.sum() })
        }
    }

    pub fn codec(&self) -> Result<Codec, BatchError> {
        let id = (i16::from(self.attributes) & CODEC_MASK) as u8;
        Codec::from_id(id).ok_or(BatchError::UnknownCodec { id })
    }

    /// `None` for magic 0, which has no timestamp.
    pub fn timestamp_type(&self) -> Option<TimestampType> {
        let is_stamped = i16::from(self.attributes) & LOG_APPEND_TIME_BIT != 0;
        let kind = if is_stamped { TimestampType::LogAppendTime } else { TimestampType::CreateTime };
        (self.magic == 1).then_some(kind)
    }

    /// Calls `visit` for each inner message, with its absolute offset and timestamp. An uncompressed message passes
    /// itself.
    pub fn for_each(
        &self,
        limits: &DecompressionLimits,
        scratch: &mut Scratch,
        mut visit: impl FnMut(&LegacyMessage<'_>),
    ) -> Result<(), BatchError> {
        let codec = self.codec()?;
        if codec == Codec::None {
            visit(self);
            return Ok(());
        }
        let packed = self.value.unwrap_or_default();
        let plain = match (codec, self.magic) {
            (Codec::Lz4, 0) => decompress_to_vec(codec, &fix_lz4_header_checksum(packed), limits, scratch)?,
            _ => decompress_to_vec(codec, packed, limits, scratch)?,
        };
        let mut inner = Vec::new();
        let mut rest = &*plain;
        while !rest.is_empty() {
            let message = LegacyMessage::first(rest)?;
            rest = &rest[message.bytes.len()..];
            inner.push(message);
        }
        let shift = match inner.last() {
            Some(last) if self.magic == 1 => self.offset - last.offset,
            _ => 0,
        };
        for message in &mut inner {
            message.offset = message.offset + shift;
            if self.timestamp_type() == Some(TimestampType::LogAppendTime) {
                message.timestamp_ms = self.timestamp_ms;
            }
            visit(message);
        }
        Ok(())
    }

    /// Checks the CRC, and appends a v2 batch with the same offsets, timestamps, keys and values to `out`. Inner
    /// messages below `from` are left out.
    pub fn convert(
        &self,
        from: Offset,
        codec: Codec,
        scratch: &mut Scratch,
        out: &mut Vec<u8>,
    ) -> Result<(), BatchError> {
        self.check_crc()?;
        let mut builder = BatchBuilder::new(Compression::new(codec));
        if self.timestamp_type() == Some(TimestampType::LogAppendTime) {
            builder = builder.log_append_time(self.timestamp_ms);
        }
        let mut first = None;
        let mut last_delta = -1;
        let mut error = None;
        self.for_each(&DecompressionLimits::default(), scratch, |inner| {
            if first.is_none() && inner.offset < from {
                return;
            }
            let delta = inner.offset.0.checked_sub(first.get_or_insert(inner.offset).0);
            match delta.and_then(|delta| i32::try_from(delta).ok()).filter(|delta| *delta > last_delta) {
                Some(delta) => {
                    builder.append_at(delta, inner.timestamp_ms, inner.key, inner.value, []);
                    last_delta = delta;
                }
                None => {
                    let index = builder.record_count();
                    let offset = inner.offset.0;
                    error.get_or_insert(BatchError::Record {
                        index,
                        kind: RecordErrorKind::OffsetOutOfOrder(offset),
                    });
                }
            }
        })?;
        error.map_or(Ok(()), Err)?;
        let first = first.ok_or(BatchError::InvalidCount { count: 0 })?;
        builder.at(first, LeaderEpoch::UNKNOWN).build_into(out)
    }
}

/// The batch at the start of `bytes`, and its size there. An old message is converted, which checks its CRC.
pub fn first_as_batch(bytes: &Bytes) -> Result<(Batch, usize), BatchError> {
    if BatchFrame::parse(bytes)?.magic == MAGIC {
        let batch = Batch::first(bytes)?;
        let size = batch.bytes.len();
        return Ok((batch, size));
    }
    let message = LegacyMessage::first(bytes)?;
    let mut converted = Vec::new();
    message.convert(Offset::ZERO, Codec::None, &mut Scratch::new(), &mut converted)?;
    Ok((Batch::first(&converted.into())?, message.bytes.len()))
}

/// Parses the batch or old message at the start of fetched `bytes`, and checks its CRC. An old message gets the header
/// of a batch without leader epoch and producer. That header spans only its last offset, as in Kafka's follower, because
/// the first offset of a compressed message is known only after decompression.
pub fn first_replicated(bytes: &[u8]) -> Result<BatchRef<'_>, BatchError> {
    let frame = BatchFrame::parse(bytes)?;
    if frame.magic == MAGIC {
        let batch = BatchRef::first(bytes)?;
        return batch.check_crc().map(|()| batch);
    }
    let message = LegacyMessage::first(bytes).map_err(|error| {
        if bytes.len() < frame.size() {
            error
        } else {
            // The message is all there, so fetching it again would not help.
            BatchError::InvalidLength { length: frame.length }
        }
    })?;
    message.check_crc()?;
    let header = BatchHeader {
        base_offset: message.offset,
        length: frame.length,
        leader_epoch: LeaderEpoch::UNKNOWN,
        crc: message.crc,
        attributes: i16::from(message.attributes) & (CODEC_MASK | LOG_APPEND_TIME_BIT),
        last_offset_delta: 0,
        base_timestamp_ms: message.timestamp_ms,
        max_timestamp_ms: message.timestamp_ms,
        producer_id: ProducerId(-1),
        producer_epoch: ProducerEpoch(-1),
        base_sequence: NO_SEQUENCE,
        record_count: 1,
    };
    Ok(BatchRef { header, bytes: message.bytes })
}

/// Reads length-prefixed bytes. The outer `None` means truncated, and the inner one null.
fn take_bytes<'a>(rest: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    let (length, after) = rest.split_first_chunk::<4>()?;
    let Ok(length) = usize::try_from(i32::from_be_bytes(*length)) else {
        *rest = after;
        return Some(None);
    };
    let (taken, after) = after.split_at_checked(length)?;
    *rest = after;
    Some(Some(taken))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_message_of_magic_0_is_read_as_kafka_wrote_it() {
        let mut bytes = vec![0; 8];
        bytes.extend(18i32.to_be_bytes());
        bytes.extend(2_258_072_140u32.to_be_bytes());
        bytes.extend(b"\0\0\0\0\0\x02k0\0\0\0\x02v0");
        let message = LegacyMessage::first(&bytes).unwrap();
        assert!(message.is_valid());
        assert_eq!((message.key, message.value), (Some(&b"k0"[..]), Some(&b"v0"[..])));
        assert_eq!((message.timestamp_ms, message.timestamp_type()), (-1, None));
    }

    proptest! {
        #[test]
        fn no_bytes_make_it_panic(magic in 0u8..2, attributes in 0u8..16, tail: Vec<u8>) {
            let mut bytes = vec![0; 8];
            bytes.extend((tail.len() as i32 + 6).to_be_bytes());
            bytes.extend([0, 0, 0, 0, magic, attributes]);
            bytes.extend(&tail);
            if let Ok(message) = LegacyMessage::first(&bytes) {
                let _ = message.for_each(&DecompressionLimits::default(), &mut Scratch::new(), |inner| {
                    let _ = inner.is_valid();
                });
            }
        }
    }
}

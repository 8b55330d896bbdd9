//! The most frequent request, read where it lies and answered from a pattern: Produce of one batch for one partition,
//! outside transactions and without tagged fields.
//!
//! Nothing here names a fault. What is not exactly such a request is left to the codec of the tables, which the tests hold this
//! one against in every version.

use klamm_types::Uuid;

use crate::apis::ApiKey;
use crate::codec::Message as _;
use crate::frame::SIZE_PREFIX;
use crate::messages::produce_request::ProduceRequest;

/// From this version on Produce names topics by id.
pub const TOPIC_IDS_FROM: i16 = 13;
/// From this version on an answer says where the log begins.
const LOG_START_FROM: i16 = 5;
/// From this version on an answer has room for what is wrong with records.
const RECORD_ERRORS_FROM: i16 = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SingleBatch<'a> {
    pub correlation_id: i32,
    pub terms: Terms<'a>,
    /// The bytes of the field `Records`, unchecked.
    pub batch: &'a [u8],
}

/// Where a batch goes, and how it is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Terms<'a> {
    pub version: i16,
    pub acks: i16,
    pub timeout_ms: i32,
    /// Empty where the version has the id.
    pub topic: &'a str,
    /// Zero where the version has the name.
    pub topic_id: Uuid,
    pub partition: i32,
}

/// What the answer says of a batch that was appended.
#[derive(Debug, Clone, Copy)]
pub struct Receipt {
    pub correlation_id: i32,
    pub base_offset: i64,
    pub log_append_time_ms: i64,
    pub log_start_offset: i64,
}

impl<'a> SingleBatch<'a> {
    /// Reads a frame from its header on; `None` of every other request.
    #[must_use]
    pub fn read(frame: &'a [u8]) -> Option<Self> {
        let mut fields = Fields { rest: frame, is_flexible: false };
        let (key, version) = (fields.int16()?, fields.int16()?);
        if key != ApiKey::Produce.key() || !ApiKey::Produce.api().versions().contains(&version) {
            return None;
        }
        let correlation_id = fields.int32()?;
        let client_id_length = fields.int16()?;
        if client_id_length != -1 {
            fields.text(client_id_length.into())?;
        }
        fields.is_flexible = version >= ProduceRequest::FLEXIBLE_FROM;
        // No tagged field in the header, and no transactional id.
        fields.skip(&[0xff, 0xff], &[0, 0])?;
        let (acks, timeout_ms) = (fields.int16()?, fields.int32()?);
        fields.skip(ONE, COMPACT_ONE)?;
        let (topic, topic_id) = if version >= TOPIC_IDS_FROM {
            ("", Uuid(fields.take()?))
        } else {
            let length = if fields.is_flexible { fields.compact_length()? } else { fields.int16()?.into() };
            (fields.text(length)?, Uuid::ZERO)
        };
        fields.skip(ONE, COMPACT_ONE)?;
        let partition = fields.int32()?;
        let length = if fields.is_flexible { fields.compact_length()? } else { fields.int32()? };
        let batch = fields.bytes(length)?;
        // No tagged field of the partition, the topic or the request.
        fields.skip(&[], &[0, 0, 0])?;
        let terms = Terms { version, acks, timeout_ms, topic, topic_id, partition };
        Some(Self { correlation_id, terms, batch })
    }
}

impl Terms<'_> {
    /// What acknowledges batches on these terms.
    #[must_use]
    pub fn acknowledgement(&self) -> Acknowledgement {
        let is_flexible = self.version >= ProduceRequest::FLEXIBLE_FROM;
        let one = if is_flexible { COMPACT_ONE } else { ONE };
        let mut frame = Vec::with_capacity(80 + self.topic.len());
        // Size and correlation id, and no tagged field in the header.
        frame.resize(SIZE_PREFIX + 4 + usize::from(is_flexible), 0);
        frame.extend_from_slice(one);
        self.write_topic(is_flexible, &mut frame);
        frame.extend_from_slice(one);
        frame.extend_from_slice(&self.partition.to_be_bytes());
        // Behind an error code of 0.
        let (numbers_at, has_log_start) = (frame.len() + 2, self.version >= LOG_START_FROM);
        frame.resize(numbers_at + if has_log_start { 24 } else { 16 }, 0);
        // No record errors, no message, no throttle time, and no tagged fields between and behind them.
        frame.extend_from_slice(match self.version {
            _ if is_flexible => &[1, 0, 0, 0, 0, 0, 0, 0, 0],
            RECORD_ERRORS_FROM.. => &[0, 0, 0, 0, 0xff, 0xff, 0, 0, 0, 0],
            _ => &[0, 0, 0, 0],
        });
        let size = (frame.len() - SIZE_PREFIX) as u32;
        put(&mut frame, 0, size.to_be_bytes());
        Acknowledgement { frame, numbers_at, has_log_start }
    }

    fn write_topic(&self, is_flexible: bool, out: &mut Vec<u8>) {
        if self.version >= TOPIC_IDS_FROM {
            return out.extend_from_slice(&self.topic_id.0);
        }
        if is_flexible {
            crate::codec::put_unsigned_varint(out, self.topic.len() as u32 + 1);
        } else {
            out.extend_from_slice(&(self.topic.len() as u16).to_be_bytes());
        }
        out.extend_from_slice(self.topic.as_bytes());
    }
}

/// The whole frame of an answer without an error, in which only a [`Receipt`] is missing.
#[derive(Debug)]
pub struct Acknowledgement {
    frame: Vec<u8>,
    /// Where the base offset stands.
    numbers_at: usize,
    has_log_start: bool,
}

impl Acknowledgement {
    /// The bytes of the frame.
    #[must_use]
    pub fn size(&self) -> usize {
        self.frame.len()
    }

    /// The frame for one batch.
    pub fn of(&mut self, receipt: &Receipt) -> &[u8] {
        let (frame, at) = (&mut self.frame[..], self.numbers_at);
        put(frame, SIZE_PREFIX, receipt.correlation_id.to_be_bytes());
        put(frame, at, receipt.base_offset.to_be_bytes());
        put(frame, at + 8, receipt.log_append_time_ms.to_be_bytes());
        if self.has_log_start {
            put(frame, at + 16, receipt.log_start_offset.to_be_bytes());
        }
        frame
    }
}

#[inline(always)]
fn put<const N: usize>(frame: &mut [u8], at: usize, bytes: [u8; N]) {
    frame[at..at + N].copy_from_slice(&bytes);
}

/// The length of an array of one element.
const ONE: &[u8] = &[0, 0, 0, 1];
const COMPACT_ONE: &[u8] = &[2];

/// What is left of a frame.
struct Fields<'a> {
    rest: &'a [u8],
    is_flexible: bool,
}

impl<'a> Fields<'a> {
    #[inline(always)]
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (first, rest) = self.rest.split_first_chunk()?;
        self.rest = rest;
        Some(*first)
    }

    fn int16(&mut self) -> Option<i16> {
        self.take().map(i16::from_be_bytes)
    }

    fn int32(&mut self) -> Option<i32> {
        self.take().map(i32::from_be_bytes)
    }

    /// Steps over the bytes that have to stand here in this version.
    #[inline(always)]
    fn skip(&mut self, plain: &[u8], flexible: &[u8]) -> Option<()> {
        self.rest =
            if self.is_flexible { self.rest.strip_prefix(flexible) } else { self.rest.strip_prefix(plain) }?;
        Some(())
    }

    /// One of up to four bytes.
    fn compact_length(&mut self) -> Option<i32> {
        let mut length = 0;
        for place in 0..4 {
            let [byte] = self.take()?;
            length |= i32::from(byte & 0x7f) << (7 * place);
            if byte < 0x80 {
                return Some(length - 1);
            }
        }
        None
    }

    fn bytes(&mut self, length: i32) -> Option<&'a [u8]> {
        let (bytes, rest) = self.rest.split_at_checked(usize::try_from(length).ok()?)?;
        self.rest = rest;
        Some(bytes)
    }

    fn text(&mut self, length: i32) -> Option<&'a str> {
        str::from_utf8(self.bytes(i16::try_from(length).ok()?.into())?).ok()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::frame::{RequestHeader, encode_request, encode_response, join};
    use crate::messages::produce_request::{PartitionProduceData, TopicProduceData};
    use crate::messages::produce_response::{
        PartitionProduceResponse, ProduceResponse, TopicProduceResponse,
    };
    use crate::{Decoder, Records, Str};

    /// In every version, with lengths of one byte and of two.
    fn for_all(check: impl Fn(SingleBatch<'_>)) {
        for version in ApiKey::Produce.api().versions() {
            for length in [1, 126, 127, 249] {
                let (name, batch) = ("t".repeat(length), vec![7; length]);
                let (topic, topic_id) =
                    if version < TOPIC_IDS_FROM { (&*name, Uuid::ZERO) } else { ("", Uuid([9; 16])) };
                let terms = Terms { version, acks: -1, timeout_ms: 1_500, topic, topic_id, partition: 300 };
                check(SingleBatch { correlation_id: 77, terms, batch: &batch });
            }
        }
    }

    fn request(SingleBatch { terms, batch, .. }: SingleBatch<'_>) -> ProduceRequest {
        let records = Some(Records::Inline(Bytes::copy_from_slice(batch)));
        let topic_data = vec![TopicProduceData {
            name: terms.topic.into(),
            topic_id: terms.topic_id,
            partition_data: vec![PartitionProduceData {
                index: terms.partition,
                records,
                ..Default::default()
            }],
            ..Default::default()
        }];
        ProduceRequest { acks: terms.acks, timeout_ms: terms.timeout_ms, topic_data, ..Default::default() }
    }

    fn frame(single: SingleBatch<'_>, client_id: Option<&Str>) -> Vec<u8> {
        let pieces = encode_request(single.correlation_id, client_id, single.terms.version, &request(single));
        join(&pieces.unwrap()).unwrap()[SIZE_PREFIX..].to_vec()
    }

    #[test]
    fn it_reads_what_the_tables_write_and_nothing_shorter() {
        for_all(|single| {
            for client_id in [None, Some(&Str::from("Zoë"))] {
                let frame = frame(single, client_id);
                assert_eq!(SingleBatch::read(&frame), Some(single));
                assert!((0..frame.len()).all(|end| SingleBatch::read(&frame[..end]).is_none()));
            }
        });
    }

    #[test]
    fn whatever_it_reads_of_a_changed_frame_the_tables_read_too() {
        for_all(|single| {
            let frame = frame(single, Some(&"app".into()));
            for (at, byte) in (0..frame.len()).flat_map(|at| [0, 1, 2, 3, 0x80, 0xff].map(|byte| (at, byte)))
            {
                let mut changed = frame.clone();
                changed[at] = byte;
                let Some(read) = SingleBatch::read(&changed) else { continue };
                let mut decoder = Decoder::new(changed.clone().into());
                let header = RequestHeader::decode(&mut decoder).unwrap();
                assert_eq!((header.api_key, header.correlation_id), (0, read.correlation_id));
                assert_eq!(ProduceRequest::decode(&mut decoder, header.api_version), Ok(request(read)));
            }
        });
    }

    #[test]
    fn it_answers_as_the_tables_do() {
        for_all(|SingleBatch { correlation_id, terms, .. }| {
            let (base_offset, log_append_time_ms, log_start_offset) = (1 << 40, 12_345, 6);
            let responses = vec![TopicProduceResponse {
                name: terms.topic.into(),
                topic_id: terms.topic_id,
                partition_responses: vec![PartitionProduceResponse {
                    index: terms.partition,
                    base_offset,
                    log_append_time_ms,
                    log_start_offset,
                    ..Default::default()
                }],
                ..Default::default()
            }];
            let response = ProduceResponse { responses, ..Default::default() };
            let expected =
                encode_response(correlation_id, ApiKey::Produce, terms.version, &response).unwrap();
            let receipt = Receipt { correlation_id, base_offset, log_append_time_ms, log_start_offset };
            assert_eq!(terms.acknowledgement().of(&receipt), join(&expected).unwrap(), "{terms:?}");
        });
    }
}

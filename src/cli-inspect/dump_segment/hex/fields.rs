//! Splits the bytes of a batch into named fields, as far as they can be followed, and marks what is wrong with them.

use std::borrow::Cow;
use std::ops::Range;

use klamm_record::{
    BATCH_HEADER_SIZE, BatchHeader, Codec, ControlKey, FRAME_SIZE, LOG_OVERHEAD, LegacyMessage, MAGIC,
    crc32c, decompress_to_vec, take_varlong,
};
use klamm_record::{DecompressionLimits, Scratch, TimestampType};
use klamm_types::{Offset, plural};

use super::crc::wrong_byte;
use super::select::Chosen;
use crate::dump_segment::summary::time;

const LENGTH_AT: usize = 8;
const MAGIC_AT: usize = FRAME_SIZE - 1;
const CRC: Range<usize> = 17..21;
const LEGACY_CRC_AT: usize = 12;
const RECORD_COUNT_AT: usize = 57;
/// All records are decompressed into memory at once.
const LIMITS: DecompressionLimits = DecompressionLimits { floor_bytes: 256 << 20, ratio: 1 };

/// Bytes that are all covered by its fields.
pub(super) struct Section<'a> {
    /// The position of the bytes in the file; `None` for decompressed records.
    pub(super) position: Option<u64>,
    pub(super) bytes: Cow<'a, [u8]>,
    pub(super) fields: Vec<Field>,
    /// Those whose offset could be read.
    pub(super) records: Vec<Record>,
}

pub(super) struct Record {
    pub(super) bytes: Range<usize>,
    pub(super) offset: Offset,
    pub(super) timestamp_ms: i64,
}

pub(super) struct Field {
    pub(super) bytes: Range<usize>,
    /// The index of its record in the batch.
    pub(super) record: Option<i64>,
    pub(super) name: &'static str,
    /// `None` if the bytes are shown as text.
    pub(super) value: Option<String>,
    pub(super) marks: Vec<Mark>,
}

pub(super) struct Mark {
    /// The wrong byte, if it is not the whole field.
    pub(super) byte: Option<usize>,
    pub(super) why: String,
}

/// The batch as stored and, if it is compressed, its records.
pub(super) fn annotate<'a>(bytes: &'a [u8], chosen: &Chosen) -> Vec<Section<'a>> {
    let is_whole_by_crc = BatchHeader::parse(&with_valid_frame(bytes))
        .is_ok_and(|header| header.crc == crc32c(&bytes[CRC.end..]));
    let own = usize::try_from(chosen.bytes.end - chosen.bytes.start).unwrap_or(usize::MAX);
    let bytes = if is_whole_by_crc { bytes } else { &bytes[..own.min(bytes.len())] };
    let mut parser = Parser::new(bytes);
    let decompressed = match LegacyMessage::first(bytes) {
        Ok(message) if !is_whole_by_crc => parser.legacy(&message).and(None),
        _ if !is_whole_by_crc && bytes.iter().take(FRAME_SIZE).all(|byte| *byte == 0) => {
            parser.rest("invalid bytes", "no batch begins here: the header is zeros");
            None
        }
        _ => parser.batch(),
    };
    parser.rest("incomplete field", "the bytes end here");
    if let Some(expected) = chosen.expected_offset {
        parser.mark(
            0,
            format!("the base offset is out of order; the preceding batch ends before offset {expected}"),
        );
    }
    let stored = Section {
        position: Some(chosen.bytes.start),
        bytes: Cow::Borrowed(bytes),
        fields: parser.fields,
        records: parser.records,
    };
    std::iter::once(stored).chain(decompressed).collect()
}

/// A copy of the header whose length and magic let it be parsed.
fn with_valid_frame(bytes: &[u8]) -> Vec<u8> {
    let mut header = bytes[..bytes.len().min(BATCH_HEADER_SIZE)].to_vec();
    if header.len() == BATCH_HEADER_SIZE {
        header[LENGTH_AT..LOG_OVERHEAD].copy_from_slice(&i32::MAX.to_be_bytes());
        header[MAGIC_AT] = MAGIC as u8;
    }
    header
}

/// Each method that reads returns `None` if the bytes cannot be followed further.
struct Parser<'a> {
    bytes: &'a [u8],
    at: usize,
    /// The end of the current record, or of the bytes.
    end: usize,
    record: Option<i64>,
    fields: Vec<Field>,
    records: Vec<Record>,
}

impl<'a> Parser<'a> {
    fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, at: 0, end: bytes.len(), record: None, fields: Vec::new(), records: Vec::new() }
    }

    fn push(&mut self, name: &'static str, size: usize, value: Option<String>) {
        let bytes = self.at..self.at + size;
        self.at = bytes.end;
        self.fields.push(Field { bytes, record: self.record, name, value, marks: Vec::new() });
    }

    /// Marks the field that contains the byte `at`.
    fn mark(&mut self, at: usize, why: impl Into<String>) {
        self.add_mark(at, Mark { byte: None, why: why.into() });
    }

    fn add_mark(&mut self, at: usize, mark: Mark) {
        let index = self.fields.partition_point(|field| field.bytes.end <= at);
        if let Some(field) = self.fields.get_mut(index) {
            field.marks.push(mark);
        }
    }

    /// Covers the bytes up to the end with one marked field, if there are any.
    fn rest(&mut self, name: &'static str, why: &str) {
        let at = self.at;
        if at < self.end {
            self.push(name, self.end - at, None);
            self.mark(at, why);
        }
    }

    /// A signed big-endian number.
    fn number(&mut self, name: &'static str, size: usize, show: impl Fn(i64) -> String) -> Option<i64> {
        let bytes = self.bytes[self.at..self.end].get(..size)?;
        let sign = i64::from(bytes[0] as i8 >> 7);
        let number = bytes.iter().fold(sign, |number, byte| number << 8 | i64::from(*byte));
        self.push(name, size, Some(show(number)));
        Some(number)
    }

    fn varint(&mut self, name: &'static str, show: impl Fn(i64) -> String) -> Option<i64> {
        let mut rest = &self.bytes[self.at..self.end];
        let number = take_varlong(&mut rest).ok()?;
        self.push(name, self.end - self.at - rest.len(), Some(show(number)));
        Some(number)
    }

    /// The bytes that the preceding field has given the `length` of.
    fn data(&mut self, name: &'static str, length: i64) -> Option<()> {
        let left = self.end - self.at;
        match usize::try_from(length) {
            Ok(size) if size > left => {
                self.mark(
                    self.at - 1,
                    format!("the {name} is longer than the {} left", plural(left, "byte")),
                );
                return None;
            }
            Ok(size @ 1..) => self.push(name, size, None),
            _ => {}
        }
        Some(())
    }

    fn legacy(&mut self, message: &LegacyMessage<'_>) -> Option<()> {
        self.number("offset", 8, plain)?;
        self.number("length", 4, plain)?;
        self.number("CRC-32", 4, unsigned)?;
        if !message.is_valid() {
            self.mark(LEGACY_CRC_AT, "CRC-32 mismatch");
        }
        self.number("magic", 1, plain)?;
        self.number("attributes", 1, |_| message.codec().map_or("unknown codec", Codec::name).to_owned())?;
        if message.magic == 1 {
            self.number("timestamp", 8, timestamp)?;
        }
        for (length_name, name) in [("key length", "key"), ("value length", "value")] {
            let length = self.number(length_name, 4, nullable)?;
            self.data(name, length)?;
        }
        Some(())
    }

    /// Returns the decompressed records, if there are any.
    fn batch(&mut self) -> Option<Section<'static>> {
        let size = self.bytes.len();
        self.number("base offset", 8, plain)?;
        let declared = self.number("length", 4, plain)?;
        let present = size - LOG_OVERHEAD;
        let is_truncated = declared > present as i64;
        if declared != present as i64 {
            let left = plural(present, "byte");
            self.mark(
                LENGTH_AT,
                format!("the length is {declared}, but the file or the damage ends after {left}"),
            );
        }
        self.number("leader epoch", 4, plain)?;
        if self.number("magic", 1, plain)? != i64::from(MAGIC) {
            self.mark(MAGIC_AT, format!("the magic is not {MAGIC}"));
        }
        self.number("CRC-32C", 4, unsigned)?;
        let header = BatchHeader::parse(&with_valid_frame(self.bytes)).ok();
        self.number("attributes", 2, |number| header.as_ref().map_or_else(|| plain(number), attributes))?;
        self.number("last offset delta", 4, plain)?;
        self.number("base timestamp", 8, timestamp)?;
        self.number("max timestamp", 8, timestamp)?;
        self.number("producer id", 8, plain)?;
        self.number("producer epoch", 2, plain)?;
        self.number("base sequence", 4, plain)?;
        self.number("record count", 4, plain)?;
        let header = header?;
        let decompressed = self.payload(&header);
        if !is_truncated {
            self.check_crc(header.crc);
        }
        decompressed
    }

    fn payload(&mut self, header: &BatchHeader) -> Option<Section<'static>> {
        let payload = &self.bytes[BATCH_HEADER_SIZE..];
        let mut section = None;
        let count = match header.codec() {
            Ok(Codec::None) => self.records(header),
            codec => {
                self.push("compressed records", payload.len(), None);
                let bytes =
                    codec.and_then(|codec| decompress_to_vec(codec, payload, &LIMITS, &mut Scratch::new()));
                let at =
                    if header.codec().is_ok() && !payload.is_empty() { BATCH_HEADER_SIZE } else { CRC.end };
                let bytes = bytes.map_err(|error| self.mark(at, error.to_string())).ok()?;
                let mut parser = Parser::new(&bytes);
                let count = parser.records(header);
                let Parser { fields, records, .. } = parser;
                section = Some(Section { position: None, bytes: Cow::Owned(bytes), fields, records });
                count
            }
        };
        if let Some(count) = count.filter(|count| *count != i64::from(header.record_count)) {
            self.mark(RECORD_COUNT_AT, format!("the batch has {}", plural(count, "record")));
        }
        section
    }

    fn check_crc(&mut self, stored: u32) {
        let computed = crc32c(&self.bytes[CRC.end..]);
        if computed == stored {
            return;
        }
        self.mark(CRC.start, format!("CRC-32C mismatch: the bytes give {computed}"));
        let difference = (stored ^ computed).to_be_bytes();
        let in_crc =
            difference.iter().position(|bits| *bits != 0).map(|index| (CRC.start + index, difference[index]));
        let in_crc = in_crc.filter(|_| difference.iter().filter(|bits| **bits != 0).count() == 1);
        let in_data = || {
            wrong_byte(stored ^ computed, self.bytes.len() - CRC.end)
                .map(|(index, bits)| (CRC.end + index, bits))
        };
        if let Some((at, bits)) = in_crc.or_else(in_data) {
            let why = format!("the CRC matches if this byte is {:02x}", self.bytes[at] ^ bits);
            self.add_mark(at, Mark { byte: Some(at), why });
        }
    }

    /// Covers all remaining bytes. Returns the number of records, if each has a possible length.
    fn records(&mut self, header: &BatchHeader) -> Option<i64> {
        let mut count = 0;
        while self.at < self.bytes.len() {
            let start = self.at;
            self.record = Some(count);
            let length = self.varint("length", plain).and_then(|length| usize::try_from(length).ok());
            let Some(length) = length.filter(|length| (1..=self.end - self.at).contains(length)) else {
                self.push("unreadable bytes", self.end - self.at, None);
                self.mark(start, "no record of a possible length begins here");
                return None;
            };
            self.end = self.at + length;
            let last_byte = self.end - 1;
            let is_whole = self.record_fields(header, start).is_some();
            if !is_whole && self.at == self.end {
                self.mark(last_byte, "the record ends before its last field");
            }
            self.rest("unreadable bytes", "the fields do not add up to the length of the record");
            self.end = self.bytes.len();
            count += 1;
        }
        Some(count)
    }

    /// The fields after the length of the record that begins at `start`.
    fn record_fields(&mut self, header: &BatchHeader, start: usize) -> Option<()> {
        self.number("attributes", 1, plain)?;
        let delta_ms = self.varint("timestamp delta", plain)?;
        let timestamp_ms = if header.timestamp_type() == TimestampType::LogAppendTime {
            header.max_timestamp_ms
        } else {
            header.base_timestamp_ms.wrapping_add(delta_ms)
        };
        let offset_at = |delta: i64| Offset(header.base_offset.0.wrapping_add(delta));
        let delta = self.varint("offset delta", |delta| format!("{delta} (offset {})", offset_at(delta)))?;
        self.records.push(Record { bytes: start..self.end, offset: offset_at(delta), timestamp_ms });
        let length = self.varint("key length", nullable)?;
        let control =
            ControlKey::parse(&self.bytes[self.at..self.end]).filter(|_| header.is_control() && length == 4);
        match control {
            Some(key) => self.push("key", 4, Some(format!("{:?}", key.kind))),
            None => self.data("key", length)?,
        }
        let length = self.varint("value length", nullable)?;
        self.data("value", length)?;
        for _ in 0..self.varint("header count", plain)? {
            for (length_name, name) in
                [("header key length", "header key"), ("header value length", "header value")]
            {
                let length = self.varint(length_name, nullable)?;
                self.data(name, length)?;
            }
        }
        Some(())
    }
}

fn plain(number: i64) -> String {
    number.to_string()
}

fn unsigned(number: i64) -> String {
    (number as u32).to_string()
}

fn nullable(length: i64) -> String {
    if length < 0 { format!("{length} (null)") } else { plain(length) }
}

fn timestamp(ms: i64) -> String {
    Some(time(Some(ms))).filter(|time| ms >= 0 && !time.is_empty()).unwrap_or_else(|| plain(ms))
}

fn attributes(header: &BatchHeader) -> String {
    let codec = match header.codec() {
        Ok(Codec::None) => "uncompressed",
        codec => codec.map_or("unknown codec", Codec::name),
    };
    let flags = [
        (true, codec),
        (true, header.timestamp_type().name()),
        (header.is_transactional(), "transactional"),
        (header.is_control(), "control"),
        (header.delete_horizon_ms().is_some(), "delete horizon"),
    ];
    flags.iter().filter(|(is_set, _)| *is_set).map(|(_, name)| *name).collect::<Vec<_>>().join(", ")
}

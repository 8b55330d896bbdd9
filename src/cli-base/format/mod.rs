//! Input and output formats of records: delimiters, format strings and JSON. Output can be read back unchanged.

pub mod escape;
pub mod highlight;
pub mod input;
pub mod json;
pub mod output;
mod record;
#[cfg(test)]
mod roundtrip;
pub mod terminal;
mod verbs;

use std::borrow::Cow;

use klamm_query::{Input, Origin};
use klamm_record::{BatchHeader, HeaderRef, RecordRef, TimestampType};
pub use record::RecordFormat;

use crate::schemas::DecodedBy;

/// The only named format; all others are strings of verbs.
pub const JSON: &str = "json";

/// Whether a format string is probably a mistake: another tool's format name (`text`), or a template in another syntax.
/// An escape or a single character is assumed to be intentional.
pub fn has_no_verb(format: &str) -> bool {
    format.chars().count() > 1 && !format.contains(|c: char| matches!(c, '%' | '\\') || c.is_control())
}

/// A record to print, borrowed from its batch.
#[derive(Debug, Clone, Default)]
pub struct RecordView<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub offset: i64,
    /// Milliseconds since the epoch; -1 if absent.
    pub timestamp_ms: i64,
    pub timestamp_type: TimestampType,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    /// Whether the key and the value were decoded to JSON with a schema.
    pub is_decoded: (bool, bool),
    /// The schemas that the key and the value were decoded with.
    pub schemas: [Option<&'a DecodedBy>; 2],
    /// What queries see in place of a decoded key and value that have decimals.
    pub with_decimals: [Option<&'a [u8]>; 2],
    /// What the queries of a format string see in place of a key and a value that are printed as they are stored.
    pub queried: [Option<&'a [u8]>; 2],
    /// In order, including duplicate keys.
    pub headers: Vec<HeaderRef<'a>>,
    pub batch: BatchInfo,
    pub log: LogOffsets,
    pub origin: Origin<'a>,
}

impl<'a> RecordView<'a> {
    #[inline]
    pub fn input(&self) -> Input<'_> {
        let Self {
            topic,
            partition,
            offset,
            timestamp_ms,
            key,
            value,
            with_decimals: [_, with_numbers],
            origin,
            ..
        } = *self;
        Input {
            topic,
            partition,
            offset,
            timestamp_ms,
            key,
            value,
            with_numbers,
            headers: &self.headers,
            origin,
        }
    }

    /// A record that is not decoded, in a log whose offsets are unknown.
    #[inline]
    pub fn new(topic: &'a str, partition: i32, batch: &BatchHeader, record: &RecordRef<'a>) -> Self {
        Self {
            topic,
            partition,
            offset: record.offset.0,
            timestamp_ms: record.timestamp_ms,
            timestamp_type: batch.timestamp_type(),
            key: record.key,
            value: record.value,
            is_decoded: (false, false),
            schemas: [None; 2],
            with_decimals: [None; 2],
            queried: [None; 2],
            headers: record.headers.iter().collect(),
            batch: BatchInfo {
                leader_epoch: batch.leader_epoch.0,
                producer_id: batch.producer_id.0,
                producer_epoch: batch.producer_epoch.0,
                attributes: batch.attributes,
            },
            log: LogOffsets::default(),
            origin: origin(batch, record),
        }
    }
}

/// `record` is as it is stored.
#[inline]
pub(crate) fn origin(batch: &BatchHeader, record: &RecordRef<'_>) -> Origin<'static> {
    let producer_id = Some(batch.producer_id.0).filter(|id| *id >= 0);
    Origin { producer_id, ..Origin::of_stored(record.key, record.value) }
}

/// Fields of the record's batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchInfo {
    pub leader_epoch: i32,
    /// -1 if the producer is not idempotent.
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// Codec and flags, as on the wire.
    pub attributes: i16,
}

/// The partition's offsets at the time of the fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogOffsets {
    pub log_start: i64,
    pub last_stable: i64,
    pub high_watermark: i64,
}

impl Default for BatchInfo {
    fn default() -> Self {
        Self { leader_epoch: -1, producer_id: -1, producer_epoch: -1, attributes: 0 }
    }
}

impl Default for LogOffsets {
    fn default() -> Self {
        Self { log_start: -1, last_stable: -1, high_watermark: -1 }
    }
}

/// A parsed input record. It borrows from the input if possible.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InputRecord<'a> {
    pub topic: Option<Cow<'a, str>>,
    pub partition: Option<i32>,
    pub timestamp_ms: Option<i64>,
    pub key: Option<Cow<'a, [u8]>>,
    pub value: Option<Cow<'a, [u8]>>,
    pub headers: Vec<InputHeader<'a>>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InputHeader<'a> {
    pub key: Cow<'a, [u8]>,
    pub value: Option<Cow<'a, [u8]>>,
}

/// Warns about a timestamp that is a date between 1973 and 2286 in seconds, but early 1970 in milliseconds. The value
/// is not changed, so that copies stay exact.
pub fn seconds_warning(timestamp: i64) -> Option<String> {
    (100_000_000..10_000_000_000).contains(&timestamp).then(|| {
        format!(
            "timestamp {timestamp} looks like seconds, but timestamps are in milliseconds: it is sent unchanged, as a \
             time in 1970, and retention may delete such records immediately; multiply it by 1000"
        )
    })
}

pub fn write_decimal(number: i64, out: &mut Vec<u8>) {
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

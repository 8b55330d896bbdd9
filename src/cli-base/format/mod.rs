//! Records as text and bytes, both ways: delimiters, format strings, JSON. What one side prints, the other
//! reads back unchanged.

pub mod escape;
pub mod input;
pub mod json;
pub mod output;
#[cfg(test)]
mod roundtrip;
pub mod terminal;
mod verbs;

use std::borrow::Cow;

use klamm_record::{HeaderRef, TimestampType};

/// The one format that has a name instead of verbs.
pub const JSON: &str = "json";

/// Whether a format string was meant as something else: the name of a format that other tools have (`text`), or a
/// template with other signs for its verbs. An escape, or a single mark for each record, is plainly meant.
#[must_use]
pub fn has_no_verb(format: &str) -> bool {
    format.chars().count() > 1 && !format.contains(|c: char| matches!(c, '%' | '\\') || c.is_control())
}

/// One record as the output side sees it, borrowed from its batch.
#[derive(Debug, Clone)]
pub struct RecordView<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub offset: i64,
    /// Milliseconds since the epoch, -1 where there is none.
    pub timestamp_ms: i64,
    pub timestamp_type: TimestampType,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    /// Whether key and value are JSON that was made of other bytes.
    pub is_decoded: (bool, bool),
    /// The headers, in order, repeated names kept.
    pub headers: Vec<HeaderRef<'a>>,
    /// What is said once for a whole batch.
    pub batch: BatchInfo,
    /// What is said once for a whole partition.
    pub log: LogOffsets,
}

/// Of the batch a record came in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchInfo {
    /// The leader's epoch at the append.
    pub leader_epoch: i32,
    /// The idempotent producer, or -1.
    pub producer_id: i64,
    /// Its epoch, or -1.
    pub producer_epoch: i16,
    /// Codec and flags, as on the wire.
    pub attributes: i16,
}

/// Of the partition, when the record was fetched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogOffsets {
    /// The first offset that is there.
    pub log_start: i64,
    /// Below it no transaction is open.
    pub last_stable: i64,
    /// Below it everything is replicated.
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

/// One record as the input side gives it; borrows from the input where it can.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InputRecord<'a> {
    /// The topic, where the input names one.
    pub topic: Option<Cow<'a, str>>,
    /// The partition, where the input names one.
    pub partition: Option<i32>,
    /// The timestamp, where the input gives one.
    pub timestamp_ms: Option<i64>,
    pub key: Option<Cow<'a, [u8]>>,
    pub value: Option<Cow<'a, [u8]>>,
    /// The headers, in order.
    pub headers: Vec<InputHeader<'a>>,
}

/// One header that the input gives.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InputHeader<'a> {
    pub key: Cow<'a, [u8]>,
    pub value: Option<Cow<'a, [u8]>>,
}

/// A warning for a timestamp that is a day between 1973 and 2286 as seconds, and early in 1970 as milliseconds. The value is
/// kept all the same, so that a copy stays exact.
pub fn seconds_warning(timestamp: i64) -> Option<String> {
    (100_000_000..10_000_000_000).contains(&timestamp).then(|| {
        format!(
            "timestamp {timestamp} looks like seconds, but timestamps are in milliseconds: it is sent unchanged, as a \
             time in 1970, and retention may delete such records immediately; multiply it by 1000"
        )
    })
}

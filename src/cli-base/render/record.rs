//! One record, with what a format can print of its batch and its log.

use klamm_client::Fetched;
use klamm_query::{Origin, StringSearch};
use klamm_record::{BatchHeader, RecordRef};

use crate::format::{LogOffsets, RecordView, origin};
use crate::schemas::{Decoded, Side};

#[derive(Clone, Copy)]
pub struct LogRecord<'a> {
    /// Empty for a file outside a partition directory.
    pub topic: &'a str,
    /// -1 for such a file.
    pub partition: i32,
    pub log: LogOffsets,
    pub batch: &'a BatchHeader,
    pub record: &'a RecordRef<'a>,
}

impl<'a> LogRecord<'a> {
    #[inline]
    pub fn of(fetched: &'a Fetched, batch: &'a BatchHeader, record: &'a RecordRef<'a>) -> Self {
        let log = LogOffsets {
            log_start: fetched.log_start,
            last_stable: fetched.last_stable,
            high_watermark: fetched.high_watermark,
        };
        Self { topic: &fetched.topic, partition: fetched.partition, log, batch, record }
    }

    /// The offset after the record, and the leader epoch of its batch.
    #[inline]
    pub fn next_position(self) -> (i64, i32) {
        (self.record.offset.0 + 1, self.batch.leader_epoch.0)
    }

    /// Whether the stored value lacks a string that a query needs. The bytes of a decoded one show nothing.
    #[inline]
    pub(super) fn is_ruled_out(self, search: &StringSearch, decoded: &Decoded) -> bool {
        decoded.value.is_none()
            && self.record.value.is_some_and(|value| search.rules_out(value, decoded.lines.as_deref()))
    }

    #[inline]
    pub fn origin(self, decoded: &'a Decoded) -> Origin<'a> {
        Origin {
            value_type: decoded.value_type.as_deref(),
            lines: decoded.lines.as_deref(),
            ..origin(self.batch, self.record)
        }
    }

    /// The record with the parts of `decoded` in place of its own, except those that are printed as they are stored.
    #[inline]
    pub fn view(self, decoded: &'a Decoded) -> RecordView<'a> {
        let [key, value] = Side::BOTH.map(|side| decoded.printed(side));
        let printed =
            RecordRef { key: key.or(self.record.key), value: value.or(self.record.value), ..*self.record };
        RecordView {
            is_decoded: (key.is_some(), value.is_some()),
            schemas: Side::BOTH
                .map(|side| decoded.printed(side).and(decoded.schemas[side as usize].as_ref())),
            with_decimals: decoded.with_decimals(),
            queried: Side::BOTH.map(|side| decoded.only_queried(side)),
            log: self.log,
            origin: self.origin(decoded),
            ..RecordView::new(self.topic, self.partition, self.batch, &printed)
        }
    }
}

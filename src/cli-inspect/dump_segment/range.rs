//! The range of records to show, by offset or by time. The end is exclusive.

use klamm_cli_base::partitions::split_position;
use klamm_cli_base::times::{TimeError, parse_time};
use klamm_record::{BatchHeader, BatchRef, LegacyMessage, Scratch};
use klamm_types::Offset;

use crate::dump_segment::LIMITS;

/// One end of a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Bound {
    Offset(Offset),
    TimeMs(i64),
}

impl Bound {
    /// Reads `1000` and `0@1000` as an offset. A time needs its `@` only if it is a number.
    pub(super) fn parse(text: &str, now_ms: i64) -> Result<Self, String> {
        if let Ok(offset) = split_position(text).map_or(text, |(_, offset)| offset).parse() {
            return Ok(Self::Offset(Offset(offset)));
        }
        match parse_time(text, now_ms) {
            Ok(time_ms) => Ok(Self::TimeMs(time_ms)),
            Err(TimeError::Unreadable(_)) if !text.starts_with('@') => {
                Err(format!("{text:?} is neither an offset nor @TIME"))
            }
            Err(error) => Err(error.to_string()),
        }
    }

    fn is_at_or_before(self, offset: Offset, timestamp_ms: i64) -> bool {
        match self {
            Self::Offset(bound) => bound <= offset,
            Self::TimeMs(bound) => bound <= timestamp_ms,
        }
    }
}

/// Which records are shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Range {
    pub(super) from: Option<Bound>,
    pub(super) to: Option<Bound>,
}

impl Range {
    pub(super) fn has_record(&self, offset: Offset, timestamp_ms: i64) -> bool {
        self.from.is_none_or(|from| from.is_at_or_before(offset, timestamp_ms))
            && !self.to.is_some_and(|to| to.is_at_or_before(offset, timestamp_ms))
    }

    /// Whether a batch can contain a record in the range. Only its maximum timestamp is known.
    pub(super) fn may_touch(&self, header: &BatchHeader) -> bool {
        self.from.is_none_or(|from| from.is_at_or_before(header.last_offset(), header.max_timestamp_ms))
            && !self.to.is_some_and(|to| to.is_at_or_before(header.base_offset, i64::MIN))
    }

    /// Whether an intact batch is hidden because of the end in time. Its header lacks the earliest timestamp, so it is read.
    pub(super) fn hides(&self, batch: &BatchRef<'_>, scratch: &mut Scratch) -> bool {
        let reaches_end =
            matches!(self.to, Some(Bound::TimeMs(end_ms)) if end_ms <= batch.header.max_timestamp_ms);
        if !reaches_end {
            return false;
        }
        let Ok(mut records) = batch.records(&LIMITS, scratch) else { return false };
        while let Some(record) = records.next() {
            if record.ok().is_none_or(|record| self.has_record(record.offset, record.timestamp_ms)) {
                return false;
            }
        }
        true
    }

    /// Whether a message of magic 0 or 1, or one that is compressed in it, is in the range.
    pub(super) fn has_legacy(&self, message: &LegacyMessage<'_>, scratch: &mut Scratch) -> bool {
        let mut has_any = self.has_record(message.offset, message.timestamp_ms);
        if !has_any && self.to.is_some() {
            // One that cannot be decompressed is judged by its outside.
            let _ = message.for_each(&LIMITS, scratch, |inner| {
                has_any |= self.has_record(inner.offset, inner.timestamp_ms);
            });
        }
        has_any
    }

    /// The offsets that can be in the range.
    pub(super) fn offsets(&self) -> std::ops::Range<Offset> {
        let end = match self.to {
            Some(Bound::Offset(offset)) => offset,
            _ => Offset(i64::MAX),
        };
        self.first_offset().unwrap_or(Offset::ZERO)..end
    }

    /// The start of the range, if it is an offset.
    pub(super) fn first_offset(&self) -> Option<Offset> {
        match self.from {
            Some(Bound::Offset(offset)) => Some(offset),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_are_offsets_or_times() {
        assert_eq!(Bound::parse("12", 0), Ok(Bound::Offset(Offset(12))));
        assert_eq!(Bound::parse("@1970-01-01T00:00:01Z", 0), Ok(Bound::TimeMs(1_000)));
        assert_eq!(Bound::parse("@-1s", 5_000), Ok(Bound::TimeMs(4_000)));
        assert!(Bound::parse("twelve", 0).is_err());
        assert!(Bound::parse("@soon", 0).is_err());
    }

    #[test]
    fn the_end_is_left_out() {
        let range = Range { from: Some(Bound::Offset(Offset(3))), to: Some(Bound::TimeMs(100)) };
        assert!(range.has_record(Offset(3), 99));
        assert!(!range.has_record(Offset(2), 99));
        assert!(!range.has_record(Offset(3), 100));
        assert!(Range::default().has_record(Offset(0), i64::MAX));
    }
}

//! The targets of `groups reset`, and the resulting change for each partition.

use klamm_cli_base::times::{TimeError, parse_time};
use klamm_types::TopicPartition;
use serde::Serialize;

const EXPECTED: &str =
    "earliest, latest, current, an offset, or @TIME (@2026-01-01T00:00:00Z, @-15m) is expected";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    Earliest,
    Latest,
    /// The committed offset.
    Current,
    /// Kafka's `--to-current`: the committed offset, or the log end offset if there is none.
    CurrentOrLatest,
    Offset(i64),
    /// The first record at or after this time, or the log end offset if there is none.
    TimeMs(i64),
    /// Relative to the committed offset.
    Shift(i64),
}

impl Target {
    /// Parses `earliest`, `latest`, `current`, `N` or `@TIME`.
    pub(super) fn parse(text: &str, now_ms: i64) -> Result<Self, String> {
        match text {
            "earliest" | "beginning" => return Ok(Self::Earliest),
            "latest" | "end" => return Ok(Self::Latest),
            "current" => return Ok(Self::Current),
            _ => {}
        }
        if let Ok(offset @ 0..) = text.parse::<i64>() {
            return Ok(Self::Offset(offset));
        }
        if text.parse::<f64>().is_ok() {
            return Err(EXPECTED.to_owned());
        }
        match parse_time(text, now_ms) {
            Ok(time_ms) => Ok(Self::TimeMs(time_ms)),
            Err(TimeError::Unreadable(_)) if !text.starts_with('@') => Err(EXPECTED.to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct Change {
    pub(super) group: String,
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) current: Option<i64>,
    /// The new offset.
    pub(super) offset: i64,
    pub(super) metadata: String,
    pub(super) start: i64,
    pub(super) end: i64,
    /// Whether the requested offset was out of range.
    #[serde(skip)]
    pub(super) is_clamped: bool,
}

impl Change {
    /// Clamps `requested` to the log's range.
    pub(super) fn new(
        group: &str,
        partition: &TopicPartition,
        current: Option<i64>,
        requested: i64,
        (start, end): (i64, i64),
    ) -> Self {
        let offset = requested.clamp(start, end.max(start));
        Self {
            group: group.to_owned(),
            topic: partition.topic.to_string(),
            partition: partition.partition,
            current,
            offset,
            metadata: String::new(),
            start,
            end,
            is_clamped: offset != requested,
        }
    }
}

#[cfg(test)]
mod tests {
    use klamm_types::TopicName;

    use super::*;

    fn partition(topic: &str, number: i32) -> TopicPartition {
        TopicPartition::new(TopicName::new(topic).unwrap(), number)
    }

    #[test]
    fn targets_are_names_numbers_and_times() {
        for (text, target) in [
            ("earliest", Target::Earliest),
            ("end", Target::Latest),
            ("current", Target::Current),
            ("42", Target::Offset(42)),
            ("@-15m", Target::TimeMs(100_000)),
            ("@1970-01-01T00:00:01Z", Target::TimeMs(1_000)),
        ] {
            assert_eq!(Target::parse(text, 1_000_000), Ok(target), "{text}");
        }
        for bad in ["", "-5", "soon", "@", "@soon", "1e9"] {
            assert!(Target::parse(bad, 0).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn out_of_range_offsets_are_clamped() {
        let change = |requested| Change::new("g", &partition("t", 0), Some(7), requested, (5, 10));
        assert_eq!((change(3).offset, change(3).is_clamped), (5, true));
        assert_eq!((change(12).offset, change(12).is_clamped), (10, true));
        assert_eq!((change(10).offset, change(10).is_clamped), (10, false));
    }
}

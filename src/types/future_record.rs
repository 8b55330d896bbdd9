//! A record with a time in the future, at which deletion by age stops.

use std::fmt;

use jiff::Timestamp;

use crate::{Offset, TargetFlags, TopicPartition, suggest};

/// The default of `message.timestamp.after.max.ms`: clocks may differ by this much.
const SKEW_MS: i64 = 3_600_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FutureRecord {
    pub offset: Offset,
    pub timestamp_ms: i64,
    /// The log start offset from which deletion continues: after this record and the future ones that directly follow it.
    pub end_offset: Offset,
}

impl FutureRecord {
    /// The latest time that does not count as the future.
    pub fn limit_ms(now_ms: i64) -> i64 {
        now_ms.saturating_add(SKEW_MS)
    }

    pub fn way_out(&self, partition: &TopicPartition, target: &TargetFlags) -> String {
        let end = self.end_offset;
        let trim = suggest!("offsets trim {}:{}={} --execute", partition.topic, partition.partition, end);
        format!(
            "If that time is wrong, {} deletes it, and all other records before offset {end}",
            trim.at(target)
        )
    }
}

impl fmt::Display for FutureRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the record at offset {}, whose time is in the future ", self.offset)?;
        match Timestamp::from_millisecond(self.timestamp_ms) {
            Ok(time) => write!(f, "({time:.0})"),
            Err(_) => write!(f, "({} ms)", self.timestamp_ms),
        }
    }
}

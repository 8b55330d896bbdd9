//! Evidence of the log that a position belongs to.
//!
//! A restore, a promotion and an unclean election keep a topic's ID and reuse its offsets. Two copies that have diverged
//! can even have equal leader epochs and producer IDs, so a mark describes a record. Unlike a batch, a record is the same
//! after compaction and recompression, or else it is gone.

use klamm_record::{BatchRef, DecompressionLimits, RecordRef, Scratch, batches};
use serde::{Deserialize, Serialize};

use crate::producer::Delivery;

/// The last record before a position. That may be an aborted record, or a transaction marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Mark {
    pub offset: i64,
    /// A producer does not learn it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_epoch: Option<i32>,
    pub timestamp_ms: i64,
    /// CRC-32C of the key and the value.
    pub checksum: u32,
}

/// What a log has at the offset of a [`Mark`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comparison {
    Same,
    /// Retention, trimming or compaction has removed the record, or it cannot be read. That is no mismatch.
    Unknown,
    Different,
}

impl Mark {
    /// The last record of `bytes`, which are batches, below the offset `before`.
    pub fn last_in(bytes: &[u8], before: i64) -> Option<Self> {
        let earlier: Vec<BatchRef<'_>> =
            batches(bytes).map_while(Result::ok).take_while(|it| it.header.base_offset.0 < before).collect();
        earlier.iter().rev().find_map(|batch| Self::last_of(batch, before))
    }

    /// The last record of an acknowledged batch.
    pub fn of_delivery(delivery: &Delivery) -> Option<Self> {
        let delivered = delivery.outcome.as_ref().ok()?;
        let batch = BatchRef::first(&delivery.batch).ok()?;
        let sent = Self::last_of(&batch, i64::MAX)?;
        Some(Self {
            offset: delivered.base_offset? + i64::from(batch.header.last_offset_delta),
            leader_epoch: None,
            timestamp_ms: delivered.log_append_time_ms.unwrap_or(sent.timestamp_ms),
            checksum: sent.checksum,
        })
    }

    /// Compares the mark with the batches that a read from its offset has returned.
    pub fn compare(&self, bytes: &[u8]) -> Comparison {
        let mut all = batches(bytes).map_while(Result::ok);
        let Some(batch) = all.find(|it| it.header.next_offset().0 > self.offset) else {
            return Comparison::Unknown;
        };
        let epochs = self.leader_epoch.zip(epoch_of(&batch));
        let is_its_batch = batch.header.base_offset.0 <= self.offset && batch.header.has_or_had_records();
        if is_its_batch && epochs.is_some_and(|(marked, found)| marked != found) {
            return Comparison::Different;
        }
        match Self::last_of(&batch, self.offset + 1).filter(|found| found.offset == self.offset) {
            Some(found) if (found.timestamp_ms, found.checksum) == (self.timestamp_ms, self.checksum) => {
                Comparison::Same
            }
            Some(_) => Comparison::Different,
            None => Comparison::Unknown,
        }
    }

    fn last_of(batch: &BatchRef<'_>, before: i64) -> Option<Self> {
        let mut scratch = Scratch::new();
        let mut records = batch.records(&DecompressionLimits::default(), &mut scratch).ok()?;
        let last_offset = batch.header.last_offset().0.min(before - 1);
        let is_full = batch.header.record_count == batch.header.last_offset_delta + 1;
        let mut last = None;
        while let Some(record) = records.next() {
            let record = record.ok()?;
            if record.offset.0 > last_offset {
                break;
            }
            // After compaction, any record may turn out to be the last.
            if !is_full || record.offset.0 == last_offset {
                last = Some(Self::of_record(&record, epoch_of(batch)));
            }
        }
        last
    }

    fn of_record(record: &RecordRef<'_>, leader_epoch: Option<i32>) -> Self {
        let of_key = crc32c::crc32c(record.key.unwrap_or_default());
        Self {
            offset: record.offset.0,
            leader_epoch,
            timestamp_ms: record.timestamp_ms,
            checksum: crc32c::crc32c_append(of_key, record.value.unwrap_or_default()),
        }
    }
}

fn epoch_of(batch: &BatchRef<'_>) -> Option<i32> {
    Some(batch.header.leader_epoch.0).filter(|epoch| *epoch >= 0)
}

#[cfg(test)]
mod tests {
    use klamm_record::{BatchBuilder, Compression};
    use klamm_types::{LeaderEpoch, Offset};

    use super::*;

    fn batch(offset: i64, epoch: i32, timestamp_ms: i64, values: &[&str]) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::NONE).at(Offset(offset), LeaderEpoch(epoch));
        for value in values {
            builder.append(timestamp_ms, None, Some(value.as_bytes()), []);
        }
        builder.build().unwrap().to_vec()
    }

    #[test]
    fn a_mark_tells_another_record_at_its_offset_from_a_removed_one() {
        let log = [batch(10, 3, 7, &["a", "b", "c"]), batch(13, 3, 8, &["d"])].concat();
        assert_eq!(Mark::last_in(&log, 10), None);
        let mark = Mark::last_in(&log, 12).unwrap();
        assert_eq!((mark.offset, Mark::last_in(&log, 99).unwrap().offset), (11, 13));
        for (found, expected) in [
            (log, Comparison::Same),
            (batch(11, 3, 7, &["b"]), Comparison::Same),
            (batch(13, 4, 8, &["d"]), Comparison::Unknown),
            (Vec::new(), Comparison::Unknown),
            (batch(10, 3, 7, &["a", "x", "c"]), Comparison::Different),
            (batch(10, 3, 9, &["a", "b", "c"]), Comparison::Different),
            (batch(10, 4, 7, &["a", "b", "c"]), Comparison::Different),
        ] {
            assert_eq!(mark.compare(&found), expected);
        }
    }
}

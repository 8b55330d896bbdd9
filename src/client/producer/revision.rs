//! Rebuilds a batch without the records that the broker has named as invalid (KIP-467), so that they cost no other record.
//!
//! The broker has the last word: a producer need not be authorized to read a topic's limits, and their clocks can differ.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use klamm_protocol::phrases::{
    MISSING_KEY, TIMESTAMP_OUT_OF_RANGE, TIMESTAMP_TOO_EARLY, TIMESTAMP_TOO_LATE, has_any,
};
use klamm_record::{BatchBuilder, BatchRef, Compression, RecordRef};

use super::delivery::Tags;
use super::queue::{Batch, for_each_record, producer_of};

/// The reason for a timestamp that lies beyond one that the broker has rejected.
const BEYOND_REJECTED: &str = "its timestamp is out of range";

/// What becomes of a record that the broker rejects, by the reason. By default, its whole batch fails.
#[derive(Debug, Clone, Copy, Default)]
pub struct InvalidRecords {
    /// Does not apply to [generated](super::Producer::set_generated_time) timestamps.
    pub timestamp: InvalidTimestamp,
    /// Whether a record that lacks the key for a compacted topic fails by itself.
    pub skips_keyless: bool,
    /// Whether a record above `max.message.bytes` fails without failing its transaction.
    pub skips_too_large: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum InvalidTimestamp {
    #[default]
    FailBatch,
    Skip,
    /// The record gets the timestamp of the one before it in the batch, or else the current time.
    Replace,
}

/// A batch as it is to be sent again.
#[derive(Default)]
pub(super) struct Revision {
    /// Empty if no record is left.
    pub(super) bytes: Bytes,
    pub(super) tags: Tags,
    /// Each run of records that are left out for one reason, with that.
    pub(super) skipped: Vec<(Tags, String)>,
    /// The records that have got another timestamp, and the reason for the first.
    pub(super) retimed: Option<(Tags, String)>,
    /// Whether generated timestamps have been replaced by the current time.
    pub(super) is_renewed: bool,
}

/// What the broker's errors say about all records of the batch. It may name only the first hundred.
#[derive(Default)]
struct Faults<'a> {
    keyless: Option<&'a str>,
    /// The rejected timestamps.
    timestamps: BTreeMap<i64, &'a str>,
    /// Of those, the latest that is too early, and the earliest that is too late.
    too_early_ms: Option<i64>,
    too_late_ms: Option<i64>,
}

impl<'a> Faults<'a> {
    /// `None` if an error has an unknown reason.
    fn of(batch: &BatchRef<'_>, errors: &'a [(usize, String)]) -> Option<Self> {
        let mut errors: BTreeMap<usize, &str> =
            errors.iter().map(|(index, why)| (*index, why.as_str())).collect();
        let mut faults = Self::default();
        let mut index = 0;
        let read = for_each_record(batch, |record| {
            if errors.get(&index).is_some_and(|why| faults.add(record, why)) {
                errors.remove(&index);
            }
            index += 1;
        });
        (read.is_ok() && errors.is_empty()).then_some(faults)
    }

    /// A response has one error code for all records, so only the message gives each one's reason.
    fn add(&mut self, record: &RecordRef<'_>, why: &'a str) -> bool {
        let time_ms = record.timestamp_ms;
        if record.key.is_none() && is_about_missing_key(why) {
            self.keyless = Some(why);
            return true;
        }
        if !is_about_timestamp(why) {
            return false;
        }
        if why.contains(TIMESTAMP_TOO_LATE) {
            self.too_late_ms = Some(self.too_late_ms.map_or(time_ms, |known_ms| known_ms.min(time_ms)));
        } else if why.contains(TIMESTAMP_TOO_EARLY) {
            self.too_early_ms = self.too_early_ms.max(Some(time_ms));
        }
        self.timestamps.insert(time_ms, why);
        true
    }

    fn of_timestamp(&self, time_ms: i64) -> Option<&'a str> {
        let is_beyond = self.too_late_ms.is_some_and(|late_ms| time_ms > late_ms)
            || self.too_early_ms.is_some_and(|early_ms| (0..early_ms).contains(&time_ms));
        self.timestamps.get(&time_ms).copied().or(is_beyond.then_some(BEYOND_REJECTED))
    }
}

pub fn is_about_missing_key(why: &str) -> bool {
    has_any(why, &MISSING_KEY)
}

pub fn is_about_timestamp(why: &str) -> bool {
    why == BEYOND_REJECTED || has_any(why, &TIMESTAMP_OUT_OF_RANGE)
}

/// The broker's reason, if its errors show that it rejects `now_ms` too. No record is to blame for that.
pub(super) fn clock_skew<'a>(batch: &Batch, errors: &'a [(usize, String)], now_ms: i64) -> Option<&'a str> {
    let faults = Faults::of(&BatchRef::first(&batch.bytes()).ok()?, errors)?;
    faults.of_timestamp(now_ms)?;
    faults.timestamps.into_values().next()
}

impl Revision {
    /// Leaves out all records.
    pub(super) fn empty(batch: &Batch, why: String) -> Self {
        Self { skipped: vec![(batch.tags.clone(), why)], ..Self::default() }
    }

    /// `None` if the batch fails as a whole.
    pub(super) fn of(
        batch: &Batch,
        errors: &[(usize, String)],
        policy: InvalidRecords,
        compression: Compression,
        now_ms: i64,
    ) -> Option<Self> {
        let bytes = batch.bytes();
        let whole = BatchRef::first(&bytes).ok()?;
        let faults = Faults::of(&whole, errors)?;
        if errors.is_empty() || (faults.keyless.is_some() && !policy.skips_keyless) {
            return None;
        }
        let mut revision = Self::default();
        let mut builder = BatchBuilder::new(compression).by(producer_of(&whole.header));
        let mut tags = batch.tags.iter();
        let mut time_ms = now_ms;
        let generated_ms: BTreeSet<i64> = batch.generated_ms.iter().copied().collect();
        let read = for_each_record(&whole, |record| {
            let Some(tag) = tags.next() else { return };
            match (record.key, faults.keyless, faults.of_timestamp(record.timestamp_ms)) {
                (None, Some(why), _) => return revision.skip(tag, why),
                (.., Some(_)) if generated_ms.contains(&record.timestamp_ms) => {
                    time_ms = now_ms;
                    revision.is_renewed = true;
                }
                (.., Some(why)) if policy.timestamp == InvalidTimestamp::Skip => {
                    return revision.skip(tag, why);
                }
                (.., Some(why)) => {
                    revision.retimed.get_or_insert_with(|| (Tags::default(), why.to_owned())).0.push(tag);
                }
                (.., None) => time_ms = record.timestamp_ms,
            }
            builder.append(time_ms, record.key, record.value, record.headers.iter());
            revision.tags.push(tag);
        });
        read.ok()?;
        if revision.retimed.is_some() && policy.timestamp == InvalidTimestamp::FailBatch {
            return None;
        }
        if !builder.is_empty() {
            revision.bytes = builder.build().ok()?;
        }
        Some(revision)
    }

    fn skip(&mut self, tag: u64, why: &str) {
        let is_continued = |(tags, reason): &(Tags, String)| {
            reason == why && tags.runs().next_back().is_some_and(|run| run.end == tag)
        };
        let (mut tags, why) = self
            .skipped
            .pop_if(|last| is_continued(last))
            .unwrap_or_else(|| (Tags::default(), why.to_owned()));
        tags.push(tag);
        self.skipped.push((tags, why));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_phrases_of_brokers_reject_a_timestamp() {
        let mut builder = BatchBuilder::new(Compression::NONE);
        builder.append(5, None, Some(b"v"), []);
        let bytes = builder.build().unwrap();
        let batch = BatchRef::first(&bytes).unwrap();
        let is_known = |why: &str| Faults::of(&batch, &[(0, why.to_owned())]).is_some();
        assert!(is_known(
            "its timestamp 5 is out of range: it may be at most 1 hour behind the broker's clock"
        ));
        assert!(is_known(
            "Timestamp 5 of message with offset 0 is out of range. The timestamp should be within [7, 9]"
        ));
        assert!(!is_known("schema 9 is not registered under timestamps-value"));
        assert!(!is_known("schema 9 is not registered under message.timestamp.after.max.ms-value"));
    }
}

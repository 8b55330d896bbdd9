//! The counts of one audited producer or consumer. Records are bucketed by topic and by the minute of their own
//! timestamps, so both sides choose the same bucket however far the consumer lags. Performs no I/O.

use std::collections::{BTreeMap, HashMap};

use serde::{Deserialize, Serialize};

pub(crate) const BUCKET_MS: i64 = 60_000;
/// The format version of the records in the audit topic.
pub(crate) const VERSION: u32 = 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Side {
    /// Records that were acknowledged.
    Produced,
    /// Records that were read.
    Consumed,
}

/// The first offset, the last offset and the record count of one partition in a bucket.
pub(crate) type Span = (i64, i64, u64);

/// One record of the audit topic: a session's running total for one bucket or, without `counted`, a heartbeat or
/// closing record. Times are epoch milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Count {
    /// [`VERSION`].
    pub(crate) audit: u32,
    pub(crate) side: Side,
    /// The value of `--audit-as`, or its default.
    pub(crate) name: String,
    /// A random id for one run of a command.
    pub(crate) session: String,
    /// When the session started.
    pub(crate) since: i64,
    /// When this record was written.
    pub(crate) at: i64,
    /// The session has ended and all its counts were written.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) closed: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) counted: Option<Counted>,
}

/// A bucket of a topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Counted {
    pub(crate) topic: String,
    /// The start of the bucket.
    pub(crate) bucket: i64,
    #[serde(rename = "counts")]
    pub(crate) bucket_counts: Bucket,
}

/// What a session has counted in a bucket.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Bucket {
    pub(crate) count: u64,
    /// Records that may or may not be in the log, because no response arrived.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) unknown: u64,
    /// Records that were counted more than a minute after the bucket's end.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) late: u64,
    /// A sum of hashes of each record's partition and offset, equal for equal sets of records. `None` if an offset is
    /// unknown.
    pub(crate) digest: Option<String>,
    pub(crate) offsets: BTreeMap<i32, Span>,
    #[serde(skip)]
    sum: u64,
    #[serde(skip)]
    without_offset: u64,
    #[serde(skip)]
    is_changed: bool,
}

impl Bucket {
    /// An upper bound on the number of records.
    pub(crate) fn size(&self) -> u64 {
        self.count.saturating_add(self.unknown)
    }
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(count: &u64) -> bool {
    *count == 0
}

#[derive(Debug, Default)]
pub(crate) struct Tally {
    topics: HashMap<String, BTreeMap<i64, Bucket>>,
}

impl Tally {
    /// Counts a record, given its partition and, if known, its offset.
    pub(crate) fn count(
        &mut self,
        topic: &str,
        partition: i32,
        offset: Option<i64>,
        timestamp_ms: i64,
        now_ms: i64,
    ) {
        let (bucket, is_late) = self.bucket(topic, timestamp_ms, now_ms);
        bucket.count += 1;
        bucket.late += u64::from(is_late);
        match offset {
            Some(offset) => {
                bucket.sum = bucket.sum.wrapping_add(digest_of(partition, offset));
                let span = bucket.offsets.entry(partition).or_insert((offset, offset, 0));
                *span = (span.0.min(offset), span.1.max(offset), span.2 + 1);
            }
            None => bucket.without_offset += 1,
        }
    }

    /// Counts a record whose delivery outcome is unknown.
    pub(crate) fn unknown(&mut self, topic: &str, timestamp_ms: i64, now_ms: i64) {
        self.bucket(topic, timestamp_ms, now_ms).0.unknown += 1;
    }

    fn bucket(&mut self, topic: &str, timestamp_ms: i64, now_ms: i64) -> (&mut Bucket, bool) {
        if !self.topics.contains_key(topic) {
            self.topics.insert(topic.to_owned(), BTreeMap::new());
        }
        let begins = timestamp_ms.div_euclid(BUCKET_MS).saturating_mul(BUCKET_MS);
        let bucket = self.topics.entry(topic.to_owned()).or_default().entry(begins).or_default();
        bucket.is_changed = true;
        (bucket, now_ms >= begins.saturating_add(2 * BUCKET_MS))
    }

    /// The buckets that changed since the last call.
    pub(crate) fn changed(&mut self) -> Vec<Counted> {
        let mut changed = Vec::new();
        for (topic, buckets) in &mut self.topics {
            for (begins, bucket) in buckets.iter_mut().filter(|(_, bucket)| bucket.is_changed) {
                bucket.is_changed = false;
                let mut bucket_counts = bucket.clone();
                bucket_counts.digest = (bucket.without_offset == 0).then(|| format!("{:016x}", bucket.sum));
                changed.push(Counted { topic: topic.clone(), bucket: *begins, bucket_counts });
            }
        }
        changed.sort_by(|one, other| (&one.topic, one.bucket).cmp(&(&other.topic, other.bucket)));
        changed
    }
}

/// Hashes a partition and offset. Sums over different sets collide with a probability of 2^-64.
fn digest_of(partition: i32, offset: i64) -> u64 {
    let mix = |mut z: u64| {
        z = z.wrapping_add(0x9e37_79b9_7f4a_7c15);
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    };
    mix(mix(u64::from(partition.cast_unsigned())) ^ offset.cast_unsigned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_ends_come_to_the_same_in_any_order_and_a_lost_record_shows() {
        let mut one = Tally::default();
        let mut other = Tally::default();
        let records: Vec<(i32, i64, i64)> = (0..100).map(|n| ((n % 3) as i32, n, n * 1_000)).collect();
        for &(partition, offset, at) in &records {
            one.count("t", partition, Some(offset), at, at);
        }
        for &(partition, offset, at) in records.iter().rev() {
            other.count("t", partition, Some(offset), at, 1_000_000);
        }
        let one = one.changed();
        let other = other.changed();
        assert_eq!(
            one.iter().map(|c| (c.bucket, c.bucket_counts.count)).collect::<Vec<_>>(),
            [(0, 60), (60_000, 40)]
        );
        for (one, other) in one.iter().zip(&other) {
            assert_eq!(one.bucket_counts.digest, other.bucket_counts.digest);
            assert_eq!(one.bucket_counts.offsets, other.bucket_counts.offsets);
            assert_eq!((one.bucket_counts.late, other.bucket_counts.late), (0, other.bucket_counts.count));
        }
        let mut third = Tally::default();
        for &(partition, offset, at) in &records[..60] {
            // One record twice instead of another.
            third.count("t", partition, Some(if offset == 8 { 5 } else { offset }), at, at);
        }
        assert_ne!(third.changed()[0].bucket_counts.digest, one[0].bucket_counts.digest);
    }

    #[test]
    fn only_changed_buckets_are_reported_again_and_an_unknown_offset_leaves_no_digest() {
        let mut tally = Tally::default();
        tally.count("t", 0, Some(1), 5, 5);
        assert_eq!(tally.changed().len(), 1);
        assert_eq!(tally.changed(), []);
        tally.count("t", 0, None, 6, 6);
        tally.unknown("t", 7, 7);
        let [changed] = tally.changed().try_into().unwrap();
        assert_eq!((changed.bucket_counts.count, changed.bucket_counts.unknown), (2, 1));
        assert_eq!(changed.bucket_counts.digest, None);
    }

    #[test]
    fn written_values_read_back_unchanged() {
        let mut tally = Tally::default();
        tally.count("t", 4, Some(1), 5, 5);
        let count = Count {
            audit: VERSION,
            side: Side::Consumed,
            name: "n".into(),
            session: "s".into(),
            since: 1,
            at: 2,
            closed: false,
            counted: tally.changed().pop(),
        };
        let text = serde_json::to_string(&count).unwrap();
        let read: Count = serde_json::from_str(&text).unwrap();
        assert_eq!(read.counted.as_ref().map(|c| c.bucket_counts.offsets[&4]), Some((1, 1, 1)), "{text}");
        let ended = Count { closed: true, counted: None, ..count };
        let text = serde_json::to_string(&ended).unwrap();
        assert_eq!(serde_json::from_str::<Count>(&text).unwrap(), ended, "{text}");
    }
}

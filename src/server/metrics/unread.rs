//! How long groups have let the next record wait, in the partitions that this broker leads.
//!
//! A group is as late as the oldest record is old that it has still to read: no marker, and nothing that a transaction took
//! back. A batch is looked up as for a consumer's fetch, and its header is read without the partition's lock. What was found
//! holds for as long as the group stays where it is, so that groups that nobody runs any more cost nothing.

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::Str;
use klamm_record::{BATCH_HEADER_SIZE, BatchHeader, BatchRef, InflateLimits, Scratch, TimestampType};
use klamm_replication::Partition;
use klamm_storage::{AbortedTransaction, Region};
use klamm_types::{LeaderEpoch, Offset, Uuid};
use parking_lot::Mutex;

use crate::core::Core;

/// Looking for records ends here, for one page: who is left has no value on it.
const PATIENCE: Duration = Duration::from_secs(1);
/// Who has passed over so many batches has found no record.
const BATCHES_MAX: usize = 64;
/// The header speaks for all records of a batch that are no further apart.
const SPAN_MS_MAX: i64 = 100;

/// Where a group goes on to read.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Place {
    pub topic: Str,
    pub partition: i32,
    pub offset: i64,
}

/// What is behind a place.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Found {
    /// The timestamp of the first record, since 1970; `None` where no record is left.
    pub written_ms: Option<i64>,
    /// The life of the partition in which it stays so; `None` where it may change.
    stays_in: Option<(Uuid, LeaderEpoch)>,
}

/// What was found for the last page.
#[derive(Debug, Default)]
pub struct Unread(Mutex<Arc<HashMap<Place, Found>>>);

impl Unread {
    /// Looks behind `places`. They come in any order, so that each has its turn where there are too many.
    pub fn look(&self, core: &Core, places: HashSet<Place>) -> Arc<HashMap<Place, Found>> {
        let known = Arc::clone(&self.0.lock());
        let deadline = core.clock.elapsed() + PATIENCE;
        let look = |place: Place| {
            let partition = core.partitions.topic(&place.topic)?.partition(place.partition).cloned()?;
            let life = (partition.topic_id(), partition.leader_epoch());
            let found = match known.get(&place).filter(|found| found.stays_in == Some(life)) {
                Some(found) => *found,
                None if core.clock.elapsed() >= deadline => return None,
                None => find(&partition, life, Offset(place.offset))?,
            };
            Some((place, found))
        };
        let found: Arc<HashMap<Place, Found>> = Arc::new(places.into_iter().filter_map(look).collect());
        *self.0.lock() = Arc::clone(&found);
        found
    }
}

/// The first record at `from` or behind it; `None` where nobody knows.
fn find(partition: &Partition, life: (Uuid, LeaderEpoch), from: Offset) -> Option<Found> {
    // Compaction may take the record away.
    let stays_in = (!partition.config().cleanup_policy.compact).then_some(life);
    let mut from = from;
    for _ in 0..BATCHES_MAX {
        let (batch, aborted) = partition
            .with_led_log(-1, |log| {
                from = from.max(log.log_start_offset());
                let slice = log.read(from, log.high_watermark(), 1, true)?;
                let aborted = log.aborted_transactions(from, slice.upper_bound)?;
                log.spare_files();
                Ok((slice.region, aborted))
            })
            .ok()?;
        if batch.is_empty() {
            return Some(Found { written_ms: None, stays_in: None });
        }
        let header = BatchHeader::parse(&beginning(&batch).ok()?).ok()?;
        let has_records = !header.is_control() && !is_aborted(&header, &aborted);
        if has_records && let Some(written_ms) = first_timestamp(header, &batch, from)? {
            return Some(Found { written_ms: Some(written_ms), stays_in });
        }
        from = header.next_offset();
    }
    None
}

/// The header alone: a batch may be large.
fn beginning(batch: &Region) -> io::Result<bytes::Bytes> {
    let len = batch.len().min(BATCH_HEADER_SIZE);
    match batch {
        Region::File { file, position, .. } => {
            Region::File { file: Arc::clone(file), position: *position, len }.read()
        }
        Region::Bytes(bytes) => Ok(bytes.slice(..len)),
    }
}

fn is_aborted(header: &BatchHeader, aborted: &[AbortedTransaction]) -> bool {
    header.is_transactional()
        && aborted.iter().any(|one| {
            one.producer_id == header.producer_id
                && (one.first_offset..=one.last_offset).contains(&header.base_offset)
        })
}

/// The timestamp of the first record of a batch at `from` or behind it; `None` inside where it has none, and outside where it
/// cannot be read.
fn first_timestamp(header: BatchHeader, batch: &Region, from: Offset) -> Option<Option<i64>> {
    let is_whole =
        header.record_count == header.last_offset_delta + 1 && header.delete_horizon_ms().is_none();
    let is_stamped = header.timestamp_type() == TimestampType::LogAppendTime;
    if is_whole && (is_stamped || header.max_timestamp_ms - header.base_timestamp_ms <= SPAN_MS_MAX) {
        return Some(Some(if is_stamped { header.max_timestamp_ms } else { header.base_timestamp_ms }));
    }
    let bytes = batch.read().ok()?;
    let mut scratch = Scratch::new();
    let mut records =
        BatchRef { header, bytes: &bytes }.records(&InflateLimits::default(), &mut scratch).ok()?;
    while let Some(record) = records.next() {
        let record = record.ok()?;
        if record.offset >= from {
            return Some(Some(record.timestamp_ms));
        }
    }
    Some(None)
}

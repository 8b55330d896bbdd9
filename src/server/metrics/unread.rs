//! Consumer lag in seconds, for the partitions that this broker leads.
//!
//! The lag is the age of the first record that a group has yet to read, skipping markers and aborted records. The batch
//! is located as for a fetch, and its header is read without the partition's lock. The result is cached while the
//! committed offset stays the same, so that abandoned groups cost nothing.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::Str;
use klamm_record::{BATCH_HEADER_SIZE, BatchHeader, BatchRef, DecompressionLimits, Scratch, TimestampType};
use klamm_replication::{Isolation, Partition, PartitionError};
use klamm_storage::{AbortedTransaction, ReadError, Region};
use klamm_types::{LeaderEpoch, Offset, Order as _, Uuid};
use parking_lot::Mutex;

use crate::core::Core;

/// The time budget for one scrape. Offsets that are not reached have no value in it.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The search stops after skipping this many batches.
const BATCHES_MAX: usize = 64;
/// If a batch's timestamps span no more than this, the header stands for all its records.
const SPAN_MS_MAX: i64 = 100;
/// Stands for the timestamp where no record is left. As any time in the future, it gives no lag.
const NO_RECORD_MS: i64 = i64::MAX;

/// Committed offsets by topic and partition.
pub type CommittedOffsets = HashMap<(Str, i32), Vec<i64>>;
pub type NextRecords = Arc<HashMap<(Str, i32), Timestamps>>;

/// The timestamp of the next record at each committed offset of one partition.
#[derive(Debug)]
pub struct Timestamps {
    /// The topic id and leader epoch for which they can be cached; `None` if they may change.
    stay_in: Option<(Uuid, LeaderEpoch)>,
    /// Sorted by offset. There can be hundreds of thousands on a broker.
    by_offset: Vec<(i64, i64)>,
}

impl Timestamps {
    pub fn at(&self, offset: i64) -> Option<i64> {
        let index = self.by_offset.binary_search_by_key(&offset, |(offset, _)| *offset).ok()?;
        Some(self.by_offset[index].1)
    }
}

/// The results of the previous scrape.
#[derive(Debug, Default)]
pub struct Unread(Mutex<NextRecords>);

impl Unread {
    /// Finds the first record at each of `offsets`. The order of partitions is random, so that all get a turn if the time
    /// budget is too small.
    pub fn look(&self, core: &Core, offsets: CommittedOffsets) -> NextRecords {
        let known = Arc::clone(&self.0.lock());
        let deadline = core.clock.elapsed() + TIMEOUT;
        let mut found = HashMap::new();
        for (key, offsets) in offsets {
            let Ok(partition) = core.partition_as_broker(&key.0, key.1) else { continue };
            let timestamps = look_in(core, &partition, offsets, known.get(&key), deadline);
            found.insert(key, timestamps);
        }
        let found = Arc::new(found);
        *self.0.lock() = Arc::clone(&found);
        found
    }
}

fn look_in(
    core: &Core,
    partition: &Arc<Partition>,
    mut offsets: Vec<i64>,
    known: Option<&Timestamps>,
    deadline: Duration,
) -> Timestamps {
    let life = (partition.topic_id(), partition.leader_epoch());
    let known = known.filter(|known| known.stay_in == Some(life));
    offsets.order();
    offsets.dedup();
    let mut by_offset = Vec::with_capacity(offsets.len());
    for offset in offsets {
        let written_ms = match known.and_then(|known| known.at(offset)) {
            Some(written_ms) if written_ms != NO_RECORD_MS => Some(written_ms),
            _ if core.clock.elapsed() >= deadline => None,
            _ => find(core, partition, Offset(offset)),
        };
        by_offset.extend(written_ms.map(|written_ms| (offset, written_ms)));
    }
    // Compaction may remove a record.
    let stay_in = (!partition.config().cleanup_policy.compact).then_some(life);
    Timestamps { stay_in, by_offset }
}

/// The timestamp of the first record at or after `from`; `None` if it cannot be determined.
fn find(core: &Core, partition: &Arc<Partition>, from: Offset) -> Option<i64> {
    let mut from = from;
    for _ in 0..BATCHES_MAX {
        let local = partition.with_leader_log(-1, |log| {
            from = from.max(log.log_start_offset());
            let slice = log.read(from, log.high_watermark(), 1, true)?;
            let aborted = log.aborted_transactions(from, slice.upper_bound)?;
            Ok((slice.region, aborted))
        });
        let (batch, aborted) = match local {
            // The first scrape starts the read, and a later one gets the record.
            Err(PartitionError::Read(ReadError::NotLocal { .. })) => {
                let records = core.remote.read(partition, Isolation::Committed, from, (1, true))?.ok()?;
                (Region::Bytes(records.bytes), records.aborted)
            }
            local => local.ok()?,
        };
        if batch.is_empty() {
            return Some(NO_RECORD_MS);
        }
        let header = BatchHeader::parse(&beginning(&batch).ok()?).ok()?;
        let has_records = !header.is_control() && !is_aborted(&header, &aborted);
        if has_records && let Some(written_ms) = first_timestamp(header, &batch, from)? {
            return Some(written_ms);
        }
        from = header.next_offset();
    }
    None
}

/// Reads only the header, because the batch may be large.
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

/// The timestamp of the batch's first record at or after `from`. `Some(None)` if there is none, `None` if the batch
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
        BatchRef { header, bytes: &bytes }.records(&DecompressionLimits::default(), &mut scratch).ok()?;
    while let Some(record) = records.next() {
        let record = record.ok()?;
        if record.offset >= from {
            return Some(Some(record.timestamp_ms));
        }
    }
    Some(None)
}

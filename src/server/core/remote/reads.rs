//! Reads of remote records. The first request for an offset starts the read and gets nothing; the partition's waiters are woken
//! when the records are in memory.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use klamm_config::MemoryLimit;
use klamm_log_reader::LogReader;
use klamm_protocol::ApiError;
use klamm_replication::{Isolation, Partition, PartitionError};
use klamm_storage::scan::ScannedBatch;
use klamm_storage::{AbortedTransaction, Log, StorageError};
use klamm_types::{Offset, Throttle, task};

use super::{RemoteLogs, TierError, key_of};

/// A chunk has this size, or one larger batch.
const CHUNK_BYTES: usize = 1 << 20;
const BYTES_MAX: usize = 48 << 20;
/// After this time, a chunk that nobody has taken gives way to others.
const ABANDONED_AFTER: Duration = Duration::from_secs(10);
const IDLE_MAX: Duration = Duration::from_secs(120);

/// Whole batches.
#[derive(Debug, Clone, Default)]
pub(crate) struct RemoteRecords {
    pub bytes: Bytes,
    /// Only with `read_committed`.
    pub aborted: Vec<AbortedTransaction>,
}

struct Chunk {
    /// A weak pointer keeps the address from being used again.
    partition: std::sync::Weak<Partition>,
    isolation: Isolation,
    /// One offset until it has been read.
    offsets: Range<Offset>,
    records: Option<Result<RemoteRecords, ApiError>>,
    is_taken: bool,
    used_at: Duration,
}

impl Chunk {
    fn is_of(&self, partition: &Arc<Partition>, isolation: Isolation) -> bool {
        self.partition.as_ptr() == Arc::as_ptr(partition) && self.isolation == isolation
    }

    fn weight(&self) -> usize {
        self.records.iter().flatten().map(|it| it.bytes.len()).sum::<usize>().max(CHUNK_BYTES)
    }
}

pub(super) struct Chunks {
    bytes_max: usize,
    all: Vec<Chunk>,
    throttle: Throttle,
}

impl Chunks {
    pub(super) fn within(memory: MemoryLimit) -> Self {
        let bytes_max = memory.scaled(BYTES_MAX).max(4 * CHUNK_BYTES);
        Self { bytes_max, all: Vec::new(), throttle: Throttle::default() }
    }

    pub(super) fn drop_idle(&mut self, now: Duration) {
        self.all.retain(|it| it.records.is_none() || now.saturating_sub(it.used_at) < IDLE_MAX);
    }

    /// Returns whether there is room for another chunk.
    fn make_room(&mut self, now: Duration) -> bool {
        while self.all.iter().map(Chunk::weight).sum::<usize>() + CHUNK_BYTES > self.bytes_max {
            let is_spare = |it: &Chunk| {
                it.records.is_some() && (it.is_taken || now.saturating_sub(it.used_at) > ABANDONED_AFTER)
            };
            let spare = self.all.iter().enumerate().filter(|(_, it)| is_spare(it));
            let Some((oldest, _)) = spare.min_by_key(|(_, it)| it.used_at) else { return false };
            self.all.swap_remove(oldest);
        }
        true
    }
}

impl RemoteLogs {
    /// The batches from the one that contains `from` on, up to `bytes_max` or else the first. `None` if they are not in memory
    /// yet. Without `at_least_one`, a first batch that is too large is left out.
    pub(crate) fn read(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        isolation: Isolation,
        from: Offset,
        (bytes_max, at_least_one): (usize, bool),
    ) -> Option<Result<RemoteRecords, ApiError>> {
        let now = self.clock.elapsed();
        let mut chunks = self.chunks.lock();
        let Some(index) =
            chunks.all.iter().position(|it| it.is_of(partition, isolation) && it.offsets.contains(&from))
        else {
            chunks
                .all
                .retain(|it| !(it.is_of(partition, isolation) && it.is_taken && it.offsets.end == from));
            if chunks.make_room(now) {
                self.begin_read(&mut chunks, partition, isolation, from);
            }
            return None;
        };
        let chunk = &mut chunks.all[index];
        chunk.used_at = now;
        let records = match chunk.records.as_ref()? {
            Ok(records) => records.part(from, bytes_max, at_least_one),
            Err(error) => {
                let error = error.clone();
                chunks.all.swap_remove(index);
                return Some(Err(error));
            }
        };
        chunk.is_taken |= !records.bytes.is_empty();
        Some(Ok(records))
    }

    fn begin_read(
        self: &Arc<Self>,
        chunks: &mut Chunks,
        partition: &Arc<Partition>,
        isolation: Isolation,
        from: Offset,
    ) {
        let now = self.clock.elapsed();
        let offsets = from..from.next();
        let weak = Arc::downgrade(partition);
        chunks.all.push(Chunk {
            partition: weak,
            isolation,
            offsets,
            records: None,
            is_taken: false,
            used_at: now,
        });
        let (this, partition) = (Arc::clone(self), Arc::clone(partition));
        task::spawn(async move {
            let read =
                this.run(&partition, move |this, partition| this.load(partition, isolation, from)).await;
            let bytes = read.as_ref().map_or(0, |(records, _)| records.bytes.len() as u64);
            this.counts.fetched_bytes.fetch_add(bytes, Ordering::Relaxed);
            let rate = this.fetch_rate.load(Ordering::Relaxed);
            if rate < i64::MAX {
                let delay = this.chunks.lock().throttle.delay_for(bytes, rate as f64, this.clock.elapsed());
                this.clock.wait(delay).await;
            }
            this.finish_read(&partition, isolation, from, read);
        });
    }

    fn finish_read(
        &self,
        partition: &Arc<Partition>,
        isolation: Isolation,
        from: Offset,
        read: Result<(RemoteRecords, Offset), ApiError>,
    ) {
        let mut chunks = self.chunks.lock();
        let is_this =
            |it: &Chunk| it.is_of(partition, isolation) && it.offsets.start == from && it.records.is_none();
        let Some(index) = chunks.all.iter().position(is_this) else { return };
        let chunk = &mut chunks.all[index];
        chunk.used_at = self.clock.elapsed();
        match read {
            // The log has changed meanwhile. Waking the waiters would have them ask again at once.
            Ok((records, _)) if records.bytes.is_empty() => return drop(chunks.all.swap_remove(index)),
            Ok((records, end)) => (chunk.offsets.end, chunk.records) = (end, Some(Ok(records))),
            Err(error) => chunk.records = Some(Err(error)),
        }
        drop(chunks);
        partition.notify_visible();
    }

    /// Also returns the offset after the records. Blocks.
    fn load(
        &self,
        partition: &Partition,
        isolation: Isolation,
        from: Offset,
    ) -> Result<(RemoteRecords, Offset), TierError> {
        let key = key_of(partition);
        // Every transaction below this limit has its marker in one of the tiers already.
        let (local_start, limit) =
            partition.peek_log(|log| (log.local_log_start_offset(), isolation.limit_in(log)));
        let remote = self.log(&key, local_start)?;
        let manifest = remote.manifest();
        let mut bytes = None;
        if from.0 < manifest.start_offset && self.is_read_only {
            // No round of the tier will tell this log that they have expired.
            let start = Offset(manifest.start_offset).min(local_start);
            partition.with_log(-1, |log| Ok(log.delete_records_before(start)?))?;
        }
        if from.0 < manifest.start_offset || from >= local_start.min(limit) {
            return Ok((RemoteRecords::default(), from));
        }
        let mut slots = manifest.slot_of(from)..manifest.slot_of(local_start.previous()) + 1;
        while let Some(slot) = slots.next().filter(|_| bytes.is_none()) {
            bytes = LogReader::new(Arc::new(remote.only(slot)))
                .cursor(from)
                .read(CHUNK_BYTES, local_start.min(limit))?;
        }
        // Before the topic was tiered, compaction may have removed the last remote offsets.
        let bytes = bytes.map_or_else(|| partition.with_log(-1, |log| first_local(log, limit)), Ok)?;
        let (len, end) = ScannedBatch::all_in(&bytes)
            .fold((0, from), |(len, _), (it, _)| (len + it.size, it.last_offset.next()));
        let mut aborted = Vec::new();
        if isolation == Isolation::Committed {
            let look = |log: &mut Log| {
                let local_start = log.local_log_start_offset();
                Ok((local_start, log.aborted_transactions(local_start.max(from), end)?))
            };
            let (local_start, local) = partition.with_log(-1, look)?;
            aborted = self.log(&key, local_start)?.aborted_transactions(&(from..end), local_start)?;
            aborted.extend(local);
        }
        Ok((RemoteRecords { bytes: bytes.slice(..len as usize), aborted }, end))
    }
}

fn first_local(log: &Log, limit: Offset) -> Result<Bytes, PartitionError> {
    let region = log.read(log.local_log_start_offset(), limit, 1, true)?.region;
    Ok(region.read().map_err(StorageError::io("read a segment of", log.dir()))?)
}

impl RemoteRecords {
    fn part(&self, from: Offset, bytes_max: usize, at_least_one: bool) -> Self {
        let (mut range, mut offsets) = (0..0, from..from);
        for (batch, bytes) in ScannedBatch::all_in(&self.bytes) {
            if batch.last_offset < from {
                range = range.end + bytes.len()..range.end + bytes.len();
                continue;
            }
            if range.len() + bytes.len() > bytes_max && !(at_least_one && range.is_empty()) {
                break;
            }
            range.end += bytes.len();
            offsets.end = batch.last_offset.next();
        }
        let overlaps =
            |it: &&AbortedTransaction| it.first_offset < offsets.end && it.last_offset >= offsets.start;
        Self {
            bytes: self.bytes.slice(range),
            aborted: self.aborted.iter().filter(overlaps).copied().collect(),
        }
    }
}

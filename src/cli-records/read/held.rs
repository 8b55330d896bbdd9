//! Records that wait to be printed in order of time.
//!
//! They are kept in runs: sorted pieces of one partition, in the encoding of an uncompressed batch, so that a record
//! takes a few bytes more than its contents. A heap over the runs' first records yields the oldest of all.

use std::cmp::{Ordering, Reverse};
use std::collections::binary_heap::PeekMut;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use bytes::Bytes;
use klamm_cli_base::render::LogRecord;
use klamm_client::{Fetched, ReadState};
use klamm_record::{
    BATCH_HEADER_SIZE, BatchBuilder, BatchError, BatchHeader, BatchRef, Compression, DecompressionLimits,
    RecordRef, Scratch, TimestampType,
};
use klamm_types::TopicPartition;

/// A run ends with the record that exceeds this size.
const RUN_BYTES: usize = 64 << 10;

/// A topic and a partition, as [`Fetched`] has them.
pub(crate) type PartitionId = (Arc<str>, i32);

pub(crate) fn id_of(partition: &TopicPartition) -> PartitionId {
    (partition.topic.as_str().into(), partition.partition)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    /// By timestamp alone.
    Timestamp,
    /// Each partition in the order of its log, and the partitions merged by timestamp.
    Merged,
}

/// A record's position in the output.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    /// Its timestamp or, with [`Order::Merged`], the nearest time that keeps it in the order of its log.
    pub(crate) time_ms: i64,
    pub(crate) partition_id: PartitionId,
    pub(super) offset: i64,
}

/// What [`Held::add`] has seen.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Added {
    pub(crate) selected: u64,
    /// The highest timestamp, whether or not its record was selected.
    pub(crate) newest_ms: Option<i64>,
    /// The time of the last record, selected or not. No selected record is ranked after it.
    pub(crate) reached_ms: Option<i64>,
}

pub(crate) struct Held {
    order: Order,
    /// Beyond this many records, the oldest are dropped.
    count_max: usize,
    count: usize,
    bytes: usize,
    runs: BinaryHeap<Reverse<Box<Run>>>,
    partitions: BTreeMap<PartitionId, Partition>,
    scratch: Scratch,
}

struct Partition {
    /// The times between which the next record is ranked.
    floor_ms: i64,
    ceiling_ms: i64,
    /// The lowest time at which a record was ranked.
    lowest_ms: i64,
    bytes: usize,
    has_dropped: bool,
}

impl Default for Partition {
    fn default() -> Self {
        Self { floor_ms: i64::MIN, ceiling_ms: i64::MAX, lowest_ms: i64::MAX, bytes: 0, has_dropped: false }
    }
}

struct Run {
    /// That of its first record.
    rank: Rank,
    ceiling_ms: i64,
    /// Without its batches.
    origin: Fetched,
    /// The fields that the records' batches share, and the offset and timestamp that the records are relative to.
    header: BatchHeader,
    /// The records begin [`BATCH_HEADER_SIZE`] bytes after `at`.
    bytes: Vec<u8>,
    at: usize,
    left: usize,
}

/// A run that is being filled.
struct OpenRun {
    header: BatchHeader,
    builder: BatchBuilder,
    /// Each record's timestamp and bytes.
    records: Vec<(i64, Range<usize>)>,
    last_offset: i64,
}

impl Held {
    pub(crate) fn new(order: Order, count_max: usize) -> Self {
        Self {
            order,
            count_max,
            count: 0,
            bytes: 0,
            runs: BinaryHeap::new(),
            partitions: BTreeMap::new(),
            scratch: Scratch::new(),
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.count >= self.count_max
    }

    /// Whether no record is ever dropped.
    pub(super) fn keeps_all(&self) -> bool {
        self.count_max == usize::MAX
    }

    /// The memory in use.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn bytes_of(&self, partition_id: &PartitionId) -> usize {
        self.partitions.get(partition_id).map_or(0, |partition| partition.bytes)
    }

    /// Whether a record of the partition was too old to be kept.
    pub(crate) fn has_dropped(&self, partition_id: &PartitionId) -> bool {
        self.partitions.get(partition_id).is_some_and(|partition| partition.has_dropped)
    }

    /// Announces that the records added from now on precede, in their logs, those added so far.
    pub(crate) fn begin_earlier(&mut self) {
        for partition in self.partitions.values_mut().filter(|_| self.order == Order::Merged) {
            partition.floor_ms = i64::MIN;
            partition.ceiling_ms = partition.lowest_ms;
        }
    }

    /// Adds the records of `fetched` that `selects` accepts. Those outside `times_ms` have no effect on the order, since
    /// the reader may have skipped them.
    pub(super) fn add<E: From<(i64, BatchError)>>(
        &mut self,
        fetched: &Fetched,
        reading: &mut ReadState,
        times_ms: Option<&Range<i64>>,
        mut selects: impl FnMut(LogRecord<'_>) -> Result<bool, E>,
    ) -> Result<Added, E> {
        let mut added = Added::default();
        let mut open = None::<OpenRun>;
        let _ = fetched.read(reading, |batch, record| {
            if times_ms.is_some_and(|times_ms| !times_ms.contains(&record.timestamp_ms)) {
                return Ok(ControlFlow::Continue(()));
            }
            added.reached_ms = Some(record.timestamp_ms);
            added.newest_ms = added.newest_ms.max(added.reached_ms);
            if selects(LogRecord::of(fetched, batch, record))? {
                if let Some(full) = open.take_if(|open| !open.has_room(batch, record)) {
                    self.seal(fetched, full).map_err(|error| (record.offset.0, error))?;
                }
                open.get_or_insert_with(|| OpenRun::new(batch, record)).append(record);
                added.selected += 1;
            }
            Ok::<_, E>(ControlFlow::Continue(()))
        })?;
        if let Some(last) = open {
            self.seal(fetched, last).map_err(|error| (fetched.from, error))?;
        }
        let partition = self.partitions.get(&(Arc::clone(&fetched.topic), fetched.partition));
        let floor_ms = partition.filter(|partition| partition.bytes > 0).map(|partition| partition.floor_ms);
        Ok(Added { reached_ms: added.reached_ms.max(floor_ms), ..added })
    }

    pub(crate) fn oldest(&self) -> Option<&Rank> {
        self.runs.peek().map(|Reverse(run)| &run.rank)
    }

    /// Calls `look` with the oldest record, if there is one.
    pub(crate) fn with_oldest<T>(
        &mut self,
        look: impl FnOnce(LogRecord<'_>) -> T,
    ) -> Result<Option<T>, BatchError> {
        let Some(Reverse(run)) = self.runs.peek() else { return Ok(None) };
        let Run { origin: fetched, header: batch, .. } = &**run;
        run.with_first(&mut self.scratch, |record| look(LogRecord::of(fetched, batch, record))).map(Some)
    }

    pub(super) fn remove_oldest(&mut self) -> Result<(), BatchError> {
        let Some(mut top) = self.runs.peek_mut() else { return Ok(()) };
        let run = &mut top.0;
        let partition = &mut self.partitions;
        let before = run.size();
        run.remove_first(&mut self.scratch)?;
        let freed = if run.left == 0 { before } else { before - run.size() };
        if let Some(partition) = (freed > 0).then(|| partition.get_mut(&run.rank.partition_id)).flatten() {
            partition.bytes -= freed;
        }
        if run.left == 0 {
            PeekMut::pop(top);
        }
        self.count -= 1;
        self.bytes -= freed;
        Ok(())
    }

    fn seal(&mut self, fetched: &Fetched, open: OpenRun) -> Result<(), BatchError> {
        let OpenRun { header, mut builder, mut records, .. } = open;
        let encoded = builder.build_with(Vec::new())?;
        let partition_id = (Arc::clone(&fetched.topic), fetched.partition);
        let partition = self.partitions.entry(partition_id.clone()).or_default();
        if self.order == Order::Timestamp {
            records.sort_by_key(|(timestamp_ms, _)| *timestamp_ms);
        }
        if self.order == Order::Timestamp || partition.bytes == 0 {
            partition.floor_ms = i64::MIN;
        }
        let mut bytes = Vec::with_capacity(encoded.len());
        bytes.resize(BATCH_HEADER_SIZE, 0);
        records.iter().for_each(|(_, record)| bytes.extend_from_slice(&encoded[record.clone()]));
        let mut run = Box::new(Run {
            rank: Rank { time_ms: partition.floor_ms, partition_id, offset: 0 },
            ceiling_ms: partition.ceiling_ms,
            origin: Fetched {
                topic: Arc::clone(&fetched.topic),
                batches: Bytes::new(),
                aborted: Vec::new(),
                follows_failure: false,
                ..*fetched
            },
            header,
            bytes,
            at: 0,
            left: records.len(),
        });
        run.rank_first(&mut self.scratch)?;
        let times = records.iter().map(|(timestamp_ms, _)| *timestamp_ms);
        partition.floor_ms = times.fold(partition.floor_ms, i64::max).min(partition.ceiling_ms);
        partition.lowest_ms = partition.lowest_ms.min(run.rank.time_ms);
        partition.bytes += run.size();
        self.count += run.left;
        self.bytes += run.size();
        self.runs.push(Reverse(run));
        self.drop_excess()
    }

    fn drop_excess(&mut self) -> Result<(), BatchError> {
        while self.count > self.count_max {
            let oldest =
                self.runs.peek().and_then(|Reverse(run)| self.partitions.get_mut(&run.rank.partition_id));
            oldest.into_iter().for_each(|partition| partition.has_dropped = true);
            self.remove_oldest()?;
        }
        Ok(())
    }
}

impl OpenRun {
    fn new(batch: &BatchHeader, first: &RecordRef<'_>) -> Self {
        Self {
            header: BatchHeader {
                base_offset: first.offset,
                base_timestamp_ms: first.timestamp_ms,
                ..*batch
            },
            builder: BatchBuilder::new(Compression::NONE),
            records: Vec::new(),
            last_offset: first.offset.0,
        }
    }

    /// Whether the record can be added, given that a format can print the fields of its batch.
    fn has_room(&self, batch: &BatchHeader, record: &RecordRef<'_>) -> bool {
        let shared = |batch: &BatchHeader| {
            let is_stamped = batch.timestamp_type() == TimestampType::LogAppendTime;
            let stamp = is_stamped.then_some(batch.max_timestamp_ms);
            (batch.attributes, batch.leader_epoch, batch.producer_id, batch.producer_epoch, stamp)
        };
        self.end() < RUN_BYTES
            && shared(batch) == shared(&self.header)
            && record.offset.0 > self.last_offset
            && record.offset.0.abs_diff(self.header.base_offset.0) < i32::MAX as u64
    }

    fn end(&self) -> usize {
        self.records.last().map_or(BATCH_HEADER_SIZE, |(_, bytes)| bytes.end)
    }

    fn append(&mut self, record: &RecordRef<'_>) {
        let delta = (record.offset - self.header.base_offset) as i32;
        self.builder.append_at(delta, record.timestamp_ms, record.key, record.value, record.headers);
        self.records.push((record.timestamp_ms, self.end()..self.builder.size_estimate()));
        self.last_offset = record.offset.0;
    }
}

impl Run {
    fn size(&self) -> usize {
        size_of::<Self>() + self.bytes.len()
    }

    fn with_first<T>(
        &self,
        scratch: &mut Scratch,
        look: impl FnOnce(&RecordRef<'_>) -> T,
    ) -> Result<T, BatchError> {
        /// The bits of a batch's attributes that name its compression codec.
        const CODEC: i16 = 0b111;
        let header =
            BatchHeader { attributes: self.header.attributes & !CODEC, record_count: 1, ..self.header };
        let batch = BatchRef { header, bytes: &self.bytes[self.at..] };
        let mut records = batch.records(&DecompressionLimits::default(), scratch)?;
        Ok(look(&records.next().unwrap_or(Err(BatchError::InvalidCount { count: 0 }))?))
    }

    fn rank_first(&mut self, scratch: &mut Scratch) -> Result<(), BatchError> {
        let (timestamp_ms, offset) =
            self.with_first(scratch, |record| (record.timestamp_ms, record.offset.0))?;
        self.rank.time_ms = self.rank.time_ms.max(timestamp_ms).min(self.ceiling_ms);
        self.rank.offset = offset;
        Ok(())
    }

    fn remove_first(&mut self, scratch: &mut Scratch) -> Result<(), BatchError> {
        self.left -= 1;
        if self.left == 0 {
            return Ok(());
        }
        // A record begins with its length, a varint.
        let length =
            self.bytes[self.at + BATCH_HEADER_SIZE..].iter().take_while(|byte| **byte >= 0x80).count() + 1;
        self.at += length + self.with_first(scratch, |record| record.body_size)?;
        if self.at > self.bytes.len() / 2 {
            self.bytes = self.bytes[std::mem::take(&mut self.at)..].to_vec();
        }
        self.rank_first(scratch)
    }
}

impl Ord for Run {
    fn cmp(&self, other: &Self) -> Ordering {
        self.rank.cmp(&other.rank)
    }
}

impl PartialOrd for Run {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Run {
    fn eq(&self, other: &Self) -> bool {
        self.rank == other.rank
    }
}

impl Eq for Run {}

#[cfg(test)]
mod tests {
    use klamm_record::HeaderRef;
    use klamm_types::{LeaderEpoch, Offset};

    use super::*;

    /// Adds records with these timestamps; the value and a header repeat the offset.
    fn add(held: &mut Held, partition: i32, from: i64, timestamps: impl IntoIterator<Item = i64>) {
        let mut builder = BatchBuilder::new(Compression::NONE).at(Offset(from), LeaderEpoch(3));
        for (offset, timestamp_ms) in (from..).zip(timestamps) {
            let text = offset.to_string();
            let header = HeaderRef { key: b"h", value: Some(text.as_bytes()) };
            builder.append(timestamp_ms, None, Some(text.repeat(offset as usize % 70).as_bytes()), [header]);
        }
        let fetched = Fetched {
            topic: "t".into(),
            partition,
            from,
            end: i64::MAX,
            batches: builder.build().unwrap(),
            log_start: 0,
            last_stable: 0,
            high_watermark: 0,
            aborted: Vec::new(),
            follows_failure: false,
        };
        held.add(&fetched, &mut ReadState::default(), None, |_| Ok::<_, (i64, BatchError)>(true)).unwrap();
    }

    /// Timestamp, partition and offset of each record, oldest first.
    fn drain(held: &mut Held) -> Vec<(i64, i32, i64)> {
        let look = |LogRecord { partition, batch, record, .. }: LogRecord<'_>| {
            let text = record.offset.0.to_string();
            assert_eq!(record.value, Some(text.repeat(record.offset.0 as usize % 70).as_bytes()));
            assert_eq!(record.headers.iter().next().unwrap().value, Some(text.as_bytes()));
            assert_eq!(batch.leader_epoch, LeaderEpoch(3));
            (record.timestamp_ms, partition, record.offset.0)
        };
        let mut all = Vec::new();
        while let Some(one) = held.with_oldest(look).unwrap() {
            all.push(one);
            held.remove_oldest().unwrap();
        }
        assert_eq!(held.bytes(), 0);
        all
    }

    #[test]
    fn the_newest_records_are_kept_in_little_memory_whatever_the_order_of_their_timestamps() {
        let time = |partition: i32, offset: i64| (offset * 7_919 + i64::from(partition) * 104_729) % 5_003;
        let mut held = Held::new(Order::Timestamp, 1_000);
        let mut all = Vec::new();
        for partition in 0..10 {
            add(&mut held, partition, 0, (0..3_000).map(|offset| time(partition, offset)));
            all.extend((0..3_000).map(|offset| (time(partition, offset), partition, offset)));
        }
        all.sort_unstable();
        assert!(held.bytes() < 1_000 * 400, "{}", held.bytes());
        assert_eq!(drain(&mut held), all[all.len() - 1_000..]);
    }

    #[test]
    fn merging_keeps_the_order_of_each_log_also_when_it_is_read_backward() {
        let mut held = Held::new(Order::Merged, usize::MAX);
        add(&mut held, 0, 2, [30, 10, 50]);
        add(&mut held, 1, 0, [20, 40]);
        held.begin_earlier();
        add(&mut held, 0, 0, [5, 99]);
        let expected = [(5, 0, 0), (20, 1, 0), (99, 0, 1), (30, 0, 2), (10, 0, 3), (40, 1, 1), (50, 0, 4)];
        assert_eq!(drain(&mut held), expected);
    }
}

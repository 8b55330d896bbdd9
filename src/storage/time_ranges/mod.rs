//! The time range index (`.timerange`): the least and the greatest timestamp of the records in each part of a segment.
//! Kafka's time index has only maxima, which include transaction markers, so it cannot tell where a search may end.
//!
//! ```text
//! header: | version u32 | topic ID | partition i32 |
//! entry:  | first offset u32 | next offset u32 | start u32 | end u32 | min timestamp i64 | max timestamp i64 |
//!         | position u32, leader epoch i32 and CRC u32 of the last batch | checksum u32 |
//! ```
//! Offsets are relative to the segment's base offset. An entry covers whole batches, and there may be batches without
//! an entry. Its checksum is the CRC-32C of the file up to it, without the earlier checksums.
//!
//! The file is a cache. It is never synced, and other programs change segments without it. So an entry counts only if
//! the segment still has its last batch, or that of a later entry, at the same position.

mod writer;

use std::io;
use std::ops::{Range, RangeInclusive};

use bytes::{Buf as _, BufMut as _};
use crc32c::{crc32c, crc32c_append};
use klamm_record::{BATCH_HEADER_SIZE, BatchHeader};
use klamm_types::{LeaderEpoch, Offset, Uuid};
pub use writer::{INDEXED_BYTES_MIN, rebuild};
pub(crate) use writer::{PendingRanges, discard_stale};

use crate::checkpoint::{PARTITION_METADATA_FILE, parse_partition_metadata};
use crate::disk::ReadFile;
use crate::log_files::Suffix;
use crate::partition_dir::PartitionDir;
use crate::source::SegmentSource;

const VERSION: u32 = 0;
const HEADER_SIZE: usize = 24;
const ENTRY_SIZE: usize = 48;
/// The rest of a longer file is ignored.
const ENTRIES_MAX: usize = 1 << 20;

/// The log that an index belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogId {
    pub topic_id: Uuid,
    pub partition: i32,
}

impl LogId {
    /// `None` outside a partition directory that has its topic ID.
    pub fn of(source: &dyn SegmentSource) -> Option<Self> {
        let partition = PartitionDir::parse(source.location())?.partition.partition;
        let topic_id = parse_partition_metadata(&source.read(PARTITION_METADATA_FILE).ok()??).ok()?;
        Some(Self { topic_id, partition })
    }

    fn header(self) -> Vec<u8> {
        [&VERSION.to_be_bytes()[..], &self.topic_id.0, &self.partition.to_be_bytes()].concat()
    }
}

/// Consecutive batches of a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimeRange {
    pub offsets: Range<Offset>,
    pub bytes: Range<u64>,
    /// `None` if the batches are empty, or markers.
    pub timestamps_ms: Option<RangeInclusive<i64>>,
    last_position: u64,
    last_epoch: LeaderEpoch,
    last_crc: u32,
}

impl TimeRange {
    pub fn of_batch(position: u64, header: &BatchHeader, timestamps_ms: RangeInclusive<i64>) -> Self {
        Self {
            offsets: header.base_offset..header.next_offset(),
            bytes: position..position + header.size() as u64,
            timestamps_ms: (!header.is_control() && header.record_count > 0).then_some(timestamps_ms),
            last_position: position,
            last_epoch: header.leader_epoch,
            last_crc: header.crc,
        }
    }

    /// Whether it may have a record with one of these timestamps.
    pub fn overlaps(&self, times_ms: &RangeInclusive<i64>) -> bool {
        self.timestamps_ms
            .as_ref()
            .is_some_and(|own| own.start() <= times_ms.end() && times_ms.start() <= own.end())
    }

    fn is_confirmed_by(&self, log: &dyn ReadFile) -> bool {
        let mut bytes = [0; BATCH_HEADER_SIZE];
        let filled = log.read_at(&mut bytes, self.last_position).unwrap_or(0);
        BatchHeader::parse(&bytes[..filled]).is_ok_and(|header| {
            (header.next_offset(), header.leader_epoch, header.crc)
                == (self.offsets.end, self.last_epoch, self.last_crc)
        })
    }

    /// Appends the entry without its checksum.
    fn encode(&self, base: Offset, out: &mut Vec<u8>) -> io::Result<()> {
        let short = |number: u64| u32::try_from(number).map_err(io::Error::other);
        out.put_u32(short((self.offsets.start - base) as u64)?);
        out.put_u32(short((self.offsets.end - base) as u64)?);
        out.put_u32(short(self.bytes.start)?);
        out.put_u32(short(self.bytes.end)?);
        out.put_i64(self.timestamps_ms.as_ref().map_or(i64::MAX, |it| *it.start()));
        out.put_i64(self.timestamps_ms.as_ref().map_or(i64::MIN, |it| *it.end()));
        out.put_u32(short(self.last_position)?);
        out.put_i32(self.last_epoch.0);
        out.put_u32(self.last_crc);
        Ok(())
    }

    fn decode(base: Offset, mut entry: &[u8]) -> Self {
        let absolute = |relative: u32| Offset(base.0.saturating_add(relative.into()));
        Self {
            offsets: absolute(entry.get_u32())..absolute(entry.get_u32()),
            bytes: entry.get_u32().into()..entry.get_u32().into(),
            timestamps_ms: Some(entry.get_i64()..=entry.get_i64()).filter(|it| !it.is_empty()),
            last_position: entry.get_u32().into(),
            last_epoch: LeaderEpoch(entry.get_i32()),
            last_crc: entry.get_u32(),
        }
    }
}

/// The usable entries of one file.
#[derive(Debug, Default)]
pub struct TimeRangeIndex {
    pub entries: Vec<TimeRange>,
    /// Whether the file has further bytes, which are damaged or stale.
    pub has_unused_bytes: bool,
    bytes: Vec<u8>,
}

impl TimeRangeIndex {
    /// Reads the entries up to the first damaged one.
    pub fn read(file: &dyn ReadFile, base: Offset) -> io::Result<Self> {
        let mut bytes = vec![0; file.len()?.min(size_with(ENTRIES_MAX) as u64) as usize];
        let filled = file.read_at(&mut bytes, 0)?;
        bytes.truncate(filled);
        let (header, rest) = bytes.split_at(HEADER_SIZE.min(filled));
        let mut checksum = crc32c(header);
        let intact = rest.as_chunks::<ENTRY_SIZE>().0.iter().take_while(|entry| {
            let (fields, stored) = entry.split_at(ENTRY_SIZE - size_of::<u32>());
            checksum = crc32c_append(checksum, fields);
            stored == checksum.to_be_bytes() && header.starts_with(&VERSION.to_be_bytes())
        });
        let entries = Vec::from_iter(intact.map(|entry| TimeRange::decode(base, entry)));
        Ok(Self { has_unused_bytes: filled > size_with(entries.len()), entries, bytes })
    }

    /// The confirmed entries for a segment; `None` if it has no readable index.
    pub fn load(source: &dyn SegmentSource, base: Offset, id: LogId) -> Option<Self> {
        let index = Self::read(&*source.open(base, Suffix::TimeRanges).ok()??, base).ok()?;
        Some(index.confirmed_by(&*source.open(base, Suffix::Log).ok()??, Some(id)))
    }

    /// Drops the entries that do not describe this segment of the log `id`.
    #[must_use]
    pub fn confirmed_by(mut self, log: &dyn ReadFile, id: Option<LogId>) -> Self {
        let is_own = id.is_none_or(|id| self.bytes.starts_with(&id.header()));
        let size = log.len().unwrap_or(0);
        let last =
            self.entries.iter().rposition(|it| is_own && it.bytes.end <= size && it.is_confirmed_by(log));
        let count = last.map_or(0, |slot| slot + 1);
        self.has_unused_bytes |= count < self.entries.len();
        self.entries.truncate(count);
        self
    }

    /// How much of the segment has entries.
    pub fn covered_bytes(&self) -> u64 {
        self.entries.iter().map(|entry| entry.bytes.end.saturating_sub(entry.bytes.start)).sum()
    }

    /// Whether an entry would let a search skip a record of `batch`.
    pub fn hides(&self, batch: &TimeRange) -> bool {
        let Some(times_ms) = &batch.timestamps_ms else { return false };
        let first = self.entries.partition_point(|entry| entry.offsets.end <= batch.offsets.start);
        self.entries[first..].iter().take_while(|entry| entry.offsets.start < batch.offsets.end).any(
            |entry| {
                !entry
                    .timestamps_ms
                    .as_ref()
                    .is_some_and(|it| it.contains(times_ms.start()) && it.contains(times_ms.end()))
            },
        )
    }
}

/// The size of a file with this many entries.
fn size_with(entries: usize) -> usize {
    if entries == 0 { 0 } else { HEADER_SIZE + entries * ENTRY_SIZE }
}

//! A cache of large batches that members acquire a few records at a time. Each batch is read, checked and decompressed
//! once, so that the cost per record does not depend on the batch size.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use klamm_config::MemoryLimit;
use klamm_record::{
    BATCH_HEADER_SIZE, BatchHeader, BatchRef, Codec, DecompressionLimits, Excerpt, RecordPositions, Scratch,
    decompress_to_vec,
};
use klamm_replication::Partition;
use klamm_storage::Region;
use klamm_types::Uuid;
use klamm_workers::wait_for_disk;
use parking_lot::Mutex;

/// The size of the cache. Only compressed batches take more than 1 % of their size.
const KEPT_BYTES_MAX: usize = 64 << 20;
const INFLATED_MAX: DecompressionLimits = DecompressionLimits { floor_bytes: 32 << 20, ratio: 1 };
/// A batch up to this size is sent whole.
const SMALL_BYTES: usize = 8 << 10;

/// Topic, partition, base offset and CRC: compaction puts another batch at the same offset.
type Key = (Uuid, i32, i64, u32);

pub(super) struct Excerpts {
    kept: Mutex<Kept>,
    bytes_max: usize,
}

#[derive(Default)]
struct Kept {
    by_key: HashMap<Key, Arc<Opened>>,
    oldest_first: VecDeque<Key>,
    bytes: usize,
}

struct Opened {
    landmarks: RecordPositions,
    /// The records of a compressed batch; others are read from the log.
    inflated: Option<Box<[u8]>>,
}

impl Excerpts {
    pub fn within(memory: MemoryLimit) -> Self {
        Self { kept: Mutex::default(), bytes_max: memory.scaled(KEPT_BYTES_MAX) }
    }

    /// A batch with only these offsets. `None` if sending the whole batch is cheaper, or if it is corrupt, which its
    /// consumer then reports.
    pub fn cut(
        &self,
        partition: &Partition,
        header: &BatchHeader,
        batch: &Region,
        offsets: &[RangeInclusive<i64>],
    ) -> Option<Region> {
        let requested: i64 = offsets.iter().map(|offsets| offsets.end() - offsets.start() + 1).sum();
        if batch.len() <= SMALL_BYTES || 4 * requested > header.last_offset_delta.into() {
            return None;
        }
        let base = header.base_offset.0;
        let opened =
            self.opened((partition.topic_id(), partition.id().partition, base, header.crc), batch)?;
        let mut excerpt = Excerpt::of(header);
        for offsets in offsets {
            let deltas =
                i32::try_from(offsets.start() - base).ok()?..=i32::try_from(offsets.end() - base).ok()?;
            let around = opened.landmarks.around(&deltas);
            match &opened.inflated {
                Some(records) => excerpt.add(records.get(around)?, &deltas),
                None => excerpt
                    .add(&read(&batch.part(BATCH_HEADER_SIZE + around.start, around.len())).ok()?, &deltas),
            }
        }
        Some(Region::Bytes(excerpt.build().into()))
    }

    pub fn clear(&self) {
        *self.kept.lock() = Kept::default();
    }

    fn opened(&self, key: Key, batch: &Region) -> Option<Arc<Opened>> {
        if let Some(known) = self.kept.lock().by_key.get(&key) {
            return Some(Arc::clone(known));
        }
        let opened = Arc::new(Opened::new(&read(batch).ok()?)?);
        let kept = &mut *self.kept.lock();
        if kept.by_key.insert(key, Arc::clone(&opened)).is_none() {
            kept.oldest_first.push_back(key);
            kept.bytes += opened.size();
        }
        while kept.bytes > self.bytes_max {
            kept.bytes -= kept.by_key.remove(&kept.oldest_first.pop_front()?)?.size();
        }
        Some(opened)
    }
}

impl Opened {
    fn new(bytes: &[u8]) -> Option<Self> {
        let batch = BatchRef::first(bytes).ok()?;
        // An excerpt gets a new CRC, which must not hide corruption.
        batch.check_crc().ok()?;
        let inflated: Option<Box<[u8]>> = match batch.header.codec().ok()? {
            Codec::None => None,
            codec => Some(
                decompress_to_vec(codec, batch.payload(), &INFLATED_MAX, &mut Scratch::default())
                    .ok()?
                    .into(),
            ),
        };
        Some(Self {
            landmarks: RecordPositions::of(inflated.as_deref().unwrap_or(batch.payload()))?,
            inflated,
        })
    }

    fn size(&self) -> usize {
        4 * size_of::<(Key, Self)>()
            + self.landmarks.size()
            + self.inflated.as_ref().map_or(0, |records| records.len())
    }
}

/// If the data is not in the page cache, another thread takes over the runtime while this one waits for the disk.
pub(super) fn read(region: &Region) -> io::Result<Bytes> {
    region.read_cached().unwrap_or_else(|| wait_for_disk(|| region.read()))
}

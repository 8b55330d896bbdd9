//! The blocks of objects that were read last, and those that are about to be read, in bounded memory.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use klamm_config::MemoryLimit;
use parking_lot::Mutex;

use crate::error::BucketError;
use crate::manifest::{BLOCK_BYTES, Object};
use crate::store::Store;

/// For large blocks, and again for small ones, so that records do not displace the ends of logs and the lists of files.
const READ_BYTES_MAX: usize = 20 << 20;
const SMALL_BYTES_MAX: u64 = 128 << 10;
pub(crate) const AHEAD_BYTES_MAX: u64 = 40 << 20;
/// Adjacent blocks are fetched together, up to about this size.
const REQUEST_BYTES: u64 = 4 * BLOCK_BYTES;
/// What a block counts at least. That limits the number of entries, and of requests at a time.
const WEIGHT_MIN: u64 = 4 << 10;
const AHEAD_WEIGHT_MIN: u64 = 512 << 10;
/// A block that was fetched ahead and not read within this time gives way to others.
const ABANDONED_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Block {
    pub(crate) object: Arc<Object>,
    pub(crate) index: usize,
}

impl Block {
    pub(crate) fn all_of(object: &Arc<Object>) -> impl DoubleEndedIterator<Item = Self> + use<> {
        let object = Arc::clone(object);
        (0..object.block_count()).map(move |index| Self { object: Arc::clone(&object), index })
    }

    pub(crate) fn range(&self) -> Range<u64> {
        self.object.block_range(self.index)
    }

    fn len(&self) -> u64 {
        self.range().end.saturating_sub(self.range().start)
    }

    fn is_small(&self) -> bool {
        self.len() <= SMALL_BYTES_MAX
    }

    fn weight(&self, is_ahead: bool) -> u64 {
        self.len().max(if is_ahead { AHEAD_WEIGHT_MIN } else { WEIGHT_MIN })
    }
}

type Slot = Arc<OnceLock<Result<Bytes, BucketError>>>;

/// What the cache knew of a block when it was asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Found {
    Nothing,
    FetchedAhead,
    ReadBefore,
}

#[derive(Debug)]
pub(crate) struct Cache {
    store: Arc<Store>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Each block with its place in one of the queues.
    slots: HashMap<Block, (Slot, u64)>,
    large: Queue,
    small: Queue,
    ahead: Queue,
    next_place: u64,
    /// The limits of the queues, which are lower on a node with little memory.
    read_bytes_max: u64,
    ahead_bytes_max: u64,
}

/// Blocks with the times when they were queued, the oldest first.
#[derive(Debug, Default)]
struct Queue {
    blocks: BTreeMap<u64, (Block, Duration)>,
    weight: u64,
}

impl State {
    fn queue(&mut self, block: &Block, is_ahead: bool) -> &mut Queue {
        match block.is_small() {
            _ if is_ahead => &mut self.ahead,
            true => &mut self.small,
            false => &mut self.large,
        }
    }

    fn insert(&mut self, block: Block, slot: Slot, is_ahead: bool, now: Duration) {
        let place = self.next_place;
        self.next_place += 1;
        let queue = self.queue(&block, is_ahead);
        queue.weight += block.weight(is_ahead);
        queue.blocks.insert(place, (block.clone(), now));
        while self.queue(&block, false).weight > self.read_bytes_max
            && let Some((oldest, _)) = self.queue(&block, false).blocks.values().next().cloned()
        {
            self.remove(&oldest);
        }
        self.slots.insert(block, (slot, place));
    }

    /// Also returns whether it was fetched ahead.
    fn remove(&mut self, block: &Block) -> Option<(Slot, bool)> {
        let (slot, place) = self.slots.remove(block)?;
        let is_ahead = self.ahead.blocks.contains_key(&place);
        let queue = self.queue(block, is_ahead);
        queue.blocks.remove(&place);
        queue.weight -= block.weight(is_ahead);
        Some((slot, is_ahead))
    }

    fn drop_abandoned(&mut self, now: Duration) {
        while let Some((oldest, since)) = self.ahead.blocks.values().next().cloned()
            && now.saturating_sub(since) > ABANDONED_AFTER
        {
            self.remove(&oldest);
        }
    }
}

impl Cache {
    pub(crate) fn new(store: Arc<Store>, memory: MemoryLimit) -> Self {
        let state = State {
            read_bytes_max: (memory.scaled(READ_BYTES_MAX) as u64).max(REQUEST_BYTES),
            ahead_bytes_max: memory.scaled(AHEAD_BYTES_MAX as usize) as u64,
            ..State::default()
        };
        Self { store, state: Mutex::new(state) }
    }

    /// Calls `meanwhile` after the request has been started, if one is needed, and before waiting for it.
    pub(crate) fn read(&self, block: &Block, meanwhile: impl FnOnce(Found)) -> Result<Bytes, BucketError> {
        let mut state = self.state.lock();
        let (slot, found) = match state.remove(block) {
            Some((slot, true)) => (slot, Found::FetchedAhead),
            Some((slot, false)) => (slot, Found::ReadBefore),
            None => (Slot::default(), Found::Nothing),
        };
        state.insert(block.clone(), Arc::clone(&slot), false, Duration::ZERO);
        drop(state);
        if found == Found::Nothing {
            self.fetch(vec![(block.clone(), Arc::clone(&slot))]);
        }
        // The store may have been away while nobody needed the block.
        if found == Found::FetchedAhead && matches!(slot.get(), Some(Err(_))) {
            self.state.lock().remove(block);
            return self.read(block, drop);
        }
        meanwhile(found);
        slot.wait().clone()
    }

    pub(crate) fn read_whole(&self, object: &Arc<Object>) -> Result<Vec<u8>, BucketError> {
        let mut bytes = Vec::new();
        for block in Block::all_of(object) {
            let rest = Block::all_of(object).skip(block.index + 1);
            bytes.extend(self.read(&block, |_| self.fetch_ahead(rest, u64::MAX))?);
        }
        Ok(bytes)
    }

    pub(crate) fn forget_failures(&self) {
        let mut state = self.state.lock();
        let failed = state.slots.iter().filter(|(_, (slot, _))| matches!(slot.get(), Some(Err(_))));
        for block in Vec::from_iter(failed.map(|(block, _)| block.clone())) {
            state.remove(&block);
        }
    }

    /// Whether reading `block` would not wait.
    pub(crate) fn is_ready(&self, block: &Block) -> bool {
        self.state.lock().slots.get(block).is_some_and(|(slot, _)| matches!(slot.get(), Some(Ok(_))))
    }

    /// Adds a block of an object that has just been uploaded.
    pub(crate) fn add(&self, block: Block, bytes: Bytes) {
        self.state.lock().insert(block, Arc::new(OnceLock::from(Ok(bytes))), false, Duration::ZERO);
    }

    /// How far one log may be read ahead, so that the others that are being read have room too.
    pub(crate) fn share(&self) -> u64 {
        let state = self.state.lock();
        let keys = state.ahead.blocks.values().map(|(block, _)| block.object.key.as_str());
        let folders: HashSet<_> = keys.map(|key| key.rsplit_once('/').map(|(folder, _)| folder)).collect();
        state.ahead_bytes_max / (folders.len().max(1) as u64 + 1)
    }

    /// Starts fetching the first of `blocks`, up to `weight_max`, as far as there is room.
    pub(crate) fn fetch_ahead(&self, blocks: impl Iterator<Item = Block>, weight_max: u64) {
        let now = self.store.clock.elapsed();
        let mut state = self.state.lock();
        state.drop_abandoned(now);
        let mut weight = 0;
        let mut requests: Vec<Vec<(Block, Slot)>> = Vec::new();
        for block in blocks {
            let is_known = state.slots.contains_key(&block);
            let joins = |request: &&mut Vec<(Block, Slot)>| {
                let (first, _) = &request[0];
                first.object == block.object
                    && first.index + request.len() == block.index
                    && block.range().start - first.range().start < REQUEST_BYTES.min(weight_max)
            };
            // A request is completed beyond the limit. Otherwise a reader would add one block at a time.
            let request = requests.last_mut().filter(joins).filter(|_| !is_known);
            let is_full = !is_known && state.ahead.weight + block.weight(true) > state.ahead_bytes_max;
            if is_full || (weight >= weight_max && request.is_none()) {
                break;
            }
            weight += block.weight(true);
            if !is_known {
                let slot = Slot::default();
                state.insert(block.clone(), Arc::clone(&slot), true, now);
                match request {
                    Some(request) => request.push((block, slot)),
                    None => requests.push(vec![(block, slot)]),
                }
            }
        }
        drop(state);
        requests.into_iter().for_each(|request| self.fetch(request));
    }

    /// Fills the slots of adjacent blocks of one object.
    fn fetch(&self, blocks: Vec<(Block, Slot)>) {
        self.store.start(|store| {
            Box::pin(async move {
                let (first, last) = (&blocks[0].0, &blocks[blocks.len() - 1].0);
                let start = first.range().start;
                let bytes = fetch_range(&store, &first.object, start..last.range().end).await;
                for (block, slot) in &blocks {
                    slot.get_or_init(|| checked(&store, block, bytes.as_ref().map_err(Clone::clone)?, start));
                }
                Ok(())
            })
        });
    }
}

async fn fetch_range(store: &Store, object: &Object, range: Range<u64>) -> Result<Bytes, BucketError> {
    let range = Some(range).filter(|range| *range != (0..object.len()));
    let fetched =
        store.get(&object.key, range).await?.ok_or_else(|| store.damage(&object.key, "is missing"))?;
    if !object.may_have_len(fetched.object_bytes) {
        let what = format!("has changed: it has {} bytes instead of {}", fetched.object_bytes, object.len());
        return Err(store.damage(&object.key, what));
    }
    Ok(fetched.bytes)
}

/// The part of `bytes`, which begin at `start` in the object, that is `block`.
fn checked(store: &Store, block: &Block, bytes: &Bytes, start: u64) -> Result<Bytes, BucketError> {
    let Range { start: from, end: to } = block.range();
    let part = bytes.get(from.wrapping_sub(start) as usize..to.wrapping_sub(start) as usize);
    // A small block is kept longer than those that were fetched with it.
    let own = |part| if block.is_small() { Bytes::copy_from_slice(part) } else { bytes.slice_ref(part) };
    let part = part.filter(|part| block.object.has_block(block.index, part)).map(own);
    part.ok_or_else(|| {
        store.damage(&block.object.key, format!("has changed: bytes {from} to {to} have another checksum"))
    })
}

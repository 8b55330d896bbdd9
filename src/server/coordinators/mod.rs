//! The runtime that the group, transaction and share coordinators have in common. Each has one shard for every
//! partition of its internal topic that this broker leads.
//!
//! A request is handled under its shard's lock, and its records are appended to the page cache immediately. The
//! response is sent once everything that the shard has appended is committed. If an append fails, the shard is reloaded
//! from its log, and waiting clients are told to find their coordinator again. Writes that the shard retries on its own
//! back off (`failed_writes`).
//!
//! To add a coordinator, implement [`Shard`].

mod failed_writes;
mod load;
mod shard;
mod slot;
mod topics;

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use klamm_coordinator::{Client, Now, Token, TopicChanges, group_partition};
use klamm_metadata::authorization::{AuthorizationError, Authorized};
use klamm_metadata::{BrokerRegistration, Image};
use klamm_protocol::ErrorCode;
use klamm_record::{Codec, Compression};
use klamm_types::{LeaderEpoch, duration_of_ms};
use klamm_workers::DiskMutex;
pub(crate) use load::replay_log;
use parking_lot::RwLock;
pub use shard::{Effects, Shard, ShardContext, ShardRequest, Step};
pub use slot::{Slot, code_of as code_for_clients};
use tokio::sync::Notify;
use tracing::info;

use crate::core::Core;

/// The longest sleep of the timer task.
const LONGEST_WAIT: Duration = Duration::from_secs(60);

/// A coordinator's response, or the error that prevented one.
pub type Outcome<A> = Result<A, ErrorCode>;

/// An outcome that is available now or later.
pub enum PendingOutcome<A> {
    Now(Outcome<A>),
    Later(Pin<Box<dyn Future<Output = Outcome<A>> + Send>>),
}

impl<A> PendingOutcome<A> {
    pub async fn outcome(self) -> Outcome<A> {
        match self {
            Self::Now(outcome) => outcome,
            Self::Later(future) => future.await,
        }
    }
}

/// The partition of the internal `topic` that owns `id`; `None` until the topic exists.
pub fn partition_of(image: &Image, topic: &str, id: &str) -> Option<i32> {
    let partitions = image.topic(topic)?.partitions.len();
    Some(group_partition(id, i32::try_from(partitions).unwrap_or(i32::MAX)))
}

/// The coordinator of `id`, if that broker is unfenced.
pub fn coordinator_of<'a>(image: &'a Image, topic: &str, id: &str) -> Option<&'a BrokerRegistration> {
    let partition = image.partition(topic, partition_of(image, topic, id)?)?;
    image.broker(partition.leader).map(|broker| &**broker).filter(|broker| !broker.fenced)
}

/// A coordinator's shards by their state.
#[derive(Debug, Clone, Copy, Default)]
pub struct LoadCounts {
    pub active: usize,
    pub loading: usize,
    /// The last attempt to load them has failed.
    pub failed: usize,
}

/// The shards of one kind of coordinator on this broker.
pub struct Coordinators<S: Shard> {
    pub core: Arc<Core>,
    pub services: Arc<S::Services>,
    slots: RwLock<HashMap<i32, Arc<Slot<S>>>>,
    /// The image that was applied last.
    followed: DiskMutex<Option<Arc<Image>>>,
    next_token: AtomicU64,
    /// Wakes the timer task when a deadline moves closer.
    wake: Arc<Notify>,
    /// The node has no memory for further groups or transactional IDs.
    is_full: Arc<AtomicBool>,
}

impl<S: Shard> Coordinators<S> {
    pub fn new(core: &Arc<Core>, services: Arc<S::Services>) -> Arc<Self> {
        Arc::new(Self {
            core: Arc::clone(core),
            services,
            slots: RwLock::default(),
            followed: DiskMutex::default(),
            next_token: AtomicU64::default(),
            is_full: Arc::default(),
            wake: Arc::default(),
        })
    }

    /// Applies the current image and returns it: starts loading the partitions that this broker now leads, unloads
    /// those that it no longer leads, and reports topic changes to the shards.
    pub fn follow(&self) -> Arc<Image> {
        let mut followed = self.followed.lock();
        let image = self.core.image();
        let before = followed.replace(Arc::clone(&image));
        // Also if the image is unchanged: its partitions may have been created only now.
        self.update_leadership(&image);
        let slots = self.all();
        // This compares all topics, so skip it on a broker without shards.
        let changes = match before {
            Some(before) if !slots.is_empty() && !Arc::ptr_eq(&before, &image) => {
                TopicChanges::between(&before, &image)
            }
            _ => TopicChanges::default(),
        };
        if !changes.is_empty() {
            slots.iter().for_each(|slot| slot.follow(&changes));
        }
        image
    }

    /// The latest image, after applying it to the shards. Offsets committed for a topic of this image are therefore
    /// removed when the topic is deleted.
    pub fn newest_image(&self) -> Arc<Image> {
        let known = self.followed.lock().clone();
        let known = known.filter(|known| Arc::ptr_eq(known, &self.core.image()));
        known.unwrap_or_else(|| self.follow())
    }

    /// A shard and its partition may be waiting for the disk, so neither is locked together with `slots`.
    fn update_leadership(&self, image: &Image) {
        let topic = image.topic(S::TOPIC);
        let ours = |index: i32| {
            let partition = topic?.partitions.get(&index)?;
            (partition.leader == self.core.id.0).then_some(LeaderEpoch(partition.leader_epoch))
        };
        for slot in self.all() {
            let index = slot.partition.id().partition;
            let is_same = topic.is_some_and(|topic| topic.id == slot.partition.topic_id());
            if !is_same || ours(index) != Some(slot.epoch) {
                self.slots.write().remove(&index);
                slot.unload(ErrorCode::NotCoordinator);
            }
        }
        let indexes = topic.into_iter().flat_map(|topic| topic.partitions.keys().copied());
        let indexes = indexes.filter(|index| !self.is_deferred(*index));
        load::load_all(indexes.filter_map(|index| self.add_slot(index, ours(index)?)).collect());
    }

    /// The broker of a command leaves only an empty log closed. Its shard has nothing to do before its first request.
    fn is_deferred(&self, index: i32) -> bool {
        self.core.partitions.topic(S::TOPIC).is_some_and(|topic| topic.is_deferred(index))
    }

    /// Returns the slot if it is new. The caller loads it.
    fn add_slot(&self, index: i32, epoch: LeaderEpoch) -> Option<Arc<Slot<S>>> {
        if self.slots.read().contains_key(&index) {
            return None;
        }
        let partition = self.core.partition_as_broker(S::TOPIC, index).ok()?;
        if partition.leader_epoch() != epoch || !partition.is_leader() {
            // The partition has not become leader yet; it is loaded when it has.
            return None;
        }
        match self.slots.write().entry(index) {
            Entry::Occupied(_) => None,
            Entry::Vacant(entry) => {
                Some(Arc::clone(entry.insert(Arc::new(Slot::new(self, epoch, partition)))))
            }
        }
    }

    pub fn all(&self) -> Vec<Arc<Slot<S>>> {
        self.slots.read().values().cloned().collect()
    }

    /// The shard for one partition of the internal topic.
    pub fn slot_at(&self, partition: i32) -> Result<Arc<Slot<S>>, ErrorCode> {
        if let Some(slot) = self.slots.read().get(&partition) {
            return Ok(Arc::clone(slot));
        }
        if self.is_deferred(partition) {
            let epoch = self.core.partition_as_broker(S::TOPIC, partition).map(|it| it.leader_epoch());
            load::load_all(Vec::from_iter(epoch.ok().and_then(|epoch| self.add_slot(partition, epoch))));
        }
        self.slots.read().get(&partition).cloned().ok_or(ErrorCode::NotCoordinator)
    }

    /// The shard that owns a group id, transactional id or share key.
    pub fn slot_of(&self, id: &str) -> Result<Arc<Slot<S>>, ErrorCode> {
        let partition = partition_of(&self.core.image(), S::TOPIC, id).ok_or(ErrorCode::NotCoordinator)?;
        self.slot_at(partition)
    }

    /// Passes a request to the shard that owns `id`, unless authorization has failed.
    pub fn submit(
        &self,
        id: Result<Authorized<'_, S::Named>, AuthorizationError>,
        client: Client,
        version: i16,
        request: S::Request,
    ) -> PendingOutcome<S::Response> {
        match id {
            Ok(id) => self.enqueue(id.name(), client, version, request),
            Err(denied) => PendingOutcome::Now(Err(denied.into())),
        }
    }

    /// [`Coordinators::submit`] for a broker's own request.
    pub(crate) fn submit_as_broker(
        &self,
        id: &str,
        version: i16,
        request: S::Request,
    ) -> PendingOutcome<S::Response> {
        self.enqueue(id, Client::default(), version, request)
    }

    fn enqueue(
        &self,
        id: &str,
        client: Client,
        version: i16,
        request: S::Request,
    ) -> PendingOutcome<S::Response> {
        match self.slot_of(id) {
            Ok(slot) => slot.submit(ShardRequest { token: self.next_token(), client, version, request }),
            Err(code) => PendingOutcome::Now(Err(code)),
        }
    }

    /// Passes a request to every shard on this broker.
    pub fn submit_to_all(
        &self,
        version: i16,
        request: impl Fn() -> S::Request,
    ) -> Vec<PendingOutcome<S::Response>> {
        let submit = |slot: Arc<Slot<S>>| {
            let token = self.next_token();
            let client = Client::default();
            slot.submit(ShardRequest { token, client, version, request: request() })
        };
        self.all().into_iter().map(submit).collect()
    }

    /// Calls `look` on each loaded shard, locking one at a time.
    pub fn look<T>(&self, look: impl Fn(&S) -> T) -> Vec<T> {
        self.all().iter().filter_map(|slot| slot.look(&look)).collect()
    }

    pub fn load_counts(&self) -> LoadCounts {
        let mut counts = LoadCounts::default();
        for slot in self.all() {
            if slot.has_failed_to_load.load(Ordering::Relaxed) {
                counts.failed += 1;
            } else if slot.is_loading() {
                counts.loading += 1;
            } else {
                counts.active += 1;
            }
        }
        counts
    }

    /// The memory of the loaded shards, and an estimate for those that failovers can bring.
    pub fn memory_bytes(&self) -> usize {
        let loaded = self.look(S::memory_bytes);
        let image = self.core.image();
        let Some(topic) = image.topic(S::TOPIC) else { return 0 };
        let partitions =
            || topic.partitions.values().filter(|partition| partition.replicas.contains(&self.core.id.0));
        let bytes: usize = loaded.iter().sum();
        // IDs are spread by their hash, but the average of a few shards proves little.
        let by_average = bytes * partitions().count() / loaded.len().max(1);
        let replication_factor = partitions().map(|partition| partition.replicas.len()).max().unwrap_or(1);
        by_average.clamp(bytes, bytes * replication_factor)
    }

    /// While it is full, requests that would add a group or an ID get an error that clients retry.
    pub fn set_full(&self, is_full: bool) {
        self.is_full.store(is_full, Ordering::Relaxed);
    }

    pub fn next_token(&self) -> Token {
        Token(self.next_token.fetch_add(1, Ordering::Relaxed))
    }
}

/// The timer task: session timeouts, rebalance timeouts and expiration. Runs until aborted.
pub async fn run<S: Shard>(coordinators: Arc<Coordinators<S>>) {
    info!("started the coordinator for {}", S::WHAT);
    let core = &coordinators.core;
    loop {
        let slots = coordinators.all();
        let next_ms = slots.iter().filter_map(|slot| slot.next_deadline_ms()).min();
        let now = core.clock.elapsed();
        let due = next_ms.map(duration_of_ms);
        let due = due.unwrap_or(now + LONGEST_WAIT).min(now + LONGEST_WAIT);
        tokio::select! {
            () = coordinators.wake.notified() => {}
            () = core.clock.wait_until(due) => {}
        }
        let now_ms = now_of(core).timer_ms;
        for slot in coordinators.all() {
            if slot.next_deadline_ms().is_some_and(|due_ms| due_ms <= now_ms) {
                slot.tick();
            }
        }
    }
}

pub fn now_of(core: &Core) -> Now {
    let timer_ms = core.clock.elapsed_ms();
    Now { wall_ms: core.clock.now_ms(), timer_ms }
}

/// The compression that a `*.topic.compression.codec` setting names.
pub fn codec_of(id: i8) -> Compression {
    let codec = u8::try_from(id).ok().and_then(Codec::from_id).unwrap_or(Codec::None);
    Compression::new(codec)
}

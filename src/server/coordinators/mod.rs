//! The coordinators of this broker: for each kind, a shard for every partition of its topic that this broker leads.
//!
//! A request is decided under its shard's lock, its records go to the page cache there and then, and its answer is
//! given when everything that the shard has appended is committed. What fails to be appended costs the shard: it
//! is loaded again from its log, and whoever waited is told to look for its coordinator again. What the shard then
//! repeats by itself, it repeats with growing pauses (`backoff`).
//!
//! A new kind is an implementation of [`Shard`].

mod backoff;
mod load;
mod shard;
mod slot;
mod topics;

use std::collections::HashMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use klamm_coordinator::{Client, Now, Token, TopicChanges, group_partition};
use klamm_metadata::rights::{Allowed, Denied};
use klamm_metadata::{BrokerRegistration, Image};
use klamm_protocol::ErrorCode;
use klamm_record::{Codec, Compression};
use klamm_types::{LeaderEpoch, duration_of_ms};
use parking_lot::{Mutex, RwLock};
pub use shard::{Around, Asked, Effects, Shard, Step};
pub use slot::{Slot, code_of as code_for_clients};
use tokio::sync::Notify;
pub use topics::MIN_IN_SYNC;
use tracing::info;

use crate::core::Core;

/// How long nothing waits for longer.
const LONGEST_WAIT: Duration = Duration::from_secs(60);

/// What a coordinator says, or why it does not.
pub type Outcome<A> = Result<A, ErrorCode>;

/// An outcome that is there, or to come.
pub enum Asking<A> {
    /// There.
    Now(Outcome<A>),
    /// To come.
    Later(Pin<Box<dyn Future<Output = Outcome<A>> + Send>>),
}

impl<A> Asking<A> {
    /// Waits for it.
    pub async fn outcome(self) -> Outcome<A> {
        match self {
            Self::Now(outcome) => outcome,
            Self::Later(future) => future.await,
        }
    }
}

/// The partition of a coordinator's topic that `id` lives in; `None` while there is no such topic.
pub fn partition_of(image: &Image, topic: &str, id: &str) -> Option<i32> {
    let partitions = image.topic(topic)?.partitions.len();
    Some(group_partition(id, i32::try_from(partitions).unwrap_or(i32::MAX)))
}

/// The broker that coordinates `id`, where there is one that serves.
pub fn coordinator_of<'a>(image: &'a Image, topic: &str, id: &str) -> Option<&'a BrokerRegistration> {
    let partition = image.partition(topic, partition_of(image, topic, id)?)?;
    image.broker(partition.leader).map(|broker| &**broker).filter(|broker| !broker.fenced)
}

/// The coordinators of one kind.
pub struct Coordinators<S: Shard> {
    pub core: Arc<Core>,
    pub services: Arc<S::Services>,
    slots: RwLock<HashMap<i32, Arc<Slot<S>>>>,
    /// The image that was followed last.
    followed: Mutex<Option<Arc<Image>>>,
    next_token: AtomicU64,
    /// A deadline has come nearer.
    wake: Arc<Notify>,
}

impl<S: Shard> Coordinators<S> {
    pub fn new(core: &Arc<Core>, services: Arc<S::Services>) -> Arc<Self> {
        Arc::new(Self {
            core: Arc::clone(core),
            services,
            slots: RwLock::default(),
            followed: Mutex::default(),
            next_token: AtomicU64::default(),
            wake: Arc::default(),
        })
    }

    /// Takes up the partitions that this broker has come to lead, drops those that it leads no longer, and tells
    /// them what became of topics. Loading goes on in the background. Returns the image that was followed.
    pub fn follow(&self) -> Arc<Image> {
        let mut followed = self.followed.lock();
        let image = self.core.image();
        let before = followed.replace(Arc::clone(&image));
        // Also where the image is the same: its partitions may have been made only now.
        self.take_up(&image);
        let slots = self.all();
        // All topics are compared: not for a broker that coordinates nothing of this kind.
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

    /// The newest image, which the shards have followed by now: what is committed for a topic of it goes with the topic.
    pub fn newest_image(&self) -> Arc<Image> {
        let known = self.followed.lock().clone();
        let known = known.filter(|known| Arc::ptr_eq(known, &self.core.image()));
        known.unwrap_or_else(|| self.follow())
    }

    fn take_up(&self, image: &Image) {
        let mut fresh = Vec::new();
        let mut slots = self.slots.write();
        let topic = image.topic(S::TOPIC);
        let ours = |index: i32| {
            let partition = topic?.partitions.get(&index)?;
            (partition.leader == self.core.id.0).then_some(LeaderEpoch(partition.leader_epoch))
        };
        slots.retain(|index, slot| {
            let is_same = topic.is_some_and(|topic| topic.id == slot.partition.topic_id());
            let is_kept = is_same && ours(*index) == Some(slot.epoch);
            if !is_kept {
                slot.unload(ErrorCode::NotCoordinator);
            }
            is_kept
        });
        for index in topic.into_iter().flat_map(|topic| topic.partitions.keys().copied()) {
            let Some(epoch) = ours(index) else { continue };
            let Ok(partition) = self.core.partition(Allowed::by_broker(S::TOPIC), index) else { continue };
            if partition.leader_epoch() != epoch || !partition.is_leader() {
                // It is not in office yet: its log is read when it is.
                continue;
            }
            slots.entry(index).or_insert_with(|| {
                let slot = Arc::new(Slot::new(self, epoch, partition));
                fresh.push(Arc::clone(&slot));
                slot
            });
        }
        drop(slots);
        load::load_all(fresh);
    }

    fn all(&self) -> Vec<Arc<Slot<S>>> {
        self.slots.read().values().cloned().collect()
    }

    /// The coordinator of one partition of the topic.
    pub fn slot_at(&self, partition: i32) -> Result<Arc<Slot<S>>, ErrorCode> {
        self.slots.read().get(&partition).cloned().ok_or(ErrorCode::NotCoordinator)
    }

    /// The coordinator of a group, or of whatever else goes by `id`.
    pub fn slot_of(&self, id: &str) -> Result<Arc<Slot<S>>, ErrorCode> {
        let partition = partition_of(&self.core.image(), S::TOPIC, id).ok_or(ErrorCode::NotCoordinator)?;
        self.slot_at(partition)
    }

    /// Asks the coordinator of `id`, if the client may.
    pub fn ask(
        &self,
        id: Result<Allowed<'_, S::Named>, Denied>,
        client: Client,
        version: i16,
        request: S::Request,
    ) -> Asking<S::Answer> {
        let slot = id.map_err(ErrorCode::from).and_then(|id| self.slot_of(id.name()));
        match slot {
            Ok(slot) => slot.ask(Asked { token: self.draw_token(), client, version, request }),
            Err(code) => Asking::Now(Err(code)),
        }
    }

    /// Asks every coordinator of this broker.
    pub fn ask_all(&self, version: i16, request: impl Fn() -> S::Request) -> Vec<Asking<S::Answer>> {
        let ask = |slot: Arc<Slot<S>>| {
            let (token, client) = (self.draw_token(), Client::default());
            slot.ask(Asked { token, client, version, request: request() })
        };
        self.all().into_iter().map(ask).collect()
    }

    /// Looks at one loaded coordinator of this broker after the other.
    pub fn look<T>(&self, look: impl Fn(&S) -> T) -> Vec<T> {
        self.all().iter().filter_map(|slot| slot.look(&look)).collect()
    }

    pub fn draw_token(&self) -> Token {
        Token(self.next_token.fetch_add(1, Ordering::Relaxed))
    }
}

/// Does what is due by the clock, for as long as the broker runs: sessions, rebalances, expiry.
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

/// Both clocks.
pub fn now_of(core: &Core) -> Now {
    let timer_ms = core.clock.elapsed_ms();
    Now { wall_ms: core.clock.now_ms(), timer_ms }
}

/// The compression that a `*.topic.compression.codec` setting names.
pub fn codec_of(id: i8) -> Compression {
    let codec = u8::try_from(id).ok().and_then(Codec::from_id).unwrap_or(Codec::None);
    Compression::new(codec)
}

//! The share sessions of this broker, and the share partitions that they use.
//!
//! A session holds one member's partitions and the epoch of its next request. It ends with its final request or with
//! the connection that opened it, and the member's records are released immediately. A group without sessions on this
//! broker uses no memory.
//!
//! A share partition's lock is held while its log is read from disk, so it is never acquired under the lock of all groups.

mod dead_letters;
mod keeper;

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use klamm_config::DeliverySettings;
use klamm_coordinator::share::{InFlight, ShareKey};
use klamm_metadata::authorization::AuthorizedGroup;
use klamm_metadata::{ConfigResource, ConfigResourceType};
use klamm_protocol::{ApiError, ErrorCode};
use klamm_replication::Partition;
use klamm_types::{Uuid, task};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::excerpts::Excerpts;
use super::persister::Persister;
use super::slot::{SessionRequest, ShareSlot};
use crate::core::Core;
use crate::inter_broker::internal_producer::InternalProducer;

/// The epoch of the request that opens a session.
pub const OPENING_EPOCH: i32 = 0;
/// The epoch of the request that ends it.
pub const CLOSING_EPOCH: i32 = -1;
/// The limit on the partitions of all sessions together; each takes about 40 bytes.
const PARTITIONS_MAX: usize = 2_000_000;
/// The memory of a share partition on its leader, with its task.
const SLOT_BYTES: usize = 2_700;
/// How many partitions a session keeps that do not exist, because this broker's metadata may lag behind the member's.
const UNKNOWN_PARTITIONS_MAX: usize = 256;
/// How long the final response of a session waits for the release of its records to be persisted.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The first `share.version` with dead letters.
const DEAD_LETTERS_FROM: i16 = 2;

/// Topic id and partition index.
pub type PartitionId = (Uuid, i32);

pub struct SharePartitionManager {
    pub core: Arc<Core>,
    pub persister: Arc<Persister>,
    groups: Mutex<HashMap<Arc<str>, Group>>,
    excerpts: Arc<Excerpts>,
    /// Writes dead letters.
    pub(super) producer: InternalProducer,
    /// The number of records that were archived without their dead letter.
    pub dead_letters_dropped: AtomicU64,
    /// The node has no memory for further share partitions.
    is_full: AtomicBool,
}

#[derive(Default)]
struct Group {
    sessions: HashMap<Arc<str>, ShareSession>,
    slots: HashMap<PartitionId, Arc<ShareSlot>>,
}

struct ShareSession {
    /// `None` if the member must open a new session, because this one lacks some of its partitions.
    next_epoch: Option<i32>,
    fetches: usize,
    partitions: BTreeSet<PartitionId>,
    connection: Weak<ShareConnection>,
    /// Changes with each request.
    turns: watch::Sender<()>,
}

/// Held by a connection that has opened share sessions. Dropping it closes them.
#[derive(Debug)]
pub struct ShareConnection(Weak<SharePartitionManager>);

impl SharePartitionManager {
    pub fn new(core: &Arc<Core>, persister: Arc<Persister>) -> Arc<Self> {
        Arc::new(Self {
            core: Arc::clone(core),
            persister,
            groups: Mutex::default(),
            excerpts: Arc::new(Excerpts::within(core.config().memory)),
            producer: InternalProducer::default(),
            dead_letters_dropped: AtomicU64::new(0),
            is_full: AtomicBool::new(false),
        })
    }

    pub fn memory_bytes(&self) -> usize {
        self.groups.lock().values().map(|group| group.slots.len() * SLOT_BYTES).sum()
    }

    pub fn set_full(&self, is_full: bool) {
        self.is_full.store(is_full, Ordering::Relaxed);
    }

    /// The effective delivery settings of a share group.
    pub(super) fn delivery_settings(&self, group: &str) -> DeliverySettings {
        let image = self.core.image();
        let own = image.configs(&ConfigResource::new(ConfigResourceType::Group, group));
        let mut settings = self.core.config().groups.share.delivery(&own);
        settings.dead_letter_topic.take_if(|_| image.feature("share.version") < DEAD_LETTERS_FROM);
        settings
    }

    /// Opens an empty session, replacing the member's previous one. The member keeps its acquired records. Fails at
    /// `group.share.max.share.sessions`.
    pub fn open(
        self: &Arc<Self>,
        group: AuthorizedGroup<'_>,
        member: &str,
        connection: &mut Option<Arc<ShareConnection>>,
    ) -> Result<(), ApiError> {
        let mut groups = self.groups.lock();
        let is_new = groups.get(group.name()).is_none_or(|group| !group.sessions.contains_key(member));
        let max = self.core.config().groups.share.sessions_max;
        if is_new && groups.values().map(|group| group.sessions.len()).sum::<usize>() >= max {
            let message =
                format!("the broker has {max} share sessions; raise group.share.max.share.sessions");
            return Err(ApiError::new(ErrorCode::ShareSessionLimitReached, message));
        }
        let connection = connection.get_or_insert_with(|| Arc::new(ShareConnection(Arc::downgrade(self))));
        let session = ShareSession {
            next_epoch: Some(OPENING_EPOCH),
            fetches: 0,
            partitions: BTreeSet::new(),
            connection: Arc::downgrade(connection),
            turns: watch::Sender::new(()),
        };
        groups.entry(group.name().into()).or_default().sessions.insert(member.into(), session);
        Ok(())
    }

    /// Begins the next request of a session, after checking its epoch.
    pub fn turn(
        &self,
        group: AuthorizedGroup<'_>,
        member: &str,
        epoch: i32,
    ) -> Result<SessionRequest, ApiError> {
        let settings = self.delivery_settings(group.name());
        let mut groups = self.groups.lock();
        let session = session_of(&mut groups, group.name(), member)?;
        if epoch != CLOSING_EPOCH && Some(epoch) != session.next_epoch {
            let message = match session.next_epoch {
                Some(expected) => format!("unexpected share session epoch {epoch}, expected {expected}"),
                None => "the share session had too many unknown partitions: open a new one".to_owned(),
            };
            return Err(ApiError::new(ErrorCode::InvalidShareSessionEpoch, message));
        }
        session.next_epoch = session.next_epoch.map(|epoch| epoch.checked_add(1).unwrap_or(1));
        session.turns.send_replace(());
        Ok(SessionRequest {
            group: group.name().into(),
            member: member.into(),
            settings,
            fetches: session.fetches,
            is_uncounted: false,
            turns: session.turns.subscribe(),
        })
    }

    /// Adds and removes partitions for a fetch, and returns all partitions of the session, sorted. Returns `None`, and adds
    /// nothing, if too many of them do not exist.
    pub fn update(
        &self,
        turn: &SessionRequest,
        added: &[PartitionId],
        forgotten: &[PartitionId],
    ) -> Result<Option<Vec<PartitionId>>, ApiError> {
        let image = self.core.image();
        let is_unknown = |(topic_id, index): &&PartitionId| {
            image.topic_by_id(*topic_id).is_none_or(|topic| !topic.partitions.contains_key(index))
        };
        let mut groups = self.groups.lock();
        let partitions = &session_of(&mut groups, &turn.group, &turn.member)?.partitions;
        let new: Vec<_> = added.iter().filter(|id| !partitions.contains(id)).copied().collect();
        let is_rejected = new.iter().any(|id| is_unknown(&id))
            && new.iter().chain(partitions).filter(is_unknown).nth(UNKNOWN_PARTITIONS_MAX).is_some();
        let sessions = groups.values().flat_map(|group| group.sessions.values());
        let partitions_max = self.core.config().memory.scaled(PARTITIONS_MAX);
        let is_full = !new.is_empty()
            && sessions.map(|session| session.partitions.len()).sum::<usize>() + new.len() > partitions_max;
        let session = session_of(&mut groups, &turn.group, &turn.member)?;
        session.fetches = session.fetches.wrapping_add(1);
        if is_rejected {
            session.next_epoch = None;
            return Ok(None);
        }
        if is_full {
            let message =
                format!("the share sessions of a broker can have at most {partitions_max} partitions");
            return Err(ApiError::new(ErrorCode::ShareSessionLimitReached, message));
        }
        session.partitions.extend(&new);
        for id in forgotten {
            session.partitions.remove(id);
        }
        let all = session.partitions.iter().copied().collect();
        let joined: Vec<_> =
            new.iter().filter_map(|id| groups.get(&turn.group)?.slots.get(id).cloned()).collect();
        drop(groups);
        joined.iter().for_each(|slot| slot.require_confirmation());
        Ok(Some(all))
    }

    /// Closes a session immediately. The future resolves when the resulting changes are persisted, or after a short
    /// timeout.
    pub fn close(&self, turn: &SessionRequest) -> impl Future<Output = ()> + Send + use<> {
        let mut groups = self.groups.lock();
        let slots =
            groups.get_mut(&turn.group).map(|group| group.end_session(&turn.member)).unwrap_or_default();
        self.sweep(&mut groups);
        drop(groups);
        self.release(&slots, &turn.member, &turn.settings, turn.is_uncounted);
        let clock = Arc::clone(&self.core.clock);
        async move {
            tokio::select! {
                () = async { for slot in slots { slot.settled().await; } } => {}
                () = clock.wait(CLOSE_TIMEOUT) => {}
            }
        }
    }

    /// Releases the records of a member whose session has ended, unless it has opened a new one meanwhile.
    fn release(
        &self,
        slots: &[Arc<ShareSlot>],
        member: &str,
        settings: &DeliverySettings,
        is_uncounted: bool,
    ) {
        for slot in slots {
            let has_left = || session_of(&mut self.groups.lock(), &slot.key.group, member).is_err();
            slot.release(member, settings, is_uncounted, has_left);
        }
    }

    /// The group's share partition for `partition`. A new one loads in the background. Fails if this broker is not the
    /// leader or lacks the memory, or the session has ended.
    pub fn slot(
        self: &Arc<Self>,
        turn: &SessionRequest,
        partition: &Arc<Partition>,
    ) -> Result<Arc<ShareSlot>, ErrorCode> {
        let topic_id = partition.topic_id();
        let index = partition.id().partition;
        let epoch = partition.leader_epoch();
        // The partition may be waiting for the disk, and all share groups need the next lock.
        let is_leader = partition.is_leader();
        let mut groups = self.groups.lock();
        let group = groups.get_mut(&turn.group).filter(|group| !group.sessions.is_empty());
        let slots = &mut group.ok_or(ErrorCode::NotLeaderOrFollower)?.slots;
        if let Some(slot) = slots.get(&(topic_id, index)).filter(|slot| slot.is_leader_in_epoch()) {
            return Ok(Arc::clone(slot));
        }
        if !is_leader {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        if self.is_full.load(Ordering::Relaxed) && !slots.contains_key(&(topic_id, index)) {
            // Of the errors that Kafka's share consumer retries, this one fits best.
            return Err(ErrorCode::KafkaStorageError);
        }
        self.core.partitions.context().state_limits().note_growth(SLOT_BYTES);
        let key = ShareKey { group: Arc::clone(&turn.group), topic_id, partition: index };
        let core = Arc::clone(&self.core);
        let excerpts = Arc::clone(&self.excerpts);
        let slot = Arc::new(ShareSlot::new(core, excerpts, key, Arc::clone(partition), epoch));
        if let Some(replaced) = slots.insert((topic_id, index), Arc::clone(&slot)) {
            replaced.work.notify_one();
        }
        task::spawn(keeper::run(Arc::clone(self), Arc::clone(&slot)));
        Ok(slot)
    }

    /// Stops the share partitions that this broker no longer leads.
    pub fn follow(&self) {
        let groups = self.groups.lock();
        let slots = groups.values().flat_map(|group| group.slots.values());
        slots.filter(|slot| !slot.is_leader_in_epoch()).for_each(|slot| slot.work.notify_one());
    }

    /// The in-flight records of the group's share partitions on this broker.
    pub fn in_flight(&self, group: &str) -> Vec<(ShareKey, InFlight)> {
        let slots: Vec<_> =
            self.groups.lock().get(group).into_iter().flat_map(|it| it.slots.values().cloned()).collect();
        let settings = self.delivery_settings(group);
        let look = |slot: &Arc<ShareSlot>| {
            Some((slot.key.clone(), slot.lock().share.as_ref()?.in_flight(slot.terms(&settings))))
        };
        slots.iter().filter_map(look).collect()
    }

    /// Removes a share partition if all its changes are persisted and its group has no session here.
    pub(super) fn retire(&self, slot: &Arc<ShareSlot>) -> bool {
        let mut held = slot.lock();
        let mut groups = self.groups.lock();
        held.may_be_unused = groups.get(&slot.key.group).is_none_or(|group| group.sessions.is_empty());
        // The records of a session that has just ended may still await their release.
        let has_locks = held.share.as_ref().is_some_and(|share| share.next_expiry_ms().is_some());
        let is_retired = held.may_be_unused && held.is_settled() && !has_locks;
        if is_retired {
            self.remove(&mut groups, slot);
        }
        is_retired
    }

    pub(super) fn forget(&self, slot: &Arc<ShareSlot>) {
        self.remove(&mut self.groups.lock(), slot);
    }

    fn remove(&self, groups: &mut HashMap<Arc<str>, Group>, slot: &Arc<ShareSlot>) {
        let id = (slot.key.topic_id, slot.key.partition);
        if let Some(group) = groups.get_mut(&slot.key.group)
            && group.slots.get(&id).is_some_and(|known| Arc::ptr_eq(known, slot))
        {
            group.slots.remove(&id);
            if group.slots.is_empty() {
                self.sweep(groups);
            }
        }
    }

    fn sweep(&self, groups: &mut HashMap<Arc<str>, Group>) {
        groups.retain(|_, group| !group.sessions.is_empty() || !group.slots.is_empty());
        if groups.is_empty() {
            self.excerpts.clear();
        }
    }
}

impl Group {
    /// Returns the share partitions in which the member may have records.
    fn end_session(&mut self, member: &str) -> Vec<Arc<ShareSlot>> {
        self.sessions.remove(member);
        self.slots.values().cloned().collect()
    }
}

impl Drop for ShareConnection {
    fn drop(&mut self) {
        // A broker shutdown must not increase delivery counts.
        let Some(shares) = self.0.upgrade().filter(|shares| !shares.core.is_stopping()) else { return };
        let mut groups = shares.groups.lock();
        let mut ended = Vec::new();
        for (id, group) in groups.iter_mut() {
            let orphans = group.sessions.iter().filter(|(_, session)| session.connection.strong_count() == 0);
            for member in orphans.map(|(member, _)| Arc::clone(member)).collect::<Vec<_>>() {
                ended.push((Arc::clone(id), group.end_session(&member), member));
            }
        }
        shares.sweep(&mut groups);
        drop(groups);
        for (group, slots, member) in ended {
            shares.release(&slots, &member, &shares.delivery_settings(&group), false);
        }
    }
}

fn session_of<'a>(
    groups: &'a mut HashMap<Arc<str>, Group>,
    group: &str,
    member: &str,
) -> Result<&'a mut ShareSession, ErrorCode> {
    groups
        .get_mut(group)
        .and_then(|group| group.sessions.get_mut(member))
        .ok_or(ErrorCode::ShareSessionNotFound)
}

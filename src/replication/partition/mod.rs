//! A partition with a replica on this broker: its log and role under one lock, and the requests that wait for it.
//!
//! Without followers, the high watermark is the log end offset, or the durable offset with `flush.messages=1`, so that
//! consumers never read what a power failure could lose. With followers, it is the lowest log end offset in the ISR
//! (see `leader`). A follower takes it from its leader. Waiters are woken after the lock is released.

mod append;
pub(crate) mod context;
pub(crate) mod flushes;
pub(crate) mod journal_queue;
pub(crate) mod mirror;
pub(crate) mod read;
pub(crate) mod role;
mod tier;
pub(crate) mod writer;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU8, Ordering};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use klamm_config::{MessageTimestampType, TopicConfig};
use klamm_metadata::{ElectionHistory, PartitionRegistration};
use klamm_protocol::mirror::MirrorState;
use klamm_record::{TimestampType, ValidationRules};
use klamm_storage::{AppendError, Log, LogOptions, ReadError, Region, StorageError};
use klamm_types::{BrokerId, LeaderEpoch, Offset, ProducerId, TopicName, TopicPartition, Uuid};
use klamm_workers::DiskMutex;
use parking_lot::Mutex;
use thiserror::Error;

use self::context::ReplicaContext;
use self::flushes::FlushState;
use self::role::{FetchOffsets, Following, Locked, PartitionState, Role, offsets_of};
use super::leader::{IsrParams, Leader};
use super::settings::compression_of;
use super::traffic::Traffic;
use super::waiters::{Subscription, Waiter, Waiters};

#[derive(Debug, Error)]
pub enum PartitionError {
    /// The request has an older leader epoch than the partition.
    #[error("leader epoch {requested} is older than {current}")]
    FencedLeaderEpoch { requested: i32, current: LeaderEpoch },
    /// The request has a leader epoch that this broker has not seen yet.
    #[error("leader epoch {requested} is newer than {current}")]
    UnknownLeaderEpoch { requested: i32, current: LeaderEpoch },
    #[error("this broker is not the partition's leader")]
    NotLeader,
    /// The ISR is too small for acks=all. Nothing was appended.
    #[error("{in_sync} replicas are in sync, fewer than min.insync.replicas={min}")]
    NotEnoughReplicas { in_sync: usize, min: usize },
    /// Nothing was appended.
    #[error("the broker has no memory for another producer ID (klamm.memory.limit.bytes); reuse producers")]
    TooManyProducers,
    /// The ISR shrank below the minimum after an acks=all append.
    #[error("the record was appended, but too few replicas are in sync now")]
    NotEnoughReplicasAfterAppend,
    /// The holder of the lock is probably waiting for the disk. Waiting fetches are woken when it is done.
    #[error("the partition is busy")]
    Busy,
    #[error("the topic has been deleted")]
    Deleted,
    #[error("the log directory of the partition is offline")]
    Offline,
    #[error("offset {requested} is out of range: {start} to {end}")]
    OffsetOutOfRange {
        requested: Offset,
        /// The log start offset.
        start: Offset,
        /// The high watermark.
        end: Offset,
    },
    #[error("topic {topic} {}", state.remedy())]
    ReadOnly { topic: TopicName, state: MirrorState },
    /// A request for a copy does not apply in this state.
    #[error("topic {topic} is in {} state, which does not allow this", state.name())]
    MirrorState { topic: TopicName, state: MirrorState },
    #[error("the write continues offset {requested}, but the log ends at {end}")]
    NotAtLogEnd { requested: Offset, end: Offset },
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// The `isolation.level` of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// Records below the high watermark (read_uncommitted).
    Uncommitted,
    /// Records below the last stable offset (read_committed).
    Committed,
}

impl Isolation {
    /// The offset at which a read of `log` ends.
    pub fn limit_in(self, log: &Log) -> Offset {
        match self {
            Self::Uncommitted => log.high_watermark(),
            Self::Committed => log.last_stable_offset(),
        }
    }
}

/// The fetch parameters for one partition.
#[derive(Debug, Clone, Copy)]
pub struct ReadSpec {
    pub from: Offset,
    pub max_bytes: usize,
    /// Whether the first batch is returned even if it is larger.
    pub at_least_one: bool,
    pub isolation: Isolation,
    /// The leader epoch that the client knows, or -1.
    pub current_leader_epoch: i32,
    /// The epoch of the client's last record, or -1.
    pub last_fetched_epoch: i32,
    /// Whether only the leader may serve the read.
    pub leader_only: bool,
    /// Whether to fail with [`PartitionError::Busy`] rather than wait for the lock.
    pub skips_if_busy: bool,
}

/// The records and offsets of one read, as a consistent snapshot.
#[derive(Debug, Clone)]
pub struct ReadOutcome {
    pub region: Option<Region>,
    /// Bytes of a partial batch that were omitted. They still count toward the fetch's `min_bytes`.
    pub left_out: usize,
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub log_start_offset: Offset,
    /// The diverging epoch: the largest local epoch at or below the client's, and its end offset.
    pub diverging: Option<(LeaderEpoch, Offset)>,
    /// The producer id and first offset of each aborted transaction in the records; only with read_committed.
    pub aborted: Option<Vec<(ProducerId, Offset)>>,
    /// The preferred read replica, which is closer to the consumer.
    pub preferred_replica: Option<i32>,
    /// The records are only in the tier, and are not in this outcome.
    pub is_remote: bool,
    /// The reader may see records from its offset on, whether or not they are in this outcome.
    pub is_behind: bool,
    /// The log has no batch among the offsets that the reader may see.
    pub is_gap: bool,
}

impl ReadOutcome {
    pub fn len(&self) -> usize {
        self.region.as_ref().map_or(0, Region::len)
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Which replicas must have a batch before it is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acks {
    /// Only the leader (acks=1 and acks=0).
    Leader,
    /// The whole ISR, of at least `min.insync.replicas` (acks=all).
    All,
}

/// The condition for acknowledging an append ([`Partition::is_durable`]).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Durability {
    /// The epoch of the append. After a leader change, the records may be truncated.
    pub leader_epoch: LeaderEpoch,
    /// The condition applies to everything below this offset.
    pub end_offset: Offset,
    /// The records must be flushed on this broker (`flush.messages`).
    pub must_flush: bool,
    /// The records must be below the high watermark.
    pub must_commit: bool,
}

impl Durability {
    /// Whether there is nothing to wait for.
    pub fn is_immediate(&self) -> bool {
        !self.must_flush && !self.must_commit
    }

    /// Whether satisfying `other` also satisfies this.
    pub fn follows_from(&self, other: &Self) -> bool {
        self.end_offset <= other.end_offset && *other == Self { end_offset: other.end_offset, ..*self }
    }
}

/// An appended batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Accepted {
    /// For a duplicate, the base offset of the original.
    pub base_offset: Offset,
    /// Set under LogAppendTime.
    pub log_append_time_ms: Option<i64>,
    pub log_start_offset: Offset,
    pub durability: Durability,
}

const ONLINE: u8 = 0;
const OFFLINE: u8 = 1;
const DELETED: u8 = 2;

#[derive(Debug)]
pub struct Partition {
    this: Weak<Self>,
    context: Arc<ReplicaContext>,
    id: TopicPartition,
    topic_id: Uuid,
    end_offset_at_opening: Offset,
    leader_epoch: AtomicI32,
    state: AtomicU8,
    config: ArcSwap<TopicConfig>,
    log: DiskMutex<PartitionState>,
    /// Someone has given up on the current holder of `log`.
    was_busy: AtomicBool,
    /// As of the last release of `log`.
    fetch_offsets: Mutex<FetchOffsets>,
    /// Consumers waiting for visible bytes, and acknowledgements waiting for the durable offset.
    waiters: Waiters,
    /// Followers waiting for appended bytes, and acknowledgements waiting for the high watermark.
    replication: Waiters,
    /// DeleteRecords requests waiting for the low watermark.
    delete_records_waiters: Waiters,
    /// By [`klamm_storage::FlushKind`].
    flush_states: [FlushState; 4],
    /// [`Log::fits_journal`], as of the last release of `log`.
    fits_journal: AtomicBool,
    /// Held during a flush, and taken before `log`. A flush during a directory rename would look like a disk failure.
    pub(super) flushing: flushes::FlushLocks,
    directory: ArcSwap<PathBuf>,
    /// The future log of a move between log directories. Taken after `flushing` and before `log`.
    pub(super) future: DiskMutex<Option<Box<Log>>>,
    traffic: Traffic,
}

impl Partition {
    /// The partition is neither leader nor follower until [`Partition::become_leader_or_follower`] is called.
    pub fn new(
        id: TopicPartition,
        topic_id: Uuid,
        context: Arc<ReplicaContext>,
        config: Arc<TopicConfig>,
        mut log: Log,
    ) -> Arc<Self> {
        log.rely_on_flusher();
        let directory = log.directory();
        let role = Role::Follower(Following { leader: BrokerId::NONE, epoch: LeaderEpoch::UNKNOWN });
        let state = PartitionState {
            log,
            role,
            mirror: None,
            missed_elections: ElectionHistory::default(),
            election: None,
        };
        Arc::new_cyclic(|this| Self {
            this: Weak::clone(this),
            context,
            id,
            topic_id,
            end_offset_at_opening: state.log.log_end_offset(),
            leader_epoch: AtomicI32::new(LeaderEpoch::UNKNOWN.0),
            state: AtomicU8::new(ONLINE),
            config: ArcSwap::new(config),
            fetch_offsets: Mutex::new(FetchOffsets::of(&state)),
            log: DiskMutex::new(state),
            was_busy: AtomicBool::new(false),
            waiters: Waiters::default(),
            replication: Waiters::default(),
            delete_records_waiters: Waiters::default(),
            flush_states: Default::default(),
            fits_journal: AtomicBool::new(false),
            flushing: flushes::FlushLocks::default(),
            directory: ArcSwap::new(directory),
            future: DiskMutex::default(),
            traffic: Traffic::default(),
        })
    }

    pub(super) fn lock(&self) -> Locked<'_> {
        Locked::new(self, self.log.lock())
    }

    /// For work on many partitions, which must not wait for the disk of one.
    pub(super) fn lock_unless_busy(&self) -> Option<Locked<'_>> {
        if !self.was_busy.load(Ordering::Relaxed)
            && let Some(held) = self.log.try_lock_briefly()
        {
            return Some(Locked::new(self, held));
        }
        // The holder swaps the flag after it unlocks. Either it sees this one, or the lock is free.
        self.was_busy.swap(true, Ordering::AcqRel);
        self.log.try_lock().map(|held| Locked::new(self, held))
    }

    /// Locks the partition for a request, after checking that it is online and that the request's leader epoch is
    /// current.
    pub(super) fn lock_in_epoch(&self, current_leader_epoch: i32) -> Result<Locked<'_>, PartitionError> {
        self.check_online()?;
        let locked = self.lock();
        self.check_leader_epoch(current_leader_epoch)?;
        Ok(locked)
    }

    /// Applies the partition's metadata, and returns whether the leader epoch changed. An older registration is
    /// ignored.
    pub fn become_leader_or_follower(&self, registration: &PartitionRegistration) -> bool {
        let node = self.context.node();
        let epoch = registration.epoch();
        let may_cut = registration.mirror.is_some() && epoch > self.leader_epoch();
        let _no_flush = may_cut.then(|| self.flushing.lock());
        let mut locked = self.lock();
        let in_sync_before = locked.in_sync();
        let is_new = epoch > self.leader_epoch();
        if is_new {
            self.follow_mirror(&mut locked, registration);
            locked.missed_elections = registration.elections_missed_by(node.0);
        }
        if registration.assignment().is_replicated()
            && let Err(error) = locked.log.start_gap_checkpoint()
        {
            // The log directory is offline, and has logged why.
            tracing::debug!(partition = %self.id, %error, "cannot create the gap checkpoint");
        }
        let is_elected = is_new && registration.leader_id() == node;
        if is_new || locked.election.as_ref().is_some_and(|it| it.epoch() == epoch) {
            let waits = !is_new || (is_elected && locked.must_compare_with_tier(registration));
            locked.election = waits.then(|| Box::new(registration.clone()));
        }
        if is_elected && locked.election.is_some() {
            locked.role = Role::Follower(Following { leader: BrokerId::NONE, epoch });
        } else if is_elected {
            self.make_leader(&mut locked, registration);
        } else if is_new {
            locked.role = Role::Follower(Following { leader: registration.leader_id(), epoch });
        } else if let Role::Leader(leader) = &mut locked.role {
            leader.follow(registration, self.context.now_ms());
        }
        self.context.isr_changes().note(in_sync_before, locked.in_sync());
        self.leader_epoch.store(epoch.max(self.leader_epoch()).0, Ordering::Release);
        let has_advanced = self.maybe_increment_high_watermark(&mut locked);
        let high_watermark = locked.log.high_watermark();
        drop(locked);
        if is_new {
            self.notify_all();
        } else {
            self.complete_delayed_operations(has_advanced, high_watermark);
            self.notify_committing();
        }
        is_new
    }

    /// Records the epoch's start offset before anything is appended in it (KAFKA-7415).
    fn make_leader(&self, locked: &mut PartitionState, registration: &PartitionRegistration) {
        let end = locked.log.log_end_offset();
        if !locked.mirror_state().is_copying() {
            locked.log.assign_epoch_start(registration.epoch(), end);
        }
        let leader = Leader::new(self.context.node().0, registration, end, self.context.now_ms());
        if leader.is_alone() {
            // Without other replicas, everything recovered after a shutdown is committed.
            locked.log.advance_high_watermark(locked.log.visible_end_offset());
        }
        locked.role = Role::Leader(leader);
    }

    pub(super) fn context(&self) -> &ReplicaContext {
        &self.context
    }

    pub(super) fn isr_params(&self, leader: &Leader) -> IsrParams {
        self.context.isr_params(self.config.load().min_insync_replicas.of(leader.replication_factor()))
    }

    /// Advances a leader's high watermark as far as possible, and returns whether it moved. A follower's advances only
    /// with fetch responses.
    pub(super) fn maybe_increment_high_watermark(&self, locked: &mut PartitionState) -> bool {
        let Role::Leader(leader) = &locked.role else { return false };
        let end = if leader.is_alone() {
            locked.log.visible_end_offset()
        } else {
            let offsets = offsets_of(&locked.log);
            leader.high_watermark(&offsets, &self.isr_params(leader), &|id| self.context.broker_status(id))
        };
        locked.log.advance_high_watermark(end)
    }

    /// Wakes the requests that wait for the high watermark, if it has advanced.
    pub(super) fn complete_delayed_operations(&self, has_advanced: bool, high_watermark: Offset) {
        if has_advanced {
            self.notify_visible();
            self.replication.notify_offset(high_watermark);
        }
    }

    /// Wakes all waiting consumers, because the number of newly visible bytes is unknown.
    pub fn notify_visible(&self) {
        self.waiters.notify_bytes(usize::MAX);
    }

    /// Makes all waiting acknowledgements check again.
    pub(super) fn notify_committing(&self) {
        self.replication.notify_offset(Offset(i64::MAX));
    }

    /// Makes all waiting DeleteRecords requests check again.
    pub(super) fn notify_low_watermark(&self) {
        self.delete_records_waiters.notify_offset(Offset(i64::MAX));
    }

    pub fn id(&self) -> &TopicPartition {
        &self.id
    }

    /// The log directory that contains its log.
    pub fn directory(&self) -> Arc<PathBuf> {
        self.directory.load_full()
    }

    pub fn topic_id(&self) -> Uuid {
        self.topic_id
    }

    /// The records from here on were written through this broker.
    pub fn end_offset_at_opening(&self) -> Offset {
        self.end_offset_at_opening
    }

    pub fn leader_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.leader_epoch.load(Ordering::Acquire))
    }

    pub fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    /// The topic's effective configuration.
    pub fn config(&self) -> Arc<TopicConfig> {
        self.config.load_full()
    }

    /// The rules for validating a produced batch.
    pub fn validation_rules(&self, now_ms: i64) -> ValidationRules {
        let config = self.config.load();
        ValidationRules {
            now_ms,
            timestamp_type: match config.message_timestamp_type {
                MessageTimestampType::CreateTime => TimestampType::CreateTime,
                MessageTimestampType::LogAppendTime => TimestampType::LogAppendTime,
            },
            timestamp_before_max_ms: config.message_timestamp_before_max_ms,
            timestamp_after_max_ms: config.message_timestamp_after_max_ms,
            key_required: config.cleanup_policy.compact,
            compression: compression_of(config.compression_type),
            batch_bytes_max: config.max_message_bytes as usize,
            record_bytes_max: config.max_decompressed_message_bytes.into(),
            ..ValidationRules::default()
        }
    }

    /// Runs `query` under the lock, after checking the partition's state and leader epoch.
    pub fn with_log<T>(
        &self,
        current_leader_epoch: i32,
        query: impl FnOnce(&mut Log) -> Result<T, PartitionError>,
    ) -> Result<T, PartitionError> {
        let mut locked = self.lock_in_epoch(current_leader_epoch)?;
        query(&mut locked.log)
    }

    /// Reads the log regardless of the partition's state, for checkpoints and metrics.
    pub fn peek_log<T>(&self, peek_log: impl FnOnce(&Log) -> T) -> T {
        peek_log(&self.lock().log)
    }

    /// Modifies the log regardless of the partition's state.
    pub fn with_log_unchecked<T>(&self, action: impl FnOnce(&mut Log) -> T) -> T {
        action(&mut self.lock().log)
    }

    /// Modifies the log while no flush is in progress, to close it or rename its directory.
    pub fn with_log_exclusive<T>(&self, action: impl FnOnce(&mut Log) -> T) -> T {
        let _no_flush = self.flushing.lock();
        action(&mut self.lock().log)
    }

    /// Replaces the log with a caught-up future log, and returns the old one. The caller holds all of the partition's
    /// locks.
    pub(super) fn replace_log(&self, locked: &mut PartitionState, mut next: Log) -> Log {
        next.rely_on_flusher();
        self.directory.store(next.directory());
        let before = std::mem::replace(&mut locked.log, next);
        self.maybe_increment_high_watermark(locked);
        before
    }

    /// Wakes all waiting requests.
    pub(super) fn notify_all(&self) {
        self.waiters.notify_all();
        self.replication.notify_all();
        self.delete_records_waiters.notify_all();
    }

    /// Advances the log start offset to `offset`, or to the high watermark if it is `None`, and returns it. The
    /// segments are deleted later. An offset above the high watermark is out of range.
    pub fn delete_records_before(&self, offset: Option<Offset>) -> Result<Offset, PartitionError> {
        self.check_online()?;
        let mut locked = self.lock();
        self.check_writable(&locked)?;
        let PartitionState { log, role: Role::Leader(_), .. } = &mut *locked else {
            return Err(PartitionError::NotLeader);
        };
        let start = log.log_start_offset();
        let end = log.high_watermark();
        let offset = offset.unwrap_or(end);
        if offset > end || offset < Offset::ZERO {
            return Err(PartitionError::OffsetOutOfRange { requested: offset, start, end });
        }
        log.delete_records_before(offset)?;
        Ok(log.log_start_offset())
    }

    /// Wakes `waiter` when bytes become visible to consumers.
    pub fn wait_for_bytes(&self, waiter: &Waiter) {
        self.waiters.wait_for_bytes(waiter);
    }

    /// Wakes a follower's `waiter` when bytes are appended, visible or not.
    pub fn wait_for_append(&self, waiter: &Waiter) {
        self.replication.wait_for_bytes(waiter);
    }

    /// A follower's session is told of appended bytes, and a consumer's of visible ones.
    pub(crate) fn subscribe(&self, subscription: &Arc<Subscription>, is_follower: bool) {
        let waiters = if is_follower { &self.replication } else { &self.waiters };
        waiters.subscribe(subscription);
    }

    /// Wakes `waiter` when the result of [`Partition::is_durable`] may have changed.
    pub fn wait_until_durable(&self, waiter: &Waiter, requested: &Durability) {
        if requested.must_flush {
            self.waiters.wait_for_offset(waiter, requested.end_offset);
        }
        if requested.must_commit {
            self.replication.wait_for_offset(waiter, requested.end_offset);
        }
    }

    /// Wakes `waiter` when the low watermark may have advanced.
    pub fn wait_for_low_watermark(&self, waiter: &Waiter) {
        self.delete_records_waiters.wait_for_offset(waiter, Offset::ZERO);
    }

    pub fn set_config(&self, config: Arc<TopicConfig>, options: LogOptions) {
        self.config.store(config);
        self.set_future_options(options);
        let mut locked = self.lock();
        locked.log.set_options(options);
        self.maybe_increment_high_watermark(&mut locked);
        let high_watermark = locked.log.high_watermark();
        drop(locked);
        self.complete_delayed_operations(true, high_watermark);
        self.notify_committing();
    }

    /// Rejects all further requests, because the log directory has failed.
    pub fn set_offline(&self) {
        self.state.store(OFFLINE, Ordering::Release);
        self.notify_all();
    }

    /// Rejects all further requests, because the replica was deleted.
    pub fn set_deleted(&self) {
        self.state.store(DELETED, Ordering::Release);
        self.notify_all();
    }

    pub fn check_online(&self) -> Result<(), PartitionError> {
        match self.state.load(Ordering::Acquire) {
            ONLINE => Ok(()),
            OFFLINE => Err(PartitionError::Offline),
            _ => Err(PartitionError::Deleted),
        }
    }

    fn check_leader_epoch(&self, requested: i32) -> Result<(), PartitionError> {
        let current = self.leader_epoch();
        match requested {
            ..0 => Ok(()),
            epoch if epoch < current.0 => Err(PartitionError::FencedLeaderEpoch { requested, current }),
            epoch if epoch > current.0 => Err(PartitionError::UnknownLeaderEpoch { requested, current }),
            _ => Ok(()),
        }
    }
}

//! One partition that has a replica here: its log and this broker's role around it behind a lock, and who waits for
//! it to move.
//!
//! The high watermark of a leader without followers is the log end offset, or with `flush.messages=1` the flushed
//! offset, so that nobody reads what a power cut can take back; with followers it is what all replicas in sync have
//! (`leader`), and a follower's is what its leader said. Waiters are told after the lock is released.

mod append;
pub(crate) mod read;

use std::path::PathBuf;
use std::sync::atomic::{AtomicI32, AtomicU8, Ordering};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use klamm_config::{MessageTimestampType, TopicConfig};
use klamm_metadata::PartitionRegistration;
use klamm_record::{TimestampType, WalkRules};
use klamm_storage::{AppendError, Log, LogOptions, ReadError, Region, StorageError};
use klamm_types::{BrokerId, LeaderEpoch, Offset, ProducerId, TopicPartition, Uuid};
use parking_lot::Mutex;
use thiserror::Error;

use super::flushes::FlushState;
use super::leader::{Leader, Terms};
use super::role::{Following, Locked, PartitionState, Role, offsets_of};
use super::settings::compression_of;
use super::surroundings::Surroundings;
use super::traffic::Traffic;
use super::waiters::{Waiter, Waiters};

/// Why a partition did not do what it was asked.
#[derive(Debug, Error)]
pub enum PartitionError {
    /// The client knows an older leader epoch than the partition's.
    #[error("leader epoch {requested} is older than {current}")]
    FencedLeaderEpoch {
        /// What the client said.
        requested: i32,
        /// What holds.
        current: LeaderEpoch,
    },
    /// The client knows a leader epoch that has not come here yet.
    #[error("leader epoch {requested} is newer than {current}")]
    UnknownLeaderEpoch {
        /// What the client said.
        requested: i32,
        /// What holds.
        current: LeaderEpoch,
    },
    /// This broker does not lead the partition.
    #[error("this broker is not the partition's leader")]
    NotLeader,
    /// acks=all, and too few replicas are in sync: nothing was appended.
    #[error("{in_sync} replicas are in sync, fewer than min.insync.replicas={min}")]
    TooFewInSync {
        /// How many are.
        in_sync: usize,
        /// How many have to be.
        min: i32,
    },
    /// acks=all, and too few replicas were in sync when the others had it.
    #[error("the record was appended, but too few replicas are in sync now")]
    TooFewAfterAppend,
    /// Its topic has been deleted.
    #[error("the topic has been deleted")]
    Deleted,
    /// Its log directory has failed.
    #[error("the log directory of the partition is offline")]
    Offline,
    /// No such offset.
    #[error("offset {requested} is out of range: {start} to {end}")]
    OffsetOutOfRange {
        /// What was asked for.
        requested: Offset,
        /// The log start offset.
        start: Offset,
        /// The high watermark.
        end: Offset,
    },
    /// The log took nothing.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// The log gave nothing.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The disk failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// Which records a reader may see.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// All below the high watermark (read_uncommitted).
    Uncommitted,
    /// Those below the last stable offset (read_committed).
    Committed,
}

/// What a fetch asks of one partition.
#[derive(Debug, Clone, Copy)]
pub struct ReadSpec {
    /// The offset to begin at.
    pub from: Offset,
    /// How much to return.
    pub max_bytes: usize,
    /// Whether the first batch is returned even if it is larger.
    pub at_least_one: bool,
    /// What may be seen.
    pub isolation: Isolation,
    /// The leader epoch the client believes current, or -1.
    pub current_leader_epoch: i32,
    /// The epoch of the client's last record, or -1.
    pub last_fetched_epoch: i32,
    /// Whether a follower may not answer.
    pub leader_only: bool,
}

/// What a partition gives to a fetch: offsets and records of one moment.
#[derive(Debug, Clone)]
pub struct ReadOutcome {
    /// The records, if there are any.
    pub region: Option<Region>,
    /// Bytes of a batch that did not fit whole, and are not sent. Who waits for so many bytes counts them.
    pub left_out: usize,
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub log_start_offset: Offset,
    /// Where the client's log leaves ours: the largest epoch at or below its own, and that epoch's end.
    pub diverging: Option<(LeaderEpoch, Offset)>,
    /// Producer and first offset of the aborted transactions among the records; with read_committed only.
    pub aborted: Option<Vec<(ProducerId, Offset)>>,
    /// A replica that lies nearer to the consumer: it is to read there.
    pub preferred_replica: Option<i32>,
}

impl ReadOutcome {
    /// Bytes of records.
    #[must_use]
    pub fn len(&self) -> usize {
        self.region.as_ref().map_or(0, Region::len)
    }

    /// Whether there are no records.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// On how many replicas a batch has to be before it counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acks {
    /// The leader's own (acks=1, and acks=0).
    Leader,
    /// All that are in sync, and enough of them (acks=all).
    All,
}

/// How safe a part of a leader's log has to be before it is acknowledged ([`Partition::is_durable`]).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Durability {
    /// The epoch in which it was appended: once another leader was elected, it may be gone.
    pub leader_epoch: LeaderEpoch,
    /// Everything below this offset.
    pub end_offset: Offset,
    /// It has to be on this broker's disk (`flush.messages`).
    pub must_flush: bool,
    /// It has to be committed: all replicas in sync have it.
    pub must_commit: bool,
}

impl Durability {
    /// Whether nothing has to be waited for.
    #[must_use]
    pub fn is_immediate(&self) -> bool {
        !self.must_flush && !self.must_commit
    }

    /// Whether it is reached wherever `other` is.
    #[must_use]
    pub fn follows_from(&self, other: &Self) -> bool {
        self.end_offset <= other.end_offset && *other == Self { end_offset: other.end_offset, ..*self }
    }
}

/// A batch that is in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Accepted {
    /// The offset of its first record; that of the first time if it came before.
    pub base_offset: Offset,
    /// The broker's time, with LogAppendTime.
    pub log_append_time_ms: Option<i64>,
    /// The log start offset at that moment.
    pub log_start_offset: Offset,
    /// What its acknowledgement waits for.
    pub durability: Durability,
}

const ONLINE: u8 = 0;
const OFFLINE: u8 = 1;
const DELETED: u8 = 2;

/// A partition with a replica here.
#[derive(Debug)]
pub struct Partition {
    this: Weak<Self>,
    surroundings: Arc<Surroundings>,
    id: TopicPartition,
    topic_id: Uuid,
    leader_epoch: AtomicI32,
    state: AtomicU8,
    config: ArcSwap<TopicConfig>,
    log: Mutex<PartitionState>,
    /// Readers wait for bytes to become visible, acknowledgements for the flushed offset.
    waiters: Waiters,
    /// Followers wait for bytes to be appended, acknowledgements for the high watermark.
    replication: Waiters,
    /// DeleteRecords waits for the low watermark.
    delete_records_waiters: Waiters,
    flush_state: FlushState,
    /// Held while a flush is on its way, and taken before `log`: two flushes at once would write the same
    /// epoch file, and one of a folder that is being renamed would look like a failed disk.
    pub(super) flushing: Mutex<()>,
    directory: ArcSwap<PathBuf>,
    /// The log on its way into another directory; taken after `flushing` and before `log`.
    pub(super) future: Mutex<Option<Box<Log>>>,
    traffic: Traffic,
}

impl Partition {
    /// Holds `log`, and has no part in it before [`Partition::assume`] is called.
    #[must_use]
    pub fn new(
        id: TopicPartition,
        topic_id: Uuid,
        surroundings: Arc<Surroundings>,
        config: Arc<TopicConfig>,
        log: Log,
    ) -> Arc<Self> {
        let directory = log.directory();
        let role = Role::Follower(Following { leader: BrokerId::NONE, epoch: LeaderEpoch::UNKNOWN });
        Arc::new_cyclic(|this| Self {
            this: Weak::clone(this),
            surroundings,
            id,
            topic_id,
            leader_epoch: AtomicI32::new(LeaderEpoch::UNKNOWN.0),
            state: AtomicU8::new(ONLINE),
            config: ArcSwap::new(config),
            log: Mutex::new(PartitionState { log, role }),
            waiters: Waiters::default(),
            replication: Waiters::default(),
            delete_records_waiters: Waiters::default(),
            flush_state: FlushState::default(),
            flushing: Mutex::new(()),
            directory: ArcSwap::new(directory),
            future: Mutex::default(),
            traffic: Traffic::default(),
        })
    }

    pub(super) fn lock(&self) -> Locked<'_> {
        Locked::new(self, self.log.lock())
    }

    /// [`Partition::lock`] for a request: the partition must be online, and the client must not believe in another
    /// leader epoch than the current one.
    pub(super) fn lock_in_epoch(&self, current_leader_epoch: i32) -> Result<Locked<'_>, PartitionError> {
        self.check_online()?;
        let locked = self.lock();
        self.check_leader_epoch(current_leader_epoch)?;
        Ok(locked)
    }

    /// Takes the role that the metadata gives this broker; `true` where it is another one than before. An older
    /// registration changes nothing.
    pub fn assume(&self, registration: &PartitionRegistration) -> bool {
        let mut locked = self.lock();
        let in_sync_before = locked.in_sync();
        let (node, epoch) = (self.surroundings.node(), registration.epoch());
        let is_new = epoch > self.leader_epoch();
        if is_new && registration.leader_id() == node {
            self.make_leader(&mut locked, registration);
        } else if is_new {
            locked.role = Role::Follower(Following { leader: registration.leader_id(), epoch });
        } else if let Role::Leader(leader) = &mut locked.role {
            leader.follow(registration, self.surroundings.now_ms());
        }
        self.surroundings.isr_changes().note(in_sync_before, locked.in_sync());
        self.leader_epoch.store(epoch.max(self.leader_epoch()).0, Ordering::Release);
        let is_visible = self.maybe_increment_high_watermark(&mut locked);
        let high_watermark = locked.log.high_watermark();
        drop(locked);
        if is_new {
            self.notify_all();
        } else {
            self.complete_delayed_operations(is_visible, high_watermark);
            self.notify_committing();
        }
        is_new
    }

    /// Leads from here on. The epoch's start is noted before anything is written in it (KAFKA-7415).
    fn make_leader(&self, locked: &mut PartitionState, registration: &PartitionRegistration) {
        let end = locked.log.log_end_offset();
        locked.log.assign_epoch_start(registration.epoch(), end);
        let leader = Leader::new(self.surroundings.node().0, registration, end, self.surroundings.now_ms());
        if leader.is_alone() {
            // What a stop left behind is in the log: with no other replica, it is committed.
            locked.log.advance_high_watermark(end);
        }
        locked.role = Role::Leader(leader);
    }

    pub(super) fn surroundings(&self) -> &Surroundings {
        &self.surroundings
    }

    pub(super) fn isr_params(&self) -> Terms {
        self.surroundings.isr_params(self.config.load().min_insync_replicas)
    }

    /// Moves the high watermark as far as the role allows; `true` where it moved. A follower's moves by what its
    /// leader says alone.
    pub(super) fn maybe_increment_high_watermark(&self, locked: &mut PartitionState) -> bool {
        let Role::Leader(leader) = &locked.role else { return false };
        let end = if leader.is_alone() {
            locked.log.visible_end_offset()
        } else {
            let offsets = offsets_of(&locked.log);
            leader.high_watermark(&offsets, &self.isr_params(), &|id| self.surroundings.broker_state(id))
        };
        locked.log.advance_high_watermark(end)
    }

    /// Tells who waited for the high watermark, where it has moved.
    pub(super) fn complete_delayed_operations(&self, is_visible: bool, high_watermark: Offset) {
        if is_visible {
            self.notify_visible();
            self.replication.notify_offset(high_watermark);
        }
    }

    /// How many bytes became visible is not counted here: whoever waits looks again.
    pub(super) fn notify_visible(&self) {
        self.waiters.notify_bytes(usize::MAX);
    }

    /// Whoever waits for an acknowledgement looks again.
    pub(super) fn notify_committing(&self) {
        self.replication.notify_offset(Offset(i64::MAX));
    }

    /// Whoever waits for replicas to follow a log start looks again.
    pub(super) fn notify_low_watermark(&self) {
        self.delete_records_waiters.notify_offset(Offset(i64::MAX));
    }

    /// Topic and number.
    #[must_use]
    pub fn id(&self) -> &TopicPartition {
        &self.id
    }

    /// The log directory that its log is in.
    #[must_use]
    pub fn directory(&self) -> Arc<PathBuf> {
        self.directory.load_full()
    }

    /// The topic's id.
    #[must_use]
    pub fn topic_id(&self) -> Uuid {
        self.topic_id
    }

    /// The epoch of the partition's leader, here or elsewhere.
    #[must_use]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.leader_epoch.load(Ordering::Acquire))
    }

    /// What passed through it.
    #[must_use]
    pub fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    /// The topic's configuration in force.
    #[must_use]
    pub fn config(&self) -> Arc<TopicConfig> {
        self.config.load_full()
    }

    /// What a produced batch has to keep to.
    #[must_use]
    pub fn walk_rules(&self, now_ms: i64) -> WalkRules {
        let config = self.config.load();
        WalkRules {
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
            ..WalkRules::default()
        }
    }

    /// The log, for questions that need several answers of one moment.
    pub fn with_log<T>(
        &self,
        current_leader_epoch: i32,
        query: impl FnOnce(&mut Log) -> Result<T, PartitionError>,
    ) -> Result<T, PartitionError> {
        let mut locked = self.lock_in_epoch(current_leader_epoch)?;
        query(&mut locked.log)
    }

    /// The log as it is now, whatever the partition's state: for checkpoints and metrics.
    pub fn look<T>(&self, look: impl FnOnce(&Log) -> T) -> T {
        look(&self.lock().log)
    }

    /// The log, whatever the partition's state.
    pub fn with_log_anyway<T>(&self, action: impl FnOnce(&mut Log) -> T) -> T {
        action(&mut self.lock().log)
    }

    /// The log while no flush of it is on its way: for closing it and renaming its folder.
    pub fn with_log_alone<T>(&self, action: impl FnOnce(&mut Log) -> T) -> T {
        let _no_flush = self.flushing.lock();
        action(&mut self.lock().log)
    }

    /// Puts a log that is complete in the place of this partition's, under all of its locks; returns the one
    /// that was there.
    pub(super) fn replace_log(&self, locked: &mut PartitionState, next: Log) -> Log {
        self.directory.store(next.directory());
        let before = std::mem::replace(&mut locked.log, next);
        self.maybe_increment_high_watermark(locked);
        before
    }

    /// Tells everybody who waits for anything here to look again.
    pub(super) fn notify_all(&self) {
        self.waiters.notify_all();
        self.replication.notify_all();
        self.delete_records_waiters.notify_all();
    }

    /// Makes everything below `offset` unreachable; the segments go later. `None` is the high watermark.
    /// Returns the log start offset.
    ///
    /// # Errors
    /// [`PartitionError::OffsetOutOfRange`] beyond the high watermark.
    pub fn delete_records_before(&self, offset: Option<Offset>) -> Result<Offset, PartitionError> {
        self.check_online()?;
        let mut locked = self.lock();
        let PartitionState { log, role: Role::Leader(_) } = &mut *locked else {
            return Err(PartitionError::NotLeader);
        };
        let (start, end) = (log.log_start_offset(), log.high_watermark());
        let offset = offset.unwrap_or(end);
        if offset > end || offset < Offset::ZERO {
            return Err(PartitionError::OffsetOutOfRange { requested: offset, start, end });
        }
        log.delete_records_before(offset)?;
        Ok(log.log_start_offset())
    }

    /// `waiter` is told about bytes that become visible here.
    pub fn wait_for_bytes(&self, waiter: &Waiter) {
        self.waiters.wait_for_bytes(waiter);
    }

    /// `waiter` is told about bytes that are appended here, visible or not: a follower's.
    pub fn wait_for_append(&self, waiter: &Waiter) {
        self.replication.wait_for_bytes(waiter);
    }

    /// `waiter` is told when [`Partition::is_durable`] may have another answer.
    pub fn wait_until_durable(&self, waiter: &Waiter, wanted: &Durability) {
        if wanted.must_flush {
            self.waiters.wait_for_offset(waiter, wanted.end_offset);
        }
        if wanted.must_commit {
            self.replication.wait_for_offset(waiter, wanted.end_offset);
        }
    }

    /// `waiter` is told when the low watermark may have moved.
    pub fn wait_for_low_watermark(&self, waiter: &Waiter) {
        self.delete_records_waiters.wait_for_offset(waiter, Offset::ZERO);
    }

    /// Has the log synced soon, by a thread of the broker's.
    pub fn flush_soon(&self) {
        if self.flush_state.request() {
            self.surroundings.flushes().put(Weak::clone(&self.this));
        }
    }

    /// Syncs what has been appended so far, without holding the lock meanwhile: one sync serves every
    /// append before it.
    ///
    /// # Errors
    /// The disk failed; its directory is to be taken offline.
    pub fn flush(&self) -> Result<(), StorageError> {
        let _one_at_a_time = self.flushing.lock();
        self.flush_state.begin();
        let synced = self.sync();
        if self.flush_state.end() {
            self.surroundings.flushes().put(Weak::clone(&self.this));
        }
        synced
    }

    fn sync(&self) -> Result<(), StorageError> {
        if self.check_online().is_err() {
            return Ok(());
        }
        let Some(ticket) = self.lock().log.flush_ticket()? else { return Ok(()) };
        ticket.sync()?;
        let mut locked = self.lock();
        locked.log.mark_flushed(&ticket);
        let is_visible = self.maybe_increment_high_watermark(&mut locked);
        let (high_watermark, flushed) = (locked.log.high_watermark(), locked.log.flushed_offset());
        drop(locked);
        self.complete_delayed_operations(is_visible, high_watermark);
        self.waiters.notify_offset(flushed);
        Ok(())
    }

    /// Gives a partition new settings.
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

    /// Its log directory has failed: everything from now on is refused.
    pub fn set_offline(&self) {
        self.state.store(OFFLINE, Ordering::Release);
        self.notify_all();
    }

    /// Its topic is gone: everything from now on is refused.
    pub fn set_deleted(&self) {
        self.state.store(DELETED, Ordering::Release);
        self.notify_all();
    }

    /// Whether it answers.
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

//! The replica fetcher (Kafka's `ReplicaFetcherThread`): one connection to one leader, with an incremental fetch
//! session (KIP-227).
//!
//! A partition ignores responses that arrive after its leader has changed. A partition with an error leaves the session
//! and backs off for `replica.fetch.backoff.ms`, without delaying the others. A partition that moves to this leader
//! cancels the fetch in flight, which could otherwise delay acks=all on the new leader by `replica.fetch.wait.max.ms`.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use klamm_config::BrokerConfig;
use klamm_net::outgoing::{Address, Connection, ConnectionError, ConnectionOptions};
use klamm_protocol::messages::fetch_request::FetchRequest;
use klamm_protocol::messages::fetch_response::PartitionData;
use klamm_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use klamm_protocol::{ErrorCode, Records};
use klamm_storage::{AppendError, EpochEnd, Log, LogDirectory, StorageError};
use klamm_types::{Backoff, BrokerId, Clock, LeaderEpoch, Offset, duration_of_ms};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tracing::{debug, error, info, warn};

use super::divergence::Resume;
use super::follower::{FetchPosition, FetchedData, FollowerAppend};
use super::follower_session::{Key, Session, SessionResponse, key_of};
use super::leader::LogOffsets;
use super::partition::{Partition, PartitionError};
use super::refetch::Refetch;
use super::throttle::Throttle;

/// The special timestamps of ListOffsets.
const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;
/// From this version on, a follower sends its broker epoch.
const REPLICA_STATE_FROM: i16 = 15;
/// The minimum time between canceled fetches, because the next fetch must list every partition.
const CANCEL_INTERVAL: Duration = Duration::from_secs(1);

/// The initial backoff when leader and follower disagree about the leader. It doubles with each attempt.
const LEADER_MISMATCH_BACKOFF: Duration = Duration::from_millis(10);
/// Records that find no space are fetched in vain.
const FULL_DISK_BACKOFF: Duration = Duration::from_secs(5);
/// Keeps a throttled fetcher from spinning if `replica.fetch.backoff.ms` is 0.
const QUOTA_CHECK_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// The commands for a fetcher.
#[derive(Default)]
pub(super) struct Inbox {
    commands: Mutex<Vec<Command>>,
    wake: Notify,
    /// A partition has a new leader, which is waiting for this follower.
    is_urgent: AtomicBool,
}

/// What the fetchers need from their broker.
pub trait FetcherContext: Send + Sync + 'static {
    /// The inter-broker address of `broker`.
    fn address(&self, broker: BrokerId) -> Option<Address>;
    fn connection_options(&self) -> ConnectionOptions {
        ConnectionOptions::default()
    }
    fn config(&self) -> Arc<BrokerConfig>;
    /// This broker's id and epoch.
    fn identity(&self) -> (BrokerId, i64);
    fn clock(&self) -> &Arc<dyn Clock>;
    /// Whether this broker's replica is in the ISR.
    fn is_in_sync(&self, partition: &Partition) -> bool;
    /// The log directory that has the partition's log.
    fn directory_of(&self, partition: &Partition) -> Option<Arc<LogDirectory>>;
    /// Reports an error that may indicate a disk failure.
    fn note_failure(&self, partition: &Partition, error: &PartitionError);
    /// Checkpoints the log start offsets of all partitions. Blocks until they are durable.
    fn store_log_starts(&self);
    /// Has the log restarted from the tier, in the background, at `local_start` of the leader in `epoch` or later.
    fn restart_from_tier(&self, partition: &Partition, epoch: LeaderEpoch, local_start: Offset);
}

pub(super) enum Command {
    Begin(Arc<Partition>),
    End(Key),
}

impl Inbox {
    pub(super) fn put(&self, command: Command) {
        let is_urgent = match &command {
            // No producer waits on the first leader of a new topic yet.
            Command::Begin(partition) => partition.following().is_some_and(|it| it.epoch > LeaderEpoch(0)),
            Command::End(_) => false,
        };
        self.commands.lock().push(command);
        self.is_urgent.fetch_or(is_urgent, Ordering::AcqRel);
        self.wake.notify_one();
    }

    fn take(&self) -> Vec<Command> {
        // Clear the flag first, so that a command added in between stays urgent.
        self.is_urgent.store(false, Ordering::Release);
        std::mem::take(&mut *self.commands.lock())
    }

    /// Resolves when an urgent command is pending. The caller then takes the commands.
    async fn urgent(&self) {
        while !self.is_urgent.load(Ordering::Acquire) {
            self.wake.notified().await;
        }
    }
}

pub(super) struct ReplicaFetcher {
    leader: BrokerId,
    context: Arc<dyn FetcherContext>,
    throttle: Arc<Throttle>,
    inbox: Arc<Inbox>,
    connection: Option<Connection>,
    session: Session,
    partitions: HashMap<Key, Arc<Partition>>,
    /// The partitions that are backing off, and until when.
    delayed: HashMap<Key, Duration>,
    /// Consecutive leadership errors per partition.
    leader_mismatches: HashMap<Key, u32>,
    /// The compacted partitions whose logs are being fetched again. A log is not `Sync` without a lock.
    refetches: HashMap<Key, Mutex<Refetch>>,
    /// When the fetcher began to fill the logs that were empty.
    begun_ms: HashMap<Key, i64>,
    /// When the last fetch was sent. Its response may be as old, if the process was suspended since.
    requested_ms: i64,
    /// The leader is unreachable, and that has been logged.
    is_disconnected: bool,
    /// The earliest time to cancel another fetch in flight.
    may_cancel_at: Duration,
    /// A log start offset may be ahead of its checkpoint: the leader's advanced, or the partition's previous fetcher
    /// stopped before writing it.
    has_unstored_starts: bool,
}

impl ReplicaFetcher {
    pub(super) fn new(
        leader: BrokerId,
        context: Arc<dyn FetcherContext>,
        throttle: Arc<Throttle>,
        inbox: Arc<Inbox>,
    ) -> Self {
        Self {
            leader,
            context,
            throttle,
            inbox,
            connection: None,
            session: Session::default(),
            partitions: HashMap::new(),
            delayed: HashMap::new(),
            leader_mismatches: HashMap::new(),
            refetches: HashMap::new(),
            begun_ms: HashMap::new(),
            requested_ms: 0,
            is_disconnected: false,
            may_cancel_at: Duration::ZERO,
            has_unstored_starts: false,
        }
    }

    /// Fetches until the task is aborted.
    pub(super) async fn run(mut self) {
        loop {
            self.take_commands();
            self.wake_delayed();
            if self.partitions.len() == self.delayed.len() {
                self.wait_for_work().await;
                continue;
            }
            match self.fetch_once().await {
                Ok(true) => self.is_disconnected = false,
                Ok(false) => self.back_off().await,
                Err(why) => {
                    // Log once per outage.
                    if !std::mem::replace(&mut self.is_disconnected, true) {
                        warn!(leader = %self.leader, "replica fetcher cannot fetch from the leader: {why}");
                    }
                    self.connection = None;
                    self.session.reset();
                    self.back_off().await;
                }
            }
        }
    }

    /// Waits for the backoff time, or for a command.
    async fn back_off(&self) {
        tokio::select! {
            () = self.context.clock().wait(self.backoff()) => {}
            () = self.inbox.wake.notified() => {}
        }
    }

    fn take_commands(&mut self) {
        for command in self.inbox.take() {
            match command {
                Command::Begin(partition) => {
                    let key = key_of(&partition);
                    self.delayed.remove(&key);
                    self.leader_mismatches.remove(&key);
                    self.session.touch(key);
                    self.has_unstored_starts |=
                        partition.following().is_some_and(|it| it.epoch > LeaderEpoch(0));
                    if self.must_wait_for_quota(&partition) {
                        self.delay(key);
                    }
                    self.partitions.insert(key, partition);
                }
                Command::End(key) => {
                    self.delayed.remove(&key);
                    self.leader_mismatches.remove(&key);
                    self.refetches.remove(&key);
                    self.begun_ms.remove(&key);
                    self.session.forget(key);
                    self.partitions.remove(&key);
                }
            }
        }
    }

    fn wake_delayed(&mut self) {
        let now = self.context.clock().elapsed();
        let due: Vec<Key> = self.delayed.iter().filter(|(_, at)| **at <= now).map(|(key, _)| *key).collect();
        for key in due {
            if self.partitions.get(&key).is_some_and(|partition| self.must_wait_for_quota(partition)) {
                self.delay_for(key, self.backoff().max(QUOTA_CHECK_INTERVAL_MIN));
                continue;
            }
            self.delayed.remove(&key);
            self.session.touch(key);
        }
    }

    /// Waits until a partition can be fetched.
    async fn wait_for_work(&self) {
        let clock = self.context.clock();
        let next =
            self.delayed.values().min().copied().unwrap_or(clock.elapsed() + Duration::from_secs(3600));
        tokio::select! {
            () = clock.wait_until(next) => {}
            () = self.inbox.wake.notified() => {}
        }
    }

    fn backoff(&self) -> Duration {
        let ms = self.context.config().replication.fetch_backoff_ms;
        duration_of_ms(ms)
    }

    fn delay(&mut self, key: Key) {
        self.delay_for(key, self.backoff());
    }

    fn delay_for(&mut self, key: Key, pause: Duration) {
        let until = self.context.clock().elapsed() + pause;
        self.session.forget(key);
        self.delayed.insert(key, until);
    }

    /// Both brokers learn of a new leader within milliseconds of each other, so the first backoff is short.
    fn delay_for_leader_mismatch(&mut self, key: Key) {
        let max = self.backoff();
        let times = self.leader_mismatches.entry(key).or_default();
        *times = times.saturating_add(1);
        let pause = Backoff::up_to(LEADER_MISMATCH_BACKOFF, max).after(*times);
        self.delay_for(key, pause);
    }

    /// Sends one fetch and processes the response. Returns `false` if no partition can be fetched now.
    async fn fetch_once(&mut self) -> Result<bool, ConnectionError> {
        let connection = self.connected().await?;
        self.store_log_starts().await;
        let config = self.context.config();
        let positions = |key: &Key| {
            let partition = self.partitions.get(key)?;
            let own = partition.position()?;
            let again = self.refetches.get(key).and_then(|refetch| refetch.lock().position(own));
            Some((again.unwrap_or(own), partition.id().clone()))
        };
        let mut request = self.session.request(self.leader, positions);
        if self.session.is_empty() {
            self.session.reset();
            return Ok(false);
        }
        let (node, epoch) = self.context.identity();
        let settings = &config.replication;
        request.replica_id = node.0;
        request.replica_state.replica_id = node.0;
        request.replica_state.replica_epoch = epoch;
        request.max_wait_ms = settings.fetch_wait_max_ms;
        request.min_bytes = settings.fetch_min_bytes;
        request.max_bytes = settings.fetch_response_max_bytes;
        for topic in &mut request.topics {
            for partition in &mut topic.partitions {
                partition.partition_max_bytes = settings.fetch_max_bytes;
            }
        }
        let version = connection.version_of::<FetchRequest>(i16::MAX)?;
        if version >= REPLICA_STATE_FROM {
            request.replica_id = -1;
        } else {
            request.replica_state = Default::default();
        }
        let timeout = duration_of_ms(settings.socket_timeout_ms);
        self.requested_ms = self.context.clock().now_ms();
        let pending = connection.start(&request, version, timeout)?;
        let response = tokio::select! {
            response = pending.response() => response?,
            () = self.urgent() => {
                // Drop the connection with the canceled fetch. The next one starts a new session.
                self.may_cancel_at = self.context.clock().elapsed() + CANCEL_INTERVAL;
                self.connection = None;
                return Ok(true);
            }
        };
        match self.session.handle_response(version, response) {
            SessionResponse::Partitions(responses) => {
                for (key, requested, data) in responses {
                    self.process_partition_data(&connection, key, &requested, data).await;
                }
            }
            // The next request creates a new session.
            SessionResponse::SessionEnded => {}
            SessionResponse::Rejected(code) => {
                info!(leader = %self.leader, "the leader rejected the fetch request: {}", code.name());
                self.partitions
                    .keys()
                    .copied()
                    .collect::<Vec<_>>()
                    .into_iter()
                    .for_each(|key| self.delay(key));
            }
        }
        Ok(true)
    }

    /// The log start offset in a fetch must be durable, because the leader acknowledges DeleteRecords based on it.
    async fn store_log_starts(&mut self) {
        if std::mem::take(&mut self.has_unstored_starts) {
            let context = Arc::clone(&self.context);
            if let Err(error) = spawn_blocking(move || context.store_log_starts()).await {
                error!("cannot write the log start offsets: {error}");
            }
        }
    }

    /// Resolves when the fetch in flight should be canceled for an urgent partition.
    async fn urgent(&self) {
        self.inbox.urgent().await;
        self.context.clock().wait_until(self.may_cancel_at).await;
    }

    async fn connected(&mut self) -> Result<Connection, ConnectionError> {
        if let Some(connection) = self.connection.as_ref().filter(|it| it.broken().is_none()) {
            return Ok(connection.clone());
        }
        self.session.reset();
        let options = ConnectionOptions {
            client_id: format!("broker-{}-fetcher", self.context.identity().0).into(),
            clock: Arc::clone(self.context.clock()),
            ..self.context.connection_options()
        };
        let Some(address) = self.context.address(self.leader) else {
            return Err(ConnectionError::Disconnected {
                peer: format!("broker {}", self.leader).into(),
                why: "the metadata has no address for it".into(),
            });
        };
        let connection = Connection::connect(&address, &options).await?;
        self.connection = Some(connection.clone());
        Ok(connection)
    }

    async fn process_partition_data(
        &mut self,
        connection: &Connection,
        key: Key,
        requested: &FetchPosition,
        data: PartitionData,
    ) {
        let Some(partition) = self.partitions.get(&key).cloned() else { return };
        let code = ErrorCode::from_wire(data.error_code);
        let refetch =
            self.refetches.remove(&key).map(Mutex::into_inner).filter(|it| it.position(*requested).is_some());
        let outcome = match (code, refetch) {
            (ErrorCode::None, Some(refetch)) => self.refetch(refetch, &partition, requested, data).await,
            (ErrorCode::None, None) => self.append_records(&partition, key, requested, data).await,
            // The error says nothing about the partition's own log, which is fetched next.
            (ErrorCode::OffsetOutOfRange, Some(_)) => Ok(false),
            (ErrorCode::OffsetOutOfRange, None) => {
                self.session.touch(key);
                self.has_unstored_starts = true;
                self.resume(connection, &partition, requested).await
            }
            (ErrorCode::OffsetMovedToTieredStorage, _) => {
                if let Some(start) = self.offset_at(connection, &partition, requested, EARLIEST_LOCAL).await {
                    self.context.restart_from_tier(&partition, requested.leader_epoch, start);
                }
                Ok(false)
            }
            (code, refetch) => {
                self.refetches.extend(refetch.map(|refetch| (key, Mutex::new(refetch))));
                debug!(partition = %partition.id(), leader = %self.leader, "the leader returned a fetch error for the partition: {}", code.name());
                if is_leadership_error(code) {
                    return self.delay_for_leader_mismatch(key);
                }
                Ok(false)
            }
        };
        match outcome {
            Ok(true) => {
                self.leader_mismatches.remove(&key);
            }
            Ok(false) => self.delay(key),
            // The directory has logged it.
            Err(error @ PartitionError::Append(AppendError::DiskFull)) => {
                self.context.note_failure(&partition, &error);
                self.delay_for(key, FULL_DISK_BACKOFF);
            }
            Err(error) => {
                warn!(partition = %partition.id(), leader = %self.leader, "cannot append the fetched records: {error}");
                self.context.note_failure(&partition, &error);
                self.delay(key);
            }
        }
    }

    async fn append_records(
        &mut self,
        partition: &Arc<Partition>,
        key: Key,
        requested: &FetchPosition,
        data: PartitionData,
    ) -> Result<bool, PartitionError> {
        let now_ms = self.context.clock().now_ms();
        if data.diverging_epoch.end_offset >= 0 {
            let leaders = EpochEnd {
                epoch: LeaderEpoch(data.diverging_epoch.epoch),
                end_offset: Offset(data.diverging_epoch.end_offset),
            };
            self.session.touch(key);
            if let Some(end) = partition.truncate_diverging(requested, leaders, now_ms)? {
                info!(partition = %partition.id(), leader = %self.leader, %end, "log truncated where it diverged from the leader's");
            }
            return Ok(true);
        }
        let sent = fetched_data(&data);
        if let Some(refetch) = self.begin_refetch(partition, requested, &sent, now_ms)? {
            self.refetches.insert(key, Mutex::new(refetch));
            self.session.touch(key);
            return Ok(true);
        }
        let begins_later = sent.log_start_offset > requested.log_start_offset;
        self.has_unstored_starts |= begins_later;
        if !sent.bytes.is_empty() || begins_later {
            self.session.touch(key);
        }
        let taken = partition.append_fetched(requested, &sent, now_ms)?;
        if let FollowerAppend::Done { must_flush: true, .. } = taken {
            let flushed = Arc::clone(partition);
            // Flush first, because the next fetch tells the leader that this replica has the records.
            match spawn_blocking(move || flushed.flush()).await {
                Ok(flushed) => flushed?,
                Err(_) => return Ok(false),
            }
        }
        Ok(!self.should_throttle(partition, sent.bytes.len()))
    }

    /// `None` if the response may be appended to the partition's own log.
    fn begin_refetch(
        &mut self,
        partition: &Partition,
        requested: &FetchPosition,
        sent: &FetchedData<'_>,
        now_ms: i64,
    ) -> Result<Option<Refetch>, StorageError> {
        // The cleaner stays below the high watermark, and so behind every in-sync replica. This broker's metadata cannot tell
        // whether it still is one, and the topic's policy may have changed since the cleaner ran.
        if requested.fetch_offset >= sent.high_watermark || partition.peek_log(Log::is_tiered) {
            return Ok(None);
        }
        let key = key_of(partition);
        if requested.fetch_offset == requested.log_start_offset {
            self.begun_ms.insert(key, self.requested_ms);
            return Ok(None);
        }
        if !partition.may_miss_tombstones(requested, sent, self.begun_ms.get(&key).copied(), now_ms)? {
            return Ok(None);
        }
        let Some(directory) = self.context.directory_of(partition) else { return Ok(None) };
        Refetch::begin(partition, directory, requested, sent.log_start_offset, now_ms).map(Some)
    }

    async fn refetch(
        &mut self,
        mut refetch: Refetch,
        partition: &Arc<Partition>,
        requested: &FetchPosition,
        data: PartitionData,
    ) -> Result<bool, PartitionError> {
        let key = key_of(partition);
        self.session.touch(key);
        let now_ms = self.context.clock().now_ms();
        // The second log can miss tombstones too. A pause that a fetch may take must not prevent it from ever completing.
        let pause_ms_max =
            partition.config().delete_retention_ms.max(self.context.config().replication.socket_timeout_ms);
        if data.diverging_epoch.end_offset >= 0 || refetch.paused_ms(now_ms) > pause_ms_max {
            return Ok(false);
        }
        let size = fetched_data(&data).bytes.len();
        let requested = *requested;
        let shared = Arc::clone(partition);
        let taking = spawn_blocking(move || {
            let goes_on = refetch.take(&shared, &requested, &fetched_data(&data), now_ms)?;
            Ok::<_, PartitionError>(goes_on.then_some(refetch))
        });
        let Ok(taken) = taking.await else { return Ok(false) };
        match taken? {
            Some(refetch) => drop(self.refetches.insert(key, Mutex::new(refetch))),
            None => self.has_unstored_starts = true,
        }
        Ok(!self.should_throttle(partition, size))
    }

    /// Records the bytes of a throttled replica, and returns whether it must wait before fetching more.
    fn should_throttle(&self, partition: &Partition, bytes: usize) -> bool {
        if self.is_throttled(partition) {
            self.throttle.record(self.context.clock().elapsed_ms(), bytes);
        }
        self.must_wait_for_quota(partition)
    }

    fn must_wait_for_quota(&self, partition: &Partition) -> bool {
        let rate = || self.context.config().replication.follower_throttled_rate;
        self.is_throttled(partition) && self.throttle.is_exceeded(self.context.clock().elapsed_ms(), rate())
    }

    fn is_throttled(&self, partition: &Partition) -> bool {
        let node = self.context.identity().0;
        partition.config().follower_throttled.contains(partition.id().partition, node.0)
            && !self.context.is_in_sync(partition)
    }

    /// Handles OFFSET_OUT_OF_RANGE: queries the leader's log start and end offsets, and continues within them.
    async fn resume(
        &self,
        connection: &Connection,
        partition: &Arc<Partition>,
        requested: &FetchPosition,
    ) -> Result<bool, PartitionError> {
        let start = self.offset_at(connection, partition, requested, EARLIEST).await;
        let end = self.offset_at(connection, partition, requested, LATEST).await;
        let (Some(start), Some(end)) = (start, end) else { return Ok(false) };
        let offsets = LogOffsets { start, end, held: end, high_watermark: start };
        let resumed = partition.resume_within(requested, &offsets, self.context.clock().now_ms())?;
        if let Some(resumed) = resumed {
            warn!(
                partition = %partition.id(),
                leader = %self.leader,
                offset = %requested.fetch_offset,
                "fetch offset is out of range (OFFSET_OUT_OF_RANGE); the leader's log has offsets {start} to {end}: {resumed:?}"
            );
        }
        // If the offset is in range after all, back off and retry.
        Ok(resumed.is_some_and(|resumed| resumed != Resume::Continue))
    }

    async fn offset_at(
        &self,
        connection: &Connection,
        partition: &Partition,
        requested: &FetchPosition,
        timestamp: i64,
    ) -> Option<Offset> {
        let id = partition.id();
        let request = ListOffsetsRequest {
            replica_id: self.context.identity().0.0,
            topics: vec![ListOffsetsTopic {
                name: id.topic.as_str().into(),
                partitions: vec![ListOffsetsPartition {
                    partition_index: id.partition,
                    current_leader_epoch: requested.leader_epoch.0,
                    timestamp,
                    ..ListOffsetsPartition::default()
                }],
                ..ListOffsetsTopic::default()
            }],
            ..ListOffsetsRequest::default()
        };
        let response = connection.call(&request).await.ok()?;
        let outcome = response.topics.first()?.partitions.first()?;
        (outcome.error_code == 0 && outcome.offset >= 0).then_some(Offset(outcome.offset))
    }
}

fn fetched_data(data: &PartitionData) -> FetchedData<'_> {
    FetchedData {
        bytes: match &data.records {
            Some(Records::Inline(bytes)) => bytes,
            _ => &[],
        },
        high_watermark: Offset(data.high_watermark),
        log_start_offset: Offset(data.log_start_offset),
    }
}

/// Whether one of the two brokers has stale metadata.
fn is_leadership_error(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch
            | ErrorCode::UnknownTopicId
            | ErrorCode::UnknownTopicOrPartition
    )
}

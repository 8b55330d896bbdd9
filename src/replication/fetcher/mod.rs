//! The replica fetcher (Kafka's `ReplicaFetcherThread`): one connection to one leader, with an incremental fetch
//! session (KIP-227).
//!
//! A partition ignores responses that arrive after its leader has changed. A partition with an error leaves the session
//! and backs off for `replica.fetch.backoff.ms`, without delaying the others. A partition that moves to this leader
//! cancels the fetch in flight, which could otherwise delay acks=all on the new leader by `replica.fetch.wait.max.ms`.

mod disk_jobs;
mod log_starts;
mod responses;

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use klamm_config::BrokerConfig;
use klamm_net::outgoing::{Address, Connection, ConnectionError, ConnectionOptions};
use klamm_protocol::messages::fetch_request::FetchRequest;
use klamm_storage::{Log, LogDirectory};
use klamm_types::{Backoff, BrokerId, Clock, LeaderEpoch, Offset, duration_of_ms};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::{info, warn};

pub(super) use self::disk_jobs::DiskThreads;
use self::disk_jobs::{Committed, DiskJobs};
use self::log_starts::LogStarts;
use crate::follower_session::{Key, Session, SessionResponse, key_of};
use crate::partition::{Partition, PartitionError};
use crate::refetch::Refetch;
use crate::throttle::Throttle;

/// From this version on, a follower sends its broker epoch.
const REPLICA_STATE_FROM: i16 = 15;
/// The minimum time between canceled fetches, because the next fetch must list every partition.
const CANCEL_INTERVAL: Duration = Duration::from_secs(1);

/// The initial backoff when leader and follower disagree about the leader. It doubles with each attempt.
const LEADER_MISMATCH_BACKOFF: Duration = Duration::from_millis(10);
/// How long the next fetch waits for new disk jobs. On a fast disk, their partitions then stay in the session.
const DISK_JOBS_WAIT: Duration = Duration::from_millis(10);
/// While the disk is at work, a fetch is this short, so that the leader soon learns of the result.
const FETCH_WAIT_MS_BESIDE_DISK: i32 = 5;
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
    fn connection_options(&self, _leader: BrokerId) -> ConnectionOptions {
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
    /// The partitions whose logs are being fetched again. A log is not `Sync` without a lock.
    refetches: HashMap<Key, Mutex<Refetch>>,
    /// The partitions that have had their warning about a copy that does not fit.
    short_of_space: HashSet<Key>,
    /// The partitions whose logs had lost segments when they were added, unless the leader lacks those offsets too.
    with_losses: HashSet<Key>,
    /// When the fetcher began to fill the logs that were empty.
    begun_ms: HashMap<Key, i64>,
    /// From the last response whose batches needed a sync.
    committed: HashMap<Key, Committed>,
    /// When the last fetch was sent. Its response may be as old, if the process was suspended since.
    requested_ms: i64,
    /// The leader is unreachable, and that has been logged.
    is_disconnected: bool,
    /// The earliest time to cancel another fetch in flight.
    may_cancel_at: Duration,
    disk_jobs: DiskJobs,
    log_starts: LogStarts,
}

impl ReplicaFetcher {
    pub(super) fn new(
        leader: BrokerId,
        context: Arc<dyn FetcherContext>,
        throttle: Arc<Throttle>,
        inbox: Arc<Inbox>,
        disk_threads: DiskThreads,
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
            short_of_space: HashSet::new(),
            with_losses: HashSet::new(),
            begun_ms: HashMap::new(),
            committed: HashMap::new(),
            requested_ms: 0,
            is_disconnected: false,
            may_cancel_at: Duration::ZERO,
            disk_jobs: DiskJobs::new(disk_threads),
            log_starts: LogStarts::default(),
        }
    }

    /// Fetches until the task is aborted.
    pub(super) async fn run(mut self) {
        loop {
            self.take_commands();
            self.wake_delayed();
            self.take_disk_results();
            if self.partitions.keys().all(|key| self.delayed.contains_key(key) || self.disk_jobs.has(key)) {
                self.wait_until(self.delayed.values().min().copied().unwrap_or(Duration::MAX)).await;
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

    async fn back_off(&mut self) {
        self.wait_until(self.context.clock().elapsed() + self.backoff()).await;
    }

    /// Ends early at a command, or at the result of a disk job.
    async fn wait_until(&mut self, deadline: Duration) {
        let finished = tokio::select! {
            () = self.context.clock().wait_until(deadline) => return,
            () = self.inbox.wake.notified() => return,
            Some(finished) = self.disk_jobs.next() => finished,
        };
        self.continue_with(finished.0, finished.1);
    }

    async fn wait_for_disk_jobs(&mut self) {
        let deadline = self.context.clock().elapsed() + DISK_JOBS_WAIT;
        while !self.disk_jobs.is_empty() && self.context.clock().elapsed() < deadline {
            self.wait_until(deadline).await;
        }
    }

    fn take_disk_results(&mut self) {
        while let Some((key, next)) = self.disk_jobs.try_next() {
            self.continue_with(key, next);
        }
        for key in self.log_starts.take_stored() {
            self.session.repeat(key);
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
                    if self.must_wait_for_quota(&partition) {
                        self.delay(key);
                    }
                    if partition.peek_log(Log::last_lost_offset).is_some() {
                        self.with_losses.insert(key);
                    }
                    self.partitions.insert(key, partition);
                }
                Command::End(key) => {
                    self.delayed.remove(&key);
                    self.leader_mismatches.remove(&key);
                    self.refetches.remove(&key);
                    self.short_of_space.remove(&key);
                    self.with_losses.remove(&key);
                    self.begun_ms.remove(&key);
                    self.committed.remove(&key);
                    self.log_starts.forget(&key);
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
        let config = self.context.config();
        let Some(mut request) = self.next_request(&config) else { return Ok(false) };
        let version = connection.version_of::<FetchRequest>(i16::MAX)?;
        if version >= REPLICA_STATE_FROM {
            request.replica_id = -1;
        } else {
            request.replica_state = Default::default();
        }
        let timeout = duration_of_ms(config.replication.socket_timeout_ms);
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
                let jobs_before = self.disk_jobs.len();
                for (key, requested, data) in responses {
                    self.process_partition_data(&connection, key, requested, data).await;
                }
                if self.disk_jobs.len() > jobs_before {
                    self.wait_for_disk_jobs().await;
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

    /// `None` if no partition can be fetched now.
    fn next_request(&mut self, config: &BrokerConfig) -> Option<FetchRequest> {
        let mut request = self.request_positions();
        if self.session.is_empty() {
            self.session.reset();
            return None;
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
                let key = Key { topic_id: topic.topic_id, partition: partition.partition };
                partition.log_start_offset =
                    self.log_starts.durable(key, Offset(partition.log_start_offset)).0;
                partition.partition_max_bytes = settings.fetch_max_bytes;
            }
        }
        self.log_starts.store(&self.context);
        if !self.disk_jobs.is_empty() || self.log_starts.is_storing() {
            request.max_wait_ms = request.max_wait_ms.min(FETCH_WAIT_MS_BESIDE_DISK);
        }
        Some(request)
    }

    /// A log may need a sync without having got a response, as after it has led.
    fn request_positions(&mut self) -> FetchRequest {
        let unsynced = RefCell::new(Vec::new());
        let mut session = std::mem::take(&mut self.session);
        let request = session.request(self.leader, |key| {
            let partition = self.partitions.get(key).filter(|_| !self.disk_jobs.has(key))?;
            let own = partition.position()?;
            if self.must_sync_before(&own, partition) {
                unsynced.borrow_mut().push((*key, Arc::clone(partition)));
                return None;
            }
            let again = self.refetches.get(key).and_then(|refetch| refetch.lock().position(own));
            let lost = self.with_losses.get(key).and_then(|_| partition.position_of_loss(own));
            Some((again.or(lost).unwrap_or(own), partition.id().clone()))
        });
        self.session = session;
        for (key, partition) in unsynced.into_inner() {
            self.disk_jobs.wait_for_sync(key, partition);
        }
        request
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
            ..self.context.connection_options(self.leader)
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

    fn record_if_throttled(&self, partition: &Partition, bytes: usize) {
        if self.is_throttled(partition) {
            self.throttle.record(self.context.clock().elapsed_ms(), bytes);
        }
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
}

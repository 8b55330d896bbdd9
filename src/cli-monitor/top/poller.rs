//! Polls a cluster and keeps the [`Model`] up to date.
//!
//! Each round queries all brokers concurrently. A slow broker does not delay the others: the round ends without it, and
//! it is polled again once it has responded. Expensive requests are sent less often, so that monitoring takes only a
//! small share of a broker's time on a cluster of any size.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use klamm_cli_base::groups;
use klamm_client::admin::{ConfigResource, EARLIEST, LATEST, Offsets};
use klamm_client::{ClientError, Cluster, IsolationLevel, Position, Topics, Url};
use klamm_config::METRICS_LISTENER;
use klamm_protocol::Str;
use klamm_types::{BrokerId, Clock, Order as _, TopicName, TopicPartition};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use super::broker_metrics::BrokerMetrics;
use super::model::{Model, Outage};

/// A round continues without its Metadata response after this time, or after `LATE_TIMES` the previous latency if that
/// is longer.
const LATE: Duration = Duration::from_millis(500);
const LATE_TIMES: u32 = 3;
/// Each kind of request may use at most 1/`SHARE` of a broker's time.
const SHARE: u32 = 20;
/// Log start offsets rarely change.
const STARTS_EVERY: Duration = Duration::from_secs(10);
/// The second round follows quickly, because rates need two samples.
const FIRST_ROUND: Duration = Duration::from_secs(1);
/// A broker's metrics listener changes only with a restart.
const CONFIG_EVERY: Duration = Duration::from_secs(60);
const METRICS_TIMEOUT: Duration = Duration::from_secs(1);
/// Enough for a broker with tens of thousands of partitions.
const PAGE_BYTES_MAX: usize = 64 << 20;
/// The maximum number of partitions whose time lag is looked up per round.
const POSITIONS_MAX: usize = 500;
/// Each round refreshes a tenth of the groups but at least `GROUPS_AT_LEAST`, or up to `GROUPS_AT_FIRST` that were
/// never fetched.
const GROUPS_AT_LEAST: usize = 20;
const GROUPS_AT_FIRST: usize = 200;

/// What is on the screen, which is refreshed in every round.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Focus {
    /// The groups on the screen.
    pub groups: Vec<String>,
    /// The group whose members are shown.
    pub members_of: Option<String>,
    pub is_paused: bool,
}

/// Clones share the model.
#[derive(Clone)]
pub struct Poller {
    cluster: Cluster,
    clock: Arc<dyn Clock>,
    interval: Duration,
    model: Arc<Mutex<Model>>,
    focus: Arc<Mutex<Focus>>,
    focus_changed: Arc<Notify>,
    rounds: Arc<watch::Sender<u64>>,
}

impl Poller {
    /// Polling starts with [`Poller::run`].
    pub fn new(cluster: Cluster, interval: Duration) -> Self {
        let clock = Arc::clone(&cluster.options().clock);
        let (model, focus, focus_changed) = Default::default();
        Self {
            cluster,
            clock,
            interval,
            model,
            focus,
            focus_changed,
            rounds: Arc::new(watch::Sender::new(0)),
        }
    }

    pub fn model(&self) -> &Mutex<Model> {
        &self.model
    }

    /// Milliseconds since the Unix epoch.
    pub fn now_ms(&self) -> i64 {
        self.clock.now_ms()
    }

    /// The number of completed rounds.
    pub fn rounds(&self) -> watch::Receiver<u64> {
        self.rounds.subscribe()
    }

    pub fn set_focus(&self, focus: Focus) {
        let mut known = self.focus.lock();
        if *known != focus {
            let is_urgent = known.members_of != focus.members_of || known.is_paused != focus.is_paused;
            *known = focus;
            if is_urgent {
                self.focus_changed.notify_one();
            }
        }
    }

    /// Polls until the future is dropped.
    pub async fn run(self) -> Infallible {
        let (mut idle, mut busy): (BTreeMap<BrokerId, BrokerPoll>, BTreeSet<BrokerId>) = Default::default();
        let mut running = JoinSet::new();
        let mut first = MetadataPoll::new(self.now_ms());
        let mut every = self.interval.min(FIRST_ROUND);
        let mut ages = Schedule::default();
        loop {
            let begun = self.clock.elapsed();
            let has_response = first.poll(&self).await;
            let deadline = self.clock.elapsed() + every.max(FIRST_ROUND);
            for &id in self.cluster.latest().brokers.keys() {
                if busy.insert(id) {
                    running.spawn(idle.remove(&id).unwrap_or_default().poll(self.clone(), id, every));
                }
            }
            while !running.is_empty() {
                tokio::select! {
                    joined = running.join_next() => if let Some(Ok((id, poll))) = joined {
                        busy.remove(&id);
                        idle.insert(id, poll);
                    },
                    () = self.clock.wait_until(deadline) => break,
                }
            }
            {
                let mut model = self.model.lock();
                for &id in &busy {
                    model.update_broker_error(id, Some("no response".to_owned()));
                }
                if has_response || model.brokers.values().any(|broker| broker.state() == "up") {
                    first.last_response_ms = self.now_ms();
                    model.silence = None;
                    model.sum_up();
                } else {
                    let since_ms = first.last_response_ms;
                    let until_ms = self.now_ms();
                    model.record_outage(Outage { since_ms, until_ms, why: first.why.clone() });
                }
            }
            if self.model.lock().silence.is_none() {
                let pending = self.clock.elapsed();
                if ages.is_due(pending) {
                    self.poll_ages().await;
                    ages.took(pending, self.clock.elapsed(), self.interval);
                }
                self.poll_members().await;
            }
            self.rounds.send_modify(|round| *round += 1);
            self.rest(begun + every).await;
            every = self.interval;
        }
    }

    /// Waits for the next round, but handles focus changes immediately.
    async fn rest(&self, until: Duration) {
        loop {
            let is_paused = self.focus.lock().is_paused;
            tokio::select! {
                () = self.clock.wait_until(until), if !is_paused => return,
                () = self.focus_changed.notified() => {
                    self.poll_members().await;
                    self.rounds.send_modify(|_| ());
                }
            }
        }
    }

    /// Uses DescribeQuorum, because the controller id in Metadata is an arbitrary broker that forwards requests.
    async fn poll_controller(&self) {
        let quorum = tokio::select! {
            quorum = self.cluster.quorum() => quorum,
            () = self.clock.wait(FIRST_ROUND) => return,
        };
        if let Ok(quorum) = allowed(quorum) {
            self.model.lock().controller = quorum.and_then(|quorum| Some(BrokerId(quorum.leader()?.id)));
        }
    }

    /// Updates the groups' time lag.
    async fn poll_ages(&self) {
        let shown = self.focus.lock().groups.clone();
        let (names, positions): (Vec<String>, Vec<Position>) =
            self.model.lock().positions(&shown, POSITIONS_MAX).into_iter().unzip();
        let unread = tokio::select! {
            unread = self.cluster.unread(&positions) => unread,
            () = self.clock.wait(FIRST_ROUND) => return,
        };
        let now_ms = self.clock.now_ms();
        let mut model = self.model.lock();
        for ((name, position), unread) in names.iter().zip(&positions).zip(unread) {
            let age = unread.age(now_ms).ok();
            model.update_time_lag(name, position, age.map(|age| age.as_secs_f64()));
        }
    }

    async fn poll_members(&self) {
        let Some(name) = self.focus.lock().members_of.clone() else { return };
        tokio::select! {
            found = groups::describe(&self.cluster, &name) => if let Ok(Some(view)) = found {
                self.model.lock().update_members(&name, view.members);
            },
            // An unresponsive coordinator must not delay the round.
            () = self.clock.wait(FIRST_ROUND) => {}
        }
    }
}

/// The Metadata request that starts each round, which any broker can serve.
struct MetadataPoll {
    /// It may stay in flight for several rounds.
    pending: JoinSet<Result<(), ClientError>>,
    /// When the request was sent.
    begun: Duration,
    last_latency: Duration,
    /// When any request last succeeded, in milliseconds since the Unix epoch.
    last_response_ms: i64,
    /// The last error.
    why: String,
}

impl MetadataPoll {
    /// `last_response_ms` is the time of the initial connection.
    fn new(last_response_ms: i64) -> Self {
        let begun = Duration::ZERO;
        let last_latency = Duration::ZERO;
        let why = "connection lost".to_owned();
        Self { pending: JoinSet::new(), begun, last_latency, last_response_ms, why }
    }

    /// Sends the request unless one is in flight. Returns whether a response arrived in time.
    async fn poll(&mut self, poller: &Poller) -> bool {
        let clock = &poller.clock;
        let now = clock.elapsed();
        if self.pending.is_empty() {
            self.begun = now;
            let cluster = poller.cluster.clone();
            let model = Arc::clone(&poller.model);
            self.pending.spawn(async move {
                let metadata = cluster.metadata(Topics::All).await?;
                model.lock().update_metadata(&metadata);
                Ok(())
            });
        }
        let response = tokio::select! {
            response = self.pending.join_next() => response,
            () = clock.wait_until(now + LATE.max(self.last_latency * LATE_TIMES)) => return false,
        };
        match response {
            Some(Ok(Ok(()))) => {
                self.last_latency = clock.elapsed().saturating_sub(self.begun);
                poller.poll_controller().await;
                return true;
            }
            Some(Ok(Err(ClientError::NoBroker { why, .. }))) => self.why = why,
            Some(Ok(Err(error))) => self.why = error.to_string(),
            _ => {}
        }
        false
    }
}

/// When a request is next due.
#[derive(Debug, Clone, Copy, Default)]
struct Schedule {
    next: Duration,
    /// Whether it was sent before. The second request is not delayed, because rates need two samples.
    is_known: bool,
}

impl Schedule {
    /// Allows for a round that starts slightly early.
    fn is_due(self, now: Duration) -> bool {
        now + Duration::from_millis(100) >= self.next
    }

    /// Schedules the next request, given that this one was sent at `begun` and completed at `now`.
    fn took(&mut self, begun: Duration, now: Duration, least: Duration) {
        let share = if std::mem::replace(&mut self.is_known, true) { (now - begun) * SHARE } else { least };
        self.next = begun + least.max(share);
    }
}

/// The request schedules of one broker.
#[derive(Debug, Clone, Default)]
struct BrokerPoll {
    ends: Schedule,
    starts: Schedule,
    dirs: Schedule,
    groups: Schedule,
    config: Schedule,
    page: Schedule,
    /// The URL of its metrics.
    metrics: Option<Url>,
}

impl BrokerPoll {
    /// Sends the requests that are due.
    async fn poll(mut self, poller: Poller, id: BrokerId, every: Duration) -> (BrokerId, Self) {
        let outcome = self.send_due(&poller, id, every).await;
        let silence = outcome.err().map(|error| error.to_string());
        poller.model.lock().update_broker_error(id, silence);
        (id, self)
    }

    async fn send_due(&mut self, poller: &Poller, id: BrokerId, every: Duration) -> Result<(), ClientError> {
        let Poller { cluster, clock, model, .. } = poller;
        let begun = clock.elapsed();
        if self.starts.is_due(begun) {
            let offsets = poller.offsets_led_by(id, EARLIEST).await?;
            model.lock().update_start_offsets(&offsets);
            self.starts.took(begun, clock.elapsed(), STARTS_EVERY);
        }
        let begun = clock.elapsed();
        if self.dirs.is_due(begun) {
            let dirs = allowed(cluster.log_dirs(id, None).await)?;
            let now = clock.elapsed();
            model.lock().update_log_dirs(now, id, &dirs.unwrap_or_default());
            self.dirs.took(begun, now, every);
        }
        let begun = clock.elapsed();
        if self.ends.is_due(begun) {
            let offsets = poller.offsets_led_by(id, LATEST).await?;
            let now = clock.elapsed();
            model.lock().update_end_offsets(now, &offsets);
            self.ends.took(begun, now, every);
        }
        let begun = clock.elapsed();
        if self.groups.is_due(begun) {
            poller.poll_groups(id).await?;
            self.groups.took(begun, clock.elapsed(), every);
        }
        let begun = clock.elapsed();
        if self.config.is_due(begun) {
            self.metrics = metrics_of(cluster, id).await?;
            self.config.took(begun, clock.elapsed(), CONFIG_EVERY);
        }
        let begun = clock.elapsed();
        if let Some(url) = self.metrics.as_ref().filter(|_| self.page.is_due(begun)) {
            tokio::select! {
                page = url.get(None, PAGE_BYTES_MAX, &**clock) => if let Ok(page) = page {
                    let page = BrokerMetrics::read(&String::from_utf8_lossy(&page));
                    model.lock().update_metrics(clock.elapsed(), id, page);
                },
                () = clock.wait(METRICS_TIMEOUT) => {}
            }
            self.page.took(begun, clock.elapsed(), every);
        }
        Ok(())
    }
}

/// The metrics URL of a klamm broker. Only the port is taken from its configuration, so no host other than the broker's
/// is contacted.
async fn metrics_of(cluster: &Cluster, id: BrokerId) -> Result<Option<Url>, ClientError> {
    let resource = ConfigResource::broker(id).only(&[METRICS_LISTENER]);
    let configs = allowed(cluster.configs_of(Some(id), resource).await)?.unwrap_or_default();
    let port =
        configs.value(METRICS_LISTENER).and_then(|listener| listener.rsplit(':').next()?.parse::<u16>().ok());
    let latest = cluster.latest();
    let host = latest.brokers.get(&id).map(|broker| broker.host.as_str());
    Ok(host.zip(port).and_then(|(host, port)| {
        let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
        let url: Url = format!("http://{host}:{port}/metrics").parse().ok()?;
        Some(cluster.options().connect_to.apply(url))
    }))
}

/// Maps an error response, such as an authorization failure, to `None`.
fn allowed<T>(response: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match response {
        Err(ClientError::Broker(_)) => Ok(None),
        Err(error) if error.is_unsupported() => Ok(None),
        response => response.map(Some),
    }
}

/// The partitions that `leader` leads.
fn led_by(model: &Model, leader: BrokerId) -> Vec<TopicPartition> {
    let mut partitions = Vec::new();
    for (name, topic) in &model.topics {
        let Ok(name) = TopicName::new(name) else { continue };
        let led = topic.known.partitions.iter().filter(|partition| partition.leader == Some(leader));
        partitions.extend(led.map(|known| TopicPartition::new(name.clone(), known.partition)));
    }
    partitions
}

impl Poller {
    async fn offsets_led_by(&self, leader: BrokerId, timestamp: i64) -> Result<Offsets, ClientError> {
        let partitions = led_by(&self.model.lock(), leader);
        self.cluster.list_offsets(leader, &partitions, timestamp, IsolationLevel::ReadUncommitted).await
    }

    /// Lists a coordinator's groups, and fetches the offsets of some of them.
    async fn poll_groups(&self, id: BrokerId) -> Result<(), ClientError> {
        let Some(listed) = allowed(self.cluster.list_groups(id, &[]).await)? else { return Ok(()) };
        let (shares, chosen): (Vec<Str>, Vec<Str>) = {
            let mut model = self.model.lock();
            model.update_groups(id, &listed);
            let is_share = |name: &Str| model.groups.get(&**name).is_some_and(|group| group.is_share);
            choose(&model, id, &self.focus.lock().groups).into_iter().partition(is_share)
        };
        for (name, found) in self.cluster.share_offsets_in(id, &shares).await? {
            if let Ok(found) = found {
                self.model.lock().update_share_offsets(self.clock.elapsed(), &name, &found);
            }
        }
        let committed = self.cluster.committed_in(id, &chosen).await?;
        let now = self.clock.elapsed();
        let mut model = self.model.lock();
        for (name, found) in committed {
            // The offsets of an unauthorized group stay unknown.
            let Ok(found) = found else { continue };
            let offsets =
                found.into_iter().filter_map(|(one, committed)| Some((one, committed.ok()?.offset)));
            model.update_committed(now, &name, &offsets.collect::<Vec<_>>());
        }
        Ok(())
    }
}

/// The groups to refresh: those on the screen, and the least recently updated of the others.
fn choose(model: &Model, coordinator: BrokerId, shown: &[String]) -> Vec<Str> {
    let ours = model
        .groups
        .iter()
        .filter(|(_, group)| group.coordinator == Some(coordinator) && (group.has_offsets || group.is_share));
    let (mut chosen, mut others): (Vec<_>, Vec<_>) = ours.partition(|(name, _)| shown.contains(name));
    let never_updated =
        others.iter().filter(|(_, group)| group.updated_at.is_none()).count().min(GROUPS_AT_FIRST);
    others.order_by_key(|(_, group)| group.updated_at);
    others.truncate(never_updated.max(others.len() / 10).max(GROUPS_AT_LEAST));
    chosen.append(&mut others);
    chosen.into_iter().map(|(name, _)| name.as_str().into()).collect()
}

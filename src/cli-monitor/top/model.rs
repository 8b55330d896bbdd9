//! The cluster state that `top` shows, updated from each response: leaders, log growth rates and group lag. It has no
//! clock and does no I/O; the caller supplies the time of each response.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use klamm_cli_base::groups::MemberView;
use klamm_client::admin::{ListedGroup, LogDir, Offsets};
use klamm_client::{ClusterMetadata, PartitionMetadata, Position, ShareOffsets, TopicMetadata};
use klamm_protocol::ErrorCode;
use klamm_types::{BrokerId, TopicPartition};

use super::broker_metrics::BrokerMetrics;

/// The number of samples in the rate history.
const HISTORY: usize = 120;
/// An active group commits at least this often. Kafka's clients do so every 5 seconds.
const STEP_MAX: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub struct Model {
    pub cluster_id: Option<String>,
    /// The active controller, if the brokers report it.
    pub controller: Option<BrokerId>,
    /// Set while no broker responds; all other data is then stale.
    pub silence: Option<Outage>,
    pub brokers: BTreeMap<BrokerId, Broker>,
    pub topics: BTreeMap<String, Topic>,
    pub groups: BTreeMap<String, Group>,
    pub sums: Sums,
    /// Records per second over all topics, oldest first.
    pub history: VecDeque<f64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outage {
    /// The time of the last response, in milliseconds since the Unix epoch.
    pub since_ms: i64,
    /// The time of the latest failed round.
    pub until_ms: i64,
    pub why: String,
}

/// An increasing value and its rate.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Counter {
    last: Option<(Duration, i64)>,
    rate: Option<f64>,
}

/// Totals over a set of partitions.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Sums {
    pub partitions: usize,
    pub under_replicated: usize,
    pub leaderless: usize,
    /// Records per second.
    pub records: Option<f64>,
    /// Bytes per second, as stored by the leaders.
    pub bytes: Option<f64>,
    /// Total size of the leader replicas.
    pub size: Option<f64>,
    /// `None` unless a partition is tiered.
    pub tier: Option<TierSums>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, serde::Serialize)]
pub struct TierSums {
    pub remote_bytes: i64,
    pub upload_lag_bytes: i64,
    /// The partitions whose tiering has stopped with an error.
    pub partitions_stopped: usize,
}

#[derive(Debug, Clone, Default)]
pub struct Broker {
    /// The advertised address; empty if the broker was never seen.
    pub address: String,
    /// The broker is absent from the metadata but still has replicas assigned.
    pub is_down: bool,
    /// The error of the last poll, if it failed.
    pub silence: Option<String>,
    pub dirs: Vec<Dir>,
    /// Totals of the partitions that it leads.
    pub leads: Sums,
    /// The number of its replicas that are outside the ISR.
    pub under_replicated: usize,
    /// The last scrape of its metrics. `recent` is the difference between the last two.
    pub page: Option<(Duration, BrokerMetrics)>,
    pub recent: Option<Recent>,
}

/// A broker's client and request metrics over an interval.
#[derive(Debug, Clone, Default)]
pub struct Recent {
    pub seconds: f64,
    pub page: BrokerMetrics,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Dir {
    pub path: String,
    pub error: Option<String>,
    pub replicas: usize,
    /// Total size of its logs, in bytes.
    pub size: i64,
    /// Size of the file system, if the broker reports it.
    pub total: Option<i64>,
    /// Free space, if the broker reports it.
    pub free: Option<i64>,
}

#[derive(Debug, Clone)]
pub struct Topic {
    pub known: Arc<TopicMetadata>,
    /// Indexed by partition number.
    pub figures: Vec<PartitionStats>,
    pub sums: Sums,
}

#[derive(Debug, Clone, Copy, Default)]
pub struct PartitionStats {
    pub start: Option<i64>,
    /// The high watermark.
    pub end: Counter,
    /// Size of the leader replica.
    pub size: Counter,
    pub tier: Option<TierSums>,
}

#[derive(Debug, Clone, Default)]
pub struct Group {
    /// Kafka's name for the state.
    pub state: String,
    pub coordinator: Option<BrokerId>,
    /// Whether this type of group commits offsets.
    pub has_offsets: bool,
    /// A share group has start offsets instead.
    pub is_share: bool,
    /// When its offsets were last fetched.
    pub updated_at: Option<Duration>,
    pub partitions: BTreeMap<TopicPartition, GroupPartition>,
    /// Fetched only while the group's page is open.
    pub members: Vec<MemberView>,
}

#[derive(Debug, Clone, Default)]
pub struct GroupPartition {
    pub committed: Counter,
    /// `None` if the end offset is unknown.
    pub lag: Option<i64>,
    /// The time lag in seconds.
    pub behind: Option<f64>,
}

impl Counter {
    /// Records a sample. A decrease means that the log was truncated or trimmed, so the previous rate is kept.
    pub fn observe(&mut self, at: Duration, value: i64) {
        if let Some((then, before)) = self.last {
            let seconds = at.saturating_sub(then).as_secs_f64();
            if seconds <= 0.0 {
                return;
            }
            if value >= before {
                self.rate = Some((value - before) as f64 / seconds);
            }
        }
        self.last = Some((at, value));
    }

    /// Records a sample of a value that advances in steps, so that the rate does not drop to zero between steps.
    fn observe_step(&mut self, at: Duration, value: i64) {
        let is_between = |(then, before)| value == before && at.saturating_sub(then) < STEP_MAX;
        if !self.last.is_some_and(is_between) {
            self.observe(at, value);
        }
    }

    pub fn value(&self) -> Option<i64> {
        self.last.map(|(_, value)| value)
    }

    /// Per second, between the last two samples.
    pub fn rate(&self) -> Option<f64> {
        self.rate
    }
}

fn add(sum: &mut Option<f64>, more: Option<f64>) {
    if let Some(more) = more {
        *sum = Some(sum.unwrap_or(0.0) + more);
    }
}

impl Sums {
    fn take(&mut self, partition: &PartitionMetadata, figures: &PartitionStats) {
        self.partitions += 1;
        self.under_replicated += usize::from(is_under_replicated(partition));
        self.leaderless += usize::from(partition.leader.is_none());
        // A partition without a leader does not grow, whatever its last rate was.
        if partition.leader.is_some() {
            add(&mut self.records, figures.end.rate());
            add(&mut self.bytes, figures.size.rate());
        }
        add(&mut self.size, figures.size.value().map(|size| size as f64));
        self.add_tier(figures.tier);
    }

    fn add_tier(&mut self, more: Option<TierSums>) {
        let Some(more) = more else { return };
        let sums = self.tier.get_or_insert_default();
        sums.remote_bytes += more.remote_bytes;
        sums.upload_lag_bytes += more.upload_lag_bytes;
        sums.partitions_stopped += more.partitions_stopped;
    }

    fn add(&mut self, more: &Self) {
        self.partitions += more.partitions;
        self.under_replicated += more.under_replicated;
        self.leaderless += more.leaderless;
        add(&mut self.records, more.records);
        add(&mut self.bytes, more.bytes);
        add(&mut self.size, more.size);
        self.add_tier(more.tier);
    }
}

pub fn is_under_replicated(partition: &PartitionMetadata) -> bool {
    missing(partition).next().is_some()
}

/// The replicas outside the ISR.
pub fn missing(partition: &PartitionMetadata) -> impl Iterator<Item = BrokerId> {
    partition.replicas.iter().filter(|replica| !partition.in_sync.contains(replica)).copied()
}

impl Broker {
    /// `up`, `silent` if it does not respond, or `down` if it is absent from the metadata.
    pub fn state(&self) -> &'static str {
        match (self.is_down, &self.silence) {
            (true, _) => "down",
            (false, Some(_)) => "silent",
            (false, None) => "up",
        }
    }

    /// The free fraction of its fullest disk.
    pub fn free(&self) -> Option<f64> {
        let known = || self.dirs.iter().filter_map(|dir| Some((dir.free?, dir.total?)));
        known().map(|(free, total)| free as f64 / total.max(1) as f64).min_by(f64::total_cmp)
    }

    pub fn size(&self) -> Option<f64> {
        let size = self.dirs.iter().map(|dir| dir.size as f64).sum();
        (!self.dirs.is_empty()).then_some(size)
    }
}

impl Topic {
    pub fn partitions(&self) -> impl Iterator<Item = (&PartitionMetadata, PartitionStats)> {
        self.known.partitions.iter().map(|partition| {
            let at = usize::try_from(partition.partition).unwrap_or(usize::MAX);
            (partition, self.figures.get(at).copied().unwrap_or_default())
        })
    }
}

/// The total lag; `None` if there are no partitions or any lag is unknown, because a partial sum would look like an
/// improvement.
pub fn lag_in<'p>(partitions: impl Iterator<Item = &'p GroupPartition>) -> Option<f64> {
    let mut lags = partitions.map(|partition| partition.lag).peekable();
    lags.peek()?;
    lags.sum::<Option<i64>>().map(|lag| lag as f64)
}

impl Group {
    pub fn lag(&self) -> Option<f64> {
        lag_in(self.partitions.values())
    }

    /// The largest time lag, in seconds.
    pub fn behind(&self) -> Option<f64> {
        let ages = self.partitions.values().map(|partition| partition.behind);
        let is_known = ages.clone().all(|age| age.is_some());
        ages.flatten().max_by(f64::total_cmp).filter(|_| is_known)
    }

    /// The rate at which its committed offsets advance, per second.
    pub fn reads(&self) -> Option<f64> {
        self.partitions.values().filter_map(|partition| partition.committed.rate()).reduce(|a, b| a + b)
    }
}

impl Model {
    /// A broker that is absent from `metadata` but has replicas is marked as down.
    pub fn update_metadata(&mut self, metadata: &ClusterMetadata) {
        self.silence = None;
        self.cluster_id.clone_from(&metadata.cluster_id);
        let mut topics = std::mem::take(&mut self.topics);
        for (name, known) in &metadata.topics {
            if known.error != ErrorCode::None {
                continue;
            }
            // A recreated topic starts with fresh statistics.
            let mut topic =
                topics.remove(name).filter(|topic| topic.known.id == known.id).unwrap_or_else(|| Topic {
                    known: Arc::clone(known),
                    figures: Vec::new(),
                    sums: Sums::default(),
                });
            topic.known = Arc::clone(known);
            let last = known.partitions.last().map_or(0, |last| last.partition + 1);
            topic.figures.resize_with(usize::try_from(last).unwrap_or(0), PartitionStats::default);
            self.topics.insert(name.clone(), topic);
        }
        for broker in self.brokers.values_mut() {
            broker.is_down = true;
        }
        for (&id, known) in &metadata.brokers {
            let broker = self.brokers.entry(id).or_default();
            broker.is_down = false;
            broker.address = format!("{}:{}", known.host, known.port);
        }
        let partitions = || self.topics.values().flat_map(|topic| &topic.known.partitions);
        for &id in partitions().flat_map(|partition| &partition.replicas) {
            self.brokers.entry(id).or_insert_with(|| Broker { is_down: true, ..Default::default() });
        }
        let has_replicas = |id: &BrokerId| partitions().any(|partition| partition.replicas.contains(id));
        self.brokers.retain(|id, broker| !broker.is_down || has_replicas(id));
    }

    /// Whether the rate of every partition with a responsive leader is known.
    pub fn is_measured(&self) -> bool {
        let is_up = |id: BrokerId| self.brokers.get(&id).is_some_and(|broker| broker.state() == "up");
        let mut led = self
            .topics
            .values()
            .flat_map(Topic::partitions)
            .filter(|(partition, _)| partition.leader.is_some_and(is_up));
        led.all(|(_, figures)| figures.end.rate().is_some())
    }

    pub fn update_end_offsets(&mut self, at: Duration, offsets: &Offsets) {
        self.update_offsets(offsets, |figures, offset| figures.end.observe(at, offset));
    }

    pub fn update_start_offsets(&mut self, offsets: &Offsets) {
        self.update_offsets(offsets, |figures, offset| figures.start = Some(offset));
    }

    fn update_offsets(&mut self, offsets: &Offsets, take: impl Fn(&mut PartitionStats, i64)) {
        for (partition, found) in offsets {
            let Some(offset) = found.as_ref().ok().and_then(|found| found.offset) else { continue };
            let Some(topic) = self.topics.get_mut(partition.topic.as_str()) else { continue };
            if let Some(figures) =
                topic.figures.get_mut(usize::try_from(partition.partition).unwrap_or(usize::MAX))
            {
                take(figures, offset.0);
            }
        }
    }

    pub fn update_log_dirs(&mut self, at: Duration, id: BrokerId, dirs: &[LogDir]) {
        for replica in dirs.iter().flat_map(|dir| &dir.replicas).filter(|replica| !replica.is_future) {
            let Some(topic) = self.topics.get_mut(replica.partition.topic.as_str()) else { continue };
            let leader = topic.known.partition(replica.partition.partition).and_then(|known| known.leader);
            let at_index = usize::try_from(replica.partition.partition).unwrap_or(usize::MAX);
            if let Some(figures) = topic.figures.get_mut(at_index).filter(|_| leader == Some(id)) {
                figures.size.observe(at, replica.size_bytes);
                figures.tier = replica.tier.as_ref().map(|it| TierSums {
                    remote_bytes: it.remote_bytes.unwrap_or(0),
                    upload_lag_bytes: it.upload_lag_bytes,
                    partitions_stopped: it.error.is_some().into(),
                });
            }
        }
        let dirs = dirs.iter().map(|dir| Dir {
            path: dir.path.clone(),
            error: dir.error.clone(),
            replicas: dir.replicas.len(),
            size: dir.replicas.iter().map(|replica| replica.size_bytes).sum(),
            total: dir.total_bytes,
            free: dir.usable_bytes,
        });
        if let Some(broker) = self.brokers.get_mut(&id) {
            broker.dirs = dirs.collect();
        }
    }

    pub fn record_outage(&mut self, silence: Outage) {
        let brokers: Vec<BrokerId> = self.brokers.keys().copied().collect();
        for id in brokers {
            self.update_broker_error(id, Some(silence.why.clone()));
        }
        self.silence = Some(silence);
        self.sum_up();
    }

    /// Records a broker's poll result. After an error, the rates that depend on that broker become unknown.
    pub fn update_broker_error(&mut self, id: BrokerId, silence: Option<String>) {
        if silence.is_some() {
            for topic in self.topics.values_mut() {
                for (partition, figures) in topic.known.partitions.iter().zip(&mut topic.figures) {
                    if partition.leader == Some(id) {
                        figures.end.rate = None;
                        figures.size.rate = None;
                    }
                }
            }
            let groups = self.groups.values_mut().filter(|group| group.coordinator == Some(id));
            for progress in groups.flat_map(|group| group.partitions.values_mut()) {
                progress.committed.rate = None;
                progress.behind = None;
            }
        }
        if let Some(broker) = self.brokers.get_mut(&id) {
            broker.silence = silence;
        }
    }

    pub fn update_metrics(&mut self, at: Duration, id: BrokerId, page: BrokerMetrics) {
        let Some(broker) = self.brokers.get_mut(&id) else { return };
        if let Some((then, before)) = &broker.page {
            let seconds = at.saturating_sub(*then).as_secs_f64();
            broker.recent = Some(Recent { seconds, page: page.since(before) });
        }
        broker.page = Some((at, page));
    }

    /// The recent metrics of one broker, or the sum over all.
    pub fn recent(&self, of: Option<BrokerId>) -> Recent {
        let brokers =
            self.brokers.iter().filter(|(id, broker)| !broker.is_down && of.is_none_or(|of| of == **id));
        let mut all = Recent::default();
        for recent in brokers.filter_map(|(_, broker)| broker.recent.as_ref()) {
            all.seconds = all.seconds.max(recent.seconds);
            all.page.add(&recent.page);
        }
        all
    }

    /// Replaces the groups of one coordinator.
    pub fn update_groups(&mut self, coordinator: BrokerId, listed: &[ListedGroup]) {
        let known = std::mem::take(&mut self.groups).into_iter();
        let (mut before, mut groups): (BTreeMap<String, Group>, BTreeMap<String, Group>) =
            known.partition(|(_, group)| group.coordinator == Some(coordinator));
        for one in listed {
            // A group that has moved to this coordinator keeps its statistics.
            let known = before.remove(&one.name).or_else(|| groups.remove(&one.name));
            let mut group = known.unwrap_or_default();
            group.state = one.state.clone();
            group.coordinator = Some(coordinator);
            let kind = one.kind();
            // Kafka Connect workers and similar clients also form groups, but commit no offsets in them.
            group.has_offsets = matches!(kind, "classic" | "consumer" | "streams")
                && matches!(&*one.protocol_type, "" | "consumer" | "streams");
            group.is_share = kind == "share";
            groups.insert(one.name.clone(), group);
        }
        self.groups = groups;
    }

    /// Replaces all committed offsets of a group.
    pub fn update_committed(&mut self, at: Duration, name: &str, committed: &[(TopicPartition, i64)]) {
        let Some(group) = self.groups.get_mut(name) else { return };
        let mut before = std::mem::take(&mut group.partitions);
        for (partition, offset) in committed {
            // Offsets of deleted topics have no lag.
            let Some(topic) = self.topics.get(partition.topic.as_str()) else { continue };
            let at_index = usize::try_from(partition.partition).unwrap_or(usize::MAX);
            let Some(figures) = topic.figures.get(at_index) else { continue };
            let mut progress = before.remove(partition).unwrap_or_default();
            progress.committed.observe_step(at, *offset);
            progress.lag = figures.end.value().map(|end| {
                let from = (*offset).max(figures.start.unwrap_or(0));
                (end - from).max(0)
            });
            if progress.lag == Some(0) {
                progress.behind = Some(0.0);
            }
            group.partitions.insert(partition.clone(), progress);
        }
        group.updated_at = Some(at);
    }

    /// Updates a share group's start offsets and lag.
    pub fn update_share_offsets(&mut self, at: Duration, name: &str, offsets: &ShareOffsets) {
        let starts =
            offsets.iter().filter_map(|(partition, found)| Some((partition.clone(), found.ok()?.start?)));
        self.update_committed(at, name, &starts.collect::<Vec<_>>());
        for (partition, progress) in
            self.groups.get_mut(name).into_iter().flat_map(|group| &mut group.partitions)
        {
            progress.lag = offsets.get(partition).and_then(|found| found.ok()?.lag).or(progress.lag);
            if progress.lag == Some(0) {
                progress.behind = Some(0.0);
            }
        }
    }

    /// Up to `most` positions with a lag, in `groups`, or in all groups if that is empty.
    pub fn positions(&self, groups: &[String], most: usize) -> Vec<(String, Position)> {
        let requested = self.groups.iter().filter(|(name, _)| groups.is_empty() || groups.contains(name));
        let partitions =
            requested.flat_map(|(name, group)| group.partitions.iter().map(move |progress| (name, progress)));
        let behind = partitions.filter(|(_, (_, progress))| progress.lag.is_some_and(|lag| lag > 0));
        let position = |(name, (partition, progress)): (&String, (&TopicPartition, &GroupPartition))| {
            let topic = self.topics.get(partition.topic.as_str())?;
            let figures = topic.figures.get(usize::try_from(partition.partition).ok()?)?;
            let position = Position {
                partition: partition.clone(),
                committed: progress.committed.value(),
                start: figures.start?,
                end: figures.end.value()?,
            };
            Some((name.clone(), position))
        };
        behind.filter_map(position).take(most).collect()
    }

    pub fn update_time_lag(&mut self, name: &str, position: &Position, seconds: Option<f64>) {
        let partition =
            self.groups.get_mut(name).and_then(|group| group.partitions.get_mut(&position.partition));
        if let Some(partition) =
            partition.filter(|partition| partition.committed.value() == position.committed)
        {
            partition.behind = seconds;
        }
    }

    pub fn update_members(&mut self, name: &str, members: Vec<MemberView>) {
        if let Some(group) = self.groups.get_mut(name) {
            group.members = members;
        }
    }

    /// Recomputes the totals and appends to the rate history.
    pub fn sum_up(&mut self) {
        for broker in self.brokers.values_mut() {
            broker.leads = Sums::default();
            broker.under_replicated = 0;
        }
        self.sums = Sums::default();
        for topic in self.topics.values_mut() {
            let mut sums = Sums::default();
            for (partition, figures) in topic.known.partitions.iter().zip(&topic.figures) {
                sums.take(partition, figures);
                if let Some(leader) = partition.leader.and_then(|leader| self.brokers.get_mut(&leader)) {
                    leader.leads.take(partition, figures);
                }
                for replica in missing(partition) {
                    if let Some(broker) = self.brokers.get_mut(&replica) {
                        broker.under_replicated += 1;
                    }
                }
            }
            topic.sums = sums;
            self.sums.add(&sums);
        }
        if let Some(records) = self.sums.records {
            self.history.push_back(records);
        }
        while self.history.len() > HISTORY {
            self.history.pop_front();
        }
    }
}

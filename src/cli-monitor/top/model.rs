//! What is known of a cluster, from one answer after the other: who leads, how fast logs grow, how far groups are behind.
//! It knows no clock and no socket: who has asked says when the answer came.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use klamm_cli_base::groups::MemberView;
use klamm_cli_base::queries::LogDir;
use klamm_client::{ClusterMetadata, PartitionMetadata, Position, ShareOffsets, TopicMetadata};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::list_groups_response::ListedGroup;
use klamm_protocol::messages::list_offsets_response::ListOffsetsResponse;
use klamm_types::{BrokerId, TopicPartition};

use super::broker_metrics::BrokerMetrics;

/// So many sums are remembered, the last one behind the others.
const HISTORY: usize = 120;
/// Groups commit at least so often while they read: Kafka's clients every 5 seconds.
const STEP_MAX: Duration = Duration::from_secs(15);

/// A cluster, as far as it is known.
#[derive(Debug, Default)]
pub struct Model {
    pub cluster_id: Option<String>,
    /// The active controller, where brokers tell.
    pub controller: Option<BrokerId>,
    /// Where no broker answers: what is known is from before.
    pub silence: Option<Outage>,
    pub brokers: BTreeMap<BrokerId, Broker>,
    pub topics: BTreeMap<String, Topic>,
    pub groups: BTreeMap<String, Group>,
    pub sums: Sums,
    /// Records a second, of all topics.
    pub history: VecDeque<f64>,
}

/// A cluster of which nobody answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outage {
    /// When somebody did for the last time, in milliseconds since the Unix epoch.
    pub since_ms: i64,
    /// When nobody did, as far as is known.
    pub until_ms: i64,
    /// What is wrong, as far as that is known.
    pub why: String,
}

/// A figure that grows, and how fast.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Counter {
    last: Option<(Duration, i64)>,
    rate: Option<f64>,
}

/// What partitions come to together.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Sums {
    pub partitions: usize,
    /// Partitions with replicas that are not in sync.
    pub under_replicated: usize,
    /// Partitions without a leader.
    pub leaderless: usize,
    /// Records a second.
    pub records: Option<f64>,
    /// Bytes a second, as the leaders store them.
    pub bytes: Option<f64>,
    /// Bytes of the leaders' copies.
    pub size: Option<f64>,
}

/// One broker.
#[derive(Debug, Clone, Default)]
pub struct Broker {
    /// Where it says that it is; empty where it has never been there.
    pub address: String,
    /// Whether the cluster knows it only as somebody who has replicas.
    pub is_down: bool,
    /// Why it does not answer, where that is so.
    pub silence: Option<String>,
    pub dirs: Vec<Dir>,
    /// What it leads.
    pub leads: Sums,
    /// Its own replicas that are not in sync.
    pub under_replicated: usize,
    /// Its page of metrics, where it has one: the last one, and what came between the last two.
    pub page: Option<(Duration, BrokerMetrics)>,
    pub recent: Option<Recent>,
}

/// What a broker says of its clients and their requests, over a while.
#[derive(Debug, Clone, Default)]
pub struct Recent {
    pub seconds: f64,
    pub page: BrokerMetrics,
}

/// One log directory of a broker.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Dir {
    pub path: String,
    pub error: Option<String>,
    pub replicas: usize,
    /// Bytes of its logs.
    pub size: i64,
    /// Size of its file system, where the broker tells.
    pub total: Option<i64>,
    /// What of that is free, where the broker tells.
    pub free: Option<i64>,
}

/// One topic.
#[derive(Debug, Clone)]
pub struct Topic {
    pub known: Arc<TopicMetadata>,
    /// By partition number.
    pub figures: Vec<PartitionStats>,
    pub sums: Sums,
}

/// What is measured of a partition.
#[derive(Debug, Clone, Copy, Default)]
pub struct PartitionStats {
    pub start: Option<i64>,
    /// The high watermark.
    pub end: Counter,
    /// Bytes of the leader's copy.
    pub size: Counter,
}

/// One consumer group.
#[derive(Debug, Clone, Default)]
pub struct Group {
    /// Kafka's word.
    pub state: String,
    pub coordinator: Option<BrokerId>,
    /// Whether it is of a kind that commits offsets.
    pub has_offsets: bool,
    /// A share group has start offsets instead.
    pub is_share: bool,
    /// When its offsets were heard last.
    pub updated_at: Option<Duration>,
    pub partitions: BTreeMap<TopicPartition, GroupPartition>,
    /// Who is in it, where somebody has looked.
    pub members: Vec<MemberView>,
}

/// How far a group is in a partition.
#[derive(Debug, Clone, Default)]
pub struct GroupPartition {
    pub committed: Counter,
    /// How many offsets it has still to read; unknown where the log does not go that far.
    pub lag: Option<i64>,
    /// How long the first of them has been waiting, in seconds.
    pub behind: Option<f64>,
}

impl Counter {
    /// Takes the next value. What has shrunk was cut: its growth is what it was before.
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

    /// Takes the next value of something that grows in steps: between two of them it does not stand still.
    fn observe_step(&mut self, at: Duration, value: i64) {
        let is_between = |(then, before)| value == before && at.saturating_sub(then) < STEP_MAX;
        if !self.last.is_some_and(is_between) {
            self.observe(at, value);
        }
    }

    /// The last value.
    #[must_use]
    pub fn value(&self) -> Option<i64> {
        self.last.map(|(_, value)| value)
    }

    /// So much a second, between the last two values.
    #[must_use]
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
        // Without a leader nothing grows, whatever it did before.
        if partition.leader.is_some() {
            add(&mut self.records, figures.end.rate());
            add(&mut self.bytes, figures.size.rate());
        }
        add(&mut self.size, figures.size.value().map(|size| size as f64));
    }

    fn add(&mut self, more: &Self) {
        self.partitions += more.partitions;
        self.under_replicated += more.under_replicated;
        self.leaderless += more.leaderless;
        add(&mut self.records, more.records);
        add(&mut self.bytes, more.bytes);
        add(&mut self.size, more.size);
    }
}

/// Whether a replica is missing among those in sync.
#[must_use]
pub fn is_under_replicated(partition: &PartitionMetadata) -> bool {
    missing(partition).next().is_some()
}

/// The replicas that are not in sync.
pub fn missing(partition: &PartitionMetadata) -> impl Iterator<Item = BrokerId> {
    partition.replicas.iter().filter(|replica| !partition.in_sync.contains(replica)).copied()
}

impl Broker {
    /// `up`, `silent` where it does not answer, or `down` where the cluster misses it.
    #[must_use]
    pub fn state(&self) -> &'static str {
        match (self.is_down, &self.silence) {
            (true, _) => "down",
            (false, Some(_)) => "silent",
            (false, None) => "up",
        }
    }

    /// The share of its disks that is free, where it tells.
    #[must_use]
    pub fn free(&self) -> Option<f64> {
        let known = || self.dirs.iter().filter_map(|dir| Some((dir.free?, dir.total?)));
        // The fullest disk is the one that matters.
        known().map(|(free, total)| free as f64 / total.max(1) as f64).min_by(f64::total_cmp)
    }

    /// Bytes of its logs.
    #[must_use]
    pub fn size(&self) -> Option<f64> {
        let size = self.dirs.iter().map(|dir| dir.size as f64).sum();
        (!self.dirs.is_empty()).then_some(size)
    }
}

impl Topic {
    /// Its partitions with what was measured of them.
    pub fn partitions(&self) -> impl Iterator<Item = (&PartitionMetadata, PartitionStats)> {
        self.known.partitions.iter().map(|partition| {
            let at = usize::try_from(partition.partition).unwrap_or(usize::MAX);
            (partition, self.figures.get(at).copied().unwrap_or_default())
        })
    }
}

/// How many records are still to be read in these partitions; unknown where there is none, or something of it is unknown: a
/// smaller sum would be taken for good news.
#[must_use]
pub fn lag_in<'p>(places: impl Iterator<Item = &'p GroupPartition>) -> Option<f64> {
    let mut lags = places.map(|place| place.lag).peekable();
    lags.peek()?;
    lags.sum::<Option<i64>>().map(|lag| lag as f64)
}

impl Group {
    /// How many records it has still to read.
    #[must_use]
    pub fn lag(&self) -> Option<f64> {
        lag_in(self.partitions.values())
    }

    /// How long the oldest of them has been waiting.
    #[must_use]
    pub fn behind(&self) -> Option<f64> {
        let ages = self.partitions.values().map(|place| place.behind);
        let is_known = ages.clone().all(|age| age.is_some());
        ages.flatten().max_by(f64::total_cmp).filter(|_| is_known)
    }

    /// How many records it reads a second.
    #[must_use]
    pub fn reads(&self) -> Option<f64> {
        self.partitions.values().filter_map(|place| place.committed.rate()).reduce(|a, b| a + b)
    }
}

impl Model {
    /// Takes brokers, topics and leaders. Who is gone but has replicas is down.
    pub fn update_metadata(&mut self, metadata: &ClusterMetadata) {
        self.silence = None;
        self.cluster_id.clone_from(&metadata.cluster_id);
        let mut topics = std::mem::take(&mut self.topics);
        for (name, known) in &metadata.topics {
            if known.error != ErrorCode::None {
                continue;
            }
            // A new topic of an old name begins anew.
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

    /// Whether it is known of every partition how fast it grows, as far as somebody can say that.
    #[must_use]
    pub fn is_measured(&self) -> bool {
        let is_up = |id: BrokerId| self.brokers.get(&id).is_some_and(|broker| broker.state() == "up");
        let mut led = self
            .topics
            .values()
            .flat_map(Topic::partitions)
            .filter(|(partition, _)| partition.leader.is_some_and(is_up));
        led.all(|(_, figures)| figures.end.rate().is_some())
    }

    /// Takes the ends of logs, as their leader says them.
    pub fn update_end_offsets(&mut self, at: Duration, response: &ListOffsetsResponse) {
        self.update_offsets(response, |figures, offset| figures.end.observe(at, offset));
    }

    /// Takes the first offsets of logs.
    pub fn update_start_offsets(&mut self, response: &ListOffsetsResponse) {
        self.update_offsets(response, |figures, offset| figures.start = Some(offset));
    }

    fn update_offsets(&mut self, response: &ListOffsetsResponse, take: impl Fn(&mut PartitionStats, i64)) {
        for of_topic in &response.topics {
            let Some(topic) = self.topics.get_mut(&*of_topic.name) else { continue };
            for found in of_topic.partitions.iter().filter(|found| found.error_code == 0 && found.offset >= 0)
            {
                let at = usize::try_from(found.partition_index).unwrap_or(usize::MAX);
                if let Some(figures) = topic.figures.get_mut(at) {
                    take(figures, found.offset);
                }
            }
        }
    }

    /// Takes the log directories of a broker.
    pub fn update_log_dirs(&mut self, at: Duration, id: BrokerId, dirs: &[LogDir]) {
        for replica in dirs.iter().flat_map(|dir| &dir.replicas).filter(|replica| !replica.is_future) {
            let Some(topic) = self.topics.get_mut(replica.partition.topic.as_str()) else { continue };
            let leader = topic.known.partition(replica.partition.partition).and_then(|known| known.leader);
            let at_index = usize::try_from(replica.partition.partition).unwrap_or(usize::MAX);
            if let Some(figures) = topic.figures.get_mut(at_index).filter(|_| leader == Some(id)) {
                figures.size.observe(at, replica.size_bytes);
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

    /// Takes that no broker answers.
    pub fn record_outage(&mut self, silence: Outage) {
        let brokers: Vec<BrokerId> = self.brokers.keys().copied().collect();
        for id in brokers {
            self.update_broker_error(id, Some(silence.why.clone()));
        }
        self.silence = Some(silence);
        self.sum_up();
    }

    /// Takes whether a broker answers. How fast anything is that only a silent one would know, nobody knows.
    pub fn update_broker_error(&mut self, id: BrokerId, silence: Option<String>) {
        if silence.is_some() {
            for topic in self.topics.values_mut() {
                for (partition, figures) in topic.known.partitions.iter().zip(&mut topic.figures) {
                    if partition.leader == Some(id) {
                        (figures.end.rate, figures.size.rate) = (None, None);
                    }
                }
            }
            let groups = self.groups.values_mut().filter(|group| group.coordinator == Some(id));
            for place in groups.flat_map(|group| group.partitions.values_mut()) {
                (place.committed.rate, place.behind) = (None, None);
            }
        }
        if let Some(broker) = self.brokers.get_mut(&id) {
            broker.silence = silence;
        }
    }

    /// Takes a broker's page of metrics.
    pub fn update_metrics(&mut self, at: Duration, id: BrokerId, page: BrokerMetrics) {
        let Some(broker) = self.brokers.get_mut(&id) else { return };
        if let Some((then, before)) = &broker.page {
            let seconds = at.saturating_sub(*then).as_secs_f64();
            broker.recent = Some(Recent { seconds, page: page.since(before) });
        }
        broker.page = Some((at, page));
    }

    /// What brokers say together, or one of them.
    #[must_use]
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

    /// Takes the groups that a broker coordinates.
    pub fn update_groups(&mut self, coordinator: BrokerId, listed: &[ListedGroup]) {
        let known = std::mem::take(&mut self.groups).into_iter();
        let (mut before, mut groups): (BTreeMap<String, Group>, BTreeMap<String, Group>) =
            known.partition(|(_, group)| group.coordinator == Some(coordinator));
        for one in listed {
            // One that has moved takes along what is known of it.
            let known = before.remove(&*one.group_id).or_else(|| groups.remove(&*one.group_id));
            let mut group = known.unwrap_or_default();
            group.state = one.group_state.to_string();
            group.coordinator = Some(coordinator);
            let kind = one.group_type.to_ascii_lowercase();
            // Connect's workers and their like form groups too; they commit nothing there.
            group.has_offsets = matches!(kind.as_str(), "" | "classic" | "consumer")
                && matches!(&*one.protocol_type, "" | "consumer");
            group.is_share = kind == "share";
            groups.insert(one.group_id.to_string(), group);
        }
        self.groups = groups;
    }

    /// Takes what a group has committed: all of it.
    pub fn update_committed(&mut self, at: Duration, name: &str, committed: &[(TopicPartition, i64)]) {
        let Some(group) = self.groups.get_mut(name) else { return };
        let mut before = std::mem::take(&mut group.partitions);
        for (partition, offset) in committed {
            // What is committed for a topic that is gone is behind nothing.
            let Some(topic) = self.topics.get(partition.topic.as_str()) else { continue };
            let at_index = usize::try_from(partition.partition).unwrap_or(usize::MAX);
            let Some(figures) = topic.figures.get(at_index) else { continue };
            let mut place = before.remove(partition).unwrap_or_default();
            place.committed.observe_step(at, *offset);
            place.lag = figures.end.value().map(|end| {
                let from = (*offset).max(figures.start.unwrap_or(0));
                (end - from).max(0)
            });
            if place.lag == Some(0) {
                place.behind = Some(0.0);
            }
            group.partitions.insert(partition.clone(), place);
        }
        group.updated_at = Some(at);
    }

    /// Takes where a share group starts, and how much behind that it has not finished.
    pub fn update_share_offsets(&mut self, at: Duration, name: &str, offsets: &ShareOffsets) {
        let starts =
            offsets.iter().filter_map(|(partition, found)| Some((partition.clone(), found.ok()?.start?)));
        self.update_committed(at, name, &starts.collect::<Vec<_>>());
        for (partition, place) in
            self.groups.get_mut(name).into_iter().flat_map(|group| &mut group.partitions)
        {
            place.lag = offsets.get(partition).and_then(|found| found.ok()?.lag).or(place.lag);
            if place.lag == Some(0) {
                place.behind = Some(0.0);
            }
        }
    }

    /// Where groups have something to read, at most so often: in these groups, or where none are named, in all.
    #[must_use]
    pub fn positions(&self, groups: &[String], most: usize) -> Vec<(String, Position)> {
        let wanted = self.groups.iter().filter(|(name, _)| groups.is_empty() || groups.contains(name));
        let places = wanted.flat_map(|(name, group)| group.partitions.iter().map(move |place| (name, place)));
        let behind = places.filter(|(_, (_, place))| place.lag.is_some_and(|lag| lag > 0));
        let position = |(name, (partition, place)): (&String, (&TopicPartition, &GroupPartition))| {
            let topic = self.topics.get(partition.topic.as_str())?;
            let figures = topic.figures.get(usize::try_from(partition.partition).ok()?)?;
            let position = Position {
                partition: partition.clone(),
                committed: place.committed.value(),
                start: figures.start?,
                end: figures.end.value()?,
            };
            Some((name.clone(), position))
        };
        behind.filter_map(position).take(most).collect()
    }

    /// Takes how long the first record behind a group's position has been waiting.
    pub fn update_time_lag(&mut self, name: &str, position: &Position, seconds: Option<f64>) {
        let place = self.groups.get_mut(name).and_then(|group| group.partitions.get_mut(&position.partition));
        if let Some(place) = place.filter(|place| place.committed.value() == position.committed) {
            place.behind = seconds;
        }
    }

    /// Takes who is in a group.
    pub fn update_members(&mut self, name: &str, members: Vec<MemberView>) {
        if let Some(group) = self.groups.get_mut(name) {
            group.members = members;
        }
    }

    /// Adds up what was heard since the last time.
    pub fn sum_up(&mut self) {
        for broker in self.brokers.values_mut() {
            (broker.leads, broker.under_replicated) = (Sums::default(), 0);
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

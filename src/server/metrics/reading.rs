//! The snapshot from which one scrape is rendered. Partitions and coordinator shards are locked briefly, one at a time.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use klamm_config::MemoryLimit;
use klamm_controller::QuorumDescription;
use klamm_coordinator::GroupSummary;
use klamm_coordinator::share::ShareKey;
use klamm_metadata::Image;
use klamm_net::memory::PoolUsage;
use klamm_protocol::Str;
use klamm_protocol::tier::TierStatus;
use klamm_replication::{Counts, Partition};
use klamm_storage::disk::DiskSpace;
use klamm_types::{Order as _, duration_of_ms};
use klamm_workers::{Stalls, stalls};

use super::MetricsSource;
use super::process::Process;
use super::recent::Rates;
use super::unread::{CommittedOffsets, NextRecords, Unread};
use crate::broker::Broker;
use crate::coordinators::LoadCounts;
use crate::core::Core;
use crate::core::remote::RemoteLogs;
use crate::inter_broker::end_offsets::Ends;
use crate::request::connection_counts::Kind;
use crate::request::request_times::Histogram;
use crate::share::ShareOffsets;
use crate::stored_state::StateSizes;

/// What every node reports.
pub struct NodeReading {
    pub id: i32,
    pub cluster_id: String,
    pub image: Arc<Image>,
    pub is_active_controller: bool,
    pub has_leader: bool,
    /// `None` if the controller thread did not respond in time.
    pub quorum: Option<QuorumDescription>,
    pub rates: Rates,
    pub unclean_elections: u64,
    /// Count and bytes of quorum requests, then of responses.
    pub channel: [(u64, u64); 2],
    /// The online log directories and their space.
    pub directories: Vec<(String, DiskSpace)>,
    pub offline_directories: usize,
    pub stalls: Stalls,
    /// Each log directory, and whether it is cordoned.
    pub cordons: Vec<(String, bool)>,
    /// When each listener's certificate expires, in seconds since the Unix epoch.
    pub certificates: Vec<(String, i64)>,
    pub process: Process,
    /// Since the Unix epoch.
    pub started: Duration,
}

/// What only brokers report.
pub struct BrokerReading {
    pub image: Arc<Image>,
    /// It is the unfenced broker with the lowest id. Only that one reports cluster-wide metrics, so that sums are
    /// correct.
    pub speaks_for_cluster: bool,
    id: i32,
    pub replicas: Vec<Replica>,
    pub groups: Vec<GroupSummary>,
    /// The known high watermarks of the partitions that its groups consume.
    pub ends: Ends,
    pub share_offsets: ShareOffsets,
    /// The next record at each committed offset, for partitions that it leads.
    unread: NextRecords,
    now_ms: i64,
    /// Traffic by topic.
    pub topics: BTreeMap<Str, Counts>,
    pub all_topics: Counts,
    pub isr_shrinks: u64,
    pub isr_expansions: u64,
    pub dead_letters_dropped: u64,
    /// The transactional id that has been completing for the longest time, and the seconds.
    pub completing: (String, i64),
    pub remote: Arc<RemoteLogs>,
    pub memory: MemoryLimit,
    pub pools: Vec<PoolUsage>,
    pub(super) state: StateSizes,
    /// The partitions of each coordinator that this broker leads.
    pub coordinators: [(&'static str, LoadCounts); 3],
    pub fetch_sessions: usize,
    pub connections: Vec<(Kind, usize)>,
    /// Connections by listener, including listeners without any.
    pub listeners: BTreeMap<String, usize>,
    pub request_times: Vec<(&'static str, Histogram)>,
}

/// A local replica.
pub struct Replica {
    pub topic: Str,
    pub index: i32,
    /// The index as a label value.
    pub partition: String,
    pub size_bytes: u64,
    pub log_start_offset: i64,
    pub high_watermark: i64,
    /// Set on the leader only.
    pub led: Option<Led>,
    pub tier: Option<TierStatus>,
}

/// The leader's view of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Led {
    pub replicas: usize,
    /// Replicas that a reassignment is still adding.
    pub arriving: usize,
    pub in_sync: usize,
    /// `min.insync.replicas`, capped at the replication factor.
    pub in_sync_min: usize,
    pub is_preferred: bool,
}

impl NodeReading {
    pub fn take(
        subject: &MetricsSource,
        quorum: Option<QuorumDescription>,
        rates: Rates,
        started: Duration,
        now: Duration,
    ) -> Self {
        let MetricsSource { id, cluster_id, controller, directories, certificates, .. } = subject;
        let tally = controller.tally();
        let name =
            |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).display().to_string();
        let rooms = directories.all().iter().map(|directory| {
            let works = directory.health().failure().is_none();
            Some((name(directory.path()), directory.space().ok().filter(|_| works)?))
        });
        let rooms: Vec<Option<_>> = rooms.collect();
        let is_standalone = !controller.is_member();
        let is_current = subject.quorum_silence(now).is_none();
        let failed = rooms.iter().filter(|room| room.is_none()).count();
        Self {
            id: *id,
            cluster_id: cluster_id.clone(),
            image: controller.image(),
            is_active_controller: is_standalone || (is_current && controller.leader().borrow().is_active),
            has_leader: is_standalone || (is_current && *controller.hears_leader().borrow()),
            quorum,
            rates,
            unclean_elections: tally.unclean_elections(),
            channel: [tally.channel.requests(), tally.channel.responses()],
            directories: rooms.into_iter().flatten().collect(),
            offline_directories: failed + directories.failed().len(),
            cordons: directories
                .log_dirs()
                .map(|it| (name(it.path()), directories.is_cordoned(it)))
                .collect(),
            certificates: certificates.valid_until(),
            stalls: stalls(),
            process: Process::now(),
            started,
        }
    }

    pub fn offline_partitions(&self) -> usize {
        let partitions = self.image.topics().iter().flat_map(|topic| topic.partitions.values());
        partitions.filter(|partition| partition.leader < 0).count()
    }
}

/// A normal commit has no series, since transactional ids can be many.
fn longest_completing(broker: &Broker) -> Option<(String, i64)> {
    const SECONDS_MIN: i64 = 10;
    let completing = broker.transactions.look(|shard| shard.completing()).into_iter().flatten();
    let (since_ms, id) = completing.map(|(id, since_ms)| (since_ms, id)).min()?;
    Some((id, (broker.core.clock.now_ms() - since_ms) / 1_000)).filter(|(_, seconds)| *seconds >= SECONDS_MIN)
}

impl BrokerReading {
    pub fn take(broker: &Broker, unread: &Unread) -> Self {
        let image = broker.core.image();
        let serving = image.brokers().values().find(|broker| !broker.fenced);
        let speaks_for_cluster = serving.is_some_and(|first| first.id == broker.core.id.0);
        let (partitions, (mut all_topics, departed)) = broker.core.partitions.all_and_removed();
        let surroundings = broker.core.partitions.context();
        let mut topics: BTreeMap<Str, Counts> = BTreeMap::new();
        for partition in &partitions {
            let counts = partition.traffic().counts();
            all_topics.add(&counts);
            let topic = topics.entry(partition.id().topic.as_str().into()).or_default();
            topic.add(&counts);
        }
        for (id, counts) in departed {
            if let Some(topic) = image.topic_by_id(id) {
                topics.entry(topic.name.as_str().into()).or_default().add(&counts);
            }
        }
        let mut replicas: Vec<Replica> =
            partitions.iter().map(|partition| Replica::read(&broker.core, &image, partition)).collect();
        replicas.order_by(|one, other| (&one.topic, one.index).cmp(&(&other.topic, other.index)));
        // A follower's high watermark may be stale.
        let led = replicas.iter().filter(|it| it.led.is_some());
        let ends: Ends = led.map(|it| ((it.topic.clone(), it.index), it.high_watermark)).collect();
        let mut groups: Vec<GroupSummary> =
            broker.groups.look(|shard| shard.group_summaries()).into_iter().flatten().collect();
        groups.order_by(|one, other| one.id.cmp(&other.id));
        let unread = unread.look(&broker.core, offsets(&groups, &ends));
        let connections = broker.connection_counts.kinds();
        let config = broker.core.config();
        let mut listeners: BTreeMap<String, usize> =
            config.client_listeners().map(|listener| (listener.name.clone(), 0)).collect();
        for (kind, count) in &connections {
            *listeners.entry(kind.listener.to_string()).or_default() += count;
        }
        Self {
            speaks_for_cluster,
            id: broker.core.id.0,
            groups,
            ends,
            share_offsets: ShareOffsets::default(),
            unread,
            now_ms: broker.core.clock.now_ms(),
            replicas,
            topics,
            all_topics,
            completing: longest_completing(broker).unwrap_or_default(),
            isr_shrinks: surroundings.isr_changes().shrinks(),
            isr_expansions: surroundings.isr_changes().expansions(),
            dead_letters_dropped: broker.shares.dead_letters_dropped.load(Ordering::Relaxed),
            remote: Arc::clone(&broker.core.remote),
            memory: config.memory,
            pools: broker.pools.usage().into(),
            state: StateSizes::measure(broker),
            coordinators: [
                ("group", broker.groups.load_counts()),
                ("transaction", broker.transactions.load_counts()),
                ("share", broker.share_states.load_counts()),
            ],
            fetch_sessions: broker.sessions.len(),
            connections,
            listeners,
            request_times: broker.request_times.as_ref().map(|times| times.by_api()).unwrap_or_default(),
            image,
        }
    }

    pub fn id(&self) -> i32 {
        self.id
    }

    /// All committed offsets: group, topic, partition and offset.
    pub fn committed(&self) -> impl Iterator<Item = (&str, &Str, i32, i64)> {
        self.groups.iter().flat_map(|group| {
            let topics = group.topics.iter();
            topics.flat_map(move |(topic, partitions)| {
                partitions.iter().map(move |&(index, offset)| (&*group.id, topic, index, offset))
            })
        })
    }

    /// The age of the next record at `offset`; `None` if this broker does not know it.
    pub fn waited(&self, topic: &Str, index: i32, offset: i64) -> Option<Duration> {
        let at = self.replicas.binary_search_by(|it| (&it.topic, it.index).cmp(&(topic, index))).ok()?;
        let replica = self.replicas.get(at).filter(|it| it.led.is_some())?;
        if offset >= replica.high_watermark {
            return Some(Duration::ZERO);
        }
        let written_ms = self.unread.get(&(topic.clone(), index))?.at(offset)?;
        // The producer's clock may be ahead.
        let waited_ms = self.now_ms.saturating_sub(written_ms);
        (written_ms >= 0).then(|| duration_of_ms(waited_ms))
    }

    /// The consumed partitions that other brokers lead.
    pub fn missing_ends(&self) -> Vec<(Str, i32)> {
        let mut missing = BTreeSet::new();
        for (topic, partitions) in self.groups.iter().flat_map(|group| &group.topics) {
            let indexes = partitions.iter().map(|(index, _)| (topic.clone(), *index));
            missing.extend(indexes.filter(|partition| !self.ends.contains_key(partition)));
        }
        missing.into_iter().collect()
    }

    pub fn share_keys(&self) -> HashSet<ShareKey> {
        let keys = self.groups.iter().flat_map(|group| {
            group.shared.flat().map(|(topic_id, partition)| ShareKey {
                group: (*group.id).into(),
                topic_id,
                partition,
            })
        });
        keys.collect()
    }

    pub fn led(&self) -> impl Iterator<Item = (&Replica, Led)> {
        self.replicas.iter().filter_map(|replica| Some((replica, replica.led?)))
    }

    /// The topics that this broker reports on: those whose first online partition it leads.
    pub fn own_topics(&self) -> impl Iterator<Item = (&str, usize)> {
        self.image.topics().iter().filter_map(|topic| {
            let first = topic.partitions.values().find(|partition| partition.leader >= 0)?;
            (first.leader == self.id).then(|| (topic.name.as_str(), topic.partitions.len()))
        })
    }
}

/// The committed offsets that are below the high watermarks in `ends`.
fn offsets(groups: &[GroupSummary], ends: &Ends) -> CommittedOffsets {
    let mut offsets = CommittedOffsets::new();
    for (topic, partitions) in groups.iter().flat_map(|group| &group.topics) {
        for (index, offset) in partitions {
            let key = (topic.clone(), *index);
            if ends.get(&key).is_some_and(|end| offset < end) {
                offsets.entry(key).or_default().push(*offset);
            }
        }
    }
    offsets
}

impl Replica {
    fn read(core: &Core, image: &Image, partition: &Partition) -> Self {
        let id = partition.id();
        let (size_bytes, log_start_offset, high_watermark) =
            partition.peek_log(|log| (log.size_bytes(), log.log_start_offset().0, log.high_watermark().0));
        let registered = image.partition(id.topic.as_str(), id.partition);
        let led = registered.filter(|it| it.leader == core.id.0).map(|it| {
            let in_sync_min = partition.config().min_insync_replicas.of(it.replication_factor());
            Led {
                replicas: it.replicas.len(),
                arriving: it.adding_replicas.len(),
                in_sync: it.isr.len(),
                in_sync_min: in_sync_min.min(it.replicas.len()),
                is_preferred: it.replicas.first() == Some(&it.leader),
            }
        });
        Self {
            tier: core.remote.status(partition),
            topic: id.topic.as_str().into(),
            index: id.partition,
            partition: id.partition.to_string(),
            size_bytes,
            log_start_offset,
            high_watermark,
            led,
        }
    }
}

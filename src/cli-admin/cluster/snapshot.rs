//! Examines whether a cluster is at rest, and what stopping one of its nodes would interrupt.
//!
//! The metadata lists a killed broker as in sync until its session ends, so every broker is asked for its own view, and
//! every voter must be seen to fetch. A restarted broker answers only once it is unfenced, and its view is then newer
//! than its own removal from the ISRs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use klamm_client::admin::{ConfigResource, LogDir, Quorum};
use klamm_client::{BrokerError, ClientError, Cluster, ClusterMetadata, PartitionMetadata, Topics};
use klamm_config::ConfigSource;
use klamm_protocol::ErrorCode;
use klamm_types::{BrokerId, Collect as _, abbreviated_to, suggest};
use tokio::task::JoinSet;

use super::coordinators;
use crate::disks::{self, DiskTrouble};

/// How long a voter may take to fetch again. An idle one fetches every 500 ms.
const FETCH_TIMEOUT: Duration = Duration::from_secs(3);
const FETCH_POLL_INTERVAL: Duration = Duration::from_millis(150);
/// How many names a message lists.
const NAMES_MAX: usize = 5;
const START_REPLICAS: &str = "start the brokers of their replicas, and let them catch up";
const MIN_IN_SYNC: &str = "min.insync.replicas";

/// Something that makes it unsafe to stop a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Blocker {
    /// `broker 2`, `quorum`, `partitions` …
    pub subject: String,
    pub found: String,
    pub remedy: String,
}

impl Blocker {
    pub(super) fn new(subject: impl Display, found: impl Display, remedy: impl Display) -> Self {
        Self { subject: subject.to_string(), found: found.to_string(), remedy: remedy.to_string() }
    }

    /// The remedy, given the brokers that are running but [held up by their disks](Snapshot::held_up_by_disks). A stopped
    /// broker has a blocker of its own.
    pub(super) fn remedy_beside(&self, held_up: &BTreeSet<i32>) -> String {
        if self.remedy == START_REPLICAS && !held_up.is_empty() {
            format!("see to the disk of broker {}, and let the replicas catch up", some_of(held_up))
        } else {
            self.remedy.clone()
        }
    }
}

/// The first few of `names`, and how many more there are.
pub(crate) fn some_of(names: impl IntoIterator<Item = impl Display>) -> String {
    abbreviated_to(NAMES_MAX, Vec::from_iter(names).iter())
}

#[derive(Debug)]
pub(crate) struct Snapshot {
    pub metadata: Arc<ClusterMetadata>,
    /// The registered brokers.
    pub brokers: BTreeSet<i32>,
    /// `None` if the quorum could not be described.
    pub quorum: Option<Quorum>,
    /// The brokers that answered, with their coordinators loaded.
    responding: BTreeSet<i32>,
    /// The voters that are not following the leader.
    lagging_voters: BTreeSet<i32>,
    /// What passes once every node runs and has caught up.
    pub blockers: Vec<Blocker>,
    /// These are no blockers: a restart can be their remedy.
    pub disk_troubles: Vec<DiskTrouble>,
}

impl Snapshot {
    /// Fails if no broker answers, or on an error that waiting does not cure, such as a missing permission.
    pub(crate) async fn take(cluster: &Cluster) -> Result<Self, ClientError> {
        let metadata = cluster.metadata(Topics::All).await?;
        let (_, registered) = cluster.registered_brokers().await?;
        let mut snapshot = Self {
            metadata,
            brokers: registered.keys().copied().collect_set(),
            quorum: None,
            responding: BTreeSet::new(),
            lagging_voters: BTreeSet::new(),
            blockers: Vec::new(),
            disk_troubles: Vec::new(),
        };
        snapshot.watch_voters(cluster).await?;
        snapshot.query_brokers(cluster).await?;
        let responding = Vec::from_iter(snapshot.responding.iter().copied().map(BrokerId));
        snapshot.disk_troubles = disks::query(cluster, &snapshot.metadata, responding).await;
        match cluster.list_reassignments().await {
            Ok(ongoing) if ongoing.is_empty() => {}
            Ok(ongoing) => snapshot.blockers.push(Blocker::new(
                "reassignment",
                format_args!("being reassigned: {}", some_of(ongoing.keys())),
                format!("let it finish, or end it with {}", suggest!("reassign cancel")),
            )),
            // The quorum's blocker says why the controller does not answer.
            Err(_) if snapshot.quorum.is_none() => {}
            Err(error) => snapshot.note("reassignment", error, "check that the controllers are running")?,
        }
        Ok(snapshot)
    }

    pub(crate) fn is_responding(&self, broker: BrokerId) -> bool {
        self.responding.contains(&broker.0)
    }

    pub(super) fn silent_brokers(&self) -> Vec<i32> {
        self.brokers.difference(&self.responding).copied().collect()
    }

    /// The brokers with a full or failed disk that have a replica out of sync, or without a leader.
    pub(crate) fn held_up_by_disks(&self) -> BTreeSet<i32> {
        let is_held_up = |id: &i32| {
            let mut own = partitions(&self.metadata).filter(|(_, it)| it.replicas.contains(&BrokerId(*id)));
            own.any(|(_, it)| it.leader.is_none() || !it.in_sync.contains(&BrokerId(*id)))
        };
        self.disk_troubles.iter().map(|trouble| trouble.broker).filter(is_held_up).collect_set()
    }

    pub(crate) fn has_other_node_than(&self, id: i32) -> bool {
        let voters = self.quorum.iter().flat_map(Quorum::voters).map(|voter| voter.id);
        self.brokers.iter().copied().chain(voters).any(|other| other != id)
    }

    /// Records a retriable error as a blocker, and returns any other.
    fn note(&mut self, subject: &str, error: ClientError, remedy: &str) -> Result<(), ClientError> {
        if !error.is_transient() {
            return Err(error);
        }
        self.blockers.push(Blocker::new(subject, error, remedy));
        Ok(())
    }

    async fn watch_voters(&mut self, cluster: &Cluster) -> Result<(), ClientError> {
        let (quorum, lagging) = match lagging_voters(cluster).await {
            Ok(seen) => seen,
            Err(error) => return self.note("quorum", error, "start a majority of the voters"),
        };
        for id in &lagging {
            let found = "it has not caught up with the quorum's leader";
            self.blockers.push(Blocker::new(format_args!("voter {id}"), found, start_it(*id)));
        }
        self.quorum = Some(quorum);
        self.lagging_voters = lagging;
        Ok(())
    }

    async fn query_brokers(&mut self, cluster: &Cluster) -> Result<(), ClientError> {
        let metadata = Arc::clone(&self.metadata);
        // Clusters before Kafka 4.0 name a fenced broker only as a replica.
        let replicas = partitions(&metadata).flat_map(|(_, partition)| &partition.replicas);
        self.brokers.extend(replicas.map(|id| id.0));
        let mut pending = JoinSet::new();
        for &id in &self.brokers {
            if metadata.brokers.contains_key(&BrokerId(id)) {
                let cluster = cluster.briefly();
                pending.spawn(async move { (id, view_of(&cluster, BrokerId(id)).await) });
            } else {
                let remedy = format!(
                    "{}; if it is gone for good, move its replicas away and run {}",
                    start_it(id),
                    suggest!("cluster unregister {}", id)
                );
                self.blockers.push(Blocker::new(format_args!("broker {id}"), "it is fenced", remedy));
            }
        }
        let mut unsettled = Unsettled::of(&metadata);
        for (id, view) in pending.join_all().await.into_iter().collect_map() {
            match view {
                Ok(mut view) => {
                    self.responding.insert(id);
                    unsettled.leaderless.append(&mut view.leaderless);
                    unsettled.under_replicated.append(&mut view.under_replicated);
                }
                Err(error) => self.note(&format!("broker {id}"), error, &start_it(id))?,
            }
        }
        if !unsettled.leaderless.is_empty() {
            let found = format!("without a leader: {}", some_of(unsettled.leaderless));
            self.blockers.push(Blocker::new("partitions", found, remedy_for_leaderless(&metadata)));
        }
        if !unsettled.under_replicated.is_empty() {
            let found = format!("not in sync: {}", some_of(unsettled.under_replicated));
            self.blockers.push(Blocker::new("partitions", found, START_REPLICAS));
        }
        Ok(())
    }

    /// Each topic's highest `min.insync.replicas`. A topic without its own has that of whichever broker leads it.
    pub(crate) async fn min_in_sync(
        &self,
        cluster: &Cluster,
    ) -> Result<BTreeMap<String, usize>, ClientError> {
        let mut highest = BTreeMap::new();
        for &broker in &self.responding {
            let seen =
                topic_configs(cluster, Some(BrokerId(broker)), &self.metadata, Some(MIN_IN_SYNC)).await?;
            for (topic, configs) in seen {
                let required = configs.get(MIN_IN_SYNC).and_then(|value| value.parse().ok()).unwrap_or(1);
                let known = highest.entry(topic).or_insert(required);
                *known = required.max(*known);
            }
        }
        Ok(highest)
    }

    /// What would be unavailable while `node` is stopped, or, for `None`, while some one node is.
    pub(crate) fn interruptions(
        &self,
        node: Option<i32>,
        min_in_sync: &BTreeMap<String, usize>,
    ) -> Vec<Blocker> {
        let is_stopped = |id: i32| node.is_none_or(|node| node == id);
        let mut offline = Vec::new();
        let mut read_only = Vec::new();
        for (topic, partition) in partitions(&self.metadata) {
            if !partition.in_sync.iter().any(|id| is_stopped(id.0)) {
                continue;
            }
            let required = min_in_sync.get(topic).copied().unwrap_or(1);
            match partition.in_sync.len() - 1 {
                0 => offline.push(format!("{topic}-{}", partition.partition)),
                left if left < required => read_only.push(format!("{topic}-{}", partition.partition)),
                _ => {}
            }
        }
        let mut found = Vec::new();
        if !offline.is_empty() {
            let why = format!("offline during the stop, with no other replica in sync: {}", some_of(offline));
            found.push(Blocker::new("partitions", why, "add replicas with 'klamm reassign'"));
        }
        if !read_only.is_empty() {
            let why = format!(
                "below min.insync.replicas during the stop, so that writes with acks=all fail: {}",
                some_of(read_only)
            );
            let remedy = "add replicas with 'klamm reassign', or lower min.insync.replicas";
            found.push(Blocker::new("partitions", why, remedy));
        }
        let voters: Vec<i32> = self.quorum.iter().flat_map(Quorum::voters).map(|voter| voter.id).collect();
        let following: Vec<&i32> = voters.iter().filter(|id| !self.lagging_voters.contains(id)).collect();
        if following.iter().any(|id| is_stopped(**id)) && following.len() - 1 <= voters.len() / 2 {
            let why = format!(
                "no majority during the stop: {} of {} voters would be left",
                following.len() - 1,
                voters.len()
            );
            let remedy = "have at least three voters, all of them running: see 'klamm cluster add-voter'";
            found.push(Blocker::new("quorum", why, remedy));
        }
        found
    }

    /// Fails if a broker has a topic that the metadata hides from this user, because its replicas went unexamined.
    /// Returns each broker's log directories.
    pub(crate) async fn check_complete(
        &self,
        cluster: &Cluster,
    ) -> Result<BTreeMap<i32, Vec<LogDir>>, ClientError> {
        let mut unlisted = BTreeSet::new();
        let mut by_broker = BTreeMap::new();
        for &broker in &self.responding {
            let directories = cluster.log_dirs(BrokerId(broker), None).await?;
            let replicas = directories.iter().flat_map(|directory| &directory.replicas);
            let topics = replicas.map(|replica| replica.partition.topic.as_str());
            unlisted.extend(topics.filter(|it| !self.metadata.topics.contains_key(*it)).map(str::to_owned));
            by_broker.insert(broker, directories);
        }
        if unlisted.is_empty() {
            return Ok(by_broker);
        }
        let names: Vec<&str> = unlisted.iter().map(String::as_str).collect();
        let named = cluster.metadata(Topics::Named { names: &names, create: false }).await?;
        let code = ErrorCode::TopicAuthorizationFailed;
        match named.topics.values().find(|topic| topic.error == code) {
            None => Ok(by_broker),
            Some(topic) => {
                let message = Some("this command needs the permission to describe every topic".to_owned());
                Err(BrokerError { code, about: format!("topic {}", topic.name), message }.into())
            }
        }
    }
}

/// Names the unclean election if a partition without a leader has a replica on a running broker.
fn remedy_for_leaderless(metadata: &ClusterMetadata) -> String {
    let mut stopped = BTreeSet::new();
    let mut is_electable = false;
    for (_, partition) in partitions(metadata).filter(|(_, partition)| partition.leader.is_none()) {
        for replica in &partition.replicas {
            if metadata.brokers.contains_key(replica) {
                is_electable = true;
            } else {
                stopped.insert(replica.0);
            }
        }
    }
    if !is_electable {
        return START_REPLICAS.to_owned();
    }
    let first_step = if stopped.is_empty() {
        "their brokers are running, so bring back any disk that their logs name as missing or failed"
            .to_owned()
    } else {
        format!("start the brokers of their replicas ({})", some_of(stopped))
    };
    let command = suggest!("cluster elect-leaders --unclean");
    format!("{first_step}; otherwise, {command} shows which replica could lead")
}

fn start_it(id: i32) -> String {
    format!("start node {id} if it is stopped, and let it catch up")
}

fn partitions(metadata: &ClusterMetadata) -> impl Iterator<Item = (&str, &PartitionMetadata)> {
    let topics = metadata.topics.values();
    topics.flat_map(|topic| topic.partitions.iter().map(|partition| (topic.name.as_str(), partition)))
}

/// The partitions that one broker does not see at full strength.
struct Unsettled {
    leaderless: BTreeSet<String>,
    under_replicated: BTreeSet<String>,
}

impl Unsettled {
    fn of(metadata: &ClusterMetadata) -> Self {
        let named = |is_it: fn(&PartitionMetadata) -> bool| {
            let found = partitions(metadata).filter(|(_, partition)| is_it(partition));
            found.map(|(topic, partition)| format!("{topic}-{}", partition.partition)).collect_set()
        };
        Self {
            leaderless: named(|it| it.leader.is_none()),
            under_replicated: named(|it| it.leader.is_some() && it.in_sync.len() < it.replicas.len()),
        }
    }
}

/// Asks `broker` itself. Fails while it is loading a coordinator.
async fn view_of(cluster: &Cluster, broker: BrokerId) -> Result<Unsettled, ClientError> {
    let metadata = cluster.metadata_of(broker).await?;
    if !metadata.brokers.contains_key(&broker) {
        return Err(ClientError::NoSuchBroker(broker));
    }
    if let Some(error) = coordinators::errors(cluster, broker, &metadata).await.into_iter().next() {
        return Err(error);
    }
    Ok(Unsettled::of(&metadata))
}

/// The quorum, and the voters that have not fetched up to its high watermark since this call began.
async fn lagging_voters(cluster: &Cluster) -> Result<(Quorum, BTreeSet<i32>), ClientError> {
    let deadline = cluster.clock().elapsed() + FETCH_TIMEOUT;
    let before = cluster.quorum().await?;
    let mut now = before.clone();
    loop {
        let lagging = now.voters_idle_since(&before);
        if lagging.is_empty() || cluster.clock().elapsed() >= deadline {
            return Ok((now, lagging));
        }
        cluster.clock().wait(FETCH_POLL_INTERVAL).await;
        now = cluster.quorum().await?;
    }
}

/// By topic and key.
pub(crate) type TopicConfigs = BTreeMap<String, BTreeMap<String, String>>;

/// The keys that are set on each topic, or else `only` that one even if it is a default, as `broker` or any broker sees
/// them.
pub(crate) async fn topic_configs(
    cluster: &Cluster,
    broker: Option<BrokerId>,
    metadata: &ClusterMetadata,
    only: Option<&str>,
) -> Result<TopicConfigs, ClientError> {
    let resources: Vec<_> =
        metadata.topics.keys().map(|name| ConfigResource::topic(name).only(only.as_slice())).collect();
    let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    let mut found = TopicConfigs::new();
    for configs in cluster.describe_configs(broker, &resources).await?.iter().filter(|it| !it.is_missing()) {
        configs.check(format_args!("the configuration of topic {}", configs.name))?;
        let values = match only {
            Some(_) => configs.values().map(owned).collect_map(),
            None => configs.values_from(ConfigSource::DynamicTopicConfig).map(owned).collect_map(),
        };
        found.insert(configs.name.clone(), values);
    }
    Ok(found)
}

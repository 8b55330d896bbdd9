//! `reassign plan`: prints Kafka's reassignment JSON on stdout and a summary on stderr.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;
use std::sync::Arc;

use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::{Exit, block_on, usage};
use klamm_cli_base::output::{Output, Severity};
use klamm_cli_base::partitions::{Partitions, expand};
use klamm_cli_base::selector::{self, TopicSelector};
use klamm_client::admin::{Reassignment, RegisteredBroker};
use klamm_client::planner::{self, Balance, Broker, CurrentAssignment, PlanOptions, Role};
use klamm_client::{ClientError, Cluster, ClusterMetadata, Topics};
use klamm_types::{BrokerId, Collect as _, TopicPartition, plural};

use super::assignment::to_json;
use super::retention::warn_of_shorter;
use super::snapshot::{Sizes, Snapshot};
use super::{Targets, ids, redundancy, space, summary};

type Ongoing = BTreeMap<TopicPartition, Reassignment>;

/// Generate a reassignment plan that copies as little data as possible.
///
/// The command changes nothing. It prints Kafka's reassignment JSON, for 'klamm reassign run' or
/// kafka-reassign-partitions, and a summary on stderr. With --balance, or with none of --decommission,
/// --replication-factor and --brokers, it balances replicas and preferred leaders across brokers, topic by
/// topic. The replicas of a partition are placed in different racks if there are enough racks. Brokers that are down
/// or cordoned (cordoned.log.dirs) receive no new replicas. A partition that changes also leaves its cordoned brokers.
///
/// To copy little, that plan moves the smallest partitions. To relieve full brokers, use --balance bytes: it evens out the
/// brokers' bytes instead of their replicas, with the same rules for racks and leaders. It copies nothing for a small gain,
/// such as between brokers that differ by less than 10% of the mean.
///
/// The summary shows each broker's free space, and warns if the broker is to receive more. The plan does not depend on it.
///
/// A partition that is being reassigned counts with its target. If that move serves the same goal, the plan lists it, so
/// that 'klamm reassign run' waits for it.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm reassign plan > plan.json
  klamm reassign plan --balance bytes > plan.json
  klamm reassign plan --decommission 3 | klamm reassign run - --throttle 50MiB
  klamm reassign plan orders --replication-factor 3
  klamm reassign plan orders:0-5 --brokers 4,5,6")]
pub(super) struct Args {
    /// Topics and partitions: orders, orders:0,2-4, web*, ^regex [default: all, including internal topics]
    #[arg(value_name = "TOPIC[:PARTITIONS]")]
    topics: Vec<TopicSelector>,

    /// Change the number of replicas of each partition
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,

    /// Move all replicas away from this broker; may be repeated
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    decommission: Vec<i32>,

    /// Use these brokers only [default: all]
    #[arg(long, value_name = "IDS", value_delimiter = ',', conflicts_with = "decommission")]
    brokers: Vec<i32>,

    /// Also move replicas that could stay, to balance their number, or with '--balance bytes' their size
    #[arg(long, value_name = "BY", num_args = 0..=1, default_missing_value = "", overrides_with = "balance")]
    balance: Option<BalanceArgument>,

    /// Ignore racks
    #[arg(long)]
    ignore_racks: bool,

    /// Print only the JSON, and no summary on stderr
    #[arg(short, long)]
    quiet: bool,

    /// No effect: the plan is always JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// The word after `--balance`. The flag needs no value, so any word but `bytes` is a topic.
#[derive(Debug, Clone)]
enum BalanceArgument {
    Absent,
    Bytes,
    Topic(TopicSelector),
}

impl FromStr for BalanceArgument {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "" => Ok(Self::Absent),
            "bytes" => Ok(Self::Bytes),
            _ => text.parse().map(Self::Topic),
        }
    }
}

pub(super) fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    block_on(0, async {
        let cluster = args.connection.cluster(output).await?;
        let (_, registered) = cluster.registered_brokers().await?;
        let (metadata, ongoing) = assignments(&cluster, output).await?;
        let mut brokers = roles(args, &registered, &metadata)?;
        let selectors = args.selectors(&metadata, output);
        let topics = selector::resolve(&selectors, &Vec::from_iter(metadata.topics.keys().cloned()))?;
        let Some((placed, sizes)) = placed(&topics, &cluster, &metadata, &ongoing, output).await else {
            return Ok(Exit::Failed);
        };
        cordon(&mut brokers, &sizes.cordoned, output);
        let unmeasured = unmeasured(&placed, &sizes);
        if args.balance() == Some(Balance::Bytes)
            && let Some(broker) =
                brokers.iter().find(|it| it.role == Role::Eligible && unmeasured.contains(&it.id))
        {
            anyhow::bail!(
                "'--balance bytes' needs the partition sizes of broker {}: check that it answers, and that you may \
                 describe the cluster",
                broker.id
            );
        }
        let options = PlanOptions {
            replication_factor: args.replication_factor.map(usize::from),
            balance: args.balance(),
            ignores_racks: args.ignore_racks,
        };
        let changes = planner::plan(&placed, &brokers, options)?;
        let is_awaited = |one: &&CurrentAssignment| {
            one.is_planned && ongoing.get(&one.partition).is_some_and(|it| serves_goal(it, &brokers, options))
        };
        let mut targets: Targets = placed
            .iter()
            .filter(is_awaited)
            .map(|one| (one.partition.clone(), one.replicas.clone()))
            .collect_map();
        targets.extend(changes.iter().map(|change| (change.partition.clone(), change.to.clone())));
        output
            .json(&to_json(targets.iter().map(|(partition, replicas)| (partition, replicas.as_slice()))))?;
        if !args.quiet {
            summary::print(&placed, &brokers, &sizes, &unmeasured, &changes, options.balance, output);
            let snapshot = Snapshot { ongoing, metadata, sizes };
            space::warnings(&snapshot, &targets).iter().for_each(|warning| output.warn(warning));
            if !args.ignore_racks
                && let Some(warning) = redundancy::rack_warning(&brokers, &changes)
            {
                output.warn(warning);
            }
            redundancy::warn_of_fewer_replicas(&cluster, &changes, !selectors.is_empty(), output).await;
            warn_of_shorter(&cluster, &snapshot.metadata, &targets, output).await;
            match targets.len() - changes.len() {
                0 if changes.is_empty() => output.info("no partition has to move"),
                0 => {}
                count => {
                    output.info(format_args!("the plan lists {} in progress", plural(count, "reassignment")));
                }
            }
        }
        Ok(Exit::Done)
    })
}

/// The metadata lists both the old and the new replicas of a moving partition, and may be older than the controller's
/// list of reassignments. So that list is read before and after it.
async fn assignments(
    cluster: &Cluster,
    output: &mut Output,
) -> Result<(Arc<ClusterMetadata>, Ongoing), ClientError> {
    let mut ongoing = match cluster.list_reassignments().await {
        Ok(ongoing) => ongoing,
        Err(error) => {
            // A cluster that does not let this client list moves does not let it run the plan either.
            let severity = if error.is_refusal() { Severity::Warning } else { Severity::Failure };
            output.report(
                severity,
                format_args!("the plan is right only if nothing is being reassigned: {error}"),
            );
            return Ok((cluster.metadata(Topics::All).await?, Ongoing::new()));
        }
    };
    let metadata = cluster.metadata(Topics::All).await?;
    ongoing.extend(cluster.list_reassignments().await?);
    Ok((metadata, ongoing))
}

/// Whether the goal of the plan is reached only when `ongoing` has completed.
fn serves_goal(ongoing: &Reassignment, brokers: &[Broker], options: PlanOptions) -> bool {
    options.balance.is_some()
        || options.replication_factor.is_some_and(|factor| factor != ongoing.before().len())
        || brokers.iter().any(|broker| broker.role == Role::Excluded && ongoing.removing.contains(&broker.id))
}

impl Args {
    fn selectors(&self, metadata: &ClusterMetadata, output: &mut Output) -> Vec<TopicSelector> {
        let mut selectors = self.topics.clone();
        match &self.balance {
            Some(BalanceArgument::Topic(selector)) => {
                if selector.named().is_some_and(|it| !metadata.topics.contains_key(it.topic.as_str())) {
                    output.info(format_args!(
                        "{selector} is read as a topic: the only value of '--balance' is 'bytes'"
                    ));
                }
                selectors.push(selector.clone());
            }
            Some(BalanceArgument::Bytes) if selectors.is_empty() && metadata.topics.contains_key("bytes") => {
                output.warn(
                    "this plans all topics by size; to select the topic bytes, name it before '--balance'",
                );
            }
            _ => {}
        }
        selectors
    }

    fn balance(&self) -> Option<Balance> {
        match self.balance {
            Some(BalanceArgument::Bytes) => Some(Balance::Bytes),
            Some(_) => Some(Balance::Replicas),
            None => self.has_no_goal().then_some(Balance::Replicas),
        }
    }

    fn has_no_goal(&self) -> bool {
        self.replication_factor.is_none() && self.decommission.is_empty() && self.brokers.is_empty()
    }
}

fn roles(
    args: &Args,
    registered: &BTreeMap<i32, RegisteredBroker>,
    metadata: &ClusterMetadata,
) -> anyhow::Result<Vec<Broker>> {
    let partitions = metadata.topics.values().flat_map(|topic| &topic.partitions);
    let holders = partitions.flat_map(|one| &one.replicas).map(|id| id.0);
    let unregistered: BTreeSet<i32> = holders.filter(|id| !registered.contains_key(id)).collect_set();
    for id in args.decommission.iter().filter(|id| !unregistered.contains(id)).chain(&args.brokers) {
        if !registered.contains_key(id) {
            let there: Vec<i32> = registered.keys().copied().collect();
            return Err(anyhow::anyhow!("broker {id} does not exist: the cluster has {}", ids(&there)));
        }
    }
    let role = |broker: &RegisteredBroker| {
        let leaves = args.decommission.contains(&broker.id)
            || (!args.brokers.is_empty() && !args.brokers.contains(&broker.id));
        match (leaves, broker.is_fenced) {
            (true, _) => Role::Excluded,
            (false, true) => Role::Down,
            (false, false) => Role::Eligible,
        }
    };
    let brokers = registered.values();
    let brokers: Vec<Broker> = brokers
        .map(|broker| Broker { id: broker.id, rack: broker.rack.clone(), role: role(broker) })
        .chain(unregistered.iter().map(|&id| Broker { id, rack: None, role: Role::Excluded }))
        .collect();
    if !brokers.iter().any(|broker| broker.role == Role::Eligible) {
        return Err(usage("no broker is left for the replicas"));
    }
    Ok(brokers)
}

fn cordon(brokers: &mut [Broker], cordoned: &BTreeSet<i32>, output: &mut Output) {
    for broker in brokers.iter_mut().filter(|it| it.role != Role::Excluded && cordoned.contains(&it.id)) {
        broker.role = Role::Cordoned;
        output.warn(format_args!(
            "broker {0} gets no replicas: all of its log directories are cordoned (cordoned.log.dirs). \
            '--decommission {0}' moves its replicas away",
            broker.id
        ));
    }
}

/// All partitions, with the selected ones marked, and their sizes; `None` if a named partition does not exist.
async fn placed(
    topics: &[Partitions],
    cluster: &Cluster,
    metadata: &ClusterMetadata,
    ongoing: &Ongoing,
    output: &mut Output,
) -> Option<(Vec<CurrentAssignment>, Sizes)> {
    let of_topic = |topic: &str| {
        let topic = metadata.topics.get(topic)?;
        Some(topic.partitions.iter().map(|one| one.partition).collect::<Vec<_>>())
    };
    let (selected, complete) = expand(topics, of_topic, output);
    let selected: BTreeSet<TopicPartition> = selected.into_iter().collect_set();
    let mut placed = Vec::new();
    for topic in metadata.topics.values() {
        let Ok(name) = klamm_types::TopicName::new(&topic.name) else { continue };
        for one in &topic.partitions {
            let partition = TopicPartition::new(name.clone(), one.partition);
            let target = ongoing.get(&partition).map(Reassignment::target);
            placed.push(CurrentAssignment {
                is_planned: topics.is_empty() || selected.contains(&partition),
                partition,
                is_moving: target.is_some(),
                replicas: target.unwrap_or_else(|| one.replicas.iter().map(|id| id.0).collect()),
                in_sync: one.in_sync.iter().map(|id| id.0).collect(),
                offline: one.offline.iter().map(|id| id.0).collect(),
                size_bytes: 0,
            });
        }
    }
    let alive: Vec<BrokerId> = metadata.brokers.keys().copied().collect();
    let sizes = Sizes::query(cluster, alive, placed.iter().map(|one| &one.partition)).await;
    for (broker, why) in &sizes.errors {
        output.warn(format_args!("partition sizes are incomplete: broker {broker}: {why}"));
    }
    for one in &mut placed {
        let known = metadata.topics.get(one.partition.topic.as_str());
        let leader = known.and_then(|topic| topic.partition(one.partition.partition)?.leader);
        one.size_bytes = sizes.of_partition(&one.partition, leader.map(|leader| leader.0));
    }
    complete.then_some((placed, sizes))
}

/// The brokers that have not told their sizes, and have a partition whose size no other replica has told.
fn unmeasured(placed: &[CurrentAssignment], sizes: &Sizes) -> BTreeSet<i32> {
    let is_silent = |id: &i32| !sizes.disks.contains_key(id);
    let unknown = placed.iter().filter(|one| one.size_bytes == 0 && one.replicas.iter().all(is_silent));
    unknown.flat_map(|one| one.replicas.iter().copied()).collect_set()
}

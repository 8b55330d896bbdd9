//! `reassign plan`: prints Kafka's reassignment JSON on stdout and a summary on stderr.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::{Exit, block_on, usage};
use klamm_cli_base::output::{Output, Table};
use klamm_cli_base::partitions::{Partitions, expand};
use klamm_cli_base::selector::{self, TopicSelector};
use klamm_client::admin::{Reassignment, RegisteredBroker};
use klamm_client::planner::{self, Broker, Change, CurrentAssignment, PlanOptions, Role};
use klamm_client::{ClientError, Cluster, ClusterMetadata, Topics};
use klamm_types::{BrokerId, ByteSize, Order as _, TopicPartition, plural};

use super::assignment::{Targets, to_json};
use super::ids;
use super::retention::warn_of_shorter;
use super::snapshot::Sizes;

/// Further rows of the summary are only counted.
const ROWS_MAX: usize = 100;

type Ongoing = BTreeMap<TopicPartition, Reassignment>;

/// Generate a reassignment plan that copies as little data as possible.
///
/// The command changes nothing. It prints Kafka's reassignment JSON, for 'klamm reassign run' or
/// kafka-reassign-partitions, and a summary on stderr. With --balance, or with none of --decommission,
/// --replication-factor and --brokers, it balances replicas and preferred leaders across brokers, topic by
/// topic. The replicas of a partition are placed in different racks if there are enough racks. Brokers that are down
/// or cordoned (cordoned.log.dirs) receive no new replicas. A partition that changes also leaves its cordoned brokers.
///
/// A partition that is being reassigned counts with its target. If that move serves the same goal, the plan lists it, so
/// that 'klamm reassign run' waits for it.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm reassign plan > plan.json
  klamm reassign plan --decommission 3 | klamm reassign run - --throttle 50MiB
  klamm reassign plan orders --replication-factor 3
  klamm reassign plan orders:0-5 --brokers 4,5,6")]
pub(super) struct Args {
    /// Topics and partitions: orders, orders:0,2-4, ^pattern [default: all, including internal topics]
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

    /// Also move replicas that could stay, to balance the brokers
    #[arg(long)]
    balance: bool,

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

pub(super) fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    block_on(0, async {
        let cluster = args.connection.cluster(output).await?;
        let (_, registered) = cluster.registered_brokers().await?;
        let mut brokers = roles(args, &registered)?;
        let (metadata, ongoing) = assignments(&cluster, output).await?;
        let topics = selector::resolve(&args.topics, &Vec::from_iter(metadata.topics.keys().cloned()))?;
        let Some((placed, cordoned)) = placed(&topics, &cluster, &metadata, &ongoing, output).await else {
            return Ok(Exit::Failed);
        };
        cordon(&mut brokers, &cordoned, output);
        let options = PlanOptions {
            replication_factor: args.replication_factor.map(usize::from),
            balances: args.balance || args.has_no_goal(),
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
            .collect();
        targets.extend(changes.iter().map(|change| (change.partition.clone(), change.to.clone())));
        output
            .json(&to_json(targets.iter().map(|(partition, replicas)| (partition, replicas.as_slice()))))?;
        if !args.quiet {
            explain(&placed, &brokers, &changes, output);
            warn_of_shorter(&cluster, &metadata, &targets, output).await;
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
            output.warn(format_args!("the plan is right only if nothing is being reassigned: {error}"));
            return Ok((cluster.metadata(Topics::All).await?, Ongoing::new()));
        }
    };
    let metadata = cluster.metadata(Topics::All).await?;
    ongoing.extend(cluster.list_reassignments().await?);
    Ok((metadata, ongoing))
}

/// Whether the goal of the plan is reached only when `ongoing` has completed.
fn serves_goal(ongoing: &Reassignment, brokers: &[Broker], options: PlanOptions) -> bool {
    options.balances
        || options.replication_factor.is_some_and(|factor| factor != ongoing.before().len())
        || brokers.iter().any(|broker| broker.role == Role::Excluded && ongoing.removing.contains(&broker.id))
}

impl Args {
    fn has_no_goal(&self) -> bool {
        self.replication_factor.is_none() && self.decommission.is_empty() && self.brokers.is_empty()
    }
}

fn roles(args: &Args, registered: &BTreeMap<i32, RegisteredBroker>) -> anyhow::Result<Vec<Broker>> {
    for id in args.decommission.iter().chain(&args.brokers) {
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

/// All partitions, with the selected ones marked, and the cordoned brokers; `None` if a named partition does not exist.
async fn placed(
    topics: &[Partitions],
    cluster: &Cluster,
    metadata: &ClusterMetadata,
    ongoing: &Ongoing,
    output: &mut Output,
) -> Option<(Vec<CurrentAssignment>, BTreeSet<i32>)> {
    let of_topic = |topic: &str| {
        let topic = metadata.topics.get(topic)?;
        Some(topic.partitions.iter().map(|one| one.partition).collect::<Vec<_>>())
    };
    let (selected, complete) = expand(topics, of_topic, output);
    let selected: BTreeSet<TopicPartition> = selected.into_iter().collect();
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
    complete.then_some((placed, sizes.cordoned))
}

/// Prints the moves, and each broker's load before and after.
fn explain(placed: &[CurrentAssignment], brokers: &[Broker], changes: &[Change], output: &mut Output) {
    if changes.is_empty() {
        return;
    }
    let mut table = Table::new(["TOPIC", ">PARTITION", "FROM", "TO", ">COPIES", ">SIZE"]);
    let mut shown: Vec<&Change> = changes.iter().collect();
    shown.order_by_key(|change| change.partition.topic.is_internal());
    for change in shown.into_iter().take(ROWS_MAX) {
        table.row([
            change.partition.topic.to_string(),
            change.partition.partition.to_string(),
            ids(&change.from),
            ids(&change.to),
            change.adding().count().to_string(),
            ByteSize(change.copied_bytes()).to_string(),
        ]);
    }
    output.info_table(&table);
    if changes.len() > ROWS_MAX {
        output.info(format_args!("… and {} more", changes.len() - ROWS_MAX));
    }
    output.info_table(&by_broker(placed, brokers, changes));
    let copies: usize = changes.iter().map(|change| change.adding().count()).sum();
    let bytes: u64 = changes.iter().map(Change::copied_bytes).sum();
    output.info(format_args!(
        "{} of {} partitions change, {copies} replicas are copied, {}",
        changes.len(),
        placed.len(),
        ByteSize(bytes)
    ));
}

#[derive(Debug, Default)]
struct BrokerLoad {
    before: usize,
    after: usize,
    leads: usize,
    will_lead: usize,
    incoming_bytes: u64,
}

fn by_broker(placed: &[CurrentAssignment], brokers: &[Broker], changes: &[Change]) -> Table {
    let mut shares: BTreeMap<i32, BrokerLoad> =
        brokers.iter().map(|broker| (broker.id, BrokerLoad::default())).collect();
    let changed: BTreeMap<&TopicPartition, &Change> =
        changes.iter().map(|change| (&change.partition, change)).collect();
    for one in placed {
        let change = changed.get(&one.partition);
        let after = change.map_or(&one.replicas, |change| &change.to);
        for (position, id) in one.replicas.iter().enumerate() {
            let share = shares.entry(*id).or_default();
            share.before += 1;
            share.leads += usize::from(position == 0);
        }
        for (position, id) in after.iter().enumerate() {
            let share = shares.entry(*id).or_default();
            share.after += 1;
            share.will_lead += usize::from(position == 0);
        }
        for id in change.iter().flat_map(|change| change.adding()) {
            shares.entry(id).or_default().incoming_bytes += one.size_bytes;
        }
    }
    let mut table = Table::new([">BROKER", "RACK", ">REPLICAS", ">AFTER", ">LEADERS", ">AFTER", ">INCOMING"]);
    for (id, share) in shares {
        let rack = brokers.iter().find(|broker| broker.id == id).and_then(|broker| broker.rack.clone());
        table.row([
            id.to_string(),
            rack.unwrap_or_default(),
            share.before.to_string(),
            share.after.to_string(),
            share.leads.to_string(),
            share.will_lead.to_string(),
            ByteSize(share.incoming_bytes).to_string(),
        ]);
    }
    table
}

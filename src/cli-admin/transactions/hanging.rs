//! `transactions find-hanging`: finds open transactions that no coordinator will complete (KIP-664).
//!
//! A transaction hangs if it is older than the maximum transaction timeout and its coordinator does not track the
//! partition: either the producer id has no transactional id, or that id's transaction does not include the partition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klamm_cli_base::args::Connection;
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::exit::{Exit, in_one_line};
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::expand_in_cluster;
use klamm_cli_base::selector::{self, TopicSelector};
use klamm_client::admin::TransactionFilter;
use klamm_client::{Cluster, Topics};
use klamm_types::{
    BrokerId, Clock, Collect as _, SystemClock, TopicName, TopicPartition, duration_of_ms, suggest,
};

use super::requests::{ActiveProducer, TransactionDescription};
use super::show::active_table;
use super::source::{Source, with_source};

/// A prepared transaction is listed if its last record is this old, and it is still prepared after the pause.
const COMPLETING_MAX: Duration = Duration::from_secs(60);
const COMPLETING_PAUSE: Duration = Duration::from_secs(2);

/// Find hanging transactions: open transactions that no coordinator will complete.
///
/// They block read_committed consumers indefinitely and prevent log compaction. A commit or abort that is still not
/// complete a minute after its last record is listed too. Exit code 3: hanging transactions were found.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm transactions find-hanging -d data
  klamm transactions find-hanging orders --json
  klamm transactions find-hanging --longer-than 1h || alert")]
pub(super) struct Args {
    /// Topics and partitions: orders, orders:0,2-4, web*, ^regex [default: all, including internal topics]
    #[arg(value_name = "TOPIC[:PARTITIONS]")]
    partitions: Vec<TopicSelector>,

    /// Check only the replicas on this broker, using its own producer state
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,

    /// Maximum transaction timeout (the brokers' transaction.max.timeout.ms)
    #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = parse_duration)]
    longer_than: Duration,

    /// Print one JSON object per line, with the fields of 'klamm transactions producers'
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(super) fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    with_source(&args.connection.for_alert(true), false, output, async |source, output| {
        let (partitions, complete) = match &source {
            Source::Cluster(cluster) => {
                cluster.check_quorum().await?;
                selected_partitions(args, cluster, output).await?
            }
            Source::Directory(files) if args.partitions.is_empty() => {
                (files.directory.own_partitions(|_| true), true)
            }
            Source::Directory(_) => source.expand(&args.partitions, output).await?,
        };
        let (mut open, mut errors) = source.producers(&partitions, args.broker.map(BrokerId)).await?;
        let now_ms = SystemClock::new().now_ms();
        let age = |one: &ActiveProducer| duration_of_ms(now_ms.saturating_sub(one.last_timestamp));
        open.retain(|one| one.start_offset.is_some() && age(one) > args.longer_than.min(COMPLETING_MAX));
        let (known, more_errors) = known(&source, &open).await?;
        errors.extend(more_errors);
        let completing = still_completing(&source, &known, output).await?;
        let is_hanging = |one: &ActiveProducer| {
            age(one) > args.longer_than && !is_tracked(one, known.get(&one.producer_id))
        };
        open.retain(|one| is_hanging(one) || completing.contains(&one.producer_id));
        errors.iter().for_each(|error| output.error(in_one_line(error)));
        if args.json {
            open.iter().try_for_each(|one| output.json(one))?;
        } else {
            output.table(&active_table(&open))?;
        }
        // After a failed request, a transaction that appears to hang may still be tracked.
        if !errors.is_empty() || !complete {
            return Ok(Exit::Failed);
        }
        if let Some(ActiveProducer { topic, partition, start_offset: Some(offset), .. }) =
            open.iter().find(|one| is_hanging(one))
        {
            output.info(format_args!(
                "{} aborts the first of them",
                suggest!("transactions abort {}:{}={} --execute", topic, partition, offset)
            ));
        }
        Ok(if open.is_empty() { Exit::Done } else { Exit::Damage })
    })
}

/// Names the transactions that stay prepared, and returns their producer ids. In a directory, the next start completes them.
async fn still_completing(
    source: &Source,
    known: &BTreeMap<i64, TransactionDescription>,
    output: &mut Output,
) -> anyhow::Result<BTreeSet<i64>> {
    let mut producers = BTreeSet::new();
    let Source::Cluster(cluster) = source else { return Ok(producers) };
    let again_at = cluster.clock().elapsed() + COMPLETING_PAUSE;
    for one in known.values().filter(|one| one.state.starts_with("Prepare")) {
        cluster.clock().wait_until(again_at).await;
        if source
            .describe(&one.id)
            .await?
            .is_some_and(|now| now.state == one.state && now.started == one.started)
        {
            output.warn(format_args!(
                "transaction {} stays in {} on broker {}; do not abort it: it completes once its partitions and \
                 __transaction_state have enough in-sync replicas, or when that broker restarts",
                one.id, one.state, one.coordinator
            ));
            producers.insert(one.producer_id);
        }
    }
    Ok(producers)
}

async fn selected_partitions(
    args: &Args,
    cluster: &Cluster,
    output: &mut Output,
) -> anyhow::Result<(Vec<TopicPartition>, bool)> {
    let metadata = cluster.metadata(Topics::All).await?;
    let (mut partitions, complete) = if args.partitions.is_empty() {
        let all =
            metadata.topics.iter().filter_map(|(name, topic)| Some((TopicName::new(name).ok()?, topic)));
        let partitions = all.flat_map(|(name, topic)| {
            topic.partitions.iter().map(move |one| TopicPartition::new(name.clone(), one.partition))
        });
        (partitions.collect(), true)
    } else {
        expand_in_cluster(cluster, &selector::resolve_in_cluster(cluster, &args.partitions).await?, output)
            .await?
    };
    if let Some(broker) = args.broker.map(BrokerId) {
        partitions.retain(|partition| {
            let topic = metadata.topics.get(partition.topic.as_str());
            let found = topic.and_then(|topic| topic.partition(partition.partition));
            found.is_some_and(|found| found.replicas.contains(&broker))
        });
    }
    Ok((partitions, complete))
}

/// The coordinators' descriptions of these producers' transactions, by producer id, and the errors of failed brokers.
pub(super) async fn known(
    source: &Source,
    open: &[ActiveProducer],
) -> anyhow::Result<(BTreeMap<i64, TransactionDescription>, Vec<anyhow::Error>)> {
    let producers: BTreeSet<i64> = open.iter().map(|one| one.producer_id).collect_set();
    let mut known = BTreeMap::new();
    if producers.is_empty() {
        return Ok((known, Vec::new()));
    }
    let filter = TransactionFilter { producer_ids: producers.into_iter().collect(), ..Default::default() };
    let (listed, errors) = source.list(&filter).await?;
    for one in listed {
        if let Some(described) = source.describe(&one.id).await? {
            known.insert(one.producer_id, described);
        }
    }
    Ok((known, errors))
}

/// Whether the coordinator will write a marker to this partition.
pub(crate) fn is_tracked(open: &ActiveProducer, known: Option<&TransactionDescription>) -> bool {
    let partitions = known.and_then(|known| known.partitions.get(&open.topic));
    partitions.is_some_and(|partitions| partitions.contains(&open.partition))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_hangs_if_its_coordinator_does_not_list_the_partition() {
        let open = ActiveProducer {
            topic: "orders".to_owned(),
            partition: 1,
            producer_id: 7,
            producer_epoch: 0,
            coordinator_epoch: -1,
            last_sequence: 0,
            last_timestamp: 0,
            start_offset: Some(3),
        };
        let writes_to = |partitions: &[i32]| TransactionDescription {
            id: "import".to_owned(),
            state: "Ongoing".to_owned(),
            producer_id: 7,
            producer_epoch: 0,
            coordinator: 1,
            timeout_ms: 1,
            started: Some(0),
            partitions: BTreeMap::from([("orders".to_owned(), partitions.to_vec())]),
        };
        assert!(!is_tracked(&open, None));
        assert!(!is_tracked(&open, Some(&writes_to(&[0, 2]))));
        assert!(is_tracked(&open, Some(&writes_to(&[0, 1]))));
    }
}

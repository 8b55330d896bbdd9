//! `transactions find-hanging`: finds open transactions that no coordinator will complete (KIP-664).
//!
//! A transaction hangs if it is older than the maximum transaction timeout and its coordinator does not track the
//! partition: either the producer id has no transactional id, or that id's transaction does not include the partition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::{Exit, in_one_line};
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::{Partitions, expand_in_cluster};
use klamm_client::admin::TransactionFilter;
use klamm_client::{Cluster, Topics};
use klamm_types::{BrokerId, Clock, SystemClock, TopicName, TopicPartition, parse_duration};

use super::requests::{ActiveProducer, TransactionDescription};
use super::show::active_table;
use super::source::{Source, with_source};

/// Find hanging transactions: open transactions that no coordinator will complete.
///
/// They block read_committed consumers indefinitely and prevent log compaction. Exit code 3: hanging transactions were
/// found.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm transactions find-hanging
  klamm transactions find-hanging orders --json
  klamm transactions find-hanging --longer-than 1h || alert")]
pub(super) struct Args {
    /// Topics and partitions [default: all, including internal topics]
    #[arg(value_name = "TOPIC[:PARTITIONS]")]
    partitions: Vec<Partitions>,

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
        let oldest =
            SystemClock::new().now_ms() - i64::try_from(args.longer_than.as_millis()).unwrap_or(i64::MAX);
        open.retain(|one| one.start_offset.is_some() && one.last_timestamp < oldest);
        let (known, more_errors) = known(&source, &open).await?;
        errors.extend(more_errors);
        open.retain(|one| !is_tracked(one, known.get(&one.producer_id)));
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
        if let Some(ActiveProducer { topic, partition, start_offset: Some(offset), .. }) = open.first() {
            output.info(format_args!(
                "'klamm transactions abort {topic}:{partition}={offset} --execute{}' aborts the first of them",
                args.connection.target_flag()
            ));
            return Ok(Exit::Damage);
        }
        Ok(Exit::Done)
    })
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
        expand_in_cluster(cluster, &args.partitions, output).await?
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
    let producers: BTreeSet<i64> = open.iter().map(|one| one.producer_id).collect();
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
pub(super) fn is_tracked(open: &ActiveProducer, known: Option<&TransactionDescription>) -> bool {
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

//! `cluster elect-leaders`: preferred and unclean leader election.

use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::{Partitions, expand};
use klamm_client::admin::{Election, ElectionPreview};
use klamm_client::{BrokerError, Cluster, ClusterMetadata, Topics};
use klamm_protocol::ErrorCode;
use klamm_protocol::log_ends::ReplicaLog;
use klamm_types::{TopicName, TopicPartition, plural};
use serde_json::{Value, json};

/// Move leadership back to the preferred leaders.
///
/// The preferred leader is a partition's first replica. Use --unclean for partitions that have no leader because no
/// in-sync replica is available: it elects the most complete running replica, which may lack acknowledged records. Its
/// preview shows where each replica ends.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm cluster elect-leaders
  klamm cluster elect-leaders orders:0,2-4
  klamm cluster elect-leaders --unclean    # shows which replicas would lead
  klamm cluster elect-leaders orders:0 --unclean --execute")]
pub(super) struct Args {
    /// Topics and partitions: orders, orders:0,2-4 [default: all]
    #[arg(value_name = "TOPIC[:PARTITIONS]")]
    partitions: Vec<Partitions>,

    /// Elect an out-of-sync replica if a partition has no leader; acknowledged records may be lost
    #[arg(long)]
    unclean: bool,

    /// Run the election; required only with --unclean, which may lose records
    #[arg(long)]
    execute: bool,

    /// Only show which leaders would change
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,

    /// Print one JSON object per line for each partition whose leader changed: topic, partition, elected. A preview has
    /// elected=false and candidate, and with --unclean also replicas
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(super) fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    if args.unclean && !args.execute {
        klamm_cli_base::preview::begin();
    }
    block_on(0, async {
        let cluster = args.connection.cluster(output).await?;
        let metadata = cluster.metadata(Topics::All).await?;
        let (selected, complete) = needing_election(args, &metadata, output);
        if selected.is_empty() {
            if complete {
                output.info("no partition needs a new leader");
            }
            return Ok(Exit::failed_if(!complete));
        }
        if args.unclean && !args.execute {
            preview(args, &cluster, &selected, output).await?;
            output.info("nothing was changed; add --execute to apply it");
            return Ok(Exit::failed_if(!complete));
        }
        if args.dry_run {
            let failed = preview_preferred(args, &metadata, &selected, output)?;
            output.info("nothing was changed (--dry-run)");
            return Ok(Exit::failed_if(failed || !complete));
        }
        if args.unclean {
            // The election works without it.
            let previews = cluster
                .or_warn("the ends of the replicas", cluster.describe_log_ends().await)
                .unwrap_or_default();
            for partition in &selected {
                if let Some(preview) = previews.get(partition) {
                    warn_of_unknown_log(partition, preview, output);
                }
            }
        }
        let election = if args.unclean { Election::Unclean } else { Election::Preferred };
        let failed = report(args, cluster.elect_leaders(election, &selected).await?, output)?;
        Ok(Exit::failed_if(failed || !complete))
    })
}

/// The selected partitions that need an election, and whether all named partitions exist.
fn needing_election(
    args: &Args,
    metadata: &ClusterMetadata,
    output: &mut Output,
) -> (Vec<TopicPartition>, bool) {
    let of_topic = |topic: &str| {
        let topic = metadata.topics.get(topic)?;
        Some(topic.partitions.iter().map(|one| one.partition).collect::<Vec<_>>())
    };
    let (mut selected, complete) = expand(&args.partitions, of_topic, output);
    if args.partitions.is_empty() {
        selected = metadata
            .topics
            .values()
            .filter_map(|topic| Some((TopicName::new(&topic.name).ok()?, &topic.partitions)))
            .flat_map(|(name, all)| {
                all.iter().map(move |one| TopicPartition::new(name.clone(), one.partition))
            })
            .collect();
    }
    selected.retain(|partition| {
        let topic = metadata.topics.get(partition.topic.as_str());
        let known = topic.and_then(|topic| topic.partition(partition.partition));
        known.is_some_and(|one| {
            one.leader.is_none() || (!args.unclean && one.leader != one.replicas.first().copied())
        })
    });
    (selected, complete)
}

/// Prints which preferred leaders would be elected. Returns whether any election would fail.
fn preview_preferred(
    args: &Args,
    metadata: &ClusterMetadata,
    selected: &[TopicPartition],
    output: &mut Output,
) -> anyhow::Result<bool> {
    let mut failed = false;
    for selected @ TopicPartition { topic, partition } in selected {
        let known = metadata.topics.get(topic.as_str()).and_then(|topic| topic.partition(*partition));
        let candidate = known.and_then(|one| {
            one.replicas.first().filter(|id| one.in_sync.contains(id) && !one.offline.contains(id))
        });
        match candidate {
            Some(id) if args.json => output.json(
                &json!({ "topic": topic.as_str(), "partition": partition, "elected": false, "candidate": id.0 }),
            )?,
            Some(id) => output.info(format_args!("{selected} would be led by broker {id}")),
            None => {
                failed = true;
                let code = ErrorCode::PreferredLeaderNotAvailable;
                output.error(BrokerError { code, about: selected.to_string(), message: None });
            }
        }
    }
    Ok(failed)
}

/// Prints where each replica ends, and which would lead.
async fn preview(
    args: &Args,
    cluster: &Cluster,
    selected: &[TopicPartition],
    output: &mut Output,
) -> anyhow::Result<()> {
    let previews = match cluster.describe_log_ends().await {
        Ok(previews) => previews,
        Err(error) => {
            if error.is_unsupported() || error.code() == Some(ErrorCode::UnsupportedVersion) {
                output.warn("the replicas cannot be compared while a node runs Apache Kafka");
            } else {
                output.warn(format_args!("the replicas cannot be compared: {error}"));
            }
            for partition in selected {
                output.info(format_args!(
                    "{partition} would be led by a replica that may lack acknowledged records"
                ));
            }
            return Ok(());
        }
    };
    for partition in selected {
        match previews.get(partition) {
            Some(preview) if args.json => output.json(&preview_json(partition, preview))?,
            Some(preview) => print_preview(partition, preview, output),
            None => output.info(format_args!("{partition} has got a leader meanwhile")),
        }
    }
    Ok(())
}

fn print_preview(partition: &TopicPartition, preview: &ElectionPreview, output: &mut Output) {
    match preview.leader {
        Some(id) if preview.replicas.contains(&(id, ReplicaLog::Replaced)) => {
            output.info(format_args!(
                "{partition} would be led by broker {id}, with only the records in its tier"
            ));
        }
        Some(id) => output.info(format_args!(
            "{partition} would be led by broker {id}, which may lack acknowledged records"
        )),
        None => output
            .warn(format_args!("{partition} has no replica that can lead; start a broker that has its log")),
    }
    for (id, log) in &preview.replicas {
        output.info(format_args!("  broker {id} {log}"));
    }
    warn_of_unknown_log(partition, preview, output);
}

fn warn_of_unknown_log(partition: &TopicPartition, preview: &ElectionPreview, output: &mut Output) {
    let Some(leader) = preview.leader else { return };
    for (id, log) in &preview.replicas {
        if matches!(log, ReplicaLog::Unanswered | ReplicaLog::Unsupported) {
            return output.warn(format_args!(
                "{partition}: broker {id} {log}, so broker {leader} is chosen without comparing the logs"
            ));
        }
    }
}

fn preview_json(partition: &TopicPartition, preview: &ElectionPreview) -> Value {
    let replica = |(id, log): &(i32, ReplicaLog)| {
        json!({
            "broker": id,
            "state": log.name(),
            "last_epoch": log.end().map(|end| end.epoch),
            "end_offset": log.end().map(|end| end.offset),
        })
    };
    json!({
        "topic": partition.topic.as_str(),
        "partition": partition.partition,
        "elected": false,
        "candidate": preview.leader,
        "replicas": preview.replicas.iter().map(replica).collect::<Vec<_>>(),
    })
}

/// Prints the result for each partition. Returns whether any election failed.
fn report(
    args: &Args,
    results: Vec<(TopicPartition, Result<(), BrokerError>)>,
    output: &mut Output,
) -> anyhow::Result<bool> {
    let mut failed = false;
    let mut elected = 0;
    for (TopicPartition { topic, partition }, result) in results {
        match result {
            Ok(()) if args.json => {
                output.json(&json!({ "topic": topic.as_str(), "partition": partition, "elected": true }))?;
            }
            Ok(()) => elected += 1,
            Err(error) if error.code == ErrorCode::ElectionNotNeeded => {}
            Err(error) => {
                failed = true;
                output.error(error);
            }
        }
    }
    if !args.json {
        output.info(format_args!("elected a new leader for {}", plural(elected, "partition")));
    }
    Ok(failed)
}

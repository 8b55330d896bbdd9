//! `reassign cancel`: cancels reassignments in progress, which restores the previous replicas.

use std::collections::BTreeMap;

use klamm_cli_base::args::{Connection, DryRun};
use klamm_cli_base::exit::{Exit, block_on, usage};
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::Partitions;
use klamm_client::admin::Reassignment;
use klamm_types::{Collect as _, TopicPartition};
use serde_json::json;

use super::ids;
use super::throttle_removal::ThrottleRemoval;

/// Cancel reassignments, leaving partitions on their previous brokers.
///
/// Data already copied to the new brokers is deleted, and the replication throttle of these partitions is removed.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm reassign cancel orders:0             # shows what it would cancel
  klamm reassign cancel orders --execute
  klamm reassign cancel --all --execute")]
pub(super) struct Args {
    /// Topics and partitions: orders, orders:0,2-4
    #[arg(value_name = "TOPIC[:PARTITIONS]", required_unless_present = "all")]
    partitions: Vec<Partitions>,

    /// Cancel all reassignments
    #[arg(long, conflicts_with = "partitions")]
    all: bool,

    /// Cancel the reassignments; without this, only show what would be canceled
    #[arg(long)]
    execute: bool,

    #[command(flatten)]
    _dry_run: DryRun,

    /// Do not fail for partitions that are not being reassigned
    #[arg(long)]
    if_moving: bool,

    /// Do not remove throttles
    #[arg(long)]
    preserve_throttles: bool,

    /// Print one JSON object per line: topic, partition, replicas, cancelled
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(super) fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    if args.partitions.is_empty() && !args.all {
        return Err(usage("specify the partitions: 'TOPIC[:PARTITIONS]' or '--all'"));
    }
    block_on(0, async {
        let cluster = args.connection.cluster(output).await?;
        let mut in_progress = cluster.list_reassignments().await?;
        let is_selected = |partition: &TopicPartition, requested: &Partitions| {
            requested.names(partition.topic.as_str(), partition.partition)
        };
        let mut failed = false;
        for requested in &args.partitions {
            if !args.if_moving && !in_progress.keys().any(|partition| is_selected(partition, requested)) {
                failed = true;
                output.error(format_args!(
                    "none of the specified partitions of topic {} is being reassigned",
                    requested.topic
                ));
            }
        }
        in_progress.retain(|partition, _| {
            args.all || args.partitions.iter().any(|requested| is_selected(partition, requested))
        });
        if in_progress.is_empty() {
            if args.all {
                output.info("nothing is being reassigned");
            } else if args.if_moving {
                output.info("none of these partitions is being reassigned");
            }
            return Ok(Exit::failed_if(failed));
        }
        let rejected = if args.execute {
            cluster.alter_reassignments(in_progress.keys().map(|partition| (partition, None))).await?
        } else {
            BTreeMap::new()
        };
        rejected.values().for_each(|error| output.error(error));
        in_progress.retain(|partition, _| !rejected.contains_key(partition));
        for (partition, one) in &in_progress {
            report(args, partition, one, output)?;
        }
        if args.execute && !args.preserve_throttles {
            let removal =
                ThrottleRemoval::prepare(&cluster, in_progress.into_keys().collect_set(), |_| false).await;
            removal.run(&cluster, output).await?;
        }
        if !args.execute {
            output.info("nothing was changed; add --execute to apply it");
        }
        Ok(Exit::failed_if(failed || !rejected.is_empty()))
    })
}

fn report(
    args: &Args,
    partition: &TopicPartition,
    one: &Reassignment,
    output: &mut Output,
) -> anyhow::Result<()> {
    let before = one.before();
    if args.json {
        output.json(&json!({
            "topic": partition.topic.as_str(),
            "partition": partition.partition,
            "replicas": before,
            "cancelled": args.execute,
        }))?;
    } else {
        let verb = if args.execute { "stays" } else { "would stay" };
        output.info(format_args!(
            "{partition} {verb} on {} instead of moving to {}",
            ids(&before),
            ids(&one.target())
        ));
    }
    Ok(())
}

//! `klamm verify -b`: compares the replicas of each partition on a running cluster, as their brokers serve them. It
//! works with any broker that supports Fetch version 11 or later.
//!
//! `snapshot.rs` finds the replicas, `partition.rs` reads those of one partition in parallel and compares them, and
//! `report.rs` prints the result.

mod partition;
mod report;
mod snapshot;

use klamm_cli_base::args::{ClientProperties, Connection};
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::Output;
use klamm_cli_base::selector::TopicSelector;
use klamm_client::Cluster;
use klamm_types::TopicPartition;
use partition::{Compared, Partition, Task};
use report::Report;

/// The default number of partitions compared concurrently. Each buffers about 1 MiB for each replica.
const DEFAULT_CONCURRENCY: usize = 8;

#[derive(Debug, Clone, Copy)]
pub(super) struct CompareOptions<'a> {
    pub(super) bootstrap: &'a str,
    pub(super) topics: &'a [TopicSelector],
    pub(super) properties: &'a ClientProperties,
    pub(super) timeout: std::time::Duration,
    pub(super) concurrency: Option<usize>,
    pub(super) json: bool,
    pub(super) quiet: bool,
}

pub(super) fn run(options: CompareOptions<'_>, output: &mut Output) -> anyhow::Result<Exit> {
    let connection = Connection::to_cluster(options.bootstrap, options.timeout, options.properties);
    block_on(2, async {
        let cluster = connection.cluster(output).await?;
        compare(&cluster, options, output).await
    })
}

async fn compare(
    cluster: &Cluster,
    options: CompareOptions<'_>,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let snapshot = snapshot::take(cluster, options.topics, output).await?;
    let span = |task: &Task| {
        let from = task.copies.iter().map(|copy| copy.1).max().unwrap_or(0);
        u64::try_from(task.end.unwrap_or(from) - from).unwrap_or(0)
    };
    let bar = output.progress(snapshot.tasks.iter().map(span).sum(), "comparing");
    let mut report = Report::new(options.json, options.quiet);
    for (partition, broker, why) in snapshot.unread {
        report.not_compared(&partition, broker, why, output)?;
    }
    let mut waiting = snapshot.tasks.into_iter();
    let mut running = tokio::task::JoinSet::new();
    let concurrency = options.concurrency.unwrap_or(DEFAULT_CONCURRENCY).max(1);
    loop {
        while running.len() < concurrency
            && let Some(task) = waiting.next()
        {
            let name = task.partition_ref.partition.clone();
            let partition = Partition::new(cluster.clone(), task, bar.clone());
            running.spawn(async move { (name, partition.run().await) });
        }
        match running.join_next().await {
            Some(done) => {
                let (name, compared): (TopicPartition, Compared) = done?;
                bar.suspend(|| report.take(&name, compared, output))?;
            }
            None => break,
        }
    }
    bar.finish_and_clear();
    let exit = report.conclude(output)?;
    Ok(if snapshot.is_incomplete { Exit::Failed } else { exit })
}

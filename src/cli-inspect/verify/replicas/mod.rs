//! `klamm verify -b`: whether the replicas of each partition hold the same, as their brokers serve them, while everything
//! goes on. Works on any cluster whose brokers answer a consumer's Fetch of version 11 or later.
//!
//! `survey.rs` finds what there is, `partition.rs` reads the copies of one partition side by side out of `source.rs`,
//! `batches.rs` and `records.rs` compare them without asking anybody, and `report.rs` says what came of it.

mod batches;
mod partition;
mod read;
mod records;
mod report;
mod source;
mod survey;

use klamm_cli_base::args::ClientProperties;
use klamm_cli_base::exit::{Exit, block_on, usage};
use klamm_cli_base::output::Output;
use klamm_client::{Bootstrap, Cluster};
use klamm_types::TopicPartition;
use partition::{Compared, Partition, Task};
use report::Report;

/// So many partitions are compared at a time, unless told otherwise; each holds a MiB or so of each copy.
const DEFAULT_CONCURRENCY: usize = 8;

/// Which cluster, and what of it.
#[derive(Debug, Clone, Copy)]
pub(super) struct CompareOptions<'a> {
    pub(super) bootstrap: &'a str,
    pub(super) topics: &'a [String],
    pub(super) properties: &'a ClientProperties,
    pub(super) timeout: std::time::Duration,
    pub(super) concurrency: Option<usize>,
    pub(super) json: bool,
    pub(super) quiet: bool,
}

/// Compares.
///
/// # Errors
/// Wrong usage, a cluster that does not answer, or stdout that takes no more.
pub(super) fn run(options: CompareOptions<'_>, output: &mut Output) -> anyhow::Result<Exit> {
    let bootstrap =
        Bootstrap::parse(options.bootstrap).map_err(|error| usage(format!("'--bootstrap': {error}")))?;
    let config = options.properties.client_config(options.timeout, true, output)?;
    block_on(2, async {
        let cluster = Cluster::connect(bootstrap, config.client).await?;
        compare(&cluster, options, output).await
    })
}

async fn compare(
    cluster: &Cluster,
    options: CompareOptions<'_>,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let survey = survey::survey(cluster, options.topics, output).await?;
    let span = |task: &Task| {
        let from = task.copies.iter().map(|copy| copy.1).max().unwrap_or(0);
        u64::try_from(task.end.unwrap_or(from) - from).unwrap_or(0)
    };
    let bar = output.progress(survey.tasks.iter().map(span).sum(), "comparing");
    let mut report = Report::new(options.json, options.quiet);
    for (partition, broker, why) in survey.unread {
        report.not_compared(&partition, broker, why, output)?;
    }
    let mut waiting = survey.tasks.into_iter();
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
    Ok(if exit == Exit::Done { Exit::failed_if(survey.is_incomplete) } else { exit })
}

//! `klamm verify --against`: compares the topics of two clusters or log directories, such as a cluster and its backup
//! or mirror.
//!
//! `side.rs` describes each of the two, `copy.rs` tells the copy from the original, `pairing.rs` pairs their
//! partitions, `partition.rs` compares a pair as `reader.rs` reads it, and `report.rs` prints the result. `produced.rs`
//! compares the topics whose offsets were not kept, and `metadata.rs` all that is not records.

mod copy;
mod metadata;
mod pairing;
mod partition;
mod produced;
mod reader;
mod report;
mod side;

use std::time::Duration;

use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::{Exit, block_on, usage};
use klamm_cli_base::output::Output;
use klamm_types::TopicName;
use report::Report;
use side::Side;

/// The default number of partitions compared concurrently. Each buffers about 2 MiB.
const DEFAULT_CONCURRENCY: usize = 8;

#[derive(Debug)]
pub(super) struct Options<'a> {
    pub(super) sides: [Connection; 2],
    /// `TOPIC`, or `TOPIC=NAME` if the other side has it under another name.
    pub(super) topics: &'a [String],
    /// Whether to ignore offsets that only one side has at its start or end.
    pub(super) overlap: bool,
    /// Whether to compare committed records, whatever their offsets and batches.
    pub(super) by_records: bool,
    /// Whether to compare settings, groups, ACLs and quotas too.
    pub(super) all: bool,
    pub(super) timeout: Duration,
    pub(super) concurrency: Option<usize>,
    pub(super) json: bool,
    pub(super) quiet: bool,
}

pub(super) fn run(options: &Options<'_>, output: &mut Output) -> anyhow::Result<Exit> {
    let named: Vec<[TopicName; 2]> =
        options.topics.iter().map(|text| parse_names(text)).collect::<Result<_, _>>()?;
    block_on(2, async {
        let [one, other] = &options.sides;
        let sides = [Side::open(one, output).await?, Side::open(other, output).await?];
        if sides[0].is_same(&sides[1]) && (named.is_empty() || named.iter().any(|[one, other]| one == other))
        {
            return Err(usage(format!("'--against': {} and {} are the same", sides[0].name, sides[1].name)));
        }
        let mut report = Report::new(&sides, options.json, options.quiet);
        if options.by_records && produced::directory_and_cluster(&sides).is_none() {
            return Err(usage("'--records' compares a directory with a cluster"));
        }
        let pairing = pairing::pair(&sides, &named, options, &mut report, output).await?;
        let pairs = pairing.partitions;
        let bar = output.progress(pairs.iter().map(partition::Pair::span).sum(), "comparing");
        let mut waiting = pairs.into_iter();
        let mut running = tokio::task::JoinSet::new();
        loop {
            while running.len() < options.concurrency.unwrap_or(DEFAULT_CONCURRENCY)
                && let Some(pair) = waiting.next()
            {
                running.spawn(pair.compare(sides.clone(), bar.clone()));
            }
            let Some(done) = running.join_next().await else { break };
            let outcome = done?;
            bar.suspend(|| report.take(&outcome, output))?;
        }
        bar.finish_and_clear();
        let translated = produced::compare(&sides, &pairing.produced, options, &mut report, output).await?;
        if options.all {
            let compared = metadata::Compared {
                topics: &pairing.topics,
                translated,
                is_whole: named.is_empty(),
                backup: pairing.backup,
            };
            metadata::compare(&sides, &compared, &mut report, output).await?;
        }
        report.conclude(options.overlap, output)
    })
}

fn parse_names(text: &str) -> anyhow::Result<[TopicName; 2]> {
    let (one, other) = text.split_once('=').unwrap_or((text, text));
    let name = |name| {
        TopicName::new(name).map_err(|error| usage(format!("{text:?}: '--against' takes topics: {error}")))
    };
    Ok([name(one)?, name(other)?])
}

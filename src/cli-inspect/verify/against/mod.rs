//! `klamm verify --against`: compares the topics of two clusters or log directories, such as a cluster and its backup
//! or mirror.
//!
//! `side.rs` describes each of the two, `copy.rs` tells the copy from the original, `pairing.rs` pairs their
//! partitions, `partition.rs` compares a pair as `reader.rs` reads it, and `report.rs` prints the result. `records/`
//! compares the pairs whose offsets were not kept, by `fields.rs`, and `metadata.rs` all that is not records.

mod copy;
mod fields;
mod metadata;
mod pairing;
mod partition;
mod reader;
mod records;
mod report;
mod side;

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::{Exit, block_on, usage};
use klamm_cli_base::output::Output;
use klamm_cli_base::selector::{self, TopicSelector};
use klamm_types::{TopicName, TopicPartition};
use metadata::Metadata;
use partition::{Method, Pair};
use records::Positions;
use report::Report;
use side::{Side, Store};

/// The default number of partitions compared concurrently. Each buffers a few MiB.
const DEFAULT_CONCURRENCY: usize = 8;

#[derive(Debug)]
pub(super) struct Options<'a> {
    pub(super) sides: [Connection; 2],
    pub(super) topics: &'a [Requested],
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

impl Options<'_> {
    /// `topic` is the name on the first side.
    fn selects(&self, topic: &TopicName, partition: i32) -> bool {
        self.topics.is_empty()
            || self.topics.iter().any(|it| it.selector.has_partition(topic.as_str(), partition))
    }
}

/// An argument, which ends in `=NAME` if the other side has the topic under another name.
#[derive(Debug)]
pub(super) struct Requested {
    selector: TopicSelector,
    other_name: Option<TopicName>,
}

impl Requested {
    pub(super) fn parse(text: &str) -> anyhow::Result<Self> {
        let invalid = |error: String| usage(format!("{text:?}: '--against' takes topics: {error}"));
        let Some((one, other)) = text.split_once('=') else {
            return Ok(Self { selector: text.parse().map_err(invalid)?, other_name: None });
        };
        let other = selector::whole_topic(other, "only a name follows '='").map_err(invalid)?;
        Ok(Self { selector: TopicSelector::Named(one.parse().map_err(invalid)?), other_name: Some(other) })
    }
}

pub(super) fn run(options: &Options<'_>, output: &mut Output) -> anyhow::Result<Exit> {
    if options.all
        && options.topics.iter().any(|it| it.selector.named().is_some_and(|named| !named.is_whole()))
    {
        return Err(usage("'--all' compares whole topics, so partitions cannot be selected"));
    }
    block_on(2, async {
        let [one, other] = &options.sides;
        let sides = [Side::open(one, output).await?, Side::open(other, output).await?];
        let named = names(options.topics, &sides).await?;
        if sides[0].is_same(&sides[1]) && (named.is_empty() || named.iter().any(|[one, other]| one == other))
        {
            return Err(usage(format!("'--against': {} and {} are the same", sides[0].name, sides[1].name)));
        }
        let mut report = Report::new(&sides, options.json, options.quiet);
        let pairing = pairing::pair(&sides, &named, options, &mut report, output).await?;
        let mut metadata = None;
        let mut positions = BTreeMap::new();
        if options.all && !pairing.topics.is_empty() {
            let compared = metadata::Compared {
                topics: &pairing.topics,
                is_whole: named.is_empty(),
                backup: pairing.backup,
            };
            let read = metadata.insert(Metadata::read(&sides, compared).await?);
            positions = read.positions(&pairing.partitions);
        }
        compare_pairs(pairing.partitions, &sides, &mut positions, options, &mut report, output).await?;
        if let Some(metadata) = metadata {
            metadata.compare(&positions, &mut report, output)?;
        }
        if pairing.may_be_made_by_client {
            report.advise_records(output);
        }
        report.conclude(options.overlap, output)
    })
}

/// `positions` has the groups' offsets in the partitions that are compared by their records, and learns where those stand.
async fn compare_pairs(
    pairs: Vec<Pair>,
    sides: &[Side; 2],
    positions: &mut BTreeMap<[TopicPartition; 2], Positions>,
    options: &Options<'_>,
    report: &mut Report,
    output: &mut Output,
) -> anyhow::Result<()> {
    let bar = output.progress(pairs.iter().map(Pair::span).sum(), "comparing");
    let mut waiting = pairs.into_iter();
    let mut running = tokio::task::JoinSet::new();
    loop {
        while running.len() < options.concurrency.unwrap_or(DEFAULT_CONCURRENCY)
            && let Some(pair) = waiting.next()
        {
            let (sides, bar) = (sides.clone(), bar.clone());
            let names = pair.names();
            let watched = positions.remove(&names).unwrap_or_default();
            running.spawn(async move {
                match pair.method {
                    Method::Batches => anyhow::Ok((pair.compare(sides, bar).await, None)),
                    Method::Records => {
                        let (outcome, found) = records::compare(pair, sides, watched, bar).await?;
                        Ok((outcome, Some((names, found))))
                    }
                }
            });
        }
        let Some(done) = running.join_next().await else { break };
        let (outcome, found) = done??;
        positions.extend(found);
        bar.suspend(|| report.take(&outcome, output))?;
    }
    bar.finish_and_clear();
    Ok(())
}

/// The names of each requested topic on both sides. A pattern matches the topics of either.
async fn names(requested: &[Requested], sides: &[Side; 2]) -> anyhow::Result<Vec<[TopicName; 2]>> {
    let mut existing = Vec::new();
    if requested.iter().any(|it| it.selector.named().is_none()) {
        for side in sides {
            existing.extend(match &side.store {
                Store::Cluster(cluster) => selector::topics_of_cluster(cluster).await?,
                Store::Directory(directory) => selector::topics_of_directory(directory)?,
            });
        }
    }
    let mut names = Vec::new();
    for Requested { selector, other_name } in requested {
        for named in selector::resolve(std::slice::from_ref(selector), &existing)? {
            names.push([named.topic.clone(), other_name.clone().unwrap_or(named.topic)]);
        }
    }
    Ok(names)
}

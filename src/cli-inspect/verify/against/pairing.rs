//! Pairs the partitions of both sides, and finds the offsets that each has.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::bail;
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::partition_hint;
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{Collect as _, TopicName, TopicPartition};

use crate::verify::against::Options;
use crate::verify::against::copy::Copies;
use crate::verify::against::partition::{Method, Pair};
use crate::verify::against::report::Report;
use crate::verify::against::side::{Side, Store, Topic};
use crate::verify::comparison::PartitionRef;

/// The interval between looks at a cluster that is behind the other side.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) type Topics = [BTreeMap<TopicName, Topic>; 2];

/// What both sides have.
#[derive(Default)]
pub(super) struct Pairing {
    /// By their names on each side.
    pub(super) topics: Vec<[TopicName; 2]>,
    pub(super) partitions: Vec<Pair>,
    /// The side that is a backup of the other.
    pub(super) backup: Option<usize>,
    /// Whether a topic is compared by its batches, although neither side says that it is a copy of the other.
    pub(super) may_be_made_by_client: bool,
}

/// Reports the topics and partitions that one side lacks, and returns the others.
pub(super) async fn pair(
    sides: &[Side; 2],
    named: &[[TopicName; 2]],
    options: &Options<'_>,
    report: &mut Report,
    output: &mut Output,
) -> anyhow::Result<Pairing> {
    let names = |side: usize| named.iter().map(|names| names[side].as_str()).collect_set();
    let topics = [sides[0].topics(&names(0), output).await?, sides[1].topics(&names(1), output).await?];
    let copies = Copies::find(sides).await?;
    let requested: BTreeSet<[TopicName; 2]> = match named {
        [] => topics.iter().flat_map(BTreeMap::keys).map(|name| [name.clone(), name.clone()]).collect_set(),
        named => named.iter().cloned().collect_set(),
    };
    let mut pairing = Pairing { backup: copies.backup, ..Pairing::default() };
    let mut pairs = Vec::new();
    for names in &requested {
        let found = [topics[0].get(&names[0]), topics[1].get(&names[1])];
        let Some(has) = found.iter().position(Option::is_some) else {
            let (topic, hint) = (&names[0], partition_hint(names[0].as_str()));
            bail!("topic {topic} does not exist in {} or in {}{hint}", sides[0].name, sides[1].name);
        };
        // Restores and mirrors copy the positions of shippers by key, into a topic that belongs to their target.
        let is_same_topic = found[0].zip(found[1]).is_some_and(|(one, other)| one.id == other.id);
        if named.is_empty() && names[0].as_str() == POSITIONS_TOPIC && !is_same_topic {
            continue;
        }
        let [Some(one), Some(other)] = found else {
            if named.is_empty() && found[has].is_some_and(|topic| topic.is_superseded) {
                continue;
            }
            let is_target = copies.is_target(has) || copies.is_restored_into(has, &topics);
            let is_difference = !named.is_empty() || !(options.overlap || is_target);
            report.topic_only_in(has, &names[has], is_difference, output)?;
            continue;
        };
        let (common, all) = (one.partitions.min(other.partitions), one.partitions.max(other.partitions));
        check_named_partitions(&names[0], all, options)?;
        let is_selected = |number: &i32| options.selects(&names[0], *number);
        let is_produced = copies.is_produced(names, [one, other]);
        let method = if options.by_records || is_produced { Method::Records } else { Method::Batches };
        if (common..all).any(|number| is_selected(&number)) {
            let counts = [one.partitions, other.partitions];
            // With another number of partitions, a client has put most keys elsewhere.
            if options.by_records && !is_produced {
                report.incomparable_partitions(&names[0], counts, output)?;
                continue;
            }
            if !options.overlap {
                report.partition_counts(&names[0], counts, output)?;
            }
        }
        pairing.topics.push(names.clone());
        let copy = if is_produced { None } else { copies.of_topic(names) };
        pairing.may_be_made_by_client |= method == Method::Batches && copy.is_none();
        pairs.extend((0..common).filter(is_selected).map(|number| Pair {
            partitions: [0, 1].map(|side| partition_ref(&topics, side, &names[side], number)),
            ranges: [0..0, 0..0],
            is_compacted: one.is_compacted || other.is_compacted,
            copy,
            overlap: options.overlap,
            method,
        }));
    }
    pairing.partitions = with_ranges(sides, pairs, options, report, output).await?;
    Ok(pairing)
}

/// Fails if an argument names a partition that neither side has.
fn check_named_partitions(topic: &TopicName, count: i32, options: &Options<'_>) -> anyhow::Result<()> {
    let named = options.topics.iter().filter_map(|it| it.selector.named());
    match named.filter(|it| it.topic == *topic).find_map(|it| it.missing_among(&Vec::from_iter(0..count))) {
        Some(missing) => bail!(missing),
        None => Ok(()),
    }
}

/// Reports the pairs whose offsets are unknown, and returns the others.
async fn with_ranges(
    sides: &[Side; 2],
    mut pairs: Vec<Pair>,
    options: &Options<'_>,
    report: &mut Report,
    output: &mut Output,
) -> anyhow::Result<Vec<Pair>> {
    for (side, of) in sides.iter().enumerate() {
        let ranges = of.ranges(&partitions(&pairs, side)).await;
        let mut readable = Vec::new();
        for mut pair in pairs {
            match ranges.get(&pair.partitions[side].partition) {
                Some(Ok(range)) => {
                    pair.ranges[side] = range.clone();
                    readable.push(pair);
                }
                Some(Err(why)) => {
                    report.not_compared(
                        &pair.partitions[0].partition,
                        &format!("{}: {why}", of.name),
                        output,
                    )?;
                }
                None => bail!("{}: no offsets for {}", of.name, pair.partitions[side].partition),
            }
        }
        pairs = readable;
    }
    if !options.overlap {
        for (side, of) in sides.iter().enumerate() {
            catch_up(of, side, &mut pairs, options.timeout).await;
        }
    }
    Ok(pairs)
}

fn partition_ref(topics: &Topics, side: usize, name: &TopicName, number: i32) -> PartitionRef {
    let topic_id = topics[side].get(name).map(|topic| topic.id).unwrap_or_default();
    PartitionRef { partition: TopicPartition::new(name.clone(), number), topic_id }
}

fn partitions<'a>(pairs: impl IntoIterator<Item = &'a Pair>, side: usize) -> Vec<TopicPartition> {
    pairs.into_iter().map(|pair| pair.partitions[side].partition.clone()).collect()
}

/// Waits for a running mirror to reach the ends that the other side had, until it makes no progress for `timeout`.
async fn catch_up(of: &Side, side: usize, pairs: &mut [Pair], timeout: Duration) {
    let Store::Cluster(cluster) = &of.store else { return };
    let is_behind =
        |pair: &Pair| pair.method == Method::Batches && pair.ranges[side].end < pair.ranges[1 - side].end;
    let mut progressed_at = cluster.clock().elapsed();
    while pairs.iter().any(is_behind) && cluster.clock().elapsed() < progressed_at + timeout {
        cluster.clock().wait(POLL_INTERVAL).await;
        let ranges = of.ranges(&partitions(pairs.iter().filter(|pair| is_behind(pair)), side)).await;
        for pair in pairs.iter_mut() {
            let Some(Ok(range)) = ranges.get(&pair.partitions[side].partition) else { continue };
            if range.end > pair.ranges[side].end {
                pair.ranges[side].end = range.end.min(pair.ranges[1 - side].end);
                progressed_at = cluster.clock().elapsed();
            }
        }
    }
}

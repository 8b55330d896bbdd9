//! Compares a directory's topics with those that a restore has produced into a cluster. Those have other offsets and batches,
//! and only the committed records.

use std::collections::BTreeMap;
use std::ops::Range;

use klamm_cli_base::output::Output;
use klamm_client::Cluster;
use klamm_client::admin::concurrently;
use klamm_copier::producing_target::{PartitionContents, ProducingTarget, compare_all};
use klamm_copier::{Group, Selection};
use klamm_directory::Directory;
use klamm_directory::contents::{self, Choice, Contents};
use klamm_types::{TopicName, TopicPartition};

use crate::verify::against::Options;
use crate::verify::against::partition::{Outcome, Stop};
use crate::verify::against::report::Report;
use crate::verify::against::side::{Side, Store};
use crate::verify::comparison::read::{Finding, Kind};

/// The partitions that are compared at a time.
const CONCURRENCY: usize = 8;

/// The side that is the directory, that directory, and the cluster.
pub(super) fn directory_and_cluster(sides: &[Side; 2]) -> Option<(usize, &Directory, &Cluster)> {
    (0..2).find_map(|side| match (&sides[side].store, &sides[1 - side].store) {
        (Store::Directory(directory), Store::Cluster(cluster)) => Some((side, &**directory, cluster)),
        _ => None,
    })
}

/// What a restore of these topics would write.
pub(super) fn contents_of<'a>(
    dir: &Directory,
    names: impl Iterator<Item = &'a TopicName>,
) -> anyhow::Result<Contents> {
    contents::read(dir.reopen()?, Choice::whole(&Selection::exactly(names)))
}

/// Returns the directory's groups with the offsets that they should have in the cluster, by the directory's topics.
pub(super) async fn compare(
    sides: &[Side; 2],
    topics: &[([TopicName; 2], bool)],
    options: &Options<'_>,
    report: &mut Report,
    output: &mut Output,
) -> anyhow::Result<BTreeMap<TopicName, Vec<Group>>> {
    let mut translated = BTreeMap::new();
    let Some((stored_side, dir, cluster)) = directory_and_cluster(sides).filter(|_| !topics.is_empty())
    else {
        return Ok(translated);
    };
    let contents = contents_of(dir, topics.iter().map(|(names, _)| &names[stored_side]))?;
    for (names, is_compacted) in topics {
        let Some(stored) = contents.topics.iter().find(|stored| *stored.name() == names[stored_side]) else {
            continue;
        };
        let in_cluster = |number| TopicPartition::new(names[1 - stored_side].clone(), number);
        let partitions: Vec<_> =
            stored.partitions().map(|(partition, _)| in_cluster(partition.partition)).collect();
        let ranges = sides[1 - stored_side].ranges(&partitions).await;
        let mut work: Vec<_> = ranges.into_iter().zip(stored.logs.iter().cloned()).collect();
        work.retain(|((partition, _), _)| options.selects(&names[0], partition.partition));
        let mut all = Vec::new();
        for some in work.chunks(options.concurrency.unwrap_or(CONCURRENCY)) {
            let compared = concurrently(some.iter().cloned(), |((partition, offsets), log)| {
                let cluster = cluster.clone();
                let is_compacted = *is_compacted;
                async move {
                    let offsets = offsets?;
                    let contents =
                        compare_all(&cluster, &partition, offsets.clone(), &log, is_compacted).await;
                    Ok::<_, String>((offsets, contents.map_err(|error| error.to_string())?))
                }
            });
            for (found, ((partition, _), _)) in compared.await.into_iter().zip(some) {
                let partition = TopicPartition::new(names[0].clone(), partition.partition);
                match &found {
                    Ok((offsets, contents)) => report
                        .take(&outcome(partition, offsets, contents, stored_side, options.overlap), output)?,
                    Err(why) => report.not_compared(&partition, why, output)?,
                }
                all.push(found.map(|(_, contents)| contents).unwrap_or_default());
            }
        }
        if options.all {
            translated.insert(stored.name().clone(), ProducingTarget::translate_for(stored, all)?);
        }
    }
    Ok(translated)
}

/// `offsets` are those of the cluster, and so are all that it reports.
fn outcome(
    partition: TopicPartition,
    offsets: &Range<i64>,
    contents: &PartitionContents,
    stored_side: usize,
    is_overlap: bool,
) -> Outcome {
    let finding = |at: Range<i64>, what: &str, held: [&str; 2]| {
        let sides = [stored_side, 1 - stored_side].map(|side| vec![i32::from(side == 1)]);
        let held = sides.into_iter().zip(held.map(str::to_owned)).collect();
        Finding {
            kind: Kind::Difference,
            offset: at.start,
            last_offset: at.end - 1,
            what: what.to_owned(),
            held,
        }
    };
    let end = contents.expected_end;
    let one_sided = [
        (stored_side, contents.base..offsets.start.min(end)),
        (stored_side, offsets.end.max(contents.base)..end),
        (1 - stored_side, end.max(offsets.start)..offsets.end),
    ];
    let mut surplus: Vec<_> = one_sided.into_iter().filter(|(_, offsets)| !offsets.is_empty()).collect();
    let verdict = if let Some(at) = contents.other_at.filter(|at| *at < end) {
        Err(Stop::Found(finding(at..at + 1, "the records differ", ["one record", "another"])))
    } else if let Some(at) = contents.missing_at {
        Err(Stop::Found(finding(at..at + 1, "a record is missing", ["has it", "lacks it"])))
    } else if let Some((side, at)) = surplus.first().filter(|_| !is_overlap) {
        let held = if *side == stored_side { ["has them", "lacks them"] } else { ["lacks them", "has them"] };
        Err(Stop::OneSided(finding(at.clone(), "records are on one side only", held)))
    } else {
        Ok(())
    };
    surplus.retain(|_| verdict.is_ok());
    let common = offsets.start..offsets.end.min(end).max(offsets.start);
    Outcome {
        partition,
        common,
        batches: contents.batches,
        bytes: contents.bytes,
        surplus,
        erasures: Vec::new(),
        verdict,
    }
}

//! Applies [the rule for compacted logs](klamm_client::overtaking) to the reads that have an end.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use klamm_client::admin::{ConfigResource, LATEST};
use klamm_log_reader::CleanupPolicy;
use klamm_types::{TopicName, TopicPartition};

use super::range::Range;
use super::reader::Reader;
use super::source::{Source, Span};

/// Call it once `spans` are read. Gives `read` what has been added to those that the cleaner has overtaken, until none is.
pub(crate) fn read_on(
    reader: &mut Reader<'_>,
    spans: &[Span],
    mut read: impl FnMut(&mut Reader<'_>, &[Span]) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let until_ms = reader.sink.renderer.selection.times_ms().map(|times_ms| times_ms.end);
    let is_of_past = until_ms.is_some_and(|until_ms| until_ms <= reader.clock.now_ms());
    if is_of_past || spans.iter().any(|span| span.end.is_some()) {
        return fail_if_overtaken(reader, spans);
    }
    let mut later = later_spans(reader, spans)?;
    while !later.is_empty() {
        read(reader, &later)?;
        later = later_spans(reader, &later)?;
    }
    Ok(())
}

/// Call it once `spans` are read, if later records do not belong to the result.
pub(crate) fn fail_if_overtaken(reader: &mut Reader<'_>, spans: &[Span]) -> anyhow::Result<()> {
    for span in overtaken(reader, spans)? {
        reader.output.error(format_args!(
            "{}: {}; run the command again, or read from the start to the current end",
            span.partition, MAY_LACK_KEYS
        ));
    }
    Ok(())
}

const MAY_LACK_KEYS: &str =
    "keys may be missing, because compaction may have replaced their records with newer ones during the read";

/// The part of each overtaken span's log that follows what was read.
fn later_spans(reader: &mut Reader<'_>, spans: &[Span]) -> anyhow::Result<Vec<Span>> {
    let earlier = overtaken(reader, spans)?;
    if earlier.is_empty() {
        return Ok(earlier);
    }
    reader.source.refresh()?;
    let partitions = earlier.iter().map(|span| span.partition.clone()).collect();
    let mut later = reader.stable_spans(partitions, &Range::default())?;
    for (later, earlier) in later.iter_mut().zip(&earlier) {
        let is_continued = later.topic_id == earlier.topic_id && later.latest > earlier.latest;
        ensure!(
            is_continued,
            "{}: {MAY_LACK_KEYS}, and those cannot be read yet; run the command again",
            later.partition
        );
        later.start = earlier.start;
    }
    Ok(later)
}

/// Those of `spans` that the cleaner may have overtaken. Each has its start where its read has ended.
fn overtaken(reader: &mut Reader<'_>, spans: &[Span]) -> anyhow::Result<Vec<Span>> {
    let mut lacking = Vec::new();
    for span in spans {
        if let Some((coverage, start)) = reader.reads.take(&span.partition)
            && coverage.lacks_offsets()
        {
            lacking.push((coverage, Span { start, ..span.clone() }));
        }
    }
    if lacking.is_empty() || reader.is_done() {
        return Ok(Vec::new());
    }
    let partitions = Vec::from_iter(lacking.iter().map(|(_, span)| span.partition.clone()));
    let ends = reader.runtime.block_on(reader.source.cleanable_ends(&partitions))?;
    lacking.retain(|(coverage, span)| {
        let end = span.latest.max(span.end.unwrap_or(0));
        ends.get(&span.partition).is_some_and(|cleanable_end| coverage.is_overtaken(end, *cleanable_end))
    });
    let mut topics = BTreeSet::from_iter(lacking.iter().map(|(_, span)| span.partition.topic.clone()));
    topics.retain(|topic| reader.runtime.block_on(reader.source.may_be_compacted(topic)));
    Ok(lacking
        .into_iter()
        .map(|(_, span)| span)
        .filter(|span| topics.contains(&span.partition.topic))
        .collect())
}

impl Source {
    async fn cleanable_ends(
        &self,
        partitions: &[TopicPartition],
    ) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
        let Self::Directory { directory, .. } = self else { return self.offsets(partitions, LATEST).await };
        partitions
            .iter()
            .map(|partition| Ok((partition.clone(), directory.cleanable_end(partition)?.0)))
            .collect()
    }

    async fn may_be_compacted(&self, topic: &TopicName) -> bool {
        match self {
            Self::Cluster { cluster, .. } => {
                let settings = cluster.configs_of(None, ConfigResource::topic(topic.as_str())).await;
                settings
                    .ok()
                    .and_then(|settings| settings.cleanup_policy())
                    .is_none_or(|policy| policy.compact)
            }
            Self::Directory { directory, .. } => directory.cleanup_policy(topic) != CleanupPolicy::Delete,
        }
    }
}

//! Looks up the start offsets of newly assigned partitions: the group's committed offsets, or else by
//! `auto.offset.reset`.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, bail};
use klamm_cli_base::queries::{EARLIEST, LATEST, offsets_at};
use klamm_cli_base::transactions::hidden::HighWatermarks;
use klamm_client::{Cluster, ConsumerOptions, Group, IsolationLevel, OffsetReset, Subscription, Topics};
use klamm_protocol::ErrorCode;
use klamm_types::TopicPartition;

use super::partitions::Start;
use crate::member::partitions_of;

/// Looks up the start offsets and, with `ends`, the current end offsets. It waits while a transaction has a pending
/// offset commit (UNSTABLE_OFFSET_COMMIT); if that producer was killed, this lasts until the transaction times out.
pub(super) async fn find(
    group: &Group,
    partitions: &[TopicPartition],
    options: &ConsumerOptions,
    ends: bool,
) -> anyhow::Result<Vec<Start>> {
    let cluster = group.cluster();
    let committed = loop {
        match group.committed(Some(partitions), true).await {
            Err(error) if error.code() == Some(ErrorCode::UnstableOffsetCommit) => {}
            committed => break committed?,
        }
    };
    let names: BTreeSet<&str> = partitions.iter().map(|partition| partition.topic.as_str()).collect();
    let names: Vec<&str> = names.into_iter().collect();
    let metadata = cluster.metadata(Topics::Named { names: &names, create: false }).await?;
    let mut fresh = Vec::new();
    for partition in partitions {
        match committed.get(partition) {
            Some(Err(code)) => bail!("{partition}: {} ({})", code.message(), code.name()),
            Some(Ok(_)) => {}
            None => fresh.push(partition.clone()),
        }
    }
    let point = match (options.offset_reset, fresh.first()) {
        (OffsetReset::None, Some(partition)) => bail!(
            "{partition}: group {} has no committed offset (auto.offset.reset=none); set one with 'klamm groups reset'",
            group.id()
        ),
        (OffsetReset::Latest, _) => LATEST,
        _ => EARLIEST,
    };
    let first = offsets(cluster, &fresh, point, options).await?;
    let ending = if ends { partitions } else { &[] };
    let written = HighWatermarks::of(cluster, ending, options.isolation).await;
    let ends = offsets(cluster, ending, LATEST, options).await?;
    let hidden = BTreeMap::from_iter(written.hidden(&ends));
    let start = |partition: &TopicPartition| {
        let committed = committed.get(partition).and_then(|found| found.as_ref().ok());
        let position = match committed {
            Some(found) => (found.offset, found.leader_epoch),
            None => (first.get(partition).copied().unwrap_or(0), -1),
        };
        Start {
            partition: partition.clone(),
            topic_id: metadata.topics.get(partition.topic.as_str()).map(|topic| topic.id).unwrap_or_default(),
            position,
            committed: committed.map(|found| found.offset),
            end: ends.get(partition).copied(),
            hidden_from: hidden.get(partition).copied(),
        }
    };
    Ok(partitions.iter().map(start).collect())
}

/// The current end offsets of all subscribed partitions.
pub(super) async fn ends_of_all(
    cluster: &Cluster,
    subscription: &Subscription,
    options: &ConsumerOptions,
) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
    offsets(cluster, &partitions_of(cluster, subscription).await?, LATEST, options).await
}

/// Whether the group's committed offsets have reached `ends`.
pub(super) async fn has_reached(
    group: &Group,
    ends: &BTreeMap<TopicPartition, i64>,
    options: &ConsumerOptions,
) -> anyhow::Result<bool> {
    let partitions: Vec<TopicPartition> = ends.keys().cloned().collect();
    let committed = group.committed(Some(&partitions), false).await?;
    let firsts = offsets(group.cluster(), &partitions, EARLIEST, options).await?;
    Ok(ends.iter().all(|(partition, end)| {
        let done = committed.get(partition).and_then(|found| found.as_ref().ok()).map(|found| found.offset);
        done.max(firsts.get(partition).copied()).unwrap_or(0) >= *end
    }))
}

async fn offsets(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    point: i64,
    options: &ConsumerOptions,
) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
    let isolation = i8::from(options.isolation == IsolationLevel::ReadCommitted);
    let mut offsets = BTreeMap::new();
    for (partition, found) in offsets_at(cluster, partitions, point, isolation).await {
        let found = found.with_context(|| partition.to_string())?;
        offsets.insert(partition, found.offset.map_or(0, |offset| offset.0));
    }
    Ok(offsets)
}

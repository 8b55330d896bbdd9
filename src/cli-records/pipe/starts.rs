//! Looks up the start offsets of newly assigned partitions: the group's committed offsets, or else by
//! `auto.offset.reset`.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::bail;
use klamm_cli_base::transactions::hidden::HighWatermarks;
use klamm_client::admin::LATEST;
use klamm_client::{ConsumerOptions, Group, IsolationLevel, OffsetReset, Subscription, Topics};
use klamm_protocol::ErrorCode;
use klamm_types::{TopicName, TopicPartition, suggest};

use super::partitions::Start;
use crate::member::{expiry, offsets, partitions_of};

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
    let recovered = expiry::recover(group, &mut fresh, &metadata).await;
    let first = offsets::initial(group, &fresh, options.offset_reset, options.isolation).await?;
    let ending = if ends { partitions } else { &[] };
    let written = HighWatermarks::of(cluster, ending, options.isolation).await;
    let ends = offsets::at(cluster, ending, LATEST, options.isolation).await?;
    let hidden = BTreeMap::from_iter(written.hidden(&ends));
    let start = |partition: &TopicPartition| {
        let committed = committed.get(partition).and_then(|found| found.as_ref().ok());
        let position = match committed.or(recovered.get(partition)) {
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

/// The warning for a group that starts partitions at the beginning although its destination has records. A group's offsets
/// expire while it has no members, and nothing else shows who wrote those records.
pub(super) async fn repetition_warning(
    group: &Group,
    subscription: &Subscription,
    destination: &str,
    options: &ConsumerOptions,
) -> Option<String> {
    let cluster = group.cluster();
    let has_records = async |partitions: &[TopicPartition]| {
        let mut bounds = cluster.bounds_of(partitions).await.into_values().flatten();
        bounds.any(|(start, end)| end.offset > start.offset)
    };
    let mut sources = partitions_of(cluster, subscription).await.ok()?;
    let committed = group.committed(Some(&sources), false).await.ok()?;
    sources.retain(|partition| !committed.contains_key(partition));
    if options.offset_reset != OffsetReset::Earliest || sources.is_empty() {
        return None;
    }
    let name = TopicName::new(destination).ok()?;
    let metadata = cluster.topic(destination, false).await.ok()?;
    let partitions: Vec<_> =
        metadata.partitions.iter().map(|it| TopicPartition::new(name.clone(), it.partition)).collect();
    let place = if committed.is_empty() {
        String::new()
    } else {
        // A new partition has no offset either, but its records are later than all output.
        let times = expiry::first_times(cluster, &sources).await;
        let later =
            cluster.offsets_at(&partitions, *times.values().min()?, IsolationLevel::ReadUncommitted).await;
        if later.into_values().flatten().all(|found| found.offset.is_none()) {
            return None;
        }
        format!(" in {}", expiry::names(times.keys()))
    };
    (has_records(&partitions).await && has_records(&sources).await).then(|| {
        let id = group.id();
        format!(
            "group {id} has no offsets{place} and starts at the beginning, but topic {destination} has records; \
             if this pipe wrote them and its offsets have expired (offsets.retention.minutes), they are \
             written again. {} says where to continue",
            suggest!("groups reset {} TOPIC --to TIME", id)
        )
    })
}

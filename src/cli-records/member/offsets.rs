//! Where a group member's partitions start and end, and whether the group has reached those ends.

use std::collections::BTreeMap;

use anyhow::bail;
use klamm_client::admin::{EARLIEST, LATEST};
use klamm_client::{ClientError, Cluster, Group, IsolationLevel, OffsetReset, Subscription};
use klamm_types::{TopicPartition, suggest};

use super::subscription::partitions_of;

pub(crate) type Offsets = BTreeMap<TopicPartition, i64>;

/// The offsets at `point`: [`EARLIEST`] or [`LATEST`].
pub(crate) async fn at(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    point: i64,
    isolation: IsolationLevel,
) -> anyhow::Result<Offsets> {
    let mut offsets = Offsets::new();
    for (partition, found) in cluster.offsets_at(partitions, point, isolation).await {
        let found = found.map_err(|error| match error {
            // It names the partition.
            ClientError::Offline { .. } => error.into(),
            error => anyhow::Error::from(error).context(partition.to_string()),
        })?;
        offsets.insert(partition, found.offset.map_or(0, |offset| offset.0));
    }
    Ok(offsets)
}

/// Where `auto.offset.reset` starts `partitions`, for which the group has no committed offset.
pub(crate) async fn initial(
    group: &Group,
    partitions: &[TopicPartition],
    reset: OffsetReset,
    isolation: IsolationLevel,
) -> anyhow::Result<Offsets> {
    let point = match (reset, partitions.first()) {
        (OffsetReset::None, Some(partition)) => bail!(
            "{partition}: group {} has no committed offset (auto.offset.reset=none); set one with {}",
            group.id(),
            suggest!("groups reset {} {} --to POSITION", group.id(), partition.topic)
        ),
        (OffsetReset::Latest, _) => LATEST,
        _ => EARLIEST,
    };
    at(group.cluster(), partitions, point, isolation).await
}

/// The current end offsets of all subscribed partitions. Fails if a named topic has been deleted, because it may not have been
/// read to its end.
pub(crate) async fn ends_of_all(
    cluster: &Cluster,
    subscription: &Subscription,
    isolation: IsolationLevel,
) -> anyhow::Result<Offsets> {
    let partitions = partitions_of(cluster, subscription).await?;
    for topic in &subscription.topics {
        if !partitions.iter().any(|partition| partition.topic.as_str() == &**topic) {
            cluster.topic(topic, false).await?;
        }
    }
    at(cluster, &partitions, LATEST, isolation).await
}

/// Whether the group's committed offsets have reached `ends`.
pub(crate) async fn has_reached(
    group: &Group,
    ends: &Offsets,
    isolation: IsolationLevel,
) -> anyhow::Result<bool> {
    let partitions: Vec<TopicPartition> = ends.keys().cloned().collect();
    let committed = group.committed(Some(&partitions), false).await?;
    let starts = at(group.cluster(), &partitions, EARLIEST, isolation).await?;
    Ok(ends.iter().all(|(partition, end)| {
        let done = committed.get(partition).and_then(|found| found.as_ref().ok()).map(|found| found.offset);
        done.max(starts.get(partition).copied()).unwrap_or(0) >= *end
    }))
}

//! Finds the mirrors that have deleted records which their source still keeps.
//!
//! Both clusters apply the topic's retention, each to its own segments, so a mirror may well start later than its source.

use std::collections::BTreeMap;
use std::ops::Range;

use klamm_client::admin::ConfigResource;
use klamm_client::{ClientError, Cluster, IsolationLevel, optional};
use klamm_copier::Bounds;
use klamm_copier::cluster_target::settings::{self, Described};
use klamm_types::TopicPartition;

pub(super) type AllBounds = BTreeMap<TopicPartition, Result<Bounds, String>>;

/// The partitions that start later than in the source, with the offsets in between.
pub(super) fn later_starts<'a>(
    copied: &'a AllBounds,
    available: &'a AllBounds,
) -> impl Iterator<Item = (&'a TopicPartition, Range<i64>)> {
    available.iter().filter_map(|(partition, in_source)| {
        let in_source = in_source.as_ref().ok()?;
        let start = copied.get(partition)?.as_ref().ok()?.start;
        (start.min(in_source.end) > in_source.start).then_some((partition, in_source.start..start))
    })
}

/// A message for one partition of each topic whose retention in the source does not explain that.
pub(super) async fn lost_starts(
    target: &Cluster,
    copied: &AllBounds,
    source: &Cluster,
    available: &AllBounds,
) -> Vec<(TopicPartition, String)> {
    let mut lost: Vec<(TopicPartition, String)> = Vec::new();
    for (partition, deleted) in later_starts(copied, available) {
        let start = deleted.end;
        if lost.last().is_some_and(|(it, _)| it.topic == partition.topic) {
            continue;
        }
        // If it cannot be told, the records count as lost.
        if !has_expired(target, source, partition, start).await.unwrap_or(false) {
            let message = format!(
                "{partition} starts at offset {start}, but at {} in the source, which still keeps the records in between; \
                 delete the topic in the target, and mirror it again",
                deleted.start
            );
            lost.push((partition.clone(), message));
        }
    }
    lost
}

/// Whether the source's own retention allows it to delete the records before `offset`.
async fn has_expired(
    target: &Cluster,
    source: &Cluster,
    partition: &TopicPartition,
    offset: i64,
) -> Result<bool, ClientError> {
    let resource = ConfigResource::topic(partition.topic.as_str());
    let in_source = settings::describe(source, &resource).await?;
    let limit = |of: &Described, key: &str| of.number(key).filter(|limit| *limit >= 0);
    let Some(policy) = in_source.cleanup_policy().filter(|policy| policy.delete) else { return Ok(false) };
    if let Some(bytes) = limit(&in_source, "retention.bytes")
        && limit(&settings::describe(target, &resource).await?, "retention.bytes") == Some(bytes)
        // Deleting by size leaves at least the limit, unless the cleaner shrinks the rest.
        && size_of(target, partition).await?.is_none_or(|size| size >= bytes || (size > 0 && policy.compact))
    {
        return Ok(true);
    }
    let Some(retention_ms) = limit(&in_source, "retention.ms") else { return Ok(false) };
    let horizon_ms = source.clock().now_ms().saturating_sub(retention_ms).max(0);
    let found =
        source.offsets_at(std::slice::from_ref(partition), horizon_ms, IsolationLevel::ReadUncommitted).await;
    let first_kept = found.into_values().next().transpose()?.and_then(|found| found.offset);
    Ok(first_kept.is_none_or(|first| first.0 >= offset))
}

/// The bytes of the leader's log. `None` if the client may not describe the cluster.
async fn size_of(cluster: &Cluster, partition: &TopicPartition) -> Result<Option<i64>, ClientError> {
    let (leader, _) = cluster.leader(partition).await?;
    let requested = [(partition.topic.to_string(), vec![partition.partition])].into();
    let directories = optional(cluster.log_dirs(leader, Some(&requested)).await)?.unwrap_or_default();
    Ok(directories.iter().flat_map(|directory| &directory.replicas).map(|replica| replica.size_bytes).max())
}

//! Finds the mirrors that have deleted records which their source still keeps.
//!
//! Both clusters apply the topic's retention, each to its own segments, so a mirror may well start later than its source.

use klamm_client::admin::ConfigResource;
use klamm_client::{ClientError, Cluster, IsolationLevel};
use klamm_copier::cluster_target::settings::{self, Described};
use klamm_types::TopicPartition;

use super::status::AllBounds;

/// A message for one partition of each such topic.
pub(super) async fn lost_starts(
    target: &Cluster,
    copied: &AllBounds,
    source: &Cluster,
    available: &AllBounds,
) -> Vec<(TopicPartition, String)> {
    let mut lost: Vec<(TopicPartition, String)> = Vec::new();
    for (partition, in_source) in available {
        let Some((Ok(copy), Ok(in_source))) = copied.get(partition).map(|copy| (copy, in_source)) else {
            continue;
        };
        let start = copy.start;
        if start.min(in_source.end) <= in_source.start
            || lost.last().is_some_and(|(it, _)| it.topic == partition.topic)
        {
            continue;
        }
        // If it cannot be told, the records count as lost.
        if !has_expired(target, source, partition, start).await.unwrap_or(false) {
            let message = format!(
                "{partition} starts at offset {start}, but at {} in the source, which still keeps the records in between; \
                 delete the topic in the target, and mirror it again",
                in_source.start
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
    if !in_source.effective.get("cleanup.policy").is_some_and(|policy| policy.contains("delete")) {
        return Ok(false);
    }
    if let Some(bytes) = limit(&in_source, "retention.bytes")
        && limit(&settings::describe(target, &resource).await?, "retention.bytes") == Some(bytes)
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

//! What a member does about partitions whose committed offsets have expired or were deleted.

use std::collections::BTreeMap;

use klamm_cli_base::output::warn_directly;
use klamm_client::admin::ConfigResource;
use klamm_client::{Cluster, ClusterMetadata, Committed, Group, IsolationLevel};
use klamm_types::{Collect as _, FutureRecord, TopicPartition, abbreviated_to, suggest};

const RETENTION: &str = "offsets.retention.minutes";
const DEFAULT_RETENTION_MINUTES: i64 = 7 * 24 * 60;
const NAMES_MAX: usize = 5;

/// Takes the partitions out of `missing` whose offsets have expired since this process committed them, and returns those
/// offsets. The group has processed all records below them. An offset that has gone too early to have expired was deleted
/// on purpose, so it only gets a warning.
pub(crate) async fn recover(
    group: &Group,
    missing: &mut Vec<TopicPartition>,
    metadata: &ClusterMetadata,
) -> BTreeMap<TopicPartition, Committed> {
    let mut lost = Vec::new();
    for partition in &*missing {
        if let Some(last) = group.last_commit(partition)
            && metadata.topics.get(partition.topic.as_str()).is_some_and(|topic| topic.id == last.topic_id)
        {
            lost.push((partition.clone(), last));
        }
    }
    if lost.is_empty() {
        return BTreeMap::new();
    }
    let expired_until_ms = expired_until_ms(group).await;
    // Without an id, the topic may have been recreated.
    let (expired, others): (Vec<_>, Vec<_>) =
        lost.into_iter().partition(|(_, last)| last.time_ms <= expired_until_ms && !last.topic_id.is_zero());
    let id = group.id();
    if !expired.is_empty() {
        warn_directly(format_args!(
            "the offsets of group {id} in {} have expired ({RETENTION}); continuing after the last commit of this \
             process, which repeats any records that other members have read since",
            names(expired.iter().map(|(partition, _)| partition))
        ));
    }
    if !others.is_empty() {
        warn_directly(format_args!(
            "the offsets of group {id} in {} were deleted or have expired; starting by auto.offset.reset, so records \
             may be read again or skipped",
            names(others.iter().map(|(partition, _)| partition))
        ));
    }
    let recovered = expired.into_iter().map(|(partition, last)| (partition, last.committed)).collect_map();
    missing.retain(|partition| !recovered.contains_key(partition));
    recovered
}

/// Warns of those of `missing` whose records are so old that an offset can have expired. A group that has expired cannot be
/// told from a new one.
pub(crate) async fn warn_of_possible_expiry(group: &Group, missing: &[TopicPartition]) {
    let mut suspects = missing.to_vec();
    suspects.retain(|partition| group.last_commit(partition).is_none());
    let mut times = first_times(group.cluster(), &suspects).await;
    if times.is_empty() {
        return;
    }
    let expired_until_ms = expired_until_ms(group).await;
    times.retain(|_, time_ms| *time_ms <= expired_until_ms);
    if let Some(first) = times.keys().next() {
        warn_directly(format_args!(
            "group {} has no offsets in {}; if it is not new there, they have expired ({RETENTION}), and records \
             are read again or skipped. {} says where to continue",
            group.id(),
            names(times.keys()),
            suggest!("groups reset {} {}:{} --to TIME", group.id(), first.topic, first.partition)
        ));
    }
}

/// The timestamp of each partition's first record, or 0 if that is in the future: such a record can have any age.
pub(crate) async fn first_times(
    cluster: &Cluster,
    partitions: &[TopicPartition],
) -> BTreeMap<TopicPartition, i64> {
    let found = cluster.offsets_at(partitions, 0, IsolationLevel::ReadUncommitted).await;
    let limit_ms = FutureRecord::limit_ms(cluster.clock().now_ms());
    let earliest_possible = |time_ms: i64| if time_ms > limit_ms { 0 } else { time_ms };
    found
        .into_iter()
        .filter_map(|(partition, found)| Some((partition, earliest_possible(found.ok()?.timestamp_ms?))))
        .collect_map()
}

/// The time of the latest commit that can have expired. Kafka's default stands in for a retention that cannot be read.
pub(crate) async fn expired_until_ms(group: &Group) -> i64 {
    let cluster = group.cluster();
    let configured = async {
        let broker = group.coordinator().await?;
        cluster.configs_of(Some(broker), ConfigResource::broker(broker).only(&[RETENTION])).await
    };
    let configs = cluster.or_warn(RETENTION, configured.await).unwrap_or_default();
    let minutes =
        configs.value(RETENTION).and_then(|it| it.parse().ok()).unwrap_or(DEFAULT_RETENTION_MINUTES);
    cluster.clock().now_ms().saturating_sub(minutes.saturating_mul(60_000))
}

pub(crate) fn names<'a>(partitions: impl ExactSizeIterator<Item = &'a TopicPartition>) -> String {
    abbreviated_to(NAMES_MAX, partitions)
}

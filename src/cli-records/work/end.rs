//! Measures the share group's progress: whether it has finished the records that existed at startup (for `-e`), and how
//! many jobs remain (for the guard).
//!
//! An empty fetch proves nothing, because the partition may be assigned to another member or its leader may still be
//! loading. The group's offsets are used instead.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_client::{ClientError, Group, ShareOffset};
use klamm_protocol::in_flight::InFlight;
use klamm_types::TopicPartition;

/// The interval between two queries of the offsets.
const PAUSE: Duration = Duration::from_millis(200);

/// The partitions not known to be finished, each with its lag excluding delayed records, if the cluster reports it.
pub(super) type Unfinished = Vec<(TopicPartition, Option<i64>)>;

/// Queries the offsets after a pause.
pub(super) async fn unfinished_partitions(
    group: Group,
    ends: BTreeMap<TopicPartition, i64>,
) -> Result<Unfinished, ClientError> {
    group.cluster().clock().wait(PAUSE).await;
    // Without it, delayed records only count as unfinished until the next query.
    let in_flight = group.through(group.cluster().briefly()).in_flight().await.unwrap_or_default();
    let offsets = group.share_offsets().await?;
    let mut open = Unfinished::new();
    for (partition, end) in ends {
        let offset = match offsets.get(&partition) {
            Some(Ok(offset)) => *offset,
            // Assume that nothing has been processed.
            _ => ShareOffset { start: None, lag: Some(end) },
        };
        let is_own =
            |one: &&InFlight| *one.topic == *partition.topic.as_str() && one.partition == partition.partition;
        // Delayed records hold back the start offset.
        let own = in_flight.iter().find(is_own);
        let start = offset.start.max(own.map(|one| one.first_due_offset));
        if start.is_none_or(|start| start < end) && offset.lag.is_none_or(|lag| lag > 0) {
            open.push((partition, offset.lag.map(|lag| lag - own.map_or(0, |one| one.delayed))));
        }
    }
    Ok(open)
}

/// The number of records that are due and unfinished, if the cluster reports it.
pub(super) async fn backlog(group: Group, topic: String) -> Option<u64> {
    let ends = super::setup::ends(group.cluster(), &topic).await.ok()?;
    let open = unfinished_partitions(group, ends).await.ok()?;
    open.into_iter().map(|(_, lag)| lag.map(|lag| u64::try_from(lag).unwrap_or(0))).sum()
}

//! For `-e`, whether the group has finished the records that were there at the start; for the guard, how many are left.
//!
//! An empty fetch does not show that: the partition may be another member's, or its leader still loading. The group's
//! offsets do.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_client::{ClientError, Group, ShareOffset};
use klamm_protocol::in_flight::InFlight;
use klamm_types::TopicPartition;

/// Between two looks at the offsets.
const PAUSE: Duration = Duration::from_millis(200);

/// Partitions that are not known to be finished, each with its lag without delayed records, if the cluster tells it.
pub(super) type Unfinished = Vec<(TopicPartition, Option<i64>)>;

/// Looks after a pause; brokers that are away get the time of one call.
pub(super) async fn unfinished_partitions(
    group: Group,
    ends: BTreeMap<TopicPartition, i64>,
) -> Result<Unfinished, ClientError> {
    let (clock, options) = (group.cluster().clock(), group.cluster().options());
    let deadline = clock.elapsed() + options.api_timeout;
    let (in_flight, offsets) = loop {
        clock.wait(PAUSE).await;
        let in_flight = group.in_flight().await.unwrap_or_default();
        match group.share_offsets().await {
            Err(error) if is_transient(&error) && clock.elapsed() < deadline => {}
            offsets => break (in_flight, offsets?),
        }
    };
    let mut open = Unfinished::new();
    for (partition, end) in ends {
        let offset = match offsets.get(&partition) {
            Some(Ok(offset)) => *offset,
            // Nothing may be done yet.
            _ => ShareOffset { start: None, lag: Some(end) },
        };
        let is_own =
            |one: &&InFlight| *one.topic == *partition.topic.as_str() && one.partition == partition.partition;
        // Delayed records hold the start offset back.
        let own = in_flight.iter().find(is_own);
        let start = offset.start.max(own.map(|one| one.first_due_offset));
        if start.is_none_or(|start| start < end) && offset.lag.is_none_or(|lag| lag > 0) {
            open.push((partition, offset.lag.map(|lag| lag - own.map_or(0, |one| one.delayed))));
        }
    }
    Ok(open)
}

/// How many records of the topic are due and not finished, where the cluster tells.
pub(super) async fn backlog(group: Group, topic: String) -> Option<u64> {
    let ends = super::setup::ends(group.cluster(), &topic).await.ok()?;
    let open = unfinished_partitions(group, ends).await.ok()?;
    open.into_iter().map(|(_, lag)| lag.map(|lag| u64::try_from(lag).unwrap_or(0))).sum()
}

/// Whether another try may get past the error. A broker that has just been replaced may not be known yet.
fn is_transient(error: &ClientError) -> bool {
    error.is_retriable() || matches!(error, ClientError::NoSuchBroker(_))
}

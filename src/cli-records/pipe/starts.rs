//! Looks up the start offsets of newly assigned partitions: the group's committed offsets, or else by
//! `auto.offset.reset`.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::bail;
use klamm_cli_base::transactions::hidden::HighWatermarks;
use klamm_client::admin::LATEST;
use klamm_client::{ConsumerOptions, Group, Topics};
use klamm_protocol::ErrorCode;
use klamm_types::{Collect as _, TopicPartition};

use super::partitions::Start;
use crate::member::{expiry, offsets};
use crate::read::tombstones;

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
    let names: BTreeSet<&str> = partitions.iter().map(|partition| partition.topic.as_str()).collect_set();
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
    expiry::warn_of_possible_expiry(group, &fresh).await;
    let mut known = recovered.clone();
    known.extend(committed.iter().filter_map(|(it, found)| Some((it.clone(), found.clone().ok()?))));
    let untimed = tombstones::check_group(group, partitions, &known, options).await?;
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
            committed: if untimed.contains(partition) { None } else { committed.map(|found| found.offset) },
            end: ends.get(partition).copied(),
            hidden_from: hidden.get(partition).copied(),
        }
    };
    Ok(partitions.iter().map(start).collect())
}

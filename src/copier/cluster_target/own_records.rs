//! Finds out whether a topic of the target has records of its own, which a copy must not replace, or which have replaced
//! copied ones.

use std::ops::Range;

use klamm_client::admin::ConfigResource;
use klamm_client::mirror::MirrorTopic;
use klamm_client::{
    Assignment, Cluster, ConsumeError, Consumer, ConsumerEvent, ConsumerOptions, IsolationLevel,
};
use klamm_record::{BatchRef, DecompressionLimits, Scratch, batches};
use klamm_storage::gaps::lacks_records;
use klamm_types::{Offset, TopicName, TopicPartition, Uuid};

use super::settings;
use crate::PartitionError;

/// Where each partition has to be cut so that a restore can continue after the promotion. `None` if a producer has written
/// since.
pub async fn cuts_to_reopen(
    cluster: &Cluster,
    name: &TopicName,
    present: &MirrorTopic,
) -> Result<Option<Vec<(TopicPartition, Offset)>>, PartitionError> {
    let mut cuts = Vec::new();
    if present.partitions.iter().all(|partition| partition.promotions.is_empty()) {
        return Ok(Some(cuts));
    }
    let is_compacted = is_compacted(cluster, name).await?;
    for ((partition, offsets), described) in
        offsets_of(cluster, name, present).await?.into_iter().zip(&present.partitions)
    {
        let Some(promotion) = described.promotions.last() else {
            // The partition was added since, by a restore or by a user.
            if offsets.end > 0 && !present.state.is_copying() {
                return Ok(None);
            }
            continue;
        };
        let promoted_at = promotion.offset.0;
        if offsets.end <= promoted_at {
            continue;
        }
        let after = promoted_at.max(offsets.start)..offsets.end;
        let is_copied = |batch: &BatchRef<'_>| batch.header.leader_epoch < promotion.leader_epoch;
        let first = find(cluster, &partition, present.id, after, |batch| {
            (is_copied(batch) || !batch.header.is_control()).then(|| is_copied(batch))
        });
        match first.await? {
            // An interrupted run has already continued it.
            Some(true) => {}
            Some(false) => return Ok(None),
            None if offsets.start > promoted_at => return Ok(None),
            // The cleaner may have removed the records that the promotion aborted, and the backup may commit them.
            None if is_compacted => cuts.push((partition, Offset(offsets.start))),
            None => cuts.push((partition, promotion.offset)),
        }
    }
    Ok(Some(cuts))
}

async fn is_compacted(cluster: &Cluster, name: &TopicName) -> Result<bool, PartitionError> {
    let settings = settings::describe(cluster, &ConfigResource::topic(name.as_str())).await?;
    Ok(settings.effective.get("cleanup.policy").is_some_and(|policy| policy.contains("compact")))
}

/// Whether a partition of a compacted topic lacks any of the records at `offsets`.
pub(crate) async fn has_holes(
    cluster: &Cluster,
    partition: &TopicPartition,
    topic_id: Uuid,
    offsets: Range<i64>,
) -> Result<bool, PartitionError> {
    if !is_compacted(cluster, &partition.topic).await? {
        return Ok(false);
    }
    let mut next = Offset(offsets.start);
    let end = Offset(offsets.end);
    let hole = find(cluster, partition, topic_id, offsets, |batch| {
        let previous_end = std::mem::replace(&mut next, batch.header.next_offset());
        (previous_end < end && lacks_records(&batch.header, previous_end)).then_some(())
    });
    Ok(hole.await?.is_some() || next < end)
}

/// Whether a schemas topic has anything but the NOOP records that a registry writes to find its end.
pub(super) async fn has_schemas(
    cluster: &Cluster,
    name: &TopicName,
    present: &MirrorTopic,
) -> Result<bool, PartitionError> {
    let mut scratch = Scratch::new();
    for (partition, offsets) in offsets_of(cluster, name, present).await? {
        let other = |batch: &BatchRef<'_>| (!has_only_noops(batch, &mut scratch)).then_some(());
        if find(cluster, &partition, present.id, offsets, other).await?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

fn has_only_noops(batch: &BatchRef<'_>, scratch: &mut Scratch) -> bool {
    let Ok(mut records) = batch.records(&DecompressionLimits::default(), scratch) else { return false };
    while let Some(record) = records.next() {
        let key =
            record.ok().and_then(|record| serde_json::from_slice::<serde_json::Value>(record.key?).ok());
        if key.is_none_or(|key| key["keytype"] != "NOOP") {
            return false;
        }
    }
    true
}

/// In the order of the partitions.
async fn offsets_of(
    cluster: &Cluster,
    name: &TopicName,
    present: &MirrorTopic,
) -> Result<Vec<(TopicPartition, Range<i64>)>, PartitionError> {
    let partitions: Vec<_> =
        (0..).zip(&present.partitions).map(|(number, _)| TopicPartition::new(name.clone(), number)).collect();
    let mut all = Vec::new();
    for (partition, bounds) in cluster.bounds_of(&partitions).await {
        let (start, end) = bounds?;
        all.push((partition, start.offset.unwrap_or_default().0..end.offset.unwrap_or_default().0));
    }
    Ok(all)
}

/// The first result of `look` for the batches in `offsets`.
async fn find<T>(
    cluster: &Cluster,
    partition: &TopicPartition,
    topic_id: Uuid,
    offsets: Range<i64>,
    mut look: impl FnMut(&BatchRef<'_>) -> Option<T>,
) -> Result<Option<T>, PartitionError> {
    if offsets.is_empty() {
        return Ok(None);
    }
    let assignment = Assignment {
        partition: partition.clone(),
        topic_id,
        start: offsets.start,
        start_epoch: None,
        end: Some(offsets.end),
    };
    let options =
        ConsumerOptions { isolation: IsolationLevel::ReadUncommitted, ..ConsumerOptions::default() };
    let mut consumer = Consumer::start(cluster, &options, vec![assignment]);
    while let Some(event) = consumer.next().await {
        match event {
            ConsumerEvent::Data(fetched) => {
                if let Some(found) =
                    batches(&fetched.batches).map_while(Result::ok).find_map(|batch| look(&batch))
                {
                    return Ok(Some(found));
                }
            }
            ConsumerEvent::Failed(_, ConsumeError::Client(error)) => return Err(error.into()),
            ConsumerEvent::Failed(_, error) => {
                return Err(PartitionError::Permanent(format!("cannot read the target: {error}")));
            }
            _ => {}
        }
    }
    Ok(None)
}

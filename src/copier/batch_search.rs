//! Looks for a batch in a topic of a cluster, whether that is the source or the target.

use std::ops::Range;

use klamm_client::{
    Assignment, Cluster, ConsumeError, Consumer, ConsumerEvent, ConsumerOptions, IsolationLevel,
};
use klamm_record::{BatchRef, DecompressionLimits, Scratch, batches};
use klamm_types::{TopicName, TopicPartition, Uuid};

use crate::PartitionError;

/// Whether a schemas topic has anything but the NOOP records that a registry writes to find its end.
pub(crate) async fn has_schemas(
    cluster: &Cluster,
    name: &TopicName,
    topic_id: Uuid,
    partition_count: usize,
) -> Result<bool, PartitionError> {
    let mut scratch = Scratch::new();
    for (partition, offsets) in offsets_of(cluster, name, partition_count).await? {
        let other = |batch: &BatchRef<'_>| (!has_only_noops(batch, &mut scratch)).then_some(());
        if find(cluster, &partition, topic_id, offsets, other).await?.is_some() {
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
pub(crate) async fn offsets_of(
    cluster: &Cluster,
    name: &TopicName,
    partition_count: usize,
) -> Result<Vec<(TopicPartition, Range<i64>)>, PartitionError> {
    let partitions: Vec<_> =
        (0..).take(partition_count).map(|number| TopicPartition::new(name.clone(), number)).collect();
    let mut all = Vec::new();
    for (partition, bounds) in cluster.bounds_of(&partitions).await {
        let (start, end) = bounds?;
        all.push((partition, start.offset.unwrap_or_default().0..end.offset.unwrap_or_default().0));
    }
    Ok(all)
}

/// The first result of `look` for the batches in `offsets`.
pub(crate) async fn find<T>(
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
                return Err(PartitionError::Permanent(format!("cannot read {partition}: {error}")));
            }
            _ => {}
        }
    }
    Ok(None)
}

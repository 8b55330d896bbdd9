//! Finds out whether a topic of the target has records of its own, which a copy must not replace, or which have replaced
//! copied ones.

use std::ops::Range;

use klamm_client::Cluster;
use klamm_client::admin::ConfigResource;
use klamm_client::mirror::MirrorTopic;
use klamm_record::BatchRef;
use klamm_storage::gaps::lacks_records;
use klamm_types::{Boxed, Offset, TopicName, TopicPartition, Uuid};

use super::settings;
use crate::PartitionError;
use crate::batch_search::{find, offsets_of};

type Cuts = Vec<(TopicPartition, Offset)>;

/// Where each partition has to be cut so that a restore can continue after the promotion. `None` if a producer has written
/// since.
pub fn cuts_to_reopen<'a>(
    cluster: &'a Cluster,
    name: &'a TopicName,
    present: &'a MirrorTopic,
) -> Boxed<'a, Result<Option<Cuts>, PartitionError>> {
    Box::pin(async move {
        let mut cuts = Vec::new();
        if present.partitions.iter().all(|partition| partition.promotions.is_empty()) {
            return Ok(Some(cuts));
        }
        let is_compacted = is_compacted(cluster, name).await?;
        for ((partition, offsets), described) in
            offsets_of(cluster, name, present.partitions.len()).await?.into_iter().zip(&present.partitions)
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
    })
}

/// Whether a partition has a record at any of `offsets`. Markers do not count.
pub fn has_records<'a>(
    cluster: &'a Cluster,
    partition: &'a TopicPartition,
    topic_id: Uuid,
    offsets: Range<Offset>,
) -> Boxed<'a, Result<bool, PartitionError>> {
    Box::pin(async move {
        let found = find(cluster, partition, topic_id, offsets.start.0..offsets.end.0, |batch| {
            let header = &batch.header;
            let is_inside = header.base_offset < offsets.end && offsets.start < header.next_offset();
            (is_inside && header.record_count > 0 && !header.is_control()).then_some(())
        });
        Ok(found.await?.is_some())
    })
}

async fn is_compacted(cluster: &Cluster, name: &TopicName) -> Result<bool, PartitionError> {
    let settings = settings::describe(cluster, &ConfigResource::topic(name.as_str())).await?;
    Ok(settings.cleanup_policy().is_some_and(|policy| policy.compact))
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

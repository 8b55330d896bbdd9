//! The offsets of groups in the topics of a tier. The backup's `__consumer_offsets` has them only as far as its own logs go, and
//! the list of its last run has them as they were.

use klamm_client::admin::LATEST;
use klamm_client::{Committed, ShareOffset};
use klamm_types::{TopicName, TopicPartition};

use super::StoredGroups;

pub(super) fn add(StoredGroups { directory, groups, .. }: &mut StoredGroups) {
    let Some(run) = directory.run_beside_tier() else { return };
    let is_tiered = |topic: &TopicName| directory.tiered_topic(topic).is_some_and(|it| !it.is_former());
    for group in groups.values_mut() {
        group.offsets.retain(|partition, _| !is_tiered(&partition.topic));
        group.share_offsets.retain(|partition, _| !is_tiered(&partition.topic));
    }
    for (name, listed) in &run.groups {
        for it in &listed.offsets {
            let topic = TopicName::new(&it.topic).ok().and_then(|topic| directory.tiered_topic(&topic));
            let Some(topic) = topic
                .filter(|topic| !topic.is_former() && run.catalog.id_of(&it.topic) == Some(topic.tier.id))
            else {
                continue;
            };
            let partition = TopicPartition::new(topic.name.clone(), it.partition);
            let group = groups.entry(name.clone()).or_default();
            if listed.is_share {
                let end = directory.offset_at(&partition, LATEST).ok().and_then(|found| found.offset);
                let lag = end.map(|end| (end.0 - it.offset).max(0));
                group.is_share = true;
                group.share_offsets.insert(partition, Ok(ShareOffset { start: Some(it.offset), lag }));
            } else {
                let (offset, leader_epoch, metadata) = (it.offset, it.leader_epoch, it.metadata.clone());
                group
                    .offsets
                    .insert(partition, Committed { offset, leader_epoch, metadata, ..Committed::default() });
            }
        }
    }
}

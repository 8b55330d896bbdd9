//! Deletes from a mirror's target the group offsets that the source has deleted.
//!
//! Consumers of the target have offsets in the same topics. The target's coordinators therefore mark those that a mirror has
//! written, until something else overwrites them.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::admin::concurrently;
use klamm_client::denial::{is_denial, not_authorized_message};
use klamm_client::{BrokerError, ClientError, Cluster};
use klamm_protocol::ErrorCode;
use klamm_protocol::mirror::is_marked;
use klamm_types::{Collect as _, TopicPartition};

use super::groups::{self, Existing};
use crate::cluster_source::read_group_offsets;
use crate::{Checkpoint, Group, GroupKind, GroupOffset, SkippedItem, SkippedKind};

/// Returns what could not be deleted.
pub(super) async fn delete(target: &Cluster, checkpoint: &Checkpoint) -> Vec<SkippedItem> {
    let Checkpoint { description, report, .. } = checkpoint;
    let unread = description.skipped.iter().filter(|item| item.kind == SkippedKind::Group);
    let unread: BTreeSet<&str> = unread.map(|item| item.name.as_str()).collect_set();
    if unread.contains("") || description.topics.is_empty() {
        return Vec::new();
    }
    // The checkpoint has no offsets for a partition that has stopped.
    let complete = report.partitions.iter().filter(|it| it.complete && it.error.is_none());
    let complete: BTreeSet<TopicPartition> = complete.map(|it| it.topic_partition()).collect_set();
    let in_source: BTreeMap<(&str, TopicPartition), i64> = (description.groups.iter())
        .flat_map(|group| {
            group.offsets.iter().map(|it| ((group.name.as_str(), it.topic_partition()), it.offset))
        })
        .collect_map();
    let mut skipped = Vec::new();
    let mut stale = Vec::new();
    let mut unmarked = Vec::new();
    for group in read_group_offsets(target, &description.topics, &mut skipped).await {
        let source_offset =
            |it: &GroupOffset| in_source.get(&(group.name.as_str(), it.topic_partition())).copied();
        let is_stale =
            |it: &GroupOffset| source_offset(it).is_none() && complete.contains(&it.topic_partition());
        let part = |is_chosen: &dyn Fn(&GroupOffset) -> bool| Group {
            offsets: group.offsets.iter().filter(|it| is_chosen(it)).cloned().collect(),
            ..group.clone()
        };
        if unread.contains(group.name.as_str()) {
            continue;
        }
        if group.kind == GroupKind::Share {
            // Its offsets are deleted for a whole topic.
            stale
                .push(part(&|it| group.offsets.iter().filter(|other| other.topic == it.topic).all(is_stale)));
        } else {
            stale.push(part(&|it| it.is_mirrored && is_stale(it)));
            unmarked.push(part(&|it| !it.is_mirrored && source_offset(it) == Some(it.offset)));
        }
    }
    // An older klamm wrote these. If their group has members, they are the target's own now.
    groups::commit(target, unmarked, Existing::Mark).await;
    skipped.retain(|item| item.is_failure);
    stale.retain(|group| !group.offsets.is_empty());
    let outcomes = concurrently(stale, |group| {
        let target = target.clone();
        async move { delete_of(&target, &group).await.err().map(|error| item(&target, &group, &error)) }
    });
    skipped.extend(outcomes.await.into_iter().flatten());
    skipped
}

async fn delete_of(target: &Cluster, group: &Group) -> Result<(), ClientError> {
    let handle = klamm_client::Group::new(target, &group.name);
    let mut codes = Vec::new();
    if group.kind != GroupKind::Share {
        let partitions: Vec<_> = group.offsets.iter().map(GroupOffset::topic_partition).collect();
        codes.extend(handle.delete_offsets(&partitions).await?.into_values());
    } else if is_marked(&handle.describe_share().await?.unknown_tags) {
        for offsets in group.offsets.chunk_by(|one, other| one.topic == other.topic) {
            codes.push(handle.delete_share_offsets(offsets[0].topic.as_str()).await?);
        }
    }
    Ok(codes.into_iter().try_for_each(|code| BrokerError::check(code.code(), String::new, None))?)
}

fn item(target: &Cluster, group: &Group, error: &ClientError) -> SkippedItem {
    let what = "the source has deleted its offsets, but the target keeps them";
    match error.code() {
        Some(ErrorCode::GroupSubscribedToTopic | ErrorCode::NonEmptyGroup) => SkippedItem::warning(
            SkippedKind::Group,
            &group.name,
            format_args!("{what}, because it has members there"),
        ),
        code if is_denial(code) => {
            let denial = not_authorized_message(target.options(), "delete", &format!("group:{}", group.name));
            SkippedItem::failure(SkippedKind::Group, &group.name, format_args!("{what}: {denial}"))
        }
        _ => SkippedItem::failure(SkippedKind::Group, &group.name, format_args!("{what}: {error}")),
    }
}

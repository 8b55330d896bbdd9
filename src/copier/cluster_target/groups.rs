//! Sets the offsets of groups in a target cluster of any kind. A coordinator rejects that while a group has members.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use klamm_client::admin::{ConfigResource, concurrently};
use klamm_client::{BrokerError, ClientError, Cluster, Committed, ConsumerGroupMetadata};
use klamm_protocol::ErrorCode;
use klamm_types::{Collect as _, Order as _, TopicPartition, suggest};

use super::settings;
use crate::cluster_source::ClusterSource;
use crate::{CopyError, Group, GroupKind, GroupOffset, Selection, SkippedItem, SkippedKind, Source as _};

/// What happens to an offset that a group already has in the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Existing {
    /// It follows the source, even backward, and is marked as a mirror's.
    Mirror,
    /// It is written again, with the mark of a mirror.
    Mark,
    /// It is set, even backward.
    Replace,
    /// It moves only forward: a consumer of the target may have read further.
    Advance,
    Keep,
}

impl Existing {
    fn is_mirrored(self) -> bool {
        matches!(self, Self::Mirror | Self::Mark)
    }

    fn moves(self, present: Option<i64>, desired: i64) -> bool {
        present.is_none_or(|present| match self {
            Self::Mirror | Self::Replace => present != desired,
            Self::Mark => present == desired,
            Self::Advance => present < desired,
            Self::Keep => false,
        })
    }
}

/// Returns what could not be set.
pub async fn commit(cluster: &Cluster, groups: Vec<Group>, existing: Existing) -> Vec<SkippedItem> {
    let groups = groups.into_iter().filter(|group| !group.offsets.is_empty() || !group.settings.is_empty());
    let outcomes = concurrently(groups, |group| {
        let cluster = cluster.clone();
        async move {
            match commit_group(&cluster, &group, existing).await {
                Ok(()) => copy_settings(&cluster, &group, existing).await,
                Err(error) => vec![item(&group, &error, existing)],
            }
        }
    });
    outcomes.await.into_iter().flatten().collect()
}

/// Commits the target's offsets again that equal those of `groups`, so that their retention begins anew. The offsets of
/// share groups do not expire. Returns the first error, other than that a group has members.
pub async fn renew(cluster: &Cluster, groups: &[Group], is_mirrored: bool) -> Result<(), ClientError> {
    let groups: Vec<Group> =
        groups.iter().filter(|it| it.kind != GroupKind::Share && !it.offsets.is_empty()).cloned().collect();
    let outcomes = concurrently(groups, |group| {
        let handle = klamm_client::Group::new(cluster, &group.name);
        async move {
            let mut present = handle.committed(None, false).await?;
            let mut equal = BTreeMap::new();
            for desired in &group.offsets {
                if let Some((partition, Ok(found))) = present.remove_entry(&desired.topic_partition())
                    && found.offset == desired.offset
                {
                    equal.insert(partition, Committed { is_mirrored, ..found });
                }
            }
            for code in
                handle.commit(&ConsumerGroupMetadata::default(), &equal, &BTreeMap::new()).await?.values()
            {
                BrokerError::check(code.code(), || format!("group {}", group.name), None)?;
            }
            Ok::<(), ClientError>(())
        }
    });
    let mut errors = outcomes.await.into_iter().filter_map(Result::err);
    errors.find(|error| !has_members(error)).map_or(Ok(()), Err)
}

/// Renews the offsets in `topics` without a source: either those that a mirror has written, or the others.
pub async fn renew_present(cluster: &Cluster, topics: Selection, is_mirrored: bool) -> Result<(), CopyError> {
    let mut groups = ClusterSource::new(cluster.clone(), topics).without_access().describe().await?.groups;
    for group in &mut groups {
        group.offsets.retain(|offset| offset.is_mirrored == is_mirrored);
    }
    Ok(renew(cluster, &groups, is_mirrored).await?)
}

/// A warning for each group whose offset in the target compares to that in `groups` as `side` says.
pub async fn differing(cluster: &Cluster, groups: &[Group], side: Ordering) -> Vec<String> {
    let found = concurrently(groups.iter().cloned(), |group| {
        let handle = klamm_client::Group::new(cluster, &group.name);
        async move {
            let present = present_offsets(&handle, group.kind).await;
            let present = handle.cluster().or_warn("a group's offsets in the target", present)?;
            group.offsets.iter().find_map(|it| {
                let partition = it.topic_partition();
                let offset = present.get(&partition).filter(|offset| (*offset).cmp(&it.offset) == side)?;
                Some(format!(
                    "group {} stays at offset {offset} of {partition} in the target, although the backup \
                     has it at {}; {} moves it",
                    group.name,
                    it.offset,
                    suggest!(
                        "groups reset {} {}:{} --to {}",
                        group.name,
                        partition.topic,
                        partition.partition,
                        it.offset
                    )
                ))
            })
        }
    });
    found.await.into_iter().flatten().collect()
}

fn has_members(error: &ClientError) -> bool {
    use ErrorCode::{
        IllegalGeneration, NonEmptyGroup, RebalanceInProgress, StaleMemberEpoch, UnknownMemberId,
    };
    matches!(
        error.code(),
        Some(UnknownMemberId | IllegalGeneration | RebalanceInProgress | StaleMemberEpoch | NonEmptyGroup)
    )
}

fn item(group: &Group, error: &ClientError, existing: Existing) -> SkippedItem {
    let kind = SkippedKind::Group;
    let name = &group.name;
    match (has_members(error), existing) {
        (false, _) => SkippedItem::failure(kind, name, error),
        (true, Existing::Mirror | Existing::Replace) => {
            SkippedItem::warning(kind, name, "it has members in the target")
        }
        (true, _) => SkippedItem::failure(
            kind,
            name,
            "it has members in the target; stop them and run the command again, or use '--no-groups'",
        ),
    }
}

async fn commit_group(cluster: &Cluster, group: &Group, existing: Existing) -> Result<(), ClientError> {
    if group.offsets.is_empty() {
        return Ok(());
    }
    let handle = klamm_client::Group::new(&cluster.once(), &group.name);
    // A broker rejects offsets in a topic that it has not learned of yet.
    let attempt = |_| async {
        let present = present_offsets(&handle, group.kind).await?;
        let moves =
            |it: &&GroupOffset| existing.moves(present.get(&it.topic_partition()).copied(), it.offset);
        let offsets: Vec<&GroupOffset> = group.offsets.iter().filter(moves).collect();
        let codes = match group.kind {
            _ if offsets.is_empty() => return Ok(()),
            GroupKind::Share => {
                let mut starts: Vec<_> = offsets.iter().map(|it| (it.topic_partition(), it.offset)).collect();
                starts.order();
                handle.alter_share_offsets(&starts, existing.is_mirrored()).await?
            }
            GroupKind::Consumer | GroupKind::Streams => {
                let offsets =
                    offsets.iter().map(|it| (it.topic_partition(), committed(it, existing))).collect_map();
                handle.commit(&ConsumerGroupMetadata::default(), &offsets, &BTreeMap::new()).await?
            }
        };
        for (partition, code) in codes {
            BrokerError::check(code.code(), || partition.to_string(), None)?;
        }
        Ok(())
    };
    cluster.retrying(attempt).await
}

fn committed(offset: &GroupOffset, existing: Existing) -> Committed {
    let leader_epoch = offset.leader_epoch.unwrap_or(-1);
    Committed {
        offset: offset.offset,
        leader_epoch,
        metadata: offset.metadata.clone(),
        is_mirrored: existing.is_mirrored(),
    }
}

pub async fn present_offsets(
    handle: &klamm_client::Group,
    kind: GroupKind,
) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
    let found = match kind {
        GroupKind::Share => handle.share_offsets().await.map(|all| {
            all.into_iter().filter_map(|(partition, it)| Some((partition, it.ok()?.start?))).collect_map()
        }),
        GroupKind::Consumer | GroupKind::Streams => handle.committed(None, false).await.map(|all| {
            all.into_iter().filter_map(|(partition, it)| Some((partition, it.ok()?.offset))).collect_map()
        }),
    };
    match found {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(BTreeMap::new()),
        found => found,
    }
}

async fn copy_settings(cluster: &Cluster, group: &Group, existing: Existing) -> Vec<SkippedItem> {
    if group.settings.is_empty() {
        return Vec::new();
    }
    let resource = &ConfigResource::group(&group.name);
    let copied = async {
        let present = settings::describe(cluster, resource).await?;
        let desired = group.settings.iter().map(|(key, value)| (key.clone(), Some(value.clone())));
        let desired = desired.filter(|(key, _)| {
            matches!(existing, Existing::Mirror | Existing::Replace) || !present.own.contains_key(key)
        });
        settings::change(cluster, resource, &present.lacking(desired)).await
    };
    copied.await.unwrap_or_else(|error| {
        let keys: Vec<&str> = group.settings.keys().map(String::as_str).collect();
        let name = format!("{} of group {}", keys.join(", "), group.name);
        vec![SkippedItem::warning(SkippedKind::Setting, name, error)]
    })
}

//! Finds what a planned promotion would leave behind in the source: topics without a mirror, and group offsets.

use klamm_cli_base::groups::describe;
use klamm_client::admin::concurrently;
use klamm_client::denial::{is_denial, not_authorized_message};
use klamm_client::{ClientError, Cluster};
use klamm_copier::{Description, Group, GroupOffset, Selection, SkippedItem};
use klamm_types::suggest;

use super::snapshot;

/// A message for each group whose offsets in `mirrors` cannot be copied.
pub(super) async fn stranded_groups(
    target: &Cluster,
    source: &Cluster,
    mirrors: &Selection,
) -> anyhow::Result<Vec<String>> {
    let in_target = snapshot(target, mirrors).await?;
    let in_source = snapshot(source, mirrors).await?;
    let mut messages = with_members(target, &in_target, &in_source).await?;
    if in_source.skipped.iter().any(SkippedItem::is_of_hidden_groups) {
        messages.extend(hidden(source, &in_target, &in_source).await?);
    }
    Ok(messages)
}

/// A message for each group that has offsets only in the target. A mirror deletes only those that it has written, and these
/// may be the target's own, but also be left from a restore or from before a fail-back.
pub(super) async fn groups_of_target(
    target: &Cluster,
    source: &Cluster,
    mirrors: &Selection,
) -> anyhow::Result<Vec<String>> {
    let (in_target, in_source) = tokio::try_join!(snapshot(target, mirrors), snapshot(source, mirrors))?;
    let message = |group: &Group| {
        let own = group.offsets.iter().find(|it| offset_in(&in_source, &group.name, it).is_none())?;
        Some(format!(
            "group {} has offset {} in {} only in the target; if the source has deleted it, use {}",
            group.name,
            own.offset,
            own.topic_partition(),
            suggest!("groups delete {}", group.name)
        ))
    };
    Ok(in_target.groups.iter().filter_map(message).collect())
}

fn group<'a>(description: &'a Description, name: &str) -> Option<&'a Group> {
    let at = description.groups.binary_search_by(|group| group.name.as_str().cmp(name)).ok()?;
    description.groups.get(at)
}

/// What the group of that name has committed in the partition of `like`.
pub(super) fn offset_in(description: &Description, name: &str, like: &GroupOffset) -> Option<i64> {
    let offsets = &group(description, name)?.offsets;
    let at =
        offsets.binary_search_by(|it| (&it.topic, it.partition).cmp(&(&like.topic, like.partition))).ok()?;
    offsets.get(at).map(|found| found.offset)
}

/// A coordinator takes no offsets for a group that has members.
async fn with_members(
    target: &Cluster,
    in_target: &Description,
    in_source: &Description,
) -> Result<Vec<String>, ClientError> {
    let differs = |group: &&Group| {
        group.offsets.iter().any(|it| offset_in(in_target, &group.name, it) != Some(it.offset))
    };
    let names: Vec<String> = in_source.groups.iter().filter(differs).map(|it| it.name.clone()).collect();
    let views = concurrently(names, |name| {
        let target = target.clone();
        async move { describe(&target, &name).await }
    });
    let mut messages = Vec::new();
    for view in views.await {
        if let Some(view) = view?.filter(|view| !view.members.is_empty()) {
            messages.push(format!(
                "group {} has members in the target, so it cannot be given the source's offsets; stop them",
                view.group
            ));
        }
    }
    Ok(messages)
}

/// Asks by name for the target's groups that the source does not list.
async fn hidden(
    source: &Cluster,
    in_target: &Description,
    in_source: &Description,
) -> Result<Vec<String>, ClientError> {
    let with_offsets = in_target.groups.iter().filter(|group| !group.offsets.is_empty());
    let mut names: Vec<String> = with_offsets.map(|group| group.name.clone()).collect();
    names.retain(|name| group(in_source, name).is_none());
    let views = concurrently(names, |name| {
        let source = source.clone();
        async move { (describe(&source, &name).await, name) }
    });
    let mut messages = Vec::new();
    for (view, name) in views.await {
        match view {
            Err(error) if is_denial(error.code()) => {
                let denial = not_authorized_message(source.options(), "describe", &format!("group:{name}"));
                messages.push(format!("the offsets of group {name} cannot be read: in the source, {denial}"));
            }
            other => drop(other?),
        }
    }
    Ok(messages)
}

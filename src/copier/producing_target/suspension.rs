//! Suspends the settings that would delete, reject or restamp a topic's records while they are written.
//!
//! Some clusters take a cleanup policy only at a topic's creation. So a topic is created with its final one, and its retention
//! is off whenever it has another.

use klamm_client::admin::ConfigResource;
use klamm_client::{ClientError, Cluster};
use klamm_config::{CLEANUP_POLICY, CleanupPolicy, deletes_more};
use klamm_types::Collect as _;

use crate::cluster_target::settings::{self, Changes, Described, Settings};
use crate::{CopyError, SkippedItem};

pub(super) const MAX_MESSAGE_BYTES: &str = "max.message.bytes";
const UNLIMITED_MS: &str = "9223372036854775807";
const RETENTION: [(&str, &str); 2] = [("retention.bytes", "-1"), ("retention.ms", "-1")];
const TIMESTAMPS: [(&str, &str); 4] = [
    ("message.timestamp.after.max.ms", UNLIMITED_MS),
    ("message.timestamp.before.max.ms", UNLIMITED_MS),
    ("message.timestamp.difference.max.ms", UNLIMITED_MS),
    ("message.timestamp.type", "CreateTime"),
];

/// What [`end`] gives the keys that a restore changes.
pub(super) fn last_settings(desired: &Settings) -> Changes {
    let suspended = RETENTION.iter().chain(&TIMESTAMPS).map(|(key, _)| *key);
    let keys = suspended.chain([CLEANUP_POLICY, MAX_MESSAGE_BYTES]);
    keys.map(|key| (key.to_owned(), desired.get(key).cloned())).collect_map()
}

/// Applies the `desired` settings that are not suspended. Returns those that the target rejects.
pub(super) async fn begin(
    cluster: &Cluster,
    resource: &ConfigResource,
    present: &Described,
    desired: &Settings,
) -> Result<Vec<SkippedItem>, ClientError> {
    let mut changes: Changes =
        desired.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect_map();
    changes.remove(CLEANUP_POLICY);
    for (key, value) in RETENTION.into_iter().chain(TIMESTAMPS) {
        changes.remove(key);
        if present.effective.get(key).is_some_and(|effective| effective != value) {
            changes.insert(key.to_owned(), Some(value.to_owned()));
        }
    }
    let skipped = apply(cluster, resource, present.lacking(changes)).await?;
    if present.cleanup_policy().is_some_and(|policy| policy.compact) {
        let now = settings::describe(cluster, resource).await?;
        let is_off = |(key, off): &(&str, &str)| now.effective.get(*key).is_none_or(|value| value == off);
        // Otherwise the cleaner runs meanwhile, and removes only what it would remove later.
        if RETENTION.iter().all(is_off) {
            set_policy(cluster, resource, Some("delete")).await?;
        }
    }
    Ok(skipped)
}

/// Applies the [`last_settings`], and returns those that the target rejects. Fails, with retention still off, if that is the policy,
/// and also if the topic is left with a shorter retention.
pub(super) async fn end(
    cluster: &Cluster,
    resource: &ConfigResource,
    last: &Changes,
) -> Result<Vec<SkippedItem>, CopyError> {
    let present = settings::describe(cluster, resource).await?;
    let mut changes = present.lacking(last.clone());
    if let Some(policy) = changes.remove(CLEANUP_POLICY) {
        let desired = policy.as_deref().unwrap_or("delete");
        let CleanupPolicy { compact, delete } = CleanupPolicy::parse(desired);
        // Confluent Cloud refuses the direct step from `delete` to both.
        if compact && delete && present.cleanup_policy().is_some_and(|policy| !policy.compact) {
            set_policy(cluster, resource, Some("compact")).await?;
        }
        if !set_policy(cluster, resource, policy.as_deref()).await? {
            check_policy(&settings::describe(cluster, resource).await?, desired)?;
        }
    }
    let rejected = apply(cluster, resource, changes).await?;
    if !rejected.is_empty() {
        check_retention(&settings::describe(cluster, resource).await?, last)?;
    }
    Ok(rejected)
}

fn check_retention(present: &Described, last: &Changes) -> Result<(), CopyError> {
    if present.cleanup_policy().is_some_and(|policy| !policy.delete) {
        return Ok(());
    }
    for (key, _) in RETENTION {
        if let (Some(kept), Some(Some(desired))) = (present.effective.get(key), last.get(key))
            && deletes_more(key, kept, desired)
        {
            return Err(CopyError::RetentionRefused { key, desired: desired.clone(), kept: kept.clone() });
        }
    }
    Ok(())
}

fn check_policy(present: &Described, desired: &str) -> Result<(), CopyError> {
    let kept = present.effective.get(CLEANUP_POLICY).map_or("delete", String::as_str);
    let lacks_compaction = CleanupPolicy::parse(desired).compact && !CleanupPolicy::parse(kept).compact;
    if lacks_compaction || deletes_more(CLEANUP_POLICY, kept, desired) {
        return Err(CopyError::PolicyRefused { desired: desired.to_owned(), kept: kept.to_owned() });
    }
    Ok(())
}

/// Returns whether the target accepts it.
async fn set_policy(
    cluster: &Cluster,
    resource: &ConfigResource,
    policy: Option<&str>,
) -> Result<bool, ClientError> {
    let change = Changes::from([(CLEANUP_POLICY.to_owned(), policy.map(str::to_owned))]);
    Ok(apply(cluster, resource, change).await?.is_empty())
}

async fn apply(
    cluster: &Cluster,
    resource: &ConfigResource,
    changes: Changes,
) -> Result<Vec<SkippedItem>, ClientError> {
    let skipped = settings::change(cluster, resource, &changes).await?;
    if skipped.is_empty() {
        settings::await_changes(cluster, resource, &changes).await;
    }
    Ok(skipped)
}

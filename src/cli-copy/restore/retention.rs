//! Restored records keep their timestamps, so a topic's retention may delete them as soon as the restore ends.

use std::sync::Arc;

use klamm_config::{
    CLEANUP_POLICY, CleanupPolicy, REMOTE_STORAGE_ENABLE, RETENTION_KEYS, deletes_more, is_true,
};
use klamm_copier::cluster_target::settings::Settings;
use klamm_copier::kafka_default;
use klamm_types::{ByteSize, Offset, duration_of_ms, plural, print_duration, suggest};

use super::{Action, Step};

const RETENTION_MS: &str = "retention.ms";
const RETENTION_BYTES: &str = "retention.bytes";

/// A limit by which the target would delete restored records.
struct Exceeded {
    key: &'static str,
    limit: i64,
    /// What the topic has beyond the limit.
    surplus: String,
}

/// Lifts each limit that would delete restored records, unless the user has `chosen` it. Returns warnings.
pub(super) fn lift(step: &mut Step, chosen: &Settings, now_ms: i64) -> anyhow::Result<Vec<String>> {
    let mut warnings = Vec::new();
    for Exceeded { key, limit, surplus } in exceeded_limits(step, now_ms)? {
        let name = step.stored.name();
        if chosen.contains_key(key) {
            warnings.push(format!(
                "topic {name} has {surplus}, which the target will delete; '--config {key}=-1' keeps them"
            ));
        } else {
            warnings.push(format!(
                "topic {name} has {surplus}, so it gets {key}=-1; {} lets them expire",
                suggest!("configs set topic:{} {}={} --execute", name, key, limit)
            ));
            step.settings.insert(key.to_owned(), "-1".to_owned());
        }
    }
    Ok(warnings)
}

fn exceeded_limits(step: &Step, now_ms: i64) -> anyhow::Result<Vec<Exceeded>> {
    let value = |key: &str| step.settings.get(key).map(String::as_str).or(kafka_default(key));
    let limit = |key: &str| value(key)?.parse::<i64>().ok().filter(|limit| *limit >= 0);
    let mut exceeded = Vec::new();
    if !value(CLEANUP_POLICY).is_some_and(|policy| CleanupPolicy::parse(policy).delete) {
        return Ok(exceeded);
    }
    if let Some(limit) = limit(RETENTION_BYTES) {
        let mut largest = 0_u64;
        for log in &step.stored.logs {
            largest = largest.max(log.size_bytes()?);
        }
        if largest > limit.unsigned_abs() {
            let size = ByteSize(limit.unsigned_abs());
            let surplus = format!("records beyond its retention of {size} a partition");
            exceeded.push(Exceeded { key: RETENTION_BYTES, limit, surplus });
        }
    }
    if let Some(limit) = limit(RETENTION_MS)
        && oldest_timestamp_ms(step, limit)? < now_ms.saturating_sub(limit)
    {
        let age = print_duration(duration_of_ms(limit));
        let surplus = format!("records older than its retention of {age}");
        exceeded.push(Exceeded { key: RETENTION_MS, limit, surplus });
    }
    Ok(exceeded)
}

/// Of the records that a retention of `limit_ms` would newly apply to. Those of an earlier restore go on expiring as they did.
fn oldest_timestamp_ms(step: &Step, limit_ms: i64) -> anyhow::Result<i64> {
    let own = step.present.as_ref().and_then(|present| present.settings.get(RETENTION_MS));
    let present = own.map(String::as_str).or(kafka_default(RETENTION_MS));
    let is_unchanged = present.and_then(|it| it.parse::<i64>().ok()) == Some(limit_ms);
    let mut oldest_ms = i64::MAX;
    for (partition, log) in step.stored.logs.iter().enumerate() {
        let from = step.restored_end(partition).filter(|_| is_unchanged).unwrap_or(Offset::ZERO);
        oldest_ms = oldest_ms.min(log.first_timestamp_ms(from)?.unwrap_or(i64::MAX));
    }
    Ok(oldest_ms)
}

/// A message for each setting of an existing topic by which it deletes what the source kept, unless the user has `given` it.
pub(super) fn stricter_settings(step: &Step, present: &Settings, given: &Settings) -> Vec<String> {
    let stricter = |key: &str| {
        let own = present.get(key).filter(|_| !given.contains_key(key))?;
        let stored = step.stored.topic.setting(key)?;
        deletes_more(key, own, stored).then(|| {
            format!(
                "topic {} has {key}={own} in the target, which deletes more than the backup's {stored}; choose one with \
                 '--config {key}=VALUE'",
                step.stored.name()
            )
        })
    };
    RETENTION_KEYS.into_iter().filter_map(stricter).collect()
}

/// Keeps a topic that has older records than its source from getting settings that would delete them, unless the user has
/// `given` those. Returns warnings.
pub(super) fn keep_older_records(step: &mut Step, given: &Settings) -> Vec<String> {
    let mut warnings = Vec::new();
    for key in RETENTION_KEYS {
        let is_own = step.present.as_ref().is_some_and(|present| present.settings.contains_key(key));
        // The earlier restore has made every other value a setting of the topic.
        let Some((new, default)) = step.settings.get(key).zip(kafka_default(key)) else { continue };
        if is_own || given.contains_key(key) || !deletes_more(key, new, default) {
            continue;
        }
        let name = step.stored.name();
        warnings.push(format!(
            "topic {name} keeps {key}={default}, because the source's value could delete records that only the target has; \
             {} applies it",
            suggest!("configs set topic:{} {}={} --execute", name, key, new)
        ));
        step.settings.insert(key.to_owned(), default.to_owned());
    }
    Arc::make_mut(&mut step.stored).topic.settings = Some(step.settings.clone());
    warnings
}

/// A note if a compacted topic does not get some keys of `--config`.
pub(super) fn kept_compacted<'a>(step: &Step, left_out: impl Iterator<Item = &'a String>) -> Option<String> {
    let keys: Vec<&str> = left_out.map(String::as_str).collect();
    (!keys.is_empty()).then(|| {
        format!("topic {} stays compacted, so it does not get {}", step.stored.name(), keys.join(", "))
    })
}

/// The target would reject the policy of such a topic, and then expire its records.
pub(super) fn compacted_and_tiered(step: &Step) -> Option<String> {
    let is_tiered = step.settings.get(REMOTE_STORAGE_ENABLE).is_some_and(|it| is_true(it));
    (is_tiered && CleanupPolicy::parse(step.settings.get(CLEANUP_POLICY)?).compact).then(|| {
        format!(
            "topic {} is compacted, which a tiered topic cannot be; restore it under another name with '--as', or give up \
             its compaction with '--config {CLEANUP_POLICY}=delete'",
            step.stored.name()
        )
    })
}

/// A warning if the target has deleted records of an earlier restore, which this one does not bring back.
pub(super) fn deleted_since(step: &Step, keeps_offsets: bool) -> Option<String> {
    let present = step
        .present
        .as_ref()
        .filter(|_| matches!(step.action, Action::None | Action::TopUp | Action::Resume))?;
    let mut count = 0;
    for (number, (log, offsets)) in step.stored.logs.iter().zip(&present.offsets).enumerate() {
        let first = if keeps_offsets { log.offsets.start.0 } else { step.inspection.base_of(number)? };
        count += (offsets.start - first).min(log.offsets.end - log.offsets.start).max(0);
    }
    (count > 0).then(|| {
        format!(
            "the target has deleted {} of topic {} since it was restored, or never had them; to get them back, restore it with '--as'",
            plural(count, "record"),
            step.stored.name()
        )
    })
}

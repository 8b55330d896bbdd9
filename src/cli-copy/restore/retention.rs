//! Restored records keep their timestamps, so a topic's retention may delete them as soon as the restore ends.

use klamm_copier::kafka_default;
use klamm_types::{ByteSize, duration_of_ms, print_duration};

use super::plan::Step;

pub(super) const RETENTION_MS: &str = "retention.ms";
const RETENTION_BYTES: &str = "retention.bytes";
const CLEANUP_POLICY: &str = "cleanup.policy";

/// Returns warnings. If not one record would be left, and the user has not chosen the retention, it is lifted.
pub(super) fn check(step: &mut Step, may_lift: bool, now_ms: i64) -> anyhow::Result<Vec<String>> {
    let value = |key: &str| step.settings.get(key).map(String::as_str).or(kafka_default(key));
    let limit = |key: &str| value(key)?.parse::<i64>().ok().filter(|limit| *limit >= 0);
    if !value(CLEANUP_POLICY).is_some_and(|policy| policy.contains("delete")) {
        return Ok(Vec::new());
    }
    let name = step.stored.name();
    let mut warnings = Vec::new();
    if let Some(limit) = limit(RETENTION_BYTES).map(i64::unsigned_abs)
        && step.bytes > limit.saturating_mul(step.stored.logs.len() as u64)
    {
        warnings.push(format!(
            "topic {name} has more than its {RETENTION_BYTES} of {} a partition, so the target will delete its oldest \
             records; '--config {RETENTION_BYTES}=-1' keeps them",
            ByteSize(limit)
        ));
    }
    let Some(limit_ms) = limit(RETENTION_MS) else { return Ok(warnings) };
    let mut oldest = i64::MAX;
    let mut newest = None;
    for log in &step.stored.logs {
        if let Some((first, last)) = log.timestamps()? {
            oldest = oldest.min(first);
            newest = newest.max(Some(last));
        }
    }
    let horizon_ms = now_ms.saturating_sub(limit_ms);
    let retention = print_duration(duration_of_ms(limit_ms));
    if may_lift && newest.is_some_and(|newest| newest < horizon_ms) {
        warnings.push(format!(
            "all records of topic {name} are older than its retention of {retention}, so it gets {RETENTION_MS}=-1; \
             'klamm configs set topic:{name} {RETENTION_MS}={limit_ms}' lets them expire"
        ));
        step.settings.insert(RETENTION_MS.to_owned(), "-1".to_owned());
    } else if oldest < horizon_ms {
        warnings.push(format!(
            "topic {name} has records older than its retention of {retention}, which the target will delete; \
             '--config {RETENTION_MS}=-1' keeps them"
        ));
    }
    Ok(warnings)
}

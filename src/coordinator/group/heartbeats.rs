//! What consumer groups and share groups have in common: members join by heartbeats, and the coordinator assigns.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_config::MemberTimes;
use klamm_metadata::{ConfigResource, ConfigResourceType};
use klamm_protocol::{ErrorCode, Str};

use crate::api::ApiError;
use crate::step::Step;

/// In a heartbeat: the member leaves.
pub(super) const LEAVE: i32 = -1;
/// The most that the length of a text takes in a record.
pub(super) const LENGTH_BYTES_MAX: usize = 3;

/// What is configured for this group alone.
pub(super) fn group_overrides(step: &Step<'_>, group_id: &str) -> Arc<BTreeMap<String, String>> {
    step.image.configs(&ConfigResource::new(ConfigResourceType::Group, group_id))
}

/// How long it is until a target assignment that was made at `computed_ms` may be replaced. 0 stands for none made.
pub(super) fn until_next_target_ms(step: &Step<'_>, times: MemberTimes, computed_ms: i64) -> i64 {
    let interval_ms = i64::from(times.assignment_interval_ms);
    match step.now.wall_ms.saturating_sub(computed_ms) {
        age_ms if computed_ms != 0 && (0..interval_ms).contains(&age_ms) => interval_ms - age_ms,
        // Also where the clock was set back, or the last coordinator's was ahead.
        _ => 0,
    }
}

/// What a member says is written down in one record. One that the log cannot take would cost all groups of its
/// partition their coordinator for a while: it is refused before anything is decided.
pub(super) fn check_record_size(step: &Step<'_>, subscription_bytes: usize) -> Result<(), ApiError> {
    // The rest is for ids, rack, client and the batch's own.
    let limit = step.record_bytes_max / 4 * 3;
    if subscription_bytes <= limit {
        return Ok(());
    }
    let message =
        format!("the member's subscription is too large: {subscription_bytes} bytes, the limit is {limit}");
    Err(ApiError::new(ErrorCode::UnknownServerError, message))
}

pub(super) fn unknown_member(group_id: &str, member_id: &str) -> ApiError {
    let message = format!("group {group_id} has no member {member_id}: it left, or its session has expired");
    ApiError::new(ErrorCode::UnknownMemberId, message)
}

/// In ascending order, each once.
pub(super) fn sorted(mut names: Vec<Str>) -> Box<[Str]> {
    names.sort_unstable();
    names.dedup();
    names.into_boxed_slice()
}

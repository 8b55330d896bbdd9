//! What consumer groups and share groups have in common: members join with heartbeats, and the coordinator assigns.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_config::MemberTimeouts;
use klamm_metadata::{ConfigResource, ConfigResourceType};
use klamm_protocol::{ErrorCode, Str};

use crate::api::ApiError;
use crate::step::Step;

/// The member epoch of a heartbeat that leaves the group.
pub(super) const LEAVE: i32 = -1;
/// The maximum size of a string's length prefix in a record.
pub(super) const LENGTH_BYTES_MAX: usize = 3;

pub(super) fn group_overrides(step: &Step<'_>, group_id: &str) -> Arc<BTreeMap<String, String>> {
    step.image.configs(&ConfigResource::new(ConfigResourceType::Group, group_id))
}

/// The time until a target assignment computed at `computed_ms` may be replaced. 0 for `computed_ms` means none was
/// computed.
pub(super) fn until_next_target_ms(step: &Step<'_>, times: MemberTimeouts, computed_ms: i64) -> i64 {
    let interval_ms = i64::from(times.assignment_interval_ms);
    match step.now.wall_ms.saturating_sub(computed_ms) {
        age_ms if computed_ms != 0 && (0..interval_ms).contains(&age_ms) => interval_ms - age_ms,
        // Also if the clock was set back, or the previous coordinator's clock was ahead.
        _ => 0,
    }
}

/// A member's metadata is written as one record. A record that the log rejects would force a reload of the whole shard,
/// so an oversized subscription is rejected before any state changes.
pub(super) fn check_record_size(step: &Step<'_>, subscription_bytes: usize) -> Result<(), ApiError> {
    // The rest is reserved for ids, rack, client and the batch header.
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

/// Sorts and removes duplicates.
pub(super) fn sorted(mut names: Vec<Str>) -> Box<[Str]> {
    names.sort_unstable();
    names.dedup();
    names.into_boxed_slice()
}

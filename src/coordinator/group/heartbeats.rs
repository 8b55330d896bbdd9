//! What consumer, share and streams groups have in common: members join with heartbeats, and the coordinator assigns.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_config::MemberTimeouts;
use klamm_metadata::{ConfigResource, ConfigResourceType};
use klamm_protocol::{ApiError, ErrorCode, Str};
use klamm_types::Order as _;

use crate::step::Step;
use crate::timers::Timer;

/// The member epoch of a heartbeat that leaves the group.
pub(super) const LEAVE: i32 = -1;
/// The member epoch of a static member that leaves temporarily.
pub(super) const LEAVE_STATIC: i32 = -2;
/// The first version of OffsetCommit that members with epochs may use.
pub(super) const COMMITS_WITH_EPOCHS_FROM: i16 = 9;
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
/// so an oversized part of it is rejected before any state changes.
pub(super) fn check_record_size(step: &Step<'_>, what: &str, bytes: usize) -> Result<(), ApiError> {
    // The rest is reserved for ids, rack, client and the batch header.
    let limit = step.record_bytes_max / 4 * 3;
    if bytes <= limit {
        return Ok(());
    }
    let message = format!("the member's {what} is too large: {bytes} bytes, the limit is {limit}");
    Err(ApiError::new(ErrorCode::UnknownServerError, message))
}

pub(super) fn unknown_member(group_id: &str, member_id: &str) -> ApiError {
    let message = format!("group {group_id} has no member {member_id}: it left, or its session has expired");
    ApiError::new(ErrorCode::UnknownMemberId, message)
}

pub(super) fn invalid_request(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// Checks the ids and the member epoch of a heartbeat in themselves. `None` is an id that may be missing.
pub(super) fn check_ids(
    group_id: &Str,
    member_id: Option<&Str>,
    instance_id: Option<&Str>,
    rack_id: Option<&Str>,
    epoch: i32,
) -> Result<(), ApiError> {
    let ids = [
        ("MemberId", member_id),
        ("GroupId", Some(group_id)),
        ("InstanceId", instance_id),
        ("RackId", rack_id),
    ];
    match ids.iter().find(|(_, id)| id.is_some_and(|id| id.trim().is_empty())) {
        Some((field, _)) => Err(invalid_request(format!("{field} is empty"))),
        None if epoch == LEAVE_STATIC && instance_id.is_none() => {
            Err(invalid_request("MemberEpoch -2 needs an InstanceId"))
        }
        None if epoch < LEAVE_STATIC => Err(invalid_request("MemberEpoch must not be below -2")),
        None => Ok(()),
    }
}

/// `key` is the setting that limits the group to `max` members.
pub(super) fn check_size(key: &str, max: usize, size: usize, is_member: bool) -> Result<(), ApiError> {
    if size >= max && !is_member {
        return Err(ApiError::new(
            ErrorCode::GroupMaxSizeReached,
            format!("the group is full: {key} is {max}"),
        ));
    }
    Ok(())
}

/// Checks that this member is the holder of the instance id.
pub(super) fn check_instance_holder(
    holder: Option<&Str>,
    member_id: &str,
    instance_id: &str,
) -> Result<(), ApiError> {
    match holder {
        Some(holder) if holder == member_id => Ok(()),
        Some(holder) => {
            let message = format!("instance id {instance_id} now belongs to {holder}, not to {member_id}");
            Err(ApiError::new(ErrorCode::FencedInstanceId, message))
        }
        None => {
            Err(ApiError::new(ErrorCode::UnknownMemberId, format!("no member has instance id {instance_id}")))
        }
    }
}

pub(super) fn unreleased_instance(member_id: &str, instance_id: &str, holder: &str) -> ApiError {
    let message = format!(
        "Static member {member_id} with instance id {instance_id} cannot join the group because the instance id is \
         owned by {holder} member."
    );
    ApiError::new(ErrorCode::UnreleasedInstanceId, message)
}

/// An older epoch is accepted only if the member's last response was lost: it sends the previous epoch and owns only
/// what is still assigned to it.
pub(super) fn check_epoch(
    epoch: i32,
    known: i32,
    previous: i32,
    owns_only_assigned: impl FnOnce() -> bool,
) -> Result<(), ApiError> {
    if epoch == 0 || epoch == known || (epoch < known && epoch == previous && owns_only_assigned()) {
        return Ok(());
    }
    let how = if epoch > known { "greater" } else { "smaller" };
    let message = format!(
        "The member has a {how} member epoch ({epoch}) than the one known by the group coordinator ({known}). The \
         member must abandon all its partitions and rejoin."
    );
    Err(ApiError::new(ErrorCode::FencedMemberEpoch, message))
}

/// The error for a member whose state was written by a newer Kafka, unless it owns nothing.
pub(super) fn unknown_state() -> ApiError {
    let message = "the member's stored state is unknown; it must give up its assignment and rejoin";
    ApiError::new(ErrorCode::FencedMemberEpoch, message)
}

pub(super) fn cancel_timers(step: &mut Step<'_>, group_id: &Str, member_id: &Str) {
    for timer in [Timer::Session, Timer::Rebalance, Timer::Rejoin, Timer::Resync] {
        step.timers.cancel(group_id, timer(member_id.clone()));
    }
}

/// Sorts and removes duplicates.
pub(super) fn sorted(mut names: Vec<Str>) -> Box<[Str]> {
    names.order();
    names.dedup();
    names.into_boxed_slice()
}

//! The statuses that tell a member why its group is not ready.

use std::fmt::Display;

use klamm_protocol::messages::streams_group_heartbeat_response::Status;
use klamm_types::abbreviated_to;

pub(super) const STALE_TOPOLOGY: i8 = 0;
pub(super) const MISSING_SOURCE_TOPICS: i8 = 1;
pub(super) const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
/// The status code of a streams group whose internal topics are yet to be created.
pub const MISSING_INTERNAL_TOPICS: i8 = 3;
pub(super) const SHUTDOWN_APPLICATION: i8 = 4;
pub(super) const ASSIGNMENT_DELAYED: i8 = 5;
pub(super) const MISSING_CLIENT_TAGS: i8 = 6;
/// How many items a status detail names.
const NAMED_MAX: usize = 3;

pub(super) fn status(status_code: i8, detail: String) -> Status {
    Status { status_code, status_detail: detail.into(), ..Status::default() }
}

/// The first few items, and the number of the others, for a status detail.
pub fn summarize(items: impl ExactSizeIterator<Item = impl Display>) -> String {
    abbreviated_to(NAMED_MAX, items)
}

//! The interface between the membership state machines ([`super::classic`], [`super::reconciling`]), which perform no
//! I/O, and the driver.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use klamm_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use klamm_protocol::messages::heartbeat_request::HeartbeatRequest;
use klamm_protocol::messages::heartbeat_response::HeartbeatResponse;
use klamm_protocol::messages::join_group_request::JoinGroupRequest;
use klamm_protocol::messages::join_group_response::JoinGroupResponse;
use klamm_protocol::messages::leave_group_request::LeaveGroupRequest;
use klamm_protocol::messages::sync_group_request::SyncGroupRequest;
use klamm_protocol::messages::sync_group_response::SyncGroupResponse;
use klamm_types::{Backoff, Uuid};

use super::{ConsumerGroupMetadata, MembershipError};
use crate::assignor::{PartitionCounts, PartitionKey};
use crate::error::ClientError;
use crate::options::waits::REPORT_FAILURES_AFTER;

/// How long a member waits for a permission that may still be granted.
const DENIAL_TIMEOUT: Duration = Duration::from_secs(60);

/// The driver's next action.
#[derive(Debug)]
pub(super) enum Step {
    /// Send this and pass the result to [`Protocol::on_response`]. Only one is in flight at a time.
    Send(Box<Call>),
    /// Notify the application.
    Notify(Notification),
    /// Wait for an input, or until this time.
    Wait(Option<Duration>),
    /// The membership has failed permanently.
    Fail(MembershipError),
}

/// An event for the application. It confirms a [`Notification::Revoke`] through [`Protocol::released`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Notification {
    /// Partitions added to the assignment; empty if a rebalance completed without adding any.
    Assigned(Vec<PartitionKey>),
    Revoke(Vec<PartitionKey>),
    Lost(Vec<PartitionKey>),
}

/// A request to the coordinator, or a metadata lookup.
#[derive(Debug, PartialEq)]
pub(super) enum Call {
    Join(JoinGroupRequest),
    Sync(SyncGroupRequest),
    Heartbeat(HeartbeatRequest),
    Reconcile(ConsumerGroupHeartbeatRequest),
    /// Look up the partition counts of these topics.
    PartitionCounts(Vec<Arc<str>>),
    /// Look up the names of these topic ids.
    Names(Vec<Uuid>),
}

#[derive(Debug)]
pub(super) enum Response {
    Join(JoinGroupResponse),
    Sync(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    Reconcile(ConsumerGroupHeartbeatResponse),
    PartitionCounts(PartitionCounts),
    Names(BTreeMap<Uuid, Arc<str>>),
}

#[derive(Debug, PartialEq)]
pub(super) enum LeaveRequest {
    Classic(LeaveGroupRequest),
    Reconciling(ConsumerGroupHeartbeatRequest),
}

/// The member side of a group protocol.
pub(super) trait Protocol: Send {
    fn next(&mut self, now: Duration) -> Step;

    /// Handles the result of the last call.
    fn on_response(&mut self, now: Duration, response: Result<Response, ClientError>);

    /// The application has finished revoking partitions.
    fn released(&mut self, now: Duration);

    /// Makes the next heartbeat due.
    fn heartbeat_now(&mut self, now: Duration);

    fn common(&mut self) -> &mut Common;

    /// Topics outside the subscription whose partition counts this member must monitor, as the group leader.
    fn watched(&self) -> Vec<Arc<str>>;

    /// Updates the subscribed topics, and the partition counts of subscribed and watched topics.
    fn subscribed(&mut self, now: Duration, topics: &BTreeSet<Arc<str>>, layout: &PartitionCounts);

    /// Leaves the group because the application exceeded `max.poll.interval.ms`.
    fn pause(&mut self) -> Option<LeaveRequest>;

    /// Rejoins after a pause.
    fn resume(&mut self, now: Duration);

    /// The request for leaving; `None` if not a member, or if a static member stays.
    fn leave_request(&self) -> Option<LeaveRequest>;

    /// The current member id and generation, for committing offsets.
    fn identity(&self) -> ConsumerGroupMetadata;
}

/// State common to both protocols: pending notifications and failures.
#[derive(Debug, Default)]
pub(super) struct Common {
    pub(super) notifications: VecDeque<Notification>,
    pub(super) failed: Option<MembershipError>,
    pub(super) is_in_flight: bool,
    pub(super) backoff: Backoff,
    /// How long errors that may pass are retried; `None` is for ever.
    pub(super) timeout: Option<Duration>,
    failures: u32,
    failing_since: Option<Duration>,
    /// The last error, once the failures have lasted long enough to tell the user. The driver takes it.
    pub(super) unreported: Option<ClientError>,
    is_reported: bool,
}

impl Common {
    pub(super) fn new(backoff: Backoff) -> Self {
        Self { backoff, ..Default::default() }
    }

    /// The step that takes priority over the protocol's own, if any.
    pub(super) fn first(&mut self) -> Option<Step> {
        if let Some(notifications) = self.notifications.pop_front() {
            return Some(Step::Notify(notifications));
        }
        if let Some(error) = self.failed.clone() {
            return Some(Step::Fail(error));
        }
        self.is_in_flight.then_some(Step::Wait(None))
    }

    pub(super) fn send(&mut self, call: Call) -> Step {
        self.is_in_flight = true;
        Step::Send(Box::new(call))
    }

    pub(super) fn succeeded(&mut self) {
        self.failures = 0;
        self.failing_since = None;
        self.is_reported = false;
    }

    /// Counts a failure and returns the time of the retry. Lasting failures end the membership.
    pub(super) fn after_failure(&mut self, now: Duration, error: ClientError) -> Duration {
        self.failures = self.failures.saturating_add(1);
        let lasted = now.saturating_sub(*self.failing_since.get_or_insert(now));
        let timeout = if error.is_retriable() { self.timeout } else { Some(DENIAL_TIMEOUT) };
        if matches!(error, ClientError::Unreachable { .. })
            || timeout.is_some_and(|timeout| lasted >= timeout)
        {
            self.failed = Some(error.into());
        } else if lasted >= REPORT_FAILURES_AFTER && !std::mem::replace(&mut self.is_reported, true) {
            self.unreported = Some(error);
        }
        now + self.backoff.after(self.failures)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_patient_member_outlasts_any_absence_of_its_brokers() {
        let absent =
            ClientError::NoBroker { bootstrap: String::new(), why: String::new(), after: Duration::ZERO };
        for timeout in [None, Some(Duration::from_secs(60))] {
            let mut common = Common { timeout, ..Common::default() };
            let mut reports = 0;
            for seconds in [0, 30, 59, 60] {
                assert!(common.failed.is_none());
                common.after_failure(Duration::from_secs(seconds), absent.clone());
                reports += common.unreported.take().iter().count();
            }
            assert_eq!((common.failed.is_some(), reports), (timeout.is_some(), 1));
        }
    }
}

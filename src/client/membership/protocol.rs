//! What a membership protocol asks of the world and is told by it. The protocols decide ([`super::classic`],
//! [`super::reconciling`]); the driver does.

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
use klamm_types::Uuid;

use super::assignor::{PartitionCounts, PartitionKey};
use super::{Identity, MembershipError};
use crate::error::ClientError;
use crate::options::Backoff;

/// After so many failures in a row of a kind that may pass, the group is given up: a minute or so.
const FAILURES_MAX: u32 = 60;

/// What is to be done next.
#[derive(Debug)]
pub(super) enum Step {
    /// To be asked; the answer comes back through [`Protocol::on_response`]. One at a time.
    Send(Box<Call>),
    /// The reader is to be told.
    Notify(Notification),
    /// Nothing before this time, unless something comes.
    Wait(Option<Duration>),
    /// The membership has failed for good.
    Fail(MembershipError),
}

/// What the reader is told. After [`Notification::Revoke`] it says when it has let go.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Notification {
    /// These come to what is read already; none where the group has settled without more for this member.
    Assigned(Vec<PartitionKey>),
    Revoke(Vec<PartitionKey>),
    Lost(Vec<PartitionKey>),
}

/// What is asked.
#[derive(Debug, PartialEq)]
pub(super) enum Call {
    Join(JoinGroupRequest),
    Sync(SyncGroupRequest),
    Heartbeat(HeartbeatRequest),
    Reconcile(ConsumerGroupHeartbeatRequest),
    /// How many partitions these topics have.
    PartitionCounts(Vec<Arc<str>>),
    /// What the topics of these ids are called.
    Names(Vec<Uuid>),
}

/// What came back.
#[derive(Debug)]
pub(super) enum Response {
    Join(JoinGroupResponse),
    Sync(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    Reconcile(ConsumerGroupHeartbeatResponse),
    PartitionCounts(PartitionCounts),
    Names(BTreeMap<Uuid, Arc<str>>),
}

/// How a member says goodbye.
#[derive(Debug, PartialEq)]
pub(super) enum LeaveRequest {
    Classic(LeaveGroupRequest),
    Reconciling(ConsumerGroupHeartbeatRequest),
}

/// A membership protocol, from a member's side.
pub(super) trait Protocol: Send {
    /// What to do now.
    fn next(&mut self, now: Duration) -> Step;

    /// The answer to the last question, or why there is none.
    fn on_response(&mut self, now: Duration, answer: Result<Response, ClientError>);

    /// The reader has let go of what it was told to give up.
    fn released(&mut self, now: Duration);

    /// From now on failures that may pass never end the membership.
    fn retry_forever(&mut self);

    /// Topics beyond the subscription whose partitions this member must keep an eye on.
    fn watched(&self) -> Vec<Arc<str>>;

    /// What is subscribed to by name, and how many partitions that and what is watched have now.
    fn subscribed(&mut self, now: Duration, topics: &BTreeSet<Arc<str>>, layout: &PartitionCounts);

    /// The reader has not come back for too long: others shall have its partitions.
    fn pause(&mut self) -> Option<LeaveRequest>;

    /// The reader is back.
    fn resume(&mut self, now: Duration);

    /// How to leave for good; `None` where there is nothing to leave, or a static member stays.
    fn leave_request(&self) -> Option<LeaveRequest>;

    /// Under what name offsets may be committed now.
    fn identity(&self) -> Identity;
}

/// What both protocols keep alike: what is to be told, and how patience runs out.
#[derive(Debug, Default)]
pub(super) struct Common {
    pub(super) notifications: VecDeque<Notification>,
    pub(super) failed: Option<MembershipError>,
    pub(super) is_in_flight: bool,
    pub(super) backoff: Backoff,
    pub(super) is_patient: bool,
    failures: u32,
}

impl Common {
    pub(super) fn new(backoff: Backoff) -> Self {
        Self { backoff, ..Default::default() }
    }

    /// What comes before anything the protocol wants.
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
    }

    /// When to try again after one more failure; gives up after too many.
    pub(super) fn after_failure(&mut self, now: Duration, error: ClientError) -> Duration {
        self.failures = self.failures.saturating_add(1);
        if self.failures >= FAILURES_MAX && !(self.is_patient && error.is_retriable()) {
            self.failed = Some(error.into());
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
        for is_patient in [false, true] {
            let mut common = Common { is_patient, ..Common::default() };
            for _ in 0..2 * FAILURES_MAX {
                common.after_failure(Duration::ZERO, absent.clone());
            }
            assert_eq!(common.failed.is_none(), is_patient);
        }
    }
}

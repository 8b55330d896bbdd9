//! A share group member's heartbeats and assignment.

use std::collections::BTreeSet;
use std::time::Duration;

use klamm_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use klamm_protocol::messages::share_group_heartbeat_response::ShareGroupHeartbeatResponse;
use klamm_protocol::{ErrorCode, Str};

use super::locks::PartitionId;
use crate::{BrokerError, ClientError, Group};

/// The epochs with which a member joins and leaves.
pub(super) const JOIN: i32 = 0;
pub(super) const LEAVE: i32 = -1;
/// A member without partitions heartbeats early, at intervals that grow by this much, because its first assignment
/// arrives soon after it joins.
const INITIAL_INTERVAL: Duration = Duration::from_millis(20);

/// The member's state after its last heartbeat.
#[derive(Clone)]
pub(super) struct Member {
    pub(super) group: Group,
    pub(super) id: Str,
    pub(super) rack: Option<Str>,
    pub(super) topics: Vec<Str>,
    pub(super) epoch: i32,
    pub(super) assigned: BTreeSet<PartitionId>,
    /// The delay until the next heartbeat.
    pub(super) pause: Duration,
}

impl Member {
    /// Sends a heartbeat and returns the new state. Each one carries the full subscription, so a lost response does no
    /// harm.
    pub(super) async fn heartbeat(mut self) -> Result<Self, ClientError> {
        let request = |_| ShareGroupHeartbeatRequest {
            group_id: self.group.id().into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rack_id: self.rack.clone(),
            subscribed_topic_names: Some(self.topics.clone()),
            ..Default::default()
        };
        let code = |response: &ShareGroupHeartbeatResponse| response.error_code;
        let response = self.group.call(request, i16::MAX, code).await?;
        let is_forgotten = matches!(
            ErrorCode::from_wire(response.error_code),
            ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch | ErrorCode::GroupIdNotFound
        );
        if is_forgotten && self.epoch != JOIN {
            return Ok(Self { epoch: JOIN, assigned: BTreeSet::new(), pause: Duration::ZERO, ..self });
        }
        let about = || format!("group {}", self.group.id());
        BrokerError::check(response.error_code, about, response.error_message.as_deref())?;
        if let Some(assignment) = &response.assignment {
            self.assigned.clear();
            for topic in &assignment.topic_partitions {
                self.assigned.extend(topic.partitions.iter().map(|&number| (topic.topic_id, number)));
            }
        }
        let interval = Duration::from_millis(response.heartbeat_interval_ms.try_into().unwrap_or(0))
            .max(INITIAL_INTERVAL);
        let pause =
            if self.assigned.is_empty() { interval.min(self.pause + INITIAL_INTERVAL) } else { interval };
        Ok(Self { epoch: response.member_epoch, pause, ..self })
    }
}

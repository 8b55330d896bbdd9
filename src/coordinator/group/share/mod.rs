//! A share group (KIP-932): its members and their assignment. The delivery state of records belongs to the partition
//! leaders and the share coordinators.
//!
//! The epochs are those of a consumer group. Several members may consume one partition, so there is no revocation: a
//! member gets its target assignment with its next heartbeat. A partition is assigned only after its share coordinator
//! has initialized its state.
//!
//! | module | contents |
//! |---|---|
//! | `heartbeat` | joining, heartbeats, leaving |
//! | `target` | the group epoch and the target assignment |
//! | `partition_metadata` | which partitions have state |
//! | `state_tasks` | requests to share coordinators and their results |
//! | `offsets` | altering and deleting share group offsets |
//! | `describe` | ShareGroupDescribe |
//! | `records`, `replay` | state to records and back |

mod describe;
mod heartbeat;
mod invariants;
mod offsets;
mod partition_metadata;
mod records;
mod replay;
mod state_tasks;
mod target;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use klamm_config::MemberTimeouts;
use klamm_protocol::{ApiError, ErrorCode, Str};
use partition_metadata::PartitionMetadata;
use state_tasks::{PendingTask, Retry};

use super::counts::Counts;
use super::heartbeats::group_overrides;
use super::{Group, State, metadata_hash};
use crate::assignor::Partitions;
use crate::group::memory;
use crate::step::Step;

/// Fields that are stored in records change only by applying records.
#[derive(Debug)]
pub struct ShareGroup {
    id: Str,
    group_epoch: i32,
    metadata_hash: i64,
    assignment_epoch: i32,
    assignment_timestamp_ms: i64,
    members: BTreeMap<Str, Member>,
    targets: BTreeMap<Str, Partitions>,
    /// The topics that members subscribe to.
    topics: Counts,
    partition_metadata: PartitionMetadata,
    /// Whether `klamm mirror` has set its offsets last, and no member has joined since.
    is_mirrored: bool,
    /// The metadata hash must be recomputed. This and the following fields are in memory only.
    metadata_is_stale: bool,
    pending_task: Option<PendingTask>,
    retry: Retry,
    /// The highest state epoch known to have been used by an earlier group with this id.
    used_epoch: i32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Member {
    metadata: MemberMetadata,
    current_assignment: CurrentAssignment,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct MemberMetadata {
    rack_id: Option<Str>,
    client_id: Str,
    client_host: Str,
    /// Sorted, without duplicates.
    topics: Box<[Str]>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct CurrentAssignment {
    epoch: i32,
    /// A member whose last response was lost still sends this epoch.
    previous_epoch: i32,
    assigned: Partitions,
}

impl ShareGroup {
    fn new(id: Str) -> Self {
        Self {
            id,
            group_epoch: 1,
            metadata_hash: metadata_hash::EMPTY,
            assignment_epoch: 1,
            assignment_timestamp_ms: 0,
            members: BTreeMap::new(),
            targets: BTreeMap::new(),
            topics: Counts::default(),
            partition_metadata: PartitionMetadata::default(),
            is_mirrored: false,
            metadata_is_stale: true,
            pending_task: None,
            retry: Retry::default(),
            used_epoch: 0,
        }
    }

    pub fn state_name(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }

    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(super) fn assignment_bytes(&self) -> usize {
        let topics: usize = self.members.values().map(|member| member.metadata.topics.len()).sum();
        topics * memory::SUBSCRIBED_TOPIC_BYTES
    }

    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        self.topics.of(topic) > 0
    }

    /// The partitions that have state.
    pub fn initialized(&self) -> Partitions {
        self.partition_metadata.initialized()
    }

    fn topic_names(&self) -> impl Iterator<Item = &Str> {
        self.topics.iter().map(|(name, _)| name)
    }

    fn times(&self, step: &Step<'_>) -> MemberTimeouts {
        step.settings.share.member_timeouts(&group_overrides(step, &self.id))
    }
}

impl State {
    pub(crate) fn share_group(&mut self, group_id: &str) -> Result<&mut ShareGroup, ApiError> {
        let message = match self.groups.get_mut(group_id) {
            Some(Group::Share(group)) => return Ok(group),
            Some(other) => format!("{group_id} is a {} group, not a share group", other.group_type().name()),
            None => format!("share group {group_id} does not exist"),
        };
        Err(ApiError::new(ErrorCode::GroupIdNotFound, message))
    }

    /// Creates the group if the id is unused. The caller must then write a record for it.
    fn share_group_or_new(&mut self, group_id: &Str) -> Result<&mut ShareGroup, ApiError> {
        if !self.groups.contains_key(group_id) {
            let group =
                ShareGroup { used_epoch: self.deleted_share_epoch, ..ShareGroup::new(group_id.detached()) };
            self.groups.insert(group.id.clone(), Group::Share(Box::new(group)));
        }
        self.share_group(group_id)
    }

    /// Checks that the partition metadata record still fits with these topics added.
    fn check_partition_metadata_size<'a>(
        &mut self,
        step: &Step<'_>,
        group_id: &str,
        topics: impl Iterator<Item = &'a Str>,
    ) -> Result<(), ApiError> {
        match self.share_group(group_id) {
            Ok(group) => group.partition_metadata.check_record_size(step, topics),
            Err(_) => PartitionMetadata::default().check_record_size(step, topics),
        }
    }
}

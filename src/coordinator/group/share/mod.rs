//! A share group (KIP-932): its members, and who reads which partitions. What became of each record is with the
//! partitions' leaders and the share coordinators.
//!
//! The epochs are those of a consumer group. Several members may read one partition, so nobody waits for another to give
//! it back: a member has its target with its next heartbeat. A partition is assigned only after its share coordinator has
//! initialised its state.
//!
//! | file | what it is |
//! |---|---|
//! | `heartbeat` | join, stay a member, leave |
//! | `target` | the group epoch, and who should read what |
//! | `partition_metadata` | which partitions have state |
//! | `state_tasks` | what share coordinators are asked, and what follows from their answers |
//! | `offsets` | state that administrators set or delete |
//! | `describe` | a group as it stands |
//! | `records`, `replay` | state to records and back |

mod describe;
mod heartbeat;
mod offsets;
mod partition_metadata;
mod records;
mod replay;
mod state_tasks;
mod target;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use klamm_config::MemberTimes;
use klamm_protocol::{ErrorCode, Str};
use partition_metadata::PartitionMetadata;
use state_tasks::{PendingTask, Retry};
pub use state_tasks::{StateChange, StateErrand, StateReport};

use super::counts::Counts;
use super::heartbeats::group_overrides;
use super::{Group, metadata_hash};
use crate::api::ApiError;
use crate::assignor::Partitions;
use crate::state::State;
use crate::step::Step;

/// A share group. What is in records changes only by records.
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
    /// Its topics are to be looked at again. This and the following are not in records.
    metadata_is_stale: bool,
    pending_task: Option<PendingTask>,
    retry: Retry,
    /// The highest state epoch that is known to have been used under this id, by an earlier group.
    used_epoch: i32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Member {
    metadata: MemberMetadata,
    current_assignment: CurrentAssignment,
}

/// What a member said of itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct MemberMetadata {
    rack_id: Option<Str>,
    client_id: Str,
    client_host: Str,
    /// In ascending order, each once.
    topics: Box<[Str]>,
}

/// What a member was told.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct CurrentAssignment {
    epoch: i32,
    /// A member whose answer was lost still says this one.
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
            metadata_is_stale: true,
            pending_task: None,
            retry: Retry::default(),
            used_epoch: 0,
        }
    }

    /// Its state, as Kafka names it.
    #[must_use]
    pub fn state_name(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }

    /// How many members there are.
    #[must_use]
    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    /// Whether a member reads this topic.
    #[must_use]
    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        self.topics.of(topic) > 0
    }

    /// The partitions that have state.
    #[must_use]
    pub fn initialized(&self) -> Partitions {
        self.partition_metadata.initialized()
    }

    fn topic_names(&self) -> impl Iterator<Item = &Str> {
        self.topics.iter().map(|(name, _)| name)
    }

    fn times(&self, step: &Step<'_>) -> MemberTimes {
        step.settings.share.member_times(&group_overrides(step, &self.id))
    }
}

impl State {
    /// The share group of this id.
    pub(crate) fn share_group(&mut self, group_id: &str) -> Result<&mut ShareGroup, ApiError> {
        let message = match self.groups.get_mut(group_id) {
            Some(Group::Share(group)) => return Ok(group),
            Some(other) => format!("{group_id} is a {} group, not a share group", other.group_type().name()),
            None => format!("share group {group_id} does not exist"),
        };
        Err(ApiError::new(ErrorCode::GroupIdNotFound, message))
    }

    /// The share group of this id, made where the id is free. The caller then writes a record of it.
    fn share_group_or_new(&mut self, group_id: &Str) -> Result<&mut ShareGroup, ApiError> {
        if !self.groups.contains_key(group_id) {
            let group =
                ShareGroup { used_epoch: self.deleted_share_epoch, ..ShareGroup::new(group_id.detached()) };
            self.groups.insert(group.id.clone(), Group::Share(Box::new(group)));
        }
        self.share_group(group_id)
    }

    /// Whether the group's record of its partitions has room for those of these topics too.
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

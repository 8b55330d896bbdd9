//! A member of a streams group. Each stream thread is one; the threads of an instance share a process id.

use std::collections::BTreeMap;

use klamm_protocol::messages::streams_group_member_metadata_value::StreamsGroupMemberMetadataValue;

use super::tasks::{Task, Tasks};

#[derive(Debug, Clone)]
pub(super) struct Member {
    pub(super) metadata: StreamsGroupMemberMetadataValue,
    pub(super) progress: Progress,
    /// In memory only.
    pub(super) reported: Reported,
}

impl Default for Member {
    fn default() -> Self {
        Self {
            metadata: StreamsGroupMemberMetadataValue {
                instance_id: None,
                rack_id: None,
                topology_epoch: -1,
                ..Default::default()
            },
            progress: Progress::default(),
            reported: Reported::default(),
        }
    }
}

/// How far a member has come toward its target assignment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// The assignment epoch that it has reached; -2 while a static member is away.
    pub(super) epoch: i32,
    pub(super) previous_epoch: i32,
    pub(super) state: MemberState,
    pub(super) assigned: Tasks,
    pub(super) pending_revocation: Tasks,
}

impl Progress {
    pub(super) fn is_reconciled_to(&self, assignment_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == assignment_epoch
    }
}

/// The values are those of the record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum MemberState {
    #[default]
    Stable = 1,
    /// It must revoke tasks.
    UnrevokedTasks = 2,
    /// It waits for other members to revoke tasks.
    UnreleasedTasks = 3,
    /// Written by a newer Kafka.
    Unknown = 127,
}

impl MemberState {
    pub(super) fn from_number(number: i8) -> Self {
        let known = [Self::Stable, Self::UnrevokedTasks, Self::UnreleasedTasks];
        known.into_iter().find(|state| *state as i8 == number).unwrap_or(Self::Unknown)
    }
}

/// For each task, the sum of the offsets of its changelogs.
pub(super) type TaskOffsets = BTreeMap<Task, i64>;

/// What a member has said about its tasks.
#[derive(Debug, Clone, Default)]
pub(super) struct Reported {
    pub(super) offsets: TaskOffsets,
    pub(super) end_offsets: TaskOffsets,
    /// Since when the tasks that it reports differ from those that it was told.
    pub(super) differs_since_ms: Option<i64>,
}

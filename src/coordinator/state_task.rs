//! What a share group requests of the share coordinators, and the result.

use std::collections::BTreeMap;

use klamm_protocol::{ErrorCode, Str};
use klamm_types::Uuid;

/// Changes by topic id and partition.
pub(crate) type Changes = BTreeMap<(Uuid, i32), StateChange>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StateChange {
    /// Resets the state to this start offset; -1 defers to `share.auto.offset.reset`.
    Initialize(i64),
    Delete,
}

/// The requests to send to share coordinators once the step's records are committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateTask {
    pub id: Uuid,
    pub group_id: Str,
    pub state_epoch: i32,
    pub changes: Changes,
    /// In [`crate::Now::timer_ms`]. Nothing may be sent after it, because the group may have started another task.
    pub deadline_ms: i64,
}

/// The result of a [`StateTask`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateReport {
    pub(crate) task_id: Uuid,
    pub(crate) group_id: Str,
    /// By topic id and partition. All other changes succeeded.
    pub failures: BTreeMap<(Uuid, i32), ErrorCode>,
    /// The highest state epoch that fenced a change, or 0.
    pub fencing_epoch: i32,
}

impl StateTask {
    /// The initial report, in which every change has failed.
    pub fn report(&self) -> StateReport {
        let failures = self.changes.keys().map(|partition| (*partition, ErrorCode::CoordinatorNotAvailable));
        StateReport {
            task_id: self.id,
            group_id: self.group_id.clone(),
            failures: failures.collect(),
            fencing_epoch: 0,
        }
    }
}

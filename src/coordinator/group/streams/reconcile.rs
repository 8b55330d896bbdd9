//! Reconciliation: one member's next step toward its target assignment. It first revokes the tasks that it must give
//! up, only then moves to the new epoch, takes the free tasks, and waits for the rest.
//!
//! A task that changes its role on the same member is never closed in between, so that its state stays open: a standby
//! is kept until it can become active, and an active task becomes a standby in the step that revokes it.

use super::StreamsGroup;
use super::member::{Member, MemberState, Progress};
use super::tasks::{Role, Task, Tasks};

pub(super) struct Reconciliation<'a> {
    pub(super) group: &'a StreamsGroup,
    pub(super) member: &'a Member,
    pub(super) target: &'a Tasks,
    /// The tasks that it reports as owned; `None` if the request omits them.
    pub(super) owned: Option<&'a Tasks>,
}

impl Reconciliation<'_> {
    /// The member's progress after the step; `None` if nothing changes.
    pub(super) fn step(&self) -> Option<Progress> {
        let before = &self.member.progress;
        let after = match before.state {
            MemberState::Stable if before.epoch == self.group.assignment_epoch => return None,
            MemberState::UnrevokedTasks if self.has_any_of(&before.pending_revocation) => return None,
            MemberState::UnrevokedTasks => self.next(before.epoch + 1),
            MemberState::Stable | MemberState::UnreleasedTasks => self.next(before.epoch),
            MemberState::Unknown => self.next(self.group.assignment_epoch),
        };
        (after != *before).then_some(after)
    }

    /// Whether the member reports owning one of these tasks, or reports nothing.
    fn has_any_of(&self, tasks: &Tasks) -> bool {
        self.owned.is_none_or(|owned| owned.overlaps(tasks))
    }

    /// `revoking_epoch` is the member's epoch if it has tasks to revoke.
    fn next(&self, revoking_epoch: i32) -> Progress {
        let before = &self.member.progress;
        let target = self.target;
        let mut after = Progress { previous_epoch: before.epoch, ..Progress::default() };
        let mut free = Tasks::default();
        for (role, task, _) in target.iter() {
            if let Some(epoch) = before.assigned.epoch_of(role, task) {
                after.assigned.insert(role, task, epoch);
            } else if self.is_unreleased(role, task) {
                after.state = MemberState::UnreleasedTasks;
            } else if role != Role::Active && before.assigned.contains_in_any_role(task) {
                after.assigned.insert(role, task, 0);
            } else {
                free.insert(role, task, self.group.assignment_epoch);
            }
        }
        let mut promoted = Vec::new();
        for (role, task, epoch) in
            before.assigned.iter().filter(|(role, task, _)| !target.contains(*role, task))
        {
            if role != Role::Active && target.contains(Role::Active, task) {
                promoted.push((role, task));
            } else if role == Role::Active || !after.assigned.contains_in_any_role(task) {
                after.pending_revocation.insert(role, task, epoch);
            }
        }
        if !after.pending_revocation.is_empty() && self.has_any_of(&after.pending_revocation) {
            after.state = MemberState::UnrevokedTasks;
            after.epoch = revoking_epoch;
        } else {
            after.pending_revocation = Tasks::default();
            after.epoch = self.group.assignment_epoch;
            free.iter().for_each(|(role, task, epoch)| after.assigned.insert(role, task, epoch));
        }
        for (role, task) in promoted {
            if !after.assigned.contains(Role::Active, task) {
                after.assigned.insert(role, task, 0);
            }
        }
        after
    }

    /// A task has one active owner, and at most one holder in a process, because its members share a state directory.
    fn is_unreleased(&self, role: Role, task: &Task) -> bool {
        self.group.holders.get(task).into_iter().flatten().any(|(held_as, process_id)| {
            let is_neighbor = *process_id == self.member.metadata.process_id
                && !self.member.progress.assigned.contains(*held_as, task);
            is_neighbor || (role == Role::Active && *held_as == Role::Active)
        })
    }
}

//! Reconciliation: one member's next step toward its target assignment. It first revokes the partitions it must give
//! up, only then moves to the new epoch, takes the unowned partitions, and waits for the rest.

use std::collections::BTreeSet;

use klamm_metadata::Image;
use klamm_types::Uuid;

use super::ConsumerGroup;
use super::member::{Member, MemberState};
use super::owned::AssignedPartitions;
use crate::assignor::Partitions;

pub(super) struct Reconciliation<'a> {
    pub(super) group: &'a ConsumerGroup,
    pub(super) member: &'a Member,
    /// The existing topics that it subscribes to.
    pub(super) topics: &'a BTreeSet<Uuid>,
    /// Its subscription has just changed.
    pub(super) has_changed: bool,
    /// The partitions that it reports as owned; `None` if the request omits them.
    pub(super) owned: Option<&'a Partitions>,
}

impl ConsumerGroup {
    /// The existing topics that a member subscribes to.
    pub(super) fn topics_of(&self, member: &Member, image: &Image) -> BTreeSet<Uuid> {
        let resolved = member.pattern().and_then(|pattern| self.resolved.get(pattern));
        let by_pattern = resolved.map_or(&[][..], |resolved| &resolved.topics);
        let names = member.topics.iter().chain(by_pattern);
        names.filter_map(|name| image.topic(name)).map(|topic| topic.id).collect()
    }
}

impl Reconciliation<'_> {
    /// The member after the step; `None` if nothing changes.
    pub(super) fn step(&self) -> Option<Member> {
        let member = self.member;
        let after = match member.state {
            MemberState::Stable if member.epoch != self.group.assignment_epoch => self.next(),
            MemberState::Stable if self.has_changed => self.revoke_unsubscribed()?,
            MemberState::Stable => return None,
            MemberState::UnrevokedPartitions if !self.has_any_of(&member.pending_revocation) => self.next(),
            MemberState::UnrevokedPartitions if self.has_changed => self.revoke_unsubscribed()?,
            MemberState::UnrevokedPartitions => return None,
            MemberState::UnreleasedPartitions | MemberState::Unknown => self.next(),
        };
        (after != *member).then_some(after)
    }

    /// Whether the member reports owning one of these partitions, or reports nothing.
    fn has_any_of(&self, partitions: &AssignedPartitions) -> bool {
        match self.owned {
            None => true,
            Some(owned) => owned.flat().any(|(topic, partition)| partitions.contains(topic, partition)),
        }
    }

    /// Revokes the partitions of unsubscribed topics immediately, within the current epoch.
    fn revoke_unsubscribed(&self) -> Option<Member> {
        let member = self.member;
        let reads = |(topic, _, _): &(Uuid, i32, i32)| self.topics.contains(topic);
        if member.assigned.iter().all(|entry| reads(&entry)) {
            return None;
        }
        let mut after = member.clone();
        after.assigned = member.assigned.iter().filter(reads).collect();
        let unread = member.assigned.iter().filter(|entry| !reads(entry));
        let pending: AssignedPartitions = member.pending_revocation.iter().chain(unread).collect();
        after.move_to(member.epoch);
        if self.has_any_of(&pending) {
            after.state = MemberState::UnrevokedPartitions;
            after.pending_revocation = pending;
        }
        Some(after)
    }

    fn next(&self) -> Member {
        let member = self.member;
        let nothing = Partitions::default();
        let target = self.group.target(&member.id).unwrap_or(&nothing);
        let target: BTreeSet<(Uuid, i32)> =
            target.flat().filter(|(topic, _)| self.topics.contains(topic)).collect();
        let stays = |(topic, partition, _): &(Uuid, i32, i32)| target.contains(&(*topic, *partition));
        let pending_revocation: AssignedPartitions =
            member.assigned.iter().filter(|entry| !stays(entry)).collect();
        let mut after = member.clone();
        if !pending_revocation.is_empty() && self.has_any_of(&pending_revocation) {
            after.assigned = member.assigned.iter().filter(stays).collect();
            after.pending_revocation = pending_revocation;
            after.state = MemberState::UnrevokedPartitions;
            let epoch =
                if member.state == MemberState::Unknown { self.group.assignment_epoch } else { member.epoch };
            after.move_to(epoch);
            return after;
        }
        let missing = target.iter().copied();
        let missing = missing.filter(|(topic, partition)| !member.assigned.contains(*topic, *partition));
        let (others, free): (Vec<_>, Vec<_>) = missing.partition(|(topic, partition)| {
            self.group.is_owned(*topic, *partition) && !member.pending_revocation.contains(*topic, *partition)
        });
        let epoch = self.group.assignment_epoch;
        let taken = free.into_iter().map(|(topic, partition)| (topic, partition, epoch));
        after.assigned = member.assigned.iter().filter(stays).chain(taken).collect();
        after.pending_revocation = AssignedPartitions::default();
        after.state = if others.is_empty() { MemberState::Stable } else { MemberState::UnreleasedPartitions };
        after.move_to(epoch);
        after
    }
}

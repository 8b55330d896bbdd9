//! Plants bugs in the consumer group coordinator, one at a time, and checks that the simulation finds each.

use std::collections::HashMap;

use klamm_test_support::simulation::assert_detected;

use super::fixture::{Fixture, GROUP};
use super::simulation::Run;
use crate::Request;
use crate::group::Group;
use crate::group::consumer::ConsumerGroup;

/// How many seeds a planted bug may take to be found.
const SEEDS_TO_FIND: u64 = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::group) enum PlantedBug {
    /// A partition is assigned before its owner has revoked it.
    AssignsBeforeRevocation,
    /// A heartbeat without owned partitions is treated as having revoked all of them.
    AssumesRevocation,
    /// A target misses a partition.
    OmitsPartition,
    /// Groups are not notified of topic changes.
    IgnoresTopicChanges,
    /// A non-member's commit is treated as a member's.
    AcceptsNonMemberCommits,
    LosesRecords,
    ReplaysOutOfOrder,
}

impl Fixture {
    /// The request as the buggy coordinator would interpret it.
    pub(super) fn with_planted_bug(&self, mut request: Request) -> Request {
        match (self.bug, &mut request, self.consumer_group()) {
            (Some(PlantedBug::AssumesRevocation), Request::ConsumerGroupHeartbeat(beat), _)
                if beat.member_epoch > 0 =>
            {
                beat.topic_partitions = Some(Vec::new());
            }
            (Some(PlantedBug::AcceptsNonMemberCommits), Request::OffsetCommit(commit), Some(group)) => {
                let knows = group.members.contains_key(&commit.member_id);
                if let Some(member) = group.members.values().next().filter(|_| !knows) {
                    commit.member_id = member.id.clone();
                    commit.generation_id_or_member_epoch = member.epoch;
                }
            }
            _ => {}
        }
        request
    }

    fn group_mut(&mut self) -> Option<&mut ConsumerGroup> {
        match self.shard.group_mut(&GROUP) {
            Some(Group::Consumer(group)) => Some(group),
            _ => None,
        }
    }

    pub(super) fn overlook_owners(&mut self) {
        if self.bug == Some(PlantedBug::AssignsBeforeRevocation)
            && let Some(group) = self.group_mut()
        {
            group.partition_epochs.clear();
        }
    }

    pub(super) fn remember_owners(&mut self) {
        let bug = self.bug;
        let Some(group) = self.group_mut() else { return };
        match bug {
            Some(PlantedBug::AssignsBeforeRevocation) => {
                let mut epochs = HashMap::new();
                for member in group.members.values() {
                    let held = member.assigned.iter().chain(member.pending_revocation.iter());
                    epochs.extend(held.map(|(topic, partition, _)| ((topic, partition), member.epoch)));
                }
                group.partition_epochs = epochs;
            }
            Some(PlantedBug::OmitsPartition) => {
                if let Some(target) = group.targets.values_mut().find(|target| !target.is_empty()) {
                    *target = target.flat().skip(1).collect();
                }
            }
            _ => {}
        }
    }
}

#[test]
fn the_simulation_finds_every_planted_bug() {
    let planted_bugs: [(PlantedBug, &[&str]); 7] = [
        (PlantedBug::AssignsBeforeRevocation, &["is not the only assignee"]),
        (PlantedBug::AssumesRevocation, &["is owned by"]),
        (PlantedBug::OmitsPartition, &["partitions without an owner", "replayed state differs"]),
        (PlantedBug::IgnoresTopicChanges, &["partitions without an owner", "was changed at epoch"]),
        (PlantedBug::AcceptsNonMemberCommits, &["a commit of"]),
        (PlantedBug::LosesRecords, &["replayed state differs"]),
        (PlantedBug::ReplaysOutOfOrder, &["replayed state differs"]),
    ];
    for (bug, invariants) in planted_bugs {
        assert_detected(bug, invariants, SEEDS_TO_FIND, |seed| Run::new(seed, Some(bug)).run());
    }
}

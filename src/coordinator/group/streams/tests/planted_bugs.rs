//! Plants bugs in the streams group coordinator, one at a time, and checks that the simulation finds each.

use klamm_protocol::messages::create_topics_request::CreatableTopic;
use klamm_protocol::messages::offset_commit_request::OffsetCommitRequest;
use klamm_protocol::messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;
use klamm_protocol::messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;
use klamm_test_support::simulation::assert_detected;

use super::simulation::Run;
use crate::group::Group;
use crate::group::consumer::tests::fixture::{Fixture, GROUP};
use crate::group::consumer::tests::planted_bugs::PlantedBug;

/// How many seeds a planted bug may take to be found.
const SEEDS_TO_FIND: u64 = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StreamsBug {
    /// A task is assigned before its holders have revoked it.
    AssignsBeforeRevocation,
    /// A heartbeat without tasks is treated as having revoked all of them.
    AssumesRevocation,
    /// Each member counts as a process of its own.
    IgnoresProcesses,
    /// A member whose response was lost is not told its tasks again.
    NeverRepeatsTasks,
    /// A commit is treated as if it had the member's current epoch.
    AcceptsStaleCommits,
    /// The assignor is told to place no standbys.
    OmitsStandbys,
    /// A bug that the fixture plants in any type of group.
    Shared(PlantedBug),
}

impl Fixture {
    /// A heartbeat as the buggy coordinator would handle it.
    pub(super) fn streams_heartbeat_with(
        &mut self,
        bug: Option<StreamsBug>,
        mut request: StreamsGroupHeartbeatRequest,
    ) -> (StreamsGroupHeartbeatResponse, Vec<CreatableTopic>) {
        match (bug, self.shard.group_mut(&GROUP)) {
            (Some(StreamsBug::AssignsBeforeRevocation), Some(Group::Streams(group))) => group.holders.clear(),
            (Some(StreamsBug::NeverRepeatsTasks), Some(Group::Streams(group))) => {
                group.members.values_mut().for_each(|member| member.reported.differs_since_ms = None);
            }
            (Some(StreamsBug::AssumesRevocation), _) => {
                for list in [&mut request.active_tasks, &mut request.standby_tasks, &mut request.warmup_tasks]
                {
                    list.get_or_insert_default();
                }
            }
            (Some(StreamsBug::IgnoresProcesses), _) => request.process_id = Some(request.member_id.clone()),
            (Some(StreamsBug::OmitsStandbys), _) => self.set_standbys(0),
            _ => {}
        }
        self.streams_heartbeat(request)
    }

    /// The commit as the buggy coordinator would interpret it.
    pub(super) fn commit_with(
        &self,
        bug: Option<StreamsBug>,
        mut commit: OffsetCommitRequest,
    ) -> OffsetCommitRequest {
        let member = self.streams_group().and_then(|group| group.members.get(&commit.member_id));
        if let (Some(StreamsBug::AcceptsStaleCommits), Some(member)) = (bug, member) {
            commit.generation_id_or_member_epoch = member.progress.epoch;
        }
        commit
    }
}

#[test]
fn the_simulation_finds_every_planted_bug() {
    for (bug, invariant) in [
        (StreamsBug::AssignsBeforeRevocation, "is active on"),
        (StreamsBug::AssumesRevocation, "is active on"),
        (StreamsBug::IgnoresProcesses, "is open twice in one process"),
        (StreamsBug::NeverRepeatsTasks, "nobody runs"),
        (StreamsBug::AcceptsStaleCommits, "a commit of"),
        (StreamsBug::OmitsStandbys, "standbys"),
        (StreamsBug::Shared(PlantedBug::IgnoresTopicChanges), "nobody runs"),
        (StreamsBug::Shared(PlantedBug::LosesRecords), "replayed state differs"),
        (StreamsBug::Shared(PlantedBug::ReplaysOutOfOrder), "replayed state differs"),
    ] {
        assert_detected(bug, &[invariant], SEEDS_TO_FIND, |seed| Run::new(seed, Some(bug)).run());
    }
}

//! Simulated stream threads: each tracks the tasks that it runs and follows the coordinator's responses.

use std::collections::BTreeSet;

use klamm_protocol::messages::create_topics_request::CreatableTopic;
use klamm_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use klamm_protocol::messages::streams_group_heartbeat_request::{
    StreamsGroupHeartbeatRequest, Subtopology, TaskIds, TopicInfo, Topology,
};
use klamm_protocol::messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;
use klamm_protocol::{ErrorCode, Str};

use crate::group::Group;
use crate::group::consumer::tests::fixture::{Fixture, GROUP};
use crate::group::streams::StreamsGroup;
use crate::group::streams::tasks::{Role, Task, Tasks};
use crate::{Request, Response};

pub(super) const SOURCE: &str = "words";
pub(super) const REPARTITION: &str = "by-word";
pub(super) const CHANGELOG: &str = "counts";
/// The subtopology that has a changelog.
pub(super) const STATEFUL: &str = "1";

/// A count after a repartition.
pub(super) fn topology() -> Topology {
    let internal = |name: &str| vec![TopicInfo { name: name.into(), ..Default::default() }];
    let splits = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec![SOURCE.into()],
        repartition_sink_topics: vec![REPARTITION.into()],
        ..Default::default()
    };
    let counts = Subtopology {
        subtopology_id: STATEFUL.into(),
        repartition_source_topics: internal(REPARTITION),
        state_changelog_topics: internal(CHANGELOG),
        ..Default::default()
    };
    Topology { subtopologies: vec![splits, counts], ..Default::default() }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Thread {
    pub(super) id: Str,
    pub(super) process: Str,
    pub(super) instance: Option<Str>,
    pub(super) epoch: i32,
    /// The tasks that it was last told.
    pub(super) assigned: Tasks,
    /// The tasks that it has open, including those that it has yet to revoke.
    pub(super) open: Tasks,
    /// The tasks of its last request that was answered.
    pub(super) reported: Option<Tasks>,
}

impl Thread {
    pub(super) fn new(id: &str, process: &str) -> Self {
        Self { id: id.into(), process: process.into(), ..Self::default() }
    }

    /// Reports its tasks only if the coordinator may not know them.
    pub(super) fn request(&mut self) -> StreamsGroupHeartbeatRequest {
        let mut request = StreamsGroupHeartbeatRequest {
            group_id: GROUP,
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            instance_id: self.instance.clone(),
            ..Default::default()
        };
        if self.epoch == 0 {
            request.topology = Some(topology());
            request.process_id = Some(self.process.clone());
            request.rebalance_timeout_ms = 30_000;
        }
        if self.reported.take().as_ref() != Some(&self.open) {
            let lists = self.open.to_lists(|_, list| TaskIds {
                subtopology_id: list.subtopology_id,
                partitions: list.partitions,
                ..Default::default()
            });
            [request.active_tasks, request.standby_tasks, request.warmup_tasks] = lists.map(Some);
        }
        request
    }

    /// Opens new tasks at once, and revokes in its own time. After an error it closes all and joins again.
    pub(super) fn hear(&mut self, response: &StreamsGroupHeartbeatResponse) {
        if response.error_code != 0 {
            self.epoch = 0;
            self.assigned = Tasks::default();
            self.open = Tasks::default();
            return;
        }
        self.epoch = response.member_epoch;
        self.reported = Some(self.open.clone());
        let (Some(active), Some(standby), Some(warmup)) =
            (&response.active_tasks, &response.standby_tasks, &response.warmup_tasks)
        else {
            return;
        };
        self.assigned =
            Tasks::from_lists([active, standby, warmup], |ids| (&ids.subtopology_id, &ids.partitions));
        let before = std::mem::replace(&mut self.open, self.assigned.clone());
        let unpromoted = before.iter().filter(|(_, task, _)| !self.assigned.contains(Role::Active, task));
        unpromoted.for_each(|(role, task, _)| self.open.insert(role, task, 0));
    }

    pub(super) fn revoke(&mut self) {
        self.open = self.assigned.clone();
    }

    pub(super) fn tasks(&self, requested: Role) -> BTreeSet<Task> {
        self.open.iter().filter(|(role, ..)| *role == requested).map(|(_, task, _)| task.clone()).collect()
    }

    pub(super) fn commit(&self, (subtopology_id, partition_index): &Task) -> OffsetCommitRequest {
        let topic = OffsetCommitRequestTopic {
            name: if *subtopology_id == STATEFUL { REPARTITION } else { SOURCE }.into(),
            partitions: vec![OffsetCommitRequestPartition {
                partition_index: *partition_index,
                ..Default::default()
            }],
            ..Default::default()
        };
        OffsetCommitRequest {
            group_id: GROUP,
            member_id: self.id.clone(),
            generation_id_or_member_epoch: self.epoch,
            topics: vec![topic],
            ..Default::default()
        }
    }
}

impl Fixture {
    /// Also returns the internal topics to create.
    pub(super) fn streams_heartbeat(
        &mut self,
        request: StreamsGroupHeartbeatRequest,
    ) -> (StreamsGroupHeartbeatResponse, Vec<CreatableTopic>) {
        match self.send(1, Request::StreamsGroupHeartbeat(request)).1 {
            Some(Response::StreamsGroupHeartbeat { response, missing_topics }) => (response, missing_topics),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn commit_code(&mut self, request: OffsetCommitRequest) -> ErrorCode {
        let Some(Response::OffsetCommit(response)) = self.send(9, Request::OffsetCommit(request)).1 else {
            panic!()
        };
        ErrorCode::from_wire(response.topics[0].partitions[0].error_code)
    }

    pub(super) fn streams_group(&self) -> Option<&StreamsGroup> {
        match self.group() {
            Some(Group::Streams(group)) => Some(group),
            _ => None,
        }
    }

    pub(super) fn set_standbys(&mut self, count: usize) {
        let record = klamm_protocol::messages::config_record::ConfigRecord {
            resource_type: klamm_metadata::ConfigResourceType::Group.id(),
            resource_name: GROUP,
            name: "streams.num.standby.replicas".into(),
            value: Some(count.to_string().into()),
            ..Default::default()
        };
        self.change_metadata(vec![record.into()]);
    }
}

//! The response to a heartbeat: statuses, the member's tasks, and the partitions of all endpoints.

use std::collections::BTreeSet;

use klamm_config::StreamsGroupSettings;
use klamm_metadata::Image;
use klamm_protocol::messages::streams_group_heartbeat_response::{
    Endpoint, EndpointToPartitions, Status, StreamsGroupHeartbeatResponse, TaskIds, TopicPartition,
};

use super::StreamsGroup;
use super::member::Member;
use super::partition_counts::existing_count;
use super::status::{
    ASSIGNMENT_DELAYED, MISSING_CLIENT_TAGS, SHUTDOWN_APPLICATION, STALE_TOPOLOGY, status, summarize,
};
use super::tasks::TaskList;
use super::topology::inputs;
use super::validation::Heartbeat;

/// The first version whose clients know [`MISSING_CLIENT_TAGS`].
const TAGS_STATUS_FROM: i16 = 1;

/// How long a member may report other tasks than it was told before it is told again.
const REPEAT_TASKS_AFTER_MS: i64 = 5000;

/// What a heartbeat has brought about.
pub(super) struct Outcome {
    pub(super) version: i16,
    /// The setting that delays the assignment.
    pub(super) delay: Option<&'static str>,
    pub(super) has_new_tasks: bool,
    pub(super) has_new_endpoint: bool,
    pub(super) now_ms: i64,
}

impl StreamsGroup {
    pub(super) fn respond(
        &mut self,
        image: &Image,
        settings: &StreamsGroupSettings,
        heartbeat: &Heartbeat<'_>,
        outcome: &Outcome,
    ) -> StreamsGroupHeartbeatResponse {
        let request = heartbeat.request;
        let mut response = StreamsGroupHeartbeatResponse {
            member_id: request.member_id.clone(),
            heartbeat_interval_ms: settings.times.heartbeat_interval_ms,
            task_offset_interval_ms: settings.task_offset_interval_ms,
            acceptable_recovery_lag: settings.acceptable_recovery_lag,
            ..Default::default()
        };
        let Some(member) = self.members.get_mut(&request.member_id) else { return response };
        response.member_epoch = member.progress.epoch;
        if member.needs_its_tasks(heartbeat, outcome) {
            let lists = member.progress.assigned.to_lists(|_, list| TaskIds {
                subtopology_id: list.subtopology_id,
                partitions: list.partitions,
                ..Default::default()
            });
            [response.active_tasks, response.standby_tasks, response.warmup_tasks] = lists.map(Some);
        }
        if outcome.has_new_endpoint || (outcome.has_new_tasks && member.metadata.user_endpoint.is_some()) {
            self.endpoint_epoch = self.endpoint_epoch.wrapping_add(1);
        }
        response.endpoint_information_epoch = self.endpoint_epoch;
        if request.endpoint_information_epoch != self.endpoint_epoch {
            let endpoints = self.members.values().filter_map(|member| self.endpoint_of(member, image));
            response.partitions_by_user_endpoint = Some(endpoints.collect());
        }
        response.status =
            self.members.get(&request.member_id).map(|member| self.statuses(member, settings, outcome));
        response
    }

    fn statuses(&self, member: &Member, settings: &StreamsGroupSettings, outcome: &Outcome) -> Vec<Status> {
        let mut statuses = Vec::new();
        let own = member.metadata.topology_epoch;
        if let Some(epoch) =
            self.topology.as_ref().map(|topology| topology.epoch).filter(|epoch| *epoch > own)
        {
            statuses.push(status(
                STALE_TOPOLOGY,
                format!("the member has topology epoch {own}, the group has {epoch}"),
            ));
        }
        if let Some(key) = outcome.delay {
            statuses.push(status(ASSIGNMENT_DELAYED, format!("the assignment waits for {key}")));
        }
        statuses.extend(self.configured.as_ref().and_then(|configured| configured.not_ready.clone()));
        if let Some(member_id) = &self.shutdown_by {
            statuses.push(status(
                SHUTDOWN_APPLICATION,
                format!("member {member_id} has asked the application to shut down"),
            ));
        }
        let has_tag = |key: &String| member.metadata.client_tags.iter().any(|tag| tag.key == *key);
        let missing: Vec<&String> = settings.required_tags.iter().filter(|key| !has_tag(key)).collect();
        if outcome.version >= TAGS_STATUS_FROM && !missing.is_empty() {
            let tags = summarize(missing.iter());
            let detail =
                format!("the group requires client tags that the member lacks: {tags}; set client.tag.KEY");
            statuses.push(status(MISSING_CLIENT_TAGS, detail));
        }
        statuses
    }

    /// The partitions whose state can be queried at a member's endpoint.
    fn endpoint_of(&self, member: &Member, image: &Image) -> Option<EndpointToPartitions> {
        let endpoint = member.metadata.user_endpoint.as_ref()?;
        let lists = member.progress.assigned.to_lists(|_, list| self.input_partitions(&list, image));
        let [active, standby, warmup] = lists.map(|list| list.concat());
        Some(EndpointToPartitions {
            user_endpoint: Endpoint {
                host: endpoint.host.clone(),
                port: endpoint.port,
                ..Default::default()
            },
            active_partitions: active,
            standby_partitions: [standby, warmup].concat(),
            ..Default::default()
        })
    }

    /// A subtopology's inputs may have fewer partitions than it has tasks.
    fn input_partitions(&self, tasks: &TaskList, image: &Image) -> Vec<TopicPartition> {
        let subtopology =
            self.topology.as_ref().and_then(|topology| topology.subtopologies.get(&tasks.subtopology_id));
        let names: BTreeSet<_> = subtopology.into_iter().flat_map(inputs).collect();
        let topics = names.into_iter().map(|topic| {
            let count = existing_count(image, topic).unwrap_or_default();
            let partitions =
                tasks.partitions.iter().copied().take_while(|partition| *partition < count).collect();
            TopicPartition { topic: topic.clone(), partitions, ..Default::default() }
        });
        topics.filter(|topic| !topic.partitions.is_empty()).collect()
    }
}

impl Member {
    /// A member is told its tasks when it joins and when they change. If that response is lost, it would never run
    /// them, so it is also told after it has reported other tasks for a while.
    fn needs_its_tasks(&mut self, heartbeat: &Heartbeat<'_>, outcome: &Outcome) -> bool {
        let assigned = &self.progress.assigned;
        let since_ms = &mut self.reported.differs_since_ms;
        if let Some(owned) = &heartbeat.owned {
            let differs = !(owned.is_subset_of(assigned) && assigned.is_subset_of(owned));
            *since_ms = differs.then(|| since_ms.unwrap_or(outcome.now_ms));
        }
        let is_overdue = since_ms.is_some_and(|since_ms| outcome.now_ms - since_ms >= REPEAT_TASKS_AFTER_MS);
        let is_needed = heartbeat.joins() || outcome.has_new_tasks || is_overdue;
        if is_needed {
            *since_ms = None;
        }
        is_needed
    }
}

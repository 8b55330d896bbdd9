//! The group coordinator for one partition of `__consumer_offsets`: requests, time and topic changes in; records and
//! responses out.

use klamm_metadata::Authorization;
use klamm_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use klamm_protocol::messages::offset_commit_request::OffsetCommitRequest;
use klamm_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use klamm_protocol::{ApiError, Str};
use klamm_types::{Offset, ProducerId};

use super::api::{ClientRequest, Effects, Request, Response};
use super::assignor::Partitions;
use super::group::offsets::CommittedOffset;
use super::group::{Group, GroupType, State};
use super::records::GroupRecord;
use super::state_task::StateReport;
use super::step::{Step, StepContext};
use super::timers::Timers;
use super::topic_changes::TopicChanges;

#[derive(Debug, Default)]
pub struct Shard {
    state: State,
    timers: Timers,
}

impl Shard {
    pub fn new() -> Self {
        Self::default()
    }

    /// Applies the record at `offset`. With a `producer_id` it is transactional and takes effect at
    /// [`Shard::end_transaction`].
    pub fn replay(&mut self, offset: Offset, record: &GroupRecord, producer_id: Option<ProducerId>) {
        match (record, producer_id) {
            (GroupRecord::OffsetCommit(key, Some(value)), Some(producer_id)) => {
                self.state.ensure_simple_group(&key.group);
                self.state.offsets.apply_pending(producer_id.0, key, value, offset.0);
            }
            _ => self.state.apply(record, offset.0),
        }
    }

    /// Applies a commit or abort marker to the producer's pending offsets.
    pub fn end_transaction(&mut self, producer_id: ProducerId, commits: bool) {
        self.state.offsets.end_transaction(producer_id.0, commits);
    }

    /// Call after the log is replayed; starts the members' session timers.
    pub fn loaded(&mut self, context: StepContext<'_>) -> Effects {
        self.step(context, |state, step| {
            for group in state.groups.values_mut() {
                match group {
                    Group::Classic(group) => group.loaded(step),
                    Group::Share(group) => group.loaded(step),
                    Group::Streams(group) => group.loaded(step),
                    Group::Consumer(_) => {}
                }
            }
            state.consumer_groups_loaded(step);
        })
    }

    /// The response is in these effects or in those of a later call.
    pub fn handle(&mut self, context: StepContext<'_>, incoming: ClientRequest) -> Effects {
        let checked = if cfg!(debug_assertions) { changed_group(&incoming.request).cloned() } else { None };
        let effects = self.step(context, |state, step| state.handle(step, incoming));
        if let Some(group_id) = checked {
            self.state.check_classic_group(&group_id);
        }
        effects
    }

    /// When [`Shard::tick`] is due next.
    pub fn next_deadline_ms(&self) -> Option<i64> {
        self.timers.next_deadline_ms()
    }

    /// Fires the first expired timer; `None` if there is none. Each call's effects are one batch.
    pub fn tick(&mut self, context: StepContext<'_>) -> Option<Effects> {
        let due = self.timers.pop_due(context.now.timer_ms)?;
        let effects = self.step(context, |state, step| match state.groups.get_mut(&due.group_id) {
            Some(Group::Classic(group)) => group.timer(step, &due.timer),
            Some(Group::Consumer(_)) => state.consumer_group_timer(step, &due),
            Some(Group::Share(_)) => state.share_group_timer(step, &due),
            Some(Group::Streams(group)) => group.timer(step, &due.timer),
            None => {}
        });
        if cfg!(debug_assertions) {
            self.state.check_classic_group(&due.group_id);
        }
        Some(effects)
    }

    /// Removes expired offsets, and groups that have neither members nor offsets.
    pub fn expire(&mut self, context: StepContext<'_>) -> Effects {
        self.step(context, State::expire_offsets)
    }

    pub fn on_topic_changes(&mut self, context: StepContext<'_>, changes: &TopicChanges) -> Effects {
        self.step(context, |state, step| {
            state.delete_topic_offsets(step, &changes.gone);
            state.consumer_groups_follow(step, &changes.changed);
            for group in state.groups.values_mut() {
                match group {
                    Group::Share(group) => group.on_topic_changes(step, changes),
                    Group::Streams(group) => group.on_topic_changes(&changes.changed),
                    Group::Classic(_) | Group::Consumer(_) => {}
                }
            }
        })
    }

    pub fn on_state_task_report(&mut self, context: StepContext<'_>, report: &StateReport) -> Effects {
        self.step(context, |state, step| state.on_state_task_report(step, report))
    }

    /// The heartbeats with which all members of share groups leave.
    pub fn share_leave_requests(&self) -> Vec<ShareGroupHeartbeatRequest> {
        let mut requests = Vec::new();
        for group in self.state.groups.values() {
            if let Group::Share(group) = group {
                requests.extend(group.leave_requests());
            }
        }
        requests
    }

    pub fn group_count(&self) -> usize {
        self.state.groups.len()
    }

    /// The approximate memory of the groups and their offsets.
    pub fn memory_bytes(&self) -> usize {
        self.state
            .groups
            .iter()
            .map(|(id, group)| id.len() + group.memory_bytes() + self.state.offsets.memory_bytes(id))
            .sum()
    }

    /// Whether the request may create a group, or a group's first offset for a partition.
    pub fn would_add_state(&self, request: &Request) -> bool {
        let is_new = |group_id: &Str| !self.state.groups.contains_key(group_id);
        let adds_offset = |OffsetCommitRequest { group_id, topics, .. }: &OffsetCommitRequest| {
            topics.iter().any(|topic| {
                let mut indexes = topic.partitions.iter().map(|partition| partition.partition_index);
                indexes.any(|index| self.state.offsets.get(group_id, &topic.name, index).is_none())
            })
        };
        match request {
            Request::OffsetCommit(request) => adds_offset(request),
            Request::TxnOffsetCommit(commit) => adds_offset(&commit.request),
            Request::JoinGroup(request) => is_new(&request.group_id),
            Request::ConsumerGroupHeartbeat(request) => is_new(&request.group_id),
            Request::ShareGroupHeartbeat(request) => is_new(&request.group_id),
            Request::StreamsGroupHeartbeat(request) => is_new(&request.group_id),
            Request::AlterShareGroupOffsets(request) => is_new(&request.group_id),
            _ => false,
        }
    }

    pub fn group(&self, group_id: &str) -> Option<&Group> {
        self.state.groups.get(group_id)
    }

    /// For tests that plant a bug.
    #[cfg(test)]
    pub(crate) fn group_mut(&mut self, group_id: &str) -> Option<&mut Group> {
        self.state.groups.get_mut(group_id)
    }

    /// All groups with their committed offsets.
    pub fn group_summaries(&self) -> Vec<GroupSummary> {
        let mut group_summaries = Vec::with_capacity(self.state.groups.len());
        for (id, group) in &self.state.groups {
            let (members, shared) = match group {
                Group::Classic(group) => (group.members.len(), Partitions::default()),
                Group::Consumer(group) => (group.member_count(), Partitions::default()),
                Group::Share(group) => (group.member_count(), group.initialized()),
                Group::Streams(group) => (group.member_count(), Partitions::default()),
            };
            let topics = self.state.offsets.of_group(id).into_iter().flatten();
            let topics = topics.map(|(topic, partitions)| {
                let partitions = partitions.iter().map(|(index, committed)| (*index, committed.offset));
                (topic.clone(), partitions.collect())
            });
            group_summaries.push(GroupSummary {
                id: id.clone(),
                group_type: group.group_type(),
                state: group.state_name(),
                members,
                topics: topics.collect(),
                shared,
            });
        }
        group_summaries
    }

    pub fn committed(&self, group_id: &str, topic: &str, partition: i32) -> Option<&CommittedOffset> {
        self.state.offsets.get(group_id, topic, partition)
    }

    fn step(&mut self, context: StepContext<'_>, act: impl FnOnce(&mut State, &mut Step<'_>)) -> Effects {
        let mut effects = Effects::default();
        let StepContext { now, image, settings, record_bytes_max, generate_id } = context;
        let mut step = Step {
            now,
            image,
            settings,
            record_bytes_max,
            generate_id,
            timers: &mut self.timers,
            effects: &mut effects,
            authorization: Authorization::ALL,
        };
        act(&mut self.state, &mut step);
        if cfg!(debug_assertions) {
            self.state.check_written(&effects.records);
        }
        effects
    }
}

impl State {
    fn handle(&mut self, step: &mut Step<'_>, incoming: ClientRequest) {
        let ClientRequest { token, client, version, request } = incoming;
        step.authorization = client.authorization.clone();
        let response = match request {
            Request::JoinGroup(request) => return self.join_group(step, token, &client, version, &request),
            Request::SyncGroup(request) => return self.sync_group(step, token, &request),
            Request::Heartbeat(request) => Response::Heartbeat(self.heartbeat(step, &request)),
            Request::LeaveGroup(request) => Response::LeaveGroup(self.leave_group(step, &request)),
            Request::OffsetCommit(request) => {
                Response::OffsetCommit(self.commit_offsets(step, version, &request))
            }
            Request::TxnOffsetCommit(commit) => {
                Response::OffsetCommit(self.commit_offsets_in_transaction(step, version, &commit))
            }
            Request::OffsetFetch { group, require_stable } => {
                Response::OffsetFetch(self.fetch_offsets(&group, require_stable))
            }
            Request::OffsetDelete(request) => Response::OffsetDelete(self.delete_offsets(step, &request)),
            Request::DescribeGroups(groups) => Response::DescribeGroups(
                groups.iter().map(|group_id| self.describe_group(version, group_id)).collect(),
            ),
            Request::ListGroups { states, types } => Response::ListGroups(self.list_groups(&states, &types)),
            Request::DeleteGroup(group_id) => return self.delete_group(step, token, &group_id),
            Request::ConsumerGroupHeartbeat(request) => {
                let result = self.consumer_group_heartbeat(step, &client, version, &request);
                Response::ConsumerGroupHeartbeat(result.unwrap_or_else(heartbeat_error))
            }
            Request::ConsumerGroupDescribe(groups) => Response::ConsumerGroupDescribe(
                groups.iter().map(|group_id| self.describe_consumer_group(step, group_id)).collect(),
            ),
            Request::ShareGroupHeartbeat(request) => {
                Response::ShareGroupHeartbeat(self.share_group_heartbeat(step, &client, &request))
            }
            Request::AlterShareGroupOffsets(request) => {
                return self.alter_share_offsets(step, token, &request);
            }
            Request::DeleteShareGroupOffsets(request) => {
                return self.delete_share_offsets(step, token, &request);
            }
            Request::ShareGroupDescribe(group_id) => {
                Response::ShareGroupDescribe(self.describe_share_group(step.image, group_id))
            }
            Request::SharePartitions(group_id) => Response::SharePartitions(
                self.share_group(&group_id).map(|group| group.initialized()).unwrap_or_default(),
            ),
            Request::StreamsGroupHeartbeat(request) => {
                self.streams_group_heartbeat(step, &client, version, &request)
            }
            Request::StreamsGroupDescribe(group_id) => {
                Response::StreamsGroupDescribe(self.describe_streams_group(&group_id))
            }
        };
        step.effects.respond(token, response);
    }
}

/// The group whose members the request can change, if that is or can become a classic group.
fn changed_group(request: &Request) -> Option<&Str> {
    match request {
        Request::JoinGroup(request) => Some(&request.group_id),
        Request::SyncGroup(request) => Some(&request.group_id),
        Request::LeaveGroup(request) => Some(&request.group_id),
        Request::ConsumerGroupHeartbeat(request) => Some(&request.group_id),
        _ => None,
    }
}

fn heartbeat_error(error: ApiError) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse {
        error_code: error.code.code(),
        error_message: error.message,
        ..ConsumerGroupHeartbeatResponse::default()
    }
}

/// A group's state for metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupSummary {
    pub id: Str,
    pub group_type: GroupType,
    pub state: &'static str,
    pub members: usize,
    /// The committed offsets: topics with their partitions.
    pub topics: Vec<(Str, Vec<(i32, i64)>)>,
    /// For a share group: the partitions whose offsets the share coordinators store.
    pub shared: Partitions,
}

//! AlterShareGroupOffsets (91), DeleteShareGroupOffsets (92), and DeleteGroups (42) for a share group. Each requires an
//! empty group and responds once the share coordinators have applied its changes.

use std::collections::BTreeMap;

use klamm_metadata::Topic;
use klamm_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use klamm_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponse, AlterShareGroupOffsetsResponsePartition,
    AlterShareGroupOffsetsResponseTopic,
};
use klamm_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequest;
use klamm_protocol::messages::delete_share_group_offsets_response::{
    DeleteShareGroupOffsetsResponse, DeleteShareGroupOffsetsResponseTopic,
};
use klamm_protocol::mirror::is_marked;
use klamm_protocol::{ApiError, ErrorCode, Str};
use klamm_security::authorization::Operation;
use klamm_types::Uuid;

use super::ShareGroup;
use crate::api::{Response, Token};
use crate::group::State;
use crate::group::admin::{deletion, has_members};
use crate::partition::is_group_id;
use crate::state_task::{Changes, StateChange};
use crate::step::Step;

/// The response to send if every state change succeeds.
#[derive(Debug)]
pub(super) enum PendingResponse {
    Alter(Vec<AlterShareGroupOffsetsResponseTopic>),
    Delete(Vec<DeleteShareGroupOffsetsResponseTopic>),
    DeleteGroup(Str),
}

impl State {
    /// Creates the group if it does not exist.
    pub(crate) fn alter_share_offsets(
        &mut self,
        step: &mut Step<'_>,
        token: Token,
        request: &AlterShareGroupOffsetsRequest,
    ) {
        let group_id = &request.group_id;
        let mut changes = Changes::new();
        let topics = request.topics.iter().map(|topic| alter_topic(step, topic, &mut changes)).collect();
        let names = request.topics.iter().map(|topic| &topic.topic_name);
        let checked = check_id(group_id)
            .and_then(|()| self.check_partition_metadata_size(step, group_id, names))
            .and_then(|()| {
                if !changes.is_empty() || self.groups.contains_key(group_id) {
                    let group = self.share_group_or_new(group_id)?.check_empty()?;
                    group.is_mirrored = is_marked(&request.unknown_tags);
                    group.bump_epoch(step);
                }
                Ok(())
            });
        let Err(error) = checked else {
            return self.start_task(step, group_id, changes, token, PendingResponse::Alter(topics));
        };
        let (error_code, error_message) = error.fields();
        let response = AlterShareGroupOffsetsResponse { error_code, error_message, ..Default::default() };
        step.effects.respond(token, Response::AlterShareGroupOffsets(response));
    }

    pub(crate) fn delete_share_offsets(
        &mut self,
        step: &mut Step<'_>,
        token: Token,
        request: &DeleteShareGroupOffsetsRequest,
    ) {
        let group_id = &request.group_id;
        match check_id(group_id).and_then(|()| self.share_group(group_id)?.check_empty()) {
            Ok(group) => {
                let mut changes = Changes::new();
                let topics = request
                    .topics
                    .iter()
                    .map(|topic| group.delete_topic(step, &topic.topic_name, &mut changes));
                let pending_response = PendingResponse::Delete(topics.collect());
                self.start_task(step, group_id, changes, token, pending_response);
            }
            Err(error) => {
                let (error_code, error_message) = error.fields();
                let response =
                    DeleteShareGroupOffsetsResponse { error_code, error_message, ..Default::default() };
                step.effects.respond(token, Response::DeleteShareGroupOffsets(response));
            }
        }
    }

    /// The group is deleted last, so the request can be retried while any of its state may remain.
    pub(crate) fn delete_share_group(&mut self, step: &mut Step<'_>, token: Token, group_id: &Str) {
        match self.share_group(group_id).and_then(ShareGroup::check_empty) {
            Ok(group) => {
                let topics =
                    group.partition_metadata.topics().filter_map(|topic_id| step.image.topic_by_id(topic_id));
                let changes = topics.flat_map(|topic| deletions(topic)).collect();
                self.start_task(
                    step,
                    group_id,
                    changes,
                    token,
                    PendingResponse::DeleteGroup(group_id.detached()),
                );
            }
            Err(error) => step.effects.respond(token, deletion(group_id, Some(error))),
        }
    }

    fn start_task(
        &mut self,
        step: &mut Step<'_>,
        group_id: &Str,
        changes: Changes,
        token: Token,
        pending_response: PendingResponse,
    ) {
        match self.share_group(group_id) {
            Ok(group) if !changes.is_empty() => group.send(step, changes, Some((token, pending_response))),
            _ => self.respond_with_failures(step, token, pending_response, &BTreeMap::new()),
        }
    }

    /// Sends the response, with the share coordinators' failures filled in.
    pub(super) fn respond_with_failures(
        &mut self,
        step: &mut Step<'_>,
        token: Token,
        pending_response: PendingResponse,
        failures: &BTreeMap<(Uuid, i32), ErrorCode>,
    ) {
        let response = match pending_response {
            PendingResponse::Alter(mut responses) => {
                for topic in &mut responses {
                    for partition in &mut topic.partitions {
                        if let Some(code) = failures.get(&(topic.topic_id, partition.partition_index)) {
                            (partition.error_code, partition.error_message) = unconfirmed(*code).fields();
                        }
                    }
                }
                Response::AlterShareGroupOffsets(AlterShareGroupOffsetsResponse {
                    responses,
                    ..Default::default()
                })
            }
            PendingResponse::Delete(mut responses) => {
                for topic in &mut responses {
                    if let Some((_, code)) =
                        failures.range((topic.topic_id, 0)..=(topic.topic_id, i32::MAX)).next()
                    {
                        (topic.error_code, topic.error_message) = unconfirmed(*code).fields();
                    }
                }
                Response::DeleteShareGroupOffsets(DeleteShareGroupOffsetsResponse {
                    responses,
                    ..Default::default()
                })
            }
            PendingResponse::DeleteGroup(group_id) => {
                if failures.is_empty() {
                    self.write_group_tombstones(step, &group_id);
                }
                deletion(&group_id, failures.values().next().copied().map(unconfirmed))
            }
        };
        step.effects.respond(token, response);
    }
}

impl ShareGroup {
    /// Fails if the group has members or a task in flight.
    fn check_empty(&mut self) -> Result<&mut Self, ApiError> {
        if !self.members.is_empty() {
            return Err(has_members(&self.id));
        }
        self.check_idle()?;
        Ok(self)
    }

    fn delete_topic(
        &self,
        step: &Step<'_>,
        name: &Str,
        changes: &mut Changes,
    ) -> DeleteShareGroupOffsetsResponseTopic {
        let mut response =
            DeleteShareGroupOffsetsResponseTopic { topic_name: name.detached(), ..Default::default() };
        let error = match readable(step, name) {
            Ok(topic) if self.partition_metadata.has(topic.id) => {
                changes.extend(deletions(topic));
                response.topic_id = topic.id;
                return response;
            }
            Ok(_) => unknown(format!("share group {} has no offsets of topic {name}", self.id)),
            Err(error) => error,
        };
        (response.error_code, response.error_message) = error.fields();
        response
    }
}

fn alter_topic(
    step: &Step<'_>,
    requested: &AlterShareGroupOffsetsRequestTopic,
    changes: &mut Changes,
) -> AlterShareGroupOffsetsResponseTopic {
    let topic = readable(step, &requested.topic_name);
    let partitions = requested.partitions.iter().map(|partition| {
        let altered = topic.clone().and_then(|topic| alter_partition(topic, partition, changes));
        let (error_code, error_message) = altered.err().map(|error| error.fields()).unwrap_or_default();
        let partition_index = partition.partition_index;
        AlterShareGroupOffsetsResponsePartition {
            partition_index,
            error_code,
            error_message,
            ..Default::default()
        }
    });
    AlterShareGroupOffsetsResponseTopic {
        partitions: partitions.collect(),
        topic_name: requested.topic_name.detached(),
        topic_id: topic.map_or(Uuid::ZERO, |topic| topic.id),
        ..Default::default()
    }
}

fn alter_partition(
    topic: &Topic,
    requested: &AlterShareGroupOffsetsRequestPartition,
    changes: &mut Changes,
) -> Result<(), ApiError> {
    let index = requested.partition_index;
    if !topic.partitions.contains_key(&index) {
        return Err(unknown(format!("topic {} has no partition {index}", topic.name)));
    }
    if requested.start_offset < -1 {
        return Err(ApiError::new(ErrorCode::InvalidRequest, "StartOffset must not be below -1"));
    }
    changes.insert((topic.id, index), StateChange::Initialize(requested.start_offset));
    Ok(())
}

/// Covers all partitions, because a topic that is being deleted is recorded without them.
fn deletions(topic: &Topic) -> impl Iterator<Item = ((Uuid, i32), StateChange)> {
    topic.partitions.keys().map(|partition| ((topic.id, *partition), StateChange::Delete))
}

/// The topic, if the client is authorized to read it.
fn readable<'a>(step: &'a Step<'_>, name: &str) -> Result<&'a Topic, ApiError> {
    if let Err(denied) = step.authorization.topic(Operation::Read, name) {
        return Err(ApiError::new(denied.into(), "the client is not authorized to read the topic"));
    }
    let topic = step.image.topic(name).ok_or_else(|| unknown("the topic does not exist".to_owned()))?;
    Ok(topic)
}

pub(super) fn check_id(group_id: &str) -> Result<(), ApiError> {
    is_group_id(group_id)
        .then_some(())
        .ok_or_else(|| ApiError::new(ErrorCode::InvalidGroupId, "GroupId is empty"))
}

fn unknown(message: String) -> ApiError {
    ApiError::new(ErrorCode::UnknownTopicOrPartition, message)
}

fn unconfirmed(code: ErrorCode) -> ApiError {
    ApiError::new(
        code,
        format!("a share coordinator did not confirm the change ({}); try again", code.name()),
    )
}

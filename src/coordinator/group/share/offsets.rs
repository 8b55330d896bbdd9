//! AlterShareGroupOffsets (91), DeleteShareGroupOffsets (92), and DeleteGroups (42) of a share group. Each needs a group
//! without members, and is answered when the share coordinators have made its changes.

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
use klamm_protocol::{ErrorCode, Str};
use klamm_security::rights::Operation;
use klamm_types::Uuid;

use super::ShareGroup;
use super::errands::{Changes, StateChange};
use crate::admin::{deletion, has_members};
use crate::exchange::{Answer, Refusal, Token};
use crate::partition::is_group_id;
use crate::state::State;
use crate::step::Step;

/// An answer as it is if the share coordinators make every change.
#[derive(Debug)]
pub(super) enum Draft {
    Alter(Vec<AlterShareGroupOffsetsResponseTopic>),
    Delete(Vec<DeleteShareGroupOffsetsResponseTopic>),
    DeleteGroup(Str),
}

impl State {
    /// AlterShareGroupOffsets. It makes a group that does not exist.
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
        let checked =
            check_id(group_id).and_then(|()| self.check_share_room(step, group_id, names)).and_then(|()| {
                if !changes.is_empty() || self.groups.contains_key(group_id) {
                    self.share_group_or_new(group_id)?.unused()?.bump_epoch(step);
                }
                Ok(())
            });
        let Err(refusal) = checked else {
            return self.carry_out(step, group_id, changes, token, Draft::Alter(topics));
        };
        let (error_code, error_message) = refusal.fields();
        let response = AlterShareGroupOffsetsResponse { error_code, error_message, ..Default::default() };
        step.effects.answer(token, Answer::AlterShareGroupOffsets(response));
    }

    /// DeleteShareGroupOffsets.
    pub(crate) fn delete_share_offsets(
        &mut self,
        step: &mut Step<'_>,
        token: Token,
        request: &DeleteShareGroupOffsetsRequest,
    ) {
        let group_id = &request.group_id;
        match check_id(group_id).and_then(|()| self.share_group(group_id)?.unused()) {
            Ok(group) => {
                let mut changes = Changes::new();
                let topics = request
                    .topics
                    .iter()
                    .map(|topic| group.delete_topic(step, &topic.topic_name, &mut changes));
                let draft = Draft::Delete(topics.collect());
                self.carry_out(step, group_id, changes, token, draft);
            }
            Err(refusal) => {
                let (error_code, error_message) = refusal.fields();
                let response =
                    DeleteShareGroupOffsetsResponse { error_code, error_message, ..Default::default() };
                step.effects.answer(token, Answer::DeleteShareGroupOffsets(response));
            }
        }
    }

    /// DeleteGroups. The group goes last: while any of its state may be left, it can be deleted again.
    pub(crate) fn delete_share_group(&mut self, step: &mut Step<'_>, token: Token, group_id: &Str) {
        match self.share_group(group_id).and_then(ShareGroup::unused) {
            Ok(group) => {
                let topics = group.inventory.topics().filter_map(|topic_id| step.image.topic_by_id(topic_id));
                let changes = topics.flat_map(|topic| deletions(topic)).collect();
                self.carry_out(step, group_id, changes, token, Draft::DeleteGroup(group_id.detached()));
            }
            Err(refusal) => step.effects.answer(token, deletion(group_id, Some(refusal))),
        }
    }

    fn carry_out(
        &mut self,
        step: &mut Step<'_>,
        group_id: &Str,
        changes: Changes,
        token: Token,
        draft: Draft,
    ) {
        match self.share_group(group_id) {
            Ok(group) if !changes.is_empty() => group.send(step, changes, Some((token, draft))),
            _ => self.answer_draft(step, token, draft, &BTreeMap::new()),
        }
    }

    /// Answers with the share coordinators' failures put in.
    pub(super) fn answer_draft(
        &mut self,
        step: &mut Step<'_>,
        token: Token,
        draft: Draft,
        failures: &BTreeMap<(Uuid, i32), ErrorCode>,
    ) {
        let answer = match draft {
            Draft::Alter(mut responses) => {
                for topic in &mut responses {
                    for partition in &mut topic.partitions {
                        if let Some(code) = failures.get(&(topic.topic_id, partition.partition_index)) {
                            (partition.error_code, partition.error_message) = unconfirmed(*code).fields();
                        }
                    }
                }
                Answer::AlterShareGroupOffsets(AlterShareGroupOffsetsResponse {
                    responses,
                    ..Default::default()
                })
            }
            Draft::Delete(mut responses) => {
                for topic in &mut responses {
                    if let Some((_, code)) =
                        failures.range((topic.topic_id, 0)..=(topic.topic_id, i32::MAX)).next()
                    {
                        (topic.error_code, topic.error_message) = unconfirmed(*code).fields();
                    }
                }
                Answer::DeleteShareGroupOffsets(DeleteShareGroupOffsetsResponse {
                    responses,
                    ..Default::default()
                })
            }
            Draft::DeleteGroup(group_id) => {
                if failures.is_empty() {
                    self.forget_group(step, &group_id);
                }
                deletion(&group_id, failures.values().next().copied().map(unconfirmed))
            }
        };
        step.effects.answer(token, answer);
    }
}

impl ShareGroup {
    /// The group, if it has neither members nor an errand.
    fn unused(&mut self) -> Result<&mut Self, Refusal> {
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
        let refusal = match readable(step, name) {
            Ok(topic) if self.inventory.has(topic.id) => {
                changes.extend(deletions(topic));
                response.topic_id = topic.id;
                return response;
            }
            Ok(_) => unknown(format!("share group {} has no offsets of topic {name}", self.id)),
            Err(refusal) => refusal,
        };
        (response.error_code, response.error_message) = refusal.fields();
        response
    }
}

fn alter_topic(
    step: &Step<'_>,
    asked: &AlterShareGroupOffsetsRequestTopic,
    changes: &mut Changes,
) -> AlterShareGroupOffsetsResponseTopic {
    let topic = readable(step, &asked.topic_name);
    let partitions = asked.partitions.iter().map(|partition| {
        let altered = topic.clone().and_then(|topic| alter_partition(topic, partition, changes));
        let (error_code, error_message) = altered.err().map(Refusal::fields).unwrap_or_default();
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
        topic_name: asked.topic_name.detached(),
        topic_id: topic.map_or(Uuid::ZERO, |topic| topic.id),
        ..Default::default()
    }
}

fn alter_partition(
    topic: &Topic,
    asked: &AlterShareGroupOffsetsRequestPartition,
    changes: &mut Changes,
) -> Result<(), Refusal> {
    let index = asked.partition_index;
    if !topic.partitions.contains_key(&index) {
        return Err(unknown(format!("topic {} has no partition {index}", topic.name)));
    }
    if asked.start_offset < -1 {
        return Err(Refusal::new(ErrorCode::InvalidRequest, "StartOffset must not be below -1"));
    }
    changes.insert((topic.id, index), StateChange::Initialize(asked.start_offset));
    Ok(())
}

/// Of all partitions, since a topic that is being deleted is recorded without them.
fn deletions(topic: &Topic) -> impl Iterator<Item = ((Uuid, i32), StateChange)> {
    topic.partitions.keys().map(|partition| ((topic.id, *partition), StateChange::Delete))
}

/// The topic, if the client may read it.
fn readable<'a>(step: &'a Step<'_>, name: &str) -> Result<&'a Topic, Refusal> {
    if let Err(denied) = step.rights.topic(Operation::Read, name) {
        return Err(Refusal::new(denied.into(), "the client is not authorized to read the topic"));
    }
    let topic = step.image.topic(name).ok_or_else(|| unknown("the topic does not exist".to_owned()))?;
    Ok(topic)
}

pub(super) fn check_id(group_id: &str) -> Result<(), Refusal> {
    is_group_id(group_id)
        .then_some(())
        .ok_or_else(|| Refusal::new(ErrorCode::InvalidGroupId, "GroupId is empty"))
}

fn unknown(message: String) -> Refusal {
    Refusal::new(ErrorCode::UnknownTopicOrPartition, message)
}

fn unconfirmed(code: ErrorCode) -> Refusal {
    Refusal::new(code, format!("a share coordinator did not confirm the change ({}); try again", code.name()))
}

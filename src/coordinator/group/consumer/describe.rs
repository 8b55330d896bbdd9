//! ConsumerGroupDescribe (69), versions 0 and 1. Version 1 adds which members use the classic protocol.

use klamm_metadata::Image;
use klamm_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member as DescribedMember, TopicPartitions,
};
use klamm_protocol::{ErrorCode, Str};

use super::ConsumerGroup;
use super::member::Member;
use crate::assignor::Partitions;
use crate::group::{Group, State};
use crate::partition::is_group_id;
use crate::step::Step;

/// Values of the MemberType field.
const CLASSIC_MEMBER: i8 = 0;
const CONSUMER_MEMBER: i8 = 1;

impl State {
    pub(crate) fn describe_consumer_group(&self, step: &Step<'_>, group_id: &Str) -> DescribedGroup {
        let (code, message) = match self.groups.get(group_id) {
            _ if !is_group_id(group_id) => (ErrorCode::InvalidGroupId, "GroupId is empty".to_owned()),
            Some(Group::Consumer(group)) => return group.describe(step),
            Some(_) => (ErrorCode::GroupIdNotFound, format!("group {group_id} is not a consumer group")),
            None => (ErrorCode::GroupIdNotFound, format!("group {group_id} does not exist")),
        };
        DescribedGroup {
            group_id: group_id.clone(),
            error_code: code.code(),
            error_message: Some(message.into()),
            ..DescribedGroup::default()
        }
    }
}

impl ConsumerGroup {
    fn describe(&self, step: &Step<'_>) -> DescribedGroup {
        DescribedGroup {
            group_id: self.id.clone(),
            group_state: Str::from_static(self.state_name()),
            group_epoch: self.group_epoch,
            assignment_epoch: self.assignment_epoch,
            assignor_name: Str::from_static(self.assignor(step).name()),
            members: self.members.values().map(|member| self.describe_member(member, step.image)).collect(),
            ..DescribedGroup::default()
        }
    }

    fn describe_member(&self, member: &Member, image: &Image) -> DescribedMember {
        let held = member.assigned.iter().chain(member.pending_revocation.iter());
        let held: Partitions = held.map(|(topic, partition, _)| (topic, partition)).collect();
        DescribedMember {
            member_id: member.id.clone(),
            instance_id: member.instance_id.clone(),
            rack_id: member.rack_id.clone(),
            member_epoch: member.epoch,
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            subscribed_topic_names: member.topics.to_vec(),
            subscribed_topic_regex: member.regex.clone(),
            assignment: with_topic_names(&held, image),
            target_assignment: self
                .target(&member.id)
                .map(|target| with_topic_names(target, image))
                .unwrap_or_default(),
            member_type: if member.classic.is_some() { CLASSIC_MEMBER } else { CONSUMER_MEMBER },
            ..DescribedMember::default()
        }
    }
}

/// Deleted topics are omitted.
fn with_topic_names(partitions: &Partitions, image: &Image) -> Assignment {
    let topics = partitions.iter().filter_map(|(topic_id, partitions)| {
        let topic = image.topic_by_id(topic_id)?;
        Some(TopicPartitions {
            topic_id,
            topic_name: topic.name.as_str().into(),
            partitions: partitions.to_vec(),
            ..TopicPartitions::default()
        })
    });
    Assignment { topic_partitions: topics.collect(), ..Assignment::default() }
}

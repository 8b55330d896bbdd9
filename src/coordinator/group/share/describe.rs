//! ShareGroupDescribe (77), version 1.

use klamm_metadata::Image;
use klamm_protocol::Str;
use klamm_protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member as DescribedMember, TopicPartitions,
};
use klamm_protocol::mirror::mark;

use super::Member;
use super::offsets::check_id;
use crate::assignor::simple;
use crate::group::State;

impl State {
    pub(crate) fn describe_share_group(&mut self, image: &Image, group_id: Str) -> DescribedGroup {
        match check_id(&group_id).and_then(|()| self.share_group(&group_id)) {
            Ok(group) => DescribedGroup {
                group_id,
                group_state: Str::from_static(group.state_name()),
                group_epoch: group.group_epoch,
                assignment_epoch: group.assignment_epoch,
                assignor_name: Str::from_static(simple::NAME),
                members: group.members.iter().map(|(id, member)| member.describe(id, image)).collect(),
                unknown_tags: mark(group.is_mirrored),
                ..Default::default()
            },
            Err(error) => {
                let (error_code, error_message) = error.fields();
                DescribedGroup { group_id, error_code, error_message, ..Default::default() }
            }
        }
    }
}

impl Member {
    /// Deleted topics are omitted.
    fn describe(&self, id: &Str, image: &Image) -> DescribedMember {
        let topics = self.current_assignment.assigned.iter().filter_map(|(topic_id, partitions)| {
            let topic_name = image.topic_by_id(topic_id)?.name.as_str().into();
            Some(TopicPartitions {
                topic_id,
                topic_name,
                partitions: partitions.to_vec(),
                ..Default::default()
            })
        });
        DescribedMember {
            member_id: id.clone(),
            rack_id: self.metadata.rack_id.clone(),
            member_epoch: self.current_assignment.epoch,
            client_id: self.metadata.client_id.clone(),
            client_host: self.metadata.client_host.clone(),
            subscribed_topic_names: self.metadata.topics.to_vec(),
            assignment: Assignment { topic_partitions: topics.collect(), ..Default::default() },
            ..Default::default()
        }
    }
}

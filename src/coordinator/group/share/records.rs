//! The records of a share group, as Kafka 4.4 writes them. `None` produces a tombstone.

use klamm_protocol::Str;
use klamm_protocol::messages::share_group_current_member_assignment_key::ShareGroupCurrentMemberAssignmentKey;
use klamm_protocol::messages::share_group_current_member_assignment_value::{
    ShareGroupCurrentMemberAssignmentValue, TopicPartitions,
};
use klamm_protocol::messages::share_group_member_metadata_key::ShareGroupMemberMetadataKey;
use klamm_protocol::messages::share_group_member_metadata_value::ShareGroupMemberMetadataValue;
use klamm_protocol::messages::share_group_metadata_key::ShareGroupMetadataKey;
use klamm_protocol::messages::share_group_metadata_value::ShareGroupMetadataValue;
use klamm_protocol::messages::share_group_state_partition_metadata_key::ShareGroupStatePartitionMetadataKey;
use klamm_protocol::messages::share_group_target_assignment_member_key::ShareGroupTargetAssignmentMemberKey;
use klamm_protocol::messages::share_group_target_assignment_member_value::{
    ShareGroupTargetAssignmentMemberValue, TopicPartition,
};
use klamm_protocol::messages::share_group_target_assignment_metadata_key::ShareGroupTargetAssignmentMetadataKey;
use klamm_protocol::messages::share_group_target_assignment_metadata_value::ShareGroupTargetAssignmentMetadataValue;
use klamm_protocol::mirror::mark;

use super::{CurrentAssignment, MemberMetadata, PartitionMetadata};
use crate::assignor::Partitions;
use crate::records::GroupRecord;

pub(super) fn epoch(group_id: &Str, epoch_and_hash: Option<(i32, i64)>, is_mirrored: bool) -> GroupRecord {
    let value = epoch_and_hash.map(|(epoch, metadata_hash)| ShareGroupMetadataValue {
        epoch,
        metadata_hash,
        unknown_tags: mark(is_mirrored),
    });
    (ShareGroupMetadataKey { group_id: group_id.clone() }, value).into()
}

pub(super) fn metadata(group_id: &Str, member_id: &Str, metadata: Option<&MemberMetadata>) -> GroupRecord {
    let value = metadata.map(|metadata| ShareGroupMemberMetadataValue {
        rack_id: metadata.rack_id.clone(),
        client_id: metadata.client_id.clone(),
        client_host: metadata.client_host.clone(),
        subscribed_topic_names: metadata.topics.to_vec(),
        ..Default::default()
    });
    (ShareGroupMemberMetadataKey { group_id: group_id.clone(), member_id: member_id.clone() }, value).into()
}

pub(super) fn target_epoch(group_id: &Str, epoch_and_time: Option<(i32, i64)>) -> GroupRecord {
    let value = epoch_and_time.map(|(assignment_epoch, assignment_timestamp)| {
        ShareGroupTargetAssignmentMetadataValue {
            assignment_epoch,
            assignment_timestamp,
            ..Default::default()
        }
    });
    (ShareGroupTargetAssignmentMetadataKey { group_id: group_id.clone() }, value).into()
}

pub(super) fn target(group_id: &Str, member_id: &Str, target: Option<&Partitions>) -> GroupRecord {
    let topic = |topic_id, partitions| TopicPartition { topic_id, partitions, ..Default::default() };
    let value = target.map(|target| ShareGroupTargetAssignmentMemberValue {
        topic_partitions: target.listed(topic),
        ..Default::default()
    });
    let group_id = group_id.clone();
    let member_id = member_id.clone();
    (ShareGroupTargetAssignmentMemberKey { group_id, member_id }, value).into()
}

/// Its state is always 0, stable.
pub(super) fn current_assignment(
    group_id: &Str,
    member_id: &Str,
    current_assignment: Option<&CurrentAssignment>,
) -> GroupRecord {
    let topic = |topic_id, partitions| TopicPartitions { topic_id, partitions, ..Default::default() };
    let value = current_assignment.map(|current_assignment| ShareGroupCurrentMemberAssignmentValue {
        member_epoch: current_assignment.epoch,
        previous_member_epoch: current_assignment.previous_epoch,
        assigned_partitions: current_assignment.assigned.listed(topic),
        ..Default::default()
    });
    let group_id = group_id.clone();
    let member_id = member_id.clone();
    (ShareGroupCurrentMemberAssignmentKey { group_id, member_id }, value).into()
}

pub(super) fn partition_metadata(
    group_id: &Str,
    partition_metadata: Option<&PartitionMetadata>,
) -> GroupRecord {
    let key = ShareGroupStatePartitionMetadataKey { group_id: group_id.clone() };
    (key, partition_metadata.map(PartitionMetadata::to_value)).into()
}

//! OffsetCommit, OffsetFetch and OffsetDelete. The caller has checked that the topics exist.

use klamm_metadata::Image;
use klamm_protocol::messages::offset_commit_key::OffsetCommitKey;
use klamm_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use klamm_protocol::messages::offset_commit_response::{
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use klamm_protocol::messages::offset_commit_value::OffsetCommitValue;
use klamm_protocol::messages::offset_delete_request::OffsetDeleteRequest;
use klamm_protocol::messages::offset_delete_response::{
    OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use klamm_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use klamm_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use klamm_protocol::mirror::{is_marked, mark};
use klamm_protocol::{ApiError, ErrorCode, Str};
use klamm_types::Uuid;

use super::CommittedOffset;
use crate::group::{ClassicState, Group, State};
use crate::partition::is_group_id;
use crate::records::GroupRecord;
use crate::step::Step;

/// From this OffsetCommit version on, a missing group is GROUP_ID_NOT_FOUND instead of ILLEGAL_GENERATION.
const GROUP_NOT_FOUND_FROM: i16 = 9;
/// Selects the broker's `offsets.retention.minutes`.
const DEFAULT_RETENTION: i64 = -1;
/// The approximate size of an offset record without its strings.
const RECORD_OVERHEAD: usize = 64;

impl State {
    /// Commits offsets. Member and generation errors fail all partitions; oversized metadata fails only its own.
    pub(crate) fn commit_offsets(
        &mut self,
        step: &mut Step<'_>,
        version: i16,
        request: &OffsetCommitRequest,
    ) -> OffsetCommitResponse {
        let rejected = match self.check_commit(step.image, version, request) {
            Err(code) => code,
            Ok(()) if commit_size(request) > step.record_bytes_max => ErrorCode::InvalidCommitOffsetSize,
            Ok(()) => ErrorCode::None,
        };
        if rejected.is_ok()
            && let Some(Group::Classic(group)) = self.groups.get(&request.group_id)
            && matches!(group.state, ClassicState::Stable | ClassicState::PreparingRebalance)
        {
            group.renew_session(step, &request.member_id);
        }
        commit_response(request, |topic, partition| {
            if rejected != ErrorCode::None {
                return rejected;
            }
            match offset_record(step, request, topic, partition) {
                Ok((key, value)) => {
                    self.write(step, GroupRecord::OffsetCommit(key, Some(value)));
                    ErrorCode::None
                }
                Err(code) => code,
            }
        })
    }

    fn check_commit(
        &self,
        image: &Image,
        version: i16,
        request: &OffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        let instance_id = request.group_instance_id.as_ref();
        let generation = request.generation_id_or_member_epoch;
        match self.groups.get(&request.group_id) {
            Some(Group::Classic(group)) => {
                group.check_offset_commit(&request.member_id, instance_id, generation)
            }
            Some(Group::Consumer(group)) => group.check_offset_commit(image, version, request),
            Some(Group::Streams(group)) => group.check_offset_commit(version, request),
            Some(Group::Share(_)) => Err(ErrorCode::GroupIdNotFound),
            // A commit without a generation creates a simple group.
            None if generation < 0 => Ok(()),
            None if version >= GROUP_NOT_FOUND_FROM => Err(ErrorCode::GroupIdNotFound),
            None => Err(ErrorCode::IllegalGeneration),
        }
    }

    pub(crate) fn fetch_offsets(
        &self,
        group: &OffsetFetchRequestGroup,
        require_stable: bool,
    ) -> OffsetFetchResponseGroup {
        let mut response = OffsetFetchResponseGroup {
            group_id: group.group_id.clone(),
            ..OffsetFetchResponseGroup::default()
        };
        let member_id = group.member_id.as_ref();
        let epoch = group.member_epoch;
        let is_readable = match self.groups.get(&group.group_id) {
            Some(Group::Consumer(known)) => known.check_offset_fetch(member_id, epoch).map(|()| true),
            Some(Group::Streams(known)) => known.check_offset_fetch(member_id, epoch).map(|()| true),
            Some(Group::Classic(known)) => Ok(known.state != ClassicState::Dead),
            Some(Group::Share(_)) | None => Ok(false),
        };
        let is_readable = match is_readable {
            Ok(is_readable) => is_readable,
            Err(code) => return OffsetFetchResponseGroup { error_code: code.code(), ..response },
        };
        let Some(requested) = &group.topics else {
            if is_readable {
                response.topics = self.all_offsets(group, require_stable);
            }
            return response;
        };
        let topics = requested.iter().map(|topic| OffsetFetchResponseTopics {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: topic
                .partition_indexes
                .iter()
                .map(|index| {
                    let found = self.offsets.get(&group.group_id, &topic.name, *index);
                    let found = found.filter(|it| is_readable && is_of_topic(it, topic.topic_id));
                    self.fetched(&group.group_id, &topic.name, *index, found, require_stable)
                })
                .collect(),
            ..OffsetFetchResponseTopics::default()
        });
        response.topics = topics.collect();
        response
    }

    fn all_offsets(
        &self,
        group: &OffsetFetchRequestGroup,
        require_stable: bool,
    ) -> Vec<OffsetFetchResponseTopics> {
        let group_id = &group.group_id;
        // Some clients fail at tagged fields that they do not know.
        let shows_marks = is_marked(&group.unknown_tags);
        let topics = self.offsets.of_group(group_id).into_iter().flatten();
        topics
            .map(|(topic, partitions)| OffsetFetchResponseTopics {
                name: topic.clone(),
                partitions: partitions
                    .iter()
                    .map(|(index, committed)| OffsetFetchResponsePartitions {
                        unknown_tags: mark(shows_marks && committed.is_mirrored),
                        ..self.fetched(group_id, topic, *index, Some(committed), require_stable)
                    })
                    .collect(),
                ..OffsetFetchResponseTopics::default()
            })
            .collect()
    }

    fn fetched(
        &self,
        group_id: &Str,
        topic: &Str,
        partition_index: i32,
        committed: Option<&CommittedOffset>,
        require_stable: bool,
    ) -> OffsetFetchResponsePartitions {
        let mut fetched = OffsetFetchResponsePartitions {
            partition_index,
            committed_offset: -1,
            committed_leader_epoch: -1,
            metadata: Some(Str::empty()),
            ..OffsetFetchResponsePartitions::default()
        };
        if require_stable && self.offsets.is_pending(group_id, topic, partition_index) {
            fetched.error_code = ErrorCode::UnstableOffsetCommit.code();
        } else if let Some(committed) = committed {
            fetched.committed_offset = committed.offset;
            fetched.committed_leader_epoch = committed.leader_epoch;
            fetched.metadata = Some(committed.metadata.clone());
        }
        fetched
    }

    /// Deletes only the offsets of topics that the group does not subscribe to.
    pub(crate) fn delete_offsets(
        &mut self,
        step: &mut Step<'_>,
        request: &OffsetDeleteRequest,
    ) -> OffsetDeleteResponse {
        if let Err(error) = self.check_delete(&request.group_id) {
            return OffsetDeleteResponse { error_code: error.code.code(), ..OffsetDeleteResponse::default() };
        }
        let mut topics = Vec::with_capacity(request.topics.len());
        for topic in &request.topics {
            let group = self.groups.get(&request.group_id);
            let is_read = group.is_some_and(|group| group.is_subscribed_to(&topic.name));
            let code = if is_read { ErrorCode::GroupSubscribedToTopic } else { ErrorCode::None };
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let index = partition.partition_index;
                let group_id = &request.group_id;
                let is_there = self.offsets.get(group_id, &topic.name, index).is_some()
                    || self.offsets.is_pending(group_id, &topic.name, index);
                if !is_read && is_there {
                    let tombstone = super::tombstone(&request.group_id, &topic.name, index);
                    self.write(step, tombstone);
                }
                partitions
                    .push(OffsetDeleteResponsePartition { partition_index: index, error_code: code.code() });
            }
            topics.push(OffsetDeleteResponseTopic { name: topic.name.clone(), partitions });
        }
        OffsetDeleteResponse { topics, ..OffsetDeleteResponse::default() }
    }

    fn check_delete(&self, group_id: &Str) -> Result<(), ApiError> {
        match self.groups.get(group_id) {
            _ if !is_group_id(group_id) => Err(ErrorCode::InvalidGroupId.into()),
            None | Some(Group::Share(_)) => Err(ErrorCode::GroupIdNotFound.into()),
            Some(Group::Classic(group)) => match group.state {
                ClassicState::Dead => Err(ErrorCode::GroupIdNotFound.into()),
                ClassicState::Empty => Ok(()),
                _ if group.is_of_consumers() => Ok(()),
                _ => Err(ErrorCode::NonEmptyGroup.into()),
            },
            Some(Group::Consumer(_) | Group::Streams(_)) => Ok(()),
        }
    }
}

/// Compares topic ids if both are known.
fn is_of_topic(committed: &CommittedOffset, topic_id: Uuid) -> bool {
    committed.topic_id.is_zero() || topic_id.is_zero() || committed.topic_id == topic_id
}

/// Builds the response from the error code that `commit` returns for each partition.
pub(super) fn commit_response(
    request: &OffsetCommitRequest,
    mut commit: impl FnMut(&OffsetCommitRequestTopic, &OffsetCommitRequestPartition) -> ErrorCode,
) -> OffsetCommitResponse {
    let mut response = OffsetCommitResponse::default();
    for topic in &request.topics {
        let partitions = topic.partitions.iter().map(|partition| OffsetCommitResponsePartition {
            partition_index: partition.partition_index,
            error_code: commit(topic, partition).code(),
            ..OffsetCommitResponsePartition::default()
        });
        response.topics.push(OffsetCommitResponseTopic {
            partitions: partitions.collect(),
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            ..OffsetCommitResponseTopic::default()
        });
    }
    response
}

pub(super) fn offset_record(
    step: &Step<'_>,
    request: &OffsetCommitRequest,
    topic: &OffsetCommitRequestTopic,
    partition: &OffsetCommitRequestPartition,
) -> Result<(OffsetCommitKey, OffsetCommitValue), ErrorCode> {
    let metadata = partition.committed_metadata.clone().unwrap_or_default();
    // Kafka counts Java's characters, UTF-16 units.
    if metadata.len() > step.settings.offset_metadata_max_bytes
        && metadata.encode_utf16().count() > step.settings.offset_metadata_max_bytes
    {
        return Err(ErrorCode::OffsetMetadataTooLarge);
    }
    let now_ms = step.now.wall_ms;
    let key = OffsetCommitKey {
        group: request.group_id.clone(),
        topic: topic.name.clone(),
        partition: partition.partition_index,
    };
    let value = OffsetCommitValue {
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata,
        commit_timestamp: now_ms,
        expire_timestamp: match request.retention_time_ms {
            DEFAULT_RETENTION => -1,
            retention_ms => now_ms.saturating_add(retention_ms),
        },
        topic_id: topic.topic_id,
        unknown_tags: mark(is_marked(&partition.unknown_tags)),
    };
    Ok((key, value))
}

/// An estimate of the size of a commit's records in bytes.
pub(super) fn commit_size(request: &OffsetCommitRequest) -> usize {
    let topic = |topic: &OffsetCommitRequestTopic| {
        let partition = |partition: &OffsetCommitRequestPartition| {
            let metadata = partition.committed_metadata.as_ref().map_or(0, |metadata| metadata.len());
            RECORD_OVERHEAD + request.group_id.len() + topic.name.len() + metadata
        };
        topic.partitions.iter().map(partition).sum::<usize>()
    };
    RECORD_OVERHEAD + request.topics.iter().map(topic).sum::<usize>()
}

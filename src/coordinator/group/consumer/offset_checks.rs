//! Validates OffsetCommit and OffsetFetch against the member epochs of a consumer group.

use klamm_metadata::Image;
use klamm_protocol::messages::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestTopic};
use klamm_protocol::{ErrorCode, Str};
use klamm_types::Uuid;

use super::ConsumerGroup;
use super::member::Member;
use crate::group::heartbeats::COMMITS_WITH_EPOCHS_FROM;

impl ConsumerGroup {
    /// Accepts or rejects the whole commit. A commit with an older member epoch is accepted for partitions that the
    /// member has owned ever since. A non-member may commit only while the group is empty.
    pub fn check_offset_commit(
        &self,
        image: &Image,
        version: i16,
        request: &OffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        let epoch = request.generation_id_or_member_epoch;
        if epoch < 0 && self.members.is_empty() {
            return Ok(());
        }
        let member = self.members.get(&request.member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if member.classic.is_none() && version < COMMITS_WITH_EPOCHS_FROM {
            return Err(ErrorCode::UnsupportedVersion);
        }
        if epoch == member.epoch {
            return Ok(());
        }
        let had = |topic: &OffsetCommitRequestTopic| {
            let id = topic_id(topic, image);
            topic
                .partitions
                .iter()
                .all(|partition| member.has_owned_since(id, partition.partition_index, epoch))
        };
        if epoch < member.epoch && request.topics.iter().all(had) {
            Ok(())
        } else {
            Err(member.stale_epoch_error())
        }
    }

    pub fn check_offset_fetch(&self, member_id: Option<&Str>, member_epoch: i32) -> Result<(), ErrorCode> {
        if member_id.is_none() && member_epoch < 0 {
            return Ok(());
        }
        let member = member_id.and_then(|member_id| self.members.get(member_id));
        let member = member.ok_or(ErrorCode::UnknownMemberId)?;
        if member.epoch == member_epoch { Ok(()) } else { Err(member.stale_epoch_error()) }
    }
}

impl Member {
    /// Whether the member has owned the partition since `epoch`, including while it is pending revocation.
    fn has_owned_since(&self, topic: Uuid, partition: i32, epoch: i32) -> bool {
        let assigned = self.assigned.epoch_of(topic, partition);
        let since = assigned.or_else(|| self.pending_revocation.epoch_of(topic, partition));
        since.is_some_and(|since| epoch >= since)
    }

    fn stale_epoch_error(&self) -> ErrorCode {
        if self.classic.is_some() { ErrorCode::IllegalGeneration } else { ErrorCode::StaleMemberEpoch }
    }
}

/// Older versions identify the topic by name only.
fn topic_id(topic: &OffsetCommitRequestTopic, image: &Image) -> Uuid {
    if topic.topic_id.is_zero() {
        image.topic(&topic.name).map(|topic| topic.id).unwrap_or_default()
    } else {
        topic.topic_id
    }
}

//! Validates OffsetCommit and OffsetFetch against the member epochs of a streams group.

use klamm_protocol::messages::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestTopic};
use klamm_protocol::{ErrorCode, Str};

use super::StreamsGroup;
use super::member::Progress;
use super::tasks::Role;
use crate::group::heartbeats::COMMITS_WITH_EPOCHS_FROM;

impl StreamsGroup {
    /// Accepts or rejects the whole commit. A commit with an older member epoch is accepted for partitions whose tasks
    /// the member has run ever since. A non-member may commit only while the group is empty.
    pub(crate) fn check_offset_commit(
        &self,
        version: i16,
        request: &OffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        let epoch = request.generation_id_or_member_epoch;
        if epoch < 0 && self.is_empty() {
            return Ok(());
        }
        let known = &self.members.get(&request.member_id).ok_or(ErrorCode::UnknownMemberId)?.progress;
        if version < COMMITS_WITH_EPOCHS_FROM {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let has_run_all = || request.topics.iter().all(|topic| self.has_run_since(known, topic, epoch));
        if epoch == known.epoch || (epoch < known.epoch && has_run_all()) {
            Ok(())
        } else {
            Err(ErrorCode::StaleMemberEpoch)
        }
    }

    /// Tasks pending revocation count too.
    fn has_run_since(&self, member: &Progress, topic: &OffsetCommitRequestTopic, epoch: i32) -> bool {
        let subtopology_id = self.topology.as_ref().and_then(|topology| topology.reader_of(&topic.name));
        topic.partitions.iter().all(|partition| {
            let Some(task) = subtopology_id.map(|id| (id.clone(), partition.partition_index)) else {
                return false;
            };
            let mut held = [&member.assigned, &member.pending_revocation].into_iter();
            held.find_map(|tasks| tasks.epoch_of(Role::Active, &task)).is_some_and(|since| epoch >= since)
        })
    }

    pub(crate) fn check_offset_fetch(
        &self,
        member_id: Option<&Str>,
        member_epoch: i32,
    ) -> Result<(), ErrorCode> {
        if member_id.is_none() && member_epoch < 0 {
            return Ok(());
        }
        let member = member_id.and_then(|id| self.members.get(id)).ok_or(ErrorCode::UnknownMemberId)?;
        if member.progress.epoch == member_epoch { Ok(()) } else { Err(ErrorCode::StaleMemberEpoch) }
    }
}

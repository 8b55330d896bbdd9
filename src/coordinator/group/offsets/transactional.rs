//! TxnOffsetCommit: offsets that are pending until their transaction's commit marker.

use klamm_metadata::Image;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::offset_commit_request::OffsetCommitRequest;
use klamm_protocol::messages::offset_commit_response::OffsetCommitResponse;

use super::requests::{commit_response, commit_size, offset_record};
use crate::api::TransactionalCommit;
use crate::group::{ClassicState, Group, State};
use crate::step::Step;

/// From this TxnOffsetCommit version on, GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH replace ILLEGAL_GENERATION.
const SPECIFIC_ERRORS_FROM: i16 = 6;
/// Disables OffsetCommit's version check: TxnOffsetCommit accepts members with epochs in every version.
const ANY_MEMBER: i16 = i16::MAX;

impl State {
    /// The caller has verified that the transaction is ongoing.
    pub(crate) fn commit_offsets_in_transaction(
        &mut self,
        step: &mut Step<'_>,
        version: i16,
        commit: &TransactionalCommit,
    ) -> OffsetCommitResponse {
        let TransactionalCommit { producer_id, producer_epoch, request } = commit;
        let rejected = match self.check_transactional_commit(step.image, version, request) {
            Err(code) => code,
            Ok(()) if commit_size(request) > step.record_bytes_max => ErrorCode::InvalidCommitOffsetSize,
            Ok(()) => ErrorCode::None,
        };
        step.effects.producer = Some((*producer_id, *producer_epoch));
        commit_response(request, |topic, partition| {
            if rejected != ErrorCode::None {
                return rejected;
            }
            match offset_record(step, request, topic, partition) {
                Ok((key, value)) => {
                    self.write_pending(step, *producer_id, key, value);
                    ErrorCode::None
                }
                Err(code) => code,
            }
        })
    }

    /// A transactional commit need not identify a member; if it does, the member is validated. It ignores rebalances
    /// and does not count as a heartbeat.
    fn check_transactional_commit(
        &self,
        image: &Image,
        version: i16,
        request: &OffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        let instance_id = request.group_instance_id.as_ref();
        let generation = request.generation_id_or_member_epoch;
        let is_anonymous = generation < 0 && request.member_id.is_empty() && instance_id.is_none();
        let for_old_versions = |code| match code {
            ErrorCode::StaleMemberEpoch if version < SPECIFIC_ERRORS_FROM => ErrorCode::IllegalGeneration,
            code => code,
        };
        match self.groups.get(&request.group_id) {
            Some(Group::Classic(group)) if group.state == ClassicState::Dead => {
                Err(ErrorCode::CoordinatorNotAvailable)
            }
            Some(Group::Share(_)) => Err(ErrorCode::GroupIdNotFound),
            Some(_) if is_anonymous => Ok(()),
            Some(Group::Classic(group)) if generation < 0 && group.state == ClassicState::Empty => Ok(()),
            Some(Group::Classic(group)) => {
                group.check_generation(&request.member_id, instance_id, generation)
            }
            Some(Group::Consumer(group)) => {
                group.check_offset_commit(image, ANY_MEMBER, request).map_err(for_old_versions)
            }
            Some(Group::Streams(group)) => {
                group.check_offset_commit(ANY_MEMBER, request).map_err(for_old_versions)
            }
            None if generation < 0 => Ok(()),
            None if version >= SPECIFIC_ERRORS_FROM => Err(ErrorCode::GroupIdNotFound),
            None => Err(ErrorCode::IllegalGeneration),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use klamm_config::GroupSettings;
    use klamm_metadata::Image;
    use klamm_protocol::messages::consumer_group_member_metadata_key::ConsumerGroupMemberMetadataKey;
    use klamm_protocol::messages::consumer_group_member_metadata_value::ConsumerGroupMemberMetadataValue;
    use klamm_protocol::messages::consumer_group_metadata_key::ConsumerGroupMetadataKey;
    use klamm_protocol::messages::consumer_group_metadata_value::ConsumerGroupMetadataValue;
    use klamm_protocol::messages::group_metadata_key::GroupMetadataKey;
    use klamm_protocol::messages::group_metadata_value::{GroupMetadataValue, MemberMetadata};
    use klamm_protocol::messages::offset_commit_request::{
        OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    };
    use klamm_protocol::messages::offset_delete_request::{
        OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
    };
    use klamm_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
    use klamm_protocol::{ErrorCode, Str};
    use klamm_record::Compression;
    use klamm_types::{Offset, ProducerEpoch, ProducerId, Uuid};

    use crate::{
        Client, ClientRequest, Effects, GroupRecord, Now, Request, Response, Shard, StepContext, Token,
        TransactionalCommit, replay,
    };

    const PRODUCER: ProducerId = ProducerId(7);

    fn handle(shard: &mut Shard, version: i16, request: Request) -> (Response, Effects) {
        let image = Arc::new(Image::default());
        let settings = GroupSettings::default();
        let mut generate_id = || Uuid::ZERO;
        let context = StepContext {
            now: Now::default(),
            image: &image,
            settings: &settings,
            record_bytes_max: 1 << 20,
            generate_id: &mut generate_id,
        };
        let requested = ClientRequest { token: Token(0), client: Client::default(), version, request };
        let mut effects = shard.handle(context, requested);
        let (_, response) = effects.responses.remove(0);
        (response, effects)
    }

    fn commit(group: &str, offset: i64) -> OffsetCommitRequest {
        let partition = OffsetCommitRequestPartition {
            committed_offset: offset,
            ..OffsetCommitRequestPartition::default()
        };
        let topic = OffsetCommitRequestTopic {
            name: "t".into(),
            partitions: vec![partition],
            ..OffsetCommitRequestTopic::default()
        };
        OffsetCommitRequest {
            group_id: group.into(),
            generation_id_or_member_epoch: -1,
            retention_time_ms: -1,
            topics: vec![topic],
            ..OffsetCommitRequest::default()
        }
    }

    fn in_transaction(shard: &mut Shard, version: i16, request: OffsetCommitRequest) -> (ErrorCode, Effects) {
        let commit = TransactionalCommit { producer_id: PRODUCER, producer_epoch: ProducerEpoch(3), request };
        let (outcome, effects) = handle(shard, version, Request::TxnOffsetCommit(commit));
        let Response::OffsetCommit(response) = outcome else { panic!("{outcome:?}") };
        (ErrorCode::from_wire(response.topics[0].partitions[0].error_code), effects)
    }

    /// The group's committed offset, and the error of a fetch with `require_stable`.
    fn fetch(shard: &mut Shard, group: &str) -> (i64, ErrorCode) {
        let topic = OffsetFetchRequestTopics {
            name: "t".into(),
            partition_indexes: vec![0],
            ..OffsetFetchRequestTopics::default()
        };
        let group = OffsetFetchRequestGroup {
            group_id: group.into(),
            member_epoch: -1,
            topics: Some(vec![topic]),
            ..OffsetFetchRequestGroup::default()
        };
        let mut send = |require_stable| {
            let request = Request::OffsetFetch { group: group.clone(), require_stable };
            let (outcome, _) = handle(shard, 10, request);
            let Response::OffsetFetch(response) = outcome else { panic!("{outcome:?}") };
            response.topics[0].partitions[0].clone()
        };
        (send(false).committed_offset, ErrorCode::from_wire(send(true).error_code))
    }

    #[test]
    fn transactional_offsets_are_unstable_until_the_commit() {
        for commits in [true, false] {
            let mut shard = Shard::new();
            handle(&mut shard, 8, Request::OffsetCommit(commit("g", 5)));
            assert_eq!(in_transaction(&mut shard, 3, commit("g", 10)).0, ErrorCode::None);
            assert_eq!(fetch(&mut shard, "g"), (5, ErrorCode::UnstableOffsetCommit));
            shard.end_transaction(PRODUCER, commits);
            assert_eq!(fetch(&mut shard, "g"), (if commits { 10 } else { 5 }, ErrorCode::None));
        }
    }

    #[test]
    fn a_later_plain_commit_survives_the_end_of_the_transaction() {
        let mut shard = Shard::new();
        in_transaction(&mut shard, 3, commit("g", 10));
        handle(&mut shard, 8, Request::OffsetCommit(commit("g", 12)));
        shard.end_transaction(PRODUCER, true);
        assert_eq!(fetch(&mut shard, "g").0, 12);
    }

    #[test]
    fn records_written_for_a_transaction_are_read_back_as_part_of_it() {
        let mut shard = Shard::new();
        let (_, effects) = in_transaction(&mut shard, 3, commit("g", 10));
        let batches = effects.batches(0, Compression::NONE, 1 << 20).unwrap();
        let mut loaded = Shard::new();
        replay(&mut loaded, &batches[0], Offset(0)).unwrap();
        assert_eq!(fetch(&mut loaded, "g"), (-1, ErrorCode::UnstableOffsetCommit));
        loaded.end_transaction(PRODUCER, true);
        assert_eq!(fetch(&mut loaded, "g"), (10, ErrorCode::None));
    }

    #[test]
    fn deleting_an_offset_deletes_its_pending_commit() {
        let mut shard = Shard::new();
        in_transaction(&mut shard, 3, commit("g", 10));
        let partition = OffsetDeleteRequestPartition::default();
        let topic = OffsetDeleteRequestTopic { name: "t".into(), partitions: vec![partition] };
        let request = OffsetDeleteRequest { group_id: "g".into(), topics: vec![topic] };
        let (_, effects) = handle(&mut shard, 0, Request::OffsetDelete(request));
        assert_eq!(effects.records.len(), 1, "the log is to know it, too");
        shard.end_transaction(PRODUCER, true);
        assert_eq!(fetch(&mut shard, "g"), (-1, ErrorCode::None));
    }

    #[test]
    fn deleting_a_group_leaves_nothing_that_a_transaction_brings_back() {
        let mut shard = Shard::new();
        handle(&mut shard, 8, Request::OffsetCommit(commit("g", 5)));
        in_transaction(&mut shard, 3, commit("g", 10));
        in_transaction(&mut shard, 3, commit("h", 10));
        for group in ["g", "h"] {
            let (_, effects) = handle(&mut shard, 2, Request::DeleteGroup(group.into()));
            assert_eq!(effects.records.len(), 2, "its offset's tombstone and its own");
        }
        shard.end_transaction(PRODUCER, true);
        assert!(shard.committed("g", "t", 0).is_none() && shard.committed("h", "t", 0).is_none());
    }

    /// A classic group of generation 4 with member `m`.
    fn classic(shard: &mut Shard) {
        let member = MemberMetadata { member_id: "m".into(), ..MemberMetadata::default() };
        let value = GroupMetadataValue {
            protocol_type: "consumer".into(),
            protocol: Some("range".into()),
            generation: 4,
            members: vec![member],
            ..GroupMetadataValue::default()
        };
        let key = GroupMetadataKey { group: "classic".into() };
        shard.replay(Offset(0), &GroupRecord::GroupMetadata(key, Some(value)), None);
    }

    /// A group of the consumer protocol with member `m`, whose epoch is 0.
    fn consumer(shard: &mut Shard) {
        let group_id = Str::from("consumer");
        let key = ConsumerGroupMetadataKey { group_id: group_id.clone() };
        let value = ConsumerGroupMetadataValue { epoch: 4, ..ConsumerGroupMetadataValue::default() };
        shard.replay(Offset(0), &(key, Some(value)).into(), None);
        let key = ConsumerGroupMemberMetadataKey { group_id, member_id: "m".into() };
        let value = ConsumerGroupMemberMetadataValue {
            classic_member_metadata: None,
            ..ConsumerGroupMemberMetadataValue::default()
        };
        shard.replay(Offset(1), &(key, Some(value)).into(), None);
    }

    #[test]
    fn a_member_id_is_validated_in_every_version() {
        let mut shard = Shard::new();
        classic(&mut shard);
        consumer(&mut shard);
        let cases = [
            ("classic", "", -1, ErrorCode::None, ErrorCode::None),
            ("classic", "m", 4, ErrorCode::None, ErrorCode::None),
            ("classic", "m", 3, ErrorCode::IllegalGeneration, ErrorCode::IllegalGeneration),
            ("classic", "n", 4, ErrorCode::UnknownMemberId, ErrorCode::UnknownMemberId),
            ("consumer", "", -1, ErrorCode::None, ErrorCode::None),
            ("consumer", "m", 9, ErrorCode::IllegalGeneration, ErrorCode::StaleMemberEpoch),
            ("consumer", "n", 4, ErrorCode::UnknownMemberId, ErrorCode::UnknownMemberId),
            ("new", "", -1, ErrorCode::None, ErrorCode::None),
            ("nobody's", "m", 4, ErrorCode::IllegalGeneration, ErrorCode::GroupIdNotFound),
        ];
        for version in 0..=6 {
            for (group, member, epoch, old, new) in cases {
                let request = OffsetCommitRequest {
                    member_id: member.into(),
                    generation_id_or_member_epoch: epoch,
                    ..commit(group, 1)
                };
                let expected = if version >= 6 { new } else { old };
                let (code, effects) = in_transaction(&mut shard, version, request);
                assert_eq!(code, expected, "{group}, {member:?} in {epoch}, version {version}");
                assert_eq!(effects.records.len(), usize::from(code == ErrorCode::None));
            }
        }
    }
}

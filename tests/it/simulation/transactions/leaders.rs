//! Leaders of partitions: batches, offsets and markers.

use klamm_coordinator::transactions::{Marker, MarkerResult, Partition as PartitionName};
use klamm_coordinator::{
    Client, ClientRequest, Request as GroupRequest, Response, StepContext, Token, TransactionalCommit,
};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use klamm_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use klamm_record::{BatchBuilder, Compression, ProducerState};
use klamm_storage::{AppendError, AppendOrigin, VerificationGuard, VerificationRequest};
use klamm_test_support::simulation::count_if;
use klamm_types::{ProducerEpoch, ProducerId, Uuid};

use super::client::{Call, Reply, Request};
use super::coordinators::{coordinator_of, is_offsets, name_of, offsets_partition};
use super::flaw::Flaw;
use super::partition::Copied;
use super::world::{DATA, DATA_PARTITIONS, Event, Then, Verification, World};

impl World {
    /// A request arrives.
    pub fn serve(&mut self, call: Call) {
        match &call.request {
            Request::Position => self.report_position(&call),
            Request::Write { partition, sequence, .. } => {
                let partition = *partition as usize;
                let sequence = *sequence;
                self.open(call, partition, sequence);
            }
            Request::Commit(_) => {
                let partition = offsets_partition(coordinator_of(call.program));
                self.open(call, partition, -1);
            }
            _ => self.coordinate(call),
        }
    }

    /// Before the first batch of a transaction its coordinator is asked.
    fn open(&mut self, call: Call, partition: usize, sequence: i32) {
        if self.asks_nobody(&call) {
            return self.append(&call, partition, None);
        }
        let opening = opening(&call, sequence);
        let at = &mut self.partitions[partition];
        match at.log.begin_verification(&opening, self.now) {
            Err(error) => self.respond(&call, Reply::Rejected(code_of(&error))),
            Ok(None) => self.append(&call, partition, None),
            Ok(Some(guard)) => {
                let epoch = at.epoch;
                let after = self.delay_of_verification(&call);
                self.push(after, Event::Verify(Verification { call, partition, epoch, guard }));
            }
        }
    }

    /// Offsets have no sequence: of the first protocol a late commit cannot be told from the next one.
    fn delay_of_verification(&mut self, call: &Call) -> i64 {
        let may_be_late = call.bumps_epochs || matches!(call.request, Request::Write { .. });
        if may_be_late && self.fails("late verifications", 20) {
            return self.random.below(2_000) as i64;
        }
        self.delay()
    }

    /// The mistake: a client of the first protocol has told its coordinator itself, so why ask.
    fn asks_nobody(&self, call: &Call) -> bool {
        self.flaw == Some(Flaw::AsksNobody) && !call.bumps_epochs
    }

    /// The coordinator has said whether the transaction is open.
    pub fn verified(&mut self, verification: Verification, code: ErrorCode) {
        let Verification { call, partition, epoch, guard } = verification;
        if self.partitions[partition].epoch != epoch {
            return self.respond(&call, Reply::Rejected(ErrorCode::NotLeaderOrFollower));
        }
        match code {
            ErrorCode::None => self.append(&call, partition, Some(guard)),
            code => self.respond(&call, Reply::Rejected(code)),
        }
    }

    fn append(&mut self, call: &Call, partition: usize, guard: Option<VerificationGuard>) {
        let guard = self.kept(call, partition, guard);
        let appended = match &call.request {
            Request::Write { sequence, values, .. } => {
                self.append_values(call, partition, guard, *sequence, values)
            }
            Request::Commit(position) => self.append_offset(call, partition, guard, *position),
            other => self.broken(&format!("{other:?} is nothing for a partition")),
        };
        if let Err(error) = appended {
            return self.respond(call, Reply::Rejected(code_of(&error)));
        }
        self.replicate(partition);
        self.once_committed(
            partition,
            Then::Respond { process: call.process, step: call.step, reply: Reply::Done },
        );
    }

    /// With the mistake, a guard that a marker has taken away is good all the same.
    fn kept(
        &mut self,
        call: &Call,
        partition: usize,
        guard: Option<VerificationGuard>,
    ) -> Option<VerificationGuard> {
        if self.flaw != Some(Flaw::KeepsGuards) || guard.is_none() {
            return guard;
        }
        let sequence = if let Request::Write { sequence, .. } = &call.request { *sequence } else { -1 };
        let again = self.partitions[partition].log.begin_verification(&opening(call, sequence), self.now);
        again.ok().flatten()
    }

    fn append_values(
        &mut self,
        call: &Call,
        partition: usize,
        guard: Option<VerificationGuard>,
        base_sequence: i32,
        values: &[Copied],
    ) -> Result<(), AppendError> {
        let id = ProducerId(call.producer.0);
        let epoch = ProducerEpoch(call.producer.1);
        let producer = ProducerState { id, epoch, base_sequence, is_transactional: true };
        let mut batch = BatchBuilder::new(Compression::NONE).by(producer);
        let key = name_of(call.program);
        for value in values {
            batch.append(self.now, Some(key.as_bytes()), Some(&value.to_bytes()), []);
        }
        let bytes = batch.build().unwrap();
        let asks_nobody = self.asks_nobody(call);
        let at = &mut self.partitions[partition];
        if asks_nobody {
            at.log.append_as_leader(&bytes, at.epoch, AppendOrigin::Client, self.now).map(|_| ())
        } else {
            at.log.append_in_transaction(&bytes, at.epoch, guard, self.now).map(|_| ())
        }
    }

    fn append_offset(
        &mut self,
        call: &Call,
        partition: usize,
        guard: Option<VerificationGuard>,
        position: i64,
    ) -> Result<(), AppendError> {
        let producer_id = ProducerId(call.producer.0);
        let producer_epoch = ProducerEpoch(call.producer.1);
        if !self.asks_nobody(call) {
            self.partitions[partition].log.check_verified((producer_id, producer_epoch), guard)?;
        }
        let topic = OffsetCommitRequestTopic {
            name: DATA.into(),
            partitions: vec![OffsetCommitRequestPartition {
                committed_offset: position,
                ..OffsetCommitRequestPartition::default()
            }],
            ..OffsetCommitRequestTopic::default()
        };
        let request = OffsetCommitRequest {
            group_id: name_of(call.program),
            generation_id_or_member_epoch: -1,
            topics: vec![topic],
            ..OffsetCommitRequest::default()
        };
        let commit = TransactionalCommit { producer_id, producer_epoch, request };
        let effects = self.request_group(partition, 5, GroupRequest::TxnOffsetCommit(commit));
        for batch in effects.batches(self.now, Compression::NONE, 1 << 20).unwrap() {
            let at = &mut self.partitions[partition];
            if let Err(error) = at.log.append_as_leader(&batch, at.epoch, AppendOrigin::Coordinator, self.now)
            {
                self.take_office(partition);
                return Err(error);
            }
        }
        Ok(())
    }

    fn request_group(
        &mut self,
        partition: usize,
        version: i16,
        request: GroupRequest,
    ) -> klamm_coordinator::Effects {
        self.next_token += 1;
        let around = StepContext {
            now: self.now(),
            image: &self.image,
            settings: &self.group_settings,
            record_bytes_max: 1 << 20,
            generate_id: &mut || Uuid::ZERO,
        };
        let requested =
            ClientRequest { token: Token(self.next_token), client: Client::default(), version, request };
        self.groups[partition - offsets_partition(0)].shard.handle(around, requested)
    }

    fn report_position(&mut self, call: &Call) {
        let partition = offsets_partition(coordinator_of(call.program));
        let topic = OffsetFetchRequestTopics {
            name: DATA.into(),
            partition_indexes: vec![0],
            ..OffsetFetchRequestTopics::default()
        };
        let group = OffsetFetchRequestGroup {
            group_id: name_of(call.program),
            topics: Some(vec![topic]),
            ..OffsetFetchRequestGroup::default()
        };
        let effects =
            self.request_group(partition, 9, GroupRequest::OffsetFetch { group, require_stable: true });
        let Some((_, Response::OffsetFetch(response))) = effects.responses.into_iter().next() else {
            self.broken("a group does not answer");
        };
        let found = response.topics.first().and_then(|topic| topic.partitions.first());
        let reply = match found {
            Some(found) if found.error_code != 0 => Reply::Rejected(ErrorCode::from_wire(found.error_code)),
            found => Reply::Position(found.map_or(0, |found| found.committed_offset.max(0))),
        };
        self.once_committed(partition, Then::Respond { process: call.process, step: call.step, reply });
    }

    /// A marker arrives.
    pub fn write_marker(&mut self, marker: &Marker, name: PartitionName, from: (usize, u64)) {
        let is_group = is_offsets(&name.0);
        let partition = name.1 as usize + if is_group { DATA_PARTITIONS as usize } else { 0 };
        let at = &mut self.partitions[partition];
        let known = at.log.active_producers().find(|known| known.producer_id == marker.producer_id);
        let is_repeat = known.is_some_and(|known| {
            known.epoch == marker.producer_epoch && known.transaction_first_offset.is_none()
        });
        count_if("repeated markers", is_repeat);
        if self.flaw == Some(Flaw::RejectsRepeats) && is_repeat && marker.transaction_version == 2 {
            return self.report(from, marker, name, MarkerResult::Obsolete, 1);
        }
        let id = marker.producer_id;
        let epoch = marker.producer_epoch;
        let bytes =
            BatchBuilder::end_marker(id, epoch, self.now, marker.commits, marker.coordinator_epoch).unwrap();
        let origin = AppendOrigin::TransactionMarker { transaction_version: marker.transaction_version };
        if let Err(error) = at.log.append_as_leader(&bytes, at.epoch, origin, self.now) {
            return self.report(from, marker, name, MarkerResult::of(code_of(&error)), 1);
        }
        self.replicate(partition);
        if is_group {
            let coordinator = partition - offsets_partition(0);
            if self.flaw == Some(Flaw::AnswersBeforeOffsets) {
                let after = self.random.below(300) as i64;
                self.push(after, Event::Offsets { coordinator, producer_id: id, commits: marker.commits });
            } else {
                self.groups[coordinator].shard.end_transaction(id, marker.commits);
            }
        }
        self.once_committed(
            partition,
            Then::MarkerResponse { marker: marker.clone(), partition: name, to: from },
        );
    }

    /// Something is committed, and what waited for it happens.
    pub fn happen(&mut self, partition: usize, then: Then) {
        match then {
            Then::Respond { process, step, reply } => {
                if !self.loses() {
                    let after = self.delay();
                    self.push(after, Event::Response { process, step, reply });
                }
            }
            Then::Verified(verification, code) => {
                let after = self.delay_of_verification(&verification.call);
                self.push(after, Event::Verified(verification, code));
            }
            Then::Mark(marker) => self.send_markers(partition, &marker),
            Then::MarkerResponse { marker, partition, to } => {
                let is_late = self.loses();
                if is_late {
                    self.report(to, &marker, partition.clone(), MarkerResult::Retry, 300);
                }
                let after = if is_late { self.random.below(3_000) as i64 } else { self.delay() };
                self.report(to, &marker, partition, MarkerResult::Written, after);
            }
        }
    }

    /// The leader is gone, and with it what waited there.
    pub fn abandon(&mut self, then: Then) {
        match then {
            Then::Respond { process, step, .. } => {
                let reply = Reply::Rejected(ErrorCode::NotLeaderOrFollower);
                self.push(1, Event::Response { process, step, reply });
            }
            Then::Verified(verification, _) => {
                self.push(1, Event::Verified(verification, ErrorCode::NotCoordinator));
            }
            // The next coordinator finds the transaction prepared, or open.
            Then::Mark(_) => {}
            Then::MarkerResponse { marker, partition, to } => {
                self.report(to, &marker, partition, MarkerResult::Retry, 1);
            }
        }
    }
}

fn opening(call: &Call, sequence: i32) -> VerificationRequest {
    VerificationRequest {
        producer_id: ProducerId(call.producer.0),
        epoch: ProducerEpoch(call.producer.1),
        sequence,
        bumps_epoch: call.bumps_epochs,
    }
}

fn code_of(error: &AppendError) -> ErrorCode {
    match error {
        AppendError::InvalidProducerEpoch { .. } => ErrorCode::InvalidProducerEpoch,
        AppendError::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
        AppendError::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
        AppendError::Unverified { .. } | AppendError::InvalidTransactionState { .. } => {
            ErrorCode::InvalidTxnState
        }
        _ => ErrorCode::UnknownServerError,
    }
}

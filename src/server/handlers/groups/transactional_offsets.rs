//! TxnOffsetCommit (28), versions 0 to 6: offsets that take effect when their transaction commits.
//!
//! It works like OffsetCommit, but the transaction must be open and include the group's partition of
//! `__consumer_offsets`. The first commit is verified, like a producer's first batch.

use std::sync::Arc;

use klamm_coordinator::{Response, TransactionalCommit, is_group_id};
use klamm_metadata::Authorization;
use klamm_net::Reply;
use klamm_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use klamm_protocol::messages::offset_commit_response::OffsetCommitResponseTopic;
use klamm_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestTopic,
};
use klamm_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use klamm_protocol::{DecodeError, ErrorCode, Str};
use klamm_record::NO_SEQUENCE;
use klamm_security::authorization::Operation;
use klamm_storage::{VerificationGuard, VerificationRequest};
use klamm_types::{ProducerEpoch, ProducerId};

use super::offsets::{merged, reject_commit, split_commit};
use crate::broker::Broker;
use crate::coordinators::{Outcome, PendingOutcome, code_for_clients};
use crate::groups::OFFSETS_TOPIC;
use crate::handlers::coordinated::{client_of, failure, reply_with};
use crate::request::call::Call;
use crate::transactions::verifier::{CompletionWait, TransactionSupport, VerificationQuery};

/// The first version that names topics by id.
const TOPIC_IDS_FROM: i16 = 6;
/// Older clients do not handle COORDINATOR_LOAD_IN_PROGRESS.
const LOADING_FROM: i16 = 2;

pub fn commit(broker: &Arc<Broker>, mut call: Call) -> Result<Reply, DecodeError> {
    let request: TxnOffsetCommitRequest = call.decode()?;
    let version = call.version;
    let allowed = call.authorization.transactional_id(Operation::Write, &request.transactional_id);
    if let Err(denied) = allowed.and_then(|_| call.authorization.group(Operation::Read, &request.group_id)) {
        let topics: Vec<_> = request.topics.into_iter().map(plain).collect();
        let rejected = reject_commit(&topics, ErrorCode::from(denied).code());
        return Ok(call.reply(&respond(rejected, version)));
    }
    let (transactional_id, commit, rejected) =
        to_offset_commit(broker, &call.authorization, request, version);
    let names = commit.request.topics.clone();
    let finish = move |outcome: Outcome<Response>| {
        let committed = match outcome {
            Ok(Response::OffsetCommit(committed)) => committed.topics,
            outcome => reject_commit(&names, failure(&outcome)),
        };
        respond(merged(rejected, committed), version)
    };
    if commit.request.topics.is_empty() {
        return Ok(call.reply(&finish(Ok(Response::OffsetCommit(Default::default())))));
    }
    let client = client_of(&call);
    let query = match begin_verification(broker, version, &transactional_id, &commit) {
        Ok(query) => query,
        Err(code) => return Ok(call.reply(&finish(Err(code)))),
    };
    let Verification::Due(query, guard) = query else {
        let guard = (query == Verification::Open).then_some(None);
        let pending = broker.groups.commit_transactional_offsets(client, version, commit, guard);
        return Ok(reply_with(call, pending, finish));
    };
    call.forget_frame();
    let broker = Arc::clone(broker);
    Ok(Reply::Later(Box::pin(async move {
        let pending = match verify(&broker, version, &commit, query, guard).await {
            Ok(guard) => broker.groups.commit_transactional_offsets(client, version, commit, Some(guard)),
            // Clients retry after this code without looking up the coordinator again.
            Err(ErrorCode::NetworkException) => {
                PendingOutcome::Now(Err(ErrorCode::CoordinatorLoadInProgress))
            }
            Err(code) => PendingOutcome::Now(Err(code)),
        };
        call.respond(&finish(pending.outcome().await))
    })))
}

/// Returns the guard for the append, or `None` if another request has opened the transaction meanwhile.
async fn verify(
    broker: &Broker,
    version: i16,
    commit: &TransactionalCommit,
    query: VerificationQuery,
    mut guard: VerificationGuard,
) -> Result<Option<VerificationGuard>, ErrorCode> {
    let mut wait = CompletionWait::begin(&broker.core);
    loop {
        let codes = broker.verifier.verify(&query).await;
        if !wait.repeats(&broker.core, &query, &codes).await {
            return match codes.first().copied().unwrap_or(ErrorCode::NetworkException) {
                ErrorCode::None => Ok(Some(guard)),
                code => Err(code),
            };
        }
        // The marker of the previous transaction ends a guard.
        match begin_verification(broker, version, &query.transactional_id, commit)? {
            Verification::Due(_, again) => guard = again,
            Verification::Open | Verification::Off => return Ok(None),
        }
    }
}

/// Converts the request into an OffsetCommit for the valid partitions, and error responses for the others.
fn to_offset_commit(
    broker: &Arc<Broker>,
    authorization: &Authorization,
    request: TxnOffsetCommitRequest,
    version: i16,
) -> (Str, TransactionalCommit, Vec<OffsetCommitResponseTopic>) {
    let image = broker.groups.newest_image();
    let by_id = version >= TOPIC_IDS_FROM;
    let mut known = Vec::with_capacity(request.topics.len());
    let mut rejected = Vec::new();
    for topic in request.topics {
        let mut topic = plain(topic);
        if by_id {
            let found = image.topic_by_id(topic.topic_id);
            topic.name = found.map(|found| Str::from(found.name.as_str())).unwrap_or_default();
        } else {
            topic.topic_id = image.topic(&topic.name).map(|found| found.id).unwrap_or_default();
        }
        split_commit(&image, authorization, by_id, topic, &mut known, &mut rejected);
    }
    let commit = TransactionalCommit {
        producer_id: ProducerId(request.producer_id),
        producer_epoch: ProducerEpoch(request.producer_epoch),
        request: OffsetCommitRequest {
            group_id: request.group_id,
            generation_id_or_member_epoch: request.generation_id_or_member_epoch,
            member_id: request.member_id,
            group_instance_id: request.group_instance_id,
            retention_time_ms: -1,
            topics: known,
            ..OffsetCommitRequest::default()
        },
    };
    (request.transactional_id.detached(), commit, rejected)
}

fn plain(topic: TxnOffsetCommitRequestTopic) -> OffsetCommitRequestTopic {
    let partitions = topic.partitions.into_iter().map(|partition| OffsetCommitRequestPartition {
        partition_index: partition.partition_index,
        committed_offset: partition.committed_offset,
        committed_leader_epoch: partition.committed_leader_epoch,
        committed_metadata: partition.committed_metadata,
        ..OffsetCommitRequestPartition::default()
    });
    OffsetCommitRequestTopic {
        partitions: partitions.collect(),
        name: topic.name,
        topic_id: topic.topic_id,
        ..OffsetCommitRequestTopic::default()
    }
}

#[derive(Debug, PartialEq)]
enum Verification {
    /// Verification is disabled.
    Off,
    /// The transaction already has offsets in this partition.
    Open,
    /// The transaction coordinator must verify the partition.
    Due(VerificationQuery, VerificationGuard),
}

fn begin_verification(
    broker: &Broker,
    version: i16,
    transactional_id: &Str,
    commit: &TransactionalCommit,
) -> Result<Verification, ErrorCode> {
    if !is_group_id(&commit.request.group_id) {
        return Err(ErrorCode::InvalidGroupId);
    }
    let support = TransactionSupport::of_offset_commit(version);
    if !support.adds() && !broker.core.config().verification.is_enabled {
        return Ok(Verification::Off);
    }
    let slot = broker.groups.slot_of(&commit.request.group_id)?;
    let TransactionalCommit { producer_id, producer_epoch, .. } = *commit;
    let opening = VerificationRequest {
        producer_id,
        epoch: producer_epoch,
        sequence: NO_SEQUENCE,
        bumps_epoch: support.adds(),
    };
    let guard = slot.partition.begin_verification(&opening, broker.core.clock.now_ms());
    let Some(guard) = guard.map_err(|error| code_for_clients(&error))? else {
        return Ok(Verification::Open);
    };
    let partitions = vec![(Str::from_static(OFFSETS_TOPIC), slot.partition.id().partition)];
    let transactional_id = transactional_id.clone();
    let query = VerificationQuery { transactional_id, producer_id, producer_epoch, partitions, support };
    Ok(Verification::Due(query, guard))
}

fn respond(topics: Vec<OffsetCommitResponseTopic>, version: i16) -> TxnOffsetCommitResponse {
    let code = |code: i16| match ErrorCode::from_wire(code) {
        ErrorCode::CoordinatorLoadInProgress if version < LOADING_FROM => {
            ErrorCode::CoordinatorNotAvailable.code()
        }
        _ => code,
    };
    let topics = topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| TxnOffsetCommitResponsePartition {
            partition_index: partition.partition_index,
            error_code: code(partition.error_code),
            ..TxnOffsetCommitResponsePartition::default()
        });
        TxnOffsetCommitResponseTopic {
            partitions: partitions.collect(),
            name: topic.name,
            topic_id: topic.topic_id,
            ..TxnOffsetCommitResponseTopic::default()
        }
    });
    TxnOffsetCommitResponse { topics: topics.collect(), ..TxnOffsetCommitResponse::default() }
}

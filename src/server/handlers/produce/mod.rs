//! Produce (0), versions 3 to 13: appends batches and responds when they are as durable as `acks` requires.
//!
//! Every batch is validated before any lock is taken. Appends then happen in request order, and partitions succeed or
//! fail independently. With acks=1 the response follows the append, or the flush if `flush.messages` requires one. With
//! acks=all it waits for every in-sync replica. With acks=0 there is no response, and an error closes the connection,
//! as in Kafka. A client that reaches the wrong broker is told the current leader.
//!
//! The first batch of a transaction waits for the transaction coordinator (`verification`), and keeps its position in
//! the connection's order meanwhile. Most single-batch requests take the fast path in `run`.

mod check;
mod error;
mod objections;
pub(crate) mod run;
mod schemas;
mod verification;

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_metadata::Authorization;
use klamm_net::{Reply, RequestOutcome};
use klamm_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use klamm_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, ProduceResponse,
    TopicProduceResponse,
};
use klamm_protocol::{DecodeError, ErrorCode, Records, Str};
use klamm_record::{BatchHeader, ValidatedBatch};
use klamm_replication::{Accepted, Acks, Partition, PartitionError, Topic, Writer};
use klamm_security::authorization::Operation;
use klamm_storage::{AppendError, VerificationGuard, VerificationRequest};
use klamm_types::{TopicName, Uuid, duration_of_ms};

use self::check::Check;
use self::error::ProduceError;
use super::leader_hints::{LeaderHint, LeaderHints};
use crate::broker::Broker;
use crate::core::Absence;
use crate::core::acknowledgement::until_safe;
use crate::request::call::{Call, text};
use crate::request::intake::{PartitionKey, Turn, Wait};
use crate::request::session::Session;
use crate::transactions::is_synced;

/// From this version on, Produce names topics by id.
const TOPIC_IDS_FROM: i16 = 13;
/// The first version whose response names the current leader.
const HINTS_FROM: i16 = 10;

/// Producers do not send a leader epoch.
const ANY_EPOCH: i32 = -1;

/// Appends immediately, or queues behind earlier requests that are waiting.
pub fn handle(broker: &Arc<Broker>, session: &mut Session, call: Call) -> Result<Reply, DecodeError> {
    let request = call.decode()?;
    Ok(handle_decoded(broker, session, call, request))
}

fn handle_decoded(broker: &Arc<Broker>, session: &Session, call: Call, request: ProduceRequest) -> Reply {
    let mut job = Job::new(broker, call, &request);
    drop(request);
    let turn = match job.turn(broker, session) {
        Some(turn) => turn,
        None => {
            job.append(broker);
            if !job.is_unverified() {
                return job.acknowledge(broker);
            }
            session.intake.hold(job.partition_keys(|part| matches!(part.state, State::Unverified(_))))
        }
    };
    let broker = Arc::clone(broker);
    Reply::Later(Box::pin(async move { job.append_in_turn(&broker, turn).await.outcome().await }))
}

/// A requested topic that the client is authorized to write to.
struct TopicLookup {
    /// Its local partitions, unless it has none here yet.
    here: Option<Arc<Topic>>,
    name: Str,
}

/// One Produce request in progress.
struct Job {
    call: Call,
    transactional_id: Option<Str>,
    acks: i16,
    /// Whatever `flush.messages` is.
    must_sync: bool,
    timeout: Duration,
    topics: Vec<(Str, Uuid)>,
    parts: Vec<Part>,
}

/// One partition of the request.
struct Part {
    /// An index into `topics`.
    topic: usize,
    index: i32,
    state: State,
}

enum State {
    Rejected(ProduceError),
    /// Assigned to this broker, but its log is still being created.
    Expected(Bytes),
    Ready(Batch),
    /// Waiting for transaction verification.
    Unverified(Batch),
    Appended(Arc<Partition>, Accepted),
}

/// A validated batch, rewritten if necessary.
#[derive(Clone)]
struct Batch {
    partition: Arc<Partition>,
    bytes: Bytes,
    min_timestamp_ms: i64,
    /// Set if the batch is transactional.
    opening: Option<VerificationRequest>,
    guard: Option<VerificationGuard>,
}

impl Job {
    fn new(broker: &Arc<Broker>, call: Call, request: &ProduceRequest) -> Self {
        broker.core.note_writer();
        let rejected = reject_whole(request, &call.authorization);
        let is_synced = |id: &Str| is_synced(id, &broker.core.config());
        let mut job = Self {
            transactional_id: request.transactional_id.as_ref().map(Str::detached),
            acks: request.acks,
            must_sync: klamm_protocol::synced::is_in(&request.unknown_tags)
                || request.transactional_id.as_ref().is_some_and(is_synced),
            timeout: duration_of_ms(request.timeout_ms),
            topics: Vec::with_capacity(request.topic_data.len()),
            parts: Vec::with_capacity(request.topic_data.len()),
            call,
        };
        for data in &request.topic_data {
            job.take_topic(broker, data, rejected.as_ref());
        }
        job
    }

    fn take_topic(&mut self, broker: &Broker, data: &TopicProduceData, rejected: Option<&ProduceError>) {
        let topic = self.find_topic(broker, data);
        let name = topic.as_ref().map_or_else(|_| data.name.detached(), |topic| topic.name.clone());
        let at = self.topics.len();
        self.topics.push((name, data.topic_id));
        for partition in &data.partition_data {
            let state = match (&topic, rejected) {
                (_, Some(failure)) | (Err(failure), None) => State::Rejected(failure.clone()),
                (Ok(topic), None) => self.take_partition(broker, topic, partition),
            };
            self.parts.push(Part { topic: at, index: partition.index, state });
        }
    }

    fn find_topic(&self, broker: &Broker, data: &TopicProduceData) -> Result<TopicLookup, ProduceError> {
        let authorization = &self.call.authorization;
        let partitions = data.partition_data.len();
        let (here, name) = if self.call.version < TOPIC_IDS_FROM {
            let name = authorization.topic_with(Operation::Write, &data.name, partitions)?;
            let here = broker.core.topic_by_name(name);
            let name = here.as_ref().map_or_else(|| data.name.detached(), |topic| topic.text.clone());
            (here, name)
        } else if let Some(topic) = broker.core.topic_by_id(data.topic_id) {
            let topic = topic.for_client(authorization, Operation::Write, partitions)?;
            let name = topic.text.clone();
            (Some(topic), name)
        } else {
            let image = broker.core.image();
            let topic = image.topic_by_id(data.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
            authorization.topic_with(Operation::Write, topic.name.as_str(), partitions)?;
            (None, Str::from(topic.name.as_str()))
        };
        if is_internal(&name) && !self.call.from_admin_client {
            let message = format!("cannot append to internal topic {name}");
            return Err(ProduceError::new(ErrorCode::InvalidTopicException, message));
        }
        Ok(TopicLookup { here, name })
    }

    fn take_partition(&self, broker: &Broker, topic: &TopicLookup, data: &PartitionProduceData) -> State {
        let Some(Records::Inline(batch)) = &data.records else {
            return State::Rejected(ProduceError::new(
                ErrorCode::InvalidRecord,
                "the request has no batch for the partition",
            ));
        };
        if let Some(partition) = topic.here.as_ref().and_then(|topic| topic.partition(data.index)) {
            return self.walk(broker, partition, batch);
        }
        match broker.core.absence(topic.here.as_deref(), &topic.name, data.index) {
            Absence::Expected => State::Expected(batch.clone()),
            Absence::Offline => State::Rejected(ErrorCode::KafkaStorageError.into()),
            Absence::NoSpace(lack) => {
                // The topic's other partitions may get the room first.
                let count = topic.here.as_ref().map_or(1, |here| here.waiting_for_space().len());
                let message = format!("the partition's log cannot be created: {}", lack.for_new_logs(count));
                State::Rejected(ProduceError::new(ErrorCode::KafkaStorageError, message))
            }
            Absence::Elsewhere => State::Rejected(ErrorCode::NotLeaderOrFollower.into()),
            Absence::Unknown => State::Rejected(ErrorCode::UnknownTopicOrPartition.into()),
        }
    }

    fn walk(&self, broker: &Broker, partition: &Arc<Partition>, batch: &Bytes) -> State {
        let check = Check::new(&broker.schemas, partition, self.call.version, broker.core.clock.now_ms());
        let (bytes, ValidatedBatch { header, min_timestamp_ms, .. }) = match check.batch(batch) {
            Ok((Cow::Borrowed(bytes), found)) => (batch.slice_ref(bytes), found),
            Ok((Cow::Owned(bytes), found)) => (bytes.into(), found),
            Err(failure) => return State::Rejected(failure),
        };
        let opening = verification::opening(self.call.version, &header);
        State::Ready(Batch {
            partition: Arc::clone(partition),
            bytes,
            min_timestamp_ms,
            opening,
            guard: None,
        })
    }

    /// The ordering keys of the `chosen` parts.
    fn partition_keys(&self, chosen: impl Fn(&Part) -> bool) -> Vec<PartitionKey> {
        let parts = self.parts.iter().filter(|part| chosen(part));
        parts.map(|part| partition(&self.topics[part.topic], part.index)).collect()
    }

    /// The request's position in the connection's queue, if it has to wait.
    fn turn(&self, broker: &Arc<Broker>, session: &Session) -> Option<Turn> {
        let expected = self.parts.iter().any(|part| matches!(part.state, State::Expected(_)));
        if !expected && session.intake.is_empty() {
            return None;
        }
        let wait = expected.then(|| {
            let broker = Arc::clone(broker);
            let wait: Wait = Box::pin(async move { broker.core.metadata_applied().await });
            wait
        });
        session.intake.enter(self.partition_keys(|_| true), wait)
    }

    async fn append_in_turn(mut self, broker: &Arc<Broker>, turn: Turn) -> Reply {
        let mut turn = turn;
        (&mut turn).await;
        for at in 0..self.parts.len() {
            if let State::Expected(batch) = &self.parts[at].state {
                let (name, _) = &self.topics[self.parts[at].topic];
                let name = self.call.authorization.topic(Operation::Write, name).map_err(ErrorCode::from);
                let partition = name.and_then(|name| broker.core.partition(name, self.parts[at].index));
                self.parts[at].state = match partition {
                    Ok(partition) => self.walk(broker, &partition, batch),
                    // After the usual code, a producer must assume that the batch may be in the log.
                    Err(ErrorCode::NotLeaderOrFollower) if broker.core.partitions.needs_full_start() => {
                        State::Rejected(ErrorCode::LeaderNotAvailable.into())
                    }
                    Err(code) => State::Rejected(code.into()),
                };
            }
        }
        self.append(broker);
        // Repeats if a marker arrives between the verification and the append.
        while self.is_unverified() {
            self.verify(broker).await;
        }
        drop(turn);
        self.acknowledge(broker)
    }

    /// Appends the batches that are ready.
    fn append(&mut self, broker: &Broker) {
        self.check_producers();
        let acks = acks_of(self.acks);
        for part in &mut self.parts {
            if let State::Ready(batch) = &part.state {
                part.state = append_one(broker, batch, self.call.version, acks);
                if let State::Appended(partition, accepted) = &mut part.state
                    && self.must_sync
                {
                    partition.require_flush(&mut accepted.durability);
                }
            }
        }
        self.call.forget_frame();
    }

    /// Responds once the appends are flushed and replicated as required.
    fn acknowledge(mut self, broker: &Arc<Broker>) -> Reply {
        let is_waiting = |part: &Part| match &part.state {
            State::Appended(_, accepted) => !accepted.durability.is_immediate(),
            _ => false,
        };
        if self.acks == 0 || !self.parts.iter().any(is_waiting) {
            return Reply::Now(self.outcome(broker));
        }
        let broker = Arc::clone(broker);
        Reply::Later(Box::pin(async move {
            let deadline = broker.core.clock.elapsed() + self.timeout;
            for part in &mut self.parts {
                if let State::Appended(partition, accepted) = &part.state
                    && let Err(failure) =
                        until_safe(&broker.core, partition, &accepted.durability, deadline).await
                {
                    part.state = State::Rejected(failure.into());
                }
            }
            self.outcome(&broker)
        }))
    }

    fn outcome(&self, broker: &Broker) -> RequestOutcome {
        if self.acks == 0 {
            return match self.parts.iter().find_map(|part| part.failure()) {
                None => self.call.silence(),
                Some(failure) => RequestOutcome::Close {
                    reason: format!("a produce request with acks=0 failed: {}", failure.error),
                },
            };
        }
        let mut responses: Vec<TopicProduceResponse> = Vec::with_capacity(self.topics.len());
        for (name, id) in &self.topics {
            responses.push(TopicProduceResponse {
                name: name.clone(),
                topic_id: *id,
                ..TopicProduceResponse::default()
            });
        }
        let mut hints = LeaderHints::default();
        for part in &self.parts {
            let mut response = part.response();
            if response.error_code == ErrorCode::KafkaStorageError.code()
                && broker.core.controller.is_member()
            {
                response.error_message =
                    response.error_message.map(|why| format!("broker {}: {why}", broker.core.id).into());
            }
            if self.call.version >= HINTS_FROM && response.error_code != 0 {
                let (name, _) = &self.topics[part.topic];
                response.current_leader =
                    hints.look_up(&broker.core, name, part.index, response.error_code).into();
            }
            responses[part.topic].partition_responses.push(response);
        }
        let node_endpoints = hints.endpoints(&broker.core, &self.call, |id, endpoint, rack| NodeEndpoint {
            node_id: id,
            host: endpoint.host.as_str().into(),
            port: i32::from(endpoint.port),
            rack,
            ..NodeEndpoint::default()
        });
        self.call.respond(&ProduceResponse { responses, node_endpoints, ..ProduceResponse::default() })
    }
}

impl Part {
    fn failure(&self) -> Option<&ProduceError> {
        if let State::Rejected(failure) = &self.state { Some(failure) } else { None }
    }

    fn response(&self) -> PartitionProduceResponse {
        let mut response =
            PartitionProduceResponse { index: self.index, ..PartitionProduceResponse::default() };
        match &self.state {
            State::Appended(_, accepted) => {
                response.base_offset = accepted.base_offset.0;
                response.log_append_time_ms = accepted.log_append_time_ms.unwrap_or(-1);
                response.log_start_offset = accepted.log_start_offset.0;
            }
            State::Rejected(failure) => {
                response.error_code = failure.error.code.code();
                response.base_offset = -1;
                response.error_message = failure.error.message.clone();
                response.record_errors = failure
                    .record_errors
                    .iter()
                    .map(|error| BatchIndexAndErrorMessage {
                        batch_index: error.index,
                        batch_index_error_message: text(error.message.clone()),
                        ..BatchIndexAndErrorMessage::default()
                    })
                    .collect();
            }
            State::Expected(_) | State::Ready(_) | State::Unverified(_) => {
                response.error_code = ErrorCode::UnknownServerError.code();
                response.base_offset = -1;
            }
        }
        response
    }
}

impl From<LeaderHint> for LeaderIdAndEpoch {
    fn from(hint: LeaderHint) -> Self {
        Self { leader_id: hint.leader, leader_epoch: hint.epoch, ..Self::default() }
    }
}

/// Counts a failed produce request, unless the leader has merely changed.
fn counted(partition: &Partition, failure: ProduceError) -> ProduceError {
    if failure.error.code != ErrorCode::NotLeaderOrFollower {
        partition.traffic().record_failed_produce();
    }
    failure
}

fn acks_of(acks: i16) -> Acks {
    if acks == -1 { Acks::All } else { Acks::Leader }
}

fn append_one(broker: &Broker, batch: &Batch, version: i16, acks: Acks) -> State {
    let Batch { partition, bytes, min_timestamp_ms, opening, guard } = batch;
    let writer = match opening {
        Some(_) if verification::is_due(broker, version) => Writer::Transaction(*guard),
        _ => Writer::Producer,
    };
    match partition.append_validated(
        writer,
        bytes,
        *min_timestamp_ms,
        acks,
        ANY_EPOCH,
        broker.core.clock.now_ms(),
    ) {
        Ok(accepted) => State::Appended(Arc::clone(partition), accepted),
        Err(PartitionError::Append(AppendError::Unverified { .. })) if guard.is_none() => {
            State::Unverified(batch.clone())
        }
        Err(error) => {
            broker.core.note_failure(partition, &error);
            State::Rejected(counted(partition, error.into()))
        }
    }
}

/// The error for a request that is rejected as a whole.
fn reject_whole(request: &ProduceRequest, authorization: &Authorization) -> Option<ProduceError> {
    // The batch's own transactional flag decides, not the request's transactional id.
    let is_transactional = |data: &PartitionProduceData| match &data.records {
        Some(Records::Inline(batch)) => BatchHeader::parse(batch).is_ok_and(|it| it.is_transactional()),
        _ => false,
    };
    if request.topic_data.iter().flat_map(|topic| &topic.partition_data).any(is_transactional) {
        let Some(id) = &request.transactional_id else {
            let message = "the request has a transactional batch but no transactional id";
            return Some(ProduceError::new(ErrorCode::TransactionalIdAuthorizationFailed, message));
        };
        if let Err(denied) = authorization.transactional_id(Operation::Write, id) {
            return Some(denied.into());
        }
    }
    (!(-1..=1).contains(&request.acks)).then(|| {
        let message = format!("acks={} is invalid: it must be -1, 0 or 1", request.acks);
        ProduceError::new(ErrorCode::InvalidRequiredAcks, message)
    })
}

fn is_internal(name: &str) -> bool {
    TopicName::new(name).is_ok_and(|name| name.is_internal())
}

/// A partition's ordering key within a connection.
fn partition(topic: &(Str, Uuid), index: i32) -> PartitionKey {
    use std::hash::{DefaultHasher, Hash as _, Hasher as _};
    let mut hasher = DefaultHasher::new();
    (topic.0.as_str(), index).hash(&mut hasher);
    hasher.finish()
}

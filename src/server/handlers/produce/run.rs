//! The Produce fast path. A run is a sequence of single-batch requests for the same partition that a connection has
//! read together. They share the partition lookup, one write and one flush, and each gets the
//! result that it would get alone.
//!
//! There is no lingering: a single request is a run too. A Produce request that cannot be part of a run takes the general
//! path from here, so that none is decoded twice. The exception is a client with a quota, which is charged for each request.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use klamm_metadata::Authorization;
use klamm_net::frames::Frames;
use klamm_net::{Peer, Reply, RequestOutcome, Served};
use klamm_protocol::frame::RequestHeader;
use klamm_protocol::messages::produce_request::ProduceRequest;
use klamm_protocol::{ApiKey, Decoder, ErrorCode, Message as _, Str};
use klamm_record::BatchHeader;
use klamm_replication::{Accepted, Durability, Partition, PartitionError, Writer};
use klamm_security::authorization::Operation;
use klamm_types::{Uuid, duration_of_ms};

use super::check::Check;
use super::error::ProduceError;
use super::{ANY_EPOCH, Job, Part, State, TOPIC_IDS_FROM, acks_of, counted, handle_decoded};
use crate::broker::Broker;
use crate::core::UncheckedTopic;
use crate::core::acknowledgement::until_safe;
use crate::request::call::{Call, is_admin_client};
use crate::request::session::Session;

struct Decoded {
    header: RequestHeader,
    request: ProduceRequest,
}

/// A non-transactional Produce request with one batch for one partition.
struct SingleBatch {
    correlation_id: i32,
    target: Target,
    batch: Bytes,
}

/// What the requests of a run have in common.
#[derive(Clone, PartialEq, Eq)]
struct Target {
    version: i16,
    acks: i16,
    timeout_ms: i32,
    /// Empty if the version has the id.
    topic: Str,
    topic_id: Uuid,
    partition: i32,
}

/// Requests that have been appended or rejected.
#[derive(Clone)]
struct Run {
    peer: Arc<Peer>,
    target: Target,
    partition: Arc<Partition>,
    /// Correlation id and result, in request order.
    outcomes: Vec<(i32, Result<Accepted, ProduceError>)>,
}

/// Handles the Produce requests at the front of `frames`. Returns `None`, having done nothing, if the first frame needs
/// [`super::handle`] or another handler.
pub fn serve(broker: &Arc<Broker>, session: &mut Session, mut frames: Frames) -> Option<Vec<Served>> {
    let mut next = Some(read(session, &mut frames)?);
    broker.core.note_writer();
    let mut served = Vec::new();
    while let Some(decoded) = next.take() {
        let call = decoded.call(broker, &session.peer);
        let Some((first, topic)) =
            decoded.single_batch().and_then(|it| it.target.topic(broker).map(|topic| (it, topic)))
        else {
            served.push(Served { frames: 1, reply: handle_decoded(broker, session, call, decoded.request) });
            next = read(session, &mut frames);
            continue;
        };
        let mut run = match Run::begin(&call, topic, &first.target) {
            Ok(run) => run,
            Err(failure) => {
                let response = first.target.job(call, State::Rejected(failure)).outcome(broker);
                served.push(Served { frames: 1, reply: Reply::Now(response) });
                break;
            }
        };
        let mut requests = Vec::with_capacity(8);
        requests.push(first);
        loop {
            next = read(session, &mut frames);
            let single = next.as_ref().and_then(Decoded::single_batch);
            let Some(single) = single.filter(|single| single.target == requests[0].target) else { break };
            requests.push(single);
        }
        run.take(broker, &call.authorization, &requests);
        if run.outcomes.len() < requests.len() {
            next = None;
        }
        run.reply(broker, &mut served);
    }
    Some(served)
}

/// `None` for any other request, and for a malformed one: the general path reports those.
fn read(session: &mut Session, frames: &mut Frames) -> Option<Decoded> {
    let frame = frames.next().filter(|frame| frame.starts_with(&ApiKey::Produce.key().to_be_bytes()))?;
    let mut decoder = Decoder::new(frame);
    let header = RequestHeader::decode(&mut decoder).ok()?;
    let is_supported = ApiKey::Produce.api().versions().contains(&header.api_version);
    if !is_supported || !session.allows_fast_path(header.client_id.as_deref().unwrap_or_default()) {
        return None;
    }
    let request = ProduceRequest::decode(&mut decoder, header.api_version).ok()?;
    Some(Decoded { header, request })
}

impl Decoded {
    fn call(&self, broker: &Broker, peer: &Arc<Peer>) -> Call {
        let mut call =
            Call::without_frame(ApiKey::Produce, self.header.api_version, self.header.correlation_id, peer);
        call.from_admin_client = is_admin_client(&self.header);
        call.authorize_with(broker.authorizer.as_ref(), || broker.core.controller.image());
        call
    }

    fn single_batch(&self) -> Option<SingleBatch> {
        let Self { header, request } = self;
        let ([topic], None) = (request.topic_data.as_slice(), &request.transactional_id) else { return None };
        if klamm_protocol::synced::is_in(&request.unknown_tags) {
            return None;
        }
        let [partition] = topic.partition_data.as_slice() else { return None };
        let batch = partition.records.as_ref()?.inline()?.clone();
        let target = Target {
            version: header.api_version,
            acks: request.acks,
            timeout_ms: request.timeout_ms,
            topic: topic.name.clone(),
            topic_id: topic.topic_id,
            partition: partition.index,
        };
        let is_plain = BatchHeader::parse(&batch).is_ok_and(|header| !header.is_transactional());
        let single = SingleBatch { correlation_id: header.correlation_id, target, batch };
        (is_plain && (-1..=1).contains(&request.acks)).then_some(single)
    }
}

impl Target {
    /// `None` unless the partition is on this broker and not internal.
    fn topic(&self, broker: &Broker) -> Option<UncheckedTopic> {
        let topic = match self.version {
            ..TOPIC_IDS_FROM => broker.core.unchecked_topic(&self.topic),
            _ => broker.core.topic_by_id(self.topic_id),
        };
        topic.filter(|topic| topic.has_ordinary_partition(self.partition))
    }

    fn job(&self, call: Call, state: State) -> Job {
        Job {
            call,
            transactional_id: None,
            must_sync: false,
            acks: self.acks,
            timeout: duration_of_ms(self.timeout_ms),
            topics: vec![(self.topic.clone(), self.topic_id)],
            parts: vec![Part { topic: 0, index: self.partition, state }],
        }
    }
}

impl Run {
    /// Authorizes the first request.
    fn begin(call: &Call, topic: UncheckedTopic, target: &Target) -> Result<Self, ProduceError> {
        let topic = topic.for_client(&call.authorization, Operation::Write, 1)?;
        let partition = Arc::clone(topic.partition(target.partition).ok_or(ErrorCode::NotLeaderOrFollower)?);
        // The name is a slice of the frame, which a waiting run must not keep alive.
        let target = Target { topic: topic.text.clone(), ..*target };
        Ok(Self { peer: Arc::clone(&call.peer), target, partition, outcomes: Vec::new() })
    }

    /// Appends the batches in order. The first one that fails validation ends the run.
    fn take(&mut self, broker: &Broker, authorization: &Authorization, requests: &[SingleBatch]) {
        let now_ms = broker.core.clock.now_ms();
        let check = Check::new(&broker.schemas, &self.partition, self.target.version, now_ms);
        let mut batches = Vec::with_capacity(requests.len());
        let mut min_timestamps_ms = Vec::with_capacity(requests.len());
        let rejection = requests.iter().try_for_each(|request| {
            if !batches.is_empty() {
                // The audit log has an entry for each request.
                authorization.topic(Operation::Write, &self.target.topic)?;
            }
            let (batch, validated) = check.batch(&request.batch)?;
            batches.push(batch);
            min_timestamps_ms.push(validated.min_timestamp_ms);
            Ok::<_, ProduceError>(())
        });
        let outcomes = self
            .append(broker, &batches, &min_timestamps_ms, now_ms)
            .into_iter()
            .chain(rejection.err().map(Err));
        self.outcomes = requests.iter().map(|request| request.correlation_id).zip(outcomes).collect();
    }

    fn append(
        &self,
        broker: &Broker,
        batches: &[Cow<'_, [u8]>],
        min_timestamps_ms: &[i64],
        now_ms: i64,
    ) -> Vec<Result<Accepted, ProduceError>> {
        let partition = &*self.partition;
        let acks = acks_of(self.target.acks);
        let failed = |error: PartitionError| {
            broker.core.note_failure(partition, &error);
            ProduceError::from(error)
        };
        let joined = if batches.len() > 1 {
            partition.append_joined(batches, min_timestamps_ms, acks, now_ms)
        } else {
            Ok(None)
        };
        match joined.map_err(failed) {
            Ok(Some(accepted)) => accepted.into_iter().map(Ok).collect(),
            Ok(None) => batches
                .iter()
                .zip(min_timestamps_ms)
                .map(|(batch, min_ms)| {
                    partition.append_validated(Writer::Producer, batch, *min_ms, acks, ANY_EPOCH, now_ms)
                })
                .map(|outcome| outcome.map_err(|error| counted(partition, failed(error))))
                .collect(),
            Err(failure) => batches.iter().map(|_| Err(counted(partition, failure.clone()))).collect(),
        }
    }

    /// Followers may replicate the start of a run and never its end, so each request that waits for them gets its own
    /// reply.
    fn reply(mut self, broker: &Arc<Broker>, replies: &mut Vec<Served>) {
        let served = |run: Self| Served { frames: run.outcomes.len(), reply: run.acknowledge(broker) };
        if !self.durabilities().any(|durability| durability.must_commit) {
            return replies.push(served(self));
        }
        let outcomes = std::mem::take(&mut self.outcomes);
        replies.extend(
            outcomes.into_iter().map(|outcome| served(Self { outcomes: vec![outcome], ..self.clone() })),
        );
    }

    fn durabilities(&self) -> impl Iterator<Item = &Durability> {
        self.outcomes.iter().flat_map(|(_, outcome)| outcome).map(|accepted| &accepted.durability)
    }

    /// Responds once the appends are flushed and replicated as required.
    fn acknowledge(mut self, broker: &Arc<Broker>) -> Reply {
        if self.target.acks == 0 || self.durabilities().all(Durability::is_immediate) {
            return Reply::Now(self.outcome(broker));
        }
        let broker = Arc::clone(broker);
        Reply::Later(Box::pin(async move {
            let deadline = broker.core.clock.elapsed() + duration_of_ms(self.target.timeout_ms);
            // Wait for the last one first: its flush covers all earlier ones.
            let mut safe = None;
            for (_, outcome) in self.outcomes.iter_mut().rev() {
                let Ok(Accepted { durability, .. }) = *outcome else { continue };
                if durability.is_immediate() || safe.is_some_and(|safe| durability.follows_from(&safe)) {
                    continue;
                }
                match until_safe(&broker.core, &self.partition, &durability, deadline).await {
                    Ok(()) => safe = Some(durability),
                    Err(failure) => *outcome = Err(failure.into()),
                }
            }
            self.outcome(&broker)
        }))
    }

    fn outcome(&self, broker: &Broker) -> RequestOutcome {
        let mut pieces = Vec::with_capacity(self.outcomes.len());
        for (correlation_id, outcome) in &self.outcomes {
            match self.job(*correlation_id, outcome).outcome(broker) {
                RequestOutcome::Send(response) => pieces.extend(response),
                RequestOutcome::Silence => {}
                end => return end,
            }
        }
        if pieces.is_empty() { RequestOutcome::Silence } else { RequestOutcome::Send(pieces) }
    }

    fn job(&self, correlation_id: i32, outcome: &Result<Accepted, ProduceError>) -> Job {
        let state = match outcome {
            Ok(accepted) => State::Appended(Arc::clone(&self.partition), *accepted),
            Err(failure) => State::Rejected(failure.clone()),
        };
        self.target
            .job(Call::without_frame(ApiKey::Produce, self.target.version, correlation_id, &self.peer), state)
    }
}

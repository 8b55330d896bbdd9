//! The Produce fast path. A run is a sequence of single-batch requests for the same partition that a connection has
//! read together. They share the partition lookup, one write and one flush, and each gets the
//! result that it would get alone.
//!
//! There is no lingering: a single request is a run too.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use klamm_net::frames::Frames;
use klamm_net::{Answer, Peer, Reply, Served};
use klamm_protocol::frame::RequestHeader;
use klamm_protocol::messages::produce_request::ProduceRequest;
use klamm_protocol::{ApiKey, Decoder, Message as _, Str};
use klamm_record::BatchHeader;
use klamm_replication::{Accepted, Durability, Partition, PartitionError, Topic, Writer};
use klamm_security::authorization::Operation;
use klamm_types::{Uuid, duration_of_ms};

use super::check::Check;
use super::{ANY_EPOCH, Job, Part, State, TOPIC_IDS_FROM, acks_of, counted};
use crate::broker::Broker;
use crate::core::acknowledgement::until_safe;
use crate::core::error_map::Failure;
use crate::request::call::Call;
use crate::request::session::Session;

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
    topic: Arc<Topic>,
    partition: Arc<Partition>,
    /// Correlation id and result, in request order.
    outcomes: Vec<(i32, Result<Accepted, Failure>)>,
}

/// Handles the run at the front of `frames`. Returns `None`, having done nothing, if the first frame needs
/// [`super::handle`] or another handler.
pub fn serve(broker: &Arc<Broker>, session: &Session, mut frames: Frames) -> Option<Vec<Served>> {
    if !session.allows_fast_path() {
        return None;
    }
    let first = read(frames.next()?).filter(|first| (-1..=1).contains(&first.target.acks))?;
    let mut run = Run::begin(broker, session, &first.target)?;
    let mut requests = Vec::with_capacity(8);
    let target = first.target.clone();
    requests.push(first);
    while let Some(next) = frames.next().and_then(read).filter(|next| next.target == target) {
        requests.push(next);
    }
    run.take(broker, &requests);
    Some(run.replies(broker))
}

/// `None` for any other request, and for a malformed one: the general path reports those.
fn read(frame: Bytes) -> Option<SingleBatch> {
    if !frame.starts_with(&ApiKey::Produce.key().to_be_bytes()) {
        return None;
    }
    let mut decoder = Decoder::new(frame);
    let RequestHeader { api_version: version, correlation_id, .. } =
        RequestHeader::decode(&mut decoder).ok()?;
    if !ApiKey::Produce.api().versions().contains(&version) {
        return None;
    }
    let request = ProduceRequest::decode(&mut decoder, version).ok()?;
    let ([topic], None) = (request.topic_data.as_slice(), &request.transactional_id) else { return None };
    let [partition] = topic.partition_data.as_slice() else { return None };
    let batch = partition.records.as_ref()?.inline()?.clone();
    let target = Target {
        version,
        acks: request.acks,
        timeout_ms: request.timeout_ms,
        topic: topic.name.clone(),
        topic_id: topic.topic_id,
        partition: partition.index,
    };
    let is_plain = BatchHeader::parse(&batch).is_ok_and(|header| !header.is_transactional());
    is_plain.then_some(SingleBatch { correlation_id, target, batch })
}

impl Run {
    /// `None` unless the partition is on this broker and not internal.
    fn begin(broker: &Broker, session: &Session, target: &Target) -> Option<Self> {
        // Each request is authorized separately later, as the audit log expects.
        let topic = match target.version {
            ..TOPIC_IDS_FROM => broker.core.partitions.topic(&target.topic),
            _ => broker.core.partitions.topic_by_id(target.topic_id),
        };
        let topic = topic.filter(|topic| !topic.name.is_internal())?;
        let partition = Arc::clone(topic.partition(target.partition)?);
        let peer = Arc::clone(&session.peer);
        // The name is a slice of the frame, which a waiting run must not keep alive.
        let target = Target { topic: topic.text.clone(), ..*target };
        Some(Self { peer, target, topic, partition, outcomes: Vec::new() })
    }

    /// Appends the batches in order. The first one that fails validation ends the run.
    fn take(&mut self, broker: &Broker, requests: &[SingleBatch]) {
        let mut call = Call::without_frame(ApiKey::Produce, self.target.version, 0, &self.peer);
        call.authorize_with(broker.authorizer.as_ref(), || broker.core.controller.image());
        let now_ms = broker.core.clock.now_ms();
        let check = Check::new(&broker.schemas, &self.partition, self.target.version, now_ms);
        let mut batches = Vec::with_capacity(requests.len());
        let refusal = requests.iter().try_for_each(|request| {
            call.authorization.topic_with(Operation::Write, &self.topic.text, 1)?;
            batches.push(check.batch(&request.batch)?.0);
            Ok::<_, Failure>(())
        });
        let outcomes = self.append(broker, &batches, now_ms).into_iter().chain(refusal.err().map(Err));
        self.outcomes = requests.iter().map(|request| request.correlation_id).zip(outcomes).collect();
    }

    fn append(
        &self,
        broker: &Broker,
        batches: &[Cow<'_, [u8]>],
        now_ms: i64,
    ) -> Vec<Result<Accepted, Failure>> {
        let (partition, acks) = (&*self.partition, acks_of(self.target.acks));
        let failed = |error: PartitionError| {
            broker.core.note_failure(partition, &error);
            Failure::from(error)
        };
        let joined =
            if batches.len() > 1 { partition.append_joined(batches, acks, now_ms) } else { Ok(None) };
        match joined.map_err(failed) {
            Ok(Some(accepted)) => accepted.into_iter().map(Ok).collect(),
            Ok(None) => batches
                .iter()
                .map(|batch| partition.append_by(Writer::Producer, batch, acks, ANY_EPOCH, now_ms))
                .map(|outcome| outcome.map_err(|error| counted(partition, failed(error))))
                .collect(),
            Err(failure) => batches.iter().map(|_| Err(counted(partition, failure.clone()))).collect(),
        }
    }

    /// Followers may replicate the start of a run and never its end, so each request that waits for them gets its own
    /// reply.
    fn replies(mut self, broker: &Arc<Broker>) -> Vec<Served> {
        let served = |run: Self| Served { frames: run.outcomes.len(), reply: run.acknowledge(broker) };
        if !self.durabilities().any(|durability| durability.must_commit) {
            return vec![served(self)];
        }
        let outcomes = std::mem::take(&mut self.outcomes);
        outcomes.into_iter().map(|outcome| served(Self { outcomes: vec![outcome], ..self.clone() })).collect()
    }

    fn durabilities(&self) -> impl Iterator<Item = &Durability> {
        self.outcomes.iter().flat_map(|(_, outcome)| outcome).map(|accepted| &accepted.durability)
    }

    /// Responds once the appends are flushed and replicated as required.
    fn acknowledge(mut self, broker: &Arc<Broker>) -> Reply {
        if self.target.acks == 0 || self.durabilities().all(Durability::is_immediate) {
            return Reply::Now(self.answer(broker));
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
                    Err(failure) => *outcome = Err(failure),
                }
            }
            self.answer(&broker)
        }))
    }

    fn answer(&self, broker: &Broker) -> Answer {
        let mut pieces = Vec::with_capacity(self.outcomes.len());
        for (correlation_id, outcome) in &self.outcomes {
            match self.job(*correlation_id, outcome).answer(broker) {
                Answer::Send(response) => pieces.extend(response),
                Answer::Silence => {}
                end => return end,
            }
        }
        if pieces.is_empty() { Answer::Silence } else { Answer::Send(pieces) }
    }

    fn job(&self, correlation_id: i32, outcome: &Result<Accepted, Failure>) -> Job {
        let Target { version, acks, timeout_ms, topic_id, partition: index, .. } = self.target;
        let state = match outcome {
            Ok(accepted) => State::Appended(Arc::clone(&self.partition), *accepted),
            Err(failure) => State::Refused(failure.clone()),
        };
        Job {
            call: Call::without_frame(ApiKey::Produce, version, correlation_id, &self.peer),
            transactional_id: None,
            acks,
            timeout: duration_of_ms(timeout_ms),
            topics: vec![(self.topic.text.clone(), topic_id)],
            parts: vec![Part { topic: 0, index, state }],
        }
    }
}

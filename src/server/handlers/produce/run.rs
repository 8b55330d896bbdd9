//! The Produce fast path. A run is a sequence of single-batch requests for the same partition that a connection has
//! read together. They share the partition lookup, one write, one flush and one response buffer, and each gets the
//! result that it would get alone.
//!
//! There is no lingering: a single request is a run too.

use std::borrow::Cow;
use std::sync::Arc;

use klamm_net::frames::Frames;
use klamm_net::{Answer, Peer, Piece, Reply, Served};
use klamm_protocol::ApiKey;
use klamm_protocol::single_batch::{Receipt, SingleBatch, TOPIC_IDS_FROM, Terms};
use klamm_record::BatchHeader;
use klamm_replication::{Accepted, Durability, Partition, PartitionError, Topic, Writer};
use klamm_security::authorization::Operation;
use klamm_types::duration_of_ms;

use super::check::Check;
use super::{ANY_EPOCH, Job, Part, State, acks_of, counted};
use crate::broker::Broker;
use crate::core::acknowledgement::until_safe;
use crate::core::error_map::Failure;
use crate::request::call::Call;
use crate::request::session::Session;

/// Requests that have been appended or rejected.
#[derive(Clone)]
struct Run {
    peer: Arc<Peer>,
    /// Without the topic name, which is borrowed from the frames.
    terms: Terms<'static>,
    topic: Arc<Topic>,
    partition: Arc<Partition>,
    /// Correlation id and result, in request order.
    outcomes: Vec<(i32, Result<Accepted, Failure>)>,
}

/// Handles the run at the front of `frames`. Returns `None`, having done nothing, if the first frame needs
/// [`super::handle`] or another handler.
pub fn serve(broker: &Arc<Broker>, session: &Session, mut frames: Frames<'_>) -> Option<Vec<Served>> {
    let first = read(frames.next()?)?;
    if !session.allows_fast_path() || !(-1..=1).contains(&first.terms.acks) {
        return None;
    }
    let mut run = Run::begin(broker, session, &first.terms)?;
    let mut requests = Vec::with_capacity(8);
    requests.push(first);
    while let Some(next) = frames.next().and_then(read).filter(|next| next.terms == first.terms) {
        requests.push(next);
    }
    run.take(broker, &requests);
    Some(run.replies(broker))
}

fn read(frame: &[u8]) -> Option<SingleBatch<'_>> {
    let request = SingleBatch::read(frame)?;
    BatchHeader::parse(request.batch).is_ok_and(|header| !header.is_transactional()).then_some(request)
}

impl Run {
    /// `None` unless the partition is on this broker and not internal.
    fn begin(broker: &Broker, session: &Session, terms: &Terms<'_>) -> Option<Self> {
        // Each request is authorized separately later, as the audit log expects.
        let topic = match terms.version {
            ..TOPIC_IDS_FROM => broker.core.partitions.topic(terms.topic),
            _ => broker.core.partitions.topic_by_id(terms.topic_id),
        };
        let topic = topic.filter(|topic| !topic.name.is_internal())?;
        let partition = Arc::clone(topic.partition(terms.partition)?);
        let peer = Arc::clone(&session.peer);
        Some(Self { peer, terms: Terms { topic: "", ..*terms }, topic, partition, outcomes: Vec::new() })
    }

    /// Appends the batches in order. The first one that fails validation ends the run.
    fn take(&mut self, broker: &Broker, requests: &[SingleBatch<'_>]) {
        let mut call = Call::without_frame(ApiKey::Produce, self.terms.version, 0, &self.peer);
        call.authorize_with(broker.authorizer.as_ref(), || broker.core.controller.image());
        let now_ms = broker.core.clock.now_ms();
        let check = Check::new(&broker.schemas, &self.partition, self.terms.version, now_ms);
        let mut batches = Vec::with_capacity(requests.len());
        let refusal = requests.iter().try_for_each(|request| {
            call.authorization.topic_with(Operation::Write, &self.topic.text, 1)?;
            batches.push(check.batch(request.batch)?.0);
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
        let (partition, acks) = (&*self.partition, acks_of(self.terms.acks));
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
        if self.terms.acks == 0 || self.durabilities().all(Durability::is_immediate) {
            return Reply::Now(self.answer(broker));
        }
        let broker = Arc::clone(broker);
        Reply::Later(Box::pin(async move {
            let deadline = broker.core.clock.elapsed() + duration_of_ms(self.terms.timeout_ms);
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
        let terms = Terms { topic: &self.topic.text, ..self.terms };
        let mut acknowledgement = terms.acknowledgement();
        let mut pieces = Vec::with_capacity(1);
        let mut out = Vec::with_capacity(self.outcomes.len() * acknowledgement.size());
        for (correlation_id, outcome) in &self.outcomes {
            match outcome {
                Ok(_) if terms.acks == 0 => {}
                Ok(accepted) => {
                    out.extend_from_slice(acknowledgement.of(&receipt(*correlation_id, accepted)));
                }
                Err(failure) => {
                    pieces.push(Piece::Bytes(std::mem::take(&mut out).into()));
                    match self.refusal(broker, *correlation_id, failure) {
                        Answer::Send(refusal) => pieces.extend(refusal),
                        end => return end,
                    }
                }
            }
        }
        pieces.push(Piece::Bytes(out.into()));
        if terms.acks == 0 { Answer::Silence } else { Answer::Send(pieces) }
    }

    #[cold]
    fn refusal(&self, broker: &Broker, correlation_id: i32, failure: &Failure) -> Answer {
        let Terms { version, acks, timeout_ms, topic_id, partition: index, .. } = self.terms;
        let job = Job {
            call: Call::without_frame(ApiKey::Produce, version, correlation_id, &self.peer),
            transactional_id: None,
            acks,
            timeout: duration_of_ms(timeout_ms),
            topics: vec![(self.topic.text.clone(), topic_id)],
            parts: vec![Part { topic: 0, index, state: State::Refused(failure.clone()) }],
        };
        job.answer(broker)
    }
}

fn receipt(correlation_id: i32, accepted: &Accepted) -> Receipt {
    Receipt {
        correlation_id,
        base_offset: accepted.base_offset.0,
        log_append_time_ms: accepted.log_append_time_ms.unwrap_or(-1),
        log_start_offset: accepted.log_start_offset.0,
    }
}

//! The queue of one partition's batches, and the rules that prevent reordering and duplicates.
//!
//! ```text
//! waiting:    not sent yet, or to be retried       \ together in record order,
//! in flight:  sent; awaiting a response, or failed / in flight before waiting
//! ```
//! - A batch gets its sequence number when it is first sent and keeps it for every retry, so that the broker can detect
//!   a duplicate.
//! - After a failed attempt, nothing is sent until all in-flight batches have a response. The failed ones then return
//!   to the front, in order.
//! - Until the first batch of a producer id is acknowledged, only one is in flight. A broker accepts any sequence from
//!   an unknown producer, so a second batch could overtake the first.
//! - A retried batch is the only one in flight. It may already be in the log, and a broker remembers only a producer's
//!   last five batches, so newer ones could evict it from duplicate detection.
//! - A batch gets a new producer id only if it is certain that no attempt was appended. An out-of-order error alone does
//!   not prove that: a broker that has loaded a producer snapshot recognizes only the last batch. So the later batches that
//!   may be in the log are retried first. If the broker accepts one, it also has those before it.
//! - With retries but without idempotence, only one batch is in flight.
//! - When a batch loses invalid records, the batches after it are renumbered, but only if none of them may be in the log.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use klamm_record::{
    BatchBuilder, BatchError, BatchHeader, BatchRef, Compression, DecompressionLimits, ProducerState,
    RecordRef, Scratch, advance_sequence, assign_producer,
};
use klamm_types::{Backoff, ProducerEpoch, ProducerId};

use super::delivery::Tags;
use super::pool::Pool;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ProducerIdAndEpoch {
    pub(super) id: ProducerId,
    pub(super) epoch: ProducerEpoch,
}

/// Settings common to all queues of a producer.
#[derive(Debug, Clone)]
pub(super) struct Rules {
    pub(super) is_idempotent: bool,
    pub(super) is_transactional: bool,
    /// The maximum number of in-flight batches for one partition.
    pub(super) window: usize,
    pub(super) retries: u32,
    pub(super) backoff: Backoff,
    pub(super) compression: Compression,
}

#[derive(Debug)]
pub(super) struct Batch {
    /// Increases within a producer.
    pub(super) id: u64,
    pub(super) content: Content,
    pub(super) tags: Tags,
    pub(super) records: i32,
    /// The bytes charged to `buffer.memory`.
    pub(super) weight: usize,
    pub(super) created_at: Duration,
    pub(super) sequence: Option<i32>,
    pub(super) attempts: u32,
    /// Whether an attempt may have been appended.
    pub(super) maybe_written: bool,
    /// Whether NOT_LEADER_OR_FOLLOWER is the only reason for `maybe_written`.
    pub(super) is_only_redirected: bool,
    /// A part of a batch that may have been appended. The broker would not recognize it as a duplicate.
    pub(super) is_split_from_uncertain: bool,
    /// How many attempts ended with a closed connection.
    pub(super) disconnects: u32,
    pub(super) last_failure: Option<String>,
    /// The wall-clock time of its first recent rejection.
    pub(super) rejected_ms: Option<i64>,
    /// Those of its timestamps that come from the clock, and not from the input.
    pub(super) generated_ms: Vec<i64>,
}

#[derive(Debug)]
pub(super) enum Content {
    Records(Box<BatchBuilder>),
    /// A whole batch without its producer id and sequence number.
    Compressed(Vec<u8>),
    /// The codec failed.
    Failed(BatchError),
    Built(Bytes),
}

impl Batch {
    /// A leader that is replaced while it waits for its followers answers NOT_LEADER_OR_FOLLOWER, but has appended the batch.
    pub(super) fn note_redirect(&mut self) {
        self.is_only_redirected |= !self.maybe_written;
        self.maybe_written = true;
    }

    /// The bytes as last sent; empty if the batch was never built.
    pub(super) fn bytes(&self) -> Bytes {
        match &self.content {
            Content::Built(bytes) => bytes.clone(),
            Content::Records(_) | Content::Compressed(_) | Content::Failed(_) => Bytes::new(),
        }
    }
}

/// The result of one attempt.
#[derive(Debug)]
pub(super) enum Outcome {
    /// It is in the log.
    Written,
    /// A retriable error.
    Retry { maybe_written: bool, why: String },
    /// The broker expects a different sequence number, or does not know the producer.
    WrongSequence { why: String },
    /// The batch exceeds the broker's size limit.
    TooLarge,
    /// The batch had invalid records, and has been rebuilt. It may be empty now.
    Revised { is_shorter: bool },
    /// A non-retriable error.
    Rejected,
}

/// What became of a batch after a response.
#[derive(Debug)]
pub(super) enum Verdict {
    /// It succeeded or failed permanently, and must be reported.
    Completed(Batch),
    /// It stays in the queue.
    Kept,
}

#[derive(Debug)]
struct InFlightBatch {
    batch: Batch,
    state: State,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    NoResponse,
    Failed,
    Split,
    /// It has lost records, which leaves a gap in the sequence numbers.
    Shortened,
}

/// One partition's batches.
#[derive(Debug)]
pub(super) struct Queue {
    waiting: VecDeque<Batch>,
    in_flight: VecDeque<InFlightBatch>,
    /// Batches that the broker has called out of order, but that may be in the log. They precede all others, and wait for the
    /// response to the next one.
    unconfirmed: Vec<Batch>,
    /// The highest id of a batch that is or may be in the log, and that cannot be retried as it was sent.
    written_id_max: u64,
    identity: Option<ProducerIdAndEpoch>,
    /// The queue has no valid producer id.
    needs_producer_id: bool,
    next_sequence: i32,
    /// The broker has acknowledged a batch with this producer id and epoch.
    is_established: bool,
    is_recovering: bool,
    failures: u32,
    retry_at: Duration,
    /// The delivery timeout of older batches runs from this time.
    timed_from: Duration,
}

impl Queue {
    pub(super) fn new() -> Self {
        Self {
            waiting: VecDeque::new(),
            in_flight: VecDeque::new(),
            unconfirmed: Vec::new(),
            written_id_max: 0,
            identity: None,
            needs_producer_id: true,
            next_sequence: 0,
            is_established: false,
            is_recovering: false,
            failures: 0,
            retry_at: Duration::ZERO,
            timed_from: Duration::ZERO,
        }
    }

    pub(super) fn push(&mut self, batch: Batch) {
        self.waiting.push_back(batch);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.in_flight.is_empty()
    }

    /// Whether the queue needs a producer id before anything can be sent.
    pub(super) fn needs_producer_id(&self, rules: &Rules) -> bool {
        rules.is_idempotent && self.needs_producer_id && self.in_flight.is_empty()
    }

    /// Switches to a new producer id or epoch. Waiting batches are renumbered from 0.
    pub(super) fn set_producer_id(&mut self, identity: ProducerIdAndEpoch) {
        assert!(self.in_flight.is_empty(), "the producer id must not change while batches are in flight");
        self.identity = Some(identity);
        self.needs_producer_id = false;
        self.next_sequence = 0;
        self.is_established = false;
        for batch in &mut self.waiting {
            batch.sequence = None;
        }
    }

    /// At the start of a transaction, restarts the sequence numbers if the producer id or epoch has changed.
    pub(super) fn expect_producer_id(&mut self, newest: ProducerIdAndEpoch) {
        self.needs_producer_id |= self.identity != Some(newest);
    }

    /// Whether this is the oldest in-flight batch.
    pub(super) fn is_first(&self, id: u64) -> bool {
        self.in_flight.front().is_some_and(|in_flight_batch| in_flight_batch.batch.id == id)
    }

    /// Without sequence numbers, a later batch that is in flight would overtake one that is sent again.
    pub(super) fn can_resend_in_order(&self, rules: &Rules) -> bool {
        rules.is_idempotent || self.in_flight.len() == 1
    }

    /// When the next batch may be sent; `None` if the queue is empty or blocked.
    pub(super) fn send_at(&self, rules: &Rules) -> Option<Duration> {
        let window = if self.is_repeating() || (rules.is_idempotent && !self.is_established) {
            1
        } else {
            rules.window
        };
        let is_blocked = self.is_recovering
            || (rules.is_idempotent && self.needs_producer_id)
            || self.waiting.is_empty()
            || self.in_flight.len() >= window;
        (!is_blocked).then_some(self.retry_at)
    }

    fn is_repeating(&self) -> bool {
        self.waiting.front().is_some_and(|batch| batch.sequence.is_some())
            || self
                .in_flight
                .iter()
                .any(|InFlightBatch { batch, .. }| batch.attempts > 1 || batch.maybe_written)
    }

    pub(super) fn next_weight(&self) -> usize {
        self.waiting.front().map_or(0, |batch| batch.weight)
    }

    /// How many attempts of the next batch ended with a closed connection.
    pub(super) fn next_disconnects(&self) -> u32 {
        self.waiting.front().map_or(0, |batch| batch.disconnects)
    }

    pub(super) fn in_flight_batch(&mut self, id: u64) -> Option<&mut Batch> {
        self.in_flight
            .iter_mut()
            .map(|in_flight_batch| &mut in_flight_batch.batch)
            .find(|batch| batch.id == id)
    }

    /// Builds the next batch and marks it as in flight. Returns its id and bytes.
    pub(super) fn send_next(
        &mut self,
        rules: &Rules,
        pool: &Pool,
    ) -> Result<(u64, Bytes), Box<(Batch, BatchError)>> {
        let Some(mut batch) = self.waiting.pop_front() else {
            unreachable!("send_at reported a waiting batch");
        };
        let is_numbered = batch.sequence.is_some();
        let producer = match self.identity.filter(|_| rules.is_idempotent) {
            None => ProducerState::NONE,
            Some(ProducerIdAndEpoch { id, epoch }) => {
                let base_sequence = *batch.sequence.get_or_insert(self.next_sequence);
                ProducerState { id, epoch, base_sequence, is_transactional: rules.is_transactional }
            }
        };
        let bytes = match build(&mut batch, producer, is_numbered, pool) {
            Ok(bytes) => bytes,
            Err(error) => return Err(Box::new((batch, error))),
        };
        if !is_numbered && rules.is_idempotent {
            self.next_sequence = advance_sequence(self.next_sequence, batch.records);
        }
        if let Content::Records(builder) =
            std::mem::replace(&mut batch.content, Content::Built(bytes.clone()))
        {
            pool.put_builder(builder);
        }
        batch.attempts += 1;
        let id = batch.id;
        self.in_flight.push_back(InFlightBatch { batch, state: State::NoResponse });
        Ok((id, bytes))
    }

    /// Handles the result of one attempt.
    pub(super) fn on_response(&mut self, id: u64, outcome: Outcome, rules: &Rules, now: Duration) -> Verdict {
        let Some(index) = self.in_flight.iter().position(|in_flight_batch| in_flight_batch.batch.id == id)
        else {
            unreachable!("each attempt completes once");
        };
        self.note_unwritten(index, &outcome);
        let verdict = match outcome {
            Outcome::Written => {
                self.is_established = true;
                self.written_id_max = self.written_id_max.max(id);
                self.failures = 0;
                self.complete(index)
            }
            Outcome::Rejected => self.complete_unwritten(index),
            Outcome::TooLarge if self.in_flight[index].batch.records == 1 => self.complete_unwritten(index),
            Outcome::TooLarge => self.fail(index, State::Split),
            Outcome::Revised { is_shorter } => {
                let batch = &mut self.in_flight[index].batch;
                batch.attempts -= 1;
                batch.is_split_from_uncertain |= is_shorter && batch.maybe_written;
                if batch.is_split_from_uncertain {
                    self.written_id_max = self.written_id_max.max(id);
                }
                self.fail(index, if is_shorter { State::Shortened } else { State::Failed })
            }
            Outcome::Retry { maybe_written, why } => {
                let batch = &mut self.in_flight[index].batch;
                batch.maybe_written |= maybe_written;
                batch.is_only_redirected &= !maybe_written;
                batch.last_failure = Some(why);
                if batch.attempts > rules.retries {
                    self.complete(index)
                } else {
                    self.failures += u32::from(index == 0);
                    self.fail(index, State::Failed)
                }
            }
            Outcome::WrongSequence { why } => {
                self.in_flight[index].batch.last_failure = Some(why);
                if self.can_next_batch_confirm() {
                    self.unconfirmed.extend(self.in_flight.pop_front().map(|it| it.batch));
                    return Verdict::Kept;
                }
                self.on_wrong_sequence(index, rules)
            }
        };
        self.requeue_failed(rules, now);
        self.requeue_unconfirmed();
        verdict
    }

    /// Clears `maybe_written` where `outcome` shows that no earlier attempt of this batch, and so of no later one, was appended.
    fn note_unwritten(&mut self, index: usize, outcome: &Outcome) {
        let batch = &mut self.in_flight[index].batch;
        let is_unwritten = match outcome {
            // After the original batch, this part would have been out of order.
            Outcome::Written => batch.is_split_from_uncertain,
            // The former leader would have rejected it too, and has answered otherwise.
            Outcome::TooLarge | Outcome::Revised { is_shorter: true } => batch.is_only_redirected,
            _ => false,
        };
        if is_unwritten && batch.sequence.is_some() {
            for batch in std::iter::once(batch).chain(&mut self.waiting) {
                batch.maybe_written = false;
                batch.is_split_from_uncertain = false;
            }
        }
    }

    fn on_wrong_sequence(&mut self, index: usize, rules: &Rules) -> Verdict {
        // A new producer id could duplicate its records.
        if index == 0 && self.stays_uncertain(&self.in_flight[0].batch) {
            return self.complete(index);
        }
        let batch = &mut self.in_flight[index].batch;
        if index == 0 {
            // The broker's last batch is none of those that were retried, so the log has none of them.
            batch.maybe_written = false;
            self.unconfirmed.iter_mut().for_each(|earlier| earlier.maybe_written = false);
            self.needs_producer_id = true;
            self.failures += 1;
        } else {
            // This is expected after a failed batch.
            batch.attempts -= 1;
        }
        if batch.attempts > rules.retries { self.complete(index) } else { self.fail(index, State::Failed) }
    }

    /// Whether the broker's last batch may be one that cannot be retried: the original of `batch`, or a later one.
    fn stays_uncertain(&self, batch: &Batch) -> bool {
        batch.is_split_from_uncertain || (batch.maybe_written && batch.id < self.written_id_max)
    }

    /// Whether the response to the next batch will tell if the one in flight is in the log.
    fn can_next_batch_confirm(&self) -> bool {
        let batch = &self.in_flight[0].batch;
        let follows = batch.sequence.map(|sequence| advance_sequence(sequence, batch.records));
        self.in_flight.len() == 1
            && batch.maybe_written
            && !self.stays_uncertain(batch)
            && follows.is_some()
            && self.waiting.front().is_some_and(|next| next.maybe_written && next.sequence == follows)
    }

    pub(super) fn unconfirmed_records(&self) -> i64 {
        self.unconfirmed.iter().map(|batch| i64::from(batch.records)).sum()
    }

    /// Removes the batches that an acknowledgement of the one in flight confirms. Call it before [`Self::on_response`].
    pub(super) fn take_unconfirmed(&mut self) -> Vec<Batch> {
        std::mem::take(&mut self.unconfirmed)
    }

    fn requeue_unconfirmed(&mut self) {
        while let Some(batch) = self.unconfirmed.pop() {
            self.waiting.push_front(batch);
        }
    }

    /// Removes the first batch if it has timed out. Only the first can expire, which preserves order.
    pub(super) fn expire(&mut self, now: Duration, timeout: Duration) -> Option<Batch> {
        if self.expires_at(timeout)? > now {
            return None;
        }
        self.requeue_unconfirmed();
        let batch = self.waiting.pop_front()?;
        if !batch.maybe_written {
            self.reclaim_sequence(&batch);
        }
        Some(batch)
    }

    pub(super) fn expires_at(&self, timeout: Duration) -> Option<Duration> {
        let front = self.waiting.front().filter(|_| self.in_flight.is_empty())?;
        Some(front.created_at.max(self.timed_from) + timeout)
    }

    /// Restarts the delivery timeout at `time` for batches that only wait for their turn.
    pub(super) fn restart_timeout(&mut self, time: Duration) {
        if self.failures == 0 {
            self.time_from(time);
        }
    }

    /// Restarts the delivery timeout at `time`.
    pub(super) fn time_from(&mut self, time: Duration) {
        self.timed_from = self.timed_from.max(time);
    }

    /// Removes all waiting batches, so that they can be failed.
    pub(super) fn take_all_waiting(&mut self) -> impl Iterator<Item = Batch> + '_ {
        self.requeue_unconfirmed();
        let uncertain = self.waiting.iter().filter(|batch| batch.maybe_written);
        self.written_id_max = uncertain.map(|batch| batch.id).fold(self.written_id_max, u64::max);
        self.waiting.drain(..)
    }

    fn complete(&mut self, index: usize) -> Verdict {
        let Some(InFlightBatch { batch, .. }) = self.in_flight.remove(index) else { return Verdict::Kept };
        if batch.maybe_written {
            self.written_id_max = self.written_id_max.max(batch.id);
        }
        Verdict::Completed(batch)
    }

    fn complete_unwritten(&mut self, index: usize) -> Verdict {
        let verdict = self.complete(index);
        if let Verdict::Completed(batch) = &verdict {
            self.reclaim_sequence(batch);
        }
        verdict
    }

    /// Reuses the sequence number of an unwritten batch, if no later batch has one. Otherwise the broker rejects the
    /// next batch as out of order, and it gets a new producer id.
    fn reclaim_sequence(&mut self, batch: &Batch) {
        let Some(sequence) = batch.sequence else { return };
        let numbered_behind =
            self.in_flight.iter().any(|in_flight_batch| in_flight_batch.batch.sequence.is_some())
                || self.waiting.iter().any(|waiting| waiting.sequence.is_some());
        if !numbered_behind && !batch.maybe_written {
            self.next_sequence = sequence;
        }
    }

    fn fail(&mut self, index: usize, state: State) -> Verdict {
        self.in_flight[index].state = state;
        self.is_recovering = true;
        Verdict::Kept
    }

    /// Once all in-flight batches have a response, moves the failed ones back to the front.
    fn requeue_failed(&mut self, rules: &Rules, now: Duration) {
        let is_pending = |in_flight_batch: &InFlightBatch| in_flight_batch.state == State::NoResponse;
        if !self.is_recovering || self.in_flight.iter().any(is_pending) {
            return;
        }
        self.is_recovering = false;
        while let Some(InFlightBatch { batch, state }) = self.in_flight.pop_back() {
            if state == State::Split {
                for half in split(batch, rules.compression).into_iter().rev() {
                    self.waiting.push_front(half);
                }
            } else if state == State::Shortened {
                self.requeue_shortened(batch);
            } else {
                self.waiting.push_front(batch);
            }
        }
        if self.failures > 0 {
            self.retry_at = now + rules.backoff.after(self.failures);
        }
    }

    /// Closes the gap in the sequence numbers after `batch`. If that is not safe, the broker rejects the next batch as out of
    /// order.
    fn requeue_shortened(&mut self, batch: Batch) {
        if let Some(sequence) = batch.sequence
            && !batch.maybe_written
            && self.waiting.iter().all(|later| !later.maybe_written)
        {
            self.next_sequence = advance_sequence(sequence, batch.records);
            self.waiting.iter_mut().for_each(|later| later.sequence = None);
        }
        if batch.records > 0 {
            self.waiting.push_front(batch);
        }
    }
}

/// The bytes for an attempt. A built batch that was renumbered is restamped in a copy, because a socket may still be
/// writing the old bytes.
fn build(
    batch: &mut Batch,
    producer: ProducerState,
    is_numbered: bool,
    pool: &Pool,
) -> Result<Bytes, BatchError> {
    match &mut batch.content {
        Content::Records(builder) => {
            builder.set_producer(producer);
            builder.build_with(pool.take()).map(|bytes| pool.share(bytes))
        }
        Content::Compressed(bytes) => {
            assign_producer(bytes, producer);
            Ok(pool.share(std::mem::take(bytes)))
        }
        Content::Failed(error) => Err(error.clone()),
        Content::Built(bytes) if is_numbered || producer == ProducerState::NONE => Ok(bytes.clone()),
        Content::Built(bytes) => {
            let mut copy = pool.take();
            copy.extend_from_slice(bytes);
            assign_producer(&mut copy, producer);
            Ok(pool.share(copy))
        }
    }
}

/// Splits a batch in two, preserving sequence numbers and tags. Returns the batch itself if it cannot be decoded.
fn split(batch: Batch, compression: Compression) -> Vec<Batch> {
    let first_count = batch.records / 2;
    let halves = halve(&batch.bytes(), first_count, batch.sequence, compression);
    let Ok([first, second]) = halves else { return vec![batch] };
    let (first_tags, second_tags) = batch.tags.split(first_count as usize);
    let half = |bytes: Bytes, records: i32, tags: Tags, id: u64, sequence, weight| Batch {
        id,
        content: Content::Built(bytes),
        tags,
        records,
        weight,
        created_at: batch.created_at,
        sequence,
        attempts: 0,
        maybe_written: batch.maybe_written,
        is_only_redirected: batch.is_only_redirected,
        is_split_from_uncertain: batch.maybe_written,
        disconnects: batch.disconnects,
        last_failure: None,
        rejected_ms: batch.rejected_ms,
        generated_ms: batch.generated_ms.clone(),
    };
    let second_sequence = batch.sequence.map(|sequence| advance_sequence(sequence, first_count));
    let first_weight = batch.weight / 2;
    vec![
        half(first, first_count, first_tags, batch.id, batch.sequence, first_weight),
        half(
            second,
            batch.records - first_count,
            second_tags,
            // Batch ids advance by the record count, which leaves room for the halves.
            batch.id + first_count as u64,
            second_sequence,
            batch.weight - first_weight,
        ),
    ]
}

fn halve(
    bytes: &Bytes,
    first_count: i32,
    sequence: Option<i32>,
    compression: Compression,
) -> Result<[Bytes; 2], BatchError> {
    let whole = BatchRef::first(bytes)?;
    let producer = |sequence: Option<i32>| ProducerState {
        base_sequence: sequence.unwrap_or(whole.header.base_sequence),
        ..producer_of(&whole.header)
    };
    let second_sequence = sequence.map(|sequence| advance_sequence(sequence, first_count));
    let mut first = BatchBuilder::new(compression).by(producer(sequence));
    let mut second = BatchBuilder::new(compression).by(producer(second_sequence));
    let mut index = 0;
    for_each_record(&whole, |record| {
        let half = if index < first_count { &mut first } else { &mut second };
        half.append(record.timestamp_ms, record.key, record.value, record.headers.iter());
        index += 1;
    })?;
    Ok([first.build()?, second.build()?])
}

pub(super) fn producer_of(header: &BatchHeader) -> ProducerState {
    ProducerState {
        id: header.producer_id,
        epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
        is_transactional: header.is_transactional(),
    }
}

/// Reads a batch that this producer has built, and that therefore needs no decompression limit.
pub(super) fn for_each_record(
    batch: &BatchRef<'_>,
    mut each: impl FnMut(&RecordRef<'_>),
) -> Result<(), BatchError> {
    let mut scratch = Scratch::new();
    let limits = DecompressionLimits { floor_bytes: u64::MAX, ratio: 1 };
    let mut records = batch.records(&limits, &mut scratch)?;
    while let Some(record) = records.next() {
        each(&record?);
    }
    Ok(())
}

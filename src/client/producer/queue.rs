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
//! - A batch gets a new producer id only if the log has none of its attempts. An out-of-order error alone does not prove that: a
//!   broker that has loaded a producer snapshot recognizes only the last batch. So the later batches that may be in the log are
//!   retried first. If the broker accepts one, it also has those before it, unless it may have forgotten the producer.
//! - With retries but without idempotence, only one batch is in flight.
//! - A sequence number is reused only if no attempt with it, or with a later one, may be in the log.
//!
//! One thing is assumed: a record that the broker rejects as invalid or too large was rejected in an earlier attempt too, so that
//! nothing after it is in the log. A changed limit breaks that, so such batches are checked for duplicates.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use klamm_record::{
    BatchBuilder, BatchError, BatchHeader, BatchRef, Compression, DecompressionLimits, ProducerState,
    RecordRef, Scratch, advance_sequence, assign_producer,
};
use klamm_types::{Backoff, ProducerEpoch, ProducerId};

use super::delivery::{DuplicateCause, Tags};
use super::error_codes::Outcome;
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
    /// How much of its delivery timeout had passed by then.
    pub(super) held: Duration,
    pub(super) sequence: Option<i32>,
    pub(super) attempts: u32,
    /// Whether an attempt may have been appended.
    pub(super) maybe_written: bool,
    /// Set if it gets a new producer id without proof that no attempt was appended. The broker would not notice a duplicate.
    pub(super) renumbered: Option<DuplicateCause>,
    /// The partition's count of offsets without an acknowledgement, when the first attempt that may have been appended began.
    pub(super) other_offsets: i64,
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
    /// The bytes as last sent; empty if the batch was never built.
    pub(super) fn bytes(&self) -> Bytes {
        match &self.content {
            Content::Built(bytes) => bytes.clone(),
            Content::Records(_) | Content::Compressed(_) | Content::Failed(_) => Bytes::new(),
        }
    }

    /// The timestamp by which a broker expires the producer after this batch; 0 if the batch was never built.
    pub(super) fn max_timestamp_ms(&self) -> i64 {
        BatchHeader::parse(&self.bytes()).map_or(0, |header| header.max_timestamp_ms)
    }

    /// Batch ids advance by the record count, which leaves room for the parts of a batch.
    fn end_id(&self) -> u64 {
        self.id + self.records.max(1) as u64
    }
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
    /// The broker's last batch may have an id below this, although no retry would be recognized as that batch.
    unrepeatable_end: u64,
    /// The first batch that has lost a record for its content, and has left a gap in the sequence numbers.
    gap_id: Option<u64>,
    /// The highest id that the broker has acknowledged.
    acknowledged_id: Option<u64>,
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
            unrepeatable_end: 0,
            gap_id: None,
            acknowledged_id: None,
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
        self.unrepeatable_end = 0;
        let has_gap = self.gap_id.take().is_some();
        for batch in &mut self.waiting {
            batch.sequence = None;
            if has_gap && batch.maybe_written {
                batch.renumbered.get_or_insert(DuplicateCause::Renumbered);
            }
        }
    }

    /// The broker has said that it does not know the producer, so it recognizes no earlier attempt.
    pub(super) fn note_forgotten(&mut self) {
        let in_flight = self.in_flight.iter_mut().map(|it| &mut it.batch);
        for batch in in_flight.chain(&mut self.waiting).chain(&mut self.unconfirmed) {
            if batch.maybe_written {
                batch.renumbered = Some(DuplicateCause::UnknownProducer);
            }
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
        other_offsets: i64,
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
        if !batch.maybe_written {
            batch.other_offsets = other_offsets;
        }
        let id = batch.id;
        self.in_flight.push_back(InFlightBatch { batch, state: State::NoResponse });
        Ok((id, bytes))
    }

    /// Handles the result of one attempt.
    /// Returns the batch if it has succeeded or failed for good, and must be reported.
    pub(super) fn on_response(
        &mut self,
        id: u64,
        outcome: Outcome,
        rules: &Rules,
        now: Duration,
    ) -> Option<Batch> {
        let Some(index) = self.in_flight.iter().position(|in_flight_batch| in_flight_batch.batch.id == id)
        else {
            unreachable!("each attempt completes once");
        };
        let verdict = match outcome {
            Outcome::Written => self.on_written(index),
            Outcome::Rejected { maybe_written } => {
                self.in_flight[index].batch.maybe_written |= maybe_written;
                self.give_up(index)
            }
            Outcome::TooLarge if self.in_flight[index].batch.records == 1 => {
                self.note_gap(id);
                self.give_up(index)
            }
            Outcome::TooLarge => self.fail(index, State::Split),
            Outcome::Revised { is_shorter } => {
                self.in_flight[index].batch.attempts -= 1;
                self.fail(index, if is_shorter { State::Shortened } else { State::Failed })
            }
            Outcome::Retry { maybe_written, why } => {
                let batch = &mut self.in_flight[index].batch;
                batch.maybe_written |= maybe_written;
                batch.last_failure = Some(why);
                if batch.attempts > rules.retries {
                    self.give_up(index)
                } else {
                    self.failures += u32::from(index == 0);
                    self.fail(index, State::Failed)
                }
            }
            Outcome::WrongSequence { why } => {
                self.in_flight[index].batch.last_failure = Some(why);
                if self.can_next_batch_confirm() {
                    self.unconfirmed.extend(self.in_flight.pop_front().map(|it| it.batch));
                    return None;
                }
                self.on_wrong_sequence(index, rules)
            }
        };
        self.requeue_failed(rules, now);
        self.requeue_unconfirmed();
        verdict
    }

    fn on_written(&mut self, index: usize) -> Option<Batch> {
        self.is_established = true;
        self.failures = 0;
        // Either these failed batches are in the log after all, or the broker has forgotten the producer.
        for earlier in self.in_flight.iter_mut().take(index) {
            earlier.batch.maybe_written = true;
        }
        let InFlightBatch { batch, .. } = self.in_flight.remove(index)?;
        self.acknowledged_id = self.acknowledged_id.max(Some(batch.id));
        self.gap_id.take_if(|gap_id| *gap_id < batch.id);
        Some(batch)
    }

    fn on_wrong_sequence(&mut self, index: usize, rules: &Rules) -> Option<Batch> {
        // A new producer id could duplicate its records, or would belong to another transaction.
        if index == 0 && (rules.is_transactional || self.stays_uncertain(&self.in_flight[0].batch)) {
            return self.give_up(index);
        }
        let batch = &mut self.in_flight[index].batch;
        if index == 0 {
            // The broker's last batch is none of those that were retried, so the log has none of them.
            self.needs_producer_id = true;
            self.failures += 1;
        } else {
            // This is expected after a failed batch.
            batch.attempts -= 1;
        }
        if batch.attempts > rules.retries { self.give_up(index) } else { self.fail(index, State::Failed) }
    }

    /// Whether the broker's last batch may be one that cannot be retried: the original of `batch`, or a later one.
    fn stays_uncertain(&self, batch: &Batch) -> bool {
        if !batch.maybe_written {
            return false;
        }
        if self.is_overtaken(batch.id) {
            return true;
        }
        let follows_gap = self.gap_id.is_some_and(|gap_id| gap_id < batch.id);
        batch.id < self.unrepeatable_end && !follows_gap
    }

    /// Whether the broker has acknowledged a batch after this one.
    pub(super) fn is_overtaken(&self, id: u64) -> bool {
        self.acknowledged_id > Some(id)
    }

    fn note_gap(&mut self, id: u64) {
        self.gap_id = Some(self.gap_id.map_or(id, |first| first.min(id)));
    }

    /// Notes that `batch` will not be sent again as it was.
    fn note_unrepeatable(&mut self, batch: &Batch) {
        if batch.maybe_written {
            self.unrepeatable_end = self.unrepeatable_end.max(batch.end_id());
        }
    }

    /// Whether the response to the next batch will tell if the one in flight is in the log.
    fn can_next_batch_confirm(&self) -> bool {
        let batch = &self.in_flight[0].batch;
        let follows = batch.sequence.map(|sequence| advance_sequence(sequence, batch.records));
        self.in_flight.len() == 1
            && batch.maybe_written
            && follows.is_some()
            && self.waiting.front().is_some_and(|next| next.maybe_written && next.sequence == follows)
    }

    pub(super) fn has_unconfirmed(&self) -> bool {
        !self.unconfirmed.is_empty()
    }

    /// Removes the batches that an acknowledgement of the one in flight may confirm. Call it before [`Self::on_response`].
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
        self.note_unrepeatable(&batch);
        self.reclaim_sequence(&batch);
        Some(batch)
    }

    pub(super) fn expires_at(&self, timeout: Duration) -> Option<Duration> {
        let front = self.waiting.front().filter(|_| self.in_flight.is_empty())?;
        Some(front.created_at.saturating_sub(front.held).max(self.timed_from) + timeout)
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

    /// Makes the batches in flight wait again. Their responses must not be handled.
    pub(super) fn recall_in_flight(&mut self) {
        while let Some(InFlightBatch { mut batch, state }) = self.in_flight.pop_back() {
            batch.maybe_written |= state == State::NoResponse;
            self.waiting.push_front(batch);
        }
    }

    /// Removes all waiting batches, so that they can be failed.
    pub(super) fn take_all_waiting(&mut self) -> impl Iterator<Item = Batch> + '_ {
        self.requeue_unconfirmed();
        let uncertain = self.waiting.iter().filter(|batch| batch.maybe_written);
        self.unrepeatable_end = uncertain.map(Batch::end_id).fold(self.unrepeatable_end, u64::max);
        self.waiting.drain(..)
    }

    fn give_up(&mut self, index: usize) -> Option<Batch> {
        let InFlightBatch { batch, .. } = self.in_flight.remove(index)?;
        self.note_unrepeatable(&batch);
        self.reclaim_sequence(&batch);
        Some(batch)
    }

    /// Reuses the sequence number of an unwritten batch, if no later batch has one. Otherwise the broker rejects the
    /// next batch as out of order, and it gets a new producer id.
    fn reclaim_sequence(&mut self, batch: &Batch) {
        let Some(sequence) = batch.sequence else { return };
        if !batch.maybe_written && advance_sequence(sequence, batch.records) == self.next_sequence {
            self.next_sequence = sequence;
            self.gap_id.take_if(|gap_id| *gap_id == batch.id);
        }
    }

    fn fail(&mut self, index: usize, state: State) -> Option<Batch> {
        self.in_flight[index].state = state;
        self.is_recovering = true;
        None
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
                self.note_unrepeatable(&batch);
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
        let is_later_in_doubt = batch.id < self.unrepeatable_end || self.is_overtaken(batch.id);
        if let Some(sequence) = batch.sequence
            && !batch.maybe_written
            && !is_later_in_doubt
            && self.waiting.iter().all(|later| !later.maybe_written)
        {
            self.next_sequence = advance_sequence(sequence, batch.records);
            self.waiting.iter_mut().for_each(|later| later.sequence = None);
            self.gap_id.take_if(|gap_id| *gap_id > batch.id);
        } else {
            self.note_unrepeatable(&batch);
            self.note_gap(batch.id);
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
        held: batch.held,
        sequence,
        attempts: 0,
        maybe_written: batch.maybe_written,
        renumbered: batch.renumbered,
        other_offsets: batch.other_offsets,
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

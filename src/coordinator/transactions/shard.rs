//! The transaction coordinator for one partition of `__transaction_state`: requests, time and topic changes in;
//! records, responses and markers out.

use super::api::{ClientRequest, Effects, MarkerResponse, Request, Response, StepContext};
use super::records::TransactionRecord;
use super::state::{NoProducerId, State, Step};
use super::transaction::Transaction;
use crate::step::Now;
use crate::topic_changes::TopicChanges;

/// The interval between attempts to abort timed-out transactions while the producer id pool is empty.
const NO_IDS_PAUSE_MS: i64 = 1_000;

#[derive(Debug, Default)]
pub struct Shard {
    state: State,
    /// From the last call: the wall clock minus the monotonic clock, and the interval of the timeout check.
    wall_ahead_ms: i64,
    abort_interval_ms: i64,
    /// The earliest time of the next timeout check.
    aborts_from_ms: i64,
}

impl Shard {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn replay(&mut self, record: &TransactionRecord) {
        self.state.apply(record);
    }

    /// Counts a record that could not be read.
    pub(super) fn skip_record(&mut self) {
        self.state.unread += 1;
    }

    /// Call after the log is replayed; resumes the prepared transactions.
    pub fn loaded(&mut self, context: StepContext<'_>) -> Effects {
        // Marker ids must differ from those of an earlier shard of this partition.
        self.state.last_marker = (context.now.timer_ms.max(0) as u64) << 20;
        self.step(context, State::resume_prepared)
    }

    pub fn handle(&mut self, context: StepContext<'_>, incoming: ClientRequest) -> Effects {
        self.step(context, |state, step| match state.handle(step, &incoming) {
            Ok(response) => step.effects.responses.push((incoming.token, response)),
            Err(NoProducerId) => {
                step.effects.needs_producer_ids = true;
                step.effects.deferred.push(incoming);
            }
        })
    }

    /// The records of several results form one batch.
    pub fn on_marker_responses(&mut self, context: StepContext<'_>, results: &[MarkerResponse]) -> Effects {
        self.step(context, |state, step| {
            for marked in results {
                state.on_marker_response(step, marked);
            }
        })
    }

    /// When [`Shard::tick`] is due next.
    pub fn next_deadline_ms(&self) -> Option<i64> {
        let retry_ms = self.state.retries.first().map(|(at_ms, _)| *at_ms);
        retry_ms.into_iter().chain(self.next_abort_ms()).min()
    }

    /// Timeouts are checked at multiples of the interval.
    fn next_abort_ms(&self) -> Option<i64> {
        let (due_ms, _) = self.state.due.first()?;
        let interval_ms = self.abort_interval_ms.max(1);
        let at_ms = due_ms.saturating_sub(self.wall_ahead_ms).max(0);
        let at_ms = at_ms.saturating_add(interval_ms - 1) / interval_ms * interval_ms;
        Some(at_ms.max(self.aborts_from_ms))
    }

    /// Retries markers and aborts timed-out transactions; `None` if nothing is due.
    pub fn tick(&mut self, context: StepContext<'_>) -> Option<Effects> {
        self.record_clocks(&context);
        let Now { timer_ms, .. } = context.now;
        if self.next_deadline_ms()? > timer_ms {
            return None;
        }
        let aborts = self.next_abort_ms().is_some_and(|at_ms| at_ms <= timer_ms);
        let effects = self.step(context, |state, step| {
            state.retry_markers(step);
            if aborts && state.abort_timed_out(step) == Err(NoProducerId) {
                step.effects.needs_producer_ids = true;
            }
        });
        if effects.needs_producer_ids {
            self.aborts_from_ms = timer_ms.saturating_add(NO_IDS_PAUSE_MS);
        }
        Some(effects)
    }

    /// Removes idle transactional ids.
    pub fn expire(&mut self, context: StepContext<'_>) -> Effects {
        self.step(context, State::expire)
    }

    pub fn on_topic_changes(&mut self, context: StepContext<'_>, changes: &TopicChanges) -> Effects {
        self.step(context, |state, step| state.on_topics_deleted(step, &changes.gone))
    }

    /// The transactional ids whose transactions are prepared and not complete, and since when.
    pub fn completing(&self) -> Vec<(String, i64)> {
        let prepared = self.state.pending_markers.keys();
        prepared.filter_map(|id| Some((id.to_string(), self.transaction(id)?.last_update_ms))).collect()
    }

    /// The number of transactional ids that have not changed after `time_ms`.
    pub fn count_unchanged_since(&self, time_ms: i64) -> usize {
        self.state.transactions.values().filter(|transaction| transaction.last_update_ms <= time_ms).count()
    }

    pub fn transaction_count(&self) -> usize {
        self.state.transactions.len()
    }

    /// The number of skipped records: malformed, or from a newer Kafka.
    pub fn unread_count(&self) -> u64 {
        self.state.unread
    }

    pub fn transaction(&self, transactional_id: &str) -> Option<&Transaction> {
        self.state.transactions.get(transactional_id)
    }

    fn record_clocks(&mut self, context: &StepContext<'_>) {
        self.wall_ahead_ms = context.now.wall_ms.saturating_sub(context.now.timer_ms);
        self.abort_interval_ms = context.settings.abort_interval_ms;
    }

    fn step(&mut self, context: StepContext<'_>, act: impl FnOnce(&mut State, &mut Step<'_>)) -> Effects {
        self.record_clocks(&context);
        let mut step = Step { context, effects: Effects::default() };
        act(&mut self.state, &mut step);
        if cfg!(debug_assertions) {
            self.state.check_written(&step.effects.records);
        }
        step.effects
    }
}

impl State {
    fn handle(&mut self, step: &mut Step<'_>, incoming: &ClientRequest) -> Result<Response, NoProducerId> {
        let error_response = |code| incoming.request.error_response(incoming.version, code);
        let result = match &incoming.request {
            Request::InitProducerId(request) => {
                self.init_producer_id(step, &incoming.client, request)?.map(Response::InitProducerId)
            }
            Request::AddPartitions { transaction, unauthorized } => self
                .add_partitions(step, incoming.version, transaction, unauthorized)
                .map(Response::AddPartitions),
            Request::AddOffsets { request, partition } => {
                self.add_offsets(step, request, *partition).map(Response::AddOffsets)
            }
            Request::EndTxn(request) => self.end_txn(step, incoming.version, request)?.map(Response::EndTxn),
            Request::DescribeTransactions(ids) => {
                Ok(Response::DescribeTransactions(ids.iter().map(|id| self.describe(id)).collect()))
            }
            Request::ListTransactions(request) => self.list(step, request).map(Response::ListTransactions),
        };
        Ok(result.unwrap_or_else(error_response))
    }
}

//! A running coordinator shard: the state machine behind its lock, its log, and the requests that wait for it.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use klamm_coordinator::{LogError, Token, TopicChanges};
use klamm_protocol::ErrorCode;
use klamm_replication::{Accepted, Acks, Durability, Partition, PartitionError, Writer};
use klamm_storage::{AppendError, Demand, Reserve};
use klamm_types::{LeaderEpoch, Offset, duration_of_ms, task};
use klamm_workers::DiskMutex;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tracing::error;

use super::failed_writes::{FailedWrites, Trigger};
use super::shard::{Effects, Shard, ShardContext, ShardRequest, Step};
use super::{Coordinators, Outcome, PendingOutcome, load, now_of};
use crate::core::Core;
use crate::core::acknowledgement::until_durable;

/// About the most memory that a byte of a shard's records adds. That of a new group with one offset does.
const MEMORY_PER_RECORD_BYTE: usize = 16;

const NEVER_MS: i64 = i64::MAX;
/// The timeout and the polling interval of [`Slot::until_loaded`].
const LOADING_WAIT: Duration = Duration::from_secs(10);
const LOADING_POLL_INTERVAL: Duration = Duration::from_millis(2);

pub struct Slot<S: Shard> {
    /// The leader epoch in which the shard was loaded.
    pub epoch: LeaderEpoch,
    pub partition: Arc<Partition>,
    pub core: Arc<Core>,
    pub services: Arc<S::Services>,
    /// Wakes the timer task when a deadline moves closer.
    wake: Arc<Notify>,
    is_full: Arc<AtomicBool>,
    state: DiskMutex<State<S>>,
    pub(super) has_failed_to_load: AtomicBool,
    next_deadline_ms: AtomicI64,
    /// The offset after the last batches that must be flushed.
    flush_end: AtomicI64,
    /// Survives a reload. Locked after `state`, and only briefly.
    failed_writes: Mutex<FailedWrites>,
}

enum State<S: Shard> {
    Loading,
    Active(Box<Active<S>>),
    /// Another broker leads the partition, or its log cannot be read.
    Gone(ErrorCode),
}

struct Active<S: Shard> {
    shard: S,
    /// The offset after the shard's last append.
    end: Offset,
    /// Requests that the shard responds to in a later step.
    waiting: HashMap<Token, oneshot::Sender<Ready<S>>>,
    expires_at_ms: i64,
    /// While timers are suspended after failed writes: when they resume.
    timers_resume_ms: Option<i64>,
}

/// A response, and the offset up to which the log must be committed before it is sent.
type Ready<S> = Result<(<S as Shard>::Response, Offset), ErrorCode>;

/// What remains to be done after a step, once the lock is released.
struct StepResult<S: Shard> {
    /// The response to the step's own request.
    own: Option<S::Response>,
    side_effects: Vec<S::SideEffect>,
    /// The log must be committed up to here first.
    end: Offset,
}

impl<S: Shard> Slot<S> {
    pub(super) fn new(coordinators: &Coordinators<S>, epoch: LeaderEpoch, partition: Arc<Partition>) -> Self {
        Self {
            epoch,
            partition,
            core: Arc::clone(&coordinators.core),
            services: Arc::clone(&coordinators.services),
            wake: Arc::clone(&coordinators.wake),
            is_full: Arc::clone(&coordinators.is_full),
            state: DiskMutex::new(State::Loading),
            has_failed_to_load: AtomicBool::new(false),
            next_deadline_ms: AtomicI64::new(NEVER_MS),
            flush_end: AtomicI64::new(0),
            failed_writes: Mutex::default(),
        }
    }

    /// When [`Slot::tick`] is due.
    pub(super) fn next_deadline_ms(&self) -> Option<i64> {
        let next_ms = self.next_deadline_ms.load(Ordering::Acquire);
        (next_ms != NEVER_MS).then_some(next_ms)
    }

    /// Activates a shard that has replayed its log up to `end`.
    pub(super) fn loaded(self: &Arc<Self>, shard: S, end: Offset) {
        let expires_at_ms = now_of(&self.core).timer_ms + S::first_expiry_ms(&self.core.config());
        let mut state = self.state.lock();
        if !matches!(*state, State::Loading) {
            return;
        }
        let timers_resume_ms = Some(self.failed_writes.lock().timers_resume_ms);
        let active = Active { shard, end, waiting: HashMap::new(), expires_at_ms, timers_resume_ms };
        *state = State::Active(Box::new(active));
        let taken = self.take(&mut state, None, Step::Loaded);
        drop(state);
        self.run_side_effects(taken);
    }

    pub fn is_loading(&self) -> bool {
        matches!(*self.state.lock(), State::Loading)
    }

    /// Gives up after a while, because a load that fails is repeated without end.
    pub async fn until_loaded(&self) {
        let clock = &self.core.clock;
        let deadline = clock.elapsed() + LOADING_WAIT;
        while self.is_loading() && !self.core.is_stopping() && clock.elapsed() < deadline {
            clock.wait(LOADING_POLL_INTERVAL).await;
        }
    }

    pub fn look<T>(&self, look: impl FnOnce(&S) -> T) -> Option<T> {
        match &*self.state.lock() {
            State::Active(active) => Some(look(&active.shard)),
            State::Loading | State::Gone(_) => None,
        }
    }

    /// Loading failed: requests get `code` from now on.
    pub(super) fn failed(&self, code: ErrorCode) {
        let mut state = self.state.lock();
        if matches!(*state, State::Loading) {
            *state = State::Gone(code);
        }
    }

    /// This broker no longer leads the partition: waiting and future requests get `code`.
    pub(super) fn unload(&self, code: ErrorCode) {
        self.next_deadline_ms.store(NEVER_MS, Ordering::Release);
        let before = std::mem::replace(&mut *self.state.lock(), State::Gone(code));
        if let State::Active(active) = before {
            active.reject_waiting(code);
        }
    }

    /// Handles a request. Its records are in the log when this returns; the response may come later.
    pub(super) fn submit(self: &Arc<Self>, request: ShardRequest<S::Request>) -> PendingOutcome<S::Response> {
        self.submit_if(request, |_| Ok(()))
    }

    /// Like [`Slot::call`], but first calls `admits` under the shard's lock, so that no write comes in between.
    pub fn submit_if(
        self: &Arc<Self>,
        request: ShardRequest<S::Request>,
        admits: impl FnOnce(&Partition) -> Result<(), PartitionError>,
    ) -> PendingOutcome<S::Response> {
        let token = request.token;
        let mut state = self.state.lock();
        match &*state {
            State::Active(active)
                if self.is_full.load(Ordering::Relaxed) && active.shard.would_add(&request.request) =>
            {
                let refusal = S::refusal(&request.request);
                return PendingOutcome::Now(refusal.ok_or(ErrorCode::CoordinatorLoadInProgress));
            }
            State::Active(_) => {}
            State::Loading => return PendingOutcome::Now(Err(ErrorCode::CoordinatorLoadInProgress)),
            State::Gone(code) => return PendingOutcome::Now(Err(*code)),
        }
        if let Err(error) = admits(&self.partition) {
            return PendingOutcome::Now(Err(code_of(&error)));
        }
        let mut taken = match self.take(&mut state, Some(token), Step::Handle(request)) {
            Ok(taken) => taken,
            Err(code) => return PendingOutcome::Now(Err(code)),
        };
        let own = taken.own.take().ok_or_else(|| {
            let (sender, receiver) = oneshot::channel();
            if let State::Active(active) = &mut *state {
                active.waiting.insert(token, sender);
            }
            receiver
        });
        drop(state);
        let end = taken.end;
        self.run_side_effects(Ok(taken));
        match own {
            Ok(response) => self.when_committed(response, end),
            Err(receiver) => self.parked(token, receiver),
        }
    }

    /// Appends a batch that the shard did not produce, such as a transaction marker, then calls `notify` under the same
    /// lock. If the append fails, the shard is unchanged.
    pub fn append_external(
        &self,
        writer: Writer,
        batch: &[u8],
        notify: impl FnOnce(&mut S),
    ) -> Result<Accepted, ErrorCode> {
        let mut state = self.state.lock();
        let active = match &mut *state {
            State::Active(active) => active,
            State::Loading => return Err(ErrorCode::CoordinatorLoadInProgress),
            State::Gone(code) => return Err(*code),
        };
        let now_ms = self.core.clock.now_ms();
        let appended = self.partition.append_by(writer, batch, Acks::All, self.epoch.0, now_ms);
        let accepted = appended.map_err(|error| {
            self.core.note_failure(&self.partition, &error);
            error.code()
        })?;
        notify(&mut active.shard);
        active.end = accepted.durability.end_offset;
        Ok(accepted)
    }

    /// Returns `response` once the log is committed up to `end`.
    fn when_committed(self: &Arc<Self>, response: S::Response, end: Offset) -> PendingOutcome<S::Response> {
        match self.is_committed(end) {
            Ok(true) => PendingOutcome::Now(Ok(response)),
            Ok(false) => {
                let slot = Arc::clone(self);
                PendingOutcome::Later(Box::pin(async move {
                    slot.committed(end).await?;
                    Ok(response)
                }))
            }
            Err(error) => PendingOutcome::Now(Err(code_of(&error))),
        }
    }

    /// Requires that the log is committed up to `end` in this shard's leader epoch. In a later epoch another leader may
    /// have truncated it.
    fn commit_at(&self, end: Offset) -> Durability {
        Durability { leader_epoch: self.epoch, end_offset: end, must_flush: false, must_commit: true }
    }

    /// Requires that the batches before `end` that must be flushed are, if there are any.
    fn flush_at(&self, end: Offset) -> Option<Durability> {
        let end_offset = end.min(Offset(self.flush_end.load(Ordering::Acquire)));
        let flushed =
            Durability { leader_epoch: self.epoch, end_offset, must_flush: true, must_commit: false };
        (end_offset > Offset::ZERO).then_some(flushed)
    }

    fn is_committed(&self, end: Offset) -> Result<bool, PartitionError> {
        Ok(self.partition.is_durable(&self.commit_at(end))?
            && self.flush_at(end).map_or(Ok(true), |flushed| self.partition.is_durable(&flushed))?)
    }

    /// Waits for a response that the shard gives in a later step.
    fn parked(
        self: &Arc<Self>,
        token: Token,
        receiver: oneshot::Receiver<Ready<S>>,
    ) -> PendingOutcome<S::Response> {
        let parked = Parked { slot: Arc::clone(self), token };
        PendingOutcome::Later(Box::pin(async move {
            let outcome: Outcome<S::Response> = tokio::select! {
                ready = receiver => match ready {
                    Ok(Ok((response, end))) => parked.slot.committed(end).await.map(|()| response),
                    Ok(Err(code)) => Err(code),
                    Err(_) => Err(ErrorCode::NotCoordinator),
                },
                // A waiting client would delay shutdown.
                () = parked.slot.core.stopping() => Err(ErrorCode::NotCoordinator),
            };
            drop(parked);
            outcome
        }))
    }

    /// Waits until the log is committed up to `end`, for as long as a request may.
    async fn committed(&self, end: Offset) -> Result<(), ErrorCode> {
        let timeout_ms = S::commit_timeout_ms(&self.core.config());
        self.committed_by(end, self.core.clock.elapsed() + duration_of_ms(timeout_ms)).await
    }

    async fn committed_by(&self, end: Offset, deadline: Duration) -> Result<(), ErrorCode> {
        for requested in self.flush_at(end).into_iter().chain([self.commit_at(end)]) {
            let is_durable = until_durable(&self.core, &self.partition, &requested, deadline).await;
            if !is_durable.map_err(|error| code_of(&error))? {
                return Err(ErrorCode::CoordinatorNotAvailable);
            }
        }
        Ok(())
    }

    /// Runs the timer steps that are due.
    pub fn tick(self: &Arc<Self>) {
        loop {
            let now_ms = now_of(&self.core).timer_ms;
            let mut state = self.state.lock();
            let State::Active(active) = &mut *state else { return };
            let next_ms = active.next_deadline_ms();
            if next_ms > now_ms {
                return self.next_deadline_ms.store(next_ms, Ordering::Release);
            }
            let step = if active.expires_at_ms <= now_ms {
                active.expires_at_ms = now_ms + S::expiry_interval_ms(&self.core.config()).max(1);
                if self.core.holds_records() { Step::Tick } else { Step::Expire }
            } else {
                Step::Tick
            };
            let taken = self.take(&mut state, None, step);
            drop(state);
            self.run_side_effects(taken);
        }
    }

    /// Removes expired state before that is due, unless the disk has no space for the tombstones.
    pub fn expire_now(self: &Arc<Self>) {
        if self.partition.peek_log(|log| log.fits(Demand::of(log.size_bytes(), Reserve::Untouched))) {
            self.act(Step::Expire);
        }
    }

    pub(super) fn follow(self: &Arc<Self>, changes: &TopicChanges) {
        self.act(Step::Follow(changes));
    }

    /// Reports the result of a side effect to the shard.
    pub fn hear(self: &Arc<Self>, news: S::Event) {
        self.act(Step::Hear(news));
    }

    fn act(self: &Arc<Self>, step: Step<'_, S>) {
        let mut state = self.state.lock();
        if matches!(*state, State::Active(_)) {
            let taken = self.take(&mut state, None, step);
            drop(state);
            self.run_side_effects(taken);
        }
    }

    /// Runs one step, appends its records, and hands responses to waiting requests.
    fn take(
        self: &Arc<Self>,
        state: &mut State<S>,
        token: Option<Token>,
        step: Step<'_, S>,
    ) -> Result<StepResult<S>, ErrorCode> {
        let State::Active(active) = state else { return Err(ErrorCode::NotCoordinator) };
        let now = now_of(&self.core);
        let config = self.core.config();
        let image = self.core.image();
        let around = ShardContext {
            now,
            image: &image,
            config: &config,
            record_bytes_max: self.partition.config().max_message_bytes as usize,
            log_end: active.end,
            epoch: self.epoch,
        };
        let trigger = match step {
            Step::Handle(_) => Trigger::Request,
            Step::Tick | Step::Expire => Trigger::Timer,
            Step::Loaded | Step::Follow(_) | Step::Hear(_) => Trigger::Event,
        };
        let appended =
            active.shard.step(&around, &self.services, step).map_err(AppendFailure::from).and_then(
                |effects| {
                    let end = self.append(&effects.batches, now.wall_ms)?;
                    Ok((effects, end))
                },
            );
        let (Effects { must_flush, responses, side_effects, .. }, end) = match appended {
            Ok(appended) => appended,
            Err(failure) => return Err(self.reload(state, &failure, trigger)),
        };
        if end.is_some() && active.timers_resume_ms.take().is_some() {
            *self.failed_writes.lock() = FailedWrites::default();
        }
        active.end = end.unwrap_or(active.end);
        if must_flush {
            self.flush_end.store(active.end.0, Ordering::Release);
            self.partition.request_flush(klamm_storage::FlushKind::Records);
        }
        let mut own = None;
        for (of, response) in responses {
            if token == Some(of) {
                own = Some(response);
            } else if let Some(sender) = active.waiting.remove(&of) {
                let _ = sender.send(Ok((response, active.end)));
            }
        }
        let next_ms = active.next_deadline_ms();
        if next_ms < self.next_deadline_ms.swap(next_ms, Ordering::AcqRel) {
            self.wake.notify_one();
        }
        Ok(StepResult { own, side_effects, end: active.end })
    }

    /// Starts side effects once the records of their step are committed. Nothing else repeats them in this leader
    /// epoch, so the wait has no deadline. If the leadership ends, the next leader finds the pending work in the log.
    fn run_side_effects(self: &Arc<Self>, taken: Result<StepResult<S>, ErrorCode>) {
        // The failure has been logged, and waiting requests have been failed.
        let Ok(StepResult { side_effects, end, .. }) = taken else { return };
        if side_effects.is_empty() {
            return;
        }
        if matches!(self.is_committed(end), Ok(true)) {
            return S::run(self, side_effects);
        }
        let slot = Arc::clone(self);
        task::spawn(async move {
            tokio::select! {
                committed = slot.committed_by(end, Duration::MAX) => {
                    if committed.is_ok() {
                        S::run(&slot, side_effects);
                    }
                }
                () = slot.core.stopping() => {}
            }
        });
    }

    /// Returns the offset after the batches, if there are any.
    fn append(&self, batches: &[Bytes], now_ms: i64) -> Result<Option<Offset>, AppendFailure> {
        let mut end = None;
        for batch in batches {
            self.core.partitions.context().state_limits().note_growth(batch.len() * MEMORY_PER_RECORD_BYTE);
            let writer = Writer::Coordinator;
            let appended = self.partition.append_by(writer, batch, Acks::All, self.epoch.0, now_ms);
            let accepted = appended.inspect_err(|error| self.core.note_failure(&self.partition, error))?;
            end = Some(accepted.durability.end_offset);
        }
        Ok(end)
    }

    /// The shard's state is ahead of its log after a failed append, so it is discarded and loaded again.
    fn reload(
        self: &Arc<Self>,
        state: &mut State<S>,
        failure: &AppendFailure,
        trigger: Trigger,
    ) -> ErrorCode {
        // The log directory reports a full disk once, for all of its logs.
        if !matches!(failure, AppendFailure::Partition(PartitionError::Append(AppendError::DiskFull))) {
            error!(partition = %self.partition.id(), "the coordinator for {} cannot append to its log: {failure}", S::WHAT);
        }
        let code = failure.code();
        if let State::Active(active) = std::mem::replace(state, State::Loading) {
            active.reject_waiting(code);
        }
        self.next_deadline_ms.store(NEVER_MS, Ordering::Release);
        let pause_ms = self.failed_writes.lock().failed(trigger, now_of(&self.core).timer_ms);
        load::after(Arc::clone(self), duration_of_ms(pause_ms));
        code
    }
}

impl<S: Shard> Active<S> {
    fn next_deadline_ms(&self) -> i64 {
        let due_ms = self.shard.next_deadline_ms().unwrap_or(NEVER_MS).min(self.expires_at_ms);
        self.timers_resume_ms.map_or(due_ms, |resume_ms| due_ms.max(resume_ms))
    }

    fn reject_waiting(self, code: ErrorCode) {
        for sender in self.waiting.into_values() {
            let _ = sender.send(Err(code));
        }
    }
}

/// Removes a waiting request from its shard when the caller goes away.
struct Parked<S: Shard> {
    slot: Arc<Slot<S>>,
    token: Token,
}

impl<S: Shard> Drop for Parked<S> {
    fn drop(&mut self) {
        if let State::Active(active) = &mut *self.slot.state.lock() {
            active.waiting.remove(&self.token);
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum AppendFailure {
    #[error(transparent)]
    Records(#[from] LogError),
    #[error(transparent)]
    Partition(#[from] PartitionError),
}

impl AppendFailure {
    /// The error code for clients.
    fn code(&self) -> ErrorCode {
        match self {
            Self::Records(_) => ErrorCode::UnknownServerError,
            Self::Partition(error) => code_of(error),
        }
    }
}

/// Translates a partition error for a coordinator's client, as Kafka does.
pub fn code_of(error: &PartitionError) -> ErrorCode {
    match error.code() {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::UnknownLeaderEpoch
        | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => ErrorCode::UnknownServerError,
        code => code,
    }
}

impl<S: Shard> std::fmt::Debug for Coordinators<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "coordinators of {} partitions", self.slots.read().len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partition_errors_become_coordinator_errors() {
        for (error, code) in [
            (PartitionError::Deleted, ErrorCode::CoordinatorNotAvailable),
            (PartitionError::NotEnoughReplicasAfterAppend, ErrorCode::CoordinatorNotAvailable),
            (PartitionError::NotLeader, ErrorCode::NotCoordinator),
            (PartitionError::Offline, ErrorCode::NotCoordinator),
            (PartitionError::Busy, ErrorCode::ReplicaNotAvailable),
        ] {
            assert_eq!(code_of(&error), code, "{error}");
        }
    }
}

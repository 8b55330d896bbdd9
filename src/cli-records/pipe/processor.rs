//! The main loop of `pipe`: handles rebalances, runs batches through the command, and commits each batch's output and
//! offset in one transaction.
//!
//! Records are sent only after the command has succeeded, or once its output exceeds [`HELD_BYTES_MAX`]. A failing
//! command therefore usually costs the cluster nothing, and a slow one does not hold back `read_committed` consumers.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use klamm_cli_base::exit::{Exit, in_one_line};
use klamm_cli_base::format::input::{Splitter, Take};
use klamm_cli_base::format::seconds_warning;
use klamm_cli_base::output::Output;
use klamm_client::{
    ClientConfig, ClientError, Cluster, Committed, Consumer, ConsumerEvent, Group, Membership,
    MembershipEvent, NewRecord, Producer, Subscription, TopicHandle, TransactionError,
};
use klamm_record::HeaderRef;
use klamm_types::{Backoff, Clock, TopicPartition, print_duration};

use super::partitions::{Batch, BatchPolicy, Partitions, Start};
use super::starts;
use crate::member::{membership_failure, next_event, offsets};
use crate::program::{CommandEvent, Input, Running, failure_message};
use crate::read::interrupt::Interrupt;
use crate::read::notices::Notices;
use crate::retention::{Retentions, age_ms};

/// The command's output is buffered up to this size before a transaction is opened for it.
const HELD_BYTES_MAX: usize = 16 << 20;
/// Pauses after failures of the command, and of the cluster.
const COMMAND_BACKOFF: Backoff = Backoff { first: Duration::from_secs(1), max: Duration::from_secs(60) };
const CLUSTER_BACKOFF: Backoff = Backoff { first: Duration::from_millis(100), max: Duration::from_secs(5) };

/// With `-e`, how often a member without partitions checks whether the others have finished.
const GROUP_PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum OnError {
    /// Exit with code 1; the next run starts with the failed batch.
    Stop,
    /// Retry the batch with backoff until it succeeds.
    Retry,
}

pub(super) struct Plan {
    pub(super) command: Vec<OsString>,
    /// The formats of the command's input and output.
    pub(super) input: Input,
    pub(super) splitter: Splitter,
    pub(super) policy: BatchPolicy,
    pub(super) on_error: OnError,
    pub(super) ends: bool,
    /// Whether keys are dropped by default, and the user has yet to be told.
    pub(super) warns_of_keys: bool,
}

/// Why a batch was aborted.
enum AbortReason {
    /// The partition was revoked or lost, or a signal arrived.
    Cancelled,
    /// The command failed, or its output is invalid.
    Command(String),
    Cluster(TransactionError),
    /// An error that ends `pipe`.
    Fatal(anyhow::Error),
}

impl From<TransactionError> for AbortReason {
    fn from(error: TransactionError) -> Self {
        match error {
            TransactionError::NotWritten(error) if error.blames_records() => {
                Self::Command(format!("wrote a record that the destination rejects: {error}"))
            }
            error => Self::Cluster(error),
        }
    }
}

impl From<anyhow::Error> for AbortReason {
    fn from(error: anyhow::Error) -> Self {
        Self::Fatal(error)
    }
}

type PendingStarts = Pin<Box<dyn Future<Output = anyhow::Result<Vec<Start>>> + Send>>;

pub(super) struct Processor<'a> {
    pub(super) plan: Plan,
    pub(super) config: ClientConfig,
    pub(super) cluster: Cluster,
    pub(super) group: Group,
    pub(super) subscription: Subscription,
    pub(super) membership: Membership,
    pub(super) producer: Producer,
    pub(super) destination: TopicHandle,
    pub(super) interrupt: Arc<Interrupt>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) output: &'a mut Output,
    pub(super) notices: Notices,
    pub(super) state: State,
}

#[derive(Default)]
pub(super) struct State {
    assigned: Partitions,
    /// Assigned partitions whose start offset is not known yet.
    initializing: BTreeSet<TopicPartition>,
    pending_starts: Option<PendingStarts>,
    consumer: Option<Consumer>,
    has_assignment: bool,
    /// With `-e`, the end offsets at the time this member had no partitions.
    others_end: Option<BTreeMap<TopicPartition, i64>>,
    /// When uncommitted positions are next committed outside a transaction.
    commit_at: Duration,
    /// Whether the current failure to look up start offsets has been reported.
    has_warned: bool,
    has_warned_of_seconds: bool,
    retentions: Retentions,
    /// A further limit on a batch, after a transaction has timed out.
    records_max: Option<u64>,
    /// The transactions that have failed in a row, and when the first of them did.
    failures: Option<(u32, Duration)>,
    /// A partition has failed, and no more records are read.
    is_leaving: bool,
    is_over: bool,
}

enum Next {
    Event(MembershipEvent),
    Initialized(anyhow::Result<Vec<Start>>),
    ConsumerEvent(ConsumerEvent),
    Time,
}

impl Processor<'_> {
    pub(super) async fn run(mut self) -> anyhow::Result<Exit> {
        let outcome = self.all().await;
        self.state.consumer = None;
        self.commit_positions(|_| true).await;
        for (partition, Committed { offset, .. }) in
            self.state.assigned.uncommitted_positions(|_| outcome.is_ok())
        {
            let group = self.group.id();
            self.output.warn(format_args!("{partition}: group {group} has not stored the position {offset}"));
        }
        self.membership.leave().await;
        outcome.map(|()| self.output.verdict(Exit::Done))
    }

    /// Runs batches until the input ends or a signal arrives.
    ///
    /// # Exactly once across a rebalance
    ///
    /// A batch's output and its input offset are committed in one transaction, so the group's offset is past a batch if
    /// and only if its output is visible to `read_committed` consumers. A new owner of the partition starts at that
    /// offset. The remaining danger is two members committing the same batch when a partition moves.
    ///
    /// There are two ways to meet a rebalance: delay it until the current batch has committed, or abort the batch.
    /// `pipe` aborts, because a command can run for minutes and would stall the whole group. Three rules make this
    /// safe:
    ///
    /// 1. Rebalance events are handled while the command runs. If the batch's partition is revoked or lost, the command
    ///    is terminated and the transaction is aborted. Batches of retained partitions continue.
    /// 2. Offsets are committed with the member id and generation (or member epoch), read before the last check for
    ///    rebalance events (see `commit`). The coordinator rejects the commit of a member that has missed a rebalance,
    ///    for example because it was paused, and the transaction is aborted (KIP-447).
    /// 3. A new owner fetches its start offsets with `require_stable`, so it waits for any transaction that has a
    ///    pending offset commit to end (see `starts::find`).
    ///
    /// If the outcome of a commit is unknown, the partition is restarted from the group's committed offset.
    ///
    /// The cost is that the command can run more than once for a batch. Its output is committed only once, but its side
    /// effects are repeated.
    async fn all(&mut self) -> anyhow::Result<()> {
        while !self.interrupt.is_set() && !self.state.is_over {
            while let Some(event) = self.membership.try_next() {
                self.handle_rebalance(event).await?;
            }
            let now = self.clock.elapsed();
            let mut wake_at = match self.state.assigned.due(self.plan.policy, now) {
                Ok(partition) => {
                    self.batch(&partition).await?;
                    continue;
                }
                Err(wake_at) => wake_at,
            };
            if self.is_done().await? {
                return Ok(());
            }
            if self.state.others_end.is_some() {
                wake_at = Some(now + GROUP_PROGRESS_INTERVAL);
            }
            match self.next(wake_at).await {
                Next::Event(event) => self.handle_rebalance(event).await?,
                Next::Initialized(starts) => {
                    self.start_with(starts)?;
                    // After a kill, a partition without an offset beside the output of others would look expired.
                    self.commit_positions(|_| true).await;
                }
                Next::ConsumerEvent(event) => self.take(event)?,
                Next::Time if self.clock.elapsed() >= self.state.commit_at => {
                    self.commit_positions(|_| true).await;
                }
                Next::Time => {}
            }
        }
        Ok(())
    }

    /// With `-e`, whether all assigned partitions are finished or, if there are none, whether the other members have
    /// finished. Without `-e`, whether a partition has failed, and no record is left to process.
    async fn is_done(&mut self) -> anyhow::Result<bool> {
        let state = &mut self.state;
        if !self.plan.ends {
            return Ok(state.is_leaving && state.assigned.are_processed());
        }
        if !state.has_assignment || !state.initializing.is_empty() || !state.assigned.are_done() {
            return Ok(false);
        }
        if !state.assigned.is_empty() {
            return Ok(true);
        }
        let isolation = self.config.consumer.isolation;
        let ends = match state.others_end.take() {
            Some(ends) => ends,
            None => offsets::ends_of_all(&self.cluster, &self.subscription, isolation).await?,
        };
        let is_done = offsets::has_reached(&self.group, &ends, isolation).await?;
        state.others_end = Some(ends);
        Ok(is_done && !self.membership.expects_partitions().await?)
    }

    async fn next(&mut self, wake_at: Option<Duration>) -> Next {
        let now = self.clock.elapsed();
        if self.state.commit_at <= now {
            self.state.commit_at = now + self.config.group.commit_interval;
        }
        let has_passed = !self.state.assigned.uncommitted_positions(|_| true).is_empty();
        let commit_at = has_passed.then_some(self.state.commit_at);
        let until = [wake_at, commit_at].into_iter().flatten().min().unwrap_or(Duration::MAX);
        self.state.consumer.take_if(|consumer| consumer.is_over());
        let is_full = self.state.assigned.are_full();
        let State { pending_starts, consumer, .. } = &mut self.state;
        tokio::select! {
            biased;
            event = self.membership.next() => Next::Event(event),
            () = self.interrupt.wait() => Next::Time,
            starts = await_starts(pending_starts) => Next::Initialized(starts),
            event = next_event(consumer), if !is_full => Next::ConsumerEvent(event),
            () = self.clock.wait_until(until) => Next::Time,
        }
    }

    async fn handle_rebalance(&mut self, event: MembershipEvent) -> anyhow::Result<()> {
        match event {
            MembershipEvent::Assigned(partitions) => {
                self.state.has_assignment = true;
                self.state.others_end = None;
                self.state.initializing.extend(partitions);
                self.begin();
            }
            MembershipEvent::Revoked(partitions) => {
                self.commit_positions(|partition| partitions.contains(partition)).await;
                self.drop_partitions(&partitions);
                self.membership.released();
            }
            MembershipEvent::Lost(partitions) => self.drop_partitions(&partitions),
            MembershipEvent::Failed(error) => return Err(membership_failure(&self.group, error)),
        }
        Ok(())
    }

    fn drop_partitions(&mut self, partitions: &[TopicPartition]) {
        self.state.assigned.remove(partitions);
        self.state.initializing.retain(|partition| !partitions.contains(partition));
        self.begin();
        self.restart();
    }

    /// Starts looking up the start offsets of new partitions in the background, as it may have to wait for a
    /// transaction to end.
    fn begin(&mut self) {
        let partitions: Vec<TopicPartition> = self.state.initializing.iter().cloned().collect();
        self.state.pending_starts = (!partitions.is_empty()).then(|| {
            let group = self.group.clone();
            let options = self.config.consumer.clone();
            let ends = self.plan.ends;
            Box::pin(async move { starts::find(&group, &partitions, &options, ends).await }) as PendingStarts
        });
    }

    fn start_with(&mut self, starts: anyhow::Result<Vec<Start>>) -> anyhow::Result<()> {
        match starts {
            Ok(starts) => {
                self.state.pending_starts = None;
                self.state.initializing = BTreeSet::new();
                self.state.has_warned = false;
                for start in starts {
                    if let Some(offset) = start.hidden_from {
                        self.notices.hidden(&start.partition, offset, self.output);
                    }
                    self.state.assigned.add(start);
                }
                self.restart();
            }
            // The lookup has already backed off, so retry immediately.
            Err(error) if !self.plan.ends && error.downcast_ref().is_some_and(ClientError::is_retriable) => {
                if !std::mem::replace(&mut self.state.has_warned, true) {
                    self.output.warn(format_args!("{}; retrying", in_one_line(&error)));
                }
                self.begin();
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Restarts the consumer with the current assignment and positions.
    fn restart(&mut self) {
        // Drop the old consumer first: it holds connections that the new one needs.
        self.state.consumer = None;
        let assignments = self.state.assigned.assignments();
        if !assignments.is_empty() && !self.state.is_leaving {
            self.state.consumer = Some(Consumer::start(&self.cluster, &self.config.consumer, assignments));
        }
    }

    fn take(&mut self, event: ConsumerEvent) -> anyhow::Result<()> {
        self.notices.report(&event, self.output);
        let assigned = &mut self.state.assigned;
        match event {
            ConsumerEvent::Data(fetched) => {
                let kept = assigned.keep(fetched.clone(), self.clock.elapsed());
                kept.map_err(|error| self.notices.explain(error.into(), &fetched, self.output))?;
            }
            // The member leaves once it has processed what it has read, so that another can take the partition.
            ConsumerEvent::Failed(..) if !self.plan.ends => {
                assigned.end_all();
                self.state.is_leaving = true;
                self.restart();
            }
            ConsumerEvent::Ended(partition) | ConsumerEvent::Failed(partition, _) => {
                assigned.ended(&partition);
            }
            ConsumerEvent::PositionReset { partition, to, .. } => assigned.jumped(&partition, to),
            ConsumerEvent::TopicRecreated { partition, topic_id } => {
                assigned.restart_for_new_topic(&partition, topic_id);
                self.membership.refresh_topics();
            }
            _ => self.membership.refresh_topics(),
        }
        Ok(())
    }

    /// Commits, outside a transaction, positions that skip no unprocessed record. After a failure they stay
    /// uncommitted, and so are tried again, or reported at the end.
    async fn commit_positions(&mut self, selected: impl Fn(&TopicPartition) -> bool) {
        let due = self.state.assigned.uncommitted_positions(selected);
        let identity = self.membership.identity();
        if due.is_empty() || !identity.is_member() {
            return;
        }
        let topic_ids = self.state.assigned.topic_ids(&due);
        let committed = tokio::select! {
            committed = self.group.commit(&identity, &due, &topic_ids) => committed.unwrap_or_default(),
            () = self.clock.wait(self.config.group.commit_interval) => return,
        };
        for (partition, _) in committed.into_iter().filter(|(_, code)| code.code() == 0) {
            if let Some(offset) = due.get(&partition).map(|one| one.offset) {
                self.state.assigned.committed(&partition, offset);
            }
        }
    }

    /// Processes one batch: either commits its output and offset, or aborts and leaves it to be retried.
    async fn batch(&mut self, partition: &TopicPartition) -> anyhow::Result<()> {
        let Plan { policy, input, .. } = &mut self.plan;
        let records_max = policy.records_max.min(self.state.records_max.unwrap_or(u64::MAX));
        let mut batch = self.state.assigned.batch(partition, records_max, input)?;
        if batch.has_keys && std::mem::take(&mut self.plan.warns_of_keys) {
            self.output.warn("the records have keys, which the command does not get, so its output has none; '--json' keeps them");
        }
        let input = std::mem::take(&mut batch.input);
        let batch = &batch;
        if batch.records == 0 {
            self.state.assigned.advance(partition, batch, false, self.clock.elapsed());
            return Ok(());
        }
        let began = self.clock.elapsed();
        let outcome = self.process(partition, batch, input).await;
        let (took, timeout) = (self.clock.elapsed() - began, self.config.producer.transaction_timeout());
        self.state.records_max = match outcome {
            // The same batch would time out again.
            Err(AbortReason::Cluster(_)) if took >= timeout => Some((batch.records / 2).max(1)),
            Ok(()) if took < timeout / 4 => self.state.records_max.and_then(|it| it.checked_mul(2)),
            _ => self.state.records_max,
        };
        match outcome {
            Ok(()) => {
                self.state.failures = None;
                self.state.assigned.advance(partition, batch, true, self.clock.elapsed());
            }
            Err(reason) => {
                let is_unknown = matches!(reason, AbortReason::Cluster(TransactionError::Unknown(_)));
                let may_be_open = self.producer.abort().await.is_err() || is_unknown;
                if may_be_open {
                    self.producer.take_over();
                }
                let resumes = matches!(reason, AbortReason::Cluster(_));
                self.handle_abort(partition, batch, reason).await?;
                // This ends a transaction that is still open, and would hide the group's offset until its timeout.
                if may_be_open
                    && resumes
                    && let Err(error) = self.producer.begin().await
                {
                    self.output.warn(format_args!("cannot end the transaction before its timeout: {error}"));
                }
            }
        }
        Ok(())
    }

    async fn handle_abort(
        &mut self,
        partition: &TopicPartition,
        batch: &Batch,
        reason: AbortReason,
    ) -> anyhow::Result<()> {
        let (first, last) = batch.offsets;
        let assigned = &mut self.state.assigned;
        let now = self.clock.elapsed();
        match reason {
            AbortReason::Cancelled => {}
            AbortReason::Fatal(error) => return Err(error),
            AbortReason::Command(why) => {
                let what = format!("{partition}, offsets {first} to {last}: the command {why}");
                if self.plan.on_error == OnError::Stop {
                    self.state.is_over = true;
                    self.output
                        .error(format_args!("{what}; batch aborted: no records or offsets were committed"));
                } else {
                    let pause = assigned.failed(partition, now, COMMAND_BACKOFF);
                    let pause = print_duration(pause);
                    self.output.warn(format_args!("{what}; retrying in {pause}"));
                }
            }
            // A heartbeat tells whether the partition is still assigned. Until then, each retry runs the command in vain.
            AbortReason::Cluster(TransactionError::Rebalanced { .. }) => {
                self.membership.heartbeat_now();
                assigned.failed(partition, now, CLUSTER_BACKOFF);
            }
            AbortReason::Cluster(error) => {
                let (failures, since) = self.state.failures.get_or_insert((0, now));
                *failures += 1;
                // A smaller batch may be in time.
                let is_shrinking = self.state.records_max.is_some_and(|max| max < batch.records);
                let is_overdue = now - *since >= self.cluster.options().read_timeout() && !is_shrinking;
                if error.is_final() || (self.plan.ends && is_overdue) {
                    return Err(
                        anyhow::Error::from(error).context(format!("{partition}, offsets {first} to {last}"))
                    );
                }
                let pause = CLUSTER_BACKOFF.after(*failures);
                self.output.warn(format_args!(
                    "{partition}, offsets {first} to {last}: {error}; resuming from the group's committed offset"
                ));
                self.producer.take_over();
                // The commit may have succeeded. Reload the group's committed offset to find out.
                assigned.remove(std::slice::from_ref(partition));
                self.state.initializing.insert(partition.clone());
                self.begin();
                self.restart();
                tokio::select! {
                    () = self.interrupt.wait() => {}
                    () = self.clock.wait(pause) => {}
                }
            }
        }
        Ok(())
    }

    async fn process(
        &mut self,
        partition: &TopicPartition,
        batch: &Batch,
        input: Vec<u8>,
    ) -> Result<(), AbortReason> {
        let variables = [
            ("KLAMM_TOPIC", partition.topic.to_string()),
            ("KLAMM_PARTITION", partition.partition.to_string()),
            ("KLAMM_OFFSET", batch.offsets.0.to_string()),
            ("KLAMM_RECORDS", batch.records.to_string()),
        ];
        let started = Running::start(&self.plan.command, input, &variables);
        let mut running = started.map_err(|error| {
            let program = self.plan.command.first().map(|word| word.to_string_lossy()).unwrap_or_default();
            anyhow::anyhow!("{program} cannot be started: {error}")
        })?;
        let deadline = self.clock.elapsed().saturating_add(self.config.group.poll_interval_max);
        let mut pending = PendingOutput::default();
        let status = loop {
            let event = tokio::select! {
                biased;
                () = self.interrupt.wait() => Err(AbortReason::Cancelled),
                event = self.membership.next() => {
                    self.handle_rebalance(event).await?;
                    if self.state.assigned.has(partition) { continue }
                    Err(AbortReason::Cancelled)
                }
                () = self.clock.wait_until(deadline) => Err(AbortReason::Command(format!(
                    "did not exit within {} (max.poll.interval.ms)",
                    print_duration(self.config.group.poll_interval_max)
                ))),
                event = running.next() => Ok(event),
            };
            let sent = match event {
                Ok(CommandEvent::Ended(status)) => break status,
                Ok(CommandEvent::Output(piece)) => {
                    pending.held.extend(piece);
                    if pending.held.len() > HELD_BYTES_MAX {
                        self.send(&mut pending, partition, false).await
                    } else {
                        Ok(())
                    }
                }
                Err(reason) => Err(reason),
            };
            if let Err(reason) = sent {
                running.stop(&self.clock).await;
                return Err(reason);
            }
        };
        if let Some(why) = failure_message(status.map_err(anyhow::Error::from)?) {
            return Err(AbortReason::Command(why));
        }
        self.send(&mut pending, partition, true).await?;
        self.commit(partition, batch).await
    }

    /// Sends the complete records in the command's buffered output.
    async fn send(
        &mut self,
        pending: &mut PendingOutput,
        partition: &TopicPartition,
        is_last: bool,
    ) -> Result<(), AbortReason> {
        if !std::mem::replace(&mut pending.has_begun, true) {
            match self.producer.begin().await {
                // No transaction was open that could time out, so a newer process has this `group.instance.id`.
                Err(error @ TransactionError::Fenced { .. }) if self.config.group.instance_id.is_some() => {
                    return Err(AbortReason::Fatal(error.into()));
                }
                begun => begun?,
            }
        }
        let count = i32::try_from(self.producer.partition_count(self.destination)).unwrap_or(i32::MAX);
        let now_ms = self.producer.generate_time();
        let mut at = 0;
        while at < pending.held.len() {
            let (taken, record) = match self.plan.splitter.take(&pending.held[at..], is_last) {
                Take::Incomplete => break,
                Take::Skip(taken) => {
                    at += taken;
                    continue;
                }
                Take::Invalid(_, why) => {
                    return Err(AbortReason::Command(format!("wrote a malformed record: {why}")));
                }
                Take::Record(taken, record) => (taken, record),
            };
            if let Some(timestamp_ms) = record.timestamp_ms {
                self.warn_of_timestamp(timestamp_ms, now_ms).await;
            }
            let new = NewRecord {
                // Records without a key keep the order of their source partition.
                partition: record.key.is_none().then(|| partition.partition % count.max(1)),
                timestamp_ms: record.timestamp_ms.unwrap_or(now_ms),
                key: record.key.as_deref(),
                value: record.value.as_deref(),
            };
            let headers = record.headers.iter().map(|h| HeaderRef { key: &h.key, value: h.value.as_deref() });
            let headers: Vec<HeaderRef<'_>> = headers.collect();
            let appended = self.producer.append(self.destination, new, &headers, pending.records);
            appended.map_err(|error| {
                AbortReason::Command(format!("wrote a record that cannot be sent: {error}"))
            })?;
            pending.records += 1;
            at += taken;
            if !self.producer.has_capacity() {
                self.producer.wait_for_capacity().await;
            }
        }
        pending.held.drain(..at);
        let record_max = HELD_BYTES_MAX.max(self.config.producer.request_bytes_max);
        if !is_last && pending.held.len() > record_max {
            return Err(AbortReason::Command(
                "wrote an unterminated record that exceeds the size limit".to_owned(),
            ));
        }
        Ok(())
    }

    /// Warns of a timestamp that the command has written, once for each cause.
    async fn warn_of_timestamp(&mut self, timestamp_ms: i64, now_ms: i64) {
        let State { has_warned_of_seconds, retentions, .. } = &mut self.state;
        if !*has_warned_of_seconds && let Some(warning) = seconds_warning(timestamp_ms) {
            *has_warned_of_seconds = true;
            self.output.warn(format_args!("the command's output: {warning}"));
        }
        let Some(age_ms) = age_ms(timestamp_ms, now_ms) else { return };
        let name = self.producer.topic_name(self.destination);
        let check = retentions.check(&self.cluster, self.destination, name, age_ms);
        if let Some(warning) = check.await {
            self.output.warn(format_args!("the command's output: {warning}"));
        }
    }

    /// Commits the batch's output and its offset atomically.
    async fn commit(&mut self, partition: &TopicPartition, batch: &Batch) -> Result<(), AbortReason> {
        // Read the member epoch before handling rebalance events. In the other order, a rebalance in between would give
        // us the new epoch without the revocation, and the coordinator would accept a commit for a partition that
        // another member now owns.
        let identity = self.membership.identity();
        while let Some(event) = self.membership.try_next() {
            self.handle_rebalance(event).await?;
        }
        if !self.state.assigned.has(partition) || self.interrupt.is_set() {
            return Err(AbortReason::Cancelled);
        }
        let (offset, leader_epoch) = batch.next;
        let committed = Committed { offset, leader_epoch, ..Default::default() };
        let offsets = self.group.with_read_times(BTreeMap::from([(partition.clone(), committed)]));
        let topic_ids = self.state.assigned.topic_ids(&offsets);
        // The records and the offsets then wait for the same syncs.
        self.producer.send_open();
        self.producer.commit_offsets(&self.group, &identity, &offsets, &topic_ids).await?;
        Ok(self.producer.commit().await?)
    }
}

/// The command's output that has not been sent yet.
#[derive(Default)]
struct PendingOutput {
    has_begun: bool,
    held: Vec<u8>,
    records: u64,
}

/// The start offsets of new partitions. Never resolves if no lookup is in progress.
async fn await_starts(pending_starts: &mut Option<PendingStarts>) -> anyhow::Result<Vec<Start>> {
    match pending_starts {
        Some(pending_starts) => pending_starts.await,
        None => std::future::pending().await,
    }
}

//! The loop: partitions come and go, batches run through the command, and what comes of each is committed with its offsets
//! in one transaction.
//!
//! The transaction opens when the command has ended well, or has written more than is held back: a command that fails
//! costs the cluster nothing, and one that takes long holds up no reader.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use klamm_cli_base::exit::Exit;
use klamm_cli_base::format::input::{Splitter, Take};
use klamm_cli_base::format::seconds_warning;
use klamm_cli_base::output::Output;
use klamm_client::{
    Backoff, ClientConfig, ClientError, Cluster, Committed, Consumer, Group, Membership, MembershipEvent,
    NewRecord, Producer, Pulled, Subscription, TopicHandle, TransactionError,
};
use klamm_record::HeaderRef;
use klamm_types::{Clock, TopicPartition, print_duration};

use super::command::{CommandEvent, Running, failure_message};
use super::partitions::{Batch, BatchPolicy, Partitions, Start};
use super::starts;
use crate::consume::{Interrupt, Notices, RecordFormat, membership_failure, next_event};

/// So much of a command's output is held back before a transaction is opened for it.
const HELD_BYTES_MAX: usize = 16 << 20;
/// Pauses after failures of the command, and of the cluster.
const COMMAND_BACKOFF: Backoff = Backoff { first: Duration::from_secs(1), max: Duration::from_secs(60) };
const CLUSTER_BACKOFF: Backoff = Backoff { first: Duration::from_millis(100), max: Duration::from_secs(5) };

/// How often a member without partitions looks whether the others are done, with `-e`.
const GROUP_PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// What follows a command that fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum OnError {
    /// Exit with code 1; the next run starts with the failed batch.
    Stop,
    /// Retry the batch with backoff until it succeeds.
    Retry,
}

/// What is to be done.
pub(super) struct Plan {
    pub(super) command: Vec<OsString>,
    /// What the command reads and writes.
    pub(super) input_format: RecordFormat,
    pub(super) splitter: Splitter,
    pub(super) policy: BatchPolicy,
    pub(super) on_error: OnError,
    pub(super) ends: bool,
}

/// Why a batch was taken back.
enum AbortReason {
    /// It is not ours any more, or the pipe shall end.
    Cancelled,
    /// The command, or what it wrote.
    Command(String),
    Cluster(TransactionError),
    /// Nothing can go on.
    Fatal(anyhow::Error),
}

impl From<TransactionError> for AbortReason {
    fn from(error: TransactionError) -> Self {
        Self::Cluster(error)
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

/// What changes.
#[derive(Default)]
pub(super) struct State {
    assigned: Partitions,
    /// Partitions that are ours and whose begin is not known yet.
    initializing: BTreeSet<TopicPartition>,
    pending_starts: Option<PendingStarts>,
    consumer: Option<Consumer>,
    has_assignment: bool,
    /// Where partitions ended when this member had none, with `-e`.
    others_end: Option<BTreeMap<TopicPartition, i64>>,
    /// When offsets are committed next that no batch has committed.
    commit_at: Duration,
    /// It has been said that the begin of the new partitions cannot be found for now.
    has_warned: bool,
    has_warned_of_seconds: bool,
    is_over: bool,
}

enum Next {
    Event(MembershipEvent),
    Initialized(anyhow::Result<Vec<Start>>),
    Pulled(Pulled),
    Time,
}

impl Processor<'_> {
    /// Works until everything is done, or somebody wants it to end.
    pub(super) async fn run(mut self) -> anyhow::Result<Exit> {
        let outcome = self.all().await;
        self.state.consumer = None;
        self.commit_positions(|_| true).await;
        self.membership.leave().await;
        outcome.map(|()| self.notices.exit())
    }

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
                Next::Initialized(starts) => self.start_with(starts)?,
                Next::Pulled(pulled) => self.take(pulled)?,
                Next::Time if self.clock.elapsed() >= self.state.commit_at => {
                    self.commit_positions(|_| true).await;
                }
                Next::Time => {}
            }
        }
        Ok(())
    }

    /// With `-e`, whether everything that is ours is done, and what is others' where nothing is; without it, whether nothing
    /// of it can be read on.
    async fn is_done(&mut self) -> anyhow::Result<bool> {
        let state = &mut self.state;
        if !state.has_assignment || !state.initializing.is_empty() || !state.assigned.are_done() {
            return Ok(false);
        }
        if !state.assigned.is_empty() || !self.plan.ends {
            return Ok(!state.assigned.is_empty());
        }
        let options = &self.config.consumer;
        let ends = match state.others_end.take() {
            Some(ends) => ends,
            None => starts::ends_of_all(&self.cluster, &self.subscription, options).await?,
        };
        let is_done = starts::has_reached(&self.group, &ends, options).await?;
        state.others_end = Some(ends);
        Ok(is_done)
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
            pulled = next_event(consumer), if !is_full => Next::Pulled(pulled),
            () = self.clock.wait_until(until) => Next::Time,
        }
    }

    async fn handle_rebalance(&mut self, event: MembershipEvent) -> anyhow::Result<()> {
        match event {
            MembershipEvent::Assigned(partitions) => {
                (self.state.has_assignment, self.state.others_end) = (true, None);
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

    /// Finds out where the new partitions begin, beside everything else: it may have to wait for a transaction to end.
    fn begin(&mut self) {
        let partitions: Vec<TopicPartition> = self.state.initializing.iter().cloned().collect();
        self.state.pending_starts = (!partitions.is_empty()).then(|| {
            let (group, options) = (self.group.clone(), self.config.consumer.clone());
            let ends = self.plan.ends;
            Box::pin(async move { starts::find(&group, &partitions, &options, ends).await }) as PendingStarts
        });
    }

    fn start_with(&mut self, starts: anyhow::Result<Vec<Start>>) -> anyhow::Result<()> {
        match starts {
            Ok(starts) => {
                (self.state.pending_starts, self.state.initializing) = (None, BTreeSet::new());
                self.state.has_warned = false;
                starts.into_iter().for_each(|start| self.state.assigned.add(start));
                self.restart();
            }
            // That took its time already.
            Err(error) if error.downcast_ref::<ClientError>().is_some_and(ClientError::is_retriable) => {
                if !std::mem::replace(&mut self.state.has_warned, true) {
                    self.output.warn(format_args!("{error:#}; retrying"));
                }
                self.begin();
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Reading goes on with what is ours now.
    fn restart(&mut self) {
        // The old one first: it holds connections that the new one uses.
        self.state.consumer = None;
        let assignments = self.state.assigned.assignments();
        if !assignments.is_empty() {
            self.state.consumer = Some(Consumer::start(&self.cluster, &self.config.consumer, assignments));
        }
    }

    fn take(&mut self, pulled: Pulled) -> anyhow::Result<()> {
        self.notices.report(&pulled, self.output);
        let assigned = &mut self.state.assigned;
        match pulled {
            Pulled::Data(fetched) => {
                let about = format!("{}-{}", fetched.topic, fetched.partition);
                let kept = assigned.keep(fetched, self.clock.elapsed());
                kept.map_err(|(offset, error)| {
                    anyhow::anyhow!("{about}: the batch at offset {offset} is corrupt: {error}")
                })?;
            }
            Pulled::Ended(partition) | Pulled::Failed(partition, _) => assigned.ended(&partition),
            Pulled::Jumped { partition, to, .. } => assigned.jumped(&partition, to),
            Pulled::MadeAgain { partition, topic_id } => {
                assigned.restart_for_new_topic(&partition, topic_id);
                self.membership.refresh_topics();
            }
            _ => self.membership.refresh_topics(),
        }
        Ok(())
    }

    /// Commits what was passed without a record in it; in vain where others have the partitions by now.
    async fn commit_positions(&mut self, selected: impl Fn(&TopicPartition) -> bool) {
        let due = self.state.assigned.uncommitted_positions(selected);
        let identity = self.membership.identity();
        if due.is_empty() || !identity.is_member() {
            return;
        }
        let topic_ids = self.state.assigned.topic_ids();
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

    /// One batch: through the command and into the destination, or as if nothing had been.
    async fn batch(&mut self, partition: &TopicPartition) -> anyhow::Result<()> {
        let mut batch =
            self.state.assigned.batch(partition, self.plan.policy.records_max, &self.plan.input_format)?;
        let (input, batch) = (std::mem::take(&mut batch.input), &batch);
        if batch.records == 0 {
            self.state.assigned.advance(partition, batch, false, self.clock.elapsed());
            return Ok(());
        }
        match self.process(partition, batch, input).await {
            Ok(()) => self.state.assigned.advance(partition, batch, true, self.clock.elapsed()),
            Err(reason) => {
                if self.producer.abort().await.is_err() {
                    self.producer.take_over();
                }
                self.handle_abort(partition, batch, reason)?;
            }
        }
        Ok(())
    }

    fn handle_abort(
        &mut self,
        partition: &TopicPartition,
        batch: &Batch,
        reason: AbortReason,
    ) -> anyhow::Result<()> {
        let (first, last) = batch.offsets;
        let (assigned, now) = (&mut self.state.assigned, self.clock.elapsed());
        match reason {
            AbortReason::Cancelled => {}
            AbortReason::Fatal(error) => return Err(error),
            AbortReason::Command(why) => {
                let what = format!("{partition}, offsets {first} to {last}: the command {why}");
                if self.plan.on_error == OnError::Stop {
                    self.notices.fail();
                    self.state.is_over = true;
                    self.output
                        .error(format_args!("{what}; batch aborted: no records or offsets were committed"));
                } else {
                    let pause = assigned.failed(partition, now, |failures| COMMAND_BACKOFF.after(failures));
                    let pause = print_duration(pause);
                    self.output.warn(format_args!("{what}; retrying in {pause}"));
                }
            }
            // Between two generations the group takes nothing; whose the partition is, is said next.
            AbortReason::Cluster(TransactionError::Rebalanced { .. }) => {
                assigned.failed(partition, now, |_| CLUSTER_BACKOFF.first);
            }
            AbortReason::Cluster(error) if error.is_final() => return Err(error.into()),
            AbortReason::Cluster(error) => {
                self.output.warn(format_args!(
                    "{partition}, offsets {first} to {last}: {error}; resuming from the group's committed offset"
                ));
                self.producer.take_over();
                // Whether the batch counts, the group's offsets say.
                assigned.remove(std::slice::from_ref(partition));
                self.state.initializing.insert(partition.clone());
                self.begin();
                self.restart();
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
                    match pending.held.len() > HELD_BYTES_MAX {
                        true => self.send(&mut pending, partition, false).await,
                        false => Ok(()),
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

    /// Sends the whole records of what the command has written.
    async fn send(
        &mut self,
        pending: &mut PendingOutput,
        partition: &TopicPartition,
        is_last: bool,
    ) -> Result<(), AbortReason> {
        if !std::mem::replace(&mut pending.has_begun, true) {
            self.producer.begin().await?;
        }
        let count = i32::try_from(self.producer.partition_count(self.destination)).unwrap_or(i32::MAX);
        let now_ms = self.clock.now_ms();
        let mut at = 0;
        while at < pending.held.len() {
            let (taken, record) = match self.plan.splitter.take(&pending.held[at..], is_last) {
                Take::More => break,
                Take::Skip(taken) => {
                    at += taken;
                    continue;
                }
                Take::Wrong(_, why) => {
                    return Err(AbortReason::Command(format!("wrote a malformed record: {why}")));
                }
                Take::Record(taken, record) => (taken, record),
            };
            if !self.state.has_warned_of_seconds
                && let Some(warning) = record.timestamp_ms.and_then(seconds_warning)
            {
                self.state.has_warned_of_seconds = true;
                self.output.warn(format_args!("the command's output: {warning}"));
            }
            let new = NewRecord {
                // Without a key the order of the source is kept.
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
            if !self.producer.has_room() {
                self.producer.room().await;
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

    /// The batch's records and its offsets count together from now on.
    async fn commit(&mut self, partition: &TopicPartition, batch: &Batch) -> Result<(), AbortReason> {
        // First the name, then the news: a name that is newer than the news would commit for others.
        let identity = self.membership.identity();
        while let Some(event) = self.membership.try_next() {
            self.handle_rebalance(event).await?;
        }
        if !self.state.assigned.has(partition) || self.interrupt.is_set() {
            return Err(AbortReason::Cancelled);
        }
        let (offset, leader_epoch) = batch.next;
        let committed = Committed { offset, leader_epoch, ..Default::default() };
        let offsets = BTreeMap::from([(partition.clone(), committed)]);
        let topic_ids = self.state.assigned.topic_ids();
        self.producer.commit_offsets(&self.group, &identity, &offsets, &topic_ids).await?;
        Ok(self.producer.commit().await?)
    }
}

/// What a command has written, on its way.
#[derive(Default)]
struct PendingOutput {
    has_begun: bool,
    held: Vec<u8>,
    records: u64,
}

/// Where new partitions begin; never where there are none.
async fn await_starts(pending_starts: &mut Option<PendingStarts>) -> anyhow::Result<Vec<Start>> {
    match pending_starts {
        Some(pending_starts) => pending_starts.await,
        None => std::future::pending().await,
    }
}

//! `consume -g`: consumes as a member of a consumer group.
//!
//! Starts at the group's committed offsets, or according to `auto.offset.reset`. Offsets of delivered records
//! are committed every `auto.commit.interval.ms`, before a partition is revoked, and on exit for any reason. `--commit
//! before` commits an offset before its record is written, which gives at-most-once instead of at-least-once delivery.
//! On SIGINT, SIGTERM and SIGHUP the member leaves the group, so that the others take over immediately.

mod commits;
mod ends;
mod positions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use klamm_cli_base::exit::{Exit, StdoutClosed, in_one_line};
use klamm_cli_base::output::{Output, WhenClosed, hint};
use klamm_cli_base::runtime::Runtime;
use klamm_client::admin::EARLIEST;
use klamm_client::{
    ClientConfig, ClientError, Cluster, Committed, CommittedOffsets, ConsumeError, Consumer, ConsumerEvent,
    ConsumerOptions, Fetched, Group, Membership, MembershipEvent, Subscription, Topics,
};
use klamm_protocol::ErrorCode;
use klamm_types::{Clock, Collect as _, TopicName, TopicPartition, random};
use positions::Positions;

use super::CommitWhen;
use super::request::{Joined, Request};
use crate::member::{GroupSession, expiry, membership_failure, next_event, offsets};
use crate::read::PrintError;
use crate::read::interrupt::Interrupt;
use crate::read::notices::Notices;
use crate::read::progress::ReadProgress;
use crate::read::sink::{Progress, Sink};
use crate::read::tombstones;
use crate::read::writer::Pause;

/// The longest time spent writing records before handling rebalances, signals and commits.
const WRITE_SLICE: Duration = Duration::from_millis(500);
/// The delay before retrying a failed lookup of start offsets.
const INITIALIZE_BACKOFF: Duration = Duration::from_secs(1);
/// With `-e`, how often a member without partitions checks whether the others have finished.
const GROUP_PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn run(
    request: &Request<'_>,
    joined: &Joined,
    mut config: ClientConfig,
    sink: &mut Sink,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    request.set_view(&[], sink, output);
    let runtime = Runtime::new(2)?;
    let _inside = runtime.enter();
    let session = runtime.block_on(GroupSession::open(
        request.connection,
        &mut config,
        &joined.id,
        &joined.subscription,
        request.ends,
        output,
    ))?;
    let outcome = run_member(request, joined, &runtime, &session, config, sink, output);
    let closed = runtime.block_on(session.close(outcome.is_err()));
    runtime.shutdown_timeout(Duration::ZERO);
    closed.and(outcome)
}

/// Joins the group, consumes, and leaves.
fn run_member(
    request: &Request<'_>,
    joined: &Joined,
    runtime: &Runtime,
    session: &GroupSession,
    mut config: ClientConfig,
    sink: &mut Sink,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let (subscription, commit) = (joined.subscription.clone(), joined.commit);
    config.group.commits = commit != CommitWhen::Never;
    runtime.block_on(session.check_topics(&subscription))?;
    let interrupt = Interrupt::listen(runtime, true);
    let cluster = session.cluster.clone();
    let group = session.group.clone();
    let membership = Membership::join(
        &group,
        subscription.clone(),
        &config.group,
        &config.consumer.rack,
        &random::id().to_string(),
    );
    let clock = Arc::clone(&cluster.options().clock);
    let commit_from = clock.elapsed() + config.group.commit_interval;
    let mut member = Member {
        runtime,
        notices: Notices::new(&config.client, Some(group.id())),
        retries_forever: session.retries_forever,
        cluster,
        group,
        membership,
        subscription,
        config,
        commit,
        ends: request.ends,
        idle: request.idle,
        idle_since: clock.elapsed(),
        positions: Positions::default(),
        initializing: Vec::new(),
        initialize_at: None,
        uncommitted: BTreeMap::new(),
        consumer: None,
        unprinted: None,
        others_end: None,
        has_assignment: false,
        has_hinted: false,
        progress: ReadProgress::default(),
        commit_from,
        interrupt: Arc::clone(&interrupt),
        clock,
        output,
    };
    member.output.when_closed(WhenClosed::Stop);
    // Records that are already committed must be printed.
    if commit != CommitWhen::Before {
        member.output.stop_waiting_at_signal();
    }
    let outcome = if sink.is_done() { Ok(()) } else { member.read(sink) };
    let exit = member.finish(outcome)?;
    Ok(if interrupt.has_cut_short(request.ends) { Exit::Interrupted } else { exit })
}

enum Next {
    Event(MembershipEvent),
    ConsumerEvent(ConsumerEvent),
    /// The rest of a fetch whose printing was paused.
    Unprinted(Fetched),
    /// A commit is due, or a check of the other members or of stdout.
    Time,
    /// `--idle` has passed.
    Idle,
    Stop,
}

struct Member<'a> {
    runtime: &'a Runtime,
    cluster: Cluster,
    group: Group,
    membership: Membership,
    subscription: Subscription,
    config: ClientConfig,
    commit: CommitWhen,
    ends: bool,
    idle: Option<Duration>,
    /// When the last event arrived.
    idle_since: Duration,
    positions: Positions,
    /// Assigned partitions whose start offset is not known yet, and when to retry the lookup after a failure.
    initializing: Vec<TopicPartition>,
    initialize_at: Option<Duration>,
    /// Offsets whose failed commit has already been reported.
    uncommitted: BTreeMap<TopicPartition, i64>,
    consumer: Option<Consumer>,
    /// The rest of a fetch whose printing was paused.
    unprinted: Option<Fetched>,
    /// With `-e`, the end offsets at the time this member had no partitions.
    others_end: Option<BTreeMap<TopicPartition, i64>>,
    has_assignment: bool,
    /// Whether a person has been told that the command waits.
    has_hinted: bool,
    progress: ReadProgress,
    commit_from: Duration,
    notices: Notices,
    retries_forever: bool,
    interrupt: Arc<Interrupt>,
    clock: Arc<dyn Clock>,
    output: &'a mut Output,
}

impl Member<'_> {
    /// Consumes and prints until a limit is reached or the command is interrupted.
    fn read(&mut self, sink: &mut Sink) -> anyhow::Result<()> {
        loop {
            let next = self.next(sink)?;
            self.membership.start_processing();
            match next {
                Next::Event(event) => self.handle_rebalance(event)?,
                Next::ConsumerEvent(event) => {
                    if !matches!(event, ConsumerEvent::Delayed(..) | ConsumerEvent::Blocked(..)) {
                        self.idle_since = self.clock.elapsed();
                    }
                    self.progress.note_event(&event);
                    self.take(event, sink)?;
                }
                Next::Unprinted(rest) => {
                    self.idle_since = self.clock.elapsed();
                    self.take(ConsumerEvent::Data(rest), sink)?;
                }
                Next::Time => self.check_reader()?,
                Next::Idle if !self.has_assignment => {
                    self.output.error(format_args!(
                        "nothing was read: '--idle' has passed before group {} assigned its partitions; give a longer time",
                        self.group.id()
                    ));
                    return Ok(());
                }
                Next::Idle if !self.ends => {
                    self.warn_of_hidden_at_idle();
                    return Ok(());
                }
                Next::Idle | Next::Stop => return Ok(()),
            }
            if self.initialize_at.is_some_and(|at| self.clock.elapsed() >= at) {
                self.initialize_positions()?;
            }
            if sink.is_done() || self.is_at_end()? {
                return Ok(());
            }
            if self.commit == CommitWhen::After && self.clock.elapsed() >= self.commit_from {
                self.deliver()?;
                self.commit_delivered(|_| true);
                if !self.ends {
                    sink.report_early(self.output);
                }
            }
        }
    }

    fn next(&mut self, sink: &Sink) -> anyhow::Result<Next> {
        if self.interrupt.is_set() {
            return Ok(Next::Stop);
        }
        if let Some(event) = self.membership.try_next() {
            return Ok(Next::Event(event));
        }
        if let Some(rest) = self.unprinted.take() {
            return Ok(Next::Unprinted(rest));
        }
        self.consumer.take_if(|consumer| consumer.is_over());
        if let Some(event) = self.consumer.as_mut().and_then(Consumer::try_next) {
            return Ok(Next::ConsumerEvent(event));
        }
        self.output.flush_all()?;
        self.check_reader()?;
        self.membership.start_waiting();
        let has_uncommitted = self.commit == CommitWhen::After && self.positions.has_uncommitted(|_| true);
        let now = self.clock.elapsed();
        let looks_at_others = self.ends && self.has_assignment && self.positions.is_empty();
        let looks = [
            looks_at_others.then_some(now + GROUP_PROGRESS_INTERVAL),
            has_uncommitted.then_some(self.commit_from),
            self.initialize_at,
        ];
        let until = looks.into_iter().flatten().min();
        let timeout = self.idle.map_or(Duration::MAX, |idle| self.idle_since.saturating_add(idle));
        let may_wait_long = self.has_assignment && !self.ends && self.idle.is_none();
        let pause_at = now + self.progress.pause();
        let Self { runtime, membership, consumer, clock, interrupt, output, has_hinted, progress, .. } = self;
        Ok(runtime.block_on(async {
            tokio::select! {
                biased;
                event = membership.next() => Next::Event(event),
                event = next_event(consumer) => Next::ConsumerEvent(event),
                () = interrupt.wait() => Next::Stop,
                _ = output.closed() => Next::Time,
                () = clock.wait_until(timeout), if timeout != Duration::MAX => Next::Idle,
                () = clock.wait_until(until.unwrap_or(Duration::MAX)) => Next::Time,
                () = clock.wait_until(pause_at), if may_wait_long && !*has_hinted => {
                    *has_hinted = true;
                    sink.renderer.selection.conditions.report_mistakes(output);
                    hint(progress.note_pause());
                    Next::Time
                }
            }
        }))
    }

    /// Fails if stdout was closed, as the next write would.
    fn check_reader(&self) -> anyhow::Result<()> {
        if self.output.is_reader_gone() { Err(StdoutClosed.into()) } else { Ok(()) }
    }

    /// Notes that stdout has accepted the records of `partition` before `position`.
    fn note_read(&mut self, partition: &TopicPartition, position: (i64, i32)) {
        self.positions.read(partition, position);
        if self.commit == CommitWhen::After {
            self.positions.printed(partition, self.output.accepted_bytes());
        }
    }

    fn handle_rebalance(&mut self, event: MembershipEvent) -> anyhow::Result<()> {
        match event {
            MembershipEvent::Assigned(partitions) => {
                self.has_assignment = true;
                self.others_end = None;
                self.initializing.extend(partitions);
                self.initialize_positions()?;
            }
            MembershipEvent::Revoked(partitions) => {
                self.output.flush_all()?;
                if self.commit == CommitWhen::After {
                    self.hand_over(&partitions)?;
                }
                self.drop_partitions(&partitions);
                self.membership.released();
            }
            MembershipEvent::Lost(partitions) => {
                let names: Vec<String> = partitions.iter().map(ToString::to_string).collect();
                let mut warning =
                    format!("group {} has taken {} from this member", self.group.id(), names.join(", "));
                if self.positions.has_uncommitted(|partition| partitions.contains(partition)) {
                    warning += "; records printed since the last commit may be read again";
                }
                self.output.warn(warning);
                self.drop_partitions(&partitions);
            }
            MembershipEvent::Failed(error) => return Err(membership_failure(&self.group, error)),
        }
        Ok(())
    }

    fn drop_partitions(&mut self, partitions: &[TopicPartition]) {
        self.positions.remove(partitions);
        self.initializing.retain(|partition| !partitions.contains(partition));
        self.restart();
    }

    /// Starts reading newly assigned partitions. If their start offsets are unavailable, schedules a retry.
    fn initialize_positions(&mut self) -> anyhow::Result<()> {
        let partitions = std::mem::take(&mut self.initializing);
        let has_warned = self.initialize_at.take().is_some();
        if partitions.is_empty() {
            return Ok(());
        }
        match self.begin(&partitions) {
            Ok(()) => self.restart(),
            Err(error)
                if self.retries_forever && error.downcast_ref().is_some_and(ClientError::is_retriable) =>
            {
                if !has_warned {
                    self.output.warn(format_args!("{}; retrying", in_one_line(&error)));
                }
                self.initializing = partitions;
                self.initialize_at = Some(self.clock.elapsed() + INITIALIZE_BACKOFF);
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Restarts the consumer with the current assignment and positions.
    fn restart(&mut self) {
        // Drop the old consumer first: it holds connections that the new one needs.
        self.consumer = None;
        self.unprinted = None;
        let assignments = self.positions.assignments();
        self.progress.begin_assignments(&assignments, !self.ends);
        if !assignments.is_empty() {
            self.consumer = Some(Consumer::start(&self.cluster, &self.config.consumer, assignments));
        }
    }

    /// Looks up the start offsets of newly assigned partitions and, with `-e`, their end offsets.
    fn begin(&mut self, partitions: &[TopicPartition]) -> anyhow::Result<()> {
        let names: BTreeSet<&str> = partitions.iter().map(|partition| partition.topic.as_str()).collect_set();
        let names: Vec<&str> = names.into_iter().collect();
        let which = Topics::Named { names: &names, create: false };
        let metadata = self.runtime.block_on(self.cluster.metadata(which))?;
        let topic_of = |partition: &TopicPartition| {
            let topic = metadata.topics.get(partition.topic.as_str())?;
            topic.partition(partition.partition).map(|_| topic.id)
        };
        let committed = self.runtime.block_on(self.group.committed(Some(partitions), true))?;
        let mut starts: BTreeMap<TopicPartition, ((i64, i32), Option<i64>)> = BTreeMap::new();
        let mut fresh = Vec::new();
        let mut recreated = Vec::new();
        for partition in partitions {
            match (committed.get(partition), topic_of(partition)) {
                (Some(Ok(found)), _) => {
                    let start = (found.offset, found.leader_epoch);
                    starts.insert(partition.clone(), (start, Some(found.offset)));
                }
                (Some(Err(code)), _) => bail!("{partition}: {} ({})", code.message(), code.name()),
                // Deleted since it was assigned: the consumer waits for it to reappear.
                (None, None) => drop(starts.insert(partition.clone(), ((0, -1), None))),
                (None, Some(id))
                    if self.positions.is_recreated(&partition.topic, id)
                        || self.notices.is_gone(&partition.topic) =>
                {
                    recreated.push(partition.clone());
                }
                (None, Some(_)) => fresh.push(partition.clone()),
            }
        }
        let recovered = self.runtime.block_on(expiry::recover(&self.group, &mut fresh, &metadata));
        for (partition, last) in &recovered {
            starts.insert(partition.clone(), ((last.offset, last.leader_epoch), None));
        }
        for partition in self.check_tombstones(partitions, &committed, &recovered)? {
            starts.entry(partition).and_modify(|(_, committed)| *committed = None);
        }
        // With `--commit before`, a partition that has not been read has no offset either.
        if self.commit == CommitWhen::After || (self.commit == CommitWhen::Before && committed.is_empty()) {
            self.runtime.block_on(expiry::warn_of_possible_expiry(&self.group, &fresh));
        }
        let ConsumerOptions { offset_reset, isolation, .. } = self.config.consumer;
        let mut firsts =
            self.runtime.block_on(offsets::initial(&self.group, &fresh, offset_reset, isolation))?;
        firsts.extend(self.runtime.block_on(offsets::at(&self.cluster, &recreated, EARLIEST, isolation))?);
        starts.extend(firsts.into_iter().map(|(partition, offset)| (partition, ((offset, -1), None))));
        let ends = if self.ends { self.ends_of(partitions)? } else { BTreeMap::new() };
        for (partition, (start, committed)) in starts {
            let topic_id = topic_of(&partition).unwrap_or_default();
            let end = ends.get(&partition).copied();
            self.notices.found(&partition.topic);
            self.positions.add(partition, topic_id, start, committed, end);
        }
        if !recovered.is_empty() {
            self.commit_delivered(|partition| recovered.contains_key(partition));
        }
        Ok(())
    }

    /// See [`tombstones::check_group`].
    fn check_tombstones(
        &self,
        partitions: &[TopicPartition],
        committed: &CommittedOffsets,
        recovered: &BTreeMap<TopicPartition, Committed>,
    ) -> anyhow::Result<BTreeSet<TopicPartition>> {
        let mut offsets = recovered.clone();
        offsets.extend(committed.iter().filter_map(|(it, found)| Some((it.clone(), found.clone().ok()?))));
        self.runtime.block_on(tombstones::check_group(
            &self.group,
            partitions,
            &offsets,
            &self.config.consumer,
        ))
    }

    fn take(&mut self, event: ConsumerEvent, sink: &mut Sink) -> anyhow::Result<()> {
        // It is not an error if a topic that only matched a pattern is deleted.
        if let ConsumerEvent::Failed(partition, _) = &event
            && !self.subscription.topics.contains(partition.topic.as_str())
            && self.is_topic_gone(partition)
        {
            self.positions.remove(std::slice::from_ref(partition));
            return Ok(());
        }
        if let ConsumerEvent::Failed(
            _,
            ConsumeError::Client(error @ ClientError::Offline { is_permanent: true, .. }),
        ) = event
        {
            return Err(error.into());
        }
        self.notices.report(&event, self.output);
        match event {
            ConsumerEvent::Data(fetched) => self.print(fetched, sink)?,
            // The member leaves, so that another can take the partition. With `-e`, it does so after reading the others.
            ConsumerEvent::Failed(..) if !self.ends => return Err(self.output.verdict(Exit::Done).into()),
            ConsumerEvent::Ended(partition) | ConsumerEvent::Failed(partition, _) => {
                self.positions.ended(&partition);
            }
            ConsumerEvent::PositionReset { partition, to, .. } => self.note_read(&partition, (to, -1)),
            ConsumerEvent::TopicRecreated { partition, topic_id } => {
                self.positions.restart_for_new_topic(&partition, topic_id);
                self.membership.refresh_topics();
            }
            _ => self.membership.refresh_topics(),
        }
        Ok(())
    }

    /// Whether the topic that was read has been deleted or recreated, so that its offsets can no longer be committed.
    fn is_topic_gone(&mut self, partition: &TopicPartition) -> bool {
        let which = Topics::Named { names: &[partition.topic.as_str()], create: false };
        let Ok(metadata) = self.runtime.block_on(self.cluster.metadata(which)) else { return false };
        match metadata.topics.get(partition.topic.as_str()) {
            Some(topic) if topic.error != ErrorCode::UnknownTopicOrPartition => {
                let read = self.positions.topic_id(partition);
                topic.error == ErrorCode::None && !read.is_zero() && topic.id != read
            }
            _ => {
                self.notices.deleted(&partition.topic, self.output);
                true
            }
        }
    }

    /// Prints `fetched`, or only its first part, so that a slow reader of stdout does not block a rebalance.
    fn print(&mut self, fetched: Fetched, sink: &mut Sink) -> anyhow::Result<()> {
        let topic = TopicName::new(&fetched.topic)?;
        let partition = TopicPartition::new(topic, fetched.partition);
        if !self.positions.has(&partition) {
            return Ok(());
        }
        if self.commit == CommitWhen::Before {
            let position = sink
                .end_position(&fetched)
                .map_err(|error| self.notices.explain(error, &fetched, self.output))?;
            if !self.commit_ahead(&partition, position) {
                // The partition has probably been reassigned. The membership reports that next; otherwise it is fetched
                // again.
                self.restart();
                return Ok(());
            }
        }
        let until = self.clock.elapsed() + WRITE_SLICE;
        let is_due = || self.interrupt.is_set() || self.clock.elapsed() >= until;
        // Records that are already committed must be printed without pausing.
        let pause: Option<Pause<'_>> = if self.commit == CommitWhen::Before { None } else { Some(&is_due) };
        let mut progress = Progress::default();
        let outcome = sink.print_until(&fetched, self.output, pause, &mut progress);
        if !matches!(outcome, Err(PrintError::Output(_)))
            && let Some(position) = progress.position
        {
            self.note_read(&partition, position);
        }
        outcome.map_err(|error| self.notices.explain(error, &fetched, self.output))?;
        if progress.has_paused
            && let Some((from, _)) = progress.position
        {
            self.unprinted = Some(Fetched { from, ..fetched });
        }
        Ok(())
    }

    /// Commits the records that are delivered and leaves the group, whatever the `outcome`.
    fn finish(mut self, outcome: anyhow::Result<()>) -> anyhow::Result<Exit> {
        self.progress.finish();
        self.consumer = None;
        let flushed = if self.commit == CommitWhen::After {
            let delivered = self.await_last_delivery();
            self.membership.start_processing();
            self.commit_last(self.last_commit_timeout(outcome.is_err()));
            delivered
        } else {
            self.output.flush_all().map_err(Into::into)
        };
        self.runtime.block_on(self.membership.leave());
        StdoutClosed::ignore(outcome)?;
        StdoutClosed::ignore(flushed)?;
        Ok(self.output.verdict(Exit::Done))
    }
}

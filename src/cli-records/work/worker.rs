//! The worker's main loop: fetches as many records as it has free command slots for, and turns exit codes into
//! acknowledgements.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{anyhow, bail};
use klamm_cli_base::exit::{Exit, Signals, in_one_line};
use klamm_cli_base::output::Output;
use klamm_cli_base::render::LogRecord;
use klamm_client::{
    AcknowledgeType, AcquireMode, Acquired, ClientError, ConsumerOptions, OffsetRange, ShareConsumer,
    ShareEvent,
};
use klamm_protocol::ErrorCode;
use klamm_types::{Clock, plural, print_duration};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::end::{self, Unfinished};
use super::expiry::Received;
use super::guard::{DeadLetters, Decision, Guard, Verdict};
use super::job::{self, Delivery, Outcome};
use super::pauses::Pauses;
use super::setup::Queue;
use super::tally::Tally;
use super::{Args, dead_letters};
use crate::program::Input;
use crate::program::failure_message;

/// The exit code that rejects a record.
const REJECT: i32 = 2;
/// A shell's exit codes for a program that cannot be run, and for one that is not found.
const NOT_STARTED: [i32; 2] = [126, 127];
/// With `-e`, a partition with unknown lag is considered finished after this long without a record.
const IDLE_WITHOUT_LAG: Duration = Duration::from_secs(3);
/// Any other partition is abandoned after this long; by then the session and locks of a dead member have expired.
const IDLE_WITH_LAG: Duration = Duration::from_secs(75);

/// The result of a background task.
enum Done {
    Job(Vec<Delivery>, Outcome),
    /// A failed job's pause has elapsed.
    Pause(Delivery),
    Progress(Result<Unfinished, ClientError>),
    /// The number of unfinished jobs, for the guard.
    Backlog(Option<u64>),
}

pub(super) struct Worker<'a> {
    args: &'a Args,
    input: Input,
    queue: Queue,
    consumer: ShareConsumer,
    clock: Arc<dyn Clock>,
    offsets: &'a Received,
    output: &'a mut Output,
    /// Records that are not acknowledged yet. If a new leader redelivers one meanwhile, it is not started twice.
    unacknowledged: BTreeSet<OffsetRange>,
    /// The unacknowledged records that are waiting for a command slot.
    ready: VecDeque<Delivery>,
    tasks: JoinSet<Done>,
    running: u64,
    /// The number of deliveries that may still be started; 0 once the worker is stopping.
    left: u64,
    received: u64,
    /// The number of runs that exited with [`NOT_STARTED`]; `None` once any run has not.
    false_starts: Option<u32>,
    guard: Guard,
    pauses: Pauses,
    /// No command starts before this time.
    resume_at: Duration,
    /// Whether a [`Done::Backlog`] task is in progress.
    is_counting: bool,
    /// The number of records waiting for `--retry-after`.
    pausing: u64,
    tally: Tally,
    /// Terminates the running commands.
    stop: watch::Sender<()>,
    signalled: Option<Exit>,
    /// A signal or a closed stdout has ended the run.
    is_cut_short: bool,
    has_failed: bool,
    has_damage: bool,
}

impl<'a> Worker<'a> {
    pub(super) fn new(
        args: &'a Args,
        input: Input,
        queue: Queue,
        options: &ConsumerOptions,
        offsets: &'a Received,
        output: &'a mut Output,
    ) -> Self {
        let topics = std::slice::from_ref(&args.topic);
        let mut guard = Guard::new(queue.deliveries_max);
        guard.trusts_command = args.allow_all_failures || args.dead_letters.is_some();
        let mut consumer = ShareConsumer::new(&queue.group, topics, options, AcquireMode::RecordLimit);
        if let Some(id) = queue.only_topic {
            consumer.fetch_only(id);
        }
        Self {
            guard,
            pauses: Pauses::new(args.retry_after, args.jobs),
            resume_at: Duration::ZERO,
            is_counting: false,
            pausing: 0,
            tally: Tally::default(),
            args,
            input,
            consumer,
            clock: Arc::clone(queue.group.cluster().clock()),
            queue,
            offsets,
            output,
            unacknowledged: BTreeSet::new(),
            ready: VecDeque::new(),
            tasks: JoinSet::new(),
            running: 0,
            left: args.count.unwrap_or(u64::MAX),
            received: 0,
            false_starts: Some(0),
            stop: watch::Sender::new(()),
            signalled: None,
            is_cut_short: false,
            has_failed: false,
            has_damage: false,
        }
    }

    /// Runs until done. Even after an error, running commands finish and their records are acknowledged.
    pub(super) async fn run(mut self, mut signals: Signals) -> Exit {
        if self.args.exit {
            self.poll_progress();
        }
        while self.left > 0 || self.running > 0 {
            if let Err(error) = self.step(&mut signals).await {
                if !self.has_failed {
                    self.output.error(in_one_line(&error));
                }
                self.left = 0;
                self.has_failed = true;
            }
        }
        tokio::select! {
            exit = self.finish() => exit,
            _ = signals.next() => Exit::Interrupted,
        }
    }

    /// Leaves the group. Jobs that the guard still holds return to the queue.
    async fn finish(mut self) -> Exit {
        if self.guard.is_holding() {
            self.check_dead_letters().await;
            let backlog = end::backlog(self.queue.group.clone(), self.args.topic.clone()).await;
            if self.guard.may_give_up_last(backlog.unwrap_or(0)) {
                self.send_held();
            }
        }
        let program = self.program();
        let must_return = self.guard.is_holding() || !self.guard.returned.is_empty();
        let (unconfirmed, is_uncounted) = if must_return || self.may_archive_unseen() {
            self.consumer.close_uncounted().await
        } else {
            (self.consumer.close().await, false)
        };
        unconfirmed.iter().for_each(|why| self.output.error(why));
        if self.guard.is_holding() {
            self.output.error(self.guard.failure_message(&program));
        }
        if !is_uncounted {
            match self.guard.restore(&self.queue.group, &self.args.topic).await {
                Ok(false) => {}
                Ok(true) => self.output.warn(format_args!(
                    "these brokers count every delivery, so group {} was reset to those jobs; completed jobs after \
                     them will be redelivered",
                    self.args.group
                )),
                Err(error) => {
                    self.output.error(in_one_line(&error));
                    self.has_failed = true;
                }
            }
        }
        if self.args.exit {
            self.output.info(&self.tally);
            if self.is_cut_short && self.signalled != Some(Exit::Interrupted) {
                let backlog = end::backlog(self.queue.group.clone(), self.args.topic.clone()).await;
                self.has_failed |= backlog != Some(0);
            }
        }
        match self.signalled {
            _ if self.has_failed || !unconfirmed.is_empty() => Exit::Failed,
            Some(Exit::Interrupted) => Exit::Interrupted,
            _ if self.has_damage => Exit::Damage,
            _ => Exit::failed_if(self.guard.is_holding() || (self.args.exit && !self.tally.are_all_done())),
        }
    }

    async fn step(&mut self, signals: &mut Signals) -> anyhow::Result<()> {
        let is_paused = self.clock.elapsed() < self.resume_at;
        let slots = if is_paused { 0 } else { self.args.jobs - self.running };
        let room =
            slots.saturating_mul(self.args.batch).min(self.left).saturating_sub(self.ready.len() as u64);
        tokio::select! {
            biased;
            exit = signals.next() => self.handle_signal(exit),
            Some(done) = self.tasks.join_next() => match done? {
                Done::Job(records, outcome) => self.on_job_exit(records, outcome).await?,
                Done::Pause(record) => self.on_pause_end(record),
                Done::Progress(open) => self.on_progress(&open?),
                Done::Backlog(backlog) => self.on_backlog(backlog).await,
            },
            () = self.clock.wait_until(self.resume_at), if is_paused => {}
            event = self.consumer.next(room.try_into().unwrap_or(usize::MAX)) => match event {
                Ok(ShareEvent::Acquired(all)) => all.iter().try_for_each(|acquired| self.take(acquired))?,
                Ok(ShareEvent::Warning(why) | ShareEvent::Unconfirmed(why)) => self.output.warn(why),
                Err(error) if error.code() == Some(ErrorCode::CorruptMessage) => self.stop_at_damage(error),
                Err(error) => return Err(error.into()),
            },
        }
        self.check_last_deliveries().await?;
        self.start_jobs()?;
        if self.only_holds() && !std::mem::replace(&mut self.is_counting, true) {
            let backlog = end::backlog(self.queue.group.clone(), self.args.topic.clone());
            self.tasks.spawn(async move { Done::Backlog(backlog.await) });
        }
        Ok(())
    }

    /// If a last delivery kills this worker, as the earlier ones may have killed others, the broker archives the job.
    async fn check_last_deliveries(&mut self) -> anyhow::Result<()> {
        let Some(last) = self.ready.iter().find(|record| self.guard.is_at_limit(record.count)) else {
            return Ok(());
        };
        let OffsetRange { partition: (_, partition), first, .. } = last.span;
        if self.guard.dead_letters == DeadLetters::Unchecked {
            self.check_dead_letters().await;
        }
        let Some(why) = self.guard.refusal().map(str::to_owned) else { return Ok(()) };
        let records = Vec::from(std::mem::take(&mut self.ready));
        self.abandon(&records);
        bail!(
            "{}-{partition}, offset {first} has one delivery left, and is not run, because no dead letter can be written: {why}. \
             To run it anyway, use '--allow-all-failures'",
            self.args.topic
        )
    }

    fn stop_early(&mut self) {
        self.is_cut_short |= self.left > 0;
        self.left = 0;
    }

    fn handle_signal(&mut self, exit: Exit) {
        self.stop_early();
        if self.signalled.replace(exit).is_some() {
            self.stop.send_replace(());
        } else if self.running > 0 {
            let running = plural(self.running, "command");
            self.output
                .info(format_args!("waiting for {running} to exit; send another signal to terminate them"));
        }
    }

    fn take(&mut self, acquired: &Acquired) -> anyhow::Result<()> {
        self.offsets.add(&acquired.fetched);
        let mut format_error = None;
        let read = self.consumer.read(acquired, &mut |batch, record, span, count| {
            if !self.unacknowledged.insert(span) {
                return;
            }
            self.tally.start(span);
            let mut input = Vec::new();
            let fetched = LogRecord::of(&acquired.fetched, batch, record);
            if let Err(why) = self.input.write(fetched, self.received, &mut input) {
                format_error.get_or_insert((span.first, why));
            }
            self.received += 1;
            let key_and_headers =
                if self.args.batch == 1 { job::key_and_headers(record) } else { BTreeMap::new() };
            self.ready.push_back(Delivery {
                span,
                count,
                timestamp_ms: record.timestamp_ms,
                input,
                key_and_headers,
            });
        });
        let (topic, partition) = (&self.args.topic, acquired.fetched.partition);
        if let Some((offset, why)) = format_error {
            bail!("{topic}-{partition}, offset {offset}: {why}");
        }
        if let Err((offset, error)) = read {
            self.stop_at_damage(format!("{topic}-{partition}, offset {offset}: {error}"));
        }
        Ok(())
    }

    /// The running jobs still end.
    fn stop_at_damage(&mut self, damage: impl Display) {
        self.output.damage(damage);
        self.has_damage = true;
        self.left = 0;
    }

    fn start_jobs(&mut self) -> anyhow::Result<()> {
        let is_paused = self.clock.elapsed() < self.resume_at;
        while self.running < self.args.jobs && self.left > 0 && !self.ready.is_empty() && !is_paused {
            // A last delivery runs alone, so that no record is archived because of another.
            let most = self.args.batch.min(self.left).try_into().unwrap_or(usize::MAX);
            let count = self
                .ready
                .iter()
                .take(most)
                .take_while(|record| !self.guard.is_last(record.count))
                .count()
                .max(1) as u64;
            let records: Vec<Delivery> = self.ready.drain(..count as usize).collect();
            let command = job::start(self.args, &records).map_err(|error| {
                self.abandon(&records);
                anyhow!("{} cannot be started: {error}", self.program())
            })?;
            self.running += 1;
            self.left -= count;
            let stdout = self.output.destination().cloned();
            let clock = Arc::clone(&self.clock);
            let outcome = job::outcome(command, self.args.job_timeout, self.stop.subscribe(), stdout, clock);
            self.tasks.spawn(async move { Done::Job(records, outcome.await) });
        }
        // Release these now, so that other workers need not wait for the running commands.
        if self.left == 0 {
            let records = Vec::from(std::mem::take(&mut self.ready));
            self.abandon(&records);
        }
        Ok(())
    }

    /// Acknowledges a command's records according to its exit status.
    async fn on_job_exit(&mut self, records: Vec<Delivery>, outcome: Outcome) -> anyhow::Result<()> {
        self.running -= 1;
        let ended = match outcome {
            Outcome::Exited(status) => {
                let status = status.inspect_err(|_| self.abandon(&records))?;
                Some((status.code(), failure_message(status)))
            }
            Outcome::TimedOut(limit) => {
                Some((None, Some(format!("timed out after {} (--job-timeout)", print_duration(limit)))))
            }
            Outcome::Stopped => None,
        };
        // With stdout closed, every command that prints would fail regardless of its record.
        let is_unread = self.output.is_reader_gone();
        if is_unread {
            self.stop_early();
        }
        let (Some((code, failure)), Some(first)) =
            (ended.filter(|(_, failure)| failure.is_none() || !is_unread), records.first())
        else {
            self.abandon(&records);
            return Ok(());
        };
        let not_started = code.filter(|code| NOT_STARTED.contains(code));
        self.false_starts = not_started.and(self.false_starts).map(|count| count + 1);
        // A single occurrence may be caused by the record.
        if let (Some(code), Some(2..)) = (not_started, self.false_starts) {
            self.abandon(&records);
            bail!(
                "{} exited with code {code}: it cannot start a program, so every record would fail",
                self.program()
            );
        }
        let failure = failure.map(|failure| self.describe(first, records.len() - 1, &failure));
        let jobs = records.iter().map(|record| (record.span, record.count)).collect();
        if code == Some(0) {
            self.on_success(jobs).await;
            return Ok(());
        }
        let is_final = code == Some(REJECT) || self.guard.is_last(first.count);
        if is_final || matches!(self.guard.dead_letters, DeadLetters::Unchecked | DeadLetters::Unknown(_)) {
            self.check_dead_letters().await;
        }
        if code == Some(REJECT) {
            self.give_up(Verdict { jobs, acknowledge: AcknowledgeType::Reject, failure });
        } else if self.guard.is_last(first.count) {
            self.give_up(Verdict { jobs, acknowledge: AcknowledgeType::Release, failure });
        } else {
            self.retry(records, &failure.unwrap_or_default());
        }
        Ok(())
    }

    async fn on_success(&mut self, jobs: Vec<(OffsetRange, i16)>) {
        self.pauses.failures = 0;
        self.resume_at = Duration::ZERO;
        self.guard.trusts_command = true;
        if self.guard.is_holding() {
            self.check_dead_letters().await;
            if self.guard.may_give_up() {
                self.send_held();
            }
        }
        self.send(Verdict { jobs, acknowledge: AcknowledgeType::Accept, failure: None });
    }

    /// Call it before a job is given up: the topic may have been deleted since the last time.
    async fn check_dead_letters(&mut self) {
        if matches!(self.guard.dead_letters, DeadLetters::Refused(_) | DeadLetters::Waived) {
            return;
        }
        // Meanwhile no lock is renewed.
        let group = self.queue.group.through(self.queue.group.cluster().briefly());
        self.guard.dead_letters = match dead_letters::ensure(self.args, &group, self.output).await {
            Ok(()) => DeadLetters::Ready,
            Err(error) if error.downcast_ref().is_some_and(ClientError::is_transient) => {
                DeadLetters::Unknown(in_one_line(&error))
            }
            Err(error) if self.args.allow_all_failures => {
                self.output.warn(format_args!("failed jobs get no dead letters: {}", in_one_line(&error)));
                DeadLetters::Waived
            }
            Err(error) => DeadLetters::Refused(in_one_line(&error)),
        };
    }

    fn describe(&self, first: &Delivery, others: usize, failure_message: &str) -> String {
        let others = if others > 0 { format!(" and {others} more") } else { String::new() };
        let location =
            format!("{}-{}, offset {}{others}", self.args.topic, first.span.partition.1, first.span.first);
        format!("{location}, delivery {}: {} {failure_message}", first.count, self.program())
    }

    /// Releases records after their pause, or when the worker exits.
    fn retry(&mut self, records: Vec<Delivery>, failure: &str) {
        let count = records.first().map_or(1, |first| first.count);
        let pause = self.pauses.of_job(count);
        if pause.is_zero() || self.left == 0 {
            self.output.warn(format_args!("{failure}; released"));
        } else {
            self.output.warn(format_args!("{failure}; retrying in {}", print_duration(pause)));
        }
        if records.iter().any(|record| record.count == 1) && !self.args.allow_all_failures {
            self.slow_down();
        }
        for record in records {
            let clock = Arc::clone(&self.clock);
            self.pausing += 1;
            self.tasks.spawn(async move {
                clock.wait(pause).await;
                Done::Pause(record)
            });
        }
    }

    /// Counts a new job that has failed.
    fn slow_down(&mut self) {
        self.pauses.failures += 1;
        self.resume_at = self.clock.elapsed() + self.pauses.of_worker();
        if self.args.exit && self.pauses.are_exhausted() && self.left > 0 {
            self.left = 0;
            self.output.error(format_args!(
                "{} in a row have failed, so the rest is left to the next run; '--allow-all-failures' goes on instead",
                plural(self.pauses.failures, "job")
            ));
        }
    }

    fn on_pause_end(&mut self, record: Delivery) {
        self.pausing -= 1;
        if self.may_archive_unseen() {
            self.ready.push_front(Delivery { count: record.count + 1, ..record });
        } else {
            self.decide(record.span, AcknowledgeType::Release);
        }
    }

    /// Whether any release may be a job's last, because the group's limit is unknown. The worker then keeps its jobs between tries.
    fn may_archive_unseen(&self) -> bool {
        self.queue.deliveries_max.is_none() && !self.args.allow_all_failures
    }

    /// Releases records that the command did not process. The worker stops afterward.
    fn abandon(&mut self, records: &[Delivery]) {
        for record in records {
            if self.guard.is_last(record.count) || self.may_archive_unseen() {
                self.guard.returned.push((record.span, record.count));
            } else {
                self.decide(record.span, AcknowledgeType::Release);
            }
        }
    }

    /// Sends an acknowledgement that prevents redelivery, unless the guard holds it.
    fn give_up(&mut self, verdict: Verdict) {
        if self.guard.may_give_up() {
            return self.send(verdict);
        }
        let had_many = self.guard.has_many();
        let was_holding = self.guard.is_holding();
        self.guard.hold(verdict);
        match &self.guard.dead_letters {
            _ if self.left == 0 => {}
            DeadLetters::Refused(why) if !was_holding => {
                self.output.warn(format_args!(
                    "failed jobs stay locked, because they can get no dead letter: {why}"
                ));
            }
            DeadLetters::Ready if !had_many && self.guard.has_many() => {
                self.output.warn("no job has succeeded yet; failed jobs stay locked until one does");
            }
            _ => {}
        }
    }

    fn send_held(&mut self) {
        for verdict in self.guard.take() {
            self.send(verdict);
        }
    }

    fn send(&mut self, Verdict { jobs, acknowledge, failure }: Verdict) {
        let is_last = |count: i16| self.queue.deliveries_max.is_some_and(|most| count >= most);
        if let Some((failure, (_, count))) = failure.zip(jobs.first()) {
            let fate = match acknowledge {
                AcknowledgeType::Reject => "rejected",
                _ if is_last(*count) => "archived (delivery limit reached)",
                _ => "released",
            };
            self.output.warn(format_args!("{failure}; {fate}"));
        }
        for &(span, count) in &jobs {
            self.tally.add(span, acknowledge, is_last(count));
        }
        jobs.into_iter().for_each(|(span, _)| self.decide(span, acknowledge));
    }

    /// Whether the only jobs that the worker has are those held by the guard.
    fn only_holds(&self) -> bool {
        self.running == 0 && self.pausing == 0 && self.ready.is_empty() && self.guard.is_holding()
    }

    async fn on_backlog(&mut self, backlog: Option<u64>) {
        self.is_counting = false;
        if !self.only_holds() {
            return;
        }
        self.check_dead_letters().await;
        match self.guard.decide(backlog, self.consumer.drained_for(), IDLE_WITH_LAG) {
            Decision::Wait => {}
            Decision::Discard => self.send_held(),
            Decision::Stop => self.left = 0,
        }
    }

    fn decide(&mut self, span: OffsetRange, verdict: AcknowledgeType) {
        self.unacknowledged.remove(&span);
        self.consumer.acknowledge(span, verdict);
    }

    fn poll_progress(&mut self) {
        let unfinished = end::unfinished_partitions(self.queue.group.clone(), self.queue.ends.clone());
        self.tasks.spawn(async move { Done::Progress(unfinished.await) });
    }

    fn on_progress(&mut self, open: &Unfinished) {
        let idle = self.consumer.idle_for();
        let unfinished = open.iter().find(|(partition, lag)| {
            lag.is_some()
                || idle < IDLE_WITHOUT_LAG
                || !self.consumer.is_assigned(&self.args.topic, partition.partition)
        });
        match unfinished {
            Some(_) if idle < IDLE_WITH_LAG => return self.poll_progress(),
            Some((partition, _)) => {
                self.output.error(format_args!(
                    "{partition} is not finished: other members hold its records, or a transaction is open"
                ));
                self.has_failed = true;
            }
            None if self.unacknowledged.is_empty() => self.tally.finish_released(),
            None => {}
        }
        self.left = 0;
    }

    fn program(&self) -> String {
        self.args.command.first().map(|word| word.to_string_lossy().into_owned()).unwrap_or_default()
    }
}

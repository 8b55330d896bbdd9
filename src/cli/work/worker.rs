//! The worker's loop: it asks for as many records as it can start commands for, and turns exit codes into verdicts.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{anyhow, bail};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::client::{
    Acknowledge, AcquireMode, Acquired, ClientError, ConsumerOptions, ShareConsumer, ShareEvent, Span,
};
use crate::consume::Look;
use crate::exit::{Exit, Signals};
use crate::output::Output;
use crate::pipe::command::{Said, complaint};
use crate::types::{Clock, print_duration};

use super::Args;
use super::end::{self, Open};
use super::job::{self, Delivery};
use super::setup::Queue;

/// The exit code that rejects.
const REJECT: i32 = 2;
/// A shell's exit codes for a program that cannot be run, and for one that is not found.
const NOT_STARTED: [i32; 2] = [126, 127];
/// With `-e`, a partition whose lag nobody tells counts as finished after so long without a record.
const IDLE_WITHOUT_LAG: Duration = Duration::from_secs(3);
/// And any other after so long: by then the session and the locks of a dead member have run out.
const IDLE_WITH_LAG: Duration = Duration::from_secs(75);

/// What has run beside the loop.
enum Done {
    /// A command; without a status, one that was told to end.
    Job(Vec<Delivery>, Option<io::Result<ExitStatus>>),
    /// `--retry-after` is over.
    Pause(Span),
    Look(Result<Open, ClientError>),
}

pub(super) struct Worker<'a> {
    args: &'a Args,
    look: Look,
    queue: Queue,
    consumer: ShareConsumer,
    clock: Arc<dyn Clock>,
    output: &'a mut Output,
    /// Records without a verdict. One that a new leader delivers meanwhile is not started a second time.
    in_hand: BTreeSet<Span>,
    /// Those of them that wait for a command.
    ready: VecDeque<Delivery>,
    tasks: JoinSet<Done>,
    running: u64,
    /// How many deliveries may still go to a command; 0 once the worker is to end.
    left: u64,
    received: u64,
    /// How many runs have ended with [`NOT_STARTED`], until one has not.
    false_starts: Option<u32>,
    /// Tells the commands to end.
    stop: watch::Sender<()>,
    signalled: Option<Exit>,
    has_failed: bool,
}

impl<'a> Worker<'a> {
    pub(super) fn new(
        args: &'a Args,
        look: Look,
        queue: Queue,
        options: &ConsumerOptions,
        output: &'a mut Output,
    ) -> Self {
        let topics = std::slice::from_ref(&args.topic);
        Self {
            args,
            look,
            consumer: ShareConsumer::new(&queue.group, topics, options, AcquireMode::RecordLimit),
            clock: Arc::clone(queue.group.cluster().clock()),
            queue,
            output,
            in_hand: BTreeSet::new(),
            ready: VecDeque::new(),
            tasks: JoinSet::new(),
            running: 0,
            left: args.count.unwrap_or(u64::MAX),
            received: 0,
            false_starts: Some(0),
            stop: watch::Sender::new(()),
            signalled: None,
            has_failed: false,
        }
    }

    /// Works to the end. After a failure, too, the commands that run come to their end, and their verdicts count.
    pub(super) async fn run(mut self, mut signals: Signals) -> Exit {
        if self.args.exit {
            self.look_for_end();
        }
        while self.left > 0 || self.running > 0 {
            if let Err(error) = self.step(&mut signals).await {
                if !self.has_failed {
                    self.output.error(format_args!("{error:#}"));
                }
                (self.left, self.has_failed) = (0, true);
            }
        }
        let unconfirmed = tokio::select! {
            unconfirmed = self.consumer.close() => unconfirmed,
            _ = signals.next() => return Exit::Interrupted,
        };
        unconfirmed.iter().for_each(|why| self.output.error(why));
        match self.has_failed || !unconfirmed.is_empty() {
            true => Exit::Failed,
            false => self.signalled.unwrap_or(Exit::Done),
        }
    }

    async fn step(&mut self, signals: &mut Signals) -> anyhow::Result<()> {
        let room = (self.args.jobs - self.running).saturating_mul(self.args.batch).min(self.left);
        tokio::select! {
            biased;
            exit = signals.next() => self.heed(exit),
            Some(done) = self.tasks.join_next() => match done? {
                Done::Job(records, status) => self.judge(&records, status)?,
                Done::Pause(span) => self.decide(span, Acknowledge::Release),
                Done::Look(open) => self.judge_end(&open?),
            },
            event = self.consumer.next(room.try_into().unwrap_or(usize::MAX)) => match event? {
                ShareEvent::Acquired(all) => all.iter().try_for_each(|acquired| self.take(acquired))?,
                ShareEvent::Trouble(why) | ShareEvent::Unconfirmed(why) => self.output.warn(why),
            },
        }
        self.start_jobs()
    }

    fn heed(&mut self, exit: Exit) {
        self.left = 0;
        if self.signalled.replace(exit).is_some() {
            self.stop.send_replace(());
        } else if self.running > 0 {
            self.output.say(format_args!(
                "waiting for {} command(s) to end; another signal ends them now",
                self.running
            ));
        }
    }

    fn take(&mut self, acquired: &Acquired) -> anyhow::Result<()> {
        let mut fault = None;
        let read = self.consumer.read(acquired, &mut |batch, record, span, count| {
            if !self.in_hand.insert(span) {
                return;
            }
            let mut input = Vec::new();
            if let Err(why) = self.look.write((&acquired.fetched, batch, record), self.received, &mut input) {
                fault.get_or_insert((span.first, why));
            }
            self.received += 1;
            let key_and_headers =
                if self.args.batch == 1 { job::key_and_headers(record) } else { Vec::new() };
            self.ready.push_back(Delivery {
                span,
                count,
                timestamp_ms: record.timestamp_ms,
                input,
                key_and_headers,
            });
        });
        match fault.or(read.err().map(|(offset, error)| (offset, error.to_string()))) {
            Some((offset, why)) => {
                bail!("{}-{}, offset {offset}: {why}", self.args.topic, acquired.fetched.partition)
            }
            None => Ok(()),
        }
    }

    fn start_jobs(&mut self) -> anyhow::Result<()> {
        while self.running < self.args.jobs && self.left > 0 && !self.ready.is_empty() {
            // A last delivery runs alone: no record is given up for another's fault.
            let most = self.args.batch.min(self.left).try_into().unwrap_or(usize::MAX);
            let count =
                self.ready.iter().take(most).take_while(|record| !self.is_last(record)).count().max(1) as u64;
            let mut records: Vec<Delivery> = self.ready.drain(..count as usize).collect();
            let started = job::start(self.args, &mut records);
            let mut command =
                started.map_err(|error| anyhow!("{} cannot be started: {error}", self.program()))?;
            (self.running, self.left) = (self.running + 1, self.left - count);
            let (mut stop, clock) = (self.stop.subscribe(), Arc::clone(&self.clock));
            self.tasks.spawn(async move {
                tokio::select! {
                    biased;
                    Said::Ended(status) = command.next() => return Done::Job(records, Some(status)),
                    _ = stop.changed() => command.stop(&clock).await,
                }
                Done::Job(records, None)
            });
        }
        // Other workers shall not wait for these until the last command here has ended.
        while self.left == 0
            && let Some(record) = self.ready.pop_front()
        {
            self.decide(record.span, Acknowledge::Release);
        }
        Ok(())
    }

    /// Gives the verdict on a command's records. Those that get none are released at the end.
    fn judge(&mut self, records: &[Delivery], status: Option<io::Result<ExitStatus>>) -> anyhow::Result<()> {
        self.running -= 1;
        let (Some(status), Some(first)) = (status.transpose()?, records.first()) else { return Ok(()) };
        if self.output.reader().is_gone {
            // Every command that prints would fail from now on, through no fault of its record.
            self.left = 0;
            if !status.success() {
                return Ok(());
            }
        }
        let not_started = status.code().filter(|code| NOT_STARTED.contains(code));
        self.false_starts = not_started.and(self.false_starts).map(|count| count + 1);
        // Once may be the record's fault.
        if let (Some(code), Some(2..)) = (not_started, self.false_starts) {
            bail!(
                "{} ended with exit code {code}: it cannot start a program, and every record would fail",
                self.program()
            );
        }
        if let Some(complaint) = complaint(status) {
            self.tell_failure(first, records.len() - 1, &complaint, status.code() == Some(REJECT));
        }
        for record in records {
            match status.code() {
                Some(0) => self.decide(record.span, Acknowledge::Accept),
                Some(REJECT) => self.decide(record.span, Acknowledge::Reject),
                _ if self.is_last(record) => self.decide(record.span, Acknowledge::Release),
                _ => {
                    let (clock, pause, span) = (Arc::clone(&self.clock), self.args.retry_after, record.span);
                    self.tasks.spawn(async move {
                        clock.wait(pause).await;
                        Done::Pause(span)
                    });
                }
            }
        }
        Ok(())
    }

    fn tell_failure(&mut self, first: &Delivery, others: usize, complaint: &str, is_rejected: bool) {
        let fate = match self.args.retry_after {
            _ if is_rejected => "rejected".to_owned(),
            _ if self.is_last(first) => "given up".to_owned(),
            pause if pause.is_zero() || self.left == 0 => "given back".to_owned(),
            pause => format!("another try in {}", print_duration(pause)),
        };
        let others = if others > 0 { format!(" and {others} more") } else { String::new() };
        let place =
            format!("{}-{}, offset {}{others}", self.args.topic, first.span.partition.1, first.span.first);
        self.output.warn(format!(
            "{place}, delivery {}: {} {complaint}; {fate}",
            first.count,
            self.program()
        ));
    }

    fn is_last(&self, record: &Delivery) -> bool {
        self.queue.deliveries_max == Some(record.count)
    }

    fn decide(&mut self, span: Span, verdict: Acknowledge) {
        self.in_hand.remove(&span);
        self.consumer.acknowledge(span, verdict);
    }

    fn look_for_end(&mut self) {
        let look = end::look(self.queue.group.clone(), self.queue.ends.clone());
        self.tasks.spawn(async move { Done::Look(look.await) });
    }

    fn judge_end(&mut self, open: &Open) {
        let idle = self.consumer.idle_for();
        let unfinished = open.iter().find(|(partition, lag)| {
            lag.is_some()
                || idle < IDLE_WITHOUT_LAG
                || !self.consumer.is_assigned(&self.args.topic, partition.partition)
        });
        match unfinished {
            Some(_) if idle < IDLE_WITH_LAG => return self.look_for_end(),
            Some((partition, _)) => self.output.warn(format_args!(
                "{partition} is not finished: other members have its records, or a transaction is open"
            )),
            None => {}
        }
        self.left = 0;
    }

    fn program(&self) -> String {
        self.args.command.first().map(|word| word.to_string_lossy().into_owned()).unwrap_or_default()
    }
}

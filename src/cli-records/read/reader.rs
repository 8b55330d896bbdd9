//! Reading partitions without a group: waits for events, signals and a closed stdout, and gives records to the sink.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::directory::open_directory;
use klamm_cli_base::exit::{Exit, StdoutClosed};
use klamm_cli_base::output::{Output, WhenClosed, reading_spinner};
use klamm_cli_base::runtime::Runtime;
use klamm_client::{Assignment, ClientConfig, ClientError, Consumer, ConsumerEvent, Fetched};
use klamm_directory::Directory;
use klamm_types::{Clock, SystemClock, TopicName, TopicPartition};

use super::gaps;
use super::held::{Added, Held};
use super::interrupt::Interrupt;
use super::notices::{Notices, report_missed};
use super::pipeline::{PIPE_BYTES, Pipeline};
use super::progress::{Direction, ReadProgress};
use super::range::Range;
use super::reads::Reads;
use super::sink::Sink;
use super::source::{Source, Span};
use super::worker::Purpose;

pub(crate) struct Reader<'a> {
    pub(crate) runtime: &'a Runtime,
    pub(crate) source: Source,
    pub(crate) sink: &'a mut Sink,
    pub(crate) output: &'a mut Output,
    pub(crate) notices: Notices,
    pub(super) progress: ReadProgress,
    pub(super) reads: Reads,
    /// Tests records for the sink, where that has to read them itself.
    selecting: Pipeline,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) interrupt: Arc<Interrupt>,
    /// Whether the command ends by itself, as with `-e`.
    pub(crate) has_end: bool,
    /// Reading stops if no record arrives for this long.
    pub(crate) idle: Option<Duration>,
    /// When records were last printed.
    idle_since: Duration,
    /// Partitions that are not read, because they were offline at startup or a cursor does not fit them.
    pub(crate) skipped: Vec<TopicPartition>,
    /// By their ends. `tail` reads some records more than once.
    reported_gaps: BTreeSet<(TopicPartition, i64)>,
}

pub(crate) enum Next {
    Event(ConsumerEvent),
    /// What the caller waits for besides events is due.
    Time,
    Stop,
}

impl Reader<'_> {
    /// Runs `work` on `files`, or else on the cluster or directory. Returns the exit code for what happened while it read.
    pub(crate) fn run(
        connection: &Connection,
        files: Option<Directory>,
        mut config: ClientConfig,
        sink: &mut Sink,
        output: &mut Output,
        work: impl FnOnce(&mut Reader<'_>) -> anyhow::Result<()>,
    ) -> anyhow::Result<Exit> {
        if connection.timeout.is_given {
            config.client.leader_timeout = Some(connection.timeout.time);
        }
        connection.timeout.prolong_retries(&mut config.client);
        config.client.follows_replacement = true;
        config.consumer.retries_forever = !connection.timeout.is_given;
        let clock: Arc<dyn Clock> = SystemClock::new();
        let runtime = Runtime::new(2)?;
        let _inside = runtime.enter();
        let notices = Notices::new(&config.client, None);
        let source = match connection.target()? {
            Target::Cluster(_) => runtime.block_on(Source::cluster(connection, config))?,
            Target::Dir(dir) => {
                let _spinner = reading_spinner();
                let directory = files.map_or_else(|| open_directory(&dir, output), Ok)?;
                directory.keep_looks();
                Source::directory(directory, config.consumer.isolation, Arc::clone(&clock))
            }
        };
        // A cursor is saved at the end, so every request to stop must lead there.
        let interrupt = Interrupt::listen(&runtime, sink.cursor.is_some());
        if sink.cursor.is_some() {
            output.stop_waiting_at_signal();
        } else {
            // A cursor would move past the records that the renderer holds.
            sink.renderer.hold_output();
        }
        if sink.context.is_some() {
            sink.start_prefilter();
            output.grow_pipe(PIPE_BYTES);
        }
        let mut reader = Reader {
            runtime: &runtime,
            source,
            sink,
            output,
            notices,
            progress: ReadProgress::default(),
            reads: Reads::default(),
            selecting: Pipeline::new(Purpose::Select),
            interrupt,
            has_end: false,
            idle: None,
            idle_since: clock.elapsed(),
            clock,
            skipped: Vec::new(),
            reported_gaps: BTreeSet::new(),
        };
        reader.output.when_closed(WhenClosed::Stop);
        let outcome = StdoutClosed::ignore(work(&mut reader));
        reader.progress.finish();
        let flushed = StdoutClosed::ignore(reader.output.flush_all());
        let saved = StdoutClosed::ignore(reader.save_last_cursor());
        let is_interrupted = reader.interrupt.has_cut_short(reader.has_end);
        let exit = if is_interrupted { Exit::Interrupted } else { reader.output.verdict(Exit::Done) };
        runtime.shutdown_timeout(Duration::ZERO);
        outcome?;
        flushed?;
        saved?;
        Ok(exit)
    }

    /// Waits until everything is delivered: the reader of stdout may exit without taking it.
    fn save_last_cursor(&mut self) -> anyhow::Result<()> {
        let Some(cursor) = &mut self.sink.cursor else { return Ok(()) };
        cursor.save_read_time();
        cursor.save_delivered(self.output)?;
        self.runtime.block_on(self.output.await_delivery(&*self.clock))?;
        cursor.save_delivered(self.output)
    }

    /// See [`Source::partitions`].
    pub(crate) fn partitions(
        &self,
        topics: &[TopicName],
        ranges: &[(i32, i32)],
    ) -> anyhow::Result<Vec<TopicPartition>> {
        self.runtime.block_on(self.source.partitions(topics, ranges))
    }

    /// Removes the offline partitions from `partitions`, so that they do not block the others. Returns their errors.
    pub(crate) fn take_offline(
        &self,
        partitions: &mut Vec<TopicPartition>,
    ) -> BTreeMap<TopicPartition, ClientError> {
        let offline = self.runtime.block_on(self.source.offline(partitions));
        partitions.retain(|partition| !offline.contains_key(partition));
        offline
    }

    /// Reports offline partitions as errors, and leaves them out from now on.
    pub(crate) fn skip(&mut self, offline: BTreeMap<TopicPartition, ClientError>) {
        for (partition, error) in offline {
            self.output.error(error);
            self.notices.has_unread = true;
            self.skipped.push(partition);
        }
    }

    /// [`Source::spans`], with a warning for each partition that an open transaction ends early.
    pub(crate) fn spans(
        &mut self,
        partitions: Vec<TopicPartition>,
        range: &Range,
    ) -> anyhow::Result<Vec<Span>> {
        let _spinner = reading_spinner();
        let spans = self.runtime.block_on(self.source.spans(partitions, range))?;
        self.skip_other_times(&spans, false)?;
        self.warn_of_hidden(&spans, range);
        self.progress.begin_spans(&spans);
        Ok(spans)
    }

    /// Like [`Self::spans`], for [`Source::stable_spans`].
    pub(crate) fn stable_spans(
        &mut self,
        partitions: Vec<TopicPartition>,
        range: &Range,
    ) -> anyhow::Result<Vec<Span>> {
        let _spinner = reading_spinner();
        let spans = self.runtime.block_on(self.source.stable_spans(partitions, range))?;
        self.skip_other_times(&spans, true)?;
        self.warn_of_hidden(&spans, range);
        self.progress.begin_spans(&spans);
        Ok(spans)
    }

    fn skip_other_times(&mut self, spans: &[Span], are_stable: bool) -> anyhow::Result<()> {
        // The index leaves out markers, and an audit counts the records that are not selected too.
        let needs_all = self.sink.reading.shows_control || self.sink.tally.is_some();
        let times_ms = self.sink.renderer.selection.times_ms().filter(|_| !needs_all);
        times_ms.map_or(Ok(()), |times_ms| self.source.skip_other_times(spans, are_stable, &times_ms))
    }

    fn warn_of_hidden(&mut self, spans: &[Span], range: &Range) {
        for span in spans.iter().filter(|span| span.has_hidden_records && range.may_reach(span.latest)) {
            self.notices.hidden(&span.partition, span.latest, self.output);
        }
    }

    pub(crate) fn start(&mut self, assignments: Vec<Assignment>) -> anyhow::Result<Consumer> {
        self.reset_idle();
        self.start_part(assignments, Direction::Forward, None)
    }

    /// Starts one of the consumers that read the spans together. `share` is as for [`Source::start_limited`].
    pub(super) fn start_part(
        &mut self,
        assignments: Vec<Assignment>,
        direction: Direction,
        share: Option<i32>,
    ) -> anyhow::Result<Consumer> {
        self.progress.note_consumer(&assignments, direction);
        self.reads.note_consumer(&assignments, direction);
        self.source.start_limited(assignments, share)
    }

    /// Stops `consumer` and returns its remaining events. A directory reports its damage only once, so they must not
    /// be dropped.
    pub(super) fn stop(&self, consumer: &mut Consumer) -> Vec<ConsumerEvent> {
        consumer.close();
        std::iter::from_fn(|| self.runtime.block_on(consumer.next())).collect()
    }

    /// Whether enough records are printed, or a signal has arrived.
    pub(crate) fn is_done(&self) -> bool {
        self.sink.is_done() || self.interrupt.is_set()
    }

    pub(crate) fn next(&mut self, consumer: &mut Consumer) -> anyhow::Result<Next> {
        let ready = self.ready(consumer, Duration::MAX);
        ready.map_or_else(|| self.wait(consumer, Duration::MAX, std::future::pending()), Ok)
    }

    /// The next event if there is one, or [`Next::Time`] from `wake_at` on.
    pub(super) fn ready(&self, consumer: &mut Consumer, wake_at: Duration) -> Option<Next> {
        if self.interrupt.is_set() {
            return Some(Next::Stop);
        }
        if self.clock.elapsed() >= wake_at {
            return Some(Next::Time);
        }
        consumer.try_next().map(Next::Event)
    }

    /// Flushes stdout, and waits for an event. Returns [`Next::Time`] at `wake_at`, or when `woken` resolves.
    pub(super) fn wait(
        &mut self,
        consumer: &mut Consumer,
        wake_at: Duration,
        woken: impl Future<Output = ()>,
    ) -> anyhow::Result<Next> {
        self.output.flush_all()?;
        let idle_at = self.idle.map_or(Duration::MAX, |idle| self.idle_since.saturating_add(idle));
        let Self { runtime, clock, interrupt, output, .. } = self;
        runtime.block_on(async {
            tokio::select! {
                biased;
                event = consumer.next() => Ok(event.map_or(Next::Stop, Next::Event)),
                () = interrupt.wait() => Ok(Next::Stop),
                closed = output.closed() => Err(closed.into()),
                () = clock.wait_until(idle_at), if idle_at != Duration::MAX => Ok(Next::Stop),
                () = clock.wait_until(wake_at), if wake_at != Duration::MAX => Ok(Next::Time),
                () = woken => Ok(Next::Time),
            }
        })
    }

    pub(crate) fn report(&mut self, event: &ConsumerEvent) {
        match event {
            // A cursor accounts for every offset.
            ConsumerEvent::PositionReset { partition, from, to }
                if from < to && self.sink.cursor.is_none() =>
            {
                match self.reads.missed(partition, *from..*to) {
                    Some(offsets) => report_missed(partition, &offsets, self.output),
                    None => self.output.warn(format_args!("{partition}: the log now begins at offset {to}")),
                }
            }
            _ => self.notices.report(event, self.output),
        }
        self.progress.note_event(event);
        self.reads.note_event(event);
        if self.output.is_terminal() {
            // A search that never waits would keep its few matches in the buffer. The last flush reports a failure.
            let _ = self.output.flush_all();
        }
        if let ConsumerEvent::Data(fetched) = event {
            self.reset_idle();
            let mut rest = fetched.clone();
            while let Some(gap) = gaps::first_in(&rest) {
                rest.from = gap.end;
                self.report_gap(fetched, &gap);
            }
        }
    }

    /// Only a cursor takes every such gap for a loss. Other readers report those that a backup lists.
    pub(super) fn report_gap(&mut self, fetched: &Fetched, gap: &std::ops::Range<i64>) {
        let Ok(partition) = fetched.topic_partition() else { return };
        if !self.reported_gaps.insert((partition.clone(), gap.end))
            || !self.runtime.block_on(gaps::is_loss(
                &self.source,
                &partition,
                gap,
                self.sink.cursor.is_some(),
            ))
        {
            return;
        }
        self.output.damage(format_args!(
            "{partition}: the records at offsets {} to {} are lost: a backup did not get them, or a repair has dropped them",
            gap.start,
            gap.end - 1
        ));
    }

    pub(super) fn reset_idle(&mut self) {
        self.idle_since = self.clock.elapsed();
    }

    /// Prints the selected records of `fetched`.
    pub(super) fn print(&mut self, fetched: &Fetched) -> anyhow::Result<()> {
        if self.sink.context.is_some() {
            self.sink.verdicts = self.selecting.select(fetched, self.sink);
        }
        let printed = self.sink.print(fetched, self.output);
        self.sink.verdicts = None;
        printed.map_err(|error| self.notices.explain(error, fetched, self.output))
    }

    pub(super) fn print_oldest_job(&mut self, pipeline: &mut Pipeline) -> anyhow::Result<()> {
        if let Some(rest) = pipeline.write_oldest(self.sink, self.output)? {
            self.print(&rest)?;
        }
        self.reset_idle();
        Ok(())
    }

    /// Adds the selected records of `fetched` to `held`.
    pub(crate) fn hold(&mut self, fetched: &Fetched, held: &mut Held) -> anyhow::Result<Added> {
        if self.sink.context.is_none() && self.sink.tally.is_none() {
            self.sink.verdicts = self.selecting.select(fetched, self.sink);
        }
        let added = self.sink.hold(fetched, held, self.output);
        self.sink.verdicts = None;
        added.map_err(|error| self.notices.explain(error, fetched, self.output))
    }

    /// Prints and removes the oldest records for as long as `is_due` holds.
    pub(crate) fn print_held(
        &mut self,
        held: &mut Held,
        mut is_due: impl FnMut(&Held) -> bool,
    ) -> anyhow::Result<()> {
        while !self.is_done() && is_due(held) {
            let printed = held.with_oldest(|record| {
                let printed = self.sink.print_selected(record, self.output);
                printed.map_err(|error| error.in_partition(record.topic, record.partition))
            });
            let Some(printed) = printed? else { break };
            printed?;
            held.remove_oldest()?;
        }
        Ok(())
    }
}

//! `consume` without a group: reads the partitions and offsets given on the command line.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_cli_base::args::Target;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_cli_base::runtime::Runtime;
use klamm_client::{Assignment, ClientConfig, Consumer, ConsumerEvent, Fetched};
use klamm_types::{Clock, SystemClock, TopicName, TopicPartition, Uuid};

use super::filter::Filter;
use super::pipeline::Pipeline;
use super::print::{Printer, ReportedRecords};
use super::range::Range;
use super::source::{Source, Span, is_among};
use super::tail::Tail;
use super::{Args, Interrupt, Notices, ReadOptions, read_options};

/// How often a following consumer checks its topics for new partitions, and how long it waits for the response.
const METADATA_REFRESH_INTERVAL: Duration = Duration::from_secs(5);
const METADATA_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) fn run(
    args: &Args,
    mut config: ClientConfig,
    printer: &mut Printer,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let clock: Arc<dyn Clock> = SystemClock::new();
    for name in &config.group_only_properties {
        output.warn(format_args!("{name} has no effect without '-g GROUP'"));
    }
    if args.connection.timeout.is_given {
        config.client.leader_timeout = Some(args.connection.timeout.time);
    }
    config.consumer.retries_forever = !args.connection.timeout.is_given;
    let read_options = read_options(args, clock.now_ms())?;
    printer.selection.filters.extend(read_options.range.window().map(Filter::Timestamp));
    if printer.is_done() {
        return Ok(Exit::Done);
    }
    let runtime = Runtime::new(2)?;
    let _inside = runtime.enter();
    let notices = Notices::new(&config.client, None);
    let source = match args.connection.target()? {
        Target::Cluster(list) => runtime.block_on(Source::cluster(&list, config))?,
        Target::Dir(dir) => Source::directory(&dir, config.consumer.isolation, Arc::clone(&clock))?,
    };
    let mut work = Reader {
        runtime: &runtime,
        source,
        interrupt: Interrupt::listen(&runtime, false),
        idle: args.idle,
        idle_since: clock.elapsed(),
        clock,
        notices,
        skipped: Vec::new(),
        output,
    };
    let outcome = work.run(&read_options, printer);
    let flushed = work.output.flush_all();
    let exit = if work.interrupt.is_set() { Exit::Interrupted } else { work.notices.exit() };
    runtime.shutdown_timeout(Duration::ZERO);
    outcome?;
    flushed?;
    Ok(exit)
}

struct Reader<'a> {
    runtime: &'a Runtime,
    source: Source,
    clock: Arc<dyn Clock>,
    interrupt: Arc<Interrupt>,
    idle: Option<Duration>,
    /// When records were last printed.
    idle_since: Duration,
    notices: Notices,
    /// Partitions that were offline at startup and are not read.
    skipped: Vec<TopicPartition>,
    output: &'a mut Output,
}

enum Next {
    ConsumerEvent(ConsumerEvent),
    /// A metadata refresh is due.
    Time,
    Stop,
}

/// The position of each partition; `None` if it has ended or failed.
type Cursors = BTreeMap<TopicPartition, Option<Assignment>>;

impl Reader<'_> {
    fn run(&mut self, read_options: &ReadOptions, printer: &mut Printer) -> anyhow::Result<()> {
        let mut found =
            self.runtime.block_on(self.source.partitions(&read_options.topics, &read_options.partitions))?;
        if let Source::Directory { directory, .. } = &self.source {
            directory.warn_of_remote(&found, self.output)?;
        }
        let mut assignments = self.take_offline(read_options, &mut found);
        if let Some(count) = read_options.tail {
            return self.tail(read_options, &found, count, printer);
        }
        for span in self.runtime.block_on(self.source.spans(found, &read_options.range))? {
            let Span { partition, earliest, latest, start, end, .. } = &span;
            if start < earliest {
                self.output.warn(format_args!(
                    "{partition}: offset {start} is already deleted: the log begins at {earliest}"
                ));
            } else if start > latest {
                anyhow::bail!("{partition}: offset {start} does not exist yet: the log ends at {latest}");
            }
            assignments
                .push(span.assignment(*start.max(earliest), end.or(read_options.ends.then_some(*latest))));
        }
        self.print_all(read_options, assignments, printer)
    }

    /// Removes offline partitions from `found` so that they do not block the others, and reports them as errors. A
    /// consumer that follows from the beginning needs no offsets, so it gets assignments that wait for them instead.
    fn take_offline(
        &mut self,
        read_options: &ReadOptions,
        found: &mut Vec<TopicPartition>,
    ) -> Vec<Assignment> {
        let offline = self.runtime.block_on(self.source.offline(found));
        found.retain(|partition| !offline.contains_key(partition));
        let retries_forever =
            matches!(&self.source, Source::Cluster { options, .. } if options.retries_forever);
        if retries_forever
            && !read_options.ends
            && read_options.tail.is_none()
            && read_options.range == Range::default()
        {
            return offline.into_keys().map(|partition| from_beginning(partition, Uuid::default())).collect();
        }
        for (partition, error) in offline {
            self.output.error(error);
            self.notices.fail();
            self.skipped.push(partition);
        }
        Vec::new()
    }

    /// Prints records until all partitions end, a limit is reached or the command is interrupted.
    fn print_all(
        &mut self,
        read_options: &ReadOptions,
        assignments: Vec<Assignment>,
        printer: &mut Printer,
    ) -> anyhow::Result<()> {
        let mut cursors: Cursors =
            assignments.iter().map(|one| (one.partition.clone(), Some(one.clone()))).collect();
        cursors.extend(self.skipped.iter().map(|partition| (partition.clone(), None)));
        let mut consumer = self.start(assignments)?;
        let mut refresh_at =
            if read_options.ends { Duration::MAX } else { self.clock.elapsed() + METADATA_REFRESH_INTERVAL };
        let mut pipeline = Pipeline::default();
        while !printer.is_done() {
            let ready = self.ready(&mut consumer, refresh_at);
            match &ready {
                None if !pipeline.is_empty() => {
                    self.print_oldest(&mut pipeline, printer)?;
                    continue;
                }
                Some(Next::ConsumerEvent(ConsumerEvent::Data(_))) => {}
                // Messages follow the records that were fetched before them.
                _ => self.print_while(&mut pipeline, printer, |pipeline| !pipeline.is_empty())?,
            }
            match ready.map_or_else(|| self.wait(&mut consumer, refresh_at), Ok)? {
                _ if printer.is_done() => break,
                Next::ConsumerEvent(pulled) => {
                    if let ConsumerEvent::Data(fetched) = &pulled {
                        self.submit(fetched, &mut pipeline, printer)?;
                    }
                    if !read_options.ends && matches!(pulled, ConsumerEvent::TopicRecreated { .. }) {
                        refresh_at = Duration::ZERO;
                    }
                    self.report(&pulled);
                    advance(&mut cursors, pulled);
                }
                Next::Time => {
                    printer.selection.conditions.report_early(self.output);
                    if self.refresh_topics(read_options, &mut cursors) {
                        // Drop the old consumer first: it holds connections that the new one needs.
                        drop(consumer);
                        consumer = self.source.start(cursors.values().flatten().cloned().collect())?;
                    }
                    refresh_at = self.clock.elapsed() + METADATA_REFRESH_INTERVAL;
                }
                Next::Stop => break,
            }
        }
        Ok(())
    }

    fn start(&mut self, assignments: Vec<Assignment>) -> anyhow::Result<Consumer> {
        self.idle_since = self.clock.elapsed();
        self.source.start(assignments)
    }

    fn print(&mut self, fetched: &Fetched, printer: &mut Printer) -> anyhow::Result<()> {
        let printed = printer.print(fetched, self.output);
        printed.map_err(|error| self.notices.explain(error, fetched, self.output))
    }

    fn submit(
        &mut self,
        fetched: &Fetched,
        pipeline: &mut Pipeline,
        printer: &mut Printer,
    ) -> anyhow::Result<()> {
        if !pipeline.submit(fetched, printer) {
            return self.print(fetched, printer);
        }
        self.print_while(pipeline, printer, Pipeline::is_full)
    }

    fn print_while(
        &mut self,
        pipeline: &mut Pipeline,
        printer: &mut Printer,
        condition: fn(&Pipeline) -> bool,
    ) -> anyhow::Result<()> {
        while condition(pipeline) && !printer.is_done() && !self.interrupt.is_set() {
            self.print_oldest(pipeline, printer)?;
        }
        Ok(())
    }

    fn print_oldest(&mut self, pipeline: &mut Pipeline, printer: &mut Printer) -> anyhow::Result<()> {
        if let Some(rest) = pipeline.write_oldest(printer, self.output)? {
            self.print(&rest, printer)?;
        }
        self.idle_since = self.clock.elapsed();
        Ok(())
    }

    fn next(&mut self, consumer: &mut Consumer, refresh_at: Duration) -> anyhow::Result<Next> {
        self.ready(consumer, refresh_at).map_or_else(|| self.wait(consumer, refresh_at), Ok)
    }

    fn ready(&self, consumer: &mut Consumer, refresh_at: Duration) -> Option<Next> {
        if self.interrupt.is_set() {
            return Some(Next::Stop);
        }
        if self.clock.elapsed() >= refresh_at {
            return Some(Next::Time);
        }
        consumer.try_next().map(Next::ConsumerEvent)
    }

    /// Flushes stdout before blocking.
    fn wait(&mut self, consumer: &mut Consumer, refresh_at: Duration) -> anyhow::Result<Next> {
        self.output.flush_all()?;
        let idle_at = self.idle.map_or(Duration::MAX, |idle| self.idle_since.saturating_add(idle));
        let Self { runtime, clock, interrupt, output, .. } = self;
        runtime.block_on(async {
            tokio::select! {
                biased;
                pulled = consumer.next() => Ok(pulled.map_or(Next::Stop, Next::ConsumerEvent)),
                () = interrupt.wait() => Ok(Next::Stop),
                closed = output.closed() => Err(closed.into()),
                () = clock.wait_until(idle_at), if idle_at != Duration::MAX => Ok(Next::Stop),
                () = clock.wait_until(refresh_at), if refresh_at != Duration::MAX => Ok(Next::Time),
            }
        })
    }

    fn report(&mut self, pulled: &ConsumerEvent) {
        self.notices.report(pulled, self.output);
        if matches!(pulled, ConsumerEvent::Data(_)) {
            self.idle_since = self.clock.elapsed();
        }
    }

    /// Adds new partitions, and removes those that a recreated topic no longer has. Returns whether anything changed.
    fn refresh_topics(&mut self, read_options: &ReadOptions, cursors: &mut Cursors) -> bool {
        let Self { runtime, source, clock, .. } = self;
        let topics = runtime.block_on(async {
            tokio::select! {
                topics = source.partition_counts(&read_options.topics) => topics,
                () = clock.wait(METADATA_TIMEOUT) => Vec::new(),
            }
        });
        let mut has_changed = false;
        for (topic, topic_id, count) in topics {
            let before = cursors.len();
            cursors.retain(|partition, cursor| {
                let is_of_another = cursor.as_ref().is_some_and(|cursor| cursor.topic_id != topic_id);
                !(partition.topic == topic && partition.partition >= count && is_of_another)
            });
            has_changed |= cursors.len() < before;
            for number in (0..count).filter(|number| is_among(&read_options.partitions, *number)) {
                let partition = TopicPartition::new(topic.clone(), number);
                cursors.entry(partition.clone()).or_insert_with(|| {
                    has_changed = true;
                    Some(from_beginning(partition, topic_id))
                });
            }
        }
        has_changed
    }

    /// Prints the last `count` records across all partitions, then follows.
    fn tail(
        &mut self,
        read_options: &ReadOptions,
        found: &[TopicPartition],
        count: usize,
        printer: &mut Printer,
    ) -> anyhow::Result<()> {
        let back = Range::before_end(i64::try_from(count).unwrap_or(i64::MAX));
        let spans = self.runtime.block_on(self.source.spans(found.to_vec(), &back))?;
        let (mut tail, mut reported) = (Tail::new(count), ReportedRecords::new());
        let bounds = |span: &Span| (span.partition.clone(), (span.earliest, span.latest));
        let bounds: BTreeMap<_, _> = spans.iter().map(bounds).collect();
        let mut round: Vec<Assignment> =
            spans.iter().map(|span| span.assignment(span.start, Some(span.latest))).collect();
        while !round.is_empty() && !self.interrupt.is_set() {
            tail.begin(round.iter().map(|assignment| assignment.partition.clone()));
            self.collect((&mut tail, &mut reported), round.clone(), printer)?;
            round.retain_mut(|assignment| {
                let &(earliest, latest) = bounds.get(&assignment.partition).unwrap_or(&(0, 0));
                match tail.earlier_start(assignment, earliest, latest) {
                    Some(start) => {
                        assignment.start = start;
                        true
                    }
                    None => false,
                }
            });
        }
        for fetched in tail.into_fetched() {
            self.print(&fetched, printer)?;
        }
        if read_options.ends || printer.is_done() {
            return Ok(());
        }
        self.print_all(
            read_options,
            spans.iter().map(|span| span.assignment(span.latest, None)).collect(),
            printer,
        )
    }

    fn collect(
        &mut self,
        (tail, reported): (&mut Tail, &mut ReportedRecords),
        round: Vec<Assignment>,
        printer: &mut Printer,
    ) -> anyhow::Result<()> {
        let mut consumer = self.start(round)?;
        while let Next::ConsumerEvent(pulled) = self.next(&mut consumer, Duration::MAX)? {
            if let ConsumerEvent::Data(fetched) = &pulled {
                let taken = printer.collect(fetched, (tail, reported), self.output);
                taken.map_err(|error| self.notices.explain(error, fetched, self.output))?;
            }
            self.report(&pulled);
        }
        Ok(())
    }
}

fn from_beginning(partition: TopicPartition, topic_id: Uuid) -> Assignment {
    Assignment { partition, topic_id, start: 0, start_epoch: None, end: None }
}

/// Updates `cursors` so that a new consumer would resume at the current one's position.
fn advance(cursors: &mut Cursors, pulled: ConsumerEvent) {
    let (partition, (start, epoch)) = match pulled {
        ConsumerEvent::Data(fetched) => {
            let Ok(topic) = TopicName::new(&fetched.topic) else { return };
            (TopicPartition::new(topic, fetched.partition), fetched.next_position())
        }
        ConsumerEvent::PositionReset { partition, to, .. } => (partition, (to, -1)),
        ConsumerEvent::TopicRecreated { partition, topic_id } => {
            return drop(cursors.insert(partition.clone(), Some(from_beginning(partition, topic_id))));
        }
        ConsumerEvent::Ended(partition) | ConsumerEvent::Failed(partition, _) => {
            return drop(cursors.insert(partition, None));
        }
        ConsumerEvent::Delayed(..)
        | ConsumerEvent::Warning(..)
        | ConsumerEvent::Damage(..)
        | ConsumerEvent::Failure(..) => return,
    };
    if let Some(Some(cursor)) = cursors.get_mut(&partition) {
        (cursor.start, cursor.start_epoch) = (start, Some(epoch).filter(|epoch| *epoch >= 0));
    }
}

//! `consume` without a group: reads the partitions and offsets given on the command line.

use std::time::Duration;

use klamm_cli_base::directory::Directory;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_client::{Assignment, ClientConfig, ConsumerEvent, Fetched};
use klamm_types::{Clock as _, SystemClock, TopicPartition, Uuid};

use super::{Args, ReadOptions, read_options};
use crate::read::filter::Filter;
use crate::read::held::Order;
use crate::read::pipeline::Pipeline;
use crate::read::range::Range;
use crate::read::reader::{Cursors, Next, Reader, advance, from_beginning};
use crate::read::single::RecordPrinter;
use crate::read::sink::Printer;
use crate::read::source::{Source, Span, is_among};

/// How often a following consumer checks its topics for new partitions, and how long it waits for the response.
const METADATA_REFRESH_INTERVAL: Duration = Duration::from_secs(5);
const METADATA_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) fn run(
    args: &Args,
    files: Option<Directory>,
    config: ClientConfig,
    printer: &mut Printer,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    for name in &config.group_only_properties {
        output.warn(format_args!("{name} has no effect without '-g GROUP'"));
    }
    let read_options = read_options(args, SystemClock::new().now_ms())?;
    printer.selection.filters.extend(read_options.range.window().map(Filter::Timestamp));
    if printer.is_done() {
        return Ok(Exit::Done);
    }
    Reader::run(&args.connection, files, config, output, |reader| {
        reader.idle = args.idle;
        reader.consume(&read_options, printer)
    })
}

impl Reader<'_> {
    fn consume(&mut self, read_options: &ReadOptions, printer: &mut Printer) -> anyhow::Result<()> {
        let mut found =
            self.runtime.block_on(self.source.partitions(&read_options.topics, &read_options.partitions))?;
        let mut assignments = self.take_offline(read_options, &mut found);
        if let Some(count) = read_options.tail {
            return self.tail(read_options, &found, count, printer);
        }
        for span in self.spans(found, &read_options.range)? {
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
        self.skip(offline);
        Vec::new()
    }

    /// Prints records until all partitions end, a limit is reached or the command is interrupted.
    fn print_all(
        &mut self,
        read_options: &ReadOptions,
        assignments: Vec<Assignment>,
        printer: &mut Printer,
    ) -> anyhow::Result<()> {
        let mut cursors = self.cursors(&assignments);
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
            match ready.map_or_else(|| self.wait(&mut consumer, refresh_at, std::future::pending()), Ok)? {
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
        let spans = self.stable_spans(found.to_vec(), &Range::default())?;
        self.print_last(&spans, count, Order::Timestamp, &mut RecordPrinter::new(printer))?;
        if read_options.ends || printer.is_done() {
            return Ok(());
        }
        self.print_all(
            read_options,
            spans.iter().map(|span| span.assignment(span.latest, None)).collect(),
            printer,
        )
    }
}

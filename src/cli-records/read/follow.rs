//! Prints records as they arrive, in a set of partitions that can grow.
//!
//! With a window and several partitions, each record is held for the length of the window, so that an older one that
//! arrives in the meantime is printed first. When partitions are added, the consumer is restarted at its positions.

use std::collections::VecDeque;
use std::time::Duration;

use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::hint;
use klamm_client::{Assignment, Consumer, ConsumerEvent, Fetched};
use klamm_types::suggest;
use tokio::sync::mpsc;

use super::continuity::{self, Continuity};
use super::cursors::Cursors;
use super::discovery::{Discovery, Listing};
use super::gaps;
use super::held::{Held, Order};
use super::merge::HELD_BYTES;
use super::pipeline::Pipeline;
use super::reader::{Next, Reader};
use super::source::marks::CAUSES;
use super::source::{Source, Span, from_beginning};

/// A follower that is never idle prints its first aligned rows after this long.
const HOLD_MAX: Duration = Duration::from_secs(2);

pub(crate) struct Options {
    /// Without it, no partitions are added, except that a directory's consumer adds those of a recreated topic.
    pub(crate) discovery: Option<Discovery>,
    pub(crate) window: Duration,
    /// How often to check whether records were left out, and to save a cursor; zero is after every event.
    pub(crate) report_interval: Duration,
    /// Whether a person is told of the first pause.
    pub(crate) hints_at_waiting: bool,
}

impl Options {
    /// For assignments that all have an end.
    pub(crate) const TO_END: Self = Self {
        discovery: None,
        window: Duration::ZERO,
        report_interval: Duration::MAX,
        hints_at_waiting: false,
    };
}

struct Follower<'a, 'r> {
    reader: &'a mut Reader<'r>,
    options: Options,
    cursors: Cursors,
    /// `None` if all partitions are read up to an end.
    continuity: Option<Continuity>,
    /// At most one of these two has records at any time.
    pipeline: Pipeline,
    held: Held,
    /// For each fetch that is held: when its window ends, and the time of its last record.
    deadlines: VecDeque<(Duration, i64)>,
    report_at: Duration,
    /// When the renderer's held rows are printed.
    release_at: Option<Duration>,
    /// When the last records arrived; `None` from the first pause on.
    quiet_since: Option<Duration>,
    /// Keeps a consumer of no partitions from ending.
    placeholder: Option<mpsc::Sender<ConsumerEvent>>,
}

/// Prints each span from its `start` to its `latest`.
pub(crate) fn print_to_end(reader: &mut Reader<'_>, spans: &[Span]) -> anyhow::Result<()> {
    let assignments = spans.iter().map(|span| span.assignment(span.start, Some(span.latest)));
    print(reader, assignments.collect(), Options::TO_END)
}

/// Prints records until all partitions end, a limit is reached or the command is interrupted.
pub(crate) fn print(
    reader: &mut Reader<'_>,
    assignments: Vec<Assignment>,
    options: Options,
) -> anyhow::Result<()> {
    let follows =
        options.discovery.is_some() || assignments.iter().any(|assignment| assignment.end.is_none());
    reader.progress.begin_assignments(&assignments, follows);
    let mut follower = Follower {
        continuity: follows.then(|| reader.runtime.block_on(Continuity::new(&reader.source, &assignments))),
        cursors: Cursors::new(assignments, &reader.skipped),
        pipeline: Pipeline::default(),
        held: Held::new(Order::Merged, usize::MAX),
        deadlines: VecDeque::new(),
        report_at: reader.clock.elapsed().saturating_add(options.report_interval),
        release_at: follows.then(|| reader.clock.elapsed() + HOLD_MAX),
        quiet_since: follows.then(|| reader.clock.elapsed()),
        placeholder: None,
        options,
        reader,
    };
    let mut consumer = follower.start()?;
    while !follower.reader.sink.is_done() {
        match follower.next(&mut consumer)? {
            Next::Event(event) => follower.handle(event)?,
            Next::Time => follower.print_due()?,
            Next::Stop => break,
        }
        if let Some(listing) = follower.options.discovery.as_mut().and_then(Discovery::take_listing) {
            follower.adopt(&listing, &mut consumer)?;
        }
    }
    follower.print_all()
}

impl Follower<'_, '_> {
    fn start(&mut self) -> anyhow::Result<Consumer> {
        if self.options.discovery.is_some() {
            if let Source::Directory { directory, .. } = &self.reader.source {
                let events = self.cursors.check_against(directory)?;
                events.into_iter().try_for_each(|event| self.handle(event))?;
            }
            if self.cursors.len() == 0 {
                let (placeholder, never) = mpsc::channel(1);
                self.placeholder = Some(placeholder);
                return Ok(Consumer::from_channel(never, 1));
            }
        }
        let assignments = self.cursors.assignments();
        if let Some(cursor) = &mut self.reader.sink.cursor {
            assignments.iter().for_each(|assignment| cursor.begin(assignment));
        }
        self.reader.start(assignments)
    }

    /// Writes the output of the pipeline's oldest job instead of waiting, and then returns [`Next::Time`].
    fn next(&mut self, consumer: &mut Consumer) -> anyhow::Result<Next> {
        let now = self.reader.clock.elapsed();
        if now >= self.report_at {
            self.reader.sink.report_early(self.reader.output);
            // After a suspension, the broker may still be out of reach. The check is repeated before the next records.
            if let Err(error) = self.check_pause()
                && error.is::<Exit>()
            {
                return Err(error);
            }
            if let Some(cursor) = &mut self.reader.sink.cursor {
                cursor.save_delivered(self.reader.output)?;
            }
            self.report_at = now.saturating_add(self.options.report_interval);
        }
        let mut wake_at = self.deadlines.front().map_or(Duration::MAX, |(at, _)| *at);
        if self.report_at > now {
            wake_at = wake_at.min(self.report_at);
        }
        let pause_at = self.quiet_since.map(|since| since + self.reader.progress.pause());
        if pause_at.is_some_and(|at| at <= now) && self.pipeline.is_empty() {
            // An event that is ready shows that the time went into printing.
            if let Some(next) = self.reader.ready(consumer, Duration::MAX) {
                return Ok(next);
            }
            self.quiet_since = None;
            let waiting_hint = self.reader.progress.note_pause();
            self.release()?;
            self.reader.sink.renderer.selection.conditions.report_mistakes(self.reader.output);
            if self.options.hints_at_waiting {
                hint(waiting_hint);
            }
        } else if self.release_at.is_some_and(|at| at <= now) {
            self.release()?;
        }
        wake_at = [pause_at, self.release_at]
            .into_iter()
            .flatten()
            .filter(|at| *at > now)
            .fold(wake_at, Duration::min);
        match self.reader.ready(consumer, wake_at) {
            Some(next) => Ok(next),
            None if !self.pipeline.is_empty() => {
                self.reader.print_oldest_job(&mut self.pipeline).map(|()| Next::Time)
            }
            None => self.reader.wait(consumer, wake_at, Discovery::changed(self.options.discovery.as_ref())),
        }
    }

    fn release(&mut self) -> std::io::Result<()> {
        self.release_at = None;
        self.reader.sink.renderer.release_output(self.reader.output)?;
        self.reader.output.flush_all()
    }

    fn handle(&mut self, event: ConsumerEvent) -> anyhow::Result<()> {
        match &event {
            ConsumerEvent::Data(fetched) => {
                self.check_pause()?;
                self.check_continuity(fetched)?;
                self.take_around_gaps(fetched)?;
                self.quiet_since = self.quiet_since.map(|_| self.reader.clock.elapsed());
            }
            // A message follows the records that arrived before it, and offsets may begin again after it.
            _ => self.print_all()?,
        }
        // What lies beyond the last record of `-c` does not count.
        if self.reader.sink.is_done() {
            return Ok(());
        }
        if let (ConsumerEvent::TopicRecreated { .. }, Some(discovery)) = (&event, &self.options.discovery) {
            discovery.refresh();
        }
        self.reader.report(&event);
        match (&event, &mut self.reader.sink.cursor) {
            (ConsumerEvent::PositionReset { partition, to, .. }, Some(cursor)) => {
                cursor.jump(partition, *to);
            }
            (ConsumerEvent::TopicRecreated { partition, topic_id }, Some(cursor)) => {
                cursor.begin(&from_beginning(partition.clone(), *topic_id));
            }
            _ => {}
        }
        if let ConsumerEvent::PositionReset { partition, .. }
        | ConsumerEvent::TopicRecreated { partition, .. } = &event
            && let Some(context) = &mut self.reader.sink.context
        {
            context.forget(partition.topic.as_str(), partition.partition);
        }
        self.continuity.iter_mut().for_each(|continuity| continuity.note_event(&event));
        self.cursors.advance(event);
        Ok(())
    }

    fn check_pause(&mut self) -> anyhow::Result<()> {
        let Reader { runtime, source, sink, .. } = &mut *self.reader;
        match &mut sink.cursor {
            Some(cursor) => runtime.block_on(cursor.check_pause(source)),
            None => Ok(()),
        }
    }

    /// Ends the command if `fetched` is from another log than the records before it.
    fn check_continuity(&mut self, fetched: &Fetched) -> anyhow::Result<()> {
        let Some(continuity) = &mut self.continuity else { return Ok(()) };
        let Reader { runtime, source, clock, .. } = &*self.reader;
        let partition = fetched.topic_partition()?;
        let doubt = continuity.doubt(
            &partition,
            fetched,
            matches!(source, Source::Directory { .. }),
            clock.elapsed(),
        );
        let Some(mismatch) =
            doubt.and_then(|mark| runtime.block_on(continuity::check(source, &partition, mark)))
        else {
            continuity.note_data(partition, fetched, clock.elapsed());
            return Ok(());
        };
        self.print_all()?;
        self.reader.output.damage(format_args!(
            "{partition}: {mismatch}, {CAUSES}, so new records before offset {} were not printed; read it \
             again from an earlier offset, as with {}",
            fetched.from,
            suggest!("consume {}:{} -o OFFSET", partition.topic, partition.partition)
        ));
        Err(Exit::Damage.into())
    }

    /// A gap is reported in its place, and only if `-c` gets that far.
    fn take_around_gaps(&mut self, fetched: &Fetched) -> anyhow::Result<()> {
        let mut rest = fetched.clone();
        while let Some(gap) = gaps::first_in(&rest) {
            self.take(&Fetched { end: gap.start, ..rest.clone() })?;
            self.print_all()?;
            if self.reader.is_done() {
                return Ok(());
            }
            self.reader.report_gap(fetched, &gap);
            rest.from = gap.end;
        }
        self.take(&rest)
    }

    fn take(&mut self, fetched: &Fetched) -> anyhow::Result<()> {
        if self.pipeline.is_empty() && self.reader.sink.count_batches(fetched) {
            return Ok(());
        }
        if self.cursors.len() == 1 || self.options.window.is_zero() {
            if !self.pipeline.submit(fetched, self.reader.sink) {
                return self.reader.print(fetched);
            }
            return self.print_jobs_while(Pipeline::is_full);
        }
        let added = self.reader.hold(fetched, &mut self.held)?;
        if let Some(reached_ms) = added.reached_ms.filter(|_| added.selected > 0) {
            let due_at = self.reader.clock.elapsed().saturating_add(self.options.window);
            self.deadlines.push_back((due_at, reached_ms));
        }
        self.reader.print_held(&mut self.held, |held| held.bytes() > HELD_BYTES)
    }

    /// Prints the records whose window has ended, and all that are older.
    fn print_due(&mut self) -> anyhow::Result<()> {
        let now = self.reader.clock.elapsed();
        let due = self.deadlines.partition_point(|(at, _)| *at <= now);
        let until_ms = self.deadlines.drain(..due).map(|(_, reached_ms)| reached_ms).max();
        let is_due = |held: &Held| held.oldest().is_some_and(|rank| Some(rank.time_ms) <= until_ms);
        self.reader.print_held(&mut self.held, is_due)
    }

    fn print_all(&mut self) -> anyhow::Result<()> {
        self.print_jobs_while(|pipeline| !pipeline.is_empty())?;
        self.deadlines.clear();
        self.reader.print_held(&mut self.held, |_| true)
    }

    fn print_jobs_while(&mut self, condition: fn(&Pipeline) -> bool) -> anyhow::Result<()> {
        while condition(&self.pipeline) && !self.reader.is_done() {
            self.reader.print_oldest_job(&mut self.pipeline)?;
        }
        Ok(())
    }

    /// Adds the new partitions of `listing`, and removes those that a recreated topic no longer has.
    fn adopt(&mut self, listing: &Listing, consumer: &mut Consumer) -> anyhow::Result<()> {
        let obsolete = self.cursors.obsolete(listing);
        if obsolete.is_empty() && self.cursors.has_all(listing) {
            return Ok(());
        }
        for event in self.reader.stop(consumer) {
            self.handle(event)?;
        }
        self.print_all()?;
        self.cursors.remove(&obsolete);
        self.cursors.add_new(listing);
        self.reader.source.refresh()?;
        *consumer = self.start()?;
        Ok(())
    }
}

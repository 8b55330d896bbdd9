//! Prints the existing records of several partitions in order of time, in bounded memory.
//!
//! A record is printed once every unfinished partition has been read up to its time. Partitions that are far ahead of
//! the others are paused, by restarting the consumer without them. Only if even one batch of each partition exceeds the
//! memory limit are records printed early, which is an error.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use klamm_client::{Assignment, Consumer, ConsumerEvent, Fetched};
use klamm_types::Collect as _;

use super::gaps;
use super::held::{Held, Order, PartitionId, id_of};
use super::pipeline::{Outcome, PIPE_BYTES, Pipeline};
use super::progress::Direction;
use super::reader::{Next, Reader};
use super::rendered::{Lines, Rendered};
use super::source::Span;
use super::worker::Purpose;

/// Beyond this much memory for held records, partitions are paused.
pub(super) const HELD_BYTES: usize = 16 << 20;
/// Beyond this much, records are printed even if older ones may follow.
const HELD_BYTES_MAX: usize = 1 << 30;
/// With a smaller share for each partition, the consumer would be restarted for every few. All have at most the second limit.
const SHARE_BYTES_MIN: usize = 64 << 10;
const SHARES_BYTES_MAX: usize = 64 << 20;
const READ_BYTES_MIN: usize = 16 << 10;

struct Merge {
    waiting: Waiting,
    /// It renders the output that waits, or that of an only partition.
    pipeline: Pipeline,
    partitions: BTreeMap<PartitionId, Partition>,
    /// The unfinished partitions, by the time up to which they have been read.
    unfinished: BTreeSet<(i64, PartitionId)>,
    /// The memory use at which the consumer is restarted next.
    restart_bytes: usize,
    has_overflowed: bool,
}

/// What has been read and not printed.
enum Waiting {
    Records(Box<Held>),
    Output(Rendered),
}

struct Partition {
    /// Its start is the next offset.
    assignment: Assignment,
    reached_ms: i64,
    is_paused: bool,
    has_failed: bool,
}

/// Prints each span from its `start` to its `latest`.
pub(crate) fn print_all(reader: &mut Reader<'_>, spans: &[Span]) -> anyhow::Result<()> {
    print(reader, spans).map(drop)
}

/// Prints what `spans` have so far, and moves each start behind that. Removes those that cannot be read on.
pub(crate) fn print_existing(reader: &mut Reader<'_>, spans: &mut Vec<Span>) -> anyhow::Result<()> {
    let existing =
        |span: &Span| Span { latest: span.latest.min(span.end.unwrap_or(i64::MAX)), ..span.clone() };
    if reader.sink.tally.is_none() {
        reader.sink.start_prefilter();
    }
    let partitions = print(reader, &Vec::from_iter(spans.iter().map(existing)))?;
    spans.retain_mut(|span| {
        let Some(partition) = partitions.get(&id_of(&span.partition)) else { return true };
        span.start = partition.assignment.start;
        if partition.has_failed {
            reader.skipped.push(span.partition.clone());
        }
        !partition.has_failed
    });
    Ok(())
}

fn print(reader: &mut Reader<'_>, spans: &[Span]) -> anyhow::Result<BTreeMap<PartitionId, Partition>> {
    let mut merge = Merge::new(spans, reader);
    let mut consumer = merge.start(reader)?;
    while !reader.is_done() {
        let Some((_, slowest)) = merge.unfinished.first() else { break };
        if merge.partitions.get(slowest).is_some_and(|it| it.is_paused)
            || merge.waiting.bytes() > merge.restart_bytes
        {
            for event in reader.stop(&mut consumer) {
                merge.handle(&event, reader)?;
            }
            merge.finish_all_jobs(reader)?;
            consumer = merge.start(reader)?;
            continue;
        }
        match reader.ready(&mut consumer, Duration::MAX) {
            Some(Next::Event(event)) => merge.handle(&event, reader)?,
            Some(_) => break,
            None if !merge.pipeline.is_empty() => merge.finish_job(reader)?,
            None => {
                let Next::Event(event) = reader.next(&mut consumer)? else { break };
                merge.handle(&event, reader)?;
            }
        }
    }
    merge.finish_all_jobs(reader)?;
    merge.waiting.print_while(reader, |_, _| true)?;
    Ok(merge.partitions)
}

impl Waiting {
    fn bytes(&self) -> usize {
        match self {
            Self::Records(held) => held.bytes(),
            Self::Output(rendered) => rendered.bytes(),
        }
    }

    fn bytes_of(&self, partition_id: &PartitionId) -> usize {
        match self {
            Self::Records(held) => held.bytes_of(partition_id),
            Self::Output(rendered) => rendered.bytes_of(partition_id),
        }
    }

    /// `is_due` gets the time and the partition of the oldest record, and the memory in use.
    fn print_while(
        &mut self,
        reader: &mut Reader<'_>,
        is_due: impl Fn((i64, &PartitionId), usize) -> bool,
    ) -> anyhow::Result<()> {
        match self {
            Self::Records(held) => reader.print_held(held, |held| {
                held.oldest().is_some_and(|rank| is_due((rank.time_ms, &rank.partition_id), held.bytes()))
            }),
            Self::Output(_) if reader.is_done() => Ok(()),
            Self::Output(rendered) => reader.sink.print_rendered(rendered, reader.output, |rendered| {
                rendered.oldest().is_some_and(|oldest| is_due(oldest, rendered.bytes()))
            }),
        }
    }
}

impl Merge {
    fn new(spans: &[Span], reader: &mut Reader<'_>) -> Self {
        let partition = |span: &Span| {
            let assignment = span.assignment(span.start, Some(span.latest));
            (
                id_of(&span.partition),
                Partition { assignment, reached_ms: i64::MIN, is_paused: false, has_failed: false },
            )
        };
        let partitions = spans.iter().filter(|span| span.start < span.latest).map(partition).collect_map();
        let unfinished = partitions.keys().map(|partition_id| (i64::MIN, partition_id.clone())).collect_set();
        let (waiting, purpose) = if partitions.len() > 1 && reader.sink.can_render_ahead() {
            reader.output.grow_pipe(PIPE_BYTES);
            (Waiting::Output(Rendered::new(partitions.keys().cloned())), Purpose::Merge)
        } else {
            (Waiting::Records(Box::new(Held::new(Order::Merged, usize::MAX))), Purpose::Print)
        };
        Self {
            waiting,
            pipeline: Pipeline::new(purpose),
            partitions,
            unfinished,
            restart_bytes: HELD_BYTES,
            has_overflowed: false,
        }
    }

    /// Starts reading the partitions that have no more than their share of the memory, and the one that the others
    /// wait for.
    fn start(&mut self, reader: &mut Reader<'_>) -> anyhow::Result<Consumer> {
        let count = self.unfinished.len().max(1);
        let shares = (count * SHARE_BYTES_MIN).clamp(HELD_BYTES / 2, SHARES_BYTES_MAX);
        let share = shares / count;
        let mut assignments = Vec::new();
        for (position, (_, partition_id)) in self.unfinished.iter().enumerate() {
            let Some(partition) = self.partitions.get_mut(partition_id) else { continue };
            partition.is_paused = position > 0 && self.waiting.bytes_of(partition_id) > share;
            assignments.extend((!partition.is_paused).then(|| partition.assignment.clone()));
        }
        self.restart_bytes = shares + shares.max(self.waiting.bytes());
        let read_bytes = i32::try_from((share / 2).max(READ_BYTES_MIN))?;
        reader.start_part(assignments, Direction::Forward, Some(read_bytes))
    }

    fn handle(&mut self, event: &ConsumerEvent, reader: &mut Reader<'_>) -> anyhow::Result<()> {
        // A message follows the records that arrived before it, and is left out if `-c` ends with one of them.
        let may_report = !matches!(event, ConsumerEvent::Data(fetched) if gaps::first_in(fetched).is_none());
        if may_report {
            self.finish_all_jobs(reader)?;
            if reader.sink.is_done() {
                return Ok(());
            }
        }
        match event {
            ConsumerEvent::Data(fetched) => {
                self.take(fetched, reader)?;
                if may_report {
                    self.finish_all_jobs(reader)?;
                }
            }
            ConsumerEvent::PositionReset { partition, to, .. } => self.advance(&id_of(partition), *to),
            ConsumerEvent::Ended(partition) | ConsumerEvent::Failed(partition, _) => {
                let partition_id = id_of(partition);
                if let Some(partition) = self.partitions.get_mut(&partition_id) {
                    partition.has_failed = matches!(event, ConsumerEvent::Failed(..));
                    self.unfinished.remove(&(partition.reached_ms, partition_id));
                }
            }
            _ => {}
        }
        self.print_due(reader)?;
        reader.report(event);
        Ok(())
    }

    fn take(&mut self, fetched: &Fetched, reader: &mut Reader<'_>) -> anyhow::Result<()> {
        let partition_id = (Arc::clone(&fetched.topic), fetched.partition);
        self.advance(&partition_id, fetched.next_position().0);
        let Waiting::Records(held) = &mut self.waiting else {
            if !self.pipeline.submit(fetched, reader.sink) {
                self.render(fetched, reader)?;
            }
            return self.finish_jobs(reader, Pipeline::is_full);
        };
        if self.partitions.len() == 1 {
            if !self.pipeline.submit(fetched, reader.sink) {
                return reader.print(fetched);
            }
            return self.finish_jobs(reader, Pipeline::is_full);
        }
        let reached_ms = reader.hold(fetched, held)?.reached_ms;
        self.note_time(partition_id, reached_ms);
        Ok(())
    }

    fn finish_all_jobs(&mut self, reader: &mut Reader<'_>) -> anyhow::Result<()> {
        self.finish_jobs(reader, |pipeline| !pipeline.is_empty())
    }

    fn finish_jobs(&mut self, reader: &mut Reader<'_>, is_due: fn(&Pipeline) -> bool) -> anyhow::Result<()> {
        while is_due(&self.pipeline) && !reader.is_done() {
            self.finish_job(reader)?;
        }
        Ok(())
    }

    fn finish_job(&mut self, reader: &mut Reader<'_>) -> anyhow::Result<()> {
        if matches!(self.waiting, Waiting::Records(_)) {
            return reader.print_oldest_job(&mut self.pipeline);
        }
        let Some(Outcome { job, lines, rest_from }) = self.pipeline.take_oldest(reader.sink) else {
            return Ok(());
        };
        for lines in lines {
            self.add(&job, lines);
        }
        if let Some(from) = rest_from {
            self.render(&Fetched { from, ..job }, reader)?;
        }
        reader.reset_idle();
        self.print_due(reader)
    }

    fn render(&mut self, fetched: &Fetched, reader: &mut Reader<'_>) -> anyhow::Result<()> {
        let lines = reader.sink.render(fetched, reader.output);
        self.add(fetched, lines.map_err(|error| reader.notices.explain(error, fetched, reader.output))?);
        Ok(())
    }

    fn add(&mut self, fetched: &Fetched, lines: Lines) {
        let Waiting::Output(rendered) = &mut self.waiting else { return };
        let partition_id = (Arc::clone(&fetched.topic), fetched.partition);
        let reached_ms = rendered.add(&partition_id, lines);
        for lines in rendered.spent.drain(..) {
            self.pipeline.recycle(lines);
        }
        self.note_time(partition_id, reached_ms);
    }

    /// Prints the records that no unread one can precede, and any that exceed the memory.
    fn print_due(&mut self, reader: &mut Reader<'_>) -> anyhow::Result<()> {
        let slowest = self.unfinished.first().map(|(time_ms, partition_id)| (*time_ms, partition_id));
        self.waiting.print_while(reader, |oldest, _| slowest.is_none_or(|slowest| oldest <= slowest))?;
        if self.waiting.bytes() <= HELD_BYTES_MAX || reader.is_done() {
            return Ok(());
        }
        if !std::mem::replace(&mut self.has_overflowed, true) {
            reader.output.error(
                "one batch of each partition takes over 1 GiB, so the records are not merged exactly by time; read fewer \
                 partitions at once with '-p'",
            );
        }
        self.waiting.print_while(reader, |_, bytes| bytes > HELD_BYTES_MAX)
    }

    fn advance(&mut self, partition_id: &PartitionId, offset: i64) {
        let Some(Partition { assignment, .. }) = self.partitions.get_mut(partition_id) else { return };
        assignment.start = assignment.end.map_or(offset, |end| offset.min(end));
    }

    /// Notes the time up to which a partition has been read, if that is known.
    fn note_time(&mut self, partition_id: PartitionId, reached_ms: Option<i64>) {
        let Some((partition, reached_ms)) = self.partitions.get_mut(&partition_id).zip(reached_ms) else {
            return;
        };
        self.unfinished.remove(&(partition.reached_ms, partition_id.clone()));
        self.unfinished.insert((reached_ms, partition_id));
        partition.reached_ms = reached_ms;
    }
}

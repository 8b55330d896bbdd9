//! Prints the existing records of several partitions in order of time, in bounded memory.
//!
//! A record is printed once every unfinished partition has been read up to its time. Partitions that are far ahead of
//! the others are paused, by restarting the consumer without them. Only if even one batch of each partition exceeds the
//! memory limit are records printed early, which is an error.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_client::{Assignment, Consumer, ConsumerEvent};

use super::held::{Held, Order, PartitionId, id_of};
use super::progress::Direction;
use super::reader::{Next, Reader};
use super::source::Span;

/// Beyond this much memory for held records, partitions are paused.
pub(super) const HELD_BYTES: usize = 16 << 20;
/// Beyond this much, records are printed even if older ones may follow.
const HELD_BYTES_MAX: usize = 1 << 30;
const READ_BYTES_MIN: usize = 16 << 10;

struct Merge {
    held: Held,
    partitions: BTreeMap<PartitionId, Partition>,
    /// The unfinished partitions, by the time up to which they have been read.
    unfinished: BTreeSet<(i64, PartitionId)>,
    /// The memory use at which the consumer is restarted next.
    restart_bytes: usize,
    has_overflowed: bool,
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
    let mut merge = Merge::new(spans);
    let mut consumer = merge.start(reader)?;
    while !reader.is_done() {
        let Some((_, slowest)) = merge.unfinished.first() else { break };
        if merge.partitions.get(slowest).is_some_and(|it| it.is_paused)
            || merge.held.bytes() > merge.restart_bytes
        {
            for event in reader.stop(&mut consumer) {
                merge.handle(&event, reader)?;
            }
            consumer = merge.start(reader)?;
            continue;
        }
        let Next::Event(event) = reader.next(&mut consumer)? else { break };
        merge.handle(&event, reader)?;
    }
    reader.print_held(&mut merge.held, |_| true)?;
    Ok(merge.partitions)
}

impl Merge {
    fn new(spans: &[Span]) -> Self {
        let partition = |span: &Span| {
            let assignment = span.assignment(span.start, Some(span.latest));
            (
                id_of(&span.partition),
                Partition { assignment, reached_ms: i64::MIN, is_paused: false, has_failed: false },
            )
        };
        let partitions: BTreeMap<_, _> =
            spans.iter().filter(|span| span.start < span.latest).map(partition).collect();
        let unfinished = partitions.keys().map(|partition_id| (i64::MIN, partition_id.clone())).collect();
        Self {
            held: Held::new(Order::Merged, usize::MAX),
            partitions,
            unfinished,
            restart_bytes: HELD_BYTES,
            has_overflowed: false,
        }
    }

    /// Starts reading the partitions that have no more than their share of the memory, and the one that the others
    /// wait for.
    fn start(&mut self, reader: &mut Reader<'_>) -> anyhow::Result<Consumer> {
        let share = HELD_BYTES / 2 / self.unfinished.len().max(1);
        let mut assignments = Vec::new();
        for (position, (_, partition_id)) in self.unfinished.iter().enumerate() {
            let Some(partition) = self.partitions.get_mut(partition_id) else { continue };
            partition.is_paused = position > 0 && self.held.bytes_of(partition_id) > share;
            assignments.extend((!partition.is_paused).then(|| partition.assignment.clone()));
        }
        self.restart_bytes = HELD_BYTES.max(self.held.bytes() + HELD_BYTES / 2);
        let read_bytes = i32::try_from((share / 2).max(READ_BYTES_MIN))?;
        reader.start_part(assignments, Direction::Forward, Some(read_bytes))
    }

    fn handle(&mut self, event: &ConsumerEvent, reader: &mut Reader<'_>) -> anyhow::Result<()> {
        match event {
            ConsumerEvent::Data(fetched) => {
                let reached_ms = if self.partitions.len() == 1 {
                    reader.print(fetched).map(|()| None)?
                } else {
                    reader.hold(fetched, &mut self.held)?.reached_ms
                };
                let partition_id = (Arc::clone(&fetched.topic), fetched.partition);
                self.advance(partition_id, fetched.next_position().0, reached_ms);
            }
            ConsumerEvent::PositionReset { partition, to, .. } => {
                self.advance(id_of(partition), *to, None);
            }
            ConsumerEvent::Ended(partition) | ConsumerEvent::Failed(partition, _) => {
                let partition_id = id_of(partition);
                if let Some(partition) = self.partitions.get_mut(&partition_id) {
                    partition.has_failed = matches!(event, ConsumerEvent::Failed(..));
                    self.unfinished.remove(&(partition.reached_ms, partition_id));
                }
            }
            _ => {}
        }
        let slowest = self.unfinished.first();
        reader.print_held(&mut self.held, |held| {
            let is_safe = |(time_ms, partition_id): &(i64, PartitionId)| {
                held.oldest()
                    .is_some_and(|rank| (rank.time_ms, &rank.partition_id) <= (*time_ms, partition_id))
            };
            slowest.is_none_or(is_safe)
        })?;
        self.print_excess(reader)?;
        reader.report(event);
        Ok(())
    }

    fn print_excess(&mut self, reader: &mut Reader<'_>) -> anyhow::Result<()> {
        if self.held.bytes() <= HELD_BYTES_MAX || reader.is_done() {
            return Ok(());
        }
        if !std::mem::replace(&mut self.has_overflowed, true) {
            reader.output.error(
                "one batch of each partition takes over 1 GiB, so the records are not merged exactly by time; read fewer \
                 partitions at once with '-p'",
            );
        }
        reader.print_held(&mut self.held, |held| held.bytes() > HELD_BYTES_MAX)
    }

    fn advance(&mut self, partition_id: PartitionId, offset: i64, reached_ms: Option<i64>) {
        let Some(partition) = self.partitions.get_mut(&partition_id) else { return };
        partition.assignment.start = partition.assignment.end.map_or(offset, |end| offset.min(end));
        if let Some(reached_ms) = reached_ms {
            self.unfinished.remove(&(partition.reached_ms, partition_id.clone()));
            self.unfinished.insert((reached_ms, partition_id));
            partition.reached_ms = reached_ms;
        }
    }
}

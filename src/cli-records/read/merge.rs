//! Prints the existing records of several partitions in order of time, in bounded memory.
//!
//! A record is printed once every unfinished partition has been read up to its time. Partitions that are far ahead of
//! the others are paused, by restarting the consumer without them. Only if even one batch of each partition exceeds the
//! memory limit are records printed early.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_client::{Assignment, Consumer, ConsumerEvent};

use super::held::{Held, Order, Place, place_of};
use super::reader::{Next, Reader};
use super::source::Span;

/// Beyond this much memory for held records, partitions are paused.
pub(super) const HELD_BYTES: usize = 16 << 20;
/// Beyond this much, records are printed even if older ones may follow.
const HELD_BYTES_MAX: usize = 128 << 20;
const READ_BYTES_MIN: usize = 16 << 10;

struct Merge {
    held: Held,
    partitions: BTreeMap<Place, Partition>,
    /// The unfinished partitions, by the time up to which they have been read.
    unfinished: BTreeSet<(i64, Place)>,
    /// The memory use at which the consumer is restarted next.
    restart_bytes: usize,
}

struct Partition {
    /// Its start is the next offset.
    assignment: Assignment,
    reached_ms: i64,
    is_paused: bool,
}

/// Prints each span from its `start` to its `latest`.
pub(crate) fn print_all(reader: &mut Reader<'_>, spans: &[Span]) -> anyhow::Result<()> {
    let mut merge = Merge::new(spans);
    let mut consumer = merge.start(reader)?;
    while !reader.is_done() {
        let Some((_, slowest)) = merge.unfinished.first() else { break };
        if merge.partitions.get(slowest).is_some_and(|it| it.is_paused)
            || merge.held.bytes() > merge.restart_bytes
        {
            for pulled in reader.stop(&mut consumer) {
                merge.handle(&pulled, reader)?;
            }
            consumer = merge.start(reader)?;
            continue;
        }
        let Next::Event(pulled) = reader.next(&mut consumer)? else { break };
        merge.handle(&pulled, reader)?;
    }
    reader.print_held(&mut merge.held, |_| true)
}

impl Merge {
    fn new(spans: &[Span]) -> Self {
        let partition = |span: &Span| {
            let assignment = span.assignment(span.start, Some(span.latest));
            (place_of(&span.partition), Partition { assignment, reached_ms: i64::MIN, is_paused: false })
        };
        let partitions: BTreeMap<_, _> =
            spans.iter().filter(|span| span.start < span.latest).map(partition).collect();
        let unfinished = partitions.keys().map(|place| (i64::MIN, place.clone())).collect();
        Self { held: Held::new(Order::Merged, usize::MAX), partitions, unfinished, restart_bytes: HELD_BYTES }
    }

    /// Starts reading the partitions that have no more than their share of the memory, and the one that the others
    /// wait for.
    fn start(&mut self, reader: &mut Reader<'_>) -> anyhow::Result<Consumer> {
        let share = HELD_BYTES / 2 / self.unfinished.len().max(1);
        let mut assignments = Vec::new();
        for (position, (_, place)) in self.unfinished.iter().enumerate() {
            let Some(partition) = self.partitions.get_mut(place) else { continue };
            partition.is_paused = position > 0 && self.held.bytes_of(place) > share;
            assignments.extend((!partition.is_paused).then(|| partition.assignment.clone()));
        }
        self.restart_bytes = HELD_BYTES.max(self.held.bytes() + HELD_BYTES / 2);
        reader.source.start_limited(assignments, i32::try_from((share / 2).max(READ_BYTES_MIN))?)
    }

    fn handle(&mut self, pulled: &ConsumerEvent, reader: &mut Reader<'_>) -> anyhow::Result<()> {
        match pulled {
            ConsumerEvent::Data(fetched) => {
                let reached_ms = if self.partitions.len() == 1 {
                    reader.print(fetched).map(|()| None)?
                } else {
                    reader.hold(fetched, &mut self.held)?.reached_ms
                };
                let place = (Arc::clone(&fetched.topic), fetched.partition);
                self.advance(place, fetched.next_position().0, reached_ms);
            }
            ConsumerEvent::PositionReset { partition, to, .. } => {
                self.advance(place_of(partition), *to, None);
            }
            ConsumerEvent::Ended(partition) | ConsumerEvent::Failed(partition, _) => {
                let place = place_of(partition);
                if let Some(partition) = self.partitions.get(&place) {
                    self.unfinished.remove(&(partition.reached_ms, place));
                }
            }
            _ => {}
        }
        let slowest = self.unfinished.first();
        reader.print_held(&mut self.held, |held| {
            let is_safe = |(time_ms, place): &(i64, Place)| {
                held.oldest().is_some_and(|rank| (rank.time_ms, &rank.place) <= (*time_ms, place))
            };
            slowest.is_none_or(is_safe) || held.bytes() > HELD_BYTES_MAX
        })?;
        reader.report(pulled);
        Ok(())
    }

    fn advance(&mut self, place: Place, offset: i64, reached_ms: Option<i64>) {
        let Some(partition) = self.partitions.get_mut(&place) else { return };
        partition.assignment.start = partition.assignment.end.map_or(offset, |end| offset.min(end));
        if let Some(reached_ms) = reached_ms {
            self.unfinished.remove(&(partition.reached_ms, place.clone()));
            self.unfinished.insert((reached_ms, place));
            partition.reached_ms = reached_ms;
        }
    }
}

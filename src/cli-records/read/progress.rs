//! The progress bar of a read: how many of its offsets it has passed. It is updated for each fetch, and only for a terminal.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use indicatif::{HumanBytes, ProgressBar};
use klamm_cli_base::output::{progress_bar, shows_progress};
use klamm_client::{Assignment, ConsumerEvent};
use klamm_types::Collect as _;

use super::held::{PartitionId, id_of};
use super::source::Span;

/// Without records for this long, a follower has reached the end.
const PAUSE: Duration = Duration::from_millis(500);
/// While offsets are left, it pauses after this time. They may be slow to arrive, or never do, as behind an open transaction.
const PAUSE_WHILE_BEHIND: Duration = Duration::from_secs(3);
const TEMPLATE: &str = "reading {wide_bar} {percent:>3}% {msg:>11} {elapsed:>3}";

#[derive(Clone, Copy)]
pub(crate) enum Direction {
    Forward,
    /// Each consumer reads the offsets before those of the previous one.
    Backward,
}

#[derive(Default)]
pub(crate) struct ReadProgress {
    partitions: BTreeMap<PartitionId, Partition>,
    /// The sums over the partitions.
    total: u64,
    passed: u64,
    bytes: u64,
    /// Whether the read waits for new records at the end, and so loses its bar there.
    follows: bool,
    bar: Option<ProgressBar>,
}

struct Partition {
    start: i64,
    /// A group's follower learns it from its first fetch.
    end: Option<i64>,
    /// The current consumer's next offset, and its end.
    position: i64,
    consumer_end: Option<i64>,
    /// The offsets that earlier consumers have passed count as if they came directly before the current one's, from here on.
    origin: i64,
}

impl Partition {
    fn new(start: i64, end: Option<i64>) -> Self {
        Self { start, end, position: start, consumer_end: end, origin: start }
    }

    fn total(&self) -> u64 {
        self.end.map_or(0, |end| distance(self.start, end))
    }

    fn passed(&self) -> u64 {
        distance(self.origin, self.position).min(self.total())
    }
}

fn distance(from: i64, to: i64) -> u64 {
    to.saturating_sub(from).try_into().unwrap_or(0)
}

impl ReadProgress {
    /// Begins a read of `spans`, which may take several consumers.
    pub(super) fn begin_spans(&mut self, spans: &[Span]) {
        let partition = |span: &Span| {
            let end = span.end.map_or(span.latest, |end| end.min(span.latest));
            (id_of(&span.partition), Partition::new(span.start, Some(end)))
        };
        self.begin(spans.iter().map(partition).collect_map(), false);
    }

    /// Begins a read with one consumer. No assignment counts beyond the end of its span.
    pub(crate) fn begin_assignments(&mut self, assignments: &[Assignment], follows: bool) {
        let partition = |assignment: &Assignment| {
            let id = id_of(&assignment.partition);
            let end = self.partitions.get(&id).and_then(|known| known.end).or(assignment.end);
            (id, Partition::new(assignment.start, end))
        };
        self.begin(assignments.iter().map(partition).collect_map(), follows);
    }

    fn begin(&mut self, partitions: BTreeMap<PartitionId, Partition>, follows: bool) {
        if !shows_progress() {
            return;
        }
        self.total = partitions.values().map(Partition::total).fold(0, u64::saturating_add);
        self.passed = 0;
        self.partitions = partitions;
        self.follows = follows;
        self.show();
    }

    pub(super) fn note_consumer(&mut self, assignments: &[Assignment], direction: Direction) {
        for assignment in assignments {
            self.update(&id_of(&assignment.partition), |partition| {
                partition.position = assignment.start;
                partition.consumer_end = assignment.end;
                partition.origin = match (direction, assignment.end, partition.end) {
                    (Direction::Backward, Some(window_end), Some(end)) => {
                        assignment.start.saturating_sub_unsigned(distance(window_end, end))
                    }
                    _ => partition.start,
                };
            });
        }
    }

    pub(crate) fn note_event(&mut self, event: &ConsumerEvent) {
        if self.partitions.is_empty() {
            return;
        }
        match event {
            ConsumerEvent::Data(fetched) => {
                let follows = self.follows;
                self.bytes += fetched.batches.len() as u64;
                self.update(&(Arc::clone(&fetched.topic), fetched.partition), |partition| {
                    partition.end.get_or_insert(fetched.last_stable);
                    partition.position = fetched.next_position().0;
                    // The rest may wait behind an open transaction.
                    if follows && partition.position == fetched.last_stable {
                        partition.end = partition.end.min(Some(fetched.last_stable));
                    }
                });
            }
            ConsumerEvent::PositionReset { partition, to, .. } => {
                self.update(&id_of(partition), |partition| partition.position = *to);
            }
            ConsumerEvent::Ended(partition)
            | ConsumerEvent::Failed(partition, _)
            | ConsumerEvent::Blocked(partition, _) => self.update(&id_of(partition), |partition| {
                partition.position = partition.consumer_end.unwrap_or(i64::MAX);
            }),
            _ => {}
        }
    }

    /// How long a follower must be without records before [`Self::note_pause`].
    pub(crate) fn pause(&self) -> Duration {
        if self.bar.is_some() { PAUSE_WHILE_BEHIND } else { PAUSE }
    }

    /// Erases the bar, which returns with the next records if offsets are left. Returns a hint at what the follower waits for.
    pub(crate) fn note_pause(&mut self) -> &'static str {
        if self.bar.take().is_some() {
            return "not at the end yet; waiting for the next records";
        }
        self.finish();
        "at the end; waiting (-e exits)"
    }

    /// Erases the bar. Further events are ignored.
    pub(crate) fn finish(&mut self) {
        *self = Self::default();
    }

    fn update(&mut self, id: &PartitionId, change: impl FnOnce(&mut Partition)) {
        let Some(partition) = self.partitions.get_mut(id) else { return };
        let (total, passed) = (partition.total(), partition.passed());
        change(partition);
        self.total = self.total.saturating_sub(total).saturating_add(partition.total());
        self.passed = self.passed.saturating_sub(passed).saturating_add(partition.passed());
        self.show();
    }

    fn show(&mut self) {
        let has_caught_up = self.follows && self.passed >= self.total;
        if has_caught_up || self.total == 0 {
            self.bar = None;
            return;
        }
        let bar = self.bar.get_or_insert_with(|| progress_bar(TEMPLATE, "", self.total));
        bar.set_length(self.total);
        bar.set_position(self.passed);
        bar.set_message(HumanBytes(self.bytes).to_string());
    }
}

//! Reads partitions from their ends toward their beginnings, for the last records that a filter selects.
//!
//! A log can only be read forward, so each round reads the range of offsets before the previous one. The ranges grow
//! geometrically: no record is read twice, and at most four times as many are read as necessary.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_client::{Assignment, ConsumerEvent, Fetched};
use klamm_types::{Collect as _, TopicPartition};

use super::held::{Added, Held, Order, PartitionId, id_of};
use super::progress::Direction;
use super::reader::{Next, Reader};
use super::source::Span;
use super::{merge, overtaking};

/// Each round multiplies the number of offsets read by this.
pub(super) const GROWTH: i64 = 4;

pub(crate) struct Backward {
    /// The partitions that the next round reads.
    windows: BTreeMap<PartitionId, Window>,
    /// The number of offsets that each has been read for by the end of the next round.
    reach: i64,
    /// Only the last selected record of each partition matters, so damage before it is a warning.
    wants_last_only: bool,
}

/// The offsets of one partition in the current round.
pub(crate) struct Window {
    pub(super) assignment: Assignment,
    /// No round goes below this offset.
    pub(super) first: i64,
    /// No round crosses this offset, so that remote records are asked for only if the local ones are not enough.
    local_start: i64,
    /// The number of records selected in all rounds.
    pub(crate) selected: u64,
    /// The highest timestamp of this round.
    newest_ms: Option<i64>,
}

impl Backward {
    /// The first round reads the last `reach` offsets of each span.
    pub(crate) fn new(spans: &[Span], reach: i64) -> Self {
        let window = |span: &Span| {
            let mut window = Window::after(span);
            window.move_back(reach);
            (window.assignment.start < span.latest).then(|| (id_of(&span.partition), window))
        };
        Self { windows: spans.iter().filter_map(window).collect_map(), reach, wants_last_only: false }
    }

    /// Like [`Self::new`], for the last selected record of each partition. Requires `Source::skip_corrupt`.
    pub(crate) fn for_last(spans: &[Span], reach: i64) -> Self {
        Self { wants_last_only: true, ..Self::new(spans, reach) }
    }

    /// Reads one round, and passes its data to `hold`. Returns `false` if nothing was left to read, or on a signal.
    pub(crate) fn read(
        &mut self,
        reader: &mut Reader<'_>,
        mut hold: impl FnMut(&mut Reader<'_>, &Fetched) -> anyhow::Result<Added>,
    ) -> anyhow::Result<bool> {
        if self.windows.is_empty() {
            return Ok(false);
        }
        let assignments = self.windows.values().map(|window| window.assignment.clone()).collect();
        let mut consumer = reader.start_part(assignments, Direction::Backward, None)?;
        let idle = reader.idle.take();
        // The damage that no selected record has followed yet.
        let mut damage = BTreeMap::<PartitionId, Vec<ConsumerEvent>>::new();
        while let Next::Event(event) = reader.next(&mut consumer)? {
            match &event {
                ConsumerEvent::Data(fetched) => {
                    let added = hold(reader, fetched)?;
                    let partition_id = (Arc::clone(&fetched.topic), fetched.partition);
                    if added.selected > 0 {
                        damage
                            .remove(&partition_id)
                            .into_iter()
                            .flatten()
                            .for_each(|event| report_harmless(event, reader));
                    }
                    if let Some(window) = self.windows.get_mut(&partition_id) {
                        window.selected += added.selected;
                        window.newest_ms = window.newest_ms.max(added.newest_ms);
                    }
                }
                // Retention has deleted everything before this round.
                ConsumerEvent::PositionReset { partition, to, .. } => {
                    if let Some(window) = self.windows.get_mut(&id_of(partition)) {
                        window.first = *to;
                    }
                }
                ConsumerEvent::Failed(partition, _) => drop(self.windows.remove(&id_of(partition))),
                ConsumerEvent::Damage(partition, _) | ConsumerEvent::Failure(partition, _)
                    if self.wants_last_only =>
                {
                    let partition_id = id_of(partition);
                    damage.entry(partition_id).or_default().push(event);
                    continue;
                }
                _ => {}
            }
            reader.report(&event);
        }
        damage.into_values().flatten().for_each(|event| reader.report(&event));
        reader.idle = idle;
        reader.reset_idle();
        Ok(!reader.interrupt.is_set())
    }

    /// Finishes the partitions that are read to their beginnings, or that `needs_more` does not accept.
    pub(crate) fn keep(&mut self, needs_more: impl Fn(&Window) -> bool) {
        self.windows.retain(|_, window| window.assignment.start > window.first && needs_more(window));
    }

    /// The partitions that are not finished.
    pub(crate) fn partitions(&self) -> Vec<TopicPartition> {
        self.windows.values().map(|window| window.assignment.partition.clone()).collect()
    }

    /// Lets no round read a partition below its offset in `floors`. One that has none is finished.
    pub(crate) fn stop_at(&mut self, floors: &BTreeMap<TopicPartition, i64>) {
        self.windows.retain(|_, window| {
            let Some(floor) = floors.get(&window.assignment.partition) else { return false };
            window.first = window.first.max(*floor);
            true
        });
    }

    /// Prepares the next round, for the partitions that `needs_more` accepts.
    pub(crate) fn step(&mut self, mut needs_more: impl FnMut(&PartitionId, &Window) -> bool) {
        let size = self.reach.saturating_mul(GROWTH - 1);
        self.reach = self.reach.saturating_mul(GROWTH);
        self.windows.retain(|partition_id, window| {
            window.assignment.start > window.first && needs_more(partition_id, window)
        });
        self.windows.values_mut().for_each(|window| window.move_back(size));
    }
}

impl Window {
    /// An empty window at the end of `span`.
    pub(super) fn after(span: &Span) -> Self {
        Self {
            assignment: span.assignment(span.latest, None),
            first: span.start,
            local_start: span.local_start,
            selected: 0,
            newest_ms: None,
        }
    }

    /// Moves to at most `size` offsets before the current ones.
    pub(super) fn move_back(&mut self, size: i64) {
        let end = self.assignment.start;
        let floor = if end > self.local_start { self.first.max(self.local_start) } else { self.first };
        self.assignment.start = end.saturating_sub(size).max(floor);
        self.assignment.end = Some(end);
        self.newest_ms = None;
    }
}

fn report_harmless(damage: ConsumerEvent, reader: &mut Reader<'_>) {
    if let ConsumerEvent::Damage(partition, loss) | ConsumerEvent::Failure(partition, loss) = damage {
        reader.report(&ConsumerEvent::Warning(partition, format!("older records are damaged: {loss}")));
    }
}

/// Prints the last `count` selected records of all `spans` together. With context, they are found first, and then
/// read again with the records around them.
pub(crate) fn print_last(
    reader: &mut Reader<'_>,
    spans: &[Span],
    count: usize,
    order: Order,
) -> anyhow::Result<()> {
    let Some(mut context) = reader.sink.context.take() else {
        let mut held = find_last(reader, spans, count, order)?;
        return reader.print_held(&mut held, |_| true);
    };
    let mut matches = offsets_of(find_last(reader, spans, count, order)?)?;
    // The part of each span that precedes its first match.
    let mut earlier = Vec::new();
    for span in spans {
        let offsets = matches.remove(&id_of(&span.partition)).unwrap_or_default();
        earlier.push(Span { latest: *offsets.first().unwrap_or(&span.latest), ..span.clone() });
        context.match_from(span.partition.topic.as_str(), span.partition.partition, span.latest, offsets);
    }
    let leading = context.leading;
    reader.sink.context = Some(context);
    let starts = starts_of_last(reader, &earlier, leading)?;
    let spans = Vec::from_iter(
        spans.iter().map(|span| Span { start: starts[&id_of(&span.partition)], ..span.clone() }),
    );
    // The search has counted the records that the conditions skip.
    let conditions = &reader.sink.renderer.selection.conditions;
    let skipped = (!conditions.is_empty()).then(|| conditions.skipped.clone());
    merge::print_all(reader, &spans)?;
    if let Some(skipped) = skipped {
        reader.sink.renderer.selection.conditions.skipped = skipped;
    }
    Ok(())
}

/// Follows [`print_last`] in a command that ends there. With fewer than `count` records, that has read the whole spans.
pub(crate) fn complete_last(reader: &mut Reader<'_>, spans: &[Span], count: usize) -> anyhow::Result<()> {
    reader.sink.limit(count);
    overtaking::read_on(reader, spans, merge::print_all)
}

fn offsets_of(mut held: Held) -> anyhow::Result<BTreeMap<PartitionId, BTreeSet<i64>>> {
    let mut offsets = BTreeMap::<_, BTreeSet<_>>::new();
    while let Some(rank) = held.oldest() {
        offsets.entry(rank.partition_id.clone()).or_default().insert(rank.offset);
        held.remove_oldest()?;
    }
    Ok(offsets)
}

/// For each span, an offset from which it has at least `count` records of context, or all that there are.
fn starts_of_last(
    reader: &mut Reader<'_>,
    spans: &[Span],
    count: usize,
) -> anyhow::Result<BTreeMap<PartitionId, i64>> {
    let mut starts = BTreeMap::from_iter(spans.iter().map(|span| (id_of(&span.partition), span.latest)));
    let mut backward = Backward::new(spans, count.try_into()?);
    let mut note = |reader: &mut Reader<'_>, fetched: &Fetched| {
        starts
            .entry((Arc::clone(&fetched.topic), fetched.partition))
            .and_modify(|start| *start = fetched.from.min(*start));
        reader.hold(fetched, &mut Held::new(Order::Merged, 0))
    };
    while backward.read(reader, &mut note)? {
        backward.step(|_, window| window.selected < count as u64);
    }
    Ok(starts)
}

fn find_last(reader: &mut Reader<'_>, spans: &[Span], count: usize, order: Order) -> anyhow::Result<Held> {
    let mut held = Held::new(order, count);
    let mut backward = Backward::new(spans, i64::try_from(count).unwrap_or(i64::MAX));
    while backward.read(reader, |reader, fetched| reader.hold(fetched, &mut held))? {
        let oldest_ms = held.oldest().filter(|_| held.is_full()).map(|rank| rank.time_ms);
        backward.step(|partition_id, window| {
            let is_too_old = held.has_dropped(partition_id)
                || (window.newest_ms.is_some() && window.newest_ms < oldest_ms);
            window.selected < count as u64 && !(order == Order::Merged && is_too_old)
        });
        held.begin_earlier();
    }
    Ok(held)
}

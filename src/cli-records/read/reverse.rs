//! `--reverse`: prints each partition from its end to its start, and merges the partitions by timestamp.
//!
//! A log can only be read forward. Each round therefore reads one window of offsets into memory, for each partition that needs one,
//! while the windows of the round before are printed. A window's size follows the density of the one after it. If it has more records
//! than fit, its oldest are left to the next round.

use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;

use klamm_cli_base::render::LogRecord;
use klamm_client::{Assignment, Consumer, ConsumerEvent, Fetched};
use klamm_record::batches;

use super::backward::{GROWTH, Window};
use super::buffer::RecordBuffer;
use super::held::{PartitionId, id_of};
use super::pipeline::PIPE_BYTES;
use super::progress::Direction;
use super::reader::{Next, Reader};
use super::source::{Source, Span};
use super::{PrintError, overtaking};

/// The windows of one round share this much memory, within these limits for each.
const ROUND_BYTES: usize = 16 << 20;
const WINDOW_BYTES_MIN: usize = 32 << 10;
const WINDOW_BYTES_MAX: usize = 2 << 20;
const BUFFERS_PER_WINDOW: usize = 4;
/// Windows grow as partitions end, and each kept buffer would grow with them.
const SPARE_BUFFERS_MAX: usize = 32;
const FIRST_OFFSETS: i64 = 16;

struct Partition {
    window: Window,
    /// The number of offsets of the next window.
    next_size: i64,
    /// The windows that are read and not yet printed, in the order of the log. There are at most two, and none is empty.
    waiting: VecDeque<VecDeque<Item>>,
    incoming: Option<Incoming>,
    /// The last window has taken nearly the memory of two, as happens with large batches, so the next is not read ahead.
    has_overflowed: bool,
}

enum Item {
    Records(RecordBuffer),
    /// It is reported only if the output gets that far.
    Problem(ConsumerEvent),
}

/// The window that is being read.
#[derive(Default)]
struct Incoming {
    items: VecDeque<Item>,
    last: RecordBuffer,
    /// The sizes of the buffers in `items`, of all that were filled, and of the batches.
    held_bytes: usize,
    copied_bytes: usize,
    read_bytes: usize,
    /// The offset after the records that did not fit.
    dropped_end: Option<i64>,
    has_failed: bool,
}

struct Memory {
    window_bytes: usize,
    /// Reused, because the kernel would have to clear the pages of new ones.
    spare: Vec<RecordBuffer>,
}

impl Memory {
    fn recycle(&mut self, mut buffer: RecordBuffer) {
        if self.spare.len() < SPARE_BUFFERS_MAX {
            buffer.truncate(0);
            self.spare.push(buffer);
        }
    }
}

/// Prints the selected records of `spans`, or the newest `count` of them. A corrupt batch is reported in its place.
pub(crate) fn print(reader: &mut Reader<'_>, spans: &[Span], count: Option<usize>) -> anyhow::Result<()> {
    reader.sink.limit(count.unwrap_or(usize::MAX));
    reader.sink.start_prefilter();
    reader.source.skip_corrupt();
    reader.output.grow_pipe(PIPE_BYTES);
    reader.idle = None;
    let mut partitions =
        BTreeMap::from_iter(spans.iter().map(|span| (id_of(&span.partition), Partition::new(span))));
    let mut memory = Memory { window_bytes: 0, spare: Vec::new() };
    while !partitions.is_empty() && !reader.is_done() {
        memory.window_bytes = (ROUND_BYTES / partitions.len()).clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX);
        let assignments =
            Vec::from_iter(partitions.values_mut().filter_map(|it| it.begin_window(&reader.source)));
        let share = Some(memory.window_bytes.try_into()?);
        let consumer = (!assignments.is_empty())
            .then(|| reader.start_part(assignments, Direction::Backward, share))
            .transpose()?;
        print_waiting(&mut Vec::from_iter(partitions.values_mut()), reader, &mut memory)?;
        reader.output.flush_all()?;
        if let Some(consumer) = consumer.filter(|_| !reader.is_done()) {
            read_round(consumer, &mut partitions, reader, &mut memory)?;
        }
        partitions.retain(|_, partition| partition.newest_ms().is_some());
    }
    overtaking::fail_if_overtaken(reader, spans)
}

/// Prints until a partition needs its next window.
fn print_waiting(
    partitions: &mut [&mut Partition],
    reader: &mut Reader<'_>,
    memory: &mut Memory,
) -> anyhow::Result<()> {
    let mut order = BinaryHeap::from_iter(
        partitions.iter().zip(0..).filter_map(|(it, index)| Some((it.newest_ms()?, index))),
    );
    while let Some((_, index)) = order.pop().filter(|_| !reader.is_done()) {
        let partition: &mut Partition = partitions[index];
        let Some(items) = partition.waiting.back_mut() else { break };
        if let Some(Item::Records(records)) = items.back_mut() {
            // Of two records with the same time, that of the later partition comes first.
            let since_ms =
                order.peek().map_or(i64::MIN, |(time_ms, other)| time_ms + i64::from(*other > index));
            let name = &partition.window.assignment.partition;
            let printed = reader.sink.print_backward(records, since_ms, reader.output);
            printed.map_err(|error| error.in_partition(name.topic.as_str(), name.partition))?;
        }
        if !matches!(items.back(), Some(Item::Records(records)) if records.len() > 0) {
            match items.pop_back() {
                Some(Item::Records(empty)) => memory.recycle(empty),
                Some(Item::Problem(event)) => reader.report(&event),
                None => {}
            }
            partition.waiting.retain(|items| !items.is_empty());
        }
        order.extend(partition.newest_ms().zip(Some(index)));
    }
    Ok(())
}

fn read_round(
    mut consumer: Consumer,
    partitions: &mut BTreeMap<PartitionId, Partition>,
    reader: &mut Reader<'_>,
    memory: &mut Memory,
) -> anyhow::Result<()> {
    while let Next::Event(event) = reader.next(&mut consumer)? {
        let partition_id = match &event {
            ConsumerEvent::Data(fetched) => (Arc::clone(&fetched.topic), fetched.partition),
            ConsumerEvent::TopicRecreated { partition, .. } => {
                anyhow::bail!("{partition}: the topic was deleted while it was being read")
            }
            ConsumerEvent::PositionReset { partition, .. }
            | ConsumerEvent::Damage(partition, _)
            | ConsumerEvent::Failure(partition, _)
            | ConsumerEvent::Failed(partition, _) => id_of(partition),
            _ => {
                reader.report(&event);
                continue;
            }
        };
        let Some(Partition { window, incoming: Some(incoming), .. }) = partitions.get_mut(&partition_id)
        else {
            continue;
        };
        match &event {
            ConsumerEvent::Data(fetched) => {
                let added = incoming.add(&from_batch_start(fetched, window), reader, memory);
                added.map_err(|error| reader.notices.explain(error, fetched, reader.output))?;
                reader.report(&event);
            }
            // Retention has deleted everything before this round.
            ConsumerEvent::PositionReset { to, .. } => {
                window.first = window.first.max(*to);
                incoming.add_problem(event, memory);
            }
            // The window starts inside a corrupt batch, so the next round need not search that again.
            ConsumerEvent::Damage(_, loss) | ConsumerEvent::Failure(_, loss)
                if loss.is_corrupt && loss.offsets.contains(&window.assignment.start) =>
            {
                window.assignment.start = loss.offsets.start.max(window.first);
                incoming.add_problem(event, memory);
            }
            _ => incoming.add_problem(event, memory),
        }
    }
    partitions.values_mut().for_each(|partition| partition.end_window(memory));
    Ok(())
}

/// Extends the window to the start of its first batch, so that the next round need not read that batch again.
fn from_batch_start(fetched: &Fetched, window: &mut Window) -> Fetched {
    let mut from = fetched.from.max(window.first);
    if from <= window.assignment.start {
        let first = batches(&fetched.batches).next().and_then(Result::ok);
        from = first.map_or(from, |batch| batch.header.base_offset.0.clamp(window.first, from));
        window.assignment.start = from;
    }
    Fetched { from, ..fetched.clone() }
}

impl Partition {
    fn new(span: &Span) -> Self {
        let latest = span.end.map_or(span.latest, |end| end.min(span.latest));
        let window = Window::after(&Span { latest, ..span.clone() });
        Self {
            window,
            next_size: FIRST_OFFSETS,
            waiting: VecDeque::new(),
            incoming: None,
            has_overflowed: false,
        }
    }

    fn has_unread(&self) -> bool {
        self.window.assignment.start > self.window.first
    }

    /// The time of the next record to print, or the highest time if that is not known yet. `None` if everything is printed.
    fn newest_ms(&self) -> Option<i64> {
        match self.waiting.back().and_then(VecDeque::back) {
            Some(Item::Records(records)) => Some(records.at(records.len() - 1).timestamp_ms),
            other => (other.is_some() || self.incoming.is_some() || self.has_unread()).then_some(i64::MAX),
        }
    }

    fn begin_window(&mut self, source: &Source) -> Option<Assignment> {
        let assignment = &mut self.window.assignment;
        assignment.start = source.skip_back(&assignment.partition, assignment.start);
        let windows_max = if self.has_overflowed { 1 } else { 2 };
        if self.waiting.len() >= windows_max || !self.has_unread() {
            return None;
        }
        self.window.move_back(self.next_size);
        self.incoming = Some(Incoming::default());
        Some(self.window.assignment.clone())
    }

    fn end_window(&mut self, memory: &mut Memory) {
        let Some(mut incoming) = self.incoming.take() else { return };
        incoming.close_buffer(memory);
        let Assignment { start, end, .. } = &mut self.window.assignment;
        let size = end.map_or(1, |end| end - *start);
        let fitting = size.saturating_mul(memory.window_bytes as i64)
            / incoming.copied_bytes.max(incoming.read_bytes).max(1) as i64;
        self.next_size = fitting.min(size.saturating_mul(GROWTH)).max(1);
        self.has_overflowed = incoming.held_bytes > memory.window_bytes * 3 / 2;
        *start = incoming.dropped_end.unwrap_or(*start);
        if incoming.has_failed {
            // The newer records of the window are missing.
            incoming.items.retain(|item| matches!(item, Item::Problem(_)));
            *start = self.window.first;
        }
        if !incoming.items.is_empty() {
            self.waiting.push_front(incoming.items);
        }
    }
}

impl Incoming {
    fn add(
        &mut self,
        fetched: &Fetched,
        reader: &mut Reader<'_>,
        memory: &mut Memory,
    ) -> Result<(), PrintError> {
        let inside = batches(&fetched.batches)
            .map_while(Result::ok)
            .take_while(|it| it.header.base_offset.0 < fetched.end);
        self.read_bytes += inside.map(|batch| batch.bytes.len()).sum::<usize>();
        let times_ms = reader.sink.renderer.selection.times_ms();
        reader.sink.prepare_for(fetched);
        let read = fetched.read(&mut reader.sink.reading, |batch, record| {
            if times_ms.as_ref().is_none_or(|times_ms| times_ms.contains(&record.timestamp_ms)) {
                if self.last.len() == 0 {
                    self.last = memory.spare.pop().unwrap_or_default();
                }
                self.last.push(LogRecord::of(fetched, batch, record));
                if self.last.size() >= memory.window_bytes / BUFFERS_PER_WINDOW {
                    self.close_buffer(memory);
                }
            }
            Ok(ControlFlow::Continue(()))
        });
        read.map(drop)
    }

    fn add_problem(&mut self, event: ConsumerEvent, memory: &mut Memory) {
        self.close_buffer(memory);
        self.has_failed |= matches!(event, ConsumerEvent::Failed(..));
        self.items.push_back(Item::Problem(event));
    }

    /// Moves the last buffer to the items, whose oldest records make room for it.
    fn close_buffer(&mut self, memory: &mut Memory) {
        if self.last.len() == 0 {
            return;
        }
        self.held_bytes += self.last.size();
        self.copied_bytes += self.last.size();
        while self.held_bytes > 2 * memory.window_bytes
            && let Some(index) = self.items.iter().position(|item| matches!(item, Item::Records(_)))
            && let Some(Item::Records(oldest)) = self.items.remove(index)
        {
            self.held_bytes -= oldest.size();
            self.dropped_end = Some(oldest.at(oldest.len() - 1).offset.0 + 1);
            memory.recycle(oldest);
        }
        self.items.push_back(Item::Records(std::mem::take(&mut self.last)));
    }
}

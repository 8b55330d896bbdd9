//! Output that waits to be printed in order of time.
//!
//! Records are selected as they arrive, and their text is made before the merge, which can use all cores. A record waits too if
//! its text cannot be made yet, or may become stale. The sink then formats it in its turn, with its errors and warnings.

use std::cmp::Reverse;
use std::collections::binary_heap::PeekMut;
use std::collections::{BinaryHeap, VecDeque};
use std::ops::{ControlFlow, Range};

use klamm_cli_base::output::Output;
use klamm_cli_base::render::LogRecord;
use klamm_cli_base::schemas::Decoded;
use klamm_client::Fetched;

use super::PrintError;
use super::buffer::RecordBuffer;
use super::decoding::tests_decoded;
use super::held::PartitionId;
use super::sink::Sink;
use super::writer::ChunkedWriter;

/// The output for consecutive records of one partition.
#[derive(Default)]
pub(super) struct Lines {
    pub(super) text: Vec<u8>,
    /// The selected records whose text is not [final](Text::Final).
    pub(super) records: RecordBuffer,
    /// That of the sink whose copy has made the text.
    pub(super) version: u64,
    /// One for each selected record.
    entries: Vec<Entry>,
    /// The timestamp of the last record, selected or not.
    reached_ms: Option<i64>,
}

/// What has been made of a selected record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Text {
    Final,
    /// It is valid while the sink has the same version.
    Provisional,
    /// Only the sink can make it.
    Lacking,
}

struct Entry {
    time_ms: i64,
    /// Where its text ends.
    end: usize,
    text: Text,
    /// Its index in [`Lines::records`], if it is there.
    record: u32,
}

impl Lines {
    /// Call it for a selected record, after its text is appended.
    #[inline]
    pub(super) fn push(&mut self, record: LogRecord<'_>, text: Text) {
        let time_ms = record.record.timestamp_ms;
        self.entries.push(Entry { time_ms, end: self.text.len(), text, record: self.records.len() as u32 });
        if text != Text::Final {
            self.records.push(record);
        }
    }

    /// Call it for every record. Those outside `times_ms` have no effect on the order, since the reader may have skipped them.
    #[inline]
    pub(super) fn reach(&mut self, timestamp_ms: i64, times_ms: &Range<i64>) {
        if times_ms.contains(&timestamp_ms) {
            self.reached_ms = Some(timestamp_ms);
        }
    }

    /// Keeps the capacity.
    pub(super) fn clear(&mut self) {
        self.text.clear();
        self.records.truncate(0);
        self.entries.clear();
        self.reached_ms = None;
    }

    #[inline]
    pub(super) fn size(&self) -> usize {
        self.text.len() + self.records.size() + size_of_val(self.entries.as_slice())
    }

    #[inline]
    fn text_of(&self, index: usize) -> &[u8] {
        let start = index.checked_sub(1).map_or(0, |before| self.entries[before].end);
        &self.text[start..self.entries[index].end]
    }
}

impl Sink {
    /// Selects the records of `fetched` for a merge, in place of the threads.
    pub(super) fn render(&mut self, fetched: &Fetched, output: &mut Output) -> Result<Lines, PrintError> {
        let writer = &mut ChunkedWriter::new(output, None, false);
        let times_ms = self.selectable_ms();
        let tests_decoded = tests_decoded(&self.renderer.selection);
        let mut lines = Lines::default();
        self.prepare_for(fetched);
        let mut reading = std::mem::take(&mut self.reading);
        let read = fetched.read(&mut reading, |batch, record| {
            lines.reach(record.timestamp_ms, &times_ms);
            let record = LogRecord::of(fetched, batch, record);
            let is_selected = if tests_decoded {
                self.selects(record, writer)?
            } else {
                self.renderer.selection.matches_filters(record.topic, record.record)
            };
            if is_selected {
                let text = self.format_early(record, &mut lines.text);
                lines.push(record, text);
            }
            Ok::<_, PrintError>(ControlFlow::Continue(()))
        });
        self.reading = reading;
        read.map(|_| lines)
    }

    /// Appends the record's text, unless making that could have any other effect.
    #[inline]
    fn format_early(&mut self, record: LogRecord<'_>, out: &mut Vec<u8>) -> Text {
        let is_decoded = self.decoder.as_ref().is_some_and(|decoder| decoder.applies_to(record));
        if is_decoded || !self.renderer.takes_any_record() {
            return Text::Lacking;
        }
        self.renderer.format(record, Decoded::NONE, 0, out).map_or(Text::Lacking, |()| Text::Final)
    }

    /// Prints and removes the oldest records for as long as `is_due` holds.
    pub(super) fn print_rendered(
        &mut self,
        rendered: &mut Rendered,
        output: &mut Output,
        is_due: impl Fn(&Rendered) -> bool,
    ) -> anyhow::Result<()> {
        let writer = &mut ChunkedWriter::new(output, None, false);
        let mut appended = Ok(());
        while appended.is_ok() && !self.is_done() && is_due(rendered) {
            let Some((lines, index)) = rendered.oldest_entry() else { break };
            appended = self.append_entry(lines, index, writer);
            rendered.remove_oldest();
        }
        writer.write_rest(&mut self.buffer)?;
        appended
    }

    #[inline]
    fn append_entry(
        &mut self,
        lines: &Lines,
        index: usize,
        writer: &mut ChunkedWriter<'_>,
    ) -> anyhow::Result<()> {
        let entry = &lines.entries[index];
        let is_valid = match entry.text {
            Text::Final => true,
            Text::Provisional => lines.version == self.version(),
            Text::Lacking => false,
        };
        let text = lines.text_of(index);
        // If the text cannot be kept, the record's own attempt reports why.
        if is_valid && let Ok(is_kept) = self.renderer.keep_output(text) {
            if !is_kept {
                self.buffer.extend_from_slice(text);
            }
            return Ok(self.count_printed(writer)?);
        }
        lines.records.with(entry.record as usize, |record| {
            self.append_selected(record, writer)
                .map_err(|error| error.in_partition(record.topic, record.partition))
        })
    }
}

pub(super) struct Rendered {
    /// In the order of their partitions.
    queues: Vec<Queue>,
    /// The time of the first record of each queue that has one, and the queue's index.
    firsts: BinaryHeap<Reverse<(i64, usize)>>,
    bytes: usize,
    /// Those that are printed, for their buffers.
    pub(super) spent: Vec<Lines>,
}

struct Queue {
    partition_id: PartitionId,
    /// None is empty.
    lines: VecDeque<Lines>,
    /// How many records of the first are printed.
    printed: usize,
    /// The highest timestamp among the waiting records. No later one is printed before it.
    floor_ms: i64,
    bytes: usize,
}

impl Queue {
    fn printed_bytes(&self) -> usize {
        self.lines.front().map_or(0, |first| first.size() / first.entries.len() * self.printed)
    }
}

impl Rendered {
    /// `partitions` are sorted.
    pub(super) fn new(partitions: impl Iterator<Item = PartitionId>) -> Self {
        let queue = |partition_id| Queue {
            partition_id,
            lines: VecDeque::new(),
            printed: 0,
            floor_ms: i64::MIN,
            bytes: 0,
        };
        Self {
            queues: partitions.map(queue).collect(),
            firsts: BinaryHeap::new(),
            bytes: 0,
            spent: Vec::new(),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Without the share of the records that are printed, but not yet freed.
    pub(super) fn bytes_of(&self, partition_id: &PartitionId) -> usize {
        let Some(index) = self.index_of(partition_id) else { return 0 };
        self.queues[index].bytes - self.queues[index].printed_bytes()
    }

    /// Returns the time up to which the partition has been read, if `lines` show that.
    pub(super) fn add(&mut self, partition_id: &PartitionId, mut lines: Lines) -> Option<i64> {
        let index = self.index_of(partition_id)?;
        let queue = &mut self.queues[index];
        let is_first = queue.lines.is_empty();
        if is_first {
            queue.floor_ms = i64::MIN;
        }
        // A record that is older than one before it in its log waits for that one.
        for Entry { time_ms, .. } in &mut lines.entries {
            queue.floor_ms = queue.floor_ms.max(*time_ms);
            *time_ms = queue.floor_ms;
        }
        let reached_ms = lines.reached_ms.map(|time_ms| time_ms.max(queue.floor_ms));
        let Some(first) = lines.entries.first() else {
            self.spent.push(lines);
            return reached_ms;
        };
        if is_first {
            self.firsts.push(Reverse((first.time_ms, index)));
        }
        queue.bytes += lines.size();
        self.bytes += lines.size();
        queue.lines.push_back(lines);
        reached_ms
    }

    /// The time and the partition of the next record to print.
    #[inline]
    pub(super) fn oldest(&self) -> Option<(i64, &PartitionId)> {
        let Reverse((time_ms, index)) = self.firsts.peek()?;
        Some((*time_ms, &self.queues[*index].partition_id))
    }

    /// That record's lines, and its index in them.
    #[inline]
    fn oldest_entry(&self) -> Option<(&Lines, usize)> {
        let Reverse((_, index)) = self.firsts.peek()?;
        let queue = &self.queues[*index];
        Some((queue.lines.front()?, queue.printed))
    }

    #[inline]
    fn remove_oldest(&mut self) {
        let Some(mut first) = self.firsts.peek_mut() else { return };
        let Reverse((time_ms, index)) = &mut *first;
        let queue = &mut self.queues[*index];
        queue.printed += 1;
        if let Some(lines) = queue.lines.pop_front_if(|lines| lines.entries.len() == queue.printed) {
            queue.printed = 0;
            queue.bytes -= lines.size();
            self.bytes -= lines.size();
            self.spent.push(lines);
        }
        match queue.lines.front() {
            Some(lines) => *time_ms = lines.entries[queue.printed].time_ms,
            None => _ = PeekMut::pop(first),
        }
    }

    fn index_of(&self, partition_id: &PartitionId) -> Option<usize> {
        self.queues.binary_search_by(|queue| queue.partition_id.cmp(partition_id)).ok()
    }
}

//! Output that waits to be printed in order of time.
//!
//! If a record's output does not depend on the others, it is rendered before the merge, which can use all cores.

use std::cmp::Reverse;
use std::collections::binary_heap::PeekMut;
use std::collections::{BinaryHeap, VecDeque};
use std::ops::Range;

use super::held::PartitionId;

/// The output for consecutive records of one partition.
#[derive(Default)]
pub(super) struct Lines {
    pub(super) text: Vec<u8>,
    /// For each selected record, its timestamp and the end of its text.
    ends: Vec<(i64, usize)>,
    /// The timestamp of the last record, selected or not.
    reached_ms: Option<i64>,
}

impl Lines {
    pub(super) fn in_buffer(text: Vec<u8>) -> Self {
        Self { text, ..Self::default() }
    }

    /// Call it after a record's text is appended. Records outside `times_ms` have no effect on the order, since the reader may
    /// have skipped them.
    #[inline]
    pub(super) fn note(&mut self, timestamp_ms: i64, is_selected: bool, times_ms: &Range<i64>) {
        if is_selected {
            self.ends.push((timestamp_ms, self.text.len()));
        }
        if times_ms.contains(&timestamp_ms) {
            self.reached_ms = Some(timestamp_ms);
        }
    }

    fn size(&self) -> usize {
        self.text.len() + size_of_val(self.ends.as_slice())
    }
}

pub(super) struct Rendered {
    /// In the order of their partitions.
    queues: Vec<Queue>,
    /// The time of the first record of each queue that has one, and the queue's index.
    firsts: BinaryHeap<Reverse<(i64, usize)>>,
    bytes: usize,
    /// Buffers whose text is printed.
    pub(super) spent: Vec<Vec<u8>>,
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
        self.printed.checked_sub(1).map_or(0, |last| self.lines[0].ends[last].1)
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

    /// Without the text that is printed, but not yet freed.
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
        for (time_ms, _) in &mut lines.ends {
            queue.floor_ms = queue.floor_ms.max(*time_ms);
            *time_ms = queue.floor_ms;
        }
        let reached_ms = lines.reached_ms.map(|time_ms| time_ms.max(queue.floor_ms));
        let Some((first_ms, _)) = lines.ends.first() else {
            self.spent.push(lines.text);
            return reached_ms;
        };
        if is_first {
            self.firsts.push(Reverse((*first_ms, index)));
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

    /// Removes that record, and appends its text to `out`.
    #[inline]
    pub(super) fn move_oldest(&mut self, out: &mut Vec<u8>) {
        let Some(mut first) = self.firsts.peek_mut() else { return };
        let Reverse((time_ms, index)) = &mut *first;
        let queue = &mut self.queues[*index];
        let Some(lines) = queue.lines.front() else { return };
        out.extend_from_slice(&lines.text[queue.printed_bytes()..lines.ends[queue.printed].1]);
        queue.printed += 1;
        if let Some(lines) = queue.lines.pop_front_if(|lines| lines.ends.len() == queue.printed) {
            queue.printed = 0;
            queue.bytes -= lines.size();
            self.bytes -= lines.size();
            self.spent.push(lines.text);
        }
        match queue.lines.front() {
            Some(lines) => *time_ms = lines.ends[queue.printed].0,
            None => _ = PeekMut::pop(first),
        }
    }

    fn index_of(&self, partition_id: &PartitionId) -> Option<usize> {
        self.queues.binary_search_by(|queue| queue.partition_id.cmp(partition_id)).ok()
    }
}

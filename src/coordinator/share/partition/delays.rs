//! The delayed records of a share partition. Each takes 16 bytes of memory and no stored state.
//!
//! They are released strictly in order of time, then offset. The log and one [`DelayMark`] therefore identify them: the
//! records from `first_waiting` to `scanned_to` that sort after the last released one. A new leader rescans that part
//! of the log and releases nothing until it has finished.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Range;

use crate::share::DelayMark;

/// A record with a not-before time. Sorts in release order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DelayedRecord {
    pub not_before_ms: i64,
    pub offset: i64,
}

const BEFORE_ALL: DelayedRecord = DelayedRecord { not_before_ms: i64::MIN, offset: i64::MIN };

#[derive(Debug, Default)]
pub(super) struct Delays {
    waiting: BinaryHeap<Reverse<DelayedRecord>>,
    /// The same records as a bitmap, in words keyed by `offset / 64`. The lowest pins the start offset.
    offsets: BTreeMap<i64, u64>,
    /// The last record released since the queue was last empty.
    released: Option<DelayedRecord>,
    /// The range that a new leader has yet to rescan.
    unread: Range<i64>,
    /// The estimated number of delayed records in that range.
    unread_count: usize,
}

impl Delays {
    /// Resumes from a stored mark that covers about `count` delayed records.
    pub(super) fn resume(mark: &DelayMark, count: usize) -> Self {
        Self {
            released: Some(DelayedRecord { not_before_ms: mark.released_ms, offset: mark.released_offset }),
            unread: mark.first_waiting..mark.scanned_to,
            unread_count: count,
            ..Self::default()
        }
    }

    /// The mark that covers the offsets below `scanned_to`.
    pub(super) fn mark(&self, scanned_to: i64) -> DelayMark {
        let first_waiting = self.first_offset().unwrap_or(scanned_to);
        let DelayedRecord { not_before_ms: released_ms, offset: released_offset } =
            self.released.unwrap_or(BEFORE_ALL);
        DelayMark { first_waiting, scanned_to, released_ms, released_offset }
    }

    /// Whether it is known that no record is delayed.
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.unread.is_empty()
    }

    /// An estimate until the rescan has finished.
    pub(super) fn count(&self) -> usize {
        self.waiting.len() + if self.unread.is_empty() { 0 } else { self.unread_count }
    }

    /// The lowest offset that may be delayed.
    pub(super) fn first_offset(&self) -> Option<i64> {
        let known =
            self.offsets.first_key_value().map(|(word, bits)| word * 64 + i64::from(bits.trailing_zeros()));
        known.into_iter().chain(self.next_unread()).min()
    }

    /// `None` until the rescan has finished.
    pub(super) fn next_due_ms(&self) -> Option<i64> {
        self.waiting.peek().filter(|_| self.unread.is_empty()).map(|first| first.0.not_before_ms)
    }

    /// Delays a new record if necessary. While others are delayed, a due record is queued too, to preserve the release
    /// order.
    pub(super) fn hold(&mut self, record: DelayedRecord, now_ms: i64) -> bool {
        if self.is_empty() {
            self.released = None;
            if record.not_before_ms <= now_ms {
                return false;
            }
        }
        self.add(record)
    }

    /// Removes the next record if it is due, and returns its offset.
    pub(super) fn release(&mut self, now_ms: i64) -> Option<i64> {
        self.next_due_ms().filter(|due_ms| *due_ms <= now_ms)?;
        let Reverse(record) = self.waiting.pop()?;
        if self.waiting.len() < self.waiting.capacity() / 4 {
            self.waiting.shrink_to(2 * self.waiting.len());
        }
        clear(&mut self.offsets, record.offset);
        self.released = Some(record);
        Some(record.offset)
    }

    /// The offset at which the rescan continues.
    pub(super) fn next_unread(&self) -> Option<i64> {
        self.unread.clone().next()
    }

    /// Adds the records that the rescan found below `next`.
    pub(super) fn restore(&mut self, records: &[DelayedRecord], next: i64) {
        for record in records {
            if self.unread.contains(&record.offset) && self.add(*record) {
                self.unread_count = self.unread_count.saturating_sub(1);
            }
        }
        self.unread.start = next;
    }

    /// Drops the records below the log start offset; `true` if there may have been any.
    pub(super) fn forget_below(&mut self, offset: i64) -> bool {
        if self.first_offset().is_none_or(|first| first >= offset) {
            return false;
        }
        self.unread.start = self.unread.start.max(offset);
        for Reverse(record) in self.waiting.iter().filter(|record| record.0.offset < offset) {
            clear(&mut self.offsets, record.offset);
        }
        self.waiting.retain(|record| record.0.offset >= offset);
        true
    }

    fn add(&mut self, record: DelayedRecord) -> bool {
        let waits = Some(record) > self.released;
        if waits {
            self.waiting.push(Reverse(record));
            *self.offsets.entry(record.offset / 64).or_default() |= 1 << (record.offset % 64);
        }
        waits
    }
}

fn clear(offsets: &mut BTreeMap<i64, u64>, offset: i64) {
    let bits = offsets.entry(offset / 64).or_default();
    *bits &= !(1 << (offset % 64));
    if *bits == 0 {
        offsets.remove(&(offset / 64));
    }
}

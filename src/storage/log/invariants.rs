//! The log's invariants, asserted after each change. Those that take time, or that depend on the content of a file or
//! a request, are checked in debug builds only.

use super::Log;
use crate::segment::Segment;

impl Log {
    /// After a change of an offset. Takes constant time.
    #[track_caller]
    pub(super) fn assert_offsets(&self) {
        let start = self.log_start_offset;
        let local_start = self.local_log_start_offset;
        // A transaction that is open at the start of a new replica began in the tier.
        for between in [local_start, self.last_stable_offset()] {
            let offsets = [start, between, self.high_watermark, self.log_end_offset];
            assert!(
                offsets.is_sorted(),
                "{}: the log's offsets are out of order: {offsets:?}",
                self.partition
            );
        }
        let synced = [self.flushed_offset, self.synced_offset, self.durable_offset, self.log_end_offset];
        assert!(synced.is_sorted(), "{}: the synced offsets are out of order: {synced:?}", self.partition);
        assert!(self.dir_changes_synced <= self.dir_changes, "{}: synced a change too many", self.partition);
        assert!(!self.segments.is_empty(), "{}: the log has no active segment", self.partition);
        debug_assert!(
            self.first_segment_base_offset() <= local_start,
            "{}: the log starts at {local_start}, before its first segment",
            self.partition
        );
        debug_assert!(
            self.epochs.entries().last().is_none_or(|(_, start)| *start <= self.log_end_offset),
            "{}: a leader epoch starts after the end: {:?}",
            self.partition,
            self.epochs
        );
    }

    /// After an append to the active segment, which had `size_before` bytes.
    #[track_caller]
    pub(super) fn assert_appended(&self, size_before: u64) {
        self.assert_offsets();
        let active = &self.segments[self.segments.len() - 1];
        let end = self.log_end_offset;
        assert!(active.size > size_before, "{}: the append added no bytes", self.partition);
        assert_eq!(self.producers.end_offset(), end, "{}: the producer state is behind", self.partition);
        debug_assert!(
            active.can_hold(end.previous()),
            "{}: offset {end} is beyond its segment",
            self.partition
        );
        debug_assert!(
            self.are_new_entries_inside(active, size_before),
            "{}: wrong index entry",
            self.partition
        );
        self.producers.debug_assert_transactions();
    }

    /// Whether the last entry of the offset index lies within the segment, if this append added it.
    fn are_new_entries_inside(&self, active: &Segment, size_before: u64) -> bool {
        let last = active.offset_index(&self.location).ok().and_then(|index| index.last().ok()?);
        last.filter(|entry| entry.position >= size_before).is_none_or(|entry| {
            entry.position < active.size && (active.base..self.log_end_offset).contains(&entry.offset)
        })
    }

    /// After segments were opened, added, removed or replaced.
    #[track_caller]
    pub(super) fn assert_invariants(&self) {
        self.assert_offsets();
        let partition = &self.partition;
        let end = self.log_end_offset;
        debug_assert!(self.segments.is_sorted_by(|a, b| a.base < b.base), "{partition}: unordered segments");
        debug_assert!(
            self.segments.last().is_some_and(|active| active.base <= end),
            "{partition}: the active segment starts after the end, {end}"
        );
        debug_assert!(
            self.recovery_point() <= self.flushed_offset,
            "{partition}: recovery would start too late"
        );
        debug_assert!(
            self.epochs.entries().is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1),
            "{partition}: unordered leader epochs: {:?}",
            self.epochs
        );
        debug_assert!(
            self.producers.snapshots().last().is_none_or(|snapshot| *snapshot <= end),
            "{partition}: a producer snapshot is after the end, {end}"
        );
        self.producers.debug_assert_invariants();
    }
}

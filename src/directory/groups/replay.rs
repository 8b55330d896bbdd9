//! Reads a coordinator's log in steps, so that a reader that keeps its state applies only the new records.

use std::ops::Range;

use bytes::Bytes;
use klamm_log_reader::LogReader;
use klamm_record::{BatchHeader, batches};
use klamm_storage::gaps::lacks_records;
use klamm_storage::source::SegmentFile;
use klamm_types::Offset;

use crate::findings::Finding;
use crate::reader::Directory;

const READ_BYTES: usize = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Replayed {
    ToEnd,
    /// The log does not just continue what was applied. The state has to be built again from its start.
    Outdated,
}

/// How much of one log has been applied.
#[derive(Debug, Default)]
pub(super) struct ReplayPosition {
    start: Offset,
    /// All but the active one. Compaction and repairs change them.
    sealed: Vec<SegmentFile>,
    last: Option<BatchHeader>,
    /// Messages from before Kafka 0.11 have no header by which to recognize them.
    has_old_format: bool,
    pub(super) has_damage: bool,
}

impl ReplayPosition {
    /// Passes the batches in `offsets` that are new to `apply`, and reports damage. The first call always reaches the end.
    pub(super) fn advance(
        &mut self,
        directory: &Directory,
        log: &LogReader,
        offsets: Range<Offset>,
        mut apply: impl FnMut(Bytes) -> anyhow::Result<()>,
    ) -> anyhow::Result<Replayed> {
        let mut sealed = log.segments()?;
        sealed.pop();
        if !sealed.starts_with(&self.sealed) || !self.is_in(log, &offsets) {
            return Ok(Replayed::Outdated);
        }
        self.start = offsets.start;
        self.sealed = sealed;
        let is_continued = self.last.is_some();
        let mut has_hole = false;
        let mut cursor = log.cursor(self.next_offset());
        while let Some(bytes) = cursor.read_intact(READ_BYTES, offsets.end, |damage| {
            self.has_damage = true;
            directory.report(Finding::of(&damage));
        })? {
            for batch in batches(&bytes) {
                let Ok(batch) = batch else {
                    self.has_old_format = true;
                    break;
                };
                has_hole |= lacks_records(&batch.header, self.next_offset());
                self.last = Some(batch.header);
            }
            apply(bytes)?;
        }
        has_hole |= self.next_offset() < offsets.end;
        // The cleaner may have removed a tombstone or a marker for a record that an earlier call has applied.
        Ok(if is_continued && has_hole { Replayed::Outdated } else { Replayed::ToEnd })
    }

    fn next_offset(&self) -> Offset {
        self.last.map_or(self.start, |last| last.next_offset())
    }

    /// Whether the log still has the batches that were applied. Recovery or a new leader may have replaced its end.
    fn is_in(&self, log: &LogReader, offsets: &Range<Offset>) -> bool {
        if self.has_damage || self.has_old_format {
            return false;
        }
        let Some(last) = self.last else { return true };
        if offsets.start != self.start || offsets.end < last.next_offset() {
            return false;
        }
        let Ok(Some(found)) = log.cursor(last.base_offset).read(1, offsets.end) else { return false };
        BatchHeader::parse(&found).is_ok_and(|header| header == last)
    }
}

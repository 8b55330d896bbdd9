//! Reads logs that may be damaged or separated from their log directory. What checkpoints, indexes and the metadata log
//! would tell is taken from the batches instead.

use std::io;
use std::sync::Arc;

use klamm_record::{BATCH_HEADER_SIZE, BatchHeader};
use klamm_storage::disk::{Disk, ReadFile};
use klamm_storage::log_files::Suffix;
use klamm_storage::outcomes::TransactionOutcomes;
use klamm_storage::source::{SegmentFile, SegmentSource};
use klamm_storage::{Situation, StorageError};
use klamm_types::{Offset, TopicPartition};

use super::LogReader;
use super::ends::SegmentEnd;
use crate::directory::DirectoryReader;
use crate::inspect::{LogWalk, Step};
use klamm_storage::gaps::GapVerdict;

impl LogReader {
    /// Reads a log without the checkpoints of a log directory. Unlike [`LogReader::new`], it reports gaps and an
    /// incomplete end.
    pub fn detached(
        disk: Arc<dyn Disk>,
        source: Arc<dyn SegmentSource>,
        partition: TopicPartition,
        situation: Situation,
    ) -> Self {
        let without_checkpoints = DirectoryReader::at(disk, source.location());
        Self { log_dir: Some((without_checkpoints, partition)), situation, ..Self::new(source) }
    }

    /// Prepares to read the log as it is now, whatever its damage. The end is found by checking the whole last segment,
    /// an unreadable index is ignored, and an I/O error counts as damage to the rest of its segment.
    pub fn for_salvage(mut self) -> Result<Self, StorageError> {
        self.is_salvaged = true;
        if !self.is_in_use()? {
            let last = self.segment_with(Offset(i64::MAX))?;
            self.fixed_end = last.zip(self.end_by(|segment| Ok(self.checked_end(segment)))?);
        }
        Ok(self)
    }

    /// The end that [`Self::for_salvage`] has found, unless a writer has changed the log since. Its checkpoints would then
    /// be beyond that end.
    pub(super) fn fixed_end(&self) -> Result<Option<&SegmentEnd>, StorageError> {
        let Some((last, end)) = &self.fixed_end else { return Ok(None) };
        let is_unchanged = self.segment_with(Offset(i64::MAX))? == Some(*last);
        Ok(if is_unchanged { Some(end) } else { None })
    }

    /// Decides all transactions, whatever the damage. Reads every segment.
    pub fn transaction_outcomes(&self) -> Result<TransactionOutcomes, StorageError> {
        let mut outcomes = TransactionOutcomes::default();
        for SegmentFile { base, .. } in self.segments()? {
            outcomes.add(self.open_segment(base), self.source.origin_of(base).map(|origin| (origin, base)));
        }
        outcomes.finish(|gap| !matches!(self.judge_gap(gap), Ok(GapVerdict::Explained { .. })));
        Ok(outcomes)
    }

    fn open_segment(&self, base: Offset) -> io::Result<Arc<dyn ReadFile>> {
        self.source
            .open(base, Suffix::Log)
            .map_err(io::Error::other)?
            .ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn checked_end(&self, segment: SegmentFile) -> SegmentEnd {
        let mut end = SegmentEnd::of_empty(segment);
        if let Err(error) = self.open_segment(segment.base).and_then(|file| check_to_end(&file, &mut end)) {
            end.torn.get_or_insert((0, error.to_string()));
        }
        end
    }
}

/// Advances `end` over the batches of `file`. A damaged batch counts if its header fits the log, so that a cursor
/// reports its offsets.
fn check_to_end(file: &Arc<dyn ReadFile>, end: &mut SegmentEnd) -> io::Result<()> {
    let mut walk = LogWalk::new(&**file, 0, end.segment.bytes)?.within(end.segment.base, None);
    // The end before the latest gap, in case that gap is a corrupt base offset.
    let mut floor = end.segment.base;
    while let Some(step) = walk.next()? {
        let (position, why) = match step {
            Step::Entry { raw, is_intact: true } => {
                let (Ok(frame), Ok(last)) = (raw.frame(), raw.last_offset()) else { continue };
                let base = frame.base_offset;
                end.is_misnamed |= raw.position == 0 && (Offset::ZERO..floor).contains(&base);
                if base >= floor || end.is_misnamed {
                    floor = if base > end.next { end.next } else { last.next() };
                    end.contiguous_next = end.next + (last - base) + 1;
                    end.next = last.next();
                    end.torn = None;
                    continue;
                }
                (raw.position, format!("its base offset {base} is out of order"))
            }
            Step::Entry { raw, .. } => (raw.position, "its checksum does not match".to_owned()),
            Step::Unreadable(bytes) => (bytes.position, "it is truncated or overwritten".to_owned()),
        };
        let mut bytes = [0; BATCH_HEADER_SIZE];
        let filled = file.read_at(&mut bytes, position)?;
        let fits = |header: &BatchHeader| {
            header.base_offset == end.next
                && header.record_count > 0
                && header.record_count - 1 == header.last_offset_delta
        };
        match BatchHeader::parse(&bytes[..filled]).ok().filter(fits) {
            Some(header) if end.torn.is_none() => {
                end.next = header.next_offset();
                end.contiguous_next = end.next;
            }
            _ => _ = end.torn.get_or_insert((position, why)),
        }
    }
    Ok(())
}

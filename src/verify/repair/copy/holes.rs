//! Finds the holes of a log: the offsets that have lost their batches, and the places in its files where those belong.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use klamm_log_reader::{CleanupPolicy, PartitionFiles, SegmentFile, SegmentSource as _};
use klamm_record::{BATCH_HEADER_SIZE, BatchHeader};
use klamm_storage::StorageError;
use klamm_storage::disk::ReadFile;
use klamm_storage::fillers::stands_for_loss;
use klamm_storage::gaps::shows_compaction;
use klamm_storage::log_files::Suffix;
use klamm_storage::scan::{SCAN_WINDOW, ScanError, ScannedBatch, Scanner};
use klamm_types::{LeaderEpoch, Offset, ProducerId};

use super::{OPEN_END, RepairTarget};

#[derive(Debug, Clone, Default)]
pub(super) struct Hole {
    pub(super) offsets: Range<Offset>,
    /// `None` between two segments, and at either end of the log.
    pub(super) segment: Option<SegmentFile>,
    /// What that segment has in place of the batches.
    pub(super) bytes: Range<u64>,
    /// The bytes are the empty batches and the markers of an earlier repair.
    pub(super) is_repaired: bool,
    /// The producers of those markers.
    pub(super) markers: Vec<ProducerId>,
    /// The header of the first damaged batch, if it is still plausible.
    pub(super) header: Option<BatchHeader>,
    /// The leader epochs of the batches around it.
    pub(super) epoch_before: Option<LeaderEpoch>,
    pub(super) epoch_after: Option<LeaderEpoch>,
    /// No segment with records precedes or contains it, so it may begin inside a batch.
    pub(super) is_first: bool,
    /// No segment or batch follows it.
    pub(super) is_last: bool,
}

impl Hole {
    /// Whether new segments may begin in it.
    pub(super) fn ends_segment(&self) -> bool {
        self.segment.is_none_or(|segment| segment.bytes == self.bytes.end)
    }
}

#[derive(Debug, Default)]
pub(super) struct Holes {
    /// In the order of their offsets.
    pub(super) list: Vec<Hole>,
    /// The cleaner may have removed records below this offset.
    pub(super) compacted_end: Offset,
    /// The log's leader epoch checkpoint; empty if that is lost.
    pub(super) epochs: Vec<(LeaderEpoch, Offset)>,
}

impl Holes {
    pub(super) fn find(target: &RepairTarget) -> Result<Self, StorageError> {
        let mut search = Search {
            target,
            holes: Vec::new(),
            next: target.first_offset(),
            end: if target.may_continue { OPEN_END } else { target.end },
            epoch: None,
            compacted_end: target.compaction.cleaner_point.unwrap_or_default(),
            is_compacted: target.compaction.is_compacted()
                || target.compaction.situation.policy() == CleanupPolicy::Unknown,
        };
        let files = PartitionFiles::new(Arc::clone(&target.disk), &target.dir);
        for (slot, segment) in target.segments.iter().enumerate() {
            search.add_gap(segment.base, Hole { is_first: slot == 0, ..Hole::default() });
            let next_base = target.segments.get(slot + 1).map(|next| next.base);
            let file = files.open(segment.base, Suffix::Log)?.ok_or_else(|| io::ErrorKind::NotFound.into());
            file.and_then(|file| search.scan(&*file, *segment, next_base))
                .map_err(StorageError::io("read", &files.path(segment.base, Suffix::Log)))?;
        }
        let is_first = target.segments.is_empty();
        if search.next < search.end || is_first {
            search.add(search.end.max(search.next), Hole { is_first, is_last: true, ..Hole::default() });
        }
        if let Some(hole) = search.holes.first_mut() {
            hole.is_first |= hole.is_repaired
                && hole.bytes.start == 0
                && hole.ends_segment()
                && hole.segment == target.segments.first().copied();
        }
        let mut epochs = target.files().leader_epochs().unwrap_or_default();
        if target.was_restarted {
            epochs.retain(|(_, start)| *start < target.end);
        }
        Ok(Self {
            list: search.holes,
            compacted_end: if search.is_compacted { search.compacted_end } else { Offset::ZERO },
            epochs,
        })
    }

    /// The hole that contains `offset`, or else the next one.
    pub(super) fn at_or_after(&self, offset: Offset) -> Option<&Hole> {
        self.list.get(self.list.partition_point(|hole| hole.offsets.end <= offset))
    }

    pub(super) fn at(&self, offset: Offset) -> Option<&Hole> {
        self.at_or_after(offset).filter(|hole| hole.offsets.start <= offset)
    }

    /// From the start of the first to the end of the last.
    pub(super) fn offsets(&self) -> Range<Offset> {
        let both = self.list.first().zip(self.list.last());
        both.map(|(first, last)| first.offsets.start..last.offsets.end).unwrap_or_default()
    }
}

struct Search<'a> {
    target: &'a RepairTarget,
    holes: Vec<Hole>,
    /// Every offset below it is accounted for.
    next: Offset,
    /// Where the log should end.
    end: Offset,
    /// Of the last batch.
    epoch: Option<LeaderEpoch>,
    compacted_end: Offset,
    is_compacted: bool,
}

impl Search<'_> {
    fn scan(
        &mut self,
        file: &dyn ReadFile,
        segment: SegmentFile,
        next_base: Option<Offset>,
    ) -> io::Result<()> {
        let mut scanner = Scanner::reading(file, 0, segment.bytes, SCAN_WINDOW);
        loop {
            let position = scanner.position();
            match peek_intact(&mut scanner) {
                Ok(None) => return Ok(()),
                Ok(Some(batch)) => {
                    self.add_batch(segment, &batch);
                    scanner.jump(batch.end());
                }
                Err(ScanError::Broken { .. }) => {
                    let intact = scanner.find_intact(position, Some(self.next), next_base)?;
                    let resumes = intact.map(|batch| batch.base_offset).or(next_base);
                    let hole = Hole {
                        segment: Some(segment),
                        bytes: position..intact.map_or(segment.bytes, |batch| batch.position),
                        header: self.damaged_header(file, position)?,
                        is_last: resumes.is_none(),
                        ..Hole::default()
                    };
                    scanner.jump(hole.bytes.end);
                    let end = resumes.unwrap_or(self.end);
                    if self.next < end {
                        self.add(end, hole);
                    }
                }
                Err(ScanError::Io(error)) => return Err(error),
            }
        }
    }

    fn damaged_header(&self, file: &dyn ReadFile, position: u64) -> io::Result<Option<BatchHeader>> {
        let mut bytes = [0; BATCH_HEADER_SIZE];
        let filled = file.read_at(&mut bytes, position)?;
        Ok(BatchHeader::parse(&bytes[..filled]).ok().filter(|header| header.base_offset >= self.next))
    }

    fn add_batch(&mut self, segment: SegmentFile, batch: &ScannedBatch) {
        let Some(mut header) = batch.header else {
            self.next = batch.last_offset.next();
            return;
        };
        self.target.losses.correct(segment.base, batch.position, &mut header);
        let place = |bytes: Range<u64>| Hole { segment: Some(segment), bytes, ..Hole::default() };
        self.add_gap(header.base_offset, place(batch.position..batch.position));
        let is_filler = stands_for_loss(&header);
        let is_adjacent = |last: &Hole| last.segment == Some(segment) && last.bytes.end == batch.position;
        let extends_hole =
            is_filler && self.holes.last().is_some_and(|last| last.is_repaired && is_adjacent(last));
        let epoch = Some(header.leader_epoch).filter(|epoch| *epoch != LeaderEpoch::UNKNOWN);
        if !extends_hole {
            let waiting = self.holes.iter_mut().rev().take_while(|hole| hole.epoch_after.is_none());
            waiting.for_each(|hole| hole.epoch_after = epoch);
        }
        if is_filler && !extends_hole {
            self.add(header.next_offset(), Hole { is_repaired: true, ..place(batch.position..batch.end()) });
        }
        if is_filler && let Some(hole) = self.holes.last_mut() {
            hole.offsets.end = header.next_offset();
            hole.bytes.end = batch.end();
            hole.markers.extend(header.is_control().then_some(header.producer_id));
        }
        if shows_compaction(&header) {
            self.is_compacted = true;
            self.compacted_end = self.compacted_end.max(header.next_offset());
        }
        self.epoch = epoch.or(self.epoch);
        self.next = header.next_offset();
    }

    /// Accounts for the offsets before `end` that have no batch. The verification has told losses from compaction.
    fn add_gap(&mut self, end: Offset, place: Hole) {
        if end <= self.next {
            return;
        }
        if self.target.losses.overlap(&(self.next..end)) {
            self.add(end, place);
        } else {
            self.compacted_end = self.compacted_end.max(end);
            self.next = end;
        }
    }

    fn add(&mut self, end: Offset, hole: Hole) {
        self.holes.push(Hole { offsets: self.next..end, epoch_before: self.epoch, ..hole });
        self.next = end;
    }
}

fn peek_intact(scanner: &mut Scanner<'_>) -> Result<Option<ScannedBatch>, ScanError> {
    let Some(batch) = scanner.peek()? else { return Ok(None) };
    scanner.check_crc(&batch)?;
    Ok(Some(batch))
}

//! Reads what the outcomes are decided from: batches, damaged bytes, transaction indexes and producer snapshots.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use klamm_record::{BATCH_HEADER_SIZE, BatchHeader, BatchRef, NO_SEQUENCE};
use klamm_types::{Offset, ProducerId};

use super::{LossKind, NextKind, OPEN_END, TransactionOutcomes, restore_marker};
use crate::disk::ReadFile;
use crate::error::StorageError;
use crate::fillers::{MARKER_BYTES, MarkerBatch};
use crate::log_files::{Suffix, file_name};
use crate::producer_state::Marker;
use crate::scan::{SCAN_WINDOW, ScanError, ScannedBatch, Scanner};
use crate::source::{SegmentSource, bases_in};
use crate::{producer_snapshot, transaction_index};

/// A batch in a segment file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BatchLocation {
    pub bytes: Range<u64>,
    pub offsets: Range<Offset>,
}

enum Step<'a> {
    Batch {
        position: u64,
        batch: BatchRef<'a>,
    },
    /// Invalid bytes, and the base offset of the intact batch after them.
    Damage {
        bytes: Range<u64>,
        resumes: Option<Offset>,
    },
}

impl TransactionOutcomes {
    /// Scans the log's next segment. If the file has its original name, `origin` is its log and its base offset.
    pub fn add(&mut self, file: io::Result<Arc<dyn ReadFile>>, origin: Option<(&dyn SegmentSource, Offset)>) {
        if let Some((log, base)) = origin {
            self.skip_to(base, LossKind::BeforeSegment);
            self.add_index(log, base);
        }
        // An unreadable file is reported when its records are read.
        if file.and_then(|file| self.add_batches(&*file, origin.map(|(_, base)| base))).is_err() {
            self.add_loss(self.next.unwrap_or_default()..OPEN_END, LossKind::Unknown);
        }
        if let Some((log, _)) = origin {
            self.add_evidence(log);
        }
    }

    /// Decides the transactions of the segments of `log` that overlap `offsets`, and restores damaged markers. The log
    /// is known to have reached `end`. `is_lost` tells whether a gap before a segment is a loss, not compaction.
    pub fn of_log(
        log: &dyn SegmentSource,
        offsets: Range<Offset>,
        end: Offset,
        is_lost: impl Fn(&Range<Offset>) -> bool,
    ) -> Result<Self, StorageError> {
        let bases = Vec::from_iter(bases_in(&log.file_names()?, Suffix::Log));
        let first = bases.partition_point(|base| *base <= offsets.start).saturating_sub(1);
        let after = bases.partition_point(|base| *base < offsets.end).max(first);
        let mut outcomes = Self { restored: Some(BTreeMap::new()), ..Self::default() };
        for &base in &bases[first..after] {
            let file = log.open(base, Suffix::Log)?.ok_or_else(|| io::ErrorKind::NotFound.into());
            outcomes.add(file, Some((log, base)));
        }
        match bases.get(after) {
            Some(base) => outcomes.skip_to(*base, LossKind::BeforeSegment),
            None if outcomes.next.is_some_and(|next| next < end) => outcomes.skip_to(end, LossKind::Unknown),
            None => {}
        }
        outcomes.add_evidence(log);
        outcomes.losses.retain(|loss| match loss.kind {
            LossKind::BeforeSegment => is_lost(&loss.offsets),
            kind => kind != LossKind::BeforeFirstBatch,
        });
        outcomes.decide();
        Ok(outcomes)
    }

    /// An index that is missing or corrupt is no evidence.
    fn add_index(&mut self, log: &dyn SegmentSource, base: Offset) {
        let bytes = log.read(&file_name(base, Suffix::TransactionIndex)).ok().flatten().unwrap_or_default();
        for entry in transaction_index::parse(&bytes, base).unwrap_or_default() {
            self.producers.entry(entry.producer_id).or_default().aborted.push(entry);
        }
    }

    /// Reads the producer snapshots and the transaction indexes of missing segments, once there is a loss.
    fn add_evidence(&mut self, log: &dyn SegmentSource) {
        let Some(from) = self.losses.first().map(|loss| loss.offsets.start) else { return };
        if self.snapshots.is_some() {
            return;
        }
        let names = log.file_names().unwrap_or_default();
        for base in bases_in(&names, Suffix::TransactionIndex).difference(&bases_in(&names, Suffix::Log)) {
            self.add_index(log, *base);
        }
        let snapshots = bases_in(&names, Suffix::Snapshot)
            .into_iter()
            .filter(|offset| *offset > from)
            .filter_map(|offset| {
                let bytes = log.read(&file_name(offset, Suffix::Snapshot)).ok()??;
                let entries = producer_snapshot::parse(&bytes).ok()?.into_iter();
                let open =
                    entries.filter_map(|entry| Some((entry.producer_id, entry.transaction_first_offset?)));
                Some((offset, open.collect()))
            });
        self.snapshots = Some(snapshots.collect());
    }

    fn add_batches(&mut self, file: &dyn ReadFile, base: Option<Offset>) -> io::Result<()> {
        let mut is_first = true;
        let mut follows_marker = false;
        // The previous batch, if it is a marker that follows a gap, and so may have been moved forward.
        let mut marker_after_gap = None;
        walk(file, base, |step| {
            let batch = match step {
                Step::Batch { batch, .. } => batch,
                Step::Damage { bytes, resumes } => return self.add_damage(file, bytes, resumes),
            };
            let header = &batch.header;
            // A marker with a corrupt base offset no longer separates two transactions.
            let is_at_marker = follows_marker || header.is_control();
            if let Some(end) = self.end.filter(|end| is_at_marker && !is_first && header.base_offset < *end) {
                self.misplaced.extend([header.base_offset, end].into_iter().chain(marker_after_gap));
            }
            let follows_gap = self.next.is_some_and(|next| next < header.base_offset);
            marker_after_gap = (follows_gap && header.is_control()).then_some(header.base_offset);
            // A file without its original name may be several segments in a row, as from `cat`.
            if is_first || (base.is_none() && follows_gap) {
                self.skip_to(header.base_offset, LossKind::BeforeFirstBatch);
            }
            is_first = false;
            follows_marker = header.is_control();
            self.add_batch(&batch);
            Ok(())
        })
    }

    /// Adds an intact batch, in log order. A reader that follows a log may call it after [`Self::finish`], or alone.
    pub fn add_batch(&mut self, batch: &BatchRef<'_>) {
        let header = &batch.header;
        if self.epochs.last().is_none_or(|(latest, _)| *latest < header.leader_epoch) {
            self.epochs.push((header.leader_epoch, header.base_offset));
        }
        self.end = Some(header.next_offset());
        self.next = self.end;
        if let Some(marker) = Marker::read(batch) {
            self.add_marker(header, marker.is_abort(), NextKind::Marker);
        } else if header.is_transactional() && !header.is_control() && header.has_or_had_records() {
            self.add_records(header);
        }
    }

    /// Identifies the damaged batches as far as their headers chain, and takes the rest as a loss.
    fn add_damage(
        &mut self,
        file: &dyn ReadFile,
        bytes: Range<u64>,
        resumes: Option<Offset>,
    ) -> io::Result<()> {
        let mut position = bytes.start;
        let end = resumes.unwrap_or(OPEN_END);
        while position < bytes.end {
            let Some(next) = self.next.filter(|next| *next < end) else { return Ok(()) };
            let mut head = [0; MARKER_BYTES];
            let left = bytes.end - position;
            let filled = file.read_at(&mut head[..left.min(MARKER_BYTES as u64) as usize], position)?;
            let head = &head[..filled];
            let latest = resumes.map_or(next, |end| end.previous());
            if self.restored.is_some()
                && restore_marker(head).is_some_and(|it| self.restore(it, next, latest))
            {
                position += MARKER_BYTES as u64;
                continue;
            }
            let header = BatchHeader::parse(head).ok();
            let Some(data_end) = header.and_then(|header| end_of_records(&header, next, left, resumes))
            else {
                let is_marker = header.is_some_and(|it| may_be_marker(&it) && it.size() as u64 <= left);
                let may_be_unfinished = resumes.is_none() && !is_marker;
                let kind = if may_be_unfinished { LossKind::UnfinishedWrite } else { LossKind::Unknown };
                self.add_loss(next..end, kind);
                return Ok(());
            };
            self.add_loss(next..data_end, LossKind::Identified);
            position += header.map_or(BATCH_HEADER_SIZE, |header| header.size()) as u64;
        }
        if let Some(next) = self.next.filter(|next| resumes.is_some_and(|end| *next < end)) {
            self.add_loss(next..end, LossKind::Unknown);
        }
        Ok(())
    }

    /// Adds a restored marker, if its base offset is from `next` to `latest`. Compaction may have left a gap before it.
    fn restore(&mut self, bytes: MarkerBatch, next: Offset, latest: Offset) -> bool {
        let Ok(batch) = BatchRef::first(&bytes) else { return false };
        let offset = batch.header.base_offset;
        let Some(marker) = Marker::read(&batch).filter(|_| (next..=latest).contains(&offset)) else {
            return false;
        };
        self.add_loss(next..offset.next(), LossKind::Identified);
        self.add_marker(&batch.header, marker.is_abort(), NextKind::RestoredMarker);
        self.restored.get_or_insert_default().insert(offset, bytes);
        true
    }
}

/// For a damaged batch, whose control bit may be what is wrong.
fn may_be_marker(header: &BatchHeader) -> bool {
    header.is_control()
        || (header.size() == MARKER_BYTES && header.has_producer() && header.base_sequence == NO_SEQUENCE)
}

/// The offset after a damaged batch that certainly held records, and no marker. Any one field of its header may be
/// wrong, so several must agree. `left` bytes are damaged from its start on.
fn end_of_records(header: &BatchHeader, next: Offset, left: u64, resumes: Option<Offset>) -> Option<Offset> {
    if may_be_marker(header) {
        return None;
    }
    let is_consistent = header.base_offset == next
        && header.record_count > 0
        && header.record_count - 1 == header.last_offset_delta
        && resumes.is_none_or(|end| header.next_offset() <= end);
    if is_consistent {
        return Some(header.next_offset());
    }
    // A corrupt length would not lead exactly to the next intact batch.
    resumes.filter(|_| header.size() as u64 == left && header.size() != MARKER_BYTES)
}

/// The intact batches of a producer that start within `offsets`, in the segment `file` with the base offset `base`.
pub fn batches_of(
    file: &dyn ReadFile,
    base: Offset,
    producer_id: ProducerId,
    offsets: &Range<Offset>,
) -> io::Result<Vec<BatchLocation>> {
    let mut found = Vec::new();
    walk(file, Some(base), |step| {
        if let Step::Batch { position, batch: BatchRef { header, bytes } } = step
            && header.producer_id == producer_id
            && offsets.contains(&header.base_offset)
        {
            let bytes = position..position + bytes.len() as u64;
            found.push(BatchLocation { bytes, offsets: header.base_offset..header.next_offset() });
        }
        Ok(())
    })?;
    Ok(found)
}

/// Visits the intact batches of a file, and the invalid bytes between them. Old message formats have no transactions.
fn walk(
    file: &dyn ReadFile,
    base: Option<Offset>,
    mut visit: impl FnMut(Step<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let mut scanner = Scanner::reading(file, 0, file.len()?, SCAN_WINDOW);
    let mut expected = base;
    while scanner.position() < scanner.end() {
        let position = scanner.position();
        match next_intact(&mut scanner) {
            Ok(None) => break,
            Ok(Some(scanned)) => {
                expected = Some(scanned.last_offset.next());
                if let Some(header) = scanned.header {
                    visit(Step::Batch {
                        position,
                        batch: BatchRef { header, bytes: scanner.bytes(&scanned)? },
                    })?;
                }
            }
            Err(ScanError::Io(error)) => return Err(error),
            Err(ScanError::Broken { .. }) if scanner.has_only_zeros_from(position)? => {
                return visit(Step::Damage { bytes: position..scanner.end(), resumes: None });
            }
            Err(ScanError::Broken { .. }) => {
                let intact = scanner.find_intact(position, expected, None)?;
                let end = intact.map_or(scanner.end(), |batch| batch.position);
                visit(Step::Damage { bytes: position..end, resumes: intact.map(|batch| batch.base_offset) })?;
                scanner.jump(end);
            }
        }
    }
    Ok(())
}

fn next_intact(scanner: &mut Scanner<'_>) -> Result<Option<ScannedBatch>, ScanError> {
    let Some(scanned) = scanner.next()? else { return Ok(None) };
    scanner.check_crc(&scanned).map(|()| Some(scanned))
}

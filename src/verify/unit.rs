//! Reads one unit of work, a segment or part of a large one, sequentially and together with its indexes.
//!
//! Units are independent. A unit's start position comes from the offset index. If that was wrong, the previous unit
//! ends elsewhere, and [`super::merge`] reads the rest of the segment again.

use std::io;
use std::path::{Path, PathBuf};

use klamm_log_reader::State;
use klamm_record::{
    BatchHeader, BatchRef, DecompressionLimits, LegacyMessage, Scratch, StoredBatchError, check_records,
};
use klamm_storage::disk::{Access, ReadFile};
use klamm_storage::fillers::stands_for_loss;
use klamm_storage::gaps::{is_filler, shows_compaction};
use klamm_storage::log_files::Suffix;
use klamm_storage::scan::{ScanError, ScannedBatch, Scanner, TRUSTED_SIZE_MAX};
use klamm_storage::time_ranges::TimeRange;
use klamm_types::{LeaderEpoch, Offset};

use crate::context::Context;
use crate::finding::{Finding, Findings, Remedy};
use crate::index_check::{IndexCheck, IndexReport};
use crate::order::{Misplaced, Order};
use crate::plan_units::Unit;
use crate::producers::{Event, ProducerEvents};
use crate::time_ranges::TimeRangeCheck;

/// A stored batch may decompress to a large size. It is streamed, so the limit can be high.
const LIMITS: DecompressionLimits = DecompressionLimits { floor_bytes: 4 << 30, ratio: 1_000 };
/// Messages from before Kafka 0.11 are decompressed in one piece.
const LEGACY_LIMITS: DecompressionLimits = DecompressionLimits { floor_bytes: 64 << 20, ratio: 100 };
/// Small enough to stay in a core's cache between the copy, the checksum and the record checks.
const WINDOW_BYTES: usize = 128 << 10;
/// Progress is reported about once per this many bytes.
const PROGRESS_BYTES: u64 = 1 << 20;

/// Buffers that a thread reuses across units.
#[derive(Debug, Default)]
pub struct ScanBuffers {
    window: Vec<u8>,
    scratch: Scratch,
}

/// A batch whose leader epoch differs from the checkpoint.
#[derive(Debug, Clone, Copy)]
pub(super) struct WrongEpoch {
    pub(super) position: u64,
    pub(super) offset: Offset,
    pub(super) found: LeaderEpoch,
    pub(super) listed: Option<LeaderEpoch>,
}

/// A summary of the leader epochs in a unit.
#[derive(Debug, Default)]
pub(super) struct EpochTally {
    pub(super) wrong: u64,
    pub(super) first_wrong: Option<WrongEpoch>,
    pub(super) first: Option<LeaderEpoch>,
    /// The previous batch, if it is wrong. The next one may show that it is the only wrong one.
    pending: Option<WrongEpoch>,
    last_right: Option<LeaderEpoch>,
    /// Batches that match neither the checkpoint nor their neighbors.
    pub(super) blamed: Vec<WrongEpoch>,
    /// The batch with the lowest epoch, and the highest epoch, to detect decreases across units.
    pub(super) lowest: Option<WrongEpoch>,
    pub(super) highest: Option<LeaderEpoch>,
    /// The first batch with a lower epoch than an earlier one.
    pub(super) went_back: Option<WrongEpoch>,
}

#[derive(Debug, Default, Clone, Copy)]
pub struct Counts {
    pub batches: u64,
    /// According to the batch headers.
    pub records: u64,
    /// The batches that a repair or recovery has written in place of lost ones.
    pub fillers: u64,
    /// Bytes of logs.
    pub bytes: u64,
    /// Entries of `.index` and `.timeindex`.
    pub index_entries: u64,
    pub max_timestamp_ms: i64,
}

impl Counts {
    pub fn add(&mut self, other: &Self) {
        self.batches += other.batches;
        self.records += other.records;
        self.fillers += other.fillers;
        self.bytes += other.bytes;
        self.index_entries += other.index_entries;
        self.max_timestamp_ms = self.max_timestamp_ms.max(other.max_timestamp_ms);
    }
}

#[derive(Debug, Default)]
pub(super) struct UnitReport {
    /// A running broker deleted the file.
    pub(super) is_gone: bool,
    pub(super) stopped_at: u64,
    /// The expected base offsets of this unit's first batch, and of the next unit's.
    pub(super) expected: Offset,
    pub(super) next: Offset,
    pub(super) findings: Findings,
    /// Gaps between batches, unless the log is compacted: the position, and the half-open range of missing offsets.
    pub(super) gaps: Vec<(u64, Offset, Offset)>,
    /// A batch has fewer records than offsets, or a delete horizon.
    pub(super) is_compacted: bool,
    pub(super) is_damaged: bool,
    pub(super) epochs: EpochTally,
    pub(super) events: Vec<Event>,
    pub(super) index_check: IndexReport,
    pub(super) max_timestamp_ms: i64,
    pub(super) counts: Counts,
}

impl UnitReport {
    /// The report of a unit whose file is missing or unreadable.
    pub(super) fn gone(unit: &Unit) -> Self {
        Self { is_gone: true, stopped_at: unit.end, ..Self::default() }
    }
}

pub(super) fn read_unit(
    context: &Context,
    unit: &Unit,
    buffers: &mut ScanBuffers,
    progress: &(dyn Fn(u64) + Sync),
) -> io::Result<UnitReport> {
    let base = context.segments[unit.slot].base;
    let path = context.path(base, Suffix::Log);
    let file = match context.disk.open(&path, Access::Read) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound && context.state != State::Clean => {
            return Ok(UnitReport::gone(unit));
        }
        Err(error) => return Err(error),
    };
    Reader::new(context, unit, path, &*file, buffers)?.run(progress)
}

struct Reader<'a> {
    context: &'a Context,
    unit: &'a Unit,
    path: PathBuf,
    file: &'a dyn ReadFile,
    scanner: Scanner<'a>,
    scratch: &'a mut Scratch,
    order: Order,
    index_check: IndexCheck,
    time_ranges: Option<TimeRangeCheck>,
    producer_events: ProducerEvents,
    /// The producer snapshots that the scan has not reached yet.
    snapshots: &'a [Offset],
    report: UnitReport,
}

impl<'a> Reader<'a> {
    fn new(
        context: &'a Context,
        unit: &'a Unit,
        path: PathBuf,
        file: &'a dyn ReadFile,
        buffers: &'a mut ScanBuffers,
    ) -> io::Result<Self> {
        let ScanBuffers { window, scratch } = buffers;
        window.resize(WINDOW_BYTES, 0);
        let base = context.segments[unit.slot].base;
        let mut scanner = Scanner::new(file, unit.start, unit.file_end, window);
        let expected = expected_at(base, unit, &mut scanner)?;
        let mut index_check = IndexCheck::open(context, unit)?;
        if unit.skips_entries {
            index_check.skip(unit.start, Some(expected))?;
        }
        let ahead = context.snapshots.partition_point(|offset| *offset <= expected);
        let mut report = UnitReport { expected, max_timestamp_ms: i64::MIN, ..UnitReport::default() };
        let order = Order::new(expected);
        let snapshots = &context.snapshots[ahead..];
        Ok(Self {
            context,
            unit,
            path,
            file,
            scanner,
            scratch,
            order,
            index_check,
            time_ranges: TimeRangeCheck::open(context, unit, &mut report.findings),
            producer_events: ProducerEvents::default(),
            snapshots,
            report,
        })
    }
}

/// The expected base offset of the unit's first batch.
fn expected_at(base: Offset, unit: &Unit, scanner: &mut Scanner<'_>) -> io::Result<Offset> {
    if let Some(due) = unit.due {
        return Ok(due);
    }
    let Some(last) = unit.first_last_offset else { return Ok(base) };
    match scanner.peek() {
        Ok(Some(batch)) => Ok(last + -(batch.last_offset - batch.base_offset)),
        Ok(None) | Err(ScanError::Broken { .. }) => Ok(last),
        Err(ScanError::Io(error)) => Err(error),
    }
}

impl Reader<'_> {
    fn run(mut self, progress: &(dyn Fn(u64) + Sync)) -> io::Result<UnitReport> {
        let mut position = self.unit.start;
        let mut reported = position;
        while position < self.unit.end {
            position = match self.check_at(position) {
                Ok(end) => end,
                Err(ScanError::Broken { why, .. }) => self.skip_bad(position, &why)?,
                Err(ScanError::Io(error)) => return Err(error),
            };
            if position - reported >= PROGRESS_BYTES {
                progress(position - reported);
                reported = position;
            }
        }
        progress(position - reported);
        self.finish(position)
    }

    /// Checks and records the batch at `position`. Returns the position after it.
    fn check_at(&mut self, position: u64) -> Result<u64, ScanError> {
        self.scanner.jump(position);
        let Some(scanned) = self.scanner.peek()? else { return Ok(self.unit.end) };
        match scanned.header {
            Some(header) => self.batch(&scanned, &header)?,
            None => self.legacy(&scanned)?,
        }
        Ok(scanned.end())
    }

    fn batch(&mut self, scanned: &ScannedBatch, header: &BatchHeader) -> Result<(), ScanError> {
        let Self {
            scanner,
            scratch,
            report,
            index_check,
            producer_events,
            order,
            snapshots,
            context,
            path,
            ..
        } = self;
        let position = scanned.position;
        scanner.check_crc(scanned)?;
        let batch = BatchRef { header: *header, bytes: scanner.bytes(scanned)? };
        let broken = match check_records(&batch, &LIMITS, scratch) {
            Ok(times_ms) => {
                if let Some(check) = &mut self.time_ranges {
                    check.batch(&TimeRange::of_batch(position, header, times_ms), &mut report.findings);
                }
                None
            }
            Err(error) if error.is_of_records() => Some(error),
            Err(error) => return Err(ScanError::invalid(position, error)),
        };
        while let Some(snapshot) = snapshots.first().filter(|snapshot| **snapshot <= header.base_offset) {
            producer_events.snapshot(*snapshot);
            *snapshots = &snapshots[1..];
        }
        let last = header.last_offset();
        let verdict = order.batch(position, header.base_offset, last);
        report.counts.batches += 1;
        report.counts.records += u64::try_from(header.record_count).unwrap_or(0);
        report.counts.fillers += u64::from(stands_for_loss(header));
        report.is_compacted |= shows_compaction(header) || is_filler(header);
        report.max_timestamp_ms = report.max_timestamp_ms.max(header.max_timestamp_ms);
        report.epochs.add(context, position, header);
        producer_events.batch(position, &batch, scratch);
        index_check.batch(position, header.base_offset, last, header.max_timestamp_ms, Some(&batch))?;
        if let Some(error) = broken {
            let finding = broken_records(path, &error);
            report.findings.push(finding.at(position).of(header.base_offset));
        }
        self.misplaced(verdict);
        Ok(())
    }

    fn legacy(&mut self, scanned: &ScannedBatch) -> Result<(), ScanError> {
        let Self { scanner, scratch, report, index_check, order, .. } = self;
        let ScannedBatch { position, size, .. } = *scanned;
        if size > TRUSTED_SIZE_MAX {
            return Err(ScanError::invalid(position, format_args!("a message of {size} bytes")));
        }
        let invalid = |error| ScanError::invalid(position, error);
        let message = LegacyMessage::first(scanner.bytes(scanned)?).map_err(invalid)?;
        if !message.is_valid() {
            return Err(ScanError::invalid(position, "CRC-32 mismatch"));
        }
        let mut records = 0;
        message.for_each(&LEGACY_LIMITS, scratch, |_| records += 1).map_err(invalid)?;
        // A compressed message set has the offset of its last message. Its first offset is inside the compressed data.
        let base = if message.offset >= order.next() { order.next() } else { message.offset };
        let verdict = order.batch(position, base, message.offset);
        report.counts.batches += 1;
        report.counts.records += records;
        report.max_timestamp_ms = report.max_timestamp_ms.max(message.timestamp_ms);
        index_check.batch(position, base, message.offset, message.timestamp_ms, None)?;
        self.misplaced(verdict);
        Ok(())
    }

    /// Reports the invalid bytes at `position`, and skips to the next intact batch or the end of the file.
    fn skip_bad(&mut self, position: u64, why: &str) -> io::Result<u64> {
        let first = self.order.next();
        let limit = self.context.next_base(self.unit.slot);
        let file_end = self.scanner.end();
        self.report.is_damaged = true;
        let (end, resumes) = match self.scanner.find_intact(position, Some(first), limit)? {
            Some(intact) => (intact.position, Some(intact.base_offset)),
            None => (file_end, limit),
        };
        let verdict = resumes.and_then(|base| self.order.skip_to(base));
        self.misplaced(verdict);
        self.index_check.skip(end, resumes)?;
        let damage = |what, remedy| Finding::damage(&*self.path, what, remedy).at(position).of(first);
        let count = end - position;
        let finding = match resumes {
            // Those zeros say nothing about the batches.
            _ if self.file.lacks_object() => {
                let lost = resumes.filter(|base| *base > first);
                let offsets = lost.map(|base| format!("offsets {first} to {}", base.previous()));
                let offsets = offsets.as_deref().unwrap_or("the last records of the segment");
                damage(format!("{offsets} cannot be read"), Remedy::Manual("put their object back"))
            }
            Some(base) => {
                let last = base.previous();
                damage(
                    format!("{why}: {count} bytes are not a valid batch"),
                    Remedy::RemoveRange { end, first, last },
                )
            }
            None if self.is_being_written()? => return Ok(end),
            None => {
                let what = format!("{why}: {count} bytes follow the last complete batch");
                damage(what, Remedy::Truncate).with_severity(self.context.severity_of_tail())
            }
        };
        self.report.findings.push(finding);
        Ok(end)
    }

    /// Whether a broker has appended since the units were planned, so that a partial batch at the end is complete by
    /// now.
    fn is_being_written(&self) -> io::Result<bool> {
        Ok(self.context.state == State::Running && self.file.len()? > self.scanner.end())
    }

    fn misplaced(&mut self, verdict: Option<(u64, Misplaced)>) {
        let Some((position, misplaced)) = verdict else { return };
        let damage = |what, remedy| Finding::damage(&*self.path, what, remedy).at(position);
        let finding = match misplaced {
            Misplaced::Gap { from, to } => {
                if !self.context.is_compacted && self.report.gaps.len() < super::finding::FINDINGS_MAX {
                    self.report.gaps.push((position, from, to));
                }
                return;
            }
            Misplaced::Wrong { base, due } => {
                let what =
                    format!("its base offset is {base}; between the batches around it, it must be {due}");
                damage(what, Remedy::SetBaseOffset(due)).of(base)
            }
            Misplaced::Overlaps { base, expected } => {
                let what = format!(
                    "its base offset is {base}, which does not fit between the batches around it; it must be \
                    {expected} or more"
                );
                damage(what, Remedy::NeedsOperator).of(base)
            }
        };
        self.report.findings.push(finding);
    }

    fn finish(mut self, position: u64) -> io::Result<UnitReport> {
        let is_at_end = position >= self.scanner.end();
        let following = match (is_at_end, self.context.next_base(self.unit.slot)) {
            (false, _) => {
                self.scanner.jump(position);
                self.scanner.next_base_offset()?
            }
            (true, Some(next)) => Some(next),
            (true, None) if self.context.state == State::Clean => self.context.recovery_point,
            (true, None) => None,
        };
        let verdict = self.order.end(following);
        self.misplaced(verdict);
        if is_at_end {
            while let Some(snapshot) =
                self.snapshots.first().filter(|snapshot| **snapshot <= self.order.next())
            {
                self.producer_events.snapshot(*snapshot);
                self.snapshots = &self.snapshots[1..];
            }
        }
        let is_growing = self.context.state == State::Running;
        let mut report = self.report;
        report.index_check = self.index_check.finish(is_at_end, is_growing)?;
        report.findings.append(std::mem::take(&mut report.index_check.findings));
        report.stopped_at = position;
        report.next = self.order.next();
        report.counts.bytes = position.saturating_sub(self.unit.start);
        report.counts.index_entries = report.index_check.entries;
        report.counts.max_timestamp_ms = report.max_timestamp_ms;
        report.events = self.producer_events.into_events();
        Ok(report)
    }
}

/// The CRC matches, so neither recovery nor a repair changes the batch.
fn broken_records(path: &Path, error: &StoredBatchError) -> Finding {
    Finding::damage(path, format!("{error}, but the CRC matches: it was written like this"), Remedy::Nothing)
}

impl EpochTally {
    fn add(&mut self, context: &Context, position: u64, header: &BatchHeader) {
        let found = header.leader_epoch;
        if found == LeaderEpoch::UNKNOWN {
            return;
        }
        let base = header.base_offset;
        let last = header.last_offset();
        let batch = WrongEpoch { position, offset: base, found, listed: None };
        self.first.get_or_insert(found);
        self.note(batch);
        let Some(listed) = context.epochs.as_deref() else { return };
        // The checkpoint no longer lists epochs before the log start offset, and may not yet list unflushed ones.
        let is_unlisted = last < context.log_start
            || (context.state != State::Clean && listed.last().is_none_or(|(latest, _)| *latest < found));
        if is_unlisted {
            return;
        }
        let due = context.listed_epoch(base, last);
        if due == Some(found) {
            if let Some(wrong) = self.pending.take().filter(|wrong| wrong.found > found) {
                self.blamed.push(wrong);
            }
            self.last_right = Some(found);
            return;
        }
        let wrong = WrongEpoch { listed: due, ..batch };
        self.wrong += 1;
        self.first_wrong.get_or_insert(wrong);
        self.pending = Some(wrong);
        let is_too_high = due.zip(context.epoch_max).is_some_and(|(due, max)| due <= max && max < found);
        let is_too_low = due.is_some() && found < self.last_right.unwrap_or(LeaderEpoch::UNKNOWN);
        if is_too_high || is_too_low {
            self.pending = None;
            self.blamed.push(wrong);
        }
    }

    /// Records whether the batch has a lower epoch than an earlier one.
    pub(super) fn note(&mut self, batch: WrongEpoch) {
        if self.highest.is_some_and(|highest| batch.found < highest) && self.went_back.is_none() {
            self.went_back = Some(batch);
        }
        self.highest = self.highest.max(Some(batch.found));
        if self.lowest.is_none_or(|lowest| batch.found < lowest.found) {
            self.lowest = Some(batch);
        }
    }
}

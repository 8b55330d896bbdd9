//! Checks every entry of a segment's offset index and time index against its batches, in one pass.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use klamm_record::{BatchRef, DecompressionLimits, NO_TIMESTAMP, Scratch};
use klamm_storage::log_files::Suffix;
use klamm_types::Offset;

use crate::context::Context;
use crate::entries::{Entries, Entry, OffsetEntries, Tail, TimeEntries, TimeEntry};
use crate::finding::{Finding, Findings, Remedy, Severity};
use crate::plan_units::Unit;

const TIME_ENTRY_SIZE: u64 = 12;

#[derive(Debug, Default)]
pub(super) struct IndexReport {
    pub(super) findings: Findings,
    pub(super) entries: u64,
    /// The range of time index slots that was checked.
    pub(super) time_slots: Option<(u64, u64)>,
    pub(super) first_time: Option<TimeEntry>,
    pub(super) last_time: Option<TimeEntry>,
    /// The time index is legitimately still preallocated, and lacks its final entry.
    pub(super) is_unclosed: bool,
    /// The number of entries that cover a multi-batch append, and the first of them.
    pub(super) grouped: u64,
    pub(super) first_grouped: Option<Finding>,
}

/// The first wrong entry of an index, and how many there are. One finding is enough, because an index is rebuilt as a
/// whole.
#[derive(Default)]
struct WrongEntries(Option<(Finding, u64)>);

impl WrongEntries {
    fn add(&mut self, finding: Finding) {
        self.0.get_or_insert((finding, 0)).1 += 1;
    }

    fn take(&mut self) -> Option<Finding> {
        let (mut first, count) = self.0.take()?;
        if count > 1 {
            first.what = format!("{}, and it is the first of {count} wrong entries", first.what);
        }
        Some(first)
    }
}

pub(super) struct IndexCheck {
    severity: Severity,
    /// The severity of an index that was not finished.
    unfinished_severity: Severity,
    is_first: bool,
    /// From version 4.4 on, Kafka leaves the last indexes of the metadata log preallocated, even after a clean
    /// shutdown.
    may_end_in_zeros: bool,
    offsets: Option<OffsetEntries>,
    offset_path: PathBuf,
    times: Option<TimeEntries>,
    time_path: PathBuf,
    /// The largest timestamp of the unit so far.
    largest_ms: i64,
    /// The first batch is one record with timestamp 0, so its time index entry is all zeros.
    begins_in_1970: bool,
    may_be_old: bool,
    /// The offset after the previous batch.
    next_offset: Offset,
    wrong_offsets: WrongEntries,
    wrong_times: WrongEntries,
    report: IndexReport,
}

impl IndexCheck {
    pub(super) fn open(context: &Context, unit: &Unit) -> io::Result<Self> {
        let base = context.segments[unit.slot].base;
        let offset_path = context.path(base, Suffix::OffsetIndex);
        let time_path = context.path(base, Suffix::TimeIndex);
        let severity = context.severity_of_index(unit.slot);
        let unfinished_severity = context.severity_of_unfinished_index(unit.slot);
        let mut offsets = OffsetEntries::open(&*context.disk, &offset_path, base)?;
        let times = TimeEntries::open(&*context.disk, &time_path, base)?;
        if let Some(offsets) = &mut offsets {
            offsets.seek(unit.entries.0);
            if !unit.is_last() {
                offsets.stop_at(unit.entries.1);
            }
        }
        let mut report = IndexReport::default();
        if unit.is_first() && context.is_whole {
            for (path, is_missing) in [(&offset_path, offsets.is_none()), (&time_path, times.is_none())] {
                if is_missing {
                    let finding = Finding::damage(path, "the index is missing", Remedy::RebuildIndex);
                    report.findings.push(finding.with_severity(unfinished_severity));
                }
            }
        }
        let is_first = unit.is_first();
        let may_end_in_zeros = context.is_metadata_log() && context.next_base(unit.slot).is_none();
        Ok(Self {
            severity,
            unfinished_severity,
            is_first,
            may_end_in_zeros,
            offsets,
            offset_path,
            times,
            time_path,
            largest_ms: i64::MIN,
            begins_in_1970: false,
            may_be_old: context.may_be_old,
            next_offset: Offset::ZERO,
            wrong_offsets: WrongEntries::default(),
            wrong_times: WrongEntries::default(),
            report,
        })
    }

    /// Checks the entries that point to the next batch of the log.
    #[inline]
    pub(super) fn batch(
        &mut self,
        position: u64,
        base: Offset,
        last: Offset,
        max_timestamp_ms: i64,
        batch: Option<&BatchRef<'_>>,
    ) -> io::Result<()> {
        self.begins_in_1970 |= position == 0 && base == last && max_timestamp_ms == 0;
        self.largest_ms = self.largest_ms.max(max_timestamp_ms);
        // Before Kafka 2.0, an entry has the first offset of an append, which a compressed old message does not show.
        let firsts = if batch.is_some() { base..base.next() } else { self.next_offset..last };
        self.offset_entries(position, firsts, last)?;
        self.next_offset = last.next();
        self.time_entries(base, last, max_timestamp_ms, batch)
    }

    fn offset_entries(&mut self, position: u64, firsts: Range<Offset>, last: Offset) -> io::Result<()> {
        let Some(offsets) = &mut self.offsets else { return Ok(()) };
        while let Some(entry) = offsets.peek()? {
            let at = offsets.position();
            // Skip an entry that points past its successor, because it would hide all entries in between.
            let is_disordered = entry.position > position
                && offsets.peek_second()?.is_some_and(|next| next.position <= entry.position);
            if entry.position > position && !is_disordered {
                break;
            }
            offsets.next();
            self.report.entries += 1;
            let what = if is_disordered {
                format!("an entry has position {}, after that of the next entry", entry.position)
            } else if entry.position < position {
                format!("an entry has position {}, where no batch begins", entry.position)
            } else if entry.offset == last || (self.may_be_old && firsts.contains(&entry.offset)) {
                continue;
            } else {
                let offset = entry.offset;
                format!("an entry has offset {offset}, the batch at its position {position} ends with {last}")
            };
            let finding = Finding::damage(&*self.offset_path, what, Remedy::RebuildIndex);
            let finding = finding.with_severity(self.severity).at(at).of(entry.offset);
            if entry.position == position && entry.offset > last {
                self.report.grouped += 1;
                self.report.first_grouped.get_or_insert(finding);
            } else {
                self.wrong_offsets.add(finding);
            }
        }
        Ok(())
    }

    fn time_entries(
        &mut self,
        base: Offset,
        last: Offset,
        max_timestamp_ms: i64,
        batch: Option<&BatchRef<'_>>,
    ) -> io::Result<()> {
        let Some(times) = &mut self.times else { return Ok(()) };
        if self.report.time_slots.is_none() {
            let slot = if self.is_first { 0 } else { times.partition_point(|entry| entry.offset < base)? };
            times.seek(slot);
            self.report.time_slots = Some((slot, slot));
        }
        while let Some(entry) = times.peek()? {
            let is_disordered =
                entry.offset > last && times.peek_second()?.is_some_and(|next| next.offset < entry.offset);
            if entry.offset > last && !is_disordered {
                break;
            }
            let at = times.position();
            times.next();
            self.report.entries += 1;
            let listed_ms = entry.timestamp_ms;
            let offset = entry.offset;
            let before = self.report.last_time.replace(entry);
            self.report.first_time.get_or_insert(entry);
            let what = if is_disordered {
                format!("an entry has offset {offset}, after that of the next entry")
            } else if batch.is_none() && max_timestamp_ms == NO_TIMESTAMP {
                // A broker that converts a message to format 0 indexes the time that it had before.
                continue;
            } else if offset < base {
                format!("an entry has offset {offset}, which is the last offset of no batch")
            } else if listed_ms != max_timestamp_ms {
                format!("an entry has timestamp {listed_ms}, its batch has {max_timestamp_ms}")
            } else if listed_ms < self.largest_ms
                || before.is_some_and(|before| before.timestamp_ms >= listed_ms)
            {
                format!("an entry has timestamp {listed_ms}, which an earlier batch reached already")
            } else if offset != last && !is_first_with(batch, offset, listed_ms) {
                format!("an entry has offset {offset}, its batch ends with {last}")
            } else {
                continue;
            };
            let finding = Finding::damage(&*self.time_path, what, Remedy::RebuildIndex);
            self.wrong_times.add(finding.with_severity(self.severity).at(at).of(offset));
        }
        Ok(())
    }

    /// Skips the entries that point into a corrupt range, which ends at position `end` and offset `base`.
    pub(super) fn skip(&mut self, end: u64, base: Option<Offset>) -> io::Result<()> {
        if let Some(offsets) = &mut self.offsets {
            while offsets.peek()?.is_some_and(|entry| entry.position < end || base.is_none()) {
                offsets.next();
            }
        }
        if let Some(times) = self.times.as_mut() {
            if self.report.time_slots.is_none() {
                let slot = times.slot();
                self.report.time_slots = Some((slot, slot));
            }
            while times.peek()?.is_some_and(|entry| base.is_none_or(|base| entry.offset < base)) {
                times.next();
            }
        }
        // The largest timestamp may have been in the corrupt range.
        self.largest_ms = i64::MIN;
        Ok(())
    }

    /// Ends the unit. With `is_at_end`, the log ends too, and any remaining index entries point past it.
    pub(super) fn finish(mut self, is_at_end: bool, is_growing: bool) -> io::Result<IndexReport> {
        if let (Some(times), Some((from, _))) = (&self.times, self.report.time_slots) {
            self.report.time_slots = Some((from, times.slot()));
        }
        for finding in [self.wrong_offsets.take(), self.wrong_times.take()].into_iter().flatten() {
            self.report.findings.push(finding);
        }
        if !is_at_end {
            return Ok(self.report);
        }
        let Self { offset_path, time_path, offsets, times, mut report, .. } = self;
        let rules = TailRules {
            severity: self.severity,
            unfinished_severity: self.unfinished_severity,
            is_growing,
            may_end_in_zeros: self.may_end_in_zeros,
        };
        if let Some(mut offsets) = offsets {
            left_over(&mut offsets, &offset_path, rules, &mut report, |entry| entry.offset)?;
        }
        if let Some(mut times) = times {
            if self.begins_in_1970 && times.slot() == 0 && times.len() == TIME_ENTRY_SIZE {
                times.next();
            }
            left_over(&mut times, &time_path, rules, &mut report, |entry| entry.offset)?;
            report.is_unclosed = self.may_end_in_zeros && times.position() < times.len();
            report.time_slots = report.time_slots.map(|(from, _)| (from, times.slot()));
        }
        Ok(report)
    }
}

/// How the end of an index is judged.
#[derive(Clone, Copy)]
struct TailRules {
    severity: Severity,
    /// For entries beyond the end of the log.
    unfinished_severity: Severity,
    is_growing: bool,
    may_end_in_zeros: bool,
}

/// Checks what follows the last index entry that points into the log.
fn left_over<T: Entry, const N: usize>(
    entries: &mut Entries<T, N>,
    path: &Path,
    rules: TailRules,
    report: &mut IndexReport,
    offset: impl Fn(&T) -> Offset,
) -> io::Result<()> {
    let TailRules { severity, unfinished_severity, is_growing, may_end_in_zeros } = rules;
    let finding = |what: String| Finding::damage(path, what, Remedy::RebuildIndex).with_severity(severity);
    let at = entries.position();
    let mut beyond = None;
    while let Some(entry) = entries.peek()? {
        beyond.get_or_insert((offset(&entry), 0)).1 += 1;
        report.entries += 1;
        entries.next();
    }
    // A running broker may have added entries for batches appended after the scan.
    if let Some((first, count)) = beyond.filter(|_| !is_growing) {
        let what = match count {
            1 => "an entry has a position beyond the end of the log".to_owned(),
            _ => format!("{count} entries have positions beyond the end of the log"),
        };
        report.findings.push(finding(what).with_severity(unfinished_severity).at(at).of(first));
    }
    let position = entries.position();
    match entries.tail()? {
        Tail::None => {}
        Tail::Zeros { .. } if is_growing || may_end_in_zeros => {}
        Tail::Zeros { bytes } => {
            let what = format!("{bytes} zero bytes at the end: it was not truncated to its entries");
            report.findings.push(finding(what).at(position).with_severity(unfinished_severity));
        }
        Tail::DataAfterZeros { position } => {
            report.findings.push(finding("an entry behind zeros".to_owned()).at(position));
        }
        Tail::Torn { bytes } => {
            let what = format!(
                "{bytes} bytes at the end are not an entry: its size of {} bytes is not a multiple of {N}",
                entries.len()
            );
            report.findings.push(finding(what).at(entries.len() - bytes));
        }
    }
    Ok(())
}

/// Whether `offset` is the batch's first record with this timestamp, which is what Kafka indexed before 3.7.
fn is_first_with(batch: Option<&BatchRef<'_>>, offset: Offset, timestamp_ms: i64) -> bool {
    let Some(batch) = batch else { return true };
    let mut scratch = Scratch::new();
    let Ok(mut records) = batch.records(&DecompressionLimits::default(), &mut scratch) else { return false };
    while let Some(Ok(record)) = records.next() {
        if record.timestamp_ms == timestamp_ms {
            return record.offset == offset;
        }
    }
    false
}

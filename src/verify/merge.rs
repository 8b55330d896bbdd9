//! Merges the reports of a log's units in order, and runs the checks that need the whole log.
//!
//! A [unit](super::plan_units) is a segment or a part of one. Threads read the units in any order, so a report says only what its
//! own bytes show. For each report, in the order of the log:
//!
//! 1. Its unit must start where the previous one stopped. A wrong offset index breaks that, and the unit is then read again.
//! 2. Its offsets must continue the previous ones. Its leader epochs and time index entries are added to theirs.
//! 3. Its batches and markers are replayed, to check sequence numbers, producer snapshots and transaction indexes.
//!
//! Gaps and leader epochs are judged at the end, when it is known whether the log was ever compacted.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use klamm_log_reader::{CleanupPolicy, GapDetector, GapVerdict, State};
use klamm_storage::checkpoint::LEADER_EPOCH_FILE;
use klamm_storage::disk::read_small;
use klamm_storage::log_files::Suffix;
use klamm_storage::{DamageKind, StorageError, producer_snapshot};
use klamm_types::{LeaderEpoch, Offset};

use crate::context::Context;
use crate::entries::TimeEntry;
use crate::finding::{Finding, Findings, Remedy, Severity};
use crate::plan_units::Unit;
use crate::producers::{End, Event, ProducerAnomaly, Producers};
use crate::transactions::{MarkerFindings, Transactions};
use crate::unit::{Counts, EpochTally, ScanBuffers, UnitReport, WrongEpoch, read_unit};

#[derive(Debug, Default)]
pub(super) struct Merger {
    /// The next unit to merge. Reports of later units wait in `waiting`.
    pub(super) next_unit: usize,
    waiting: BTreeMap<usize, UnitReport>,
    state: MergeState,
    /// A repair needs all findings: recovery would truncate the log at the first damage that it has left.
    pub(super) is_for_repair: bool,
}

#[derive(Debug, Default)]
struct MergeState {
    /// The index of the last unit's segment.
    slot: usize,
    /// The position in that segment at which the unit ended.
    stopped_at: u64,
    /// The offset after its last batch.
    next: Option<Offset>,
    findings: Findings,
    /// Findings that compaction would explain. They are reported only if the log was never cleaned.
    unless_cleaned: Findings,
    is_cleaned: bool,
    /// Gaps in the offsets, each with what is reported if it turns out to be a loss.
    gaps: Vec<(Range<Offset>, Finding)>,
    is_damaged: bool,
    epochs: EpochTally,
    /// The leader epochs of the producers' batches. After a crash, the checkpoint lacks those that were not flushed.
    seen_epochs: Vec<(LeaderEpoch, Offset)>,
    segment: SegmentTimes,
    producers: Producers,
    /// The history of every producer is known.
    is_complete: bool,
    transactions: Option<Transactions>,
    counts: Counts,
}

/// The time index of the segment being merged.
#[derive(Debug, Default)]
struct SegmentTimes {
    is_damaged: bool,
    next_entry: u64,
    largest_ms: Option<i64>,
    last: Option<TimeEntry>,
    has_index: bool,
    is_unclosed: bool,
}

#[derive(Debug, Default)]
pub(super) struct MergedLog {
    pub(super) findings: Findings,
    pub(super) end: Option<Offset>,
    pub(super) counts: Counts,
}

impl Merger {
    /// Adds a unit's report, and merges all reports that are now in order. A unit that started at the wrong position is
    /// read again.
    pub(super) fn add_report(
        &mut self,
        context: &Context,
        units: &[Unit],
        index: usize,
        report: UnitReport,
        buffers: &mut ScanBuffers,
    ) -> io::Result<()> {
        self.waiting.insert(index, report);
        while let Some(report) = self.waiting.remove(&self.next_unit) {
            let unit = &units[self.next_unit];
            self.next_unit += 1;
            let report = self.state.aligned_report(context, unit, report, buffers)?;
            if let Some(report) = report {
                self.state.merge_report(context, unit, report)?;
            }
            if !self.is_for_repair {
                self.state.findings.shorten();
            }
        }
        Ok(())
    }

    pub(super) fn finish(&mut self, context: &Context) -> MergedLog {
        std::mem::take(&mut self.state).finish(context)
    }
}

impl MergeState {
    /// Returns the report if its unit started where the previous one ended. Otherwise reads the unit again from there.
    fn aligned_report(
        &mut self,
        context: &Context,
        unit: &Unit,
        report: UnitReport,
        buffers: &mut ScanBuffers,
    ) -> io::Result<Option<UnitReport>> {
        if unit.is_first() || report.is_gone || (self.slot == unit.slot && self.stopped_at == unit.start) {
            return Ok(Some(report));
        }
        if self.stopped_at >= unit.end {
            return Ok(None);
        }
        let again = Unit {
            start: self.stopped_at,
            due: self.next,
            skips_entries: self.segment.is_damaged,
            ..unit.clone()
        };
        read_unit(context, &again, buffers, &|_| {}).map(Some)
    }

    fn merge_report(&mut self, context: &Context, unit: &Unit, mut report: UnitReport) -> io::Result<()> {
        if report.is_gone {
            // Retention deleted the segment in the meantime.
            self.next = None;
            self.is_complete = false;
            return Ok(());
        }
        if unit.is_first() {
            self.begin_segment(context, unit)?;
        }
        self.check_offsets_continue(context, unit, &report);
        self.slot = unit.slot;
        self.stopped_at = report.stopped_at;
        self.next = Some(report.next);
        self.is_cleaned |= report.is_compacted;
        self.is_damaged |= report.is_damaged;
        self.segment.is_damaged |= report.is_damaged;
        self.counts.add(&report.counts);
        self.findings.append(std::mem::take(&mut report.findings));
        let path = context.path(context.segments[unit.slot].base, Suffix::Log);
        for (position, from, to) in report.gaps.drain(..) {
            self.add_gap(&path, position, from..to);
        }
        self.merge_epochs(&mut report.epochs);
        self.merge_time_index(context, unit, &mut report);
        self.replay_producers(context, unit, std::mem::take(&mut report.events))?;
        if unit.is_last() {
            self.end_segment(context, unit)?;
        }
        Ok(())
    }

    fn begin_segment(&mut self, context: &Context, unit: &Unit) -> io::Result<()> {
        self.segment = SegmentTimes::default();
        let base = context.segments[unit.slot].base;
        if unit.slot == 0 {
            self.is_complete = base == Offset::ZERO;
            if context.snapshots.contains(&base) {
                let path = context.path(base, Suffix::Snapshot);
                let bytes = read_small(&*context.disk, &path)?.unwrap_or_default();
                if let Ok(entries) = producer_snapshot::parse(&bytes) {
                    self.producers.begin_with(&entries);
                    self.is_complete = true;
                }
            }
            self.is_complete &= context.log_start <= base;
        }
        self.transactions = Transactions::open(context, unit.slot)?;
        Ok(())
    }

    /// Checks that the unit's offsets continue those of the previous unit.
    fn check_offsets_continue(&mut self, context: &Context, unit: &Unit, report: &UnitReport) {
        let Some(next) = self.next else { return };
        let path = context.path(context.segments[unit.slot].base, Suffix::Log);
        if report.expected > next && unit.is_first() {
            self.add_gap_before_segment(context, unit.slot, next..report.expected);
        } else if report.expected > next {
            self.add_gap(&path, unit.start, next..report.expected);
        } else if report.expected < next {
            let what = format!(
                "it begins with offset {}, the segment before it ends with {}",
                report.expected,
                next.previous()
            );
            self.findings
                .push(Finding::damage(path, what, Remedy::NeedsOperator).at(unit.start).of(report.expected));
        }
    }

    /// Reports missing offsets before the segment in `slot`: a segment is missing, or the previous one was truncated or
    /// emptied.
    fn add_gap_before_segment(&mut self, context: &Context, slot: usize, missing: Range<Offset>) {
        let from = missing.start;
        let last = missing.end.previous();
        let before = context.segments[slot.saturating_sub(1)];
        let (path, what) = match before.bytes {
            0 => (before.base, format!("it is empty: offsets {from} to {last} are missing")),
            _ => (
                context.segments[slot].base,
                format!("offsets {from} to {last} are missing before this segment"),
            ),
        };
        let what = format!("{what}, which compaction does not explain");
        let remedy = Remedy::of_lost(missing.clone(), context.situation());
        let finding = Finding::damage(context.path(path, Suffix::Log), what, remedy).at(0).of(from);
        self.gaps.push((missing, finding));
    }

    fn add_gap(&mut self, path: &std::path::Path, position: u64, missing: Range<Offset>) {
        let from = missing.start;
        let last = missing.end.previous();
        let what = format!("offsets {from} to {last} are missing, in a log that was never compacted");
        let finding = Finding::damage(path, what, Remedy::of_gap(&missing));
        self.gaps.push((missing, finding.at(position).of(from)));
    }

    fn judge_gaps(&mut self, context: &Context) -> Result<(), StorageError> {
        if self.gaps.is_empty() {
            return Ok(());
        }
        let situation = context.situation();
        let is_bare_copy = situation.policy() == CleanupPolicy::Unknown && !situation.is_stray();
        let mut detector = GapDetector::new(&context.source, context.compaction)?;
        for (gap, finding) in std::mem::take(&mut self.gaps) {
            match detector.judge(&gap)? {
                GapVerdict::Explained { .. } => {}
                // Of a copy without its metadata, `verify` passes only what the batches explain.
                GapVerdict::Lost { kind, .. } if kind == DamageKind::Missing || is_bare_copy => {
                    self.findings.push(finding);
                }
                // Do not fill a gap that the cleaner may have caused.
                _ => self.findings.push(Finding {
                    severity: Severity::Note,
                    remedy: Remedy::of_gap(&gap),
                    ..finding
                }),
            }
        }
        Ok(())
    }

    fn merge_epochs(&mut self, unit: &mut EpochTally) {
        let total = &mut self.epochs;
        total.wrong += unit.wrong;
        total.first_wrong = total.first_wrong.or(unit.first_wrong);
        total.blamed.append(&mut unit.blamed);
        // Across units, and then within this one.
        unit.lowest.into_iter().for_each(|lowest| total.note(lowest));
        total.went_back = total.went_back.or(unit.went_back);
        total.highest = total.highest.max(unit.highest);
        total.first = total.first.or(unit.first);
    }

    fn merge_time_index(&mut self, context: &Context, unit: &Unit, report: &mut UnitReport) {
        let path = context.path(context.segments[unit.slot].base, Suffix::TimeIndex);
        let severity = context.severity_of_index(unit.slot);
        let mut anomaly = |what: &str| {
            self.findings.push(Finding::damage(&*path, what, Remedy::RebuildIndex).with_severity(severity));
        };
        if let Some((from, to)) = report.index_check.time_slots {
            if !unit.is_first()
                && self.segment.has_index
                && !self.segment.is_damaged
                && from != self.segment.next_entry
            {
                anomaly("its entries are out of order");
            }
            self.segment.next_entry = to;
            self.segment.has_index = true;
        }
        if let (Some(first), Some(largest)) = (report.index_check.first_time, self.segment.largest_ms)
            && first.timestamp_ms <= largest
            && !self.segment.is_damaged
        {
            anomaly("an entry has a timestamp that an earlier one reached already");
        }
        self.segment.last = report.index_check.last_time.or(self.segment.last);
        self.segment.is_unclosed |= report.index_check.is_unclosed;
        let unit_largest = Some(report.max_timestamp_ms).filter(|largest| *largest > i64::MIN);
        self.segment.largest_ms = self.segment.largest_ms.max(unit_largest);
        self.report_grouped_entries(context, unit, report);
    }

    /// Before Kafka 4.1, followers wrote one entry per append, with the last offset of all its batches. Lookups work
    /// with such entries, but a single one indicates corruption.
    fn report_grouped_entries(&mut self, context: &Context, unit: &Unit, report: &mut UnitReport) {
        let Some(first) = report.index_check.first_grouped.take() else { return };
        if report.index_check.grouped == 1 && !context.may_be_old {
            self.findings.push(first);
            return;
        }
        let path = context.path(context.segments[unit.slot].base, Suffix::OffsetIndex);
        let what = format!(
            "{} entries stand for appends of several batches, as followers before Kafka 4.1 wrote them: look-ups work",
            report.index_check.grouped
        );
        self.findings.push(Finding::damage(path, what, Remedy::FixedAtStartup).with_severity(Severity::Note));
    }

    /// Applies the unit's batches and markers to the producer state, and compares that with the snapshots and transaction indexes.
    fn replay_producers(&mut self, context: &Context, unit: &Unit, events: Vec<Event>) -> io::Result<()> {
        let path = context.path(context.segments[unit.slot].base, Suffix::Log);
        let epochs = context.epochs.as_deref().unwrap_or_default();
        for event in events {
            match event {
                Event::Run(run) => {
                    // After corrupt bytes, sequence gaps are expected.
                    let anomaly =
                        self.producers.run(&run).filter(|it| !self.may_follow_promotion(it, epochs));
                    if let Some(anomaly) = anomaly.filter(|_| !self.is_damaged) {
                        let finding = Finding::damage(&*path, anomaly.what, Remedy::Nothing);
                        self.unless_cleaned.push(finding.at(anomaly.position).of(anomaly.offset));
                    }
                }
                Event::Open { producer_id, offset, has_records } => {
                    self.producers.opened(producer_id, offset, has_records);
                    if let Some(transactions) = &mut self.transactions {
                        let wrong = transactions.opened(producer_id, offset);
                        wrong.into_iter().for_each(|finding| self.unless_cleaned.push(finding));
                    }
                }
                Event::End(end) => self.apply_marker(&path, &end, epochs, context.log_start)?,
                Event::Snapshot(offset) => self.compare_snapshot(context, offset)?,
                Event::Epoch(epoch, offset) => {
                    if self.seen_epochs.last().is_none_or(|(last, _)| *last < epoch) {
                        self.seen_epochs.push((epoch, offset));
                    }
                }
            }
        }
        Ok(())
    }

    fn may_follow_promotion(&self, anomaly: &ProducerAnomaly, listed: &[(LeaderEpoch, Offset)]) -> bool {
        anomaly.may_follow_promotion(listed) || anomaly.may_follow_promotion(&self.seen_epochs)
    }

    fn apply_marker(
        &mut self,
        path: &std::path::Path,
        end: &End,
        epochs: &[(LeaderEpoch, Offset)],
        log_start: Offset,
    ) -> io::Result<()> {
        let (anomaly, aborted) = self.producers.ended(end);
        if let Some(anomaly) = anomaly.filter(|it| !self.may_follow_promotion(it, epochs)) {
            let finding = Finding::damage(path, anomaly.what, Remedy::Nothing);
            self.unless_cleaned.push(finding.at(anomaly.position).of(anomaly.offset));
        }
        let (Some(aborted), Some(transactions)) = (aborted, &mut self.transactions) else { return Ok(()) };
        // A broker that restarts forgets an open transaction whose records have all been deleted.
        let is_deleted = |offset: Offset| offset < log_start;
        let may_be_forgotten = !aborted.has_records && aborted.first_offset.is_some_and(is_deleted)
            || is_deleted(aborted.last_stable_offset);
        let is_certain = self.is_complete && !self.is_damaged && !may_be_forgotten;
        let reported = transactions.aborted(&aborted, is_certain)?;
        self.report(reported);
        Ok(())
    }

    fn report(&mut self, reported: MarkerFindings) {
        reported.findings.into_iter().for_each(|finding| self.findings.push(finding));
        reported.unless_cleaned.into_iter().for_each(|finding| self.unless_cleaned.push(finding));
    }

    fn compare_snapshot(&mut self, context: &Context, offset: Offset) -> io::Result<()> {
        if !self.is_complete
            || self.is_damaged
            || context.segments.first().is_some_and(|first| first.base == offset)
        {
            return Ok(());
        }
        let path = context.path(offset, Suffix::Snapshot);
        let bytes = read_small(&*context.disk, &path)?.unwrap_or_default();
        // An unreadable snapshot was already reported with the partition's other files.
        let Ok(entries) = producer_snapshot::parse(&bytes) else { return Ok(()) };
        let first_base = context.segments.first().map_or(Offset::ZERO, |first| first.base);
        if let Some(what) = self.producers.compare(&entries, first_base) {
            let finding = Finding::damage(path, what, Remedy::DropSnapshot);
            self.unless_cleaned.push(finding.of(offset).with_severity(context.severity_of_files()));
        }
        Ok(())
    }

    fn end_segment(&mut self, context: &Context, unit: &Unit) -> io::Result<()> {
        let base = context.segments[unit.slot].base;
        let times = &self.segment;
        let is_closed = times.has_index && !times.is_unclosed;
        let is_judged = is_closed && !times.is_damaged && context.is_flushed(unit.slot);
        if let Some(largest) = times.largest_ms.filter(|largest| *largest > 0 && is_judged) {
            let last = times.last.map(|last| last.timestamp_ms);
            if last != Some(largest) {
                let reported = last.map_or_else(|| "nothing".to_owned(), |last| last.to_string());
                let what = format!(
                    "its last entry has timestamp {reported}, the largest timestamp of the log is {largest}"
                );
                let path = context.path(base, Suffix::TimeIndex);
                self.findings.push(Finding::damage(path, what, Remedy::RebuildIndex));
            }
        }
        if let Some(mut transactions) = self.transactions.take() {
            let left = transactions.left_over(context)?;
            if !self.segment.is_damaged {
                self.report(left);
            }
        }
        Ok(())
    }

    fn finish(mut self, context: &Context) -> MergedLog {
        if !self.is_cleaned && !context.is_compacted {
            self.findings.append(std::mem::take(&mut self.unless_cleaned));
        }
        // A running broker may have deleted the partition.
        if let Err(error) = self.judge_gaps(context)
            && context.state != State::Running
        {
            let what = format!("the gaps in its offsets cannot be checked: {error}");
            self.findings.push(Finding::damage(&*context.dir, what, Remedy::Nothing));
        }
        self.judge_epochs(context);
        MergedLog { findings: self.findings, end: self.next, counts: self.counts }
    }

    fn judge_epochs(&mut self, context: &Context) {
        let log_of = |offset: Offset| {
            let slot = context.segments.partition_point(|segment| segment.base <= offset).saturating_sub(1);
            context.path(context.segments[slot].base, Suffix::Log)
        };
        let epochs = std::mem::take(&mut self.epochs);
        let checkpoint = context.dir.join(LEADER_EPOCH_FILE);
        let is_blamed = epochs.wrong > 0 && epochs.blamed.len() as u64 == epochs.wrong;
        if let Some(WrongEpoch { position, offset, found, .. }) = epochs.went_back.filter(|_| !is_blamed) {
            let what = format!("its leader epoch is {found}, an earlier batch has a newer one");
            let finding = Finding::damage(log_of(offset), what, Remedy::NeedsOperator);
            self.findings.push(finding.at(position).of(offset));
        }
        if let Some((highest, known)) = epochs.highest.zip(context.epoch_max)
            && highest > known
            && !is_blamed
        {
            let what = format!(
                "its batches reach leader epoch {highest}, but the metadata log is at {known}: the segments were copied in, \
                 or the metadata log is older"
            );
            self.findings.push(Finding::damage(log_of(Offset(i64::MAX)), what, Remedy::LaterEpochs));
        }
        let Some(first) = epochs.first_wrong else {
            let lacks = context.is_whole && context.state == State::Clean && context.epochs.is_none();
            if lacks && epochs.first.is_some_and(|first| first > LeaderEpoch::UNKNOWN) {
                let what = "it is empty, but the batches have epochs";
                self.findings.push(Finding::damage(checkpoint, what, Remedy::RebuildEpochs));
            }
            return;
        };
        if is_blamed {
            for WrongEpoch { position, offset, found, listed } in epochs.blamed {
                let due = listed.unwrap_or(LeaderEpoch::UNKNOWN);
                let what = format!(
                    "its leader epoch is {found}; {LEADER_EPOCH_FILE} and the batches around it have {due}"
                );
                let finding = Finding::damage(log_of(offset), what, Remedy::SetLeaderEpoch(due));
                self.findings.push(finding.at(position).of(offset));
            }
            return;
        }
        let reported =
            first.listed.map_or_else(|| "none, or more than one".to_owned(), |listed| listed.to_string());
        let what = format!(
            "{} batches have other epochs than it lists: the first, at offset {}, has epoch {}, listed is {reported}",
            epochs.wrong, first.offset, first.found
        );
        self.findings.push(Finding::damage(checkpoint, what, Remedy::RebuildEpochs).of(first.offset));
    }
}

//! Dumps one file of record batches, and reports damage in it.

use std::ops::Range;

use klamm_cli_base::exit::usage;
use klamm_cli_base::format::LogOffsets;
use klamm_cli_base::output::Output;
use klamm_cli_base::render::LogRecord;
use klamm_cli_base::schemas::{Cause, Decoded};
use klamm_log_reader::inspect::{LogWalk, OffsetIndexFile, RawBatch, Step, Unreadable};
use klamm_record::{BatchError, BatchHeader, BatchRef, LegacyMessage, MAGIC, RecordRef, Scratch};
use klamm_storage::DamageKind;
use klamm_storage::disk::ReadFile;
use klamm_storage::log_files::Suffix;
use klamm_types::Offset;

use crate::dump_segment::LIMITS;
use crate::dump_segment::coverage::{Coverage, LogSummary};
use crate::dump_segment::dump::{Dump, DumpError};
use crate::dump_segment::lines::{BatchLine, Target};
use crate::dump_segment::restore::SkipReason;

/// Dumps `target`. The `following` files may contain the markers of its transactions.
pub(super) fn log(
    dump: &mut Dump<'_>,
    target: &Target,
    following: &[Target],
    coverage: &mut Coverage,
) -> Result<(), DumpError> {
    if let Some(damage) = coverage.foreign_segment(target) {
        let what = format!("{target}: {}", damage.why);
        if damage.kind == DamageKind::Possible {
            dump.output.warn(what);
        } else if dump.restore.is_some() {
            dump.damage(format_args!("{what}. Its records are skipped; --print-data-log shows them"));
            return Ok(());
        } else {
            dump.damage(format_args!("{what}"));
        }
    }
    let file = target.open(&*dump.disk)?;
    let mut walk = LogWalk::new(
        &*file,
        first_position(dump, target, &*file),
        dump.request.max_bytes.unwrap_or(u64::MAX),
    )?;
    if let Some((dir, base)) = coverage.partition_dir_of(target) {
        walk = walk.within(base, dir.logs_after(base).next());
    }
    let mut scratch = std::mem::take(&mut dump.scratch);
    let mut log = Log {
        dump,
        target,
        following,
        coverage,
        order: Order::default(),
        seen: LogSummary::default(),
        has_repeats: false,
    };
    while let Some(step) = walk.next()? {
        if log.dump.request.position.is_some_and(|first| step.bytes().end <= first) {
            continue;
        }
        match step {
            Step::Entry { raw, is_intact } => {
                log.entry(&raw, is_intact, &mut scratch)?;
                log.dump.progress.inc(raw.bytes.len() as u64);
            }
            Step::Unreadable(bytes) => log.unreadable(&bytes, &*file)?,
        }
    }
    if log.dump.file.has_heading {
        log.dump.lines.end(log.dump.output, target).map_err(DumpError::Output)?;
    }
    let Log { order, seen, .. } = log;
    order.report(target, dump.output);
    if seen.has_record_without_key && target.is_renamed && !seen.is_damaged && !order.gaps.is_empty() {
        dump.damage(format_args!(
            "{target}: offsets are missing, and the log cannot have been compacted: it has records without keys"
        ));
    }
    dump.scratch = scratch;
    coverage.add(target, seen);
    Ok(())
}

/// The file position to start from for `--from`, taken from the offset index if the log confirms the entry.
fn first_position(dump: &Dump<'_>, target: &Target, file: &dyn ReadFile) -> u64 {
    let find = || {
        let base = target.segment()?;
        let first = dump.file.range.first_offset()?;
        let index = target.open_sibling(&*dump.disk, base, Suffix::OffsetIndex).ok()?;
        let index = OffsetIndexFile::read(&*index, base).ok()?;
        let position = index.position_before(first);
        match LogWalk::new(file, position, u64::MAX).ok()?.next().ok()?? {
            Step::Entry { raw, is_intact: true } if raw.frame().ok()?.base_offset <= first => Some(position),
            _ => None,
        }
    };
    find().unwrap_or(0)
}

struct Log<'a, 'o> {
    dump: &'a mut Dump<'o>,
    target: &'a Target,
    following: &'a [Target],
    coverage: &'a Coverage,
    order: Order,
    seen: LogSummary,
    /// Whether an overlap with another segment of the directory has been reported.
    has_repeats: bool,
}

impl Log<'_, '_> {
    fn damage(&mut self, what: std::fmt::Arguments<'_>) {
        self.seen.is_damaged = true;
        self.dump.damage(format_args!("{}: {what}", self.target));
    }

    /// Counts what is skipped in restore mode. Returns false outside that mode, where nothing is skipped.
    fn omit(&mut self, why: SkipReason, count: u64) -> bool {
        self.dump.restore.as_mut().map(|restore| restore.count(why, count)).is_some()
    }

    fn unreadable(&mut self, bytes: &Unreadable, file: &dyn ReadFile) -> Result<(), DumpError> {
        let target = self.target;
        let end = bytes.position + bytes.count;
        if target.is_preallocated(&self.dump.disk, file, bytes) {
            return Ok(());
        }
        if bytes.is_torn() && self.dump.request.max_bytes.is_none() && self.shows_unreadable() {
            self.dump.heading(self.target).map_err(DumpError::Output)?;
            self.dump.lines.trailing(self.dump.output, target, bytes.count).map_err(DumpError::Output)?;
        }
        if bytes.is_tail && (file.len()? > end || self.coverage.is_active(target)) {
            self.dump.output.warn(format_args!("{target}: {bytes}; the file is being written"));
            return Ok(());
        }
        self.skip(bytes.position..end, bytes)
    }

    /// Whether unreadable bytes get a line on stdout too. They begin a file's output only if they may have held offsets of the range.
    fn shows_unreadable(&self) -> bool {
        let wanted = self.dump.file.range.offsets();
        let start = self.order.last_of_batch.map(Offset::next).or(self.target.segment());
        let next_segment =
            self.coverage.partition_dir_of(self.target).and_then(|(dir, base)| dir.logs_after(base).next());
        let is_after = start.is_some_and(|start| wanted.end <= start);
        let is_before = next_segment.is_some_and(|end| end <= wanted.start);
        self.dump.file.has_heading || !(is_after || is_before)
    }

    /// Reports bytes in which no records can be read.
    fn skip(&mut self, bytes: Range<u64>, why: &dyn std::fmt::Display) -> Result<(), DumpError> {
        self.damage(format_args!("{why}"));
        self.omit(SkipReason::Unreadable, bytes.end - bytes.start);
        if !self.shows_unreadable() {
            return Ok(());
        }
        self.dump.heading(self.target).map_err(DumpError::Output)?;
        self.dump.lines.unreadable(self.dump.output, self.target, bytes).map_err(DumpError::Output)
    }

    fn entry(&mut self, raw: &RawBatch<'_>, is_intact: bool, scratch: &mut Scratch) -> Result<(), DumpError> {
        let position = raw.position;
        if is_intact && let Some(expected) = self.misplacement(raw) {
            return self.misplaced(raw, expected, scratch);
        }
        let read = match raw.frame() {
            Ok(frame) if frame.magic == MAGIC => raw
                .batch()
                .map(|batch| self.batch(&BatchLine { position, batch, is_valid: is_intact }, scratch)),
            Ok(_) => LegacyMessage::first(raw.bytes).map(|message| self.legacy(position, &message, scratch)),
            Err(error) => Err(error),
        };
        read.unwrap_or_else(|error| Ok(Err(error)))?.or_else(|error| self.skip_entry(raw, &error))
    }

    /// The base offset that an intact batch must have between its neighbors, if it has another. No checksum covers it.
    fn misplacement(&self, raw: &RawBatch<'_>) -> Option<Offset> {
        let header = raw.batch().ok()?.header;
        let first = self.target.segment().filter(|_| raw.position == 0);
        let expected =
            self.order.last_of_batch.map(Offset::next).or(first).filter(|it| *it != header.base_offset)?;
        let next = raw.next_base_offset.or_else(|| self.coverage.expected_end(self.target))?;
        let spare = (next - expected) - (header.next_offset() - header.base_offset);
        // Beside missing offsets, only an overlap with what follows shows it.
        (spare == 0 || spare > 0 && next <= header.last_offset()).then_some(expected)
    }

    /// Shows the batch as it is, except in restore mode, where it counts as corrupt. Its offsets are not missing.
    fn misplaced(
        &mut self,
        raw: &RawBatch<'_>,
        expected: Offset,
        scratch: &mut Scratch,
    ) -> Result<(), DumpError> {
        let Ok(batch) = raw.batch() else { return Ok(()) };
        let position = raw.position;
        let base = batch.header.base_offset;
        let header = BatchHeader { base_offset: expected, ..batch.header };
        self.damage(format_args!(
            "position {position}: its base offset is {base}, but the batches around it leave offsets {expected} to {}",
            header.last_offset()
        ));
        self.check_offsets(position, &BatchRef { header, ..batch });
        if self.omit(SkipReason::Corrupt, header.record_count.unsigned_abs().into()) {
            return Ok(());
        }
        let shown = self.show(&BatchLine { position, batch, is_valid: true }, false, scratch)?;
        shown.or_else(|error| self.skip_entry(raw, &error))
    }

    fn skip_entry(&mut self, raw: &RawBatch<'_>, error: &BatchError) -> Result<(), DumpError> {
        let position = raw.position;
        self.skip(position..position + raw.bytes.len() as u64, &format_args!("position {position}: {error}"))
    }

    fn batch(
        &mut self,
        line: &BatchLine<'_>,
        scratch: &mut Scratch,
    ) -> Result<Result<(), BatchError>, DumpError> {
        let is_repeated = line.is_valid && self.check_offsets(line.position, &line.batch);
        self.show(line, is_repeated, scratch)
    }

    fn show(
        &mut self,
        line: &BatchLine<'_>,
        is_repeated: bool,
        scratch: &mut Scratch,
    ) -> Result<Result<(), BatchError>, DumpError> {
        let BatchLine { position, batch, is_valid } = *line;
        let is_hidden = is_valid && self.dump.file.range.hides(&batch, scratch);
        let is_requested = self.dump.file.range.may_touch(&batch.header) && !is_hidden;
        if is_requested {
            self.dump.heading(self.target).map_err(DumpError::Output)?;
            self.dump.lines.batch(self.dump.output, self.target, line).map_err(DumpError::Output)?;
        }
        if !is_valid && let Err(error) = batch.check_crc() {
            self.damage(format_args!("position {position}: {error}"));
            // The record count of a corrupt batch cannot be trusted.
            let count =
                batch.header.record_count.clamp(1, i32::try_from(batch.bytes.len()).unwrap_or(i32::MAX));
            if is_requested && self.omit(SkipReason::Corrupt, count.unsigned_abs().into()) {
                return Ok(Ok(()));
            }
        }
        if !is_requested || !self.dump.request.shows_records {
            // Records that are passed over are no gap.
            self.order.last_record = None;
            return Ok(Ok(()));
        }
        let skip_reason = self.dump.restore.as_mut().and_then(|restore| {
            if is_repeated {
                Some(SkipReason::Repeated)
            } else {
                restore.skip_reason(
                    &self.dump.disk,
                    &batch.header,
                    self.target,
                    self.following,
                    self.coverage,
                )
            }
        });
        let mut records = match batch.records(&LIMITS, scratch) {
            Ok(records) => records,
            Err(error) => return Ok(Err(error)),
        };
        while let Some(record) = records.next() {
            let record = match record {
                Ok(record) => record,
                Err(error) => return Ok(Err(error)),
            };
            self.order.record(record.offset);
            self.seen.has_record_without_key |= record.key.is_none() && self.dump.restore.is_some();
            match skip_reason {
                _ if !self.dump.file.range.has_record(record.offset, record.timestamp_ms) => {}
                Some(why) => _ = self.omit(why, (!batch.header.is_control()).into()),
                None => self.record(line, &record)?,
            }
        }
        Ok(Ok(()))
    }

    /// Checks the offsets of an intact batch against earlier ones. Returns true if another segment already had them.
    fn check_offsets(&mut self, position: u64, batch: &BatchRef<'_>) -> bool {
        let base = batch.header.base_offset;
        self.seen.batch(&batch.header);
        if let Some(last) = self.order.batch(batch) {
            self.damage(format_args!("position {position}: offset {base} follows {last}"));
        }
        let Some((dir, named)) = self.coverage.partition_dir_of(self.target) else { return false };
        let is_repeated = dir.has_had(named, &batch.header);
        if is_repeated && !std::mem::replace(&mut self.has_repeats, true) {
            self.damage(format_args!(
                "position {position}: offset {base} is also in another segment of the directory"
            ));
        } else if position == 0 && base < named {
            self.damage(format_args!("it begins with offset {base}, but its name says {named}"));
        }
        is_repeated
    }

    fn record(&mut self, line: &BatchLine<'_>, record: &RecordRef<'_>) -> Result<(), DumpError> {
        let Self { dump, target, .. } = self;
        let offset = record.offset;
        let (topic, partition) = target.topic_and_partition();
        let batch = &line.batch.header;
        let decoded =
            match dump.schemas.as_mut().map(|schemas| schemas.decode(topic, batch, record)).transpose() {
                Ok(decoded) => decoded.unwrap_or_default(),
                Err(why) if why.cause == Cause::Usage => {
                    return Err(DumpError::Condition(usage(format!("{target}: offset {offset}: {why}"))));
                }
                // Show the record undecoded.
                Err(why) => {
                    dump.failed(format_args!("{target}: offset {offset}: {why}"));
                    Decoded::default()
                }
            };
        let in_log = LogRecord { topic, partition, log: LogOffsets::default(), batch, record };
        match dump.selection.has_content(in_log, &decoded) {
            Ok(true) => {
                dump.lines.record(dump.output, target, line, record, &decoded).map_err(DumpError::Output)?;
            }
            Ok(false) => {}
            Err(error) if error.is_of_record() => {
                dump.failed(format_args!("{target}: offset {offset}: {error}"));
            }
            Err(error) => {
                return Err(DumpError::Condition(anyhow::anyhow!("{target}: offset {offset}: {error}")));
            }
        }
        Ok(())
    }

    fn legacy(
        &mut self,
        position: u64,
        message: &LegacyMessage<'_>,
        scratch: &mut Scratch,
    ) -> Result<Result<(), BatchError>, DumpError> {
        let (topic, _) = self.target.topic_and_partition();
        if self.dump.schemas.as_ref().is_some_and(|schemas| schemas.has_file_for(topic)) {
            return Err(DumpError::Condition(anyhow::anyhow!(
                "{}: '--schema' cannot decode messages from before Kafka 0.11 here; use 'klamm consume FILE --schema FILE'",
                self.target
            )));
        }
        if !self.dump.selection.conditions.is_empty() {
            return Err(DumpError::Condition(anyhow::anyhow!(
                "{}: '--where' cannot select messages from before Kafka 0.11; use 'klamm consume FILE --where CONDITION'",
                self.target
            )));
        }
        let is_valid = message.is_valid();
        if is_valid {
            self.seen.legacy(self.target.segment().unwrap_or(message.offset), message.offset);
        }
        let is_requested = self.dump.file.range.has_legacy(message, scratch);
        if is_requested {
            self.dump.heading(self.target).map_err(DumpError::Output)?;
            self.dump
                .lines
                .legacy_batch(self.dump.output, self.target, position, message)
                .map_err(DumpError::Output)?;
        }
        if !is_valid {
            self.damage(format_args!("position {position}: CRC-32 mismatch"));
        }
        if !is_requested
            || !self.dump.request.shows_records
            || (!is_valid && self.omit(SkipReason::Corrupt, 1))
        {
            return Ok(Ok(()));
        }
        let mut printed = Ok(());
        let read = message.for_each(&LIMITS, scratch, |inner| {
            if printed.is_ok() && self.dump.file.range.has_record(inner.offset, inner.timestamp_ms) {
                printed = self.dump.lines.legacy_record(self.dump.output, self.target, inner);
            }
        });
        printed.map_err(DumpError::Output)?;
        Ok(read)
    }
}

/// Checks the order of the offsets in one log.
#[derive(Default)]
struct Order {
    last_of_batch: Option<Offset>,
    last_record: Option<Offset>,
    gaps: Vec<(Offset, Offset)>,
}

impl Order {
    /// Records a batch. If it is out of order, returns the preceding offset.
    fn batch(&mut self, batch: &BatchRef<'_>) -> Option<Offset> {
        let last = self.last_of_batch.replace(batch.header.last_offset());
        last.filter(|&last| batch.header.base_offset <= last)
    }

    fn record(&mut self, offset: Offset) {
        let last = self.last_record.replace(offset);
        self.gaps.extend(last.filter(|last| last.next() != offset).map(|last| (last, offset)));
    }

    /// Reports offset gaps, which can result from compaction or from data loss.
    fn report(&self, target: &Target, output: &mut Output) {
        if self.gaps.is_empty() {
            return;
        }
        output.info(format_args!("Non-consecutive offsets in {target}"));
        for (last, next) in &self.gaps {
            output.info(format_args!("  {last} is followed by {next}"));
        }
    }
}

//! Dumps offset and time indexes and checks them against their logs, as Kafka's tool does.

use std::sync::Arc;

use klamm_cli_base::output::takes_hints;
use klamm_log_reader::inspect::{OFFSET_ENTRY_SIZE, OffsetIndexFile, TIME_ENTRY_SIZE, TimeIndexFile};
use klamm_record::{BatchError, BatchRef, LegacyMessage, NO_TIMESTAMP, Scratch};
use klamm_storage::disk::ReadFile;
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::scan::{LOOKUP_WINDOW, Scanner};
use klamm_storage::source::PartitionFiles;
use klamm_storage::time_ranges::{LogId, TimeRangeIndex};
use klamm_types::{Offset, suggest};

use crate::dump_segment::LIMITS;
use crate::dump_segment::dump::{Dump, DumpError};
use crate::dump_segment::lines::{Field, Target};
use crate::dump_segment::offsets::first_legacy_since;
use crate::dump_segment::request::IndexCheck;

const PASSED: &str = "passed sanity check";

/// An `.index`: each entry must name the last offset of the batch at its position, or be as older brokers wrote it.
pub(super) fn offset_index(dump: &mut Dump<'_>, target: &Target, base: Offset) -> Result<(), DumpError> {
    let index = OffsetIndexFile::read(&*target.open(&*dump.disk)?, base)?;
    if index.is_empty() {
        return dump.lines.remark(dump.output, target, "is empty").map_err(DumpError::Output);
    }
    if dump.request.index_check == Some(IndexCheck::Sanity) {
        return sanity(dump, target, index.sanity_error());
    }
    let file = open_log(dump, target, base);
    let mut log = file.as_deref().map(scanner_of).transpose()?;
    let mut mismatches = Vec::new();
    for (slot, entry) in index.entries.iter().enumerate() {
        // No real entry points to position 0, so this is the first zeroed entry of a preallocated index.
        let is_unwritten = entry.offset == base && entry.position == 0;
        if let Some(log) = log.as_mut().filter(|_| !is_unwritten) {
            let found = u64::try_from(entry.position).ok().and_then(|position| last_offset_at(log, position));
            let next =
                index.entries.get(slot + 1).map_or(u64::MAX, |next| next.position.try_into().unwrap_or(0));
            if found.is_none_or(|found| {
                found != entry.offset && !is_older_entry(log, entry.offset, next, &mut dump.scratch)
            }) {
                let found = found.map_or_else(|| "none".to_owned(), |offset| offset.to_string());
                let at = slot * OFFSET_ENTRY_SIZE;
                let position = entry.position;
                mismatches.push(format!(
                    "  Index offset: {}, log offset: {found} (byte {at} of the index, byte {position} of the log)",
                    entry.offset
                ));
            }
        }
        if dump.request.index_check.is_none() {
            dump.print(
                target,
                &[
                    ("offset", Field::Number(entry.offset.0)),
                    ("position", Field::Number(entry.position.into())),
                ],
            )?;
        }
    }
    if !mismatches.is_empty() {
        report_entries(dump, "Mismatches in :", target, &mismatches);
    }
    Ok(())
}

/// A `.timeindex`: each entry must name the last offset of a batch whose largest timestamp is the entry's. Older brokers
/// also named the record that has this timestamp.
pub(super) fn time_index(dump: &mut Dump<'_>, target: &Target, base: Offset) -> Result<(), DumpError> {
    let times = TimeIndexFile::read(&*target.open(&*dump.disk)?, base)?;
    if dump.request.index_check == Some(IndexCheck::Sanity) {
        return sanity(dump, target, times.sanity_error());
    }
    let offsets = target.open_sibling(&*dump.disk, base, Suffix::OffsetIndex);
    let offsets = offsets.and_then(|file| OffsetIndexFile::read(&*file, base)).ok();
    let file = open_log(dump, target, base);
    let mut log = file.as_deref().map(scanner_of).transpose()?;
    let mut findings = Findings::default();
    let mut previous_ms = NO_TIMESTAMP;
    for (slot, entry) in times.entries.iter().enumerate() {
        findings.at = slot * TIME_ENTRY_SIZE;
        let position = offsets.as_ref().map_or(0, |index| index.position_before(entry.offset));
        let is_unwritten = entry.offset == base && entry.timestamp_ms == 0;
        if let Some(log) = log.as_mut().filter(|_| !is_unwritten) {
            log.jump(position);
            match max_timestamp_at(log, entry.offset, &mut dump.scratch) {
                TimeIndexMatch::Timeless => {}
                TimeIndexMatch::Nothing => findings.missing(entry.offset, Offset::UNKNOWN),
                TimeIndexMatch::Other(offset) => findings.missing(entry.offset, offset),
                TimeIndexMatch::Batch(max_ms) => findings.compare(entry.timestamp_ms, max_ms, previous_ms),
                TimeIndexMatch::Broken(error) => findings.broken(entry.offset, &error),
            }
        }
        if dump.request.index_check.is_none() {
            dump.print(
                target,
                &[
                    ("timestamp", Field::Number(entry.timestamp_ms)),
                    ("offset", Field::Number(entry.offset.0)),
                ],
            )?;
        }
        previous_ms = entry.timestamp_ms;
    }
    findings.report(dump, target);
    Ok(())
}

/// A `.timerange`. Readers ignore the entries that are damaged or stale, so those are only a warning.
pub(super) fn time_ranges(dump: &mut Dump<'_>, target: &Target, base: Offset) -> Result<(), DumpError> {
    let mut index = TimeRangeIndex::read(&*target.open(&*dump.disk)?, base)?;
    let is_printed = dump.request.index_check.is_none();
    for entry in index.entries.iter().filter(|_| is_printed) {
        let times_ms = entry.timestamps_ms.as_ref();
        dump.print(
            target,
            &[
                ("firstOffset", Field::Number(entry.offsets.start.0)),
                ("nextOffset", Field::Number(entry.offsets.end.0)),
                ("minTimestamp", Field::Number(times_ms.map_or(NO_TIMESTAMP, |it| *it.start()))),
                ("maxTimestamp", Field::Number(times_ms.map_or(NO_TIMESTAMP, |it| *it.end()))),
            ],
        )?;
    }
    if let Some(log) = open_log(dump, target, base) {
        index =
            index.confirmed_by(&*log, LogId::of(&PartitionFiles::new(Arc::clone(&dump.disk), target.dir())));
    }
    if index.has_unused_bytes {
        dump.output.warn(format_args!(
            "{target}: from entry {} on, it is stale or damaged, and not used; {} rebuilds it",
            index.entries.len() + 1,
            suggest!("verify --repair").with_arguments([target.dir().display()]).without_target()
        ));
    }
    Ok(())
}

fn sanity(dump: &mut Dump<'_>, target: &Target, error: Option<String>) -> Result<(), DumpError> {
    match error {
        None => dump.lines.remark(dump.output, target, PASSED).map_err(DumpError::Output)?,
        Some(why) => dump.damage(format_args!("{target}: the index is corrupt: {why}")),
    }
    Ok(())
}

/// Opens the log of an index. Without it, the index is printed but not checked.
fn open_log(dump: &mut Dump<'_>, target: &Target, base: Offset) -> Option<Arc<dyn ReadFile>> {
    let path = target.path.with_file_name(file_name(base, Suffix::Log));
    match target.open_sibling(&*dump.disk, base, Suffix::Log) {
        Ok(file) => Some(file),
        Err(error) => {
            let what = format!("{target} cannot be checked against its log: {}: {error}", path.display());
            if dump.request.index_check == Some(IndexCheck::AgainstLog) {
                dump.failed(format_args!("{what}"));
            } else {
                dump.output.warn(what);
            }
            None
        }
    }
}

fn scanner_of(file: &dyn ReadFile) -> std::io::Result<Scanner<'_>> {
    Ok(Scanner::reading(file, 0, file.len()?, LOOKUP_WINDOW))
}

fn last_offset_at(log: &mut Scanner<'_>, position: u64) -> Option<Offset> {
    log.jump(position);
    Some(log.peek().ok()??.last_offset)
}

/// Whether an older Kafka could have indexed the current position with `offset`. It made one entry for all the batches of an
/// append, with their first offset or, in later releases, their last. `next` is the position of the next entry.
fn is_older_entry(log: &mut Scanner<'_>, offset: Offset, next: u64, scratch: &mut Scratch) -> bool {
    let start = log.position();
    while log.position() < next
        && let Ok(Some(batch)) = log.next()
    {
        if batch.last_offset < offset {
            continue;
        }
        if batch.position > start {
            return batch.last_offset == offset;
        }
        return match log.bytes(&batch).map(LegacyMessage::first) {
            Ok(Ok(message)) => first_legacy_since(&message, i64::MIN, scratch) == Some(offset),
            _ => batch.base_offset == offset,
        };
    }
    false
}

/// Reports damage that has a line for each entry. Outside a terminal, the lines keep the indentation that Kafka gives them.
fn report_entries(dump: &mut Dump<'_>, head: &str, target: &Target, lines: &[String]) {
    dump.damage(format_args!("{head}{target}"));
    for line in lines {
        dump.output.info(if takes_hints() { line.trim_start() } else { line });
    }
}

/// What the log contains for a time index entry.
enum TimeIndexMatch {
    /// No batch at or after the offset.
    Nothing,
    /// The batch that contains the offset ends at this different offset.
    Other(Offset),
    /// A message of magic 0. Kafka indexes the timestamp that it had before its conversion.
    Timeless,
    /// The maximum timestamp of the batch that ends at the offset, or has that timestamp there.
    Batch(i64),
    /// That batch cannot be read.
    Broken(BatchError),
}

fn max_timestamp_at(log: &mut Scanner<'_>, offset: Offset, scratch: &mut Scratch) -> TimeIndexMatch {
    let Ok(Some(batch)) = log.seek(offset) else { return TimeIndexMatch::Nothing };
    let Ok(bytes) = log.bytes(&batch) else { return TimeIndexMatch::Nothing };
    if LegacyMessage::first(bytes).is_ok_and(|message| message.magic == 0) {
        return TimeIndexMatch::Timeless;
    }
    if batch.last_offset > offset && timestamp_at(bytes, offset, scratch) != Some(batch.max_timestamp_ms) {
        return TimeIndexMatch::Other(batch.last_offset);
    }
    max_timestamp(bytes, scratch).map_or_else(TimeIndexMatch::Broken, TimeIndexMatch::Batch)
}

fn timestamp_at(bytes: &[u8], offset: Offset, scratch: &mut Scratch) -> Option<i64> {
    let batch = BatchRef::first(bytes).ok()?;
    let mut records = batch.records(&LIMITS, scratch).ok()?;
    loop {
        let record = records.next()?.ok()?;
        if record.offset == offset {
            return Some(record.timestamp_ms);
        }
    }
}

fn max_timestamp(bytes: &[u8], scratch: &mut Scratch) -> Result<i64, BatchError> {
    let mut max_ms = NO_TIMESTAMP;
    if let Ok(message) = LegacyMessage::first(bytes) {
        message.for_each(&LIMITS, scratch, |inner| max_ms = max_ms.max(inner.timestamp_ms))?;
        return Ok(max_ms);
    }
    let batch = BatchRef::first(bytes)?;
    if !batch.header.is_full() {
        // The record with that timestamp may have been compacted or erased. Kafka's tool reports a
        // false mismatch here, even for Kafka's own logs.
        return Ok(batch.header.max_timestamp_ms);
    }
    let mut records = batch.records(&LIMITS, scratch)?;
    while let Some(record) = records.next() {
        max_ms = max_ms.max(record?.timestamp_ms);
    }
    Ok(max_ms)
}

/// The problems of a time index, in the order that Kafka's tool prints them.
#[derive(Default)]
struct Findings {
    /// The byte position of the current entry in the index.
    at: usize,
    mismatches: Vec<String>,
    out_of_order: Vec<String>,
    not_found: Vec<String>,
}

impl Findings {
    fn missing(&mut self, indexed: Offset, found: Offset) {
        let at = self.at;
        self.not_found
            .push(format!("Indexed offset: {indexed}, found log offset: {found} (byte {at} of the index)"));
    }

    fn broken(&mut self, indexed: Offset, error: &BatchError) {
        let at = self.at;
        self.not_found.push(format!(
            "Indexed offset: {indexed}, whose batch cannot be read: {error} (byte {at} of the index)"
        ));
    }

    fn compare(&mut self, indexed_ms: i64, log_ms: i64, previous_ms: i64) {
        let at = self.at;
        if indexed_ms != log_ms {
            self.mismatches.push(format!(
                "  Index timestamp: {indexed_ms}, log timestamp: {log_ms} (byte {at} of the index)"
            ));
        }
        if previous_ms >= indexed_ms {
            self.out_of_order.push(format!(
                "  Index timestamp: {indexed_ms}, Previously indexed timestamp: {previous_ms} (byte {at} of the index)"
            ));
        }
    }

    fn report(&self, dump: &mut Dump<'_>, target: &Target) {
        let findings = [
            ("Found timestamp mismatch in :", &self.mismatches),
            ("Found out of order timestamp in :", &self.out_of_order),
            ("The following indexed offsets are not found in :", &self.not_found),
        ];
        for (head, lines) in findings.into_iter().filter(|(_, lines)| !lines.is_empty()) {
            report_entries(dump, head, target, lines);
        }
    }
}

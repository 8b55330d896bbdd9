//! Answers a log's erasure which records are selected, and passes those that it lists on to the listing.

use std::collections::VecDeque;
use std::str::FromStr;

use indicatif::ProgressBar;
use klamm_cli_base::format::LogOffsets;
use klamm_cli_base::output::Output;
use klamm_cli_base::render::{LogRecord, Skipped};
use klamm_cli_base::schemas::{Decoded, Side, may_have_schema};
use klamm_directory::erase::{LogErasure, Reason, Search, Selector};
use klamm_record::{BatchHeader, RecordRef};

use super::listing::Listing;
use super::selection::{RecordSet, Selection};
use super::{Args, Logs};
use crate::read::sink::Sink;

/// The headers in which a dead letter names its job.
const DEAD_LETTER_SOURCE: &[u8] = b"__dlq.errors.topic";
const DEAD_LETTER_PARTITION: &[u8] = b"__dlq.errors.partition";
const DEAD_LETTER_OFFSET: &[u8] = b"__dlq.errors.offset";

pub(super) struct Run<'a> {
    pub(super) selection: &'a Selection,
    pub(super) sink: &'a mut Sink,
    pub(super) listing: &'a mut Listing,
    pub(super) output: &'a mut Output,
    pub(super) bar: ProgressBar,
    /// That of the log which is being read.
    pub(super) partition: i32,
    /// See [`apply_limits`].
    pub(super) limit: Option<RecordSet>,
    pub(super) schema_doubts: SchemaDoubts,
}

/// Records that the selection compares as bytes, although they may have a schema.
#[derive(Default)]
pub(super) struct SchemaDoubts {
    /// Whether to warn of the next one.
    pub(super) warns: bool,
    /// The sides that the selection reads. A record is unreadable if one of them probably has a schema, and is not selected.
    pub(super) sides: Vec<Side>,
}

impl<'a> Run<'a> {
    pub(super) fn for_each(
        &mut self,
        logs: &mut Logs,
        work: impl Fn(&mut LogErasure, &mut Self) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let outcome = logs.iter_mut().try_for_each(|(partition, log)| {
            self.partition = partition.partition;
            work(log, self)
        });
        self.bar.finish_and_clear();
        outcome
    }

    /// Says why a condition cannot read the record. That may quote the record, so it is only for `--values`.
    fn explain(&mut self, record: LogRecord<'_>, decoded: &Decoded) {
        let selection = &mut self.sink.renderer.selection;
        if selection.has_content(record, decoded).is_ok() {
            selection.conditions.report_early(self.output);
        }
        // The next record would otherwise count as unreadable.
        selection.conditions.skipped = Skipped::default();
    }

    /// Whether the selection has read bytes that probably need a schema. Warns once, also of those that only may need one.
    fn may_have_missed(&mut self, in_log: LogRecord<'_>) -> bool {
        let SchemaDoubts { warns, sides } = &mut self.schema_doubts;
        let decoded = self.sink.decoded(in_log);
        if *warns && decoded.leaves_schema_in(in_log.record) {
            *warns = false;
            self.bar.suspend(|| {
                self.output.warn(
                    "records seem to have a schema, but are compared as bytes, so the selection may miss them; '--schemas \
                     URL', '--schema FILE' or '--key-schema FILE' decodes them, and '--no-schemas' accepts the bytes",
                );
            });
        }
        sides.iter().any(|side| !decoded.has(*side) && side.probably_has_id_in(in_log.record))
    }

    fn in_log<'r>(&self, batch: &'r BatchHeader, record: &'r RecordRef<'r>) -> LogRecord<'r>
    where
        'a: 'r,
    {
        let log = LogOffsets { log_start: -1, last_stable: -1, high_watermark: -1 };
        LogRecord { topic: self.selection.topic.as_str(), partition: self.partition, log, batch, record }
    }
}

impl Selector for Run<'_> {
    fn is_selected(&mut self, batch: &BatchHeader, record: &RecordRef<'_>) -> anyhow::Result<Option<bool>> {
        if !self.selection.includes(self.partition, record.offset.0, record.timestamp_ms) {
            return Ok(Some(false));
        }
        let in_log = self.in_log(batch, record);
        let is_selected = self.sink.test(in_log)?;
        // No schema could change what the metadata rejects.
        let is_doubtful = !self.schema_doubts.sides.is_empty()
            && may_have_schema(record)
            && !self.sink.renderer.selection.rejects_metadata(in_log)
            && self.may_have_missed(in_log);
        if is_doubtful && is_selected == Some(false) {
            return Ok(None);
        }
        let is_within = self.limit.as_ref().is_none_or(|it| it.contains(self.partition, record.offset.0));
        Ok(is_selected.map(|is_selected| is_selected && is_within))
    }

    fn list(&mut self, reason: Reason, batch: &BatchHeader, record: &RecordRef<'_>) -> anyhow::Result<()> {
        let record = self.in_log(batch, record);
        let decoded = self.listing.shows_values().then(|| self.sink.decoded(record));
        if reason == Reason::Unreadable
            && let Some(decoded) = &decoded
        {
            self.explain(record, decoded);
        }
        let view = decoded.as_ref().map(|decoded| record.view(decoded));
        self.listing.add(
            self.partition,
            record.record.offset.0,
            reason,
            view.as_ref(),
            &self.bar,
            self.output,
        )
    }

    fn advance(&mut self, bytes: u64) {
        self.bar.inc(bytes);
    }
}

impl Search for Run<'_> {
    fn may_select(
        &mut self,
        partition: Option<i32>,
        batch: &BatchHeader,
        record: &RecordRef<'_>,
    ) -> anyhow::Result<bool> {
        if !self.selection.may_include_offset(record.offset.0) {
            return Ok(false);
        }
        let selection = self.selection;
        let mut candidates = Vec::from_iter(partition);
        if partition.is_none() {
            candidates.extend(selection.named_partitions());
        }
        if candidates.is_empty() {
            candidates.push(0);
        }
        for candidate in candidates.into_iter().filter(|number| selection.has_partition(*number)) {
            self.partition = candidate;
            if self.is_selected(batch, record)? != Some(false) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn may_be_in(&self, partition: Option<i32>, bytes: &[u8]) -> bool {
        if partition.is_some_and(|number| !self.selection.has_partition(number)) {
            return false;
        }
        // A schema turns other bytes into the text that is sought.
        if self.sink.has_file_for(self.selection.topic.as_str()) {
            return true;
        }
        let prefilter = self.sink.prefilter(0);
        prefilter.is_none_or(|it| it.is_opaque.is_some() || it.required.find(bytes).is_some())
    }
}

/// The search of another topic for copies of the selected records, which have other offsets and times there.
pub(super) struct Copies<'r, 'a>(pub(super) &'r mut Run<'a>);

impl Search for Copies<'_, '_> {
    fn may_select(
        &mut self,
        _: Option<i32>,
        batch: &BatchHeader,
        record: &RecordRef<'_>,
    ) -> anyhow::Result<bool> {
        let topic = self.0.selection.topic.as_str().as_bytes();
        let is_of_other_queue = record
            .headers
            .iter()
            .any(|header| header.key == DEAD_LETTER_SOURCE && header.value != Some(topic));
        if is_of_other_queue {
            return Ok(false);
        }
        if !self.0.selection.is_by_content {
            return Ok(copies_selected_job(record, self.0.selection));
        }
        let in_log = self.0.in_log(batch, record);
        Ok(self.0.sink.test(in_log)? != Some(false))
    }

    fn may_be_in(&self, _: Option<i32>, bytes: &[u8]) -> bool {
        self.0.may_be_in(None, bytes)
    }
}

/// Whether a dead letter has the content of a job at a selected offset.
fn copies_selected_job(letter: &RecordRef<'_>, selection: &Selection) -> bool {
    let Some(partition) = number_in_header(letter, DEAD_LETTER_PARTITION) else { return false };
    let Some(offset) = number_in_header(letter, DEAD_LETTER_OFFSET) else { return false };
    let has_content = letter.key.is_some() || letter.value.is_some();
    has_content
        && selection.has_partition(partition)
        && selection.may_include_offset(offset)
        && selection.includes(partition, offset, letter.timestamp_ms)
}

fn number_in_header<T: FromStr>(record: &RecordRef<'_>, key: &[u8]) -> Option<T> {
    let value = record.headers.iter().find(|header| header.key == key)?.value?;
    str::from_utf8(value).ok()?.parse().ok()
}

/// The records that `--tail` and `-c` leave of the selected ones; `None` without those flags.
pub(super) fn apply_limits(args: &Args, logs: &Logs, run: &mut Run<'_>) -> anyhow::Result<Option<RecordSet>> {
    if args.tail.or(args.count).is_none() {
        return Ok(None);
    }
    let count = args.count.unwrap_or(usize::MAX);
    let mut candidates = Vec::new();
    for (partition, log) in logs {
        run.partition = partition.partition;
        let mut found = VecDeque::new();
        log.find_selected(run, &mut |_, record| {
            if args.tail.is_some() || found.len() < count {
                found.push_back((record.timestamp_ms, partition.partition, record.offset.0));
            }
            if args.tail.is_some_and(|tail| found.len() > tail) {
                found.pop_front();
            }
            Ok(())
        })?;
        candidates.push(found);
    }
    let records = match args.tail {
        Some(tail) => last_of_all(candidates, tail),
        None => candidates.into_iter().flatten().collect(),
    };
    Ok(Some(
        records
            .into_iter()
            .take(count)
            .map(|(_, partition, offset)| (partition, offset..offset + 1))
            .collect(),
    ))
}

/// A record's timestamp, partition and offset.
type Candidate = (i64, i32, i64);

/// Merges the partitions from their ends, as `consume --tail` does.
fn last_of_all(mut partitions: Vec<VecDeque<Candidate>>, count: usize) -> VecDeque<Candidate> {
    let mut last = VecDeque::new();
    while last.len() < count
        && let Some(newest) =
            partitions.iter_mut().max_by_key(|it| it.back().copied()).and_then(VecDeque::pop_back)
    {
        last.push_front(newest);
    }
    last
}

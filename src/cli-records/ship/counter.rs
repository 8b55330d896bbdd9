//! Judges the records of a dry run as the sender and the broker would, and counts them in place of sending them.

use anyhow::anyhow;
use klamm_cli_base::format::InputRecord;
use klamm_cli_base::format::input::Delimited;
use klamm_cli_base::output::{Output, Severity, report_directly, warn_directly};
use klamm_client::{NewRecord, ProducerOptions};
use klamm_record::{BatchBuilder, Compression, HeaderRef, Scratch, validate};

use super::position::Position;
use crate::write::error::SendError;
use crate::write::line_time::LineTime;
use crate::write::parser::{Place, Receiver};
use crate::write::sender::time_search::TimeSearch;
use crate::write::sender::{
    Block, Fate, FieldError, LineFilter, Lines, Remarks, Results, Rewriting, SendOptions, SizeLimit,
    TopicRules,
};
use crate::write::signatures::Compressed;

/// Further bad lines of a file are only counted.
const NAMED_LINES_MAX: u64 = 10;

pub(super) struct Counter<'a> {
    options: &'a SendOptions,
    rules: TopicRules,
    limit: SizeLimit,
    compression: Compression,
    now_ms: i64,
    lines: Lines,
    remarks: Remarks,
    /// For `--file-header`.
    log_name: String,
    /// How many more records `-c` allows.
    remaining: u64,
    pub(super) file: FileCounts,
}

#[derive(Default)]
pub(super) struct FileCounts {
    name: String,
    /// The number of the last line.
    line: u64,
    /// Blank lines that are bad if another line follows.
    blank_lines: u64,
    pub(super) records: u64,
    pub(super) dropped_lines: u64,
    pub(super) bad_lines: u64,
}

impl<'a> Counter<'a> {
    pub(super) fn new(
        options: &'a SendOptions,
        rules: TopicRules,
        limit: SizeLimit,
        producer: &ProducerOptions,
        now_ms: i64,
    ) -> anyhow::Result<Self> {
        Ok(Self {
            options,
            rules,
            limit,
            compression: producer.compression()?,
            now_ms,
            lines: Lines::default(),
            remarks: Remarks::default(),
            log_name: String::new(),
            remaining: options.count_max,
            file: FileCounts::default(),
        })
    }

    pub(super) fn begin_log(&mut self, name: String) {
        self.log_name = name;
        self.lines.time = LineTime::default();
    }

    pub(super) fn begin_file(&mut self, name: String, position: &Position, modified_ms: Option<i64>) {
        self.lines.file_modified_ms = modified_ms;
        self.file = FileCounts { name, line: position.sent_lines, ..FileCounts::default() };
        self.lines.time = position.line_time().unwrap_or(self.lines.time);
    }

    /// Gives the lines at the start of a log the time that `find` finds.
    pub(super) fn use_first_time(&mut self, find: impl FnOnce(TimeSearch<'a>) -> Option<LineTime>) {
        if self.lines.time.last_ms.is_none() {
            let search = TimeSearch::after(self.lines.time, self.options, self.rules, self.now_ms);
            self.lines.time = search.and_then(find).unwrap_or_default();
        }
    }

    pub(super) fn has_filter(&self) -> bool {
        self.options.filter.is_some()
    }

    pub(super) fn print_summary(&self, output: &mut Output) {
        if let Some(filter) = &self.options.filter {
            filter.report_mistakes(output);
        }
        self.options.fields.summary(&self.lines).into_iter().for_each(warn_directly);
    }

    /// Fails with the reason for which the producer or the broker would reject the record.
    fn check(&self, record: NewRecord<'_>, headers: &[HeaderRef<'_>]) -> Result<(), String> {
        record.size_within(headers, self.limit.appended_bytes_max()).map_err(|error| error.to_string())?;
        let rules = self.rules.validation(self.now_ms);
        // Compression is slow, and matters only for a record that is too large without it.
        let is_small = record.size_within(headers, rules.batch_bytes_max).is_ok();
        let mut batch = BatchBuilder::new(if is_small { Compression::NONE } else { self.compression });
        batch.append(record.timestamp_ms, record.key, record.value, headers.iter().copied());
        let bytes = batch.build().map_err(|error| error.to_string())?;
        let Err(mut error) = validate(&bytes, &rules, &mut Scratch::new()) else { return Ok(()) };
        Err(error.record_errors.pop().map_or(error.message, |record| record.message))
    }
}

impl Counter<'_> {
    fn filter(&mut self, filter: &LineFilter, line: &mut InputRecord<'_>) -> Result<(), SendError> {
        let results = &mut Results::default();
        let decision = filter.decide(line, Block { file_name: &self.log_name, now_ms: self.now_ms }, results);
        if let Some((severity, message)) = decision.doubt.and_then(|doubt| self.remarks.of_doubt(doubt)) {
            self.report(severity, Place::NextLine, &message);
        }
        if let Some(unseen) = decision.unseen {
            let (place, why) = self.remarks.of_unseen(filter, unseen);
            self.name_bad_line(place, &why);
            self.file.bad_lines += unseen.count;
        }
        match decision.fate {
            Fate::Dropped => {
                self.options.fields.note_dropped(line, self.now_ms, &self.rules, &mut self.lines);
                self.file.dropped_lines += 1;
                self.skip(1);
            }
            Fate::Failed(failure) => {
                let place = || format!("{}:{}", self.file.name, self.file.line + 1);
                let why = self.remarks.of_failure(failure, place)?;
                self.reject(why, false);
            }
            Fate::Kept => self.count(line, None)?,
            Fate::Rewritten(indexes) => {
                let line_before = self.file.line;
                for index in indexes {
                    self.file.line = line_before;
                    let (mut record, rewriting) = filter.record_of(line, results, index);
                    self.count(&mut record, Some(rewriting))?;
                }
            }
        }
        Ok(())
    }

    fn count(
        &mut self,
        record: &mut InputRecord<'_>,
        rewriting: Option<Rewriting<'_>>,
    ) -> Result<(), SendError> {
        let Self { options: SendOptions { fields, fixed, encoders, .. }, rules, now_ms, .. } = *self;
        if rules.requires_key && fields.is_keyless_blank(record, fixed) {
            self.skip(1);
            return Ok(());
        }
        let checked = match fields.fill(record, rewriting, fixed, now_ms, &mut self.lines, |time_ms| {
            rules.check_time(time_ms, now_ms)
        }) {
            Ok(()) => fixed.complete(record, None, encoders, &self.log_name, now_ms, |record, headers| {
                self.check(record, headers)
            }),
            Err(FieldError::OfRecord(why)) => Err(why),
            Err(FieldError::OfQuery(why)) => return Err(anyhow!("{}: {why}", self.file.name).into()),
        };
        while let Some((severity, message)) = self.lines.take_message(fields.keeps_lines()) {
            self.report(severity, Place::NextLine, &message);
        }
        if let Err(why) | Ok(Err(why)) = checked {
            self.reject(why, false);
        } else {
            self.skip(1);
            self.file.records += 1;
            self.remaining = self.remaining.saturating_sub(1);
        }
        Ok(())
    }

    fn name_bad_line(&self, place: Place, why: &str) {
        if self.file.bad_lines < NAMED_LINES_MAX {
            self.report(Severity::Warning, place, why);
        }
    }

    fn report(&self, severity: Severity, place: Place, message: &str) {
        let line = match place {
            Place::NextLine => format!(":{}", self.file.line + 1),
            Place::LaterLine(lines) => format!(":{}", self.file.line + 1 + lines),
            Place::Input | Place::AfterLastRecord => String::new(),
        };
        report_directly(severity, format_args!("{}{line}: {message}", self.file.name));
    }
}

impl Receiver for Counter<'_> {
    fn is_stopped(&self) -> bool {
        self.remaining == 0
    }

    fn admit(&mut self, _: usize) -> Result<bool, SendError> {
        Ok(!self.is_stopped())
    }

    fn record(&mut self, record: &mut InputRecord<'_>, _: &[u8]) -> Result<(), SendError> {
        self.file.bad_lines += std::mem::take(&mut self.file.blank_lines);
        match &self.options.filter {
            Some(filter) => self.filter(filter, record),
            None => self.count(record, None),
        }
    }

    fn records(&mut self, _: &Delimited, _: &[u8]) -> Result<usize, SendError> {
        Ok(0)
    }

    fn header(&mut self, _: &[u8]) -> Result<(), SendError> {
        Ok(())
    }

    fn skip(&mut self, lines: u64) {
        self.file.line += lines;
    }

    fn reject(&mut self, why: String, is_blank: bool) {
        if is_blank {
            self.file.blank_lines += 1;
        } else {
            self.name_bad_line(Place::NextLine, &why);
            self.file.bad_lines += 1 + std::mem::take(&mut self.file.blank_lines);
        }
        self.skip(1);
    }

    fn reject_too_large(&mut self, input_bytes: usize) {
        self.reject(self.limit.error(input_bytes, true), false);
    }

    fn warn(&mut self, place: Place, warning: &str) {
        self.report(Severity::Warning, place, warning);
    }

    fn misread(&mut self, place: Place, why: &str) {
        self.report(Severity::Failure, place, why);
    }

    fn compressed_line(&mut self, place: Place, format: Compressed) {
        self.warn(place, &format.among_lines_error());
    }
}

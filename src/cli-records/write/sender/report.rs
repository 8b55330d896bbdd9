//! Reports the outcome of each record: `--report` lines on stdout, errors on stderr, and the counts that determine the
//! exit code.

use std::collections::HashMap;
use std::io::{self, Write as _};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use klamm_cli_base::format::json::write_string;
use klamm_cli_base::format::write_decimal;
use klamm_cli_base::output::{Output, message_time};
use klamm_client::denial::not_authorized_message;
use klamm_client::{
    ClientOptions, Delivery, DeliveryCause, DeliveryError, Tags, is_about_missing_key, is_about_timestamp,
};
use klamm_protocol::ErrorCode;
use klamm_record::{BatchRef, DecompressionLimits, Scratch};
use klamm_types::{MessageLimit, plural, print_duration};
use parking_lot::Mutex;

use super::SendOptions;
use super::dropped::Dropped;
use super::extent::Extent;
use super::input_names::{InputName, InputNames};
use crate::audit_tally::Tally;
use crate::write::parser::Place;
use crate::write::signatures::Compressed;

/// Further errors within the period are only counted.
const PRINTED_ERRORS_MAX: u64 = 20;
const ERROR_PERIOD: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, Default)]
struct Counts {
    /// The number of records, blank lines and errors. It tags each record with its position in the input.
    tag: u64,
    sent: u64,
    not_sent: u64,
    /// Those of `not_sent` that the broker has found invalid.
    invalid: u64,
    /// The lines that a filter has dropped or failed on, and the others that it has got.
    filtered: u64,
    selected: u64,
}

#[derive(Debug, Default)]
pub(super) struct Reporter {
    is_report: bool,
    is_json: bool,
    /// The audit counts.
    tally: Option<Arc<Mutex<Tally>>>,
    inputs: InputNames,
    counts: Counts,
    /// The counts at the last commit.
    committed: Counts,
    delivered: u64,
    failed: u64,
    /// Those of `failed` that were still waiting when a signal ended the command.
    given_up: u64,
    /// The tags and the error of blank lines that are no records. They are errors only if another line follows.
    blank_lines: Option<(Range<u64>, String)>,
    error_count: u64,
    error_limit: MessageLimit,
    dropped: Dropped,
    /// What follows the error for a timestamp, and for a missing key, the first time.
    time_remedy: String,
    key_remedy: &'static str,
    /// Whether no JSON line has been valid so far. Until one is, the errors probably have a single cause.
    awaits_record: bool,
    /// The number of invalid lines after the first, and the errors of some. They are printed only if a valid record
    /// follows.
    withheld: (u64, Vec<String>),
    /// The principal for authorization errors, and the topics for which one has been printed.
    client: ClientOptions,
    denied: HashMap<Arc<str>, MessageLimit>,
    /// The topic and size of the largest record that was too large.
    oversize: Option<(String, usize)>,
    /// Whether input has been sent that was evidently meant otherwise, such as compressed data as lines.
    has_misread: bool,
    /// Whether a program has made several records of a line.
    has_divided_lines: bool,
    /// Whether one transaction covers the whole input.
    is_all_or_nothing: bool,
    /// The fatal error that halted the producer.
    halt: Option<String>,
    extent: Extent,
    /// `line` or `record`.
    unit: &'static str,
    /// Whether reports are buffered in `held` until their transaction commits.
    is_holding: bool,
    held: Vec<u8>,
    line: Vec<u8>,
    scratch: Scratch,
}

impl Reporter {
    pub(super) fn new(
        options: &SendOptions,
        client: ClientOptions,
        tally: Option<Arc<Mutex<Tally>>>,
    ) -> Self {
        Self {
            is_report: options.is_report,
            is_json: options.is_json,
            is_holding: options.transaction.is_some(),
            is_all_or_nothing: options.transaction.as_ref().is_some_and(|it| it.every.is_none()),
            awaits_record: options.is_json,
            unit: options.unit,
            error_limit: MessageLimit::new(PRINTED_ERRORS_MAX, ERROR_PERIOD),
            time_remedy: options.fields.time_remedy(),
            key_remedy: if options.is_json { "" } else { "; -K or -k gives records a key" },
            client,
            tally,
            ..Self::default()
        }
    }

    /// The input is read from after line `skipped`.
    pub(super) fn begin_input(&mut self, name: &str, skipped: u64) {
        self.blank_lines = None;
        self.inputs.begin(self.counts.tag, name, skipped);
    }

    /// The tag of the last line. It is never 0 for a record.
    pub(super) fn tag(&self) -> u64 {
        self.counts.tag
    }

    pub(super) fn sent(&self) -> u64 {
        self.counts.sent + self.counts.invalid
    }

    /// The number of lines that were rejected before they were sent.
    pub(super) fn not_sent(&self) -> u64 {
        self.counts.not_sent
    }

    pub(super) fn has_failures(&self) -> bool {
        self.failed > 0 || (self.has_misread && self.is_all_or_nothing)
    }

    pub(super) fn has_errors(&self) -> bool {
        self.failed > 0 || self.has_misread
    }

    /// The input goes on, because a program may be writing to it. A transaction that covers all of it is aborted.
    pub(super) fn misread(&mut self, message: &str, output: &mut Output) {
        self.has_misread = true;
        output.error(message);
    }

    /// Reports compressed data among lines.
    pub(super) fn compressed_line(&mut self, place: Place, format: Compressed, output: &mut Output) {
        let remedy = if self.is_all_or_nothing {
            "name each file instead of joining them"
        } else {
            "the plain lines were sent, so send only the compressed files again, and name each instead of joining them"
        };
        self.misread(&format!("{}: {}; {remedy}", self.name(place), format.among_lines_error()), output);
    }

    /// Whether lines have been rejected since the last commit, and none was sent. A filter that has passed nothing on explains that.
    pub(super) fn has_only_failures(&self) -> bool {
        let (now, before) = (&self.counts, &self.committed);
        let is_all_filtered = now.filtered > before.filtered && now.selected == before.selected;
        now.sent == before.sent && now.not_sent > before.not_sent && !is_all_filtered
    }

    pub(super) fn has_blank_lines(&self) -> bool {
        self.blank_lines.is_some()
    }

    /// The number of records that have yet to be reported as delivered or failed.
    pub(super) fn unacknowledged(&self) -> u64 {
        (self.counts.sent + self.counts.not_sent).saturating_sub(self.delivered + self.failed)
    }

    #[inline]
    pub(super) fn skip(&mut self, lines: u64) {
        self.counts.tag += lines;
    }

    #[inline]
    pub(super) fn add_sent(&mut self, records: u64) {
        self.counts.tag += records;
        self.counts.sent += records;
    }

    #[inline]
    pub(super) fn add_dropped(&mut self, lines: u64) {
        self.counts.tag += lines;
        self.counts.filtered += lines;
    }

    /// Counts a line that a filter has passed on. Its records are counted too.
    #[inline]
    pub(super) fn add_selected(&mut self) {
        self.counts.selected += 1;
    }

    /// Gives the next record the tag of the last one.
    pub(super) fn continue_line(&mut self) {
        self.counts.tag -= 1;
        self.has_divided_lines = true;
    }

    /// Reports that a filter has failed on the next line.
    pub(super) fn reject_filtered(&mut self, why: &str, output: &mut Output) {
        self.counts.filtered += 1;
        self.reject(why, output);
    }

    /// Reports that a part of the next record is not sent.
    pub(super) fn reject_part(&mut self, place: Place, why: &str, output: &mut Output) {
        self.has_misread = true;
        self.report_error(&format!("{}: {why}", self.name(place)), output);
    }

    /// Counts a batch that has failed and will be sent again.
    pub(super) fn add_repeated(&mut self, delivery: &Delivery) {
        self.delivered += delivery.tags.len() as u64;
    }

    /// Prints the buffered reports after a commit.
    pub(super) fn commit(&mut self, output: &mut Output) -> io::Result<()> {
        self.committed = self.counts;
        // A follower would collect names for ever. An abort only names the last committed line.
        let needed = self.inputs.inputs.iter().rposition(|input| input.before < self.counts.tag);
        self.inputs.inputs.drain(..needed.unwrap_or(0));
        let printed = output.write_all(&self.held);
        self.held.clear();
        printed?;
        output.flush_all()
    }

    /// Forgets the records of an aborted transaction.
    pub(super) fn roll_back(&mut self) {
        self.held.clear();
        let sent = self.committed.sent;
        self.delivered = self.delivered.saturating_sub(self.counts.sent - sent).max(sent);
        self.counts.sent = sent;
        self.counts.invalid = self.committed.invalid;
        self.committed = self.counts;
    }

    pub(super) fn report_doubt(&self, output: &mut Output) {
        let what = match self.committed.tag {
            0 => "the records".to_owned(),
            last => format!("the records after {}", self.inputs.name(last)),
        };
        output.error(format_args!(
            "{what} may still be committed, all or none; read the topic before you send them again"
        ));
    }

    pub(super) fn report_abort(&self, remark: &str, output: &mut Output) {
        let what = match self.committed.tag {
            0 => "no records were committed".to_owned(),
            last => format!("the records after {} were not committed", self.inputs.name(last)),
        };
        output.error(format_args!("transaction aborted: {what}{remark}"));
    }

    /// Reports that the next line is not sent.
    pub(super) fn reject(&mut self, why: &str, output: &mut Output) {
        self.reject_blank_lines(output);
        self.counts.tag += 1;
        self.reject_tag(self.counts.tag, why, output);
    }

    fn reject_tag(&mut self, tag: u64, why: &str, output: &mut Output) {
        self.counts.not_sent += 1;
        self.failed += 1;
        let location = self.inputs.name(tag);
        self.report_error(&format!("{location}: {why}"), output);
    }

    /// Defers the error for the next line, which is blank.
    pub(super) fn add_blank_line(&mut self, why: String) {
        self.counts.tag += 1;
        self.blank_lines.get_or_insert((self.counts.tag..self.counts.tag, why)).0.end += 1;
    }

    /// Reports the deferred blank lines as errors, because more input followed them.
    #[inline]
    pub(super) fn reject_blank_lines(&mut self, output: &mut Output) {
        let Some((tags, why)) = self.blank_lines.take() else { return };
        tags.for_each(|tag| self.reject_tag(tag, &why, output));
    }

    /// Reports that the next line is malformed.
    pub(super) fn unreadable(&mut self, why: &str, output: &mut Output) {
        self.reject_blank_lines(output);
        if !self.awaits_record {
            return self.reject(why, output);
        }
        if self.failed == 0 {
            let hint = "--json reads what 'consume --json' prints; without --json each line is a value";
            return self.reject(&format!("{why}. {hint}"), output);
        }
        self.counts.tag += 1;
        self.counts.not_sent += 1;
        self.failed += 1;
        self.withheld.0 += 1;
        if self.withheld.0 < PRINTED_ERRORS_MAX {
            self.withheld.1.push(format!("{}: {why}", self.inputs.name(self.counts.tag)));
        }
    }

    /// Called for a valid record: the input has the right format, so the withheld errors are printed.
    pub(super) fn found_record(&mut self, output: &mut Output) {
        if std::mem::take(&mut self.awaits_record) {
            let (count, errors) = std::mem::take(&mut self.withheld);
            errors.iter().for_each(|error| self.report_error(error, output));
            let unnamed = count - errors.len() as u64;
            self.error_count += unnamed;
            if unnamed > 0 {
                report_more(unnamed, output);
            }
        }
    }

    pub(super) fn note_oversize(&mut self, topic: &str, size: usize) {
        if self.oversize.as_ref().is_none_or(|(_, largest)| *largest < size) {
            self.oversize = Some((topic.to_owned(), size));
        }
    }

    pub(super) fn take_oversize(&mut self) -> Option<(String, usize)> {
        self.oversize.take()
    }

    /// Whether a fatal error has occurred, which every further record would hit too.
    pub(super) fn has_halted(&self) -> bool {
        self.halt.is_some()
    }

    pub(super) fn delivery(
        &mut self,
        delivery: &Delivery,
        now_ms: i64,
        output: &mut Output,
    ) -> io::Result<()> {
        let count = delivery.tags.len() as u64;
        self.count(delivery, now_ms);
        match &delivery.outcome {
            Ok(delivered) => {
                self.delivered += count;
                self.extent.written(delivery);
                if self.is_report {
                    self.print(delivery, delivered.base_offset, delivered.log_append_time_ms, output)?;
                }
            }
            Err(error) => {
                self.failed += count;
                self.failure(delivery, error, output);
            }
        }
        Ok(())
    }

    /// Adds acknowledged records, and records with an unknown outcome, to the audit counts.
    fn count(&mut self, delivery: &Delivery, now_ms: i64) {
        let Some(tally) = self.tally.clone() else { return };
        let delivered = match &delivery.outcome {
            Ok(delivered) => Some(*delivered),
            Err(error) if error.maybe_written => None,
            Err(_) => return,
        };
        let stamped = delivered.and_then(|delivered| delivered.log_append_time_ms);
        let timestamps = self.timestamps(&delivery.batch);
        let mut tally = tally.lock();
        for (index, timestamp_ms) in timestamps.into_iter().enumerate() {
            let timestamp_ms = stamped.unwrap_or(timestamp_ms);
            match delivered {
                Some(delivered) => {
                    let offset = delivered.base_offset.map(|base| base + index as i64);
                    tally.count(&delivery.topic, delivery.partition, offset, timestamp_ms, now_ms);
                }
                None => tally.unknown(&delivery.topic, timestamp_ms, now_ms),
            }
        }
    }

    /// The time until [`Self::report_due`] has something to print.
    pub(super) fn due_in(&self) -> Option<Duration> {
        let due_at = self.error_limit.due_at().into_iter().chain(self.dropped.due_at()).min()?;
        Some(due_at.saturating_sub(message_time()))
    }

    /// Prints the numbers of failures that have been held back for long enough.
    pub(super) fn report_due(&mut self, output: &mut Output) {
        self.report_due_at(message_time(), output);
    }

    fn report_due_at(&mut self, now: Duration, output: &mut Output) {
        if let Some(count) = self.error_limit.take_suppressed(now) {
            report_more(count, output);
        }
        if let Some(message) = self.dropped.take_message(now, &self.inputs, self.unit) {
            self.error_count += 1;
            output.error(message);
        }
    }

    /// Says that an outage is over, and what it has cost.
    pub(super) fn report_resumed(&mut self, after: Duration, output: &mut Output) {
        self.report_due_at(Duration::MAX, output);
        let cost = match self.dropped.end_outage() {
            0 => String::new(),
            count => format!("; this outage has cost {}", plural(count, self.unit)),
        };
        output.info(format_args!("continuing after {}{cost}", print_duration(after)));
    }

    /// Prints a summary of the failures, if any.
    pub(super) fn conclude(&mut self, output: &mut Output) {
        self.report_due_at(Duration::MAX, output);
        let is_all_reported = self.error_count == 1
            && self.delivered == 0
            && self.withheld.0 == 0
            && (self.denied.is_empty() || self.failed == 1);
        if let Some(error) = self.halt.take() {
            self.report_extent(&error, output);
        } else if self.failed > self.given_up && !is_all_reported {
            let all = self.failed + self.delivered;
            output.error(format_args!("{} of {all} records were not acknowledged", self.failed));
        }
    }

    /// The records that are not acknowledged yet are about to fail.
    pub(super) fn give_up(&mut self) {
        self.given_up = self.unacknowledged();
    }

    /// Says how much was written before a signal.
    pub(super) fn report_interrupt(&self, output: &mut Output) {
        let unacknowledged = self.unacknowledged() + self.given_up.min(self.failed);
        // Partitions are acknowledged independently, so the last line means little while others are pending.
        let last =
            self.extent.last_written().filter(|_| unacknowledged == 0).and_then(|tag| self.inputs.find(tag));
        let last = last.map(|(name, number)| format!(", up to {} {number} of {name}", self.unit));
        let written = plural(self.delivered, if self.has_divided_lines { "record" } else { self.unit });
        output.info(format_args!("interrupted: {written} written{}", last.unwrap_or_default()));
        if unacknowledged > 0 {
            output.error(format_args!(
                "{unacknowledged} more records were not acknowledged, and some may have been written"
            ));
        }
    }

    pub(super) fn name_of(&self, tag: u64) -> String {
        self.inputs.name(tag)
    }

    pub(super) fn name_of_all(&self, tags: &Tags) -> String {
        self.inputs.records(&tags.iter().collect::<Vec<_>>())
    }

    /// `a.gz`, `a.gz, after line 7` or `a.gz:8`, in the current input.
    pub(super) fn name(&self, place: Place) -> String {
        let Some(InputName { name, before, skipped }) = self.inputs.inputs.last() else {
            return String::new();
        };
        match (place, skipped + self.counts.tag - before) {
            (Place::Input, _) | (Place::AfterLastRecord, 0) => name.clone(),
            (Place::AfterLastRecord, number) => format!("{name}, after {} {number}", self.unit),
            (Place::NextLine, number) => format!("{name}:{}", number + 1),
            (Place::LaterLine(lines), number) => format!("{name}:{}", number + 1 + lines),
        }
    }

    fn report_extent(&mut self, error: &str, output: &mut Output) {
        if self.is_holding {
            // In a transaction only committed records matter, and the abort message reports those.
            return output.error(error);
        }
        let (summary, details) = self.extent.describe(&self.inputs, self.unit);
        let except = if self.error_count > 0 { ", apart from the errors above" } else { "" };
        output.error(format_args!("{error}; {summary}{except}"));
        for line in details {
            output.info(line);
        }
        if self.has_divided_lines && self.delivered > 0 {
            output.info(format_args!(
                "some of the results of a later {} may also have been written",
                self.unit
            ));
        }
    }

    fn report_error(&mut self, message: &str, output: &mut Output) {
        self.error_count += 1;
        let now = message_time();
        self.report_due_at(now, output);
        if self.error_limit.admit(now) {
            output.error(message);
        }
    }

    fn failure(&mut self, delivery: &Delivery, error: &DeliveryError, output: &mut Output) {
        if error.is_fatal() || self.has_halted() {
            let cause = DeliveryError { maybe_written: false, ..error.clone() };
            self.halt.get_or_insert_with(|| cause.to_string());
            return self.extent.missed(delivery, error.maybe_written);
        }
        let topic = &delivery.topic;
        match (&error.cause, error.code()) {
            // The abort is reported once, when the transaction ends.
            (DeliveryCause::TransactionAborted, _) => {}
            (DeliveryCause::TimedOut { .. }, _) => self.dropped.add(delivery, error, message_time()),
            (DeliveryCause::Invalid { code, why }, _) => self.invalid(delivery, *code, why, output),
            (_, Some(code @ ErrorCode::TopicAuthorizationFailed)) => {
                if self.denied.entry(Arc::clone(topic)).or_default().admit(message_time()) {
                    let denial = not_authorized_message(&self.client, "write", &format!("topic:{topic}"));
                    self.report_error(&format!("{denial} ({})", code.name()), output);
                }
            }
            (DeliveryCause::Rejected { records, code, .. }, _) if !records.is_empty() => {
                for message in self.record_errors(delivery, records) {
                    self.report_error(&format!("{message} ({})", code.name()), output);
                }
            }
            (_, code) => {
                if code == Some(ErrorCode::MessageTooLarge) {
                    self.note_oversize(topic, delivery.batch.len());
                }
                let which = self.name_of_all(&delivery.tags);
                self.report_error(&format!("{which} to {topic}-{}: {error}", delivery.partition), output);
            }
        }
    }

    /// Reports records that the broker has rejected by themselves. They count like lines that were never sent.
    fn invalid(&mut self, delivery: &Delivery, code: ErrorCode, why: &str, output: &mut Output) {
        let tags: Vec<u64> = delivery.tags.iter().collect();
        let count = tags.len() as u64;
        self.counts.sent = self.counts.sent.saturating_sub(count);
        self.counts.not_sent += count;
        self.counts.invalid += count;
        if code == ErrorCode::MessageTooLarge {
            self.note_oversize(&delivery.topic, delivery.batch.len());
        }
        let message = self.record_error(delivery, &tags, why);
        self.report_error(&format!("{message} ({})", code.name()), output);
    }

    fn record_error(&mut self, delivery: &Delivery, tags: &[u64], why: &str) -> String {
        let remedy = match why {
            _ if is_about_missing_key(why) => std::mem::take(&mut self.key_remedy).to_owned(),
            _ if is_about_timestamp(why) => std::mem::take(&mut self.time_remedy),
            _ => String::new(),
        };
        let (which, why) = (self.inputs.records(tags), why.trim_end_matches('.'));
        format!("{which} to {}-{}: {why}{remedy}", delivery.topic, delivery.partition)
    }

    /// One message for each of the broker's per-record errors. Such an error fails the whole batch.
    fn record_errors(&mut self, delivery: &Delivery, records: &[(usize, String)]) -> Vec<String> {
        let tags: Vec<u64> = delivery.tags.iter().collect();
        let message = |alike: &[(usize, String)]| {
            let blamed: Vec<u64> = alike.iter().filter_map(|(index, _)| tags.get(*index).copied()).collect();
            self.record_error(delivery, &blamed, &alike[0].1)
        };
        let mut messages: Vec<String> = records.chunk_by(|a, b| a.1 == b.1).map(message).collect();
        if records.len() < tags.len()
            && let Some(first) = messages.first_mut()
        {
            *first = format!("{first}; the whole batch of {} was rejected", self.inputs.records(&tags));
        }
        messages
    }

    /// Prints one `--report` line for each record.
    fn print(
        &mut self,
        delivery: &Delivery,
        base_offset: Option<i64>,
        log_append_time_ms: Option<i64>,
        output: &mut Output,
    ) -> io::Result<()> {
        let timestamps = if self.is_json { self.timestamps(&delivery.batch) } else { Vec::new() };
        for index in 0..delivery.tags.len() {
            let offset = base_offset.map_or(-1, |base| base + index as i64);
            let timestamp_ms = log_append_time_ms.or_else(|| timestamps.get(index).copied()).unwrap_or(-1);
            let line = &mut self.line;
            line.clear();
            if self.is_json {
                line.extend_from_slice(b"{\"topic\":");
                write_string(&delivery.topic, line);
                line.extend_from_slice(b",\"partition\":");
                write_decimal(i64::from(delivery.partition), line);
                line.extend_from_slice(b",\"offset\":");
                write_decimal(offset, line);
                line.extend_from_slice(b",\"timestamp\":");
                write_decimal(timestamp_ms, line);
                line.extend_from_slice(b"}\n");
            } else {
                line.extend_from_slice(delivery.topic.as_bytes());
                line.push(b'\t');
                write_decimal(i64::from(delivery.partition), line);
                line.push(b'\t');
                write_decimal(offset, line);
                line.push(b'\n');
            }
            if self.is_holding {
                self.held.extend_from_slice(&self.line);
            } else {
                output.write_all(&self.line)?;
            }
        }
        Ok(())
    }

    /// The records' timestamps, as they were sent.
    fn timestamps(&mut self, batch: &[u8]) -> Vec<i64> {
        let limits = DecompressionLimits { floor_bytes: u64::MAX, ratio: 1 };
        let mut found = Vec::new();
        if let Ok(Ok(mut records)) =
            BatchRef::first(batch).map(|batch| batch.records(&limits, &mut self.scratch))
        {
            while let Some(Ok(record)) = records.next() {
                found.push(record.timestamp_ms);
            }
        }
        found
    }
}

fn report_more(count: u64, output: &mut Output) {
    output.error(format_args!("… and {}", plural(count, "more error")));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_named_by_input_and_line() {
        let mut inputs = InputNames::default();
        inputs.begin(0, "stdin", 0);
        inputs.begin(10, "b.txt", 0);
        assert_eq!((inputs.name(1), inputs.name(10)), ("stdin:1".into(), "stdin:10".into()));
        assert_eq!(inputs.name(11), "b.txt:1");
    }
}

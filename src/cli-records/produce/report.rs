//! Reports the outcome of each record: `--report` lines on stdout, errors on stderr, and the counts that determine the
//! exit code.

use std::collections::HashSet;
use std::io::{self, Write as _};
use std::sync::Arc;

use klamm_cli_base::format::json::write_string;
use klamm_cli_base::format::output::write_decimal;
use klamm_cli_base::output::Output;
use klamm_client::denial::not_authorized_message;
use klamm_client::{ClientOptions, Delivery, DeliveryCause, DeliveryError};
use klamm_protocol::ErrorCode;
use klamm_record::{BatchRef, DecompressionLimits, Scratch};
use klamm_types::plural;
use parking_lot::Mutex;

use super::extent::Extent;
use super::feed::{Feed, Structure};
use crate::audit_tally::Tally;

/// Further errors are only counted.
const PRINTED_ERRORS_MAX: u64 = 20;

/// Maps record tags to input names and line numbers.
#[derive(Debug, Default)]
pub(super) struct InputNames {
    inputs: Vec<InputName>,
}

#[derive(Debug)]
struct InputName {
    name: String,
    /// The tag before its first record.
    before: u64,
    /// The number of lines in the file before that record.
    skipped: u64,
}

impl InputNames {
    pub(super) fn begin(&mut self, before: u64, name: &str) {
        self.resume(before, name, 0);
    }

    /// Like [`Self::begin`], for a file that is read from after line `skipped`.
    pub(super) fn resume(&mut self, before: u64, name: &str, skipped: u64) {
        self.inputs.pop_if(|last| last.before == before);
        self.inputs.push(InputName { name: name.to_owned(), before, skipped });
    }

    /// Forgets the inputs so far.
    pub(super) fn clear(&mut self) {
        self.inputs.clear();
    }

    /// The name of a record's input, and its number in that input.
    pub(super) fn find(&self, tag: u64) -> Option<(&str, u64)> {
        let input = self.inputs.iter().rev().find(|input| tag > input.before)?;
        Some((&input.name, input.skipped + tag - input.before))
    }

    /// `stdin:3`.
    pub(super) fn name(&self, tag: u64) -> String {
        self.find(tag).map_or_else(|| tag.to_string(), |(name, number)| format!("{name}:{number}"))
    }

    /// `stdin:3 to stdin:9`.
    pub(super) fn range(&self, first: u64, last: u64) -> String {
        if first == last { self.name(first) } else { format!("{} to {}", self.name(first), self.name(last)) }
    }

    /// `stdin:3`, or `7 records, stdin:3 to stdin:9,`.
    fn records(&self, tags: &[u64]) -> String {
        match tags {
            [first, .., last] => format!("{} records, {},", tags.len(), self.range(*first, *last)),
            _ => tags.first().map(|tag| self.name(*tag)).unwrap_or_default(),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Reporter {
    is_report: bool,
    is_json: bool,
    /// The audit counts.
    tally: Option<Arc<Mutex<Tally>>>,
    pub(super) inputs: InputNames,
    pub(super) delivered: u64,
    pub(super) failed: u64,
    error_count: u64,
    /// Whether no JSON line has been valid so far. Until one is, the errors probably have a single cause.
    awaits_record: bool,
    /// The number of invalid lines after the first, and the errors of some. They are printed only if a valid record
    /// follows.
    withheld: (u64, Vec<String>),
    /// The principal for authorization errors, and the topics for which one has been printed.
    client: ClientOptions,
    denied: HashSet<Arc<str>>,
    /// The topic and size of the largest record that was too large.
    pub(super) oversize: Option<(String, usize)>,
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
    pub(super) fn new(feed: &Feed, client: ClientOptions, tally: Option<Arc<Mutex<Tally>>>) -> Self {
        Self {
            is_report: feed.is_report,
            is_json: feed.is_json,
            is_holding: feed.commits.is_some(),
            awaits_record: feed.is_json,
            unit: match feed.structure {
                Some(Structure::JsonArray) => "element",
                _ if feed.splitter.reads_text() => "line",
                _ => "record",
            },
            client,
            tally,
            ..Self::default()
        }
    }

    /// Prints the buffered reports after a commit.
    pub(super) fn release(&mut self, output: &mut Output) -> io::Result<()> {
        let printed = output.write_all(&self.held);
        self.held.clear();
        printed?;
        output.flush_all()
    }

    /// Discards the buffered reports after an abort.
    pub(super) fn forget(&mut self) {
        self.held.clear();
    }

    /// Reports a record that failed before it was sent.
    pub(super) fn not_sent(&mut self, tag: u64, why: &str, output: &mut Output) {
        self.failed += 1;
        let location = self.inputs.name(tag);
        self.report_error(&format!("{location}: {why}"), output);
    }

    /// Reports malformed input.
    pub(super) fn unreadable(&mut self, tag: u64, why: &str, output: &mut Output) {
        if !self.awaits_record {
            return self.not_sent(tag, why, output);
        }
        if self.failed == 0 {
            let hint = "--json reads what 'consume --json' prints; without --json each line is a value";
            return self.not_sent(tag, &format!("{why}. {hint}"), output);
        }
        self.failed += 1;
        self.withheld.0 += 1;
        if self.withheld.0 < PRINTED_ERRORS_MAX {
            self.withheld.1.push(format!("{}: {why}", self.inputs.name(tag)));
        }
    }

    /// Called for a valid record: the input has the right format, so the withheld errors are printed.
    pub(super) fn found_record(&mut self, output: &mut Output) {
        if std::mem::take(&mut self.awaits_record) {
            let (count, errors) = std::mem::take(&mut self.withheld);
            for error in &errors {
                self.report_error(error, output);
            }
            self.error_count += count - errors.len() as u64;
        }
    }

    pub(super) fn note_oversize(&mut self, topic: &str, size: usize) {
        if self.oversize.as_ref().is_none_or(|(_, largest)| *largest < size) {
            self.oversize = Some((topic.to_owned(), size));
        }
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

    /// Prints a summary of the failures, if any.
    pub(super) fn conclude(&mut self, output: &mut Output) {
        if self.error_count > PRINTED_ERRORS_MAX {
            output.error(format_args!("… and {} more errors", self.error_count - PRINTED_ERRORS_MAX));
        }
        let is_all_reported = self.error_count == 1
            && self.delivered == 0
            && self.withheld.0 == 0
            && (self.denied.is_empty() || self.failed == 1);
        if let Some(error) = self.halt.take() {
            self.report_extent(&error, output);
        } else if self.failed > 0 && !is_all_reported {
            let all = self.failed + self.delivered;
            output.error(format_args!("{} of {all} records were not acknowledged", self.failed));
        }
    }

    /// Says how much was written before a signal. `unacknowledged` records have an unknown outcome.
    pub(super) fn report_interrupt(&self, unacknowledged: u64, output: &mut Output) {
        // Partitions are acknowledged independently, so the last line means little while others are pending.
        let last =
            self.extent.last_written().filter(|_| unacknowledged == 0).and_then(|tag| self.inputs.find(tag));
        let last = last.map(|(name, number)| format!(", up to {} {number} of {name}", self.unit));
        let written = plural(self.delivered, self.unit);
        output.info(format_args!("interrupted: {written} written{}", last.unwrap_or_default()));
        if unacknowledged > 0 {
            output.error(format_args!(
                "{unacknowledged} more records were not acknowledged, and some may have been written"
            ));
        }
    }

    /// `a.gz, after line 7`: the current input, whose last record so far has `tag`.
    pub(super) fn position(&self, input: &str, tag: u64) -> String {
        match self.inputs.inputs.last().map_or(0, |last| last.skipped + tag - last.before) {
            0 => input.to_owned(),
            number => format!("{input}, after {} {number}", self.unit),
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
    }

    fn report_error(&mut self, message: &str, output: &mut Output) {
        self.error_count += 1;
        if self.error_count <= PRINTED_ERRORS_MAX {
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
            (_, Some(code @ ErrorCode::TopicAuthorizationFailed)) => {
                if self.denied.insert(Arc::clone(topic)) {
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
                let which = self.inputs.records(&delivery.tags.iter().collect::<Vec<_>>());
                self.report_error(&format!("{which} to {topic}-{}: {error}", delivery.partition), output);
            }
        }
    }

    /// One message for each of the broker's per-record errors. Such an error fails the whole batch.
    fn record_errors(&self, delivery: &Delivery, records: &[(usize, String)]) -> Vec<String> {
        let tags: Vec<u64> = delivery.tags.iter().collect();
        let message = |alike: &[(usize, String)]| {
            let blamed: Vec<u64> = alike.iter().filter_map(|(index, _)| tags.get(*index).copied()).collect();
            let why = alike[0].1.trim_end_matches('.');
            let lacks_key = why.contains("without a key") || why.contains("without key");
            let hint = if lacks_key && !self.is_json { "; -K or -k gives records a key" } else { "" };
            let which = self.inputs.records(&blamed);
            format!("{which} to {}-{}: {why}{hint}", delivery.topic, delivery.partition)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_named_by_input_and_line() {
        let mut inputs = InputNames::default();
        inputs.begin(0, "stdin");
        inputs.begin(10, "b.txt");
        assert_eq!((inputs.name(1), inputs.name(10)), ("stdin:1".into(), "stdin:10".into()));
        assert_eq!(inputs.name(11), "b.txt:1");
    }
}

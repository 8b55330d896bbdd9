//! Filters and formats records, and writes them to stdout in large chunks.

use std::io::{self, Write as _};
use std::ops::ControlFlow;
use std::sync::Arc;

use klamm_cli_base::conditions::Conditions;
use klamm_cli_base::format::output::{FormatError, OutputFormat};
use klamm_cli_base::format::terminal::{escape_from, escape_json};
use klamm_cli_base::format::{BatchInfo, LogOffsets, RecordView, json};
use klamm_cli_base::output::Output;
use klamm_cli_base::schemas::Decoded;
use klamm_client::{Fetched, ReadState};
use klamm_query::QueryError;
use klamm_record::{BatchError, BatchHeader, RecordRef};
use klamm_types::{Clock as _, SystemClock};
use parking_lot::Mutex;

use super::decoding::Decoder;
use super::filter::Filter;
use crate::audit_tally::Tally;

/// The size of a write to stdout.
const WRITE_BYTES: usize = 128 << 10;
/// The size of a write to a pipe while group events must be handled, since a write blocks until it completes. Smaller
/// writes reduce throughput.
const SLOW_WRITE_BYTES: usize = 16 << 10;

/// Called between writes; returns true if printing should pause.
pub(crate) type Pause<'a> = &'a dyn Fn() -> bool;

#[derive(Clone)]
pub(crate) enum RecordFormat {
    Format(OutputFormat),
    Json,
    /// `--json-values`.
    JsonValues {
        is_for_terminal: bool,
    },
    /// JSON that also escapes the control characters that JSON permits.
    TerminalJson,
}

impl RecordFormat {
    /// The same format, with control characters in records escaped.
    pub(crate) fn for_terminal(self) -> Self {
        match self {
            Self::Format(format) => Self::Format(format.for_terminal()),
            Self::Json | Self::TerminalJson => Self::TerminalJson,
            Self::JsonValues { .. } => Self::JsonValues { is_for_terminal: true },
        }
    }

    /// Appends one record to `buffer`; `iteration` is its number, from 0. On error, `buffer` may contain part of it.
    pub(crate) fn write(
        &self,
        (fetched, batch, record): (&Fetched, &BatchHeader, &RecordRef<'_>),
        iteration: u64,
        buffer: &mut Vec<u8>,
    ) -> Result<(), String> {
        self.write_decoded((fetched, batch, record), &Decoded::default(), iteration, buffer)
            .map_err(|error| error.to_string())
    }

    /// Like `write`. `record` already has the parts of `decoded`.
    pub(crate) fn write_decoded(
        &self,
        (fetched, batch, record): (&Fetched, &BatchHeader, &RecordRef<'_>),
        decoded: &Decoded,
        iteration: u64,
        buffer: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        let is_decoded = (decoded.key.is_some(), decoded.value.is_some());
        let view = RecordView { is_decoded, schema_ids: decoded.schema_ids, ..view(fetched, batch, record) };
        match self {
            Self::Json => json::write(&view, buffer),
            Self::TerminalJson => {
                let start = buffer.len();
                json::write(&view, buffer);
                escape_from(buffer, start, escape_json);
            }
            Self::JsonValues { is_for_terminal } => {
                let start = buffer.len();
                json::write_with_json_value(&view, buffer);
                if *is_for_terminal {
                    escape_from(buffer, start, escape_json);
                }
            }
            Self::Format(format) => {
                format.write(&view, i64::try_from(iteration).unwrap_or(i64::MAX), buffer)?;
            }
        }
        Ok(())
    }
}

/// Prints the selected records, up to a maximum count.
pub(crate) struct Printer {
    pub(crate) record_format: RecordFormat,
    pub(crate) selection: Selection,
    /// `-c`.
    pub(crate) count_max: u64,
    /// `-u`.
    pub(crate) is_unbuffered: bool,
    pub(crate) reading: ReadState,
    /// Decodes records with their schemas.
    pub(crate) decoder: Option<Decoder>,
    /// The audit counts, which include records that were filtered out.
    pub(crate) tally: Option<Arc<Mutex<Tally>>>,
    pub(crate) printed: u64,
    /// The offset after the last record that was printed or filtered out by the latest [`Printer::print`], and the
    /// leader epoch of its batch.
    pub(crate) position: Option<(i64, i32)>,
    /// Whether the latest [`Printer::print`] paused at `position` with records remaining.
    pub(crate) has_paused: bool,
    buffer: Vec<u8>,
}

#[derive(Default, Clone)]
pub(crate) struct Selection {
    pub(crate) filters: Vec<Filter>,
    pub(crate) conditions: Conditions,
    /// Whether a record was skipped because it exceeds a query limit.
    pub(crate) has_skipped: bool,
}

impl Selection {
    fn is_all(&self) -> bool {
        self.filters.is_empty() && self.conditions.is_empty()
    }

    pub(crate) fn has(
        &mut self,
        fetched: &Fetched,
        decoded: &Decoded,
        record: &RecordRef<'_>,
    ) -> Result<bool, QueryError> {
        let Fetched { topic, partition, .. } = fetched;
        Ok(self.filters.iter().all(|filter| filter.holds(topic, &decoded.over(record)))
            && self.conditions.holds(topic, Some(*partition), decoded, record)?)
    }

    /// Reports and skips a record that exceeds a limit. An error in the query itself is fatal, as it would recur.
    pub(crate) fn skip(
        &mut self,
        fetched: &Fetched,
        offset: i64,
        error: QueryError,
        output: &mut Output,
    ) -> Result<(), PrintError> {
        if !error.is_of_record() {
            return Err(PrintError::Query { offset, error });
        }
        self.has_skipped = true;
        let Fetched { topic, partition, .. } = fetched;
        output.error(format_args!(
            "{topic}-{partition}: skipped the record at offset {offset}: {error}; to print it, omit '--where' and \
             JSON fields in the format"
        ));
        Ok(())
    }
}

#[derive(Debug)]
pub(crate) enum PrintError {
    Damaged {
        offset: i64,
        source: BatchError,
    },
    /// A record does not fit the format.
    Format {
        offset: i64,
        why: String,
    },
    Query {
        offset: i64,
        error: QueryError,
    },
    Output(io::Error),
}

impl From<(i64, BatchError)> for PrintError {
    fn from((offset, source): (i64, BatchError)) -> Self {
        Self::Damaged { offset, source }
    }
}

impl From<io::Error> for PrintError {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}

impl Printer {
    pub(crate) fn new(record_format: RecordFormat, selection: Selection, count_max: u64) -> Self {
        Self {
            record_format,
            selection,
            count_max,
            is_unbuffered: false,
            reading: ReadState::default(),
            decoder: None,
            tally: None,
            printed: 0,
            position: None,
            has_paused: false,
            buffer: Vec::new(),
        }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.printed >= self.count_max
    }

    /// Whether a record's output depends on nothing but the record, so that other threads can prepare it.
    pub(crate) fn is_stateless(&self) -> bool {
        let counts = matches!(&self.record_format, RecordFormat::Format(format) if format.counts_records());
        !counts && !self.is_unbuffered && self.decoder.is_none() && self.tally.is_none()
    }

    pub(crate) fn print(&mut self, fetched: &Fetched, output: &mut Output) -> Result<(), PrintError> {
        self.print_until(fetched, output, None)
    }

    /// Prints `fetched` until `pause` returns true after a write. With `pause`, writes to a pipe are small.
    pub(crate) fn print_until(
        &mut self,
        fetched: &Fetched,
        output: &mut Output,
        pause: Option<Pause<'_>>,
    ) -> Result<(), PrintError> {
        (self.position, self.has_paused) = (None, false);
        if self.is_done() {
            return Ok(());
        }
        let sink = &mut ChunkedWriter { output, pause, has_paused: false };
        let mut reading = std::mem::take(&mut self.reading);
        let read = match &self.record_format {
            RecordFormat::Format(format)
                if self.selection.is_all() && !self.is_unbuffered && self.decoder.is_none() =>
            {
                match format.value_only().map(<[u8]>::to_vec) {
                    Some(delimiter) => self.print_values(fetched, &mut reading, &delimiter, sink),
                    None => self.print_records(fetched, &mut reading, sink),
                }
            }
            _ => self.print_records(fetched, &mut reading, sink),
        };
        self.reading = reading;
        let written = sink.output.write_all(&self.buffer);
        self.buffer.clear();
        written?;
        read?;
        self.has_paused = sink.has_paused && !self.is_done();
        if !self.is_done() && !self.has_paused {
            self.position = Some(fetched.next_position());
        }
        Ok(())
    }

    /// The position that printing `fetched` would reach, without printing it.
    pub(crate) fn end_position(&mut self, fetched: &Fetched) -> Result<(i64, i32), PrintError> {
        let mut left = self.count_max - self.printed;
        let mut position = fetched.next_position();
        if self.count_max == u64::MAX {
            return Ok(position);
        }
        let Self { selection, reading, decoder, .. } = self;
        // Restored below, because printing counts these records again.
        let skipped = selection.conditions.skipped.clone();
        let _ = fetched.read(reading, |batch, record| {
            let decoded = decode(decoder, &fetched.topic, record)?;
            left -= u64::from(selection.has(fetched, &decoded, record) == Ok(true));
            if left > 0 {
                return Ok::<_, PrintError>(ControlFlow::Continue(()));
            }
            position = (record.offset.0 + 1, batch.leader_epoch.0);
            Ok(ControlFlow::Break(()))
        })?;
        selection.conditions.skipped = skipped;
        Ok(position)
    }

    /// The fast path: only the value and a delimiter.
    fn print_values(
        &mut self,
        fetched: &Fetched,
        reading: &mut ReadState,
        delimiter: &[u8],
        sink: &mut ChunkedWriter<'_>,
    ) -> Result<(), PrintError> {
        let buffer = &mut self.buffer;
        let piece_bytes = sink.piece_bytes();
        let left = self.count_max - self.printed;
        let position = &mut self.position;
        let mut count = 0;
        let mut tally = self.tally.as_ref().map(|tally| (tally.lock(), now_ms()));
        let read = fetched.read(reading, |batch, record| {
            if let Some((tally, now_ms)) = &mut tally {
                let place = (fetched.partition, Some(record.offset.0));
                tally.count(&fetched.topic, place, record.timestamp_ms, *now_ms);
            }
            buffer.extend_from_slice(record.value.unwrap_or_default());
            buffer.extend_from_slice(delimiter);
            if buffer.len() >= piece_bytes {
                sink.write(buffer)?;
            }
            count += 1;
            *position = Some((record.offset.0 + 1, batch.leader_epoch.0));
            Ok::<_, PrintError>(match count < left && !sink.has_paused {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            })
        });
        self.printed += count;
        read.map(|_| ())
    }

    fn print_records(
        &mut self,
        fetched: &Fetched,
        reading: &mut ReadState,
        sink: &mut ChunkedWriter<'_>,
    ) -> Result<(), PrintError> {
        let tally = self.tally.clone();
        let mut tally = tally.as_ref().map(|tally| (tally.lock(), now_ms()));
        let read = fetched.read(reading, |batch, record| {
            let decoded = decode(&mut self.decoder, &fetched.topic, record)?;
            let shown = decoded.over(record);
            match self.selection.has(fetched, &decoded, record) {
                Ok(true) => self.one((fetched, batch, &shown), &decoded, sink)?,
                Ok(false) => {}
                Err(error) => self.skip(fetched, record.offset.0, error, sink)?,
            }
            if let Some((tally, now_ms)) = &mut tally {
                let place = (fetched.partition, Some(record.offset.0));
                tally.count(&fetched.topic, place, record.timestamp_ms, *now_ms);
            }
            self.position = Some((record.offset.0 + 1, batch.leader_epoch.0));
            let is_over = self.is_done() || sink.has_paused;
            Ok(if is_over { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        });
        read.map(|_| ())
    }

    fn skip(
        &mut self,
        fetched: &Fetched,
        offset: i64,
        error: QueryError,
        sink: &mut ChunkedWriter<'_>,
    ) -> Result<(), PrintError> {
        // Write the preceding records first, so that the error appears after them.
        sink.write(&mut self.buffer)?;
        self.selection.skip(fetched, offset, error, sink.output)
    }

    fn one(
        &mut self,
        (fetched, batch, record): (&Fetched, &BatchHeader, &RecordRef<'_>),
        decoded: &Decoded,
        sink: &mut ChunkedWriter<'_>,
    ) -> Result<(), PrintError> {
        let begin = self.buffer.len();
        if let Err(why) = self.record_format.write_decoded(
            (fetched, batch, record),
            decoded,
            self.printed,
            &mut self.buffer,
        ) {
            // Discard the partial record.
            self.buffer.truncate(begin);
            return match why {
                FormatError::Encoding(why) => Err(PrintError::Format { offset: record.offset.0, why }),
                FormatError::Query(error) => self.skip(fetched, record.offset.0, error, sink),
            };
        }
        self.printed += 1;
        if self.is_unbuffered || self.buffer.len() >= sink.piece_bytes() {
            sink.write(&mut self.buffer)?;
        }
        if self.is_unbuffered {
            sink.output.flush_all()?;
        }
        Ok(())
    }
}

/// Decodes a record with its schemas, if there is a decoder.
fn decode(decoder: &mut Option<Decoder>, topic: &str, record: &RecordRef<'_>) -> Result<Decoded, PrintError> {
    let Some(decoder) = decoder else { return Ok(Decoded::default()) };
    decoder.decode(topic, record).map_err(|why| PrintError::Format { offset: record.offset.0, why })
}

/// Writes chunks to stdout and checks for a pause after each.
struct ChunkedWriter<'a> {
    output: &'a mut Output,
    pause: Option<Pause<'a>>,
    has_paused: bool,
}

impl ChunkedWriter<'_> {
    fn piece_bytes(&self) -> usize {
        if self.may_wait() { SLOW_WRITE_BYTES } else { WRITE_BYTES }
    }

    /// Whether a write can block while there are group events to handle.
    fn may_wait(&self) -> bool {
        self.pause.is_some() && self.output.is_pipe()
    }

    fn write(&mut self, buffer: &mut Vec<u8>) -> io::Result<()> {
        self.output.write_all(buffer)?;
        buffer.clear();
        if self.may_wait() {
            self.output.flush_all()?;
        }
        self.has_paused = self.pause.is_some_and(|pause| pause());
        Ok(())
    }
}

/// The audit uses the wall clock to detect late records.
fn now_ms() -> i64 {
    SystemClock::new().now_ms()
}

fn view<'a>(fetched: &'a Fetched, batch: &BatchHeader, record: &RecordRef<'a>) -> RecordView<'a> {
    RecordView {
        topic: &fetched.topic,
        partition: fetched.partition,
        offset: record.offset.0,
        timestamp_ms: record.timestamp_ms,
        timestamp_type: batch.timestamp_type(),
        key: record.key,
        value: record.value,
        is_decoded: (false, false),
        schema_ids: [None; 2],
        headers: record.headers.iter().collect(),
        batch: BatchInfo {
            leader_epoch: batch.leader_epoch.0,
            producer_id: batch.producer_id.0,
            producer_epoch: batch.producer_epoch.0,
            attributes: batch.attributes,
        },
        log: LogOffsets {
            log_start: fetched.log_start,
            last_stable: fetched.last_stable,
            high_watermark: fetched.high_watermark,
        },
    }
}

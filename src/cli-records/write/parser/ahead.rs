//! Parses and encodes the later parts of a block on other threads, while the caller's thread is busy with the first.
//!
//! A thread only notes ordinary records, and stops at anything else. Its notes are used if the parser arrives exactly at the start
//! of its part, in the state that the thread had. The parser does the rest, so messages and their order do not depend on threads.

use std::borrow::Cow;
use std::num::NonZero;
use std::ops::Range;
use std::sync::LazyLock;
use std::thread;

use klamm_cli_base::format::input::{Delimited, Splitter};
use klamm_cli_base::format::{InputHeader, InputRecord};
use klamm_cli_base::schemas::Encoder;
use klamm_cli_base::text_file::UTF8_MARK;

use super::{Parser, Place, Receiver, State, Taken};
use crate::write::error::SendError;
use crate::write::signatures::Compressed;

const THREADS_MAX: usize = 8;
/// Less input is parsed about as soon as a thread is started.
const PART_BYTES_MIN: usize = 64 << 10;
/// That of a main thread, which deeply nested values may need.
const STACK_BYTES: usize = 8 << 20;
/// A part ends early once its records have so much. Avro's defaults can make a record much larger than its line.
const NOTED_BYTES_MAX: usize = 16 << 20;

static THREADS: LazyLock<usize> =
    LazyLock::new(|| thread::available_parallelism().map_or(1, NonZero::get).min(THREADS_MAX));

/// What other threads may do.
#[derive(Clone, Copy)]
pub(crate) enum Ahead<'a> {
    Nothing,
    Parse,
    /// Also encodes the values.
    Encode(&'a Encoder),
}

/// The records at the start of one part.
struct Notes<'a> {
    part: &'a [u8],
    encoder: Option<&'a Encoder>,
    records: Vec<Noted>,
    /// The fields of all records.
    bytes: Vec<u8>,
    headers: Vec<(Range<usize>, Option<Range<usize>>)>,
    skipped_lines: u64,
    is_stopped: bool,
}

struct Noted {
    lines_before: u64,
    /// In the part.
    text: Range<usize>,
    partition: Option<i32>,
    timestamp_ms: Option<i64>,
    topic: Option<Range<usize>>,
    key: Option<Range<usize>>,
    value: Option<Range<usize>>,
    encoded: Option<Range<usize>>,
    headers: Range<usize>,
}

impl Parser<'_> {
    /// The consecutive parts of `bytes`; none if threads would not help. A part may begin within a record, and is then parsed again.
    pub(super) fn divide(&self, bytes: &[u8]) -> Vec<Range<usize>> {
        let gains = match (&self.state, &self.syntax.splitter, self.ahead) {
            (_, _, Ahead::Nothing) | (State::JsonArray(_), ..) | (_, Splitter::Joined(_), _) => false,
            (State::Csv(csv), ..) => csv.is_divisible(),
            (State::Split, Splitter::Delimited(_), ahead) => matches!(ahead, Ahead::Encode(_)),
            (State::Split, ..) => true,
        };
        if !gains || bytes.len() < 2 * PART_BYTES_MIN {
            return Vec::new();
        }
        let Some(terminator) = self.syntax.splitter.terminator() else { return Vec::new() };
        let count = THREADS.min(bytes.len() / PART_BYTES_MIN);
        let mut parts = Vec::new();
        let mut start = 0;
        for number in 1..count {
            let share = &bytes[start..bytes.len() * number / count];
            let Some(last) = memchr::memmem::rfind(share, terminator) else { continue };
            let end = start + last + terminator.len();
            // The reader of CSV would drop a mark at the start of a part.
            if !bytes[end..].starts_with(UTF8_MARK) {
                parts.push(start..end);
                start = end;
            }
        }
        parts.push(start..bytes.len());
        parts
    }

    pub(super) fn take_parts(
        &mut self,
        bytes: &[u8],
        parts: &[Range<usize>],
        is_last: bool,
        receiver: &mut dyn Receiver,
    ) -> Result<Taken, SendError> {
        let origin = &self.clone();
        let encoder = if let Ahead::Encode(encoder) = self.ahead { Some(encoder) } else { None };
        thread::scope(|scope| {
            let mut threads = vec![None];
            for part in &parts[1..] {
                let builder = thread::Builder::new().name("parse".to_owned()).stack_size(STACK_BYTES);
                threads.push(
                    builder.spawn_scoped(scope, move || origin.note(&bytes[part.clone()], encoder)).ok(),
                );
            }
            let mut length = 0;
            for (part, thread) in parts.iter().zip(threads) {
                if length == part.start
                    && self.has_state_of(origin)
                    && let Some(Ok(Some(notes))) = thread.map(thread::ScopedJoinHandle::join)
                {
                    length += notes.pass_on(receiver)?;
                }
                let ends_input = is_last && part.end == bytes.len();
                let taken = self.take_in_order(&bytes[length..part.end], ends_input, receiver)?;
                length += taken.length;
                if taken.malformed.is_some() || receiver.is_stopped() {
                    return Ok(Taken { length, ..taken });
                }
            }
            Ok(Taken::of(length))
        })
    }

    /// `None` if the part changes how later rows are read.
    fn note<'a>(&self, part: &'a [u8], encoder: Option<&'a Encoder>) -> Option<Notes<'a>> {
        let mut notes = Notes {
            part,
            encoder,
            records: Vec::new(),
            bytes: Vec::with_capacity(2 * part.len()),
            headers: Vec::new(),
            skipped_lines: 0,
            is_stopped: false,
        };
        let mut parser = self.clone();
        parser.take_in_order(part, false, &mut notes).ok()?;
        parser.has_state_of(self).then_some(notes)
    }

    fn has_state_of(&self, other: &Self) -> bool {
        let has_same_table = match (&self.state, &other.state) {
            (State::Csv(own), State::Csv(other)) => own.has_state_of(other),
            _ => true,
        };
        has_same_table && self.expects_plain_lines == other.expects_plain_lines
    }
}

impl Notes<'_> {
    /// Passes on all records but the last, which only marks where the parser continues. Returns that position.
    fn pass_on(&self, receiver: &mut dyn Receiver) -> Result<usize, SendError> {
        for (index, noted) in self.records.iter().enumerate() {
            receiver.skip(noted.lines_before);
            if index + 1 == self.records.len() || !receiver.admit(noted.text.len())? {
                return Ok(noted.text.start);
            }
            let encoded = noted.encoded.clone().map(|place| &self.bytes[place]);
            receiver.encoded_record(&mut self.record_of(noted), encoded, &self.part[noted.text.clone()])?;
        }
        Ok(0)
    }

    fn record_of(&self, noted: &Noted) -> InputRecord<'_> {
        let field = |place: &Range<usize>| Cow::Borrowed(&self.bytes[place.clone()]);
        let header =
            |(key, value): &(_, Option<_>)| InputHeader { key: field(key), value: value.as_ref().map(field) };
        InputRecord {
            topic: noted.topic.clone().map(|place| String::from_utf8_lossy(&self.bytes[place])),
            partition: noted.partition,
            timestamp_ms: noted.timestamp_ms,
            key: noted.key.as_ref().map(field),
            value: noted.value.as_ref().map(field),
            headers: self.headers[noted.headers.clone()].iter().map(header).collect(),
        }
    }

    fn keep(&mut self, field: &[u8]) -> Range<usize> {
        self.bytes.extend_from_slice(field);
        self.bytes.len() - field.len()..self.bytes.len()
    }
}

impl Receiver for Notes<'_> {
    fn is_stopped(&self) -> bool {
        self.is_stopped || self.bytes.len() > NOTED_BYTES_MAX
    }

    fn admit(&mut self, _: usize) -> Result<bool, SendError> {
        Ok(!self.is_stopped())
    }

    fn record(&mut self, record: &mut InputRecord<'_>, text: &[u8]) -> Result<(), SendError> {
        if self.is_stopped {
            return Ok(());
        }
        let first_header = self.headers.len();
        for InputHeader { key, value } in &record.headers {
            let header = (self.keep(key), value.as_deref().map(|value| self.keep(value)));
            self.headers.push(header);
        }
        // The sender encodes a value again that does not fit, and says why.
        let encoded = self.encoder.zip(record.value.as_deref()).and_then(|(it, value)| it.encode(value).ok());
        let start = text.as_ptr().addr() - self.part.as_ptr().addr();
        let noted = Noted {
            lines_before: std::mem::take(&mut self.skipped_lines),
            text: start..start + text.len(),
            partition: record.partition,
            timestamp_ms: record.timestamp_ms,
            topic: record.topic.as_deref().map(|topic| self.keep(topic.as_bytes())),
            key: record.key.as_deref().map(|key| self.keep(key)),
            value: record.value.as_deref().map(|value| self.keep(value)),
            encoded: encoded.map(|encoded| self.keep(&encoded)),
            headers: first_header..self.headers.len(),
        };
        self.records.push(noted);
        Ok(())
    }

    fn records(&mut self, _: &Delimited, _: &[u8]) -> Result<usize, SendError> {
        Ok(0)
    }

    fn header(&mut self, _: &[u8]) -> Result<(), SendError> {
        self.is_stopped = true;
        Ok(())
    }

    fn skip(&mut self, lines: u64) {
        self.skipped_lines += lines;
    }

    fn reject(&mut self, _: String, _: bool) {
        self.is_stopped = true;
    }

    fn reject_too_large(&mut self, _: usize) {
        self.is_stopped = true;
    }

    fn warn(&mut self, _: Place, _: &str) {
        self.is_stopped = true;
    }

    fn compressed_line(&mut self, _: Place, _: Compressed) {
        self.is_stopped = true;
    }
}

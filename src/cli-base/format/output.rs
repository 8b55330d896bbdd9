//! Prints records with a format string that is compiled once.
//!
//! The verbs are kcat's, plus kcl's where they do not conflict: `%s %v` value, `%S %V` its length, `%R` its length as
//! four bytes, `%k %K` key and length, `%T %d` timestamp, `%h` headers (`%h{…}` formats each header), `%H` header
//! count, `%t` topic, `%p` partition, `%o` offset, `%e` leader epoch, `%x %y` producer id and epoch,
//! `%a{compression|timestamp-type|transactional-bit|control-bit}`, `%[ %| %]` log start offset, last stable offset and
//! high watermark, `%i` record number. Braces select an encoding (`%k{hex}`, `%T{rfc3339}`) or a field of a JSON value
//! in jq syntax (`%s{.price}`).
//!
//! Two more give the output of Kafka's console consumer: `%L{SEPARATOR}` is its list of headers, and `%N{TEXT}` sets what
//! the format prints for null.

use std::sync::Arc;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use klamm_query::{Input, Query, QueryError};
use klamm_record::{HeaderRef, TimestampType};
use klamm_types::MessageLimit;
use parking_lot::Mutex;

use super::RecordView;
use super::escape::unescape;
use super::highlight::Highlighter;
use super::terminal::{escape_from, escape_json, escape_text};
use super::verbs::{NumberForm, Piece, TextForm, pieces};
use crate::output::{error_directly, message_time};
use crate::schemas::{Queries, Side};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// A value does not fit its encoding.
    #[error("{0}")]
    Encoding(String),
    /// This record cannot be printed, but others can.
    #[error("{0}")]
    Record(String),
    #[error(transparent)]
    Query(#[from] QueryError),
}

impl From<String> for FormatError {
    fn from(why: String) -> Self {
        Self::Encoding(why)
    }
}

/// A compiled format string.
#[derive(Debug, Clone)]
pub struct OutputFormat {
    steps: Vec<Step>,
    /// Printed for a null key or value.
    null: Vec<u8>,
    /// Whether control characters in records are escaped.
    is_for_terminal: bool,
    /// Whether a query's error fails the record, instead of being reported and giving null.
    pub(crate) is_strict: bool,
    pub(crate) highlighter: Highlighter,
}

#[derive(Debug, Clone)]
enum Step {
    Literal(Vec<u8>),
    Text(Text, TextForm),
    Field(Field),
    Number(Number, NumberForm),
    Time(TimeForm),
    /// kcat's `name=value,name=value`.
    HeaderList,
    /// Kafka's `name:value`, with this separator.
    KafkaHeaderList(Vec<u8>),
    Headers(Vec<HeaderStep>),
    Compression,
    TimestampType,
}

/// The result of a query on JSON text.
#[derive(Debug, Clone)]
struct Field {
    text: Text,
    query: Query,
    /// As it is written in the format.
    directive: String,
    /// Shared by the threads that format records.
    errors: Arc<Mutex<MessageLimit>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Text {
    Topic,
    Key,
    Value,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Number {
    Partition,
    Offset,
    Timestamp,
    KeyLength,
    ValueLength,
    HeaderCount,
    LeaderEpoch,
    ProducerId,
    ProducerEpoch,
    LogStart,
    LastStable,
    HighWatermark,
    Iteration,
    IsTransactional,
    IsControl,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum TimeForm {
    Rfc3339,
    Strftime(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum HeaderStep {
    Literal(Vec<u8>),
    Key(TextForm),
    Value(TextForm),
    KeyLength(NumberForm),
    ValueLength(NumberForm),
}

const TRANSACTIONAL_BIT: i16 = 1 << 4;
const CONTROL_BIT: i16 = 1 << 5;

impl OutputFormat {
    /// With `show_null`, a null key or value prints as `NULL` instead of nothing. The error names the unknown verb or
    /// encoding.
    pub fn compile(format: &str, show_null: bool) -> Result<Self, String> {
        let mut compiled = Self::of(Vec::new(), show_null);
        for piece in pieces(format)? {
            match piece {
                Piece::Verb('N', Some(text)) => compiled.null = unescape(text)?,
                piece => compiled.steps.push(Step::new(piece)?),
            }
        }
        Ok(compiled)
    }

    /// Prints the key and `key_delimiter` if one is given, then the value and `delimiter`.
    pub fn delimited(delimiter: &[u8], key_delimiter: Option<&[u8]>, show_null: bool) -> Self {
        let mut steps = Vec::new();
        if let Some(key_delimiter) = key_delimiter {
            steps.push(Step::Text(Text::Key, TextForm::Raw));
            steps.push(Step::Literal(key_delimiter.to_vec()));
        }
        steps.push(Step::Text(Text::Value, TextForm::Raw));
        if !delimiter.is_empty() {
            steps.push(Step::Literal(delimiter.to_vec()));
        }
        Self::of(steps, show_null)
    }

    fn of(steps: Vec<Step>, show_null: bool) -> Self {
        Self {
            steps,
            null: if show_null { b"NULL".to_vec() } else { Vec::new() },
            is_for_terminal: false,
            is_strict: false,
            highlighter: Highlighter::default(),
        }
    }

    /// Escapes control characters in keys, values and headers. Literals and binary numbers of the format itself are
    /// unchanged.
    #[must_use]
    pub fn for_terminal(self) -> Self {
        Self { is_for_terminal: true, ..self }
    }

    /// The delimiter that ends each record, and how often the format itself prints it. `None` if a reader has to find
    /// the end of a record in another way, such as by a length.
    pub fn record_delimiter(&self) -> Option<(&[u8], usize)> {
        let Step::Literal(last) = self.steps.last()? else { return None };
        let delimiter: &[u8] = match last.last()? {
            b'\n' | b'\0' => &last[last.len() - 1..],
            _ => last,
        };
        let count_in = |literal: &[u8]| memchr::memmem::find_iter(literal, delimiter).count();
        let has_delimiter = |step: &HeaderStep| matches!(step, HeaderStep::Literal(it) if count_in(it) > 0);
        let mut count = 0;
        for step in &self.steps {
            match step {
                Step::Literal(literal) => count += count_in(literal),
                Step::Number(Number::ValueLength, _) => return None,
                Step::KafkaHeaderList(separator) if count_in(separator) > 0 => return None,
                Step::Headers(steps) if steps.iter().any(has_delimiter) => return None,
                _ => {}
            }
        }
        Some((delimiter, count))
    }

    /// Returns the delimiter if the format is only the value and a delimiter, so that the caller can skip all other
    /// fields.
    pub fn value_only(&self) -> Option<&[u8]> {
        match self.steps.as_slice() {
            _ if !self.null.is_empty() || self.is_for_terminal => None,
            [Step::Text(Text::Value, TextForm::Raw)] => Some(b""),
            [Step::Text(Text::Value, TextForm::Raw), Step::Literal(delimiter)] => Some(delimiter),
            _ => None,
        }
    }

    /// Whether the format prints record numbers, which depend on all earlier records.
    pub fn counts_records(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::Number(Number::Iteration, _)))
    }

    /// Appends `record`, whose number is `iteration`, to `out`.
    ///
    /// Fails if a value does not fit its encoding or exceeds a query limit. Partial output then remains in `out`.
    pub fn write(
        &self,
        record: &RecordView<'_>,
        iteration: i64,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        for step in &self.steps {
            match step {
                Step::Literal(bytes) => out.extend_from_slice(bytes),
                Step::Text(text, TextForm::Raw) => self.write_raw(*text, text.of(record), out)?,
                Step::Text(text, form) => self.write_text(text.of(record), *form, out)?,
                Step::Field(field) => {
                    self.write_raw(field.text, self.find(field, record)?.as_deref(), out)?;
                }
                Step::Number(number, form) => form.write(number.of(record, iteration), out)?,
                Step::Time(form) => form.write(record.timestamp_ms, out)?,
                Step::HeaderList => self.write_header_list(&record.headers, out)?,
                Step::KafkaHeaderList(separator) => {
                    self.write_kafka_header_list(&record.headers, separator, out)?;
                }
                Step::Headers(steps) => {
                    for header in &record.headers {
                        self.write_header(steps, header, out)?;
                    }
                }
                Step::Compression => out.extend_from_slice(codec_name(record.batch.attributes).as_bytes()),
                Step::TimestampType => {
                    let name = timestamp_type_name(record.timestamp_ms, record.timestamp_type);
                    out.extend_from_slice(name.as_bytes());
                }
            }
        }
        Ok(())
    }

    /// A query that raises an error gives null, and is reported.
    fn find(&self, field: &Field, record: &RecordView<'_>) -> Result<Option<Vec<u8>>, FormatError> {
        let with_numbers = field.text.side().and_then(|side| record.with_decimals[side as usize]);
        let queried =
            |text: Text| text.side().and_then(|side| record.queried[side as usize]).or(text.of(record));
        let input =
            Input { key: queried(Text::Key), value: queried(field.text), with_numbers, ..record.input() };
        let found = match field.text {
            Text::Value => field.query.find_in_value(&input)?,
            Text::Key | Text::Topic => field.query.find_in_record(&input)?,
        };
        if self.is_strict {
            return found.map_err(FormatError::Record);
        }
        Ok(found.inspect_err(|why| field.report(record, why)).unwrap_or_default())
    }

    pub(super) fn add_queries(&self, queries: &mut Queries) {
        for step in &self.steps {
            match step {
                Step::Field(field) if let Some(side) = field.text.side() => {
                    queries.add_output(&field.query, side);
                }
                Step::Text(Text::Key, _) | Step::Number(Number::KeyLength, _) => {
                    queries.add_printed(Side::Key);
                }
                Step::Text(Text::Value, _) | Step::Number(Number::ValueLength, _) => {
                    queries.add_printed(Side::Value);
                }
                _ => {}
            }
        }
    }

    fn write_raw(&self, text: Text, bytes: Option<&[u8]>, out: &mut Vec<u8>) -> Result<(), String> {
        match (text, bytes.filter(|_| self.is_for_terminal)) {
            (Text::Key, Some(key)) => self.highlighter.write_key(key, out),
            (Text::Value, Some(value)) => self.highlighter.write_value(value, out),
            _ => self.write_text(bytes, TextForm::Raw, out)?,
        }
        Ok(())
    }

    /// All bytes that a producer controls pass through here, or through the highlighter.
    fn write_text(&self, bytes: Option<&[u8]>, form: TextForm, out: &mut Vec<u8>) -> Result<(), String> {
        let start = out.len();
        match bytes {
            Some(bytes) => form.write(bytes, out)?,
            None => out.extend_from_slice(&self.null),
        }
        if self.is_for_terminal {
            escape_from(out, start, if form == TextForm::Json { escape_json } else { escape_text });
        }
        Ok(())
    }

    fn write_header_list(&self, headers: &[HeaderRef<'_>], out: &mut Vec<u8>) -> Result<(), String> {
        for (index, header) in headers.iter().enumerate() {
            if index > 0 {
                out.push(b',');
            }
            self.write_text(Some(header.key), TextForm::Raw, out)?;
            out.push(b'=');
            self.write_text(header.value.or(Some(b"NULL")), TextForm::Raw, out)?;
        }
        Ok(())
    }

    fn write_kafka_header_list(
        &self,
        headers: &[HeaderRef<'_>],
        separator: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        if headers.is_empty() {
            out.extend_from_slice(b"NO_HEADERS");
        }
        for (index, header) in headers.iter().enumerate() {
            if index > 0 {
                out.extend_from_slice(separator);
            }
            self.write_text(Some(header.key), TextForm::Raw, out)?;
            out.push(b':');
            self.write_text(header.value, TextForm::Raw, out)?;
        }
        Ok(())
    }

    fn write_header(
        &self,
        steps: &[HeaderStep],
        header: &HeaderRef<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        for step in steps {
            match step {
                HeaderStep::Literal(bytes) => out.extend_from_slice(bytes),
                HeaderStep::Key(form) => self.write_text(Some(header.key), *form, out)?,
                HeaderStep::Value(form) => self.write_text(header.value, *form, out)?,
                HeaderStep::KeyLength(form) => form.write(header.key.len() as i64, out)?,
                HeaderStep::ValueLength(form) => form.write(length(header.value), out)?,
            }
        }
        Ok(())
    }
}

impl Field {
    #[cold]
    fn report(&self, RecordView { topic, partition, offset, .. }: &RecordView<'_>, why: &str) {
        if !self.errors.lock().admit(message_time()) {
            return;
        }
        // A file outside a partition directory has no partition.
        let log = if *partition < 0 { String::new() } else { format!(" of {topic}-{partition}") };
        error_directly(format_args!(
            "'{}' failed at offset {offset}{log}: {why}; wherever it fails, it is printed like a missing field",
            self.directive
        ));
    }
}

impl Step {
    fn new(piece: Piece<'_>) -> Result<Self, String> {
        let (verb, argument) = match piece {
            Piece::Literal(bytes) => return Ok(Self::Literal(bytes)),
            Piece::Verb(verb, argument) => (verb, argument),
        };
        if let Some(text) = Text::from_verb(verb) {
            if let Some(query) = argument.filter(|argument| argument.starts_with('.')) {
                let directive = format!("%{verb}{{{query}}}");
                let query = Query::compile(query).map_err(|why| format!("{directive}: {why}"))?;
                return Ok(Self::Field(Field { text, query, directive, errors: Arc::default() }));
            }
            return Ok(Self::Text(text, text_form(verb, argument)?));
        }
        let number = match verb {
            'T' | 'd' => match time_form(argument) {
                Some(form) => return Ok(Self::Time(form)),
                None => Number::Timestamp,
            },
            'h' => return Self::headers(argument),
            'L' => return unescape(argument.unwrap_or(",")).map(Self::KafkaHeaderList),
            'a' => return attribute(argument),
            'R' => return Ok(Self::Number(Number::ValueLength, number_form(verb, argument, "big32")?)),
            verb => Number::from_verb(verb).ok_or_else(|| format!("unknown format verb %{verb}"))?,
        };
        Ok(Self::Number(number, number_form(verb, argument, "")?))
    }

    fn headers(argument: Option<&str>) -> Result<Self, String> {
        let Some(argument) = argument else { return Ok(Self::HeaderList) };
        let steps = pieces(argument)?.into_iter().map(|piece| match piece {
            Piece::Literal(bytes) => Ok(HeaderStep::Literal(bytes)),
            Piece::Verb('k', form) => text_form('k', form).map(HeaderStep::Key),
            Piece::Verb(verb @ ('v' | 's'), form) => text_form(verb, form).map(HeaderStep::Value),
            Piece::Verb('K', form) => number_form('K', form, "").map(HeaderStep::KeyLength),
            Piece::Verb(verb @ ('V' | 'S'), form) => number_form(verb, form, "").map(HeaderStep::ValueLength),
            Piece::Verb(verb, _) => Err(format!("unknown header verb %{verb}: expected %k, %K, %v or %V")),
        });
        steps.collect::<Result<_, _>>().map(Self::Headers)
    }
}

fn attribute(argument: Option<&str>) -> Result<Step, String> {
    match argument {
        Some("compression") => Ok(Step::Compression),
        Some("timestamp-type") => Ok(Step::TimestampType),
        Some("transactional-bit") => Ok(Step::Number(Number::IsTransactional, NumberForm::Ascii)),
        Some("control-bit") => Ok(Step::Number(Number::IsControl, NumberForm::Ascii)),
        _ => Err("%a needs {compression}, {timestamp-type}, {transactional-bit} or {control-bit}".to_owned()),
    }
}

pub(super) fn text_form(verb: char, argument: Option<&str>) -> Result<TextForm, String> {
    let name = argument.unwrap_or_default();
    TextForm::parse(name).ok_or_else(|| {
        format!(
            "%{verb}{{{name}}}: unknown encoding {name:?}; expected hex, base64, base64raw, base64url or json"
        )
    })
}

pub(super) fn number_form(verb: char, argument: Option<&str>, default: &str) -> Result<NumberForm, String> {
    let name = argument.unwrap_or(default);
    NumberForm::parse(name).ok_or_else(|| {
        format!("%{verb}{{{name}}}: unknown number format {name:?}; expected ascii, hex, big32, little16 …")
    })
}

fn time_form(argument: Option<&str>) -> Option<TimeForm> {
    let argument = argument?;
    if matches!(argument, "rfc3339" | "iso" | "iso8601") {
        return Some(TimeForm::Rfc3339);
    }
    let pattern = argument.strip_prefix("strftime[")?.strip_suffix(']')?;
    Some(TimeForm::Strftime(pattern.to_owned()))
}

impl TimeForm {
    fn write(&self, timestamp_ms: i64, out: &mut Vec<u8>) -> Result<(), String> {
        let time = Timestamp::from_millisecond(timestamp_ms)
            .map_err(|_| format!("the timestamp {timestamp_ms} is out of range"))?;
        match self {
            Self::Rfc3339 => out.extend_from_slice(format!("{time:.3}").as_bytes()),
            Self::Strftime(pattern) => {
                let zoned = time.to_zoned_datetime(TimeZone::UTC);
                let text = jiff::fmt::strtime::format(pattern, &zoned)
                    .map_err(|error| format!("strftime[{pattern}]: {error}"))?;
                out.extend_from_slice(text.as_bytes());
            }
        }
        Ok(())
    }
}

impl Text {
    fn from_verb(verb: char) -> Option<Self> {
        Some(match verb {
            't' => Self::Topic,
            'k' => Self::Key,
            's' | 'v' => Self::Value,
            _ => return None,
        })
    }

    fn side(self) -> Option<Side> {
        match self {
            Self::Topic => None,
            Self::Key => Some(Side::Key),
            Self::Value => Some(Side::Value),
        }
    }

    fn of<'a>(self, record: &RecordView<'a>) -> Option<&'a [u8]> {
        match self {
            Self::Topic => Some(record.topic.as_bytes()),
            Self::Key => record.key,
            Self::Value => record.value,
        }
    }
}

impl Number {
    fn from_verb(verb: char) -> Option<Self> {
        Some(match verb {
            'p' => Self::Partition,
            'o' => Self::Offset,
            'K' => Self::KeyLength,
            'S' | 'V' => Self::ValueLength,
            'H' => Self::HeaderCount,
            'e' => Self::LeaderEpoch,
            'x' => Self::ProducerId,
            'y' => Self::ProducerEpoch,
            '[' => Self::LogStart,
            '|' => Self::LastStable,
            ']' => Self::HighWatermark,
            'i' => Self::Iteration,
            _ => return None,
        })
    }

    fn of(self, record: &RecordView<'_>, iteration: i64) -> i64 {
        match self {
            Self::Partition => i64::from(record.partition),
            Self::Offset => record.offset,
            Self::Timestamp => record.timestamp_ms,
            Self::KeyLength => length(record.key),
            Self::ValueLength => length(record.value),
            Self::HeaderCount => record.headers.len() as i64,
            Self::LeaderEpoch => i64::from(record.batch.leader_epoch),
            Self::ProducerId => record.batch.producer_id,
            Self::ProducerEpoch => i64::from(record.batch.producer_epoch),
            Self::LogStart => record.log.log_start,
            Self::LastStable => record.log.last_stable,
            Self::HighWatermark => record.log.high_watermark,
            Self::Iteration => iteration,
            Self::IsTransactional => i64::from(record.batch.attributes & TRANSACTIONAL_BIT != 0),
            Self::IsControl => i64::from(record.batch.attributes & CONTROL_BIT != 0),
        }
    }
}

/// -1 for null, as in kcat.
fn length(bytes: Option<&[u8]>) -> i64 {
    bytes.map_or(-1, |bytes| bytes.len() as i64)
}

fn codec_name(attributes: i16) -> &'static str {
    match attributes & 7 {
        0 => "none",
        1 => "gzip",
        2 => "snappy",
        3 => "lz4",
        4 => "zstd",
        _ => "unknown",
    }
}

/// Kafka's name for the timestamp type, or `NoTimestampType`.
pub(super) fn timestamp_type_name(timestamp_ms: i64, kind: TimestampType) -> &'static str {
    match kind {
        TimestampType::CreateTime if timestamp_ms < 0 => "NoTimestampType",
        kind => kind.name(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::{BatchInfo, LogOffsets};
    use super::*;

    fn record() -> RecordView<'static> {
        RecordView {
            topic: "orders",
            partition: 3,
            offset: 42,
            timestamp_ms: 1_767_225_600_123,
            timestamp_type: TimestampType::CreateTime,
            key: Some(b"k\xff"),
            value: Some(b"hello"),
            headers: vec![
                HeaderRef { key: b"a", value: Some(b"1") },
                HeaderRef { key: b"a", value: None },
                HeaderRef { key: b"b", value: Some(b"") },
            ],
            batch: BatchInfo { leader_epoch: 5, producer_id: 9, producer_epoch: 1, attributes: 0x14 },
            log: LogOffsets { log_start: 1, last_stable: 50, high_watermark: 60 },
            ..RecordView::default()
        }
    }

    fn print(format: &str, record: &RecordView<'_>) -> String {
        let mut out = Vec::new();
        let compiled = OutputFormat::compile(format, false).unwrap_or_else(|e| panic!("{format}: {e}"));
        compiled.write(record, 7, &mut out).unwrap_or_else(|e| panic!("{format}: {e}"));
        out.into_iter().map(|byte| byte as char).collect()
    }

    #[test]
    fn every_verb_prints_its_field() {
        let cases = [
            ("%t-%p@%o", "orders-3@42"),
            ("%s|%v|%S|%V", "hello|hello|5|5"),
            ("%R", "\0\0\0\u{5}"),
            ("%k{hex} %k{base64} %k{base64raw} %K", "6bff a/8= a/8 2"),
            ("%T %d", "1767225600123 1767225600123"),
            ("%T{rfc3339}", "2026-01-01T00:00:00.123Z"),
            ("%T{strftime[%Y/%m/%d]}", "2026/01/01"),
            ("%h", "a=1,a=NULL,b="),
            ("%H %h{<%k:%V:%v>}", "3 <a:1:1><a:-1:><b:0:>"),
            ("%e %x %y %i", "5 9 1 7"),
            (
                "%a{compression} %a{timestamp-type} %a{transactional-bit} %a{control-bit}",
                "zstd CreateTime 1 0",
            ),
            ("%[ %| %]", "1 50 60"),
            ("%o{hex16} %p{big16} %p{little16}", "002a \0\u{3} \u{3}\0"),
            ("%%\\t%{%}\\x41", "%\t{}A"),
            ("%v{json}", "\"hello\""),
        ];
        for (format, expected) in cases {
            assert_eq!(print(format, &record()), expected, "{format}");
        }
    }

    #[test]
    fn nulls_print_as_nothing_or_as_null() {
        let tombstone = RecordView { key: None, value: None, ..record() };
        assert_eq!(print("[%k|%s|%K|%S]", &tombstone), "[||-1|-1]");
        let mut out = Vec::new();
        OutputFormat::compile("%k %s", true).unwrap().write(&tombstone, 0, &mut out).unwrap();
        assert_eq!(out, b"NULL NULL");
    }

    #[test]
    fn unknown_verbs_and_encodings_are_named() {
        for (format, named) in [
            ("%q", "%q"),
            ("%k{rot13}", "rot13"),
            ("%p{big24}", "big24"),
            ("%a", "compression"),
            ("%h{%o}", "%o"),
            ("%", "%%"),
        ] {
            let error = OutputFormat::compile(format, false).unwrap_err();
            assert!(error.contains(named), "{format}: {error}");
        }
    }

    #[test]
    fn a_value_that_does_not_fit_its_encoding_is_an_error() {
        let format = OutputFormat::compile("%k{json}", false).unwrap();
        assert!(format.write(&record(), 0, &mut Vec::new()).is_err());
    }

    #[test]
    fn the_default_is_recognised_as_value_only() {
        assert_eq!(OutputFormat::delimited(b"\n", None, false).value_only(), Some(&b"\n"[..]));
        assert_eq!(OutputFormat::compile("%s\\n", false).unwrap().value_only(), Some(&b"\n"[..]));
        assert_eq!(OutputFormat::delimited(b"", None, false).value_only(), Some(&b""[..]));
        assert_eq!(OutputFormat::delimited(b"\n", None, true).value_only(), None);
        assert_eq!(OutputFormat::delimited(b"\n", Some(b":"), false).value_only(), None);
    }
}

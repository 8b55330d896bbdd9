//! Parses input records: delimited values, format strings and JSON lines.
//!
//! This module does no I/O: a [`Splitter`] examines a buffer and reports whether it starts with a complete record. The
//! output of [`super::output`] with the same arguments is read back unchanged.

mod joined;

use std::borrow::Cow;

pub use joined::{Joined, RECORD_IDLE};
use memchr::Memchr;
use memchr::memmem::Finder;
use regex::bytes::Regex;

use super::json;
use super::output::{number_form, text_form};
use super::verbs::{NumberForm, Piece, TextForm, pieces};
use super::{InputHeader, InputRecord};
use crate::text_file::UTF8_MARK;

/// The result of parsing the start of a buffer.
#[derive(Debug, PartialEq, Eq)]
pub enum Take<'a> {
    /// A record and the number of bytes consumed.
    Record(usize, InputRecord<'a>),
    /// Bytes to ignore, such as a blank line between JSON objects.
    Skip(usize),
    /// An incomplete record: more input is needed.
    Incomplete,
    /// Invalid input: the number of bytes to skip, and the reason. 0 means that parsing cannot resume.
    Invalid(usize, String),
}

/// How input is split into records.
#[derive(Debug)]
pub enum Splitter {
    /// Delimited values, each optionally preceded by a key.
    Delimited(Box<Delimited>),
    Joined(Box<Joined>),
    Format(InputFormat),
    /// One JSON object per line.
    Json,
    /// JSON lines whose key or value is encoded with a schema, and so may be any JSON value.
    JsonValues {
        key: bool,
        value: bool,
    },
    /// The whole input is one value, optionally preceded by a key.
    Whole {
        key_delimiter: Option<Vec<u8>>,
        empty_is_null: bool,
    },
}

impl Splitter {
    /// Parses the start of `bytes`, which must not be empty. `is_last` means that no more input follows.
    pub fn take<'a>(&self, bytes: &'a [u8], is_last: bool) -> Take<'a> {
        match self {
            Self::Delimited(delimited) => delimited.take(bytes, is_last),
            Self::Joined(joined) => joined.take(bytes, is_last),
            Self::Format(format) => format.take(bytes, is_last),
            Self::Json => take_json(bytes, is_last, (false, false)),
            Self::JsonValues { key, value } => take_json(bytes, is_last, (*key, *value)),
            Self::Whole { key_delimiter, empty_is_null } if is_last => {
                take_part(bytes, bytes.len(), key_delimiter.as_deref(), *empty_is_null)
            }
            Self::Whole { .. } => Take::Incomplete,
        }
    }

    /// Whether the input is lines of text. Only then is its encoding detected: with other delimiters, bytes that
    /// resemble UTF-16 or a byte-order mark are data.
    pub fn reads_text(&self) -> bool {
        let ends_lines = |end: &[u8]| is_text(end) && end.iter().any(|byte| matches!(byte, b'\n' | b'\r'));
        self.terminator().is_some_and(ends_lines)
            && match self {
                Self::Delimited(delimited) => delimited.key_delimiter.iter().all(|key| is_text(key.needle())),
                Self::Format(format) => format.steps.iter().all(Step::is_text),
                _ => true,
            }
    }

    /// Whether a leading UTF-8 byte-order mark is dropped instead of being treated as data.
    pub fn skips_bom(&self) -> bool {
        self.reads_text() || matches!(self, Self::Format(format) if format.cannot_begin_with_bom())
    }

    /// The bytes that end every record except possibly the last.
    pub fn terminator(&self) -> Option<&[u8]> {
        match self {
            Self::Delimited(delimited) => Some(delimited.delimiter.needle()),
            Self::Joined(joined) => Some(joined.lines.delimiter.needle()),
            Self::Format(format) => match format.steps.last() {
                Some(Step::Literal(end)) => Some(end),
                _ => None,
            },
            Self::Json | Self::JsonValues { .. } => Some(b"\n"),
            Self::Whole { .. } => None,
        }
    }

    /// Whether values are terminated by a newline, and need no decoding.
    pub fn reads_lines(&self) -> bool {
        match self {
            Self::Delimited(delimited) => delimited.byte == Some(b'\n'),
            Self::Joined(joined) => joined.lines.byte == Some(b'\n'),
            Self::Format(format) => format.ends_with_a_line(),
            Self::Json | Self::JsonValues { .. } | Self::Whole { .. } => false,
        }
    }

    pub fn joins_lines(&self) -> bool {
        matches!(self, Self::Joined(_))
    }

    /// The number of lines after the first in the input of one record.
    #[inline]
    pub fn further_lines(&self, input: &[u8]) -> u64 {
        let Self::Joined(joined) = self else { return 0 };
        let ending = &joined.lines.delimiter;
        ending.find_iter(input.strip_suffix(ending.needle()).unwrap_or(input)).count() as u64
    }

    /// Finds the start of the next record after one that is too large to buffer; `None` if the format cannot
    /// resynchronize.
    pub fn resume(&self, bytes: &[u8]) -> Option<Resume> {
        match self {
            Self::Delimited(delimited) => Some(delimited.resume(bytes)),
            Self::Joined(joined) => Some(joined.resume(bytes)),
            Self::Json | Self::JsonValues { .. } => Some(match memchr::memchr(b'\n', bytes) {
                Some(at) => Resume::At(at + 1),
                None => Resume::Later(bytes.len()),
            }),
            Self::Format(_) | Self::Whole { .. } => None,
        }
    }
}

/// Whether a delimiter is valid in a text file.
fn is_text(delimiter: &[u8]) -> bool {
    let is_binary = |c: char| c.is_control() && !matches!(c, '\t' | '\n' | '\r');
    std::str::from_utf8(delimiter).is_ok_and(|text| !text.contains(is_binary))
}

#[derive(Debug, PartialEq, Eq)]
pub enum Resume {
    At(usize),
    /// Not in this buffer, of which this many bytes can be discarded.
    Later(usize),
}

#[derive(Debug)]
pub struct Delimited {
    delimiter: Finder<'static>,
    /// The delimiter if it is a single byte, which is the common case.
    byte: Option<u8>,
    key_delimiter: Option<Finder<'static>>,
    empty_is_null: bool,
}

impl Delimited {
    /// `delimiter` must not be empty. The key is everything before the first `key_delimiter`.
    pub fn new(delimiter: &[u8], key_delimiter: Option<&[u8]>, empty_is_null: bool) -> Self {
        let byte = if let [byte] = delimiter { Some(*byte) } else { None };
        Self {
            delimiter: Finder::new(delimiter).into_owned(),
            byte,
            key_delimiter: key_delimiter.map(|delimiter| Finder::new(delimiter).into_owned()),
            empty_is_null,
        }
    }

    fn find(&self, bytes: &[u8]) -> Option<usize> {
        match self.byte {
            Some(byte) => memchr::memchr(byte, bytes),
            None => self.delimiter.find(bytes),
        }
    }

    fn take<'a>(&self, bytes: &'a [u8], is_last: bool) -> Take<'a> {
        let (part, taken) = match self.find(bytes) {
            Some(at) => (&bytes[..at], at + self.delimiter.needle().len()),
            None if is_last => (bytes, bytes.len()),
            None => return Take::Incomplete,
        };
        let key_delimiter = self.key_delimiter.as_ref().map(Finder::needle);
        take_part(part, taken, key_delimiter, self.empty_is_null)
    }

    /// The positions of all delimiters in `bytes`; `None` unless the delimiter is a single byte.
    #[inline]
    pub fn ends<'a>(&self, bytes: &'a [u8]) -> Option<Memchr<'a>> {
        self.byte.map(|byte| Memchr::new(byte, bytes))
    }

    /// The key and value of a record without its delimiter; `None` if it lacks the key delimiter.
    #[inline]
    pub fn split<'a>(&self, part: &'a [u8]) -> Option<KeyAndValue<'a>> {
        split_part(part, self.key_delimiter.as_ref().map(Finder::needle), self.empty_is_null)
    }

    fn resume(&self, bytes: &[u8]) -> Resume {
        let length = self.delimiter.needle().len();
        match self.find(bytes) {
            Some(at) => Resume::At(at + length),
            // The buffer may end with a partial delimiter.
            None => Resume::Later(bytes.len().saturating_sub(length - 1)),
        }
    }
}

/// Parses one record, given without its delimiter.
#[inline]
fn take_part<'a>(
    part: &'a [u8],
    taken: usize,
    key_delimiter: Option<&[u8]>,
    empty_is_null: bool,
) -> Take<'a> {
    let Some((key, value)) = split_part(part, key_delimiter, empty_is_null) else {
        let delimiter = key_delimiter.unwrap_or_default().escape_ascii();
        return Take::Invalid(taken, format!("no key delimiter \"{delimiter}\"; the record is not sent"));
    };
    let key = key.map(Cow::Borrowed);
    let value = value.map(Cow::Borrowed);
    Take::Record(taken, InputRecord { key, value, ..InputRecord::default() })
}

/// Each is `None` if it is null.
pub type KeyAndValue<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

#[inline]
fn split_part<'a>(
    part: &'a [u8],
    key_delimiter: Option<&[u8]>,
    empty_is_null: bool,
) -> Option<KeyAndValue<'a>> {
    let nullable = |part: &'a [u8]| (!(empty_is_null && part.is_empty())).then_some(part);
    let Some(key_delimiter) = key_delimiter else { return Some((None, nullable(part))) };
    let at = match key_delimiter {
        [byte] => memchr::memchr(*byte, part),
        delimiter => memchr::memmem::find(part, delimiter),
    }?;
    Some((nullable(&part[..at]), nullable(&part[at + key_delimiter.len()..])))
}

fn take_json(bytes: &[u8], is_last: bool, has_schemas: (bool, bool)) -> Take<'_> {
    let (line, taken) = match memchr::memchr(b'\n', bytes) {
        Some(at) => (&bytes[..at], at + 1),
        None if is_last => (bytes, bytes.len()),
        None => return Take::Incomplete,
    };
    // Concatenated files each have their own byte-order mark.
    let line = line.strip_prefix(UTF8_MARK).unwrap_or(line);
    match line.trim_ascii() {
        b"" => return Take::Skip(taken),
        b"{" | b"[" => {
            let why = "multi-line JSON is not supported: 'jq -c .' prints an object on one line, 'jq -c .[]' each object of an \
                 array";
            return Take::Invalid(0, why.to_owned());
        }
        _ => {}
    }
    match json::read_with(line, has_schemas) {
        Ok(record) => Take::Record(taken, record),
        Err(why) => Take::Invalid(taken, why),
    }
}

/// A compiled input format.
///
/// A text field is as long as its length prefix (`%V{big32}%v`), or else extends to the next literal. Lengths count
/// decoded bytes, not encoded characters; -1 is null.
#[derive(Debug)]
pub struct InputFormat {
    steps: Vec<Step>,
    empty_is_null: bool,
}

#[derive(Debug)]
enum Step {
    Literal(Vec<u8>),
    Text {
        field: Field,
        form: Form,
        until: Until,
    },
    Number(Number, NumberForm),
    /// A timestamp as text, until the literal.
    Time(Until),
    Headers(Vec<Step>),
}

impl Step {
    fn is_text(&self) -> bool {
        match self {
            Self::Literal(literal) => is_text(literal),
            Self::Number(_, form) => !matches!(form, NumberForm::Big(_) | NumberForm::Little(_)),
            Self::Headers(steps) => steps.iter().all(Self::is_text),
            Self::Text { .. } | Self::Time(_) => true,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Field {
    Topic,
    Key,
    Value,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Number {
    Partition,
    Timestamp,
    KeyLength,
    ValueLength,
    HeaderCount,
    /// Parsed and discarded: offsets and epochs.
    Ignored,
}

#[derive(Debug)]
enum Form {
    Text(TextForm),
    Matching(Box<Regex>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Until {
    /// A previously parsed length.
    Length,
    /// These bytes, which are not consumed.
    Literal(Vec<u8>),
    End,
}

enum Mismatch {
    Incomplete,
    Invalid(String),
}

/// The lengths parsed so far for the current record.
#[derive(Default)]
struct Lengths {
    key: Option<i64>,
    value: Option<i64>,
    headers: Option<i64>,
}

impl InputFormat {
    /// With `empty_is_null`, an empty key or value without a length prefix is null. The error names the offending verb.
    pub fn compile(format: &str, empty_is_null: bool) -> Result<Self, String> {
        let steps = compile(format, false)?;
        if steps.is_empty() {
            return Err("the format is empty".to_owned());
        }
        Ok(Self { steps, empty_is_null })
    }

    fn cannot_begin_with_bom(&self) -> bool {
        match self.steps.first() {
            Some(Step::Literal(literal)) => !literal.starts_with(&UTF8_MARK[..1]),
            Some(Step::Text { form, .. }) => !matches!(form, Form::Matching(_) | Form::Text(TextForm::Raw)),
            step => step.is_some_and(Step::is_text),
        }
    }

    fn ends_with_a_line(&self) -> bool {
        let value = |step: &Step| {
            matches!(
                step,
                Step::Text { field: Field::Value, form: Form::Text(TextForm::Raw), until: Until::Literal(_) }
            )
        };
        matches!(self.steps.as_slice(), [.., last, Step::Literal(end)] if value(last) && end == b"\n")
    }

    fn take<'a>(&self, bytes: &'a [u8], is_last: bool) -> Take<'a> {
        let mut input = Input { bytes, at: 0, is_last, empty_is_null: self.empty_is_null };
        let mut record = InputRecord::default();
        match input.read(&self.steps, &mut record) {
            Ok(()) if input.at == 0 => {
                Take::Invalid(0, "the format matches without consuming any input".to_owned())
            }
            Ok(()) => Take::Record(input.at, record),
            Err(Mismatch::Incomplete) if is_last => Take::Invalid(0, "unexpected end of input".to_owned()),
            Err(Mismatch::Incomplete) => Take::Incomplete,
            Err(Mismatch::Invalid(why)) => Take::Invalid(0, why),
        }
    }
}

fn compile(format: &str, in_header: bool) -> Result<Vec<Step>, String> {
    let pieces = pieces(format)?;
    let mut steps = Vec::with_capacity(pieces.len());
    let mut key_sized = false;
    let mut value_sized = false;
    let mut headers_counted = false;
    for (index, piece) in pieces.iter().enumerate() {
        let (verb, argument) = match piece {
            Piece::Literal(bytes) => {
                steps.push(Step::Literal(bytes.clone()));
                continue;
            }
            Piece::Verb(verb, argument) => (*verb, *argument),
        };
        let until = |is_sized: bool| match pieces.get(index + 1) {
            _ if is_sized => Ok(Until::Length),
            // A regular expression delimits itself.
            _ if argument.is_some_and(|argument| argument.starts_with("re[")) => Ok(Until::End),
            Some(Piece::Literal(literal)) => Ok(Until::Literal(literal.clone())),
            None if !in_header => Ok(Until::End),
            _ => Err(format!("%{verb} needs a length before it or a literal after it")),
        };
        let step = match verb {
            't' if !in_header => text(Field::Topic, verb, argument, until(false)?)?,
            'k' => text(Field::Key, verb, argument, until(key_sized)?)?,
            's' | 'v' => text(Field::Value, verb, argument, until(value_sized)?)?,
            'K' => {
                key_sized = true;
                Step::Number(Number::KeyLength, number(verb, argument, "")?)
            }
            'S' | 'V' | 'R' => {
                value_sized = true;
                let default = if verb == 'R' { "big32" } else { "" };
                Step::Number(Number::ValueLength, number(verb, argument, default)?)
            }
            'H' if !in_header => {
                headers_counted = true;
                Step::Number(Number::HeaderCount, number(verb, argument, "")?)
            }
            'h' if !in_header => match argument {
                Some(inside) if headers_counted => {
                    let inner = compile(inside, true)?;
                    // A header that consumes no input would let a huge count loop forever.
                    if !inner.iter().any(|step| matches!(step, Step::Text { field: Field::Key, .. })) {
                        return Err("%h{…} must contain the header key %k".to_owned());
                    }
                    Step::Headers(inner)
                }
                _ => return Err(
                    "%h needs the header count %H before it, and the format of one header in braces: %h{…}"
                        .to_owned(),
                ),
            },
            'T' | 'd' if !in_header && matches!(argument, Some("rfc3339" | "iso" | "iso8601")) => {
                Step::Time(until(false)?)
            }
            'T' | 'd' if !in_header => Step::Number(Number::Timestamp, number(verb, argument, "")?),
            'p' if !in_header => Step::Number(Number::Partition, number(verb, argument, "")?),
            'o' | 'e' | 'x' | 'y' | 'i' if !in_header => {
                Step::Number(Number::Ignored, number(verb, argument, "")?)
            }
            verb => {
                return Err(format!("%{verb} cannot be read{}", if in_header { " in a header" } else { "" }));
            }
        };
        steps.push(step);
    }
    Ok(steps)
}

fn text(field: Field, verb: char, argument: Option<&str>, until: Until) -> Result<Step, String> {
    let pattern = argument.and_then(|argument| argument.strip_prefix("re[")?.strip_suffix(']'));
    let form = match pattern {
        Some(pattern) => {
            let regex =
                Regex::new(&format!("^(?:{pattern})")).map_err(|error| format!("%{verb}: {error}"))?;
            Form::Matching(Box::new(regex))
        }
        None => Form::Text(text_form(verb, argument)?),
    };
    if matches!((&form, &until), (Form::Text(TextForm::Json), Until::Length)) {
        return Err(format!(
            "%{verb}{{json}} cannot have a length prefix: its length depends on its escapes"
        ));
    }
    Ok(Step::Text { field, form, until })
}

fn number(verb: char, argument: Option<&str>, default: &str) -> Result<NumberForm, String> {
    match number_form(verb, argument, default)? {
        NumberForm::Bool => Err(format!("%{verb}{{bool}} cannot be read as a number")),
        form => Ok(form),
    }
}

struct Input<'a> {
    bytes: &'a [u8],
    at: usize,
    is_last: bool,
    empty_is_null: bool,
}

impl<'a> Input<'a> {
    fn read(&mut self, steps: &[Step], record: &mut InputRecord<'a>) -> Result<(), Mismatch> {
        let mut lengths = Lengths::default();
        for (index, step) in steps.iter().enumerate() {
            match step {
                Step::Literal(literal) => self.literal(literal, index + 1 == steps.len())?,
                Step::Number(number, form) => {
                    let value = self.number(*form)?;
                    store_number(*number, value, &mut lengths, record)?;
                }
                Step::Time(until) => {
                    let text = self.until(until)?;
                    record.timestamp_ms = Some(time(text)?);
                }
                Step::Text { field, form, until } => {
                    let length = match field {
                        Field::Key => lengths.key,
                        Field::Value => lengths.value,
                        Field::Topic => None,
                    };
                    let text = self.text(form, until, length)?;
                    store_text(*field, text, record)?;
                }
                Step::Headers(inner) => {
                    for _ in 0..lengths.headers.unwrap_or(0) {
                        let mut header = InputRecord::default();
                        self.read(inner, &mut header)?;
                        let key = header.key.unwrap_or_default();
                        record.headers.push(InputHeader { key, value: header.value });
                    }
                }
            }
        }
        Ok(())
    }

    fn rest(&self) -> &'a [u8] {
        &self.bytes[self.at..]
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8], Mismatch> {
        let taken = self.rest().get(..count).ok_or(Mismatch::Incomplete)?;
        self.at += count;
        Ok(taken)
    }

    /// The final literal may be missing at the end of the input, like the last newline of a file.
    fn literal(&mut self, literal: &[u8], is_final: bool) -> Result<(), Mismatch> {
        let rest = self.rest();
        if rest.starts_with(literal) {
            self.at += literal.len();
            return Ok(());
        }
        if literal.starts_with(rest) {
            return if is_final && self.is_last && rest.is_empty() {
                Ok(())
            } else {
                Err(Mismatch::Incomplete)
            };
        }
        let found = &rest[..rest.len().min(16)];
        let expected = literal.escape_ascii();
        let found = found.escape_ascii();
        Err(Mismatch::Invalid(format!("expected \"{expected}\", found \"{found}\"")))
    }

    fn number(&mut self, form: NumberForm) -> Result<i64, Mismatch> {
        let digits = match form.width() {
            Some(width) => self.take(width)?,
            None => {
                let is_hex = matches!(form, NumberForm::Hex(_));
                let is_digit = |&byte: &u8| byte.is_ascii_digit() || (is_hex && byte.is_ascii_hexdigit());
                let rest = self.rest();
                let sign = usize::from(rest.first() == Some(&b'-'));
                let count = sign + rest.iter().skip(sign).take_while(|byte| is_digit(byte)).count();
                if count == rest.len() && !self.is_last {
                    return Err(Mismatch::Incomplete);
                }
                self.take(count)?
            }
        };
        form.read(digits).map_err(Mismatch::Invalid)
    }

    fn until(&mut self, until: &Until) -> Result<&'a [u8], Mismatch> {
        let rest = self.rest();
        let count = match until {
            Until::Literal(literal) => match memchr::memmem::find(rest, literal) {
                Some(at) => at,
                None if self.is_last => rest.len(),
                None => return Err(Mismatch::Incomplete),
            },
            Until::End if self.is_last => rest.len(),
            Until::End | Until::Length => return Err(Mismatch::Incomplete),
        };
        self.take(count)
    }

    fn text(
        &mut self,
        form: &Form,
        until: &Until,
        length: Option<i64>,
    ) -> Result<Option<Cow<'a, [u8]>>, Mismatch> {
        let (raw, is_sized) = match (form, until, length) {
            (Form::Matching(pattern), _, _) => (self.matching(pattern)?, false),
            (_, Until::Length, Some(-1)) => return Ok(None),
            (Form::Text(form), Until::Length, Some(length)) => {
                let count = usize::try_from(length).ok().and_then(|length| form.encoded_length(length));
                let count = count.ok_or_else(|| Mismatch::Invalid(format!("invalid length {length}")))?;
                (self.take(count)?, true)
            }
            (Form::Text(_), until, _) => (self.until(until)?, false),
        };
        if raw.is_empty() && !is_sized && self.empty_is_null {
            return Ok(None);
        }
        match form {
            Form::Matching(_) | Form::Text(TextForm::Raw) => Ok(Some(Cow::Borrowed(raw))),
            Form::Text(form) => {
                form.read(raw).map(|bytes| Some(Cow::Owned(bytes))).map_err(Mismatch::Invalid)
            }
        }
    }

    fn matching(&mut self, pattern: &Regex) -> Result<&'a [u8], Mismatch> {
        let rest = self.rest();
        match pattern.find(rest) {
            // More input might make the match longer.
            Some(found) if found.end() == rest.len() && !self.is_last => Err(Mismatch::Incomplete),
            Some(found) => self.take(found.end()),
            None if self.is_last => {
                Err(Mismatch::Invalid(format!("{} does not match", &pattern.as_str()[1..])))
            }
            None => Err(Mismatch::Incomplete),
        }
    }
}

fn store_number(
    number: Number,
    value: i64,
    lengths: &mut Lengths,
    record: &mut InputRecord<'_>,
) -> Result<(), Mismatch> {
    match number {
        Number::KeyLength => lengths.key = Some(value),
        Number::ValueLength => lengths.value = Some(value),
        Number::HeaderCount => lengths.headers = Some(value),
        Number::Timestamp => record.timestamp_ms = Some(value),
        Number::Partition => {
            let partition =
                i32::try_from(value).map_err(|_| Mismatch::Invalid(format!("invalid partition {value}")))?;
            record.partition = Some(partition);
        }
        Number::Ignored => {}
    }
    Ok(())
}

fn store_text<'a>(
    field: Field,
    text: Option<Cow<'a, [u8]>>,
    record: &mut InputRecord<'a>,
) -> Result<(), Mismatch> {
    match field {
        Field::Key => record.key = text,
        Field::Value => record.value = text,
        Field::Topic => {
            let name = String::from_utf8(text.unwrap_or_default().into_owned())
                .map_err(|_| Mismatch::Invalid("the topic name is not UTF-8".to_owned()))?;
            record.topic = Some(Cow::Owned(name));
        }
    }
    Ok(())
}

fn time(text: &[u8]) -> Result<i64, Mismatch> {
    let parsed = std::str::from_utf8(text).ok().and_then(|text| text.parse::<jiff::Timestamp>().ok());
    let invalid = || Mismatch::Invalid(format!("\"{}\" is not an RFC 3339 time", text.escape_ascii()));
    parsed.map(jiff::Timestamp::as_millisecond).ok_or_else(invalid)
}

#[cfg(test)]
mod tests;

//! Turns the bytes of one input into records: lines, rows of CSV, or the elements of a JSON array.
//!
//! A [`Parser`] does no I/O. It passes what it finds to a [`Receiver`], and says how many bytes it has consumed.

mod ahead;
mod csv;
mod json_array;

use klamm_cli_base::format::InputRecord;
use klamm_cli_base::format::input::{Delimited, Resume, Splitter, Take};
use klamm_cli_base::schemas::Encoder;

pub(crate) use self::ahead::Ahead;
use self::csv::CsvParser;
pub(crate) use self::csv::{CsvOptions, Layout, Survey, Types};
use self::json_array::Expected;
pub(crate) use self::json_array::is_array;
use super::error::SendError;
use super::signatures::Compressed;

/// So many lines before the first that fits `--record-start` are no banner, and not the rest of a stack trace.
const UNMATCHED_LINES_MAX: usize = 50;

/// How the command line says that input is to be read.
pub(crate) struct Syntax {
    pub(crate) splitter: Splitter,
    /// With one, `splitter` is that of lines, and only tells that the input is text.
    pub(crate) structure: Option<Structure>,
    /// Whether keys or values must be JSON, so that a blank line cannot be a record.
    pub(crate) needs_json: bool,
    /// Whether the input is lines, among which compressed data is a mistake.
    pub(crate) expects_plain_lines: bool,
    /// Whether a program rewrites the records, perhaps to mask them, so that no message may quote the input.
    pub(crate) is_confidential: bool,
}

/// Input whose records depend on what precedes them, so that no [`Splitter`] can parse it.
#[derive(Debug)]
pub(crate) enum Structure {
    Csv(CsvOptions),
    JsonArray,
}

impl Syntax {
    /// What ends each record, unless that depends on the structure.
    pub(crate) fn terminator(&self) -> Option<&[u8]> {
        self.splitter.terminator().filter(|_| self.structure.is_none())
    }

    /// With `--record-start`, the length of the complete lines in `bytes`, if there are any.
    pub(crate) fn joined_lines(&self, bytes: &[u8]) -> Option<usize> {
        if !self.splitter.joins_lines() {
            return None;
        }
        let ending = self.terminator()?;
        Some(memchr::memmem::rfind(bytes, ending)? + ending.len())
    }

    pub(crate) fn skips_blank_lines(&self) -> bool {
        self.needs_json && self.splitter.reads_text()
    }

    /// The message for input that the splitter has found invalid for this reason.
    fn rejection(&self, why: String) -> String {
        let flag = match self.splitter {
            Splitter::Format(_) if self.is_confidential => "--format",
            Splitter::Json | Splitter::JsonValues { .. } if self.is_confidential => "--json",
            _ => return why,
        };
        format!(
            "the input does not fit '{flag}'; with '--jq', the reason is not shown, since it can quote the input"
        )
    }

    pub(crate) fn csv(&self) -> Option<&CsvOptions> {
        let Some(Structure::Csv(options)) = &self.structure else { return None };
        Some(options)
    }

    /// What messages count.
    pub(crate) fn unit(&self) -> &'static str {
        match self.structure {
            Some(Structure::JsonArray) => "element",
            _ if self.splitter.reads_text() => "line",
            _ => "record",
        }
    }
}

/// Gets everything that a parser finds, in the order of the input, and so can number its lines.
pub(crate) trait Receiver {
    /// Whether the rest of the buffer is to be left.
    fn is_stopped(&self) -> bool;

    /// Waits until a record of `input_bytes` may follow. False leaves it, and the rest of the buffer.
    fn admit(&mut self, input_bytes: usize) -> Result<bool, SendError>;

    /// Counts as one line. `text` is what `--tee` prints.
    fn record(&mut self, record: &mut InputRecord<'_>, text: &[u8]) -> Result<(), SendError>;

    /// Like [`Self::record`], with what [`Ahead::Encode`] has made of the value.
    fn encoded_record(
        &mut self,
        record: &mut InputRecord<'_>,
        _: Option<&[u8]>,
        text: &[u8],
    ) -> Result<(), SendError> {
        self.record(record, text)
    }

    /// Takes any number of the leading records of `bytes` at once, and returns their length. It leaves one that
    /// [may begin](Compressed::may_begin) with compressed data.
    fn records(&mut self, delimited: &Delimited, bytes: &[u8]) -> Result<usize, SendError>;

    /// The lines above the first row of a table. They are also passed to [`Self::skip`].
    fn header(&mut self, text: &[u8]) -> Result<(), SendError>;

    /// Lines at which no record begins.
    fn skip(&mut self, lines: u64);

    /// A line that is no record. If it `is_blank`, that is an error only once another line follows.
    fn reject(&mut self, why: String, is_blank: bool);

    /// A record that is too large to be parsed.
    fn reject_too_large(&mut self, input_bytes: usize);

    fn warn(&mut self, place: Place, warning: &str);

    /// Input that is passed on, but evidently not as it was meant.
    fn misread(&mut self, place: Place, why: &str) {
        self.warn(place, why);
    }

    /// The first line of an input that begins with compressed data. It is passed on like any other.
    fn compressed_line(&mut self, place: Place, format: Compressed);
}

/// What a message is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    Input,
    AfterLastRecord,
    NextLine,
    /// So many lines after the next one.
    LaterLine(u64),
}

/// The result of [`Parser::take`].
#[derive(Debug, Default)]
pub(crate) struct Taken {
    pub(crate) length: usize,
    /// Why nothing after `length` can be parsed.
    pub(crate) malformed: Option<(Place, String)>,
}

impl Taken {
    fn of(length: usize) -> Self {
        Self { length, malformed: None }
    }

    fn until(length: usize, place: Place, why: impl Into<String>) -> Self {
        Self { length, malformed: Some((place, why.into())) }
    }
}

#[derive(Clone)]
pub(crate) struct Parser<'a> {
    syntax: &'a Syntax,
    is_lenient: bool,
    ahead: Ahead<'a>,
    /// Until compressed data has been found.
    expects_plain_lines: bool,
    /// With `--record-start`, the lines that have been joined although none has matched. `None` once one has, or after the error.
    unmatched_lines: Option<usize>,
    state: State<'a>,
}

#[derive(Clone)]
enum State<'a> {
    Split,
    Csv(CsvParser<'a>),
    JsonArray(Expected),
}

impl<'a> Parser<'a> {
    /// `schema` is that of the values. A parser that `is_lenient` is for input that cannot be corrected and sent again: it
    /// goes on at the next line where another would refuse the rest.
    pub(crate) fn new(syntax: &'a Syntax, schema: Option<&'a Encoder>, is_lenient: bool) -> Self {
        let state = match &syntax.structure {
            None => State::Split,
            Some(Structure::Csv(options)) => State::Csv(CsvParser::new(options, schema, is_lenient)),
            Some(Structure::JsonArray) => State::JsonArray(Expected::default()),
        };
        Self {
            syntax,
            is_lenient: is_lenient && syntax.splitter.reads_text(),
            ahead: Ahead::Nothing,
            expects_plain_lines: syntax.expects_plain_lines,
            unmatched_lines: Some(0),
            state,
        }
    }

    /// Lets it use several threads.
    pub(crate) fn set_ahead(&mut self, ahead: Ahead<'a>) {
        self.ahead = ahead;
    }

    /// A parser that goes on from the same place, to look ahead.
    pub(crate) fn fork(&self) -> Self {
        let mut fork = Self::new(self.syntax, None, self.is_lenient);
        if let State::JsonArray(expected) = self.state {
            fork.state = State::JsonArray(expected);
        }
        if let Some(layout) = self.layout() {
            fork.set_layout(layout.clone());
        }
        fork
    }

    /// Passes on every complete record in `bytes`. `is_last` means that no more input follows.
    pub(crate) fn take(
        &mut self,
        bytes: &[u8],
        is_last: bool,
        receiver: &mut dyn Receiver,
    ) -> Result<Taken, SendError> {
        match &self.divide(bytes)[..] {
            [] | [_] => self.take_in_order(bytes, is_last, receiver),
            parts => self.take_parts(bytes, parts, is_last, receiver),
        }
    }

    fn take_in_order(
        &mut self,
        bytes: &[u8],
        is_last: bool,
        receiver: &mut dyn Receiver,
    ) -> Result<Taken, SendError> {
        match &mut self.state {
            State::Split => self.split(bytes, is_last, receiver),
            State::Csv(csv) => {
                let taken = csv.take(bytes, is_last, receiver)?;
                Ok(self.check_rows(bytes, taken, receiver))
            }
            State::JsonArray(expected) => json_array::take(expected, bytes, is_last, receiver),
        }
    }

    /// Call it when the whole input has been taken.
    pub(crate) fn finish(&mut self, receiver: &mut dyn Receiver) {
        self.report_unmatched(1, receiver);
    }

    /// Continues an input after `lines`. They count as unmatched if `--record-start` fits nothing in these `samples` of it.
    pub(crate) fn continue_after(&mut self, lines: u64, samples: [&[u8]; 2]) {
        if let Splitter::Joined(joined) = &self.syntax.splitter
            && !samples.iter().any(|sample| joined.matches_any_line(sample))
        {
            self.unmatched_lines = Some(usize::try_from(lines).unwrap_or(UNMATCHED_LINES_MAX));
        }
    }

    /// `record` is the input of one record, and `rest` is what follows it in the buffer.
    fn check_record_start(&mut self, (record, rest): (&[u8], &[u8]), receiver: &mut dyn Receiver) {
        let (Splitter::Joined(joined), Some(before)) = (&self.syntax.splitter, self.unmatched_lines) else {
            return;
        };
        self.unmatched_lines = match joined.unmatched_lines(record) {
            // A matching line has ended it.
            _ if !rest.is_empty() => None,
            Some(0 | 1) => Some(before),
            count => count.map(|count| before + count),
        };
        self.report_unmatched(UNMATCHED_LINES_MAX, receiver);
    }

    fn report_unmatched(&mut self, lines_min: usize, receiver: &mut dyn Receiver) {
        if self.unmatched_lines.take_if(|count| *count >= lines_min).is_some() {
            let why = "'--record-start' fits no line, so all of them are joined; it must match the first line of each record";
            receiver.misread(Place::Input, why);
        }
    }

    /// Finds the next record after one that is too large to buffer; `None` if that is impossible.
    pub(crate) fn resume(&self, bytes: &[u8]) -> Option<Resume> {
        let next_line = || line_end(bytes).map_or(Resume::Later(bytes.len()), Resume::At);
        let found = self.syntax.splitter.resume(bytes).filter(|_| self.syntax.structure.is_none());
        found.or_else(|| self.is_lenient.then(next_line))
    }

    /// The columns of a table, once its header has been read.
    pub(crate) fn layout(&self) -> Option<&Layout> {
        let State::Csv(csv) = &self.state else { return None };
        csv.layout()
    }

    /// Whether this is a table whose header has not been read yet.
    pub(crate) fn lacks_header(&self) -> bool {
        matches!(&self.state, State::Csv(csv) if csv.layout().is_none())
    }

    /// Like [`Self::take`], but only notes what the cells of a table say about its types. `None` if that is impossible.
    pub(crate) fn survey(&mut self, bytes: &[u8], is_last: bool, survey: &mut Survey) -> Option<usize> {
        let State::Csv(csv) = &mut self.state else { return None };
        csv.survey(bytes, is_last, survey)
    }

    /// Lets the survey of the whole input choose the types.
    pub(crate) fn set_survey(&mut self, survey: Survey) {
        if let State::Csv(csv) = &mut self.state {
            csv.set_survey(survey);
        }
    }

    /// Continues a table below its header.
    pub(crate) fn set_layout(&mut self, layout: Layout) {
        if let State::Csv(csv) = &mut self.state {
            csv.set_layout(layout);
        }
    }

    /// Continues a table that begins with `head`.
    pub(crate) fn find_layout(&mut self, head: &[u8]) -> Result<(), String> {
        let State::Csv(csv) = &mut self.state else { return Ok(()) };
        csv.find_layout(head)
    }

    /// Looks for compressed data in what has been `taken` of a table.
    fn check_rows(&mut self, bytes: &[u8], taken: Taken, receiver: &mut dyn Receiver) -> Taken {
        // A table is refused as a whole if the rows that follow its header are not text.
        let is_refused = taken.malformed.is_some() && self.lacks_header();
        let found = Compressed::among_lines(bytes, if is_refused { bytes.len() } else { taken.length });
        if is_refused && let Some((_, format)) = found {
            let why = format!(
                "{} data follows plain lines, so no row was sent; name each file instead of joining them",
                format.name
            );
            return Taken::until(taken.length, Place::Input, why);
        }
        self.report_compressed(found.map(|(_, format)| format), Place::Input, receiver);
        taken
    }

    fn report_compressed(&mut self, found: Option<Compressed>, place: Place, receiver: &mut dyn Receiver) {
        if self.expects_plain_lines
            && let Some(format) = found
        {
            self.expects_plain_lines = false;
            receiver.compressed_line(place, format);
        }
    }

    fn split(
        &mut self,
        bytes: &[u8],
        is_last: bool,
        receiver: &mut dyn Receiver,
    ) -> Result<Taken, SendError> {
        let splitter = &self.syntax.splitter;
        // With `-D ''` an empty file is a record with an empty value.
        let is_empty_whole = is_last && bytes.is_empty() && matches!(splitter, Splitter::Whole { .. });
        let skips_blank_lines = self.syntax.skips_blank_lines();
        let mut at = 0;
        while (at < bytes.len() || is_empty_whole) && !receiver.is_stopped() {
            if let Splitter::Delimited(delimited) = splitter {
                at += receiver.records(delimited, &bytes[at..])?;
                if at == bytes.len() || receiver.is_stopped() {
                    break;
                }
            }
            let rest = &bytes[at..];
            let next = splitter.take(rest, is_last);
            let compressed = match next {
                Take::Incomplete => None,
                Take::Record(length, _) if splitter.joins_lines() => {
                    Compressed::among_lines(rest, length).map(|(_, it)| it)
                }
                _ => Compressed::at_line_start(rest),
            };
            self.report_compressed(compressed, Place::NextLine, receiver);
            at += match next {
                Take::Incomplete => break,
                Take::Skip(length) => {
                    receiver.skip(1);
                    length
                }
                Take::Record(length, _) if skips_blank_lines && rest[..length].trim_ascii().is_empty() => {
                    receiver.skip(1);
                    length
                }
                Take::Record(length, mut record) => {
                    if !receiver.admit(length)? {
                        break;
                    }
                    receiver.record(&mut record, &rest[..length])?;
                    receiver.skip(splitter.further_lines(&rest[..length]));
                    self.check_record_start(rest.split_at(length), receiver);
                    if is_empty_whole {
                        break;
                    }
                    length
                }
                // A format string cannot parse blank lines, but they are allowed at the end of the input.
                Take::Invalid(0, _) if splitter.reads_text() && rest.trim_ascii().is_empty() => {
                    return Ok(Taken::of(if is_last { bytes.len() } else { at }));
                }
                Take::Invalid(0, why) if !self.is_lenient => {
                    receiver.reject(self.syntax.rejection(why), false);
                    let why = "the input is malformed from this point; the rest was not sent";
                    return Ok(Taken::until(at, Place::Input, why));
                }
                Take::Invalid(length, why) => {
                    let of_line = || line_end(rest).or(is_last.then_some(rest.len()));
                    let Some(length) = Some(length).filter(|it| *it > 0).or_else(of_line) else { break };
                    receiver.reject(self.syntax.rejection(why), self.is_blank(&rest[..length]));
                    length
                }
            };
        }
        Ok(Taken::of(at))
    }

    /// `piece` includes its delimiter.
    fn is_blank(&self, piece: &[u8]) -> bool {
        let line = self.syntax.splitter.terminator().map(|end| piece.strip_suffix(end).unwrap_or(piece));
        line.is_some_and(|line| line.trim_ascii().is_empty())
    }
}

/// The length of the first line, if that is complete.
pub(crate) fn line_end(bytes: &[u8]) -> Option<usize> {
    memchr::memchr(b'\n', bytes).map(|at| at + 1)
}

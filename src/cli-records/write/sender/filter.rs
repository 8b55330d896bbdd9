//! `--grep`, `--where` and `--jq`: decides what becomes of a line.
//!
//! A line that cannot be processed may have what the flags were meant to keep out, and jq's errors quote their input. So
//! a [`Failure`] has no text, and no message can show the line.

use std::borrow::Cow;
use std::ops::Range;

use klamm_cli_base::format::InputRecord;
use klamm_cli_base::output::{Output, Severity, message_time};
use klamm_cli_base::render::Selection;
use klamm_query::{
    Input, LineFormat, Misorder, Origin, Outcome, Printed, Query, QueryError, Tested, UnseenLines,
};
use klamm_record::{HeaderRef, Headers, RecordRef};
use klamm_types::{MessageLimit, Offset};

use super::record::Fixed;
use crate::write::error::SendError;
use crate::write::parser::Place;

/// Each thread has its own clone.
#[derive(Clone)]
pub(crate) struct LineFilter {
    pub(crate) selection: Selection,
    pub(crate) program: Option<Query>,
    pub(crate) topic: Option<String>,
    pub(crate) fixed: Fixed,
    pub(crate) lines: Option<LineFormat>,
    /// Whether the lines of a value are counted as lines of the input.
    pub(crate) joins_lines: bool,
    pub(crate) empty_is_null: bool,
}

/// What is the same for the lines of one block of input.
#[derive(Clone, Copy)]
pub(crate) struct Block<'a> {
    pub(crate) file_name: &'a str,
    pub(crate) now_ms: i64,
}

#[derive(Debug, Clone)]
pub(crate) struct Decision {
    pub(crate) fate: Fate,
    pub(crate) doubt: Option<Doubt>,
    /// Lines of the record that are not sent because the program has not seen them, and so cannot have masked them.
    pub(crate) unseen: Option<UnseenLines>,
}

impl Decision {
    fn of(fate: Fate) -> Self {
        Self { fate, doubt: None, unseen: None }
    }
}

#[derive(Debug, Clone)]
pub(crate) enum Fate {
    Dropped,
    /// It is sent as it is.
    Kept,
    /// These of the [`Results`] are sent in its place.
    Rewritten(Range<usize>),
    Failed(Failure),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flag {
    Where,
    Jq,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Failure {
    flag: Flag,
    /// `None` if the query itself has raised an error.
    error: Option<QueryError>,
}

/// Why a line's fate may not be what the user has meant.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Doubt {
    /// `--where` could not read it.
    Unjudged(QueryError),
    Misordered(Flag, Misorder),
}

/// What the program has printed, for one line or for many.
#[derive(Default)]
pub(crate) struct Results {
    bytes: Vec<u8>,
    /// Each result's place in `bytes`, and whether it is a string.
    places: Vec<(Range<usize>, bool)>,
    /// For the encoded headers of the line that is being tested.
    headers: Vec<u8>,
}

/// What the fields of a record need to know if the program has written its value.
#[derive(Clone, Copy)]
pub(crate) struct Rewriting<'a> {
    /// Otherwise the value is JSON, whatever the format of the lines.
    pub(super) is_string: bool,
    /// The program's input, which no message may quote.
    pub(super) line: Option<&'a [u8]>,
}

impl Results {
    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.places.clear();
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.bytes.len() + size_of_val(self.places.as_slice())
    }

    fn push(&mut self, result: Printed<'_>) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(result.bytes());
        self.places.push((start..self.bytes.len(), matches!(result, Printed::String(_))));
    }
}

impl LineFilter {
    pub(super) fn has_program(&self) -> bool {
        self.program.is_some()
    }

    /// `--parse json`, under which a line that is not JSON is no part of the JSON line before it.
    fn expects_other_lines(&self) -> bool {
        matches!(self.lines, Some(LineFormat::Json))
    }

    /// Warns if a condition has selected nothing, and does not fit the lines.
    pub(crate) fn report_mistakes(&self, output: &mut Output) {
        self.selection.conditions.report_mistakes(output);
    }

    /// Appends the program's results for `line` to `results`, unless it fails.
    pub(crate) fn decide(&self, line: &InputRecord<'_>, block: Block<'_>, results: &mut Results) -> Decision {
        let headers = self.fixed.headers_of(line, block.file_name);
        let input = self.input(line, &headers, block.now_ms);
        let record = &record_of_input(&input, &mut results.headers);
        if !self.selection.matches_filters(input.topic, record) {
            return Decision::of(Fate::Dropped);
        }
        // A tombstone has nothing to rewrite, and a topic without it would keep what it deletes.
        let Some(value) = input.value else { return Decision::of(Fate::Kept) };
        let tested = Tested { topic: input.topic, partition: input.partition, record, origin: input.origin };
        let selected = self.select(&tested, value);
        match (&selected.fate, &self.program) {
            (Fate::Kept, Some(program)) => {
                let rewritten = self.rewrite(program, &input, value, results);
                Decision { doubt: rewritten.doubt.or(selected.doubt), ..rewritten }
            }
            (Fate::Dropped, program) if let Some(start) = self.start_of_kept_rest(&tested, value) => {
                if program.is_some() {
                    return Decision { unseen: UnseenLines::outside(value, 0..start), ..selected };
                }
                let index = results.places.len();
                results.push(Printed::String(&value[start..]));
                Decision { fate: Fate::Rewritten(index..index + 1), ..selected }
            }
            _ => selected,
        }
    }

    /// Where the lines begin that the conditions keep although they have rejected the first line of `value`, such as a panic.
    #[inline]
    fn start_of_kept_rest(&self, tested: &Tested<'_>, value: &[u8]) -> Option<usize> {
        let format = self.lines.as_ref().filter(|_| self.expects_other_lines())?;
        format.unseen_lines(value, tested.record.timestamp_ms.into())?;
        let is_kept = |line: &[u8]| {
            let record = &RecordRef { value: Some(line), ..*tested.record };
            !line.trim_ascii().is_empty()
                && matches!(self.select(&Tested { record, ..*tested }, line).fate, Fate::Kept)
        };
        let mut start = memchr::memchr(b'\n', value)? + 1;
        for line in value[start..].split_inclusive(|byte| *byte == b'\n') {
            if is_kept(line) {
                return Some(start);
            }
            start += line.len();
        }
        None
    }

    /// `value` is that of `input`.
    #[inline]
    fn rewrite(&self, program: &Query, input: &Input<'_>, value: &[u8], results: &mut Results) -> Decision {
        let first = results.places.len();
        let failed = |error| Decision::of(Fate::Failed(Failure { flag: Flag::Jq, error }));
        let misorder = match program.each(input, |result| results.push(result)) {
            Ok(Ok(misorder)) => misorder,
            // jq passes over a blank line too.
            Err(QueryError::NotJson | QueryError::Misfit) if value.trim_ascii().is_empty() => None,
            Ok(Err(_)) => return failed(None),
            Err(error) => return failed(Some(error)),
        };
        let printed = first..results.places.len();
        // A record of text is dropped with its stack trace.
        let misses_lines = program.reads_value() && (!printed.is_empty() || self.expects_other_lines());
        let format = self.lines.as_ref().filter(|_| misses_lines);
        Decision {
            fate: if printed.is_empty() { Fate::Dropped } else { Fate::Rewritten(printed) },
            doubt: misorder.map(|misorder| Doubt::Misordered(Flag::Jq, misorder)),
            unseen: format.and_then(|format| format.unseen_lines(value, input.timestamp_ms.into())),
        }
    }

    /// The record that `line` would be without the flags. What only the broker decides is -1.
    #[inline]
    fn input<'a>(
        &'a self,
        line: &'a InputRecord<'_>,
        headers: &'a [HeaderRef<'a>],
        now_ms: i64,
    ) -> Input<'a> {
        let key = line.key.as_deref().or(self.fixed.key.as_deref());
        let value = line.value.as_deref();
        Input {
            topic: self.topic.as_deref().or(line.topic.as_deref()).unwrap_or_default(),
            partition: self.fixed.partition.or(line.partition).unwrap_or(-1),
            offset: -1,
            timestamp_ms: line.timestamp_ms.or(self.fixed.timestamp_ms).unwrap_or(now_ms),
            key,
            value,
            with_numbers: None,
            headers,
            origin: Origin::of_stored(key, value),
        }
    }

    /// Applies the conditions. `value` is that of `tested`.
    #[inline]
    fn select(&self, tested: &Tested<'_>, value: &[u8]) -> Decision {
        let failed = |error| Decision::of(Fate::Failed(Failure { flag: Flag::Where, error }));
        match self.selection.conditions.test(tested) {
            Ok(verdict) => {
                let doubt = verdict.misorder.map(|misorder| Doubt::Misordered(Flag::Where, misorder));
                match verdict.outcome {
                    Outcome::Selected => Decision { doubt, ..Decision::of(Fate::Kept) },
                    Outcome::Rejected => Decision { doubt, ..Decision::of(Fate::Dropped) },
                    Outcome::Failed => failed(None),
                }
            }
            Err(error @ (QueryError::NotJson | QueryError::Misfit)) => {
                if self.expects_other_lines() || value.trim_ascii().is_empty() {
                    return Decision::of(Fate::Kept);
                }
                Decision { doubt: Some(Doubt::Unjudged(error)), ..Decision::of(Fate::Kept) }
            }
            Err(error) => failed(Some(error)),
        }
    }

    /// The record for the result at `index`. It has the key, the time and the headers of its `line`.
    #[inline]
    pub(crate) fn record_of<'a>(
        &self,
        line: &'a InputRecord<'_>,
        results: &'a Results,
        index: usize,
    ) -> (InputRecord<'a>, Rewriting<'a>) {
        let (place, is_string) = results.places[index].clone();
        let is_null = self.empty_is_null && place.is_empty();
        let record = InputRecord {
            topic: line.topic.as_deref().map(Cow::Borrowed),
            partition: line.partition,
            timestamp_ms: line.timestamp_ms,
            key: line.key.as_deref().map(Cow::Borrowed),
            value: if is_null { None } else { Some(Cow::Borrowed(&results.bytes[place])) },
            headers: line.headers.clone(),
        };
        (record, Rewriting { is_string, line: line.value.as_deref() })
    }
}

#[inline]
fn record_of_input<'a>(input: &Input<'a>, header_bytes: &'a mut Vec<u8>) -> RecordRef<'a> {
    let Input { timestamp_ms, key, value, .. } = *input;
    let headers = Headers::encode(input.headers, header_bytes);
    RecordRef { offset: Offset(input.offset), timestamp_ms, sequence: -1, key, value, headers, body_size: 0 }
}

impl Flag {
    fn name(self) -> &'static str {
        match self {
            Self::Where => "--where",
            Self::Jq => "--jq",
        }
    }
}

impl Failure {
    /// Whether other lines would fail too, and perhaps slowly.
    pub(super) fn is_of_query(self) -> bool {
        self.error.is_some_and(|error| !error.is_of_record())
    }
}

/// Words the failures and the doubts of one run.
#[derive(Default)]
pub(crate) struct Remarks {
    given_tips: Vec<&'static str>,
    unjudged_limit: MessageLimit,
    misorder_limit: MessageLimit,
}

impl Remarks {
    /// Why a line is not sent. Fails if the run cannot go on; `place` names the line then.
    pub(crate) fn of_failure(
        &mut self,
        failure: Failure,
        place: impl FnOnce() -> String,
    ) -> Result<String, SendError> {
        let flag = failure.flag.name();
        let why = match failure.error {
            Some(error) if failure.is_of_query() => {
                return Err(anyhow::anyhow!("{}: '{flag}': {error}", place()).into());
            }
            Some(error) => format!("'{flag}' cannot read the line, so it is not sent: {error}"),
            None => format!("'{flag}' failed, so the line is not sent"),
        };
        let tip = match (failure.flag, failure.error) {
            (Flag::Where, None) => {
                "jq's error is not shown, since it can quote the line; '(CONDITION)?' drops such lines silently"
            }
            (Flag::Jq, None) => {
                "jq's error is not shown, since it can quote the line; 'try (PROGRAM) catch \"TEXT\"' sends a text in its place"
            }
            (_, Some(QueryError::TooDeep)) => return Ok(why),
            (_, Some(_)) => "with '-R', the program gets each line as a string",
        };
        Ok(self.with_tip(why, tip))
    }

    /// Where lines of the next record are that are not sent, and why.
    pub(crate) fn of_unseen(&mut self, filter: &LineFilter, unseen: UnseenLines) -> (Place, String) {
        let why = match unseen.count {
            1 => "'--jq' does not get a line of this record through '--parse', so that line is not sent"
                .to_owned(),
            count => {
                format!(
                    "'--jq' does not get {count} lines of this record through '--parse', so they are not sent"
                )
            }
        };
        let tip = match filter.lines {
            Some(LineFormat::Pattern(_)) => {
                "a pattern that ends in '(?s)(?<rest>.*)' gives them to the program, and one that ends in '(?s).*' \
                 drops them silently"
            }
            _ => "with '-R' in place of '--parse', the program gets all lines of a record as one string",
        };
        let place = if filter.joins_lines { Place::LaterLine(unseen.lines_before) } else { Place::NextLine };
        (place, self.with_tip(why, tip))
    }

    fn with_tip(&mut self, mut why: String, tip: &'static str) -> String {
        if !self.given_tips.contains(&tip) {
            self.given_tips.push(tip);
            why.extend(["; ", tip]);
        }
        why
    }

    /// The message for a line, if one is due.
    pub(crate) fn of_doubt(&mut self, doubt: Doubt) -> Option<(Severity, String)> {
        let limit = match doubt {
            Doubt::Unjudged(_) => &mut self.unjudged_limit,
            Doubt::Misordered(..) => &mut self.misorder_limit,
        };
        if !limit.admit(message_time()) {
            return None;
        }
        Some(match doubt {
            Doubt::Unjudged(error) => {
                let tip = match error {
                    QueryError::NotJson => {
                        "; '--parse json' expects them, and '-R' and '--parse' read lines of text"
                    }
                    _ => "",
                };
                (
                    Severity::Warning,
                    format!("'--where' cannot judge the line: {error}; such lines are sent{tip}"),
                )
            }
            Doubt::Misordered(flag, misorder) => {
                (Severity::Failure, format!("the result of '{}' may be wrong: {misorder}", flag.name()))
            }
        })
    }
}

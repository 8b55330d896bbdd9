//! `--key-field` and `--timestamp-field`: takes a record's key and timestamp from its value.
//!
//! With `--jq`, that is the program's result, so that a key has nothing that the program has masked. A time comes from the
//! line if that has one, because what a program unwraps may use the same name for something else.

use std::borrow::Cow;

use klamm_cli_base::format::InputRecord;
use klamm_cli_base::zones;
use klamm_query::times::TimeContext;
use klamm_query::{LineFormat, Query, QueryError};
use klamm_types::plural;

use super::filter::Rewriting;
use super::lines::{Cause, Lack, Lines, ZONE_REMEDY};
use super::record::Fixed;
use super::rules::TopicRules;
use crate::read::flags::compile_query;
use crate::write::line_time::{LineTime, time_context};

/// The longest part of a field that an error quotes.
const QUOTED_CHARS_MAX: usize = 60;
const YEAR_MS: i64 = 365 * 86_400_000;
const PARSE_REMEDY: &str = "'--parse json' sends such lines anyway";
const DEFAULT_TIME_REMEDY: &str = "--timestamp sets a default";
const TIME_FORMS: &str = "expected ISO 8601, RFC 2822, or a number of seconds, milliseconds, microseconds or nanoseconds; \
    '.FIELD | strptime(\"%d.%m.%Y\") | strftime(\"%F %T\")' reads other forms";
const YEAR_REMEDY: &str = "without strptime, times such as \"0517 15:04:22\", \"05-17 15:04:22\" and \"May 17 15:04:22\" need no year";

/// What the command line says about fields.
pub(crate) struct FieldFlags<'a> {
    pub(crate) key: Option<&'a str>,
    pub(crate) timestamp: Option<&'a str>,
    pub(crate) lines: Option<&'a LineFormat>,
    /// A key that is serialized with a schema keeps the quotes of a string.
    pub(crate) key_is_json: bool,
    pub(crate) empty_is_null: bool,
    pub(crate) has_program: bool,
    pub(crate) keeps_lines: bool,
    pub(crate) is_all_or_nothing: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Fields {
    key: Option<Field>,
    timestamp: Option<Field>,
    empty_is_null: bool,
    /// Whether `-R` or `--parse` is given.
    has_format: bool,
    /// Whether `--jq` is given.
    has_program: bool,
    /// Whether a line is sent whatever its fields have.
    keeps_lines: bool,
    /// The same for a time that the topic does not accept.
    replaces_times: bool,
}

#[derive(Debug)]
struct Field {
    /// The flag and its value, for messages.
    given: String,
    query: Query,
    /// For the results of `--jq` that are JSON although the lines are text.
    json_query: Option<Query>,
    /// What an error of the query counts as.
    failure: Cause,
}

/// What fields are taken from.
#[derive(Clone, Copy, Default)]
struct Values<'a> {
    lines: Option<&'a LineFormat>,
    /// Whether `--jq` is given.
    are_results: bool,
}

/// What a record has in a field.
#[derive(Debug, PartialEq, Eq)]
enum Found<T> {
    Value(T),
    /// The field is missing or null, or the value is not JSON.
    Nothing,
    /// The query has raised an error. A default applies, with a warning.
    Failure(Lack),
    /// No default applies.
    Unusable(Lack),
}

/// Why a record lacks a field.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum FieldError {
    OfRecord(String),
    /// Other records would fail too.
    OfQuery(String),
}

impl Field {
    fn new(
        flag: &str,
        failure: Cause,
        text: &str,
        Values { lines, are_results }: Values<'_>,
        as_json: bool,
    ) -> anyhow::Result<Self> {
        let given = format!("{flag} {text}");
        let compile = |lines| {
            let query = compile_query(flag, text, lines)?;
            if !as_json {
                return Ok(query);
            }
            compile_query(flag, &format!("first({text}\n) | values | tojson"), lines)
        };
        if !are_results || lines.is_none() {
            return Ok(Self { given, query: compile(lines)?, json_query: None, failure });
        }
        let json_query = compile(None)?;
        // The program may add a field that the lines do not have.
        let query = compile(lines).unwrap_or_else(|_| json_query.clone());
        Ok(Self { given, query, json_query: Some(json_query), failure })
    }

    fn find(
        &self,
        value: Option<&[u8]>,
        rewriting: Option<Rewriting<'_>>,
        context: TimeContext,
    ) -> Result<Found<Vec<u8>>, FieldError> {
        let given = &self.given;
        let query = match (&self.json_query, rewriting) {
            (Some(json_query), Some(Rewriting { is_string: false, .. })) => json_query,
            _ => &self.query,
        };
        Ok(match query.find(value, context) {
            Ok(Ok(found)) => found.map_or(Found::Nothing, Found::Value),
            Ok(Err(why)) => {
                let lacks_year = self.failure == Cause::TimeFailure && why.contains("year required");
                let (why, tip) = (format!("'{given}' failed: {why}"), lacks_year.then_some(YEAR_REMEDY));
                Found::Failure(Lack { why, tip, cause: self.failure })
            }
            Err(QueryError::Misfit) if rewriting.is_some() && self.json_query.is_some() => Found::Unusable(
                misfit(format!("'{given}': the result of '--jq' does not fit '--parse'"), None),
            ),
            Err(QueryError::Misfit) => {
                Found::Unusable(misfit("the line does not fit '--parse'".to_owned(), None))
            }
            Err(error) if error.is_of_record() => {
                Found::Unusable(misfit(format!("'{given}': {error}"), None))
            }
            Err(error) => return Err(FieldError::OfQuery(format!("'{given}': {error}"))),
        })
    }
}

impl Fields {
    pub(crate) fn new(flags: &FieldFlags<'_>) -> anyhow::Result<Self> {
        let FieldFlags { key, timestamp, lines, key_is_json, has_program, keeps_lines, .. } = *flags;
        let values = Values { lines, are_results: has_program };
        Ok(Self {
            key: key
                .map(|text| Field::new("--key-field", Cause::KeyFailure, text, values, key_is_json))
                .transpose()?,
            timestamp: timestamp
                .map(|text| Field::new("--timestamp-field", Cause::TimeFailure, text, values, false))
                .transpose()?,
            empty_is_null: flags.empty_is_null,
            has_format: lines.is_some(),
            has_program,
            keeps_lines,
            replaces_times: keeps_lines && timestamp.is_some() && !flags.is_all_or_nothing,
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.key.is_none() && self.timestamp.is_none()
    }

    pub(crate) fn keeps_lines(&self) -> bool {
        self.keeps_lines && !self.is_empty()
    }

    /// Whether a line without a time gets that of another.
    pub(crate) fn estimates_times(&self) -> bool {
        self.keeps_lines && self.timestamp.is_some()
    }

    pub(crate) fn replaces_times(&self) -> bool {
        self.replaces_times
    }

    /// Whether the record is a blank line from which a key was to be taken. A compacted topic cannot take that, and
    /// does not miss it.
    pub(crate) fn is_keyless_blank(&self, record: &InputRecord<'_>, fixed: &Fixed) -> bool {
        self.key.is_some() && record.key.is_none() && fixed.key.is_none() && is_blank(record)
    }

    /// What to add to the broker's error for a timestamp.
    pub(super) fn time_remedy(&self) -> String {
        match self.timestamp {
            Some(_) if self.keeps_lines => format!("; {ZONE_REMEDY}"),
            Some(_) => format!("; {ZONE_REMEDY}, and {PARSE_REMEDY}"),
            None => String::new(),
        }
    }

    /// Sets the fields that the value has. For the others, the record or `fixed` must have a default, unless all lines are kept.
    /// `check_time` says why the topic would reject a time.
    pub(crate) fn fill(
        &self,
        record: &mut InputRecord<'_>,
        rewriting: Option<Rewriting<'_>>,
        fixed: &Fixed,
        now_ms: i64,
        lines: &mut Lines,
        mut check_time: impl FnMut(i64) -> Result<(), String>,
    ) -> Result<(), FieldError> {
        let context = time_context(now_ms, lines.file_modified_ms, lines.time.last_ms);
        let own_ms = record.timestamp_ms;
        let no_key = self.fill_key(record, rewriting, fixed, context, lines)?;
        let no_time = self.fill_time(record, rewriting, fixed, context, lines)?;
        zones::require_known().map_err(|error| FieldError::OfQuery(error.to_string()))?;
        let rejection =
            record.timestamp_ms.and_then(|time_ms| self.replaces_times.then(|| check_time(time_ms))?.err());
        if no_time.is_some() || rejection.is_some() {
            record.timestamp_ms = own_ms.filter(|time_ms| check_time(*time_ms).is_ok());
        }
        let is_dated = record.timestamp_ms.is_some();
        if let Some(time_ms) = record.timestamp_ms {
            lines.time = LineTime::at(time_ms);
        } else if no_time.is_some() || rejection.is_some() {
            record.timestamp_ms =
                lines.time.estimate_ms(now_ms).filter(|time_ms| check_time(*time_ms).is_ok());
        }
        lines.keyed += u64::from(record.key.is_some());
        let has_default = is_dated || (record.timestamp_ms.is_none() && fixed.timestamp_ms.is_some());
        if let Some(lack) = &no_key
            && lack.cause == Cause::KeyFailure
        {
            lines.add(lack, describe_default_key(record, fixed));
        }
        match (rejection, no_time, no_key) {
            (None, None, None) => lines.fitting += 1,
            (Some(why), ..) if has_default => {
                lines.add_rejected_times(1, &why, describe_default_time(record));
            }
            (Some(why), ..) => lines.add_rejected_times(1, &why, lines.time.describe()),
            _ if !self.has_format && is_blank(record) => {}
            (_, Some(lack), _) if has_default => lines.add(&lack, describe_default_time(record)),
            (_, Some(lack), _) => lines.add_missing_time(&lack, now_ms),
            (.., Some(lack)) if lack.cause == Cause::KeyFailure => {}
            (.., Some(lack)) => lines.add(&lack, describe_default_key(record, fixed)),
        }
        Ok(())
    }

    /// The time in the record's field, or else its own.
    pub(crate) fn time_of(
        &self,
        record: &InputRecord<'_>,
        rewriting: Option<Rewriting<'_>>,
        context: TimeContext,
    ) -> Result<Option<i64>, FieldError> {
        if let Some(field) = &self.timestamp
            && let Found::Value(time_ms) = self.find_time(field, record, rewriting, context)?
        {
            return Ok(Some(time_ms));
        }
        Ok(record.timestamp_ms)
    }

    /// Lets a line that is not sent give its time to later lines that have none. Returns whether it has one.
    pub(crate) fn note_dropped(
        &self,
        line: &InputRecord<'_>,
        now_ms: i64,
        rules: &TopicRules,
        lines: &mut Lines,
    ) -> bool {
        if !self.estimates_times() {
            return false;
        }
        let context = time_context(now_ms, lines.file_modified_ms, lines.time.last_ms);
        let Ok(Some(time_ms)) = self.time_of(line, None, context) else { return false };
        let is_accepted = rules.check_time(time_ms, now_ms).is_ok();
        if is_accepted {
            lines.time = LineTime::at(time_ms);
        }
        is_accepted
    }

    /// Fails unless the line is kept without its field.
    fn tolerate(&self, lack: Lack, lines: &mut Lines) -> Result<Option<Lack>, FieldError> {
        if self.keeps_lines {
            return Ok(Some(lack));
        }
        Err(FieldError::OfRecord(lines.with_tips(lack.why, lack.tip.into_iter().chain([PARSE_REMEDY]))))
    }

    /// Returns the reason for a warning, if there is one.
    fn fill_key(
        &self,
        record: &mut InputRecord<'_>,
        rewriting: Option<Rewriting<'_>>,
        fixed: &Fixed,
        context: TimeContext,
        lines: &mut Lines,
    ) -> Result<Option<Lack>, FieldError> {
        let Some(field) = &self.key else { return Ok(None) };
        let has_default = record.key.is_some() || fixed.has_key || self.has_format;
        match self.find(field, record.value.as_deref(), rewriting, context)? {
            Found::Value(key) => {
                record.key = (!(self.empty_is_null && key.is_empty())).then_some(Cow::Owned(key));
                Ok(None)
            }
            Found::Nothing if has_default => Ok(None),
            Found::Nothing => {
                let mut lack = self.missing(field, record, "-k sets a default");
                if rewriting.is_some() {
                    lack.tip = Some("the key is taken from the result of '--jq'");
                }
                self.tolerate(lack, lines)
            }
            Found::Failure(lack) if has_default => Ok(Some(lack)),
            Found::Failure(lack) | Found::Unusable(lack) => self.tolerate(lack, lines),
        }
    }

    /// Returns why the line needs the time of another, if it does.
    fn fill_time(
        &self,
        record: &mut InputRecord<'_>,
        rewriting: Option<Rewriting<'_>>,
        fixed: &Fixed,
        context: TimeContext,
        lines: &mut Lines,
    ) -> Result<Option<Lack>, FieldError> {
        let Some(field) = &self.timestamp else { return Ok(None) };
        let has_default = !self.has_format && record.timestamp_ms.or(fixed.timestamp_ms).is_some();
        match self.find_time(field, record, rewriting, context)? {
            Found::Value(time_ms) => {
                record.timestamp_ms = Some(time_ms);
                Ok(None)
            }
            Found::Nothing if has_default => Ok(None),
            Found::Nothing if rewriting.is_some() && self.has_program => {
                let why = format!("'{}' finds nothing in the line, nor in the result of '--jq'", field.given);
                self.tolerate(misfit(why, (!self.keeps_lines).then_some(DEFAULT_TIME_REMEDY)), lines)
            }
            Found::Nothing => self.tolerate(self.missing(field, record, DEFAULT_TIME_REMEDY), lines),
            Found::Failure(lack) if has_default => {
                lines.add(&lack, describe_default_time(record));
                Ok(None)
            }
            Found::Failure(lack) | Found::Unusable(lack) => self.tolerate(lack, lines),
        }
    }

    #[inline]
    fn find_time(
        &self,
        field: &Field,
        record: &InputRecord<'_>,
        rewriting: Option<Rewriting<'_>>,
        context: TimeContext,
    ) -> Result<Found<i64>, FieldError> {
        let in_record = || self.find_time_in(field, record.value.as_deref(), rewriting, context);
        let Some(Rewriting { line, .. }) = rewriting else { return in_record() };
        let of_line = self.find_time_in(field, line, None, context)?;
        // A small number is more likely a duration, or a count of days that the program has converted.
        if matches!(of_line, Found::Value(YEAR_MS..)) {
            return Ok(of_line);
        }
        Ok(match (of_line, in_record()?) {
            (_, of_result @ Found::Value(YEAR_MS..)) => of_result,
            (found @ Found::Value(_), _) | (_, found @ Found::Value(_)) => found,
            (_, of_result @ Found::Unusable(Lack { cause: Cause::UnreadableTime, .. })) => of_result,
            (Found::Unusable(lack), _) => Found::Unusable(concealed(field, lack)),
            (Found::Failure(lack), _) => Found::Failure(concealed(field, lack)),
            (Found::Nothing, of_result @ Found::Failure(_)) => of_result,
            (Found::Nothing, Found::Nothing | Found::Unusable(_)) => Found::Nothing,
        })
    }

    #[inline]
    fn find_time_in(
        &self,
        field: &Field,
        value: Option<&[u8]>,
        rewriting: Option<Rewriting<'_>>,
        context: TimeContext,
    ) -> Result<Found<i64>, FieldError> {
        Ok(match self.find(field, value, rewriting, context)? {
            Found::Value(text) => parse_time(field, &String::from_utf8_lossy(&text), context),
            Found::Nothing => Found::Nothing,
            Found::Failure(lack) => Found::Failure(lack),
            Found::Unusable(lack) => Found::Unusable(lack),
        })
    }

    /// As under `--parse json`, a kept record that has a stack trace after its JSON has the fields of its first line.
    fn find(
        &self,
        field: &Field,
        value: Option<&[u8]>,
        rewriting: Option<Rewriting<'_>>,
        context: TimeContext,
    ) -> Result<Found<Vec<u8>>, FieldError> {
        match field.find(value, rewriting, context)? {
            Found::Nothing if self.keeps_lines && !self.has_format => {
                let first_line = value.and_then(|value| Some(&value[..memchr::memchr(b'\n', value)?]));
                field.find(first_line, rewriting, context)
            }
            found => Ok(found),
        }
    }

    fn missing(&self, field: &Field, record: &InputRecord<'_>, default_tip: &'static str) -> Lack {
        let given = &field.given;
        let is_json = |value| serde_json::from_slice::<serde::de::IgnoredAny>(value).is_ok();
        if self.has_format {
            misfit(format!("'{given}' finds nothing"), None)
        } else if record.value.as_deref().is_some_and(is_json) {
            misfit(
                format!("'{given}': the field is missing or null"),
                (!self.keeps_lines).then_some(default_tip),
            )
        } else {
            misfit(format!("'{given}': the value is not JSON"), Some("'-R' and '--parse' read lines of text"))
        }
    }

    /// The warnings for the end of a run.
    pub(crate) fn summary(&self, lines: &Lines) -> Vec<String> {
        let mut summary = Vec::new();
        let misfits = lines.count(Cause::Misfit)
            + lines.count(Cause::UnreadableTime)
            + lines.count(Cause::RejectedTime);
        if misfits > 1 {
            let lacking = if self.timestamp.is_some() { "time" } else { "key" };
            summary.push(format!("{} did not fit, or had no {lacking}", plural(misfits, "line")));
        }
        for field in self.key.iter().chain(&self.timestamp) {
            if let count @ 2.. = lines.count(field.failure) {
                summary.push(format!("'{}' failed for {count} lines", field.given));
            }
        }
        let is_always_null = lines.fitting > 0 && lines.keyed == 0 && lines.count(Cause::KeyFailure) == 0;
        if self.has_format
            && is_always_null
            && let Some(field) = &self.key
        {
            summary.push(format!("'{}' is null for every line", field.given));
        }
        summary
    }

    /// The warning for a time that has been taken from a field.
    pub(super) fn time_warning(&self, timestamp_ms: i64) -> Option<String> {
        let field = self.timestamp.as_ref().filter(|_| timestamp_ms < YEAR_MS)?;
        Some(format!(
            "'{}' gives a time in 1970, because a small number counts as seconds; for a spreadsheet's day number, write \
             '(.FIELD - 25569) * 86400'",
            field.given
        ))
    }
}

fn is_blank(record: &InputRecord<'_>) -> bool {
    record.value.as_deref().is_some_and(|value| value.trim_ascii().is_empty())
}

fn misfit(why: String, tip: Option<&'static str>) -> Lack {
    Lack { why, tip, cause: Cause::Misfit }
}

fn describe_default_key(record: &InputRecord<'_>, fixed: &Fixed) -> &'static str {
    match (&record.key, &fixed.key) {
        (Some(_), _) => "with the key that they had",
        (None, Some(_)) => "with the key of -k",
        (None, None) => "without a key of their own, if the topic allows that",
    }
}

fn describe_default_time(record: &InputRecord<'_>) -> &'static str {
    if record.timestamp_ms.is_some() {
        "with the timestamp that they had"
    } else {
        "with the time of --timestamp"
    }
}

fn parse_time(field: &Field, text: &str, context: TimeContext) -> Found<i64> {
    match zones::line_parser().parse(text, context) {
        Some(time_ms @ 0..) => Found::Value(time_ms),
        _ => Found::Unusable(not_a_time(field, text)),
    }
}

/// What is wrong with the time of a line that a filter has rewritten, without quoting the line.
fn concealed(field: &Field, lack: Lack) -> Lack {
    let given = &field.given;
    let why = match lack.cause {
        Cause::UnreadableTime => {
            format!("'{given}': the line's field, which is not shown, is not a time since 1970")
        }
        Cause::TimeFailure => {
            format!("'{given}' failed, and jq's error is not shown, since it can quote the line")
        }
        Cause::Misfit | Cause::KeyFailure | Cause::RejectedTime => lack.why,
    };
    Lack { why, ..lack }
}

fn not_a_time(field: &Field, text: &str) -> Lack {
    let start: String = text.chars().take(QUOTED_CHARS_MAX).collect();
    let is_abbreviation =
        |word: &&str| (3..=5).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_uppercase());
    let why = format!("'{}': {start:?} is not a time since 1970", field.given);
    let (why, tip) = match start.split(' ').skip(1).find(is_abbreviation) {
        None | Some("UTC" | "GMT") => (why, TIME_FORMS),
        Some(zone) => (format!("{why}; {zone} can be read only in a zone that uses it"), ZONE_REMEDY),
    };
    Lack { why, tip: Some(tip), cause: Cause::UnreadableTime }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_for_a_schema_is_json() {
        let field =
            Field::new("--key-field", Cause::KeyFailure, ".user # a comment", Values::default(), true)
                .unwrap();
        assert_eq!(
            field.find(Some(br#"{"user":"a"}"#), None, 0.into()),
            Ok(Found::Value(br#""a""#.to_vec()))
        );
        assert_eq!(field.find(Some(b"{}"), None, 0.into()), Ok(Found::Nothing));
    }
}

//! `--key-field` and `--timestamp-field`: takes a record's key and timestamp from its value.

use std::borrow::Cow;

use klamm_cli_base::format::InputRecord;
use klamm_cli_base::output::{message_time, warn_directly};
use klamm_cli_base::zones;
use klamm_query::times::TimeContext;
use klamm_query::{LineFormat, Query, QueryError};
use klamm_types::{MessageLimit, duration_of_ms, plural, print_duration};

use super::record::Fixed;
use crate::produce::args::Args;
use crate::produce::line_time::LineTime;
use crate::read::flags::compile_query;

/// The longest part of a field that an error quotes.
const QUOTED_CHARS_MAX: usize = 60;
const YEAR_MS: i64 = 365 * 86_400_000;
/// After this long without a time, a warning says for how long.
const LONG_WAIT_MS: i64 = 60_000;
const PARSE_REMEDY: &str = "'--parse json' sends such lines anyway";
const ZONE_REMEDY: &str = "'--time-zone' names the zone of a log";

#[derive(Debug, Default)]
pub(in crate::produce) struct Fields {
    key: Option<Field>,
    timestamp: Option<Field>,
    empty_is_null: bool,
    /// Whether `-R` or `--parse` is given.
    has_format: bool,
    /// Whether a line is sent whatever its fields have.
    keeps_lines: bool,
    /// The same for a time that the topic does not accept.
    replaces_times: bool,
}

/// What the fields of earlier lines leave for later ones.
#[derive(Default)]
pub(in crate::produce) struct Lines {
    pub(in crate::produce) time: LineTime,
    long_wait_warned_ms: i64,
    misfits: u64,
    /// The lines that fit, and those of them that have given a key.
    fitting: u64,
    keyed: u64,
    /// The next warning, until it is taken.
    warning: Option<String>,
    misfit_warnings: MessageLimit,
    /// Stack traces must not hide a wrong clock.
    time_warnings: MessageLimit,
}

impl Lines {
    /// `effect` completes "such lines are sent anyway".
    fn add_misfit(&mut self, why: &str, effect: &str) {
        self.misfits += 1;
        if self.misfit_warnings.admit(message_time()) {
            self.warning = Some(format!("{why}; such lines are sent anyway, {effect}"));
        }
    }

    fn add_missing_time(&mut self, why: &str, now_ms: i64) {
        let (effect, waited_ms) = (self.time.describe(), self.time.waited.ms());
        self.add_misfit(why, effect);
        // The wall clock also runs while the machine is suspended.
        if waited_ms >= LONG_WAIT_MS && (now_ms - self.long_wait_warned_ms).abs() >= LONG_WAIT_MS {
            self.long_wait_warned_ms = now_ms;
            let waited = print_duration(duration_of_ms(waited_ms));
            self.warning = Some(format!(
                "{why}; no line has had a time for {waited}; such lines are sent anyway, {effect}"
            ));
        }
    }

    pub(super) fn add_rejected_times(&mut self, count: u64, why: &str) {
        self.misfits += count;
        if self.time_warnings.admit(message_time()) {
            self.warning =
                Some(format!("{why}; such lines are sent anyway, {}; {ZONE_REMEDY}", self.time.describe()));
        }
    }

    pub(in crate::produce) fn take_warning(&mut self) -> Option<String> {
        self.warning.take()
    }

    pub(in crate::produce) fn summary(&self, fields: &Fields) -> impl Iterator<Item = String> + use<> {
        let lacking = if fields.timestamp.is_some() { "time" } else { "key" };
        let misfits = (self.misfits > 1)
            .then(|| format!("{} did not fit, or had no {lacking}", plural(self.misfits, "line")));
        let key = fields.key.as_ref().filter(|_| fields.has_format && self.fitting > 0 && self.keyed == 0);
        misfits.into_iter().chain(key.map(|field| format!("'{}' is null for every line", field.given)))
    }
}

#[derive(Debug)]
struct Field {
    /// The flag and its value, for messages.
    given: String,
    query: Query,
}

/// Why a record lacks a field.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::produce) enum FieldError {
    OfRecord(String),
    /// Other records would fail too.
    OfQuery(String),
}

impl Field {
    fn new(flag: &str, text: &str, lines: Option<&LineFormat>, as_json: bool) -> anyhow::Result<Self> {
        let given = format!("{flag} {text}");
        let mut query = compile_query(flag, text, lines)?;
        if as_json {
            query = compile_query(flag, &format!("first({text}\n) | values | tojson"), lines)?;
        }
        Ok(Self { given, query })
    }

    fn find(&self, value: Option<&[u8]>, context: TimeContext) -> Result<Option<Vec<u8>>, FieldError> {
        self.query.find(value, context).map_err(|error: QueryError| {
            if error == QueryError::Misfit {
                FieldError::OfRecord("the line does not fit '--parse'".to_owned())
            } else if error.is_of_record() {
                FieldError::OfRecord(format!("'{}': {error}", self.given))
            } else {
                FieldError::OfQuery(format!("'{}': {error}", self.given))
            }
        })
    }
}

impl Fields {
    pub(in crate::produce) fn new(args: &Args) -> anyhow::Result<Self> {
        let (key, timestamp) = (args.key_field.as_deref(), args.timestamp_field.as_deref());
        let lines = args.lines.format()?;
        if let Some(lines) = &lines
            && key.or(timestamp).is_none()
        {
            warn_directly(format_args!(
                "'{lines}' has no effect without '--key-field' or '--timestamp-field', since each record is the line as it is"
            ));
        }
        // A key that is serialized with a schema keeps the quotes of a string.
        let key_is_json = args.key_schema.is_some();
        let keeps_lines = args.keeps_lines()?;
        Ok(Self {
            key: key.map(|text| Field::new("--key-field", text, lines.as_ref(), key_is_json)).transpose()?,
            timestamp: timestamp
                .map(|text| Field::new("--timestamp-field", text, lines.as_ref(), false))
                .transpose()?,
            empty_is_null: args.null,
            has_format: lines.is_some(),
            keeps_lines,
            replaces_times: keeps_lines && timestamp.is_some() && !args.is_all_or_nothing(),
        })
    }

    pub(in crate::produce) fn is_empty(&self) -> bool {
        self.key.is_none() && self.timestamp.is_none()
    }

    pub(super) fn keeps_lines(&self) -> bool {
        self.keeps_lines && !self.is_empty()
    }

    pub(in crate::produce) fn replaces_times(&self) -> bool {
        self.replaces_times
    }

    /// Whether the record is a blank line from which a key was to be taken. A compacted topic cannot take that, and
    /// does not miss it.
    pub(in crate::produce) fn is_keyless_blank(&self, record: &InputRecord<'_>, fixed: &Fixed) -> bool {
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
    pub(in crate::produce) fn fill(
        &self,
        record: &mut InputRecord<'_>,
        fixed: &Fixed,
        now_ms: i64,
        lines: &mut Lines,
        mut check_time: impl FnMut(i64) -> Result<(), String>,
    ) -> Result<(), FieldError> {
        let context = TimeContext { now_ms, previous_ms: lines.time.last_ms };
        let own_ms = record.timestamp_ms;
        let no_key = self.tolerate(self.fill_key(record, fixed, context))?;
        let no_time = self.tolerate(self.fill_time(record, fixed, context))?;
        let rejection =
            record.timestamp_ms.and_then(|time_ms| self.replaces_times.then(|| check_time(time_ms))?.err());
        if no_time.is_some() || rejection.is_some() {
            record.timestamp_ms = own_ms.filter(|time_ms| check_time(*time_ms).is_ok());
        }
        if let Some(time_ms) = record.timestamp_ms {
            lines.time = LineTime::at(time_ms);
        } else if no_time.is_some() || rejection.is_some() {
            record.timestamp_ms =
                lines.time.estimate_ms(now_ms).filter(|time_ms| check_time(*time_ms).is_ok());
        }
        match (rejection, no_time, no_key) {
            (Some(why), ..) => lines.add_rejected_times(1, &why),
            (None, None, None) => lines.fitting += 1,
            _ if !self.has_format && is_blank(record) => {}
            (_, Some(why), _) => lines.add_missing_time(&why, now_ms),
            (.., Some(why)) => lines.add_misfit(&why, "without a key of their own, if the topic allows that"),
        }
        lines.keyed += u64::from(record.key.is_some());
        Ok(())
    }

    /// Whether the record has a time of its own, or in its field.
    pub(in crate::produce) fn has_time(
        &self,
        record: &mut InputRecord<'_>,
        fixed: &Fixed,
        now_ms: i64,
    ) -> bool {
        // `Self::fill` reports the error.
        let _ = self.fill_time(record, fixed, now_ms.into());
        record.timestamp_ms.is_some()
    }

    /// Turns the error of a line that is kept into the reason for a warning.
    fn tolerate(&self, filled: Result<(), FieldError>) -> Result<Option<String>, FieldError> {
        match filled {
            Err(FieldError::OfRecord(why)) if self.keeps_lines => Ok(Some(why)),
            Err(FieldError::OfRecord(why)) => Err(FieldError::OfRecord(format!("{why}; {PARSE_REMEDY}"))),
            filled => filled.map(|()| None),
        }
    }

    fn fill_key(
        &self,
        record: &mut InputRecord<'_>,
        fixed: &Fixed,
        context: TimeContext,
    ) -> Result<(), FieldError> {
        let Some(field) = &self.key else { return Ok(()) };
        match self.find(field, record, context)? {
            Some(key) => record.key = (!(self.empty_is_null && key.is_empty())).then_some(Cow::Owned(key)),
            None if record.key.is_some() || fixed.has_key || self.has_format => {}
            None => return Err(self.missing(field, record, "-k")),
        }
        Ok(())
    }

    fn fill_time(
        &self,
        record: &mut InputRecord<'_>,
        fixed: &Fixed,
        context: TimeContext,
    ) -> Result<(), FieldError> {
        let Some(field) = &self.timestamp else { return Ok(()) };
        match self.find(field, record, context)? {
            Some(text) => {
                let text = String::from_utf8_lossy(&text);
                let time = zones::utc_parser().parse(&text, context).filter(|time| time.ms >= 0);
                let time = time.ok_or_else(|| not_a_time(field, &text))?;
                zones::warn_of_utc(&text, time);
                record.timestamp_ms = Some(time.ms);
            }
            None if self.has_format => {
                return Err(FieldError::OfRecord(format!("'{}' finds nothing", field.given)));
            }
            None if record.timestamp_ms.or(fixed.timestamp_ms).is_some() => {}
            None => return Err(self.missing(field, record, "--timestamp")),
        }
        Ok(())
    }

    /// As under `--parse json`, a kept record that has a stack trace after its JSON has the fields of its first line.
    fn find(
        &self,
        field: &Field,
        record: &InputRecord<'_>,
        context: TimeContext,
    ) -> Result<Option<Vec<u8>>, FieldError> {
        let value = record.value.as_deref();
        match field.find(value, context)? {
            None if self.keeps_lines && !self.has_format => {
                field.find(value.and_then(|value| Some(&value[..memchr::memchr(b'\n', value)?])), context)
            }
            found => Ok(found),
        }
    }

    fn missing(&self, field: &Field, record: &InputRecord<'_>, default_flag: &str) -> FieldError {
        let is_json = |value| serde_json::from_slice::<serde::de::IgnoredAny>(value).is_ok();
        let why = match record.value.as_deref().is_some_and(is_json) {
            true if self.keeps_lines => "the field is missing or null".to_owned(),
            true => format!("the field is missing or null; {default_flag} sets a default"),
            false => "the value is not JSON; '-R' and '--parse' read lines of text".to_owned(),
        };
        FieldError::OfRecord(format!("'{}': {why}", field.given))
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

fn not_a_time(field: &Field, text: &str) -> FieldError {
    let start: String = text.chars().take(QUOTED_CHARS_MAX).collect();
    let is_abbreviation =
        |word: &&str| (3..=5).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_uppercase());
    let remedy = match start.split(' ').skip(1).find(is_abbreviation) {
        Some(zone) if !matches!(zone, "UTC" | "GMT") => {
            format!("{zone} can be read only in a zone that uses it, and {ZONE_REMEDY}")
        }
        _ => {
            "expected ISO 8601, RFC 2822, or a number of seconds, milliseconds, microseconds or nanoseconds; \
              '.FIELD | strptime(\"%d.%m.%Y\") | strftime(\"%F %T\")' reads other forms"
                .to_owned()
        }
    };
    FieldError::OfRecord(format!("'{}': {start:?} is not a time since 1970; {remedy}", field.given))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_for_a_schema_is_json() {
        let field = Field::new("--key-field", ".user # a comment", None, true).unwrap();
        assert_eq!(field.find(Some(br#"{"user":"a"}"#), 0.into()), Ok(Some(br#""a""#.to_vec())));
        assert_eq!(field.find(Some(b"{}"), 0.into()), Ok(None));
    }
}

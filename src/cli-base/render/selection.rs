//! Which records are printed: `--grep`, `--where`, time ranges, and the key of `get`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Once;

use klamm_client::Required;
use klamm_query::QueryError;
use klamm_record::RecordRef;
use regex::bytes::Regex;

use super::{Conditions, LogRecord, required};
use crate::format::highlight::Highlighter;
use crate::output::warn_directly;
use crate::schemas::{Decoded, Side};

#[derive(Default, Clone)]
pub struct Selection {
    /// Selects only the records with this key. The sink tests it first, so that no other record's value is decoded.
    pub key: Option<Vec<u8>>,
    /// Selects only the records at these offsets, which are sorted, of each partition. Tested like the key.
    pub offsets: Option<BTreeMap<i32, Vec<i64>>>,
    pub filters: Vec<Filter>,
    pub conditions: Conditions,
}

impl Selection {
    /// Whether there is a filter or a condition.
    #[inline]
    pub fn tests_content(&self) -> bool {
        !(self.filters.is_empty() && self.conditions.is_empty())
    }

    /// Whether a pattern is sought in this side of a record.
    pub fn searches(&self, side: Side) -> bool {
        self.filters.iter().any(|filter| match filter {
            Filter::Matches { what: Field::Key, .. } => side == Side::Key,
            Filter::Matches { what: Field::Value, .. } => side == Side::Value,
            _ => false,
        })
    }

    /// The timestamps that can be selected, unless those are all.
    pub fn times_ms(&self) -> Option<Range<i64>> {
        self.filters.iter().find_map(|filter| match filter {
            Filter::Timestamp(window) => Some(window.clone()),
            Filter::Matches { .. } => None,
        })
    }

    /// What every selected record contains, before it is decoded with a schema.
    pub fn required(&self) -> Option<Required> {
        required::bytes(self.patterns(|field| !matches!(field, Field::Topic)))
            .or_else(|| required::pattern(self.patterns(|field| matches!(field, Field::Value))))
            .or_else(|| self.conditions.required())
    }

    /// What the value of every selected record contains.
    pub fn required_in_value(&self) -> Option<Required> {
        let patterns = || self.patterns(|field| matches!(field, Field::Value));
        required::bytes(patterns()).or_else(|| required::pattern(patterns()))
    }

    /// Highlights what the filters find.
    pub fn highlighter(&self) -> Highlighter {
        Highlighter {
            key_patterns: self.patterns(|field| matches!(field, Field::Key)).cloned().collect(),
            value_patterns: self.patterns(|field| matches!(field, Field::Value)).cloned().collect(),
            header_key_patterns: self.patterns(|field| matches!(field, Field::HeaderKey)).cloned().collect(),
            header_value_patterns: self.filters.iter().filter_map(Filter::header_value_pattern).collect(),
            keeps_colors: false,
        }
    }

    /// The patterns that must be found in those fields.
    fn patterns(&self, is_wanted: fn(&Field) -> bool) -> impl Iterator<Item = &Regex> {
        self.filters.iter().filter_map(move |filter| match filter {
            Filter::Matches { is_negated: false, what, pattern, .. } if is_wanted(what) => Some(pattern),
            _ => None,
        })
    }

    /// Whether a filter or a condition on the place, the time or the headers rejects the record. Those need no decoding.
    pub fn rejects_metadata(&self, in_log: LogRecord<'_>) -> bool {
        let LogRecord { topic, record, .. } = in_log;
        let reads_content =
            |filter: &Filter| matches!(filter, Filter::Matches { what: Field::Key | Field::Value, .. });
        self.filters.iter().any(|filter| !reads_content(filter) && !filter.holds(topic, record))
            || self.conditions.rejects_metadata(in_log)
    }

    /// Whether a filter on the key rejects the record.
    pub fn rejects_key(&self, LogRecord { topic, record, .. }: LogRecord<'_>, decoded: &Decoded) -> bool {
        let reads_key = |filter: &Filter| matches!(filter, Filter::Matches { what: Field::Key, .. });
        self.filters.iter().any(|filter| reads_key(filter) && !filter.holds(topic, &decoded.over(record)))
    }

    /// Whether all filters hold, whatever the conditions say.
    #[inline]
    pub fn matches_filters(&self, topic: &str, record: &RecordRef<'_>) -> bool {
        self.filters.iter().all(|filter| filter.holds(topic, record))
    }

    /// Whether all filters and conditions hold.
    pub fn has_content(&mut self, in_log: LogRecord<'_>, decoded: &Decoded) -> Result<bool, QueryError> {
        let LogRecord { topic, record, .. } = in_log;
        Ok(self.matches_filters(topic, &decoded.over(record)) && self.conditions.holds(in_log, decoded)?)
    }

    /// Like [`Self::has_content`], but a pattern may also match the bytes as they are stored, which a schema escapes or encodes.
    pub fn has_stored_content(
        &mut self,
        in_log: LogRecord<'_>,
        decoded: &Decoded,
    ) -> Result<bool, QueryError> {
        let LogRecord { topic, record, .. } = in_log;
        let holds = |filter: &Filter| {
            let is_sought = matches!(filter, Filter::Matches { is_negated: false, .. });
            filter.holds(topic, &decoded.over(record)) || (is_sought && filter.holds(topic, record))
        };
        Ok(self.filters.iter().all(holds) && self.conditions.holds(in_log, decoded)?)
    }
}

/// A condition on a record. A record is printed only if it matches all filters.
#[derive(Debug, Clone)]
pub enum Filter {
    Matches {
        is_negated: bool,
        what: Field,
        pattern: Regex,
        /// Set if the pattern has `^` or `$`: the same pattern, in which they match at each line.
        by_line: Option<Regex>,
    },
    Timestamp(Range<i64>),
}

#[derive(Debug, Clone)]
pub enum Field {
    Key,
    Value,
    HeaderKey,
    HeaderValue,
    /// The values of the headers of this name.
    Header(String),
    Topic,
}

#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub struct PatternFlags {
    /// Let --grep match upper and lower case alike
    #[arg(short, long, requires = "grep", overrides_with = "ignore_case")]
    ignore_case: bool,

    /// Only records that --grep does not match. With several patterns, those that match none
    #[arg(short = 'v', long, requires = "grep", overrides_with = "invert_match")]
    invert_match: bool,

    /// Take the pattern of --grep as plain text. It is sought in the value, and has no prefixes such as ! and k:
    #[arg(long, requires = "grep")]
    fixed_strings: bool,
}

impl PatternFlags {
    /// For a command that has only `--fixed-strings`.
    pub fn with_fixed_strings(fixed_strings: bool) -> Self {
        Self { fixed_strings, ..Self::default() }
    }
}

/// `pattern` is `text` without its prefixes.
fn invalid_pattern(text: &str, pattern: &str, error: &regex::Error) -> String {
    let regex::Error::Syntax(report) = error else { return format!("{text:?}: {error}") };
    // The lines before the reason repeat the pattern.
    let why = report.rsplit("\nerror: ").next().unwrap_or(report);
    let remedy = if text == pattern {
        "'--fixed-strings' searches for it as plain text"
    } else {
        "write a backslash before punctuation that stands for itself"
    };
    format!("{text:?} is not a regular expression: {why}; {remedy}")
}

impl Filter {
    /// Parses `[!][k:|v:|hk:|hv:|h:NAME=|t:]PATTERN`. Without a prefix, the pattern applies to the value.
    pub fn parse(text: &str) -> Result<Self, String> {
        Self::parse_with(text, PatternFlags::default())
    }

    pub fn parse_with(text: &str, flags: PatternFlags) -> Result<Self, String> {
        let escaped = flags.fixed_strings.then(|| format!("v:{}", regex::escape(text)));
        let whole = escaped.as_deref().unwrap_or(text);
        let rest = whole.strip_prefix('!').unwrap_or(whole);
        let is_negated = whole.starts_with('!') != flags.invert_match;
        let (what, pattern) = match rest.split_once(':') {
            Some(("k", pattern)) => (Field::Key, pattern),
            Some(("v", pattern)) => (Field::Value, pattern),
            Some(("hk", pattern)) => (Field::HeaderKey, pattern),
            Some(("hv", pattern)) => (Field::HeaderValue, pattern),
            Some(("t", pattern)) => (Field::Topic, pattern),
            Some(("h", named)) => {
                let (name, pattern) =
                    named.split_once('=').ok_or_else(|| format!("{text:?}: expected h:NAME=PATTERN"))?;
                (Field::Header(name.to_owned()), pattern)
            }
            _ => (Field::Value, rest),
        };
        let has_anchor = pattern.starts_with('^') || pattern.ends_with('$');
        let case = if flags.ignore_case { "(?i)" } else { "" };
        let pattern = Regex::new(&format!("{case}{pattern}"))
            .map_err(|error| invalid_pattern(text, pattern, &error))?;
        let by_line =
            (has_anchor && !is_negated).then(|| Regex::new(&format!("(?m){pattern}")).ok()).flatten();
        Ok(Self::Matches { is_negated, what, pattern, by_line })
    }

    fn header_value_pattern(&self) -> Option<(Option<String>, Regex)> {
        let Self::Matches { is_negated: false, what, pattern, .. } = self else { return None };
        match what {
            Field::HeaderValue => Some((None, pattern.clone())),
            Field::Header(key) => Some((Some(key.clone()), pattern.clone())),
            _ => None,
        }
    }

    fn holds(&self, topic: &str, record: &RecordRef<'_>) -> bool {
        let (is_negated, what, pattern, by_line) = match self {
            Self::Matches { is_negated, what, pattern, by_line } => (*is_negated, what, pattern, by_line),
            Self::Timestamp(window) => return window.contains(&record.timestamp_ms),
        };
        let matches = |bytes: &[u8]| pattern.is_match(bytes);
        let found = match what {
            Field::Key => record.key.is_some_and(matches),
            Field::Value => record.value.is_some_and(matches),
            Field::HeaderKey => record.headers.iter().any(|header| matches(header.key)),
            Field::HeaderValue => record.headers.iter().any(|header| header.value.is_some_and(matches)),
            Field::Header(name) => record
                .headers
                .iter()
                .any(|header| header.key == name.as_bytes() && header.value.is_some_and(matches)),
            Field::Topic => matches(topic.as_bytes()),
        };
        if !found && let (Field::Value, Some(by_line), Some(value)) = (what, by_line, record.value) {
            warn_of_inner_line(by_line, value);
        }
        found != is_negated
    }
}

/// Says once that a pattern has missed a record in which grep would find a line, as in a stack trace.
fn warn_of_inner_line(by_line: &Regex, value: &[u8]) {
    static WARNED: Once = Once::new();
    if !WARNED.is_completed() && memchr::memchr(b'\n', value).is_some() && by_line.is_match(value) {
        WARNED.call_once(|| {
            warn_directly(format_args!(
                "'--grep' has left out a record of several lines, because ^ and $ match only at the ends of a record; \
                 '{by_line}' matches at each line"
            ));
        });
    }
}

#[cfg(test)]
mod tests {
    use klamm_record::{BatchBuilder, BatchRef, Compression, DecompressionLimits, HeaderRef, Scratch};

    use super::*;

    fn holds(text: &str) -> bool {
        let mut builder = BatchBuilder::new(Compression::NONE);
        let header = HeaderRef { key: b"source", value: Some(b"web") };
        builder.append(1, Some(b"user-7"), Some(b"paid 12\xff"), [header]);
        let bytes = builder.build().unwrap();
        let mut scratch = Scratch::new();
        let batch = BatchRef::first(&bytes).unwrap();
        let mut records = batch.records(&DecompressionLimits::default(), &mut scratch).unwrap();
        Filter::parse(text).unwrap().holds("orders", &records.next().unwrap().unwrap())
    }

    #[test]
    fn each_part_of_a_record_can_be_matched() {
        for yes in [
            "paid",
            "v:^paid",
            "k:user-\\d",
            "hk:sour",
            "hv:web",
            "h:source=w.b",
            "t:^orders$",
            "!refund",
            "!k:x",
        ] {
            assert!(holds(yes), "{yes}");
        }
        for no in ["user", "!paid", "k:^\\d", "h:source=app", "h:other=web", "t:x"] {
            assert!(!holds(no), "{no}");
        }
    }

    #[test]
    fn only_what_every_match_has_is_required() {
        for (text, required) in [
            ("^error.*disk", Some("error")),
            ("k:user-(1|2)", Some("user-")),
            ("time(out)?", Some("time")),
            ("error|warn", Some("(?:(?:error)|(?:warn))")),
            ("(?i)\\boom.*x", Some("(?:[Oo][Oo][Mm])")),
            ("(?:error|warn)(?:[0-9]{3})?:", None),
            ("a+|warn", None),
            ("(error)?", None),
            ("!error", None),
            ("t:orders", None),
        ] {
            let selection = Selection { filters: vec![Filter::parse(text).unwrap()], ..Selection::default() };
            let found = selection.required().map(|found| match found {
                Required::Bytes(finder) => String::from_utf8(finder.needle().to_vec()).unwrap(),
                Required::Pattern(pattern) => pattern.to_string(),
                Required::ValueUnless(_) => "a test".to_owned(),
            });
            assert_eq!(found.as_deref(), required, "{text}");
        }
    }

    #[test]
    fn invalid_patterns_are_named_in_the_error() {
        for bad in ["(", "k:[", "h:source"] {
            assert!(Filter::parse(bad).unwrap_err().contains(bad), "{bad}");
        }
    }
}

//! `-R` and `--parse`: presents a line of text to a query as JSON.

mod combined;
mod logfmt;
mod syslog;

use std::fmt;
use std::ops::Range;

use klamm_json::{is_plain_number, scan, write_bytes};
use regex::bytes::Regex;

use crate::DEPTH_MAX;
use crate::times::{LocalZone, TimeContext};

const MONTHS: [&[u8; 3]; 12] =
    [b"Jan", b"Feb", b"Mar", b"Apr", b"May", b"Jun", b"Jul", b"Aug", b"Sep", b"Oct", b"Nov", b"Dec"];

/// How a line of a log is read.
#[derive(Debug, Clone)]
pub enum LineFormat {
    /// As one string.
    Raw,
    /// JSON objects or arrays, between which other lines are expected.
    Json,
    Combined,
    /// With the zone of times that name none.
    Syslog(LocalZone),
    Logfmt,
    /// Its named groups are the fields.
    Pattern(Regex),
}

/// The lines of a value that no field has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnseenLines {
    /// The number of lines before the first of them.
    pub lines_before: u64,
    /// Without blank ones.
    pub count: u64,
}

impl UnseenLines {
    /// The lines of `value` that have no byte in `seen`, unless all are blank.
    pub fn outside(value: &[u8], seen: Range<usize>) -> Option<Self> {
        let mut unseen = None;
        let mut end = 0;
        for (lines_before, line) in (0..).zip(value.split_inclusive(|byte| *byte == b'\n')) {
            let start = end;
            end += line.len();
            if (end <= seen.start || start >= seen.end) && !line.trim_ascii().is_empty() {
                unseen.get_or_insert(Self { lines_before, count: 0 }).count += 1;
            }
        }
        unseen
    }
}

impl LineFormat {
    /// The argument of `--parse`.
    pub fn parse(text: &str, zone: LocalZone) -> Result<Self, String> {
        const EXPECTED: &str = r"expected json, combined, syslog, logfmt, or a regular expression with named groups, such as '(?<ms>\d+) ms'";
        match text {
            "json" => Ok(Self::Json),
            "combined" | "common" => Ok(Self::Combined),
            "syslog" => Ok(Self::Syslog(zone)),
            "logfmt" => Ok(Self::Logfmt),
            _ => {
                let pattern = Regex::new(text).map_err(|error| error.to_string())?;
                let has_names = pattern.capture_names().flatten().next().is_some();
                has_names.then_some(Self::Pattern(pattern)).ok_or_else(|| EXPECTED.to_owned())
            }
        }
    }

    /// `None` if they depend on the line.
    pub fn field_names(&self) -> Option<Vec<&str>> {
        match self {
            Self::Combined => Some(combined::FIELDS.to_vec()),
            Self::Syslog(_) => Some(syslog::FIELDS.to_vec()),
            Self::Pattern(pattern) => Some(pattern.capture_names().flatten().collect()),
            Self::Raw | Self::Json | Self::Logfmt => None,
        }
    }

    /// Appends `value` as JSON, with at least the `wanted` fields; by default, with all. Returns false if it does not fit. A
    /// record of several lines, such as one with a stack trace, also fits if its first line does.
    pub fn write_json(
        &self,
        value: &[u8],
        context: TimeContext,
        wanted: Option<&[String]>,
        out: &mut Vec<u8>,
    ) -> bool {
        let start = out.len();
        let fits = self.write_exact_json(value, context, wanted, out);
        if !matches!(self, Self::Json) {
            crate::print::replace_invalid(out, start);
        }
        fits
    }

    /// What [`Self::write_json`] leaves out of a value of several lines that fits.
    #[inline]
    pub fn unseen_lines(&self, value: &[u8], context: TimeContext) -> Option<UnseenLines> {
        if matches!(self, Self::Raw) {
            return None;
        }
        let first_line = &value[..memchr::memchr(b'\n', value)?];
        UnseenLines::outside(value, self.seen_part(value, first_line, context)?)
    }

    /// `None` if that is all of `value`, or if it does not fit.
    fn seen_part(&self, value: &[u8], first_line: &[u8], context: TimeContext) -> Option<Range<usize>> {
        if let Self::Pattern(pattern) = self
            && let Some(found) = pattern.find(without_line_end(value))
        {
            // A final `\s*` also matches the indentation of the next line.
            let length = found.as_bytes().trim_ascii_end().len().max(1);
            return Some(found.start()..found.start() + length);
        }
        let json_of = |text| {
            let mut json = Vec::new();
            self.write_whole(text, context, None, &mut json).then_some(json)
        };
        let of_first_line = json_of(first_line)?;
        // Of further lines, logfmt takes only what looks like a pair.
        let has_all =
            !matches!(self, Self::Logfmt) && json_of(value).is_some_and(|json| json != of_first_line);
        (!has_all).then_some(0..first_line.len())
    }

    /// Like [`Self::write_json`], but keeps the bytes that are not UTF-8.
    pub(crate) fn write_exact_json(
        &self,
        value: &[u8],
        context: TimeContext,
        wanted: Option<&[String]>,
        out: &mut Vec<u8>,
    ) -> bool {
        let start = out.len();
        let mut write = |text| {
            out.truncate(start);
            self.write_whole(text, context, wanted, out)
        };
        write(value) || memchr::memchr(b'\n', value).is_some_and(|end| write(&value[..end]))
    }

    fn write_whole(
        &self,
        line: &[u8],
        context: TimeContext,
        wanted: Option<&[String]>,
        out: &mut Vec<u8>,
    ) -> bool {
        if matches!(self, Self::Raw) {
            write_bytes(line, out);
            return true;
        }
        if matches!(self, Self::Json) {
            out.extend_from_slice(line);
            return matches!(line.trim_ascii_start(), [b'{' | b'[', ..]) && scan::is_valid(line, DEPTH_MAX);
        }
        let start = out.len();
        let fits = self.write_members(line, context, &mut Object { wanted, only: None, out });
        // Each member has begun with a comma.
        match out.get_mut(start) {
            Some(first) => *first = b'{',
            None => out.push(b'{'),
        }
        out.push(b'}');
        fits
    }

    /// Replaces `out` by the exact JSON of one field. Returns false if the line does not fit, or lacks the field.
    #[inline]
    pub(crate) fn write_field(
        &self,
        line: &[u8],
        context: TimeContext,
        name: &str,
        out: &mut Vec<u8>,
    ) -> bool {
        out.clear();
        self.write_members(line, context, &mut Object { wanted: None, only: Some(name.as_bytes()), out })
            && !out.is_empty()
    }

    fn write_members(&self, line: &[u8], context: TimeContext, object: &mut Object<'_>) -> bool {
        let line = without_line_end(line);
        match self {
            Self::Raw | Self::Json => None,
            Self::Combined => combined::parse(line, object),
            Self::Syslog(zone) => syslog::parse(line, *zone, context, object),
            Self::Logfmt => logfmt::parse(line, object),
            Self::Pattern(pattern) => parse_groups(line, pattern, object),
        }
        .is_some()
    }
}

impl fmt::Display for LineFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Raw => "-R",
            Self::Json => "--parse json",
            Self::Combined => "--parse combined",
            Self::Syslog(_) => "--parse syslog",
            Self::Logfmt => "--parse logfmt",
            Self::Pattern(_) => "--parse",
        })
    }
}

#[inline]
fn without_line_end(line: &[u8]) -> &[u8] {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line)
}

fn parse_groups(line: &[u8], pattern: &Regex, object: &mut Object<'_>) -> Option<()> {
    let groups = pattern.captures(line)?;
    for (name, group) in pattern.capture_names().zip(groups.iter()) {
        if let Some(out) = name.and_then(|name| object.member(name.as_bytes())) {
            write_value(group.map(|group| group.as_bytes()), out);
        }
    }
    Some(())
}

/// The members that are being written.
struct Object<'a> {
    wanted: Option<&'a [String]>,
    /// The one whose value is written by itself.
    only: Option<&'a [u8]>,
    out: &'a mut Vec<u8>,
}

impl Object<'_> {
    /// Inlined, so that a name is compared as a constant.
    #[inline(always)]
    fn wants(&self, name: &[u8]) -> bool {
        match self.only {
            Some(only) => only == name,
            None => self.wanted.is_none_or(|wanted| wanted.iter().any(|it| it.as_bytes() == name)),
        }
    }

    /// Begins a member, if it is wanted. The caller appends its value.
    #[inline(always)]
    fn member(&mut self, name: &[u8]) -> Option<&mut Vec<u8>> {
        self.wants(name).then(|| self.begin(name))
    }

    fn begin(&mut self, name: &[u8]) -> &mut Vec<u8> {
        if self.only.is_some() {
            self.out.clear();
        } else {
            self.out.push(b',');
            write_bytes(name, self.out);
            self.out.push(b':');
        }
        self.out
    }

    /// A string, or null.
    #[inline(always)]
    fn text(&mut self, name: &str, text: Option<&[u8]>) {
        match (self.member(name.as_bytes()), text) {
            (Some(out), Some(text)) => write_bytes(text, out),
            (Some(out), None) => out.extend_from_slice(b"null"),
            (None, _) => {}
        }
    }

    /// A number if it looks like one.
    #[inline(always)]
    fn value(&mut self, name: &str, text: Option<&[u8]>) {
        if let Some(out) = self.member(name.as_bytes()) {
            write_value(text, out);
        }
    }
}

fn write_value(text: Option<&[u8]>, out: &mut Vec<u8>) {
    match text {
        None => out.extend_from_slice(b"null"),
        Some(number) if is_plain_number(number) => out.extend_from_slice(number),
        Some(text) => write_bytes(text, out),
    }
}

/// Logs write a dash for what they do not know.
fn known(field: &[u8]) -> Option<&[u8]> {
    (field != b"-").then_some(field)
}

/// The text up to the next space, and what follows that.
#[inline]
fn word(text: &[u8]) -> (&[u8], &[u8]) {
    match text.iter().position(|byte| *byte == b' ') {
        Some(at) => (&text[..at], &text[at + 1..]),
        None => (text, &[]),
    }
}

/// What is between the quotes at the start of `text`, still escaped, and what follows them.
#[inline]
fn quoted(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let text = text.strip_prefix(b"\"")?;
    let mut from = 0;
    loop {
        let at = from + memchr::memchr2(b'"', b'\\', text.get(from..)?)?;
        if text[at] == b'"' {
            return Some((&text[..at], &text[at + 1..]));
        }
        from = at + 2;
    }
}

#[inline]
fn is_digits(text: &[u8]) -> bool {
    !text.is_empty() && text.iter().all(u8::is_ascii_digit)
}

/// From 1.
fn month(name: &[u8]) -> Option<i8> {
    MONTHS.iter().zip(1..).find(|(known, _)| **known == name).map(|(_, number)| number)
}

#[cfg(test)]
mod tests {
    use jiff::tz::{TimeZone, offset};

    use super::*;

    static ZONE: TimeZone = TimeZone::fixed(offset(1));
    /// 2026-01-02T00:00:00Z.
    const NOW_MS: i64 = 1_767_312_000_000;

    pub(super) fn json(format: &str, line: &str) -> Option<String> {
        let format = LineFormat::parse(format, || &ZONE).unwrap();
        let mut out = Vec::new();
        format
            .write_json(line.as_bytes(), NOW_MS.into(), None, &mut out)
            .then(|| String::from_utf8(out).unwrap())
    }

    #[test]
    fn named_groups_are_fields() {
        let pattern = r"^(?<id>\w+) (took )?(?P<ms>[\d.]+)(?<unit>ms)?$";
        assert_eq!(json(pattern, "007 took 1.50\r").unwrap(), r#"{"id":"007","ms":1.50,"unit":null}"#);
        assert_eq!(json(pattern, "other text"), None);
        assert!(LineFormat::parse("nginx", || &ZONE).unwrap_err().contains("combined"));
    }

    #[test]
    fn a_record_with_a_stack_trace_fits_by_its_first_line() {
        for (format, line, fields) in [
            (r"^(?<level>\w+) (?<msg>.*)$", "ERROR failed", r#"{"level":"ERROR","msg":"failed"}"#),
            (r"(?s)^\w+ (?<msg>.*)$", "ERROR failed", r#"{"msg":"failed\n\tat Main.run"}"#),
            ("logfmt", "at=error msg=failed", r#"{"at":"error","msg":"failed"}"#),
            ("json", r#"{"a":1}"#, r#"{"a":1}"#),
        ] {
            assert_eq!(json(format, &format!("{line}\n\tat Main.run")).unwrap(), fields);
        }
        for line in ["panic: nil map", "", "42", "[signal SIGSEGV]", r#"{"a":"#] {
            assert_eq!(json("json", line), None, "{line}");
        }
    }

    #[test]
    fn any_beginning_of_a_line_gives_json_or_does_not_fit() {
        for (format, line) in [
            (
                "combined",
                r#"::1 - a b [01/Jan/2026:09:30:00 +0100] "GET /\"\x41 HTTP/1.1" 200 5 "-" "b\\" 0.1"#,
            ),
            ("syslog", r#"<165>1 2026-01-01T09:30:00Z h app 7 ID [a@1 k="v\]" k="w"][b] text"#),
            ("syslog", "<13>Jan  1 09:30:00 h app[7]: text"),
            ("logfmt", r#"a=1 b="x \"y\" \u00e4" c d= "#),
        ] {
            for text in (0..=line.len()).filter_map(|length| json(format, &line[..length])) {
                assert!(scan::is_valid(text.as_bytes(), 4), "{text}");
            }
        }
    }
}

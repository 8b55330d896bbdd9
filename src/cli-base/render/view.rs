//! The format for terminals: local time, partition and offset, key, the value with highlighted JSON, and headers.
//!
//! A record begins a line. By default no text is cut off: the terminal wraps long lines, so that they can be copied and
//! searched. The further lines of a value are indented, so that they cannot pass for records.

use std::io::Write as _;
use std::ops::Range;
use std::sync::Arc;

use anstyle::{Ansi256Color, Style};
use clap::ColorChoice;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use klamm_record::HeaderRef;
use klamm_types::{Clock, SystemClock, TopicPartition};
use serde::de::IgnoredAny;
use unicode_width::{UnicodeWidthChar as _, UnicodeWidthStr as _};

use super::binary_advice::BinaryAdvice;
use crate::format::RecordView;
use crate::format::highlight::{Highlighter, Matches};
use crate::format::terminal::{escape_json, escape_text, is_binary};

// The 16 basic colors depend on the theme, and each is illegible on some common background. These have a contrast of
// at least 3.8 to 1 against both black and white.
const GRAY: Style = Ansi256Color(243).on_default();
const BLUE: Style = Ansi256Color(32).on_default();
const GREEN: Style = Ansi256Color(28).on_default();
const ORANGE: Style = Ansi256Color(166).on_default();
const PURPLE: Style = Ansi256Color(133).on_default();
const TEAL: Style = Ansi256Color(30).on_default();
/// Each partition has one of these.
const PARTITION_STYLES: [Style; 5] = [TEAL, PURPLE, ORANGE, BLUE, GREEN];
const KEY: Style = Style::new().bold();

/// A longer key does not widen the column.
const KEY_COLUMNS_MAX: usize = 16;
/// Deeper values are indented no further, so that the output grows no faster than the value.
const INDENTED_DEPTH_MAX: usize = 40;
/// Binary data up to the size of a SHA-256 hash is shown whole, and longer data by its first bytes.
const WHOLE_BINARY_BYTES_MAX: usize = 32;
const BINARY_START_BYTES: usize = 8;
const CONTINUATION: &[u8] = b"\n  ";

/// How a value is shown that may not fit its line.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LongValues {
    #[default]
    Whole,
    /// Each record takes one line of this many columns.
    Cut(usize),
    /// Each member or element of JSON has a line, and so has each header.
    Indented,
}

#[derive(Clone)]
pub struct View {
    pub long_values: LongValues,
    /// Scripts rely on getting each value whole, and nothing after it.
    pub is_piped: bool,
    pub binary_advice: BinaryAdvice,
    clock: Arc<dyn Clock>,
    zone: TimeZone,
    has_colors: bool,
    shows_topic: bool,
    /// The columns are as wide as their widest entry so far.
    position_columns: usize,
    key_columns: usize,
}

/// Whether a terminal gets colors.
pub fn has_colors(color: ColorChoice) -> bool {
    let variable = |name| std::env::var_os(name).unwrap_or_default();
    match color {
        ColorChoice::Auto => variable("NO_COLOR").is_empty() && variable("TERM") != "dumb",
        choice => choice == ColorChoice::Always,
    }
}

impl View {
    /// The end offsets of the partitions determine the width of the offsets.
    pub fn new<'a>(
        ends: impl IntoIterator<Item = (&'a TopicPartition, i64)>,
        shows_topic: bool,
        color: ColorChoice,
    ) -> Self {
        let mut view = Self {
            long_values: LongValues::Whole,
            is_piped: false,
            binary_advice: BinaryAdvice::Off,
            clock: SystemClock::new(),
            zone: crate::zones::local().clone(),
            has_colors: has_colors(color),
            shows_topic,
            position_columns: 0,
            key_columns: 0,
        };
        for (partition, end) in ends {
            let position = view.position(partition.topic.as_str(), partition.partition, (end - 1).max(0));
            view.position_columns = view.position_columns.max(position.len());
        }
        view
    }

    pub(super) fn write(&mut self, record: &RecordView<'_>, highlighter: &Highlighter, out: &mut Vec<u8>) {
        self.binary_advice.observe(record);
        self.write_at(self.clock.now_ms(), record, highlighter, out);
    }

    fn position(&self, topic: &str, partition: i32, offset: i64) -> String {
        if self.shows_topic {
            format!("{topic}:{partition}@{offset}")
        } else {
            format!("{partition}@{offset}")
        }
    }

    fn write_at(
        &mut self,
        now_ms: i64,
        record: &RecordView<'_>,
        highlighter: &Highlighter,
        out: &mut Vec<u8>,
    ) {
        let start = out.len();
        self.write_columns(now_ms, record, highlighter, out);
        let headers = self.headers(&record.headers, highlighter);
        if let LongValues::Cut(columns) = self.long_values {
            let line = out.split_off(start);
            let line = cut_record(&String::from_utf8_lossy(&line), &headers, columns);
            out.extend_from_slice(line.as_bytes());
        } else {
            out.extend_from_slice(headers.as_bytes());
        }
        out.push(b'\n');
    }

    fn write_columns(
        &mut self,
        now_ms: i64,
        record: &RecordView<'_>,
        highlighter: &Highlighter,
        out: &mut Vec<u8>,
    ) {
        let RecordView { topic, partition, offset, .. } = *record;
        self.paint(GRAY, self.time(record.timestamp_ms, now_ms).as_bytes(), out);
        out.push(b' ');
        let position = self.position(topic, partition, offset);
        let shade = topic.bytes().map(usize::from).sum::<usize>() + partition.unsigned_abs() as usize;
        self.paint(PARTITION_STYLES[shade % PARTITION_STYLES.len()], position.as_bytes(), out);
        self.position_columns = self.position_columns.max(position.len());
        pad(self.position_columns - position.len(), out);
        if record.key.is_some() || self.key_columns > 0 {
            let key = record
                .key
                .map(|key| in_one_line(&self.escaped(&Matches::find(&highlighter.key_patterns, key))));
            let (style, key) = key.as_deref().map_or((GRAY, "-"), |key| (KEY, key));
            self.paint(style, key.as_bytes(), out);
            let columns = columns_of(key);
            self.key_columns = self.key_columns.max(columns.clamp(1, KEY_COLUMNS_MAX));
            pad(self.key_columns.saturating_sub(columns), out);
        }
        match record.value {
            None => self.paint(GRAY, b"(tombstone)", out),
            Some(value) if is_json(value) => self.write_json(value.trim_ascii(), highlighter, out),
            Some(value) if self.shortens(value) => {
                out.extend_from_slice(excerpt(&Matches::find(&highlighter.value_patterns, value)).as_bytes());
                self.paint(GRAY, size_note(value).as_bytes(), out);
            }
            Some(value) => {
                let mut shown = Vec::new();
                highlighter.write_value(value.strip_suffix(b"\n").unwrap_or(value), &mut shown);
                write_lines(&shown, out);
            }
        }
    }

    /// Each as `[KEY=VALUE]`, or as `[KEY]` if its value is null, after a space or a line break.
    fn headers(&self, headers: &[HeaderRef<'_>], highlighter: &Highlighter) -> String {
        if self.is_piped {
            return String::new();
        }
        // A line that is cut has the matching headers first, so that they stay visible.
        let is_cut = matches!(self.long_values, LongValues::Cut(_));
        let (mut first, mut others) = (Vec::new(), Vec::new());
        for header in headers {
            let (key, value) = highlighter.find_in_header(header);
            let is_match =
                key.first().is_some() || value.as_ref().is_some_and(|value| value.first().is_some());
            let key = in_one_line(&self.escaped(&key));
            let text = match value {
                Some(value) => format!("[{key}={}]", self.escaped(&value)),
                None => format!("[{key}]"),
            };
            self.write_header(&text, if is_cut && is_match { &mut first } else { &mut others });
        }
        let shown = String::from_utf8_lossy(&[first, others].concat()).into_owned();
        if self.has_colors { shown } else { anstream::adapter::strip_str(&shown).to_string() }
    }

    fn write_header(&self, text: &str, out: &mut Vec<u8>) {
        if self.long_values == LongValues::Indented {
            out.extend_from_slice(CONTINUATION);
            self.paint(GRAY, text.replace('\n', "\n    ").as_bytes(), out);
        } else {
            out.push(b' ');
            self.paint(GRAY, in_one_line(text).as_bytes(), out);
        }
    }

    fn shortens(&self, bytes: &[u8]) -> bool {
        !self.is_piped && bytes.len() > WHOLE_BINARY_BYTES_MAX && is_binary(bytes)
    }

    /// A record's key, or a header's key or value.
    fn escaped(&self, matches: &Matches<'_>) -> String {
        let bytes = matches.text();
        if self.shortens(bytes) {
            excerpt(matches) + &size_note(bytes)
        } else {
            escaped_part(matches, 0..bytes.len())
        }
    }

    /// With the date, unless that is today.
    fn time(&self, timestamp_ms: i64, now_ms: i64) -> String {
        match Timestamp::from_millisecond(timestamp_ms) {
            Ok(time) if timestamp_ms >= 0 => {
                crate::zones::show_recent(&time.to_zoned_datetime(self.zone.clone()), now_ms, "%T%.3f")
            }
            _ => "--:--:--.---".to_owned(),
        }
    }

    /// Writes valid JSON with its own spacing, unless it is to be indented.
    fn write_json(&self, mut json: &[u8], highlighter: &Highlighter, out: &mut Vec<u8>) {
        let matches = Matches::find(&highlighter.value_patterns, json);
        let mut token = Vec::new();
        let mut at = 0;
        let mut depth = 0;
        while let Some(first) = json.first() {
            let is_literal = |byte: &u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
            let length = match first {
                b'"' => string_length(json),
                first if is_literal(first) => json.iter().take_while(|byte| is_literal(byte)).count(),
                _ => 1,
            };
            let rest = &json[length..];
            token.clear();
            matches.write(at..at + length, escape_json, &mut token);
            at += length;
            match first {
                b'"' if rest.trim_ascii_start().starts_with(b":") => {
                    self.paint(BLUE, &token, out);
                }
                b'"' => self.paint(GREEN, &token, out),
                b't' | b'f' | b'n' => self.paint(PURPLE, &token, out),
                b'-' | b'0'..=b'9' => self.paint(ORANGE, &token, out),
                b'\r' => {}
                _ if self.long_values == LongValues::Indented => write_indented(*first, &mut depth, out),
                _ => write_lines(&token, out),
            }
            json = rest;
        }
    }

    fn paint(&self, style: Style, text: &[u8], out: &mut Vec<u8>) {
        let style = if self.has_colors { style } else { Style::new() };
        // Writing to memory cannot fail.
        let _ = write!(out, "{style}");
        out.extend_from_slice(text);
        let _ = write!(out, "{style:#}");
    }
}

/// Writes JSON's punctuation with line breaks, and drops its white space.
fn write_indented(punctuation: u8, depth: &mut usize, out: &mut Vec<u8>) {
    let new_line = |depth: usize, out: &mut Vec<u8>| {
        out.extend_from_slice(CONTINUATION);
        out.resize(out.len() + 2 * depth.min(INDENTED_DEPTH_MAX), b' ');
    };
    match punctuation {
        b'{' | b'[' | b',' => {
            *depth += usize::from(punctuation != b',');
            out.push(punctuation);
            new_line(*depth, out);
        }
        b'}' | b']' => {
            *depth -= 1;
            match out.trim_ascii_end() {
                empty @ [.., b'{' | b'['] => out.truncate(empty.len()),
                _ => new_line(*depth, out),
            }
            out.push(punctuation);
        }
        b':' => out.extend_from_slice(b": "),
        _ => {}
    }
}

fn escaped_part(matches: &Matches<'_>, part: Range<usize>) -> String {
    let mut shown = Vec::new();
    matches.write(part, escape_text, &mut shown);
    String::from_utf8_lossy(&shown).into_owned()
}

/// The start of long binary data, and its first match, with `…` in place of the rest.
fn excerpt(matches: &Matches<'_>) -> String {
    let mut shown = String::new();
    let mut part = 0..BINARY_START_BYTES;
    if let Some(found) = matches.first() {
        if found.start > part.end {
            shown = escaped_part(matches, part.clone()) + "…";
            part.start = found.start;
        }
        part.end = found.end.clamp(part.end, found.start + WHOLE_BINARY_BYTES_MAX);
    }
    let rest = if part.end < matches.text().len() { "…" } else { "" };
    in_one_line(&(shown + &escaped_part(matches, part) + rest))
}

fn size_note(bytes: &[u8]) -> String {
    format!(" ({} bytes)", bytes.len())
}

fn in_one_line(text: &str) -> String {
    text.replace('\n', "\\n").replace('\t', "\\t")
}

/// The width of a text with styles.
fn columns_of(text: &str) -> usize {
    anstream::adapter::strip_str(text).map(str::width).sum()
}

/// Fits a record into one line. Beside a long value, its headers get up to a third of that.
fn cut_record(text: &str, headers: &str, columns: usize) -> String {
    let line = cut_line(text, columns - columns_of(headers).min(columns / 3));
    let columns_left = columns.saturating_sub(columns_of(&line));
    line + &cut_line(headers, columns_left)
}

/// The first line of `text`, with `…` in place of what does not fit `columns`. The escapes of its styles all stay.
fn cut_line(text: &str, columns: usize) -> String {
    let text = text.replace('\t', " ");
    let plain = anstream::adapter::strip_str(&text).to_string();
    if plain.width() <= columns && !plain.contains('\n') {
        return text;
    }
    let mut line = String::new();
    let mut used = 0;
    let mut is_escape = false;
    for character in text.chars() {
        is_escape |= character == '\x1b';
        if !is_escape {
            used += if character == '\n' { columns } else { character.width().unwrap_or(0) };
        }
        line.extend((is_escape || used < columns).then_some(character));
        is_escape &= character != 'm';
    }
    line + "…"
}

/// Fills a column, and separates it from the next.
fn pad(columns: usize, out: &mut Vec<u8>) {
    out.resize(out.len() + columns + 1, b' ');
}

fn write_lines(text: &[u8], out: &mut Vec<u8>) {
    for (number, line) in text.split(|byte| *byte == b'\n').enumerate() {
        out.extend_from_slice(if number == 0 { b"" } else { CONTINUATION });
        out.extend_from_slice(line);
    }
}

/// Only objects and arrays count: a lone number or word is more likely text.
fn is_json(value: &[u8]) -> bool {
    matches!(value.trim_ascii_start().first(), Some(b'{' | b'['))
        && str::from_utf8(value).is_ok_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok())
}

/// The length of the string at the start of `json`, with its quotes.
fn string_length(json: &[u8]) -> usize {
    let mut at = 1;
    while let Some(byte) = json.get(at).filter(|byte| **byte != b'"') {
        at += if *byte == b'\\' { 2 } else { 1 };
    }
    json.len().min(at + 1)
}

#[cfg(test)]
mod tests {
    use jiff::tz::offset;

    use super::*;

    /// 2026-01-01T00:00:00.123Z.
    const NOW_MS: i64 = 1_767_225_600_123;

    fn view(color: ColorChoice) -> View {
        View { zone: TimeZone::fixed(offset(9)), ..View::new([], false, color) }
    }

    fn show(view: &mut View, timestamp_ms: i64, key: Option<&str>, value: Option<&[u8]>) -> String {
        let key = key.map(str::as_bytes);
        let record = RecordView {
            topic: "t",
            partition: 2,
            offset: 7,
            timestamp_ms,
            key,
            value,
            ..RecordView::default()
        };
        let mut out = Vec::new();
        view.write_at(NOW_MS, &record, &Highlighter::default(), &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn columns_line_up_and_records_cannot_control_the_terminal() {
        let view = &mut view(ColorChoice::Never);
        assert_eq!(show(view, NOW_MS, None, Some(b"a\x1b[2J\xff\n")), "09:00:00.123 2@7 a\\x1b[2J\\xff\n");
        assert_eq!(
            show(view, NOW_MS, Some("漢\n"), Some(b"one\ntwo")),
            "09:00:00.123 2@7 漢\\n one\n  two\n"
        );
        assert_eq!(
            show(view, -1, None, Some("[\"\u{9b}\"]".as_bytes())),
            "--:--:--.--- 2@7 -    [\"\\u009b\"]\n"
        );
        assert_eq!(
            show(view, NOW_MS - 86_400_000, Some("k"), None),
            "2025-12-31 09:00:00.123 2@7 k    (tombstone)\n"
        );
    }

    #[test]
    fn long_values_are_cut_or_indented() {
        let view = &mut View { long_values: LongValues::Indented, ..view(ColorChoice::Never) };
        assert_eq!(
            show(view, NOW_MS, None, Some(br#"{"a" :[1, { }],"b":"{"}"#)),
            "09:00:00.123 2@7 {\n    \"a\": [\n      1,\n      {}\n    ],\n    \"b\": \"{\"\n  }\n"
        );
        assert_eq!(cut_line("\x1b[1m漢字m\x1b[0m", 5), "\x1b[1m漢字m\x1b[0m");
        assert_eq!(cut_line("\x1b[1m漢字m\x1b[0m", 4), "\x1b[1m漢\x1b[0m…");
        assert_eq!(cut_line("one\n  two", 40), "one…");
    }

    #[test]
    fn highlighting_adds_nothing_but_colors() {
        let json = r#"{"a\"" : ["x:\\", -1.5e+3, null], "b":{}}"#;
        let shown = show(&mut view(ColorChoice::Always), NOW_MS, None, Some(json.as_bytes()));
        for (style, token) in
            [(BLUE, r#""a\"""#), (GREEN, r#""x:\\""#), (ORANGE, "-1.5e+3"), (PURPLE, "null")]
        {
            assert!(shown.contains(&format!("{style}{token}{style:#}")), "{token} in {shown:?}");
        }
        let plain = regex::Regex::new("\x1b\\[[0-9;]*m").unwrap().replace_all(&shown, "");
        assert_eq!(plain, format!("09:00:00.123 2@7 {json}\n"));
        assert!(is_json(("[".repeat(100_000) + &"]".repeat(100_000)).as_bytes()) && !is_json(b"[INFO] x"));
    }
}

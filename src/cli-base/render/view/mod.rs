//! The format for terminals: local time, partition and offset, key, the value as a line of a log or with highlighted JSON, and
//! headers.
//!
//! A record begins a line. By default no text is cut off: the terminal wraps long lines, so that they can be copied and
//! searched. The further lines of a value are indented, so that they cannot pass for records.

mod cut;
mod event;
mod json;
mod log_line;
mod loggers;
mod paint;
#[cfg(test)]
mod tests;
mod time;

use std::borrow::Cow;
use std::sync::Arc;

use clap::ColorChoice;
use cut::{KEY_COLUMNS_MAX, Parts};
use event::{Content, Event};
use json::Spacing;
use klamm_query::{LineFormat, Printed};
use klamm_record::HeaderRef;
use klamm_types::{Clock, SystemClock, TopicPartition};
use log_line::{Buffers, LogLine};
use paint::{
    BLUE, BOLD, CONTINUATION, GRAY, GREEN, INNER_CONTINUATION, ORANGE, PURPLE, Painter, Style, TEAL,
    indent_from, pad,
};
use time::{LineTimes, TimeColumn};

use super::binary_advice::BinaryAdvice;
use crate::changes::Changes;
use crate::format::highlight::{Highlighter, Matches};
use crate::format::terminal::{escape_line, escape_text, is_binary};
use crate::format::{RecordView, write_decimal};

/// Each partition has one of these.
const PARTITION_STYLES: [Style; 5] = [TEAL, PURPLE, ORANGE, BLUE, GREEN];

/// Binary data up to the size of a SHA-256 hash is shown whole, and longer data by its first bytes.
const WHOLE_BINARY_BYTES_MAX: usize = 32;
const BINARY_START_BYTES: usize = 8;

/// How a value is shown that may not fit its line.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LongValues {
    #[default]
    Whole,
    /// Each record takes one line of this many columns.
    Cut(usize),
    /// Each member or element of JSON has a line, and so has each header. The line of a log stays as it is stored.
    Indented,
}

#[derive(Clone)]
pub struct View {
    pub long_values: LongValues,
    /// Scripts rely on getting each value whole, and nothing after it.
    pub is_piped: bool,
    pub binary_advice: BinaryAdvice,
    clock: Arc<dyn Clock>,
    time: TimeColumn,
    times: LineTimes,
    has_colors: bool,
    shows_topic: bool,
    widths: Widths,
    /// These buffers are empty between records.
    buffers: Buffers,
    parsed: Vec<u8>,
    headers: Vec<u8>,
}

/// The columns are as wide as their widest entry so far.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Widths {
    topic: usize,
    position: usize,
    key: usize,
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
            time: TimeColumn::new(crate::zones::local().clone()),
            times: LineTimes::new(crate::zones::line_parser()),
            has_colors: has_colors(color),
            shows_topic,
            widths: Widths::default(),
            buffers: Buffers::default(),
            parsed: Vec::new(),
            headers: Vec::new(),
        };
        for (partition, end) in ends {
            view.write_position(
                partition.topic.as_str(),
                partition.partition,
                (end - 1).max(0),
                &mut Vec::new(),
            );
        }
        view
    }

    /// Whether a line of this format can have a level.
    pub fn may_use(lines: &LineFormat) -> bool {
        !matches!(lines, LineFormat::Raw | LineFormat::Combined)
    }

    /// Calls `write`, and takes back what that has changed for later records unless `changes` admit it.
    #[inline]
    pub(super) fn changing(&mut self, changes: &Changes, write: impl FnOnce(&mut Self)) {
        let before = (self.widths, self.binary_advice);
        write(self);
        if (self.widths, self.binary_advice) != before && !changes.admit() {
            (self.widths, self.binary_advice) = before;
        }
    }

    /// `lines` reads the value, if that is not JSON.
    pub(super) fn write(
        &mut self,
        record: &RecordView<'_>,
        lines: Option<&LineFormat>,
        highlighter: &Highlighter,
        out: &mut Vec<u8>,
    ) {
        self.binary_advice.observe(record);
        let painter = Painter { has_colors: self.has_colors, highlighter };
        let start = out.len();
        self.write_place(record, painter, out);
        let key_start = out.len();
        self.write_key(record.key, painter, out);
        let key = key_start..out.len();
        match record.value {
            Some(value) => self.write_value(value, record.timestamp_ms, lines, painter, out),
            None => painter.paint(GRAY, b"(tombstone)", out),
        }
        let mut headers = std::mem::take(&mut self.headers);
        self.write_headers(&record.headers, painter, &mut headers);
        let message_end = self.buffers.message_end.take();
        if let LongValues::Cut(columns) = self.long_values {
            out.append(&mut self.buffers.below);
            cut::cut_record(out, Parts { start, key, message_end }, &headers, columns);
        } else {
            out.extend_from_slice(&headers);
            out.append(&mut self.buffers.below);
        }
        headers.clear();
        self.headers = headers;
        out.push(b'\n');
    }

    /// Writes a result of `--jq` in place of the record's value and headers, without a line break.
    pub(super) fn write_result(
        &mut self,
        record: &RecordView<'_>,
        result: Printed<'_>,
        highlighter: &Highlighter,
        out: &mut Vec<u8>,
    ) {
        let painter = Painter { has_colors: self.has_colors, highlighter };
        self.write_place(record, painter, out);
        self.write_key(record.key, painter, out);
        match result {
            Printed::String(text) => write_text(text, painter, out),
            Printed::Json(json) => json::write(json, Spacing::Original, painter, out),
        }
    }

    /// The time and the position.
    fn write_place(&mut self, record: &RecordView<'_>, painter: Painter<'_>, out: &mut Vec<u8>) {
        let RecordView { topic, partition, offset, .. } = *record;
        painter.paint(GRAY, self.time.show(record.timestamp_ms, self.clock.now_ms()), out);
        out.push(b' ');
        let shade = topic.bytes().map(usize::from).sum::<usize>() + partition.unsigned_abs() as usize;
        painter.begin(PARTITION_STYLES[shade % PARTITION_STYLES.len()], out);
        let columns = self.write_position(topic, partition, offset, out);
        painter.end(out);
        let excess = |columns: usize| columns.saturating_sub(self.topic_columns_max());
        let widest = self.widths.position - excess(self.widths.topic);
        pad(widest.saturating_sub(columns - excess(self.shown_columns(topic))), out);
    }

    fn topic_columns_max(&self) -> usize {
        if let LongValues::Cut(columns) = self.long_values { columns / 3 } else { usize::MAX }
    }

    /// The width of the whole name, if topics are shown.
    fn shown_columns(&self, topic: &str) -> usize {
        if self.shows_topic { topic.len() } else { 0 }
    }

    fn write_key(&mut self, key: Option<&[u8]>, painter: Painter<'_>, out: &mut Vec<u8>) {
        let columns = match key {
            Some(key) => {
                painter.begin(BOLD, out);
                let start = out.len();
                self.write_part(&Matches::find(&painter.highlighter.key_patterns, key), escape_line, out);
                let columns = cut::columns_of(&out[start..]);
                painter.end(out);
                columns
            }
            None if self.widths.key > 0 => {
                painter.paint(GRAY, b"-", out);
                1
            }
            None => return,
        };
        self.widths.key = self.widths.key.max(columns.clamp(1, KEY_COLUMNS_MAX));
        pad(self.widths.key.saturating_sub(columns), out);
    }

    /// Widens the column for it, and returns its own width with the topic's whole name.
    fn write_position(&mut self, topic: &str, partition: i32, offset: i64, out: &mut Vec<u8>) -> usize {
        if self.shows_topic {
            cut::write_topic(topic, self.topic_columns_max(), out);
        }
        let start = out.len();
        if self.shows_topic {
            out.push(b':');
        }
        write_decimal(partition.into(), out);
        out.push(b'@');
        write_decimal(offset, out);
        let columns = self.shown_columns(topic) + out.len() - start;
        self.widths.topic = self.widths.topic.max(self.shown_columns(topic));
        self.widths.position = self.widths.position.max(columns);
        columns
    }

    fn write_value(
        &mut self,
        value: &[u8],
        timestamp_ms: i64,
        lines: Option<&LineFormat>,
        painter: Painter<'_>,
        out: &mut Vec<u8>,
    ) {
        let is_indented = self.long_values == LongValues::Indented;
        match event::classify(value, None, &mut self.buffers.path, &mut self.buffers.members) {
            Content::Event(event) if !is_indented => {
                return self.write_event(&event, timestamp_ms, None, painter, out);
            }
            Content::Event(_) | Content::Json => {
                let spacing = if is_indented { Spacing::Indented } else { Spacing::Original };
                return json::write(value.trim_ascii(), spacing, painter, out);
            }
            Content::Text => {}
        }
        if let Some(lines) = lines
            && Self::may_use(lines)
            && !is_indented
            && self.write_parsed(value, timestamp_ms, lines, painter, out)
        {
            return;
        }
        if self.shortens(value) {
            write_excerpt(&Matches::find(&painter.highlighter.value_patterns, value), out);
            painter.paint(GRAY, size_note(value).as_bytes(), out);
        } else {
            write_text(value.strip_suffix(b"\n").unwrap_or(value), painter, out);
        }
    }

    /// Returns false, and writes nothing, unless `lines` finds a level and a message in the value's first line.
    fn write_parsed(
        &mut self,
        value: &[u8],
        timestamp_ms: i64,
        lines: &LineFormat,
        painter: Painter<'_>,
        out: &mut Vec<u8>,
    ) -> bool {
        let (line, rest) = log_line::first_line(value);
        let mut json = std::mem::take(&mut self.parsed);
        let mut is_event = false;
        if lines.write_json(line, timestamp_ms.into(), None, &mut json)
            && let Content::Event(event) =
                event::classify(&json, Some(lines), &mut self.buffers.path, &mut self.buffers.members)
        {
            self.write_event(&event, timestamp_ms, Some(lines), painter, out);
            if let LineFormat::Pattern(pattern) = lines {
                log_line::write_unnamed(line, pattern, painter, out);
            }
            log_line::write_lines(rest, CONTINUATION, painter, &mut self.buffers.below);
            is_event = true;
        }
        json.clear();
        self.parsed = json;
        is_event
    }

    fn write_event(
        &mut self,
        event: &Event<'_>,
        timestamp_ms: i64,
        lines: Option<&LineFormat>,
        painter: Painter<'_>,
        out: &mut Vec<u8>,
    ) {
        LogLine { event, lines, timestamp_ms, times: &mut self.times, painter, buffers: &mut self.buffers }
            .write(out);
    }

    fn write_headers(&self, headers: &[HeaderRef<'_>], painter: Painter<'_>, out: &mut Vec<u8>) {
        if self.is_piped {
            return;
        }
        // A line that is cut has the matching headers first, so that they stay visible.
        let is_cut = matches!(self.long_values, LongValues::Cut(_));
        let mut first = Vec::new();
        for header in headers {
            let (mut key, mut value) = painter.highlighter.find_in_header(header);
            let is_match =
                key.first().is_some() || value.as_ref().is_some_and(|value| value.first().is_some());
            if !self.has_colors {
                key = Matches::find([], header.key);
                value = header.value.map(|value| Matches::find([], value));
            }
            self.write_header(
                &key,
                value.as_ref(),
                painter,
                if is_cut && is_match { &mut first } else { out },
            );
        }
        if !first.is_empty() {
            out.splice(..0, first);
        }
    }

    /// As `[KEY=VALUE]`, or as `[KEY]` if its value is null, after a space or a line break.
    fn write_header(
        &self,
        key: &Matches<'_>,
        value: Option<&Matches<'_>>,
        painter: Painter<'_>,
        out: &mut Vec<u8>,
    ) {
        let is_indented = self.long_values == LongValues::Indented;
        out.extend_from_slice(if is_indented { CONTINUATION } else { b" " });
        painter.begin(GRAY, out);
        out.push(b'[');
        self.write_part(key, escape_line, out);
        if let Some(value) = value {
            out.push(b'=');
            if is_indented {
                let start = out.len();
                self.write_part(value, escape_text, out);
                indent_from(out, start, INNER_CONTINUATION);
            } else {
                self.write_part(value, escape_line, out);
            }
        }
        out.push(b']');
        painter.end(out);
    }

    fn shortens(&self, bytes: &[u8]) -> bool {
        !self.is_piped && bytes.len() > WHOLE_BINARY_BYTES_MAX && is_binary(bytes)
    }

    /// A record's key, or a header's key or value.
    fn write_part(&self, matches: &Matches<'_>, escape: fn(&[u8]) -> Cow<'_, [u8]>, out: &mut Vec<u8>) {
        let bytes = matches.text();
        if self.shortens(bytes) {
            write_excerpt(matches, out);
            out.extend_from_slice(size_note(bytes).as_bytes());
        } else {
            matches.write(0..bytes.len(), escape, out);
        }
    }
}

fn write_text(text: &[u8], painter: Painter<'_>, out: &mut Vec<u8>) {
    let start = out.len();
    painter.highlighter.write_value(text, out);
    indent_from(out, start, CONTINUATION);
}

/// The start of long binary data, and its first match, with `…` in place of the rest.
fn write_excerpt(matches: &Matches<'_>, out: &mut Vec<u8>) {
    let mut part = 0..BINARY_START_BYTES;
    if let Some(found) = matches.first() {
        if found.start > part.end {
            matches.write(part.clone(), escape_line, out);
            out.extend_from_slice("…".as_bytes());
            part.start = found.start;
        }
        part.end = found.end.clamp(part.end, found.start + WHOLE_BINARY_BYTES_MAX);
    }
    let is_shortened = part.end < matches.text().len();
    matches.write(part, escape_line, out);
    if is_shortened {
        out.extend_from_slice("…".as_bytes());
    }
}

fn size_note(bytes: &[u8]) -> String {
    format!(" ({} bytes)", bytes.len())
}

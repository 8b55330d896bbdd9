//! Shows an event of a log as its level, its message and its other fields.
//!
//! ```text
//! ERROR no route caller=db.go:7 request.path="/a b" pid=7
//!   stack:
//!     main.main
//! ```

use std::borrow::Cow;

use klamm_json::scan::{self, Key};
use klamm_query::{DEPTH_MAX, LineFormat};
use regex::bytes::Regex;

use super::event::{Event, Member, string_text};
use super::json::{self, Spacing};
use super::loggers::{self, Role, Severity};
use super::paint::{
    BLUE, BOLD_AMBER, BOLD_RED, CONTINUATION, GRAY, GREEN, INNER_CONTINUATION, ORANGE, Painter, WHITE_ON_RED,
    pad,
};
use super::time::LineTimes;
use crate::format::highlight::{MATCH_END, MATCH_START};
use crate::format::terminal::escape_line;

const LEVEL_COLUMNS: usize = 5;
/// An object is shown as JSON if it is deeper, or its path is longer. So the output and the time grow no faster than the value.
const FLATTENED_DEPTH_MAX: usize = 4;
const FLATTENED_PATH_BYTES_MAX: usize = 48;

/// They are kept from record to record, for their capacity.
#[derive(Clone, Default)]
pub(super) struct Buffers {
    /// The name of a field, after those of the objects around it.
    pub(super) path: Vec<u8>,
    /// Those of the last value that was classified.
    pub(super) members: Vec<Member>,
    /// The fields that end the first line, so that a cut takes them first.
    routine: Vec<u8>,
    /// The lines below the first one.
    pub(super) below: Vec<u8>,
    /// Where the first line of the message ends in the output.
    pub(super) message_end: Option<usize>,
}

pub(super) struct LogLine<'a> {
    pub(super) event: &'a Event<'a>,
    /// The format that has read the event, if that was a line of text.
    pub(super) lines: Option<&'a LineFormat>,
    pub(super) timestamp_ms: i64,
    pub(super) times: &'a mut LineTimes,
    pub(super) painter: Painter<'a>,
    pub(super) buffers: &'a mut Buffers,
}

/// Where a field is among the others.
#[derive(Clone, Copy, Default)]
struct Place {
    depth: usize,
    is_routine: bool,
}

impl LogLine<'_> {
    /// Appends the first line to `out`, and the others to [`Buffers::below`].
    pub(super) fn write(&mut self, out: &mut Vec<u8>) {
        self.write_level(out);
        let message = self.event.message();
        let (first, rest) = first_line(&message);
        self.painter.highlighter.write_value(first, out);
        write_lines(rest, CONTINUATION, self.painter, &mut self.buffers.below);
        if first.is_empty() {
            out.pop();
        }
        self.buffers.message_end = Some(out.len());
        self.write_outer_members(out);
        out.append(&mut self.buffers.routine);
    }

    fn write_level(&self, out: &mut Vec<u8>) {
        let Event { level, level_json, .. } = self.event;
        let style = match level.severity {
            Severity::Detail => GRAY,
            Severity::Normal => GREEN,
            Severity::Warning => BOLD_AMBER,
            Severity::Error => BOLD_RED,
            Severity::Fatal => WHITE_ON_RED,
        };
        let is_match = self.painter.highlighter.value_patterns.iter().any(|it| it.is_match(level_json));
        self.painter.begin(style, out);
        if is_match {
            out.extend_from_slice(&[MATCH_START, level.label.as_bytes(), level.distance, MATCH_END].concat());
        } else {
            out.extend_from_slice(level.label.as_bytes());
            out.extend_from_slice(level.distance);
        }
        self.painter.end(out);
        pad(LEVEL_COLUMNS.saturating_sub(level.label.len() + level.distance.len()), out);
    }

    fn write_outer_members(&mut self, out: &mut Vec<u8>) {
        let json = self.event.json;
        let is_plain = self.painter.highlighter.value_patterns.is_empty() && is_plain(json);
        let members = std::mem::take(&mut self.buffers.members);
        for Member { name, has_escapes, role, value } in &members {
            let (name, value) = (&json[name.clone()], &json[value.clone()]);
            if self.event.has_taken(value) {
                continue;
            }
            if !(is_plain && self.write_plain_member(name, *role, value, out)) {
                self.write_named(Key { text: name, has_escapes: *has_escapes }, value, Place::default(), out);
            }
        }
        self.buffers.members = members;
    }

    /// A shortcut for the strings and numbers of an event that [is plain](is_plain) and has no matches. Returns false, and writes
    /// nothing, for any other member.
    #[inline]
    fn write_plain_member(&mut self, name: &[u8], role: Role, json: &[u8], out: &mut Vec<u8>) -> bool {
        let is_word = |text: &[u8]| !text.is_empty() && text.iter().all(|byte| *byte != b' ');
        let (value, is_number) = match json {
            _ if !is_word(name) => return false,
            [b'"', text @ .., b'"'] => (if is_word(text) { text } else { json }, false),
            [b'-' | b'0'..=b'9', ..] => (json, true),
            _ => return false,
        };
        if role == Role::Time && self.is_record_time(json) {
            return true;
        }
        let painter = self.painter;
        if matches!(role, Role::Time | Role::Routine) {
            let out = &mut self.buffers.routine;
            out.push(b' ');
            painter.begin(GRAY, out);
            out.extend_from_slice(name);
            out.push(b'=');
            out.extend_from_slice(value);
            painter.end(out);
            return true;
        }
        out.push(b' ');
        painter.begin(BLUE, out);
        out.extend_from_slice(name);
        out.push(b'=');
        painter.end(out);
        if is_number {
            painter.paint(ORANGE, value, out);
        } else {
            out.extend_from_slice(value);
        }
        true
    }

    fn write_members(&mut self, object: &[u8], place: Place, out: &mut Vec<u8>) {
        scan::members(object, DEPTH_MAX, |key, value| {
            if !self.event.has_taken(value) {
                self.write_named(key, value, place, out);
            }
        });
    }

    fn write_named(&mut self, key: Key<'_>, value: &[u8], place: Place, out: &mut Vec<u8>) {
        let length = self.buffers.path.len();
        if key.has_escapes {
            let name = scan::unescape_lossy(&[b"\"", key.text, b"\""].concat());
            self.buffers.path.extend(name.unwrap_or_default());
        } else {
            self.buffers.path.extend_from_slice(key.text);
        }
        self.write_member(value, place, out);
        self.buffers.path.truncate(length);
    }

    fn write_member(&mut self, value: &[u8], place: Place, out: &mut Vec<u8>) {
        let role = loggers::role(&self.buffers.path);
        let is_routine = place.is_routine || matches!(role, Role::Time | Role::Routine);
        if role == Role::Time && self.is_record_time(value) {
            return;
        }
        match value {
            // The format has this field, but the line does not.
            b"null" if matches!(self.lines, Some(LineFormat::Syslog(_) | LineFormat::Pattern(_))) => {}
            [b'{', members @ ..] if self.flattens(members, place) => {
                self.buffers.path.push(b'.');
                self.write_members(value, Place { depth: place.depth + 1, is_routine }, out);
            }
            [b'[', elements @ ..] if role == Role::Trace && scan::skip_space(elements) != b"]" => {
                self.write_frames(value);
            }
            _ => match string_text(value) {
                // A line break is an escape, so its text is never borrowed.
                Some(Cow::Owned(text)) if !first_line(&text).1.is_empty() => {
                    self.write_heading();
                    write_lines(&text, INNER_CONTINUATION, self.painter, &mut self.buffers.below);
                }
                text if is_routine => self.write_routine(text.as_deref(), value),
                text => self.write_pair(text.as_deref(), value, out),
            },
        }
    }

    /// `members` follow the object's opening brace.
    fn flattens(&self, members: &[u8], place: Place) -> bool {
        place.depth < FLATTENED_DEPTH_MAX
            && self.buffers.path.len() <= FLATTENED_PATH_BYTES_MAX
            && scan::skip_space(members) != b"}"
    }

    /// Whether the time is that of the record, to the millisecond, or to the second if it has no fraction.
    fn is_record_time(&mut self, json: &[u8]) -> bool {
        let text = string_text(json);
        let text = text.as_deref().unwrap_or(json);
        let Some(time_ms) = self.times.parse(text, self.timestamp_ms) else { return false };
        if time_ms == self.timestamp_ms {
            return true;
        }
        if time_ms != self.timestamp_ms / 1000 * 1000 {
            return false;
        }
        let is_finer_number = text.len() > 10 && text.iter().all(u8::is_ascii_digit);
        !is_finer_number && !text.contains(&b'.') && !text.contains(&b',')
    }

    /// `text` is that of a string.
    fn write_pair(&self, text: Option<&[u8]>, json: &[u8], out: &mut Vec<u8>) {
        out.push(b' ');
        self.painter.begin(BLUE, out);
        write_word(&self.buffers.path, self.painter, out);
        out.push(b'=');
        self.painter.end(out);
        write_value(text, json, self.painter, out);
    }

    fn write_routine(&mut self, text: Option<&[u8]>, json: &[u8]) {
        let Buffers { path, routine: out, .. } = &mut *self.buffers;
        out.push(b' ');
        self.painter.begin(GRAY, out);
        write_word(path, self.painter, out);
        out.push(b'=');
        write_value(text, json, Painter { has_colors: false, ..self.painter }, out);
        self.painter.end(out);
    }

    /// The name of a field that has lines of its own.
    fn write_heading(&mut self) {
        let Buffers { path, below: out, .. } = &mut *self.buffers;
        out.extend_from_slice(CONTINUATION);
        self.painter.begin(BLUE, out);
        write_word(path, self.painter, out);
        out.push(b':');
        self.painter.end(out);
    }

    fn write_frames(&mut self, array: &[u8]) {
        self.write_heading();
        let out = &mut self.buffers.below;
        scan::elements(array, DEPTH_MAX, |frame| {
            if let Some(text) = string_text(frame) {
                write_lines(&text, INNER_CONTINUATION, self.painter, out);
            } else {
                out.extend_from_slice(INNER_CONTINUATION);
                json::write(frame, Spacing::Original, self.painter, out);
            }
        });
    }
}

/// Whether its strings are shown as they are written. Without an early return, the compiler tests many bytes at once.
fn is_plain(json: &[u8]) -> bool {
    let has_escapes = json.iter().fold(false, |has, byte| has | (*byte == b'\\'));
    !has_escapes && matches!(escape_line(json), Cow::Borrowed(_))
}

/// The first line without its line break, and the rest.
#[inline]
pub(super) fn first_line(text: &[u8]) -> (&[u8], &[u8]) {
    let Some(end) = memchr::memchr(b'\n', text) else { return (text, &[]) };
    let line = &text[..end];
    (line.strip_suffix(b"\r").unwrap_or(line), &text[end + 1..])
}

/// Appends each line after a `continuation`.
pub(super) fn write_lines(mut text: &[u8], continuation: &[u8], painter: Painter<'_>, out: &mut Vec<u8>) {
    while !text.is_empty() {
        let (line, rest) = first_line(text);
        out.extend_from_slice(continuation);
        painter.highlighter.write_value(line, out);
        text = rest;
    }
}

/// Appends the parts of `line` that are in no named group of `pattern`, unless they are only punctuation.
pub(super) fn write_unnamed(line: &[u8], pattern: &Regex, painter: Painter<'_>, out: &mut Vec<u8>) {
    let Some(groups) = pattern.captures(line) else { return };
    let named = pattern.capture_names().zip(groups.iter()).filter_map(|(name, group)| name.and(group));
    let mut shown = 0;
    for group in named.map(|group| group.range()).chain(std::iter::once(line.len()..line.len())) {
        let part = line.get(shown..group.start).unwrap_or_default().trim_ascii();
        if !part.iter().all(|byte| byte.is_ascii_punctuation() || byte.is_ascii_whitespace()) {
            out.push(b' ');
            painter.begin(GRAY, out);
            painter.highlighter.write_value(part, out);
            painter.end(out);
        }
        shown = shown.max(group.end);
    }
}

fn write_value(text: Option<&[u8]>, json: &[u8], painter: Painter<'_>, out: &mut Vec<u8>) {
    match text {
        Some(text) => write_word(text, painter, out),
        None => json::write(json, Spacing::Original, painter, out),
    }
}

/// In quotes if its end would be unclear without them. It stays in one line.
#[inline]
fn write_word(text: &[u8], painter: Painter<'_>, out: &mut Vec<u8>) {
    let needs_quotes =
        text.iter().fold(text.is_empty(), |needs, byte| needs | (*byte <= b' ') | (*byte == b'"'));
    if !needs_quotes {
        return painter.highlighter.write_value(text, out);
    }
    out.push(b'"');
    let mut written = 0;
    for at in memchr::memchr3_iter(b'"', b'\\', b'\n', text) {
        painter.highlighter.write_value(&text[written..at], out);
        out.extend_from_slice(&[b'\\', if text[at] == b'\n' { b'n' } else { text[at] }]);
        written = at + 1;
    }
    painter.highlighter.write_value(&text[written..], out);
    out.push(b'"');
}

//! Writes a record's text for a terminal, with its matches in reverse video, and optionally in its own colors.

use std::borrow::Cow;
use std::ops::Range;

use klamm_record::HeaderRef;
use klamm_types::Order as _;
use regex::bytes::Regex;

use super::terminal::{escape_text, is_printable_ascii};

/// Reverse video is legible on every background, and leaves the text's color as it is.
pub(crate) const MATCH_START: &[u8] = b"\x1b[7m";
pub(crate) const MATCH_END: &[u8] = b"\x1b[27m";
pub(crate) const RESET: &[u8] = b"\x1b[0m";
const COLOR_BYTES_MAX: usize = 64;

#[derive(Debug, Clone, Default)]
pub struct Highlighter {
    pub key_patterns: Vec<Regex>,
    pub value_patterns: Vec<Regex>,
    pub header_key_patterns: Vec<Regex>,
    /// Each with the key of the headers that it applies to, unless it applies to all.
    pub header_value_patterns: Vec<(Option<String>, Regex)>,
    /// Whether the sequences that set colors are left unescaped in values.
    pub keeps_colors: bool,
}

/// A text, with the ranges that patterns match. They are in order, and do not touch each other.
pub struct Matches<'a> {
    text: &'a [u8],
    ranges: Vec<Range<usize>>,
}

impl Highlighter {
    /// The matches in a header's key, and in its value.
    pub fn find_in_header<'a>(&self, header: &HeaderRef<'a>) -> (Matches<'a>, Option<Matches<'a>>) {
        let patterns = self
            .header_value_patterns
            .iter()
            .filter(|(key, _)| key.as_ref().is_none_or(|key| key.as_bytes() == header.key))
            .map(|(_, pattern)| pattern);
        (
            Matches::find(&self.header_key_patterns, header.key),
            header.value.map(|value| Matches::find(patterns, value)),
        )
    }

    pub fn write_key(&self, key: &[u8], out: &mut Vec<u8>) {
        Matches::find(&self.key_patterns, key).write(0..key.len(), escape_text, out);
    }

    #[inline]
    pub fn write_value(&self, value: &[u8], out: &mut Vec<u8>) {
        if self.value_patterns.is_empty() && is_printable_ascii(value) {
            out.extend_from_slice(value);
        } else {
            self.write_escaped_value(value, out);
        }
    }

    fn write_escaped_value(&self, value: &[u8], out: &mut Vec<u8>) {
        let matches = Matches::find(&self.value_patterns, value);
        let mut written = 0;
        for start in memchr::memchr_iter(0x1b, value).filter(|_| self.keeps_colors) {
            let Some(length) = color_length(&value[start..]) else { continue };
            matches.write(written..start, escape_text, out);
            written = start + length;
            out.extend_from_slice(&value[start..written]);
        }
        matches.write(written..value.len(), escape_text, out);
        if written > 0 {
            out.extend_from_slice(RESET);
        }
    }
}

impl<'a> Matches<'a> {
    pub fn find<'p>(patterns: impl IntoIterator<Item = &'p Regex>, text: &'a [u8]) -> Self {
        let found =
            patterns.into_iter().flat_map(|pattern| pattern.find_iter(text)).map(|found| found.range());
        let mut ranges = Vec::from_iter(found.filter(|range| !range.is_empty()));
        if ranges.is_empty() {
            return Self { text, ranges };
        }
        ranges.order_by_key(|range| range.start);
        ranges.dedup_by(|later, earlier| {
            let touches = later.start <= earlier.end;
            if touches {
                earlier.end = earlier.end.max(later.end);
            }
            touches
        });
        Self { text, ranges }
    }

    pub fn text(&self) -> &'a [u8] {
        self.text
    }

    pub fn first(&self) -> Option<Range<usize>> {
        self.ranges.first().cloned()
    }

    /// Appends a part of the text.
    pub fn write(&self, mut part: Range<usize>, escape: fn(&[u8]) -> Cow<'_, [u8]>, out: &mut Vec<u8>) {
        let first = self.ranges.partition_point(|range| range.end <= part.start);
        for range in &self.ranges[first..] {
            let inside = range.start.max(part.start)..range.end.min(part.end);
            if inside.is_empty() {
                break;
            }
            out.extend_from_slice(&escape(&self.text[part.start..inside.start]));
            part.start = inside.end;
            out.extend_from_slice(&[MATCH_START, &escape(&self.text[inside]), MATCH_END].concat());
        }
        out.extend_from_slice(&escape(&self.text[part]));
    }
}

/// The length of the SGR sequence that `text` begins with, if it sets only colors and emphasis. Others can hide text or change the font.
fn color_length(text: &[u8]) -> Option<usize> {
    let rest = text.strip_prefix(b"\x1b[")?;
    let length =
        rest.iter().take(COLOR_BYTES_MAX).position(|byte| !matches!(byte, b'0'..=b'9' | b';' | b':'))?;
    let mut parameters = str::from_utf8(&rest[..length]).ok()?.split(';');
    while let Some(parameter) = parameters.next() {
        let code = parameter.split(':').next().filter(|code| !code.is_empty()).unwrap_or("0");
        match code.parse::<u8>().ok()? {
            38 | 48 if !parameter.contains(':') => match parameters.next()? {
                "5" => parameters.next()?,
                "2" => parameters.nth(2)?,
                _ => return None,
            },
            0..=4 | 7 | 9 | 21..=49 | 90..=97 | 100..=107 => continue,
            _ => return None,
        };
    }
    (rest[length] == b'm').then_some(length + b"\x1b[m".len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(patterns: &[&str], keeps_colors: bool, value: &str) -> String {
        let value_patterns = patterns.iter().map(|pattern| Regex::new(pattern).unwrap()).collect();
        let mut out = Vec::new();
        Highlighter { value_patterns, keeps_colors, ..Highlighter::default() }
            .write_value(value.as_bytes(), &mut out);
        String::from_utf8(out).unwrap().replace("\x1b[7m", "<").replace("\x1b[27m", ">").replace('\x1b', "E")
    }

    #[test]
    fn overlapping_matches_are_one_and_stay_escaped() {
        assert_eq!(shown(&["bc.", "ab", "x*"], false, "-abc\x1b[31m ab"), "-<abc\\x1b>[31m <ab>");
    }

    #[test]
    fn only_colors_pass_and_they_end_with_the_value() {
        assert_eq!(shown(&["a.*b"], true, "a\x1b[1;38;5;8mb\x1b[m"), "<a>E[1;38;5;8m<b>E[mE[0m");
        for other in ["[2J", "]0;x", "[8m", "[31;11m", "[?25l", "[>4;2m", "[31", "[38;5m"] {
            assert_eq!(shown(&[], true, &format!("\x1b{other}")), format!("\\x1b{other}"));
        }
    }
}

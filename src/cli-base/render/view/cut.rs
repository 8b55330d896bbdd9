//! Measures and cuts escaped text. The only escape sequences in it are those of styles.

use std::ops::Range;

use unicode_width::{UnicodeWidthChar as _, UnicodeWidthStr as _};

use crate::format::highlight::RESET;

const ESCAPE: u8 = 0x1b;
const ELLIPSIS: &[u8] = "…".as_bytes();

/// A longer key does not widen the column.
pub(super) const KEY_COLUMNS_MAX: usize = 16;
/// What is left of a key beside a long message.
const KEY_COLUMNS_MIN: usize = 8;

/// Where the parts of a record are in the output.
pub(super) struct Parts {
    pub(super) start: usize,
    /// With the spaces after it. The value follows.
    pub(super) key: Range<usize>,
    /// `None` if the value is no event of a log.
    pub(super) message_end: Option<usize>,
}

/// The beginning of a text.
struct Fit {
    bytes: usize,
    columns: usize,
}

/// The width of the first line.
pub(super) fn columns_of(text: &[u8]) -> usize {
    fit(text, usize::MAX).columns
}

/// Fits the record that ends `out` into one line, and appends its headers. A level and a message come first, then the key, and
/// then the headers, which get up to a third of the line beside a long value.
pub(super) fn cut_record(out: &mut Vec<u8>, parts: Parts, headers: &[u8], columns: usize) {
    let Parts { start, key, message_end } = parts;
    let value_columns_min = match message_end {
        // One column says that more follows.
        Some(end) => columns_of(&out[key.end..end]) + usize::from(end < out.len() || !headers.is_empty()),
        None => columns_of(&out[key.end..]).min(columns / 3),
    };
    let room = columns.saturating_sub(columns_of(&out[start..key.start]) + value_columns_min);
    let room = room.saturating_sub(cut_key(out, key, room));
    let used = cut_line(out, start, columns - columns_of(headers).min(columns / 3).min(room));
    if used < columns {
        let start = out.len();
        out.extend_from_slice(headers);
        cut_line(out, start, columns - used);
    }
}

/// Shortens a key that does not fit `room` to one of two widths, so that most messages stay aligned. Returns its width, with its
/// spaces.
fn cut_key(out: &mut Vec<u8>, key: Range<usize>, room: usize) -> usize {
    let padded = columns_of(&out[key.clone()]);
    let columns = if room > KEY_COLUMNS_MAX { KEY_COLUMNS_MAX } else { KEY_COLUMNS_MIN };
    if padded <= room.max(columns + 1) {
        return padded;
    }
    let text = out[key.clone()].trim_ascii_end();
    if columns_of(text) <= columns {
        out.drain(key.end - (padded - columns - 1)..key.end);
        return columns + 1;
    }
    let kept = fit(text, columns - 1);
    let reset = if text.contains(&ESCAPE) { RESET } else { b"" };
    let spaces = std::iter::repeat_n(&b' ', columns - kept.columns);
    out.splice(key.start + kept.bytes..key.end, reset.iter().chain(ELLIPSIS).chain(spaces).copied());
    columns + 1
}

/// Appends a topic's name, without its middle if it is wider than `columns_max`. Names differ at either end.
pub(super) fn write_topic(topic: &str, columns_max: usize, out: &mut Vec<u8>) {
    let topic = topic.as_bytes();
    if topic.len() <= columns_max {
        return out.extend_from_slice(topic);
    }
    let kept = columns_max.saturating_sub(1);
    out.extend_from_slice(&topic[..kept / 2]);
    out.extend_from_slice(ELLIPSIS);
    out.extend_from_slice(&topic[topic.len() - kept.div_ceil(2)..]);
}

/// Leaves the first line of `out[start..]`, with `…` in place of what does not fit `columns`. Returns its width.
fn cut_line(out: &mut Vec<u8>, start: usize, columns: usize) -> usize {
    let (kept, is_cut) = fit_with_ellipsis(&out[start..], columns);
    out.truncate(start + kept.bytes);
    for byte in &mut out[start..] {
        *byte = if *byte == b'\t' { b' ' } else { *byte };
    }
    if !is_cut {
        return kept.columns;
    }
    if out[start..].contains(&ESCAPE) {
        out.extend_from_slice(RESET);
    }
    out.extend_from_slice(ELLIPSIS);
    kept.columns + 1
}

/// Like [`fit`]. If that is not all of `text`, it says so, and leaves a column free.
fn fit_with_ellipsis(text: &[u8], columns: usize) -> (Fit, bool) {
    let shorter = fit(text, columns.saturating_sub(1));
    let rest = &text[shorter.bytes..];
    // Only the characters of an emoji have to be measured together.
    let whole = if text.is_ascii() {
        let last = fit(rest, columns - shorter.columns);
        Fit { bytes: shorter.bytes + last.bytes, columns: shorter.columns + last.columns }
    } else {
        fit(text, columns)
    };
    let is_cut = whole.bytes < text.len();
    (if is_cut && whole.columns == columns { shorter } else { whole }, is_cut)
}

/// As much of the first line as fits `columns_max`. A tab takes one column.
fn fit(text: &[u8], columns_max: usize) -> Fit {
    let mut fit = Fit { bytes: 0, columns: 0 };
    loop {
        let rest = &text[fit.bytes..];
        let room = columns_max - fit.columns;
        let length =
            rest.iter().position(|byte| matches!(*byte, ESCAPE | b'\n' | 0x80..)).unwrap_or(rest.len());
        let part = if rest.get(length).is_none_or(u8::is_ascii) {
            Fit { bytes: length.min(room), columns: length.min(room) }
        } else {
            fit_unicode(&rest[..memchr::memchr2(ESCAPE, b'\n', rest).unwrap_or(rest.len())], room)
        };
        fit.bytes += part.bytes;
        fit.columns += part.columns;
        let [ESCAPE, style @ ..] = &rest[part.bytes..] else { return fit };
        let Some(last) = style.iter().position(|byte| *byte == b'm') else { return fit };
        fit.bytes += last + 2;
    }
}

/// Like [`fit`], for text without styles and line breaks.
fn fit_unicode(text: &[u8], columns_max: usize) -> Fit {
    let text = str::from_utf8(text).unwrap_or_default();
    // The characters of an emoji are not as wide together as apart.
    let columns = text.width();
    if columns <= columns_max {
        return Fit { bytes: text.len(), columns };
    }
    let mut fit = Fit { bytes: 0, columns: 0 };
    for character in text.chars() {
        // This selector widens the symbol before it.
        let width = if character == '\u{fe0f}' { 1 } else { character.width().unwrap_or(1) };
        if fit.columns + width > columns_max {
            break;
        }
        fit.bytes += character.len_utf8();
        fit.columns += width;
    }
    fit
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_cut_by_its_width_and_ends_its_style() {
        for (text, columns, expected) in [
            ("\x1b[1m漢字m\x1b[0m", 5, "\x1b[1m漢字m\x1b[0m"),
            ("\x1b[1m漢字m\x1b[0m", 4, "\x1b[1m漢\x1b[0m…"),
            ("漢字漢", 5, "漢字…"),
            ("❤️❤️❤️", 5, "❤️❤️…"),
            ("one\ttwo\n  three", 40, "one two…"),
            ("one\n", 3, "on…"),
            ("one", 0, "…"),
            ("", 0, ""),
        ] {
            let mut out = format!("before\n{text}").into_bytes();
            let used = cut_line(&mut out, 7, columns);
            assert_eq!(str::from_utf8(&out[7..]).unwrap(), expected, "{text:?} in {columns}");
            assert_eq!(used, columns_of(expected.as_bytes()), "{text:?} in {columns}");
        }
    }
}

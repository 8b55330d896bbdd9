//! The colors of the view, and the indentation of a record's further lines.

use crate::format::highlight::{Highlighter, RESET};

/// Its escape sequence. Formatting that for each token would take longer than all the rest of the view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Style(pub(super) &'static str);

// The 16 basic colors depend on the theme, and each is illegible on some common background. These have a contrast of
// at least 3.8 to 1 against both black and white.
pub(super) const GRAY: Style = Style("\x1b[38;5;243m");
pub(super) const BLUE: Style = Style("\x1b[38;5;32m");
pub(super) const GREEN: Style = Style("\x1b[38;5;28m");
pub(super) const ORANGE: Style = Style("\x1b[38;5;166m");
pub(super) const PURPLE: Style = Style("\x1b[38;5;133m");
pub(super) const TEAL: Style = Style("\x1b[38;5;30m");
pub(super) const BOLD: Style = Style("\x1b[1m");
pub(super) const BOLD_AMBER: Style = Style("\x1b[1;38;5;130m");
pub(super) const BOLD_RED: Style = Style("\x1b[1;38;5;196m");
pub(super) const WHITE_ON_RED: Style = Style("\x1b[1;38;5;231;48;5;160m");

/// Begins a further line of a record.
pub(super) const CONTINUATION: &[u8] = b"\n  ";
/// Begins a further line of a field or header that has a line of its own.
pub(super) const INNER_CONTINUATION: &[u8] = b"\n    ";

#[derive(Clone, Copy)]
pub(super) struct Painter<'a> {
    pub(super) has_colors: bool,
    pub(super) highlighter: &'a Highlighter,
}

impl Painter<'_> {
    #[inline(always)]
    pub(super) fn paint(self, style: Style, text: &[u8], out: &mut Vec<u8>) {
        self.begin(style, out);
        out.extend_from_slice(text);
        self.end(out);
    }

    #[inline(always)]
    pub(super) fn begin(self, style: Style, out: &mut Vec<u8>) {
        if self.has_colors {
            out.extend_from_slice(style.0.as_bytes());
        }
    }

    #[inline(always)]
    pub(super) fn end(self, out: &mut Vec<u8>) {
        if self.has_colors {
            out.extend_from_slice(RESET);
        }
    }
}

/// Replaces each line break in `out[start..]` by `continuation`.
pub(super) fn indent_from(out: &mut Vec<u8>, start: usize, continuation: &[u8]) {
    let Some(first) = memchr::memchr(b'\n', &out[start..]) else { return };
    let rest = out.split_off(start + first);
    for line in rest[1..].split(|byte| *byte == b'\n') {
        out.extend_from_slice(continuation);
        out.extend_from_slice(line);
    }
}

/// Fills a column, and separates it from the next.
pub(super) fn pad(columns: usize, out: &mut Vec<u8>) {
    out.resize(out.len() + columns + 1, b' ');
}

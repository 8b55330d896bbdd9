//! Measures and cuts escaped text. The only escape sequences in it are those of styles.

use unicode_width::{UnicodeWidthChar as _, UnicodeWidthStr as _};

use crate::format::highlight::RESET;

const ESCAPE: u8 = 0x1b;

/// The beginning of a text.
struct Fit {
    bytes: usize,
    columns: usize,
}

/// The width of the first line.
pub(super) fn columns_of(text: &[u8]) -> usize {
    fit(text, usize::MAX).columns
}

/// Fits the record in `out[start..]` into one line, and appends its headers. Beside a long value, they get up to a third of
/// the line.
pub(super) fn cut_record(out: &mut Vec<u8>, start: usize, headers: &[u8], columns: usize) {
    let used = cut_line(out, start, columns - columns_of(headers).min(columns / 3));
    let start = out.len();
    out.extend_from_slice(headers);
    cut_line(out, start, columns.saturating_sub(used));
}

/// Leaves the first line of `out[start..]`, with `…` in place of what does not fit `columns`. Returns its width.
fn cut_line(out: &mut Vec<u8>, start: usize, columns: usize) -> usize {
    let whole = fit(&out[start..], columns);
    let is_cut = start + whole.bytes < out.len();
    let kept = if is_cut && whole.columns == columns {
        fit(&out[start..start + whole.bytes], columns.saturating_sub(1))
    } else {
        whole
    };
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
    out.extend_from_slice("…".as_bytes());
    kept.columns + 1
}

/// As much of the first line as fits `columns_max`. A tab takes one column.
fn fit(text: &[u8], columns_max: usize) -> Fit {
    let mut fit = Fit { bytes: 0, columns: 0 };
    loop {
        let rest = &text[fit.bytes..];
        let length = rest.iter().position(|byte| matches!(*byte, ESCAPE | b'\n')).unwrap_or(rest.len());
        let part = fit_plain(&rest[..length], columns_max - fit.columns);
        fit.bytes += part.bytes;
        fit.columns += part.columns;
        let [ESCAPE, style @ ..] = &rest[part.bytes..] else { return fit };
        let Some(last) = style.iter().position(|byte| *byte == b'm') else { return fit };
        fit.bytes += last + 2;
    }
}

/// Like [`fit`], for text without styles and line breaks.
fn fit_plain(text: &[u8], columns_max: usize) -> Fit {
    if text.is_ascii() {
        let bytes = text.len().min(columns_max);
        return Fit { bytes, columns: bytes };
    }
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

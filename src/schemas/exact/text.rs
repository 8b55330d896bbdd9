//! Strings in JSON text, and the beginning of a value for messages.

use std::fmt::{self, Write as _};

use klamm_json::scan::first_special;

/// The case of the digits in `\u001f`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Escapes {
    Lower,
    Upper,
}

/// Appends a JSON string.
#[inline]
pub(crate) fn append_string(text: &str, out: &mut String) {
    // Writing to a string cannot fail.
    let _ = write_string(text, out, Escapes::Lower);
}

pub(super) fn write_string(mut text: &str, out: &mut impl fmt::Write, escapes: Escapes) -> fmt::Result {
    out.write_char('"')?;
    while let Some(at) = find_special(text.as_bytes()) {
        out.write_str(&text[..at])?;
        match text.as_bytes()[at] {
            b'"' => out.write_str("\\\""),
            b'\\' => out.write_str("\\\\"),
            0x08 => out.write_str("\\b"),
            0x0c => out.write_str("\\f"),
            b'\n' => out.write_str("\\n"),
            b'\r' => out.write_str("\\r"),
            b'\t' => out.write_str("\\t"),
            byte if escapes == Escapes::Upper => write!(out, "\\u{byte:04X}"),
            byte => write!(out, "\\u{byte:04x}"),
        }?;
        text = &text[at + 1..];
    }
    out.write_str(text)?;
    out.write_char('"')
}

/// The position of the first byte that needs an escape.
#[inline]
fn find_special(text: &[u8]) -> Option<usize> {
    let (words, rest) = text.as_chunks();
    for (index, word) in words.iter().enumerate() {
        let plain = first_special(*word);
        if plain < word.len() {
            return Some(index * word.len() + plain);
        }
    }
    let plain = rest.iter().position(|byte| matches!(byte, ..b' ' | b'"' | b'\\'))?;
    Some(text.len() - rest.len() + plain)
}

/// Only the beginning is written, because a failing union branch may be tried often.
pub(super) fn shortened(value: impl fmt::Display) -> String {
    const SHOWN: usize = 60;
    struct Beginning(String);
    impl fmt::Write for Beginning {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            self.0.extend(text.chars().take(SHOWN + 1));
            if self.0.chars().count() > SHOWN { Err(fmt::Error) } else { Ok(()) }
        }
    }
    let mut beginning = Beginning(String::new());
    let _ = write!(beginning, "{value}");
    crate::beginning(&beginning.0, SHOWN)
}

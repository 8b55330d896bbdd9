//! Turns text into JSON strings and numbers.

use crate::scan::{self, first_special};

/// Most programs that read JSON would round a longer integer.
const INTEGER_DIGITS_MAX: usize = 15;

/// Appends a JSON string.
#[inline]
pub fn write_string(text: &str, out: &mut Vec<u8>) {
    write_bytes(text.as_bytes(), out);
}

/// Like [`write_string`]. Bytes that are not UTF-8 stay as they are, which [`scan`] accepts.
pub fn write_bytes(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    let mut rest = text;
    // JSON in a string has a quote every few bytes. Copying a fixed size and taking some back is faster than copying
    // each short run exactly.
    while let Some(word) = rest.first_chunk() {
        out.extend_from_slice(word);
        let plain = first_special(*word);
        match word.get(plain) {
            Some(special) => {
                out.truncate(out.len() - word.len() + plain);
                write_byte(*special, out);
                rest = &rest[plain + 1..];
            }
            None => rest = &rest[word.len()..],
        }
    }
    if rest.iter().all(|byte| !matches!(byte, ..b' ' | b'"' | b'\\')) {
        out.extend_from_slice(rest);
    } else {
        for byte in rest {
            write_byte(*byte, out);
        }
    }
    out.push(b'"');
}

#[inline]
fn write_byte(byte: u8, out: &mut Vec<u8>) {
    match byte {
        b'"' | b'\\' => out.extend_from_slice(&[b'\\', byte]),
        b' '.. => out.push(byte),
        control => write_control(control, out),
    }
}

fn write_control(control: u8, out: &mut Vec<u8>) {
    match control {
        b'\n' => out.extend_from_slice(b"\\n"),
        b'\r' => out.extend_from_slice(b"\\r"),
        b'\t' => out.extend_from_slice(b"\\t"),
        _ => out.extend_from_slice(format!("\\u{control:04x}").as_bytes()),
    }
}

/// Whether the text is a JSON number, and is unlikely to be an identifier such as `12E3`.
#[inline]
pub fn is_plain_number(text: &[u8]) -> bool {
    if !matches!(text.first(), Some(b'0'..=b'9' | b'-')) || !scan::number(text).is_ok_and(<[u8]>::is_empty) {
        return false;
    }
    let unsigned = text.strip_prefix(b"-").unwrap_or(text);
    let digits = unsigned.iter().take_while(|byte| byte.is_ascii_digit()).count();
    match &unsigned[digits..] {
        [] => digits <= INTEGER_DIGITS_MAX && text != b"-0",
        [b'e' | b'E', b'0'..=b'9', ..] => false,
        _ => true,
    }
}

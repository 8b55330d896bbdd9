//! Prints results as jq does: as JSON, and as the rows of `@csv` and `@tsv`.

use std::io::Write as _;

use jaq_core::Native;
use jaq_core::native::{self, Fun};
use jaq_json::{Error, Num, Val, ValR};
use klamm_json::{scan, write_bytes, write_string};

use crate::{Limited, numbers};

/// The first size of a buffer for text, which saves growing it several times.
pub(crate) const TEXT_BYTES_EXPECTED: usize = 256;

/// Results that are passed on together, once it is clear that no error follows them.
#[derive(Default)]
pub(crate) struct PrintedList {
    /// A result is appended here, and then ended.
    pub(crate) bytes: Vec<u8>,
    /// Where each result ends, and whether it is a string.
    ends: Vec<(usize, bool)>,
}

impl PrintedList {
    #[inline]
    pub(crate) fn push(&mut self, result: Printed<'_>) {
        self.bytes.extend_from_slice(result.bytes());
        self.ends.push((self.bytes.len(), matches!(result, Printed::String(_))));
    }

    /// Ends a result that is no string.
    pub(crate) fn end_json(&mut self) {
        self.ends.push((self.bytes.len(), false));
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
    }

    #[inline]
    pub(crate) fn pass_on(&self, each: &mut impl FnMut(Printed<'_>)) {
        let mut start = 0;
        for &(end, is_string) in &self.ends {
            let result = &self.bytes[std::mem::replace(&mut start, end)..end];
            each(if is_string { Printed::String(result) } else { Printed::Json(result) });
        }
    }
}

/// One result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Printed<'a> {
    /// Without quotes and escapes.
    String(&'a [u8]),
    /// Any other value, as compact JSON.
    Json(&'a [u8]),
}

impl<'a> Printed<'a> {
    pub const NULL: Self = Self::Json(b"null");

    pub fn bytes(self) -> &'a [u8] {
        let (Self::String(bytes) | Self::Json(bytes)) = self;
        bytes
    }
}

/// Appends compact JSON. jaq's own text has numbers such as `2.0` and `NaN`, any value as a key, and strings of bytes.
pub(crate) fn json(value: &Val, out: &mut Vec<u8>) {
    let start = out.len();
    exact_json(value, out);
    replace_invalid(out, start);
}

/// Appends a string as it is, and any other value as JSON.
pub(crate) fn text(value: &Val, out: &mut Vec<u8>) {
    match value {
        Val::TStr(text) | Val::BStr(text) => out.extend_from_slice(text),
        other => json(other, out),
    }
}

/// Replaces the bytes from `start` on that are not UTF-8 with U+FFFD.
#[inline]
pub(crate) fn replace_invalid(out: &mut Vec<u8>, start: usize) {
    if str::from_utf8(&out[start..]).is_err() {
        let bytes = out.split_off(start);
        out.extend_from_slice(String::from_utf8_lossy(&bytes).as_bytes());
    }
}

/// Like [`json`], but keeps the bytes that are not UTF-8.
pub(crate) fn exact_json(value: &Val, out: &mut Vec<u8>) {
    match value {
        Val::Num(Num::Float(number)) if number.is_nan() => out.extend_from_slice(b"null"),
        Val::Num(Num::Float(number)) => {
            let finite = numbers::without_zero_fraction(number.clamp(f64::MIN, f64::MAX).into());
            let start = out.len();
            // Writing to memory cannot fail.
            let _ = write!(out, "{finite}");
            // jq gives every exponent a sign.
            if let Some(at) = out[start..].windows(2).position(|pair| matches!(pair, [b'e', b'0'..=b'9'])) {
                out.insert(start + at + 1, b'+');
            }
        }
        Val::Num(Num::Dec(text)) if !scan::is_valid(text.as_bytes(), 0) => {
            exact_json(&Val::from(text.parse().unwrap_or(f64::NAN)), out);
        }
        Val::Num(Num::Dec(text)) => out.extend_from_slice(text.as_bytes()),
        Val::Num(Num::Int(integer)) => out.extend_from_slice(itoa::Buffer::new().format(*integer).as_bytes()),
        Val::BStr(bytes) => write_bytes(bytes, out),
        Val::TStr(bytes) if !has_byte(bytes, |byte| matches!(byte, ..b' ' | b'"' | b'\\' | 0x7f)) => {
            out.reserve(bytes.len() + 2);
            out.push(b'"');
            out.extend_from_slice(bytes);
            out.push(b'"');
        }
        // jq escapes these three in another way than `write_bytes`.
        Val::TStr(bytes)
            if !has_byte(bytes, |byte| matches!(byte, 0x08 | 0x0c | 0x7f))
                || str::from_utf8(bytes).is_err() =>
        {
            write_bytes(bytes, out);
        }
        Val::Arr(items) => {
            out.push(b'[');
            for (index, item) in items.iter().enumerate() {
                out.extend((index > 0).then_some(b','));
                exact_json(item, out);
            }
            out.push(b']');
        }
        Val::Obj(members) => {
            out.push(b'{');
            for (index, (key, member)) in members.iter().enumerate() {
                out.extend((index > 0).then_some(b','));
                match key {
                    Val::TStr(_) | Val::BStr(_) => exact_json(key, out),
                    other => write_string(&other.to_string(), out),
                }
                out.push(b':');
                exact_json(member, out);
            }
            out.push(b'}');
        }
        other => drop(write!(out, "{other}")),
    }
}

/// Without an early exit, the loop is vectorized.
fn has_byte(text: &[u8], is_sought: impl Fn(u8) -> bool) -> bool {
    text.iter().fold(false, |found, byte| found | is_sought(*byte))
}

/// Appends a cell of tab-separated values.
pub fn tsv_cell(text: &[u8], out: &mut Vec<u8>) {
    for byte in text {
        match byte {
            b'\t' => out.extend_from_slice(b"\\t"),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\\' => out.extend_from_slice(b"\\\\"),
            _ => out.push(*byte),
        }
    }
}

fn csv_cell(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    for byte in text {
        out.extend((*byte == b'"').then_some(b'"'));
        out.push(*byte);
    }
    out.push(b'"');
}

pub(crate) fn to_json(value: &Val) -> Val {
    let mut text = Vec::with_capacity(TEXT_BYTES_EXPECTED);
    json(value, &mut text);
    Val::utf8_str(text)
}

pub(crate) fn functions() -> [Fun<Limited>; 4] {
    let without_arguments = |name, run| (name, native::v(0), Native::<Limited>::new(run));
    [
        without_arguments("tojson", |(_, value)| native::bome(Ok(to_json(&value)))),
        without_arguments("@csv", |(_, cells)| native::bome(row(cells, b',', csv_cell))),
        without_arguments("@tsv", |(_, cells)| native::bome(row(cells, b'\t', tsv_cell))),
        without_arguments("@html", |(_, value)| native::bome(Ok(html(&value)))),
    ]
}

/// jaq would build a search automaton for each value.
fn html(value: &Val) -> Val {
    let (mut plain, mut escaped) = (Vec::new(), Vec::new());
    text(value, &mut plain);
    for byte in plain {
        match byte {
            b'<' => escaped.extend_from_slice(b"&lt;"),
            b'>' => escaped.extend_from_slice(b"&gt;"),
            b'&' => escaped.extend_from_slice(b"&amp;"),
            b'\'' => escaped.extend_from_slice(b"&apos;"),
            b'"' => escaped.extend_from_slice(b"&quot;"),
            _ => escaped.push(byte),
        }
    }
    Val::utf8_str(escaped)
}

fn row(cells: Val, separator: u8, write_text: fn(&[u8], &mut Vec<u8>)) -> ValR {
    let Val::Arr(cells) = cells else { return Err(Error::typ(cells, "array")) };
    let mut row = Vec::with_capacity(TEXT_BYTES_EXPECTED);
    for (index, cell) in cells.iter().enumerate() {
        row.extend((index > 0).then_some(separator));
        match cell {
            Val::Null => {}
            Val::TStr(text) | Val::BStr(text) => write_text(text, &mut row),
            Val::Arr(_) | Val::Obj(_) => {
                return Err(Error::str(format_args!("{cell} is not valid in a row")));
            }
            _ => json(cell, &mut row),
        }
    }
    Ok(Val::utf8_str(row))
}

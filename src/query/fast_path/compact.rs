//! Prints a part of a value as jaq would, from its text.

use klamm_json::{scan, write_string};

use super::{Scalar, unescape};
use crate::limits::SMALL_DEPTH_MAX;

/// The keys of an object are compared in pairs.
const KEYS_MAX: usize = 64;

/// `None` if the text needs an escape.
pub(super) fn write_plain_string(text: &[u8], out: &mut Vec<u8>) -> Option<()> {
    if text.iter().any(|byte| matches!(byte, ..b' ' | b'"' | b'\\' | 0x7f)) {
        return None;
    }
    out.push(b'"');
    out.extend_from_slice(text);
    out.push(b'"');
    Some(())
}

/// Appends a checked value without its spaces. `None` if jaq would change more than that.
pub(super) fn write_compact(json: &[u8], out: &mut Vec<u8>) -> Option<()> {
    match json.first()? {
        b'{' => return write_compact_object(json, out),
        b'[' => {
            let mut is_written = true;
            out.push(b'[');
            scan::elements(json, SMALL_DEPTH_MAX, |element| {
                is_written = is_written && write_compact(element, out).is_some();
                out.push(b',');
            })?;
            close(b']', out);
            return is_written.then_some(());
        }
        b'"' if !is_printed_unchanged(json) => {
            let start = out.len();
            write_string(&unescape(json)?, out);
            return is_printed_unchanged(&out[start..]).then_some(());
        }
        b'"' => {}
        _ => drop(Scalar::of(json)?.text()?),
    }
    out.extend_from_slice(json);
    Some(())
}

fn write_compact_object(json: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let mut keys: [&[u8]; KEYS_MAX] = [b""; KEYS_MAX];
    let mut count = 0;
    let mut write_member = |key, value| {
        if count == KEYS_MAX || keys[..count].contains(&key) {
            return None;
        }
        keys[count] = key;
        count += 1;
        out.push(if count == 1 { b'{' } else { b',' });
        write_plain_string(key, out)?;
        out.push(b':');
        write_compact(value, out)
    };
    let mut is_written = true;
    scan::members(json, SMALL_DEPTH_MAX, |key, value| {
        is_written = is_written && write_member(key.text, value).is_some();
    })?;
    out.extend_from_slice(if count == 0 { b"{}" } else { b"}" });
    is_written.then_some(())
}

/// Whether a string has just the escapes that jaq writes.
fn is_printed_unchanged(string: &[u8]) -> bool {
    let mut rest = string;
    while let Some(at) = memchr::memchr2(b'\\', 0x7f, rest) {
        let [b'\\', b'"' | b'\\' | b'n' | b'r' | b't', after @ ..] = &rest[at..] else { return false };
        rest = after;
    }
    true
}

/// Puts `bracket` in the place of the last comma.
pub(super) fn close(bracket: u8, out: &mut Vec<u8>) {
    out.pop_if(|last| *last == b',');
    out.push(bracket);
}

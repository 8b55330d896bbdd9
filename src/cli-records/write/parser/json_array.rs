//! `--json-array`: sends each element of a JSON array, on one line. Only one element is in memory at a time.

use std::borrow::Cow;

use klamm_cli_base::format::InputRecord;
use klamm_cli_base::text_file::NOT_UTF8;
use klamm_json::scan::{self, StringError};
use klamm_query::is_deeper;

use super::{Place, Receiver, Taken};
use crate::write::error::SendError;

/// A deeper element is not sent; checking it would take much of the stack.
const DEPTH_MAX: usize = 1_000;
const TOO_DEEP: &str = "the next element is nested more than 1000 levels deep; the rest was not sent";
const NOT_JSON: &str = "the next element is not JSON; the rest was not sent";

/// What may come next in the input.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Expected {
    /// Several arrays may follow each other.
    #[default]
    Array,
    FirstElement,
    Element,
    Comma,
}

/// Whether an input is probably one array, and not lines such as `[INFO] started`.
pub(crate) fn is_array(head: &[u8]) -> bool {
    let Some(content) = head.trim_ascii_start().strip_prefix(b"[") else { return false };
    matches!(content.first(), Some(b'\n' | b'\r')) || content.trim_ascii_start().starts_with(b"{")
}

/// Passes on every complete element in `bytes`.
pub(super) fn take(
    expected: &mut Expected,
    bytes: &[u8],
    is_last: bool,
    receiver: &mut dyn Receiver,
) -> Result<Taken, SendError> {
    let malformed =
        |rest: &[u8], why: &str| Ok(Taken::until(bytes.len() - rest.len(), Place::AfterLastRecord, why));
    let mut rest = scan::skip_space(bytes);
    let mut value = Vec::new();
    while let [first, after @ ..] = rest {
        *expected = match (*expected, first) {
            (Expected::Array, b'[') => Expected::FirstElement,
            (Expected::Array, _) => {
                let why = "a JSON array is expected; without '--json-array' each line is a record, and 'jq .FIELD' \
                           takes an array out of an object";
                return malformed(rest, why);
            }
            (Expected::FirstElement | Expected::Comma, b']') => Expected::Array,
            (Expected::Comma, b',') => Expected::Element,
            (Expected::Comma, _) => return malformed(rest, "',' or ']' is expected; the rest was not sent"),
            _ => {
                let Some(length) = compact(rest, &mut value) else { break };
                let (element, after) = rest.split_at(length);
                if !receiver.admit(length)? {
                    return Ok(Taken::of(bytes.len() - rest.len()));
                }
                if str::from_utf8(element).is_err() {
                    return malformed(rest, &format!("the next element {NOT_UTF8}; the rest was not sent"));
                }
                if !scan::is_valid(element, DEPTH_MAX) {
                    let why = if is_deeper(element, DEPTH_MAX) { TOO_DEEP } else { NOT_JSON };
                    return malformed(rest, why);
                }
                value.push(b'\n');
                let json = Cow::Borrowed(&value[..value.len() - 1]);
                receiver.record(&mut InputRecord { value: Some(json), ..Default::default() }, &value)?;
                *expected = Expected::Comma;
                rest = scan::skip_space(after);
                continue;
            }
        };
        rest = scan::skip_space(after);
    }
    if is_last && *expected != Expected::Array {
        return malformed(rest, "the input ends before its array does");
    }
    Ok(Taken::of(bytes.len() - rest.len()))
}

/// Copies the element at the start of `bytes` to `out` without white space, and returns its length. `None` if what
/// follows it is not in `bytes`.
fn compact(bytes: &[u8], out: &mut Vec<u8>) -> Option<usize> {
    out.clear();
    let mut depth = 0_usize;
    let mut at = 0;
    loop {
        let mut length = 1;
        match *bytes.get(at)? {
            b'"' => match scan::string(&bytes[at + 1..]) {
                Ok((after, _)) => length = bytes.len() - after.len() - at,
                // The buffer may end within an escape.
                Err(StringError::InvalidEscape) if !has_closing_quote(&bytes[at + 1..]) => return None,
                Err(StringError::Unterminated) => return None,
                Err(_) => return Some(at + 1),
            },
            b',' | b']' | b'}' if depth == 0 => return Some(at),
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            b' ' | b'\t' | b'\r' | b'\n' => {
                at += 1;
                continue;
            }
            _ => {}
        }
        out.extend_from_slice(&bytes[at..at + length]);
        at += length;
    }
}

fn has_closing_quote(string: &[u8]) -> bool {
    let mut is_escaped = false;
    string.iter().any(|byte| {
        let closes = *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        closes
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_element_is_complete_only_with_what_follows_it() {
        let text = br#"{ "a" : [1, "], \ud83d\ude42\\"] } ,"#;
        let mut out = Vec::new();
        for length in 0..text.len() {
            assert_eq!(compact(&text[..length], &mut out), None, "{length}");
        }
        assert_eq!(compact(text, &mut out), Some(text.len() - 1));
        assert_eq!(out, br#"{"a":[1,"], \ud83d\ude42\\"]}"#);
    }
}

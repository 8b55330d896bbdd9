//! Highlights JSON, and indents it.

use std::borrow::Cow;
use std::ops::Range;

use klamm_json::scan;

use super::paint::{BLUE, CONTINUATION, GREEN, ORANGE, PURPLE, Painter, Style};
use crate::format::highlight::Matches;
use crate::format::terminal::escape_json;

/// Deeper values are indented no further, so that the output grows no faster than the value.
const INDENTED_DEPTH_MAX: usize = 40;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Spacing {
    /// That of the text.
    Original,
    /// Each member or element has a line.
    Indented,
}

/// `json` is valid.
pub(super) fn write(json: &[u8], spacing: Spacing, painter: Painter<'_>, out: &mut Vec<u8>) {
    let matches = Matches::find(&painter.highlighter.value_patterns, json);
    if matches.first().is_none() && matches!(escape_json(json), Cow::Borrowed(_)) {
        write_tokens(json, spacing, painter, |token, out| out.extend_from_slice(&json[token]), out);
    } else {
        write_tokens(json, spacing, painter, |token, out| matches.write(token, escape_json, out), out);
    }
}

fn write_tokens(
    json: &[u8],
    spacing: Spacing,
    painter: Painter<'_>,
    write_token: impl Fn(Range<usize>, &mut Vec<u8>),
    out: &mut Vec<u8>,
) {
    let mut at = 0;
    let mut depth = 0;
    while let Some(&first) = json.get(at) {
        if let Some((style, rest)) = scalar(&json[at..]) {
            let end = json.len() - rest.len();
            painter.begin(style, out);
            write_token(at..end, out);
            painter.end(out);
            at = end;
            continue;
        }
        match first {
            b'\r' => {}
            _ if spacing == Spacing::Indented => write_indented(first, &mut depth, out),
            b'\n' => out.extend_from_slice(CONTINUATION),
            _ => write_token(at..at + 1, out),
        }
        at += 1;
    }
}

/// The style of the name, string, number or literal that `json` begins with, and what follows it.
#[inline(always)]
fn scalar(json: &[u8]) -> Option<(Style, &[u8])> {
    match json.split_first()? {
        (b'"', text) => {
            let (rest, _) = scan::string(text).ok()?;
            let is_name = scan::skip_space(rest).first() == Some(&b':');
            Some((if is_name { BLUE } else { GREEN }, rest))
        }
        (b'-' | b'0'..=b'9', _) => Some((ORANGE, scan::number(json).ok()?)),
        _ => Some((PURPLE, scan::literal(json)?.0)),
    }
}

/// Writes JSON's punctuation with line breaks, and drops its white space.
fn write_indented(punctuation: u8, depth: &mut usize, out: &mut Vec<u8>) {
    let new_line = |depth: usize, out: &mut Vec<u8>| {
        out.extend_from_slice(CONTINUATION);
        out.resize(out.len() + 2 * depth.min(INDENTED_DEPTH_MAX), b' ');
    };
    match punctuation {
        b'{' | b'[' | b',' => {
            *depth += usize::from(punctuation != b',');
            out.push(punctuation);
            new_line(*depth, out);
        }
        b'}' | b']' => {
            *depth -= 1;
            match out.trim_ascii_end() {
                empty @ [.., b'{' | b'['] => out.truncate(empty.len()),
                _ => new_line(*depth, out),
            }
            out.push(punctuation);
        }
        b':' => out.extend_from_slice(b": "),
        _ => {}
    }
}

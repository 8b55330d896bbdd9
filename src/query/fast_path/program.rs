//! Programs that select records and print parts of them: `select(E) | …`, and `.`, `.a` or `{a, b: E}` at the end.

use std::cell::Cell;

use klamm_json::{scan, write_string};

use super::{Context, EXPRESSION_DEPTH_MAX, Expression, Scalar, find_members, text_at, unescape};
use crate::limits::SMALL_DEPTH_MAX;
use crate::syntax::{Term, constant_string};
use crate::{Printed, stages};

/// The keys of an object are compared in pairs.
const KEYS_MAX: usize = 64;

thread_local! {
    static PRINTED: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

pub(crate) struct Program {
    names: Vec<String>,
    conditions: Vec<Expression>,
    /// `None` if jaq must work on the selected records.
    output: Option<Output>,
}

enum Output {
    Whole,
    Value(Expression),
    Object(Vec<(String, Expression)>),
}

impl Program {
    /// `None` if the query has neither a condition nor an object, and is not `.`.
    pub(crate) fn of(term: &Term<'_>) -> Option<Self> {
        let mut names = Vec::new();
        let mut conditions = Vec::new();
        let mut rest = term;
        loop {
            let (stage, next) = stages::split(rest);
            let Some(condition) = condition_of(stage, &mut names) else { break };
            conditions.push(condition);
            rest = next;
        }
        let output = Output::of(rest, &mut names);
        if conditions.is_empty() && matches!(output, None | Some(Output::Value(_))) {
            return None;
        }
        Some(Self { names, conditions, output })
    }

    /// Calls `each` with the result, if there is one. After `None`, there was no call.
    pub(crate) fn run(
        &self,
        json: &[u8],
        key: Option<&[u8]>,
        each: &mut impl FnMut(Printed<'_>),
    ) -> Option<()> {
        let members = find_members(json, &self.names)?;
        let context = Context { members: &members, key };
        for condition in &self.conditions {
            if !condition.evaluate(&context)?.is_true() {
                return Some(());
            }
        }
        let output = self.output.as_ref()?;
        if let Output::Value(expression) = output
            && let Some(operand) = expression.operand(&context)
        {
            return operand.scalar().printed().map(each);
        }
        let mut printed = PRINTED.take();
        printed.clear();
        let is_printed =
            output.write(json, &context, &mut printed).is_some() && str::from_utf8(&printed).is_ok();
        // A string is passed on without its quotes and escapes.
        let is_json = is_printed && !printed.starts_with(b"\"");
        if is_json {
            each(Printed::Json(&printed));
        }
        PRINTED.set(printed);
        is_json.then_some(())
    }
}

fn condition_of(term: &Term<'_>, names: &mut Vec<String>) -> Option<Expression> {
    Expression::of(stages::condition_of(term)?, names, EXPRESSION_DEPTH_MAX)
}

impl Output {
    fn of(term: &Term<'_>, names: &mut Vec<String>) -> Option<Self> {
        let members = match term {
            Term::Id => return Some(Self::Whole),
            Term::Obj(members) => members,
            _ => return Expression::of(term, names, EXPRESSION_DEPTH_MAX).map(Self::Value),
        };
        let mut object: Vec<(String, Expression)> = Vec::new();
        for (key, value) in members {
            let key = constant_string(key)?;
            let value = match value {
                Some(value) => Expression::of(value, names, EXPRESSION_DEPTH_MAX)?,
                None => Expression::path(std::slice::from_ref(&key), names)?,
            };
            if object.iter().any(|(earlier, _)| *earlier == key) {
                return None;
            }
            object.push((key, value));
        }
        Some(Self::Object(object))
    }

    fn write<'a>(&'a self, json: &[u8], context: &Context<'a, '_>, out: &mut Vec<u8>) -> Option<()> {
        match self {
            Self::Whole => write_compact(json.trim_ascii(), out),
            Self::Value(value) => write_value(value, context, out),
            Self::Object(members) => {
                out.push(b'{');
                for (key, value) in members {
                    write_plain_string(key.as_bytes(), out)?;
                    out.push(b':');
                    write_value(value, context, out)?;
                    out.push(b',');
                }
                close(b'}', out);
                Some(())
            }
        }
    }
}

fn write_value<'a>(value: &'a Expression, context: &Context<'a, '_>, out: &mut Vec<u8>) -> Option<()> {
    if let Expression::Path(index, keys) = value {
        return write_compact(text_at(context.members[*index], keys)?, out);
    }
    match value.evaluate(context)?.printed()? {
        Printed::String(text) => write_plain_string(text, out)?,
        Printed::Json(json) if scan::is_valid(json, 0) => out.extend_from_slice(json),
        Printed::Json(_) => return None,
    }
    Some(())
}

/// `None` if the text needs an escape.
fn write_plain_string(text: &[u8], out: &mut Vec<u8>) -> Option<()> {
    if text.iter().any(|byte| matches!(byte, ..b' ' | b'"' | b'\\' | 0x7f)) {
        return None;
    }
    out.push(b'"');
    out.extend_from_slice(text);
    out.push(b'"');
    Some(())
}

/// Appends a checked value without its spaces. `None` if jaq would change more than that.
fn write_compact(json: &[u8], out: &mut Vec<u8>) -> Option<()> {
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
fn close(bracket: u8, out: &mut Vec<u8>) {
    out.pop_if(|last| *last == b',');
    out.push(bracket);
}

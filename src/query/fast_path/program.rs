//! Programs that select records and print parts of them: `select(E) | …`, and `.`, `.a` or `{a, b: E}` at the end.

use std::cell::Cell;

use klamm_json::scan;

use super::compact::{close, write_compact, write_plain_string};
use super::{Context, EXPRESSION_DEPTH_MAX, Expression, find_members, text_at};
use crate::syntax::{Term, constant_string};
use crate::variables::Variables;
use crate::{Printed, stages};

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

    /// Calls `each` with every result. After `None`, there was no call.
    pub(crate) fn run(
        &self,
        json: &[u8],
        variables: &dyn Variables,
        each: &mut impl FnMut(Printed<'_>),
    ) -> Option<()> {
        let members = find_members(json, &self.names)?;
        let context = Context { members: &members, variables };
        for condition in &self.conditions {
            match condition.count_true(&context)? {
                0 => return Some(()),
                1 => {}
                // `select` repeats the record.
                _ => return None,
            }
        }
        let output = self.output.as_ref()?;
        let object = match output {
            Output::Value(expression) => return expression.print(&context, each),
            Output::Object(members) => Some(members),
            Output::Whole => None,
        };
        let mut printed = PRINTED.take();
        printed.clear();
        let written = match object {
            Some(members) => write_object(members, &context, &mut printed),
            None => write_compact(json.trim_ascii(), &mut printed),
        };
        let is_printed = written.is_some() && str::from_utf8(&printed).is_ok();
        if is_printed {
            each(Printed::Json(&printed));
        }
        PRINTED.set(printed);
        is_printed.then_some(())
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
}

fn write_object(
    members: &[(String, Expression)],
    context: &Context<'_, '_>,
    out: &mut Vec<u8>,
) -> Option<()> {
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

fn write_value<'a>(value: &'a Expression, context: &Context<'a, '_>, out: &mut Vec<u8>) -> Option<()> {
    if let Expression::Path(index, keys) = value {
        return write_compact(text_at(context.members[*index], keys)?, out);
    }
    match value.operand(context)?.scalar().printed()? {
        Printed::String(text) => write_plain_string(text, out)?,
        Printed::Json(json) if scan::is_valid(json, 0) => out.extend_from_slice(json),
        Printed::Json(_) => return None,
    }
    Some(())
}

//! Finds the mistakes in a query that show without a record.

use std::collections::{BTreeMap, BTreeSet};

use jaq_core::load::parse::{self, BinaryOp};
use jaq_core::ops::Cmp;
use jaq_json::{Val, read};
use regex_syntax::hir::{Hir, HirKind};

use crate::patterns::Pattern;
use crate::syntax::{Term, between_commas, children, constant_string};

/// Constants are evaluated by recursion.
const CONSTANT_DEPTH_MAX: usize = 16;

const ASSIGNMENT: &str = "'=' assigns, which is always true; '==' compares";
const LONE_LITERAL: &str =
    "a string or a number by itself is always true; compare with each one, or write '.FIELD | IN(1, 2)'";
const COMPARED_DEFAULT: &str =
    "only the default after '//' is compared; add parentheses, as in '(.FIELD // 0) > 100'";

/// Fails if a part of the query would fail on every value that reaches it, or has a test that cannot mean what it says.
pub(crate) fn check(query: &mut Term<'_>) -> Result<(), String> {
    let mut redefined = BTreeSet::new();
    // The query's own variables can have the names of the record's.
    let mut has_own_variables = false;
    let mut open = vec![query];
    while let Some(term) = open.pop() {
        match &*term {
            Term::Def(definitions, _) => {
                has_own_variables = true;
                for definition in definitions {
                    redefined.insert(definition.name);
                    redefined.extend(&definition.args);
                }
            }
            Term::BinOp(_, BinaryOp::Pipe(Some(_)), _) | Term::Fold(..) => has_own_variables = true,
            Term::Call(name, arguments) if !redefined.contains(name) => check_call(name, arguments)?,
            // A shell has removed the quotes. Other words are not defined, which the compiler reports.
            Term::BinOp(left, BinaryOp::Cmp(_), right)
                if !redefined.contains("error") && (is_error(left) || is_error(right)) =>
            {
                return Err("error without quotes raises an error; the string is \"error\"".to_owned());
            }
            Term::BinOp(left, BinaryOp::Cmp(Cmp::Eq | Cmp::Ne), right) if !has_own_variables => {
                check_variable(left, right)?;
                check_variable(right, left)?;
            }
            _ => {}
        }
        check_operands(term)?;
        open.extend(children(term));
    }
    Ok(())
}

/// Checks the conditions of `if`, `and`, `or` and `not`, what is compared with, and the default of `//`.
fn check_operands(term: &Term<'_>) -> Result<(), &'static str> {
    match term {
        Term::IfThenElse(branches, _) => branches.iter().try_for_each(|(it, _)| check_condition(it)),
        Term::BinOp(left, BinaryOp::And | BinaryOp::Or, right) => {
            if is_literal(right) && ends_by_comparing_with_literal(left) {
                return Err(LONE_LITERAL);
            }
            check_condition(left)?;
            check_condition(right)
        }
        Term::BinOp(_, BinaryOp::Cmp(_), choices) => match &**choices {
            Term::BinOp(_, BinaryOp::Or, last) if is_literal(last) => Err(LONE_LITERAL),
            _ => Ok(()),
        },
        Term::BinOp(left, BinaryOp::Pipe(None), right) if matches!(**right, Term::Call("not", _)) => {
            check_condition(left)
        }
        Term::BinOp(_, BinaryOp::Alt, default) if begins_by_comparing_literal(default) => {
            Err(COMPARED_DEFAULT)
        }
        _ => Ok(()),
    }
}

/// Fails if a term whose results are taken for true or false is always true by mistake.
pub(crate) fn check_condition(condition: &Term<'_>) -> Result<(), &'static str> {
    let mut open = vec![condition];
    while let Some(term) = open.pop() {
        match term {
            Term::BinOp(_, BinaryOp::Assign, _) => return Err(ASSIGNMENT),
            Term::BinOp(_, BinaryOp::Comma, _) => {
                let results = between_commas(term);
                if let [Term::BinOp(_, BinaryOp::Cmp(_), _), next, ..] = results[..]
                    && is_literal(next)
                {
                    return Err(LONE_LITERAL);
                }
                open.extend(results);
            }
            Term::BinOp(left, BinaryOp::Alt, right) => open.extend([&**left, &**right]),
            Term::BinOp(_, BinaryOp::Pipe(_), last) | Term::TryCatch(last, _) => open.push(last),
            _ => {}
        }
    }
    Ok(())
}

fn is_literal(term: &Term<'_>) -> bool {
    matches!(term, Term::Num(_)) || constant_string(term).is_some()
}

fn ends_by_comparing_with_literal(mut term: &Term<'_>) -> bool {
    while let Term::BinOp(_, BinaryOp::And | BinaryOp::Or, right) = term {
        term = right;
    }
    matches!(term, Term::BinOp(_, BinaryOp::Cmp(Cmp::Eq | Cmp::Ne), right) if is_literal(right))
}

fn begins_by_comparing_literal(mut term: &Term<'_>) -> bool {
    while let Term::BinOp(left, BinaryOp::And | BinaryOp::Or, _) = term {
        term = left;
    }
    matches!(term, Term::BinOp(left, BinaryOp::Cmp(_), _) if is_literal(left))
}

/// Fails if `variable` is one of the record's, and never has the type of `literal`.
fn check_variable(variable: &Term<'_>, literal: &Term<'_>) -> Result<(), String> {
    let name = match variable {
        Term::Var(name) => *name,
        Term::Path(start, _) if matches!(**start, Term::Var("$headers")) => "a header",
        _ => return Ok(()),
    };
    match (name, literal) {
        ("$key" | "$topic" | "a header", Term::Num(number)) => {
            Err(format!("{name} is a string, and never equals a number; write \"{number}\""))
        }
        ("$partition" | "$offset" | "$timestamp" | "$size" | "$producer", Term::Str(..)) => {
            Err(format!("{name} is a number, and never equals a string; omit the quotes"))
        }
        _ => Ok(()),
    }
}

fn is_error(term: &Term<'_>) -> bool {
    matches!(term, Term::Call("error", arguments) if arguments.is_empty())
}

fn check_call(name: &str, arguments: &[Term<'_>]) -> Result<(), String> {
    match (name, arguments) {
        ("select" | "any" | "all", [.., condition]) => Ok(check_condition(condition)?),
        ("test" | "match" | "capture" | "scan" | "splits", [source]) | ("sub" | "gsub", [source, _]) => {
            check_pattern(name, source, None)
        }
        ("test" | "match" | "capture" | "scan" | "splits" | "split", [source, flags])
        | ("sub" | "gsub", [source, _, flags]) => check_pattern(name, source, Some(flags)),
        ("startswith" | "endswith" | "split", [text]) => {
            let constants = constants(text, CONSTANT_DEPTH_MAX);
            let wrong = constants.iter().find(|value| !matches!(value, Val::TStr(_)));
            wrong.map_or(Ok(()), |wrong| Err(format!("{name} needs a string, not {wrong}")))
        }
        _ => Ok(()),
    }
}

fn check_pattern(name: &str, source: &Term<'_>, flags: Option<&Term<'_>>) -> Result<(), String> {
    let check = |source: &Val, flags: &Val| {
        let pattern = Pattern::new(source, flags)?;
        if name == "test" { Ok(()) } else { pattern.check_positions() }
    };
    let sources = constants(source, CONSTANT_DEPTH_MAX);
    let flags = flags.map_or(vec![Val::Null], |flags| constants(flags, CONSTANT_DEPTH_MAX));
    flags.iter().try_for_each(|flags| check(&Val::utf8_str("."), flags))?;
    sources.iter().try_for_each(|source| {
        if flags.is_empty() {
            // The flags depend on the record, and may allow comments.
            return check(source, &Val::Null).or_else(|_| check(source, &Val::utf8_str("x")));
        }
        flags.iter().try_for_each(|flags| check(source, flags))
    })
}

/// Those results of `term` that are known without a record.
fn constants(term: &Term<'_>, depth_max: usize) -> Vec<Val> {
    match term {
        Term::BinOp(left, BinaryOp::Comma, right) if depth_max > 0 => {
            [constants(left, depth_max - 1), constants(right, depth_max - 1)].concat()
        }
        _ => constant(term, depth_max).into_iter().collect(),
    }
}

/// The only result of `term`, if it is known without a record.
fn constant(term: &Term<'_>, depth_max: usize) -> Option<Val> {
    let inner = |term| constant(term, depth_max.checked_sub(1)?);
    match term {
        Term::Str(..) => constant_string(term).map(Val::from),
        Term::Num(text) | Term::Call(text @ ("null" | "true" | "false"), _) => {
            read::parse_single(text.as_bytes()).ok()
        }
        Term::BinOp(left, BinaryOp::Math(jaq_core::ops::Math::Add), right) => {
            (inner(left)? + inner(right)?).ok()
        }
        Term::Arr(Some(items)) => match &**items {
            Term::BinOp(left, BinaryOp::Comma, right) => [inner(left), inner(right)].into_iter().collect(),
            item => [inner(item)].into_iter().collect(),
        },
        _ => None,
    }
}

/// Whether a pattern matches any word without looking for a character, as `(?i)$X`, `a|$X` and `.*$X.*` do if X is not
/// set. A single `.*` is taken as meant.
pub fn is_empty_pattern(pattern: &str) -> bool {
    fn is_optional(part: &Hir) -> bool {
        match part.kind() {
            HirKind::Capture(group) => is_optional(&group.sub),
            other => matches!(other, HirKind::Repetition(it) if it.min == 0),
        }
    }
    fn is_empty(part: &Hir) -> bool {
        match part.kind() {
            HirKind::Literal(_) | HirKind::Class(_) => false,
            HirKind::Alternation(branches) => branches.iter().any(is_empty),
            HirKind::Concat(parts) => {
                let others: Vec<&Hir> = parts.iter().filter(|part| !is_empty(part)).collect();
                others.len() != 1 && others.into_iter().all(is_optional)
            }
            other => other.subs().iter().all(is_empty),
        }
    }
    regex_syntax::parse(pattern).is_ok_and(|parsed| is_empty(&parsed))
        && regex::Regex::new(pattern).is_ok_and(|it| it.is_match("x") && it.is_match("1"))
}

/// Whether the query searches for a text or a pattern that is empty.
pub(crate) fn has_empty_search(query: &mut Term<'_>) -> bool {
    let mut variables = BTreeMap::new();
    let mut open = vec![query];
    while let Some(term) = open.pop() {
        match &*term {
            Term::BinOp(value, BinaryOp::Pipe(Some(parse::Pattern::Var(name))), _) => {
                variables.insert(*name, sought_texts(value, &variables));
            }
            Term::Call(name, arguments) => {
                let is_empty = |text: String| match *name {
                    "test" | "match" | "capture" | "scan" => is_empty_pattern(&text),
                    "contains" | "startswith" | "endswith" => text.is_empty(),
                    _ => false,
                };
                if arguments.iter().take(1).flat_map(|sought| sought_texts(sought, &variables)).any(is_empty)
                {
                    return true;
                }
            }
            _ => {}
        }
        open.extend(children(term));
    }
    false
}

/// The constant strings of an argument, also in its arrays, objects and `variables`, and before a change of case.
fn sought_texts(argument: &Term<'_>, variables: &BTreeMap<&str, BTreeSet<String>>) -> BTreeSet<String> {
    let mut texts = BTreeSet::new();
    let mut open = vec![argument];
    while let Some(term) = open.pop() {
        match term {
            Term::BinOp(text, BinaryOp::Pipe(None), change)
                if matches!(**change, Term::Call("ascii_downcase" | "ascii_upcase", _)) =>
            {
                open.push(text);
            }
            Term::BinOp(left, BinaryOp::Comma, right) => open.extend([&**left, &**right]),
            Term::Arr(items) => open.extend(items.as_deref()),
            Term::Obj(members) => open.extend(members.iter().filter_map(|(_, value)| value.as_ref())),
            Term::Var(name) => texts.extend(variables.get(name).into_iter().flatten().cloned()),
            _ => {
                if let Some(Val::TStr(text)) = constant(term, CONSTANT_DEPTH_MAX) {
                    texts.insert(String::from_utf8_lossy(&text).into_owned());
                }
            }
        }
    }
    texts
}

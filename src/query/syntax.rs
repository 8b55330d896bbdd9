//! Analyzes the syntax tree of a query.

use jaq_core::load::lex::StrPart;
use jaq_core::load::parse::{self, BinaryOp, Pattern};
use jaq_core::path::Part;

pub(crate) type Term<'s> = parse::Term<&'s str>;

/// The terms in which [`named_paths`] looks for names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Within {
    Operators,
    OperatorsAndFunctions,
}

/// The paths of names, sorted, to all parts of the input that `term` can see; `None` if it may see the input as a whole.
pub(crate) fn named_paths(term: &mut Term<'_>, within: Within) -> Option<Vec<Vec<String>>> {
    let mut paths = Vec::new();
    let mut open = vec![term];
    while let Some(term) = open.pop() {
        match term {
            Term::Path(start, path) if matches!(**start, Term::Id) => {
                let names = Vec::from_iter(path.0.iter().map_while(|(part, _)| constant_name(part)));
                if names.is_empty() {
                    return None;
                }
                paths.push(names);
                // The first child is the `.` before the name.
                open.extend(children(term).into_iter().skip(1));
            }
            // The right side of a pipe and a `catch` have another input.
            Term::BinOp(_, BinaryOp::Pipe(None), _) | Term::TryCatch(..) => {
                open.extend(children(term).into_iter().take(1));
            }
            _ if only_passes_input_on(term) => open.extend(children(term)),
            _ if within == Within::Operators => return None,
            Term::Call("has", arguments) if arguments.len() == 1 => {
                paths.push(vec![constant_string(&arguments[0])?]);
            }
            _ => {
                let count = children_with_input(term)?;
                open.extend(children(term).into_iter().take(count));
            }
        }
    }
    paths.sort();
    Some(paths)
}

/// Whether `term` does nothing with its input except to give it to its children.
fn only_passes_input_on(term: &Term<'_>) -> bool {
    match term {
        Term::Num(_) | Term::Var(_) | Term::Str(..) | Term::Arr(_) | Term::Neg(_) | Term::Path(..) => true,
        Term::IfThenElse(_, otherwise) => otherwise.is_some(),
        Term::Obj(members) => members.iter().all(|(_, value)| value.is_some()),
        Term::Call(name, arguments) => {
            arguments.is_empty() && matches!(*name, "true" | "false" | "null" | "empty")
        }
        Term::BinOp(_, operator, _) => matches!(
            operator,
            BinaryOp::Pipe(Some(Pattern::Var(_)))
                | BinaryOp::Comma
                | BinaryOp::Alt
                | BinaryOp::Or
                | BinaryOp::And
                | BinaryOp::Math(_)
                | BinaryOp::Cmp(_)
        ),
        _ => false,
    }
}

/// For a function that does nothing else with its input, how many of its first children get it.
fn children_with_input(term: &Term<'_>) -> Option<usize> {
    match term {
        Term::Call(name, arguments) => match (*name, arguments.len()) {
            ("first" | "last" | "isempty" | "add", 1) | ("any" | "all", 2) => Some(1),
            ("limit" | "IN", 2) => Some(2),
            _ => None,
        },
        // The source and the first state.
        Term::Fold(_, _, Pattern::Var(_), _) => Some(2),
        _ => None,
    }
}

/// The term whose result a pipeline works on: `.user` in `.user | ascii_downcase`.
pub(crate) fn first_stage(mut term: Term<'_>) -> Term<'_> {
    loop {
        term = match term {
            Term::BinOp(left, BinaryOp::Pipe(None), _) => *left,
            Term::Call("first", mut arguments) if arguments.len() == 1 => arguments.remove(0),
            stage => return stage,
        };
    }
}

/// Whether `term` calls a function that adds or orders values of any type.
pub(crate) fn aggregates(term: &mut Term<'_>) -> bool {
    let mut open = vec![term];
    while let Some(term) = open.pop() {
        if let Term::Call(name, _) = term
            && matches!(name.trim_end_matches("_by"), "add" | "min" | "max" | "sort" | "unique" | "group")
        {
            return true;
        }
        open.extend(children(term));
    }
    false
}

/// The terms between the commas of `term`, in order.
pub(crate) fn between_commas<'t, 's>(term: &'t Term<'s>) -> Vec<&'t Term<'s>> {
    let mut terms = Vec::new();
    let mut open = vec![term];
    while let Some(term) = open.pop() {
        match term {
            Term::BinOp(left, BinaryOp::Comma, right) => open.extend([&**right, &**left]),
            _ => terms.push(term),
        }
    }
    terms
}

/// The `a` of `.a`.
pub(crate) fn constant_name(part: &Part<Term<'_>>) -> Option<String> {
    match part {
        Part::Index(name) => constant_string(name),
        Part::Range(..) => None,
    }
}

/// The value of a string without interpolations.
pub(crate) fn constant_string(term: &Term<'_>) -> Option<String> {
    let Term::Str(None, parts) = term else { return None };
    let text = |part: &StrPart<&str, Term<'_>>| match part {
        StrPart::Str(text) => Some((*text).to_owned()),
        StrPart::Char(character) => Some(character.to_string()),
        StrPart::Term(_) => None,
    };
    parts.iter().map(text).collect()
}

/// The terms directly inside `term`, in order.
pub(crate) fn children<'t, 's>(term: &'t mut Term<'s>) -> Vec<&'t mut Term<'s>> {
    match term {
        Term::Id | Term::Recurse | Term::Num(_) | Term::Break(_) | Term::Var(_) | Term::Arr(None) => {
            Vec::new()
        }
        Term::Arr(Some(inner)) | Term::Neg(inner) | Term::Label(_, inner) => vec![inner],
        Term::BinOp(left, BinaryOp::Pipe(Some(pattern)), right) => {
            [&mut **left].into_iter().chain(keys(pattern)).chain([&mut **right]).collect()
        }
        Term::BinOp(left, _, right) => vec![left, right],
        Term::Call(_, arguments) => arguments.iter_mut().collect(),
        Term::Str(_, parts) => parts
            .iter_mut()
            .filter_map(|part| if let StrPart::Term(term) = part { Some(term) } else { None })
            .collect(),
        Term::Obj(members) => {
            members.iter_mut().flat_map(|(key, value)| [key].into_iter().chain(value)).collect()
        }
        Term::Fold(_, source, pattern, arguments) => {
            [&mut **source].into_iter().chain(keys(pattern)).chain(arguments).collect()
        }
        Term::TryCatch(body, handler) => [&mut **body].into_iter().chain(handler.as_deref_mut()).collect(),
        Term::IfThenElse(branches, otherwise) => {
            let branches = branches.iter_mut().flat_map(|(condition, then)| [condition, then]);
            branches.chain(otherwise.as_deref_mut()).collect()
        }
        Term::Def(definitions, body) => {
            definitions.iter_mut().map(|one| &mut one.body).chain([&mut **body]).collect()
        }
        Term::Path(start, path) => {
            let indexes = path.0.iter_mut().flat_map(|(part, _)| match part {
                Part::Index(index) => [Some(index), None],
                Part::Range(from, to) => [from.as_mut(), to.as_mut()],
            });
            [&mut **start].into_iter().chain(indexes.flatten()).collect()
        }
    }
}

/// The terms that compute the keys of a pattern, as in `. as {(TERM): $x}`.
fn keys<'t, 's>(pattern: &'t mut Pattern<&'s str>) -> Vec<&'t mut Term<'s>> {
    let mut keys = Vec::new();
    let mut open = vec![pattern];
    while let Some(pattern) = open.pop() {
        match pattern {
            Pattern::Var(_) => {}
            Pattern::Arr(items) => open.extend(items),
            Pattern::Obj(members) => {
                for (key, inner) in members {
                    keys.push(key);
                    open.push(inner);
                }
            }
        }
    }
    keys
}

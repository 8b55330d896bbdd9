//! Rewrites the first stages of a query's pipeline, so that only the members that it reads need to be parsed.

use jaq_core::load::parse::BinaryOp;
use jaq_core::path::{Part, Path};

use crate::syntax::{Term, Within, children, constant_string, named_paths};

/// The first stage of `term`, and the rest.
pub(crate) fn split<'t, 's>(term: &'t Term<'s>) -> (&'t Term<'s>, &'t Term<'s>) {
    match term {
        Term::BinOp(left, BinaryOp::Pipe(None), right) => (left, right),
        last => (last, &Term::Id),
    }
}

/// The `C` of `select(C)`.
pub(crate) fn condition_of<'t, 's>(stage: &'t Term<'s>) -> Option<&'t Term<'s>> {
    match stage {
        Term::Call("select", arguments) if arguments.len() == 1 => arguments.first(),
        _ => None,
    }
}

pub(crate) fn without_leading_identity(mut term: Term<'_>) -> Term<'_> {
    loop {
        term = match term {
            Term::BinOp(left, BinaryOp::Pipe(None), right) if matches!(*left, Term::Id) => *right,
            other => return other,
        };
    }
}

/// The conditions of the leading `select`s, joined by `and`, as far as they only read members that they name.
pub(crate) fn leading_condition<'s>(term: &Term<'s>) -> Option<Term<'s>> {
    let (stage, rest) = split(term);
    let mut condition = with_plain_paths(without_leading_identity(condition_of(stage)?.clone()));
    named_paths(&mut condition, Within::OperatorsAndFunctions)?;
    Some(match leading_condition(rest) {
        Some(next) => Term::BinOp(Box::new(condition), BinaryOp::And, Box::new(next)),
        None => condition,
    })
}

/// An equivalent term, in which [`named_paths`] can follow what a leading `select` passes on and what `{a}` reads.
pub(crate) fn with_plain_paths(term: Term<'_>) -> Term<'_> {
    let mut term = with_selections_as_branches(term);
    let mut open = vec![&mut term];
    while let Some(term) = open.pop() {
        if let Term::Obj(members) = term {
            for (key, value) in members.iter_mut().filter(|(key, _)| constant_string(key).is_some()) {
                value.get_or_insert_with(|| {
                    Term::Path(Box::new(Term::Id), Path::from(Part::Index(key.clone())))
                });
            }
        }
        open.extend(children(term));
    }
    term
}

/// `select(C) | REST` becomes `if C then REST else empty end`.
fn with_selections_as_branches(term: Term<'_>) -> Term<'_> {
    let (stage, rest) = split(&term);
    let Some(condition) = condition_of(stage) else { return term };
    let branch = (without_leading_identity(condition.clone()), with_selections_as_branches(rest.clone()));
    Term::IfThenElse(vec![branch], Some(Box::new(Term::Call("empty", Vec::new()))))
}

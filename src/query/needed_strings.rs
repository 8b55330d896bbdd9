//! Finds the texts that a value's strings must contain for a query to select it.

use jaq_core::load::parse::BinaryOp;
use jaq_core::ops::Cmp;
use jaq_core::path::Part;

use crate::stages;
use crate::syntax::{Term, between_commas, constant_string};

/// Texts of which at least one is needed.
pub(crate) type Choice = Vec<String>;

/// In each list, every choice is needed.
#[derive(Default)]
pub(crate) struct NeededStrings {
    /// For a result that is neither false nor null.
    pub(crate) to_hold: Vec<Choice>,
    /// For any result.
    pub(crate) to_print: Vec<Choice>,
}

impl NeededStrings {
    pub(crate) fn of(term: &Term<'_>) -> Self {
        Self { to_hold: to_hold(term), to_print: to_print(term) }
    }
}

/// A longer text is in fewer values.
pub(crate) fn shortest_length(choice: &Choice) -> usize {
    choice.iter().map(String::len).min().unwrap_or(0)
}

fn to_print(term: &Term<'_>) -> Vec<Choice> {
    if let Term::TryCatch(body, None) = term {
        return to_print(body);
    }
    if matches!(term, Term::Id) {
        return Vec::new();
    }
    let (stage, rest) = stages::split(term);
    match stages::condition_of(stage) {
        Some(condition) => [to_hold(condition), to_print(rest)].concat(),
        None if only_picks(stage) => to_print(rest),
        None => Vec::new(),
    }
}

fn to_hold(term: &Term<'_>) -> Vec<Choice> {
    match term {
        Term::TryCatch(body, None) => to_hold(body),
        Term::BinOp(left, BinaryOp::Pipe(None), right) if only_picks(left) => to_hold(right),
        Term::BinOp(left, BinaryOp::And, right) => [to_hold(left), to_hold(right)].concat(),
        Term::BinOp(left, BinaryOp::Or, right) => Vec::from_iter(either(to_hold(left), to_hold(right))),
        Term::BinOp(value, BinaryOp::Cmp(Cmp::Eq), literal) if only_picks(value) => one_of(&[literal]),
        Term::BinOp(literal, BinaryOp::Cmp(Cmp::Eq), value) if only_picks(value) => one_of(&[literal]),
        Term::Call(name, arguments) => match (*name, &arguments[..]) {
            ("contains" | "startswith" | "endswith" | "index", [literal]) => one_of(&[literal]),
            ("IN", [literals]) => one_of(&between_commas(literals)),
            ("IN", [value, literals]) if only_picks(value) => one_of(&between_commas(literals)),
            ("any" | "select", [condition]) => to_hold(condition),
            ("any", [values, condition]) if only_picks(values) => to_hold(condition),
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}

fn either(left: Vec<Choice>, right: Vec<Choice>) -> Option<Choice> {
    let rarest = |choices: Vec<Choice>| choices.into_iter().max_by_key(shortest_length);
    Some([rarest(left)?, rarest(right)?].concat())
}

/// Nothing is needed unless all `literals` are strings that can be sought.
fn one_of(literals: &[&Term<'_>]) -> Vec<Choice> {
    // Half a surrogate pair is read as U+FFFD.
    let can_be_sought = |text: &String| !text.is_empty() && !text.contains(char::REPLACEMENT_CHARACTER);
    let choice: Option<Choice> =
        literals.iter().map(|it| constant_string(it).filter(can_be_sought)).collect();
    Vec::from_iter(choice)
}

/// Whether each result is a part of the input, null, or a default that has no text.
fn only_picks(term: &Term<'_>) -> bool {
    match term {
        Term::Id => true,
        Term::Path(start, path) => only_picks(start) && path.0.iter().all(|(part, _)| is_plain_step(part)),
        Term::TryCatch(body, None) => only_picks(body),
        Term::BinOp(left, BinaryOp::Pipe(None), right) => only_picks(left) && only_picks(right),
        Term::BinOp(left, BinaryOp::Alt, right) => only_picks(left) && (only_picks(right) || is_empty(right)),
        _ => false,
    }
}

/// `.a`, `[0]` or `[]`.
fn is_plain_step(part: &Part<Term<'_>>) -> bool {
    match part {
        Part::Index(index) => matches!(index, Term::Num(_)) || constant_string(index).is_some(),
        Part::Range(from, to) => from.is_none() && to.is_none(),
    }
}

/// `""` or `[]`.
fn is_empty(term: &Term<'_>) -> bool {
    matches!(term, Term::Arr(None)) || constant_string(term).is_some_and(|text| text.is_empty())
}

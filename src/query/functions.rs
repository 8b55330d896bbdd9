//! The functions that a query can call: jaq's, with replacements where they differ from jq's. Those that conditions
//! use often are native, since a definition in jq's language takes several times as long.

use std::cmp::Ordering;
use std::iter;

use jaq_core::load::parse::Def;
use jaq_core::native::{self, Fun};
use jaq_core::{Cv, Exn, Native, ValXs, load};
use jaq_json::{Error, Val, ValR};
use jaq_std::ValT as _;

use crate::{
    Limited, QueryError, builtins, constants, descent, limits, local_time, numbers, operators, paths,
    patterns, print, read,
};

const DEFINITIONS: &str = include_str!("definitions.jq");

/// jaq's functions that would end the process.
const HALTING: [&str; 2] = ["halt", "halt_error"];

pub(crate) fn definitions() -> Vec<Def<&'static str>> {
    let of_jaq = jaq_core::defs().chain(jaq_std::defs()).chain(jaq_json::defs());
    let own = load::parse(DEFINITIONS, |parser| parser.defs()).into_iter().flatten();
    let natives = own_natives();
    // A definition would hide a native function, also from jaq's other definitions.
    let is_kept = |definition: &Def<&str>| !is_replaced(definition.name, definition.args.len(), &natives);
    // jaq's `inside` calls `contains`, which is defined only after it.
    of_jaq.filter(|definition| is_kept(definition) && definition.name != "inside").chain(own).collect()
}

pub(crate) fn natives() -> Vec<Fun<Limited>> {
    let mut own = own_natives();
    let of_jaq = jaq_core::funs().chain(jaq_std::funs()).chain(jaq_json::funs());
    let renamed = of_jaq
        .map(|(name, arguments, run)| (if name == "contains" { "_contains" } else { name }, arguments, run));
    let kept: Vec<_> =
        renamed.filter(|(name, arguments, _)| !is_replaced(name, arguments.len(), &own)).collect();
    own.extend(kept);
    own
}

fn is_replaced(name: &str, arity: usize, own: &[Fun<Limited>]) -> bool {
    HALTING.contains(&name) || own.iter().any(|(own, arguments, _)| *own == name && arguments.len() == arity)
}

fn own_natives() -> Vec<Fun<Limited>> {
    let mut own: Vec<Fun<Limited>> = vec![
        ("fromjson", native::v(0), Native::<Limited>::new(from_json)),
        ("has", native::v(1), Native::<Limited>::new(|call| with_argument(call, has))),
        (
            "_check_containment",
            native::v(1),
            Native::<Limited>::new(|call| with_argument(call, check_containment)),
        ),
        ("range", native::v(3), Native::<Limited>::new(range)),
        ("tonumber", native::v(0), Native::<Limited>::new(|(_, text)| native::bome(numbers::parse(text)))),
    ];
    own.extend(builtins::functions());
    own.extend(descent::functions());
    own.extend(constants::functions());
    own.extend(local_time::functions());
    own.extend(operators::functions());
    own.extend(paths::functions());
    own.extend(patterns::functions());
    own.extend(print::functions());
    own
}

fn with_argument((mut context, input): Cv<'_, Limited>, run: fn(Val, &Val) -> ValR) -> ValXs<'_, Val> {
    native::bome(run(input, &context.pop_var()))
}

/// The text is from within a record, so it has the limits of a record.
fn from_json((context, input): Cv<'_, Limited>) -> ValXs<'_, Val> {
    let Val::TStr(text) = &input else { return native::bome(Err(Error::typ(input, "string"))) };
    let budget = context.data().budget;
    if let Some(value) = read::strict(text, budget.depth_max()) {
        return native::bome(Ok(value));
    }
    if !budget.admits(text) {
        limits::abandon(QueryError::TooDeep);
    }
    let parsed = jaq_json::read::parse_single(text);
    native::bome(parsed.map_err(|why| Error::str(format_args!("cannot parse {input} as JSON: {why}"))))
}

/// Each value counts as a step, since `last` and `skip` take values without evaluating a term.
fn range((mut context, _): Cv<'_, Limited>) -> ValXs<'_, Val> {
    let step = context.pop_var();
    let end = context.pop_var();
    let start = context.pop_var();
    let budget = context.data().budget;
    let direction = step.cmp(&Val::from(0_usize));
    if direction == Ordering::Equal {
        return Box::new(iter::empty());
    }
    let values = iter::successors(Some(Ok(start)), move |last: &ValR| {
        budget.step();
        Some(last.clone().ok()? + step.clone())
    });
    let is_before_end = move |value: &ValR| value.as_ref().map_or(true, |value| end.cmp(value) == direction);
    Box::new(values.take_while(is_before_end).map(|value| value.map_err(Exn::from)))
}

fn has(input: Val, key: &Val) -> ValR {
    Ok(Val::from(match (input, key) {
        (Val::Null, _) => false,
        (Val::Obj(members), Val::TStr(_)) => members.contains_key(key),
        (Val::Arr(items), Val::Num(_)) => {
            key.as_f64().is_some_and(|at| (0.0..items.len() as f64).contains(&at))
        }
        (input, _) => return Err(Error::str(format_args!("cannot check whether {input} has the key {key}"))),
    }))
}

/// jaq would say that an array does not contain a string that is one of its elements.
fn check_containment(input: Val, part: &Val) -> ValR {
    let is_same_kind = match (&input, part) {
        (Val::Bool(left), Val::Bool(right)) => left == right,
        _ => std::mem::discriminant(&input) == std::mem::discriminant(part),
    };
    if is_same_kind {
        return Ok(input);
    }
    Err(Error::str(format_args!("cannot check whether {input} contains {part}")))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::syntax::{Term, children};

    #[test]
    fn every_function_has_a_row_in_the_table_that_is_compared_with_jq() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/interop/suites/functions.jq");
        let table = std::fs::read_to_string(path).unwrap();
        let defined = definitions().into_iter().map(|definition| (definition.name, definition.args.len()));
        let native = natives().into_iter().map(|(name, arguments, _)| (name, arguments.len()));
        let mut lacking: BTreeSet<_> =
            defined.chain(native).filter(|(name, _)| !name.starts_with('_')).collect();
        for row in table.lines().filter(|line| !line.is_empty() && !line.starts_with(['>', '#'])) {
            let mut program = crate::compile::parse(row).unwrap();
            let mut open = vec![&mut program];
            while let Some(term) = open.pop() {
                if let Term::Call(name, arguments) = term {
                    lacking.remove(&(*name, arguments.len()));
                }
                open.extend(children(term));
            }
        }
        assert_eq!(lacking, BTreeSet::new());
    }
}

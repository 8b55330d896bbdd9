//! The functions that a query can call: jaq's, with replacements where they differ from jq's. Those that conditions
//! use often are native, since a definition in jq's language takes several times as long.

use jaq_core::load::parse::Def;
use jaq_core::native::{self, Fun};
use jaq_core::{Cv, Native, ValXs, load};
use jaq_json::{Error, Val, ValR, read};
use jaq_std::ValT as _;

use crate::{Limited, QueryError, limits, numbers, operators, paths, patterns, print};

const DEFINITIONS: &str = include_str!("definitions.jq");

/// jaq's functions that would end the process.
const HALTING: [&str; 2] = ["halt", "halt_error"];

pub(crate) fn definitions() -> Vec<Def<&'static str>> {
    let of_jaq = jaq_core::defs().chain(jaq_std::defs()).chain(jaq_json::defs());
    let own = load::parse(DEFINITIONS, |parser| parser.defs()).into_iter().flatten();
    // jaq's `inside` calls `contains`, which is defined only after it.
    let is_kept = |name| name != "inside" && !HALTING.contains(&name);
    of_jaq.filter(|definition| is_kept(definition.name)).chain(own).collect()
}

pub(crate) fn natives() -> impl Iterator<Item = Fun<Limited>> {
    let mut own: Vec<Fun<Limited>> = vec![
        ("fromjson", native::v(0), Native::<Limited>::new(from_json)),
        ("has", native::v(1), Native::<Limited>::new(|call| with_argument(call, has))),
        (
            "_check_containment",
            native::v(1),
            Native::<Limited>::new(|call| with_argument(call, check_containment)),
        ),
        ("_tonumber", native::v(0), Native::<Limited>::new(|(_, text)| native::bome(numbers::parse(text)))),
    ];
    own.extend(operators::functions());
    own.extend(paths::functions());
    own.extend(patterns::functions());
    own.extend(print::functions());
    let hidden: Vec<&str> = own.iter().map(|(name, ..)| *name).chain(HALTING).collect();
    let of_jaq = jaq_core::funs().chain(jaq_std::funs()).chain(jaq_json::funs());
    let renamed = of_jaq
        .map(|(name, arguments, run)| (if name == "contains" { "_contains" } else { name }, arguments, run));
    renamed.filter(move |(name, ..)| !hidden.contains(name)).chain(own)
}

fn with_argument((mut context, input): Cv<'_, Limited>, run: fn(Val, &Val) -> ValR) -> ValXs<'_, Val> {
    native::bome(run(input, &context.pop_var()))
}

/// The text is from within a record, so it has the limits of a record.
fn from_json((context, input): Cv<'_, Limited>) -> ValXs<'_, Val> {
    let Val::TStr(text) = &input else { return native::bome(Err(Error::typ(input, "string"))) };
    if !context.data().budget.admits(text) {
        limits::abandon(QueryError::TooDeep);
    }
    let parsed = read::parse_single(text);
    native::bome(parsed.map_err(|why| Error::str(format_args!("cannot parse {input} as JSON: {why}"))))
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

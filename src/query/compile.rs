//! Hands a query to jaq's parser and compiler, and words their errors.

use jaq_core::compile::Undefined;
use jaq_core::load::parse::Def;
use jaq_core::load::{self, Arena, Error, Errors, File, Loader};
use jaq_core::{Compiler, Filter};

use crate::constants::Constants;
use crate::syntax::Term;
use crate::variables::{self, Variable};
use crate::{Limited, functions, operators};

/// The name under which the rewritten query is defined.
const REWRITTEN: &str = "_query";

const INVALID: &str = "invalid jq query";

pub(crate) fn parse(text: &str) -> Result<Term<'_>, String> {
    // Only the loader explains why a text is not a term.
    let explain = || {
        let errors =
            Loader::new([]).load(&Arena::default(), File { code: text, path: () }).err().map(explained);
        errors.unwrap_or_else(|| INVALID.to_owned())
    };
    load::parse(text, |parser| parser.term()).ok_or_else(explain)
}

fn explained(errors: Errors<&str, ()>) -> String {
    let message = |expected: &str, rest: &str| match rest {
        "" => format!("{expected} expected at its end"),
        _ => format!("{expected} expected at {rest:?}"),
    };
    let first = match errors.into_iter().next() {
        Some((_, Error::Lex(all))) => all.first().map(|(expected, rest)| message(expected.as_str(), rest)),
        Some((_, Error::Parse(all))) => all.first().map(|(expected, rest)| message(expected.as_str(), rest)),
        _ => None,
    };
    first.unwrap_or_else(|| INVALID.to_owned())
}

/// What jaq runs, and the table that it needs.
pub(crate) struct Compiled {
    pub(crate) filter: Filter<Limited>,
    pub(crate) constants: Constants,
    /// Those that the filter expects, in order.
    pub(crate) variables: Vec<Variable>,
}

impl Compiled {
    /// `term` is all or a part of `text`.
    pub(crate) fn of(mut term: Term<'_>, text: &str) -> Result<Self, String> {
        operators::replace(&mut term);
        let constants = Constants::of(&mut term);
        let (names, variables) = variables::mentioned_in(text).into_iter().unzip();
        Ok(Self { filter: filter(term, &constants, names)?, constants, variables })
    }
}

fn filter<'s>(
    mut term: Term<'s>,
    constants: &'s Constants,
    variables: Vec<&'static str>,
) -> Result<Filter<Limited>, String> {
    constants.replace(&mut term);
    // The loader takes a syntax tree only as a definition.
    let mut definitions: Vec<Def<&str>> = functions::definitions();
    definitions.push(Def { name: REWRITTEN, args: Vec::new(), body: term });
    let arena = Arena::default();
    let modules =
        Loader::new(definitions).load(&arena, File { code: REWRITTEN, path: () }).map_err(explained)?;
    let compiler = Compiler::default().with_funs(functions::natives()).with_global_vars(variables);
    compiler.compile(modules).map_err(|errors| {
        let undefined = errors.iter().flat_map(|(_, errors)| errors);
        let names: Vec<String> =
            undefined.clone().map(|(name, kind)| format!("{} {name}", kind.as_str())).collect();
        let message = format!("there is no {}", names.join(", "));
        if undefined.into_iter().any(|(_, kind)| matches!(kind, Undefined::Var)) {
            return format!("{message}; the variables are {}", variables::names());
        }
        message
    })
}

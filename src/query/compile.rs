//! Hands a query to jaq's parser and compiler, and words their errors.

use jaq_core::load::parse::Def;
use jaq_core::load::{self, Arena, Error, Errors, File, Loader};
use jaq_core::{Compiler, Filter};

use crate::constants::Constants;
use crate::syntax::Term;
use crate::{Limited, functions, operators};

/// The name under which the rewritten query is defined.
const REWRITTEN: &str = "_query";

/// The variables that give a query the rest of the record.
const VARIABLES: [&str; 6] = ["$topic", "$partition", "$key", "$offset", "$timestamp", "$headers"];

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
}

impl Compiled {
    pub(crate) fn of(mut term: Term<'_>, has_variables: bool) -> Result<Self, String> {
        operators::replace(&mut term);
        let constants = Constants::of(&mut term);
        Ok(Self { filter: filter(term, &constants, has_variables)?, constants })
    }
}

fn filter<'s>(
    mut term: Term<'s>,
    constants: &'s Constants,
    has_variables: bool,
) -> Result<Filter<Limited>, String> {
    constants.replace(&mut term);
    // The loader takes a syntax tree only as a definition.
    let mut definitions: Vec<Def<&str>> = functions::definitions();
    definitions.push(Def { name: REWRITTEN, args: Vec::new(), body: term });
    let arena = Arena::default();
    let modules =
        Loader::new(definitions).load(&arena, File { code: REWRITTEN, path: () }).map_err(explained)?;
    let variables = VARIABLES.into_iter().filter(|_| has_variables);
    let compiler = Compiler::default().with_funs(functions::natives()).with_global_vars(variables);
    compiler.compile(modules).map_err(|errors| {
        let undefined = errors.iter().flat_map(|(_, errors)| errors);
        let names: Vec<String> = undefined.map(|(name, kind)| format!("{} {name}", kind.as_str())).collect();
        format!("there is no {}", names.join(", "))
    })
}

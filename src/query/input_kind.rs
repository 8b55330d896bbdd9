//! Whether a query needs its input to be a string, or to have members, so that `-R` or `--parse` would make it fail on every line.
//!
//! Only what the query does in any case counts, so a branch, `try` and `?` never do.

use jaq_core::load::lex::StrPart;
use jaq_core::load::parse::BinaryOp;
use jaq_core::path::{Opt, Part};

use crate::syntax::{Term, constant_string};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InputKind {
    String,
    /// An object or an array.
    Members,
}

/// The kind of input without which `term` has no result.
pub(crate) fn needed_by(term: &Term<'_>) -> Option<InputKind> {
    match term {
        Term::Path(start, path) if matches!(**start, Term::Id) => match path.0.first()? {
            (Part::Index(key), Opt::Essential) => needed_by_key(key),
            (Part::Range(None, None), Opt::Essential) => Some(InputKind::Members),
            _ => None,
        },
        Term::Path(inner, _) | Term::Arr(Some(inner)) | Term::Neg(inner) => needed_by(inner),
        Term::BinOp(left, operator, right) => {
            let right_gets_input = match operator {
                BinaryOp::Pipe(None) => matches!(**left, Term::Id | Term::Call("select", _)),
                BinaryOp::Pipe(Some(_)) | BinaryOp::Math(_) | BinaryOp::Cmp(_) => true,
                _ => false,
            };
            needed_by(left).or_else(|| right_gets_input.then(|| needed_by(right))?)
        }
        Term::IfThenElse(branches, _) => needed_by(&branches.first()?.0),
        Term::Obj(members) => members
            .iter()
            .find_map(|(key, value)| value.as_ref().map_or_else(|| needed_by_key(key), needed_by)),
        Term::Str(_, parts) => parts
            .iter()
            .find_map(|part| if let StrPart::Term(inner) = part { needed_by(inner) } else { None }),
        Term::Call(name, arguments) => needed_by_call(name, arguments),
        _ => None,
    }
}

fn needed_by_key(key: &Term<'_>) -> Option<InputKind> {
    constant_string(key).map(|_| InputKind::Members)
}

fn needed_by_call(name: &str, arguments: &[Term<'_>]) -> Option<InputKind> {
    match (name, arguments) {
        ("select" | "del" | "pick" | "path" | "first", [inner]) => needed_by(inner),
        ("has", [key]) => needed_by_key(key),
        ("keys" | "keys_unsorted" | "to_entries", []) | ("map" | "map_values" | "with_entries", [_]) => {
            Some(InputKind::Members)
        }
        ("fromjson" | "ascii_downcase" | "ascii_upcase", [])
        | ("startswith" | "endswith", [_])
        | ("test" | "match" | "capture" | "scan" | "split" | "splits" | "sub" | "gsub", [_, ..]) => {
            Some(InputKind::String)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_query_does_in_any_case_counts() {
        let members = [".a != 1", "del(.a)", "select(test(\"x\")) | .a = 1", "{a}", "\"\\(.a)\"", "1 < .[]"];
        let strings = ["gsub(\"a\"; \"b\")", "split(\" \")[0]", "if test(\"a\") then 1 else 2 end"];
        let either = [
            ".[1:9]",
            ".a? // .",
            "try .a catch 1",
            "(fromjson? // .) | .a",
            "tojson | test(\"a\")",
            "type == \"object\" and .a",
            "if type == \"string\" then . else .a end",
            "def keys: 1; keys",
        ];
        for (queries, expected) in
            [(&members[..], Some(InputKind::Members)), (&strings, Some(InputKind::String)), (&either, None)]
        {
            for query in queries {
                assert_eq!(needed_by(&crate::compile::parse(query).unwrap()), expected, "{query}");
            }
        }
    }
}

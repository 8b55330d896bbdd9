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

impl InputKind {
    /// Whether `term` has no result for another kind of input. It may need both kinds.
    pub(crate) fn is_needed_by(self, term: &Term<'_>) -> bool {
        let needs = |inner: &Term<'_>| self.is_needed_by(inner);
        match term {
            Term::Path(start, path) if matches!(**start, Term::Id) => match path.0.first() {
                Some((Part::Index(key), Opt::Essential)) => self.is_needed_by_key(key),
                Some((Part::Range(None, None), Opt::Essential)) => self == Self::Members,
                _ => false,
            },
            Term::Path(inner, _) | Term::Arr(Some(inner)) | Term::Neg(inner) => needs(inner),
            Term::BinOp(left, operator, right) => {
                let right_gets_input = match operator {
                    BinaryOp::Pipe(None) => matches!(**left, Term::Id | Term::Call("select", _)),
                    BinaryOp::Pipe(Some(_)) | BinaryOp::Math(_) | BinaryOp::Cmp(_) => true,
                    _ => false,
                };
                needs(left) || (right_gets_input && needs(right))
            }
            Term::IfThenElse(branches, _) => branches.first().is_some_and(|(condition, _)| needs(condition)),
            Term::Obj(members) => members
                .iter()
                .any(|(key, value)| value.as_ref().map_or_else(|| self.is_needed_by_key(key), needs)),
            Term::Str(_, parts) => {
                parts.iter().any(|part| matches!(part, StrPart::Term(inner) if needs(inner)))
            }
            Term::Call(name, arguments) => self.is_needed_by_call(name, arguments),
            _ => false,
        }
    }

    fn is_needed_by_key(self, key: &Term<'_>) -> bool {
        self == Self::Members && constant_string(key).is_some()
    }

    fn is_needed_by_call(self, name: &str, arguments: &[Term<'_>]) -> bool {
        match (name, arguments) {
            ("select" | "del" | "pick" | "path" | "first", [inner]) => self.is_needed_by(inner),
            ("has", [key]) => self.is_needed_by_key(key),
            ("keys" | "keys_unsorted" | "to_entries", []) | ("map" | "map_values" | "with_entries", [_]) => {
                self == Self::Members
            }
            ("fromjson" | "ascii_downcase" | "ascii_upcase", [])
            | ("startswith" | "endswith", [_])
            | ("test" | "match" | "capture" | "scan" | "split" | "splits" | "sub" | "gsub", [_, ..]) => {
                self == Self::String
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_query_does_in_any_case_counts() {
        let members = [".a != 1", "del(.a)", ".a = 1", "{a}", "\"\\(.a)\"", "1 < .[]"];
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
        let both = ["select(test(\"x\")) | del(.a)"];
        for (queries, expected) in [
            (&members[..], [true, false]),
            (&strings, [false, true]),
            (&either, [false; 2]),
            (&both, [true; 2]),
        ] {
            for query in queries {
                let term = crate::compile::parse(query).unwrap();
                let needed = [InputKind::Members, InputKind::String].map(|kind| kind.is_needed_by(&term));
                assert_eq!(needed, expected, "{query}");
            }
        }
    }
}

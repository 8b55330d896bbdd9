//! The fields of a record that a query names, so that they can be checked against a schema before it runs.
//!
//! It follows the places in the record that each term's results come from. A result that is computed has no place, so a name that
//! is read from it is not listed: the list may lack paths, but has none that the query does not read.

use std::collections::BTreeSet;

use jaq_core::load::lex::StrPart;
use jaq_core::load::parse::{BinaryOp, Pattern};
use jaq_core::path::Part;

use crate::syntax::{Term, constant_string};

/// Further places of one term, and further steps of one path, are not followed.
const PLACES_MAX: usize = 16;
const STEPS_MAX: usize = 64;

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct FieldPath {
    /// Whether it begins at `$key | fromjson`, and not at the query's input.
    pub is_in_key: bool,
    /// Each is a member's name, or `None` for any element or member.
    pub steps: Vec<Option<String>>,
}

#[derive(Clone)]
enum Place {
    At(FieldPath),
    KeyText,
    /// An array that the query has built of such values.
    ArrayOf(Box<Self>),
}

/// The paths that end in a name, sorted.
pub(crate) fn of(query: &Term<'_>) -> Vec<FieldPath> {
    let mut finder = Finder { variables: vec![("$key", vec![Place::KeyText])], ..Finder::default() };
    finder.term(query, &[Place::At(FieldPath::default())]);
    finder.found.into_iter().collect()
}

#[derive(Default)]
struct Finder<'s> {
    found: BTreeSet<FieldPath>,
    /// The innermost last.
    variables: Vec<(&'s str, Vec<Place>)>,
    /// The functions that the query defines.
    defined: BTreeSet<&'s str>,
}

fn step(places: &[Place], name: Option<&str>) -> Vec<Place> {
    let within = |place: &Place| match place {
        Place::At(path) if path.steps.len() < STEPS_MAX => {
            let mut path = path.clone();
            path.steps.push(name.map(str::to_owned));
            Some(Place::At(path))
        }
        Place::ArrayOf(element) if name.is_none() => Some((**element).clone()),
        _ => None,
    };
    places.iter().filter_map(within).collect()
}

fn elements(places: &[Place]) -> Vec<Place> {
    step(places, None)
}

fn array_of(places: Vec<Place>) -> Vec<Place> {
    let depth = |place: &Place| {
        std::iter::successors(
            Some(place),
            |it| if let Place::ArrayOf(inner) = it { Some(inner) } else { None },
        )
        .count()
    };
    places.into_iter().filter(|it| depth(it) < STEPS_MAX).map(|it| Place::ArrayOf(Box::new(it))).collect()
}

impl<'s> Finder<'s> {
    /// The places of the results of `term`, whose input is at one of the places `input`.
    fn term(&mut self, term: &Term<'s>, input: &[Place]) -> Vec<Place> {
        let outer_variables = self.variables.len();
        let mut results = Vec::new();
        match term {
            Term::Id => results = input.to_vec(),
            Term::Var(name) => {
                let bound = self.variables.iter().rfind(|(known, _)| known == name);
                results.extend(bound.into_iter().flat_map(|(_, places)| places.clone()));
            }
            Term::Path(start, path) => {
                results = self.term(start, input);
                for (part, _) in &path.0 {
                    results = self.part(part, results, input);
                }
            }
            Term::BinOp(left, operator, right) => results = self.operator(left, operator, right, input),
            Term::Call(name, arguments) if !self.defined.contains(name) => {
                results = self.call(name, arguments, input);
            }
            Term::Arr(Some(items)) => results = array_of(self.term(items, input)),
            Term::Label(_, body) | Term::TryCatch(body, _) => results = self.term(body, input),
            Term::IfThenElse(branches, otherwise) => {
                for (condition, then) in branches {
                    self.term(condition, input);
                    results.extend(self.term(then, input));
                }
                results.extend(self.term(otherwise.as_deref().unwrap_or(&Term::Id), input));
            }
            Term::Def(definitions, body) => {
                self.defined.extend(definitions.iter().map(|definition| definition.name));
                results = self.term(body, input);
            }
            other => self.computed(other, input),
        }
        self.variables.truncate(outer_variables);
        results.truncate(PLACES_MAX);
        results
    }

    /// A term whose results have no place.
    fn computed(&mut self, term: &Term<'s>, input: &[Place]) {
        match term {
            Term::Neg(number) => drop(self.term(number, input)),
            Term::Str(_, parts) => {
                for part in parts {
                    if let StrPart::Term(inner) = part {
                        self.term(inner, input);
                    }
                }
            }
            Term::Obj(members) => {
                for (key, value) in members {
                    match value {
                        Some(value) => drop((self.term(key, input), self.term(value, input))),
                        None => drop(self.index(key, input, input)),
                    }
                }
            }
            Term::Fold(_, source, pattern, arguments) => {
                let items = self.term(source, input);
                let Some((first_state, steps)) = arguments.split_first() else { return };
                self.term(first_state, input);
                self.bind(pattern, items, input);
                for step in steps {
                    self.term(step, &[]);
                }
            }
            _ => {}
        }
    }

    /// The members of `places` that `key` selects.
    fn index(&mut self, key: &Term<'s>, places: &[Place], input: &[Place]) -> Vec<Place> {
        let Some(name) = constant_string(key) else {
            self.term(key, input);
            return elements(places);
        };
        let members = step(places, Some(&name));
        for member in &members {
            if let Place::At(path) = member {
                self.found.insert(path.clone());
            }
        }
        members
    }

    fn part(&mut self, part: &Part<Term<'s>>, places: Vec<Place>, input: &[Place]) -> Vec<Place> {
        match part {
            Part::Index(key) => self.index(key, &places, input),
            Part::Range(None, None) => elements(&places),
            Part::Range(from, to) => {
                for end in from.iter().chain(to) {
                    self.term(end, input);
                }
                places
            }
        }
    }

    fn bind(&mut self, pattern: &Pattern<&'s str>, places: Vec<Place>, input: &[Place]) {
        match pattern {
            Pattern::Var(name) => self.variables.push((name, places)),
            Pattern::Arr(items) => {
                for item in items {
                    self.bind(item, elements(&places), input);
                }
            }
            Pattern::Obj(members) => {
                for (key, inner) in members {
                    let member = self.index(key, &places, input);
                    self.bind(inner, member, input);
                }
            }
        }
    }

    fn operator(
        &mut self,
        left: &Term<'s>,
        operator: &BinaryOp<&'s str>,
        right: &Term<'s>,
        input: &[Place],
    ) -> Vec<Place> {
        // An assignment may add a field of any name.
        let of_left = if matches!(operator, BinaryOp::Assign) { Vec::new() } else { self.term(left, input) };
        match operator {
            BinaryOp::Pipe(None) => self.term(right, &of_left),
            BinaryOp::Pipe(Some(pattern)) => {
                self.bind(pattern, of_left, input);
                self.term(right, input)
            }
            BinaryOp::Comma | BinaryOp::Alt => [of_left, self.term(right, input)].concat(),
            _ => {
                self.term(right, if matches!(operator, BinaryOp::Update) { &of_left } else { input });
                Vec::new()
            }
        }
    }

    fn call(&mut self, name: &str, arguments: &[Term<'s>], input: &[Place]) -> Vec<Place> {
        match (name, arguments) {
            ("fromjson", []) if input.iter().any(|place| matches!(place, Place::KeyText)) => {
                return vec![Place::At(FieldPath { is_in_key: true, steps: Vec::new() })];
            }
            ("first" | "last" | "min" | "max", []) => return elements(input),
            ("values" | "objects" | "arrays" | "iterables" | "sort" | "unique" | "reverse", []) => {
                return input.to_vec();
            }
            ("select" | "del", [inner]) => {
                self.term(inner, input);
                return input.to_vec();
            }
            ("first" | "last", [values]) | ("limit" | "nth" | "skip", [_, values]) => {
                return self.term(values, input);
            }
            ("map" | "map_values", [change]) => return array_of(self.term(change, &elements(input))),
            ("sort_by" | "unique_by" | "group_by" | "min_by" | "max_by", [key]) => {
                self.term(key, &elements(input));
                return match name {
                    "group_by" => array_of(input.to_vec()),
                    "min_by" | "max_by" => elements(input),
                    _ => input.to_vec(),
                };
            }
            ("any" | "all" | "INDEX", [each]) => drop(self.term(each, &elements(input))),
            ("any" | "all" | "INDEX", [values, each]) => {
                let values = self.term(values, input);
                self.term(each, &values);
            }
            ("has", [key]) => drop(self.index(key, input, input)),
            ("contains", [Term::Obj(members)]) => {
                for (key, value) in members {
                    let member = self.index(key, input, input);
                    if let Some(inner @ Term::Obj(_)) = value {
                        self.call(name, std::slice::from_ref(inner), &member);
                    }
                }
            }
            // These give their arguments other inputs than their own.
            (
                "with_entries" | "walk" | "recurse" | "paths" | "repeat" | "while" | "until" | "sub" | "gsub",
                _,
            ) => {}
            _ => {
                for argument in arguments {
                    self.term(argument, input);
                }
            }
        }
        Vec::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_followed_through_pipes_functions_and_variables() {
        for (query, expected) in [
            (".a.b > 1 and has(\"c\")", "a a.b c"),
            (".a | select(.b) | {c, d: .e}", "a a.b a.c a.e"),
            (".a | map(.b) | any(.c)", "a a.*.b a.*.b.c"),
            ("[.a[0]] | first | \"\\(.b)\"", "a a.*.b"),
            (".a as {b: $x} | reduce $x[] as $y (0; .z + $y.c)", "a a.b a.b.*.c"),
            ("$key | fromjson.a", "key:a"),
            ("{z: .a} | .z", "a"),
            (".z = .a | .z", "a"),
            ("with_entries(.key), (.a | fromjson | .z), $headers.z", "a"),
            ("def map(f): 1; map(.z)", ""),
        ] {
            let text = |path: &FieldPath| {
                let steps = Vec::from_iter(path.steps.iter().map(|step| step.as_deref().unwrap_or("*")));
                format!("{}{}", if path.is_in_key { "key:" } else { "" }, steps.join("."))
            };
            let paths = of(&crate::compile::parse(query).unwrap());
            assert_eq!(Vec::from_iter(paths.iter().map(text)).join(" "), expected, "{query}");
        }
    }
}

//! Evaluates the terms that consist mostly of constant text in one step each: paths of names, objects and interpolations.
//!
//! jaq builds each piece of text anew for each record, and allocates about ten times for it. A native function cannot have data
//! of its own, so its last argument is the index of its texts in a table.

use std::collections::BTreeSet;

use jaq_core::box_iter::box_once;
use jaq_core::load::lex::StrPart;
use jaq_core::load::parse::BinaryOp;
use jaq_core::native::{self, Fun};
use jaq_core::path::{Opt, Part};
use jaq_core::{Ctx, Exn, Native, ValT as _};
use jaq_json::{Map, Val, ValR};
use jaq_std::ValT as _;

use crate::syntax::{Term, children, constant_string};
use crate::{Limited, print};

/// Larger objects and interpolations are left to jaq.
pub(crate) const VALUES_MAX: usize = 24;
/// Up to this size, comparing all names of an object costs less than building and hashing one.
const SCANNED_MEMBERS_MAX: usize = 32;

/// The texts of each such term of a query.
pub(crate) struct Constants {
    /// Sorted.
    texts: Vec<Vec<String>>,
    /// The digits of each index, since a syntax tree borrows its numbers.
    indexes: Vec<String>,
}

impl Constants {
    pub(crate) fn of(term: &mut Term<'_>) -> Self {
        let mut texts = BTreeSet::new();
        let mut open = vec![term];
        while let Some(term) = open.pop() {
            texts.extend(texts_of(term));
            open.extend(children(term));
        }
        let indexes = (0..texts.len()).map(|index| index.to_string()).collect();
        Self { texts: texts.into_iter().collect(), indexes }
    }

    pub(crate) fn replace<'s>(&'s self, term: &mut Term<'s>) {
        let mut open = vec![term];
        while let Some(term) = open.pop() {
            if let Some(index) = texts_of(term).and_then(|texts| self.texts.binary_search(&texts).ok()) {
                *term =
                    as_call(std::mem::take(term), self.texts[index].len(), Term::Num(&self.indexes[index]));
            }
            open.extend(children(term));
        }
    }
}

/// The names at the start of a path, the keys of an object, or the texts around interpolations.
fn texts_of(term: &Term<'_>) -> Option<Vec<String>> {
    let name = |part: &(Part<Term<'_>>, Opt)| match part {
        (Part::Index(name), Opt::Essential) => constant_string(name),
        _ => None,
    };
    let texts: Vec<String> = match term {
        Term::Path(_, path) => path.0.iter().map_while(name).collect(),
        Term::Obj(members) if members.len() <= VALUES_MAX => members
            .iter()
            .map(|(key, value)| value.as_ref().and(constant_string(key)))
            .collect::<Option<_>>()?,
        Term::Str(_, parts) => {
            Some(texts_around(parts)).filter(|texts| (2..=VALUES_MAX + 1).contains(&texts.len()))?
        }
        _ => return None,
    };
    (!texts.is_empty()).then_some(texts)
}

fn texts_around(parts: &[StrPart<&str, Term<'_>>]) -> Vec<String> {
    let mut texts = Vec::new();
    let mut text = String::new();
    for part in parts {
        match part {
            StrPart::Str(plain) => text.push_str(plain),
            StrPart::Char(character) => text.push(*character),
            StrPart::Term(_) => texts.push(std::mem::take(&mut text)),
        }
    }
    texts.push(text);
    texts
}

/// jaq calls a function for each combination of its arguments' results, as it builds an object or a string for each.
fn as_call<'s>(term: Term<'s>, text_count: usize, index: Term<'s>) -> Term<'s> {
    let piped = |left, right| Term::BinOp(Box::new(left), BinaryOp::Pipe(None), Box::new(right));
    match term {
        Term::Path(start, mut path) => {
            let call = Term::Call("_field", vec![index]);
            let start = if matches!(*start, Term::Id) { call } else { piped(*start, call) };
            path.0.drain(..text_count);
            if path.0.is_empty() { start } else { Term::Path(Box::new(start), path) }
        }
        Term::Obj(members) => {
            Term::Call("_object", members.into_iter().filter_map(|(_, value)| value).chain([index]).collect())
        }
        Term::Str(format, parts) => {
            let formatted = |part| match (part, format) {
                (StrPart::Term(term), Some(format)) => Some(piped(term, Term::Call(format, Vec::new()))),
                (StrPart::Term(term), None) => Some(term),
                _ => None,
            };
            Term::Call("_interpolate", parts.into_iter().filter_map(formatted).chain([index]).collect())
        }
        other => other,
    }
}

pub(crate) fn functions() -> Vec<Fun<Limited>> {
    let mut functions = vec![("_field", native::v(1), field())];
    for count in 1..=VALUES_MAX {
        let object = Native::<Limited>::new(|(context, _)| native::bome(Ok(object(context))));
        let interpolate = Native::<Limited>::new(|(context, _)| native::bome(Ok(interpolate(context))));
        functions.push(("_object", native::v(count + 1), object));
        functions.push(("_interpolate", native::v(count + 1), interpolate));
    }
    functions
}

fn pop_texts<'a>(context: &mut Ctx<'a, Limited>) -> &'a [String] {
    let index = context.pop_var().as_isize().and_then(|index| usize::try_from(index).ok());
    let constants = context.data().constants;
    index.and_then(|index| constants.texts.get(index)).map_or(&[], Vec::as_slice)
}

/// The `count` arguments before the index, in order.
fn pop_values(context: &mut Ctx<'_, Limited>, count: usize) -> impl Iterator<Item = Val> + use<> {
    Vec::from_iter((0..count).map(|_| context.pop_var())).into_iter().rev()
}

fn object(mut context: Ctx<'_, Limited>) -> Val {
    let keys = pop_texts(&mut context);
    let values = pop_values(&mut context, keys.len());
    Val::obj(keys.iter().map(|key| Val::utf8_str(key.clone())).zip(values).collect::<Map>())
}

fn interpolate(mut context: Ctx<'_, Limited>) -> Val {
    let texts = pop_texts(&mut context);
    let mut values = pop_values(&mut context, texts.len().saturating_sub(1));
    let mut joined = Vec::with_capacity(print::TEXT_BYTES_EXPECTED);
    for text in texts {
        joined.extend_from_slice(text.as_bytes());
        if let Some(value) = values.next() {
            print::text(&value, &mut joined);
        }
    }
    Val::utf8_str(joined)
}

fn field() -> Native<Limited> {
    let values =
        Native::<Limited>::new(|(mut context, value)| native::bome(follow(value, pop_texts(&mut context))));
    values.with_paths(|(mut context, (value, path))| {
        let names = pop_texts(&mut context);
        let path = names.iter().fold(path, |path, name| path.cons(Val::utf8_str(name.clone())));
        box_once(follow(value, names).map(|found| (found, path)).map_err(Exn::from))
    })
}

fn follow(value: Val, names: &[String]) -> ValR {
    names.iter().try_fold(value, |value, name| match &value {
        Val::Obj(members) if members.len() <= SCANNED_MEMBERS_MAX => {
            let found = members.iter().find(|(key, _)| key.as_bytes() == Some(name.as_bytes()));
            Ok(found.map_or(Val::Null, |(_, member)| member.clone()))
        }
        _ => value.index(&Val::utf8_str(name.clone())),
    })
}

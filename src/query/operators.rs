//! Replaces jaq's comparisons, arithmetic, assignments, keys, slices and interpolations by functions that behave as jq's do.

use jaq_core::Native;
use jaq_core::load::lex::StrPart;
use jaq_core::load::parse::BinaryOp;
use jaq_core::native::{self, Fun};
use jaq_core::ops::{Cmp, Math};
use jaq_core::path::{Opt, Part, Path};
use jaq_json::Val;
use klamm_json::scan;

use crate::syntax::{Term, children, constant_string};
use crate::{Limited, Misorder, Mixing, constants, numbers};

const COMPARISONS: [(Cmp, &str); 6] = [
    (Cmp::Lt, "_lt"),
    (Cmp::Le, "_le"),
    (Cmp::Gt, "_gt"),
    (Cmp::Ge, "_ge"),
    (Cmp::Eq, "_eq"),
    (Cmp::Ne, "_ne"),
];
/// The first four of [`COMPARISONS`] within `try` or `?`, which say that values of other types are expected.
const TRIED_ORDERS: [&str; 4] = ["_try_lt", "_try_le", "_try_gt", "_try_ge"];
const ARITHMETIC: [(Math, &str); 5] =
    [(Math::Add, "_add"), (Math::Sub, "_sub"), (Math::Mul, "_mul"), (Math::Div, "_div"), (Math::Rem, "_rem")];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Plain,
    Tried,
}

pub(crate) fn replace(query: &mut Term<'_>) {
    let mut open = vec![(query, Scope::Plain)];
    while let Some((term, scope)) = open.pop() {
        if let Term::BinOp(left, operator, right) = term
            && !is_same_in_jaq(left, operator, right)
            && let Some(function) = function_of(operator, scope)
        {
            // jq runs the left operand once for each result of the right one. That decides whether a true result
            // comes before an error.
            let operands = vec![std::mem::take(&mut **right), std::mem::take(&mut **left)];
            *term = Term::Call(function, operands);
        }
        if let Term::BinOp(paths, operator, change) = term
            && let Some(function) = assignment_of(operator)
        {
            *term = Term::Call(function, vec![std::mem::take(&mut **paths), std::mem::take(&mut **change)]);
        }
        if let Term::Obj(members) = term {
            // jaq takes any value for a key, which is no JSON.
            for (key, _) in
                members.iter_mut().filter(|(key, value)| value.is_some() && !matches!(key, Term::Str(..)))
            {
                let check = Term::Call("_key", Vec::new());
                *key = Term::BinOp(Box::new(std::mem::take(key)), BinaryOp::Pipe(None), Box::new(check));
            }
        }
        if let Term::Str(format @ None, parts) = term
            && parts.iter().filter(|part| matches!(part, StrPart::Term(_))).count() > constants::VALUES_MAX
        {
            *format = Some("@text");
        }
        if matches!(term, Term::Recurse) {
            *term = Term::Call("_recurse", Vec::new());
        }
        replace_last_slice(term);
        let of_first = if matches!(term, Term::TryCatch(..)) { Scope::Tried } else { scope };
        let scopes = std::iter::once(of_first).chain(std::iter::repeat(scope));
        open.extend(children(term).into_iter().zip(scopes));
    }
}

/// jaq cannot slice null, but it can index it with the object that stands for a slice in a path. It would index an object
/// too, so the value is checked first.
fn replace_last_slice(term: &mut Term<'_>) {
    let Term::Path(start, path) = term else { return };
    let is_slice =
        |part: &Part<Term<'_>>| matches!(part, Part::Range(from, to) if from.is_some() || to.is_some());
    let Some(at) = path.0.iter().rposition(|(part, _)| is_slice(part)) else { return };
    let before = Term::Path(std::mem::take(start), Path(path.0.drain(..at).collect()));
    let (part, optional) = &mut path.0[0];
    let mut check = Term::Call("_sliceable", Vec::new());
    if matches!(optional, Opt::Optional) {
        check = Term::TryCatch(Box::new(check), None);
    }
    **start = Term::BinOp(Box::new(before), BinaryOp::Pipe(None), Box::new(check));
    if let Part::Range(from, to) = part {
        let ends = [from, to].map(|end| end.take().unwrap_or(Term::Call("_null", Vec::new())));
        *part = Part::Index(Term::Call("_slice", ends.into()));
    }
}

fn assignment_of(operator: &BinaryOp<&str>) -> Option<&'static str> {
    Some(match operator {
        BinaryOp::Assign => "_assign",
        BinaryOp::Update => "_update",
        BinaryOp::UpdateAlt => "_update_alt",
        BinaryOp::UpdateMath(Math::Add) => "_update_add",
        BinaryOp::UpdateMath(Math::Sub) => "_update_sub",
        BinaryOp::UpdateMath(Math::Mul) => "_update_mul",
        BinaryOp::UpdateMath(Math::Div) => "_update_div",
        BinaryOp::UpdateMath(Math::Rem) => "_update_rem",
        _ => return None,
    })
}

/// jaq's own operators are faster. These differ only in the order of their operands, which a string literal makes irrelevant.
fn is_same_in_jaq(left: &Term<'_>, operator: &BinaryOp<&str>, right: &Term<'_>) -> bool {
    let is_literal = |term: &Term<'_>| constant_string(term).is_some();
    matches!(operator, BinaryOp::Math(Math::Add)) && (is_literal(left) || is_literal(right))
}

fn function_of(operator: &BinaryOp<&str>, scope: Scope) -> Option<&'static str> {
    match operator {
        BinaryOp::Cmp(used) => {
            let index = COMPARISONS.iter().position(|(known, _)| known == used)?;
            Some(if scope == Scope::Tried && is_order(*used) {
                TRIED_ORDERS[index]
            } else {
                COMPARISONS[index].1
            })
        }
        BinaryOp::Math(used) => ARITHMETIC.iter().find(|(known, _)| known == used).map(|(_, name)| *name),
        _ => None,
    }
}

pub(crate) fn functions() -> [Fun<Limited>; 15] {
    [
        comparison::<0, false>(),
        comparison::<1, false>(),
        comparison::<2, false>(),
        comparison::<3, false>(),
        comparison::<4, false>(),
        comparison::<5, false>(),
        comparison::<0, true>(),
        comparison::<1, true>(),
        comparison::<2, true>(),
        comparison::<3, true>(),
        arithmetic::<0>(),
        arithmetic::<1>(),
        arithmetic::<2>(),
        arithmetic::<3>(),
        arithmetic::<4>(),
    ]
}

/// jaq takes plain function pointers, so the operator is a constant.
fn comparison<const INDEX: usize, const IS_TRIED: bool>() -> Fun<Limited> {
    let run = Native::<Limited>::new(|(mut context, _)| {
        let left = context.pop_var();
        let right = context.pop_var();
        let operator = COMPARISONS[INDEX].0;
        let mixing = context.data().mixing;
        match beside_number(&left, &right) {
            Some(other) => mixing.update(|known| Mixing {
                comparisons: known.comparisons.saturating_add(1),
                lacks_number: known.lacks_number || is_order(operator),
                misorder: known.misorder.or((is_order(operator) && !IS_TRIED).then_some(other)),
            }),
            None if is_order(operator) && is_digits(&left) && is_digits(&right) => {
                mixing.update(|known| Mixing { lacks_number: true, ..known });
            }
            None => {}
        }
        native::bome(Ok(numbers::compare_values(&left, operator, &right).into()))
    });
    (if IS_TRIED { TRIED_ORDERS[INDEX] } else { COMPARISONS[INDEX].1 }, native::v(2), run)
}

/// If one of two values is a number: the type of the other, unless that is a number too, a boolean or null.
fn beside_number(left: &Val, right: &Val) -> Option<Misorder> {
    let ((Val::Num(_), other) | (other, Val::Num(_))) = (left, right) else { return None };
    match other {
        Val::TStr(_) | Val::BStr(_) => Some(Misorder::String),
        Val::Arr(_) => Some(Misorder::Array),
        Val::Obj(_) => Some(Misorder::Object),
        Val::Null | Val::Bool(_) | Val::Num(_) => None,
    }
}

/// Whether it is a string with the text of a number.
fn is_digits(value: &Val) -> bool {
    matches!(value, Val::TStr(text) if scan::number(text).is_ok_and(<[u8]>::is_empty))
}

fn arithmetic<const INDEX: usize>() -> Fun<Limited> {
    let run = Native::<Limited>::new(|(mut context, _)| {
        let left = context.pop_var();
        let right = context.pop_var();
        // jq joins, repeats and splits strings with the same operators.
        if is_digits(&left) || is_digits(&right) {
            context.data().mixing.update(|known| Mixing { lacks_number: true, ..known });
        }
        let result = match ARITHMETIC[INDEX].0 {
            Math::Div => numbers::divide(left, right),
            Math::Rem => numbers::remainder(left, right),
            operator => operator.run(left, right),
        };
        native::bome(result.map(numbers::without_zero_fraction))
    });
    (ARITHMETIC[INDEX].1, native::v(2), run)
}

pub(crate) fn is_order(operator: Cmp) -> bool {
    !matches!(operator, Cmp::Eq | Cmp::Ne)
}

//! Basic functions, which jaq defines in jq's language. Those definitions take up to 50 times as long.

use std::iter;

use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use base64::{Engine as _, alphabet};
use jaq_core::box_iter::box_once;
use jaq_core::native::{self, Fun, bome};
use jaq_core::{Bind, Cv, Native, ValT as _, ValX, ValXs};
use jaq_json::{Error, Map, Val, ValR};

use crate::{Limited, print};

/// A function without arguments that has one result. jaq takes plain function pointers, so a closure would not do.
macro_rules! of_input {
    ($name:literal, $result:expr) => {
        ($name, native::v(0), Native::<Limited>::new(|(_, input)| bome($result(input))))
    };
}

macro_rules! type_test {
    ($name:literal, $pattern:pat) => {
        of_input!($name, |input| Ok(Val::Bool(matches!(input, $pattern))))
    };
}

/// `select` of such a test.
macro_rules! type_filter {
    ($name:literal, $pattern:pat) => {{
        let values = Native::<Limited>::new(|(_, input)| only_if(matches!(input, $pattern), input));
        ($name, native::v(0), values.with_paths(|(_, input)| only_if(matches!(input.0, $pattern), input)))
    }};
}

pub(crate) fn functions() -> Vec<Fun<Limited>> {
    vec![
        of_input!("null", |_| Ok(Val::Null)),
        // For rewritten terms, in which a user's own `null` must not count.
        of_input!("_null", |_| Ok(Val::Null)),
        of_input!("true", |_| Ok(Val::Bool(true))),
        of_input!("false", |_| Ok(Val::Bool(false))),
        of_input!("type", |input| Ok(Val::utf8_str(type_name(&input)))),
        of_input!("tostring", |input| Ok(to_string(input))),
        of_input!("@text", |input| Ok(to_string(input))),
        of_input!("@base64d", |input| decode_base64(&input)),
        of_input!("to_entries", to_entries),
        of_input!("from_entries", from_entries),
        type_test!("not", Val::Null | Val::Bool(false)),
        type_test!("isboolean", Val::Bool(_)),
        type_test!("isnumber", Val::Num(_)),
        type_test!("isstring", Val::TStr(_) | Val::BStr(_)),
        type_test!("isarray", Val::Arr(_)),
        type_test!("isobject", Val::Obj(_)),
        type_filter!("nulls", Val::Null),
        type_filter!("booleans", Val::Bool(_)),
        type_filter!("numbers", Val::Num(_)),
        type_filter!("strings", Val::TStr(_) | Val::BStr(_)),
        type_filter!("arrays", Val::Arr(_)),
        type_filter!("objects", Val::Obj(_)),
        type_filter!("iterables", Val::Arr(_) | Val::Obj(_)),
        type_filter!("scalars", Val::Null | Val::Bool(_) | Val::Num(_) | Val::TStr(_) | Val::BStr(_)),
        (
            "any",
            [Bind::Fun(()), Bind::Fun(())].into(),
            Native::<Limited>::new(|call| box_once(decide(call, true))),
        ),
        (
            "all",
            [Bind::Fun(()), Bind::Fun(())].into(),
            Native::<Limited>::new(|call| box_once(decide(call, false))),
        ),
        ("add", [Bind::Fun(())].into(), Native::<Limited>::new(|call| box_once(add(call)))),
        ("map", [Bind::Fun(())].into(), Native::<Limited>::new(|call| box_once(map(call)))),
        ("split", native::v(1), Native::<Limited>::new(|call| native::unary(call, split))),
        (
            "join",
            native::v(1),
            Native::<Limited>::new(|call| native::unary(call, |items, separator| join(items, &separator))),
        ),
        ("empty", native::v(0), empty()),
        ("select", [Bind::Fun(())].into(), select()),
    ]
}

fn only_if<'a, T: 'a>(holds: bool, input: T) -> ValXs<'a, T, Val> {
    if holds { box_once(Ok(input)) } else { Box::new(iter::empty()) }
}

/// `any` is decided by the first true result of the condition, and `all` by the first false one.
fn decide((mut context, input): Cv<'_, Limited>, decisive: bool) -> ValX<'_, Val> {
    let (condition, condition_scope) = context.pop_fun();
    let (values, scope) = context.pop_fun();
    for value in values.run((scope, input)) {
        for result in condition.run((condition_scope.clone(), value?)) {
            if result?.as_bool() == decisive {
                return Ok(Val::Bool(decisive));
            }
        }
    }
    Ok(Val::Bool(!decisive))
}

fn add((mut context, input): Cv<'_, Limited>) -> ValX<'_, Val> {
    let (values, scope) = context.pop_fun();
    values.run((scope, input)).try_fold(Val::Null, |sum, value| Ok((sum + value?)?))
}

fn map((mut context, input): Cv<'_, Limited>) -> ValX<'_, Val> {
    let (change, scope) = context.pop_fun();
    let mut changed = Vec::new();
    for value in input.values() {
        for result in change.run((scope.clone(), value?)) {
            changed.push(result?);
        }
    }
    Ok(Val::Arr(changed.into()))
}

fn empty() -> Native<Limited> {
    Native::<Limited>::new(|_| Box::new(iter::empty())).with_paths(|_| Box::new(iter::empty()))
}

/// Gives the input once for each true result of the condition.
fn select() -> Native<Limited> {
    let values = Native::<Limited>::new(|(mut context, input)| {
        let (condition, scope) = context.pop_fun();
        let results = condition.run((scope, input.clone()));
        Box::new(
            results
                .filter_map(move |result| result.map(|it| it.as_bool().then(|| input.clone())).transpose()),
        )
    });
    values.with_paths(|(mut context, input)| {
        let (condition, scope) = context.pop_fun();
        let results = condition.run((scope, input.0.clone()));
        Box::new(
            results
                .filter_map(move |result| result.map(|it| it.as_bool().then(|| input.clone())).transpose()),
        )
    })
}

fn type_name(value: &Val) -> &'static str {
    match value {
        Val::Null => "null",
        Val::Bool(_) => "boolean",
        Val::Num(_) => "number",
        Val::TStr(_) | Val::BStr(_) => "string",
        Val::Arr(_) => "array",
        Val::Obj(_) => "object",
    }
}

fn to_string(value: Val) -> Val {
    match value {
        Val::TStr(text) | Val::BStr(text) => Val::TStr(text),
        other => print::to_json(&other),
    }
}

/// Like jq, it ends at the first `=`, and needs none.
fn decode_base64(value: &Val) -> ValR {
    const DECODER: GeneralPurpose =
        GeneralPurpose::new(&alphabet::STANDARD, NO_PAD.with_decode_allow_trailing_bits(true));
    let mut text = Vec::new();
    print::text(value, &mut text);
    let digits = text.split(|byte| *byte == b'=').next().unwrap_or_default();
    DECODER
        .decode(digits)
        .map(Val::utf8_str)
        .map_err(|_| Error::str(format_args!("{value} is not valid base64")))
}

fn split(text: Val, separator: Val) -> ValR {
    if type_name(&text) != "string" || type_name(&separator) != "string" {
        return Err(Error::str("split input and separator must be strings"));
    }
    text / separator
}

fn join(items: Val, separator: &Val) -> ValR {
    let mut joined = Vec::with_capacity(print::TEXT_BYTES_EXPECTED);
    for (index, item) in items.values().enumerate() {
        match separator {
            _ if index == 0 => {}
            Val::Null => {}
            Val::TStr(text) => joined.extend_from_slice(text),
            other => return Err(Error::typ(other.clone(), "string")),
        }
        match item? {
            Val::Null => {}
            item @ (Val::Arr(_) | Val::Obj(_)) => return Err(Error::str(format_args!("cannot join {item}"))),
            item => print::text(&item, &mut joined),
        }
    }
    Ok(Val::utf8_str(joined))
}

fn to_entries(value: Val) -> ValR {
    let entry = |(key, value)| {
        Val::obj(Map::from_iter([(Val::utf8_str("key"), key), (Val::utf8_str("value"), value)]))
    };
    value.key_values().map(|member| member.map(entry)).collect()
}

fn from_entries(entries: Val) -> ValR {
    let mut members = Map::default();
    for entry in entries.values() {
        let entry = entry?;
        let Val::Obj(fields) = &entry else { return Err(Error::typ(entry, "object")) };
        let field = |name: &'static str| fields.get(&Val::utf8_str(name));
        let key = ["key", "Key", "name", "Name"].into_iter().filter_map(field).find(|key| key.as_bool());
        let Some(key @ (Val::TStr(_) | Val::BStr(_))) = key else {
            return Err(Error::str(format_args!("cannot use {} as a key", key.unwrap_or(&Val::Null))));
        };
        members.insert(key.clone(), field("value").or_else(|| field("Value")).cloned().unwrap_or_default());
    }
    Ok(Val::obj(members))
}

//! Assignment and deletion as jq does them: by paths that are found first.
//!
//! jaq updates a value while it walks it. It cannot go below a missing field, and each deletion moves the later elements.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use jaq_core::box_iter::box_once;
use jaq_core::native::{self, Fun};
use jaq_core::{Bind, Ctx, Cv, Native, ValT as _, ValX};
use jaq_json::{Error, Map, Rc, Val, ValR};
use jaq_std::ValT as _;

use crate::limits::{self, Budget};
use crate::{Limited, QueryError};

/// An assignment fills an array with null up to its index.
const ADDED_ELEMENTS_MAX: usize = 1 << 24;

pub(crate) fn functions() -> [Fun<Limited>; 3] {
    let delete = Native::<Limited>::new(|(mut context, value)| {
        let paths = context.pop_var();
        native::bome(checked(&paths, context.data().budget).and_then(|paths| delete(value, &paths)))
    });
    [
        (
            "_modify",
            [Bind::Var(()), Bind::Fun(())].into(),
            Native::<Limited>::new(|call| box_once(modify(call))),
        ),
        ("_delete", native::v(1), delete),
        ("_slice", native::v(2), Native::<Limited>::new(|(context, _)| native::bome(Ok(slice_key(context))))),
    ]
}

/// The key that stands for a slice in a path. jq widens a slice with fractional ends.
fn slice_key(mut context: Ctx<'_, Limited>) -> Val {
    let whole = |end: Val, round: fn(f64) -> f64| match end.as_f64() {
        Some(number) if number.is_nan() => Val::Null,
        Some(number) if !end.is_int() => Val::from(round(number) as isize),
        _ => end,
    };
    let end = whole(context.pop_var(), f64::ceil);
    let start = whole(context.pop_var(), f64::floor);
    Val::obj(Map::from_iter([(Val::utf8_str("start"), start), (Val::utf8_str("end"), end)]))
}

/// Replaces the value at each path by the first result of a filter, and then deletes those for which it had none.
fn modify((mut context, mut value): Cv<'_, Limited>) -> ValX<'_, Val> {
    let (filter, scope) = context.pop_fun();
    let paths = context.pop_var();
    let mut deleted = Vec::new();
    for path in checked(&paths, context.data().budget)? {
        let old = path.iter().try_fold(value.clone(), |old, key| match old {
            Val::Null => Ok(old),
            old => old.index(key),
        })?;
        match filter.run((scope.clone(), old)).next().transpose()? {
            Some(new) => value = set(value, path, new)?,
            None => deleted.push(path),
        }
    }
    Ok(delete(value, &deleted)?)
}

/// Paths are followed by recursion, so their length counts as depth.
fn checked<'a>(paths: &'a Val, budget: &Budget) -> Result<Vec<&'a [Val]>, Error> {
    let Val::Arr(paths) = paths else { return Err(Error::typ(paths.clone(), "array")) };
    let check = |path: &'a Val| match path {
        Val::Arr(keys) if keys.len() <= budget.depth_max() => Ok(keys.as_slice()),
        Val::Arr(_) => limits::abandon(QueryError::TooDeep),
        other => Err(Error::typ(other.clone(), "path")),
    };
    paths.iter().map(check).collect()
}

fn set(value: Val, path: &[Val], new: Val) -> ValR {
    let Some((key, rest)) = path.split_first() else { return Ok(new) };
    match (value, key) {
        (Val::Null, Val::TStr(_)) => set(Val::obj(Map::default()), path, new),
        (Val::Null, Val::Num(_) | Val::Obj(_)) => set(Val::Arr(Rc::default()), path, new),
        (Val::Obj(mut members), Val::TStr(_)) => {
            let member = Rc::make_mut(&mut members).entry(key.clone()).or_default();
            *member = set(std::mem::take(member), rest, new)?;
            Ok(Val::Obj(members))
        }
        (Val::Arr(mut array), Val::Num(_)) => {
            let items = Rc::make_mut(&mut array);
            let at = index(key, items.len()).filter(|at| *at < items.len() + ADDED_ELEMENTS_MAX);
            let at = at.ok_or_else(|| Error::str(format_args!("index {key} is out of bounds")))?;
            items.resize(items.len().max(at + 1), Val::Null);
            items[at] = set(std::mem::take(&mut items[at]), rest, new)?;
            Ok(Val::Arr(array))
        }
        (Val::Arr(mut array), Val::Obj(bounds)) => {
            let range = slice(bounds, array.len());
            match set(array[range.clone()].iter().cloned().collect(), rest, new)? {
                Val::Arr(items) => drop(Rc::make_mut(&mut array).splice(range, items.iter().cloned())),
                other => return Err(Error::typ(other, "array")),
            }
            Ok(Val::Arr(array))
        }
        (Val::TStr(text), Val::Obj(bounds)) => {
            let characters: Vec<char> = String::from_utf8_lossy(&text).chars().collect();
            let Range { start, end } = slice(bounds, characters.len());
            let part = |characters: &[char]| Val::from(String::from_iter(characters));
            (part(&characters[..start]) + set(part(&characters[start..end]), rest, new)?)?
                + part(&characters[end..])
        }
        (value, key) => Err(Error::index(value, key.clone())),
    }
}

/// All `paths` refer to the value as it is before any of them is deleted.
fn delete(value: Val, paths: &[&[Val]]) -> ValR {
    match value {
        _ if paths.is_empty() => Ok(value),
        _ if paths.iter().any(|path| path.is_empty()) => Ok(Val::Null),
        Val::Null => Ok(value),
        Val::Obj(mut object) => {
            let mut below = BTreeMap::<&Val, Vec<&[Val]>>::new();
            paths.iter().for_each(|path| below.entry(&path[0]).or_default().push(&path[1..]));
            let is_deleted = |rests: &Vec<&[Val]>| rests.iter().any(|rest| rest.is_empty());
            let members = Rc::make_mut(&mut object);
            let deleted: BTreeSet<&Val> =
                below.iter().filter(|(_, rests)| is_deleted(rests)).map(|(key, _)| *key).collect();
            members.retain(|key, _| !deleted.contains(key));
            for (key, rests) in below {
                if let Some(member) = members.get_mut(key) {
                    *member = delete(std::mem::take(member), &rests)?;
                }
            }
            Ok(Val::Obj(object))
        }
        Val::Arr(array) => {
            let mut below = vec![Vec::new(); array.len()];
            for path in paths {
                let (range, rest) = elements(0..array.len(), path)?;
                below[range].iter_mut().for_each(|rests| rests.push(rest));
            }
            let items = Rc::unwrap_or_clone(array).into_iter().zip(below);
            let kept = items.filter(|(_, rests)| !rests.iter().any(|rest| rest.is_empty()));
            kept.map(|(item, rests)| delete(item, &rests)).collect()
        }
        Val::TStr(_) if paths.len() == 1 => set(value, paths[0], Val::from(String::new())),
        _ => Err(Error::index(value, paths[0][0].clone())),
    }
}

/// The elements `within` an array that the start of `path` selects, and the path into each.
fn elements(within: Range<usize>, path: &[Val]) -> Result<(Range<usize>, &[Val]), Error> {
    let Range { start, end } = within;
    match path {
        [] => Ok((within, path)),
        [Val::Obj(bounds), rest @ ..] => {
            let range = slice(bounds, end - start);
            elements(start + range.start..start + range.end, rest)
        }
        [key @ Val::Num(_), rest @ ..] => {
            let at = index(key, end - start).filter(|at| *at < end - start);
            Ok((at.map_or(0..0, |at| start + at..start + at + 1), rest))
        }
        [key, ..] => Err(Error::typ(key.clone(), "index of an array")),
    }
}

/// A negative index counts from the end. `None` if it is before the start.
fn index(key: &Val, length: usize) -> Option<usize> {
    let at = key.as_f64().filter(|at| !at.is_nan())? as isize;
    if at < 0 { length.checked_add_signed(at) } else { usize::try_from(at).ok() }
}

fn slice(bounds: &Map, length: usize) -> Range<usize> {
    let bound = |name: &'static str| {
        let key = bounds.get(&Val::utf8_str(name)).filter(|key| matches!(key, Val::Num(_)))?;
        Some(index(key, length).unwrap_or(0).min(length))
    };
    let start = bound("start").unwrap_or(0);
    start..bound("end").unwrap_or(length).max(start)
}

//! `..`, `paths`, `getpath` and `flatten`. jaq's own build an error for each scalar, and an iterator for each level.

use std::iter;

use jaq_core::box_iter::{BoxIter, box_once, then};
use jaq_core::native::{self, Fun};
use jaq_core::{Bind, Cv, Exn, Native, ValT as _, ValXs};
use jaq_json::{Error, Val, ValR};
use jaq_std::ValT as _;

use crate::Limited;
use crate::limits::Budget;

pub(crate) fn functions() -> [Fun<Limited>; 5] {
    [
        ("_recurse", native::v(0), recurse()),
        ("getpath", native::v(1), getpath()),
        ("flatten", native::v(1), Native::<Limited>::new(|call| native::bome(flatten(call)))),
        ("paths", native::v(0), Native::<Limited>::new(all_paths)),
        ("paths", [Bind::Fun(())].into(), Native::<Limited>::new(selected_paths)),
    ]
}

/// The values within a value, each before its own parts.
struct Descent<'a> {
    /// The value that was given last, and those that contain it, each with the number of its parts that were given.
    open: Vec<(Val, usize)>,
    budget: &'a Budget,
}

impl<'a> Descent<'a> {
    fn new(value: Val, budget: &'a Budget) -> Self {
        Self { open: vec![(value, 0)], budget }
    }

    /// The keys that lead to the value that was given last.
    fn keys(&self) -> impl Iterator<Item = Val> {
        let containers = &self.open[..self.open.len().saturating_sub(1)];
        containers.iter().map(|(container, given)| match container {
            Val::Obj(members) => members.get_index(given - 1).map_or(Val::Null, |(key, _)| key.clone()),
            _ => Val::from(given - 1),
        })
    }

    fn advance(&mut self) -> Option<&Val> {
        self.budget.step();
        loop {
            let (container, given) = self.open.last_mut()?;
            let part = match container {
                Val::Arr(items) => items.get(*given),
                Val::Obj(members) => members.get_index(*given).map(|(_, member)| member),
                _ => None,
            };
            let Some(part) = part.cloned() else {
                self.open.pop();
                continue;
            };
            *given += 1;
            self.open.push((part, 0));
            return self.open.last().map(|(part, _)| part);
        }
    }
}

fn recurse() -> Native<Limited> {
    let values = Native::<Limited>::new(|(context, value)| {
        let mut descent = Descent::new(value.clone(), context.data().budget);
        Box::new(iter::once(value).chain(iter::from_fn(move || descent.advance().cloned())).map(Ok))
    });
    values.with_paths(|(context, (value, path))| {
        let mut descent = Descent::new(value.clone(), context.data().budget);
        let own = (value, path.clone());
        let within = iter::from_fn(move || {
            let part = descent.advance()?.clone();
            Some((part, descent.keys().fold(path.clone(), |path, key| path.cons(key))))
        });
        Box::new(iter::once(own).chain(within).map(Ok))
    })
}

fn all_paths((context, value): Cv<'_, Limited>) -> ValXs<'_, Val> {
    let mut descent = Descent::new(value, context.data().budget);
    Box::new(iter::from_fn(move || {
        descent.advance()?;
        Some(Ok(descent.keys().collect()))
    }))
}

/// Gives a path once for each true result of the condition.
fn selected_paths((mut context, value): Cv<'_, Limited>) -> ValXs<'_, Val> {
    let (condition, scope) = context.pop_fun();
    let mut descent = Descent::new(value, context.data().budget);
    let mut results: BoxIter<'_, _> = Box::new(iter::empty());
    Box::new(iter::from_fn(move || {
        loop {
            match results.next() {
                None => results = condition.run((scope.clone(), descent.advance()?.clone())),
                Some(Ok(Val::Null | Val::Bool(false))) => {}
                Some(result) => return Some(result.map(|_| descent.keys().collect())),
            }
        }
    }))
}

fn flatten((mut context, value): Cv<'_, Limited>) -> ValR {
    let depth = context.pop_var();
    let depth_max = depth.as_f64().ok_or_else(|| Error::typ(depth.clone(), "number"))?;
    if depth_max <= 0.0 && !matches!(value, Val::Obj(_)) {
        return Ok(value);
    }
    let mut flat = Vec::new();
    let mut open = vec![value.values()];
    while let Some(items) = open.last_mut() {
        context.data().budget.step();
        match items.next().transpose()? {
            Some(array @ Val::Arr(_)) if ((open.len() - 1) as f64) < depth_max => open.push(array.values()),
            Some(item) => flat.push(item),
            None => drop(open.pop()),
        }
    }
    Ok(Val::Arr(flat.into()))
}

fn getpath() -> Native<Limited> {
    let values = Native::<Limited>::new(|call| native::unary(call, follow));
    values.with_paths(|(mut context, (value, path))| {
        let keys = context.pop_var();
        then(follow(value, keys.clone()).map_err(Exn::from), |found| {
            box_once(Ok((found, keys.values().flatten().fold(path, |path, key| path.cons(key)))))
        })
    })
}

fn follow(value: Val, keys: Val) -> ValR {
    keys.values().try_fold(value, |value, key| value.index(&key?))
}

//! Runs queries without parsing the whole value.
//!
//! If a query only reads members that it names, the value is scanned for them, and jaq gets an object of just those.
//! Paths, literals, most variables, comparisons, `and`, `or`, `not` and the tests of [`search`] are evaluated on the text itself,
//! and so are the forms of [`iteration`] and [`program`]. Whenever a step returns `None`, the caller takes the next more general
//! way, so that results and errors are always jaq's.

mod compact;
mod iteration;
mod program;
mod projection;
mod search;

use std::cell::Cell;
use std::cmp::Ordering;

use jaq_core::load::parse::BinaryOp;
use jaq_core::ops::Cmp;
use jaq_core::path::{Opt, Part};
use jaq_json::Val;
use klamm_json::scan;

use self::compact::write_compact;
use self::iteration::{Item, Iteration};
pub(crate) use self::program::Program;
use self::projection::Projection;
use self::search::Search;
use crate::limits::SMALL_DEPTH_MAX;
use crate::print::PrintedList;
use crate::syntax::{Term, Within, between_commas, constant_name, constant_string, named_paths};
use crate::variables::{Variable, Variables};
use crate::{Printed, numbers, operators};

pub(crate) const MEMBERS_MAX: usize = 8;
/// Expressions are evaluated by recursion, on the caller's stack.
const EXPRESSION_DEPTH_MAX: usize = 100;
/// The length of the least `i64`.
const INTEGER_BYTES_MAX: usize = 20;

thread_local! {
    static RESULTS: Cell<PrintedList> = Cell::default();
}

/// The text of each named member's value, by the index of its name.
pub(crate) type Members<'a> = [Option<&'a [u8]>; MEMBERS_MAX];

pub(crate) struct FastPath {
    projection: Projection,
    expression: Option<Expression>,
}

enum Expression {
    /// A member, and the keys that lead into it.
    Path(usize, Vec<String>),
    Iterate(Box<Iteration>),
    Key,
    /// One that is a number or null.
    Variable(Variable),
    Null,
    Bool(bool),
    Number(String),
    String(String),
    Compare(Box<[Self; 2]>, Cmp),
    And(Box<[Self; 2]>),
    Or(Box<[Self; 2]>),
    Not(Box<Self>),
    Search(Box<(Self, Search)>),
    /// A value, and the candidates of `IN`.
    In(Box<Self>, Vec<Self>),
    /// Whether one of the results is true.
    Any(Box<Self>),
}

/// What an expression reads.
struct Context<'a, 'm> {
    members: &'m Members<'a>,
    variables: &'a dyn Variables,
}

#[derive(Clone, Copy)]
pub(crate) enum Scalar<'a> {
    Null,
    Bool(bool),
    Number(&'a [u8]),
    String(&'a [u8]),
}

enum Operand<'a> {
    Plain(Scalar<'a>),
    Unescaped(String),
    /// Its text, and the length of that.
    Integer([u8; INTEGER_BYTES_MAX], usize),
}

impl<'a> Operand<'a> {
    /// `json` is a checked value. `None` for arrays and objects.
    #[inline]
    fn of(json: &'a [u8]) -> Option<Self> {
        Scalar::of(json).map(Self::Plain).or_else(|| unescape(json).map(Self::Unescaped))
    }

    fn of_integer(number: i64) -> Self {
        let mut buffer = itoa::Buffer::new();
        let digits = buffer.format(number).as_bytes();
        let mut text = [0; INTEGER_BYTES_MAX];
        text[..digits.len()].copy_from_slice(digits);
        Self::Integer(text, digits.len())
    }

    #[inline]
    fn scalar(&self) -> Scalar<'_> {
        match self {
            Self::Plain(scalar) => *scalar,
            Self::Unescaped(text) => Scalar::String(text.as_bytes()),
            Self::Integer(text, length) => Scalar::Number(&text[..*length]),
        }
    }
}

/// `None` unless `json` is a string of valid Unicode.
fn unescape(json: &[u8]) -> Option<String> {
    String::from_utf8(scan::unescape_lossy(json)?).ok()
}

impl FastPath {
    pub(crate) fn of(term: &mut Term<'_>, within: Within) -> Option<Self> {
        let paths = named_paths(term, within)?;
        let projection = Projection::of(&Vec::from_iter(paths.iter().map(Vec::as_slice)), SMALL_DEPTH_MAX)?;
        let expression = Expression::of(term, &mut projection.names.clone(), EXPRESSION_DEPTH_MAX);
        Some(Self { projection, expression })
    }

    pub(crate) fn names(&self) -> &[String] {
        &self.projection.names
    }

    pub(crate) fn into_names(self) -> Vec<String> {
        self.projection.names
    }

    /// The member that is the whole query.
    #[inline]
    pub(crate) fn only_member(&self) -> Option<&str> {
        match &self.expression {
            Some(Expression::Path(index, keys)) if keys.is_empty() => Some(&self.names()[*index]),
            _ => None,
        }
    }

    /// Checks all of `object`, and finds the named members.
    pub(crate) fn scan<'a>(&self, object: &'a [u8]) -> Option<Members<'a>> {
        find_members(object, self.names())
    }

    /// Whether a result is neither false nor null.
    #[inline]
    pub(crate) fn holds(&self, members: &Members<'_>, variables: &dyn Variables) -> Option<bool> {
        Some(self.expression.as_ref()?.count_true(&Context { members, variables })? > 0)
    }

    /// The text of the first result, unless there is none or it is null.
    pub(crate) fn first_text(
        &self,
        members: &Members<'_>,
        variables: &dyn Variables,
    ) -> Option<Option<Vec<u8>>> {
        let expression = self.expression.as_ref()?;
        let context = &Context { members, variables };
        let text_of = |result: Operand<'_>| Some(result.scalar().text()?.map(<[u8]>::to_vec));
        if !expression.iterates() {
            return text_of(expression.operand(context)?);
        }
        let mut first = None;
        expression.each(context, &mut |item| {
            if first.is_none() {
                first = Some(text_of(item.operand()?)?);
            }
            Some(())
        })?;
        Some(first.flatten())
    }

    /// Calls `each` with every result. After `None`, there was no call.
    #[inline]
    pub(crate) fn print(
        &self,
        members: &Members<'_>,
        variables: &dyn Variables,
        each: &mut impl FnMut(Printed<'_>),
    ) -> Option<()> {
        self.expression.as_ref()?.print(&Context { members, variables }, each)
    }

    /// An object that the query cannot tell from the scanned one.
    pub(crate) fn parse(&self, members: &Members<'_>) -> Option<Val> {
        self.projection.object(members)
    }
}

pub(crate) fn find_members<'a>(object: &'a [u8], names: &[String]) -> Option<Members<'a>> {
    let mut members = Members::default();
    let rest = find_leading_members(scan::skip_space(object), names, &mut members)?;
    scan::skip_space(rest).is_empty().then_some(members)
}

/// Returns what follows the object that `json` begins with. The last of equal keys counts, as in jq.
fn find_leading_members<'a>(json: &'a [u8], names: &[String], members: &mut Members<'a>) -> Option<&'a [u8]> {
    let mut has_escaped_key = false;
    let rest = scan::leading_members(json, SMALL_DEPTH_MAX - 1, |key, value| {
        has_escaped_key |= key.has_escapes;
        if let Some(index) = names.iter().position(|name| name.as_bytes() == key.text) {
            members[index] = Some(value);
        }
    })?;
    (!has_escaped_key).then_some(rest)
}

impl Expression {
    /// Adds the members that it reads to `names`.
    fn of(term: &Term<'_>, names: &mut Vec<String>, depth_max: usize) -> Option<Self> {
        let depth_max = depth_max.checked_sub(1)?;
        let mut inner = |term: &Term<'_>| Self::of(term, names, depth_max);
        Some(match term {
            Term::Var("$key") => Self::Key,
            Term::Var(name) => Self::Variable(Variable::named(name).filter(|it| it.is_number_or_null())?),
            Term::Path(start, path) if matches!(**start, Term::Id) => {
                Self::of_steps(&path.0, names, depth_max)?
            }
            Term::BinOp(left, BinaryOp::Pipe(None), right) => inner(left)?.piped(right, depth_max)?,
            Term::BinOp(left, operator, right) => {
                let both = Box::new([inner(left)?, inner(right)?]);
                match operator {
                    BinaryOp::Cmp(operator) => Self::Compare(both, *operator),
                    BinaryOp::And => Self::And(both),
                    BinaryOp::Or => Self::Or(both),
                    _ => return None,
                }
            }
            Term::Call(name, arguments) if let [values, second] = &arguments[..] => {
                let tests = match *name {
                    "IN" => Self::In(Box::new(inner(values)?), Self::literals(second)?),
                    "any" => inner(values)?.piped(second, depth_max)?,
                    _ => return None,
                };
                Self::Any(Box::new(tests))
            }
            _ => Self::literal(term)?,
        })
    }

    /// A path of names and `[]`.
    fn of_steps(steps: &[(Part<Term<'_>>, Opt)], names: &mut Vec<String>, depth_max: usize) -> Option<Self> {
        let keys = Vec::from_iter(steps.iter().map_while(|(part, _)| constant_name(part)));
        let path = Self::path(&keys, names)?;
        let (optional, rest) = match &steps[keys.len()..] {
            [] => return Some(path),
            [(Part::Range(None, None), optional), rest @ ..] => (optional, rest),
            _ => return None,
        };
        let mut iteration = Iteration::over(path, *optional)?;
        if !rest.is_empty() {
            iteration.set_body(|names| Self::of_steps(rest, names, depth_max.checked_sub(1)?))?;
        }
        Some(Self::Iterate(Box::new(iteration)))
    }

    fn path(keys: &[String], names: &mut Vec<String>) -> Option<Self> {
        let (name, keys) = keys.split_first()?;
        if !names.contains(name) && names.len() < MEMBERS_MAX {
            names.push(name.clone());
        }
        Some(Self::Path(names.iter().position(|known| known == name)?, keys.to_vec()))
    }

    fn literal(term: &Term<'_>) -> Option<Self> {
        Some(match term {
            Term::Num(digits) => Self::Number((*digits).to_owned()),
            Term::Neg(number) => match **number {
                Term::Num(digits) => Self::Number(format!("-{digits}")),
                _ => return None,
            },
            Term::Str(..) => Self::String(constant_string(term)?),
            Term::Call("null", _) => Self::Null,
            Term::Call(name @ ("true" | "false"), _) => Self::Bool(*name == "true"),
            _ => return None,
        })
    }

    /// Those between commas, in order.
    fn literals(term: &Term<'_>) -> Option<Vec<Self>> {
        between_commas(term).into_iter().map(Self::literal).collect()
    }

    /// `self | next`.
    fn piped(self, next: &Term<'_>, depth_max: usize) -> Option<Self> {
        let depth_max = depth_max.checked_sub(1)?;
        Some(match next {
            Term::BinOp(left, BinaryOp::Pipe(None), right) => {
                self.piped(left, depth_max)?.piped(right, depth_max)?
            }
            Term::Call("not", _) => Self::Not(Box::new(self)),
            Term::Call("IN", arguments) if arguments.len() == 1 => {
                Self::In(Box::new(self), Self::literals(&arguments[0])?)
            }
            Term::Call("any", arguments) if arguments.len() == 1 => {
                let elements = Self::Iterate(Box::new(Iteration::over(self, Opt::Essential)?));
                Self::Any(Box::new(elements.piped(&arguments[0], depth_max)?))
            }
            Term::Call(name, arguments) if let Some(search) = Search::of(name, arguments) => {
                Self::Search(Box::new((self, search)))
            }
            _ => {
                let Self::Iterate(mut iteration) = self else { return None };
                iteration.set_body(|names| Self::of(next, names, depth_max))?;
                Self::Iterate(iteration)
            }
        })
    }

    /// How many results are neither false nor null.
    #[inline]
    fn count_true(&self, context: &Context<'_, '_>) -> Option<usize> {
        if !self.iterates() && !matches!(self, Self::Path(..) | Self::Variable(_)) {
            return Some(self.evaluate(context)?.is_true().into());
        }
        let mut count = 0;
        self.each(context, &mut |item| {
            count += usize::from(item.is_true());
            Some(())
        })?;
        Some(count)
    }

    /// See [`FastPath::print`].
    #[inline]
    fn print(&self, context: &Context<'_, '_>, each: &mut impl FnMut(Printed<'_>)) -> Option<()> {
        if let Some(only) = self.operand(context) {
            return only.scalar().printed().map(each);
        }
        let mut results = RESULTS.take();
        results.clear();
        let printed = self.each(context, &mut |item| push_item(item, &mut results));
        if printed.is_some() {
            results.pass_on(each);
        }
        RESULTS.set(results);
        printed
    }

    /// Like [`Self::evaluate`], but also for a string with escapes and for a variable.
    #[inline]
    fn operand<'a>(&'a self, context: &Context<'a, '_>) -> Option<Operand<'a>> {
        match self {
            Self::Path(index, keys) => Operand::of(text_at(context.members[*index], keys)?),
            Self::Variable(variable) => Some(
                context.variables.number(*variable).map_or(Operand::Plain(Scalar::Null), Operand::of_integer),
            ),
            _ => self.evaluate(context).map(Operand::Plain),
        }
    }

    /// The only result.
    fn evaluate<'a>(&'a self, context: &Context<'a, '_>) -> Option<Scalar<'a>> {
        let holds = |expression: &'a Self| Some(expression.evaluate(context)?.is_true());
        Some(match self {
            Self::Null => Scalar::Null,
            Self::Bool(value) => Scalar::Bool(*value),
            Self::Number(digits) => Scalar::Number(digits.as_bytes()),
            Self::String(text) => Scalar::String(text.as_bytes()),
            Self::Key => match context.variables.key() {
                Some(key) => Scalar::String(str::from_utf8(key).ok()?.as_bytes()),
                None => Scalar::Null,
            },
            Self::Path(index, keys) => Scalar::of(text_at(context.members[*index], keys)?)?,
            Self::Iterate(_) | Self::Variable(_) => return None,
            Self::Compare(both, operator) => {
                let left = both[0].operand(context)?;
                let right = both[1].operand(context)?;
                Scalar::Bool(left.scalar().compare(*operator, right.scalar())?)
            }
            Self::And(both) => Scalar::Bool(holds(&both[0])? && holds(&both[1])?),
            Self::Or(both) => Scalar::Bool(holds(&both[0])? || holds(&both[1])?),
            Self::Not(inner) => Scalar::Bool(!holds(inner)?),
            Self::Search(search) => Scalar::Bool(search.1.finds(search.0.operand(context)?.scalar())?),
            Self::In(value, candidates) => {
                Scalar::Bool(is_among(value.operand(context)?.scalar(), candidates, context)?)
            }
            Self::Any(tests) => Scalar::Bool(tests.count_true(context)? > 0),
        })
    }
}

fn is_among(value: Scalar<'_>, candidates: &[Expression], context: &Context<'_, '_>) -> Option<bool> {
    for candidate in candidates {
        if value.order(candidate.evaluate(context)?)?.is_eq() {
            return Some(true);
        }
    }
    Some(false)
}

#[inline]
fn push_item(item: Item<'_>, results: &mut PrintedList) -> Option<()> {
    if let Item::Text(json @ [b'[' | b'{', ..]) = item {
        str::from_utf8(json).ok()?;
        write_compact(json, &mut results.bytes)?;
        results.end_json();
    } else {
        results.push(item.operand()?.scalar().printed()?);
    }
    Some(())
}

/// The text of the value that `keys` lead to in `member`; `null` if there is none.
#[inline]
fn text_at<'a>(member: Option<&'a [u8]>, keys: &[String]) -> Option<&'a [u8]> {
    let mut found = member;
    for key in keys {
        let Some(object) = found.filter(|text| *text != b"null") else { break };
        found = find_members(object, std::slice::from_ref(key))?[0];
    }
    Some(found.unwrap_or(b"null"))
}

impl<'a> Scalar<'a> {
    /// `json` is a checked value. `None` for arrays, objects and strings with escapes.
    #[inline]
    pub(crate) fn of(json: &'a [u8]) -> Option<Self> {
        match json {
            [b'"', text @ .., b'"'] => (!text.contains(&b'\\')).then_some(Self::String(text)),
            [b'[' | b'{', ..] => None,
            [b'n', ..] => Some(Self::Null),
            [first @ (b't' | b'f'), ..] => Some(Self::Bool(*first == b't')),
            digits => Some(Self::Number(digits)),
        }
    }

    pub(crate) fn is_true(self) -> bool {
        !matches!(self, Self::Null | Self::Bool(false))
    }

    /// What jaq prints; `None` for an integer that it would write in another way.
    #[inline]
    pub(crate) fn text(self) -> Option<Option<&'a [u8]>> {
        match self {
            Self::Null => Some(None),
            Self::Bool(value) => Some(Some(if value { b"true" } else { b"false" })),
            Self::Number(b"-0" | [b'0', b'0'..=b'9', ..] | [b'-', b'0', b'0'..=b'9', ..]) => None,
            Self::Number(text) | Self::String(text) => Some(Some(text)),
        }
    }

    /// Like [`Self::text`], with the type.
    #[inline]
    pub(crate) fn printed(self) -> Option<Printed<'a>> {
        match self {
            Self::String(text) => Some(Printed::String(text)),
            other => Some(other.text()?.map_or(Printed::NULL, Printed::Json)),
        }
    }

    #[inline]
    fn compare(self, operator: Cmp, other: Self) -> Option<bool> {
        if let (Self::Number(_), Self::String(_)) | (Self::String(_), Self::Number(_)) = (self, other)
            && operators::is_order(operator)
        {
            // The general way reports it.
            return None;
        }
        Some(operator.run(&self.order(other)?, &Ordering::Equal))
    }

    fn order(self, other: Self) -> Option<Ordering> {
        let rank = |scalar| match scalar {
            Self::Null => 0,
            Self::Bool(false) => 1,
            Self::Bool(true) => 2,
            Self::Number(_) => 3,
            Self::String(_) => 4,
        };
        match (self, other) {
            (Self::Number(left), Self::Number(right)) => numbers::compare(left, right),
            (Self::String(left), Self::String(right)) => Some(left.cmp(right)),
            _ => Some(rank(self).cmp(&rank(other))),
        }
    }
}

#[cfg(test)]
mod tests;

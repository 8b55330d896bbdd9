//! Runs queries without parsing the whole value.
//!
//! If a query only reads members that it names, the value is scanned for them, and jaq gets an object of just those.
//! Paths, literals, `$key`, comparisons, `and`, `or`, `not` and the tests of [`search`] are evaluated on the text itself, and so
//! are the forms of [`program`]. Whenever a step returns `None`, the caller takes the next more general way, so that results and
//! errors are always jaq's.

mod program;
mod projection;
mod search;

use std::cmp::Ordering;

use jaq_core::load::parse::BinaryOp;
use jaq_core::ops::Cmp;
use jaq_json::Val;
use klamm_json::scan;

pub(crate) use self::program::Program;
use self::projection::Projection;
use self::search::Search;
use crate::limits::SMALL_DEPTH_MAX;
use crate::syntax::{Term, Within, constant_name, constant_string, named_paths};
use crate::{Printed, numbers, operators};

const MEMBERS_MAX: usize = 8;
/// Expressions are evaluated by recursion, on the caller's stack.
const EXPRESSION_DEPTH_MAX: usize = 100;

/// The text of each named member's value, by the index of its name.
pub(crate) type Members<'a> = [Option<&'a [u8]>; MEMBERS_MAX];

pub(crate) struct FastPath {
    projection: Projection,
    expression: Option<Expression>,
}

enum Expression {
    /// A member, and the keys that lead into it.
    Path(usize, Vec<String>),
    Key,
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
}

/// What an expression reads.
struct Context<'a, 'm> {
    members: &'m Members<'a>,
    key: Option<&'a [u8]>,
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
}

impl Operand<'_> {
    #[inline]
    fn scalar(&self) -> Scalar<'_> {
        match self {
            Self::Plain(scalar) => *scalar,
            Self::Unescaped(text) => Scalar::String(text.as_bytes()),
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

    pub(crate) fn evaluate<'a>(&'a self, members: &Members<'a>, key: Option<&'a [u8]>) -> Option<Scalar<'a>> {
        self.expression.as_ref()?.evaluate(&Context { members, key })
    }

    /// An object that the query cannot tell from the scanned one.
    pub(crate) fn parse(&self, members: &Members<'_>) -> Option<Val> {
        self.projection.object(members)
    }
}

/// The last of equal keys counts, as in jq.
fn find_members<'a>(object: &'a [u8], names: &[String]) -> Option<Members<'a>> {
    let mut members = Members::default();
    let mut has_escaped_key = false;
    scan::members(object, SMALL_DEPTH_MAX - 1, |key, value| {
        has_escaped_key |= key.has_escapes;
        if let Some(index) = names.iter().position(|name| name.as_bytes() == key.text) {
            members[index] = Some(value);
        }
    })?;
    (!has_escaped_key).then_some(members)
}

impl Expression {
    /// Adds the members that it reads to `names`.
    fn of(term: &Term<'_>, names: &mut Vec<String>, depth_max: usize) -> Option<Self> {
        let depth_max = depth_max.checked_sub(1)?;
        let mut inner = |term: &Term<'_>| Self::of(term, names, depth_max);
        Some(match term {
            Term::Var("$key") => Self::Key,
            Term::Path(start, path) if matches!(**start, Term::Id) => {
                let keys: Option<Vec<_>> = path.0.iter().map(|(part, _)| constant_name(part)).collect();
                Self::path(&keys?, names)?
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
            Term::Call("IN", arguments) if arguments.len() == 2 => {
                Self::In(Box::new(inner(&arguments[0])?), Self::literals(&arguments[1])?)
            }
            _ => Self::literal(term)?,
        })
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
        let mut literals = Vec::new();
        let mut open = vec![term];
        while let Some(term) = open.pop() {
            match term {
                Term::BinOp(left, BinaryOp::Comma, right) => open.extend([&**right, &**left]),
                _ => literals.push(Self::literal(term)?),
            }
        }
        Some(literals)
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
            Term::Call(name, arguments) => Self::Search(Box::new((self, Search::of(name, arguments)?))),
            _ => return None,
        })
    }

    /// Like [`Self::evaluate`], but a string may have escapes.
    #[inline]
    fn operand<'a>(&'a self, context: &Context<'a, '_>) -> Option<Operand<'a>> {
        let Self::Path(index, keys) = self else { return self.evaluate(context).map(Operand::Plain) };
        let json = text_at(context.members[*index], keys)?;
        Scalar::of(json).map(Operand::Plain).or_else(|| unescape(json).map(Operand::Unescaped))
    }

    fn evaluate<'a>(&'a self, context: &Context<'a, '_>) -> Option<Scalar<'a>> {
        let holds = |expression: &'a Self| Some(expression.evaluate(context)?.is_true());
        Some(match self {
            Self::Null => Scalar::Null,
            Self::Bool(value) => Scalar::Bool(*value),
            Self::Number(digits) => Scalar::Number(digits.as_bytes()),
            Self::String(text) => Scalar::String(text.as_bytes()),
            Self::Key => match context.key {
                Some(key) => Scalar::String(str::from_utf8(key).ok()?.as_bytes()),
                None => Scalar::Null,
            },
            Self::Path(index, keys) => Scalar::of(text_at(context.members[*index], keys)?)?,
            Self::Compare(both, operator) => {
                let left = both[0].operand(context)?;
                let right = both[1].operand(context)?;
                if let (Scalar::Number(_), Scalar::String(_)) | (Scalar::String(_), Scalar::Number(_)) =
                    (left.scalar(), right.scalar())
                    && operators::is_order(*operator)
                {
                    // The general way reports it.
                    return None;
                }
                let order = left.scalar().order(right.scalar())?;
                Scalar::Bool(operator.run(&order, &Ordering::Equal))
            }
            Self::And(both) => Scalar::Bool(holds(&both[0])? && holds(&both[1])?),
            Self::Or(both) => Scalar::Bool(holds(&both[0])? || holds(&both[1])?),
            Self::Not(inner) => Scalar::Bool(!holds(inner)?),
            Self::Search(search) => match search.0.operand(context)?.scalar() {
                Scalar::String(text) => Scalar::Bool(search.1.finds(text)?),
                _ => return None,
            },
            Self::In(value, candidates) => {
                let value = value.operand(context)?;
                for candidate in candidates {
                    if value.scalar().order(candidate.evaluate(context)?)?.is_eq() {
                        return Some(Scalar::Bool(true));
                    }
                }
                Scalar::Bool(false)
            }
        })
    }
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

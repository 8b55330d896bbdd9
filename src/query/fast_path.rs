//! Runs queries without parsing the whole value.
//!
//! If a query only reads members that it names, the value is scanned for them, and jaq gets an object of just those.
//! Paths, literals, comparisons, `and`, `or` and `not` are evaluated on the text itself. Whenever a step returns
//! `None`, the caller takes the next more general way, so that results and errors are always jaq's.

use std::cmp::Ordering;
use std::sync::atomic::AtomicBool;

use jaq_core::load::parse::BinaryOp;
use jaq_core::ops::Cmp;
use jaq_core::path::Part;
use jaq_json::{Map, Val, read};
use klamm_json::scan;

use crate::limits::SMALL_DEPTH_MAX;
use crate::syntax::{Term, constant_string, named_members};
use crate::{Printed, numbers, operators, raise};

const MEMBERS_MAX: usize = 8;
/// Expressions are evaluated by recursion, on the caller's stack.
const EXPRESSION_DEPTH_MAX: usize = 100;

/// The text of each named member's value, by the index of its name.
pub(crate) type Members<'a> = [Option<&'a [u8]>; MEMBERS_MAX];

pub(crate) struct FastPath {
    names: Vec<String>,
    expression: Option<Expression>,
    /// Whether it has ordered a string against a number.
    pub(crate) has_ordered_text: AtomicBool,
}

enum Expression {
    /// A member, and the keys that lead into it.
    Path(usize, Vec<String>),
    Null,
    Bool(bool),
    Number(String),
    String(String),
    Compare(Box<[Self; 2]>, Cmp),
    And(Box<[Self; 2]>),
    Or(Box<[Self; 2]>),
    Not(Box<Self>),
}

#[derive(Clone, Copy)]
pub(crate) enum Scalar<'a> {
    Null,
    Bool(bool),
    Number(&'a [u8]),
    String(&'a [u8]),
}

impl FastPath {
    pub(crate) fn of(term: &mut Term<'_>) -> Option<Self> {
        let names = named_members(term).filter(|names| names.len() <= MEMBERS_MAX)?;
        let expression = Expression::of(term, &names, EXPRESSION_DEPTH_MAX);
        Some(Self { expression, names, has_ordered_text: AtomicBool::new(false) })
    }

    pub(crate) fn names(&self) -> &[String] {
        &self.names
    }

    /// The member that is the whole query.
    #[inline]
    pub(crate) fn only_member(&self) -> Option<&str> {
        match &self.expression {
            Some(Expression::Path(index, keys)) if keys.is_empty() => Some(&self.names[*index]),
            _ => None,
        }
    }

    /// Checks all of `object`, and finds the named members.
    pub(crate) fn scan<'a>(&self, object: &'a [u8]) -> Option<Members<'a>> {
        find_members(object, &self.names)
    }

    pub(crate) fn evaluate<'a>(&'a self, members: &Members<'a>) -> Option<Scalar<'a>> {
        self.expression.as_ref()?.evaluate(members, &self.has_ordered_text)
    }

    /// An object that the query cannot tell from the scanned one.
    pub(crate) fn parse(&self, members: &Members<'_>) -> Option<Val> {
        let present = self.names.iter().zip(members).filter_map(|(name, text)| Some((name, (*text)?)));
        let parsed = present.map(|(name, text)| Some((name.clone().into(), read::parse_single(text).ok()?)));
        parsed.collect::<Option<Map>>().map(Val::obj)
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
    fn of(term: &Term<'_>, names: &[String], depth_max: usize) -> Option<Self> {
        let depth_max = depth_max.checked_sub(1)?;
        let inner = |term| Self::of(term, names, depth_max);
        Some(match term {
            Term::Num(digits) => Self::Number((*digits).to_owned()),
            Term::Neg(number) => match **number {
                Term::Num(digits) => Self::Number(format!("-{digits}")),
                _ => return None,
            },
            Term::Str(..) => Self::String(constant_string(term)?),
            Term::Call("null", _) => Self::Null,
            Term::Call(name @ ("true" | "false"), _) => Self::Bool(*name == "true"),
            Term::Path(start, path) if matches!(**start, Term::Id) => {
                let key = |(part, _): &(Part<Term<'_>>, _)| match part {
                    Part::Index(key) => constant_string(key),
                    Part::Range(..) => None,
                };
                let keys = path.0.iter().map(key).collect::<Option<Vec<_>>>()?;
                let (name, keys) = keys.split_first()?;
                Self::Path(names.iter().position(|known| known == name)?, keys.to_vec())
            }
            Term::BinOp(left, operator, right) => {
                let both = || Some(Box::new([inner(left)?, inner(right)?]));
                match (operator, &**right) {
                    (BinaryOp::Cmp(operator), _) => Self::Compare(both()?, *operator),
                    (BinaryOp::And, _) => Self::And(both()?),
                    (BinaryOp::Or, _) => Self::Or(both()?),
                    (BinaryOp::Pipe(None), Term::Call("not", _)) => Self::Not(Box::new(inner(left)?)),
                    _ => return None,
                }
            }
            _ => return None,
        })
    }

    fn evaluate<'a>(&'a self, members: &Members<'a>, has_ordered_text: &AtomicBool) -> Option<Scalar<'a>> {
        let holds = |expression: &'a Self| Some(expression.evaluate(members, has_ordered_text)?.is_true());
        Some(match self {
            Self::Null => Scalar::Null,
            Self::Bool(value) => Scalar::Bool(*value),
            Self::Number(digits) => Scalar::Number(digits.as_bytes()),
            Self::String(text) => Scalar::String(text.as_bytes()),
            Self::Path(index, keys) => {
                let mut found = members[*index];
                for key in keys {
                    let Some(object) = found.filter(|text| *text != b"null") else { break };
                    found = find_members(object, std::slice::from_ref(key))?[0];
                }
                found.map_or(Some(Scalar::Null), Scalar::of)?
            }
            Self::Compare(both, operator) => {
                let left = both[0].evaluate(members, has_ordered_text)?;
                let right = both[1].evaluate(members, has_ordered_text)?;
                if let (Scalar::Number(_), Scalar::String(_)) | (Scalar::String(_), Scalar::Number(_)) =
                    (left, right)
                    && operators::is_order(*operator)
                {
                    raise(has_ordered_text);
                }
                let order = left.order(right)?;
                Scalar::Bool(operator.run(&order, &Ordering::Equal))
            }
            Self::And(both) => Scalar::Bool(holds(&both[0])? && holds(&both[1])?),
            Self::Or(both) => Scalar::Bool(holds(&both[0])? || holds(&both[1])?),
            Self::Not(inner) => Scalar::Bool(!holds(inner)?),
        })
    }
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
mod tests {
    use proptest::prelude::*;
    use proptest::sample::{Index, select};
    use proptest::test_runner::RngSeed;

    use crate::Query;
    use crate::tests::with_record;

    const SCALARS: &[&str] = &[
        "null",
        "true",
        "false",
        "0",
        "-0",
        "1",
        "-1",
        "10",
        "1.0",
        "2.50",
        "1e1",
        "-1E-2",
        "1e999",
        "1e99999999999",
        "9007199254740993",
        "9007199254740992.5",
        "123456789012345678901234567890",
        r#""""#,
        r#""x""#,
        r#""\u0078""#,
        r#""größe and more text""#,
        r#""a\"b\\""#,
        r#""\ud83d\ude42""#,
    ];
    /// jaq accepts some of these.
    const NOT_JSON: &[&str] = &[
        "NaN",
        "+1",
        "007",
        "1.",
        "-",
        "tru",
        r#"b"x""#,
        r#""\ud83d""#,
        r#""\ude42""#,
        r#""\q""#,
        "\"\t\"",
        "1 # c\n",
    ];
    const KEYS: &[&str] =
        &[r#""a""#, r#""a""#, r#""b""#, r#""b""#, r#""c""#, r#""c""#, r#""ä""#, r#""\u0061""#];
    const PATHS: &[&str] = &[".a", ".b", ".c", ".a.b", ".b.a?", r#"."ä""#, r#".["c"].a.b"#];
    const OTHER_TERMS: &[&str] = &[
        ".",
        ".a[0]",
        ".a[.b]",
        ".a[]",
        ".[]",
        ".a[.c:]",
        "$key",
        "length",
        r#"has("b")"#,
        "{a}",
        "{x:.a}",
        "empty",
        r#""\(.a)""#,
        "007",
        "-007",
        "@json",
    ];
    const COMBINATIONS: &[&str] = &[
        "L == R",
        "L != R",
        "L < R",
        "L >= R",
        "L > R",
        "L <= R",
        "L and R",
        "L or R",
        "L | not",
        "L == R",
        "L and R",
        "L | R",
        "L // R",
        "L + R",
        "[L, R]",
        "L, R",
        "L / R",
        "try L catch R",
        "if L then R end",
        "if L then R else 0 end",
        "L as $x | [$x, R]",
        "L |= R",
    ];

    fn object(value: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
        let member = (select(KEYS), select(&[":", " : "][..]), value);
        let member = member.prop_map(|(key, colon, value)| format!("{key}{colon}{value}"));
        prop::collection::vec(member, 0..4).prop_map(|members| format!("{{{}}}", members.join(",")))
    }

    fn record_value() -> impl Strategy<Value = Vec<u8>> {
        let leaf = prop_oneof![30 => select(SCALARS), 1 => select(NOT_JSON)].prop_map(str::to_owned);
        let value = leaf.prop_recursive(2, 8, 3, |inner| {
            let array =
                prop::collection::vec(inner.clone(), 0..3).prop_map(|all| format!("[{}]", all.join(", ")));
            prop_oneof![inner.clone(), object(inner), array]
        });
        let damage =
            prop::option::weighted(0.25, (any::<Index>(), 0..3, select(&b"\"\\{}[],: 0e.\n\xff#"[..])));
        (prop_oneof![9 => object(value.clone()), 1 => value], damage).prop_map(|(text, damage)| {
            let mut bytes = text.into_bytes();
            match damage {
                Some((at, 0, byte)) => bytes.insert(at.index(bytes.len() + 1), byte),
                Some((at, 1, _)) => drop(bytes.remove(at.index(bytes.len()))),
                Some((at, _, _)) => bytes.truncate(at.index(bytes.len())),
                None => {}
            }
            bytes
        })
    }

    fn query() -> impl Strategy<Value = String> {
        let literals: Vec<_> = SCALARS.iter().copied().filter(|text| !text.contains("\\ud")).collect();
        let leaf = prop_oneof![4 => select(PATHS), 3 => select(literals), 1 => select(OTHER_TERMS)];
        leaf.prop_map(str::to_owned).prop_recursive(3, 6, 2, |inner| {
            (select(COMBINATIONS), inner.clone(), inner).prop_map(|(form, left, right)| {
                form.replace('L', &format!("({left})")).replace('R', &format!("({right})"))
            })
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(300) })]

        #[test]
        fn results_are_those_of_parsing_the_whole_value(
            text in query(),
            values in prop::collection::vec(record_value(), 40),
        ) {
            let fast = Query::compile(&text).unwrap();
            let plain = Query { fast_path: None, ..fast.clone() };
            for value in values {
                let run = |query: &Query| {
                    (with_record(&value, |record| query.test("t", 0, record)), query.find(Some(&value), 0))
                };
                prop_assert_eq!(run(&fast), run(&plain), "{} on {}", text, String::from_utf8_lossy(&value));
            }
        }
    }

    #[test]
    fn ordinary_queries_take_the_fast_path() {
        let way = |text| Query::compile(text).unwrap().fast_path.map(|fast| fast.expression.is_some());
        for direct in [".id", r#".level == "error" and .ms > 2900"#, "(.order.total < -1.5 or .paid) | not"] {
            assert_eq!(way(direct), Some(true), "{direct}");
        }
        for projected in [r#".user | test("^u")"#, r#".items | any(.sku == "a")"#, r#"$key == .user"#] {
            assert_eq!(way(projected), Some(false), "{projected}");
        }
        assert_eq!(way(r#"has("id")"#), None);
    }
}

//! Expressions that have a result for each element of an array: `.a[]`, `.a[].b`, `.a[] | E`, and tests of those.

use jaq_core::path::Opt;
use klamm_json::scan;

use super::{Context, Expression, Members, Operand, Scalar, find_leading_members, is_among, text_at};
use crate::limits::SMALL_DEPTH_MAX;

pub(super) struct Iteration {
    /// The array, as in [`Expression::Path`].
    member: usize,
    keys: Vec<String>,
    /// `[]?`.
    is_optional: bool,
    /// What is evaluated on each element, and the names that it reads there.
    body: Option<(Expression, Vec<String>)>,
}

/// One result.
#[derive(Clone, Copy)]
pub(super) enum Item<'a> {
    /// A checked part of the value.
    Text(&'a [u8]),
    Computed(Scalar<'a>),
}

/// Takes each result, or gives up with `None`.
type Each<'e> = &'e mut dyn FnMut(Item<'_>) -> Option<()>;

impl<'a> Item<'a> {
    fn of_bool(value: bool) -> Self {
        Self::Computed(Scalar::Bool(value))
    }

    #[inline]
    pub(super) fn operand(self) -> Option<Operand<'a>> {
        match self {
            Self::Text(json) => Operand::of(json),
            Self::Computed(scalar) => Some(Operand::Plain(scalar)),
        }
    }

    pub(super) fn is_true(self) -> bool {
        match self {
            Self::Text(json) => !matches!(json, b"null" | b"false"),
            Self::Computed(scalar) => scalar.is_true(),
        }
    }
}

impl Iteration {
    /// `None` unless `array` is a path.
    pub(super) fn over(array: Expression, optional: Opt) -> Option<Self> {
        let Expression::Path(member, keys) = array else { return None };
        Some(Self { member, keys, is_optional: matches!(optional, Opt::Optional), body: None })
    }

    /// `None` if it has a body already. `compile` adds the names that the body reads.
    pub(super) fn set_body(
        &mut self,
        compile: impl FnOnce(&mut Vec<String>) -> Option<Expression>,
    ) -> Option<()> {
        if self.body.is_some() {
            return None;
        }
        let mut names = Vec::new();
        self.body = Some((compile(&mut names)?, names));
        Some(())
    }

    fn each(&self, context: &Context<'_, '_>, each: Each<'_>) -> Option<()> {
        let array = text_at(context.members[self.member], &self.keys)?;
        if self.is_optional && !matches!(array, [b'[' | b'{', ..]) {
            return Some(());
        }
        let Some((body, names)) = &self.body else {
            let mut taken = Some(());
            scan::elements(array, SMALL_DEPTH_MAX, |element| {
                taken = taken.and_then(|()| each(Item::Text(element)));
            })?;
            return taken;
        };
        scan::read_elements(array, |json| {
            let mut members = Members::default();
            let rest = find_leading_members(json, names, &mut members)?;
            body.each(&Context { members: &members, variables: context.variables }, each)?;
            Some(rest)
        })
    }
}

impl Expression {
    /// Whether it may have no result, or several.
    pub(super) fn iterates(&self) -> bool {
        match self {
            Self::Iterate(_) => true,
            Self::Compare(both, _) | Self::And(both) | Self::Or(both) => both.iter().any(Self::iterates),
            Self::Not(inner) | Self::In(inner, _) => inner.iterates(),
            Self::Search(search) => search.0.iterates(),
            _ => false,
        }
    }

    /// Passes on every result. If both operands of an operator have several, their product is left to jaq, which has a budget.
    pub(super) fn each(&self, context: &Context<'_, '_>, each: Each<'_>) -> Option<()> {
        match self {
            Self::Path(index, keys) => each(Item::Text(text_at(context.members[*index], keys)?)),
            Self::Iterate(iteration) => iteration.each(context, each),
            Self::Compare(both, operator) if both[0].iterates() => {
                let right = both[1].operand(context)?;
                both[0].test_each(context, |left| left.compare(*operator, right.scalar()), each)
            }
            Self::Compare(both, operator) if both[1].iterates() => {
                let left = both[0].operand(context)?;
                both[1].test_each(context, |right| left.scalar().compare(*operator, right), each)
            }
            Self::And(both) | Self::Or(both) if self.iterates() => {
                let deciding = matches!(self, Self::Or(_));
                each_of_junction(both, deciding, context, each)
            }
            Self::Not(inner) => inner.each(context, &mut |item| each(Item::of_bool(!item.is_true()))),
            Self::Search(search) => search.0.test_each(context, |value| search.1.finds(value), each),
            Self::In(values, candidates) => {
                values.test_each(context, |value| is_among(value, candidates, context), each)
            }
            _ => each(Item::Computed(self.operand(context)?.scalar())),
        }
    }

    fn test_each(
        &self,
        context: &Context<'_, '_>,
        test: impl Fn(Scalar<'_>) -> Option<bool>,
        each: Each<'_>,
    ) -> Option<()> {
        self.each(context, &mut |item| each(Item::of_bool(test(item.operand()?.scalar())?)))
    }
}

/// `and` or `or`. A left result that is `deciding` needs no right one.
fn each_of_junction(
    [left, right]: &[Expression; 2],
    deciding: bool,
    context: &Context<'_, '_>,
    each: Each<'_>,
) -> Option<()> {
    if left.iterates() {
        let right = right.evaluate(context);
        return left.each(context, &mut |left| {
            let result = if left.is_true() == deciding { deciding } else { right?.is_true() };
            each(Item::of_bool(result))
        });
    }
    if left.evaluate(context)?.is_true() == deciding {
        return each(Item::of_bool(deciding));
    }
    right.each(context, &mut |right| each(Item::of_bool(right.is_true())))
}

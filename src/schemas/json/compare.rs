//! Compares two JSON Schemas subschema by subschema. Only incompatible changes are recorded.

use std::collections::HashMap;
use std::rc::Rc;

use fancy_regex::{Regex, RegexBuilder};

use super::changes::{Changes, Policy};
use super::load::{Additional, Array, Criterion, Model, Node, Object};
use super::{keywords, matching, standard};
use crate::budget::Budget;

/// The maximum nesting of subschemas, including the combinations that several keywords in one schema make.
const DEPTH_MAX: usize = 10_000;
/// The number of pairs that may be compared, and the addition per subschema. The first is enough for two schemas with
/// 500 unrelated alternatives each.
const STEPS_MIN: usize = 250_000;
const STEPS_PER_NODE: usize = 4;
/// The limit on the work within all pairs, in names and values examined. Patterns cost the amounts below.
const WORK_MAX: usize = 20_000_000;
const WORK_OF_COMPILING: usize = 20_000;
const WORK_OF_MATCHING: usize = 20;
/// A name that needs more backtracking does not match.
const BACKTRACKS_MAX: usize = 10_000;

/// [`Comparison::is_turned`], [`Comparison::is_exclusive`], and a subschema of each schema.
type Pair = (bool, bool, usize, usize);

enum Verdict {
    /// The pair is being compared. If it contains itself, it is assumed to be compatible there.
    Open {
        is_assumed: bool,
    },
    Known(Rc<Changes>),
}

/// Two schemas, and the cached results of their subschemas.
pub(super) struct Comparison<'a> {
    original: &'a Model,
    update: &'a Model,
    /// Set within an odd number of `not`.
    is_turned: bool,
    /// Set within one of several alternatives of a `oneOf`. An `enum` does not stand for a `const` there, as in Confluent's
    /// registry, since another alternative may accept the value too.
    is_exclusive: bool,
    policy: Policy,
    verdicts: HashMap<Pair, Verdict>,
    /// The pairs found compatible, in that order. They are forgotten if an assumption that they may rest on fails.
    compatible: Vec<Pair>,
    depth: usize,
    is_too_deep: bool,
    steps: Budget,
    work: Budget,
    /// `None` for an invalid pattern.
    patterns: HashMap<&'a str, Option<Regex>>,
}

impl<'a> Comparison<'a> {
    pub(super) fn new(original: &'a Model, update: &'a Model, policy: Policy) -> Self {
        Self {
            original,
            update,
            is_turned: false,
            is_exclusive: false,
            policy,
            verdicts: HashMap::new(),
            compatible: Vec::new(),
            depth: 0,
            is_too_deep: false,
            steps: Budget::new(STEPS_MIN + STEPS_PER_NODE * (original.nodes.len() + update.nodes.len())),
            work: Budget::new(WORK_MAX),
            patterns: HashMap::new(),
        }
    }

    /// Why `update` rejects values that `original` accepted. The result is void once a limit is exceeded.
    pub(super) fn of(&mut self, original: usize, update: usize) -> Rc<Changes> {
        let (original, one) = self.original.at(original);
        let (update, other) = self.update.at(update);
        let pair = (self.is_turned, self.is_exclusive, original, update);
        self.work.spend(1);
        match self.verdicts.get_mut(&pair) {
            Some(Verdict::Known(changes)) => return Rc::clone(changes),
            Some(Verdict::Open { is_assumed }) => {
                *is_assumed = true;
                return Rc::new(Changes::new(self.policy));
            }
            None => {}
        }
        self.is_too_deep |= self.depth >= DEPTH_MAX;
        self.steps.spend(1);
        self.work.spend(work(one) + work(other));
        let mut changes = Changes::new(self.policy);
        let earlier = self.compatible.len();
        if self.is_abandoned() {
            return Rc::new(changes);
        }
        self.verdicts.insert(pair, Verdict::Open { is_assumed: false });
        self.depth += 1;
        self.nodes(original, update, &mut changes);
        self.depth -= 1;
        self.work.spend(changes.all.iter().map(|change| 2 + change.path.len() / 16).sum());
        let changes = Rc::new(changes);
        let open = self.verdicts.insert(pair, Verdict::Known(Rc::clone(&changes)));
        if changes.all.is_empty() {
            self.compatible.push(pair);
        } else if matches!(open, Some(Verdict::Open { is_assumed: true })) {
            for doubtful in self.compatible.drain(earlier..) {
                self.verdicts.remove(&doubtful);
            }
        }
        changes
    }

    fn is_abandoned(&self) -> bool {
        self.is_too_deep || self.steps.is_exceeded() || self.work.is_exceeded()
    }

    /// The limit at which the comparison was abandoned.
    pub(super) fn exceeded_limit(&self) -> Option<String> {
        if !self.is_abandoned() {
            return None;
        }
        if self.is_too_deep {
            return Some(format!("{DEPTH_MAX} levels of nested schemas"));
        }
        Some(format!(
            "{STEPS_MIN} pairs of parts, {STEPS_PER_NODE} more for each part, and {WORK_MAX} names and values"
        ))
    }

    fn fits(&mut self, original: usize, update: usize) -> bool {
        self.of(original, update).all.is_empty()
    }

    /// Like [`Self::fits`], where `update` is one of the `count` parts of a combination.
    fn fits_part(&mut self, original: usize, update: usize, criterion: Criterion, count: usize) -> bool {
        let before = self.is_exclusive;
        self.is_exclusive |= criterion == Criterion::One && count > 1;
        let fits = self.fits(original, update);
        self.is_exclusive = before;
        fits
    }

    fn nodes(&mut self, original: usize, update: usize, changes: &mut Changes) {
        let one = &self.original.nodes[original];
        let other = &self.update.nodes[update];
        let is_compatible = match (one, other) {
            (Node::Nothing, _) | (_, Node::Anything) => true,
            (Node::Combined(..), Node::Combined(..)) => false,
            (_, Node::Combined(criterion, parts)) if parts.len() == 1 || *criterion != Criterion::All => {
                parts.iter().any(|part| self.fits_part(original, *part, *criterion, parts.len()))
            }
            (Node::Combined(criterion, parts), _) if parts.len() == 1 || *criterion == Criterion::All => {
                parts.iter().any(|part| self.fits(*part, update))
            }
            _ => false,
        };
        match (one, other) {
            _ if is_compatible => {}
            (Node::Null, Node::Null)
            | (Node::Boolean, Node::Boolean)
            | (Node::Conditional, Node::Conditional) => {}
            (Node::Text(one), Node::Text(other)) => keywords::texts(one, other, changes),
            (Node::Number(one), Node::Number(other)) => keywords::numbers(one, other, changes),
            (Node::Values(one, was_const), Node::Values(other, is_const))
                if was_const == is_const || !self.is_exclusive =>
            {
                keywords::values(one, other, changes);
            }
            (Node::Not(one), Node::Not(other)) => self.not(*one, *other, changes),
            (Node::Object(one), Node::Object(other)) => self.objects(one, other, changes),
            (Node::Array(one), Node::Array(other)) => self.arrays(one, other, changes),
            (Node::Combined(one, parts), Node::Combined(other, others)) => {
                self.combined(*one, parts, *other, others, changes);
            }
            // Kafka Connect reads its decimals from strings and from numbers.
            _ if self.original.connect_bytes.contains(&original)
                && self.update.connect_bytes.contains(&update) => {}
            _ => changes.add("", "TYPE_CHANGED"),
        }
    }

    /// The negated schema may narrow, but not widen.
    fn not(&mut self, original: usize, update: usize, changes: &mut Changes) {
        self.turn();
        if !self.fits(update, original) {
            changes.add("not", "NOT_TYPE_EXTENDED");
        }
        self.turn();
    }

    fn turn(&mut self) {
        std::mem::swap(&mut self.original, &mut self.update);
        self.is_turned ^= true;
    }

    fn combined(
        &mut self,
        criterion: Criterion,
        parts: &[usize],
        other_criterion: Criterion,
        others: &[usize],
        changes: &mut Changes,
    ) {
        let is_wider = criterion == other_criterion
            || other_criterion == Criterion::Any
            || (parts.len() == 1 && (others.len() == 1 || other_criterion == Criterion::One))
            || (others.len() == 1 && criterion == Criterion::All);
        if !is_wider {
            return changes.add("", "COMBINED_TYPE_CHANGED");
        }
        if parts.len() < others.len() && other_criterion == Criterion::All {
            changes.add("", "PRODUCT_TYPE_EXTENDED");
        } else if parts.len() > others.len() && criterion != Criterion::All {
            changes.add("", "SUM_TYPE_NARROWED");
        }
        let [ones, twos] = [(self.original, parts), (self.update, others)].map(|(model, parts)| {
            parts
                .iter()
                .map(|part| model.fingerprints.get(part).copied().unwrap_or_default())
                .collect::<Vec<_>>()
        });
        let mut fits = |one: usize, two: usize| {
            let fits = self.fits_part(parts[one], others[two], other_criterion, others.len());
            (!self.is_abandoned()).then_some(fits)
        };
        let is_covered = if parts.len() <= others.len() {
            matching::covers(&ones, &twos, &mut fits)
        } else {
            matching::covers(&twos, &ones, &mut |two, one| fits(one, two))
        };
        if !is_covered {
            changes.add("", "COMBINED_TYPE_SUBSCHEMAS_CHANGED");
        }
    }

    fn objects(&mut self, one: &'a Object, other: &'a Object, changes: &mut Changes) {
        keywords::objects(one, other, changes);
        for (name, original) in &one.properties {
            let path = format!("properties/{name}");
            if let Some(update) = other.properties.get(name) {
                changes.add_below(&path, &self.of(*original, *update));
            } else {
                let rule = self.rule(other, name);
                self.removed(*original, rule, &path, &PROPERTY_REMOVED, changes);
            }
        }
        for (name, update) in other.properties.iter().filter(|(name, _)| !one.properties.contains_key(*name))
        {
            self.added_property(name, *update, one, other, changes);
        }
        for (name, update) in &other.needed_schemas {
            let path = format!("dependencies/{name}");
            match one.needed_schemas.get(name) {
                None => changes.add(&path, "DEPENDENCY_SCHEMA_ADDED"),
                Some(original) => changes.add_below(&path, &self.of(*original, *update)),
            }
        }
        self.beyond((one.beyond, other.beyond), "additionalProperties", &PROPERTIES, changes);
        self.beyond((one.unevaluated, other.unevaluated), "unevaluatedProperties", &LEFT_PROPERTIES, changes);
    }

    /// What the content model of `object` says of a property that it does not name. With patterns, a name that matches
    /// none counts as forbidden unless there is a schema for it.
    fn rule(&mut self, object: &'a Object, name: &str) -> Additional {
        for (pattern, at) in &object.patterns {
            if !self.work.spend(WORK_OF_MATCHING + (pattern.len() + name.len()) / 16) {
                break;
            }
            let compiled = self.patterns.entry(pattern).or_insert_with(|| {
                self.work.spend(WORK_OF_COMPILING);
                RegexBuilder::new(&standard::pattern(pattern)).backtrack_limit(BACKTRACKS_MAX).build().ok()
            });
            if compiled.as_ref().is_some_and(|pattern| pattern.is_match(name).unwrap_or(false)) {
                return Additional::Fitting(*at);
            }
        }
        match content_model(object.beyond, object.unevaluated) {
            Additional::Allowed if !object.patterns.is_empty() => Additional::Forbidden,
            rule => rule,
        }
    }

    /// A property or item that the update leaves to `rule`.
    fn removed(
        &mut self,
        original: usize,
        rule: Additional,
        path: &str,
        kinds: &[&'static str; 2],
        changes: &mut Changes,
    ) {
        match rule {
            Additional::Fitting(update) => self.covered((original, update), path, kinds[0], changes),
            Additional::Forbidden if *self.original.at(original).1 != Node::Nothing => {
                changes.add(path, kinds[1]);
            }
            _ => {}
        }
    }

    fn added_property(
        &mut self,
        name: &str,
        update: usize,
        one: &'a Object,
        other: &Object,
        changes: &mut Changes,
    ) {
        let path = &format!("properties/{name}");
        let is_required = other.required.contains(name);
        let has_default = other.with_default.contains(name);
        match self.rule(one, name) {
            Additional::Allowed if *self.update.at(update).1 == Node::Anything => return,
            Additional::Allowed => {
                let kind = match (is_required, has_default) {
                    (false, _) => "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                    (true, true) => "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
                    (true, false) => "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                };
                return changes.add(path, kind);
            }
            Additional::Fitting(original) => {
                let kind = "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL";
                self.covered((original, update), path, kind, changes);
            }
            Additional::Forbidden => {}
        }
        if is_required && !has_default {
            changes.add(path, "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL");
        }
    }

    fn arrays(&mut self, one: &Array, other: &Array, changes: &mut Changes) {
        match (one.every, other.every) {
            (Some(original), Some(update)) => changes.add_below("items", &self.of(original, update)),
            (None, Some(_)) => changes.add("items", "SCHEMA_ADDED"),
            (_, None) => {}
        }
        for (index, original) in one.first.iter().enumerate() {
            let path = format!("items/{index}");
            if let Some(update) = other.first.get(index) {
                changes.add_below(&path, &self.of(*original, *update));
            } else {
                self.removed(
                    *original,
                    content_model(other.beyond, other.unevaluated),
                    &path,
                    &ITEM_REMOVED,
                    changes,
                );
            }
        }
        for (index, update) in other.first.iter().enumerate().skip(one.first.len()) {
            let path = format!("items/{index}");
            match content_model(one.beyond, one.unevaluated) {
                Additional::Allowed if *self.update.at(*update).1 != Node::Anything => {
                    changes.add(&path, "ITEM_ADDED_TO_OPEN_CONTENT_MODEL");
                }
                Additional::Fitting(original) => {
                    let kind = "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL";
                    self.covered((original, *update), &path, kind, changes);
                }
                _ => {}
            }
        }
        self.beyond((one.beyond, other.beyond), "additionalItems", &ITEMS, changes);
        self.beyond((one.unevaluated, other.unevaluated), "unevaluatedItems", &LEFT_ITEMS, changes);
        keywords::arrays(one, other, changes);
    }

    fn covered(&mut self, pair: (usize, usize), path: &str, kind: &'static str, changes: &mut Changes) {
        let found = self.of(pair.0, pair.1);
        if !found.all.is_empty() {
            changes.add_below(path, &found);
            changes.add(path, kind);
        }
    }

    /// Compares the rules for additional properties or items.
    fn beyond(
        &mut self,
        pair: (Additional, Additional),
        path: &str,
        kinds: &[&'static str; 2],
        changes: &mut Changes,
    ) {
        match pair {
            (Additional::Allowed | Additional::Fitting(_), Additional::Forbidden) => {
                changes.add(path, kinds[0]);
            }
            (Additional::Allowed, Additional::Fitting(_)) => changes.add(path, kinds[1]),
            (Additional::Fitting(one), Additional::Fitting(other)) => {
                changes.add_below(path, &self.of(one, other));
            }
            (Additional::Forbidden, _) | (_, Additional::Allowed) => {}
        }
    }
}

/// The error types for forbidding and for narrowing.
const PROPERTIES: [&str; 2] = ["ADDITIONAL_PROPERTIES_REMOVED", "ADDITIONAL_PROPERTIES_NARROWED"];
const LEFT_PROPERTIES: [&str; 2] = ["UNEVALUATED_PROPERTIES_REMOVED", "UNEVALUATED_PROPERTIES_NARROWED"];
const ITEMS: [&str; 2] = ["ADDITIONAL_ITEMS_REMOVED", "ADDITIONAL_ITEMS_NARROWED"];
const LEFT_ITEMS: [&str; 2] = ["UNEVALUATED_ITEMS_REMOVED", "UNEVALUATED_ITEMS_NARROWED"];

/// The error types for a removal from a partially open and from a closed content model.
const PROPERTY_REMOVED: [&str; 2] = [
    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
];
const ITEM_REMOVED: [&str; 2] =
    ["ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL"];

/// The `unevaluated` keyword applies where the `additional` one does not.
fn content_model(additional: Additional, unevaluated: Additional) -> Additional {
    if additional == Additional::Allowed { unevaluated } else { additional }
}

/// Roughly how many names and values of a subschema a comparison examines, without nested subschemas.
fn work(node: &Node) -> usize {
    fn names<'a>(all: impl IntoIterator<Item = &'a String>) -> usize {
        all.into_iter().map(|name| 1 + name.len() / 64).sum()
    }
    match node {
        Node::Values(values, _) => names(values),
        Node::Text(text) => names(&text.pattern),
        Node::Number(number) => number.multiple_of.as_ref().map_or(0, |it| (it.digits() / 64).pow(2)),
        Node::Object(object) => {
            let needed =
                object.needed_names.iter().flat_map(|(name, others)| std::iter::once(name).chain(others));
            names(
                object
                    .properties
                    .keys()
                    .chain(&object.required)
                    .chain(object.needed_schemas.keys())
                    .chain(needed),
            )
        }
        Node::Array(array) => array.first.len(),
        Node::Combined(_, parts) => parts.len(),
        _ => 0,
    }
}

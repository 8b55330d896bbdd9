//! Compares two JSON Schemas subschema by subschema. Only incompatible changes are recorded, and each pair is compared
//! once.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::rc::Rc;

use fancy_regex::{Regex, RegexBuilder};
use serde_json::Value;

use super::compatibility::Change;
use super::load::{Additional, Array, Criterion, Model, Node, Number, Object, Text};
use crate::budget::Budget;

/// The maximum number of changes to report per subschema.
const CHANGES_MAX: usize = 100;
/// Subschemas that are nested deeper are not compared, and count as different.
const DEPTH_MAX: usize = 400;

type Changes = Vec<Change>;

/// The maximum number of pairs to compare: enough for two schemas with 500 alternatives each.
const STEPS_MAX: usize = 250_000;
/// The limit on the work within all pairs, in names and values examined. Patterns cost the amounts below.
const WORK_MAX: usize = 20_000_000;
const WORK_OF_COMPILING: usize = 20_000;
const WORK_OF_MATCHING: usize = 20;
/// A name that needs more backtracking does not match.
const BACKTRACKS_MAX: usize = 10_000;

/// Two schemas, and the cached results of their subschemas.
pub(super) struct Comparison<'a> {
    original: &'a Model,
    update: &'a Model,
    known: HashMap<(usize, usize), Rc<Changes>>,
    depth: usize,
    effort: Effort,
}

/// The cost so far, including the reversed comparisons that `not` starts.
struct Effort {
    steps: usize,
    work: Budget,
    is_too_deep: bool,
    /// `None` for an invalid pattern.
    patterns: HashMap<String, Option<Regex>>,
}

trait Add {
    fn add(&mut self, path: &str, kind: &'static str);
    fn add_below(&mut self, path: &str, changes: &[Change]);
}

impl Add for Changes {
    fn add(&mut self, path: &str, kind: &'static str) {
        if self.len() < CHANGES_MAX {
            self.push(Change { kind, path: path.to_owned() });
        }
    }

    fn add_below(&mut self, path: &str, changes: &[Change]) {
        for Change { kind, path: rest } in changes {
            let path = if rest.is_empty() { path.to_owned() } else { format!("{path}/{rest}") };
            self.add(&path, kind);
        }
    }
}

impl<'a> Comparison<'a> {
    pub(super) fn new(original: &'a Model, update: &'a Model) -> Self {
        let effort =
            Effort { steps: 0, work: Budget::new(WORK_MAX), is_too_deep: false, patterns: HashMap::new() };
        Self { original, update, known: HashMap::new(), depth: 0, effort }
    }

    /// Why `update` rejects values that `original` accepted. A missing subschema accepts anything.
    pub(super) fn of(&mut self, original: Option<usize>, update: Option<usize>) -> Rc<Changes> {
        let (original, update) = match (original, update) {
            (_, None) => return Rc::default(),
            (None, Some(_)) => return Rc::new(vec![Change { kind: "SCHEMA_ADDED", path: String::new() }]),
            (Some(original), Some(update)) => (self.original.at(original).0, self.update.at(update).0),
        };
        if let Some(known) = self.known.get(&(original, update)) {
            return Rc::clone(known);
        }
        // A recursive subschema differs only by its other differences.
        self.known.insert((original, update), Rc::default());
        self.depth += 1;
        self.effort.steps += 1;
        self.effort.is_too_deep |= self.depth > DEPTH_MAX;
        let mut changes = Vec::new();
        let (one, other) = (&self.original.nodes[original], &self.update.nodes[update]);
        if self.depth <= DEPTH_MAX && !self.is_endless() && self.effort.work.spend(work(one, other)) {
            changes = self.nodes(original, update);
            self.effort.work.spend(changes.iter().map(|change| 2 + change.path.len() / 16).sum());
        }
        if self.depth > DEPTH_MAX || self.is_endless() {
            changes = vec![Change { kind: "TYPE_CHANGED", path: String::new() }];
        }
        self.depth -= 1;
        let changes = Rc::new(changes);
        self.known.insert((original, update), Rc::clone(&changes));
        changes
    }

    /// Whether the comparison was abandoned for its size.
    pub(super) fn is_endless(&self) -> bool {
        self.effort.steps > STEPS_MAX || self.effort.work.is_exceeded()
    }

    /// The exceeded limit that made subschemas count as different.
    pub(super) fn exceeded_limit(&self) -> Option<String> {
        if self.is_endless() {
            return Some(format!("{STEPS_MAX} pairs of parts and {WORK_MAX} names and values"));
        }
        self.effort.is_too_deep.then(|| format!("{DEPTH_MAX} levels of nested schemas"))
    }

    /// The schema that a partially open content model applies to a property.
    fn partial(&mut self, object: &Object, name: &str) -> Option<usize> {
        let Effort { work, patterns, .. } = &mut self.effort;
        for (pattern, at) in &object.patterns {
            if !work.spend(WORK_OF_MATCHING + (pattern.len() + name.len()) / 16) {
                break;
            }
            let compiled = patterns.entry(pattern.clone()).or_insert_with(|| {
                work.spend(WORK_OF_COMPILING);
                RegexBuilder::new(pattern).backtrack_limit(BACKTRACKS_MAX).build().ok()
            });
            if compiled.as_ref().is_some_and(|pattern| pattern.is_match(name).unwrap_or(false)) {
                return Some(*at);
            }
        }
        match object.beyond {
            Additional::Fitting(at) => Some(at),
            _ => None,
        }
    }

    fn fits(&mut self, original: usize, update: usize) -> bool {
        self.of(Some(original), Some(update)).is_empty()
    }

    fn nodes(&mut self, original: usize, update: usize) -> Changes {
        let (one, other) = (&self.original.nodes[original], &self.update.nodes[update]);
        match (one, other) {
            (Node::Combined(..), Node::Combined(..)) => {}
            (_, Node::Combined(criterion, parts)) => {
                let is_enough = parts.len() == 1 || *criterion != Criterion::All;
                if is_enough && parts.iter().any(|part| self.fits(original, *part)) {
                    return Vec::new();
                }
            }
            (Node::Combined(_, parts), _) => {
                if let [part] = parts[..]
                    && self.fits(part, update)
                {
                    return Vec::new();
                }
            }
            _ => {}
        }
        let mut changes = Vec::new();
        match (one, other) {
            (Node::Nothing, _)
            | (_, Node::Anything)
            | (Node::Null, Node::Null)
            | (Node::Boolean, Node::Boolean) => {}
            (Node::Text(one), Node::Text(other)) => texts(one, other, &mut changes),
            (Node::Number(one), Node::Number(other)) => numbers(one, other, &mut changes),
            (Node::Values(one), Node::Values(other)) => values(one, other, &mut changes),
            (Node::Not(one), Node::Not(other)) => self.not(*one, *other, &mut changes),
            (Node::Object(one), Node::Object(other)) => self.objects(one, other, &mut changes),
            (Node::Array(one), Node::Array(other)) => self.arrays(one, other, &mut changes),
            (Node::Combined(one, parts), Node::Combined(other, others)) => {
                self.combined((*one, parts), (*other, others), &mut changes);
            }
            _ => changes.add("", "TYPE_CHANGED"),
        }
        changes
    }

    /// The negated schema may narrow, but not widen.
    fn not(&mut self, original: usize, update: usize, changes: &mut Changes) {
        let mut turned = Comparison::new(self.update, self.original);
        turned.depth = self.depth;
        std::mem::swap(&mut turned.effort, &mut self.effort);
        if !turned.fits(update, original) {
            changes.add("not", "NOT_TYPE_EXTENDED");
        }
        self.effort = turned.effort;
    }

    fn combined(
        &mut self,
        (criterion, parts): (Criterion, &[usize]),
        (other_criterion, others): (Criterion, &[usize]),
        changes: &mut Changes,
    ) {
        let is_wider = match other_criterion {
            _ if criterion == other_criterion => true,
            Criterion::Any => true,
            Criterion::One => parts.len() == 1,
            Criterion::All => parts.len() == 1 && others.len() == 1,
        };
        if !is_wider {
            return changes.add("", "COMBINED_TYPE_CHANGED");
        }
        self.effort.steps += parts.len() * others.len();
        if self.is_endless() {
            return changes.add("", "COMBINED_TYPE_CHANGED");
        }
        let parts = distinct(self.original, parts);
        let others = distinct(self.update, others);
        match (parts.len().cmp(&others.len()), other_criterion) {
            (std::cmp::Ordering::Less, Criterion::All) => changes.add("", "PRODUCT_TYPE_EXTENDED"),
            (std::cmp::Ordering::Greater, Criterion::Any | Criterion::One) => {
                changes.add("", "SUM_TYPE_NARROWED");
            }
            _ => {}
        }
        let fitting: Vec<Vec<usize>> = parts
            .iter()
            .map(|part| (0..others.len()).filter(|other| self.fits(*part, others[*other])).collect())
            .collect();
        if matched(&fitting, others.len()) < parts.len().min(others.len()) {
            changes.add("", "COMBINED_TYPE_SUBSCHEMAS_CHANGED");
        }
    }

    fn objects(&mut self, one: &Object, other: &Object, changes: &mut Changes) {
        for name in one.properties.keys().filter(|name| other.properties.contains_key(*name)) {
            let is_new = !one.required.contains(name) && other.required.contains(name);
            if is_new && !other.with_default.contains(name) {
                changes.add(&format!("required/{name}"), "REQUIRED_ATTRIBUTE_ADDED");
            }
        }
        for (name, original) in &one.properties {
            let path = format!("properties/{name}");
            match other.properties.get(name) {
                Some(update) => changes.add_below(&path, &self.of(Some(*original), Some(*update))),
                None => self.removed_property(name, *original, other, &path, changes),
            }
        }
        for (name, update) in other.properties.iter().filter(|(name, _)| !one.properties.contains_key(*name))
        {
            self.added_property(name, *update, (one, other), &format!("properties/{name}"), changes);
        }
        self.dependencies(one, other, changes);
        self.beyond((one.beyond, other.beyond), "additionalProperties", &PROPERTIES, changes);
        self.beyond((one.unevaluated, other.unevaluated), "unevaluatedProperties", &LEFT_PROPERTIES, changes);
        bounds((one.count_max, other.count_max), "maxProperties", &MAX_PROPERTIES, changes);
        bounds((one.count_min, other.count_min), "minProperties", &MIN_PROPERTIES, changes);
    }

    fn removed_property(
        &mut self,
        name: &str,
        original: usize,
        update: &Object,
        path: &str,
        changes: &mut Changes,
    ) {
        if is_open(update) {
            return;
        }
        match self.partial(update, name) {
            Some(covering) => {
                let found = self.of(Some(original), Some(covering));
                if !found.is_empty() {
                    changes.add_below(path, &found);
                    changes.add(path, "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL");
                }
            }
            None if *self.original.at(original).1 == Node::Nothing => {}
            None => changes.add(path, "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"),
        }
    }

    fn added_property(
        &mut self,
        name: &str,
        update: usize,
        (one, other): (&Object, &Object),
        path: &str,
        changes: &mut Changes,
    ) {
        if is_open(one) {
            if *self.update.at(update).1 != Node::Anything {
                changes.add(path, "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL");
            }
            return;
        }
        if let Some(covering) = self.partial(one, name) {
            let found = self.of(Some(covering), Some(update));
            if !found.is_empty() {
                changes.add_below(path, &found);
                changes.add(path, "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL");
            }
        }
        if other.required.contains(name) && !other.with_default.contains(name) {
            changes.add(path, "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL");
        }
    }

    fn dependencies(&mut self, one: &Object, other: &Object, changes: &mut Changes) {
        for (name, needed) in &other.needed_names {
            let path = format!("dependencies/{name}");
            let before = one.needed_names.iter().find(|(key, _)| key == name).map(|(_, needed)| needed);
            let is_within = |one: &[String], other: &[String]| one.iter().all(|name| other.contains(name));
            match before {
                None => changes.add(&path, "DEPENDENCY_ARRAY_ADDED"),
                Some(before) if is_within(needed, before) => {}
                Some(before) if is_within(before, needed) => changes.add(&path, "DEPENDENCY_ARRAY_EXTENDED"),
                Some(_) => changes.add(&path, "DEPENDENCY_ARRAY_CHANGED"),
            }
        }
        for (name, update) in &other.needed_schemas {
            let path = format!("dependencies/{name}");
            match one.needed_schemas.iter().find(|(key, _)| key == name) {
                None => changes.add(&path, "DEPENDENCY_SCHEMA_ADDED"),
                Some((_, before)) => changes.add_below(&path, &self.of(Some(*before), Some(*update))),
            }
        }
    }

    fn arrays(&mut self, one: &Array, other: &Array, changes: &mut Changes) {
        changes.add_below("items", &self.of(one.every, other.every));
        for index in 0..one.first.len().max(other.first.len()) {
            let path = format!("items/{index}");
            match (one.first.get(index), other.first.get(index)) {
                (Some(one), Some(other)) => changes.add_below(&path, &self.of(Some(*one), Some(*other))),
                (Some(original), None) => {
                    let kinds = (
                        "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                        "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                    );
                    match other.beyond {
                        Additional::Allowed => {}
                        Additional::Fitting(update) => {
                            self.covered((*original, update), &path, kinds.0, changes);
                        }
                        Additional::Forbidden => changes.add(&path, kinds.1),
                    }
                }
                (None, Some(update)) => match one.beyond {
                    Additional::Allowed => changes.add(&path, "ITEM_ADDED_TO_OPEN_CONTENT_MODEL"),
                    Additional::Fitting(original) => {
                        let kind = "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL";
                        self.covered((original, *update), &path, kind, changes);
                    }
                    Additional::Forbidden => {}
                },
                (None, None) => {}
            }
        }
        self.beyond((one.beyond, other.beyond), "additionalItems", &ITEMS, changes);
        self.beyond((one.unevaluated, other.unevaluated), "unevaluatedItems", &LEFT_ITEMS, changes);
        bounds((one.count_max, other.count_max), "maxItems", &MAX_ITEMS, changes);
        bounds((one.count_min, other.count_min), "minItems", &MIN_ITEMS, changes);
        bounds((one.contains_max, other.contains_max), "maxContains", &MAX_CONTAINS, changes);
        bounds((one.contains_min, other.contains_min), "minContains", &MIN_CONTAINS, changes);
        if other.is_unique && !one.is_unique {
            changes.add("uniqueItems", "UNIQUE_ITEMS_ADDED");
        }
    }

    fn covered(&mut self, pair: (usize, usize), path: &str, kind: &'static str, changes: &mut Changes) {
        let found = self.of(Some(pair.0), Some(pair.1));
        if !found.is_empty() {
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
                changes.add_below(path, &self.of(Some(one), Some(other)));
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

/// The error types for a new bound and for a tightened one.
type Bound = [&'static str; 2];
const MAX_LENGTH: Bound = ["MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"];
const MIN_LENGTH: Bound = ["MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"];
const MAXIMUM: Bound = ["MAXIMUM_ADDED", "MAXIMUM_DECREASED"];
const MINIMUM: Bound = ["MINIMUM_ADDED", "MINIMUM_INCREASED"];
const EXCLUSIVE_MAXIMUM: Bound = ["EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED"];
const EXCLUSIVE_MINIMUM: Bound = ["EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED"];
const MAX_PROPERTIES: Bound = ["MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED"];
const MIN_PROPERTIES: Bound = ["MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED"];
const MAX_ITEMS: Bound = ["MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"];
const MIN_ITEMS: Bound = ["MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"];
const MAX_CONTAINS: Bound = ["MAX_CONTAINS_ADDED", "MAX_CONTAINS_DECREASED"];
const MIN_CONTAINS: Bound = ["MIN_CONTAINS_ADDED", "MIN_CONTAINS_INCREASED"];

fn bounds((one, other): (Option<f64>, Option<f64>), path: &str, kinds: &Bound, changes: &mut Changes) {
    let is_inward = |one: f64, other: f64| {
        if kinds[1].ends_with("_DECREASED") { other < one } else { other > one }
    };
    match (one, other) {
        (None, Some(_)) => changes.add(path, kinds[0]),
        (Some(one), Some(other)) if is_inward(one, other) => changes.add(path, kinds[1]),
        _ => {}
    }
}

fn texts(one: &Text, other: &Text, changes: &mut Changes) {
    bounds((one.length_max, other.length_max), "maxLength", &MAX_LENGTH, changes);
    bounds((one.length_min, other.length_min), "minLength", &MIN_LENGTH, changes);
    match (&one.pattern, &other.pattern) {
        (None, Some(_)) => changes.add("pattern", "PATTERN_ADDED"),
        (Some(one), Some(other)) if one != other => changes.add("pattern", "PATTERN_CHANGED"),
        _ => {}
    }
}

fn numbers(one: &Number, other: &Number, changes: &mut Changes) {
    bounds((one.maximum, other.maximum), "maximum", &MAXIMUM, changes);
    bounds((one.minimum, other.minimum), "minimum", &MINIMUM, changes);
    let exclusive = (one.exclusive_maximum, other.exclusive_maximum);
    bounds(exclusive, "exclusiveMaximum", &EXCLUSIVE_MAXIMUM, changes);
    let exclusive = (one.exclusive_minimum, other.exclusive_minimum);
    bounds(exclusive, "exclusiveMinimum", &EXCLUSIVE_MINIMUM, changes);
    match (one.multiple_of, other.multiple_of) {
        (None, Some(_)) => changes.add("multipleOf", "MULTIPLE_OF_ADDED"),
        (Some(one), Some(other)) if one.total_cmp(&other).is_ne() && !is_multiple(one, other) => {
            let kind = if is_multiple(other, one) { "MULTIPLE_OF_EXPANDED" } else { "MULTIPLE_OF_CHANGED" };
            changes.add("multipleOf", kind);
        }
        _ => {}
    }
    if other.is_whole && !one.is_whole {
        changes.add("", "TYPE_NARROWED");
    }
}

/// Whether `one` is a multiple of `other`, within floating-point tolerance.
fn is_multiple(one: f64, other: f64) -> bool {
    let times = one / other;
    other != 0.0 && (times - times.round()).abs() < 1e-9 * times.abs().max(1.0)
}

fn values(one: &[Value], other: &[Value], changes: &mut Changes) {
    let [one, other]: [HashSet<&Value>; 2] = [one, other].map(|all| all.iter().collect());
    if !one.is_subset(&other) {
        changes.add("enum", if other.is_subset(&one) { "ENUM_ARRAY_NARROWED" } else { "ENUM_ARRAY_CHANGED" });
    }
}

fn is_open(object: &Object) -> bool {
    object.patterns.is_empty() && object.beyond == Additional::Allowed
}

/// Roughly how many names and values a comparison of two subschemas examines, without nested ones.
fn work(one: &Node, other: &Node) -> usize {
    let needs = |object: &Object| {
        object.needed_schemas.len()
            + object.needed_names.iter().map(|(_, names)| 1 + names.len()).sum::<usize>()
    };
    let names = |object: &Object| object.properties.keys().map(|name| 1 + name.len() / 64).sum::<usize>();
    match (one, other) {
        (Node::Values(one), Node::Values(other)) => one.iter().chain(other).map(crate::size).sum(),
        (Node::Object(one), Node::Object(other)) => {
            names(one) + names(other) + (1 + needs(one) / 16) * needs(other)
        }
        (Node::Array(one), Node::Array(other)) => one.first.len() + other.first.len(),
        (Node::Combined(_, one), Node::Combined(_, other)) => (one.len().pow(2) + other.len().pow(2)) / 4,
        (Node::Combined(_, parts), _) | (_, Node::Combined(_, parts)) => parts.len(),
        _ => 0,
    }
}

/// Removes duplicate subschemas.
fn distinct(model: &Model, parts: &[usize]) -> Vec<usize> {
    let mut kept: Vec<usize> = Vec::new();
    let mut seen = BTreeSet::new();
    for part in parts {
        let (at, node) = model.at(*part);
        if seen.insert(at) && !kept.iter().any(|other| model.at(*other).1 == node) {
            kept.push(at);
        }
    }
    kept
}

/// The size of a maximum bipartite matching; `fitting` lists the candidates of each subschema.
fn matched(fitting: &[Vec<usize>], count: usize) -> usize {
    fn place(at: usize, fitting: &[Vec<usize>], taken: &mut [Option<usize>], tried: &mut [bool]) -> bool {
        fitting[at].iter().any(|&other| {
            if std::mem::replace(&mut tried[other], true) {
                return false;
            }
            let is_free = taken[other].is_none_or(|holder| place(holder, fitting, taken, tried));
            if is_free {
                taken[other] = Some(at);
            }
            is_free
        })
    }
    let mut taken = vec![None; count];
    (0..fitting.len()).filter(|at| place(*at, fitting, &mut taken, &mut vec![false; count])).count()
}

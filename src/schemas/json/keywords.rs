//! Compares the keywords of two subschemas that have no subschemas of their own.

use std::collections::BTreeSet;

use super::changes::Changes;
use super::load::{Array, Number, Object, Text};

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

fn bounds(one: Option<f64>, other: Option<f64>, path: &str, kinds: &Bound, changes: &mut Changes) {
    let is_inward = |one: f64, other: f64| {
        if kinds[1].ends_with("_DECREASED") { other < one } else { other > one }
    };
    match (one, other) {
        (None, Some(_)) => changes.add(path, kinds[0]),
        (Some(one), Some(other)) if is_inward(one, other) => changes.add(path, kinds[1]),
        _ => {}
    }
}

pub(super) fn texts(one: &Text, other: &Text, changes: &mut Changes) {
    bounds(one.length_max, other.length_max, "maxLength", &MAX_LENGTH, changes);
    bounds(one.length_min, other.length_min, "minLength", &MIN_LENGTH, changes);
    match (&one.pattern, &other.pattern) {
        (None, Some(_)) => changes.add("pattern", "PATTERN_ADDED"),
        (Some(one), Some(other)) if one != other => changes.add("pattern", "PATTERN_CHANGED"),
        _ => {}
    }
}

pub(super) fn numbers(one: &Number, other: &Number, changes: &mut Changes) {
    bounds(one.maximum, other.maximum, "maximum", &MAXIMUM, changes);
    bounds(one.minimum, other.minimum, "minimum", &MINIMUM, changes);
    bounds(one.exclusive_maximum, other.exclusive_maximum, "exclusiveMaximum", &EXCLUSIVE_MAXIMUM, changes);
    bounds(one.exclusive_minimum, other.exclusive_minimum, "exclusiveMinimum", &EXCLUSIVE_MINIMUM, changes);
    match (&one.multiple_of, &other.multiple_of) {
        (None, Some(_)) => changes.add("multipleOf", "MULTIPLE_OF_ADDED"),
        (Some(one), Some(other)) if !one.is_multiple_of(other) => {
            let kind = if other.is_multiple_of(one) { "MULTIPLE_OF_EXPANDED" } else { "MULTIPLE_OF_CHANGED" };
            changes.add("multipleOf", kind);
        }
        _ => {}
    }
    if other.is_whole && !one.is_whole {
        changes.add("", "TYPE_NARROWED");
    }
}

pub(super) fn values(one: &BTreeSet<String>, other: &BTreeSet<String>, changes: &mut Changes) {
    if !one.is_subset(other) {
        changes.add("enum", if other.is_subset(one) { "ENUM_ARRAY_NARROWED" } else { "ENUM_ARRAY_CHANGED" });
    }
}

pub(super) fn objects(one: &Object, other: &Object, changes: &mut Changes) {
    for name in other.required.difference(&one.required).filter(|name| !other.with_default.contains(*name)) {
        if one.properties.contains_key(name) && other.properties.contains_key(name) {
            changes.add(&format!("required/{name}"), "REQUIRED_ATTRIBUTE_ADDED");
        }
    }
    for (name, needed) in &other.needed_names {
        let kind = match one.needed_names.get(name) {
            None => "DEPENDENCY_ARRAY_ADDED",
            Some(before) if needed.is_subset(before) => continue,
            Some(before) if before.is_subset(needed) => "DEPENDENCY_ARRAY_EXTENDED",
            Some(_) => "DEPENDENCY_ARRAY_CHANGED",
        };
        changes.add(&format!("dependencies/{name}"), kind);
    }
    bounds(one.count_max, other.count_max, "maxProperties", &MAX_PROPERTIES, changes);
    bounds(one.count_min, other.count_min, "minProperties", &MIN_PROPERTIES, changes);
}

pub(super) fn arrays(one: &Array, other: &Array, changes: &mut Changes) {
    bounds(one.count_max, other.count_max, "maxItems", &MAX_ITEMS, changes);
    bounds(one.count_min, other.count_min, "minItems", &MIN_ITEMS, changes);
    bounds(one.contains_max, other.contains_max, "maxContains", &MAX_CONTAINS, changes);
    bounds(one.contains_min, other.contains_min, "minContains", &MIN_CONTAINS, changes);
    if other.is_unique && !one.is_unique {
        changes.add("uniqueItems", "UNIQUE_ITEMS_ADDED");
    }
}

//! The rule set of a schema. The registry only checks and stores rules; clients run them.

use std::collections::HashSet;

use md5::{Digest as _, Md5};
use serde_json::Value;

use super::ApiError;
use super::metadata::{
    arranged, as_map, as_set, as_text, hash_texts, is_map, is_set, is_text, merged_by, require,
};

/// The lists of a rule set, with the modes that their rules may have.
const PHASES: [(&str, [&str; 3]); 3] = [
    ("migrationRules", ["UPGRADE", "DOWNGRADE", "UPDOWN"]),
    ("domainRules", ["WRITE", "READ", "WRITEREAD"]),
    ("encodingRules", ["WRITE", "READ", "WRITEREAD"]),
];
const SET_MEMBERS: [&str; 4] = [PHASES[0].0, PHASES[1].0, PHASES[2].0, "enableAt"];
/// In the order in which they are hashed.
const RULE_MEMBERS: [&str; 11] =
    ["name", "doc", "kind", "mode", "type", "tags", "params", "expr", "onSuccess", "onFailure", "disabled"];
const DEFAULT_MODE: &str = "WRITEREAD";

fn rules<'a>(rule_set: &'a Value, phase: &str) -> &'a [Value] {
    rule_set[phase].as_array().map_or(&[], Vec::as_slice)
}

fn all_rules(rule_set: &Value) -> impl Iterator<Item = &Value> {
    PHASES.iter().flat_map(|(phase, _)| rules(rule_set, phase))
}

/// Whether a rule set has a rule of this type, such as `ENCRYPT`.
pub(super) fn has_type(rule_set: &Value, requested: &str) -> bool {
    all_rules(rule_set).any(|rule| rule["type"] == requested)
}

/// Rejects a rule set that clients could not parse.
fn check_types(rule_set: &Value) -> Result<(), ApiError> {
    require(rule_set.is_object(), "ruleSet", "an object")?;
    require(is_text(&rule_set["enableAt"]), "ruleSet.enableAt", "a string")?;
    for (phase, _) in PHASES {
        let list = &rule_set[phase];
        require(list.is_null() || list.is_array(), &format!("ruleSet.{phase}"), "a list of rules")?;
        for (at, rule) in rules(rule_set, phase).iter().enumerate() {
            for name in RULE_MEMBERS {
                let (is_right, what) = match name {
                    "tags" => (is_set(&rule[name]), "a list of strings"),
                    "params" => (is_map(&rule[name], is_text), "an object of strings"),
                    "disabled" => (is_text(&rule[name]), "true or false"),
                    _ => (is_text(&rule[name]), "a string"),
                };
                require(is_right, &format!("ruleSet.{phase}[{at}].{name}"), what)?;
            }
        }
    }
    Ok(())
}

/// Rejects rules that no client could run.
pub(super) fn check(rule_set: &Value) -> Result<(), ApiError> {
    check_types(rule_set)?;
    for (phase, modes) in PHASES {
        let mut names = HashSet::new();
        for (at, rule) in rules(rule_set, phase).iter().enumerate() {
            let why = match (rule["name"].as_str(), rule["mode"].as_str()) {
                (None | Some(""), _) => "has no name".to_owned(),
                (Some(name), _) if !names.insert(name) => format!("is the second one with the name {name:?}"),
                _ if !rule["type"].is_string() => "has no type".to_owned(),
                (_, Some(mode)) if !modes.contains(&mode) => {
                    format!("has mode {mode}, not one of {}", modes.join(", "))
                }
                _ => continue,
            };
            return Err(ApiError::new(42210, format!("Invalid rule set: {phase}[{at}] {why}")));
        }
    }
    Ok(())
}

fn canonical_rule(rule: &Value, modes: &[&str]) -> Value {
    arranged(rule, &RULE_MEMBERS, |name, value| match (name, value) {
        ("kind", Value::Null) => "TRANSFORM".into(),
        ("mode", Value::Null) if modes.contains(&DEFAULT_MODE) => DEFAULT_MODE.into(),
        ("disabled", Value::Null) => false.into(),
        ("tags", _) => as_set(value),
        ("params", _) => as_map(value, as_text),
        _ if value == "" => Value::Null,
        _ => value.clone(),
    })
}

pub(super) fn canonical(rule_set: &Value) -> Value {
    arranged(rule_set, &SET_MEMBERS, |name, value| {
        match (PHASES.iter().find(|(phase, _)| *phase == name), value) {
            (Some((_, modes)), Value::Array(all)) => all.iter().map(|it| canonical_rule(it, modes)).collect(),
            _ => value.clone(),
        }
    })
}

pub(super) fn hash(canonical: &Value, hash: &mut Md5) {
    for rule in all_rules(canonical) {
        RULE_MEMBERS.iter().for_each(|name| hash_texts(&rule[name], hash));
        if rule["disabled"] == true {
            hash.update([1]);
        }
    }
    hash_texts(&canonical["enableAt"], hash);
}

/// The rules of `later` follow those of `earlier`, and replace those with the same name.
pub(super) fn merged(earlier: Value, later: &Value) -> Value {
    canonical(&merged_by(earlier, &canonical(later), |before, value| match (before, value) {
        (Value::Array(before), Value::Array(added)) => {
            let names: HashSet<_> = added.iter().map(|rule| &rule["name"]).collect();
            before.retain(|rule| !names.contains(&rule["name"]));
            before.extend_from_slice(added);
        }
        (before, value) => *before = value.clone(),
    }))
}

pub(super) fn without(mut rule_set: Value, names: &[Value]) -> Value {
    let names: HashSet<_> = names.iter().collect();
    for (phase, _) in PHASES {
        if let Some(Value::Array(rules)) = rule_set.get_mut(phase) {
            rules.retain(|rule| !names.contains(&rule["name"]));
        }
    }
    canonical(&rule_set)
}

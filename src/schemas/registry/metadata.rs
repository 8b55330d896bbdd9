//! The metadata of a schema: `tags` by path, `properties`, and the names of `sensitive` properties. Members that the
//! API does not define are kept as they are.

use klamm_types::Order as _;
use md5::{Digest as _, Md5};
use serde_json::{Map, Value, json};

use super::ApiError;

const MEMBERS: [&str; 3] = ["tags", "properties", "sensitive"];
/// The property that holds a schema's version, so that the same text can be a new version.
const VERSION: &str = "confluent:version";

/// GUIDs hash names in the order of Java's strings.
fn order(one: &str, other: &str) -> std::cmp::Ordering {
    one.encode_utf16().cmp(other.encode_utf16())
}

/// Numbers and booleans count as their text.
pub(super) fn as_text(value: &Value) -> Value {
    if value.is_number() || value.is_boolean() { value.to_string().into() } else { value.clone() }
}

pub(super) fn as_set(value: &Value) -> Value {
    let Value::Array(items) = value else { return value.clone() };
    let mut items: Vec<_> = items.iter().map(as_text).collect();
    items.order_by(|one, other| order(one.as_str().unwrap_or_default(), other.as_str().unwrap_or_default()));
    items.dedup();
    items.into()
}

pub(super) fn as_map(value: &Value, part: fn(&Value) -> Value) -> Value {
    let Value::Object(members) = value else { return value.clone() };
    let mut members: Vec<_> = members.iter().map(|(name, value)| (name.clone(), part(value))).collect();
    members.order_by(|one, other| order(&one.0, &other.0));
    members.into_iter().collect()
}

/// Whether `value` can be read as a string. Here and in the next two functions, null stands for anything.
pub(super) fn is_text(value: &Value) -> bool {
    !value.is_array() && !value.is_object()
}

pub(super) fn is_set(value: &Value) -> bool {
    value.is_null() || value.as_array().is_some_and(|items| items.iter().all(is_text))
}

pub(super) fn is_map(value: &Value, is_part: fn(&Value) -> bool) -> bool {
    value.is_null() || value.as_object().is_some_and(|members| members.values().all(is_part))
}

/// Refuses a member of a request that has the wrong JSON type.
pub(super) fn require(is_right: bool, name: &str, what: &str) -> Result<(), ApiError> {
    if is_right { Ok(()) } else { Err(ApiError::new(400, format!("Invalid request: {name} must be {what}"))) }
}

/// Rejects metadata that clients could not parse.
pub(super) fn check(metadata: &Value) -> Result<(), ApiError> {
    require(metadata.is_object(), "metadata", "an object")?;
    require(is_map(&metadata["tags"], is_set), "metadata.tags", "an object of lists of strings")?;
    require(is_map(&metadata["properties"], is_text), "metadata.properties", "an object of strings")?;
    require(is_set(&metadata["sensitive"]), "metadata.sensitive", "a list of strings")
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.is_empty(),
        _ => false,
    }
}

/// The `defined` members in their order, then the others sorted, each converted by `part`. Empty ones are omitted.
pub(super) fn arranged(value: &Value, defined: &[&str], part: impl Fn(&str, &Value) -> Value) -> Value {
    let Value::Object(members) = value else { return value.clone() };
    let mut others: Vec<_> = members.keys().map(String::as_str).filter(|it| !defined.contains(it)).collect();
    others.order();
    let all = defined.iter().copied().chain(others).map(|name| (name, part(name, &value[name])));
    all.filter(|(_, value)| !is_empty(value)).collect()
}

pub(super) fn canonical(metadata: &Value) -> Value {
    arranged(metadata, &MEMBERS, |name, value| match name {
        "tags" => as_map(value, as_set),
        "properties" => as_map(value, as_text),
        "sensitive" => as_set(value),
        _ => value.clone(),
    })
}

/// Hashes all names and strings in `value`, without separators.
pub(super) fn hash_texts(value: &Value, hash: &mut Md5) {
    match value {
        Value::String(text) => hash.update(text),
        Value::Array(items) => items.iter().for_each(|item| hash_texts(item, hash)),
        Value::Object(members) => members.iter().for_each(|(name, value)| {
            hash.update(name);
            hash_texts(value, hash);
        }),
        _ => {}
    }
}

pub(super) fn hash(canonical: &Value, hash: &mut Md5) {
    MEMBERS.iter().for_each(|name| hash_texts(&canonical[name], hash));
}

/// `earlier` with the members of `later`; `both` combines a member that both have.
pub(super) fn merged_by(earlier: Value, later: &Value, both: fn(&mut Value, &Value)) -> Value {
    let (Value::Object(mut members), Value::Object(added)) = (earlier, later) else { return later.clone() };
    for (name, value) in added {
        members.entry(name).and_modify(|before| both(before, value)).or_insert_with(|| value.clone());
    }
    members.into()
}

/// A property of `later`, or its tags of a path, replace those of `earlier`.
pub(super) fn merged(earlier: Value, later: &Value) -> Value {
    canonical(&merged_by(earlier, &canonical(later), |before, value| match (before, value) {
        (Value::Object(before), Value::Object(added)) => before.extend(added.clone()),
        (Value::Array(before), Value::Array(added)) => before.extend_from_slice(added),
        (before, value) => *before = value.clone(),
    }))
}

pub(super) fn property<'a>(metadata: Option<&'a Value>, name: &str) -> Option<&'a str> {
    metadata?["properties"][name].as_str()
}

pub(super) fn version(metadata: Option<&Value>) -> Option<&str> {
    property(metadata, VERSION)
}

pub(super) fn with_version(metadata: Option<Value>, version: i32) -> Value {
    merged(metadata.unwrap_or_default(), &json!({ "properties": { VERSION: version } }))
}

/// Whether `requested` finds `stored`, the metadata of version `number`. Either may lack the version property.
pub(super) fn finds(requested: Option<&Value>, stored: Option<&Value>, number: i32) -> bool {
    let without_version = |metadata: Option<&Value>| {
        let mut metadata = metadata.cloned().unwrap_or_else(|| Map::new().into());
        metadata.get_mut("properties").and_then(Value::as_object_mut).map(|all| all.remove(VERSION));
        canonical(&metadata)
    };
    let number_in = |metadata| version(metadata).and_then(|text| text.parse::<i32>().ok());
    match (number_in(requested), number_in(stored)) {
        (None, Some(_)) => without_version(requested) == without_version(stored),
        (Some(requested_number), None) => {
            requested_number == number && without_version(requested) == without_version(stored)
        }
        _ => requested == stored,
    }
}

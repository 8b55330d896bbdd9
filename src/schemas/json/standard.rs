//! Rewrites a schema for the validator library, which accepts only what the meta-schemas allow and rounds numbers.

use std::collections::HashSet;

use jsonschema::Draft;
use serde_json::Value;

use super::numbers;
use crate::exact::Json;

/// A schema with the same meaning as `schema`.
pub(super) fn schema(mut schema: Json) -> Value {
    let draft = super::draft_of(&schema);
    rewrite(&mut schema, draft);
    let mut value = schema.to_value();
    if Draft::default().detect(&value) == Draft::Unknown
        && let Some(root) = value.as_object_mut()
    {
        root.shift_remove("$schema");
    }
    value
}

/// Unknown keywords are rewritten too, since a reference may point into them.
fn rewrite(schema: &mut Json, draft: Draft) {
    let object = match schema {
        Json::Object(object) => object,
        Json::Array(all) => return all.iter_mut().for_each(|part| rewrite(part, draft)),
        _ => return,
    };
    numbers::extract(object, draft);
    object.retain(|key, value| match (key.as_str(), value) {
        ("required" | "enum" | "type", Json::Array(all)) => {
            let mut seen = HashSet::new();
            all.retain(|one| seen.insert(one.to_string()));
            key != "required" || !all.is_empty()
        }
        ("examples", value) => value.as_array().is_some(),
        ("$comment", _) => false,
        _ => true,
    });
    for (key, value) in object {
        match (key.as_str(), value) {
            ("const" | "enum" | "default" | "examples", _) => {}
            ("pattern", Json::String(text)) => *text = pattern(text),
            ("patternProperties", Json::Object(all)) => {
                *all = all.drain(..).map(|(name, part)| (pattern(&name), part)).collect();
                all.values_mut().for_each(|part| rewrite(part, draft));
            }
            (
                "properties" | "definitions" | "$defs" | "dependencies" | "dependentSchemas"
                | "dependentRequired",
                Json::Object(all),
            ) => all.values_mut().for_each(|part| rewrite(part, draft)),
            (_, value) => rewrite(value, draft),
        }
    }
}

/// Escapes a hyphen after a class in brackets, as in `[\w-.]`, which Java and browsers take literally, and
/// spells out what Java quotes between `\Q` and `\E`.
pub(super) fn pattern(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut characters = text.chars().peekable();
    let mut is_in_brackets = false;
    while let Some(character) = characters.next() {
        if character == '\\' && characters.next_if_eq(&'Q').is_some() {
            while let Some(quoted) = characters.next() {
                if quoted == '\\' && characters.next_if_eq(&'E').is_some() {
                    break;
                } else if quoted.is_ascii_punctuation() {
                    out.push_str(&format!("\\x{:02X}", u32::from(quoted)));
                } else {
                    out.push(quoted);
                }
            }
            continue;
        }
        out.push(character);
        match character {
            '[' | ']' => is_in_brackets = character == '[',
            '\\' => {
                let escaped = characters.next();
                out.extend(escaped);
                let is_class = escaped.is_some_and(|letter| "wWdDsS".contains(letter));
                if is_in_brackets && is_class && characters.peek() == Some(&'-') {
                    out.push('\\');
                }
            }
            _ => {}
        }
    }
    out
}

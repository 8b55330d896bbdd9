//! Validates the keywords that compare numbers, with all their digits. The validator library would round them.

use std::collections::HashSet;

use jsonschema::{Draft, Keyword, ValidationError};
use klamm_json::Decimal;

use super::instance::{Exact, comparable};
use crate::SCHEMA_DEPTH_MAX;
use crate::exact::{Json, JsonRef, Members};

/// The keyword whose value is the text of an object with the extracted keywords.
pub(super) const KEYWORD: &str = "x-exact-numbers";

/// Moves the keywords that compare numbers into [`KEYWORD`].
pub(super) fn extract(schema: &mut Members, draft: Draft) {
    let mut moved = Members::new();
    schema.retain(|key, value| {
        let is_moved = match key.as_str() {
            "maximum" | "minimum" | "multipleOf" => value.as_number().is_some(),
            "exclusiveMaximum" | "exclusiveMinimum" => matches!(value, Json::Number(_) | Json::Bool(_)),
            "enum" => value.as_array().is_some() && has_number(value),
            "const" => draft != Draft::Draft4 && has_number(value),
            _ => false,
        };
        if is_moved {
            moved.insert(key.clone(), std::mem::take(value));
        }
        !is_moved && key != KEYWORD
    });
    // In draft 4 a flag makes the bound an exclusive one.
    for (flag, bound) in [("exclusiveMaximum", "maximum"), ("exclusiveMinimum", "minimum")] {
        if moved.get(flag) == Some(&Json::Bool(true)) {
            let bound = moved.swap_remove(bound).unwrap_or_default();
            moved.insert(flag.to_owned(), bound);
        }
    }
    if !moved.is_empty() {
        schema.insert(KEYWORD.to_owned(), Json::String(Json::Object(moved).to_string()));
    }
}

fn has_number(value: &Json) -> bool {
    match value {
        Json::Array(all) => all.iter().any(has_number),
        Json::Object(all) => all.values().any(has_number),
        _ => value.as_number().is_some(),
    }
}

enum Rule {
    /// Whether a number passes, given the keyword's.
    Number(fn(&Decimal, &Decimal) -> bool, Decimal),
    Values(HashSet<String>),
}

/// The rules of one schema, each with the words for a value that breaks it.
pub(super) struct Rules(Vec<(Rule, String)>);

impl Rules {
    /// `text` is the value of [`KEYWORD`].
    pub(super) fn of(text: &str) -> Self {
        let keywords = Json::parse(text.as_bytes(), SCHEMA_DEPTH_MAX).unwrap_or_default();
        let rule = |(key, value): (&String, &Json)| {
            let number = |test| Some(Rule::Number(test, value.as_decimal()?));
            let (rule, words) = match key.as_str() {
                "maximum" => (number(Decimal::le)?, "is greater than the maximum of"),
                "minimum" => (number(Decimal::ge)?, "is less than the minimum of"),
                "exclusiveMaximum" => (number(Decimal::lt)?, "is greater than or equal to the maximum of"),
                "exclusiveMinimum" => (number(Decimal::gt)?, "is less than or equal to the minimum of"),
                "multipleOf" => (number(Decimal::is_multiple_of)?, "is not a multiple of"),
                "enum" => (Rule::Values(value.as_array()?.iter().map(comparable).collect()), "is not one of"),
                _ => (Rule::Values([comparable(value)].into()), "is not"),
            };
            Some((rule, format!("{words} {}", value.shortened())))
        };
        Self(super::members(Some(&keywords)).filter_map(rule).collect())
    }

    fn broken(&self, value: JsonRef<'_>) -> Option<&str> {
        let number = value.as_decimal();
        let passes = |rule: &Rule| match rule {
            Rule::Number(test, other) => number.as_ref().is_none_or(|number| test(number, other)),
            Rule::Values(values) => values.contains(&comparable(&value.to_json())),
        };
        self.0.iter().find(|(rule, _)| !passes(rule)).map(|(_, words)| words.as_str())
    }
}

impl<'i> Keyword<'i, Exact> for Rules {
    fn validate(&self, value: JsonRef<'i>) -> Result<(), ValidationError<'i>> {
        self.broken(value)
            .map_or(Ok(()), |words| Err(ValidationError::custom(format!("{} {words}", value.shortened()))))
    }

    fn is_valid(&self, value: JsonRef<'i>) -> bool {
        self.broken(value).is_none()
    }
}

//! Whether a JSON Schema accepts every value that an earlier one accepted.
//!
//! The main factor is an object's *content model*, its rule for properties that it does not name. An open model accepts
//! them all, so adding a property narrows it: values may have had that property with any content. A closed model
//! accepts none, so an optional property can be added, and none removed. A partially open model accepts those that
//! match a pattern or schema, and added or removed properties must match it too. Tuple arrays have content models as
//! well.
//!
//! The verdicts and the error types are those of Confluent's registry.

use super::Document;
use super::changes::{Change, Policy};
use super::compare::Comparison;
use super::load::Model;
use crate::difference::{Difference, Sides};

/// Why `reader` rejects values that `writer` accepted.
pub fn differences_under(
    policy: Policy,
    reader: &Document,
    writer: &Document,
    sides: Sides,
) -> Vec<Difference> {
    let (update, original) = match (Model::of(reader), Model::of(writer)) {
        (Ok(update), Ok(original)) => (update, original),
        (Err(error), _) | (_, Err(error)) => {
            return vec![Difference::new("SCHEMA_REMOVED", format!("A schema cannot be read: {error}"))];
        }
    };
    let mut comparison = Comparison::new(&original, &update, policy);
    let changes = comparison.of(original.root, update.root);
    match comparison.exceeded_limit() {
        Some(limit) => {
            let what = format!("The schemas cannot be compared within the limit of {limit}");
            vec![Difference::new("COMBINED_TYPE_CHANGED", what)]
        }
        None => {
            changes.all.iter().map(|change| Difference::new(change.kind, describe(change, sides))).collect()
        }
    }
}

fn describe(change: &Change, sides: Sides) -> String {
    let Sides { reader, writer } = sides;
    let kind = change.kind;
    let location = format!("path '#/{}'", change.path);
    let ends = |ends: &[&str]| ends.iter().any(|end| kind.ends_with(end));
    match kind {
        _ if ends(&["_ADDED_TO_OPEN_CONTENT_MODEL"]) => format!(
            "The {reader} schema names a property or item at {location} that the {writer} schema does not; its open content model \
            took any value there"
        ),
        "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL" => {
            format!(
                "The {reader} schema requires a property at {location} that the {writer} schema did not have"
            )
        }
        "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL" | "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL" => format!(
            "The {reader} schema has a closed content model and lacks the property or item at {location} of the {writer} schema"
        ),
        _ if ends(&["NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"]) => format!(
            "What the partially open content model says of the property or item at {location} differs between the {writer} and \
            the {reader} schema"
        ),
        "REQUIRED_ATTRIBUTE_ADDED" => {
            format!(
                "The {reader} schema requires the property at {location}, which was optional in the {writer} schema"
            )
        }
        _ if ends(&["_INCREASED", "_EXPANDED"]) => {
            format!("The value at {location} is larger in the {reader} schema than in the {writer} schema")
        }
        _ if ends(&["_DECREASED"]) => {
            format!("The value at {location} is smaller in the {reader} schema than in the {writer} schema")
        }
        _ if ends(&["_NARROWED"]) => {
            format!("The {reader} schema takes fewer kinds of values at {location} than the {writer} schema")
        }
        _ if ends(&["_EXTENDED"]) => {
            format!("The {reader} schema has more conditions at {location} than the {writer} schema")
        }
        _ if ends(&["_ADDED", "_REMOVED"]) => {
            format!(
                "The keyword at {location} limits values in the {reader} schema that the {writer} schema took"
            )
        }
        _ => format!("The keyword at {location} differs between the {writer} and the {reader} schema"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The kinds of differences that keep `update` from taking what `original` took.
    fn kinds(original: &str, update: &str) -> Vec<&'static str> {
        let [original, update] = [original, update].map(|text| Document::parse(text, &[], true).unwrap());
        let found =
            differences_under(Policy::Strict, &update, &original, Sides { reader: "new", writer: "old" });
        found.iter().map(|difference| difference.kind).collect()
    }

    #[test]
    fn the_content_model_decides_what_may_be_added_and_removed() {
        let object = |properties: &str, rest: &str| {
            format!(r#"{{"type":"object","properties":{{{properties}}}{rest}}}"#)
        };
        let one = r#""a":{"type":"string"}"#;
        let two = r#""a":{"type":"string"},"b":{"type":"integer"}"#;
        let open = "";
        let closed = r#","additionalProperties":false"#;
        let partly = r#","additionalProperties":{"type":"number"}"#;
        let elsewise = r#","additionalProperties":{"type":"string"}"#;
        let required = r#","additionalProperties":false,"required":["b"]"#;
        for (original, update, expected) in [
            ((one, open), (two, open), &["OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"][..]),
            ((two, open), (one, open), &[]),
            ((one, closed), (two, closed), &[]),
            ((two, closed), (one, closed), &["PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"]),
            ((one, closed), (two, required), &["REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL"]),
            ((two, partly), (one, partly), &[]),
            (
                (two, elsewise),
                (one, elsewise),
                &["PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"],
            ),
            ((one, closed), (one, open), &[]),
            ((one, open), (one, closed), &["ADDITIONAL_PROPERTIES_REMOVED"]),
        ] {
            let found = kinds(&object(original.0, original.1), &object(update.0, update.1));
            let of_kind: Vec<_> = found.into_iter().filter(|kind| *kind != "TYPE_CHANGED").collect();
            assert_eq!(of_kind, expected, "{original:?} to {update:?}");
        }
    }

    #[test]
    fn a_more_permissive_schema_accepts_earlier_records() {
        for (original, update, expected) in [
            (r#"{"type":"integer"}"#, r#"{"type":"number"}"#, &[][..]),
            (r#"{"type":"number"}"#, r#"{"type":"integer"}"#, &["TYPE_NARROWED"]),
            (r#"{"type":"string"}"#, r#"{"type":["string","null"]}"#, &[]),
            (r#"{"type":["string","null"]}"#, r#"{"type":"string"}"#, &["TYPE_CHANGED"]),
            (
                r#"{"type":"string","maxLength":5}"#,
                r#"{"type":"string","maxLength":4}"#,
                &["MAX_LENGTH_DECREASED"],
            ),
            (r#"{"type":"string","maxLength":5}"#, r#"{"type":"string"}"#, &[]),
            (r#"{"enum":["a"]}"#, r#"{"enum":["a","b"]}"#, &[]),
            (r#"{"enum":["a","b"]}"#, r#"{"enum":["a"]}"#, &["ENUM_ARRAY_NARROWED"]),
            (r#"{"type":"string"}"#, "true", &[]),
            ("true", r#"{"type":"string"}"#, &["TYPE_CHANGED"]),
            (
                r#"{"oneOf":[{"type":"string"},{"type":"number"}]}"#,
                r#"{"oneOf":[{"type":"number"},{"type":"string"},{"type":"null"}]}"#,
                &[],
            ),
            (
                r#"{"oneOf":[{"type":"string"},{"type":"number"}]}"#,
                r#"{"oneOf":[{"type":"string"}]}"#,
                &["SUM_TYPE_NARROWED"],
            ),
            (r#"{"type":"number","multipleOf":10}"#, r#"{"type":"number","multipleOf":5}"#, &[]),
            (
                r#"{"type":"number","multipleOf":5}"#,
                r#"{"type":"number","multipleOf":10}"#,
                &["MULTIPLE_OF_EXPANDED"],
            ),
        ] {
            assert_eq!(kinds(original, update), expected, "{original} to {update}");
        }
    }

    #[test]
    fn a_comparison_ends_however_many_alternatives_there_are() {
        let schema = |kind: &str| {
            let leaf = format!(r#"{{"type":"{kind}"}}"#);
            (0..6).fold(leaf, |inner, _| {
                let parts = [1, 2, 3, 4, 5].map(|n| format!(r#"{{"title":"{n}",{}"#, &inner[1..]));
                format!(r#"{{"anyOf":[{}]}}"#, parts.join(","))
            })
        };
        assert_eq!(kinds(&schema("integer"), &schema("string")).len(), 1);
    }

    #[test]
    fn schemas_in_circles_are_compared_once() {
        let list = |kind: &str| {
            format!(
                r##"{{"type":"object","properties":{{"value":{{"type":"{kind}"}},"next":{{"$ref":"#"}},"other":{{"$ref":"#/properties/next"}}}}}}"##
            )
        };
        assert_eq!(kinds(&list("integer"), &list("number")), Vec::<&str>::new());
        assert!(kinds(&list("integer"), &list("string")).contains(&"TYPE_CHANGED"));
    }
}

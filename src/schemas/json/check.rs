//! Checks that the keywords of a new schema have values of the right type. Like other registries, this accepts what
//! only the meta-schemas forbid, such as a name twice in `required`.

use jsonschema::Draft;

use super::standard::pattern;
use super::{escaped, is_modern, members};
use crate::Invalid;
use crate::exact::{Json, Members};

const TYPES: [&str; 7] = ["null", "boolean", "string", "integer", "number", "object", "array"];

/// Checks one schema, and the subschemas that [`super::load`] does not visit.
pub(super) fn keywords(object: &Members, draft: Draft, path: &str) -> Result<(), Invalid> {
    own(object, draft, path)?;
    let unvisited: &[&str] = match draft {
        Draft::Draft4 => &[],
        Draft::Draft6 => &["contains", "propertyNames"],
        _ => &["contains", "propertyNames", "if", "then", "else"],
    };
    for (key, part) in unvisited.iter().filter_map(|key| object.get_key_value(*key)) {
        whole(part, draft, &mut format!("{path}/{key}"))?;
    }
    Ok(())
}

fn whole(schema: &Json, draft: Draft, path: &mut String) -> Result<(), Invalid> {
    let object = match schema {
        Json::Object(object) => object,
        Json::Bool(_) => return Ok(()),
        _ => return Err(Invalid::new(path, "a schema is expected: an object, true or false")),
    };
    own(object, draft, path)?;
    let named =
        members(object.get("properties")).map(|(name, part)| (format!("properties/{}", escaped(name)), part));
    let listed = ["allOf", "anyOf", "oneOf"].into_iter().flat_map(|key| {
        let parts = object.get(key).and_then(Json::as_array).unwrap_or_default();
        parts.iter().enumerate().map(move |(at, part)| (format!("{key}/{at}"), part))
    });
    for (step, part) in named.chain(listed) {
        let length = path.len();
        path.extend(["/", &step]);
        whole(part, draft, path)?;
        path.truncate(length);
    }
    Ok(())
}

fn own(object: &Members, draft: Draft, path: &str) -> Result<(), Invalid> {
    for (key, value) in object {
        if let Some(expected) = misfit(key, value, draft) {
            let what = format!("{expected} is expected, not {}", value.shortened());
            return Err(Invalid::new(&format!("{path}/{key}"), what));
        }
    }
    // Later drafts leave patterns to the validator.
    let names = members(object.get("patternProperties")).map(|(name, _)| name.as_str());
    let mut patterns =
        names.filter(|_| draft != Draft::Draft4).chain(object.get("pattern").and_then(Json::as_str));
    match patterns.find(|text| !is_modern(draft) && !is_pattern(text)) {
        Some(text) => Err(Invalid::new(path, format!("{text:?} is not a regular expression"))),
        None => Ok(()),
    }
}

/// What the keyword expects, if `value` is something else.
fn misfit(key: &str, value: &Json, draft: Draft) -> Option<&'static str> {
    let all = |is_right: fn(&Json) -> bool| value.as_array().is_some_and(|all| all.iter().all(is_right));
    let is_type = |value: &Json| value.as_str().is_some_and(|name| TYPES.contains(&name));
    let is_flag = matches!(value, Json::Bool(_));
    let (is_right, expected) = match key {
        "type" => (is_type(value) || all(is_type), "the name of a type or an array of them"),
        "title" | "description" | "pattern" | "format" => (value.as_str().is_some(), "a string"),
        "$ref" if draft != Draft::Draft4 => (value.as_str().is_some(), "a string"),
        "required" => (all(|name| name.as_str().is_some()), "an array of names"),
        "enum" | "allOf" | "anyOf" | "oneOf" => (value.as_array().is_some(), "an array"),
        "properties" | "patternProperties" | "dependencies" => (value.as_object().is_some(), "an object"),
        "uniqueItems" => (is_flag, "true or false"),
        "exclusiveMaximum" | "exclusiveMinimum" if draft == Draft::Draft4 && is_flag => return None,
        "maximum" | "minimum" | "exclusiveMaximum" | "exclusiveMinimum" => {
            (value.as_number().is_some(), "a number")
        }
        "multipleOf" => (value.as_decimal().is_some_and(|it| !it.is_zero()), "a number other than 0"),
        "maxLength" | "minLength" | "maxItems" | "minItems" | "maxProperties" | "minProperties" => {
            (value.as_decimal().is_some_and(|it| it.is_integer()), "an integer")
        }
        _ => return None,
    };
    (!is_right).then_some(expected)
}

/// Whether `text` is a regular expression of ECMAScript, or of the syntax that Java and Perl share.
fn is_pattern(text: &str) -> bool {
    let text = pattern(text);
    fancy_regex::Expr::parse_tree(&text).is_ok()
        || jsonschema::draft7::meta::is_valid(&serde_json::json!({ "pattern": text }))
}

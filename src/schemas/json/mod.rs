//! JSON Schema, drafts 4 to 2020-12: the model of a schema ([`load`]), [`compatibility`], and validation of records
//! ([`Validator`]).

pub mod changes;
mod check;
mod compare;
pub mod compatibility;
mod graph;
mod instance;
mod keywords;
mod linking;
pub mod load;
mod matching;
mod numbers;
mod references;
mod standard;
mod validator;

use std::borrow::Cow;

use jsonschema::Draft;
use serde_json::Value;
pub use validator::Validator;

use crate::exact::Json;
use crate::{Invalid, SCHEMA_DEPTH_MAX};

/// A schema, with those that it refers to.
#[derive(Debug, Clone)]
pub struct Document {
    pub root: Json,
    /// By the names under which the schema mentions them.
    pub references: Vec<(String, Json)>,
    /// For the schema and then each reference, those that it names itself, counted the same way. Two may use one name for
    /// different schemas.
    direct: Vec<Vec<usize>>,
}

impl Document {
    /// If `is_new`, fails for a schema with a malformed keyword or an unresolved reference.
    pub fn parse(text: &str, references: &[(&str, &str)], is_new: bool) -> Result<Self, Invalid> {
        Self::parse_with(text, references, Vec::new(), is_new)
    }

    pub(crate) fn parse_with(
        text: &str,
        references: &[(&str, &str)],
        direct: Vec<Vec<usize>>,
        is_new: bool,
    ) -> Result<Self, Invalid> {
        let root = parse(text)?;
        if !matches!(root, Json::Object(_) | Json::Bool(_)) {
            return Err(Invalid::new("", "an object, true or false is expected"));
        }
        let read = |(name, text): &(&str, &str)| Ok(((*name).to_owned(), parse(text)?));
        let references = references.iter().map(read).collect::<Result<_, Invalid>>()?;
        let document = Self { root, references, direct };
        if is_new {
            load::Model::checked(&document)?;
        }
        Ok(document)
    }

    /// The text that is stored, without white space.
    pub fn canonical(&self) -> String {
        self.root.schema_text()
    }

    /// The canonical text with sorted keys.
    pub fn normalized(&self) -> String {
        self.root.sorted().schema_text()
    }

    /// The properties of the outermost object.
    pub fn field_names(&self) -> Vec<String> {
        members(self.root.get("properties")).map(|(name, _)| name.clone()).collect()
    }
}

fn parse(text: &str) -> Result<Json, Invalid> {
    let text = text.trim_start_matches('\u{feff}').as_bytes();
    let mut json = Json::parse(text, SCHEMA_DEPTH_MAX).map_err(|why| Invalid::not_json(&why))?;
    json.walk(&mut |part| {
        if let Json::Number(text) = part
            && let Some(stored) = stored_number(text)
        {
            *text = stored;
        }
    });
    Ok(json)
}

/// A number as Java's `BigDecimal` writes it, with all its digits. `None` if the exponent is too large for that.
fn stored_number(text: &str) -> Option<String> {
    let (number, power) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let mut digits = [whole, fraction].concat().trim_start_matches(['-', '0']).to_owned();
    let sign = if number.starts_with('-') && !digits.is_empty() { "-" } else { "" };
    digits.extend(digits.is_empty().then_some('0'));
    let scale = i64::try_from(fraction.len()).ok()? - i64::from(power.parse::<i32>().ok()?);
    let exponent = i64::try_from(digits.len()).ok()? - 1 - scale;
    Some(match usize::try_from(scale).ok().filter(|_| exponent >= -6) {
        Some(scale) => format!("{sign}{}", crate::exact::with_point(digits, scale)),
        None => {
            let scale = digits.len() - 1;
            format!("{sign}{}E{exponent:+}", crate::exact::with_point(digits, scale))
        }
    })
}

/// The draft that a schema declares. The default is draft 7, as in other registries.
fn draft_of(schema: &Json) -> Draft {
    schema.get("$schema").and_then(Json::as_str).and_then(draft_at).unwrap_or(Draft::Draft7)
}

/// The draft whose meta-schema has this address.
fn draft_at(address: &str) -> Option<Draft> {
    match address.trim_end_matches('#').split_once("://json-schema.org/")?.1 {
        "draft-04/schema" | "schema" => Some(Draft::Draft4),
        "draft-06/schema" => Some(Draft::Draft6),
        "draft-07/schema" => Some(Draft::Draft7),
        "draft/2019-09/schema" => Some(Draft::Draft201909),
        "draft/2020-12/schema" => Some(Draft::Draft202012),
        _ => None,
    }
}

/// Whether `draft` is 2019-09 or later.
fn is_modern(draft: Draft) -> bool {
    matches!(draft, Draft::Draft201909 | Draft::Draft202012)
}

/// The members of a keyword's value, if it is an object.
fn members(value: Option<&Json>) -> impl Iterator<Item = (&String, &Json)> {
    value.and_then(Json::as_object).into_iter().flatten()
}

/// A name as a step of a JSON pointer.
fn escaped(name: &str) -> String {
    name.replace('~', "~0").replace('/', "~1")
}

/// What a part of a schema's JSON is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    /// A subschema, or a list of them.
    Schema,
    /// Subschemas by name.
    Schemas,
    /// The same two within an unknown keyword, into which a reference may point.
    Unknown,
    UnknownSchemas,
    /// A value that records are compared with.
    Data,
}

/// The members or items of `value`, each with its step of a JSON pointer.
fn children(value: &Json, place: Place) -> impl Iterator<Item = (String, &Json, Place)> {
    let place_of = move |key: &str| match (place, key) {
        (Place::Data, _) => Place::Data,
        (Place::Schemas, _) => Place::Schema,
        (Place::UnknownSchemas, _) => Place::Unknown,
        (_, "const" | "enum" | "default" | "examples") => Place::Data,
        (
            _,
            "properties" | "patternProperties" | "definitions" | "$defs" | "dependencies"
            | "dependentSchemas",
        ) => {
            if place == Place::Schema {
                Place::Schemas
            } else {
                Place::UnknownSchemas
            }
        }
        (
            Place::Schema,
            "allOf"
            | "anyOf"
            | "oneOf"
            | "not"
            | "if"
            | "then"
            | "else"
            | "items"
            | "prefixItems"
            | "additionalItems"
            | "unevaluatedItems"
            | "contains"
            | "additionalProperties"
            | "unevaluatedProperties"
            | "propertyNames"
            | "contentSchema",
        ) => Place::Schema,
        _ => Place::Unknown,
    };
    let items = value.as_array().unwrap_or_default().iter().enumerate();
    let named = members(Some(value)).map(move |(name, part)| (escaped(name), part, place_of(name)));
    named.chain(items.map(move |(at, part)| (at.to_string(), part, place)))
}

/// The members of an object with their names, or the items of an array with their indexes.
fn parts(value: &Value) -> impl Iterator<Item = (Cow<'_, str>, &Value)> {
    let members = value.as_object().into_iter().flatten().map(|(name, part)| (name.into(), part));
    members.chain(
        value.as_array().into_iter().flatten().enumerate().map(|(at, part)| (at.to_string().into(), part)),
    )
}

#[cfg(test)]
mod tests;

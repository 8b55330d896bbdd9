//! The canonical text of an Avro schema: no white space, and keys in the order of Avro's own printer. Equivalent
//! schemas with the same documentation get the same text.

use std::collections::HashSet;

use klamm_types::Order as _;

use super::logical::{self, DecimalType, Temporal};
use super::{Body, Document, Field, Named, Schema, Shape, TYPE_DEPTH_MAX};
use crate::exact::{Json, Members};
use crate::{Invalid, SCHEMA_DEPTH_MAX};

impl Document {
    /// The text that is stored. Types of references appear by name.
    pub fn canonical(&self) -> String {
        self.json(self.own_from, false).unwrap_or_default().schema_text()
    }

    /// The canonical text with sorted properties and aliases.
    pub fn normalized(&self) -> String {
        self.json(self.own_from, true).unwrap_or_default().schema_text()
    }

    /// The canonical text with the types of references inlined. Fails if they are nested too deeply.
    pub fn resolved(&self) -> Result<String, Invalid> {
        self.written_out(false)
    }

    /// The canonical or normalized text of the same schema without references.
    pub fn written_out(&self, is_normalized: bool) -> Result<String, Invalid> {
        self.json(0, is_normalized).map(|json| json.schema_text()).ok_or_else(|| too_deep(TYPE_DEPTH_MAX))
    }

    /// Fails if the canonical text could not be parsed again. It defines each type at its first use, and so can be
    /// deeper than a text that defines types later.
    pub(super) fn check_depth(&self) -> Result<(), Invalid> {
        let json = self.json(self.own_from, false).filter(|json| json.depth() <= SCHEMA_DEPTH_MAX);
        json.map(|_| ()).ok_or_else(|| too_deep(SCHEMA_DEPTH_MAX))
    }

    /// `None` if the types are nested too deeply, which the schema's own never are.
    fn json(&self, own_from: usize, is_sorted: bool) -> Option<Json> {
        let mut printer =
            Printer { document: self, defined: (0..own_from).collect(), is_sorted, depth: 0, is_whole: true };
        let json = printer.schema(&self.root, "");
        printer.is_whole.then_some(json)
    }
}

fn too_deep(limit: usize) -> Invalid {
    Invalid::new("", format!("the types are nested deeper than the limit of {limit} levels"))
}

/// A double as Java writes it.
pub(super) fn double(number: f64) -> Json {
    if number.is_infinite() {
        return if number > 0.0 { "Infinity" } else { "-Infinity" }.into();
    }
    let is_plain = number == 0.0 || (1e-3..1e7).contains(&number.abs());
    let mut text = if is_plain { number.to_string() } else { format!("{number:E}") };
    if !text.contains('.') {
        text.insert_str(text.find('E').unwrap_or(text.len()), ".0");
    }
    Json::Number(text)
}

struct Printer<'a> {
    document: &'a Document,
    /// Types that have been printed, or that a reference defines.
    defined: HashSet<usize>,
    is_sorted: bool,
    depth: usize,
    is_whole: bool,
}

impl Printer<'_> {
    fn schema(&mut self, schema: &Schema, space: &str) -> Json {
        self.is_whole &= self.depth < TYPE_DEPTH_MAX;
        if !self.is_whole {
            return Json::Null;
        }
        self.depth += 1;
        let value = self.shape(schema, space);
        self.depth -= 1;
        value
    }

    fn shape(&mut self, schema: &Schema, space: &str) -> Json {
        let kind = ("type", self.document.type_name(schema).into());
        let mut object = match &schema.shape {
            Shape::Union(branches) => {
                return branches.iter().map(|branch| self.schema(branch, space)).collect();
            }
            Shape::Named(at) => return self.named(*at, space),
            Shape::Array(items) => pairs([kind, ("items", self.schema(items, space))]),
            Shape::Map(values) => pairs([kind, ("values", self.schema(values, space))]),
            _ if schema.properties.is_empty() => return kind.1,
            _ => pairs([kind]),
        };
        let is_logical = match (&schema.shape, logical::name(&schema.properties)) {
            (Shape::Int | Shape::Long, _) => {
                Temporal::of(&schema.properties, schema.shape == Shape::Long).is_some()
            }
            (Shape::Bytes, Some("decimal" | "big-decimal")) | (Shape::String, Some("uuid")) => true,
            _ => false,
        };
        self.add_properties(&mut object, &schema.properties, is_logical);
        Json::Object(object)
    }

    fn named(&mut self, at: usize, space: &str) -> Json {
        let named = &self.document.types[at];
        let own_space = named.name.rsplit_once('.').map_or("", |(space, _)| space);
        if !self.defined.insert(at) {
            return relative(&named.name, space).into();
        }
        let kind = match &named.body {
            Body::Record { is_error: false, .. } => "record",
            Body::Record { is_error: true, .. } => "error",
            Body::Enum { .. } => "enum",
            Body::Fixed { .. } => "fixed",
        };
        let mut object = pairs([("type", kind.into()), ("name", named.short_name().into())]);
        if own_space != space {
            object.insert("namespace".into(), own_space.into());
        }
        if let Some(doc) = named.doc.as_deref().filter(|doc| !(self.is_sorted && doc.is_empty())) {
            object.insert("doc".into(), doc.into());
        }
        self.add_body(&mut object, named, own_space);
        let is_logical = kind == "fixed"
            && matches!(logical::name(&named.properties), Some("decimal" | "duration" | "uuid"));
        self.add_properties(&mut object, &named.properties, is_logical);
        object.extend(self.aliases(&named.aliases, own_space).map(|aliases| ("aliases".to_owned(), aliases)));
        Json::Object(object)
    }

    fn aliases(&self, aliases: &[String], space: &str) -> Option<Json> {
        let mut aliases: Vec<_> = aliases.iter().collect();
        if self.is_sorted {
            aliases.order();
        }
        (!aliases.is_empty())
            .then(|| aliases.into_iter().map(|alias| relative(alias, space).into()).collect())
    }

    fn add_body(&mut self, object: &mut Members, named: &Named, space: &str) {
        match &named.body {
            Body::Record { fields, .. } => {
                object.insert("fields".into(), fields.iter().map(|field| self.field(field, space)).collect());
            }
            Body::Enum { symbols, default } => {
                object
                    .insert("symbols".into(), symbols.iter().map(|symbol| symbol.as_str().into()).collect());
                if let Some(default) = default {
                    object.insert("default".into(), default.as_str().into());
                }
            }
            Body::Fixed { size } => {
                object.insert("size".into(), Json::Number(size.to_string()));
            }
        }
    }

    fn field(&mut self, field: &Field, space: &str) -> Json {
        let mut object =
            pairs([("name", field.name.as_str().into()), ("type", self.schema(&field.schema, space))]);
        let attributes = [
            ("doc", field.doc.as_deref().map(Json::from)),
            ("default", field.default.as_ref().map(|default| self.default(&field.schema, default))),
            ("order", field.order.as_deref().map(Json::from)),
            ("aliases", self.aliases(&field.aliases, "")),
        ];
        object.extend(attributes.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))));
        self.add_properties(&mut object, &field.properties, false);
        Json::Object(object)
    }

    /// When normalized, the defaults `1` and `1.0` of a floating-point field are the same.
    fn default(&self, schema: &Schema, default: &Json) -> Json {
        if !self.is_sorted {
            return default.clone();
        }
        let first = if let Shape::Union(branches) = &schema.shape { branches.first() } else { Some(schema) };
        let is_float = first.is_some_and(|first| matches!(first.shape, Shape::Float | Shape::Double));
        let number = default.as_number().filter(|_| is_float).and_then(|text| text.parse().ok());
        number.map_or_else(|| default.sorted(), double)
    }

    /// When normalized, the attributes of a logical type come before the sorted others.
    fn add_properties(&self, object: &mut Members, properties: &Members, is_logical: bool) {
        if !self.is_sorted {
            return object.extend(properties.clone());
        }
        let is_first = |key: &str, value: &Json| match key {
            "logicalType" => true,
            "precision" => DecimalType::of(properties).is_some(),
            "scale" => DecimalType::of(properties).is_some() && value.as_integer() != Some(0),
            _ => false,
        };
        let mut all: Vec<_> = properties.iter().collect();
        all.order_by_key(|(key, value)| (!(is_logical && is_first(key, value)), key.as_str()));
        object.extend(all.into_iter().map(|(key, value)| (key.clone(), value.sorted())));
    }
}

/// A full name as it is written within the namespace `space`. One that ends in the name of a type stays full.
fn relative<'a>(name: &'a str, space: &str) -> &'a str {
    let is_type = |word: &str| {
        Schema::of_word(word).is_some()
            || ["record", "enum", "array", "map", "union", "fixed"].contains(&word)
    };
    name.rsplit_once('.')
        .filter(|(own, short)| *own == space && !is_type(short))
        .map_or(name, |(_, short)| short)
}

fn pairs<const N: usize>(pairs: [(&str, Json); N]) -> Members {
    pairs.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

#[cfg(test)]
mod tests {
    use crate::avro::parse::parse;

    #[test]
    fn a_schema_has_one_text() {
        for (text, printed) in [
            ("\"string\"", "\"string\""),
            ("{\"type\":\"string\"}", "\"string\""),
            (
                r#"{"type":"long","logicalType":"timestamp-millis"}"#,
                r#"{"type":"long","logicalType":"timestamp-millis"}"#,
            ),
            (
                r#" { "name" : "a.R", "fields" : [ {"type":{"type":"array","items":"int"}, "name":"x", "default":[]},
                    {"name":"next","type":["null","R"],"default":null,"order":"ascending"} ], "type":"record", "doc":"d" } "#,
                r#"{"type":"record","name":"R","namespace":"a","doc":"d","fields":[{"name":"x","type":{"type":"array","items":"int"},"default":[]},{"name":"next","type":["null","R"],"default":null}]}"#,
            ),
            (
                r#"{"type":"enum","name":"E","default":"A","symbols":["A","B"],"aliases":["x.F","G"]}"#,
                r#"{"type":"enum","name":"E","symbols":["A","B"],"default":"A","aliases":["x.F","G"]}"#,
            ),
        ] {
            let document = parse(text, &[], true).unwrap();
            assert_eq!(document.canonical(), printed);
            assert_eq!(parse(printed, &[], true).unwrap().canonical(), printed);
        }
    }

    #[test]
    fn types_of_references_are_mentioned_or_written_out() {
        let one = r#"{"type":"fixed","name":"a.One","size":1}"#;
        let text = r#"{"type":"array","items":"a.One"}"#;
        let document = parse(text, &[one], true).unwrap();
        assert_eq!(document.canonical(), text);
        assert_eq!(
            document.resolved().unwrap(),
            r#"{"type":"array","items":{"type":"fixed","name":"One","namespace":"a","size":1}}"#
        );
    }
}

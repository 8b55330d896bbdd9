//! The canonical text of an Avro schema: no white space, and keys in the order of Avro's own printer. Equivalent
//! schemas with the same documentation get the same text.

use std::collections::HashSet;

use serde_json::{Map, Value, json};

use super::{Body, Document, Field, Named, Schema, Shape, TYPE_DEPTH_MAX};
use crate::Invalid;

impl Document {
    /// The text that is stored. Types of references appear by name.
    #[must_use]
    pub fn canonical(&self) -> String {
        self.text(self.own_from, false).0
    }

    /// The text with the types of references inlined. Fails if they are nested too deeply.
    pub fn resolved(&self) -> Result<String, Invalid> {
        match self.text(0, false) {
            (text, true) => Ok(text),
            _ => Err(Invalid::new(
                "",
                format!("the types are nested deeper than the limit of {TYPE_DEPTH_MAX} levels"),
            )),
        }
    }

    /// The canonical text with sorted properties.
    #[must_use]
    pub fn normalized(&self) -> String {
        self.text(self.own_from, true).0
    }

    /// The text, and whether it is complete. The schema's own types always are, being nested only as deeply as its
    /// JSON.
    fn text(&self, own_from: usize, is_sorted: bool) -> (String, bool) {
        let mut printer =
            Printer { document: self, defined: (0..own_from).collect(), is_sorted, depth: 0, is_whole: true };
        (printer.schema(&self.root, "").to_string(), printer.is_whole)
    }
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
    fn schema(&mut self, schema: &Schema, space: &str) -> Value {
        self.is_whole &= self.depth < TYPE_DEPTH_MAX;
        if !self.is_whole {
            return Value::Null;
        }
        self.depth += 1;
        let value = self.shape(schema, space);
        self.depth -= 1;
        value
    }

    fn shape(&mut self, schema: &Schema, space: &str) -> Value {
        let mut object = match &schema.shape {
            Shape::Union(branches) => {
                return branches.iter().map(|branch| self.schema(branch, space)).collect();
            }
            Shape::Named(at) => return self.named(*at, space),
            Shape::Array(items) => pairs([("type", json!("array")), ("items", self.schema(items, space))]),
            Shape::Map(values) => pairs([("type", json!("map")), ("values", self.schema(values, space))]),
            _ if schema.properties.is_empty() => return json!(self.document.type_name(schema)),
            _ => pairs([("type", json!(self.document.type_name(schema)))]),
        };
        self.add_properties(&mut object, &schema.properties);
        object.into()
    }

    fn named(&mut self, at: usize, space: &str) -> Value {
        let document = self.document;
        let named = &document.types[at];
        let own_space = named.name.rsplit_once('.').map_or("", |(space, _)| space);
        if !self.defined.insert(at) {
            return json!(if own_space == space { named.short_name() } else { &named.name });
        }
        let mut object = Map::new();
        let kind = match &named.body {
            Body::Record { is_error: false, .. } => "record",
            Body::Record { is_error: true, .. } => "error",
            Body::Enum { .. } => "enum",
            Body::Fixed { .. } => "fixed",
        };
        object.insert("type".into(), json!(kind));
        object.insert("name".into(), json!(named.short_name()));
        if own_space != space {
            object.insert("namespace".into(), json!(own_space));
        }
        if let Some(doc) = &named.doc {
            object.insert("doc".into(), json!(doc));
        }
        self.add_body(&mut object, named, own_space);
        self.add_properties(&mut object, &named.properties);
        if !named.aliases.is_empty() {
            let relative = |alias: &String| match alias.rsplit_once('.') {
                Some((space, short)) if space == own_space => short.to_owned(),
                _ => alias.clone(),
            };
            object.insert("aliases".into(), named.aliases.iter().map(relative).collect());
        }
        object.into()
    }

    fn add_body(&mut self, object: &mut Map<String, Value>, named: &Named, space: &str) {
        match &named.body {
            Body::Record { fields, .. } => {
                object.insert("fields".into(), fields.iter().map(|field| self.field(field, space)).collect());
            }
            Body::Enum { symbols, default } => {
                object.insert("symbols".into(), json!(symbols));
                if let Some(default) = default {
                    object.insert("default".into(), json!(default));
                }
            }
            Body::Fixed { size } => {
                object.insert("size".into(), json!(size));
            }
        }
    }

    fn field(&mut self, field: &Field, space: &str) -> Value {
        let mut object = pairs([("name", json!(field.name)), ("type", self.schema(&field.schema, space))]);
        let said = [
            ("doc", field.doc.as_ref().map(|doc| json!(doc))),
            ("default", field.default.clone()),
            ("order", field.order.as_ref().map(|order| json!(order))),
            ("aliases", (!field.aliases.is_empty()).then(|| json!(field.aliases))),
        ];
        object.extend(said.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))));
        self.add_properties(&mut object, &field.properties);
        object.into()
    }

    fn add_properties(&self, object: &mut Map<String, Value>, properties: &Map<String, Value>) {
        let mut all: Vec<_> = properties.iter().collect();
        if self.is_sorted {
            all.sort_by_key(|(key, _)| key.as_str());
        }
        for (key, value) in all {
            let value = if self.is_sorted { crate::sorted(value) } else { value.clone() };
            object.insert(key.clone(), value);
        }
    }
}

fn pairs<const N: usize>(pairs: [(&str, Value); N]) -> Map<String, Value> {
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

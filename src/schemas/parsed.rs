//! A schema of any kind, read.

use crate::difference::{Difference, Sides};
use crate::{Invalid, Kind, avro, json, protobuf};

/// A schema that has been read.
#[derive(Debug, Clone)]
pub enum Parsed {
    Avro(avro::Document),
    Json(json::Document),
    Protobuf(Box<protobuf::Document>),
}

/// A schema that another one mentions, with the name under which it does.
#[derive(Debug, Clone, Copy)]
pub struct Referenced<'a> {
    pub name: &'a str,
    pub text: &'a str,
}

impl Parsed {
    /// Reads `text`; `references` are all that it needs, each after those that it needs itself. What `is_new` is held to
    /// more than what has been there.
    pub fn read(
        kind: Kind,
        text: &str,
        references: &[Referenced<'_>],
        is_new: bool,
    ) -> Result<Self, Invalid> {
        let pairs: Vec<_> = references.iter().map(|reference| (reference.name, reference.text)).collect();
        Ok(match kind {
            Kind::Avro => {
                let texts: Vec<_> = references.iter().map(|reference| reference.text).collect();
                Self::Avro(avro::parse::parse(text, &texts, is_new)?)
            }
            Kind::Json => Self::Json(json::Document::parse(text, &pairs, is_new)?),
            Kind::Protobuf => Self::Protobuf(Box::new(protobuf::Document::parse(text, &pairs)?)),
        })
    }

    /// The one text that the schema has, whatever its white space was.
    #[must_use]
    pub fn canonical(&self) -> String {
        match self {
            Self::Avro(document) => document.canonical(),
            Self::Json(document) => document.canonical(),
            Self::Protobuf(document) => document.canonical(),
        }
    }

    /// The text in which nothing has an order that means nothing.
    #[must_use]
    pub fn normalized(&self) -> String {
        match self {
            Self::Avro(document) => document.normalized(),
            Self::Json(document) => document.normalized(),
            Self::Protobuf(document) => document.normalized(),
        }
    }

    /// The text in a format that the API names; `None` where the schema's kind has no such format.
    pub fn formatted(&self, format: &str) -> Result<Option<String>, Invalid> {
        Ok(match self {
            Self::Avro(document) if format == "resolved" => Some(document.resolved()?),
            Self::Protobuf(document) if format == "serialized" => Some(document.serialized()),
            _ => None,
        })
    }

    /// What keeps this schema from reading what `writer` wrote.
    #[must_use]
    pub fn differences(&self, writer: &Self, sides: Sides) -> Vec<Difference> {
        match (self, writer) {
            (Self::Avro(reader), Self::Avro(writer)) => {
                avro::compatibility::differences(reader, writer, sides)
            }
            (Self::Json(reader), Self::Json(writer)) => {
                json::compatibility::differences(reader, writer, sides)
            }
            (Self::Protobuf(reader), Self::Protobuf(writer)) => {
                protobuf::compatibility::differences(reader, writer, sides)
            }
            _ => {
                let what = "The schemas are written in different languages".to_owned();
                vec![Difference::new("SCHEMA_TYPE_CHANGED", what)]
            }
        }
    }

    /// The fields of the outermost record, object or messages.
    pub(crate) fn field_names(&self) -> Vec<String> {
        match self {
            Self::Avro(document) => {
                let record = crate::parse_json(&document.canonical()).unwrap_or_default();
                let fields = record["fields"].as_array().into_iter().flatten();
                fields.filter_map(|field| field["name"].as_str()).map(str::to_owned).collect()
            }
            Self::Json(document) => document.root["properties"]
                .as_object()
                .into_iter()
                .flatten()
                .map(|(name, _)| name.clone())
                .collect(),
            Self::Protobuf(document) => document.field_names(),
        }
    }

    /// What checks records of a JSON Schema.
    ///
    /// # Errors
    /// Where the schema mentions one that is not there, or is beyond a limit.
    pub fn validator(&self) -> Result<Option<json::Validator>, Invalid> {
        match self {
            Self::Json(document) => json::Validator::of(document).map(Some),
            _ => Ok(None),
        }
    }
}

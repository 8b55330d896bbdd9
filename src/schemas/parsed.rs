//! A parsed schema of any type.

use std::collections::HashSet;

use crate::difference::{Difference, Sides};
use crate::json::changes::Policy;
use crate::{Invalid, Kind, avro, json, protobuf};

#[derive(Debug, Clone)]
pub enum Parsed {
    Avro(avro::Document),
    Json(json::Document),
    Protobuf(Box<protobuf::Document>),
}

/// A referenced schema, with the name under which it is referenced.
#[derive(Debug, Clone, Default)]
pub struct Referenced<'a> {
    pub name: &'a str,
    pub text: &'a str,
    /// The positions of the references that it names itself.
    pub needs: Vec<usize>,
    /// Whether the schema that is being read names it.
    pub is_direct: bool,
    /// What the registry has stored of [`protobuf::Document::groups`].
    pub groups: Option<Vec<String>>,
}

impl Parsed {
    /// Adds the Protobuf groups that are stored beside its text, and beside those of its references.
    #[must_use]
    pub fn with_groups(self, own: Option<Vec<String>>, references: &[Referenced<'_>]) -> Self {
        if let Self::Protobuf(document) = &self {
            let files = references.iter().map(|it| (it.name, it.groups.clone())).chain([("", own)]);
            document.declare_groups(
                files.filter_map(|(name, groups)| Some((name.to_owned(), groups?))).collect(),
            );
        }
        self
    }

    /// `references` are all schemas that `text` needs, in dependency order. A new schema is validated more strictly
    /// than a stored one.
    pub fn read(
        kind: Kind,
        text: &str,
        references: &[Referenced<'_>],
        is_new: bool,
    ) -> Result<Self, Invalid> {
        let pairs: Vec<_> = references.iter().map(|reference| (reference.name, reference.text)).collect();
        Ok(match kind {
            Kind::Avro => {
                // The name of a reference means nothing to Avro, so a schema with two names counts once.
                let mut seen = HashSet::new();
                let texts: Vec<_> =
                    references.iter().map(|it| it.text).filter(|text| seen.insert(*text)).collect();
                Self::Avro(avro::parse::parse(text, &texts, is_new)?)
            }
            Kind::Json => {
                let own = (1..).zip(references).filter(|(_, it)| it.is_direct).map(|(at, _)| at).collect();
                let others = references.iter().map(|it| it.needs.iter().map(|at| at + 1).collect());
                let direct = std::iter::once(own).chain(others).collect();
                Self::Json(json::Document::parse_with(text, &pairs, direct, is_new)?)
            }
            Kind::Protobuf => {
                let document = protobuf::Document::parse(text, &pairs)?;
                is_new.then(|| document.check()).transpose()?;
                Self::Protobuf(Box::new(document))
            }
        })
    }

    /// The text that is stored, independent of white space.
    pub fn canonical(&self) -> String {
        match self {
            Self::Avro(document) => document.canonical(),
            Self::Json(document) => document.canonical(),
            Self::Protobuf(document) => document.canonical(),
        }
    }

    /// The canonical text, with everything sorted whose order has no meaning.
    pub fn normalized(&self) -> String {
        match self {
            Self::Avro(document) => document.normalized(),
            Self::Json(document) => document.normalized(),
            Self::Protobuf(document) => document.normalized(),
        }
    }

    /// The normalized text of an Avro schema with its references written out, unless that is too large.
    pub(crate) fn written_out(&self) -> Option<String> {
        match self {
            Self::Avro(document) => document.written_out(true).ok(),
            _ => None,
        }
    }

    /// The checks that `validateFields` adds.
    pub(crate) fn check_fields(&self) -> Result<(), Invalid> {
        match self {
            Self::Json(_) => match self.field_names().iter().find(|name| name.starts_with("$$")) {
                Some(name) => {
                    Err(Invalid::new(&format!("/properties/{name}"), "a field name cannot begin with $$"))
                }
                None => Ok(()),
            },
            Self::Protobuf(document) => document.check_fields(),
            Self::Avro(_) => Ok(()),
        }
    }

    /// The text in one of the API's formats; `None` if the schema type does not have it.
    pub fn formatted(&self, format: &str) -> Result<Option<String>, Invalid> {
        Ok(match self {
            Self::Avro(document) if format == "resolved" => Some(document.resolved()?),
            Self::Protobuf(document) if format == "serialized" => Some(document.serialized()),
            Self::Protobuf(document) if format == "ignore_extensions" => Some(document.without_extensions()),
            _ => None,
        })
    }

    /// Why this schema cannot read data written with `writer`.
    pub fn differences(&self, writer: &Self, sides: Sides) -> Vec<Difference> {
        self.differences_under(Policy::Strict, writer, sides)
    }

    /// The policy matters only for JSON Schema.
    pub(crate) fn differences_under(&self, policy: Policy, writer: &Self, sides: Sides) -> Vec<Difference> {
        match (self, writer) {
            (Self::Avro(reader), Self::Avro(writer)) => {
                avro::compatibility::differences(reader, writer, sides)
            }
            (Self::Json(reader), Self::Json(writer)) => {
                json::compatibility::differences_under(policy, reader, writer, sides)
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
            Self::Avro(document) => document.field_names(),
            Self::Json(document) => document.field_names(),
            Self::Protobuf(document) => document.field_names(),
        }
    }

    /// The validator of a JSON Schema; `None` for other types.
    pub fn validator(&self) -> Result<Option<json::Validator>, Invalid> {
        match self {
            Self::Json(document) => json::Validator::of(document).map(Some),
            _ => Ok(None),
        }
    }
}

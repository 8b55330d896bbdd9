//! JSON Schema, drafts 4 to 2020-12: the model of a schema ([`load`]), [`compatibility`], and validation of records
//! ([`Validator`]).

mod compare;
pub mod compatibility;
mod graph;
pub mod load;
mod validator;

use std::borrow::Cow;

use serde_json::Value;
pub use validator::Validator;

use crate::Invalid;

/// A schema, with those that it refers to.
#[derive(Debug, Clone)]
pub struct Document {
    pub root: Value,
    /// By the names under which the schema mentions them.
    pub references: Vec<(String, Value)>,
}

impl Document {
    /// If `is_new`, fails for a schema that is invalid in its draft or has an unresolved reference.
    pub fn parse(text: &str, references: &[(&str, &str)], is_new: bool) -> Result<Self, Invalid> {
        let root = crate::parse_json(text)?;
        if !root.is_object() && !root.is_boolean() {
            return Err(Invalid::new("", "an object, true or false is expected"));
        }
        let read = |(name, text): &(&str, &str)| Ok(((*name).to_owned(), crate::parse_json(text)?));
        let references = references.iter().map(read).collect::<Result<_, Invalid>>()?;
        let document = Self { root, references };
        if is_new {
            let checked = if document.names_draft() {
                jsonschema::meta::validate(&document.root)
            } else {
                jsonschema::draft7::meta::validate(&document.root)
            };
            if let Err(error) = checked {
                return Err(Invalid::new(&error.instance_path().to_string(), error.to_string()));
            }
            load::Model::of(&document)?;
        }
        Ok(document)
    }

    /// Whether the schema declares its draft. The default is draft 7, as in other registries.
    fn names_draft(&self) -> bool {
        self.root.get("$schema").is_some()
    }

    /// The text that is stored, without white space.
    #[must_use]
    pub fn canonical(&self) -> String {
        self.root.to_string()
    }

    /// The canonical text with sorted keys.
    #[must_use]
    pub fn normalized(&self) -> String {
        crate::sorted(&self.root).to_string()
    }
}

/// The members of an object with their names, or the items of an array with their indexes.
fn parts(value: &Value) -> impl Iterator<Item = (Cow<'_, str>, &Value)> {
    let members = value.as_object().into_iter().flatten().map(|(name, part)| (name.into(), part));
    members.chain(
        value.as_array().into_iter().flatten().enumerate().map(|(at, part)| (at.to_string().into(), part)),
    )
}

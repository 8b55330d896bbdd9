//! JSON Schema, drafts 4 to 2020-12: which values a schema takes ([`load`]), whether one takes all that another took
//! ([`compatibility`]), and whether a record fits ([`Validator`]).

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
    /// Reads `text`.
    ///
    /// # Errors
    /// Where it is no schema of its draft, or mentions one that is not there.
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

    /// Whether the schema says of which draft it is; else it is of draft 7, as in other registries.
    fn names_draft(&self) -> bool {
        self.root.get("$schema").is_some()
    }

    /// The text that is kept: without white space.
    #[must_use]
    pub fn canonical(&self) -> String {
        self.root.to_string()
    }

    /// The text in which the order of properties does not count.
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

//! A schema as the registry stores it, and its GUID.

use std::ops::Deref;
use std::sync::OnceLock;

use klamm_types::Uuid;
use md5::{Digest as _, Md5};
use serde_json::{Map, Value, json};

use super::{metadata, rules};
use crate::Kind;
use crate::parsed::Parsed;

/// A schema that another one mentions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reference {
    /// The name under which the schema refers to it.
    pub name: String,
    pub subject: String,
    pub version: i32,
}

impl Reference {
    pub(super) fn read(value: &Value) -> Option<Self> {
        let text = |key: &str| value.get(key).and_then(Value::as_str).map(str::to_owned);
        Some(Self { name: text("name")?, subject: text("subject")?, version: integer(&value["version"])? })
    }

    fn json(&self) -> Value {
        json!({ "name": self.name, "subject": self.subject, "version": self.version })
    }
}

/// An id or version, which clients may also send as a string.
pub(super) fn integer(value: &Value) -> Option<i32> {
    match value {
        Value::String(text) => text.parse().ok(),
        value => value.as_i64()?.try_into().ok(),
    }
}

/// A stored schema. Subjects with the same schema share it.
#[derive(Debug, Clone, PartialEq)]
pub struct Stored {
    pub kind: Kind,
    pub text: String,
    pub references: Vec<Reference>,
    pub metadata: Option<Value>,
    pub rule_set: Option<Value>,
    /// The fields of a Protobuf descriptor that are groups, which its text does not show. Not part of its GUID.
    pub groups: Option<Vec<String>>,
}

impl Stored {
    /// Whether `sent` is this schema. Its text alone does not know the groups.
    pub(super) fn stands_for(&self, sent: &Self) -> bool {
        *self == Self { groups: sent.groups.clone().or_else(|| self.groups.clone()), ..sent.clone() }
    }

    /// Identifies the schema in any registry.
    pub(super) fn guid(&self) -> Uuid {
        let mut hash = self.hash_of_text();
        // The marker tells an empty part from none.
        if let Some(metadata) = &self.metadata {
            hash.update([1]);
            metadata::hash(metadata, &mut hash);
        }
        if let Some(rule_set) = &self.rule_set {
            hash.update([1]);
            rules::hash(rule_set, &mut hash);
        }
        Uuid(hash.finalize().into())
    }

    /// The GUID that earlier versions of klamm assigned: it hashes the metadata and rules as the client spelled them.
    pub(super) fn legacy_guid(&self) -> Uuid {
        let mut hash = self.hash_of_text();
        for part in [&self.metadata, &self.rule_set].into_iter().flatten() {
            hash.update(part.to_string());
        }
        Uuid(hash.finalize().into())
    }

    fn hash_of_text(&self) -> Md5 {
        let mut hash = Md5::new();
        hash.update(&self.text);
        for reference in &self.references {
            hash.update(&reference.name);
            hash.update(&reference.subject);
            hash.update(reference.version.to_be_bytes());
        }
        hash
    }

    /// Spells the metadata and rules in the one way in which they are compared and hashed.
    pub(super) fn with_canonical_contract(self) -> Self {
        let metadata = self.metadata.as_ref().map(metadata::canonical);
        Self { metadata, rule_set: self.rule_set.as_ref().map(rules::canonical), ..self }
    }

    /// Adds its fields to a response or record.
    pub(super) fn add_to(&self, object: &mut Map<String, Value>) {
        object.insert("schemaType".into(), json!(self.kind.name()));
        if !self.references.is_empty() {
            object.insert("references".into(), self.references.iter().map(Reference::json).collect());
        }
        for (key, part) in [("metadata", &self.metadata), ("ruleSet", &self.rule_set)] {
            if let Some(part) = part {
                object.insert(key.into(), part.clone());
            }
        }
        if let Some(groups) = &self.groups {
            object.insert("groups".into(), json!(groups));
        }
        object.insert("schema".into(), json!(self.text));
    }
}

/// A stored schema with its GUID.
#[derive(Debug)]
pub(super) struct SchemaEntry {
    pub(super) stored: Stored,
    /// [`Stored::guid`], unless the record names another one.
    pub(super) guid: Uuid,
    /// Whether its record has no GUID, like those of Confluent's registry and of earlier versions of klamm.
    pub(super) is_legacy: bool,
    /// Computed by the first lookup that needs it.
    pub(super) fingerprint: OnceLock<Fingerprint>,
}

impl SchemaEntry {
    pub(super) fn new(stored: Stored) -> Self {
        Self { guid: stored.guid(), stored, is_legacy: false, fingerprint: OnceLock::new() }
    }
}

impl Deref for SchemaEntry {
    type Target = Stored;

    fn deref(&self) -> &Stored {
        &self.stored
    }
}

/// A hash of a schema that is equal for texts with the same meaning.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Fingerprint(Uuid);

impl Fingerprint {
    /// For Avro, it ignores the order of properties, and whether types are referenced or written out.
    pub(super) fn of(parsed: &Parsed, text: impl FnOnce() -> String) -> Self {
        Self(Uuid(Md5::digest(parsed.written_out().unwrap_or_else(text)).into()))
    }
}

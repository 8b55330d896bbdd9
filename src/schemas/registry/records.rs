//! The records of `_schemas`. Keys match those of Confluent's registry byte for byte, because compaction compares them.
//!
//! ```text
//! {"keytype":"SCHEMA","subject":S,"version":N,"magic":1}     {"subject","version","id","schema","schemaType",…,"deleted"}
//! {"keytype":"CONFIG","subject":S or null,"magic":0}          {"subject","compatibilityLevel",…}
//! {"keytype":"MODE","subject":S or null,"magic":0}            {"subject","mode"}
//! {"keytype":"DELETE_SUBJECT","subject":S,"magic":0}          {"subject","version"}: all versions up to this one are deleted
//! {"keytype":"CLEAR_SUBJECT","subject":S,"magic":0}           {"subject"}: what was deleted is forgotten
//! {"keytype":"CONTEXT","tenant":"default","context":C,"magic":0}
//! {"keytype":"NOOP","magic":0}                                finds the end of the log
//! ```
//!
//! klamm adds members to a schema, which Confluent's registry ignores: `guid`, `formerGuids` if clients were given
//! others, and `groups` for some Protobuf descriptors.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klamm_types::Uuid;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::stored::SchemaEntry;
use super::{Reference, Stored, Subject};
use crate::Kind;
use crate::prefix::{guid_of_text, guid_text};

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Key {
    Schema { subject: String, version: i32 },
    Config(Option<String>),
    Mode(Option<String>),
    DeleteSubject(String),
    ClearSubject(String),
    Context(String),
    Noop,
}

/// A record without a value is a tombstone.
#[derive(Debug, Clone, PartialEq)]
pub struct Record {
    pub key: Key,
    pub value: Option<Value>,
}

impl Record {
    pub(super) fn version_tombstone(subject: &str, version: i32) -> Self {
        Self { key: Key::Schema { subject: subject.to_owned(), version }, value: None }
    }
}

#[derive(Deserialize)]
struct KeyFields<'a> {
    #[serde(borrow)]
    keytype: Cow<'a, str>,
    subject: Option<String>,
    version: Option<i32>,
    context: Option<String>,
}

/// Startup reads all SCHEMA records, so no JSON tree is built.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaFields {
    id: i32,
    deleted: Option<bool>,
    schema: String,
    schema_type: Option<String>,
    references: Option<Vec<Value>>,
    metadata: Option<Value>,
    rule_set: Option<Value>,
    groups: Option<Vec<String>>,
    guid: Option<String>,
    md5: Option<String>,
    former_guids: Option<Vec<String>>,
}

/// The value of a SCHEMA record.
pub(super) struct SchemaValue {
    pub(super) id: i32,
    pub(super) is_deleted: bool,
    pub(super) schema: SchemaEntry,
    /// All GUIDs by which record headers may name the schema.
    pub(super) guids: Vec<Uuid>,
}

impl SchemaValue {
    /// `None` if it is malformed, or of a schema type that the registry does not know.
    pub(super) fn read(value: &[u8]) -> Option<Self> {
        let fields: SchemaFields = serde_json::from_slice(value).ok()?;
        let of_md5 = || Some(Uuid(STANDARD.decode(fields.md5.as_ref()?).ok()?.try_into().ok()?));
        let given = fields.guid.as_deref().and_then(guid_of_text).or_else(of_md5);
        let stored = Stored {
            kind: fields.schema_type.as_deref().map_or(Some(Kind::Avro), Kind::of_name)?,
            text: fields.schema,
            references: fields.references.iter().flatten().filter_map(Reference::read).collect(),
            metadata: fields.metadata,
            rule_set: fields.rule_set,
            groups: fields.groups,
        };
        let is_legacy = fields.guid.is_none();
        let has_contract = stored.metadata.is_some() || stored.rule_set.is_some();
        let legacy = (is_legacy && has_contract).then(|| stored.legacy_guid());
        let computed = SchemaEntry::new(stored.with_canonical_contract());
        let former = fields.former_guids.iter().flatten().filter_map(|text| guid_of_text(text));
        let other = given.filter(|given| *given != computed.guid);
        let guids = std::iter::once(computed.guid).chain(other).chain(legacy).chain(former).collect();
        let schema = SchemaEntry { guid: given.unwrap_or(computed.guid), is_legacy, ..computed };
        Some(Self { id: fields.id, is_deleted: fields.deleted.unwrap_or(false), schema, guids })
    }
}

/// Each record of an id has all its GUIDs, because compaction may remove the others.
pub(super) fn schema_record(
    subject: &str,
    version: i32,
    id: i32,
    schema: &SchemaEntry,
    former_guids: &[Uuid],
    is_deleted: bool,
) -> Record {
    let mut value = Map::new();
    for (key, part) in [("subject", json!(subject)), ("version", json!(version)), ("id", json!(id))] {
        value.insert(key.to_owned(), part);
    }
    // Without a GUID, the record remains one of a legacy schema.
    if !schema.is_legacy || schema.guid != schema.stored.guid() {
        value.insert("guid".into(), json!(guid_text(schema.guid)));
    }
    if !former_guids.is_empty() {
        value.insert("formerGuids".into(), former_guids.iter().map(|guid| guid_text(*guid)).collect());
    }
    schema.add_to(&mut value);
    if schema.kind == Kind::Avro {
        value.shift_remove("schemaType");
    }
    value.insert("deleted".into(), json!(is_deleted));
    Record { key: Key::Schema { subject: subject.to_owned(), version }, value: Some(value.into()) }
}

impl Key {
    pub fn bytes(&self) -> Vec<u8> {
        let of =
            |kind: &str, subject: Option<&String>| json!({ "keytype": kind, "subject": subject, "magic": 0 });
        let key = match self {
            Self::Schema { subject, version } => {
                json!({ "keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1 })
            }
            Self::Config(subject) => of("CONFIG", subject.as_ref()),
            Self::Mode(subject) => of("MODE", subject.as_ref()),
            Self::DeleteSubject(subject) => of("DELETE_SUBJECT", Some(subject)),
            Self::ClearSubject(subject) => of("CLEAR_SUBJECT", Some(subject)),
            Self::Context(context) => {
                json!({ "keytype": "CONTEXT", "tenant": "default", "context": context, "magic": 0 })
            }
            Self::Noop => json!({ "keytype": "NOOP", "magic": 0 }),
        };
        key.to_string().into_bytes()
    }

    /// `None` for an unknown key type.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let KeyFields { keytype, subject, version, context } = serde_json::from_slice(bytes).ok()?;
        Some(match &*keytype {
            "SCHEMA" => Self::Schema { subject: subject?, version: version? },
            "CONFIG" => Self::Config(subject),
            "MODE" => Self::Mode(subject),
            "DELETE_SUBJECT" => Self::DeleteSubject(subject?),
            "CLEAR_SUBJECT" => Self::ClearSubject(subject.unwrap_or_default()),
            "CONTEXT" => Self::Context(context?),
            "NOOP" => Self::Noop,
            _ => return None,
        })
    }
}

/// The highest version that the value of a DELETE_SUBJECT record deletes.
pub(super) fn last_deleted_version(value: Option<&Value>) -> i64 {
    value.and_then(|value| value.get("version")).and_then(Value::as_i64).unwrap_or(0)
}

/// Whether a CLEAR_SUBJECT record for `cleared`, a subject or a whole context, applies to `subject`.
pub(super) fn is_cleared_by(subject: &str, cleared: &str) -> bool {
    subject == cleared || subject.starts_with(cleared) && cleared == Subject::new(cleared).context()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_those_of_confluent() {
        for (key, text) in [
            (
                Key::Schema { subject: "a".into(), version: 2 },
                r#"{"keytype":"SCHEMA","subject":"a","version":2,"magic":1}"#,
            ),
            (Key::Config(None), r#"{"keytype":"CONFIG","subject":null,"magic":0}"#),
            (Key::Mode(Some("a".into())), r#"{"keytype":"MODE","subject":"a","magic":0}"#),
            (Key::DeleteSubject("a".into()), r#"{"keytype":"DELETE_SUBJECT","subject":"a","magic":0}"#),
            (
                Key::Context(".c".into()),
                r#"{"keytype":"CONTEXT","tenant":"default","context":".c","magic":0}"#,
            ),
            (Key::Noop, r#"{"keytype":"NOOP","magic":0}"#),
        ] {
            assert_eq!(String::from_utf8(key.bytes()).unwrap(), text);
            assert_eq!(Key::read(text.as_bytes()), Some(key));
        }
        assert_eq!(Key::read(br#"{"keytype":"ASSOC"}"#), None);
    }
}

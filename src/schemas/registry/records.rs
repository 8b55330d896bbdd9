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

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klamm_types::Uuid;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Reference, Stored, Subject};
use crate::Kind;
use crate::prefix::guid_of_text;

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

#[derive(Deserialize)]
struct KeyFields<'a> {
    #[serde(borrow)]
    keytype: Cow<'a, str>,
    subject: Option<String>,
    version: Option<i32>,
    context: Option<String>,
}

/// The value of a SCHEMA record. Startup reads all of them, so no JSON tree is built.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SchemaValue {
    pub(super) id: i32,
    pub(super) deleted: Option<bool>,
    schema: String,
    schema_type: Option<String>,
    references: Option<Vec<Value>>,
    metadata: Option<Value>,
    rule_set: Option<Value>,
    guid: Option<String>,
    md5: Option<String>,
}

impl SchemaValue {
    /// The GUID that the record's writer assigned, by which record headers name the schema.
    pub(super) fn guid(&self) -> Option<Uuid> {
        let of_md5 = || Some(Uuid(STANDARD.decode(self.md5.as_ref()?).ok()?.try_into().ok()?));
        self.guid.as_deref().and_then(guid_of_text).or_else(of_md5)
    }

    /// `None` for a kind that the registry does not know.
    pub(super) fn into_schema(self) -> Option<Stored> {
        Some(Stored {
            kind: self.schema_type.as_deref().map_or(Some(Kind::Avro), Kind::of_name)?,
            text: self.schema,
            references: self.references.iter().flatten().filter_map(Reference::read).collect(),
            metadata: self.metadata,
            rule_set: self.rule_set,
        })
    }
}

impl Key {
    #[must_use]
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
    #[must_use]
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

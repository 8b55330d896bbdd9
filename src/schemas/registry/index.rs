//! The schema ids of each subject, for a broker that validates records. It is built from the records of `_schemas`, and neither
//! parses nor retains any schema.

use std::collections::{BTreeMap, HashMap};

use klamm_types::Uuid;
use serde_json::Value;

use super::records::{Key, SchemaValue, is_cleared_by, last_deleted_version};
use crate::prefix::{self, SchemaId};

#[derive(Debug, Default)]
pub struct SubjectIndex {
    subjects: HashMap<String, BTreeMap<i32, Entry>>,
}

#[derive(Debug)]
struct Entry {
    id: i32,
    guids: Vec<Uuid>,
    is_deleted: bool,
}

impl Entry {
    fn read(value: &[u8]) -> Option<Self> {
        SchemaValue::read(value).map(|SchemaValue { id, is_deleted, guids, .. }| Self {
            id,
            guids,
            is_deleted,
        })
    }
}

impl SubjectIndex {
    /// Applies the next record of the log. Unknown and malformed records are skipped.
    pub fn apply(&mut self, key: &[u8], value: Option<&[u8]>) {
        match (Key::read(key), value.filter(|value| !value.is_empty())) {
            (Some(Key::Schema { subject, version }), Some(value)) => {
                if let Some(entry) = Entry::read(value) {
                    self.subjects.entry(subject).or_default().insert(version, entry);
                }
            }
            (Some(Key::Schema { subject, version }), None) => {
                let Some(versions) = self.subjects.get_mut(&subject) else { return };
                versions.remove(&version);
                if versions.is_empty() {
                    self.subjects.remove(&subject);
                }
            }
            (Some(Key::DeleteSubject(subject)), Some(value)) => {
                let last = last_deleted_version(serde_json::from_slice::<Value>(value).ok().as_ref());
                for (version, entry) in self.subjects.get_mut(&subject).into_iter().flatten() {
                    entry.is_deleted |= i64::from(*version) <= last;
                }
            }
            (Some(Key::ClearSubject(cleared)), _) => self.subjects.retain(|subject, versions| {
                if is_cleared_by(subject, &cleared) {
                    versions.retain(|_, entry| !entry.is_deleted);
                }
                !versions.is_empty()
            }),
            _ => {}
        }
    }

    /// Why a key or value is invalid for `topic`. Its header, or else its first bytes, must name a schema of the topic's
    /// subject. Soft-deleted versions count.
    pub fn violation(
        &self,
        topic: &str,
        is_key: bool,
        bytes: &[u8],
        header: Option<&[u8]>,
    ) -> Option<String> {
        let part = if is_key { "key" } else { "value" };
        let Some((id, _)) = header.and_then(prefix::split).or_else(|| prefix::split(bytes)) else {
            return Some(format!("the {part} names no schema"));
        };
        let subject = format!("{topic}-{part}");
        let mut versions = self.subjects.get(&subject).into_iter().flat_map(BTreeMap::values);
        let is_known = versions.any(|entry| match id {
            SchemaId::Id(id) => id == entry.id,
            SchemaId::Guid(guid) => entry.guids.contains(&guid),
        });
        (!is_known).then(|| format!("the {part} names schema {id}, which subject {subject} does not have"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schema_is_accepted_until_it_is_permanently_deleted() {
        let mut index = SubjectIndex::default();
        let key = |version| Key::Schema { subject: "t-value".into(), version }.bytes();
        let accepted = |index: &SubjectIndex| -> Vec<i32> {
            (0..10).filter(|id| index.violation("t", false, &prefix::of_id(*id), None).is_none()).collect()
        };
        for (version, id) in [(1, 4), (2, 5), (3, 6)] {
            index.apply(&key(version), Some(format!(r#"{{"id":{id},"schema":"not parsed"}}"#).as_bytes()));
        }
        index.apply(&key(4), Some(b"malformed"));
        index.apply(&Key::DeleteSubject("t-value".into()).bytes(), Some(br#"{"version":1}"#));
        assert_eq!(accepted(&index), [4, 5, 6]);
        assert!(index.violation("t", true, &prefix::of_id(4), None).unwrap().contains("t-key"));
        index.apply(&Key::ClearSubject(String::new()).bytes(), None);
        assert_eq!(accepted(&index), [5, 6]);
        index.apply(&key(3), None);
        assert_eq!(accepted(&index), [5]);
    }

    #[test]
    fn a_header_names_a_schema_by_its_guid() {
        let mut index = SubjectIndex::default();
        let value = br#"{"id":1,"schema":"x","guid":"abababab-abab-abab-abab-abababababab"}"#;
        index.apply(&Key::Schema { subject: "t-value".into(), version: 1 }.bytes(), Some(value));
        let header = |byte| [&[1][..], &[byte; 16]].concat();
        assert_eq!(index.violation("t", false, b"data", Some(&header(0xab))), None);
        assert!(index.violation("t", false, b"data", Some(&header(0xcd))).is_some());
        assert_eq!(index.violation("t", false, b"data", None).unwrap(), "the value names no schema");
    }
}

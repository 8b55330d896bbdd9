//! The records of the positions topic.
//!
//! Keys and values are JSON. A key has the topic that is shipped to, the shipper's name as `host`, and one of these:
//!
//! | Field | The record |
//! |---|---|
//! | `file` | Has what is known of that FILE, with the position in the file that has its name |
//! | `rotated` | Has the position in one of its other files |
//! | `pattern` | Says that this argument has had its first run |
//! | `shipper` | Is written before that transactional id is first used, so that its absence shows a loss |
//! | `written` | Says up to which offsets the positions cover the lines of that transactional id |
//!
//! [`parse`] brings the records of version 0.2.0 into this form, except that their `file` record keeps all positions.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use klamm_cli_base::zones::LogZone;
use klamm_client::shipping::Evidence;
use klamm_types::shipping::POSITIONS_TOPIC;
use serde::{Deserialize, Serialize};

use super::listing::root_of;
use super::position::{Family, Position, evidence_of_no_records, is_current};
use super::wildcards::has_wildcards;

/// The length of a preallocated file is usually a multiple of this.
const SECTOR_BYTES: u64 = 512;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Key {
    pub(super) topic: String,
    pub(super) host: String,
    #[serde(flatten)]
    pub(super) subject: Subject,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Subject {
    File(PathBuf),
    Rotated { file: PathBuf, id: u64 },
    Pattern(String),
    Shipper(String),
    Written(String),
}

impl Subject {
    /// The FILE that it is about.
    pub(super) fn root(&self) -> Option<&Path> {
        match self {
            Self::File(file) | Self::Rotated { file, .. } => Some(file),
            _ => None,
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Value {
    /// Tells a shipper's own records from those of others.
    pub(super) writer: String,
    /// Of a pattern: that of the topic that is shipped to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) topic_id: Option<String>,
    /// Of a pattern: the latest modification time of its files whose positions have expired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) expired_ns: Option<i64>,
    /// Of a pattern: the zone for the logs that it names later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) zone: Option<LogZone>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    family: Option<FamilyValue>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) written: Option<Written>,
    #[serde(default, skip_serializing_if = "says_nothing")]
    pub(super) evidence: Evidence,
}

fn says_nothing(evidence: &Evidence) -> bool {
    evidence.is_empty() && *evidence != evidence_of_no_records()
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct FamilyValue {
    patterns: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    links: BTreeSet<PathBuf>,
    files: Vec<Position>,
}

impl FamilyValue {
    /// Changes only a `file` record of version 0.2.0. In a later one, the file has been seen as the current one.
    fn upgrade(&mut self, root: &Path) {
        for position in self.files.iter_mut().filter(|position| !position.was_current) {
            // It took every file for a rotated one that had such a name, and counted zeros at its end as content.
            position.was_current = true;
            if position.is_read
                && position.unsent_bytes() > 0
                && position.known_bytes.is_multiple_of(SECTOR_BYTES)
            {
                position.known_bytes = position.sent_bytes;
                position.is_read = false;
            }
            // It stored no links. An argument that names no file of this log was one.
            let named = self.patterns.iter().filter(|pattern| !has_wildcards(pattern)).map(PathBuf::from);
            self.links.extend(named.filter(|path| root_of(path, &|known| known == root) != root));
        }
    }
}

/// Committed lines of this producer from these offsets on are missing in the positions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Written {
    pub(super) topic_id: Option<String>,
    pub(super) producer_id: Option<i64>,
    /// By partition.
    pub(super) ends: BTreeMap<i32, i64>,
}

impl Value {
    pub(super) fn positions(&self) -> impl Iterator<Item = &Position> {
        self.family.iter().flat_map(|family| &family.files)
    }

    /// Adds what this record says to `family`.
    pub(super) fn add_to(&self, family: &mut Family) {
        let Some(FamilyValue { patterns, links, files }) = &self.family else { return };
        family.patterns.extend(patterns.iter().cloned());
        family.links.extend(links.iter().cloned());
        for position in files {
            let position = Position { evidence: self.evidence.clone(), ..position.clone() };
            // After a step back in their history, two records can have the same position.
            if family.positions.get(&position.id).is_none_or(|it| it.sent_bytes <= position.sent_bytes) {
                family.positions.insert(position.id, position);
            }
        }
    }
}

/// The records that store `family`; none if it has no positions.
pub(super) fn of_family(root: &Path, family: &Family) -> BTreeMap<Subject, Value> {
    let value = |position: Option<&Position>, family: FamilyValue| {
        let files =
            position.map(|it| Position { evidence: Evidence::default(), ..it.clone() }).into_iter().collect();
        let evidence = position.map(|position| position.evidence.clone()).unwrap_or_default();
        Value { family: Some(FamilyValue { files, ..family }), evidence, ..Value::default() }
    };
    let current = family.positions.values().find(|it| is_current(it, root) && it.missing_since_ms.is_none());
    let mut records = BTreeMap::new();
    for position in family.positions.values().filter(|it| current.is_none_or(|current| current.id != it.id)) {
        let subject = Subject::Rotated { file: root.to_owned(), id: position.id };
        records.insert(subject, value(Some(position), FamilyValue::default()));
    }
    if !family.positions.is_empty() {
        let named =
            FamilyValue { patterns: family.patterns.clone(), links: family.links.clone(), files: Vec::new() };
        records.insert(Subject::File(root.to_owned()), value(current, named));
    }
    records
}

/// Keys of kinds that a later version may add are left out.
pub(super) fn parse<'a>(
    records: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) -> anyhow::Result<Vec<(Key, Option<Value>)>> {
    let mut parsed = Vec::new();
    for (text, value) in records {
        let Ok(key) = serde_json::from_slice::<Key>(text) else { continue };
        let name = || format!("{POSITIONS_TOPIC}-0: the value of {}", String::from_utf8_lossy(text));
        let mut value: Option<Value> = value.map(serde_json::from_slice).transpose().with_context(name)?;
        if let (Subject::File(root), Some(Value { family: Some(family), .. })) = (&key.subject, &mut value) {
            family.upgrade(root);
        }
        parsed.push((key, value));
    }
    Ok(parsed)
}

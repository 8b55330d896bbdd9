//! The registry's state as of one offset of `_schemas`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use klamm_types::Uuid;
use md5::{Digest as _, Md5};
use serde_json::{Map, Value, json};

use super::records::{Key, SchemaValue, is_cleared_by, last_deleted_version};
use super::settings::{Mode, Settings};
use super::{ApiError, Subject};
use crate::parsed::{Parsed, Referenced};
use crate::{Invalid, Kind, REFERENCES_MAX};

/// The maximum length of a chain of references.
const CHAIN_MAX: usize = 50;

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
        let version = value.get("version").and_then(Value::as_i64).and_then(|it| i32::try_from(it).ok());
        Some(Self { name: text("name")?, subject: text("subject")?, version: version? })
    }

    fn json(&self) -> Value {
        json!({ "name": self.name, "subject": self.subject, "version": self.version })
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
}

impl Stored {
    /// Identifies the schema in any registry.
    #[must_use]
    pub fn guid(&self) -> Uuid {
        let mut hash = Md5::new();
        hash.update(&self.text);
        for reference in &self.references {
            hash.update(&reference.name);
            hash.update(&reference.subject);
            hash.update(reference.version.to_be_bytes());
        }
        for part in [&self.metadata, &self.rule_set].into_iter().flatten() {
            hash.update(part.to_string());
        }
        Uuid(hash.finalize().into())
    }

    /// Adds its fields to a response or record. Avro is the default type, and is omitted.
    pub(super) fn add_to(&self, object: &mut Map<String, Value>) {
        if self.kind != Kind::Avro {
            object.insert("schemaType".into(), json!(self.kind.name()));
        }
        if !self.references.is_empty() {
            object.insert("references".into(), self.references.iter().map(Reference::json).collect());
        }
        for (key, part) in [("metadata", &self.metadata), ("ruleSet", &self.rule_set)] {
            if let Some(part) = part {
                object.insert(key.into(), part.clone());
            }
        }
        object.insert("schema".into(), json!(self.text));
    }
}

/// A stored schema with its GUIDs.
#[derive(Debug)]
pub(super) struct SchemaEntry {
    stored: Stored,
    /// The GUID that clients know. Confluent's registry hashes metadata differently from [`Stored::guid`].
    pub(super) guid: Uuid,
    /// [`Stored::guid`] of the canonical text, computed on demand; another registry may have printed the text
    /// differently.
    pub(super) canonical_guid: OnceLock<Option<Uuid>>,
}

impl Deref for SchemaEntry {
    type Target = Stored;

    fn deref(&self) -> &Stored {
        &self.stored
    }
}

/// A schema at its place in a subject.
#[derive(Debug, Clone)]
pub(super) struct Version {
    pub(super) id: i32,
    pub(super) schema: Arc<SchemaEntry>,
    pub(super) is_deleted: bool,
}

/// The ids of one context.
#[derive(Debug, Clone, Default)]
pub(super) struct Ids {
    pub(super) by_id: BTreeMap<i32, IdEntry>,
    pub(super) by_guid: HashMap<Uuid, i32>,
    /// The highest id ever assigned.
    pub(super) last: i32,
}

/// A schema with the versions that have it, as subject and number.
#[derive(Debug, Clone)]
pub(super) struct IdEntry {
    pub(super) schema: Arc<SchemaEntry>,
    /// Sorted.
    pub(super) versions: Vec<(String, i32)>,
}

#[derive(Debug, Clone, Default)]
pub struct State {
    pub(super) subjects: BTreeMap<String, BTreeMap<i32, Version>>,
    /// By context, as [`Subject::context`] has it.
    pub(super) ids: BTreeMap<String, Ids>,
    /// `None` is the global configuration.
    pub(super) settings: BTreeMap<Option<String>, Settings>,
    pub(super) modes: BTreeMap<Option<String>, Mode>,
    /// Contexts besides the default one, as `.NAME`.
    pub(super) contexts: BTreeSet<String>,
}

impl State {
    /// Applies the next record of the log. Unknown and malformed records are skipped.
    pub fn apply(&mut self, key: &[u8], value: Option<&[u8]>) {
        match (Key::read(key), value.filter(|value| !value.is_empty())) {
            (None, _) => {}
            (Some(Key::Schema { subject, version }), Some(value)) => self.put(subject, version, value),
            (Some(key), value) => {
                if let Ok(value) = value.map(serde_json::from_slice::<Value>).transpose() {
                    self.change(&key, value.as_ref());
                }
            }
        }
    }

    /// Applies any record except a schema with a value.
    fn change(&mut self, key: &Key, value: Option<&Value>) {
        match key {
            Key::Schema { subject, version } => self.remove(subject, *version),
            Key::DeleteSubject(subject) => {
                let last = last_deleted_version(value);
                let versions = self.subjects.get_mut(subject).into_iter().flatten();
                for (_, version) in versions.filter(|(number, _)| i64::from(**number) <= last) {
                    version.is_deleted = true;
                }
            }
            Key::ClearSubject(subject) => self.forget_deleted(subject),
            Key::Config(subject) => match value.and_then(Value::as_object) {
                Some(value) => drop(self.settings.insert(subject.clone(), Settings::of_record(value))),
                None => drop(self.settings.remove(subject)),
            },
            Key::Mode(subject) => match value.and_then(|value| Mode::of_name(value.get("mode")?.as_str()?)) {
                Some(mode) => drop(self.modes.insert(subject.clone(), mode)),
                None => drop(self.modes.remove(subject)),
            },
            Key::Context(context) => {
                if value.is_some() {
                    self.contexts.insert(context.clone());
                } else {
                    self.contexts.remove(context);
                }
            }
            Key::Noop => {}
        }
    }

    fn put(&mut self, subject: String, number: i32, value: &[u8]) {
        let Ok(value) = serde_json::from_slice::<SchemaValue>(value) else { return };
        let (id, is_deleted, given_guid) = (value.id, value.deleted.unwrap_or(false), value.guid());
        let Some(stored) = value.into_schema() else { return };
        self.remove(&subject, number);
        let ids = self.ids.entry(Subject::new(&subject).context().to_owned()).or_default();
        ids.last = ids.last.max(id);
        let own_guid = stored.guid();
        for guid in given_guid.into_iter().chain([own_guid]) {
            ids.by_guid.entry(guid).or_insert(id);
        }
        let known = ids.by_id.entry(id).or_insert_with(|| {
            let kept =
                SchemaEntry { stored, guid: given_guid.unwrap_or(own_guid), canonical_guid: OnceLock::new() };
            IdEntry { schema: Arc::new(kept), versions: Vec::with_capacity(1) }
        });
        let place = (subject.clone(), number);
        known.versions.insert(known.versions.partition_point(|other| *other < place), place);
        let version = Version { id, schema: Arc::clone(&known.schema), is_deleted };
        self.subjects.entry(subject).or_default().insert(number, version);
    }

    fn remove(&mut self, subject: &str, number: i32) {
        let Some(versions) = self.subjects.get_mut(subject) else { return };
        let Some(version) = versions.remove(&number) else { return };
        if versions.is_empty() {
            self.subjects.remove(subject);
        }
        let Some(ids) = self.ids.get_mut(Subject::new(subject).context()) else { return };
        let Some(known) = ids.by_id.get_mut(&version.id) else { return };
        known.versions.retain(|(name, at)| *at != number || name != subject);
        if known.versions.is_empty() {
            ids.by_guid.remove(&known.schema.guid());
            ids.by_guid.remove(&known.schema.guid);
            ids.by_id.remove(&version.id);
        }
    }

    /// Frees the ids that only deleted versions have, before an import.
    fn forget_deleted(&mut self, subject: &str) {
        let deleted = self.subjects.iter().filter(|(name, _)| is_cleared_by(name, subject)).flat_map(
            |(name, versions)| {
                versions
                    .iter()
                    .filter(|(_, version)| version.is_deleted)
                    .map(|(number, _)| (name.clone(), *number))
            },
        );
        for (name, number) in deleted.collect::<Vec<_>>() {
            self.remove(&name, number);
        }
    }

    /// The versions of a subject that are not deleted, and those that are, where asked for.
    pub(super) fn versions<'a>(
        &'a self,
        subject: &Subject,
        with_deleted: bool,
    ) -> impl DoubleEndedIterator<Item = (i32, &'a Version)> + use<'a> {
        let versions = self.subjects.get(subject.full()).into_iter().flatten();
        versions
            .filter(move |(_, version)| with_deleted || !version.is_deleted)
            .map(|(at, version)| (*at, version))
    }

    /// Resolves a reference of a schema in `context`, preferring a subject of that context.
    pub(super) fn referred(&self, context: &str, reference: &Reference) -> Subject {
        let near = Subject::seen_from(context, &reference.subject);
        if self.subjects.contains_key(near.full()) { near } else { Subject::new(&reference.subject) }
    }

    pub(super) fn version(&self, subject: &Subject, number: i32) -> Option<&Version> {
        if number == -1 {
            return self.versions(subject, false).next_back().map(|(_, version)| version);
        }
        self.subjects.get(subject.full())?.get(&number)
    }

    /// Parses a schema of `context` with all its references.
    pub fn parse(&self, context: &str, schema: &Stored, is_new: bool) -> Result<Parsed, Invalid> {
        let mut needed = ReferenceCollector { state: self, found: Vec::new(), around: Vec::new() };
        needed.collect(context, &schema.references)?;
        let references: Vec<_> =
            needed.found.iter().map(|(name, schema)| Referenced { name, text: &schema.text }).collect();
        Parsed::read(schema.kind, &schema.text, &references, is_new)
    }

    /// The schema with an id, in a context.
    pub(super) fn schema(&self, context: &str, id: i32) -> Option<&Arc<SchemaEntry>> {
        self.ids.get(context)?.by_id.get(&id).map(|known| &known.schema)
    }

    /// Whether there are no subjects, settings or modes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.subjects.is_empty() && self.settings.is_empty() && self.modes.is_empty()
    }
}

/// Collects references in dependency order.
struct ReferenceCollector<'a> {
    state: &'a State,
    /// Each under the name of its first use; all schemas use the same name for a file.
    found: Vec<(String, Arc<SchemaEntry>)>,
    /// The chain that is being followed.
    around: Vec<Arc<SchemaEntry>>,
}

impl ReferenceCollector<'_> {
    fn collect(&mut self, context: &str, references: &[Reference]) -> Result<(), Invalid> {
        for reference @ Reference { name, subject, version } in references {
            let referred = self.state.referred(context, reference);
            let found = self.state.version(&referred, *version).ok_or_else(|| {
                let what = format!(
                    "reference {name:?} leads to subject {subject:?}, version {version}, which is not there"
                );
                Invalid::new("", what)
            })?;
            if self.around.iter().any(|schema| Arc::ptr_eq(schema, &found.schema)) {
                return Err(Invalid::new("", format!("reference {name:?} leads in a circle")));
            }
            if self.found.iter().any(|(_, schema)| Arc::ptr_eq(schema, &found.schema)) {
                continue;
            }
            if self.around.len() >= CHAIN_MAX {
                return Err(Invalid::new(
                    "",
                    format!("more than {CHAIN_MAX} references lead from one to the next"),
                ));
            }
            if self.found.len() + self.around.len() >= REFERENCES_MAX {
                return Err(Invalid::new("", format!("the schema needs more than {REFERENCES_MAX} others")));
            }
            self.around.push(Arc::clone(&found.schema));
            self.collect(referred.context(), &found.schema.references)?;
            self.around.pop();
            self.found.push((name.clone(), Arc::clone(&found.schema)));
        }
        Ok(())
    }
}

impl From<Invalid> for ApiError {
    fn from(error: Invalid) -> Self {
        Self::invalid_schema(error)
    }
}

//! Applies the records of `_schemas` to the registry's state, and looks up its versions and IDs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_types::Uuid;
use serde_json::Value;

use super::modes::Mode;
use super::records::{Key, SchemaValue, is_cleared_by, last_deleted_version};
use super::settings::Settings;
use super::stored::SchemaEntry;
use super::{State, Stored, Subject};

/// A schema at its place in a subject.
#[derive(Debug, Clone)]
pub(super) struct Version {
    pub(super) id: i32,
    pub(super) schema: Arc<SchemaEntry>,
    pub(super) is_deleted: bool,
    /// The timestamp of its last record.
    pub(super) timestamp_ms: i64,
}

/// The ids of one context.
#[derive(Debug, Clone, Default)]
pub(super) struct Ids {
    pub(super) by_id: BTreeMap<i32, IdEntry>,
    /// An id can have several GUIDs, and a GUID several ids.
    by_guid: BTreeSet<([u8; 16], i32)>,
    /// The highest id ever assigned.
    pub(super) last: i32,
}

impl Ids {
    pub(super) fn with_guid(&self, guid: Uuid) -> impl Iterator<Item = (i32, &IdEntry)> {
        let ids = self.by_guid.range((guid.0, i32::MIN)..=(guid.0, i32::MAX));
        ids.filter_map(|(_, id)| Some((*id, self.by_id.get(id)?)))
    }
}

/// A schema with the versions that have it, as subject and number.
#[derive(Debug, Clone)]
pub(super) struct IdEntry {
    pub(super) schema: Arc<SchemaEntry>,
    /// Other GUIDs that clients were given for it. Records in topics may name them.
    pub(super) former_guids: Vec<Uuid>,
    /// Sorted.
    pub(super) versions: Vec<(String, i32)>,
}

impl State {
    /// Applies the next record of the log. Unknown and malformed records are skipped.
    pub fn apply(&mut self, key: &[u8], value: Option<&[u8]>, timestamp_ms: i64) {
        match (Key::read(key), value.filter(|value| !value.is_empty())) {
            (None, _) => {}
            (Some(Key::Schema { subject, version }), Some(value)) => {
                self.put(subject, version, value, timestamp_ms);
            }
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

    fn put(&mut self, subject: String, number: i32, value: &[u8], timestamp_ms: i64) {
        let Some(SchemaValue { id, is_deleted, schema, guids }) = SchemaValue::read(value) else { return };
        self.remove(&subject, number);
        let ids = self.ids.entry(Subject::new(&subject).context().to_owned()).or_default();
        ids.last = ids.last.max(id);
        let known = ids.by_id.entry(id).or_insert_with(|| IdEntry {
            schema: Arc::new(schema),
            former_guids: Vec::new(),
            versions: Vec::with_capacity(1),
        });
        for guid in guids {
            if ids.by_guid.insert((guid.0, id)) && guid != known.schema.guid {
                known.former_guids.push(guid);
            }
        }
        let location = (subject.clone(), number);
        known.versions.insert(known.versions.partition_point(|other| *other < location), location);
        let version = Version { id, schema: Arc::clone(&known.schema), is_deleted, timestamp_ms };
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
            for guid in known.former_guids.iter().chain([&known.schema.guid]) {
                ids.by_guid.remove(&(guid.0, version.id));
            }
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

    /// The versions that have an id, as subject and number.
    pub(super) fn versions_of<'a>(
        &'a self,
        entry: &'a IdEntry,
        with_deleted: bool,
    ) -> impl Iterator<Item = (&'a str, i32, &'a Version)> {
        let all = entry.versions.iter();
        let all = all.filter_map(|(name, at)| Some((name.as_str(), *at, self.subjects.get(name)?.get(at)?)));
        all.filter(move |(_, _, version)| with_deleted || !version.is_deleted)
    }

    /// `subject`, and then the same name in the other contexts unless it names one.
    pub(super) fn searched_subjects(&self, subject: &Subject) -> impl Iterator<Item = Subject> {
        let contexts = self.contexts.iter().filter(|_| subject.context().is_empty());
        std::iter::once(subject.clone())
            .chain(contexts.map(|context| subject.within(&format!(":{context}:"))))
    }

    /// Version -1 is the latest.
    pub(super) fn version(&self, subject: &Subject, number: i32) -> Option<&Version> {
        if number == -1 {
            return self.versions(subject, false).next_back().map(|(_, version)| version);
        }
        self.subjects.get(subject.full())?.get(&number)
    }

    pub(super) fn latest_schema(&self, subject: &Subject) -> Option<&Stored> {
        self.version(subject, -1).map(|version| &version.schema.stored)
    }

    pub(super) fn entry(&self, context: &str, id: i32) -> Option<&IdEntry> {
        self.ids.get(context)?.by_id.get(&id)
    }

    /// Whether there are no subjects, settings or modes.
    pub fn is_empty(&self) -> bool {
        self.subjects.is_empty() && self.settings.is_empty() && self.modes.is_empty()
    }
}

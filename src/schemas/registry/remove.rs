//! Deletion in two steps: a soft one, after which records can still be read by the id, and a permanent one.

use serde_json::{Map, Value, json};

use super::requests::{Decision, Request};
use super::state::{State, Version};
use super::{ApiError, Key, Record, Subject};

impl State {
    /// The ids of schemas that refer to a version and are not deleted.
    pub(super) fn referring(&self, subject: &str, version: i32) -> Vec<i32> {
        let refers = |context: &str, known: &super::state::IdEntry| {
            let mut references = known.schema.references.iter();
            references.any(|it| it.version == version && self.referred(context, it).full() == subject)
        };
        let is_alive = |known: &super::state::IdEntry| {
            known.versions.iter().any(|(subject, number)| {
                let versions = self.subjects.get(subject);
                versions.and_then(|versions| versions.get(number)).is_some_and(|version| !version.is_deleted)
            })
        };
        let all = self
            .ids
            .iter()
            .flat_map(|(context, ids)| ids.by_id.iter().filter(move |(_, known)| refers(context, known)));
        all.filter(|(_, known)| is_alive(known)).map(|(id, _)| *id).collect()
    }

    fn check_removable(&self, subject: &Subject, numbers: &[i32]) -> Result<(), ApiError> {
        let name = subject.full();
        if self.mode_of(subject).is_read_only() {
            return Err(ApiError::not_permitted(format!("Subject {name} is in read-only mode")));
        }
        match numbers.iter().find(|number| !self.referring(name, **number).is_empty()) {
            Some(number) => {
                let what = format!(
                    "One or more references exist to the schema {{subject={name}, version={number}}}."
                );
                Err(ApiError::new(42206, what))
            }
            None => Ok(()),
        }
    }

    /// A subject's own configuration and mode are deleted with its last version.
    fn settings_removed(&self, subject: &Subject) -> Vec<Record> {
        let scope = Some(subject.full().to_owned());
        let mut records = Vec::new();
        if self.modes.contains_key(&scope) {
            records.push(Record { key: Key::Mode(scope.clone()), value: None });
        }
        if self.settings.contains_key(&scope) {
            records.push(Record { key: Key::Config(scope), value: None });
        }
        records
    }

    /// `DELETE /subjects/SUBJECT`.
    pub(super) fn delete_subject(&self, subject: &str, request: &Request<'_>) -> Result<Decision, ApiError> {
        let subject = Subject::new(subject);
        let name = subject.full();
        let is_permanent = request.is_set("permanent");
        let Some(all) = self.subjects.get(name) else { return Err(ApiError::no_subject(name)) };
        let is_alive = all.values().any(|version| !version.is_deleted);
        if !is_permanent && !is_alive {
            let what = format!("Subject '{name}' was soft deleted. Set permanent=true to delete permanently");
            return Err(ApiError::new(40404, what));
        }
        if is_permanent && is_alive {
            let what = format!("Subject '{name}' was not deleted first before being permanently deleted");
            return Err(ApiError::new(40405, what));
        }
        let numbers: Vec<i32> = self.versions(&subject, is_permanent).map(|(number, _)| number).collect();
        self.check_removable(&subject, &numbers)?;
        let records = if is_permanent {
            let key = |version: &i32| Key::Schema { subject: name.to_owned(), version: *version };
            numbers.iter().map(|version| Record { key: key(version), value: None }).collect()
        } else {
            let value = json!({ "subject": name, "version": numbers.last() });
            let record = Record { key: Key::DeleteSubject(name.to_owned()), value: Some(value) };
            [vec![record], self.settings_removed(&subject)].concat()
        };
        Ok(Decision { records, answer: json!(numbers) })
    }

    /// `DELETE /subjects/SUBJECT/versions/VERSION`.
    pub(super) fn delete_version(
        &self,
        subject: &str,
        version: &str,
        request: &Request<'_>,
    ) -> Result<Decision, ApiError> {
        let subject = Subject::new(subject);
        let name = subject.full();
        let is_permanent = request.is_set("permanent");
        let wanted = super::read::version_number(version)?;
        let found = match wanted {
            -1 => self.versions(&subject, false).next_back(),
            wanted => self.versions(&subject, true).find(|(number, _)| *number == wanted),
        };
        let is_known = self.subjects.contains_key(name);
        let (number, found) = found.ok_or_else(|| {
            if is_known { ApiError::no_version(wanted) } else { ApiError::no_subject(name) }
        })?;
        if !is_permanent && found.is_deleted {
            let what = format!(
                "Subject '{name}' Version {version} was soft deleted. Set permanent=true to delete permanently"
            );
            return Err(ApiError::new(40406, what));
        }
        if is_permanent && !found.is_deleted {
            let what = format!(
                "Subject '{name}' Version {version} was not deleted first before being permanently deleted"
            );
            return Err(ApiError::new(40407, what));
        }
        self.check_removable(&subject, &[number])?;
        let key = Key::Schema { subject: name.to_owned(), version: number };
        let value = (!is_permanent).then(|| deleted(name, number, found));
        let mut records = vec![Record { key, value }];
        if !is_permanent && self.versions(&subject, false).count() == 1 {
            records.extend(self.settings_removed(&subject));
        }
        Ok(Decision { records, answer: json!(number) })
    }

    /// `DELETE /contexts/CONTEXT`: one without subjects.
    pub(super) fn delete_context(&self, context: &str) -> Result<Decision, ApiError> {
        let context = format!(".{}", context.trim_matches(':').trim_start_matches('.'));
        if !self.contexts.contains(&context) {
            return Err(ApiError::new(404, format!("Context '{context}' not found.")));
        }
        let beginning = format!(":{context}:");
        if self.subjects.keys().any(|subject| subject.starts_with(&beginning)) {
            return Err(ApiError::new(42211, format!("The specified context '{context}' is not empty.")));
        }
        Ok(Decision {
            records: vec![Record { key: Key::Context(context), value: None }],
            answer: Value::Null,
        })
    }
}

fn deleted(subject: &str, number: i32, version: &Version) -> Value {
    let mut value = Map::new();
    for (key, part) in [("subject", json!(subject)), ("version", json!(number)), ("id", json!(version.id))] {
        value.insert(key.to_owned(), part);
    }
    if version.schema.guid != version.schema.guid() {
        value.insert("guid".into(), json!(crate::prefix::guid_text(version.schema.guid)));
    }
    version.schema.add_to(&mut value);
    value.insert("deleted".into(), json!(true));
    value.into()
}

//! Deletion in two steps: a soft one, after which records can still be read by the id, and a permanent one.
//!
//! Some clients compare the messages of these errors, so they are spelled exactly as in Confluent's registry.

use serde_json::{Value, json};

use super::records::schema_record;
use super::requests::{Decision, Request};
use super::{ApiError, Key, Record, State, Subject};

impl State {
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
            let what = format!("Subject '{name}' was soft deleted.Set permanent=true to delete permanently");
            return Err(ApiError::new(40404, what));
        }
        if is_permanent && is_alive {
            let what = format!("Subject '{name}' was not deleted first before being permanently deleted");
            return Err(ApiError::new(40405, what));
        }
        let numbers: Vec<i32> = self.versions(&subject, is_permanent).map(|(number, _)| number).collect();
        self.check_writable(&subject)?;
        self.check_unreferenced(is_permanent, |other, _| other == name)?;
        let records = if is_permanent {
            // Newest first, so that no version is left without one that it refers to.
            numbers.iter().rev().map(|number| Record::version_tombstone(name, *number)).collect()
        } else {
            let value = json!({ "subject": name, "version": numbers.last() });
            let record = Record { key: Key::DeleteSubject(name.to_owned()), value: Some(value) };
            [vec![record], self.settings_removed(&subject)].concat()
        };
        Ok(Decision { records, response: json!(numbers) })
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
        let requested = super::read::version_number(version)?;
        let found = match requested {
            -1 => self.versions(&subject, false).next_back(),
            requested => self.versions(&subject, true).find(|(number, _)| *number == requested),
        };
        let is_known = self.subjects.contains_key(name);
        let (number, found) = found.ok_or_else(|| {
            if is_known { ApiError::no_version(requested) } else { ApiError::no_subject(name) }
        })?;
        if !is_permanent && found.is_deleted {
            let what = format!(
                "Subject '{name}' Version {version} was soft deleted.Set permanent=true to delete permanently"
            );
            return Err(ApiError::new(40406, what));
        }
        if is_permanent && !found.is_deleted {
            let what = format!(
                "Subject '{name}' Version {version} was not deleted first before being permanently deleted"
            );
            return Err(ApiError::new(40407, what));
        }
        self.check_writable(&subject)?;
        self.check_unreferenced(is_permanent, |other, at| (other, at) == (name, number))?;
        let mut records = vec![match self.entry(subject.context(), found.id) {
            Some(entry) if !is_permanent => {
                schema_record(name, number, found.id, &entry.schema, &entry.former_guids, true)
            }
            _ => Record::version_tombstone(name, number),
        }];
        if !is_permanent && self.versions(&subject, false).count() == 1 {
            records.extend(self.settings_removed(&subject));
        }
        Ok(Decision { records, response: json!(number) })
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
            response: Value::Null,
        })
    }
}

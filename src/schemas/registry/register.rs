//! Registration: whether a schema becomes a new version of a subject, and with which id.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::lookup::Search;
use super::records::schema_record;
use super::requests::{Decision, Request};
use super::settings::Settings;
use super::state::Version;
use super::stored::{SchemaEntry, integer};
use super::submission::{Candidate, RequestedVersion};
use super::{ApiError, Key, Record, State, Stored, Subject, metadata};
use crate::prefix::guid_text;
use crate::{Kind, protobuf};

/// What a client asks to register.
pub(super) struct Registration {
    pub(super) schema: Stored,
    /// Set when a schema is imported from another registry.
    pub(super) id: Option<i32>,
    pub(super) version: RequestedVersion,
    /// Whether the registry has changed the text, so that no version can have it as it was sent.
    pub(super) is_edited: bool,
}

/// The subject of a registration, with all that decides it.
struct Target<'a> {
    state: &'a State,
    subject: &'a Subject,
    settings: Settings,
    is_import: bool,
    /// The versions that are not deleted, newest first.
    earlier: Vec<(i32, &'a Version)>,
    request: &'a Request<'a>,
}

impl State {
    /// `POST /subjects/SUBJECT/versions`.
    pub(super) fn register(&self, subject: &str, request: &Request<'_>) -> Result<Decision, ApiError> {
        let subject = Subject::valid(subject)?;
        let body = request.object()?;
        let is_import = self.mode_of(&subject).is_import();
        let mut registration = Registration {
            schema: Stored::of_request(&body)?,
            // Some clients send 0 for no id.
            id: body.get("id").and_then(integer).filter(|id| *id > 0 || *id == 0 && is_import),
            version: RequestedVersion::read(body.get("version")),
            is_edited: false,
        };
        if let Some(before) =
            self.latest_schema(&subject).filter(|_| registration.schema.is_empty() && !is_import)
        {
            let Stored { kind, text, references, groups, .. } = before.clone();
            registration.schema = Stored { kind, text, references, groups, ..registration.schema };
            registration.is_edited = true;
        }
        self.tag_registration(&subject, &body, &mut registration)?;
        let mut decision = self.add_version(&subject, &registration, request)?;
        // confluent-kafka caches the text of the response, and its deserializer then takes that for a descriptor.
        if registration.schema.kind == Kind::Protobuf
            && protobuf::is_descriptor(&registration.schema.text)
            && let Some(response) = decision.response.as_object_mut()
        {
            response.shift_remove("schema");
        }
        Ok(decision)
    }

    pub(super) fn add_version(
        &self,
        subject: &Subject,
        registration: &Registration,
        request: &Request<'_>,
    ) -> Result<Decision, ApiError> {
        let target = Target {
            state: self,
            subject,
            settings: self.settings_of(subject),
            is_import: self.mode_of(subject).is_import(),
            earlier: self.versions(subject, false).rev().collect(),
            request,
        };
        target.decide(registration)
    }
}

impl<'a> Target<'a> {
    fn decide(&self, registration: &Registration) -> Result<Decision, ApiError> {
        let is_normalized = self.settings.normalizes(self.request);
        let read =
            |is_new| self.state.candidate(self.subject, registration.schema.clone(), is_normalized, is_new);
        let is_validated =
            registration.id.is_none() && self.settings.flag("validateNewSchemas") != Some(false);
        // A schema that the subject has is found in any mode, and even if it would be rejected as a new one.
        let (mut candidate, rejection) = match (self.check_mode(registration.id), read(is_validated)) {
            (mode, Ok(candidate)) => (candidate, mode.err()),
            (mode, Err(invalid)) => {
                let rejection = mode.err().unwrap_or(invalid);
                let is_worth_reading = is_validated && !self.earlier.is_empty();
                match is_worth_reading.then(|| read(false)) {
                    Some(Ok(candidate)) => (candidate, Some(rejection)),
                    _ => return Err(rejection),
                }
            }
        };
        let is_as_sent =
            !registration.is_edited && (self.is_import || !self.settings.has_defaults_or_overrides());
        let mut found = if is_as_sent { self.existing(registration, &candidate) } else { None };
        if found.is_none() && !self.is_import {
            self.complete(&mut candidate.schema, registration.version)?;
            found = self.existing(registration, &candidate);
        }
        match (found, rejection) {
            (Some((number, version)), _) => Ok(self.response(number, version.id, &version.schema)?.into()),
            (None, Some(rejection)) => Err(rejection),
            (None, None) => self.create(registration, candidate),
        }
    }

    fn check_mode(&self, id: Option<i32>) -> Result<(), ApiError> {
        self.state.check_writable(self.subject)?;
        let needed = match id {
            Some(_) if !self.is_import => "import",
            None if self.is_import => "read-write",
            _ => return Ok(()),
        };
        Err(ApiError::not_permitted(format!("Subject {} is not in {needed} mode", self.subject.full())))
    }

    fn next_number(&self) -> Result<i32, ApiError> {
        after(self.state.versions(self.subject, true).next_back().map_or(0, |(last, _)| last), "version")
    }

    fn complete(&self, schema: &mut Stored, requested: RequestedVersion) -> Result<(), ApiError> {
        schema.complete(self.state.latest_schema(self.subject), &self.settings);
        let next = self.next_number();
        let is_versioned = match requested {
            RequestedVersion::Any => metadata::version(schema.metadata.as_ref()).is_some(),
            RequestedVersion::Latest => true,
            RequestedVersion::Number(number) => next == Ok(number),
        };
        if is_versioned {
            schema.metadata = Some(metadata::with_version(schema.metadata.take(), next?));
        }
        Ok(())
    }

    /// The version that makes the registration unnecessary.
    fn existing(&self, registration: &Registration, candidate: &Candidate) -> Option<(i32, &'a Version)> {
        let search = Search::new(self.state, self.subject, candidate);
        let considered = if registration.version == RequestedVersion::Latest { 1 } else { usize::MAX };
        let versions = self.earlier.iter().take(considered).copied();
        let mut versions: Vec<_> =
            versions.filter(|(_, it)| registration.id.is_none_or(|id| id == it.id)).collect();
        let RequestedVersion::Number(requested) = registration.version else {
            return search.among(&versions);
        };
        if registration.id.is_some() {
            versions.retain(|(number, _)| *number == requested);
            return search.among(&versions);
        }
        // A number other than the next one repeats a request, unless numbers have told versions of this text apart.
        let found = search.among(&versions).filter(|_| self.next_number() != Ok(requested))?;
        let is_only = || self.earlier.iter().filter(|(_, it)| search.has_text(&it.schema)).count() == 1;
        (metadata::version(found.1.schema.metadata.as_ref()).is_none() || is_only()).then_some(found)
    }

    fn create(&self, registration: &Registration, candidate: Candidate) -> Result<Decision, ApiError> {
        let state = self.state;
        let subject = self.subject;
        let number = match registration.version {
            RequestedVersion::Number(number) if self.is_import => number,
            RequestedVersion::Number(number) if self.next_number() != Ok(number) => {
                return Err(ApiError::invalid_schema("the version is not one more than the last one"));
            }
            _ => self.next_number()?,
        };
        if !self.is_import {
            self.check_compatible(&candidate)?;
        }
        state.check_not_shadowing(subject)?;
        let id = self.id_for(registration.id, &candidate)?;
        self.check_replaceable(number, id)?;
        // An id keeps the text with which it was first registered.
        let new = SchemaEntry::new(candidate.schema);
        let known = state.entry(subject.context(), id);
        let (schema, former_guids) = known.map_or((&new, &[][..]), |it| (&*it.schema, &it.former_guids[..]));
        let mut records: Vec<_> = self.context_record().into_iter().collect();
        records.push(schema_record(subject.full(), number, id, schema, former_guids, false));
        records.extend(self.tombstones(number, id));
        Ok(Decision { response: self.response(number, id, schema)?, records })
    }

    fn check_compatible(&self, candidate: &Candidate) -> Result<(), ApiError> {
        let found = self.state.incompatibilities(self.subject, candidate, &self.earlier, &self.settings)?;
        if found.is_empty() {
            return Ok(());
        }
        let name = self.subject.full();
        let details = found.join(", ");
        let what = "Schema being registered is incompatible with an earlier schema";
        Err(ApiError::new(409, format!("{what} for subject \"{name}\", details: [{details}]")))
    }

    /// An id can never be reassigned to another schema.
    fn id_for(&self, imported: Option<i32>, candidate: &Candidate) -> Result<i32, ApiError> {
        let search = Search::new(self.state, self.subject, candidate);
        let Some(ids) = self.state.ids.get(self.subject.context()) else { return Ok(imported.unwrap_or(1)) };
        if let Some(id) = imported {
            if ids.by_id.get(&id).is_some_and(|other| !search.is_stored_as(&other.schema)) {
                return Err(ApiError::not_permitted(format!(
                    "Overwrite new schema with id {id} is not permitted."
                )));
            }
            return Ok(id);
        }
        let same =
            ids.with_guid(candidate.schema.guid()).find(|(_, it)| it.schema.stands_for(&candidate.schema));
        let deleted = || {
            let mut all = self.state.versions(self.subject, true).rev().map(|(_, version)| version);
            all.find(|it| it.is_deleted && it.schema.is_legacy && search.is_stored_as(&it.schema))
        };
        same.map(|(id, _)| id).or_else(|| Some(deleted()?.id)).map_or_else(|| after(ids.last, "id"), Ok)
    }

    /// An import may replace only a deleted version that nothing refers to.
    fn check_replaceable(&self, number: i32, id: i32) -> Result<(), ApiError> {
        let name = self.subject.full();
        match self.state.version(self.subject, number).filter(|other| other.id != id) {
            None => Ok(()),
            Some(other) if other.is_deleted => {
                self.state.check_unreferenced(true, |subject, at| (subject, at) == (name, number))
            }
            Some(other) => {
                let what = format!(
                    "Version {number} of subject {name} has id {}, not {id}; delete it first",
                    other.id
                );
                Err(ApiError::new(42207, what))
            }
        }
    }

    fn context_record(&self) -> Option<Record> {
        let context = self.subject.context().trim_matches(':');
        (!context.is_empty() && !self.state.contexts.contains(context)).then(|| Record {
            key: Key::Context(context.to_owned()),
            value: Some(json!({ "tenant": "default", "context": context })),
        })
    }

    /// The id is in use again, so the deleted versions that kept it readable go, unless a schema refers to them.
    fn tombstones(&self, number: i32, id: i32) -> Vec<Record> {
        let all = self.state.versions(self.subject, true);
        let same = all.filter(|(at, version)| version.is_deleted && version.id == id && *at < number);
        let mut numbers: BTreeSet<_> = same.map(|(at, _)| at).collect();
        if !numbers.is_empty() {
            for referrer in self.state.referrers().filter(|it| it.subject == *self.subject) {
                numbers.remove(&referrer.number);
            }
        }
        numbers.into_iter().map(|at| Record::version_tombstone(self.subject.full(), at)).collect()
    }

    fn response(&self, number: i32, id: i32, schema: &SchemaEntry) -> Result<Value, ApiError> {
        let mut response = Map::new();
        response.insert("id".into(), json!(id));
        response.insert("version".into(), json!(number));
        response.insert("guid".into(), json!(guid_text(schema.guid)));
        self.state.add_schema(&mut response, self.subject.context(), schema, self.request)?;
        Ok(response.into())
    }
}

/// The next id or version; an import may have taken the last one.
fn after(last: i32, what: &str) -> Result<i32, ApiError> {
    last.checked_add(1).ok_or_else(|| ApiError::not_permitted(format!("There is no {what} after {last}")))
}

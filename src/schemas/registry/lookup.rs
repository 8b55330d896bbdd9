//! Finds the version of a subject that has a schema, also where the client spells it differently.

use std::cell::OnceCell;

use klamm_types::Uuid;
use md5::{Digest as _, Md5};

use super::read::Place;
use super::requests::{Decision, Request};
use super::state::{SchemaEntry, Version};
use super::submission::Candidate;
use super::{ApiError, State, Stored, Subject, metadata};
use crate::parsed::Parsed;

/// Equal for texts that mean the same. For Avro that covers the order of properties, and types that are written out
/// instead of referenced.
fn fingerprint(parsed: &Parsed, text: impl FnOnce() -> String) -> Uuid {
    Uuid(Md5::digest(parsed.written_out().unwrap_or_else(text)).into())
}

/// Compares one candidate with the versions of a subject.
pub(super) struct Search<'a> {
    state: &'a State,
    subject: &'a Subject,
    candidate: &'a Candidate,
    fingerprint: OnceCell<Uuid>,
}

impl<'a> Search<'a> {
    pub(super) fn new(state: &'a State, subject: &'a Subject, candidate: &'a Candidate) -> Self {
        Self { state, subject, candidate, fingerprint: OnceCell::new() }
    }

    /// Whether a client that sends the candidate means this version. It may omit the references.
    pub(super) fn matches(&self, number: i32, version: &Version) -> bool {
        let (asked, stored) = (&self.candidate.schema, &version.schema);
        (asked.references.is_empty() || asked.references == stored.references)
            && metadata::is_same(asked.rule_set.as_ref(), stored.rule_set.as_ref())
            && metadata::finds(asked.metadata.as_ref(), stored.metadata.as_ref(), number)
            && self.has_text(stored)
    }

    /// Whether the candidate and `stored` differ at most in how a registry has printed the text.
    pub(super) fn is_stored_as(&self, stored: &SchemaEntry) -> bool {
        let asked = &self.candidate.schema;
        asked.references == stored.references && asked.has_contract_of(stored) && self.has_text(stored)
    }

    fn has_text(&self, stored: &SchemaEntry) -> bool {
        let Candidate { schema, parsed, .. } = self.candidate;
        if schema.kind != stored.kind {
            return false;
        }
        if (&schema.text, &schema.references) == (&stored.text, &stored.references) {
            return true;
        }
        let parse = || self.state.parse(self.subject.context(), stored, false).ok();
        let own = self.fingerprint.get_or_init(|| fingerprint(parsed, || schema.text.clone()));
        let other = stored.fingerprint.get().or_else(|| {
            let parsed = parse()?;
            Some(stored.fingerprint.get_or_init(|| fingerprint(&parsed, || parsed.canonical())))
        });
        other == Some(own)
    }

    /// The newest of `versions` that has exactly the candidate, or else the newest that matches it.
    pub(super) fn among<'v>(&self, versions: &[(i32, &'v Version)]) -> Option<(i32, &'v Version)> {
        let exact = versions.iter().find(|(_, version)| version.schema.is_same(&self.candidate.schema));
        exact.or_else(|| versions.iter().find(|(number, version)| self.matches(*number, version))).copied()
    }
}

impl State {
    /// `POST /subjects/SUBJECT`: the version that has the schema.
    pub(super) fn look_up(&self, subject: &str, request: &Request<'_>) -> Result<Decision, ApiError> {
        let subject = Subject::new(subject);
        let asked = Stored::of_request(&request.object()?)?;
        let mut refusal = None;
        for within in self.searched_subjects(&subject).filter(|_| !asked.is_empty()) {
            match self.look_up_in(&within, &asked, request) {
                Ok(Some((number, version))) => {
                    return Ok(self.describe(&Place { subject: within, number, version }, request)?.into());
                }
                Err(error) if within == subject => refusal = Some(error),
                _ => {}
            }
        }
        Err(match self.versions(&subject, request.is_set("deleted")).next() {
            Some(_) => refusal.unwrap_or_else(ApiError::no_schema),
            None => ApiError::no_subject(subject.full()),
        })
    }

    /// If the schema is not found as it is, it is tried with the metadata and rules that registering it would add.
    fn look_up_in(
        &self,
        subject: &Subject,
        asked: &Stored,
        request: &Request<'_>,
    ) -> Result<Option<(i32, &Version)>, ApiError> {
        let versions: Vec<_> = self.versions(subject, request.is_set("deleted")).rev().collect();
        if versions.is_empty() {
            return Ok(None);
        }
        let settings = self.settings_of(subject);
        let mut candidate = self.candidate(subject, asked.clone(), settings.normalizes(request), false)?;
        Ok(Search::new(self, subject, &candidate).among(&versions).or_else(|| {
            candidate.schema.complete(self.latest_schema(subject), &settings);
            Search::new(self, subject, &candidate).among(&versions)
        }))
    }
}

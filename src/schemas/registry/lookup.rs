//! Finds the version of a subject that has a schema, also where the client spells it differently.

use std::cell::OnceCell;

use super::read::FoundVersion;
use super::requests::{Decision, Request};
use super::state::Version;
use super::stored::{Fingerprint, SchemaEntry};
use super::submission::Candidate;
use super::{ApiError, State, Stored, Subject, metadata};

/// Compares one candidate with the versions of a subject.
pub(super) struct Search<'a> {
    state: &'a State,
    subject: &'a Subject,
    candidate: &'a Candidate,
    fingerprint: OnceCell<Fingerprint>,
}

impl<'a> Search<'a> {
    pub(super) fn new(state: &'a State, subject: &'a Subject, candidate: &'a Candidate) -> Self {
        Self { state, subject, candidate, fingerprint: OnceCell::new() }
    }

    /// Whether a client that sends the candidate means this version. It may omit the references.
    fn matches(&self, number: i32, version: &Version) -> bool {
        let requested = &self.candidate.schema;
        let stored = &version.schema;
        (requested.references.is_empty() || requested.references == stored.references)
            && requested.rule_set == stored.rule_set
            && metadata::finds(requested.metadata.as_ref(), stored.metadata.as_ref(), number)
            && self.has_text(stored)
    }

    /// Whether the candidate and `stored` differ at most in how a registry has printed the text.
    pub(super) fn is_stored_as(&self, stored: &SchemaEntry) -> bool {
        let requested = &self.candidate.schema;
        (&requested.references, &requested.metadata, &requested.rule_set)
            == (&stored.references, &stored.metadata, &stored.rule_set)
            && self.has_text(stored)
    }

    pub(super) fn has_text(&self, stored: &SchemaEntry) -> bool {
        let Candidate { schema, parsed } = self.candidate;
        let has_other_groups =
            schema.groups.as_ref().zip(stored.groups.as_ref()).is_some_and(|(a, b)| a != b);
        if schema.kind != stored.kind || has_other_groups {
            return false;
        }
        if (&schema.text, &schema.references) == (&stored.text, &stored.references) {
            return true;
        }
        let own = self.fingerprint.get_or_init(|| Fingerprint::of(parsed, || schema.text.clone()));
        let other = stored.fingerprint.get().or_else(|| {
            let parsed = self.state.parse(self.subject.context(), stored, false).ok()?;
            Some(stored.fingerprint.get_or_init(|| Fingerprint::of(&parsed, || parsed.canonical())))
        });
        other == Some(own)
    }

    /// The newest of `versions` that has exactly the candidate, or else the newest that matches it.
    pub(super) fn among<'v>(&self, versions: &[(i32, &'v Version)]) -> Option<(i32, &'v Version)> {
        let exact = versions.iter().find(|(_, version)| version.schema.stored == self.candidate.schema);
        exact.or_else(|| versions.iter().find(|(number, version)| self.matches(*number, version))).copied()
    }
}

impl State {
    /// `POST /subjects/SUBJECT`: the version that has the schema.
    pub(super) fn look_up(&self, subject: &str, request: &Request<'_>) -> Result<Decision, ApiError> {
        let subject = Subject::new(subject);
        let requested = Stored::of_request(&request.object()?)?;
        let mut rejection = None;
        for within in self.searched_subjects(&subject).filter(|_| !requested.is_empty()) {
            match self.look_up_in(&within, &requested, request) {
                Ok(Some((number, version))) => {
                    return Ok(self
                        .describe(&FoundVersion { subject: within, number, version }, request)?
                        .into());
                }
                Err(error) if within == subject => rejection = Some(error),
                _ => {}
            }
        }
        Err(match self.versions(&subject, request.is_set("deleted")).next() {
            Some(_) => rejection.unwrap_or_else(ApiError::no_schema),
            None => ApiError::no_subject(subject.full()),
        })
    }

    /// If the schema is not found as it is, it is tried with the metadata and rules that registering it would add.
    fn look_up_in(
        &self,
        subject: &Subject,
        requested: &Stored,
        request: &Request<'_>,
    ) -> Result<Option<(i32, &Version)>, ApiError> {
        let versions: Vec<_> = self.versions(subject, request.is_set("deleted")).rev().collect();
        if versions.is_empty() {
            return Ok(None);
        }
        let settings = self.settings_of(subject);
        let mut candidate =
            self.candidate(subject, requested.clone(), settings.normalizes(request), false)?;
        Ok(Search::new(self, subject, &candidate).among(&versions).or_else(|| {
            candidate.schema.complete(self.latest_schema(subject), &settings);
            Search::new(self, subject, &candidate).among(&versions)
        }))
    }
}

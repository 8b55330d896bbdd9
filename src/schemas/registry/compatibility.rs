//! Checks a new schema against the earlier versions of its subject, at the subject's compatibility level.

use std::collections::{BTreeSet, HashSet};

use serde_json::{Value, json};

use super::requests::{Decision, Request};
use super::settings::Settings;
use super::state::Version;
use super::submission::Candidate;
use super::{ApiError, State, Stored, Subject, metadata};
use crate::difference::{Difference, Sides};
use crate::parsed::Parsed;

const BACKWARD: Sides = Sides { reader: "new", writer: "old" };
const FORWARD: Sides = Sides { reader: "old", writer: "new" };

/// The field names that the metadata reserves.
fn reserved(metadata: Option<&Value>) -> BTreeSet<&str> {
    let list = metadata::property(metadata, "confluent:reserved").unwrap_or_default();
    list.split(',').map(str::trim).filter(|name| !name.is_empty()).collect()
}

/// The conflicts of a schema with reserved names. `before` is the previous version's metadata.
fn conflicts(new: &Candidate, before: Option<&Value>) -> Vec<String> {
    let kept = reserved(new.schema.metadata.as_ref().or(before));
    let before = reserved(before);
    let freed = before.difference(&kept).map(|name| {
        Difference::new("RESERVED_FIELD_REMOVED", format!("The name '{name}' is no longer reserved"))
    });
    let fields: HashSet<_> = new.parsed.field_names().into_iter().collect();
    let used = kept.iter().filter(|name| fields.contains(**name)).map(|name| {
        Difference::new(
            "FIELD_CONFLICTS_WITH_RESERVED_FIELD",
            format!("The name of field '{name}' is reserved"),
        )
    });
    freed.chain(used).map(|difference| difference.to_string()).collect()
}

impl State {
    /// The incompatibilities of `new` with `earlier`, which lists the newest version first.
    pub(super) fn incompatibilities(
        &self,
        subject: &Subject,
        new: &Candidate,
        earlier: &[(i32, &Version)],
        settings: &Settings,
    ) -> Result<Vec<String>, ApiError> {
        let validates_fields = settings.flag("validateFields") == Some(true);
        let mut found = Vec::new();
        if validates_fields {
            new.parsed.check_fields()?;
            found = conflicts(new, earlier.first().and_then(|(_, version)| version.schema.metadata.as_ref()));
        }
        // Only schemas of the same compatibility group are compared.
        let is_in_group = |old: &Stored| {
            settings.text("compatibilityGroup").is_none_or(|name| {
                let [old, new] = [old, &new.schema].map(|it| metadata::property(it.metadata.as_ref(), name));
                old == new
            })
        };
        let level = settings.level();
        let count = if level.is_transitive { usize::MAX } else { usize::from(level.reads || level.is_read) };
        for (number, version) in earlier.iter().filter(|(_, it)| is_in_group(&it.schema)).take(count) {
            let differences = self.differences(subject, &new.parsed, &version.schema, settings);
            if !differences.is_empty() {
                found.extend(differences.iter().map(ToString::to_string));
                found.push(format!("{{oldSchemaVersion: {number}}}"));
                found.push(format!("{{oldSchema: '{}'}}", version.schema.text));
                break;
            }
        }
        if !found.is_empty() {
            let level = settings.level_name();
            found.push(format!("{{validateFields: '{validates_fields}', compatibility: '{level}'}}"));
        }
        Ok(found)
    }

    fn differences(
        &self,
        subject: &Subject,
        new: &Parsed,
        old: &Stored,
        settings: &Settings,
    ) -> Vec<Difference> {
        let old = match self.parse(subject.context(), old, false) {
            Ok(old) => old,
            Err(error) => {
                return vec![Difference::new(
                    "INVALID_SCHEMA",
                    format!("The old schema cannot be read: {error}"),
                )];
            }
        };
        let level = settings.level();
        let pairs = [(level.reads, new, &old, BACKWARD), (level.is_read, &old, new, FORWARD)];
        let pairs = pairs.into_iter().filter(|(is_checked, ..)| *is_checked);
        pairs
            .flat_map(|(_, reader, writer, sides)| reader.differences_under(settings.policy(), writer, sides))
            .collect()
    }

    /// `POST /compatibility/subjects/SUBJECT/versions[/VERSION]`.
    pub(super) fn test_compatibility(
        &self,
        subject: &str,
        version: Option<&str>,
        request: &Request<'_>,
    ) -> Result<Decision, ApiError> {
        let subject = Subject::new(subject);
        let settings = self.settings_of(&subject);
        let mut all = self.versions(&subject, false).rev();
        let earlier: Vec<_> = match version.map(super::read::version_number).transpose()? {
            None => all.collect(),
            Some(-1) => all.take(1).collect(),
            Some(number) => {
                vec![all.find(|(at, _)| *at == number).ok_or_else(|| ApiError::no_version(number))?]
            }
        };
        let requested = Stored::of_request(&request.object()?)?;
        let is_validated = settings.flag("validateNewSchemas") != Some(false);
        let found = self
            .candidate(&subject, requested, settings.normalizes(request), is_validated)
            .and_then(|new| self.incompatibilities(&subject, &new, &earlier, &settings));
        if !request.is_set("verbose") {
            return Ok(json!({ "is_compatible": found?.is_empty() }).into());
        }
        let messages = found.unwrap_or_else(|invalid| vec![invalid.message]);
        Ok(json!({ "is_compatible": messages.is_empty(), "messages": messages }).into())
    }
}

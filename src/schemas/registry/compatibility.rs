//! Checks a new schema against the earlier versions of its subject, at the subject's compatibility level.

use serde_json::{Value, json};

use super::register::SubmittedSchema;
use super::requests::{Decision, Request};
use super::settings::Settings;
use super::state::{State, Version};
use super::{ApiError, Subject, contracts};
use crate::difference::Sides;
use crate::parsed::Parsed;

const BACKWARD: Sides = Sides { reader: "new", writer: "old" };
const FORWARD: Sides = Sides { reader: "old", writer: "new" };

impl State {
    /// The incompatibilities of `new` with `earlier`, which lists the newest version first.
    pub(super) fn incompatibilities(
        &self,
        subject: &Subject,
        (new, metadata): (&Parsed, Option<&Value>),
        earlier: &[(i32, &Version)],
        settings: &Settings,
    ) -> Vec<String> {
        let before = earlier.first().and_then(|(_, version)| version.schema.metadata.as_ref());
        let is_validating = settings.part("validateFields") == Some(&Value::Bool(true));
        let conflicts = if is_validating { contracts::conflicts(new, metadata, before) } else { Vec::new() };
        let level = settings.level();
        if !conflicts.is_empty() || !level.reads && !level.is_read {
            return conflicts;
        }
        // Only schemas of the same compatibility group are compared.
        let group = |metadata: Option<&Value>| {
            let group = settings.compatibility_group()?;
            metadata?.get("properties")?.get(group).cloned()
        };
        let is_meant =
            |(_, version): &&(i32, &Version)| group(version.schema.metadata.as_ref()) == group(metadata);
        let count = if level.is_transitive { usize::MAX } else { 1 };
        for (number, version) in earlier.iter().filter(is_meant).take(count) {
            let mut found = Vec::new();
            match self.parse(subject.context(), &version.schema, false) {
                Ok(old) => {
                    if level.reads {
                        found.extend(new.differences(&old, BACKWARD).iter().map(ToString::to_string));
                    }
                    if level.is_read {
                        found.extend(old.differences(new, FORWARD).iter().map(ToString::to_string));
                    }
                }
                Err(error) => found.push(format!(
                    "{{errorType:\"INVALID_SCHEMA\", description:\"The old schema cannot be read: {error}\"}}"
                )),
            }
            if !found.is_empty() {
                found.push(format!("{{oldSchemaVersion: {number}}}"));
                found.push(format!("{{oldSchema: '{}'}}", version.schema.text));
                found.push(format!("{{compatibility: '{}'}}", settings.level_name()));
                return found;
            }
        }
        Vec::new()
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
        let earlier: Vec<_> = match version.map(super::read::version_number).transpose()? {
            None => self.versions(&subject, false).rev().collect(),
            Some(-1) => self.versions(&subject, false).next_back().into_iter().collect(),
            Some(number) => {
                let found = self.versions(&subject, false).find(|(at, _)| *at == number);
                let is_known = self.subjects.contains_key(subject.full());
                vec![found.ok_or_else(|| {
                    if is_known { ApiError::no_version(number) } else { ApiError::no_subject(subject.full()) }
                })?]
            }
        };
        let asked = SubmittedSchema::read(request)?;
        let is_normal = request.is_set("normalize") || settings.is_normalizing();
        let (stored, parsed) = self.canonical(&subject, asked, is_normal, true)?;
        let incompatibilities =
            self.incompatibilities(&subject, (&parsed, stored.metadata.as_ref()), &earlier, &settings);
        let mut answer = json!({ "is_compatible": incompatibilities.is_empty() });
        if request.is_set("verbose") {
            answer["messages"] = json!(incompatibilities);
        }
        Ok(answer.into())
    }
}

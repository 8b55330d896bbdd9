//! A schema as a client sends it, to be registered, looked up or checked.

use klamm_types::Order as _;
use serde_json::{Map, Value};

use super::settings::Settings;
use super::stored::integer;
use super::{ApiError, Reference, State, Stored, Subject, metadata, rules};
use crate::Kind;
use crate::parsed::Parsed;

/// The version that a registration asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestedVersion {
    /// Any version that has the schema.
    Any,
    /// The schema becomes the latest version, even if an earlier one has it.
    Latest,
    Number(i32),
}

impl RequestedVersion {
    pub(super) fn read(value: Option<&Value>) -> Self {
        match value.and_then(integer) {
            Some(-1) => Self::Latest,
            Some(number @ 1..) => Self::Number(number),
            _ => Self::Any,
        }
    }
}

/// The member of a request, unless it is null.
pub(super) fn member<'a>(body: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    body.get(name).filter(|value| !value.is_null())
}

impl Stored {
    pub(super) fn of_request(body: &Map<String, Value>) -> Result<Self, ApiError> {
        let must_be =
            |key: &str, what: &str| ApiError::invalid_schema(format_args!("{key:?} must be {what}"));
        let text = |key: &str| {
            member(body, key).map_or(Some(""), Value::as_str).ok_or_else(|| must_be(key, "a string"))
        };
        let kind = match text("schemaType")? {
            "" => Kind::Avro,
            name => Kind::of_name(name)
                .ok_or_else(|| ApiError::invalid_schema(format_args!("there is no schema type {name:?}")))?,
        };
        let references = match member(body, "references") {
            None => Vec::new(),
            Some(list) => {
                list.as_array().and_then(|list| list.iter().map(Reference::read).collect()).ok_or_else(
                    || must_be("references", "a list of objects with a name, a subject and a version"),
                )?
            }
        };
        let metadata = member(body, "metadata").cloned();
        let rule_set = member(body, "ruleSet").cloned();
        metadata.iter().try_for_each(metadata::check)?;
        rule_set.iter().try_for_each(rules::check)?;
        let text = text("schema")?.to_owned();
        Ok(Self { kind, text, references, metadata, rule_set, groups: None }.with_canonical_contract())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.text.trim().is_empty()
    }

    /// Takes the metadata and rules that it lacks from the previous version, and applies the configured defaults and
    /// overrides.
    pub(super) fn complete(&mut self, before: Option<&Self>, settings: &Settings) {
        let layered = |own: Option<Value>, [default, over]: [&str; 2], merged: fn(Value, &Value) -> Value| {
            let layers = [settings.get(default), own.as_ref(), settings.get(over)].into_iter().flatten();
            layers.fold(None, |all: Option<Value>, layer| Some(merged(all.unwrap_or_default(), layer)))
        };
        let own = self.metadata.take().or_else(|| before?.metadata.clone());
        self.metadata = layered(own, ["defaultMetadata", "overrideMetadata"], metadata::merged);
        let own = self.rule_set.take().or_else(|| before?.rule_set.clone());
        self.rule_set = layered(own, ["defaultRuleSet", "overrideRuleSet"], rules::merged);
    }
}

/// A submitted schema in the form in which it would be stored.
pub(super) struct Candidate {
    pub(super) schema: Stored,
    /// Of the text as it was sent.
    pub(super) parsed: Parsed,
}

impl State {
    pub(super) fn candidate(
        &self,
        subject: &Subject,
        mut schema: Stored,
        is_normalized: bool,
        is_new: bool,
    ) -> Result<Candidate, ApiError> {
        if schema.is_empty() {
            return Err(ApiError::new(42201, "Empty schema"));
        }
        for reference in schema.references.iter_mut().filter(|reference| reference.version == -1) {
            let newest = self.versions(&self.referred(subject.context(), reference), false).next_back();
            reference.version = newest.map_or(-1, |(number, _)| number);
        }
        let parsed = self.parse(subject.context(), &schema, is_new)?;
        schema.text = if is_normalized { parsed.normalized() } else { parsed.canonical() };
        if let Parsed::Protobuf(document) = &parsed {
            schema.groups = schema.groups.or_else(|| document.groups(is_normalized));
        }
        if is_normalized {
            schema.references.order_by(|one, other| one.name.cmp(&other.name));
            schema.references.dedup();
        }
        Ok(Candidate { schema, parsed })
    }
}

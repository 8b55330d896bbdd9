//! Registration and lookup of schemas.

use klamm_types::Uuid;
use serde_json::{Map, Value, json};

use super::requests::{Decision, Request};
use super::settings::Settings;
use super::state::{Reference, SchemaEntry, State, Stored, Version};
use super::{ApiError, Key, Record, Subject};
use crate::Kind;
use crate::parsed::Parsed;
use crate::prefix::guid_text;

/// A schema as a client sends it.
pub(super) struct SubmittedSchema {
    schema: Stored,
    /// Set when a schema is imported from another registry.
    id: Option<i32>,
    version: Option<i32>,
}

impl SubmittedSchema {
    pub(super) fn read(request: &Request<'_>) -> Result<Self, ApiError> {
        let body = request.object()?;
        let text = |key: &str| body.get(key).and_then(Value::as_str);
        for (key, what) in [("schema", "a string"), ("schemaType", "a string"), ("references", "a list")] {
            let is_such = |value: &Value| {
                value.is_null() || if what == "a list" { value.is_array() } else { value.is_string() }
            };
            if !body.get(key).is_none_or(is_such) {
                return Err(ApiError::invalid_schema(format_args!("{key:?} must be {what}")));
            }
        }
        let number = |key: &str| {
            let number = body.get(key).and_then(Value::as_i64).filter(|number| *number > 0)?;
            i32::try_from(number).ok()
        };
        let kind = match text("schemaType") {
            None | Some("") => Kind::Avro,
            Some(name) => Kind::of_name(name)
                .ok_or_else(|| ApiError::invalid_schema(format_args!("there is no schema type {name:?}")))?,
        };
        let references = body.get("references").and_then(Value::as_array).into_iter().flatten();
        let read = |value: &Value| {
            let what = "a reference has a name, a subject and a version";
            Reference::read(value).ok_or_else(|| ApiError::invalid_schema(what))
        };
        let part = |key: &str| body.get(key).filter(|part| !part.is_null()).cloned();
        body.get("ruleSet").map(super::contracts::check_rules).transpose()?;
        Ok(Self {
            schema: Stored {
                kind,
                text: text("schema").unwrap_or_default().to_owned(),
                references: references.map(read).collect::<Result<_, _>>()?,
                metadata: part("metadata"),
                rule_set: part("ruleSet"),
            },
            id: number("id"),
            version: number("version"),
        })
    }
}

impl State {
    /// The schema in the form in which it is stored.
    pub(super) fn canonical(
        &self,
        subject: &Subject,
        asked: SubmittedSchema,
        is_normal: bool,
        is_new: bool,
    ) -> Result<(Stored, Parsed), ApiError> {
        let mut schema = asked.schema;
        if schema.text.trim().is_empty() {
            return Err(ApiError::new(42201, "Empty schema"));
        }
        for reference in schema.references.iter_mut().filter(|reference| reference.version == -1) {
            let newest = self.versions(&self.referred(subject.context(), reference), false).next_back();
            reference.version = newest.map_or(-1, |(number, _)| number);
        }
        let parsed = self.parse(subject.context(), &schema, is_new)?;
        schema.text = if is_normal { parsed.normalized() } else { parsed.canonical() };
        if is_normal {
            schema.references.sort_by(|one, other| one.name.cmp(&other.name));
            schema.references.dedup();
        }
        Ok((schema, parsed))
    }

    fn known_id(&self, subject: &Subject, schema: &Stored) -> Option<i32> {
        let guid = schema.guid();
        let versions = || self.versions(subject, true).rev().map(|(_, version)| version);
        let anywhere = self.ids.get(subject.context())?.by_guid.get(&guid).copied();
        if versions().any(|version| Some(version.id) == anywhere) {
            return anywhere;
        }
        let is_same = |version: &&Version| self.canonical_guid(subject, &version.schema) == Some(guid);
        versions().find(is_same).map(|version| version.id).or(anywhere)
    }

    /// The GUID that a schema would have, had this registry written it.
    fn canonical_guid(&self, subject: &Subject, schema: &SchemaEntry) -> Option<Uuid> {
        *schema.canonical_guid.get_or_init(|| {
            let text = self.parse(subject.context(), schema, false).ok()?.canonical();
            Some(Stored { text, ..Stored::clone(schema) }.guid())
        })
    }

    fn is_normal(&self, subject: &Subject, request: &Request<'_>) -> bool {
        request.is_set("normalize") || self.settings_of(subject).is_normalizing()
    }

    /// `POST /subjects/SUBJECT`: the version that has the schema.
    pub(super) fn look_up(&self, subject: &str, request: &Request<'_>) -> Result<Decision, ApiError> {
        let subject = Subject::new(subject);
        let with_deleted = request.is_set("deleted");
        if self.versions(&subject, with_deleted).next().is_none() {
            return Err(ApiError::no_subject(subject.full()));
        }
        let asked = SubmittedSchema::read(request)?;
        let (schema, _) = self.canonical(&subject, asked, self.is_normal(&subject, request), false)?;
        let id = self.known_id(&subject, &schema).ok_or_else(ApiError::no_schema)?;
        let found = self.versions(&subject, with_deleted).rev().find(|(_, version)| version.id == id);
        let (number, version) = found.ok_or_else(ApiError::no_schema)?;
        Ok(super::read::entity(subject.full(), number, version).into())
    }

    /// `POST /subjects/SUBJECT/versions`.
    pub(super) fn register(&self, subject: &str, request: &Request<'_>) -> Result<Decision, ApiError> {
        let subject = Subject::valid(subject)?;
        let mut asked = SubmittedSchema::read(request)?;
        let mode = self.mode_of(&subject);
        let name = subject.full();
        let refused = |what: &str| ApiError::not_permitted(format!("Subject {name} is {what} mode"));
        match asked.id {
            _ if mode.is_read_only() => return Err(refused("in read-only")),
            Some(_) if !mode.is_import() => return Err(refused("not in import")),
            None if mode.is_import() => return Err(refused("not in read-write")),
            _ => {}
        }
        let settings = self.settings_of(&subject);
        let earlier: Vec<_> = self.versions(&subject, false).rev().collect();
        if !mode.is_import() {
            complete(&mut asked.schema, earlier.first().map(|(_, version)| *version), &settings);
        }
        let (id, number) = (asked.id, asked.version);
        let is_normal = self.is_normal(&subject, request);
        let (schema, parsed) = self.canonical(&subject, asked, is_normal, id.is_none())?;
        let known = self.known_id(&subject, &schema).filter(|known| id.is_none_or(|id| id == *known));
        if let Some((number, version)) = earlier.iter().find(|(_, version)| Some(version.id) == known) {
            return Ok(answer(*number, version.id, version.schema.guid).into());
        }
        if !mode.is_import() {
            let incompatibilities =
                self.incompatibilities(&subject, (&parsed, schema.metadata.as_ref()), &earlier, &settings);
            if !incompatibilities.is_empty() {
                return Err(ApiError::new(
                    409,
                    format!(
                        "Schema being registered is incompatible with an earlier schema for subject \"{name}\", details: [{}]",
                        incompatibilities.join(", ")
                    ),
                ));
            }
        }
        let last = self.subjects.get(name).and_then(|versions| versions.keys().next_back()).copied();
        let next = after(last.unwrap_or(0), "version")?;
        let number = match number {
            Some(number) if mode.is_import() || number == next => number,
            Some(_) => return Err(ApiError::invalid_schema("the version is not one more than the last one")),
            None => next,
        };
        let id = match (known, id) {
            (Some(id), _) => id,
            (None, Some(id)) => self.check_id(&subject, id, &schema)?,
            (None, None) => after(self.ids.get(subject.context()).map_or(0, |ids| ids.last), "id")?,
        };
        if let Some((_, other)) = earlier.iter().find(|(at, other)| *at == number && other.id != id) {
            let what =
                format!("Version {number} of subject {name} has id {}, not {id}; delete it first", other.id);
            return Err(ApiError::new(42207, what));
        }
        // An id keeps the text with which it was first registered.
        let kept = self.schema(subject.context(), id).filter(|_| known.is_some());
        let (schema, guid) = kept.map_or((&schema, schema.guid()), |kept| (kept, kept.guid));
        Ok(Decision {
            answer: answer(number, id, guid),
            records: self.records(&subject, (number, id), schema),
        })
    }

    /// An id can never be reassigned to another schema.
    fn check_id(&self, subject: &Subject, id: i32, schema: &Stored) -> Result<i32, ApiError> {
        match self.schema(subject.context(), id) {
            Some(other) if other.text != schema.text => {
                Err(ApiError::not_permitted(format!("Overwrite new schema with id {id} is not permitted.")))
            }
            _ => Ok(id),
        }
    }

    fn records(&self, subject: &Subject, (number, id): (i32, i32), schema: &Stored) -> Vec<Record> {
        let mut records = Vec::new();
        let context = subject.context().trim_matches(':');
        if !context.is_empty() && !self.contexts.contains(context) {
            let value = json!({ "tenant": "default", "context": context });
            records.push(Record { key: Key::Context(context.to_owned()), value: Some(value) });
        }
        let key = |version| Key::Schema { subject: subject.full().to_owned(), version };
        let mut value = Map::new();
        for (key, part) in [("subject", json!(subject.full())), ("version", json!(number)), ("id", json!(id))]
        {
            value.insert(key.to_owned(), part);
        }
        schema.add_to(&mut value);
        value.insert("deleted".into(), json!(false));
        records.push(Record { key: key(number), value: Some(value.into()) });
        // The id is in use again, so the deleted versions that kept it readable can be removed.
        let deleted = self.versions(subject, true).filter(|(at, version)| version.is_deleted && *at < number);
        let same = deleted.filter(|(_, version)| version.id == id);
        records.extend(same.map(|(at, _)| Record { key: key(at), value: None }));
        records
    }
}

/// The next id or version; an import may have taken the last one.
fn after(last: i32, what: &str) -> Result<i32, ApiError> {
    last.checked_add(1).ok_or_else(|| ApiError::not_permitted(format!("There is no {what} after {last}")))
}

fn answer(version: i32, id: i32, guid: Uuid) -> Value {
    json!({ "id": id, "version": version, "guid": guid_text(guid) })
}

/// Fills in what a request omits from the previous version, and applies the configured defaults and overrides.
fn complete(schema: &mut Stored, before: Option<&Version>, settings: &Settings) {
    if schema.text.trim().is_empty()
        && let Some(before) = before
    {
        let Stored { kind, text, references, .. } = &**before.schema;
        (schema.kind, schema.text, schema.references) = (*kind, text.clone(), references.clone());
    }
    let before = before.map(|before| &before.schema);
    let own = schema.metadata.take().or_else(|| before?.metadata.clone());
    let parts = [settings.part("defaultMetadata"), own.as_ref(), settings.part("overrideMetadata")];
    schema.metadata = merged(parts, &[]);
    let own = schema.rule_set.take().or_else(|| before?.rule_set.clone());
    let parts = [settings.part("defaultRuleSet"), own.as_ref(), settings.part("overrideRuleSet")];
    schema.rule_set = merged(parts, &["name"]);
}

/// Merges objects; later ones win. Lists are concatenated, and of items with the same `identity` the later one is
/// retained.
fn merged(parts: [Option<&Value>; 3], identity: &[&str]) -> Option<Value> {
    let mut all: Option<Value> = None;
    for part in parts.into_iter().flatten() {
        match &mut all {
            None => all = Some(part.clone()),
            Some(all) => merge(all, part, identity),
        }
    }
    all
}

fn merge(into: &mut Value, from: &Value, identity: &[&str]) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => {
            for (key, value) in from {
                match into.get_mut(key) {
                    Some(before) if !value.is_null() => merge(before, value, identity),
                    Some(_) => {}
                    None => drop(into.insert(key.clone(), value.clone())),
                }
            }
        }
        (Value::Array(into), Value::Array(from)) => {
            let is_same = |one: &Value, other: &Value| {
                one == other
                    || identity.iter().any(|key| one.get(key).is_some() && one.get(key) == other.get(key))
            };
            into.retain(|one| !from.iter().any(|other| is_same(one, other)));
            into.extend(from.iter().cloned());
        }
        (into, from) => *into = from.clone(),
    }
}

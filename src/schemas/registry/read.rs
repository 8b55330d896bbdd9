//! Read-only requests.

use std::collections::HashMap;

use serde_json::{Map, Value, json};

use super::names::has_prefix;
use super::requests::Request;
use super::state::{IdEntry, State, Stored, Version};
use super::{ApiError, Subject, contracts};
use crate::prefix::{guid_of_text, guid_text};

/// A version as clients write it; -1 is the latest.
pub(super) fn version_number(text: &str) -> Result<i32, ApiError> {
    match text {
        "latest" => Ok(-1),
        text => text.parse().ok().filter(|number| *number == -1 || *number > 0).ok_or_else(|| {
            let what = "Allowed values are between [1, 2^31-1] and the string \"latest\"";
            ApiError::new(42202, format!("The specified version '{text}' is not a valid version id. {what}"))
        }),
    }
}

pub(super) fn entity(subject: &str, number: i32, version: &Version) -> Value {
    let mut object = Map::new();
    let guid = guid_text(version.schema.guid);
    for (key, part) in [
        ("subject", json!(subject)),
        ("version", json!(number)),
        ("id", json!(version.id)),
        ("guid", json!(guid)),
    ] {
        object.insert(key.to_owned(), part);
    }
    version.schema.add_to(&mut object);
    if version.is_deleted {
        object.insert("deleted".into(), json!(true));
    }
    object.into()
}

impl State {
    /// `GET /subjects`.
    pub(super) fn list_subjects(&self, request: &Request<'_>) -> Value {
        let prefix = request.subject_prefix();
        let (with_deleted, only_deleted) = (request.is_set("deleted"), request.is_set("deletedOnly"));
        let is_meant = |all: &std::collections::BTreeMap<i32, Version>| {
            let is_deleted = all.values().all(|version| version.is_deleted);
            if only_deleted { is_deleted } else { with_deleted || !is_deleted }
        };
        let found = self.subjects.iter().filter(|(name, all)| has_prefix(name, &prefix) && is_meant(all));
        request.page(found.map(|(name, _)| json!(name)))
    }

    /// `GET /subjects/SUBJECT/versions`.
    pub(super) fn list_versions(&self, subject: &str, request: &Request<'_>) -> Result<Value, ApiError> {
        let subject = Subject::new(subject);
        let (with_deleted, only_deleted) = (request.is_set("deleted"), request.is_set("deletedOnly"));
        if self.versions(&subject, with_deleted || only_deleted).next().is_none() {
            return Err(ApiError::no_subject(subject.full()));
        }
        let all = self.versions(&subject, with_deleted || only_deleted);
        Ok(request
            .page(all.filter(|(_, it)| !only_deleted || it.is_deleted).map(|(number, _)| json!(number))))
    }

    /// Finds a version; an unqualified subject is looked up in all contexts.
    pub(super) fn find_version(
        &self,
        subject: &str,
        version: &str,
        request: &Request<'_>,
    ) -> Result<(Subject, i32, &Version), ApiError> {
        let wanted = version_number(version)?;
        let with_deleted = request.is_set("deleted");
        let subject = Subject::new(subject);
        let others = self.contexts.iter().map(|context| subject.within(&format!(":{context}:")));
        let others = others.filter(|_| subject.context().is_empty());
        for subject in std::iter::once(subject.clone()).chain(others) {
            let mut all = self.versions(&subject, with_deleted && wanted != -1);
            let found =
                if wanted == -1 { all.next_back() } else { all.find(|(number, _)| *number == wanted) };
            if let Some((number, version)) = found {
                return Ok((subject, number, version));
            }
        }
        match self.versions(&subject, with_deleted).next() {
            Some(_) => Err(ApiError::no_version(wanted)),
            None => Err(ApiError::no_subject(subject.full())),
        }
    }

    /// `GET /subjects/SUBJECT/versions/VERSION`.
    pub(super) fn get_version(
        &self,
        subject: &str,
        version: &str,
        request: &Request<'_>,
    ) -> Result<Value, ApiError> {
        let (subject, number, version) = self.find_version(subject, version, request)?;
        let mut entity = entity(subject.full(), number, version);
        entity["schema"] = self.text(subject.context(), &version.schema, request)?;
        Ok(entity)
    }

    /// `GET /subjects/SUBJECT/metadata?key=K&value=V`: the latest version whose metadata has these properties.
    pub(super) fn get_by_metadata(&self, subject: &str, request: &Request<'_>) -> Result<Value, ApiError> {
        let subject = Subject::new(subject);
        let (keys, values) = (request.parameters("key"), request.parameters("value"));
        let has_all = |version: &Version| {
            let properties = version.schema.metadata.as_ref().and_then(|metadata| metadata.get("properties"));
            let has = |(key, value): (&String, &String)| {
                properties.and_then(|all| all.get(key)).and_then(Value::as_str) == Some(value.as_str())
            };
            !keys.is_empty() && keys.iter().zip(&values).all(has)
        };
        if self.versions(&subject, request.is_set("deleted")).next().is_none() {
            return Err(ApiError::no_subject(subject.full()));
        }
        let found =
            self.versions(&subject, request.is_set("deleted")).rev().find(|(_, version)| has_all(version));
        let (number, version) = found.ok_or_else(ApiError::no_schema)?;
        Ok(entity(subject.full(), number, version))
    }

    /// `GET /schemas`.
    pub(super) fn list_schemas(&self, request: &Request<'_>) -> Value {
        let prefix = request.subject_prefix();
        let (with_deleted, latest) = (request.is_set("deleted"), request.is_set("latestOnly"));
        let aliases = if request.is_set("aliases") { self.aliases(&prefix) } else { HashMap::new() };
        let subjects =
            self.subjects.iter().filter(|(name, _)| has_prefix(name, &prefix) || aliases.contains_key(*name));
        let all = subjects.flat_map(|(name, all)| {
            let alive: Vec<_> =
                all.iter().filter(|(_, version)| with_deleted || !version.is_deleted).collect();
            let from = if latest { alive.len().saturating_sub(1) } else { 0 };
            alive.into_iter().skip(from).map(move |(number, version)| entity(name, *number, version))
        });
        let rule_type = request.parameter("ruleType").filter(|wanted| !wanted.is_empty());
        let all = all.filter(|entity| {
            rule_type.as_ref().is_none_or(|wanted| contracts::has_rule_type(&entity["ruleSet"], wanted))
        });
        request.page(all.map(|mut entity| {
            if let Some(names) = entity["subject"].as_str().and_then(|subject| aliases.get(subject)) {
                entity["aliases"] = json!(names);
            }
            entity
        }))
    }

    /// The aliases that begin with `prefix`, by the subjects that they stand for.
    fn aliases(&self, prefix: &str) -> HashMap<String, Vec<String>> {
        let mut aliases = HashMap::<_, Vec<_>>::new();
        for name in self.settings.keys().flatten().filter(|name| has_prefix(name, prefix)) {
            if let Some(subject) = self.alias_of(&Subject::new(name)) {
                aliases.entry(subject.full().to_owned()).or_default().push(name.clone());
            }
        }
        aliases
    }

    /// The text in the format that the request asks for, where the schema has it.
    fn text(&self, context: &str, schema: &Stored, request: &Request<'_>) -> Result<Value, ApiError> {
        let formatted = match request.parameter("format").filter(|format| !format.is_empty()) {
            Some(format) => self.parse(context, schema, false)?.formatted(&format)?,
            None => None,
        };
        Ok(formatted.unwrap_or_else(|| schema.text.clone()).into())
    }

    /// Finds a schema in the context of the `subject` parameter; without one, in the default context first.
    fn by_id(&self, id: &str, request: &Request<'_>) -> Result<(i32, &IdEntry), ApiError> {
        let missing = || ApiError::new(40403, format!("Schema {id} not found"));
        let number: i32 = id.parse().map_err(|_| ApiError::new(404, "HTTP 404 Not Found"))?;
        let subject = self.resolve_subject(&request.parameter("subject").unwrap_or_default(), request);
        let of = |context: &str| self.ids.get(context).and_then(|ids| ids.by_id.get(&number));
        let has_subject = |known: &&IdEntry| {
            known.versions.iter().any(|(name, _)| Subject::new(name).short() == subject.short())
        };
        let elsewhere = || {
            let is_open = subject.context().is_empty() && !subject.short().is_empty();
            self.ids.keys().filter(|_| is_open).filter_map(|context| of(context)).find(has_subject)
        };
        let found = match of(subject.context()) {
            Some(known)
                if subject.short().is_empty() || !subject.context().is_empty() || has_subject(&known) =>
            {
                Some(known)
            }
            known => elsewhere().or(known),
        };
        found.map(|known| (number, known)).ok_or_else(missing)
    }

    /// `GET /schemas/ids/ID` and what is below it.
    pub(super) fn get_by_id(
        &self,
        id: &str,
        part: Option<&str>,
        request: &Request<'_>,
    ) -> Result<Value, ApiError> {
        let (id, known) = self.by_id(id, request)?;
        let is_alive = |(subject, number): &&(String, i32)| {
            let version = self.subjects.get(subject).and_then(|all| all.get(number));
            version.is_some_and(|version| request.is_set("deleted") || !version.is_deleted)
        };
        let versions = || known.versions.iter().filter(is_alive);
        let home = Subject::new(known.versions.first().map_or("", |(subject, _)| subject));
        match part {
            None => {
                let mut answer = Map::new();
                known.schema.add_to(&mut answer);
                answer.insert("schema".into(), self.text(home.context(), &known.schema, request)?);
                answer.insert("guid".into(), json!(guid_text(known.schema.guid)));
                if request.is_set("fetchMaxId") {
                    let last =
                        self.ids.values().filter(|ids| ids.by_id.contains_key(&id)).map(|ids| ids.last).max();
                    answer.insert("maxId".into(), json!(last));
                }
                Ok(answer.into())
            }
            Some("schema") => self.text(home.context(), &known.schema, request),
            Some("subjects") => {
                let names: std::collections::BTreeSet<_> = versions().map(|(subject, _)| subject).collect();
                Ok(request.page(names.into_iter().map(|subject| json!(subject))))
            }
            Some("versions") => {
                let one =
                    |(subject, version): &(String, i32)| json!({ "subject": subject, "version": version });
                Ok(request.page(versions().map(one)))
            }
            Some(_) => Err(ApiError::new(404, "HTTP 404 Not Found")),
        }
    }

    /// `GET /schemas/guids/GUID[/ids]`.
    pub(super) fn get_by_guid(
        &self,
        guid: &str,
        part: Option<&str>,
        request: &Request<'_>,
    ) -> Result<Value, ApiError> {
        let wanted = guid_of_text(guid);
        let found: Vec<_> = self
            .ids
            .iter()
            .filter_map(|(context, ids)| Some((context, *ids.by_guid.get(&wanted?)?)))
            .collect();
        let &(context, id) =
            found.first().ok_or_else(|| ApiError::new(40403, format!("Schema {guid} not found")))?;
        match part {
            None => {
                let mut answer = Map::new();
                if let Some(schema) = self.schema(context, id) {
                    schema.add_to(&mut answer);
                    answer.insert("schema".into(), self.text(context, schema, request)?);
                }
                answer.insert("guid".into(), json!(guid));
                Ok(answer.into())
            }
            Some("ids") => {
                let context = |context: &str| {
                    if context.is_empty() { ".".to_owned() } else { context.trim_matches(':').to_owned() }
                };
                Ok(found.iter().map(|(name, id)| json!({ "context": context(name), "id": id })).collect())
            }
            Some(_) => Err(ApiError::new(404, "HTTP 404 Not Found")),
        }
    }
}

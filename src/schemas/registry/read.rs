//! Read-only requests.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde_json::{Map, Value, json};

use super::names::has_prefix;
use super::requests::Request;
use super::state::{IdEntry, Version};
use super::{ApiError, Reference, State, Stored, Subject, metadata, rules};
use crate::prefix::{guid_of_text, guid_text};

/// A version as clients write it; -1 is the latest.
pub(super) fn version_number(text: &str) -> Result<i32, ApiError> {
    match text.trim() {
        text if text.eq_ignore_ascii_case("latest") => Ok(-1),
        text => text.parse().ok().filter(|number| *number == -1 || *number > 0).ok_or_else(|| {
            let what = "Allowed values are between [1, 2^31-1] and the string \"latest\"";
            ApiError::new(42202, format!("The specified version '{text}' is not a valid version id. {what}"))
        }),
    }
}

/// A version with its subject and number.
pub(super) struct FoundVersion<'a> {
    pub(super) subject: Subject,
    pub(super) number: i32,
    pub(super) version: &'a Version,
}

/// The members of a response about a version, except those of its schema.
fn heading(subject: &str, number: i32, version: &Version) -> Map<String, Value> {
    let members = [
        ("subject", json!(subject)),
        ("version", json!(number)),
        ("id", json!(version.id)),
        ("guid", json!(guid_text(version.schema.guid))),
        ("ts", json!(version.timestamp_ms)),
        ("deleted", json!(version.is_deleted)),
    ];
    members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Tells consumers that records with this schema may have the encoding of an earlier version of klamm.
fn mark_legacy(mut response: Value, entry: &IdEntry) -> Value {
    if entry.schema.is_legacy {
        response["legacy"] = json!(true);
    }
    response
}

pub(super) fn entity(subject: &str, number: i32, version: &Version) -> Value {
    let mut object = heading(subject, number, version);
    version.schema.add_to(&mut object);
    object.into()
}

impl State {
    /// `GET /subjects`.
    pub(super) fn list_subjects(&self, request: &Request<'_>) -> Value {
        let prefix = request.subject_prefix();
        let with_deleted = request.is_set("deleted");
        let only_deleted = request.is_set("deletedOnly");
        let is_meant = |all: &BTreeMap<i32, Version>| {
            let is_deleted = all.values().all(|version| version.is_deleted);
            if only_deleted { is_deleted } else { with_deleted || !is_deleted }
        };
        let found = self.subjects.iter().filter(|(name, all)| has_prefix(name, &prefix) && is_meant(all));
        request.page(found.map(|(name, _)| json!(name)))
    }

    /// `GET /subjects/SUBJECT/versions`.
    pub(super) fn list_versions(&self, subject: &str, request: &Request<'_>) -> Result<Value, ApiError> {
        let subject = Subject::new(subject);
        let with_deleted = request.is_set("deleted");
        let only_deleted = request.is_set("deletedOnly");
        if self.versions(&subject, with_deleted || only_deleted).next().is_none() {
            return Err(ApiError::no_subject(subject.full()));
        }
        let are_negative = request.is_set("deletedAsNegative");
        let all = self.versions(&subject, true).filter_map(|(number, version)| {
            if !version.is_deleted {
                (are_negative || !only_deleted).then_some(number)
            } else if are_negative {
                Some(number.wrapping_neg())
            } else {
                (with_deleted || only_deleted).then_some(number)
            }
        });
        Ok(request.page(all.map(Value::from)))
    }

    /// `GET /contexts`.
    pub(super) fn list_contexts(&self, request: &Request<'_>) -> Value {
        let prefix = request.parameter("contextPrefix").unwrap_or_default();
        let all = std::iter::once(".").chain(self.contexts.iter().map(String::as_str));
        request.page(all.filter(|context| context.starts_with(&prefix)).map(Value::from))
    }

    /// `GET /subjects/SUBJECT/versions/VERSION/referencedby`.
    pub(super) fn list_referrers(
        &self,
        subject: &str,
        version: &str,
        request: &Request<'_>,
    ) -> Result<Value, ApiError> {
        let FoundVersion { subject, number, .. } = self.find_version(subject, version, true)?;
        let with_deleted = request.is_set("deleted");
        let all = self.referrers().filter(|it| it.number == number && it.subject == subject);
        let all = all.filter(|it| self.versions_of(it.entry, with_deleted).next().is_some());
        let ids: BTreeSet<_> = all.map(|it| (it.context, it.id)).collect();
        Ok(request.page(ids.into_iter().map(|(_, id)| json!(id))))
    }

    /// Finds a version; an unqualified subject is looked up in all contexts.
    pub(super) fn find_version(
        &self,
        subject: &str,
        version: &str,
        with_deleted: bool,
    ) -> Result<FoundVersion<'_>, ApiError> {
        let requested = version_number(version)?;
        let subject = Subject::new(subject);
        for subject in self.searched_subjects(&subject) {
            let found = match requested {
                -1 => self.versions(&subject, false).next_back(),
                _ => self.version(&subject, requested).map(|version| (requested, version)),
            };
            if let Some((number, version)) = found.filter(|(_, version)| with_deleted || !version.is_deleted)
            {
                return Ok(FoundVersion { subject, number, version });
            }
        }
        match self.versions(&subject, with_deleted).next() {
            Some(_) => Err(ApiError::no_version(requested)),
            None => Err(ApiError::no_subject(subject.full())),
        }
    }

    pub(super) fn describe(
        &self,
        located: &FoundVersion<'_>,
        request: &Request<'_>,
    ) -> Result<Value, ApiError> {
        let mut response = heading(located.subject.full(), located.number, located.version);
        self.add_schema(&mut response, located.subject.context(), &located.version.schema, request)?;
        Ok(response.into())
    }

    /// Adds a schema of `context` to a response, as `format`, `referenceFormat` and `findTags` ask for it.
    pub(super) fn add_schema(
        &self,
        response: &mut Map<String, Value>,
        context: &str,
        schema: &Stored,
        request: &Request<'_>,
    ) -> Result<(), ApiError> {
        let mut shown = schema.clone();
        if let Some(format) = request.parameter("format").filter(|format| !format.is_empty())
            && let Some(text) = self.parse(context, schema, false)?.formatted(&format)?
        {
            shown.text = text;
        }
        if request.parameter("referenceFormat").is_some_and(|format| format == "qualified") {
            let qualified = |it: &Reference| self.referred(context, it).full().to_owned();
            shown.references.iter_mut().for_each(|reference| reference.subject = qualified(reference));
        }
        shown.add_to(response);
        let tags = request.parameters("findTags");
        if !tags.is_empty() {
            response.insert("schemaTags".into(), self.find_tags(context, schema, &tags)?);
        }
        Ok(())
    }

    /// `GET /subjects/SUBJECT/versions/VERSION`.
    pub(super) fn get_version(
        &self,
        subject: &str,
        version: &str,
        request: &Request<'_>,
    ) -> Result<Value, ApiError> {
        self.describe(&self.find_version(subject, version, request.is_set("deleted"))?, request)
    }

    /// `GET /subjects/SUBJECT/metadata?key=K&value=V`: the latest version whose metadata has these properties.
    pub(super) fn get_by_metadata(&self, subject: &str, request: &Request<'_>) -> Result<Value, ApiError> {
        let subject = Subject::new(subject);
        let keys = request.parameters("key");
        let values = request.parameters("value");
        let has_all = |version: &Version| {
            let metadata = version.schema.metadata.as_ref();
            let has = |(key, value): (&String, &String)| metadata::property(metadata, key) == Some(value);
            metadata.is_some() && keys.iter().zip(&values).all(has)
        };
        let mut all = self.versions(&subject, request.is_set("deleted")).rev().peekable();
        if all.peek().is_none() {
            return Err(ApiError::no_subject(subject.full()));
        }
        let (number, version) = all.find(|(_, version)| has_all(version)).ok_or_else(ApiError::no_schema)?;
        self.describe(&FoundVersion { subject, number, version }, request)
    }

    /// `GET /schemas`.
    pub(super) fn list_schemas(&self, request: &Request<'_>) -> Value {
        let prefix = request.subject_prefix();
        let with_deleted = request.is_set("deleted");
        let latest = request.is_set("latestOnly");
        let aliases = if request.is_set("aliases") { self.aliases(&prefix) } else { HashMap::new() };
        let subjects =
            self.subjects.iter().filter(|(name, _)| has_prefix(name, &prefix) || aliases.contains_key(*name));
        let all = subjects.flat_map(|(name, all)| {
            let alive: Vec<_> =
                all.iter().filter(|(_, version)| with_deleted || !version.is_deleted).collect();
            let from = if latest { alive.len().saturating_sub(1) } else { 0 };
            alive.into_iter().skip(from).map(move |(number, version)| entity(name, *number, version))
        });
        let rule_type = request.parameter("ruleType").filter(|requested| !requested.is_empty());
        let all = all.filter(|entity| {
            rule_type.as_ref().is_none_or(|requested| rules::has_type(&entity["ruleSet"], requested))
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

    /// Finds an id at a version of the `subject` parameter, in any context unless that names one. Failing that, any
    /// version in the parameter's context will do.
    fn by_id(&self, id: &str, request: &Request<'_>) -> Result<(FoundVersion<'_>, &IdEntry), ApiError> {
        let number: i32 = id.parse().map_err(|_| ApiError::no_path())?;
        let requested = self.resolve_subject(&request.parameter("subject").unwrap_or_default(), request);
        let find = |subject: &Subject, is_any: bool| {
            let entry = self.entry(subject.context(), number)?;
            let of = |with_deleted| self.versions_of(entry, with_deleted);
            let (name, number, version) = if is_any {
                of(false).chain(of(true)).next()?
            } else {
                let own = of(true).filter(|(name, ..)| *name == subject.full());
                own.max_by_key(|(_, number, version)| (!version.is_deleted, *number))?
            };
            Some((FoundVersion { subject: Subject::new(name), number, version }, entry))
        };
        let mut subjects = self.searched_subjects(&requested).take_while(|_| !requested.short().is_empty());
        let found = subjects.find_map(|subject| find(&subject, false)).or_else(|| find(&requested, true));
        found.ok_or_else(|| ApiError::new(40403, format!("Schema {id} not found")))
    }

    /// `GET /schemas/ids/ID` and what is below it.
    pub(super) fn get_by_id(
        &self,
        id: &str,
        part: Option<&str>,
        request: &Request<'_>,
    ) -> Result<Value, ApiError> {
        let (located, entry) = self.by_id(id, request)?;
        let versions = self.versions_of(entry, request.is_set("deleted"));
        match part {
            None => {
                let mut response = self.describe(&located, request)?;
                response.as_object_mut().map(|response| response.shift_remove("id"));
                if request.is_set("fetchMaxId") {
                    response["maxId"] = json!(self.ids.get(located.subject.context()).map(|ids| ids.last));
                }
                Ok(mark_legacy(response, entry))
            }
            Some("schema") => Ok(self.describe(&located, request)?["schema"].take()),
            Some("subjects") => {
                let names: BTreeSet<_> = versions.map(|(subject, ..)| subject).collect();
                Ok(request.page(names.into_iter().map(Value::from)))
            }
            Some("versions") => Ok(request
                .page(versions.map(|(subject, number, _)| json!({ "subject": subject, "version": number })))),
            Some(_) => Err(ApiError::no_path()),
        }
    }

    /// `GET /schemas/guids/GUID[/ids]`.
    pub(super) fn get_by_guid(
        &self,
        guid: &str,
        part: Option<&str>,
        request: &Request<'_>,
    ) -> Result<Value, ApiError> {
        let requested = guid_of_text(guid);
        let found =
            self.ids.iter().filter_map(|(context, ids)| Some((context, ids.with_guid(requested?).next()?)));
        let found: Vec<_> = found.collect();
        let &(context, (_, entry)) =
            found.first().ok_or_else(|| ApiError::new(40403, format!("Schema {guid} not found")))?;
        match part {
            None => {
                let mut response = Map::from_iter([("guid".to_owned(), json!(guid))]);
                self.add_schema(&mut response, context, &entry.schema, request)?;
                let mut versions = self.versions_of(entry, false).chain(self.versions_of(entry, true));
                if let Some((_, _, version)) = versions.next() {
                    response.insert("ts".into(), json!(version.timestamp_ms));
                    response.insert("deleted".into(), json!(version.is_deleted));
                }
                Ok(mark_legacy(response.into(), entry))
            }
            Some("ids") => {
                let ids = found.iter().map(|(context, (id, _))| {
                    let context = if context.is_empty() { "." } else { context.trim_matches(':') };
                    json!({ "context": context, "id": id })
                });
                Ok(ids.collect())
            }
            Some(_) => Err(ApiError::no_path()),
        }
    }
}

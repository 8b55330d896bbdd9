//! Tags, such as `PII`, on the records and fields of a schema. They are part of its text, and rules refer to them.

mod avro;
mod json;

use std::collections::HashSet;

use indexmap::{IndexMap, IndexSet};
use serde_json::{Map, Value, json};

use super::register::Registration;
use super::requests::{Decision, Request};
use super::submission::{RequestedVersion, member};
use super::{ApiError, State, Stored, Subject, metadata, rules};
use crate::exact::Json;
use crate::parsed::Parsed;
use crate::{Invalid, SCHEMA_DEPTH_MAX};

/// The property that holds the tags in Avro and JSON Schema.
const PROPERTY: &str = "confluent:tags";
/// Each change searches the schema.
const CHANGES_MAX: usize = 1_000;
/// A path repeats the names of all that is around its entity.
const PATH_BYTES_MAX: usize = 1_000;
const RECORD: &str = "sr_record";
const FIELD: &str = "sr_field";

/// A record or field.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Entity {
    path: String,
    is_field: bool,
}

impl Entity {
    fn new(path: &str, is_field: bool) -> Result<Self, Invalid> {
        if path.len() > PATH_BYTES_MAX {
            let what = format!("the path of a tag is longer than the limit of {PATH_BYTES_MAX} bytes");
            return Err(Invalid::new(path, what));
        }
        Ok(Self { path: path.strip_prefix('.').unwrap_or(path).to_owned(), is_field })
    }
}

/// The entities that have tags.
#[derive(Default)]
struct Tagged(Vec<(Entity, Vec<String>)>);

impl Tagged {
    fn of(parsed: &Parsed) -> Result<Self, Invalid> {
        let mut found = Self::default();
        match parsed {
            Parsed::Avro(document) => avro::collect(&tree(&document.resolved()?)?, &mut found)?,
            Parsed::Json(document) => json::collect(&tree(&document.canonical())?, &mut found)?,
            Parsed::Protobuf(document) => {
                let all = document.tags().into_iter();
                found.0 = all.map(|(path, is_field, tags)| (Entity { path, is_field }, tags)).collect();
            }
        }
        Ok(found)
    }

    /// Adds `node` if it has tags.
    fn add(&mut self, node: &Json, is_field: bool, path: impl FnOnce() -> String) -> Result<(), Invalid> {
        let tags = tags_of(node);
        if !tags.is_empty() {
            self.0.push((Entity::new(&path(), is_field)?, tags));
        }
        Ok(())
    }
}

fn tree(text: &str) -> Result<Json, Invalid> {
    Json::parse(text.as_bytes(), SCHEMA_DEPTH_MAX).map_err(|why| Invalid::new("", why))
}

fn tags_of(node: &Json) -> Vec<String> {
    let all = node.get(PROPERTY).and_then(Json::as_array).unwrap_or_default();
    all.iter().map(|tag| tag.as_str().map_or_else(|| tag.to_string(), str::to_owned)).collect()
}

/// The positions of members and items that lead from the root of a schema to a part of it.
type Route = Vec<usize>;

/// The member `name` of `node`, whose position is added to `route`.
fn enter<'a>(node: &'a Json, name: &str, route: &mut Route) -> Option<&'a Json> {
    let (at, _, part) = node.as_object()?.get_full(name)?;
    route.push(at);
    Some(part)
}

fn follow<'a>(root: &'a mut Json, route: &[usize]) -> Option<&'a mut Json> {
    route.iter().try_fold(root, |node, at| match node {
        Json::Object(members) => members.get_index_mut(*at).map(|(_, part)| part),
        Json::Array(items) => items.get_mut(*at),
        _ => None,
    })
}

/// What happens to the tags of one entity.
#[derive(Default)]
struct Change {
    added: Vec<String>,
    removed: HashSet<String>,
    /// An entity that only the previous version names may be gone.
    is_requested: bool,
}

impl Change {
    fn apply(&self, tags: &mut Vec<String>) {
        let all: IndexSet<_> = tags.drain(..).chain(self.added.iter().cloned()).collect();
        tags.extend(all.into_iter().filter(|tag| !self.removed.contains(tag)));
    }

    fn apply_to_node(&self, node: &mut Json) -> Option<()> {
        let mut tags = tags_of(node);
        self.apply(&mut tags);
        let Json::Object(members) = node else { return None };
        if tags.is_empty() {
            members.shift_remove(PROPERTY);
        } else {
            members.insert(PROPERTY.to_owned(), Json::Array(tags.into_iter().map(Json::String).collect()));
        }
        Some(())
    }
}

#[derive(Default)]
struct Changes(IndexMap<Entity, Change>);

impl Changes {
    /// Reads the two lists of a request.
    fn read(body: &Map<String, Value>, [added, removed]: [&str; 2]) -> Result<Self, ApiError> {
        let mut changes = Self::default();
        for key in [added, removed] {
            let Some(list) = member(body, key) else { continue };
            let malformed = || {
                let entity =
                    format!("a schemaEntity (an entityPath, and the entityType {RECORD} or {FIELD})");
                ApiError::invalid_schema(format_args!(
                    "{key:?} must be a list of objects with {entity} and tags"
                ))
            };
            for item in list.as_array().ok_or_else(malformed)? {
                let (path, is_field, tags) = read_item(item).ok_or_else(malformed)?;
                let change = changes.0.entry(Entity::new(path, is_field)?).or_default();
                change.is_requested = true;
                if key == added { change.added.extend(tags) } else { change.removed.extend(tags) }
            }
        }
        Ok(changes)
    }

    /// The text of the schema with these changes.
    fn applied_to(&self, parsed: Parsed) -> Result<String, Invalid> {
        if self.0.len() > CHANGES_MAX {
            return Err(Invalid::new(
                "",
                format!("the tags of more than {CHANGES_MAX} records and fields change"),
            ));
        }
        let find = match parsed {
            Parsed::Avro(_) => avro::find,
            Parsed::Json(_) => json::find,
            Parsed::Protobuf(mut document) => {
                self.each(|it, change| {
                    document.edit_tags(&it.path, it.is_field, |all| change.apply(all)).ok()
                })?;
                return Ok(document.canonical());
            }
        };
        let mut root = tree(&parsed.canonical())?;
        self.each(|entity, change| {
            let route = find(&root, entity)?;
            change.apply_to_node(follow(&mut root, &route)?)
        })?;
        Ok(root.schema_text())
    }

    /// `apply` returns `None` if the schema does not have the entity.
    fn each(&self, mut apply: impl FnMut(&Entity, &Change) -> Option<()>) -> Result<(), Invalid> {
        for (entity, change) in &self.0 {
            if apply(entity, change).is_none() && change.is_requested {
                let what = if entity.is_field { "field" } else { "record" };
                return Err(Invalid::new(
                    "",
                    format!("the schema has no {what} with the path {:?}", entity.path),
                ));
            }
        }
        Ok(())
    }
}

fn read_item(item: &Value) -> Option<(&str, bool, Vec<String>)> {
    let entity = &item["schemaEntity"];
    let kind = entity["entityType"].as_str()?.to_lowercase();
    let tags = item["tags"].as_array()?.iter().map(|tag| tag.as_str().map(str::to_owned));
    let found = (entity["entityPath"].as_str()?, kind == FIELD, tags.collect::<Option<_>>()?);
    [RECORD, FIELD].contains(&kind.as_str()).then_some(found)
}

impl State {
    /// The `schemaTags` of a response: the entities that have one of the `requested` tags. `*` stands for any.
    pub(super) fn find_tags(
        &self,
        context: &str,
        schema: &Stored,
        requested: &[String],
    ) -> Result<Value, Invalid> {
        let requested: HashSet<_> = requested.iter().map(String::as_str).collect();
        let Tagged(all) = Tagged::of(&self.parse(context, schema, false)?)?;
        let is_requested =
            |tags: &[String]| requested.contains("*") || tags.iter().any(|tag| requested.contains(&**tag));
        let found = all.into_iter().filter(|(_, tags)| is_requested(tags)).map(|(entity, tags)| {
            let kind = if entity.is_field { FIELD } else { RECORD };
            json!({ "schemaEntity": { "entityPath": entity.path, "entityType": kind }, "tags": tags })
        });
        Ok(found.collect())
    }

    /// Applies `propagateSchemaTags`, `schemaTagsToAdd` and `schemaTagsToRemove` of a registration.
    pub(super) fn tag_registration(
        &self,
        subject: &Subject,
        body: &Map<String, Value>,
        registration: &mut Registration,
    ) -> Result<(), ApiError> {
        let mut changes = Changes::read(body, ["schemaTagsToAdd", "schemaTagsToRemove"])?;
        if !changes.0.is_empty() && registration.version == RequestedVersion::Any && registration.id.is_none()
        {
            registration.version = RequestedVersion::Latest;
        }
        let is_propagating =
            body.get("propagateSchemaTags") == Some(&Value::Bool(true)) && registration.id.is_none();
        if let Some(before) = self.latest_schema(subject).filter(|_| is_propagating) {
            for (entity, tags) in Tagged::of(&self.parse(subject.context(), before, false)?)?.0 {
                changes.0.entry(entity).or_default().added.extend(tags);
            }
        }
        if !changes.0.is_empty() && !registration.schema.is_empty() {
            registration.schema.text =
                changes.applied_to(self.parse(subject.context(), &registration.schema, false)?)?;
            registration.is_edited = true;
        }
        Ok(())
    }

    /// `POST /subjects/SUBJECT/versions/VERSION/tags`: registers a version with other tags as a new one.
    pub(super) fn change_tags(
        &self,
        subject: &str,
        version: &str,
        request: &Request<'_>,
    ) -> Result<Decision, ApiError> {
        let located = self.find_version(Subject::valid(subject)?.full(), version, false)?;
        let subject = &located.subject;
        let old = &located.version.schema.stored;
        let body = request.object()?;
        let changes = Changes::read(&body, ["tagsToAdd", "tagsToRemove"])?;
        let version = RequestedVersion::read(body.get("newVersion"));
        member(&body, "metadata").into_iter().try_for_each(metadata::check)?;
        let metadata = member(&body, "metadata").or(old.metadata.as_ref()).cloned();
        let schema = Stored {
            text: changes.applied_to(self.parse(subject.context(), old, false)?)?,
            // The registration replaces the number with that of the new version.
            metadata: Some(metadata::with_version(metadata, 0)),
            rule_set: self.changed_rules(subject, &body)?,
            ..old.clone()
        };
        let schema = schema.with_canonical_contract();
        self.add_version(subject, &Registration { schema, id: None, version, is_edited: true }, request)
    }

    /// The `ruleSet` of a request, or the latest version's with `rulesToMerge` and `rulesToRemove` applied.
    fn changed_rules(&self, subject: &Subject, body: &Map<String, Value>) -> Result<Option<Value>, ApiError> {
        let [whole, merged, removed] =
            ["ruleSet", "rulesToMerge", "rulesToRemove"].map(|key| member(body, key));
        whole.into_iter().chain(merged).try_for_each(rules::check)?;
        if merged.is_none() && removed.is_none() {
            return Ok(whole.cloned());
        }
        if whole.is_some() {
            return Err(ApiError::new(
                42210,
                "Invalid rule set: omit ruleSet, or rulesToMerge and rulesToRemove",
            ));
        }
        let before = self.latest_schema(subject).and_then(|schema| schema.rule_set.clone());
        let all = match merged {
            Some(merged) => Some(rules::merged(before.unwrap_or_default(), merged)),
            None => before,
        };
        let names = removed.and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
        Ok(all.map(|all| rules::without(all, names)))
    }
}

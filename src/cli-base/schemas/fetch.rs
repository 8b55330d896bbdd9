//! Fetches a schema with all its references from a registry.

use std::collections::HashMap;

use anyhow::{Context as _, ensure};
use klamm_schemas::prefix::SchemaId;
use klamm_schemas::registry::Subject;
use klamm_schemas::{Kind, Parsed, REFERENCES_MAX, Referenced};
use serde_json::Value;

use super::client::{Registry, RegistryError, percent_encode};
use super::on_deep_stack;
use crate::output::warn_directly;

/// The registry's error code for an unknown schema id.
const NO_SCHEMA: u64 = 40403;

pub(super) fn is_unknown_id(error: &anyhow::Error) -> bool {
    error.downcast_ref::<RegistryError>().is_some_and(|error| error.code == NO_SCHEMA)
}

/// A referenced schema.
struct Fetched {
    name: String,
    response: Value,
    /// The positions of its own references, as far as they have been fetched.
    needs: Vec<usize>,
}

impl Registry {
    pub(super) async fn has_subject(&self, subject: &str) -> bool {
        self.request("GET", &format!("/subjects/{}/versions", percent_encode(subject)), None).await.is_ok()
    }

    /// The schema that a record means by `id`, where `subject` is that of its topic. Warns if the default context and
    /// another one have different schemas that it could mean.
    pub(super) async fn of_record(&self, id: SchemaId, subject: &str) -> anyhow::Result<Value> {
        if self.is_default_context() {
            return self.by_id(id, "").await;
        }
        let found = self.by_id(id, subject).await?;
        let other = Subject::new(found["subject"].as_str().unwrap_or_default());
        let context = other.context().trim_matches(':');
        if context.is_empty() {
            return Ok(found);
        }
        // If the URL selects a context, this is the same schema again.
        let default = match self.by_id(id, "").await {
            Ok(default) if default["schema"] != found["schema"] => default,
            _ => return Ok(found),
        };
        let is_default = self.has_subject(subject).await;
        let used = if is_default { "the default context" } else { other.full() };
        warn_directly(format_args!(
            "the default context and {} have different schemas with the id {id}; using that of {used}. To choose, add \
             '/contexts/.' (the default context) or '/contexts/{context}' to the registry's URL",
            other.full()
        ));
        Ok(if is_default { default } else { found })
    }

    /// The registry's response for `id`, preferably from a context in which `subject` has that id.
    pub(super) async fn by_id(&self, id: SchemaId, subject: &str) -> anyhow::Result<Value> {
        let kind = if matches!(id, SchemaId::Id(_)) { "ids" } else { "guids" };
        let path = format!("/schemas/{kind}/{id}");
        let mut query = format!("?referenceFormat=qualified&subject={}", percent_encode(subject));
        let mut response = self.request("GET", &format!("{path}{query}"), None).await;
        // Some registries take the subject as a filter.
        if response.as_ref().is_err_and(is_unknown_id) {
            query.clear();
            response = self.request("GET", &path, None).await;
        }
        let mut response = response?;
        // References are relative to the schema's context, which older registries reveal only in its versions.
        if kind == "ids"
            && response["subject"].is_null()
            && references(&response).next().is_some()
            && let Ok(versions) = self.request("GET", &format!("{path}/versions{query}"), None).await
        {
            response["subject"] = versions[0]["subject"].clone();
        }
        Ok(response)
    }

    /// Parses the schema in a response of the registry, fetching its references.
    pub(super) async fn parsed(&self, response: &Value) -> anyhow::Result<Parsed> {
        let text = |value: &Value| value.get("schema").and_then(Value::as_str).unwrap_or_default().to_owned();
        let kind = response.get("schemaType").and_then(Value::as_str).map_or(Some(Kind::Avro), Kind::of_name);
        let kind = kind.context("unknown schema type")?;
        let groups = |response: &Value| serde_json::from_value(response.get("groups")?.clone()).ok();
        let (found, direct) = self.with_references(response).await?;
        let texts: Vec<String> = found.iter().map(|it| text(&it.response)).collect();
        let references: Vec<_> = (found.iter().zip(&texts).enumerate())
            .map(|(at, (it, text))| Referenced {
                name: &it.name,
                text,
                needs: it.needs.clone(),
                is_direct: direct.contains(&at),
                groups: groups(&it.response),
            })
            .collect();
        let own = text(response);
        let parsed = on_deep_stack(|| Parsed::read(kind, &own, &references, false))??;
        Ok(parsed.with_groups(groups(response), &references))
    }

    /// All references of a schema, each after those that it needs, and the positions of those that it names itself.
    async fn with_references(&self, response: &Value) -> anyhow::Result<(Vec<Fetched>, Vec<usize>)> {
        let mut found = Vec::new();
        let mut positions = HashMap::new();
        let mut open = Vec::new();
        let mut current = Fetched { name: String::new(), response: response.clone(), needs: Vec::new() };
        loop {
            let Some(reference) = references(&current.response).nth(current.needs.len()) else {
                let Some((referrer, reference)) = open.pop() else { return Ok((found, current.needs)) };
                positions.insert(reference, found.len());
                found.push(std::mem::replace(&mut current, referrer));
                continue;
            };
            if let Some(at) = positions.get(&reference) {
                current.needs.push(*at);
                continue;
            }
            ensure!(
                found.len() + open.len() < REFERENCES_MAX,
                "the schema has more than {REFERENCES_MAX} references"
            );
            let (name, subject, version) = &reference;
            let response = self.referred(&current.response, subject, *version).await?;
            let next = Fetched { name: name.clone(), response, needs: Vec::new() };
            open.push((std::mem::replace(&mut current, next), reference));
        }
    }

    /// Fetches a reference of `schema`, preferring the schema's own context.
    async fn referred(&self, schema: &Value, subject: &str, version: i64) -> anyhow::Result<Value> {
        let path =
            |subject: &str| format!("/subjects/{}/versions/{version}?deleted=true", percent_encode(subject));
        let near = Subject::seen_from(
            Subject::new(schema["subject"].as_str().unwrap_or_default()).context(),
            subject,
        );
        match self.request("GET", &path(near.full()), None).await {
            Err(_) if near.full() != subject => self.request("GET", &path(subject), None).await,
            response => response,
        }
    }
}

fn references(schema: &Value) -> impl Iterator<Item = (String, String, i64)> {
    let all = schema.get("references").and_then(Value::as_array).into_iter().flatten();
    let read = |reference: &Value| {
        let text = |key: &str| reference.get(key).and_then(Value::as_str).map(str::to_owned);
        Some((text("name")?, text("subject")?, reference.get("version")?.as_i64()?))
    };
    all.filter_map(read)
}

//! The part of Apicurio's API (`/apis/registry/v3`) that its serializers and deserializers use, mapped onto
//! Confluent's.
//!
//! ```text
//! artifact A of the default group    subject A
//! artifact A of group G              subject G:A
//! content id, global id              the schema's id
//! ```

use klamm_types::Order as _;
use serde_json::{Value, json};

use super::{ApiError, Decision, Method, Request, State, Subject};

const DEFAULT_GROUP: &str = "default";

/// An artifact, and the subject that it is.
struct Artifact<'a> {
    group: &'a str,
    id: &'a str,
    subject: Subject,
}

impl Artifact<'_> {
    /// Converts a version from Confluent's format to Apicurio's.
    fn version(&self, response: &Value) -> Value {
        json!({
            "groupId": self.group, "artifactId": self.id, "version": response["version"].to_string(),
            "globalId": response["id"], "contentId": response["id"], "state": "ENABLED",
        })
    }
}

fn subject_name(group: &str, id: &str) -> String {
    if group == DEFAULT_GROUP { id.to_owned() } else { format!("{group}:{id}") }
}

/// -1 if the client names no version.
fn version_number(version: &Value) -> Result<i32, ApiError> {
    version.as_str().map_or(Ok(-1), super::read::version_number)
}

/// Converts the references in a response of Confluent's API.
fn references(response: &Value) -> Value {
    let one = |it: &Value| json!({ "groupId": DEFAULT_GROUP, "artifactId": it["subject"], "version": it["version"].to_string(), "name": it["name"] });
    response["references"].as_array().into_iter().flatten().map(one).collect()
}

/// Converts the body that creates an artifact to that of a registration.
fn registration(creation: &Value) -> Result<Value, ApiError> {
    let content = &creation["firstVersion"]["content"];
    let mut references = Vec::new();
    for it in content["references"].as_array().into_iter().flatten() {
        let group = it["groupId"].as_str().unwrap_or(DEFAULT_GROUP);
        let subject = it["artifactId"].as_str().map(|id| subject_name(group, id));
        references.push(
            json!({ "name": it["name"], "subject": subject, "version": version_number(&it["version"])? }),
        );
    }
    // They come from a set, in any order.
    references.order_by_key(|it| it["name"].to_string());
    Ok(
        json!({ "schema": content["content"], "schemaType": creation["artifactType"], "references": references }),
    )
}

impl State {
    /// Serves `path`, which is relative to `/apis/registry/v3`.
    pub(super) fn handle_apicurio(&self, path: &[&str], request: &Request<'_>) -> Result<Decision, ApiError> {
        let is_resolved = request.parameter("references").is_some_and(|how| how == "DEREFERENCE");
        let lookup = Request { query: if is_resolved { "format=resolved" } else { "" }, ..*request };
        let response = match (request.method, path) {
            (Method::Post, ["groups", group, "artifacts"]) => return self.create_artifact(group, request),
            (Method::Post, ["search", "versions"]) => self.search_versions(request)?,
            (Method::Get, ["ids", "contentIds" | "globalIds", id]) => {
                self.get_by_id(id, Some("schema"), &lookup)?
            }
            (Method::Get, ["ids", "contentIds" | "globalIds", id, "references"]) => {
                references(&self.get_by_id(id, None, &lookup)?)
            }
            (Method::Get, ["groups", group, "artifacts", id, "versions", version, part @ ..])
                if matches!(part, [] | ["content" | "references"]) =>
            {
                let artifact = self.artifact(group, id, request);
                let mut found = self.get_version(
                    artifact.subject.full(),
                    version.trim_start_matches("branch="),
                    &lookup,
                )?;
                match part {
                    [] => artifact.version(&found),
                    ["content"] => found["schema"].take(),
                    _ => references(&found),
                }
            }
            _ => {
                return Err(ApiError::new(
                    404,
                    "Of Apicurio's API this registry has only what serializers and deserializers need",
                ));
            }
        };
        Ok(response.into())
    }

    fn artifact<'a>(&self, group: &'a str, id: &'a str, request: &Request<'_>) -> Artifact<'a> {
        Artifact { group, id, subject: self.resolve_subject(&subject_name(group, id), request) }
    }

    /// `POST /groups/GROUP/artifacts`. A schema that the artifact already has creates no new version.
    fn create_artifact(&self, group: &str, request: &Request<'_>) -> Result<Decision, ApiError> {
        let creation = Value::from(request.object()?);
        let id = creation["artifactId"]
            .as_str()
            .ok_or_else(|| ApiError::new(400, "The body has no artifactId"))?;
        let artifact = self.artifact(group, id, request);
        if request.parameter("ifExists").is_none_or(|then| then == "FAIL")
            && self.version(&artifact.subject, -1).is_some()
        {
            let what =
                format!("Artifact '{id}' exists already; ifExists=FIND_OR_CREATE_VERSION adds a version");
            return Err(ApiError::new(409, what));
        }
        let body = registration(&creation)?.to_string();
        let mut decision =
            self.register(artifact.subject.full(), &Request { body: body.as_bytes(), ..*request })?;
        let requested = version_number(&creation["firstVersion"]["version"])?;
        if requested != -1 && !decision.records.is_empty() && decision.response["version"] != requested {
            return Err(ApiError::invalid_schema("the version is not one more than the last one"));
        }
        let about = json!({ "groupId": group, "artifactId": id, "artifactType": creation["artifactType"] });
        decision.response = json!({ "artifact": about, "version": artifact.version(&decision.response) });
        Ok(decision)
    }

    /// `POST /search/versions`: the newest version of an artifact that has the schema in the body.
    fn search_versions(&self, request: &Request<'_>) -> Result<Value, ApiError> {
        let group = request.parameter("groupId").unwrap_or_else(|| DEFAULT_GROUP.to_owned());
        let id = request
            .parameter("artifactId")
            .ok_or_else(|| ApiError::new(400, "A search needs an artifactId"))?;
        let artifact = self.artifact(&group, &id, request);
        let text = String::from_utf8_lossy(request.body);
        // The schema comes without references and metadata: it is looked up with those of each version.
        let mut tried = Vec::new();
        let found = self.versions(&artifact.subject, false).rev().find_map(|(number, version)| {
            let schema = &version.schema;
            let around = (schema.kind, &schema.references, &schema.metadata, &schema.rule_set);
            if tried.contains(&around) {
                return None;
            }
            tried.push(around);
            let mut body = super::read::entity(&id, number, version);
            body["schema"] = json!(text);
            self.look_up(artifact.subject.full(), &Request { body: body.to_string().as_bytes(), ..*request })
                .ok()
        });
        let versions: Vec<_> = found.iter().map(|found| artifact.version(&found.response)).collect();
        Ok(json!({ "count": versions.len(), "versions": versions }))
    }
}

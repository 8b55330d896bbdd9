//! Parses and routes the requests of the HTTP API.

use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};

use super::{ApiError, Record, State, Subject};
use crate::Kind;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    Get,
    Post,
    Put,
    Delete,
}

impl Method {
    const ALL: [(&str, Self); 4] =
        [("GET", Self::Get), ("POST", Self::Post), ("PUT", Self::Put), ("DELETE", Self::Delete)];

    pub fn of_name(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(known, _)| *known == name).map(|(_, method)| *method)
    }

    pub fn name(self) -> &'static str {
        Self::ALL.iter().find(|(_, method)| *method == self).map_or("", |(name, _)| name)
    }
}

#[derive(Debug, Clone, Copy)]
pub struct Request<'a> {
    pub method: Method,
    /// Still percent-encoded, because names may contain `/`.
    pub path: &'a str,
    pub query: &'a str,
    pub body: &'a [u8],
}

/// The outcome of a request. The records must be in the log before the response is sent.
#[derive(Debug, Clone, PartialEq)]
pub struct Decision {
    pub records: Vec<Record>,
    pub response: Value,
}

const WARNINGS: &str = "warnings";

impl Decision {
    pub(super) fn with_warnings(mut self, warnings: Vec<String>) -> Self {
        if let Some(response) = self.response.as_object_mut().filter(|_| !warnings.is_empty()) {
            response.insert(WARNINGS.into(), warnings.into());
        }
        self
    }

    /// What the response says about parts of the request that have no effect.
    pub fn warnings(&self) -> impl Iterator<Item = &str> {
        self.response[WARNINGS].as_array().into_iter().flatten().filter_map(Value::as_str)
    }
}

impl From<Value> for Decision {
    fn from(response: Value) -> Self {
        Self { records: Vec::new(), response }
    }
}

fn of_query(text: &str) -> String {
    percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned()
}

impl Request<'_> {
    pub(super) fn parameters(&self, name: &str) -> Vec<String> {
        let pairs = self.query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "true")));
        pairs.filter(|(key, _)| of_query(key) == name).map(|(_, value)| of_query(value)).collect()
    }

    pub(super) fn parameter(&self, name: &str) -> Option<String> {
        self.parameters(name).into_iter().next()
    }

    pub(super) fn is_set(&self, name: &str) -> bool {
        self.parameter(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// The part of a list that `offset` and `limit` ask for.
    pub(super) fn page(&self, all: impl Iterator<Item = Value>) -> Value {
        let number = |name: &str| self.parameter(name).and_then(|text| text.parse::<usize>().ok());
        let limit = number("limit").filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        all.skip(number("offset").unwrap_or(0)).take(limit).collect()
    }

    pub(super) fn object(&self) -> Result<Map<String, Value>, ApiError> {
        match serde_json::from_slice(self.body) {
            Ok(Value::Object(object)) => Ok(object),
            Ok(_) => Err(ApiError::new(400, "The body is not a JSON object")),
            Err(error) => Err(ApiError::new(400, format!("The body is not valid JSON: {error}"))),
        }
    }

    /// Splits a leading context off the path, as in `/contexts/.NAME/subjects`. Clients that do not support contexts
    /// get one this way, as part of the registry's URL.
    fn split_context(&self) -> (Option<Subject>, &str) {
        let path = self.path.trim_matches('/');
        let Some((name, rest)) = path.strip_prefix("contexts/").and_then(|rest| rest.split_once('/')) else {
            return (None, path);
        };
        let name = percent_decode_str(name).decode_utf8_lossy().into_owned();
        (Some(Subject::new(&format!(":.{}:", name.trim_matches(':').trim_start_matches('.')))), rest)
    }

    /// A name as seen from the path's context.
    fn subject(&self, name: &str) -> Subject {
        Subject::seen_from(self.split_context().0.as_ref().map_or("", Subject::context), name)
    }

    /// The prefix that listed subjects must have.
    pub(super) fn subject_prefix(&self) -> String {
        match (self.split_context().0, self.parameter("subjectPrefix")) {
            (None, prefix) => prefix.unwrap_or_else(|| ":*:".into()),
            (Some(_), prefix) => self.subject(&prefix.unwrap_or_default()).full().to_owned(),
        }
    }

    /// The decoded path segments after the context.
    fn steps(&self) -> Result<Vec<String>, ApiError> {
        let step = |step: &str| {
            String::from_utf8(percent_decode_str(step).collect())
                .map_err(|_| ApiError::new(42208, format!("The name {step} is not coded as UTF-8")))
        };
        self.split_context().1.split('/').map(step).collect()
    }

    /// Whether the request may change something, and must therefore go to the leader.
    pub fn is_writing(&self) -> bool {
        if self.method != Method::Post {
            return self.method != Method::Get;
        }
        let steps = self.steps().unwrap_or_default();
        let steps: Vec<&str> = steps.iter().map(String::as_str).collect();
        matches!(
            steps[..],
            ["subjects", _, "versions"]
                | ["subjects", _, "versions", _, "tags"]
                | ["apis", "registry", _, "groups", ..]
        )
    }

    /// Whether the request may need to parse schemas, which takes time and stack.
    pub fn is_parsing(&self) -> bool {
        self.method != Method::Get
            || ["format", "references", "findTags"].iter().any(|name| self.parameter(name).is_some())
    }
}

impl State {
    /// Decides a request against this state, without changing it.
    pub fn decide(&self, request: &Request<'_>) -> Result<Decision, ApiError> {
        let path = self.path(request)?;
        let path: Vec<&str> = path.iter().map(String::as_str).collect();
        match (request.method, &path[..]) {
            (_, ["apis", "registry", "v3", rest @ ..]) => self.handle_apicurio(rest, request),
            (_, ["config", subject]) => self.config(subject, request),
            (_, ["mode", subject]) => self.mode(subject, request),
            (Method::Post, ["subjects", subject]) => self.look_up(subject, request),
            (Method::Post, ["subjects", subject, "versions"]) => self.register(subject, request),
            (Method::Post, ["subjects", subject, "versions", version, "tags"]) => {
                self.change_tags(subject, version, request)
            }
            (Method::Post, ["compatibility", "subjects", subject, "versions"]) => {
                self.test_compatibility(subject, None, request)
            }
            (Method::Post, ["compatibility", "subjects", subject, "versions", version]) => {
                self.test_compatibility(subject, Some(version), request)
            }
            (Method::Delete, ["subjects", subject]) => self.delete_subject(subject, request),
            (Method::Delete, ["subjects", subject, "versions", version]) => {
                self.delete_version(subject, version, request)
            }
            (Method::Delete, ["contexts", context]) => self.delete_context(context),
            (Method::Get, path) => Ok(self.get(path, request)?.into()),
            _ => Err(ApiError::wrong_method()),
        }
    }

    /// Resolves `name` in the request's context, and follows an alias.
    pub(super) fn resolve_subject(&self, name: &str, request: &Request<'_>) -> Subject {
        let subject = request.subject(name);
        self.alias_of(&subject).unwrap_or(subject)
    }

    /// The path segments, with the subject resolved.
    fn path(&self, request: &Request<'_>) -> Result<Vec<String>, ApiError> {
        let mut steps = request.steps()?;
        let (at, subject) = match steps.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["subjects", name, ..] => (1, self.resolve_subject(name, request)),
            ["compatibility", "subjects", name, ..] => (2, self.resolve_subject(name, request)),
            // An alias has its own configuration, which names its target.
            ["config" | "mode", name] => (1, request.subject(name)),
            ["config" | "mode"] => (1, request.subject("")),
            _ => return Ok(steps),
        };
        match steps.get_mut(at) {
            Some(step) => subject.full().clone_into(step),
            None => steps.push(subject.full().to_owned()),
        }
        Ok(steps)
    }

    fn get(&self, path: &[&str], request: &Request<'_>) -> Result<Value, ApiError> {
        Ok(match path {
            [""] => json!({}),
            ["subjects"] => self.list_subjects(request),
            ["subjects", subject, "versions"] => self.list_versions(subject, request)?,
            ["subjects", subject, "metadata"] => self.get_by_metadata(subject, request)?,
            ["subjects", subject, "versions", version] => self.get_version(subject, version, request)?,
            ["subjects", subject, "versions", version, "schema"] => {
                self.get_version(subject, version, request)?["schema"].take()
            }
            ["subjects", subject, "versions", version, "referencedby"] => {
                self.list_referrers(subject, version, request)?
            }
            ["schemas"] => self.list_schemas(request),
            ["schemas", "types"] => Kind::ALL.iter().map(|kind| json!(kind.name())).collect(),
            ["schemas", "ids", id] => self.get_by_id(id, None, request)?,
            ["schemas", "ids", id, part] => self.get_by_id(id, Some(part), request)?,
            ["schemas", "guids", guid] => self.get_by_guid(guid, None, request)?,
            ["schemas", "guids", guid, part] => self.get_by_guid(guid, Some(part), request)?,
            ["contexts"] => self.list_contexts(request),
            _ => return Err(ApiError::no_path()),
        })
    }
}

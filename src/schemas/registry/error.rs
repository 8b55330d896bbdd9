//! Errors of the registry's API. The first three digits of a code are the HTTP status.

use serde_json::{Value, json};

use crate::Invalid;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiError {
    pub code: u32,
    pub message: String,
}

impl ApiError {
    pub fn new(code: u32, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    pub fn status(&self) -> u16 {
        let status = if self.code >= 10_000 { self.code / 100 } else { self.code };
        u16::try_from(status).unwrap_or(500)
    }

    pub fn body(&self) -> Value {
        json!({ "error_code": self.code, "message": self.message })
    }

    /// The body for Apicurio's clients, which read the fields of RFC 9457.
    pub fn problem(&self) -> Value {
        let mut body = self.body();
        body["status"] = json!(self.status());
        body["title"] = json!(self.message);
        body["detail"] = json!(self.message);
        body
    }

    pub(super) fn no_subject(subject: &str) -> Self {
        Self::new(40401, format!("Subject '{subject}' not found."))
    }

    pub(super) fn no_version(version: impl std::fmt::Display) -> Self {
        Self::new(40402, format!("Version {version} not found."))
    }

    pub(super) fn no_schema() -> Self {
        Self::new(40403, "Schema not found")
    }

    pub(super) fn invalid_schema(why: impl std::fmt::Display) -> Self {
        Self::new(42201, format!("Invalid schema: {why}"))
    }

    pub(super) fn not_permitted(why: impl Into<String>) -> Self {
        Self::new(42205, why)
    }

    pub(super) fn no_path() -> Self {
        Self::new(404, "HTTP 404 Not Found")
    }

    pub fn wrong_method() -> Self {
        Self::new(405, "HTTP 405 Method Not Allowed")
    }
}

impl From<Invalid> for ApiError {
    fn from(error: Invalid) -> Self {
        Self::invalid_schema(error)
    }
}

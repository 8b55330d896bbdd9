//! The error that a broker or controller returns for a request, or for one item of it.

use std::fmt;

use super::errors::ErrorCode;
use super::text::Str;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiError {
    pub code: ErrorCode,
    /// Set if there is more to say than the code does. Sent only if the response has an ErrorMessage field.
    pub message: Option<Str>,
}

impl ApiError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: Some(Str::from(message.into())) }
    }

    /// The message, or else the description of the code.
    pub fn description(&self) -> &str {
        self.message.as_deref().unwrap_or(self.code.message())
    }

    /// The ErrorCode and ErrorMessage fields of a response.
    pub fn fields(&self) -> (i16, Option<Str>) {
        (self.code.code(), self.message.clone())
    }
}

impl From<ErrorCode> for ApiError {
    fn from(code: ErrorCode) -> Self {
        Self { code, message: None }
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.message {
            Some(message) => write!(f, "{}: {message}", self.code.name()),
            None => f.write_str(self.code.name()),
        }
    }
}

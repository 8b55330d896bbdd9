//! One incompatibility between two schemas: its error type as Confluent's registry names it, and a description.

use std::fmt;

/// The names of the two schemas in messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sides {
    pub reader: &'static str,
    pub writer: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    pub kind: &'static str,
    pub description: String,
    /// Avro's own message, for Avro schemas.
    info: Option<String>,
}

impl Difference {
    pub fn avro(kind: &'static str, description: String, info: String) -> Self {
        Self { kind, description, info: Some(info) }
    }

    pub fn new(kind: &'static str, description: String) -> Self {
        Self { kind, description, info: None }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, description, info } = self;
        match info {
            Some(info) => {
                write!(f, "{{errorType:'{kind}', description:'{description}', additionalInfo:'{info}'}}")
            }
            None => write!(f, "{{errorType:\"{kind}\", description:\"{description}\"}}"),
        }
    }
}

//! What can be wrong with a configuration, said with the key, the value and what to do.

use thiserror::Error;

use super::properties::shortened;

/// A configuration that is refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ConfigError {
    #[error("unknown configuration {:?}{}", shortened(.name), suggestion(.nearest.as_deref()))]
    UnknownKey {
        /// The key as it was given.
        name: String,
        /// The known key that is most like it.
        nearest: Option<String>,
    },
    /// The value has the wrong type or range. Kafka's form of the message.
    #[error("Invalid value {value} for configuration {name}: {why}")]
    InvalidValue {
        name: String,
        /// The value; hidden where it is a password.
        value: String,
        /// What is wrong with it.
        why: String,
    },
    /// The value asks for a part that is not there.
    #[error("{name}={value} is rejected: klamm does not support {part} yet; leave {name} at its default")]
    NotBuilt {
        name: String,
        /// The value; hidden where it is a password.
        value: String,
        /// What it waits for.
        part: String,
    },
    /// Two settings that cannot both hold.
    #[error("{0}")]
    Conflict(String),
    /// Several things at once, so that they can be put right at once.
    #[error("{} settings are invalid:{}", .0.len(), lines(.0))]
    Several(Vec<ConfigError>),
    /// The text of a properties file cannot be read.
    #[error("line {line}: {why}")]
    Syntax {
        /// Counted from 1.
        line: usize,
        why: String,
    },
}

impl ConfigError {
    /// The key that it is about, where it is about one.
    #[must_use]
    pub fn key(&self) -> Option<&str> {
        match self {
            Self::UnknownKey { name, .. } | Self::InvalidValue { name, .. } | Self::NotBuilt { name, .. } => {
                Some(name)
            }
            Self::Conflict(_) | Self::Several(_) | Self::Syntax { .. } => None,
        }
    }

    /// The same of another key: one that stands for a single listener.
    pub(super) fn of_key(mut self, key: &str) -> Self {
        if let Self::InvalidValue { name, .. } | Self::NotBuilt { name, .. } = &mut self {
            key.clone_into(name);
        }
        self
    }
}

fn lines(errors: &[ConfigError]) -> String {
    errors.iter().map(|error| format!("\n  {error}")).collect()
}

fn suggestion(nearest: Option<&str>) -> String {
    match nearest {
        Some(name) => format!("; did you mean {name:?}?"),
        None => "; the names are those of Apache Kafka 4.4".to_owned(),
    }
}

/// What is said once at the start, and does not stop it.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Warning {
    /// Keys of a file that no version of klamm or Kafka 4.4 knows.
    #[error("unknown configurations are ignored: {}", .0.iter().map(|name| shortened(name)).collect::<Vec<_>>().join(", "))]
    UnknownKeys(Vec<String>),
    /// Keys of listeners with TLS or SASL, where there is none.
    #[error("no listener uses {part}, so these settings have no effect: {}", .names.join(", "))]
    OfNoListener { part: &'static str, names: Vec<String> },
    /// Keys of a file whose values Kafka would read as other text.
    #[error(
        "klamm reads the file as UTF-8, Apache Kafka as ISO 8859-1, so these values differ: {}; use \\uXXXX \
        escapes, which both read the same way",
        .0.join(", ")
    )]
    Encoding(Vec<String>),
    /// A key that is accepted and does nothing, now or ever.
    #[error("{name}={value} has no effect: {why}")]
    NoEffect {
        name: String,
        /// Its value; hidden where it is a password.
        value: String,
        why: String,
    },
}

//! Configuration errors and warnings, each with the key, the value and a remedy.

use std::borrow::Cow;

use thiserror::Error;

use super::classes::STANDARD_AUTHORIZER;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ConfigError {
    #[error("unknown configuration {:?}{}", shortened(.name), suggestion(.nearest.as_deref()))]
    UnknownKey {
        name: String,
        /// The most similar known key.
        nearest: Option<String>,
    },
    /// The value has the wrong type or range. Kafka's form of the message.
    #[error("Invalid value {value} for configuration {name}: {why}")]
    InvalidValue {
        name: String,
        /// Hidden for a password.
        value: String,
        why: String,
    },
    /// The value needs a feature that klamm does not support.
    #[error("{name}={value} is rejected: klamm does not support {part} yet; {}", instead(.name))]
    Unsupported {
        name: String,
        /// Hidden for a password.
        value: String,
        /// The missing feature.
        part: String,
    },
    #[error("{0}")]
    Conflict(String),
    /// Several errors, reported together so that they can be fixed together.
    #[error("{} settings are invalid:{}", .0.len(), lines(.0))]
    Several(Vec<ConfigError>),
    /// A syntax error in a properties file.
    #[error("line {line}: {why}")]
    Syntax {
        /// Counted from 1.
        line: usize,
        why: String,
    },
}

impl ConfigError {
    pub fn key(&self) -> Option<&str> {
        match self {
            Self::UnknownKey { name, .. }
            | Self::InvalidValue { name, .. }
            | Self::Unsupported { name, .. } => Some(name),
            Self::Conflict(_) | Self::Several(_) | Self::Syntax { .. } => None,
        }
    }

    /// Replaces the key, for an error in a per-listener override.
    pub(super) fn of_key(mut self, key: &str) -> Self {
        if let Self::InvalidValue { name, .. } | Self::Unsupported { name, .. } = &mut self {
            key.clone_into(name);
        }
        self
    }
}

/// Unsupported keys that protect something, which their defaults would silently not, and what does it in klamm.
const REPLACEMENTS: &[(&str, &str)] = &[
    ("alter.config.policy.class.name", "ACLs for the operation AlterConfigs"),
    ("create.topic.policy.class.name", "ACLs for the operation Create"),
    ("client.quota.callback.class", "quotas ('klamm quotas set')"),
    ("principal.builder.class", "ssl.principal.mapping.rules"),
    ("remote.log.storage.system.enable", "klamm.tier.url (--tier s3://BUCKET/PREFIX)"),
    (
        "sasl.oauthbearer.jwt.validator.class",
        "sasl.oauthbearer.jwks.endpoint.url and the sasl.oauthbearer.expected.* keys",
    ),
    ("ssl.engine.factory.class", "ssl.keystore.location and ssl.truststore.location"),
];

/// What to do about an unsupported value. The name may have a listener's prefix.
fn instead(name: &str) -> String {
    if name.ends_with("authorizer.class.name") {
        return format!("for ACLs, set {name}={STANDARD_AUTHORIZER}");
    }
    match REPLACEMENTS.iter().find(|(key, _)| name.ends_with(key)) {
        Some((_, replacement)) => format!("replace it with {replacement}"),
        None => format!("leave {name} at its default"),
    }
}

/// Truncates a name or value for a message: a file passed by accident may be one line of megabytes.
pub fn shortened(text: &str) -> Cow<'_, str> {
    const CHARACTERS_MAX: usize = 120;
    match text.char_indices().nth(CHARACTERS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]).into(),
        None => text.into(),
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

/// Logged once at startup, and not fatal.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Warning {
    /// Keys of a file that no version of klamm or Kafka 4.4 knows.
    #[error("unknown configurations are ignored: {}", .0.iter().map(|name| shortened(name)).collect::<Vec<_>>().join(", "))]
    UnknownKeys(Vec<String>),
    /// A key of Kafka 3 whose effect is lost without the keys that replaced it.
    #[error("{name} is a key of Apache Kafka 3, and is ignored: give its value to {}", .successors.join(" and "))]
    Renamed { name: String, successors: Vec<&'static str> },
    /// TLS or SASL keys, although no listener uses that protocol.
    #[error("no listener uses {part}, so these settings have no effect: {}", .names.join(", "))]
    NoListenerUses { part: &'static str, names: Vec<String> },
    /// Per-listener TLS or SASL keys that name no listener with that protocol.
    #[error(
        "these settings name no listener that uses them, so they have no effect: {}; in a KAFKA_ variable, an \
        underscore in a listener's name is written as two",
        .0.join(", ")
    )]
    NoSuchListener(Vec<String>),
    /// The broker-wide `ssl.client.auth`, which a `SASL_SSL` listener ignores.
    #[error(
        "ssl.client.auth={value} does not apply to listener {listener}, which uses SASL and asks for no client \
        certificate: set {key}={value}"
    )]
    ClientAuthWithSasl { listener: String, key: String, value: String },
    /// `--user` without an authorizer.
    #[error(
        "authorizer.class.name is empty, which turns off the ACLs that --user enables: every client may do everything"
    )]
    AuthorizerIsOff,
    /// Keys of a file whose values Kafka would read as other text.
    #[error(
        "klamm reads the file as UTF-8, Apache Kafka as ISO 8859-1, so these values differ: {}; use \\uXXXX \
        escapes, which both read the same way",
        .0.join(", ")
    )]
    Encoding(Vec<String>),
    /// A key that is accepted but has no effect.
    #[error("{name}={value} has no effect: {why}")]
    NoEffect {
        name: String,
        /// Hidden for a password.
        value: String,
        why: String,
    },
}

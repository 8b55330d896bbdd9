//! Principals: who a request comes from, as Kafka writes it, `User:anna`.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

/// The kind that all of Kafka's own authentications give.
pub const USER: &str = "User";
/// The type of a command that has come through the socket of a log directory. No login gives it.
const UID: &str = "Uid";
/// The type of a service that the node runs as a child process. No authentication mechanism yields it.
const SERVICE: &str = "Service";
const SCHEMA_REGISTRY: &str = "schema-registry";

/// Who a request comes from.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal {
    /// `User` but where somebody has principals of their own.
    pub kind: String,
    /// The name, which may have colons in it.
    pub name: String,
    /// Whether a delegation token has proved it: such a one may make no tokens.
    pub by_token: bool,
}

/// A text that names no principal.
#[derive(Debug, Error, PartialEq, Eq)]
#[error("{0:?} is not a principal; expected TYPE:NAME, such as User:anna")]
pub struct InvalidPrincipal(String);

impl Principal {
    /// A user.
    #[must_use]
    pub fn user(name: &str) -> Self {
        Self { kind: USER.to_owned(), name: name.to_owned(), by_token: false }
    }

    /// Somebody who has not said who they are.
    #[must_use]
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    /// A process of this user id that has proved that it may write the node's log directory.
    #[must_use]
    pub fn directory_writer(uid: u32) -> Self {
        Self { kind: UID.to_owned(), name: uid.to_string(), by_token: false }
    }

    /// Whether it is a [`Principal::directory_writer`].
    #[must_use]
    pub fn is_directory_writer(&self) -> bool {
        self.kind == UID && !self.by_token
    }

    /// The schema registry that `klamm serve --registry` supervises.
    #[must_use]
    pub fn schema_registry() -> Self {
        Self { kind: SERVICE.to_owned(), name: SCHEMA_REGISTRY.to_owned(), by_token: false }
    }

    /// False for a delegation token, whose owner can be given any principal type.
    #[must_use]
    pub fn is_schema_registry(&self) -> bool {
        self.kind == SERVICE && self.name == SCHEMA_REGISTRY && !self.by_token
    }

    /// Whether they are one and the same, however each has proved it.
    #[must_use]
    pub fn is_same_as(&self, other: &Self) -> bool {
        (&self.kind, &self.name) == (&other.kind, &other.name)
    }

    /// Whether it may ask for anything about delegation tokens: it has proved who it is, and not by a token.
    #[must_use]
    pub fn may_ask_for_tokens(&self) -> bool {
        !self.by_token && !self.is_same_as(&Self::anonymous())
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}

impl FromStr for Principal {
    type Err = InvalidPrincipal;

    fn from_str(text: &str) -> Result<Self, InvalidPrincipal> {
        match text.split_once(':') {
            Some((kind, name)) if !kind.is_empty() && !name.is_empty() => {
                Ok(Self { kind: kind.to_owned(), name: name.to_owned(), by_token: false })
            }
            _ => Err(InvalidPrincipal(text.to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_round_trips() {
        for text in ["User:anna", "User:CN=anna,O=x:y", "Role:ops"] {
            assert_eq!(text.parse::<Principal>().unwrap().to_string(), text);
        }
        for text in ["", "anna", ":anna", "User:"] {
            assert_eq!(text.parse::<Principal>(), Err(InvalidPrincipal(text.to_owned())));
        }
    }
}

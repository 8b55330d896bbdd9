//! Principals: the identity of a request's sender, in Kafka's form `User:anna`.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

/// The principal type of all of Kafka's built-in authentication mechanisms.
pub const USER: &str = "User";
/// The type of a command that connects through a log directory's socket. No authentication mechanism yields it.
const UID: &str = "Uid";
/// The type of a service that the node runs as a child process. No authentication mechanism yields it.
const SERVICE: &str = "Service";
const SCHEMA_REGISTRY: &str = "schema-registry";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal {
    /// `User`, except for custom principal types.
    pub kind: String,
    /// May contain colons.
    pub name: String,
    /// Authenticated with a delegation token; such a principal may not create tokens.
    pub by_token: bool,
}

#[derive(Debug, Error, PartialEq, Eq)]
#[error("{0:?} is not a principal; expected TYPE:NAME, such as User:anna")]
pub struct InvalidPrincipal(String);

impl Principal {
    pub fn user(name: &str) -> Self {
        Self { kind: USER.to_owned(), name: name.to_owned(), by_token: false }
    }

    /// An unauthenticated client.
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    /// A process with this user id that has proved write access to the node's log directory.
    pub fn directory_writer(uid: u32) -> Self {
        Self { kind: UID.to_owned(), name: uid.to_string(), by_token: false }
    }

    pub fn is_directory_writer(&self) -> bool {
        self.kind == UID && !self.by_token
    }

    /// The schema registry that `klamm serve --registry` supervises.
    pub fn schema_registry() -> Self {
        Self { kind: SERVICE.to_owned(), name: SCHEMA_REGISTRY.to_owned(), by_token: false }
    }

    /// False for a delegation token, whose owner can be given any principal type.
    pub fn is_schema_registry(&self) -> bool {
        self.kind == SERVICE && self.name == SCHEMA_REGISTRY && !self.by_token
    }

    /// Compares type and name, ignoring `by_token`.
    pub fn is_same_as(&self, other: &Self) -> bool {
        (&self.kind, &self.name) == (&other.kind, &other.name)
    }

    /// Delegation token requests require an authenticated principal that did not itself use a token.
    pub fn allows_token_requests(&self) -> bool {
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

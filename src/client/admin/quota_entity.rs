//! Quota entities: `user:NAME`, `client:NAME`, `user:NAME/client:NAME` and `ip:ADDRESS`. Omitting a name selects the
//! default entity: `user`, `user:NAME/client`.

use std::fmt;
use std::str::FromStr;

use klamm_types::Order as _;

/// Kafka's entity types and their command-line names.
const WORDS: &[(&str, &str)] = &[("user", "user"), ("client-id", "client"), ("ip", "ip")];

/// A user, a client id, both, or an IP address.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaEntity {
    /// Sorted pairs of entity type and name; `None` is the default entity.
    parts: Vec<(String, Option<String>)>,
}

impl QuotaEntity {
    pub fn new(parts: impl IntoIterator<Item = (String, Option<String>)>) -> Self {
        let mut parts: Vec<_> = parts.into_iter().collect();
        parts.order();
        Self { parts }
    }

    pub fn parts(&self) -> &[(String, Option<String>)] {
        &self.parts
    }

    /// Whether it includes all components of `other`.
    pub fn has(&self, other: &Self) -> bool {
        other.parts.iter().all(|part| self.parts.contains(part))
    }
}

impl FromStr for QuotaEntity {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // A user name may contain any character, so the client id starts at the last "/client".
        let client =
            text.rfind("/client").filter(|at| text.starts_with("user") && ends_word(&text[at + 7..]));
        let (first, client) = match client {
            Some(at) => (&text[..at], Some(&text[at + 1..])),
            None => (text, None),
        };
        let parts: Result<Vec<_>, String> = [Some(first), client].into_iter().flatten().map(part).collect();
        Ok(Self::new(parts?))
    }
}

fn ends_word(rest: &str) -> bool {
    rest.is_empty() || rest.starts_with(':')
}

fn part(text: &str) -> Result<(String, Option<String>), String> {
    let (word, name) = match text.split_once(':') {
        Some((word, name)) => (word, Some(name)),
        None => (text, None),
    };
    let Some((kind, _)) = WORDS.iter().find(|(_, known)| *known == word) else {
        return Err("user:NAME, client:NAME, user:NAME/client:NAME or ip:ADDRESS is expected".to_owned());
    };
    if name == Some("") {
        return Err("missing name after ':'".to_owned());
    }
    Ok(((*kind).to_owned(), name.map(ToOwned::to_owned)))
}

impl fmt::Display for QuotaEntity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // "client-id" sorts before "user", but is printed after it.
        for (index, (kind, name)) in self.parts.iter().rev().enumerate() {
            let word = WORDS.iter().find(|(known, _)| known == kind).map_or(kind.as_str(), |(_, word)| word);
            let separator = if index == 0 { "" } else { "/" };
            match name {
                Some(name) => write!(f, "{separator}{word}:{name}")?,
                None => write!(f, "{separator}{word}")?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quota_entities_round_trip() {
        let both = [
            "user",
            "user:anna",
            "user:CN=anna,O=a/b:c",
            "client",
            "client:app",
            "user/client",
            "user:anna/client",
            "user:anna/client:app:1",
            "user:a/clients",
            "ip",
            "ip:::1",
        ];
        for text in both {
            assert_eq!(text.parse::<QuotaEntity>().unwrap().to_string(), text);
        }
        for bad in ["", "user:", "user:anna/client:", "users", "group:g", "ip/client:a"] {
            assert!(bad.parse::<QuotaEntity>().is_err(), "{bad:?}");
        }
    }

    #[test]
    fn a_users_client_belongs_to_the_user_and_the_client() {
        let pair: QuotaEntity = "user:anna/client:app".parse().unwrap();
        for (part, expected) in
            [("user:anna", true), ("client:app", true), ("user", false), ("client:a", false)]
        {
            assert_eq!(pair.has(&part.parse().unwrap()), expected, "{part}");
        }
        assert_eq!(
            pair.parts(),
            [("client-id".to_owned(), Some("app".to_owned())), ("user".to_owned(), Some("anna".to_owned()))]
        );
    }
}

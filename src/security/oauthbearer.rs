//! OAUTHBEARER (RFC 7628) as Kafka frames it (KIP-255): one message with a token, with `^A` as the separator.
//!
//! ```text
//! C: n,,^Aauth=Bearer TOKEN^A^A                success, or:
//! S: {"status":"invalid_token"}                error challenge
//! C: ^A                                        acknowledgement
//! ```

use serde_json::Value;

use crate::{AuthenticationError, Secret};

const SEPARATOR: char = '\u{1}';

/// The client's acknowledgement of an error challenge.
pub const ERROR_ACK: &[u8] = b"\x01";

/// The error challenge for a rejected token.
pub const INVALID_TOKEN: &[u8] = br#"{"status":"invalid_token"}"#;

/// A client's initial response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bearer {
    pub token: Secret,
    /// Empty, or the token's subject.
    pub authzid: String,
}

impl Bearer {
    pub fn read(message: &[u8]) -> Result<Self, AuthenticationError> {
        let malformed = || AuthenticationError::new("malformed OAUTHBEARER message");
        let text = std::str::from_utf8(message).map_err(|_| malformed())?;
        let (header, pairs) = text.split_once(SEPARATOR).ok_or_else(malformed)?;
        let authzid =
            header.strip_prefix("n,").and_then(|rest| rest.strip_suffix(',')).ok_or_else(malformed)?;
        let authzid = match authzid {
            "" => "",
            named => named.strip_prefix("a=").filter(|name| !name.is_empty()).ok_or_else(malformed)?,
        };
        // Each pair ends with a separator, and so does the message.
        let pairs = pairs.strip_suffix("\u{1}\u{1}").ok_or_else(malformed)?;
        let mut pairs = pairs.split(SEPARATOR).map(|pair| pair.split_once('='));
        let auth = pairs.find_map(|pair| pair.filter(|(key, _)| *key == "auth")).ok_or_else(malformed)?;
        let (scheme, token) = auth.1.split_once(' ').ok_or_else(malformed)?;
        let token = token.trim_start_matches(' ');
        if !scheme.eq_ignore_ascii_case("bearer") || token.is_empty() {
            return Err(malformed());
        }
        let authzid = authzid.replace("=2C", ",").replace("=3D", "=");
        Ok(Self { token: Secret::new(token), authzid })
    }

    /// Builds a client's initial response.
    pub fn message(token: &Secret, extensions: &[(String, String)]) -> Vec<u8> {
        let mut message = format!("n,,{SEPARATOR}auth=Bearer {}{SEPARATOR}", token.reveal());
        for (key, value) in extensions {
            message.push_str(&format!("{key}={value}{SEPARATOR}"));
        }
        message.push(SEPARATOR);
        message.into_bytes()
    }
}

/// What an identity provider or a command has issued.
#[derive(Debug, PartialEq, Eq)]
pub struct IssuedToken {
    pub token: Secret,
    pub lifetime_ms: Option<i64>,
}

impl IssuedToken {
    /// From the response of a token endpoint, or the JSON that a cloud's tool prints.
    pub fn of_json(json: &[u8]) -> Option<Self> {
        let response: Value = serde_json::from_slice(json).ok()?;
        let token = response.get("access_token").or_else(|| response.get("accessToken"))?.as_str()?;
        // Some providers send the number as a string.
        let seconds = &response["expires_in"];
        let seconds = seconds.as_f64().or_else(|| seconds.as_str()?.parse().ok());
        Some(Self {
            token: word(token)?,
            lifetime_ms: seconds.map(|seconds| (seconds.min(1e9) * 1e3) as i64),
        })
    }

    /// From JSON, or the token alone.
    pub fn of_text(text: &[u8]) -> Option<Self> {
        if text.trim_ascii_start().starts_with(b"{") {
            return Self::of_json(text);
        }
        Some(Self { token: word(std::str::from_utf8(text).ok()?.trim())?, lifetime_ms: None })
    }
}

fn word(token: &str) -> Option<Secret> {
    (!token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic())).then(|| Secret::new(token))
}

/// The reason in the error response of a token endpoint, without `secret`, which it may quote.
pub fn rejection_reason(json: &[u8], secret: &Secret) -> Option<String> {
    const CHARACTERS_MAX: usize = 300;
    let response: Value = serde_json::from_slice(json).ok()?;
    let parts: Vec<&str> =
        ["error", "error_description"].iter().filter_map(|key| response[key].as_str()).collect();
    let reason = parts.join(", ").replace(secret.reveal(), "[hidden]");
    let reason: String = reason.chars().filter(|it| !it.is_control()).take(CHARACTERS_MAX).collect();
    (!reason.is_empty()).then_some(reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_round_trips() {
        let token = Secret::new("a.b.c");
        assert_eq!(Bearer::message(&token, &[]), b"n,,\x01auth=Bearer a.b.c\x01\x01");
        let extensions = [("logicalCluster".to_owned(), "lkc-1".to_owned())];
        let message = Bearer::message(&token, &extensions);
        assert_eq!(message, b"n,,\x01auth=Bearer a.b.c\x01logicalCluster=lkc-1\x01\x01");
        assert_eq!(Bearer::read(&message), Ok(Bearer { token: token.clone(), authzid: String::new() }));
        let named = Bearer::read(b"n,a=an=2Cna,\x01host=x\x01auth=bearer  a.b.c\x01\x01");
        assert_eq!(named, Ok(Bearer { token, authzid: "an,na".to_owned() }));
        for bad in [
            &b""[..],
            b"\x01",
            b"n,,\x01\x01",
            b"n,,\x01host=x\x01\x01",
            b"n,,\x01auth=Basic x\x01\x01",
            b"n,,\x01auth=Bearer \x01\x01",
            b"n,,\x01auth=Bearer x\x01",
            b"y,,\x01auth=Bearer x\x01\x01",
            b"n,a=,\x01auth=Bearer x\x01\x01",
        ] {
            assert!(Bearer::read(bad).is_err(), "{bad:?}");
        }
    }
}

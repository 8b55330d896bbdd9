//! OAUTHBEARER (RFC 7628) as Kafka frames it (KIP-255): one message with a token, with `^A` as the separator.
//!
//! ```text
//! C: n,,^Aauth=Bearer TOKEN^A^A                success, or:
//! S: {"status":"invalid_token"}                error challenge
//! C: ^A                                        acknowledgement
//! ```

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

//! The syntax of SCRAM messages: comma-separated `k=value` attributes, with commas and equals signs escaped in names.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::AuthenticationError;

pub(super) fn attributes(text: &str) -> Result<Vec<(&str, &str)>, AuthenticationError> {
    let pairs = text.split(',').map(|part| part.split_once('=').filter(|(key, _)| !key.is_empty()));
    pairs.collect::<Option<_>>().ok_or_else(malformed)
}

pub(super) fn malformed() -> AuthenticationError {
    AuthenticationError::new("malformed SCRAM message")
}

pub(super) fn text(message: &[u8]) -> Result<&str, AuthenticationError> {
    std::str::from_utf8(message).map_err(|_| malformed())
}

pub(super) fn encode(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

pub(super) fn decode(text: &str) -> Result<Vec<u8>, AuthenticationError> {
    STANDARD.decode(text).map_err(|_| malformed())
}

pub(super) fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

pub(super) fn unescape(name: &str) -> Result<String, AuthenticationError> {
    let mut plain = String::new();
    let mut rest = name;
    while let Some((before, after)) = rest.split_once('=') {
        let (escaped, behind) = after.split_at_checked(2).ok_or_else(malformed)?;
        plain.push_str(before);
        plain.push(match escaped {
            "2C" => ',',
            "3D" => '=',
            _ => return Err(malformed()),
        });
        rest = behind;
    }
    plain.push_str(rest);
    if plain.is_empty() { Err(malformed()) } else { Ok(plain) }
}

//! Validates JSON Web Tokens (RFC 7519) as Kafka 4.4's brokers do (KIP-768).

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Map, Value};

use crate::jwks::Jwks;
use crate::{AuthenticationError, Secret};

/// Far above the size of any real token.
const TOKEN_BYTES_MAX: usize = 64 << 10;
const CLAIM_CHARS_LOGGED: usize = 200;

/// The claims that a token must have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rules {
    /// The token must name one of them; empty accepts any audience.
    pub audiences: Vec<String>,
    pub issuer: Option<String>,
    /// The claim that names the user.
    pub subject_claim: String,
    pub scope_claim: String,
    pub required_scopes: Vec<String>,
    /// The tolerated clock skew between the issuer and this node.
    pub clock_skew_ms: i64,
}

impl Default for Rules {
    fn default() -> Self {
        Self {
            audiences: Vec::new(),
            issuer: None,
            subject_claim: "sub".to_owned(),
            scope_claim: "scope".to_owned(),
            required_scopes: Vec::new(),
            clock_skew_ms: 0,
        }
    }
}

/// The result of a successful validation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Accepted {
    pub subject: String,
    /// Milliseconds since the Unix epoch.
    pub expires_ms: i64,
}

struct Token<'a> {
    header: Map<String, Value>,
    claims: Map<String, Value>,
    signing_input: &'a [u8],
    signature: Vec<u8>,
}

fn malformed(what: impl fmt::Display) -> AuthenticationError {
    AuthenticationError::new(format!("malformed token: {what}"))
}

/// A claim's value for a log line: escaped and shortened, because the client chose it.
fn quoted(claim: &str) -> String {
    format!("{:?}", claim.chars().take(CLAIM_CHARS_LOGGED).collect::<String>())
}

impl<'a> Token<'a> {
    fn read(token: &'a str) -> Result<Self, AuthenticationError> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(malformed("it is too long"));
        }
        let parts: Vec<&str> = token.split('.').collect();
        let [header, claims, signature] = parts[..] else {
            return Err(malformed("it does not consist of three parts"));
        };
        let decode = |part: &str| URL_SAFE_NO_PAD.decode(part).map_err(|_| malformed("it is not base64"));
        let object = |part: &str| match serde_json::from_slice(&decode(part)?) {
            Ok(Value::Object(object)) => Ok(object),
            _ => Err(malformed("its header or payload is not a JSON object")),
        };
        Ok(Self {
            header: object(header)?,
            claims: object(claims)?,
            signing_input: &token.as_bytes()[..header.len() + 1 + claims.len()],
            signature: decode(signature)?,
        })
    }

    fn algorithm(&self) -> Result<&str, AuthenticationError> {
        if self.header.contains_key("crit") {
            return Err(malformed("it has critical header extensions (crit), which klamm does not support"));
        }
        self.header
            .get("alg")
            .and_then(Value::as_str)
            .ok_or_else(|| malformed("its header has no algorithm (alg)"))
    }

    /// A timestamp claim, in milliseconds since the Unix epoch.
    fn time(&self, claim: &str) -> Result<Option<i64>, AuthenticationError> {
        let Some(value) = self.claims.get(claim) else { return Ok(None) };
        let seconds = value.as_f64().filter(|seconds| *seconds >= 0.0);
        let seconds = seconds.ok_or_else(|| malformed(format!("its {claim} claim is not a timestamp")))?;
        Ok(Some((seconds * 1e3) as i64))
    }

    /// A claim that is a string or a list of strings.
    fn texts(&self, claim: &str) -> Result<Vec<&str>, AuthenticationError> {
        let wrong = || malformed(format!("its {claim} claim is not a string or a list of strings"));
        match self.claims.get(claim) {
            None | Some(Value::Null) => Ok(Vec::new()),
            Some(Value::String(text)) => Ok(vec![text]),
            Some(Value::Array(items)) => items.iter().map(|item| item.as_str().ok_or_else(wrong)).collect(),
            Some(_) => Err(wrong()),
        }
    }

    fn check(&self, rules: &Rules, now_ms: i64) -> Result<Accepted, AuthenticationError> {
        let skew = rules.clock_skew_ms;
        let expires_ms = self.time("exp")?.ok_or_else(|| malformed("it has no exp claim"))?;
        if expires_ms <= now_ms.saturating_sub(skew) {
            return Err(AuthenticationError::new("token has expired (exp)"));
        }
        if self.time("nbf")?.is_some_and(|from| from > now_ms.saturating_add(skew)) {
            return Err(AuthenticationError::new("token is not yet valid (nbf)"));
        }
        let issuer = self.claims.get("iss").and_then(Value::as_str);
        if let Some(expected) = &rules.issuer
            && issuer != Some(expected)
        {
            let issuer = issuer.map_or_else(|| "(none)".to_owned(), quoted);
            return Err(AuthenticationError::new(format!(
                "unexpected issuer {issuer}, expected {expected:?}"
            )));
        }
        let audiences = self.texts("aud")?;
        let is_match = |audience: &String| audiences.contains(&audience.as_str());
        if !rules.audiences.is_empty() && !rules.audiences.iter().any(is_match) {
            let found = quoted(&audiences.join(","));
            let expected = rules.audiences.join(",");
            return Err(AuthenticationError::new(format!(
                "unexpected audience {found}, expected one of {expected:?}"
            )));
        }
        // A scope string may contain several space-separated scopes.
        let scopes = self.texts(&rules.scope_claim)?;
        let scopes: Vec<&str> = scopes.into_iter().flat_map(str::split_whitespace).collect();
        let missing = rules.required_scopes.iter().find(|scope| !scopes.contains(&scope.as_str()));
        if let Some(missing) = missing {
            return Err(AuthenticationError::new(format!("token lacks the required scope {missing:?}")));
        }
        let subject = self.claims.get(&rules.subject_claim).and_then(Value::as_str).map(str::trim);
        match subject {
            Some(subject) if !subject.is_empty() => Ok(Accepted { subject: subject.to_owned(), expires_ms }),
            _ => Err(malformed(format!("its {} claim is missing or empty", rules.subject_claim))),
        }
    }
}

/// The `exp` claim, without verifying the token.
pub fn expiry_ms(token: &Secret) -> Option<i64> {
    Token::read(token.reveal()).ok()?.time("exp").ok()?
}

/// The `kid` header, without verifying the token.
pub fn key_id(token: &Secret) -> Option<String> {
    Token::read(token.reveal()).ok()?.header.get("kid")?.as_str().map(str::to_owned)
}

/// Validates a token's signature against `keys`, and its claims against `rules`.
pub fn check_signed(
    token: &Secret,
    keys: &Jwks,
    rules: &Rules,
    now_ms: i64,
) -> Result<Accepted, AuthenticationError> {
    let token = Token::read(token.reveal())?;
    let id = token.header.get("kid").and_then(Value::as_str);
    keys.check(token.algorithm()?, id, token.signing_input, &token.signature)?;
    if !token.claims.contains_key("iat") {
        return Err(malformed("it has no iat claim"));
    }
    token.check(rules, now_ms)
}

/// Validates the claims of an unsigned token, which anyone can forge. For tests, as in Kafka. Rejects signed tokens.
pub fn check_unsecured(token: &Secret, rules: &Rules, now_ms: i64) -> Result<Accepted, AuthenticationError> {
    let token = Token::read(token.reveal())?;
    if token.algorithm()? != "none" || !token.signature.is_empty() {
        return Err(AuthenticationError::new(
            "token is signed, but no JWKS endpoint is configured to verify it",
        ));
    }
    token.check(rules, now_ms)
}

/// Creates an unsigned token with these claims.
pub fn unsecured(claims: &[(String, String)], now_ms: i64, lifetime_ms: i64) -> Secret {
    let signing_input = claims.iter().map(|(name, value)| (name.clone(), Value::from(value.as_str())));
    let times = [("iat", now_ms), ("exp", now_ms.saturating_add(lifetime_ms))];
    let times = times.map(|(name, ms)| (name.to_owned(), Value::from(ms / 1_000)));
    let claims = Value::Object(signing_input.chain(times).collect()).to_string();
    let [header, claims] = [r#"{"alg":"none"}"#, &claims].map(|part| URL_SAFE_NO_PAD.encode(part));
    Secret::new(format!("{header}.{claims}."))
}

#[cfg(test)]
mod tests;

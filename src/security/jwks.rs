//! The public keys that verify tokens: a JSON Web Key Set (RFC 7517). Symmetric keys are ignored, because anyone who
//! can verify with one can also sign.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{
    self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};
use serde_json::Value;

use crate::AuthenticationError;

#[derive(Debug, Clone, Default)]
pub struct Jwks {
    keys: Vec<Jwk>,
}

#[derive(Debug, Clone)]
struct Jwk {
    id: Option<String>,
    /// Restricts the key to one algorithm.
    algorithm: Option<String>,
    key: PublicKey,
}

#[derive(Debug, Clone)]
enum PublicKey {
    Rsa {
        n: Vec<u8>,
        e: Vec<u8>,
    },
    /// The curve's name, and the point.
    Curve(&'static str, Vec<u8>),
}

/// How a JWS algorithm verifies a signature.
enum Check {
    Rsa(&'static RsaParameters),
    Curve(&'static str, &'static dyn VerificationAlgorithm),
}

/// Only asymmetric algorithms are accepted.
fn check_of(algorithm: &str) -> Option<Check> {
    Some(match algorithm {
        "RS256" => Check::Rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
        "RS384" => Check::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
        "RS512" => Check::Rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
        "PS256" => Check::Rsa(&signature::RSA_PSS_2048_8192_SHA256),
        "PS384" => Check::Rsa(&signature::RSA_PSS_2048_8192_SHA384),
        "PS512" => Check::Rsa(&signature::RSA_PSS_2048_8192_SHA512),
        "ES256" => Check::Curve("P-256", &signature::ECDSA_P256_SHA256_FIXED),
        "ES384" => Check::Curve("P-384", &signature::ECDSA_P384_SHA384_FIXED),
        "EdDSA" => Check::Curve("Ed25519", &signature::ED25519),
        _ => return None,
    })
}

impl Jwks {
    /// Skips encryption keys and unknown key types. Fails if no signature key remains.
    pub fn read(text: &str) -> Result<Self, AuthenticationError> {
        let set: Value =
            serde_json::from_str(text).map_err(|_| AuthenticationError::new("it is not valid JSON"))?;
        let keys = set.get("keys").and_then(Value::as_array);
        let keys = keys.ok_or_else(|| AuthenticationError::new("it has no \"keys\" array"))?;
        let keys: Vec<Jwk> = keys.iter().filter_map(Jwk::read).collect();
        if keys.is_empty() {
            return Err(AuthenticationError::new(
                "it has no RSA, P-256, P-384 or Ed25519 public key for signatures",
            ));
        }
        Ok(Self { keys })
    }

    /// Whether there is a key with this `kid`.
    pub fn has(&self, id: &str) -> bool {
        self.keys.iter().any(|key| key.id.as_deref() == Some(id))
    }

    /// Verifies the signature of `signing_input` with key `id`, or with any key if `id` is `None`.
    pub fn check(
        &self,
        algorithm: &str,
        id: Option<&str>,
        signing_input: &[u8],
        signature: &[u8],
    ) -> Result<(), AuthenticationError> {
        let check = check_of(algorithm).ok_or_else(|| {
            AuthenticationError::new(format!("unsupported token signature algorithm {algorithm:?}"))
        })?;
        let is_match = |key: &&Jwk| {
            id.is_none_or(|id| key.id.as_deref() == Some(id))
                && key.algorithm.as_deref().is_none_or(|only| only == algorithm)
        };
        let mut candidates = self.keys.iter().filter(is_match).peekable();
        if candidates.peek().is_none() {
            let named = id.map(|id| format!(" {id:?}")).unwrap_or_default();
            return Err(AuthenticationError::new(format!("the JWKS has no key{named} for {algorithm}")));
        }
        if candidates.any(|key| key.key.verifies(&check, signing_input, signature)) {
            return Ok(());
        }
        Err(AuthenticationError::new("invalid token signature"))
    }
}

impl Jwk {
    fn read(value: &Value) -> Option<Self> {
        let text = |name: &str| value.get(name).and_then(Value::as_str);
        let bytes = |name: &str| URL_SAFE_NO_PAD.decode(text(name)?.trim_end_matches('=')).ok();
        if text("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let key = match (text("kty")?, text("crv")) {
            ("RSA", _) => PublicKey::Rsa { n: without_zeros(bytes("n")?), e: without_zeros(bytes("e")?) },
            ("EC", Some("P-256")) => PublicKey::Curve("P-256", point(&bytes("x")?, &bytes("y")?)),
            ("EC", Some("P-384")) => PublicKey::Curve("P-384", point(&bytes("x")?, &bytes("y")?)),
            ("OKP", Some("Ed25519")) => PublicKey::Curve("Ed25519", bytes("x")?),
            _ => return None,
        };
        Some(Self { id: text("kid").map(str::to_owned), algorithm: text("alg").map(str::to_owned), key })
    }
}

/// Strips the leading zero bytes of a big-endian number.
fn without_zeros(number: Vec<u8>) -> Vec<u8> {
    number.into_iter().skip_while(|byte| *byte == 0).collect()
}

/// A point of a curve, uncompressed.
fn point(x: &[u8], y: &[u8]) -> Vec<u8> {
    [&[4], x, y].concat()
}

impl PublicKey {
    fn verifies(&self, check: &Check, signing_input: &[u8], signature: &[u8]) -> bool {
        match (self, check) {
            (Self::Rsa { n, e }, Check::Rsa(parameters)) => {
                RsaPublicKeyComponents { n, e }.verify(parameters, signing_input, signature).is_ok()
            }
            (Self::Curve(curve, point), Check::Curve(expected, algorithm)) => {
                curve == expected
                    && UnparsedPublicKey::new(*algorithm, point).verify(signing_input, signature).is_ok()
            }
            _ => false,
        }
    }
}

//! Secrets that are never logged: passwords, tokens, keys.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;

/// The length of a derived password, before base64.
const PASSWORD_BYTES: usize = 24;

/// A string that is hidden in logs, errors and debug output.
#[derive(Clone, Default)]
pub struct Secret(String);

impl Secret {
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// The password for these random bytes: letters, digits, `-` and `_`.
    pub fn generate(random: [u8; PASSWORD_BYTES]) -> Self {
        Self(URL_SAFE_NO_PAD.encode(random))
    }

    pub fn reveal(&self) -> &str {
        &self.0
    }

    /// Compares in constant time.
    pub fn is(&self, given: &str) -> bool {
        constant_time_eq(self.0.as_bytes(), given.as_bytes())
    }

    /// Derives a password for `purpose` from this secret: letters, digits, `-` and `_`. It reveals neither the secret
    /// nor the passwords for other purposes.
    #[must_use]
    pub fn password_for(&self, purpose: &str) -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.0.as_bytes());
        let derived = hmac::sign(&key, purpose.as_bytes());
        Self(URL_SAFE_NO_PAD.encode(&derived.as_ref()[..PASSWORD_BYTES]))
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Self) -> bool {
        self.is(&other.0)
    }
}

impl Eq for Secret {}

/// Compares digests, so the time does not depend on where the inputs differ.
pub fn constant_time_eq(left: &[u8], right: &[u8]) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA256, b"klamm compares");
    hmac::verify(&key, right, hmac::sign(&key, left).as_ref()).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cve_2021_38153_secrets_are_compared_by_their_digests_and_never_shown() {
        let secret = Secret::new("open sesame");
        assert!(secret.is("open sesame"));
        for other in ["", "open sesam", "open sesame!", "Open sesame"] {
            assert!(!secret.is(other), "{other:?}");
        }
        assert_eq!(format!("{secret:?}"), "[hidden]");
    }

    #[test]
    fn a_password_follows_from_its_secret_and_purpose() {
        let secret = Secret::new("open sesame");
        let password = secret.password_for("anna");
        assert_eq!(password, secret.password_for("anna"));
        assert_eq!(password.reveal().len(), 32);
        assert!(password.reveal().chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c)));
        assert_ne!(password, secret.password_for("bert"));
        assert_ne!(password, Secret::new("open barley").password_for("anna"));
    }
}

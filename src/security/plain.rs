//! PLAIN (RFC 4616): `[authzid] NUL name NUL password`, in one message.

use crate::{AuthenticationError, Secret};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Credentials {
    pub user: String,
    pub password: Secret,
}

impl Credentials {
    /// Parses a client's message. An authorization id other than the user name is rejected.
    pub fn read(message: &[u8]) -> Result<Self, AuthenticationError> {
        let text = std::str::from_utf8(message)
            .map_err(|_| AuthenticationError::new("malformed PLAIN message: not UTF-8"))?;
        let parts: Vec<&str> = text.split('\0').collect();
        let [authzid, user, password] = parts[..] else {
            return Err(AuthenticationError::new("malformed PLAIN message: expected three parts"));
        };
        if user.is_empty() || password.is_empty() {
            return Err(AuthenticationError::new("empty user name or password"));
        }
        if !authzid.is_empty() && authzid != user {
            return Err(AuthenticationError::new(format!(
                "authorization id {authzid:?} differs from user name {user:?}"
            )));
        }
        Ok(Self { user: user.to_owned(), password: Secret::new(password) })
    }

    /// Builds the client's message.
    pub fn message(&self) -> Vec<u8> {
        format!("\0{}\0{}", self.user, self.password.reveal()).into_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_round_trips() {
        let login = Credentials { user: "tim".to_owned(), password: Secret::new("tan staaf tan staaf") };
        assert_eq!(login.message(), b"\0tim\0tan staaf tan staaf");
        assert_eq!(Credentials::read(&login.message()), Ok(login));
        for bad in [&b""[..], b"tim", b"\0tim", b"\0tim\0", b"\0\0x", b"\0tim\0x\0y", b"\0tim\0\xff"] {
            assert!(Credentials::read(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn cve_2017_12610_impersonation_is_rejected() {
        assert!(Credentials::read(b"tim\0tim\0secret").is_ok());
        let error = Credentials::read(b"admin\0tim\0secret").unwrap_err();
        assert!(error.0.contains("admin") && !error.0.contains("secret"), "{error}");
    }
}

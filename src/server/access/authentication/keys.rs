//! The keys that validate OAUTHBEARER tokens: a JWKS from an identity provider, or from a file that may change while
//! the broker runs.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use klamm_config::JwksRefresh;
use klamm_security::jaas::Entry;
use klamm_security::jwks::Jwks;
use klamm_security::{AuthenticationError, Secret, jwt};
use parking_lot::Mutex;
use thiserror::Error;
use tracing::{info, warn};

use super::key_endpoint::KeyEndpoint;

#[derive(Debug, Error)]
pub enum KeysError {
    #[error("invalid JWKS URL {url:?}: {why} (expected https://HOST/PATH, http://HOST/PATH or file:///PATH)")]
    NoUrl { url: String, why: &'static str },
    #[error("{url}: {why}")]
    Tls { url: String, why: String },
    #[error("cannot read {}: {error}", .path.display())]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("{} is not a valid JWKS: {why}", .path.display())]
    NoKeys { path: PathBuf, why: AuthenticationError },
}

pub(crate) enum Keys {
    File(KeyFile),
    Endpoint(Arc<KeyEndpoint>),
}

pub(crate) struct KeyFile {
    path: PathBuf,
    known: Mutex<Known>,
}

/// The keys, and the file's modification time when they were read.
#[derive(Clone)]
struct Known {
    modified: Option<SystemTime>,
    keys: Arc<Jwks>,
}

impl Keys {
    /// `module` is the OAUTHBEARER login module, which may have TLS options.
    pub(super) fn open(url: &str, refresh: JwksRefresh, module: Option<&Entry>) -> Result<Self, KeysError> {
        if let Some(path) = url.strip_prefix("file://").filter(|path| path.starts_with('/')) {
            let path = PathBuf::from(path);
            let known = Mutex::new(read(&path)?);
            return Ok(Self::File(KeyFile { path, known }));
        }
        let parsed = url.trim().parse().map_err(|why| KeysError::NoUrl { url: url.to_owned(), why })?;
        Ok(Self::Endpoint(KeyEndpoint::new(parsed, refresh, module)?))
    }

    pub(super) fn check(
        &self,
        token: &Secret,
        rules: &jwt::Rules,
        now_ms: i64,
    ) -> Result<jwt::Accepted, AuthenticationError> {
        match self {
            Self::File(file) => file.check(token, rules, now_ms),
            Self::Endpoint(endpoint) => endpoint.check(token, rules, now_ms),
        }
    }
}

impl KeyFile {
    /// If validation fails and the file has changed, reloads it and tries again.
    fn check(
        &self,
        token: &Secret,
        rules: &jwt::Rules,
        now_ms: i64,
    ) -> Result<jwt::Accepted, AuthenticationError> {
        let known = self.known.lock().clone();
        match jwt::check_signed(token, &known.keys, rules, now_ms) {
            Err(_) if modified(&self.path) != known.modified => {}
            outcome => return outcome,
        }
        match read(&self.path) {
            Ok(read) => {
                info!(file = %self.path.display(), "reloaded the JWKS");
                *self.known.lock() = read.clone();
                jwt::check_signed(token, &read.keys, rules, now_ms)
            }
            Err(error) => {
                warn!("cannot reload the JWKS, keeping the previous keys: {error}");
                jwt::check_signed(token, &known.keys, rules, now_ms)
            }
        }
    }
}

fn modified(path: &Path) -> Option<SystemTime> {
    std::fs::metadata(path).and_then(|metadata| metadata.modified()).ok()
}

fn read(path: &Path) -> Result<Known, KeysError> {
    let modified = modified(path);
    let text = std::fs::read_to_string(path)
        .map_err(|error| KeysError::Unreadable { path: path.to_owned(), error })?;
    let keys = Jwks::read(&text).map_err(|why| KeysError::NoKeys { path: path.to_owned(), why })?;
    Ok(Known { modified, keys: Arc::new(keys) })
}

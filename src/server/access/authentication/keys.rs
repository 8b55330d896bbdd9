//! The keys that validate OAUTHBEARER tokens: a JWKS from an identity provider, or from a file that may change while
//! the broker runs.
//!
//! Authentication never waits for a provider. Its keys are fetched before the listeners open, then every
//! `sasl.oauthbearer.jwks.endpoint.refresh.ms`, and soon after a token names an unknown key. While the provider is unavailable,
//! the previous keys stay in use.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwapOption;
use klamm_config::{JwksRefresh, TlsSettings};
use klamm_net::http::Url;
use klamm_net::tls::TlsClient;
use klamm_security::jaas::Entry;
use klamm_security::jwks::Jwks;
use klamm_security::{AuthenticationError, Secret, jwt};
use klamm_types::{Backoff, Clock};
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::Notify;
use tracing::{info, warn};

/// The largest JWKS accepted.
const KEYS_BYTES_MAX: usize = 1 << 20;
/// The minimum interval between fetches that tokens with unknown key ids trigger.
const UNKNOWN_KEY_PAUSE: Duration = Duration::from_secs(10);
/// The minimum refresh interval, whatever is configured.
const REFRESH_MIN: Duration = Duration::from_secs(1);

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

pub(crate) struct KeyEndpoint {
    url: Url,
    tls: Option<Arc<TlsClient>>,
    refresh: JwksRefresh,
    known: ArcSwapOption<Jwks>,
    /// A token has named an unknown key.
    is_missing: Notify,
    /// How many fetches in a row have failed.
    failures: Mutex<u32>,
}

impl KeyEndpoint {
    /// The login module's `ssl.*` options configure TLS to the provider.
    pub(super) fn new(
        url: Url,
        refresh: JwksRefresh,
        module: Option<&Entry>,
    ) -> Result<Arc<Self>, KeysError> {
        let tls = url.has_tls.then(|| {
            let option = |name: &str| Some(module?.option(name)?.reveal().to_owned());
            let settings =
                TlsSettings::read(option).map_err(|wrong| format!("{}: {}", wrong.key, wrong.why))?;
            TlsClient::new(&settings, &|path| std::fs::read(path)).map_err(|error| error.to_string())
        });
        let tls = tls.transpose().map_err(|why| KeysError::Tls { url: url.to_string(), why })?.map(Arc::new);
        if !url.is_safe() {
            warn!(%url, "the JWKS is fetched without TLS: anyone on the network path can forge tokens");
        }
        Ok(Arc::new(Self {
            url,
            tls,
            refresh,
            known: ArcSwapOption::empty(),
            is_missing: Notify::new(),
            failures: Mutex::default(),
        }))
    }

    /// Validates a token against the cached keys.
    pub(super) fn check(
        &self,
        token: &Secret,
        rules: &jwt::Rules,
        now_ms: i64,
    ) -> Result<jwt::Accepted, AuthenticationError> {
        let Some(keys) = self.known.load_full() else {
            return Err(AuthenticationError::new(format!(
                "the JWKS has not been fetched from {} yet",
                self.url
            )));
        };
        if jwt::key_id(token).is_some_and(|id| !keys.has(&id)) {
            self.is_missing.notify_one();
        }
        jwt::check_signed(token, &keys, rules, now_ms)
    }

    /// Fetches the keys once.
    pub(super) async fn fetch(&self, clock: &dyn Clock) {
        let outcome = match self.url.get(self.tls.as_ref(), KEYS_BYTES_MAX, clock).await {
            Ok(document) => {
                Jwks::read(&String::from_utf8_lossy(&document)).map_err(|why| format!("invalid JWKS: {why}"))
            }
            Err(error) => Err(error.to_string()),
        };
        let mut failures = self.failures.lock();
        match outcome {
            Ok(keys) => {
                if std::mem::take(&mut *failures) > 0 || self.known.load().is_none() {
                    info!(url = %self.url, "fetched the JWKS");
                }
                self.known.store(Some(Arc::new(keys)));
            }
            Err(why) => {
                if *failures == 0 {
                    let keys = if self.known.load().is_some() {
                        "keeping the previous keys"
                    } else {
                        "no keys are available"
                    };
                    warn!(url = %self.url, "cannot fetch the JWKS, retrying ({keys}): {why}");
                }
                *failures = failures.saturating_add(1);
            }
        }
    }

    /// Refreshes the keys, after the first [`KeyEndpoint::fetch`].
    pub(super) async fn keep(self: Arc<Self>, clock: Arc<dyn Clock>) {
        loop {
            let fetched = clock.elapsed();
            let JwksRefresh { every, retry_min, retry_max, .. } = self.refresh;
            let pause = match *self.failures.lock() {
                0 => every.max(REFRESH_MIN),
                failures => Backoff::up_to(retry_min, retry_max).after(failures),
            };
            let missing = async {
                self.is_missing.notified().await;
                clock.wait_until(fetched + UNKNOWN_KEY_PAUSE).await;
            };
            tokio::select! {
                () = clock.wait(pause) => {}
                () = missing => {}
            }
            self.fetch(&*clock).await;
        }
    }
}

//! Bearer tokens from an identity provider, a command or a file, shared by all connections of a client.
//!
//! A token is fetched on a thread of its own, so that a slow fetch is not begun anew by each attempt to connect.

mod command;
mod endpoint;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub use endpoint::TokenEndpoint;
use klamm_security::Secret;
use klamm_types::Clock;
use parking_lot::Mutex;
use tokio::sync::watch;

/// A token is renewed after this part of its lifetime, which is before a connection reauthenticates.
const RENEWAL_PERCENT: i64 = 80;
/// While the provider is away. A broker's rejection is final, so the token must not expire on its way.
const LAST_USE_PERCENT: i64 = 95;
/// How long the result of a fetch is kept for a login that has stopped waiting and is tried again.
const UNCLAIMED_MS_MAX: i64 = 10_000;

pub enum TokenOrigin {
    Endpoint(TokenEndpoint),
    /// A shell command, which is run for each login.
    Command(Secret),
    /// A file that another process renews, and which is read for each login.
    File(PathBuf),
}

pub struct TokenSource {
    origin: TokenOrigin,
    pub(super) extensions: Vec<(String, String)>,
    current: Mutex<Option<Token>>,
    /// The fetch whose result no login has taken yet.
    pending: Mutex<Option<watch::Receiver<Option<Fetched>>>>,
    has_succeeded: AtomicBool,
}

#[derive(Clone)]
struct Token {
    text: Secret,
    fetched_ms: i64,
    /// 0 if it is not used again.
    lifetime_ms: i64,
}

/// The result of a fetch, and when it ended.
type Fetched = (Result<Token, TokenError>, i64);

/// Never has a token or a secret.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{why}")]
pub struct TokenError {
    pub why: String,
    /// Whether a later attempt may succeed.
    pub is_transient: bool,
}

impl TokenError {
    pub(super) fn lasting(why: impl Into<String>) -> Self {
        Self { why: why.into(), is_transient: false }
    }
}

impl fmt::Debug for TokenSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Omits the command, which may have a secret in it.
impl fmt::Display for TokenSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.origin {
            TokenOrigin::Endpoint(endpoint) => {
                write!(f, "a token of {} from {}", endpoint.client_id, endpoint.url.without_query())
            }
            TokenOrigin::Command(_) => f.write_str("the token command"),
            TokenOrigin::File(path) => path.display().fmt(f),
        }
    }
}

impl PartialEq for TokenSource {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for TokenSource {}

impl TokenSource {
    pub fn new(origin: TokenOrigin, extensions: Vec<(String, String)>) -> Arc<Self> {
        Arc::new(Self {
            origin,
            extensions,
            current: Mutex::default(),
            pending: Mutex::default(),
            has_succeeded: AtomicBool::new(false),
        })
    }

    /// Fetches the first token, which may take longer than a connection waits. The next login gets it, or the error.
    pub(super) async fn prepare(self: &Arc<Self>, clock: &Arc<dyn Clock>) {
        if !self.has_succeeded.load(Ordering::Relaxed) {
            let _ = self.fetch(clock).wait_for(Option::is_some).await;
        }
    }

    pub(super) async fn token(self: &Arc<Self>, clock: &Arc<dyn Clock>) -> Result<Secret, TokenError> {
        let within = |percent: i64| {
            let is_young = |it: &Token| clock.now_ms() < it.fetched_ms + it.lifetime_ms / 100 * percent;
            self.current.lock().clone().filter(is_young).map(|token| token.text)
        };
        if let Some(token) = within(RENEWAL_PERCENT) {
            return Ok(token);
        }
        let mut fetch = self.fetch(clock);
        let fetched = fetch.wait_for(Option::is_some).await.ok().and_then(|fetched| fetched.clone());
        self.pending.lock().take_if(|pending| pending.same_channel(&fetch));
        match fetched.map(|(outcome, _)| outcome) {
            Some(Ok(token)) => {
                self.has_succeeded.store(true, Ordering::Relaxed);
                Ok(self.current.lock().insert(token).text.clone())
            }
            Some(Err(error)) => within(LAST_USE_PERCENT).ok_or(error),
            None => Err(TokenError::lasting("cannot start a thread to fetch the token")),
        }
    }

    fn fetch(self: &Arc<Self>, clock: &Arc<dyn Clock>) -> watch::Receiver<Option<Fetched>> {
        let mut pending = self.pending.lock();
        let is_recent = |fetched: &Fetched| clock.now_ms() - fetched.1 < UNCLAIMED_MS_MAX;
        if let Some(pending) = pending.as_ref().filter(|it| it.borrow().as_ref().is_none_or(is_recent)) {
            return pending.clone();
        }
        let (sender, receiver) = watch::channel(None);
        let source = Arc::clone(self);
        let clock = Arc::clone(clock);
        // If the thread does not start, the receiver sees the sender go.
        let _ = std::thread::Builder::new().name("token".to_owned()).spawn(move || {
            let outcome = source.fetch_blocking(&*clock);
            sender.send_replace(Some((outcome, clock.now_ms())));
        });
        pending.insert(receiver).clone()
    }

    fn fetch_blocking(&self, clock: &dyn Clock) -> Result<Token, TokenError> {
        let fetched_ms = clock.now_ms();
        let has_worked = self.has_succeeded.load(Ordering::Relaxed);
        // What has worked before has probably met an outage, or a file that is being rewritten.
        let failed = |why| TokenError { why, is_transient: has_worked };
        let (text, lifetime_ms) = match &self.origin {
            TokenOrigin::Endpoint(endpoint) => endpoint.fetch(fetched_ms, has_worked)?,
            TokenOrigin::Command(line) => (command::run(line).map_err(failed)?, 0),
            TokenOrigin::File(path) => (read_file(path).map_err(failed)?, 0),
        };
        Ok(Token { text, fetched_ms, lifetime_ms })
    }
}

fn read_file(path: &Path) -> Result<Secret, String> {
    match std::fs::read_to_string(path).map_err(|error| error.to_string())?.trim() {
        "" => Err("the file is empty".to_owned()),
        token => Ok(Secret::new(token)),
    }
}

#[cfg(test)]
mod tests {
    use klamm_types::SystemClock;

    use super::*;

    #[tokio::test]
    async fn an_empty_token_file_is_tried_again_only_if_it_has_had_a_token() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let source = TokenSource::new(TokenOrigin::File(file.path().to_owned()), Vec::new());
        let clock: Arc<dyn Clock> = SystemClock::new();
        for (text, expected) in [("", Err(false)), ("token\n", Ok(Secret::new("token"))), ("", Err(true))] {
            std::fs::write(file.path(), text).unwrap();
            assert_eq!(source.token(&clock).await.map_err(|error| error.is_transient), expected);
        }
    }
}

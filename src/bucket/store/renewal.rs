//! Keeps credentials current. A renewal runs in the background, and while it fails or hangs, requests use the credentials that
//! they have, until those expire or the store rejects them.

use std::fmt;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use klamm_net::credential_program;
use klamm_net::http::Class;
use klamm_types::{Boxed, Clock, print_duration};
use object_store::CredentialProvider;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::watch;

use super::Patience;
use super::connector::Connector;
use super::failure::Failure;
use crate::error::BucketError;

/// Credentials are renewed this long before they expire.
const RENEWAL_MS: i64 = 300_000;
/// A file, or a cache of `object_store`, is asked again after this time. So is a source that has failed.
const PAUSE_MS: i64 = 1_000;
/// The pause after a failure, while requests can go on.
const LONG_PAUSE_MS: i64 = 10_000;
/// How long a renewal holds up the requests that could do without it.
const GRACE: Duration = Duration::from_secs(1);

pub(super) struct Issued<T> {
    pub(super) credential: Arc<T>,
    pub(super) lifetime: Lifetime,
}

pub(super) enum Lifetime {
    /// The source is cheap, and may have other credentials at any time.
    Unknown,
    Until(i64),
    Unlimited,
}

impl Lifetime {
    /// From a time in RFC 3339, if there is one.
    pub(super) fn until(time: &Value) -> Self {
        let time = time.as_str().and_then(|time| time.parse::<jiff::Timestamp>().ok());
        time.map_or(Self::Unlimited, |time| Self::Until(time.as_millisecond()))
    }
}

/// It is told whether there are no valid credentials, so that those in a cache of its own are of no use either.
pub(super) type Source<T> = Box<dyn Fn(bool) -> Boxed<'static, Result<Issued<T>, Failure>> + Send + Sync>;

/// A source that blocks, because it reads files or runs a program.
pub(super) fn blocking<T: Send + Sync + 'static>(
    fetch: impl Fn() -> Result<Issued<T>, String> + Clone + Send + Sync + 'static,
) -> Source<T> {
    Box::new(move |_| {
        let fetched = tokio::task::spawn_blocking(fetch.clone());
        Box::pin(async {
            fetched.await.unwrap_or_else(|error| Err(error.to_string())).map_err(no_credentials)
        })
    })
}

/// The source that `object_store` chooses for a store of `builder`. It reads its files and empties its cache only in `build`.
pub(super) fn of_library<B: Clone + Send + Sync + 'static, S: 'static, T: 'static>(
    builder: &B,
    connector: &Connector,
    build: fn(B, Connector) -> Result<S, BucketError>,
    credentials: fn(&S) -> &Arc<dyn CredentialProvider<Credential = T>>,
) -> Result<Source<T>, BucketError> {
    let (builder, connector) = (builder.clone(), connector.for_credentials());
    let build =
        move || build(builder.clone(), connector.clone()).map(|store| Arc::clone(credentials(&store)));
    let current = Mutex::new(build()?);
    Ok(Box::new(move |has_none| {
        // A file may be being rewritten.
        if let Some(Ok(provider)) = has_none.then(&build) {
            *current.lock() = provider;
        }
        let provider = Arc::clone(&current.lock());
        Box::pin(async move {
            let credential = provider.get_credential().await;
            let credential = credential.map_err(|error| Failure::within(&error, no_credentials))?;
            Ok(Issued { credential, lifetime: Lifetime::Unknown })
        })
    }))
}

/// `object_store` panics at a key or a token that a header cannot have.
pub(super) fn fits_header(text: &str) -> bool {
    text.bytes().all(|it| it == b' ' || it.is_ascii_graphic())
}

/// What has worked before has probably met an outage, or a file that is being rewritten.
pub(super) fn no_credentials(why: impl fmt::Display) -> Failure {
    Failure::new(Class::PassingAfterSuccess, format!("there are no credentials: {why}"))
}

/// What a program prints, or null if that is no JSON. An error continues a sentence that begins with its name.
pub(super) fn json_of_program(words: &[&str]) -> Result<Value, String> {
    // Its messages may ask for a login.
    let output = credential_program::run(Command::new(words[0]).args(&words[1..]).stderr(Stdio::inherit()))?;
    if !output.status.success() {
        return Err(format!("has ended with {}", output.status));
    }
    Ok(serde_json::from_slice(&output.stdout).unwrap_or_default())
}

pub(super) trait Renew: Send + Sync {
    /// The store has rejected the credentials, so the next request waits for others.
    fn discard(&self);
}

pub(super) struct Renewal<T>(Arc<Shared<T>>);

struct Shared<T> {
    source: Source<T>,
    state: Mutex<State<T>>,
    patience: Patience,
    clock: Arc<dyn Clock>,
}

struct State<T> {
    /// With their expiry.
    current: Option<(Arc<T>, i64)>,
    /// When the source is asked again.
    due_ms: i64,
    /// Of the last attempt.
    failure: Option<Failure>,
    /// The attempt that is running, with its start. It drops its sender at its end.
    running: Option<(watch::Receiver<()>, Duration)>,
}

impl<T> State<T> {
    fn valid(&self, now_ms: i64) -> Option<Arc<T>> {
        self.current.as_ref().filter(|(_, expiry_ms)| now_ms < *expiry_ms).map(|(it, _)| Arc::clone(it))
    }
}

impl<T> fmt::Debug for Renewal<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Renewal")
    }
}

impl<T: Send + Sync + 'static> Renewal<T> {
    pub(super) fn new(source: Source<T>, patience: Patience, clock: &Arc<dyn Clock>) -> Arc<Self> {
        let state = Mutex::new(State { current: None, due_ms: i64::MIN, failure: None, running: None });
        Arc::new(Self(Arc::new(Shared { source, state, patience, clock: Arc::clone(clock) })))
    }

    /// Starts an attempt if one is due. Returns it, and until when a request waits for it.
    fn attempt(&self) -> Option<(watch::Receiver<()>, Duration)> {
        let Shared { state, patience, clock, .. } = &*self.0;
        let (mut state, now_ms) = (state.lock(), clock.now_ms());
        if now_ms < state.due_ms {
            return None;
        }
        let has_valid = state.valid(now_ms).is_some();
        let (ended, began_at) = state.running.get_or_insert_with(|| {
            let (sender, receiver) = watch::channel(());
            let shared = Arc::clone(&self.0);
            tokio::spawn(async move {
                shared.finish((shared.source)(!has_valid).await);
                drop(sender);
            });
            (receiver, clock.elapsed())
        });
        // Without a limit that was chosen, that of the program or the request applies.
        let limit = clock.elapsed().saturating_add(patience.limit.unwrap_or(Duration::MAX));
        Some((ended.clone(), if has_valid { *began_at + GRACE } else { limit }))
    }
}

impl<T> Shared<T> {
    fn finish(&self, outcome: Result<Issued<T>, Failure>) {
        let (mut state, now_ms) = (self.state.lock(), self.clock.now_ms());
        state.running = None;
        match outcome {
            Ok(Issued { credential, lifetime }) => {
                let (pause_ms, expiry_ms) = match lifetime {
                    Lifetime::Unknown => (PAUSE_MS, i64::MAX),
                    Lifetime::Unlimited => (i64::MAX, i64::MAX),
                    Lifetime::Until(expiry_ms) => {
                        // If it has passed already, this machine's clock is ahead.
                        let left_ms = (expiry_ms - now_ms).max(2 * PAUSE_MS);
                        ((left_ms - RENEWAL_MS).max(left_ms / 2), now_ms + left_ms)
                    }
                };
                state.due_ms = now_ms.saturating_add(pause_ms);
                state.current = Some((credential, expiry_ms));
                state.failure = None;
            }
            Err(failure) => {
                let left_ms = state.current.as_ref().map_or(0, |(_, expiry_ms)| expiry_ms - now_ms);
                if left_ms > 0 && state.failure.is_none() {
                    (self.patience.warn)(format!(
                        "the credentials are not renewed, but still in use: {failure}"
                    ));
                }
                state.due_ms = now_ms + (left_ms / 2).clamp(PAUSE_MS, LONG_PAUSE_MS);
                state.failure = Some(failure);
            }
        }
    }
}

#[async_trait]
impl<T: Send + Sync + 'static> CredentialProvider for Renewal<T> {
    type Credential = T;

    async fn get_credential(&self) -> object_store::Result<Arc<T>> {
        let Shared { state, clock, patience, .. } = &*self.0;
        if let Some((mut ended, deadline)) = self.attempt() {
            tokio::select! {
                _ = ended.changed() => {}
                () = clock.wait_until(deadline), if deadline < Duration::MAX => {}
            }
        }
        let state = state.lock();
        state.valid(clock.now_ms()).ok_or_else(|| {
            let within = patience.limit.filter(|it| *it < Duration::MAX).map(print_duration);
            let within = within.map_or("yet".to_owned(), |limit| format!("within {limit}"));
            let late =
                format!("there are no credentials: their program or service has not answered {within}");
            let failure = state.failure.clone().filter(|_| state.running.is_none());
            let source = Box::new(failure.unwrap_or(Failure::new(Class::Passing, late)));
            object_store::Error::Generic { store: "credentials", source }
        })
    }
}

impl<T: Send + Sync> Renew for Renewal<T> {
    fn discard(&self) {
        let mut state = self.0.state.lock();
        state.current = None;
        state.due_ms = i64::MIN;
    }
}

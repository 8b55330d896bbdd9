//! The objects below one prefix. Every call is repeated while the store is unavailable, as long as [`Patience`] allows.

mod aws;
mod aws_profile;
mod azure;
mod connector;
mod failure;
mod google;
mod renewal;
mod settings;
mod writes;

use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::Duration;

use bytes::Bytes;
use connector::{Connector, RETRY_AFTER_MAX};
pub use connector::{Traffic, traffic};
use failure::Failure;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use klamm_net::http::Class;
use klamm_types::{Backoff, Clock, SystemClock, print_duration, random};
use object_store::path::Path as ObjectPath;
use object_store::{Error, GetOptions, ObjectMeta, ObjectStore, ObjectStoreExt as _, PutMode, UpdateVersion};
use settings::{Client, Setup, Variables};
use tokio::runtime::{Builder, Runtime};
pub(crate) use writes::InFlight;
pub use writes::OBJECT_BYTES;

use crate::address::{Address, Cloud, TIER_FOLDER};
use crate::error::{BucketError, Part};

/// How long a request is repeated, unless the process sets another limit.
pub const PATIENCE: Duration = Duration::from_secs(30);
/// In its place until the store has responded, since it probably has another address.
const FIRST_CONTACT: Duration = Duration::from_secs(3);
const BACKOFF: Backoff = Backoff { first: Duration::from_millis(50), max: Duration::from_secs(5) };
const WARN_AFTER: Duration = Duration::from_secs(5);
const SIGNAL_POLL: Duration = Duration::from_millis(200);
const CONCURRENT_DELETES: usize = 16;
/// Requests, and the checksums of what they carry.
const THREADS: usize = 2;

static CHOSEN_PATIENCE: OnceLock<Patience> = OnceLock::new();

/// How this process waits for a store that is unavailable.
#[derive(Debug, Clone, Copy)]
pub struct Patience {
    /// For one request, with its retries and the wait for credentials. `None` leaves it at [`PATIENCE`].
    pub limit: Option<Duration>,
    /// Called when the wait becomes noticeable.
    pub warn: fn(String),
    pub is_signalled: fn() -> bool,
    /// How much longer a request may take once the process has been told to end.
    pub after_signal: Duration,
}

impl Patience {
    /// That of a broker, which ends its requests with [`Store::close`].
    fn of(limit: Duration) -> Self {
        let warn = |text| tracing::warn!("{text}");
        Self { limit: Some(limit), warn, is_signalled: || false, after_signal: Duration::ZERO }
    }
}

/// Only the first call has an effect.
pub fn set_patience(patience: Patience) {
    CHOSEN_PATIENCE.get_or_init(|| patience);
}

fn patience() -> Patience {
    CHOSEN_PATIENCE.get().copied().unwrap_or(Patience {
        limit: None,
        warn: drop,
        is_signalled: || false,
        after_signal: PATIENCE,
    })
}

/// An object, by its key below the prefix.
#[derive(Debug, Clone)]
pub(crate) struct Listed {
    pub(crate) key: String,
    pub(crate) bytes: u64,
    pub(crate) modified_ms: i64,
    pub(crate) etag: Option<String>,
}

/// Bytes of an object.
pub(crate) struct Fetched {
    pub(crate) bytes: Bytes,
    pub(crate) object_bytes: u64,
    pub(crate) version: UpdateVersion,
}

pub(crate) struct Store {
    pub(crate) address: Address,
    pub(crate) clock: Arc<dyn Clock>,
    client: Client,
    runtime: &'static Runtime,
    patience: Patience,
    needs_checksums: AtomicBool,
    /// Whether a condition takes the ETag without its quotes, once a replacement has shown it.
    needs_bare_etags: OnceLock<bool>,
    is_closed: AtomicBool,
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Store({})", self.address)
    }
}

/// Its callers block, some of them inside another runtime. It is never dropped, which is not allowed there.
fn runtime() -> Result<&'static Runtime, BucketError> {
    static RUNTIME: OnceLock<std::io::Result<Runtime>> = OnceLock::new();
    let build =
        || Builder::new_multi_thread().worker_threads(THREADS).thread_name("bucket").enable_all().build();
    let runtime = RUNTIME.get_or_init(build).as_ref();
    runtime.map_err(|error| BucketError::Rejected(format!("cannot start a thread: {error}")))
}

/// The result of a task.
pub(crate) struct Pending<T>(mpsc::Receiver<Result<T, BucketError>>);

impl<T> Pending<T> {
    pub(crate) fn wait(self) -> Result<T, BucketError> {
        self.0.recv().unwrap_or_else(|_| Err(BucketError::Rejected("a request has panicked".to_owned())))
    }
}

impl Store {
    /// Sends no request. With `own_limit`, it does not follow the [`Patience`] of the process.
    pub(crate) fn open(address: Address, own_limit: Option<Duration>) -> Result<Arc<Self>, BucketError> {
        let (clock, patience): (Arc<dyn Clock>, _) =
            (SystemClock::new(), own_limit.map_or_else(patience, Patience::of));
        let variables = Variables::of_process();
        variables.check_characters(["AWS_", "GOOGLE_", "AZURE_"][address.cloud as usize])?;
        let setup = Setup { address: &address, variables, patience, clock: Arc::clone(&clock) };
        let client = match address.cloud {
            Cloud::S3 => aws::connect(setup),
            Cloud::Google => google::connect(setup),
            Cloud::Azure => azure::connect(setup),
        };
        Self::new(address, clock, client?, patience)
    }

    pub(crate) fn simulated(
        address: Address,
        objects: Arc<dyn ObjectStore>,
    ) -> Result<Arc<Self>, BucketError> {
        let client = Client { objects, with_checksums: None, connector: None, renewal: None };
        Self::new(address, SystemClock::new(), client, Patience::of(Duration::ZERO))
    }

    fn new(
        address: Address,
        clock: Arc<dyn Clock>,
        client: Client,
        patience: Patience,
    ) -> Result<Arc<Self>, BucketError> {
        Ok(Arc::new(Self {
            address,
            clock,
            client,
            runtime: runtime()?,
            patience,
            needs_checksums: AtomicBool::new(false),
            needs_bare_etags: OnceLock::new(),
            is_closed: AtomicBool::new(false),
        }))
    }

    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }

    /// Runs `work` in the background.
    pub(crate) fn start<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(Arc<Self>) -> klamm_types::Boxed<'static, Result<T, BucketError>>,
    ) -> Pending<T> {
        let (sender, receiver) = mpsc::channel();
        let work = work(Arc::clone(self));
        self.runtime.spawn(async move { drop(sender.send(work.await)) });
        Pending(receiver)
    }

    /// Runs `work`, and blocks until it is done.
    pub(crate) fn run<T, F>(self: &Arc<Self>, work: impl FnOnce(Arc<Self>) -> F) -> Result<T, BucketError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, BucketError>> + Send + 'static,
    {
        self.start(|store| Box::pin(work(store))).wait()
    }

    pub(crate) fn damage(&self, key: &str, what: impl Into<String>) -> BucketError {
        let part = if key.split('/').next() == Some(TIER_FOLDER) { Part::Tier } else { Part::Backup };
        BucketError::Damaged {
            prefix: self.address.to_string(),
            key: key.to_owned(),
            part,
            what: what.into(),
        }
    }

    /// `None` if there is no such object.
    pub(crate) async fn get(
        &self,
        key: &str,
        range: Option<Range<u64>>,
    ) -> Result<Option<Fetched>, BucketError> {
        let path = self.path(key)?;
        let fetch = || async {
            let options = GetOptions { range: range.clone().map(Into::into), ..GetOptions::default() };
            let result = match self.client.objects.get_opts(&path, options).await {
                Err(Error::NotFound { .. }) => return Ok(None),
                result => result?,
            };
            let ObjectMeta { size, e_tag, version, .. } = result.meta.clone();
            let version = UpdateVersion { e_tag, version };
            Ok(Some(Fetched { bytes: result.bytes().await?, object_bytes: size, version }))
        };
        self.retry(key, fetch).await
    }

    /// Returns `None` if the condition of `mode` does not hold. That may be due to an earlier attempt of this call.
    pub(crate) async fn put(
        &self,
        key: &str,
        bytes: Bytes,
        mode: PutMode,
    ) -> Result<Option<UpdateVersion>, BucketError> {
        let path = self.path(key)?;
        let send = async |objects: &dyn ObjectStore| match objects
            .put_opts(&path, bytes.clone().into(), mode.clone().into())
            .await
        {
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) if mode != PutMode::Overwrite => {
                Ok(None)
            }
            result => Ok(Some(result?.into())),
        };
        self.retry(key, || async {
            let Some(with_checksums) = &self.client.with_checksums else {
                return send(&*self.client.objects).await;
            };
            if !self.needs_checksums.load(Ordering::Relaxed) {
                match send(&*self.client.objects).await {
                    Err(error) if failure_in(&error).class == Class::Checksum => {}
                    outcome => return outcome,
                }
            }
            send(&**with_checksums).await.inspect(|_| self.needs_checksums.store(true, Ordering::Relaxed))
        })
        .await
    }

    /// The objects directly in `folder`, and the names of its folders.
    pub(crate) async fn list(&self, folder: &str) -> Result<(Vec<Listed>, Vec<String>), BucketError> {
        let path = self.path(folder)?;
        let found = self.retry(folder, || self.client.objects.list_with_delimiter(Some(&path))).await?;
        // Some programs create an empty object for each folder.
        let objects = found.objects.iter().filter(|object| object.location != path);
        let folders = found.common_prefixes.iter().filter_map(|folder| Some(folder.filename()?.to_owned()));
        Ok((objects.map(|object| self.listed(object)).collect(), folders.collect()))
    }

    /// The objects below `folder` whose keys are `wanted`.
    pub(crate) async fn find(
        &self,
        folder: &str,
        wanted: impl Fn(&str) -> bool + Sync,
    ) -> Result<Vec<Listed>, BucketError> {
        let path = self.path(folder)?;
        let select = |object| std::future::ready(Ok(Some(self.listed(&object)).filter(|it| wanted(&it.key))));
        self.retry(folder, || self.client.objects.list(Some(&path)).try_filter_map(select).try_collect())
            .await
    }

    pub(crate) async fn delete(&self, keys: Vec<String>) -> Result<(), BucketError> {
        let delete = |key: String| async move {
            let path = self.path(&key)?;
            self.retry(&key, || async {
                match self.client.objects.delete(&path).await {
                    Err(Error::NotFound { .. }) => Ok(()),
                    result => result,
                }
            })
            .await
        };
        stream::iter(keys).map(delete).buffer_unordered(CONCURRENT_DELETES).try_collect().await
    }

    fn path(&self, key: &str) -> Result<ObjectPath, BucketError> {
        let path = ObjectPath::parse(format!("{}/{key}", self.address.prefix));
        path.map_err(|error| BucketError::Invalid(error.to_string()))
    }

    fn listed(&self, object: &ObjectMeta) -> Listed {
        let key = object.location.as_ref().strip_prefix(&self.address.prefix).unwrap_or_default();
        let key = key.trim_start_matches('/').to_owned();
        Listed {
            key,
            bytes: object.size,
            modified_ms: object.last_modified.timestamp_millis(),
            etag: object.e_tag.clone(),
        }
    }

    /// Callers block their threads, so they cannot watch for signals themselves.
    async fn retry<T, F>(&self, key: &str, attempt: impl Fn() -> F) -> Result<T, BucketError>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let signalled = async {
            while !(self.patience.is_signalled)() && !self.is_closed.load(Ordering::Relaxed) {
                self.clock.wait(SIGNAL_POLL).await;
            }
            self.clock.wait(self.patience.after_signal).await;
        };
        tokio::select! {
            outcome = self.repeat(key, attempt) => outcome,
            () = signalled => Err(BucketError::Interrupted),
        }
    }

    async fn repeat<T, F>(&self, key: &str, attempt: impl Fn() -> F) -> Result<T, BucketError>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut began = self.clock.elapsed();
        let mut paused = Duration::ZERO;
        let mut failures = 0;
        loop {
            // Another request may prolong the pause.
            while let Some(pause) = self.honour_retry_after(key, began).await? {
                paused += pause;
                if paused >= RETRY_AFTER_MAX {
                    break;
                }
            }
            let connector = self.client.connector.as_ref();
            let error = match attempt().await {
                Ok(done) => {
                    connector.into_iter().for_each(Connector::note_success);
                    return Ok(done);
                }
                Err(error) => self.error_for(key, failure_in(&error)),
            };
            let default =
                if connector.is_none_or(Connector::has_responded) { PATIENCE } else { FIRST_CONTACT };
            let is_asked_to_wait = connector.is_some_and(|it| it.pause().is_some());
            let limit = self.patience.limit.unwrap_or(if is_asked_to_wait {
                RETRY_AFTER_MAX
            } else {
                default + paused
            });
            // A transfer that was only slow has not used up the time for its retries.
            if failures == 0 && self.clock.elapsed() - began > limit.max(PATIENCE) {
                began = self.clock.elapsed();
            }
            let waited = self.clock.elapsed().saturating_sub(began);
            if !matches!(error, BucketError::Unavailable(_)) || waited >= limit {
                return Err(error);
            }
            if waited >= WARN_AFTER && connector.is_some_and(Connector::begins_outage) {
                (self.patience.warn)(format!("{}: {error}; trying again", self.address));
            }
            failures += 1;
            let jittered = BACKOFF.after(failures).mul_f64(0.5 + (random::seed() % 512) as f64 / 1024.0);
            self.clock.wait(jittered.min(limit - waited)).await;
        }
    }

    /// Waits out a `Retry-After`, and returns its length. Fails at the time limit of a request that `began` then.
    async fn honour_retry_after(&self, key: &str, began: Duration) -> Result<Option<Duration>, BucketError> {
        let Some(connector) = &self.client.connector else { return Ok(None) };
        let Some((pause, failure)) = connector.pause() else { return Ok(None) };
        let error = self.error_for(key, failure);
        if pause >= WARN_AFTER && connector.begins_outage() {
            let pause = print_duration(pause);
            (self.patience.warn)(format!(
                "{}: {error}; it asks to wait for {pause} (Retry-After)",
                self.address
            ));
        }
        let left = self.patience.limit.map_or(pause, |it| it.saturating_sub(self.clock.elapsed() - began));
        self.clock.wait(pause.min(left)).await;
        if left < pause { Err(error) } else { Ok(Some(pause)) }
    }

    /// A request is repeated after [`BucketError::Unavailable`], with new credentials if those were the cause.
    fn error_for(&self, key: &str, Failure { class, text }: Failure) -> BucketError {
        let text = text.replace(failure::OBJECT, &format!("{}/{key}", self.address));
        match (class, &self.client.renewal) {
            (Class::TooShort, _) => self.damage(key, "is too short"),
            (Class::Passing, _) => BucketError::Unavailable(text),
            (Class::PassingAfterSuccess, _) if connector::has_succeeded() => BucketError::Unavailable(text),
            (Class::Credentials, Some(renewal)) => {
                renewal.discard();
                if connector::has_succeeded() {
                    BucketError::Unavailable(text)
                } else {
                    BucketError::Rejected(text)
                }
            }
            _ => BucketError::Rejected(text),
        }
    }
}

fn failure_in(error: &Error) -> Failure {
    // Such as a listing that breaks off.
    let unexpected = |text| {
        Failure::new(Class::PassingAfterSuccess, format!("unexpected response ({text}); check the endpoint"))
    };
    Failure::within(error, unexpected)
}

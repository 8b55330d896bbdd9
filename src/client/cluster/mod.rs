//! A client's view of a cluster: bootstrap, cached metadata, and one connection for each broker and channel.
//!
//! A request goes to any broker, a specific broker, the controller, a coordinator or a partition's leader. It is repeated after
//! a failure that may pass, for as long as the handle allows. Every wait has a deadline.

pub(crate) mod coordinator;
pub(crate) mod identity;
mod lookup;
mod reachability;
mod request;
mod staleness;

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_net::outgoing::{
    Address, Connection, ConnectionError, ConnectionOptions, ExpectedNode, Pending, PendingFrame, Target,
};
use klamm_protocol::{ApiKey, ErrorCode, Request};
use klamm_types::{Boxed, BrokerId, Clock, Order as _, print_duration};
use parking_lot::Mutex;

use self::reachability::Reachability;
pub(crate) use self::request::{Attempts, Changed, Destination, is_busy};
use crate::address::Bootstrap;
use crate::error::{BrokerError, ClientError};
use crate::metadata::{ClusterMetadata, TopicMetadata, Topics};
use crate::options::ClientOptions;
use crate::options::waits::REPORT_SILENCE_AFTER;
use crate::outages::{Outage, Outages};
use crate::retry::Retry;

/// The reason given when closing the connections to an unresponsive broker.
const FENCED: &str = "the broker is unresponsive and the controller has fenced it";
/// How far the last bootstrap attempt may exceed the timeout.
const LAST_ATTEMPT: Duration = Duration::from_millis(250);
/// How many times in a row a connection is opened to the next process that holds a log directory.
const TAKEOVERS_MAX: u32 = 20;
/// See [`Cluster::briefly`].
const BRIEF_TIMEOUT: Duration = Duration::from_secs(1);
/// A broker is probed early, so that it has most of the timeout to respond.
const PROBES_PER_TIMEOUT: u32 = 4;

/// Selects one of the connections to a broker. Responses on a connection arrive in order, so a long poll would block
/// every request after it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Channel {
    /// Requests that the broker responds to immediately.
    Requests,
    Produce,
    /// Fetch, which waits for data.
    Fetch,
    /// The requests of a share session.
    Share,
    /// JoinGroup and related requests, which wait for the other members.
    Group,
}

/// A handle to a cluster. Clones share connections and metadata.
#[derive(Clone)]
pub struct Cluster {
    inner: Arc<Inner>,
    /// How long a call through this handle is retried.
    timeout: Duration,
}

type Slot = Arc<tokio::sync::Mutex<Option<Connection>>>;

struct Inner {
    bootstrap: Bootstrap,
    options: ClientOptions,
    /// The latest Metadata response. Its topics are only those of that request.
    latest: Mutex<Arc<ClusterMetadata>>,
    topics: Mutex<HashMap<String, (Arc<TopicMetadata>, Duration)>>,
    any_connection: Slot,
    slots: Mutex<HashMap<(BrokerId, Channel), Slot>>,
    outages: Outages,
    reachability: Reachability,
    bootstrap_time: Mutex<Duration>,
    /// When the metadata of topics was last compared with that of another broker.
    compared_at: Mutex<Option<Duration>>,
    /// Since when the search for any broker has found only another cluster.
    replaced_since: Mutex<Option<Duration>>,
    /// When the connection to any broker was last replaced, if its metadata has no topic IDs.
    reconnected_at: Mutex<Option<Duration>>,
}

impl Cluster {
    /// Connects to a bootstrap broker and discovers the others. Fails with [`ClientError::NoBroker`] if none responds
    /// within [`ClientOptions::bootstrap_timeout`].
    pub async fn connect(bootstrap: Bootstrap, options: ClientOptions) -> Result<Self, ClientError> {
        if let Some(login) = &options.login {
            let after = options.token_timeout.min(options.api_timeout);
            tokio::select! {
                () = login.prepare(&options.clock) => {}
                () = options.clock.wait(after) => {
                    let why = "no token has come from the token endpoint or command".to_owned();
                    return Err(ClientError::NoBroker { bootstrap: bootstrap.to_string(), why, after });
                }
            }
        }
        let inner = Inner {
            bootstrap,
            options,
            latest: Mutex::default(),
            topics: Mutex::default(),
            any_connection: Slot::default(),
            slots: Mutex::default(),
            outages: Outages::default(),
            reachability: Reachability::default(),
            bootstrap_time: Mutex::default(),
            compared_at: Mutex::default(),
            replaced_since: Mutex::default(),
            reconnected_at: Mutex::default(),
        };
        let cluster = Self::of(Arc::new(inner));
        let began = cluster.clock().elapsed();
        cluster.metadata(Topics::None).await?;
        *cluster.inner.bootstrap_time.lock() = cluster.clock().elapsed() - began;
        cluster.watch_for_stale_brokers();
        Ok(cluster)
    }

    fn of(inner: Arc<Inner>) -> Self {
        Self { timeout: inner.options.api_timeout, inner }
    }

    /// A handle whose calls are retried for `timeout`, in place of [`ClientOptions::api_timeout`].
    #[must_use]
    pub fn retrying_for(&self, timeout: Duration) -> Self {
        Self { inner: Arc::clone(&self.inner), timeout }
    }

    /// A handle for a caller that has a loop of its own.
    #[must_use]
    pub fn once(&self) -> Self {
        self.retrying_for(Duration::ZERO)
    }

    /// A handle that outlasts a broken connection, but not a restart. It is for a caller that reports which brokers are down.
    #[must_use]
    pub fn briefly(&self) -> Self {
        self.retrying_for(self.timeout.min(BRIEF_TIMEOUT))
    }

    /// Begins a call that is retried for as long as this handle allows.
    pub fn retry(&self) -> Retry<'_> {
        Retry::within(self.options(), self.timeout).outlasting_outages(self.outlasts_outages())
    }

    /// Whether a call goes on after [`ClientError::NoBroker`]. The start of a command has its own timeout, and a log directory
    /// its own watchdog.
    pub(crate) fn outlasts_outages(&self) -> bool {
        matches!(self.inner.bootstrap, Bootstrap::Addresses(_))
            && self.options().unresponsive_timeout.is_none()
            && !self.latest().brokers.is_empty()
    }

    /// Repeats a call of several steps. The handle that `attempt` gets retries nothing, so that the call has one deadline.
    pub async fn retrying<T, Fut>(&self, attempt: impl Fn(Self) -> Fut) -> Result<T, ClientError>
    where
        Fut: Future<Output = Result<T, ClientError>>,
    {
        let mut retry = self.retry();
        loop {
            let error = match attempt(self.once()).await {
                Ok(done) => return Ok(done),
                Err(error) => error,
            };
            if !retry.continues_after(&error).await {
                return Err(error);
            }
        }
    }

    /// How long it took to find a broker; zero after the first call.
    pub(crate) fn take_bootstrap_time(&self) -> Duration {
        std::mem::take(&mut self.inner.bootstrap_time.lock())
    }

    pub fn options(&self) -> &ClientOptions {
        &self.inner.options
    }

    pub fn bootstrap(&self) -> &Bootstrap {
        &self.inner.bootstrap
    }

    /// The brokers and the controller from the latest Metadata response.
    pub fn latest(&self) -> Arc<ClusterMetadata> {
        Arc::clone(&self.inner.latest.lock())
    }

    /// Retries `attempt` when its connection closes because another process takes over the log directory. That is
    /// normal operation, so callers should not have to handle it.
    async fn across_takeovers<T, Fut>(&self, attempt: impl Fn() -> Fut) -> Result<T, ClientError>
    where
        Fut: Future<Output = Result<T, ClientError>>,
    {
        let has_successors = matches!(&self.inner.bootstrap, Bootstrap::Dial(dial) if dial.has_successors());
        let mut retries = if has_successors { TAKEOVERS_MAX } else { 0 };
        loop {
            match attempt().await {
                Err(ClientError::Connection(ConnectionError::Disconnected { .. })) if retries > 0 => {
                    retries -= 1;
                }
                outcome => return outcome,
            }
        }
    }

    /// The timeout for a request to any broker: short if another broker could serve it instead.
    pub(crate) fn any_broker_timeout(&self, key: ApiKey) -> Duration {
        let options = &self.inner.options;
        let is_one_of_many = is_served_by_any_broker(key) && self.has_other_brokers();
        if is_one_of_many {
            options.liveness_timeout.min(options.request_timeout)
        } else {
            options.request_timeout
        }
    }

    /// Awaits a response, unless the broker becomes unresponsive first.
    pub(crate) async fn response<R: Request>(
        &self,
        connection: &Connection,
        pending: Pending<R>,
    ) -> Result<R::Response, ConnectionError> {
        let version = pending.version();
        let frame = self.watch_frame(connection, R::KEY, pending.frame()).await?;
        connection.decode::<R>(frame, version)
    }

    fn watch_frame<'a>(
        &'a self,
        connection: &'a Connection,
        api: ApiKey,
        frame: PendingFrame,
    ) -> Boxed<'a, Result<Bytes, ConnectionError>> {
        Box::pin(self.watch(connection, api, Duration::ZERO, frame))
    }

    /// Like [`Self::response`], for a request that a healthy broker may hold for `wait`.
    pub(crate) async fn watch<T>(
        &self,
        connection: &Connection,
        api: ApiKey,
        wait: Duration,
        response: impl Future<Output = Result<T, ConnectionError>>,
    ) -> Result<T, ConnectionError> {
        let start = self.clock().elapsed();
        let response = tokio::select! {
            biased;
            response = self.reporting_silence(connection, api, wait, response) => response,
            error = self.until_unresponsive(connection, api, wait) => Err(error),
        };
        match &response {
            Ok(_) => self.record_success(connection.peer()),
            Err(error @ ConnectionError::TimedOut { .. }) => {
                self.record_failure(connection.peer(), start, error);
            }
            Err(_) => {}
        }
        response
    }

    /// Awaits `response`, and tells the user if nothing of it arrives for long after `wait`.
    pub(crate) async fn reporting_silence<T>(
        &self,
        connection: &Connection,
        api: ApiKey,
        wait: Duration,
        response: impl Future<Output = T>,
    ) -> T {
        tokio::select! {
            biased;
            response = response => response,
            never = self.report_silence(connection, api, wait) => match never {},
        }
    }

    fn report_silence<'a>(
        &'a self,
        connection: &'a Connection,
        api: ApiKey,
        wait: Duration,
    ) -> Boxed<'a, Infallible> {
        Box::pin(async move {
            // The holder of a log directory has a watchdog, which says more.
            if matches!(self.inner.bootstrap, Bootstrap::Dial(_)) {
                return std::future::pending().await;
            }
            self.clock().wait(wait.saturating_add(REPORT_SILENCE_AFTER)).await;
            while self.clock().elapsed() < connection.progress_at() + REPORT_SILENCE_AFTER {
                self.clock().wait_until(connection.progress_at() + REPORT_SILENCE_AFTER).await;
            }
            let awaited = match api {
                ApiKey::JoinGroup | ApiKey::SyncGroup => "the other members of the group",
                _ => "it",
            };
            self.options().report_wait(format_args!(
                "{} has not responded to {} for {}; waiting for {awaited}",
                connection.peer(),
                api.name(),
                print_duration(REPORT_SILENCE_AFTER)
            ));
            std::future::pending().await
        })
    }

    /// Resolves, and closes `connection`, once its broker has responded to nothing for
    /// [`ClientOptions::unresponsive_timeout`]. A request may be slow, like the creation of many partitions or the one
    /// ahead of it, so the broker is probed with the handshake of a new connection.
    fn until_unresponsive<'a>(
        &'a self,
        connection: &'a Connection,
        api: ApiKey,
        wait: Duration,
    ) -> Boxed<'a, ConnectionError> {
        Box::pin(async move {
            let Some(timeout) = self.unresponsive_timeout() else { return std::future::pending().await };
            let Some(address) = connection.address() else { return std::future::pending().await };
            let options =
                ConnectionOptions { connect_timeout: timeout, ..self.options().connection_options() };
            let probe = || async {
                self.clock().wait(timeout / PROBES_PER_TIMEOUT).await;
                // A rejection is a response too. If the broker has died, `connection` breaks by itself.
                let _ = Connection::connect(address, &options).await;
            };
            self.clock().wait(wait).await;
            loop {
                tokio::select! {
                    biased;
                    () = self.clock().wait(timeout) => {
                        // On a slow link, the response itself delays the probe.
                        if connection.progress_at() + timeout <= self.clock().elapsed() {
                            break;
                        }
                    }
                    () = probe() => {}
                }
            }
            let error = ConnectionError::TimedOut { peer: connection.peer().into(), api, after: timeout };
            connection.close(&error.to_string());
            error
        })
    }

    /// An embedded broker has a watchdog of its own.
    fn unresponsive_timeout(&self) -> Option<Duration> {
        self.options()
            .unresponsive_timeout
            .filter(|_| matches!(self.inner.bootstrap, Bootstrap::Addresses(_)))
    }

    /// The key of a broker's outage, if outages are tracked. The bootstrap address of a single broker may differ from the
    /// one that it advertises.
    fn outage_key<'a>(&self, peer: &'a str) -> Option<&'a str> {
        self.unresponsive_timeout().map(|_| if self.has_other_brokers() { peer } else { "" })
    }

    /// The [`Connection::peer`] of a connection to `address`.
    fn peer_at(&self, address: &Address) -> String {
        self.options().connect_to.describe(address)
    }

    fn outage(&self, peer: &str) -> Option<Outage> {
        self.inner.outages.current(self.outage_key(peer)?, self.options())
    }

    fn record_success(&self, peer: &str) {
        if let Some(key) = self.outage_key(peer) {
            self.inner.outages.end(key, self.options());
        }
    }

    fn record_failure(&self, peer: &str, since: Duration, error: &ConnectionError) {
        if let Some(key) = self.outage_key(peer) {
            self.inner.outages.extend(key, since, error, self.options());
        }
    }

    /// Fails if the broker at `peer` has been given up.
    fn check_outage(&self, peer: &str) -> Result<(), ClientError> {
        self.outage(peer).map_or(Ok(()), |outage| outage.check(peer, self.options()))
    }

    fn is_usable(&self, connection: &Connection) -> bool {
        connection.broken().is_none() && self.check_outage(connection.peer()).is_ok()
    }

    /// Whether the network may have dropped `connection` in silence.
    pub(crate) fn is_stale(&self, connection: &Connection) -> bool {
        matches!(self.inner.bootstrap, Bootstrap::Addresses(_))
            && connection.idle_time() > self.options().idle_max
    }

    /// Awaits a response from `broker`. Every [`ClientOptions::liveness_timeout`], checks the cluster metadata and stops
    /// waiting if the broker has been fenced: a paused or partitioned broker can stay silent for a long time.
    pub(crate) async fn await_response<T>(
        &self,
        broker: BrokerId,
        connection: &Connection,
        pending: impl Future<Output = Result<T, ConnectionError>>,
    ) -> Result<T, ConnectionError> {
        let mut pending = std::pin::pin!(pending);
        let once = self.once();
        loop {
            tokio::select! {
                biased;
                response = &mut pending => return response,
                () = self.clock().wait(self.inner.options.liveness_timeout) => {}
            }
            tokio::select! {
                biased;
                response = &mut pending => return response,
                latest = once.metadata(Topics::None), if self.has_other_brokers() => {
                    if latest.is_ok_and(|latest| !latest.brokers.contains_key(&broker)) {
                        connection.close(FENCED);
                        self.disconnect(broker);
                    }
                }
            }
        }
    }

    /// Closes all connections to an unresponsive, fenced broker, so that other requests to it fail immediately too.
    fn disconnect(&self, broker: BrokerId) {
        let slots = self.inner.slots.lock();
        for slot in slots.iter().filter(|((to, _), _)| *to == broker).map(|(_, slot)| slot) {
            // A locked slot is still connecting.
            if let Ok(slot) = slot.try_lock()
                && let Some(connection) = slot.as_ref()
            {
                connection.close(FENCED);
            }
        }
    }

    fn has_other_brokers(&self) -> bool {
        let configured = match &self.inner.bootstrap {
            Bootstrap::Addresses(addresses) => addresses.len(),
            Bootstrap::Dial(_) => 1,
        };
        self.latest().brokers.len().max(configured) > 1
    }

    /// Whether the brokers lack `api`, as those of managed clusters may.
    pub async fn lacks(&self, api: ApiKey) -> Result<bool, ClientError> {
        Ok(self.await_any_connection().await?.versions().range(api).is_none())
    }

    /// The highest version of `R` that both klamm and any broker support; `None` if there is none.
    pub async fn version_of<R: Request>(&self) -> Result<Option<i16>, ClientError> {
        Ok(self.await_any_connection().await?.version_of::<R>(i16::MAX).ok())
    }

    /// Like [`Self::any_connection`], but outlasts an outage as a request does.
    pub async fn await_any_connection(&self) -> Result<Connection, ClientError> {
        self.retrying(|cluster| async move { cluster.any_connection().await }).await
    }

    pub async fn require_transactions(&self) -> Result<(), ClientError> {
        if !self.lacks(ApiKey::EndTxn).await? {
            return Ok(());
        }
        let message = Some("the cluster has no transactions, which this command needs".to_owned());
        Err(BrokerError { code: ErrorCode::UnsupportedVersion, about: String::new(), message }.into())
    }

    /// The connection to `broker` for one kind of traffic, opened if there is no usable one.
    pub fn connection(
        &self,
        broker: BrokerId,
        channel: Channel,
    ) -> Boxed<'_, Result<Connection, ClientError>> {
        Box::pin(async move {
            let slot = Arc::clone(self.inner.slots.lock().entry((broker, channel)).or_default());
            let mut slot = slot.lock().await;
            // A share session, with its locks, ends with its connection.
            let is_kept = |it: &&Connection| channel == Channel::Share || !self.is_stale(it);
            if let Some(connection) = slot.as_ref().filter(is_kept).filter(|it| self.is_usable(it)) {
                return Ok(connection.clone());
            }
            let connection = self.open_broker(broker).await.inspect_err(|error| self.doubt_login(error))?;
            *slot = Some(connection.clone());
            Ok(connection)
        })
    }

    /// One broker may not know a new password yet, so callers look up the metadata and try again. If the credentials are no longer
    /// valid, that lookup must fail, and not use a session that has outlived them.
    fn doubt_login(&self, error: &ClientError) {
        if matches!(error, ClientError::Connection(ConnectionError::Login { .. }))
            && let Ok(mut any_connection) = self.inner.any_connection.try_lock()
        {
            *any_connection = None;
        }
    }

    /// Backs off after `failures` consecutive failures.
    pub(crate) async fn pause(&self, failures: u32) {
        self.clock().wait(self.inner.options.backoff.after(failures)).await;
    }

    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.inner.options.clock
    }

    fn address_of(&self, broker: BrokerId) -> Option<Address> {
        self.address_in(&self.latest(), broker)
    }

    fn address_in(&self, cluster: &ClusterMetadata, broker: BrokerId) -> Option<Address> {
        cluster.brokers.get(&broker)?.address.clone().or_else(|| self.placeholder_address())
    }

    /// The embedded broker of a log directory has no address and needs none.
    fn placeholder_address(&self) -> Option<Address> {
        matches!(self.inner.bootstrap, Bootstrap::Dial(_)).then(|| Address::Unix("in-process".into()))
    }

    /// A cached connection to the first broker that responds within [`ClientOptions::bootstrap_timeout`].
    pub fn any_connection(&self) -> Boxed<'_, Result<Connection, ClientError>> {
        Box::pin(async move {
            let mut any_connection = self.inner.any_connection.lock().await;
            if let Some(connection) =
                any_connection.as_ref().filter(|it| self.is_usable(it) && !self.is_stale(it))
            {
                return Ok(connection.clone());
            }
            let start = self.start_of_search()?;
            let deadline = start + self.inner.options.bootstrap_timeout;
            let mut failures = 0;
            let mut is_reported = false;
            loop {
                let mut why = "no address is known".to_owned();
                let mut last_error = None;
                // The last attempt starts at the deadline, so that a broker that has just started is still found.
                let until = deadline.max(self.clock().elapsed() + LAST_ATTEMPT);
                let mut candidates = self.candidates();
                let mut is_permanent = !candidates.is_empty();
                // Try the broker that failed most recently last.
                if let Some(failed) = any_connection.as_ref().and_then(Connection::address) {
                    candidates.order_by_key(|address| address == failed);
                }
                for (tried, address) in candidates.iter().enumerate() {
                    // Divide the time, so that a broker that accepts and never responds cannot use all of it.
                    let now = self.clock().elapsed();
                    let left = u32::try_from(candidates.len() - tried).unwrap_or(u32::MAX);
                    let share = until.saturating_sub(now) / left;
                    match self.open_any(address, now + share.max(LAST_ATTEMPT)).await {
                        Ok(connection) => {
                            if any_connection.replace(connection.clone()).is_some() {
                                self.note_reconnection(&connection);
                            }
                            return Ok(connection);
                        }
                        // Other brokers have the same credentials, and a directory has only one broker.
                        Err(ClientError::Connection(
                            error @ (ConnectionError::Login { .. } | ConnectionError::Directory { .. }),
                        )) => {
                            return Err(error.into());
                        }
                        Err(error) => {
                            is_permanent &=
                                matches!(error, ClientError::Connection(ConnectionError::Security { .. }));
                            why = error.to_string();
                            last_error = Some(error);
                        }
                    }
                }
                if let Some(error) = last_error.filter(|_| is_permanent) {
                    return Err(error);
                }
                failures += 1;
                let now = self.clock().elapsed();
                let pause = self.inner.options.backoff.after(failures);
                if now >= deadline {
                    let bootstrap = self.inner.bootstrap.to_string();
                    let after = now.saturating_sub(start);
                    return Err(ClientError::NoBroker { bootstrap, why, after });
                }
                if now >= start + REPORT_SILENCE_AFTER && !std::mem::replace(&mut is_reported, true) {
                    self.options().report_wait(format_args!("{why}; retrying"));
                }
                self.clock().wait(pause.min(deadline.saturating_sub(now))).await;
            }
        })
    }

    /// When the search for any broker began: now, unless every broker is already in an outage. Fails if all are given up.
    fn start_of_search(&self) -> Result<Duration, ClientError> {
        let outages: Option<Vec<Outage>> =
            self.candidates().iter().map(|address| self.outage(&self.peer_at(address))).collect();
        match outages.into_iter().flatten().max_by_key(|outage| outage.since) {
            Some(outage) => {
                outage.check(&self.inner.bootstrap.to_string(), self.options()).map(|()| outage.since)
            }
            None => Ok(self.clock().elapsed()),
        }
    }

    /// The bootstrap addresses, followed by those learned from metadata.
    fn candidates(&self) -> Vec<Address> {
        let mut candidates = match &self.inner.bootstrap {
            Bootstrap::Addresses(addresses) => addresses.clone(),
            Bootstrap::Dial(_) => self.placeholder_address().into_iter().collect(),
        };
        let learned = self.latest();
        for address in learned.brokers.values().filter_map(|broker| broker.address.as_ref()) {
            if !candidates.contains(address) {
                candidates.push(address.clone());
            }
        }
        candidates
    }

    async fn open(
        &self,
        address: &Address,
        expected: Option<ExpectedNode>,
    ) -> Result<Connection, ClientError> {
        let peer = self.peer_at(address);
        self.check_outage(&peer)?;
        let now = self.clock().elapsed();
        let mut timeout = self.inner.options.connect_timeout;
        if let Some(limit) = self.unresponsive_timeout() {
            let waited = self.outage(&peer).map_or(Duration::ZERO, |outage| now.saturating_sub(outage.since));
            timeout = timeout.min(limit.saturating_sub(waited).max(LAST_ATTEMPT));
        }
        self.open_until(address, expected, now + timeout).await
    }

    async fn open_until(
        &self,
        address: &Address,
        expected: Option<ExpectedNode>,
        deadline: Duration,
    ) -> Result<Connection, ClientError> {
        let target = match &self.inner.bootstrap {
            Bootstrap::Dial(dial) => Target::Dial(dial.as_ref()),
            Bootstrap::Addresses(_) => Target::Address(address),
        };
        let is_advertised = expected.is_some();
        let options = ConnectionOptions { expected, ..self.inner.options.connection_options() };
        let peer = self.peer_at(address);
        let since = self.outage(&peer).map_or_else(|| self.clock().elapsed(), |outage| outage.since);
        let connect = || async { Ok(Connection::connect_until(&target, &options, deadline).await?) };
        let opened =
            self.across_takeovers(connect).await.map_err(|error| self.retriable_if_misdirected(error));
        // The warning must come before the error, with which the command may end.
        if is_advertised
            && let Err(ClientError::Connection(
                ConnectionError::Connect { .. }
                | ConnectionError::Disconnected { .. }
                | ConnectionError::TimedOut { .. },
            )) = opened
        {
            self.check_reachability(None).await;
        }
        match &opened {
            Err(ClientError::Connection(error)) if error.is_retriable() => {
                self.record_failure(&peer, since, error);
            }
            _ => self.record_success(&peer),
        }
        opened
    }
}

/// Requests that any broker serves without waiting and that are safe to send twice.
fn is_served_by_any_broker(key: ApiKey) -> bool {
    matches!(key, ApiKey::Metadata | ApiKey::FindCoordinator | ApiKey::InitProducerId)
}

#[cfg(test)]
mod tests;

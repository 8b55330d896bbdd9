//! A client's view of a cluster: bootstrap, cached metadata, and one connection for each broker and channel.
//!
//! A request goes to any broker, a specific broker, the controller or a partition leader. A request that was certainly
//! not sent is retried elsewhere; if it may have been processed, the caller decides. Every wait has a deadline.

pub(crate) mod identity;
mod staleness;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_net::outgoing::{
    Address, Connection, ConnectionError, ConnectionOptions, ExpectedNode, Pending, Target,
};
use klamm_protocol::messages::sasl_handshake_request::SaslHandshakeRequest;
use klamm_protocol::{ApiKey, ErrorCode, Request};
use klamm_types::{Boxed, BrokerId, Clock, LeaderEpoch, Order as _, TopicPartition};
use parking_lot::Mutex;

use crate::address::Bootstrap;
use crate::error::{BrokerError, ClientError};
use crate::metadata::{ClusterMetadata, PartitionMetadata, TopicMetadata, Topics};
use crate::options::ClientOptions;
use crate::outages::{Outage, Outages};
use crate::retry::Retry;

/// The reason given when closing the connections to an unresponsive broker.
const FENCED: &str = "the broker is unresponsive and the controller has fenced it";
/// How far the last bootstrap attempt may exceed the timeout.
const LAST_ATTEMPT: Duration = Duration::from_millis(250);
/// How many times in a row a request is resent to the next process that holds a log directory. The limit is needed
/// because the request itself may be what closes the connection.
const TAKEOVERS_MAX: u32 = 20;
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
    bootstrap_time: Mutex<Duration>,
    /// When the metadata of topics was last compared with that of another broker.
    compared_at: Mutex<Option<Duration>>,
    /// Since when the search for any broker has found only another cluster.
    replaced_since: Mutex<Option<Duration>>,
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
            bootstrap_time: Mutex::default(),
            compared_at: Mutex::default(),
            replaced_since: Mutex::default(),
        };
        let cluster = Self { inner: Arc::new(inner) };
        let began = cluster.clock().elapsed();
        cluster.metadata(Topics::None).await?;
        *cluster.inner.bootstrap_time.lock() = cluster.clock().elapsed() - began;
        cluster.watch_for_stale_brokers();
        Ok(cluster)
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

    /// Requests metadata from any broker. Per-topic errors are in [`TopicMetadata::error`].
    pub fn metadata<'a>(
        &'a self,
        topics: Topics<'a>,
    ) -> Boxed<'a, Result<Arc<ClusterMetadata>, ClientError>> {
        Box::pin(async move {
            let request = topics.to_request();
            let response = self.retrying(|| async {
                let mut response = self.any(&request).await;
                if let Ok(first) = &response
                    && self.leave_if_stale(first).await
                {
                    response = self.any(&request).await;
                }
                let is_disconnected =
                    matches!(response, Err(ClientError::Connection(ConnectionError::Disconnected { .. })));
                // A broker that disconnects before its first Metadata response may require SASL.
                if is_disconnected && self.latest().brokers.is_empty() {
                    return self.authentication_required().await.map_or(response, Err);
                }
                response
            });
            let response = response.await?;
            BrokerError::check(response.error_code, || "metadata".to_owned(), None)?;
            let metadata = Arc::new(ClusterMetadata::new(&response));
            let now = self.clock().elapsed();
            let mut known = self.inner.topics.lock();
            for (name, topic) in &metadata.topics {
                known.insert(name.clone(), (Arc::clone(topic), now));
            }
            drop(known);
            *self.inner.latest.lock() = Arc::clone(&metadata);
            Ok(metadata)
        })
    }

    /// An error that explains the disconnect, if the listener requires SASL and no credentials are configured.
    async fn authentication_required(&self) -> Option<ClientError> {
        let options = self.inner.options.connection_options();
        if options.login.is_some() {
            return None;
        }
        let connection = self.any_connection().await.ok()?;
        let response = connection.call(&SaslHandshakeRequest::default()).await.ok()?;
        if ErrorCode::from_wire(response.error_code) != ErrorCode::UnsupportedSaslMechanism {
            return None;
        }
        let mechanisms: Vec<&str> = response.mechanisms.iter().map(|name| &**name).collect();
        let protocol = if options.tls.is_some() { "SASL_SSL" } else { "SASL_PLAINTEXT" };
        let why = format!(
            "the listener requires SASL and accepts {}; set security.protocol={protocol}, sasl.mechanism, \
             sasl.username and sasl.password",
            mechanisms.join(", ")
        );
        let peer = connection.peer().into();
        Some(ConnectionError::Login { peer, by: "without credentials".into(), why: why.into() }.into())
    }

    /// The metadata of an existing topic, from the cache if it is fresh. With `create`, the broker may auto-create the
    /// topic, and the call waits for it for up to the bootstrap timeout.
    pub fn topic<'a>(
        &'a self,
        name: &'a str,
        create: bool,
    ) -> Boxed<'a, Result<Arc<TopicMetadata>, ClientError>> {
        Box::pin(async move {
            let known = self.inner.topics.lock().get(name).cloned();
            if let Some((topic, fetched)) = known {
                let age = self.clock().elapsed().saturating_sub(fetched);
                if topic.error == ErrorCode::None && age < self.inner.options.metadata_age_max {
                    return Ok(topic);
                }
            }
            let deadline = self.clock().elapsed() + self.inner.options.bootstrap_timeout;
            let mut failures = 0;
            loop {
                let metadata = self.metadata(Topics::Named { names: &[name], create }).await?;
                let topic = metadata.topics.get(name).cloned();
                let code = topic.as_ref().map_or(ErrorCode::UnknownTopicOrPartition, |topic| topic.error);
                let may_come = match code {
                    ErrorCode::None => match topic {
                        Some(topic) => return Ok(topic),
                        None => false,
                    },
                    ErrorCode::UnknownTopicOrPartition => create,
                    code => code.is_retriable(),
                };
                if !may_come || self.clock().elapsed() >= deadline {
                    return Err(BrokerError { code, about: format!("topic {name}"), message: None }.into());
                }
                failures += 1;
                self.pause(failures).await;
            }
        })
    }

    /// Invalidates a topic's cached metadata, for example after a leader change.
    pub fn forget_topic(&self, name: &str) {
        self.inner.topics.lock().remove(name);
    }

    /// A partition's leader and leader epoch, retrying while it has none. Fails with UNKNOWN_TOPIC_OR_PARTITION or
    /// LEADER_NOT_AVAILABLE if that persists.
    pub async fn leader(&self, partition: &TopicPartition) -> Result<(BrokerId, LeaderEpoch), ClientError> {
        self.retrying(|| self.leader_now(partition)).await
    }

    /// A partition's leader and leader epoch, without retrying.
    pub async fn leader_now(
        &self,
        partition: &TopicPartition,
    ) -> Result<(BrokerId, LeaderEpoch), ClientError> {
        let topic = self.topic(partition.topic.as_str(), false).await?;
        let found = topic.partition(partition.partition);
        let latest = self.latest();
        // Ignore a cached leader that has since left the cluster.
        let is_there = |leader: &BrokerId| latest.brokers.contains_key(leader);
        if let Some((leader, found)) = found.and_then(|p| Some((p.leader.filter(is_there)?, p))) {
            return Ok((leader, found.leader_epoch));
        }
        self.forget_topic(partition.topic.as_str());
        let code = ErrorCode::UnknownTopicOrPartition;
        Err(match found {
            Some(found) => self.leaderless_error(&topic.name, found),
            None => BrokerError { code, about: partition.to_string(), message: None }.into(),
        })
    }

    /// The error for a partition of `topic` that has no leader.
    pub(crate) fn leaderless_error(&self, topic: &str, partition: &PartitionMetadata) -> ClientError {
        let name = format!("{topic}-{}", partition.partition);
        let latest = self.latest();
        let are_all_offline = partition.replicas.iter().all(|replica| partition.offline.contains(replica));
        // Replicas on a broker that is down are also listed as offline.
        match partition.offline.iter().find(|broker| latest.brokers.contains_key(broker)) {
            Some(&broker) if are_all_offline => {
                let is_permanent = matches!(self.inner.bootstrap, Bootstrap::Dial(_));
                ClientError::Offline { partition: name, broker, is_permanent }
            }
            _ => BrokerError { code: ErrorCode::LeaderNotAvailable, about: name, message: None }.into(),
        }
    }

    /// Sends `request` to any broker. If other brokers could serve it, the timeout is only [`ClientOptions::liveness_timeout`].
    pub async fn any<R: Request>(&self, request: &R) -> Result<R::Response, ClientError> {
        self.across_takeovers(|| async {
            let connection = self.any_connection().await?;
            let version = connection.version_of::<R>(i16::MAX)?;
            let pending = connection.start(request, version, self.any_broker_timeout(R::KEY))?;
            Ok(self.response(&connection, pending).await?)
        })
        .await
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

    pub(crate) async fn call<R: Request>(
        &self,
        connection: &Connection,
        request: &R,
        version: i16,
    ) -> Result<R::Response, ConnectionError> {
        self.response(connection, connection.start(request, version, self.options().request_timeout)?).await
    }

    /// Awaits a response, unless the broker becomes unresponsive first.
    pub(crate) async fn response<R: Request>(
        &self,
        connection: &Connection,
        pending: Pending<R>,
    ) -> Result<R::Response, ConnectionError> {
        self.long_poll(connection, pending, Duration::ZERO).await
    }

    /// Like [`Self::response`], for a request that a healthy broker may hold for `wait`.
    pub(crate) async fn long_poll<R: Request>(
        &self,
        connection: &Connection,
        pending: Pending<R>,
        wait: Duration,
    ) -> Result<R::Response, ConnectionError> {
        let start = self.clock().elapsed();
        let response = tokio::select! {
            biased;
            response = pending.response() => response,
            error = self.until_unresponsive(connection, R::KEY, wait) => Err(error),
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
            let Ok(address) = connection.peer().parse() else { return std::future::pending().await };
            let options =
                ConnectionOptions { connect_timeout: timeout, ..self.options().connection_options() };
            let probe = || async {
                self.clock().wait(timeout / PROBES_PER_TIMEOUT).await;
                // A rejection is a response too. If the broker has died, `connection` breaks by itself.
                let _ = Connection::connect(&address, &options).await;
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

    fn outage(&self, peer: &str) -> Option<Outage> {
        self.inner.outages.current(self.outage_key(peer)?, self.options())
    }

    fn record_success(&self, peer: &str) {
        if let Some(key) = self.outage_key(peer) {
            self.inner.outages.end(key);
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
        loop {
            tokio::select! {
                biased;
                response = &mut pending => return response,
                () = self.clock().wait(self.inner.options.liveness_timeout) => {}
            }
            tokio::select! {
                biased;
                response = &mut pending => return response,
                latest = self.metadata(Topics::None), if self.has_other_brokers() => {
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

    pub async fn send<R: Request>(&self, broker: BrokerId, request: &R) -> Result<R::Response, ClientError> {
        self.across_takeovers(|| async {
            let connection = self.connection(broker, Channel::Requests).await?;
            Ok(self.call(&connection, request, connection.version_of::<R>(i16::MAX)?).await?)
        })
        .await
    }

    /// Whether the brokers lack `api`, as those of managed clusters may.
    pub async fn lacks(&self, api: ApiKey) -> Result<bool, ClientError> {
        Ok(self.any_connection().await?.versions().range(api).is_none())
    }

    pub async fn require_transactions(&self) -> Result<(), ClientError> {
        if !self.lacks(ApiKey::EndTxn).await? {
            return Ok(());
        }
        let message = Some("the cluster has no transactions, which this command needs".to_owned());
        Err(BrokerError { code: ErrorCode::UnsupportedVersion, about: String::new(), message }.into())
    }

    pub async fn to_leader<R: Request>(
        &self,
        partition: &TopicPartition,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        let (leader, _) = self.leader(partition).await?;
        self.send(leader, request).await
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
            let connection = self.open_broker(broker).await?;
            *slot = Some(connection.clone());
            Ok(connection)
        })
    }

    /// Retries `attempt` after retriable errors, until [`ClientOptions::timeout_after`] has elapsed.
    pub async fn retrying<T, F, Fut>(&self, attempt: F) -> Result<T, ClientError>
    where
        F: Fn() -> Fut,
        Fut: Future<Output = Result<T, ClientError>>,
    {
        Retry::new(self.options()).run(attempt).await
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
            loop {
                let mut why = "no address is known".to_owned();
                let mut last_error = None;
                // The last attempt starts at the deadline, so that a broker that has just started is still found.
                let until = deadline.max(self.clock().elapsed() + LAST_ATTEMPT);
                let mut candidates = self.candidates();
                let mut is_permanent = !candidates.is_empty();
                // Try the broker that failed most recently last.
                if let Some(failed) = any_connection.as_ref().map(|connection| connection.peer().to_owned()) {
                    candidates.order_by_key(|address| address.to_string() == failed);
                }
                for (tried, address) in candidates.iter().enumerate() {
                    // Divide the time, so that a broker that accepts and never responds cannot use all of it.
                    let now = self.clock().elapsed();
                    let left = u32::try_from(candidates.len() - tried).unwrap_or(u32::MAX);
                    let share = until.saturating_sub(now) / left;
                    match self.open_any(address, now + share.max(LAST_ATTEMPT)).await {
                        Ok(connection) => return Ok(any_connection.insert(connection).clone()),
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
                self.clock().wait(pause.min(deadline.saturating_sub(now))).await;
            }
        })
    }

    /// When the search for any broker began: now, unless every broker is already in an outage. Fails if all are given up.
    fn start_of_search(&self) -> Result<Duration, ClientError> {
        let outages: Option<Vec<Outage>> =
            self.candidates().iter().map(|address| self.outage(&address.to_string())).collect();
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
        let peer = address.to_string();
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
        let options = ConnectionOptions { expected, ..self.inner.options.connection_options() };
        let peer = address.to_string();
        let since = self.outage(&peer).map_or_else(|| self.clock().elapsed(), |outage| outage.since);
        let connect = || async { Ok(Connection::connect_until(&target, &options, deadline).await?) };
        let opened =
            self.across_takeovers(connect).await.map_err(|error| self.retriable_if_misdirected(error));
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

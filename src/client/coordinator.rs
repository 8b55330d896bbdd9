//! Finds the coordinator of a group or transactional id, sends requests to it, and rediscovers it when it moves.

use std::sync::Arc;
use std::time::Duration;

use klamm_net::outgoing::{Connection, ConnectionError, Pending};
use klamm_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use klamm_protocol::messages::find_coordinator_response::FindCoordinatorResponse;
use klamm_protocol::{ErrorCode, Request};
use klamm_types::{Backoff, Boxed, BrokerId};
use parking_lot::Mutex;

use crate::address::Bootstrap;
use crate::cluster::{Channel, Cluster};
use crate::error::{BrokerError, ClientError};
use crate::metadata::Topics;
use crate::retry::Retry;

/// The first FindCoordinator version that takes a list of keys.
const FIND_SEVERAL_FROM: i16 = 4;
/// The backoff after CONCURRENT_TRANSACTIONS. The previous transaction usually completes within milliseconds.
const COMPLETING: Backoff = Backoff { first: Duration::from_millis(10), max: Duration::from_millis(100) };

/// The key type of FindCoordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Group = 0,
    Transaction = 1,
}

impl Kind {
    fn about(self, key: &str) -> String {
        match self {
            Self::Group => format!("group {key}"),
            Self::Transaction => format!("transactional id {key}"),
        }
    }

    fn start_find(
        self,
        connection: &Connection,
        key: &str,
        timeout: Duration,
    ) -> Result<Pending<FindCoordinatorRequest>, ConnectionError> {
        let version = connection.version_of::<FindCoordinatorRequest>(i16::MAX)?;
        let mut request = FindCoordinatorRequest { key_type: self as i8, ..Default::default() };
        if version >= FIND_SEVERAL_FROM {
            request.coordinator_keys = vec![key.into()];
        } else {
            request.key = key.into();
        }
        connection.start(&request, version, timeout)
    }

    fn found(self, key: &str, response: &FindCoordinatorResponse) -> Result<BrokerId, BrokerError> {
        let (code, message, node) = match response.coordinators.first() {
            Some(found) => (found.error_code, found.error_message.as_deref(), found.node_id),
            None => (response.error_code, response.error_message.as_deref(), response.node_id),
        };
        let message = message.filter(|_| code != ErrorCode::CoordinatorNotAvailable.code());
        BrokerError::check(code, || self.about(key), message)?;
        Ok(BrokerId(node))
    }
}

/// The coordinator of a group according to the broker of `connection`, without retrying.
pub async fn group_coordinator_at(
    connection: &Connection,
    group: &str,
    timeout: Duration,
) -> Result<BrokerId, ClientError> {
    let response = Kind::Group.start_find(connection, group, timeout)?.response().await?;
    Ok(Kind::Group.found(group, &response)?)
}

/// A handle to the coordinator of one key. Clones share the cached broker id.
#[derive(Clone)]
pub struct Coordinator {
    cluster: Cluster,
    kind: Kind,
    key: Arc<str>,
    known: Arc<Mutex<Option<BrokerId>>>,
}

impl Coordinator {
    pub fn of_transactions(cluster: &Cluster, transactional_id: &str) -> Self {
        Self::new(cluster, Kind::Transaction, transactional_id)
    }

    pub fn of_group(cluster: &Cluster, group: &str) -> Self {
        Self::new(cluster, Kind::Group, group)
    }

    pub(crate) fn new(cluster: &Cluster, kind: Kind, key: &str) -> Self {
        Self { cluster: cluster.clone(), kind, key: key.into(), known: Arc::default() }
    }

    /// The group id or transactional id.
    pub(crate) fn key(&self) -> &str {
        &self.key
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// The cached coordinator, or the result of one FindCoordinator request.
    pub async fn broker(&self) -> Result<BrokerId, ClientError> {
        let known = *self.known.lock();
        match known {
            Some(known) => Ok(known),
            None => {
                let found = self.find().await?;
                *self.known.lock() = Some(found);
                Ok(found)
            }
        }
    }

    /// Clears the cached coordinator, because it moved or is unreachable.
    pub(crate) fn forget(&self) {
        *self.known.lock() = None;
    }

    async fn find(&self) -> Result<BrokerId, ClientError> {
        if let Bootstrap::Dial(dial) = self.cluster.bootstrap() {
            // A coordinator that cannot write only returns NOT_COORDINATOR, which would be retried until the timeout.
            dial.check_room()
                .map_err(|error| ConnectionError::Directory { why: error.to_string().into() })?;
        }
        let connection = self.cluster.any_connection().await?;
        let timeout = self.cluster.any_broker_timeout(FindCoordinatorRequest::KEY);
        let response =
            self.cluster.response(&connection, self.kind.start_find(&connection, &self.key, timeout)?);
        let node = self.kind.found(&self.key, &response.await?)?;
        if !self.cluster.latest().brokers.contains_key(&node) {
            self.cluster.metadata(Topics::None).await?;
        }
        Ok(node)
    }

    pub(crate) fn connection(&self, channel: Channel) -> Boxed<'_, Result<Connection, ClientError>> {
        Box::pin(async move {
            let broker = self.broker().await?;
            let connection = self.cluster.connection(broker, channel).await;
            if connection.is_err() {
                self.forget();
            }
            connection.map_err(|error| match error {
                // FindCoordinator named a broker that has died; another will take over soon.
                ClientError::NoSuchBroker(_) => {
                    let code = ErrorCode::CoordinatorNotAvailable;
                    BrokerError { code, about: self.about(), message: None }.into()
                }
                error => error,
            })
        })
    }

    /// Awaits a response from the coordinator; see [`Cluster::await_response`].
    pub(crate) async fn await_response<R: Request>(
        &self,
        connection: &Connection,
        pending: Pending<R>,
    ) -> Result<R::Response, ClientError> {
        Ok(self.unless_fenced(connection, self.cluster.response(connection, pending)).await?)
    }

    async fn unless_fenced<T>(
        &self,
        connection: &Connection,
        response: impl Future<Output = Result<T, ConnectionError>>,
    ) -> Result<T, ConnectionError> {
        let known = *self.known.lock();
        match known {
            Some(broker) => self.cluster.await_response(broker, connection, response).await,
            None => response.await,
        }
    }

    /// Sends a request to the coordinator, retrying for up to [`crate::ClientOptions::api_timeout`] while it moves,
    /// loads or completes a transaction. `code` extracts the error code; a response with any other code is returned as
    /// `Ok`.
    pub async fn call<R: Request>(
        &self,
        request: impl Fn(i16) -> R,
        version_max: i16,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, ClientError> {
        let options = self.cluster.options();
        let mut retry = Retry::new(options);
        let mut completing = Retry::new(options).with_backoff(COMPLETING);
        loop {
            let error = match self.call_once(&request, version_max, &code).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            let is_completing = error.code() == Some(ErrorCode::ConcurrentTransactions);
            if error.is_retriable() && !is_completing {
                self.forget();
            }
            let retry = if is_completing { &mut completing } else { &mut retry };
            if !retry.allows(&error) {
                return Err(error);
            }
            retry.pause().await;
        }
    }

    async fn call_once<R: Request>(
        &self,
        request: impl Fn(i16) -> R,
        version_max: i16,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, ClientError> {
        let connection = self.connection(Channel::Requests).await?;
        let version = connection.version_of::<R>(version_max)?;
        let timeout = self.cluster.options().request_timeout;
        let pending = connection.start(&request(version), version, timeout)?;
        let response = self.unless_fenced(&connection, self.cluster.response(&connection, pending)).await?;
        match ErrorCode::from_wire(code(&response)) {
            code @ (ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::UnstableOffsetCommit
            | ErrorCode::ConcurrentTransactions) => {
                Err(BrokerError { code, about: self.about(), message: None }.into())
            }
            _ => Ok(response),
        }
    }

    pub(crate) fn about(&self) -> String {
        self.kind.about(&self.key)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicI32, Ordering};

    use klamm_protocol::ApiKey;
    use klamm_protocol::messages::end_txn_request::EndTxnRequest;
    use klamm_protocol::messages::end_txn_response::EndTxnResponse;
    use klamm_protocol::messages::find_coordinator_response::Coordinator as Found;
    use klamm_protocol::messages::metadata_response::{MetadataResponse, MetadataResponseBroker};

    use super::*;
    use crate::fake::Fake;
    use crate::options::ClientOptions;

    #[tokio::test]
    async fn a_coordinator_that_the_cluster_has_lost_is_looked_for_again() {
        let looked_for = Arc::new(AtomicI32::new(0));
        let count = Arc::clone(&looked_for);
        let bootstrap = Fake::bootstrap(move |request| match request.key() {
            ApiKey::ApiVersions => request.respond_api_versions(),
            ApiKey::Metadata => {
                let brokers = vec![MetadataResponseBroker { node_id: 1, ..Default::default() }];
                request.respond(&MetadataResponse { brokers, ..Default::default() })
            }
            ApiKey::FindCoordinator => {
                // The first response names the broker that died.
                let node_id = if count.fetch_add(1, Ordering::SeqCst) == 0 { 9 } else { 1 };
                let coordinators = vec![Found { node_id, ..Default::default() }];
                request.respond(&FindCoordinatorResponse { coordinators, ..Default::default() })
            }
            _ => request.respond(&EndTxnResponse::default()),
        });
        let backoff = Backoff { first: Duration::from_micros(100), max: Duration::from_millis(1) };
        let options = ClientOptions { backoff, ..ClientOptions::default() };
        let cluster = Cluster::connect(bootstrap, options).await.unwrap();
        let coordinator = Coordinator::of_transactions(&cluster, "id");
        let request = |_| EndTxnRequest { transactional_id: "id".into(), ..Default::default() };
        coordinator.call(request, i16::MAX, |response| response.error_code).await.unwrap();
        assert_eq!(
            (looked_for.load(Ordering::SeqCst), coordinator.broker().await.unwrap()),
            (2, BrokerId(1))
        );
    }
}

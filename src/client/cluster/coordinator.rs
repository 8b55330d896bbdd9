//! Finds the coordinator of a group or transactional id, sends requests to it, and rediscovers it when it moves.

use std::sync::Arc;
use std::time::Duration;

use klamm_net::outgoing::{Connection, ConnectionError, Pending};
use klamm_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use klamm_protocol::messages::find_coordinator_response::FindCoordinatorResponse;
use klamm_protocol::{ErrorCode, Request};
use klamm_types::{Boxed, BrokerId, Uuid};
use parking_lot::Mutex;

use super::{Attempts, Channel, Cluster, Destination};
use crate::address::Bootstrap;
use crate::error::{BrokerError, ClientError, retention_advice};
use crate::metadata::Topics;

/// The first FindCoordinator version that takes a list of keys.
const FIND_SEVERAL_FROM: i16 = 4;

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

    /// A clone whose calls are retried for as long as those of `cluster`.
    pub(crate) fn through(&self, cluster: Cluster) -> Self {
        Self { cluster, ..self.clone() }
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
            dial.check_room().map_err(|error| ConnectionError::Directory {
                why: format!("{error}; {}", retention_advice()).into(),
            })?;
        }
        let cluster = self.cluster.once();
        let connection = cluster.any_connection().await?;
        let timeout = cluster.any_broker_timeout(FindCoordinatorRequest::KEY);
        let response = cluster.response(&connection, self.kind.start_find(&connection, &self.key, timeout)?);
        let node = self.kind.found(&self.key, &response.await?)?;
        if !cluster.latest().brokers.contains_key(&node) {
            cluster.metadata(Topics::None).await?;
        }
        Ok(node)
    }

    /// Makes one attempt to connect to the coordinator.
    pub(crate) fn connection(
        &self,
        channel: Channel,
    ) -> Boxed<'_, Result<(BrokerId, Connection), ClientError>> {
        Box::pin(async move {
            let broker = self.broker().await?;
            let error = match self.cluster.connection(broker, channel).await {
                Ok(connection) => return Ok((broker, connection)),
                Err(error) => error,
            };
            self.forget();
            Err(match error {
                // FindCoordinator named a broker that has died; another will take over soon.
                ClientError::NoSuchBroker(_) => self.error(ErrorCode::CoordinatorNotAvailable),
                error => error,
            })
        })
    }

    /// The coordinator and the connection to it, retrying while there is none.
    pub(crate) async fn await_connection(&self) -> Result<(BrokerId, Connection), ClientError> {
        self.cluster.retrying(|_| self.connection(Channel::Requests)).await
    }

    /// Sends a request to the coordinator, and repeats it while the error that `code` extracts may pass. A response with any
    /// other error is returned as `Ok`.
    pub async fn call<R: Request>(
        &self,
        request: impl Fn(i16) -> R + Sync,
        version_max: i16,
        code: impl Fn(&R::Response) -> i16 + Sync,
    ) -> Result<R::Response, ClientError> {
        self.attempts(request, version_max, code).await.outcome
    }

    /// Like [`Self::call`], for a caller that needs to know whether a failed attempt may have been applied.
    pub(crate) async fn attempts<R: Request>(
        &self,
        request: impl Fn(i16) -> R + Sync,
        version_max: i16,
        code: impl Fn(&R::Response) -> i16 + Sync,
    ) -> Attempts<R::Response> {
        let passing_error =
            |response: &R::Response| Some(ErrorCode::from_wire(code(response))).filter(may_pass);
        let to = Destination::Coordinator(self);
        let mut attempts =
            self.cluster.request_until::<R, R>(to, version_max, request, |it, _| passing_error(it)).await;
        if let Some(code) = attempts.outcome.as_ref().ok().and_then(passing_error) {
            attempts.outcome = Err(self.error(code));
        }
        attempts
    }

    /// Like [`Self::call`], for a request that names these partitions, with their topics' IDs or zero. The coordinator may not
    /// know a new topic yet, so an unknown one ends the call only if the metadata lacks it too.
    pub(crate) async fn call_about<R: Request>(
        &self,
        partitions: &[(&str, i32, Uuid)],
        request: impl Fn(i16) -> R + Sync,
        version_max: i16,
        code: impl Fn(&R::Response) -> i16 + Sync,
    ) -> Result<R::Response, ClientError> {
        let mut retry = self.cluster.retry();
        loop {
            let rest = self.through(self.cluster.retrying_for(retry.time_left()));
            let response = rest.call(&request, version_max, &code).await?;
            let code = ErrorCode::from_wire(code(&response));
            let is_outdated = code.is_unknown_topic() && rest.cluster.has_partitions(partitions).await?;
            if !is_outdated || !retry.continues_after(&self.error(code)).await {
                return Ok(response);
            }
        }
    }

    fn error(&self, code: ErrorCode) -> ClientError {
        BrokerError { code, about: self.about(), message: None }.into()
    }

    pub(crate) fn about(&self) -> String {
        self.kind.about(&self.key)
    }
}

fn may_pass(code: &ErrorCode) -> bool {
    code.is_retriable() && !code.is_unknown_topic()
}

/// The error that stands for those of all partitions of a response: one that calls for another attempt, or else the first.
pub(crate) fn leading_code(codes: impl Iterator<Item = i16>) -> i16 {
    let errors = codes.filter(|code| *code != 0);
    errors.min_by_key(|code| !may_pass(&ErrorCode::from_wire(*code))).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicI32, Ordering};

    use klamm_protocol::ApiKey;
    use klamm_protocol::messages::end_txn_request::EndTxnRequest;
    use klamm_protocol::messages::end_txn_response::EndTxnResponse;
    use klamm_protocol::messages::find_coordinator_response::Coordinator as Found;
    use klamm_protocol::messages::metadata_response::{MetadataResponse, MetadataResponseBroker};
    use klamm_types::Backoff;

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

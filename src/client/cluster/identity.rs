//! Makes sure that a broker's address leads to that broker (KIP-1242), and that the client stays with its cluster.
//!
//! A proxy may show its clients other IDs than the brokers have, and these then reject all of them. So a rejection counts only
//! if the peer turns out to be another cluster, or another broker with an address of its own.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use klamm_config::ListenAddress;
use klamm_net::outgoing::{Address, Connection, ConnectionError, ExpectedNode, api_versions_request};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::api_versions_request::ApiVersionsRequest;
use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_types::BrokerId;

use super::Cluster;
use crate::Bootstrap;
use crate::error::ClientError;
use crate::metadata::{ClusterMetadata, Topics};

/// Longer than a cluster's DNS caches an address, and shorter than a call is retried.
const REPLACEMENT_WAIT: Duration = Duration::from_secs(40);
/// From this version on, ApiVersions says which cluster the client expects.
const EXPECTS_FROM: i16 = 5;

impl Cluster {
    /// Connects to any broker of the known cluster, or if the options allow that, of one that has replaced it.
    pub(super) async fn open_any(
        &self,
        address: &Address,
        deadline: Duration,
    ) -> Result<Connection, ClientError> {
        let connection = self.open_until(address, None, deadline).await?;
        let Bootstrap::Addresses(bootstrap) = self.bootstrap() else { return Ok(connection) };
        let Some(known) = self.latest().cluster_id.clone().filter(|_| self.options().checks_nodes) else {
            return Ok(connection);
        };
        let theirs = self.metadata_behind(&connection).await?;
        if let Some(other) = theirs.cluster_id.as_ref().filter(|id| **id != known) {
            let now = self.clock().elapsed();
            let since = *self.inner.replaced_since.lock().get_or_insert(now);
            if since == now && !self.options().follows_replacement {
                (self.options().warn)(&format!(
                    "{address} now leads to another cluster ({other}); only cluster {known} is used"
                ));
            }
            let may_be_stale = !is_local(address) && now < since + REPLACEMENT_WAIT;
            if may_be_stale || !bootstrap.contains(address) || !self.options().follows_replacement {
                return Err(leads_to(&connection, other));
            }
            (self.options().warn)(&format!(
                "cluster {other} has replaced cluster {known} at {address}, and is used from now on"
            ));
            *self.inner.latest.lock() = Arc::new(theirs);
        }
        *self.inner.replaced_since.lock() = None;
        Ok(connection)
    }

    async fn metadata_behind(&self, connection: &Connection) -> Result<ClusterMetadata, ClientError> {
        let version = connection.version_of::<MetadataRequest>(i16::MAX)?;
        let pending =
            connection.start(&Topics::None.to_request(), version, self.options().connect_timeout)?;
        Ok(ClusterMetadata::new(&pending.response().await?))
    }

    pub(super) async fn open_broker(&self, broker: BrokerId) -> Result<Connection, ClientError> {
        if self.address_of(broker).is_some() {
            match self.open_checked(&self.latest(), broker).await {
                // The broker may have moved, or a new cluster may have replaced the old one.
                Err(ClientError::Connection(ConnectionError::WrongNode { .. })) => {}
                opened => return opened,
            }
        }
        self.once().metadata(Topics::None).await?;
        self.open_checked(&self.latest(), broker).await
    }

    /// With TLS, the wrong node already fails the handshake. That is retried once the client's settings have worked.
    pub(super) fn retriable_if_misdirected(&self, error: ClientError) -> ClientError {
        match error {
            ClientError::Connection(ConnectionError::Security { peer, why, may_pass: true })
                if !self.latest().brokers.is_empty() =>
            {
                ConnectionError::Connect { peer, source: Arc::new(io::Error::other(&*why)) }.into()
            }
            error => error,
        }
    }

    pub(super) async fn open_checked(
        &self,
        cluster: &ClusterMetadata,
        broker: BrokerId,
    ) -> Result<Connection, ClientError> {
        let address = self.address_in(cluster, broker).ok_or(ClientError::NoSuchBroker(broker))?;
        self.reaching(self.open_advertised(cluster, broker, &address)).await
    }

    async fn open_advertised(
        &self,
        cluster: &ClusterMetadata,
        broker: BrokerId,
        address: &Address,
    ) -> Result<Connection, ClientError> {
        let cluster_id = cluster.cluster_id.as_deref().filter(|_| self.options().checks_nodes);
        let expected = ExpectedNode { cluster_id: cluster_id.map(Arc::from), node_id: broker.0 };
        let connection = match self.open(address, Some(expected)).await {
            Err(ClientError::Connection(ConnectionError::WrongNode { .. })) => {
                let unchecked = ExpectedNode { cluster_id: None, node_id: broker.0 };
                let connection = self.open(address, Some(unchecked)).await?;
                let checked = check_broker(&connection, cluster, broker).await;
                if matches!(checked, Err(ConnectionError::WrongNode { .. })) {
                    self.check_reachability(Some(address)).await;
                }
                checked?;
                connection
            }
            opened => opened?,
        };
        // Kafka before 4.4 does not reject a client that expects another cluster.
        if let Some(known) = cluster_id
            && !self.options().follows_replacement
            && connection
                .version_of::<ApiVersionsRequest>(i16::MAX)
                .is_ok_and(|version| version < EXPECTS_FROM)
            && let Some(other) = self.metadata_behind(&connection).await?.cluster_id
            && other != known
        {
            self.check_reachability(Some(address)).await;
            return Err(leads_to(&connection, &other));
        }
        Ok(connection)
    }
}

fn leads_to(connection: &Connection, other_cluster: &str) -> ClientError {
    let source = Arc::new(io::Error::other(format!("it leads to another cluster ({other_cluster})")));
    ConnectionError::Connect { peer: connection.peer().into(), source }.into()
}

fn is_local(address: &Address) -> bool {
    match address {
        Address::Unix(_) => true,
        Address::Tcp { host, port } => ListenAddress::Tcp { host: host.clone(), port: *port }.is_local(),
    }
}

/// Fails with [`ConnectionError::WrongNode`] if `connection` is known to lead elsewhere than to this broker of `cluster`.
pub async fn check_broker(
    connection: &Connection,
    cluster: &ClusterMetadata,
    broker: BrokerId,
) -> Result<(), ConnectionError> {
    let Some(cluster_id) = &cluster.cluster_id else { return Ok(()) };
    if accepts(connection, cluster_id, broker).await? {
        return Ok(());
    }
    let wrong = |found: String| {
        Err(ConnectionError::WrongNode {
            peer: connection.peer().into(),
            expected: broker.0,
            found: found.into(),
        })
    };
    let theirs = ClusterMetadata::new(&connection.call(&Topics::None.to_request()).await?);
    if let Some(other) = theirs.cluster_id.as_ref().filter(|id| *id != cluster_id) {
        return wrong(format!("another cluster ({other})"));
    }
    let address = cluster.brokers.get(&broker).and_then(|broker| broker.address.as_ref());
    for (&id, other) in &theirs.brokers {
        if other.address.as_ref() != address && accepts(connection, cluster_id, id).await? {
            return wrong(format!("node {id}"));
        }
    }
    Ok(())
}

async fn accepts(
    connection: &Connection,
    cluster_id: &str,
    broker: BrokerId,
) -> Result<bool, ConnectionError> {
    let request = api_versions_request(Some(&ExpectedNode::new(cluster_id, broker.0)));
    Ok(connection.call(&request).await?.error_code != ErrorCode::RebootstrapRequired.code())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use klamm_protocol::ApiKey;
    use klamm_protocol::messages::api_versions_request::ApiVersionsRequest;
    use klamm_protocol::messages::api_versions_response::ApiVersionsResponse;
    use klamm_protocol::messages::metadata_response::{MetadataResponse, MetadataResponseBroker};
    use klamm_test_support::mock_broker::{listen, listen_tcp};
    use klamm_types::ManualClock;

    use super::*;
    use crate::ClientOptions;

    /// Serves the address of broker `at`. It accepts the IDs `own`, and its metadata has `shown` as the cluster's.
    fn serve(directory: &Path, at: i32, own: (&'static str, i32), shown: &'static str) {
        let path = |id: i32| directory.join(id.to_string());
        let broker = |id| MetadataResponseBroker {
            node_id: id,
            host: path(id).to_str().unwrap().into(),
            ..Default::default()
        };
        let metadata = MetadataResponse {
            brokers: vec![broker(1), broker(2)],
            cluster_id: Some(shown.into()),
            ..Default::default()
        };
        listen(&path(at), move |mut request| {
            if request.key() == ApiKey::Metadata {
                return request.respond(&metadata);
            }
            let expected: ApiVersionsRequest = request.read();
            if expected.cluster_id.as_deref().is_none_or(|id| (id, expected.node_id) == own) {
                return request.respond_api_versions();
            }
            let error_code = ErrorCode::RebootstrapRequired.code();
            request.respond(&ApiVersionsResponse { error_code, ..Default::default() })
        });
    }

    async fn open(
        own: (&'static str, i32),
        shown: &'static str,
        checks_nodes: bool,
    ) -> Result<(), ClientError> {
        let directory = tempfile::tempdir().unwrap();
        serve(directory.path(), 1, ("ours", 1), "ours");
        serve(directory.path(), 2, own, shown);
        let bootstrap = Bootstrap::Addresses(vec![Address::Unix(directory.path().join("1"))]);
        let cluster =
            Cluster::connect(bootstrap, ClientOptions { checks_nodes, ..Default::default() }).await.unwrap();
        cluster.open_broker(BrokerId(2)).await.map(drop)
    }

    #[tokio::test]
    async fn another_node_or_cluster_is_dropped_and_named() {
        open(("ours", 2), "ours", true).await.unwrap();
        for (own, found) in [(("ours", 1), "node 1"), (("theirs", 2), "another cluster (theirs)")] {
            let error = open(own, own.0, true).await.unwrap_err();
            assert!(error.to_string().contains(&format!("leads to {found}, not to node 2")), "{error}");
            assert!(error.is_retriable() && error.is_before_sending());
            open(own, own.0, false).await.unwrap();
        }
    }

    #[tokio::test]
    async fn another_cluster_behind_a_name_is_used_only_once_it_has_stayed() {
        let server = listen_tcp(|request| match (request.key(), request.connection) {
            (ApiKey::ApiVersions, _) => request.respond_api_versions(),
            (_, connection) => {
                let id = if matches!(connection, 0 | 2) { "ours" } else { "theirs" };
                let brokers = vec![MetadataResponseBroker::default()];
                request.respond(&MetadataResponse {
                    brokers,
                    cluster_id: Some(id.into()),
                    ..Default::default()
                })
            }
        });
        // Only the resolver knows that this is the loopback.
        let address = Address::Tcp { host: "127.1".to_owned(), port: server.await.port() };
        let clock = ManualClock::new(0);
        let options = ClientOptions { clock: clock.clone(), follows_replacement: true, ..Default::default() };
        let cluster = Cluster::connect(Bootstrap::Addresses(vec![address.clone()]), options).await.unwrap();
        for (seconds, connects, id) in [
            (0, false, "ours"),
            (30, true, "ours"),
            (30, false, "ours"),
            (30, false, "ours"),
            (10, true, "theirs"),
        ] {
            clock.advance(Duration::from_secs(seconds));
            assert_eq!(cluster.open_any(&address, Duration::MAX).await.is_ok(), connects);
            assert_eq!(cluster.latest().cluster_id.as_deref(), Some(id));
        }
    }

    #[tokio::test]
    async fn a_proxy_may_show_other_ids_than_its_brokers_have() {
        open(("hidden", 2), "ours", true).await.unwrap();
        open(("ours", 102), "ours", true).await.unwrap();
    }
}

//! Discovers the cluster id for a node whose directories are not formatted yet.
//!
//! The node queries the voters, or the bootstrap servers, and adopts their id. The cluster is new only if every other
//! voter responds that it has no id either; the id is then derived from the list of voters. An unreachable voter may
//! have an id, so the node waits for it. This does not delay a new cluster, whose first election needs all voters too.
//!
//! Meanwhile the node's controller listener responds to ApiVersions with BROKER_NOT_AVAILABLE, which means "no id yet".
//! That precedes authentication, and Apache Kafka treats it as a node that is not up.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_config::{BrokerConfig, ControllerAddress, QuorumConfig};
use klamm_controller::describe_cluster;
use klamm_net::frames::REQUEST_BYTES_MIN;
use klamm_net::listener::SocketServer;
use klamm_net::outgoing::{Address, Connection, ConnectionError, ConnectionOptions};
use klamm_net::{Peer, Reply, RequestOutcome, Service, Unauthenticated};
use klamm_protocol::messages::api_versions_response::ApiVersionsResponse;
use klamm_protocol::messages::vote_request::VoteRequest;
use klamm_protocol::{ApiKey, ErrorCode};
use klamm_server::{Call, leaderless};
use klamm_types::{Order as _, duration_of_ms, random};
use tokio::task::JoinSet;
use tracing::{info, warn};

use super::Prepared;
use super::directories::Validated;
use super::exposure;
use super::listeners::{ControllerListeners, warn_closed};
use super::quorum::cluster_id_of_voters;
use crate::error::StartError;
use crate::shutdown::DRAIN_TIMEOUT;

/// The ApiVersions error of a controller without a cluster id.
const NO_ID: ErrorCode = ErrorCode::BrokerNotAvailable;
/// The ApiVersions error of a controller that was given its id and is still verifying it.
const NOT_READY: ErrorCode = ErrorCode::NotController;
/// Larger than any ApiVersions request.
const REQUEST_BYTES_MAX: usize = 64 << 10;
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// The delay before the wait is first logged, and the interval at which the same reason is logged again.
const FIRST_WARNING: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

pub(super) struct ClusterIdDiscovery {
    prepared: Prepared,
    listeners: Option<ControllerListeners>,
    /// Open while the voters are queried.
    gate: Option<SocketServer<PendingClusterId>>,
    state: State,
}

enum State {
    Known(String),
    /// With the reason.
    Waiting(String),
}

/// One controller's response.
enum ClusterIdResponse {
    Id {
        id: String,
        has_leader: bool,
    },
    NoId,
    /// Why there is no usable response.
    Unavailable(String),
}

impl ClusterIdDiscovery {
    /// Takes the id from the directories, or else queries the voters once.
    pub(super) async fn begin(
        mut prepared: Prepared,
        mut listeners: Option<ControllerListeners>,
    ) -> Result<Self, StartError> {
        let mut gate = None;
        if let Some(quorum) = prepared.config.quorum.as_ref().filter(|quorum| may_join(&prepared, quorum)) {
            let Prepared { config, clock, .. } = &prepared;
            gate = listeners.as_mut().map(|it| it.serve(Arc::new(PendingClusterId(NO_ID)), config, clock));
            prepared.validated.is_alone = !is_joining(&prepared, quorum).await;
        }
        let Prepared { config, clock, validated, .. } = &prepared;
        let (Some(quorum), None) =
            (config.quorum.as_ref().filter(|_| !validated.is_alone), &validated.cluster_id)
        else {
            let id = validated.cluster_id.clone().or_else(|| config.cluster_id.clone());
            let state = State::Known(id.unwrap_or_else(|| random::id().to_string()));
            return Ok(Self { prepared, listeners, gate, state });
        };
        let service = Arc::new(PendingClusterId(if config.cluster_id.is_some() { NOT_READY } else { NO_ID }));
        let gate =
            gate.or_else(|| listeners.as_mut().map(|listeners| listeners.serve(service, config, clock)));
        let state = query_all(&prepared, quorum).await?;
        Ok(Self { prepared, listeners, gate, state })
    }

    /// For a node that has turned out to be alone: gives up the controller listeners, which have served nothing yet, if
    /// they are more open than the client listeners. The node then runs with `standalone`.
    pub(super) async fn close_if_exposed(&mut self, standalone: BrokerConfig) -> Result<(), StartError> {
        let Some(why) = exposure::reason_to_close(&self.prepared.config) else {
            for address in self.listeners.iter().flat_map(ControllerListeners::addresses) {
                info!(%address, "other nodes can join this node at its controller listener");
            }
            return Ok(());
        };
        warn_closed(&why);
        if let Some(gate) = self.gate.take() {
            gate.close(DRAIN_TIMEOUT).await;
        }
        self.listeners = None;
        self.prepared.calls = self.prepared.certificates.calls(&standalone, &self.prepared.clock)?;
        self.prepared.config = standalone;
        Ok(())
    }

    pub(super) fn prepared(&self) -> &Prepared {
        &self.prepared
    }

    /// Whether the id depends on voters that may not have been started yet.
    pub(super) fn waits_for_voters(&self) -> bool {
        let has_voters = self.prepared.config.quorum.as_ref().is_some_and(|quorum| !quorum.voters.is_empty());
        has_voters && matches!(self.state, State::Waiting(_))
    }

    /// Retries until the id is known, and returns it with the arguments of [`Self::begin`].
    pub(super) async fn finish(
        mut self,
    ) -> Result<(Prepared, Option<ControllerListeners>, String), StartError> {
        let id = self.wait().await?;
        if let (Some(gate), Some(listeners)) = (self.gate, &mut self.listeners) {
            gate.close(DRAIN_TIMEOUT).await;
            listeners.rebind(&self.prepared.config, &self.prepared.certificates)?;
        }
        Ok((self.prepared, self.listeners, id))
    }

    async fn wait(&mut self) -> Result<String, StartError> {
        let Prepared { config, clock, .. } = &self.prepared;
        let began = clock.elapsed();
        let time_limit = duration_of_ms(config.cluster.registration_timeout_ms);
        let mut warn_at = began + FIRST_WARNING;
        let mut warned = None;
        loop {
            let (why, quorum) = match (&self.state, &config.quorum) {
                (State::Known(id), _) => return Ok(id.clone()),
                (State::Waiting(why), Some(quorum)) => (why, quorum),
                (State::Waiting(_), None) => return Err(StartError::NoClusterId),
            };
            let now = clock.elapsed();
            // A controller-only voter has no broker registration to time out.
            if now >= began.saturating_add(time_limit) && (quorum.is_broker || quorum.voters.is_empty()) {
                return Err(StartError::UnknownCluster { waited: time_limit, why: why.clone() });
            }
            if now >= warn_at || warned.as_ref().is_some_and(|warned| warned != why) {
                warn!(
                    "waiting for the quorum: {why}. This node is new, and needs the voters to learn its cluster id"
                );
                warn_at = now + WARNING_INTERVAL;
                warned = Some(why.clone());
            }
            clock.wait(RETRY_BACKOFF).await;
            self.state = query_all(&self.prepared, quorum).await?;
        }
    }
}

/// Whether the node seems to be alone only because its one bootstrap server has the port of its own controller listener.
/// That may as well be another machine, and a directory without metadata does not tell.
fn may_join(prepared: &Prepared, quorum: &QuorumConfig) -> bool {
    let Validated { is_alone, found, .. } = &prepared.validated;
    let is_undecided = found.end_offset().0 == 0 && !found.has_dynamic_voters();
    *is_alone && is_undecided && quorum.voters.is_empty() && !quorum.bootstrap.is_empty()
}

/// Whether the bootstrap server is a controller of an existing cluster. A directory that was formatted without voters is
/// meant to join one, so it waits for a server that does not respond.
async fn is_joining(prepared: &Prepared, quorum: &QuorumConfig) -> bool {
    collect(prepared, quorum, None).await.iter().any(|(_, response)| match response {
        ClusterIdResponse::Id { .. } => true,
        ClusterIdResponse::NoId => false,
        ClusterIdResponse::Unavailable(_) => prepared.validated.found.has_bootstrap_records(),
    })
}

/// Queries every controller once.
async fn query_all(prepared: &Prepared, quorum: &QuorumConfig) -> Result<State, StartError> {
    let derived = (!quorum.voters.is_empty()).then(|| cluster_id_of_voters(&quorum.voters).to_string());
    let responses = collect(prepared, quorum, derived.as_deref()).await;
    let mut ids = BTreeSet::new();
    let mut silent = Vec::new();
    for (name, response) in responses {
        match (response, &prepared.config.cluster_id) {
            (ClusterIdResponse::Id { id, has_leader: true }, Some(requested)) if id != *requested => {
                return Err(StartError::OtherCluster { found: id, requested: requested.clone() });
            }
            (ClusterIdResponse::Id { id, has_leader: true }, _) => return Ok(joins(id)),
            (ClusterIdResponse::Id { id, .. }, _) => drop(ids.insert(id)),
            (ClusterIdResponse::NoId, _) => {}
            (ClusterIdResponse::Unavailable(why), _) => silent.push(format!("{name} {why}")),
        }
    }
    if let Some(requested) = &prepared.config.cluster_id {
        return Ok(State::Known(requested.clone()));
    }
    if ids.len() > 1 {
        let ids = Vec::from_iter(ids).join(", ");
        return Ok(State::Waiting(format!(
            "the voters have no leader, and belong to different clusters: {ids}"
        )));
    }
    silent.order();
    match (ids.pop_first(), derived) {
        (Some(id), _) => Ok(joins(id)),
        (None, _) if !silent.is_empty() => Ok(State::Waiting(silent.join("; "))),
        (None, Some(id)) if quorum.is_controller => {
            info!(cluster_id = id, "no voter has a cluster id: the cluster is new");
            Ok(State::Known(id))
        }
        // The voters may be configured with a different list than this broker.
        (None, Some(_)) => Ok(State::Waiting("the voters have no cluster id yet".to_owned())),
        (None, None) => Err(StartError::NoClusterId),
    }
}

fn joins(id: String) -> State {
    info!(cluster_id = id, "this new node joins the cluster of its voters");
    State::Known(id)
}

/// The controllers' responses, each with its name. The first one that knows a leader is returned alone.
async fn collect(
    prepared: &Prepared,
    quorum: &QuorumConfig,
    derived: Option<&str>,
) -> Vec<(String, ClusterIdResponse)> {
    let voters = quorum.voters.iter().filter(|(id, _)| *id != prepared.validated.node_id);
    let servers = quorum.bootstrap.iter().filter(|_| quorum.voters.is_empty());
    let named = voters.map(|(id, address)| (format!("{id}@"), address));
    let timeout = duration_of_ms(quorum.request_timeout_ms);
    let options = ConnectionOptions {
        client_id: "klamm-joining".into(),
        connect_timeout: timeout,
        request_timeout: timeout,
        ..prepared.calls.controllers.clone()
    };
    let mut calls = JoinSet::new();
    for (id, ControllerAddress { host, port }) in named.chain(servers.map(|address| (String::new(), address)))
    {
        let name = format!("{id}{host}:{port}");
        let address = Address::Tcp { host: host.clone(), port: *port };
        let options = options.clone();
        let derived = derived.map(str::to_owned);
        calls.spawn(async move { (name, query(&address, &options, derived).await) });
    }
    let mut responses = Vec::new();
    while let Some(response) = calls.join_next().await {
        let response = response.unwrap_or_else(|error| {
            ("a controller".to_owned(), ClusterIdResponse::Unavailable(error.to_string()))
        });
        if matches!(response.1, ClusterIdResponse::Id { has_leader: true, .. }) {
            return vec![response];
        }
        responses.push(response);
    }
    responses
}

async fn query(address: &Address, options: &ConnectionOptions, derived: Option<String>) -> ClusterIdResponse {
    let connection = match Connection::connect(address, options).await {
        Ok(connection) => connection,
        Err(ConnectionError::Rejected { code: NO_ID, .. }) => return ClusterIdResponse::NoId,
        Err(error) => {
            return ClusterIdResponse::Unavailable(format!(
                "does not respond ({})",
                leaderless::reason(error)
            ));
        }
    };
    let why = match describe_cluster(&connection).await {
        Ok(response) if response.error_code == 0 && !response.cluster_id.is_empty() => {
            return ClusterIdResponse::Id {
                id: response.cluster_id.to_string(),
                has_leader: response.controller_id >= 0,
            };
        }
        Ok(response) => ErrorCode::from_wire(response.error_code).name().to_owned(),
        Err(error) => error.to_string(),
    };
    // DescribeCluster needs the ALTER permission and, in Kafka, metadata.version 3.7. Without them the derived id can
    // still be tested: a Vote without partitions is rejected first for a wrong cluster id, and otherwise as invalid.
    if let Some(id) = derived
        && let Ok(connection) = Connection::connect(address, options).await
    {
        let probe = VoteRequest { cluster_id: Some(id.as_str().into()), ..VoteRequest::default() };
        match connection.call(&probe).await.map(|response| ErrorCode::from_wire(response.error_code)) {
            Ok(ErrorCode::InvalidRequest) => return ClusterIdResponse::Id { id, has_leader: false },
            Ok(code @ ErrorCode::ClusterAuthorizationFailed) => {
                return ClusterIdResponse::Unavailable(format!(
                    "does not authorize this node ({}): add its principal to super.users on the voters",
                    code.name()
                ));
            }
            _ => {}
        }
    }
    ClusterIdResponse::Unavailable(format!(
        "does not report its cluster id ({why}); give it with --cluster-id"
    ))
}

/// The controller listener while the cluster id is unknown: it responds to ApiVersions with this error.
struct PendingClusterId(ErrorCode);

impl Service for PendingClusterId {
    type Session = Arc<Peer>;

    fn open(&self, peer: &Peer) -> Arc<Peer> {
        Arc::new(peer.clone())
    }

    fn unauthenticated(&self, _: &Arc<Peer>) -> Option<Unauthenticated> {
        Some(Unauthenticated { frame_bytes: REQUEST_BYTES_MIN..=REQUEST_BYTES_MAX })
    }

    fn call(self: &Arc<Self>, peer: &mut Arc<Peer>, frame: Bytes) -> Reply {
        match Call::parse(frame, peer) {
            Ok(call) if call.key == ApiKey::ApiVersions && call.version <= call.key.api().highest => call
                .reply(&ApiVersionsResponse { error_code: self.0.code(), ..ApiVersionsResponse::default() }),
            _ => Reply::Now(RequestOutcome::Close {
                reason: "this node does not know its cluster yet".to_owned(),
            }),
        }
    }
}

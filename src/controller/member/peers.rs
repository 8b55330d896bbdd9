//! Sends requests to other quorum nodes. It has its own thread and runtime, so that a stalled disk or client load
//! cannot cause an election. There is one connection per node, and a request that cannot be sent fails immediately.

use std::collections::HashMap;
use std::convert::Infallible;
use std::io;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use klamm_net::outgoing::{
    Address, Connection, ConnectionError, ConnectionOptions, ExpectedNode, api_versions_request,
};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::add_raft_voter_request::AddRaftVoterRequest;
use klamm_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use klamm_protocol::messages::describe_cluster_response::DescribeClusterResponse;
use klamm_protocol::messages::fetch_request::FetchRequest;
use klamm_types::Clock;
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinSet;

use super::super::error::ControllerError;
use super::super::quorum::wire::{add, begin, end, fetch, snapshot, update, vote};
use super::super::quorum::{CallFailure, Endpoint, Request, Response};
use super::super::thread::{Command, MemberCommand};

/// The first Fetch version that carries the replica id in `replica_state`.
const REPLICA_STATE_FROM: i16 = 15;

/// How often within its timeout a request is checked for a response that arrives slowly.
const PROGRESS_CHECKS: u32 = 3;

/// The time between log lines about an address that leads to the wrong node.
const WRONG_NODE_INTERVAL_MS: i64 = 60_000;
/// The DescribeCluster endpoint type for controllers.
const CONTROLLER_ENDPOINTS: i8 = 2;

#[derive(Debug)]
pub(super) struct Outgoing {
    pub call: u64,
    /// The node id; negative if only the endpoint is known.
    pub target: i32,
    pub endpoint: Endpoint,
    pub request: Request,
}

/// The queue of outgoing requests. The thread ends when all senders are dropped.
pub(super) type Peers = mpsc::UnboundedSender<Outgoing>;

/// The controller thread's command channel.
type ResponseSender = Weak<parking_lot::Mutex<Option<Sender<Command>>>>;

type Slot = Arc<Mutex<Option<Connection>>>;

/// Starts the network thread.
pub(super) fn spawn(
    cluster_id: Arc<str>,
    node_id: i32,
    request_timeout: Duration,
    clock: Arc<dyn Clock>,
    calls: ConnectionOptions,
    responses: ResponseSender,
) -> Result<(Peers, JoinHandle<()>), ControllerError> {
    let system = |error: io::Error| {
        ControllerError::System(format!("cannot start the quorum network thread: {error}"))
    };
    let (sender, receiver) = mpsc::unbounded_channel();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(system)?;
    let options = ConnectionOptions {
        client_id: format!("klamm-quorum-{node_id}").into(),
        connect_timeout: request_timeout,
        request_timeout,
        clock,
        ..calls
    };
    let thread = std::thread::Builder::new()
        .name("quorum".to_owned())
        .spawn(move || runtime.block_on(run(receiver, options, cluster_id, responses)))
        .map_err(system)?;
    Ok((sender, thread))
}

async fn run(
    mut outgoing: mpsc::UnboundedReceiver<Outgoing>,
    options: ConnectionOptions,
    cluster_id: Arc<str>,
    responses: ResponseSender,
) {
    let mut slots: HashMap<(i32, String, u16), Slot> = HashMap::new();
    let report_at = Arc::new(AtomicI64::new(0));
    let mut calls = JoinSet::new();
    while let Some(Outgoing { call, target, endpoint, request }) = outgoing.recv().await {
        let slot = slots.entry((target, endpoint.host.clone(), endpoint.port)).or_default();
        let slot = Arc::clone(slot);
        let options = options.expecting(ExpectedNode::new(&cluster_id, target));
        let cluster_id = Arc::clone(&cluster_id);
        let responses = Weak::clone(&responses);
        let report_at = Arc::clone(&report_at);
        while calls.try_join_next().is_some() {}
        calls.spawn(async move {
            let result = tokio::select! {
                biased;
                result = send_request(&slot, &endpoint, &options, &cluster_id, &request) => result,
                never = report_progress(&slot, call, &options, &responses) => match never {},
            };
            let is_wrong_node = match &result {
                Ok(response) => response.error() == ErrorCode::InconsistentClusterId,
                Err(error) => matches!(error, ConnectionError::WrongNode { .. }),
            };
            let now_ms = options.clock.elapsed_ms();
            if is_wrong_node && report_at.load(Ordering::Relaxed) <= now_ms {
                report_at.store(now_ms + WRONG_NODE_INTERVAL_MS, Ordering::Relaxed);
                report_wrong_node(&endpoint, &options, &cluster_id, result.as_ref().err()).await;
            }
            if let Err(error) = &result {
                tracing::debug!(%error, "request to a quorum peer failed");
            }
            let result = result.map_err(|error| match error {
                ConnectionError::Connect { source, .. }
                    if source.kind() == io::ErrorKind::ConnectionRefused =>
                {
                    CallFailure::Rejected
                }
                ConnectionError::Encode { .. } | ConnectionError::UnsupportedVersion { .. } => {
                    CallFailure::Unsupported
                }
                ConnectionError::WrongNode { .. } => CallFailure::WrongNode,
                _ => CallFailure::Lost,
            });
            report(&responses, MemberCommand::Response { call, result });
        });
    }
    // Let a stopping node's last requests, such as EndQuorumEpoch, complete.
    while calls.join_next().await.is_some() {}
}

fn report(responses: &ResponseSender, command: MemberCommand) {
    // The controller thread may have stopped.
    if let Some(responses) = responses.upgrade().and_then(|responses| responses.lock().clone()) {
        let _ = responses.send(Command::Member(command));
    }
}

async fn report_progress(
    slot: &Slot,
    call: u64,
    options: &ConnectionOptions,
    responses: &ResponseSender,
) -> Infallible {
    loop {
        let since = options.clock.elapsed();
        options.clock.wait(options.request_timeout / PROGRESS_CHECKS).await;
        if slot.lock().await.as_ref().is_some_and(|connection| connection.progress_at() > since) {
            report(responses, MemberCommand::Progress { call });
        }
    }
}

/// Without an `error` of the connection, the peer has rejected the cluster id of a request.
async fn report_wrong_node(
    endpoint: &Endpoint,
    options: &ConnectionOptions,
    cluster_id: &str,
    error: Option<&ConnectionError>,
) {
    let address = Address::Tcp { host: endpoint.host.clone(), port: endpoint.port };
    let options = ConnectionOptions { expected: None, ..options.clone() };
    let described = async { describe_cluster(&Connection::connect(&address, &options).await?).await };
    let other = described
        .await
        .ok()
        .filter(|response| response.error_code == 0 && *response.cluster_id != *cluster_id);
    if let (None, Some(error)) = (&other, error) {
        return tracing::warn!("cannot reach a controller: {error}");
    }
    let theirs = other.map(|response| format!(", {}", response.cluster_id)).unwrap_or_default();
    tracing::error!(
        code = ErrorCode::InconsistentClusterId.name(),
        "the quorum at {address} belongs to another cluster{theirs}; this node's directory belongs to cluster \
        {cluster_id}. Check --quorum and the addresses of its names. Keep this directory; a node that is meant for \
        that other cluster needs a new one"
    );
}

/// Requests the cluster id and active controller from a controller listener. Fails if it does not respond or is too old
/// to support the request.
pub async fn describe_cluster(connection: &Connection) -> Result<DescribeClusterResponse, ConnectionError> {
    connection
        .call(&DescribeClusterRequest { endpoint_type: CONTROLLER_ENDPOINTS, ..Default::default() })
        .await
}

/// Sends one request to `endpoint`, connecting first if necessary.
async fn send_request(
    slot: &Slot,
    endpoint: &Endpoint,
    options: &ConnectionOptions,
    cluster_id: &str,
    request: &Request,
) -> Result<Response, ConnectionError> {
    let known = slot.lock().await.clone().filter(|connection| connection.broken().is_none());
    let connection = match known {
        Some(connection) => connection,
        None => {
            let address = Address::Tcp { host: endpoint.host.clone(), port: endpoint.port };
            let connection = Connection::connect(&address, options).await?;
            *slot.lock().await = Some(connection.clone());
            connection
        }
    };
    match request {
        Request::Vote(requested) => {
            Ok(vote::from_response(&connection.call(&vote::request(requested, cluster_id)).await?))
        }
        Request::BeginEpoch(requested) => {
            Ok(begin::from_response(&connection.call(&begin::request(requested, cluster_id)).await?))
        }
        Request::EndEpoch(requested) => {
            Ok(end::from_response(&connection.call(&end::request(requested, cluster_id)).await?))
        }
        Request::Fetch(requested) => {
            let version = connection.version_of::<FetchRequest>(i16::MAX)?;
            let mut request = fetch::request(requested, cluster_id);
            // Only one of the two fields may carry the replica id.
            if version >= REPLICA_STATE_FROM {
                request.replica_id = -1;
            } else {
                request.replica_state = Default::default();
            }
            let pending = connection.start(&request, version, options.request_timeout)?;
            Ok(fetch::from_response(&pending.response().await?))
        }
        Request::FetchSnapshot(requested) => {
            Ok(snapshot::from_response(&connection.call(&snapshot::request(requested, cluster_id)).await?))
        }
        Request::UpdateVoter(requested) => {
            Ok(update::from_response(&connection.call(&update::request(requested, cluster_id)).await?))
        }
        Request::AddVoter(requested) => {
            let version = connection.version_of::<AddRaftVoterRequest>(i16::MAX)?;
            let request = add::request(requested, cluster_id, version);
            let pending = connection.start(&request, version, options.request_timeout)?;
            Ok(add::from_response(&pending.response().await?))
        }
        Request::ApiVersions => {
            let response = connection.call(&api_versions_request(None)).await?;
            let supported =
                response.supported_features.iter().find(|feature| &*feature.name == "kraft.version");
            let kraft_versions = supported.map_or((0, 0), |known| (known.min_version, known.max_version));
            Ok(Response::ApiVersions { error: ErrorCode::from_wire(response.error_code), kraft_versions })
        }
    }
}

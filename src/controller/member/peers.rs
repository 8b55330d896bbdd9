//! Sends requests to other quorum nodes. It has its own thread and runtime, so that a stalled disk or client load
//! cannot cause an election. There is one connection per endpoint, and a request that cannot be sent fails immediately.

use std::collections::HashMap;
use std::convert::Infallible;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use klamm_net::outgoing::{Address, Connection, ConnectionError, ConnectionOptions};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::add_raft_voter_request::AddRaftVoterRequest;
use klamm_protocol::messages::api_versions_request::ApiVersionsRequest;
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

/// The DescribeCluster endpoint type for controllers.
const CONTROLLER_ENDPOINTS: i8 = 2;

#[derive(Debug)]
pub(super) struct Outgoing {
    pub call: u64,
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
    let mut slots: HashMap<(String, u16), Slot> = HashMap::new();
    let is_foreign = Arc::new(AtomicBool::new(false));
    let mut calls = JoinSet::new();
    while let Some(Outgoing { call, endpoint, request }) = outgoing.recv().await {
        let slot = slots.entry((endpoint.host.clone(), endpoint.port)).or_default();
        let slot = Arc::clone(slot);
        let options = options.clone();
        let cluster_id = Arc::clone(&cluster_id);
        let responses = Weak::clone(&responses);
        let is_foreign = Arc::clone(&is_foreign);
        while calls.try_join_next().is_some() {}
        calls.spawn(async move {
            let result = tokio::select! {
                biased;
                result = send_request(&slot, &endpoint, &options, &cluster_id, &request) => result,
                never = report_progress(&slot, call, &options, &responses) => match never {},
            };
            let is_rejected =
                result.as_ref().is_ok_and(|response| response.error() == ErrorCode::InconsistentClusterId);
            if is_rejected && !is_foreign.swap(true, Ordering::Relaxed) {
                report_other_cluster(&slot, &endpoint, &cluster_id).await;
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

/// Logs a cluster id mismatch, which retrying will never resolve.
async fn report_other_cluster(slot: &Slot, endpoint: &Endpoint, cluster_id: &str) {
    let Some(connection) = slot.lock().await.clone() else { return };
    let described = describe_cluster(&connection).await.ok().filter(|response| response.error_code == 0);
    let theirs = described.map(|response| format!(", {}", response.cluster_id)).unwrap_or_default();
    let host = &endpoint.host;
    let port = endpoint.port;
    tracing::error!(
        code = ErrorCode::InconsistentClusterId.name(),
        "the quorum at {host}:{port} belongs to another cluster{theirs}; this node's directory belongs to cluster \
        {cluster_id}. Check --quorum. To join that cluster, start this node on an empty directory"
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
            // Some servers reject a request without a client software name.
            let request = ApiVersionsRequest {
                client_software_name: "klamm".into(),
                client_software_version: env!("CARGO_PKG_VERSION").into(),
                ..ApiVersionsRequest::default()
            };
            let response = connection.call(&request).await?;
            let supported =
                response.supported_features.iter().find(|feature| &*feature.name == "kraft.version");
            let kraft_versions = supported.map_or((0, 0), |known| (known.min_version, known.max_version));
            Ok(Response::ApiVersions { error: ErrorCode::from_wire(response.error_code), kraft_versions })
        }
    }
}

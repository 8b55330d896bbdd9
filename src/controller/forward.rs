//! Routes requests to the active controller: to the controller thread if this node is active, otherwise to the
//! active controller's listener. If there is no active controller, or it changes, a request is
//! retried until it times out with NOT_CONTROLLER.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use klamm_net::outgoing::{Address, Connection, ConnectionError, ConnectionOptions, ExpectedNode};
use klamm_protocol::{AnyMessage, ApiKey, ErrorCode, Request};
use klamm_security::Principal;
use klamm_types::{Boxed, Clock};
use tokio::sync::oneshot;

use super::Controller;
use super::any_request::{AnyRequest, AnyResponse};
use super::decision::{Context, Decision, DecisionResponse, RequiredAcl, on_behalf_of};
use super::elect_leaders::expects_report;
use super::envelope::{Client, wrap_in_envelope};
use super::job::Pending;
use super::own_keys::{KeyCheck, SetsTopicKeys};
use super::quorum::Endpoint;
use super::thread::{Command, Leader};
use super::tokens::Requester;

/// Shorter than the clients' default request timeout of 30 seconds, so that they still receive the error.
const RETRY_TIMEOUT: Duration = Duration::from_secs(25);
/// How long to wait for one response; the controller may be unreachable.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a leader's response may follow the news of its successor. A leader that removes itself from the voters sends both at once.
const LATE_RESPONSE_WAIT: Duration = Duration::from_secs(1);
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// How long a requested election waits for reports. It is below the default timeout of the commands.
const REPORTS_WAIT_MS: i64 = 3_000;

type Slot = Arc<tokio::sync::Mutex<Option<(Destination, Connection)>>>;

#[derive(Clone, PartialEq)]
struct Destination {
    node: ExpectedNode,
    address: Address,
}

/// The connections to the active controller: one for each API that this node calls, where all clients' requests count as
/// Envelope. Apache Kafka handles a connection's requests one at a time, so a slow one would hold up the heartbeats.
pub(super) struct Channel {
    options: ConnectionOptions,
    connections: parking_lot::Mutex<HashMap<ApiKey, Slot>>,
}

impl std::fmt::Debug for Channel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Channel").finish_non_exhaustive()
    }
}

impl Channel {
    /// `calls` holds the options for connecting to controllers.
    pub(super) fn new(node_id: i32, clock: Arc<dyn Clock>, calls: ConnectionOptions) -> Arc<Self> {
        let options = ConnectionOptions {
            client_id: format!("klamm-broker-{node_id}").into(),
            request_timeout: REQUEST_TIMEOUT,
            clock,
            ..calls
        };
        Arc::new(Self { options, connections: parking_lot::Mutex::default() })
    }

    pub(super) fn clock(&self) -> &Arc<dyn Clock> {
        &self.options.clock
    }

    async fn connection(&self, to: &Destination, api: ApiKey) -> Result<Connection, ConnectionError> {
        let slot = Arc::clone(self.connections.lock().entry(api).or_default());
        let mut known = slot.lock().await;
        if let Some((location, connection)) = &*known
            && location == to
            && connection.broken().is_none()
        {
            return Ok(connection.clone());
        }
        let connection = Connection::connect(&to.address, &self.options.expecting(to.node.clone())).await?;
        *known = Some((to.clone(), connection.clone()));
        Ok(connection)
    }

    /// Sends a request to the controller at `to`, in an envelope if it is a client's. `read` decodes the response frame
    /// in the negotiated version.
    async fn call<A>(
        &self,
        to: &Destination,
        client: Option<&Client>,
        api: ApiKey,
        request: &(dyn AnyMessage + Sync),
        read: fn(&Connection, Bytes, i16) -> Result<A, ConnectionError>,
    ) -> Result<A, ConnectionError> {
        let connection = self.connection(to, if client.is_some() { ApiKey::Envelope } else { api }).await?;
        let peer = connection.peer().into();
        let version_max = client.map_or(i16::MAX, |client| client.version_max(api));
        let version = connection.versions().choose(api, version_max, &peer)?;
        let frame = match client {
            None => connection.call_any(api, request, version).await?,
            Some(client) => {
                let envelope = wrap_in_envelope(client, api, version, request);
                let envelope = envelope.map_err(|source| ConnectionError::Encode { api, version, source })?;
                let response = connection.call(&envelope).await?;
                match (ErrorCode::from_wire(response.error_code), response.response_data) {
                    (ErrorCode::None, Some(inside)) => inside,
                    (code, _) => return Err(ConnectionError::Rejected { peer, code }),
                }
            }
        };
        read(&connection, frame, version)
    }
}

/// The message for NOT_CONTROLLER.
fn no_controller_message(leader: &Leader, forwards: bool) -> String {
    match leader.id {
        None => "The cluster has no active controller: its quorum has no leader. Check that a majority of the voters is running."
            .to_owned(),
        Some(id) if leader.is_active => format!("Node {id} is resigning as the active controller; try again."),
        Some(id) if !forwards => format!("The active controller is node {id}, not this node."),
        Some(id) => format!("No active controller is responding; the last known one is node {id}."),
    }
}

impl Controller {
    /// A handle that never forwards, for requests that arrive on the controller listener.
    #[must_use]
    pub fn without_forwarding(&self) -> Self {
        Self { forwards: false, ..self.clone() }
    }

    /// A handle for the request inside one Envelope.
    #[must_use]
    pub fn for_envelope(&self) -> Self {
        Self { envelope: Some(Arc::new(AtomicBool::new(false))), ..self.clone() }
    }

    /// Whether the request of this handle's Envelope has failed with NOT_CONTROLLER.
    pub fn has_rejected_as_inactive(&self) -> bool {
        self.envelope.as_ref().is_some_and(|rejected| rejected.load(Ordering::Relaxed))
    }

    /// A handle whose requests are authorized as `client`.
    #[must_use]
    pub fn on_behalf_of(&self, client: Client) -> Self {
        Self { client: Some(Arc::new(client)), ..self.clone() }
    }

    /// Has the active controller decide `request`, on this node or another.
    pub(super) async fn submit<R>(
        &self,
        request: R,
        needs: RequiredAcl,
        decide: impl Fn(&mut Context<'_>, &R) -> Decision<R::Response> + Clone + Send + Sync + 'static,
    ) -> R::Response
    where
        R: Request + Send + Sync + 'static,
        R::Response: DecisionResponse,
    {
        let is_direct = !self.forwards && self.envelope.is_none();
        let decide = move |context: &mut Context<'_>, request: &R| {
            context.is_direct = is_direct;
            decide(context, request)
        };
        let request = AnyRequest::new(request, on_behalf_of(self.client.clone(), needs, decide));
        self.dispatch(request).await.into_response()
    }

    fn dispatch(&self, request: AnyRequest) -> Boxed<'_, AnyResponse> {
        Box::pin(async move {
            let response = if self.is_member() {
                self.submit_with_retries(&request).await
            } else {
                self.decide_alone(&request).await
            };
            if let Some(rejected) = &self.envelope {
                rejected
                    .store(response.codes().contains(&ErrorCode::NotController.code()), Ordering::Relaxed);
            }
            response
        })
    }

    /// A standalone node has no other controller to wait for.
    async fn decide_alone(&self, request: &AnyRequest) -> AnyResponse {
        self.decide_here(request).await.unwrap_or_else(|| match self.shared.failure.get() {
            Some(failure) => self.reject(request, failure.code, failure.description()),
            None => self.reject(request, ErrorCode::NotController, "The controller is shutting down."),
        })
    }

    /// Passes a request to the controller thread. `None` if the thread has stopped or this node is not active.
    async fn decide_here(&self, request: &AnyRequest) -> Option<AnyResponse> {
        let (reply, response) = oneshot::channel();
        let decide = Arc::clone(&request.decide);
        let job = Pending::new(move |context: &mut Context<'_>| decide(context), reply);
        self.send(Command::Decide(Box::new(job)));
        response.await.ok()
    }

    /// Tries each successive quorum leader until one decides the request or the timeout expires.
    async fn submit_with_retries(&self, request: &AnyRequest) -> AnyResponse {
        let deadline = self.channel.options.clock.elapsed() + RETRY_TIMEOUT;
        let mut changes = self.leader();
        loop {
            let leader = changes.borrow_and_update().clone();
            let response = tokio::select! {
                biased;
                response = self.submit_once(&leader, request) => response,
                // The previous leader may be unreachable, so do not wait for its response.
                _ = changes.wait_for(|known| known.epoch != leader.epoch) => continue,
            };
            match response {
                Ok(response) if !response.codes().contains(&ErrorCode::NotController.code()) => {
                    return response;
                }
                Err(ConnectionError::UnsupportedVersion { peer, .. }) => {
                    let why = format!("The controller at {peer} does not support this request.");
                    return self.reject(request, ErrorCode::UnsupportedVersion, &why);
                }
                Err(ref error @ ConnectionError::Rejected { ref peer, code }) if !error.is_retriable() => {
                    let why = format!(
                        "The controller at {peer} rejects requests from this broker: {}",
                        code.message()
                    );
                    return self.reject(request, code, &why);
                }
                _ => {}
            }
            let clock = &self.channel.options.clock;
            if !self.forwards || clock.elapsed() >= deadline {
                let why = no_controller_message(&leader, self.forwards);
                return self.reject(request, ErrorCode::NotController, &why);
            }
            tokio::select! {
                _ = changes.changed() => {}
                () = clock.wait(RETRY_BACKOFF) => {}
            }
        }
    }

    /// As [`Self::submit`], without the items that set one of klamm's own keys in a mixed cluster.
    pub(super) async fn submit_topic_keys<R: SetsTopicKeys>(
        &self,
        mut request: R,
        decide: impl Fn(&mut Context<'_>, &R) -> Decision<R::Response> + Clone + Send + Sync + 'static,
    ) -> R::Response {
        let rejected = KeyCheck::new(&self.image(), &self.nodes_of_other_programs())
            .map(|check| request.remove_rejected(&check));
        let mut response = self.submit(request, RequiredAcl::PerResource, decide).await;
        if let Some(rejected) = rejected {
            R::append(&mut response, rejected);
        }
        response
    }

    /// As [`Self::submit`], once the live brokers have reported the ends of their leaderless logs. The wait takes at most
    /// half of the request's `timeout_ms`.
    pub(super) async fn submit_after_reports<R>(
        &self,
        request: R,
        timeout_ms: i32,
        needs: RequiredAcl,
        decide: fn(&mut Context<'_>, &R) -> Decision<R::Response>,
    ) -> R::Response
    where
        R: Request + Clone + Send + Sync + 'static,
        R::Response: DecisionResponse,
    {
        let wait_ms = REPORTS_WAIT_MS.min(i64::from(timeout_ms) / 2);
        // The wait begins when this node first decides, which may be after a failover.
        let begun_ms = Arc::new(OnceLock::new());
        let is_postponed = Arc::new(AtomicBool::new(false));
        let postpone = Arc::clone(&is_postponed);
        let attempt = move |context: &mut Context<'_>, request: &R| {
            let waited_ms = context.elapsed_ms - *begun_ms.get_or_init(|| context.elapsed_ms);
            if waited_ms < wait_ms && expects_report(context) {
                postpone.store(true, Ordering::Relaxed);
                return Decision { records: Vec::new(), response: R::Response::default() };
            }
            decide(context, request)
        };
        loop {
            let response = self.submit(request.clone(), needs, attempt.clone()).await;
            if !is_postponed.swap(false, Ordering::Relaxed) {
                return response;
            }
            self.channel.clock().wait(RETRY_BACKOFF).await;
        }
    }

    /// Submits a delegation token request, whose handler also needs the principal and the current time.
    pub(super) async fn submit_token_request<R>(
        &self,
        request: R,
        decide: fn(&mut Context<'_>, &R, Requester<'_>) -> Decision<R::Response>,
    ) -> R::Response
    where
        R: Request + Send + Sync + 'static,
        R::Response: DecisionResponse,
    {
        let clock = Arc::clone(self.channel.clock());
        let principal = self.client.as_ref().map(|client| Arc::clone(&client.origin.principal));
        let principal = principal.unwrap_or_else(|| Arc::new(Principal::anonymous()));
        let decide = move |context: &mut Context<'_>, request: &R| {
            decide(context, request, Requester { principal: &principal, now_ms: clock.now_ms() })
        };
        self.submit(request, RequiredAcl::PerResource, decide).await
    }

    /// Forwards a request about the quorum to its leader. `None` if the leader is this node, unknown or unreachable.
    pub async fn pass_on<R: Request + Sync>(&self, request: &R) -> Option<R::Response> {
        let mut changes = self.leader();
        let leader = changes.borrow_and_update().clone();
        let to = self.destination(&leader)?;
        let call = self.channel.call(&to, self.client.as_deref(), R::KEY, request, Connection::decode::<R>);
        let replaced = async {
            // It fails only when this node stops.
            let _ = changes.wait_for(|known| known.epoch != leader.epoch).await;
            self.channel.clock().wait(LATE_RESPONSE_WAIT).await;
        };
        tokio::select! {
            response = call => response.ok(),
            () = replaced => None,
        }
    }

    /// Makes one attempt with the current leader, if there is one.
    async fn submit_once(
        &self,
        leader: &Leader,
        request: &AnyRequest,
    ) -> Result<AnyResponse, ConnectionError> {
        let unavailable = || ConnectionError::Disconnected {
            peer: "controller".into(),
            why: "not the active controller".into(),
        };
        if leader.is_active {
            return self.decide_here(request).await.ok_or_else(unavailable);
        }
        let to = self.destination(leader).ok_or_else(unavailable)?;
        self.channel.call(&to, self.client.as_deref(), request.key, &*request.message, request.read).await
    }

    /// `None` unless requests are forwarded to `leader`.
    fn destination(&self, leader: &Leader) -> Option<Destination> {
        let id = leader.id.filter(|id| self.forwards && *id != self.node_id)?;
        let Endpoint { host, port, .. } = leader.endpoint.clone()?;
        Some(Destination { node: self.expected_node(id), address: Address::Tcp { host, port } })
    }

    /// The node of this cluster with that ID.
    pub fn expected_node(&self, id: i32) -> ExpectedNode {
        ExpectedNode::new(&self.cluster_id, id)
    }
}

#[cfg(test)]
mod tests {
    use klamm_protocol::messages::api_versions_request::ApiVersionsRequest;
    use klamm_test_support::mock_broker::listen_tcp;
    use klamm_types::SystemClock;

    use super::*;

    #[tokio::test]
    async fn heartbeats_share_no_connection_with_forwarded_requests() {
        let seen = Arc::new(parking_lot::Mutex::new(Vec::new()));
        let noted = Arc::clone(&seen);
        let address = listen_tcp(move |request| {
            noted.lock().push(request.connection);
            request.respond_api_versions()
        });
        let address = address.await.to_string().parse().unwrap();
        let to = Destination { node: ExpectedNode::new("cluster", 2), address };
        let channel = Channel::new(1, SystemClock::new(), ConnectionOptions::default());
        let mut used = Vec::new();
        for api in
            [ApiKey::BrokerHeartbeat, ApiKey::Envelope, ApiKey::AlterPartition, ApiKey::BrokerHeartbeat]
        {
            channel.connection(&to, api).await.unwrap().call(&ApiVersionsRequest::default()).await.unwrap();
            used.extend(seen.lock().last().copied());
        }
        assert!(
            used[0] != used[1] && used[0] != used[2] && used[1] != used[2] && used[0] == used[3],
            "{used:?}"
        );
    }
}

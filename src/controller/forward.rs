//! Where a request is decided: here, where this node is the active controller, else there, over one connection to
//! the active controller's listener. Nobody in office, or the office lost meanwhile: asked again until the time is
//! over, and then NOT_CONTROLLER.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_net::outgoing::{Address, Connection, ConnectionError, ConnectionOptions};
use klamm_protocol::{AnyMessage, ApiKey, DecodeError, ErrorCode, Request};
use klamm_security::Principal;
use klamm_types::{Boxed, Clock};
use tokio::sync::oneshot;

use super::any_request::{AnyRequest, AnyResponse};
use super::decision::{Context, Decision, DecisionResponse, RequiredAcl, on_behalf_of};
use super::envelope::{Client, decode_response, wrap_in_envelope};
use super::job::Pending;
use super::quorum::Endpoint;
use super::thread::Command;
use super::tokens::Requester;
use super::{Controller, Leader};

/// How long a request waits for a controller that answers: less than the 30 seconds after which clients listen no more,
/// who would not hear why.
const RETRY_TIMEOUT: Duration = Duration::from_secs(25);
/// How long a controller may be silent: it may have been cut off.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause before somebody is asked again.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// The way to the active controller.
pub(super) struct Channel {
    options: ConnectionOptions,
    connection: tokio::sync::Mutex<Option<(Endpoint, Connection)>>,
}

impl std::fmt::Debug for Channel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Channel").finish_non_exhaustive()
    }
}

impl Channel {
    /// `calls` are how controllers are connected to.
    pub(super) fn new(node_id: i32, clock: Arc<dyn Clock>, calls: ConnectionOptions) -> Arc<Self> {
        let options = ConnectionOptions {
            client_id: format!("klamm-broker-{node_id}").into(),
            request_timeout: REQUEST_TIMEOUT,
            clock,
            ..calls
        };
        Arc::new(Self { options, connection: tokio::sync::Mutex::new(None) })
    }

    /// The time that it goes by.
    pub(super) fn clock(&self) -> &Arc<dyn Clock> {
        &self.options.clock
    }

    async fn connection(&self, to: &Endpoint) -> Result<Connection, ConnectionError> {
        let mut known = self.connection.lock().await;
        if let Some((place, connection)) = &*known
            && place == to
            && connection.broken().is_none()
        {
            return Ok(connection.clone());
        }
        let address = Address::Tcp { host: to.host.clone(), port: to.port };
        let connection = Connection::connect(&address, &self.options).await?;
        *known = Some((to.clone(), connection.clone()));
        Ok(connection)
    }

    /// Asks the controller at `to`; for somebody else in an envelope. `read` gets the frame of the answer, and its version.
    async fn call<A>(
        &self,
        to: &Endpoint,
        client: Option<&Client>,
        (api, request): (ApiKey, &(dyn AnyMessage + Sync)),
        read: fn(Bytes, i16) -> Result<A, DecodeError>,
    ) -> Result<A, ConnectionError> {
        let connection = self.connection(to).await?;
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
                    (code, _) => return Err(ConnectionError::Refused { peer, code }),
                }
            }
        };
        read(frame, version).map_err(|source| ConnectionError::Decode { peer, api, version, source })
    }
}

/// Why nobody has decided.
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
    /// A handle that decides here or not at all: for what comes in through the controller's own listener.
    #[must_use]
    pub fn without_forwarding(&self) -> Self {
        Self { forwards: false, ..self.clone() }
    }

    /// A handle for the requests of `client`: they are decided by its rights.
    #[must_use]
    pub fn on_behalf_of(&self, client: Client) -> Self {
        Self { client: Some(Arc::new(client)), ..self.clone() }
    }

    /// Has `request` decided, here or where the active controller is.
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
        let request = AnyRequest::new(request, on_behalf_of(self.client.clone(), needs, decide));
        self.dispatch(request).await.into_response()
    }

    fn dispatch(&self, request: AnyRequest) -> Boxed<'_, AnyResponse> {
        Box::pin(async move {
            if self.is_member {
                return self.submit_with_retries(&request).await;
            }
            let response = self.decide_here(&request).await;
            // A standalone node has no other controller to wait for.
            response.unwrap_or_else(|| match self.shared.failure.get() {
                Some(failure) => self.reject(&request, failure.code, &failure.message),
                None => self.reject(&request, ErrorCode::NotController, "The controller is shutting down."),
            })
        })
    }

    /// Hands a request to the thread. One that could not be sent, or was not decided, is gone and its answer with it.
    async fn decide_here(&self, request: &AnyRequest) -> Option<AnyResponse> {
        let (reply, response) = oneshot::channel();
        let decide = Arc::clone(&request.decide);
        let job = Pending::new(move |context: &mut Context<'_>| decide(context), reply);
        self.send(Command::Decide(Box::new(job)));
        response.await.ok()
    }

    /// Asks one leader of the quorum after the other, until one decides or the time is over.
    async fn submit_with_retries(&self, request: &AnyRequest) -> AnyResponse {
        let deadline = self.channel.options.clock.elapsed() + RETRY_TIMEOUT;
        let mut changes = self.leader();
        loop {
            let leader = changes.borrow_and_update().clone();
            let response = tokio::select! {
                biased;
                response = self.submit_once(&leader, request) => response,
                // Whoever was asked may have been cut off: nobody waits for its answer.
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
                Err(ref error @ ConnectionError::Refused { ref peer, code }) if !error.is_retriable() => {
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

    /// The same for what depends on who asks, and on the time.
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

    /// The leader's own answer to what is not a decision; `None` where that is this node, or nobody is known.
    pub async fn pass_on<R: Request + Sync>(&self, request: &R) -> Option<R::Response> {
        let leader = self.leader().borrow().clone();
        let endpoint = leader.endpoint.filter(|_| self.forwards && leader.id != Some(self.node_id))?;
        self.channel
            .call(&endpoint, self.client.as_deref(), (R::KEY, request), decode_response::<R>)
            .await
            .ok()
    }

    /// Asks whoever is in office, if somebody is.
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
        match &leader.endpoint {
            Some(endpoint) if self.forwards && leader.id != Some(self.node_id) => {
                self.channel
                    .call(endpoint, self.client.as_deref(), (request.key, &*request.message), request.read)
                    .await
            }
            _ => Err(unavailable()),
        }
    }
}

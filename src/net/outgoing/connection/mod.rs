//! A connection to one broker. Requests are pipelined, and responses arrive in request order.
//!
//! With SASL, authentication follows ApiVersions, and is repeated before the session expires.
//!
//! Two tasks own the halves of the socket. The caller encodes and queues a request, so the order of
//! [`Connection::start`] calls is the order on the wire. Any fault (an oversized frame, a response out of order, a
//! timeout) breaks the whole connection: every in-flight request fails with the same reason, and none completes twice.
//! A request that was still waiting for a reauthentication fails as one that was never sent.

mod pending;
mod tasks;

use std::collections::VecDeque;
use std::io;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::{Buf, Bytes};
use klamm_protocol::frame::{self, ResponseHeader};
use klamm_protocol::messages::api_versions_request::ApiVersionsRequest;
use klamm_protocol::messages::api_versions_response::ApiVersionsResponse;
use klamm_protocol::{
    AnyMessage, ApiKey, Decoder, EncodedPiece, ErrorCode, ErrorCodes, Message, Request, Str,
};
use klamm_types::{Boxed, task};
use parking_lot::Mutex;
use tokio::net::UnixStream;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{AbortHandle, JoinSet};

use self::pending::InFlight;
pub use self::pending::{Pending, PendingFrame, Written};
use super::address::Address;
use super::error::ConnectionError;
use super::expected::{RoleErrors, api_versions_request};
use super::options::{ConnectionOptions, Login};
use super::stream::{self, Dial, Dialed, Endpoint, ReadHalf, Target, WriteHalf};
use super::versions::ApiVersions;
use crate::tls::ConnectError;

/// After at most this time, the next address of a host is tried in parallel.
const FALLBACK_DELAY_MAX: Duration = Duration::from_secs(1);

/// The first bytes of a TLS alert, which arrive in place of a frame size if the listener uses TLS.
const TLS_ALERT: i32 = 0x1503;

type ResponseFrame = Result<Bytes, ConnectionError>;

/// A connection, its ApiVersions known. Cheap to clone; the socket closes when the last clone and the last
/// unanswered [`Pending`] are gone.
#[derive(Clone)]
pub struct Connection {
    shared: Arc<Shared>,
}

pub(super) struct WeakConnection(std::sync::Weak<Shared>);

impl WeakConnection {
    pub(super) fn upgrade(&self) -> Option<Connection> {
        self.0.upgrade().map(|shared| Connection { shared })
    }
}

struct Shared {
    peer: Arc<str>,
    address: OnceLock<Address>,
    client_id: Str,
    options: ConnectionOptions,
    versions: OnceLock<ApiVersions>,
    queue: Mutex<Queue>,
    tasks: OnceLock<[AbortHandle; 2]>,
    /// Reauthenticates in time, or closes the connection to an unresponsive embedded broker.
    keeper: OnceLock<AbortHandle>,
}

/// In-flight requests. One lock keeps the order of writes and of expected responses the same.
struct Queue {
    outgoing: Option<mpsc::UnboundedSender<Outgoing>>,
    waiting: VecDeque<Waiting>,
    next_correlation_id: i32,
    /// When the last request was queued, or the last response has come.
    used_at: Duration,
    progress_at: Duration,
    broken: Option<ConnectionError>,
    role_errors: RoleErrors,
    /// Requests that are held back during reauthentication.
    held: Option<Vec<(Outgoing, Option<Waiting>)>>,
}

/// Whether a tunnel or a listener with TLS can be at the other end.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Route {
    ByAddress,
    Direct,
}

struct Outgoing {
    pieces: Vec<EncodedPiece>,
    /// Notified when the last byte has been written.
    written: Option<oneshot::Sender<()>>,
}

struct Waiting {
    correlation_id: i32,
    response: oneshot::Sender<ResponseFrame>,
}

impl Connection {
    /// Connects, negotiates API versions and logs in, within [`ConnectionOptions::connect_timeout`]. A login that is refused for
    /// a passing reason is repeated after a pause.
    pub async fn connect(address: &Address, options: &ConnectionOptions) -> Result<Self, ConnectionError> {
        let deadline = options.clock.elapsed() + options.connect_timeout;
        Self::connect_until(&Target::Address(address), options, deadline).await
    }

    /// Like [`Connection::connect`]. `deadline` applies to an address; a [`Dial`] has its own timeout.
    pub fn connect_until<'a>(
        target: &'a Target<'a>,
        options: &'a ConnectionOptions,
        deadline: Duration,
    ) -> Boxed<'a, Result<Self, ConnectionError>> {
        Box::pin(async move {
            let address = match target {
                Target::Address(address) => *address,
                Target::Dial(dial) => return Self::dial(target.to_string().into(), *dial, options).await,
            };
            loop {
                let outcome = Self::attempt(address, options, deadline).await;
                if !matches!(outcome, Err(ConnectionError::LoginPostponed { .. })) {
                    return outcome;
                }
                let pause = Login::pause_after_refusal();
                // The next attempt needs time too, or its timeout would hide the refusal.
                if options.clock.elapsed() + pause * 2 > deadline {
                    options.clock.wait_until(deadline.min(options.clock.elapsed() + pause)).await;
                    return outcome;
                }
                options.clock.wait(pause).await;
            }
        })
    }

    async fn attempt(
        address: &Address,
        options: &ConnectionOptions,
        deadline: Duration,
    ) -> Result<Self, ConnectionError> {
        let peer: Arc<str> = options.connect_to.describe(address).into();
        let is_accepted = Arc::new(AtomicBool::new(false));
        let connecting = async {
            let tls = address.host().zip(options.tls.as_ref());
            let endpoints = stream::endpoints(options.connect_to.reachable(address), tls)
                .await
                .map_err(|error| connect_error(&peer, error))?;
            let connection = Self::connect_by_any(&peer, endpoints, options, deadline, &is_accepted).await?;
            connection.shared.address.get_or_init(|| address.clone());
            Ok(connection)
        };
        tokio::select! {
            outcome = connecting => outcome,
            () = options.clock.wait_until(deadline) => {
                let why = if is_accepted.load(Ordering::Relaxed) {
                    "it accepts connections, but does not answer as a Kafka broker does"
                } else {
                    "no response"
                };
                Err(connect_error(&peer, io::Error::new(io::ErrorKind::TimedOut, why)))
            }
        }
    }

    /// Opens a connection over a connected stream, and authenticates if `options` say so.
    pub async fn over(
        peer: &str,
        stream: UnixStream,
        options: ConnectionOptions,
    ) -> Result<Self, ConnectionError> {
        Self::open(peer.into(), stream::split_unix(stream), options, Route::Direct).await
    }

    /// Connects to an embedded broker, which requires no authentication.
    async fn dial(
        peer: Arc<str>,
        dial: &dyn Dial,
        options: &ConnectionOptions,
    ) -> Result<Self, ConnectionError> {
        const UNRESPONSIVE: &str = "it does not respond";
        let dialed =
            dial.dial().await.map_err(|error| ConnectionError::Directory { why: error.to_string().into() });
        let Dialed { stream, requests, mut unresponsive } = dialed?;
        let halves = match requests {
            Some(requests) => (Box::new(stream) as ReadHalf, WriteHalf::InProcess(requests)),
            None => stream::split_unix(stream),
        };
        let options = ConnectionOptions { login: None, expected: None, ..options.clone() };
        let connection = tokio::select! {
            opened = Self::open(Arc::clone(&peer), halves, options, Route::Direct) => opened?,
            () = &mut unresponsive => return Err(ConnectionError::Disconnected { peer, why: UNRESPONSIVE.into() }),
        };
        let weak = connection.downgrade();
        connection.keep_by(async move {
            unresponsive.await;
            if let Some(connection) = weak.upgrade() {
                connection.close(UNRESPONSIVE);
            }
        });
        Ok(connection)
    }

    /// Returns the first connection that succeeds. The next address is tried if one refuses or stays silent for a
    /// while. Sets `is_accepted` once a socket is open.
    async fn connect_by_any(
        peer: &Arc<str>,
        endpoints: Vec<Endpoint>,
        options: &ConnectionOptions,
        deadline: Duration,
        is_accepted: &Arc<AtomicBool>,
    ) -> Result<Self, ConnectionError> {
        let left = deadline.saturating_sub(options.clock.elapsed());
        let patience =
            (left / u32::try_from(endpoints.len().max(1)).unwrap_or(u32::MAX)).min(FALLBACK_DELAY_MAX);
        let mut endpoints = endpoints.into_iter();
        let mut attempts = JoinSet::new();
        let mut failed = connect_error(peer, io::ErrorKind::AddrNotAvailable.into());
        loop {
            let is_last = match endpoints.next() {
                Some(endpoint) => {
                    let peer = Arc::clone(peer);
                    let options = options.clone();
                    let is_accepted = Arc::clone(is_accepted);
                    attempts.spawn(async move {
                        let halves = endpoint.connect().await.map_err(|error| connect_error(&peer, error))?;
                        is_accepted.store(true, Ordering::Relaxed);
                        Self::open(peer, halves, options, Route::ByAddress).await
                    });
                    endpoints.len() == 0
                }
                None => true,
            };
            tokio::select! {
                attempt = attempts.join_next() => match attempt {
                    Some(Ok(Ok(connection))) => return Ok(connection),
                    // The other addresses lead to the same broker.
                    Some(Ok(Err(
                        error @ (ConnectionError::Login { .. } | ConnectionError::LoginPostponed { .. })
                    ))) => return Err(error),
                    Some(Ok(Err(error))) => failed = error,
                    // Attempts are not aborted and do not panic.
                    Some(Err(_)) => {}
                    None => return Err(failed),
                },
                () = options.clock.wait(patience), if !is_last => {}
            }
        }
    }

    /// Negotiates API versions on a new socket, and authenticates.
    async fn open(
        peer: Arc<str>,
        (read, write): (ReadHalf, WriteHalf),
        options: ConnectionOptions,
        route: Route,
    ) -> Result<Self, ConnectionError> {
        let connection = Self::without_versions(peer, (read, write), options);
        let versions = connection.negotiate().await.map_err(|error| match error {
            ConnectionError::Disconnected { peer, why } if route == Route::ByAddress => {
                let why = format!("{why} before responding; {}", connection.options().causes_of_closing());
                ConnectionError::Disconnected { peer, why: why.into() }
            }
            ConnectionError::FrameSize { peer, size, .. } if size >> 16 == TLS_ALERT => {
                let protocol = connection.options().protocol_with_tls();
                let why = format!("its listener uses TLS: set security.protocol={protocol}").into();
                ConnectionError::Security { peer, why, may_pass: false }
            }
            error => error,
        })?;
        // Cannot fail: the connection is not shared yet.
        let _ = connection.shared.versions.set(versions);
        if let Some(login) = connection.shared.options.login.clone() {
            let lifetime = connection.log_in(&login).await?;
            connection.schedule_reauthentication(login, lifetime);
        }
        Ok(connection)
    }

    fn without_versions(peer: Arc<str>, halves: (ReadHalf, WriteHalf), options: ConnectionOptions) -> Self {
        let (outgoing, queued) = mpsc::unbounded_channel();
        let queue = Queue {
            outgoing: Some(outgoing),
            waiting: VecDeque::new(),
            next_correlation_id: 0,
            used_at: options.clock.elapsed(),
            progress_at: Duration::ZERO,
            broken: None,
            role_errors: RoleErrors::default(),
            held: None,
        };
        let shared = Arc::new(Shared {
            peer,
            address: OnceLock::new(),
            client_id: (&*options.client_id).into(),
            options,
            versions: OnceLock::new(),
            queue: Mutex::new(queue),
            tasks: OnceLock::new(),
            keeper: OnceLock::new(),
        });
        // The tasks hold the shared state weakly: what nobody waits for need not be read.
        let reader = task::spawn(tasks::read_responses(Arc::downgrade(&shared), halves.0));
        let writer = task::spawn(tasks::write_requests(Arc::downgrade(&shared), halves.1, queued));
        let _ = shared.tasks.set([reader.abort_handle(), writer.abort_handle()]);
        Self { shared }
    }

    /// The other end, for messages.
    pub fn peer(&self) -> &str {
        &self.shared.peer
    }

    /// The address that was asked for, before [`ConnectionOptions::connect_to`]. `None` for a log directory's broker.
    pub fn address(&self) -> Option<&Address> {
        self.shared.address.get()
    }

    pub fn versions(&self) -> &ApiVersions {
        static NONE: OnceLock<ApiVersions> = OnceLock::new();
        self.shared.versions.get().unwrap_or_else(|| NONE.get_or_init(ApiVersions::default))
    }

    /// The highest version of `R` that both sides support, up to `at_most`.
    pub fn version_of<R: Request>(&self, at_most: i16) -> Result<i16, ConnectionError> {
        self.version_of_any(R::KEY, at_most)
    }

    pub fn version_of_any(&self, api: ApiKey, at_most: i16) -> Result<i16, ConnectionError> {
        self.versions().choose(api, at_most, &self.shared.peer)
    }

    /// Why the connection must be replaced, if it must. One that may lead to the wrong node counts only while no request is in
    /// flight, so that the next connection cannot overtake it.
    pub fn broken(&self) -> Option<ConnectionError> {
        let queue = self.shared.queue.lock();
        if queue.broken.is_none() && queue.role_errors.persist() && queue.waiting.is_empty() {
            return Some(self.shared.disconnected("it keeps denying its role, and may be another node"));
        }
        queue.broken.clone()
    }

    /// Decodes a [`PendingFrame`], the frame of a response to [`Connection::call_any`], or one in an Envelope.
    pub fn decode<R: Request>(&self, frame: Bytes, version: i16) -> Result<R::Response, ConnectionError> {
        Ok(self.shared.decode::<R>(frame, version)?.0)
    }

    /// Like [`Connection::decode`], with the errors that the response has at any depth.
    pub fn decode_with_codes<R: Request>(
        &self,
        frame: Bytes,
        version: i16,
    ) -> Result<(R::Response, ErrorCodes), ConnectionError> {
        self.shared.decode::<R>(frame, version)
    }

    /// For how long nothing has been sent or awaited.
    pub fn idle_time(&self) -> Duration {
        let queue = self.shared.queue.lock();
        let since_use = self.shared.options.clock.elapsed().saturating_sub(queue.used_at);
        if queue.waiting.is_empty() { since_use } else { Duration::ZERO }
    }

    /// When a part of a response last arrived.
    pub fn progress_at(&self) -> Duration {
        self.shared.queue.lock().progress_at
    }

    pub(super) fn options(&self) -> &ConnectionOptions {
        &self.shared.options
    }

    /// A handle that does not keep it open.
    pub(super) fn downgrade(&self) -> WeakConnection {
        WeakConnection(Arc::downgrade(&self.shared))
    }

    /// Runs `keeper` until the connection is dropped.
    pub(super) fn keep_by(&self, keeper: impl Future<Output = ()> + Send + 'static) {
        let _ = self.shared.keeper.set(task::spawn(keeper).abort_handle());
    }

    /// Starts holding back all requests except SASL's, or releases them.
    pub(super) fn hold(&self, holds: bool) {
        let mut queue = self.shared.queue.lock();
        let held = std::mem::replace(&mut queue.held, holds.then(Vec::new));
        for (request, waiting) in held.into_iter().flatten() {
            queue.send(request, waiting);
        }
    }

    /// Closes the connection and fails all in-flight requests with `why`.
    pub fn close(&self, why: &str) {
        self.shared.break_with(&self.shared.disconnected(why));
    }

    /// Sends `request` in the highest common version and waits for the response.
    pub async fn call<R: Request>(&self, request: &R) -> Result<R::Response, ConnectionError> {
        let version = self.version_of::<R>(i16::MAX)?;
        self.start(request, version, self.shared.options.request_timeout)?.response().await
    }

    /// Sends a request of any type and returns the frame of its response.
    pub async fn call_any(
        &self,
        api: ApiKey,
        request: &(dyn AnyMessage + Sync),
        version: i16,
    ) -> ResponseFrame {
        let in_flight = self.start_any(api, request, version, self.shared.options.request_timeout)?;
        in_flight.frame(None).await
    }

    /// Queues `request` without waiting. Requests are sent in the order of these calls.
    pub fn start<R: Request>(
        &self,
        request: &R,
        version: i16,
        timeout: Duration,
    ) -> Result<Pending<R>, ConnectionError> {
        Ok(Pending { in_flight: self.start_any(R::KEY, request, version, timeout)?, request: PhantomData })
    }

    fn start_any(
        &self,
        api: ApiKey,
        request: &dyn AnyMessage,
        version: i16,
        timeout: Duration,
    ) -> Result<InFlight, ConnectionError> {
        let (response, receiver) = oneshot::channel();
        self.shared.queue_request(api, request, version, Some(response), None)?;
        Ok(InFlight { shared: Arc::clone(&self.shared), receiver, api, version, timeout })
    }

    /// Queues a request that has no response: Produce with acks=0.
    pub fn start_without_response<R: Request>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<Written, ConnectionError> {
        let (written, receiver) = oneshot::channel();
        self.shared.queue_request(R::KEY, request, version, None, Some(written))?;
        Ok(Written { shared: Arc::clone(&self.shared), receiver })
    }

    /// Sends ApiVersions in the highest version, and retries in an older one if the broker does not support it.
    async fn negotiate(&self) -> Result<ApiVersions, ConnectionError> {
        let expected = self.shared.options.expected.as_ref();
        let request = api_versions_request(expected);
        let mut version = ApiKey::ApiVersions.api().highest;
        loop {
            let timeout = self.shared.options.connect_timeout;
            let pending = self.start(&request, version, timeout)?;
            let frame = pending.in_flight.frame(None).await?;
            let (code, response) = self.decode_api_versions(&frame, version)?;
            if code == ErrorCode::UnsupportedVersion && version > 0 {
                let theirs = ApiVersions::new(&response).range(ApiKey::ApiVersions);
                version = theirs.map_or(0, |range| (*range.end()).clamp(0, version - 1));
                continue;
            }
            let peer = Arc::clone(&self.shared.peer);
            return match (code, expected) {
                (ErrorCode::None, _) => Ok(ApiVersions::new(&response)),
                (ErrorCode::RebootstrapRequired, Some(expected)) => Err(ConnectionError::WrongNode {
                    peer,
                    expected: expected.node_id,
                    found: "another node or cluster".into(),
                }),
                _ => Err(ConnectionError::Rejected { peer, code }),
            };
        }
    }

    /// A response with UNSUPPORTED_VERSION always has the body of version 0.
    fn decode_api_versions(
        &self,
        frame: &Bytes,
        version: i16,
    ) -> Result<(ErrorCode, ApiVersionsResponse), ConnectionError> {
        let code = frame.get(4..6).map_or(0, |mut bytes| bytes.get_i16());
        let code = ErrorCode::from_wire(code);
        let body_version = if code == ErrorCode::UnsupportedVersion { 0 } else { version };
        let response = self.decode::<ApiVersionsRequest>(frame.clone(), body_version)?;
        Ok((code, response))
    }
}

impl Queue {
    /// Returns whether the request was queued. If not, the writer has failed, and `broken` is set or about to be.
    fn send(&mut self, request: Outgoing, waiting: Option<Waiting>) -> bool {
        self.waiting.extend(waiting);
        self.outgoing.as_ref().is_some_and(|outgoing| outgoing.send(request).is_ok())
    }
}

impl Shared {
    /// Resolves after `timeout` without progress, with the time that it has waited.
    async fn time_out(&self, timeout: Duration) -> Duration {
        let ConnectionOptions { clock, transfer_timeout, .. } = &self.options;
        let began = clock.elapsed();
        let mut allowed = timeout;
        loop {
            clock.wait_until(began.saturating_add(allowed)).await;
            let progress = self.queue.lock().progress_at.saturating_sub(began);
            let prolonged = progress.saturating_add(timeout).min(*transfer_timeout);
            if prolonged <= allowed {
                return allowed;
            }
            allowed = prolonged;
        }
    }

    fn queue_request(
        &self,
        api: ApiKey,
        request: &dyn AnyMessage,
        version: i16,
        response: Option<oneshot::Sender<ResponseFrame>>,
        written: Option<oneshot::Sender<()>>,
    ) -> Result<(), ConnectionError> {
        let mut queue = self.queue.lock();
        if let Some(error) = &queue.broken {
            return Err(error.clone());
        }
        let correlation_id = queue.next_correlation_id;
        let pieces = frame::encode_any_request(correlation_id, Some(&self.client_id), api, version, request)
            .map_err(|source| ConnectionError::Encode { api, version, source })?;
        if let Some(filter) = self.options.filter
            && !frame::join(&pieces).is_some_and(|frame| matches!(filter(api, &frame), Ok(true)))
        {
            let why = format!("a preview cannot send {}; this is a bug in klamm", api.name());
            return Err(ConnectionError::Directory { why: why.into() });
        }
        queue.used_at = self.options.clock.elapsed();
        queue.next_correlation_id = correlation_id.wrapping_add(1) & i32::MAX;
        let request = Outgoing { pieces, written };
        let waiting = response.map(|response| Waiting { correlation_id, response });
        let is_of_login = matches!(api, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate);
        if let Some(held) = queue.held.as_mut().filter(|_| !is_of_login) {
            held.push((request, waiting));
            return Ok(());
        }
        let sent = queue.send(request, waiting);
        drop(queue);
        if sent { Ok(()) } else { Err(self.gone()) }
    }

    /// Fails all in-flight and later requests. The first error is retained.
    fn break_with(&self, error: &ConnectionError) {
        let mut queue = self.queue.lock();
        let reason = queue.broken.get_or_insert_with(|| error.clone()).clone();
        queue.outgoing = None;
        let waiting = std::mem::take(&mut queue.waiting);
        let held = queue.held.take();
        drop(queue);
        for waiting in waiting {
            let _ = waiting.response.send(Err(reason.clone()));
        }
        // These have certainly not been processed.
        for waiting in held.into_iter().flatten().filter_map(|(_, waiting)| waiting) {
            let source =
                Arc::new(io::Error::other("the connection has ended during the renewal of its login"));
            let _ =
                waiting.response.send(Err(ConnectionError::Connect { peer: Arc::clone(&self.peer), source }));
        }
        self.abort_tasks();
    }

    fn disconnected(&self, why: &str) -> ConnectionError {
        ConnectionError::Disconnected { peer: Arc::clone(&self.peer), why: why.into() }
    }

    fn gone(&self) -> ConnectionError {
        let broken = self.queue.lock().broken.clone();
        broken.unwrap_or_else(|| self.disconnected("klamm closed it"))
    }

    /// Hands `frame` to the oldest request.
    fn deliver(&self, frame: Bytes) -> Result<(), ConnectionError> {
        let got = frame.get(..4).map(|mut id| id.get_i32());
        let mut queue = self.queue.lock();
        queue.used_at = self.options.clock.elapsed();
        let oldest = queue.waiting.pop_front();
        drop(queue);
        match (got, oldest) {
            (Some(got), Some(waiting)) if got == waiting.correlation_id => {
                let _ = waiting.response.send(Ok(frame));
                Ok(())
            }
            (got, oldest) => {
                let expected = oldest.as_ref().map_or(-1, |waiting| waiting.correlation_id);
                let error = ConnectionError::OutOfOrder {
                    peer: Arc::clone(&self.peer),
                    got: got.unwrap_or(-1),
                    expected,
                };
                if let Some(waiting) = oldest {
                    let _ = waiting.response.send(Err(error.clone()));
                }
                Err(error)
            }
        }
    }

    fn decode<R: Request>(
        &self,
        frame: Bytes,
        version: i16,
    ) -> Result<(R::Response, ErrorCodes), ConnectionError> {
        let error =
            |source| ConnectionError::Decode { peer: Arc::clone(&self.peer), api: R::KEY, version, source };
        let mut decoder = Decoder::new(frame);
        ResponseHeader::decode(&mut decoder, R::KEY, version).map_err(error)?;
        let response = R::Response::decode(&mut decoder, version).map_err(error)?;
        self.record_role_error(decoder.error_codes());
        Ok((response, decoder.error_codes()))
    }

    fn record_role_error(&self, codes: ErrorCodes) {
        if self.options.expected.is_some() {
            let mut queue = self.queue.lock();
            let now = queue.used_at;
            queue.role_errors.record(codes.has_role_error(), now);
        }
    }

    fn abort_tasks(&self) {
        for task in self.tasks.get().into_iter().flatten().chain(self.keeper.get()) {
            task.abort();
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.abort_tasks();
    }
}

fn connect_error(peer: &Arc<str>, error: io::Error) -> ConnectionError {
    if error.kind() == io::ErrorKind::InvalidData {
        return insecure(peer, &error);
    }
    ConnectionError::Connect { peer: Arc::clone(peer), source: Arc::new(error) }
}

/// TLS errors arrive as `InvalidData`.
fn insecure(peer: &Arc<str>, error: &io::Error) -> ConnectionError {
    let may_pass = error.get_ref().and_then(|cause| cause.downcast_ref()).is_some_and(ConnectError::may_pass);
    ConnectionError::Security { peer: Arc::clone(peer), why: error.to_string().into(), may_pass }
}

#[cfg(test)]
mod tests;

//! The SASL state of a connection: what a client may send before it authenticates, its principal afterwards, and
//! re-authentication (KIP-368).
//!
//! ```text
//! SaslHandshake 1, SaslAuthenticate 0 to 2     SASL tokens inside requests
//! SaslHandshake 0, tokens                      size-prefixed tokens, from clients before Kafka 1.0
//! ```
//! Before authentication only ApiVersions and these requests are parsed. A failure is reported after a delay, does not
//! reveal whether the user exists, and closes the connection.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_net::frames::REQUEST_BYTES_MIN;
use klamm_net::{Peer, Piece, Reply, RequestOutcome, Unauthenticated};
use klamm_protocol::messages::api_versions_request::ApiVersionsRequest;
use klamm_protocol::messages::api_versions_response::ApiVersionsResponse;
use klamm_protocol::messages::sasl_authenticate_request::SaslAuthenticateRequest;
use klamm_protocol::messages::sasl_authenticate_response::SaslAuthenticateResponse;
use klamm_protocol::messages::sasl_handshake_request::SaslHandshakeRequest;
use klamm_protocol::messages::sasl_handshake_response::SaslHandshakeResponse;
use klamm_protocol::{ApiKey, ErrorCode, Request};
use klamm_security::{Mechanism, Principal};

use super::call::{Call, Rejection, text};
use crate::access::authentication::exchange::{self, Exchange, ExchangeContext, Step};
use crate::access::authentication::rules::{ListenerRules, MechanismRules};
use crate::access::authentication::{Authenticator, shown};

/// The first SaslHandshake version that is followed by SaslAuthenticate requests.
const TOKENS_IN_REQUESTS_FROM: i16 = 1;
/// The minimum interval between re-authentications of a connection.
const REAUTHENTICATION_PAUSE: Duration = Duration::from_secs(1);

pub(crate) struct SaslSession {
    authenticator: Arc<Authenticator>,
    listener: Arc<ListenerRules>,
    state: State,
}

enum State {
    Unauthenticated,
    Authenticating(Authenticating),
    Authenticated(Authenticated),
    /// The final response is pending; the connection closes after it.
    Rejected,
}

struct Authenticating {
    mechanism: Arc<MechanismRules>,
    exchange: Exchange,
    is_bare: bool,
    /// The current identity, during re-authentication.
    before: Option<Authenticated>,
}

#[derive(Clone)]
struct Authenticated {
    mechanism: Mechanism,
    principal: Arc<Principal>,
    /// When it last re-authenticated.
    again: Option<Duration>,
    /// When the session expires without re-authentication.
    until: Option<Duration>,
}

impl fmt::Debug for SaslSession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").finish_non_exhaustive()
    }
}

pub(crate) enum SaslOutcome {
    /// Not part of authentication: dispatch it.
    Passed,
    Responded(Reply),
    /// Authentication succeeded; the peer carries the new principal.
    Authenticated(Arc<Peer>, Reply),
}

impl SaslSession {
    /// The state of a new connection; `None` if its listener requires no authentication.
    pub(crate) fn begin(authenticator: &Arc<Authenticator>, peer: &Peer) -> Option<Box<Self>> {
        let listener = Arc::clone(authenticator.rules.of(&peer.listener)?);
        Some(Box::new(Self {
            authenticator: Arc::clone(authenticator),
            listener,
            state: State::Unauthenticated,
        }))
    }

    /// The frame size limits that apply until the client has authenticated.
    pub(crate) fn unauthenticated(&self) -> Option<Unauthenticated> {
        let is_bare = match &self.state {
            State::Authenticated(_) => return None,
            State::Authenticating(Authenticating { before: Some(_), .. }) => return None,
            State::Authenticating(proving) => proving.is_bare,
            State::Unauthenticated | State::Rejected => false,
        };
        let min = if is_bare { 0 } else { REQUEST_BYTES_MIN };
        Some(Unauthenticated { frame_bytes: min..=self.authenticator.rules.receive_bytes_max })
    }

    /// Handles SASL frames, and closes the connection for requests that require authentication first.
    pub(crate) fn take(&mut self, peer: &Arc<Peer>, frame: &Bytes) -> SaslOutcome {
        let now = self.authenticator.clock.elapsed();
        match std::mem::replace(&mut self.state, State::Rejected) {
            State::Rejected => SaslOutcome::Responded(Reply::Now(RequestOutcome::Silence)),
            State::Authenticating(proving) => self.authenticate(proving, peer, frame),
            State::Unauthenticated => match api_key(frame) {
                Some(ApiKey::ApiVersions) => {
                    self.state = State::Unauthenticated;
                    SaslOutcome::Passed
                }
                Some(ApiKey::SaslHandshake) => self.handshake(None, peer, frame),
                Some(other) => {
                    closed(format!("unexpected {} request before SASL authentication", other.name()))
                }
                None => {
                    closed("the client sent something other than a Kafka request before SASL authentication")
                }
            },
            State::Authenticated(known) => {
                let is_soon = known.again.is_some_and(|again| now < again + REAUTHENTICATION_PAUSE);
                if known.until.is_some() && !is_soon && api_key(frame) == Some(ApiKey::SaslHandshake) {
                    return self.handshake(Some(known), peer, frame);
                }
                if known.until.is_some_and(|until| now > until) {
                    return closed(
                        "the SASL session expired without re-authentication (connections.max.reauth.ms)",
                    );
                }
                self.state = State::Authenticated(known);
                SaslOutcome::Passed
            }
        }
    }

    /// Whether the client has authenticated and its session has not expired.
    pub(crate) fn is_authenticated(&self) -> bool {
        let State::Authenticated(known) = &self.state else { return false };
        known.until.is_none_or(|until| self.authenticator.clock.elapsed() <= until)
    }

    /// SaslHandshake: the client chooses a mechanism.
    fn handshake(&mut self, before: Option<Authenticated>, peer: &Arc<Peer>, frame: &Bytes) -> SaslOutcome {
        let (call, request) = match read::<SaslHandshakeRequest>(peer, frame) {
            Ok(read) => read,
            Err(rejection) => return closed(rejection.to_string()),
        };
        let requested = request.mechanism.as_str();
        let known = self.listener.mechanism(requested);
        // Re-authentication cannot change the mechanism.
        let found =
            known.filter(|found| before.as_ref().is_none_or(|before| before.mechanism == found.mechanism));
        let mechanisms = self.listener.names().map(Into::into).collect();
        let Some(mechanism) = found.map(Arc::clone) else {
            let error_code = ErrorCode::UnsupportedSaslMechanism.code();
            let response = SaslHandshakeResponse { error_code, mechanisms };
            let reason = format!("SASL mechanism {:?} is not enabled on this listener", shown(requested));
            return self.reject(call.respond(&response), reason);
        };
        let is_bare = call.version < TOKENS_IN_REQUESTS_FROM;
        let exchange = Exchange::begin(mechanism.mechanism);
        self.state = State::Authenticating(Authenticating { mechanism, exchange, is_bare, before });
        SaslOutcome::Responded(call.reply(&SaslHandshakeResponse { mechanisms, ..Default::default() }))
    }

    /// SaslAuthenticate, or a bare token.
    fn authenticate(&mut self, proving: Authenticating, peer: &Arc<Peer>, frame: &Bytes) -> SaslOutcome {
        let Authenticating { mechanism, exchange, is_bare, before } = proving;
        let (call, token) = if is_bare {
            (None, frame.clone())
        } else if let Ok((call, _)) = read::<ApiVersionsRequest>(peer, frame) {
            let error_code = ErrorCode::IllegalSaslState.code();
            let response = call.respond(&ApiVersionsResponse { error_code, ..Default::default() });
            return self
                .reject(response, "unexpected ApiVersions request during SASL authentication".to_owned());
        } else {
            match read::<SaslAuthenticateRequest>(peer, frame) {
                Ok((call, request)) => (Some(call), request.auth_bytes),
                Err(rejection) => return closed(rejection.to_string()),
            }
        };
        let image = self.authenticator.controller.image();
        let context = ExchangeContext {
            image: &image,
            nodes: self.authenticator.rules.nodes.as_ref(),
            tokens: &self.authenticator.tokens,
            now_ms: self.authenticator.clock.now_ms(),
        };
        let step = exchange
            .step(&token, &mechanism, &context)
            .and_then(|step| step.by(before.as_ref().map(|it| &*it.principal)));
        match step {
            Ok(Step::Challenge(question, exchange)) => {
                self.state = State::Authenticating(Authenticating { mechanism, exchange, is_bare, before });
                SaslOutcome::Responded(Reply::Now(respond(call.as_ref(), &question, None)))
            }
            Ok(Step::Authenticated { last, principal, expires_ms }) => {
                let lifetime = mechanism.lifetime(expires_ms.map(|expires_ms| expires_ms - context.now_ms));
                let now = self.authenticator.clock.elapsed();
                let principal = Arc::new(principal);
                self.state = State::Authenticated(Authenticated {
                    mechanism: mechanism.mechanism,
                    principal: Arc::clone(&principal),
                    again: before.map(|_| now),
                    until: lifetime.map(|lifetime| now + lifetime),
                });
                tracing::debug!(peer = &*peer.address, %principal, "authenticated with {}", mechanism.mechanism);
                let reply = Reply::Now(respond(call.as_ref(), &last, lifetime));
                SaslOutcome::Authenticated(Arc::new(Peer { principal, ..Peer::clone(peer) }), reply)
            }
            Err(rejected) => {
                let message = exchange::failure_message(mechanism.mechanism, before.is_some());
                let response = SaslAuthenticateResponse {
                    error_code: ErrorCode::SaslAuthenticationFailed.code(),
                    error_message: text(message),
                    ..SaslAuthenticateResponse::default()
                };
                // A client that sends bare tokens only sees the connection close.
                let last = call.map_or(RequestOutcome::Silence, |call| call.respond(&response));
                self.reject(last, format!("{} authentication failed: {rejected}", mechanism.mechanism))
            }
        }
    }

    /// Sends `last` and closes the connection, after a delay that slows down password guessing.
    fn reject(&self, last: RequestOutcome, reason: String) -> SaslOutcome {
        let pieces = if let RequestOutcome::Send(pieces) = last { pieces } else { Vec::new() };
        let clock = Arc::clone(&self.authenticator.clock);
        let delay = self.authenticator.rules.rejection_delay;
        SaslOutcome::Responded(Reply::Later(Box::pin(async move {
            clock.wait(delay).await;
            RequestOutcome::Last { pieces, reason }
        })))
    }
}

/// Reads the API key and nothing else.
fn api_key(frame: &Bytes) -> Option<ApiKey> {
    let key = frame.get(..2)?;
    ApiKey::from_key(i16::from_be_bytes([key[0], key[1]]))
}

fn closed(reason: impl Into<String>) -> SaslOutcome {
    SaslOutcome::Responded(Reply::Now(RequestOutcome::Close { reason: reason.into() }))
}

/// Decodes the only request that is valid in the current state.
fn read<R: Request>(peer: &Arc<Peer>, frame: &Bytes) -> Result<(Call, R), Rejection> {
    if api_key(frame) != Some(R::KEY) {
        return Err(Rejection::OutOfTurn { expected: R::KEY.name() });
    }
    let call = Call::parse(frame.clone(), peer)?;
    if !R::KEY.api().versions().contains(&call.version) {
        return Err(Rejection::UnsupportedVersion { api: R::KEY.name(), version: call.version });
    }
    let request = call.decode()?;
    Ok((call, request))
}

/// The server's token, framed the same way as the client's.
fn respond(call: Option<&Call>, token: &[u8], lifetime: Option<Duration>) -> RequestOutcome {
    let token = Bytes::copy_from_slice(token);
    let Some(call) = call else {
        let size = u32::try_from(token.len()).unwrap_or(u32::MAX).to_be_bytes();
        return RequestOutcome::Send(vec![Piece::Bytes(Bytes::copy_from_slice(&size)), Piece::Bytes(token)]);
    };
    let lifetime_ms = lifetime.map_or(0, |lifetime| lifetime.as_millis());
    call.respond(&SaslAuthenticateResponse {
        auth_bytes: token,
        session_lifetime_ms: i64::try_from(lifetime_ms).unwrap_or(i64::MAX),
        ..SaslAuthenticateResponse::default()
    })
}

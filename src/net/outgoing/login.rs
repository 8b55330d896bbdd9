//! SASL authentication of an outgoing connection: after ApiVersions, and again before the session expires (KIP-368).

use std::io;
use std::sync::Arc;
use std::time::Duration;

use klamm_config::{NODE_PASSWORD_HINT, NODE_USER};
use klamm_protocol::messages::sasl_authenticate_request::SaslAuthenticateRequest;
use klamm_protocol::messages::sasl_authenticate_response::SaslAuthenticateResponse;
use klamm_protocol::messages::sasl_handshake_request::SaslHandshakeRequest;
use klamm_protocol::messages::sasl_handshake_response::SaslHandshakeResponse;
use klamm_protocol::{ErrorCode, Request};
use klamm_security::client::{ClientCredentials, Exchange};
use klamm_types::random;

use super::connection::Connection;
use super::error::ConnectionError;
use super::options::Login;

/// Amazon MSK gives these reasons with the error code of a wrong password: for more new connections in a second than a broker
/// takes, and for credentials that are about to expire.
const PASSING_REFUSALS: [&str; 2] = ["too many connects", "session too short"];

/// One SASL exchange, independent of the transport: SaslHandshake, then SaslAuthenticate until it is complete.
#[derive(Debug)]
pub struct Entry {
    exchange: Exchange,
    /// The client's first message.
    first: Vec<u8>,
}

/// The step after a SaslAuthenticate response.
#[derive(Debug)]
pub enum Entered {
    Not(SaslAuthenticateRequest),
    /// Authenticated, with the session lifetime if it is limited.
    For(Option<Duration>),
    /// Refused for this reason, which passes. A new connection may try after [`Login::pause_after_refusal`].
    Postponed(String),
}

impl Entry {
    /// The first SaslHandshake version after which tokens are sent in requests. Brokers have it since Kafka 1.0.
    pub const HANDSHAKE_VERSION: i16 = 1;

    pub fn begin(proof: &ClientCredentials) -> (Self, SaslHandshakeRequest) {
        let (exchange, first) = proof.begin(&random::nonce());
        (Self { exchange, first }, SaslHandshakeRequest { mechanism: proof.mechanism().name().into() })
    }

    /// The first SaslAuthenticate request, or why the broker rejects the mechanism.
    pub fn first(&mut self, handshake: &SaslHandshakeResponse) -> Result<SaslAuthenticateRequest, String> {
        match ErrorCode::from_wire(handshake.error_code) {
            ErrorCode::None => Ok(request_with(std::mem::take(&mut self.first))),
            ErrorCode::UnsupportedSaslMechanism => {
                let offered: Vec<&str> = handshake.mechanisms.iter().map(|name| &**name).collect();
                Err(format!("it accepts only {}", offered.join(", ")))
            }
            ErrorCode::IllegalSaslState => {
                Err("this listener does not use SASL (security.protocol)".to_owned())
            }
            code => Err(format!("{} ({})", code.message(), code.name())),
        }
    }

    /// Processes a response that succeeded or that rejects the credentials.
    pub fn next(&mut self, response: SaslAuthenticateResponse) -> Result<Entered, String> {
        let code = ErrorCode::from_wire(response.error_code);
        if code != ErrorCode::None {
            let why = response.error_message.filter(|why| !why.is_empty());
            let why = why.map_or_else(|| code.message().to_owned(), |why| why.to_string());
            let lowercase = why.to_lowercase();
            let why = format!("{why} ({})", code.name());
            if PASSING_REFUSALS.iter().any(|reason| lowercase.contains(reason)) {
                return Ok(Entered::Postponed(why));
            }
            return Err(why);
        }
        Ok(match self.exchange.evaluate_challenge(&response.auth_bytes).map_err(|why| why.to_string())? {
            Some(next) => Entered::Not(request_with(next)),
            None => {
                let lifetime_ms = u64::try_from(response.session_lifetime_ms).unwrap_or(0);
                Entered::For((lifetime_ms > 0).then(|| Duration::from_millis(lifetime_ms)))
            }
        })
    }
}

fn request_with(token: Vec<u8>) -> SaslAuthenticateRequest {
    SaslAuthenticateRequest { auth_bytes: token.into(), ..Default::default() }
}

impl Connection {
    /// Authenticates, and returns the session lifetime if it is limited.
    pub(super) async fn log_in(&self, login: &Login) -> Result<Option<Duration>, ConnectionError> {
        let hint = match login {
            Login::By(ClientCredentials::Scram { user, .. }) if user == NODE_USER => NODE_PASSWORD_HINT,
            _ => "",
        };
        let rejected = |why: String| ConnectionError::Login {
            peer: self.peer().into(),
            by: login.described().into(),
            why: format!("{why}{hint}").into(),
        };
        let credentials = login.credentials(&self.options().clock).await.map_err(|error| {
            if error.is_transient {
                ConnectionError::Connect {
                    peer: self.peer().into(),
                    source: Arc::new(io::Error::other(error)),
                }
            } else {
                rejected(error.why)
            }
        })?;
        let (mut entry, handshake) = Entry::begin(&credentials);
        let mechanisms = self.call_in_version(&handshake, Entry::HANDSHAKE_VERSION).await?;
        let mut request = entry.first(&mechanisms).map_err(rejected)?;
        let version = self.version_of::<SaslAuthenticateRequest>(i16::MAX)?;
        loop {
            let response = self.call_in_version(&request, version).await?;
            match ErrorCode::from_wire(response.error_code) {
                ErrorCode::None | ErrorCode::SaslAuthenticationFailed | ErrorCode::IllegalSaslState => {}
                // The broker has not checked the credentials; a later attempt may succeed.
                code => return Err(ConnectionError::Rejected { peer: self.peer().into(), code }),
            }
            match entry.next(response).map_err(rejected)? {
                Entered::Not(next) => request = next,
                Entered::For(lifetime) => return Ok(lifetime),
                Entered::Postponed(why) => {
                    let (peer, by) = (self.peer().into(), login.described().into());
                    return Err(ConnectionError::LoginPostponed { peer, by, why: why.into() });
                }
            }
        }
    }

    async fn call_in_version<R: Request>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, ConnectionError> {
        self.start(request, version, self.options().connect_timeout)?.response().await
    }

    /// Reauthenticates before `lifetime` ends, until the connection is dropped. Requests wait meanwhile.
    ///
    /// A failure only loses the connection, and the next login decides. Brokers refuse a session's renewal under another
    /// principal, for example, but accept that principal on a new connection.
    pub(super) fn schedule_reauthentication(&self, login: Arc<Login>, lifetime: Option<Duration>) {
        let Some(mut lifetime) = lifetime else { return };
        let weak = self.downgrade();
        let clock = Arc::clone(&self.options().clock);
        self.keep_by(async move {
            loop {
                // Like Kafka's clients: at a random 85 to 95 percent of the lifetime, to spread the load.
                let percent = 85 + u32::from(random::bytes::<1>()[0]) % 11;
                clock.wait(lifetime / 100 * percent).await;
                let Some(connection) = weak.upgrade() else { return };
                connection.hold(true);
                match connection.log_in(&login).await {
                    Ok(Some(next)) => lifetime = next,
                    Ok(None) => return connection.hold(false),
                    Err(error) => return connection.close(&format!("its login was not renewed ({error})")),
                }
                connection.hold(false);
            }
        });
    }
}

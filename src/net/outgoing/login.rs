//! SASL authentication of an outgoing connection: after ApiVersions, and again before the session expires (KIP-368).

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use klamm_config::{NODE_PASSWORD_HINT, NODE_USER};
use klamm_protocol::messages::sasl_authenticate_request::SaslAuthenticateRequest;
use klamm_protocol::messages::sasl_authenticate_response::SaslAuthenticateResponse;
use klamm_protocol::messages::sasl_handshake_request::SaslHandshakeRequest;
use klamm_protocol::messages::sasl_handshake_response::SaslHandshakeResponse;
use klamm_protocol::{ErrorCode, Request};
use klamm_security::client::{ClientCredentials, Exchange};
use klamm_security::{Mechanism, Secret, jwt};
use klamm_types::random;

use super::connection::Connection;
use super::error::ConnectionError;

/// The credentials of a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Login {
    /// Name and password, or a token that does not change.
    By(ClientCredentials),
    /// A token that is read from a file each time; another process renews it.
    TokenFile { path: PathBuf, extensions: Vec<(String, String)> },
    /// An unsigned token with these claims, for brokers that accept one.
    Unsecured { claims: Vec<(String, String)>, lifetime: Duration, extensions: Vec<(String, String)> },
}

impl Login {
    pub fn mechanism(&self) -> Mechanism {
        match self {
            Self::By(proof) => proof.mechanism(),
            Self::TokenFile { .. } | Self::Unsecured { .. } => Mechanism::OAuthBearer,
        }
    }

    /// The user and the mechanism, for messages.
    pub fn described(&self) -> String {
        let mechanism = self.mechanism();
        match self {
            Self::By(ClientCredentials::Plain(login)) => format!("as {} by {mechanism}", login.user),
            Self::By(ClientCredentials::Scram { user, .. }) => format!("as {user} by {mechanism}"),
            Self::TokenFile { path, .. } => format!("by {mechanism} with {}", path.display()),
            Self::By(ClientCredentials::Bearer { .. }) | Self::Unsecured { .. } => format!("by {mechanism}"),
        }
    }

    /// The user of the connection, if the credentials name one. A delegation token authenticates its owner.
    pub fn user(&self) -> Option<&str> {
        match self {
            Self::By(ClientCredentials::Plain(login)) => Some(&login.user),
            Self::By(ClientCredentials::Scram { user, by_token: false, .. }) => Some(user),
            _ => None,
        }
    }

    /// The current credentials.
    fn proof(&self, now_ms: i64) -> Result<ClientCredentials, String> {
        match self {
            Self::By(proof) => Ok(proof.clone()),
            Self::TokenFile { path, extensions } => {
                let token = std::fs::read_to_string(path).map_err(|error| error.to_string())?;
                match token.trim() {
                    "" => Err("the file is empty".to_owned()),
                    token => Ok(ClientCredentials::Bearer {
                        token: Secret::new(token),
                        extensions: extensions.clone(),
                    }),
                }
            }
            Self::Unsecured { claims, lifetime, extensions } => {
                let lifetime_ms = i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX);
                let token = jwt::unsecured(claims, now_ms, lifetime_ms);
                Ok(ClientCredentials::Bearer { token, extensions: extensions.clone() })
            }
        }
    }
}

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
}

impl Entry {
    /// The first SaslHandshake version after which tokens are sent in requests. Brokers have it since Kafka 1.0.
    pub const HANDSHAKE_VERSION: i16 = 1;

    pub fn begin(login: &Login, now_ms: i64) -> Result<(Self, SaslHandshakeRequest), String> {
        let proof = login.proof(now_ms)?;
        let (exchange, first) = proof.begin(&random::nonce());
        Ok((Self { exchange, first }, SaslHandshakeRequest { mechanism: proof.mechanism().name().into() }))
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
            return Err(format!("{why} ({})", code.name()));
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
        let (mut entry, handshake) = Entry::begin(login, self.options().clock.now_ms()).map_err(rejected)?;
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
                    Err(error) => return connection.fail_all(&error),
                }
                connection.hold(false);
            }
        });
    }
}

//! The timeouts, limits and credentials of an outgoing connection.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use klamm_security::client::ClientCredentials;
use klamm_security::{Mechanism, jwt};
use klamm_types::{Clock, SystemClock, random};

use super::connect_to::ConnectTo;
use super::expected::ExpectedNode;
use super::stream::RequestFilter;
use super::token::{TokenError, TokenSource};
use super::traffic::Traffic;
use crate::tls::{DEAD_TUNNEL, TlsClient};

const REFUSAL_PAUSE_MIN: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub struct ConnectionOptions {
    /// `client.id`
    pub client_id: Arc<str>,
    /// Includes the negotiation of API versions.
    pub connect_timeout: Duration,
    /// Counts from the last byte that was received.
    pub request_timeout: Duration,
    /// Up to this time, arriving bytes prolong the wait for a response.
    pub transfer_timeout: Duration,
    pub receive_bytes_max: usize,
    pub connect_to: ConnectTo,
    /// Applies to TCP only; `None` is plaintext.
    pub tls: Option<Arc<TlsClient>>,
    /// The SASL credentials.
    pub login: Option<Arc<Login>>,
    /// `None` if any node will do.
    pub expected: Option<ExpectedNode>,
    /// Set for a preview, whose connections refuse the requests that would change something.
    pub filter: Option<RequestFilter>,
    pub traffic: Option<Arc<Traffic>>,
    pub clock: Arc<dyn Clock>,
}

impl Default for ConnectionOptions {
    fn default() -> Self {
        Self {
            client_id: "klamm".into(),
            connect_timeout: Duration::from_secs(5),
            request_timeout: Duration::from_secs(30),
            transfer_timeout: Duration::MAX,
            receive_bytes_max: 256 << 20,
            connect_to: ConnectTo::default(),
            tls: None,
            login: None,
            expected: None,
            filter: None,
            traffic: None,
            clock: SystemClock::new(),
        }
    }
}

impl ConnectionOptions {
    #[must_use]
    pub fn expecting(&self, node: ExpectedNode) -> Self {
        Self { expected: Some(node), ..self.clone() }
    }

    /// Why a port may accept a connection, and close it without a response. ssh and Docker do if nothing listens behind them.
    pub fn causes_of_closing(&self) -> String {
        if self.tls.is_some() {
            return format!("it may be {DEAD_TUNNEL}");
        }
        let protocol = self.protocol_with_tls();
        format!("set security.protocol={protocol} if its listener uses TLS; or it may be {DEAD_TUNNEL}")
    }

    pub(super) fn protocol_with_tls(&self) -> &'static str {
        if self.login.is_some() { "SASL_SSL" } else { "SSL (SASL_SSL with authentication)" }
    }
}

impl fmt::Debug for ConnectionOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectionOptions")
            .field("client_id", &self.client_id)
            .field("request_timeout", &self.request_timeout)
            .field("has_tls", &self.tls.is_some())
            .finish_non_exhaustive()
    }
}

/// The credentials of a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Login {
    /// Name and password, or a token that does not change.
    By(ClientCredentials),
    /// A token from an identity provider, a command or a file.
    Token(Arc<TokenSource>),
    /// An unsigned token with these claims, for brokers that accept one.
    Unsecured { claims: Vec<(String, String)>, lifetime: Duration, extensions: Vec<(String, String)> },
}

impl Login {
    /// The pause after a refusal that passes. It is random, so that connections that were refused together do not return together.
    pub fn pause_after_refusal() -> Duration {
        REFUSAL_PAUSE_MIN + REFUSAL_PAUSE_MIN * u32::from(random::bytes::<1>()[0]) / 256
    }

    pub fn mechanism(&self) -> Mechanism {
        match self {
            Self::By(proof) => proof.mechanism(),
            Self::Token(_) | Self::Unsecured { .. } => Mechanism::OAuthBearer,
        }
    }

    /// The user and the mechanism, for messages.
    pub fn described(&self) -> String {
        let mechanism = self.mechanism();
        match self {
            Self::By(ClientCredentials::Plain(login)) => format!("as {} by {mechanism}", login.user),
            Self::By(ClientCredentials::Scram { user, .. }) => format!("as {user} by {mechanism}"),
            Self::Token(source) => format!("by {mechanism} with {source}"),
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

    /// Does what is slow about the first login, so that it does not count toward the timeout of a connection.
    pub async fn prepare(&self, clock: &Arc<dyn Clock>) {
        if let Self::Token(source) = self {
            source.prepare(clock).await;
        }
    }

    /// The current credentials.
    pub async fn credentials(&self, clock: &Arc<dyn Clock>) -> Result<ClientCredentials, TokenError> {
        match self {
            Self::By(proof) => Ok(proof.clone()),
            Self::Token(source) => Ok(ClientCredentials::Bearer {
                token: source.token(clock).await?,
                extensions: source.extensions.clone(),
            }),
            Self::Unsecured { claims, lifetime, extensions } => {
                let lifetime_ms = i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX);
                let token = jwt::unsecured(claims, clock.now_ms(), lifetime_ms);
                Ok(ClientCredentials::Bearer { token, extensions: extensions.clone() })
            }
        }
    }
}

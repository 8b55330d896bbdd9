//! The timeouts, limits and credentials of an outgoing connection.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use klamm_types::{Clock, SystemClock};

use super::connect_to::ConnectTo;
use super::expected::ExpectedNode;
use super::login::Login;
use super::stream::RequestFilter;
use super::traffic::Traffic;
use crate::tls::TlsClient;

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

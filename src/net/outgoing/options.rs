//! How patient one connection out is, and who it says it is.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use klamm_types::{Clock, SystemClock};

use super::login::Login;
use super::traffic::Traffic;
use crate::tls::TlsClient;

/// What a connection needs to know.
#[derive(Clone)]
pub struct ConnectionOptions {
    /// `client.id`: what the other end logs and meters by.
    pub client_id: Arc<str>,
    /// How long connecting may take, until the other end's ApiVersions are known.
    pub connect_timeout: Duration,
    /// How long a request may take.
    pub request_timeout: Duration,
    /// The largest answer that is taken.
    pub receive_bytes_max: usize,
    /// How connections over TCP are encrypted; `None` leaves them in plain text.
    pub tls: Option<Arc<TlsClient>>,
    /// What the other end is to be shown before it serves anything.
    pub login: Option<Arc<Login>>,
    /// Where what is sent and received is counted.
    pub traffic: Option<Arc<Traffic>>,
    pub clock: Arc<dyn Clock>,
}

impl Default for ConnectionOptions {
    fn default() -> Self {
        Self {
            client_id: "klamm".into(),
            connect_timeout: Duration::from_secs(5),
            request_timeout: Duration::from_secs(30),
            receive_bytes_max: 256 << 20,
            tls: None,
            login: None,
            traffic: None,
            clock: SystemClock::new(),
        }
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

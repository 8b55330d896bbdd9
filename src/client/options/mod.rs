//! The client id, timeouts and backoff.

pub(crate) mod reach;
pub(crate) mod waits;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use klamm_net::outgoing::{ConnectTo, ConnectionOptions, Login};
use klamm_net::tls::TlsClient;
use klamm_protocol::ErrorCode;
use klamm_types::{Backoff, Clock, SystemClock, TargetFlags};

use self::reach::ReachLimit;
use self::waits::WaitReports;
use crate::error::ClientError;
use crate::preview;

/// Options for all connections to a cluster.
#[derive(Clone)]
pub struct ClientOptions {
    /// `client.id`, which brokers use in logs and quotas.
    pub client_id: String,
    /// The timeout for reaching the first broker.
    pub bootstrap_timeout: Duration,
    /// The timeout for connecting to one address, including the ApiVersions exchange.
    pub connect_timeout: Duration,
    pub request_timeout: Duration,
    /// See [`ConnectionOptions::transfer_timeout`].
    pub transfer_timeout: Duration,
    /// How long a broker may be unresponsive before the client checks with another whether it was fenced.
    pub liveness_timeout: Duration,
    /// How long a broker may refuse connections or respond to nothing, across all attempts and calls, before calls to it
    /// fail with [`ClientError::NoBroker`]. Produce and JoinGroup keep their own limits.
    pub unresponsive_timeout: Option<Duration>,
    /// After this time, calls to a broker fail with [`ClientError::Unreachable`].
    pub reach_limit: ReachLimit,
    pub backoff: Backoff,
    /// The timeout of a call including its retries.
    pub api_timeout: Duration,
    /// How long a read of records may make no progress, in place of `api_timeout`.
    pub read_timeout: Option<Duration>,
    /// A further limit on the wait for the first OAuth token.
    pub token_timeout: Duration,
    /// How long to wait for a leaderless partition, if less than `api_timeout`.
    pub leader_timeout: Option<Duration>,
    /// The maximum size of a response.
    pub receive_bytes_max: usize,
    /// The SASL credentials.
    pub login: Option<Arc<Login>>,
    /// `metadata.max.age.ms`.
    pub metadata_age_max: Duration,
    /// `connections.max.idle.ms`: a connection that has been idle for longer is replaced before its next use.
    pub idle_max: Duration,
    /// `metadata.cluster.check.enable`: whether a broker is told which cluster and node the client expects.
    pub checks_nodes: bool,
    /// Whether the client goes on in another cluster that has taken its bootstrap address. Only for a client that writes nothing.
    pub follows_replacement: bool,
    /// `klamm.connect.to`.
    pub connect_to: ConnectTo,
    /// The flag whose file has the properties of a command's second cluster, to which `-X` does not apply.
    pub properties_flag: Option<&'static str>,
    /// Set by [`crate::ClientConfig::secure`].
    pub tls: Option<Arc<TlsClient>>,
    /// How a suggested command reaches this cluster.
    pub target_flags: TargetFlags,
    /// Tells the user of what no call reports as an error.
    pub warn: fn(&str),
    /// Tells the user that a result may lack records, although no call fails.
    pub report_omission: fn(&str),
    pub wait_reports: WaitReports,
    /// Whether the process has been asked to stop.
    pub is_stopping: fn() -> bool,
    pub clock: Arc<dyn Clock>,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            client_id: "klamm".to_owned(),
            bootstrap_timeout: Duration::from_secs(5),
            connect_timeout: Duration::from_secs(5),
            request_timeout: Duration::from_secs(30),
            transfer_timeout: Duration::MAX,
            liveness_timeout: Duration::from_secs(5),
            unresponsive_timeout: None,
            reach_limit: ReachLimit::default(),
            backoff: Backoff::default(),
            api_timeout: Duration::from_secs(60),
            read_timeout: None,
            token_timeout: Duration::MAX,
            leader_timeout: None,
            receive_bytes_max: 256 << 20,
            login: None,
            metadata_age_max: Duration::from_secs(300),
            // Azure drops a connection in silence after four minutes.
            idle_max: Duration::from_secs(180),
            checks_nodes: true,
            follows_replacement: false,
            connect_to: ConnectTo::default(),
            properties_flag: None,
            tls: None,
            target_flags: TargetFlags::of_process(),
            warn: |_| {},
            report_omission: |_| {},
            wait_reports: WaitReports::default(),
            is_stopping: || false,
            clock: SystemClock::new(),
        }
    }
}

impl ClientOptions {
    /// Caps every timeout at `limit`.
    pub fn limit(&mut self, limit: Duration) {
        let limit = limit.max(Duration::from_millis(1));
        for timeout in [
            &mut self.bootstrap_timeout,
            &mut self.connect_timeout,
            &mut self.request_timeout,
            &mut self.transfer_timeout,
            &mut self.api_timeout,
        ] {
            *timeout = limit.min(*timeout);
        }
        // Leave time to try another broker if one is unresponsive.
        self.liveness_timeout = self.liveness_timeout.min(limit / 2);
    }

    /// A further limit on the retries of a call that fails with `error`.
    pub(crate) fn timeout_after(&self, error: &ClientError) -> Option<Duration> {
        match error.code()? {
            ErrorCode::LeaderNotAvailable => self.leader_timeout,
            ErrorCode::BrokerNotAvailable => self.unresponsive_timeout,
            _ => None,
        }
    }

    pub fn read_timeout(&self) -> Duration {
        self.read_timeout.unwrap_or(self.api_timeout)
    }

    /// How long to wait for a partition that is unavailable.
    pub(crate) fn leaderless_timeout(&self) -> Duration {
        self.leader_timeout.unwrap_or(self.api_timeout).min(self.api_timeout)
    }

    /// The options for one connection.
    pub fn connection_options(&self) -> ConnectionOptions {
        ConnectionOptions {
            client_id: self.client_id.as_str().into(),
            connect_timeout: self.connect_timeout,
            request_timeout: self.request_timeout,
            transfer_timeout: self.transfer_timeout,
            receive_bytes_max: self.receive_bytes_max,
            connect_to: self.connect_to.clone(),
            tls: self.tls.clone(),
            login: self.login.clone(),
            expected: None,
            filter: preview::request_filter(),
            traffic: None,
            clock: Arc::clone(&self.clock),
        }
    }
}

impl fmt::Debug for ClientOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientOptions")
            .field("client_id", &self.client_id)
            .field("bootstrap_timeout", &self.bootstrap_timeout)
            .field("request_timeout", &self.request_timeout)
            .finish_non_exhaustive()
    }
}

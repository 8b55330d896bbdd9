//! The state of one connection.

use std::sync::Arc;

use klamm_net::{Peer, Unauthenticated};
use klamm_protocol::ApiKey;
use tracing::debug;

use super::call::Call;
use super::connection_counts::{ConnectionCounts, CountedConnection};
use super::intake::AppendOrder;
use super::sasl::SaslSession;
use crate::access::authentication::Authenticator;
use crate::access::client_quotas::{Account, ClientQuotas};
use crate::crash_detector::CrashDetector;
use crate::share::ShareConnection;

#[derive(Debug)]
pub struct Session {
    pub peer: Arc<Peer>,
    /// Set if the listener requires SASL.
    pub(crate) login: Option<Box<SaslSession>>,
    pub intake: AppendOrder,
    /// Set if a broker sends its heartbeats on this connection.
    pub crash_detector: Option<CrashDetector>,
    /// The quota account; `None` on a controller listener.
    pub account: Option<Account>,
    /// Keeps the connection's share sessions open.
    pub(crate) shares: Option<Arc<ShareConnection>>,
    /// `None` on a controller listener.
    counted: Option<CountedConnection>,
}

impl Session {
    pub(crate) fn new(peer: Peer, authenticator: &Arc<Authenticator>) -> Self {
        Self {
            login: SaslSession::begin(authenticator, &peer),
            peer: Arc::new(peer),
            intake: AppendOrder::default(),
            crash_detector: None,
            account: None,
            shares: None,
            counted: None,
        }
    }

    /// The limits that apply until the client has authenticated, if it has to.
    pub fn unauthenticated(&self) -> Option<Unauthenticated> {
        self.login.as_ref()?.unauthenticated()
    }

    /// Whether a Produce request can go straight to the log: authentication is current, no quota limits it, and no append
    /// is waiting.
    pub(crate) fn allows_fast_path(&mut self, client_id: &str) -> bool {
        self.login.as_ref().is_none_or(|login| login.is_authenticated())
            && self
                .account
                .as_mut()
                .is_none_or(|account| account.produces_freely(&self.peer.principal, client_id))
            && self.intake.is_empty()
    }

    /// Subjects the connection to client quotas.
    #[must_use]
    pub fn with_quotas(self, quotas: &Arc<ClientQuotas>) -> Self {
        Self { account: Some(Account::new(quotas)), ..self }
    }

    /// Includes the connection in the connection metrics.
    #[must_use]
    pub fn counted_in(self, connection_counts: &Arc<ConnectionCounts>) -> Self {
        let counted = connection_counts.count(&self.peer.listener);
        Self { counted: Some(counted), ..self }
    }

    /// Attaches the quota charge to a request. Requests between nodes are never charged.
    pub fn charge(&mut self, mut call: Call) -> Call {
        let account =
            self.account.as_mut().filter(|account| !account.is_free() && !call.key.api().cluster_action);
        if let Some(account) = account {
            let produced_bytes = if call.key == ApiKey::Produce { Some(call.frame.len()) } else { None };
            call.charge = Some(account.charge(&call.peer.principal, &call.client_id(), produced_bytes));
        }
        call
    }

    /// Records the client's software name and version (ApiVersions 3 and later).
    pub fn set_software(&mut self, name: &str, version: &str) {
        if let Some(counted) = &mut self.counted {
            counted.set_software(name, version);
        }
        debug!(peer = &*self.peer.address, name, version, "client");
    }

    /// The client's software name and version; `None` on a controller listener.
    pub fn software(&self) -> Option<(&str, &str)> {
        self.counted.as_ref().map(CountedConnection::software)
    }
}

//! What the broker remembers of one connection.

use std::sync::Arc;

use klamm_net::{Peer, Stranger};
use tracing::debug;

use super::call::Call;
use super::census::{Census, Counted};
use super::intake::Intake;
use super::sasl::Login;
use crate::access::authentication::Logins;
use crate::access::client_quotas::{Account, ClientQuotas};
use crate::lifeline::Lifeline;
use crate::share::ShareConnection;

/// One connection, as its requests see it.
#[derive(Debug)]
pub struct Session {
    /// Who is on the other end.
    pub peer: Arc<Peer>,
    /// How far it has proved that, where its listener asks for a login.
    pub(crate) login: Option<Box<Login>>,
    /// The order of its appends.
    pub intake: Intake,
    /// The broker whose heartbeats come here, if any do.
    pub lifeline: Option<Lifeline>,
    /// Whom its requests are charged to, where clients come in.
    pub account: Option<Account>,
    /// Keeps the share sessions alive that it has opened.
    pub(crate) shares: Option<Arc<ShareConnection>>,
    /// Its place among the connections, where clients come in.
    counted: Option<Counted>,
}

impl Session {
    /// A connection that has asked nothing yet.
    #[must_use]
    pub(crate) fn new(peer: Peer, logins: &Arc<Logins>) -> Self {
        Self {
            login: Login::begin(logins, &peer),
            peer: Arc::new(peer),
            intake: Intake::default(),
            lifeline: None,
            account: None,
            shares: None,
            counted: None,
        }
    }

    /// What holds until the client has logged in, where it has to.
    #[must_use]
    pub fn stranger(&self) -> Option<Stranger> {
        self.login.as_ref()?.stranger()
    }

    /// Whether nothing comes between its next requests and the logs: no login that is due, no quota, no append that waits.
    pub(crate) fn is_unhindered(&self) -> bool {
        self.login.as_ref().is_none_or(|login| login.holds())
            && self.account.as_ref().is_none_or(Account::is_free)
            && self.intake.is_empty()
    }

    /// The same for a client, which is held to its quotas.
    #[must_use]
    pub fn held_to(self, quotas: &Arc<ClientQuotas>) -> Self {
        Self { account: Some(Account::new(quotas)), ..self }
    }

    /// The same for a connection that is counted.
    #[must_use]
    pub fn counted_in(self, census: &Arc<Census>) -> Self {
        let counted = census.count(&self.peer.listener);
        Self { counted: Some(counted), ..self }
    }

    /// Attaches the quota charge to a request. Requests between nodes are never charged.
    pub fn charge(&mut self, mut call: Call) -> Call {
        let account =
            self.account.as_mut().filter(|account| !account.is_free() && !call.key.api().cluster_action);
        call.charge =
            account.map(|account| account.charge(&call.peer.principal, call.client_id(), call.frame.len()));
        call
    }

    /// The client has said which software it is (ApiVersions 3 and later).
    pub fn greet(&mut self, name: &str, version: &str) {
        if let Some(counted) = &mut self.counted {
            counted.greet(name, version);
        }
        debug!(peer = &*self.peer.address, name, version, "client");
    }

    /// The client's software and its version, where clients come in.
    #[must_use]
    pub fn software(&self) -> Option<(&str, &str)> {
        self.counted.as_ref().map(Counted::software)
    }
}

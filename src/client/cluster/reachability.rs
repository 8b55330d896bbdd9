//! Notices that a bootstrap address answers while no advertised one does, as behind `ssh -L` or `docker -p`.
//!
//! The client only warns, and retries as usual, because a restarting broker behind a load balancer looks the same.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use klamm_net::outgoing::{Address, Connection, ConnectionError, ConnectionOptions};
use klamm_types::{abbreviated_list, task};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::task::JoinSet;

use super::Cluster;
use crate::address::Bootstrap;
use crate::tunnel_advice::tunnel_advice;

/// The addresses are probed once the first connection to a broker has failed, or has taken this long.
const PROBE_AFTER: Duration = Duration::from_millis(500);
/// Leaves time for one repeated SYN, and for a warning within three seconds of the command's start.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// A command may connect to its cluster more than once, as to ask for the schema registry first.
static GIVEN_ADVICE: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

#[derive(Default)]
pub(super) struct Reachability {
    has_tried: AtomicBool,
    /// Whether an advertised address has led to its broker.
    has_worked: AtomicBool,
    /// The result of the only probe.
    unreachable: OnceCell<Option<Unreachable>>,
}

struct Unreachable {
    problem: String,
    advice: String,
}

impl Unreachable {
    fn warning(&self) -> String {
        format!("{}; {}", self.problem, self.advice)
    }
}

impl Cluster {
    /// Called before each connection to an advertised address. The first call starts a timer, since dropped packets cause no
    /// error for long.
    pub(super) fn watch_reachability(&self) {
        let is_first = !self.inner.reachability.has_tried.swap(true, Ordering::Relaxed);
        if !is_first || matches!(self.bootstrap(), Bootstrap::Dial(_)) {
            return;
        }
        let (inner, clock) = (Arc::downgrade(&self.inner), Arc::clone(self.clock()));
        task::spawn(async move {
            clock.wait(PROBE_AFTER).await;
            if let Some(cluster) = inner.upgrade().map(Self::of) {
                cluster.reachability_advice(None).await;
            }
        });
    }

    pub(super) fn note_reached(&self) {
        self.inner.reachability.has_worked.store(true, Ordering::Relaxed);
    }

    /// Adds the advice to the error of a connection to an advertised address, if none of them answers.
    pub(super) async fn with_reachability_advice(&self, error: ConnectionError) -> ConnectionError {
        let (peer, kind, why) = match &error {
            ConnectionError::Connect { peer, source } => (peer, source.kind(), source.to_string()),
            ConnectionError::Disconnected { peer, why } => (peer, io::ErrorKind::Other, why.to_string()),
            _ => return error,
        };
        let Some(advice) = self.reachability_advice(None).await else { return error };
        let source = Arc::new(io::Error::new(kind, format!("{why}; {advice}")));
        ConnectionError::Connect { peer: Arc::clone(peer), source }
    }

    /// The first call probes, and warns. `misleading` is an address that is known to lead to another node.
    pub(super) async fn reachability_advice(&self, misleading: Option<&Address>) -> Option<&str> {
        Some(&self.unreachable(misleading).await?.advice)
    }

    /// Probes at once and returns the warning, for a command that drops all others.
    pub async fn reachability_warning(&self) -> Option<String> {
        self.unreachable(None).await.map(Unreachable::warning)
    }

    async fn unreachable(&self, misleading: Option<&Address>) -> Option<&Unreachable> {
        if self.has_reached_a_broker() {
            return None;
        }
        self.inner.reachability.unreachable.get_or_init(|| self.probe_addresses(misleading)).await.as_ref()
    }

    fn has_reached_a_broker(&self) -> bool {
        self.inner.reachability.has_worked.load(Ordering::Relaxed)
    }

    async fn probe_addresses(&self, misleading: Option<&Address>) -> Option<Unreachable> {
        let Bootstrap::Addresses(bootstrap) = self.bootstrap() else { return None };
        let options = self.options();
        let advertised = Vec::from_iter(self.latest().brokers.values().filter_map(|it| it.address.clone()));
        // Without any advice to give, no connection is opened.
        tunnel_advice(bootstrap, bootstrap.first()?, &advertised, options)?;
        let others = advertised.iter().filter(|address| Some(*address) != misleading);
        let (answering, reached) =
            tokio::join!(self.first_answering(bootstrap.iter()), self.first_answering(others));
        let (Ok(answering), Err(error)) = (answering, reached) else { return None };
        if self.has_reached_a_broker() {
            return None;
        }
        let advice = tunnel_advice(bootstrap, &answering, &advertised, options)?;
        let names = abbreviated_list(advertised.iter().map(|address| options.connect_to.describe(address)));
        let problem = match (advertised.len(), error) {
            (1, None) => format!("its broker advertises {names}, which leads to another node"),
            (1, Some(failure)) => format!("its broker advertises {names}, which {failure}"),
            _ => format!("its brokers advertise {names}, of which none can be reached"),
        };
        let unreachable = Unreachable { problem: format!("{answering} answers, but {problem}"), advice };
        if GIVEN_ADVICE.lock().insert(unreachable.advice.clone()) {
            (options.warn)(&unreachable.warning());
        }
        Some(unreachable)
    }

    /// The first of `addresses` at which a broker answers, or else the last failure. That is `None` without addresses.
    async fn first_answering(
        &self,
        addresses: impl Iterator<Item = &Address>,
    ) -> Result<Address, Option<&'static str>> {
        // A login can take long, and says nothing about the address.
        let options = ConnectionOptions {
            login: None,
            connect_timeout: PROBE_TIMEOUT,
            ..self.options().connection_options()
        };
        let mut probes = JoinSet::new();
        for address in addresses.cloned() {
            let options = options.clone();
            probes.spawn(async move { (Connection::connect(&address, &options).await.err(), address) });
        }
        let mut last_failure = None;
        while let Some(Ok((error, address))) = probes.join_next().await {
            last_failure = error.as_ref().and_then(failure_of);
            if last_failure.is_none() {
                return Ok(address);
            }
        }
        Err(last_failure)
    }
}

/// `None` if a broker may have caused the error.
fn failure_of(error: &ConnectionError) -> Option<&'static str> {
    Some(match error {
        ConnectionError::Connect { source, .. } => match source.kind() {
            io::ErrorKind::ConnectionRefused => "refuses connections",
            io::ErrorKind::TimedOut => "does not respond",
            // The resolver's errors have no number.
            _ if source.raw_os_error().is_none() => "cannot be resolved",
            _ => "cannot be reached",
        },
        ConnectionError::Rejected { .. } | ConnectionError::UnsupportedVersion { .. } => return None,
        _ => "does not answer as that broker would",
    })
}

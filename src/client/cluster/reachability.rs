//! Notices that a bootstrap address answers while no advertised one does, as behind `ssh -L` or `docker -p`.
//!
//! The client only warns, and retries as usual, because a restarting broker behind a load balancer looks the same.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use klamm_net::outgoing::{Address, ConnectionError, probe_port};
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
const PROBE_TIMEOUT: Duration = Duration::from_millis(1_500);

/// A command may connect to its cluster more than once, as to ask for the schema registry first.
static GIVEN_ADVICE: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

#[derive(Default)]
pub(super) struct Reachability {
    has_tried: AtomicBool,
    /// Whether an advertised address has led to its broker.
    has_worked: AtomicBool,
    /// The result of the only probe.
    advice: OnceCell<Option<String>>,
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
        let ConnectionError::Connect { peer, source } = &error else { return error };
        let Some(advice) = self.reachability_advice(None).await else { return error };
        let source = Arc::new(io::Error::new(source.kind(), format!("{source}; {advice}")));
        ConnectionError::Connect { peer: Arc::clone(peer), source }
    }

    /// The first call probes, and warns. `misleading` is an address that is known to lead to another node.
    pub(super) async fn reachability_advice(&self, misleading: Option<&Address>) -> Option<&str> {
        if self.has_reached_a_broker() {
            return None;
        }
        self.inner.reachability.advice.get_or_init(|| self.probe_addresses(misleading)).await.as_deref()
    }

    fn has_reached_a_broker(&self) -> bool {
        self.inner.reachability.has_worked.load(Ordering::Relaxed)
    }

    async fn probe_addresses(&self, misleading: Option<&Address>) -> Option<String> {
        let Bootstrap::Addresses(bootstrap) = self.bootstrap() else { return None };
        let options = self.options();
        let advertised = Vec::from_iter(self.latest().brokers.values().filter_map(|it| it.address.clone()));
        // Without any advice to give, no connection is opened.
        tunnel_advice(bootstrap, bootstrap.first()?, &advertised, options)?;
        let others = advertised.iter().filter(|address| Some(*address) != misleading);
        let (answering, reached) = tokio::join!(self.first_open(bootstrap.iter()), self.first_open(others));
        let (Ok(answering), Err(error)) = (answering, reached) else { return None };
        if self.has_reached_a_broker() {
            return None;
        }
        let advice = tunnel_advice(bootstrap, &answering, &advertised, options)?;
        let names = abbreviated_list(advertised.iter().map(|address| options.connect_to.describe(address)));
        let problem = match (advertised.len(), error) {
            (1, None) => format!("its broker advertises {names}, which leads to another node"),
            (1, Some(error)) => format!("its broker advertises {names}, which {}", failure_of(&error)),
            _ => format!("its brokers advertise {names}, of which none can be reached"),
        };
        if GIVEN_ADVICE.lock().insert(advice.clone()) {
            (options.warn)(&format!("{answering} answers, but {problem}; {advice}"));
        }
        Some(advice)
    }

    /// The first of `addresses` that accepts a connection, or else the last error. The error is `None` without addresses.
    async fn first_open(
        &self,
        addresses: impl Iterator<Item = &Address>,
    ) -> Result<Address, Option<io::Error>> {
        let mut probes = JoinSet::new();
        for address in addresses.cloned() {
            let reachable = self.options().connect_to.reachable(&address).clone();
            probes.spawn(async move { probe_port(&reachable).await.map(|()| address) });
        }
        let first = async {
            let mut last_error = None;
            while let Some(Ok(probed)) = probes.join_next().await {
                match probed {
                    Ok(address) => return Ok(address),
                    Err(error) => last_error = Some(error),
                }
            }
            Err(last_error)
        };
        tokio::select! {
            first = first => first,
            () = self.clock().wait(PROBE_TIMEOUT) => Err(Some(io::ErrorKind::TimedOut.into())),
        }
    }
}

fn failure_of(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => "refuses connections",
        io::ErrorKind::TimedOut => "does not respond",
        // The resolver's errors have no number.
        _ if error.raw_os_error().is_none() => "cannot be resolved",
        _ => "cannot be reached",
    }
}

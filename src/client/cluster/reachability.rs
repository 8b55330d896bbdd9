//! Notices that a bootstrap address answers while no advertised one does, as behind `ssh -L` or `docker -p`.
//!
//! The client warns once. A restarting broker behind a load balancer looks the same, so it then retries as usual, until
//! [`crate::ClientOptions::reach_limit`] has passed.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{io, slice};

use klamm_net::outgoing::{Address, Connection, ConnectionError, ConnectionOptions};
use klamm_types::{abbreviated_list, task};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::task::JoinSet;

use super::Cluster;
use crate::address::Bootstrap;
use crate::error::ClientError;
use crate::tunnel_advice::tunnel_advice;

/// The addresses are probed once the first connection to a broker has failed, or has taken this long.
const PROBE_AFTER: Duration = Duration::from_millis(500);
/// Leaves time for one repeated SYN, and for a warning within three seconds of the command's start.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// When the process first tried the advertised addresses that it has warned of. A command may connect to its cluster more than
/// once, as to ask for the schema registry first, and has one warning and one limit.
static FIRST_TRIED_MS: Mutex<BTreeMap<String, i64>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
pub(super) struct Reachability {
    first_tried_ms: OnceLock<i64>,
    /// Whether an advertised address has led to its broker.
    has_worked: AtomicBool,
    /// The result of the only probe.
    unreachable: OnceCell<Option<Unreachable>>,
}

struct Unreachable {
    warning: String,
    /// How one of the addresses has failed.
    why: String,
    since_ms: i64,
}

struct Countdown<'a> {
    why: &'a str,
    limit: Duration,
    left: Duration,
}

impl Cluster {
    /// Runs `connect`, which opens a connection to an advertised address, unless those addresses are given up first.
    pub(super) async fn reaching(
        &self,
        connect: impl Future<Output = Result<Connection, ClientError>>,
    ) -> Result<Connection, ClientError> {
        if self.has_reached_a_broker() || matches!(self.bootstrap(), Bootstrap::Dial(_)) {
            return connect.await;
        }
        let first_ms = *self.inner.reachability.first_tried_ms.get_or_init(|| {
            self.probe_soon();
            self.clock().now_ms()
        });
        let connection = tokio::select! {
            biased;
            Some(error) = self.given_up(first_ms) => return Err(error),
            connection = connect => connection?,
        };
        self.inner.reachability.has_worked.store(true, Ordering::Relaxed);
        Ok(connection)
    }

    /// Dropped packets cause no error for long.
    fn probe_soon(&self) {
        let (inner, clock) = (Arc::downgrade(&self.inner), Arc::clone(self.clock()));
        task::spawn(async move {
            clock.wait(PROBE_AFTER).await;
            if let Some(cluster) = inner.upgrade().map(Self::of) {
                cluster.check_reachability(None).await;
            }
        });
    }

    /// Resolves at the limit. `None` if there is none, or if an advertised address answers.
    async fn given_up(&self, first_ms: i64) -> Option<ClientError> {
        self.options().reach_limit.applied_to(first_ms)?;
        if !self.inner.reachability.unreachable.initialized() {
            self.clock().wait(self.rest_of(PROBE_AFTER, first_ms)).await;
        }
        self.unreachable(None).await?;
        loop {
            let Countdown { left, .. } = self.countdown()?;
            if left.is_zero() {
                return self.check_reached().err();
            }
            self.clock().wait(left).await;
        }
    }

    /// Fails once the advertised addresses are given up. It is for a caller that tolerates the errors of single partitions.
    pub fn check_reached(&self) -> Result<(), ClientError> {
        match self.countdown() {
            Some(Countdown { why, limit, left }) if left.is_zero() => {
                Err(ClientError::Unreachable { why: why.to_owned(), after: limit })
            }
            _ => Ok(()),
        }
    }

    /// The limit that ends the current wait, if that is a wait for the first advertised address.
    pub fn running_reach_limit(&self) -> Option<Duration> {
        Some(self.countdown()?.limit)
    }

    fn countdown(&self) -> Option<Countdown<'_>> {
        if self.has_reached_a_broker() {
            return None;
        }
        let Unreachable { why, since_ms, .. } = self.inner.reachability.unreachable.get()?.as_ref()?;
        let (limit, from_ms) = self.options().reach_limit.applied_to(*since_ms)?;
        Some(Countdown { why, limit, left: self.rest_of(limit, from_ms) })
    }

    /// What is left of a `time` that began at `from_ms`.
    fn rest_of(&self, time: Duration, from_ms: i64) -> Duration {
        let passed_ms = (self.clock().now_ms() - from_ms).try_into().unwrap_or(0);
        time.saturating_sub(Duration::from_millis(passed_ms))
    }

    /// The first call probes, and warns. `misleading` is an address that is known to lead to another node.
    pub(super) async fn check_reachability(&self, misleading: Option<&Address>) {
        self.unreachable(misleading).await;
    }

    /// Probes at once and returns the warning, for a command that drops all others.
    pub async fn reachability_warning(&self) -> Option<String> {
        Some(self.unreachable(None).await?.warning.clone())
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
        let is_advertised = |address: &Address| advertised.iter().any(|it| it.is_spelled_like(address));
        // An advertised address has then answered already.
        if advertised.is_empty() || bootstrap.iter().all(is_advertised) {
            return None;
        }
        let others = advertised.iter().filter(|address| Some(*address) != misleading);
        // A short limit also ends other waits of the command, and the warning must come before that.
        let limit = options.reach_limit.time().unwrap_or(Duration::MAX);
        let (answering, reached) = tokio::join!(
            self.first_answering(bootstrap.iter(), PROBE_TIMEOUT),
            self.first_answering(others, PROBE_TIMEOUT.min(limit / 5 * 2))
        );
        let (Ok(answering), Err(error)) = (answering, reached) else { return None };
        if self.has_reached_a_broker() || is_advertised(&answering) {
            return None;
        }
        let names = abbreviated_list(advertised.iter().map(|address| options.connect_to.describe(address)));
        let problem = match (advertised.len(), &error) {
            (1, None) => format!("its broker advertises {names}, which leads to another node"),
            (1, Some(error)) => format!("its broker advertises {names}, which {}", failure_of(error)),
            _ => format!("its brokers advertise {names}, of which none can be reached"),
        };
        let warning = match tunnel_advice(slice::from_ref(&answering), &answering, &advertised, options) {
            Some(advice) => format!("{answering} answers, but {problem}; {advice}"),
            None => format!("{answering} answers, but {problem}"),
        };
        let why = error.map_or_else(|| format!("{names} leads to another node"), |error| error.to_string());
        Some(Unreachable { since_ms: self.warn_once(&names, &warning), warning, why })
    }

    /// Returns when the process first tried the addresses of these `names`.
    fn warn_once(&self, names: &str, warning: &str) -> i64 {
        let first_ms = self.inner.reachability.first_tried_ms.get().copied();
        let first_ms = first_ms.unwrap_or_else(|| self.clock().now_ms());
        match FIRST_TRIED_MS.lock().entry(format!("{} {names}", self.bootstrap())) {
            Entry::Occupied(earlier) => return *earlier.get(),
            Entry::Vacant(entry) => entry.insert(first_ms),
        };
        (self.options().warn)(warning);
        first_ms
    }

    /// The first of `addresses` at which a broker answers, or else the last failure. That is `None` without addresses.
    async fn first_answering(
        &self,
        addresses: impl Iterator<Item = &Address>,
        timeout: Duration,
    ) -> Result<Address, Option<ConnectionError>> {
        // A login can take long, and says nothing about the address.
        let options = ConnectionOptions {
            login: None,
            connect_timeout: timeout,
            ..self.options().connection_options()
        };
        let mut probes = JoinSet::new();
        for address in addresses.cloned() {
            let options = options.clone();
            probes.spawn(async move { (Connection::connect(&address, &options).await.err(), address) });
        }
        let mut last_failure = None;
        while let Some(Ok((error, address))) = probes.join_next().await {
            match error {
                // Only a broker causes these errors.
                None
                | Some(ConnectionError::Rejected { .. } | ConnectionError::UnsupportedVersion { .. }) => {
                    return Ok(address);
                }
                error => last_failure = error,
            }
        }
        Err(last_failure)
    }
}

fn failure_of(error: &ConnectionError) -> &'static str {
    const CLOSES: &str = "closes each connection, as a dead tunnel does";
    match error {
        ConnectionError::Connect { source, .. } => match source.kind() {
            io::ErrorKind::ConnectionRefused => "refuses connections",
            io::ErrorKind::TimedOut => "does not respond",
            io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => CLOSES,
            // The resolver's errors have no number.
            _ if source.raw_os_error().is_none() => "cannot be resolved",
            _ => "cannot be reached",
        },
        ConnectionError::Disconnected { .. } => CLOSES,
        _ => "does not answer as that broker would",
    }
}

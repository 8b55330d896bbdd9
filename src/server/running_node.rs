//! A running node, and its end.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use klamm_config::ListenAddress;
use klamm_net::Peer;
use klamm_net::listener::{Attacher, Gate};
use klamm_net::outgoing::{Address, ConnectionOptions};
use klamm_net::socket::Socket;
use klamm_net::tls::TlsServer;
use klamm_security::Principal;
use klamm_storage::{LogDirectories, LogPoint};
use klamm_types::{Boxed, task};
use thiserror::Error;
use tokio::net::UnixStream;
use tokio::task::{JoinHandle, spawn_blocking};
use tracing::{info, warn};

use super::audit_log::{AuditFile, AuditLog};
use super::certificates::Certificates;
use super::lifecycle::{self, Registration};
use super::lone_controller::LoneController;
use super::metrics::Watched;
use super::node::Node;
use super::quorum::door::Door;
use super::tasks::audit_topic;
use super::tasks::transaction_verifier::VerifyTransactions;
use crate::schema_check::KnowSchemas;

/// How long a stop waits for clients to take the answers they are owed.
pub(super) const DRAIN_PATIENCE: Duration = Duration::from_secs(5);

/// How many logs are closed at a time, for each processor: they wait for the disk, not for it.
const CLOSING_THREADS: usize = 8;

/// What the ready line says.
#[derive(Debug, Clone)]
pub struct Ready {
    /// `node.id`.
    pub node: i32,
    /// Where clients are served, with the real ports; nowhere by a controller alone.
    pub listeners: Vec<ListenAddress>,
    /// Where the quorum is served; none for a node that is alone.
    pub controllers: Vec<ListenAddress>,
    /// Where metrics are served.
    pub metrics: Option<ListenAddress>,
}

impl fmt::Display for Ready {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ready node={}", self.node)?;
        if !self.listeners.is_empty() {
            f.write_str(" listener=")?;
            list(f, &self.listeners)?;
        }
        if !self.controllers.is_empty() {
            f.write_str(" controller=")?;
            list(f, &self.controllers)?;
        }
        let Some(metrics) = &self.metrics else { return Ok(()) };
        f.write_str(" metrics=")?;
        list(f, std::slice::from_ref(metrics))
    }
}

fn list(f: &mut fmt::Formatter<'_>, listeners: &[ListenAddress]) -> fmt::Result {
    for (index, listener) in listeners.iter().enumerate() {
        f.write_str(if index > 0 { "," } else { "" })?;
        match listener {
            // Without a host it is every address of this machine: one that can be connected to stands for it.
            ListenAddress::Tcp { host, port } if host.is_empty() => write!(f, "0.0.0.0:{port}")?,
            other => write!(f, "{other}")?,
        }
    }
    Ok(())
}

/// Why a directory was not left clean. The next start recovers it.
#[derive(Debug, Error)]
pub enum StopError {
    /// A disk failed, or a log could not be closed.
    #[error("{unclean} of {all} log directories could not be marked clean")]
    Unclean {
        /// How many.
        unclean: usize,
        /// Of how many.
        all: usize,
    },
    /// A part of the broker has panicked.
    #[error("the broker did not stop completely: {0}")]
    Broken(String),
}

/// A running node: a broker, or a controller alone. Dropping it without [`RunningNode::shutdown`] is what a crash is.
pub struct RunningNode {
    pub(super) part: Part,
    pub(super) ready: Ready,
    /// Who watches it may do so until its end.
    pub(super) watched: Option<Watched>,
}

/// What runs.
pub(super) enum Part {
    Broker(Box<Serving>),
    Controller(Box<LoneController>),
}

/// The parts of a broker, and of its controller where it is one.
pub(super) struct Serving {
    pub(super) node: Arc<Node>,
    pub(super) gate: Gate<Node>,
    /// The quorum's door.
    pub(super) quorum: Option<Door>,
    /// What it is registered as, in a cluster of several.
    pub(super) registration: Option<Registration>,
    pub(super) tasks: Vec<JoinHandle<()>>,
    /// They end by themselves when the broker stops.
    pub(super) workers: Vec<JoinHandle<()>>,
    pub(super) threads: usize,
}

impl RunningNode {
    /// What the ready line says.
    #[must_use]
    pub fn ready(&self) -> &Ready {
        &self.ready
    }

    /// Serves a connected stream as an anonymous client.
    pub fn attach(&self, stream: UnixStream) {
        self.attach_as(stream, Principal::anonymous());
    }

    /// The same for whoever this process says is on the other end.
    pub fn attach_as(&self, stream: UnixStream, principal: Principal) {
        self.attach_at("PLAINTEXT", stream, principal);
    }

    pub(super) fn attach_at(&self, listener: &str, stream: UnixStream, principal: Principal) {
        let mut peer = Peer::new(listener.into(), "embedded".into(), None);
        peer.principal = Arc::new(principal);
        if let Part::Broker(serving) = &self.part {
            serving.gate.attach(Socket::Unix(stream), peer);
        }
    }

    /// Lets a task of this process attach connections to the broker. `None` on a node that is only a controller.
    #[must_use]
    pub fn attacher(&self) -> Option<Attacher> {
        let Part::Broker(serving) = &self.part else { return None };
        Some(serving.gate.attacher())
    }

    /// The TLS context of a listener, which follows renewed certificates. `None` for a plaintext listener.
    #[must_use]
    pub fn listener_tls(&self, name: &str) -> Option<Arc<TlsServer>> {
        self.certificates().of_listener(name)
    }

    /// The inter-broker addresses of all registered brokers, and how to connect to them. `None` outside a cluster.
    #[must_use]
    pub fn inter_broker(&self) -> Option<(Vec<Address>, ConnectionOptions)> {
        let Part::Broker(serving) = &self.part else { return None };
        let (config, image) = (serving.node.config(), serving.node.image());
        config.quorum.as_ref()?;
        let listener = config.replication.inter_broker_listener.as_deref();
        let addresses = image.brokers().values().filter_map(|broker| {
            let mut endpoints = broker.endpoints.iter();
            let endpoint =
                endpoints.find(|it| listener.map_or(it.security_protocol == 0, |name| it.name == name))?;
            Address::from_metadata(&endpoint.host, i32::from(endpoint.port))
        });
        Some((addresses.collect(), serving.node.calls.brokers.clone()))
    }

    fn certificates(&self) -> &Certificates {
        match &self.part {
            Part::Broker(serving) => &serving.node.certificates,
            Part::Controller(controller) => &controller.certificates,
        }
    }

    /// Has `known` judge the records of topics that ask for schemas, from now on.
    pub fn know_schemas_by(&self, known: Arc<dyn KnowSchemas>) {
        if let Part::Broker(serving) = &self.part {
            // Whoever came first stays.
            let _ = serving.node.schemas.known.set(known);
        }
    }

    /// Has `own` answer where this broker coordinates transactions that partitions are new to.
    pub fn verify_transactions_by(&self, own: Arc<dyn VerifyTransactions>) {
        if let Part::Broker(serving) = &self.part {
            serving.node.verifier.set_own(own);
        }
    }

    /// Reads the certificates of its listeners anew, where their files have changed. `false` where it has none.
    pub fn renew_certificates(&self) -> bool {
        let certificates = self.certificates();
        certificates.look(true);
        !certificates.is_empty()
    }

    /// Writes the audit log from now on. A file has to be closed at the end; a topic is this node's own concern.
    pub fn write_audit(&mut self, log: AuditLog) -> Option<AuditFile> {
        if let (Part::Broker(serving), Some((topic, lines))) = (&mut self.part, log.for_topic()) {
            let node = Arc::clone(&serving.node);
            serving.workers.push(task::spawn(audit_topic::run(node, topic, lines)));
        }
        log.into_file()
    }

    /// Resolves when the node can no longer serve: every log directory has failed.
    pub async fn failed(&self) {
        match &self.part {
            Part::Broker(serving) => {
                let mut failed = serving.node.failures.failed.subscribe();
                // The sender lives in the node.
                let _ = failed.wait_for(|failed| *failed).await;
            }
            Part::Controller(controller) => controller.failed().await,
        }
    }

    /// Stops in order: what was read is answered, logs are closed, directories marked clean.
    pub fn shutdown(self) -> Boxed<'static, Result<(), StopError>> {
        Box::pin(async move {
            let Self { part, ready: _, watched } = self;
            let stopped = match part {
                Part::Broker(serving) => serving.shutdown().await,
                Part::Controller(controller) => controller.shutdown().await,
            };
            drop(watched);
            stopped
        })
    }
}

impl Serving {
    async fn shutdown(self) -> Result<(), StopError> {
        let Self { node, gate, quorum, registration, tasks, workers, threads } = self;
        if let Some(registration) = registration
            && node.config().cluster.controlled_shutdown_enable
        {
            lifecycle::hand_over(&node, &registration).await;
        }
        node.stopping.send_replace(true);
        gate.close(DRAIN_PATIENCE).await;
        for task in tasks {
            task.abort();
            // Cancelled is what it should be.
            let _ = task.await;
        }
        for worker in workers {
            worker.await.map_err(|error| StopError::Broken(error.to_string()))?;
        }
        let broker_epoch = node.image().broker(node.id.0).map_or(-1, |broker| broker.epoch);
        let closing = Arc::clone(&node);
        let points = spawn_blocking(move || {
            closing.flusher.close();
            closing.partitions.close(threads * CLOSING_THREADS)
        });
        let points = points.await.map_err(|error| StopError::Broken(error.to_string()))?;
        node.controller.shutdown().await.map_err(|error| StopError::Broken(error.to_string()))?;
        if let Some(quorum) = quorum {
            quorum.close(DRAIN_PATIENCE).await;
        }
        mark_clean(&node.directories, &points, broker_epoch)
    }
}

/// Marks the directories clean, the last thing that is done.
pub(super) fn mark_clean(
    directories: &LogDirectories,
    points: &[LogPoint],
    broker_epoch: i64,
) -> Result<(), StopError> {
    let all = directories.all().len() + directories.failed().len();
    let clean = directories.finish_clean(points, broker_epoch);
    if clean < all {
        warn!("{} of {all} log directories are not marked clean", all - clean);
        return Err(StopError::Unclean { unclean: all - clean, all });
    }
    info!("stopped; every log directory is clean");
    Ok(())
}

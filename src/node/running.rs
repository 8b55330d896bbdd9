//! A running node and its shutdown.

use std::fmt;
use std::sync::Arc;

use klamm_config::ListenAddress;
use klamm_net::Peer;
use klamm_net::listener::Attacher;
use klamm_net::outgoing::{Address, ConnectionOptions};
use klamm_net::socket::Socket;
use klamm_net::tls::TlsServer;
use klamm_security::Principal;
use klamm_server::{
    AuditFile, AuditLog, Certificates, ControllerListener, Expiry, MetricsListener, RunningBroker,
    SchemaValidator, VerifyTransactions, Work, inter_broker_address,
};
use klamm_storage::StorageError;
use klamm_types::Boxed;
use tokio::net::UnixStream;

use crate::controller_only::ControllerOnlyNode;
use crate::error::StopError;
use crate::lifecycle::{self, Registration};
use crate::shutdown::{DRAIN_TIMEOUT, mark_clean};

/// The listener name of commands that come through the log directory's socket. Configured names are in upper case, so no
/// SASL settings can apply to it.
const DIRECTORY_LISTENER: &str = "directory";

/// The contents of the `ready` line.
#[derive(Debug, Clone)]
pub struct Ready {
    pub node: i32,
    /// The client listeners with their bound ports; empty on a controller-only node.
    pub listeners: Vec<ListenAddress>,
    /// The controller listeners; empty on a standalone node.
    pub controllers: Vec<ListenAddress>,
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
            // An empty host means all interfaces; print an address that can be connected to.
            ListenAddress::Tcp { host, port } if host.is_empty() => write!(f, "0.0.0.0:{port}")?,
            other => write!(f, "{other}")?,
        }
    }
    Ok(())
}

/// A running broker, or a controller-only node. Dropping it without [`RunningNode::shutdown`] is an unclean shutdown.
pub struct RunningNode {
    pub(crate) part: NodeRole,
    pub(crate) ready: Ready,
    /// The metrics endpoint, which stays open until the shutdown is complete.
    pub(crate) metrics_listener: Option<MetricsListener>,
}

pub(crate) enum NodeRole {
    Broker(Box<BrokerNode>),
    Controller(Box<ControllerOnlyNode>),
}

/// A node with the broker role, which may be a controller too.
pub(crate) struct BrokerNode {
    pub(crate) broker: RunningBroker,
    /// Open if the node is a controller that other nodes can connect to.
    pub(crate) controller_listener: Option<ControllerListener>,
    /// `None` on a standalone node that accepts no other nodes.
    pub(crate) registration: Option<Registration>,
}

impl RunningNode {
    pub fn ready(&self) -> &Ready {
        &self.ready
    }

    pub(crate) fn broker(&self) -> Option<&RunningBroker> {
        match &self.part {
            NodeRole::Broker(serving) => Some(&serving.broker),
            NodeRole::Controller(_) => None,
        }
    }

    pub(crate) fn broker_mut(&mut self) -> Option<&mut RunningBroker> {
        match &mut self.part {
            NodeRole::Broker(serving) => Some(&mut serving.broker),
            NodeRole::Controller(_) => None,
        }
    }

    fn certificates(&self) -> &Certificates {
        match &self.part {
            NodeRole::Broker(serving) => serving.broker.certificates(),
            NodeRole::Controller(controller) => &controller.certificates,
        }
    }

    /// Serves a connected stream as an anonymous client.
    pub fn attach(&self, stream: UnixStream) {
        self.attach_as(stream, Principal::anonymous());
    }

    /// Serves a connected stream whose principal the caller vouches for.
    pub fn attach_as(&self, stream: UnixStream, principal: Principal) {
        self.attach_at("PLAINTEXT", Socket::Unix(stream), principal);
    }

    /// Serves a command of the user `uid`, who has proved write access to the log directory and so is a super user.
    pub fn attach_command(&self, socket: Socket, uid: u32) {
        self.attach_at(DIRECTORY_LISTENER, socket, Principal::directory_writer(uid));
    }

    fn attach_at(&self, listener: &str, socket: Socket, principal: Principal) {
        let mut peer = Peer::new(listener.into(), "embedded".into(), None);
        peer.principal = Arc::new(principal);
        if let Some(broker) = self.broker() {
            broker.attach(socket, peer);
        }
    }

    /// Lets a task of this process attach connections to the broker. `None` on a controller-only node.
    pub fn attacher(&self) -> Option<Attacher> {
        self.broker().map(RunningBroker::attacher)
    }

    /// The TLS context of a listener, which follows renewed certificates. `None` for a plaintext listener.
    pub fn listener_tls(&self, name: &str) -> Option<Arc<TlsServer>> {
        self.certificates().of_listener(name)
    }

    /// The inter-broker addresses of all registered brokers, and how to connect to them. `None` outside a cluster.
    pub fn inter_broker(&self) -> Option<(Vec<Address>, ConnectionOptions)> {
        let core = self.broker().map(RunningBroker::core).filter(|core| core.controller.is_member())?;
        let config = core.config();
        let image = core.image();
        let addresses = image.brokers().values().filter_map(|broker| inter_broker_address(&config, broker));
        Some((addresses.collect(), core.inter_broker_options.clone()))
    }

    /// See [`RunningBroker::set_schema_validator`].
    pub fn set_schema_validator(&self, known: Arc<dyn SchemaValidator>) {
        if let Some(broker) = self.broker() {
            broker.set_schema_validator(known);
        }
    }

    /// See [`RunningBroker::verify_transactions_by`].
    pub fn verify_transactions_by(&self, own: Arc<dyn VerifyTransactions>) {
        if let Some(broker) = self.broker() {
            broker.verify_transactions_by(own);
        }
    }

    /// Reloads the certificates whose files have changed. Returns `false` if the node has none.
    pub fn renew_certificates(&self) -> bool {
        let certificates = self.certificates();
        certificates.reload_changed(true);
        !certificates.is_empty()
    }

    /// Starts writing the audit log. If its target is a file, the caller closes that after the shutdown.
    pub fn write_audit(&mut self, log: AuditLog) -> Option<AuditFile> {
        if let Some(broker) = self.broker_mut() {
            broker.write_audit(&log);
        }
        log.into_file()
    }

    /// See [`RunningBroker::sync`].
    pub fn sync(&mut self, retention: bool) -> Work<Result<(), StorageError>> {
        self.broker_mut().map_or_else(no_work, |broker| broker.sync(retention))
    }

    /// See [`RunningBroker::maintain`].
    pub fn maintain(&mut self, expiry: Expiry) -> Work<()> {
        self.broker_mut().map_or_else(no_work, |broker| broker.maintain(expiry))
    }

    /// Resolves when the node can no longer serve because its log directories have failed.
    pub async fn failed(&self) {
        match &self.part {
            NodeRole::Broker(serving) => serving.broker.failed().await,
            NodeRole::Controller(controller) => controller.failed().await,
        }
    }

    /// Completes the requests in flight, closes the logs and marks the directories clean.
    pub fn shutdown(self) -> Boxed<'static, Result<(), StopError>> {
        Box::pin(async move {
            let Self { part, ready: _, metrics_listener } = self;
            let stopped = match part {
                NodeRole::Broker(serving) => serving.shutdown().await,
                NodeRole::Controller(controller) => controller.shutdown().await,
            };
            drop(metrics_listener);
            stopped
        })
    }
}

fn no_work<T: 'static>() -> Work<T> {
    Box::pin(async { None })
}

impl BrokerNode {
    async fn shutdown(self) -> Result<(), StopError> {
        let Self { broker, controller_listener, registration } = self;
        let core = Arc::clone(broker.core());
        if let Some(registration) = registration
            && core.controller.is_member()
            && core.config().cluster.controlled_shutdown_enable
        {
            lifecycle::controlled_shutdown(&core, &registration).await;
        }
        let closing =
            broker.stop(DRAIN_TIMEOUT).await.map_err(|error| StopError::Internal(error.to_string()))?;
        let (stopped, metadata_closed) = tokio::join!(closing, core.controller.shutdown());
        let stopped = stopped.map_err(|error| StopError::Internal(error.to_string()))?;
        metadata_closed.map_err(|error| StopError::Internal(error.to_string()))?;
        if let Some(listener) = controller_listener {
            listener.close(DRAIN_TIMEOUT).await;
        }
        mark_clean(&core.directories, stopped, core.controller.broker_epoch())
    }
}

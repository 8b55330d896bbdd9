//! Starts a node: binds the listeners, validates and locks the log directories, discovers the cluster id, replays the
//! metadata, opens the logs and accepts clients. Rejected directories stay unchanged, and any later error leaves none
//! of them marked clean.

mod backup;
mod broker;
mod checks;
mod cluster_id;
mod directories;
mod exposure;
mod listeners;
mod lost_replicas;
mod metadata;
mod quorum;
mod review;
mod scan;
mod secured_by;
mod tier;
mod topic_defaults;

use std::sync::Arc;

use klamm_config::BrokerConfig;
use klamm_metadata::BrokerEndpoint;
use klamm_server::{
    Certificates, ControllerListener, ControllerService, MetricsListener, MetricsSource, Opening,
    OutgoingOptions, SaslConfig, connection_limits, leaderless, observer,
};
use klamm_storage::{Disk, LogDirectories, RealDisk};
use klamm_types::{Boxed, Clock, SystemClock};
pub(crate) use listeners::{endpoint_address, host_name};
pub use review::StartReview;
pub use secured_by::{ListenerSource, SecurityFlag, SecurityFlags, WeakerStart};
use tokio::task::spawn_blocking;
use tracing::warn;

use self::cluster_id::ClusterIdDiscovery;
use self::directories::Validated;
use self::listeners::ControllerListeners;
use self::metadata::Opened;
use crate::controller_only::{ControllerOnlyNode, RunningController};
use crate::error::StartError;
use crate::running::{BrokerNode, NodeRole, Ready, RunningNode};

pub struct NodeOptions {
    pub config: BrokerConfig,
    pub clock: Arc<dyn Clock>,
    pub disk: Arc<dyn Disk>,
    /// `false` for the embedded broker, whose connections are only attached.
    pub listens: bool,
    /// Whether [`RunningNode::set_schema_validator`] follows the start.
    pub awaits_schemas: bool,
    /// Those of `klamm serve`. A command has none, and leaves the directory's record of them alone.
    pub security_flags: SecurityFlags,
    pub opening: Opening,
}

impl NodeOptions {
    /// With the system clock and the real disk.
    pub fn new(config: BrokerConfig) -> Self {
        Self {
            config,
            clock: SystemClock::new(),
            disk: RealDisk::new(),
            listens: true,
            awaits_schemas: false,
            security_flags: SecurityFlags::default(),
            opening: Opening::AtStart,
        }
    }
}

/// A node whose directories are locked and validated. Nothing has been written to them yet.
struct Prepared {
    config: BrokerConfig,
    clock: Arc<dyn Clock>,
    /// False for the broker inside a command.
    listens: bool,
    /// The advertised client endpoints.
    endpoints: Vec<BrokerEndpoint>,
    rules: SaslConfig,
    certificates: Arc<Certificates>,
    calls: OutgoingOptions,
    directories: Arc<LogDirectories>,
    validated: Validated,
}

impl RunningNode {
    /// Starts a node. It serves requests when this returns.
    pub fn start(options: NodeOptions) -> Boxed<'static, Result<Self, StartError>> {
        Box::pin(Self::open(options))
    }

    async fn open(options: NodeOptions) -> Result<Self, StartError> {
        let NodeOptions { config, clock, disk, listens, awaits_schemas, security_flags, opening } = options;
        let (config, metrics_listener) = if listens {
            MetricsListener::open(config, &clock).map_err(StartError::Metrics)?
        } else {
            (config, None)
        };
        let rules = SaslConfig::read(&config)?;
        let configured = config.clone();
        let (config, certificates, controllers) = listeners::bind_controllers(config, listens, &clock)?;
        let listeners = if listens { listeners::bind_clients(&config, &certificates)? } else { Vec::new() };
        let calls = certificates.calls(&config, &clock)?;
        rules.fetch_keys(&*clock).await;
        let connection_limits = connection_limits::of(&config)?;
        let endpoints = listeners::endpoints(&config, &listeners);
        let prepared = blocking(move || {
            backup::finish_renames(&*disk, &config.metadata_log_dir)?;
            let (directories, validated) = directories::lock(&disk, &config, listens, opening)?;
            let directories = Arc::new(directories);
            Ok(Prepared {
                config,
                clock,
                listens,
                endpoints,
                rules,
                certificates,
                calls,
                directories,
                validated,
            })
        })
        .await?;
        let mut ready = Ready {
            node: prepared.validated.node_id,
            listeners: listeners.iter().map(|listener| listener.address().clone()).collect(),
            controllers: controllers.as_ref().map(ControllerListeners::addresses).unwrap_or_default(),
            metrics: metrics_listener.as_ref().map(|metrics_listener| metrics_listener.address().clone()),
        };
        let is_broker = prepared.config.quorum.as_ref().is_none_or(|quorum| quorum.is_broker);
        let mut discovery = ClusterIdDiscovery::begin(prepared, controllers).await?;
        if discovery.prepared().validated.is_alone {
            discovery.close_if_exposed(configured).await?;
            ready.controllers.clear();
        }
        if !is_broker && listens {
            let controller = start_controller(discovery, security_flags, metrics_listener).await?;
            return Ok(Self {
                part: NodeRole::Controller(Box::new(controller)),
                ready,
                metrics_listener: None,
            });
        }
        let (opened, controller_listener) = open_metadata(discovery, security_flags).await?;
        let parts = broker::Parts { listeners, connection_limits, awaits_schemas, opening };
        let directories = Arc::clone(&opened.directories);
        let (broker, registration) = broker::start(opened, parts).await?;
        directories.note_recovery();
        if let Some(metrics_listener) = &metrics_listener {
            metrics_listener.show(broker.metrics_subject());
        }
        let serving = BrokerNode { broker, controller_listener, registration };
        Ok(Self { part: NodeRole::Broker(Box::new(serving)), ready, metrics_listener })
    }
}

/// Runs a step that blocks on disk I/O. It may log a line for each of thousands of partitions.
async fn blocking<T: Send + 'static>(
    step: impl FnOnce() -> Result<T, StartError> + Send + 'static,
) -> Result<T, StartError> {
    let outcome = spawn_blocking(move || klamm_observe::with_all_distinct_lines(step)).await;
    outcome.map_err(|error| StartError::Internal(error.to_string()))?
}

/// Waits for the cluster id, starts the controller and opens its listeners: the other voters must be able to connect
/// before this node can register.
async fn open_metadata(
    discovery: ClusterIdDiscovery,
    security_flags: SecurityFlags,
) -> Result<(Opened, Option<ControllerListener>), StartError> {
    let (mut prepared, controllers, cluster_id) = discovery.finish().await?;
    let opened = blocking(move || {
        let security_flags = security_flags.unless_replaced(&prepared.validated);
        prepared.config = security_flags.keep_authorizer(prepared.config, &prepared.validated);
        let opened = metadata::open(prepared, cluster_id)?;
        security_flags.record(&opened.directories, &opened.config)?;
        Ok(opened)
    })
    .await?;
    let Opened { controller, cluster_id, node_id, config, authenticator, clock, .. } = &opened;
    let listener = controllers.map(|mut listeners| {
        let service = ControllerService::new(controller, cluster_id, *node_id, config, authenticator);
        ControllerListener { gate: listeners.serve(service, config, clock), runtime: listeners.runtime }
    });
    Ok((opened, listener))
}

/// A controller-only node is ready once it listens, even without a cluster id: the other voters may be started only
/// after that.
async fn start_controller(
    discovery: ClusterIdDiscovery,
    security_flags: SecurityFlags,
    metrics_listener: Option<MetricsListener>,
) -> Result<ControllerOnlyNode, StartError> {
    let Prepared { certificates, directories, clock, .. } = discovery.prepared();
    let mut controller =
        ControllerOnlyNode::new(Arc::clone(directories), Arc::clone(clock), Arc::clone(certificates));
    if discovery.waits_for_voters() {
        controller.run_later(Box::pin(run_controller(discovery, security_flags, metrics_listener)));
    } else {
        controller.run(run_controller(discovery, security_flags, metrics_listener).await?);
    }
    Ok(controller)
}

async fn run_controller(
    discovery: ClusterIdDiscovery,
    security_flags: SecurityFlags,
    metrics_listener: Option<MetricsListener>,
) -> Result<RunningController, StartError> {
    let (opened, listener) = open_metadata(discovery, security_flags).await?;
    let listener =
        listener.ok_or_else(|| StartError::Internal("the controller has no listener".to_owned()))?;
    opened.directories.note_recovery();
    let registration = metadata::registration(&opened);
    let cluster_id = opened.cluster_id.clone();
    let Opened {
        node_id, config, controller, directories, clock, certificates, calls, authenticator, ..
    } = opened;
    if let Some(metrics_listener) = &metrics_listener {
        let controller = controller.clone();
        let certificates = Arc::clone(&certificates);
        let source =
            MetricsSource::of_controller(node_id, cluster_id, controller, directories, certificates, &config);
        metrics_listener.show(source);
    }
    let observing = observer::watch(controller.clone(), Arc::clone(&config), node_id, Arc::clone(&clock));
    let waiting = leaderless::watch(controller.clone(), config, calls.controllers);
    let settings = Arc::clone(&certificates).follow_metadata(controller.clone());
    let certificates = certificates.watch(Arc::clone(&clock));
    let background = async move {
        tokio::join!(waiting, observing, authenticator.refresh_keys(), certificates, settings);
    };
    Ok(RunningController::start(registration, controller, background, listener, &clock, metrics_listener))
}

/// If the cluster has ACLs, they are enforced unless the configuration explicitly turns the authorizer off.
fn enforcing(config: BrokerConfig, acls: usize) -> BrokerConfig {
    if acls == 0 || config.authorizer.is_some() {
        return config;
    }
    match config.with_unknown_authorizer() {
        Some(config) => {
            warn!(
                "the cluster has {acls} ACLs, and they are enforced. Name the super users with \
                --set super.users=User:NAME"
            );
            config
        }
        None => {
            warn!("the cluster has {acls} ACLs, and they are not enforced: authorizer.class.name is not set");
            config
        }
    }
}

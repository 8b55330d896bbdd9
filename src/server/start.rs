//! How a broker starts: sockets bound, directories locked, metadata replayed, logs opened, doors opened. Nothing
//! is accepted before everything else is done, and an error leaves no directory marked clean.

use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;

use arc_swap::ArcSwap;
use thiserror::Error;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tracing::{error, info, warn};

use super::certificates::{Calls, Certificates};
use super::client_quotas::ClientQuotas;
use super::connection_limits;
use super::coordinators;
use super::lifecycle::{self, Registration};
use super::lifeline;
use super::login::{self, LoginError, Logins};
use super::lone_controller::LoneController;
use super::metrics::{RequestTimes, Subject, Watched};
use super::node::{Failures, Node};
use super::producer_ids::ProducerIds;
use super::quorum::QuorumService;
use super::quorum::cluster;
use super::quorum::door::{Door, DoorRuntime};
use super::running_node::{Part, Ready, RunningNode, Serving};
use super::share::Shares;
use super::share::persister::Persister;
use super::tasks::fetcher_sources::NodeSources;
use super::tasks::flusher::{Flusher, OnFailure};
use super::tasks::isr::{self, AskController, IsrQueue};
use super::tasks::marker_sender::MarkerSender;
use super::tasks::mover::{self, Mover};
use super::tasks::replica_directories::{self, Untold};
use super::tasks::transaction_verifier::TransactionVerifier;
use super::tasks::{cleaner, housekeeping, leaderless};
use super::telemetry::Telemetry;
use crate::config::{AdvertisedListener, BrokerConfig, ListenAddress, consequence_for_topics};
use crate::controller::{Claimant, Controller, ControllerError, ControllerOptions, mark_incarnation};
use crate::coordinator::Shard as GroupShard;
use crate::coordinator::share::state::Shard as ShareShard;
use crate::coordinator::transactions::Shard as TransactionShard;
use crate::metadata::BrokerEndpoint;
use crate::metadata::rights::authorizer_of;
use crate::net::budget::Budget;
use crate::net::listener::{BindError, Gate, Listener};
use crate::net::quotas::{ConnectionLimits, ConnectionQuotas};
use crate::net::tls::TlsError;
use crate::protocol::ErrorCode;
use crate::replication::{Fetchers, Partitions, SessionCache, Throttle};
use crate::security::quotas::AddressRates;
use crate::storage::{DirectoryError, Disk, LogDirectories, RealDisk, StorageError};
use crate::types::{Boxed, BrokerId, Clock, SystemClock, print_duration, random, task};

/// The node id of a directory that has none, where nobody gives one.
const DEFAULT_NODE_ID: i32 = 1;
/// How many connections may wait to be accepted at least. Thousands of clients come back at once after a start, and one that
/// finds no room tries again a second later.
const BACKLOG_MIN: i32 = 4_096;

/// What a broker is started with.
pub struct NodeOptions {
    /// The configuration: directories and listeners are in it.
    pub config: BrokerConfig,
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// The disk under every directory.
    pub disk: Arc<dyn Disk>,
    /// Whether it listens at all: the embedded mode only attaches.
    pub listens: bool,
    /// Whether [`RunningNode::know_schemas_by`] follows the start.
    pub awaits_schemas: bool,
}

impl NodeOptions {
    /// The machine's clock and disk.
    #[must_use]
    pub fn new(config: BrokerConfig) -> Self {
        Self {
            config,
            clock: SystemClock::new(),
            disk: RealDisk::new(),
            listens: true,
            awaits_schemas: false,
        }
    }
}

/// Why a broker does not start.
#[derive(Debug, Error)]
pub enum StartError {
    /// A listener cannot be bound.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// Metrics cannot be served where the configuration says.
    #[error("klamm.metrics.listener (--metrics): {0}")]
    Metrics(BindError),
    /// A listener cannot speak TLS.
    #[error("listener {listener}: {error}")]
    Tls { listener: String, error: TlsError },
    /// Nobody could log in at a listener.
    #[error(transparent)]
    Login(#[from] LoginError),
    /// A log directory cannot be used.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// The directory belongs to another node.
    #[error("the directory belongs to node {found}, but node {asked} was asked for (--node, node.id)")]
    NodeId {
        /// In `meta.properties`.
        found: i32,
        /// In the configuration.
        asked: i32,
    },
    /// The directory belongs to another cluster.
    #[error("the directory belongs to cluster {found}, but {asked} was asked for (--cluster-id)")]
    ClusterId {
        /// In `meta.properties`.
        found: String,
        /// In the configuration.
        asked: String,
    },
    /// A new directory is to join a cluster, and nothing says which.
    #[error(
        "the directory is new, and its cluster is unknown without controller.quorum.voters: give the cluster's id \
        with --cluster-id ('klamm cluster id' prints it)"
    )]
    NoClusterId,
    /// The cluster does not take this broker.
    #[error("the controller refuses to register this broker: {} ({})", .0.message(), .0.name())]
    Registration(ErrorCode),
    /// Nobody was there to register with.
    #[error("the quorum had no leader within {} (initial.broker.registration.timeout.ms)", print_duration(*.0))]
    NoLeader(Duration),
    /// The metadata log cannot be opened, or holds what this version does not understand.
    #[error(transparent)]
    Controller(#[from] ControllerError),
    /// The logs cannot be opened.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// There is no log directory.
    #[error("no log directory is given")]
    NoDirectory,
    /// An address of `max.connections.per.ip.overrides` is none.
    #[error("max.connections.per.ip.overrides: {0:?} is not an IP address")]
    Override(String),
    /// A thread of the start has panicked, or there is no randomness.
    #[error("the broker cannot start: {0}")]
    Broken(String),
}

impl RunningNode {
    /// Starts a broker. It serves when this returns.
    ///
    /// # Errors
    /// [`StartError`], with what to do about it.
    pub fn start(options: NodeOptions) -> Boxed<'static, Result<Self, StartError>> {
        Box::pin(Self::open(options))
    }

    async fn open(options: NodeOptions) -> Result<Self, StartError> {
        let NodeOptions { config, clock, disk, listens, awaits_schemas } = options;
        let threads = available_parallelism().map_or(2, usize::from);
        let (config, watched) = if listens {
            Watched::open(config, &clock).map_err(StartError::Metrics)?
        } else {
            (config, None)
        };
        let rules = login::Rules::read(&config)?;
        let door_runtime = match &config.quorum {
            Some(quorum) if listens && quorum.is_controller => {
                Some(DoorRuntime::new().map_err(|error| StartError::Broken(error.to_string()))?)
            }
            _ => None,
        };
        let certificates = Arc::new(Certificates::load(&config)?);
        let (listeners, quorum_listeners) =
            if listens { bind(&config, &certificates, door_runtime.as_ref())? } else { Default::default() };
        let calls = certificates.calls(&config, &clock)?;
        rules.fetch_keys(&*clock).await;
        let connection_limits = connection_limits::of(&config)?;
        let endpoints = endpoints(&config, &listeners);
        // Replaying and recovering block for as long as the disk takes.
        let opened = spawn_blocking(move || {
            open_metadata(config, &disk, clock, endpoints, (rules, certificates, calls))
        })
        .await;
        let opened = opened.map_err(|error| StartError::Broken(error.to_string()))??;
        let controllers: Vec<ListenAddress> =
            quorum_listeners.iter().map(|listener| listener.address().clone()).collect();
        let quorum = door_runtime.map(|runtime| open_quorum(&opened, quorum_listeners, runtime));
        let quorum = match quorum {
            Some(door) if opened.config.quorum.as_ref().is_some_and(|quorum| !quorum.is_broker) => {
                return Ok(lone_controller(opened, door, controllers, watched));
            }
            quorum => quorum,
        };
        let registration = join(&opened).await?;
        let node = spawn_blocking(move || open_logs(opened, threads)).await;
        let node = node.map_err(|error| StartError::Broken(error.to_string()))??;
        let config = node.config();
        node.schemas.set_awaited(awaits_schemas);
        let node_id = node.id.0;
        let limits = connection_limits::of_each(&config);
        let rates = AddressRates::of(node.image().client_quotas());
        let quotas = ConnectionQuotas::new(Arc::clone(&node.clock), connection_limits, rates);
        limit_connections(&quotas, &config);
        let budget =
            Budget::new(config.queued_max_request_bytes.map_or(usize::MAX / 2, |bytes| bytes as usize));
        let gate = Gate::new(Arc::clone(&node), limits, quotas.clone(), budget, Arc::clone(&node.clock));
        let ready = Ready {
            node: node_id,
            listeners: listeners.iter().map(|listener| listener.address().clone()).collect(),
            controllers,
            metrics: watched.as_ref().map(|watched| watched.address().clone()),
        };
        let mut untold = Untold::default();
        if !node.controller.is_member() {
            // Its own controller answers at once.
            untold.tell(&node).await;
        }
        let mut tasks = vec![
            task::spawn(coordinators::run::<GroupShard>(Arc::clone(&node))),
            task::spawn(coordinators::run::<TransactionShard>(Arc::clone(&node))),
            task::spawn(coordinators::run::<ShareShard>(Arc::clone(&node))),
            task::spawn(Arc::clone(&node.certificates).watch(Arc::clone(&node.clock))),
            task::spawn(node.controller.clone().remove_expired_tokens()),
            task::spawn(Arc::clone(&node.logins).keep_keys()),
        ];
        node.groups.follow(&node);
        node.transactions.follow(&node);
        node.share_states.follow(&node);
        let mut workers = vec![
            task::spawn(follow(Arc::clone(&node), quotas)),
            task::spawn(housekeeping::run(Arc::clone(&node))),
            task::spawn(cleaner::run(Arc::clone(&node))),
            task::spawn(mover::run(Arc::clone(&node))),
            task::spawn(isr::run(Arc::clone(&node))),
            task::spawn(replica_directories::run(Arc::clone(&node), untold)),
        ];
        if let Some(registration) = registration.clone() {
            workers.push(task::spawn(lifecycle::run(Arc::clone(&node), registration)));
            tasks.push(task::spawn(lifeline::watch(node.controller.clone(), node_id)));
            let calls = node.calls.controllers.clone();
            tasks.push(task::spawn(leaderless::watch(node.controller.clone(), node.config(), calls)));
        }
        listeners.into_iter().for_each(|listener| gate.open(listener));
        if registration.is_some() {
            // The sender lives in the node.
            let _ = node.unfenced.subscribe().wait_for(|unfenced| *unfenced).await;
        }
        if let Some(watched) = &watched {
            watched.show(subject_of(&node));
        }
        let serving = Serving { registration, node, gate, quorum, tasks, workers, threads };
        Ok(Self { part: Part::Broker(Box::new(serving)), ready, watched })
    }
}

/// What is told of a broker.
fn subject_of(node: &Arc<Node>) -> Subject {
    Subject {
        id: node.id.0,
        controller: node.controller.clone(),
        directories: Arc::clone(&node.directories),
        certificates: Arc::clone(&node.certificates),
        broker: Some(Arc::clone(node)),
    }
}

/// A node that is no broker is ready once its door is open: the others may wait for it.
fn lone_controller(
    opened: Opened,
    door: Door,
    controllers: Vec<ListenAddress>,
    watched: Option<Watched>,
) -> RunningNode {
    let metrics = watched.as_ref().map(|watched| watched.address().clone());
    let ready = Ready { node: opened.node_id, listeners: Vec::new(), controllers, metrics };
    let registration = registration(&opened);
    let Opened { config, controller, directories, clock, certificates, calls, logins, .. } = opened;
    if let Some(watched) = &watched {
        watched.show(Subject {
            id: ready.node,
            controller: controller.clone(),
            directories: Arc::clone(&directories),
            certificates: Arc::clone(&certificates),
            broker: None,
        });
    }
    let waiting = leaderless::watch(controller.clone(), config, calls.controllers);
    let waiting = async move {
        tokio::join!(waiting, logins.keep_keys());
    };
    let controller =
        LoneController::start(registration, controller, waiting, door, directories, (clock, certificates));
    RunningNode { part: Part::Controller(Box::new(controller)), ready, watched }
}

/// The metadata, open; the logs are not yet.
struct Opened {
    node_id: i32,
    cluster_id: String,
    config: Arc<BrokerConfig>,
    directories: Arc<LogDirectories>,
    controller: Controller,
    logins: Arc<Logins>,
    /// What clients are told.
    endpoints: Vec<BrokerEndpoint>,
    /// Its topics were made under the settings of a broker that was not klamm.
    is_adopted: bool,
    clock: Arc<dyn Clock>,
    certificates: Arc<Certificates>,
    calls: Calls,
}

/// Opens the directories and the metadata.
fn open_metadata(
    config: BrokerConfig,
    disk: &Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    endpoints: Vec<BrokerEndpoint>,
    (rules, certificates, calls): (login::Rules, Arc<Certificates>, Calls),
) -> Result<Opened, StartError> {
    let mut paths = config.log_dirs.clone();
    if !paths.contains(&config.metadata_log_dir) {
        paths.insert(0, config.metadata_log_dir.clone());
    }
    let directories = Arc::new(LogDirectories::open(disk, &paths)?);
    let node_id = node_id(&directories, &config)?;
    let cluster_id = cluster::id(&directories, &config)?;
    // A directory that is not for us stays as it is: everything is looked at before anything is written.
    let found = Controller::examine(&claimant(&config, &directories, node_id, &cluster_id)?)?;
    directories.claim(&cluster_id, node_id, random::id)?;
    let is_adopted = found.is_adopted(node_id);
    let config = if is_adopted { adopted(config) } else { config };
    let config = enforcing(config, found.image().acls().count());
    let tokens = found.image().delegation_tokens().len();
    if tokens > 0 && config.tokens.secret_key.is_none() {
        warn!(
            "the cluster has {tokens} delegation tokens, and nobody can log in by them: delegation.token.secret.key is not \
            set"
        );
    }
    let config = Arc::new(config.with_node_id(node_id));
    let metadata = directories.at(&config.metadata_log_dir).ok_or(StartError::NoDirectory)?;
    let options = ControllerOptions {
        home: metadata.home().clone(),
        metadata_dir: metadata.path().to_owned(),
        metadata_dir_id: metadata.id().unwrap_or_default(),
        log_dir_ids: directories.all().iter().filter_map(|directory| directory.id()).collect(),
        cluster_id: cluster_id.clone(),
        node_id,
        has_several_voters: config.quorum.is_some(),
        clock: Arc::clone(&clock),
        config: Arc::clone(&config),
        endpoints: endpoints.clone(),
        controller_endpoint: controller_endpoint(&config),
        clean_broker_epoch: directories.clean_broker_epoch(),
    };
    let controller = match &config.quorum {
        None => Controller::start_on(found, options)?,
        Some(quorum) => Controller::start_member(
            &found,
            options,
            cluster::member(quorum, &config, calls.controllers.clone()),
        )?,
    };
    let logins = Logins::new(rules, controller.clone(), Arc::clone(&clock));
    Ok(Opened {
        node_id,
        cluster_id,
        config,
        directories,
        controller,
        logins,
        endpoints,
        is_adopted,
        clock,
        certificates,
        calls,
    })
}

/// Opens the logs that the metadata has.
fn open_logs(opened: Opened, threads: usize) -> Result<Arc<Node>, StartError> {
    let image = opened.controller.image();
    let config = Arc::new(image.broker_config(&opened.config, opened.node_id));
    warn_of_passed_over(&opened.config, &config);
    let partitions = Partitions::open(
        BrokerId(opened.node_id),
        Arc::clone(&opened.directories),
        Arc::clone(&opened.clock),
        image,
        Arc::clone(&config),
        threads,
    )?;
    assemble(opened, config, Arc::new(partitions))
}

/// Opens the controller's door: the others of the quorum must get in before this broker can be registered.
fn open_quorum(opened: &Opened, listeners: Vec<Listener>, runtime: DoorRuntime) -> Door {
    let Opened { controller, cluster_id, node_id, config, logins, .. } = opened;
    let service = QuorumService::new(controller, cluster_id, *node_id, config, logins);
    let limits = connection_limits::of_each(&opened.config);
    let clock = Arc::clone(&opened.clock);
    let quotas = ConnectionQuotas::new(clock, ConnectionLimits::none(), AddressRates::default());
    let gate = Gate::new(service, limits, quotas, Budget::new(usize::MAX / 2), Arc::clone(&opened.clock));
    {
        let _inside = runtime.enter();
        listeners.into_iter().for_each(|listener| gate.open(listener));
    }
    Door { gate, runtime }
}

/// One of several waits until the cluster has it: then the image says which logs are its own.
async fn join(opened: &Opened) -> Result<Option<Registration>, StartError> {
    if !opened.controller.is_member() {
        return Ok(None);
    }
    let registration = registration(opened);
    let Opened { controller, config, clock, calls, .. } = opened;
    tokio::select! {
        registered = lifecycle::register(controller, &registration, config, &**clock) => registered?,
        () = leaderless::watch(controller.clone(), Arc::clone(config), calls.controllers.clone()) => {
            return Err(StartError::Broken("the quorum's thread has stopped".to_owned()));
        }
    };
    Ok(Some(registration))
}

/// What this node says of itself in this life.
fn registration(opened: &Opened) -> Registration {
    let Opened { node_id, config, directories, .. } = opened;
    Registration {
        node_id: *node_id,
        cluster_id: opened.cluster_id.clone(),
        incarnation_id: mark_incarnation(random::id(), opened.is_adopted),
        endpoints: opened.endpoints.clone(),
        controller_endpoint: controller_endpoint(config),
        rack: config.rack.clone(),
        log_dir_ids: directories.all().iter().filter_map(|directory| directory.id()).collect(),
        previous_broker_epoch: directories.clean_broker_epoch().unwrap_or(-1),
    }
}

/// The configuration for a directory whose topics were made by a server.properties of Kafka.
fn adopted(config: BrokerConfig) -> BrokerConfig {
    let (config, kept_in_doubt) = config.with_unknown_file();
    if !kept_in_doubt.is_empty() {
        warn!(
            "Apache Kafka served this directory, and its server.properties is unknown. Until it is given, klamm \
            deletes no records by age in topics without settings of their own, and no committed offsets. Give the \
            file with --config, or the settings with {}",
            kept_in_doubt.iter().map(|key| format!("--set {key}=…")).collect::<Vec<_>>().join(" ")
        );
    }
    config
}

/// The configuration for a cluster with so many access control entries: they are in force unless somebody says otherwise.
fn enforcing(config: BrokerConfig, acls: usize) -> BrokerConfig {
    if acls == 0 || config.authorizer.is_some() {
        return config;
    }
    match config.with_unknown_authorizer() {
        Some(config) => {
            warn!(
                "the cluster has {acls} ACLs, and they are in force. Name who may do everything with \
                --set super.users=User:NAME, or turn them off with --set authorizer.class.name="
            );
            config
        }
        None => {
            warn!("the cluster has {acls} ACLs, and they are not in force: authorizer.class.name is not set");
            config
        }
    }
}

fn claimant(
    config: &BrokerConfig,
    directories: &LogDirectories,
    node_id: i32,
    cluster_id: &str,
) -> Result<Claimant, StartError> {
    let metadata = directories.at(&config.metadata_log_dir).ok_or(StartError::NoDirectory)?;
    Ok(Claimant {
        disk: Arc::clone(&metadata.home().disk),
        metadata_dir: metadata.path().to_owned(),
        metadata_dir_id: metadata.id().unwrap_or_default(),
        cluster_id: cluster_id.to_owned(),
        node_id,
        has_several_voters: config.quorum.is_some(),
    })
}

/// What the configuration says of a controller's listener: nobody listens there while the node is alone, but
/// another broker finds it in the directory.
fn controller_endpoint(config: &BrokerConfig) -> Option<BrokerEndpoint> {
    let advertised = config.advertised_listeners.iter().find(|advertised| advertised.controller)?;
    Some(endpoint(advertised, None))
}

/// `config` is the one in force, dynamic values included.
fn assemble(
    opened: Opened,
    config: Arc<BrokerConfig>,
    partitions: Arc<Partitions>,
) -> Result<Arc<Node>, StartError> {
    let Opened { node_id, cluster_id, controller, directories, logins, clock, certificates, calls, .. } =
        opened;
    let failures = Failures {
        partitions: Arc::clone(&partitions),
        directories: Arc::clone(&directories),
        controller: controller.clone(),
        metadata_dir: config.metadata_log_dir.clone(),
        failed: watch::Sender::new(false),
        known: watch::Sender::new(0),
    };
    let flusher = {
        let failures = failures.clone();
        let on_failure: Arc<OnFailure> = Arc::new(move |partition, error| {
            error!(partition = %partition.id(), "cannot flush the log: {error}");
            failures.look();
        });
        let flusher = Flusher::start(partitions.surroundings(), &on_failure);
        flusher
            .map_err(|error| StartError::Broken(format!("cannot start a thread to flush logs: {error}")))?
    };
    let isr = IsrQueue::new(Box::new(AskController(controller.clone())));
    let image = controller.image();
    let quotas = ClientQuotas::new(Arc::clone(&clock), config.quota_windows.clients, image.client_quotas());
    let authorizer = config.authorizer.as_ref().map(authorizer_of);
    Ok(Arc::new(Node {
        id: BrokerId(node_id),
        cluster_id,
        shares: Shares::default(),
        sessions: SessionCache::new(config.fetch_session_slots_max, random::seed()),
        leader_throttle: Throttle::new(config.quota_windows.replication),
        census: Arc::default(),
        request_times: config.metrics_listener.is_some().then(|| RequestTimes::new(Arc::clone(&clock))),
        config: ArcSwap::new(config),
        clock,
        certificates,
        calls,
        controller,
        partitions,
        directories,
        quotas,
        flusher,
        groups: Arc::default(),
        transactions: Arc::default(),
        share_states: Arc::default(),
        persister: Persister::default(),
        markers: MarkerSender::default(),
        mover: Mover::default(),
        isr,
        verifier: TransactionVerifier::default(),
        producer_ids: ProducerIds::default(),
        leaders: Default::default(),
        telemetry: Telemetry::default(),
        schemas: Default::default(),
        logins,
        authorizer,
        stopping: watch::Sender::new(false),
        unfenced: watch::Sender::new(false),
        failures,
    }))
}

/// Follows the images until the broker begins to stop: dynamic configuration first, then partitions. What it is at
/// then it ends.
async fn follow(node: Arc<Node>, quotas: ConnectionQuotas) {
    let mut changes = node.controller.changes();
    let fetchers = Fetchers::new(Arc::new(NodeSources(Arc::clone(&node))));
    loop {
        let image = Arc::clone(&changes.borrow_and_update());
        let (worker, quotas) = (Arc::clone(&node), quotas.clone());
        let applied = spawn_blocking(move || {
            let before = worker.config();
            let config = Arc::new(image.broker_config(&before, worker.id.0));
            let config = if *before == *config {
                // The same settings keep their identity: nothing is applied anew.
                before
            } else {
                warn_of_passed_over(&before, &config);
                limit_connections(&quotas, &config);
                worker.certificates.follow(&config);
                config
            };
            worker.config.store(Arc::clone(&config));
            if worker.quotas.follow(image.client_quotas()) {
                quotas.set_address_rates(AddressRates::of(image.client_quotas()));
            }
            worker.partitions.apply(image, config);
            worker.shares.follow();
            worker.groups.follow(&worker);
            worker.transactions.follow(&worker);
            worker.share_states.follow(&worker);
        });
        if let Err(error) = applied.await {
            error!("cannot apply the metadata: {error}");
        }
        fetchers.follow(&node.partitions.take_changed());
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { break },
            () = node.stopping() => break,
        }
    }
    fetchers.close().await;
}

fn limit_connections(quotas: &ConnectionQuotas, config: &BrokerConfig) {
    match connection_limits::of(config) {
        Ok(limits) => quotas.set_limits(limits),
        Err(error) => warn!("{error}"),
    }
}

/// Says of each dynamic setting once that it is passed over: `before` were others.
fn warn_of_passed_over(before: &BrokerConfig, config: &BrokerConfig) {
    let known: Vec<_> = before.passed_over().collect();
    for error in config.passed_over().filter(|error| !known.contains(error)) {
        warn!("a dynamic broker setting is ignored: {error}{}", consequence_for_topics(error));
    }
}

/// The listeners for clients, and those for the quorum.
fn bind(
    config: &BrokerConfig,
    certificates: &Certificates,
    door: Option<&DoorRuntime>,
) -> Result<(Vec<Listener>, Vec<Listener>), StartError> {
    let backlog = i32::try_from(config.socket_listen_backlog_size).unwrap_or(i32::MAX).max(BACKLOG_MIN);
    let bind = |it: &crate::config::Listener| -> Result<Listener, StartError> {
        let listener = Listener::bind(&it.name, &it.address, backlog)?;
        Ok(listener.with_tls(certificates.of_listener(&it.name)))
    };
    let clients = config.client_listeners().map(bind).collect::<Result<_, _>>()?;
    let controllers = config.controller_listeners();
    if config.quorum.is_some() {
        let _inside = door.and_then(DoorRuntime::enter);
        return Ok((clients, controllers.map(bind).collect::<Result<_, _>>()?));
    }
    for controller in controllers {
        info!(address = %controller.address, "a lone node opens no controller listener");
    }
    Ok((clients, Vec::new()))
}

fn node_id(directories: &LogDirectories, config: &BrokerConfig) -> Result<i32, StartError> {
    let first = directories.all().first().ok_or(StartError::NoDirectory)?;
    match (first.meta().and_then(|meta| meta.node_id), config.node_id) {
        (Some(found), Some(asked)) if found != asked => Err(StartError::NodeId { found, asked }),
        (found, asked) => Ok(found.or(asked).unwrap_or(DEFAULT_NODE_ID)),
    }
}

/// What clients are told: the advertised addresses, with the real port where 0 was asked for.
fn endpoints(config: &BrokerConfig, listeners: &[Listener]) -> Vec<BrokerEndpoint> {
    let clients = config.advertised_listeners.iter().filter(|advertised| !advertised.controller);
    clients
        .map(|advertised| {
            let bound = listeners.iter().find(|listener| listener.name() == advertised.name);
            endpoint(advertised, bound.map(Listener::address))
        })
        .collect()
}

fn endpoint(advertised: &AdvertisedListener, bound: Option<&ListenAddress>) -> BrokerEndpoint {
    let (host, port) = match (&advertised.address, bound) {
        (ListenAddress::Tcp { host, port: 0 }, Some(ListenAddress::Tcp { port, .. })) => {
            (host.clone(), *port)
        }
        (ListenAddress::Tcp { host, port }, _) => (host.clone(), *port),
        (ListenAddress::Unix(path), _) => (path.display().to_string(), 0),
    };
    let host = if host.is_empty() { host_name() } else { host };
    BrokerEndpoint { name: advertised.name.clone(), host, port, security_protocol: advertised.protocol.id() }
}

/// This machine's name.
pub(super) fn host_name() -> String {
    let name = nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok());
    name.unwrap_or_else(|| "localhost".to_owned())
}

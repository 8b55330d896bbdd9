//! The end of a broker's start: it registers, opens its logs, starts its tasks and accepts clients.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::available_parallelism;

use arc_swap::ArcSwap;
use klamm_config::BrokerConfig;
use klamm_coordinator::Shard as GroupShard;
use klamm_coordinator::share::state::Shard as ShareShard;
use klamm_coordinator::transactions::Shard as TransactionShard;
use klamm_metadata::Image;
use klamm_metadata::rights::authorizer_of;
use klamm_net::budget::Budget;
use klamm_net::listener::{Gate, Listener};
use klamm_net::quotas::{ConnectionLimits, ConnectionQuotas};
use klamm_replication::{Partitions, SessionCache, Throttle};
use klamm_security::quotas::AddressRates;
use klamm_types::{BrokerId, TopicPartition, Uuid, random, task};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tracing::error;

use super::follow::{follow, limit_connections, warn_of_passed_over};
use super::incomplete::AbsentDirectory;
use super::metadata::{Opened, registration};
use super::{StartError, blocking};
use crate::client_quotas::ClientQuotas;
use crate::lifecycle::{self, Registration};
use crate::metrics::{RequestTimes, Subject};
use crate::node::{Failures, Node};
use crate::producer_ids::ProducerIds;
use crate::quorum::door::Door;
use crate::running_node::Serving;
use crate::share::Shares;
use crate::share::persister::Persister;
use crate::tasks::flusher::{Flusher, OnFailure};
use crate::tasks::isr::{self, AskController, IsrQueue};
use crate::tasks::marker_sender::MarkerSender;
use crate::tasks::mover::{self, Mover};
use crate::tasks::replica_directories::{self, Untold};
use crate::tasks::transaction_verifier::TransactionVerifier;
use crate::tasks::{cleaner, housekeeping, leaderless};
use crate::telemetry::Telemetry;
use crate::{connection_limits, coordinators, lifeline};

/// What a broker needs besides its metadata.
pub(super) struct Parts {
    pub(super) listeners: Vec<Listener>,
    pub(super) quorum: Option<Door>,
    pub(super) connection_limits: ConnectionLimits,
    pub(super) awaits_schemas: bool,
}

/// The broker serves when this returns.
pub(super) async fn start(opened: Opened, parts: Parts) -> Result<Serving, StartError> {
    let Parts { listeners, quorum, connection_limits, awaits_schemas } = parts;
    let threads = available_parallelism().map_or(2, usize::from);
    let registration = join(&opened).await?;
    let node = blocking(move || open_logs(opened, threads)).await?;
    let config = node.config();
    node.schemas.set_awaited(awaits_schemas);
    let limits = connection_limits::of_each(&config);
    let rates = AddressRates::of(node.image().client_quotas());
    let quotas = ConnectionQuotas::new(Arc::clone(&node.clock), connection_limits, rates);
    limit_connections(&quotas, &config);
    let budget = Budget::new(config.queued_max_request_bytes.map_or(usize::MAX / 2, |bytes| bytes as usize));
    let gate = Gate::new(Arc::clone(&node), limits, quotas.clone(), budget, Arc::clone(&node.clock));
    let mut untold = Untold::default();
    if !node.controller.is_member() {
        // Its own controller answers at once.
        untold.tell(&node).await;
    }
    let (tasks, workers) = spawn_tasks(&node, quotas, untold, registration.clone());
    if !node.controller.is_member() {
        // A partition that was found in another directory gets its leader with the image that says so.
        let told = node.image().end_offset();
        let _ = node.partitions.applied().wait_for(|applied| *applied >= told).await;
    }
    listeners.into_iter().for_each(|listener| gate.open(listener));
    if registration.is_some() {
        // The sender lives in the node.
        let _ = node.unfenced.subscribe().wait_for(|unfenced| *unfenced).await;
    }
    Ok(Serving { registration, node, gate, quorum, tasks, workers, threads })
}

/// The tasks that a stop aborts, and those that end by themselves.
fn spawn_tasks(
    node: &Arc<Node>,
    quotas: ConnectionQuotas,
    untold: Untold,
    registration: Option<Registration>,
) -> (Vec<JoinHandle<()>>, Vec<JoinHandle<()>>) {
    let mut tasks = vec![
        task::spawn(coordinators::run::<GroupShard>(Arc::clone(node))),
        task::spawn(coordinators::run::<TransactionShard>(Arc::clone(node))),
        task::spawn(coordinators::run::<ShareShard>(Arc::clone(node))),
        task::spawn(Arc::clone(&node.certificates).watch(Arc::clone(&node.clock))),
        task::spawn(node.controller.clone().remove_expired_tokens()),
        task::spawn(Arc::clone(&node.logins).keep_keys()),
    ];
    node.groups.follow(node);
    node.transactions.follow(node);
    node.share_states.follow(node);
    let mut workers = vec![
        task::spawn(follow(Arc::clone(node), quotas)),
        task::spawn(housekeeping::run(Arc::clone(node))),
        task::spawn(cleaner::run(Arc::clone(node))),
        task::spawn(mover::run(Arc::clone(node))),
        task::spawn(isr::run(Arc::clone(node))),
        task::spawn(replica_directories::run(Arc::clone(node), untold)),
    ];
    if let Some(registration) = registration {
        workers.push(task::spawn(lifecycle::run(Arc::clone(node), registration)));
        tasks.push(task::spawn(lifeline::watch(node.controller.clone(), node.id.0)));
        let calls = node.calls.controllers.clone();
        tasks.push(task::spawn(leaderless::watch(node.controller.clone(), node.config(), calls)));
    }
    (tasks, workers)
}

/// What is told of a broker.
pub(super) fn subject_of(node: &Arc<Node>) -> Subject {
    Subject {
        id: node.id.0,
        controller: node.controller.clone(),
        directories: Arc::clone(&node.directories),
        certificates: Arc::clone(&node.certificates),
        broker: Some(Arc::clone(node)),
    }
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

/// Opens the logs that the metadata has.
fn open_logs(opened: Opened, threads: usize) -> Result<Arc<Node>, StartError> {
    let image = opened.controller.image();
    let config = Arc::new(image.broker_config(&opened.config, opened.node_id));
    warn_of_passed_over(&opened.config, &config);
    let partitions = Partitions::open(
        BrokerId(opened.node_id),
        Arc::clone(&opened.directories),
        Arc::clone(&opened.clock),
        Arc::clone(&image),
        Arc::clone(&config),
        threads,
    )?;
    report_absent_directories(&opened, &image, &partitions);
    assemble(opened, config, Arc::new(partitions))
}

/// Names the directories that the metadata has offline partitions in, and that this node was not started with.
fn report_absent_directories(opened: &Opened, image: &Image, partitions: &Partitions) {
    let mut absent: BTreeMap<Uuid, Vec<TopicPartition>> = BTreeMap::new();
    let present = opened.directories.log_dir_ids();
    for topic in image.topics().iter() {
        let Some(here) = partitions.topic_by_id(topic.id) else { continue };
        for (index, registered) in topic.partitions.iter().filter(|(index, _)| here.is_offline(**index)) {
            let directory = registered.directory_of(opened.node_id);
            if !directory.is_reserved() && !present.contains(&directory) {
                absent.entry(directory).or_default().push(TopicPartition::new(topic.name.clone(), *index));
            }
        }
    }
    for (id, partitions) in absent {
        error!(
            "{}. They stay offline until the node is started with that directory: mount its disk, and name it with -d \
            or in log.dirs. If it is lost for good, delete their topics ('klamm topics delete')",
            AbsentDirectory { id, partitions }
        );
    }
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

//! Opens the logs and wires the parts of a broker together.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use klamm_metadata::Image;
use klamm_metadata::authorization::authorizer_of;
use klamm_replication::{Partitions, SessionCache, Throttle};
use klamm_types::{BrokerId, TopicPartition, Uuid, random};
use tokio::sync::watch;
use tracing::error;

use super::absent_directory::AbsentDirectory;
use super::metadata_publisher::warn_of_ignored_settings;
use super::{BrokerError, BrokerOptions};
use crate::access::client_quotas::ClientQuotas;
use crate::access::connection_limits;
use crate::broker::Broker;
use crate::core::remote::RemoteLogs;
use crate::core::{CommandStart, Core, Failures};
use crate::groups::GroupCoordinator;
use crate::request::request_times::RequestTimes;
use crate::request::turns::Turns;
use crate::schema_check::SchemaCheck;
use crate::share::{Persister, ShareCoordinator, SharePartitionManager};
use crate::tasks::flusher::{Flusher, OnFailure};
use crate::tasks::isr::{AlterPartitionSender, IsrQueue};
use crate::telemetry::Telemetry;
use crate::transactions::verifier::TransactionVerifier;
use crate::transactions::{TransactionCoordinator, TransactionServices};

/// Opens the logs that the metadata assigns to this broker, on up to `threads` threads. Blocks.
pub(super) fn open_core(options: &BrokerOptions, threads: usize) -> Result<Arc<Core>, BrokerError> {
    let BrokerOptions { node_id, controller, directories, clock, .. } = options;
    let id = BrokerId(*node_id);
    let image = controller.image();
    let config = Arc::new(image.broker_config(&options.config, id.0));
    warn_of_ignored_settings(&options.config, &config);
    let partitions = Arc::new(Partitions::open(
        id,
        Arc::clone(directories),
        Arc::clone(clock),
        Arc::clone(&image),
        Arc::clone(&config),
        options.opening,
        threads,
    )?);
    report_absent_directories(options, &image, &partitions);
    let metadata_dir = config.metadata_log_dir.clone();
    Ok(Arc::new(Core {
        id,
        cluster_id: options.cluster_id.clone(),
        clock: Arc::clone(clock),
        controller: controller.clone(),
        out_of_space: Default::default(),
        waiting_cleanings: Default::default(),
        retention_warnings: Default::default(),
        failures: Failures::new(
            Arc::clone(&partitions),
            Arc::clone(directories),
            controller.clone(),
            metadata_dir,
        ),
        remote: RemoteLogs::new(
            options.tier_url.as_deref(),
            config.tier.url.is_none() && !config.is_command(),
            config.memory,
            Arc::clone(clock),
        ),
        has_only_readers: config.is_of_reader().into(),
        command_start: config.is_command().then(|| CommandStart { image, config: Arc::clone(&config) }),
        partitions,
        directories: Arc::clone(directories),
        inter_broker_options: options.calls.brokers.clone(),
        config: ArcSwap::new(config),
        reconfigured: watch::Sender::new(()),
        stopping: watch::Sender::new(false),
    }))
}

/// Logs the directories that hold offline partitions according to the metadata, but that this node was not started
/// with.
fn report_absent_directories(options: &BrokerOptions, image: &Image, partitions: &Partitions) {
    let mut absent: BTreeMap<Uuid, Vec<TopicPartition>> = BTreeMap::new();
    let present = options.directories.log_dir_ids();
    for topic in image.topics().iter() {
        let Some(here) = partitions.topic_by_id(topic.id) else { continue };
        for (index, registered) in topic.partitions.iter().filter(|(index, _)| here.is_offline(**index)) {
            let directory = registered.directory_of(options.node_id);
            if !directory.is_reserved() && !present.contains(&directory) {
                absent.entry(directory).or_default().push(TopicPartition::new(topic.name.clone(), *index));
            }
        }
    }
    for (id, partitions) in absent {
        let from_tier = match partitions.iter().any(|it| image.is_tiered(it.topic.as_str())) {
            true => ", or lets a tiered partition continue after its records in the tier",
            false => "",
        };
        error!(
            "{}. They stay offline until another replica leads, or the node is started with that directory: mount its disk, and \
            name it with -d or in log.dirs. If the disk is lost and no leader is elected, \
            'klamm cluster elect-leaders --unclean TOPIC -b HOST:PORT' elects the most complete replica{from_tier}. Only if all \
            replicas of a partition that is not tiered are permanently lost, delete its topic once its other partitions are \
            saved ('klamm backup'), and restore it",
            AbsentDirectory { id, partitions }
        );
    }
}

pub(super) fn start_flusher(core: &Core) -> Result<Flusher, BrokerError> {
    let failures = core.failures.clone();
    let on_failure: Arc<OnFailure> = Arc::new(move || failures.check());
    Flusher::start(core.partitions.context(), &core.directories, &on_failure, core.config().is_command())
        .map_err(|error| BrokerError::Internal(format!("cannot start a thread to flush logs: {error}")))
}

pub(super) fn assemble(core: Arc<Core>, options: &BrokerOptions) -> Arc<Broker> {
    let config = core.config();
    let image = core.image();
    let share_states = ShareCoordinator::new(&core, Arc::new(()));
    let persister = Persister::new(&share_states);
    let groups = GroupCoordinator::new(&core, Arc::clone(&persister));
    let transactions = TransactionCoordinator::new(&core, TransactionServices::new(Arc::clone(&groups)));
    let schemas = SchemaCheck::default();
    schemas.set_awaited(options.awaits_schemas);
    Arc::new(Broker {
        groups,
        streams_topics: Arc::default(),
        verifier: TransactionVerifier::new(&transactions),
        transactions,
        share_states,
        shares: SharePartitionManager::new(&core, persister),
        sessions: SessionCache::new(
            config.fetch_session_slots_max,
            config.memory.fetch_session_bytes(),
            random::seed(),
        ),
        leader_throttle: Throttle::new(config.quota_windows.replication),
        isr: Arc::new(IsrQueue::new(Box::new(AlterPartitionSender(core.controller.clone())))),
        mover: Arc::default(),
        leaders: Arc::default(),
        schemas,
        certificates: Arc::clone(&options.certificates),
        authenticator: Arc::clone(&options.authenticator),
        authorizer: config.authorizer.as_ref().map(authorizer_of),
        quotas: ClientQuotas::new(
            Arc::clone(&core.clock),
            config.quota_windows.clients,
            image.client_quotas(),
        ),
        pools: connection_limits::pools(&config),
        connection_counts: Arc::default(),
        request_times: config.metrics_listener.is_some().then(|| RequestTimes::new(Arc::clone(&core.clock))),
        telemetry: Telemetry::within(config.memory),
        turns: Turns::within(config.memory),
        core,
    })
}

//! The end of a broker's start: it registers, opens its logs, accepts clients and waits until it is unfenced.

use std::sync::Arc;

use klamm_metadata::Image;
use klamm_net::listener::Listener;
use klamm_net::quotas::ConnectionLimits;
use klamm_server::{BrokerOptions, Opening, RunningBroker, crash_detector, leaderless, observer};
use klamm_storage::{Checkpoint, LogDirectories, OffsetCheckpoints};
use tokio::sync::watch;

use super::lost_replicas::LostReplicas;
use super::metadata::{Opened, registration};
use crate::error::StartError;
use crate::lifecycle::{self, Registration};

/// What a broker needs besides its metadata.
pub(super) struct Parts {
    pub(super) listeners: Vec<Listener>,
    pub(super) connection_limits: ConnectionLimits,
    pub(super) awaits_schemas: bool,
    pub(super) opening: Opening,
}

/// The broker serves clients when this returns. It has no registration if it accepts no other nodes.
pub(super) async fn start(
    opened: Opened,
    parts: Parts,
) -> Result<(RunningBroker, Option<Registration>), StartError> {
    let Parts { listeners, connection_limits, awaits_schemas, opening } = parts;
    write_first_checkpoints(&opened.directories);
    let registration = register(&opened).await?;
    if let Some(backup) = &opened.backup {
        backup.keep_source_defaults(&opened.controller).await?;
    }
    let Opened {
        node_id,
        cluster_id,
        config,
        directories,
        controller,
        authenticator,
        clock,
        certificates,
        calls,
        is_alone,
        producer_ids,
        ..
    } = opened;
    directories.follow_hold(controller.image().promises().hold());
    directories.cordon(controller.broker_config().cordoned_log_dirs());
    controller.note_cordoned_directories(directories.cordoned_ids());
    let tier_url = super::tier::note(&config, &directories, &controller.image())?;
    let controller_options = calls.controllers.clone();
    let mut broker = open_logs(BrokerOptions {
        node_id,
        cluster_id,
        config,
        clock,
        controller,
        directories,
        certificates,
        calls,
        authenticator,
        connection_limits,
        awaits_schemas,
        tier_url,
        producer_ids,
        opening,
        listeners,
    })
    .await?;
    if let Some(registration) = &registration {
        let core = Arc::clone(broker.core());
        let (unfenced, mut is_unfenced) = watch::channel(is_alone);
        broker.spawn(crash_detector::watch(core.controller.clone(), node_id));
        broker.spawn(leaderless::watch(core.controller.clone(), core.config(), controller_options));
        broker.spawn(observer::watch(
            core.controller.clone(),
            core.config(),
            node_id,
            Arc::clone(&core.clock),
        ));
        let clock = Arc::clone(&core.clock);
        broker.spawn(lifecycle::register_controller(core.controller.clone(), registration.clone(), clock));
        broker.spawn_worker(lifecycle::run(core, registration.clone(), unfenced));
        let waited = is_unfenced.wait_for(|is_unfenced| *is_unfenced).await;
        waited.map_err(|_| StartError::Internal("the heartbeat task has stopped".to_owned()))?;
        // The heartbeat's response can overtake the metadata, and until then Metadata would not list this broker.
        let is_listed = |image: &Arc<Image>| is_alone || image.broker(node_id).is_some_and(|it| !it.fenced);
        let listed = broker.core().controller.changes().wait_for(is_listed).await.map(drop);
        listed.map_err(|_| StartError::Internal("the controller thread has stopped".to_owned()))?;
    }
    Ok((broker, registration))
}

async fn open_logs(options: BrokerOptions) -> Result<RunningBroker, StartError> {
    let controller = options.controller.clone();
    let clock = Arc::clone(&options.clock);
    let session = lifecycle::keep_session(&controller, options.node_id, &*clock);
    tokio::select! {
        started = RunningBroker::start(options) => Ok(started?),
        never = session, if controller.is_member() => match never {},
    }
}

/// Gives each new log directory a checkpoint before it gets a partition; see [`OffsetCheckpoints::are_missing`]. The metadata log must exist,
/// because a checkpoint without it counts as its loss.
fn write_first_checkpoints(directories: &LogDirectories) {
    for directory in directories.log_dirs() {
        if OffsetCheckpoints::are_missing(&*directory.context().disk, directory.path()).unwrap_or(false) {
            let mut kinds = vec![Checkpoint::HighWatermark];
            if !directory.context().disk.flushes_early() {
                // Recovery snapshots count only beside this one.
                kinds.push(Checkpoint::RecoveryPoint);
            }
            // An I/O error takes the directory offline.
            let _ = directory.write_checkpoints_of(&kinds, &[]);
        }
    }
}

/// A broker of a cluster waits until its registration is committed: only then does the image say which logs are its own.
async fn register(opened: &Opened) -> Result<Option<Registration>, StartError> {
    if opened.is_alone {
        return Ok(opened.config.quorum.is_some().then(|| registration(opened)));
    }
    let mut registration = registration(opened);
    let lost = LostReplicas::find(&opened.directories);
    if !lost.is_empty() {
        // As after a crash, the controller then prefers the other eligible replicas.
        registration.previous_broker_epoch = -1;
    }
    let Opened { controller, config, clock, calls, .. } = opened;
    let registered = tokio::select! {
        registered = lifecycle::register(controller, &registration, config, &**clock) => registered,
        () = leaderless::watch(controller.clone(), Arc::clone(config), calls.controllers.clone()) => {
            return Err(StartError::Internal("the controller thread has stopped".to_owned()));
        }
    };
    if let Err(error @ StartError::NoLeader(_)) = registered {
        let way_out = leaderless::probe(controller, config, &calls.controllers).await.advice(config);
        return Err(StartError::WithWayOut { error: Box::new(error), way_out: way_out.unwrap_or_default() });
    }
    registered?;
    lost.check(&controller.image(), opened.node_id)?;
    Ok(Some(registration))
}

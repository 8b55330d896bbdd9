//! The lifecycle of a broker in a cluster, like Kafka's `BrokerLifecycleManager`. The broker registers with the active
//! controller and sends it heartbeats. The controller unfences it once it has applied the metadata up to its own
//! registration. In a controlled shutdown its leaderships move to other brokers before it stops. A standalone node does
//! none of this until another node joins it: its controller registers its broker directly.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use klamm_config::BrokerConfig;
use klamm_controller::{Controller, broker_features, registered_features};
use klamm_metadata::record::{LEVEL_CONTROLLER_REGISTRATION, LEVEL_CORDONED_DIRECTORIES, LEVEL_DIRECTORIES};
use klamm_metadata::{BrokerEndpoint, Image, METADATA_VERSION, Promises};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::broker_heartbeat_request::BrokerHeartbeatRequest;
use klamm_protocol::messages::broker_registration_request::{BrokerRegistrationRequest, Feature, Listener};
use klamm_protocol::messages::controller_registration_request::{
    ControllerRegistrationRequest, Feature as ControllerFeature, Listener as ControllerListener,
};
use klamm_server::Core;
use klamm_types::{Clock, Collect as _, Uuid, duration_of_ms};
use tokio::sync::watch;
use tracing::{error, info, warn};

use crate::error::StartError;

/// The backoff after a retriable registration error.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
const CONTROLLER_RETRY_BACKOFF: Duration = Duration::from_millis(500);
/// The heartbeat interval while the broker is fenced or shutting down.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(50);
const CONTROLLED_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a stopping broker waits for one heartbeat response: the last node to stop finds no controller.
const SHUTDOWN_HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub(crate) struct Registration {
    pub node_id: i32,
    pub cluster_id: String,
    pub incarnation_id: Uuid,
    pub endpoints: Vec<BrokerEndpoint>,
    /// Empty unless the node is a controller.
    pub controller_endpoints: Vec<BrokerEndpoint>,
    pub rack: Option<String>,
    /// See [`klamm_metadata::configured_features`].
    pub configured: Vec<(String, i16)>,
    /// Whether this node's directory disables the built-in retention; `None` if it says nothing of that.
    pub keeps: Option<bool>,
    pub promises: Promises,
    pub log_dir_ids: Vec<Uuid>,
    /// The broker epoch of the last clean shutdown; -1 after an unclean one.
    pub previous_broker_epoch: i64,
}

impl Registration {
    fn of_broker(&self) -> BrokerRegistrationRequest {
        let listener = |endpoint: &BrokerEndpoint| Listener {
            name: endpoint.name.as_str().into(),
            host: endpoint.host.as_str().into(),
            port: endpoint.port,
            security_protocol: endpoint.security_protocol,
            ..Listener::default()
        };
        let feature = |(name, min, max): (&str, i16, i16)| Feature {
            name: name.into(),
            min_supported_version: min,
            max_supported_version: max,
            ..Feature::default()
        };
        BrokerRegistrationRequest {
            broker_id: self.node_id,
            cluster_id: self.cluster_id.as_str().into(),
            incarnation_id: self.incarnation_id,
            listeners: self.endpoints.iter().map(listener).collect(),
            features: broker_features(&self.configured, &self.promises).map(feature).collect(),
            rack: self.rack.as_deref().map(Into::into),
            log_dirs: self.log_dir_ids.clone(),
            previous_broker_epoch: self.previous_broker_epoch,
            ..BrokerRegistrationRequest::default()
        }
    }

    fn of_controller(&self) -> ControllerRegistrationRequest {
        let feature = |(name, min, max): (&'static str, i16, i16)| ControllerFeature {
            name: name.into(),
            min_supported_version: min,
            max_supported_version: max,
            ..ControllerFeature::default()
        };
        let listener = |endpoint: &BrokerEndpoint| ControllerListener {
            name: endpoint.name.as_str().into(),
            host: endpoint.host.as_str().into(),
            port: endpoint.port,
            security_protocol: endpoint.security_protocol,
            ..ControllerListener::default()
        };
        ControllerRegistrationRequest {
            controller_id: self.node_id,
            incarnation_id: self.incarnation_id,
            listeners: self.controller_endpoints.iter().map(listener).collect(),
            features: registered_features().map(feature).collect(),
            ..ControllerRegistrationRequest::default()
        }
    }
}

/// Registers, and waits until the local image has the registration. Retries for
/// `initial.broker.registration.timeout.ms` while no controller responds or the previous incarnation's session is still
/// active.
pub(crate) async fn register(
    controller: &Controller,
    registration: &Registration,
    config: &BrokerConfig,
    clock: &dyn Clock,
) -> Result<i64, StartError> {
    let time_limit = duration_of_ms(config.cluster.registration_timeout_ms);
    let deadline = clock.elapsed() + time_limit;
    let mut last = None;
    loop {
        let response = tokio::select! {
            response = controller.register_own_broker(registration.of_broker()) => response,
            () = clock.wait_until(deadline) => {
                return Err(timeout_error(last.unwrap_or(ErrorCode::NotController), time_limit));
            }
        };
        let code = ErrorCode::from_wire(response.error_code);
        match code {
            ErrorCode::None => {
                let mut changes = controller.changes();
                // The sender lives as long as the controller.
                let _ = changes
                    .wait_for(|image| {
                        image
                            .broker(registration.node_id)
                            .is_some_and(|broker| broker.epoch >= response.broker_epoch)
                    })
                    .await;
                info!(epoch = response.broker_epoch, "broker registered");
                return Ok(response.broker_epoch);
            }
            ErrorCode::NotController
            | ErrorCode::DuplicateBrokerRegistration
            | ErrorCode::RequestTimedOut => {
                let is_new = last.replace(code) != Some(code);
                if is_new && !has_no_leader(code) {
                    warn!(
                        "the controller still has the previous session of this broker; waiting until it ends"
                    );
                }
            }
            code => return Err(StartError::Registration(code)),
        }
        if clock.elapsed() >= deadline {
            return Err(timeout_error(code, time_limit));
        }
        clock.wait(RETRY_BACKOFF).await;
    }
}

fn timeout_error(code: ErrorCode, time_limit: Duration) -> StartError {
    if has_no_leader(code) { StartError::NoLeader(time_limit) } else { StartError::Registration(code) }
}

/// Whether no active controller responded. [`klamm_server::leaderless`] logs that.
fn has_no_leader(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::NotController | ErrorCode::RequestTimedOut)
}

/// Registers this node's controller, if it has one. That has to wait for a `metadata.version` with controller
/// registrations, and without it no feature can be changed.
pub(crate) async fn register_controller(
    controller: Controller,
    registration: Registration,
    clock: Arc<dyn Clock>,
) {
    if registration.controller_endpoints.is_empty() {
        return;
    }
    controller.membership().await;
    let is_supported = |image: &Arc<Image>| image.feature(METADATA_VERSION) >= LEVEL_CONTROLLER_REGISTRATION;
    // The sender lives as long as the controller.
    let _ = controller.changes().wait_for(is_supported).await;
    loop {
        match ErrorCode::from_wire(
            controller.register_controller(registration.of_controller()).await.error_code,
        ) {
            ErrorCode::None => return,
            code if has_no_leader(code) => {}
            code => warn!(code = code.name(), "this node is not registered as a controller yet; retrying"),
        }
        clock.wait(CONTROLLER_RETRY_BACKOFF).await;
    }
}

/// Keeps the session of a broker that is opening its logs, so that elections wait for it. The broker stays fenced.
pub(crate) async fn keep_session(controller: &Controller, broker_id: i32, clock: &dyn Clock) -> Infallible {
    let interval = duration_of_ms(controller.broker_config().cluster.heartbeat_interval_ms);
    loop {
        clock.wait(interval).await;
        // Without `want_fence`, because the request may arrive after the one that unfences the broker.
        let request = BrokerHeartbeatRequest {
            broker_id,
            broker_epoch: controller.broker_epoch(),
            current_metadata_offset: -1,
            ..BrokerHeartbeatRequest::default()
        };
        // The regular heartbeats report any lasting error.
        controller.heartbeat(request).await;
    }
}

/// Sends heartbeats until the broker stops, or another process takes its id.
pub(crate) async fn run(core: Arc<Core>, registration: Registration, unfenced: watch::Sender<bool>) {
    tokio::select! {
        () = send_heartbeats(&core, registration, &unfenced) => {}
        () = core.stopping() => {}
    }
}

async fn send_heartbeats(core: &Core, mut registration: Registration, unfenced: &watch::Sender<bool>) {
    core.controller.membership().await;
    let mut failed_directories = core.failures.subscribe_count();
    let mut leader = core.controller.leader();
    let mut applied = core.partitions.applied();
    loop {
        failed_directories.mark_unchanged();
        leader.mark_unchanged();
        let request = heartbeat(core, &registration, false);
        let reported = request.cordoned_log_dirs.clone();
        let response = core.controller.heartbeat(request).await;
        match ErrorCode::from_wire(response.error_code) {
            ErrorCode::None => {
                let opens = !response.is_fenced;
                if unfenced.send_replace(opens) != opens {
                    let state = if opens { "unfenced" } else { "fenced" };
                    info!("the controller has {state} this broker");
                }
            }
            // The image shows why, now or soon.
            ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered => {}
            code => warn!(code = code.name(), "the controller rejected this broker's heartbeat"),
        }
        let image = core.image();
        let promises = image.promises().merged(registration.promises.features());
        registration.promises = promises.with_own(core.id.0, registration.keeps, core.directories.hold());
        match registration_state(&image, &registration, core.controller.broker_epoch()) {
            RegistrationState::Registered => {}
            RegistrationState::Outdated => {
                registration.previous_broker_epoch = core.controller.broker_epoch();
                if let Err(error) =
                    register(&core.controller, &registration, &core.config(), &*core.clock).await
                {
                    warn!(%error, "this broker cannot renew its registration");
                }
            }
            RegistrationState::Replaced => {
                return error!(
                    "another process has registered as broker {}, and the cluster no longer accepts this one. Stop it, \
                    and give each node its own id (--node, node.id)",
                    core.id
                );
            }
        }
        let interval_ms = u64::try_from(core.config().cluster.heartbeat_interval_ms).unwrap_or(1);
        let is_open = *unfenced.borrow();
        let pause = if is_open { Duration::from_millis(interval_ms) } else { CATCH_UP_INTERVAL };
        tokio::select! {
            () = core.clock.wait(pause) => {}
            // Report a failed directory immediately, so that its leaderships move.
            Ok(()) = failed_directories.changed() => {}
            // A new controller detects a crash of this broker quickly only if it has had a heartbeat from it.
            Ok(()) = leader.changed() => {}
            true = async { applied.wait_for(|_| cordoned(core) != reported).await.is_ok() } => {}
        }
    }
}

/// How the metadata sees this process.
enum RegistrationState {
    Registered,
    /// It was unregistered, the response to its last registration was lost, the cluster's promises have changed, or
    /// `metadata.version` has risen to a level that has its log directories.
    Outdated,
    /// A later incarnation has its id. Registering again would shut that one out in turn.
    Replaced,
}

fn registration_state(image: &Image, registration: &Registration, epoch: i64) -> RegistrationState {
    match image.broker(registration.node_id) {
        Some(broker) if broker.epoch > epoch => {
            if broker.incarnation_id == registration.incarnation_id {
                RegistrationState::Outdated
            } else {
                RegistrationState::Replaced
            }
        }
        Some(broker) if image.promises_of([broker.id]) != registration.promises => {
            RegistrationState::Outdated
        }
        Some(broker) if !broker.log_dirs.is_empty() => RegistrationState::Registered,
        Some(_) if image.feature(METADATA_VERSION) < LEVEL_DIRECTORIES => RegistrationState::Registered,
        _ => RegistrationState::Outdated,
    }
}

/// The cordoned directories; `None` below the `metadata.version` that has them.
fn cordoned(core: &Core) -> Option<Vec<Uuid>> {
    let is_supported = core.image().feature(METADATA_VERSION) >= LEVEL_CORDONED_DIRECTORIES;
    is_supported.then(|| core.directories.cordoned_ids())
}

fn heartbeat(core: &Core, registration: &Registration, want_shut_down: bool) -> BrokerHeartbeatRequest {
    let online = core.directories.all().iter().filter(|directory| directory.health().failure().is_none());
    let online: BTreeSet<Uuid> = online.filter_map(|directory| directory.id()).collect_set();
    let offline = registration.log_dir_ids.iter().filter(|id| !online.contains(id)).copied();
    BrokerHeartbeatRequest {
        broker_id: core.id.0,
        broker_epoch: core.controller.broker_epoch(),
        // The offset that has been applied to the logs, not merely fetched.
        current_metadata_offset: core.partitions.applied().borrow().0 - 1,
        want_shut_down,
        offline_log_dirs: offline.collect(),
        cordoned_log_dirs: cordoned(core),
        ..BrokerHeartbeatRequest::default()
    }
}

/// Returns when the controller has moved the leaderships and allows the shutdown, or on a timeout.
pub(crate) async fn controlled_shutdown(core: &Core, registration: &Registration) {
    let deadline = core.clock.elapsed() + CONTROLLED_SHUTDOWN_TIMEOUT;
    while core.clock.elapsed() < deadline {
        let pending = core.controller.heartbeat(heartbeat(core, registration, true));
        let response = tokio::select! {
            response = pending => response,
            () = core.clock.wait(SHUTDOWN_HEARTBEAT_TIMEOUT) => break,
        };
        if response.should_shut_down || response.error_code != 0 {
            return;
        }
        core.clock.wait(CATCH_UP_INTERVAL).await;
    }
    warn!("controlled shutdown timed out: the controller did not move all leaderships to other brokers");
}

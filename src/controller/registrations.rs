//! BrokerRegistration, ControllerRegistration, UnregisterBroker and UnregisterController.
//!
//! A new broker incarnation starts fenced, and its epoch is the offset of its registration record. It is rejected while
//! the previous incarnation may still be alive. Unless the epoch from its `.kafka_cleanshutdown` proves a clean
//! shutdown, it is removed from every ISR and ELR.

use std::collections::BTreeSet;

use klamm_metadata::record::{
    LEVEL_CONTROLLER_REGISTRATION, LEVEL_DIRECTORIES, LEVEL_ELIGIBLE_REPLICAS, LEVEL_UNREGISTER_CONTROLLER,
};
use klamm_metadata::{METADATA_VERSION, MetadataRecord, Promises, is_promise};
use klamm_protocol::messages::broker_registration_request::{BrokerRegistrationRequest, Feature};
use klamm_protocol::messages::broker_registration_response::BrokerRegistrationResponse;
use klamm_protocol::messages::controller_registration_request::ControllerRegistrationRequest;
use klamm_protocol::messages::controller_registration_response::ControllerRegistrationResponse;
use klamm_protocol::messages::register_broker_record::{BrokerEndpoint, BrokerFeature, RegisterBrokerRecord};
use klamm_protocol::messages::register_controller_record::{
    ControllerEndpoint, ControllerFeature, RegisterControllerRecord,
};
use klamm_protocol::messages::unregister_broker_record::UnregisterBrokerRecord;
use klamm_protocol::messages::unregister_broker_request::UnregisterBrokerRequest;
use klamm_protocol::messages::unregister_broker_response::UnregisterBrokerResponse;
use klamm_protocol::messages::unregister_controller_record::UnregisterControllerRecord;
use klamm_protocol::messages::unregister_controller_request::UnregisterControllerRequest;
use klamm_protocol::messages::unregister_controller_response::UnregisterControllerResponse;
use klamm_protocol::{ApiError, ErrorCode};

use super::decision::{Context, Decision, DecisionResponse, decision_response};
use super::default_replicas::{drop_replicas_of, grow_internal_topics};
use super::elections::{handle_unclean_shutdown, leave, leave_where};
use super::mirror::check_node;

/// PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL.
const SECURITY_PROTOCOLS: std::ops::RangeInclusive<i16> = 0..=3;

/// The most listeners, features or directories of one broker.
const ITEMS_MAX: usize = 1_000;
/// The longest name, host or socket path.
const NAME_BYTES_MAX: usize = 4_096;

pub(super) fn register_broker(
    context: &mut Context<'_>,
    request: &BrokerRegistrationRequest,
) -> Decision<BrokerRegistrationResponse> {
    let mut response = BrokerRegistrationResponse::default();
    let records = match register(context, request) {
        Ok((records, epoch)) => {
            response.broker_epoch = epoch;
            records
        }
        Err(rejection) => {
            response.reject(&rejection);
            Vec::new()
        }
    };
    Decision { records, response }
}

fn register(
    context: &mut Context<'_>,
    request: &BrokerRegistrationRequest,
) -> Result<(Vec<MetadataRecord>, i64), ApiError> {
    let id = request.broker_id;
    check(context, request)?;
    let existing = context.image().broker(id).cloned();
    let is_same = existing.as_ref().is_some_and(|it| it.incarnation_id == request.incarnation_id);
    let mut record = record_of(context, request);
    let mut records = Vec::new();
    if let (Some(existing), true) = (&existing, is_same) {
        // The same incarnation is retrying or updating its registration, so it keeps its epoch and state.
        record.broker_epoch = existing.epoch;
        record.fenced = existing.fenced;
        record.in_controlled_shutdown = existing.in_controlled_shutdown;
    } else {
        let was_clean = existing.as_ref().is_some_and(|it| it.epoch == request.previous_broker_epoch);
        let tracks = context.image().feature(METADATA_VERSION) >= LEVEL_ELIGIBLE_REPLICAS;
        let end = if tracks && !was_clean { handle_unclean_shutdown } else { leave };
        records = end(context.cluster(), id);
        record.broker_epoch = context.next_offset + records.len() as i64;
    }
    let epoch = record.broker_epoch;
    records.push(record.into());
    let is_joining = !context.image().tells_settings(id);
    context.apply(&records)?;
    if is_joining {
        records.append(&mut grow_internal_topics(context, id));
    }
    if is_same {
        context.sessions.touch(id, -1, context.elapsed_ms);
    } else {
        context.sessions.begin(id, context.elapsed_ms);
    }
    Ok((records, epoch))
}

fn check(context: &Context<'_>, request: &BrokerRegistrationRequest) -> Result<(), ApiError> {
    let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidRegistration, message));
    if *request.cluster_id != *context.cluster_id {
        return Err(ApiError::new(
            ErrorCode::InconsistentClusterId,
            format!("Expected cluster id {}, but got {}.", context.cluster_id, request.cluster_id.as_str()),
        ));
    }
    if request.is_migrating_zk_broker {
        return invalid("ZooKeeper migration is not supported.".to_owned());
    }
    if let Some(other) =
        request.listeners.iter().find(|it| !SECURITY_PROTOCOLS.contains(&it.security_protocol))
    {
        return invalid(format!("Unknown security protocol {}.", other.security_protocol));
    }
    check_size(request)?;
    check_node(context.image(), request.features.iter().map(|it| it.name.as_str()))?;
    check_duplicate_registration(context, request)?;
    check_directories(context, request)?;
    check_features(context, &request.features)
}

/// Limits the size of a registration, which stays in the metadata as long as the broker does.
fn check_size(request: &BrokerRegistrationRequest) -> Result<(), ApiError> {
    let sizes = [request.listeners.len(), request.features.len(), request.log_dirs.len()];
    if let Some(size) = sizes.into_iter().find(|size| *size > ITEMS_MAX) {
        let message = format!(
            "The registration has {size} listeners, features or directories; the limit is {ITEMS_MAX}."
        );
        return Err(ApiError::new(ErrorCode::InvalidRegistration, message));
    }
    let names = request.listeners.iter().flat_map(|listener| [&listener.name, &listener.host]);
    let names = names.chain(request.features.iter().map(|feature| &feature.name)).chain(&request.rack);
    match names.map(|name| name.len()).find(|len| *len > NAME_BYTES_MAX) {
        None => Ok(()),
        Some(len) => {
            let message = format!("A name is {len} bytes long; the limit is {NAME_BYTES_MAX}.");
            Err(ApiError::new(ErrorCode::InvalidRegistration, message))
        }
    }
}

/// Prevents two live processes from having the same broker id.
fn check_duplicate_registration(
    context: &Context<'_>,
    request: &BrokerRegistrationRequest,
) -> Result<(), ApiError> {
    let id = request.broker_id;
    let Some(existing) = context.image().broker(id) else { return Ok(()) };
    let is_other = existing.incarnation_id != request.incarnation_id;
    let may_live = context.sessions.is_alive(id, context.elapsed_ms);
    if is_other && may_live && !existing.in_controlled_shutdown && !existing.fenced {
        return Err(ApiError::new(
            ErrorCode::DuplicateBrokerRegistration,
            format!(
                "Broker {id} is registered and alive. After a restart, its old session ends soon; try again."
            ),
        ));
    }
    Ok(())
}

fn check_directories(context: &Context<'_>, request: &BrokerRegistrationRequest) -> Result<(), ApiError> {
    let id = request.broker_id;
    let image = context.image();
    if image.feature(METADATA_VERSION) < LEVEL_DIRECTORIES {
        return Ok(());
    }
    let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidRegistration, message));
    if request.log_dirs.is_empty() {
        return invalid("The registration has no log directory.".to_owned());
    }
    let mut seen = BTreeSet::new();
    for directory in &request.log_dirs {
        if directory.is_reserved() || !seen.insert(directory) {
            return invalid(format!("Directory id {directory} is reserved or duplicated."));
        }
        let mut others = image.brokers().values().filter(|broker| broker.id != id);
        if let Some(other) = others.find(|broker| broker.log_dirs.contains(directory)) {
            return invalid(format!("Log directory {directory} belongs to broker {}.", other.id));
        }
    }
    Ok(())
}

/// A broker must support all finalized feature levels.
fn check_features(context: &Context<'_>, features: &[Feature]) -> Result<(), ApiError> {
    for (name, level) in context.image().features() {
        let range = features.iter().find(|feature| *feature.name == **name);
        let range =
            range.map_or(0..=0, |feature| feature.min_supported_version..=feature.max_supported_version);
        if !range.contains(level) {
            let message = format!("The cluster is at {name} {level}; the broker supports {range:?}.");
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
        }
    }
    Ok(())
}

fn record_of(context: &Context<'_>, request: &BrokerRegistrationRequest) -> RegisterBrokerRecord {
    let known = context.image().broker(request.broker_id);
    // The active controller's image must not have more than the log, from which the other nodes build theirs.
    let has_directories = context.image().feature(METADATA_VERSION) >= LEVEL_DIRECTORIES;
    // The registration that this one replaces may be the only one with a promise.
    let requested = request.features.iter().map(|it| (it.name.as_str(), it.max_supported_version));
    let promises = context.image().promises_to_register().merged(requested);
    let others = request.features.iter().filter(|it| !is_promise(&it.name));
    let features = others.map(|it| (it.name.as_str(), it.min_supported_version, it.max_supported_version));
    RegisterBrokerRecord {
        broker_id: request.broker_id,
        incarnation_id: request.incarnation_id,
        end_points: request
            .listeners
            .iter()
            .map(|listener| BrokerEndpoint {
                name: listener.name.clone(),
                host: listener.host.clone(),
                port: listener.port,
                security_protocol: listener.security_protocol,
                ..BrokerEndpoint::default()
            })
            .collect(),
        features: features
            .chain(promises.features().map(|(name, level)| (name, 0, level)))
            .map(|(name, min_supported_version, max_supported_version)| BrokerFeature {
                name: name.into(),
                min_supported_version,
                max_supported_version,
                ..BrokerFeature::default()
            })
            .collect(),
        rack: request.rack.clone(),
        fenced: true,
        log_dirs: if has_directories { request.log_dirs.clone() } else { Vec::new() },
        cordoned_log_dirs: known.and_then(|broker| broker.cordoned_log_dirs.clone()),
        ..RegisterBrokerRecord::default()
    }
}

pub(super) fn register_controller(
    context: &mut Context<'_>,
    request: &ControllerRegistrationRequest,
) -> Decision<ControllerRegistrationResponse> {
    let mut response = ControllerRegistrationResponse::default();
    if context.image().feature(METADATA_VERSION) < LEVEL_CONTROLLER_REGISTRATION {
        response.reject(&ApiError::new(
            ErrorCode::UnsupportedVersion,
            "This metadata.version does not register controllers.",
        ));
        return Decision { records: Vec::new(), response };
    }
    let record = RegisterControllerRecord {
        controller_id: request.controller_id,
        incarnation_id: request.incarnation_id,
        zk_migration_ready: request.zk_migration_ready,
        end_points: request
            .listeners
            .iter()
            .map(|listener| ControllerEndpoint {
                name: listener.name.clone(),
                host: listener.host.clone(),
                port: listener.port,
                security_protocol: listener.security_protocol,
                ..ControllerEndpoint::default()
            })
            .collect(),
        features: request
            .features
            .iter()
            .map(|feature| ControllerFeature {
                name: feature.name.clone(),
                min_supported_version: feature.min_supported_version,
                max_supported_version: feature.max_supported_version,
                ..ControllerFeature::default()
            })
            .collect(),
        ..RegisterControllerRecord::default()
    };
    let features = request.features.iter().map(|it| it.name.as_str());
    if let Err(rejection) = check_node(context.image(), features) {
        response.reject(&rejection);
        return Decision { records: Vec::new(), response };
    }
    let mut records = drop_replicas_of(context, request.controller_id);
    let record = MetadataRecord::from(record);
    match context.apply(std::slice::from_ref(&record)) {
        Ok(()) => records.push(record),
        Err(rejection) => response.reject(&rejection),
    }
    Decision { records, response }
}

pub(super) fn unregister_broker(
    context: &mut Context<'_>,
    request: &UnregisterBrokerRequest,
) -> Decision<UnregisterBrokerResponse> {
    let mut response = UnregisterBrokerResponse::default();
    let records = unregister(context, request.broker_id).unwrap_or_else(|rejection| {
        response.reject(&rejection);
        Vec::new()
    });
    Decision { records, response }
}

fn unregister(context: &mut Context<'_>, id: i32) -> Result<Vec<MetadataRecord>, ApiError> {
    let Some(broker_epoch) = context.image().broker(id).map(|broker| broker.epoch) else {
        let message = format!("Broker {id} is not registered.");
        return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, message));
    };
    if context.sessions.is_colocated(id) {
        let message = format!("Broker {id} is running: it is the active controller.");
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    let image = context.image();
    if image.brokers().len() == 1 && !image.topics().is_empty() && image.promises() != Promises::default() {
        let message = format!(
            "Broker {id} is the last one, and only its registration says that this cluster keeps its records; start another \
            broker first."
        );
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    let mut records = leave_where(context.cluster(), id, |_, _, partition| {
        partition.isr.contains(&id) || partition.eligible_leader_replicas.contains(&id)
    });
    let record = UnregisterBrokerRecord { broker_id: id, broker_epoch, ..UnregisterBrokerRecord::default() };
    records.push(record.into());
    context.apply(&records)?;
    context.sessions.forget(id);
    Ok(records)
}

/// The active controller cannot be unregistered.
pub(super) fn unregister_controller(
    context: &mut Context<'_>,
    request: &UnregisterControllerRequest,
) -> Decision<UnregisterControllerResponse> {
    let mut response = UnregisterControllerResponse::default();
    let id = request.controller_id;
    let rejection = if context.image().feature(METADATA_VERSION) < LEVEL_UNREGISTER_CONTROLLER {
        let message = format!(
            "Unregistering a controller requires metadata.version {LEVEL_UNREGISTER_CONTROLLER} or higher."
        );
        Some(ApiError::new(ErrorCode::UnsupportedVersion, message))
    } else if !context.image().controllers().contains_key(&id) {
        let message = format!("Controller {id} is not registered.");
        Some(ApiError::new(ErrorCode::ControllerIdNotRegistered, message))
    } else if id == context.node_id {
        let message = format!("Controller {id} is the active controller.");
        Some(ApiError::new(ErrorCode::InvalidRequest, message))
    } else {
        None
    };
    let record = UnregisterControllerRecord { controller_id: id, ..UnregisterControllerRecord::default() };
    let records = vec![MetadataRecord::from(record)];
    match rejection.map_or_else(|| context.apply(&records), Err) {
        Ok(()) => Decision { records, response },
        Err(rejection) => {
            response.reject(&rejection);
            Decision { records: Vec::new(), response }
        }
    }
}

impl DecisionResponse for BrokerRegistrationResponse {
    fn reject(&mut self, rejection: &ApiError) {
        self.error_code = rejection.code.code();
        self.broker_epoch = -1;
    }

    fn codes(&self) -> Vec<i16> {
        vec![self.error_code]
    }
}

decision_response!(ControllerRegistrationResponse, code and message);
decision_response!(UnregisterControllerResponse, code and message);
decision_response!(UnregisterBrokerResponse, code and message);

//! UpdateFeatures: the cluster's finalized feature levels.
//!
//! A level is accepted only if every broker and controller supports it, and the features that it depends on are high
//! enough. As in Kafka, `metadata.version` can be downgraded only across levels that change no records, even if an
//! unsafe downgrade is requested. `kraft.version` can only be upgraded, and the quorum writes its records.

use std::cmp::Ordering;

use klamm_metadata::record::{LEVEL_CONTROLLER_REGISTRATION, LEVEL_ELIGIBLE_REPLICAS, LEVELS};
use klamm_metadata::{ConfigResourceType, Image, METADATA_VERSION, MetadataRecord};
use klamm_protocol::messages::config_record::ConfigRecord;
use klamm_protocol::messages::feature_level_record::FeatureLevelRecord;
use klamm_protocol::messages::no_op_record::NoOpRecord;
use klamm_protocol::messages::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use klamm_protocol::messages::update_features_response::{UpdatableFeatureResult, UpdateFeaturesResponse};
use klamm_protocol::{ApiError, ErrorCode};

use super::brokers::{FEATURES, KRAFT_FEATURE, min_isr_record};
use super::decision::{Context, Decision, DecisionResponse as _, decision_response, repeated};

const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;
const ELIGIBLE: &str = "eligible.leader.replicas.version";
const MIN_ISR: &str = "min.insync.replicas";
/// The levels of `metadata.version` whose records differ from those of the level below.
const LEVELS_WITH_OTHER_RECORDS: &[i16] = &[8, 11, 13, 14, 15, 17, 23, 30, 32, 33];

/// The request is atomic.
pub(super) fn update(
    context: &mut Context<'_>,
    request: &UpdateFeaturesRequest,
) -> Decision<UpdateFeaturesResponse> {
    let twice = repeated(request.feature_updates.iter().map(|update| update.feature.as_str()));
    let mut response = UpdateFeaturesResponse::default();
    let mut records = Vec::new();
    let mut first_rejection = None;
    for update in &request.feature_updates {
        let mut result = UpdatableFeatureResult { feature: update.feature.clone(), ..Default::default() };
        let outcome = if twice.contains(update.feature.as_str()) {
            Err(ApiError::new(
                ErrorCode::InvalidRequest,
                "The feature appears more than once in the request.",
            ))
        } else {
            check(context, request, update).map(|changes| (changes, update))
        };
        match outcome {
            Ok((true, update)) => records.extend(records_of(context, update)),
            Ok((false, _)) => {}
            Err(rejection) => {
                (result.error_code, result.error_message) = rejection.fields();
                first_rejection.get_or_insert(rejection);
            }
        }
        response.results.push(result);
    }
    if let Some(rejection) = first_rejection {
        let message = format!("No features were updated: {}", rejection.description());
        response.reject(&ApiError::new(rejection.code, message));
        records.clear();
    }
    if request.validate_only {
        records.clear();
    }
    if let Err(rejection) = context.apply(&records) {
        response.reject(&rejection);
        records.clear();
    }
    let kraft = request.feature_updates.iter().find(|update| *update.feature == *KRAFT_FEATURE.0);
    if let Some(update) = kraft.filter(|_| !records.is_empty()) {
        context.quorum.kraft_version = update.max_version_level;
    }
    Decision { records, response }
}

fn records_of(context: &Context<'_>, update: &FeatureUpdateKey) -> Vec<MetadataRecord> {
    if *update.feature == *KRAFT_FEATURE.0 {
        // The response waits for this record's append, which includes the quorum's control records.
        return vec![NoOpRecord::default().into()];
    }
    let enables_elr = *update.feature == *ELIGIBLE && update.max_version_level > 0;
    let mut records = if enables_elr { min_isr_records(context) } else { Vec::new() };
    records.push(MetadataRecord::from(FeatureLevelRecord {
        name: update.feature.clone(),
        feature_level: update.max_version_level,
        ..FeatureLevelRecord::default()
    }));
    records
}

/// With ELR the controller must know the `min.insync.replicas` that each leader applies, so it is set for the cluster
/// and removed from single brokers.
fn min_isr_records(context: &Context<'_>) -> Vec<MetadataRecord> {
    let image = context.image();
    let (default, of_brokers): (Vec<_>, Vec<_>) = image
        .config_resources()
        .filter(|resource| resource.kind() == Some(ConfigResourceType::Broker))
        .filter(|resource| image.configs(resource).contains_key(MIN_ISR))
        .partition(|resource| resource.name.is_empty());
    let added = match context.config.static_count(MIN_ISR) {
        _ if !default.is_empty() => None,
        None if context.config.is_in_new_cluster() => None,
        configured => Some(min_isr_record(configured.unwrap_or(1))),
    };
    let removed = of_brokers.into_iter().map(|resource| {
        MetadataRecord::from(ConfigRecord {
            resource_type: resource.type_id,
            resource_name: resource.name.as_str().into(),
            name: MIN_ISR.into(),
            value: None,
            ..ConfigRecord::default()
        })
    });
    added.into_iter().chain(removed).collect()
}

/// Validates one update of `request` and returns whether it changes the level.
fn check(
    context: &Context<'_>,
    request: &UpdateFeaturesRequest,
    update: &FeatureUpdateKey,
) -> Result<bool, ApiError> {
    let image = context.image();
    let name = update.feature.as_str();
    let level = update.max_version_level;
    let reject = |why: String| {
        let message = format!("Invalid update version {level} for feature {name}. {why}");
        Err(ApiError::new(ErrorCode::InvalidUpdateVersion, message))
    };
    // Version 0 has only the allow_downgrade flag.
    let kind = match update.upgrade_type {
        UPGRADE if update.allow_downgrade => SAFE_DOWNGRADE,
        kind => kind,
    };
    if !(UPGRADE..=UNSAFE_DOWNGRADE).contains(&kind) {
        return reject("The controller does not support the given upgrade type.".to_owned());
    }
    let is_quorums = name == KRAFT_FEATURE.0;
    let current = if is_quorums { context.quorum.kraft_version } else { image.feature(name) };
    if level < 0 {
        return reject("A feature level must not be negative.".to_owned());
    }
    if let Some(why) = unsupported(image, name, level) {
        return reject(why);
    }
    let why = match (level.cmp(&current), kind) {
        (Ordering::Equal, _) => return Ok(false),
        (Ordering::Less, UPGRADE) => Some("This is a downgrade, which the upgrade type does not allow.".to_owned()),
        (Ordering::Greater, SAFE_DOWNGRADE | UNSAFE_DOWNGRADE) => {
            Some("This is an upgrade, but the request asks for a downgrade.".to_owned())
        }
        (Ordering::Less, _) if is_quorums => Some("kraft.version cannot be downgraded.".to_owned()),
        (Ordering::Greater, _) if is_quorums => context.quorum.unready_voter.map(|id| {
            format!(
                "Voter {id} has not reported to the leader that it supports this level. Check that it is running, and \
                upgrade it if it runs Apache Kafka 3."
            )
        }),
        (Ordering::Less, _) if name == METADATA_VERSION && !keeps_records(current, level) => {
            Some("Metadata would be lost, because the lower level has no records for it.".to_owned())
        }
        (Ordering::Greater, _) if name == ELIGIBLE => (proposed(image, request) < LEVEL_ELIGIBLE_REPLICAS)
            .then(|| format!("It depends on {METADATA_VERSION} level {LEVEL_ELIGIBLE_REPLICAS}; upgrade that first.")),
        _ => None,
    };
    why.or_else(|| unregistered_voter(context)).map_or(Ok(true), reject)
}

/// The `metadata.version` after the request.
fn proposed(image: &Image, request: &UpdateFeaturesRequest) -> i16 {
    let update = request.feature_updates.iter().find(|update| *update.feature == *METADATA_VERSION);
    update.map_or_else(|| image.feature(METADATA_VERSION), |update| update.max_version_level)
}

/// Only its registration says which levels a voter supports.
fn unregistered_voter(context: &Context<'_>) -> Option<String> {
    let image = context.image();
    let is_unknown = |id: &&i32| **id != context.node_id && !image.controllers().contains_key(id);
    let id = context.quorum.voters.iter().find(is_unknown)?;
    (image.feature(METADATA_VERSION) >= LEVEL_CONTROLLER_REGISTRATION).then(|| {
        format!("Controller {id} has not registered, and may not support it. Check that it is running.")
    })
}

fn keeps_records(from: i16, to: i16) -> bool {
    LEVELS_WITH_OTHER_RECORDS.iter().all(|level| *level <= to || *level > from)
}

/// Why a level is not supported, if some node does not support it.
fn unsupported(image: &Image, name: &str, level: i16) -> Option<String> {
    let known = FEATURES.iter().map(|&(feature, min, max, _)| (feature, min, max)).chain([KRAFT_FEATURE]);
    let Some((_, min, max)) = known.into_iter().find(|(feature, ..)| *feature == name) else {
        return Some("The controller does not support this feature.".to_owned());
    };
    let (min, max) = if name == METADATA_VERSION { (*LEVELS.start(), *LEVELS.end()) } else { (min, max) };
    if !(min..=max).contains(&level) {
        return Some(format!("The controller supports levels {min} to {max}."));
    }
    let broker = image.brokers().values().find(|broker| {
        let range = broker.features.get(name).map_or(0..=0, |range| range.min..=range.max);
        !range.contains(&level)
    });
    if let Some(broker) = broker {
        return Some(format!("Broker {} does not support it.", broker.id));
    }
    let controller = image.controllers().values().find(|controller| {
        let range = controller.features.iter().find(|feature| feature.name == name);
        let range = range.map_or(0..=0, |it| it.min_supported_version..=it.max_supported_version);
        !range.contains(&level)
    });
    controller.map(|controller| format!("Controller {} does not support it.", controller.controller_id))
}

decision_response!(UpdateFeaturesResponse, code and message);

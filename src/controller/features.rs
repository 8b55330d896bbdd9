//! UpdateFeatures: the cluster's finalized feature levels.
//!
//! A level is accepted only if every registered broker and controller supports it. As in Kafka, `metadata.version` can
//! be downgraded only across levels that change no records, even if an unsafe downgrade is requested. `kraft.version`
//! belongs to the quorum: requesting its current level is a no-op, and any other level is rejected.

use klamm_metadata::record::LEVELS;
use klamm_metadata::{Image, METADATA_VERSION, MetadataRecord};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::feature_level_record::FeatureLevelRecord;
use klamm_protocol::messages::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use klamm_protocol::messages::update_features_response::{UpdatableFeatureResult, UpdateFeaturesResponse};

use super::brokers::{FEATURES, KRAFT_FEATURE, min_isr_record};
use super::decision::{Context, Decision, DecisionResponse, Rejection, repeated};

const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;
const ELIGIBLE: &str = "eligible.leader.replicas.version";
/// The levels of `metadata.version` whose records differ from those of the level below.
const LEVELS_WITH_OTHER_RECORDS: &[i16] = &[8, 11, 13, 14, 15, 17, 23, 30, 32, 33];

/// The request is atomic. `kraft_version` is the quorum's current level.
pub(super) fn update(
    context: &mut Context<'_>,
    request: &UpdateFeaturesRequest,
    kraft_version: i16,
) -> Decision<UpdateFeaturesResponse> {
    let twice = repeated(request.feature_updates.iter().map(|update| update.feature.as_str()));
    let mut response = UpdateFeaturesResponse::default();
    let mut records = Vec::new();
    let mut first_rejection = None;
    for update in &request.feature_updates {
        let mut result = UpdatableFeatureResult { feature: update.feature.clone(), ..Default::default() };
        let outcome = if twice.contains(update.feature.as_str()) {
            Err(Rejection::new(
                ErrorCode::InvalidRequest,
                "The feature appears more than once in the request.",
            ))
        } else {
            check(context.image(), update, kraft_version).map(|changes| (changes, update))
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
        let message = format!("No features were updated: {}", rejection.message);
        response.reject(&Rejection::new(rejection.code, message));
        records.clear();
    }
    if request.validate_only {
        records.clear();
    }
    if let Err(rejection) = context.apply(&records) {
        response.reject(&rejection);
        records.clear();
    }
    Decision { records, response }
}

fn records_of(context: &Context<'_>, update: &FeatureUpdateKey) -> Vec<MetadataRecord> {
    let record = FeatureLevelRecord {
        name: update.feature.clone(),
        feature_level: update.max_version_level,
        ..FeatureLevelRecord::default()
    };
    let mut records = vec![MetadataRecord::from(record)];
    // ELR requires a cluster-level min.insync.replicas.
    if *update.feature == *ELIGIBLE && update.max_version_level > 0 {
        let default = klamm_metadata::ConfigResource::cluster_default();
        if !context.image().configs(&default).contains_key("min.insync.replicas") {
            records.push(min_isr_record(context.config.topic_defaults.min_insync_replicas));
        }
    }
    records
}

/// Validates an update and returns whether it changes the level.
fn check(image: &Image, update: &FeatureUpdateKey, kraft_version: i16) -> Result<bool, Rejection> {
    let (name, level) = (update.feature.as_str(), update.max_version_level);
    let reject = |why: String| {
        let message = format!("Invalid update version {level} for feature {name}. {why}");
        Err(Rejection::new(ErrorCode::InvalidUpdateVersion, message))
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
    let current = if is_quorums { kraft_version } else { image.feature(name) };
    if level < 0 {
        return reject("A feature level must not be negative.".to_owned());
    }
    if let Some(why) = unsupported(image, name, level) {
        return reject(why);
    }
    match (level.cmp(&current), kind) {
        (std::cmp::Ordering::Less, UPGRADE) => {
            reject("This is a downgrade, which the upgrade type does not allow.".to_owned())
        }
        (std::cmp::Ordering::Greater, SAFE_DOWNGRADE | UNSAFE_DOWNGRADE) => {
            reject("This is an upgrade, but the request asks for a downgrade.".to_owned())
        }
        (std::cmp::Ordering::Less, _) if is_quorums => {
            reject("kraft.version cannot be downgraded.".to_owned())
        }
        (std::cmp::Ordering::Greater, _) if is_quorums => reject(
            "The voters of this quorum come from controller.quorum.voters. klamm cannot move them into the metadata \
            log of an existing cluster."
                .to_owned(),
        ),
        (std::cmp::Ordering::Less, _) if name == METADATA_VERSION => match keeps_records(current, level) {
            true => Ok(true),
            false => reject("Metadata would be lost, because the lower level has no records for it.".to_owned()),
        },
        (order, _) => Ok(order != std::cmp::Ordering::Equal),
    }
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

impl DecisionResponse for UpdateFeaturesResponse {
    fn reject(&mut self, rejection: &Rejection) {
        (self.error_code, self.error_message) = rejection.fields();
    }

    fn codes(&self) -> Vec<i16> {
        vec![self.error_code]
    }
}

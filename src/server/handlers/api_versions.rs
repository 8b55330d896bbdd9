//! ApiVersions (18), versions 0 to 5. A request of any version gets a response.

use klamm_controller::{Controller, supported_features};
use klamm_metadata::{Image, KLAMM_FEATURE, TIER_FEATURE, VersionRange, is_promise};
use klamm_net::{Reply, RequestOutcome};
use klamm_protocol::messages::api_versions_request::ApiVersionsRequest;
use klamm_protocol::messages::api_versions_response::{
    ApiVersion, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};
use klamm_protocol::{Api, ApiKey, DecodeError, ErrorCode, Str, programs};

use crate::core::Core;
use crate::handlers::telemetry;
use crate::request::call::{Call, code};
use crate::request::session::Session;

/// The first version with the client's software name and version.
const SOFTWARE_FROM: i16 = 3;

/// The node id of a client that does not say which node it expects.
const NO_NODE: i32 = -1;

/// The first version that allows a feature with minimum level 0. Java clients 3.3 to 3.7 cannot parse a response that
/// has one.
const LEVEL_0_FROM: i16 = 4;

/// Lists `apis`. A client that expects another cluster or node is told to rebootstrap (KIP-1242).
pub fn handle(
    apis: impl Iterator<Item = &'static Api>,
    core: &Core,
    session: &mut Session,
    call: &Call,
) -> Result<Reply, DecodeError> {
    let request: ApiVersionsRequest = call.decode()?;
    let software = &request.client_software_name;
    let version = &request.client_software_version;
    if call.version >= SOFTWARE_FROM && !(is_valid(software) && is_valid(version)) {
        return Ok(rejected(call, ErrorCode::InvalidRequest));
    }
    session.set_software(software, version);
    Ok(match goal_of(&request) {
        Err(code) => rejected(call, code),
        Ok(Some(goal)) if goal != (core.cluster_id.as_str(), core.id.0) => {
            rejected(call, ErrorCode::RebootstrapRequired)
        }
        Ok(_) => {
            let served = apis.filter(|api| is_advertised(api.key, core));
            call.reply(&response(served, &core.controller, supported(core), &request, call.version))
        }
    })
}

/// ApiVersions on the controller listener. Kafka does not compare the expected cluster and node there, so only
/// klamm's are compared with `own`.
pub fn of_controller(
    apis: impl Iterator<Item = &'static Api>,
    controller: &Controller,
    own: (&str, i32),
    session: &mut Session,
    call: &Call,
) -> Result<Reply, DecodeError> {
    let request: ApiVersionsRequest = call.decode()?;
    // Quorum nodes send no software name, so it is not validated.
    session.set_software(&request.client_software_name, &request.client_software_version);
    match goal_of(&request) {
        Err(code) => return Ok(rejected(call, code)),
        Ok(Some(goal)) if goal != own && request.client_software_name == "klamm" => {
            return Ok(rejected(call, ErrorCode::RebootstrapRequired));
        }
        Ok(_) => {}
    }
    let features = supported_features().map(|(name, min_version, max_version)| SupportedFeatureKey {
        name: name.into(),
        min_version,
        max_version,
        ..SupportedFeatureKey::default()
    });
    Ok(call.reply(&response(apis, controller, features.collect(), &request, call.version)))
}

fn is_advertised(key: ApiKey, core: &Core) -> bool {
    let is_telemetry = matches!(key, ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry);
    !is_telemetry || telemetry::is_served(core)
}

/// The cluster id and node id that the client expects. It must set both or neither.
fn goal_of(request: &ApiVersionsRequest) -> Result<Option<(&str, i32)>, ErrorCode> {
    match (&request.cluster_id, request.node_id) {
        (None, NO_NODE) => Ok(None),
        (None, _) | (_, NO_NODE) => Err(ErrorCode::InvalidRequest),
        (Some(cluster_id), node_id) => Ok(Some((cluster_id, node_id))),
    }
}

fn rejected(call: &Call, error: ErrorCode) -> Reply {
    call.reply(&ApiVersionsResponse { error_code: code(error), ..ApiVersionsResponse::default() })
}

/// The response to an unknown version: version 0, listing the versions of ApiVersions so that the client can retry
/// (KIP-511).
pub fn unsupported_version(call: &Call) -> RequestOutcome {
    let row = ApiKey::ApiVersions.api();
    let response = ApiVersionsResponse {
        error_code: code(ErrorCode::UnsupportedVersion),
        api_keys: vec![ApiVersion {
            api_key: row.key as i16,
            min_version: row.lowest,
            max_version: row.highest,
            ..ApiVersion::default()
        }],
        ..ApiVersionsResponse::default()
    };
    call.response_in_version(0, &response, Vec::new())
}

fn response(
    apis: impl Iterator<Item = &'static Api>,
    controller: &Controller,
    mut supported_features: Vec<SupportedFeatureKey>,
    request: &ApiVersionsRequest,
    version: i16,
) -> ApiVersionsResponse {
    // Other clients guess the version of Kafka from the list.
    let apis = apis.filter(|api| !api.key.is_private() || request.client_software_name == "klamm");
    supported_features.retain(|feature| version >= LEVEL_0_FROM || feature.min_version > 0);
    let image = controller.image();
    let api_keys = apis.map(|api| ApiVersion {
        api_key: api.key as i16,
        min_version: api.lowest_announced(),
        max_version: api.highest,
        ..ApiVersion::default()
    });
    ApiVersionsResponse {
        api_keys: api_keys.collect(),
        supported_features,
        finalized_features: finalized(&image, controller.kraft_version()),
        finalized_features_epoch: image.end_offset().0 - 1,
        unknown_tags: programs::version_tags(&request.unknown_tags),
        ..ApiVersionsResponse::default()
    }
}

/// The features that this broker registered with.
fn supported(core: &Core) -> Vec<SupportedFeatureKey> {
    let image = core.image();
    let features = image.broker(core.id.0).map(|broker| broker.features.clone()).unwrap_or_default();
    let feature = |(name, range): (String, VersionRange)| SupportedFeatureKey {
        name: Str::from(name),
        min_version: range.min,
        max_version: range.max,
        ..SupportedFeatureKey::default()
    };
    features
        .into_iter()
        .filter(|(name, _)| name != KLAMM_FEATURE.0 && name != TIER_FEATURE && !is_promise(name))
        .map(feature)
        .collect()
}

/// `kraft.version` is stored in a control record, not in a feature level record.
fn finalized(image: &Image, kraft_version: i16) -> Vec<FinalizedFeatureKey> {
    let feature = |(name, level): (&str, i16)| FinalizedFeatureKey {
        name: Str::from(name),
        max_version_level: level,
        min_version_level: level,
        ..FinalizedFeatureKey::default()
    };
    let levels = image.features().iter().map(|(name, level)| (name.as_str(), *level));
    let levels = levels.chain([("kraft.version", kraft_version)]);
    levels.filter(|(_, level)| *level > 0).map(feature).collect()
}

/// KIP-511: letters, digits, `-` and `.`, starting and ending with a letter or digit.
fn is_valid(software: &str) -> bool {
    let (Some(first), Some(last)) = (software.bytes().next(), software.bytes().last()) else { return false };
    first.is_ascii_alphanumeric()
        && last.is_ascii_alphanumeric()
        && software.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn software_names_follow_kip_511() {
        for good in ["librdkafka", "2.3.0", "a", "apache-kafka-java", "confluent-kafka-python"] {
            assert!(is_valid(good), "{good}");
        }
        for bad in ["", "-a", "a-", ".", "a b", "a_b", "ä", "a\0b"] {
            assert!(!is_valid(bad), "{bad:?}");
        }
    }
}

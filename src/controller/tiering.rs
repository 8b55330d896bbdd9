//! When a topic may be tiered, and what may then be done with it.

use std::collections::BTreeMap;

use klamm_config::{REMOTE_STORAGE_ENABLE, TIER_URL, Tiering, TopicConfig, check_end_of_tiering};
use klamm_metadata::{Image, Topic};
use klamm_protocol::mirror::MirrorState;
use klamm_protocol::{ApiError, ErrorCode};
use klamm_types::TopicName;

use super::decision::Context;

/// Checks the `settings` that a new or existing topic is to have.
pub(super) fn check_settings(
    context: &Context<'_>,
    name: &str,
    settings: &BTreeMap<String, String>,
) -> Result<(), ApiError> {
    let image = context.image();
    let reject = |why: String| ApiError::new(ErrorCode::InvalidConfig, why);
    let was_tiered = image.is_tiered(name);
    check_end_of_tiering(was_tiered, settings).map_err(|error| reject(error.to_string()))?;
    if was_tiered
        || !settings.contains_key(REMOTE_STORAGE_ENABLE)
        || TopicConfig::resolve(context.config, settings).tier.tiering != Tiering::On
    {
        return Ok(());
    }
    let nodes = image.nodes_of_other_programs(&context.quorum.voters).into_iter();
    let others: Vec<String> = nodes.filter(|id| *id != context.node_id).map(|id| id.to_string()).collect();
    let state = image.topic(name).map(|topic| topic.mirror_state());
    let why = if context.config.is_command() {
        "a command on a directory writes to no tier; use a broker that runs with --tier".to_owned()
    } else if context.config.tier.url.is_none() {
        format!("the cluster has no tier; start every node with --tier s3://BUCKET/PREFIX ({TIER_URL})")
    } else if !others.is_empty() {
        format!("Apache Kafka runs on node {}; replace or unregister it first", others.join(", "))
    } else if TopicName::new(name).is_ok_and(|name| name.is_internal()) {
        "it belongs to a coordinator".to_owned()
    } else if state == Some(MirrorState::Mirror) {
        "it is a mirror, whose records may be cut; promote it first".to_owned()
    } else {
        return Ok(());
    };
    Err(reject(format!("{REMOTE_STORAGE_ENABLE}=true is not possible: {why}.")))
}

/// Rejects a request that could remove records from the end of a log, where uploads would be.
pub(super) fn check_not_tiered(image: &Image, topic: &Topic) -> Result<(), ApiError> {
    if !image.is_tiered(topic.name.as_str()) {
        return Ok(());
    }
    let message = format!(
        "Topic {} is tiered, so it cannot be cut or become a copy; use another name for the copy, or save the topic with \
         'klamm backup' and then delete it.",
        topic.name
    );
    Err(ApiError::new(ErrorCode::PolicyViolation, message))
}

/// Rejects a new replica of a tiered partition on a broker that could not start it from the tier.
pub(super) fn check_new_replicas(
    image: &Image,
    topic: &Topic,
    replicas: &[i32],
    target: &[i32],
) -> Result<(), ApiError> {
    let tiers: Vec<i16> = replicas.iter().filter_map(|id| image.tier_of(*id)).collect();
    let is_unfit =
        |id: &&i32| !replicas.contains(id) && image.tier_of(**id).is_none_or(|it| !tiers.contains(&it));
    match target.iter().find(is_unfit) {
        Some(id) if !tiers.is_empty() && image.is_tiered(topic.name.as_str()) => Err(ApiError::new(
            ErrorCode::InvalidReplicaAssignment,
            format!(
                "Topic {} is tiered; start broker {id} with the same --tier as its replicas.",
                topic.name
            ),
        )),
        _ => Ok(()),
    }
}

//! klamm's defaults for replicas: up to three for a new topic, and as many for the internal topics once brokers have joined.

use klamm_config::{Defaults, InternalTopic, REPLICAS, REPLICATION_FACTOR};
use klamm_metadata::record::LEVEL_CONTROLLER_REGISTRATION;
use klamm_metadata::{Image, METADATA_VERSION, MetadataRecord, PartitionRegistration, Topic};
use klamm_protocol::ApiError;
use klamm_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};

use super::cordons::is_cordoned;
use super::decision::Context;
use super::placement::{is_active, is_shutting_down, place};
use super::reassignments::{self, is_moving};

/// In an older cluster, a controller that has forgotten its file must not decide for the brokers that have theirs.
fn defaults(context: &Context<'_>) -> Defaults {
    let image = context.image();
    if !context.config.is_in_new_cluster() && image.brokers().keys().any(|id| image.has_file(*id)) {
        return Defaults::Kafka;
    }
    context.config.defaults()
}

/// The replication factor of a topic that is created without one. `None` if that follows the number of brokers.
pub(super) fn configured_factor(context: &Context<'_>) -> Option<i16> {
    if defaults(context) == Defaults::Kafka {
        return Some(context.config.static_count(REPLICATION_FACTOR).unwrap_or(1));
    }
    setting(context, REPLICATION_FACTOR)
}

/// A dedicated controller often lacks the settings of its brokers' files.
fn setting(context: &Context<'_>, key: &str) -> Option<i16> {
    let image = context.image();
    let of_brokers = image.brokers().keys().filter_map(|id| image.setting_of(*id, key));
    context.config.static_count(key).or(of_brokers.max())
}

/// Places up to three replicas of each partition. A topic outlives a broker's restart or late first start, so such brokers get
/// replicas too, if the others are too few.
pub(super) fn place_by_brokers(
    context: &mut Context<'_>,
    partitions: usize,
) -> Result<Vec<Vec<i32>>, ApiError> {
    let mut present = 0;
    let mut absent = Vec::new();
    for broker in context.image().brokers().values().filter(|broker| !is_cordoned(broker)) {
        if is_shutting_down(broker) {
            absent.push(broker.id);
        } else {
            present += 1;
        }
    }
    absent.extend(expected_brokers(context));
    let placed = present.clamp(1, REPLICAS);
    absent.truncate(REPLICAS - placed);
    let mut assignments = place(context.builder.image(), partitions, placed, context.next_start)?;
    for replicas in &mut assignments {
        replicas.extend(&absent);
    }
    Ok(assignments)
}

/// The voters that have never registered, if this one is a broker too. [`drop_replicas_of`] corrects a wrong expectation.
fn expected_brokers(context: &Context<'_>) -> Vec<i32> {
    let image = context.image();
    let is_broker = context.config.quorum.as_ref().is_some_and(|quorum| quorum.is_broker);
    if !is_broker || image.feature(METADATA_VERSION) < LEVEL_CONTROLLER_REGISTRATION {
        return Vec::new();
    }
    let voters = context.quorum.voters.iter().copied();
    voters.filter(|id| image.runs_klamm(*id).is_none()).collect()
}

/// Call before a node's registration as a controller. A broker would have registered as such first, so a node without any
/// registration is a dedicated controller, and has never had the replicas that it was expected to take.
pub(super) fn drop_replicas_of(context: &mut Context<'_>, node: i32) -> Vec<MetadataRecord> {
    if !expected_brokers(context).contains(&node) {
        return Vec::new();
    }
    let without_node = |_: i32, partition: &PartitionRegistration| {
        let was_expected = partition.replicas.contains(&node) && partition.directory_of(node).is_zero();
        if !was_expected || partition.leader_candidates().contains(&node) || is_moving(partition) {
            return None;
        }
        Some(partition.replicas.iter().copied().filter(|replica| *replica != node).collect())
    };
    let topics = context.image().topics().iter().map(|topic| reassigned(topic, without_node)).collect();
    reassign(context, topics)
}

/// Starts to copy the internal topics to further brokers. Call when the broker `joining` has registered for the first time, or
/// after its upgrade. A mere restart must not undo the operator's reassignments.
pub(super) fn grow_internal_topics(context: &mut Context<'_>, joining: i32) -> Vec<MetadataRecord> {
    let image = context.image();
    let are_settings_known = image.brokers().keys().all(|id| image.tells_settings(*id));
    if defaults(context) == Defaults::Kafka || !are_settings_known {
        return Vec::new();
    }
    let mut topics = Vec::new();
    for internal in InternalTopic::ALL {
        let is_set = internal.replication_key().is_some_and(|key| setting(context, key).is_some());
        if !is_set && let Some(topic) = image.topic(internal.name()) {
            topics.push(reassigned(topic, |index, partition| grown(image, joining, index, partition)));
        }
    }
    reassign(context, topics)
}

/// The replicas of a partition with those that it lacks, if it can get any.
fn grown(image: &Image, joining: i32, index: i32, partition: &PartitionRegistration) -> Option<Vec<i32>> {
    if partition.replicas.len() >= REPLICAS || !partition.removing_replicas.is_empty() {
        return None;
    }
    let mut free: Vec<_> = image.brokers().values().collect();
    free.retain(|broker| broker.id == joining || is_active(image, broker.id));
    free.retain(|broker| !is_cordoned(broker) && !partition.replicas.contains(&broker.id));
    if free.is_empty() {
        return None;
    }
    // The partitions take turns in preferring the brokers.
    let turn = index.unsigned_abs() as usize % free.len();
    free.rotate_left(turn);
    let mut replicas = partition.replicas.clone();
    while replicas.len() < REPLICAS && !free.is_empty() {
        let racks: Vec<_> = replicas.iter().filter_map(|id| image.broker(*id)).map(|it| &it.rack).collect();
        let in_other_rack = free.iter().position(|broker| !racks.contains(&&broker.rack));
        replicas.push(free.remove(in_other_rack.unwrap_or(0)).id);
    }
    Some(replicas)
}

/// The partitions of a topic for which `target` has new replicas.
fn reassigned(
    topic: &Topic,
    target: impl Fn(i32, &PartitionRegistration) -> Option<Vec<i32>>,
) -> ReassignableTopic {
    let mut partitions = Vec::new();
    for (&partition_index, partition) in &topic.partitions {
        let replicas = target(partition_index, partition);
        if replicas.is_some() {
            partitions.push(ReassignablePartition { partition_index, replicas, ..Default::default() });
        }
    }
    ReassignableTopic { name: topic.name.as_str().into(), partitions, ..Default::default() }
}

fn reassign(context: &mut Context<'_>, topics: Vec<ReassignableTopic>) -> Vec<MetadataRecord> {
    let request = AlterPartitionReassignmentsRequest {
        allow_replication_factor_change: true,
        topics,
        ..Default::default()
    };
    reassignments::alter(context, &request).records
}

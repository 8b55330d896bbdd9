//! AlterPartitionReassignments and ListPartitionReassignments (KIP-455).
//!
//! ```text
//!  reassign [1, 2] to [4, 5]:          replicas [4, 5, 1, 2], adding [4, 5], removing [1, 2]
//!  4 and 5 are in sync:                replicas [4, 5]          (AlterPartition, in partition_change)
//!  canceled instead:                   replicas [1, 2]
//! ```
//! A new reassignment replaces one in progress. Replicas that the old one was adding and the new one omits are removed.

use std::collections::BTreeSet;

use klamm_metadata::{Image, MetadataRecord, PartitionRegistration, Topic};
use klamm_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition,
};
use klamm_protocol::messages::alter_partition_reassignments_response::{
    AlterPartitionReassignmentsResponse, ReassignablePartitionResponse, ReassignableTopicResponse,
};
use klamm_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use klamm_protocol::messages::list_partition_reassignments_response::{
    ListPartitionReassignmentsResponse, OngoingPartitionReassignment, OngoingTopicReassignment,
};
use klamm_protocol::{ApiError, ErrorCode, Str};
use klamm_types::Order as _;

use super::decision::{Context, Decision, DecisionResponse, decision_response};
use super::partition_change::{Election, PartitionChange, is_elr_enabled, may_elect_uncleanly};
use super::placement::check_replicas;
use super::tiering::check_new_replicas;

/// Each partition succeeds or fails independently.
pub(super) fn alter(
    context: &mut Context<'_>,
    request: &AlterPartitionReassignmentsRequest,
) -> Decision<AlterPartitionReassignmentsResponse> {
    let may_change_factor = request.allow_replication_factor_change;
    let mut records = Vec::new();
    let mut responses = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let mut response =
            ReassignableTopicResponse { name: topic.name.clone(), ..ReassignableTopicResponse::default() };
        for requested in &topic.partitions {
            let mut partition = ReassignablePartitionResponse {
                partition_index: requested.partition_index,
                ..ReassignablePartitionResponse::default()
            };
            match alter_one(context, &topic.name, requested, may_change_factor) {
                Ok(record) => records.extend(record),
                Err(rejection) => (partition.error_code, partition.error_message) = rejection.fields(),
            }
            response.partitions.push(partition);
        }
        responses.push(response);
    }
    let response = AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: may_change_factor,
        responses,
        ..AlterPartitionReassignmentsResponse::default()
    };
    Decision { records, response }
}

fn alter_one(
    context: &mut Context<'_>,
    name: &str,
    requested: &ReassignablePartition,
    may_change_factor: bool,
) -> Result<Option<MetadataRecord>, ApiError> {
    let index = requested.partition_index;
    let unknown = || {
        ApiError::new(ErrorCode::UnknownTopicOrPartition, format!("Partition {name}-{index} does not exist."))
    };
    let topic = context.image().topic(name).ok_or_else(unknown)?;
    let partition = topic.partitions.get(&index).ok_or_else(unknown)?;
    let mut change = PartitionChange::new(context.cluster(), topic, index, partition);
    match &requested.replicas {
        None => cancel(context, topic, index, partition, &mut change)?,
        Some(target) => {
            check_replicas(context.image(), target)?;
            check_factor(partition, target, may_change_factor)?;
            check_new_replicas(context.image(), topic, &partition.replicas, target)?;
            set_target(partition, target, &mut change);
        }
    }
    let record = change.build();
    if let Some(record) = &record {
        context.apply(std::slice::from_ref(record))?;
    }
    Ok(record)
}

fn check_factor(
    partition: &PartitionRegistration,
    target: &[i32],
    may_change_factor: bool,
) -> Result<(), ApiError> {
    let factor = partition.replicas.iter().filter(|it| !partition.removing_replicas.contains(it)).count();
    if may_change_factor || target.len() == factor {
        return Ok(());
    }
    let message = format!(
        "The replication factor would change from {factor} to {}, which the request does not allow.",
        target.len()
    );
    Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message))
}

/// The target replicas come first, so that the first of them becomes the preferred leader.
fn set_target(partition: &PartitionRegistration, target: &[i32], change: &mut PartitionChange<'_>) {
    let without = |from: &[i32], others: &[i32]| {
        let mut left: Vec<i32> = from.iter().copied().filter(|it| !others.contains(it)).collect();
        left.order();
        left
    };
    change.removing = without(&partition.replicas, target);
    change.adding = without(target, &original_replicas(partition));
    change.election = Election::Online;
    change.replicas = target.iter().chain(&change.removing).copied().collect();
}

/// The replicas without those that are being added.
fn original_replicas(partition: &PartitionRegistration) -> Vec<i32> {
    partition.replicas.iter().copied().filter(|it| !partition.adding_replicas.contains(it)).collect()
}

fn cancel(
    context: &Context<'_>,
    topic: &Topic,
    index: i32,
    partition: &PartitionRegistration,
    change: &mut PartitionChange<'_>,
) -> Result<(), ApiError> {
    if !is_moving(partition) {
        let code = ErrorCode::NoReassignmentInProgress;
        return Err(ApiError::new(code, code.message()));
    }
    change.replicas = original_replicas(partition);
    change.isr.retain(|replica| !partition.adding_replicas.contains(replica));
    change.adding = Vec::new();
    change.removing = Vec::new();
    // The replicas that are known to have all committed records.
    let holders = partition.leader_candidates();
    if !holders.is_empty() && !holders.iter().any(|it| change.replicas.contains(it)) {
        let first = change.replicas.first().copied();
        if first.is_none() || !may_elect_uncleanly(context.image(), context.config, topic) {
            let message = format!(
                "No previous replica of {}-{index} has all committed records. Canceling would lose some, and \
                unclean.leader.election.enable is off.",
                topic.name
            );
            return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
        }
        // The election picks a live replica. Without ELR the ISR must not be empty.
        if !is_elr_enabled(context.image()) {
            change.isr.extend(first);
        }
    }
    Ok(())
}

/// Lists the reassignments in progress, for all topics or the requested ones. Writes no records.
pub(super) fn list(
    context: &mut Context<'_>,
    request: &ListPartitionReassignmentsRequest,
) -> Decision<ListPartitionReassignmentsResponse> {
    Decision { records: Vec::new(), response: listed(context.image(), request) }
}

fn listed(image: &Image, request: &ListPartitionReassignmentsRequest) -> ListPartitionReassignmentsResponse {
    let mut requested = BTreeSet::new();
    for topic in request.topics.iter().flatten() {
        requested.extend(topic.partition_indexes.iter().map(|index| (topic.name.as_str(), *index)));
    }
    let is_requested = |name, index| request.topics.is_none() || requested.contains(&(name, index));
    let topics = image.topics().iter().filter_map(|topic| {
        let name = topic.name.as_str();
        let moving =
            topic.partitions.iter().filter(|(index, it)| is_moving(it) && is_requested(name, **index));
        let partitions: Vec<_> = moving.map(|(index, partition)| ongoing(*index, partition)).collect();
        (!partitions.is_empty()).then(|| OngoingTopicReassignment {
            name: Str::from(name),
            partitions,
            ..OngoingTopicReassignment::default()
        })
    });
    ListPartitionReassignmentsResponse {
        topics: topics.collect(),
        ..ListPartitionReassignmentsResponse::default()
    }
}

pub(super) fn is_moving(partition: &PartitionRegistration) -> bool {
    !partition.adding_replicas.is_empty() || !partition.removing_replicas.is_empty()
}

fn ongoing(partition_index: i32, partition: &PartitionRegistration) -> OngoingPartitionReassignment {
    OngoingPartitionReassignment {
        partition_index,
        replicas: partition.replicas.clone(),
        adding_replicas: partition.adding_replicas.clone(),
        removing_replicas: partition.removing_replicas.clone(),
        ..OngoingPartitionReassignment::default()
    }
}

impl DecisionResponse for AlterPartitionReassignmentsResponse {
    fn reject(&mut self, rejection: &ApiError) {
        (self.error_code, self.error_message) = rejection.fields();
        for partition in self.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
            (partition.error_code, partition.error_message) = rejection.fields();
        }
    }

    fn codes(&self) -> Vec<i16> {
        vec![self.error_code]
    }
}

decision_response!(ListPartitionReassignmentsResponse, code and message);

//! ElectLeaders: preferred elections, and unclean elections, which may lose records.

use std::sync::Arc;

use klamm_metadata::{LeaderRecoveryState, MetadataRecord, Topic};
use klamm_protocol::messages::elect_leaders_request::ElectLeadersRequest;
use klamm_protocol::messages::elect_leaders_response::{
    ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};
use klamm_protocol::{ApiError, ErrorCode, Str};
use klamm_types::Uuid;

use super::decision::{Context, Decision, DecisionResponse};
use super::partition_change::{Election, NO_LEADER, PartitionChange};
use super::placement::is_active;

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// Each partition succeeds or fails independently. A null topic list means all partitions; those that need no election
/// are then omitted from the response.
pub(super) fn elect_leaders(
    context: &mut Context<'_>,
    request: &ElectLeadersRequest,
) -> Decision<ElectLeadersResponse> {
    let mut response = ElectLeadersResponse::default();
    let election = match request.election_type {
        PREFERRED => Election::Preferred,
        UNCLEAN => Election::Unclean,
        _ => {
            response.reject(&ApiError::new(ErrorCode::InvalidRequest, "Unknown election type."));
            return Decision { records: Vec::new(), response };
        }
    };
    let mut records = Vec::new();
    match &request.topic_partitions {
        Some(requested) => {
            for topic in requested {
                let result = elect_in(context, &topic.topic, &topic.partitions, election, &mut records);
                response.replica_election_results.push(result);
            }
        }
        None => {
            let topics: Vec<Arc<Topic>> = context.image().topics().iter().cloned().collect();
            for topic in topics {
                let name = Str::from(topic.name.as_str());
                let all = topic.partitions.keys().copied();
                let mut result = elect_in(context, &name, &all.collect::<Vec<i32>>(), election, &mut records);
                let not_needed = ErrorCode::ElectionNotNeeded.code();
                result.partition_result.retain(|partition| partition.error_code != not_needed);
                response.replica_election_results.push(result);
            }
        }
    }
    Decision { records, response }
}

fn elect_in(
    context: &mut Context<'_>,
    topic: &Str,
    partitions: &[i32],
    election: Election,
    records: &mut Vec<MetadataRecord>,
) -> ReplicaElectionResult {
    let mut result = ReplicaElectionResult { topic: topic.clone(), ..ReplicaElectionResult::default() };
    for &partition_id in partitions {
        let mut partition = PartitionResult { partition_id, ..PartitionResult::default() };
        match elect(context, topic, partition_id, election) {
            Ok(record) => records.push(record),
            Err(rejection) => (partition.error_code, partition.error_message) = rejection.fields(),
        }
        result.partition_result.push(partition);
    }
    result
}

fn elect(
    context: &mut Context<'_>,
    name: &str,
    partition_id: i32,
    election: Election,
) -> Result<MetadataRecord, ApiError> {
    let unknown = || {
        ApiError::new(
            ErrorCode::UnknownTopicOrPartition,
            format!("Partition {name}-{partition_id} does not exist."),
        )
    };
    let topic = context.image().topic(name).cloned().ok_or_else(unknown)?;
    let partition = topic.partitions.get(&partition_id).ok_or_else(unknown)?;
    let is_there = match election {
        Election::Preferred => partition.replicas.first() == Some(&partition.leader),
        _ => partition.leader != NO_LEADER,
    };
    let reject = |code: ErrorCode| ApiError::new(code, code.message());
    if is_there {
        return Err(reject(ErrorCode::ElectionNotNeeded));
    }
    let mut change = PartitionChange::new(context.image(), context.config, &topic, partition_id, partition);
    change.election = election;
    let unavailable = match election {
        Election::Preferred => ErrorCode::PreferredLeaderNotAvailable,
        _ => ErrorCode::EligibleLeadersNotAvailable,
    };
    let from_tier =
        || elect_from_tier(context, &topic, partition_id).filter(|_| election == Election::Unclean);
    let record = change.build().or_else(from_tier).ok_or_else(|| reject(unavailable))?;
    context.apply(std::slice::from_ref(&record))?;
    Ok(record)
}

/// Elects a replica of a tiered partition that has lost its directory. It gets an empty log, and continues after the tier.
fn elect_from_tier(context: &Context<'_>, topic: &Topic, partition_id: i32) -> Option<MetadataRecord> {
    let image = context.image();
    let partition = topic.partitions.get(&partition_id).filter(|_| image.is_tiered(topic.name.as_str()))?;
    let replica =
        *partition.replicas.iter().find(|id| is_active(image, **id) && image.tier_of(**id).is_some())?;
    let mut change = PartitionChange::new(image, context.config, topic, partition_id, partition);
    change.election = Election::Unclean;
    change.moved = Some((replica, Uuid::ZERO));
    // It may still count as in sync, for what its lost directory had.
    change.isr.retain(|id| *id == replica);
    change.recovery = LeaderRecoveryState::Recovering;
    change.build()
}

impl DecisionResponse for ElectLeadersResponse {
    fn reject(&mut self, rejection: &ApiError) {
        self.error_code = rejection.code.code();
        self.replica_election_results.clear();
    }

    fn codes(&self) -> Vec<i16> {
        // Version 0 has only per-partition error codes.
        let results = self.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
        std::iter::once(self.error_code).chain(results.map(|partition| partition.error_code)).collect()
    }
}

//! ElectLeaders: preferred elections, and unclean elections, which may lose records. DescribeLogEnds is the preview of
//! an unclean one.

use std::sync::Arc;

use klamm_metadata::{LeaderRecoveryState, MetadataRecord, Topic};
use klamm_protocol::messages::describe_log_ends_request::DescribeLogEndsRequest;
use klamm_protocol::messages::describe_log_ends_response::{
    DescribeLogEndsResponse, DescribedReplica, LeaderlessPartition,
};
use klamm_protocol::messages::elect_leaders_request::ElectLeadersRequest;
use klamm_protocol::messages::elect_leaders_response::{
    ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};
use klamm_protocol::{ApiError, ErrorCode, Str};
use klamm_types::Uuid;

use super::decision::{Context, Decision, DecisionResponse};
use super::leaderless::Leaderless;
use super::log_comparison::LogComparison;
use super::partition_change::{Election, NO_LEADER, PartitionChange};
use super::placement::is_active;
use super::unclean_recovery::{self, change_of};

const PREFERRED: i8 = 0;
pub(super) const UNCLEAN: i8 = 1;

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
    let topic = context.image().topic(name).ok_or_else(unknown)?;
    let partition = topic.partitions.get(&partition_id).ok_or_else(unknown)?;
    let is_there = match election {
        Election::Preferred => partition.replicas.first() == Some(&partition.leader),
        _ => partition.leader != NO_LEADER,
    };
    let reject = |code: ErrorCode| ApiError::new(code, code.message());
    if is_there {
        return Err(reject(ErrorCode::ElectionNotNeeded));
    }
    let record = if election == Election::Preferred {
        let mut change = PartitionChange::new(context.cluster(), topic, partition_id, partition);
        change.election = election;
        change.build().ok_or_else(|| reject(ErrorCode::PreferredLeaderNotAvailable))?
    } else {
        let partition = Leaderless { topic, index: partition_id, registration: partition };
        elect_uncleanly(context, partition).ok_or_else(|| reject(ErrorCode::EligibleLeadersNotAvailable))?
    };
    context.apply(std::slice::from_ref(&record))?;
    Ok(record)
}

fn elect_uncleanly(context: &Context<'_>, partition: Leaderless<'_>) -> Option<MetadataRecord> {
    let logs = LogComparison::of(context, partition);
    if let Some(leader) = candidate(context, partition, &logs) {
        return unclean_recovery::elect(context, partition, &logs, leader);
    }
    let replica = candidate_from_tier(context, partition)?;
    let mut change = change_of(context, partition);
    change.unclean_leader = Some(replica);
    change.moved = Some((replica, Uuid::ZERO));
    // It may still count as in sync, for what its lost directory had.
    change.isr.retain(|id| *id == replica);
    change.recovery = LeaderRecoveryState::Recovering;
    change.build()
}

fn candidate(context: &Context<'_>, partition: Leaderless<'_>, logs: &LogComparison) -> Option<i32> {
    let mut change = change_of(context, partition);
    change.election = Election::Unclean;
    logs.leader(change.fallback_leader())
}

/// A replica of a tiered partition that has lost its directory. It would get an empty log, and continue after the tier.
fn candidate_from_tier(context: &Context<'_>, partition: Leaderless<'_>) -> Option<i32> {
    let image = context.image();
    if !image.is_tiered(partition.topic.name.as_str()) {
        return None;
    }
    partition
        .registration
        .replicas
        .iter()
        .copied()
        .find(|id| is_active(image, *id) && image.tier_of(*id).is_some())
}

/// Whether a live broker has yet to report on some partition without a leader.
pub(super) fn expects_report(context: &Context<'_>) -> bool {
    let partitions = Leaderless::all(context.image());
    partitions.into_iter().any(|partition| LogComparison::of(context, partition).expects_report())
}

pub(super) fn describe_log_ends(
    context: &mut Context<'_>,
    _: &DescribeLogEndsRequest,
) -> Decision<DescribeLogEndsResponse> {
    let mut response = DescribeLogEndsResponse::default();
    for partition in Leaderless::all(context.image()) {
        let logs = LogComparison::of(context, partition);
        let leader = candidate(context, partition, &logs).or_else(|| candidate_from_tier(context, partition));
        let mut replicas = Vec::new();
        for (broker_id, log) in logs.replicas {
            let (state, end) = log.to_wire();
            replicas.push(DescribedReplica {
                broker_id,
                state,
                last_epoch: end.epoch,
                end_offset: end.offset,
                is_whole: end.is_whole,
                ..Default::default()
            });
        }
        response.partitions.push(LeaderlessPartition {
            topic: partition.topic.name.as_str().into(),
            index: partition.index,
            candidate: leader.unwrap_or(NO_LEADER),
            replicas,
            ..Default::default()
        });
    }
    Decision { records: Vec::new(), response }
}

impl DecisionResponse for DescribeLogEndsResponse {
    fn reject(&mut self, rejection: &ApiError) {
        self.error_code = rejection.code.code();
        self.partitions.clear();
    }

    fn codes(&self) -> Vec<i16> {
        vec![self.error_code]
    }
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

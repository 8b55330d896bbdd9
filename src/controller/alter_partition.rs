//! AlterPartition: a partition leader changes its ISR.
//!
//! A request is accepted only from the current leader, with its current broker epoch, leader epoch and partition epoch.
//! A replica cannot join the ISR if its broker is fenced, is in controlled shutdown, or has a different broker epoch
//! than the leader saw (KIP-903): its log may not be the one that the leader replicated to.

use klamm_metadata::{LeaderRecoveryState, MetadataRecord, PartitionRegistration};
use klamm_protocol::messages::alter_partition_request::{AlterPartitionRequest, BrokerState, PartitionData};
use klamm_protocol::messages::alter_partition_response::{
    AlterPartitionResponse, PartitionData as PartitionResponse, TopicData as TopicResponse,
};
use klamm_protocol::{ApiError, ErrorCode};
use klamm_types::Uuid;

use super::brokers::check_epoch;
use super::decision::{Context, Decision, DecisionResponse};
use super::partition_change::PartitionChange;

const RECOVERING: i8 = 1;
/// The broker epoch that a leader sends if it does not know the real one.
const ANY_EPOCH: i64 = -1;

/// Each partition succeeds or fails independently.
pub(super) fn alter_partition(
    context: &mut Context<'_>,
    request: &AlterPartitionRequest,
) -> Decision<AlterPartitionResponse> {
    let mut response = AlterPartitionResponse::default();
    if let Err(rejection) = check_epoch(context, request.broker_id, request.broker_epoch) {
        response.reject(&rejection);
        return Decision { records: Vec::new(), response };
    }
    let mut records = Vec::new();
    for topic in &request.topics {
        let mut topic_response = TopicResponse { topic_id: topic.topic_id, ..TopicResponse::default() };
        for requested in &topic.partitions {
            let outcome = alter_one(context, request.broker_id, topic.topic_id, requested, &mut records);
            topic_response.partitions.push(partition_response(requested.partition_index, outcome));
        }
        response.topics.push(topic_response);
    }
    Decision { records, response }
}

/// Returns the updated registration. If the change completes a reassignment that removes the sender as leader, it
/// yields both a record and NEW_LEADER_ELECTED.
fn alter_one(
    context: &mut Context<'_>,
    sender: i32,
    topic_id: Uuid,
    requested: &PartitionData,
    records: &mut Vec<MetadataRecord>,
) -> Result<PartitionRegistration, ErrorCode> {
    let index = requested.partition_index;
    // A request may list a partition twice; the second entry sees the effect of the first.
    let unknown = ErrorCode::UnknownTopicOrPartition;
    let topic = context.image().topic_by_id(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
    let registered = topic.partitions.get(&index).ok_or(unknown)?;
    let in_sync = in_sync(requested);
    check(context, sender, registered, requested, &in_sync)?;
    let mut change = PartitionChange::new(context.cluster(), topic, index, registered);
    change.isr = in_sync.iter().map(|replica| replica.broker_id).collect();
    change.recovery = recovery_of(requested);
    if let Some(record) = change.build() {
        context.apply(std::slice::from_ref(&record)).map_err(|rejection| rejection.code)?;
        records.push(record);
    }
    let now =
        context.image().topic_by_id(topic_id).and_then(|it| it.partitions.get(&index)).ok_or(unknown)?;
    if now.leader == sender { Ok(now.clone()) } else { Err(ErrorCode::NewLeaderElected) }
}

fn in_sync(requested: &PartitionData) -> Vec<BrokerState> {
    if !requested.new_isr_with_epochs.is_empty() {
        return requested.new_isr_with_epochs.clone();
    }
    let state = |broker_id: &i32| BrokerState {
        broker_id: *broker_id,
        broker_epoch: ANY_EPOCH,
        ..BrokerState::default()
    };
    requested.new_isr.iter().map(state).collect()
}

fn recovery_of(requested: &PartitionData) -> LeaderRecoveryState {
    match requested.leader_recovery_state {
        RECOVERING => LeaderRecoveryState::Recovering,
        _ => LeaderRecoveryState::Recovered,
    }
}

fn check(
    context: &Context<'_>,
    sender: i32,
    registered: &PartitionRegistration,
    requested: &PartitionData,
    in_sync: &[BrokerState],
) -> Result<(), ErrorCode> {
    // A higher epoch can only have come from a newer controller.
    if requested.leader_epoch > registered.leader_epoch
        || requested.partition_epoch > registered.partition_epoch
    {
        return Err(ErrorCode::NotController);
    }
    if requested.leader_epoch < registered.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if sender != registered.leader {
        return Err(ErrorCode::InvalidRequest);
    }
    if requested.partition_epoch < registered.partition_epoch {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    check_isr(registered, requested, in_sync)?;
    if in_sync.iter().all(|replica| is_eligible(context, replica)) {
        Ok(())
    } else {
        Err(ErrorCode::IneligibleReplica)
    }
}

fn check_isr(
    registered: &PartitionRegistration,
    requested: &PartitionData,
    in_sync: &[BrokerState],
) -> Result<(), ErrorCode> {
    let is_replica = |id: i32| registered.replicas.contains(&id);
    let is_first = |at: usize, id: i32| in_sync[..at].iter().all(|other| other.broker_id != id);
    let is_set =
        in_sync.iter().enumerate().all(|(at, it)| is_replica(it.broker_id) && is_first(at, it.broker_id));
    let has_leader = in_sync.iter().any(|it| it.broker_id == registered.leader);
    let recovers = recovery_of(requested) == LeaderRecoveryState::Recovering;
    let was_recovered = registered.leader_recovery_state == LeaderRecoveryState::Recovered;
    let is_legal = is_set && has_leader && !(recovers && (in_sync.len() > 1 || was_recovered));
    if is_legal { Ok(()) } else { Err(ErrorCode::InvalidRequest) }
}

fn is_eligible(context: &Context<'_>, replica: &BrokerState) -> bool {
    let Some(broker) = context.image().broker(replica.broker_id) else { return false };
    let is_current_epoch = replica.broker_epoch == ANY_EPOCH || replica.broker_epoch == broker.epoch;
    !broker.fenced && !broker.in_controlled_shutdown && is_current_epoch
}

fn partition_response(
    partition_index: i32,
    outcome: Result<PartitionRegistration, ErrorCode>,
) -> PartitionResponse {
    match outcome {
        Ok(registered) => PartitionResponse {
            partition_index,
            leader_id: registered.leader,
            leader_epoch: registered.leader_epoch,
            isr: registered.isr,
            leader_recovery_state: i8::from(
                registered.leader_recovery_state == LeaderRecoveryState::Recovering,
            ),
            partition_epoch: registered.partition_epoch,
            ..PartitionResponse::default()
        },
        Err(code) => {
            PartitionResponse { partition_index, error_code: code.code(), ..PartitionResponse::default() }
        }
    }
}

impl DecisionResponse for AlterPartitionResponse {
    fn reject(&mut self, rejection: &ApiError) {
        self.error_code = rejection.code.code();
        self.topics.clear();
    }

    fn codes(&self) -> Vec<i16> {
        vec![self.error_code]
    }
}

//! The active controller's operations as one enum, for callers that provide their own log and network, such as the
//! simulator. Brokers use [`super::Controller`].

use klamm_metadata::{ImageBuilder, MetadataRecord};
use klamm_protocol::messages::alter_partition_reassignments_request::AlterPartitionReassignmentsRequest;
use klamm_protocol::messages::alter_partition_request::AlterPartitionRequest;
use klamm_protocol::messages::alter_partition_response::AlterPartitionResponse;
use klamm_protocol::messages::assign_replicas_to_dirs_request::AssignReplicasToDirsRequest;
use klamm_protocol::messages::broker_heartbeat_request::BrokerHeartbeatRequest;
use klamm_protocol::messages::broker_heartbeat_response::BrokerHeartbeatResponse;
use klamm_protocol::messages::broker_registration_request::BrokerRegistrationRequest;
use klamm_protocol::messages::broker_registration_response::BrokerRegistrationResponse;
use klamm_protocol::messages::create_topics_request::CreateTopicsRequest;
use klamm_protocol::messages::create_topics_response::CreateTopicsResponse;
use klamm_protocol::messages::delete_topics_request::DeleteTopicsRequest;
use klamm_protocol::messages::elect_leaders_request::ElectLeadersRequest;
use klamm_protocol::messages::report_log_ends_request::ReportLogEndsRequest;
use klamm_types::Uuid;

use super::brokers::feature_records;
use super::decision::{Context, Decision, DecisionResponse};
use super::term::{Term, TermContext, opening};
use super::{
    alter_partition, elect_leaders, heartbeats, log_dirs, reassignments, registrations, topic_changes,
    topics, unclean_recovery,
};

#[derive(Clone, Debug)]
pub enum ControllerOperation {
    /// Starts a term: aborts an open transaction and writes the features of a new log.
    Begin,
    /// Runs the timers that are due.
    Tick,
    /// A broker's connection was reset and its port refuses connections.
    ConnectionLost(i32),
    /// BrokerRegistration (62).
    RegisterBroker(BrokerRegistrationRequest),
    /// BrokerHeartbeat (63).
    Heartbeat(BrokerHeartbeatRequest),
    /// AlterPartition (56).
    AlterPartition(AlterPartitionRequest),
    /// CreateTopics (19).
    CreateTopics(CreateTopicsRequest),
    /// DeleteTopics (20).
    DeleteTopics(DeleteTopicsRequest),
    /// AssignReplicasToDirs (73).
    AssignReplicasToDirs(AssignReplicasToDirsRequest),
    /// ReportLogEnds (32003).
    ReportLogEnds(ReportLogEndsRequest),
    /// ElectLeaders (43). An unclean one with a timeout does nothing while a live broker has yet to report.
    ElectLeaders(ElectLeadersRequest),
    /// AlterPartitionReassignments (45).
    Reassign(AlterPartitionReassignmentsRequest),
}

/// The response to an operation, or `Done` if callers do not need it.
#[derive(Clone, Debug)]
pub enum Reply {
    Registered(BrokerRegistrationResponse),
    Beaten(BrokerHeartbeatResponse),
    Altered(AlterPartitionResponse),
    Created(CreateTopicsResponse),
    Done,
}

/// A decision, which takes effect once `records` are committed.
#[derive(Debug)]
pub struct Decided {
    /// To be appended atomically.
    pub records: Vec<MetadataRecord>,
    /// The image with these records applied.
    pub builder: ImageBuilder,
    pub reply: Reply,
}

impl<W> Term<W> {
    /// Decides an operation on top of all earlier decisions.
    pub fn submit(
        &mut self,
        question: &ControllerOperation,
        around: TermContext<'_>,
        generate_id: &mut dyn FnMut() -> Uuid,
    ) -> Decided {
        let (mut builder, mut decision_state) = self.decision_state(around);
        let (records, reply) = decide(&mut decision_state.context(&mut builder, generate_id), question);
        Decided { records, builder, reply }
    }
}

fn decide(context: &mut Context<'_>, question: &ControllerOperation) -> (Vec<MetadataRecord>, Reply) {
    match question {
        ControllerOperation::Begin => {
            let features: Vec<MetadataRecord> = feature_records().collect();
            (opening(context, &features), Reply::Done)
        }
        ControllerOperation::Tick => (heartbeats::tick(context), Reply::Done),
        ControllerOperation::ConnectionLost(broker) => done(heartbeats::connection_lost(context, *broker)),
        ControllerOperation::RegisterBroker(request) => {
            with(registrations::register_broker(context, request), Reply::Registered)
        }
        ControllerOperation::Heartbeat(request) => {
            with(heartbeats::heartbeat(context, request), Reply::Beaten)
        }
        ControllerOperation::AlterPartition(request) => {
            with(alter_partition::alter_partition(context, request), Reply::Altered)
        }
        ControllerOperation::CreateTopics(request) => with(topics::create(context, request), Reply::Created),
        ControllerOperation::DeleteTopics(request) => done(topic_changes::delete(context, request)),
        ControllerOperation::AssignReplicasToDirs(request) => done(log_dirs::assign(context, request)),
        ControllerOperation::ReportLogEnds(request) => {
            done(unclean_recovery::report_log_ends(context, request))
        }
        ControllerOperation::ElectLeaders(request)
            if request.election_type == elect_leaders::UNCLEAN
                && request.timeout_ms > 0
                && elect_leaders::expects_report(context) =>
        {
            (Vec::new(), Reply::Done)
        }
        ControllerOperation::ElectLeaders(request) => done(elect_leaders::elect_leaders(context, request)),
        ControllerOperation::Reassign(request) => done(reassignments::alter(context, request)),
    }
}

fn with<A: DecisionResponse>(
    decision: Decision<A>,
    reply: impl FnOnce(A) -> Reply,
) -> (Vec<MetadataRecord>, Reply) {
    (decision.records, reply(decision.response))
}

fn done<A: DecisionResponse>(decision: Decision<A>) -> (Vec<MetadataRecord>, Reply) {
    with(decision, |_| Reply::Done)
}

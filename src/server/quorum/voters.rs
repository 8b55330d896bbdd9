//! DescribeQuorum (55), AddRaftVoter (80), RemoveRaftVoter (81). The quorum leader handles them; a broker forwards them
//! to it.

use klamm_controller::quorum::{
    Endpoint, ReplicaKey, ReplicaProgress, Response, Voter, VoterChangeRequest, wire,
};
use klamm_controller::{Controller, QuorumDescription};
use klamm_net::Reply;
use klamm_protocol::messages::add_raft_voter_request::AddRaftVoterRequest;
use klamm_protocol::messages::add_raft_voter_response::AddRaftVoterResponse;
use klamm_protocol::messages::describe_quorum_request::DescribeQuorumRequest;
use klamm_protocol::messages::describe_quorum_response::{
    DescribeQuorumResponse, Listener, Node, PartitionData, ReplicaState, TopicData,
};
use klamm_protocol::messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use klamm_protocol::messages::remove_raft_voter_response::RemoveRaftVoterResponse;
use klamm_protocol::{DecodeError, ErrorCode, Request, Str};
use klamm_types::{METADATA_TOPIC, Uuid};

use crate::request::call::{Call, text};

/// The first version whose response has directory ids and voter endpoints.
const DIRECTORIES_FROM: i16 = 2;

/// DescribeQuorum, versions 0 to 2.
pub fn describe(controller: &Controller, mut call: Call) -> Result<Reply, DecodeError> {
    let request: DescribeQuorumRequest = call.decode()?;
    call.forget_frame();
    let controller = controller.clone();
    Ok(Reply::Later(Box::pin(async move {
        let is_metadata = matches!(&*request.topics, [topic] if &*topic.topic_name == METADATA_TOPIC
            && matches!(&*topic.partitions, [partition] if partition.partition_index == 0));
        if !is_metadata {
            return call.respond(&without_quorum(request));
        }
        let known = controller.describe_quorum().await;
        let passed_on = match &known {
            Some(known) if known.leads => None,
            _ => controller.pass_on(&request).await,
        };
        let mut response = passed_on.unwrap_or_else(|| described(&known.unwrap_or_default()));
        if call.version < DIRECTORIES_FROM {
            forget_directories(&mut response);
        }
        call.respond(&response)
    })))
}

/// Only partition 0 of the metadata log has a quorum, so every requested partition gets an error.
fn without_quorum(request: DescribeQuorumRequest) -> DescribeQuorumResponse {
    let error = ErrorCode::UnknownTopicOrPartition;
    let partition = |partition_index| PartitionData {
        partition_index,
        error_code: error.code(),
        error_message: text("only partition 0 of __cluster_metadata has a quorum"),
        ..Default::default()
    };
    let topics = request.topics.into_iter().map(|topic| TopicData {
        topic_name: topic.topic_name,
        partitions: topic.partitions.iter().map(|requested| partition(requested.partition_index)).collect(),
        ..Default::default()
    });
    DescribeQuorumResponse { topics: topics.collect(), ..Default::default() }
}

/// Clears the fields that older versions cannot encode.
fn forget_directories(response: &mut DescribeQuorumResponse) {
    response.nodes.clear();
    let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for replica in partitions.flat_map(|it| it.current_voters.iter_mut().chain(&mut it.observers)) {
        replica.replica_directory_id = Uuid::ZERO;
    }
}

fn described(known: &QuorumDescription) -> DescribeQuorumResponse {
    let state = |replica: &ReplicaProgress| ReplicaState {
        replica_id: replica.key.id,
        replica_directory_id: replica.key.directory_id,
        log_end_offset: replica.offset.0,
        last_fetch_timestamp: replica.last_fetch_ms,
        last_caught_up_timestamp: replica.last_caught_up_ms,
        ..Default::default()
    };
    let error = if known.leads { ErrorCode::None } else { ErrorCode::NotLeaderOrFollower };
    let partition = PartitionData {
        partition_index: 0,
        error_code: error.code(),
        error_message: (!known.leads).then(|| not_leading(known.leader_id)),
        leader_id: known.leader_id.unwrap_or(-1),
        leader_epoch: known.epoch,
        high_watermark: known.high_watermark.0,
        current_voters: known.voters.iter().map(state).collect(),
        observers: known.observers.iter().map(state).collect(),
        ..Default::default()
    };
    let topic =
        TopicData { topic_name: METADATA_TOPIC.into(), partitions: vec![partition], ..Default::default() };
    DescribeQuorumResponse {
        topics: vec![topic],
        nodes: known.nodes.iter().map(node).collect(),
        ..Default::default()
    }
}

fn not_leading(leader: Option<i32>) -> Str {
    Str::from(match leader {
        None => "The quorum has no leader. Check that a majority of the voters is running.".to_owned(),
        Some(id) => {
            format!(
                "This node is not the quorum leader, and the leader is unreachable. The last known leader is node \
                {id}."
            )
        }
    })
}

fn node(voter: &Voter) -> Node {
    Node {
        node_id: voter.key.id,
        listeners: voter.endpoints.iter().map(listener).collect(),
        ..Default::default()
    }
}

fn listener(endpoint: &Endpoint) -> Listener {
    Listener {
        name: endpoint.name.as_str().into(),
        host: endpoint.host.as_str().into(),
        port: endpoint.port,
        ..Default::default()
    }
}

/// Has the quorum leader change the voter set, forwarding the request if necessary.
fn change<R: Request + Send + Sync + 'static>(
    controller: &Controller,
    mut call: Call,
    request: R,
    checked: Result<VoterChangeRequest, Rejected>,
    response_of: fn(i16, Option<Str>) -> R::Response,
) -> Reply {
    call.forget_frame();
    let controller = controller.clone();
    Reply::Later(Box::pin(async move {
        if checked.is_ok()
            && let Some(response) = controller.pass_on(&request).await
        {
            return call.respond(&response);
        }
        let (code, message) = match checked {
            Ok(change) => match controller.change_voters(change).await {
                Some(Response::VoterChange { error, message }) => (error, message.map(Str::from)),
                // A standalone node: not retriable.
                _ => (
                    ErrorCode::InvalidRequest,
                    text("A standalone node without a controller listener cannot change its voters."),
                ),
            },
            Err(rejected) => rejected,
        };
        call.respond(&response_of(code.code(), message))
    }))
}

type Rejected = (ErrorCode, Option<Str>);

fn check(cluster_id: Option<&Str>, own: &str) -> Result<(), Rejected> {
    wire::check_cluster(cluster_id, own).map_err(|code| (code, text(format!("This is cluster {own}."))))
}

/// AddRaftVoter, versions 0 and 1.
pub fn add(controller: &Controller, cluster_id: &str, call: Call) -> Result<Reply, DecodeError> {
    let request: AddRaftVoterRequest = call.decode()?;
    let checked = check(request.cluster_id.as_ref(), cluster_id).map(|()| wire::add::from_request(&request));
    Ok(change(controller, call, request, checked, |error_code, error_message| AddRaftVoterResponse {
        error_code,
        error_message,
        ..Default::default()
    }))
}

/// RemoveRaftVoter, version 0.
pub fn remove(controller: &Controller, cluster_id: &str, call: Call) -> Result<Reply, DecodeError> {
    let request: RemoveRaftVoterRequest = call.decode()?;
    let key = ReplicaKey::new(request.voter_id, request.voter_directory_id);
    let checked = check(request.cluster_id.as_ref(), cluster_id).map(|()| VoterChangeRequest::Remove { key });
    Ok(change(controller, call, request, checked, |error_code, error_message| RemoveRaftVoterResponse {
        error_code,
        error_message,
        ..Default::default()
    }))
}

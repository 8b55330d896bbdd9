//! Membership and offsets against a scripted coordinator, over a real connection.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use klamm_protocol::messages::find_coordinator_response::{Coordinator, FindCoordinatorResponse};
use klamm_protocol::messages::heartbeat_response::HeartbeatResponse;
use klamm_protocol::messages::join_group_request::JoinGroupRequest;
use klamm_protocol::messages::join_group_response::{JoinGroupResponse, JoinGroupResponseMember};
use klamm_protocol::messages::leave_group_response::LeaveGroupResponse;
use klamm_protocol::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use klamm_protocol::messages::offset_commit_request::OffsetCommitRequest;
use klamm_protocol::messages::offset_commit_response::{
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use klamm_protocol::messages::offset_fetch_response::{
    OffsetFetchResponse, OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use klamm_protocol::messages::sync_group_request::SyncGroupRequest;
use klamm_protocol::messages::sync_group_response::SyncGroupResponse;
use klamm_protocol::{ApiKey, ErrorCode};
use klamm_types::TopicName;

use super::*;
use crate::fake::{Fake, MockRequest, MockResponse, SteppedClock};
use crate::{ClientOptions, Cluster};

/// A group with one member, which is the leader of a new generation at each join.
#[derive(Default)]
struct Coordinator1 {
    joins: AtomicUsize,
    heartbeats: AtomicUsize,
    /// The number of initial joins that fail with NOT_COORDINATOR.
    is_elsewhere: usize,
    /// In the first generation, every heartbeat returns REBALANCE_IN_PROGRESS.
    rebalances: bool,
    left: tokio::sync::Notify,
}

impl Coordinator1 {
    fn reply(&self, mut requested: MockRequest) -> MockResponse {
        match requested.key() {
            ApiKey::ApiVersions => requested.respond_api_versions(),
            ApiKey::Metadata => requested.respond(&metadata()),
            ApiKey::FindCoordinator => {
                let found = Coordinator { key: "g".into(), node_id: 1, ..Default::default() };
                requested
                    .respond(&FindCoordinatorResponse { coordinators: vec![found], ..Default::default() })
            }
            ApiKey::JoinGroup => {
                let nth = self.joins.fetch_add(1, Ordering::SeqCst);
                let request: JoinGroupRequest = requested.read();
                requested.respond(&self.joined(nth, &request))
            }
            ApiKey::SyncGroup => {
                let request: SyncGroupRequest = requested.read();
                let assignment = request.assignments[0].assignment.clone();
                requested.respond(&SyncGroupResponse { assignment, ..Default::default() })
            }
            ApiKey::Heartbeat => {
                self.heartbeats.fetch_add(1, Ordering::SeqCst);
                let is_first = self.joins.load(Ordering::SeqCst) <= 2;
                let code = if self.rebalances && is_first {
                    ErrorCode::RebalanceInProgress
                } else {
                    ErrorCode::None
                };
                requested.respond(&HeartbeatResponse { error_code: code.code(), ..Default::default() })
            }
            ApiKey::LeaveGroup => {
                self.left.notify_one();
                requested.respond(&LeaveGroupResponse::default())
            }
            other => panic!("{other:?} was not expected"),
        }
    }

    fn joined(&self, nth: usize, request: &JoinGroupRequest) -> JoinGroupResponse {
        if nth < self.is_elsewhere {
            return JoinGroupResponse { error_code: ErrorCode::NotCoordinator.code(), ..Default::default() };
        }
        if request.member_id.is_empty() {
            let error_code = ErrorCode::MemberIdRequired.code();
            return JoinGroupResponse { error_code, member_id: "m".into(), ..Default::default() };
        }
        let metadata = request.protocols[0].metadata.clone();
        JoinGroupResponse {
            generation_id: i32::try_from(nth).unwrap(),
            protocol_type: Some("consumer".into()),
            protocol_name: Some(request.protocols[0].name.clone()),
            leader: "m".into(),
            member_id: "m".into(),
            members: vec![JoinGroupResponseMember { member_id: "m".into(), metadata, ..Default::default() }],
            ..Default::default()
        }
    }
}

fn metadata() -> MetadataResponse {
    let partitions = (0..2).map(|partition_index| MetadataResponsePartition {
        partition_index,
        leader_id: 1,
        ..Default::default()
    });
    let topic = MetadataResponseTopic {
        name: Some("t".into()),
        partitions: partitions.collect(),
        ..Default::default()
    };
    let brokers = vec![MetadataResponseBroker { node_id: 1, ..Default::default() }];
    MetadataResponse { brokers, controller_id: 1, topics: vec![topic], ..Default::default() }
}

async fn group(script: impl Fn(MockRequest) -> MockResponse + Send + Sync + 'static) -> Group {
    let cluster = Cluster::connect(Fake::bootstrap(script), ClientOptions::default()).await.unwrap();
    Group::new(&cluster, "g")
}

fn join(group: &Group) -> Membership {
    let subscription = Subscription { topics: BTreeSet::from(["t".into()]), ..Default::default() };
    let options =
        GroupOptions { heartbeat_interval: Duration::from_millis(1), commits: false, ..Default::default() };
    Membership::join(group, subscription, &options, "", "id")
}

fn partitions(event: MembershipEvent) -> (&'static str, Vec<i32>) {
    let numbers = |partitions: Vec<TopicPartition>| partitions.iter().map(|one| one.partition).collect();
    match event {
        MembershipEvent::Assigned(partitions) => ("assigned", numbers(partitions)),
        MembershipEvent::Revoked(partitions) => ("revoked", numbers(partitions)),
        MembershipEvent::Lost(partitions) => ("lost", numbers(partitions)),
        MembershipEvent::Failed(error) => panic!("{error}"),
    }
}

#[tokio::test]
async fn a_member_joins_rebalances_and_takes_leave() {
    let coordinator = Arc::new(Coordinator1 { rebalances: true, ..Default::default() });
    let script = Arc::clone(&coordinator);
    let group = group(move |request| script.reply(request)).await;
    let mut membership = join(&group);
    assert_eq!(partitions(membership.next().await), ("assigned", vec![0, 1]));
    assert_eq!(membership.identity().generation_or_epoch, 1);
    assert_eq!(partitions(membership.next().await), ("revoked", vec![0, 1]));
    // The member does not rejoin until the application confirms the revocation.
    assert_eq!(coordinator.joins.load(Ordering::SeqCst), 2);
    membership.released();
    assert_eq!(partitions(membership.next().await), ("assigned", vec![0, 1]));
    assert_eq!(membership.identity().generation_or_epoch, 2);
    membership.leave().await;
    coordinator.left.notified().await;
}

#[tokio::test]
async fn a_coordinator_that_moved_is_found_again() {
    let coordinator = Arc::new(Coordinator1 { is_elsewhere: 2, ..Default::default() });
    let script = Arc::clone(&coordinator);
    let group = group(move |request| script.reply(request)).await;
    let mut membership = join(&group);
    assert_eq!(partitions(membership.next().await), ("assigned", vec![0, 1]));
    assert_eq!(coordinator.joins.load(Ordering::SeqCst), 4);
}

fn offset_fetch(request: &MockRequest, group_code: ErrorCode) -> MockResponse {
    let partition = |partition_index, committed_offset, code: ErrorCode| OffsetFetchResponsePartitions {
        partition_index,
        committed_offset,
        committed_leader_epoch: 3,
        metadata: Some("note".into()),
        error_code: code.code(),
        ..Default::default()
    };
    let partitions = vec![
        partition(0, 42, ErrorCode::None),
        partition(1, -1, ErrorCode::None),
        partition(2, -1, ErrorCode::TopicAuthorizationFailed),
    ];
    let topic = OffsetFetchResponseTopics { name: "t".into(), partitions, ..Default::default() };
    let group = OffsetFetchResponseGroup {
        group_id: "g".into(),
        topics: vec![topic],
        error_code: group_code.code(),
        ..Default::default()
    };
    request.respond(&OffsetFetchResponse { groups: vec![group], ..Default::default() })
}

fn offset_commit(requested: &mut MockRequest, code: impl Fn(i32) -> ErrorCode) -> MockResponse {
    let request: OffsetCommitRequest = requested.read();
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| OffsetCommitResponsePartition {
            partition_index: partition.partition_index,
            error_code: code(partition.partition_index).code(),
            ..Default::default()
        });
        OffsetCommitResponseTopic {
            name: topic.name.clone(),
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    requested.respond(&OffsetCommitResponse { topics: topics.collect(), ..Default::default() })
}

#[tokio::test]
async fn offsets_are_read_and_committed_once_the_coordinator_is_ready() {
    let nth = AtomicUsize::new(0);
    let coordinator = Coordinator1::default();
    let group = group(move |mut request: MockRequest| {
        let is_ready = || nth.fetch_add(1, Ordering::SeqCst) > 0;
        match request.key() {
            ApiKey::OffsetFetch if is_ready() => offset_fetch(&request, ErrorCode::None),
            ApiKey::OffsetFetch => offset_fetch(&request, ErrorCode::CoordinatorLoadInProgress),
            ApiKey::OffsetCommit => offset_commit(&mut request, |partition| match partition {
                1 => ErrorCode::OffsetMetadataTooLarge,
                _ => ErrorCode::None,
            }),
            _ => coordinator.reply(request),
        }
    })
    .await;
    let partition = |number| TopicPartition::new(TopicName::new("t").unwrap(), number);
    let found = group.committed(None, true).await.unwrap();
    let expected = Committed { offset: 42, leader_epoch: 3, metadata: "note".into(), is_mirrored: false };
    assert_eq!(found[&partition(0)], Ok(expected.clone()));
    assert!(!found.contains_key(&partition(1)), "nothing is committed there");
    assert_eq!(found[&partition(2)], Err(ErrorCode::TopicAuthorizationFailed));
    let due = [(partition(0), expected.clone()), (partition(1), expected)].into();
    let outcomes = group.commit(&ConsumerGroupMetadata::default(), &due, &[].into()).await.unwrap();
    assert_eq!(outcomes[&partition(0)], ErrorCode::None);
    assert_eq!(outcomes[&partition(1)], ErrorCode::OffsetMetadataTooLarge);
}

#[tokio::test]
async fn offsets_are_renewed_when_assigned_and_after_a_suspension_but_never_over_a_newer_commit() {
    let coordinator = Coordinator1::default();
    let (sender, mut heard) = mpsc::unbounded_channel();
    let (fetching, mut fetches) = mpsc::unbounded_channel();
    let is_stable = Arc::new(Mutex::new(false));
    let stable = Arc::clone(&is_stable);
    let script = move |mut requested: MockRequest| match requested.key() {
        ApiKey::OffsetFetch => {
            fetching.send(()).unwrap();
            let error_code = if *stable.lock() { 0 } else { ErrorCode::UnstableOffsetCommit.code() };
            let partitions = [0, 1].map(|partition_index| OffsetFetchResponsePartitions {
                partition_index,
                committed_offset: 5,
                error_code,
                ..Default::default()
            });
            let topics = vec![OffsetFetchResponseTopics {
                name: "t".into(),
                partitions: partitions.into(),
                ..Default::default()
            }];
            let groups = vec![OffsetFetchResponseGroup { topics, ..Default::default() }];
            requested.respond(&OffsetFetchResponse { groups, ..Default::default() })
        }
        ApiKey::OffsetCommit => {
            let request: OffsetCommitRequest = requested.read();
            assert_eq!(request.generation_id_or_member_epoch, 1);
            let offsets =
                request.topics[0].partitions.iter().map(|it| (it.partition_index, it.committed_offset));
            sender.send(offsets.collect::<Vec<_>>()).unwrap();
            requested.respond(&OffsetCommitResponse::default())
        }
        _ => coordinator.reply(requested),
    };
    let clock = SteppedClock::new();
    let options = ClientOptions { clock: Arc::<SteppedClock>::clone(&clock), ..ClientOptions::default() };
    let group = Group::new(&Cluster::connect(Fake::bootstrap(script), options).await.unwrap(), "g");
    let subscription = Subscription { topics: BTreeSet::from(["t".into()]), ..Default::default() };
    let options = GroupOptions { heartbeat_interval: Duration::from_millis(1), ..Default::default() };
    let member = Membership::join(&group, subscription, &options, "", "id");
    fetches.recv().await.unwrap();
    let newer =
        (TopicPartition::new(TopicName::new("t").unwrap(), 0), Committed { offset: 9, ..Default::default() });
    group.commit(&member.identity(), &[newer].into(), &[].into()).await.unwrap();
    *is_stable.lock() = true;
    assert_eq!(heard.recv().await.unwrap(), [(0, 9)]);
    assert_eq!(heard.recv().await.unwrap(), [(1, 5)]);
    clock.step_days(1);
    assert_eq!(heard.recv().await.unwrap(), [(0, 5), (1, 5)]);
}

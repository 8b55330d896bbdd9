//! Members and offsets of share groups, over sockets.

use klamm_protocol::Str;
use klamm_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use klamm_protocol::messages::consumer_group_describe_request::ConsumerGroupDescribeRequest;
use klamm_protocol::messages::delete_groups_request::DeleteGroupsRequest;
use klamm_protocol::messages::delete_share_group_offsets_request::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
};
use klamm_protocol::messages::describe_groups_request::DescribeGroupsRequest;
use klamm_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsRequestTopic,
};
use klamm_protocol::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponse;
use klamm_protocol::messages::initialize_share_group_state_request::{
    InitializeShareGroupStateRequest, InitializeStateData, PartitionData,
};
use klamm_protocol::messages::list_groups_request::ListGroupsRequest;
use klamm_protocol::messages::share_group_describe_request::ShareGroupDescribeRequest;
use klamm_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use klamm_protocol::messages::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use tokio::net::UnixStream;

use crate::coordinators::groups;
use crate::server::metrics;
use crate::storage::adoption;
use crate::support::eventually;
use crate::support::in_process::{Client, TestBroker, batch, name_of};

pub fn heartbeat(group: &str, member_epoch: i32, topic: &str) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: "m".into(),
        member_epoch,
        subscribed_topic_names: Some(vec![topic.into()]),
        ..Default::default()
    }
}

pub fn describe(group: &str) -> ShareGroupDescribeRequest {
    ShareGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() }
}

/// Start offsets for the partitions from 0 on.
pub fn alter(group: &str, topic: &str, starts: &[i64]) -> AlterShareGroupOffsetsRequest {
    let partitions = (0..).zip(starts).map(|(partition_index, &start_offset)| {
        AlterShareGroupOffsetsRequestPartition { partition_index, start_offset, ..Default::default() }
    });
    let topic_name = topic.into();
    let partitions = partitions.collect();
    let topics = vec![AlterShareGroupOffsetsRequestTopic { topic_name, partitions, ..Default::default() }];
    AlterShareGroupOffsetsRequest { group_id: group.into(), topics, ..Default::default() }
}

pub fn delete_offsets(group: &str, topic: &str) -> DeleteShareGroupOffsetsRequest {
    let topics = vec![DeleteShareGroupOffsetsRequestTopic { topic_name: topic.into(), ..Default::default() }];
    DeleteShareGroupOffsetsRequest { group_id: group.into(), topics, ..Default::default() }
}

/// Of partition 0 of a topic, or of all that the group has.
pub fn offsets(group: &str, topic: Option<&str>) -> DescribeShareGroupOffsetsRequest {
    let topics = topic.map(Str::from).map(|topic_name| {
        vec![DescribeShareGroupOffsetsRequestTopic { topic_name, partitions: vec![0], ..Default::default() }]
    });
    let groups =
        vec![DescribeShareGroupOffsetsRequestGroup { group_id: group.into(), topics, ..Default::default() }];
    DescribeShareGroupOffsetsRequest { groups, ..Default::default() }
}

pub fn starts_and_lags(response: &DescribeShareGroupOffsetsResponse) -> Vec<(i64, i64)> {
    assert_eq!(name_of(response.groups[0].error_code), "NONE");
    let partitions = response.groups[0].topics.iter().flat_map(|topic| &topic.partitions);
    partitions
        .inspect(|it| assert_eq!(name_of(it.error_code), "NONE"))
        .map(|it| (it.start_offset, it.lag))
        .collect()
}

/// Joins, and waits for partitions. Returns them with the member's epoch.
pub async fn assigned(connect: impl Fn() -> Client, group: &str, topic: &str) -> (Vec<i32>, i32) {
    eventually("the member has partitions", || async {
        let response = connect().call(1, &heartbeat(group, 0, topic)).await;
        Some((response.assignment?.topic_partitions.pop()?.partitions, response.member_epoch))
    })
    .await
}

/// A broker whose topic `t` has three records in the first of two partitions.
async fn broker() -> (TestBroker, Client) {
    let settings = [
        ("offsets.topic.num.partitions", "1"),
        ("share.coordinator.state.topic.num.partitions", "2"),
        ("klamm.metrics.listener", "127.0.0.1:0"),
    ];
    let broker = TestBroker::with(1, &settings).await;
    let mut client = groups::ready(&broker).await;
    client.create_topic("t", 2, &[]).await;
    client.produce("t", 0, batch([&b"job"[..]; 3])).await;
    (broker, client)
}

#[tokio::test]
async fn a_member_is_listed_and_described_and_stays_over_a_restart() {
    let (mut broker, _) = broker().await;
    assert_eq!(assigned(|| broker.connect(), "g", "t").await, (vec![0, 1], 3));
    broker.restart().await;
    let group = eventually("the group is loaded", || async {
        broker.connect().call(1, &describe("g")).await.groups.pop().filter(|group| group.error_code == 0)
    })
    .await;
    assert_eq!((&*group.group_state, &*group.assignor_name, group.group_epoch), ("Stable", "simple", 3));
    assert_eq!(&*group.members[0].assignment.topic_partitions[0].topic_name, "t");
    let mut client = broker.connect();
    assert_eq!(client.call(1, &heartbeat("g", 3, "t")).await.member_epoch, 3);
    assert_eq!(starts_and_lags(&client.call(1, &offsets("g", None)).await), [(-1, -1); 2]);
    assert_eq!(name_of(client.call(0, &delete_offsets("g", "t")).await.error_code), "NON_EMPTY_GROUP");
    assert_eq!(client.call(1, &heartbeat("g", -1, "t")).await.member_epoch, -1);
    let list = ListGroupsRequest { types_filter: vec!["Share".into()], ..Default::default() };
    let listed = client.call(5, &list).await.groups.remove(0);
    assert_eq!(
        [&*listed.group_type, &*listed.protocol_type, &*listed.group_state],
        ["share", "share", "Empty"]
    );
}

#[tokio::test]
async fn offsets_are_altered_described_and_deleted() {
    let (_broker, mut client) = broker().await;
    for start in [2, 1] {
        let altered = client.call(0, &alter("g", "t", &[start, -2, 0])).await;
        let codes: Vec<_> = altered.responses[0].partitions.iter().map(|it| name_of(it.error_code)).collect();
        assert_eq!(codes, ["NONE", "INVALID_REQUEST", "UNKNOWN_TOPIC_OR_PARTITION"]);
        assert_eq!(starts_and_lags(&client.call(0, &offsets("g", Some("t"))).await), [(start, -1)]);
        assert_eq!(starts_and_lags(&client.call(1, &offsets("g", None)).await), [(start, 3 - start)]);
    }
    for expected in ["NONE", "UNKNOWN_TOPIC_OR_PARTITION"] {
        assert_eq!(
            name_of(client.call(0, &delete_offsets("g", "t")).await.responses[0].error_code),
            expected
        );
    }
    assert_eq!(starts_and_lags(&client.call(1, &offsets("g", None)).await), []);
    for topic in ["t", "absent"] {
        assert_eq!(starts_and_lags(&client.call(1, &offsets("g", Some(topic))).await), [(-1, -1)]);
    }
    assert_eq!(name_of(client.call(0, &alter("", "t", &[0])).await.error_code), "INVALID_GROUP_ID");
}

#[tokio::test]
async fn a_deleted_group_takes_its_state_along_in_every_version() {
    let (_broker, mut client) = broker().await;
    for version in 0..=3 {
        client.call(0, &alter("g", "t", &[1])).await;
        assert_eq!(starts_and_lags(&client.call(1, &offsets("g", Some("t"))).await), [(1, 2)]);
        let delete = DeleteGroupsRequest { groups_names: vec!["g".into()], ..Default::default() };
        assert_eq!(name_of(client.call(version, &delete).await.results[0].error_code), "NONE");
        assert_eq!(name_of(client.call(1, &describe("g")).await.groups[0].error_code), "GROUP_ID_NOT_FOUND");
        assert_eq!(starts_and_lags(&client.call(1, &offsets("g", Some("t"))).await), [(-1, -1)]);
    }
}

#[tokio::test]
async fn state_that_an_earlier_group_left_behind_does_not_fence_a_new_one() {
    let (broker, mut client) = broker().await;
    let topic_id = client.call(0, &alter("other", "t", &[0, 0])).await.responses[0].topic_id;
    let partitions = vec![PartitionData { state_epoch: 900, start_offset: 2, ..Default::default() }];
    let topics = vec![InitializeStateData { topic_id, partitions, ..Default::default() }];
    let left = InitializeShareGroupStateRequest { group_id: "g".into(), topics, ..Default::default() };
    assert_eq!(name_of(client.call(0, &left).await.results[0].partitions[0].error_code), "NONE");
    assert_eq!(assigned(|| broker.connect(), "g", "t").await, (vec![0, 1], 902));
    assert_eq!(starts_and_lags(&client.call(1, &offsets("g", None)).await), [(-1, -1); 2]);
}

#[tokio::test]
async fn a_name_belongs_to_one_type_of_group() {
    let (_broker, mut client) = broker().await;
    client.call(0, &alter("g", "t", &[0])).await;
    client.call(9, &groups::commit("classic", 0, 1)).await;
    let as_classic = DescribeGroupsRequest { groups: vec!["g".into()], ..Default::default() };
    let as_consumers = ConsumerGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
    let codes = [
        client.call(9, &groups::commit("g", 0, 1)).await.topics[0].partitions[0].error_code,
        client.call(6, &as_classic).await.groups[0].error_code,
        client.call(1, &as_consumers).await.groups[0].error_code,
        client.call(1, &heartbeat("classic", 0, "t")).await.error_code,
        client.call(1, &describe("classic")).await.groups[0].error_code,
        client.call(0, &alter("classic", "t", &[0])).await.error_code,
        client.call(0, &delete_offsets("classic", "t")).await.error_code,
    ];
    assert_eq!(codes.map(name_of), ["GROUP_ID_NOT_FOUND"; 7]);
    assert_eq!(
        name_of(client.call(9, &groups::join("g", "")).await.error_code),
        "INCONSISTENT_GROUP_PROTOCOL"
    );
}

#[tokio::test]
async fn share_version_0_rejects_every_request() {
    let (_broker, mut client) = broker().await;
    let off = FeatureUpdateKey { feature: "share.version".into(), upgrade_type: 2, ..Default::default() };
    client.call(2, &UpdateFeaturesRequest { feature_updates: vec![off], ..Default::default() }).await;
    let codes = [
        client.call(1, &heartbeat("g", 0, "t")).await.error_code,
        client.call(1, &describe("g")).await.groups[0].error_code,
        client.call(1, &offsets("g", None)).await.groups[0].error_code,
        client.call(0, &alter("g", "t", &[0])).await.error_code,
        client.call(0, &delete_offsets("g", "t")).await.error_code,
    ];
    assert_eq!(codes.map(name_of), ["UNSUPPORTED_VERSION"; 5]);
}

#[tokio::test]
async fn metrics_have_a_share_groups_members_start_offsets_and_lags() {
    let (broker, mut client) = broker().await;
    client.call(0, &alter("g", "t", &[1, 0])).await;
    assigned(|| broker.connect(), "g", "t").await;
    let address = broker.node().ready().metrics.as_ref().unwrap().to_string();
    let page = tokio::task::spawn_blocking(move || metrics::page(&address)).await.unwrap();
    for line in [
        r#"kafka_consumergroup_members{consumergroup="g"} 1"#,
        r#"kafka_consumergroup_current_offset{consumergroup="g",topic="t",partition="0"} 1"#,
        r#"kafka_consumergroup_lag_sum{consumergroup="g",topic="t"} 2"#,
    ] {
        assert!(page.lines().any(|shown| shown == line), "{line}\n{page}");
    }
}

#[tokio::test]
async fn a_share_group_of_kafka_goes_on_with_its_state() {
    let copy = adoption::copy_of("release-4.4");
    let broker = adoption::start(&[copy.path()]).await.unwrap();
    let connect = || {
        let (ours, theirs) = UnixStream::pair().unwrap();
        broker.attach(theirs);
        Client::over(ours)
    };
    assert_eq!(assigned(connect, "share-group", "shared").await, (vec![0], 5));
    let described = starts_and_lags(&connect().call(1, &offsets("share-group", None)).await);
    assert!(matches!(described[..], [(0.., 0)]), "all ten records were finished: {described:?}");
    broker.shutdown().await.unwrap();
}

//! The KIP-848 member state machine against scripted responses, without a clock or socket.

use klamm_net::outgoing::ConnectionError;
use klamm_protocol::messages::consumer_group_heartbeat_response::TopicPartitions as Given;

use super::*;

const ID: Uuid = Uuid([7; 16]);

fn parts(parts: &[i32]) -> Vec<PartitionKey> {
    parts.iter().map(|&partition| ("t".into(), partition)).collect()
}

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn member() -> Reconciling {
    let options = GroupOptions { remote_assignor: Some("range".into()), ..Default::default() };
    let mut member = Reconciling::new("g", "id", options, None, None, Backoff::default());
    member.subscribed(at(0), &BTreeSet::from(["t".into()]), &PartitionCounts::new());
    member
}

fn heartbeat(member: &mut Reconciling, now: Duration) -> ConsumerGroupHeartbeatRequest {
    match member.next(now) {
        Step::Send(question) => match *question {
            Call::Reconcile(request) => request,
            other => panic!("a heartbeat was expected, not {other:?}"),
        },
        other => panic!("a heartbeat was expected, not {other:?}"),
    }
}

fn notifications(member: &mut Reconciling, now: Duration) -> Notification {
    match member.next(now) {
        Step::Notify(notifications) => notifications,
        other => panic!("news were expected, not {other:?}"),
    }
}

fn respond(member: &mut Reconciling, now: Duration, epoch: i32, target: Option<&[i32]>) {
    let given = |target: &[i32]| Assignment {
        topic_partitions: vec![Given { topic_id: ID, partitions: target.to_vec(), ..Default::default() }],
        ..Default::default()
    };
    let response = ConsumerGroupHeartbeatResponse {
        member_id: Some("id".into()),
        member_epoch: epoch,
        heartbeat_interval_ms: 5_000,
        assignment: target.map(given),
        ..Default::default()
    };
    member.on_response(now, Ok(Response::Reconcile(response)));
}

fn owned(request: &ConsumerGroupHeartbeatRequest) -> Option<Vec<i32>> {
    let topics = request.topic_partitions.as_ref()?;
    Some(topics.iter().flat_map(|topic| topic.partitions.clone()).collect())
}

fn name_topics(member: &mut Reconciling, now: Duration) {
    assert!(matches!(member.next(now), Step::Send(question) if *question == Call::Names(vec![ID])));
    member.on_response(now, Ok(Response::Names(BTreeMap::from([(ID, "t".into())]))));
}

/// A member that owns `owned` in epoch 3, at second 0.
fn settled(parts_owned: &[i32]) -> Reconciling {
    let mut member = member();
    heartbeat(&mut member, at(0));
    respond(&mut member, at(0), 3, Some(parts_owned));
    name_topics(&mut member, at(0));
    assert_eq!(notifications(&mut member, at(0)), Notification::Assigned(parts(parts_owned)));
    assert_eq!(owned(&heartbeat(&mut member, at(0))), Some(parts_owned.to_vec()));
    respond(&mut member, at(0), 3, None);
    member
}

#[test]
fn the_first_heartbeat_has_all_fields_and_later_ones_only_changes() {
    let mut member = member();
    let first = heartbeat(&mut member, at(0));
    assert_eq!((first.member_epoch, &*first.member_id, owned(&first)), (0, "id", Some(vec![])));
    assert_eq!(first.subscribed_topic_names.as_deref(), Some(&["t".into()][..]));
    assert_eq!((first.rebalance_timeout_ms, first.server_assignor.as_deref()), (300_000, Some("range")));
    respond(&mut member, at(0), 1, Some(&[0]));
    name_topics(&mut member, at(0));
    notifications(&mut member, at(0));
    let second = heartbeat(&mut member, at(0));
    assert_eq!((second.member_epoch, owned(&second)), (1, Some(vec![0])));
    assert_eq!((second.subscribed_topic_names, second.rebalance_timeout_ms), (None, -1));
    respond(&mut member, at(0), 1, None);
    assert!(matches!(member.next(at(1)), Step::Wait(Some(next)) if next == at(5)), "as the broker asks");
    assert_eq!(owned(&heartbeat(&mut member, at(5))), None);
}

#[test]
fn revocations_precede_assignments_and_are_reported_at_once() {
    let mut member = settled(&[0, 1]);
    assert_eq!(owned(&heartbeat(&mut member, at(5))), None);
    respond(&mut member, at(5), 4, Some(&[1, 2]));
    assert_eq!(notifications(&mut member, at(5)), Notification::Revoke(parts(&[0])));
    // While the application revokes, heartbeats continue and report no change.
    assert_eq!(owned(&heartbeat(&mut member, at(10))), None);
    respond(&mut member, at(10), 4, None);
    member.released(at(11));
    assert_eq!(notifications(&mut member, at(11)), Notification::Assigned(parts(&[2])));
    assert_eq!(owned(&heartbeat(&mut member, at(11))), Some(vec![1, 2]));
}

#[test]
fn a_member_that_is_fenced_has_lost_everything_and_starts_again() {
    for code in [ErrorCode::FencedMemberEpoch, ErrorCode::UnknownMemberId, ErrorCode::GroupIdNotFound] {
        let mut member = settled(&[0]);
        heartbeat(&mut member, at(5));
        let on_error = ConsumerGroupHeartbeatResponse { error_code: code.code(), ..Default::default() };
        member.on_response(at(5), Ok(Response::Reconcile(on_error)));
        assert_eq!(notifications(&mut member, at(5)), Notification::Lost(parts(&[0])));
        let again = heartbeat(&mut member, at(5));
        assert_eq!((again.member_epoch, owned(&again)), (0, Some(vec![])));
        assert!(again.subscribed_topic_names.is_some());
    }
}

#[test]
fn a_response_that_is_read_after_a_suspension_does_not_delay_the_next_heartbeat() {
    let mut member = settled(&[0]);
    heartbeat(&mut member, at(5));
    respond(&mut member, at(600), 3, None);
    assert_eq!(heartbeat(&mut member, at(600)).member_epoch, 3);
}

#[test]
fn after_a_lost_response_all_fields_are_sent_again() {
    let mut member = settled(&[0]);
    heartbeat(&mut member, at(5));
    member.on_response(
        at(5),
        Err(ClientError::from(ConnectionError::Disconnected { peer: "h:1".into(), why: "reset".into() })),
    );
    assert!(matches!(member.next(at(5)), Step::Wait(Some(later)) if later > at(5)));
    let again = heartbeat(&mut member, at(6));
    assert_eq!((again.member_epoch, owned(&again)), (3, Some(vec![0])));
    assert!(again.subscribed_topic_names.is_some());
}

#[test]
fn topics_wait_until_their_names_are_known() {
    let mut member = member();
    heartbeat(&mut member, at(0));
    respond(&mut member, at(0), 1, Some(&[0]));
    assert!(matches!(member.next(at(0)), Step::Send(question) if *question == Call::Names(vec![ID])));
    member.on_response(at(0), Ok(Response::Names(BTreeMap::new())));
    assert!(matches!(member.next(at(0)), Step::Wait(Some(_))));
    name_topics(&mut member, at(1));
    assert_eq!(notifications(&mut member, at(1)), Notification::Assigned(parts(&[0])));
}

#[test]
fn goodbye_is_for_good_unless_the_member_is_static() {
    let is = |member: &Reconciling, epoch: i32| matches!(member.leave_request(), Some(LeaveRequest::Reconciling(request)) if request.member_epoch == epoch);
    assert!(is(&settled(&[0]), -1));
    let mut member = settled(&[0]);
    member.options.instance_id = Some("i".into());
    assert!(is(&member, -2));
}

#[test]
fn an_empty_assignment_is_reported() {
    let mut member = member();
    heartbeat(&mut member, at(0));
    respond(&mut member, at(0), 1, None);
    assert_eq!(notifications(&mut member, at(0)), Notification::Assigned(Vec::new()));
}

//! Time limits, and what is shown of transactions (rules 10 and 11 of the facts).

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::list_transactions_request::ListTransactionsRequest;

use super::world::{BY_BROKER, BY_CLIENT, ID, SECOND, TIMEOUT_MS, World};
use crate::transactions::{Answer, MarkerResult, Request, Shard, Status};

const DAY_MS: i64 = 24 * 3600 * 1000;

#[test]
fn a_transaction_that_takes_too_long_is_aborted_and_its_epoch_with_it() {
    for version in [1, 2] {
        let mut world = World::new(version);
        let producer = world.init(None).unwrap();
        world.add(BY_CLIENT, producer, &[("a", 0)]);
        world.pass(i64::from(TIMEOUT_MS) / 2);
        world.add(BY_CLIENT, producer, &[("a", 1)]);
        world.elect();
        world.pass(i64::from(TIMEOUT_MS) / 2);
        assert_eq!(world.known().status, Status::Ongoing);
        world.pass(10_000);
        assert_eq!(world.known().status, Status::PrepareAbort);
        assert_eq!(world.markers[0].producer_epoch.0, producer.1 + 1);
        world.mark(MarkerResult::Written);
        assert_eq!(world.add(BY_CLIENT, producer, &[("a", 0)]), [ErrorCode::ProducerFenced]);
        // In the second protocol the producer takes it for its own abort, and goes on.
        let ended = world.end(SECOND, producer, false);
        let expected = if version == 2 { Ok((producer.0, 1)) } else { Err(ErrorCode::ProducerFenced) };
        assert_eq!(ended, expected);
        assert!(world.end(SECOND, producer, true).is_err());
        assert_eq!(world.shard.next_deadline_ms(), None);
    }
}

#[test]
fn a_two_phase_commit_has_no_time_limit() {
    let mut world = World::new(2);
    world.settings.two_phase_commit = true;
    let request = InitProducerIdRequest { enable2_pc: true, ..Default::default() };
    let producer = world.init_with(6, request, None).unwrap();
    world.add(BY_BROKER, producer, &[("a", 0)]);
    assert_eq!(world.shard.next_deadline_ms(), None);
    world.pass(100 * DAY_MS);
    world.call(Shard::expire);
    assert_eq!(world.known().status, Status::Ongoing);
}

#[test]
fn a_wall_clock_that_jumps_back_only_delays_an_abort() {
    let mut world = World::new(2);
    let producer = world.init(None).unwrap();
    world.add(BY_BROKER, producer, &[("a", 0)]);
    world.now.wall_ms -= 3_600_000;
    world.pass(i64::from(TIMEOUT_MS) + 10_000);
    assert_eq!(world.known().status, Status::Ongoing);
    assert!(world.shard.next_deadline_ms().unwrap() > world.now.timer_ms);
    world.pass(3_600_000);
    assert_eq!(world.known().status, Status::PrepareAbort);
}

#[test]
fn ids_that_nobody_uses_are_forgotten() {
    let mut world = World::new(2);
    let producer = world.init(None).unwrap();
    world.pass(7 * DAY_MS - 1);
    world.call(Shard::expire);
    assert!(world.shard.transaction(ID).is_some());
    let producer = world.transact(producer, true);
    world.pass(7 * DAY_MS - 1);
    world.call(Shard::expire);
    assert!(world.shard.transaction(ID).is_some(), "seven days from its last use");
    world.pass(1);
    // The first tombstone is lost: the shard is loaded again, and the id goes in the next round.
    let log = world.log.clone();
    world.call(Shard::expire);
    assert!(world.shard.transaction(ID).is_none());
    world.log = log;
    world.forget_end();
    world.shard = world.loaded();
    assert!(world.shard.transaction(ID).is_some());
    world.call(Shard::expire);
    assert!(world.loaded().transaction(ID).is_none());
    assert_eq!(world.add(BY_BROKER, producer, &[("a", 0)]), [ErrorCode::InvalidProducerIdMapping]);
    assert_eq!(world.init(Some(producer)), Ok((1_001, 0)));
}

#[test]
fn open_transactions_do_not_expire() {
    let mut world = World::new(2);
    let producer = world.init(None).unwrap();
    world.add(BY_BROKER, producer, &[("a", 0)]);
    world.end(SECOND, producer, true).unwrap();
    world.pass(30 * DAY_MS);
    world.call(Shard::expire);
    assert_eq!(world.known().status, Status::PrepareCommit);
}

#[test]
fn transactions_are_described() {
    let mut world = World::new(2);
    let producer = world.init(None).unwrap();
    world.add(BY_BROKER, producer, &[("b", 1), ("a", 0), ("b", 0)]);
    let request = Request::DescribeTransactions(vec![ID.into(), "who".into(), "".into()]);
    let Some(Answer::DescribeTransactions(described)) = world.ask(0, request) else { panic!("no answer") };
    let known = &described[0];
    assert_eq!((&*known.transaction_state, known.transaction_timeout_ms), ("Ongoing", TIMEOUT_MS));
    assert_eq!((known.producer_id, known.producer_epoch), producer);
    assert_eq!(known.transaction_start_time_ms, world.now.wall_ms);
    let topics: Vec<(&str, &[i32])> =
        known.topics.iter().map(|topic| (&*topic.topic, &*topic.partitions)).collect();
    assert_eq!(topics, [("a", &[0][..]), ("b", &[0, 1][..])]);
    assert_eq!(described[1].error_code, ErrorCode::TransactionalIdNotFound.code());
    assert_eq!(described[2].error_code, ErrorCode::InvalidRequest.code());
}

#[test]
fn transactions_are_listed_by_filters() {
    let mut world = World::new(2);
    let (producer_id, epoch) = world.init(None).unwrap();
    let other = InitProducerIdRequest { transactional_id: Some("other".into()), ..Default::default() };
    world.init_with(5, other, None).unwrap();
    world.add(BY_BROKER, (producer_id, epoch), &[("a", 0)]);
    world.pass(5_000);
    let mut list = |request: ListTransactionsRequest| match world.ask(2, Request::ListTransactions(request)) {
        Some(Answer::ListTransactions(listed)) => {
            let mut ids: Vec<String> =
                listed.transaction_states.iter().map(|state| state.transactional_id.to_string()).collect();
            ids.sort();
            let unknown: Vec<String> = listed.unknown_state_filters.iter().map(|it| it.to_string()).collect();
            (listed.error_code, ids.join(" "), unknown.join(" "))
        }
        other => panic!("{other:?}"),
    };
    let none = ListTransactionsRequest::default;
    let found = |ids: &str| (0, ids.to_owned(), String::new());
    assert_eq!(list(none()), found("copier other"));
    let states = vec!["Ongoing".into(), "Bogus".into(), "Dead".into()];
    let by_state = ListTransactionsRequest { state_filters: states, ..none() };
    assert_eq!(list(by_state), (0, "copier".to_owned(), "Bogus".to_owned()));
    let by_producer = ListTransactionsRequest { producer_id_filters: vec![producer_id + 1], ..none() };
    assert_eq!(list(by_producer), found("other"));
    let by_age = |duration_filter| ListTransactionsRequest {
        duration_filter,
        state_filters: vec!["Ongoing".into()],
        ..none()
    };
    assert_eq!((list(by_age(4_999)), list(by_age(5_000))), (found("copier"), found("")));
    let by_name =
        |pattern: &str| ListTransactionsRequest { transactional_id_pattern: Some(pattern.into()), ..none() };
    assert_eq!((list(by_name("co.*")), list(by_name("op"))), (found("copier"), found("")));
    assert_eq!(list(by_name("")), found("copier other"));
    assert_eq!(list(by_name("(")).0, ErrorCode::InvalidRegularExpression.code());
}

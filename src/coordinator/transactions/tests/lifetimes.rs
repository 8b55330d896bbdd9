//! Transaction timeouts, expiration, DescribeTransactions and ListTransactions.

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::list_transactions_request::ListTransactionsRequest;

use super::fixture::{BY_BROKER, BY_CLIENT, END_TXN_V2, Fixture, ID, TIMEOUT_MS};
use crate::transactions::{MarkerResult, Request, Response, Shard, Status};

const DAY_MS: i64 = 24 * 3600 * 1000;

#[test]
fn a_timed_out_transaction_is_aborted_and_its_producer_fenced() {
    for version in [1, 2] {
        let mut fixture = Fixture::new(version);
        let producer = fixture.init(None).unwrap();
        fixture.add(BY_CLIENT, producer, &[("a", 0)]);
        fixture.pass(i64::from(TIMEOUT_MS) / 2);
        fixture.add(BY_CLIENT, producer, &[("a", 1)]);
        fixture.elect();
        fixture.pass(i64::from(TIMEOUT_MS) / 2);
        assert_eq!(fixture.known().status, Status::Ongoing);
        fixture.pass(10_000);
        assert_eq!(fixture.known().status, Status::PrepareAbort);
        assert_eq!(fixture.markers[0].producer_epoch.0, producer.1 + 1);
        fixture.mark(MarkerResult::Written);
        assert_eq!(fixture.add(BY_CLIENT, producer, &[("a", 0)]), [ErrorCode::ProducerFenced]);
        // In transactions v2 the producer sees this as a retry of its own abort, and continues.
        let ended = fixture.end(END_TXN_V2, producer, false);
        let expected = if version == 2 { Ok((producer.0, 1)) } else { Err(ErrorCode::ProducerFenced) };
        assert_eq!(ended, expected);
        assert!(fixture.end(END_TXN_V2, producer, true).is_err());
        assert_eq!(fixture.shard.next_deadline_ms(), None);
    }
}

#[test]
fn a_two_phase_commit_has_no_time_limit() {
    let mut fixture = Fixture::new(2);
    fixture.settings.two_phase_commit = true;
    let request = InitProducerIdRequest { enable2_pc: true, ..Default::default() };
    let producer = fixture.init_with(6, request, None).unwrap();
    fixture.add(BY_BROKER, producer, &[("a", 0)]);
    assert_eq!(fixture.shard.next_deadline_ms(), None);
    fixture.pass(100 * DAY_MS);
    fixture.call(Shard::expire);
    assert_eq!(fixture.known().status, Status::Ongoing);
}

#[test]
fn a_wall_clock_that_jumps_back_only_delays_an_abort() {
    let mut fixture = Fixture::new(2);
    let producer = fixture.init(None).unwrap();
    fixture.add(BY_BROKER, producer, &[("a", 0)]);
    fixture.now.wall_ms -= 3_600_000;
    fixture.pass(i64::from(TIMEOUT_MS) + 10_000);
    assert_eq!(fixture.known().status, Status::Ongoing);
    assert!(fixture.shard.next_deadline_ms().unwrap() > fixture.now.timer_ms);
    fixture.pass(3_600_000);
    assert_eq!(fixture.known().status, Status::PrepareAbort);
}

#[test]
fn idle_transactional_ids_expire() {
    let mut fixture = Fixture::new(2);
    let producer = fixture.init(None).unwrap();
    fixture.pass(7 * DAY_MS - 1);
    fixture.call(Shard::expire);
    assert!(fixture.shard.transaction(ID).is_some());
    let producer = fixture.transact(producer, true);
    fixture.pass(7 * DAY_MS - 1);
    fixture.call(Shard::expire);
    assert!(fixture.shard.transaction(ID).is_some(), "seven days from its last use");
    fixture.pass(1);
    // The first tombstone is lost: the shard is reloaded, and the id expires in the next round.
    let log = fixture.log.clone();
    fixture.call(Shard::expire);
    assert!(fixture.shard.transaction(ID).is_none());
    fixture.log = log;
    fixture.forget_end();
    fixture.shard = fixture.loaded();
    assert!(fixture.shard.transaction(ID).is_some());
    fixture.call(Shard::expire);
    assert!(fixture.loaded().transaction(ID).is_none());
    assert_eq!(fixture.add(BY_BROKER, producer, &[("a", 0)]), [ErrorCode::InvalidProducerIdMapping]);
    assert_eq!(fixture.init(Some(producer)), Ok((1_001, 0)));
}

#[test]
fn open_transactions_do_not_expire() {
    let mut fixture = Fixture::new(2);
    let producer = fixture.init(None).unwrap();
    fixture.add(BY_BROKER, producer, &[("a", 0)]);
    fixture.end(END_TXN_V2, producer, true).unwrap();
    fixture.pass(30 * DAY_MS);
    fixture.call(Shard::expire);
    assert_eq!(fixture.known().status, Status::PrepareCommit);
}

#[test]
fn transactions_are_described() {
    let mut fixture = Fixture::new(2);
    let producer = fixture.init(None).unwrap();
    fixture.add(BY_BROKER, producer, &[("b", 1), ("a", 0), ("b", 0)]);
    let request = Request::DescribeTransactions(vec![ID.into(), "who".into(), "".into()]);
    let Some(Response::DescribeTransactions(described)) = fixture.send(0, request) else {
        panic!("no answer")
    };
    let known = &described[0];
    assert_eq!((&*known.transaction_state, known.transaction_timeout_ms), ("Ongoing", TIMEOUT_MS));
    assert_eq!((known.producer_id, known.producer_epoch), producer);
    assert_eq!(known.transaction_start_time_ms, fixture.now.wall_ms);
    let topics: Vec<(&str, &[i32])> =
        known.topics.iter().map(|topic| (&*topic.topic, &*topic.partitions)).collect();
    assert_eq!(topics, [("a", &[0][..]), ("b", &[0, 1][..])]);
    assert_eq!(described[1].error_code, ErrorCode::TransactionalIdNotFound.code());
    assert_eq!(described[2].error_code, ErrorCode::InvalidRequest.code());
}

#[test]
fn transactions_are_listed_by_filters() {
    let mut fixture = Fixture::new(2);
    let (producer_id, epoch) = fixture.init(None).unwrap();
    let other = InitProducerIdRequest { transactional_id: Some("other".into()), ..Default::default() };
    fixture.init_with(5, other, None).unwrap();
    fixture.add(BY_BROKER, (producer_id, epoch), &[("a", 0)]);
    fixture.pass(5_000);
    let mut list = |request: ListTransactionsRequest| match fixture
        .send(2, Request::ListTransactions(request))
    {
        Some(Response::ListTransactions(listed)) => {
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

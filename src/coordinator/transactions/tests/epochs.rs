//! Who may write: InitProducerId and EndTxn (rules 1 to 6 of the facts).

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;

use super::world::{BY_BROKER, BY_CLIENT, FIRST, ID, SECOND, TIMEOUT_MS, World};
use crate::transactions::{Answer, MarkerResult, Request, Status};

const LAST: i16 = i16::MAX - 1;

/// A producer that has come to this epoch.
fn aged(world: &mut World, epoch: i16) -> (i64, i16) {
    let (producer_id, _) = world.init(None).unwrap();
    world.rewrite(|known| known.producer_epoch = epoch);
    (producer_id, epoch)
}

#[test]
fn who_has_no_transactional_id_gets_a_fresh_producer_id() {
    let mut world = World::new(2);
    let mut ask = |producer_id, producer_epoch| {
        let request = InitProducerIdRequest {
            transactional_id: None,
            producer_id,
            producer_epoch,
            ..InitProducerIdRequest::default()
        };
        match world.ask(5, Request::InitProducerId(request)) {
            Some(Answer::InitProducerId(given)) => {
                (given.error_code, given.producer_id, given.producer_epoch)
            }
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(ask(-1, -1), (0, 1_000, 0));
    assert_eq!(ask(-1, -1), (0, 1_001, 0));
    assert_eq!(ask(1_000, 0), (0, 1_002, 0));
    let invalid = ErrorCode::InvalidRequest.code();
    assert_eq!(ask(1_000, -1), (invalid, -1, -1));
    assert_eq!(ask(-1, 0), (invalid, -1, -1));
    assert_eq!(world.log.len(), 0, "none of them is remembered");
}

#[test]
fn requests_for_a_producer_id_are_checked() {
    let mut world = World::new(2);
    let mut ask = |request| world.init_with(6, request, None);
    let of = |transaction_timeout_ms| InitProducerIdRequest { transaction_timeout_ms, ..Default::default() };
    assert_eq!(ask(of(-1)), Err(ErrorCode::InvalidTransactionTimeout));
    assert_eq!(ask(of(900_001)), Err(ErrorCode::InvalidTransactionTimeout));
    let keeps = InitProducerIdRequest { keep_prepared_txn: true, ..Default::default() };
    assert_eq!(ask(keeps), Err(ErrorCode::UnsupportedVersion));
    let two_phase = InitProducerIdRequest { enable2_pc: true, ..Default::default() };
    assert_eq!(ask(two_phase.clone()), Err(ErrorCode::TransactionalIdAuthorizationFailed));
    assert!(ask(of(900_000)).is_ok());
    let nameless = InitProducerIdRequest { producer_id: -1, producer_epoch: -1, ..Default::default() };
    let Some(Answer::InitProducerId(answer)) = world.ask(5, Request::InitProducerId(nameless)) else {
        panic!("no answer")
    };
    assert_eq!(answer.error_code, ErrorCode::InvalidRequest.code());
    world.settings.two_phase_commit = true;
    assert_eq!(world.init_with(6, two_phase, None), Ok((1_000, 1)));
    assert_eq!(world.known().timeout_ms, i32::MAX);
}

#[test]
fn a_second_producer_fences_the_first_and_its_open_transaction() {
    for version in [0, 1, 2] {
        let mut world = World::new(version);
        let first = world.init(None).unwrap();
        assert_eq!(world.add(BY_CLIENT, first, &[("a", 0), ("b", 1)]), [ErrorCode::None; 2]);
        assert_eq!(world.init(None), Err(ErrorCode::ConcurrentTransactions));
        assert_eq!(world.known().status, Status::PrepareAbort);
        assert_eq!(world.markers[0].producer_epoch.0, 1, "an epoch that nobody is given");
        assert_eq!(world.init(None), Err(ErrorCode::ConcurrentTransactions), "markers are on their way");
        world.mark(MarkerResult::Written);
        assert_eq!(world.init(None), Ok((first.0, 2)), "transaction.version={version}");
        assert_eq!(world.add(BY_CLIENT, first, &[("a", 0)]), [ErrorCode::ProducerFenced]);
        assert_eq!(world.end(FIRST, first, true), Err(ErrorCode::ProducerFenced));
        assert_eq!(world.end(SECOND, first, true), Err(ErrorCode::ProducerFenced));
        assert_eq!(world.init(Some(first)), Err(ErrorCode::ProducerFenced));
    }
}

#[test]
fn a_fenced_producer_cannot_abort_the_transaction_of_its_successor() {
    for version in [0, 1, 2] {
        let mut world = World::new(version);
        let fenced = world.init(None).unwrap();
        let current = world.init(None).unwrap();
        assert_eq!(world.add(BY_CLIENT, current, &[("a", 0)]), [ErrorCode::None]);
        for stale in [fenced, (77, 0)] {
            assert_eq!(
                world.init(Some(stale)),
                Err(ErrorCode::ProducerFenced),
                "transaction.version={version}"
            );
            assert_eq!((world.known().status, world.written), (Status::Ongoing, 0));
        }
        assert!(world.end(FIRST, current, true).is_ok());
        assert_eq!(world.known().status, Status::PrepareCommit);
    }
}

#[test]
fn a_fence_that_could_not_be_written_costs_no_epoch() {
    for version in [1, 2] {
        let mut world = World::new(version);
        let producer = world.init(None).unwrap();
        world.add(BY_CLIENT, producer, &[("a", 0)]);
        for _ in 0..3 {
            let log = world.log.clone();
            assert_eq!(world.init(None), Err(ErrorCode::ConcurrentTransactions));
            assert_eq!(world.markers.pop().unwrap().producer_epoch.0, producer.1 + 1);
            // The append fails: the shard is loaded again.
            world.log = log;
            world.forget_end();
            world.shard = world.loaded();
            assert_eq!(world.known().producer_epoch, producer.1);
        }
    }
}

#[test]
fn a_producer_goes_on_from_its_own_epoch_and_may_ask_twice() {
    let mut world = World::new(1);
    let first = world.init(None).unwrap();
    assert_eq!(world.init(Some(first)), Ok((first.0, 1)));
    assert_eq!(world.init(Some(first)), Ok((first.0, 1)), "it has not heard the answer");
    world.elect();
    assert_eq!(world.init(Some(first)), Ok((first.0, 1)), "and asks another coordinator");
    assert_eq!(world.init(Some((first.0, 1))), Ok((first.0, 2)));
    assert_eq!(world.init(Some(first)), Err(ErrorCode::ProducerFenced));
    assert_eq!(world.init(None), Ok((first.0, 3)));
    assert_eq!(world.init(Some((first.0, 2))), Err(ErrorCode::ProducerFenced), "another took over");
    assert_eq!(world.init(Some((77, 0))), Err(ErrorCode::ProducerFenced));
}

#[test]
fn an_id_that_was_forgotten_begins_anew_for_its_producer() {
    let mut world = World::new(2);
    assert_eq!(world.init(Some((5, 9))), Ok((1_000, 0)));
}

#[test]
fn a_producer_without_epochs_gets_another_id() {
    let mut world = World::new(1);
    let last = aged(&mut world, LAST);
    assert_eq!(last, (1_000, LAST));
    assert_eq!(world.init(Some(last)), Ok((1_001, 0)));
    assert_eq!(world.init(Some(last)), Ok((1_001, 0)), "asked again");
    assert_eq!(world.init(Some((1_001, 0))), Ok((1_001, 1)));
    assert_eq!(world.init(Some(last)), Err(ErrorCode::ProducerFenced));
}

#[test]
fn transactions_that_use_up_the_epochs_go_on_under_another_id() {
    let mut world = World::new(2);
    let last = aged(&mut world, LAST);
    world.add(BY_BROKER, last, &[("a", 0)]);
    assert_eq!(world.end(SECOND, last, true), Ok((1_001, 0)), "what comes next");
    let marker = &world.markers[0];
    assert_eq!((marker.producer_id.0, marker.producer_epoch.0), (1_000, i16::MAX));
    // The producer is quicker than the markers (KAFKA-18575).
    assert_eq!(world.add(BY_BROKER, (1_001, 0), &[("a", 0)]), [ErrorCode::ConcurrentTransactions]);
    assert_eq!(world.end(SECOND, (1_001, 0), false), Err(ErrorCode::ConcurrentTransactions));
    world.elect();
    world.mark(MarkerResult::Written);
    assert_eq!(world.end(SECOND, last, true), Ok((1_001, 0)), "asked again, after an election");
    assert_eq!(world.end(SECOND, last, false), Err(ErrorCode::InvalidTxnState));
    assert_eq!(world.transact((1_001, 0), true), (1_001, 1));
}

#[test]
fn an_open_transaction_in_the_last_epoch_is_fenced_into_another_id() {
    let mut world = World::new(2);
    let last = aged(&mut world, LAST);
    world.add(BY_BROKER, last, &[("a", 0)]);
    world.pool = 0..0;
    assert_eq!(world.ask_init(), None, "there is no producer id");
    assert_eq!((world.written, world.known().status), (0, Status::Ongoing));
    world.pool = 5_000..5_010;
    let again = world.again.pop().unwrap();
    world.call(|shard, around| shard.handle(around, again));
    assert_eq!(world.known().next_producer_id, 5_000);
    world.mark(MarkerResult::Written);
    assert_eq!(world.init(None), Ok((5_000, 1)));
}

#[test]
fn the_first_protocol_ends_a_transaction_by_its_state() {
    let mut world = World::new(1);
    let producer = world.init(None).unwrap();
    let nothing = Ok((-1, -1));
    assert_eq!(world.end(FIRST, producer, true), Err(ErrorCode::InvalidTxnState));
    assert_eq!(world.end(FIRST, producer, false), Err(ErrorCode::InvalidTxnState));
    for commits in [true, false] {
        world.add(BY_CLIENT, producer, &[("a", 0)]);
        assert_eq!(world.end(FIRST, (producer.0, 1), commits), Err(ErrorCode::ProducerFenced));
        assert_eq!(world.end(FIRST, (1, 0), commits), Err(ErrorCode::InvalidProducerIdMapping));
        assert_eq!(world.end(FIRST, producer, commits), nothing);
        assert_eq!(world.end(FIRST, producer, commits), Err(ErrorCode::ConcurrentTransactions));
        assert_eq!(world.markers[0].transaction_version, 0);
        assert_eq!(world.markers[0].producer_epoch.0, producer.1);
        world.mark(MarkerResult::Written);
        assert_eq!(world.end(FIRST, producer, commits), nothing, "the same again");
        assert_eq!(world.end(FIRST, producer, !commits), Err(ErrorCode::InvalidTxnState));
    }
}

/// The facts' table: abort and commit, each sent again (with the epoch before) and with the current epoch.
#[test]
fn kip_890_the_second_protocol_tells_a_repeat_from_the_next_transaction() {
    use ErrorCode::{InvalidTxnState, ProducerFenced};
    type Outcome = Result<i16, ErrorCode>;
    let table: [(Status, [Outcome; 4]); 3] = [
        (Status::Empty, [Err(ProducerFenced), Ok(1), Err(ProducerFenced), Err(InvalidTxnState)]),
        (Status::CompleteAbort, [Ok(0), Ok(1), Err(InvalidTxnState), Err(InvalidTxnState)]),
        (Status::CompleteCommit, [Err(InvalidTxnState), Ok(1), Ok(0), Err(InvalidTxnState)]),
    ];
    for (status, outcomes) in table {
        let cases = [(false, 1), (false, 0), (true, 1), (true, 0)];
        for ((commits, back), outcome) in cases.into_iter().zip(outcomes) {
            let mut world = World::new(2);
            let mut producer = world.init(None).unwrap();
            producer = world.init(Some(producer)).unwrap();
            if status != Status::Empty {
                producer = world.transact(producer, status == Status::CompleteCommit);
            }
            assert_eq!(world.known().status, status);
            let answer = world.end(SECOND, (producer.0, producer.1 - back), commits);
            let bumps = answer.map(|next| next.1 - producer.1);
            assert_eq!(bumps, outcome, "{status:?}, commits={commits}, {back} epoch(s) back");
        }
    }
}

#[test]
fn kafka_18464_an_empty_abort_gives_the_epoch_to_go_on_with() {
    let mut world = World::new(2);
    let producer = world.init(None).unwrap();
    let next = world.end(SECOND, producer, false).unwrap();
    assert!(world.markers.is_empty());
    assert_eq!(world.transact(next, true), (producer.0, 2));
}

#[test]
fn bufstream_0_1_0_a_delayed_end_does_not_end_the_next_transaction() {
    let mut world = World::new(2);
    let first = world.init(None).unwrap();
    let second = world.transact(first, true);
    world.add(BY_BROKER, second, &[("a", 0)]);
    for commits in [true, false] {
        assert_eq!(world.end(SECOND, first, commits), Err(ErrorCode::ProducerFenced));
    }
    assert_eq!(world.known().status, Status::Ongoing);
}

#[test]
fn old_clients_hear_of_fencing_in_words_that_they_know() {
    let mut world = World::new(1);
    let first = world.init(None).unwrap();
    world.init(None).unwrap();
    let old = ErrorCode::InvalidProducerEpoch;
    let init = |world: &mut World, version| world.init_with(version, Default::default(), Some(first));
    assert_eq!(init(&mut world, 3), Err(old));
    assert_eq!(init(&mut world, 4), Err(ErrorCode::ProducerFenced));
    assert_eq!(world.end(1, first, true), Err(old));
    assert_eq!(world.end(2, first, true), Err(ErrorCode::ProducerFenced));
    assert_eq!(world.add(1, first, &[("a", 0)]), [old]);
    assert_eq!(world.add(2, first, &[("a", 0)]), [ErrorCode::ProducerFenced]);
    assert_eq!(world.known().timeout_ms, TIMEOUT_MS);
    assert!(world.shard.transaction(ID).is_some());
}

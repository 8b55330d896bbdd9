//! Producer ids, epochs and fencing: InitProducerId and EndTxn.

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;

use super::fixture::{BY_BROKER, BY_CLIENT, END_TXN_V1, END_TXN_V2, Fixture, ID, TIMEOUT_MS};
use crate::transactions::{MarkerResult, Request, Response, Status};

const LAST: i16 = i16::MAX - 1;

/// A producer at this epoch.
fn aged(fixture: &mut Fixture, epoch: i16) -> (i64, i16) {
    let (producer_id, _) = fixture.init(None).unwrap();
    fixture.rewrite(|known| known.producer_epoch = epoch);
    (producer_id, epoch)
}

#[test]
fn an_idempotent_producer_gets_a_fresh_producer_id() {
    let mut fixture = Fixture::new(2);
    let mut send = |producer_id, producer_epoch| {
        let request = InitProducerIdRequest {
            transactional_id: None,
            producer_id,
            producer_epoch,
            ..InitProducerIdRequest::default()
        };
        match fixture.send(5, Request::InitProducerId(request)) {
            Some(Response::InitProducerId(given)) => {
                (given.error_code, given.producer_id, given.producer_epoch)
            }
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(send(-1, -1), (0, 1_000, 0));
    assert_eq!(send(-1, -1), (0, 1_001, 0));
    assert_eq!(send(1_000, 0), (0, 1_002, 0));
    let invalid = ErrorCode::InvalidRequest.code();
    assert_eq!(send(1_000, -1), (invalid, -1, -1));
    assert_eq!(send(-1, 0), (invalid, -1, -1));
    assert_eq!(fixture.log.len(), 0, "none of them is remembered");
}

#[test]
fn requests_for_a_producer_id_are_checked() {
    let mut fixture = Fixture::new(2);
    let mut send = |request| fixture.init_with(6, request, None);
    let of = |transaction_timeout_ms| InitProducerIdRequest { transaction_timeout_ms, ..Default::default() };
    assert_eq!(send(of(-1)), Err(ErrorCode::InvalidTransactionTimeout));
    assert_eq!(send(of(900_001)), Err(ErrorCode::InvalidTransactionTimeout));
    let keeps = InitProducerIdRequest { keep_prepared_txn: true, ..Default::default() };
    assert_eq!(send(keeps), Err(ErrorCode::UnsupportedVersion));
    let two_phase = InitProducerIdRequest { enable2_pc: true, ..Default::default() };
    assert_eq!(send(two_phase.clone()), Err(ErrorCode::TransactionalIdAuthorizationFailed));
    assert!(send(of(900_000)).is_ok());
    let nameless = InitProducerIdRequest { producer_id: -1, producer_epoch: -1, ..Default::default() };
    let Some(Response::InitProducerId(response)) = fixture.send(5, Request::InitProducerId(nameless)) else {
        panic!("no answer")
    };
    assert_eq!(response.error_code, ErrorCode::InvalidRequest.code());
    fixture.settings.two_phase_commit = true;
    assert_eq!(fixture.init_with(6, two_phase, None), Ok((1_000, 1)));
    assert_eq!(fixture.known().timeout_ms, i32::MAX);
}

#[test]
fn a_second_producer_fences_the_first_and_its_open_transaction() {
    for version in [0, 1, 2] {
        let mut fixture = Fixture::new(version);
        let first = fixture.init(None).unwrap();
        assert_eq!(fixture.add(BY_CLIENT, first, &[("a", 0), ("b", 1)]), [ErrorCode::None; 2]);
        assert_eq!(fixture.init(None), Err(ErrorCode::ConcurrentTransactions));
        assert_eq!(fixture.known().status, Status::PrepareAbort);
        assert_eq!(fixture.markers[0].producer_epoch.0, 1, "an epoch that nobody is given");
        assert_eq!(fixture.init(None), Err(ErrorCode::ConcurrentTransactions), "markers are on their way");
        fixture.mark(MarkerResult::Written);
        assert_eq!(fixture.init(None), Ok((first.0, 2)), "transaction.version={version}");
        assert_eq!(fixture.add(BY_CLIENT, first, &[("a", 0)]), [ErrorCode::ProducerFenced]);
        assert_eq!(fixture.end(END_TXN_V1, first, true), Err(ErrorCode::ProducerFenced));
        assert_eq!(fixture.end(END_TXN_V2, first, true), Err(ErrorCode::ProducerFenced));
        assert_eq!(fixture.init(Some(first)), Err(ErrorCode::ProducerFenced));
    }
}

#[test]
fn a_fenced_producer_cannot_abort_the_transaction_of_its_successor() {
    for version in [0, 1, 2] {
        let mut fixture = Fixture::new(version);
        let fenced = fixture.init(None).unwrap();
        let current = fixture.init(None).unwrap();
        assert_eq!(fixture.add(BY_CLIENT, current, &[("a", 0)]), [ErrorCode::None]);
        for stale in [fenced, (77, 0)] {
            assert_eq!(
                fixture.init(Some(stale)),
                Err(ErrorCode::ProducerFenced),
                "transaction.version={version}"
            );
            assert_eq!((fixture.known().status, fixture.written), (Status::Ongoing, 0));
        }
        assert!(fixture.end(END_TXN_V1, current, true).is_ok());
        assert_eq!(fixture.known().status, Status::PrepareCommit);
    }
}

#[test]
fn a_fence_that_could_not_be_written_costs_no_epoch() {
    for version in [1, 2] {
        let mut fixture = Fixture::new(version);
        let producer = fixture.init(None).unwrap();
        fixture.add(BY_CLIENT, producer, &[("a", 0)]);
        for _ in 0..3 {
            let log = fixture.log.clone();
            assert_eq!(fixture.init(None), Err(ErrorCode::ConcurrentTransactions));
            assert_eq!(fixture.markers.pop().unwrap().producer_epoch.0, producer.1 + 1);
            // The append fails: the shard is loaded again.
            fixture.log = log;
            fixture.forget_end();
            fixture.shard = fixture.loaded();
            assert_eq!(fixture.known().producer_epoch, producer.1);
        }
    }
}

#[test]
fn a_producer_bumps_its_own_epoch_and_may_retry() {
    let mut fixture = Fixture::new(1);
    let first = fixture.init(None).unwrap();
    assert_eq!(fixture.init(Some(first)), Ok((first.0, 1)));
    assert_eq!(fixture.init(Some(first)), Ok((first.0, 1)), "it has not heard the answer");
    fixture.elect();
    assert_eq!(fixture.init(Some(first)), Ok((first.0, 1)), "and asks another coordinator");
    assert_eq!(fixture.init(Some((first.0, 1))), Ok((first.0, 2)));
    assert_eq!(fixture.init(Some(first)), Err(ErrorCode::ProducerFenced));
    assert_eq!(fixture.init(None), Ok((first.0, 3)));
    assert_eq!(fixture.init(Some((first.0, 2))), Err(ErrorCode::ProducerFenced), "another took over");
    assert_eq!(fixture.init(Some((77, 0))), Err(ErrorCode::ProducerFenced));
}

#[test]
fn an_expired_transactional_id_gets_a_new_producer_id() {
    let mut fixture = Fixture::new(2);
    assert_eq!(fixture.init(Some((5, 9))), Ok((1_000, 0)));
}

#[test]
fn an_exhausted_epoch_rotates_the_producer_id() {
    let mut fixture = Fixture::new(1);
    let last = aged(&mut fixture, LAST);
    assert_eq!(last, (1_000, LAST));
    assert_eq!(fixture.init(Some(last)), Ok((1_001, 0)));
    assert_eq!(fixture.init(Some(last)), Ok((1_001, 0)), "asked again");
    assert_eq!(fixture.init(Some((1_001, 0))), Ok((1_001, 1)));
    assert_eq!(fixture.init(Some(last)), Err(ErrorCode::ProducerFenced));
}

#[test]
fn end_txn_rotates_the_producer_id_when_epochs_are_exhausted() {
    let mut fixture = Fixture::new(2);
    let last = aged(&mut fixture, LAST);
    fixture.add(BY_BROKER, last, &[("a", 0)]);
    assert_eq!(fixture.end(END_TXN_V2, last, true), Ok((1_001, 0)), "what comes next");
    let marker = &fixture.markers[0];
    assert_eq!((marker.producer_id.0, marker.producer_epoch.0), (1_000, i16::MAX));
    // The producer is quicker than the markers (KAFKA-18575).
    assert_eq!(fixture.add(BY_BROKER, (1_001, 0), &[("a", 0)]), [ErrorCode::ConcurrentTransactions]);
    assert_eq!(fixture.end(END_TXN_V2, (1_001, 0), false), Err(ErrorCode::ConcurrentTransactions));
    fixture.elect();
    fixture.mark(MarkerResult::Written);
    assert_eq!(fixture.end(END_TXN_V2, last, true), Ok((1_001, 0)), "asked again, after an election");
    assert_eq!(fixture.end(END_TXN_V2, last, false), Err(ErrorCode::InvalidTxnState));
    assert_eq!(fixture.transact((1_001, 0), true), (1_001, 1));
}

#[test]
fn an_open_transaction_in_the_last_epoch_is_fenced_into_another_id() {
    let mut fixture = Fixture::new(2);
    let last = aged(&mut fixture, LAST);
    fixture.add(BY_BROKER, last, &[("a", 0)]);
    fixture.pool = 0..0;
    assert_eq!(fixture.send_init(), None, "there is no producer id");
    assert_eq!((fixture.written, fixture.known().status), (0, Status::Ongoing));
    fixture.pool = 5_000..5_010;
    let again = fixture.again.pop().unwrap();
    fixture.call(|shard, context| shard.handle(context, again));
    assert_eq!(fixture.known().next_producer_id, 5_000);
    fixture.mark(MarkerResult::Written);
    assert_eq!(fixture.init(None), Ok((5_000, 1)));
}

#[test]
fn end_txn_v1_depends_only_on_the_state() {
    let mut fixture = Fixture::new(1);
    let producer = fixture.init(None).unwrap();
    let nothing = Ok((-1, -1));
    assert_eq!(fixture.end(END_TXN_V1, producer, true), Err(ErrorCode::InvalidTxnState));
    assert_eq!(fixture.end(END_TXN_V1, producer, false), Err(ErrorCode::InvalidTxnState));
    for commits in [true, false] {
        fixture.add(BY_CLIENT, producer, &[("a", 0)]);
        assert_eq!(fixture.end(END_TXN_V1, (producer.0, 1), commits), Err(ErrorCode::ProducerFenced));
        assert_eq!(fixture.end(END_TXN_V1, (1, 0), commits), Err(ErrorCode::InvalidProducerIdMapping));
        assert_eq!(fixture.end(END_TXN_V1, producer, commits), nothing);
        assert_eq!(fixture.end(END_TXN_V1, producer, commits), Err(ErrorCode::ConcurrentTransactions));
        assert_eq!(fixture.markers[0].transaction_version, 0);
        assert_eq!(fixture.markers[0].producer_epoch.0, producer.1);
        fixture.mark(MarkerResult::Written);
        assert_eq!(fixture.end(END_TXN_V1, producer, commits), nothing, "the same again");
        assert_eq!(fixture.end(END_TXN_V1, producer, !commits), Err(ErrorCode::InvalidTxnState));
    }
}

/// Abort and commit, each as a retry (with the previous epoch) and with the current epoch.
#[test]
fn kip_890_end_txn_v2_distinguishes_a_retry_from_the_next_transaction() {
    use ErrorCode::{InvalidTxnState, ProducerFenced};
    type Outcome = Result<i16, ErrorCode>;
    let table: [(Status, [Outcome; 4]); 3] = [
        (Status::Empty, [Err(ProducerFenced), Ok(1), Err(ProducerFenced), Err(InvalidTxnState)]),
        (Status::CompleteAbort, [Ok(0), Ok(1), Err(ProducerFenced), Err(InvalidTxnState)]),
        (Status::CompleteCommit, [Err(InvalidTxnState), Ok(1), Ok(0), Err(InvalidTxnState)]),
    ];
    for (status, outcomes) in table {
        let cases = [(false, 1), (false, 0), (true, 1), (true, 0)];
        for ((commits, back), outcome) in cases.into_iter().zip(outcomes) {
            let mut fixture = Fixture::new(2);
            let mut producer = fixture.init(None).unwrap();
            producer = fixture.init(Some(producer)).unwrap();
            if status != Status::Empty {
                producer = fixture.transact(producer, status == Status::CompleteCommit);
            }
            assert_eq!(fixture.known().status, status);
            let response = fixture.end(END_TXN_V2, (producer.0, producer.1 - back), commits);
            let bumps = response.map(|next| next.1 - producer.1);
            assert_eq!(bumps, outcome, "{status:?}, commits={commits}, {back} epoch(s) back");
        }
    }
}

#[test]
fn kafka_18464_an_empty_abort_returns_the_next_epoch() {
    let mut fixture = Fixture::new(2);
    let producer = fixture.init(None).unwrap();
    let next = fixture.end(END_TXN_V2, producer, false).unwrap();
    assert!(fixture.markers.is_empty());
    assert_eq!(fixture.transact(next, true), (producer.0, 2));
}

#[test]
fn bufstream_0_1_0_a_delayed_end_does_not_end_the_next_transaction() {
    let mut fixture = Fixture::new(2);
    let first = fixture.init(None).unwrap();
    let second = fixture.transact(first, true);
    fixture.add(BY_BROKER, second, &[("a", 0)]);
    for commits in [true, false] {
        assert_eq!(fixture.end(END_TXN_V2, first, commits), Err(ErrorCode::ProducerFenced));
    }
    assert_eq!(fixture.known().status, Status::Ongoing);
}

#[test]
fn old_clients_get_invalid_producer_epoch_when_fenced() {
    let mut fixture = Fixture::new(1);
    let first = fixture.init(None).unwrap();
    fixture.init(None).unwrap();
    let old = ErrorCode::InvalidProducerEpoch;
    let init = |fixture: &mut Fixture, version| fixture.init_with(version, Default::default(), Some(first));
    assert_eq!(init(&mut fixture, 3), Err(old));
    assert_eq!(init(&mut fixture, 4), Err(ErrorCode::ProducerFenced));
    assert_eq!(fixture.end(1, first, true), Err(old));
    assert_eq!(fixture.end(2, first, true), Err(ErrorCode::ProducerFenced));
    assert_eq!(fixture.add(1, first, &[("a", 0)]), [old]);
    assert_eq!(fixture.add(2, first, &[("a", 0)]), [ErrorCode::ProducerFenced]);
    assert_eq!(fixture.known().timeout_ms, TIMEOUT_MS);
    assert!(fixture.shard.transaction(ID).is_some());
}

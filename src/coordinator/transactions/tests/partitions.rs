//! Adding partitions to a transaction, and verifying them.

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::add_offsets_to_txn_request::AddOffsetsToTxnRequest;
use klamm_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use klamm_protocol::messages::add_partitions_to_txn_response::AddPartitionsToTxnResult;

use super::fixture::{BY_BROKER, BY_CLIENT, END_TXN_V1, END_TXN_V2, Fixture, ID};
use crate::transactions::{MarkerResult, Request, Response, Status, join_results, split_request};

#[test]
fn partitions_are_added_all_or_none() {
    let mut fixture = Fixture::new(2);
    let producer = fixture.init(None).unwrap();
    assert_eq!(
        fixture.add(BY_CLIENT, producer, &[("a", 0), ("a", 9), ("secret", 0)]),
        [
            ErrorCode::OperationNotAttempted,
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::TopicAuthorizationFailed
        ]
    );
    assert_eq!(fixture.known().status, Status::Empty);
    assert_eq!(fixture.add(BY_CLIENT, producer, &[("a", 0), ("b", 0)]), [ErrorCode::None; 2]);
    assert_eq!(fixture.written, 1);
    assert_eq!(fixture.add(BY_CLIENT, producer, &[("b", 0)]), [ErrorCode::None]);
    assert_eq!(fixture.written, 0, "it is there already");
    assert_eq!(fixture.add(BY_CLIENT, producer, &[("b", 0), ("b", 1)]), [ErrorCode::None; 2]);
    assert_eq!(fixture.known().partitions.len(), 3);
    assert_eq!(fixture.add(BY_CLIENT, (1, 0), &[("a", 0)]), [ErrorCode::InvalidProducerIdMapping]);
}

#[test]
fn a_leader_verifies_that_a_partition_is_in_the_transaction() {
    let mut fixture = Fixture::new(2);
    assert_eq!(fixture.verify((1, 0), &[("a", 0)]), [ErrorCode::InvalidProducerIdMapping]);
    let producer = fixture.init(None).unwrap();
    assert_eq!(fixture.verify(producer, &[("a", 0)]), [ErrorCode::TransactionAbortable]);
    fixture.add(BY_CLIENT, producer, &[("a", 0)]);
    assert_eq!(
        fixture.verify(producer, &[("a", 0), ("a", 1)]),
        [ErrorCode::None, ErrorCode::TransactionAbortable]
    );
    assert_eq!(fixture.verify((producer.0, 5), &[("a", 0)]), [ErrorCode::ProducerFenced]);
    assert_eq!(fixture.verify((1, 0), &[("a", 0)]), [ErrorCode::InvalidProducerIdMapping]);
    assert_eq!(fixture.written, 0);
    fixture.end(END_TXN_V1, producer, false).unwrap();
    assert_eq!(fixture.verify(producer, &[("a", 0)]), [ErrorCode::ConcurrentTransactions]);
    fixture.mark(MarkerResult::Written);
    assert_eq!(fixture.verify(producer, &[("a", 0)]), [ErrorCode::TransactionAbortable]);
}

#[test]
fn kafka_18575_a_partition_waits_until_the_last_transaction_is_complete() {
    let mut fixture = Fixture::new(2);
    let producer = fixture.init(None).unwrap();
    fixture.add(BY_BROKER, producer, &[("a", 0)]);
    let next = fixture.end(END_TXN_V2, producer, true).unwrap();
    assert_eq!(fixture.add(BY_BROKER, next, &[("a", 0)]), [ErrorCode::ConcurrentTransactions]);
    fixture.mark(MarkerResult::Written);
    assert_eq!(fixture.add(BY_BROKER, next, &[("a", 0)]), [ErrorCode::None]);
}

#[test]
fn add_offsets_adds_the_offsets_partition() {
    let mut fixture = Fixture::new(1);
    let (producer_id, producer_epoch) = fixture.init(None).unwrap();
    let mut send = |version, producer_epoch| {
        let request = AddOffsetsToTxnRequest {
            transactional_id: ID.into(),
            producer_id,
            producer_epoch,
            group_id: "g".into(),
            ..AddOffsetsToTxnRequest::default()
        };
        match fixture.send(version, Request::AddOffsets { request, partition: 2 }) {
            Some(Response::AddOffsets(response)) => ErrorCode::from_wire(response.error_code),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(send(4, 7), ErrorCode::ProducerFenced);
    assert_eq!(send(1, 7), ErrorCode::InvalidProducerEpoch);
    assert_eq!(send(4, producer_epoch), ErrorCode::None);
    assert!(fixture.known().partitions.contains(&("__consumer_offsets".into(), 2)));
}

#[test]
fn client_and_broker_requests_are_normalized() {
    let topics = vec![AddPartitionsToTxnTopic { name: "a".into(), ..Default::default() }];
    let request = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: ID.into(),
        v3_and_below_producer_id: 4,
        v3_and_below_topics: topics.clone(),
        ..Default::default()
    };
    let split = split_request(request, BY_CLIENT);
    assert_eq!((&*split[0].transactional_id, split[0].producer_id, split.len()), (ID, 4, 1));
    assert_eq!(split[0].topics, topics);
    let batch = AddPartitionsToTxnRequest { transactions: split.clone(), ..Default::default() };
    assert_eq!(split_request(batch, BY_BROKER), split);
    let result = AddPartitionsToTxnResult {
        transactional_id: ID.into(),
        topic_results: vec![Default::default()],
        ..Default::default()
    };
    let joined = join_results(vec![result.clone()], BY_CLIENT);
    assert_eq!((joined.results_by_topic_v3_and_below.len(), joined.results_by_transaction.len()), (1, 0));
    assert_eq!(join_results(vec![result.clone()], BY_BROKER).results_by_transaction, [result]);
}

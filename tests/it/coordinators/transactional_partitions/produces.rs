//! Produce within transactions.

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::produce_request::ProduceRequest;

use super::{End, code, committed, end, in_transaction, produce, start, transactional};
use crate::support::eventually;
use crate::support::in_process::{TestBroker, batch, produce_request};

#[tokio::test]
async fn the_first_batch_of_each_transaction_is_verified_in_every_version() {
    let (_broker, mut client, script) = start(&[]).await;
    for version in 3..=13 {
        let producer = (i64::from(version), 0);
        for sequence in 0..3 {
            let response = produce(&mut client, version, 0, transactional(producer, sequence, "x")).await;
            assert_eq!(code(&response), "NONE", "version {version}: {:?}", response.error_message);
        }
        let requests = script.requests();
        assert_eq!(requests.len(), 1, "version {version}");
        assert_eq!((requests[0].producer_id, requests[0].verify_only), (producer.0, version < 12));
        assert_eq!((&*requests[0].transactional_id, &requests[0].topics[0].partitions[..]), ("tx", &[0][..]));
        let (stable, high_watermark, _) = committed(&mut client, ("t", 0)).await;
        assert_eq!(stable, high_watermark - 3, "nothing of it is committed");
        assert_eq!(end(&mut client, End::of(producer, true), ("t", 0)).await, "NONE");
        let (stable, high_watermark, aborted) = committed(&mut client, ("t", 0)).await;
        assert_eq!((stable, aborted), (high_watermark, Vec::new()));
    }
}

#[tokio::test]
async fn a_producer_outside_transactions_is_never_verified() {
    let (_broker, mut client, script) = start(&[]).await;
    let response = produce(&mut client, 12, 0, batch([&b"plain"[..]])).await;
    assert_eq!((code(&response), script.requests().len()), ("NONE", 0));
}

#[tokio::test]
async fn a_coordinators_rejection_is_mapped_so_that_each_client_reacts_correctly() {
    use ErrorCode::{
        ConcurrentTransactions, CoordinatorLoadInProgress, CoordinatorNotAvailable, InvalidProducerIdMapping,
        InvalidTxnState, NetworkException, NotCoordinator, ProducerFenced, TransactionAbortable,
    };
    let (_broker, mut client, script) = start(&[("add.partitions.to.txn.retry.backoff.max.ms", "0")]).await;
    let cases = [
        (NetworkException, ["NOT_ENOUGH_REPLICAS"; 3]),
        (CoordinatorLoadInProgress, ["NOT_ENOUGH_REPLICAS"; 3]),
        (CoordinatorNotAvailable, ["NOT_ENOUGH_REPLICAS"; 3]),
        (NotCoordinator, ["NOT_ENOUGH_REPLICAS"; 3]),
        (ConcurrentTransactions, ["NOT_ENOUGH_REPLICAS", "NOT_ENOUGH_REPLICAS", "CONCURRENT_TRANSACTIONS"]),
        (TransactionAbortable, ["INVALID_TXN_STATE", "TRANSACTION_ABORTABLE", "TRANSACTION_ABORTABLE"]),
        (ProducerFenced, ["INVALID_PRODUCER_EPOCH"; 3]),
        (InvalidTxnState, ["INVALID_TXN_STATE"; 3]),
        (InvalidProducerIdMapping, ["INVALID_PRODUCER_ID_MAPPING"; 3]),
    ];
    for (output, reported) in cases {
        for (version, expected) in (10..=12).zip(reported) {
            script.respond_with(output);
            let response = produce(&mut client, version, 0, transactional((7, 0), 0, "x")).await;
            assert_eq!(
                (code(&response), response.base_offset),
                (expected, -1),
                "{output:?}, version {version}"
            );
        }
    }
    script.fail(NetworkException);
    let response = produce(&mut client, 12, 0, transactional((7, 0), 0, "x")).await;
    assert_eq!(code(&response), "NOT_ENOUGH_REPLICAS", "nobody was there to ask");
    assert_eq!(committed(&mut client, ("t", 0)).await.1, 0, "nothing is in the log");
    let retried = produce(&mut client, 12, 0, transactional((7, 0), 0, "x")).await;
    assert_eq!((code(&retried), retried.base_offset), ("NONE", 0));
}

#[tokio::test]
async fn the_broker_itself_waits_for_the_transaction_before_where_clients_add_by_writing() {
    let (_broker, mut client, script) = start(&[
        ("add.partitions.to.txn.retry.backoff.ms", "1"),
        ("add.partitions.to.txn.retry.backoff.max.ms", "60000"),
    ])
    .await;
    for _ in 0..3 {
        script.respond_with(ErrorCode::ConcurrentTransactions);
    }
    let response = produce(&mut client, 12, 0, transactional((7, 0), 0, "x")).await;
    assert_eq!((code(&response), script.requests().len()), ("NONE", 4));
    script.respond_with(ErrorCode::ConcurrentTransactions);
    let response = produce(&mut client, 11, 1, transactional((7, 0), 0, "x")).await;
    assert_eq!(
        (code(&response), script.requests().len()),
        ("NOT_ENOUGH_REPLICAS", 1),
        "old clients ask again"
    );
}

#[tokio::test]
async fn a_batch_that_waits_keeps_its_position_and_others_go_by() {
    let (broker, mut client, script) = start(&[]).await;
    script.close();
    for sequence in 0..5 {
        let batch = transactional((7, 0), sequence, &sequence.to_string());
        client.send(12, &in_transaction(0, batch)).await;
    }
    client.send(12, &produce_request("t", 1, -1, batch([&b"by"[..]]))).await;
    let mut other = broker.connect();
    eventually("the other partition is written", async || !other.read_all("t", 1).await.is_empty()).await;
    assert!(other.read_all("t", 0).await.is_empty(), "nothing came before its verification");
    script.open();
    for offset in 0..5 {
        let response = client.receive::<ProduceRequest>().await;
        let reply = &response.responses[0].partition_responses[0];
        assert_eq!((code(reply), reply.base_offset), ("NONE", offset));
    }
    assert_eq!(client.receive::<ProduceRequest>().await.responses[0].partition_responses[0].error_code, 0);
    let values: Vec<Vec<u8>> = other.read_all("t", 0).await.into_iter().map(|(_, value)| value).collect();
    assert_eq!(values, [b"0", b"1", b"2", b"3", b"4"]);
    assert_eq!(script.requests().len(), 1, "one question for all of them");
}

#[tokio::test]
async fn kafka_14402_a_batch_that_its_transactions_marker_overtakes_opens_no_other() {
    let (broker, mut client, script) = start(&[]).await;
    let mut coordinator = broker.connect();
    script.close();
    client.send(11, &in_transaction(0, transactional((7, 0), 0, "late"))).await;
    eventually("the verification is requested", async || !script.requests().is_empty()).await;
    assert_eq!(end(&mut coordinator, End::of((7, 0), false), ("t", 0)).await, "NONE");
    script.open();
    let response = client.receive::<ProduceRequest>().await;
    assert_eq!(code(&response.responses[0].partition_responses[0]), "INVALID_TXN_STATE");
    let (stable, high_watermark, _) = committed(&mut client, ("t", 0)).await;
    assert_eq!(stable, high_watermark, "nothing hangs");
}

#[tokio::test]
async fn a_request_has_transactional_batches_of_one_producer_or_is_rejected_whole() {
    let (_broker, mut client, script) = start(&[]).await;
    let mut request = in_transaction(0, transactional((7, 0), 0, "x"));
    for other in [(8, 0), (7, 1)] {
        let second = in_transaction(1, transactional(other, 0, "x")).topic_data.remove(0);
        request.topic_data.truncate(1);
        request.topic_data[0].partition_data.truncate(1);
        request.topic_data[0].partition_data.extend(second.partition_data);
        let response = client.call(12, &request).await;
        let codes: Vec<_> = response.responses[0].partition_responses.iter().map(code).collect();
        assert_eq!(codes, ["INVALID_PRODUCER_ID_MAPPING"; 2]);
    }
    assert_eq!(script.requests(), []);
    let mut nameless = in_transaction(0, transactional((7, 0), 0, "x"));
    nameless.transactional_id = None;
    let response = client.call(12, &nameless).await;
    let rejected = &response.responses[0].partition_responses[0];
    assert_eq!(code(rejected), "TRANSACTIONAL_ID_AUTHORIZATION_FAILED");
}

#[tokio::test]
async fn verification_can_be_turned_off_for_old_clients_alone() {
    let (_broker, mut client, script) =
        start(&[("transaction.partition.verification.enable", "false")]).await;
    for (version, questions) in [(11, 0), (12, 1)] {
        let producer = (i64::from(version), 0);
        let response = produce(&mut client, version, 0, transactional(producer, 0, "x")).await;
        assert_eq!((code(&response), script.requests().len()), ("NONE", questions), "version {version}");
    }
}

#[tokio::test]
async fn a_producer_that_nothing_is_known_of_begins_at_zero_where_it_adds_by_writing() {
    let (_broker, mut client, _script) = start(&[]).await;
    let response = produce(&mut client, 12, 0, transactional((7, 0), 5, "x")).await;
    assert_eq!(code(&response), "OUT_OF_ORDER_SEQUENCE_NUMBER");
    let response = produce(&mut client, 11, 0, transactional((8, 0), 5, "x")).await;
    assert_eq!(code(&response), "NONE");
}

#[tokio::test]
async fn a_transaction_that_nobody_coordinates_yet_is_to_be_tried_again() {
    let broker = TestBroker::start().await;
    let mut client = broker.connect();
    client.create_topic("t", 1, &[]).await;
    let response = produce(&mut client, 12, 0, transactional((7, 0), 0, "x")).await;
    assert_eq!(code(&response), "NOT_ENOUGH_REPLICAS");
}

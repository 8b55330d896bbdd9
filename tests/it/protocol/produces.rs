//! Produce as a producer sees it: acknowledgements, what is refused and how, idempotence.

use std::sync::atomic::Ordering;

use bytes::{Bytes, BytesMut};
use klamm_protocol::messages::describe_producers_request::{DescribeProducersRequest, TopicRequest};
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use klamm_protocol::messages::produce_response::PartitionProduceResponse;
use klamm_protocol::{Records, Str};
use klamm_record::{BatchBuilder, Codec, Compression};
use klamm_storage::{Disk as _, FileKind};
use klamm_types::Uuid;

use crate::support::in_process::{TestBroker, batch, batch_at, idempotent, name_of, now_ms, produce_request};

fn syncs(broker: &TestBroker) -> u64 {
    broker.disk.stats().of(FileKind::Log).syncs.load(Ordering::Relaxed)
}

fn code(response: &PartitionProduceResponse) -> &'static str {
    name_of(response.error_code)
}

/// Changes bytes of a batch and seals it again where the change is below the CRC.
fn changed(batch: &Bytes, at: usize, bytes: &[u8]) -> Bytes {
    let mut changed = BytesMut::from(&batch[..]);
    changed[at..at + bytes.len()].copy_from_slice(bytes);
    let crc = crc32c::crc32c(&changed[21..]);
    changed[17..21].copy_from_slice(&crc.to_be_bytes());
    changed.freeze()
}

#[tokio::test]
async fn pipelined_batches_get_their_offsets_in_order() {
    let broker = TestBroker::start().await;
    let mut client = broker.connect();
    client.create_topic("t", 1, &[]).await;
    for acks in [1, -1] {
        for _ in 0..50 {
            client.send(12, &produce_request("t", 0, acks, batch([&b"a"[..], b"b", b"c"]))).await;
        }
    }
    for index in 0..100 {
        let response = client.receive::<ProduceRequest>().await;
        assert_eq!(response.responses[0].partition_responses[0].base_offset, index * 3);
    }
}

#[tokio::test]
async fn requests_that_are_read_together_each_get_the_response_that_they_would_get_alone() {
    // A fetch finds records of `acks=0` at once only if they need no sync.
    let broker = TestBroker::with(1, &[("log.flush.interval.messages", "1000")]).await;
    let mut client = broker.connect();
    client.create_topic("t", 2, &[]).await;
    // Partition, sequence, and the offset that is answered: runs, a repeat, a gap, and a partition that there is not.
    let cases = [
        (0, 0, 0),
        (1, 0, 0),
        (0, 1, 1),
        (0, 2, 2),
        (1, 1, 1),
        (0, 3, 3),
        (0, 2, 2),
        (0, 9, -1),
        (0, 4, 4),
        (5, 0, -1),
        (0, 5, 5),
    ];
    // The broker shares this thread, and reads when the client waits.
    for (partition, sequence, _) in cases {
        client.send(12, &produce_request("t", partition, -1, idempotent((7, 0), sequence, &[b"x"]))).await;
    }
    for case @ (_, _, offset) in cases {
        let response = client.receive::<ProduceRequest>().await;
        assert_eq!(response.responses[0].partition_responses[0].base_offset, offset, "{case:?}");
    }
    // More than may wait for their responses; the fetch behind them finds them all.
    for value in 0..100 {
        client.send(12, &produce_request("t", 1, 0, batch([&[value][..]]))).await;
        client.expect_no_response();
    }
    let read = client.read_from("t", 1, 2).await;
    assert!(read.iter().map(|(_, value)| value[0]).eq(0..100), "{read:?}");
}

#[tokio::test]
async fn a_bad_batch_among_those_read_together_costs_the_others_nothing() {
    let broker = TestBroker::start().await;
    let mut client = broker.connect();
    let good = batch([&b"x"[..]]);
    let bad = changed(&good, 57, &3_i32.to_be_bytes());
    let settings =
        [("flush.messages", "1"), ("message.timestamp.type", "LogAppendTime"), ("compression.type", "gzip")];
    for (topic, value) in settings {
        client.create_topic(topic, 1, &[(topic, value)]).await;
        let mut offsets = 0..;
        for version in 3..=12 {
            let sent = [&good, &good, &bad, &bad, &good, &good];
            for batch in sent {
                client.send(version, &produce_request(topic, 0, -1, batch.clone())).await;
            }
            for batch in sent {
                let response = client.receive::<ProduceRequest>().await;
                let reply = &response.responses[0].partition_responses[0];
                let expected =
                    if *batch == good { ("NONE", offsets.next().unwrap()) } else { ("INVALID_RECORD", -1) };
                assert_eq!((code(reply), reply.base_offset), expected, "{topic}, version {version}");
                assert_eq!(reply.log_append_time_ms > 0, *batch == good && value == "LogAppendTime");
            }
        }
        assert_eq!(client.read_from(topic, 0, 0).await.len(), 40, "{topic}");
    }
}

#[tokio::test]
async fn each_kind_of_bad_batch_gets_the_error_that_kafka_gives() {
    let broker = TestBroker::start().await;
    let mut client = broker.connect();
    client.create_topic("t", 1, &[]).await;
    let good = batch([&b"one"[..], b"two"]);
    let two_batches: Bytes = [&good[..], &good[..]].concat().into();
    let cut = good.slice(..good.len() - 3);
    let mut flipped = BytesMut::from(&good[..]);
    flipped[70] ^= 1;
    let garbage_gzip = changed(&good, 21, &1_i16.to_be_bytes());
    let cases = [
        ("record count", changed(&good, 57, &3_i32.to_be_bytes()), "INVALID_RECORD"),
        ("no record", changed(&good, 57, &0_i32.to_be_bytes()), "INVALID_RECORD"),
        ("last offset delta", changed(&good, 23, &7_i32.to_be_bytes()), "INVALID_RECORD"),
        ("control bit", changed(&good, 21, &0x20_i16.to_be_bytes()), "INVALID_RECORD"),
        ("base offset", changed(&good, 0, &5_i64.to_be_bytes()), "INVALID_RECORD"),
        ("two batches", two_batches, "INVALID_RECORD"),
        ("no batch", Bytes::new(), "INVALID_RECORD"),
        ("garbage gzip", garbage_gzip, "INVALID_RECORD"),
        ("codec 5", changed(&good, 21, &5_i16.to_be_bytes()), "INVALID_RECORD"),
        ("crc", flipped.freeze(), "CORRUPT_MESSAGE"),
        (
            "transactional bit",
            changed(&good, 21, &0x10_i16.to_be_bytes()),
            "TRANSACTIONAL_ID_AUTHORIZATION_FAILED",
        ),
        ("future", batch_at(now_ms() + 7_200_000, [&b"x"[..]]), "INVALID_TIMESTAMP"),
        ("too large", batch([&vec![0; 1_100_000][..]]), "MESSAGE_TOO_LARGE"),
    ];
    for (what, bad, expected) in cases {
        let response = client.produce("t", 0, bad).await;
        assert_eq!(
            (code(&response), response.base_offset),
            (expected, -1),
            "{what}: {:?}",
            response.error_message
        );
    }
    let cut = client.produce("t", 0, cut).await;
    assert!(matches!(code(&cut), "INVALID_RECORD" | "CORRUPT_MESSAGE"), "{}", code(&cut));
    let magic_1 = client.produce("t", 0, changed(&good, 16, &[1])).await;
    assert_eq!(code(&magic_1), "INVALID_RECORD");
    assert_eq!(client.produce("t", 0, good).await.base_offset, 0, "nothing of all that is in the log");
}

#[tokio::test]
async fn requests_that_cannot_be_meant_are_rejected_for_each_partition() {
    let broker = TestBroker::start().await;
    let mut client = broker.connect();
    let id = client.create_topic("t", 1, &[]).await;
    let acks_5 = client.call(12, &produce_request("t", 0, 5, batch([&b"x"[..]]))).await;
    assert_eq!(code(&acks_5.responses[0].partition_responses[0]), "INVALID_REQUIRED_ACKS");
    assert_eq!(code(&client.produce("t", 9, batch([&b"x"[..]])).await), "UNKNOWN_TOPIC_OR_PARTITION");
    assert_eq!(code(&client.produce("nope", 0, batch([&b"x"[..]])).await), "UNKNOWN_TOPIC_OR_PARTITION");
    let mut by_id = produce_request("", 0, -1, batch([&b"x"[..]]));
    for (topic_id, expected) in [(id, "NONE"), (Uuid([7; 16]), "UNKNOWN_TOPIC_ID")] {
        by_id.topic_data[0].topic_id = topic_id;
        let response = client.call(13, &by_id).await;
        assert_eq!(code(&response.responses[0].partition_responses[0]), expected);
        assert_eq!(response.responses[0].topic_id, topic_id);
    }
    let mut zstd = BatchBuilder::new(Compression::new(Codec::Zstd));
    zstd.append(now_ms(), None, Some(b"x"), []);
    let zstd = zstd.build().unwrap();
    for (version, expected) in [(6, "UNSUPPORTED_COMPRESSION_TYPE"), (7, "NONE")] {
        let response = client.call(version, &produce_request("t", 0, -1, zstd.clone())).await;
        assert_eq!(code(&response.responses[0].partition_responses[0]), expected);
    }
}

#[tokio::test]
async fn one_rejected_partition_costs_the_others_nothing() {
    let broker = TestBroker::start().await;
    let mut client = broker.connect();
    client.create_topic("t", 2, &[]).await;
    let part = |index, records| PartitionProduceData {
        index,
        records: Some(Records::Inline(records)),
        ..PartitionProduceData::default()
    };
    let data = vec![
        part(0, Bytes::from_static(b"rubbish")),
        part(1, batch([&b"x"[..]])),
        part(5, batch([&b"x"[..]])),
    ];
    let topic =
        TopicProduceData { name: Str::from("t"), partition_data: data, ..TopicProduceData::default() };
    let request =
        ProduceRequest { acks: -1, timeout_ms: 1_000, topic_data: vec![topic], ..ProduceRequest::default() };
    let response = client.call(12, &request).await;
    let responses = &response.responses[0].partition_responses;
    let codes: Vec<&str> = responses.iter().map(code).collect();
    assert!(matches!(codes[0], "INVALID_RECORD" | "CORRUPT_MESSAGE"));
    assert_eq!(codes[1..], ["NONE", "UNKNOWN_TOPIC_OR_PARTITION"]);
}

#[tokio::test]
async fn acks_0_gets_no_response_and_an_error_ends_the_connection() {
    let broker = TestBroker::start().await;
    let mut client = broker.connect();
    client.create_topic("t", 1, &[]).await;
    let mut silent = broker.connect();
    let good = produce_request("t", 0, 0, batch([&b"x"[..]]));
    silent.send(12, &good).await;
    silent.expect_no_response();
    silent.send(12, &produce_request("t", 0, 1, batch([&b"y"[..]]))).await;
    let response = silent.receive::<ProduceRequest>().await;
    assert_eq!(response.responses[0].partition_responses[0].base_offset, 1, "the silent one came first");
    silent.send(12, &produce_request("nope", 0, 0, batch([&b"x"[..]]))).await;
    assert!(silent.is_closed().await);
}

#[tokio::test]
async fn an_idempotent_producer_is_acknowledged_once_and_in_order() {
    let mut broker = TestBroker::start().await;
    let mut client = broker.connect();
    client.create_topic("t", 1, &[]).await;
    let request = InitProducerIdRequest { transactional_id: None, ..InitProducerIdRequest::default() };
    let given = client.call(4, &request).await;
    let again = client.call(0, &request).await;
    assert_eq!((given.error_code, given.producer_epoch), (0, 0));
    assert_ne!(given.producer_id, again.producer_id);
    let producer = (given.producer_id, 0);
    let first = idempotent(producer, 0, &[b"a", b"b"]);
    assert_eq!(client.produce("t", 0, first.clone()).await.base_offset, 0);
    let repeated = client.produce("t", 0, first.clone()).await;
    assert_eq!(
        (code(&repeated), repeated.base_offset),
        ("NONE", 0),
        "a repeat is answered with its first offset"
    );
    let gap = client.produce("t", 0, idempotent(producer, 5, &[b"x"])).await;
    assert_eq!(code(&gap), "OUT_OF_ORDER_SEQUENCE_NUMBER");

    broker.restart().await;
    let mut client = broker.connect();
    assert_eq!(client.produce("t", 0, first).await.base_offset, 0, "remembered over a restart");
    assert_eq!(client.produce("t", 0, idempotent(producer, 2, &[b"c"])).await.base_offset, 2);
    let bumped = client.produce("t", 0, idempotent((producer.0, 1), 0, &[b"d"])).await;
    assert_eq!(bumped.base_offset, 3);
    let fenced = client.produce("t", 0, idempotent(producer, 3, &[b"x"])).await;
    assert_eq!(code(&fenced), "INVALID_PRODUCER_EPOCH");
    let topic =
        TopicRequest { name: Str::from("t"), partition_indexes: vec![0, 1], ..TopicRequest::default() };
    let described =
        client.call_latest(&DescribeProducersRequest { topics: vec![topic], ..Default::default() }).await;
    let [first, unknown] = &described.topics[0].partitions[..] else { panic!("two partitions") };
    let active = &first.active_producers[0];
    assert_eq!((active.producer_id, active.producer_epoch, active.last_sequence), (producer.0, 1, 0));
    assert_eq!(name_of(unknown.error_code), "UNKNOWN_TOPIC_OR_PARTITION");
}

#[tokio::test]
async fn an_acknowledgement_with_flush_messages_1_means_synced() {
    let broker = TestBroker::start().await;
    let mut client = broker.connect();
    client.create_topic("t", 1, &[("flush.messages", "1")]).await;
    for index in 0..21 {
        client.send(12, &produce_request("t", 0, 1, batch([&b"x"[..]]))).await;
        if index % 7 == 6 {
            let before = syncs(&broker);
            for _ in 0..7 {
                let response = client.receive::<ProduceRequest>().await;
                assert_eq!(code(&response.responses[0].partition_responses[0]), "NONE");
            }
            assert!(syncs(&broker) >= before.max(1));
        }
    }
}

#[tokio::test]
async fn a_batch_is_measured_again_in_the_codec_of_its_topic() {
    let broker = TestBroker::start().await;
    let mut client = broker.connect();
    let configs = [("compression.type", "uncompressed"), ("max.message.bytes", "10000")];
    client.create_topic("t", 1, &configs).await;
    let packed = |size: usize| {
        let mut builder = BatchBuilder::new(Compression::new(Codec::Zstd));
        builder.append(now_ms(), None, Some(&vec![0; size]), []);
        builder.build().unwrap()
    };
    assert!(packed(20_000).len() < 1_000);
    let rejected = client.produce("t", 0, packed(20_000)).await;
    assert_eq!((code(&rejected), rejected.base_offset), ("MESSAGE_TOO_LARGE", -1));
    assert_eq!(
        client.produce("t", 0, packed(5_000)).await.base_offset,
        0,
        "nothing of the first is in the log"
    );
}

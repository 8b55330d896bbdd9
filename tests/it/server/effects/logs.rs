//! The settings of logs, each as a broker's at its start, as a broker's at run time, and as a topic's.

use klamm_config::{Scope, table};
use klamm_protocol::messages::describe_producers_request::{DescribeProducersRequest, TopicRequest};
use klamm_record::{BatchBuilder, Codec, Compression};

use crate::support::eventually;
use crate::support::in_process::{
    BROKER, Client, TOPIC, TestBroker, batch, batch_at, idempotent, name_of, now_ms,
};

/// Runs `observe` on the topic `t` without the setting, and then with it in each of the three ways. Returns what it finds
/// without, and what it finds with it, which has to be the same in all ways.
async fn effect<T: PartialEq + std::fmt::Debug>(
    (key, value): (&str, &str),
    others: &[(&str, &str)],
    observe: impl AsyncFn(&TestBroker, &mut Client) -> T,
) -> (T, T) {
    let synonym = table::find(Scope::Topic, key).unwrap().synonym.unwrap();
    let mut found = Vec::new();
    for way in [None, Some(0), Some(BROKER), Some(TOPIC)] {
        let broker = TestBroker::with(1, &Vec::from_iter((way == Some(0)).then_some((synonym, value)))).await;
        let mut client = broker.connect();
        client.create_topic("t", 1, others).await;
        match way {
            Some(BROKER) => assert_eq!(client.set(BROKER, "", synonym, value).await, "NONE"),
            Some(TOPIC) => assert_eq!(client.set(TOPIC, "t", key, value).await, "NONE"),
            _ => {}
        }
        found.push(observe(&broker, &mut client).await);
    }
    assert!(found[1] == found[2] && found[2] == found[3], "{key}: {found:?}");
    (found.remove(0), found.remove(0))
}

/// The sizes of the files of `t-0` with this extension.
fn sizes(broker: &TestBroker, extension: &str) -> Vec<u64> {
    let files = broker.dir().join("t-0").read_dir().unwrap().map(Result::unwrap);
    let files = files.filter(|file| file.path().extension().is_some_and(|it| it == extension));
    files.map(|file| file.metadata().unwrap().len()).collect()
}

/// Text that compresses better with more effort.
fn text() -> Vec<u8> {
    (0..20_000_u64).flat_map(|it| format!("{} ", it * it % 1_009 + it % 7).into_bytes()).collect()
}

#[tokio::test]
async fn limits_reject_batches() {
    let mut compressed = BatchBuilder::new(Compression::new(Codec::Gzip));
    compressed.append(now_ms(), None, Some(&[0; 50_000]), []);
    for (setting, batch) in [
        (("message.timestamp.before.max.ms", "60000"), batch_at(now_ms() - 600_000, [&b"a"[..]])),
        (("message.timestamp.after.max.ms", "60000"), batch_at(now_ms() + 600_000, [&b"a"[..]])),
        (("max.message.bytes", "1000"), batch([&[0; 2_000][..]])),
        (("max.decompressed.message.bytes", "10000"), compressed.build().unwrap()),
    ] {
        let observe = async |_: &TestBroker, client: &mut Client| {
            name_of(client.produce("t", 0, batch.clone()).await.error_code)
        };
        let (without, with) = effect(setting, &[], observe).await;
        assert!(without == "NONE" && with != "NONE", "{setting:?}: {without}, {with}");
    }
}

#[tokio::test]
async fn compression_levels_change_what_is_stored() {
    let records = batch([&text()[..]]);
    for (codec, level) in [("gzip", "1"), ("zstd", "19")] {
        let observe = async |broker: &TestBroker, client: &mut Client| {
            assert_eq!(client.produce("t", 0, records.clone()).await.error_code, 0);
            sizes(broker, "log")
        };
        let (without, with) =
            effect((&format!("compression.{codec}.level"), level), &[("compression.type", codec)], observe)
                .await;
        assert_ne!(without, with, "{codec}");
    }
}

#[tokio::test]
async fn segments_roll_by_size_by_age_and_when_their_index_is_full() {
    const WEEK_MS: i64 = 604_800_000;
    let start_ms = now_ms() - 600_000;
    for setting in [("segment.bytes", "1048576"), ("segment.ms", "15000"), ("segment.index.bytes", "24")] {
        let observe = async |broker: &TestBroker, client: &mut Client| {
            // As in Kafka, the size of an index holds from the next segment on.
            assert_eq!(
                client.produce("t", 0, batch_at(start_ms - WEEK_MS - 1, [&b"a"[..]])).await.error_code,
                0
            );
            for number in 0..6 {
                let records = batch_at(start_ms + number * 10_000, [&vec![0; 300_000][..]]);
                assert_eq!(client.produce("t", 0, records).await.error_code, 0);
            }
            sizes(broker, "log").len() > 2
        };
        assert_eq!(effect(setting, &[], observe).await, (false, true), "{setting:?}");
    }
}

#[tokio::test]
async fn a_flush_interval_syncs_a_log_that_is_idle() {
    for (at_start, at_run_time) in
        [(Some(("log.flush.interval.ms", "1")), None), (None, Some(("flush.ms", "1")))]
    {
        let periods = [
            ("log.flush.scheduler.interval.ms", "10"),
            ("log.flush.offset.checkpoint.interval.ms", "10"),
            ("log.initial.task.delay.ms", "0"),
        ];
        let broker = TestBroker::with(1, &Vec::from_iter(periods.into_iter().chain(at_start))).await;
        let mut client = broker.connect();
        client.create_topic("t", 1, &[]).await;
        if let Some((key, value)) = at_run_time {
            assert_eq!(client.set(TOPIC, "t", key, value).await, "NONE");
        }
        assert_eq!(client.produce("t", 0, batch([&b"a"[..]])).await.error_code, 0);
        let checkpoint = broker.dir().join("recovery-point-offset-checkpoint");
        let is_synced = || std::fs::read_to_string(&checkpoint).is_ok_and(|text| text.contains("t 0 1"));
        eventually("the recovery point moves", async || is_synced()).await;
    }
}

#[tokio::test]
async fn jitter_rolls_segments_early() {
    let start_ms = now_ms() - 600_000;
    let observe = async |broker: &TestBroker, client: &mut Client| {
        // Each new segment draws its jitter. Without any, a segment holds two of these batches.
        for number in 0..40 {
            assert_eq!(
                client.produce("t", 0, batch_at(start_ms + number * 9_999, [&b"a"[..]])).await.error_code,
                0
            );
        }
        sizes(broker, "log").len() > 20
    };
    assert_eq!(
        effect(("segment.jitter.ms", "10000"), &[("segment.ms", "10000")], observe).await,
        (false, true)
    );
}

#[tokio::test]
async fn idle_producers_expire_after_the_time_that_is_set_at_run_time() {
    let broker = TestBroker::with(
        1,
        &[("producer.id.expiration.check.interval.ms", "10"), ("log.initial.task.delay.ms", "0")],
    )
    .await;
    let mut client = broker.connect();
    client.create_topic("t", 1, &[]).await;
    assert_eq!(client.produce("t", 0, idempotent((7, 0), 0, &[b"a"])).await.error_code, 0);
    let topics = vec![TopicRequest { name: "t".into(), partition_indexes: vec![0], ..Default::default() }];
    let request = DescribeProducersRequest { topics, ..Default::default() };
    let producers =
        async || broker.connect().call_latest(&request).await.topics[0].partitions[0].active_producers.len();
    assert_eq!(producers().await, 1);
    assert_eq!(client.set(BROKER, "", "producer.id.expiration.ms", "1").await, "NONE");
    eventually("the producer is forgotten", async || producers().await == 0).await;
}

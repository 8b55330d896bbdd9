//! A consumer against a broker that sends nothing, fails unexpectedly, or is too old to report a truncation.

use std::cell::RefCell;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use klamm_config::ConfigSource;
use klamm_protocol::gap;
use klamm_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
};
use klamm_test_support::mock_broker::api_versions;
use klamm_types::Backoff;

use super::*;
use crate::fake::CleanupPolicy;

const TIMEOUT: Duration = Duration::from_millis(50);

thread_local!(static WARNINGS: RefCell<Vec<String>> = RefCell::default());

/// Reads offsets 0 to 2. Also returns the warnings of the client.
async fn read_briefly(
    bootstrap: Bootstrap,
    read_timeout: Duration,
) -> (Vec<String>, Vec<String>, Vec<String>) {
    let options = ClientOptions {
        read_timeout: Some(read_timeout),
        backoff: Backoff { first: Duration::from_millis(1), max: Duration::from_millis(1) },
        warn: |warning| WARNINGS.with_borrow_mut(|all| all.push(warning.to_owned())),
        report_omission: |omission| WARNINGS.with_borrow_mut(|all| all.push(omission.to_owned())),
        ..Default::default()
    };
    let cluster = Cluster::connect(bootstrap, options).await.unwrap();
    let (values, events) =
        read_in(&cluster, &ConsumerOptions::default(), &[(0, 0, Some(2))], usize::MAX).await;
    (values, events, WARNINGS.take())
}

/// A log that ends at offset 2, unless `fetch` says otherwise. That has the fetch offset and the number of earlier fetches.
fn broker(
    policy: CleanupPolicy,
    fetch: impl Fn(i64, usize) -> PartitionData + Send + Sync + 'static,
) -> (Bootstrap, Arc<AtomicUsize>) {
    let fetches = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&fetches);
    let bootstrap = Fake::bootstrap(move |mut requested: MockRequest| match requested.key() {
        ApiKey::ApiVersions => requested.respond_api_versions(),
        ApiKey::Metadata => requested.respond(&metadata()),
        ApiKey::ListOffsets => list_offsets(requested, 0, 0),
        ApiKey::DescribeConfigs => policy.respond(&requested),
        _ => {
            let request: FetchRequest = requested.read();
            let offset = request.topics[0].partitions[0].fetch_offset;
            let partition = fetch(offset, count.fetch_add(1, Ordering::SeqCst));
            let high_watermark = if partition.high_watermark > 0 { partition.high_watermark } else { 2 };
            requested.respond(&one_partition(TOPIC_ID, PartitionData { high_watermark, ..partition }))
        }
    });
    (bootstrap, fetches)
}

fn records(offset: i64, values: &[&str]) -> PartitionData {
    PartitionData { records: Some(Records::Inline(batch(offset, values))), ..Default::default() }
}

fn only_the_first(offset: i64, _: usize) -> PartitionData {
    if offset == 0 { records(0, &["a"]) } else { PartitionData::default() }
}

const DEFAULT_POLICY: CleanupPolicy = CleanupPolicy::Is("delete", ConfigSource::DefaultConfig);

#[tokio::test]
async fn records_that_come_after_many_empty_responses_are_read() {
    for policy in [DEFAULT_POLICY, CleanupPolicy::Denied] {
        let late = |_, nth| if nth < 10 { PartitionData::default() } else { records(0, &["a", "b"]) };
        let (values, events, warnings) = read_briefly(broker(policy, late).0, Duration::MAX).await;
        assert_eq!((values.len(), events, warnings), (2, vec!["ended".to_owned()], vec![]));
    }
}

#[tokio::test]
async fn a_log_that_was_never_compacted_has_no_gap() {
    let (values, events, _) = read_briefly(broker(DEFAULT_POLICY, only_the_first).0, TIMEOUT).await;
    assert_eq!((values.len(), events.len()), (1, 1), "{events:?}");
    assert!(events[0].contains("offset 1"), "{events:?}");
}

#[tokio::test]
async fn a_log_that_loses_its_end_fails_the_read() {
    let (bootstrap, _) = broker(DEFAULT_POLICY, |offset, _| match offset {
        0 => records(0, &["a"]),
        _ => PartitionData { high_watermark: 1, ..Default::default() },
    });
    let (values, events, _) = read_briefly(bootstrap, TIMEOUT).await;
    assert_eq!((values.len(), events.len()), (1, 1), "{events:?}");
    assert!(events[0].contains("ends at offset 1, and no longer at 2"), "{events:?}");
}

#[tokio::test]
async fn offsets_of_a_log_that_may_have_been_compacted_are_passed_with_a_warning() {
    for policy in [CleanupPolicy::Is("delete", ConfigSource::DynamicTopicConfig), CleanupPolicy::Denied] {
        let (_, events, warnings) = read_briefly(broker(policy, only_the_first).0, TIMEOUT).await;
        assert_eq!((events, warnings.len()), (vec!["ended".to_owned()], 1));
        assert!(warnings[0].starts_with("t-0: skipping offsets 1 to 1"), "{warnings:?}");
    }
}

#[tokio::test]
async fn a_gap_in_a_compacted_log_takes_three_responses() {
    let (bootstrap, fetches) = broker(CleanupPolicy::COMPACT, only_the_first);
    let (_, events, warnings) = read_briefly(bootstrap, Duration::MAX).await;
    assert_eq!((events, warnings, fetches.load(Ordering::SeqCst)), (vec!["ended".to_owned()], vec![], 4));
}

#[tokio::test]
async fn a_gap_that_the_broker_states_is_passed_at_once() {
    let (bootstrap, fetches) = broker(DEFAULT_POLICY, |offset, _| match offset {
        0 => records(0, &["a"]),
        _ => PartitionData { unknown_tags: gap::tags(), ..Default::default() },
    });
    let (_, events, warnings) = read_briefly(bootstrap, Duration::MAX).await;
    assert_eq!((events, warnings, fetches.load(Ordering::SeqCst)), (vec!["ended".to_owned()], vec![], 2));
}

#[tokio::test]
async fn an_unknown_error_is_retried_until_the_timeout() {
    for (failures, timeout, expected) in
        [(3, Duration::MAX, "ended"), (usize::MAX, TIMEOUT, "UNKNOWN_SERVER_ERROR")]
    {
        let (bootstrap, _) = broker(DEFAULT_POLICY, move |_, nth| {
            let failed =
                PartitionData { error_code: ErrorCode::UnknownServerError.code(), ..Default::default() };
            if nth < failures { failed } else { records(0, &["a", "b"]) }
        });
        let (_, events, _) = read_briefly(bootstrap, timeout).await;
        assert!(events.len() == 1 && events[0].contains(expected), "{events:?}");
    }
}

fn respond_with_fetch_11(requested: &MockRequest) -> MockResponse {
    let mut versions = api_versions();
    let fetch = versions.api_keys.iter_mut().find(|api| api.api_key == ApiKey::Fetch.key());
    fetch.unwrap().max_version = 11;
    requested.respond(&versions)
}

#[tokio::test]
async fn a_truncation_within_one_epoch_is_noticed_after_a_restart() {
    for (after, expected, events) in [
        ("abcdefg", "abcdefg", &["ended"][..]),
        ("abcdXYZ", "abcdeXYZ", &["5->4", "ended"]),
        ("aUVWXYZ", "abcdeUVWXYZ", &["5->1", "ended"]),
    ] {
        let has_restarted = AtomicBool::new(false);
        let bootstrap = Fake::bootstrap(move |mut requested: MockRequest| match requested.key() {
            ApiKey::ApiVersions => respond_with_fetch_11(&requested),
            ApiKey::Metadata => requested.respond(&metadata()),
            _ => {
                let offset = requested.read::<FetchRequest>().topics[0].partitions[0].fetch_offset;
                if offset == 5 && !has_restarted.swap(true, Ordering::SeqCst) {
                    return MockResponse::Close;
                }
                let log = if has_restarted.load(Ordering::SeqCst) { after } else { "abcde" };
                let partition = records(offset, &[&log[offset as usize..][..1]]);
                requested
                    .respond(&one_partition(Uuid::ZERO, PartitionData { high_watermark: 7, ..partition }))
            }
        });
        let (values, reported) = read_from(bootstrap, 7).await;
        assert_eq!(values.concat(), expected);
        assert_eq!(reported, events);
    }
}

#[tokio::test]
async fn kip_320_a_truncation_is_noticed_where_fetch_does_not_report_it() {
    let fetches = AtomicUsize::new(0);
    let bootstrap = Fake::bootstrap(move |mut requested: MockRequest| match requested.key() {
        ApiKey::ApiVersions => respond_with_fetch_11(&requested),
        ApiKey::Metadata => {
            let mut metadata = metadata();
            metadata.topics[0].partitions[0].leader_epoch = i32::from(fetches.load(Ordering::SeqCst) >= 2);
            requested.respond(&metadata)
        }
        ApiKey::OffsetForLeaderEpoch => {
            let partitions = vec![EpochEndOffset { leader_epoch: 0, end_offset: 2, ..Default::default() }];
            let topic = OffsetForLeaderTopicResult { topic: "t".into(), partitions, ..Default::default() };
            requested.respond(&OffsetForLeaderEpochResponse { topics: vec![topic], ..Default::default() })
        }
        _ => {
            let request: FetchRequest = requested.read();
            let partition = match fetches.fetch_add(1, Ordering::SeqCst) {
                0 => records(0, &["a", "b", "c"]),
                1 => PartitionData { error_code: ErrorCode::FencedLeaderEpoch.code(), ..Default::default() },
                _ if request.topics[0].partitions[0].fetch_offset == 2 => records(2, &["x", "y"]),
                _ => records(3, &["y"]),
            };
            requested.respond(&one_partition(Uuid::ZERO, PartitionData { high_watermark: 4, ..partition }))
        }
    });
    let (values, events) = read_from(bootstrap, 4).await;
    assert_eq!(values, ["a", "b", "c", "x", "y"]);
    assert_eq!(events, ["3->2", "ended"]);
}

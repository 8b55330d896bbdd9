//! Connecting, and giving up on brokers that do not respond.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use klamm_protocol::ApiKey;
use klamm_protocol::messages::metadata_response::{MetadataResponse, MetadataResponseBroker};
use klamm_protocol::messages::produce_request::ProduceRequest;
use klamm_test_support::mock_broker::listen;
use klamm_types::{ManualClock, TopicName, TopicPartition};

use super::*;
use crate::admin::LATEST;
use crate::fake::{Fake, MockResponse};
use crate::{Group, IsolationLevel};

fn controlled_by_7() -> MetadataResponse {
    let brokers = vec![MetadataResponseBroker { node_id: 7, ..Default::default() }];
    MetadataResponse { brokers, controller_id: 7, ..Default::default() }
}

#[tokio::test]
async fn a_disconnect_fails_pending_requests_and_the_next_one_reconnects() {
    let bootstrap = Fake::bootstrap(|request| match request.key() {
        ApiKey::Metadata if request.connection == 0 => MockResponse::Close,
        ApiKey::ApiVersions => request.respond_api_versions(),
        _ => request.respond(&controlled_by_7()),
    });
    let cluster = Cluster::connect(bootstrap, ClientOptions::default()).await.unwrap();
    assert_eq!(cluster.latest().controller, Some(BrokerId(7)));
}

#[tokio::test]
async fn a_broker_that_is_stopped_leaves_time_for_the_next_one() {
    let directory = tempfile::tempdir().unwrap();
    let stopped = directory.path().join("stopped");
    let alive = directory.path().join("alive");
    listen(&stopped, |_| MockResponse::Nothing);
    listen(&alive, |request| match request.key() {
        ApiKey::ApiVersions => request.respond_api_versions(),
        _ => request.respond(&controlled_by_7()),
    });
    let bootstrap = Bootstrap::Addresses(vec![Address::Unix(stopped), Address::Unix(alive)]);
    let options = ClientOptions { bootstrap_timeout: Duration::from_millis(600), ..ClientOptions::default() };
    let cluster = Cluster::connect(bootstrap, options).await.unwrap();
    assert_eq!(cluster.latest().controller, Some(BrokerId(7)));
}

#[tokio::test]
async fn the_wait_for_a_silent_broker_ends_when_it_is_fenced() {
    let directory = tempfile::tempdir().unwrap();
    let stopped = directory.path().join("stopped");
    let alive = directory.path().join("alive");
    let broker = |id, path: &std::path::Path| MetadataResponseBroker {
        node_id: id,
        host: path.to_str().unwrap().into(),
        ..Default::default()
    };
    let brokers = [broker(1, &stopped), broker(2, &alive)];
    let first_requests = AtomicUsize::new(0);
    let all = brokers.to_vec();
    listen(&stopped, move |request| match request.key() {
        ApiKey::ApiVersions => request.respond_api_versions(),
        ApiKey::Metadata if first_requests.fetch_add(1, Ordering::SeqCst) == 0 => {
            request.respond(&MetadataResponse { brokers: all.clone(), ..Default::default() })
        }
        _ => MockResponse::Nothing,
    });
    // Fenced from the second Metadata request on.
    let second_requests = AtomicUsize::new(0);
    listen(&alive, move |request| match request.key() {
        ApiKey::ApiVersions => request.respond_api_versions(),
        _ => {
            let from = usize::from(second_requests.fetch_add(1, Ordering::SeqCst) > 0);
            request.respond(&MetadataResponse { brokers: brokers[from..].to_vec(), ..Default::default() })
        }
    });
    let liveness_timeout = Duration::from_millis(20);
    let cluster = Cluster::connect(
        Bootstrap::Addresses(vec![Address::Unix(stopped)]),
        ClientOptions { liveness_timeout, ..ClientOptions::default() },
    );
    let cluster = cluster.await.unwrap();
    let connection = cluster.connection(BrokerId(1), Channel::Produce).await.unwrap();
    let other = cluster.connection(BrokerId(1), Channel::Requests).await.unwrap();
    let pending = connection.start(&ProduceRequest::default(), 9, Duration::from_secs(600)).unwrap();
    let response = cluster.await_response(BrokerId(1), &connection, pending.response()).await;
    assert!(matches!(&response, Err(ConnectionError::Disconnected { .. })), "{response:?}");
    assert!(connection.broken().is_some() && other.broken().is_some());
    assert_eq!(cluster.latest().brokers.len(), 1);
}

const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// A broker that responds only to ApiVersions and Metadata, and to nothing while it is stopped.
struct StoppableBroker {
    cluster: Cluster,
    clock: Arc<ManualClock>,
    is_stopped: Arc<AtomicBool>,
    _directory: tempfile::TempDir,
}

impl StoppableBroker {
    async fn connect() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("broker");
        let broker =
            MetadataResponseBroker { node_id: 1, host: path.to_str().unwrap().into(), ..Default::default() };
        let metadata = MetadataResponse { brokers: vec![broker], controller_id: 1, ..Default::default() };
        let is_stopped = Arc::new(AtomicBool::new(false));
        let seen = Arc::clone(&is_stopped);
        listen(&path, move |request| match request.key() {
            _ if seen.load(Ordering::SeqCst) => MockResponse::Nothing,
            ApiKey::ApiVersions => request.respond_api_versions(),
            ApiKey::Metadata => request.respond(&metadata),
            _ => MockResponse::Nothing,
        });
        let clock = ManualClock::new(0);
        let options = ClientOptions {
            unresponsive_timeout: Some(UNRESPONSIVE_TIMEOUT),
            clock: Arc::<ManualClock>::clone(&clock),
            ..ClientOptions::default()
        };
        let cluster =
            Cluster::connect(Bootstrap::Addresses(vec![Address::Unix(path)]), options).await.unwrap();
        Self { cluster, clock, is_stopped, _directory: directory }
    }

    /// Runs `call` in simulated time, which advances by a step whenever the other tasks have had their turn.
    async fn timed<T>(&self, call: impl Future<Output = T>) -> (T, Duration) {
        let start = self.clock.elapsed();
        let mut call = std::pin::pin!(call);
        loop {
            tokio::select! {
                biased;
                outcome = &mut call => return (outcome, self.clock.elapsed() - start),
                () = tokio::task::yield_now() => self.clock.advance(Duration::from_millis(10)),
            }
        }
    }
}

/// Sends a request by one of the five routes, and returns its error.
async fn error_by_route(cluster: &Cluster, route: usize) -> ClientError {
    let partition = TopicPartition::new(TopicName::new("t").unwrap(), 0);
    match route {
        0 => cluster.quorum().await.unwrap_err(),
        1 => cluster.list_groups(BrokerId(1), &[]).await.unwrap_err(),
        2 => cluster.list_reassignments().await.unwrap_err(),
        3 => Group::new(cluster, "g").delete().await.unwrap_err(),
        _ => {
            let mut offsets = cluster.offsets_at(&[partition], LATEST, IsolationLevel::ReadUncommitted).await;
            offsets.pop_first().unwrap().1.unwrap_err()
        }
    }
}

#[tokio::test]
async fn all_retries_and_calls_share_one_timeout_for_a_broker_that_stops_responding() {
    for (first, is_connected) in (0..5).flat_map(|route| [(route, false), (route, true)]) {
        let broker = StoppableBroker::connect().await;
        if is_connected {
            broker.cluster.connection(BrokerId(1), Channel::Requests).await.unwrap();
        }
        broker.is_stopped.store(true, Ordering::SeqCst);
        let calls = async {
            for route in [first, 0, 1, 2, 3, 4] {
                let error = error_by_route(&broker.cluster, route).await;
                assert!(matches!(error, ClientError::NoBroker { .. }), "route {route}: {error}");
            }
        };
        let ((), took) = broker.timed(calls).await;
        assert_eq!(took.as_secs(), UNRESPONSIVE_TIMEOUT.as_secs(), "route {first}");
    }
}

#[tokio::test]
async fn a_slow_request_to_a_responsive_broker_gets_the_request_timeout() {
    let broker = StoppableBroker::connect().await;
    let (outcome, took) = broker.timed(broker.cluster.once().list_groups(BrokerId(1), &[])).await;
    assert!(matches!(outcome, Err(ClientError::Connection(ConnectionError::TimedOut { .. }))), "{outcome:?}");
    assert_eq!(took.as_secs(), broker.cluster.options().request_timeout.as_secs());
}

#[tokio::test]
async fn a_broker_that_was_given_up_is_tried_again_later() {
    let broker = StoppableBroker::connect().await;
    broker.is_stopped.store(true, Ordering::SeqCst);
    broker.timed(broker.cluster.metadata(Topics::None)).await.0.unwrap_err();
    broker.is_stopped.store(false, Ordering::SeqCst);
    broker.clock.advance(Duration::from_secs(2));
    broker.cluster.metadata(Topics::None).await.unwrap();
}

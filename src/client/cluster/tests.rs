//! Connecting, and giving up on brokers that do not respond.

use std::sync::atomic::{AtomicUsize, Ordering};

use klamm_protocol::ApiKey;
use klamm_protocol::messages::metadata_response::{MetadataResponse, MetadataResponseBroker};
use klamm_protocol::messages::produce_request::ProduceRequest;
use klamm_test_support::mock_broker::listen;

use super::*;
use crate::fake::{Fake, MockResponse};

#[tokio::test]
async fn a_broker_that_hangs_up_fails_what_waits_and_is_called_anew() {
    let bootstrap = Fake::bootstrap(|asked| match asked.key() {
        ApiKey::Metadata if asked.connection == 0 => MockResponse::Close,
        ApiKey::ApiVersions => asked.respond_api_versions(),
        _ => asked.answer(&MetadataResponse { controller_id: 7, ..Default::default() }),
    });
    let cluster = Cluster::connect(bootstrap, ClientOptions::default()).await.unwrap();
    assert_eq!(cluster.latest().controller, Some(BrokerId(7)));
}

#[tokio::test]
async fn a_broker_that_is_stopped_leaves_time_for_the_next_one() {
    let folder = tempfile::tempdir().unwrap();
    let (stopped, alive) = (folder.path().join("stopped"), folder.path().join("alive"));
    listen(&stopped, |_| MockResponse::Nothing);
    listen(&alive, |asked| match asked.key() {
        ApiKey::ApiVersions => asked.respond_api_versions(),
        _ => asked.answer(&MetadataResponse { controller_id: 7, ..Default::default() }),
    });
    let bootstrap = Bootstrap::Addresses(vec![Address::Unix(stopped), Address::Unix(alive)]);
    let options = ClientOptions { bootstrap_timeout: Duration::from_millis(600), ..ClientOptions::default() };
    let cluster = Cluster::connect(bootstrap, options).await.unwrap();
    assert_eq!(cluster.latest().controller, Some(BrokerId(7)));
}
#[tokio::test]
async fn a_broker_that_is_silent_and_fenced_is_waited_for_no_longer_than_it_takes_to_hear_so() {
    let folder = tempfile::tempdir().unwrap();
    let (stopped, alive) = (folder.path().join("stopped"), folder.path().join("alive"));
    let broker = |id, path: &std::path::Path| MetadataResponseBroker {
        node_id: id,
        host: path.to_str().unwrap().into(),
        ..Default::default()
    };
    let brokers = [broker(1, &stopped), broker(2, &alive)];
    let (asked_first, all) = (AtomicUsize::new(0), brokers.to_vec());
    listen(&stopped, move |asked| match asked.key() {
        ApiKey::ApiVersions => asked.respond_api_versions(),
        ApiKey::Metadata if asked_first.fetch_add(1, Ordering::SeqCst) == 0 => {
            asked.answer(&MetadataResponse { brokers: all.clone(), ..Default::default() })
        }
        _ => MockResponse::Nothing,
    });
    // Fenced from the second Metadata request on.
    let asked_second = AtomicUsize::new(0);
    listen(&alive, move |asked| match asked.key() {
        ApiKey::ApiVersions => asked.respond_api_versions(),
        _ => {
            let from = usize::from(asked_second.fetch_add(1, Ordering::SeqCst) > 0);
            asked.answer(&MetadataResponse { brokers: brokers[from..].to_vec(), ..Default::default() })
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
    let answer = cluster.await_response((BrokerId(1), &connection), pending.answer()).await;
    assert!(matches!(&answer, Err(ConnectionError::Disconnected { .. })), "{answer:?}");
    assert!(connection.broken().is_some() && other.broken().is_some());
    assert_eq!(cluster.latest().brokers.len(), 1);
}

//! Requests against a mock broker that fails.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use klamm_protocol::ApiKey;
use klamm_protocol::messages::create_topics_request::CreateTopicsRequest;
use klamm_protocol::messages::create_topics_response::{CreatableTopicResult, CreateTopicsResponse};
use klamm_protocol::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponseTopic,
};

use klamm_test_support::mock_broker::api_versions;
use klamm_types::Backoff;
use parking_lot::Mutex;

use super::*;
use crate::fake::{Fake, MockRequest, MockResponse};
use crate::{ClientOptions, Cluster};

/// The first request gets no response, the second gets NOT_CONTROLLER, and the metadata names a controller that is
/// gone; then the request succeeds.
#[tokio::test]
async fn a_controller_that_died_or_moved_is_looked_up_and_retried() {
    let metadata_requests = Arc::<AtomicUsize>::default();
    let requested_topics = Arc::<AtomicUsize>::default();
    let looks = Arc::clone(&metadata_requests);
    let creates = Arc::clone(&requested_topics);
    let bootstrap = Fake::bootstrap(move |request: MockRequest| match request.key() {
        ApiKey::ApiVersions => request.respond_api_versions(),
        ApiKey::Metadata => {
            let controller_id = if looks.fetch_add(1, Ordering::SeqCst) == 2 { 9 } else { 1 };
            let brokers = vec![MetadataResponseBroker { node_id: 1, ..Default::default() }];
            request.respond(&MetadataResponse { brokers, controller_id, ..Default::default() })
        }
        _ => {
            let error_code = match creates.fetch_add(1, Ordering::SeqCst) {
                0 => return MockResponse::Close,
                1 => ErrorCode::NotController.code(),
                _ => 0,
            };
            let topic = CreatableTopicResult { name: "t".into(), error_code, ..Default::default() };
            request.respond(&CreateTopicsResponse { topics: vec![topic], ..Default::default() })
        }
    });
    let cluster = Cluster::connect(bootstrap, ClientOptions::default()).await.unwrap();
    let response = cluster.controller(&CreateTopicsRequest::default()).await.unwrap();
    assert_eq!((response.topics[0].error_code, requested_topics.load(Ordering::SeqCst)), (0, 3));
    assert!(metadata_requests.load(Ordering::SeqCst) >= 4);
}

/// One broker with topic `t`. `script` has each other request, and the number of earlier ones of its kind.
async fn cluster(script: impl Fn(MockRequest, usize) -> MockResponse + Send + Sync + 'static) -> Cluster {
    let counts = Mutex::new(HashMap::<ApiKey, usize>::new());
    let bootstrap = Fake::bootstrap(move |request: MockRequest| {
        let nth = *counts.lock().entry(request.key()).and_modify(|count| *count += 1).or_default();
        if request.key() == ApiKey::ApiVersions {
            request.respond_api_versions()
        } else {
            script(request, nth)
        }
    });
    let backoff = Backoff { first: Duration::from_millis(1), max: Duration::from_millis(1) };
    Cluster::connect(bootstrap, ClientOptions { backoff, ..Default::default() }).await.unwrap()
}

fn metadata() -> MetadataResponse {
    let topic = MetadataResponseTopic { name: Some("t".into()), ..Default::default() };
    let brokers = vec![MetadataResponseBroker { node_id: 1, ..Default::default() }];
    MetadataResponse { brokers, controller_id: 1, topics: vec![topic], ..Default::default() }
}

#[tokio::test]
async fn metadata_without_brokers_and_a_call_to_bootstrap_again_say_nothing_about_a_topic() {
    for error_code in [0, ErrorCode::RebootstrapRequired.code()] {
        let cluster = cluster(move |request, nth| {
            let mut response = metadata();
            if nth % 3 < 2 {
                response.brokers.clear();
                response.error_code = error_code;
                response.topics[0].error_code = ErrorCode::UnknownTopicOrPartition.code();
            }
            request.respond(&response)
        });
        let cluster = cluster.await;
        cluster.forget_topic("t");
        assert_eq!(cluster.topic("t", false).await.unwrap().error, ErrorCode::None);
    }
}

#[tokio::test]
async fn an_existing_topic_counts_as_created_only_after_an_attempt_in_doubt() {
    for is_lost in [false, true] {
        let cluster = cluster(move |request, nth| match request.key() {
            ApiKey::Metadata => request.respond(&metadata()),
            _ if is_lost && nth == 0 => MockResponse::Close,
            _ => request.respond(&CreateTopicsResponse::default()),
        });
        let changed = cluster.await.change(&CreateTopicsRequest::default()).await.unwrap();
        let exists = ErrorCode::TopicAlreadyExists;
        assert_eq!(changed.code(exists.code(), exists) == 0, is_lost);
    }
}

#[tokio::test]
async fn a_topic_without_an_id_is_not_missing_just_because_its_broker_is_starting() {
    let requests = AtomicUsize::new(0);
    let bootstrap = Fake::bootstrap(move |request: MockRequest| {
        if request.key() == ApiKey::ApiVersions {
            let mut versions = api_versions();
            let api = versions.api_keys.iter_mut().find(|api| api.api_key == ApiKey::Metadata.key());
            api.unwrap().max_version = 9;
            return request.respond(&versions);
        }
        let mut response = metadata();
        match requests.fetch_add(1, Ordering::SeqCst) {
            1 => return MockResponse::Close,
            2 => response.topics[0].error_code = ErrorCode::UnknownTopicOrPartition.code(),
            _ => {}
        }
        request.respond(&response)
    });
    let cluster = Cluster::connect(bootstrap, ClientOptions::default()).await.unwrap();
    assert_eq!(cluster.checked_metadata(&["t"]).await.unwrap().topics["t"].error, ErrorCode::None);
}

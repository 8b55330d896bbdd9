//! A producer with several topics.

use std::sync::atomic::{AtomicBool, Ordering};

use klamm_protocol::messages::metadata_request::MetadataRequest;

use super::*;

/// Has no leader for any topic until `has_leaders`, and refuses to describe `denied` once `denies`.
#[derive(Default)]
struct Broker {
    has_leaders: AtomicBool,
    denies: AtomicBool,
}

impl Broker {
    fn respond(&self, model: &Mutex<Model>, mut request: MockRequest) -> MockResponse {
        if request.key() != ApiKey::Metadata {
            return model.lock().respond(request);
        }
        let requested: MetadataRequest = request.read();
        let mut response = model.lock().metadata();
        let mut topic = response.topics.remove(0);
        if !self.has_leaders.load(Ordering::SeqCst) {
            topic.partitions[0].leader_id = -1;
        }
        for name in requested.topics.into_iter().flatten().filter_map(|topic| topic.name) {
            let mut described = MetadataResponseTopic { name: Some(name.clone()), ..topic.clone() };
            if &*name == "denied" && self.denies.load(Ordering::SeqCst) {
                described.error_code = ErrorCode::TopicAuthorizationFailed.code();
            }
            response.topics.push(described);
        }
        request.respond(&response)
    }
}

#[tokio::test]
async fn a_denied_topic_fails_its_own_waiting_records_and_no_others() {
    let (model, broker) = (Model::new(1, 0, 1), Arc::new(Broker::default()));
    let shared = Arc::clone(&broker);
    let bootstrap = Fake::bootstrap(move |request| shared.respond(&model, request));
    let backoff = Backoff { first: Duration::from_micros(100), max: Duration::from_millis(1) };
    let cluster =
        Cluster::connect(bootstrap, ClientOptions { backoff, ..ClientOptions::default() }).await.unwrap();
    let timestamp_ms = cluster.clock().now_ms();
    let (mut producer, mut deliveries) = Producer::start(cluster, options()).unwrap();
    for name in ["t", "denied"] {
        let topic = producer.open_topic(name).await.unwrap();
        let record = NewRecord { partition: Some(0), timestamp_ms, key: None, value: Some(&[0; 8]) };
        producer.append(topic, record, &[], 0).unwrap();
    }
    producer.send_open();
    broker.denies.store(true, Ordering::SeqCst);
    let failed = deliveries.recv().await.unwrap();
    assert_eq!((&*failed.topic, failed.outcome.is_ok()), ("denied", false));
    broker.has_leaders.store(true, Ordering::SeqCst);
    let delivered = deliveries.recv().await.unwrap();
    assert_eq!((&*delivered.topic, delivered.outcome.unwrap().base_offset), ("t", Some(0)));
}

//! Transactions against a broker that records its requests, with and without transaction.version 2.

use std::collections::VecDeque;
use std::sync::Arc;

use klamm_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnRequest;
use klamm_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResponse, AddPartitionsToTxnTopicResult,
};
use klamm_protocol::messages::api_versions_response::FinalizedFeatureKey;
use klamm_protocol::messages::describe_transactions_response::{
    DescribeTransactionsResponse, TransactionState,
};
use klamm_protocol::messages::find_coordinator_response::{Coordinator as Found, FindCoordinatorResponse};
use klamm_protocol::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use klamm_protocol::messages::produce_request::ProduceRequest;
use klamm_protocol::messages::produce_response::{
    PartitionProduceResponse, ProduceResponse, TopicProduceResponse,
};
use klamm_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use klamm_protocol::{ApiKey, Records};
use klamm_record::BatchRef;
use klamm_test_support::mock_broker::api_versions;
use klamm_types::Backoff;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::super::{Delivery, NewRecord, TopicHandle};
use super::*;
use crate::fake::{Fake, MockRequest, MockResponse, SteppedClock};
use crate::options::ClientOptions;

const TOPIC_ID: Uuid = Uuid([7; 16]);

/// One broker with one topic. Each injected error is returned once.
#[derive(Default)]
struct Broker {
    is_implicit: bool,
    epoch: i16,
    is_ongoing: bool,
    heard: Vec<String>,
    reject: VecDeque<(ApiKey, ErrorCode)>,
}

impl Broker {
    fn respond(&mut self, mut requested: MockRequest) -> MockResponse {
        let key = requested.key();
        let is_rejected = self.reject.front().is_some_and(|(of, _)| *of == key);
        let rejected = if is_rejected { self.reject.pop_front().map(|(_, code)| code) } else { None };
        // Simulate a lost response.
        if rejected == Some(ErrorCode::NetworkException) {
            self.heard.push(format!("{key} lost"));
            return MockResponse::Close;
        }
        let code = rejected.map_or(0, ErrorCode::code);
        let version = requested.header.api_version;
        match key {
            ApiKey::ApiVersions => {
                let mut versions = api_versions();
                versions.finalized_features = vec![FinalizedFeatureKey {
                    name: FEATURE.into(),
                    max_version_level: if self.is_implicit { 2 } else { 1 },
                    ..Default::default()
                }];
                requested.respond(&versions)
            }
            ApiKey::Metadata => requested.respond(&metadata()),
            ApiKey::FindCoordinator => requested.respond(&FindCoordinatorResponse {
                coordinators: vec![Found { node_id: 1, ..Default::default() }],
                ..Default::default()
            }),
            ApiKey::InitProducerId => self.init(&mut requested, code),
            ApiKey::AddPartitionsToTxn => {
                let request: AddPartitionsToTxnRequest = requested.read();
                self.heard.push(format!("add {:?}", request.v3_and_below_topics[0].partitions));
                requested.respond(&added(&request, code))
            }
            ApiKey::Produce => self.produce(&mut requested, version, code),
            ApiKey::AddOffsetsToTxn => {
                self.heard.push("add offsets".to_owned());
                requested.respond(&AddOffsetsToTxnResponse { error_code: code, ..Default::default() })
            }
            ApiKey::TxnOffsetCommit => {
                let request: TxnOffsetCommitRequest = requested.read();
                self.heard.push(format!(
                    "offsets in version {version} of {}",
                    request.generation_id_or_member_epoch
                ));
                let partition = TxnOffsetCommitResponsePartition { error_code: code, ..Default::default() };
                let topic =
                    TxnOffsetCommitResponseTopic { partitions: vec![partition], ..Default::default() };
                requested.respond(&TxnOffsetCommitResponse { topics: vec![topic], ..Default::default() })
            }
            ApiKey::DescribeTransactions => requested.respond(&DescribeTransactionsResponse {
                transaction_states: vec![TransactionState {
                    error_code: code,
                    transaction_state: if self.is_ongoing { "Ongoing" } else { "Empty" }.into(),
                    producer_id: 5,
                    producer_epoch: self.epoch,
                    ..Default::default()
                }],
                ..Default::default()
            }),
            ApiKey::EndTxn => self.end(&mut requested, version, code),
            other => panic!("{other}"),
        }
    }

    fn init(&mut self, requested: &mut MockRequest, code: i16) -> MockResponse {
        let request: InitProducerIdRequest = requested.read();
        if code == 0 {
            self.epoch += 1;
        }
        self.heard.push(format!("init as {}", request.producer_epoch));
        requested.respond(&InitProducerIdResponse {
            error_code: code,
            producer_id: 5,
            producer_epoch: self.epoch,
            ..Default::default()
        })
    }

    fn end(&mut self, requested: &mut MockRequest, version: i16, code: i16) -> MockResponse {
        let request: EndTxnRequest = requested.read();
        let what = if request.committed { "commit" } else { "abort" };
        self.heard.push(format!("{what} {}", request.producer_epoch));
        if code == 0 && self.is_implicit {
            self.epoch = request.producer_epoch + 1;
        }
        let (producer_id, producer_epoch) = if version < 5 { (-1, -1) } else { (5, self.epoch) };
        requested.respond(&EndTxnResponse {
            error_code: code,
            producer_id,
            producer_epoch,
            ..Default::default()
        })
    }

    fn produce(&mut self, requested: &mut MockRequest, version: i16, code: i16) -> MockResponse {
        let request: ProduceRequest = requested.read();
        assert_eq!(request.transactional_id.as_deref(), Some("id"));
        assert_eq!(version > 11, self.is_implicit);
        let partition = &request.topic_data[0].partition_data[0];
        let Some(Records::Inline(bytes)) = &partition.records else { panic!("no records") };
        let header = BatchRef::first(bytes).unwrap().header;
        assert!(header.is_transactional());
        self.heard.push(format!("batch {} of epoch {}", header.base_sequence, header.producer_epoch));
        let response =
            PartitionProduceResponse { index: partition.index, error_code: code, ..Default::default() };
        let topic = TopicProduceResponse {
            name: "t".into(),
            topic_id: TOPIC_ID,
            partition_responses: vec![response],
            ..Default::default()
        };
        requested.respond(&ProduceResponse { responses: vec![topic], ..Default::default() })
    }
}

fn added(request: &AddPartitionsToTxnRequest, code: i16) -> AddPartitionsToTxnResponse {
    let one = |&partition_index: &i32| AddPartitionsToTxnPartitionResult {
        partition_index,
        partition_error_code: code,
        ..Default::default()
    };
    let partitions = request.v3_and_below_topics[0].partitions.iter().map(one).collect();
    let topic = AddPartitionsToTxnTopicResult { results_by_partition: partitions, ..Default::default() };
    AddPartitionsToTxnResponse { results_by_topic_v3_and_below: vec![topic], ..Default::default() }
}

fn metadata() -> MetadataResponse {
    let partition = MetadataResponsePartition { leader_id: 1, ..Default::default() };
    let topic = MetadataResponseTopic {
        name: Some("t".into()),
        topic_id: TOPIC_ID,
        partitions: vec![partition],
        ..Default::default()
    };
    MetadataResponse {
        brokers: vec![MetadataResponseBroker { node_id: 1, ..Default::default() }],
        controller_id: 1,
        topics: vec![topic],
        ..Default::default()
    }
}

struct Client {
    broker: Arc<Mutex<Broker>>,
    clock: Arc<SteppedClock>,
    cluster: Cluster,
    producer: Producer,
    topic: TopicHandle,
    _deliveries: mpsc::UnboundedReceiver<Delivery>,
}

impl Client {
    async fn new(is_implicit: bool) -> Self {
        let broker = Arc::new(Mutex::new(Broker { is_implicit, epoch: -1, ..Default::default() }));
        let script = Arc::clone(&broker);
        let backoff = Backoff { first: Duration::from_micros(100), max: Duration::from_millis(1) };
        let clock = SteppedClock::new();
        let options =
            ClientOptions { backoff, clock: Arc::<SteppedClock>::clone(&clock), ..ClientOptions::default() };
        let bootstrap = Fake::bootstrap(move |request| script.lock().respond(request));
        let cluster = Cluster::connect(bootstrap, options).await.unwrap();
        let options = ProducerOptions { transactional_id: Some("id".to_owned()), ..Default::default() };
        let (mut producer, _deliveries) = Producer::start(cluster.clone(), options).unwrap();
        let topic = producer.open_topic("t").await.unwrap();
        Self { broker, clock, cluster, producer, topic, _deliveries }
    }

    fn reject(&self, key: ApiKey, code: ErrorCode) {
        self.broker.lock().reject.push_back((key, code));
    }

    fn append(&mut self) {
        let record = NewRecord { value: Some(b"x"), ..Default::default() };
        self.producer.append(self.topic, record, &[], 0).unwrap();
    }

    async fn transaction(&mut self) -> Result<(), TransactionError> {
        self.producer.begin().await?;
        self.append();
        self.producer.commit().await
    }

    async fn offsets(&mut self) -> Result<(), TransactionError> {
        let group = Group::new(&self.cluster, "g");
        let partition = TopicPartition::new(TopicName::new("t").unwrap(), 0);
        let ids = BTreeMap::from([(partition.topic.clone(), TOPIC_ID)]);
        let offsets = BTreeMap::from([(partition, Committed { offset: 3, ..Default::default() })]);
        let member =
            ConsumerGroupMetadata { member_id: "m".into(), generation_or_epoch: 4, instance_id: None };
        self.producer.commit_offsets(&group, &member, &offsets, &ids).await
    }

    fn heard(&self) -> Vec<String> {
        std::mem::take(&mut self.broker.lock().heard)
    }
}

#[tokio::test]
async fn each_transaction_has_an_epoch_of_its_own_where_brokers_add_partitions() {
    let mut client = Client::new(true).await;
    client.transaction().await.unwrap();
    client.transaction().await.unwrap();
    let expected = ["init as -1", "batch 0 of epoch 0", "commit 0", "batch 0 of epoch 1", "commit 1"];
    assert_eq!(client.heard(), expected);
    client.producer.begin().await.unwrap();
    client.offsets().await.unwrap();
    client.producer.commit().await.unwrap();
    assert_eq!(client.heard(), ["offsets in version 6 of 4", "commit 2"]);
}

#[tokio::test]
async fn on_an_older_cluster_partitions_and_offsets_are_added_first() {
    let mut client = Client::new(false).await;
    client.transaction().await.unwrap();
    client.transaction().await.unwrap();
    let expected = [
        "init as -1",
        "add [0]",
        "batch 0 of epoch 0",
        "commit 0",
        "add [0]",
        "batch 1 of epoch 0",
        "commit 0",
    ];
    assert_eq!(client.heard(), expected);
    client.producer.begin().await.unwrap();
    client.offsets().await.unwrap();
    client.producer.commit().await.unwrap();
    assert_eq!(client.heard(), ["add offsets", "offsets in version 4 of 4", "commit 0"]);
}

#[tokio::test]
async fn a_record_that_is_rejected_takes_the_transaction_back_and_the_next_one_is_whole() {
    for is_implicit in [true, false] {
        let mut client = Client::new(is_implicit).await;
        client.reject(ApiKey::Produce, ErrorCode::InvalidRecord);
        let error = client.transaction().await.unwrap_err();
        assert!(matches!(&error, TransactionError::NotWritten(_)) && !error.is_final(), "{error}");
        client.producer.abort().await.unwrap();
        client.transaction().await.unwrap();
        let heard = client.heard();
        assert!(
            heard.contains(&"abort 0".to_owned()) && heard.contains(&"batch 0 of epoch 1".to_owned()),
            "{heard:?}"
        );
    }
}

#[tokio::test]
async fn nothing_is_ended_that_has_not_begun() {
    let mut client = Client::new(true).await;
    client.producer.begin().await.unwrap();
    client.producer.commit().await.unwrap();
    client.producer.begin().await.unwrap();
    client.append();
    client.producer.abort().await.unwrap();
    assert_eq!(client.heard(), ["init as -1"]);
}

#[tokio::test]
async fn a_commit_is_retried_after_a_lost_response_and_awaited_while_in_progress() {
    let mut client = Client::new(true).await;
    client.reject(ApiKey::InitProducerId, ErrorCode::ConcurrentTransactions);
    client.reject(ApiKey::EndTxn, ErrorCode::NetworkException);
    client.reject(ApiKey::EndTxn, ErrorCode::ConcurrentTransactions);
    client.transaction().await.unwrap();
    let expected = ["init as -1", "init as -1", "batch 0 of epoch 0", "EndTxn lost", "commit 0", "commit 0"];
    assert_eq!(client.heard(), expected);
}

#[tokio::test]
async fn a_commit_that_fails_after_an_attempt_in_doubt_has_an_unknown_outcome() {
    use ErrorCode::{NetworkException, ProducerFenced, RequestTimedOut, UnknownServerError};
    for codes in
        [&[NetworkException, ProducerFenced][..], &[RequestTimedOut, ProducerFenced], &[UnknownServerError]]
    {
        let mut client = Client::new(true).await;
        codes.iter().for_each(|&code| client.reject(ApiKey::EndTxn, code));
        let error = client.transaction().await.unwrap_err();
        assert!(matches!(error, TransactionError::Unknown(_)), "{codes:?}: {error}");
    }
}

#[tokio::test]
async fn each_request_of_a_transaction_is_retried_after_an_error_that_passes() {
    for (key, code) in [
        (ApiKey::InitProducerId, ErrorCode::RequestTimedOut),
        (ApiKey::AddPartitionsToTxn, ErrorCode::UnknownTopicOrPartition),
        (ApiKey::AddOffsetsToTxn, ErrorCode::RequestTimedOut),
        (ApiKey::TxnOffsetCommit, ErrorCode::UnknownTopicOrPartition),
        (ApiKey::EndTxn, ErrorCode::RequestTimedOut),
    ] {
        let mut client = Client::new(false).await;
        client.reject(key, code);
        client.producer.begin().await.unwrap();
        client.append();
        client.offsets().await.unwrap();
        client.producer.commit().await.unwrap();
        assert!(client.broker.lock().reject.is_empty(), "{key}");
    }
}

#[tokio::test]
async fn a_partition_that_cannot_be_added_is_the_cause_of_the_failure() {
    let mut client = Client::new(false).await;
    client.reject(ApiKey::AddPartitionsToTxn, ErrorCode::TopicAuthorizationFailed);
    let error = client.transaction().await.unwrap_err();
    assert!(error.to_string().contains("TOPIC_AUTHORIZATION_FAILED"), "{error}");
}

#[tokio::test]
async fn a_fenced_producer_fails_and_may_initialize_again() {
    for key in [ApiKey::Produce, ApiKey::EndTxn] {
        let mut client = Client::new(true).await;
        client.reject(key, ErrorCode::InvalidProducerEpoch);
        let error = client.transaction().await.unwrap_err();
        assert!(matches!(error, TransactionError::Fenced { .. }), "{error}");
        client.producer.take_over();
        client.transaction().await.unwrap();
        assert_eq!(client.heard().iter().filter(|what| *what == "init as -1").count(), 2);
    }
}

#[tokio::test]
async fn a_group_that_has_moved_on_takes_no_offsets() {
    for code in [ErrorCode::IllegalGeneration, ErrorCode::GroupIdNotFound] {
        let mut client = Client::new(true).await;
        client.reject(ApiKey::TxnOffsetCommit, code);
        client.producer.begin().await.unwrap();
        let error = client.offsets().await.unwrap_err();
        assert!(matches!(error, TransactionError::Rebalanced { .. }), "{error}");
        client.producer.abort().await.unwrap();
        client.transaction().await.unwrap();
    }
}

#[tokio::test]
async fn the_id_is_renewed_after_a_pause_unless_a_newer_producer_uses_it() {
    let mut client = Client::new(true).await;
    client.transaction().await.unwrap();
    client.heard();
    client.clock.step_days(8);
    client.reject(ApiKey::DescribeTransactions, ErrorCode::TransactionalIdNotFound);
    client.transaction().await.unwrap();
    assert_eq!(client.heard(), ["init as 1", "batch 0 of epoch 2", "commit 2"]);
    client.clock.step_days(1);
    client.broker.lock().epoch += 1;
    client.broker.lock().is_ongoing = true;
    assert!(matches!(client.transaction().await, Err(TransactionError::Fenced { .. })));
    assert!(client.heard().is_empty());
}

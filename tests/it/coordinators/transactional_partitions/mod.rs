//! Partitions and groups as a transaction meets them: what is verified before it is written, markers, offsets. The
//! transactions' coordinator is a script here; everything else is a broker behind a socket.

mod markers;
mod offsets;
mod produces;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use klamm_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use klamm_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_protocol::messages::produce_request::ProduceRequest;
use klamm_protocol::messages::produce_response::PartitionProduceResponse;
use klamm_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use klamm_protocol::{ErrorCode, Str};
use klamm_record::{BatchBuilder, Compression, ProducerState};
use klamm_server::{PendingVerification, VerifyTransactions};
use klamm_types::{ProducerEpoch, ProducerId};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::support::in_process::{Client, TestBroker, name_of, now_ms, produce_request};

/// A coordinator that says what it is told to.
pub struct Script {
    requests: Mutex<Vec<AddPartitionsToTxnTransaction>>,
    /// What it says to the next questions; afterwards it agrees to everything.
    next: Mutex<VecDeque<Result<ErrorCode, ErrorCode>>>,
    /// One permit for each response, where it is closed.
    gate: Arc<Semaphore>,
}

impl Script {
    /// The questions since the last look.
    pub fn requests(&self) -> Vec<AddPartitionsToTxnTransaction> {
        std::mem::take(&mut *self.requests.lock())
    }

    /// Says `code` of each partition of the next question.
    pub fn respond_with(&self, code: ErrorCode) {
        self.next.lock().push_back(Ok(code));
    }

    /// Cannot be reached for the next question.
    pub fn fail(&self, code: ErrorCode) {
        self.next.lock().push_back(Err(code));
    }

    /// Answers nothing before [`Script::open`].
    pub fn close(&self) {
        self.gate.forget_permits(usize::MAX);
    }

    pub fn open(&self) {
        self.gate.add_permits(1_000);
    }
}

impl VerifyTransactions for Script {
    fn add_partitions(&self, transaction: AddPartitionsToTxnTransaction) -> PendingVerification {
        self.requests.lock().push(transaction.clone());
        let message = self.next.lock().pop_front().unwrap_or(Ok(ErrorCode::None));
        let gate = Arc::clone(&self.gate);
        Box::pin(async move {
            gate.acquire().await.unwrap().forget();
            let code = message?;
            let partition = |index: &i32| AddPartitionsToTxnPartitionResult {
                partition_index: *index,
                partition_error_code: code.code(),
                ..AddPartitionsToTxnPartitionResult::default()
            };
            let topics = transaction.topics.iter().map(|topic| AddPartitionsToTxnTopicResult {
                name: topic.name.clone(),
                results_by_partition: topic.partitions.iter().map(partition).collect(),
                ..AddPartitionsToTxnTopicResult::default()
            });
            Ok(AddPartitionsToTxnResult {
                transactional_id: transaction.transactional_id.clone(),
                topic_results: topics.collect(),
                ..AddPartitionsToTxnResult::default()
            })
        })
    }
}

/// A broker whose transactions are coordinated by a script, with topic `t` of two partitions.
pub async fn start(settings: &[(&str, &str)]) -> (TestBroker, Client, Arc<Script>) {
    let broker = TestBroker::with(1, settings).await;
    let script = script_for(&broker);
    let mut client = broker.connect();
    client.create_topic("__transaction_state", 1, &[]).await;
    client.create_topic("t", 2, &[]).await;
    (broker, client, script)
}

pub fn script_for(broker: &TestBroker) -> Arc<Script> {
    let gate = Arc::new(Semaphore::new(1_000));
    let script = Arc::new(Script { requests: Mutex::default(), next: Mutex::default(), gate });
    broker.node().verify_transactions_by(Arc::<Script>::clone(&script));
    script
}

/// A batch within a transaction of a producer, given by id and epoch.
pub fn transactional(producer: (i64, i16), base_sequence: i32, value: &str) -> Bytes {
    let state = ProducerState {
        id: ProducerId(producer.0),
        epoch: ProducerEpoch(producer.1),
        base_sequence,
        is_transactional: true,
    };
    let mut builder = BatchBuilder::new(Compression::NONE).by(state);
    builder.append(now_ms(), None, Some(value.as_bytes()), []);
    builder.build().unwrap()
}

pub fn in_transaction(partition: i32, batch: Bytes) -> ProduceRequest {
    ProduceRequest { transactional_id: Some(Str::from("tx")), ..produce_request("t", partition, -1, batch) }
}

pub async fn produce(
    client: &mut Client,
    version: i16,
    partition: i32,
    batch: Bytes,
) -> PartitionProduceResponse {
    let mut request = in_transaction(partition, batch);
    if version >= 13 {
        let all = MetadataRequest { topics: None, ..MetadataRequest::default() };
        let known = client.call_latest(&all).await;
        let topic = known.topics.iter().find(|topic| topic.name == Some(Str::from("t"))).unwrap();
        request.topic_data[0].topic_id = topic.topic_id;
    }
    client.call(version, &request).await.responses[0].partition_responses[0].clone()
}

/// How a transaction ends.
#[derive(Clone, Copy)]
pub struct End {
    pub producer: (i64, i16),
    pub commits: bool,
    pub coordinator_epoch: i32,
    /// 0 in version 1 of the request.
    pub transaction_version: i8,
}

impl End {
    pub fn of(producer: (i64, i16), commits: bool) -> Self {
        Self { producer, commits, coordinator_epoch: 0, transaction_version: 0 }
    }

    pub fn at(self, partitions: &[(&str, i32)]) -> WritableTxnMarker {
        let topic = |(name, index): &(&str, i32)| WritableTxnMarkerTopic {
            name: Str::from(*name),
            partition_indexes: vec![*index],
            ..WritableTxnMarkerTopic::default()
        };
        WritableTxnMarker {
            producer_id: self.producer.0,
            producer_epoch: self.producer.1,
            transaction_result: self.commits,
            topics: partitions.iter().map(topic).collect(),
            coordinator_epoch: self.coordinator_epoch,
            transaction_version: self.transaction_version,
            ..WritableTxnMarker::default()
        }
    }
}

/// Ends a transaction in one partition and returns what that said.
pub async fn end(client: &mut Client, end: End, partition: (&str, i32)) -> &'static str {
    let request =
        WriteTxnMarkersRequest { markers: vec![end.at(&[partition])], ..WriteTxnMarkersRequest::default() };
    let version = if end.transaction_version > 0 { 2 } else { 1 };
    let response = client.call(version, &request).await;
    let marker = &response.markers[0];
    assert_eq!(marker.producer_id, end.producer.0);
    name_of(marker.topics[0].partitions[0].error_code)
}

/// What a reader of committed records is told: last stable offset, high watermark, who aborted from where on.
pub async fn committed(client: &mut Client, (name, partition): (&str, i32)) -> (i64, i64, Vec<(i64, i64)>) {
    let requests = FetchPartition { partition, partition_max_bytes: 1 << 20, ..FetchPartition::default() };
    let topic = FetchTopic { topic: Str::from(name), partitions: vec![requests], ..FetchTopic::default() };
    let request =
        FetchRequest { isolation_level: 1, min_bytes: 0, topics: vec![topic], ..FetchRequest::default() };
    let response = client.call(12, &request).await;
    let data = &response.responses[0].partitions[0];
    assert_eq!(data.error_code, 0, "{}", name_of(data.error_code));
    let aborted = data.aborted_transactions.iter().flatten();
    let aborted = aborted.map(|aborted| (aborted.producer_id, aborted.first_offset)).collect();
    (data.last_stable_offset, data.high_watermark, aborted)
}

pub fn code(response: &PartitionProduceResponse) -> &'static str {
    name_of(response.error_code)
}

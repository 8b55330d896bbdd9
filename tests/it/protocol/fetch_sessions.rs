//! A session reads only the partitions that have changed. After random changes, each of its responses must equal what a fetch
//! without a session finds in all of them.

use klamm_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use klamm_protocol::messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use klamm_protocol::messages::delete_topics_request::DeleteTopicsRequest;
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic, ForgottenTopic};
use klamm_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use klamm_protocol::messages::produce_request::ProduceRequest;
use klamm_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use klamm_record::{BatchBuilder, Compression, ProducerState, batches};
use klamm_security::Principal;
use klamm_types::{ProducerEpoch, ProducerId};

use crate::support::gated_pair::GatedPair;
use crate::support::in_process::{Client, batch, name_of, now_ms, produce_request};
use crate::support::random::{Random, sampled};

const PARTITIONS: usize = 4;
const TOPICS: [&str; 2] = ["replicated", "single"];

struct Position {
    topic: &'static str,
    partition: i32,
    offset: i64,
    /// The next request names it.
    has_moved: bool,
    /// The high watermark and the log start offset that the client was last sent.
    known: Option<(i64, i64)>,
}

impl Position {
    fn requested(&self) -> FetchTopic {
        let partition = FetchPartition {
            partition: self.partition,
            fetch_offset: self.offset,
            partition_max_bytes: 200,
            ..Default::default()
        };
        FetchTopic { topic: self.topic.into(), partitions: vec![partition], ..Default::default() }
    }

    /// Returns whether an incremental response must have `data`.
    fn take(&mut self, data: &PartitionData, random: &mut Random) -> bool {
        let offsets = (data.error_code == 0).then_some((data.high_watermark, data.log_start_offset));
        let has_changed = std::mem::replace(&mut self.known, offsets) != offsets;
        let next = match name_of(data.error_code) {
            "OFFSET_OUT_OF_RANGE" => Some(random.below(12) as i64),
            _ => end_of(data).filter(|_| !random.one_in(5)),
        };
        self.has_moved = next.is_some();
        self.offset = next.unwrap_or(self.offset);
        has_changed || data.error_code != 0 || end_of(data).is_some()
    }
}

fn end_of(data: &PartitionData) -> Option<i64> {
    Some(batches(data.records.as_ref()?.inline()?).map_while(Result::ok).last()?.header.next_offset().0)
}

fn partitions_of(response: FetchResponse) -> Vec<PartitionData> {
    assert_eq!(response.error_code, 0);
    response.responses.into_iter().flat_map(|topic| topic.partitions).collect()
}

struct Session {
    client: Client,
    request: FetchRequest,
    topics: &'static [&'static str],
    /// In the order of service.
    positions: Vec<Position>,
}

impl Session {
    fn new(client: Client, replica_id: i32, topics: &'static [&str]) -> Self {
        let request = FetchRequest { replica_id, session_epoch: 0, min_bytes: 1, ..Default::default() };
        let mut session = Self { client, request, topics, positions: Vec::new() };
        for topic in topics {
            (0..PARTITIONS).for_each(|partition| session.add_or_forget(topic, partition as i32));
        }
        session
    }

    fn add_or_forget(&mut self, topic: &'static str, partition: i32) {
        match self.positions.iter().position(|it| (it.topic, it.partition) == (topic, partition)) {
            None => {
                self.positions.push(Position { topic, partition, offset: 0, has_moved: true, known: None });
            }
            Some(_) if self.positions.len() < PARTITIONS => {}
            Some(at) => {
                self.positions.remove(at);
                self.request.forgotten_topics_data.push(ForgottenTopic {
                    topic: topic.into(),
                    partitions: vec![partition],
                    ..Default::default()
                });
            }
        }
    }

    /// Returns the number of partitions that the response has left out.
    async fn fetch(&mut self, random: &mut Random) -> usize {
        match random.below(12) {
            0 => self
                .add_or_forget(self.topics[random.below(self.topics.len())], random.below(PARTITIONS) as i32),
            1 => self.request.isolation_level ^= 1,
            _ => {}
        }
        self.request.max_bytes = [1, 150, 10_000][random.below(3)];
        self.request.max_wait_ms = i32::from(random.one_in(4));
        self.request.topics =
            self.positions.iter().filter(|it| it.has_moved).map(Position::requested).collect();
        let response = self.client.call(12, &self.request).await;
        self.request.forgotten_topics_data.clear();
        let topics = self.positions.iter().map(Position::requested).collect();
        let complete =
            FetchRequest { session_id: 0, session_epoch: -1, max_wait_ms: 0, topics, ..self.request.clone() };
        let complete = partitions_of(self.client.call(12, &complete).await);

        let (mut expected, mut served) = (Vec::new(), Vec::new());
        for (mut position, data) in std::mem::take(&mut self.positions).into_iter().zip(complete) {
            let goes_last = end_of(&data).is_some() && self.request.session_epoch > 0;
            if position.take(&data, random) {
                expected.push(data);
            }
            if goes_last { served.push(position) } else { self.positions.push(position) }
        }
        self.positions.append(&mut served);
        self.request.session_id = response.session_id;
        self.request.session_epoch += 1;
        assert_eq!(partitions_of(response), expected, "{:?}", self.request);
        self.positions.len() - expected.len()
    }
}

async fn begin_transaction(client: &mut Client, id: i64, partition: i32) {
    let producer = ProducerState {
        id: ProducerId(id),
        epoch: ProducerEpoch(0),
        base_sequence: 0,
        is_transactional: true,
    };
    let mut builder = BatchBuilder::new(Compression::NONE).by(producer);
    builder.append(now_ms(), None, Some(b"value"), []);
    let request = produce_request("single", partition, 1, builder.build().unwrap());
    let response = client.call(9, &ProduceRequest { transactional_id: Some("id".into()), ..request }).await;
    assert_eq!(name_of(response.responses[0].partition_responses[0].error_code), "NONE");
}

async fn end_transaction(
    client: &mut Client,
    (producer_id, partition): (i64, i32),
    transaction_result: bool,
) {
    let topics = vec![WritableTxnMarkerTopic {
        name: "single".into(),
        partition_indexes: vec![partition],
        ..Default::default()
    }];
    let markers = vec![WritableTxnMarker { producer_id, transaction_result, topics, ..Default::default() }];
    client.call(1, &WriteTxnMarkersRequest { markers, ..Default::default() }).await;
}

async fn deny_reading(client: &mut Client, topic: &str) {
    let denial = AclCreation {
        resource_type: 2,
        resource_name: topic.into(),
        principal: "User:reader".into(),
        host: "*".into(),
        operation: 3,
        permission_type: 2,
        ..Default::default()
    };
    let response =
        client.call_latest(&CreateAclsRequest { creations: vec![denial], ..Default::default() }).await;
    assert_eq!(response.results[0].error_code, 0);
}

async fn allow_reading(client: &mut Client) {
    let any = DeleteAclsFilter {
        resource_type_filter: 1,
        resource_name_filter: None,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    client.call_latest(&DeleteAclsRequest { filters: vec![any], ..Default::default() }).await;
}

async fn recreate(pair: &GatedPair, topic: &str) {
    let request =
        DeleteTopicsRequest { topic_names: vec![topic.into()], timeout_ms: 60_000, ..Default::default() };
    pair.leader.connect().call(5, &request).await;
    pair.create(topic, PARTITIONS as i32, if topic == "single" { &[1] } else { &[1, 2] }, &[]).await;
}

#[tokio::test]
async fn each_incremental_response_equals_that_of_a_complete_pass() {
    let mut random = Random::new();
    let pair = GatedPair::start(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
        ("super.users", "User:ANONYMOUS"),
        ("transaction.partition.verification.enable", "false"),
    ]);
    // An incremental fetch leaves a locked partition for the next one.
    pair.leader.skip_flush_after_first_append();
    // Node 2 never gets its logs, so the test can fetch in its place.
    let _gate = pair.follower.hold(|_, path| path.starts_with("replicated"));
    for topic in TOPICS {
        recreate(&pair, topic).await;
    }
    let mut client = pair.leader.connect();
    let mut sessions = [
        Session::new(pair.leader.connect_as(Principal::user("reader")), -1, &TOPICS),
        Session::new(pair.leader.connect(), 2, &TOPICS[..1]),
    ];
    let mut open = Vec::new();
    let mut left_out = 0;
    for step in 0..sampled(600, 50_000) {
        let (topic, partition) = (TOPICS[random.below(2)], random.below(PARTITIONS) as i32);
        match random.below(100) {
            0 => recreate(&pair, topic).await,
            1 => deny_reading(&mut client, topic).await,
            2..8 => allow_reading(&mut client).await,
            8..12 => drop(pair.delete_records(topic, partition, 0).await),
            12..15 => {
                begin_transaction(&mut client, step, partition).await;
                open.push((step, partition));
            }
            15..20 if !open.is_empty() => {
                end_transaction(&mut client, open.remove(0), random.one_in(2)).await;
            }
            20..40 => {
                drop(client.call(9, &produce_request(topic, partition, 1, batch([&b"value"[..]]))).await);
            }
            _ => left_out += sessions[random.below(2)].fetch(&mut random).await,
        }
    }
    assert!(left_out > 0);
}

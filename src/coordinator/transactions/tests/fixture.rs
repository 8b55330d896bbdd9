//! A shard with what a broker would supply: a log, a clock, a producer id pool and topics.

use std::sync::Arc;

use klamm_metadata::{Image, MetadataRecord};
use klamm_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use klamm_protocol::messages::end_txn_request::EndTxnRequest;
use klamm_protocol::messages::feature_level_record::FeatureLevelRecord;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::partition_record::PartitionRecord;
use klamm_protocol::messages::remove_topic_record::RemoveTopicRecord;
use klamm_protocol::messages::topic_record::TopicRecord;
use klamm_protocol::{ErrorCode, Str};
use klamm_record::{BatchHeader, assign_offsets};
use klamm_types::{LeaderEpoch, Offset, ProducerId, Uuid};

use crate::transactions::{
    ClientRequest, Effects, Marker, MarkerResponse, MarkerResult, Request, Response, Shard, StepContext,
    Transaction, TransactionRecord, TransactionSettings, batches_of, replay,
};
use crate::{Client, Now, Token, TopicChanges};

/// The one transactional id of most tests.
pub(super) const ID: &str = "copier";
pub(super) const TIMEOUT_MS: i32 = 60_000;
/// AddPartitionsToTxn of clients, and of brokers.
pub(super) const BY_CLIENT: i16 = 3;
pub(super) const BY_BROKER: i16 = 5;
/// The EndTxn versions of transactions v1 and v2.
pub(super) const END_TXN_V1: i16 = 4;
pub(super) const END_TXN_V2: i16 = 5;

pub(super) type Producer = (i64, i16);

pub(super) struct Fixture {
    pub(super) shard: Shard,
    pub(super) image: Arc<Image>,
    pub(super) settings: TransactionSettings,
    pub(super) now: Now,
    pub(super) coordinator_epoch: i32,
    /// Producer ids in the pool.
    pub(super) pool: std::ops::Range<i64>,
    pub(super) log: Vec<u8>,
    end: Offset,
    /// Records of the last call.
    pub(super) written: usize,
    /// Markers that are to be sent.
    pub(super) markers: Vec<Marker>,
    /// Requests that have to wait for producer ids.
    pub(super) again: Vec<ClientRequest>,
}

impl Fixture {
    /// A cluster with `transaction.version` at this level.
    pub(super) fn new(transaction_version: i16) -> Self {
        let mut fixture = Self {
            shard: Shard::new(),
            image: Arc::new(Image::default()),
            settings: TransactionSettings::default(),
            now: Now { wall_ms: 1_700_000_000_000, timer_ms: 1_000_000 },
            coordinator_epoch: 7,
            pool: 1_000..2_000,
            log: Vec::new(),
            end: Offset(0),
            written: 0,
            markers: Vec::new(),
            again: Vec::new(),
        };
        fixture.set_version(transaction_version);
        for (number, name) in ["a", "b", "__consumer_offsets"].into_iter().enumerate() {
            let topic_id = Uuid((number as u128 + 1).to_be_bytes());
            let mut records: Vec<MetadataRecord> =
                vec![TopicRecord { name: name.into(), topic_id, ..TopicRecord::default() }.into()];
            let partition = |partition_id| PartitionRecord {
                topic_id,
                partition_id,
                replicas: vec![1],
                isr: vec![1],
                leader: 1,
                ..PartitionRecord::default()
            };
            records.extend((0..3).map(|index| partition(index).into()));
            fixture.change(records);
        }
        fixture
    }

    pub(super) fn change(&mut self, records: Vec<MetadataRecord>) {
        let before = Arc::clone(&self.image);
        let mut builder = before.builder();
        for record in records {
            builder.apply(record).unwrap();
        }
        self.image = Arc::new(builder.finish(before.end_offset().next(), LeaderEpoch(1)));
        let changes = TopicChanges::between(&before, &self.image);
        self.call(|shard, context| shard.on_topic_changes(context, &changes));
    }

    pub(super) fn delete_topic(&mut self, name: &str) {
        let topic_id = self.image.topic(name).unwrap().id;
        self.change(vec![RemoveTopicRecord { topic_id, ..RemoveTopicRecord::default() }.into()]);
    }

    /// Calls the shard, appends its records and collects its markers.
    pub(super) fn call(
        &mut self,
        act: impl FnOnce(&mut Shard, StepContext<'_>) -> Effects,
    ) -> Vec<(Token, Response)> {
        let pool = &mut self.pool;
        let context = StepContext {
            now: self.now,
            image: &self.image,
            settings: &self.settings,
            coordinator_epoch: self.coordinator_epoch,
            producer_ids: &mut || pool.next().map(ProducerId),
        };
        let effects = act(&mut self.shard, context);
        self.written = effects.records.len();
        self.append(&effects.records);
        self.markers.extend(effects.markers);
        self.again.extend(effects.deferred);
        self.compare();
        effects.responses
    }

    /// Appends a modified state to the log and reloads the shard.
    pub(super) fn rewrite(&mut self, change: impl FnOnce(&mut Transaction)) {
        let mut transaction = self.known().clone();
        change(&mut transaction);
        let record = TransactionRecord::new(ID.into(), Some(transaction), 1);
        self.append(&[record]);
        self.shard = self.loaded();
    }

    fn append(&mut self, records: &[TransactionRecord]) {
        for batch in batches_of(records, self.now.wall_ms, 1 << 20).unwrap() {
            let mut batch = batch.to_vec();
            assign_offsets(&mut batch, self.end, LeaderEpoch(0));
            self.end = BatchHeader::parse(&batch).unwrap().next_offset();
            self.log.extend(batch);
        }
    }

    /// A shard replayed from the log.
    pub(super) fn loaded(&self) -> Shard {
        let mut loaded = Shard::new();
        assert_eq!(replay(&mut loaded, &self.log.clone().into(), Offset(0)).unwrap(), self.end);
        loaded
    }

    fn compare(&self) {
        let loaded = self.loaded();
        assert_eq!(loaded.transaction_count(), self.shard.transaction_count());
        for id in [ID, "other"] {
            assert_eq!(loaded.transaction(id), self.shard.transaction(id), "{id} in the log and in memory");
        }
    }

    /// Recomputes the log end offset after a test has replaced the log.
    pub(super) fn forget_end(&mut self) {
        self.end = replay(&mut Shard::new(), &self.log.clone().into(), Offset(0)).unwrap();
    }

    pub(super) fn set_version(&mut self, transaction_version: i16) {
        let feature = FeatureLevelRecord {
            name: "transaction.version".into(),
            feature_level: transaction_version,
            ..FeatureLevelRecord::default()
        };
        self.change(vec![feature.into()]);
    }

    /// Another broker takes the partition over.
    pub(super) fn elect(&mut self) {
        self.shard = self.loaded();
        self.markers.clear();
        self.coordinator_epoch += 1;
        self.call(Shard::loaded);
    }

    pub(super) fn send(&mut self, version: i16, request: Request) -> Option<Response> {
        let requested = ClientRequest { token: Token(1), client: Client::default(), version, request };
        let responses = self.call(|shard, context| shard.handle(context, requested));
        responses.into_iter().next().map(|(_, response)| response)
    }

    pub(super) fn known(&self) -> &Transaction {
        self.shard.transaction(ID).unwrap()
    }

    pub(super) fn pass(&mut self, ms: i64) {
        self.now.wall_ms += ms;
        self.now.timer_ms += ms;
        while self.shard.next_deadline_ms().is_some_and(|at| at <= self.now.timer_ms) {
            self.call(|shard, context| shard.tick(context).unwrap_or_default());
        }
    }

    /// InitProducerId of a new producer; `None` if it was deferred.
    pub(super) fn send_init(&mut self) -> Option<Response> {
        let request = InitProducerIdRequest {
            transactional_id: Some(ID.into()),
            transaction_timeout_ms: TIMEOUT_MS,
            producer_id: -1,
            producer_epoch: -1,
            ..InitProducerIdRequest::default()
        };
        self.send(5, Request::InitProducerId(request))
    }

    /// InitProducerId in its newest version, with the producer id and epoch `before`.
    pub(super) fn init(&mut self, before: Option<Producer>) -> Result<Producer, ErrorCode> {
        self.init_with(5, InitProducerIdRequest::default(), before)
    }

    pub(super) fn init_with(
        &mut self,
        version: i16,
        request: InitProducerIdRequest,
        before: Option<Producer>,
    ) -> Result<Producer, ErrorCode> {
        let (producer_id, producer_epoch) = before.unwrap_or((-1, -1));
        let timeout =
            if request.transaction_timeout_ms == 0 { TIMEOUT_MS } else { request.transaction_timeout_ms };
        let request = InitProducerIdRequest {
            transactional_id: request.transactional_id.filter(|id| !id.is_empty()).or(Some(ID.into())),
            transaction_timeout_ms: timeout,
            producer_id,
            producer_epoch,
            ..request
        };
        let Some(Response::InitProducerId(response)) = self.send(version, Request::InitProducerId(request))
        else {
            panic!("no answer")
        };
        let producer = (response.producer_id, response.producer_epoch);
        code(response.error_code).map_or(Ok(producer), Err)
    }

    /// AddPartitionsToTxn, with the error of each partition.
    pub(super) fn add(
        &mut self,
        version: i16,
        producer: Producer,
        partitions: &[(&str, i32)],
    ) -> Vec<ErrorCode> {
        self.add_or_verify(version, producer, partitions, false)
    }

    pub(super) fn verify(&mut self, producer: Producer, partitions: &[(&str, i32)]) -> Vec<ErrorCode> {
        self.add_or_verify(BY_BROKER, producer, partitions, true)
    }

    fn add_or_verify(
        &mut self,
        version: i16,
        (producer_id, producer_epoch): Producer,
        partitions: &[(&str, i32)],
        verify_only: bool,
    ) -> Vec<ErrorCode> {
        let topic = |(name, partition): &(&str, i32)| AddPartitionsToTxnTopic {
            name: (*name).into(),
            partitions: vec![*partition],
            ..AddPartitionsToTxnTopic::default()
        };
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: ID.into(),
            producer_id,
            producer_epoch,
            verify_only,
            topics: partitions.iter().map(topic).collect(),
            ..AddPartitionsToTxnTransaction::default()
        };
        let unauthorized = vec![Str::from("secret")];
        let request = Request::AddPartitions { transaction, unauthorized };
        let Some(Response::AddPartitions(result)) = self.send(version, request) else { panic!("no answer") };
        let partitions = result.topic_results.iter().flat_map(|topic| &topic.results_by_partition);
        partitions.map(|result| ErrorCode::from_wire(result.partition_error_code)).collect()
    }

    /// EndTxn; in transactions v2 it returns the next producer id and epoch.
    pub(super) fn end(
        &mut self,
        version: i16,
        (producer_id, producer_epoch): Producer,
        committed: bool,
    ) -> Result<Producer, ErrorCode> {
        let request = EndTxnRequest {
            transactional_id: ID.into(),
            producer_id,
            producer_epoch,
            committed,
            ..EndTxnRequest::default()
        };
        let Some(Response::EndTxn(response)) = self.send(version, Request::EndTxn(request)) else {
            panic!("no answer")
        };
        code(response.error_code).map_or(Ok((response.producer_id, response.producer_epoch)), Err)
    }

    /// Reports this result for all pending markers.
    pub(super) fn mark(&mut self, result: MarkerResult) {
        let results: Vec<MarkerResponse> = std::mem::take(&mut self.markers)
            .into_iter()
            .map(|marker| MarkerResponse {
                id: marker.id,
                transactional_id: marker.transactional_id,
                results: marker.partitions.into_iter().map(|partition| (partition, result)).collect(),
            })
            .collect();
        self.call(|shard, context| shard.on_marker_responses(context, &results));
    }

    /// A complete v2 transaction.
    pub(super) fn transact(&mut self, producer: Producer, commits: bool) -> Producer {
        assert_eq!(self.add(BY_BROKER, producer, &[("a", 0)]), [ErrorCode::None]);
        let next = self.end(END_TXN_V2, producer, commits).unwrap();
        self.mark(MarkerResult::Written);
        next
    }
}

fn code(code: i16) -> Option<ErrorCode> {
    (code != 0).then(|| ErrorCode::from_wire(code))
}

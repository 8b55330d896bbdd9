//! Fetch (1), versions 4 to 18: whole record batches, sent from the page cache.
//!
//! A fetch waits up to `max_wait_ms` for `min_bytes`, without polling (Kafka's purgatory). The first partition with
//! records returns at least one batch, regardless of the limits. Fetch sessions follow KIP-227. The offsets of one
//! partition in a response are a consistent snapshot. A consumer gets no record at or above the high watermark, or with
//! read_committed the last stable offset. A follower reads to the log end, and its fetch offset reports its progress. A
//! consumer that sends its rack may be redirected to a closer replica (KIP-392), which serves it up to that replica's
//! high watermark. Records in the tier are sent once they are in memory; a response with other records does not wait for them.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_metadata::Authorization;
use klamm_metadata::authorization::AuthorizedTopic;
use klamm_net::{Reply, RequestOutcome};
use klamm_protocol::messages::fetch_request::FetchRequest;
use klamm_protocol::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch,
    NodeEndpoint, PartitionData,
};
use klamm_protocol::mirror::is_marked;
use klamm_protocol::{DecodeError, ErrorCode, Records, Str};
use klamm_replication::fetch_session::{FetchContext, Reader};
use klamm_replication::{
    FetchItem, Isolation, Outcome, Partition, PartitionError, ReadOutcome, ReadSpec, ReplicaFetch, Topic,
    TopicKey, Waiter,
};
use klamm_security::authorization::Operation;
use klamm_storage::Region;
use klamm_types::{Offset, Uuid, duration_of_ms};

use super::leader_hints::{LeaderHint, LeaderHints};
use super::nearest_replica;
use crate::access::client_quotas::Charge;
use crate::broker::Broker;
use crate::request::call::Call;
use crate::request::session::Session;

/// The first version that names topics by id.
const TOPIC_IDS_FROM: i16 = 13;
/// The first version with a rack id and with fetching from followers.
const RACKS_FROM: i16 = 11;
/// The first version whose response names the current leader.
const HINTS_FROM: i16 = 16;

/// A fetch that repeats more partitions than this does not wait.
const REPEATED_MAX: usize = 1_000;

/// Responds immediately if there is enough data, and otherwise waits for more.
pub fn handle(broker: &Arc<Broker>, _: &mut Session, mut call: Call) -> Result<Reply, DecodeError> {
    let request: FetchRequest = call.decode()?;
    let items = items_of(&request, call.version);
    let forgotten = forgotten_of(&request, call.version);
    let now_ms = broker.core.clock.now_ms();
    let context = match broker.sessions.begin(
        call.version,
        request.session_id,
        request.session_epoch,
        items,
        &forgotten,
        now_ms,
    ) {
        Ok(context) => context,
        Err(error) => return Ok(call.reply(&rejected(error))),
    };
    call.forget_frame();
    let fetch = Fetch::new(broker, call, &request, context);
    let attempt = fetch.read(broker, true);
    if fetch.is_enough(&attempt) {
        return Ok(Reply::Now(fetch.respond(broker, attempt)));
    }
    let broker = Arc::clone(broker);
    Ok(Reply::Later(Box::pin(async move {
        let attempt = fetch.wait(&broker, attempt.bytes, attempt.awaits_tier).await;
        fetch.respond(&broker, attempt)
    })))
}

/// One request whose partitions have been looked up.
struct Fetch {
    call: Call,
    context: FetchContext,
    /// One for each item of the context.
    found: Vec<Result<Arc<Partition>, ErrorCode>>,
    isolation: Isolation,
    /// The client is `klamm backup` or `klamm mirror`.
    is_copier: bool,
    /// The follower's broker id and broker epoch.
    replica: Option<(i32, i64)>,
    /// The consumer's rack, if a preferred read replica may be chosen.
    rack: Option<String>,
    max_bytes: usize,
    /// The request's `max_bytes` is negative.
    is_negative: bool,
    min_bytes: usize,
    max_wait: Duration,
}

/// The result of reading all partitions once.
struct Attempt {
    reads: Vec<Result<ReadOutcome, ErrorCode>>,
    bytes: usize,
    /// There is an error, a diverging epoch or a preferred replica, so respond immediately.
    is_news: bool,
    /// Records are on their way from the tier.
    awaits_tier: bool,
}

impl Fetch {
    fn new(broker: &Arc<Broker>, mut call: Call, request: &FetchRequest, context: FetchContext) -> Self {
        let replica = match (request.replica_state.replica_id, request.replica_id) {
            (id, _) if id >= 0 => Some((id, request.replica_state.replica_epoch)),
            (_, id) if id >= 0 => Some((id, -1)),
            _ => None,
        };
        // Fetching as a follower requires CLUSTER_ACTION.
        let authorization =
            if replica.is_some() { call.authorization.as_broker() } else { Ok(call.authorization.clone()) };
        let authorization = authorization.map_err(|_| ErrorCode::TopicAuthorizationFailed);
        if replica.is_some() && authorization.is_ok() {
            // Replication has its own throttles.
            call.charge = None;
        }
        let mut found = Vec::with_capacity(context.items.len());
        for items in context.items.chunk_by(|one, other| one.topic == other.topic) {
            let topic = match &authorization {
                Ok(authorization) => find_topic(broker, authorization, items, call.version),
                Err(code) => Err(*code),
            };
            found.extend(items.iter().map(|item| find_partition(broker, &topic, item)));
        }
        let rack = nearest_replica::rack_of(&broker.core, &request.rack_id).filter(|_| replica.is_none());
        let quota_bytes = call.charge.as_ref().map_or(usize::MAX, Charge::fetch_bytes_max);
        let max_bytes = usize::try_from(request.max_bytes).unwrap_or(0);
        let max_bytes = max_bytes.min(broker.core.config().fetch_max_bytes as usize).min(quota_bytes);
        Self {
            call,
            context,
            found,
            isolation: if request.isolation_level == 1 {
                Isolation::Committed
            } else {
                Isolation::Uncommitted
            },
            is_copier: is_marked(&request.unknown_tags),
            replica,
            rack,
            max_bytes,
            is_negative: request.max_bytes < 0,
            min_bytes: usize::try_from(request.min_bytes).unwrap_or(0).min(max_bytes),
            max_wait: duration_of_ms(request.max_wait_ms),
        }
    }

    /// Reads all partitions. `count` is true on the first read only, which updates the follower's state.
    fn read(&self, broker: &Broker, count: bool) -> Attempt {
        let mut attempt = Attempt {
            reads: Vec::with_capacity(self.found.len()),
            bytes: 0,
            is_news: false,
            awaits_tier: false,
        };
        for (item, found) in self.context.items.iter().zip(&self.found) {
            let read = match found {
                Ok(partition) => self.read_one(broker, item, partition, attempt.bytes, count),
                Err(code) => Err(*code),
            };
            match &read {
                Ok(outcome) => {
                    attempt.bytes += outcome.len() + outcome.left_out;
                    attempt.is_news |= outcome.diverging.is_some() || outcome.preferred_replica.is_some();
                    attempt.awaits_tier |= outcome.is_remote;
                }
                Err(_) => attempt.is_news = true,
            }
            attempt.reads.push(read);
        }
        attempt
    }

    fn read_one(
        &self,
        broker: &Broker,
        item: &FetchItem,
        partition: &Arc<Partition>,
        bytes_so_far: usize,
        count: bool,
    ) -> Result<ReadOutcome, ErrorCode> {
        let partition_max = usize::try_from(item.partition_max_bytes).unwrap_or(0);
        let spec = ReadSpec {
            from: Offset(item.fetch_offset),
            max_bytes: partition_max.min(self.max_bytes.saturating_sub(bytes_so_far)),
            at_least_one: bytes_so_far == 0,
            isolation: self.isolation,
            current_leader_epoch: item.current_leader_epoch,
            last_fetched_epoch: item.last_fetched_epoch,
            leader_only: self.call.version < RACKS_FROM,
        };
        let read = match self.replica {
            Some((replica, broker_epoch)) => {
                let fetch = ReplicaFetch {
                    replica,
                    broker_epoch,
                    fetch_offset: spec.from,
                    log_start_offset: Offset(item.log_start_offset),
                };
                read_for_replica(broker, partition, spec, &fetch, count)
            }
            None if self.is_copier => partition.read_for_copier(&spec),
            None => partition.read(&spec),
        };
        let mut outcome = read.map_err(|error| {
            broker.core.note_failure(partition, &error);
            error.code()
        })?;
        if outcome.is_remote {
            add_remote_records(broker, partition, &spec, &mut outcome)?;
        }
        if !outcome.is_empty() && (self.is_negative || item.partition_max_bytes < 0) {
            // As in Kafka. A negative limit would otherwise silently return one batch at a time.
            return Err(ErrorCode::UnknownServerError);
        }
        if let Some(rack) = &self.rack {
            outcome.preferred_replica = nearest_replica::choose(&broker.core, partition, spec.from, rack);
            if outcome.preferred_replica.is_some() {
                outcome.region = None;
                outcome.left_out = 0;
            }
        }
        Ok(outcome)
    }

    fn is_enough(&self, attempt: &Attempt) -> bool {
        let awaits_tier = attempt.awaits_tier && attempt.bytes == 0;
        attempt.is_news
            || (!awaits_tier && (attempt.bytes >= self.min_bytes || self.max_wait.is_zero()))
            || self.context.items.is_empty()
            || self.is_inflated()
    }

    /// Whether it names many partitions more than once. It would hold memory in proportion for as long as it waits.
    fn is_inflated(&self) -> bool {
        let distinct = || self.found.iter().flatten().map(Arc::as_ptr).collect::<HashSet<_>>().len();
        self.found.len() > REPEATED_MAX && self.found.len() - distinct() > REPEATED_MAX
    }

    /// Waits for enough data, the timeout, or shutdown. `bytes` is what the last read found.
    async fn wait(&self, broker: &Arc<Broker>, mut bytes: usize, awaits_tier: bool) -> Attempt {
        let tier_wait = duration_of_ms(if awaits_tier { broker.core.config().tier.fetch_wait_ms } else { 0 });
        let mut deadline = broker.core.clock.wait(self.max_wait.max(tier_wait));
        let mut stopping = std::pin::pin!(broker.core.stopping());
        loop {
            let missing = self.min_bytes.saturating_sub(bytes).max(1);
            let waiter = Waiter::new(i64::try_from(missing).unwrap_or(i64::MAX));
            for partition in self.found.iter().flatten() {
                match self.replica {
                    Some(_) => partition.wait_for_append(&waiter),
                    None => partition.wait_for_bytes(&waiter),
                }
            }
            let attempt = self.read(broker, false);
            if self.is_enough(&attempt) {
                return attempt;
            }
            if std::mem::replace(&mut bytes, attempt.bytes) != attempt.bytes {
                // Data arrived before the waiter was registered, so it would wait for too much.
                continue;
            }
            let is_over = tokio::select! {
                biased;
                () = waiter => false,
                () = &mut deadline => true,
                () = &mut stopping => true,
            };
            if is_over {
                return self.read(broker, false);
            }
        }
    }

    /// Updates the metrics once per response, however often the partitions were read.
    fn count(&self, attempt: &Attempt) {
        for (found, read) in self.found.iter().zip(&attempt.reads) {
            let Ok(partition) = found else { continue };
            match read {
                Ok(read) if self.replica.is_none() => partition.traffic().fetched(read.len()),
                // Errors from a client's stale metadata are not failed fetches.
                Err(
                    ErrorCode::CorruptMessage | ErrorCode::KafkaStorageError | ErrorCode::UnknownServerError,
                ) => {
                    partition.traffic().record_failed_fetch();
                }
                Ok(_) | Err(_) => partition.traffic().fetched(0),
            }
        }
    }

    fn respond(self, broker: &Broker, attempt: Attempt) -> RequestOutcome {
        self.count(&attempt);
        let Self { call, context, replica, .. } = self;
        let items = context.items.clone();
        let outcomes: Vec<Outcome> = attempt.reads.iter().map(outcome_of).collect();
        let by = if replica.is_some() { Reader::Follower } else { Reader::Consumer };
        let (session_id, reported) =
            match broker.sessions.finish(context, &outcomes, by, broker.core.clock.now_ms()) {
                Ok(finished) => finished,
                Err(error) => return call.respond(&rejected(error)),
            };
        let mut response = FetchResponse { session_id, ..FetchResponse::default() };
        let mut regions = Vec::new();
        let mut hints = LeaderHints::default();
        for ((item, read), reported) in items.into_iter().zip(attempt.reads).zip(reported) {
            if reported {
                let mut data = partition_data(item.partition, read, &mut regions);
                if call.version >= HINTS_FROM && data.error_code != 0 {
                    data.current_leader = hints
                        .look_up_by_id(&broker.core, (item.topic.id, item.partition), data.error_code)
                        .into();
                }
                push(&mut response.responses, item.topic, data);
            }
        }
        response.node_endpoints = hints.endpoints(&broker.core, &call, |id, endpoint, rack| NodeEndpoint {
            node_id: id,
            host: endpoint.host.as_str().into(),
            port: i32::from(endpoint.port),
            rack,
            ..NodeEndpoint::default()
        });
        call.response_in_version(call.version, &response, regions)
    }
}

/// Leaves `outcome` remote if its records are not in memory yet.
fn add_remote_records(
    broker: &Broker,
    partition: &Arc<Partition>,
    spec: &ReadSpec,
    outcome: &mut ReadOutcome,
) -> Result<(), ErrorCode> {
    let limits = (spec.max_bytes, spec.at_least_one);
    let Some(records) = broker.core.remote.read(partition, spec.isolation, spec.from, limits) else {
        return Ok(());
    };
    let records = records.map_err(|error| error.code)?;
    outcome.is_remote = false;
    outcome.region = Some(Region::Bytes(records.bytes)).filter(|region| !region.is_empty());
    if let Some(aborted) = &mut outcome.aborted {
        aborted.extend(records.aborted.iter().map(|it| (it.producer_id, it.first_offset)));
    }
    Ok(())
}

/// Reads for a follower. A throttled follower gets nothing while the quota is exceeded.
fn read_for_replica(
    broker: &Broker,
    partition: &Arc<Partition>,
    mut spec: ReadSpec,
    fetch: &ReplicaFetch,
    count: bool,
) -> Result<ReadOutcome, PartitionError> {
    let is_throttled =
        partition.config().leader_throttled.contains(partition.id().partition, broker.core.id.0)
            && !partition.is_in_sync(fetch.replica);
    let now_ms = broker.core.clock.elapsed_ms();
    if is_throttled
        && broker.leader_throttle.is_exceeded(now_ms, broker.core.config().replication.leader_throttled_rate)
    {
        spec.max_bytes = 0;
        spec.at_least_one = false;
    }
    let (outcome, proposes) = partition.read_for_replica(&spec, fetch, count)?;
    if is_throttled {
        broker.leader_throttle.record(now_ms, outcome.len());
    }
    if proposes {
        broker.isr.enqueue(partition);
    }
    Ok(outcome)
}

impl From<LeaderHint> for LeaderIdAndEpoch {
    fn from(hint: LeaderHint) -> Self {
        Self { leader_id: hint.leader, leader_epoch: hint.epoch, ..Self::default() }
    }
}

fn items_of(request: &FetchRequest, version: i16) -> Vec<FetchItem> {
    let mut items = Vec::new();
    for topic in &request.topics {
        let key = key_of(&topic.topic, topic.topic_id, version);
        for partition in &topic.partitions {
            items.push(FetchItem {
                topic: key.clone(),
                partition: partition.partition,
                current_leader_epoch: partition.current_leader_epoch,
                fetch_offset: partition.fetch_offset,
                last_fetched_epoch: partition.last_fetched_epoch,
                log_start_offset: partition.log_start_offset,
                partition_max_bytes: partition.partition_max_bytes,
            });
        }
    }
    items
}

fn forgotten_of(request: &FetchRequest, version: i16) -> Vec<(TopicKey, i32)> {
    let topics = request.forgotten_topics_data.iter();
    topics
        .flat_map(|topic| {
            let key = key_of(&topic.topic, topic.topic_id, version);
            topic.partitions.iter().map(move |&partition| (key.clone(), partition))
        })
        .collect()
}

fn key_of(name: &Str, id: Uuid, version: i16) -> TopicKey {
    if version >= TOPIC_IDS_FROM {
        TopicKey { name: Str::empty(), id }
    } else {
        TopicKey { name: name.detached(), id: Uuid::ZERO }
    }
}

/// A topic that the client is authorized to read.
enum Readable<'a> {
    Here(Arc<Topic>),
    /// It has no replica on this broker.
    Absent(AuthorizedTopic<'a>),
}

/// Looks up and authorizes the topic that all `items` belong to.
fn find_topic<'a>(
    broker: &Broker,
    authorization: &Authorization,
    items: &'a [FetchItem],
    version: i16,
) -> Result<Readable<'a>, ErrorCode> {
    let key = &items[0].topic;
    if version >= TOPIC_IDS_FROM {
        let topic = broker.core.topic_by_id(key.id).ok_or(ErrorCode::UnknownTopicId)?;
        return Ok(Readable::Here(topic.for_client(authorization, Operation::Read, items.len())?));
    }
    let name = authorization.topic_with(Operation::Read, &key.name, items.len())?;
    Ok(broker.core.topic_by_name(name).map_or(Readable::Absent(name), Readable::Here))
}

fn find_partition(
    broker: &Broker,
    topic: &Result<Readable<'_>, ErrorCode>,
    item: &FetchItem,
) -> Result<Arc<Partition>, ErrorCode> {
    match topic {
        Ok(Readable::Here(topic)) => match topic.partition(item.partition) {
            Some(partition) => Ok(Arc::clone(partition)),
            None => Err(broker.core.absence(Some(topic), &topic.text, item.partition).code()),
        },
        Ok(Readable::Absent(name)) => Err(absence_code(broker, *name, item.partition)),
        Err(code) => Err(*code),
    }
}

fn absence_code(broker: &Broker, topic: AuthorizedTopic<'_>, index: i32) -> ErrorCode {
    broker.core.partition(topic, index).err().unwrap_or(ErrorCode::NotLeaderOrFollower)
}

fn outcome_of(read: &Result<ReadOutcome, ErrorCode>) -> Outcome {
    match read {
        Ok(read) => Outcome {
            error_code: 0,
            high_watermark: read.high_watermark.0,
            log_start_offset: read.log_start_offset.0,
            records_len: read.len(),
            diverges: read.diverging.is_some() || read.preferred_replica.is_some(),
        },
        Err(code) => Outcome {
            error_code: code.code(),
            high_watermark: -1,
            log_start_offset: -1,
            records_len: 0,
            diverges: false,
        },
    }
}

fn partition_data(
    partition_index: i32,
    read: Result<ReadOutcome, ErrorCode>,
    regions: &mut Vec<Region>,
) -> PartitionData {
    let empty = || Some(Records::Inline(Bytes::new()));
    let mut data = PartitionData { partition_index, records: empty(), ..PartitionData::default() };
    let read = match read {
        Ok(read) => read,
        Err(code) => {
            data.error_code = code.code();
            data.high_watermark = -1;
            return data;
        }
    };
    data.high_watermark = read.high_watermark.0;
    data.last_stable_offset = read.last_stable_offset.0;
    data.log_start_offset = read.log_start_offset.0;
    data.preferred_read_replica = read.preferred_replica.unwrap_or(-1);
    if let Some((epoch, end_offset)) = read.diverging {
        data.diverging_epoch =
            EpochEndOffset { epoch: epoch.0, end_offset: end_offset.0, ..EpochEndOffset::default() };
    }
    data.aborted_transactions = read.aborted.map(|aborted| {
        let aborted = aborted.into_iter().map(|(producer_id, first_offset)| AbortedTransaction {
            producer_id: producer_id.0,
            first_offset: first_offset.0,
            ..AbortedTransaction::default()
        });
        aborted.collect()
    });
    if let Some(region) = read.region {
        data.records = Some(Records::Outside { len: region.len() });
        regions.push(region);
    }
    data
}

/// Consecutive partitions of one topic share an entry.
fn push(responses: &mut Vec<FetchableTopicResponse>, topic: TopicKey, data: PartitionData) {
    match responses.last_mut() {
        Some(last) if last.topic == topic.name && last.topic_id == topic.id => last.partitions.push(data),
        _ => responses.push(FetchableTopicResponse {
            topic: topic.name,
            topic_id: topic.id,
            partitions: vec![data],
            ..FetchableTopicResponse::default()
        }),
    }
}

fn rejected(error: ErrorCode) -> FetchResponse {
    FetchResponse { error_code: error.code(), ..FetchResponse::default() }
}

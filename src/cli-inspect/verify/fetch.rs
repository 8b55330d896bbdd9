//! Reads a specific broker's local replica, whether it is the leader or a follower. Remote storage is not read.
//!
//! From version 11, a follower serves a consumer's Fetch up to its own high watermark (KIP-392). It serves ListOffsets
//! if the request has the debugging replica id.

use std::collections::BTreeMap;

use bytes::Bytes;
use klamm_client::{BrokerError, Channel, ClientError, Cluster};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use klamm_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use klamm_types::{BrokerId, TopicPartition, Uuid};

/// The first Fetch version that followers serve.
const FOLLOWERS_FROM: i16 = 11;
/// The first Fetch version that identifies topics by id only.
const TOPIC_IDS_FROM: i16 = 13;
/// The replica id that lets ListOffsets read from a follower.
const DEBUGGING_REPLICA_ID: i32 = -2;
const EARLIEST: i64 = -2;
/// The timestamp for the local log start offset, and the first version that supports it. Older brokers have no tiered
/// storage.
const EARLIEST_LOCAL: i64 = -4;
const EARLIEST_LOCAL_FROM: i16 = 8;
/// The maximum number of partitions in one request.
const PARTITIONS_MAX: usize = 1_000;
/// The maximum number of retries of a fetch.
const ATTEMPTS_MAX: u32 = 8;

#[derive(Debug, Clone)]
pub(super) struct PartitionRef {
    pub(super) partition: TopicPartition,
    pub(super) topic_id: Uuid,
}

/// The result of fetching from a replica.
#[derive(Debug)]
pub(super) enum FetchResult {
    /// The records, possibly none, and the replica's high watermark.
    Bytes(Bytes, i64),
    OutOfRange,
    /// The response was empty because of throttling.
    Nothing,
}

/// The local log start offset, or the error, of each replica on a broker.
pub(super) type ReplicaStarts = BTreeMap<TopicPartition, Result<i64, ErrorCode>>;

pub(super) async fn starts(
    cluster: &Cluster,
    broker: BrokerId,
    partitions: &[TopicPartition],
) -> Result<ReplicaStarts, ClientError> {
    let mut found = BTreeMap::new();
    for some in partitions.chunks(PARTITIONS_MAX) {
        let ask = async || {
            let connection = cluster.connection(broker, Channel::Requests).await?;
            let version = connection.version_of::<ListOffsetsRequest>(i16::MAX)?;
            let first = if version >= EARLIEST_LOCAL_FROM { EARLIEST_LOCAL } else { EARLIEST };
            Ok(connection.call(&starts_request(some, first)).await?)
        };
        let answer = cluster.retrying(ask).await?;
        let mut codes: BTreeMap<(&str, i32), Result<i64, ErrorCode>> = BTreeMap::new();
        for topic in &answer.topics {
            for one in &topic.partitions {
                let outcome = match ErrorCode::from_wire(one.error_code) {
                    ErrorCode::None => Ok(one.offset),
                    code => Err(code),
                };
                codes.insert((&topic.name, one.partition_index), outcome);
            }
        }
        for partition in some {
            let outcome = codes.remove(&(partition.topic.as_str(), partition.partition));
            found.insert(partition.clone(), outcome.unwrap_or(Err(ErrorCode::UnknownServerError)));
        }
    }
    Ok(found)
}

fn starts_request(partitions: &[TopicPartition], timestamp: i64) -> ListOffsetsRequest {
    let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for partition in partitions {
        topics.entry(partition.topic.as_str()).or_default().push(ListOffsetsPartition {
            partition_index: partition.partition,
            timestamp,
            ..Default::default()
        });
    }
    let topic = |(name, partitions): (&str, _)| ListOffsetsTopic {
        name: name.into(),
        partitions,
        ..Default::default()
    };
    ListOffsetsRequest {
        replica_id: DEBUGGING_REPLICA_ID,
        topics: topics.into_iter().map(topic).collect(),
        timeout_ms: 30_000,
        ..Default::default()
    }
}

/// Fetches from the broker's replica at `offset`, retrying on retriable errors.
pub(super) async fn fetch(
    cluster: &Cluster,
    broker: BrokerId,
    partition_ref: &PartitionRef,
    offset: i64,
    bytes_max: i32,
) -> Result<FetchResult, ClientError> {
    let mut failures = 0;
    loop {
        match fetch_once(cluster, broker, partition_ref, offset, bytes_max).await {
            Err(error) if error.is_retriable() && failures < ATTEMPTS_MAX => {
                failures += 1;
                let options = cluster.options();
                options.clock.wait(options.backoff.after(failures)).await;
            }
            outcome => return outcome,
        }
    }
}

pub(super) async fn fetch_once(
    cluster: &Cluster,
    broker: BrokerId,
    partition_ref: &PartitionRef,
    offset: i64,
    bytes_max: i32,
) -> Result<FetchResult, ClientError> {
    let connection = cluster.connection(broker, Channel::Fetch).await?;
    let at_most = if partition_ref.topic_id.is_zero() { TOPIC_IDS_FROM - 1 } else { i16::MAX };
    let version = connection.version_of::<FetchRequest>(at_most)?;
    let about = || format!("{} at broker {broker}", partition_ref.partition);
    if version < FOLLOWERS_FROM {
        let message = Some(format!("Fetch version {FOLLOWERS_FROM} is needed to read from followers"));
        return Err(BrokerError { code: ErrorCode::UnsupportedVersion, about: about(), message }.into());
    }
    let partition = FetchPartition {
        partition: partition_ref.partition.partition,
        fetch_offset: offset,
        partition_max_bytes: bytes_max,
        ..Default::default()
    };
    let topic = FetchTopic {
        topic: partition_ref.partition.topic.as_str().into(),
        topic_id: partition_ref.topic_id,
        partitions: vec![partition],
        ..Default::default()
    };
    let request = FetchRequest { max_bytes: bytes_max, topics: vec![topic], ..Default::default() };
    let answer = connection.start(&request, version, cluster.options().request_timeout)?.answer().await?;
    BrokerError::check(answer.error_code, about, None)?;
    let Some(data) = answer.responses.into_iter().flat_map(|topic| topic.partitions).next() else {
        return Ok(FetchResult::Nothing);
    };
    match ErrorCode::from_wire(data.error_code) {
        ErrorCode::None => {}
        ErrorCode::OffsetOutOfRange => return Ok(FetchResult::OutOfRange),
        code => return Err(BrokerError { code, about: about(), message: None }.into()),
    }
    let bytes = data.records.as_ref().and_then(|records| records.inline()).cloned().unwrap_or_default();
    Ok(FetchResult::Bytes(bytes, data.high_watermark))
}

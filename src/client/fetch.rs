//! Builds Fetch requests, and fetches raw batches from a specific broker. From version 11, a follower serves them up to
//! its own high watermark (KIP-392).

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use klamm_net::outgoing::{Connection, ConnectionError, Pending};
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use klamm_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use klamm_protocol::mirror::mark;
use klamm_protocol::{ApiKey, ErrorCode, gap};
use klamm_types::{BrokerId, TopicPartition, Uuid};

use crate::cluster::{Channel, Cluster};
use crate::config::IsolationLevel;
use crate::error::{BrokerError, ClientError};

/// The first version that followers serve.
const FOLLOWERS_FROM: i16 = 11;
/// The first version in which the leader reports where a reader's log diverges from its own.
pub(crate) const DIVERGENCE_FROM: i16 = 12;
/// The last version that identifies topics by name.
const NAMES_UP_TO: i16 = 12;

/// Where to read in one partition.
#[derive(Debug, Clone, Copy)]
pub struct FetchPosition<'a> {
    pub partition: &'a TopicPartition,
    /// If it is zero for any partition of a request, all topics are identified by name.
    pub topic_id: Uuid,
    pub offset: i64,
    /// A broker in another epoch rejects the fetch; -1 accepts any.
    pub leader_epoch: i32,
    /// The epoch of the batch before `offset`, or -1.
    pub last_fetched_epoch: i32,
    /// The first batch of a response may exceed it.
    pub bytes_max: i32,
}

impl<'a> FetchPosition<'a> {
    /// A position without epochs.
    pub fn new(partition: &'a TopicPartition, topic_id: Uuid, offset: i64, bytes_max: i32) -> Self {
        Self { partition, topic_id, offset, leader_epoch: -1, last_fetched_epoch: -1, bytes_max }
    }
}

/// The settings of a whole request.
#[derive(Debug, Clone, Copy)]
pub struct FetchOptions<'a> {
    /// How long the broker waits for `bytes_min`.
    pub wait: Duration,
    pub bytes_min: i32,
    pub bytes_max: i32,
    pub isolation: IsolationLevel,
    /// `client.rack`.
    pub rack: &'a str,
    /// Asks a klamm broker to fail with CORRUPT_MESSAGE instead of skipping lost offsets that may have had a marker.
    pub is_copier: bool,
}

impl FetchOptions<'_> {
    /// Reads up to the high watermark, and waits for at most `wait` if there is nothing.
    pub fn new(wait: Duration, bytes_max: i32) -> Self {
        Self {
            wait,
            bytes_min: 1,
            bytes_max,
            isolation: IsolationLevel::ReadUncommitted,
            rack: "",
            is_copier: false,
        }
    }
}

/// One partition of a response.
#[derive(Debug, Clone)]
pub struct RawBatches {
    /// The batches as the broker sent them: unchecked, possibly none, and the last one possibly truncated.
    pub bytes: Bytes,
    /// -1 from old brokers.
    pub log_start_offset: i64,
    pub high_watermark: i64,
    /// See [`klamm_protocol::gap`].
    pub is_gap: bool,
}

impl RawBatches {
    fn of(data: &PartitionData) -> Result<Self, ErrorCode> {
        match ErrorCode::from_wire(data.error_code) {
            ErrorCode::None => Ok(Self {
                bytes: data
                    .records
                    .as_ref()
                    .and_then(|records| records.inline())
                    .cloned()
                    .unwrap_or_default(),
                log_start_offset: data.log_start_offset,
                high_watermark: data.high_watermark,
                is_gap: gap::is_in(&data.unknown_tags),
            }),
            code => Err(code),
        }
    }
}

/// Queues a request on `connection`. Its response may take `timeout` longer than the broker waits.
pub(crate) fn start(
    connection: &Connection,
    positions: &[FetchPosition<'_>],
    options: FetchOptions<'_>,
    timeout: Duration,
) -> Result<Pending<FetchRequest>, ConnectionError> {
    let has_ids = positions.iter().all(|position| !position.topic_id.is_zero());
    let version = connection.version_of::<FetchRequest>(if has_ids { i16::MAX } else { NAMES_UP_TO })?;
    let partition = |position: &FetchPosition<'_>| FetchPartition {
        partition: position.partition.partition,
        fetch_offset: position.offset,
        current_leader_epoch: position.leader_epoch,
        last_fetched_epoch: if version >= DIVERGENCE_FROM { position.last_fetched_epoch } else { -1 },
        partition_max_bytes: position.bytes_max,
        ..Default::default()
    };
    // The broker fills its response in request order, so only adjacent partitions are grouped by topic.
    let topics =
        positions.chunk_by(|a, b| a.partition.topic == b.partition.topic && a.topic_id == b.topic_id);
    let topics = topics.map(|positions| FetchTopic {
        topic: positions[0].partition.topic.as_str().into(),
        topic_id: positions[0].topic_id,
        partitions: positions.iter().map(partition).collect(),
        ..Default::default()
    });
    let is_klamm = || connection.versions().range(ApiKey::WriteMirrorRecords).is_some();
    let request = FetchRequest {
        unknown_tags: mark(options.is_copier && is_klamm()),
        max_wait_ms: i32::try_from(options.wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: options.bytes_min,
        max_bytes: options.bytes_max,
        isolation_level: options.isolation as i8,
        topics: topics.collect(),
        rack_id: options.rack.into(),
        ..Default::default()
    };
    connection.start(&request, version, timeout + options.wait)
}

/// The result for each position of a request, in order. It is `None` if the response omits the partition, as a broker
/// does when it enforces a quota.
pub type FetchResults = Vec<Option<Result<RawBatches, ErrorCode>>>;

fn results(response: &FetchResponse, positions: &[FetchPosition<'_>], has_ids: bool) -> FetchResults {
    let mut by_partition: HashMap<(&[u8], i32), &PartitionData> = HashMap::with_capacity(positions.len());
    for topic in &response.responses {
        let key = if has_ids { &topic.topic_id.0[..] } else { topic.topic.as_bytes() };
        by_partition.extend(topic.partitions.iter().map(|data| ((key, data.partition_index), data)));
    }
    let result = |position: &FetchPosition<'_>| {
        let TopicPartition { topic, partition } = position.partition;
        let key = if has_ids { &position.topic_id.0[..] } else { topic.as_str().as_bytes() };
        by_partition.get(&(key, *partition)).map(|data| RawBatches::of(data))
    };
    positions.iter().map(result).collect()
}

impl Cluster {
    /// Sends one request to `broker`, without retrying.
    pub async fn fetch(
        &self,
        broker: BrokerId,
        positions: &[FetchPosition<'_>],
        options: FetchOptions<'_>,
    ) -> Result<FetchResults, ClientError> {
        let connection = self.connection(broker, Channel::Fetch).await?;
        let pending = start(&connection, positions, options, self.options().request_timeout)?;
        let has_ids = pending.version() > NAMES_UP_TO;
        let response = self.watch(&connection, ApiKey::Fetch, options.wait, pending.response()).await?;
        self.options().report_throttling(broker, response.throttle_time_ms);
        match ErrorCode::from_wire(response.error_code) {
            ErrorCode::None => Ok(results(&response, positions, has_ids)),
            code => Err(ClientError::of_read(code, format!("broker {broker}"))),
        }
    }

    /// The batches at `position` in the replica of `broker`, which may be a follower. Does not wait for records or
    /// retry. `None` if the broker throttled the request.
    pub async fn fetch_partition(
        &self,
        broker: BrokerId,
        position: FetchPosition<'_>,
    ) -> Result<Option<RawBatches>, ClientError> {
        let about = || format!("{} at broker {broker}", position.partition);
        let connection = self.connection(broker, Channel::Fetch).await?;
        if connection.version_of::<FetchRequest>(i16::MAX)? < FOLLOWERS_FROM
            && self.leader_now(position.partition).await?.0 != broker
        {
            let message = Some(format!("Fetch version {FOLLOWERS_FROM} is needed to read from followers"));
            return Err(BrokerError { code: ErrorCode::UnsupportedVersion, about: about(), message }.into());
        }
        let options = FetchOptions::new(Duration::ZERO, position.bytes_max);
        let mut results =
            self.fetch(broker, &[position], options).await.map_err(|error| error.about(about()))?;
        let result = results.pop().flatten().transpose();
        result.map_err(|code| ClientError::of_read(code, about()))
    }
}

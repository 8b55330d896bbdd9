//! The offsets of partitions: ListOffsets, OffsetForLeaderEpoch and DeleteRecords.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use klamm_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use klamm_protocol::messages::list_offsets_response::ListOffsetsResponse;
use klamm_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use klamm_protocol::{ApiKey, ErrorCode};
use klamm_types::{BrokerId, Collect as _, LeaderEpoch, Offset, TopicPartition};

use super::leaders::{ByPartition, missing_from_response, result_of, result_of_read};
use super::{TIMEOUT_MS, by_topic, known};
use crate::cluster::{Channel, Cluster, Destination};
use crate::config::IsolationLevel::{self, ReadUncommitted};
use crate::error::{BrokerError, ClientError};

/// The timestamp for the high watermark, or for the last stable offset with `read_committed`.
pub const LATEST: i64 = -1;
/// The timestamp for the log start offset.
pub const EARLIEST: i64 = -2;
/// The timestamp for the record with the largest timestamp. Older versions would treat it as a time before 1970.
pub const MAX_TIMESTAMP: i64 = -3;
const MAX_TIMESTAMP_FROM: i16 = 7;
/// The timestamp for the local log start offset. Older brokers have no tiered storage.
const EARLIEST_LOCAL: i64 = -4;
const EARLIEST_LOCAL_FROM: i16 = 8;
/// The timestamp for the first offset of a lost segment. Only klamm knows it.
const FIRST_LOST: i64 = -32_000;
const CONSUMER_REPLICA_ID: i32 = -1;
/// The replica id that lets ListOffsets read from a follower.
const DEBUGGING_REPLICA_ID: i32 = -2;
const REPLICAS_PER_REQUEST: usize = 1_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoundOffset {
    /// `None` if there is no such record.
    pub offset: Option<Offset>,
    /// Set for lookups by timestamp.
    pub timestamp_ms: Option<i64>,
    pub leader_epoch: Option<LeaderEpoch>,
}

pub type Offsets = ByPartition<FoundOffset>;

#[derive(Debug, Clone, Copy)]
pub struct EpochQuery<'a> {
    pub partition: &'a TopicPartition,
    /// The epoch whose end is requested.
    pub epoch: i32,
    /// A leader in another epoch rejects the request; -1 accepts any.
    pub current_leader_epoch: i32,
}

/// The largest epoch up to the requested one, and the offset after it. Both are -1 if the leader knows none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEnd {
    pub epoch: i32,
    pub end_offset: i64,
}

impl Cluster {
    /// Looks up `timestamp` (a time, [`EARLIEST`], [`LATEST`] or [`MAX_TIMESTAMP`]) at each partition's leader. Waits for
    /// a missing leader for at most [`crate::ClientOptions::leader_timeout`].
    pub async fn offsets_at(
        &self,
        partitions: &[TopicPartition],
        timestamp: i64,
        isolation: IsolationLevel,
    ) -> Offsets {
        let send = move |cluster: Self, leader, partitions: Vec<TopicPartition>| async move {
            cluster.list_offsets(leader, &partitions, timestamp, isolation).await
        };
        self.at_leaders(partitions.to_vec(), send).await
    }

    /// Like [`Cluster::offsets_at`], but waits at most `timeout` for moving or missing leaders.
    pub async fn offsets_within(
        &self,
        partitions: &[TopicPartition],
        timestamp: i64,
        isolation: IsolationLevel,
        timeout: Duration,
    ) -> Offsets {
        self.retrying_for(timeout).offsets_at(partitions, timestamp, isolation).await
    }

    /// The first offset that each partition's leader has lost, unless that loss is accepted. The error of a broker that cannot
    /// tell is UNSUPPORTED_VERSION.
    pub async fn first_lost_offsets(&self, partitions: &[TopicPartition]) -> Offsets {
        let send = move |cluster: Self, leader, partitions: Vec<TopicPartition>| async move {
            let connection = cluster.connection(leader, Channel::Requests).await?;
            // Older versions of Kafka would treat the timestamp as a time before 1970.
            if connection.versions().range(ApiKey::WriteMirrorRecords).is_none() {
                let about = format!("broker {leader}");
                return Err(BrokerError { code: ErrorCode::UnsupportedVersion, about, message: None }.into());
            }
            cluster.list_offsets(leader, &partitions, FIRST_LOST, ReadUncommitted).await
        };
        self.at_leaders(partitions.to_vec(), send).await
    }

    /// The log start offsets and the high watermarks. A partition whose first lookup fails is not waited for again.
    pub async fn bounds_of(&self, partitions: &[TopicPartition]) -> ByPartition<(FoundOffset, FoundOffset)> {
        let starts = self.offsets_at(partitions, EARLIEST, ReadUncommitted).await;
        let found = starts.iter().filter(|(_, start)| start.is_ok()).map(|(partition, _)| partition.clone());
        let found: Vec<TopicPartition> = found.collect();
        let mut ends = self.offsets_at(&found, LATEST, ReadUncommitted).await;
        let both = starts.into_iter().map(|(partition, start)| {
            let end = ends.remove(&partition).unwrap_or_else(|| Err(missing_from_response(&partition)));
            let both = start.and_then(|start| Ok((start, end?)));
            (partition, both)
        });
        both.collect_map()
    }

    /// Looks up `timestamp` in partitions that `leader` leads.
    pub async fn list_offsets(
        &self,
        leader: BrokerId,
        partitions: &[TopicPartition],
        timestamp: i64,
        isolation: IsolationLevel,
    ) -> Result<Offsets, ClientError> {
        if timestamp == MAX_TIMESTAMP && self.list_offsets_version(leader).await? < MAX_TIMESTAMP_FROM {
            let message = Some("looking up the maximum timestamp requires Kafka 3.0 or later".to_owned());
            let about = format!("broker {leader}");
            return Err(BrokerError { code: ErrorCode::UnsupportedVersion, about, message }.into());
        }
        let request = list_offsets_request(partitions, timestamp, isolation);
        Ok(offsets_of(&self.send(leader, &request).await?))
    }

    /// Looks up `timestamp` at the leader of one partition.
    pub(crate) async fn offset_at(
        &self,
        partition: &TopicPartition,
        timestamp: i64,
    ) -> Result<i64, ClientError> {
        let found = self
            .offsets_at(std::slice::from_ref(partition), timestamp, ReadUncommitted)
            .await
            .remove(partition);
        let found = found.unwrap_or_else(|| Err(missing_from_response(partition)))?;
        Ok(found.offset.map_or(-1, |offset| offset.0))
    }

    /// Whether an offset is below the leader's local log start offset.
    pub async fn is_remote(&self, partition: &TopicPartition, offset: i64) -> Result<bool, ClientError> {
        let attempt = |cluster: Self| async move {
            let (leader, _) = cluster.leader_now(partition).await?;
            if cluster.list_offsets_version(leader).await? < EARLIEST_LOCAL_FROM {
                return Ok(false);
            }
            Ok(cluster.offset_at(partition, EARLIEST_LOCAL).await? > offset)
        };
        self.retrying(attempt).await
    }

    /// The local log start offsets of the replicas on `broker`, which may be followers.
    pub async fn local_start_offsets(
        &self,
        broker: BrokerId,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, Result<i64, ErrorCode>>, ClientError> {
        let mut starts = BTreeMap::new();
        for partitions in partitions.chunks(REPLICAS_PER_REQUEST) {
            let request = |version| {
                let timestamp = if version >= EARLIEST_LOCAL_FROM { EARLIEST_LOCAL } else { EARLIEST };
                let request = list_offsets_request(partitions, timestamp, ReadUncommitted);
                ListOffsetsRequest { replica_id: DEBUGGING_REPLICA_ID, ..request }
            };
            let response =
                self.request::<ListOffsetsRequest, _>(Destination::Broker(broker), i16::MAX, request);
            let mut found = offsets_of(&response.await.outcome?);
            for partition in partitions {
                let start = match found.remove(partition) {
                    Some(Ok(found)) => Ok(found.offset.map_or(-1, |offset| offset.0)),
                    failed => {
                        Err(failed.and_then(|it| it.err()?.code()).unwrap_or(ErrorCode::UnknownServerError))
                    }
                };
                starts.insert(partition.clone(), start);
            }
        }
        Ok(starts)
    }

    async fn list_offsets_version(&self, broker: BrokerId) -> Result<i16, ClientError> {
        Ok(self.connection(broker, Channel::Requests).await?.version_of::<ListOffsetsRequest>(i16::MAX)?)
    }

    /// Where leader epochs end in partitions that `leader` leads.
    pub async fn epoch_ends(
        &self,
        leader: BrokerId,
        queries: &[EpochQuery<'_>],
    ) -> Result<ByPartition<EpochEnd>, ClientError> {
        let partitions = queries.iter().map(|query| {
            let entry = OffsetForLeaderPartition {
                partition: query.partition.partition,
                current_leader_epoch: query.current_leader_epoch,
                leader_epoch: query.epoch,
                ..Default::default()
            };
            (query.partition, entry)
        });
        let topics = by_topic(partitions, |topic, partitions| OffsetForLeaderTopic {
            topic,
            partitions,
            ..Default::default()
        });
        let request =
            OffsetForLeaderEpochRequest { replica_id: CONSUMER_REPLICA_ID, topics, ..Default::default() };
        let mut ends = ByPartition::new();
        for topic in self.send(leader, &request).await?.topics {
            for found in topic.partitions {
                let end = EpochEnd { epoch: found.leader_epoch, end_offset: found.end_offset };
                ends.extend(result_of_read(&topic.topic, found.partition, found.error_code, end));
            }
        }
        Ok(ends)
    }

    /// Deletes the records before each offset, and returns the new log start offsets. Repeating it is harmless.
    pub async fn delete_records(&self, before: BTreeMap<TopicPartition, i64>) -> ByPartition<i64> {
        let partitions = before.keys().cloned().collect();
        let send = move |cluster: Self, leader, partitions: Vec<TopicPartition>| {
            let request = delete_records_request(&partitions, &before);
            async move {
                let response = cluster.send(leader, &request).await?;
                let mut starts = ByPartition::new();
                for topic in response.topics {
                    for one in topic.partitions {
                        starts.extend(result_of(
                            &topic.name,
                            one.partition_index,
                            one.error_code,
                            one.low_watermark,
                        ));
                    }
                }
                Ok(starts)
            }
        };
        let starts = self.at_leaders(partitions, send).await;
        let may_be_applied =
            |error: &ClientError| error.code().is_none_or(|code| code == ErrorCode::RequestTimedOut);
        if starts.values().any(|start| start.as_ref().is_err_and(may_be_applied)) {
            self.warn_if_change(ApiKey::DeleteRecords);
        }
        starts
    }
}

fn list_offsets_request(
    partitions: &[TopicPartition],
    timestamp: i64,
    isolation: IsolationLevel,
) -> ListOffsetsRequest {
    let entry = |partition_index| ListOffsetsPartition { partition_index, timestamp, ..Default::default() };
    let partitions = partitions.iter().map(|partition| (partition, entry(partition.partition)));
    ListOffsetsRequest {
        replica_id: CONSUMER_REPLICA_ID,
        isolation_level: isolation as i8,
        topics: by_topic(partitions, |name, partitions| ListOffsetsTopic {
            name,
            partitions,
            ..Default::default()
        }),
        timeout_ms: TIMEOUT_MS,
        ..Default::default()
    }
}

fn offsets_of(response: &ListOffsetsResponse) -> Offsets {
    let mut offsets = Offsets::new();
    for topic in &response.topics {
        for one in &topic.partitions {
            let found = FoundOffset {
                offset: known(one.offset).map(Offset),
                timestamp_ms: known(one.timestamp),
                leader_epoch: known(one.leader_epoch).map(LeaderEpoch),
            };
            offsets.extend(result_of_read(&topic.name, one.partition_index, one.error_code, found));
        }
    }
    offsets
}

fn delete_records_request(
    partitions: &[TopicPartition],
    before: &BTreeMap<TopicPartition, i64>,
) -> DeleteRecordsRequest {
    let partitions = partitions.iter().filter_map(|partition| {
        let offset = *before.get(partition)?;
        Some((
            partition,
            DeleteRecordsPartition { partition_index: partition.partition, offset, ..Default::default() },
        ))
    });
    let topics = by_topic(partitions, |name, partitions| DeleteRecordsTopic {
        name,
        partitions,
        ..Default::default()
    });
    DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() }
}

#[cfg(test)]
mod tests {
    use klamm_protocol::messages::describe_configs_response::DescribeConfigsResponse;
    use klamm_test_support::mock_broker::{MockRequest, kafka_2_4};
    use klamm_types::TopicName;

    use super::*;
    use crate::admin::ConfigResource;
    use crate::{Bootstrap, ClientOptions};

    #[tokio::test]
    async fn older_brokers_are_not_sent_fields_they_would_misread() {
        let script = |request: MockRequest| request.respond(&DescribeConfigsResponse::default());
        let bootstrap = Bootstrap::Dial(kafka_2_4(script));
        let cluster = Cluster::connect(bootstrap, ClientOptions::default()).await.unwrap();
        let partition = TopicPartition::new(TopicName::new("t").unwrap(), 0);
        let found =
            cluster.offsets_at(std::slice::from_ref(&partition), MAX_TIMESTAMP, ReadUncommitted).await;
        let code = found[&partition].as_ref().unwrap_err().code();
        assert_eq!(code, Some(ErrorCode::UnsupportedVersion));
        // Documentation came with Kafka 2.6: the values are there without it.
        let described = cluster.describe_configs_with(None, &[ConfigResource::topic("t")], true).await;
        assert!(described.unwrap().is_empty());
    }
}

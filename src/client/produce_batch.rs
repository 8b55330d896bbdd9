//! Produces a batch that the caller has built, with its own producer ID and sequence number.

use std::time::Duration;

use bytes::Bytes;
use klamm_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use klamm_protocol::{ApiKey, ErrorCode, Records};
use klamm_types::TopicPartition;

use crate::cluster::{Channel, Cluster};
use crate::error::{BrokerError, ClientError};

/// The last version that identifies topics by name.
const NAMES_UP_TO: i16 = 12;
const ACKS_ALL: i16 = -1;

#[derive(Debug, Clone, Copy)]
pub struct ProducedBatch {
    pub base_offset: i64,
    /// Whether the broker has replaced the timestamps with the time of the append.
    pub has_log_append_time: bool,
}

impl Cluster {
    /// Sends one request to the partition's leader, with `acks=all`. Only the caller can tell whether it may be repeated.
    pub async fn produce_batch(
        &self,
        partition: &TopicPartition,
        batch: Bytes,
    ) -> Result<ProducedBatch, ClientError> {
        let timeout = self.options().request_timeout;
        let data = PartitionProduceData {
            index: partition.partition,
            records: Some(Records::Inline(batch)),
            ..Default::default()
        };
        let name = partition.topic.as_str().into();
        let request = ProduceRequest {
            acks: ACKS_ALL,
            timeout_ms: i32::try_from(timeout.as_millis() / 2).unwrap_or(i32::MAX),
            topic_data: vec![TopicProduceData { name, partition_data: vec![data], ..Default::default() }],
            ..Default::default()
        };
        let (leader, _) = self.leader_now(partition).await?;
        let connection = self.connection(leader, Channel::Produce).await.map_err(ClientError::of_role)?;
        let version = connection.version_of::<ProduceRequest>(NAMES_UP_TO)?;
        let response = connection.start(&request, version, timeout)?.response();
        let response = self.reporting_silence(&connection, ApiKey::Produce, Duration::ZERO, response).await?;
        let Some(result) = response.responses.into_iter().flat_map(|topic| topic.partition_responses).next()
        else {
            return Err(BrokerError {
                code: ErrorCode::UnknownServerError,
                about: partition.to_string(),
                message: None,
            }
            .into());
        };
        BrokerError::check(result.error_code, || partition.to_string(), result.error_message.as_deref())?;
        Ok(ProducedBatch {
            base_offset: result.base_offset,
            has_log_append_time: result.log_append_time_ms >= 0,
        })
    }
}

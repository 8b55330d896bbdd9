//! One request and response of a share session: ShareFetch if records are wanted, otherwise ShareAcknowledge. Supports
//! versions 1 and 2.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klamm_protocol::ApiKey;
use klamm_protocol::messages::share_acknowledge_request::{self as acknowledge, ShareAcknowledgeRequest};
use klamm_protocol::messages::share_fetch_request::{self as fetch, ShareFetchRequest};
use klamm_protocol::messages::share_fetch_response::PartitionData;
use klamm_protocol::{Str, uncounted};
use klamm_types::BrokerId;

use super::locks::{AcknowledgeType, OffsetRange, PartitionId};
use crate::{BrokerError, Channel, ClientError, Cluster};

/// The first version with lock renewal and exact record limits.
const RENEWS_FROM: i16 = 2;
/// The epochs that open and close a session.
pub(super) const OPEN: i32 = 0;
pub(super) const CLOSE: i32 = -1;

/// A request to one leader.
pub(super) struct Exchange {
    pub(super) leader: BrokerId,
    pub(super) group: Str,
    pub(super) member: Str,
    pub(super) epoch: i32,
    /// Sorted by partition and offset. With a fetch, they contain no renewals and only the fetched partitions.
    pub(super) acknowledgements: Vec<(OffsetRange, AcknowledgeType)>,
    pub(super) fetch: Option<Fetch>,
    /// With [`CLOSE`], release the remaining records without counting their delivery.
    pub(super) is_uncounted: bool,
}

/// The fetch part of a request.
pub(super) struct Fetch {
    pub(super) partitions: BTreeSet<PartitionId>,
    pub(super) forgotten: Vec<PartitionId>,
    pub(super) records_max: usize,
    pub(super) is_exact: bool,
    pub(super) bytes_max: i32,
    pub(super) wait: Duration,
}

/// Either response, in the form of ShareFetch's.
pub(super) struct Response {
    /// The acquisition lock timeout; `None` if the leader cannot renew locks.
    pub(super) lock: Option<Duration>,
    pub(super) partitions: BTreeMap<PartitionId, PartitionData>,
    /// Whether the leader honored [`Exchange::is_uncounted`].
    pub(super) is_uncounted: bool,
}

impl Exchange {
    /// Sends the request. An error applies to the whole session.
    pub(super) async fn send(&self, cluster: &Cluster) -> Result<Response, ClientError> {
        let connection = cluster.connection(self.leader, Channel::Share).await?;
        let timeout = cluster.options().request_timeout;
        let version = connection.version_of::<ShareFetchRequest>(i16::MAX)?;
        let mut partitions = BTreeMap::new();
        let mut is_uncounted = false;
        let (code, message, lock_ms) = if let Some(fetch) = &self.fetch {
            let pending = connection.start(&self.share_fetch(fetch), version, timeout + fetch.wait)?;
            let response =
                cluster.reporting_silence(&connection, ApiKey::ShareFetch, fetch.wait, pending.response());
            let response = cluster.await_response(self.leader, &connection, response).await?;
            for topic in response.responses {
                for one in topic.partitions {
                    partitions.insert((topic.topic_id, one.partition_index), one);
                }
            }
            (response.error_code, response.error_message, response.acquisition_lock_timeout_ms)
        } else {
            let pending = connection.start(&self.share_acknowledge(), version, timeout)?;
            let response = cluster.reporting_silence(
                &connection,
                ApiKey::ShareAcknowledge,
                Duration::ZERO,
                pending.response(),
            );
            let response = cluster.await_response(self.leader, &connection, response).await?;
            is_uncounted = uncounted::is_in(&response.unknown_tags);
            for topic in response.responses {
                for one in topic.partitions {
                    let data = PartitionData {
                        acknowledge_error_code: one.error_code,
                        acknowledge_error_message: one.error_message,
                        ..Default::default()
                    };
                    partitions.insert((topic.topic_id, one.partition_index), data);
                }
            }
            (response.error_code, response.error_message, response.acquisition_lock_timeout_ms)
        };
        BrokerError::check(
            code,
            || format!("group {} at broker {}", self.group, self.leader),
            message.as_deref(),
        )?;
        let lock = Duration::from_millis(lock_ms.try_into().unwrap_or(0));
        Ok(Response { lock: (version >= RENEWS_FROM).then_some(lock), partitions, is_uncounted })
    }

    fn share_fetch(&self, requested: &Fetch) -> ShareFetchRequest {
        let batch = |(span, kind): &(OffsetRange, AcknowledgeType)| fetch::AcknowledgementBatch {
            first_offset: span.first,
            last_offset: span.last,
            acknowledge_types: vec![*kind as i8],
            ..Default::default()
        };
        let partition = |id: &PartitionId| {
            let own = self.acknowledgements.iter().filter(|(span, _)| span.partition == *id);
            let acknowledgement_batches = own.map(batch).collect();
            fetch::FetchPartition { partition_index: id.1, acknowledgement_batches, ..Default::default() }
        };
        let ids: Vec<PartitionId> = requested.partitions.iter().copied().collect();
        let topics = ids.chunk_by(|a, b| a.0 == b.0).map(|ids| fetch::FetchTopic {
            topic_id: ids[0].0,
            partitions: ids.iter().map(partition).collect(),
            ..Default::default()
        });
        let forgotten = requested.forgotten.chunk_by(|a, b| a.0 == b.0).map(|ids| fetch::ForgottenTopic {
            topic_id: ids[0].0,
            partitions: ids.iter().map(|id| id.1).collect(),
            ..Default::default()
        });
        let max_records = requested.records_max.try_into().unwrap_or(i32::MAX);
        ShareFetchRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.member.clone()),
            share_session_epoch: self.epoch,
            max_wait_ms: requested.wait.as_millis().try_into().unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: requested.bytes_max,
            max_records,
            batch_size: max_records,
            share_acquire_mode: requested.is_exact.into(),
            topics: topics.collect(),
            forgotten_topics_data: forgotten.collect(),
            ..Default::default()
        }
    }

    fn share_acknowledge(&self) -> ShareAcknowledgeRequest {
        let batch = |(span, kind): &(OffsetRange, AcknowledgeType)| acknowledge::AcknowledgementBatch {
            first_offset: span.first,
            last_offset: span.last,
            acknowledge_types: vec![*kind as i8],
            ..Default::default()
        };
        let partition = |own: &[(OffsetRange, AcknowledgeType)]| acknowledge::AcknowledgePartition {
            partition_index: own[0].0.partition.1,
            acknowledgement_batches: own.iter().map(batch).collect(),
            ..Default::default()
        };
        let topics = self.acknowledgements.chunk_by(|(a, _), (b, _)| a.partition.0 == b.partition.0);
        let topics = topics.map(|own| acknowledge::AcknowledgeTopic {
            topic_id: own[0].0.partition.0,
            partitions: own.chunk_by(|(a, _), (b, _)| a.partition == b.partition).map(partition).collect(),
            ..Default::default()
        });
        ShareAcknowledgeRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.member.clone()),
            share_session_epoch: self.epoch,
            is_renew_ack: self.acknowledgements.iter().any(|(_, kind)| *kind == AcknowledgeType::Renew),
            topics: topics.collect(),
            unknown_tags: uncounted::tags(self.is_uncounted),
        }
    }
}

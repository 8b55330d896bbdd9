//! Describes, alters and deletes a share group's offsets, and lists its in-flight records.

use std::collections::BTreeMap;

use klamm_protocol::in_flight::{self, InFlight};
use klamm_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use klamm_protocol::messages::delete_share_group_offsets_request::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
};
use klamm_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use klamm_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponseGroup,
};
use klamm_protocol::mirror::mark;
use klamm_protocol::{ErrorCode, Str};
use klamm_types::{BrokerId, TopicPartition};

use super::{known, named};
use crate::cluster::Cluster;
use crate::error::{BrokerError, ClientError};
use crate::membership::Group;

/// A share group's progress in one partition. Both fields are unknown until the leader first writes the share state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ShareOffset {
    /// The share-partition start offset. All earlier records are finished.
    pub start: Option<i64>,
    /// The number of unfinished offsets from there on. Apache Kafka reports it from 4.2.
    pub lag: Option<i64>,
}

pub type ShareOffsets = BTreeMap<TopicPartition, Result<ShareOffset, ErrorCode>>;

impl Group {
    pub async fn share_offsets(&self) -> Result<ShareOffsets, ClientError> {
        let code = |response: &DescribeShareGroupOffsetsResponse| {
            response.groups.first().map_or(0, |one| one.error_code)
        };
        let response = self.call(|_| describe(&[self.id().into()]), i16::MAX, code).await?;
        Ok(response.groups.first().map(offsets_of).transpose()?.unwrap_or_default())
    }

    /// Sets the start offsets of an empty share group, creating it if necessary. `starts` must be sorted. With
    /// `is_mirrored`, klamm marks the group as a mirror's.
    pub async fn alter_share_offsets(
        &self,
        starts: &[(TopicPartition, i64)],
        is_mirrored: bool,
    ) -> Result<BTreeMap<TopicPartition, ErrorCode>, ClientError> {
        let partition = |(one, start): &(TopicPartition, i64)| AlterShareGroupOffsetsRequestPartition {
            partition_index: one.partition,
            start_offset: *start,
            ..Default::default()
        };
        let topic = |own: &[(TopicPartition, i64)]| AlterShareGroupOffsetsRequestTopic {
            topic_name: own[0].0.topic.as_str().into(),
            partitions: own.iter().map(partition).collect(),
            ..Default::default()
        };
        let request = |_| AlterShareGroupOffsetsRequest {
            group_id: self.id().into(),
            topics: starts.chunk_by(|(a, _), (b, _)| a.topic == b.topic).map(topic).collect(),
            unknown_tags: mark(is_mirrored),
        };
        let response = self.change(request, |response| response.error_code).await?.response;
        BrokerError::check(response.error_code, || self.about(), response.error_message.as_deref())?;
        let mut outcomes = BTreeMap::new();
        for topic in &response.responses {
            for one in &topic.partitions {
                let code = ErrorCode::from_wire(one.error_code);
                outcomes.extend(named(&topic.topic_name, one.partition_index).map(|one| (one, code)));
            }
        }
        Ok(outcomes)
    }

    /// Deletes an empty share group's offsets for a topic.
    pub async fn delete_share_offsets(&self, topic: &str) -> Result<ErrorCode, ClientError> {
        let request = |_| DeleteShareGroupOffsetsRequest {
            group_id: self.id().into(),
            topics: vec![DeleteShareGroupOffsetsRequestTopic {
                topic_name: topic.into(),
                ..Default::default()
            }],
            ..Default::default()
        };
        let response = self.change(request, |response| response.error_code).await?.response;
        BrokerError::check(response.error_code, || self.about(), response.error_message.as_deref())?;
        Ok(ErrorCode::from_wire(response.responses.first().map_or(0, |topic| topic.error_code)))
    }

    /// The share group's in-flight records on all brokers. Apache Kafka does not report them.
    pub async fn in_flight(&self) -> Result<Vec<InFlight>, ClientError> {
        let request = in_flight::request(self.id());
        let mut all = Vec::new();
        for &broker in self.cluster().latest().brokers.keys() {
            let response = self.cluster().send(broker, &request).await?;
            all.extend(response.groups.iter().flat_map(|group| in_flight::decode(&group.unknown_tags)));
        }
        Ok(all)
    }
}

impl Cluster {
    /// The offsets, or the error, of each share group. All must belong to `coordinator`.
    pub async fn share_offsets_in(
        &self,
        coordinator: BrokerId,
        names: &[Str],
    ) -> Result<Vec<(String, Result<ShareOffsets, BrokerError>)>, ClientError> {
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let response = self.send(coordinator, &describe(names)).await?;
        Ok(response.groups.iter().map(|group| (group.group_id.to_string(), offsets_of(group))).collect())
    }
}

fn describe(names: &[Str]) -> DescribeShareGroupOffsetsRequest {
    let group = |name: &Str| DescribeShareGroupOffsetsRequestGroup {
        group_id: name.clone(),
        topics: None,
        ..Default::default()
    };
    DescribeShareGroupOffsetsRequest { groups: names.iter().map(group).collect(), ..Default::default() }
}

fn offsets_of(group: &DescribeShareGroupOffsetsResponseGroup) -> Result<ShareOffsets, BrokerError> {
    BrokerError::check(
        group.error_code,
        || format!("group {}", group.group_id),
        group.error_message.as_deref(),
    )?;
    let mut offsets = ShareOffsets::new();
    for topic in &group.topics {
        for one in &topic.partitions {
            let found = match ErrorCode::from_wire(one.error_code) {
                ErrorCode::None => Ok(ShareOffset { start: known(one.start_offset), lag: known(one.lag) }),
                code => Err(code),
            };
            offsets.extend(named(&topic.topic_name, one.partition_index).map(|one| (one, found)));
        }
    }
    Ok(offsets)
}

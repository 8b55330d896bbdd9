//! Lists, describes and deletes groups, and deletes their offsets.

use std::collections::BTreeMap;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::consumer_group_describe_request::ConsumerGroupDescribeRequest;
use klamm_protocol::messages::delete_groups_request::DeleteGroupsRequest;
use klamm_protocol::messages::delete_groups_response::DeleteGroupsResponse;
use klamm_protocol::messages::describe_groups_request::DescribeGroupsRequest;
use klamm_protocol::messages::list_groups_request::ListGroupsRequest;
use klamm_protocol::messages::offset_delete_request::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use klamm_protocol::messages::read_share_group_state_summary_request::{
    PartitionData, ReadShareGroupStateSummaryRequest, ReadStateSummaryData,
};
use klamm_protocol::messages::share_group_describe_request::ShareGroupDescribeRequest;
use klamm_protocol::messages::streams_group_describe_request::StreamsGroupDescribeRequest;
use klamm_protocol::messages::{
    consumer_group_describe_response as consumer, describe_groups_response as classic,
    share_group_describe_response as share, streams_group_describe_response as streams,
};
use klamm_types::{BrokerId, Collect as _, TopicPartition, Uuid};

use super::{by_topic, named};
use crate::cluster::{Changed, Cluster};
use crate::error::{BrokerError, ClientError};
use crate::membership::Group;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListedGroup {
    pub name: String,
    /// In lower case. `None` from brokers before 3.8, which have only classic groups and no group configurations.
    pub group_type: Option<String>,
    /// Empty from brokers before 2.6.
    pub state: String,
    pub protocol_type: String,
}

impl ListedGroup {
    /// `classic`, `consumer`, `share` or `streams`.
    pub fn kind(&self) -> &str {
        self.group_type.as_deref().unwrap_or("classic")
    }
}

impl Cluster {
    /// The groups that `broker` coordinates, in any of `states` or in all.
    pub async fn list_groups(
        &self,
        broker: BrokerId,
        states: &[&str],
    ) -> Result<Vec<ListedGroup>, ClientError> {
        let states_filter = states.iter().map(|&state| state.into()).collect();
        let response = self.send(broker, &ListGroupsRequest { states_filter, ..Default::default() }).await?;
        BrokerError::check(response.error_code, || format!("the groups of broker {broker}"), None)?;
        let groups = response.groups.iter().map(|group| ListedGroup {
            name: group.group_id.to_string(),
            group_type: Some(group.group_type.to_lowercase()).filter(|name| !name.is_empty()),
            state: group.group_state.to_string(),
            protocol_type: group.protocol_type.to_string(),
        });
        Ok(groups.collect())
    }

    /// The error code with which the share coordinator on `broker` reads a group's state in partition 0 of a topic.
    pub async fn read_share_state(
        &self,
        broker: BrokerId,
        group: &str,
        topic_id: Uuid,
    ) -> Result<ErrorCode, ClientError> {
        let partitions = vec![PartitionData { partition: 0, leader_epoch: -1, ..Default::default() }];
        let request = ReadShareGroupStateSummaryRequest {
            group_id: group.into(),
            topics: vec![ReadStateSummaryData { topic_id, partitions, ..Default::default() }],
            ..Default::default()
        };
        let response = self.send(broker, &request).await?;
        let result = response.results.iter().flat_map(|result| &result.partitions).next();
        Ok(ErrorCode::from_wire(result.map_or(0, |result| result.error_code)))
    }
}

/// Defines the method for each type of group. The four responses have fields of the same names, but no common type.
macro_rules! describe {
    ($($method:ident: $request:ident, $names:ident, $response:ident;)*) => {
        $(
            /// Fails with GROUP_ID_NOT_FOUND if the group is of another type.
            pub async fn $method(&self) -> Result<$response::DescribedGroup, ClientError> {
                let request = |_| $request { $names: vec![self.id().into()], ..Default::default() };
                let response = self.call(request, i16::MAX, |all| all.groups.first().map_or(0, |one| one.error_code));
                let group = response.await?.groups.into_iter().next().ok_or_else(|| self.missing_from_response())?;
                BrokerError::check(group.error_code, || self.about(), group.error_message.as_deref())?;
                Ok(group)
            }
        )*
    };
}

impl Group {
    describe! {
        describe_classic: DescribeGroupsRequest, groups, classic;
        describe_consumer: ConsumerGroupDescribeRequest, group_ids, consumer;
        describe_share: ShareGroupDescribeRequest, group_ids, share;
        describe_streams: StreamsGroupDescribeRequest, group_ids, streams;
    }

    fn missing_from_response(&self) -> BrokerError {
        let message = Some("missing from the coordinator's response".to_owned());
        BrokerError { code: ErrorCode::UnknownServerError, about: self.about(), message }
    }

    /// Fails with NON_EMPTY_GROUP if the group has members.
    pub async fn delete(&self) -> Result<(), ClientError> {
        let request = |_| DeleteGroupsRequest { groups_names: vec![self.id().into()], ..Default::default() };
        let code = |response: &DeleteGroupsResponse| response.results.first().map_or(0, |one| one.error_code);
        let changed = self.change(request, code).await?;
        let code = changed.code(code(&changed.response), ErrorCode::GroupIdNotFound);
        Ok(BrokerError::check(code, || self.about(), None)?)
    }

    /// Deletes committed offsets, and returns each partition's error code.
    pub async fn delete_offsets(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, ErrorCode>, ClientError> {
        let entries = partitions
            .iter()
            .map(|one| (one, OffsetDeleteRequestPartition { partition_index: one.partition }));
        let topics = by_topic(entries, |name, partitions| OffsetDeleteRequestTopic { name, partitions });
        let request = |_| OffsetDeleteRequest { group_id: self.id().into(), topics: topics.clone() };
        let Changed { response, is_repeated } = self.change(request, |response| response.error_code).await?;
        // An empty group ends with its last offset.
        if is_repeated && response.error_code == ErrorCode::GroupIdNotFound.code() {
            return Ok(partitions.iter().map(|partition| (partition.clone(), ErrorCode::None)).collect_map());
        }
        BrokerError::check(response.error_code, || self.about(), None)?;
        let mut codes = BTreeMap::new();
        for topic in &response.topics {
            for one in &topic.partitions {
                let code = ErrorCode::from_wire(one.error_code);
                codes.extend(named(&topic.name, one.partition_index).map(|partition| (partition, code)));
            }
        }
        Ok(codes)
    }
}

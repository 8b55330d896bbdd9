//! What the client is authorized to do, as brokers report it in Metadata and DescribeGroups.

use std::ops::RangeInclusive;
use std::time::Duration;

use klamm_net::outgoing::{Connection, ConnectionError};
use klamm_protocol::messages::describe_groups_request::DescribeGroupsRequest;
use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_protocol::messages::metadata_response::MetadataResponse;
use klamm_security::authorization::Operation;

use crate::cluster::{Cluster, Destination};
use crate::error::{BrokerError, ClientError};
use crate::metadata::{TopicMetadata, Topics};

/// The versions of Metadata that report operations on the cluster. Kafka 2.4 has no DescribeCluster.
const WITH_CLUSTER_OPERATIONS: RangeInclusive<i16> = 8..=10;
/// The first version of Metadata that reports operations on topics.
const TOPIC_OPERATIONS_FROM: i16 = 8;
/// The last version of DescribeGroups that reports operations on a group that does not exist.
const MISSING_GROUPS_UP_TO: i16 = 5;

/// A bit set of operations, which is negative if the broker does not report it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AuthorizedOperations(pub i32);

impl AuthorizedOperations {
    const UNKNOWN: Self = Self(i32::MIN);

    pub fn is_known(self) -> bool {
        self.0 >= 0
    }

    /// Whether the operation is known to be allowed.
    pub fn allows(self, operation: Operation) -> bool {
        self.is_known() && self.0 & (1 << operation.id()) != 0
    }

    /// Whether the operation is known to be denied.
    pub fn denies(self, operation: Operation) -> bool {
        self.is_known() && !self.allows(operation)
    }
}

#[derive(Debug, Clone)]
pub struct AuthorizedTopic {
    pub metadata: TopicMetadata,
    pub operations: AuthorizedOperations,
}

impl Cluster {
    pub async fn cluster_operations(&self) -> Result<AuthorizedOperations, ClientError> {
        let connection = self.await_any_connection().await?;
        let version = connection.version_of::<MetadataRequest>(*WITH_CLUSTER_OPERATIONS.end()).ok();
        let Some(version) = version.filter(|version| WITH_CLUSTER_OPERATIONS.contains(version)) else {
            return Ok(AuthorizedOperations::UNKNOWN);
        };
        let request = MetadataRequest {
            topics: Some(Vec::new()),
            include_cluster_authorized_operations: true,
            ..Default::default()
        };
        let response = self.request::<MetadataRequest, _>(Destination::Any, version, |_| &request).await;
        Ok(AuthorizedOperations(response.outcome?.cluster_authorized_operations))
    }

    /// The metadata of topics, including their errors, with the operations on each.
    pub async fn describe_topics(&self, names: &[&str]) -> Result<Vec<AuthorizedTopic>, ClientError> {
        let request = topics_request(&self.await_any_connection().await?, names)?;
        let briefly = self.briefly();
        let mut retry = briefly.retry();
        loop {
            let topics = topics_of(&self.any_metadata(&request).await?);
            let error = topics.iter().find_map(|topic| topic.metadata.passing_error());
            match error {
                Some(error) if retry.continues_after(&error).await => {}
                _ => return Ok(topics),
            }
        }
    }
}

/// Like [`Cluster::describe_topics`] for one topic, and for the principal of `connection`.
pub async fn describe_topic_at(
    connection: &Connection,
    name: &str,
) -> Result<Option<AuthorizedTopic>, ConnectionError> {
    let response = connection.call(&topics_request(connection, &[name])?).await?;
    Ok(topics_of(&response).pop())
}

/// The operations on a group, which need not exist. `connection` must lead to its coordinator.
pub async fn group_operations_at(
    connection: &Connection,
    name: &str,
    timeout: Duration,
) -> Result<AuthorizedOperations, ClientError> {
    let groups = vec![name.into()];
    let request = DescribeGroupsRequest { groups, include_authorized_operations: true, ..Default::default() };
    let version = connection.version_of::<DescribeGroupsRequest>(MISSING_GROUPS_UP_TO)?;
    let response = connection.start(&request, version, timeout)?.response().await?;
    let Some(group) = response.groups.first() else { return Ok(AuthorizedOperations::UNKNOWN) };
    BrokerError::check(group.error_code, || format!("group {name}"), None)?;
    Ok(AuthorizedOperations(group.authorized_operations))
}

fn topics_request(connection: &Connection, names: &[&str]) -> Result<MetadataRequest, ConnectionError> {
    let has_operations = connection.version_of::<MetadataRequest>(i16::MAX)? >= TOPIC_OPERATIONS_FROM;
    let request = Topics::Named { names, create: false }.to_request();
    Ok(MetadataRequest { include_topic_authorized_operations: has_operations, ..request })
}

fn topics_of(response: &MetadataResponse) -> Vec<AuthorizedTopic> {
    let topics = response.topics.iter().filter_map(|topic| {
        let operations = AuthorizedOperations(topic.topic_authorized_operations);
        Some(AuthorizedTopic { metadata: TopicMetadata::new(topic)?, operations })
    });
    topics.collect()
}

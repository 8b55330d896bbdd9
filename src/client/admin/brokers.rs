//! The nodes of a cluster and their features: DescribeCluster, UnregisterBroker, ApiVersions and UpdateFeatures.

use std::collections::BTreeMap;

use klamm_net::outgoing::{Connection, ConnectionError};
use klamm_protocol::messages::api_versions_request::ApiVersionsRequest;
use klamm_protocol::messages::api_versions_response::ApiVersionsResponse;
use klamm_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use klamm_protocol::messages::describe_cluster_response::DescribeClusterResponse;
use klamm_protocol::messages::unregister_broker_request::UnregisterBrokerRequest;
use klamm_protocol::messages::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use klamm_protocol::{ErrorCode, ErrorCodes, programs};
use klamm_types::{BrokerId, Collect as _};

use super::TIMEOUT_MS;
use crate::cluster::{Cluster, Destination};
use crate::error::{BrokerError, ClientError, optional};
use crate::metadata::{ClusterMetadata, Topics};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisteredBroker {
    pub id: i32,
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
    /// Clusters before Kafka 4.0 do not list fenced brokers.
    pub is_fenced: bool,
}

#[derive(Debug, Clone, Copy)]
pub struct FeatureUpdate<'a> {
    pub feature: &'a str,
    pub level: i16,
    pub upgrade_type: UpgradeType,
}

/// The upgrade types of UpdateFeatures, with their wire values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UpgradeType {
    Upgrade = 1,
    SafeDowngrade = 2,
    UnsafeDowngrade = 3,
}

impl Cluster {
    /// Includes those that are down, if the cluster tells of them.
    pub async fn broker_count(&self) -> Result<usize, ClientError> {
        let registered =
            optional(self.describe_cluster().await)?.map_or(0, |response| response.brokers.len());
        Ok(registered.max(self.latest().brokers.len()))
    }

    /// Returns the cluster id and the brokers by id, including those that are down. Clusters before Kafka 2.8 have no
    /// DescribeCluster, so their live brokers are taken from the metadata.
    pub async fn registered_brokers(&self) -> Result<(String, BTreeMap<i32, RegisteredBroker>), ClientError> {
        let response = match self.describe_cluster().await {
            Err(ClientError::Connection(ConnectionError::UnsupportedVersion { .. })) => {
                let metadata = self.metadata(Topics::None).await?;
                let brokers = metadata.brokers.iter().map(|(id, broker)| {
                    let registered = RegisteredBroker {
                        id: id.0,
                        host: broker.host.clone(),
                        port: broker.port,
                        rack: broker.rack.clone(),
                        is_fenced: false,
                    };
                    (id.0, registered)
                });
                return Ok((metadata.cluster_id.clone().unwrap_or_default(), brokers.collect_map()));
            }
            response => response?,
        };
        let brokers = response.brokers.iter().map(|broker| {
            let registered = RegisteredBroker {
                id: broker.broker_id,
                host: broker.host.to_string(),
                port: broker.port,
                rack: broker.rack.as_ref().map(ToString::to_string),
                is_fenced: broker.is_fenced,
            };
            (broker.broker_id, registered)
        });
        Ok((response.cluster_id.to_string(), brokers.collect_map()))
    }

    async fn describe_cluster(&self) -> Result<DescribeClusterResponse, ClientError> {
        let request = |include_fenced_brokers| DescribeClusterRequest {
            include_fenced_brokers,
            endpoint_type: 1,
            ..Default::default()
        };
        let response = match self.any(&request(true)).await {
            // This version of the request cannot include fenced brokers.
            Err(ClientError::Connection(ConnectionError::Encode { .. })) => self.any(&request(false)).await?,
            response => response?,
        };
        BrokerError::check(
            response.error_code,
            || "the cluster".to_owned(),
            response.error_message.as_deref(),
        )?;
        Ok(response)
    }

    pub async fn unregister_broker(&self, id: BrokerId) -> Result<(), ClientError> {
        let changed = self.change(&UnregisterBrokerRequest { broker_id: id.0, ..Default::default() }).await?;
        let code = changed.code(changed.response.error_code, ErrorCode::BrokerIdNotRegistered);
        Ok(BrokerError::check(code, || format!("broker {id}"), changed.response.error_message.as_deref())?)
    }

    /// The metadata of all topics as `broker` sees it. The cache is not updated.
    pub async fn metadata_of(&self, broker: BrokerId) -> Result<ClusterMetadata, ClientError> {
        Ok(ClusterMetadata::new(&self.send(broker, &Topics::All.to_request()).await?))
    }

    /// The APIs and features of `broker`. A klamm broker adds its version in a tagged field.
    pub async fn api_versions(&self, broker: BrokerId) -> Result<ApiVersionsResponse, ClientError> {
        // Kafka's client outlasts this error by connecting again.
        let unexpected = |_: &ApiVersionsResponse, codes: ErrorCodes| {
            Some(ErrorCode::UnknownServerError).filter(|code| codes.contains(*code))
        };
        let attempts = self.request_until::<ApiVersionsRequest, _>(
            Destination::Broker(broker),
            i16::MAX,
            |_| api_versions_request(),
            unexpected,
        );
        let response = attempts.await.outcome?;
        BrokerError::check(response.error_code, || format!("broker {broker}"), None)?;
        Ok(response)
    }

    /// The nodes that did not register as klamm; `None` if `broker` does not report them, like Apache Kafka.
    pub async fn nodes_of_other_programs(&self, broker: BrokerId) -> Result<Option<Vec<i32>>, ClientError> {
        let request = DescribeClusterRequest { unknown_tags: programs::request_tags(), ..Default::default() };
        Ok(programs::other_nodes_in(&self.send(broker, &request).await?.unknown_tags))
    }

    /// Applies all updates or none.
    pub async fn update_features(
        &self,
        updates: &[FeatureUpdate<'_>],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let feature_updates = updates.iter().map(|update| FeatureUpdateKey {
            feature: update.feature.into(),
            max_version_level: update.level,
            upgrade_type: update.upgrade_type as i8,
            ..Default::default()
        });
        let request = UpdateFeaturesRequest {
            timeout_ms: TIMEOUT_MS,
            feature_updates: feature_updates.collect(),
            validate_only,
            ..Default::default()
        };
        let response = self.change(&request).await?.response;
        let names = || updates.iter().map(|update| update.feature).collect::<Vec<_>>().join(", ");
        BrokerError::check(response.error_code, names, response.error_message.as_deref())?;
        for result in &response.results {
            BrokerError::check(
                result.error_code,
                || result.feature.to_string(),
                result.error_message.as_deref(),
            )?;
        }
        Ok(())
    }
}

/// Like [`Cluster::api_versions`], for a node that the metadata does not list, such as a controller.
pub async fn api_versions_at(connection: &Connection) -> Result<ApiVersionsResponse, ClientError> {
    let response = connection.call(&api_versions_request()).await?;
    BrokerError::check(response.error_code, || connection.peer().to_owned(), None)?;
    Ok(response)
}

/// The brokers, at their listeners of the name that `connection` leads to.
pub async fn metadata_at(connection: &Connection) -> Result<ClusterMetadata, ConnectionError> {
    Ok(ClusterMetadata::new(&connection.call(&Topics::None.to_request()).await?))
}

fn api_versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: "klamm".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        unknown_tags: programs::request_tags(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use klamm_test_support::mock_broker::{MockResponse, kafka_2_4};

    use super::*;
    use crate::{Bootstrap, ClientOptions};

    #[tokio::test]
    async fn clusters_without_describe_cluster_have_their_brokers_in_the_metadata() {
        let bootstrap = Bootstrap::Dial(kafka_2_4(|_| MockResponse::Close));
        let cluster = Cluster::connect(bootstrap, ClientOptions::default()).await.unwrap();
        let (id, brokers) = cluster.registered_brokers().await.unwrap();
        let expected = RegisteredBroker {
            id: 1,
            host: "old".to_owned(),
            port: 9092,
            rack: Some("r".to_owned()),
            is_fenced: false,
        };
        assert_eq!((id.as_str(), brokers), ("id", BTreeMap::from([(1, expected)])));
    }
}

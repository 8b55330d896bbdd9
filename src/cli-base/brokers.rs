//! Lists the registered brokers of a cluster, including those that are down.

use std::collections::BTreeMap;

use klamm_client::{BrokerError, ClientError, Cluster, ConnectionError, Topics};
use klamm_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use klamm_protocol::messages::describe_cluster_response::DescribeClusterResponse;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisteredBroker {
    pub id: i32,
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
    /// Clusters before Kafka 4.0 do not list fenced brokers.
    pub is_fenced: bool,
}

/// Returns the cluster id and the brokers by id. Clusters before Kafka 2.8 have no DescribeCluster, so their live
/// brokers are taken from the metadata.
pub async fn registered(cluster: &Cluster) -> Result<(String, BTreeMap<i32, RegisteredBroker>), ClientError> {
    let response = match cluster.retrying(|| describe_cluster(cluster)).await {
        Err(ClientError::Connection(ConnectionError::UnsupportedVersion { .. })) => {
            let metadata = cluster.metadata(Topics::None).await?;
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
            return Ok((metadata.cluster_id.clone().unwrap_or_default(), brokers.collect()));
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
    Ok((response.cluster_id.to_string(), brokers.collect()))
}

async fn describe_cluster(cluster: &Cluster) -> Result<DescribeClusterResponse, ClientError> {
    let request = |include_fenced_brokers| DescribeClusterRequest {
        include_fenced_brokers,
        endpoint_type: 1,
        ..Default::default()
    };
    let response = match cluster.any(&request(true)).await {
        // This version of the request cannot include fenced brokers.
        Err(ClientError::Connection(ConnectionError::Encode { .. })) => cluster.any(&request(false)).await?,
        response => response?,
    };
    BrokerError::check(response.error_code, || "the cluster".to_owned(), response.error_message.as_deref())?;
    Ok(response)
}

#[cfg(test)]
mod tests {
    use klamm_client::{Bootstrap, ClientOptions};
    use klamm_test_support::mock_broker::{MockResponse, kafka_2_4};

    use super::*;

    #[tokio::test]
    async fn clusters_without_describe_cluster_have_their_brokers_in_the_metadata() {
        let bootstrap = Bootstrap::Dial(kafka_2_4(|_| MockResponse::Close));
        let cluster = Cluster::connect(bootstrap, ClientOptions::default()).await.unwrap();
        let (id, brokers) = registered(&cluster).await.unwrap();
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

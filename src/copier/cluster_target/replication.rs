//! Chooses the replication factor of the topics that are created in a target cluster.

use std::sync::Arc;

use klamm_client::admin::NewTopic;
use klamm_client::{ClientError, Cluster};
use klamm_config::InternalTopic;
use klamm_protocol::ErrorCode;
use tokio::sync::Mutex;

#[derive(Clone)]
pub struct Replication {
    cluster: Cluster,
    given: Option<i16>,
    /// The target's `default.replication.factor`, which its `min.insync.replicas` is meant for, once it is known.
    default: Arc<Mutex<Option<i16>>>,
    /// Includes those that are down.
    brokers: i16,
}

impl Replication {
    pub async fn of(cluster: &Cluster, given: Option<i16>) -> Result<Self, ClientError> {
        let configs = cluster.broker_configs().await?;
        let default = configs.value("default.replication.factor").and_then(|it| it.parse().ok());
        let (_, brokers) = cluster.registered_brokers().await?;
        Ok(Self {
            cluster: cluster.clone(),
            given,
            default: Arc::new(Mutex::new(default)),
            brokers: i16::try_from(brokers.len()).unwrap_or(i16::MAX),
        })
    }

    pub async fn factor(&self, name: &str, in_source: i16) -> Result<i16, ClientError> {
        if let Some(given) = self.given {
            return Ok(given);
        }
        let mut default = self.default.lock().await;
        if default.is_none() && InternalTopic::named(name).is_none() {
            *default = self.default_for(name).await?;
        }
        let of_internal = InternalTopic::named(name)
            .map_or(1, |topic| topic.replicas(None, self.brokers.unsigned_abs().into()));
        Ok(in_source.max(default.unwrap_or(1)).min(self.brokers).max(of_internal))
    }

    /// Asks how many replicas a topic would get. Whoever may create it may ask that, also without the brokers' settings.
    async fn default_for(&self, name: &str) -> Result<Option<i16>, ClientError> {
        let topic = NewTopic { name: name.to_owned(), partitions: Some(1), ..NewTopic::default() };
        let result = self.cluster.create_topics(&[topic], true).await?.pop();
        Ok(match result {
            Some((_, Ok(created))) => created.replication_factor,
            Some((_, Err(error))) if error.code == ErrorCode::InvalidReplicationFactor => Some(self.brokers),
            // The real creation reports what is wrong.
            _ => None,
        })
    }
}

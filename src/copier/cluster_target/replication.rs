//! Chooses the replication factor of the topics that are created in a target cluster.

use klamm_client::{ClientError, Cluster};
use klamm_config::InternalTopic;

#[derive(Debug, Clone, Copy)]
pub struct Replication {
    given: Option<i16>,
    /// The target's `default.replication.factor`, which its `min.insync.replicas` is meant for.
    default: i16,
    /// Includes those that are down.
    brokers: i16,
}

impl Replication {
    pub async fn of(cluster: &Cluster, given: Option<i16>) -> Result<Self, ClientError> {
        let configs = cluster.broker_configs().await?;
        let default = configs.value("default.replication.factor").and_then(|it| it.parse().ok()).unwrap_or(1);
        let (_, brokers) = cluster.registered_brokers().await?;
        Ok(Self { given, default, brokers: i16::try_from(brokers.len()).unwrap_or(i16::MAX) })
    }

    pub fn factor(&self, name: &str, in_source: i16) -> i16 {
        let of_internal = InternalTopic::named(name)
            .map_or(1, |topic| topic.replicas(None, self.brokers.unsigned_abs().into()));
        self.given.unwrap_or(in_source.max(self.default).min(self.brokers).max(of_internal))
    }
}

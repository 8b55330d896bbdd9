//! Splits a request by partition leader, and retries the partitions whose leader moves or is missing.

use std::collections::BTreeMap;

use klamm_protocol::ErrorCode;
use klamm_types::{BrokerId, Collect as _, TopicPartition};
use tokio::task::JoinSet;

use crate::cluster::Cluster;
use crate::error::{BrokerError, ClientError};

/// Results by partition, each of which may fail independently.
pub type ByPartition<T> = BTreeMap<TopicPartition, Result<T, ClientError>>;

impl Cluster {
    /// Calls `send` for each leader concurrently. The result has an entry for every partition.
    pub(super) async fn at_leaders<T, Fut>(
        &self,
        mut partitions: Vec<TopicPartition>,
        send: impl Fn(Self, BrokerId, Vec<TopicPartition>) -> Fut,
    ) -> ByPartition<T>
    where
        T: Send + 'static,
        Fut: Future<Output = Result<ByPartition<T>, ClientError>> + Send + 'static,
    {
        let mut retry = self.retry();
        let once = self.once();
        let mut results = ByPartition::new();
        loop {
            let mut by_leader: BTreeMap<BrokerId, Vec<TopicPartition>> = BTreeMap::new();
            let mut outcomes = Vec::new();
            let mut outage: Option<ClientError> = None;
            for partition in std::mem::take(&mut partitions) {
                // Each search for a broker takes seconds.
                let found = match outage.clone() {
                    Some(error) => Err(error),
                    None => once.leader_now(&partition).await,
                };
                if let Err(error @ (ClientError::NoBroker { .. } | ClientError::Connection(_))) = &found {
                    outage = Some(error.clone());
                }
                match found {
                    Ok((leader, _)) => by_leader.entry(leader).or_default().push(partition),
                    Err(error) => outcomes.push((partition, Err(error))),
                }
            }
            let mut running = JoinSet::new();
            for (leader, led) in by_leader {
                let response = send(once.clone(), leader, led.clone());
                running.spawn(async move { for_each(led, response.await.map_err(ClientError::of_role)) });
            }
            outcomes.extend(running.join_all().await.into_iter().flatten());
            let mut retried = None;
            for (partition, outcome) in outcomes {
                match outcome {
                    Err(error) if retry.allows(&error) => {
                        self.forget_topic(partition.topic.as_str());
                        partitions.push(partition);
                        retried = Some(error);
                    }
                    outcome => drop(results.insert(partition, outcome)),
                }
            }
            let Some(error) = retried else { return results };
            retry.pause(&error).await;
        }
    }
}

/// The result for each of the requested `partitions`.
fn for_each<T>(
    partitions: Vec<TopicPartition>,
    mut response: Result<ByPartition<T>, ClientError>,
) -> ByPartition<T> {
    let result = |partition: TopicPartition| {
        let result = match &mut response {
            Ok(results) => {
                results.remove(&partition).unwrap_or_else(|| Err(missing_from_response(&partition)))
            }
            Err(error) => Err(error.clone()),
        };
        (partition, result)
    };
    partitions.into_iter().map(result).collect_map()
}

pub(super) fn missing_from_response(partition: &TopicPartition) -> ClientError {
    let message = Some("missing from the broker's response".to_owned());
    BrokerError { code: ErrorCode::UnknownServerError, about: partition.to_string(), message }.into()
}

/// Like [`result_of`], for a request that reads the log.
pub(super) fn result_of_read<T>(
    topic: &str,
    partition: i32,
    code: i16,
    value: T,
) -> Option<(TopicPartition, Result<T, ClientError>)> {
    let partition = super::named(topic, partition)?;
    let result = match ErrorCode::from_wire(code) {
        ErrorCode::None => Ok(value),
        code => Err(ClientError::of_read(code, partition.to_string())),
    };
    Some((partition, result))
}

/// The entry of a [`ByPartition`] for one partition of a response.
pub(super) fn result_of<T>(
    topic: &str,
    partition: i32,
    code: i16,
    value: T,
) -> Option<(TopicPartition, Result<T, ClientError>)> {
    let partition = super::named(topic, partition)?;
    let checked = BrokerError::check(code, || partition.to_string(), None);
    Some((partition, checked.map(|()| value).map_err(ClientError::from)))
}

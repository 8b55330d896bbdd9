//! Leaves a broker that is cut off from its cluster. Such a broker still answers, with the metadata that it had, and as the
//! leader of partitions that have moved. Only another broker can tell.

use std::sync::Arc;
use std::time::Duration;

use klamm_net::outgoing::Connection;
use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_protocol::messages::metadata_response::MetadataResponse;
use klamm_types::{BrokerId, TopicPartition, random, task};
use tokio::task::JoinSet;

use super::{Channel, Cluster};
use crate::address::Bootstrap;
use crate::metadata::{ClusterMetadata, Topics};

/// The time between comparisons, unless `metadata.max.age.ms` is shorter.
const INTERVAL_MAX: Duration = Duration::from_secs(15);
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// How long a comparison may delay a caller.
const DELAY_MAX: Duration = Duration::from_secs(1);
/// The topics that one comparison covers.
const TOPICS_MAX: usize = 100;

impl Cluster {
    /// A consumer of a former leader gets no error, only empty responses, so this runs for as long as the client lives.
    pub(super) fn watch_for_stale_brokers(&self) {
        if matches!(self.inner.bootstrap, Bootstrap::Dial(_)) {
            return;
        }
        let (inner, clock) = (Arc::downgrade(&self.inner), Arc::clone(self.clock()));
        let interval = self.comparison_interval();
        task::spawn(async move {
            loop {
                clock.wait(interval).await;
                let Some(cluster) = inner.upgrade().map(Self::of) else { return };
                if !cluster.has_other_brokers() {
                    continue;
                }
                tokio::select! {
                    _ = cluster.leave_fenced_brokers() => {}
                    () = clock.wait(INTERVAL_MAX) => {}
                }
            }
        });
    }

    fn comparison_interval(&self) -> Duration {
        self.options().metadata_age_max.clamp(INTERVAL_MIN, INTERVAL_MAX)
    }

    async fn leave_fenced_brokers(&self) -> Option<()> {
        let used: Vec<BrokerId> = self.inner.slots.lock().keys().map(|(broker, _)| *broker).collect();
        let own = match self.current_connection() {
            Some(connection) => ask(&connection, &[]).await?,
            // A search for any broker would hold up the requests of callers.
            None => ask(&self.connection(*pick(&used).next()?, Channel::Requests).await.ok()?, &[]).await?,
        };
        if !self.has_left_stale_broker(&own, INTERVAL_MAX / 2).await {
            self.disconnect_unlisted(&own);
        }
        Some(())
    }

    /// Whether `leader_epoch` is the partition's latest. A former leader lacks the newest records, so a log that seems to have
    /// lost some proves nothing until a second broker, if there is one, has confirmed its epoch.
    pub async fn confirms_leader(&self, partition: &TopicPartition, leader_epoch: i32) -> bool {
        let brokers: Vec<BrokerId> = self.latest().brokers.keys().copied().collect();
        if brokers.len() < 2 {
            return true;
        }
        let mut asked = JoinSet::new();
        for broker in brokers {
            asked.spawn(self.clone().leader_epoch_at(broker, partition.clone()));
        }
        let known: Vec<i32> = asked.join_all().await.into_iter().flatten().collect();
        if known.len() >= 2 && known.iter().all(|&known| known <= leader_epoch) {
            return true;
        }
        // The next lookup is compared with another broker's.
        *self.inner.compared_at.lock() = None;
        self.forget_topic(partition.topic.as_str());
        false
    }

    async fn leader_epoch_at(self, broker: BrokerId, partition: TopicPartition) -> Option<i32> {
        let name = partition.topic.as_str();
        let asking = async { ask(&self.connection(broker, Channel::Requests).await.ok()?, &[name]).await };
        let metadata = tokio::select! {
            metadata = asking => metadata?,
            () = self.clock().wait(self.options().liveness_timeout) => return None,
        };
        Some(metadata.topics.get(name)?.partition(partition.partition)?.leader_epoch.0)
    }

    /// Compares the first response about topics with another broker's, and later ones now and then. Returns whether
    /// requests go to that broker from now on.
    pub(super) async fn leave_if_stale(&self, response: &MetadataResponse) -> bool {
        let now = self.clock().elapsed();
        let is_recent = self.inner.compared_at.lock().is_some_and(|at| now < at + self.comparison_interval());
        if is_recent || response.brokers.len() < 2 || response.topics.is_empty() {
            return false;
        }
        *self.inner.compared_at.lock() = Some(now);
        self.has_left_stale_broker(&ClusterMetadata::new(response), DELAY_MAX).await
    }

    async fn has_left_stale_broker(&self, own: &ClusterMetadata, timeout: Duration) -> bool {
        tokio::select! {
            changed = self.change_broker_if_stale(own) => changed.is_some(),
            () = self.clock().wait(timeout) => false,
        }
    }

    fn current_connection(&self) -> Option<Connection> {
        let connection = self.inner.any_connection.try_lock().ok()?.clone();
        connection.filter(|it| self.is_usable(it) && !self.is_stale(it))
    }

    async fn change_broker_if_stale(&self, own: &ClusterMetadata) -> Option<()> {
        let peer = self.current_connection()?.address()?.clone();
        let (current, others): (Vec<BrokerId>, Vec<BrokerId>) =
            own.brokers.keys().partition(|id| own.brokers[id].address.as_ref() == Some(&peer));
        // A bootstrap address that no broker advertises may lead to any of them, so two are asked.
        let (suspects, count) = if current.is_empty() { (&others, 2) } else { (&current, 1) };
        let names: Vec<&str> = own.topics.keys().take(TOPICS_MAX).map(String::as_str).collect();
        for &broker in pick(&others).take(count) {
            let theirs = ask(&self.connection(broker, Channel::Requests).await.ok()?, &names).await?;
            let is_fenced = suspects.iter().any(|id| !theirs.brokers.contains_key(id));
            if own.cluster_id == theirs.cluster_id
                && (is_fenced || is_behind(own, &theirs))
                && !is_behind(&theirs, own)
            {
                let connection = self.open_checked(&theirs, broker).await.ok()?;
                *self.inner.any_connection.lock().await = Some(connection);
                self.inner.topics.lock().clear();
                self.disconnect_unlisted(&theirs);
                return Some(());
            }
        }
        None
    }

    /// The users of those connections then look up their leaders and coordinators again.
    fn disconnect_unlisted(&self, metadata: &ClusterMetadata) {
        let mut unlisted: Vec<BrokerId> = self.inner.slots.lock().keys().map(|(broker, _)| *broker).collect();
        unlisted.retain(|broker| !metadata.brokers.contains_key(broker));
        if !unlisted.is_empty() {
            Arc::make_mut(&mut self.inner.latest.lock()).brokers.clone_from(&metadata.brokers);
        }
        unlisted.into_iter().for_each(|broker| self.disconnect(broker));
    }
}

/// All of `brokers`, from a random one on.
fn pick(brokers: &[BrokerId]) -> impl Iterator<Item = &BrokerId> {
    brokers.iter().cycle().skip(random::seed() as usize % brokers.len().max(1)).take(brokers.len())
}

/// It has no timeout, because that would break the connection for other requests too.
async fn ask(connection: &Connection, names: &[&str]) -> Option<ClusterMetadata> {
    let request = Topics::Named { names, create: false }.to_request();
    let version = connection.version_of::<MetadataRequest>(i16::MAX).ok()?;
    let response = connection.start(&request, version, Duration::MAX).ok()?.response().await.ok()?;
    (response.error_code == 0 && !response.brokers.is_empty()).then(|| ClusterMetadata::new(&response))
}

/// Whether `other` has a higher leader epoch. A topic that is created again begins at 0, so the IDs must match.
fn is_behind(one: &ClusterMetadata, other: &ClusterMetadata) -> bool {
    let pairs = one.topics.iter().filter_map(|(name, topic)| Some((topic, other.topics.get(name)?)));
    pairs.filter(|(one, other)| one.id == other.id && !one.id.is_zero()).any(|(one, other)| {
        one.partitions.iter().zip(&other.partitions).any(|(one, other)| one.leader_epoch < other.leader_epoch)
    })
}

#[cfg(test)]
mod tests {
    use klamm_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
    use klamm_types::Uuid;

    use super::*;

    fn metadata(id: u8, leader_epoch: i32) -> ClusterMetadata {
        let partitions = vec![MetadataResponsePartition { leader_epoch, ..Default::default() }];
        let topic = MetadataResponseTopic {
            name: Some("t".into()),
            topic_id: Uuid([id; 16]),
            partitions,
            ..Default::default()
        };
        ClusterMetadata::new(&MetadataResponse { topics: vec![topic], ..Default::default() })
    }

    #[test]
    fn leader_epochs_are_compared_only_within_one_topic_id() {
        assert!(is_behind(&metadata(1, 3), &metadata(1, 4)));
        assert!(!is_behind(&metadata(1, 4), &metadata(1, 4)));
        assert!(!is_behind(&metadata(2, 0), &metadata(1, 4)));
        assert!(!is_behind(&metadata(0, 0), &metadata(0, 4)));
    }
}

//! Looks up the metadata of brokers, topics and partition leaders, and keeps it.

use std::sync::Arc;
use std::time::Duration;

use klamm_net::outgoing::{Connection, ConnectionError};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_protocol::messages::metadata_response::MetadataResponse;
use klamm_protocol::messages::sasl_handshake_request::SaslHandshakeRequest;
use klamm_types::{Boxed, BrokerId, LeaderEpoch, TopicPartition, Uuid};

use super::{Cluster, Destination};
use crate::address::Bootstrap;
use crate::error::{BrokerError, ClientError};
use crate::metadata::{ClusterMetadata, PartitionMetadata, TopicMetadata, Topics};

/// The first Metadata version with topic IDs.
const TOPIC_IDS_FROM: i16 = 10;
/// With ZooKeeper, a broker that starts learns of the brokers before it learns of the topics.
const STARTING_MAX: Duration = Duration::from_secs(10);

impl Cluster {
    /// Requests metadata from any broker. Per-topic errors are in [`TopicMetadata::error`].
    pub fn metadata<'a>(
        &'a self,
        topics: Topics<'a>,
    ) -> Boxed<'a, Result<Arc<ClusterMetadata>, ClientError>> {
        Box::pin(async move {
            let request = topics.to_request();
            let (once, briefly) = (self.once(), self.briefly());
            let mut retry = self.retry();
            // The error of one topic must not hold up the others for long.
            let mut topic_retry = briefly.retry();
            loop {
                let outcome = once.request_metadata(&request).await;
                let continues = match outcome
                    .as_ref()
                    .map(|it| it.topics.values().find_map(|topic| topic.passing_error()))
                {
                    Ok(None) => false,
                    Ok(Some(error)) => topic_retry.continues_after(&error).await,
                    Err(error) => retry.continues_after(error).await,
                };
                if !continues {
                    return outcome;
                }
            }
        })
    }

    async fn request_metadata(&self, request: &MetadataRequest) -> Result<Arc<ClusterMetadata>, ClientError> {
        let mut response = self.any_metadata(request).await;
        if let Ok(first) = &response
            && self.leave_if_stale(first).await
        {
            response = self.any_metadata(request).await;
        }
        while response.as_ref().is_ok_and(|response| self.may_be_incomplete(request, response)) {
            self.pause(1).await;
            response = self.any_metadata(request).await;
        }
        let is_disconnected =
            matches!(response, Err(ClientError::Connection(ConnectionError::Disconnected { .. })));
        // A broker that disconnects before its first Metadata response may require SASL.
        if is_disconnected
            && self.latest().brokers.is_empty()
            && let Some(error) = self.authentication_required().await
        {
            return Err(error);
        }
        let metadata = Arc::new(ClusterMetadata::new(&response?));
        let now = self.clock().elapsed();
        let mut known = self.inner.topics.lock();
        for (name, topic) in &metadata.topics {
            known.insert(name.clone(), (Arc::clone(topic), now));
        }
        drop(known);
        *self.inner.latest.lock() = Arc::clone(&metadata);
        Ok(metadata)
    }

    pub(super) fn note_reconnection(&self, connection: &Connection) {
        let has_ids = connection.version_of::<MetadataRequest>(i16::MAX).is_ok_and(|it| it >= TOPIC_IDS_FROM);
        *self.inner.reconnected_at.lock() = (!has_ids).then(|| self.clock().elapsed());
    }

    /// Whether topics are missing from the response of a broker that may have just started. Without IDs, a topic that returns
    /// would pass for a new one.
    fn may_be_incomplete(&self, request: &MetadataRequest, response: &MetadataResponse) -> bool {
        let reconnected_at = *self.inner.reconnected_at.lock();
        if reconnected_at.is_none_or(|at| self.clock().elapsed() >= at + STARTING_MAX) {
            return false;
        }
        if request.topics.is_none() {
            return response.topics.is_empty();
        }
        response.topics.iter().any(|topic| ErrorCode::from_wire(topic.error_code).is_unknown_topic())
    }

    /// Like [`Self::metadata`], but fails if a topic has another error than that it does not exist.
    pub async fn checked_metadata(&self, names: &[&str]) -> Result<Arc<ClusterMetadata>, ClientError> {
        let metadata = self.metadata(Topics::Named { names, create: false }).await?;
        for topic in metadata.topics.values() {
            if !topic.error.is_unknown_topic() && topic.error != ErrorCode::InvalidTopicException {
                BrokerError::check(topic.error.code(), || format!("topic {}", topic.name), None)?;
            }
        }
        Ok(metadata)
    }

    /// A response that describes the cluster. The cache is not updated.
    pub(crate) async fn any_metadata(
        &self,
        request: &MetadataRequest,
    ) -> Result<MetadataResponse, ClientError> {
        let passing_error = |response: &MetadataResponse| match ErrorCode::from_wire(response.error_code) {
            ErrorCode::RebootstrapRequired => Some(ErrorCode::RebootstrapRequired),
            // A broker that has just started knows no brokers, and calls every topic unknown.
            ErrorCode::None if response.brokers.is_empty() => Some(ErrorCode::BrokerNotAvailable),
            code => code.is_retriable().then_some(code),
        };
        let until = |response: &_, _| passing_error(response);
        let attempts =
            self.request_until::<MetadataRequest, _>(Destination::Any, i16::MAX, |_| request, until);
        let response = attempts.await.outcome?;
        if let Some(code) = passing_error(&response) {
            return Err(ConnectionError::Rejected { peer: self.bootstrap().to_string().into(), code }.into());
        }
        BrokerError::check(response.error_code, || "metadata".to_owned(), None)?;
        Ok(response)
    }

    /// An error that explains the disconnect, if the listener requires SASL and no credentials are configured.
    async fn authentication_required(&self) -> Option<ClientError> {
        let options = self.inner.options.connection_options();
        if options.login.is_some() {
            return None;
        }
        let connection = self.any_connection().await.ok()?;
        let response = connection.call(&SaslHandshakeRequest::default()).await.ok()?;
        if ErrorCode::from_wire(response.error_code) != ErrorCode::UnsupportedSaslMechanism {
            return None;
        }
        let mechanisms: Vec<&str> = response.mechanisms.iter().map(|name| &**name).collect();
        let protocol = if options.tls.is_some() { "SASL_SSL" } else { "SASL_PLAINTEXT" };
        let why = format!(
            "the listener requires SASL and accepts {}; set security.protocol={protocol}, sasl.mechanism, \
             sasl.username and sasl.password",
            mechanisms.join(", ")
        );
        let peer = connection.peer().into();
        Some(ConnectionError::Login { peer, by: "without credentials".into(), why: why.into() }.into())
    }

    /// The metadata of an existing topic, from the cache if it is fresh. With `create`, the broker may auto-create the
    /// topic, and the call waits for it for up to the bootstrap timeout.
    pub fn topic<'a>(
        &'a self,
        name: &'a str,
        create: bool,
    ) -> Boxed<'a, Result<Arc<TopicMetadata>, ClientError>> {
        Box::pin(async move {
            let known = self.inner.topics.lock().get(name).cloned();
            if let Some((topic, fetched)) = known {
                let age = self.clock().elapsed().saturating_sub(fetched);
                if topic.error == ErrorCode::None && age < self.inner.options.metadata_age_max {
                    return Ok(topic);
                }
            }
            let deadline = self.clock().elapsed() + self.inner.options.bootstrap_timeout;
            let mut failures = 0;
            loop {
                let metadata = self.metadata(Topics::Named { names: &[name], create }).await?;
                let topic = metadata.topics.get(name).cloned();
                let code = topic.as_ref().map_or(ErrorCode::UnknownTopicOrPartition, |topic| topic.error);
                let may_come = match code {
                    ErrorCode::None => match topic {
                        Some(topic) => return Ok(topic),
                        None => false,
                    },
                    ErrorCode::UnknownTopicOrPartition => create,
                    code => code.is_retriable(),
                };
                if !may_come || self.clock().elapsed() >= deadline {
                    return Err(BrokerError { code, about: format!("topic {name}"), message: None }.into());
                }
                failures += 1;
                self.pause(failures).await;
            }
        })
    }

    /// Invalidates a topic's cached metadata, for example after a leader change.
    pub fn forget_topic(&self, name: &str) {
        self.inner.topics.lock().remove(name);
    }

    /// A partition's leader and leader epoch, retrying while it has none. Fails with UNKNOWN_TOPIC_OR_PARTITION or
    /// LEADER_NOT_AVAILABLE if that persists.
    pub async fn leader(&self, partition: &TopicPartition) -> Result<(BrokerId, LeaderEpoch), ClientError> {
        self.retrying(|cluster| async move { cluster.leader_now(partition).await }).await
    }

    /// A partition's leader and leader epoch, without waiting for one.
    pub async fn leader_now(
        &self,
        partition: &TopicPartition,
    ) -> Result<(BrokerId, LeaderEpoch), ClientError> {
        let topic = self.topic(partition.topic.as_str(), false).await?;
        let found = topic.partition(partition.partition);
        let latest = self.latest();
        // Ignore a cached leader that has since left the cluster.
        let is_there = |leader: &BrokerId| latest.brokers.contains_key(leader);
        if let Some((leader, found)) = found.and_then(|p| Some((p.leader.filter(is_there)?, p))) {
            return Ok((leader, found.leader_epoch));
        }
        self.forget_topic(partition.topic.as_str());
        let code = ErrorCode::UnknownTopicOrPartition;
        Err(match found {
            Some(found) => self.leaderless_error(&topic.name, found),
            None => BrokerError { code, about: partition.to_string(), message: None }.into(),
        })
    }

    /// The error for a partition of `topic` that has no leader.
    pub(crate) fn leaderless_error(&self, topic: &str, partition: &PartitionMetadata) -> ClientError {
        let name = format!("{topic}-{}", partition.partition);
        let latest = self.latest();
        let are_all_offline = partition.replicas.iter().all(|replica| partition.offline.contains(replica));
        // Replicas on a broker that is down are also listed as offline.
        match partition.offline.iter().find(|broker| latest.brokers.contains_key(broker)) {
            Some(&broker) if are_all_offline => {
                let is_permanent = matches!(self.inner.bootstrap, Bootstrap::Dial(_));
                ClientError::Offline { partition: name, broker, is_permanent }
            }
            _ => BrokerError { code: ErrorCode::LeaderNotAvailable, about: name, message: None }.into(),
        }
    }

    /// Whether all these partitions exist now, in the topics with the given IDs. An ID of zero matches any.
    pub(crate) async fn has_partitions(&self, partitions: &[(&str, i32, Uuid)]) -> Result<bool, ClientError> {
        let mut names: Vec<&str> = partitions.iter().map(|(name, ..)| *name).collect();
        names.dedup();
        let metadata = self.metadata(Topics::Named { names: &names, create: false }).await?;
        Ok(partitions.iter().all(|&(name, partition, id)| {
            let Some(topic) = metadata.topics.get(name) else { return false };
            topic.partition(partition).is_some() && (id.is_zero() || id == topic.id)
        }))
    }
}

impl TopicMetadata {
    /// The error of a topic that exists, or is being created, and that the broker cannot describe yet.
    pub(crate) fn passing_error(&self) -> Option<ClientError> {
        if !self.error.is_retriable() || self.error.is_unknown_topic() {
            return None;
        }
        Some(BrokerError { code: self.error, about: format!("topic {}", self.name), message: None }.into())
    }
}

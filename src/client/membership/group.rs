//! A handle to a group: its coordinator and its committed offsets.
//!
//! Requests are retried if the coordinator moves or is loading. A successful commit is never resent; one whose response
//! was lost may be, which is harmless.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use klamm_net::outgoing::Connection;
use klamm_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use klamm_protocol::messages::offset_commit_response::OffsetCommitResponse;
use klamm_protocol::messages::offset_fetch_request::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use klamm_protocol::messages::offset_fetch_response::OffsetFetchResponse;
use klamm_protocol::mirror::{is_marked, mark};
use klamm_protocol::{ErrorCode, Request, Str};
use klamm_types::{Boxed, BrokerId, Collect as _, TopicName, TopicPartition, Uuid};

use super::ConsumerGroupMetadata;
use crate::cluster::coordinator::{Coordinator, Kind, leading_code};
use crate::cluster::{Changed, Channel, Cluster};
use crate::error::{BrokerError, ClientError};
use crate::metadata::Topics;
use crate::retry::Retry;

/// The last OffsetCommit and OffsetFetch version that identifies topics by name. Later versions use ids, which prevents
/// committing to a recreated topic.
pub(crate) const NAMES_UP_TO: i16 = 9;
/// The first OffsetFetch version that takes several groups.
pub(crate) const FETCH_SEVERAL_FROM: i16 = 8;
/// The first OffsetFetch versions that support "all partitions" and `require_stable`.
const FETCH_ALL_FROM: i16 = 2;
const FETCH_STABLE_FROM: i16 = 7;
const REBALANCE_WAIT: Duration = Duration::from_secs(5);

/// The commits of a [`Group`] and its clones.
#[derive(Default)]
pub(super) struct Commits {
    /// The partitions with a commit since the last renewal began. It is locked during each commit, so that a renewal
    /// cannot overwrite one with the offset that it has fetched before.
    pub(super) changed: tokio::sync::Mutex<BTreeSet<TopicPartition>>,
    pub(super) last: parking_lot::Mutex<BTreeMap<TopicPartition, LastCommit>>,
    /// See [`Group::store_read_times`].
    pub(super) timed_topics: parking_lot::Mutex<BTreeSet<TopicName>>,
}

/// A commit that the coordinator has acknowledged.
#[derive(Debug, Clone)]
pub struct LastCommit {
    pub committed: Committed,
    /// Zero if unknown.
    pub topic_id: Uuid,
    pub time_ms: i64,
}

/// A committed offset, like Kafka's `OffsetAndMetadata`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Committed {
    /// The next offset to read.
    pub offset: i64,
    /// The leader epoch of the preceding record, or -1.
    pub leader_epoch: i32,
    pub metadata: String,
    /// Whether `klamm mirror` has committed it. Only klamm stores this, and only [`Cluster::committed_in`] asks for it.
    pub is_mirrored: bool,
}

/// A group's committed offsets, with per-partition errors.
pub type CommittedOffsets = BTreeMap<TopicPartition, Result<Committed, ErrorCode>>;

/// A handle to a group. Cheap to clone.
#[derive(Clone)]
pub struct Group {
    pub(crate) coordinator: Coordinator,
    pub(super) retries_forever: bool,
    pub(super) commits: Arc<Commits>,
}

impl Group {
    /// The group need not exist.
    pub fn new(cluster: &Cluster, id: &str) -> Self {
        Self {
            coordinator: Coordinator::new(cluster, Kind::Group, id),
            retries_forever: false,
            commits: Arc::default(),
        }
    }

    /// If set, a member waits indefinitely for an unreachable coordinator, instead of about a minute.
    #[must_use]
    pub fn with_unlimited_retries(self, retries_forever: bool) -> Self {
        Self { retries_forever, ..self }
    }

    pub fn id(&self) -> &str {
        self.coordinator.key()
    }

    pub fn cluster(&self) -> &Cluster {
        self.coordinator.cluster()
    }

    /// A clone whose calls are retried for as long as those of `cluster`, which is a handle to the same cluster.
    #[must_use]
    pub fn through(&self, cluster: Cluster) -> Self {
        Self { coordinator: self.coordinator.through(cluster), ..self.clone() }
    }

    /// The group's coordinator, retrying while there is none.
    pub async fn coordinator(&self) -> Result<BrokerId, ClientError> {
        self.cluster().retrying(|_| self.coordinator.broker()).await
    }

    /// Clears the cached coordinator, because it moved or is unreachable.
    pub(super) fn forget_coordinator(&self) {
        self.coordinator.forget();
    }

    pub(super) async fn connection(&self, channel: Channel) -> Result<(BrokerId, Connection), ClientError> {
        self.coordinator.connection(channel).await
    }

    /// Sends a request to the group's coordinator, with the retries of [`Coordinator::call`].
    pub async fn call<R: Request>(
        &self,
        request: impl Fn(i16) -> R + Sync,
        version_max: i16,
        code: impl Fn(&R::Response) -> i16 + Sync,
    ) -> Result<R::Response, ClientError> {
        self.coordinator.call(request, version_max, code).await
    }

    /// Like [`Self::call`], for a change that is harmless to make twice.
    pub(crate) async fn change<R: Request>(
        &self,
        request: impl Fn(i16) -> R + Sync,
        code: impl Fn(&R::Response) -> i16 + Sync,
    ) -> Result<Changed<R::Response>, ClientError> {
        self.coordinator.attempts(request, i16::MAX, code).await.changed()
    }

    /// The committed offsets of `partitions`, or of all partitions. Partitions without one are omitted. With `stable`,
    /// waits for transactions with pending offset commits to end.
    pub async fn committed(
        &self,
        partitions: Option<&[TopicPartition]>,
        stable: bool,
    ) -> Result<CommittedOffsets, ClientError> {
        let ids = match partitions {
            Some(partitions) => self.topic_ids(partitions.iter()).await?,
            // With topic ids, a response for all partitions would contain no topic names.
            None => TopicIds::default(),
        };
        let found = self.committed_by(partitions, stable, &ids).await?;
        if !found.values().any(|found| matches!(found, Err(ErrorCode::UnknownTopicId))) {
            return Ok(found);
        }
        // A topic was recreated, so its cached id is stale.
        ids.keys().for_each(|name| self.cluster().forget_topic(name));
        self.committed_by(partitions, stable, &TopicIds::default()).await
    }

    fn committed_by<'a>(
        &'a self,
        partitions: Option<&'a [TopicPartition]>,
        stable: bool,
        ids: &'a TopicIds,
    ) -> Boxed<'a, Result<CommittedOffsets, ClientError>> {
        Box::pin(async move {
            let query = OffsetQuery { partitions, stable, ids, requests_marks: false };
            let request = |version| query.request(version, &[self.id().into()]);
            let response = self.call(request, version_max(ids), first_fetch_error).await?;
            BrokerError::check(first_group_error(&response), || self.about(), None)?;
            Ok(committed_of(&response, ids))
        })
    }

    /// The ids of all these topics; empty if any topic is missing or has no id.
    async fn topic_ids(
        &self,
        partitions: impl Iterator<Item = &TopicPartition>,
    ) -> Result<TopicIds, ClientError> {
        let mut ids = TopicIds::new();
        for partition in partitions {
            let name = partition.topic.as_str();
            if ids.contains_key(name) {
                continue;
            }
            match self.cluster().topic(name, false).await {
                Ok(topic) if !topic.id.is_zero() => ids.insert(name.into(), topic.id),
                Err(error) if error.code().is_none() => return Err(error),
                // The coordinator judges the topic by its name.
                _ => return Ok(TopicIds::new()),
            };
        }
        Ok(ids)
    }

    /// Commits `offsets` as the given member or, with the default identity, as an admin client, which an active group
    /// rejects. `topic_ids_read` has the ids of the topics that the offsets belong to, if known; a commit to a
    /// recreated topic fails with UNKNOWN_TOPIC_ID. Returns each partition's error code.
    pub async fn commit(
        &self,
        identity: &ConsumerGroupMetadata,
        offsets: &BTreeMap<TopicPartition, Committed>,
        topic_ids_read: &BTreeMap<TopicName, Uuid>,
    ) -> Result<BTreeMap<TopicPartition, ErrorCode>, ClientError> {
        let offsets = &self.with_read_times(offsets.clone());
        let _turn = self.begin_commit(offsets).await;
        // For an admin client, a rebalance may be the end of the last members.
        let mut retry = Retry::within(self.cluster().options(), REBALANCE_WAIT);
        loop {
            let outcomes = self.send_commit(identity, offsets, topic_ids_read).await?;
            let code = ErrorCode::RebalanceInProgress;
            if identity.is_member() || retry.time_left().is_zero() || !outcomes.values().any(|it| *it == code)
            {
                return Ok(outcomes);
            }
            retry.pause(&BrokerError { code, about: self.about(), message: None }.into()).await;
        }
    }

    pub(super) async fn send_commit(
        &self,
        identity: &ConsumerGroupMetadata,
        offsets: &BTreeMap<TopicPartition, Committed>,
        topic_ids_read: &BTreeMap<TopicName, Uuid>,
    ) -> Result<BTreeMap<TopicPartition, ErrorCode>, ClientError> {
        let known = |partition: &TopicPartition| {
            topic_ids_read.get(&partition.topic).copied().filter(|id| !id.is_zero())
        };
        let ids = match offsets.keys().map(|one| Some((one.topic.as_str().into(), known(one)?))).collect() {
            Some(ids) => ids,
            None => self.topic_ids(offsets.keys()).await?,
        };
        let mut outcomes = BTreeMap::new();
        if offsets.keys().any(|partition| known(partition).is_some()) && !self.commits_by_id().await? {
            // A commit by name would apply to a recreated topic, so compare the ids here.
            let names: BTreeSet<&str> =
                offsets.keys().map(|partition| partition.topic.as_str()).collect_set();
            let names: Vec<&str> = names.into_iter().collect();
            let metadata = self.cluster().metadata(Topics::Named { names: &names, create: false }).await?;
            let is_another = |partition: &&TopicPartition| {
                let now = metadata.topics.get(partition.topic.as_str()).map(|topic| topic.id);
                now.filter(|id| !id.is_zero()).zip(known(partition)).is_some_and(|(now, then)| now != then)
            };
            let others = offsets.keys().filter(is_another).cloned();
            outcomes.extend(others.map(|partition| (partition, ErrorCode::UnknownTopicId)));
        }
        if outcomes.len() == offsets.len() {
            return Ok(outcomes);
        }
        let remaining = offsets.iter().filter(|(partition, _)| !outcomes.contains_key(*partition));
        let request = OffsetCommitRequest {
            group_id: self.id().into(),
            generation_id_or_member_epoch: identity.generation_or_epoch,
            member_id: identity.member_id.clone(),
            group_instance_id: identity.instance_id.clone(),
            topics: commit_topics(remaining, &ids),
            ..Default::default()
        };
        let code = |response: &OffsetCommitResponse| {
            leading_code(response.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code))
        };
        let mut named = Vec::new();
        for topic in &request.topics {
            named
                .extend(topic.partitions.iter().map(|it| (&*topic.name, it.partition_index, topic.topic_id)));
        }
        let response =
            self.coordinator.call_about(&named, |_| request.clone(), version_max(&ids), code).await?;
        for topic in &response.topics {
            let Ok(name) = TopicName::new(name_of(&topic.name, topic.topic_id, &ids)) else { continue };
            for partition in &topic.partitions {
                let code = ErrorCode::from_wire(partition.error_code);
                if code == ErrorCode::UnknownTopicId {
                    self.cluster().forget_topic(name.as_str());
                }
                let partition = TopicPartition::new(name.clone(), partition.partition_index);
                if code == ErrorCode::None
                    && let Some(committed) = offsets.get(&partition)
                {
                    self.remember(&partition, committed, topic_ids_read);
                }
                outcomes.insert(partition, code);
            }
        }
        Ok(outcomes)
    }

    /// Whether the coordinator's OffsetCommit supports topic ids.
    async fn commits_by_id(&self) -> Result<bool, ClientError> {
        let (_, connection) = self.coordinator.await_connection().await?;
        Ok(connection.version_of::<OffsetCommitRequest>(i16::MAX)? > NAMES_UP_TO)
    }

    /// Before Kafka 2.5, OffsetFetch does not reveal a pending transactional commit.
    pub(super) async fn fetches_stable_offsets(&self) -> Result<bool, ClientError> {
        let (_, connection) = self.coordinator.await_connection().await?;
        Ok(connection.version_of::<OffsetFetchRequest>(i16::MAX)? >= FETCH_STABLE_FROM)
    }

    pub(crate) fn about(&self) -> String {
        self.coordinator.about()
    }
}

/// Topic ids by name.
type TopicIds = BTreeMap<Box<str>, Uuid>;

/// What an OffsetFetch request asks of each group.
pub(crate) struct OffsetQuery<'a> {
    /// `None` selects all.
    pub(crate) partitions: Option<&'a [TopicPartition]>,
    pub(crate) stable: bool,
    pub(crate) ids: &'a TopicIds,
    /// See [`Committed::is_mirrored`].
    pub(crate) requests_marks: bool,
}

impl OffsetQuery<'_> {
    /// Before [`FETCH_SEVERAL_FROM`], it has only the first of `groups`.
    pub(crate) fn request(&self, version: i16, groups: &[Str]) -> OffsetFetchRequest {
        let topics = self.partitions.map(by_topic);
        let require_stable = self.stable && version >= FETCH_STABLE_FROM;
        if version < FETCH_SEVERAL_FROM {
            let topic = |(name, partition_indexes)| OffsetFetchRequestTopic {
                name,
                partition_indexes,
                ..Default::default()
            };
            let topics = topics.map(|topics| topics.into_iter().map(topic).collect());
            return OffsetFetchRequest {
                group_id: groups.first().cloned().unwrap_or_default(),
                topics: topics.or((version < FETCH_ALL_FROM).then(Vec::new)),
                require_stable,
                ..Default::default()
            };
        }
        let topic = |(name, partition_indexes): (Str, _)| OffsetFetchRequestTopics {
            topic_id: self.ids.get(&*name).copied().unwrap_or_default(),
            name,
            partition_indexes,
            ..Default::default()
        };
        let topics: Option<Vec<_>> = topics.map(|topics| topics.into_iter().map(topic).collect());
        let group = |name: &Str| OffsetFetchRequestGroup {
            group_id: name.clone(),
            topics: topics.clone(),
            unknown_tags: mark(self.requests_marks),
            ..Default::default()
        };
        OffsetFetchRequest {
            groups: groups.iter().map(group).collect(),
            require_stable,
            ..Default::default()
        }
    }
}

fn commit_topics<'a>(
    offsets: impl Iterator<Item = (&'a TopicPartition, &'a Committed)>,
    ids: &TopicIds,
) -> Vec<OffsetCommitRequestTopic> {
    let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
    for (partition, committed) in offsets {
        topics.entry(partition.topic.as_str()).or_default().push(OffsetCommitRequestPartition {
            partition_index: partition.partition,
            committed_offset: committed.offset,
            committed_leader_epoch: committed.leader_epoch,
            committed_metadata: Some(committed.metadata.as_str().into()),
            unknown_tags: mark(committed.is_mirrored),
        });
    }
    let topics = topics.into_iter().map(|(name, partitions)| OffsetCommitRequestTopic {
        name: name.into(),
        topic_id: ids.get(name).copied().unwrap_or_default(),
        partitions,
        ..Default::default()
    });
    topics.collect()
}

fn version_max(ids: &TopicIds) -> i16 {
    if ids.is_empty() { NAMES_UP_TO } else { i16::MAX }
}

/// A topic's name, looked up by id if the response has none.
fn name_of<'a>(name: &'a str, id: Uuid, ids: &'a TopicIds) -> &'a str {
    let by_id = || ids.iter().find(|(_, known)| **known == id).map_or("", |(name, _)| name);
    if name.is_empty() { by_id() } else { name }
}

fn by_topic(partitions: &[TopicPartition]) -> BTreeMap<Str, Vec<i32>> {
    let mut topics: BTreeMap<Str, Vec<i32>> = BTreeMap::new();
    for partition in partitions {
        topics.entry(partition.topic.as_str().into()).or_default().push(partition.partition);
    }
    topics
}

fn first_group_error(response: &OffsetFetchResponse) -> i16 {
    response.groups.first().map_or(response.error_code, |group| group.error_code)
}

/// The group's error code, or else a partition's: old versions report a loading coordinator there.
fn first_fetch_error(response: &OffsetFetchResponse) -> i16 {
    let flat = response.topics.iter().flat_map(|topic| &topic.partitions).map(|p| p.error_code);
    let groups = response.groups.iter().flat_map(|group| &group.topics);
    let nested = groups.flat_map(|topic| &topic.partitions).map(|p| p.error_code);
    leading_code(std::iter::once(first_group_error(response)).chain(flat).chain(nested))
}

pub(crate) fn committed_of(response: &OffsetFetchResponse, ids: &TopicIds) -> CommittedOffsets {
    let flat = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|found| {
            let committed = Committed {
                offset: found.committed_offset,
                leader_epoch: found.committed_leader_epoch,
                metadata: found.metadata.as_deref().unwrap_or_default().to_owned(),
                is_mirrored: false,
            };
            (&*topic.name, found.partition_index, committed, found.error_code)
        })
    });
    let nested = response.groups.iter().flat_map(|group| &group.topics).flat_map(|topic| {
        topic.partitions.iter().map(|found| {
            let committed = Committed {
                offset: found.committed_offset,
                leader_epoch: found.committed_leader_epoch,
                metadata: found.metadata.as_deref().unwrap_or_default().to_owned(),
                is_mirrored: is_marked(&found.unknown_tags),
            };
            (name_of(&topic.name, topic.topic_id, ids), found.partition_index, committed, found.error_code)
        })
    });
    let found = flat.chain(nested).filter_map(|(name, partition, committed, code)| {
        let partition = TopicPartition::new(TopicName::new(name).ok()?, partition);
        match ErrorCode::from_wire(code) {
            ErrorCode::None if committed.offset < 0 => None,
            ErrorCode::None => Some((partition, Ok(committed))),
            code => Some((partition, Err(code))),
        }
    });
    found.collect_map()
}

//! Copies of topics in a klamm cluster: their state, verbatim writes, and promotion.
//!
//! Every call can be repeated after a crash. Each retries for up to [`crate::ClientOptions::api_timeout`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use klamm_net::frames::SLOWEST_BYTES_PER_SECOND;
use klamm_protocol::messages::alter_mirror_topic_request::{
    AlterMirrorPartition, AlterMirrorTopicRequest, MirrorTopicConfig,
};
use klamm_protocol::messages::describe_mirror_topics_request::DescribeMirrorTopicsRequest;
use klamm_protocol::messages::describe_mirror_topics_response::{
    DescribeMirrorTopicsResponse, DescribedMirrorPartition, DescribedMirrorTopic,
};
use klamm_protocol::messages::write_mirror_records_request::{
    MirrorPartitionData, WriteMirrorRecordsRequest,
};
use klamm_protocol::messages::write_mirror_records_response::MirrorPartitionResult;
use klamm_protocol::mirror::MirrorAction;
pub use klamm_protocol::mirror::MirrorState;
use klamm_protocol::{ApiKey, ErrorCode, Records};
use klamm_record::batches;
use klamm_types::{BrokerId, LeaderEpoch, Offset, ProducerId, TopicName, TopicPartition, Uuid};

use crate::cluster::{Channel, Cluster};
use crate::error::{BrokerError, ClientError};

/// The topic that a copy was made from.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MirrorSource {
    pub cluster_id: String,
    pub topic: String,
    /// Zero if the source has no topic IDs.
    pub topic_id: Uuid,
    pub restore: RestorePoint,
}

/// What a restore had chosen of a backup when it began to write a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RestorePoint {
    pub run: Option<u64>,
    pub until_ms: Option<i64>,
    /// Zero if the directory is not a backup, or an older klamm has restored it.
    pub directory_id: Uuid,
}

#[derive(Debug, Clone)]
pub struct NewMirrorTopic {
    pub name: TopicName,
    /// `None` draws a new ID.
    pub id: Option<Uuid>,
    /// [`MirrorState::Mirror`] or [`MirrorState::Restore`].
    pub state: MirrorState,
    pub source: MirrorSource,
    pub partitions: i32,
    /// `None` for the cluster's default.
    pub replication_factor: Option<i16>,
    pub configs: BTreeMap<String, String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorTopic {
    pub name: String,
    pub id: Uuid,
    pub state: MirrorState,
    /// Empty for an ordinary topic.
    pub source: MirrorSource,
    /// Indexed by partition.
    pub partitions: Vec<MirrorPartition>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorPartition {
    pub leader_epoch: LeaderEpoch,
    /// Oldest first. Empty for a partition that was added after the last promotion.
    pub promotions: Vec<Promotion>,
}

/// Where a partition stopped being a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Promotion {
    pub source_cluster_id: String,
    /// The end of the copied records, where the source's log is cut when it fails back. Abort markers may follow.
    pub offset: Offset,
    /// The epoch of the last copied batch, or -1.
    pub mirrored_epoch: LeaderEpoch,
    /// The first epoch that is not the source's.
    pub leader_epoch: LeaderEpoch,
}

/// A write to one partition.
#[derive(Debug, Clone)]
pub struct MirrorWrite {
    pub partition: TopicPartition,
    pub topic_id: Uuid,
    /// The log end offset that the caller expects. The first batch may begin later, if the source has nothing in
    /// between. `None` appends nothing.
    pub from: Option<Offset>,
    /// Whole batches, as the source stores them.
    pub batches: Bytes,
    /// The source's log start offset, which the log follows. If it is beyond the log end, the log is emptied and
    /// restarts there. Needs `from`.
    pub log_start_offset: Option<Offset>,
}

impl MirrorWrite {
    /// A write that changes nothing, and only returns the state of the log.
    pub fn nothing(partition: TopicPartition, topic_id: Uuid) -> Self {
        Self { partition, topic_id, from: None, batches: Bytes::new(), log_start_offset: None }
    }

    /// Drops the batches below `end`, if one of them ends there: an earlier attempt or another copier wrote them.
    fn continue_at(&mut self, end: Offset) -> bool {
        let mut written = 0;
        let found = batches(&self.batches).map_while(Result::ok).any(|batch| {
            written += batch.bytes.len();
            batch.header.next_offset() == end
        });
        let is_restarted = self.batches.is_empty() && self.log_start_offset == Some(end);
        if found {
            self.batches = self.batches.slice(written..);
        } else if !is_restarted {
            return false;
        }
        self.from.replace(end) != Some(end)
    }

    fn to_data(&self, min_leader_epoch: LeaderEpoch) -> MirrorPartitionData {
        MirrorPartitionData {
            topic_id: self.topic_id,
            index: self.partition.partition,
            min_leader_epoch: min_leader_epoch.0,
            from_offset: self.from.map_or(-1, |offset| offset.0),
            log_start_offset: self.log_start_offset.map_or(-1, |offset| offset.0),
            records: Some(Records::Inline(self.batches.clone())),
            ..Default::default()
        }
    }
}

/// A partition's log after a write. All in-sync replicas have all of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorLog {
    pub start: Offset,
    pub end: Offset,
    /// The epoch of the last copied batch, or -1.
    pub last_epoch: LeaderEpoch,
    pub open_transactions: Vec<MirrorTransaction>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorTransaction {
    pub partition: i32,
    pub producer_id: ProducerId,
    pub first_offset: Offset,
}

/// The result of a promotion.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Promoted {
    pub topic: MirrorTopic,
    /// The transactions that the promotion aborted, also in an earlier attempt.
    pub aborted: Vec<MirrorTransaction>,
}

/// The mirror APIs of a cluster.
#[derive(Clone)]
pub struct Mirrors {
    cluster: Cluster,
}

/// A write, and the lowest leader epoch in which it may be served.
type Fenced = (MirrorWrite, LeaderEpoch);
type Outcome = Result<MirrorPartitionResult, ClientError>;

impl Mirrors {
    pub fn new(cluster: Cluster) -> Self {
        Self { cluster }
    }

    /// Why the cluster cannot take verbatim writes; `None` if it can. Changes nothing.
    pub async fn unsupported_reason(&self) -> Result<Option<String>, ClientError> {
        if self.cluster.lacks(ApiKey::WriteMirrorRecords).await? {
            return Ok(Some("the broker is not klamm".to_owned()));
        }
        match self.described(Some(&[])).await {
            Ok(response) => Ok(response.unsupported_reason.map(|why| why.to_string())),
            Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => {
                Ok(Some("the active controller runs Apache Kafka".to_owned()))
            }
            Err(error) => Err(error),
        }
    }

    /// Creates a copy and returns its ID. If the same copy exists, only missing partitions are added, and the configs
    /// are ignored. Any other topic of that name fails with TOPIC_ALREADY_EXISTS.
    pub async fn create(&self, topic: &NewMirrorTopic, validate_only: bool) -> Result<Uuid, ClientError> {
        let config = |(name, value): (&String, &String)| MirrorTopicConfig {
            name: name.as_str().into(),
            value: value.as_str().into(),
            ..Default::default()
        };
        let request = request(MirrorAction::Create, topic.name.as_str(), topic.id.unwrap_or_default());
        self.alter(AlterMirrorTopicRequest {
            validate_only,
            num_partitions: topic.partitions,
            replication_factor: topic.replication_factor.unwrap_or(-1),
            configs: topic.configs.iter().map(config).collect(),
            ..with_source(request, topic.state, &topic.source)
        })
        .await
    }

    /// Puts an ordinary or promoted topic into mirror or restore state. Its records stay: once producers are refused,
    /// the caller reads what differs from the source, and cuts it.
    pub async fn demote(
        &self,
        name: &str,
        id: Uuid,
        state: MirrorState,
        source: &MirrorSource,
    ) -> Result<(), ClientError> {
        self.alter(with_source(request(MirrorAction::Demote, name, id), state, source)).await?;
        self.until_applied(name, id, None).await
    }

    /// Describes those of the named topics that exist, in any state; or with `None`, all that are or were copies.
    pub async fn describe(&self, names: Option<&[&str]>) -> Result<Vec<MirrorTopic>, ClientError> {
        let topics = self.described(names).await?.topics;
        let exists =
            |topic: &DescribedMirrorTopic| topic.error_code != ErrorCode::UnknownTopicOrPartition.code();
        topics.into_iter().filter(exists).map(topic_of).collect()
    }

    /// Appends to each partition at most once, with acks=all, and returns the results in the same order. Leader epochs
    /// are raised as the batches require.
    ///
    /// A partition fails with OFFSET_OUT_OF_RANGE if its log ends neither at [`MirrorWrite::from`] nor at the end of one
    /// of the batches. The caller then asks for the end with [`MirrorWrite::nothing`], and reads the source from there.
    pub async fn write(&self, writes: Vec<MirrorWrite>) -> Vec<Result<MirrorLog, ClientError>> {
        let indexes: Vec<i32> = writes.iter().map(|write| write.partition.partition).collect();
        let log_of = |partition: i32, result: MirrorPartitionResult| MirrorLog {
            start: Offset(result.log_start_offset),
            end: Offset(result.log_end_offset),
            last_epoch: LeaderEpoch(result.mirrored_epoch),
            open_transactions: (result.open_transactions.iter())
                .map(|open| transaction(partition, open.producer_id, open.first_offset))
                .collect(),
        };
        let writes = writes.into_iter().map(|write| (write, LeaderEpoch::UNKNOWN)).collect();
        let outcomes = self.write_all(writes, false).await.into_iter().zip(indexes);
        outcomes.map(|(outcome, index)| outcome.map(|result| log_of(index, result))).collect()
    }

    /// Raises the leader epochs of partitions to at least these. Call it before committing a group's offsets with the
    /// source's epochs: a consumer waits until the partition has reached the epoch of its commit.
    pub async fn raise_epochs(
        &self,
        name: &str,
        id: Uuid,
        epochs: &BTreeMap<i32, LeaderEpoch>,
    ) -> Result<(), ClientError> {
        let partition = |(index, epoch): (&i32, &LeaderEpoch)| AlterMirrorPartition {
            index: *index,
            mirrored_epoch: epoch.0,
            ..Default::default()
        };
        let partitions = epochs.iter().map(partition).collect();
        self.alter(AlterMirrorTopicRequest { partitions, ..request(MirrorAction::Raise, name, id) })
            .await
            .map(drop)
    }

    /// Removes the batch that contains `offset`, and all later ones, from every replica. A replica that is down does so
    /// when it starts.
    pub async fn cut(&self, partition: &TopicPartition, id: Uuid, offset: Offset) -> Result<(), ClientError> {
        let name = partition.topic.as_str();
        let index = partition.partition;
        let attempt = |cluster| async move {
            let once = Self::new(cluster);
            let topic = once.describe_one(name, id).await?;
            let known = usize::try_from(index).ok().and_then(|index| topic.partitions.get(index));
            let current_leader_epoch = known.map_or(-1, |known| known.leader_epoch.0);
            let cut =
                AlterMirrorPartition { index, current_leader_epoch, offset: offset.0, ..Default::default() };
            let request = request(MirrorAction::Cut, name, id);
            once.alter(AlterMirrorTopicRequest { partitions: vec![cut], ..request }).await
        };
        self.cluster.retrying(attempt).await?;
        self.until_applied(name, id, Some(index)).await
    }

    /// Makes a copy an ordinary topic: ends verbatim writes, aborts open transactions, raises the leader epochs, and
    /// forgets the source's producers. Every partition needs a leader. Repeating it completes an interrupted promotion.
    pub async fn promote(&self, name: &TopicName, id: Uuid) -> Result<Promoted, ClientError> {
        self.alter(request(MirrorAction::Stop, name.as_str(), id)).await?;
        self.cluster
            .retrying(|cluster| async move { Self::new(cluster).finish_promotion(name, id).await })
            .await?;
        // Producers do not retry, so every leader must know before they are started.
        let topic = self.describe_one(name.as_str(), id).await?;
        let mut aborted = Vec::new();
        for (index, result) in self.call_leaders(name, &topic, |_, it| !it.promotions.is_empty()).await? {
            let ended = result.aborted_transactions.iter();
            aborted.extend(ended.map(|ended| transaction(index, ended.producer_id, ended.first_offset)));
        }
        Ok(Promoted { topic, aborted })
    }

    /// Fails with FENCED_LEADER_EPOCH if a leader changes in between.
    async fn finish_promotion(&self, name: &TopicName, id: Uuid) -> Result<(), ClientError> {
        let topic = self.describe_one(name.as_str(), id).await?;
        let mut request = request(MirrorAction::Promote, name.as_str(), id);
        for (index, result) in
            self.call_leaders(name, &topic, |_, _| topic.state == MirrorState::Stopping).await?
        {
            request.highest_producer_id = request.highest_producer_id.max(result.highest_producer_id);
            request.partitions.push(AlterMirrorPartition {
                index,
                current_leader_epoch: result.leader_epoch,
                mirrored_epoch: result.mirrored_epoch,
                offset: result.mirrored_end_offset,
                end_offset: result.log_end_offset,
                ..Default::default()
            });
        }
        self.alter(request).await.map(drop)
    }

    /// Waits until the leaders of the chosen partitions have applied `topic`, and returns their results. If the topic is
    /// no longer being copied, they abort its open transactions.
    async fn call_leaders(
        &self,
        name: &TopicName,
        topic: &MirrorTopic,
        is_chosen: impl Fn(i32, &MirrorPartition) -> bool,
    ) -> Result<Vec<(i32, MirrorPartitionResult)>, ClientError> {
        let chosen =
            || (0..).zip(&topic.partitions).filter(|(index, partition)| is_chosen(*index, partition));
        let write = |index| MirrorWrite::nothing(TopicPartition::new(name.clone(), index), topic.id);
        let writes = chosen().map(|(index, partition)| (write(index), partition.leader_epoch)).collect();
        let outcomes = self.write_all(writes, !topic.state.is_copying()).await;
        chosen().zip(outcomes).map(|((index, _), outcome)| Ok((index, outcome?))).collect()
    }

    /// Waits until the leader of one partition, or those of all, have applied the last change to a copy.
    async fn until_applied(&self, name: &str, id: Uuid, only: Option<i32>) -> Result<(), ClientError> {
        let topic = self.describe_one(name, id).await?;
        // The topic exists, so its name is valid.
        let Ok(name) = TopicName::new(name) else { return Ok(()) };
        let is_chosen = |index, _: &_| topic.state.is_copying() && only.is_none_or(|only| only == index);
        self.call_leaders(&name, &topic, is_chosen).await.map(drop)
    }

    async fn describe_one(&self, name: &str, id: Uuid) -> Result<MirrorTopic, ClientError> {
        let found = self.describe(Some(&[name])).await?.into_iter().find(|topic| topic.id == id);
        let about = format!("topic {name} with ID {id}");
        Ok(found.ok_or(BrokerError { code: ErrorCode::UnknownTopicOrPartition, about, message: None })?)
    }

    async fn described(&self, names: Option<&[&str]>) -> Result<DescribeMirrorTopicsResponse, ClientError> {
        let names = names.map(|names| names.iter().map(|name| (*name).into()).collect());
        let request = DescribeMirrorTopicsRequest { names, ..Default::default() };
        let response = self.cluster.controller(&request).await?;
        BrokerError::check(response.error_code, String::new, response.error_message.as_deref())?;
        Ok(response)
    }

    async fn alter(&self, request: AlterMirrorTopicRequest) -> Result<Uuid, ClientError> {
        let response = self.cluster.controller(&request).await?;
        self.cluster.forget_topic(&request.name);
        let about = || format!("topic {}", request.name.as_str());
        BrokerError::check(response.error_code, about, response.error_message.as_deref())?;
        Ok(response.topic_id)
    }

    /// Repeats the writes that may still succeed.
    async fn write_all(&self, mut writes: Vec<Fenced>, aborts: bool) -> Vec<Outcome> {
        let mut retry = self.cluster.retry();
        let mut outcomes = BTreeMap::new();
        let mut open: Vec<usize> = (0..writes.len()).collect();
        while !open.is_empty() {
            let mut stale = BTreeSet::new();
            let mut retried = None;
            for (at, result) in self.write_once(&writes, &std::mem::take(&mut open), aborts).await {
                let (write, _) = &mut writes[at];
                let end = result.as_ref().map_or(Offset::UNKNOWN, |result| Offset(result.log_end_offset));
                match result.and_then(|result| checked(result, &write.partition)) {
                    Err(error)
                        if error.code() == Some(ErrorCode::OffsetOutOfRange) && write.continue_at(end) =>
                    {
                        open.push(at);
                    }
                    Err(error) if may_pass(&error) && retry.allows(&error) => {
                        stale.insert(write.partition.topic.clone());
                        retried = Some(error);
                        open.push(at);
                    }
                    outcome => drop(outcomes.insert(at, outcome)),
                }
            }
            if let Some(error) = retried {
                stale.iter().for_each(|topic| self.cluster.forget_topic(topic.as_str()));
                retry.pause(&error).await;
            }
        }
        outcomes.into_values().collect()
    }

    /// Sends one request to each leader, and then waits for all of them.
    async fn write_once(&self, writes: &[Fenced], open: &[usize], aborts: bool) -> Vec<(usize, Outcome)> {
        let mut outcomes = Vec::with_capacity(open.len());
        let mut by_leader: BTreeMap<BrokerId, Vec<usize>> = BTreeMap::new();
        for &at in open {
            match self.cluster.once().leader_now(&writes[at].0.partition).await {
                Ok((leader, _)) => by_leader.entry(leader).or_default().push(at),
                Err(error) => outcomes.push((at, Err(error))),
            }
        }
        let timeout = self.cluster.options().request_timeout;
        // The requests may share a slow link, and nothing is received while they are sent.
        let bytes: usize = open.iter().map(|at| writes[*at].0.batches.len()).sum();
        let sending = Duration::from_secs(bytes as u64 / SLOWEST_BYTES_PER_SECOND);
        let allowed = (timeout + sending).min(self.cluster.options().transfer_timeout);
        let mut sent = Vec::with_capacity(by_leader.len());
        for (leader, positions) in by_leader {
            let request = WriteMirrorRecordsRequest {
                // The broker's error is more specific than a timeout here.
                timeout_ms: i32::try_from(timeout.as_millis() / 2).unwrap_or(i32::MAX),
                abort_transactions: aborts,
                partitions: positions.iter().map(|at| writes[*at].0.to_data(writes[*at].1)).collect(),
                ..Default::default()
            };
            let pending = self.cluster.connection(leader, Channel::Produce).await.and_then(|connection| {
                let version = connection.version_of::<WriteMirrorRecordsRequest>(i16::MAX)?;
                Ok((connection.start(&request, version, allowed)?, connection))
            });
            let pending = pending.map_err(ClientError::of_role);
            sent.push((positions, pending));
        }
        for (positions, pending) in sent {
            let response = async {
                let (pending, connection) = pending?;
                let api = ApiKey::WriteMirrorRecords;
                Ok::<_, ClientError>(
                    self.cluster.reporting_silence(&connection, api, sending, pending.response()).await?,
                )
            };
            let response = response.await;
            let mut results = response.map(|response| response.partitions.into_iter());
            let missing = || MirrorPartitionResult {
                error_code: ErrorCode::UnknownServerError.code(),
                ..Default::default()
            };
            for at in positions {
                let result = results.as_mut().map(|results| results.next().unwrap_or_else(missing));
                outcomes.push((at, result.map_err(|error| error.clone())));
            }
        }
        outcomes
    }
}

/// Corrupt batches stay corrupt, and the caller decides whether to wait for space.
fn may_pass(error: &ClientError) -> bool {
    error.code() != Some(ErrorCode::CorruptMessage) && !error.is_disk_full()
}

fn checked(result: MirrorPartitionResult, partition: &TopicPartition) -> Outcome {
    BrokerError::check(result.error_code, || partition.to_string(), result.error_message.as_deref())?;
    Ok(result)
}

fn transaction(partition: i32, producer_id: i64, first_offset: i64) -> MirrorTransaction {
    MirrorTransaction { partition, producer_id: ProducerId(producer_id), first_offset: Offset(first_offset) }
}

fn request(action: MirrorAction, name: &str, topic_id: Uuid) -> AlterMirrorTopicRequest {
    AlterMirrorTopicRequest { action: action as i8, name: name.into(), topic_id, ..Default::default() }
}

fn with_source(
    request: AlterMirrorTopicRequest,
    state: MirrorState,
    source: &MirrorSource,
) -> AlterMirrorTopicRequest {
    AlterMirrorTopicRequest {
        state: state as i8,
        source_cluster_id: source.cluster_id.as_str().into(),
        source_topic: source.topic.as_str().into(),
        source_topic_id: source.topic_id,
        restored_run: source.restore.run.and_then(|run| i64::try_from(run).ok()).unwrap_or(-1),
        restored_directory_id: source.restore.directory_id,
        restored_until_ms: source.restore.until_ms.unwrap_or(-1),
        ..request
    }
}

fn topic_of(topic: DescribedMirrorTopic) -> Result<MirrorTopic, ClientError> {
    let about = || format!("topic {}", topic.name.as_str());
    BrokerError::check(topic.error_code, about, None)?;
    let state = MirrorState::from_id(topic.state).ok_or_else(|| BrokerError {
        code: ErrorCode::UnsupportedVersion,
        about: about(),
        message: Some(format!("its mirror state {} needs a newer klamm", topic.state)),
    })?;
    let partition_of = |partition: DescribedMirrorPartition| MirrorPartition {
        leader_epoch: LeaderEpoch(partition.leader_epoch),
        promotions: (partition.promotions.iter())
            .map(|promotion| Promotion {
                source_cluster_id: promotion.source_cluster_id.to_string(),
                offset: Offset(promotion.offset),
                mirrored_epoch: LeaderEpoch(promotion.mirrored_epoch),
                leader_epoch: LeaderEpoch(promotion.leader_epoch),
            })
            .collect(),
    };
    Ok(MirrorTopic {
        name: topic.name.to_string(),
        id: topic.topic_id,
        state,
        source: MirrorSource {
            cluster_id: topic.source_cluster_id.to_string(),
            topic: topic.source_topic.to_string(),
            topic_id: topic.source_topic_id,
            restore: RestorePoint {
                run: u64::try_from(topic.restored_run).ok(),
                directory_id: topic.restored_directory_id,
                until_ms: Some(topic.restored_until_ms).filter(|ms| *ms >= 0),
            },
        },
        partitions: topic.partitions.into_iter().map(partition_of).collect(),
    })
}

//! Reads and writes the topic that has the positions. They are written in the transaction of the lines that they follow.

use std::collections::{BTreeSet, HashMap};
use std::path::PathBuf;

use anyhow::{Context as _, anyhow};
use klamm_cli_base::configs::required::has_topic;
use klamm_client::admin::{ConfigResource, EARLIEST, LATEST};
use klamm_client::shipping::{self, History};
use klamm_client::{
    Assignment, Cluster, ConsumeError, Consumer, ConsumerOptions, IsolationLevel, NewRecord, Producer,
    ProducerOptions,
};
use klamm_protocol::ErrorCode;
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{TopicName, TopicPartition, Uuid, random, suggest};

use super::Shipping;
use super::position::{Position, Stamp};
use super::records::{self, Key, Subject, Value};
use crate::member::offsets;
use crate::write::error::SendError;
use crate::write::sender::UNTAGGED;

pub(super) struct PositionsTopic<'a> {
    cluster: &'a Cluster,
    shipping: &'a Shipping,
    partition: TopicPartition,
    writer: String,
    /// The offset up to which the topic has been read.
    read_to: Option<i64>,
    /// What other processes have written since the positions were loaded: this shipper's FILEs, and any files by inode.
    contested_roots: BTreeSet<PathBuf>,
    contested_files: HashMap<u64, Stamp>,
}

pub(super) fn partition() -> anyhow::Result<TopicPartition> {
    Ok(TopicPartition::new(TopicName::new(POSITIONS_TOPIC)?, 0))
}

impl<'a> PositionsTopic<'a> {
    /// Creates the topic if it is missing.
    pub(super) async fn open(cluster: &'a Cluster, shipping: &'a Shipping) -> Result<Self, SendError> {
        let resource = format!("topic:{POSITIONS_TOPIC}");
        let denied = |error, right| SendError::of_request(error, cluster.options(), right, &resource);
        if !has_topic(cluster, POSITIONS_TOPIC).await.map_err(|error| denied(error, "read"))? {
            cluster.require_transactions().await.map_err(|error| denied(error, "create"))?;
            shipping::create_topic(cluster).await.map_err(|error| denied(error, "create"))?;
        }
        // The permissions to read and write do not imply DESCRIBE_CONFIGS.
        let settings = cluster.configs_of(None, ConfigResource::topic(POSITIONS_TOPIC)).await;
        if let Some(settings) = cluster.or_warn("the settings of the positions", settings)
            && settings.cleanup_policy().is_some_and(|policy| policy.delete || !policy.compact)
        {
            return Err(SendError::Permanent(anyhow!(
                "retention would delete the positions in topic {POSITIONS_TOPIC}; run {}",
                suggest!("configs set {} cleanup.policy=compact --execute", resource)
            )));
        }
        Ok(Self {
            cluster,
            shipping,
            partition: partition()?,
            writer: random::id().to_string(),
            read_to: None,
            contested_roots: BTreeSet::new(),
            contested_files: HashMap::new(),
        })
    }

    /// The warning for positions that one broker's failure would take from a topic that survives it.
    pub(super) async fn replica_warning(&self) -> Option<String> {
        let replicas = async |topic: &str| {
            let topic = self.cluster.topic(topic, false).await.ok()?;
            topic.partitions.iter().map(|partition| partition.replicas.len()).min()
        };
        let of_lines = replicas(&self.shipping.topic).await.filter(|count| *count > 1)?;
        (replicas(POSITIONS_TOPIC).await? == 1).then(|| {
            format!(
                "topic {POSITIONS_TOPIC} has only one replica, so a single failure stops the shipper or \
                 loses its positions; {} adds replicas",
                suggest!("reassign plan {} --replication-factor {}", POSITIONS_TOPIC, of_lines)
                    .piped_into(suggest!("reassign run -"))
            )
        })
    }

    /// Writes the record of a transactional id, outside any transaction.
    pub(super) async fn register(&self, id: &str) -> Result<(), SendError> {
        let started = Producer::start(self.cluster.clone(), ProducerOptions::default());
        let (mut producer, mut deliveries) = started.map_err(anyhow::Error::from)?;
        self.append(&mut producer, Subject::Shipper(id.to_owned()), Some(Value::default())).await?;
        producer.flush().await;
        let Err(error) = deliveries.recv().await.context("the producer has stopped")?.outcome else {
            return Ok(());
        };
        let remedy = if error.code() == Some(ErrorCode::PolicyViolation) {
            format!(
                "; if it is a mirror, {} makes it writable, and positions are still copied",
                suggest!("mirror promote {}", POSITIONS_TOPIC)
            )
        } else {
            String::new()
        };
        Err(SendError::Permanent(anyhow!("cannot write to topic {POSITIONS_TOPIC}: {error}{remedy}")))
    }

    /// Reads the committed positions. This waits for the transactions that are open in the topic.
    pub(super) async fn load(&mut self) -> Result<History, SendError> {
        self.read_more(IsolationLevel::ReadCommitted).await
    }

    /// Call it once `changes` are written. Fails if their transaction must not be committed, because another process has written
    /// one of these positions since they were loaded. Of two that do so at once, the later sees the earlier.
    pub(super) async fn check_uncontested(
        &mut self,
        changes: &[(Subject, Option<Value>)],
    ) -> Result<(), SendError> {
        let history = self.read_more(IsolationLevel::ReadUncommitted).await?;
        let own = format!("{{\"writer\":\"{}\"", self.writer);
        let is_foreign = |value: Option<&[u8]>| value.is_some_and(|value| !value.starts_with(own.as_bytes()));
        let foreign = history.versions(&self.shipping.topic).filter(|(_, value)| is_foreign(*value));
        for (key, value) in records::parse(foreign)? {
            let stamps = value.iter().flat_map(Value::positions).map(|position| position.stamp);
            self.contested_files.extend(stamps.map(|stamp| (stamp.inode, stamp)));
            self.contested_roots
                .extend(key.subject.root().filter(|_| key.host == self.shipping.name).map(Into::into));
        }
        let is_shared = |position: &Position| {
            let other = self.contested_files.get(&position.stamp.inode);
            position.stamp.created_ns.is_some()
                && other.is_some_and(|other| other.is_same_file(position.stamp))
        };
        let is_contested = |(subject, value): &(Subject, Option<Value>)| {
            subject.root().is_some_and(|root| self.contested_roots.contains(root))
                || value.iter().flat_map(Value::positions).any(is_shared)
        };
        if changes.iter().any(is_contested) {
            return Err(SendError::Spoiled(
                "another shipper is sending the same files, or their positions were restored".to_owned(),
            ));
        }
        Ok(())
    }

    pub(super) async fn append(
        &self,
        producer: &mut Producer,
        subject: Subject,
        value: Option<Value>,
    ) -> anyhow::Result<()> {
        let key = Key { topic: self.shipping.topic.clone(), host: self.shipping.name.clone(), subject };
        let key = serde_json::to_vec(&key)?;
        let value = value.map(|mut value| {
            value.writer.clone_from(&self.writer);
            serde_json::to_vec(&value)
        });
        let value = value.transpose()?;
        let timestamp_ms = producer.generate_time();
        let record = NewRecord { partition: Some(0), timestamp_ms, key: Some(&key), value: value.as_deref() };
        let topic = producer.open_topic(POSITIONS_TOPIC).await?;
        producer.append(topic, record, &[], UNTAGGED).context("cannot store a position")
    }

    async fn offset(&self, point: i64) -> anyhow::Result<i64> {
        let partitions = std::slice::from_ref(&self.partition);
        let found = offsets::at(self.cluster, partitions, point, IsolationLevel::ReadUncommitted).await?;
        Ok(found.get(&self.partition).copied().unwrap_or(0))
    }

    /// The records that have not been read yet.
    async fn read_more(&mut self, isolation: IsolationLevel) -> Result<History, SendError> {
        let start = match self.read_to {
            Some(read_to) => read_to,
            None => self.offset(EARLIEST).await?,
        };
        let end = self.offset(LATEST).await?;
        if end < start {
            return Err(SendError::Spoiled(format!(
                "topic {POSITIONS_TOPIC} has lost records while it was in use"
            )));
        }
        let partition = self.partition.clone();
        let assignment =
            Assignment { partition, topic_id: Uuid::ZERO, start, start_epoch: None, end: Some(end) };
        let options = ConsumerOptions { isolation, retries_forever: false, ..ConsumerOptions::default() };
        let consumer = Consumer::start(self.cluster, &options, vec![assignment]);
        let mut history = History::default();
        let topic = self.shipping.topic.as_str();
        history.read(consumer, &|it| it == topic).await.map_err(|error| match error {
            ConsumeError::Client(error) => SendError::Client(error),
            error => SendError::Permanent(anyhow!("{}: {error}", self.partition)),
        })?;
        self.read_to = Some(end);
        Ok(history)
    }
}

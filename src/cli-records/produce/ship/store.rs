//! The compacted topic that has the positions. They are written in the transaction of the lines that they follow.
//!
//! Keys and values are JSON. A key has the topic that is shipped to, the host, and one of these:
//!
//! | Field | The record |
//! |---|---|
//! | `file` | Has the positions in that file and its rotated files |
//! | `pattern` | Says that this argument has had its first run |
//! | `shipper` | Is written before that transactional id is first used, so that its absence shows a loss |

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::path::PathBuf;

use anyhow::{Context as _, anyhow, bail};
use klamm_cli_base::configs::required::has_topic;
use klamm_cli_base::denial::explain;
use klamm_client::admin::{ConfigResource, EARLIEST, LATEST, NewTopic};
use klamm_client::{
    Assignment, Cluster, Consumer, ConsumerEvent, ConsumerOptions, IsolationLevel, NewRecord, Producer,
    ProducerOptions, ReadState,
};
use klamm_protocol::ErrorCode;
use klamm_record::BatchError;
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{TopicName, TopicPartition, Uuid, random};
use serde::{Deserialize, Serialize};

use super::position::{Family, Position, Stamp};
use crate::member::offsets;

/// Small segments keep the topic short, and so the start of a run. Only the first setting is required.
const SETTINGS: [(&str, &str); 5] = [
    ("cleanup.policy", "compact"),
    ("segment.bytes", "1048576"),
    ("flush.messages", "1"),
    ("min.compaction.lag.ms", "0"),
    ("delete.retention.ms", "86400000"),
];

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Key {
    topic: String,
    host: String,
    #[serde(flatten)]
    subject: Subject,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Subject {
    File(PathBuf),
    Pattern(String),
    Shipper(String),
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Value {
    /// Tells a shipper's own records from those of others.
    writer: String,
    /// Of a pattern: that of the topic that is shipped to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    topic_id: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    family: Option<Family>,
}

/// The positions for one topic.
#[derive(Debug, Default)]
pub(super) struct Stored {
    /// Those of this host, by their FILE.
    pub(super) families: BTreeMap<PathBuf, Family>,
    /// The patterns that have had their first run, each with the id that the topic had.
    pub(super) patterns: BTreeMap<String, Option<String>>,
    foreign: BTreeMap<Key, Family>,
    shippers: BTreeSet<String>,
}

impl Stored {
    pub(super) fn has_pattern(&self, pattern: &str) -> bool {
        self.patterns.contains_key(pattern)
    }

    pub(super) fn has_shipper(&self, id: &str) -> bool {
        self.shippers.contains(id)
    }

    /// Those of other hosts, which matter on a shared volume and after a container is replaced.
    pub(super) fn foreign_files(&self) -> impl Iterator<Item = &Position> {
        self.foreign.values().flat_map(|family| &family.files)
    }
}

pub(super) struct Store {
    cluster: Cluster,
    partition: TopicPartition,
    topic: String,
    host: String,
    writer: String,
    pub(super) stored: Stored,
    /// What differs from the topic.
    changed: BTreeSet<Subject>,
    /// The offset up to which the topic has been read.
    read_to: i64,
    /// What other shippers have written since `stored` was loaded: their subjects, and their files by inode.
    foreign_subjects: BTreeSet<Subject>,
    foreign_files: BTreeMap<u64, Stamp>,
}

impl Store {
    /// Creates the topic if it is missing.
    pub(super) async fn open(cluster: &Cluster, topic: &str, host: &str) -> anyhow::Result<Self> {
        let resource = format!("topic:{POSITIONS_TOPIC}");
        let denied = |error, right| explain(error, cluster.options(), right, &resource);
        if !has_topic(cluster, POSITIONS_TOPIC).await.map_err(|error| denied(error, "read"))? {
            match cluster.create_topic(new_topic(&SETTINGS), false).await {
                // Managed clusters restrict most settings.
                Err(error)
                    if matches!(
                        error.code(),
                        Some(ErrorCode::PolicyViolation | ErrorCode::InvalidConfig)
                    ) =>
                {
                    cluster.create_topic(new_topic(&SETTINGS[..1]), false).await?;
                }
                created => created.map_err(|error| denied(error, "create"))?,
            }
            cluster.await_configs(&ConfigResource::topic(POSITIONS_TOPIC), |it| !it.is_missing()).await;
        }
        // The permissions to read and write do not imply DESCRIBE_CONFIGS.
        if let Ok(settings) = cluster.configs_of(None, ConfigResource::topic(POSITIONS_TOPIC)).await
            && settings.cleanup_policy().is_some_and(|policy| policy.delete || !policy.compact)
        {
            bail!(
                "retention would delete the positions in topic {POSITIONS_TOPIC}; run 'klamm configs set {resource} \
                 cleanup.policy=compact'"
            );
        }
        Ok(Self {
            cluster: cluster.clone(),
            partition: TopicPartition::new(TopicName::new(POSITIONS_TOPIC)?, 0),
            topic: topic.to_owned(),
            host: host.to_owned(),
            writer: random::id().to_string(),
            stored: Stored::default(),
            changed: BTreeSet::new(),
            read_to: 0,
            foreign_subjects: BTreeSet::new(),
            foreign_files: BTreeMap::new(),
        })
    }

    /// Writes the record of a transactional id, outside any transaction.
    pub(super) async fn register(&self, id: &str) -> anyhow::Result<()> {
        let (mut producer, mut deliveries) =
            Producer::start(self.cluster.clone(), ProducerOptions::default())?;
        self.append(&mut producer, Subject::Shipper(id.to_owned())).await?;
        producer.flush().await;
        let outcome = deliveries.recv().await.context("the producer has stopped")?.outcome;
        outcome.map(drop).map_err(|error| anyhow!("cannot write to topic {POSITIONS_TOPIC}: {error}"))
    }

    /// Reads the committed positions. This waits for the transactions that are open in the topic.
    pub(super) async fn load(&mut self) -> anyhow::Result<()> {
        self.read_to = self.offset(EARLIEST).await?;
        for (key, value) in self.read_more(IsolationLevel::ReadCommitted).await? {
            let Stored { families, patterns, foreign, shippers } = &mut self.stored;
            let is_own = key.host == self.host;
            match (key.subject.clone(), value) {
                (Subject::Shipper(id), Some(_)) => drop(shippers.insert(id)),
                (Subject::Pattern(pattern), Some(value)) if is_own => {
                    patterns.insert(pattern, value.topic_id);
                }
                (Subject::File(path), Some(Value { family: Some(family), .. })) if is_own => {
                    families.insert(path, family);
                }
                (Subject::File(path), None) if is_own => drop(families.remove(&path)),
                (Subject::File(_), Some(Value { family: Some(family), .. })) => {
                    foreign.insert(key, family);
                }
                _ => drop(foreign.remove(&key)),
            }
        }
        Ok(())
    }

    /// Forgets the positions of these families, and that these patterns have run.
    pub(super) fn forget(&mut self, paths: &[PathBuf], patterns: &[String], inodes: &BTreeSet<u64>) {
        paths.iter().for_each(|path| self.set_family(path.clone(), Family::default()));
        self.stored.patterns.retain(|pattern, _| !patterns.contains(pattern));
        let others = self.stored.families.values_mut().chain(self.stored.foreign.values_mut());
        others.for_each(|family| family.files.retain(|position| !inodes.contains(&position.stamp.inode)));
    }

    /// A family without files is deleted.
    pub(super) fn set_family(&mut self, path: PathBuf, family: Family) {
        let family = Some(family).filter(|family| !family.files.is_empty());
        if self.stored.families.get(&path) != family.as_ref() {
            self.changed.insert(Subject::File(path.clone()));
            match family {
                Some(family) => self.stored.families.insert(path, family),
                None => self.stored.families.remove(&path),
            };
        }
    }

    pub(super) fn set_pattern(&mut self, pattern: &str, topic_id: Option<String>) {
        if self.stored.patterns.insert(pattern.to_owned(), topic_id.clone()) != Some(topic_id) {
            self.changed.insert(Subject::Pattern(pattern.to_owned()));
        }
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Adds the changes to the producer's transaction. Returns false if that must not be committed, because another
    /// shipper has written one of these positions since they were loaded. Of two that do so at once, the later sees
    /// the earlier.
    pub(super) async fn write(&mut self, producer: &mut Producer) -> anyhow::Result<bool> {
        let changed = std::mem::take(&mut self.changed);
        for subject in &changed {
            self.append(producer, subject.clone()).await?;
        }
        producer.flush().await;
        for (key, value) in self.read_more(IsolationLevel::ReadUncommitted).await? {
            let Some(value) = value else { continue };
            let stamps =
                value.family.into_iter().flat_map(|family| family.files).map(|position| position.stamp);
            self.foreign_files.extend(stamps.map(|stamp| (stamp.inode, stamp)));
            self.foreign_subjects.extend((key.host == self.host).then_some(key.subject));
        }
        let is_foreign = |position: &Position| {
            let other = self.foreign_files.get(&position.stamp.inode);
            position.stamp.created_ns.is_some()
                && other.is_some_and(|other| other.is_same_file(position.stamp))
        };
        let is_contested = |subject: &Subject| {
            let Subject::File(path) = subject else { return false };
            self.foreign_subjects.contains(subject)
                || self.stored.families.get(path).is_some_and(|family| family.files.iter().any(is_foreign))
        };
        Ok(!changed.iter().any(is_contested))
    }

    async fn append(&self, producer: &mut Producer, subject: Subject) -> anyhow::Result<()> {
        let value = Value { writer: self.writer.clone(), ..Value::default() };
        let value = match &subject {
            Subject::File(path) => {
                self.stored.families.get(path).map(|family| Value { family: Some(family.clone()), ..value })
            }
            Subject::Pattern(pattern) => {
                Some(Value { topic_id: self.stored.patterns.get(pattern).cloned().flatten(), ..value })
            }
            Subject::Shipper(_) => Some(value),
        };
        let key = serde_json::to_vec(&Key { topic: self.topic.clone(), host: self.host.clone(), subject })?;
        let value = value.as_ref().map(serde_json::to_vec).transpose()?;
        let timestamp_ms = self.cluster.clock().now_ms();
        let record = NewRecord { partition: Some(0), timestamp_ms, key: Some(&key), value: value.as_deref() };
        let topic = producer.open_topic(POSITIONS_TOPIC).await?;
        producer.append(topic, record, &[], 0).context("cannot store the positions; keep fewer rotated files")
    }

    async fn offset(&self, point: i64) -> anyhow::Result<i64> {
        let partitions = std::slice::from_ref(&self.partition);
        let found = offsets::at(&self.cluster, partitions, point, IsolationLevel::ReadUncommitted).await?;
        Ok(found.get(&self.partition).copied().unwrap_or(0))
    }

    /// The last value of each key of this topic, among the records that have not been read yet.
    async fn read_more(&mut self, isolation: IsolationLevel) -> anyhow::Result<Vec<(Key, Option<Value>)>> {
        let end = self.offset(LATEST).await?;
        anyhow::ensure!(end >= self.read_to, "topic {POSITIONS_TOPIC} has lost records while it was in use");
        let partition = self.partition.clone();
        let assignment = Assignment {
            partition,
            topic_id: Uuid::ZERO,
            start: self.read_to,
            start_epoch: None,
            end: Some(end),
        };
        let options = ConsumerOptions { isolation, retries_forever: false, ..ConsumerOptions::default() };
        let mut consumer = Consumer::start(&self.cluster, &options, vec![assignment]);
        let mut last = BTreeMap::new();
        let mut reading = ReadState::default();
        let own = format!("{{\"writer\":\"{}\"", self.writer);
        while let Some(event) = consumer.next().await {
            match event {
                ConsumerEvent::Data(fetched) => {
                    let read = fetched.read(&mut reading, |_, record| {
                        // An own record must not hide an earlier one of another shipper.
                        let is_own = record.value.is_some_and(|value| value.starts_with(own.as_bytes()));
                        if !is_own || isolation == IsolationLevel::ReadCommitted {
                            last.insert(
                                record.key.unwrap_or_default().to_vec(),
                                record.value.map(<[u8]>::to_vec),
                            );
                        }
                        Ok::<_, (i64, BatchError)>(ControlFlow::Continue(()))
                    });
                    let _ = read
                        .map_err(|(offset, error)| anyhow!("{}: offset {offset}: {error}", self.partition))?;
                }
                ConsumerEvent::Failed(_, klamm_client::ConsumeError::Client(error)) => {
                    return Err(error.into());
                }
                ConsumerEvent::Failed(partition, error) => bail!("{partition}: {error}"),
                ConsumerEvent::Damage(partition, text) | ConsumerEvent::Failure(partition, text) => {
                    bail!("{partition}: {text}")
                }
                _ => {}
            }
        }
        self.read_to = end;
        self.parse(last)
    }

    /// Records of other topics, and of kinds that a later version may add, are left out.
    fn parse(
        &self,
        records: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    ) -> anyhow::Result<Vec<(Key, Option<Value>)>> {
        let mut parsed = Vec::new();
        for (text, value) in records {
            let Some(key) = serde_json::from_slice::<Key>(&text).ok().filter(|key| key.topic == self.topic)
            else {
                continue;
            };
            let value = value.as_deref().map(serde_json::from_slice).transpose();
            let name = || format!("{}: the value of {}", self.partition, String::from_utf8_lossy(&text));
            parsed.push((key, value.with_context(name)?));
        }
        Ok(parsed)
    }
}

fn new_topic(settings: &[(&str, &str)]) -> NewTopic {
    let configs = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    NewTopic { name: POSITIONS_TOPIC.to_owned(), partitions: Some(1), configs, ..NewTopic::default() }
}

//! Copies the positions of shippers with the topics that they ship to.
//!
//! All shippers of a cluster share one topic. A restore and a mirror therefore copy its records by key, and the target's own
//! shippers keep theirs. A backup copies the whole topic, so that it can be served.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klamm_client::admin::{EARLIEST, LATEST};
use klamm_client::denial::{is_denial, not_authorized_message};
use klamm_client::mirror::{MirrorState, Mirrors};
use klamm_client::shipping::{self, Evidence, History, Values};
use klamm_client::{
    Assignment, ClientError, Cluster, ConsumeError, Consumer, ConsumerOptions, DeliveryError, IsolationLevel,
    NewRecord, Producer, ProducerOptions,
};
use klamm_protocol::ErrorCode;
use klamm_record::Record;
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{Boxed, Collect as _, TopicName, TopicPartition, Uuid};
use serde_json::Value;
use thiserror::Error;

use crate::batch_search::offsets_of;
use crate::directory_source::{CommittedRecords, StoredLog};
use crate::{ReadError, Selection, SkippedItem, SkippedKind};

/// The keys that say only that something has run. They stay in a target, where their absence would look like a loss.
const KEPT_KINDS: [&str; 2] = ["pattern", "shipper"];
/// How often a mirror checks that its target still has the positions.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How many stored positions are read before those that a restore does not need are dropped.
const UNREDUCED_RECORDS: usize = 1_000;

#[derive(Debug, Error)]
pub enum PositionsError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("{0}")]
    Delivery(DeliveryError),
    #[error("{0}")]
    Denied(String),
    #[error("{0}")]
    Failed(String),
}

impl PositionsError {
    /// A denial is only a warning, because a login for some topics is denied this one whether or not they have a shipper.
    pub fn skipped(&self) -> SkippedItem {
        let why =
            format!("{self}; a shipper of 'klamm produce --resume' would send its files to the copy again");
        if self.is_denial() {
            return SkippedItem::warning(SkippedKind::Topic, POSITIONS_TOPIC, why);
        }
        SkippedItem::failure(SkippedKind::Topic, POSITIONS_TOPIC, why)
    }

    fn is_denial(&self) -> bool {
        let code = match self {
            Self::Denied(_) => return true,
            Self::Client(error) => error.code(),
            Self::Delivery(error) => error.code(),
            Self::Failed(_) => None,
        };
        is_denial(code) || code == Some(ErrorCode::ClusterAuthorizationFailed)
    }
}

fn failed(error: impl std::fmt::Display) -> PositionsError {
    PositionsError::Failed(error.to_string())
}

/// The positions in a cluster, as far as they have been read.
pub(crate) struct Reader {
    cluster: Cluster,
    history: History,
    /// The ID of the positions topic, and the offset up to which it has been read.
    read_to: Option<(Uuid, i64)>,
}

impl Reader {
    pub(crate) fn new(cluster: &Cluster) -> Self {
        Self { cluster: cluster.clone(), history: History::default(), read_to: None }
    }

    /// Whether any topic that was wanted is shipped to.
    pub(crate) fn has_any(&self) -> bool {
        self.history.topics().next().is_some()
    }

    /// Reads what has been committed since the last call. Returns whether there was anything.
    pub(crate) async fn read(
        &mut self,
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<bool, PositionsError> {
        let cluster = &self.cluster;
        let denied = || {
            PositionsError::Denied(not_authorized_message(
                cluster.options(),
                "read",
                &format!("topic:{POSITIONS_TOPIC}"),
            ))
        };
        let topic_id = match cluster.topic(POSITIONS_TOPIC, false).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                self.history = History::default();
                self.read_to = None;
                return Ok(false);
            }
            Err(error) if is_denial(error.code()) => return Err(denied()),
            topic => topic?.id,
        };
        let partition = TopicPartition::new(TopicName::new(POSITIONS_TOPIC).map_err(failed)?, 0);
        let offset = async |point| {
            let mut found = cluster
                .offsets_at(std::slice::from_ref(&partition), point, IsolationLevel::ReadCommitted)
                .await;
            let found = found.remove(&partition).transpose()?;
            Ok::<_, ClientError>(found.and_then(|found| found.offset).map_or(0, |offset| offset.0))
        };
        let end = offset(LATEST).await?;
        let start = match self.read_to.filter(|(id, read_to)| *id == topic_id && *read_to <= end) {
            Some((_, read_to)) => read_to,
            None => {
                self.history = History::default();
                self.read_to = None;
                offset(EARLIEST).await?
            }
        };
        if start >= end {
            return Ok(false);
        }
        let assignment = Assignment { partition, topic_id, start, start_epoch: None, end: Some(end) };
        let options = ConsumerOptions {
            isolation: IsolationLevel::ReadCommitted,
            retries_forever: false,
            ..Default::default()
        };
        match self.history.read(Consumer::start(cluster, &options, vec![assignment]), is_wanted).await {
            Err(ConsumeError::Rejected(ErrorCode::TopicAuthorizationFailed)) => return Err(denied()),
            Err(ConsumeError::Client(error)) => return Err(error.into()),
            read => read.map_err(failed)?,
        }
        self.read_to = Some((topic_id, end));
        Ok(true)
    }
}

pub(crate) fn for_each_committed(
    logs: &[StoredLog],
    visit: &mut dyn FnMut(&Record),
) -> Result<(), ReadError> {
    for log in logs {
        let mut records = CommittedRecords::new(log, BTreeSet::new());
        while let Some(record) = records.peek()? {
            visit(record);
            records.advance();
        }
    }
    Ok(())
}

/// The topics that have positions in `logs`.
pub fn shipped_topics(logs: &[StoredLog]) -> Result<BTreeSet<String>, ReadError> {
    let mut topics = BTreeSet::new();
    for_each_committed(logs, &mut |record| {
        topics.extend(record.key.as_deref().and_then(shipping::topic_of));
    })?;
    Ok(topics)
}

/// The positions in a backup that `topics` need. Those without evidence count only up to `until_ms`.
pub fn stored(
    logs: &[StoredLog],
    topics: &[CopiedTopic],
    until_ms: Option<i64>,
) -> Result<History, ReadError> {
    let mut history = History::default();
    if topics.is_empty() {
        return Ok(history);
    }
    let names: BTreeSet<&str> = topics.iter().map(|topic| topic.source_name.as_str()).collect_set();
    let mut room = UNREDUCED_RECORDS;
    for_each_committed(logs, &mut |record| {
        let value = record.value.as_deref();
        let has_evidence = || value.is_some_and(|value| !shipping::evidence_of(value).is_empty());
        if until_ms.is_none_or(|until_ms| record.timestamp_ms <= until_ms) || has_evidence() {
            history.push(record.key.as_deref().unwrap_or_default(), value, &|name| names.contains(name));
        }
        room -= 1;
        if room == 0 {
            let kept = topics.iter().map(|topic| history.reduce(&topic.source_name, &topic.holds()));
            room = UNREDUCED_RECORDS + kept.sum::<usize>();
        }
    })?;
    Ok(history)
}

/// A topic, and what its copy has of it.
#[derive(Debug, Clone)]
pub struct CopiedTopic {
    pub source_name: String,
    pub source_id: Option<Uuid>,
    pub name: String,
    pub id: Uuid,
    /// By partition, in the source's offsets.
    pub ends: Vec<i64>,
    pub keeps_offsets: bool,
}

impl CopiedTopic {
    /// Tells whether the copy has the lines of a position.
    fn holds(&self) -> impl Fn(&[u8], &Evidence) -> bool {
        let source_id = self.source_id.map(|id| id.to_string());
        move |_: &[u8], evidence: &Evidence| {
            let end =
                |partition: i32| usize::try_from(partition).ok().and_then(|at| self.ends.get(at)).copied();
            evidence.topic_id != source_id
                || evidence.marks.iter().all(|(number, mark)| Some(mark.offset) < end(*number))
        }
    }

    /// For each key, the last position whose lines the copy has.
    fn chosen<'a>(&self, history: &'a History) -> Values<'a> {
        history.latest_that(&self.source_name, &self.holds())
    }

    /// Whether a shipper had run when the copy ends, but compaction has left only its later positions.
    pub fn lacks_positions(&self, history: &History) -> bool {
        let has = |values: &Values<'_>, kind| {
            values.iter().any(|(key, value)| value.is_some() && is_of_kind(key, kind))
        };
        let (chosen, latest) = (self.chosen(history), history.latest(&self.source_name));
        // Version 0.2.0 has written only the second kind.
        let needed = if has(&latest, "written") { "written" } else { "file" };
        self.ends.iter().any(|end| *end > 0)
            && KEPT_KINDS.iter().any(|kind| has(&chosen, kind))
            && has(&latest, needed)
            && !has(&chosen, needed)
    }

    fn adapt_key(&self, key: &[u8]) -> Vec<u8> {
        match serde_json::from_slice::<Value>(key) {
            Ok(mut key) if self.name != self.source_name => {
                key["topic"] = self.name.clone().into();
                key.to_string().into_bytes()
            }
            _ => key.to_vec(),
        }
    }

    fn adapt_value(&self, value: &[u8]) -> Vec<u8> {
        let Ok(Value::Object(mut fields)) = serde_json::from_slice(value) else { return value.to_vec() };
        if !self.keeps_offsets {
            fields.retain(|name, _| name != "evidence" && name != "written");
        }
        // A shipper that is still running must not take this for a record of its own.
        fields.insert("writer".to_owned(), "copy".into());
        let mut value = Value::Object(fields);
        let source_id = Value::from(self.source_id.map(|id| id.to_string()));
        for place in ["/topic_id", "/evidence/topic_id", "/written/topic_id"] {
            if let Some(id) = value.pointer_mut(place).filter(|id| **id == source_id) {
                *id = (!self.id.is_zero()).then(|| self.id.to_string()).into();
            }
        }
        value.to_string().into_bytes()
    }
}

/// Writes positions into a cluster.
pub struct Writer {
    present: Reader,
    is_mirror: bool,
}

impl Writer {
    pub fn new(target: &Cluster) -> Self {
        Self { present: Reader::new(target), is_mirror: false }
    }

    /// Gives each topic that has positions in `history` those in place of its own. Returns whether they were the latest.
    pub fn write<'a>(
        &'a mut self,
        history: &'a History,
        topics: &'a [CopiedTopic],
    ) -> Boxed<'a, Result<bool, PositionsError>> {
        Box::pin(async move {
            let shipped =
                || topics.iter().filter(|topic| history.versions(&topic.source_name).next().is_some());
            if shipped().next().is_none() {
                return Ok(true);
            }
            self.present.read(&|_| true).await?;
            let mut changes = Vec::new();
            let mut are_latest = true;
            for topic in shipped() {
                let chosen = topic.chosen(history);
                let latest = history.latest(&topic.source_name);
                are_latest &= chosen == latest;
                // The source of a mirror that lags may have compacted the versions that the target has.
                let awaited = if self.is_mirror { latest } else { Values::new() };
                self.present.history.compact(&topic.name);
                changes.extend(differences(
                    topic,
                    &chosen,
                    &self.present.history.latest(&topic.name),
                    &awaited,
                ));
            }
            self.send(changes).await.map(|()| are_latest)
        })
    }

    async fn send(&self, changes: Vec<(Vec<u8>, Option<Vec<u8>>)>) -> Result<(), PositionsError> {
        let cluster = &self.present.cluster;
        if changes.is_empty() {
            return Ok(());
        }
        if self.present.read_to.is_none() {
            shipping::create_topic(cluster).await?;
        }
        let (mut producer, mut deliveries) =
            Producer::start(cluster.clone(), ProducerOptions::default()).map_err(failed)?;
        let topic = producer.open_topic(POSITIONS_TOPIC).await?;
        let timestamp_ms = producer.generate_time();
        for (key, value) in &changes {
            let record =
                NewRecord { partition: Some(0), timestamp_ms, key: Some(key), value: value.as_deref() };
            producer.append(topic, record, &[], 0).map_err(failed)?;
        }
        producer.flush().await;
        std::iter::from_fn(|| deliveries.try_recv().ok())
            .try_for_each(|it| it.outcome.map(drop).map_err(PositionsError::Delivery))
    }
}

fn is_of_kind(key: &[u8], kind: &str) -> bool {
    serde_json::from_slice::<Value>(key).is_ok_and(|key| key.get(kind).is_some())
}

/// The records that turn `present` into `chosen`, the deletions last.
///
/// A mirror that lags waits for the `awaited` values. What its target has may be a version that the source has compacted, or
/// that has no evidence, so only a version with evidence replaces it meanwhile.
fn differences(
    topic: &CopiedTopic,
    chosen: &Values<'_>,
    present: &Values<'_>,
    awaited: &Values<'_>,
) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
    let stays = |key: &[u8]| {
        let (chosen, awaited) = (chosen.get(key).copied().flatten(), awaited.get(key).copied().flatten());
        present.get(key).is_some_and(Option::is_some)
            && awaited.is_some_and(|awaited| chosen != Some(awaited))
            && chosen.is_none_or(|chosen| shipping::evidence_of(chosen).is_empty())
    };
    let mut wanted = BTreeMap::new();
    for (key, value) in chosen.iter().filter(|(key, _)| !stays(key)) {
        wanted.extend(value.map(|value| (topic.adapt_key(key), topic.adapt_value(value))));
    }
    let is_kept = |key: &[u8]| KEPT_KINDS.iter().any(|kind| is_of_kind(key, kind)) || stays(key);
    let obsolete =
        present.iter().filter(|(key, value)| value.is_some() && !wanted.contains_key(**key) && !is_kept(key));
    let deletions: Vec<_> = obsolete.map(|(key, _)| (key.to_vec(), None)).collect();
    wanted.retain(|key, value| present.get(key.as_slice()) != Some(&Some(value.as_slice())));
    wanted.into_iter().map(|(key, value)| (key, Some(value))).chain(deletions).collect()
}

/// Keeps the positions of mirrored topics up to date in their target.
pub struct Mirror {
    source: Reader,
    writer: Writer,
    selection: Selection,
    /// Whether the target lacks positions that have been read, because it does not have their lines yet.
    is_behind: bool,
    recheck_at: Duration,
}

impl Mirror {
    pub fn new(source: &Cluster, target: &Cluster, selection: Selection) -> Self {
        let writer = Writer { is_mirror: true, ..Writer::new(target) };
        Self { source: Reader::new(source), writer, selection, is_behind: false, recheck_at: Duration::ZERO }
    }

    pub fn copy(&mut self) -> Boxed<'_, Result<(), PositionsError>> {
        Box::pin(async move {
            let selection = &self.selection;
            let is_selected = |name: &str| TopicName::new(name).is_ok_and(|name| selection.includes(&name));
            self.is_behind |= self.source.read(&is_selected).await? && self.source.has_any();
            let now = self.source.cluster.clock().elapsed();
            self.is_behind |= now >= self.recheck_at && self.source.has_any();
            if !self.is_behind {
                return Ok(());
            }
            self.recheck_at = now + RECHECK_INTERVAL;
            let (topics, are_all) = self.mirrored_topics().await?;
            self.bound_unmarked(&topics).await?;
            if self.writer.write(&self.source.history, &topics).await? {
                self.is_behind = !are_all;
                let names: Vec<String> = self.source.history.topics().map(str::to_owned).collect();
                names.iter().for_each(|name| self.source.history.compact(name));
            }
            Ok(())
        })
    }

    /// A position of version 0.2.0 may cover any line that the source has after it was read.
    async fn bound_unmarked(&mut self, topics: &[CopiedTopic]) -> Result<(), PositionsError> {
        let Reader { cluster, history, .. } = &mut self.source;
        for topic in topics {
            if history.has_unbounded(&topic.source_name) {
                let ends = ends_of(cluster, &topic.source_name, topic.ends.len()).await?;
                history.bound(&topic.source_name, topic.source_id.map(|id| id.to_string()), &ends);
            }
        }
        Ok(())
    }

    /// Those that are shipped to and not promoted, and whether the target has all that are shipped to.
    async fn mirrored_topics(&self) -> Result<(Vec<CopiedTopic>, bool), PositionsError> {
        let (source, target) = (&self.source.cluster, &self.writer.present.cluster);
        let names: Vec<&str> = self.source.history.topics().chain([POSITIONS_TOPIC]).collect();
        let described = Mirrors::new(target.clone()).describe(Some(&names)).await?;
        let source_id = source.latest().cluster_id.clone().unwrap_or_default();
        let mirrors = || {
            described.iter().filter(|it| it.state == MirrorState::Mirror && it.source.cluster_id == source_id)
        };
        // Version 0.2.0 has made the whole topic a mirror.
        if mirrors().any(|mirror| mirror.name == POSITIONS_TOPIC) {
            return Ok((Vec::new(), true));
        }
        let mut topics = Vec::new();
        let mut are_all = true;
        for name in self.source.history.topics() {
            let original = match source.topic(name, false).await {
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => continue,
                original => original?,
            };
            are_all &= described.iter().any(|topic| topic.name == name);
            let Some(mirror) = mirrors().find(|mirror| mirror.name == name) else { continue };
            topics.push(CopiedTopic {
                source_name: name.to_owned(),
                source_id: Some(original.id).filter(|id| !id.is_zero()),
                name: name.to_owned(),
                id: mirror.id,
                ends: ends_of(target, name, mirror.partitions.len()).await?,
                keeps_offsets: true,
            });
        }
        Ok((topics, are_all))
    }
}

async fn ends_of(cluster: &Cluster, topic: &str, partitions: usize) -> Result<Vec<i64>, PositionsError> {
    let offsets = offsets_of(cluster, &TopicName::new(topic).map_err(failed)?, partitions).await;
    Ok(offsets.map_err(failed)?.into_iter().map(|(_, offsets)| offsets.end).collect())
}

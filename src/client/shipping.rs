//! The topic with the positions of `klamm produce --resume`, as far as shippers and copies share it.
//!
//! Keys and values are JSON objects. A key's `topic` is the topic that is shipped to. A value's `evidence` ties it to the
//! lines that it covers, so that the right version of a position can be chosen for a log that has lost its end.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use klamm_config::{ConfigSource, InternalTopic};
use klamm_protocol::ErrorCode;
use klamm_record::BatchError;
use klamm_types::Collect as _;
use klamm_types::shipping::POSITIONS_TOPIC;
use serde::{Deserialize, Serialize};

use crate::admin::{ConfigResource, NewTopic};
use crate::{ClientError, Cluster, ConsumeError, Consumer, ConsumerEvent, Fetched, Mark, ReadState};

/// The records of each topic that a reader keeps as they are. It compacts the earlier ones, as their broker may at any time,
/// because a restored or served backup can have millions.
const UNCOMPACTED_RECORDS: usize = 10_000;

/// The last lines that a position covers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    /// The marks say nothing about another topic of that name.
    pub topic_id: Option<String>,
    /// By partition.
    pub marks: BTreeMap<i32, Mark>,
}

impl Evidence {
    pub fn is_empty(&self) -> bool {
        self.marks.is_empty()
    }

    pub fn add(&mut self, later: &Self) {
        if self.topic_id != later.topic_id {
            self.clone_from(later);
        }
        self.marks.extend(&later.marks);
    }
}

/// The value of each key; `None` if it is deleted.
pub type Values<'a> = BTreeMap<&'a [u8], Option<&'a [u8]>>;

/// The records that have been read, for each topic that is shipped to. Compaction may have left only the last of a key.
#[derive(Debug, Default)]
pub struct History(BTreeMap<String, Vec<Version>>);

#[derive(Debug)]
struct Version {
    key: Vec<u8>,
    value: Option<Vec<u8>>,
    /// Stands in for the evidence of a value that has none.
    bound: Option<Evidence>,
}

impl Version {
    fn new(key: &[u8], value: Option<&[u8]>) -> Self {
        Self { key: key.to_vec(), value: value.map(<[u8]>::to_vec), bound: None }
    }

    /// Whether it covers lines, and nothing says which.
    fn is_unbounded(&self) -> bool {
        let has_sent = |value: serde_json::Value| {
            let mut files = value["family"]["files"].as_array().into_iter().flatten();
            value.get("evidence").is_none() && files.any(|file| file["sent_lines"].as_u64() > Some(0))
        };
        self.bound.is_none()
            && self.value.as_ref().is_some_and(|it| serde_json::from_slice(it).is_ok_and(has_sent))
    }
}

impl History {
    /// Adds all that `consumer` returns, for the topics that are wanted.
    pub async fn read(
        &mut self,
        mut consumer: Consumer,
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<(), ConsumeError> {
        while let Some(event) = consumer.next().await {
            match event {
                ConsumerEvent::Data(fetched) => self.add(&fetched, is_wanted)?,
                ConsumerEvent::Failed(_, error) => return Err(error),
                ConsumerEvent::Damage(_, loss) | ConsumerEvent::Failure(_, loss) => {
                    return Err(ConsumeError::Unreadable(loss.message));
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn add(&mut self, fetched: &Fetched, is_wanted: &dyn Fn(&str) -> bool) -> Result<(), ConsumeError> {
        let read = fetched.read(&mut ReadState::default(), |_, record| {
            self.push(record.key.unwrap_or_default(), record.value, is_wanted);
            Ok::<_, (i64, BatchError)>(ControlFlow::Continue(()))
        });
        for versions in self.0.values_mut().filter(|it| it.len() > 2 * UNCOMPACTED_RECORDS) {
            compact_before(versions, versions.len() - UNCOMPACTED_RECORDS);
        }
        read.map(drop).map_err(|(offset, source)| ConsumeError::Damaged { offset, source })
    }

    pub fn push(&mut self, key: &[u8], value: Option<&[u8]>, is_wanted: &dyn Fn(&str) -> bool) {
        if let Some(topic) = topic_of(key).filter(|topic| is_wanted(topic)) {
            self.0.entry(topic).or_default().push(Version::new(key, value));
        }
    }

    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// The keys and values for `topic`, in order.
    pub fn versions(&self, topic: &str) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        self.0.get(topic).into_iter().flatten().map(|it| (it.key.as_slice(), it.value.as_deref()))
    }

    pub fn latest(&self, topic: &str) -> Values<'_> {
        let mut values = Values::new();
        values.extend(self.versions(topic));
        values
    }

    /// For each key, the last value whose evidence `holds`.
    pub fn latest_that(&self, topic: &str, holds: &dyn Fn(&[u8], &Evidence) -> bool) -> Values<'_> {
        let mut values = Values::new();
        let versions = self.0.get(topic).map(Vec::as_slice).unwrap_or_default();
        for (version, counts) in versions.iter().zip(counting(versions, holds)) {
            let latest = values.entry(&version.key).or_default();
            if counts {
                *latest = version.value.as_deref();
            }
        }
        values
    }

    /// Forgets the versions of `topic` on which no value of [`Self::latest`] or [`Self::latest_that`] depends, whatever is
    /// added later. Returns the number of the others.
    pub fn reduce(&mut self, topic: &str, holds: &dyn Fn(&[u8], &Evidence) -> bool) -> usize {
        let Some(versions) = self.0.get_mut(topic) else { return 0 };
        let counts = counting(versions, holds);
        let mut kept = last_indexes(versions, &|_| true);
        kept.extend(last_indexes(versions, &|at| counts[at]));
        kept.extend(counts.iter().position(|counts| !counts));
        kept.retain(|at| versions[*at].value.is_some() || !counts[*at]);
        retain_indexes(versions, &|at| kept.contains(&at));
        versions.len()
    }

    /// Whether a position for `topic` covers lines without evidence, as those of version 0.2.0 do.
    pub fn has_unbounded(&self, topic: &str) -> bool {
        self.0.get(topic).into_iter().flatten().any(Version::is_unbounded)
    }

    /// Takes such positions to cover everything below `ends`, which are by partition.
    pub fn bound(&mut self, topic: &str, topic_id: Option<String>, ends: &[i64]) {
        let mark = |end: &i64| Mark { offset: end - 1, leader_epoch: None, timestamp_ms: 0, checksum: 0 };
        let evidence = Evidence { topic_id, marks: (0..).zip(ends.iter().map(mark)).collect_map() };
        for version in self.0.get_mut(topic).into_iter().flatten().filter(|it| it.is_unbounded()) {
            version.bound = Some(evidence.clone());
        }
    }

    /// Forgets the versions of `topic` that a later one has replaced.
    pub fn compact(&mut self, topic: &str) {
        let versions = self.0.entry(topic.to_owned()).or_default();
        compact_before(versions, versions.len());
    }
}

/// Whether each version may be its key's value in a log for which `holds` judges the evidence.
fn counting(versions: &[Version], holds: &dyn Fn(&[u8], &Evidence) -> bool) -> Vec<bool> {
    let mut has_passed_any = false;
    let judge = |Version { key, value, bound }: &Version| {
        let evidence = |value| bound.clone().unwrap_or_else(|| evidence_of(value));
        // A position is deleted when another takes its place, and that one may not hold.
        let counts = value.as_deref().map_or(!has_passed_any, |value| holds(key, &evidence(value)));
        has_passed_any |= !counts;
        counts
    };
    versions.iter().map(judge).collect()
}

/// The index of each key's last version among those that are included.
fn last_indexes(versions: &[Version], is_included: &dyn Fn(usize) -> bool) -> BTreeSet<usize> {
    let mut keys = BTreeSet::new();
    (0..versions.len()).rev().filter(|at| is_included(*at) && keys.insert(&versions[*at].key)).collect_set()
}

fn retain_indexes(versions: &mut Vec<Version>, is_kept: &dyn Fn(usize) -> bool) {
    let mut indexes = 0..;
    versions.retain(|_| indexes.next().is_some_and(is_kept));
}

fn compact_before(versions: &mut Vec<Version>, end: usize) {
    let last = last_indexes(versions, &|at| at < end);
    retain_indexes(versions, &|at| at >= end || last.contains(&at));
}

/// The topic that is shipped to.
pub fn topic_of(key: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Key {
        topic: String,
    }
    serde_json::from_slice::<Key>(key).ok().map(|key| key.topic)
}

/// Empty for a value of version 0.2.0.
pub fn evidence_of(value: &[u8]) -> Evidence {
    #[derive(Deserialize)]
    struct Value {
        evidence: Evidence,
    }
    serde_json::from_slice::<Value>(value).map(|value| value.evidence).unwrap_or_default()
}

/// Creates the topic, with as many replicas as the cluster's internal topics have.
pub async fn create_topic(cluster: &Cluster) -> Result<(), ClientError> {
    let topic = InternalTopic::Positions;
    let configs = cluster.broker_configs().await?;
    let mut configured = configs.values_from(ConfigSource::StaticBrokerConfig);
    let of_offsets = configured.find(|(key, _)| Some(*key) == topic.replication_key());
    let of_offsets = of_offsets.and_then(|(_, value)| value.parse().ok());
    let replicas = topic.replicas(of_offsets, cluster.broker_count().await?);
    let by_default = configs.value("default.replication.factor").and_then(|value| value.parse::<i16>().ok());
    let new_topic = |configs, replication_factor| NewTopic {
        name: POSITIONS_TOPIC.to_owned(),
        partitions: Some(1),
        replication_factor,
        configs,
        ..NewTopic::default()
    };
    let replicas = Some(replicas).filter(|replicas| by_default.is_none_or(|default| default < *replicas));
    match cluster.create_topic(new_topic(topic.fixed_settings(), replicas), false).await {
        // Managed clusters restrict most settings.
        Err(error) if error.code().is_some_and(is_restriction) => {
            cluster.create_topic(new_topic(topic.required_settings(), None), false).await?;
        }
        created => created?,
    }
    cluster.await_configs(&ConfigResource::topic(POSITIONS_TOPIC), |it| !it.is_missing()).await;
    Ok(())
}

fn is_restriction(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::PolicyViolation | ErrorCode::InvalidConfig | ErrorCode::InvalidReplicationFactor
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_that_does_not_hold_gives_way_to_its_earlier_version() {
        let value = |offset: i64| {
            let mark = Mark { offset, leader_epoch: None, timestamp_ms: 0, checksum: 0 };
            let evidence = Evidence { topic_id: None, marks: [(0, mark)].into() };
            Some(serde_json::to_vec(&serde_json::json!({ "evidence": evidence })).unwrap())
        };
        let records = [
            ("gone", value(1)),
            ("gone", None),
            ("a", value(3)),
            ("moved", value(4)),
            ("a", value(8)),
            ("new", value(8)),
            ("moved", None),
        ];
        let versions = records.map(|(key, value)| Version { key: key.into(), value, bound: None });
        let history = History([("t".to_owned(), versions.into())].into());
        let chosen = history.latest_that("t", &|_, evidence| evidence.marks[&0].offset < 5);
        let offsets: Vec<_> =
            chosen.values().map(|value| value.map(|it| evidence_of(it).marks[&0].offset)).collect();
        assert_eq!(offsets, [Some(3), None, Some(4), None]);

        let holds = |_: &[u8], evidence: &Evidence| evidence.marks[&0].offset < 5;
        let mut reduced = History::default();
        let later = (9..100).map(|offset| Version::new(b"a", value(offset).as_deref()));
        for version in history.versions("t").map(|(key, value)| Version::new(key, value)).chain(later) {
            reduced.0.entry("t".to_owned()).or_default().push(version);
            assert!(reduced.reduce("t", &holds) <= 6);
        }
        assert!(reduced.latest_that("t", &holds).values().flatten().eq(chosen.values().flatten()));
    }
}

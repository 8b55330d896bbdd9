//! Checks a topology against the cluster's topics, and derives the partition counts of its internal topics and the
//! number of tasks of each subtopology: first the repartition topics, then the copartition groups, then the changelogs.

use std::collections::{BTreeMap, BTreeSet};

use klamm_metadata::Image;
use klamm_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use klamm_protocol::messages::streams_group_heartbeat_response::Status;
use klamm_protocol::messages::streams_group_topology_value::{Subtopology, TopicInfo};
use klamm_protocol::{ApiError, Str};

use super::status::{
    INCORRECTLY_PARTITIONED_TOPICS, MISSING_INTERNAL_TOPICS, MISSING_SOURCE_TOPICS, status, summarize,
};
use super::topology::{Topology, copartitioned, inputs, internal_topics, invalid_topology, names};
use crate::group::metadata_hash;

/// A topology in the light of the cluster's topics.
#[derive(Debug, Default)]
pub(super) struct ConfiguredTopology {
    pub(super) metadata_hash: i64,
    /// Why the group is not ready.
    pub(super) not_ready: Option<Status>,
    /// By subtopology id; empty unless the group is ready.
    pub(super) task_counts: BTreeMap<Str, i32>,
    /// The partition counts of the internal topics; empty unless the group is ready.
    pub(super) partition_counts: BTreeMap<Str, i32>,
    pub(super) missing_topics: Vec<CreatableTopic>,
}

enum Failure {
    /// Other topics would make the topology work.
    NotReady(Status),
    Invalid(String),
}

fn mismatch(detail: String) -> Failure {
    Failure::NotReady(status(INCORRECTLY_PARTITIONED_TOPICS, detail))
}

impl ConfiguredTopology {
    pub(super) fn new(topology: &Topology, image: &Image) -> Result<Self, ApiError> {
        let mut counts =
            Counts { image, subtopologies: topology.in_kafkas_order(), derived: BTreeMap::new() };
        let configured = match counts.configure() {
            Ok(configured) => configured,
            Err(Failure::NotReady(status)) => Self { not_ready: Some(status), ..Self::default() },
            Err(Failure::Invalid(message)) => return Err(invalid_topology(message)),
        };
        Ok(Self {
            metadata_hash: metadata_hash::of_group(topology.required_topics.iter(), image),
            ..configured
        })
    }

    pub(super) fn is_ready(&self) -> bool {
        self.not_ready.is_none()
    }
}

pub(super) fn existing_count(image: &Image, topic: &str) -> Option<i32> {
    image.topic(topic).map(|topic| i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX))
}

struct Counts<'a> {
    image: &'a Image,
    subtopologies: Vec<&'a Subtopology>,
    derived: BTreeMap<&'a Str, i32>,
}

impl<'a> Counts<'a> {
    fn configure(&mut self) -> Result<ConfiguredTopology, Failure> {
        let sources = self.subtopologies.iter().flat_map(|subtopology| &subtopology.source_topics);
        let missing: BTreeSet<&Str> = sources.filter(|topic| self.image.topic(topic).is_none()).collect();
        if !missing.is_empty() {
            let detail = format!("source topics are missing: {}", summarize(missing.iter()));
            return Err(Failure::NotReady(status(MISSING_SOURCE_TOPICS, detail)));
        }
        self.derive_repartition_topics()?;
        self.copartition()?;
        let task_counts = self.derive_changelogs()?;
        let mut missing = BTreeMap::new();
        let mut partition_counts = BTreeMap::new();
        for topic in self.subtopologies.iter().flat_map(|subtopology| internal_topics(subtopology)) {
            let name = &topic.name;
            let derived = self.derived.get(name).copied().unwrap_or_default();
            let expected = if topic.partitions == 0 { derived } else { topic.partitions };
            match existing_count(self.image, name) {
                None => drop(missing.insert(name, creatable(topic, expected))),
                Some(found) if found == expected => drop(partition_counts.insert(name.clone(), found)),
                Some(found) => {
                    let detail = format!(
                        "internal topic {name} has {found} partitions, but the topology needs {expected}"
                    );
                    return Err(mismatch(detail));
                }
            }
        }
        if missing.is_empty() {
            return Ok(ConfiguredTopology { task_counts, partition_counts, ..Default::default() });
        }
        let detail = format!("internal topics are missing: {}", summarize(missing.keys()));
        let not_ready = Some(status(MISSING_INTERNAL_TOPICS, detail));
        Ok(ConfiguredTopology {
            not_ready,
            missing_topics: missing.into_values().collect(),
            ..Default::default()
        })
    }

    /// The count that a topic has, else the one derived for it.
    fn of(&self, topic: &Str) -> i32 {
        existing_count(self.image, topic).or_else(|| self.derived.get(topic).copied()).unwrap_or_default()
    }

    fn repartition_topics(&self) -> Vec<&'a TopicInfo> {
        self.subtopologies.iter().flat_map(|subtopology| &subtopology.repartition_source_topics).collect()
    }

    /// A repartition topic without a count of its own gets the largest known count among the inputs of the first
    /// subtopology that writes it. The result is that of passing over the subtopologies until all counts are known.
    fn derive_repartition_topics(&mut self) -> Result<(), Failure> {
        let fixed = self.repartition_topics().into_iter().filter(|topic| topic.partitions != 0);
        self.derived.extend(fixed.map(|topic| (&topic.name, topic.partitions)));
        let mut readers: BTreeMap<&Str, Vec<usize>> = BTreeMap::new();
        for (at, subtopology) in self.subtopologies.iter().enumerate() {
            names(&subtopology.repartition_source_topics)
                .for_each(|topic| readers.entry(topic).or_default().push(at));
        }
        // Pairs of pass and subtopology. After the first pass, only a new input count makes a visit worthwhile.
        let mut visits: BTreeSet<(usize, usize)> = (0..self.subtopologies.len()).map(|at| (0, at)).collect();
        let mut is_done = vec![false; self.subtopologies.len()];
        while let Some((pass, at)) = visits.pop_first() {
            if is_done[at] {
                continue;
            }
            let subtopology = self.subtopologies[at];
            let sources = subtopology.source_topics.iter().map(|topic| self.of(topic));
            let known =
                names(&subtopology.repartition_source_topics).filter_map(|topic| self.derived.get(topic));
            let Some(count) = sources.chain(known.copied()).max() else { continue };
            is_done[at] = true;
            for sink in &subtopology.repartition_sink_topics {
                self.derived.entry(sink).or_insert(count);
                let readers = readers.remove(sink).unwrap_or_default().into_iter();
                visits.extend(readers.map(|reader| (pass + usize::from(reader <= at), reader)));
            }
        }
        let mut all = self.subtopologies.iter().flat_map(|subtopology| {
            names(&subtopology.repartition_source_topics).chain(&subtopology.repartition_sink_topics)
        });
        match all.find(|topic| !self.derived.contains_key(topic)) {
            Some(topic) => Err(Failure::Invalid(format!(
                "the partition count of repartition topic {topic} cannot be derived: no source topic leads to it"
            ))),
            None => Ok(()),
        }
    }

    /// The source topics of a copartition group must have the same count, and its repartition topics take that.
    fn copartition(&mut self) -> Result<(), Failure> {
        let all = self.repartition_topics();
        let repartitions: BTreeSet<&Str> = all.iter().map(|topic| &topic.name).collect();
        let fixed: BTreeSet<&Str> =
            all.iter().filter(|topic| topic.partitions != 0).map(|topic| &topic.name).collect();
        let mut fixed_count = None;
        for subtopology in self.subtopologies.clone() {
            for group in &subtopology.copartition_groups {
                let (followers, sources): (BTreeSet<&Str>, BTreeSet<&Str>) =
                    copartitioned(subtopology, group)
                        .flatten()
                        .partition(|topic| repartitions.contains(topic));
                let mut count = self.common_count(&sources)?;
                if count.is_none() && !followers.is_empty() {
                    // As in Kafka, the fixed counts of the whole topology apply, not only those of this group.
                    if fixed_count.is_none() {
                        fixed_count = self.common_count(&fixed)?;
                    }
                    count = fixed_count.or_else(|| followers.iter().map(|topic| self.of(topic)).max());
                }
                let Some(count) = count else { continue };
                for topic in followers {
                    let own = self.of(topic);
                    if own != count && fixed.contains(topic) {
                        return Err(mismatch(format!(
                            "repartition topic {topic} has {own} partitions, but is copartitioned with topics that have {count}"
                        )));
                    }
                    self.derived.insert(topic, count);
                }
            }
        }
        Ok(())
    }

    /// `None` without topics.
    fn common_count(&self, topics: &BTreeSet<&Str>) -> Result<Option<i32>, Failure> {
        let mut counts = topics.iter().map(|topic| (topic, self.of(topic)));
        let Some((first, count)) = counts.next() else { return Ok(None) };
        match counts.find(|(_, other)| *other != count) {
            Some((topic, other)) => Err(mismatch(format!(
                "copartitioned topics differ in their number of partitions: {first} has {count}, {topic} has {other}"
            ))),
            None => Ok(Some(count)),
        }
    }

    /// A subtopology has as many tasks as its largest input has partitions, and its changelogs have one partition for
    /// each. Returns the task counts.
    fn derive_changelogs(&mut self) -> Result<BTreeMap<Str, i32>, Failure> {
        let mut task_counts = BTreeMap::new();
        let mut changelogs = Vec::new();
        for subtopology in &self.subtopologies {
            let id = &subtopology.subtopology_id;
            let count = inputs(subtopology).map(|topic| self.of(topic)).max();
            let count =
                count.ok_or_else(|| Failure::Invalid(format!("subtopology {id} has no source topics")))?;
            task_counts.insert(id.clone(), count);
            changelogs.extend(names(&subtopology.state_changelog_topics).map(|topic| (topic, count)));
        }
        self.derived.extend(changelogs);
        Ok(task_counts)
    }
}

fn creatable(topic: &TopicInfo, num_partitions: i32) -> CreatableTopic {
    let configs = topic.topic_configs.iter().map(|config| CreatableTopicConfig {
        name: config.key.clone(),
        value: Some(config.value.clone()),
        ..Default::default()
    });
    CreatableTopic {
        name: topic.name.clone(),
        num_partitions,
        // A topology says 0 for the broker's default, and CreateTopics says -1.
        replication_factor: if topic.replication_factor == 0 { -1 } else { topic.replication_factor },
        configs: configs.collect(),
        ..Default::default()
    }
}

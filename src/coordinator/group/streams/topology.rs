//! The topology of a streams group: its subtopologies, and the topics that they read and write.

use std::collections::{BTreeMap, BTreeSet};

use klamm_protocol::messages::streams_group_heartbeat_request as request;
use klamm_protocol::messages::streams_group_topology_value::{
    CopartitionGroup, StreamsGroupTopologyValue, Subtopology, TopicConfig, TopicInfo,
};
use klamm_protocol::{ApiError, ErrorCode, Str};

use super::records::detached;
use crate::partition::java_hash;

#[derive(Debug, PartialEq)]
pub(super) struct Topology {
    pub(super) epoch: i32,
    pub(super) subtopologies: BTreeMap<Str, Subtopology>,
    /// The source, repartition and changelog topics.
    pub(super) required_topics: BTreeSet<Str>,
    /// The subtopology that reads each source and repartition topic.
    readers: BTreeMap<Str, Str>,
    /// The subtopology ids in the order in which Kafka visits them.
    order: Vec<Str>,
}

impl Topology {
    pub(super) fn new(value: &StreamsGroupTopologyValue) -> Self {
        let StreamsGroupTopologyValue { epoch, mut subtopologies, .. } = detached(value);
        sort_as_java_hash_map(&mut subtopologies);
        let mut readers = BTreeMap::new();
        let mut required_topics = BTreeSet::new();
        for subtopology in &subtopologies {
            readers
                .extend(inputs(subtopology).map(|topic| (topic.clone(), subtopology.subtopology_id.clone())));
            required_topics
                .extend(inputs(subtopology).chain(names(&subtopology.state_changelog_topics)).cloned());
        }
        let order: Vec<Str> =
            subtopologies.iter().map(|subtopology| subtopology.subtopology_id.clone()).collect();
        let subtopologies = order.iter().cloned().zip(subtopologies).collect();
        Self { epoch, subtopologies, required_topics, readers, order }
    }

    pub(super) fn reader_of(&self, topic: &str) -> Option<&Str> {
        self.readers.get(topic)
    }

    /// Derived partition counts can depend on this order, and must not change when the group moves to or from a Kafka
    /// broker.
    pub(super) fn in_kafkas_order(&self) -> Vec<&Subtopology> {
        self.order.iter().filter_map(|id| self.subtopologies.get(id)).collect()
    }
}

/// Sorts by the bucket of the id in a `java.util.HashMap` of this size.
fn sort_as_java_hash_map(subtopologies: &mut [Subtopology]) {
    let buckets = (subtopologies.len() * 4).div_ceil(3).next_power_of_two().max(16);
    subtopologies.sort_by_cached_key(|subtopology| {
        let hash = java_hash(&subtopology.subtopology_id).cast_unsigned();
        (hash ^ (hash >> 16)) as usize % buckets
    });
}

pub(super) fn names(topics: &[TopicInfo]) -> impl Iterator<Item = &Str> {
    topics.iter().map(|topic| &topic.name)
}

/// The topics that a subtopology reads.
pub(super) fn inputs(subtopology: &Subtopology) -> impl Iterator<Item = &Str> {
    subtopology.source_topics.iter().chain(names(&subtopology.repartition_source_topics))
}

/// The topics that are created for a subtopology.
pub(super) fn internal_topics(subtopology: &Subtopology) -> impl Iterator<Item = &TopicInfo> {
    subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics)
}

/// The topics of a copartition group; `None` for an index that is out of range.
pub(super) fn copartitioned<'a>(
    subtopology: &'a Subtopology,
    group: &'a CopartitionGroup,
) -> impl Iterator<Item = Option<&'a Str>> {
    let at = |index: &i16| usize::try_from(*index).ok();
    let sources = group.source_topics.iter().map(move |index| subtopology.source_topics.get(at(index)?));
    let repartitions = group.repartition_source_topics.iter();
    sources.chain(
        repartitions.map(move |index| Some(&subtopology.repartition_source_topics.get(at(index)?)?.name)),
    )
}

pub(super) fn invalid_topology(message: String) -> ApiError {
    ApiError::new(ErrorCode::StreamsInvalidTopology, message)
}

/// Checks what does not depend on the cluster's topics. Kafka could not load a topology with duplicates.
pub(super) fn check(topology: &StreamsGroupTopologyValue) -> Result<(), ApiError> {
    if topology.epoch < 0 {
        return Err(invalid_topology(format!("the topology epoch is negative: {}", topology.epoch)));
    }
    check_unique("subtopology", topology.subtopologies.iter().map(|it| &it.subtopology_id))?;
    for subtopology in &topology.subtopologies {
        check_unique("internal topic", internal_topics(subtopology).map(|topic| &topic.name))?;
        for TopicInfo { name, partitions, topic_configs, .. } in internal_topics(subtopology) {
            check_unique("topic setting", topic_configs.iter().map(|config| &config.key))?;
            if *partitions < 0 {
                return Err(invalid_topology(format!("topic {name} cannot have {partitions} partitions")));
            }
        }
        if let Some(topic) = subtopology.state_changelog_topics.iter().find(|topic| topic.partitions != 0) {
            let message =
                format!("changelog topic {} must leave its partition count to the broker", topic.name);
            return Err(invalid_topology(message));
        }
        let groups = subtopology.copartition_groups.iter();
        if groups.flat_map(|group| copartitioned(subtopology, group)).any(|topic| topic.is_none()) {
            let id = &subtopology.subtopology_id;
            return Err(invalid_topology(format!(
                "a copartition group of subtopology {id} has an index without a topic"
            )));
        }
    }
    Ok(())
}

fn check_unique<'a>(what: &str, mut names: impl Iterator<Item = &'a Str>) -> Result<(), ApiError> {
    let mut seen = BTreeSet::new();
    match names.find(|name| !seen.insert(*name)) {
        Some(name) => Err(invalid_topology(format!("the topology has {what} {name} twice"))),
        None => Ok(()),
    }
}

/// The record of the topology in a heartbeat.
pub(super) fn to_value(topology: &request::Topology) -> StreamsGroupTopologyValue {
    let config = |config: &request::KeyValue| TopicConfig {
        key: config.key.clone(),
        value: config.value.clone(),
        ..Default::default()
    };
    let topic = |topic: &request::TopicInfo| TopicInfo {
        name: topic.name.clone(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        topic_configs: topic.topic_configs.iter().map(config).collect(),
        ..Default::default()
    };
    let copartition_group = |group: &request::CopartitionGroup| CopartitionGroup {
        source_topics: group.source_topics.clone(),
        source_topic_regex: group.source_topic_regex.clone(),
        repartition_source_topics: group.repartition_source_topics.clone(),
        ..Default::default()
    };
    let subtopologies = topology.subtopologies.iter().map(|subtopology| Subtopology {
        subtopology_id: subtopology.subtopology_id.clone(),
        source_topics: subtopology.source_topics.clone(),
        source_topic_regex: subtopology.source_topic_regex.clone(),
        state_changelog_topics: subtopology.state_changelog_topics.iter().map(topic).collect(),
        repartition_sink_topics: subtopology.repartition_sink_topics.clone(),
        repartition_source_topics: subtopology.repartition_source_topics.iter().map(topic).collect(),
        copartition_groups: subtopology.copartition_groups.iter().map(copartition_group).collect(),
        ..Default::default()
    });
    StreamsGroupTopologyValue {
        epoch: topology.epoch,
        subtopologies: subtopologies.collect(),
        ..Default::default()
    }
}

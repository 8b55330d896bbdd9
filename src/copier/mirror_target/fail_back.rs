//! What a fail-back changes in the target before the mirror begins.

use std::collections::BTreeMap;

use klamm_client::mirror::MirrorSource;
use klamm_types::{TopicName, TopicPartition, Uuid};

use crate::{Group, GroupOffset};

#[derive(Default)]
pub struct FailBack {
    pub topics: Vec<Demotion>,
    /// The target's groups whose offsets in these topics change, as they are now.
    pub groups: Vec<Group>,
    /// The offset at which each partition is cut.
    pub ends: BTreeMap<TopicPartition, i64>,
}

/// A writable topic of the target that shares its past with the source's.
#[derive(Clone)]
pub struct Demotion {
    pub name: TopicName,
    pub id: Uuid,
    pub source: MirrorSource,
    pub source_partitions: usize,
}

impl FailBack {
    /// The part of a committed offset that the cut leaves.
    pub fn kept_of(&self, committed: &GroupOffset) -> i64 {
        self.ends.get(&committed.topic_partition()).map_or(committed.offset, |end| committed.offset.min(*end))
    }

    /// The offsets beyond the cuts, moved back to them. A group would otherwise skip the records that come next.
    pub(super) fn rewound_groups(&self) -> Vec<Group> {
        let rewound = |it: &GroupOffset| {
            let offset = self.kept_of(it);
            (offset < it.offset).then(|| GroupOffset { offset, leader_epoch: None, ..it.clone() })
        };
        let group = |it: &Group| Group {
            offsets: it.offsets.iter().filter_map(rewound).collect(),
            settings: BTreeMap::new(),
            ..it.clone()
        };
        self.groups.iter().map(group).collect()
    }
}

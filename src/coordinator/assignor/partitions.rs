//! [`Partitions`]: a compact, sorted set of partitions by topic id.

use std::collections::{BTreeMap, BTreeSet};

use klamm_types::Uuid;

/// Partitions by topic id. No topic is without a partition; topics and partitions are in ascending order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Partitions(Box<[(Uuid, Box<[i32]>)]>);

impl Partitions {
    /// From topics with their partitions, as messages list them.
    pub fn of_topics<'a>(topics: impl Iterator<Item = (Uuid, impl IntoIterator<Item = &'a i32>)>) -> Self {
        topics
            .flat_map(|(topic, partitions)| partitions.into_iter().map(move |index| (topic, *index)))
            .collect()
    }

    /// Converts to a message's topic list; `topic` builds one entry.
    pub fn listed<T>(&self, topic: impl Fn(Uuid, Vec<i32>) -> T) -> Vec<T> {
        self.iter().map(|(id, partitions)| topic(id, partitions.to_vec())).collect()
    }

    pub fn iter(&self) -> impl Iterator<Item = (Uuid, &[i32])> {
        self.0.iter().map(|(topic, partitions)| (*topic, &**partitions))
    }

    pub fn flat(&self) -> impl Iterator<Item = (Uuid, i32)> {
        self.iter()
            .flat_map(|(topic, partitions)| partitions.iter().map(move |partition| (topic, *partition)))
    }

    pub fn of(&self, topic: Uuid) -> &[i32] {
        let at = self.0.binary_search_by_key(&topic, |(id, _)| *id);
        at.ok().and_then(|at| self.0.get(at)).map_or(&[], |(_, partitions)| partitions)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromIterator<(Uuid, i32)> for Partitions {
    fn from_iter<I: IntoIterator<Item = (Uuid, i32)>>(partitions: I) -> Self {
        let mut sets: BTreeMap<Uuid, BTreeSet<i32>> = BTreeMap::new();
        for (topic, partition) in partitions {
            sets.entry(topic).or_default().insert(partition);
        }
        Self::from(sets)
    }
}

impl From<BTreeMap<Uuid, BTreeSet<i32>>> for Partitions {
    fn from(sets: BTreeMap<Uuid, BTreeSet<i32>>) -> Self {
        let topics = sets.into_iter().filter(|(_, partitions)| !partitions.is_empty());
        Self(topics.map(|(topic, partitions)| (topic, partitions.into_iter().collect())).collect())
    }
}

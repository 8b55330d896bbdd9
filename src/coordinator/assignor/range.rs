//! The range assignor: each subscriber gets a consecutive range of each topic's partitions, in member order (static
//! members first, by instance id; then the others by member id). The first subscribers get one extra partition if the
//! division is uneven. It is sticky only through that order.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use klamm_types::Uuid;

use super::{GroupSpec, Partitions, Subscriber};

struct Topic {
    partitions: i32,
    subscribers: i32,
    assigned_count: i32,
    served: i32,
}

impl Topic {
    /// The range of the next subscriber.
    fn next_run(&mut self) -> std::ops::Range<i32> {
        let one_more = i32::from(self.served < self.partitions % self.subscribers);
        let start = self.assigned_count;
        self.assigned_count = start + self.partitions / self.subscribers + one_more;
        self.served += 1;
        start..self.assigned_count
    }
}

pub(super) fn assign<'a>(group: &GroupSpec<'a>) -> BTreeMap<&'a str, Partitions> {
    let mut topics: BTreeMap<Uuid, Topic> = BTreeMap::new();
    for id in group.members.values().flat_map(|member| member.topics.iter()) {
        let partitions = group.partition_count(*id);
        let unserved = Topic { partitions, subscribers: 0, assigned_count: 0, served: 0 };
        topics.entry(*id).or_insert(unserved).subscribers += 1;
    }
    let mut members: Vec<_> = group.members.iter().collect();
    members.sort_by(|(id, member), (other_id, other)| order(id, member, other_id, other));
    let mut assignment = BTreeMap::new();
    for (id, member) in members {
        let mut owned = Vec::new();
        for topic in member.topics.iter() {
            let run = topics.get_mut(topic).map(Topic::next_run).unwrap_or_default();
            owned.extend(run.map(|partition| (*topic, partition)));
        }
        assignment.insert(*id, owned.into_iter().collect());
    }
    assignment
}

fn order(id: &str, member: &Subscriber<'_>, other_id: &str, other: &Subscriber<'_>) -> Ordering {
    match (member.instance_id, other.instance_id) {
        (Some(instance), Some(other_instance)) => instance.cmp(other_instance),
        (Some(_), None) => Ordering::Less,
        (None, Some(_)) => Ordering::Greater,
        (None, None) => id.cmp(other_id),
    }
}

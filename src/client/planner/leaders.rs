//! Balances preferred leaders by reordering replicas, which copies no data.
//!
//! The counts within each topic come first, because topics differ in their traffic; the totals break ties. A broker with
//! too many leaderships may share no partition with one that has too few, so a leadership can pass along a path of brokers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use klamm_types::Order as _;

use super::{Layout, Role};

/// The partitions of one topic, by their preferred leader and then by each other broker that could lead them.
type Graph = BTreeMap<i32, BTreeMap<i32, BTreeSet<usize>>>;

/// A partition and its next preferred leader.
type Step = (usize, i32);

pub(super) fn balance(layout: &mut Layout<'_>, planned: &[usize]) {
    let topics = layout.by_topic(planned);
    // One topic's changes alter the totals that the others have seen.
    while topics.iter().filter(|topic| balance_topic(layout, topic)).count() > 0 {}
}

/// Returns whether a leader has changed.
fn balance_topic(layout: &mut Layout<'_>, partitions: &[usize]) -> bool {
    let mut graph = Graph::new();
    partitions.iter().for_each(|&index| add(&mut graph, layout, index));
    let mut has_changed = false;
    while let Some(path) = next_path(&graph, |id| layout.leads(partitions[0], id)) {
        for (index, leader) in path {
            let mut replicas = layout.replicas[index].clone();
            for shared in graph.entry(replicas[0]).or_default().values_mut() {
                shared.remove(&index);
            }
            let position = replicas.iter().position(|&id| id == leader);
            replicas.swap(0, position.unwrap_or(0));
            layout.set(index, replicas);
            add(&mut graph, layout, index);
        }
        has_changed = true;
    }
    has_changed
}

fn add(graph: &mut Graph, layout: &Layout<'_>, index: usize) {
    let Some((&leader, followers)) = layout.replicas[index].split_first() else { return };
    for &follower in followers.iter().filter(|&&id| layout.role(id) == Role::Eligible) {
        graph.entry(leader).or_default().entry(follower).or_default().insert(index);
    }
}

/// A shortest path that improves the balance, from the busiest broker that has one.
fn next_path(graph: &Graph, leads: impl Fn(i32) -> (i64, i64)) -> Option<Vec<Step>> {
    let mut sources: Vec<i32> = graph.keys().copied().collect();
    sources.order_by_key(|&id| Reverse(leads(id)));
    // A broker that a busier source has reached in vain is of no use to a later one.
    let mut visited = BTreeSet::new();
    for source in sources {
        let (of_topic, total) = leads(source);
        visited.insert(source);
        let mut queue = VecDeque::from([(source, Vec::new())]);
        while let Some((broker, path)) = queue.pop_front() {
            if leads(broker) < (of_topic - 1, total - 1) {
                return Some(path);
            }
            let edges = graph.get(&broker).into_iter().flatten();
            let mut steps: Vec<Step> =
                edges.filter_map(|(&id, shared)| Some((*shared.first()?, id))).collect();
            steps.retain(|&(_, id)| visited.insert(id));
            steps.order_by_key(|&(_, id)| leads(id));
            queue.extend(steps.into_iter().map(|step| (step.1, [&path[..], &[step]].concat())));
        }
    }
    None
}

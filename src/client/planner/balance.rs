//! Balances replicas one move at a time. Every move strictly reduces the imbalance of its pass, so each pass
//! terminates.

use std::collections::{BTreeMap, BTreeSet};

use klamm_types::Order as _;

use super::Layout;

/// A move can make another one possible that the racks forbade, so the passes repeat. A second plan then finds nothing.
pub(super) fn replicas(layout: &mut Layout<'_>, planned: &[usize]) {
    loop {
        let before = layout.replicas.clone();
        racks(layout, planned);
        counts(layout, planned);
        if layout.replicas == before {
            return;
        }
    }
}

/// Spreads each partition over as many racks as possible.
pub(super) fn racks(layout: &mut Layout<'_>, planned: &[usize]) {
    let racks = layout.racks();
    for &index in planned {
        loop {
            let replicas = layout.replicas[index].clone();
            let now = layout.racks_of(&replicas);
            if now >= racks.min(replicas.len()) {
                break;
            }
            // Try the last replica first, so that leaders stay in place.
            let better = (0..replicas.len()).rev().find_map(|position| {
                let mut rest = replicas.clone();
                rest.remove(position);
                let candidate =
                    layout.best_broker(index, &rest).filter(|candidate| !replicas.contains(candidate))?;
                let mut after = replicas.clone();
                after[position] = candidate;
                (layout.racks_of(&after) > now).then_some(after)
            });
            let Some(after) = better else { break };
            layout.set(index, after);
        }
    }
}

/// Balances the replicas of each topic, and then the total.
fn counts(layout: &mut Layout<'_>, planned: &[usize]) {
    for topic in layout.by_topic(planned) {
        even_out(layout, topic, |layout, id| layout.of_topic(topic[0], id), |_, _, _, _| true);
    }
    // Move a replica only if its topic has more on the source than on the target, so that balanced topics stay
    // balanced.
    let keeps_topic =
        |layout: &Layout<'_>, index, from, to| layout.of_topic(index, from) > layout.of_topic(index, to);
    even_out(layout, planned, |layout, id| layout.load(id), keeps_topic);
}

/// Moves replicas to brokers that have at least two fewer, smallest logs first.
fn even_out(
    layout: &mut Layout<'_>,
    among: &[usize],
    amount: impl Fn(&Layout<'_>, i32) -> i64,
    allows: impl Fn(&Layout<'_>, usize, i32, i32) -> bool,
) {
    let mut candidates = Candidates::default();
    among.iter().for_each(|&index| candidates.add(layout, index));
    while let Some((index, after)) = next_move(layout, &candidates, &amount, &allows) {
        candidates.remove(layout, index);
        layout.set(index, after);
        candidates.add(layout, index);
    }
}

fn next_move(
    layout: &Layout<'_>,
    candidates: &Candidates,
    amount: &impl Fn(&Layout<'_>, i32) -> i64,
    allows: &impl Fn(&Layout<'_>, usize, i32, i32) -> bool,
) -> Option<(usize, Vec<i32>)> {
    let mut eligible_brokers = layout.eligible_brokers();
    eligible_brokers.order_by_key(|&id| (amount(layout, id), layout.load(id), id));
    for &from in eligible_brokers.iter().rev() {
        for &to in &eligible_brokers {
            if amount(layout, from) - amount(layout, to) < 2 {
                break;
            }
            let is_possible = |&(_, _, index): &Cost| {
                let replicas = &layout.replicas[index];
                replicas.contains(&from)
                    && !replicas.contains(&to)
                    && layout.keeps_racks(replicas, from, to)
                    && allows(layout, index, from, to)
            };
            let keeps_racks = |group: &&BTreeSet<Cost>| {
                group
                    .first()
                    .is_some_and(|&(_, _, index)| layout.keeps_racks(&layout.replicas[index], from, to))
            };
            let groups =
                candidates.held.get(&from).into_iter().flat_map(BTreeMap::values).filter(keeps_racks);
            let cheapest = groups.filter_map(|group| group.iter().copied().find(is_possible));
            let returning = candidates.left.get(&to).into_iter().flatten();
            let returning = returning.map(|&index| (0, layout.replicas[index][0] == from, index));
            if let Some((_, _, index)) = returning.filter(is_possible).chain(cheapest).min() {
                return Some((index, layout.replacing(index, from, to)));
            }
        }
    }
    None
}

/// The bytes that a move copies, whether it moves the preferred leader, and its partition.
type Cost = (u64, bool, usize);

/// The partitions that may move, by broker.
#[derive(Default)]
struct Candidates {
    /// Grouped by their racks, which allow or forbid a move for a whole group.
    held: BTreeMap<i32, BTreeMap<Vec<usize>, BTreeSet<Cost>>>,
    /// Those that the plan has at some point taken from the broker. Returning one copies nothing.
    left: BTreeMap<i32, BTreeSet<usize>>,
}

impl Candidates {
    fn add(&mut self, layout: &Layout<'_>, index: usize) {
        let replicas = &layout.replicas[index];
        for &id in replicas {
            self.group(layout, index, id).insert(cost(layout, index, id));
        }
        for &id in layout.placed[index].replicas.iter().filter(|id| !replicas.contains(id)) {
            self.left.entry(id).or_default().insert(index);
        }
    }

    fn remove(&mut self, layout: &Layout<'_>, index: usize) {
        for &id in &layout.replicas[index] {
            self.group(layout, index, id).remove(&cost(layout, index, id));
        }
    }

    fn group(&mut self, layout: &Layout<'_>, index: usize, id: i32) -> &mut BTreeSet<Cost> {
        let racks = layout.replicas[index].iter().filter_map(|&id| layout.rack(id)).collect();
        self.held.entry(id).or_default().entry(racks).or_default()
    }
}

/// Redirecting a replica that is already being moved costs nothing extra.
fn cost(layout: &Layout<'_>, index: usize, from: i32) -> Cost {
    let one = &layout.placed[index];
    (if one.replicas.contains(&from) { one.size_bytes } else { 0 }, layout.replicas[index][0] == from, index)
}

//! `simple`, the share group assignor: every partition has a member, and every member a partition.
//!
//! Topics with the same subscribers form one pool. In a pool of M members and P partitions, each partition has ⌈M / P⌉
//! members, as in Kafka, and the members' partition counts differ by at most one. A member retains its partitions as
//! far as these numbers allow.

use std::collections::BTreeMap;

use klamm_types::Uuid;

use super::{Partitions, Subscriber};

pub(crate) const NAME: &str = "simple";

type Partition = (Uuid, i32);

/// Distributes the `assignable` partitions. The result is in the order of `members`.
pub(crate) fn assign(members: &[Subscriber<'_>], assignable: &Partitions) -> Vec<Partitions> {
    let mut subscribers: BTreeMap<Uuid, Vec<usize>> = BTreeMap::new();
    for (index, member) in members.iter().enumerate() {
        member.topics.iter().for_each(|topic| subscribers.entry(*topic).or_default().push(index));
    }
    let mut pools: BTreeMap<&[usize], Vec<Partition>> = BTreeMap::new();
    for (topic, partitions) in assignable.iter() {
        if let Some(indexes) = subscribers.get(&topic) {
            pools.entry(indexes).or_default().extend(partitions.iter().map(|partition| (topic, *partition)));
        }
    }
    let mut assigned = vec![Vec::new(); members.len()];
    for (indexes, partitions) in pools {
        // The remainder goes to the members with the fewest partitions from other pools.
        let mut indexes = indexes.to_vec();
        indexes.sort_by_key(|index| assigned[*index].len());
        let before: Vec<&Partitions> = indexes.iter().map(|index| members[*index].assigned).collect();
        for (index, assignment) in indexes.into_iter().zip(distribute(&before, &partitions)) {
            assigned[index].extend(assignment);
        }
    }
    assigned.into_iter().map(Partitions::from_iter).collect()
}

/// Distributes the partitions of one pool; `before` is each member's previous assignment.
fn distribute(before: &[&Partitions], partitions: &[Partition]) -> Vec<Vec<Partition>> {
    let sharing = before.len().div_ceil(partitions.len());
    let slots = sharing * partitions.len();
    let quota = slots / before.len();
    let mut spare = slots % before.len();
    let mut open = OpenSlots(partitions.iter().map(|partition| (*partition, sharing)).collect());
    let mut assignments = vec![Vec::new(); before.len()];
    let mut former: Vec<_> = before.iter().map(|partitions| partitions.flat()).collect();
    for (assignment, former) in assignments.iter_mut().zip(&mut former) {
        assignment.extend(former.filter(|partition| open.take(*partition)).take(quota));
    }
    for (assignment, former) in assignments.iter_mut().zip(&mut former) {
        if spare > 0
            && let Some(partition) = former.find(|partition| open.take(*partition))
        {
            assignment.push(partition);
            spare -= 1;
        }
    }
    // Round-robin, so that a topic is spread over the members. The last round fills the spare slots.
    for size in 0..=quota {
        for assignment in assignments.iter_mut().filter(|assignment| assignment.len() == size) {
            let next =
                open.0.keys().copied().find(|partition| sharing == 1 || !assignment.contains(partition));
            assignment.extend(next.filter(|partition| open.take(*partition)));
        }
    }
    assignments
}

/// How many more members each partition needs.
struct OpenSlots(BTreeMap<Partition, usize>);

impl OpenSlots {
    fn take(&mut self, partition: Partition) -> bool {
        let Some(open) = self.0.get_mut(&partition) else { return false };
        *open -= 1;
        if *open == 0 {
            self.0.remove(&partition);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: Uuid = Uuid([1; 16]);
    const B: Uuid = Uuid([2; 16]);

    fn of_a(before: &[Partitions], partitions: i32) -> Vec<Partitions> {
        let member = |assigned| Subscriber { instance_id: None, topics: [A].into(), assigned };
        let members: Vec<_> = before.iter().map(member).collect();
        assign(&members, &(0..partitions).map(|partition| (A, partition)).collect())
    }

    #[test]
    fn from_any_size_to_any_other_the_assignment_is_balanced_and_then_stays() {
        for (partitions, first, then) in
            (1..10).flat_map(|p| (1..14).flat_map(move |first| (1..14).map(move |then| (p, first, then))))
        {
            let case = format!("{partitions} partitions, {first} members, then {then}");
            let mut before = of_a(&vec![Partitions::default(); first], partitions);
            before.rotate_left(first / 2);
            before.resize(then, Partitions::default());
            let after = of_a(&before, partitions);
            for partition in 0..partitions {
                let readers = after.iter().filter(|assignment| assignment.of(A).contains(&partition)).count();
                assert_eq!(readers, then.div_ceil(partitions as usize), "{case}");
            }
            let sizes = after.iter().map(|assignment| assignment.of(A).len());
            let least = sizes.clone().min().unwrap();
            let most = sizes.max().unwrap();
            assert!(least >= 1 && most - least <= 1, "{case}");
            assert_eq!(of_a(&after, partitions), after, "{case}");
        }
    }

    #[test]
    fn only_the_partitions_for_a_new_member_move() {
        let mut before = of_a(&vec![Partitions::default(); 3], 13);
        before.insert(0, Partitions::default());
        let after = of_a(&before, 13);
        assert_eq!(after[0].of(A).len(), 3);
        for (before, after) in before.iter().zip(&after).skip(1) {
            assert!(after.of(A).iter().all(|partition| before.of(A).contains(partition)));
        }
    }

    #[test]
    fn members_get_only_assignable_partitions_of_their_own_topics() {
        let stale: Partitions = [(A, 1), (B, 0)].into_iter().collect();
        let member =
            |topics: &[Uuid]| Subscriber { instance_id: None, topics: topics.into(), assigned: &stale };
        let members = [member(&[A]), member(&[A, B]), member(&[B]), member(&[])];
        let after = assign(&members, &[(A, 0), (A, 2), (B, 0)].into_iter().collect());
        let after: Vec<Vec<_>> = after.iter().map(|assignment| assignment.flat().collect()).collect();
        assert_eq!(after, [vec![(A, 0)], vec![(A, 2), (B, 0)], vec![(B, 0)], vec![]]);
    }
}

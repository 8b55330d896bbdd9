//! Places replicas with as few moves as possible. The planner is deterministic and does no I/O.
//!
//! A replica stays on its broker if it can. A new or displaced replica goes to the broker with the fewest replicas of
//! its topic, then the fewest overall, preferring a rack that has no other replica of the partition.

mod balance;

use std::collections::{BTreeMap, BTreeSet};

use klamm_types::TopicPartition;
use thiserror::Error;

/// How a plan may use a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Keeps its replicas and may receive more. A `Frozen` broker keeps them but receives none.
    Eligible,
    Frozen,
    /// Receives no replicas. The controller rejects any new assignment that names it, so it keeps only those of
    /// partitions that stay as they are.
    Cordoned,
    /// All planned replicas are moved away.
    Excluded,
}

#[derive(Debug, Clone)]
pub struct Broker {
    pub id: i32,
    pub rack: Option<String>,
    pub role: Role,
}

#[derive(Debug, Clone)]
pub struct CurrentAssignment {
    pub partition: TopicPartition,
    pub replicas: Vec<i32>,
    pub size_bytes: u64,
    /// Unplanned partitions only contribute to the brokers' load.
    pub is_planned: bool,
}

#[derive(Debug, Clone, Copy, Default)]
pub struct PlanOptions {
    /// `None` keeps each partition's current factor.
    pub replication_factor: Option<usize>,
    /// Also move replicas that could stay, to balance the brokers.
    pub balances: bool,
    pub ignores_racks: bool,
}

/// A partition whose replicas, or their order, change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    pub partition: TopicPartition,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
    pub size_bytes: u64,
}

impl Change {
    /// The brokers that receive a new replica.
    pub fn adding(&self) -> impl Iterator<Item = i32> {
        self.to.iter().copied().filter(|id| !self.from.contains(id))
    }

    pub fn copied_bytes(&self) -> u64 {
        self.size_bytes * self.adding().count() as u64
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PlanError {
    #[error(
        "{partition} needs {needed} replicas, but can be placed on only {}",
        klamm_types::plural(there, "broker")
    )]
    TooFewBrokers { partition: TopicPartition, needed: usize, there: usize },
    /// Only some brokers have a rack, so rack-aware placement is impossible.
    #[error(
        "broker {without} has no rack but broker {with} has one: set a rack on all brokers, or use '--ignore-racks'"
    )]
    SomeRacks { without: i32, with: i32 },
}

/// Returns the changes in the order of `placed`.
pub fn plan(
    placed: &[CurrentAssignment],
    brokers: &[Broker],
    options: PlanOptions,
) -> Result<Vec<Change>, PlanError> {
    let mut layout = Layout::new(placed, brokers, options.ignores_racks)?;
    let mut planned: Vec<usize> = (0..placed.len()).filter(|&index| placed[index].is_planned).collect();
    for &index in &planned {
        layout.resize(index, options.replication_factor)?;
    }
    planned.retain(|&index| layout.replicas[index].iter().all(|&id| layout.role(id) != Role::Cordoned));
    if options.balances {
        balance::racks(&mut layout, &planned);
        balance::replicas(&mut layout, &planned);
        balance::leaders(&mut layout, &planned);
    } else {
        let changed: Vec<usize> =
            planned.into_iter().filter(|&index| layout.replicas[index] != placed[index].replicas).collect();
        balance::leaders(&mut layout, &changed);
    }
    let changes = placed.iter().zip(layout.replicas).filter(|(before, after)| before.replicas != *after);
    Ok(changes
        .map(|(before, after)| Change {
            partition: before.partition.clone(),
            from: before.replicas.clone(),
            to: after,
            size_bytes: before.size_bytes,
        })
        .collect())
}

/// The assignment being planned, with replica counts kept up to date.
struct Layout<'a> {
    placed: &'a [CurrentAssignment],
    replicas: Vec<Vec<i32>>,
    brokers: BTreeMap<i32, &'a Broker>,
    has_racks: bool,
    load: BTreeMap<i32, i64>,
    /// The number of partitions, by preferred leader.
    leads: BTreeMap<i32, i64>,
    /// The number of replicas, by topic and broker.
    of_topic: BTreeMap<(&'a str, i32), i64>,
}

impl<'a> Layout<'a> {
    fn new(
        placed: &'a [CurrentAssignment],
        brokers: &'a [Broker],
        ignores_racks: bool,
    ) -> Result<Self, PlanError> {
        let counting = brokers.iter().filter(|broker| broker.role != Role::Excluded);
        let with = counting.clone().find(|broker| broker.rack.is_some());
        let without = counting.clone().find(|broker| broker.rack.is_none());
        if let (Some(with), Some(without), false) = (with, without, ignores_racks) {
            return Err(PlanError::SomeRacks { without: without.id, with: with.id });
        }
        let mut layout = Self {
            placed,
            replicas: placed.iter().map(|one| one.replicas.clone()).collect(),
            brokers: brokers.iter().map(|broker| (broker.id, broker)).collect(),
            has_racks: with.is_some() && !ignores_racks,
            load: BTreeMap::new(),
            leads: BTreeMap::new(),
            of_topic: BTreeMap::new(),
        };
        for (index, one) in placed.iter().enumerate() {
            layout.count(index, &one.replicas, 1);
        }
        Ok(layout)
    }

    fn count(&mut self, index: usize, replicas: &[i32], by: i64) {
        let topic = self.placed[index].partition.topic.as_str();
        for &id in replicas {
            *self.load.entry(id).or_default() += by;
            *self.of_topic.entry((topic, id)).or_default() += by;
        }
        if let Some(&first) = replicas.first() {
            *self.leads.entry(first).or_default() += by;
        }
    }

    fn set(&mut self, index: usize, replicas: Vec<i32>) {
        let before = std::mem::take(&mut self.replicas[index]);
        self.count(index, &before, -1);
        self.count(index, &replicas, 1);
        self.replicas[index] = replicas;
    }

    fn eligible_brokers(&self) -> Vec<i32> {
        let eligible_brokers = self.brokers.values().filter(|broker| broker.role == Role::Eligible);
        eligible_brokers.map(|broker| broker.id).collect()
    }

    fn load(&self, id: i32) -> i64 {
        self.load.get(&id).copied().unwrap_or(0)
    }

    fn leads(&self, id: i32) -> i64 {
        self.leads.get(&id).copied().unwrap_or(0)
    }

    fn of_topic(&self, index: usize, id: i32) -> i64 {
        let topic = self.placed[index].partition.topic.as_str();
        self.of_topic.get(&(topic, id)).copied().unwrap_or(0)
    }

    fn role(&self, id: i32) -> Role {
        // An unregistered broker keeps no replicas.
        self.brokers.get(&id).map_or(Role::Excluded, |broker| broker.role)
    }

    fn rack(&self, id: i32) -> Option<&str> {
        if self.has_racks { self.brokers.get(&id)?.rack.as_deref() } else { None }
    }

    /// How many of `replicas` are in the rack of broker `id`.
    fn in_rack_of(&self, id: i32, replicas: &[i32]) -> usize {
        match self.rack(id) {
            Some(rack) => replicas.iter().filter(|&&other| self.rack(other) == Some(rack)).count(),
            None => 0,
        }
    }

    /// The number of distinct racks of `replicas`.
    fn racks_of(&self, replicas: &[i32]) -> usize {
        replicas.iter().filter_map(|&id| self.rack(id)).collect::<BTreeSet<_>>().len()
    }

    /// The number of racks with an eligible broker.
    fn racks(&self) -> usize {
        self.racks_of(&self.eligible_brokers())
    }

    /// The best broker for one more replica of a partition; `None` if no broker is left.
    fn best_broker(&self, index: usize, replicas: &[i32]) -> Option<i32> {
        let free = self.eligible_brokers().into_iter().filter(|id| !replicas.contains(id));
        free.min_by_key(|&id| (self.in_rack_of(id, replicas), self.of_topic(index, id), self.load(id), id))
    }

    /// The replica to drop: never the preferred leader; otherwise prefer an ineligible broker, then a shared rack, then
    /// the highest load.
    fn most_dispensable(&self, index: usize, replicas: &[i32]) -> Option<i32> {
        let others = replicas.iter().copied().skip(1);
        others.max_by_key(|&id| {
            let is_weak = self.role(id) != Role::Eligible;
            (is_weak, self.in_rack_of(id, replicas), self.of_topic(index, id), self.load(id), id)
        })
    }

    /// Removes replicas from excluded brokers, and adds or drops replicas to reach the replication factor.
    fn resize(&mut self, index: usize, replication_factor: Option<usize>) -> Result<(), PlanError> {
        let before = self.replicas[index].clone();
        let needed = replication_factor.unwrap_or(before.len());
        let mut kept: Vec<i32> =
            before.iter().copied().filter(|&id| self.role(id) != Role::Excluded).collect();
        if kept.len() != before.len() || needed != before.len() {
            kept.retain(|&id| self.role(id) != Role::Cordoned);
        }
        while kept.len() > needed {
            let Some(dropped) = self.most_dispensable(index, &kept) else { break };
            kept.retain(|&id| id != dropped);
        }
        // A new replica takes the position of a removed one, so that a preferred leader's replacement becomes the
        // preferred leader.
        let mut after: Vec<Option<i32>> = before.iter().map(|&id| kept.contains(&id).then_some(id)).collect();
        while kept.len() < needed {
            let Some(candidate) = self.best_broker(index, &kept) else {
                let partition = self.placed[index].partition.clone();
                return Err(PlanError::TooFewBrokers { partition, needed, there: kept.len() });
            };
            kept.push(candidate);
            match after.iter_mut().find(|slot| slot.is_none()) {
                Some(slot) => *slot = Some(candidate),
                None => after.push(Some(candidate)),
            }
        }
        self.set(index, after.into_iter().flatten().collect());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// xorshift: the same seed, the same cluster.
    struct Random(u64);

    impl Random {
        /// Below `limit`.
        fn below(&mut self, limit: usize) -> usize {
            self.0 ^= self.0 << 13;
            self.0 ^= self.0 >> 7;
            self.0 ^= self.0 << 17;
            (self.0 >> 11) as usize % limit
        }
    }

    fn brokers(roles: &[Role], racks: Option<i32>) -> Vec<Broker> {
        let broker = |(index, &role): (usize, &Role)| {
            let id = i32::try_from(index).unwrap() + 1;
            Broker { id, rack: racks.map(|racks| format!("r{}", id % racks)), role }
        };
        roles.iter().enumerate().map(broker).collect()
    }

    fn placed(name: &str, replicas: &[i32]) -> CurrentAssignment {
        let partition = TopicPartition::from_dir_name(name).unwrap();
        CurrentAssignment { partition, replicas: replicas.to_vec(), size_bytes: 10, is_planned: true }
    }

    fn targets(changes: &[Change]) -> Vec<(String, Vec<i32>)> {
        changes.iter().map(|change| (change.partition.to_string(), change.to.clone())).collect()
    }

    #[test]
    fn a_decommissioned_broker_is_emptied_and_nothing_else_moves() {
        use Role::{Eligible, Excluded};
        let there = [placed("a-0", &[1, 2]), placed("a-1", &[2, 3]), placed("a-2", &[3, 1])];
        let brokers = brokers(&[Eligible, Eligible, Excluded, Eligible], None);
        let changes = plan(&there, &brokers, PlanOptions::default()).unwrap();
        assert_eq!(
            targets(&changes),
            [("a-1".to_owned(), vec![2, 4]), ("a-2".to_owned(), vec![4, 1])],
            "broker 4 has nothing yet, and comes where 3 was"
        );
        assert_eq!(changes[0].copied_bytes(), 10);
    }

    #[test]
    fn a_replication_factor_adds_and_removes_in_other_racks() {
        use Role::Eligible;
        let there = [placed("a-0", &[1])];
        let brokers = brokers(&[Eligible; 4], Some(2));
        let options = PlanOptions { replication_factor: Some(2), ..Default::default() };
        let more = plan(&there, &brokers, options).unwrap();
        assert_eq!(targets(&more), [("a-0".to_owned(), vec![1, 2])], "3 shares the rack of 1");
        let there = [placed("a-0", &[1, 3, 2])];
        let fewer = plan(&there, &brokers, options).unwrap();
        assert_eq!(targets(&fewer), [("a-0".to_owned(), vec![1, 2])]);
        let options = PlanOptions { replication_factor: Some(5), ..Default::default() };
        let error = plan(&there, &brokers, options).unwrap_err();
        assert!(matches!(error, PlanError::TooFewBrokers { needed: 5, there: 4, .. }));
    }

    #[test]
    fn a_broker_that_is_down_keeps_its_replicas_and_gets_no_new_ones() {
        use Role::{Eligible, Frozen};
        let there = [placed("a-0", &[1, 3])];
        let options = PlanOptions { replication_factor: Some(3), ..Default::default() };
        let some = brokers(&[Eligible, Eligible, Frozen, Frozen], None);
        let changes = plan(&there, &some, options).unwrap();
        assert_eq!(targets(&changes), [("a-0".to_owned(), vec![1, 3, 2])]);
        assert_eq!(
            plan(&there, &brokers(&[Eligible, Eligible, Frozen], None), PlanOptions::default()).unwrap(),
            []
        );
    }

    #[test]
    fn no_new_assignment_names_a_cordoned_broker() {
        use Role::{Cordoned, Eligible, Excluded};
        let there =
            [placed("a-0", &[1, 3]), placed("a-1", &[1, 3]), placed("a-2", &[4, 3]), placed("a-3", &[1, 4])];
        let brokers = brokers(&[Eligible, Eligible, Cordoned, Excluded, Eligible], None);
        for balances in [false, true] {
            let changes = plan(&there, &brokers, PlanOptions { balances, ..Default::default() }).unwrap();
            let changed: Vec<i32> = changes.iter().map(|change| change.partition.partition).collect();
            assert_eq!(changed, [2, 3], "the others keep their replicas on broker 3");
            assert!(
                changes.iter().all(|change| change.to.len() == 2 && !change.to.contains(&3)),
                "{changes:?}"
            );
        }
    }

    #[test]
    fn racks_on_only_some_brokers_are_rejected() {
        let mut some = brokers(&[Role::Eligible; 2], Some(2));
        some[1].rack = None;
        let there = [placed("a-0", &[1])];
        assert_eq!(
            plan(&there, &some, PlanOptions::default()).unwrap_err(),
            PlanError::SomeRacks { without: 2, with: 1 }
        );
        assert!(plan(&there, &some, PlanOptions { ignores_racks: true, ..Default::default() }).is_ok());
    }

    /// On random clusters, every plan is valid for a controller and satisfies its options.
    #[test]
    fn random_plans_satisfy_their_invariants() {
        let seed = std::env::var("KLAMM_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(7);
        let rounds = std::env::var("KLAMM_ROUNDS").ok().and_then(|rounds| rounds.parse().ok()).unwrap_or(300);
        for round in 0..rounds {
            let seed = seed + round;
            check_one(seed);
        }
    }

    fn check_one(seed: u64) {
        let mut random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
        let count = 3 + random.below(5);
        let racks = [None, Some(2), Some(3)][random.below(3)];
        let mut roles = vec![Role::Eligible; count];
        let decommissions = random.below(5) < 2;
        if decommissions {
            roles[random.below(count)] = Role::Excluded;
        }
        let brokers = brokers(&roles, racks);
        let factor = 1 + random.below(3.min(count - usize::from(decommissions)));
        let mut there = Vec::new();
        for topic in 0..=random.below(5) {
            for partition in 0..=random.below(11) {
                let mut ids: Vec<i32> = brokers.iter().map(|broker| broker.id).collect();
                let replicas: Vec<i32> =
                    (0..factor).map(|_| ids.swap_remove(random.below(ids.len()))).collect();
                let mut one = placed(&format!("t{topic}-{partition}"), &replicas);
                one.size_bytes = random.below(100) as u64;
                there.push(one);
            }
        }
        let balances = random.below(2) == 0;
        let options = PlanOptions { balances, ..Default::default() };
        let changes = plan(&there, &brokers, options).unwrap();
        let leaving: BTreeSet<i32> =
            brokers.iter().filter(|broker| broker.role == Role::Excluded).map(|broker| broker.id).collect();
        let mut load: BTreeMap<i32, i64> =
            brokers.iter().filter(|b| b.role == Role::Eligible).map(|b| (b.id, 0)).collect();
        for one in &there {
            let change = changes.iter().find(|change| change.partition == one.partition);
            let after = change.map_or(&one.replicas, |change| &change.to);
            let distinct: BTreeSet<_> = after.iter().collect();
            assert_eq!(distinct.len(), factor, "seed {seed}: {one:?} {after:?}");
            assert!(after.iter().all(|id| !leaving.contains(id)), "seed {seed}: {one:?} {after:?}");
            if !balances {
                let left = one.replicas.iter().filter(|id| leaving.contains(id)).count();
                let moved = change.map_or(0, |change| change.adding().count());
                assert_eq!(moved, left, "seed {seed}: only what must move does");
            }
            if balances && let Some(racks) = racks {
                let rack = |id: &i32| brokers.iter().find(|b| b.id == *id).unwrap().rack.clone();
                let there: BTreeSet<_> = load.keys().map(rack).collect();
                let most = factor.min(there.len()).min(usize::try_from(racks).unwrap());
                let racks: BTreeSet<_> = after.iter().map(rack).collect();
                assert_eq!(racks.len(), most, "seed {seed}: {one:?} {after:?}");
            }
            after.iter().for_each(|id| *load.entry(*id).or_default() += 1);
        }
        if balances && racks.is_none() {
            let least = load.values().min().unwrap();
            let most = load.values().max().unwrap();
            assert!(most - least <= 1, "seed {seed}: {load:?}");
        }
        assert_eq!(plan(&there, &brokers, options).unwrap(), changes, "seed {seed}: the same again");
    }
}

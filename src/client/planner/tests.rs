//! Plans for chosen and for random clusters.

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
    CurrentAssignment {
        partition,
        replicas: replicas.to_vec(),
        in_sync: replicas.to_vec(),
        offline: Vec::new(),
        is_moving: false,
        size_bytes: 10,
        is_planned: true,
    }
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
    use Role::{Down, Eligible};
    let there = [placed("a-0", &[1, 3])];
    let options = PlanOptions { replication_factor: Some(3), ..Default::default() };
    let some = brokers(&[Eligible, Eligible, Down, Down], None);
    let changes = plan(&there, &some, options).unwrap();
    assert_eq!(targets(&changes), [("a-0".to_owned(), vec![1, 3, 2])]);
    assert_eq!(
        plan(&there, &brokers(&[Eligible, Eligible, Down], None), PlanOptions::default()).unwrap(),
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
        assert!(changes.iter().all(|change| change.to.len() == 2 && !change.to.contains(&3)), "{changes:?}");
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

#[test]
fn a_lower_replication_factor_drops_the_dead_replica_unless_it_alone_is_in_sync() {
    let brokers = brokers(&[Role::Eligible, Role::Eligible, Role::Down], None);
    let options = PlanOptions { replication_factor: Some(1), ..Default::default() };
    for replicas in [[3, 1], [1, 3]] {
        for (in_sync, kept) in [(vec![1], 1), (vec![3], 3), (vec![], 3)] {
            let there = [CurrentAssignment { in_sync, ..placed("a-0", &replicas) }];
            assert_eq!(plan(&there, &brokers, options).unwrap()[0].to, [kept], "{there:?}");
        }
    }
}

#[test]
fn new_brokers_lead_their_share_of_every_topic() {
    let topic = |name: &'static str, partitions: i32| {
        (0..partitions).map(move |at| placed(&format!("{name}-{at}"), &[0, 1, 2].map(|it| (at + it) % 3 + 1)))
    };
    let there: Vec<_> = topic("__consumer_offsets", 48).chain(topic("orders", 12)).collect();
    let options = PlanOptions { balances: true, ..Default::default() };
    let changes = plan(&there, &brokers(&[Role::Eligible; 6], None), options).unwrap();
    assert_eq!(changes.iter().flat_map(Change::adding).count(), 90, "half of the replicas move");
    let after = applied(&there, &changes);
    for id in 1..=6 {
        assert_eq!(after[48..].iter().filter(|one| one.replicas[0] == id).count(), 2, "broker {id}");
    }
}

fn applied(before: &[CurrentAssignment], changes: &[Change]) -> Vec<CurrentAssignment> {
    let mut after = before.to_vec();
    for change in changes {
        after.iter_mut().find(|one| one.partition == change.partition).unwrap().replicas = change.to.clone();
    }
    after
}

#[test]
fn random_plans_satisfy_their_invariants() {
    let first = std::env::var("KLAMM_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(7);
    let rounds = std::env::var("KLAMM_ROUNDS").ok().and_then(|rounds| rounds.parse().ok()).unwrap_or(1_000);
    for seed in first..first + rounds {
        let case = Case::new(seed);
        let changes = plan(&case.before, &case.brokers, case.options).unwrap();
        let after = applied(&case.before, &changes);
        case.before
            .iter()
            .zip(&after)
            .for_each(|(before, after)| case.check_partition(before, &after.replicas));
        case.check_balance(&after);
        assert_eq!(plan(&after, &case.brokers, case.options).unwrap(), [], "seed {seed}: a second plan");
        let mut under_way = after;
        for (before, one) in case.before.iter().zip(&mut under_way).step_by(2) {
            one.is_moving |= before.replicas != one.replicas;
        }
        assert_eq!(
            plan(&under_way, &case.brokers, case.options).unwrap(),
            [],
            "seed {seed}: during the move"
        );
    }
}

/// A random cluster, with racks, brokers that are down or leave, and moves under way.
struct Case {
    seed: u64,
    brokers: Vec<Broker>,
    before: Vec<CurrentAssignment>,
    options: PlanOptions,
}

impl Case {
    fn new(seed: u64) -> Self {
        let mut random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
        let mut roles = vec![Role::Eligible; 3 + random.below(5)];
        for role in [Role::Excluded, Role::Down, Role::Down] {
            if random.below(4) == 0 {
                roles.insert(random.below(roles.len()), role);
            }
        }
        let options = PlanOptions {
            balances: random.below(2) == 0,
            replication_factor: (random.below(3) == 0).then(|| 1 + random.below(3)),
            ignores_racks: false,
        };
        let brokers = brokers(&roles, [None, None, Some(2), Some(3)][random.below(4)]);
        let mut case = Self { seed, brokers, before: Vec::new(), options };
        let has_moves = random.below(3) == 0;
        let old_brokers = 3 + random.below(roles.len() - 2);
        for topic in 0..=random.below(5) {
            let factor = 1 + random.below(3);
            for partition in 0..=random.below(20) {
                let mut ids: Vec<i32> = (1..).take(old_brokers).collect();
                let replicas: Vec<i32> =
                    (0..factor).map(|_| ids.swap_remove(random.below(ids.len()))).collect();
                let mut one = placed(&format!("t{topic}-{partition}"), &replicas);
                one.size_bytes = random.below(100) as u64;
                one.is_moving = has_moves && random.below(4) == 0;
                one.in_sync.retain(|&id| case.broker(id).role != Role::Down);
                if one.in_sync.is_empty() || random.below(5) == 0 {
                    one.in_sync = vec![replicas[random.below(factor)]];
                }
                case.before.push(one);
            }
        }
        case
    }

    fn broker(&self, id: i32) -> &Broker {
        self.brokers.iter().find(|broker| broker.id == id).unwrap()
    }

    fn with_role(&self, role: Role) -> BTreeSet<i32> {
        self.brokers.iter().filter(|broker| broker.role == role).map(|broker| broker.id).collect()
    }

    fn check_partition(&self, one: &CurrentAssignment, replicas: &[i32]) {
        let about = format!("seed {}: {one:?} {replicas:?}", self.seed);
        let [before, after, in_sync] =
            [&one.replicas, replicas, &one.in_sync].map(|ids| BTreeSet::from_iter(ids.iter().copied()));
        let [eligible, down, excluded] =
            [Role::Eligible, Role::Down, Role::Excluded].map(|it| self.with_role(it));
        let factor = self.options.replication_factor.unwrap_or(before.len());
        assert_eq!((after.len(), replicas.len()), (factor, factor), "{about}");
        assert!(after.is_disjoint(&excluded) && (&after - &before).is_subset(&eligible), "{about}");
        let may_stay = &before - &excluded;
        if may_stay == before && factor == before.len() && (one.is_moving || !self.options.balances) {
            return assert_eq!(replicas, one.replicas, "{about}");
        }
        if self.options.balances {
            let racks =
                |ids: &BTreeSet<i32>| BTreeSet::from_iter(ids.iter().map(|&id| &self.broker(id).rack)).len();
            return assert!(racks(&after) >= factor.min(racks(&eligible)), "{about}");
        }
        assert_eq!((&after & &before).len(), factor.min(may_stay.len()), "only what must move does; {about}");
        assert_eq!(after.is_disjoint(&in_sync), may_stay.is_disjoint(&in_sync), "{about}");
        let drops_a_live_replica = !(&may_stay - &after).is_subset(&down);
        assert!(!drops_a_live_replica || (&after & &down).is_subset(&in_sync), "{about}");
    }

    /// Where nothing restricts the planner, the brokers' counts differ by at most one.
    fn check_balance(&self, after: &[CurrentAssignment]) {
        let is_restricted =
            self.brokers.iter().any(|broker| broker.rack.is_some() || broker.role == Role::Down)
                || after.iter().any(|one| one.is_moving);
        if is_restricted || !self.options.balances {
            return;
        }
        let check = |what: &str, ids: Vec<i32>| {
            let count = |id: &i32| ids.iter().filter(|it| *it == id).count();
            let counts: BTreeSet<usize> = self.with_role(Role::Eligible).iter().map(count).collect();
            assert!(
                counts.last().unwrap() - counts.first().unwrap() <= 1,
                "seed {}: {what} {counts:?}",
                self.seed
            );
        };
        check("replicas", after.iter().flat_map(|one| one.replicas.clone()).collect());
        for topic in after.chunk_by(|one, next| one.partition.topic == next.partition.topic) {
            check("a topic's replicas", topic.iter().flat_map(|one| one.replicas.clone()).collect());
            check("a topic's leaders", topic.iter().map(|one| one.replicas[0]).collect());
        }
    }
}

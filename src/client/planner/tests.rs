//! Plans for chosen and for random clusters.

use super::*;

const BALANCES: [Option<Balance>; 3] = [None, Some(Balance::Replicas), Some(Balance::Bytes)];
const BY_BYTES: PlanOptions =
    PlanOptions { balance: Some(Balance::Bytes), replication_factor: None, ignores_racks: false };
const MIB: u64 = 1 << 20;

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
    for balance in BALANCES {
        let changes = plan(&there, &brokers, PlanOptions { balance, ..Default::default() }).unwrap();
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
    let options = PlanOptions { balance: Some(Balance::Replicas), ..Default::default() };
    let changes = plan(&there, &brokers(&[Role::Eligible; 6], None), options).unwrap();
    assert_eq!(changes.iter().flat_map(Change::adding).count(), 90, "half of the replicas move");
    let after = applied(&there, &changes);
    for id in 1..=6 {
        assert_eq!(after[48..].iter().filter(|one| one.replicas[0] == id).count(), 2, "broker {id}");
    }
}

/// A topic with one replica for each of these sizes in MiB, by broker.
fn sized(by_broker: &[&[u64]]) -> Vec<CurrentAssignment> {
    let replicas = by_broker.iter().zip(1..).flat_map(|(sizes, id)| sizes.iter().map(move |size| (size, id)));
    let topic =
        |(at, (size, id))| CurrentAssignment { size_bytes: size * MIB, ..placed(&format!("t{at}-0"), &[id]) };
    replicas.enumerate().map(topic).collect()
}

/// The MiB on each broker after the plan, and the MiB that it copies.
fn outcome(there: &[CurrentAssignment], roles: &[Role], options: PlanOptions) -> (Vec<u64>, u64) {
    let changes = plan(there, &brokers(roles, None), options).unwrap();
    let after = applied(there, &changes);
    let sizes = (1..).take(roles.len()).map(|id| bytes_on(&after, id) / MIB).collect();
    (sizes, changes.iter().map(Change::copied_bytes).sum::<u64>() / MIB)
}

fn by_bytes(by_broker: &[&[u64]]) -> (Vec<u64>, u64) {
    outcome(&sized(by_broker), &vec![Role::Eligible; by_broker.len()], BY_BYTES)
}

#[test]
fn balancing_bytes_relieves_full_brokers_with_few_copies() {
    assert_eq!(by_bytes(&[&[3, 3, 3, 0, 0, 0], &[3, 3, 3, 0, 0, 0], &[]]), (vec![6, 6, 6], 6));
    assert_eq!(by_bytes(&[&[100, 60], &[], &[]]), (vec![100, 60, 0], 60));
    assert_eq!(by_bytes(&[&[50, 50], &[30, 30]]), (vec![80, 80], 80), "only a swap helps");
}

#[test]
fn nothing_moves_for_a_small_gain() {
    assert_eq!(by_bytes(&[&[1; 52], &[1; 48]]).1, 0, "nearly even");
    assert_eq!(by_bytes(&[&[1_000, 1, 1, 1], &[1]]).1, 0, "the small ones make no difference");
    assert_eq!(by_bytes(&[&[100, 100], &[95]]).1, 0, "much to copy");
    let nearly_empty = [placed("a-0", &[1]), placed("a-1", &[1])];
    assert_eq!(plan(&nearly_empty, &brokers(&[Role::Eligible; 2], None), BY_BYTES).unwrap(), []);
}

#[test]
fn topics_that_are_not_planned_count_with_their_bytes() {
    let mut there = sized(&[&[20, 10], &[10]]);
    there[0].is_planned = false;
    assert_eq!(outcome(&there, &[Role::Eligible; 2], BY_BYTES), (vec![20, 20], 10));
}

#[test]
fn replicas_that_are_added_or_dropped_anyway_balance_the_bytes_first() {
    use Role::{Eligible, Excluded};
    let there = sized(&[&[20, 20], &[0, 0, 0, 0], &[20, 20]]);
    assert_eq!(outcome(&there, &[Eligible, Eligible, Excluded], BY_BYTES), (vec![40, 40, 0], 40));
    let mut there = sized(&[&[10, 10]]);
    for one in &mut there {
        one.replicas.push(3);
        one.in_sync.push(3);
    }
    let options = PlanOptions { replication_factor: Some(1), ..BY_BYTES };
    assert_eq!(outcome(&there, &[Eligible; 3], options), (vec![10, 0, 10], 0));
}

#[test]
fn balancing_bytes_gives_a_new_broker_a_share_of_each_large_topic() {
    let topic = |name: &'static str, size_bytes| {
        (0..12)
            .map(move |at| CurrentAssignment { size_bytes, ..placed(&format!("{name}-{at}"), &[at % 2 + 1]) })
    };
    let there = Vec::from_iter(topic("a", 11 * MIB).chain(topic("b", 10 * MIB)));
    let changes = plan(&there, &brokers(&[Role::Eligible; 3], None), BY_BYTES).unwrap();
    assert_eq!(String::from_iter(changes.iter().map(|it| it.partition.topic.as_str())), "aaaabbbb");
}

fn bytes_on(all: &[CurrentAssignment], id: i32) -> u64 {
    all.iter().filter(|one| one.replicas.contains(&id)).map(|one| one.size_bytes).sum()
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
        if case.options.balance == Some(Balance::Bytes) {
            case.check_bytes(&after);
            case.check_gain(&changes, &after);
        }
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

/// A random cluster, with racks, brokers that are down, cordoned or leave, topics that are not planned, and moves under way.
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
        for role in [Role::Excluded, Role::Down, Role::Down, Role::Cordoned] {
            if random.below(4) == 0 {
                roles.insert(random.below(roles.len()), role);
            }
        }
        let options = PlanOptions {
            balance: BALANCES[random.below(3)],
            replication_factor: (random.below(3) == 0).then(|| 1 + random.below(3)),
            ignores_racks: false,
        };
        let brokers = brokers(&roles, [None, None, Some(2), Some(3)][random.below(4)]);
        let mut case = Self { seed, brokers, before: Vec::new(), options };
        let has_moves = random.below(3) == 0;
        let old_brokers = 3 + random.below(roles.len() - 2);
        for topic in 0..=random.below(5) {
            let factor = 1 + random.below(3);
            let is_planned = random.below(10) > 0;
            let unit_bytes = [1, MIB, MIB, 30 * MIB][random.below(4)];
            for partition in 0..=random.below(20) {
                let mut ids: Vec<i32> = (1..).take(old_brokers).collect();
                let replicas: Vec<i32> =
                    (0..factor).map(|_| ids.swap_remove(random.below(ids.len()))).collect();
                let mut one = placed(&format!("t{topic}-{partition}"), &replicas);
                one.size_bytes = random.below(100) as u64 * unit_bytes;
                one.is_planned = is_planned;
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
        if !one.is_planned {
            return assert_eq!(replicas, one.replicas, "{about}");
        }
        let [before, after, in_sync] =
            [&one.replicas, replicas, &one.in_sync].map(|ids| BTreeSet::from_iter(ids.iter().copied()));
        let [eligible, down, excluded, cordoned] =
            [Role::Eligible, Role::Down, Role::Excluded, Role::Cordoned].map(|it| self.with_role(it));
        let factor = self.options.replication_factor.unwrap_or(before.len());
        assert_eq!((after.len(), replicas.len()), (factor, factor), "{about}");
        assert!(after.is_disjoint(&excluded) && (&after - &before).is_subset(&eligible), "{about}");
        let is_left_alone = one.is_moving || self.options.balance.is_none() || !before.is_disjoint(&cordoned);
        if before.is_disjoint(&excluded) && factor == before.len() && is_left_alone {
            return assert_eq!(replicas, one.replicas, "{about}");
        }
        assert!(after.is_disjoint(&cordoned), "{about}");
        let may_stay = &(&before - &excluded) - &cordoned;
        if self.options.balance.is_some() {
            let racks =
                |ids: &BTreeSet<i32>| BTreeSet::from_iter(ids.iter().map(|&id| &self.broker(id).rack)).len();
            return assert!(racks(&after) >= factor.min(racks(&eligible)), "{about}");
        }
        assert_eq!((&after & &before).len(), factor.min(may_stay.len()), "only what must move does; {about}");
        assert_eq!(after.is_disjoint(&in_sync), may_stay.is_disjoint(&in_sync), "{about}");
        let drops_a_live_replica = !(&may_stay - &after).is_subset(&down);
        assert!(!drops_a_live_replica || (&after & &down).is_subset(&in_sync), "{about}");
    }

    fn is_restricted(&self) -> bool {
        self.brokers.iter().any(|it| it.rack.is_some() || matches!(it.role, Role::Down | Role::Cordoned))
            || self.before.iter().any(|one| one.is_moving || !one.is_planned)
    }

    /// Where nothing restricts the planner, no large replica fits into a wide gap, and no follower should lead instead.
    fn check_bytes(&self, after: &[CurrentAssignment]) {
        if self.is_restricted() {
            return;
        }
        let bytes = BTreeMap::from_iter(
            self.with_role(Role::Eligible).into_iter().map(|id| (id, bytes_on(after, id))),
        );
        let tenth = MIB.max(bytes.values().sum::<u64>() / bytes.len() as u64) / 10;
        for topic in after.chunk_by(|one, next| one.partition.topic == next.partition.topic) {
            let leads = |id: i32| topic.iter().filter(|one| one.replicas[0] == id).count();
            for one in topic {
                let seed = self.seed;
                assert!(
                    one.replicas.iter().all(|&id| leads(id) + 1 >= leads(one.replicas[0])),
                    "seed {seed}: {one:?}"
                );
                let fullest = one.replicas.iter().map(|id| bytes[id]).max().unwrap();
                let mut others = bytes.iter().filter(|(id, _)| !one.replicas.contains(id));
                let fits = others.any(|(_, other)| other + tenth.max(2 * one.size_bytes) < fullest);
                assert!(!fits || one.size_bytes < tenth / 4, "seed {seed}: {one:?} {bytes:?}");
            }
        }
    }

    /// Copies that only serve the balance widen no extreme, and need no sequel when the sizes drift by up to 1%.
    fn check_gain(&self, changes: &[Change], after: &[CurrentAssignment]) {
        let copies = |changes: &[Change]| changes.iter().flat_map(Change::adding).count();
        let sizeless =
            Vec::from_iter(self.before.iter().map(|one| CurrentAssignment { size_bytes: 0, ..one.clone() }));
        let needed = plan(&sizeless, &self.brokers, self.options).unwrap();
        if copies(changes) <= copies(&needed) {
            return;
        }
        let [without, with] = [&applied(&self.before, &needed), after].map(|all| {
            BTreeSet::from_iter(self.with_role(Role::Eligible).into_iter().map(|id| bytes_on(all, id)))
        });
        assert!(with.first() >= without.first() && with.last() <= without.last(), "seed {}", self.seed);
        let mut random = Random(self.seed | 1 << 40);
        let mut drifted = after.to_vec();
        drifted.iter_mut().for_each(|one| one.size_bytes += one.size_bytes * random.below(11) as u64 / 1_000);
        assert_eq!(
            plan(&drifted, &self.brokers, self.options).unwrap(),
            [],
            "seed {}: after a drift",
            self.seed
        );
    }

    /// Where nothing restricts the planner, the brokers' counts differ by at most one.
    fn check_balance(&self, after: &[CurrentAssignment]) {
        if self.is_restricted() || self.options.balance != Some(Balance::Replicas) {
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

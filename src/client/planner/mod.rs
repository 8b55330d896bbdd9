//! Places replicas with as few moves as possible. The planner is deterministic and does no I/O.
//!
//! A replica stays on its broker if it can. A new or displaced replica goes to the broker with the fewest replicas of
//! its topic, then the fewest overall, preferring a rack that has no other replica of the partition.

mod balance;
mod bytes;
mod leaders;

use std::collections::{BTreeMap, BTreeSet};

pub use self::bytes::are_uneven;
use klamm_types::TopicPartition;
use thiserror::Error;

/// How a plan may use a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Keeps its replicas and may receive more.
    Eligible,
    /// Keeps its replicas but receives none.
    Down,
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
    /// The target, if the partition is being reassigned.
    pub replicas: Vec<i32>,
    pub in_sync: Vec<i32>,
    /// These count as down, also if only their disks have failed or are full.
    pub offline: Vec<i32>,
    /// Balancing leaves a partition that is being reassigned alone.
    pub is_moving: bool,
    pub size_bytes: u64,
    /// Unplanned partitions only contribute to the brokers' load.
    pub is_planned: bool,
}

/// What is to be even across the brokers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Balance {
    /// The number of replicas, of each topic and in total.
    Replicas,
    Bytes,
}

#[derive(Debug, Clone, Copy, Default)]
pub struct PlanOptions {
    /// `None` keeps each partition's current factor.
    pub replication_factor: Option<usize>,
    /// Also move replicas that could stay, to balance the brokers.
    pub balance: Option<Balance>,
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
        "{partition} needs {needed} replicas, but can be placed on only {}: add a broker, or plan fewer replicas with \
        '--replication-factor'",
        klamm_types::plural(there, "broker")
    )]
    TooFewBrokers { partition: TopicPartition, needed: usize, there: usize },
    /// Only some brokers have a rack, so rack-aware placement is impossible.
    #[error(
        "broker {without} has no rack but broker {with} has one: set a rack on all brokers, or use '--ignore-racks'"
    )]
    SomeRacks { without: i32, with: i32 },
}

/// Returns the changes in the order of `placed`, in which the partitions of a topic must be adjacent.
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
    planned.retain(|&index| {
        layout.replicas[index] != placed[index].replicas
            || (options.balance.is_some() && !placed[index].is_moving)
    });
    match options.balance {
        Some(Balance::Replicas) => balance::replicas(&mut layout, &planned),
        Some(Balance::Bytes) => {
            balance::racks(&mut layout, &planned);
            bytes::balance(&mut layout, &planned);
        }
        None => {}
    }
    leaders::balance(&mut layout, &planned);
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
    /// A number for each broker's rack; empty if racks do not count.
    racks: BTreeMap<i32, usize>,
    load: BTreeMap<i32, i64>,
    /// The number of partitions, by preferred leader.
    leads: BTreeMap<i32, i64>,
    /// Each partition's index into the two lists below.
    topics: Vec<usize>,
    /// The number of replicas, by topic and broker.
    of_topic: Vec<BTreeMap<i32, i64>>,
    /// The number of partitions, by topic and preferred leader.
    leads_of_topic: Vec<BTreeMap<i32, i64>>,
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
        let in_racks = brokers.iter().filter(|it| it.rack.is_some() && with.is_some() && !ignores_racks);
        let rack = |broker: &Broker| Some((broker.id, brokers.iter().position(|it| it.rack == broker.rack)?));
        let topics = Vec::from_iter(placed.chunk_by(|one, next| one.partition.topic == next.partition.topic));
        let mut layout = Self {
            placed,
            replicas: placed.iter().map(|one| one.replicas.clone()).collect(),
            brokers: brokers.iter().map(|broker| (broker.id, broker)).collect(),
            racks: in_racks.filter_map(rack).collect(),
            load: BTreeMap::new(),
            leads: BTreeMap::new(),
            topics: topics.iter().enumerate().flat_map(|(at, topic)| topic.iter().map(move |_| at)).collect(),
            of_topic: vec![BTreeMap::new(); topics.len()],
            leads_of_topic: vec![BTreeMap::new(); topics.len()],
        };
        for (index, one) in placed.iter().enumerate() {
            layout.count(index, &one.replicas, 1);
        }
        Ok(layout)
    }

    fn count(&mut self, index: usize, replicas: &[i32], by: i64) {
        let topic = self.topics[index];
        for &id in replicas {
            *self.load.entry(id).or_default() += by;
            *self.of_topic[topic].entry(id).or_default() += by;
        }
        if let Some(&first) = replicas.first() {
            *self.leads.entry(first).or_default() += by;
            *self.leads_of_topic[topic].entry(first).or_default() += by;
        }
    }

    fn set(&mut self, index: usize, replicas: Vec<i32>) {
        let before = std::mem::take(&mut self.replicas[index]);
        self.count(index, &before, -1);
        self.count(index, &replicas, 1);
        self.replicas[index] = replicas;
    }

    /// The replicas of a partition, with `to` in the position of `from`.
    fn replacing(&self, index: usize, from: i32, to: i32) -> Vec<i32> {
        self.replicas[index].iter().map(|&id| if id == from { to } else { id }).collect()
    }

    fn eligible_brokers(&self) -> Vec<i32> {
        let eligible_brokers = self.brokers.values().filter(|broker| broker.role == Role::Eligible);
        eligible_brokers.map(|broker| broker.id).collect()
    }

    fn load(&self, id: i32) -> i64 {
        self.load.get(&id).copied().unwrap_or(0)
    }

    /// How many partitions prefer broker `id` as their leader: in the topic of partition `index`, and in total.
    fn leads(&self, index: usize, id: i32) -> (i64, i64) {
        let of_topic = self.leads_of_topic[self.topics[index]].get(&id);
        (of_topic.copied().unwrap_or(0), self.leads.get(&id).copied().unwrap_or(0))
    }

    fn by_topic<'p>(&self, partitions: &'p [usize]) -> Vec<&'p [usize]> {
        partitions.chunk_by(|&one, &next| self.topics[one] == self.topics[next]).collect()
    }

    fn of_topic(&self, index: usize, id: i32) -> i64 {
        self.of_topic[self.topics[index]].get(&id).copied().unwrap_or(0)
    }

    fn role(&self, id: i32) -> Role {
        // An unregistered broker keeps no replicas.
        self.brokers.get(&id).map_or(Role::Excluded, |broker| broker.role)
    }

    fn rack(&self, id: i32) -> Option<usize> {
        self.racks.get(&id).copied()
    }

    /// How many of `replicas` are in the rack of broker `id`.
    fn in_rack_of(&self, id: i32, replicas: &[i32]) -> usize {
        match self.rack(id) {
            Some(rack) => replicas.iter().filter(|&&other| self.rack(other) == Some(rack)).count(),
            None => 0,
        }
    }

    /// Whether `replicas` are in no fewer racks with `to` in place of `from`.
    fn keeps_racks(&self, replicas: &[i32], from: i32, to: i32) -> bool {
        self.rack(from) == self.rack(to)
            || self.in_rack_of(to, replicas) == 0
            || self.in_rack_of(from, replicas) > 1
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

    /// The replica to drop: never the last one that is in sync; otherwise one that is down; otherwise a follower, with a
    /// shared rack or the highest load.
    fn most_dispensable(&self, index: usize, replicas: &[i32]) -> Option<i32> {
        let in_sync = &self.placed[index].in_sync;
        let in_sync_count = replicas.iter().filter(|id| in_sync.contains(id)).count();
        replicas.iter().copied().max_by_key(|&id| {
            let is_down = self.role(id) == Role::Down || self.placed[index].offline.contains(&id);
            // With eligible leader replicas, the ISR becomes empty when its last member goes down.
            let is_needed =
                if in_sync.is_empty() { is_down } else { in_sync_count == 1 && in_sync.contains(&id) };
            let is_follower = replicas.first() != Some(&id);
            let load = (self.in_rack_of(id, replicas), self.of_topic(index, id), self.load(id));
            (!is_needed, is_down, is_follower, load, id)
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
mod tests;

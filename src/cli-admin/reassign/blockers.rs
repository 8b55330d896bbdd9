//! Determines what a reassignment is waiting for, as far as a client can observe it.

use std::fmt;

use klamm_types::{BrokerId, ByteSize, TopicPartition, suggest};

use super::snapshot::Snapshot;
use super::throttle::Throttles;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Blocker {
    /// The partition has no leader, and these replicas are down.
    NoLeader {
        down: Vec<i32>,
    },
    /// A target broker is down.
    Down {
        broker: i32,
    },
    /// A broker has an offline log directory, or does not respond.
    BrokerError {
        broker: i32,
        why: String,
    },
    NoReplica {
        broker: i32,
    },
    Copying {
        broker: i32,
        left_bytes: u64,
        rate: Option<u64>,
    },
    /// A replica has all the data but is not yet in the ISR.
    OutOfSync {
        broker: i32,
        rate: Option<u64>,
    },
    /// All awaited replicas are in the ISR.
    Controller,
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let throttled = |rate: Option<u64>| match rate {
            Some(rate) => format!(", throttled to {}/s", ByteSize(rate)),
            None => String::new(),
        };
        match self {
            Self::NoLeader { down } if down.is_empty() => f.write_str("it has no leader"),
            Self::NoLeader { down } => {
                write!(f, "it has no leader while broker {} is down", super::ids(down))
            }
            Self::Down { broker } => write!(f, "broker {broker} is down"),
            Self::BrokerError { broker, why } => write!(f, "broker {broker}: {why}"),
            Self::NoReplica { broker } => write!(f, "broker {broker} has no replica yet"),
            Self::Copying { broker, left_bytes, rate } => {
                write!(f, "broker {broker} lacks {}{}", ByteSize(*left_bytes), throttled(*rate))
            }
            Self::OutOfSync { broker, rate } => {
                write!(f, "broker {broker} is not in sync{}", throttled(*rate))
            }
            Self::Controller => f.write_str("the controller: the new replicas are in sync"),
        }
    }
}

impl Blocker {
    /// Whether waiting alone will not resolve it.
    pub(super) fn needs_intervention(&self) -> bool {
        matches!(self, Self::NoLeader { .. } | Self::Down { .. } | Self::BrokerError { .. })
    }
}

pub(super) fn blockers(
    snapshot: &Snapshot,
    partition: &TopicPartition,
    throttles: &Throttles,
) -> Vec<Blocker> {
    let Some(ongoing) = snapshot.ongoing.get(partition) else { return Vec::new() };
    let in_sync: Vec<i32> = snapshot
        .partition(partition)
        .map(|one| one.in_sync.iter().map(|id| id.0).collect())
        .unwrap_or_default();
    let leader = snapshot.leader(partition);
    let mut blockers = Vec::new();
    if leader.is_none() {
        let down = ongoing.replicas.iter().copied().filter(|&id| !snapshot.is_alive(id));
        blockers.push(Blocker::NoLeader { down: down.collect() });
    }
    let whole = snapshot.sizes.of_partition(partition, leader);
    for broker in awaited(&ongoing.before(), &ongoing.target()).filter(|id| !in_sync.contains(id)) {
        let rate = throttles.rate(partition, leader, broker);
        let blocker = match (snapshot.is_alive(broker), snapshot.sizes.errors.get(&broker)) {
            (false, _) => Blocker::Down { broker },
            (true, Some(why)) => Blocker::BrokerError { broker, why: why.clone() },
            (true, None) => match snapshot.sizes.of(partition, broker) {
                None => Blocker::NoReplica { broker },
                Some(has) if has < whole => Blocker::Copying { broker, left_bytes: whole - has, rate },
                Some(_) => Blocker::OutOfSync { broker, rate },
            },
        };
        blockers.push(blocker);
    }
    if blockers.is_empty() {
        blockers.push(Blocker::Controller);
    }
    blockers
}

/// What to do if copying stands still. A follower rejects a corrupt batch, and tells only its own log.
pub(super) fn advice(
    snapshot: &Snapshot,
    partition: &TopicPartition,
    blockers: &[Blocker],
) -> Option<String> {
    blockers.iter().find(|blocker| matches!(blocker, Blocker::Copying { .. }))?;
    let leader = snapshot.leader(partition)?;
    let mut verify = suggest!("verify {}:{}", partition.topic, partition.partition);
    // Unlike other commands, `verify` has no default cluster.
    if !verify.line().contains(" -b ") {
        let address = snapshot.metadata.brokers.get(&BrokerId(leader))?.address.as_ref()?;
        verify = verify.with_flags(["-b", &address.to_string()]);
    }
    let remedy = if snapshot.partition(partition)?.in_sync.len() > 1 {
        format!(". If it is, restart broker {leader}, so that another replica leads and is copied")
    } else {
        String::new()
    };
    Some(format!(
        "if {partition} copies nothing more, the replica on its leader may be corrupt: {verify} checks it{remedy}"
    ))
}

/// The replicas that must be in sync for a move to complete: the added ones, or all if the replication factor falls.
pub(super) fn awaited(before: &[i32], target: &[i32]) -> impl Iterator<Item = i32> {
    target.iter().copied().filter(|id| target.len() < before.len() || !before.contains(id))
}

/// Joins the blockers into one line.
pub(super) fn summarize(blockers: &[Blocker]) -> String {
    blockers.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

//! Determines what a reassignment is waiting for, as far as a client can observe it.

use std::collections::BTreeSet;
use std::fmt;

use klamm_types::{BrokerId, ByteSize, TopicPartition, suggest};

use super::snapshot::Snapshot;
use super::throttle::Throttles;

/// The default size of a follower's fetch. A follower stops at the first one that does not fit.
const FETCH_BYTES_MAX: u64 = 10 << 20;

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
    /// The next fetch may not fit on the replica's disk.
    FullDisk {
        broker: i32,
        left_bytes: u64,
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
            Self::FullDisk { broker, left_bytes } => {
                write!(
                    f,
                    "broker {broker} lacks {}, and its disk is full or nearly so",
                    ByteSize(*left_bytes)
                )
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
        matches!(
            self,
            Self::NoLeader { .. } | Self::Down { .. } | Self::BrokerError { .. } | Self::FullDisk { .. }
        )
    }

    /// For a replica that has only to catch up: its broker, and its throttle.
    pub(super) fn catching_up(&self) -> Option<(i32, Option<u64>)> {
        match *self {
            Self::Copying { broker, rate, .. } | Self::OutOfSync { broker, rate } => Some((broker, rate)),
            _ => None,
        }
    }
}

pub(super) fn blockers(
    snapshot: &Snapshot,
    partition: &TopicPartition,
    throttles: &Throttles,
) -> Vec<Blocker> {
    let Some(ongoing) = snapshot.ongoing.get(partition) else { return Vec::new() };
    let in_sync = snapshot.in_sync(partition);
    let leader = snapshot.leader(partition);
    let mut blockers = Vec::new();
    if leader.is_none() {
        let down = ongoing.replicas.iter().copied().filter(|&id| !snapshot.is_alive(id));
        blockers.push(Blocker::NoLeader { down: down.collect() });
    }
    let whole = snapshot.sizes.of_partition(partition, leader);
    for broker in awaited(&ongoing.before(), &ongoing.target()).filter(|id| !in_sync.contains(id)) {
        let rate = throttles.rate(partition, leader, broker);
        let has = snapshot.sizes.of(partition, broker);
        let left_bytes = whole.saturating_sub(has.unwrap_or(0));
        let free_bytes = snapshot.sizes.free_bytes_for(partition, broker);
        let is_full = free_bytes.is_some_and(|free| free < left_bytes.min(FETCH_BYTES_MAX));
        let blocker = match (has, snapshot.sizes.errors.get(&broker)) {
            _ if !snapshot.is_alive(broker) => Blocker::Down { broker },
            // A replica with a size is in a directory that works.
            (None, Some(why)) => Blocker::BrokerError { broker, why: why.clone() },
            _ if is_full => Blocker::FullDisk { broker, left_bytes },
            (None, None) => Blocker::NoReplica { broker },
            (Some(_), _) if left_bytes > 0 => Blocker::Copying { broker, left_bytes, rate },
            (Some(_), _) => Blocker::OutOfSync { broker, rate },
        };
        blockers.push(blocker);
    }
    if blockers.is_empty() {
        blockers.push(Blocker::Controller);
    }
    blockers
}

/// What to do about stalled moves: a line for each broker whose disk is the cause, one for the first partition without a leader,
/// and one for the first copy that has no visible cause. The caller leaves out the blockers that a throttle explains.
pub(super) fn advice(snapshot: &Snapshot, stalled: &[(TopicPartition, Vec<Blocker>)]) -> Vec<String> {
    let all = stalled.iter().flat_map(|(_, blockers)| blockers);
    let of_disks = BTreeSet::from_iter(all.filter_map(|blocker| disk_advice(snapshot, blocker)));
    let is_copying = |blocker: &Blocker| matches!(blocker, Blocker::Copying { .. });
    let mut unexplained = stalled.iter().filter(|(_, blockers)| blockers.iter().any(is_copying));
    let of_leader = unexplained.find_map(|(partition, _)| corruption_advice(snapshot, partition));
    let lacks_leader = |blocker: &Blocker| matches!(blocker, Blocker::NoLeader { .. });
    let leaderless = stalled.iter().find(|(_, blockers)| blockers.iter().any(lacks_leader));
    let of_election = leaderless.map(|(partition, _)| election_advice(partition));
    of_disks.into_iter().chain(of_election).chain(of_leader).collect()
}

fn election_advice(partition: &TopicPartition) -> String {
    format!(
        "a move needs a leader: start the brokers that are down. If they cannot return, {} shows which replica would lead, and \
         --execute elects it. That gives up the records that it lacks",
        suggest!("cluster elect-leaders {}:{} --unclean", partition.topic, partition.partition)
    )
}

fn disk_advice(snapshot: &Snapshot, blocker: &Blocker) -> Option<String> {
    let has_failed =
        |broker| snapshot.sizes.disks.get(broker).is_some_and(|all| all.iter().any(|it| it.has_failed));
    let cause = match blocker {
        Blocker::FullDisk { broker, .. } => {
            format!("broker {broker} has no room for the move: free space on its disk")
        }
        // Apache Kafka has no reserve, so that is how its full disk looks.
        Blocker::BrokerError { broker, .. } if has_failed(broker) => {
            format!(
                "a disk of broker {broker} is full or has failed: see its log, mend the disk and restart it"
            )
        }
        _ => return None,
    };
    Some(format!("{cause}, or end the move with {}", suggest!("reassign cancel TOPIC --execute")))
}

/// A follower rejects a corrupt batch, and tells only its own log.
fn corruption_advice(snapshot: &Snapshot, partition: &TopicPartition) -> Option<String> {
    let leader = snapshot.leader(partition)?;
    // A leader that does not answer explains the stall.
    snapshot.sizes.of(partition, leader)?;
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

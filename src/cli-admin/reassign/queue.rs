//! Starts the reassignments of a plan, all at once or a limited number at a time.
//!
//! The cluster knows nothing of those that have not begun: they have no throttle, and a repeated command finds them by
//! their replicas.

use std::collections::{BTreeMap, BTreeSet};

use klamm_cli_base::output::Output;
use klamm_client::{BrokerError, ClientError, Cluster};
use klamm_types::{BrokerId, Collect as _, Order as _, TopicPartition};

use super::Targets;
use super::blockers::awaited;
use super::log_dirs::Directories;
use super::snapshot::{Snapshot, State};
use super::throttle::{self, Moving, Rate};

pub(super) struct Queue<'a> {
    pending: Targets,
    moving_max: usize,
    rate: Option<Rate>,
    directories: &'a Directories,
    /// The brokers that an earlier batch could not throttle.
    unthrottled: BTreeSet<BrokerId>,
}

/// The partitions that have left the queue together.
pub(super) struct Batch {
    pub(super) started: Targets,
    pub(super) rejected: BTreeMap<TopicPartition, BrokerError>,
    unthrottled: BTreeSet<BrokerId>,
}

impl<'a> Queue<'a> {
    pub(super) fn new(
        pending: Targets,
        moving_max: Option<u32>,
        rate: Option<Rate>,
        directories: &'a Directories,
    ) -> Self {
        let moving_max = moving_max.map_or(usize::MAX, |count| count as usize);
        Self { pending, moving_max, rate, directories, unthrottled: BTreeSet::new() }
    }

    pub(super) fn pending(&self) -> &Targets {
        &self.pending
    }

    /// Throttles and starts as many as the limit allows beside `moving_count` earlier ones. After an error, they stay queued.
    pub(super) async fn start_next(
        &mut self,
        cluster: &Cluster,
        snapshot: &Snapshot,
        moving_count: usize,
    ) -> Result<Batch, ClientError> {
        let mut started = self.due(snapshot, moving_count);
        let states = State::of(snapshot, &started);
        let mut own = started.clone();
        own.retain(|it, _| snapshot.partition(it).is_some() && !matches!(states[it], State::Conflicting(_)));
        let moving = moving(snapshot, &own);
        let mut unthrottled = BTreeSet::new();
        if let Some(rate) = self.rate.filter(|_| !moving.is_empty()) {
            unthrottled = throttle::set(cluster, rate, &moving).await?;
        }
        own.retain(|it, _| states[it] == State::NotStarted);
        self.directories.announce(cluster, snapshot, &own).await;
        let rejected = cluster.alter_reassignments(own.iter().map(|(it, target)| (it, Some(target)))).await?;
        self.pending.retain(|it, _| !started.contains_key(it));
        started.retain(|it, _| !rejected.contains_key(it));
        unthrottled.retain(|&broker| self.unthrottled.insert(broker));
        Ok(Batch { started, rejected, unthrottled })
    }

    pub(super) fn abandon(&mut self) -> Targets {
        std::mem::take(&mut self.pending)
    }

    /// Those that fit the limit, and those that need no turn: they are moving, are deleted, or keep their brokers.
    fn due(&self, snapshot: &Snapshot, moving_count: usize) -> Targets {
        let (mut due, mut others): (Vec<_>, Vec<_>) = self.pending.iter().partition(|(partition, target)| {
            let replicas = snapshot.replicas(partition);
            snapshot.ongoing.contains_key(*partition)
                || replicas.is_empty()
                || (replicas.len() == target.len() && target.iter().all(|id| replicas.contains(id)))
        });
        let resumed_count =
            due.iter().filter(|(partition, _)| snapshot.ongoing.contains_key(*partition)).count();
        // A move that waits for a broker to return would hold up the others.
        others.order_by_key(|(partition, target)| {
            snapshot.leader(partition).is_none()
                || awaited(&snapshot.replicas(partition), target).any(|id| !snapshot.is_alive(id))
        });
        due.extend(others.into_iter().take(self.moving_max.saturating_sub(moving_count + resumed_count)));
        due.into_iter().map(|(partition, target)| (partition.clone(), target.clone())).collect_map()
    }
}

impl Batch {
    pub(super) fn report(&self, output: &mut Output) {
        for broker in &self.unthrottled {
            output.warn(format_args!("broker {broker} is down: no throttle was set on it"));
        }
        self.rejected.values().for_each(|error| output.error(error));
    }
}

/// The partitions that need copying, whether or not it has started.
pub(super) fn moving(snapshot: &Snapshot, targets: &Targets) -> Vec<Moving> {
    let one = |(partition, target): (&TopicPartition, &Vec<i32>)| {
        let sources = snapshot.replicas_before(partition);
        let adding: Vec<i32> = target.iter().copied().filter(|id| !sources.contains(id)).collect();
        (!adding.is_empty()).then(|| Moving { partition: partition.clone(), sources, adding })
    };
    targets.iter().filter_map(one).collect()
}

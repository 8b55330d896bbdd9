//! Per-partition traffic counters for metrics (Kafka's `BrokerTopicStats`). They are updated by the thread that is
//! already using the partition, and summed only when metrics are read.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use klamm_storage::Appended;
use klamm_types::Uuid;
use parking_lot::Mutex;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TrafficMetric {
    /// Records appended by producers and coordinators.
    MessagesIn,
    /// The size of their batches, as stored.
    BytesIn,
    /// Sent to consumers, not to followers.
    BytesOut,
    ProduceRequests,
    /// Excludes NOT_LEADER_OR_FOLLOWER errors.
    FailedProduceRequests,
    FetchRequests,
    FailedFetchRequests,
}

const KINDS: usize = 7;

/// A snapshot of the counters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts([u64; KINDS]);

impl Counts {
    pub fn of(&self, what: TrafficMetric) -> u64 {
        self.0[what as usize]
    }

    pub fn add(&mut self, other: &Self) {
        self.0.iter_mut().zip(other.0).for_each(|(sum, count)| *sum += count);
    }
}

/// The counters of one partition since this broker started hosting it.
#[derive(Debug, Default)]
pub struct Traffic([AtomicU64; KINDS]);

impl Traffic {
    fn count(&self, what: TrafficMetric, by: u64) {
        self.0[what as usize].fetch_add(by, Ordering::Relaxed);
    }

    /// Counts a produce request. A duplicate adds no records or bytes.
    pub(super) fn produced(&self, appended: &Appended) {
        self.count(TrafficMetric::ProduceRequests, 1);
        if !appended.duplicate {
            let records = appended.last_offset.next() - appended.base_offset;
            self.count(TrafficMetric::MessagesIn, records.unsigned_abs());
            self.count(TrafficMetric::BytesIn, appended.size as u64);
        }
    }

    pub fn record_failed_produce(&self) {
        self.count(TrafficMetric::ProduceRequests, 1);
        self.count(TrafficMetric::FailedProduceRequests, 1);
    }

    /// Counts a fetch request. `bytes` is 0 for a follower.
    pub fn fetched(&self, bytes: usize) {
        self.count(TrafficMetric::FetchRequests, 1);
        if bytes > 0 {
            self.count(TrafficMetric::BytesOut, bytes as u64);
        }
    }

    pub fn record_failed_fetch(&self) {
        self.count(TrafficMetric::FetchRequests, 1);
        self.count(TrafficMetric::FailedFetchRequests, 1);
    }

    pub fn counts(&self) -> Counts {
        Counts(std::array::from_fn(|at| self.0[at].load(Ordering::Relaxed)))
    }
}

/// The counts of replicas that this broker no longer hosts. Totals must not decrease, or they would look like a counter
/// reset.
#[derive(Debug, Default)]
pub(super) struct RemovedTraffic(Mutex<RemovedCounts>);

/// The total, and the counts of each topic that still exists.
pub type RemovedCounts = (Counts, HashMap<Uuid, Counts>);

impl RemovedTraffic {
    /// Called with the partition map locked, as the partition is removed from it.
    pub(super) fn add(&self, topic: Uuid, traffic: &Traffic) {
        let counts = traffic.counts();
        let (all, topics) = &mut *self.0.lock();
        all.add(&counts);
        topics.entry(topic).or_default().add(&counts);
    }

    /// Drops the per-topic counts of a deleted topic.
    pub(super) fn forget(&self, topic: Uuid) {
        self.0.lock().1.remove(&topic);
    }

    pub(super) fn counts(&self) -> RemovedCounts {
        self.0.lock().clone()
    }
}

/// Counts the ISR shrinks and expansions of the partitions that this broker leads.
#[derive(Debug, Default)]
pub struct IsrChanges {
    shrinks: AtomicU64,
    expansions: AtomicU64,
}

impl IsrChanges {
    /// Takes the ISR size before and after a change. Counts nothing unless this broker was the leader both times.
    pub(super) fn note(&self, before: Option<usize>, after: Option<usize>) {
        let (Some(before), Some(after)) = (before, after) else { return };
        match after.cmp(&before) {
            std::cmp::Ordering::Less => self.shrinks.fetch_add(1, Ordering::Relaxed),
            std::cmp::Ordering::Equal => 0,
            std::cmp::Ordering::Greater => self.expansions.fetch_add(1, Ordering::Relaxed),
        };
    }

    pub fn shrinks(&self) -> u64 {
        self.shrinks.load(Ordering::Relaxed)
    }

    pub fn expansions(&self) -> u64 {
        self.expansions.load(Ordering::Relaxed)
    }
}

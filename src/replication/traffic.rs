//! What passes through the partitions of this broker, counted for metrics. Whoever counts holds the partition's cache lines
//! already; sums are made when somebody asks.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use klamm_storage::Appended;
use klamm_types::Uuid;
use parking_lot::Mutex;

use super::partition::Partition;

/// What is counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Passed {
    /// Records appended by producers and coordinators.
    MessagesIn,
    /// Their batches, as they are stored.
    BytesIn,
    /// Sent to consumers, not to followers.
    BytesOut,
    ProduceRequests,
    /// Refused, and not because another broker leads.
    FailedProduceRequests,
    FetchRequests,
    FailedFetchRequests,
}

const KINDS: usize = 7;

/// Counts of one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts([u64; KINDS]);

impl Counts {
    /// One of them.
    #[must_use]
    pub fn of(&self, what: Passed) -> u64 {
        self.0[what as usize]
    }

    /// Adds those of another partition.
    pub fn add(&mut self, other: &Self) {
        self.0.iter_mut().zip(other.0).for_each(|(sum, count)| *sum += count);
    }
}

/// The counts of one partition since this broker holds it.
#[derive(Debug, Default)]
pub struct Traffic([AtomicU64; KINDS]);

impl Traffic {
    fn count(&self, what: Passed, by: u64) {
        self.0[what as usize].fetch_add(by, Ordering::Relaxed);
    }

    /// A batch was taken; one that was there already brought nothing.
    pub(super) fn produced(&self, appended: &Appended) {
        self.count(Passed::ProduceRequests, 1);
        if !appended.duplicate {
            let records = appended.last_offset.next() - appended.base_offset;
            self.count(Passed::MessagesIn, records.unsigned_abs());
            self.count(Passed::BytesIn, appended.size as u64);
        }
    }

    /// A batch was refused.
    pub fn refused_batch(&self) {
        self.count(Passed::ProduceRequests, 1);
        self.count(Passed::FailedProduceRequests, 1);
    }

    /// A request was answered with so many bytes for a consumer; none for a follower.
    pub fn fetched(&self, bytes: usize) {
        self.count(Passed::FetchRequests, 1);
        if bytes > 0 {
            self.count(Passed::BytesOut, bytes as u64);
        }
    }

    /// A request got an error.
    pub fn refused_fetch(&self) {
        self.count(Passed::FetchRequests, 1);
        self.count(Passed::FailedFetchRequests, 1);
    }

    /// All of them now.
    #[must_use]
    pub fn counts(&self) -> Counts {
        Counts(std::array::from_fn(|at| self.0[at].load(Ordering::Relaxed)))
    }
}

/// What passed through replicas that this broker has no more: sums may not shrink, or they would look like a restart.
#[derive(Debug, Default)]
pub(super) struct RemovedTraffic(Mutex<RemovedCounts>);

/// Counts of all topics, and of each that is still there.
pub type RemovedCounts = (Counts, HashMap<Uuid, Counts>);

impl RemovedTraffic {
    /// `partition` is leaving the map of partitions, which is locked.
    pub(super) fn add(&self, partition: &Partition) {
        let counts = partition.traffic().counts();
        let (all, topics) = &mut *self.0.lock();
        all.add(&counts);
        topics.entry(partition.topic_id()).or_default().add(&counts);
    }

    /// A topic was deleted: nobody asks for its own counts any more.
    pub(super) fn forget(&self, topic: Uuid) {
        self.0.lock().1.remove(&topic);
    }

    /// What they were when this is asked.
    #[must_use]
    pub(super) fn counts(&self) -> RemovedCounts {
        self.0.lock().clone()
    }
}

/// How often the in-sync replicas of partitions that are led here have changed.
#[derive(Debug, Default)]
pub struct IsrChanges {
    shrinks: AtomicU64,
    expansions: AtomicU64,
}

impl IsrChanges {
    /// How many there were and are; nothing is noted where this broker did not lead all the time.
    pub(super) fn note(&self, before: Option<usize>, after: Option<usize>) {
        let (Some(before), Some(after)) = (before, after) else { return };
        match after.cmp(&before) {
            std::cmp::Ordering::Less => self.shrinks.fetch_add(1, Ordering::Relaxed),
            std::cmp::Ordering::Equal => 0,
            std::cmp::Ordering::Greater => self.expansions.fetch_add(1, Ordering::Relaxed),
        };
    }

    /// Replicas left.
    #[must_use]
    pub fn shrinks(&self) -> u64 {
        self.shrinks.load(Ordering::Relaxed)
    }

    /// Replicas joined.
    #[must_use]
    pub fn expansions(&self) -> u64 {
        self.expansions.load(Ordering::Relaxed)
    }
}

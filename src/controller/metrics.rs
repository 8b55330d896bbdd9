//! The controller's counters for metrics.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use klamm_metadata::MetadataRecord;
use klamm_net::outgoing::Traffic;
use klamm_types::Offset;

/// The `leader_recovery_state` of a PartitionChangeRecord after an unclean election.
const RECOVERING: i8 = 1;

#[derive(Debug, Default)]
pub struct ControllerMetrics {
    unclean_elections: AtomicU64,
    appended: AtomicU64,
    commits: AtomicU64,
    commit_micros: AtomicU64,
    /// The traffic with other quorum nodes.
    pub channel: Arc<Traffic>,
}

impl ControllerMetrics {
    /// Counts records that are about to be appended.
    pub(super) fn decided(&self, records: &[MetadataRecord]) {
        let is_unclean = |record: &&MetadataRecord| matches!(record, MetadataRecord::PartitionChange(change) if change.leader_recovery_state == RECOVERING);
        self.appended.fetch_add(records.len() as u64, Ordering::Relaxed);
        self.unclean_elections.fetch_add(records.iter().filter(is_unclean).count() as u64, Ordering::Relaxed);
    }

    /// Counts a commit and its latency.
    pub(super) fn committed(&self, after: Duration) {
        self.commits.fetch_add(1, Ordering::Relaxed);
        let micros = u64::try_from(after.as_micros()).unwrap_or(u64::MAX);
        self.commit_micros.fetch_add(micros, Ordering::Relaxed);
    }

    pub fn unclean_elections(&self) -> u64 {
        self.unclean_elections.load(Ordering::Relaxed)
    }

    /// Records that this node has appended as the active controller.
    pub fn appended(&self) -> u64 {
        self.appended.load(Ordering::Relaxed)
    }

    /// The number of committed appends and their total latency.
    pub fn commits(&self) -> (u64, Duration) {
        let micros = Duration::from_micros(self.commit_micros.load(Ordering::Relaxed));
        (self.commits.load(Ordering::Relaxed), micros)
    }
}

/// The end offset and time of each uncommitted append.
#[derive(Debug, Default)]
pub(super) struct Uncommitted(VecDeque<(Offset, Duration)>);

impl Uncommitted {
    pub(super) fn appended(&mut self, end_offset: Offset, now: Duration) {
        self.0.push_back((end_offset, now));
    }

    pub(super) fn agreed(&mut self, high_watermark: Offset, now: Duration, tally: &ControllerMetrics) {
        while let Some((_, since)) = self.0.front().filter(|(end, _)| *end <= high_watermark) {
            tally.committed(now.saturating_sub(*since));
            self.0.pop_front();
        }
    }

    /// Called on losing leadership: this node no longer commits these appends.
    pub(super) fn forget(&mut self) {
        self.0.clear();
    }
}

//! The state that all partitions of a broker share: its id, the clock, the status of the other brokers, and the flush
//! queues.

use std::collections::HashMap;
use std::fmt;
use std::path::Path;
use std::sync::atomic::{AtomicI64, AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use klamm_config::BrokerConfig;
use klamm_metadata::Image;
use klamm_storage::{Checkpoint, FlushKind};
use klamm_types::{BrokerId, Clock};

use super::flushes::FlushQueue;
use super::journal_queue::JournalQueue;
use crate::leader::{BrokerStatus, IsrParams};
use crate::state_limits::StateLimits;
use crate::traffic::{IsrChanges, RemovedTraffic};

pub struct ReplicaContext {
    node: BrokerId,
    clock: Arc<dyn Clock>,
    /// `replica.lag.time.max.ms`
    lag_max_ms: AtomicI64,
    broker_statuses: ArcSwap<HashMap<i32, BrokerStatus>>,
    urgent_flushes: FlushQueue,
    background_flushes: FlushQueue,
    /// Unset in the broker of a command.
    journal_queues: OnceLock<Vec<Arc<JournalQueue>>>,
    removed_traffic: RemovedTraffic,
    isr_changes: IsrChanges,
    state_limits: StateLimits,
    /// One bit for each checkpoint that may be stale.
    touched: AtomicU8,
}

impl fmt::Debug for ReplicaContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReplicaContext of node {}", self.node)
    }
}

impl ReplicaContext {
    pub fn new(node: BrokerId, clock: Arc<dyn Clock>) -> Self {
        Self {
            node,
            clock,
            lag_max_ms: AtomicI64::new(i64::MAX),
            broker_statuses: ArcSwap::default(),
            urgent_flushes: FlushQueue::default(),
            background_flushes: FlushQueue::default(),
            journal_queues: OnceLock::new(),
            removed_traffic: RemovedTraffic::default(),
            isr_changes: IsrChanges::default(),
            state_limits: StateLimits::default(),
            touched: AtomicU8::new(u8::MAX),
        }
    }

    /// Applies the current broker registrations and configuration.
    pub fn follow(&self, image: &Image, config: &BrokerConfig) {
        self.lag_max_ms.store(config.replication.lag_time_max_ms, Ordering::Relaxed);
        let broker_statuses: HashMap<i32, BrokerStatus> = image
            .brokers()
            .iter()
            .map(|(id, broker)| {
                let is_active = !broker.fenced && !broker.in_controlled_shutdown;
                (*id, BrokerStatus { epoch: broker.epoch, is_active })
            })
            .collect();
        if **self.broker_statuses.load() != broker_statuses {
            self.broker_statuses.store(Arc::new(broker_statuses));
        }
    }

    pub fn node(&self) -> BrokerId {
        self.node
    }

    /// An acknowledgement does not queue behind the rolled segments of other partitions.
    pub fn flushes(&self, kind: FlushKind) -> &FlushQueue {
        match kind {
            FlushKind::Directory | FlushKind::Background => &self.background_flushes,
            FlushKind::Records | FlushKind::Whole => &self.urgent_flushes,
        }
    }

    /// From now on, small writes go to these queues, which the caller must serve. Only the first call takes effect.
    pub fn use_journals(&self, queues: Vec<Arc<JournalQueue>>) {
        drop(self.journal_queues.set(queues));
    }

    pub fn journal_queues(&self) -> &[Arc<JournalQueue>] {
        self.journal_queues.get().map_or(&[], Vec::as_slice)
    }

    pub(super) fn journal_queue_of(&self, directory: &Path) -> Option<&Arc<JournalQueue>> {
        self.journal_queues().iter().find(|queue| queue.directory().as_os_str() == directory.as_os_str())
    }

    /// The traffic counts of removed replicas.
    pub(crate) fn removed_traffic(&self) -> &RemovedTraffic {
        &self.removed_traffic
    }

    pub fn state_limits(&self) -> &StateLimits {
        &self.state_limits
    }

    pub fn isr_changes(&self) -> &IsrChanges {
        &self.isr_changes
    }

    /// Marks all checkpoints as stale. The caller still holds the log's lock, so a checkpoint written after
    /// [`ReplicaContext::take_touched`] either sees the change or is marked again.
    pub(crate) fn touch(&self) {
        // The bits are almost always set already, and skipping the store avoids cache line contention.
        if self.touched.load(Ordering::Relaxed) != u8::MAX {
            self.touched.store(u8::MAX, Ordering::Relaxed);
        }
    }

    /// Whether any log has changed since the last [`ReplicaContext::take_touched`] for this checkpoint.
    pub fn is_touched(&self, checkpoint: Checkpoint) -> bool {
        self.touched.load(Ordering::Relaxed) & (1 << checkpoint as u8) != 0
    }

    /// Returns and clears the flag, before the checkpoint is written.
    #[must_use]
    pub fn take_touched(&self, checkpoint: Checkpoint) -> bool {
        let bit = 1 << checkpoint as u8;
        self.touched.fetch_and(!bit, Ordering::AcqRel) & bit != 0
    }

    pub(crate) fn clock(&self) -> &dyn Clock {
        &*self.clock
    }

    /// Milliseconds on a monotonic clock.
    pub fn now_ms(&self) -> i64 {
        self.clock.elapsed_ms()
    }

    pub fn isr_params(&self, min_isr: usize) -> IsrParams {
        IsrParams { now_ms: self.now_ms(), lag_max_ms: self.lag_max_ms.load(Ordering::Relaxed), min_isr }
    }

    /// Returns `None` if the broker is not registered.
    pub fn broker_status(&self, id: i32) -> Option<BrokerStatus> {
        self.broker_statuses.load().get(&id).copied()
    }
}

#[cfg(test)]
mod tests {
    use klamm_types::ManualClock;

    use super::*;

    #[test]
    fn each_checkpoint_is_marked_stale_once_per_change() {
        let context = ReplicaContext::new(BrokerId(1), ManualClock::new(0));
        assert!(Checkpoint::ALL.into_iter().all(|it| context.take_touched(it)), "at the start");
        assert!(!Checkpoint::ALL.into_iter().any(|it| context.is_touched(it)));
        context.touch();
        assert!(context.take_touched(Checkpoint::HighWatermark));
        assert!(!context.take_touched(Checkpoint::HighWatermark));
        assert!(context.is_touched(Checkpoint::RecoveryPoint));
    }
}

//! What all partitions of a broker share: who they are, what time it is, how the other brokers stand, and the queue of
//! those that have to be flushed.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU8, Ordering};

use arc_swap::ArcSwap;
use klamm_config::BrokerConfig;
use klamm_metadata::Image;
use klamm_storage::Checkpoint;
use klamm_types::{BrokerId, Clock};

use super::flushes::FlushQueue;
use super::leader::{Standing, Terms};
use super::traffic::{IsrChanges, RemovedTraffic};

pub struct Surroundings {
    node: BrokerId,
    clock: Arc<dyn Clock>,
    /// `replica.lag.time.max.ms`
    lag_max_ms: AtomicI64,
    broker_states: ArcSwap<HashMap<i32, Standing>>,
    flushes: FlushQueue,
    removed_traffic: RemovedTraffic,
    isr_changes: IsrChanges,
    /// A bit for each checkpoint that may have to be written.
    touched: AtomicU8,
}

impl fmt::Debug for Surroundings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Surroundings of node {}", self.node)
    }
}

impl Surroundings {
    /// Nobody is known yet.
    #[must_use]
    pub fn new(node: BrokerId, clock: Arc<dyn Clock>) -> Self {
        Self {
            node,
            clock,
            lag_max_ms: AtomicI64::new(i64::MAX),
            broker_states: ArcSwap::default(),
            flushes: FlushQueue::default(),
            removed_traffic: RemovedTraffic::default(),
            isr_changes: IsrChanges::default(),
            touched: AtomicU8::new(u8::MAX),
        }
    }

    /// Takes over what the metadata says of the brokers now.
    pub fn follow(&self, image: &Image, config: &BrokerConfig) {
        self.lag_max_ms.store(config.replication.lag_time_max_ms, Ordering::Relaxed);
        let broker_states: HashMap<i32, Standing> = image
            .brokers()
            .iter()
            .map(|(id, broker)| {
                let is_active = !broker.fenced && !broker.in_controlled_shutdown;
                (*id, Standing { epoch: broker.epoch, is_active })
            })
            .collect();
        if **self.broker_states.load() != broker_states {
            self.broker_states.store(Arc::new(broker_states));
        }
    }

    /// This broker.
    #[must_use]
    pub fn node(&self) -> BrokerId {
        self.node
    }

    /// The partitions whose logs have to be synced soon.
    #[must_use]
    pub fn flushes(&self) -> &FlushQueue {
        &self.flushes
    }

    /// What passed through replicas that are gone.
    #[must_use]
    pub(super) fn removed_traffic(&self) -> &RemovedTraffic {
        &self.removed_traffic
    }

    /// How often the in-sync replicas have changed.
    #[must_use]
    pub fn isr_changes(&self) -> &IsrChanges {
        &self.isr_changes
    }

    /// What the checkpoints say of a log may be old. Whoever says so holds the log's lock still: who writes a checkpoint
    /// after [`Surroundings::take_touched`] then sees the change, or is told again.
    pub(super) fn touch(&self) {
        // Nearly always it is so already, and no processor has to hear of it.
        if self.touched.load(Ordering::Relaxed) != u8::MAX {
            self.touched.store(u8::MAX, Ordering::Relaxed);
        }
    }

    /// Whether any log was touched since [`Surroundings::take_touched`] was last asked for this checkpoint.
    #[must_use]
    pub fn is_touched(&self, checkpoint: Checkpoint) -> bool {
        self.touched.load(Ordering::Relaxed) & (1 << checkpoint as u8) != 0
    }

    /// The same, for whoever writes the checkpoint now.
    #[must_use]
    pub fn take_touched(&self, checkpoint: Checkpoint) -> bool {
        let bit = 1 << checkpoint as u8;
        self.touched.fetch_and(!bit, Ordering::AcqRel) & bit != 0
    }

    /// Milliseconds on a clock that does not go back.
    #[must_use]
    pub fn now_ms(&self) -> i64 {
        self.clock.elapsed_ms()
    }

    /// What holds now for a topic with this `min.insync.replicas`.
    #[must_use]
    pub fn isr_params(&self, insync_min: i32) -> Terms {
        Terms {
            now_ms: self.now_ms(),
            lag_max_ms: self.lag_max_ms.load(Ordering::Relaxed),
            insync_min: usize::try_from(insync_min).unwrap_or(1),
        }
    }

    /// How a broker stands; `None` where none of this id has registered.
    #[must_use]
    pub fn broker_state(&self, id: i32) -> Option<Standing> {
        self.broker_states.load().get(&id).copied()
    }
}

#[cfg(test)]
mod tests {
    use klamm_types::ManualClock;

    use super::*;

    #[test]
    fn each_checkpoint_hears_once_that_a_log_was_touched() {
        let surroundings = Surroundings::new(BrokerId(1), ManualClock::new(0));
        assert!(Checkpoint::ALL.into_iter().all(|it| surroundings.take_touched(it)), "at the start");
        assert!(!Checkpoint::ALL.into_iter().any(|it| surroundings.is_touched(it)));
        surroundings.touch();
        assert!(surroundings.take_touched(Checkpoint::HighWatermark));
        assert!(!surroundings.take_touched(Checkpoint::HighWatermark));
        assert!(surroundings.is_touched(Checkpoint::RecoveryPoint));
    }
}

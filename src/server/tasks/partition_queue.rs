//! Partitions that wait for a task, which is woken when one comes.

use std::collections::VecDeque;
use std::sync::Arc;

use klamm_replication::Partition;
use parking_lot::Mutex;
use tokio::sync::Notify;

#[derive(Default)]
pub struct PartitionQueue {
    waiting: Mutex<VecDeque<Arc<Partition>>>,
    filled: Notify,
}

impl PartitionQueue {
    /// `partition` waits behind all others.
    pub fn enqueue(&self, partition: &Arc<Partition>) {
        self.waiting.lock().push_back(Arc::clone(partition));
        self.filled.notify_one();
    }

    /// The partition that has waited longest.
    pub(super) fn next(&self) -> Option<Arc<Partition>> {
        self.waiting.lock().pop_front()
    }

    /// All that wait.
    pub(super) fn take(&self) -> VecDeque<Arc<Partition>> {
        std::mem::take(&mut *self.waiting.lock())
    }

    /// Resolves when a partition has come since it last resolved.
    pub(super) async fn filled(&self) {
        self.filled.notified().await;
    }
}

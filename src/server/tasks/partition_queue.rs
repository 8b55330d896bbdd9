//! A FIFO queue of partitions that wakes its task when one is added.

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
    pub fn enqueue(&self, partition: &Arc<Partition>) {
        self.waiting.lock().push_back(Arc::clone(partition));
        self.filled.notify_one();
    }

    pub(super) fn next(&self) -> Option<Arc<Partition>> {
        self.waiting.lock().pop_front()
    }

    pub(super) fn take(&self) -> VecDeque<Arc<Partition>> {
        std::mem::take(&mut *self.waiting.lock())
    }

    /// Resolves when a partition has been added since it last resolved.
    pub(super) async fn filled(&self) {
        self.filled.notified().await;
    }
}

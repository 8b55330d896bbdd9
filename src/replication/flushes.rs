//! The queue of partitions whose logs have to be synced soon.
//!
//! A partition enters the queue when its log asks for a sync, at most once. The broker's flushing threads take it
//! out. Appends continue during a sync; the next sync serves all that wait by then. The partition enters the queue
//! for that one when the sync has ended: a thread that took it sooner could only wait, while other logs need one.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Condvar, Mutex};

use super::partition::Partition;

/// Whether a partition wants a sync, and whether one is on its way.
#[derive(Debug, Default)]
pub(super) struct FlushState(AtomicU8);

impl FlushState {
    const WANTED: u8 = 1;
    const RUNNING: u8 = 2;

    /// A sync is wanted; `true` where the partition has to enter the queue for it now.
    pub(super) fn request(&self) -> bool {
        self.0.fetch_or(Self::WANTED, Ordering::AcqRel) == 0
    }

    /// A sync begins, which serves all who have asked so far.
    pub(super) fn begin(&self) {
        self.0.swap(Self::RUNNING, Ordering::AcqRel);
    }

    /// The sync has ended; `true` where somebody has asked meanwhile.
    pub(super) fn end(&self) -> bool {
        self.0.fetch_and(!Self::RUNNING, Ordering::AcqRel) & Self::WANTED != 0
    }
}

#[derive(Debug, Default)]
pub struct FlushQueue {
    queue: Mutex<Queue>,
    filled: Condvar,
}

#[derive(Debug, Default)]
struct Queue {
    /// A partition that is gone needs no flush.
    partitions: VecDeque<Weak<Partition>>,
    /// Threads that wait for one.
    idle: usize,
    is_closed: bool,
}

impl FlushQueue {
    pub(super) fn put(&self, partition: Weak<Partition>) {
        self.queue.lock().partitions.push_back(partition);
        self.filled.notify_one();
    }

    /// The partition that has waited longest; blocks until there is one. `None` once the queue is closed and empty.
    #[must_use]
    pub fn next(&self) -> Option<Arc<Partition>> {
        let mut queue = self.queue.lock();
        loop {
            match queue.partitions.pop_front() {
                Some(partition) => {
                    if let Some(partition) = partition.upgrade() {
                        return Some(partition);
                    }
                }
                None if queue.is_closed => return None,
                None => {
                    queue.idle += 1;
                    self.filled.wait(&mut queue);
                    queue.idle -= 1;
                }
            }
        }
    }

    /// Whether more partitions wait than threads for them.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        let queue = self.queue.lock();
        queue.partitions.len() > queue.idle
    }

    /// Ends the waiting.
    pub fn close(&self) {
        self.queue.lock().is_closed = true;
        self.filled.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_asks_during_a_sync_is_queued_once_when_it_ends() {
        let state = FlushState::default();
        assert!(state.request() && !state.request());
        state.begin();
        assert!(!state.request());
        assert!(state.end() && !state.request());
        state.begin();
        assert!(!state.end() && state.request());
    }
}

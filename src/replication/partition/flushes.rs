//! The queue of partitions that need a flush, served by the broker's flusher threads.
//!
//! A partition is queued at most once. Appends continue during a flush, and the next flush covers all of them. The
//! partition is queued for that one only when the running flush ends, because a thread that took it earlier would just
//! block while other logs wait.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Condvar, Mutex};

use super::Partition;

/// Whether a flush is requested, and whether one is running.
#[derive(Debug, Default)]
pub(crate) struct FlushState(AtomicU8);

impl FlushState {
    const REQUESTED: u8 = 1;
    const RUNNING: u8 = 2;

    /// Returns `true` if the caller must queue the partition.
    pub(crate) fn request(&self) -> bool {
        self.0.fetch_or(Self::REQUESTED, Ordering::AcqRel) == 0
    }

    /// Starts a flush, which covers all requests so far.
    pub(crate) fn begin(&self) {
        self.0.swap(Self::RUNNING, Ordering::AcqRel);
    }

    /// Returns `true` if another flush was requested in the meantime.
    pub(crate) fn end(&self) -> bool {
        self.0.fetch_and(!Self::RUNNING, Ordering::AcqRel) & Self::REQUESTED != 0
    }
}

#[derive(Debug, Default)]
pub struct FlushQueue {
    queue: Mutex<Queue>,
    filled: Condvar,
}

#[derive(Debug, Default)]
struct Queue {
    /// Weak, because a deleted partition needs no flush.
    partitions: VecDeque<Weak<Partition>>,
    /// The number of waiting threads.
    idle: usize,
    is_closed: bool,
}

impl FlushQueue {
    pub(crate) fn put(&self, partition: Weak<Partition>) {
        self.queue.lock().partitions.push_back(partition);
        self.filled.notify_one();
    }

    /// Blocks until a partition is queued, and returns the oldest. Returns `None` once the queue is closed and empty.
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

    /// Whether more partitions are queued than threads are idle.
    pub fn is_behind(&self) -> bool {
        let queue = self.queue.lock();
        queue.partitions.len() > queue.idle
    }

    /// Wakes all waiting threads.
    pub fn close(&self) {
        self.queue.lock().is_closed = true;
        self.filled.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_during_a_flush_is_queued_once_when_it_ends() {
        let state = FlushState::default();
        assert!(state.request() && !state.request());
        state.begin();
        assert!(!state.request());
        assert!(state.end() && !state.request());
        state.begin();
        assert!(!state.end() && state.request());
    }
}

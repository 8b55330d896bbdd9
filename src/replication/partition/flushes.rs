//! The flushes of a partition, and the queues of those that need one, which the broker's flusher threads serve.
//!
//! A partition is queued once for each kind. Appends continue during a flush, and the next flush covers all of them. The
//! partition is queued for that one only when the running flush ends, because a thread that took it earlier would just
//! block while other logs wait.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Weak};

use klamm_storage::{FlushKind, FlushTicket, Log, StorageError};
use parking_lot::{Condvar, Mutex};

use super::{Durability, Partition};

impl Partition {
    /// Makes `durability` require a flush, whatever `flush.messages` is, and starts that flush.
    pub fn require_flush(&self, durability: &mut Durability) {
        durability.must_flush = true;
        self.flush_soon();
    }

    /// Queues the log for a flusher thread.
    pub fn flush_soon(&self) {
        self.request_flush(FlushKind::Awaited);
    }

    pub(super) fn request_flush(&self, kind: FlushKind) {
        if self.flush_states[kind as usize].request() {
            self.context.flushes(kind).put(Weak::clone(&self.this), kind);
        }
    }

    /// Flushes everything appended so far, without holding the log's lock during the sync. After an error, the caller
    /// must take the log directory offline.
    pub fn flush(&self) -> Result<(), StorageError> {
        self.flush_as(FlushKind::Awaited)
    }

    /// Like [`Partition::flush`], for any kind.
    pub fn flush_as(&self, kind: FlushKind) -> Result<(), StorageError> {
        let _one_at_a_time = self.flushing.lock();
        let state = &self.flush_states[kind as usize];
        state.begin();
        let synced = self.sync(kind);
        if state.end() {
            self.context.flushes(kind).put(Weak::clone(&self.this), kind);
        }
        synced
    }

    fn sync(&self, kind: FlushKind) -> Result<(), StorageError> {
        if self.check_online().is_err() {
            return Ok(());
        }
        if kind == FlushKind::Directory {
            return self.sync_ticket(&self.peek_log(Log::directory_ticket)?);
        }
        let end = self.peek_log(Log::log_end_offset);
        while let Some(ticket) = self.with_log_unchecked(Log::flush_ticket)? {
            self.sync_ticket(&ticket)?;
            if ticket.covers(end) || self.check_online().is_err() {
                break;
            }
        }
        Ok(())
    }

    fn sync_ticket(&self, ticket: &FlushTicket) -> Result<(), StorageError> {
        // The deletion of a partition waits for its flush, and all later metadata waits for the deletion.
        if !ticket.sync_while(&|| self.check_online().is_ok())? {
            return Ok(());
        }
        let mut locked = self.lock();
        locked.log.mark_flushed(ticket);
        let has_advanced = self.maybe_increment_high_watermark(&mut locked);
        let high_watermark = locked.log.high_watermark();
        let flushed = locked.log.flushed_offset();
        drop(locked);
        self.complete_delayed_operations(has_advanced, high_watermark);
        self.waiters.notify_offset(flushed);
        Ok(())
    }
}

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
    partitions: VecDeque<(Weak<Partition>, FlushKind)>,
    /// The number of waiting threads.
    idle: usize,
    is_closed: bool,
}

impl FlushQueue {
    fn put(&self, partition: Weak<Partition>, kind: FlushKind) {
        self.queue.lock().partitions.push_back((partition, kind));
        self.filled.notify_one();
    }

    /// Blocks until a partition is queued, and returns the oldest. Returns `None` once the queue is closed and empty.
    pub fn next(&self) -> Option<(Arc<Partition>, FlushKind)> {
        let mut queue = self.queue.lock();
        loop {
            match queue.partitions.pop_front() {
                Some((partition, kind)) => {
                    if let Some(partition) = partition.upgrade() {
                        return Some((partition, kind));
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

    /// Whether fewer than `spare` idle threads would be left after the queued partitions.
    pub fn is_behind(&self, spare: usize) -> bool {
        let queue = self.queue.lock();
        queue.partitions.len() + spare > queue.idle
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

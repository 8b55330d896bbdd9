//! The flushes of a partition, and the queues of those that need one, which the broker's flusher threads serve.
//!
//! A partition is queued once for each kind. Appends continue during a flush, and the next flush covers all of them. The
//! partition is queued for that one only when the running flush ends, because a thread that took it earlier would just
//! block while other logs wait.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Weak};

use klamm_storage::{FlushKind, FlushTicket, Log, StorageError};
use klamm_types::Offset;
use klamm_workers::DiskMutex;
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::role::Locked;
use super::{Durability, Partition};
use crate::waiters::Waiter;

/// The locks that a flush holds, in the order in which they are taken. A flush in the background has `segments` only while it syncs
/// the `.log` files, so no acknowledgement waits for its other files.
#[derive(Debug, Default)]
pub(crate) struct FlushLocks {
    /// Two flushes at once would write the same leader epoch checkpoint.
    rest: DiskMutex<()>,
    segments: DiskMutex<()>,
}

impl FlushLocks {
    /// Waits for the flushes in progress, and keeps new ones from starting.
    pub(crate) fn lock(&self) -> [MutexGuard<'_, ()>; 2] {
        [self.rest.lock(), self.segments.lock()]
    }
}

impl Partition {
    /// Makes `durability` require a flush, whatever `flush.messages` is, and starts that flush.
    pub fn require_flush(&self, durability: &mut Durability) {
        durability.must_flush = true;
        self.request_flush(FlushKind::Records);
    }

    /// Queues the log for a flusher thread.
    pub fn request_flush(&self, kind: FlushKind) {
        if self.flush_states[kind as usize].request() {
            self.queue_flush(kind);
        }
    }

    fn queue_flush(&self, kind: FlushKind) {
        if kind == FlushKind::Records
            && self.fits_journal.load(Ordering::Relaxed)
            && let Some(queue) = self.context.journal_queue_of(&self.directory.load())
            && queue.takes_next(self.context.now_ms())
        {
            return queue.waiting.put(self, kind);
        }
        self.context.flushes(kind).put(self, kind);
    }

    pub(super) fn end_flush(&self, kind: FlushKind) {
        if self.flush_states[kind as usize].end() {
            self.queue_flush(kind);
        }
    }

    /// Whether `flush.messages` asks for a sync. If so, one follows, and fires `waiter`.
    pub(crate) fn wait_for_sync(&self, waiter: &Waiter) -> bool {
        // Register before checking, so that no change is missed in between.
        self.waiters.wait_for_offset(waiter, Offset::ZERO);
        if self.check_online().is_err() || !self.peek_log(Log::is_flush_due_by_count) {
            return false;
        }
        if self.flush_states[FlushKind::Records as usize].is_idle() {
            self.request_flush(FlushKind::Records);
        }
        true
    }

    /// Flushes everything appended so far, without holding the log's lock during the sync. After an error, the caller
    /// must take the log directory offline.
    pub fn flush(&self) -> Result<(), StorageError> {
        self.flush_as(FlushKind::Whole)
    }

    /// Like [`Partition::flush`], for any kind.
    pub fn flush_as(&self, kind: FlushKind) -> Result<(), StorageError> {
        let lock = if kind == FlushKind::Records { &self.flushing.segments } else { &self.flushing.rest };
        let _one_at_a_time = lock.lock();
        self.flush_states[kind as usize].begin();
        let synced = self.sync(kind);
        self.end_flush(kind);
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
        if kind == FlushKind::Records {
            return self.sync_records(end);
        }
        while let Some(ticket) = self.with_log_unchecked(Log::flush_ticket)? {
            self.sync_ticket(&ticket)?;
            if ticket.covers(end) || self.check_online().is_err() {
                break;
            }
        }
        Ok(())
    }

    fn sync_records(&self, end: Offset) -> Result<(), StorageError> {
        while let Some(ticket) = self.with_log_unchecked(Log::records_ticket)? {
            if !ticket.sync(&|| self.check_online().is_ok())? {
                break;
            }
            let mut locked = self.lock();
            locked.log.mark_durable(&ticket);
            if self.complete_flush(locked) >= end || self.check_online().is_err() {
                break;
            }
        }
        Ok(())
    }

    fn sync_ticket(&self, ticket: &FlushTicket) -> Result<(), StorageError> {
        // The deletion of a partition waits for its flush, and all later metadata waits for the deletion.
        let is_needed = || self.check_online().is_ok();
        let segments = self.flushing.segments.lock();
        if !ticket.sync_segments(&is_needed)? {
            return Ok(());
        }
        drop(segments);
        if ticket.sync_rest(&is_needed)? {
            let mut locked = self.lock();
            locked.log.mark_flushed(ticket);
            self.complete_flush(locked);
        }
        Ok(())
    }

    /// Wakes what has waited for a sync that the log has just noted. Returns the durable offset.
    pub(super) fn complete_flush(&self, mut locked: Locked<'_>) -> Offset {
        let has_advanced = self.maybe_increment_high_watermark(&mut locked);
        let high_watermark = locked.log.high_watermark();
        let durable = locked.log.durable_offset();
        drop(locked);
        self.complete_delayed_operations(has_advanced, high_watermark);
        self.waiters.notify_offset(durable);
        durable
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

    fn is_idle(&self) -> bool {
        self.0.load(Ordering::Acquire) == 0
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
    pub(super) fn put(&self, partition: &Partition, kind: FlushKind) {
        self.queue.lock().partitions.push_back((Weak::clone(&partition.this), kind));
        self.filled.notify_one();
    }

    /// The oldest partition, if one is queued.
    pub(super) fn try_next(&self) -> Option<Arc<Partition>> {
        let partitions = &mut self.queue.lock().partitions;
        std::iter::from_fn(|| partitions.pop_front()).find_map(|(partition, _)| partition.upgrade())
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

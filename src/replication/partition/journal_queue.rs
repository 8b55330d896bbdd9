//! Group commit across partitions: one thread takes all logs of a log directory that wait with few new bytes, and makes those
//! durable with one write and one sync of the journal.
//!
//! It waits for no partition. A log that is busy, or does not fit the journal after all, goes to the flusher threads.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_storage::journal::Journal;
use klamm_storage::{FlushKind, JournalTicket, LogDirectory, StorageError};
use parking_lot::Mutex;

use super::Partition;
use super::flushes::FlushQueue;

/// Creating and removing a journal takes about as many syncs. A directory with fewer in a second does without one.
const DIRECT_SYNCS_MAX: u32 = 8;
const SECOND_MS: i64 = 1_000;

#[derive(Debug)]
pub struct JournalQueue {
    directory: PathBuf,
    journal: Arc<Journal>,
    pub(super) waiting: FlushQueue,
    recent: Mutex<RecentSyncs>,
}

#[derive(Debug, Default)]
struct RecentSyncs {
    since_ms: i64,
    count: u32,
}

impl RecentSyncs {
    /// Returns whether they are too many now.
    fn add(&mut self, now_ms: i64) -> bool {
        if now_ms - self.since_ms >= SECOND_MS {
            *self = Self { since_ms: now_ms, count: 0 };
        }
        self.count += 1;
        self.count > DIRECT_SYNCS_MAX
    }
}

impl JournalQueue {
    pub fn of(directory: &LogDirectory) -> Arc<Self> {
        Arc::new(Self {
            directory: directory.path().to_owned(),
            journal: Arc::clone(directory.journal()),
            waiting: FlushQueue::default(),
            recent: Mutex::default(),
        })
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    pub fn journal(&self) -> &Arc<Journal> {
        &self.journal
    }

    /// For a log that fits the journal.
    pub(super) fn takes_next(&self, now_ms: i64) -> bool {
        self.journal.is_in_use() || self.recent.lock().add(now_ms)
    }

    /// Blocks until logs wait, and makes their batches durable. `None` once the queue is closed and empty. After an error, the
    /// caller must take the log directory offline.
    pub fn commit_next(&self) -> Option<Result<(), StorageError>> {
        let (first, _) = self.waiting.next()?;
        let now_ms = first.context().now_ms();
        let mut staged = Vec::new();
        let mut next = Some(first);
        while let Some(partition) = next.take() {
            match partition.stage_in(&self.journal, now_ms) {
                Some(ticket) => staged.push((partition, ticket)),
                None => partition.sync_directly(),
            }
            if !self.journal.is_commit_due() {
                next = self.waiting.try_next();
            }
        }
        let committed = self.journal.commit();
        for (partition, ticket) in staged {
            match committed {
                Ok(()) => partition.complete_journaled(&ticket),
                Err(_) => partition.sync_directly(),
            }
        }
        Some(committed)
    }

    pub fn close(&self) {
        self.waiting.close();
    }
}

impl Partition {
    fn stage_in(&self, journal: &Arc<Journal>, now_ms: i64) -> Option<JournalTicket> {
        let locked = self.lock_unless_busy()?;
        self.check_online().ok()?;
        // Under the lock, so that no append that this covers asks for another flush.
        self.flush_states[FlushKind::Records as usize].begin();
        // The direct sync reports an error that lasts.
        locked.log.stage_in_journal(journal, now_ms).ok()?
    }

    fn complete_journaled(&self, ticket: &JournalTicket) {
        let Some(mut locked) = self.lock_unless_busy() else { return self.sync_directly() };
        locked.log.mark_journaled(ticket);
        self.complete_flush(locked);
        self.end_flush(FlushKind::Records);
    }

    fn sync_directly(&self) {
        self.context.flushes(FlushKind::Records).put(self, FlushKind::Records);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_frequent_syncs_are_too_many() {
        let mut recent = RecentSyncs::default();
        assert!((0..100).all(|count| !recent.add(count * 200)));
        let taken = (0..100).filter(|count| recent.add(60_000 + count)).count();
        assert_eq!(taken, 92);
    }
}

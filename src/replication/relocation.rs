//! Moves a partition's log to another log directory while it stays writable (AlterReplicaLogDirs).
//!
//! The future log is filled from the current log in chunks. The last chunk is copied under the partition's locks, and
//! then the future log replaces the current one. The lock order is `flushing`, `future`, `log`.

use std::path::PathBuf;
use std::sync::Arc;

use klamm_storage::{Log, LogCheckpoint, LogOptions, StorageError};
use klamm_types::Offset;
use klamm_workers::SyncException;

use super::partition::Partition;

/// The result of copying one chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Copied {
    pub bytes: usize,
    /// The future log's lag in offsets.
    pub lag: i64,
}

/// A snapshot of a replica's current and future log, for DescribeLogDirs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaLogDirs {
    pub directory: Arc<PathBuf>,
    pub size_bytes: u64,
    pub future: Option<FutureLog>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FutureLog {
    pub directory: Arc<PathBuf>,
    pub size_bytes: u64,
    /// The lag behind the current log, in offsets.
    pub lag: i64,
}

/// The chunk size under the partition's locks.
const LAST_PIECE_BYTES: usize = 1 << 20;

impl Partition {
    /// Starts filling `future`. Returns the previous future log, which the caller deletes.
    ///
    /// Compaction is suspended until the move ends. Otherwise a record could be copied, and then both it and its
    /// tombstone be removed before the tombstone is copied, which would resurrect the record in the future log.
    pub fn begin_move(&self, future: Log) -> Option<Box<Log>> {
        let mut slot = self.future.lock();
        self.lock().log.abort_cleaning();
        slot.replace(Box::new(future))
    }

    pub fn is_moving(&self) -> bool {
        self.future.lock().is_some()
    }

    /// Cancels a move, and returns its future log.
    pub fn cancel_move(&self) -> Option<Box<Log>> {
        self.future.lock().take()
    }

    pub fn future_directory(&self) -> Option<Arc<PathBuf>> {
        self.future.lock().as_ref().map(|future| future.directory())
    }

    pub fn log_dirs(&self) -> ReplicaLogDirs {
        let future = self.future.lock();
        let locked = self.lock();
        let end: Offset = locked.log.log_end_offset();
        let future = future.as_ref().map(|future| FutureLog {
            directory: future.directory(),
            size_bytes: future.size_bytes(),
            lag: (end - future.log_end_offset()).max(0),
        });
        ReplicaLogDirs { directory: locked.log.directory(), size_bytes: locked.log.size_bytes(), future }
    }

    /// The checkpoint entries of the future log.
    pub fn future_checkpoint(&self) -> Option<LogCheckpoint> {
        self.future.lock().as_ref().map(|future| future.checkpoint())
    }

    /// Copies about `max_bytes` to the future log; `None` if the move has ended. Fails on an I/O error in either
    /// directory, or on a corrupt batch.
    pub fn copy_to_future(&self, max_bytes: usize, now_ms: i64) -> Result<Option<Copied>, StorageError> {
        let mut future = self.future.lock();
        let Some(future) = future.as_mut().filter(|_| self.check_online().is_ok()) else { return Ok(None) };
        let copy_chunk = self.lock().log.copy_chunk(future.log_end_offset(), max_bytes)?;
        let (bytes, lag) = future.append_copy_chunk(&copy_chunk, now_ms)?;
        self.context().touch();
        Ok(Some(Copied { bytes, lag }))
    }

    /// Flushes the future log, so that little is left to sync during the swap.
    pub fn flush_future(&self) -> Result<(), StorageError> {
        match &mut *self.future.lock() {
            Some(future) => {
                self.context().touch();
                future.flush().map_err(|error| error.of_copy(future.size_bytes()))
            }
            None => Ok(()),
        }
    }

    /// Copies the rest, swaps the two logs, and returns the one to delete. `write_checkpoints` receives the future log's
    /// checkpoint entries after it has caught up and before it takes effect.
    ///
    /// After an I/O error the partition keeps its current log, but the next startup may find both.
    pub fn finish_move(
        &self,
        now_ms: i64,
        write_checkpoints: impl FnOnce(LogCheckpoint),
    ) -> Result<Option<Log>, StorageError> {
        let _exception = SyncException::EndOfLog.allow();
        let _no_flush = self.flushing.lock();
        let mut slot = self.future.lock();
        let mut locked = self.lock();
        let Some(future) = slot.as_mut().filter(|_| self.check_online().is_ok()) else { return Ok(None) };
        loop {
            let copy_chunk = locked.log.copy_chunk(future.log_end_offset(), LAST_PIECE_BYTES)?;
            if future.append_copy_chunk(&copy_chunk, now_ms)?.1 == 0 {
                break;
            }
        }
        future.adopt_state(&locked.log)?;
        write_checkpoints(future.checkpoint());
        future.become_current()?;
        let Some(future) = slot.take() else { return Ok(None) };
        let before = self.replace_log(&mut locked, *future);
        drop(locked);
        self.notify_all();
        Ok(Some(before))
    }

    /// Applies new settings to the future log.
    pub(super) fn set_future_options(&self, options: LogOptions) {
        if let Some(future) = &mut *self.future.lock() {
            future.set_options(options);
        }
    }
}

//! Moves a partition's log to another log directory while it is written (AlterReplicaLogDirs).
//!
//! A future log is filled from the current one piece by piece. The last piece is copied under the partition's
//! locks, and then the future log replaces the current one. Order of locks: `flushing`, `future`, `log`.

use std::path::PathBuf;
use std::sync::Arc;

use klamm_storage::{Log, LogOptions, LogPoint, StorageError};
use klamm_types::Offset;

use super::partition::Partition;

/// What one step of copying did.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Copied {
    /// Bytes of batches.
    pub bytes: usize,
    /// Offsets that the future log still lacks.
    pub lag: i64,
}

/// Where a partition's log is, as DescribeLogDirs tells of it. All of it is of one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Places {
    /// In which log directory.
    pub directory: Arc<PathBuf>,
    /// Bytes of its segments.
    pub size_bytes: u64,
    /// What it is being copied to.
    pub future: Option<FutureLog>,
}

/// The future log, as DescribeLogDirs tells of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FutureLog {
    /// In which log directory.
    pub directory: Arc<PathBuf>,
    /// Bytes of its segments.
    pub size_bytes: u64,
    /// Offsets that it lacks.
    pub lag: i64,
}

/// How much is copied at a time under the partition's locks.
const LAST_PIECE_BYTES: usize = 1 << 20;

impl Partition {
    /// Has `future` filled from now on. One that was there is returned: it is of no use any more.
    ///
    /// Nothing is cleaned until the move has ended: a record that was copied early and goes later, and its tombstone
    /// that goes before it is copied, would come back in the future log.
    pub fn begin_move(&self, future: Log) -> Option<Box<Log>> {
        let mut slot = self.future.lock();
        self.lock().log.abort_cleaning();
        slot.replace(Box::new(future))
    }

    /// Whether the log is on its way to another directory.
    #[must_use]
    pub fn is_moving(&self) -> bool {
        self.future.lock().is_some()
    }

    /// Gives a move up: the future log, where there was one.
    pub fn cancel_move(&self) -> Option<Box<Log>> {
        self.future.lock().take()
    }

    /// The directory that the log is on its way to.
    #[must_use]
    pub fn future_directory(&self) -> Option<Arc<PathBuf>> {
        self.future.lock().as_ref().map(|future| future.directory())
    }

    /// Where the log is, and how far it is on its way to another directory.
    #[must_use]
    pub fn places(&self) -> Places {
        let future = self.future.lock();
        let locked = self.lock();
        let end: Offset = locked.log.log_end_offset();
        let future = future.as_ref().map(|future| FutureLog {
            directory: future.directory(),
            size_bytes: future.size_bytes(),
            lag: (end - future.log_end_offset()).max(0),
        });
        Places { directory: locked.log.directory(), size_bytes: locked.log.size_bytes(), future }
    }

    /// What the checkpoints of its directory say of the future log.
    #[must_use]
    pub fn future_checkpoint(&self) -> Option<LogPoint> {
        self.future.lock().as_ref().map(|future| future.point())
    }

    /// Copies about `max_bytes` into the future log; `None` where nothing is to be moved any more.
    ///
    /// # Errors
    /// One of the two disks failed, or a batch is damaged.
    pub fn copy_to_future(&self, max_bytes: usize, now_ms: i64) -> Result<Option<Copied>, StorageError> {
        let mut future = self.future.lock();
        let Some(future) = future.as_mut().filter(|_| self.check_online().is_ok()) else { return Ok(None) };
        let copy_chunk = self.lock().log.copy_chunk(future.log_end_offset(), max_bytes)?;
        let (bytes, lag) = future.append_copy_chunk(&copy_chunk, now_ms)?;
        self.surroundings().touch();
        Ok(Some(Copied { bytes, lag }))
    }

    /// Syncs what has been copied, so that little is left for the moment in which the logs change places.
    pub fn flush_future(&self) -> Result<(), StorageError> {
        match &mut *self.future.lock() {
            Some(future) => {
                self.surroundings().touch();
                future.flush()
            }
            None => Ok(()),
        }
    }

    /// Copies the rest and lets the two logs change places; returns the one that is to be deleted. `settle` is
    /// called when the future log is complete and before it counts, with what checkpoints are to say of it.
    ///
    /// # Errors
    /// The disk failed. The partition's log is the one that it was, unless a start finds both.
    pub fn finish_move(
        &self,
        now_ms: i64,
        settle: impl FnOnce(LogPoint),
    ) -> Result<Option<Log>, StorageError> {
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
        settle(future.point());
        future.become_current()?;
        let Some(future) = slot.take() else { return Ok(None) };
        let before = self.replace_log(&mut locked, *future);
        drop(locked);
        self.notify_all();
        Ok(Some(before))
    }

    /// New settings hold for the future log, too.
    pub(super) fn set_future_options(&self, options: LogOptions) {
        if let Some(future) = &mut *self.future.lock() {
            future.set_options(options);
        }
    }
}

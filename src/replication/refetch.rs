//! Fetches a log again, when its follower has lost a segment, or was away for longer than `delete.retention.ms`.
//!
//! In the second case, the leader may have removed tombstones and transaction markers that the follower never got. The follower
//! would keep the deleted records, and the producer's next marker would decide the transaction.
//!
//! The follower fills a second log beside its own, from the leader's log start offset, and swaps the two when that has reached the
//! high watermark. Until then its own log is unchanged, and an unclean election can still fall back on it.

use std::sync::Arc;

use klamm_record::batches;
use klamm_storage::gaps::{is_filler, lacks_records};
use klamm_storage::{AppendError, Demand, Log, LogDirectory, Reserve, StorageError};
use klamm_types::{LeaderEpoch, Offset, random};
use klamm_workers::SyncException;
use tracing::{error, info, warn};

use super::follower::{FetchPosition, FetchedData, append_to, last_epoch};
use super::partition::{Partition, PartitionError};

/// Dropping it deletes the second log.
pub(super) struct Refetch {
    /// `None` once the swap has begun.
    log: Option<Log>,
    directory: Arc<LogDirectory>,
    leader_epoch: LeaderEpoch,
    /// The leader may have lost records to damage, which the follower's own log still has.
    keeps_own_log: bool,
    /// When the last response was appended.
    taken_ms: i64,
}

impl Partition {
    /// Asks the leader for the end of a segment that this log has lost. A fetch from `own` would put the replica into the ISR.
    pub(super) fn position_of_loss(&self, own: FetchPosition) -> Option<FetchPosition> {
        let fetch_offset = self.peek_log(Log::last_lost_offset)?;
        Some(FetchPosition { fetch_offset, last_fetched_epoch: LeaderEpoch::UNKNOWN, ..own })
    }

    /// Whether `sent` has holes in which the leader may have removed tombstones or markers. `begun_ms` is when the
    /// follower began to fill an empty log, if it knows.
    pub(super) fn may_miss_tombstones(
        &self,
        requested: &FetchPosition,
        sent: &FetchedData<'_>,
        begun_ms: Option<i64>,
        now_ms: i64,
    ) -> Result<bool, StorageError> {
        let mut next = requested.fetch_offset;
        let mut headers = batches(sent.bytes).map_while(Result::ok).map(|batch| batch.header);
        if !headers.any(|header| lacks_records(&header, std::mem::replace(&mut next, header.next_offset()))) {
            return Ok(false);
        }
        let Some(appended_ms) = self.lock().log.last_append_ms()? else { return Ok(false) };
        let since_ms = begun_ms.map_or(appended_ms, |begun_ms| begun_ms.max(appended_ms));
        Ok(now_ms.saturating_sub(since_ms) > self.config().delete_retention_ms)
    }
}

impl Refetch {
    pub(super) fn begin(
        partition: &Partition,
        directory: Arc<LogDirectory>,
        requested: &FetchPosition,
        leader_start: Offset,
        now_ms: i64,
    ) -> Result<Self, StorageError> {
        let log = directory.create_replacement(&partition.lock().log, random::id(), now_ms)?;
        let has_loss = partition.peek_log(Log::last_lost_offset).is_some();
        let mut refetch = Self {
            log: Some(log),
            directory,
            leader_epoch: requested.leader_epoch,
            keeps_own_log: has_loss,
            taken_ms: now_ms,
        };
        if let Some(log) = &mut refetch.log {
            log.begin_replacing(&partition.lock().log, leader_start, now_ms)?;
        }
        let cause = if has_loss {
            "the replica has lost a segment"
        } else {
            "the replica was behind for longer than delete.retention.ms, and the leader has compacted what it missed"
        };
        warn!(partition = %partition.id(), offset = %requested.fetch_offset, "{cause}: fetching the log again");
        Ok(refetch)
    }

    /// The position in the second log. `None` if the leader epoch has changed, which ends the attempt.
    pub(super) fn position(&self, own: FetchPosition) -> Option<FetchPosition> {
        let log = self.log.as_ref().filter(|_| own.leader_epoch == self.leader_epoch)?;
        Some(FetchPosition { fetch_offset: log.log_end_offset(), last_fetched_epoch: last_epoch(log), ..own })
    }

    pub(super) fn paused_ms(&self, now_ms: i64) -> i64 {
        now_ms.saturating_sub(self.taken_ms)
    }

    /// Appends a response, and swaps the logs if it has caught up. Returns whether it goes on. Blocks on the disk.
    pub(super) fn take(
        &mut self,
        partition: &Partition,
        requested: &FetchPosition,
        sent: &FetchedData<'_>,
        now_ms: i64,
    ) -> Result<bool, PartitionError> {
        let Some(log) = &mut self.log else { return Ok(false) };
        self.taken_ms = now_ms;
        self.keeps_own_log |= batches(sent.bytes).map_while(Result::ok).any(|batch| is_filler(&batch.header));
        log.make_room(Demand {
            reserve: Reserve::IfSmall,
            written_bytes: log.size_bytes(),
            next_bytes: sent.bytes.len() as u64,
            total_bytes_max: partition.peek_log(Log::size_bytes),
        })?;
        let segments = log.segment_count();
        let total_bytes = partition.peek_log(Log::size_bytes).max(log.size_bytes());
        append_to(log, sent, self.leader_epoch, now_ms).map_err(|error| match error {
            PartitionError::Append(AppendError::Storage(error)) | PartitionError::Storage(error)
                if error.no_space().is_some() =>
            {
                PartitionError::Storage(error.of_copy(total_bytes))
            }
            other => other,
        })?;
        let has_caught_up = log.log_end_offset() >= sent.high_watermark;
        if has_caught_up || log.segment_count() > segments {
            log.flush().map_err(|error| error.of_copy(total_bytes))?;
            log.limit_open_files();
        }
        if has_caught_up {
            self.swap(partition, requested, now_ms)?;
        }
        Ok(!has_caught_up)
    }

    fn swap(
        &mut self,
        partition: &Partition,
        requested: &FetchPosition,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let _exception = SyncException::EndOfLog.allow();
        let _no_flush = partition.flushing.lock();
        let moving = partition.future.lock();
        let mut locked = partition.lock();
        // A move between log directories has copied a part of the own log.
        let may_swap = moving.is_none()
            && partition.is_current(&locked, requested)
            && **locked.log.directory() == *self.directory.path();
        let Some(mut log) = self.log.take_if(|_| may_swap) else { return Ok(()) };
        log.replace(&mut locked.log, random::id())?;
        let mut own = partition.replace_log(&mut locked, log);
        drop(locked);
        partition.notify_all();
        if self.keeps_own_log {
            warn!(
                partition = %partition.id(),
                "the log was fetched again; the leader may have lost records, so the earlier log is kept in {}", own.dir().display()
            );
            return Ok(());
        }
        info!(partition = %partition.id(), "the log was fetched again");
        self.directory.delete_log(&mut own, random::id(), now_ms)
    }
}

impl Drop for Refetch {
    fn drop(&mut self) {
        // The next start of the broker deletes it too.
        if let Some(log) = &mut self.log
            && let Err(error) = self.directory.delete_log(log, random::id(), 0)
        {
            error!(partition = %log.partition(), "cannot delete the second log of the partition: {error}");
        }
    }
}

//! The follower side of a partition: its fetch position, and how it appends and truncates.
//!
//! The leader epoch is compared under the lock, so a response that arrives after a leader change is ignored. Only
//! complete batches with a valid CRC are appended, and only at the end of the log.

use klamm_record::BatchRef;
use klamm_storage::{AppendError, EpochEnd, Log};
use klamm_types::{BrokerId, LeaderEpoch, Offset};

use super::divergence::{Resume, resume, truncation_point};
use super::leader::LogOffsets;
use super::partition::role::{Following, PartitionState, Role};
use super::partition::{Partition, PartitionError};
use super::truncation::{restart_at, truncate_to};

/// What a follower requests from its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchPosition {
    pub leader: BrokerId,
    pub leader_epoch: LeaderEpoch,
    /// The follower's log end offset.
    pub fetch_offset: Offset,
    /// The epoch of its last record, or -1.
    pub last_fetched_epoch: LeaderEpoch,
    pub log_start_offset: Offset,
}

/// One partition of a fetch response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchedData<'a> {
    /// The last batch may be partial.
    pub bytes: &'a [u8],
    pub high_watermark: Offset,
    pub log_start_offset: Offset,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FollowerAppend {
    Done {
        bytes: usize,
        /// The log must be flushed before the next fetch (`flush.messages`).
        must_flush: bool,
    },
    /// The response was for another epoch or offset, and nothing changed.
    Ignored,
}

impl Partition {
    /// The current leader, if this broker is a follower.
    pub fn following(&self) -> Option<Following> {
        match &self.lock().role {
            Role::Follower(following) if self.check_online().is_ok() => Some(*following),
            _ => None,
        }
    }

    /// Returns `None` unless this broker follows a leader for this partition.
    pub fn position(&self) -> Option<FetchPosition> {
        let locked = self.lock();
        let Role::Follower(Following { leader, epoch }) = locked.role else { return None };
        if leader == BrokerId::NONE || self.check_online().is_err() {
            return None;
        }
        Some(FetchPosition {
            leader,
            leader_epoch: epoch,
            fetch_offset: locked.log.log_end_offset(),
            last_fetched_epoch: last_epoch(&locked.log),
            log_start_offset: locked.log.log_start_offset(),
        })
    }

    /// Whether [`Partition::append_fetched`] may sync: to roll a new log, or to restart an empty one inside a batch.
    pub(super) fn may_sync_to_append(&self) -> bool {
        self.peek_log(|log| !log.is_first_segment_durable() || log.log_start_offset() == log.log_end_offset())
    }

    /// Appends fetched records, and follows the leader's high watermark and log start offset.
    ///
    /// # Errors
    /// The disk is full, or a batch is corrupt or out of order. Earlier batches may have been appended.
    pub fn append_fetched(
        &self,
        requested: &FetchPosition,
        sent: &FetchedData<'_>,
        now_ms: i64,
    ) -> Result<FollowerAppend, PartitionError> {
        let mut locked = self.lock();
        if !self.is_at(&locked, requested) {
            return Ok(FollowerAppend::Ignored);
        }
        let log = &mut locked.log;
        let before = log.high_watermark();
        let appended = if sent.bytes.is_empty() || log.has_space_to_follow(sent.bytes.len() as u64, now_ms) {
            append_to(log, sent, requested.leader_epoch, now_ms)
        } else {
            // It still follows the log start offset, so that deleting records frees space.
            let offsets = FetchedData { bytes: &[], ..*sent };
            append_to(log, &offsets, requested.leader_epoch, now_ms).and(Err(AppendError::DiskFull.into()))
        };
        debug_assert!(
            log.high_watermark() <= before.max(sent.high_watermark),
            "{} shows records that its leader has not committed",
            self.id()
        );
        let is_visible = log.high_watermark() > before;
        drop(locked);
        if is_visible {
            self.notify_visible();
        }
        let (bytes, must_flush) = appended?;
        Ok(FollowerAppend::Done { bytes, must_flush })
    }

    /// Where the log may diverge from the leader's, although that has sent records.
    ///
    /// Compaction retains the first batch of an epoch, but a log can start after it, and in a gap. A leader that has fetched such a
    /// log dates the epoch too late, and accepts the follower's uncommitted records in that gap.
    pub fn hidden_divergence(&self, requested: &FetchPosition, sent: &FetchedData<'_>) -> Option<EpochEnd> {
        let start = sent.log_start_offset;
        // A replica that has all committed records may be elected, and no cleaner has passed it.
        let is_behind = requested.fetch_offset < sent.high_watermark;
        let may_diverge = is_behind
            && requested.last_fetched_epoch < requested.leader_epoch
            && start < requested.fetch_offset
            && self.peek_log(|log| log.options().compact && log.high_watermark() < start);
        may_diverge.then_some(EpochEnd { epoch: requested.last_fetched_epoch, end_offset: start })
    }

    /// Truncates the log according to the diverging epoch from the leader, and returns the new log end offset.
    pub fn truncate_diverging(
        &self,
        requested: &FetchPosition,
        leaders: EpochEnd,
        now_ms: i64,
    ) -> Result<Option<Offset>, PartitionError> {
        let _no_flush = self.flushing.lock();
        let mut locked = self.lock();
        if !self.is_at(&locked, requested) {
            return Ok(None);
        }
        let elections = locked.missed_elections;
        let log = &mut locked.log;
        let point = truncation_point(leaders, log.epoch_end_offset(leaders.epoch), log.log_end_offset());
        truncate_to(log, point.max(Offset::ZERO), elections, now_ms)?;
        Ok(Some(log.log_end_offset()))
    }

    /// Handles OFFSET_OUT_OF_RANGE, given the leader's offsets.
    pub fn resume_within(
        &self,
        requested: &FetchPosition,
        offsets: &LogOffsets,
        now_ms: i64,
    ) -> Result<Option<Resume>, PartitionError> {
        let _no_flush = self.flushing.lock();
        let mut locked = self.lock();
        if !self.is_at(&locked, requested) {
            return Ok(None);
        }
        let resume = resume(offsets.start, offsets.end, locked.log.log_end_offset());
        let elections = locked.missed_elections;
        match resume {
            Resume::TruncateTo(end) => truncate_to(&mut locked.log, end, elections, now_ms)?,
            Resume::StartAt(start) => restart_at(&mut locked.log, start, elections, now_ms)?,
            Resume::Continue => {}
        }
        Ok(Some(resume))
    }

    /// Whether the log still ends where it did at the request. Another fetcher may have taken over since.
    fn is_at(&self, locked: &PartitionState, requested: &FetchPosition) -> bool {
        self.is_current(locked, requested)
            && locked.log.log_end_offset() == requested.fetch_offset
            && last_epoch(&locked.log) == requested.last_fetched_epoch
    }

    pub(super) fn is_current(&self, locked: &PartitionState, requested: &FetchPosition) -> bool {
        let Role::Follower(following) = locked.role else { return false };
        following.epoch == requested.leader_epoch
            && following.leader == requested.leader
            && self.check_online().is_ok()
    }
}

pub(super) fn last_epoch(log: &Log) -> LeaderEpoch {
    log.leader_epochs().latest().unwrap_or(LeaderEpoch::UNKNOWN)
}

/// Returns the size of the appended batches, and whether the log must be flushed.
pub(super) fn append_to(
    log: &mut Log,
    sent: &FetchedData<'_>,
    leader_epoch: LeaderEpoch,
    now_ms: i64,
) -> Result<(usize, bool), PartitionError> {
    let appended = append(log, sent.bytes, leader_epoch, now_ms);
    // The batches before a rejected one were appended, so this applies after an error too.
    log.advance_high_watermark(sent.high_watermark);
    if sent.log_start_offset > log.log_start_offset() {
        log.delete_records_before(sent.log_start_offset.min(log.high_watermark()))?;
    }
    appended
}

/// Appends complete batches. If the log is empty and starts inside the first batch, it is restarted at that batch's
/// base offset.
fn append(
    log: &mut Log,
    bytes: &[u8],
    leader_epoch: LeaderEpoch,
    now_ms: i64,
) -> Result<(usize, bool), PartitionError> {
    let mut appended = log.append_as_follower(bytes, leader_epoch, now_ms);
    if let Err(AppendError::UnexpectedOffset { offset, expected }) = appended
        && log.log_end_offset() == expected
        && log.log_start_offset() == expected
        && first_batch(bytes).is_some_and(|(base, next)| base == offset && base < expected && expected < next)
    {
        log.truncate_fully_and_start_at(offset, now_ms)?;
        appended = log.append_as_follower(bytes, leader_epoch, now_ms);
    }
    let appended = appended?;
    Ok((appended.size, appended.must_flush_to.is_some()))
}

/// The base offset of the first batch, and the offset after it.
fn first_batch(bytes: &[u8]) -> Option<(Offset, Offset)> {
    let batch = BatchRef::first(bytes).ok()?;
    Some((batch.header.base_offset, batch.header.next_offset()))
}

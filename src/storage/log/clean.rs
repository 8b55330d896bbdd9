//! The log's side of compaction: finds the cleanable range, and claims it for a round.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klamm_types::{Offset, ProducerEpoch, ProducerId};

use super::{CopyMode, Log};
use crate::damage::DamageKind;
use crate::deletions::DeletionQueue;
use crate::error::StorageError;
use crate::log_files::LogLocation;
use crate::options::CompactionRules;
use crate::segment::Segment;
use crate::transaction_index::AbortedTransaction;

/// The last record of an active producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LastRecord {
    /// `None` if only a marker is known.
    pub(crate) data_offset: Option<Offset>,
    pub(crate) epoch: ProducerEpoch,
}

/// The cleanable part of a log, in whole segments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Dirtiness {
    pub first_dirty_offset: Offset,
    /// The base offset of the first segment that may not be cleaned yet.
    pub first_uncleanable_offset: Offset,
    /// Bytes of the clean segments.
    pub clean_bytes: u64,
    /// Bytes of the dirty segments that may be cleaned.
    pub cleanable_bytes: u64,
    /// A dirty record is older than `max.compaction.lag.ms`.
    pub is_overdue: bool,
}

impl Dirtiness {
    /// The dirty ratio, as in `min.cleanable.dirty.ratio`.
    pub fn ratio(&self) -> f64 {
        let all = self.clean_bytes + self.cleanable_bytes;
        if all == 0 { 0.0 } else { self.cleanable_bytes as f64 / all as f64 }
    }

    /// Whether the log needs cleaning.
    pub fn is_due(&self, rules: &CompactionRules) -> bool {
        let is_overdue = self.is_overdue && self.cleanable_bytes > 0;
        is_overdue || self.ratio() > rules.min_cleanable_dirty_ratio
    }
}

/// A sealed segment that is to be cleaned.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SourceSegment {
    pub(crate) base: Offset,
    /// The base offset of the next segment.
    pub(crate) end: Offset,
    pub(crate) size: u64,
    pub(crate) modified_ms: i64,
}

/// A snapshot of the log at the start of a round.
#[derive(Debug)]
pub(crate) struct CleaningSource {
    pub(crate) location: LogLocation,
    pub(crate) deletions: Arc<DeletionQueue>,
    pub(crate) segments: Vec<SourceSegment>,
    pub(crate) aborted: Vec<AbortedTransaction>,
    /// Below this offset, `aborted` must be compared with the markers before it is relied on.
    pub(crate) aborts_unconfirmed_to: Offset,
    pub(crate) last_records: BTreeMap<ProducerId, LastRecord>,
    /// Whether other brokers have the partition, or had it and may still have its log.
    pub(crate) is_replica: bool,
    /// Set when a change to the log invalidates the round.
    pub(crate) abort: Arc<AtomicBool>,
}

impl Log {
    /// The first dirty offset, as stored in `cleaner-offset-checkpoint`.
    pub fn cleaner_point(&self) -> Option<Offset> {
        self.cleaner_point
    }

    pub fn set_cleaner_point(&mut self, offset: Option<Offset>) {
        self.cleaner_point = offset;
    }

    /// While a round is in progress, retention must not delete segments.
    pub fn is_being_cleaned(&self) -> bool {
        self.is_swapping() || self.cleaning.upgrade().is_some_and(|abort| !abort.load(Ordering::Acquire))
    }

    /// Aborts the round in progress, if any.
    pub fn abort_cleaning(&self) {
        if let Some(abort) = self.cleaning.upgrade() {
            abort.store(true, Ordering::Release);
        }
    }

    /// Excludes the active segment, everything above the last stable offset, and segments with a record newer than
    /// `min.compaction.lag.ms`.
    pub fn dirtiness(&self, rules: &CompactionRules, now_ms: i64) -> Result<Dirtiness, StorageError> {
        let start = self.log_start_offset;
        let known = self.cleaner_point.unwrap_or(start);
        let first_dirty = if known > self.log_end_offset { start } else { known.max(start) };
        let active = self.segments.len() - 1;
        let dirty =
            &self.segments[self.segment_slot(first_dirty)..active.max(self.segment_slot(first_dirty))];
        let mut uncleanable = self.last_stable_offset().min(self.segments[active].base);
        if self.copy_mode == CopyMode::Restore {
            uncleanable = start;
        } else if rules.min_compaction_lag_ms > 0 {
            let newest_ms = now_ms.saturating_sub(rules.min_compaction_lag_ms);
            for segment in dirty {
                if segment.largest_or_modified_ms(&self.location)? > newest_ms {
                    uncleanable = uncleanable.min(segment.base);
                    break;
                }
            }
        }
        let end_slot = self.segment_slot(uncleanable.max(first_dirty)).min(active);
        let first_uncleanable = self.segments[end_slot].base;
        let from_slot = self.segment_slot(first_dirty.min(first_uncleanable)).min(end_slot);
        let bytes = |segments: &[Segment]| segments.iter().map(|segment| segment.size).sum();
        let clean = &self.segments[..self.segments.partition_point(|segment| segment.base < first_dirty)];
        Ok(Dirtiness {
            first_dirty_offset: first_dirty,
            first_uncleanable_offset: first_uncleanable,
            clean_bytes: bytes(clean),
            cleanable_bytes: bytes(&self.segments[from_slot..end_slot]),
            is_overdue: self.is_overdue(dirty, rules.max_compaction_lag_ms, now_ms)?,
        })
    }

    /// The earliest time at which the log can need cleaning, unless it or its settings change.
    pub fn compaction_due_ms(&self, rules: &CompactionRules, now_ms: i64) -> Result<i64, StorageError> {
        let dirtiness = self.dirtiness(rules, now_ms)?;
        // The end of a restore changes no setting.
        if dirtiness.is_due(rules) || self.copy_mode == CopyMode::Restore {
            return Ok(0);
        }
        // Time changes the dirtiness only where a dirty segment reaches one of the two lags.
        let active = self.segments.len() - 1;
        let mut changes_ms = Vec::new();
        for segment in &self.segments[self.segment_slot(dirtiness.first_dirty_offset).min(active)..active] {
            if rules.min_compaction_lag_ms > 0 {
                let largest_ms = segment.peek(|it| it.largest_or_modified_ms(&self.location))?;
                changes_ms.push(largest_ms.saturating_add(rules.min_compaction_lag_ms));
            }
            if rules.max_compaction_lag_ms < i64::MAX {
                let first_ms = segment.first_timestamp_ms(&self.location)?;
                changes_ms.push(first_ms.saturating_add(rules.max_compaction_lag_ms.max(0)));
            }
        }
        Ok(changes_ms.into_iter().filter(|at_ms| *at_ms >= now_ms).min().unwrap_or(i64::MAX))
    }

    fn is_overdue(&self, dirty: &[Segment], lag_ms: i64, now_ms: i64) -> Result<bool, StorageError> {
        if lag_ms == i64::MAX {
            return Ok(false);
        }
        for segment in dirty {
            let first_ms = segment.first_timestamp_ms(&self.location)?;
            if first_ms > 0 && first_ms < now_ms.saturating_sub(lag_ms.max(0)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Fails if segments are missing among the first `count`. The cleaner would join the segments around the loss, which
    /// hides it, and lets a later marker decide a transaction that was open there.
    fn require_no_loss(&self, count: usize) -> Result<(), StorageError> {
        let has_orphans = self.losses.as_ref().is_some_and(|losses| !losses.orphans.is_empty());
        let checked_from =
            self.cleaner_point.filter(|_| !has_orphans).unwrap_or_default().max(self.log_start_offset);
        for pair in self.segments.windows(2).take(count).filter(|pair| pair[1].base > checked_from) {
            let last = pair[0].peek(|segment| segment.last_batch(&self.location))?;
            // The cleaner reports a segment that ends with invalid bytes when it reads them.
            let Some(end) =
                last.map(|it| it.last_offset.next()).or((pair[0].size == 0).then_some(pair[0].base))
            else {
                continue;
            };
            let gap = end..pair[1].base;
            if self.is_lost(&gap) {
                let why = "a segment is missing or truncated";
                return Err(self.damage(DamageKind::Missing, gap, why).into());
            }
        }
        Ok(())
    }

    /// Prepares a round that removes records below `upper` because of records and markers below `end`: flushes those, unless the
    /// owner has. Returns how many changes of the directory must be durable before the first swap.
    pub(crate) fn prepare_removals(&mut self, upper: Offset, end: Offset) -> Result<u64, StorageError> {
        if self.flushed_offset < end {
            self.flush()?;
        }
        self.raise_gap_checkpoint(upper)?;
        Ok(self.dir_changes)
    }

    /// Claims the log for a round that ends at the segment boundary `upper`. Returns `None` if another round is in
    /// progress, or no segment is below `upper`.
    pub(crate) fn begin_cleaning(&mut self, upper: Offset) -> Result<Option<CleaningSource>, StorageError> {
        let count = self.segments.partition_point(|segment| segment.base < upper);
        if self.cleaning.strong_count() > 0
            || self.is_swapping()
            || count == 0
            || count == self.segments.len()
        {
            return Ok(None);
        }
        let segments = self.segments.windows(2).take(count).map(|pair| SourceSegment {
            base: pair[0].base,
            end: pair[1].base,
            size: pair[0].size,
            modified_ms: pair[0].modified_ms(),
        });
        let last_records = self.active_producers().filter_map(|producer| {
            let data_offset = producer.last_data_offset;
            // Its last batch is beyond this round, so nothing in the round must be retained for it.
            let is_after_range = data_offset.is_some_and(|offset| offset >= upper);
            let last = LastRecord { data_offset, epoch: producer.epoch };
            (!is_after_range).then_some((producer.producer_id, last))
        });
        let first = self.first_segment_base_offset();
        self.require_no_loss(count)?;
        let aborted = self.known_aborts(first, upper)?;
        let abort = Arc::new(AtomicBool::new(false));
        let source = CleaningSource {
            location: self.location.clone(),
            deletions: Arc::clone(&self.deletions),
            segments: segments.collect(),
            aborted,
            aborts_unconfirmed_to: self.aborts_unconfirmed_to(),
            last_records: last_records.collect(),
            is_replica: self.is_replica() || self.options.assignment.is_replicated(),
            abort: Arc::clone(&abort),
        };
        self.cleaning = Arc::downgrade(&abort);
        Ok(Some(source))
    }
}

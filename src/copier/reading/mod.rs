//! Turns what a source returns for one partition into runs, and decides whether it continues the target's log.

mod tombstones;

use bytes::Bytes;
use klamm_record::{BatchError, BatchHeader, batches};
use klamm_storage::gaps::lacks_records;
use klamm_types::{TargetFlags, TopicName, TopicPartition, Uuid};

pub(super) use self::tombstones::TombstoneWatch;
use super::{
    Bounds, Cursor, Cut, CutCause, EpochEnd, Gap, LastBatch, Options, PartitionError, Position, Read, Run,
    Topic,
};
use crate::old_format_remedy;

/// The result of one read.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The source's log continues the copy.
    Progress(Progress),
    /// `end` is the target's.
    Diverged {
        cut: Cut,
        end: i64,
    },
    Recreated,
    /// The source has compacted records from `offset` on, and it has had the time to remove tombstones too.
    MissedTombstones {
        offset: i64,
        /// What the source has deleted before that, which a second copy would not notice.
        gap: Option<Gap>,
    },
    Failed(PartitionError),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) source_end: i64,
    pub(super) run: Option<Run>,
    pub(super) records: u64,
    pub(super) last_timestamp_ms: Option<i64>,
    /// See [`TombstoneWatch::is_slow_pass`].
    pub(super) is_slow_pass: bool,
    /// The first offset that the source skipped although its topic is not compacted.
    pub(super) unexplained_hole: Option<i64>,
}

/// How a partition is to be read.
#[derive(Debug, Clone, Copy)]
pub(super) struct Plan {
    pub(super) position: Position,
    pub(super) bounds: Bounds,
    /// The source's start when a new copy began. What was deleted before is not a gap.
    pub(super) first_offset: i64,
    pub(super) tombstones: TombstoneWatch,
}

#[derive(Debug)]
pub(super) struct Reading {
    partition: TopicPartition,
    topic_id: Option<Uuid>,
    /// The target's start and end once all runs are written.
    start: i64,
    end: i64,
    /// The next offset to read. It is above `end` after the source has skipped offsets.
    offset: i64,
    until: Option<i64>,
    first_offset: i64,
    /// The source has deleted everything below this offset.
    deleted_to: i64,
    last: Option<LastBatch>,
    /// Whether the source is known to have `last`, or cannot be asked.
    is_verified: bool,
    is_continued: bool,
    /// The source's end in the last step.
    reported_end: Option<i64>,
    may_be_compacted: bool,
    follows_start: bool,
    tombstones: TombstoneWatch,
    is_slow_pass: bool,
    /// Whether every offset between the source's start and end should have a batch.
    is_contiguous: bool,
    source_flags: TargetFlags,
    unexplained_hole: Option<i64>,
}

/// The new batches in a read.
#[derive(Default)]
struct Accepted {
    bytes: std::ops::Range<usize>,
    first_offset: Option<i64>,
    last: Option<LastBatch>,
    leader_epoch: Option<i32>,
    records: u64,
    /// Whether the batch after these begins at or after `until`.
    has_passed_until: bool,
}

impl Reading {
    pub(super) fn new(partition: TopicPartition, topic: &Topic, plan: Plan, options: &Options) -> Self {
        let Plan { position, bounds, first_offset, mut tombstones } = plan;
        let is_compacted = topic.is_compacted();
        let may_be_compacted = is_compacted || topic.settings.is_none();
        let retention_ms =
            topic.delete_retention_ms().min(position.earlier_delete_retention_ms.unwrap_or(i64::MAX));
        // Only compaction leaves holes, whatever the topic's policy is now.
        tombstones.retention_ms = options.source_compacts.then_some(retention_ms);
        tombstones.mirrored_end = topic.mirrored_ends.get(&partition.partition).copied().unwrap_or(0);
        Self {
            partition,
            topic_id: topic.id,
            start: position.start,
            end: position.end,
            offset: position.end.max(bounds.start),
            until: options.follow.is_none().then_some(bounds.end),
            first_offset,
            deleted_to: bounds.start,
            last: position.last,
            is_verified: position.last.is_none_or(|last| last.base_offset < bounds.start),
            is_continued: false,
            reported_end: None,
            may_be_compacted,
            follows_start: options.follows_start,
            tombstones,
            is_slow_pass: false,
            // A backup reports its own losses.
            is_contiguous: options.source_compacts && !may_be_compacted,
            source_flags: options.source_flags.clone(),
            unexplained_hole: None,
        }
    }

    pub(super) fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    pub(super) fn cursor(&self) -> Cursor {
        Cursor {
            partition: self.partition.clone(),
            topic_id: self.topic_id,
            offset: self.unverified().map_or(self.offset, |last| last.base_offset),
            until: self.until,
            copied: self.last.map(|last| EpochEnd { epoch: last.leader_epoch, end: last.next_offset }),
            is_continued: self.is_continued,
        }
    }

    /// Whether the copier has heard that the source continues the copy.
    fn has_reported(&self) -> bool {
        self.reported_end.is_some()
    }

    pub(super) fn is_finished(&self) -> bool {
        self.has_reported() && self.until.is_some_and(|until| self.end >= until)
    }

    /// A topic without an ID may be recreated unnoticed while nothing is read.
    pub(super) fn distrust_without_id(&mut self) {
        if self.topic_id.is_none() {
            self.is_verified = false;
            self.is_continued = false;
        }
    }

    fn unverified(&self) -> Option<LastBatch> {
        self.last.filter(|_| !self.is_verified)
    }

    /// `None` if there is nothing to tell. After any step but [`Step::Progress`], the reading is over.
    pub(super) fn take(&mut self, read: Read, now_ms: i64) -> Option<Step> {
        self.is_continued = true;
        match read {
            Read::Batches { bytes, bounds } => self.take_batches(&bytes, bounds, now_ms).unwrap_or_else(Some),
            Read::Hole { next, bounds } => {
                if next > self.offset
                    && let Some(step) = self.check_hole(self.offset..next, now_ms)
                {
                    return Some(step);
                }
                self.offset = self.offset.max(next);
                self.is_verified = true;
                self.progress(&Bytes::new(), &Accepted::default(), bounds)
            }
            Read::Deleted { next } => {
                self.offset = self.offset.max(next);
                self.deleted_to = self.deleted_to.max(next);
                self.is_verified = true;
                None
            }
            Read::Diverged(shared) => {
                let offset = self.last.map_or(shared.end, |last| last.base_offset.min(shared.end));
                Some(self.diverged(offset, Some(shared.epoch).filter(|&epoch| epoch >= 0)))
            }
            Read::Recreated => Some(Step::Recreated),
        }
    }

    fn diverged(&self, offset: i64, leader_epoch: Option<i32>) -> Step {
        let cut = Cut { partition: self.partition.clone(), offset, leader_epoch, cause: CutCause::Diverged };
        Step::Diverged { cut, end: self.end }
    }

    #[allow(clippy::result_large_err, reason = "the error is a step like the result")]
    fn take_batches(&mut self, bytes: &Bytes, bounds: Bounds, now_ms: i64) -> Result<Option<Step>, Step> {
        let accepted = self.accept(bytes, now_ms)?;
        if bounds.end < self.end {
            // A new leader's high watermark can be behind for a moment.
            let why = format!("the source ends at offset {}, but the copy at {}", bounds.end, self.end);
            return Err(Step::Failed(PartitionError::Transient(why)));
        }
        if !self.is_verified {
            return Ok(None);
        }
        let step = self.progress(bytes, &accepted, bounds);
        if self.end >= bounds.end {
            self.tombstones.complete_ms = now_ms;
        }
        Ok(step)
    }

    /// Checks the batches. Those before an error are accepted, so that the next read begins with the error.
    #[allow(clippy::result_large_err, reason = "the error is a step like the result")]
    fn accept(&mut self, bytes: &[u8], now_ms: i64) -> Result<Accepted, Step> {
        let mut accepted = Accepted::default();
        for batch in batches(bytes) {
            let next = accepted.last.map_or(self.offset, |last| last.next_offset);
            let checked = batch.and_then(|batch| batch.check_crc().map(|()| batch.header));
            let header = match checked {
                Ok(header) => header,
                Err(BatchError::Truncated { .. }) => break,
                Err(_) if accepted.last.is_some() || self.has_reached(next) => break,
                Err(error) => {
                    return Err(unreadable(&self.partition.topic, &self.source_flags, next, &error));
                }
            };
            if let Some(last) = self.unverified().filter(|last| header.next_offset().0 > last.base_offset) {
                self.compare(&header, last)?;
                self.is_verified = true;
            }
            let base = header.base_offset.0;
            if accepted.last.is_none() && header.next_offset().0 <= self.offset {
                accepted.bytes = accepted.bytes.end + header.size()..accepted.bytes.end + header.size();
                continue;
            }
            if self.until.is_some_and(|until| base.max(next) >= until) {
                accepted.has_passed_until = true;
                break;
            }
            let hole_end =
                if lacks_records(&header, header.base_offset) { header.next_offset().0 } else { base };
            if hole_end > next
                && let Some(step) = self.check_hole(next..hole_end, now_ms)
            {
                return Err(step);
            }
            if base < accepted.last.map_or(self.end, |last| last.next_offset) || header.last_offset_delta < 0
            {
                let why =
                    format!("the source's batch at offset {base} is out of order: offset {next} is expected");
                return Err(Step::Failed(PartitionError::Damaged(why)));
            }
            accepted.bytes.end += header.size();
            accepted.first_offset.get_or_insert(base);
            accepted.last = Some(LastBatch::from(&header));
            accepted.leader_epoch = accepted.leader_epoch.max(Some(header.leader_epoch.0));
            accepted.records += u64::try_from(header.record_count).unwrap_or(0);
            self.tombstones.note_timestamp(header.max_timestamp_ms, now_ms);
        }
        Ok(accepted)
    }

    fn has_reached(&self, offset: i64) -> bool {
        self.is_verified && self.until.is_some_and(|until| offset >= until)
    }

    /// The step that ends the reading, if tombstones or markers may have been in `hole`.
    fn check_hole(&mut self, hole: std::ops::Range<i64>, now_ms: i64) -> Option<Step> {
        self.is_slow_pass |= self.tombstones.is_slow_pass(hole.end, now_ms);
        if self.is_contiguous {
            self.unexplained_hole.get_or_insert(hole.start);
        }
        let step = || Step::MissedTombstones { offset: hole.start, gap: self.gap_before(hole.start) };
        self.tombstones.may_have_missed(hole.end, now_ms).then(step)
    }

    /// What the source has deleted between the end of the copy and `offset`.
    fn gap_before(&self, offset: i64) -> Option<Gap> {
        let from = self.end.max(self.first_offset);
        let to = self.deleted_to.min(offset);
        (from < to).then(|| Gap {
            topic: self.partition.topic.clone(),
            partition: self.partition.partition,
            from,
            to,
        })
    }

    /// Compares the source's first batch from `last.base_offset` on with `last`. Compaction changes a batch's CRC or
    /// removes the batch, but keeps its offsets and its epoch.
    #[allow(clippy::result_large_err, reason = "the error is a step like the result")]
    fn compare(&self, header: &BatchHeader, last: LastBatch) -> Result<(), Step> {
        let found = LastBatch::from(header);
        let has_id = self.topic_id.is_some();
        let is_rewritten =
            found.has_position_of(&last) && (has_id || found.max_timestamp_ms <= last.max_timestamp_ms);
        let is_removed = found.base_offset >= last.next_offset && found.leader_epoch >= last.leader_epoch;
        if found.is_same_as(&last) || is_removed || (self.may_be_compacted && is_rewritten) {
            Ok(())
        } else if !has_id && found.leader_epoch == last.leader_epoch {
            // One log never has two batches for an offset and an epoch.
            Err(Step::Recreated)
        } else {
            Err(self.diverged(last.base_offset.min(found.base_offset), Some(found.leader_epoch)))
        }
    }

    fn progress(&mut self, bytes: &Bytes, accepted: &Accepted, bounds: Bounds) -> Option<Step> {
        self.tombstones.note_source_end(bounds.end);
        let stop = self.until.unwrap_or(bounds.end);
        // A batch may begin before the source's start, so the end jumps only if no batch is to be copied.
        let next = match accepted.last {
            Some(last) => last.next_offset,
            None if accepted.has_passed_until || self.offset >= stop => self.end.max(stop),
            None => self.end,
        };
        let source_start = bounds.start.max(self.deleted_to).min(next);
        let has_moved = next > self.end || (self.follows_start && source_start > self.start);
        if !has_moved && self.reported_end == Some(bounds.end) {
            return None;
        }
        let run = has_moved.then(|| Run {
            partition: self.partition.clone(),
            from: self.end,
            batches: bytes.slice(accepted.bytes.clone()),
            next,
            leader_epoch: accepted.leader_epoch,
            source_start,
            gap: self.gap_before(accepted.first_offset.unwrap_or(next)),
            purged: None,
        });
        self.start = self.start.max(source_start);
        self.end = next;
        self.offset = self.offset.max(next);
        self.last = accepted.last.or(self.last);
        self.reported_end = Some(bounds.end);
        let last_timestamp_ms = accepted.last.map(|last| last.max_timestamp_ms).filter(|&ms| ms >= 0);
        Some(Step::Progress(Progress {
            source_end: bounds.end,
            run,
            records: accepted.records,
            last_timestamp_ms,
            is_slow_pass: self.is_slow_pass,
            unexplained_hole: self.unexplained_hole,
        }))
    }
}

fn unreadable(topic: &TopicName, source: &TargetFlags, offset: i64, error: &BatchError) -> Step {
    Step::Failed(match error {
        BatchError::OldMagic { magic } => PartitionError::Permanent(format!(
            "the record at offset {offset} has message format v{magic}, from before Kafka 0.11, which cannot be copied \
             as it is; {}",
            old_format_remedy(topic, source, &TargetFlags::default().with("-d", "DIR"))
        )),
        error => PartitionError::Damaged(format!(
            "the source's batch at offset {offset} is corrupt: {error}; check the source's log directory with 'klamm verify DIR'"
        )),
    })
}

#[cfg(test)]
mod tests;

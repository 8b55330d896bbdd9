//! `--keep`: deletes what is older than the time to keep and what the source has deleted too. A backup therefore never has
//! less than its source, and a compacted topic loses no key by age.

use klamm_log_reader::backup::{Catalog, Topic};
use klamm_record::BatchHeader;
use klamm_storage::StorageError;
use klamm_types::{Collect as _, Offset, TopicName, TopicPartition};

use super::logs::{Slot, partitions_of};
use super::tails::batches_before;
use super::timing::is_in_future;
use super::{Settings, Store};
use crate::{Checkpoint, CopyError, Description, HeldExpiry, Notice, SourceLoss};

/// How often the work that reads logs is done within the time to keep.
const SCANS_PER_KEEP: i64 = 8;

impl Settings {
    pub(super) fn keep_ms(&self) -> Option<i64> {
        self.keep.map(|keep| i64::try_from(keep.as_millis()).unwrap_or(i64::MAX))
    }
}

impl Store {
    /// What is older may be deleted. `None` without `--keep`, and while that is suspended.
    pub(super) fn expired_before_ms(&self) -> Option<i64> {
        let keep_ms = self.settings.keep_ms().filter(|_| self.timing.suspension().is_none())?;
        Some(self.timing.time_ms.saturating_sub(keep_ms))
    }

    pub(super) fn is_scan_due(&self) -> bool {
        let period_ms = (self.settings.keep_ms().unwrap_or(i64::MAX) / SCANS_PER_KEEP).max(1);
        self.trusts_clock
            || self.last_timing.is_none_or(|last| last.time_ms / period_ms != self.timing.time_ms / period_ms)
    }

    /// The segments go with the next sync.
    pub(super) fn apply_retention(
        &mut self,
        checkpoint: &Checkpoint,
        may_scan: bool,
    ) -> Result<(), CopyError> {
        if let Some((jump, keep_ms)) = self.timing.suspension().zip(self.settings.keep_ms()) {
            let until_ms = jump.to_ms.saturating_add(keep_ms);
            let held = HeldExpiry::ClockJumped { from_ms: jump.from_ms, to_ms: jump.to_ms, until_ms };
            self.notify_once(Notice::ExpiryHeld(held));
        }
        let Some(before_ms) = self.expired_before_ms() else { return Ok(()) };
        let description = &checkpoint.description;
        self.expire_topics(description, before_ms)?;
        self.expire_records(checkpoint, before_ms, may_scan)?;
        self.groups.expire(description, before_ms);
        let mut catalog = self.catalog.clone();
        for (name, topic) in
            catalog.topics.iter_mut().filter(|(_, it)| !it.gaps.is_empty() || !it.empty_at_source.is_empty())
        {
            let partitions = partitions_of(name, topic)?;
            let start_of = |number: i32| {
                self.logs.get(partitions.get(usize::try_from(number).ok()?)?).ok().map(Slot::start)
            };
            topic.gaps.retain(|gap| {
                (before_ms..=self.now_ms).contains(&gap.found_ms)
                    || start_of(gap.partition) < Some(Offset(gap.end))
            });
            topic.empty_at_source.retain(|gap| start_of(gap.partition) < Some(Offset(gap.end)));
            // A defect is in the records before its gap.
            topic.defects.retain(|it| start_of(it.gap.partition) < Some(Offset(it.gap.start)));
        }
        self.update(catalog)
    }

    fn expire_topics(&mut self, description: &Description, before_ms: i64) -> Result<(), CopyError> {
        let expired = self.catalog.topics.iter().filter_map(|(name, topic)| {
            let gone_ms = gone_ms(topic).filter(|gone_ms| *gone_ms < before_ms)?;
            let missed_ms = topic.deleted_ms.unwrap_or(gone_ms);
            Some((name.clone(), topic.clone(), !was_cut(topic) && is_total_loss(&self.catalog, missed_ms)))
        });
        for (name, topic, is_spared) in expired.collect::<Vec<_>>() {
            if is_spared && !self.settings.prunes {
                self.notify_once(Notice::ExpiryHeld(HeldExpiry::TopicSpared { topic: name }));
            } else if !self.may_have_lost_records(&name, &topic, description)? {
                for partition in partitions_of(&name, &topic)? {
                    let slot = self.logs.get(&partition)?;
                    self.expired_records += slot.records_before(slot.log.log_end_offset(), &topic);
                }
                self.move_topic(&name, None)?;
                self.notices.push(Notice::TopicExpired { topic: name });
            }
        }
        Ok(())
    }

    /// Whether `topic` is the earlier copy of a partition, and may be the only one with what the source has lost.
    fn may_have_lost_records(
        &self,
        name: &str,
        topic: &Topic,
        source: &Description,
    ) -> Result<bool, CopyError> {
        let Some(superseded) = &topic.superseded else { return Ok(false) };
        for cut in superseded.cuts().filter(|cut| cut.is_recopy) {
            let slot = self.logs.get(&TopicPartition::new(TopicName::new(name)?, cut.partition))?;
            let offsets = slot.start().0..slot.log.log_end_offset().0;
            match source.losses.get(&TopicPartition::new(TopicName::new(&superseded.topic)?, cut.partition)) {
                Some(SourceLoss::From(offset)) if offsets.contains(offset) => return Ok(true),
                Some(SourceLoss::Unknown) => return Ok(true),
                _ => {}
            }
        }
        Ok(false)
    }

    fn expire_records(
        &mut self,
        checkpoint: &Checkpoint,
        before_ms: i64,
        may_scan: bool,
    ) -> Result<(), CopyError> {
        let Checkpoint { description, report, .. } = checkpoint;
        // The start of a log that does not continue the copy may be that of other records.
        let continued =
            report.partitions.iter().filter(|it| it.error.is_none() && (it.complete || it.records > 0));
        let continued = continued.map(crate::PartitionReport::topic_partition).collect_set();
        for (partition, bounds) in description.topics.iter().flat_map(|topic| topic.topic_partitions()) {
            let Some(bounds) = bounds.filter(|_| continued.contains(&partition)) else { continue };
            let deleted_to = match description.losses.get(&partition).copied() {
                None => bounds.start,
                Some(SourceLoss::Unknown) => {
                    if self.logs.get(&partition)?.start() < Offset(bounds.start) {
                        let held = HeldExpiry::DeletionNotProven { partition, start: bounds.start };
                        self.notify_once(Notice::ExpiryHeld(held));
                    }
                    continue;
                }
                Some(SourceLoss::From(offset)) => {
                    let held = HeldExpiry::SourceHasLost { partition: partition.clone(), offset };
                    self.notify_once(Notice::ExpiryHeld(held));
                    bounds.start.min(offset)
                }
            };
            let slot = self.logs.get_mut(&partition)?;
            let start = slot.first_unexpired(Offset(deleted_to), before_ms, self.now_ms, may_scan)?;
            if let Some(topic) = self.catalog.topics.get(partition.topic.as_str())
                && start > slot.start()
            {
                self.expired_records += slot.records_before(start, topic);
                slot.pending_start = start;
                slot.has_unlisted_start = true;
            }
        }
        Ok(())
    }
}

/// When a run found that the source no longer has these records.
fn gone_ms(topic: &Topic) -> Option<i64> {
    topic.superseded.as_ref().map(|superseded| superseded.found_ms).or(topic.deleted_ms)
}

fn was_cut(topic: &Topic) -> bool {
    topic.superseded.as_ref().is_some_and(|superseded| superseded.cut.is_some())
}

/// Whether the source had none of its topics left at `time_ms`. A cluster that has lost its disks, and has started again
/// under its ID, looks like that.
fn is_total_loss(catalog: &Catalog, time_ms: i64) -> bool {
    let missed_ms = |topic: &Topic| topic.deleted_ms.or(gone_ms(topic)).unwrap_or(i64::MAX);
    let had = catalog.topics.values().filter(|it| !was_cut(it) && it.found_ms < Some(time_ms));
    had.map(missed_ms).all(|missed_ms| missed_ms <= time_ms)
}

impl Slot {
    /// The base offset of the first segment that stays.
    fn first_unexpired(
        &mut self,
        deleted_to: Offset,
        before_ms: i64,
        now_ms: i64,
        may_scan: bool,
    ) -> Result<Offset, StorageError> {
        let end = self.log.log_end_offset();
        let first_end = self.log.segment_base_offsets().nth(1).unwrap_or(end);
        if self.is_empty() || deleted_to <= self.start() || (deleted_to < first_end && !may_scan) {
            return Ok(self.start());
        }
        let first_recent = self.log.offset_for_timestamp(before_ms.max(0))?;
        let mut limit = first_recent.map_or(end, |found| found.offset).min(deleted_to);
        if may_scan && first_recent.is_some_and(|found| is_in_future(found.timestamp_ms, now_ms)) {
            // A segment that begins with such a record is never rolled for its age.
            self.roll_if_active(limit, now_ms)?;
            // A record with a time in the future is at least as old as the records after it.
            for header in self.headers(limit, deleted_to) {
                if (0..before_ms).contains(&header.max_timestamp_ms) {
                    limit = header.next_offset().min(deleted_to);
                } else if header.max_timestamp_ms >= 0 && !is_in_future(header.max_timestamp_ms, now_ms) {
                    break;
                }
            }
        }
        if limit >= end {
            self.log.roll(now_ms)?;
        }
        self.log.limit_open_files();
        Ok(self.log.segment_base_offsets().filter(|base| *base <= limit).last().unwrap_or_default())
    }

    /// Rolls the active segment if it has `offset`.
    pub(super) fn roll_if_active(&mut self, offset: Offset, now_ms: i64) -> Result<(), StorageError> {
        if self.log.segment_base_offsets().all(|base| base <= offset) {
            self.log.roll(now_ms)?;
        }
        Ok(())
    }

    /// Only a log with holes is read for this.
    fn records_before(&self, end: Offset, topic: &Topic) -> u64 {
        let is_compacted = self.log.cleaner_point().is_some() || topic.is_compacted() || topic.was_compacted;
        if is_compacted || !topic.gaps.is_empty() || !topic.empty_at_source.is_empty() {
            self.headers(self.start(), end).map(|it| u64::try_from(it.record_count).unwrap_or(0)).sum()
        } else {
            u64::try_from(end - self.start()).unwrap_or(0)
        }
    }

    /// Ends at the first error.
    pub(super) fn headers(&self, from: Offset, end: Offset) -> impl Iterator<Item = BatchHeader> + use<> {
        batches_before(self.reader().cursor(from), end).map(|batch| batch.header)
    }
}

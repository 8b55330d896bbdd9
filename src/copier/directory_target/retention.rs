//! `--keep`: deletes what is older than the time to keep and what the source has deleted too. A backup therefore never has
//! less than its source, and a compacted topic loses no key by age.

use klamm_log_reader::backup::{Catalog, Topic};
use klamm_storage::StorageError;
use klamm_types::Offset;

use super::Settings;
use super::logs::Slot;
use super::store::Store;
use crate::{CopyError, Description, Notice};

impl Settings {
    pub(super) fn keep_ms(&self) -> Option<i64> {
        self.keep.map(|keep| i64::try_from(keep.as_millis()).unwrap_or(i64::MAX))
    }
}

impl Store {
    /// The segments go with the next sync.
    pub(super) fn apply_retention(&mut self, description: &Description) -> Result<(), CopyError> {
        let Some(keep_ms) = self.settings.keep_ms() else { return Ok(()) };
        let before_ms = self.now_ms.saturating_sub(keep_ms);
        let expired = self.catalog.topics.iter().filter_map(|(name, topic)| {
            let gone_ms = gone_ms(topic).filter(|gone_ms| *gone_ms < before_ms)?;
            let missed_ms = topic.deleted_ms.unwrap_or(gone_ms);
            Some((name.clone(), !was_cut(topic) && is_total_loss(&self.catalog, missed_ms)))
        });
        for (topic, is_spared) in expired.collect::<Vec<_>>() {
            if is_spared && !self.settings.prunes {
                self.notify_once(Notice::TopicSpared { topic });
            } else {
                self.move_topic(&topic, None)?;
                self.notices.push(Notice::TopicExpired { topic });
            }
        }
        for (partition, bounds) in description.topics.iter().flat_map(|topic| topic.topic_partitions()) {
            if let Some(bounds) = bounds {
                self.logs.get_mut(&partition)?.expire(Offset(bounds.start), before_ms, self.now_ms)?;
            }
        }
        self.groups.expire(description, before_ms);
        let mut catalog = self.catalog.clone();
        for (name, topic) in catalog.topics.iter_mut().filter(|(_, topic)| !topic.gaps.is_empty()) {
            let partitions = super::store::partitions_of(name, topic)?;
            let start_of = |number: i32| {
                self.logs.get(partitions.get(usize::try_from(number).ok()?)?).ok().map(Slot::start)
            };
            topic
                .gaps
                .retain(|gap| gap.found_ms >= before_ms || start_of(gap.partition) < Some(Offset(gap.end)));
            // A defect is in the records before its gap.
            topic.defects.retain(|it| start_of(it.gap.partition) < Some(Offset(it.gap.start)));
        }
        self.update(catalog)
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
    fn expire(&mut self, source_start: Offset, before_ms: i64, now_ms: i64) -> Result<(), StorageError> {
        let end = self.log.log_end_offset();
        let first_end = self.log.segment_base_offsets().nth(1).unwrap_or(end);
        if self.is_empty() || first_end > source_start {
            return Ok(());
        }
        let first_recent = self.log.offset_for_timestamp(before_ms.max(0))?.map_or(end, |found| found.offset);
        let limit = first_recent.min(source_start);
        if limit >= end {
            self.log.roll(now_ms)?;
        }
        let start = self.log.segment_base_offsets().filter(|base| *base <= limit).last();
        self.pending_start = self.pending_start.max(start.unwrap_or_default());
        self.log.limit_open_files();
        Ok(())
    }
}

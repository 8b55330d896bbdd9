//! `--keep` for the positions of shippers. Their topic is compacted, so its start never moves in the source.
//!
//! A restore takes the last version of each position whose lines it has. So a version replaces the earlier ones only once every
//! restore would accept it: the oldest remaining run has it, and its lines precede all that the backup still has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_client::shipping::{Evidence, evidence_of, topic_of};
use klamm_log_reader::backup::{Backup, Run, Topic};
use klamm_storage::cleaner::{CleanError, Cleaning, Progress};
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{Collect as _, Offset, TopicName, TopicPartition, random};

use super::Store;
use super::logs::{Slot, partitions_of};
use crate::directory_source::StoredLog;
use crate::positions::for_each_committed;
use crate::{Checkpoint, CopyError, Description, HeldExpiry, Notice};

/// Up to this size, the log is read at the end of every command.
const SMALL_LOG_BYTES: u64 = 4 << 20;
/// The log is rewritten once that removes one in so many of its old records.
const RECORDS_PER_REMOVED: usize = 10;

/// The least that a restore can have of a partition that is shipped to.
struct EarliestEnd {
    /// The source's, if it is known.
    topic_id: Option<String>,
    partition: i32,
    offset: i64,
    /// The earliest time for which `--until` restores any record.
    time_ms: i64,
}

impl EarliestEnd {
    fn lacks_lines_of(&self, evidence: &Evidence) -> bool {
        let ids = self.topic_id.as_ref().zip(evidence.topic_id.as_ref());
        ids.is_none_or(|(own, marked)| own == marked)
            && evidence.marks.get(&self.partition).is_some_and(|mark| mark.offset >= self.offset)
    }
}

impl Store {
    /// The expired records and runs must be gone.
    pub(super) fn expire_positions(
        &mut self,
        checkpoint: &Checkpoint,
        may_scan: bool,
    ) -> Result<(), CopyError> {
        let topic =
            self.catalog.topics.get(POSITIONS_TOPIC).filter(|it| it.is_current() && it.is_compacted());
        let Some(before_ms) = topic.and(self.expired_before_ms()) else { return Ok(()) };
        let partition = TopicPartition::new(TopicName::new(POSITIONS_TOPIC)?, 0);
        let is_small = self.logs.get(&partition)?.log.size_bytes() <= SMALL_LOG_BYTES;
        if !(may_scan || (checkpoint.is_last && is_small)) {
            return Ok(());
        }
        let replacing = self
            .replacing_positions(&partition, &checkpoint.description, before_ms)
            .unwrap_or_else(|error| {
                self.keep_positions(error.to_string());
                BTreeSet::new()
            });
        let Some(last) = replacing.last() else { return Ok(()) };
        self.logs.note_compacted(std::slice::from_ref(&partition))?;
        self.logs.get_mut(&partition)?.roll_if_active(*last, self.now_ms)?;
        // Recovery must not check the segments that are rewritten.
        self.logs.sync(self.now_ms)?;
        // The second round removes the tombstones and the markers.
        for _ in 0..2 {
            match self.logs.get_mut(&partition)?.compact(replacing.clone(), self.now_ms) {
                Ok(removed) => self.expired_records += removed,
                Err(error) => self.keep_positions(error.to_string()),
            }
            self.logs.sync(self.now_ms)?;
        }
        Ok(())
    }

    fn keep_positions(&mut self, error: String) {
        self.notify_once(Notice::ExpiryHeld(HeldExpiry::PositionsNotRemoved { error }));
    }

    /// The offsets of the versions that replace all earlier ones; none if that would remove little.
    fn replacing_positions(
        &self,
        partition: &TopicPartition,
        source: &Description,
        before_ms: i64,
    ) -> Result<BTreeSet<Offset>, CopyError> {
        let slot = self.logs.get(partition)?;
        let backup =
            Backup::open(Arc::clone(slot.log.disk()), self.path())?.ok_or(CopyError::MarkerMissing)?;
        let oldest = backup.run(backup.run_numbers()?.first().copied().unwrap_or(0))?.unwrap_or_default();
        let pieces = backup.pieces(&oldest, POSITIONS_TOPIC, 0);
        let end = pieces.iter().find(|it| it.dir == slot.log.dir()).map_or(0, |it| it.offsets.end);
        let log = StoredLog::whole(Default::default(), slot.reader(), slot.start()..Offset(end));

        let mut ends = BTreeMap::new();
        let mut replacing = BTreeMap::new();
        // The topics with a position that some restore passes over. That restore ignores the later tombstones.
        let mut passed = BTreeSet::new();
        let (mut records, mut removed) = (0, 0);
        for_each_committed(&[log], &mut |record| {
            records += 1;
            let key = record.key.as_deref().unwrap_or_default();
            let Some(topic) = topic_of(key) else { return };
            let ends =
                ends.entry(topic.clone()).or_insert_with(|| self.earliest_ends(&topic, &oldest, source));
            let Ok(ends) = ends else { return };
            let evidence = record.value.as_deref().map(evidence_of).unwrap_or_default();
            if ends.iter().any(|end| end.lacks_lines_of(&evidence)) {
                passed.insert(topic);
                return;
            }
            let is_ignored = (record.value.is_none() && passed.contains(&topic))
                || (evidence.is_empty() && ends.iter().any(|end| end.time_ms < record.timestamp_ms));
            if !is_ignored && record.timestamp_ms < before_ms {
                removed += usize::from(
                    replacing.insert(key.to_vec(), record.offset).is_some() || record.value.is_none(),
                );
            }
        })?;
        ends.into_values().try_for_each(|ends| ends.map(drop))?;
        Ok(if removed * RECORDS_PER_REMOVED < records {
            BTreeSet::new()
        } else {
            replacing.into_values().collect_set()
        })
    }

    /// For the partitions of the source's topic `name`, and of its superseded logs.
    fn earliest_ends(
        &self,
        name: &str,
        oldest: &Run,
        source: &Description,
    ) -> Result<Vec<EarliestEnd>, CopyError> {
        let is_copy = |(own_name, topic): &(&String, &Topic)| {
            topic.superseded.as_ref().map_or(*own_name, |log| &log.topic) == name
        };
        let mut ends = Vec::new();
        for (own_name, topic) in self.catalog.topics.iter().filter(is_copy) {
            let cuts: Vec<_> =
                topic.superseded.iter().flat_map(|log| log.cuts()).map(|cut| cut.partition).collect();
            for partition in partitions_of(own_name, topic)? {
                let number = partition.partition;
                if !cuts.is_empty() && !cuts.contains(&number) {
                    continue;
                }
                let slot = self.logs.get(&partition)?;
                let mut offset =
                    slot.start().0.min(oldest.offsets_of(own_name, number).map_or(i64::MAX, |it| it.end));
                let first = slot.headers(slot.start(), slot.start().next()).next();
                let mut time_ms =
                    if slot.is_empty() { i64::MAX } else { first.map_or(i64::MIN, |it| it.max_timestamp_ms) };
                if topic.is_tail {
                    // The tier has the earlier records.
                    offset = offset.min(source.bounds(&partition).map_or(0, |bounds| bounds.start));
                    time_ms = i64::MIN;
                }
                let topic_id = (topic.has_source_id && cuts.is_empty()).then(|| topic.id.to_string());
                ends.push(EarliestEnd { topic_id, partition: number, offset, time_ms });
            }
        }
        Ok(ends)
    }
}

impl Slot {
    /// One round of the cleaner. Returns the number of records that it has removed.
    fn compact(&mut self, replacing: BTreeSet<Offset>, now_ms: i64) -> Result<u64, CleanError> {
        let log = &mut self.log;
        let cleaner_point = log.cleaner_point();
        let Some(mut round) = Cleaning::begin_selective(log, replacing, random::bytes(), now_ms)? else {
            return Ok(0);
        };
        let mut run = || loop {
            if round.work()? == Progress::NeedsLog
                && let Some(stats) = round.work_locked(log)?
            {
                return Ok(stats.records_before - stats.records_after);
            }
        };
        let removed = run();
        round.abandon(log);
        // The log still has records that a broker's cleaner would remove.
        log.set_cleaner_point(cleaner_point);
        removed
    }
}

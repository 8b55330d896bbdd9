//! Appends the source's batches to the logs, and tells where each log ends.

use std::ops::Range;

use klamm_log_reader::backup::Gap;
use klamm_record::{BatchHeader, batches};
use klamm_storage::backup::gap_batches;
use klamm_storage::fillers::stands_for_loss;
use klamm_storage::gaps::is_filler;
use klamm_storage::{Demand, Reserve};
use klamm_types::{LeaderEpoch, Offset, TopicPartition};

use super::Store;
use super::logs::Slot;
use crate::{Context as _, CopyError, LastBatch, PartitionError, Position, Run};

/// Bounds what a power cut loses, and what the next run validates again after a kill.
const UNSYNCED_BYTES_MAX: u64 = 2 << 30;
const UNFLUSHED_SEGMENTS_MAX: usize = 8;

impl Store {
    pub(super) fn position(&self, partition: &TopicPartition) -> Result<Position, CopyError> {
        if let Some(why) = self.stopped.get(partition) {
            return Err(CopyError::BackupStopped(why.clone()));
        }
        let slot = self.logs.get(partition)?;
        let end = slot.log.log_end_offset();
        let last = if slot.is_empty() { None } else { slot.reader().cursor(end.previous()).read(1, end)? };
        let last = last.as_deref().map(BatchHeader::parse).transpose()?;
        // The source never had the empty batches and the markers that stand for a gap.
        let last = last.filter(|header| !stands_for_loss(header));
        let topic = self.catalog.topics.get(partition.topic.as_str());
        let cuts = topic.into_iter().flat_map(|topic| self.catalog.cuts_of(topic.id));
        let recopies = cuts.filter(|(_, _, cut)| cut.is_recopy && cut.partition == partition.partition);
        let emptied_ms = recopies.map(|(_, log, _)| log.found_ms).max();
        let first_new = topic.and_then(|topic| topic.first_new_partition);
        let has_appeared = first_new.is_some_and(|first| partition.partition >= first);
        let begins = emptied_ms.is_some() || (end == Offset::ZERO && !has_appeared);
        // What the source has deleted before a tail has expired from the tier.
        let is_tail = topic.is_some_and(|topic| topic.is_tail);
        Ok(Position {
            begun_at_ms: emptied_ms.max(topic.and_then(|topic| topic.found_ms)),
            is_new: slot.is_empty() && (is_tail || (begins && slot.complete_ms.is_none())),
            start: slot.start().0,
            end: end.0,
            last: last.as_ref().map(LastBatch::from),
            complete_at_ms: slot.complete_ms,
            earlier_delete_retention_ms: topic.and_then(|topic| topic.earlier_delete_retention_ms),
        })
    }

    pub(super) fn write(&mut self, runs: &[Run]) -> Result<Vec<Result<(), PartitionError>>, CopyError> {
        let mut outcomes = Vec::new();
        let mut accepted = Vec::new();
        for run in runs {
            if self.logs.get(&run.partition)?.has_room_for_markers(run) {
                accepted.push(run);
                outcomes.push(Ok(()));
            } else {
                self.copy_again(&run.partition)?;
                let why = "the gap is too short to end its open transactions, so it is copied again";
                outcomes.push(Err(PartitionError::Transient(why.to_owned())));
            }
        }
        self.write_accepted(&accepted).map(|()| outcomes)
    }

    fn write_accepted(&mut self, runs: &[&Run]) -> Result<(), CopyError> {
        self.store_gaps(runs)?;
        self.store_purged(runs)?;
        let mut producer_id = 0;
        let mut leader_epoch = 0;
        let mut with_holes = Vec::new();
        let mut empty = Vec::new();
        for run in runs {
            let mut next = Offset(run.from.max(run.source_start));
            let mut has_holes = false;
            for batch in batches(&run.batches) {
                let header = batch?.header;
                producer_id = producer_id.max(header.producer_id.0);
                leader_epoch = leader_epoch.max(header.leader_epoch.0);
                has_holes |= header.base_offset > next;
                next = header.next_offset();
                empty.extend(is_filler(&header).then_some((&run.partition, header.base_offset.0..next.0)));
            }
            with_holes.extend(has_holes.then(|| run.partition.clone()));
        }
        self.store_empty_batches(empty)?;
        self.reserve(producer_id, leader_epoch)?;
        for run in runs {
            self.logs.get_mut(&run.partition)?.lead_up_to(run, self.now_ms)?;
        }
        self.logs.note_compacted(&with_holes)?;
        for run in runs {
            let slot = self.logs.get_mut(&run.partition)?;
            slot.append_run(run, self.now_ms).context(|| format!("cannot append to {}", run.partition))?;
            self.logs.unsynced_bytes += run.batches.len() as u64;
        }
        if self.logs.unsynced_bytes >= UNSYNCED_BYTES_MAX {
            self.logs.sync(self.now_ms)?;
        }
        Ok(())
    }

    fn store_empty_batches(&mut self, empty: Vec<(&TopicPartition, Range<i64>)>) -> Result<(), CopyError> {
        if empty.is_empty() {
            return Ok(());
        }
        let mut catalog = self.catalog.clone();
        for (TopicPartition { topic, partition }, Range { start, end }) in empty {
            let Some(topic) = catalog.topics.get_mut(topic.as_str()) else { continue };
            // After a crash the same batch comes again.
            topic.empty_at_source.retain(|known| known.partition != *partition || known.start < start);
            topic.empty_at_source.push(Gap { partition: *partition, start, end, found_ms: self.now_ms });
        }
        self.update(catalog)
    }

    /// One range stands for all that a partition has purged, because there is more in every run.
    fn store_purged(&mut self, runs: &[&Run]) -> Result<(), CopyError> {
        if runs.iter().all(|run| run.purged.is_none()) {
            return Ok(());
        }
        let mut catalog = self.catalog.clone();
        for gap in runs.iter().filter_map(|run| run.purged.as_ref()) {
            let Some(topic) = catalog.topics.get_mut(gap.topic.as_str()) else { continue };
            let earlier = topic.empty_at_source.extract_if(.., |known| known.partition == gap.partition);
            let start = earlier.map(|known| known.start).fold(gap.from, i64::min);
            topic.empty_at_source.push(Gap {
                partition: gap.partition,
                start,
                end: gap.to,
                found_ms: self.now_ms,
            });
        }
        self.update(catalog)
    }

    fn store_gaps(&mut self, runs: &[&Run]) -> Result<(), CopyError> {
        if runs.iter().all(|run| run.gap.is_none()) {
            return Ok(());
        }
        let mut catalog = self.catalog.clone();
        for (run, gap) in runs.iter().filter_map(|run| Some((run, run.gap.as_ref()?))) {
            let Some(topic) = catalog.topics.get_mut(gap.topic.as_str()) else { continue };
            let found = Gap { partition: gap.partition, start: gap.from, end: gap.to, found_ms: self.now_ms };
            // After a crash the same gap is found again, and may have grown.
            let is_earlier = |known: &Gap| known.partition != gap.partition || known.start < gap.from;
            topic.gaps.retain(is_earlier);
            topic.defects.retain(|known| is_earlier(&known.gap));
            let defects = self.logs.get(&run.partition)?.defects_of(&found, topic);
            topic.defects.extend(defects);
            topic.gaps.push(found);
            self.unreported_gaps.retain(|known| {
                (&known.topic, known.partition, known.from) != (&gap.topic, gap.partition, gap.from)
            });
        }
        self.update(catalog)
    }
}

/// The offsets between the log's end and this one were deleted from the source.
pub(super) fn beginning_of(run: &Run) -> Offset {
    let first = BatchHeader::parse(&run.batches).map_or(run.next, |header| header.base_offset.0);
    Offset(first.min(run.source_start))
}

impl Slot {
    /// Accounts for the offsets between the log's end and the source's start.
    fn lead_up_to(&mut self, run: &Run, now_ms: i64) -> Result<(), CopyError> {
        let begins = beginning_of(run);
        if self.is_empty() && run.gap.is_none() && begins > self.log.log_end_offset() {
            self.restart_at(begins, now_ms)?;
        }
        self.abort_in_gap(begins, now_ms)?;
        self.fill_to(begins, now_ms)
    }

    fn append_run(&mut self, run: &Run, now_ms: i64) -> Result<(), CopyError> {
        let was_empty = self.is_empty();
        self.append(&run.batches, now_ms)?;
        // Without a batch there, the end would not survive reopening the log.
        self.fill_to(Offset(run.next), now_ms)?;
        let end = self.log.log_end_offset();
        if end.0 != run.next {
            return Err(CopyError::UnexpectedEnd { end, expected: run.next });
        }
        if was_empty {
            self.pending_start = Offset(run.source_start).min(end);
        }
        Ok(())
    }

    /// Empties the log, and lets it begin at `offset`.
    pub(super) fn restart_at(&mut self, offset: Offset, now_ms: i64) -> Result<(), CopyError> {
        self.log.truncate_fully_and_start_at(offset, now_ms)?;
        self.pending_start = Offset::ZERO;
        // If a power cut brought the old segment back, recovery would drop the new one for the hole between them.
        Ok(self.flush()?)
    }

    fn fill_to(&mut self, end: Offset, now_ms: i64) -> Result<(), CopyError> {
        let epoch = self.log.leader_epochs().latest().unwrap_or(LeaderEpoch(0));
        self.append(&gap_batches(self.log.log_end_offset(), end, epoch), now_ms)
    }

    /// Appends batches with their offsets and leader epochs.
    pub(super) fn append(&mut self, batches: &[u8], now_ms: i64) -> Result<(), CopyError> {
        let demand = Demand::of(batches.len() as u64, Reserve::Most);
        self.log.make_room(Demand { written_bytes: self.log.active_segment_bytes(), ..demand })?;
        let segments = self.log.segment_count();
        self.log.append_as_follower(batches, LeaderEpoch(i32::MAX), now_ms)?;
        // Completed transactions take memory until the high watermark has passed them.
        self.log.advance_high_watermark(self.log.log_end_offset());
        self.unflushed_segments += self.log.segment_count() - segments;
        if self.unflushed_segments >= UNFLUSHED_SEGMENTS_MAX {
            self.flush()?;
        }
        Ok(())
    }
}

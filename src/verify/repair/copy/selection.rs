//! Decides whether a part of the copy goes into a hole.

use std::ops::RangeInclusive;

use bytes::Bytes;
use klamm_record::{Batch, BatchEraser, BatchError};
use klamm_storage::epoch_at;
use klamm_storage::gaps::lacks_records;
use klamm_types::{LeaderEpoch, Offset};

use super::holes::Hole;
use super::lookahead::{Lookahead, MissingMarker};
use super::parts::{Content, Part};
use super::{Lack, MatchedCopy};

#[derive(Debug)]
pub(super) enum Verdict {
    Take(Bytes),
    /// The log had no records there either, or can do without them.
    Compacted,
    /// The records are below the log start offset.
    Deleted,
    Lacking(Lack),
}

impl MatchedCopy {
    pub(super) fn judge(&self, hole: &Hole, part: &Part, ahead: &Lookahead) -> Result<Verdict, BatchError> {
        if Some(part.offsets.end.min(hole.offsets.end)) <= self.target.start {
            return Ok(Verdict::Deleted);
        }
        if let Some(lack) = self.objection(hole, part) {
            return Ok(Verdict::Lacking(lack));
        }
        let Some(intact) = part.intact() else { return Ok(Verdict::Compacted) };
        if is_original(hole, part) {
            return Ok(Verdict::Take(intact.bytes.clone()));
        }
        // A replica can fetch the right records. For an only replica, a certain loss is worse than a key that may return.
        if self.target.is_replicated && part.offsets.start < ahead.unproven_end {
            return Ok(Verdict::Lacking(Lack::MayBeDeleted));
        }
        if ahead.left_holes.contains(&hole.offsets.start) {
            return Ok(Verdict::Lacking(Lack::UnknownOutcome));
        }
        let Some(batch) = part.batch() else { return Ok(Verdict::Take(intact.bytes.clone())) };
        Ok(match ahead.missing_marker(&batch.header) {
            Some(MissingMarker::Compacted) => Verdict::Compacted,
            Some(MissingMarker::MayBeLost) => Verdict::Lacking(Lack::UnknownOutcome),
            None => Verdict::Take(without(&batch, &ahead.deleted_records(&batch)?)?),
        })
    }

    /// Why the part cannot go into the hole, whatever follows it.
    pub(super) fn objection(&self, hole: &Hole, part: &Part) -> Option<Lack> {
        let intact = match &part.content {
            Content::Batch(intact) => intact,
            Content::Compacted if !self.is_compacted() => return Some(Lack::Absent),
            Content::Compacted => return self.is_compacted_further(hole, part).then_some(Lack::Compacted),
            Content::Lacking(lack) => return Some(lack.clone()),
        };
        if let Some(header) = &intact.scanned.header {
            let epochs = self.possible_epochs(hole, header.last_offset());
            let is_certain = epochs.start() == epochs.end();
            if !epochs.contains(&header.leader_epoch) || (intact.has_doubtful_epoch && !is_certain) {
                return Some(Lack::OtherEpoch);
            }
            // An emptied marker has no outcome. A replica does better to fetch the whole log again.
            if self.is_compacted_further(hole, part) && (header.is_control() || self.target.is_replicated) {
                return Some(Lack::Compacted);
            }
        }
        let begins_inside = hole.is_first || hole.offsets.start <= part.offsets.start;
        if begins_inside && part.offsets.end <= hole.offsets.end {
            return None;
        }
        Some(if self.is_in_two_holes(part) { Lack::InTwoHoles } else { Lack::OtherBatches })
    }

    /// Whether the part has the offsets of both intact and damaged batches of an earlier repair, whose markers take one
    /// offset each. A replica's damage is not filled, so its holes stay apart.
    fn is_in_two_holes(&self, part: &Part) -> bool {
        let ends = self.holes.at(part.offsets.start).zip(self.holes.at(part.offsets.end.previous()));
        let Some((first, last)) = ends else { return false };
        first.segment == last.segment && first.is_repaired != last.is_repaired && !self.target.is_replicated
    }

    pub(super) fn is_compacted(&self) -> bool {
        self.target.compaction.is_compacted() || self.holes.compacted_end > Offset::ZERO
    }

    /// Whether only the copy's cleaner has removed records of the part. Among them may be the tombstone or the marker for a
    /// record that the log still has.
    pub(super) fn is_compacted_further(&self, hole: &Hole, part: &Part) -> bool {
        let has_lost_records = match part.batch() {
            Some(batch) => lacks_records(&batch.header, batch.header.base_offset),
            None => matches!(part.content, Content::Compacted),
        };
        let follows_records = hole.epoch_before.is_some();
        has_lost_records
            && follows_records
            && part.offsets.end.min(hole.offsets.end) > self.holes.compacted_end
    }

    /// The leader epochs that the log's own batch at `offset` can have had.
    fn possible_epochs(&self, hole: &Hole, offset: Offset) -> RangeInclusive<LeaderEpoch> {
        let highest = hole.epoch_after.or(self.target.leader_epoch).unwrap_or(LeaderEpoch(i32::MAX));
        let by_neighbors = hole.epoch_before.unwrap_or(LeaderEpoch::UNKNOWN)..=highest;
        let epochs = &self.holes.epochs;
        // A checkpoint that the intact batches contradict is damaged itself.
        let Some(listed) = epoch_at(epochs, offset).filter(|listed| by_neighbors.contains(listed)) else {
            return by_neighbors;
        };
        // A repair that did not know the epochs of lost batches has guessed them, also for the checkpoint.
        if hole.is_repaired && offset < self.agreement.shared_end {
            return by_neighbors;
        }
        // A batch cannot have an epoch that the checkpoint begins after it. But the checkpoint may lack an epoch: a crash
        // leaves the latest ones unflushed, and recovery removes those of a lost end.
        match epochs.get(epochs.partition_point(|(_, start)| *start <= offset)) {
            Some((next, _)) if !hole.is_repaired => {
                listed..=highest.min(LeaderEpoch(next.0.saturating_sub(1)))
            }
            _ => listed..=highest,
        }
    }
}

/// Whether the part is the very batch that is damaged, as the log had it last.
pub(super) fn is_original(hole: &Hole, part: &Part) -> bool {
    let Some((damaged, batch)) = hole.header.zip(part.batch()) else { return false };
    damaged.base_offset == batch.header.base_offset && damaged.crc == batch.header.crc
}

fn without(batch: &Batch, offsets: &[Offset]) -> Result<Bytes, BatchError> {
    if offsets.is_empty() {
        return Ok(batch.bytes.clone());
    }
    let mut bytes = Vec::new();
    BatchEraser::default().erase(&batch.as_ref(), offsets, &mut bytes)?;
    Ok(bytes.into())
}

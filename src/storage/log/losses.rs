//! Lost segments that startup found. The files that show the loss are preserved until the segments are restored, a
//! repair accepts the loss, or the log no longer includes their offsets.

use std::ops::Range;

use klamm_types::Offset;

use super::Log;
use crate::advice::Place;
use crate::damage::{Damage, DamageKind};
use crate::error::StorageError;
use crate::recovery::{LostStart, remove_indexes};

impl Log {
    /// The first offset of the first lost segment, until the loss is accepted. It may be below the log start offset.
    pub fn first_lost_offset(&self) -> Option<Offset> {
        let losses = self.losses.as_ref()?;
        let inside = losses.orphans.iter().copied().find(|base| *base >= self.log_start_offset);
        losses.start.as_ref().map(|lost| lost.offset).or(inside)
    }

    /// The last offset of the last lost segment. `None` also for a tiered log, whose tier has its segments.
    pub fn last_lost_offset(&self) -> Option<Offset> {
        let losses = self.losses.as_ref().filter(|_| !self.is_tiered())?;
        let base = losses.orphans.last().copied().or(losses.start.as_ref().map(|lost| lost.offset))?;
        let next = self.segments.iter().find(|segment| segment.base > base)?;
        (next.base > self.start_before_losses()).then(|| next.base.previous())
    }

    /// The records below this offset were deleted on purpose.
    pub fn start_before_losses(&self) -> Offset {
        let lost = self.losses.as_ref().and_then(|losses| losses.start.as_ref());
        lost.map_or(self.log_start_offset, |lost| lost.offset)
    }

    /// With the advice for this log.
    pub(super) fn damage(&self, kind: DamageKind, offsets: Range<Offset>, why: impl Into<String>) -> Damage {
        let dir = &self.location.dir;
        Damage::new(kind, dir, offsets, why).in_place(Place::of_log(dir, &self.options))
    }

    /// The entry for `log-start-offset-checkpoint`: set if the log is tiered or starts after its first segment's base
    /// offset, or if a crash could leave earlier segments or leader epochs.
    pub(crate) fn start_to_checkpoint(&self) -> Option<Offset> {
        if let Some(lost) = self.losses.as_ref().and_then(|losses| losses.start.as_ref()) {
            // The offset of the first remaining segment would pass the loss off as a deletion.
            return lost.checkpointed;
        }
        let start = self.log_start_offset;
        if self.is_tiered() {
            return Some(start);
        }
        let is_needed = start > self.first_segment_base_offset()
            || self.has_unsynced_dir_changes()
            || self.has_unstored_epochs;
        (is_needed && start > Offset::ZERO).then_some(start)
    }

    /// The offsets before `start` are deleted, so they are no longer lost.
    pub(super) fn trim_lost_start(&mut self, start: Offset) {
        let Some(losses) = &mut self.losses else { return };
        if losses.start.take_if(|lost| lost.offset < start).is_some() {
            self.has_unstored_epochs |= self.epochs.truncate_from_start(start);
            let rest = LostStart { offset: start, checkpointed: Some(start) };
            losses.start = (start < self.log_start_offset).then_some(rest);
        }
    }

    /// Removes the indexes of missing segments before the first one, once their offsets have left the log.
    pub(super) fn remove_obsolete_orphans(&mut self) -> Result<(), StorageError> {
        let has_lost_start = self.losses.as_ref().is_some_and(|losses| losses.start.is_some());
        let first = self.first_segment_base_offset();
        self.remove_orphans(|base| base < first && !has_lost_start)
    }

    /// Removes the indexes of the missing segments whose base offsets satisfy `is_obsolete`.
    pub(super) fn remove_orphans(
        &mut self,
        is_obsolete: impl Fn(Offset) -> bool,
    ) -> Result<(), StorageError> {
        let Some(losses) = &mut self.losses else { return Ok(()) };
        for base in losses.orphans.extract_if(.., |base| is_obsolete(*base)) {
            remove_indexes(&self.location, base)?;
            self.dir_changes += 1;
        }
        Ok(())
    }
}

//! Cleaning on a disk that may have no room for the copy of a group.
//!
//! Such a group is first filtered without writing, and ends with the last segment that fits. A segment that does not fit by itself
//! is skipped, because the later ones may free the space for it. It keeps its replaced values, so the round then leaves the
//! tombstones and the cleaner point as they are.
//!
//! A quota shows only when a write is refused. The group then begins again, and this round attempts only smaller copies.

use klamm_types::{LeaderEpoch, Offset};

use super::{CleanerStats, Cleaning, Cursor, Phase, damaged};
use crate::cleaner::CleanError;
use crate::cleaner::transactions::CleanedTransactionMetadata;
use crate::copy_space::{Demand, NoSpace, Reserve};
use crate::error::StorageError;
use crate::log_files::Suffix;
use crate::scan::Scanner;

/// The state from which a group is filtered again.
#[derive(Debug, Default)]
pub(super) struct GroupStart {
    txn_metadata: CleanedTransactionMetadata,
    leader_epoch: LeaderEpoch,
    done: CleanerStats,
}

/// What the last refused write has shown.
#[derive(Debug, Clone, Copy)]
pub(super) struct Refusal {
    lack: NoSpace,
    /// No copy of this size or more is attempted.
    bytes: u64,
}

impl Cleaning {
    /// Decides whether the group that starts at `at` must be measured before it is copied.
    pub(super) fn check_group(&mut self, at: Cursor) -> Result<u64, CleanError> {
        self.free_replaced();
        self.group_start = GroupStart {
            txn_metadata: self.txn_metadata.clone(),
            leader_epoch: self.filter.leader_epoch,
            done: self.done,
        };
        if self.check_space(self.group_bytes()).is_ok() {
            self.phase = Phase::Open(self.segments[at.slot].base, at);
            return Ok(0);
        }
        self.make_room(at)?;
        self.measured_bytes = 0;
        self.phase = Phase::Measure(at);
        Ok(0)
    }

    fn group_bytes(&self) -> u64 {
        self.group().iter().map(|segment| segment.size).sum()
    }

    fn rewind_group(&mut self) {
        self.txn_metadata.clone_from(&self.group_start.txn_metadata);
        self.filter.leader_epoch = self.group_start.leader_epoch;
        self.done = self.group_start.done;
    }

    /// Removes the group's copy if `error` has refused it, so that it is checked again. Returns any other error.
    pub(super) fn begin_group_again(&mut self, error: CleanError) -> Result<(), CleanError> {
        let CleanError::Storage(StorageError::Io { source, .. }) = &error else { return Err(error) };
        let Some(lack) = NoSpace::of_refusal(source) else { return Err(error) };
        let written_bytes: u64 = self.outputs.iter().map(|output| output.segment.size).sum();
        let attempted_bytes = written_bytes + self.retained.len() as u64;
        while let Some(output) = self.outputs.last() {
            self.location.remove_cleaned(output.segment.base)?;
            self.outputs.pop();
        }
        self.retained.clear();
        self.marks.clear();
        if !self.deletions.remove_all(&*self.location.disk) {
            // Each refusal lowers the limit by an eighth, so a group is not attempted once for each of its segments.
            let bytes = self.refusal.map_or(attempted_bytes, |earlier| earlier.bytes.min(attempted_bytes));
            self.refusal = Some(Refusal { lack, bytes: bytes - bytes.div_ceil(8) });
        }
        self.rewind_group();
        self.begin_next_group();
        Ok(())
    }

    /// The `.cleaned` segment at `base` could not be created. If that is for lack of space, no other one can.
    pub(super) fn give_up_output(&self, base: Offset, error: StorageError) -> CleanError {
        let StorageError::Io { source, .. } = &error else { return error.into() };
        let Some(lack) = NoSpace::of_refusal(source) else { return error.into() };
        match self.location.remove_cleaned(base) {
            Ok(()) if self.deletions.remove_all(&*self.location.disk) => CleanError::Aborted,
            Ok(()) => lack.of_copy(self.group_bytes()).into(),
            Err(error) => error.into(),
        }
    }

    /// Counts the retained bytes from `at` on, at most to the end of that segment.
    pub(super) fn measure(&mut self, at: Cursor) -> Result<u64, CleanError> {
        let segment = self.segments[at.slot];
        if at.position >= segment.size {
            self.finish_measuring(at.slot)?;
            return Ok(0);
        }
        let file = self.open_source(at.slot)?;
        let path = self.location.file(segment.base, Suffix::Log);
        let mut scanner = Scanner::new(&*file, at.position, segment.size, &mut self.window);
        let mut position = at.position;
        while position - at.position < self.buffer_bytes as u64 {
            let Some(scanned) = scanner.next().map_err(|error| error.at(&path))? else { break };
            let bytes = scanner.bytes(&scanned).map_err(StorageError::io("read", &path))?;
            let filtered = self.conversion.batch(segment.base, &scanned, bytes).and_then(|batch| {
                self.filter.filter(&batch, &mut self.txn_metadata, &self.map, &mut self.retained)
            });
            filtered.map_err(|error| damaged(&path, &scanned, &error))?;
            position = scanned.end();
        }
        self.measured_bytes += self.retained.len() as u64;
        self.retained.clear();
        self.phase = Phase::Measure(Cursor { position, ..at });
        Ok(position - at.position)
    }

    /// The group has been measured up to the end of the segment in `slot`.
    fn finish_measuring(&mut self, slot: usize) -> Result<(), NoSpace> {
        let Some(group) = self.groups.front().cloned() else { return Ok(()) };
        match self.check_space(self.measured_bytes) {
            Ok(()) if slot + 1 < group.end => {
                self.phase = Phase::Measure(Cursor { slot: slot + 1, position: 0 });
                return Ok(());
            }
            Ok(()) => {}
            Err(lack) if slot == group.start => return self.skip_segment(slot, lack),
            Err(_) => self.end_group_before(slot),
        }
        self.rewind_group();
        self.phase = Phase::Open(self.segments[group.start].base, Cursor { slot: group.start, position: 0 });
        Ok(())
    }

    /// The filter has seen the segment's batches, so it retains the markers of their transactions.
    fn skip_segment(&mut self, slot: usize, lack: NoSpace) -> Result<(), NoSpace> {
        if self.filter.drops_tombstones || self.filter.replacing.is_some() {
            return Err(lack);
        }
        self.skipped_bytes.get_or_insert(lack.needed_bytes);
        self.filter.has_skipped_values = true;
        self.end_group_before(slot + 1);
        self.groups.pop_front();
        self.begin_next_group();
        Ok(())
    }

    /// The rest of the current group becomes the next one.
    fn end_group_before(&mut self, slot: usize) {
        if let Some(group) = self.groups.front_mut().filter(|group| slot < group.end) {
            let start = std::mem::replace(&mut group.start, slot);
            self.groups.push_front(start..slot);
        }
    }

    /// Fails if a segment was skipped. If the later ones have made room for it, the next round need not wait.
    pub(super) fn check_completeness(&self) -> Result<(), CleanError> {
        let Some(bytes) = self.skipped_bytes else { return Ok(()) };
        self.check_space(bytes)?;
        Err(CleanError::Aborted)
    }

    fn check_space(&self, bytes: u64) -> Result<(), NoSpace> {
        if let Some(refusal) = self.refusal
            && bytes >= refusal.bytes
        {
            return Err(refusal.lack.of_copy(bytes));
        }
        let disk = &*self.location.disk;
        self.deletions.make_room(disk, || Demand::of(bytes, Reserve::IfSmall).check(disk, &self.location.dir))
    }

    /// Checks the space for the retained batches. The group has been read up to `at`.
    pub(super) fn make_room(&self, at: Cursor) -> Result<(), CleanError> {
        let group_end = self.groups.front().map_or(at.slot, |group| group.end);
        let unread: u64 = self.segments[at.slot..group_end].iter().map(|segment| segment.size).sum();
        let written_bytes = self.outputs.iter().map(|output| output.segment.size).sum();
        let next_bytes = self.retained.len() as u64;
        let total_bytes_max = written_bytes + next_bytes + unread.saturating_sub(at.position);
        let demand = Demand { reserve: Reserve::IfSmall, written_bytes, next_bytes, total_bytes_max };
        let (disk, dir) = (&*self.location.disk, &self.location.dir);
        let output =
            self.outputs.last().map(|it| it.segment.log_file(&self.location.cleaned())).transpose()?;
        Ok(self.deletions.make_room(disk, || match output {
            Some(file) => demand.check_growing(disk, dir, &**file),
            None => demand.check(disk, dir),
        })?)
    }

    /// Removes the replaced segments without their delay, if the disk has no room for another segment. Producers would wait for them.
    pub(super) fn free_replaced(&self) {
        let disk = &*self.location.disk;
        let segment = Demand::of(self.segment_bytes, Reserve::Untouched);
        if self.done.segments_before > 0 && segment.check(disk, &self.location.dir).is_err() {
            self.deletions.remove_all(disk);
        }
    }
}

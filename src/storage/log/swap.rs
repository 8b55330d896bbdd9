//! Swaps cleaned segments into a log, in three steps. The owner syncs the directory before each, without the log's lock.
//!
//! | After the step | The new files are | Readers get | Recovery |
//! |---|---|---|---|
//! | 1 | `.swap` | The old segments | Keeps the old segments while any `.cleaned` file remains |
//! | 2 | `.swap`, and the old ones `.deleted` | The new segments, which stay open | Completes the swap |
//! | 3 | In place | The new segments | The same |
//!
//! Meanwhile retention waits. A truncation, a rename of the directory and a shutdown complete the swap first.

use std::sync::Arc;

use klamm_types::Offset;

use super::{Log, SourceSegment};
use crate::disk::{Access, DiskFile};
use crate::error::StorageError;
use crate::log_files::{LogLocation, Suffix};
use crate::segment::Segment;

/// A segment replaced under the same base offset keeps its producer snapshot.
const WITHOUT_SNAPSHOT: [Suffix; 5] =
    [Suffix::Log, Suffix::OffsetIndex, Suffix::TimeIndex, Suffix::TransactionIndex, Suffix::TimeRanges];

/// A swap in progress.
#[derive(Debug)]
pub(super) struct Swap {
    next: Step,
    /// So many changes of the directory must be durable before the next step.
    dir_changes: u64,
}

#[derive(Debug)]
enum Step {
    MarkComplete { old: Vec<Offset>, new: Vec<Segment>, due_ms: i64 },
    RemoveOld { old: Vec<Offset>, new: Vec<Segment>, due_ms: i64 },
    RenameNew { bases: Vec<Offset> },
}

impl Log {
    pub(crate) fn contains_unchanged(&self, segments: &[SourceSegment]) -> bool {
        let Some(first) = segments.first() else { return true };
        let slot = self.segments.partition_point(|segment| segment.base < first.base);
        let here = self.segments[slot..].iter().take(segments.len());
        here.len() == segments.len()
            && here.zip(segments).all(|(here, known)| here.base == known.base && here.size == known.size)
    }

    /// Creates a `.cleaned` segment, with a transaction index if `has_transactions`.
    pub(crate) fn create_cleaned(
        &mut self,
        base: Offset,
        has_transactions: bool,
        now_ms: i64,
    ) -> Result<(Segment, Option<Arc<dyn DiskFile>>), StorageError> {
        let location = self.location.cleaned();
        let segment = Segment::create(&location, base, 0, None, now_ms)?;
        // Open the files now: the partition's directory may be renamed later.
        segment.offset_index(&location)?;
        segment.time_index(&location)?;
        segment.log_file(&location)?;
        let path = location.file(base, Suffix::TransactionIndex);
        let open = || location.disk.open(&path, Access::Replace).map_err(StorageError::io("create", &path));
        let transactions = has_transactions.then(open).transpose()?;
        Ok((segment, transactions))
    }

    pub(crate) fn remove_cleaned(&self, base: Offset) -> Result<(), StorageError> {
        self.location.remove_cleaned(base)
    }

    /// Begins to replace the `old` segments with `new` ones, which are synced and pinned. The caller has checked
    /// [`Self::contains_unchanged`].
    pub(crate) fn begin_swap(&mut self, old: &[SourceSegment], new: Vec<Segment>, now_ms: i64) {
        let old = old.iter().map(|segment| segment.base).collect();
        let due_ms = now_ms.saturating_add(self.options.file_delete_delay_ms);
        // Otherwise a power failure could leave some `.swap` files, and no `.cleaned` one to show that others are missing.
        self.continue_after_sync(Step::MarkComplete { old, new, due_ms });
    }

    fn rename_to_swap(&self, new: &[Segment]) -> Result<(), StorageError> {
        let cleaned = self.location.cleaned();
        for segment in new.iter().rev() {
            if segment.transactions(&cleaned)?.entries().is_empty() {
                let path = cleaned.file(segment.base, Suffix::TransactionIndex);
                cleaned.disk.remove_file(&path).map_err(StorageError::io("remove", &path))?;
            }
            rename_files(segment, &cleaned, &self.location.swap())?;
        }
        Ok(())
    }

    fn continue_after_sync(&mut self, next: Step) {
        self.dir_changes += 1;
        self.swap = Some(Box::new(Swap { next, dir_changes: self.dir_changes }));
    }

    pub(crate) fn is_swapping(&self) -> bool {
        self.swap.is_some()
    }

    /// Takes the next step, if there is one. Syncs the directory first, unless the owner has.
    pub(crate) fn advance_swap(&mut self) -> Result<(), StorageError> {
        let Some(swap) = self.swap.take() else { return Ok(()) };
        self.sync_dir_up_to(swap.dir_changes)?;
        match swap.next {
            Step::MarkComplete { old, new, due_ms } => {
                self.rename_to_swap(&new)?;
                self.continue_after_sync(Step::RemoveOld { old, new, due_ms });
            }
            Step::RemoveOld { old, new, due_ms } => self.replace_segments(&old, new, due_ms)?,
            Step::RenameNew { bases } => {
                for segment in self.segments.iter_mut().filter(|segment| bases.contains(&segment.base)) {
                    rename_files(segment, &self.location.swap(), &self.location)?;
                    segment.unpin();
                }
                self.dir_changes += 1;
            }
        }
        self.assert_invariants();
        Ok(())
    }

    pub(crate) fn complete_swap(&mut self) -> Result<(), StorageError> {
        while self.is_swapping() {
            self.advance_swap()?;
        }
        Ok(())
    }

    fn replace_segments(
        &mut self,
        old: &[Offset],
        new: Vec<Segment>,
        due_ms: i64,
    ) -> Result<(), StorageError> {
        let bases: Vec<Offset> = new.iter().map(|segment| segment.base).collect();
        for &base in old {
            if bases.contains(&base) {
                self.deletions.add_files(&self.location, base, &WITHOUT_SNAPSHOT, due_ms)?;
            } else {
                self.producers.release_snapshot(base);
                self.deletions.add_segment(&self.location, base, due_ms)?;
            }
        }
        let slot = self.segments.partition_point(|segment| Some(&segment.base) < old.first());
        self.segments.splice(slot..slot + old.len(), new);
        self.continue_after_sync(Step::RenameNew { bases });
        Ok(())
    }
}

impl LogLocation {
    /// The log is first, because it frees the most.
    pub(crate) fn remove_cleaned(&self, base: Offset) -> Result<(), StorageError> {
        let location = self.cleaned();
        for suffix in WITHOUT_SNAPSHOT {
            let path = location.file(base, suffix);
            location.disk.remove_file(&path).map_err(StorageError::io("remove", &path))?;
        }
        Ok(())
    }
}

fn rename_files(segment: &Segment, from: &LogLocation, to: &LogLocation) -> Result<(), StorageError> {
    let has_transactions = !segment.transactions(from)?.entries().is_empty();
    let transactions = has_transactions.then_some(Suffix::TransactionIndex);
    for suffix in [Suffix::Log, Suffix::OffsetIndex, Suffix::TimeIndex].into_iter().chain(transactions) {
        let path = from.file(segment.base, suffix);
        from.disk.rename(&path, &to.file(segment.base, suffix)).map_err(StorageError::io("rename", &path))?;
    }
    Ok(())
}

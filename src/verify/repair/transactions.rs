//! Gives the transactions that were open at a loss their markers back, at offsets that the repair fills. Without one,
//! the producer's next marker would decide them.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use klamm_storage::checkpoint::LEADER_EPOCH_FILE;
use klamm_storage::disk::{Access, Disk, read_small};
use klamm_storage::fillers::{MarkerBatch, fill_offsets, new_marker};
use klamm_storage::listing::Listing;
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::outcomes::{InterruptedTransaction, TransactionOutcome, TransactionOutcomes, batches_of};
use klamm_storage::source::PartitionFiles;
use klamm_types::{LeaderEpoch, Offset, Order as _};

use super::{Hole, PartitionRepair, RepairAction};
use crate::finding::{Finding, Remedy};
use crate::outcome::LogOutcome;
use crate::text;

/// The holes of each `.log`.
pub(super) type Holes = BTreeMap<PathBuf, Vec<Hole>>;

/// What takes the place of lost offsets.
#[derive(Debug, Default)]
pub(super) struct Replacements {
    epochs: Vec<(LeaderEpoch, Offset)>,
    markers: BTreeMap<Offset, MarkerBatch>,
}

impl Replacements {
    /// Reads the log, which must still have its damage and its indexes. `gaps` are the offsets that get segments of
    /// their own. May add holes.
    pub(super) fn plan(
        files: &PartitionFiles,
        log: &LogOutcome,
        holes: &mut Holes,
        gaps: &[Range<Offset>],
        repair: &mut PartitionRepair,
    ) -> io::Result<Self> {
        if holes.is_empty() && gaps.is_empty() {
            return Ok(Self::default());
        }
        let end = gaps.iter().map(|gap| gap.end).max().unwrap_or_default();
        // The hole at the end of a segment reaches up to the next one, also if its bytes show only the first lost batch.
        let at_ends = holes.values().filter_map(|holes| holes.iter().max_by_key(|hole| hole.bytes.start));
        let before_segments: Vec<&Range<Offset>> = at_ends.map(|hole| &hole.offsets).chain(gaps).collect();
        let is_filled = |lost: &Range<Offset>| {
            before_segments.iter().any(|it| it.start < lost.end && lost.start < it.end)
        };
        let outcomes = TransactionOutcomes::of_log(files, Offset::ZERO..Offset(i64::MAX), end, is_filled)
            .map_err(io::Error::other)?;
        let disk = &**files.disk();
        let epochs = leader_epochs(disk, &log.dir, &outcomes)?;
        let mut plan = Self { epochs, markers: outcomes.restored_markers() };
        // A damaged marker at the end of the log is restored in place.
        for Hole { offsets, .. } in holes.values_mut().flatten().filter(|hole| hole.offsets.is_empty()) {
            while plan.markers.contains_key(&offsets.end)
                && !gaps.iter().any(|gap| gap.contains(&offsets.end))
            {
                offsets.end = offsets.end.next();
            }
        }
        let mut filled: Vec<Range<Offset>> =
            holes.values().flatten().map(|hole| hole.offsets.clone()).collect();
        filled.extend_from_slice(gaps);
        filled.order_by_key(|offsets| offsets.start);
        for offset in plan.markers.keys().filter(|offset| filled.iter().any(|it| it.contains(offset))) {
            let what = format!("offset {offset}: the transaction marker is restored from its CRC");
            repair.done.push(RepairAction::new(&*log.dir, what));
        }
        let mut interrupted: Vec<&InterruptedTransaction> = outcomes.interrupted().iter().collect();
        interrupted.retain(|it| it.marker.is_none_or(|marker| !plan.markers.contains_key(&marker)));
        // If the offsets are too few for all, they go to the transactions that certainly had a marker there.
        interrupted.order_by_key(|it| (it.marker.is_none(), !it.has_ended));
        for transaction in interrupted {
            plan.end_transaction(disk, log, transaction, &filled, holes, repair)?;
        }
        Ok(plan)
    }

    pub(super) fn batches(&self, offsets: &Range<Offset>) -> Vec<u8> {
        fill_offsets(offsets.clone(), &self.epochs, &self.markers)
    }

    pub(super) fn has_empty_batch(&self, offsets: &Range<Offset>) -> bool {
        !offsets.is_empty()
            && (self.markers.range(offsets.clone()).count() as i64) < offsets.end - offsets.start
    }

    /// Places the marker of a transaction among the `filled` offsets. If none is free, its batches become holes.
    fn end_transaction(
        &mut self,
        disk: &dyn Disk,
        log: &LogOutcome,
        transaction: &InterruptedTransaction,
        filled: &[Range<Offset>],
        holes: &mut Holes,
        repair: &mut PartitionRepair,
    ) -> io::Result<()> {
        let InterruptedTransaction { producer_id, epoch, ref offsets, outcome, .. } = *transaction;
        let before = transaction.next_batch.unwrap_or(Offset(i64::MAX));
        let lost = filled.iter().flat_map(|it| it.start.max(offsets.end).0..it.end.min(before).0).map(Offset);
        // A loss that is not filled stays visible.
        if lost.clone().next().is_none() {
            return Ok(());
        }
        let original = transaction.marker.filter(|marker| filled.iter().any(|it| it.contains(marker)));
        let free = original.into_iter().chain(lost).find(|offset| !self.markers.contains_key(offset));
        let commits = outcome == TransactionOutcome::Committed;
        let advice = match free {
            Some(offset) => {
                self.markers.insert(offset, new_marker(producer_id, epoch, commits)?);
                let kind = if commits { "commit" } else { "abort" };
                let first = offsets.start;
                let what = format!(
                    "offset {offset}: {kind} marker written for the transaction of producer {producer_id} that \
                    starts at offset {first}"
                );
                repair.done.push(RepairAction::new(&*log.dir, what));
                "it is now aborted, and 'klamm consume --uncommitted' prints its records"
            }
            None => {
                add_holes(disk, &log.dir, transaction, holes)?;
                "its records are now in .kept files, which 'klamm dump-segment' reads"
            }
        };
        if outcome == TransactionOutcome::Unknown && offsets.end > log.start {
            let finding = Finding::damage(&*log.dir, transaction.describe_unknown(), Remedy::Manual(advice));
            repair.undecided.push(finding.of(offsets.start));
        }
        Ok(())
    }
}

/// The checkpoint's leader epochs, and those of later batches, which it may lack after a crash.
fn leader_epochs(
    disk: &dyn Disk,
    dir: &Path,
    outcomes: &TransactionOutcomes,
) -> io::Result<Vec<(LeaderEpoch, Offset)>> {
    let bytes = read_small(disk, &dir.join(LEADER_EPOCH_FILE))?.unwrap_or_default();
    let mut epochs = text::epochs(&bytes).value.unwrap_or_default();
    let last = epochs.last().copied();
    let is_later =
        |(epoch, start): &&(LeaderEpoch, Offset)| last.is_none_or(|last| *epoch > last.0 && *start >= last.1);
    epochs.extend(outcomes.leader_epochs().iter().filter(is_later));
    Ok(epochs)
}

/// Makes each batch of the transaction a hole.
fn add_holes(
    disk: &dyn Disk,
    dir: &Path,
    transaction: &InterruptedTransaction,
    holes: &mut Holes,
) -> io::Result<()> {
    for &base in Listing::read(disk, dir)?.bases(Suffix::Log).range(..transaction.offsets.end) {
        let path = dir.join(file_name(base, Suffix::Log));
        let file = disk.open(&path, Access::Read)?;
        for batch in batches_of(&*file, base, transaction.producer_id, &transaction.offsets)? {
            holes.entry(path.clone()).or_default().push(Hole { bytes: batch.bytes, offsets: batch.offsets });
        }
    }
    Ok(())
}

//! Writes the selected batches into the holes of a log, and keeps the offsets that are still lost recognizable.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::Path;

use klamm_storage::checkpoint::{
    LEADER_EPOCH_FILE, PARTITION_METADATA_FILE, render_epochs, render_partition_metadata,
};
use klamm_storage::disk::replace_file;
use klamm_storage::fillers::fillers;
use klamm_storage::kept::suffixed;
use klamm_storage::listing::Listing;
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::source::SegmentFile;
use klamm_storage::{StorageError, epoch_at};
use klamm_types::{Collect as _, LeaderEpoch, Offset};

use super::draft::{Draft, log_path};
use super::holes::Hole;
use super::lookahead::Lookahead;
use super::parts::{Part, Parts};
use super::selection::{Verdict, is_original};
use super::{Lack, MatchedCopy, OPEN_END, RepairTarget, Taken};
use crate::repair::RepairAction;
use crate::repair::checkpoints::store_log_start;
use crate::repair::edits::remove_indexes;

/// Stands for lost offsets next to restored batches. It is no batch, because a mere gap would pass for compaction.
const STILL_LOST: &[u8] = b"The batches that were here are lost, and a repair has found no copy of them.\n";
/// Kafka's default for `segment.bytes`.
const ROLL_BYTES: u64 = 1 << 30;

pub(super) fn fill(matched: &MatchedCopy) -> Result<Taken, StorageError> {
    let target = &matched.target;
    let filled = target.disk.stat(&target.dir).and_then(|folder| match folder {
        Some(_) => fill_in(matched, &target.dir),
        None => create_folder(target, |draft| fill_in(matched, draft), |taken| !taken.done.is_empty()),
    });
    filled.map_err(StorageError::io("repair", &target.dir))
}

pub(super) fn create_empty_folder(target: &RepairTarget) -> io::Result<()> {
    let start = target.start.unwrap_or_default();
    let begin_log = |dir: &Path| {
        // Until lost offsets are filled, the lack of a segment keeps a broker from using them again.
        if start < target.end {
            return Ok(());
        }
        let names = [Suffix::OffsetIndex, Suffix::TimeIndex, Suffix::Log].map(|it| file_name(start, it));
        names.iter().try_for_each(|name| replace_file(&*target.disk, &dir.join(name), &[]))
    };
    match target.disk.stat(&target.dir)? {
        Some(_) => begin_log(&target.dir),
        None => create_folder(target, begin_log, |()| true),
    }
}

/// The folder appears when it is complete, because half of it could pass for the whole log.
fn create_folder<T>(
    target: &RepairTarget,
    write: impl FnOnce(&Path) -> io::Result<T>,
    is_wanted: impl FnOnce(&T) -> bool,
) -> io::Result<T> {
    let disk = &*target.disk;
    let draft = suffixed(&target.dir, ".tmp");
    let create = || {
        disk.remove_dir(&draft)?;
        disk.create_dir(&draft)?;
        if let Some(id) = target.topic_id {
            replace_file(disk, &draft.join(PARTITION_METADATA_FILE), &render_partition_metadata(id))?;
        }
        let written = write(&draft)?;
        if is_wanted(&written) {
            disk.rename(&draft, &target.dir)?;
            target.dir.parent().map_or(Ok(()), |directory| disk.sync_dir(directory))?;
        }
        Ok(written)
    };
    let created = create();
    disk.remove_dir(&draft).and(created)
}

fn fill_in(matched: &MatchedCopy, dir: &Path) -> io::Result<Taken> {
    let MatchedCopy { target, holes, copy, agreement } = matched;
    let listing = Listing::read(&*target.disk, dir)?;
    let copy_segments = copy.log.segments().map_err(io::Error::other)?;
    let mut filling = Filling {
        matched,
        dir,
        ahead: Lookahead::read(matched).map_err(io::Error::other)?,
        parts: agreement.parts(copy, holes.offsets().start).map_err(io::Error::other)?,
        lost_bases: &listing.bases(Suffix::TimeIndex) - &listing.bases(Suffix::Log),
        copy_bases: copy_segments.iter().map(|it| it.base).collect_set(),
        copy_segments,
        draft: None,
        obsolete_indexes: Vec::new(),
        taken: Taken::default(),
    };
    for of_segment in holes.list.chunk_by(|one, next| one.segment.is_some() && one.segment == next.segment) {
        of_segment.iter().try_for_each(|hole| filling.fill(hole))?;
        if let Some(draft) = filling.draft.take() {
            if target.was_restarted && of_segment.last().is_some_and(|last| last.is_last) {
                continue_epochs(matched, dir)?;
            }
            draft.install(of_segment.last().is_some_and(|last| last.is_repaired))?;
        }
        for base in filling.obsolete_indexes.drain(..) {
            remove_indexes(&*target.disk, &log_path(dir, base))?;
        }
    }
    Ok(filling.taken)
}

/// Replaces the leader epoch that a broker has begun at the log's end by those of the copy. It would contradict the copy's
/// batches, whose segments would then count as foreign.
fn continue_epochs(matched: &MatchedCopy, dir: &Path) -> io::Result<()> {
    let MatchedCopy { target, holes, copy, .. } = matched;
    if target.files().leader_epochs().unwrap_or_default() == holes.epochs {
        return Ok(());
    }
    let mut epochs = holes.epochs.clone();
    let copied = copy.log.leader_epochs().unwrap_or_default();
    let at_end = epoch_at(&copied, target.end).map(|epoch| (epoch, target.end));
    for (epoch, start) in
        at_end.into_iter().chain(copied.into_iter().filter(|(_, start)| *start > target.end))
    {
        if epochs.last().is_none_or(|(last, _)| *last < epoch) {
            epochs.push((epoch, start));
        }
    }
    replace_file(&*target.disk, &dir.join(LEADER_EPOCH_FILE), &render_epochs(epochs.into_iter()))
}

struct Filling<'a> {
    matched: &'a MatchedCopy,
    dir: &'a Path,
    ahead: Lookahead,
    parts: Parts,
    /// The missing segments whose indexes remain.
    lost_bases: BTreeSet<Offset>,
    copy_bases: BTreeSet<Offset>,
    copy_segments: Vec<SegmentFile>,
    draft: Option<Draft<'a>>,
    /// Those of `lost_bases` that the draft makes up for.
    obsolete_indexes: Vec<Offset>,
    taken: Taken,
}

/// How far one hole is filled.
#[derive(Default)]
struct Progress {
    /// The offsets below it need no further bytes.
    next: Offset,
    /// The leader epoch of the last batch before `next`.
    epoch: Option<LeaderEpoch>,
    taken: Vec<Range<Offset>>,
    taken_bytes: u64,
    lacking: Vec<(Range<Offset>, Lack)>,
}

impl<'a> Filling<'a> {
    fn fill(&mut self, hole: &Hole) -> io::Result<()> {
        let mut progress =
            Progress { next: hole.offsets.start, epoch: hole.epoch_before, ..Progress::default() };
        let mut offset = hole.offsets.start;
        while offset < hole.offsets.end {
            let part = self.parts.at(offset).map_err(io::Error::other)?;
            let offsets = offset..part.offsets.end.min(hole.offsets.end);
            offset = offsets.end;
            match self.matched.judge(hole, &part, &self.ahead).map_err(io::Error::other)? {
                Verdict::Take(bytes) if progress.taken.is_empty() && self.is_whole_hole(hole, &part) => {
                    progress = Progress { next: part.offsets.start, ..Progress::default() };
                    self.append(hole, &part, &bytes, &mut progress)?;
                    progress.next = hole.offsets.end;
                    break;
                }
                Verdict::Take(bytes) => self.append(hole, &part, &bytes, &mut progress)?,
                Verdict::Compacted if progress.next == offsets.start => progress.next = offsets.end,
                Verdict::Compacted | Verdict::Deleted => {}
                Verdict::Lacking(lack) => self.add_lack(offsets, lack, &mut progress),
            }
        }
        // The log may have had no record there that it still needs.
        let is_complete = progress.next == hole.offsets.end && !hole.is_repaired;
        let is_empty_log = hole.is_first && hole.is_last && progress.lacking.is_empty();
        if !progress.taken.is_empty() || is_complete || is_empty_log {
            self.finish(hole, &progress)?;
        }
        self.taken.lacking.append(&mut progress.lacking);
        Ok(())
    }

    /// Whether the damaged bytes were this batch alone, so that the cleaner has removed the hole's other offsets.
    fn is_whole_hole(&self, hole: &Hole, part: &Part) -> bool {
        is_original(hole, part)
            && part.intact().is_some_and(|batch| batch.scanned.size == hole.bytes.end - hole.bytes.start)
            && hole.offsets.end <= self.matched.holes.compacted_end
            && self.lost_bases.range(hole.offsets.clone()).next().is_none()
    }

    fn add_lack(&self, mut offsets: Range<Offset>, lack: Lack, progress: &mut Progress) {
        let target = &self.matched.target;
        offsets.start = offsets.start.max(target.start.unwrap_or_default());
        if offsets.end == OPEN_END {
            offsets.end = target.end;
        }
        match progress.lacking.last_mut() {
            _ if offsets.is_empty() => {}
            Some((last, same)) if *same == lack && last.end > progress.next => last.end = offsets.end,
            _ => progress.lacking.push((offsets, lack)),
        }
    }

    /// Takes the draft, which is moved to `hole` unless that has batches already. `first` is the offset of its first batch.
    fn draft_at(&mut self, hole: &Hole, first: Offset, progress: &Progress) -> io::Result<Draft<'a>> {
        let target = &self.matched.target;
        let mut draft = self.draft.take().map_or_else(|| self.begin_draft(hole, first), Ok)?;
        if progress.taken.is_empty() {
            draft.replace(&hole.bytes)?;
        }
        if first < hole.offsets.start {
            // The batch begins with deleted records, which only the checkpoint can hide.
            store_log_start(&*target.disk, &target.dir, &target.partition, hole.offsets.start)?;
        }
        Ok(draft)
    }

    fn begin_draft(&self, hole: &Hole, first: Offset) -> io::Result<Draft<'a>> {
        let target = &self.matched.target;
        let disk = &*target.disk;
        let base = hole.segment.map_or(hole.offsets.start, |segment| segment.base).min(first);
        // A first segment without records must give way if the batches need another base offset.
        let recreated = (target.was_restarted && target.segments.is_empty()).then_some(Offset::ZERO);
        let old_base = hole.segment.map(|segment| segment.base).or(recreated);
        if let Some(old_base) = old_base.filter(|old_base| hole.is_first && *old_base != base) {
            let path = log_path(self.dir, old_base);
            remove_indexes(disk, &path)?;
            disk.remove_file(&path)?;
        }
        if !hole.is_repaired && !hole.ends_segment() && !hole.bytes.is_empty() {
            // The batches take the place of their corrupt bytes.
            return Draft::begin(disk, self.dir, base, 0);
        }
        let slot = self.copy_segments.partition_point(|it| it.base <= hole.offsets.start).saturating_sub(1);
        let taken = self.copy_segments[slot..].iter().take_while(|it| it.base < hole.offsets.end);
        Draft::begin(disk, self.dir, base, taken.map(|it| it.bytes).sum())
    }

    fn append(&mut self, hole: &Hole, part: &Part, bytes: &[u8], progress: &mut Progress) -> io::Result<()> {
        let Range { start, end } = part.offsets;
        let epoch = part.batch().map(|batch| batch.header.leader_epoch);
        let mut draft = self.draft_at(hole, start, progress)?;
        if progress.next < start {
            draft.append(&self.stand_in(hole, progress, start, epoch))?;
        }
        if self.should_roll(hole, &draft, part) {
            draft.roll(start)?;
        }
        draft.append(bytes)?;
        self.draft = Some(draft);
        self.taken.batches += 1;
        self.taken.may_lack_tombstones |= self.matched.is_compacted_further(hole, part);
        self.taken.may_have_deleted_keys |= start < self.ahead.unproven_end && !is_original(hole, part);
        self.taken.may_be_trimmed |= hole.is_repaired && hole.offsets.start == Offset::ZERO;
        self.taken.fills_former_end |= hole.is_repaired || hole.ends_segment();
        match progress.taken.last_mut() {
            Some(last) if progress.next == start => last.end = end,
            _ => progress.taken.push(start.max(self.matched.target.start.unwrap_or_default())..end),
        }
        progress.taken_bytes += bytes.len() as u64;
        progress.next = end;
        progress.epoch = epoch;
        Ok(())
    }

    /// Segments begin where the lost ones did, or else where those of the copy do.
    fn should_roll(&self, hole: &Hole, draft: &Draft<'_>, part: &Part) -> bool {
        if !hole.ends_segment() || part.offsets.start <= draft.base() {
            return false;
        }
        let has_lost_bases = self.lost_bases.range(hole.offsets.clone()).next().is_some();
        let bases = if has_lost_bases { &self.lost_bases } else { &self.copy_bases };
        let latest = bases.range(..=part.offsets.start).next_back();
        let is_due = latest.is_some_and(|base| *base > draft.base().max(hole.offsets.start));
        // One new segment replaces the empty batches in one step.
        (is_due && !hole.is_repaired)
            || draft.size_bytes() >= ROLL_BYTES
            || part.offsets.end - draft.base() > i64::from(i32::MAX)
    }

    /// The bytes for the offsets that stay lost before `end`, where a batch of `next_epoch` follows.
    fn stand_in(
        &self,
        hole: &Hole,
        progress: &Progress,
        end: Offset,
        next_epoch: Option<LeaderEpoch>,
    ) -> Vec<u8> {
        if !hole.is_repaired {
            return STILL_LOST.to_vec();
        }
        let lowest = progress.epoch.unwrap_or(LeaderEpoch::UNKNOWN);
        let highest = next_epoch.unwrap_or(LeaderEpoch(i32::MAX));
        let listed = self.matched.holes.epochs.iter();
        let epochs: Vec<_> = listed.map(|&(epoch, start)| (epoch.max(lowest).min(highest), start)).collect();
        fillers(progress.next, end.previous(), &epochs).concat()
    }

    fn finish(&mut self, hole: &Hole, progress: &Progress) -> io::Result<()> {
        let mut draft = self.draft_at(hole, hole.offsets.start, progress)?;
        let is_damaged = !hole.is_repaired && !hole.bytes.is_empty();
        let damaged_rest = hole.bytes.start + progress.taken_bytes..hole.bytes.end;
        let is_prefix = matches!(&progress.taken[..], [only] if only.start == hole.offsets.start);
        let shows_as_gap = hole.is_last || (hole.segment.is_none() && !self.matched.is_compacted());
        if progress.next == hole.offsets.end {
            self.obsolete_indexes.extend(self.lost_bases.range(hole.offsets.clone()));
        } else if is_damaged && is_prefix && !damaged_rest.is_empty() {
            // These bytes may still prove the outcome of a transaction.
            draft.append_old(damaged_rest)?;
        } else if !shows_as_gap {
            draft.append(&self.stand_in(hole, progress, hole.offsets.end, hole.epoch_after))?;
        }
        let kept = if is_damaged { draft.save_old(&hole.bytes)? } else { None };
        self.draft = Some(draft);
        self.report(hole, progress, kept.as_deref());
        Ok(())
    }

    fn report(&mut self, hole: &Hole, progress: &Progress, kept: Option<&Path>) {
        let MatchedCopy { target, copy, .. } = self.matched;
        let name = &copy.name;
        let file =
            hole.segment.map_or_else(|| target.dir.clone(), |segment| log_path(&target.dir, segment.base));
        let describe = |it: &Range<Offset>| {
            format!("offsets {} to {} are restored from {name}", it.start, it.end.previous())
        };
        let mut changes: Vec<String> = progress.taken.iter().map(describe).collect();
        if changes.is_empty() {
            changes.push(format!("{name} has no records to restore at offset {}", hole.offsets.start));
        }
        for mut what in changes {
            if let Some(kept) = kept {
                what = format!(
                    "position {}: {what}; the damaged bytes are in {}",
                    hole.bytes.start,
                    kept.display()
                );
            }
            self.taken.done.push(RepairAction::new(&file, what));
        }
    }
}

//! Brings the offset checkpoints of a log directory into agreement with its repaired logs.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use klamm_storage::checkpoint::{
    CLEANER_OFFSET_FILE, HIGH_WATERMARK_FILE, LOG_START_OFFSET_FILE, RECOVERY_POINT_FILE, parse_offsets,
    render_offsets,
};
use klamm_storage::disk::{Disk, read_small, replace_file};
use klamm_storage::kept::{KEPT_SUFFIX, suffixed};
use klamm_storage::{DirKind, StorageError};
use klamm_types::{Collect as _, METADATA_TOPIC, Offset, TopicPartition};

use super::RepairAction;
use crate::finding::{Finding, Remedy};
use crate::info::{DirectoryInfo, KnownMetadata, Offsets};
use crate::outcome::LogOutcome;

/// A log after the repair. Each method takes its old entry in one checkpoint, and returns the new one.
struct CheckedLog<'a> {
    partition: &'a TopicPartition,
    log: &'a LogOutcome,
    was_clean: bool,
    was_repaired: bool,
    /// An old entry may be what shows a segment from another partition, or a loss that the repair leaves, so all of them stay.
    keeps_entries: bool,
}

type NewEntry<'a> = fn(&CheckedLog<'a>, Option<Offset>) -> Option<Offset>;

impl CheckedLog<'_> {
    /// Repaired logs, and all logs of a clean directory, are flushed up to their end offsets.
    fn recovery_point(&self, old: Option<Offset>) -> Option<Offset> {
        let end = self.log.end;
        if self.was_clean || self.was_repaired { Some(end) } else { old.map(|old| old.min(end)) }
    }

    fn high_watermark(&self, old: Option<Offset>) -> Option<Offset> {
        let LogOutcome { start, end, .. } = *self.log;
        if self.was_clean && self.log.situation.has_no_other_replica() {
            return Some(end);
        }
        old.or(self.was_clean.then_some(start)).map(|old| old.max(start).min(end))
    }

    fn log_start_offset(&self, old: Option<Offset>) -> Option<Offset> {
        let log = self.log;
        if log.is_tiered {
            return old;
        }
        let first_base = log.first_base.unwrap_or(Offset::ZERO);
        let by_epochs = log.first_epoch_start.filter(|_| self.was_clean && old.is_some());
        // A start before the first segment shows that segments are lost.
        let is_lost = |start: &Offset| *start < first_base && old == Some(*start);
        by_epochs.or(old).filter(|start| is_lost(start) || (*start > first_base && *start <= log.end))
    }

    fn cleaner_point(&self, old: Option<Offset>) -> Option<Offset> {
        old.filter(|old| *old <= self.log.end)
    }
}

fn checked_logs<'a>(
    was_clean: bool,
    findings: &[Finding],
    logs: &'a [LogOutcome],
    repaired: &BTreeSet<PathBuf>,
) -> Vec<CheckedLog<'a>> {
    let foreign = findings.iter().filter(|finding| finding.remedy == Remedy::ForeignSegment);
    let foreign: BTreeSet<&Path> = foreign.filter_map(|finding| finding.file.parent()).collect_set();
    let mut current = Vec::new();
    for log in logs.iter().filter(|log| log.kind == DirKind::Current) {
        let partition = log.partition.as_ref().filter(|partition| partition.topic.as_str() != METADATA_TOPIC);
        let Some(partition) = partition else { continue };
        current.push(CheckedLog {
            partition,
            log,
            was_clean,
            was_repaired: repaired.contains(&log.dir),
            keeps_entries: foreign.contains(&*log.dir)
                || log.losses.are_left_to_replicas
                || (log.is_tiered && log.first_base.is_none()),
        });
    }
    current
}

/// Rewrites the checkpoints that `findings` name, or that disagree with the repaired logs.
pub fn repair_checkpoints(
    disk: &dyn Disk,
    info: &DirectoryInfo,
    was_clean: bool,
    findings: &[Finding],
    logs: &[LogOutcome],
    repaired: &BTreeSet<PathBuf>,
    known: Option<&KnownMetadata>,
) -> Result<Vec<RepairAction>, StorageError> {
    let current = checked_logs(was_clean, findings, logs, repaired);
    let files: [(&str, &Offsets, NewEntry<'_>); 4] = [
        (RECOVERY_POINT_FILE, &info.recovery_points, CheckedLog::recovery_point),
        (HIGH_WATERMARK_FILE, &info.high_watermarks, CheckedLog::high_watermark),
        (LOG_START_OFFSET_FILE, &info.log_starts, CheckedLog::log_start_offset),
        (CLEANER_OFFSET_FILE, &info.cleaned, CheckedLog::cleaner_point),
    ];
    let present: BTreeSet<&TopicPartition> = current.iter().map(|log| log.partition).collect_set();
    let may_be_lost = |partition: &TopicPartition| match known {
        Some(known) => known.missing.contains(partition),
        None => info.lacks_metadata(known) && !present.contains(partition),
    };
    let mut done = Vec::new();
    for (name, old, new_entry) in files {
        let path = info.path().join(name);
        // Without an entry for a missing partition, only the absence of the file shows that it is lost.
        let is_absent = disk.stat(&path).map_err(StorageError::io("stat", &path))?.is_none();
        if is_absent && known.is_some_and(|known| !known.missing.is_empty()) {
            continue;
        }
        let old = old.clone().unwrap_or_default();
        let mut fresh = BTreeMap::new();
        for log in &current {
            let entry = old.get(log.partition).copied();
            let entry = if log.keeps_entries { entry } else { new_entry(log, entry) };
            fresh.extend(entry.map(|offset| (log.partition, offset)));
        }
        // Retain the entries of missing partitions, as evidence that they existed.
        let lost = old.iter().filter(|(partition, _)| may_be_lost(partition));
        fresh.extend(lost.map(|(partition, offset)| (partition, *offset)));
        let is_same = fresh.iter().map(|(partition, offset)| (*partition, offset)).eq(&old);
        let is_named = findings.iter().any(|one| one.file == path && one.remedy == Remedy::WriteCheckpoint);
        if is_named || (!is_same && !repaired.is_empty()) {
            done.push(rewrite_checkpoint(disk, &path, &render_offsets(fresh.into_iter()))?);
        }
    }
    Ok(done)
}

/// Sets the log start offset of the partition in `dir`. A malformed checkpoint is rewritten, as by the rest of the repair.
pub(super) fn store_log_start(
    disk: &dyn Disk,
    dir: &Path,
    partition: &TopicPartition,
    start: Offset,
) -> io::Result<()> {
    let path = dir.with_file_name(LOG_START_OFFSET_FILE);
    let mut starts =
        read_small(disk, &path)?.and_then(|bytes| parse_offsets(&bytes).ok()).unwrap_or_default();
    if starts.insert(partition.clone(), start) != Some(start) {
        let bytes = render_offsets(starts.iter().map(|(partition, start)| (partition, *start)));
        rewrite_checkpoint(disk, &path, &bytes).map_err(io::Error::other)?;
    }
    Ok(())
}

/// Replaces a checkpoint, and saves the old one as a `.kept` file.
fn rewrite_checkpoint(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> Result<RepairAction, StorageError> {
    let mut what = "rewritten".to_owned();
    if let Some(old) = read_small(disk, path).map_err(StorageError::io("read", path))? {
        let kept = suffixed(path, KEPT_SUFFIX);
        replace_file(disk, &kept, &old).map_err(StorageError::io("replace", &kept))?;
        what = format!("rewritten; the old one is {}", kept.display());
    }
    replace_file(disk, path, bytes).map_err(StorageError::io("replace", path))?;
    Ok(RepairAction::new(path, what))
}

//! `verify --repair`. It works like recovery at startup, except that it never drops an intact batch.
//!
//! The caller holds the directory's lock and has removed its clean shutdown file, so an interrupted repair is followed
//! by recovery. Bytes to be removed are first copied to `.kept` files and synced. A corrupt batch between intact ones
//! is removed alone, and an empty batch covers its offsets, as after compaction. Recovery itself then rebuilds the
//! indexes, leader epochs and producer snapshots from the whole log.
//!
//! Offsets that an unreplicated partition has lost between segments or at either end also get empty batches. This
//! accepts the loss, and the offsets are not reused.
//!
//! Before all that, a log gets back what its tier and the named copies have; see [`MatchedCopy`].
//!
//! A transaction whose marker may be among the lost offsets gets a new one. Unless its outcome is proven, it is aborted
//! and reported.
//!
//! Not repaired are intact batches that overlap their neighbors (recovery would truncate them), offsets lost by one of
//! several replicas, and gaps in the metadata log that no snapshot covers. A corrupt snapshot, `meta.properties` or
//! `quorum-state` is repaired if another file has the same information; otherwise the finding advises the operator.

mod checkpoints;
mod copy;
mod edits;
mod tier;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_log_reader::{LogReader, SegmentSource as _, State};
use klamm_storage::backup::Marker;
use klamm_storage::checkpoint::render_partition_metadata;
use klamm_storage::disk::{Disk, replace_file};
use klamm_storage::kept::rename_to_kept;
use klamm_storage::log_files::{Suffix, UNFINISHED_REPAIR_FILE};
use klamm_storage::source::{PartitionFiles, bases_in};
use klamm_storage::time_ranges::{INDEXED_BYTES_MIN, LogId, TimeRangeIndex};
use klamm_storage::{
    DirKind, Log, LogDirContext, LogOptions, OpenHints, PartitionDir, StorageError, Tiering, time_ranges,
};
use klamm_types::{Assignment, METADATA_TOPIC, Offset, TopicPartition, plural};

pub use self::checkpoints::repair_checkpoints;
pub use self::copy::{Lack, LogCopy, MatchedCopy, RepairTarget, Taken};
pub use self::edits::check_repair_space;
use self::transactions::{Holes, Replacements};
use super::finding::{Finding, Remedy, Severity};
use super::info::DirectoryInfo;
use super::outcome::LogOutcome;

/// A writer leaves less than this of the active segment to the next one.
const UNINDEXED_BYTES_MAX: u64 = 4 * INDEXED_BYTES_MIN;

/// Bytes to remove, and the offsets of the batches that replace them.
#[derive(Debug, Clone)]
struct Hole {
    bytes: Range<u64>,
    offsets: Range<Offset>,
}

impl Hole {
    /// The hole that a finding's remedy makes. That of a truncation has no offsets, and starts at the first lost one.
    fn of(disk: &dyn Disk, finding: &Finding) -> io::Result<Option<Self>> {
        let Some(position) = finding.position else { return Ok(None) };
        Ok(match finding.remedy {
            Remedy::RemoveRange { end, first, last } => {
                Some(Self { bytes: position..end, offsets: first..last.next() })
            }
            Remedy::Truncate => {
                let stat = disk.stat(&finding.file)?;
                let first = finding.offset.unwrap_or_default();
                stat.map(|stat| Self { bytes: position..stat.len, offsets: first..first })
            }
            _ => None,
        })
    }
}

/// One change that a repair made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RepairAction {
    pub file: PathBuf,
    pub what: String,
}

impl RepairAction {
    fn new(file: impl Into<PathBuf>, what: impl Into<String>) -> Self {
        Self { file: file.into(), what: what.into() }
    }
}

/// The result of repairing one partition.
#[derive(Debug, Default)]
pub struct PartitionRepair {
    pub done: Vec<RepairAction>,
    /// Intact records that the repair has given up, such as transactions that may have been committed.
    pub undecided: Vec<Finding>,
}

/// Repairs one partition as far as its findings allow. The directory must be named like a partition. `tier` is the log
/// that it continues.
pub fn repair_partition(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    findings: &[&Finding],
    log: &LogOutcome,
    info: Option<&DirectoryInfo>,
    tier: Option<&LogReader>,
    now_ms: i64,
) -> Result<PartitionRepair, StorageError> {
    let Some(PartitionDir { partition, .. }) = PartitionDir::parse(dir) else {
        return Ok(PartitionRepair::default());
    };
    if findings.iter().any(|finding| finding.remedy.blocks_repair()) || log.is_unrepairable() {
        return Ok(PartitionRepair::default());
    }
    let repaired = repair_files(&PartitionFiles::new(Arc::clone(disk), &log.dir), log, findings);
    let PartitionRepair { mut done, mut undecided } = repaired.map_err(StorageError::io("repair", dir))?;
    tier.map(|tier| tier::restore_state(&**disk, log, tier)).transpose()?;
    let hints = hints_for(log, &partition, info);
    let is_clean = info.is_none_or(|info| info.state() == State::Clean);
    let unsynced_from = if is_clean {
        Offset(i64::MAX)
    } else {
        info.and_then(|info| info.recovery_point(&partition)).unwrap_or_default()
    };
    // Expiring producers is left to a running broker. `compact` makes recovery accept gaps between segments, because
    // the batches after a gap are intact.
    let options = LogOptions {
        producer_id_expiration_ms: i64::MAX,
        compact: true,
        tiering: if log.is_tiered { Tiering::On } else { Tiering::Off },
        assignment: assignment_for(&**disk, log),
        ..LogOptions::default()
    };
    let context = LogDirContext::new(Arc::clone(disk));
    let (mut opened, recovered) =
        Log::open_unsynced_from(&context, dir, partition, options, hints, unsynced_from, now_ms)?;
    // The next recovery must know that the page cache may have more than the disk.
    opened.close_clean().inspect_err(|error| disk.announce_failure(&error.to_string()))?;
    let finished = disk.remove_file(&dir.join(UNFINISHED_REPAIR_FILE)).and_then(|()| disk.sync_dir(dir));
    finished.map_err(StorageError::io("repair", dir))?;
    let what = format!(
        "recovered up to offset {}: {} segments checked, their indexes rebuilt",
        opened.log_end_offset(),
        recovered.segments_checked
    );
    done.push(RepairAction::new(dir, what));
    if let Some(error) = recovered.error {
        if recovered.segments_dropped > 0 {
            let what = format!(
                "recovery has moved the segments from offset {} on to .kept files, which 'klamm consume FILE' reads",
                opened.log_end_offset()
            );
            undecided.push(Finding::damage(dir, what, Remedy::Nothing));
        }
        done.push(RepairAction::new(
            dir,
            format!("{} bytes removed from the end: {error}", recovered.bytes_truncated),
        ));
    }
    Ok(PartitionRepair { done, undecided })
}

/// Recovery is to keep the batches after damage, also in a replica. It may write markers only into an only replica, which a backup
/// is not.
fn assignment_for(disk: &dyn Disk, log: &LogOutcome) -> Assignment {
    let is_backup = || log.dir.parent().is_some_and(|directory| Marker::exists(disk, directory));
    if log.situation.is_only_replica() && !is_backup() {
        Assignment::OnlyReplica
    } else {
        Assignment::Unknown
    }
}

/// Makes recovery read the whole log.
fn hints_for(log: &LogOutcome, partition: &TopicPartition, info: Option<&DirectoryInfo>) -> OpenHints {
    let listed = |offsets: fn(&DirectoryInfo) -> &super::info::Offsets| {
        offsets(info?).as_ref()?.get(partition).copied()
    };
    let first_base = log.first_base.unwrap_or(log.start);
    OpenHints {
        clean: false,
        recovery_point: Offset::ZERO,
        log_start_offset: Some(log.start)
            .filter(|start| *start > first_base)
            .or(listed(|info| &info.log_starts).filter(|start| *start <= first_base)),
        // The repair has filled what the log has lost, so a higher one is wrong.
        high_watermark: listed(|info| &info.high_watermarks).map(|mark| mark.min(log.end)),
        cleaner_point: listed(|info| &info.cleaned),
        topic_id: None,
        trusts_recovery_snapshot: false,
    }
}

/// Repairs the `.log` files, replaces the corrupt small files, and fills the remaining gaps.
fn repair_files(files: &PartitionFiles, log: &LogOutcome, all: &[&Finding]) -> io::Result<PartitionRepair> {
    let disk = &**files.disk();
    let mut gaps = Vec::new();
    let mut findings = Vec::new();
    for finding in all {
        match finding.remedy {
            Remedy::Fill { first, last } => gaps.push(first..last.next()),
            _ => findings.push(*finding),
        }
    }
    let is_of_log = |finding: &Finding| finding.file.extension().is_some_and(|extension| extension == "log");
    let mut logs: BTreeMap<&Path, Vec<&Finding>> = BTreeMap::new();
    for finding in &findings {
        if is_of_log(finding) && finding.position.is_some() && finding.remedy.is_repairable() {
            logs.entry(&finding.file).or_default().push(finding);
        }
    }
    let mut repair = PartitionRepair::default();
    let mut holes = Holes::new();
    for (path, findings) in logs {
        repair.done.extend(edits::correct_fields(disk, path, &findings)?);
        for finding in findings {
            if let Some(hole) = Hole::of(disk, finding)? {
                holes.entry(path.to_owned()).or_default().push(hole);
            }
        }
    }
    // What only has a segment's name cannot be read. The other files may be evidence of outcomes.
    let (of_logs, others): (Vec<&Finding>, Vec<&Finding>) = findings.iter().partition(|it| is_of_log(it));
    repair.done.extend(replace_small_files(disk, &of_logs)?);
    let replacements = Replacements::plan(files, log, &mut holes, &gaps, &mut repair)?;
    for (path, holes) in holes {
        repair.done.extend(edits::replace_holes(disk, &path, holes, &replacements)?);
    }
    repair.done.extend(replace_small_files(disk, &others)?);
    for gap in &gaps {
        repair.done.extend(edits::fill(disk, &log.dir, gap, &replacements)?);
    }
    Ok(repair)
}

/// Repairs `meta.properties` and `bootstrap.checkpoint`.
pub fn repair_directory_files(
    disk: &dyn Disk,
    directory: &Path,
    findings: &[Finding],
) -> Result<Vec<RepairAction>, StorageError> {
    let is_own = |finding: &&Finding| {
        finding.file.parent() == Some(directory)
            && matches!(finding.remedy, Remedy::RenameToKept(_) | Remedy::WriteProperties(_))
    };
    let findings: Vec<&Finding> = findings.iter().filter(is_own).collect();
    replace_small_files(disk, &findings).map_err(StorageError::io("repair", directory))
}

/// Renames corrupt small files to `.kept`. Recovery recreates them, except for the ids, which are written here.
fn replace_small_files(disk: &dyn Disk, findings: &[&Finding]) -> io::Result<Vec<RepairAction>> {
    let mut done = Vec::new();
    let mut seen = BTreeSet::new();
    for finding in findings.iter().filter(|finding| seen.insert(&finding.file)) {
        let path = &finding.file;
        match &finding.remedy {
            Remedy::RebuildEpochs | Remedy::DropSnapshot => {
                let what = match rename_to_kept(disk, path)? {
                    Some(kept) => format!("rebuilt from the log; the old one is {}", kept.display()),
                    None => "rebuilt from the log".to_owned(),
                };
                done.push(RepairAction::new(&**path, what));
            }
            Remedy::RenameToKept(_) => {
                if let Some(kept) = rename_to_kept(disk, path)? {
                    done.push(RepairAction::new(&**path, format!("moved to {}", kept.display())));
                }
            }
            Remedy::WriteProperties(properties) => {
                rename_to_kept(disk, path)?;
                replace_file(disk, path, &properties.render())?;
                done.push(RepairAction::new(&**path, "rewritten from the metadata log"));
            }
            Remedy::WriteTopicId(id) => {
                rename_to_kept(disk, path)?;
                replace_file(disk, path, &render_partition_metadata(*id))?;
                done.push(RepairAction::new(&**path, format!("topic id {id} written")));
            }
            _ => {}
        }
    }
    Ok(done)
}

/// Builds the time range indexes that are missing, incomplete or among the log's `findings`, and removes those without a segment.
/// The caller holds the directory's lock.
pub fn repair_time_ranges(
    disk: &Arc<dyn Disk>,
    log: &LogOutcome,
    findings: &[&Finding],
) -> Result<Option<RepairAction>, StorageError> {
    let files = PartitionFiles::new(Arc::clone(disk), &log.dir);
    let is_searched = log
        .partition
        .as_ref()
        .is_some_and(|it| !it.topic.is_internal() && it.topic.as_str() != METADATA_TOPIC);
    let is_intact = findings.iter().all(|it| it.severity == Severity::Note);
    let Some(id) = LogId::of(&files).filter(|_| is_searched && is_intact && log.kind == DirKind::Current)
    else {
        return Ok(None);
    };
    let failed = |error: io::Error| StorageError::io("write a time range index in", &log.dir)(error);
    let mut orphans = bases_in(&files.file_names()?, Suffix::TimeRanges);
    let mut changed = 0_usize;
    for segment in files.segments()? {
        let path = files.path(segment.base, Suffix::TimeRanges);
        let index =
            orphans.remove(&segment.base).then(|| TimeRangeIndex::load(&files, segment.base, id)).flatten();
        let unindexed = segment.bytes.saturating_sub(index.map_or(0, |it| it.covered_bytes()));
        let is_active = log.last_segment.is_some_and(|(base, _)| base == segment.base);
        let is_stale = findings.iter().any(|it| it.file == path);
        if is_stale || unindexed >= if is_active { UNINDEXED_BYTES_MAX } else { INDEXED_BYTES_MIN } {
            changed += usize::from(
                time_ranges::rebuild(disk, &log.dir, segment.base, id).map_err(failed)? || is_stale,
            );
        }
    }
    for base in &orphans {
        disk.remove_file(&files.path(*base, Suffix::TimeRanges)).map_err(failed)?;
    }
    changed += orphans.len();
    Ok((changed > 0).then(|| RepairAction {
        file: log.dir.clone(),
        what: format!("time range index updated for {}", plural(changed, "segment")),
    }))
}

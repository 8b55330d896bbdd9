//! Checks and rebuilds time range indexes. Readers do not depend on them, so every finding is a note.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use klamm_storage::disk::Disk;
use klamm_storage::log_files::Suffix;
use klamm_storage::source::bases_in;
use klamm_storage::time_ranges::{self, INDEXED_BYTES_MIN, LogId, TimeRange, TimeRangeIndex};
use klamm_storage::{DirKind, StorageError};
use klamm_types::{METADATA_TOPIC, Offset, plural};

use super::context::Context;
use super::finding::{Finding, Findings, Remedy, Severity};
use super::log::LogOutcome;
use super::repair::RepairAction;
use super::unit::Unit;
use crate::{PartitionFiles, SegmentSource as _, State};

/// A writer leaves less than this of the active segment to the next one.
const UNINDEXED_BYTES_MAX: u64 = 4 * INDEXED_BYTES_MIN;

fn note(path: PathBuf, what: &str) -> Finding {
    Finding::damage(path, what, Remedy::RebuildTimeRanges).with_severity(Severity::Note)
}

/// Compares the batches of one unit with the index.
pub(super) struct TimeRangeCheck {
    path: PathBuf,
    index: TimeRangeIndex,
}

impl TimeRangeCheck {
    pub(super) fn open(context: &Context, unit: &Unit, findings: &mut Findings) -> Option<Self> {
        let base = context.segments[unit.slot].base;
        context.time_ranges.get(&base)?;
        let index = TimeRangeIndex::load(&context.source, base, LogId::of(&context.source)?)?;
        let path = context.path(base, Suffix::TimeRanges);
        if index.has_unused_bytes && unit.is_first() && context.state != State::Running {
            findings
                .push(note(path.clone(), "the time range index is stale or damaged, so searches read more"));
        }
        Some(Self { path, index })
    }

    pub(super) fn batch(&mut self, batch: &TimeRange, findings: &mut Findings) {
        if self.index.hides(batch) {
            let what =
                "the time range index lacks timestamps of this batch, so searches can miss its records";
            findings.push(note(self.path.clone(), what).of(batch.offsets.start));
            self.index.entries.clear();
        }
    }
}

pub(super) fn check_orphans(context: &Context, findings: &mut Findings) {
    let is_orphan = |base: &&Offset| context.segments.binary_search_by_key(*base, |it| it.base).is_err();
    for base in context.time_ranges.iter().filter(is_orphan) {
        let finding = note(context.path(*base, Suffix::TimeRanges), "left over from a deletion");
        findings.push(Finding { remedy: Remedy::FixedAtStartup, ..finding });
    }
}

/// Builds the indexes that are missing, incomplete or among the log's `findings`, and removes those without a segment. The caller
/// holds the directory's lock.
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

//! Sorts the files of a partition by kind, and reports those that do not belong to its log.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use klamm_log_reader::inspect::Content;
use klamm_log_reader::{LogReader, SegmentFile, State};
use klamm_storage::MIRROR_FILE;
use klamm_storage::checkpoint::{LEADER_EPOCH_FILE, PARTITION_METADATA_FILE};
use klamm_storage::disk::Disk;
use klamm_storage::kept::KEPT_SUFFIX;
use klamm_storage::listing::{Listing, Role};
use klamm_storage::log_files::{
    CLEANED_SUFFIX, DELETED_SUFFIX, RECOVERY_SNAPSHOT_FILE, SWAP_SUFFIX, Suffix, UNFINISHED_REPAIR_FILE,
    file_name, parse_file_name, parse_gap_checkpoint,
};
use klamm_types::{Offset, Order as _};

use crate::finding::{Finding, Findings, Remedy, Severity};
use crate::quorum;

/// The files of a partition, by kind.
#[derive(Default)]
pub(super) struct Names {
    pub(super) segments: Vec<SegmentFile>,
    pub(super) indexes: Vec<(Offset, Suffix)>,
    pub(super) swapped: BTreeSet<(Offset, Suffix)>,
    pub(super) snapshots: Vec<Offset>,
    pub(super) time_ranges: BTreeSet<Offset>,
    pub(super) metadata_snapshots: Vec<(Offset, i32, PathBuf)>,
    pub(super) has_cleaned: bool,
    pub(super) files: u64,
}

impl Names {
    pub(super) fn list(
        disk: &dyn Disk,
        dir: &Path,
        state: State,
        findings: &mut Findings,
    ) -> io::Result<Self> {
        let mut names = Self::default();
        for entry in Listing::read(disk, dir)?.entries {
            let path = dir.join(&entry.name);
            names.files += u64::from(!entry.is_dir);
            if Content::of(&entry.name).is_some() && disk.is_special(&path)? {
                findings.push(Finding::no_file(path, entry.is_dir));
            } else if entry.is_dir {
                let what = "an unexpected folder";
                findings.push(Finding::damage(path, what, Remedy::Nothing).with_severity(Severity::Note));
            } else if entry.role == Role::Replaced {
                // The new segment has its own file of this kind, or none.
                names.swapped.extend(parse_file_name(&entry.name));
                names.note_cleaning(path, state, findings);
            } else if let Role::Current(base, suffix) = entry.role {
                if entry.swapped().is_some() {
                    names.swapped.insert((base, suffix));
                    names.note_cleaning(path.clone(), state, findings);
                }
                match suffix {
                    Suffix::Log => match disk.stat(&path)? {
                        Some(stat) => names.segments.push(SegmentFile { base, bytes: stat.len }),
                        None if state != State::Running && path.is_symlink() => {
                            findings.push(Finding::damage(
                                path,
                                "a symbolic link to nothing",
                                Remedy::BrokenLink,
                            ));
                        }
                        // A running broker deleted it.
                        None => {}
                    },
                    Suffix::TimeRanges => _ = names.time_ranges.insert(base),
                    Suffix::Snapshot => names.snapshots.push(base),
                    _ => names.indexes.push((base, suffix)),
                }
            } else {
                names.classify_other(&entry.name, path, state, findings);
            }
        }
        names.segments.order_by_key(|segment| segment.base);
        names.snapshots.order();
        Ok(names)
    }

    /// Reports the segments that compaction has replaced, and leaves them out of all further checks.
    pub(super) fn remove_leftovers(&mut self, log: &LogReader, findings: &mut Findings) {
        const WHY: &str = "it is left over, as in a copy that rsync has updated without --delete";
        // Reading the segments reports any error.
        for (base, merged) in log.leftovers(&self.segments).unwrap_or_default() {
            self.segments.retain(|segment| segment.base != base);
            let indexes = self.indexes.extract_if(.., |(own, _)| *own == base).map(|(_, suffix)| suffix);
            for suffix in std::iter::once(Suffix::Log).chain(indexes) {
                let what =
                    format!("compaction has merged this segment into {}", file_name(merged, Suffix::Log));
                findings.push(Finding::damage(
                    log.dir().join(file_name(base, suffix)),
                    what,
                    Remedy::RenameToKept(WHY),
                ));
            }
        }
    }

    fn note_cleaning(&mut self, path: PathBuf, state: State, findings: &mut Findings) {
        self.has_cleaned = true;
        if state != State::Running {
            let finding = Finding::damage(path, "left over from a cleaning", Remedy::FixedAtStartup);
            findings.push(finding.with_severity(Severity::Note));
        }
    }

    fn classify_other(&mut self, name: &str, path: PathBuf, state: State, findings: &mut Findings) {
        let note =
            |what: &str, remedy| Finding::damage(path.clone(), what, remedy).with_severity(Severity::Note);
        if let Some(Content::MetadataSnapshot(offset, epoch)) = Content::of(name) {
            self.metadata_snapshots.push((offset, epoch, path));
        } else if matches!(
            name,
            LEADER_EPOCH_FILE | PARTITION_METADATA_FILE | MIRROR_FILE | quorum::STATE_FILE
        ) {
            // These are checked separately.
        } else if name == RECOVERY_SNAPSHOT_FILE || parse_gap_checkpoint(name).is_some() {
            // Recovery checks the former, and the latter has no content.
        } else if matches!(name, "voteless" | "dynamic-voters") {
            // The quorum marks its log with these.
        } else if name.ends_with(CLEANED_SUFFIX) || name.ends_with(SWAP_SUFFIX) {
            self.note_cleaning(path, state, findings);
        } else if name.ends_with(DELETED_SUFFIX) || name.ends_with(".tmp") || name.ends_with(".part") {
            if state != State::Running {
                findings.push(note("left over from a deletion", Remedy::FixedAtStartup));
            }
        } else if name == UNFINISHED_REPAIR_FILE {
            findings.push(Finding::damage(
                path,
                "a repair has added batches, and has not finished",
                Remedy::FinishRepair,
            ));
        } else if name.ends_with(KEPT_SUFFIX) {
            findings.push(note("kept by recovery, a truncation or a repair", Remedy::Kept));
        } else {
            self.files -= 1;
            if state != State::Running {
                findings.push(note("not a file of Kafka's", Remedy::Nothing));
            }
        }
    }
}

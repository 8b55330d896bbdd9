//! What is known about a log before its batches are read: its files, its checkpoints, and the state of its log
//! directory.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use klamm_log_reader::{CompactionState, DirectoryReader, PartitionFiles, SegmentFile, Situation, State};
use klamm_storage::disk::Disk;
use klamm_storage::log_files::{Suffix, file_name, swap_name};
use klamm_types::{LeaderEpoch, METADATA_TOPIC, Offset, TopicPartition};

use crate::finding::Severity;

#[derive(Debug)]
pub(super) struct Context {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    pub(super) source: PartitionFiles,
    /// The folder that `dir` is in.
    pub(super) parent: Option<DirectoryReader>,
    pub(super) partition: Option<TopicPartition>,
    pub(super) state: State,
    /// Sorted by base offset.
    pub(super) segments: Vec<SegmentFile>,
    /// The files that are sought under their `.swap` names.
    pub(super) swapped: BTreeSet<(Offset, Suffix)>,
    /// The offsets of the producer snapshots, sorted.
    pub(super) snapshots: Vec<Offset>,
    /// The base offsets of the time range indexes.
    pub(super) time_ranges: BTreeSet<Offset>,
    /// From `leader-epoch-checkpoint`; `None` if that is missing, empty or unusable.
    pub(super) epochs: Option<Vec<(LeaderEpoch, Offset)>>,
    /// The partition's leader epoch in the metadata log, after a clean shutdown. No batch has a higher one.
    pub(super) epoch_max: Option<LeaderEpoch>,
    pub(super) log_start: Offset,
    /// The log's entry in the log start offset checkpoint.
    pub(super) listed_start: Option<Offset>,
    pub(super) recovery_point: Option<Offset>,
    pub(super) high_watermark: Option<Offset>,
    /// The topic is or was compacted.
    pub(super) is_compacted: bool,
    pub(super) compaction: CompactionState,
    /// The log's other files and checkpoints are available for comparison.
    pub(super) is_whole: bool,
    /// A Kafka that used ZooKeeper may have written it.
    pub(super) may_be_old: bool,
}

impl Context {
    pub(super) fn situation(&self) -> Situation {
        self.compaction.situation
    }

    pub(super) fn path(&self, base: Offset, suffix: Suffix) -> PathBuf {
        let is_swapped = self.swapped.contains(&(base, suffix));
        self.dir.join(if is_swapped { swap_name(base, suffix) } else { file_name(base, suffix) })
    }

    pub(super) fn is_metadata_log(&self) -> bool {
        self.partition.as_ref().is_some_and(|partition| partition.topic.as_str() == METADATA_TOPIC)
    }

    pub(super) fn next_base(&self, slot: usize) -> Option<Offset> {
        self.segments.get(slot + 1).map(|segment| segment.base)
    }

    /// Whether startup skips recovery of the segment: it ends before the recovery point, or the shutdown was clean. The indexes of
    /// one that ends there are rebuilt in place, so a kill can leave them incomplete.
    pub(super) fn is_flushed(&self, slot: usize) -> bool {
        let flushed = self.recovery_point.unwrap_or(Offset::ZERO);
        self.state == State::Clean || self.next_base(slot).is_some_and(|next| next < flushed)
    }

    /// The severity of a wrong index entry. Recovery rebuilds the indexes of the segments that it scans, but a copy is
    /// never recovered.
    pub(super) fn severity_of_index(&self, slot: usize) -> Severity {
        if self.is_flushed(slot) || self.state == State::Copy { Severity::Damage } else { Severity::Note }
    }

    pub(super) fn severity_of_unfinished_index(&self, slot: usize) -> Severity {
        if self.is_flushed(slot) { Severity::Damage } else { Severity::Note }
    }

    /// The severity of a malformed small file in the partition's directory.
    pub(super) fn severity_of_files(&self) -> Severity {
        match self.state {
            State::Clean | State::Copy => Severity::Damage,
            State::Unclean | State::Running => Severity::Note,
        }
    }

    /// The severity of bytes after the last complete batch.
    pub(super) fn severity_of_tail(&self) -> Severity {
        if self.state == State::Clean { Severity::Damage } else { Severity::Note }
    }

    /// The checkpoint's epoch for the offsets `base` to `last`, ignoring those before the log start offset; `None` if
    /// it has none or several.
    pub(super) fn listed_epoch(&self, base: Offset, last: Offset) -> Option<LeaderEpoch> {
        let entries = self.epochs.as_deref()?;
        let after =
            entries.partition_point(|(_, start)| *start <= base.max(self.log_start).min(last.max(base)));
        let (epoch, _) = after.checked_sub(1).map(|slot| entries[slot])?;
        entries.get(after).is_none_or(|(_, start)| *start > last).then_some(epoch)
    }
}

//! What the log directory and the metadata log say about a log that is to get batches from a copy.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_log_reader::{CompactionState, LogReader, SegmentFile, State};
use klamm_storage::backup::Marker;
use klamm_storage::disk::{Disk, read_small};
use klamm_storage::kept::KEPT_SUFFIX;
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::{DirKind, MIRROR_FILE, MirrorCheckpoint, StorageError};
use klamm_types::{Collect as _, LeaderEpoch, METADATA_TOPIC, Offset, TopicPartition, Uuid};

use super::LogCopy;
use super::parts::Parts;
use crate::info::{DirectoryInfo, KnownMetadata, compaction_state, situation_of};
use crate::losses::Losses;
use crate::outcome::LogOutcome;

#[derive(Debug, Clone)]
pub struct RepairTarget {
    pub(super) disk: Arc<dyn Disk>,
    pub dir: PathBuf,
    pub partition: TopicPartition,
    pub topic_id: Option<Uuid>,
    /// The records below it were deleted on purpose. `None` if the files that showed it are lost.
    pub start: Option<Offset>,
    /// The log is known to have reached this offset.
    pub end: Offset,
    /// A crash may have taken records after `end`.
    pub may_continue: bool,
    /// A broker may have begun its last leader epoch at `end`, after the later records were lost.
    pub(super) was_restarted: bool,
    /// Set for an only replica: the cluster whose backups prove where it ended.
    cluster_id: Option<String>,
    /// How many partitions its topic has in the metadata log.
    pub topic_partitions: Option<usize>,
    /// It has lost records, or has empty batches in their place.
    pub has_holes: bool,
    pub high_watermark: Option<Offset>,
    /// The partition's leader epoch in the metadata log.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Other replicas can supply what it lacks.
    pub is_replicated: bool,
    pub(super) segments: Vec<SegmentFile>,
    pub(super) losses: Losses,
    pub(super) compaction: CompactionState,
}

impl RepairTarget {
    /// For a partition without a folder, or without segments. `None` for a log that no repair may recover.
    pub fn of_missing(
        disk: &Arc<dyn Disk>,
        partition: &TopicPartition,
        info: &DirectoryInfo,
        known: Option<&KnownMetadata>,
    ) -> Option<Self> {
        let topic = known.and_then(|known| known.topic(partition));
        let has_own_tier = known.is_some_and(|known| known.tier_url.is_some());
        let has_other_tier = topic.is_some_and(|topic| topic.is_tiered) && !has_own_tier;
        if partition.topic.as_str() == METADATA_TOPIC || has_other_tier {
            return None;
        }
        let dir = info.path().join(partition.to_string());
        let recovery_point = info.recovery_point(partition);
        let high_watermark = info.high_watermarks.as_ref().and_then(|marks| marks.get(partition).copied());
        let is_end_certain = info.state() == State::Clean && recovery_point.is_some();
        // The lists of a backup describe only the batches that its runs have copied.
        let is_backup = Marker::is_unopened_in(&**disk, info.path());
        let registered = known.and_then(|known| known.partition(partition));
        let situation = situation_of(partition, DirKind::Current, known);
        Some(Self {
            disk: Arc::clone(disk),
            topic_id: topic.map(|topic| topic.id).or_else(|| stored_topic_id(disk, &dir)),
            dir,
            partition: partition.clone(),
            start: info.log_start(partition),
            end: recovery_point.max(high_watermark).unwrap_or_default(),
            may_continue: !is_end_certain && !is_backup,
            was_restarted: false,
            cluster_id: None,
            topic_partitions: topic.map(|topic| topic.partitions.len()),
            has_holes: true,
            high_watermark,
            leader_epoch: registered.map(|registered| registered.leader_epoch),
            is_replicated: situation.is_replicated(),
            segments: Vec::new(),
            losses: Losses::default(),
            compaction: compaction_state(situation, Some(partition), Some(info)),
        })
    }

    /// For a log that has been verified. `None` if a repair must leave it as it is.
    pub fn of(
        disk: &Arc<dyn Disk>,
        log: &LogOutcome,
        info: &DirectoryInfo,
        known: Option<&KnownMetadata>,
    ) -> Option<Self> {
        if log.kind != DirKind::Current || log.losses.needs_operator || (log.is_tiered && !log.has_own_tier) {
            return None;
        }
        let mut target = Self::of_missing(disk, log.partition.as_ref()?, info, known)?;
        if log.segments.is_empty() {
            target.start = target.start.max(log.first_epoch_start);
            return Some(target);
        }
        target.start = Some(log.start_before_losses());
        target.end = log.losses.offsets.iter().map(|lost| lost.end).fold(log.end, Offset::max);
        target.losses = log.losses.clone();
        // Without the metadata log, this is no finding, because the records may be in remote storage.
        if known.is_none() && info.state() == State::Clean {
            target.losses.offsets.splice(..0, log.missing_at_start.clone());
        }
        target.has_holes = !target.losses.offsets.is_empty() || log.counts.fillers > 0;
        // After a crash, a replica fetches the rest of its log from the leader.
        target.may_continue &= !target.is_replicated;
        target.segments.clone_from(&log.segments);
        if log.situation.has_no_other_replica() && !Marker::is_unopened_in(&**disk, info.path()) {
            target.note_restart();
            target.cluster_id = info.meta.as_ref().and_then(|meta| meta.cluster_id.clone());
        }
        Some(target)
    }

    /// Lets a backup of its own cluster continue the log without a sign of loss. Such a backup has only records that the log had.
    #[must_use]
    pub fn with_evidence_of(&self, copy: &LogCopy) -> Self {
        let mut target = self.clone();
        if copy.backup_of.is_some() && copy.backup_of == self.cluster_id && !self.was_copied_after(copy) {
            target.may_continue = true;
            target.was_restarted = true;
        }
        target
    }

    /// Whether a restore or a mirror has written the log since `copy` was made. It may have left out the end on purpose, as
    /// `restore --until` does.
    fn was_copied_after(&self, copy: &LogCopy) -> bool {
        let Ok(stored) = read_small(&*self.disk, &self.dir.join(MIRROR_FILE)) else { return true };
        let Some(bytes) = stored else { return false };
        let promotion =
            str::from_utf8(&bytes).ok().and_then(MirrorCheckpoint::parse).map(|it| it.promotion_epoch);
        let latest = copy.log.leader_epochs().unwrap_or_default().last().map(|(epoch, _)| *epoch);
        promotion.is_none_or(|epoch| epoch == LeaderEpoch::UNKNOWN || latest < Some(epoch))
    }

    /// For the folders that a broker in ZooKeeper mode has lost, which only its checkpoints show. The other `logs` of their
    /// topics have the topic IDs.
    pub fn of_checkpointed(disk: &Arc<dyn Disk>, info: &DirectoryInfo, logs: &[LogOutcome]) -> Vec<Self> {
        if info.state() != State::Clean || info.lacks_metadata(None) {
            return Vec::new();
        }
        let current = logs.iter().filter(|log| log.kind == DirKind::Current);
        let dirs = current.filter_map(|log| Some((log.partition.as_ref()?, &log.dir))).collect_map();
        let target_of = |lost: &TopicPartition| {
            let (_, sibling) = dirs.iter().find(|(partition, _)| partition.topic == lost.topic)?;
            let topic_id = Some(stored_topic_id(disk, sibling)?);
            Some(Self { topic_id, ..Self::of_missing(disk, lost, info, None)? })
        };
        info.partitions().filter(|partition| !dirs.contains_key(partition)).filter_map(target_of).collect()
    }

    /// A broker that starts on a damaged log leaves one that looks whole: it cuts the log and saves the rest, or creates a
    /// lost folder empty.
    fn note_restart(&mut self) {
        let Some(last) = self.segments.last() else { return };
        let is_empty = self.end == Offset::ZERO && last.bytes == 0;
        let rests = [
            format!("{}.{}{KEPT_SUFFIX}", file_name(last.base, Suffix::Log), last.bytes),
            format!("{}{KEPT_SUFFIX}", file_name(self.end, Suffix::Log)),
        ];
        let is_cut = rests.iter().any(|name| matches!(self.disk.stat(&self.dir.join(name)), Ok(Some(_))));
        self.was_restarted = is_empty || is_cut;
        self.may_continue |= self.was_restarted;
        if is_empty {
            self.start = None;
            self.segments.clear();
        }
    }

    /// Its start, or the base offset of a first segment that begins with deleted records.
    pub(super) fn first_offset(&self) -> Offset {
        let start = self.start.unwrap_or_default();
        self.segments.first().map_or(start, |first| first.base.min(start))
    }

    /// Reads what is left of it.
    pub(super) fn parts(&self, from: Offset) -> Result<Parts, StorageError> {
        if self.segments.is_empty() {
            return Parts::new(None, from);
        }
        Parts::new(Some(&self.files().for_salvage()?), from)
    }

    /// Whether a segment that counts as intact may be from another log.
    pub fn may_have_foreign_segment(&self) -> bool {
        self.files().may_have_foreign_segment()
    }

    /// For its small files, which may outlast its segments.
    pub(super) fn files(&self) -> LogReader {
        LogReader::in_dir(Arc::clone(&self.disk), &self.dir)
    }
}

fn stored_topic_id(disk: &Arc<dyn Disk>, dir: &Path) -> Option<Uuid> {
    LogReader::in_dir(Arc::clone(disk), dir).topic_id().ok()?
}

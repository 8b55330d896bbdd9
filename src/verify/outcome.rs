//! The result of verifying one log, and the remedies that follow from all its findings.

use std::ops::Range;
use std::path::PathBuf;

use klamm_log_reader::SegmentFile;
use klamm_storage::advice::Role;
use klamm_storage::{DirKind, Situation};
use klamm_types::{LeaderEpoch, METADATA_TOPIC, Offset, Order as _, TopicPartition};

use crate::finding::{Findings, Remedy, Severity};
use crate::info::{DirectoryInfo, KnownMetadata};
use crate::losses::{Losses, lost_offsets};
use crate::unit::Counts;

/// The result of verifying one log.
#[derive(Debug)]
pub struct LogOutcome {
    pub dir: PathBuf,
    pub partition: Option<TopicPartition>,
    pub kind: DirKind,
    /// The log start offset.
    pub start: Offset,
    /// Records before the first segment may be in remote storage. The checkpoints have their epochs and start offset.
    pub is_tiered: bool,
    /// Those records are in klamm's tier, from which a repair can take what it needs.
    pub has_own_tier: bool,
    pub situation: Situation,
    pub(super) segments: Vec<SegmentFile>,
    /// Set by [`Self::settle_remedies`].
    pub losses: Losses,
    /// The base offset of the first segment.
    pub first_base: Option<Offset>,
    /// The base offset and size of the last segment.
    pub last_segment: Option<(Offset, u64)>,
    /// The offset after the last intact batch.
    pub end: Offset,
    /// The log has lost records if it ends before this offset.
    pub reached_offset: Offset,
    /// Where the next start will cut the log at damage that no checkpoint covers, if records follow.
    pub recovery_cut: Option<Offset>,
    /// The start offset of the first checkpointed epoch.
    pub first_epoch_start: Option<Offset>,
    /// The offsets before the first segment that neither retention nor DeleteRecords has removed.
    pub(super) missing_at_start: Option<Range<Offset>>,
    /// The last checkpointed epoch and its start offset.
    pub latest_epoch: Option<(LeaderEpoch, Offset)>,
    pub counts: Counts,
    /// The number of files checked.
    pub files: u64,
    pub findings: Findings,
}

impl LogOutcome {
    /// Recovery would restart such a log empty.
    pub(super) fn ends_before_its_start(&self) -> bool {
        self.end < self.start
    }

    /// Whether recovery would discard information that exists only in other files: the offsets of a log that it
    /// restarts empty, or the epochs of records in Kafka's remote storage, which it would then delete.
    pub(super) fn is_unrepairable(&self) -> bool {
        self.ends_before_its_start() || (self.is_tiered && (!self.has_own_tier || self.first_base.is_none()))
    }

    /// Where the log started before it lost its first segments.
    pub(super) fn start_before_losses(&self) -> Offset {
        self.missing_at_start.as_ref().map_or(self.start, |lost| lost.start)
    }

    /// What its log directory is to this log.
    pub fn role(&self, info: Option<&DirectoryInfo>, known: Option<&KnownMetadata>) -> Role {
        let Some(partition) = &self.partition else { return Role::Standalone };
        if self.situation.is_stray() || partition.topic.as_str() == METADATA_TOPIC {
            return Role::Standalone;
        }
        let is_replicated = match known {
            None if info.is_some_and(|info| info.lacks_metadata(known)) => return Role::OneOfSeveralDisks,
            None => false,
            Some(known) if known.is_unreadable => known.is_in_cluster(),
            Some(_) => self.situation.assignment().is_replicated(),
        };
        Role::of(is_replicated, self.has_own_tier)
    }

    /// Sets [`Self::losses`] from all `findings` of the log, and makes their remedies say what a repair will do. With
    /// `is_last_replica`, it accepts the losses of a replica too.
    pub fn settle_remedies(&mut self, findings: &mut Findings, role: Role, is_last_replica: bool) {
        let mut losses = Losses { role, ..Losses::default() };
        let may_have_replicas = matches!(role, Role::Replica { .. } | Role::OneOfSeveralDisks);
        let start = self.start_before_losses();
        for finding in findings.list_mut() {
            losses.add(finding);
            let (Some(lost), Severity::Damage) = (lost_offsets(finding), finding.severity) else { continue };
            let (first, last) = (lost.start, lost.end.previous());
            // A snapshot has what a repair removes from the metadata log.
            let is_deleted =
                last < start || self.partition.as_ref().is_some_and(|it| it.topic.as_str() == METADATA_TOPIC);
            if !is_deleted {
                losses.certain.push(first.max(start)..lost.end);
            }
            if may_have_replicas && !is_deleted && !is_last_replica {
                finding.remedy = Remedy::LostByReplica { first, last };
                losses.are_left_to_replicas = true;
            } else if may_have_replicas
                && matches!(finding.remedy, Remedy::Missing { fits_a_segment: true, .. })
            {
                finding.remedy = Remedy::Fill { first, last };
            }
        }
        losses.offsets.order_by_key(|lost| lost.start);
        losses.certain.order_by_key(|lost| lost.start);
        self.losses = losses;
        self.mark_skipped_repairs(findings);
    }

    /// If a repair would skip the whole partition, changes the remedies so that no finding promises one.
    fn mark_skipped_repairs(&self, findings: &mut Findings) {
        let Losses { needs_operator, are_left_to_replicas, .. } = self.losses;
        if !needs_operator && !are_left_to_replicas && !self.is_unrepairable() {
            return;
        }
        for finding in findings.list_mut().iter_mut().filter(|finding| finding.remedy.is_repairable()) {
            // The checkpoints of a replica stay too, because they may be all that shows its loss.
            if are_left_to_replicas || finding.file.parent() == Some(&*self.dir) {
                finding.remedy = Remedy::DirectorySkipped;
            }
        }
    }
}

//! What a log has lost according to all its findings, and whether a repair may accept that.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use klamm_record::BatchHeader;
use klamm_storage::DirKind;
use klamm_storage::advice::Role;
use klamm_storage::log_files::{SWAP_SUFFIX, parse_file_name};
use klamm_types::{LeaderEpoch, METADATA_TOPIC, Offset, Order as _};

use super::finding::{Finding, Findings, Remedy, Severity};
use super::info::{DirectoryInfo, KnownMetadata};
use super::log::LogOutcome;

/// A batch, by the base offset of its segment and its position there.
type BatchPlace = (Offset, u64);

#[derive(Debug, Clone, Default)]
pub struct Losses {
    pub role: Role,
    /// The offsets that are certainly lost, and that no deletion has reached. Sorted.
    pub certain: Vec<Range<Offset>>,
    /// A repair does not accept them, because other replicas may have the records.
    pub are_left_to_replicas: bool,
    /// Also those that a crash or compaction may explain. Sorted.
    pub(super) offsets: Vec<Range<Offset>>,
    /// Something else than a loss keeps a repair from changing the log.
    pub needs_operator: bool,
    /// The right values of the corrupt fields that no CRC covers.
    base_offsets: BTreeMap<BatchPlace, Offset>,
    leader_epochs: BTreeMap<BatchPlace, LeaderEpoch>,
    corrupt_base_offsets: BTreeSet<Offset>,
}

impl Losses {
    pub fn overlap(&self, offsets: &Range<Offset>) -> bool {
        let slot = self.offsets.partition_point(|lost| lost.end <= offsets.start);
        self.offsets.get(slot).is_some_and(|lost| lost.start < offsets.end)
    }

    /// Whether a batch claims this base offset wrongly.
    pub(super) fn is_misplaced(&self, base_offset: Offset) -> bool {
        self.corrupt_base_offsets.contains(&base_offset)
    }

    /// Gives `header` the fields that the repair will write.
    pub(super) fn correct(&self, segment: Offset, position: u64, header: &mut BatchHeader) {
        if let Some(offset) = self.base_offsets.get(&(segment, position)) {
            header.base_offset = *offset;
        }
        if let Some(epoch) = self.leader_epochs.get(&(segment, position)) {
            header.leader_epoch = *epoch;
        }
    }

    fn add(&mut self, finding: &Finding) {
        self.needs_operator |= finding.remedy.blocks_repair();
        self.offsets.extend(lost_offsets(finding));
        match finding.remedy {
            Remedy::SetBaseOffset(offset) => {
                self.base_offsets.extend(place_of(finding).map(|place| (place, offset)));
                self.corrupt_base_offsets.extend(finding.offset);
            }
            Remedy::SetLeaderEpoch(epoch) => {
                self.leader_epochs.extend(place_of(finding).map(|place| (place, epoch)));
            }
            _ => {}
        }
    }
}

fn place_of(finding: &Finding) -> Option<BatchPlace> {
    let (base, _) = parse_file_name(finding.file.file_name()?.to_str()?.trim_end_matches(SWAP_SUFFIX))?;
    Some((base, finding.position?))
}

fn lost_offsets(finding: &Finding) -> Option<Range<Offset>> {
    match finding.remedy {
        Remedy::Missing { first, last, .. } => Some(first..last.next()),
        _ => finding.remedy.lost_offsets(),
    }
}

impl LogOutcome {
    /// What its log directory is to this log.
    pub fn role(&self, info: Option<&DirectoryInfo>, known: Option<&KnownMetadata>) -> Role {
        let Some(partition) = &self.partition else { return Role::Standalone };
        if self.kind == DirKind::Stray || partition.topic.as_str() == METADATA_TOPIC {
            return Role::Standalone;
        }
        let is_replicated = match known {
            None if info.is_some_and(|info| info.lacks_metadata(known)) => return Role::OneOfSeveralDisks,
            None => false,
            Some(known) if known.is_unreadable => known.is_in_cluster(),
            Some(known) => known.partition(partition).is_some_and(|it| it.assigned.len() > 1),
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
            let (first, last) = (lost.start, lost.end + -1);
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

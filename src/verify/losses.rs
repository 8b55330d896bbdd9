//! What a log has lost according to all its findings, and whether a repair may accept that.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use klamm_record::BatchHeader;
use klamm_storage::advice::Role;
use klamm_storage::log_files::{SWAP_SUFFIX, parse_file_name};
use klamm_types::{LeaderEpoch, Offset};

use crate::finding::{Finding, Remedy};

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
    pub(super) base_offsets: BTreeMap<BatchPlace, Offset>,
    pub(super) leader_epochs: BTreeMap<BatchPlace, LeaderEpoch>,
    pub(super) corrupt_base_offsets: BTreeSet<Offset>,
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

    pub(super) fn add(&mut self, finding: &Finding) {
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

pub(super) fn lost_offsets(finding: &Finding) -> Option<Range<Offset>> {
    match finding.remedy {
        Remedy::Missing { first, last, .. } => Some(first..last.next()),
        _ => finding.remedy.lost_offsets(),
    }
}

//! Proves that a copy is the same log, by its topic ID and by every batch that both have.
//!
//! Replicas of one log differ in one way only: the last batches of a former leader were never committed, and its successor
//! has written others at their offsets. Such a copy is used up to there. Any other difference makes it another log.

use std::collections::BTreeMap;
use std::ops::Range;

use klamm_log_reader::is_last_batch_of;
use klamm_record::{Batch, BatchHeader, DecompressionLimits, Record};
use klamm_storage::fillers::stands_for_loss;
use klamm_storage::gaps::shows_compaction;
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::producer_snapshot::SnapshotEntry;
use klamm_storage::{StorageError, epoch_at};
use klamm_types::{LeaderEpoch, Offset};

use super::holes::{Hole, Holes};
use super::parts::{Part, Parts};
use super::{Lack, LogCopy, RepairTarget};

/// The remedies that end a refusal.
const WRONG_COPY: &str = "; name another copy, or only the folders of other partitions";
const FOREIGN_SEGMENT: &str =
    ". If a segment was copied in from another partition, see 'Segments that do not belong' in the manual";

/// How far a copy is the same log.
#[derive(Debug)]
pub(super) struct Agreement {
    /// The end of the last batch that both have.
    pub(super) shared_end: Offset,
    /// The last offsets of the copy, which are not taken.
    unusable: Range<Offset>,
    why_unusable: Lack,
}

impl Agreement {
    pub(super) fn up_to(end: Offset) -> Self {
        Self { shared_end: Offset::ZERO, unusable: end..end, why_unusable: Lack::Absent }
    }

    /// Reads the usable part of the copy. What a running broker has added since the comparison is not in it.
    pub(super) fn parts(&self, copy: &LogCopy, from: Offset) -> Result<Parts, StorageError> {
        Ok(Parts::new(Some(&copy.log), from)?.without(&self.unusable, self.why_unusable.clone()))
    }
}

pub(super) fn compare(
    target: &RepairTarget,
    holes: &Holes,
    copy: &LogCopy,
) -> Result<Agreement, StorageError> {
    let refusal = |why: String, remedy: &str| {
        let (name, dir) = (&copy.name, target.dir.display());
        // An intact log needs no remedy.
        let remedy = if target.has_holes { remedy } else { "" };
        StorageError::Rejected(format!("{name} is not a copy of {dir}: {why}{remedy}"))
    };
    let ids = target.topic_id.zip(copy.topic_id);
    if let Some((own, other)) = ids
        && own != other
    {
        return Err(refusal(format!("its topic ID is {other}, not {own}"), WRONG_COPY));
    }
    let mut comparison = Comparison::new(target, holes);
    let copy_end = copy.log.log_end_offset()?;
    let mut agreement = Agreement::up_to(copy_end);
    if let Some(difference) = comparison.first_difference(copy)? {
        if !difference.is_uncommitted_tail(target) {
            return Err(refusal(difference.why(), &format!("{WRONG_COPY}{FOREIGN_SEGMENT}")));
        }
        agreement.unusable.start = difference.offset;
        agreement.why_unusable = Lack::OtherEpoch;
    }
    if ids.is_none() && comparison.shared_end == Offset::ZERO {
        return Err(refusal("they have neither a topic ID nor a batch in common".to_owned(), WRONG_COPY));
    }
    let committed_end = copy.high_watermark.map_or(copy_end, |mark| mark.max(comparison.confirmed_end));
    if committed_end < agreement.unusable.start {
        // Beyond a difference, the flag that the other reason names would not help.
        if agreement.unusable.is_empty() {
            agreement.why_unusable = Lack::Uncommitted;
        }
        agreement.unusable.start = committed_end;
    }
    agreement.shared_end = comparison.shared_end;
    Ok(agreement)
}

/// The offset from which the copy has other records. The logs are read only if they differ where the shorter one ends,
/// or if a segment may be foreign.
pub(super) fn divergence(target: &RepairTarget, copy: &LogCopy) -> Result<Option<Offset>, StorageError> {
    let last = target.end.min(copy.log.log_end_offset()?).previous();
    if last < target.first_offset() {
        return Ok(None);
    }
    let own = target.parts(last)?.at(last)?;
    let other = Parts::new(Some(&copy.log), last)?.at(last)?;
    let ends_alike = own.batch().zip(other.batch()).is_none_or(|(own, other)| are_versions(&own, &other));
    if ends_alike && !target.may_have_foreign_segment() {
        return Ok(None);
    }
    let holes = Holes::find(target)?;
    let difference = Comparison::new(target, &holes).first_difference(copy)?;
    Ok(difference.map(|it| it.offset))
}

struct Difference {
    offset: Offset,
    own_epoch: Option<LeaderEpoch>,
    other_epoch: LeaderEpoch,
    /// The offset of the producer snapshot that shows it, unless a segment does.
    snapshot: Option<Offset>,
}

impl Difference {
    fn why(&self) -> String {
        let why = format!("it has other records at offset {}", self.offset);
        match self.snapshot {
            Some(offset) => format!("{why} than {} describes", file_name(offset, Suffix::Snapshot)),
            None => why,
        }
    }

    /// Whether the log with the older epoch has missed a change of leader.
    fn is_uncommitted_tail(&self, target: &RepairTarget) -> bool {
        let Some(own_epoch) = self.own_epoch else { return false };
        let may_be_own_tail = target.is_replicated && target.high_watermark <= Some(self.offset);
        self.other_epoch < own_epoch || (own_epoch < self.other_epoch && may_be_own_tail)
    }
}

struct Comparison<'a> {
    target: &'a RepairTarget,
    holes: &'a Holes,
    /// The last producer snapshot that was read: its offset, and its entries by their last offsets.
    snapshot: (Offset, BTreeMap<Offset, SnapshotEntry>),
    shared_end: Offset,
    /// The end of the last batch of the copy that is shared, or has the leader epoch that the log had there.
    confirmed_end: Offset,
}

impl<'a> Comparison<'a> {
    fn new(target: &'a RepairTarget, holes: &'a Holes) -> Self {
        Self {
            target,
            holes,
            snapshot: (Offset::UNKNOWN, BTreeMap::new()),
            shared_end: Offset::ZERO,
            confirmed_end: Offset::ZERO,
        }
    }

    fn first_difference(&mut self, copy: &LogCopy) -> Result<Option<Difference>, StorageError> {
        let mut offset = self.target.first_offset();
        let mut own_parts = self.target.parts(offset)?;
        let mut other_parts = Parts::new(Some(&copy.log), offset)?;
        while offset < self.target.end.max(self.holes.offsets().end) {
            let (own, other) = (own_parts.at(offset)?, other_parts.at(offset)?);
            let difference = match self.holes.at(offset) {
                Some(hole) => self.compare_lost(hole, &other),
                None => self.compare_intact(&own, &other),
            };
            if difference.is_some() {
                return Ok(difference);
            }
            offset = own.offsets.end.min(other.offsets.end);
        }
        Ok(None)
    }

    fn compare_intact(&mut self, own: &Part, other: &Part) -> Option<Difference> {
        if own.intact()?.bytes != other.intact()?.bytes {
            // The cleaner converts old message formats, so those prove no difference.
            let (own, other) = (own.batch()?, other.batch()?);
            if self.target.losses.is_misplaced(own.header.base_offset) {
                return None;
            }
            if !are_versions(&own, &other) {
                return Some(Difference {
                    offset: other.header.base_offset,
                    own_epoch: Some(own.header.leader_epoch),
                    other_epoch: other.header.leader_epoch,
                    snapshot: None,
                });
            }
        }
        self.shared_end = other.offsets.end;
        self.confirmed_end = other.offsets.end;
        None
    }

    /// Compares a batch with what the log still knows about the one that it has lost.
    fn compare_lost(&mut self, hole: &Hole, other: &Part) -> Option<Difference> {
        let scanned = other.intact()?.scanned;
        let header = scanned.header?;
        let listed = epoch_at(&self.holes.epochs, header.last_offset());
        let difference = |own_epoch| Difference {
            offset: header.base_offset,
            own_epoch,
            other_epoch: header.leader_epoch,
            snapshot: None,
        };
        if let Some(damaged) = hole.header.filter(|damaged| is_other_batch(damaged, &header)) {
            return Some(difference(Some(damaged.leader_epoch)));
        }
        // A broker writes a producer snapshot at the end of each segment.
        let end = hole.offsets.end.min(self.target.end);
        if self.snapshot.0 != end {
            self.snapshot = (end, self.target.files().snapshot_at(end));
        }
        let mut entries = self.snapshot.1.range(other.offsets.clone());
        if entries.any(|(_, entry)| !is_last_batch_of(entry, &scanned)) {
            return Some(Difference { snapshot: Some(end), ..difference(listed) });
        }
        if [listed, hole.epoch_after, self.target.leader_epoch].contains(&Some(header.leader_epoch)) {
            self.confirmed_end = other.offsets.end;
        }
        None
    }
}

/// Damage that has changed both the CRC and the timestamp would have changed the count of offsets between them too.
fn is_other_batch(damaged: &BatchHeader, other: &BatchHeader) -> bool {
    damaged.base_offset == other.base_offset
        && !stands_for_loss(damaged)
        && !is_rewritten(damaged)
        && !is_rewritten(other)
        && damaged.crc != other.crc
        && damaged.max_timestamp_ms != other.max_timestamp_ms
}

fn is_rewritten(header: &BatchHeader) -> bool {
    !header.is_full() || shows_compaction(header)
}

/// Whether both were the same batch, before compaction or an erasure removed records from them.
fn are_versions(one: &Batch, other: &Batch) -> bool {
    let identity =
        |it: &BatchHeader| (it.base_offset, it.last_offset_delta, it.producer_id, it.base_sequence);
    if identity(&one.header) != identity(&other.header) {
        return false;
    }
    if !is_rewritten(&one.header) && !is_rewritten(&other.header) {
        return one.header.crc == other.header.crc;
    }
    let (Some(own), Some(others)) = (records_of(one), records_of(other)) else { return false };
    own.iter().all(|record| match others.binary_search_by_key(&record.offset, |it| it.offset) {
        Ok(slot) => others[slot].key == record.key && others[slot].value == record.value,
        Err(_) => true,
    })
}

fn records_of(batch: &Batch) -> Option<Vec<Record>> {
    batch.records(&DecompressionLimits::default()).ok()?.collect::<Result<_, _>>().ok()
}

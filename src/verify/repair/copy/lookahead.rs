//! Reads both logs beyond the holes, for the markers and tombstones on which the copy's batches depend.
//!
//! The cleaner and an earlier repair remove these without leaving damage behind, so nothing would notice afterwards that:
//!
//! - a transaction is back without its marker, and is decided by its producer's next one;
//! - the marker of an earlier repair is gone, and the real one is not back;
//! - a value is back without its tombstone. One that is still there does not help: the cleaner applies it only once.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher as _, RandomState};
use std::ops::Range;

use klamm_record::{Batch, BatchError, BatchHeader, DecompressionLimits};
use klamm_storage::StorageError;
use klamm_storage::gaps::lacks_records;
use klamm_types::{Offset, ProducerId};

use super::holes::Hole;
use super::parts::{Content, Part};
use super::{MatchedCopy, OPEN_END};

/// Bounds the table of deleted keys to about 100 MB, like the cleaner's. Further tombstones count as unknown ones.
const DELETED_KEYS_MAX: usize = 3_500_000;

type KeyHash = [u64; 2];

/// Why the log will not have the marker of a transaction.
#[derive(Debug, Clone, Copy)]
pub(super) enum MissingMarker {
    /// The cleaner has removed it, and so all the transaction's records before.
    Compacted,
    /// It may have been where the copy has nothing, and an earlier repair or the cleaner has left no sign of it.
    MayBeLost,
}

#[derive(Debug, Default)]
pub(super) struct Lookahead {
    /// Below this offset, the cleaner may have applied a tombstone that neither log has.
    pub(super) unproven_end: Offset,
    /// The first offsets of the holes that keep the markers of an earlier repair.
    pub(super) left_holes: BTreeSet<Offset>,
    /// By producer and first offset, with the offset at which the marker is missing.
    missing_markers: BTreeMap<(ProducerId, Offset), (Offset, MissingMarker)>,
    /// The last committed tombstone of each key in the compacted part.
    deleted_keys: HashMap<KeyHash, Offset>,
    hashers: [RandomState; 2],
}

impl Lookahead {
    pub(super) fn read(matched: &MatchedCopy) -> Result<Self, StorageError> {
        let holes = &matched.holes;
        let is_needed = |hole: &Hole| hole.is_repaired || hole.offsets.start < holes.compacted_end;
        if !holes.list.iter().any(is_needed) {
            return Ok(Self::default());
        }
        let mut left_holes = BTreeSet::new();
        // A hole that is left may have had the marker for a batch in another.
        loop {
            let left_before = left_holes.len();
            let found = Search::new(matched, left_holes).run()?;
            if found.left_holes.len() == left_before {
                return Ok(found);
            }
            left_holes = found.left_holes;
        }
    }

    pub(super) fn missing_marker(&self, header: &BatchHeader) -> Option<MissingMarker> {
        let producer = header.producer_id;
        let mut earlier =
            self.missing_markers.range((producer, Offset::ZERO)..=(producer, header.base_offset));
        let (_, (end, why)) = earlier.next_back()?;
        (header.base_offset < *end).then_some(*why)
    }

    /// The offsets of the records in `batch` that the cleaner has removed for a tombstone.
    pub(super) fn deleted_records(&self, batch: &Batch) -> Result<Vec<Offset>, BatchError> {
        let mut deleted = Vec::new();
        if self.deleted_keys.is_empty() || batch.header.is_control() {
            return Ok(deleted);
        }
        for record in batch.records(&DecompressionLimits::default())? {
            let record = record?;
            let tombstone = record.key.and_then(|key| self.deleted_keys.get(&self.hash(&key)));
            if tombstone.is_some_and(|tombstone| record.offset < *tombstone) {
                deleted.push(record.offset);
            }
        }
        Ok(deleted)
    }

    fn hash(&self, key: &[u8]) -> KeyHash {
        self.hashers.each_ref().map(|hasher| hasher.hash_one(key))
    }

    fn add_tombstone(&mut self, key: KeyHash, offset: Offset) {
        if self.deleted_keys.len() < DELETED_KEYS_MAX {
            let last = self.deleted_keys.entry(key).or_default();
            *last = offset.max(*last);
        } else {
            self.doubt_before(offset);
        }
    }

    fn doubt_before(&mut self, offset: Offset) {
        self.unproven_end = self.unproven_end.max(offset);
    }
}

/// What waits for a producer's next marker.
#[derive(Debug, Default)]
struct OpenTransaction {
    /// Its first batch that goes into a hole.
    first_taken: Option<Offset>,
    /// The first offsets of the holes in which an earlier repair has ended it.
    ended_in: Vec<Offset>,
    /// Those of the log's own batches, whose marker the cleaner keeps.
    own_tombstones: Vec<(KeyHash, Offset)>,
    copied_tombstones: Vec<(KeyHash, Offset)>,
}

struct Search<'a> {
    matched: &'a MatchedCopy,
    found: Lookahead,
    open: HashMap<ProducerId, OpenTransaction>,
}

impl<'a> Search<'a> {
    fn new(matched: &'a MatchedCopy, left_holes: BTreeSet<Offset>) -> Self {
        Self { matched, found: Lookahead { left_holes, ..Lookahead::default() }, open: HashMap::new() }
    }

    fn run(mut self) -> Result<Lookahead, StorageError> {
        let MatchedCopy { target, holes, copy, agreement } = self.matched;
        let mut offset = holes.offsets().start;
        let mut own_parts = target.parts(offset)?;
        let mut other_parts = agreement.parts(copy, offset)?;
        let needed_end = holes.offsets().end.max(holes.compacted_end);
        while offset < needed_end || (offset < OPEN_END && !self.open.is_empty()) {
            let (own, other) = (own_parts.at(offset)?, other_parts.at(offset)?);
            let border = match holes.at_or_after(offset) {
                Some(hole) if offset < hole.offsets.start => hole.offsets.start,
                Some(hole) => hole.offsets.end,
                None => OPEN_END,
            };
            let end = border.min(own.offsets.end).min(other.offsets.end);
            let added = match holes.at(offset) {
                Some(hole) => self.add_lost(hole, &(offset..end), &other),
                None => self.add_kept(&(offset..end), &own, &other),
            };
            added.map_err(|error| {
                StorageError::corrupt(copy.log.dir(), format!("offset {offset}: {error}"))
            })?;
            offset = end;
        }
        if target.is_replicated {
            let is_unproven =
                |hole: &&Hole| !hole.markers.is_empty() && hole.offsets.start < self.found.unproven_end;
            self.found
                .left_holes
                .extend(holes.list.iter().filter(is_unproven).map(|hole| hole.offsets.start));
        }
        Ok(self.found)
    }

    /// Adds `offsets` of a hole, where the copy has `other`.
    fn add_lost(&mut self, hole: &Hole, offsets: &Range<Offset>, other: &Part) -> Result<(), BatchError> {
        if offsets.start == hole.offsets.start {
            for producer in &hole.markers {
                self.open.entry(*producer).or_default().ended_in.push(offsets.start);
            }
        }
        let is_left = self.found.left_holes.contains(&hole.offsets.start);
        let is_usable = self.matched.objection(hole, other).is_none();
        if is_left || !is_usable {
            // A tombstone counts although it is not taken, unless it depends on a marker.
            if is_usable && let Some(batch) = other.batch().filter(|it| !it.header.is_transactional()) {
                self.add_tombstones(&batch, false)?;
            }
            self.leave_markers();
            self.add_unknown(offsets);
            for (_, offset) in self.open.values_mut().flat_map(|open| open.own_tombstones.drain(..)) {
                self.found.doubt_before(offset);
            }
            // Damage that stays visible is followed by the repair of its transactions, unless the cleaner has left no evidence.
            if hole.is_repaired || offsets.start < self.matched.holes.compacted_end {
                self.withhold_transactions(offsets.start);
            }
            return Ok(());
        }
        let Some(batch) = other.batch() else {
            if other.intact().is_some() {
                // The keys of old message formats are not examined.
                self.add_unknown(offsets);
            }
            return Ok(());
        };
        if is_marker(&batch) {
            self.end_transaction(&batch);
        } else if batch.header.is_transactional() && !batch.header.is_control() {
            let open = self.open.entry(batch.header.producer_id).or_default();
            open.first_taken.get_or_insert(batch.header.base_offset);
        }
        self.add_tombstones(&batch, false)
    }

    /// Adds `offsets` outside the holes, where the log has a batch or the cleaner's gap.
    fn add_kept(&mut self, offsets: &Range<Offset>, own: &Part, other: &Part) -> Result<(), BatchError> {
        let is_in_copy = other.batch().is_some() || matches!(other.content, Content::Compacted);
        let (own, other) = (own.batch(), other.batch());
        if !is_in_copy {
            self.leave_markers();
            if own.as_ref().is_none_or(|own| lacks_records(&own.header, own.header.base_offset)) {
                self.add_unknown(offsets);
            }
            // The cleaner may have removed or emptied the marker of a transaction that is still open in the copy.
            let may_have_had_marker =
                own.as_ref().is_none_or(|own| own.header.is_control() && !is_marker(own));
            if may_have_had_marker && offsets.start < self.matched.holes.compacted_end {
                self.withhold_transactions(offsets.start);
            }
        }
        if let Some(marker) = own.as_ref().filter(|batch| is_marker(batch)) {
            self.end_transaction(marker);
        } else if let Some(marker) = other.as_ref().filter(|batch| is_marker(batch)) {
            let ended = self.end_transaction(marker);
            self.found.left_holes.extend(ended.ended_in);
            // Outside the compacted part, the log has the marker with a corrupt base offset, or ends before it.
            if offsets.start < self.matched.holes.compacted_end
                && let Some(first) = ended.first_taken
            {
                let key = (marker.header.producer_id, first);
                self.found.missing_markers.insert(key, (offsets.start, MissingMarker::Compacted));
            }
        }
        own.iter().try_for_each(|batch| self.add_tombstones(batch, true))?;
        other.iter().try_for_each(|batch| self.add_tombstones(batch, false))
    }

    fn add_tombstones(&mut self, batch: &Batch, is_own: bool) -> Result<(), BatchError> {
        if batch.header.is_control() || batch.header.base_offset >= self.matched.holes.compacted_end {
            return Ok(());
        }
        for record in batch.records(&DecompressionLimits::default())? {
            let record = record?;
            let (Some(key), None) = (&record.key, &record.value) else { continue };
            let key = self.found.hash(key);
            if batch.header.is_transactional() {
                let open = self.open.entry(batch.header.producer_id).or_default();
                let tombstones = if is_own { &mut open.own_tombstones } else { &mut open.copied_tombstones };
                tombstones.push((key, record.offset));
            } else {
                self.found.add_tombstone(key, record.offset);
            }
        }
        Ok(())
    }

    fn end_transaction(&mut self, marker: &Batch) -> OpenTransaction {
        let ended = self.open.remove(&marker.header.producer_id).unwrap_or_default();
        if !marker.as_ref().is_abort_marker() {
            for (key, offset) in ended.own_tombstones.iter().chain(&ended.copied_tombstones) {
                self.found.add_tombstone(*key, *offset);
            }
        }
        ended
    }

    /// Adds offsets whose records neither log shows. They may have been tombstones, or the markers of tombstones.
    fn add_unknown(&mut self, offsets: &Range<Offset>) {
        let compacted_end = self.matched.holes.compacted_end;
        if offsets.start < compacted_end {
            self.found.doubt_before(offsets.end.min(compacted_end));
        }
        for (_, offset) in self.open.values_mut().flat_map(|open| open.copied_tombstones.drain(..)) {
            self.found.doubt_before(offset);
        }
    }

    /// The marker of an earlier repair goes only if the copy has everything from there to the real marker.
    fn leave_markers(&mut self) {
        self.found.left_holes.extend(self.open.values_mut().flat_map(|open| open.ended_in.drain(..)));
    }

    fn withhold_transactions(&mut self, end: Offset) {
        for (producer, open) in &mut self.open {
            if let Some(first) = open.first_taken.take() {
                self.found.missing_markers.insert((*producer, first), (end, MissingMarker::MayBeLost));
            }
        }
        self.open.retain(|_, open| !open.own_tombstones.is_empty());
    }
}

/// The cleaner empties a marker before it removes the batch.
fn is_marker(batch: &Batch) -> bool {
    batch.header.is_control() && batch.header.record_count > 0
}

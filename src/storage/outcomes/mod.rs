//! Determines the outcomes of a log's transactions from its segments, which may be damaged. Readers, recovery, the
//! broker's fetch and `verify --repair` all use it.
//!
//! It relies on the markers in the log, because copied segments often lack their transaction indexes. If damage may
//! have destroyed a marker, the producer's next marker may belong to a later transaction and proves nothing. The
//! outcome is then unknown unless other evidence decides it (`evidence`).

mod evidence;
mod restore;
mod segments;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;

use klamm_record::{BatchHeader, NO_TIMESTAMP};
use klamm_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
pub(crate) use restore::restore_marker;
pub use segments::{BatchLocation, batches_of};

use crate::fillers::MarkerBatch;
use crate::transaction_index::AbortedTransaction;

/// The end of a loss after which nothing has been read yet.
const OPEN_END: Offset = Offset(i64::MAX);

/// What became of a transactional batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionOutcome {
    Committed,
    Aborted,
    /// No marker follows.
    Open,
    /// Its marker may have been lost.
    Unknown,
}

/// A transaction whose marker is, or may be, among lost offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InterruptedTransaction {
    pub producer_id: ProducerId,
    pub epoch: ProducerEpoch,
    /// From its first intact batch to the end of its last one before the loss.
    pub offsets: Range<Offset>,
    /// The producer's next intact batch. A marker for the transaction must precede it.
    pub next_batch: Option<Offset>,
    /// The offset of the lost marker, if it is known.
    pub marker: Option<Offset>,
    /// The marker is certainly among the lost offsets.
    pub has_ended: bool,
    /// Never `Open`.
    pub outcome: TransactionOutcome,
}

impl InterruptedTransaction {
    /// Whether the `lost` offsets lie between its last intact batch and its producer's next one, and so may have its marker.
    pub fn is_open_at(&self, lost: &Range<Offset>) -> bool {
        self.offsets.end <= lost.start && self.next_batch.is_none_or(|next| next >= lost.end)
    }

    /// Names the records of a transaction whose outcome is unknown.
    pub fn describe_unknown(&self) -> String {
        let first = self.offsets.start;
        let last = self.offsets.end.previous();
        let offsets =
            if first == last { format!("offset {first}") } else { format!("offsets {first} to {last}") };
        format!(
            "nothing shows whether the transaction of producer {} at {offsets} was committed, because its marker \
            may be lost",
            self.producer_id
        )
    }
}

/// Offsets without an intact batch.
#[derive(Debug, Clone)]
struct Loss {
    offsets: Range<Offset>,
    kind: LossKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LossKind {
    /// Any of the offsets may have been a marker.
    Unknown,
    /// What remains of the bytes shows what they were.
    Identified,
    /// The offsets before a segment's base offset, which compaction may have removed.
    BeforeSegment,
    /// The offsets between a segment's base offset and its first batch. A follower leaves those too.
    BeforeFirstBatch,
    /// Bytes at the end of the log, which a writer may still complete.
    UnfinishedWrite,
}

/// Consecutive batches of one transaction, without a loss between them.
#[derive(Debug, Clone)]
struct Part {
    offsets: Range<Offset>,
    epoch: ProducerEpoch,
    last_sequence: i32,
    /// The producer's first batch after the loss that ended this part.
    next: Option<NextBatch>,
    outcome: TransactionOutcome,
}

#[derive(Debug, Clone, Copy)]
struct NextBatch {
    offset: Offset,
    epoch: ProducerEpoch,
    kind: NextKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NextKind {
    Records { base_sequence: i32 },
    Marker,
    RestoredMarker,
}

#[derive(Debug, Default)]
struct ProducerHistory {
    /// Marker offsets in log order; true for an abort.
    markers: Vec<(Offset, bool)>,
    /// The parts that a loss follows, in log order.
    parts: Vec<Part>,
    /// From the transaction indexes.
    aborted: Vec<AbortedTransaction>,
    /// A commit marker has raised the epoch, as every marker of transaction version 2 does.
    has_bumped_epoch: bool,
    /// A marker has left the epoch unchanged.
    has_kept_epoch: bool,
}

#[derive(Debug, Default)]
pub struct TransactionOutcomes {
    producers: HashMap<ProducerId, ProducerHistory>,
    /// The batches of each producer since its last marker, and since the last loss.
    open: HashMap<ProducerId, Part>,
    /// The number of parts whose producer has no later batch yet.
    waiting: usize,
    /// Only those that follow a part, in log order.
    losses: Vec<Loss>,
    /// Where a corrupt base offset may have moved a marker.
    misplaced: BTreeSet<Offset>,
    /// The open transactions of each producer snapshot, with their first offsets. Read once a part needs them.
    snapshots: Option<BTreeMap<Offset, HashMap<ProducerId, Offset>>>,
    /// Damaged markers that their checksums restore. Readers leave this `None`, and use only intact batches.
    restored: Option<BTreeMap<Offset, MarkerBatch>>,
    interrupted: Vec<InterruptedTransaction>,
    epochs: Vec<(LeaderEpoch, Offset)>,
    /// The offset after the last intact batch.
    end: Option<Offset>,
    /// Every offset below this one is accounted for.
    next: Option<Offset>,
}

impl TransactionOutcomes {
    /// Call after the last segment. `is_lost` tells a loss from compaction, for each gap between segments at which a
    /// transaction is open.
    pub fn finish(&mut self, mut is_lost: impl FnMut(&Range<Offset>) -> bool) {
        let is_gap = |loss: &Loss| matches!(loss.kind, LossKind::BeforeSegment | LossKind::BeforeFirstBatch);
        self.losses.retain(|loss| !is_gap(loss) || is_lost(&loss.offsets));
        self.decide();
    }

    /// The offset after the last intact batch.
    pub fn end(&self) -> Option<Offset> {
        self.end
    }

    pub fn of(&self, header: &BatchHeader) -> TransactionOutcome {
        self.at(header.producer_id, header.base_offset)
    }

    /// The outcome of the producer's batch that contains `offset`.
    pub fn at(&self, producer_id: ProducerId, offset: Offset) -> TransactionOutcome {
        let history = self.producers.get(&producer_id);
        history.map_or(TransactionOutcome::Open, |history| history.outcome_at(offset, &self.misplaced))
    }

    /// Frees what concerns only the batches below `offset`.
    pub fn forget_before(&mut self, offset: Offset) {
        self.producers.retain(|_, history| {
            history.markers.drain(..history.markers.partition_point(|(marker, _)| *marker < offset));
            history.aborted.retain(|entry| entry.last_offset >= offset);
            history.parts.retain(|part| part.offsets.end > offset || part.next.is_none());
            !(history.markers.is_empty() && history.aborted.is_empty() && history.parts.is_empty())
        });
    }

    /// The transactions that need a new marker, ordered by their first offsets.
    pub fn interrupted(&self) -> &[InterruptedTransaction] {
        &self.interrupted
    }

    /// The damaged markers whose original bytes are known.
    pub fn restored_markers(&self) -> BTreeMap<Offset, MarkerBatch> {
        self.restored.clone().unwrap_or_default()
    }

    /// The leader epochs of the intact batches.
    pub fn leader_epochs(&self) -> &[(LeaderEpoch, Offset)] {
        &self.epochs
    }

    fn add_records(&mut self, header: &BatchHeader) {
        let offsets = header.base_offset..header.next_offset();
        let epoch = header.producer_epoch;
        let last_sequence = header.last_sequence();
        if let Some(part) = self.open.get_mut(&header.producer_id) {
            part.offsets.end = offsets.end;
            part.epoch = epoch;
            part.last_sequence = last_sequence;
            return;
        }
        self.resume(header, NextKind::Records { base_sequence: header.base_sequence });
        let part = Part { offsets, epoch, last_sequence, next: None, outcome: TransactionOutcome::Unknown };
        self.open.insert(header.producer_id, part);
    }

    fn add_marker(&mut self, header: &BatchHeader, is_abort: bool, kind: NextKind) {
        self.resume(header, kind);
        let history = self.producers.entry(header.producer_id).or_default();
        history.markers.push((header.base_offset, is_abort));
        // The markers of a repair have no timestamp, and say nothing about the producer.
        let ended = self.open.remove(&header.producer_id).filter(|_| header.max_timestamp_ms != NO_TIMESTAMP);
        if let Some(part) = ended {
            history.has_kept_epoch |= header.producer_epoch == part.epoch;
            history.has_bumped_epoch |= !is_abort && header.producer_epoch > part.epoch;
        }
    }

    /// Links the batch to its producer's part before the last loss.
    fn resume(&mut self, header: &BatchHeader, kind: NextKind) {
        let history = self.producers.entry(header.producer_id).or_default();
        if let Some(part) = history.parts.last_mut().filter(|part| part.next.is_none()) {
            part.next = Some(NextBatch { offset: header.base_offset, epoch: header.producer_epoch, kind });
            self.waiting -= 1;
        }
    }

    fn add_loss(&mut self, offsets: Range<Offset>, kind: LossKind) {
        if offsets.end != OPEN_END {
            self.next = Some(offsets.end);
        }
        self.waiting += self.open.len();
        for (producer_id, part) in self.open.drain() {
            self.producers.entry(producer_id).or_default().parts.push(part);
        }
        if self.waiting > 0 {
            self.losses.push(Loss { offsets, kind });
        }
    }

    /// Continues at `offset`. This ends a loss that had no end yet; otherwise skipped offsets are a loss of `kind`.
    fn skip_to(&mut self, offset: Offset, kind: LossKind) {
        if let Some(loss) = self.losses.last_mut().filter(|loss| loss.offsets.end == OPEN_END) {
            *loss = Loss { offsets: loss.offsets.start..offset, kind: LossKind::Unknown };
        } else if let Some(next) = self.next.filter(|next| *next < offset) {
            self.add_loss(next..offset, kind);
        }
        self.next = Some(offset);
    }
}

impl ProducerHistory {
    fn outcome_at(&self, offset: Offset, misplaced: &BTreeSet<Offset>) -> TransactionOutcome {
        let marker = self.next_marker(offset);
        let end = marker.map_or(OPEN_END, |(offset, _)| offset);
        let is_misplaced = misplaced.range(offset.next().min(end)..).next().is_some_and(|at| *at <= end);
        let slot = self.parts.partition_point(|part| part.offsets.end <= offset);
        let part = self.parts.get(slot).filter(|part| part.offsets.contains(&offset));
        let by_log = match (part, marker) {
            _ if is_misplaced => TransactionOutcome::Unknown,
            // The marker of an open part may have been added since.
            (Some(part), _) if part.outcome != TransactionOutcome::Open => part.outcome,
            (_, Some((_, is_abort))) => outcome_of_marker(is_abort),
            (_, None) => TransactionOutcome::Open,
        };
        let is_decided = matches!(by_log, TransactionOutcome::Committed | TransactionOutcome::Aborted);
        if !is_decided && self.indexed_abort(offset).is_some() { TransactionOutcome::Aborted } else { by_log }
    }

    fn next_marker(&self, offset: Offset) -> Option<(Offset, bool)> {
        self.markers.get(self.markers.partition_point(|(marker, _)| *marker < offset)).copied()
    }

    /// The offset of the marker that aborted the batch at `offset`, according to the transaction indexes. They have no
    /// checksums, so an entry that the log contradicts is ignored.
    fn indexed_abort(&self, offset: Offset) -> Option<Offset> {
        let entry = self.aborted.get(self.aborted.partition_point(|entry| entry.last_offset <= offset))?;
        let fits = self.next_marker(offset).is_none_or(|(marker, is_abort)| {
            marker > entry.last_offset || (marker == entry.last_offset && is_abort)
        });
        (entry.first_offset <= offset && fits).then_some(entry.last_offset)
    }
}

fn outcome_of_marker(is_abort: bool) -> TransactionOutcome {
    if is_abort { TransactionOutcome::Aborted } else { TransactionOutcome::Committed }
}

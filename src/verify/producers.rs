//! Checks producer sequence numbers, epochs and transactions across a whole log.
//!
//! Units are read concurrently, so each one records a compact summary of its batches ([`ProducerEvents`]). The
//! summaries are then replayed in order ([`Producers`]). Consecutive batches form one run, so a summary grows with
//! producers and transactions, not with batches.

use std::collections::{BTreeMap, HashMap};

use klamm_record::{
    BatchRef, ControlKey, ControlType, DecompressionLimits, EndMarker, NO_SEQUENCE, NO_TIMESTAMP, Scratch,
    advance_sequence,
};
use klamm_storage::PROMOTION_EPOCH_STEP;
use klamm_storage::producer_snapshot::SnapshotEntry;
use klamm_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

/// The most producers tracked per log. Beyond that, the oldest are dropped and no longer checked.
const PRODUCERS_MAX: usize = 200_000;
/// After this idle time the broker may have expired a producer, and then accepts any sequence number. It is half the
/// default `producer.id.expiration.ms`.
const SILENCE_MS_MAX: i64 = 12 * 3_600_000;

/// Batches of one producer epoch with consecutive sequence numbers.
#[derive(Debug, Clone, Copy)]
pub(super) struct Run {
    producer_id: ProducerId,
    epoch: ProducerEpoch,
    position: u64,
    first_offset: Offset,
    first_sequence: i32,
    last_sequence: i32,
    last_offset: Offset,
    first_timestamp_ms: i64,
    last_timestamp_ms: i64,
}

/// A transaction marker.
#[derive(Debug, Clone, Copy)]
pub(super) struct End {
    pub(super) producer_id: ProducerId,
    epoch: ProducerEpoch,
    pub(super) position: u64,
    pub(super) offset: Offset,
    is_abort: bool,
    timestamp_ms: i64,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Event {
    Run(Run),
    /// The first batch of a transaction within a unit.
    Open {
        producer_id: ProducerId,
        offset: Offset,
        has_records: bool,
    },
    End(End),
    /// All earlier events precede this producer snapshot.
    Snapshot(Offset),
    /// The first batch of a producer in this leader epoch within a unit.
    Epoch(LeaderEpoch, Offset),
}

#[derive(Debug, Default)]
pub(super) struct ProducerEvents {
    events: Vec<Event>,
    producers: HashMap<ProducerId, ProducerCursor>,
    last: Option<(ProducerId, usize)>,
    leader_epoch: Option<LeaderEpoch>,
}

#[derive(Debug, Default, Clone, Copy)]
struct ProducerCursor {
    run: Option<usize>,
    is_open: bool,
}

impl ProducerEvents {
    /// Adds an intact batch.
    #[inline]
    pub(super) fn batch(&mut self, position: u64, batch: &BatchRef<'_>, scratch: &mut Scratch) {
        let header = &batch.header;
        if !header.has_producer() {
            return;
        }
        if self.leader_epoch.replace(header.leader_epoch) != Some(header.leader_epoch) {
            self.events.push(Event::Epoch(header.leader_epoch, header.base_offset));
        }
        if header.is_control() {
            self.control(position, batch, scratch);
            return;
        }
        // Most batches continue the run of the previous batch.
        if let Some((id, run)) = self.last
            && id == header.producer_id
            && self.continues(run, batch)
        {
            return;
        }
        self.data(position, batch);
    }

    fn continues(&mut self, run: usize, batch: &BatchRef<'_>) -> bool {
        let header = &batch.header;
        let is_open = !header.is_transactional()
            || self.producers.get(&header.producer_id).is_some_and(|cursor| cursor.is_open);
        let Some(Event::Run(run)) = self.events.get_mut(run).filter(|_| is_open) else { return false };
        let is_next = run.epoch == header.producer_epoch
            && header.base_sequence == advance_sequence(run.last_sequence, 1)
            && run.last_sequence != NO_SEQUENCE;
        if is_next {
            run.last_sequence = header.last_sequence();
            run.last_offset = header.last_offset();
            run.last_timestamp_ms = header.max_timestamp_ms;
        }
        is_next
    }

    fn data(&mut self, position: u64, batch: &BatchRef<'_>) {
        let header = &batch.header;
        let id = header.producer_id;
        let mut cursor = self.producers.get(&id).copied().unwrap_or_default();
        if header.is_transactional() && !cursor.is_open {
            let offset = header.base_offset;
            let has_records = header.has_or_had_records();
            self.events.push(Event::Open { producer_id: id, offset, has_records });
            cursor.is_open = true;
            self.producers.insert(id, cursor);
        }
        if let Some(run) = cursor.run
            && self.continues(run, batch)
        {
            self.last = Some((id, run));
            return;
        }
        let run = self.events.len();
        self.events.push(Event::Run(Run {
            producer_id: id,
            epoch: header.producer_epoch,
            position,
            first_offset: header.base_offset,
            first_sequence: header.base_sequence,
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            first_timestamp_ms: header.base_timestamp_ms,
            last_timestamp_ms: header.max_timestamp_ms,
        }));
        self.producers.insert(id, ProducerCursor { run: Some(run), ..cursor });
        self.last = Some((id, run));
    }

    fn control(&mut self, position: u64, batch: &BatchRef<'_>, scratch: &mut Scratch) {
        let Some(is_abort) = read_marker(batch, scratch) else { return };
        let header = &batch.header;
        self.producers.insert(header.producer_id, ProducerCursor::default());
        self.last = None;
        self.events.push(Event::End(End {
            producer_id: header.producer_id,
            epoch: header.producer_epoch,
            position,
            offset: header.base_offset,
            is_abort,
            timestamp_ms: header.max_timestamp_ms,
        }));
    }

    /// Records a producer snapshot at `offset`. The next batch starts at or after it.
    pub(super) fn snapshot(&mut self, offset: Offset) {
        self.events.push(Event::Snapshot(offset));
        self.producers.values_mut().for_each(|cursor| cursor.run = None);
        self.last = None;
    }

    pub(super) fn into_events(self) -> Vec<Event> {
        self.events
    }
}

/// Whether a control batch is an abort marker; `None` if it has no marker, because it was compacted away or is a KRaft
/// control batch.
#[must_use]
pub fn read_marker(batch: &BatchRef<'_>, scratch: &mut Scratch) -> Option<bool> {
    let mut records = batch.records(&DecompressionLimits::default(), scratch).ok()?;
    let record = records.next()?.ok()?;
    EndMarker::parse(record.value?)?;
    match ControlKey::parse(record.key?)?.kind {
        ControlType::Abort => Some(true),
        ControlType::Commit => Some(false),
        _ => None,
    }
}

#[derive(Debug, Clone, Copy)]
struct ProducerEntry {
    epoch: ProducerEpoch,
    last_sequence: i32,
    last_offset: Offset,
    last_timestamp_ms: i64,
    open_since: Option<Offset>,
    /// The open transaction has records in the log, so it has not been cleaned.
    has_records: bool,
    /// Its earlier batches of this epoch may have been deleted, so that any sequence number can follow.
    may_lack_batches: bool,
    /// The producer was seen in this log, not only in a snapshot.
    was_seen: bool,
}

/// An abort marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Aborted {
    pub(super) producer_id: ProducerId,
    /// `None` if nothing of the transaction is in the log.
    pub(super) first_offset: Option<Offset>,
    /// Its records are in the log. The cleaner removes those of aborted transactions.
    pub(super) has_records: bool,
    pub(super) marker: Offset,
    pub(super) last_stable_offset: Offset,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ProducerAnomaly {
    pub(super) position: u64,
    pub(super) offset: Offset,
    /// The producer's previous batch, or -1.
    previous: Offset,
    pub(super) what: String,
}

impl ProducerAnomaly {
    /// Whether the log may have been promoted since the previous batch, which makes this another cluster's producer. A
    /// promotion shows as a jump of the leader epoch, also in copies of the log.
    pub(super) fn may_follow_promotion(&self, epochs: &[(LeaderEpoch, Offset)]) -> bool {
        let slot = |offset: Offset| epochs.partition_point(|(_, start)| *start <= offset);
        let between =
            epochs.get(slot(self.previous).saturating_sub(1)..slot(self.offset)).unwrap_or_default();
        between.windows(2).any(|pair| pair[1].0.0.saturating_sub(pair[0].0.0) >= PROMOTION_EPOCH_STEP)
    }
}

/// The producer state replayed from the log.
#[derive(Debug, Default)]
pub(super) struct Producers {
    known: HashMap<ProducerId, ProducerEntry>,
    open: BTreeMap<Offset, ProducerId>,
    has_forgotten: bool,
    /// The last marker that a repair wrote. It may have taken the offset of any producer's records.
    last_repair: Option<Offset>,
}

impl Producers {
    /// Loads the snapshot at the start of the log.
    pub(super) fn begin_with(&mut self, entries: &[SnapshotEntry]) {
        for entry in entries {
            self.known.insert(
                entry.producer_id,
                ProducerEntry {
                    epoch: entry.epoch,
                    last_sequence: entry.last_sequence,
                    last_offset: entry.last_offset,
                    last_timestamp_ms: entry.timestamp_ms,
                    open_since: entry.transaction_first_offset,
                    has_records: false,
                    may_lack_batches: entry.last_sequence == NO_SEQUENCE,
                    was_seen: false,
                },
            );
            if let Some(offset) = entry.transaction_first_offset {
                self.open.insert(offset, entry.producer_id);
            }
        }
    }

    /// Applies a run, and checks its first sequence number and epoch.
    pub(super) fn run(&mut self, run: &Run) -> Option<ProducerAnomaly> {
        let known = self.known.get(&run.producer_id).copied();
        let is_complete = |known: &ProducerEntry| self.last_repair.is_none_or(|at| known.last_offset > at);
        let anomaly = known.filter(is_complete).and_then(|known| sequence_anomaly(&known, run));
        let open_since = known.and_then(|known| known.open_since);
        let has_records = known.is_some_and(|known| known.has_records);
        self.insert(
            run.producer_id,
            ProducerEntry {
                epoch: run.epoch,
                last_sequence: run.last_sequence,
                last_offset: run.last_offset,
                last_timestamp_ms: run.last_timestamp_ms,
                open_since,
                has_records,
                may_lack_batches: false,
                was_seen: true,
            },
        );
        let previous = known.map_or(Offset::UNKNOWN, |known| known.last_offset);
        anomaly.map(|what| ProducerAnomaly {
            position: run.position,
            offset: run.first_offset,
            previous,
            what,
        })
    }

    /// Applies the first batch of a transaction.
    pub(super) fn opened(&mut self, producer_id: ProducerId, offset: Offset, has_records: bool) {
        let fresh = ProducerEntry {
            epoch: ProducerEpoch::NONE,
            last_sequence: NO_SEQUENCE,
            last_offset: Offset::UNKNOWN,
            last_timestamp_ms: i64::MIN,
            open_since: None,
            has_records: false,
            may_lack_batches: true,
            was_seen: true,
        };
        let known = self.known.entry(producer_id).or_insert(fresh);
        if known.open_since.is_none() {
            known.open_since = Some(offset);
            known.has_records = has_records;
            self.open.insert(offset, producer_id);
        }
    }

    /// Applies a marker. Returns any anomaly, and the transaction that it aborts.
    pub(super) fn ended(&mut self, end: &End) -> (Option<ProducerAnomaly>, Option<Aborted>) {
        if end.timestamp_ms == NO_TIMESTAMP {
            self.last_repair = Some(end.offset);
        }
        let known = self.known.get(&end.producer_id).copied();
        // After a lost end, the coordinator repeats a marker, and a repair may then restore later transactions before it.
        let is_fenced = |known: &ProducerEntry| end.epoch < known.epoch && known.open_since.is_some();
        let anomaly = known.filter(is_fenced).map(|known| ProducerAnomaly {
            position: end.position,
            offset: end.offset,
            previous: known.last_offset,
            what: format!(
                "the marker of producer {} has epoch {}, an earlier batch has {}",
                end.producer_id, end.epoch, known.epoch
            ),
        });
        let first_offset = known.and_then(|known| known.open_since);
        first_offset.map(|first| self.open.remove(&first));
        // A marker with a higher epoch resets the sequence numbers.
        let kept = known.filter(|known| known.epoch == end.epoch);
        self.insert(
            end.producer_id,
            ProducerEntry {
                epoch: end.epoch,
                last_sequence: kept.map_or(NO_SEQUENCE, |known| known.last_sequence),
                last_offset: kept.map_or(Offset::UNKNOWN, |known| known.last_offset),
                last_timestamp_ms: end.timestamp_ms,
                open_since: None,
                has_records: false,
                may_lack_batches: known.is_none() || kept.is_some_and(|known| known.may_lack_batches),
                was_seen: true,
            },
        );
        let aborted = Aborted {
            producer_id: end.producer_id,
            first_offset,
            has_records: known.is_some_and(|known| known.has_records),
            marker: end.offset,
            last_stable_offset: self.open.keys().next().copied().unwrap_or(end.offset.next()),
        };
        (anomaly, end.is_abort.then_some(aborted))
    }

    /// Describes the first difference between a snapshot at this point and the replayed state.
    pub(super) fn compare(&self, entries: &[SnapshotEntry], first_base: Offset) -> Option<String> {
        entries.iter().find_map(|entry| {
            let known = self.known.get(&entry.producer_id);
            let Some(known) = known.filter(|known| known.was_seen) else {
                let is_due = entry.last_offset >= first_base && !self.has_forgotten;
                return is_due.then(|| {
                    format!("producer {} has no batch in the log, but the snapshot has its last offset, {}", entry.producer_id, entry.last_offset)
                });
            };
            let found = (known.epoch, known.last_sequence, known.last_offset, known.open_since);
            let snapshot_state = (entry.epoch, entry.last_sequence, entry.last_offset, entry.transaction_first_offset);
            (found != snapshot_state).then(|| {
                format!(
                    "producer {} is at epoch {}, sequence {}, offset {} in the log, at {}, {}, {} in the snapshot",
                    entry.producer_id, known.epoch, known.last_sequence, known.last_offset,
                    entry.epoch, entry.last_sequence, entry.last_offset
                )
            })
        })
    }

    fn insert(&mut self, id: ProducerId, known: ProducerEntry) {
        if self.known.len() >= PRODUCERS_MAX && !self.known.contains_key(&id) {
            self.forget_old();
        }
        self.known.insert(id, known);
    }

    /// Drops the least recently active half of the producers, except those with an open transaction.
    fn forget_old(&mut self) {
        let mut offsets: Vec<Offset> = self.known.values().map(|known| known.last_offset).collect();
        let middle = offsets.len() / 2;
        let (_, median, _) = offsets.select_nth_unstable(middle);
        let median = *median;
        self.known.retain(|_, known| known.last_offset > median || known.open_since.is_some());
        self.has_forgotten = true;
    }
}

fn sequence_anomaly(known: &ProducerEntry, run: &Run) -> Option<String> {
    let id = run.producer_id;
    if run.epoch < known.epoch {
        return Some(format!("producer {id} has epoch {} after epoch {}", run.epoch, known.epoch));
    }
    let is_silent = run.first_timestamp_ms.saturating_sub(known.last_timestamp_ms) > SILENCE_MS_MAX;
    // A coordinator's own writes have no sequence numbers.
    if run.first_sequence == NO_SEQUENCE || is_silent || known.epoch == ProducerEpoch::NONE {
        return None;
    }
    if known.may_lack_batches && run.epoch == known.epoch {
        return None;
    }
    let due = if run.epoch == known.epoch { advance_sequence(known.last_sequence, 1) } else { 0 };
    let first = run.first_sequence;
    (first != due).then(|| format!("producer {id} has sequence {first}, expected {due}"))
}

//! The part of one partition's log that is restored, and reading its batches.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use bytes::{Buf as _, Bytes};
use klamm_log_reader::{LogCursor, LogReader};
use klamm_record::{Batch, BatchError, BatchHeader, DecompressionLimits, batches};
use klamm_storage::fillers::{fill_with_markers, fillers, new_marker};
use klamm_storage::gaps::is_filler;
use klamm_storage::outcomes::{InterruptedTransaction, TransactionOutcome};
use klamm_storage::{Damage, DamageKind, StorageError};
use klamm_types::{LeaderEpoch, Offset, Uuid};

use super::READ_BYTES;
use super::survey::{GAP_MAX, Survey, with_epochs};
use crate::ReadError;

/// A partition directory, and the offsets that are read from it.
#[derive(Debug, Clone)]
pub struct Piece {
    pub reader: LogReader,
    pub offsets: Range<Offset>,
}

#[derive(Debug, Clone)]
pub struct StoredLog {
    topic_id: Uuid,
    /// In offset order. There are several if the backup has moved records to a superseded log since.
    pieces: Arc<[Piece]>,
    /// The first batch may begin before this range.
    pub offsets: Range<Offset>,
    /// Whether `offsets` ends where the files do, so that a lost end makes a difference.
    is_whole: bool,
    /// [`LogReader::cleanable_end`] before the read, if the log is a broker's. It is beyond `offsets` in a replica that has
    /// uncommitted segments.
    cleanable_end: Option<Offset>,
    /// No batch in `offsets` has a later timestamp.
    until_ms: Option<i64>,
    /// The offsets that were left out for their timestamps.
    cut_off: Range<Offset>,
    /// Set if damage is skipped. For each piece, the transactions that may have lost their markers, once that is needed.
    interrupted: Option<Arc<[OnceLock<Vec<InterruptedTransaction>>]>>,
    /// Set by [`Self::salvaged`]: the leader epochs that the batches get, with their start offsets.
    epochs: Option<Arc<[(LeaderEpoch, Offset)]>>,
    /// The offsets of a salvaged log that get empty batches.
    losses: Arc<Vec<Range<Offset>>>,
}

impl StoredLog {
    pub fn new(topic_id: Uuid, pieces: Vec<Piece>, offsets: Range<Offset>) -> Self {
        Self {
            topic_id,
            pieces: pieces.into(),
            offsets,
            is_whole: false,
            cleanable_end: None,
            until_ms: None,
            cut_off: Offset::ZERO..Offset::ZERO,
            interrupted: None,
            epochs: None,
            losses: Arc::default(),
        }
    }

    pub fn whole(topic_id: Uuid, reader: LogReader, offsets: Range<Offset>) -> Self {
        let piece = Piece { reader, offsets: offsets.clone() };
        Self { is_whole: true, ..Self::new(topic_id, vec![piece], offsets) }
    }

    /// A log that has lost its folder, and has only empty batches. See [`Self::begin_with_loss`].
    pub fn lost(topic_id: Uuid, offsets: &Range<Offset>) -> Self {
        let mut log = Self::new(topic_id, Vec::new(), offsets.end..offsets.end);
        if !offsets.is_empty() {
            log.epochs = Some([(LeaderEpoch(0), offsets.start)].into());
            log.begin_with_loss(offsets);
        }
        log
    }

    /// For a log that a cleaner may change while it is read.
    #[must_use]
    pub fn before_cleaning(self, cleanable_end: Offset) -> Self {
        Self { cleanable_end: Some(cleanable_end), ..self }
    }

    /// From now on, offsets that cannot be read are read as a repair would leave them.
    pub fn skip_damage(&mut self) {
        self.interrupted = Some(self.pieces.iter().map(|_| OnceLock::new()).collect());
    }

    /// A log whose damage is skipped. It is read once, and `on_damage` gets all that is left out.
    pub fn salvaged(
        topic_id: Uuid,
        reader: LogReader,
        offsets: Range<Offset>,
        on_damage: impl Fn(&Damage),
    ) -> Result<Self, StorageError> {
        let Survey { end, epochs, interrupted, losses } = Survey::of(&reader, offsets.clone(), on_damage)?;
        Ok(Self {
            interrupted: Some([OnceLock::from(interrupted)].into()),
            epochs: Some(epochs.into()),
            losses: Arc::new(losses),
            ..Self::whole(topic_id, reader, offsets.start..end)
        })
    }

    /// Begins a salvaged log with empty batches for its lost first segments. A later start would pass the loss off as a deletion,
    /// and no repair could fill it.
    pub fn begin_with_loss(&mut self, lost: &Range<Offset>) {
        if lost.end == self.offsets.start && lost.end - lost.start <= GAP_MAX {
            self.offsets.start = lost.start;
            Arc::make_mut(&mut self.losses).push(lost.clone());
        }
    }

    /// Begins after a loss in which a target ends, because the empty batches there differ from the target's last one.
    pub(super) fn skip_loss_at(&mut self, target_end: Offset) {
        if let Some(lost) = self.losses.iter().find(|lost| lost.start < target_end && target_end <= lost.end)
        {
            self.offsets.start = lost.end.min(self.offsets.end).max(self.offsets.start);
        }
    }

    pub fn skips_damage(&self) -> bool {
        self.interrupted.is_some()
    }

    /// Whether its first intact record is from before Kafka 0.11.
    pub fn begins_in_old_format(&self) -> bool {
        let Some((reader, offsets)) = self.parts().next() else { return false };
        let first = reader.cursor(offsets.start).read_intact(1, offsets.end, drop).ok().flatten();
        first.is_some_and(|bytes| matches!(BatchHeader::parse(&bytes), Err(BatchError::OldMagic { .. })))
    }

    /// The batches in place of `lost` offsets; `None` unless damage is skipped.
    fn stand_in(&self, lost: Range<Offset>) -> Result<Option<Bytes>, StorageError> {
        let mut pieces = self.pieces.iter().zip(self.interrupted.iter().flat_map(|it| it.iter()));
        let Some((Piece { reader, .. }, known)) =
            pieces.find(|(it, _)| it.offsets.contains(&lost.start) && !lost.is_empty())
        else {
            return Ok(None);
        };
        if known.get().is_none() {
            let outcomes = reader.transaction_outcomes()?;
            known.get_or_init(|| outcomes.interrupted().to_vec());
        }
        let open: Vec<_> = known.get().into_iter().flatten().filter(|it| it.is_open_at(&lost)).collect();
        let marker = |it: &&InterruptedTransaction| {
            new_marker(it.producer_id, it.epoch, it.outcome == TransactionOutcome::Committed)
        };
        let markers = open.iter().map(marker).collect::<Result<_, _>>();
        let markers = markers.map_err(StorageError::io("read", reader.dir()))?;
        let epochs = self.epochs.as_deref().map_or_else(|| reader.leader_epochs(), |it| Ok(it.to_vec()))?;
        let Some(bytes) = fill_with_markers(lost.clone(), &epochs, markers) else {
            let why = open.last().map(|it| it.describe_unknown()).unwrap_or_default();
            return Err(Damage::new(DamageKind::Missing, reader.dir(), lost, why).into());
        };
        Ok(Some(bytes.into()))
    }

    /// Logs with the same identity have the same records.
    pub fn identity(&self) -> String {
        format!("{}:{}-{}:{}", self.topic_id, self.offsets.start, self.offsets.end, self.pieces.len())
    }

    /// The pieces that have any of `offsets`, each with those that it has.
    pub fn parts(&self) -> impl Iterator<Item = (&LogReader, Range<Offset>)> {
        let parts = self.pieces.iter().map(|Piece { reader, offsets }| {
            (reader, offsets.start.max(self.offsets.start)..offsets.end.min(self.offsets.end))
        });
        parts.filter(|(_, offsets)| !offsets.is_empty())
    }

    /// Finds the damage that shows without reading every batch: missing and truncated segments. Returns the gaps that
    /// compaction may have left, unless one of them interrupts a transaction, which a later marker would then decide.
    pub fn check(&self) -> Result<Vec<Damage>, StorageError> {
        let mut possible = Vec::new();
        let is_certain = |damage: &Damage| damage.kind != DamageKind::Possible;
        for (reader, offsets) in self.parts() {
            let present = reader.log_start_offset()?..reader.log_end_offset()?;
            let ends = [
                (offsets.start..present.start.min(offsets.end), "the log begins too late"),
                (present.end.max(offsets.start)..offsets.end, "the log ends too early"),
            ];
            let mut inside = reader.damage_from(offsets.start)?;
            inside.retain(|it| it.offsets.start < offsets.end && (is_certain(it) || !it.offsets.is_empty()));
            if !inside.iter().all(is_certain) && reader.transaction_outcomes()?.interrupted().is_empty() {
                possible.extend(inside.extract_if(.., |it| !is_certain(it)));
            }
            let ends = ends.into_iter().filter(|(missing, _)| !missing.is_empty());
            let ends =
                ends.map(|(missing, why)| Damage::new(DamageKind::Missing, reader.dir(), missing, why));
            if let Some(damage) = inside.into_iter().chain(ends).next() {
                return Err(damage.into());
            }
        }
        if let Some(last) = self.pieces.last().filter(|_| self.is_whole)
            && let Some(damage) = last.reader.damage_at_end()?.filter(is_certain)
        {
            return Err(damage.into());
        }
        Ok(possible)
    }

    /// Ends the log before its first batch with a timestamp after `until_ms`. Timestamps are not ordered, so this is the
    /// only cut that leaves a prefix.
    pub fn cut(&mut self, until_ms: i64) -> Result<(), ReadError> {
        let mut later = None;
        for (reader, offsets) in self.parts() {
            let found = reader.offset_for_timestamp(until_ms.saturating_add(1))?;
            later = later.or(found.map(|it| it.offset.max(offsets.start)).filter(|it| *it < offsets.end));
        }
        if let Some(header) = later.map(|offset| self.header_at(offset)).transpose()?.flatten() {
            self.cut_off = header.base_offset.max(self.offsets.start)..self.offsets.end;
            self.offsets.end = self.cut_off.start;
            self.is_whole = false;
        }
        self.until_ms = Some(until_ms);
        Ok(())
    }

    pub fn until_ms(&self) -> Option<i64> {
        self.until_ms
    }

    /// Whether records were left out for their timestamps.
    pub fn is_cut(&self) -> bool {
        !self.cut_off.is_empty()
    }

    /// The number of records that [`Self::cut`] has left out although they are not later than its time. Damage ends the count.
    pub fn earlier_records_cut_off(&self) -> u64 {
        let Some(until_ms) = self.until_ms.filter(|_| self.is_cut()) else { return 0 };
        let rest = Self { offsets: self.cut_off.clone(), until_ms: None, ..self.clone() };
        let mut batches = rest.read_from(rest.offsets.start);
        let mut count = 0;
        while let Ok(Some(batch)) = batches.next_batch() {
            let header = &batch.header;
            if header.is_control() {
                continue;
            }
            if header.max_timestamp_ms <= until_ms {
                count += u64::try_from(header.record_count).unwrap_or(0);
            } else if header.base_timestamp_ms <= until_ms
                || header.is_erased()
                || header.base_offset <= rest.offsets.start
            {
                let records = batch
                    .records(&DecompressionLimits::default())
                    .into_iter()
                    .flatten()
                    .map_while(Result::ok);
                count += records.filter(|record| record.timestamp_ms <= until_ms).count() as u64;
            }
        }
        count
    }

    /// Whether compaction has removed records from `offset` on. Damage ends the search.
    fn is_compacted_from(&self, offset: Offset) -> bool {
        let mut next = offset.max(self.offsets.start);
        let mut batches = self.read_from(next);
        loop {
            match batches.next_batch() {
                Ok(Some(batch)) if batch.header.base_offset > next => return true,
                Ok(Some(batch)) if !batch.header.is_full() && !batch.header.is_erased() => return true,
                Ok(Some(batch)) => next = batch.header.next_offset(),
                Ok(None) => return next < self.offsets.end,
                Err(_) => return false,
            }
        }
    }

    /// Applies [the rule for compacted logs](klamm_client::overtaking) after a read from `offset` on.
    pub fn is_overtaken(&self, offset: Offset) -> Result<bool, StorageError> {
        let (Some(Piece { reader, offsets }), Some(before)) = (self.pieces.last(), self.cleanable_end) else {
            return Ok(false);
        };
        Ok(reader.cleanable_end()? > offsets.end.max(before) && self.is_compacted_from(offset))
    }

    /// Whether records after the time of `--until` may have replaced earlier ones. A backup had its records below `copied` before
    /// there were such records.
    pub fn may_be_compacted_past_cut(&self, copied: Offset) -> bool {
        let first_in_doubt = match self.cleanable_end {
            // The cleaner has not seen the later records. Holes in the active segment come from another cluster.
            Some(end) if end <= self.offsets.end => end,
            _ => copied,
        };
        self.is_cut() && self.is_compacted_from(first_in_doubt)
    }

    /// Whether its first batch begins at `offset`, which may be before its start.
    pub fn has_first_batch_at(&self, offset: Offset) -> bool {
        matches!(self.header_at(self.offsets.start), Ok(Some(header)) if header.base_offset == offset)
    }

    /// The parts of `offsets` that it has deleted or lost, or cannot read. Compacted offsets do not count.
    pub fn lacking(&self, offsets: Range<Offset>) -> Vec<Range<Offset>> {
        let mut next = self.offsets.start.max(offsets.start);
        let mut lacking = Vec::new();
        let mut add =
            |part: Range<Offset>| lacking.push(part.start.max(offsets.start)..part.end.min(offsets.end));
        add(offsets.start..next);
        let mut batches = self.read_from(next);
        while next < offsets.end {
            match batches.next_batch() {
                Ok(Some(batch)) => {
                    next = batch.header.next_offset();
                    if is_filler(&batch.header) {
                        add(batch.header.base_offset..next);
                    }
                }
                Ok(None) => break,
                Err(_) => {
                    add(next..offsets.end);
                    break;
                }
            }
        }
        lacking.retain(|part| !part.is_empty());
        lacking
    }

    /// The log as it was before its records from `offset` on were moved to `superseded`, cut at `until_ms`.
    pub fn before_move(
        &self,
        superseded: LogReader,
        offset: Offset,
        until_ms: i64,
    ) -> Result<Self, ReadError> {
        let moved = offset.max(superseded.log_start_offset()?)..superseded.log_end_offset()?;
        let offsets = self.offsets.start.min(moved.start)..moved.end;
        let shortened = |it: &Piece| Piece {
            reader: it.reader.clone(),
            offsets: it.offsets.start..it.offsets.end.min(offset),
        };
        let pieces = self.pieces.iter().map(shortened).chain([Piece { reader: superseded, offsets: moved }]);
        let mut log = Self::new(self.topic_id, pieces.collect(), offsets);
        log.cut(until_ms)?;
        Ok(log)
    }

    /// The records of this log, which has one piece, before those of `later`, and then those.
    #[must_use]
    pub fn continued_by(&self, later: &Self) -> Self {
        let start = self.offsets.start.min(later.offsets.start);
        let earlier = self
            .pieces
            .last()
            .map(|it| Piece { reader: it.reader.clone(), offsets: start..later.offsets.start });
        let pieces = earlier.into_iter().chain(later.pieces.iter().cloned());
        Self::new(self.topic_id, pieces.collect(), start..later.offsets.end)
    }

    fn header_at(&self, offset: Offset) -> Result<Option<BatchHeader>, ReadError> {
        let chunk = self.read_from(offset).next_chunk(1)?;
        chunk.map(|chunk| BatchHeader::parse(&chunk).map_err(|why| self.batch_error(offset, why))).transpose()
    }

    /// The timestamp by which retention would delete the first batch from `offset` on.
    pub fn first_timestamp_ms(&self, offset: Offset) -> Result<Option<i64>, ReadError> {
        if offset >= self.offsets.end {
            return Ok(None);
        }
        let mut newest = None;
        for (reader, _) in self.parts() {
            let found = match reader.max_timestamp() {
                // An age that is too high only makes the restore keep more.
                Err(StorageError::Damaged(_)) if self.interrupted.is_some() => {
                    reader.offset_for_timestamp(0).ok().flatten()
                }
                found => found?,
            };
            newest = newest.max(found.map(|found| found.timestamp_ms));
        }
        let Some(newest) = newest.map(|ms| ms.min(self.until_ms.unwrap_or(ms))) else { return Ok(None) };
        let start = self.parts().next().map_or(self.offsets.start, |(_, offsets)| offsets.start);
        let first = self.header_at(start.max(offset))?.map(|header| header.max_timestamp_ms);
        Ok(Some(first.filter(|ms| *ms >= 0).unwrap_or(newest)))
    }

    /// An upper bound for the bytes in `offsets`: the size of the segments that they are in.
    pub fn size_bytes(&self) -> Result<u64, ReadError> {
        self.parts().try_fold(0, |sum, (reader, offsets)| {
            let segments = reader.segments()?.into_iter().filter(|segment| segment.base < offsets.end);
            Ok(sum + segments.map(|segment| segment.bytes).sum::<u64>())
        })
    }

    /// Starts at the batch that contains `offset`, or at the first one after it.
    pub(super) fn read_from(&self, offset: Offset) -> Batches {
        Batches {
            log: self.clone(),
            next: offset.max(self.offsets.start),
            cursor: None,
            unread: Bytes::new(),
            highest_epoch: LeaderEpoch::UNKNOWN,
        }
    }

    pub(super) fn batch_error(&self, offset: Offset, source: BatchError) -> ReadError {
        let piece = self.pieces.iter().rfind(|piece| piece.offsets.start <= offset).or(self.pieces.first());
        let location = piece.map(|piece| piece.reader.dir().display().to_string()).unwrap_or_default();
        ReadError::Batch { location, offset, source }
    }
}

/// Reads batches in order, with their CRCs checked.
#[derive(Debug)]
pub(super) struct Batches {
    log: StoredLog,
    /// The offset after the last chunk.
    next: Offset,
    /// With the end of its piece.
    cursor: Option<(LogCursor, Offset)>,
    /// The rest of the chunk of [`Self::next_batch`].
    unread: Bytes,
    highest_epoch: LeaderEpoch,
}

impl Batches {
    pub(super) fn log(&self) -> &StoredLog {
        &self.log
    }

    pub(super) fn next_offset(&self) -> Offset {
        self.next
    }

    /// Whole batches: at most `bytes_max`, but at least one. `None` at the end.
    pub(super) fn next_chunk(&mut self, bytes_max: usize) -> Result<Option<Bytes>, ReadError> {
        if let Some(bytes) = self.lost_start() {
            return Ok(Some(bytes));
        }
        loop {
            let Some((cursor, end)) = &mut self.cursor else {
                let Some((reader, offsets)) = self.log.parts().find(|(_, it)| it.end > self.next) else {
                    return Ok(None);
                };
                let cursor = reader.cursor(self.next.max(offsets.start));
                self.cursor = Some((
                    if self.log.skips_damage() { cursor.checking_segments() } else { cursor },
                    offsets.end,
                ));
                continue;
            };
            match cursor.read(bytes_max, *end) {
                Ok(Some(bytes)) => {
                    let at = std::mem::replace(&mut self.next, cursor.next_offset());
                    self.check(at, &bytes)?;
                    let epochs = self.log.epochs.as_deref().unwrap_or_default();
                    return Ok(Some(with_epochs(bytes, epochs, &mut self.highest_epoch)));
                }
                Ok(None) => {
                    let rest = std::mem::replace(&mut self.next, *end)..*end;
                    self.cursor = None;
                    if let Some(bytes) = self.log.stand_in(rest)? {
                        return Ok(Some(bytes));
                    }
                }
                Err(StorageError::Damaged(_)) if self.log.interrupted.is_some() => {
                    let next = cursor.next_offset().min(*end);
                    if let Some(bytes) = self.log.stand_in(self.next..next)? {
                        self.next = next;
                        return Ok(Some(bytes));
                    }
                }
                // `StoredLog::check` has judged the former.
                Err(StorageError::Damaged(it))
                    if it.kind == DamageKind::Possible || it.offsets.start >= *end => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// See [`StoredLog::begin_with_loss`].
    fn lost_start(&mut self) -> Option<Bytes> {
        let epochs = self.log.epochs.as_deref()?;
        let end = self
            .log
            .pieces
            .first()
            .map_or(self.log.offsets.end, |it| it.offsets.start.min(self.log.offsets.end));
        if self.next >= end {
            return None;
        }
        let first = std::mem::replace(&mut self.next, end);
        Some(fillers(first, end.previous(), epochs).concat().into())
    }

    pub(super) fn next_batch(&mut self) -> Result<Option<Batch>, ReadError> {
        if self.unread.is_empty() {
            let Some(chunk) = self.next_chunk(READ_BYTES)? else { return Ok(None) };
            self.unread = chunk;
        }
        let batch = Batch::first(&self.unread).map_err(|why| self.log.batch_error(self.next, why))?;
        self.unread.advance(batch.bytes.len());
        Ok(Some(batch))
    }

    /// Rejects message formats 0 and 1, and batches that a wrong time index has let into a cut log.
    fn check(&self, mut at: Offset, chunk: &[u8]) -> Result<(), ReadError> {
        for batch in batches(chunk) {
            let header = batch.map_err(|why| self.log.batch_error(at, why))?.header;
            let is_later = self.log.until_ms.is_some_and(|until_ms| header.max_timestamp_ms > until_ms);
            let piece = self.log.parts().find(|(_, offsets)| offsets.contains(&header.base_offset));
            // The record with the max timestamp may have been erased.
            if let Some((reader, _)) = piece.filter(|_| is_later && header.is_full()) {
                let why =
                    format!("the time index does not lead to the batch at offset {}", header.base_offset);
                return Err(
                    StorageError::from(Damage::new(DamageKind::Corrupt, reader.dir(), at..at, why)).into()
                );
            }
            at = header.next_offset();
        }
        Ok(())
    }
}

//! Appends to a log as leader or follower.
//!
//! A leader's batches are validated beforehand (`klamm_record::validate`). Under the lock remain the sequence check,
//! offset assignment and one write call. The base offset and leader epoch are outside the CRC, so the rest goes from
//! the request to the page cache unchanged.

use std::borrow::Cow;
use std::io::IoSlice;

use klamm_record::{BatchError, BatchHeader, BatchRef, TimestampType, advance_sequence, first_replicated};
use klamm_types::{LeaderEpoch, METADATA_TOPIC, Offset};

use super::{FlushKind, LastBatch, Log};
use crate::copy_space::{Demand, Reserve};
use crate::error::{AppendError, StorageError};
use crate::journal::BatchId;
use crate::producer_state::{AppendOrigin, Marker};
use crate::segment::{BatchIndexInfo, RollParams};

/// The prefix of a batch that the leader rewrites: base offset, length and leader epoch.
const PATCHED_SIZE: usize = 16;
/// Smaller batches are copied into one buffer, which is cheaper than two more iovecs per batch.
const COPIED_BATCH_BYTES_MAX: usize = 2 << 10;

/// The result of an append (Kafka's `LogAppendInfo`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// The offset of the first record; the log end offset if nothing was appended.
    pub base_offset: Offset,
    pub last_offset: Offset,
    /// The batch's timestamp under LogAppendTime.
    pub log_append_time_ms: Option<i64>,
    pub log_start_offset: Offset,
    /// The batch is a duplicate, and the offsets are those of the original.
    pub duplicate: bool,
    /// The acknowledgement waits until [`Log::durable_offset`] is at least this (`flush.messages`).
    pub must_flush_to: Option<Offset>,
    /// A segment was rolled, and the old one should be flushed soon.
    pub rolled: bool,
    pub size: usize,
}

/// A batch to append, with the header that it will have in the log.
struct PendingBatch<'a> {
    header: BatchHeader,
    marker: Option<Marker>,
    bytes: &'a [u8],
}

impl PendingBatch<'_> {
    fn log_append_time_ms(&self) -> Option<i64> {
        (self.header.timestamp_type() == TimestampType::LogAppendTime).then_some(self.header.max_timestamp_ms)
    }

    fn mark(&self) -> BatchIndexInfo {
        BatchIndexInfo {
            size: self.bytes.len() as u64,
            last_offset: self.header.last_offset(),
            max_timestamp_ms: self.header.max_timestamp_ms,
        }
    }
}

impl Log {
    /// Appends validated batches as the leader in `epoch`, and assigns their offsets.
    pub fn append_as_leader(
        &mut self,
        bytes: &[u8],
        epoch: LeaderEpoch,
        origin: AppendOrigin,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        let mut incoming = parse_all(bytes)?;
        // The controller cannot reject a change that it has applied, so a large batch gets a segment of its own.
        if bytes.len() as u64 > self.options.segment_bytes && self.partition.topic.as_str() != METADATA_TOPIC
        {
            let segment_bytes = self.options.segment_bytes;
            return Err(AppendError::LargerThanSegment { size: bytes.len(), segment_bytes });
        }
        let mut next = self.log_end_offset;
        for batch in &mut incoming {
            assert!(batch.header.last_offset_delta >= 0, "batches are validated before they are appended");
            if batch.header.has_producer() {
                if origin == AppendOrigin::Client
                    && let Some(duplicate) = self.producers.duplicate(&batch.header)
                {
                    return Ok(self.duplicate_result(&batch.header, duplicate));
                }
                match self.producers.check(&batch.header, batch.marker.as_ref(), origin) {
                    Err(gap @ AppendError::OutOfOrderSequence { .. }) => {
                        let duplicate = self.find_duplicate_in_log(&batch.header)?.ok_or(gap)?;
                        return Ok(self.duplicate_result(&batch.header, duplicate));
                    }
                    checked => checked?,
                }
            }
            batch.header.base_offset = next;
            batch.header.leader_epoch = epoch;
            next = batch.header.next_offset();
        }
        let is_record = matches!(origin, AppendOrigin::Client | AppendOrigin::Coordinator);
        if is_record && !self.location.disk.has_space(bytes.len() as u64, Some(now_ms)) {
            return Err(AppendError::DiskFull);
        }
        if origin == AppendOrigin::Quorum && self.needs_roll(&incoming, now_ms)? {
            // A gap between two segments of the metadata log is damage, so a power failure must not leave one.
            self.flush()?;
        }
        self.assign_epoch_start(epoch, self.log_end_offset);
        let rolled = self.maybe_roll(&incoming, now_ms)?;
        self.write_as_leader(&incoming, rolled, now_ms)
    }

    /// Whether a follower may append `bytes`.
    pub fn has_space_to_follow(&self, bytes: u64, now_ms: i64) -> bool {
        self.location.disk.has_space(bytes, Some(now_ms)) || self.has_space_for_replica(bytes)
    }

    /// Whether a follower may write `bytes` beside its segments.
    pub(super) fn has_space_for_replica(&self, bytes: u64) -> bool {
        self.fits(Demand::of(bytes, Reserve::Half))
    }

    pub fn fits(&self, demand: Demand) -> bool {
        demand.check(&*self.location.disk, self.dir()).is_ok()
    }

    /// Fails unless a copy into this log's folder fits, if need be after the removal of deleted files.
    pub fn make_room(&self, demand: Demand) -> Result<(), StorageError> {
        let disk = &*self.location.disk;
        let active = self.segments[self.segments.len() - 1].log_file(&self.location)?;
        let made = self.deletions.make_room(disk, || demand.check_growing(disk, self.dir(), &**active));
        made.map_err(|lack| StorageError::io("write to", self.dir())(lack.into()))
    }

    /// Appends validated, non-transactional batches of one producer with a single write. The result equals that of
    /// calling [`Log::append_as_leader`] for each. Returns `None` and appends nothing if a batch needs individual
    /// handling: it may be a duplicate or out of order, or need a new segment.
    pub fn append_joined(
        &mut self,
        batches: &[Cow<'_, [u8]>],
        epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<Option<Vec<Appended>>, AppendError> {
        let Some(incoming) = self.joinable(batches, epoch) else { return Ok(None) };
        let Some(params) = self.roll_params(&incoming, now_ms) else { return Ok(None) };
        let active = &self.segments[self.segments.len() - 1];
        if active.size == 0
            || active.should_roll(&self.location, &params)?
            || !self.location.disk.has_space(params.batch_bytes, Some(now_ms))
        {
            return Ok(None);
        }
        self.assign_epoch_start(epoch, self.log_end_offset);
        let all = self.write_as_leader(&incoming, false, now_ms)?;
        let each = incoming.iter().map(|batch| Appended {
            base_offset: batch.header.base_offset,
            last_offset: batch.header.last_offset(),
            log_append_time_ms: batch.log_append_time_ms(),
            size: batch.bytes.len(),
            ..all
        });
        Ok(Some(each.collect()))
    }

    /// Assigns offsets, if the first batch has the expected sequence number and each continues the previous one.
    fn joinable<'a>(
        &self,
        batches: &'a [Cow<'_, [u8]>],
        epoch: LeaderEpoch,
    ) -> Option<Vec<PendingBatch<'a>>> {
        let mut incoming: Vec<PendingBatch<'a>> = Vec::with_capacity(batches.len());
        for bytes in batches {
            let mut header = BatchHeader::parse(bytes).ok().filter(|it| it.size() == bytes.len())?;
            let before = incoming.last().map(|batch| &batch.header);
            let is_due = match before {
                _ if header.is_transactional() || header.is_control() => false,
                _ if !header.has_producer() => true,
                None => {
                    self.producers.duplicate(&header).is_none()
                        && self.producers.check(&header, None, AppendOrigin::Client).is_ok()
                }
                Some(before) => {
                    (before.producer_id, before.producer_epoch) == (header.producer_id, header.producer_epoch)
                        && advance_sequence(before.last_sequence(), 1) == header.base_sequence
                }
            };
            if !is_due {
                return None;
            }
            header.base_offset = before.map_or(self.log_end_offset, BatchHeader::next_offset);
            header.leader_epoch = epoch;
            incoming.push(PendingBatch { header, marker: None, bytes });
        }
        Some(incoming)
    }

    fn write_as_leader(
        &mut self,
        incoming: &[PendingBatch<'_>],
        rolled: bool,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        let size: usize = incoming.iter().map(|batch| batch.bytes.len()).sum();
        let mut position = self.active_segment_bytes();
        let appended = if size <= incoming.len() * COPIED_BATCH_BYTES_MAX {
            let mut whole = Vec::with_capacity(size);
            for batch in incoming {
                whole.extend_from_slice(&patched(&batch.header));
                whole.extend_from_slice(&batch.bytes[PATCHED_SIZE..]);
            }
            self.write(&mut [IoSlice::new(&whole)], incoming, rolled, now_ms)?
        } else {
            let heads: Vec<[u8; PATCHED_SIZE]> =
                incoming.iter().map(|batch| patched(&batch.header)).collect();
            let mut pieces = Vec::with_capacity(heads.len() * 2);
            for (head, batch) in heads.iter().zip(incoming) {
                pieces.extend([IoSlice::new(head), IoSlice::new(&batch.bytes[PATCHED_SIZE..])]);
            }
            self.write(&mut pieces, incoming, rolled, now_ms)?
        };
        for batch in incoming {
            self.active().recent.push(batch.header.base_offset, position);
            position += batch.bytes.len() as u64;
        }
        Ok(appended)
    }

    /// Appends fetched batches with their offsets and epochs unchanged. Ignores a partial batch at the end, and
    /// everything from the first batch with an epoch above `leader_epoch` (KAFKA-18723).
    ///
    /// # Errors
    /// A batch is corrupt, or its offset is already in the log. Earlier batches may have been appended: check the log
    /// end offset.
    pub fn append_as_follower(
        &mut self,
        bytes: &[u8],
        leader_epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        let incoming = self.validate_replicated(bytes, leader_epoch)?;
        let mut appended = self.nothing_appended();
        let mut rest = &incoming[..];
        while !rest.is_empty() {
            let (chunk, after) = rest.split_at(self.chunk_len(rest));
            let rolled = self.maybe_roll(chunk, now_ms)?;
            let mut pieces: Vec<IoSlice<'_>> = chunk.iter().map(|batch| IoSlice::new(batch.bytes)).collect();
            let written = self.write(&mut pieces, chunk, rolled, now_ms)?;
            let is_first = appended.size == 0;
            appended = Appended {
                base_offset: if is_first { written.base_offset } else { appended.base_offset },
                rolled: rolled || appended.rolled,
                size: appended.size + written.size,
                ..written
            };
            rest = after;
        }
        Ok(appended)
    }

    fn validate_replicated<'a>(
        &self,
        bytes: &'a [u8],
        leader_epoch: LeaderEpoch,
    ) -> Result<Vec<PendingBatch<'a>>, AppendError> {
        let mut incoming = Vec::new();
        let mut expected = self.log_end_offset;
        let mut position = 0;
        while position < bytes.len() {
            let batch = match first_replicated(&bytes[position..]) {
                Ok(batch) => batch,
                Err(BatchError::Truncated { .. }) => break,
                Err(source) => return Err(AppendError::Batch { position, source }),
            };
            if batch.header.leader_epoch > leader_epoch {
                break;
            }
            if batch.header.base_offset < expected || batch.header.last_offset_delta < 0 {
                return Err(AppendError::UnexpectedOffset { offset: batch.header.base_offset, expected });
            }
            expected = batch.header.next_offset();
            position += batch.bytes.len();
            incoming.push(PendingBatch {
                header: batch.header,
                marker: Marker::read(&batch),
                bytes: batch.bytes,
            });
        }
        Ok(incoming)
    }

    /// How many of the batches fit in one segment: offsets within 2^31 (KAFKA-5413), and at most `segment.bytes`.
    fn chunk_len(&self, batches: &[PendingBatch<'_>]) -> usize {
        let Some(first) = batches.first() else { return 0 };
        let mut size = 0;
        let fits = batches.iter().take_while(|batch| {
            size += batch.bytes.len() as u64;
            size <= self.options.segment_bytes
                && batch.header.last_offset() - first.header.base_offset <= i64::from(i32::MAX)
        });
        fits.count().max(1)
    }

    fn assign_epochs(&mut self, batches: &[PendingBatch<'_>]) {
        for PendingBatch { header, .. } in batches {
            self.has_unwritten_epoch |= self.epochs.assign_if_newer(header.leader_epoch, header.base_offset);
        }
    }

    /// `None` if there are no batches.
    fn roll_params(&self, incoming: &[PendingBatch<'_>], now_ms: i64) -> Option<RollParams> {
        Some(RollParams {
            segment_bytes: self.options.segment_bytes,
            segment_ms: self.options.segment_ms,
            batch_bytes: incoming.iter().map(|batch| batch.bytes.len() as u64).sum(),
            max_timestamp_ms: incoming.iter().map(|batch| batch.header.max_timestamp_ms).max()?,
            last_offset: incoming.last()?.header.last_offset(),
            now_ms,
        })
    }

    fn needs_roll(&self, incoming: &[PendingBatch<'_>], now_ms: i64) -> Result<bool, StorageError> {
        let Some(params) = self.roll_params(incoming, now_ms) else { return Ok(false) };
        self.segments[self.segments.len() - 1].should_roll(&self.location, &params)
    }

    /// Rolls a new segment if these batches need one.
    fn maybe_roll(&mut self, incoming: &[PendingBatch<'_>], now_ms: i64) -> Result<bool, StorageError> {
        let (Some(first), Some(last)) = (incoming.first(), incoming.last()) else { return Ok(false) };
        if !self.needs_roll(incoming, now_ms)? {
            return Ok(false);
        }
        // Start at the log end offset if possible, because recovery treats a gap between segments as data loss.
        let reaches = last.header.last_offset() - self.log_end_offset <= i64::from(i32::MAX);
        let base = if reaches { self.log_end_offset } else { first.header.base_offset };
        self.roll_at(base, now_ms)?;
        Ok(true)
    }

    /// Writes batches that passed all checks, and updates the log's state.
    fn write(
        &mut self,
        pieces: &mut [IoSlice<'_>],
        incoming: &[PendingBatch<'_>],
        rolled: bool,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        let (Some(first), Some(last)) = (incoming.first(), incoming.last()) else {
            return Ok(self.nothing_appended());
        };
        let slot = self.segments.len() - 1;
        let one;
        let many: Vec<BatchIndexInfo>;
        let marks = if incoming.len() == 1 {
            one = [first.mark()];
            &one[..]
        } else {
            many = incoming.iter().map(PendingBatch::mark).collect();
            &many[..]
        };
        if incoming.iter().any(|batch| batch.header.is_transactional()) {
            self.promise_synced_markers()?;
        }
        let size_before = self.segments[slot].size;
        self.segments[slot].append(&self.location, pieces, marks, now_ms)?;
        self.is_modified = true;
        // Only now, so that no epoch starts after the end during a roll, or after a failed write.
        self.assign_epochs(incoming);
        self.has_unstored_epochs |= std::mem::take(&mut self.has_unwritten_epoch);
        self.log_end_offset = last.header.next_offset();
        self.last_batch = Some(LastBatch {
            id: BatchId::of(&last.header),
            next_offset: self.log_end_offset,
            segment_base: self.segments[slot].base,
            end_position: self.segments[slot].size,
        });
        for PendingBatch { header, marker, .. } in incoming {
            if let Some(aborted) = self.producers.update(header, marker.as_ref()) {
                self.segments[slot].append_aborted_transaction(&self.location, aborted)?;
            }
        }
        self.assert_appended(size_before);
        self.unflushed_since_ms.get_or_insert(now_ms);
        self.limit_open_files();
        self.request_recovery_snapshot_in_time(now_ms);
        let must_flush = self.is_flush_due_by_count();
        if must_flush {
            self.request_flush(FlushKind::Records);
        } else if self.is_early_flush_due(size_before, self.segments[slot].size) {
            self.request_flush(FlushKind::Background);
        } else if size_before == 0 {
            self.prepare_first_roll();
        }
        Ok(Appended {
            base_offset: first.header.base_offset,
            last_offset: last.header.last_offset(),
            log_append_time_ms: first.log_append_time_ms(),
            log_start_offset: self.log_start_offset,
            duplicate: false,
            must_flush_to: must_flush.then_some(self.log_end_offset),
            rolled,
            size: incoming.iter().map(|batch| batch.bytes.len()).sum(),
        })
    }

    fn nothing_appended(&self) -> Appended {
        Appended {
            base_offset: self.log_end_offset,
            last_offset: self.log_end_offset.previous(),
            log_append_time_ms: None,
            log_start_offset: self.log_start_offset,
            duplicate: false,
            must_flush_to: None,
            rolled: false,
            size: 0,
        }
    }

    fn duplicate_result(
        &mut self,
        header: &BatchHeader,
        first: crate::producer_state::Duplicate,
    ) -> Appended {
        let is_log_append_time = header.timestamp_type() == TimestampType::LogAppendTime;
        // The original may not be flushed yet, and the duplicate must not be acknowledged before it is.
        let unflushed = first.last_offset.next() > self.durable_offset && self.options.flush_messages <= 1;
        if unflushed {
            self.request_flush(FlushKind::Records);
        }
        Appended {
            base_offset: first.base_offset,
            last_offset: first.last_offset,
            log_append_time_ms: is_log_append_time.then_some(first.timestamp_ms),
            duplicate: true,
            must_flush_to: unflushed.then_some(first.last_offset.next()),
            ..self.nothing_appended()
        }
    }
}

fn parse_all(bytes: &[u8]) -> Result<Vec<PendingBatch<'_>>, AppendError> {
    let mut incoming = Vec::with_capacity(1);
    let mut position = 0;
    while position < bytes.len() {
        let batch =
            BatchRef::first(&bytes[position..]).map_err(|source| AppendError::Batch { position, source })?;
        position += batch.bytes.len();
        incoming.push(PendingBatch {
            header: batch.header,
            marker: Marker::read(&batch),
            bytes: batch.bytes,
        });
    }
    Ok(incoming)
}

/// The prefix of a batch with the fields that the leader assigns.
fn patched(header: &BatchHeader) -> [u8; PATCHED_SIZE] {
    let mut head = [0; PATCHED_SIZE];
    head.copy_from_slice(&header.to_bytes()[..PATCHED_SIZE]);
    head
}

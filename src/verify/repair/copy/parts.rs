//! Tells what a log has at each offset, so that two logs can be read side by side.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use klamm_log_reader::{LogCursor, LogReader, contradicts_epochs};
use klamm_record::{Batch, BatchHeader};
use klamm_storage::StorageError;
use klamm_storage::fillers::stands_for_loss;
use klamm_storage::scan::ScannedBatch;
use klamm_types::{LeaderEpoch, Offset};

use super::{Lack, OPEN_END};

const READ_BYTES: usize = 1 << 20;

#[derive(Debug, Clone)]
pub(super) struct Part {
    pub(super) offsets: Range<Offset>,
    pub(super) content: Content,
}

#[derive(Debug, Clone)]
pub(super) enum Content {
    Batch(IntactBatch),
    Compacted,
    Lacking(Lack),
}

#[derive(Debug, Clone)]
pub(super) struct IntactBatch {
    pub(super) scanned: ScannedBatch,
    pub(super) bytes: Bytes,
    /// Its own log contradicts its leader epoch, which no checksum covers.
    pub(super) has_doubtful_epoch: bool,
}

impl Part {
    pub(super) fn intact(&self) -> Option<&IntactBatch> {
        match &self.content {
            Content::Batch(batch) => Some(batch),
            Content::Compacted | Content::Lacking(_) => None,
        }
    }

    /// `None` also for a message from before Kafka 0.11.
    pub(super) fn batch(&self) -> Option<Batch> {
        let intact = self.intact()?;
        Some(Batch { header: intact.scanned.header?, bytes: intact.bytes.clone() })
    }
}

#[derive(Debug)]
pub(super) struct Parts {
    cursor: Option<LogCursor>,
    queue: VecDeque<Part>,
    /// The end of the last part that was queued.
    next: Offset,
    /// No batch is read from this offset on.
    end: Offset,
    /// Why the offsets from `end` up to this one are not read.
    unusable: Option<(Offset, Lack)>,
    epochs: Vec<(LeaderEpoch, Offset)>,
    latest_epoch: LeaderEpoch,
}

impl Parts {
    /// Without a `log`, every offset is lacking.
    pub(super) fn new(log: Option<&LogReader>, from: Offset) -> Result<Self, StorageError> {
        let mut parts = Self {
            cursor: None,
            queue: VecDeque::new(),
            next: from,
            end: Offset::ZERO,
            unusable: None,
            epochs: Vec::new(),
            latest_epoch: LeaderEpoch::UNKNOWN,
        };
        if let Some(log) = log
            && let Some(first) = log.segments()?.first()
        {
            parts.add_up_to(first.base, Content::Lacking(Lack::Absent));
            parts.cursor = Some(log.cursor(parts.next).checking_segments());
            parts.end = OPEN_END;
            parts.epochs = log.leader_epochs().unwrap_or_default();
        }
        Ok(parts)
    }

    /// Leaves out the `unusable` offsets for this reason, and all later ones as absent.
    pub(super) fn without(self, unusable: &Range<Offset>, why: Lack) -> Self {
        Self { end: self.end.min(unusable.start), unusable: Some((unusable.end, why)), ..self }
    }

    /// The part that contains `offset`, which must be below [`OPEN_END`] and not below that of the last call.
    pub(super) fn at(&mut self, offset: Offset) -> Result<Part, StorageError> {
        assert!(offset < OPEN_END);
        loop {
            match self.queue.front() {
                Some(part) if offset < part.offsets.end => return Ok(part.clone()),
                Some(_) => _ = self.queue.pop_front(),
                None => self.read()?,
            }
        }
    }

    fn read(&mut self) -> Result<(), StorageError> {
        match self.cursor.as_mut().map_or(Ok(None), |cursor| cursor.read(READ_BYTES, self.end)) {
            Ok(Some(bytes)) => {
                for (scanned, own) in ScannedBatch::all_in(&bytes) {
                    self.add_batch(scanned, bytes.slice_ref(own));
                }
            }
            Ok(None) => {
                if let Some((end, why)) = self.unusable.take() {
                    self.add_up_to(self.end, Content::Lacking(Lack::Absent));
                    self.add_up_to(end, Content::Lacking(why));
                }
                self.add_up_to(OPEN_END, Content::Lacking(Lack::Absent));
            }
            Err(StorageError::Damaged(damage)) if damage.offsets.is_empty() => {}
            Err(StorageError::Damaged(damage)) => {
                self.add_up_to(damage.offsets.end, Content::Lacking(Lack::Damaged(damage.why)));
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn add_batch(&mut self, scanned: ScannedBatch, bytes: Bytes) {
        // A compressed message set from before Kafka 0.11 has the offset of its last message.
        let start = scanned.header.map_or(self.next, |header| header.base_offset);
        self.add_up_to(start, Content::Compacted);
        let content = match &scanned.header {
            Some(header) if stands_for_loss(header) => Content::Lacking(Lack::Absent),
            Some(header) => {
                Content::Batch(IntactBatch { scanned, bytes, has_doubtful_epoch: !self.accept_epoch(header) })
            }
            None => Content::Batch(IntactBatch { scanned, bytes, has_doubtful_epoch: false }),
        };
        self.next = scanned.last_offset.next();
        self.queue.push_back(Part { offsets: start..self.next, content });
    }

    fn accept_epoch(&mut self, header: &BatchHeader) -> bool {
        let epoch = header.leader_epoch;
        if epoch < self.latest_epoch || contradicts_epochs(&self.epochs, epoch, header.last_offset()) {
            return false;
        }
        self.latest_epoch = epoch;
        true
    }

    fn add_up_to(&mut self, end: Offset, content: Content) {
        if self.next < end {
            self.queue.push_back(Part { offsets: self.next..end, content });
            self.next = end;
        }
    }
}

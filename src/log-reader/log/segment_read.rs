//! One read from a segment file: returns consecutive intact batches, or the reason why there are none.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use klamm_record::{BATCH_HEADER_SIZE, BatchFrame};
use klamm_storage::DamageKind;
use klamm_storage::disk::ReadFile;
use klamm_storage::scan::{LOOKUP_WINDOW, ScanError, ScannedBatch, Scanner};
use klamm_types::Offset;

#[derive(Debug)]
pub(super) struct SegmentPosition {
    pub(super) base: Offset,
    pub(super) file: Arc<dyn ReadFile>,
    pub(super) position: u64,
    /// The lowest base offset allowed from this position on.
    pub(super) floor: Offset,
}

pub(super) struct ReadRequest {
    pub(super) offsets: Range<Offset>,
    pub(super) max_bytes: usize,
    /// Whether the returned batches may have offset gaps between them.
    pub(super) skips_gaps: bool,
}

pub(super) enum ReadResult {
    /// Intact batches, and the offset after them.
    Batches {
        bytes: Bytes,
        next: Offset,
    },
    /// The end of the file.
    End,
    /// A batch that starts after [`SegmentPosition::expected`].
    Gap(ScannedBatch),
    BadBytes {
        kind: DamageKind,
        why: String,
    },
}

impl SegmentPosition {
    /// `next` is the expected offset, which a misnamed file may still contain.
    pub(super) fn new(base: Offset, file: Arc<dyn ReadFile>, position: u64, next: Offset) -> Self {
        Self { base, file, position, floor: base.min(next) }
    }

    /// Skips the batches before the requested offsets, and advances past those that it returns.
    pub(super) fn read(&mut self, request: &ReadRequest) -> io::Result<ReadResult> {
        let file = Arc::clone(&self.file);
        let read_bytes = request.max_bytes.max(LOOKUP_WINDOW);
        let mut scanner = Scanner::reading(&*file, self.position, file.len()?, read_bytes);
        let first = match self.first_requested(&mut scanner, request.offsets.start) {
            Ok(Some(first)) if is_after(&first, self.expected(request.offsets.start)) => {
                return Ok(ReadResult::Gap(first));
            }
            Ok(Some(first)) => first,
            Ok(None) => return Ok(ReadResult::End),
            Err(ScanError::Io(error)) => return Err(error),
            Err(ScanError::Broken { why, is_truncated, .. }) => {
                let kind = if is_truncated { DamageKind::Truncated } else { DamageKind::Corrupt };
                return Ok(ReadResult::BadBytes { kind, why });
            }
        };
        self.pass(&first);
        // Whatever ends the run is found again by the next read.
        while let Some(batch) = self.next_buffered(&scanner, request) {
            self.pass(&batch);
        }
        Ok(ReadResult::Batches { bytes: scanner.into_bytes(first.position..self.position), next: self.floor })
    }

    /// The highest offset at which the batch with `requested` may start without a gap. A gap below `requested` counts too,
    /// because it may be a corrupt base offset. After a jump by the index, the end of the previous batch is unknown.
    pub(super) fn expected(&self, requested: Offset) -> Offset {
        if self.position == 0 || self.floor > self.base { self.floor.min(requested) } else { requested }
    }

    fn pass(&mut self, batch: &ScannedBatch) {
        self.position = batch.end();
        self.floor = batch.last_offset.next();
    }

    /// Advances to the first batch that ends at or after `offset`. Unless a gap precedes it, it is checked and buffered.
    fn first_requested(
        &mut self,
        scanner: &mut Scanner<'_>,
        offset: Offset,
    ) -> Result<Option<ScannedBatch>, ScanError> {
        while let Some(batch) = scanner.next()? {
            if batch.base_offset < self.floor {
                let why = format!("the batch's base offset {} is below {}", batch.base_offset, self.floor);
                return Err(ScanError::invalid(batch.position, why));
            }
            if batch.last_offset < offset {
                // Passing a batch with a corrupt base offset would put the intact ones after it out of order.
                let overlaps = |next: Offset| self.floor < next && next <= batch.last_offset;
                if is_after(&batch, self.expected(offset))
                    && scanner.next_base_offset()?.is_some_and(overlaps)
                {
                    let why = format!("the batch's base offset {} is out of order", batch.base_offset);
                    return Err(ScanError::invalid(batch.position, why));
                }
                self.pass(&batch);
                continue;
            }
            if !is_after(&batch, self.expected(offset)) {
                scanner.check_crc(&batch)?;
                scanner.bytes(&batch)?;
            }
            return Ok(Some(batch));
        }
        Ok(None)
    }

    /// The batch at the current position, if it has been read, is intact and continues the run.
    fn next_buffered(&self, scanner: &Scanner<'_>, request: &ReadRequest) -> Option<ScannedBatch> {
        let buffered = scanner.buffered_from(self.position);
        let (batch, bytes) = ScannedBatch::all_in(buffered).next()?;
        // No checksum covers a base offset, so only the next batch can confirm a gap.
        let is_confirmed = || {
            BatchFrame::parse(&buffered[bytes.len()..]).is_ok_and(|next| next.base_offset > batch.last_offset)
        };
        let continues = (self.floor..request.offsets.end).contains(&batch.base_offset)
            && (!is_after(&batch, self.floor) || (request.skips_gaps && is_confirmed()))
            && batch.check_crc(bytes).is_ok();
        continues.then_some(ScannedBatch { position: self.position, ..batch })
    }

    /// Returns `None` if no batch starts at `position`.
    pub(super) fn base_offset_at(&self, position: u64) -> io::Result<Option<Offset>> {
        Scanner::new(&*self.file, position, u64::MAX, &mut [0; BATCH_HEADER_SIZE]).next_base_offset()
    }
}

/// Whether a gap separates `offset` from the batch. A compressed message set from before Kafka 0.11 has the offset of
/// its last message, so it shows none.
fn is_after(batch: &ScannedBatch, offset: Offset) -> bool {
    batch.header.is_some() && batch.base_offset > offset
}

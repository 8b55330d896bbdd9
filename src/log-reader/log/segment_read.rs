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

/// A smaller batch is read with its neighbors sooner than its header alone. A marker has 78 bytes.
const SKIPPED_BYTES_MIN: u64 = 1 << 10;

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
    /// The file is in a bucket, where a small read saves nothing.
    pub(super) is_remote: bool,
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
        let read_bytes = if request.is_remote { request.max_bytes.max(LOOKUP_WINDOW) } else { LOOKUP_WINDOW };
        let mut scanner = Scanner::reading(&*file, self.position, file.len()?, read_bytes);
        let first = match self.first_requested(&mut scanner, request) {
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

    /// Advances to the first batch that has a requested offset. Unless a gap precedes it, it is checked and buffered.
    fn first_requested(
        &mut self,
        scanner: &mut Scanner<'_>,
        request: &ReadRequest,
    ) -> Result<Option<ScannedBatch>, ScanError> {
        let offset = request.offsets.start;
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
                if !request.is_remote {
                    scanner.buffer(batch.position..self.end_of_read(&batch, scanner.end(), request))?;
                }
                scanner.check_crc(&batch)?;
                scanner.bytes(&batch)?;
            }
            return Ok(Some(batch));
        }
        Ok(None)
    }

    /// Where a read that begins with `first` should end. Part of a large batch would have to be read again, so the headers
    /// of such batches are read ahead.
    fn end_of_read(&self, first: &ScannedBatch, file_end: u64, request: &ReadRequest) -> u64 {
        let limit = first.position.saturating_add(request.max_bytes as u64);
        let small_bytes = (request.max_bytes / 32).max(LOOKUP_WINDOW) as u64;
        let mut header = [0; BATCH_HEADER_SIZE];
        let mut headers = Scanner::new(&*self.file, first.end(), file_end, &mut header);
        let mut last = *first;
        while last.end() < limit && last.last_offset.next() < request.offsets.end {
            match headers.next() {
                Ok(Some(next)) if next.end() > limit => break,
                Ok(Some(next)) if next.size.max(last.size) >= small_bytes => last = next,
                _ => return limit,
            }
        }
        // The next header confirms a gap.
        limit.min(last.end() + BATCH_HEADER_SIZE as u64)
    }

    /// Passes the batches in `offsets` that are too large to be markers, and returns the offset after them. Their checksums are
    /// not read, so the header of the next batch has to confirm the length and the offsets of each.
    pub(super) fn skip_records(&mut self, mut offsets: Range<Offset>) -> io::Result<Offset> {
        let file = Arc::clone(&self.file);
        let mut header = [0; BATCH_HEADER_SIZE];
        let mut headers = Scanner::new(&*file, self.position, file.len()?, &mut header);
        let mut current = headers.next().ok().flatten();
        while let Some(batch) =
            current.filter(|it| (self.floor..=self.expected(offsets.start)).contains(&it.base_offset))
        {
            let next_offset = batch.last_offset.next();
            if next_offset >= offsets.end || (batch.size < SKIPPED_BYTES_MIN && next_offset > offsets.start) {
                break;
            }
            current = headers.next().ok().flatten().filter(|next| next.base_offset == next_offset);
            if current.is_some() {
                self.pass(&batch);
                offsets.start = offsets.start.max(next_offset);
            }
        }
        Ok(offsets.start)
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

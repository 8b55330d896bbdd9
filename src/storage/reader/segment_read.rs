//! One read from a segment file: returns consecutive intact batches, or the reason why there are none.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use klamm_record::{BATCH_HEADER_SIZE, BatchFrame, FRAME_SIZE};
use klamm_types::Offset;

use crate::damage::DamageKind;
use crate::disk::DiskFile;
use crate::scan::{LOOKUP_WINDOW, ScannedBatch};

#[derive(Debug)]
pub(super) struct SegmentPosition {
    pub(super) base: Offset,
    pub(super) file: Arc<dyn DiskFile>,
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
    /// A batch that starts after the requested offset.
    Gap(ScannedBatch),
    BadBytes {
        kind: DamageKind,
        why: String,
    },
}

/// Why the scan of a buffer ended.
enum Stop {
    /// The next batch needs this many bytes, which are in the file but not in the buffer.
    Short {
        needed: usize,
    },
    At(ReadResult),
}

impl SegmentPosition {
    /// `next` is the expected offset, which a misnamed file may still contain.
    pub(super) fn new(base: Offset, file: Arc<dyn DiskFile>, position: u64, next: Offset) -> Self {
        Self { base, file, position, floor: base.min(next) }
    }

    /// Skips the batches before the requested offsets, and advances past those that it returns.
    pub(super) fn read(&mut self, request: &ReadRequest) -> io::Result<ReadResult> {
        let mut size = request.max_bytes.max(LOOKUP_WINDOW);
        loop {
            let (start, len) = (self.position, self.file.len()?);
            let requested = size.min(usize::try_from(len.saturating_sub(start)).unwrap_or(usize::MAX));
            let mut piece = vec![0; requested];
            let filled = self.file.read_at(&mut piece, start)?;
            piece.truncate(filled);
            let len = if filled < requested { start + filled as u64 } else { len };
            let (run, stop) = self.walk(&piece, len, request);
            match stop {
                _ if !run.is_empty() => {
                    return Ok(ReadResult::Batches {
                        bytes: Bytes::from(piece).slice(run),
                        next: self.floor,
                    });
                }
                Stop::Short { needed } => size = size.max(needed),
                Stop::At(found) => return Ok(found),
            }
        }
    }

    /// Scans `piece`, read at the current position of a file of `len` bytes. Returns the range of the requested batches
    /// in it.
    fn walk(&mut self, piece: &[u8], len: u64, request: &ReadRequest) -> (Range<usize>, Stop) {
        let (mut run, mut next) = (0..0, request.offsets.start);
        loop {
            let rest = &piece[run.end..];
            let batch = match self.batch_in(rest, len) {
                Ok(batch) => batch,
                Err(stop) => return (run, stop),
            };
            let size = batch.size as usize;
            if batch.last_offset < next {
                run = run.end + size..run.end + size;
            } else {
                // A compressed message set from before Kafka 0.11 has the offset of its last message.
                let is_gap = batch.header.is_some() && batch.base_offset > next;
                let is_confirmed =
                    || base_offset_in(&rest[size..]).is_some_and(|after| after > batch.last_offset);
                if is_gap && (run.is_empty() || !request.skips_gaps || !is_confirmed()) {
                    return (run, Stop::At(ReadResult::Gap(batch)));
                }
                if !run.is_empty() && batch.base_offset >= request.offsets.end {
                    return (run, Stop::At(ReadResult::End));
                }
                if let Err(why) = batch.check_crc(&rest[..size]) {
                    return (run, corrupt(why));
                }
                (run.end, next) = (run.end + size, batch.last_offset.next());
            }
            (self.position, self.floor) = (batch.end(), batch.last_offset.next());
        }
    }

    /// Parses the batch at the current position, which `rest` starts with.
    fn batch_in(&self, rest: &[u8], len: u64) -> Result<ScannedBatch, Stop> {
        let left = len.saturating_sub(self.position);
        if left == 0 {
            return Err(Stop::At(ReadResult::End));
        }
        if rest.len() < BATCH_HEADER_SIZE && (rest.len() as u64) < left {
            return Err(Stop::Short { needed: BATCH_HEADER_SIZE });
        }
        let batch = ScannedBatch::parse(rest, self.position, left).map_err(|why| {
            let is_cut =
                rest.len() < FRAME_SIZE || BatchFrame::parse(rest).is_ok_and(|it| it.size() as u64 > left);
            if is_cut {
                Stop::At(ReadResult::BadBytes { kind: DamageKind::Truncated, why })
            } else {
                corrupt(why)
            }
        })?;
        if batch.base_offset < self.floor {
            return Err(corrupt(format!(
                "the batch's base offset {} is below {}",
                batch.base_offset, self.floor
            )));
        }
        if (rest.len() as u64) < batch.size {
            return Err(Stop::Short { needed: batch.size as usize });
        }
        Ok(batch)
    }

    /// Returns `None` if no batch starts at `position`.
    pub(super) fn base_offset_at(&self, position: u64) -> io::Result<Option<Offset>> {
        let mut frame = [0; FRAME_SIZE];
        let filled = self.file.read_at(&mut frame, position)?;
        Ok(base_offset_in(&frame[..filled]))
    }
}

fn base_offset_in(bytes: &[u8]) -> Option<Offset> {
    BatchFrame::parse(bytes).ok().map(|frame| frame.base_offset)
}

fn corrupt(why: String) -> Stop {
    Stop::At(ReadResult::BadBytes { kind: DamageKind::Corrupt, why })
}

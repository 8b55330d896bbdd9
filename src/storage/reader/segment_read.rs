//! One read in one segment file: a run of intact batches, or the reason why none stands there.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use klamm_record::{BATCH_HEADER_SIZE, BatchFrame, FRAME_SIZE};
use klamm_types::Offset;

use crate::damage::DamageKind;
use crate::disk::DiskFile;
use crate::scan::{LOOKUP_WINDOW, ScannedBatch};

/// A position in a segment.
#[derive(Debug)]
pub(super) struct SegmentPosition {
    pub(super) base: Offset,
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) position: u64,
    /// No batch from the position on begins below it.
    pub(super) floor: Offset,
}

/// What a read is to bring.
pub(super) struct ReadRequest {
    pub(super) offsets: Range<Offset>,
    pub(super) max_bytes: usize,
    /// Whether a run may have gaps in it.
    pub(super) skips_gaps: bool,
}

/// What stands at a place.
pub(super) enum ReadResult {
    /// Intact batches, and the offset behind them.
    Batches {
        bytes: Bytes,
        next: Offset,
    },
    /// The file ends.
    End,
    /// A batch that begins behind the offset that is wanted.
    Gap(ScannedBatch),
    BadBytes {
        kind: DamageKind,
        why: String,
    },
}

/// Why a walk through a piece of the file ended.
enum Stop {
    /// The next batch needs so many bytes, which the file has and the piece has not.
    Short {
        needed: usize,
    },
    At(ReadResult),
}

impl SegmentPosition {
    /// `next` is the offset that is due: a file whose name is wrong may still have it.
    pub(super) fn new(base: Offset, file: Arc<dyn DiskFile>, position: u64, next: Offset) -> Self {
        Self { base, file, position, floor: base.min(next) }
    }

    /// Passes over the batches before what is wanted, and moves behind those that it finds.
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

    /// Walks `piece`, which begins at the position, in a file of `len` bytes; returns where the wanted batches are in it.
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
                // A message of before Kafka 0.11 that wraps others has the last one's offset.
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

    /// The batch at the position, whose bytes `rest` begins with.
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

    /// The base offset of the batch at `position`; `None` where none begins there.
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

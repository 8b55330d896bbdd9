//! Scans the batch headers of a log file, reading as little as possible.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use klamm_record::{
    BATCH_HEADER_SIZE, BatchFrame, BatchHeader, BatchRef, FRAME_SIZE, LegacyMessage, MAGIC, NO_TIMESTAMP,
};
use klamm_types::Offset;

use super::disk::DiskFile;
use super::error::StorageError;
use super::verify::next_intact;

/// A lookup scans about one index interval, so this window is rarely filled twice.
pub(super) const LOOKUP_WINDOW: usize = 4_096;
/// For scans of whole segments.
pub(super) const SCAN_WINDOW: usize = 256 * 1_024;

/// A batch and its position in the file.
#[derive(Debug, Clone, Copy)]
pub(super) struct ScannedBatch {
    pub(super) position: u64,
    pub(super) size: u64,
    pub(super) base_offset: Offset,
    pub(super) last_offset: Offset,
    pub(super) max_timestamp_ms: i64,
    /// `None` for magic 0 and 1, which only logs from before Kafka 0.11 hold.
    pub(super) header: Option<BatchHeader>,
}

impl ScannedBatch {
    /// Parses the batch at the start of `bytes`, which is `left` bytes before the end of its file.
    pub(super) fn parse(bytes: &[u8], position: u64, left: u64) -> Result<Self, String> {
        if bytes.len() < FRAME_SIZE {
            return Err(format!("{} bytes are left, too few for a batch header", bytes.len()));
        }
        let frame = BatchFrame::parse(bytes).map_err(|error| error.to_string())?;
        let size = frame.size() as u64;
        if size > left {
            return Err(format!("the batch has {size} bytes, only {left} are left"));
        }
        let base_offset = frame.base_offset;
        if frame.magic != MAGIC {
            let max_timestamp_ms = old_timestamp(frame.magic, bytes);
            return Ok(Self {
                position,
                size,
                base_offset,
                last_offset: base_offset,
                max_timestamp_ms,
                header: None,
            });
        }
        let header = BatchHeader::parse(bytes).map_err(|error| error.to_string())?;
        if header.last_offset_delta < 0 || base_offset.0 < 0 {
            return Err(format!("offset {base_offset} + {}", header.last_offset_delta));
        }
        let (last_offset, max_timestamp_ms) = (header.last_offset(), header.max_timestamp_ms);
        Ok(Self { position, size, base_offset, last_offset, max_timestamp_ms, header: Some(header) })
    }

    /// The complete batches at the start of `bytes`, each with its bytes.
    pub(super) fn all_in(mut bytes: &[u8]) -> impl Iterator<Item = (Self, &[u8])> {
        std::iter::from_fn(move || {
            let scanned = Self::parse(bytes, 0, bytes.len() as u64).ok()?;
            Some((scanned, bytes.split_off(..scanned.size as usize)?))
        })
    }

    pub(super) fn check_crc(&self, bytes: &[u8]) -> Result<(), String> {
        match self.header {
            Some(header) => BatchRef { header, bytes }.check_crc().map_err(|error| error.to_string()),
            None if LegacyMessage::first(bytes).is_ok_and(|message| message.is_valid()) => Ok(()),
            // A torn write may resemble an old message format: zeros parse as magic 0.
            None => Err("neither a record batch nor a valid message of format v0 or v1".to_owned()),
        }
    }

    pub(super) fn end(&self) -> u64 {
        self.position + self.size
    }

    pub(super) fn at(self, base_offset: Offset) -> Self {
        let header = self.header.map(|header| BatchHeader { base_offset, ..header });
        let last_offset = header.map_or(base_offset, |header| header.last_offset());
        Self { base_offset, last_offset, header, ..self }
    }
}

#[derive(Debug)]
pub(super) enum ScanError {
    Io(io::Error),
    /// There is no complete batch at `position`.
    Broken {
        position: u64,
        why: String,
    },
}

impl From<io::Error> for ScanError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl ScanError {
    pub(super) fn at(self, path: &Path) -> StorageError {
        match self {
            Self::Io(error) => StorageError::io("read", path)(error),
            Self::Broken { position, why } => {
                StorageError::corrupt(path, format!("position {position}: {why}"))
            }
        }
    }
}

/// Never reads at or after `end`.
pub(super) struct Scanner<'a> {
    file: &'a dyn DiskFile,
    position: u64,
    end: u64,
    window: &'a mut [u8],
    window_start: u64,
    window_len: usize,
    waits_for_disk: bool,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(file: &'a dyn DiskFile, position: u64, end: u64, window: &'a mut [u8]) -> Self {
        assert!(window.len() >= BATCH_HEADER_SIZE, "the window must fit a batch header");
        Self { file, position, end, window, window_start: 0, window_len: 0, waits_for_disk: true }
    }

    /// Makes the scanner fail with `WouldBlock` if a header is not in the page cache.
    pub(super) fn cached_only(self) -> Self {
        Self { waits_for_disk: false, ..self }
    }

    pub(super) fn jump(&mut self, position: u64) {
        self.position = position;
    }

    /// Advances to the first batch that ends at or after `offset`.
    pub(super) fn seek(&mut self, offset: Offset) -> Result<Option<ScannedBatch>, ScanError> {
        loop {
            match self.next()? {
                Some(scanned) if scanned.last_offset < offset => {}
                found => return Ok(found),
            }
        }
    }

    /// Up to `len` bytes at the current position; fewer only at the end of the file.
    fn peek(&mut self, len: usize) -> io::Result<&[u8]> {
        let inside = self.position.checked_sub(self.window_start).map(|at| at as usize);
        let wanted = len.min(usize::try_from(self.end - self.position).unwrap_or(usize::MAX));
        let at = match inside {
            Some(at) if at + wanted <= self.window_len => at,
            _ => {
                let room = self.window.len() as u64;
                let count = room.min(self.end - self.position) as usize;
                let window = &mut self.window[..count];
                self.window_len = match self.waits_for_disk {
                    true => self.file.read_at(window, self.position)?,
                    false => self.file.read_cached_at(window, self.position)?,
                };
                self.window_start = self.position;
                if self.window_len < wanted && !self.waits_for_disk {
                    return Err(io::ErrorKind::WouldBlock.into());
                }
                0
            }
        };
        Ok(&self.window[at..(at + wanted).min(self.window_len)])
    }

    /// Returns the batch at the current position and advances past it.
    pub(super) fn next(&mut self) -> Result<Option<ScannedBatch>, ScanError> {
        if self.position >= self.end {
            return Ok(None);
        }
        let position = self.position;
        let left = self.end - position;
        let scanned = ScannedBatch::parse(self.peek(BATCH_HEADER_SIZE)?, position, left);
        let scanned = scanned.map_err(|why| ScanError::Broken { position, why })?;
        self.position = scanned.end();
        Ok(Some(scanned))
    }

    /// The base offset at the current position, if a batch frame can be parsed there.
    pub(super) fn next_base_offset(&mut self) -> io::Result<Option<Offset>> {
        if self.position >= self.end {
            return Ok(None);
        }
        Ok(BatchFrame::parse(self.peek(BATCH_HEADER_SIZE)?).ok().map(|frame| frame.base_offset))
    }

    /// The bytes of the batch that [`Self::next`] returned last, from the window or read into `spill`.
    pub(super) fn bytes<'b>(
        &'b mut self,
        scanned: &ScannedBatch,
        spill: &'b mut Vec<u8>,
    ) -> io::Result<&'b [u8]> {
        let size = scanned.size as usize;
        if scanned.position < self.window_start || scanned.end() > self.window_start + self.window_len as u64
        {
            if size > self.window.len() {
                // The size was checked against what is left of the file.
                spill.resize(size, 0);
                if self.file.read_at(&mut spill[..size], scanned.position)? != size {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                return Ok(&spill[..size]);
            }
            let after = self.position;
            self.position = scanned.position;
            let found = self.peek(size)?.len();
            self.position = after;
            if found != size {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        let at = (scanned.position - self.window_start) as usize;
        Ok(&self.window[at..at + size])
    }
}

/// The position and base offset of the first intact batch after the invalid bytes at the start of `range`, with offsets
/// from `expected` on and below `limit`.
pub(super) fn next_intact_batch(
    file: &Arc<dyn DiskFile>,
    range: Range<u64>,
    expected: Offset,
    limit: Option<Offset>,
) -> io::Result<Option<(u64, Offset)>> {
    if range.is_empty() {
        return Ok(None);
    }
    let Some(position) = next_intact(file, range, Some(expected), limit)? else { return Ok(None) };
    let mut base_offset = [0; 8];
    file.read_at(&mut base_offset, position)?;
    Ok(Some((position, Offset(i64::from_be_bytes(base_offset)))))
}

/// Magic 1 has the timestamp after CRC, magic and attributes. Magic 0 has none.
fn old_timestamp(magic: i8, bytes: &[u8]) -> i64 {
    match bytes.get(18..26).and_then(|field| field.first_chunk::<8>()) {
        Some(field) if magic == 1 => i64::from_be_bytes(*field),
        _ => NO_TIMESTAMP,
    }
}
